//! The engine as other parts of this process use it, without HTTP or JSON in between.

use async_trait::async_trait;
use cluster::{Evaluate, Evaluated, Evaluation, TimeSeries};
use model::{Failure, Labels, Sample};
use promql::parse::ParseOptions;
use tokio::time::Instant;

use super::{QueryEngine, QueryRequest, invalid};
use crate::federation::global::{SourceOptions, SourceScope};
use crate::query::value::{ResultRow, ResultRows, Value};
use crate::series_filter::SeriesFilter;
use crate::usage::ReaderKind;

#[async_trait]
impl Evaluate for QueryEngine {
    fn parse_options(&self) -> ParseOptions {
        self.features.parse
    }

    async fn evaluate(&self, evaluation: Evaluation) -> Result<Evaluated, Failure> {
        let Evaluation {
            tenant,
            expression,
            grid,
            subquery_step_ms,
            timeout,
            reads_sources,
            allows_partial_response,
        } = evaluation;
        let scope = if reads_sources { SourceScope::Rules } else { SourceScope::Cluster };
        let partial_response = allows_partial_response.then_some(true);
        let sources = SourceOptions { partial_response, ..SourceOptions::new(scope) };
        // Groups move between nodes. One with another configuration file must not resolve their alerts.
        if reads_sources && !self.view(&sources).is_some_and(|view| view.has_sources(&tenant)) {
            let text = "the group has sources: all, but this node has no query.sources for its tenant; \
                        configure them on every node that evaluates rules";
            return Err(invalid(text.to_owned()));
        }
        let query = QueryRequest {
            tenants: tenant.into(),
            filter: SeriesFilter::NONE,
            text: expression.text().to_owned(),
            grid,
            range_end_ms: (!grid.is_instant()).then(|| grid.end_ms()),
            lookback_ms: None,
            subquery_step_ms,
            timeout,
            statistics: None,
            is_traced: false,
            uses_cache: true,
            client: None,
            omissions: None,
            sources,
        };
        self.usage.record_expr(&query.tenants, expression.expr(), &ReaderKind::Rule.into());
        let started = Instant::now();
        let answer = self.answer_parsed(started, query, expression.expr()).await;
        self.observe(started, answer.as_ref().err());
        let (value, details) = answer?;
        Ok(Evaluated {
            series: series_of(&value)?,
            warnings: details.warnings,
            infos: details.infos,
        })
    }
}

/// The series of a value; a scalar is one without labels.
fn series_of(value: &Value) -> Result<Vec<TimeSeries>, Failure> {
    match value {
        Value::Vector(rows) | Value::Matrix(rows) => {
            (0..rows.len()).map(|i| time_series(rows, i)).collect()
        }
        Value::Scalar { at_ms, value } => {
            let samples = vec![Sample { timestamp_ms: *at_ms, value: *value }];
            Ok(vec![TimeSeries { labels: Labels::empty(), samples, histograms: vec![] }])
        }
        Value::Text { .. } => {
            Err(invalid("the expression is a string, which has no series".to_owned()))
        }
    }
}

fn time_series(rows: &ResultRows, i: usize) -> Result<TimeSeries, Failure> {
    let labels = rows.labels(i).clone();
    let sample = |(timestamp_ms, value)| Sample { timestamp_ms, value };
    Ok(match rows.row(i)? {
        ResultRow::Cells { grid, numbers, histograms } => {
            let cells = numbers.present();
            let samples = cells.map(|(step, cell)| sample((grid.at(step), cell))).collect();
            let histograms = histograms.into_iter();
            let histograms = histograms.map(|it| (grid.at(it.step as usize), it.value)).collect();
            TimeSeries { labels, samples, histograms }
        }
        ResultRow::Samples { timestamps_ms, values, histograms } => {
            let samples = timestamps_ms.iter().copied().zip(values.iter().copied());
            let histograms = histograms.into_iter().map(|(t, value)| (t, value.into()));
            TimeSeries {
                labels,
                samples: samples.map(sample).collect(),
                histograms: histograms.collect(),
            }
        }
    })
}
