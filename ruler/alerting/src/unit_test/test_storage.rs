//! Series in memory, and what queries make of them: in a test, all that a cluster is for a ruler.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use model::histogram::GoFloat;
use model::{Failure, Labels, TenantId, TimestampMs};
use promql::ast::ValueType;
use promql::expression::Expression;
use promql::fragment::CounterSign;
use promql::grid::Grid;
use promql::local::{Local, LocalResult};
use promql::memory::{MemorySeries, MemorySource};
use promql::op::{OpError, OperatorRuntime};
use promql::plan::{PlanContext, Program, Pushdown};
use promql::roster::NameRemoval;
use promql::row::{Cell, Row, Value};

/// How far back a query looks for the last sample of a series: the default of queriers.
const LOOKBACK_MS: i64 = 5 * 60_000;

/// What an invalid query is called by the API, which no test asks.
const PARAMETER: &str = "invalid parameter \"query\": ";

/// Everything that the series of a test and its rules have written.
#[derive(Debug)]
pub(super) struct TestStorage {
    source: MemorySource,
    /// Where each series is in the source.
    places: HashMap<Labels, usize>,
    /// The step of subqueries that name none.
    subquery_step_ms: i64,
}

/// A query that may use what the machine has.
#[derive(Debug)]
struct Unlimited;

impl TestStorage {
    pub(super) fn new(subquery_step_ms: i64) -> Self {
        Self { source: MemorySource::default(), places: HashMap::new(), subquery_step_ms }
    }

    /// Stores a sample. One that is not later than all others of its series is left out, as those of rules are in Prometheus.
    pub(super) fn append(&mut self, labels: &Labels, timestamp_ms: TimestampMs, value: Value) {
        let MemorySource(series) = &mut self.source;
        let place = self.places.get(labels).copied().unwrap_or_else(|| {
            series.push(MemorySeries::of_numbers(labels.clone(), vec![]));
            self.places.insert(labels.clone(), series.len() - 1);
            series.len() - 1
        });
        series[place].push(timestamp_ms, value);
    }

    /// The result of an expression at one instant, sorted by labels; a reason for people if there is none.
    pub(super) fn query(
        &self,
        expression: &Expression,
        at_ms: TimestampMs,
    ) -> Result<Vec<(Labels, Value)>, String> {
        let kind = expression.expr().value_type();
        if !matches!(kind, ValueType::Vector | ValueType::Scalar) {
            return Err("rule result is not a vector or scalar".to_owned());
        }
        let tenant = TenantId::anonymous();
        let context = PlanContext {
            tenant: &tenant,
            grid: Grid::instant(at_ms),
            is_range: false,
            end_ms: at_ms,
            lookback_ms: LOOKBACK_MS,
            subquery_step_ms: self.subquery_step_ms,
            removal: NameRemoval::Immediate,
            uses_starts: false,
            counters: CounterSign::Name,
            pushdown: Pushdown::All,
            counted: None,
            rt: &Unlimited,
        };
        let program = Program::plan(expression.text(), expression.expr(), &context);
        let program = program.map_err(|failure| reason(&failure))?;
        let local = Local { partitions: &[&self.source], rt: &Unlimited };
        let result = local.run(&program).map_err(|error| reason(&error.failure))?;
        let mut series = vector(result);
        series.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(series)
    }
}

impl fmt::Display for TestStorage {
    /// As Prometheus prints matrices: `{__name__="up"} =>`, and a line `1 @[60000]` for each sample.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemorySource(series) = &self.source;
        let mut series: Vec<&MemorySeries> = series.iter().collect();
        series.sort_by(|one, other| one.labels.cmp(&other.labels));
        for (i, MemorySeries { labels, numbers, histograms, .. }) in series.into_iter().enumerate()
        {
            write!(f, "{}{labels} =>", if i == 0 { "" } else { "\n" })?;
            for (t, number) in numbers.iter().filter(|(_, it)| !model::sample::is_stale(*it)) {
                match number.is_finite() {
                    true => write!(f, "\n{number} @[{t}]")?,
                    false => write!(f, "\n{} @[{t}]", GoFloat(*number))?,
                }
            }
            for (t, histogram) in histograms {
                write!(f, "\n{histogram} @[{t}]")?;
            }
        }
        Ok(())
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
}

fn reason(failure: &Failure) -> String {
    failure.message.strip_prefix(PARAMETER).unwrap_or(&failure.message).to_owned()
}

/// The series of an instant vector. A number alone is one without labels.
fn vector(result: LocalResult) -> Vec<(Labels, Value)> {
    let value = |row: &Row| match row.at(0) {
        Cell::Absent => None,
        Cell::Number(number) => Some(Value::Number(number)),
        Cell::Histogram(histogram) => Some(Value::Histogram(Arc::clone(histogram))),
    };
    match result {
        LocalResult::Scalar(scalar) => vec![(Labels::empty(), Value::Number(scalar.at(0)))],
        LocalResult::Rows { rows, .. } => {
            rows.into_iter().filter_map(|(labels, row)| Some((labels, value(&row)?))).collect()
        }
        // The type of the expression excludes them.
        LocalResult::Text(_) | LocalResult::Samples(_) => vec![],
    }
}
