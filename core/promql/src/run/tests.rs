//! Fragments over series in memory: what is sent, not how.

use model::rollup::RolledSeries;

use super::*;
use crate::ast::{AggregateOp, BinaryOp};
use crate::fragment::{MapStep, RangeFunction, ScalarOperand, SeriesPage, StoredPart};
use crate::grid::Grid;
use crate::memory::MemorySource;
use crate::source::Selection;
use crate::testing::{Ledger, Sent, fragment, labels, partial, run};
use crate::tile::{ABSENT, RollupsView, SamplesView, TileView};

fn source() -> MemorySource {
    let line = |slope: f64| (0..=20).map(|i| (i * 15_000, slope * i as f64)).collect::<Vec<_>>();
    MemorySource::of_numbers(vec![
        (labels(&[("__name__", "m"), ("a", "1"), ("b", "1")]), line(1.0)),
        (labels(&[("__name__", "m"), ("a", "1"), ("b", "2")]), line(2.0)),
        (labels(&[("__name__", "m"), ("a", "2"), ("b", "3")]), line(3.0)),
        (labels(&[("__name__", "old"), ("a", "3")]), vec![(-900_000, 1.0)]),
    ])
}

fn rows(sent: &Sent, steps: usize) -> Vec<(String, Vec<f64>)> {
    let mut rows = vec![];
    for tile in &sent.tiles {
        let view = TileView::new(tile, steps).unwrap();
        for (i, series) in view.series().iter().enumerate() {
            let labels = sent.roster.series[*series as usize].to_string();
            rows.push((labels, view.row(i)));
        }
    }
    rows
}

const INSTANT: Window = Window::Instant { lookback_ms: 300_000 };

fn rate() -> Window {
    Window::range(RangeFunction::Rate, 60_000)
}

