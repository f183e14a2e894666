//! The differential fuzzer: random queries over random series, asked of several engines. Values,
//! order, failures, warnings and infos must be the same.
//!
//! ```text
//!  seed ─ generator ─► series, queries ─┬─► oracle ───┐
//!                                       └─► engines ──┴─ compare ─► pairs that agree
//!                                                           └─► mismatch ─ shrink ─► script
//! ```
//!
//! Some series are drawn once and asked a few dozen queries. All follows from the seed. What is found becomes a script
//! in Prometheus' test language, which stays good when the generator changes; the folder `found` of this crate keeps them,
//! and every test run runs them.

pub mod comparison;

mod churn;
mod expression;
mod hours;
mod joins;
mod series;
mod shrink;

use std::fmt;

use proptest::prelude::{BoxedStrategy, Strategy, prop_oneof};
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use crate::api::shown_value;
use crate::engine::{Engine, MetricNameRemoval, QueryRange, QueryResult, QueryValue, Series};
use crate::product::is_narrowed;
use crate::promqltest::script::EvalTime;
use crate::promqltest::write;
use crate::reference::ReferenceEngine;
use comparison::{Comparison, EngineAnswer, ask, omit_unread_annotations, without_chunk_hints};
use series::Period;

/// Queries over the same series: drawing those costs as much as some queries.
const QUERIES: usize = 30;

/// In how many ways last bits are moved before an answer counts as one that does not hang on them.
const ROUNDINGS: u64 = 16;

/// What the language of the engines under test may contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    /// All of it.
    Whole,
    /// What Prometheus 2.42 has, and answers as Prometheus 3 does.
    V2_42,
}

/// A query and when it is evaluated.
#[derive(Debug, Clone)]
pub struct TimedQuery {
    /// The expression.
    pub expr: String,
    /// When.
    pub time: EvalTime,
}

/// A query over some series.
#[derive(Debug, Clone)]
pub struct FuzzCase {
    /// All the series that there are.
    pub series: Vec<Series>,
    /// What is asked.
    pub query: TimedQuery,
}

/// Draws series, and queries over them.
#[derive(Debug)]
pub struct CaseGenerator {
    series: BoxedStrategy<Vec<Series>>,
    query: BoxedStrategy<TimedQuery>,
}

/// Engines that must say what an oracle says.
#[derive(Debug)]
pub struct Fuzzer {
    /// Who is right.
    pub oracle: Box<dyn Engine>,
    /// Who is tried, with a name each.
    pub engines: Vec<(String, Box<dyn Engine>)>,
    /// What all of them do with metric names.
    pub name_removal: MetricNameRemoval,
    /// Whether two answers are the same.
    pub compare: Comparison,
    /// How many smaller cases are tried once a difference is found.
    pub shrinks_max: usize,
}

/// What became of the queries of one seed.
#[derive(Debug, Default)]
pub struct SeedReport {
    /// Queries that all engines answered as the oracle did.
    pub agreed: usize,
    /// Those of them to whose selectors the planner adds matchers.
    pub narrowed: usize,
    /// Those of them that fail.
    pub failed: usize,
    /// Agreed queries whose result has at least one series.
    pub non_empty: usize,
    /// Queries whose answers hang on last bits, and differed.
    pub undecided: usize,
    /// The first that an engine answered otherwise; no later one was asked.
    pub mismatch: Option<Box<Mismatch>>,
}

/// A difference, as small as it got.
#[derive(Debug)]
pub struct Mismatch {
    /// With which it was found.
    pub seed: u64,
    /// Whose answer differs.
    pub engine: String,
    /// The case.
    pub case: FuzzCase,
    /// What the oracle says.
    pub wanted: EngineAnswer,
    /// Where the two differ.
    pub difference: String,
}

impl TimedQuery {
    /// With so many steps after the first; an instant query without any.
    const fn with_steps(expr: String, start_ms: i64, steps: i64, step_ms: i64) -> Self {
        let end_ms = start_ms + steps * step_ms;
        let time = match steps {
            0 => EvalTime::Instant(start_ms),
            _ => EvalTime::Range(QueryRange { start_ms, end_ms, step_ms }),
        };
        Self { expr, time }
    }
}

