//! Joins and rankings: what they buffer, and that the order in which fragments arrive changes nothing.

use std::sync::atomic::Ordering;

use proptest::prelude::{Just, ProptestConfig, Strategy, prop, prop_assert_eq, proptest};
use proptest::test_runner::RngSeed;

use super::*;
use crate::ast::MatchCardinality;
use crate::roster::{Roster, series_index};
use crate::row::{Cell, Row};
use crate::testing::Ledger;
use crate::tile::{ABSENT, TileBuilder, TileView, is_absent, release, rows_per_tile};

/// Stands for a histogram among the cells of an operand.
const HISTOGRAM: f64 = 99.0;

/// The series of one fragment, with their cells.
type Operand = Vec<(Labels, Vec<f64>)>;

/// A stage that is bound to operands with one partition each.
struct Run {
    bound: BoundStage,
    operands: Vec<Operand>,
    ledger: Ledger,
}

impl Run {
    fn new(stage: &FinalStage, steps: usize, operands: Vec<Operand>) -> Self {
        let roster =
            |of: &Operand| vec![Roster::shared(of.iter().map(|it| it.0.clone()).collect())];
        let rosters: Vec<_> = operands.iter().map(roster).collect();
        let oldest = vec![OldestRead::NOTHING; operands.len()];
        let context = BindContext {
            grid: Grid { start_ms: 0, step_ms: 1, steps },
            removal: NameRemoval::Immediate,
            rosters: &rosters,
            oldest: &oldest,
            sets: &[],
            operands: &[],
            is_last: true,
        };
        let bound = stage.bind(&context, &Ledger::default()).unwrap();
        Self { bound, operands, ledger: Ledger::default() }
    }

    /// The result's rows as they come. Each of `turns` lets a fragment send a row, or end; the rest comes in the read order.
    fn lines(&self, turns: &[usize]) -> Result<Vec<String>, String> {
        let (rt, steps, mut tiles) = (&self.ledger, self.bound.grid().steps, vec![]);
        let before = rt.bytes.load(Ordering::Relaxed);
        let mut running = self.bound.start(rt).unwrap();
        let all = |input: usize| std::iter::repeat_n(input, self.operands[input].len() + 1);
        let rest = self.bound.read_order().into_iter().flat_map(all);
        let mut sent = vec![0_usize; self.operands.len()];
        for input in turns.iter().copied().chain(rest) {
            let (rows, next) = (&self.operands[input], sent[input]);
            sent[input] += 1;
            let done = match rows.get(next) {
                Some((_, cells)) if has_number(cells) => {
                    running.push(input, &tile_of(next, cells), &mut tiles, rt)
                }
                None if next == rows.len() => running.end(input, &mut tiles, rt),
                _ => Ok(()),
            };
            done.map_err(|error| error.to_string())?;
        }
        tiles.iter().for_each(|tile| release(tile, rt));
        assert_eq!(rt.bytes.load(Ordering::Relaxed), before, "all charges are given back");
        let (mut lines, mut row) = (vec![], Row::default());
        for tile in &tiles {
            let view = TileView::new(tile, steps).unwrap();
            for (i, series) in view.series().iter().enumerate() {
                view.copy_row(i, &mut row).unwrap();
                lines.push(line(&self.bound.roster().series[*series as usize], &cells_of(&row)));
            }
        }
        Ok(lines)
    }

    /// The most rows' worth of memory that was charged, without the tile of the result.
    fn rows_held(&self) -> usize {
        let steps = self.bound.grid().steps;
        let cells = self.ledger.bytes_peak.load(Ordering::Relaxed) / size_of::<f64>();
        (cells / steps).saturating_sub(rows_per_tile(steps))
    }
}

fn has_number(cells: &[f64]) -> bool {
    cells.iter().any(|cell| !is_absent(*cell))
}

fn tile_of(series: usize, cells: &[f64]) -> arrow_array::RecordBatch {
    let mut builder = TileBuilder::for_series(cells.len());
    let mut row = builder.push_row(series_index(series));
    row.cells.copy_from_slice(cells);
    for step in (0..cells.len()).filter(|step| cells[*step] == HISTOGRAM) {
        row.cells[step] = ABSENT;
        row.push_histogram(step, Arc::default());
    }
    builder.take().unwrap()
}

