//! Aggregates the samples of each series in the scan, so that labels are hashed once for many samples.
//!
//! ```text
//!  avg(value) GROUP BY job, date_trunc('hour', time)             over samples
//!  sum(Sum) / sum(FloatCount) GROUP BY the same expressions      over one row for each series and hour
//! ```
//!
//! This applies if all groups and conditions are constant within a series and an interval. Any other plan stays as it is.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::sum;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, Filter, LogicalPlan, Projection, TableScan, TableScanBuilder, cast, ident,
    lit, when,
};

use super::buckets::{TimeBucket, gcd};
use super::columns::{Columns, Content};
use super::provider::{Input, SeriesTable};

/// Larger expressions are not inlined, because nested projections could grow them exponentially.
const NODES_MAX: usize = 64;

/// Collects the aggregation over summaries.
struct Summary {
    columns: Columns,
    /// All expressions so far are constant between its multiples; 0 if they do not depend on time.
    interval_ms: i64,
    aggregates: Vec<Expr>,
}

pub(super) fn rewrite(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|plan| {
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        let summarized = over_summaries(aggregate);
        Ok(summarized.map_or(Transformed::no(plan), Transformed::yes))
    });
    Ok(rewritten?.data)
}

/// A plan with the same result and schema, if there is one.
fn over_summaries(aggregate: &Aggregate) -> Option<LogicalPlan> {
    let mut groups = [&aggregate.group_expr[..], &aggregate.aggr_expr[..]].concat();
    let width = groups.len();
    let scan = inline(&aggregate.input, &mut groups)?;
    let conditions = groups.split_off(width);
    let calls = groups.split_off(aggregate.group_expr.len());
    let provider = source_as_provider(&scan.source).ok()?;
    let table = provider.downcast_ref::<SeriesTable>()?;
    let has_samples = !matches!(table.input, Input::Series(..)) && table.interval_ms.is_none();
    if !has_samples || scan.fetch.is_some() || width != aggregate.schema.fields().len() {
        return None;
    }
    let mut summary =
        Summary { columns: table.columns.clone(), interval_ms: 0, aggregates: vec![] };
    groups.iter().chain(&conditions).try_for_each(|expr| summary.require_constant(expr))?;
    let results: Vec<Expr> =
        calls.iter().map(|call| summary.result(call)).collect::<Option<_>>()?;

    let Summary { columns, interval_ms, aggregates } = summary;
    let used = groups.iter().chain(&conditions).chain(&aggregates).flat_map(Expr::column_refs);
    let used: HashSet<&String> = used.map(|column| &column.name).collect();
    let projection = (0..columns.0.len()).filter(|at| used.contains(&columns.0[*at].0)).collect();
    let source = provider_as_source(Arc::new(table.summarized(columns, interval_ms)));
    let summaries = TableScanBuilder::new(scan.table_name.clone(), source)
        .with_projection(Some(projection))
        .with_filters(scan.filters.clone());
    let mut input = LogicalPlan::TableScan(summaries.build().ok()?);
    if let Some(condition) = conjunction(conditions.into_iter().rev()) {
        input = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(input)).ok()?);
    }
    let group_name = |number: usize| format!("group{number}");
    let outputs = (0..groups.len()).map(group_name).map(ident).chain(results);
    let outputs = outputs.zip(aggregate.schema.iter());
    let outputs =
        outputs.map(|(expr, (table, field))| expr.alias_qualified(table.cloned(), field.name()));
    let groups =
        groups.into_iter().enumerate().map(|(number, expr)| expr.alias(group_name(number)));
    let merged = LogicalPlan::Aggregate(
        Aggregate::try_new(Arc::new(input), groups.collect(), aggregates).ok()?,
    );
    let schema = Arc::clone(&aggregate.schema);
    Projection::try_new_with_schema(outputs.collect(), Arc::new(merged), schema)
        .ok()
        .map(LogicalPlan::Projection)
}

/// Finds the scan below `plan`, and rewrites `exprs` in terms of its columns. Conditions on the way are appended.
fn inline<'a>(mut plan: &'a LogicalPlan, exprs: &mut Vec<Expr>) -> Option<&'a TableScan> {
    loop {
        let (input, definitions) = match plan {
            LogicalPlan::TableScan(scan) => {
                substitute(exprs, |column| Some(Expr::Column(column.clone())))?;
                return Some(scan);
            }
            LogicalPlan::Filter(filter) => {
                exprs.push(filter.predicate.clone());
                plan = &filter.input;
                continue;
            }
            LogicalPlan::Projection(projection) => (&projection.input, projection.expr.clone()),
            LogicalPlan::SubqueryAlias(alias) => (
                &alias.input,
                alias.input.schema().columns().into_iter().map(Expr::Column).collect(),
            ),
            _ => return None,
        };
        substitute(exprs, |column| {
            definitions
                .get(plan.schema().index_of_column(column).ok()?)
                .filter(|it| is_small(it))
                .cloned()
        })?;
        plan = input;
    }
}