#[test]
fn an_instant_selector_keeps_names_and_leaves_out_what_has_no_value() {
    let grid = Grid::range(30_000, 60_000, 30_000);
    let sent = run(&fragment(grid, INSTANT, vec![]), &source()).unwrap();
    assert_eq!(sent.roster.len(), 4);
    assert_eq!(
        rows(&sent, 2),
        [
            (r#"{__name__="m", a="1", b="1"}"#.to_owned(), vec![2.0, 4.0]),
            (r#"{__name__="m", a="1", b="2"}"#.to_owned(), vec![4.0, 8.0]),
            (r#"{__name__="m", a="2", b="3"}"#.to_owned(), vec![6.0, 12.0]),
        ]
    );
}

#[test]
fn functions_and_arithmetic_drop_the_name_and_filters_do_not() {
    let map = |op, is_bool| MapStep::Scalar {
        span: crate::ast::Span::default(),
        op,
        operand: ScalarOperand::Constant(5.0),
        series_on_left: true,
        is_bool,
    };
    let grid = Grid::instant(60_000);
    let first = |window: Window, maps: Vec<MapStep>| {
        rows(&run(&fragment(grid, window, maps), &source()).unwrap(), 1).swap_remove(0)
    };
    let named = || r#"{__name__="m", a="1", b="2"}"#.to_owned();
    let bare = || r#"{a="1", b="1"}"#.to_owned();
    assert_eq!(first(INSTANT, vec![map(BinaryOp::Gtr, false)]), (named(), vec![8.0]));
    assert_eq!(first(INSTANT, vec![map(BinaryOp::Gtr, true)]), (bare(), vec![0.0]));
    assert_eq!(first(INSTANT, vec![map(BinaryOp::Add, false)]), (bare(), vec![9.0]));
    assert_eq!(first(INSTANT, vec![MapStep::Negate]), (bare(), vec![-4.0]));
    assert_eq!(first(rate(), vec![]).0, bare());
    let last = Window::range(RangeFunction::LastOverTime, 60_000);
    assert_eq!(first(last, vec![]).0, r#"{__name__="m", a="1", b="1"}"#);
}

#[test]
fn an_aggregation_sends_states_of_groups() {
    let grid = Grid::range(60_000, 300_000, 120_000);
    let mut fragment = fragment(grid, rate(), vec![]);
    fragment.aggregate = Some(partial(AggregateOp::Sum, false, &["a"]));
    let sent = run(&fragment, &source()).unwrap();
    let groups: Vec<String> = sent.roster.series.iter().map(ToString::to_string).collect();
    assert_eq!(groups, [r#"{a="1"}"#, r#"{a="2"}"#, r#"{a="3"}"#]);
    let view = TileView::new(&sent.tiles[0], 3).unwrap();
    assert_eq!(view.series(), [0, 1], "a group without values sends nothing");
    assert_eq!(view.parts(0).len(), 2);
    assert!(view.row(0).iter().all(|sum| (sum - 0.2).abs() < 1e-15), "{:?}", view.row(0));
    assert!(view.row(1).iter().all(|sum| (sum - 0.2).abs() < 1e-15), "{:?}", view.row(1));
}

/// `count_values by (a) ("v", …)`.
fn by_value() -> PartialAggregate {
    let count = partial(AggregateOp::Count, false, &["a"]);
    PartialAggregate { value_label: Some("v".to_owned()), ..count }
}

#[test]
fn values_make_series_of_groups() {
    let mut fragment = fragment(Grid::instant(0), INSTANT, vec![]);
    fragment.aggregate = Some(by_value());
    let sent = run(&fragment, &source()).unwrap();
    let [one, two] = [r#"{a="1", v="0"}"#, r#"{a="2", v="0"}"#].map(str::to_owned);
    assert_eq!(rows(&sent, 1), [(one, vec![2.0]), (two, vec![1.0])]);
    assert_eq!(sent.roster.len(), 2, "the third group has no value");
    fragment.reads_samples = false;
    let sent = run(&fragment, &source()).unwrap();
    assert_eq!(sent.roster.len(), 3, "without samples there are only groups");
}

#[test]
fn each_value_that_is_counted_is_charged() {
    let counter = (0..1_000).map(|i| (i * 15_000, i as f64)).collect();
    let source = MemorySource::of_numbers(vec![(labels(&[("a", "1")]), counter)]);
    let mut fragment = fragment(Grid::range(0, 999 * 15_000, 15_000), INSTANT, vec![]);
    fragment.aggregate = Some(by_value());
    let rich = Ledger::default();
    run_fragment(&fragment, &source, &rich, &mut Sent::default()).unwrap();
    assert_eq!(rich.bytes.into_inner(), 0);
    let bytes_peak = rich.bytes_peak.into_inner();
    // Beside a tile, each value has its labels and one step.
    assert!((620_000..800_000).contains(&bytes_peak), "{bytes_peak} bytes");

    let poor = Ledger { bytes_max: Some(620_000), ..Ledger::default() };
    let error = run_fragment(&fragment, &source, &poor, &mut Sent::default()).unwrap_err();
    assert_eq!(error.failure.id, "err-varve-test-memory");
}

#[test]
fn samples_are_sent_as_they_are_without_stale_markers() {
    let mut source = source();
    source.0[0].numbers[19].1 = model::sample::stale_nan();
    let window = Window::Samples { range_ms: 30_000 };
    let sent = run(&fragment(Grid::instant(300_000), window, vec![]), &source).unwrap();
    let view = SamplesView::new(&sent.tiles[0]).unwrap();
    assert_eq!(view.series(), [0, 1, 2]);
    assert_eq!(view.samples(0), (&[300_000][..], &[20.0][..]));
    assert_eq!(view.samples(1), (&[285_000, 300_000][..], &[38.0, 40.0][..]));
}

#[test]
fn stored_samples_are_sent_with_stale_markers() {
    let mut source = source();
    source.0[0].numbers[19].1 = model::sample::stale_nan();
    let send = |part| {
        let window = Window::Stored { range_ms: 30_000, part };
        run(&fragment(Grid::instant(300_000), window, vec![]), &source).unwrap()
    };
    let newest = send(StoredPart::Newest);
    let view = SamplesView::new(&newest.tiles[0]).unwrap();
    assert_eq!(view.series(), [0, 1, 2]);
    assert_eq!(view.samples(1), (&[300_000][..], &[40.0][..]));
    let place = |i: usize| Some(newest.roster.series[i].clone());
    let page = send(StoredPart::Page(SeriesPage { after: None, until: place(0) }));
    let view = SamplesView::new(&page.tiles[0]).unwrap();
    assert_eq!(view.series(), [0]);
    let (timestamps_ms, values) = view.samples(0);
    assert_eq!(timestamps_ms, [285_000, 300_000]);
    assert!(model::sample::is_stale(values[0]), "{values:?}");
}

#[test]
fn an_offset_moves_the_samples_that_are_read() {
    let mut fragment = fragment(Grid::instant(360_000), INSTANT, vec![]);
    fragment.selector.offset_ms = 300_000;
    assert_eq!(rows(&run(&fragment, &source()).unwrap(), 1)[0].1, [4.0]);
    fragment.selector.offset_ms = -300_000;
    fragment.grid = Grid::instant(-240_000);
    assert_eq!(rows(&run(&fragment, &source()).unwrap(), 1)[0].1, [4.0]);
}

#[test]
fn what_is_read_is_counted_and_charges_are_given_back() {
    let mut fragment = fragment(Grid::instant(300_000), rate(), vec![]);
    fragment.aggregate = Some(partial(AggregateOp::Avg, false, &[]));
    let (ledger, mut sent) = (Ledger::default(), Sent::default());
    let end = run_fragment(&fragment, &source(), &ledger, &mut sent).unwrap();
    assert_eq!(end.samples_read, 12);
    assert_eq!(ledger.samples.into_inner(), 12);
    // A tile of rows, three numbers of state, the groups of four series, and the samples.
    let row_bytes = rows_per_tile(1) * 8;
    let needed = row_bytes + 3 * 8 + 4 * 4 + 12 * 16;
    let bytes_peak = ledger.bytes_peak.into_inner();
    assert!((needed..needed + 128).contains(&bytes_peak), "{bytes_peak}");
    assert_eq!(ledger.bytes.into_inner(), 0);

    let poor = Ledger { bytes_max: Some(bytes_peak - 1), ..Ledger::default() };
    let error = run_fragment(&fragment, &source(), &poor, &mut Sent::default()).unwrap_err();
    assert_eq!(error.failure.id, "err-varve-test-memory");
}

#[test]
fn an_aggregation_without_a_state_is_refused() {
    let mut fragment = fragment(Grid::instant(300_000), INSTANT, vec![]);
    fragment.aggregate = Some(partial(AggregateOp::Topk, false, &[]));
    let error = run(&fragment, &source()).unwrap_err();
    assert_eq!(error.to_string(), "aggregation operator \"topk\" is not supported yet");
}

#[test]
fn gaps_are_absent() {
    let source =
        MemorySource::of_numbers(vec![(labels(&[("a", "1")]), vec![(0, 1.0), (600_000, 2.0)])]);
    let grid = Grid::range(0, 600_000, 300_000);
    let sent = run(&fragment(grid, INSTANT, vec![]), &source).unwrap();
    let bits: Vec<u64> = rows(&sent, 3)[0].1.iter().map(|cell| cell.to_bits()).collect();
    assert_eq!(bits, [1.0, ABSENT, 2.0].map(f64::to_bits));
}

/// What partitions have sent as rollups, as a source for the rest of a query.
struct RolledSource(Sent);

struct RolledScan<'a>(&'a Sent, std::slice::Iter<'a, RecordBatch>);

impl SampleSource for RolledSource {
    fn select(&self, _: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        Ok(Box::new(RolledScan(&self.0, self.0.tiles.iter())))
    }
}

impl SampleScan for RolledScan<'_> {
    fn roster(&self) -> SharedRoster {
        SharedRoster::clone(&self.0.roster)
    }

    fn next(&mut self, _: usize, block: &mut SampleBlock) -> Result<bool, OpError> {
        block.clear();
        let Some(tile) = self.1.next() else { return Ok(false) };
        let (view, mut row) = (RollupsView::new(tile)?, 0..);
        for series in view.series().chunk_by(|a, b| a == b) {
            let mut rolled = RolledSeries::default();
            for row in row.by_ref().take(series.len()) {
                let (end_ms, rollup) = view.rollup(row);
                rolled.push(end_ms, &rollup);
            }
            block.rollups.extend(&rolled);
            block.close_series(series[0]);
        }
        Ok(true)
    }
}

/// What `fragment` needs, rolled up by a partition.
fn roll_up(fragment: &Fragment, source: &MemorySource) -> Result<Sent, OpError> {
    let needs = fragment.needs();
    let range_ms = needs.end_ms - needs.start_ms + 1;
    let window = Window::Rollups { range_ms, cuts: fragment.rolls_up().unwrap().cuts };
    let whole = Grid::instant(needs.end_ms);
    run(&crate::testing::fragment(whole, window, vec![]), source)
}

#[test]
fn a_fragment_over_rollups_is_the_fragment_over_samples() {
    let mut fragment = fragment(Grid::range(90_000, 300_000, 45_000), rate(), vec![]);
    fragment.selector.offset_ms = 15_000;
    fragment.aggregate = Some(partial(AggregateOp::Sum, false, &["a"]));
    let rolled = roll_up(&fragment, &source()).unwrap();
    let rollups: usize = rolled.tiles.iter().map(RecordBatch::num_rows).sum();
    assert_eq!(rollups, 3 * 9, "five windows of 60 s, each of which begins in the one before");
    let rolled = RolledSource(rolled);
    let (ledger, mut sent) = (Ledger::default(), Sent::default());
    let end = run_fragment(&fragment, &rolled, &ledger, &mut sent).unwrap();
    assert_eq!((end.samples_read, ledger.bytes.into_inner()), (rollups as u64, 0));
    assert_eq!(rows(&sent, 5), rows(&run(&fragment, &source()).unwrap(), 5));

    fragment.window = Window::range(RangeFunction::Deriv, 60_000);
    let error = run_fragment(&fragment, &rolled, &Ledger::default(), &mut sent).unwrap_err();
    assert_eq!(error.failure.id, "err-varve-internal");
}

#[test]
fn native_histograms_are_not_rolled_up() {
    let mut source = source();
    source.0[1].histograms.push((7_000, std::sync::Arc::default()));
    let fragment = fragment(Grid::instant(60_000), rate(), vec![]);
    let failure = roll_up(&fragment, &source).unwrap_err().failure;
    assert_eq!(
        (failure.kind, failure.id),
        (FailureKind::Unsupported, "err-varve-no-histogram-rollups")
    );
}
