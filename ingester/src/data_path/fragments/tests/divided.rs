//! Large selections, which are computed in ranges of refs.

use std::sync::LazyLock;

use chassis::priority;
use head::select::RemainingFragment;
use head::testing::{frames, labels};
use model::frame::{FrameBuilder, FrameRef};
use parking_lot::{Condvar, Mutex};
use promql::account::Account;
use promql::annotation::Annotation;
use promql::fragment::{PartialTopk, ScalarOperand};
use promql::observe::{StepCounts, StepMapping};
use promql::roster::SharedRoster;
use promql::tile::{TILE_ROWS_MAX, TileView};
use proptest::prelude::{ProptestConfig, Strategy, prop, prop_assert, prop_assert_eq, proptest};
use tokio::runtime::Builder;

use super::*;

const SERIES: usize = 4_608;
const SMALL_RANGES: RangeSizes = RangeSizes { refs: 512, series_min: 1_024 };
const RANGES: usize = SERIES / SMALL_RANGES.refs as usize;
const SOON: Duration = Duration::from_secs(30);

/// Counters whose sums are not exact. Some series end early, and those of one zone are native histograms.
static HEAD: LazyLock<Arc<Head>> = LazyLock::new(|| {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for id in 0..SERIES {
        let [host, zone, text] = [id / 100, id % 7, id].map(|number| number.to_string());
        // Both halves of the series have each of its values.
        let twin = (id % (SERIES / 2)).to_string();
        // The first third shares one value, and each later third has all values, as after an explosion of series.
        let late = (id.max(SERIES / 3) % (SERIES / 3)).to_string();
        let pairs = [
            ("__name__", "load"),
            ("host", &*host),
            ("id", &*text),
            ("late", &*late),
            ("twin", &*twin),
            ("zone", &*zone),
        ];
        let series = FrameRef::New(builder.add_series(labels(&pairs).encoded()));
        for minute in 6..if id % 11 == 0 { 8 } else { 11 } {
            let t = BASE_MS + minute * 60_000;
            if zone == "6" {
                let histogram = format!("{{{{count:{minute} sum:{id} buckets:[{minute}]}}}}");
                builder.push_histogram(series, t, None, &histogram.parse().unwrap()).unwrap();
            } else {
                builder.push(series, t, minute as f64 * (id as f64 + 0.5).sqrt());
            }
        }
    }
    let mut rig = TestHead::new();
    rig.apply(frames(&[&builder.finish()]));
    rig.head
});

/// All that a head sends, except for its time.
#[derive(Debug, Default, PartialEq)]
struct Answer {
    roster: SharedRoster,
    rows: Vec<AnswerRow>,
    samples_read: u64,
    counts: Option<StepCounts>,
    annotations: Vec<Annotation>,
}

#[derive(Debug, PartialEq)]
struct AnswerRow {
    series: u32,
    first_step: usize,
    /// The bits of each column's cells.
    parts: Vec<Vec<u64>>,
    /// The step, count and sum of each histogram.
    histograms: Vec<(u32, u64, u64)>,
}

fn divided(workers: usize) -> QueryLimits {
    QueryLimits { workers, ranges: SMALL_RANGES, ..limits() }
}

fn aggregate(op: AggregateOp, by: &[&str]) -> PartialAggregate {
    let labels = by.iter().map(|label| (*label).to_owned()).collect();
    let grouping = Grouping { is_without: false, labels };
    PartialAggregate { op, grouping, span: Span::default(), value_label: None }
}

async fn answer(fragment: &Fragment, limits: QueryLimits) -> Result<Answer, Failure> {
    let mut stream = run(vec![Arc::clone(&HEAD)], fragment.clone(), None, limits);
    let mut answer = Answer::default();
    while let Some(message) = stream.try_next().await? {
        match message {
            FragmentMessage::Roster { roster, .. } => answer.roster = roster,
            FragmentMessage::Tile { tile, .. } => {
                let tile = TileView::new(&tile, fragment.grid.steps).unwrap();
                answer.rows.extend((0..tile.len()).map(|i| AnswerRow::of(&tile, i)));
            }
            FragmentMessage::End { samples_read, counts, annotations, .. } => {
                answer = Answer { samples_read, counts, annotations, ..answer };
            }
        }
    }
    Ok(answer)
}