/// Replaces columns with their definitions, and removes aliases.
fn substitute(exprs: &mut [Expr], definition: impl Fn(&Column) -> Option<Expr>) -> Option<()> {
    for expr in exprs {
        if !is_small(expr)
            || expr.column_refs().into_iter().any(|column| definition(column).is_none())
        {
            return None;
        }
        let replaced = std::mem::take(expr).transform_up(|expr| {
            Ok(Transformed::yes(match &expr {
                Expr::Column(column) => definition(column).unwrap_or(expr),
                _ => expr.unalias(),
            }))
        });
        *expr = replaced.ok()?.data;
    }
    Some(())
}

fn is_small(expr: &Expr) -> bool {
    let mut nodes = 0;
    let is_large = expr.exists(|_| {
        nodes += 1;
        Ok(nodes > NODES_MAX)
    });
    matches!(is_large, Ok(false))
}

impl Summary {
    /// Shortens the interval so that `expr` is the same for all samples of a row. `None` if no interval does that.
    fn require_constant(&mut self, expr: &Expr) -> Option<()> {
        let end = expr.apply(|expr| {
            if let Some(bucket) = TimeBucket::of(expr, &self.columns) {
                self.interval_ms = gcd(self.interval_ms, bucket.step_ms);
                return Ok(TreeNodeRecursion::Jump);
            }
            let is_constant = match expr {
                Expr::Column(_) => self.columns.label(expr).is_some(),
                Expr::ScalarFunction(_) => !expr.is_volatile_node(),
                Expr::Literal(..)
                | Expr::BinaryExpr(_)
                | Expr::Like(_)
                | Expr::InList(_)
                | Expr::Not(_)
                | Expr::IsNull(_)
                | Expr::IsNotNull(_)
                | Expr::Case(_)
                | Expr::Cast(_)
                | Expr::TryCast(_) => true,
                _ => false,
            };
            Ok(if is_constant { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
        });
        (end.ok()? != TreeNodeRecursion::Stop).then_some(())
    }

    /// An expression over [`Self::aggregates`] that equals `call`.
    fn result(&mut self, call: &Expr) -> Option<Expr> {
        let Expr::AggregateFunction(AggregateFunction { func, params }) = call else { return None };
        let [argument] = &params.args[..] else { return None };
        if params.filter.is_some() || !params.order_by.is_empty() {
            return None;
        }
        let is_literal = matches!(argument, Expr::Literal(value, _) if !value.is_null());
        let same = |column: Expr| func.call(vec![column]);
        Some(match (func.name(), self.columns.content(argument).cloned(), params.distinct) {
            ("count", _, false) if is_literal => self.count(Content::SampleCount)?,
            ("count", Some(Content::Time), false) => self.count(Content::SampleCount)?,
            ("count", Some(Content::Value), false) => self.count(Content::FloatCount)?,
            ("sum", Some(Content::Value), false) => self.merge(same, Content::Sum),
            ("avg", Some(Content::Value), false) => {
                self.merge(sum, Content::Sum)
                    / cast(self.merge(sum, Content::FloatCount), DataType::Float64)
            }
            ("min", Some(Content::Value), _) => self.merge(same, Content::Min),
            ("max", Some(Content::Value), _) => self.merge(same, Content::Max),
            ("min", Some(Content::Time), _) => self.merge(same, Content::Time),
            ("max", Some(Content::Time), _) => self.merge(same, Content::LastTime),
            // These do not depend on how often a value occurs.
            ("min" | "max", ..) | ("count", _, true) => {
                self.require_constant(argument)?;
                self.push(call.clone())
            }
            _ => return None,
        })
    }

    fn count(&mut self, content: Content) -> Option<Expr> {
        let total = self.merge(sum, content);
        when(total.clone().is_not_null(), total).otherwise(lit(0_i64)).ok()
    }

    fn merge(&mut self, function: impl Fn(Expr) -> Expr, content: Content) -> Expr {
        let column = ident(self.columns.add(content));
        self.push(function(column))
    }

    fn push(&mut self, call: Expr) -> Expr {
        let name = format!("aggregate{}", self.aggregates.len());
        self.aggregates.push(call.alias(&name));
        ident(name)
    }
}
