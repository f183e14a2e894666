//! Everything that a querier sends is accepted; everything else is rejected or harmless.

use bytes::BytesMut;
use model::{Labels, Matcher, PartitionId, TimeRange};
use promql::fragment::{Fragment, RangeFunction};
use promql::functions::FUNCTIONS;
use promql::memory::MemorySource;
use promql::roster::{NameRemoval, Roster};
use promql::run::ResultCombiner;
use promql::source::SeriesSamples;
use promql::tile::{SamplesBuilder, TileBuilder, TileView, to_dense};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use prost::Message;
use proto::ingester as pb;

use super::*;
use crate::client::SeriesRequest;
use crate::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use crate::testing::{Limited, answer_of, fragments_of, partition, planned_fragments};
use crate::wire::encode_fragment;

fn fragment(query: &str) -> Fragment {
    Fragment { counted: None, ..fragments_of(query, NameRemoval::Immediate).pop().unwrap() }
}

fn server() -> ServedBy {
    let cluster = "00010203-0405-0607-0809-0a0b0c0d0e0f".to_owned();
    ServedBy { cluster, tenant: TenantId::new("team").unwrap() }
}

fn combined(fragment: &Fragment, partitions: &[MemorySource]) -> Result<FragmentResult, OpError> {
    let (mut rosters, mut tiles, rt) = (vec![], vec![], Limited::default());
    for (number, partition) in partitions.iter().enumerate() {
        for message in answer_of(PartitionId(0), partition, fragment)? {
            match message {
                FragmentMessage::Roster { roster, .. } => rosters.push(roster),
                FragmentMessage::Tile { tile, .. } => tiles.push((number, tile)),
                FragmentMessage::End { .. } => {}
            }
        }
    }
    let mut combiner = ResultCombiner::new(fragment, &rosters, &rt)?;
    tiles.iter().try_for_each(|(number, tile)| combiner.add(*number, tile))?;
    let (roster, tiles) = combiner.finish()?;
    Ok(FragmentResult { roster, tiles, ..FragmentResult::default() })
}

fn result_of(fragment: &Fragment) -> FragmentResult {
    combined(fragment, &[1, 2, 3].map(partition)).unwrap()
}

fn frames_of(result: FragmentResult) -> Vec<Vec<u8>> {
    encode_fragment_response(server(), result).map(Result::unwrap).collect()
}

fn dense(tiles: &[RecordBatch]) -> Vec<RecordBatch> {
    tiles.iter().map(|tile| to_dense(tile).unwrap()).collect()
}

fn decode(fragment: &Fragment, body: &[u8]) -> Result<Served<FragmentResult>, PushdownError> {
    let mut decoder = PushdownDecoder::for_fragment(fragment)?;
    body.chunks(97).try_for_each(|chunk| decoder.push(chunk))?;
    decoder.into_result()
}

fn framed(block: &[u8]) -> Vec<u8> {
    let length = u32::try_from(block.len()).unwrap();
    [&length.to_le_bytes()[..], &crc32c::crc32c(block).to_le_bytes(), block].concat()
}

fn accept(fragment: pb::Fragment) -> Result<Fragment, Failure> {
    let request =
        pb::PushdownRequest { fragment: Some(fragment), ..pb::PushdownRequest::default() };
    decode_fragment_request(&request.encode_to_vec(), &TenantId::anonymous()).map(|it| it.0)
}

/// The labels and first cells of all rows.
fn rows(result: &FragmentResult) -> Vec<String> {
    let mut rows = vec![];
    for tile in &result.tiles {
        let view = TileView::new(tile, 10).unwrap();
        for (i, series) in view.series().iter().enumerate() {
            rows.push(format!("{} {:?}", result.roster.series[*series as usize], view.row(i)));
        }
    }
    rows.sort();
    rows
}

#[test]
fn planned_fragments_and_their_results_round_trip() {
    let optional_arguments =
        ["round(requests_total)", "round(requests_total, 2)", "hour(requests_total)"];
    for fragment in planned_fragments().into_iter().chain(optional_arguments.map(fragment)) {
        let options =
            ServeOptions { dedup: false, replica_labels: Some(vec![]), uses_cache: false };
        let request = encode_fragment_request(&fragment, &options);
        let decoded = decode_fragment_request(&request, &fragment.tenant).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{:?}", (&fragment, options)));

        let sent = result_of(&fragment);
        let expected = (server(), SharedRoster::clone(&sent.roster), dense(&sent.tiles));
        let Served { by, value, .. } = decode(&fragment, &frames_of(sent).concat()).unwrap();
        assert_eq!((by, value.roster, dense(&value.tiles)), expected, "{fragment}");
    }
}