impl SeedReport {
    /// Adds the counts of `other`.
    pub const fn add_counts(&mut self, other: &Self) {
        self.agreed += other.agreed;
        self.narrowed += other.narrowed;
        self.failed += other.failed;
        self.non_empty += other.non_empty;
        self.undecided += other.undecided;
    }
}

impl CaseGenerator {
    /// Cases for engines of that language.
    #[must_use]
    pub fn new(language: Language) -> Self {
        Self { series: series::all(language, Period::Minutes), query: query(language) }
    }

    /// Cases of the whole language with eight hours of samples instead of 15 minutes, and with long windows and steps.
    #[must_use]
    pub fn of_hours() -> Self {
        let series = |has_starts| series::all(Language::Whole, Period::Hours { has_starts });
        let series = prop_oneof![3 => series(false), 1 => series(true)].boxed();
        Self { series, query: hours::query() }
    }

    /// Joins of pods, many of which the planner rewrites. They suit both ways of removing metric names.
    #[must_use]
    pub fn of_joins() -> Self {
        Self { series: joins::all_series(), query: joins::query() }
    }

    /// Cuts the first quarter of an hour of each series into short-lived series around the end of 1 January 1970, and
    /// evaluates the queries over dozens of steps.
    #[must_use]
    pub fn with_churn(self) -> Self {
        Self { series: churn::series(self.series), query: churn::query(self.query) }
    }

    /// The series and queries of one seed.
    #[must_use]
    pub fn draw(&self, seed: u64) -> (Vec<Series>, Vec<TimedQuery>) {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
        let mut runner = TestRunner::new_with_rng(Config::default(), rng);
        let series = draw(&self.series, &mut runner);
        let queries = (0..QUERIES).map(|_| draw(&self.query, &mut runner));
        (series, queries.collect())
    }
}

fn draw<T: fmt::Debug>(strategy: &BoxedStrategy<T>, runner: &mut TestRunner) -> T {
    strategy.new_tree(runner).expect("the strategies refuse nothing").current()
}

fn query(language: Language) -> BoxedStrategy<TimedQuery> {
    let expr = prop_oneof![
        2 => expression::expression(language, 1),
        3 => expression::expression(language, 2),
        1 => expression::expression(language, 3),
    ];
    let steps = prop_oneof![1 => proptest::strategy::Just(0), 2 => 1..40_i64];
    let step_ms = proptest::sample::select(vec![15_000, 30_000, 7_000, 60_000]);
    (expr, expression::at_ms(language), steps, step_ms)
        .prop_map(|(expr, start_ms, steps, step_ms)| {
            TimedQuery::with_steps(expr, start_ms, steps, step_ms)
        })
        .boxed()
}

impl Fuzzer {
    /// Asks everyone every query of a seed, up to the first that one answers otherwise than the oracle.
    ///
    /// # Errors
    /// When an engine does not take the series.
    pub fn run(&mut self, generator: &CaseGenerator, seed: u64) -> anyhow::Result<SeedReport> {
        let (series, queries) = generator.draw(seed);
        load(&mut *self.oracle, &series)?;
        for (_, engine) in &mut self.engines {
            load(&mut **engine, &series)?;
        }
        let mut report = SeedReport::default();
        for query in &queries {
            let wanted = ask(&mut *self.oracle, query);
            let mut engines = self.engines.iter_mut().map(|(_, engine)| &mut **engine);
            let differing =
                engines.position(|engine| try_out(engine, query, &wanted, self.compare).is_err());
            let Some(at) = differing else {
                report.agreed += 1;
                report.narrowed += usize::from(is_narrowed(&query.expr, query.time));
                report.failed += usize::from(wanted.is_err());
                report.non_empty += usize::from(wanted.as_ref().is_ok_and(has_series));
                continue;
            };
            let case = FuzzCase { series: series.clone(), query: query.clone() };
            if hangs_on_last_bits(&case, self.name_removal, self.compare)? {
                report.undecided += 1;
                continue;
            }
            report.mismatch = Some(Box::new(self.mismatch(seed, at, case)?));
            break;
        }
        Ok(report)
    }