/// The size of all tiles, which are dropped as they come.
async fn streamed_bytes(
    head: &Arc<Head>,
    fragment: Fragment,
    limits: QueryLimits,
) -> Result<usize, Failure> {
    let mut stream = run(vec![Arc::clone(head)], fragment, None, limits);
    let mut bytes = 0;
    while let Some(message) = stream.try_next().await? {
        if let FragmentMessage::Tile { tile, .. } = message {
            bytes += tile.get_array_memory_size();
        }
    }
    Ok(bytes)
}

impl AnswerRow {
    fn of(tile: &TileView<'_>, i: usize) -> Self {
        let first_step = tile.numbers(i).first;
        let bits = |part: &&[f64]| part.iter().map(|cell| cell.to_bits()).collect();
        let mut parts: Vec<Vec<u64>> = tile.parts(i).iter().map(bits).collect();
        let mut histograms = Vec::new();
        tile.histograms(i, &mut histograms).unwrap();
        // The second one of a step is a compensation.
        histograms.dedup_by_key(|at| at.step);
        // A step with both numbers and histograms has no result, whatever the numbers are.
        for at in histograms.iter().filter(|at| tile.cell(i, at.step as usize).is_some()) {
            parts.iter_mut().for_each(|part| part[at.step as usize - first_step] = 0);
        }
        let histograms =
            histograms.iter().map(|at| (at.step, at.value.count.to_bits(), at.value.sum.to_bits()));
        Self { series: tile.series()[i], first_step, parts, histograms: histograms.collect() }
    }

    /// Whether they differ only in rounding, of which a compensation consists.
    fn is_close_to(&self, other: &Self) -> bool {
        let is_close = |a: u64, b: u64| {
            let [x, y] = [a, b].map(f64::from_bits);
            a == b || (x - y).abs() <= 1e-7 + 1e-12 * x.abs()
        };
        let mut cells = self.parts.concat().into_iter().zip(other.parts.concat());
        let mut histograms = self.histograms.iter().zip(&other.histograms);
        let shape =
            |row: &Self| (row.series, row.first_step, row.parts[0].len(), row.histograms.len());
        shape(self) == shape(other)
            && cells.all(|(a, b)| is_close(a, b))
            && histograms.all(|(a, b)| a.0 == b.0 && is_close(a.1, b.1) && is_close(a.2, b.2))
    }
}