fn cells_of(row: &Row) -> Vec<f64> {
    let cell = |step| match row.at(step) {
        Cell::Absent => ABSENT,
        Cell::Number(number) => number,
        Cell::Histogram(_) => HISTOGRAM,
    };
    (0..row.steps()).map(cell).collect()
}

fn line(labels: &Labels, cells: &[f64]) -> String {
    let cell = |it: &f64| if is_absent(*it) { "_".to_owned() } else { format!("{it:?}") };
    format!("{labels} {}", cells.iter().map(cell).collect::<Vec<_>>().join(" "))
}

/// Series with three steps that differ in `a` and `other`. Many cells are absent, so that not every join is ambiguous.
fn operand(other: &'static str) -> impl Strategy<Value = Operand> {
    let values = vec![ABSENT, ABSENT, ABSENT, 0.1, 0.1, 1e17, f64::NAN, HISTOGRAM];
    let cells = prop::collection::vec(prop::sample::select(values), 3);
    prop::collection::btree_map(("[123]", "[xyz]"), cells, 0..6).prop_map(move |rows| {
        let named = |(a, b): (String, String)| labels(&[("a", a.as_str()), (other, b.as_str())]);
        rows.into_iter().map(|(key, cells)| (named(key), cells)).collect::<Operand>()
    })
}

/// `count` series of `pod`, each in one of ten groups of `a`, with a value at each of 500 steps.
fn pods(count: usize) -> Operand {
    let pod = |i: usize| Labels::from_pairs([("a", (i % 10).to_string()), ("pod", i.to_string())]);
    (0..count).map(|i| (pod(i), vec![1.0; 500])).collect()
}

fn sum(inner: FinalStage) -> FinalStage {
    let (grouping, span) = (Grouping::default(), Span::default());
    FinalStage::Aggregate { op: AggregateOp::Sum, grouping, span, inner: Box::new(inner) }
}

fn ranking(op: AggregateOp, parameter: ScalarOperand, by: &str) -> FinalStage {
    let grouping = Grouping { is_without: false, labels: vec![by.to_owned()] };
    FinalStage::Ranking { op, parameter, grouping, spans: [Span::default(); 3], inner: leaf(0) }
}

fn set_operator(op: BinaryOp) -> FinalStage {
    FinalStage::SetOperator { op, matching: on(&["a"]), left: leaf(0), right: leaf(1) }
}

fn grouped(cardinality: MatchCardinality, include: &[&str]) -> Matching {
    Matching { cardinality, include: on(include).labels, ..on(&["a"]) }
}

fn joins() -> Vec<FinalStage> {
    let matchings = [
        on(&["a"]),
        grouped(MatchCardinality::ManyToOne, &[]),
        grouped(MatchCardinality::ManyToOne, &["right"]),
        grouped(MatchCardinality::ManyToOne, &["left"]),
        grouped(MatchCardinality::OneToMany, &["left"]),
        Matching { fill_left: Some(2.0), fill_right: Some(3.0), ..on(&["a"]) },
    ];
    let binaries = matchings.into_iter().map(|it| binary(BinaryOp::Mul, false, it));
    binaries.chain([BinaryOp::And, BinaryOp::Or, BinaryOp::Unless].map(set_operator)).collect()
}

