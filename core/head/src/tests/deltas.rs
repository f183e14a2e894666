//! Each acknowledged delta is in its total once, in any order and whatever happens to the stored samples.

mod bursts;
mod start_zeros;

use model::Histogram;
use model::append::RejectReason;
use model::closed_days::Receipt;
use model::deletes::{Delete, DeleteChange, DeleteList};
use model::histogram::{BucketSpan, CUSTOM_SCHEMA, Side};
use model::sample::stale_nan;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof, proptest};
use proptest::test_runner::RngSeed;

use super::*;
use crate::command::{encode_deletes, encode_seal_pages};
use crate::{DeltaFrame, DeltaIdentities, DeltaSumError};

const MINUTE_MS: i64 = 60_000;
const WINDOW_MS: i64 = 120 * MINUTE_MS;

/// Start and end after [`BASE_MS`], and the value.
type Point = (i64, i64, f64);

fn metric(name: &str) -> Labels {
    labels(&[("__name__", name)])
}

/// `count` observations in each of `length` buckets.
fn buckets(schema: i32, offset: i32, length: u32, count: f64) -> Histogram {
    let positive =
        Side { spans: vec![BucketSpan { offset, length }], counts: vec![count; length as usize] };
    let count = count * f64::from(length);
    Histogram { schema, count, sum: count, positive, ..Histogram::default() }
}

fn resolve(rig: &TestHead, fill: impl FnOnce(&mut FrameBuilder)) -> DeltaFrame {
    let mut builder = FrameBuilder::default();
    builder.start_deltas(&TenantId::anonymous());
    fill(&mut builder);
    DeltaFrame::resolve(&rig.head, &builder.finish()).unwrap()
}

/// Sends a frame to a leader that has no identities.
fn send(rig: &mut TestHead, window_ms: i64, fill: impl FnOnce(&mut FrameBuilder)) -> AppliedFrame {
    send_to(rig, &mut DeltaIdentities::default(), window_ms, fill)
}

fn send_to(
    rig: &mut TestHead,
    identities: &mut DeltaIdentities,
    window_ms: i64,
    fill: impl FnOnce(&mut FrameBuilder),
) -> AppliedFrame {
    let (frame, outcome) =
        resolve(rig, fill).sum(&rig.head, identities, window_ms, 11 << 20).unwrap();
    let mut applied = rig.apply(frames(&[&frame])).remove(0);
    assert_eq!((applied.duplicates, &*applied.rejected), (0, &[][..]), "apply stores all totals");
    outcome.add_to(&mut applied, identities);
    applied
}

/// Sends floats of the series `f`, each with its labels.
fn add(rig: &mut TestHead, points: &[Point]) -> AppliedFrame {
    send(rig, WINDOW_MS, |builder| {
        for (start_ms, t, value) in points {
            let series = FrameRef::New(builder.add_series(metric("f").encoded()));
            builder.push_started(series, BASE_MS + t, BASE_MS + start_ms, *value);
        }
    })
}

fn add_histogram(rig: &mut TestHead, t: i64, value: &Histogram) -> AppliedFrame {
    send(rig, WINDOW_MS, |builder| {
        let series = FrameRef::New(builder.add_series(metric("h").encoded()));
        builder.push_histogram(series, BASE_MS + t, None, value).unwrap();
    })
}

/// The samples of `f`, without staleness markers.
fn floats(rig: &TestHead) -> Vec<(i64, f64)> {
    let samples =
        rig.read(&[Matcher::equal("__name__", "f")], TimeRange::ALL).into_values().flatten();
    samples
        .map(|(t, bits)| (t - BASE_MS, f64::from_bits(bits)))
        .filter(|it| !it.1.is_nan())
        .collect()
}

/// As [`floats`], without samples that repeat the previous millisecond.
fn steps(rig: &TestHead) -> Vec<(i64, f64)> {
    floats(rig).chunk_by(|a, b| (a.0 + 1, a.1) == *b).map(|run| run[0]).collect()
}

/// The samples of `h`, without staleness markers.
fn histograms(rig: &TestHead) -> Vec<Histogram> {
    let (tenant, matchers) = (&TenantId::anonymous(), &[Matcher::equal("__name__", "h")]);
    let mut scan = rig.head.select(&Selection { tenant, matchers, range: TimeRange::ALL }).unwrap();
    let mut block = SampleBlock::default();
    assert!(scan.next(100_000, &mut block).unwrap());
    block
        .histograms(0)
        .values
        .iter()
        .filter(|it| !it.is_stale())
        .map(|it| Histogram::clone(it))
        .collect()
}