fn any_fragment() -> impl Strategy<Value = Fragment> {
    use AggregateOp as Op;
    let ops = [Op::Sum, Op::Avg, Op::Count, Op::Min, Op::Stddev, Op::Topk, Op::Limitk];
    let op = prop::option::weighted(0.85, prop::sample::select(ops.to_vec()));
    let by = prop::sample::select(vec![&[][..], &["zone"], &["host"], &["id"]]);
    (op, by, 1..5_usize, prop::bool::ANY).prop_map(|(op, by, steps, is_rate)| {
        let window = if is_rate { Window::range(RangeFunction::Rate, 150_000) } else { NEWEST };
        let mut fragment = fragment(window, op.map(|op| aggregate(op, by)));
        fragment.grid = Grid { start_ms: BASE_MS + 450_000, step_ms: 60_000, steps };
        fragment.counted = Some(StepMapping::of_query(fragment.grid));
        let chosen = fragment.aggregate.take_if(|it| matches!(it.op, Op::Topk | Op::Limitk));
        fragment.choice = chosen.map(|PartialAggregate { op, grouping, span, .. }| PartialTopk {
            op,
            parameter: ScalarOperand::Constant(3.0),
            grouping,
            spans: [span; 3],
        });
        fragment
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    #[ignore = "slow"]
    fn a_result_has_the_same_bits_with_any_number_of_threads(fragment in any_fragment(), workers in 2..12_usize) {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
        let with = |limits| runtime.block_on(answer(&fragment, limits)).unwrap();
        let mut alone = with(divided(1));
        prop_assert!(with(divided(workers)) == alone);

        let mut one_pass = with(limits());
        for answer in [&mut alone, &mut one_pass] {
            answer.rows.sort_by_key(|row| row.series);
        }
        prop_assert_eq!(alone.rows.len(), one_pass.rows.len());
        for (row, expected) in alone.rows.drain(..).zip(one_pass.rows.drain(..)) {
            prop_assert!(row.is_close_to(&expected), "{row:?} is not {expected:?}");
        }
        prop_assert!(alone == one_pass);
    }
}

/// A query that holds back the first range that starts, until all others have ended.
#[derive(Debug, Default)]
struct RangeBarrier {
    state: Mutex<BarrierState>,
    has_ended: Condvar,
}

#[derive(Debug, Default)]
struct BarrierState {
    started: usize,
    ended: usize,
    /// Whether each range on a thread of its own had a low priority.
    were_low: Vec<bool>,
}

/// The memory that a range of one step reserves for its rows, from its start to its end.
const ROW_BYTES: usize = TILE_ROWS_MAX * size_of::<f64>();

impl OperatorRuntime for RangeBarrier {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        if bytes != ROW_BYTES {
            return Ok(());
        }
        let mut state = self.state.lock();
        if std::thread::current().name() == Some("varve-range") {
            state.were_low.push(priority::is_low());
        }
        state.started += 1;
        if state.started == 1 {
            let waited =
                self.has_ended.wait_while_for(&mut state, |it| it.ended < RANGES - 1, SOON);
            assert!(!waited.timed_out(), "only {} other ranges have ended", state.ended);
        }
        Ok(())
    }

    fn release(&self, bytes: usize) {
        let mut state = self.state.lock();
        if state.started > 0 && bytes > ROW_BYTES {
            state.ended += 1;
            self.has_ended.notify_all();
        }
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_ranges_end_while_one_is_blocked() {
    for aggregate in [None, Some(aggregate(AggregateOp::Sum, &["zone"]))] {
        let fragment = fragment(NEWEST, aggregate);
        let barrier = Arc::new(RangeBarrier::default());
        let account = Account::of(Arc::<RangeBarrier>::clone(&barrier));
        let blocked = answer(&Fragment { account, ..fragment.clone() }, divided(4)).await;
        assert!(blocked.unwrap() == answer(&fragment, divided(1)).await.unwrap());
        let state = barrier.state.lock();
        assert_eq!(state.started, RANGES);
        assert!(!state.were_low.is_empty() && !state.were_low.contains(&false));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_are_many_times_the_memory_limit_are_streamed_within_it() {
    const BYTES_MAX: usize = 32 << 20;
    let grid = Grid { start_ms: BASE_MS + 360_000, step_ms: 100, steps: 2_048 };
    let mut fragment = Fragment { grid, ..fragment(NEWEST, None) };
    fragment.selector.matchers.push(Matcher::equal("zone", "6").negated());
    let ranges = RangeSizes { refs: 128, ..SMALL_RANGES };
    let limits = QueryLimits { bytes_max: BYTES_MAX, ranges, ..divided(16) };
    let bytes = streamed_bytes(&HEAD, fragment, limits).await.unwrap();
    assert!(bytes > BYTES_MAX * 3 / 2, "{bytes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_histograms_are_streamed_within_the_memory_limit() {
    const BYTES_MAX: usize = 32 << 20;
    let buckets = ["1"; 100].join(" ");
    let histogram = format!("{{{{count:100 sum:1 buckets:[{buckets}]}}}}").parse().unwrap();
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for id in 0..512 {
        let series = labels(&[("__name__", "load"), ("id", &id.to_string())]);
        let series = FrameRef::New(builder.add_series(series.encoded()));
        builder.push_histogram(series, BASE_MS + 360_000, None, &histogram).unwrap();
    }
    let mut rig = TestHead::new();
    rig.apply(frames(&[&builder.finish()]));
    let grid = Grid { start_ms: BASE_MS + 360_000, step_ms: 100, steps: 256 };
    let ranges = RangeSizes { refs: 16, series_min: 2 };
    let limits = QueryLimits { bytes_max: BYTES_MAX, ranges, ..divided(16) };
    let fragment = Fragment { grid, ..fragment(NEWEST, None) };
    let bytes = streamed_bytes(&rig.head, fragment, limits).await.unwrap();
    assert!(bytes > BYTES_MAX * 3 / 2, "{bytes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_aggregation_with_large_states_needs_no_more_memory_than_in_one_pass() {
    let thirds = RangeSizes { refs: 1_536, series_min: 2 };
    // The first case exceeds only the limit of the probe, and the second only that of a range.
    for (label, steps) in [("twin", 1_024), ("late", 2_048)] {
        let grid = Grid { start_ms: BASE_MS + 360_000, step_ms: 100, steps };
        let sum = Some(aggregate(AggregateOp::Sum, &[label]));
        let mut fragment = Fragment { grid, ..fragment(NEWEST, sum) };
        fragment.selector.matchers.push(Matcher::equal("zone", "6").negated());
        let measure = async |ranges| {
            let query = Arc::new(PeakMemory::default());
            let account = Account::of(Arc::<PeakMemory>::clone(&query));
            let fragment = Fragment { account, ..fragment.clone() };
            let limits = QueryLimits { ranges, ..limits() };
            let tile_bytes = streamed_bytes(&HEAD, fragment, limits).await.unwrap();
            (tile_bytes, query.peak_bytes.load(Ordering::Relaxed))
        };
        let (expected_tile_bytes, one_pass) = measure(RangeSizes::default()).await;
        let (tile_bytes, divided) = measure(thirds).await;
        assert_eq!(tile_bytes, expected_tile_bytes, "{label}");
        assert!(divided <= one_pass + one_pass / 5, "{label}: {divided} {one_pass}");
    }
}

/// A query that records the most memory that it was charged.
#[derive(Debug, Default)]
struct PeakMemory {
    bytes: AtomicUsize,
    peak_bytes: AtomicUsize,
}

impl OperatorRuntime for PeakMemory {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.peak_bytes.fetch_max(before + bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_that_one_range_exceeds_fails_the_fragment() {
    let fragment = fragment(NEWEST, Some(aggregate(AggregateOp::Sum, &["id"])));
    for (limits, id) in [
        (QueryLimits { samples_max: SERIES as u64 - 1, ..divided(4) }, "err-varve-query-samples"),
        (QueryLimits { bytes_max: 400_000, ..divided(4) }, "err-varve-query-memory"),
    ] {
        assert_eq!(answer(&fragment, limits).await.unwrap_err().id, id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ranges_of_a_canceled_query_end_and_give_up_their_cores() {
    let grid = Grid { start_ms: BASE_MS + 360_000, step_ms: 1, steps: 100_000 };
    let fragment = Fragment { grid, ..fragment(NEWEST, Some(aggregate(AggregateOp::Max, &[]))) };
    let query = Arc::new(RangeBarrier::default());
    let account = Account::of(Arc::<RangeBarrier>::clone(&query));
    let limits = divided(4);
    let mut stream =
        run(vec![Arc::clone(&HEAD)], Fragment { account, ..fragment }, None, limits.clone());
    assert!(matches!(stream.try_next().await, Ok(Some(FragmentMessage::Roster { .. }))));
    drop(stream);
    while Arc::strong_count(&query) > 1 {
        tokio::task::yield_now().await;
    }
    let _share = limits.pool.share_cores();
    assert_eq!(limits.pool.cores_per_share(4), 4);
}

#[test]
fn heads_get_equal_shares_of_the_cores() {
    let pool = WorkerPool::default();
    let mut shares = Vec::new();
    let cores = [1, 4, 8, 100].map(|heads| {
        shares.resize_with(heads, || pool.share_cores());
        pool.cores_per_share(64)
    });
    assert_eq!(cores, [64, 16, 8, 1]);
}

#[test]
fn only_a_large_and_dense_selection_of_known_size_is_divided() {
    let sum = fragment(NEWEST, Some(aggregate(AggregateOp::Sum, &[])));
    let of_few = Selector::new(vec![Matcher::new("id", MatchOp::Regex, "[1-4]000").unwrap()]);
    let few = Fragment { selector: of_few, ..sum.clone() };
    let samples = fragment(Window::Stored { range_ms: 600_000, part: StoredPart::Newest }, None);
    let by_id = fragment(NEWEST, Some(aggregate(AggregateOp::Sum, &["id"])));
    let graph = Fragment { grid: Grid { step_ms: 1, steps: 100, ..by_id.grid }, ..by_id.clone() };
    for (fragment, sizes, expected, why) in [
        (&by_id, SMALL_RANGES, Some(RANGES), "the states of one step"),
        (&graph, SMALL_RANGES, None, "large states of histograms"),
        (&sum, SMALL_RANGES, Some(RANGES), "a large selection"),
        (&sum, RangeSizes::default(), None, "too few series"),
        (&few, RangeSizes { series_min: 2, ..SMALL_RANGES }, None, "one series in each range"),
        (&samples, SMALL_RANGES, None, "the size of the result is not known"),
    ] {
        let remaining = RemainingFragment::new(&HEAD, fragment, None);
        let places = sizes.places(&remaining, &RangeBarrier::default()).unwrap();
        assert_eq!(places.map(|places| places.len()), expected, "{why}");
    }
}