#[test]
fn several_partitions_respond_like_one() {
    let all = [MemorySource((1..=3).flat_map(|id| partition(id).0).collect())];
    for query in [
        "requests_total > 40",
        "sum by (job) (requests_total)",
        "topk(1, requests_total)",
        "limitk(2, requests_total)",
        "count_values(\"v\", requests_total)",
    ] {
        let fragment = fragment(query);
        let (several, one) = (result_of(&fragment), combined(&fragment, &all).unwrap());
        assert_eq!(rows(&several), rows(&one), "{query}");
        assert_eq!(several.roster.len(), rows(&several).len().max(1), "{query}");
    }
}

#[test]
fn the_tenant_of_the_body_is_ignored() {
    let sent = pb::Fragment { tenant: "other".to_owned(), ..encode_fragment(&fragment("up")) };
    assert_eq!(accept(sent).unwrap().tenant, TenantId::anonymous());
}

#[test]
fn fragments_that_no_query_has_are_rejected() {
    type Change = fn(&mut pb::Fragment);
    fn selector(fragment: &mut pb::Fragment) -> &mut pb::Selector {
        fragment.selector.as_mut().unwrap()
    }
    let changes: [(Change, &str); 10] = [
        (|it| it.step_ms = 0, "the step is out of range"),
        (|it| it.steps = 1 << 30, "too many steps"),
        (|it| it.start_ms = i64::MIN, "a time is out of range"),
        (|it| selector(it).offset_ms = i64::MIN, "the offset is out of range"),
        (|it| it.window.as_mut().unwrap().width_ms = i64::MAX, "width is out of range"),
        (|it| it.window.as_mut().unwrap().args.clear(), "wrong number of arguments"),
        (|it| it.maps[0].operands.clear(), "wrong number of arguments"),
        (|it| it.maps = vec![it.maps[0].clone(); 3_000], "too many operators"),
        (
            |it| {
                selector(it).matchers =
                    vec![
                        pb::Matcher { op: pb::matcher::Op::Regex.into(), ..pb::Matcher::default() };
                        300
                    ];
            },
            "regular expressions",
        ),
        (
            |it| (selector(it).edges, selector(it).edges_lookback_ms) = (1, 1),
            "anchored or smoothed",
        ),
    ];
    for (change, problem) in changes {
        let mut sent = encode_fragment(&fragment("clamp(quantile_over_time(1, x[5m]), 1, 2)"));
        change(&mut sent);
        let failure = accept(sent).unwrap_err();
        assert!(failure.message.ends_with(problem), "{problem}: {failure}");
    }
}

#[test]
fn damaged_bodies_are_rejected() {
    let fragment = fragment("requests_total");
    let frames = frames_of(result_of(&fragment));
    let (body, mut flipped) = (frames.concat(), frames.concat());
    flipped[20] ^= 1;
    for (body, problem) in [
        (b"<html>Please log in</html>".to_vec(), "a frame is larger than 8 MiB"),
        (framed(&[0xff, 0xff, 0xff, 0xff, 0x0f]), "a frame is larger than 8 MiB"),
        (flipped, "a frame has a wrong checksum"),
        ([&frames[..1], &frames[2..]].concat().concat(), "a frame is missing or repeated"),
        ([&frames[..2], &frames[1..]].concat().concat(), "a series has several rows"),
        (body.repeat(2), "there is data after the last frame"),
    ] {
        assert_eq!(decode(&fragment, &body).unwrap_err().to_string(), problem);
    }
    for length in 0..body.len() {
        let error = decode(&fragment, &body[..length]).unwrap_err();
        assert_eq!(error.to_string(), "the body ends before the last frame");
    }
}

#[test]
fn results_that_do_not_fit_the_fragment_are_rejected() {
    let plain = || result_of(&fragment("requests_total"));
    let one_series = || Roster::shared(vec![Labels::empty()]);
    let mut unordered = SamplesBuilder::default();
    unordered.push(
        0,
        SeriesSamples { timestamps_ms: &[2, 1], values: &[0.0; 2], ..SeriesSamples::default() },
    );
    let tiles = vec![unordered.take().unwrap()];
    for (query, result, problem) in [
        ("requests_total{job='api'}", plain(), "does not satisfy the matchers"),
        ("sum(requests_total)", plain(), "an array is missing"),
        (
            "requests_total",
            FragmentResult { roster: one_series(), ..plain() },
            "the roster does not have",
        ),
        ("requests_total", FragmentResult { samples_read: u64::MAX, ..plain() }, "out of range"),
        ("requests_total[5m]", FragmentResult { tiles, ..plain() }, "samples are out of order"),
    ] {
        let error = decode(&fragment(query), &frames_of(result).concat()).unwrap_err();
        assert!(error.to_string().ends_with(problem), "{problem}: {error}");
    }
}

