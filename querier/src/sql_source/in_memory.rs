//! The results of `series()` and `promql()`, which are in memory and charged to the query. Tiles are built as they are read.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use model::{Failure, FailureKind, Histogram, Labels, TimestampMs};
use promql::roster::series_index;
use promql::source::{HistogramSamples, SeriesSamples};
use promql::tile::{SamplesBuilder, TILE_ROWS_MAX};
use sql::source::{LabeledTile, TileSource};

use crate::query::value::{ResultRow, ResultRows, Value};

#[derive(Debug)]
pub(super) struct SeriesList(pub(super) Vec<Labels>);

#[derive(Debug)]
pub(super) enum PromqlResult {
    Scalar([TimestampMs; 1], [f64; 1]),
    Rows(ResultRows),
}

impl TileSource for SeriesList {
    fn read(self: Arc<Self>) -> BoxStream<'static, Result<LabeledTile, Failure>> {
        let starts = (0..self.0.len()).step_by(TILE_ROWS_MAX);
        let tile = move |start: usize| {
            let series = self.0[start..].iter().take(TILE_ROWS_MAX).cloned().collect();
            Ok(LabeledTile { series, samples: None })
        };
        stream::iter(starts.map(tile)).boxed()
    }
}

impl PromqlResult {
    pub(super) fn new(value: Value) -> Result<Self, Failure> {
        match value {
            Value::Scalar { at_ms, value } => Ok(Self::Scalar([at_ms], [value])),
            Value::Vector(rows) | Value::Matrix(rows) => Ok(Self::Rows(rows)),
            Value::Text { .. } => Err(Failure::new(
                FailureKind::Invalid,
                "err-varve-sql-table-arguments",
                "invalid call of promql(): the expression is a string; use one that returns a vector or a scalar",
            )),
        }
    }

    /// Sorted, and including `grouping`, so that an empty result has the columns that the query expects.
    pub(super) fn label_names(&self, grouping: &[String]) -> Vec<String> {
        let mut names: BTreeSet<&str> = grouping.iter().map(String::as_str).collect();
        if let Self::Rows(rows) = self {
            names.extend((0..rows.len()).flat_map(|i| rows.labels(i).iter()).map(|(name, _)| name));
        }
        names.into_iter().map(str::to_owned).collect()
    }

    /// The tile that starts with series `next`, which is advanced.
    fn tile(&self, next: &mut usize) -> Result<Option<LabeledTile>, Failure> {
        let (mut builder, mut series) = (SamplesBuilder::new(false), vec![]);
        while !builder.is_full() {
            let (labels, row) = match self {
                Self::Scalar(timestamps_ms, values) if *next == 0 => (
                    Labels::empty(),
                    ResultRow::Samples { timestamps_ms, values, histograms: vec![] },
                ),
                Self::Rows(rows) if *next < rows.len() => {
                    (rows.labels(*next).clone(), rows.row(*next)?)
                }
                Self::Scalar(..) | Self::Rows(_) => break,
            };
            push(&mut builder, series_index(series.len()), row);
            series.push(labels);
            *next += 1;
        }
        if series.is_empty() {
            return Ok(None);
        }
        Ok(Some(LabeledTile { series, samples: Some(builder.take()?) }))
    }
}

impl TileSource for PromqlResult {
    fn read(self: Arc<Self>) -> BoxStream<'static, Result<LabeledTile, Failure>> {
        let mut next = 0;
        stream::iter(std::iter::from_fn(move || self.tile(&mut next).transpose())).boxed()
    }
}

/// An absent cell has the bits of a staleness marker, so it becomes no row.
fn push(builder: &mut SamplesBuilder, series: u32, row: ResultRow<'_>) {
    let steps_ms: Vec<TimestampMs>;
    let (histogram_times, histograms): (Vec<TimestampMs>, Vec<Arc<Histogram>>);
    let (timestamps_ms, values) = match row {
        ResultRow::Cells { grid, numbers, histograms: all } => {
            steps_ms = numbers.steps().map(|step| grid.at(step)).collect();
            (histogram_times, histograms) =
                all.into_iter().map(|it| (grid.at(it.step as usize), it.value)).unzip();
            (&steps_ms[..], numbers.cells)
        }
        ResultRow::Samples { timestamps_ms, values, histograms: all } => {
            (histogram_times, histograms) =
                all.into_iter().map(|(t, value)| (t, Arc::new(value))).unzip();
            (timestamps_ms, values)
        }
    };
    let histograms =
        HistogramSamples { timestamps_ms: &histogram_times, starts_ms: &[], values: &histograms };
    builder.push(
        series,
        SeriesSamples { timestamps_ms, values, histograms, ..SeriesSamples::default() },
    );
}
