//! What there is of series, labels and cardinality in several heads, and what of a fragment is at hand.

use std::collections::BTreeSet;

use model::MatchOp;
use model::cardinality::{Cardinality, CardinalityMerger, Count};
use model::resume_point::CachedSteps;
use model::series::SeriesRequest;
use promql::ast::Grouping;
use promql::fragment::{Fragment, RangeFunction, Selector, Window};
use promql::grid::Grid;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use super::*;
use crate::misplaced::Release;
use crate::select::scan::HeadScan;
use crate::select::{
    RemainingFragment, cardinality, label_names, label_names_at_once, label_values,
    label_values_at_once, partial_cardinality, series, series_at_once,
};
use crate::testing::{load, loaded_heads};

/// A query without limits.
#[derive(Debug)]
pub(super) struct Unlimited;

impl OperatorRuntime for Unlimited {
    fn reserve(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn release(&self, _: usize) {}

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }
}

fn fragment(window: Window) -> Fragment {
    let selector = Selector::new(vec![Matcher::equal("__name__", "load")]);
    let grid = Grid::instant(BASE_MS + 600_000);
    Fragment::new(TenantId::anonymous(), grid, selector, window)
}

#[test]
fn what_has_to_be_read_or_looked_for_is_not_at_hand() {
    let heads = loaded_heads(41);
    let newest = fragment(Window::Instant { lookback_ms: 300_000 });
    let of = |matcher| Fragment { selector: Selector::new(vec![matcher]), ..newest.clone() };
    let regex = Matcher::new("__name__", MatchOp::Regex, "lo.d").unwrap();
    let earlier = Fragment { grid: Grid::instant(BASE_MS + 599_999), ..newest.clone() };
    let rate = fragment(Window::range(RangeFunction::Rate, 600_000));
    for (fragment, checked_max, expected, why) in [
        (&newest, 4, true, "all four series have their newest sample in memory"),
        (&newest, 3, false, "there are four series"),
        (&of(Matcher::equal("id", "0-1")), 1, true, "one series has this id"),
        (&of(Matcher::equal("id", "none")), 0, true, "no series has"),
        (&of(regex.clone()), 5, true, "there are one name and four series"),
        (&of(regex), 4, false, "names count as series do"),
        (&earlier, 4, true, "the samples before the newest ones are in chunks in memory"),
        (&rate, 4, true, "so are those of ten minutes"),
    ] {
        let at_hand = RemainingFragment::at_hand(&heads[0], fragment, None, checked_max);
        assert_eq!(at_hand.is_some(), expected, "{why}");
    }
}

/// One series with a sample every 15 seconds, and a late one in every hundred.
fn long_series(ticks: i64, is_stored: bool) -> TestHead {
    let mut rig = TestHead::new();
    for tick in 0..ticks {
        let t = BASE_MS + tick * 15_000 - if tick % 100 == 99 { 300_001 } else { 0 };
        rig.write_known(&[(load(0, 0), t, tick.cast_unsigned())]);
    }
    if is_stored {
        rig.spill();
    }
    rig
}

fn range(start: i64, steps: usize) -> Fragment {
    let grid = Grid { start_ms: BASE_MS + start * 15_000, step_ms: 15_000, steps };
    Fragment { grid, ..fragment(Window::Instant { lookback_ms: 300_000 }) }
}

#[test]
fn more_chunks_than_a_few_are_not_at_hand() {
    let rig = long_series(48_000, false);
    let has = |steps| RemainingFragment::at_hand(&rig.head, &range(0, steps), None, 1).is_some();
    assert_eq!([240, 5_760, 48_000].map(has), [true, true, false]);
}

#[test]
fn an_answer_that_still_stands_is_at_hand_however_large_it_was() {
    let head = &loaded_heads(41)[0];
    let all = Fragment { selector: Selector::new(vec![]), ..range(0, 20) };
    let at_hand = |known: &[CachedSteps]| {
        let mut remaining = RemainingFragment::at_hand(head, &all, Some(known), 0)?;
        Some(remaining.take_resume_point()?.skipped)
    };
    assert_eq!(at_hand(&[]), None);
    let resume_point = RemainingFragment::new(head, &all, Some(&[])).take_resume_point().unwrap();
    let known = CachedSteps { source: PARTITION.into(), version: resume_point.version, steps: 20 };
    assert_eq!(at_hand(&[known]), Some(20));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn what_is_at_hand_is_what_would_be_read(
        ticks in 1_i64..700,
        start in -30_i64..700,
        steps in 1_usize..400,
        is_stored: bool,
    ) {
        let rig = long_series(ticks, is_stored);
        let fragment = range(start, steps);
        let tenant = TenantId::anonymous();
        let selection = Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL };
        let samples = |it: &RemainingFragment<'_>| drain(it.select(&selection).unwrap());
        let at_hand = RemainingFragment::at_hand(&rig.head, &fragment, None, 1).unwrap();
        let read = RemainingFragment::new(&rig.head, &fragment, None);
        prop_assert_eq!(samples(&at_hand), samples(&read));
    }
}

