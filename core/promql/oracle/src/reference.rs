//! The naive evaluator: PromQL straight from Prometheus' semantics.
//!
//! ```text
//!  text ─promql::parse─▶ tree ─┐
//!                              ├─▶ eval, one step at a time ─▶ vectors ─▶ value, sorted
//!  series in memory ─ storage ─┘        │
//!                                       └─▶ annotations: warnings and infos with their places
//! ```
//!
//! Every step of a range query is evaluated from nothing, so it is slow; being obviously right is the goal. Where a
//! result of Prometheus depends on all steps (the checks of an aggregation's parameter) all of them are looked at again
//! at each step.

use std::cell::RefCell;
use std::collections::BTreeMap;

use promql::ast::{Expr, ExprKind, ValueType};
use promql::parse::{ParseOptions, parse};

use crate::engine::{
    Engine, MetricNameRemoval, Point, QueryRange, QueryResult, QueryValue, Series,
};
use crate::labels::LabelSet;
use annotations::Annotations;
use eval::{EvalStep, Evaluator, HistogramReading, unique};
use rounding::Rounding;
use storage::Storage;
use vector::{Sample, is_metadata};

pub(crate) use constant::TIME_DEPENDENT;

mod aggregate;
mod annotations;
mod binary;
mod buckets;
mod calendar;
mod call;
mod changes;
mod constant;
mod duration;
mod elementwise;
mod eval;
mod extended;
mod fold;
mod info;
mod labelling;
mod operator;
mod over_time;
mod rate;
mod rounding;
mod select;
mod sort;
mod storage;
mod topk;
mod vector;
mod windowed;

/// The evaluator and its series.
#[derive(Debug)]
pub struct ReferenceEngine {
    storage: Storage,
    name_removal: MetricNameRemoval,
    rounding_seed: Option<u64>,
}

impl ReferenceEngine {
    /// An evaluator without series.
    #[must_use]
    pub fn new(name_removal: MetricNameRemoval) -> Self {
        Self { storage: Storage::default(), name_removal, rounding_seed: None }
    }

    /// Has it move the last bits of what it computes, or leave them as they are. An answer that changes with them
    /// proves nothing about other engines.
    pub const fn round_otherwise(&mut self, seed: Option<u64>) {
        self.rounding_seed = seed;
    }

    fn evaluate(&self, text: &str, range: QueryRange, step_ms: i64) -> Result<QueryResult, String> {
        let expr = parse(text, &ParseOptions::all()).map_err(|error| error.to_string())?;
        let evaluator = Evaluator {
            storage: &self.storage,
            name_removal: self.name_removal,
            query: range,
            step_ms,
            annotations: RefCell::new(Annotations::default()),
            rounding: Rounding::new(self.rounding_seed),
        };
        let value = match step_ms {
            0 => instant(&evaluator, &expr)?,
            _ => steps(&evaluator, &expr, range)?,
        };
        let annotations = evaluator.annotations.into_inner().render(text);
        Ok(QueryResult { value, annotations })
    }
}

impl Engine for ReferenceEngine {
    fn clear(&mut self) -> Result<(), String> {
        self.storage = Storage::default();
        Ok(())
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        series.iter().try_for_each(|series| self.storage.append(series))
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.evaluate(query, QueryRange::instant(at_ms), 0)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.evaluate(query, range, range.step_ms)
    }
}

fn instant(evaluator: &Evaluator<'_>, expr: &Expr) -> Result<QueryValue, String> {
    let (steps, at_ms) = (evaluator.query, evaluator.query.start_ms);
    let scope = EvalStep { steps, at_ms, reading: HistogramReading::Whole };
    Ok(match expr.value_type() {
        ValueType::Scalar => QueryValue::Scalar(evaluator.scalar(expr, scope)?),
        ValueType::String => QueryValue::String(string(expr)),
        ValueType::Vector => {
            let samples = evaluator.without_names(evaluator.vector(expr, scope)?)?;
            QueryValue::Vector(samples.into_iter().map(|it| (it.labels, it.value)).collect())
        }
        ValueType::Matrix => {
            let windows = evaluator.windows(expr, scope)?;
            let mut matrix: Vec<Series> = windows
                .into_iter()
                .map(select::into_series)
                .filter(|it| !it.points.is_empty())
                .collect();
            matrix.sort_by(|a, b| a.labels.cmp(&b.labels));
            if matrix.windows(2).any(|pair| pair[0].labels == pair[1].labels) {
                return Err(eval::SAME_LABELS.to_owned());
            }
            QueryValue::Matrix(matrix)
        }
    })
}

fn steps(evaluator: &Evaluator<'_>, expr: &Expr, steps: QueryRange) -> Result<QueryValue, String> {
    // Whether a series loses its name is what its first sample says.
    let mut matrix: BTreeMap<LabelSet, (bool, Vec<Point>)> = BTreeMap::new();
    for at_ms in steps.times() {
        let scope = EvalStep { steps, at_ms, reading: HistogramReading::Whole };
        let samples = match expr.value_type() {
            ValueType::Scalar => vec![Sample::scalar(evaluator.scalar(expr, scope)?, at_ms)],
            ValueType::Vector => unique(evaluator.vector(expr, scope)?)?,
            kind => {
                return Err(format!(
                    "invalid expression type \"{kind}\" for range query, must be Scalar or instant \
                     Vector"
                ));
            }
        };
        for Sample { labels, value, drops_name, .. } in samples {
            let (_, points) = matrix.entry(labels).or_insert((drops_name, Vec::new()));
            points.push(Point { timestamp_ms: at_ms, value, start_ms: 0 });
        }
    }
    without_names(matrix).map(QueryValue::Matrix)
}

/// Removes the names that were to be removed, and merges series that are alike then.
fn without_names(matrix: BTreeMap<LabelSet, (bool, Vec<Point>)>) -> Result<Vec<Series>, String> {
    let mut merged: BTreeMap<LabelSet, Vec<Point>> = BTreeMap::new();
    for (labels, (drops_name, points)) in matrix {
        let labels = if drops_name { labels.filtered(|name| !is_metadata(name)) } else { labels };
        merged.entry(labels).or_default().extend(points);
    }
    let mut matrix = Vec::new();
    for (labels, mut points) in merged {
        points.sort_by_key(|point| point.timestamp_ms);
        if points.windows(2).any(|pair| pair[0].timestamp_ms == pair[1].timestamp_ms) {
            return Err(eval::SAME_LABELS.to_owned());
        }
        matrix.push(Series { labels, points });
    }
    Ok(matrix)
}

/// The text of a string expression.
fn string(expr: &Expr) -> Vec<u8> {
    match &expr.unparen().kind {
        ExprKind::String(text) => text.clone().into_bytes(),
        ExprKind::Bytes(bytes) => bytes.clone(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests;