#[test]
fn a_delta_that_its_successor_has_overtaken_counts_once() {
    let mut rig = TestHead::new();
    let points = [(100, 200, 2.0), (0, 100, 1.0), (300, 400, 8.0), (200, 300, 4.0)];
    assert_eq!(points.map(|point| add(&mut rig, &[point]).accepted), [1; 4]);
    let retried = add(&mut rig, &points);
    assert_eq!(retried.duplicates, 2);
    assert_eq!(retried.rejected, [(RejectReason::DuplicateTimestamp, 2)], "the late ones");
    let expected = [(100, 0.0), (200, 2.0), (201, 3.0), (300, 3.0), (400, 11.0), (401, 15.0)];
    assert_eq!(steps(&rig), expected);
}

#[test]
fn no_zero_precedes_a_restored_sample_and_a_retry_is_in_no_later_total() {
    let (retry, next) = ((0, 100, 1.0), (100, 200, 2.0));
    for (points, expected) in [
        ([retry, next], vec![(100, 1.0), (151, 0.0), (200, 2.0)]),
        ([next, retry], vec![(151, 0.0), (200, 2.0)]),
    ] {
        let (mut rig, generation, reach_ms) = (TestHead::new(), (1 << 32) + 1, BASE_MS + 150);
        rig.apply(encode_receipt(&Receipt { merge: 1, generation, reach_ms, ..<_>::default() }));
        for point in points {
            add(&mut rig, &[point]);
        }
        assert_eq!(steps(&rig), expected);
    }
}

#[test]
fn deltas_of_one_millisecond_add_up_in_a_frame_and_are_rejected_in_another() {
    let (mut rig, both) = (TestHead::new(), [(0, 100, 1.0), (0, 100, 2.0)]);
    let first = add(&mut rig, &both);
    assert_eq!((first.accepted, first.new_refs), (2, vec![SeriesRef(0); 2]));
    assert_eq!(add(&mut rig, &both).duplicates, 2);
    assert_eq!(add(&mut rig, &[(0, 100, 5.0)]).rejected, [(RejectReason::DuplicateTimestamp, 1)]);
    assert_eq!(steps(&rig), [(1, 0.0), (100, 3.0)]);
}

#[test]
fn a_different_delta_at_a_used_timestamp_is_never_taken_for_a_retry() {
    let mut rig = TestHead::new();
    add(&mut rig, &[(0, 100, 1.0), (100, 200, 0.0), (300, 400, 2.0)]);
    add(&mut rig, &[(200, 300, 4.0)]);
    let stored = [(1, 0.0), (100, 1.0), (200, 1.0), (300, 1.0), (400, 3.0), (401, 7.0)];
    // At 401, the total rose by 4 because of the delta at 300.
    for (t, value) in stored.map(|(t, _)| (t, 5.0)).into_iter().chain([(401, 4.0)]) {
        let rejected = add(&mut rig, &[(0, t, value)]).rejected;
        assert_eq!(rejected, [(RejectReason::DuplicateTimestamp, 1)], "{value} at {t}");
    }
    assert_eq!(steps(&rig), stored);
}

#[test]
fn a_rejected_delta_leaves_the_total_unchanged() {
    let mut rig = TestHead::new();
    let ack =
        add(&mut rig, &[(0, 100, f64::NAN), (100, 200, 1.0)]).into_ack(|it| rig.head.labels(it));
    assert_eq!((ack.accepted, &*ack.rejected), (1, &[(RejectReason::InvalidDelta, 1)][..]));
    assert!(ack.first_rejection.unwrap().contains(&metric("f").to_string()));
    assert_eq!(add(&mut rig, &[(200, 300, f64::INFINITY)]).rejected, ack.rejected);
    assert_eq!(add(&mut rig, &[(0, -WINDOW_MS, 1.0)]).rejected, [(RejectReason::TooOld, 1)]);
    let unknown = send(&mut rig, WINDOW_MS, |it| {
        (0..2).for_each(|series| it.push(FrameRef::Known(SeriesRef(series)), BASE_MS + 900, 1.0));
    });
    assert_eq!(unknown.rejected, [(RejectReason::UnknownRef, 2)]);
    assert_eq!(steps(&rig), [(101, 0.0), (200, 1.0)]);
}

