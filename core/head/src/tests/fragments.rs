//! Fragments give the same results over chunks, blocks and any mix of them as over plain samples.

use std::collections::BTreeSet;
use std::ops::Range;

use arrow_array::RecordBatch;
use model::rollup::CutGrid;
use model::sample::stale_nan;
use parking_lot::Mutex;
use promql::annotation::Annotation;
use promql::fragment::{
    Edges, Fragment, HistogramReading, RangeFunction, SampleTime, Selector, Window,
};
use promql::grid::Grid;
use promql::observe::{StepCounts, StepMapping};
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::row::Row;
use promql::run::{FragmentSink, run_fragment};
use promql::tile::{RollupsView, TileView, is_absent};
use proptest::prelude::{ProptestConfig, Strategy, any, prop, prop_oneof, proptest};
use proptest::sample::select;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::select::RemainingFragment;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
/// The series of [`write_minutes`], each of another kind.
const SERIES: u64 = 14;
const FUNCTIONS: &str = "rate increase delta irate idelta changes resets deriv sum_over_time avg_over_time \
    count_over_time min_over_time max_over_time last_over_time first_over_time present_over_time \
    stddev_over_time ts_of_first_over_time ts_of_last_over_time";

/// A head that yields all samples, whatever a fragment needs.
struct PlainSamples<'a>(&'a Head);

impl SampleSource for PlainSamples<'_> {
    fn select(&self, selection: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        self.0.select(selection)
    }
}

#[derive(Debug, Default)]
struct Recorder {
    annotations: Mutex<BTreeSet<String>>,
    counted_samples: Mutex<usize>,
}

impl OperatorRuntime for Recorder {
    fn reserve(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn release(&self, _: usize) {}

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, samples: usize) -> Result<(), OpError> {
        *self.counted_samples.lock() += samples;
        Ok(())
    }

    fn annotate(&self, annotation: Annotation) {
        self.annotations.lock().insert(annotation.text);
    }
}

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    tiles: Vec<RecordBatch>,
    annotations: BTreeSet<String>,
    counts: Option<StepCounts>,
}

impl FragmentSink for Outcome {
    fn roster(&mut self, _: SharedRoster) -> Result<(), OpError> {
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        self.tiles.push(tile);
        Ok(())
    }
}

fn run(fragment: &Fragment, source: &dyn SampleSource) -> Outcome {
    let rt = Recorder::default();
    let mut outcome = Outcome::default();
    let counts = run_fragment(fragment, source, &rt, &mut outcome).unwrap().counts;
    Outcome { counts, annotations: rt.annotations.into_inner(), ..outcome }
}

/// Everything has the same bits, except for sums over more than two hours.
fn assert_agrees(fragment: &Fragment, found: &Outcome, plain: &Outcome) {
    use RangeFunction::{AvgOverTime, SumOverTime};
    let is_sum =
        matches!(fragment.window, Window::Range { function: SumOverTime | AvgOverTime, .. });
    let is_rounded = is_sum && fragment.window.width_ms() > 2 * HOUR_MS;
    assert_eq!((&found.annotations, &found.counts), (&plain.annotations, &plain.counts));
    assert_eq!(found.tiles.len(), plain.tiles.len(), "{fragment}");
    for (found, plain) in found.tiles.iter().zip(&plain.tiles) {
        let views = [found, plain].map(|tile| TileView::new(tile, fragment.grid.steps).unwrap());
        assert_eq!(views[0].series(), views[1].series(), "{fragment}");
        let (mut found, mut plain) = (Row::default(), Row::default());
        for (i, series) in views[0].series().iter().enumerate() {
            views[0].copy_row(i, &mut found).unwrap();
            views[1].copy_row(i, &mut plain).unwrap();
            assert_eq!(format!("{:?}", found.histograms), format!("{:?}", plain.histograms));
            for (a, b) in found.cells.iter().zip(&plain.cells) {
                let are_nan = [a, b].iter().all(|it| it.is_nan() && !is_absent(**it));
                let is_close = is_rounded && (a / b - 1.0).abs() < 1e-11;
                assert!(
                    a.to_bits() == b.to_bits() || are_nan || is_close,
                    "{fragment}, {series}: {a} {b}"
                );
            }
        }
    }
}