/// What a ranking by `a` keeps of each series: the values that have fewer than `k` better ones.
fn ranked(op: AggregateOp, k: &[f64], rows: &[(Labels, Vec<f64>)]) -> Vec<String> {
    let key = |series: usize, step: usize| {
        let value = rows[series].1[step];
        let is_ranked = !is_absent(value) && (op == AggregateOp::Limitk || value != HISTOGRAM);
        is_ranked.then_some(match op {
            AggregateOp::Limitk => (0.0, series),
            _ if value.is_nan() => (f64::INFINITY, series),
            AggregateOp::Topk => (-value, series),
            _ => (value, series),
        })
    };
    let mut lines = vec![];
    for (series, (labels, cells)) in rows.iter().enumerate() {
        let kept = |step: usize| {
            let Some(own) = key(series, step) else { return ABSENT };
            let group = (0..rows.len()).filter(|it| rows[*it].0.get("a") == labels.get("a"));
            let better = group.filter_map(|it| key(it, step)).filter(|it| *it < own).count();
            if k[step] > better as f64 { cells[step] } else { ABSENT }
        };
        let cells: Vec<f64> = (0..cells.len()).map(kept).collect();
        if has_number(&cells) {
            lines.push(line(labels, &cells));
        }
    }
    lines
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: RngSeed::Fixed(62),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn joins_give_the_same_rows_in_the_same_order_whenever_their_operands_arrive(
        left in operand("left"),
        right in operand("right"),
        turns in Just([[0_usize; 6], [1; 6]].concat()).prop_shuffle(),
    ) {
        for stage in joins() {
            let run = Run::new(&stage, 3, vec![left.clone(), right.clone()]);
            prop_assert_eq!(run.lines(&turns), run.lines(&[]), "{}", stage);
        }
    }

    #[test]
    fn rankings_keep_the_values_that_have_fewer_than_k_better_ones(
        rows in operand("other"),
        k in prop::collection::vec(prop::sample::select(vec![0.0, 1.0, 1.0, 2.0, 2.0, 1e9]), 3),
    ) {
        for op in [AggregateOp::Topk, AggregateOp::Bottomk, AggregateOp::Limitk] {
            let stage = ranking(op, ScalarOperand::per_step(k.clone()), "a");
            let mut lines = Run::new(&stage, 3, vec![rows.clone()]).lines(&[]).unwrap();
            lines.sort();
            prop_assert_eq!(lines, ranked(op, &k, &rows), "{:?}", op);
        }
    }
}

#[test]
fn a_join_buffers_only_its_one_side() {
    let product = binary(BinaryOp::Mul, false, grouped(MatchCardinality::ManyToOne, &["node"]));
    // Each group has two series, of which one has replaced the other.
    let mut ones = pods(20);
    for (i, (_, cells)) in ones.iter_mut().enumerate() {
        cells[i / 10 * 250..][..250].fill(ABSENT);
    }
    for (stage, buffered) in [(product, 20), (set_operator(BinaryOp::And), 0)] {
        let run = Run::new(&sum(stage), 500, vec![pods(300), ones.clone()]);
        assert_eq!(run.bound.read_order(), [1, 0]);
        assert_eq!(run.bound.estimated_bytes(), buffered * 500 * size_of::<f64>());
        let expected = Ok(vec![line(&Labels::empty(), &[300.0; 500])]);
        assert_eq!(run.lines(&[]), expected);
        assert!(run.rows_held() < buffered + 20, "{} rows", run.rows_held());
        assert_eq!(run.lines(&[0; 301]), expected);
        assert!(run.rows_held() >= 300, "rows that come too early are charged");
    }
}

#[test]
fn a_ranking_holds_k_entries_of_a_large_group_and_none_of_a_small_one() {
    // An entry takes two cells in the heap, and two more among the winners. The heap's length takes half a cell.
    for (by, total, rows_max) in [("pod", 300.0, 20), ("a", 10.0, 20 + 45)] {
        let stage = sum(ranking(AggregateOp::Topk, ScalarOperand::Constant(1.0), by));
        let run = Run::new(&stage, 500, vec![pods(300)]);
        assert_eq!(run.lines(&[]), Ok(vec![line(&Labels::empty(), &[total; 500])]));
        assert!(run.rows_held() < rows_max, "by {by}: {} rows", run.rows_held());
    }
}

#[test]
fn a_native_histogram_with_a_bucket_label_has_a_quantile() {
    let function = HistogramFunction::Quantile(ScalarOperand::Constant(2.0), Span::default());
    let stage = FinalStage::Histogram { function, span: Span::default(), inner: leaf(0) };
    let series = labels(&[("le", "1")]);
    let run = Run::new(&stage, 2, vec![vec![(series.clone(), vec![ABSENT, HISTOGRAM])]]);
    assert_eq!(run.lines(&[]), Ok(vec![line(&series, &[ABSENT, f64::INFINITY])]));
}
