//! A table of series, as DataFusion plans it.

use std::collections::HashSet;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use model::calendar::rfc3339;
use model::{Failure, FailureKind, Matcher, TimeRange};

use super::Tables;
use super::columns::Columns;
use super::pushdown::{bounds, exact_range, is_on_labels, matchers};
use super::rows::RowLayout;
use super::scan::SeriesScanExec;
use super::value_filter::ValueFilter;
use crate::failure::to_datafusion;
use crate::source::{ALL_TIME, TileSource};

/// Where the rows come from.
#[derive(Debug, Clone)]
pub(super) enum Input {
    Samples(Vec<Matcher>),
    Series(Vec<Matcher>, TimeRange),
    /// The expression and its result.
    Promql(String, Arc<dyn TileSource>),
}

/// A metric, or the result of a table function.
#[derive(Debug)]
pub(super) struct SeriesTable {
    tables: Tables,
    pub(super) input: Input,
    pub(super) columns: Columns,
    schema: SchemaRef,
    /// As [`RowLayout::interval_ms`].
    pub(super) interval_ms: Option<i64>,
}

impl SeriesTable {
    pub(super) fn new(tables: &Tables, input: Input, labels: &[String]) -> Result<Self, Failure> {
        let columns = Columns::new(labels, !matches!(input, Input::Series(..)))?;
        Ok(Self {
            tables: tables.clone(),
            input,
            schema: columns.schema(),
            columns,
            interval_ms: None,
        })
    }

    /// The same table with one row for the samples of a series in each interval.
    pub(super) fn summarized(&self, columns: Columns, interval_ms: i64) -> Self {
        let (tables, input) = (self.tables.clone(), self.input.clone());
        Self { tables, input, schema: columns.schema(), columns, interval_ms: Some(interval_ms) }
    }

    /// Prepares the read, and describes it for `EXPLAIN`.
    async fn open(&self, filters: &[Expr]) -> Result<(Arc<dyn TileSource>, String), Failure> {
        let Tables { source, now_ms, pushdown, .. } = &self.tables;
        let pushed = if *pushdown { filters } else { &[] };
        let narrowed = |own: &[Matcher]| [own.to_vec(), matchers(pushed, &self.columns)].concat();
        match &self.input {
            Input::Promql(text, result) => Ok((Arc::clone(result), format!("promql={text}"))),
            Input::Series(own, range) => {
                let matchers = narrowed(own);
                let text = format!("series={}{}", selector_text(&matchers), range_text(*range));
                Ok((source.series(matchers, *range).await?, text))
            }
            Input::Samples(own) => {
                self.tables.check_columns(self.range(filters).start_ms)?;
                let matchers = narrowed(own);
                let raw = self.raw_range(&matchers, self.range(filters)).await?;
                let range = raw.intersection(self.range(pushed));
                let text = format!("samples={}{}", selector_text(&matchers), range_text(range));
                Ok((source.samples(matchers, range, *now_ms).await?, text))
            }
        }
    }

    fn range(&self, filters: &[Expr]) -> TimeRange {
        filters
            .iter()
            .map(|filter| bounds(filter, &self.columns))
            .fold(ALL_TIME, TimeRange::intersection)
    }

    /// The time after the expired samples in `wanted`. Fails if the query explicitly asks for some of these.
    async fn raw_range(
        &self,
        matchers: &[Matcher],
        wanted: TimeRange,
    ) -> Result<TimeRange, Failure> {
        let source = &self.tables.source;
        let Some(until_ms) = source.expired_until_ms(matchers.to_vec(), wanted).await? else {
            return Ok(ALL_TIME);
        };
        let (selector, until) = (selector_text(matchers), rfc3339(until_ms));
        let cause = format!(
            "raw samples of {selector:.200} up to {until} have expired, and only downsampled data is left"
        );
        if wanted.start_ms > ALL_TIME.start_ms || wanted.end_ms <= until_ms {
            let text = format!(
                "{cause}; read it with promql('query', start, end, step), or select time > '{until}'"
            );
            return Err(Failure::new(
                FailureKind::Execution,
                "err-varve-sql-samples-expired",
                text,
            ));
        }
        let warning =
            format!("{cause}; the table starts after that time, and promql() reads the older data");
        source.notes().warnings.lock().insert(warning);
        Ok(TimeRange::new(until_ms + 1, ALL_TIME.end_ms))
    }

    fn layout(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
    ) -> Result<RowLayout> {
        let output = match projection {
            Some(positions) => {
                Columns(positions.iter().map(|at| self.columns.0[*at].clone()).collect())
            }
            None => self.columns.clone(),
        };
        let on_labels =
            filters.iter().filter(|it| self.tables.pushdown && is_on_labels(it, &self.columns));
        // A condition can be reduced to a constant: `a NOT IN ('x', NULL)` becomes `a != 'x'` and `NULL`.
        let constants = filters.iter().filter(|it| it.column_refs().is_empty());
        let filter = conjunction(on_labels.chain(constants).cloned());
        let filtered = filter.iter().flat_map(Expr::column_refs).map(|column| &column.name);
        let needed: HashSet<&String> =
            filtered.chain(output.0.iter().map(|(name, _)| name)).collect();
        let mut labels = self.columns.clone();
        labels.0.retain(|(name, content)| content.label().is_some() && needed.contains(name));
        let label_schema = labels.schema();
        let input = DFSchema::try_from(Arc::clone(&label_schema))?;
        let filter = filter.map(|it| state.create_physical_expr(it, &input)).transpose()?;
        Ok(RowLayout {
            schema: output.schema(),
            output,
            labels,
            label_schema,
            filter,
            values: filters
                .iter()
                .filter_map(|it| ValueFilter::of(it, &self.columns))
                .reduce(ValueFilter::and),
            interval_ms: self.interval_ms,
        })
    }
}

#[async_trait]
impl TableProvider for SeriesTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let (columns, is_stored) = (&self.columns, matches!(self.input, Input::Samples(_)));
        let support = |filter: &&Expr| {
            let is_exact = is_on_labels(filter, columns)
                || ValueFilter::of(filter, columns).is_some()
                || (is_stored && exact_range(filter, columns).is_some());
            if self.tables.pushdown && is_exact {
                TableProviderFilterPushDown::Exact
            } else if is_stored && bounds(filter, columns) != ALL_TIME {
                // Even without pushdown, the scan must see whether expired samples are requested.
                TableProviderFilterPushDown::Inexact
            } else {
                TableProviderFilterPushDown::Unsupported
            }
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let layout = self.layout(state, projection, filters)?;
        let (tiles, description) = self.open(filters).await.map_err(to_datafusion)?;
        let limit = limit.filter(|_| self.tables.pushdown);
        Ok(Arc::new(SeriesScanExec::new(tiles, description, layout, limit)))
    }
}

fn selector_text(matchers: &[Matcher]) -> String {
    let matchers: Vec<String> = matchers.iter().map(ToString::to_string).collect();
    format!("{{{}}}", matchers.join(", "))
}

fn range_text(range: TimeRange) -> String {
    let ends =
        [("start", range.start_ms, ALL_TIME.start_ms), ("end", range.end_ms, ALL_TIME.end_ms)];
    let bounded = ends.into_iter().filter(|(_, ms, open_ms)| ms != open_ms);
    bounded.map(|(name, ms, _)| format!(", {name}={}", rfc3339(ms))).collect()
}