/// A sample a minute from four targets, two of which have jitter.
fn write_minutes(rig: &mut TestHead, minutes: Range<i64>, seed: u64) {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for i in 0..SERIES {
        let labels = labels(&[("__name__", &format!("m{}", i % 2)), ("i", &i.to_string())]);
        let (series, target) = (FrameRef::New(builder.add_series(labels.encoded())), i / 4);
        for minute in minutes.clone() {
            let random = |salt: u64| xxh3_64_with_seed(&minute.to_le_bytes(), seed ^ salt) % 1_000;
            let offset_ms = target * 7_001 + target % 2 * random(100 + target);
            let (t, noise) = (BASE_MS + minute * MINUTE_MS + offset_ms.cast_signed(), random(i));
            let value = match i {
                0 => 0.1,
                1 => minute as f64 * 1.37,
                2 => (minute % 170) as f64 / 7.0,
                3 | 4 if noise < 8 || (i == 4 && minute % 120 == 119) => stale_nan(),
                5 => [1e100, 1.0, -1e100, 1.0][usize::try_from(minute % 4).unwrap()],
                6 => f64::MAX / (2 + noise) as f64,
                7 if noise < 3 => f64::NAN,
                7 => noise as f64 / 3.0 - 166.0,
                8 if minute / 150 % 2 == 0 || noise < 100 => continue,
                9 if minute > 300 => continue,
                _ => noise as f64 / 10.0,
            };
            match i {
                10 if (250..350).contains(&minute) && noise < 500 => {
                    builder.push(series, t - 150_000, value);
                }
                11 => {
                    builder.push_started(series, t, BASE_MS + minute / 50 * 50 * MINUTE_MS, value);
                }
                12 if (400..410).contains(&minute) => {
                    let histogram = format!("{{{{count:{noise} sum:1 buckets:[{noise}]}}}}");
                    builder.push_histogram(series, t, None, &histogram.parse().unwrap()).unwrap();
                }
                _ => builder.push(series, t, value),
            }
        }
    }
    rig.apply(frames(&[&builder.finish()]));
}

fn written(minutes: i64, seed: u64) -> TestHead {
    let mut rig = TestHead::new();
    for start in (0..minutes).step_by(10) {
        write_minutes(&mut rig, start..minutes.min(start + 10), seed);
    }
    rig
}

fn fragment_of(matchers: Vec<Matcher>, grid: Grid, window: Window) -> Fragment {
    Fragment::new(TenantId::anonymous(), grid, Selector::new(matchers), window)
}

