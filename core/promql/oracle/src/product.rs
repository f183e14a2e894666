//! What is judged: the product's language, planner and kernels, without a server. Whole programs run over partitions in
//! memory.
//!
//! This is the only module here that knows the product. It gives the oracle's data to it and takes its answers back.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use model::{Failure, Labels, TenantId};
use promql::annotation::{Annotation, AnnotationSet, Level, render};
use promql::fragment::CounterSign;
use promql::grid::Grid;
use promql::local::{Local, LocalResult, SeriesOfSamples};
use promql::memory::{MemorySeries, MemorySource};
use promql::op::{OpError, OperatorRuntime};
use promql::parse::{ParseOptions, parse};
pub use promql::plan::Pushdown;
use promql::plan::{PlanContext, Program, ResultPlan};
use promql::roster::NameRemoval;
use promql::row::{Cell, Row, Value};
use promql::source::SampleSource;

use crate::engine::{
    Engine, MetricNameRemoval, Point, QueryRange, QueryResult, QueryValue, SampleValue, Series,
    ShownAnnotation,
};
use crate::histogram::FloatHistogram;
use crate::labels::LabelSet;
use crate::promqltest::script::EvalTime;

mod convert;
mod heads;

pub use heads::push_series;
pub(crate) use heads::{HeadEngine, Layout};

/// Programs over partitions in memory.
#[derive(Debug)]
pub struct LocalEngine {
    partitions: Vec<MemorySource>,
    evaluator: Evaluator,
}

/// How queries are planned.
#[derive(Debug, Clone, Copy)]
struct Evaluator {
    pushdown: Pushdown,
    name_removal: NameRemoval,
    uses_starts: bool,
}

/// One query: what it was told, and nothing else to account for.
#[derive(Debug, Default)]
struct Unlimited {
    annotations: AnnotationSet,
}

impl LocalEngine {
    /// An engine without series.
    #[must_use]
    pub fn new(partitions: usize, pushdown: Pushdown, name_removal: MetricNameRemoval) -> Self {
        let partitions = vec![MemorySource::default(); partitions.max(1)];
        Self { partitions, evaluator: Evaluator::new(pushdown, name_removal) }
    }

    fn sources(&self) -> Vec<&dyn SampleSource> {
        self.partitions.iter().map(|partition| partition as &dyn SampleSource).collect()
    }
}

impl Evaluator {
    const fn new(pushdown: Pushdown, name_removal: MetricNameRemoval) -> Self {
        let name_removal = match name_removal {
            MetricNameRemoval::Immediate => NameRemoval::Immediate,
            MetricNameRemoval::Delayed => NameRemoval::Delayed,
        };
        Self { pushdown, name_removal, uses_starts: true }
    }

    fn context<'a>(
        self,
        tenant: &'a TenantId,
        range: QueryRange,
        is_range: bool,
        rt: &'a Unlimited,
    ) -> PlanContext<'a> {
        PlanContext {
            tenant,
            grid: Grid::range(range.start_ms, range.end_ms, range.step_ms),
            is_range,
            end_ms: range.end_ms,
            lookback_ms: 300_000,
            subquery_step_ms: 60_000,
            removal: self.name_removal,
            uses_starts: self.uses_starts,
            counters: CounterSign::Name,
            pushdown: self.pushdown,
            counted: None,
            rt,
        }
    }

    fn evaluate(
        self,
        partitions: &[&dyn SampleSource],
        text: &str,
        range: QueryRange,
        is_range: bool,
    ) -> Result<QueryResult, String> {
        let message = |failure: Failure| {
            let text = failure.message.into_owned();
            text.strip_prefix("invalid parameter \"query\": ").map(str::to_owned).unwrap_or(text)
        };
        let expr = parse(text, &ParseOptions::all()).map_err(|error| error.to_string())?;
        let tenant = TenantId::anonymous();
        let query = Unlimited::default();
        let context = self.context(&tenant, range, is_range, &query);
        let program = Program::plan(text, &expr, &context).map_err(message)?;
        let local = Local { partitions, rt: &query };
        let result = local.run(&program).map_err(|error| message(error.failure))?;
        let annotations = query.annotations.take();
        let shown = |(level, text)| ShownAnnotation { is_warning: level == Level::Warning, text };
        Ok(QueryResult {
            value: value(result, &program, context.grid, is_range),
            annotations: render(text, &annotations).into_iter().map(shown).collect(),
        })
    }
}

impl Engine for LocalEngine {
    fn clear(&mut self) -> Result<(), String> {
        self.partitions.fill(MemorySource::default());
        Ok(())
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        for Series { labels, points } in series {
            let partition = partition_of(labels, self.partitions.len());
            let MemorySource(known) = &mut self.partitions[partition];
            let labels = Labels::from(labels);
            let at = match known.binary_search_by(|series| series.labels.cmp(&labels)) {
                Ok(at) => at,
                Err(at) => {
                    known.insert(at, MemorySeries { labels, ..MemorySeries::default() });
                    at
                }
            };
            points.iter().try_for_each(|point| append(&mut known[at], point))?;
        }
        Ok(())
    }

