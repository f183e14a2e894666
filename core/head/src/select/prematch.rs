//! Tests slow regular expressions before a search takes the head's lock, because writes wait for that lock.
//!
//! The label values are copied under the lock, in steps, and tested without it. The search then looks the results up, and tests only
//! the values that have appeared in between, so it still sees one instant of the partition.

use std::borrow::Cow;

use model::series::SeriesRequest;
use model::{Matcher, TenantId, TimeRange};
use promql::source::Selection;

use crate::head::Head;
use crate::index::{Index, PairId};
use crate::select::matching::{Search, VALUES_PER_CANDIDATE, values_to_inspect};
use crate::select::steps::{Outdated, PairWalk, SERIES_UNDER_LOCK, SteppedRead};

/// A small automaton is quick enough for values of this total length, whatever its expression.
const LOCKED_BYTES_MAX: usize = 4 << 10;

/// Matchers that select the same series as `matchers`, but quickly. The caller must not hold the head's lock.
pub(super) fn prematch<'a>(
    head: &Head,
    tenant: &TenantId,
    matchers: &'a [Matcher],
    range: TimeRange,
) -> Cow<'a, [Matcher]> {
    let mut prematched = Cow::Borrowed(matchers);
    for (position, matcher) in matchers.iter().enumerate().filter(|(_, it)| it.may_be_slow()) {
        let selection = Selection { tenant, matchers, range };
        let values = head.read_in_steps(|read| values_to_test(head, read, &selection, matcher));
        let Some(values) = values else { continue };
        let values = values.split(|byte| *byte == SEPARATOR).flat_map(str::from_utf8);
        prematched.to_mut()[position] = matcher.with_results_for(values);
    }
    prematched
}

/// As [`prematch`], for each selector of `request`.
pub(super) fn prematch_request<'a>(
    head: &Head,
    request: &'a SeriesRequest,
) -> Cow<'a, SeriesRequest> {
    let mut prematched = Cow::Borrowed(request);
    for (position, set) in request.matcher_sets.iter().enumerate() {
        if let Cow::Owned(set) = prematch(head, &request.tenant, set, request.range) {
            prematched.to_mut().matcher_sets[position] = set;
        }
    }
    prematched
}

/// Follows each copied value. UTF-8 never has this byte.
const SEPARATOR: u8 = 0xFF;

/// Bytes for which the copy has room before each step.
const STEP_BYTES: usize = 64 * SERIES_UNDER_LOCK;

/// The values on which a search for the selection may test `slow`; `None` if testing them takes no time.
fn values_to_test(
    head: &Head,
    read: &mut SteppedRead<'_>,
    &Selection { tenant, matchers, range }: &Selection<'_>,
    slow: &Matcher,
) -> Result<Option<Vec<u8>>, Outdated> {
    let index = &read.state().index;
    let number =
        index.find_tenant(tenant.as_str()).filter(|_| !read.state().held(range).is_empty());
    let Some((number, name)) = number.and_then(|it| Some((it, index.find_name(it, slow.name())?)))
    else {
        return Ok(None);
    };
    let count = values_to_inspect(index, name, slow);
    // The search applies these first. If they leave few series, it tests only the values of those.
    let is_earlier = |other: &&Matcher| {
        let name = index.find_name(number, other.name());
        !other.may_be_slow() && name.is_none_or(|it| values_to_inspect(index, it, other) < count)
    };
    let earlier: Vec<Matcher> = matchers.iter().filter(is_earlier).cloned().collect();
    let search = Search::in_steps(read, tenant, &earlier)?;
    let state = read.state();
    let has_evicted = state.evicted.may_overlap(range) && search.may_find_evicted(state);
    let mut values = Vec::new();
    if count / VALUES_PER_CANDIDATE > search.candidates() && !has_evicted {
        let mut matches = search.matches(head, read, range)?;
        while let Some(step) = matches.next(read, || values.reserve(STEP_BYTES))? {
            let state = read.state();
            let pairs = step.refs.iter().flat_map(|series| state.pages.pairs(*series));
            let pairs = pairs.map(|pair| PairId(*pair)).filter(|it| state.index.name(*it) == name);
            put_values(&state.index, pairs, &mut values);
        }
    } else {
        read.end_instant();
        let mut walk = PairWalk::new(number, slow.name());
        while let Some(pairs) = walk.next(&read.state().index) {
            put_values(&read.state().index, pairs.iter().copied(), &mut values);
            read.report_and(pairs.len(), || values.reserve(STEP_BYTES))?;
        }
    }
    Ok((slow.is_expensive() || values.len() > LOCKED_BYTES_MAX).then_some(values))
}

