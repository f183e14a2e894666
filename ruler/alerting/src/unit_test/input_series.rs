//! The series of a test: written in Prometheus' notation, and stored as time goes by, since rules do not see the future.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::iter::Peekable;
use std::sync::Arc;
use std::vec::IntoIter;

use model::{Histogram, Labels, TimestampMs};
use promql::parse::series_notation::{self, HistogramStep, ValueRun, numbers};
use promql::row::Value;

use super::UnitTest;
use super::test_storage::TestStorage;

/// The most samples of a test. They take about two gigabytes.
const SAMPLES_MAX: usize = 50_000_000;

/// What has not been stored yet.
#[derive(Debug)]
pub(super) struct PendingSamples(Vec<(Labels, Peekable<IntoIter<TimedValue>>)>);

type TimedValue = (TimestampMs, Value);

/// The samples of a series, one after the other.
struct Samples {
    next_ms: TimestampMs,
    interval_ms: i64,
    /// The number of further values that the test can observe.
    remaining: usize,
    samples: Vec<TimedValue>,
}

impl PendingSamples {
    /// Reads the series of a test, up to `last_ms` after its start. A series that is listed twice has its last values.
    pub(super) fn read(test: &UnitTest, last_ms: i64) -> Result<Self, String> {
        let observed = usize::try_from(last_ms / test.interval_ms.max(1)).unwrap_or(usize::MAX);
        let observed = observed.saturating_add(1);
        let mut series = BTreeMap::new();
        let mut count = 0_usize;
        for input in &test.input_series {
            let labels =
                series_notation::labels(&input.metric).map_err(|error| error.to_string())?;
            let wrong = |error: &dyn Display| format!("{}: {error}", input.metric);
            let runs = series_notation::value_runs(&input.values).map_err(|error| wrong(&error))?;
            let listed = runs.iter().fold(0_usize, |sum, run| sum.saturating_add(run.count()));
            count = count.saturating_add(listed.min(observed));
            if count > SAMPLES_MAX {
                return Err(format!("the series have more than {SAMPLES_MAX} samples"));
            }
            let mut samples = Samples {
                next_ms: test.start_ms,
                interval_ms: test.interval_ms,
                remaining: observed,
                samples: Vec::new(),
            };
            runs.iter().try_for_each(|run| samples.add(run)).map_err(|error| wrong(&error))?;
            series.insert(Labels::from_pairs(labels), samples.samples.into_iter().peekable());
        }
        Ok(Self(series.into_iter().collect()))
    }

    /// Stores what there is until `at_ms`.
    pub(super) fn store(&mut self, at_ms: TimestampMs, storage: &mut TestStorage) {
        for (labels, samples) in &mut self.0 {
            while let Some((timestamp_ms, value)) = samples.next_if(|(t, _)| *t <= at_ms) {
                storage.append(labels, timestamp_ms, value);
            }
        }
    }
}

impl Samples {
    fn add(&mut self, run: &ValueRun<'_>) -> Result<(), String> {
        let count = run.count().min(self.remaining);
        self.remaining -= count;
        match *run {
            ValueRun::Missing { .. } => (0..count).for_each(|_| self.push(None)),
            ValueRun::Numbers { first, step, .. } => {
                numbers(first, step, count).for_each(|it| self.push(Some(Value::Number(it))));
            }
            ValueRun::Histograms { first, step, .. } => {
                self.add_histograms(first, step, count)?;
            }
        }
        Ok(())
    }

    fn add_histograms(
        &mut self,
        first: &str,
        step: Option<HistogramStep<'_>>,
        count: usize,
    ) -> Result<(), String> {
        let parsed = |text: &str| text.parse::<Histogram>().map_err(|error| error.to_string());
        let mut current = Arc::new(parsed(first)?);
        let step = step.map(|step| Ok::<_, String>((parsed(step.literal)?, step.is_subtracted)));
        let step = step.transpose()?;
        for i in 0..count {
            if let Some((step, is_subtracted)) = step.as_ref().filter(|_| i > 0) {
                let current = Arc::make_mut(&mut current);
                let combined = if *is_subtracted { current.sub(step) } else { current.add(step) };
                combined.map_err(|error| error.to_string())?;
            }
            self.push(Some(Value::Histogram(Arc::clone(&current))));
        }
        Ok(())
    }

    fn push(&mut self, value: Option<Value>) {
        self.samples.extend(value.map(|value| (self.next_ms, value)));
        self.next_ms = self.next_ms.saturating_add(self.interval_ms);
    }
}