fn request(matcher_sets: Vec<Vec<Matcher>>, range: TimeRange) -> SeriesRequest {
    SeriesRequest { tenant: TenantId::anonymous(), matcher_sets, range, limit: 0 }
}

#[test]
fn label_questions_are_sorted_deduplicated_and_limited() {
    let heads = loaded_heads(2);
    let all = request(Vec::new(), TimeRange::ALL);
    assert_eq!(label_names(&heads, &all).unwrap(), ["__name__", "id", "instance"]);
    assert_eq!(label_values(&heads, "instance", &all).unwrap(), ["host-0", "host-1", "host-2"]);
    assert_eq!(label_values(&heads, "nope", &all).unwrap(), Vec::<String>::new());
    assert_eq!(series(&heads, &all, usize::MAX).unwrap().len(), 8);
    let two = SeriesRequest { limit: 2, ..all.clone() };
    assert_eq!(label_values(&heads, "id", &two).unwrap(), ["0-0", "0-1"]);
    assert_eq!(series(&heads, &two, usize::MAX).unwrap().len(), 2);

    let sets = vec![
        vec![Matcher::equal("id", "0-1")],
        vec![Matcher::equal("id", "1-2"), Matcher::equal("instance", "host-2")],
        vec![Matcher::equal("id", "0-1")],
    ];
    let some = request(sets, TimeRange::ALL);
    assert_eq!(series(&heads, &some, usize::MAX).unwrap(), [load(0, 1), load(1, 2)]);
    assert_eq!(label_values(&heads, "instance", &some).unwrap(), ["host-1", "host-2"]);
    assert_eq!(label_names(&heads, &some).unwrap(), ["__name__", "id", "instance"]);

    for range in
        [TimeRange::new(0, BASE_MS - 86_400_000), TimeRange::new(BASE_MS + 60_000, i64::MAX)]
    {
        let none = request(Vec::new(), range);
        assert_eq!(series(&heads, &none, usize::MAX).unwrap(), []);
        assert_eq!(label_names(&heads, &none).unwrap(), Vec::<String>::new());
        assert_eq!(label_values(&heads, "id", &none).unwrap(), Vec::<String>::new());
    }
}

#[test]
fn short_lists_are_returned_at_once() {
    let heads = loaded_heads(2);
    let all = request(Vec::new(), TimeRange::ALL);
    for request in [all.clone(), SeriesRequest { limit: 2, ..all.clone() }] {
        for name in ["instance", "id", "nope"] {
            let values = label_values_at_once(&heads, name, &request);
            assert_eq!(values, Some(label_values(&heads, name, &request).unwrap()), "{name}");
        }
    }
    let ended = request(Vec::new(), TimeRange::new(BASE_MS + 60_000, i64::MAX));
    let some = request(vec![vec![Matcher::equal("id", "0-1")]], TimeRange::ALL);
    assert_eq!(series_at_once(&heads, &some, usize::MAX), Some(vec![load(0, 1)]));
    for request in [ended, some] {
        assert_eq!(
            label_values_at_once(&heads, "id", &request),
            label_values(&heads, "id", &request).ok()
        );
        assert_eq!(label_names_at_once(&heads, &request), label_names(&heads, &request).ok());
    }
    let mut rig = TestHead::new();
    rig.write(&(0..3_000).map(|i| (load(0, i), BASE_MS, 0)).collect::<Vec<_>>());
    let (heads, by_name) = ([rig.head], vec![vec![Matcher::equal("__name__", "load")]]);
    for request in [all, request(by_name, TimeRange::ALL)] {
        assert_eq!(label_values_at_once(&heads, "id", &request), None, "there are too many");
        assert_eq!(series_at_once(&heads, &request, usize::MAX), None);
    }
}

