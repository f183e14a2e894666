//! Rates on columns equal those of the general kernel.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use model::rollup::SampleRollup as _;
use proptest::prelude::{ProptestConfig, Strategy, any, prop, prop_assert_eq, proptest};
use proptest::sample::select;

use super::*;
use crate::annotation::Annotation;
use crate::ast::AggregateOp;
use crate::fragment::{MapFunction, MapStep};
use crate::grid::Grid;
use crate::memory::{MemorySeries, MemorySource};
use crate::observe::StepMapping;
use crate::run::run_fragment;
use crate::source::SampleSource as _;
use crate::testing::{Ledger, Sent, fragment, labels, partial};
use crate::tile::TileView;

const GRID: Grid = Grid { start_ms: 10_000, step_ms: 17_000, steps: 12 };

#[derive(Debug, Default)]
struct Annotations(Mutex<BTreeSet<String>>);

impl OperatorRuntime for Annotations {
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

    fn annotate(&self, annotation: Annotation) {
        self.0.lock().unwrap().insert(format!("{annotation:?}"));
    }
}

/// A series with a sample about every ten seconds. Each change is a kind of event, and a bucket that gets observations.
fn series(number: usize, kind: u8, changes: &[(u8, i32)]) -> MemorySeries {
    let labels = labels(&[("__name__", "m"), ("i", &number.to_string())]);
    let mut series = MemorySeries { labels, ..MemorySeries::default() };
    let empty = match kind {
        0 => Histogram { schema: -53, custom_bounds: [1.0, 2.0, 4.0].into(), ..<_>::default() },
        1 => Histogram { zero_threshold: 1.0, ..Histogram::default() },
        _ => Histogram { zero_threshold: 0.001, ..Histogram::default() },
    };
    let mut total = empty.clone();
    for (i, (event, bucket)) in (0_i64..).zip(changes) {
        let t = i * 10_000 + i64::from(*event);
        let mut observed = Histogram { count: 3.0, sum: f64::from(*bucket) * 0.7, ..empty.clone() };
        if observed.is_custom() {
            observed.positive = Side::consecutive(bucket.rem_euclid(4), vec![3.0]);
        } else {
            let side = if event % 3 == 0 { &mut observed.negative } else { &mut observed.positive };
            *side = Side::consecutive(*bucket, vec![2.0]);
            observed.zero_count = 1.0;
        }
        if *event < 6 {
            total = empty.clone();
        }
        total.add(&observed).unwrap();
        let hint = match event {
            _ if kind == 2 => ResetHint::Gauge,
            0 => ResetHint::Reset,
            30.. => ResetHint::NotReset,
            _ => ResetHint::Unknown,
        };
        let value = Histogram { hint, ..total.clone() };
        let stale = model::sample::stale_nan();
        match event {
            6 | 7 => series.histograms.push((t, Arc::new(Histogram { sum: stale, ..value }))),
            8 => series.numbers.push((t, stale)),
            9 if kind == 3 => series.numbers.push((t, 1.0)),
            _ => series.histograms.push((t, Arc::new(value))),
        }
    }
    series
}

fn sources() -> impl Strategy<Value = MemorySource> {
    let changes = prop::collection::vec((0..60_u8, -3..4_i32), 0..20);
    prop::collection::vec((0..10_u8, changes), 1..4).prop_map(|all| {
        let all = all.iter().enumerate();
        MemorySource(all.map(|(number, (kind, changes))| series(number, *kind, changes)).collect())
    })
}

fn fragments() -> impl Strategy<Value = Fragment> {
    use RangeFunction as F;
    let function = select(vec![F::Rate, F::Rate, F::Increase, F::Delta, F::Irate, F::Idelta]);
    let op = select(vec![None, Some(AggregateOp::Sum), Some(AggregateOp::Avg)]);
    let map = select(vec![None, None, Some(MapFunction::HistogramAvg), Some(MapFunction::Abs)]);
    (function, 12_000..90_000_i64, op, map, any::<bool>()).prop_map(
        |(function, width_ms, op, map, is_stats)| {
            let maps = map.map(|function| MapStep::Function { function, args: vec![] });
            let window = Window::range(function, width_ms);
            let mut fragment = fragment(GRID, window, Vec::from_iter(maps));
            fragment.aggregate = op.map(|op| partial(op, false, &[]));
            if is_stats {
                fragment.selector.reading = HistogramReading::Stats;
            }
            fragment
        },
    )
}

