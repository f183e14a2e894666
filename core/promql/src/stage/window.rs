//! A subquery's windows: a row on the inner grid becomes samples, and these a row on the outer one.

use std::sync::Arc;

use model::TimestampMs;
use model::histogram::ResetHint;

use super::WindowKind;
use super::node::RowNode;
use crate::kernel::annotation::SeriesAnnotations;
use crate::kernel::count::WindowCounter;
use crate::kernel::select::WindowKernel;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::Row;
use crate::source::{HistogramColumns, HistogramSamples, SeriesSamples};

/// Runs a window kernel over rows.
#[derive(Debug)]
pub(super) struct WindowNode {
    kind: Arc<WindowKind>,
    kernel: WindowKernel,
    annotations: SeriesAnnotations,
    /// Of the rows that it makes.
    steps: usize,
    /// Of the values that the windows look at.
    counter: Option<WindowCounter>,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
    histograms: HistogramColumns,
}

impl WindowNode {
    pub(super) fn new(kind: Arc<WindowKind>, steps: usize) -> Self {
        let counter = kind.counted.map(|mapping| {
            WindowCounter::new(mapping, &kind.window, &kind.reference, 0, kind.evaluated)
        });
        Self {
            counter,
            kernel: WindowKernel::new(&kind.window, &kind.reference, 0)
                .evaluated_at(kind.evaluated),
            annotations: SeriesAnnotations::new(kind.window.span(), kind.window.counters()),
            steps,
            kind,
            timestamps_ms: vec![],
            values: vec![],
            histograms: HistogramColumns::default(),
        }
    }

    /// Makes samples of the values of `row`.
    fn gather(&mut self, row: &Row) {
        self.timestamps_ms.clear();
        self.values.clear();
        for (step, number) in row.as_ref().trimmed().present() {
            self.timestamps_ms.push(self.kind.grid.at(step));
            self.values.push(number);
        }
        self.histograms.timestamps_ms.clear();
        self.histograms.values.clear();
        for histogram in &row.histograms {
            let mut value = Arc::clone(&histogram.value);
            // What lies between the steps may hide a reset, or each of two steps show the same one.
            if value.hint != ResetHint::Gauge && value.hint != ResetHint::Unknown {
                Arc::make_mut(&mut value).hint = ResetHint::Unknown;
            }
            self.histograms.timestamps_ms.push(self.kind.grid.at(histogram.step as usize));
            self.histograms.values.push(value);
        }
    }
}

impl RowNode for WindowNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        self.gather(row);
        let samples = SeriesSamples {
            timestamps_ms: &self.timestamps_ms,
            values: &self.values,
            histograms: HistogramSamples {
                timestamps_ms: &self.histograms.timestamps_ms,
                starts_ms: &[],
                values: &self.histograms.values,
            },
            ..SeriesSamples::default()
        };
        row.reset(self.steps);
        let has_value = self.kernel.run_series(samples, row.as_mut(), rt)?;
        if let Some(counter) = &mut self.counter {
            counter.add(&samples, row.as_ref());
        }
        if !self.kernel.annotations().is_empty() {
            let roster = || SharedRoster::clone(&self.kind.roster);
            self.annotations.annotate(self.kernel.annotations(), series, roster, rt);
        }
        Ok(has_value.then_some(series))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        if let (Some(counter), Some(observer)) = (self.counter.take(), rt.observer()) {
            let mut counts = counter.finish();
            // The samples behind these values were counted where they were read.
            counts.read.fill(0);
            observer.samples(&counts);
        }
    }
}