#[test]
fn a_late_delta_before_all_remaining_samples_is_no_reset() {
    let mut rig = TestHead::new();
    add(&mut rig, &[(-200, -100, 7.0), (100, 200, 1.0)]);
    rig.apply(encode_retention(BASE_MS));
    assert_eq!(add(&mut rig, &[(-100, 100, 2.0)]).accepted, 1);
    assert_eq!(steps(&rig), [(100, 8.0), (200, 8.0), (201, 10.0)]);
}

#[test]
fn a_total_includes_deleted_samples_until_they_are_purged() {
    for (is_purged, total) in [(false, 15.0), (true, 13.0)] {
        let (mut rig, mut list) = (TestHead::new(), DeleteList::default());
        add(&mut rig, &[(0, 100, 1.0), (100, 200, 2.0)]);
        let range = TimeRange::new(BASE_MS + 150, BASE_MS + 300);
        let delete =
            Delete::new(TenantId::anonymous(), vec![vec![Matcher::equal("__name__", "f")]], range);
        let id = list.apply(&DeleteChange::Add(Arc::new(delete)), BASE_MS + 300).unwrap();
        if is_purged {
            list.apply(&DeleteChange::Purge(id), BASE_MS + 300).unwrap();
        }
        rig.apply(encode_deletes(&list));
        if is_purged {
            rig.purge();
        }
        let applied = add(&mut rig, &[(-100, 0, 4.0), (200, 300, 99.0)]);
        assert_eq!((applied.accepted, applied.rejected), (1, vec![(RejectReason::Deleted, 1)]));
        add(&mut rig, &[(300, 400, 8.0)]);
        assert_eq!(floats(&rig).last(), Some(&(400, total)));
    }
}

#[test]
fn a_purged_delta_counts_again_only_if_no_later_total_remains() {
    for (end_ms, accepted, newest) in [(250, 0, (300, 7.0)), (300, 1, (200, 3.0))] {
        let mut rig = TestHead::new();
        add(&mut rig, &[(0, 100, 1.0), (100, 200, 2.0), (200, 300, 4.0)]);
        let id = rig.hide("__name__", "f", TimeRange::new(BASE_MS + 150, BASE_MS + end_ms));
        rig.complete_delete(id);
        assert_eq!(add(&mut rig, &[(100, 200, 2.0)]).accepted, accepted);
        assert_eq!(floats(&rig).last(), Some(&newest));
    }
}

#[test]
fn a_delta_in_a_deleted_range_creates_no_series() {
    let (mut rig, mut list) = (TestHead::new(), DeleteList::default());
    let delete = Delete::new(TenantId::anonymous(), vec![vec![]], TimeRange::ALL);
    list.apply(&DeleteChange::Add(Arc::new(delete)), BASE_MS + 300).unwrap();
    rig.apply(encode_deletes(&list));
    assert_eq!(add(&mut rig, &[(0, 100, 1.0)]).rejected, [(RejectReason::Deleted, 1)]);
    assert_eq!(rig.head.stats().series, 0);
}

#[test]
fn histograms_add_up_at_a_resolution_that_bounds_their_buckets() {
    let mut rig = TestHead::new();
    let deltas = [
        buckets(8, 1, 200, 1.0),
        Histogram::default(),
        buckets(8, 201, 200, 1.0),
        buckets(3, 1, 1, 5.0),
    ];
    for (n, delta) in (1..).zip(&deltas) {
        assert_eq!(add_histogram(&mut rig, n * 100, delta).histograms, 1);
        assert_eq!(add_histogram(&mut rig, n * 100, delta).duplicates, 1);
    }
    let stored: Vec<_> = histograms(&rig)[63..].iter().map(|it| (it.schema, it.count)).collect();
    assert_eq!(stored, [(8, 0.0), (8, 200.0), (8, 200.0), (7, 400.0), (3, 405.0)]);
    let known = FrameRef::Known(SeriesRef(0));
    let large =
        resolve(&rig, |it| it.push_histogram(known, BASE_MS + 900, None, &deltas[0]).unwrap());
    let summed = large.sum(&rig.head, &DeltaIdentities::default(), WINDOW_MS, 60);
    assert!(matches!(summed, Err(DeltaSumError::TooLarge(60))));
}

