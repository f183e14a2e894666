//! What is asked of an index, and its answers.

use model::{TenantId, TimeRange};
use prost::Message;

use super::*;
use crate::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use model::cardinality::PairPosition;

use crate::client::{Count, LabelCardinality, PartialCardinality, SeriesRequest};

#[test]
fn a_census_comes_back_however_long_its_lists_are() {
    let value = |i: u32| Count { name: format!("{i:09}"), count: u64::from(i) };
    let label = |name: String, values: u32| LabelCardinality {
        name,
        bytes: 7,
        values: (0..values).map(value).collect(),
    };
    let mut labels = vec![label("long".to_owned(), 120_000)];
    labels.extend((0..40_000).map(|i| label(format!("many_{i:05}"), 1)));
    let range = Some(TimeRange::new(-3, 9));
    let upto = Some(PairPosition { name: "many_39999".to_owned(), hash: 77 });
    let census = PartialCardinality { series: 5, open_chunks: 6, range, labels, upto };
    let sent = IndexAnswer { cardinality: census.clone(), ..IndexAnswer::default() };
    let messages: Vec<pb::AskReply> = encode_answer(sent).collect();
    assert!((4..40).contains(&messages.len()), "{} messages", messages.len());
    let mut answer = IndexAnswer::default();
    for message in messages {
        assert!(message.encoded_len() < 2 * PIECE_BYTES);
        take_answer(&mut answer, message).unwrap();
    }
    assert!(answer.cardinality == census);
    assert_eq!(encode_answer(IndexAnswer::default()).count(), 0);

    let after = |name: &str| {
        let request = SeriesRequest {
            tenant: TenantId::anonymous(),
            matcher_sets: vec![],
            range: TimeRange::ALL,
            limit: 0,
        };
        IndexQuery {
            subject: IndexQueryKind::Cardinality(Some(PairPosition {
                name: name.to_owned(),
                hash: 77,
            })),
            request,
        }
    };
    let (asked, _) = decode_question(encode_question(CLUSTER, &after("m"), &scope())).unwrap();
    assert_eq!(asked.subject, after("m").subject);
    assert!(finish_answer(&asked, answer.clone()).is_ok());
    let error = finish_answer(&after("many_39999"), answer).unwrap_err().to_string();
    assert!(error.ends_with("a census ends before it begins"), "{error}");
}
