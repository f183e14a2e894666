//! Reads in small steps, between which series are written, evicted, loaded and forgotten.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use proptest::prelude::{prop_assert, prop_assert_eq};

use super::*;
use crate::tests::steps::in_steps;

/// Each change follows this many further steps of the read.
type Changes = Vec<(usize, Step)>;

fn changes() -> impl Strategy<Value = Changes> {
    let is_concurrent = |it: &Step| !matches!(it, Step::Crash | Step::Ask(_) | Step::DeleteUnseen);
    let change = prop_oneof![
        2 => step().prop_filter("it is no change beside a read", is_concurrent),
        // These load the evicted pages, which may be evicted again.
        2 => (0..PODS, 0..2_400_i64, any::<bool>()).prop_map(|(pod, minute, by_ref)| {
            Step::Scrape { pod, minute, content: Content::Floats, by_ref }
        }),
        1 => Just(Step::Evict),
    ];
    prop::collection::vec((0..3_usize, change), 0..6)
}

/// Runs `read` on the evicting replica during `changes`. Also returns what `expect` says of the other replica, at the start
/// and after each change.
fn read_during<T, E: 'static>(
    mut replicas: Replicas,
    changes: Changes,
    expect: impl Fn(&Arc<Head>) -> E + 'static,
    read: impl FnOnce() -> T,
) -> (T, Vec<E>) {
    let versions = Rc::new(RefCell::new(vec![expect(&replicas.plain.head)]));
    let recorded = Rc::clone(&versions);
    let mut changes = changes.into_iter().peekable();
    let between = move |_| {
        while let Some((_, change)) = changes.next_if(|(wait, _)| *wait == 0) {
            replicas.run(&change);
            recorded.borrow_mut().push(expect(&replicas.plain.head));
        }
        changes.peek_mut().into_iter().for_each(|(wait, _)| *wait -= 1);
    };
    (in_steps(8, between, read), versions.take())
}

fn prepared(before: Changes) -> Replicas {
    let mut replicas = Replicas::after_churn();
    before.iter().for_each(|(_, step)| replicas.run(step));
    replicas
}

fn selection(Question { tenant, matchers, range }: &Question) -> Selection<'_> {
    Selection { tenant, matchers, range: *range }
}

/// The series, label names and values that a question lists, as texts.
fn listed(head: &Arc<Head>, question: &Question, kind: usize) -> BTreeSet<String> {
    let Question { tenant, matchers, range } = question.clone();
    let matcher_sets = if matchers.is_empty() { vec![] } else { vec![matchers] };
    let request = SeriesRequest { tenant, matcher_sets, range, limit: 0 };
    let heads = [Arc::clone(head)];
    let texts = match kind {
        0 => questions::label_names(&heads, &request),
        1 => questions::label_values(&heads, "pod", &request),
        2 => questions::label_values(&heads, "id", &request),
        _ => questions::series(&heads, &request, usize::MAX)
            .map(|series| series.iter().map(ToString::to_string).collect()),
    };
    texts.unwrap().into_iter().collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    #[ignore = "slow"]
    fn a_selection_in_steps_sees_one_instant(before in changes(), during in changes(), question in question()) {
        let replicas = prepared(before);
        let head = Arc::clone(&replicas.evicting.head);
        let forgets = during.iter().any(|(_, step)| matches!(step, Step::ForgetForeign));
        // These changes never make it start again.
        let is_followed = |step: &Step| matches!(step, Step::Scrape { .. } | Step::Compact);
        let keeps_instant = during.iter().all(|(_, step)| is_followed(step));
        let asked = question.clone();
        let expect = move |head: &Arc<Head>| drain_mixed(head.select(&selection(&asked)).unwrap());
        let (scan, versions) = read_during(replicas, during, expect, || head.select(&selection(&question)));
        let versions = if keeps_instant { &versions[..1] } else { &versions[..] };
        match scan {
            Ok(scan) => prop_assert!(versions.contains(&drain_mixed(scan))),
            Err(error) => prop_assert_eq!((error.failure.id, forgets), ("err-varve-routes-changed", true)),
        }
    }

    #[test]
    #[ignore = "slow"]
    fn a_list_in_steps_has_what_exists_throughout_and_nothing_that_never_does(
        before in changes(),
        during in changes(),
        question in question(),
        kind in 0..4_usize,
    ) {
        let replicas = prepared(before);
        let head = Arc::clone(&replicas.evicting.head);
        let asked = question.clone();
        let expect = move |head: &Arc<Head>| listed(head, &asked, kind);
        let (found, versions) = read_during(replicas, during, expect, || listed(&head, &question, kind));
        for text in &versions[0] {
            prop_assert!(found.contains(text) || versions.iter().any(|it| !it.contains(text)), "{text}");
        }
        for text in &found {
            prop_assert!(versions.iter().any(|it| it.contains(text)), "{text}");
        }
    }
}