/// Every bit of the rows, except for empty buckets, and the annotations.
fn outcome(fragment: &Fragment, source: &MemorySource) -> (Vec<String>, BTreeSet<String>) {
    let (annotations, mut sent, mut lines) = (Annotations::default(), Sent::default(), vec![]);
    run_fragment(fragment, source, &annotations, &mut sent).unwrap();
    for tile in &sent.tiles {
        let view = TileView::new(tile, GRID.steps).unwrap();
        for (i, series) in view.series().iter().enumerate() {
            let mut histograms = vec![];
            view.histograms(i, &mut histograms).unwrap();
            let parts = view.parts(i);
            let cells = parts.iter().flat_map(|part| part.iter().map(|cell| cell.to_bits()));
            lines.push(format!("{series} {:?}", Vec::from_iter(cells)));
            for at in histograms {
                let mut value = Histogram::clone(&at.value);
                value.compact(0);
                lines.push(format!("{} {value:?}", at.step));
            }
        }
    }
    (lines, annotations.0.into_inner().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn columns_give_the_results_of_the_general_kernel(source in sources(), fragment in fragments()) {
        // Statistics are only counted by the general kernel.
        let general = Fragment { counted: Some(StepMapping::of_query(GRID)), ..fragment.clone() };
        prop_assert_eq!(outcome(&fragment, &source), outcome(&general, &source));
    }
}

#[test]
fn new_buckets_resets_and_stale_markers_stay_on_columns_and_reuse_one_histogram() {
    let changes = [(31, 0), (31, 1), (31, 3), (6, 0), (31, 1), (1, 1), (8, 0), (31, 2), (30, 2)];
    let source = MemorySource(vec![series(0, 9, &changes), series(1, 9, &[(31, 1); 20])]);
    let fragment = fragment(GRID, Window::range(RangeFunction::Rate, 40_000), vec![]);
    let mut block = SampleBlock::default();
    source.select_fragment(&fragment).unwrap().next(usize::MAX, &mut block).unwrap();
    let mut kernel = HistogramRateKernel::of_fragment(&fragment).unwrap();
    assert!(kernel.prepare(&block, 0) && kernel.prepare(&block, 1));
    let mut buffers = vec![];
    let note = |_: usize, rate: &Histogram, _: &[Histogram]| {
        buffers.push(rate.positive.counts.as_ptr());
        Ok(())
    };
    kernel.run(&block, 1, &Ledger::default(), note).unwrap();
    assert_eq!(buffers, [buffers[0]; 11]);
}

#[test]
fn rollups_give_the_rates_of_their_samples() {
    let mut changes: Vec<(u8, i32)> = (0..24).map(|i| (31, i % 7)).collect();
    // A reset between two rollups, each of which has three samples.
    changes[12] = (1, 2);
    let series = series(0, 9, &changes);
    let grid = Grid { start_ms: 30_000, step_ms: 30_000, steps: 9 };
    let fragment = fragment(grid, Window::range(RangeFunction::Rate, 90_000), vec![]);
    let (mut raw, mut rolled) = (SampleBlock::default(), SampleBlock::default());
    for (end_ms, samples) in (30_000..).step_by(30_000).zip(series.histograms.chunks(3)) {
        let (t, values): (Vec<TimestampMs>, Vec<Arc<Histogram>>) = samples.iter().cloned().unzip();
        rolled.histogram_rollups.push(end_ms, HistogramRollup::of_samples(&t, &values));
        raw.histograms.timestamps_ms.extend(t);
        raw.histograms.values.extend(values);
    }
    let mut kernel = HistogramRateKernel::of_fragment(&fragment).unwrap();
    let [rolled, raw] = [rolled, raw].map(|mut block| {
        block.close_series(0);
        assert!(kernel.prepare(&block, 0));
        let mut rates = vec![];
        let note = |step: usize, rate: &Histogram, _: &[Histogram]| {
            rates.push((step, rate.compacted()));
            Ok(())
        };
        kernel.run(&block, 0, &Ledger::default(), note).unwrap();
        rates
    });
    assert_eq!(raw.len(), 9);
    assert_eq!(rolled, raw);
}
