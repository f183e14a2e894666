//! Searches find what their matchers select, whether these are deferred or not.

use model::{Labels, MatchOp, TimeRange};
use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::*;
use crate::IDLE_MS_MIN;
use crate::command::encode_seal_pages;
use crate::testing::{BASE_MS, TestHead, labels};

const NAMES: [&str; 4] = ["__name__", "host", "mode", "id"];
const OPS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
const VALUES: [&str; 10] = ["", "0", "1", "2", "1|2", ".+", ".*", "|1|9", "(1|2).*", "[12]?"];

/// Few have some labels, many have others, and not all have a mode.
fn series(i: usize) -> Labels {
    let [name, host, mode, id] = [i % 2, i % 7, i % 3, i].map(|value| value.to_string());
    let mode = if mode == "0" { "" } else { &mode };
    labels(&[("__name__", &name), ("host", &host), ("id", &id), ("mode", mode)])
}

fn regex(name: &str, value: &str) -> Matcher {
    Matcher::new(name, MatchOp::Regex, value).unwrap()
}

#[test]
fn a_quick_search_inspects_few_values() {
    let mut rig = TestHead::new();
    rig.write(&(0..700).map(|i| (series(i), BASE_MS, 0)).collect::<Vec<_>>());
    let (state, tenant) = (rig.head.read(), TenantId::anonymous());
    let host = || Matcher::equal("host", "1");
    for (matchers, expected, why) in [
        (vec![host()], Some(100), "its series"),
        (vec![host(), regex("id", ".*")], Some(100), "every series matches"),
        (vec![host(), regex("id", "[12]+")], Some(100), "fewer candidates than values"),
        (vec![host(), regex("mode", ".+")], Some(102), "two modes"),
        (vec![regex("host", "1|2")], Some(201), "one more lookup"),
        (vec![regex("id", "[12]+"), Matcher::equal("host", "9")], Some(0), "no such host"),
        (vec![regex("id", "[12]+")], None, "700 values"),
        (vec![host(), regex("mode", ".{200}")], None, "a large automaton"),
    ] {
        let search = Search::quick(&state, &tenant, &matchers, 500);
        assert_eq!(search.as_ref().map(Search::checks), expected, "{why}");
    }
}

#[test]
fn deferred_matchers_apply_to_evicted_series() {
    let of_page = |i: u32| {
        let (id, page) = (i.to_string(), (i / PAGE_LEN).to_string());
        labels(&[("__name__", "m"), ("id", &id), ("page", &page)])
    };
    let mut rig = TestHead::new();
    rig.write(&(0..4 * PAGE_LEN).map(|i| (of_page(i), BASE_MS, 0)).collect::<Vec<_>>());
    rig.write(&[(of_page(4 * PAGE_LEN), BASE_MS + 2 * IDLE_MS_MIN, 0)]);
    (0..2).for_each(|_| rig.checkpoint());
    rig.apply(encode_seal_pages(&rig.head.idle_pages(IDLE_MS_MIN)));
    rig.checkpoint();
    assert_eq!(rig.head.stats().evicted_series, u64::from(4 * PAGE_LEN));
    // The second search finds the page in the cache.
    for (id, expected) in [("3[0]{2}", 300), ("[45]0[0]", 400)] {
        let matchers = [Matcher::equal("page", "1"), regex("id", id), regex("id", "[34].*")];
        let search = Search::new(&rig.head.read(), &TenantId::anonymous(), &matchers);
        assert_eq!(search.deferred.0.len(), 2);
        let found = rig.read(&matchers, TimeRange::ALL);
        assert_eq!(found.into_keys().collect::<Vec<_>>(), [of_page(expected)]);
    }
}

proptest! {
    #[test]
    fn series_are_found_by_their_labels(
        wanted in prop::collection::vec((0..4_usize, 0..4_usize, 0..VALUES.len()), 0..5),
    ) {
        let mut rig = TestHead::new();
        let all: Vec<Labels> = (0..100).map(series).collect();
        rig.write(&all.iter().map(|labels| (labels.clone(), BASE_MS, 0)).collect::<Vec<_>>());
        let matcher = |(name, op, value): (usize, usize, usize)| {
            Matcher::new(NAMES[name], OPS[op], VALUES[value]).unwrap()
        };
        let matchers: Vec<Matcher> = wanted.into_iter().map(matcher).collect();
        let matches = |labels: &Labels| {
            let value = |name| labels.get(name).unwrap_or_default();
            matchers.iter().all(|matcher| matcher.matches(value(matcher.name())))
        };
        let mut expected: Vec<Labels> = all.into_iter().filter(matches).collect();
        expected.sort();
        let found = rig.read(&matchers, TimeRange { start_ms: BASE_MS, end_ms: BASE_MS });
        prop_assert_eq!(found.into_keys().collect::<Vec<_>>(), expected);
    }
}