#[test]
fn groups_stay_right_when_pages_are_evicted_and_loaded_between_steps() {
    let load = |pod, minute| Step::Scrape { pod, minute, content: Content::Floats, by_ref: true };
    let replicas = prepared(vec![(0, load(0, 302)), (0, load(4, 1_502))]);
    let head = Arc::clone(&replicas.evicting.head);
    let question = everything();
    let scan = head.select(&selection(&question)).unwrap();
    let without_id = Grouping { is_without: true, labels: vec!["id".to_owned()] };
    let groups = || {
        let map = scan.groups(&without_id, false, &mut Meter::new(&Unlimited)).unwrap();
        (map.groups, map.of)
    };
    let expected = groups();
    let during = vec![(1, Step::Evict), (40, load(5, 1_802)), (1, load(PODS, 2_400))];
    let (found, versions) = read_during(replicas, during, |_| (), groups);
    assert_eq!((found, versions.len()), (expected, 4));
}

#[test]
fn a_matcher_with_more_values_than_a_step_still_excludes_evicted_pages() {
    let rig = with_damaged_page();
    let pods = Matcher::new("pod", MatchOp::Regex, "4|5|6|7").unwrap();
    let matchers = [Matcher::equal("__name__", "0"), pods];
    let found = in_steps(2, |_| {}, || rig.read(&matchers, TimeRange::ALL));
    assert_eq!(found.len(), 4 * POD_SERIES / 5);
}

#[test]
fn selectors_that_share_evicted_pages_list_the_series_of_each() {
    let replicas = Replicas::after_churn();
    let selector = |name, pod| vec![Matcher::equal("__name__", name), Matcher::equal("pod", pod)];
    let matcher_sets =
        vec![selector("0", "0"), selector("1", "1"), selector("1", "1"), selector("2", "6")];
    let tenant = TenantId::anonymous();
    let request = SeriesRequest { tenant, matcher_sets, range: TimeRange::ALL, limit: 0 };
    let heads = [replicas.evicting.head];
    let series = questions::series(&heads, &request, usize::MAX).unwrap();
    assert_eq!(series.len(), 3 * POD_SERIES / 5);
    assert_eq!(series, questions::series(&[replicas.plain.head], &request, usize::MAX).unwrap());
    assert_eq!(questions::label_values(&heads, "pod", &request).unwrap(), ["0", "1", "6"]);
}

#[test]
fn series_that_are_loaded_between_two_selectors_count_once_toward_the_limit() {
    let pods = |pattern| vec![Matcher::new("pod", MatchOp::Regex, pattern).unwrap()];
    let matcher_sets = vec![pods(".+"), pods("7"), pods("0|1|2")];
    let tenant = TenantId::anonymous();
    let request = SeriesRequest { tenant, matcher_sets, range: TimeRange::ALL, limit: 1_000 };
    let load = |pod, minute| Step::Scrape { pod, minute, content: Content::Floats, by_ref: true };
    for wait in (0..100).step_by(10) {
        let replicas = Replicas::after_churn();
        let heads = [Arc::clone(&replicas.evicting.head)];
        let during = vec![(wait, load(0, 302)), (0, load(2, 902))];
        let list = || questions::series(&heads, &request, usize::MAX).unwrap();
        let (series, _) = read_during(replicas, during, |_| (), list);
        assert_eq!(series.len(), request.limit, "loaded after {wait} steps");
    }
}

#[test]
fn label_names_that_series_in_memory_prove_need_no_evicted_page() {
    let heads = [Replicas::after_churn().evicting.head];
    let range = TimeRange::new(BASE_MS + 1_000 * MINUTE_MS, TimestampMs::MAX);
    let tenant = TenantId::anonymous();
    let request = SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 };
    let names = questions::label_names_at_once(&heads, &request);
    assert_eq!(names.unwrap(), ["__name__", "id", "pod", "zone"]);
}