#[test]
fn new_custom_bounds_restart_the_total() {
    let mut rig = TestHead::new();
    let with = |bound| Histogram {
        custom_bounds: Arc::from([bound]),
        ..buckets(CUSTOM_SCHEMA, 0, 2, 1.0)
    };
    for (t, bound) in [(100, 1.0), (200, 1.0), (400, 2.0)] {
        add_histogram(&mut rig, t, &with(bound));
    }
    assert_eq!(
        add_histogram(&mut rig, 300, &with(1.0)).rejected,
        [(RejectReason::InvalidDelta, 1)]
    );
    assert_eq!(
        histograms(&rig)[63..].iter().map(|it| it.count).collect::<Vec<_>>(),
        [0.0, 2.0, 4.0, 0.0, 2.0]
    );
}

#[derive(Debug, Clone)]
enum Step {
    /// The deltas of some intervals, for the first time or again.
    Send {
        intervals: std::collections::BTreeSet<i32>,
        by_ref: bool,
    },
    Evict,
    Compact,
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let send = (prop::collection::btree_set(0..30, 1..4), any::<bool>());
    prop_oneof![
        6 => send.prop_map(|(intervals, by_ref)| Step::Send { intervals, by_ref }),
        1 => Just(Step::Evict),
        1 => Just(Step::Compact),
        1 => Just(Step::Crash),
    ]
}

/// A power of two, so that a total shows which deltas it has; `None` for a staleness marker.
fn delta_of(interval: i32) -> Option<f64> {
    (interval % 5 != 4).then(|| 2_f64.powi(interval))
}

/// Sends the same deltas for `f` and `h`. Two senders with different offsets share these series. Only `retries`
/// of the intervals may be rejected.
fn send_intervals(rig: &mut TestHead, intervals: &[i32], retries: usize, by_ref: bool) {
    let applied = send(rig, i64::MAX, |builder| {
        let [f, h] = [(0, "f"), (1, "h")].map(|(known, name)| match by_ref {
            true => FrameRef::Known(SeriesRef(known)),
            false => FrameRef::New(builder.add_series(metric(name).encoded())),
        });
        for n in intervals {
            let start_ms = BASE_MS + i64::from(n / 2) * 25 * MINUTE_MS + i64::from(n % 2) * 777;
            let (t, delta) = (start_ms + 25 * MINUTE_MS, delta_of(*n));
            let stale = Histogram { sum: stale_nan(), ..Histogram::default() };
            let histogram = delta.map_or(stale, |count| buckets(n % 3, *n, 1, count));
            builder.push_started(f, t, start_ms, delta.unwrap_or_else(stale_nan));
            builder.push_histogram(h, t, Some(start_ms), &histogram).unwrap();
        }
    });
    assert!(applied.stored() as usize >= 2 * (intervals.len() - retries));
    assert!(applied.rejected.iter().all(|(reason, _)| *reason == RejectReason::DuplicateTimestamp));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_delta_counts_once_and_totals_never_decrease(steps in prop::collection::vec(step(), 1..30)) {
        let (mut rig, mut sent) = (TestHead::new(), std::collections::BTreeSet::from([3]));
        send_intervals(&mut rig, &[3], 0, false);
        // The first page is full and idle, so that it can be evicted.
        let other = |n: i64| (metric(&format!("m{n}")), BASE_MS + n / 256 * 9 * WINDOW_MS, 0);
        rig.write(&(2..=256).map(other).collect::<Vec<_>>());
        for step in steps {
            match step {
                Step::Send { intervals, by_ref } => {
                    let retries = intervals.intersection(&sent).count();
                    send_intervals(&mut rig, &Vec::from_iter(intervals.clone()), retries, by_ref);
                    sent.extend(intervals);
                }
                Step::Evict => {
                    rig.apply(encode_seal_pages(&[0]));
                    rig.checkpoint();
                    assert_eq!(rig.head.stats().evicted_series, 256);
                }
                Step::Compact => _ = rig.compact(),
                Step::Crash => rig.crash(),
            }
        }
        let total: f64 = sent.into_iter().filter_map(delta_of).sum();
        let values: Vec<f64> = floats(&rig).into_iter().map(|(_, value)| value).collect();
        assert!(values.is_sorted(), "{values:?}");
        assert_eq!((values.first(), values.last()), (Some(&0.0), Some(&total)));
        let stored = histograms(&rig);
        assert_eq!(stored.iter().map(|it| it.count).collect::<Vec<_>>(), values);
        assert!(stored.windows(2).all(|pair| !pair[1].is_reset_after(&pair[0])), "{stored:?}");
    }
}
