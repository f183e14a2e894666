//! Messages that others have made, byte for byte.

use model::{SeriesRef, TenantId, TimeRange};
use promql::annotation::{Annotation, Level};
use promql::ast::Span;
use promql::fragment::Fragment;
use promql::grid::Grid;
use promql::roster::NameRemoval;
use promql::tile::TileView;
use prost::Message;

use super::*;
use crate::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use crate::client::{
    AppendAck, CachedSteps, Count, FragmentMessage, LabelCardinality, PartialCardinality,
    PartitionVersion, RejectReason, ResumePoint, SeriesRequest, Written,
};
use crate::testing::{VERSION, fragments_of};

/// Bytes that protoc's Python and Arrow's C++ have made by `docs/internals/formats/ingester_rpc.md`.
fn golden(name: &str) -> Vec<u8> {
    let line = include_str!("../golden_v1.txt").lines().find_map(|line| line.strip_prefix(name));
    let digits = line.unwrap().trim().as_bytes().as_chunks::<2>().0;
    let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.iter().map(|pair| byte(pair)).collect()
}

#[test]
fn golden_calls_are_written_and_understood() {
    let query = "sum by (job) (rate(m{job=~\"a|b\"}[5m] offset 1m) > 2)";
    let fragment = fragments_of(query, NameRemoval::Immediate).pop().unwrap();
    let fragment = Fragment { counted: None, ..fragment };
    let scoped = Some(encode_scope(CLUSTER, &scope()));
    let fragment = Some(encode_fragment(&fragment));
    let run = pb::RunRequest { scope: scoped, fragment, keeping: None, reads_archive: false };
    assert_eq!(pb::RunRequest::decode(&*golden("run_request")).unwrap(), run);
    assert_eq!(run.encode_to_vec(), golden("run_request"));
    let known = [CachedSteps { source: PartitionId(4).into(), version: VERSION, steps: 1 }];
    assert_eq!(encode_known(&known).encode_to_vec(), golden("keeping"));

    let matchers = vec![Matcher::new("a", MatchOp::NotEqual, "b").unwrap()];
    let request = SeriesRequest {
        tenant: TenantId::anonymous(),
        matcher_sets: vec![matchers],
        range: TimeRange::new(-5, i64::MAX),
        limit: 10,
    };
    let question = IndexQuery { subject: IndexQueryKind::LabelValues("job".to_owned()), request };
    let ask = encode_question(CLUSTER, &question, &scope());
    assert_eq!(ask.encode_to_vec(), golden("ask_request"));
    let (asked, of) = decode_question(ask).unwrap();
    assert_eq!((format!("{asked:?}"), of), (format!("{question:?}"), scope()));

    let ack = AppendAck {
        accepted: 1_000,
        duplicates: 2,
        rejected: vec![(RejectReason::TooOld, 7)],
        first_rejection: Some("too old".to_owned()),
        new_refs: [1, 300, SeriesRef::LIMIT - 1].map(SeriesRef).to_vec(),
        written: None,
    };
    let reply = encode_ack(ack.clone());
    assert_eq!(reply.encode_to_vec(), golden("append_reply"));
    assert_eq!(decode_ack(reply).unwrap(), ack);
    let written = Some(Written { samples: 1_000, histograms: 2, exemplars: 300 });
    let ack = AppendAck { written, ..ack };
    assert_eq!(decode_ack(encode_ack(ack.clone())).unwrap(), ack);
}

#[test]
fn golden_answers_are_understood() {
    let fragment = fragments_of("m", NameRemoval::Immediate).pop().unwrap();
    let grid = Grid { steps: 3, ..fragment.grid };
    let fragment = Fragment { grid, counted: None, ..fragment };
    let mut decoder = RunReplyDecoder::new(&fragment, None, &[PartitionId(4)]).unwrap();
    let mut hear = |name| {
        let message = decoder.take(pb::RunReply::decode(&*golden(name)).unwrap());
        message.unwrap().unwrap()
    };
    let FragmentMessage::Roster { roster, complete, .. } = hear("roster") else {
        panic!("a roster")
    };
    assert_eq!(complete, TimeRange::ALL, "whoever says nothing has all samples");
    let job = |value| Labels::from_pairs([("job", value)]);
    assert_eq!(roster.series, [job("a"), job("b")]);
    let FragmentMessage::Tile { tile, .. } = hear("tile") else { panic!("a tile") };
    let view = TileView::new(&tile, 3).unwrap();
    assert_eq!((view.series(), &view.row(1)[..]), (&[0, 1][..], &[4.0, 5.0, 6.0][..]));
    assert_eq!([0, 1, 2].map(|step| view.cell(0, step)), [Some(1.5), None, Some(2.5)]);
    let FragmentMessage::End { samples_read, annotations, .. } = hear("end") else {
        panic!("an end")
    };
    let warning = Annotation::warning(Span::new(1, 2), "odd");
    let info = Annotation::new(Level::Info, "even");
    assert_eq!((samples_read, annotations), (42, vec![warning, info]));

    let known = [CachedSteps { source: PartitionId(4).into(), version: VERSION, steps: 2 }];
    let mut decoder = RunReplyDecoder::new(&fragment, Some(&known), &[PartitionId(4)]).unwrap();
    let reply = pb::RunReply::decode(&*golden("rest_roster")).unwrap();
    let Some(FragmentMessage::Roster { resume_point: basis, .. }) = decoder.take(reply).unwrap()
    else {
        panic!("a roster")
    };
    let (version, refs) =
        (PartitionVersion { applied: 845, ..VERSION }, [3, 300].map(SeriesRef).to_vec());
    assert_eq!(basis, Some(ResumePoint { version, skipped: 1, refs }));

    let mut answer = IndexAnswer::default();
    let reply = pb::AskReply::decode(&*golden("ask_reply")).unwrap();
    take_answer(&mut answer, reply).unwrap();
    let again: Vec<u8> = encode_answer(answer.clone()).flat_map(|it| it.encode_to_vec()).collect();
    assert_eq!(again, golden("ask_reply"));
    assert_eq!(answer.families[0].kind, "counter");
    assert_eq!(answer.exemplars[0].exemplars[0].labels.to_string(), "{t=\"7\"}");

    let mut answer = IndexAnswer::default();
    let reply = pb::AskReply::decode(&*golden("census_reply")).unwrap();
    take_answer(&mut answer, reply).unwrap();
    let again: Vec<u8> = encode_answer(answer.clone()).flat_map(|it| it.encode_to_vec()).collect();
    assert_eq!(again, golden("census_reply"));
    let value = |name: &str, count| Count { name: name.to_owned(), count };
    let values = vec![value("api", 3), value("web", 300)];
    let labels = vec![LabelCardinality { name: "job".to_owned(), bytes: 70, values }];
    let (range, upto) =
        (Some(TimeRange::new(-3, 9)), Some(model::cardinality::PairPosition::end_of("job")));
    assert_eq!(
        answer.cardinality,
        PartialCardinality { series: 5, open_chunks: 6, range, labels, upto }
    );
}