fn fragment() -> impl Strategy<Value = Fragment> {
    let functions: Vec<_> =
        FUNCTIONS.split(' ').map(|it| RangeFunction::named(it).unwrap()).collect();
    let minutes = |choices: &'static [i64]| select(choices).prop_map(|it| it * MINUTE_MS);
    let times = select(&[SampleTime::Taken, SampleTime::Start][..]);
    let window = prop_oneof![
        2 => minutes(&[1, 5, 200]).prop_map(|lookback_ms| Window::Instant { lookback_ms }),
        1 => times.prop_map(|of| Window::Time { of, lookback_ms: 5 * MINUTE_MS }),
        12 => (select(functions), minutes(&[2, 5, 30, 121, 360, 601, 1_440]))
            .prop_map(|(function, range_ms)| Window::range(function, range_ms)),
    ];
    let start_ms = prop_oneof![0..14 * HOUR_MS, (0..15_i64).prop_map(|hour| hour * HOUR_MS)];
    let grid = (start_ms, minutes(&[1, 4, 17, 120, 290]), select(&[1, 2, 5, 30][..]))
        .prop_map(|(ms, step_ms, steps)| Grid { start_ms: BASE_MS + ms, step_ms, steps });
    (window, grid, 0..12).prop_map(|(window, grid, modifier)| {
        let mut fragment = fragment_of(vec![], grid, window);
        let selector = &mut fragment.selector;
        match modifier {
            0 => selector.offset_ms = 1_234_567,
            1 => selector.at_ms = Some(grid.start_ms),
            2 => selector.uses_starts = true,
            3 => selector.reading = HistogramReading::Stats,
            4 => selector.matchers.push(Matcher::equal("__name__", "m1")),
            5 if matches!(fragment.window, Window::Instant { .. }) => {
                selector.edges = Edges::Smoothed { lookback_ms: 5 * MINUTE_MS };
            }
            6 | 7 => fragment.counted = Some(StepMapping::of_query(grid)),
            _ => {}
        }
        fragment
    })
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 32, ..ProptestConfig::with_cases(12) })]
    #[test]
    fn results_do_not_depend_on_compaction(
        seed: u64,
        minutes in 500..800_i64,
        compacted in any::<u8>(),
        fragments in prop::collection::vec(fragment(), 60),
    ) {
        let mut rig = written(minutes, seed);
        let head = Arc::clone(&rig.head);
        let of_chunks: Vec<_> = fragments.iter().map(|it| run(it, &*head)).collect();
        let each = || fragments.iter().zip(&of_chunks);
        for (fragment, expected) in each() {
            assert_agrees(fragment, expected, &run(fragment, &PlainSamples(&head)));
        }
        rig.compact_windows(|hour| compacted >> (hour / 2 % 8) & 1 == 1);
        for (fragment, expected) in each() {
            let source = RemainingFragment::at_hand(&head, fragment, None, SERIES)
                .unwrap_or_else(|| RemainingFragment::new(&head, fragment, None));
            assert_eq!(&run(fragment, &source), expected, "a mix: {fragment}");
        }
        let begun: Vec<_> = fragments.iter().map(|it| RemainingFragment::new(&head, it, None)).collect();
        write_minutes(&mut rig, minutes..minutes + 130, seed);
        rig.compact();
        for ((fragment, expected), source) in each().zip(&begun) {
            assert_eq!(&run(fragment, source), expected, "blocks with later samples: {fragment}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 32, ..ProptestConfig::with_cases(12) })]
    #[test]
    fn rollups_and_sparse_reads_omit_deleted_samples(
        seed: u64,
        deleted in prop::collection::vec((0..650_i64, prop_oneof![0..9_i64, 0..300_i64]), 1..4),
        fragments in prop::collection::vec(fragment(), 40),
    ) {
        let mut rig = written(650, seed);
        rig.compact();
        let head = Arc::clone(&rig.head);
        let check = || for fragment in &fragments {
            let source = RemainingFragment::at_hand(&head, fragment, None, SERIES)
                .unwrap_or_else(|| RemainingFragment::new(&head, fragment, None));
            assert_agrees(fragment, &run(fragment, &source), &run(fragment, &PlainSamples(&head)));
        };
        for (from, length) in deleted {
            rig.hide("i", ".*[^3]", deletes::minutes(from, from + length));
        }
        check();
        let visible = mixed::select(&head, TimeRange::ALL);
        (1..=head.deletes().last_id).for_each(|id| rig.complete_delete(id));
        check();
        assert_eq!(mixed::select(&head, TimeRange::ALL), visible);
    }
}

#[test]
fn rollups_for_the_querier_are_those_of_the_samples() {
    let rig = written(700, 1);
    let cuts = CutGrid {
        first_ms: BASE_MS + 9 * HOUR_MS,
        step_ms: HOUR_MS,
        steps: 3,
        width_ms: 8 * HOUR_MS,
    };
    let (grid, range_ms) = (Grid::instant(BASE_MS + 11 * HOUR_MS), 10 * HOUR_MS);
    let matchers = vec![Matcher::new("i", model::MatchOp::Regex, "[0-4]|8|9|10|11").unwrap()];
    let fragment = fragment_of(matchers, grid, Window::Rollups { range_ms, cuts });
    let (of_chunks, plain) = (run(&fragment, &*rig.head), run(&fragment, &PlainSamples(&rig.head)));
    rig.compact();
    assert_eq!(run(&fragment, &*rig.head), of_chunks);
    let [found, plain] = [&of_chunks, &plain].map(|it| RollupsView::new(&it.tiles[0]).unwrap());
    assert_eq!(found.series(), plain.series());
    for row in 0..found.series().len() {
        assert_eq!(format!("{:.6?}", found.rollup(row)), format!("{:.6?}", plain.rollup(row)));
    }
}

#[test]
fn a_scan_of_blocks_yields_only_what_the_fragment_needs() {
    let rig = written(730, 1);
    rig.compact();
    let end_ms = BASE_MS + 11 * HOUR_MS;
    let (instant, hourly) =
        (Grid::instant(end_ms), Grid::range(BASE_MS + HOUR_MS, end_ms, 2 * HOUR_MS));
    let long = |function| Window::range(function, 10 * HOUR_MS);
    let short = |function| Window::range(function, 5 * MINUTE_MS);
    // Samples, rollups, and how many samples the statistics report as read.
    for (series, grid, window, expected) in [
        ("1", instant, long(RangeFunction::Increase), (0, 1, 600)),
        ("2", instant, long(RangeFunction::Increase), (600, 0, 600)),
        ("11", instant, long(RangeFunction::AvgOverTime), (0, 1, 600)),
        ("5", instant, long(RangeFunction::AvgOverTime), (600, 0, 600)),
        ("1", hourly, short(RangeFunction::Rate), (30, 0, 30)),
        ("13", hourly, short(RangeFunction::Irate), (12, 0, 12)),
        ("13", hourly, Window::Instant { lookback_ms: 5 * MINUTE_MS }, (6, 0, 6)),
    ] {
        let fragment = fragment_of(vec![Matcher::equal("i", series)], grid, window);
        let mut block = SampleBlock::default();
        rig.head.select_fragment(&fragment).unwrap().next(1, &mut block).unwrap();
        let source = RemainingFragment::at_hand(&rig.head, &fragment, None, SERIES).unwrap();
        let rt = Recorder::default();
        let end = run_fragment(&fragment, &source, &rt, &mut Outcome::default());
        let found =
            (block.values.len(), block.rollups.all.rollups.len(), end.unwrap().samples_read);
        assert_eq!(found, expected, "{fragment}");
        // For the limit, a rollup counts as one sample.
        assert_eq!(rt.counted_samples.into_inner(), expected.0 + expected.1, "{fragment}");
    }
}

#[test]
fn compaction_between_the_batches_of_a_scan_changes_nothing() {
    let mut rig = TestHead::new();
    let all: Vec<_> = (0..600).map(mixed::labels_of).collect();
    let scrape = |rig: &mut TestHead, hour: i64| {
        let sample =
            |(labels, bits): (&Labels, u64)| (labels.clone(), BASE_MS + hour * HOUR_MS, bits);
        rig.write_known(&all.iter().zip(hour.cast_unsigned()..).map(sample).collect::<Vec<_>>());
    };
    (0..13).for_each(|hour| scrape(&mut rig, hour));
    let (head, tenant) = (Arc::clone(&rig.head), TenantId::anonymous());
    let expected = mixed::select(&head, TimeRange::ALL);
    let mut scan =
        head.select(&Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL }).unwrap();
    let (mut block, mut found, mut turn) = (SampleBlock::default(), mixed::Mixed::new(), 0);
    while scan.next(2_000, &mut block).unwrap() {
        for (i, series) in block.series.iter().enumerate() {
            found.insert(all[*series as usize].clone(), mixed::samples_of(&block, i));
        }
        scrape(&mut rig, 13 + i64::from(turn));
        rig.compact_windows(|hour| hour / 2 % 3 <= turn);
        turn += 1;
    }
    assert_eq!((turn, found), (4, expected));
}

#[test]
fn cached_blocks_are_not_used_after_another_pass_over_their_window() {
    let mut rig = TestHead::new();
    for pass in 1..4 {
        let sample =
            |tick: i64| (mixed::labels_of(0), BASE_MS + tick * 1_000, tick.cast_unsigned());
        rig.write(&((pass - 1) * 300..pass * 300).map(sample).collect::<Vec<_>>());
        rig.checkpoint();
        let check = || {
            let found = rig.read(&[], TimeRange::ALL).into_values().flat_map(BTreeMap::into_values);
            assert!(found.eq(0..pass.cast_unsigned() * 300), "pass {pass}");
        };
        check();
        while rig.head.compact_step(&|_, _| true, 1 << 20, check).unwrap().is_some() {
            check();
        }
    }
}

#[test]
fn histograms_stay_in_columns_unless_one_is_late() {
    let mut rig = TestHead::new();
    // Three chunks each. Buckets appear, and the counters are reset every 70 minutes.
    let write = |rig: &mut TestHead, series: &str, minutes: Range<i64>, offset_ms: i64| {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let labels = labels(&[("__name__", "m"), ("i", series)]);
        let series = FrameRef::New(builder.add_series(labels.encoded()));
        for minute in minutes {
            let counts: Vec<f64> =
                (0..=minute % 70 / 9).map(|i| (minute % 70 + i) as f64).collect();
            let (count, sum) = (counts.iter().sum(), minute as f64 * 0.3);
            let positive = model::histogram::Side::consecutive(-2, counts);
            let histogram = model::Histogram { count, sum, positive, ..Default::default() };
            let t = BASE_MS + minute * MINUTE_MS + offset_ms;
            builder.push_histogram(series, t, None, &histogram).unwrap();
        }
        rig.apply(frames(&[&builder.finish()]));
    };
    for start in (0..300).step_by(10) {
        write(&mut rig, "ordered", start..start + 10, 0);
        write(&mut rig, "late", start..start + 10, 0);
    }
    write(&mut rig, "late", 297..298, 1_000);
    let grid = Grid { start_ms: BASE_MS + 50 * MINUTE_MS, step_ms: 4 * MINUTE_MS, steps: 63 };
    let window = Window::range(RangeFunction::Rate, 10 * MINUTE_MS);
    for (series, expected) in [("ordered", (258, 0)), ("late", (259, 259))] {
        let fragment = fragment_of(vec![Matcher::equal("i", series)], grid, window.clone());
        let mut block = SampleBlock::default();
        rig.head.select_fragment(&fragment).unwrap().next(1, &mut block).unwrap();
        assert_eq!((block.len(), block.histograms.values.len()), expected, "{series}");
        // Statistics are only counted by the general kernel.
        let general = Fragment { counted: Some(StepMapping::of_query(grid)), ..fragment.clone() };
        let general = Outcome { counts: None, ..run(&general, &*rig.head) };
        assert_agrees(&fragment, &run(&fragment, &*rig.head), &general);
    }
}