#[test]
fn an_endless_response_ends_at_the_memory_limit_and_is_released() {
    let account = Account::of(std::sync::Arc::new(Limited::default()));
    let list = Some(pb::AskReply { texts: vec!["x".repeat(1 << 20)], ..pb::AskReply::default() });
    let frame =
        frames::encode_frame(&pb::PushdownFrame { run: None, list, trailer: None }).unwrap();
    let mut decoder = PushdownDecoder::for_list(&account);
    let error = (0..100).try_for_each(|_| decoder.push(&frame)).unwrap_err();
    assert!(matches!(error, PushdownError::Query(_)), "{error}");
    drop(decoder);
    account.reserve(60 << 20).unwrap();
}

#[test]
fn a_result_is_charged_for_the_steps_that_have_values() {
    // The 16 tiles have 8 MB on the wire, and 4 MiB are left.
    for (live_steps, fits) in [(3, true), (1_000, false)] {
        let mut fragment = fragment("requests_total");
        fragment.grid.steps = 1_000;
        fragment.account = Account::of(std::sync::Arc::new(Limited::default()));
        fragment.account.reserve(60 << 20).unwrap();
        let mut builder = TileBuilder::for_series(1_000);
        let mut tiles = vec![];
        for series in 0..1_024 {
            builder.push_row(series).cells[..live_steps].fill(1.0);
            if builder.len() == 64 {
                tiles.push(builder.take().unwrap());
            }
        }
        let roster = Roster::shared(vec![Labels::empty(); 1_024]);
        let frames = frames_of(FragmentResult { roster, tiles, ..FragmentResult::default() });
        match decode(&fragment, &frames.concat()) {
            Ok(served) => assert!(fits && served.value.tiles.len() == 16),
            Err(error) => assert!(!fits && matches!(error, PushdownError::Query(_)), "{error}"),
        }
    }
}

/// A frame with `content` in the field that `tags` lead to.
fn nested_frame(tags: &[u8], content: Vec<u8>) -> Vec<u8> {
    let message = tags.iter().rev().fold(content, |content, tag| {
        let mut field = vec![tag * 8 + 2];
        prost::encoding::encode_varint(content.len() as u64, &mut field);
        [field, content].concat()
    });
    framed(&snap::raw::Encoder::new().compress_vec(&message).unwrap())
}

#[test]
fn a_frame_with_too_many_entries_is_not_decoded() {
    let empty = |tag: u8, count: usize| [tag * 8 + 2, 0].repeat(count);
    for (what, frame) in [
        ("series", nested_frame(&[1, 2], empty(1, 1 << 20))),
        ("counts", nested_frame(&[1, 4, 4], vec![0; 4 << 20])),
        ("voters", nested_frame(&[1, 7, 2], empty(4, 400_000))),
        ("families", nested_frame(&[2], empty(3, 400_000))),
        ("exemplars", nested_frame(&[2, 4], empty(2, 400_000))),
        ("census", nested_frame(&[2, 5, 5], empty(3, 400_000))),
    ] {
        let error = PushdownDecoder::for_list(&Account::nobody()).push(&frame).unwrap_err();
        assert_eq!(error.to_string(), "a frame has too many entries", "{what}");
    }
}

#[test]
fn a_frame_is_charged_before_it_is_decoded() {
    let account = Account::of(std::sync::Arc::new(Limited::default()));
    account.reserve(63 << 20).unwrap();
    // Only decoding finds that these label values are not UTF-8.
    let frame = nested_frame(&[2], [0x12, 1, 0xff].repeat(50_000));
    let error = PushdownDecoder::for_list(&account).push(&frame).unwrap_err();
    assert!(matches!(error, PushdownError::Query(_)), "{error}");
}