fn put_values(index: &Index, pairs: impl Iterator<Item = PairId>, values: &mut Vec<u8>) {
    for pair in pairs {
        values.extend_from_slice(index.value(pair).as_bytes());
        values.push(SEPARATOR);
    }
}

#[cfg(test)]
mod tests {
    use model::MatchOp;

    use super::*;
    use crate::select::matching::find;
    use crate::testing::{BASE_MS, TestHead, labels};

    fn write(rig: &mut TestHead, ids: std::ops::Range<u32>) {
        let sample = |id: u32| {
            let host = (id % 100).to_string();
            let id = id.to_string();
            (labels(&[("__name__", "m"), ("host", &host), ("id", &id)]), BASE_MS, 0)
        };
        rig.write(&ids.map(sample).collect::<Vec<_>>());
    }

    fn regex(name: &str, value: &str) -> Matcher {
        Matcher::new(name, MatchOp::Regex, value).unwrap()
    }

    #[test]
    fn only_the_values_that_a_search_would_test_slowly_are_copied() {
        let mut rig = TestHead::new();
        write(&mut rig, 0..2_000);
        let tenant = TenantId::anonymous();
        let host = || Matcher::equal("host", "7");
        for (matchers, expected, why) in [
            (vec![regex("id", ".{0,200}7")], Some(2_000), "a large automaton"),
            (vec![regex("id", ".{0,200}7"), host()], Some(20), "few candidates"),
            (vec![regex("id", ".*7.{2}")], Some(2_000), "a small automaton with many values"),
            (vec![regex("id", ".*7.{2}"), host()], None, "the same with few candidates"),
            (vec![regex("host", ".*7.{2}")], None, "the same with few values"),
        ] {
            let selection =
                Selection { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
            let head = &rig.head;
            let values =
                head.read_in_steps(|read| values_to_test(head, read, &selection, &matchers[0]));
            let count = values.map(|it| it.split(|byte| *byte == SEPARATOR).count() - 1);
            assert_eq!(count, expected, "{why}");
        }
    }

    #[test]
    fn one_long_value_is_tested_neither_under_the_lock_nor_in_the_callers_task() {
        let mut rig = TestHead::new();
        rig.write(&[(labels(&[("__name__", "m"), ("text", &"ab".repeat(5_000))]), BASE_MS, 0)]);
        let tenant = TenantId::anonymous();
        let matchers = [regex("text", ".*a.{30}c.*")];
        assert!(!matchers[0].is_expensive());
        assert!(matches!(prematch(&rig.head, &tenant, &matchers, TimeRange::ALL), Cow::Owned(_)));
        assert!(Search::quick(&rig.head.read(), &tenant, &matchers, u64::MAX).is_none());
    }

    #[test]
    fn values_that_appear_after_the_test_are_found_too() {
        let mut rig = TestHead::new();
        let tenant = TenantId::anonymous();
        write(&mut rig, 0..100);
        let matchers = [regex("id", ".{0,200}7")];
        let wanted = prematch(&rig.head, &tenant, &matchers, TimeRange::ALL);
        assert!(matches!(wanted, Cow::Owned(_)));
        write(&mut rig, 100..200);
        let count = |matchers: &[Matcher]| find(&rig.head.read(), &tenant, matchers).len();
        assert_eq!([count(&wanted), count(&[wanted[0].negated()])], [20, 180]);
    }
}