    fn propagates_matchers(&self) -> bool {
        self.evaluator.pushdown == Pushdown::All
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.evaluator.evaluate(&self.sources(), query, QueryRange::instant(at_ms), false)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.evaluator.evaluate(&self.sources(), query, range, true)
    }
}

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

    fn annotate(&self, annotation: Annotation) {
        self.annotations.add(annotation);
    }
}

/// Whether the planner adds matchers to a selector of the query.
pub(crate) fn is_narrowed(text: &str, time: EvalTime) -> bool {
    let (range, is_range) = match time {
        EvalTime::Instant(at_ms) => (QueryRange::instant(at_ms), false),
        EvalTime::Range(range) => (range, true),
    };
    let Ok(expr) = parse(text, &ParseOptions::all()) else { return false };
    let (tenant, query) = (TenantId::anonymous(), Unlimited::default());
    let evaluator = Evaluator::new(Pushdown::All, MetricNameRemoval::Immediate);
    let program = Program::plan(text, &expr, &evaluator.context(&tenant, range, is_range, &query));
    program.is_ok_and(|program| program.rewrites.added().next().is_some())
}

fn partition_of(labels: &LabelSet, partitions: usize) -> usize {
    let mut hasher = DefaultHasher::new();
    labels.hash(&mut hasher);
    usize::try_from(hasher.finish() % partitions as u64).unwrap_or(0)
}

fn append(series: &mut MemorySeries, point: &Point) -> Result<(), String> {
    let Point { timestamp_ms, value, start_ms } = point;
    let value = match value {
        SampleValue::Float(float) => Value::Number(*float),
        SampleValue::Histogram(histogram) => Value::Histogram(Arc::new((&**histogram).into())),
    };
    if !series.push(*timestamp_ms, value) {
        return Err(format!("{}: out of order sample at {timestamp_ms} ms", series.labels));
    }
    if *start_ms != 0 {
        series.starts_ms.insert(*timestamp_ms, *start_ms);
    }
    Ok(())
}

fn value(result: LocalResult, program: &Program, grid: Grid, is_range: bool) -> QueryValue {
    match result {
        LocalResult::Scalar(scalar) if !is_range => QueryValue::Scalar(scalar.at(0)),
        LocalResult::Scalar(scalar) => {
            let point = |step| point(grid.at(step), SampleValue::Float(scalar.at(step)));
            let points = (0..grid.steps).map(point).collect();
            QueryValue::Matrix(vec![Series { labels: LabelSet::default(), points }])
        }
        LocalResult::Text(text) => QueryValue::String(text),
        LocalResult::Samples(series) => matrix(series.into_iter().map(of_samples).collect()),
        LocalResult::Rows { grid, rows } => {
            let of_row = |(labels, row)| Series {
                labels: LabelSet::from(&labels),
                points: points(&row, grid),
            };
            let series: Vec<Series> = rows.into_iter().map(of_row).collect();
            if is_range || matches!(program.result, ResultPlan::Matrix(_)) {
                return matrix(series);
            }
            let first = |series: Series| {
                let point = series.points.into_iter().next()?;
                Some((series.labels, point.value))
            };
            QueryValue::Vector(series.into_iter().filter_map(first).collect())
        }
    }
}

fn matrix(mut series: Vec<Series>) -> QueryValue {
    series.sort_by(|a, b| a.labels.cmp(&b.labels));
    QueryValue::Matrix(series)
}

fn of_samples(series: SeriesOfSamples) -> Series {
    let numbers = series.numbers.into_iter().map(|(t, v)| point(t, SampleValue::Float(v)));
    let histograms = series.histograms.iter();
    let histograms = histograms.map(|(t, v)| point(*t, FloatHistogram::from(v).into()));
    let mut points: Vec<Point> = numbers.chain(histograms).collect();
    points.sort_by_key(|point| point.timestamp_ms);
    Series { labels: LabelSet::from(&series.labels), points }
}

fn points(row: &Row, grid: Grid) -> Vec<Point> {
    let value = |step| match row.at(step) {
        Cell::Absent => None,
        Cell::Number(number) => Some(SampleValue::Float(number)),
        Cell::Histogram(histogram) => Some(FloatHistogram::from(&**histogram).into()),
    };
    (0..grid.steps).filter_map(|step| Some(point(grid.at(step), value(step)?))).collect()
}

const fn point(timestamp_ms: i64, value: SampleValue) -> Point {
    Point { timestamp_ms, value, start_ms: 0 }
}