#[test]
fn a_query_begins_anew_when_a_series_that_it_has_found_moves_before_its_labels_are_read() {
    let mut rig = TestHead::new();
    rig.write_known(&[(load(0, 0), BASE_MS, 0), (load(0, 1), BASE_MS, 0)]);
    let head = Arc::clone(&rig.head);
    let scan = HeadScan::new(&head, &head.read(), &[0, 1], TimeRange::ALL, ScanPlan::ALL);
    let version = head.read().version(SeriesRef(0)).unwrap();
    let copied_after = head.read().counters.applied;
    rig.apply(encode_release(&Release { copied_after, series: vec![version] }));
    let mut meter = Meter::new(&Unlimited);
    let by = |labels| Grouping { is_without: false, labels };
    let groups = scan.groups(&by(vec!["id".to_owned()]), false, &mut meter).map(drop);
    for outcome in [groups, scan.write_roster(&mut meter)] {
        let refused = outcome.map_err(|error| error.failure.id);
        assert_eq!(refused, Err("err-varve-routes-changed"));
    }
    // Its samples are still there, and nobody asks whose they are.
    assert_eq!(scan.groups(&by(vec![]), false, &mut meter).unwrap().of, [0, 0]);
}

#[test]
fn a_scrape_is_seen_whole_or_not_at_all() {
    let mut rig = TestHead::new();
    let series: Vec<Labels> = (0..700).map(|i| load(0, i)).collect();
    let head = Arc::clone(&rig.head);
    std::thread::scope(|scope| {
        let writer = scope.spawn(move || {
            for tick in 0..400_i64 {
                let t = BASE_MS + tick * 15_000;
                let sample = |labels: &Labels| (labels.clone(), t, tick.cast_unsigned());
                rig.write_known(&series.iter().map(sample).collect::<Vec<_>>());
                if tick % 50 == 49 {
                    rig.checkpoint();
                }
            }
        });
        while !writer.is_finished() {
            let content = read(&head, &[], TimeRange::ALL);
            let counts: BTreeSet<usize> = content.values().map(BTreeMap::len).collect();
            assert!(counts.len() <= 1, "{counts:?}");
        }
    });
}

#[test]
fn cardinality_is_counted_over_all_partitions() {
    let found = cardinality(&loaded_heads(41), &TenantId::anonymous(), 2);
    assert_eq!((found.series, found.label_pairs, found.open_chunks), (8, 1 + 3 + 8, 8));
    assert_eq!(found.range, Some(TimeRange::new(BASE_MS, BASE_MS + 600_000)));
    let shown = |counts: &[Count]| {
        let each = counts.iter().map(|Count { name, count }| format!("{name} {count}"));
        each.collect::<Vec<_>>()
    };
    assert_eq!(shown(&found.series_by_metric), ["load 8"]);
    assert_eq!(shown(&found.values_by_name), ["id 8", "instance 3"]);
    assert_eq!(shown(&found.series_by_pair), ["__name__=load 8", "instance=host-0 4"]);
    // Many values take memory, and so do lists of more than one series.
    let largest: BTreeSet<&str> = found.bytes_by_name.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(largest, BTreeSet::from(["id", "instance"]));
    assert!(found.bytes_by_name.iter().all(|it| (100..1_000).contains(&it.count)), "{found:?}");
    let other = TenantId::new("other").unwrap();
    assert_eq!(cardinality(&loaded_heads(1), &other, 2), Cardinality::default());
}

#[test]
fn passes_of_any_size_count_as_one_does_and_stay_within_their_size() {
    let tenant = TenantId::anonymous();
    let heads = [0, 200].map(|first| {
        let mut rig = TestHead::new();
        let series = |id: i64| {
            let texts = [id % 3, id, id % 40].map(|number| number.to_string());
            let pairs = [("__name__", &*texts[0]), ("id", &*texts[1]), ("pod", &*texts[2])];
            (labels(&pairs), BASE_MS, 0)
        };
        rig.write(&(first..first + 500).map(series).collect::<Vec<_>>());
        rig.head
    });
    let whole = cardinality(&heads, &tenant, 10);
    assert_eq!(whole.label_pairs, 3 + 700 + 40);
    for pass_bytes in [100, 1_000, 10_000] {
        let mut merger = CardinalityMerger::new(10);
        loop {
            let partial = partial_cardinality(&heads, &tenant, merger.counted(), pass_bytes);
            let values: usize = partial.labels.iter().map(|label| label.values.len()).sum();
            assert!(values <= 2 + pass_bytes / 80, "{values} values in {pass_bytes} bytes");
            if !merger.add(vec![partial]) {
                break;
            }
        }
        assert_eq!(merger.finish(), whole, "{pass_bytes}");
    }
}
