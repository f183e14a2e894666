//! Fragments.

use promql::roster::NameRemoval;
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::testing::{answer_of, fragments_of, partition};

#[test]
fn every_fragment_that_is_planned_comes_back() {
    for fragment in all_fragments() {
        let bytes = encode_fragment(&fragment).encode_to_vec();
        let back = decode_fragment(pb::Fragment::decode(&*bytes).unwrap()).unwrap();
        assert_eq!(format!("{back:?}"), format!("{fragment:?}"));
    }
}

#[test]
fn what_a_newer_version_means_is_refused_by_name() {
    let [fragment] = &fragments_of("sum(rate(requests_total[5m]) > 1)", NameRemoval::Immediate)[..]
    else {
        panic!("one fragment")
    };
    let encoded = encode_fragment(fragment);
    let change = |change: &dyn Fn(&mut pb::Fragment)| {
        let mut changed = encoded.clone();
        change(&mut changed);
        decode_fragment(changed).unwrap_err().of_call()
    };
    for (failure, what) in [
        (change(&|it| it.version = 2), "a fragment of version 2"),
        (
            change(&|it| it.window.as_mut().unwrap().function = "wave".to_owned()),
            "the function \"wave\" of a window",
        ),
        (change(&|it| it.maps[0].name = "<>".to_owned()), "the operator \"<>\""),
        (
            change(&|it| it.aggregate.as_mut().unwrap().op = "mode".to_owned()),
            "the aggregation \"mode\"",
        ),
        (change(&|it| it.window.as_mut().unwrap().kind = 99), "window 99"),
        (change(&|it| it.maps[0].kind = 99), "step 99"),
    ] {
        assert_eq!((failure.kind, failure.id), (FailureKind::Unsupported, "err-varve-newer-call"));
        let text = format!(
            "a message between nodes has {what}, which this version does not support; upgrade this node"
        );
        assert_eq!(failure.message, text);
    }
}

#[test]
fn grids_and_operands_must_fit_together() {
    let query = "requests_total * time()";
    let [fragment] = &fragments_of(query, NameRemoval::Immediate)[..] else {
        panic!("one fragment")
    };
    let encoded = encode_fragment(fragment);
    for change in [
        |it: &mut pb::Fragment| it.steps = 0,
        |it: &mut pb::Fragment| it.steps = 11,
        |it: &mut pb::Fragment| it.steps = u64::MAX,
        |it: &mut pb::Fragment| it.step_ms = -1,
        |it: &mut pb::Fragment| it.step_ms = i64::MAX,
        |it: &mut pb::Fragment| it.start_ms = i64::MAX,
        |it: &mut pb::Fragment| it.tenant = "../x".to_owned(),
        |it: &mut pb::Fragment| it.selector = None,
        |it: &mut pb::Fragment| it.window = None,
        |it: &mut pb::Fragment| it.window.as_mut().unwrap().width_ms = -1,
        |it: &mut pb::Fragment| it.window.as_mut().unwrap().kind = 7,
        |it: &mut pb::Fragment| it.maps[0].operands.clear(),
        |it: &mut pb::Fragment| it.maps[0].operands[0].is_constant = true,
        |it: &mut pb::Fragment| {
            it.selector.as_mut().unwrap().matchers[0] =
                pb::Matcher { name: "a".to_owned(), op: 2, value: "(".to_owned() };
        },
    ] {
        let mut changed = encoded.clone();
        change(&mut changed);
        let failure = decode_fragment(changed).unwrap_err().of_call();
        assert_eq!(failure.kind, FailureKind::Invalid, "{failure}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn a_damaged_fragment_is_refused_or_can_be_run(
        which: prop::sample::Index,
        flips in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
        cut in prop_oneof![4 => Just(0_usize), 1 => 0..40_usize],
    ) {
        let fragments = all_fragments();
        let mut bytes = encode_fragment(which.get(&fragments)).encode_to_vec();
        damage(&mut bytes, &flips, cut);
        if let Ok(message) = pb::Fragment::decode(&*bytes)
            && let Ok(fragment) = decode_fragment(message)
        {
            answer_of(PartitionId(7), &partition(7), &fragment).ok();
        }
    }
}