#[test]
fn version_1_has_the_bytes_of_the_golden_file() {
    let fragment = fragment("sum by (job) (requests_total)");
    let options = ServeOptions {
        replica_labels: Some(vec!["replica".to_owned()]),
        ..ServeOptions::default()
    };
    let matcher_sets = vec![vec![Matcher::equal("a", "b")]];
    let request =
        SeriesRequest { tenant: server().tenant, matcher_sets, range: TimeRange::ALL, limit: 10 };
    let query = IndexQuery { subject: IndexQueryKind::LabelValues("job".to_owned()), request };
    let list =
        IndexAnswer { texts: vec!["api".to_owned(), "web".to_owned()], ..IndexAnswer::default() };
    let mut listed = vec![];
    let send = |frame: Vec<u8>| {
        listed.extend(frame);
        Ok(())
    };
    encode_index_response(&server(), list.clone(), vec!["restoring".to_owned()], send).unwrap();
    let asked = encode_index_request(&query, &options);
    let lines = [
        ("fragment_request", encode_fragment_request(&fragment, &options).to_vec()),
        ("fragment_response", frames_of(result_of(&fragment)).concat()),
        ("index_request", asked.to_vec()),
        ("index_response", listed.clone()),
    ];
    let hex = |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let lines = lines.map(|(name, bytes)| format!("{name} {}\n", hex(bytes)));
    expect_test::expect_file!["golden_v1.txt"].assert_eq(&lines.concat());

    let decoded = decode_index_request(&asked, &server().tenant).unwrap();
    assert_eq!(format!("{decoded:?}"), format!("{:?}", (query, options)));
    let mut decoder = PushdownDecoder::for_list(&Account::nobody());
    decoder.push(&listed).unwrap();
    let served = decoder.into_list().unwrap();
    assert_eq!((served.value.texts, served.warnings), (list.texts, vec!["restoring".to_owned()]));
}

/// Combines the parts of planned fragments, with extreme numbers and any function.
fn crafted_fragment() -> impl Strategy<Value = pb::Fragment> {
    const LONGEST: i64 = i64::MAX / 1_000_000;
    let part = || select(planned_fragments().iter().map(encode_fragment).collect::<Vec<_>>());
    let numbers =
        vec![i64::MIN, -(1 << 61), -LONGEST, -1, 0, 1, 2, 3, 4, 5, 6, LONGEST, 1 << 61, i64::MAX];
    let changes = prop::collection::vec((0..9, select(numbers)), 0..4);
    let functions =
        FUNCTIONS.iter().map(|it| it.name).filter(|it| RangeFunction::named(it).is_some());
    let parts = (part(), part(), part(), select(functions.collect::<Vec<_>>()), changes);
    parts.prop_map(|(mut fragment, second, third, function, changes)| {
        let (mut selector, mut window) = (second.selector.unwrap(), third.window.unwrap());
        for (field, number) in changes {
            match field {
                0 => fragment.start_ms = number,
                1 => fragment.step_ms = number,
                2 => selector.offset_ms = number,
                3 => selector.at_ms = Some(number),
                4 => selector.edges_lookback_ms = number,
                5 => window.width_ms = number,
                6 => window.kind = i32::try_from(number).unwrap_or_default(),
                7 => fragment.maps.extend(third.maps.clone()),
                _ => function.clone_into(&mut window.function),
            }
        }
        pb::Fragment { selector: Some(selector), window: Some(window), ..fragment }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(2_000) })]

    #[test]
    fn an_accepted_fragment_fails_or_has_a_valid_result(crafted in crafted_fragment()) {
        if let Ok(fragment) = accept(crafted)
            && let Ok(result) = combined(&fragment, &[1, 2].map(partition))
        {
            let decoded = decode(&fragment, &frames_of(result).concat());
            prop_assert!(decoded.is_ok(), "{fragment}: {decoded:?}");
        }
    }

    #[test]
    fn an_accepted_result_can_be_merged(
        fragment in select(planned_fragments()),
        flips in prop::collection::vec(any::<(Index, Index, u8)>(), 1..3),
    ) {
        let mut encoded = frames_of(result_of(&fragment));
        for (frame, at, byte) in flips {
            let frame = frame.get_mut(&mut encoded);
            let mut message = frames::take_frame(&mut BytesMut::from(&frame[..]), &mut ResponseCharge::default()).unwrap().unwrap().to_vec();
            *at.get_mut(&mut message) = byte;
            *frame = framed(&snap::raw::Encoder::new().compress_vec(&message).unwrap());
        }
        if let Ok(served) = decode(&fragment, &encoded.concat()) {
            let (rt, results) = (Limited::default(), [served.value, result_of(&fragment)]);
            let rosters = results.each_ref().map(|it| SharedRoster::clone(&it.roster));
            let mut combiner = ResultCombiner::new(&fragment, &rosters, &rt).unwrap();
            for (number, result) in results.iter().enumerate() {
                result.tiles.iter().for_each(|tile| combiner.add(number, tile).unwrap());
            }
            prop_assert!(combiner.finish().is_ok());
        }
    }
}