    /// Shrinks the case in which engine `at` differs.
    fn mismatch(&mut self, seed: u64, at: usize, case: FuzzCase) -> anyhow::Result<Mismatch> {
        let (name, engine) = &mut self.engines[at];
        let (oracle, compare, name_removal) = (&mut *self.oracle, self.compare, self.name_removal);
        let mut judge = |FuzzCase { series, query }: &FuzzCase| -> anyhow::Result<_> {
            load(&mut **engine, series)?;
            load(oracle, series)?;
            let wanted = ask(oracle, query);
            let difference = try_out(&mut **engine, query, &wanted, compare).err();
            Ok((wanted, difference))
        };
        let differs = |case: &FuzzCase| {
            judge(case).is_ok_and(|(_, difference)| difference.is_some())
                && hangs_on_last_bits(case, name_removal, compare).is_ok_and(|hangs| !hangs)
        };
        let case = shrink::shrink(case, self.shrinks_max, differs);
        let (wanted, difference) = judge(&case)?;
        // An engine that answers differently each time would show no difference now.
        let difference = difference.unwrap_or_else(|| "comes and goes".to_owned());
        Ok(Mismatch { seed, engine: name.clone(), case, wanted, difference })
    }
}

/// Whether the answer changes with the last bits of what is computed on the way, so that no engine is wrong that
/// answers otherwise than another one.
///
/// # Errors
/// When the series cannot be loaded.
pub fn hangs_on_last_bits(
    FuzzCase { series, query }: &FuzzCase,
    name_removal: MetricNameRemoval,
    compare: Comparison,
) -> anyhow::Result<bool> {
    let mut reference = ReferenceEngine::new(name_removal);
    load(&mut reference, series)?;
    let answer = ask(&mut reference, query);
    Ok((0..ROUNDINGS).any(|seed| {
        reference.round_otherwise(Some(seed));
        compare(&ask(&mut reference, query), &answer).is_err()
    }))
}

/// Nothing, or where what an engine says differs from what was wanted.
fn try_out(
    engine: &mut dyn Engine,
    query: &TimedQuery,
    wanted: &EngineAnswer,
    compare: Comparison,
) -> Result<(), String> {
    let (mut found, mut wanted) = (ask(engine, query), wanted.clone());
    if engine.propagates_matchers() {
        omit_unread_annotations(query, &mut found, &mut wanted);
    }
    match wanted {
        Ok(QueryResult { value, annotations }) if engine.is_remote() => {
            compare(&found, &Ok(QueryResult { value: shown_value(&value), annotations }))
        }
        _ if engine.cuts_chunks() => {
            compare(&without_chunk_hints(found), &without_chunk_hints(wanted))
        }
        _ => compare(&found, &wanted),
    }
}

const fn has_series(result: &QueryResult) -> bool {
    match &result.value {
        QueryValue::Vector(samples) => !samples.is_empty(),
        QueryValue::Matrix(series) => !series.is_empty(),
        QueryValue::Scalar(_) | QueryValue::String(_) => false,
    }
}

fn load(engine: &mut dyn Engine, series: &[Series]) -> anyhow::Result<()> {
    engine.clear().and_then(|()| engine.load(series)).map_err(anyhow::Error::msg)
}

impl Mismatch {
    /// The case as a script that expects what the oracle says.
    #[must_use]
    pub fn script(&self) -> String {
        let Self { seed, engine, case: FuzzCase { series, query }, wanted, difference } = self;
        let difference = difference.replace('\n', "\n#   ");
        let load = write::load(series);
        let eval = write::eval(&query.expr, query.time, wanted);
        format!("# Seed {seed}: {engine} differs.\n#   {difference}\n\n{load}\n{eval}")
    }
}
