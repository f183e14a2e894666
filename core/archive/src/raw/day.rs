//! The samples of one series and day, column by column.

use std::sync::Arc;

use model::chunk::histogram::Columns;
use model::{Histogram, TimestampMs};

/// Samples of one series, ascending and each time once.
#[derive(Debug)]
pub struct DaySamples<'a, V> {
    /// Milliseconds.
    pub timestamps_ms: &'a [TimestampMs],
    /// Values, staleness markers among them.
    pub values: &'a [V],
    /// Since when each sample has been counted, in milliseconds, 0 where that is not known; empty when it is known of
    /// none.
    pub starts_ms: &'a [TimestampMs],
}

/// The same, to be filled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayBuffer<V> {
    /// As [`DaySamples::timestamps_ms`].
    pub timestamps_ms: Vec<TimestampMs>,
    /// As [`DaySamples::values`].
    pub values: Vec<V>,
    /// As [`DaySamples::starts_ms`].
    pub starts_ms: Vec<TimestampMs>,
}

impl<V> Clone for DaySamples<'_, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for DaySamples<'_, V> {}

impl<V> DaySamples<'_, V> {
    /// Samples at the places from `start` to before `end`.
    #[must_use]
    pub fn slice(&self, start: usize, end: usize) -> Self {
        let starts_ms = self.starts_ms.get(start..end).unwrap_or_default();
        Self {
            timestamps_ms: &self.timestamps_ms[start..end],
            values: &self.values[start..end],
            starts_ms,
        }
    }

    /// Whether there are as many times as values, and each is later than the one before.
    pub(super) fn is_in_order(&self) -> bool {
        let is_whole = self.starts_ms.is_empty() || self.starts_ms.len() == self.values.len();
        is_whole
            && self.timestamps_ms.len() == self.values.len()
            && self.timestamps_ms.is_sorted_by(|a, b| a < b)
    }
}

impl<V> Default for DayBuffer<V> {
    fn default() -> Self {
        Self { timestamps_ms: Vec::new(), values: Vec::new(), starts_ms: Vec::new() }
    }
}

impl From<&Columns> for DayBuffer<Arc<Histogram>> {
    fn from(columns: &Columns) -> Self {
        let value = |i: usize| {
            let mut value = Histogram::default();
            columns.get(i, &mut value);
            Arc::new(value)
        };
        let starts_ms = match columns.starts_ms.iter().any(Option::is_some) {
            true => columns.starts_ms.iter().map(|start_ms| start_ms.unwrap_or(0)).collect(),
            false => Vec::new(),
        };
        let values = (0..columns.len()).map(value).collect();
        Self { timestamps_ms: columns.timestamps_ms.clone(), values, starts_ms }
    }
}

impl<V: Clone> DayBuffer<V> {
    /// The samples.
    #[must_use]
    pub fn samples(&self) -> DaySamples<'_, V> {
        let Self { timestamps_ms, values, starts_ms } = self;
        DaySamples { timestamps_ms, values, starts_ms }
    }

    /// Forgets the samples and keeps the memory.
    pub fn clear(&mut self) {
        self.timestamps_ms.clear();
        self.values.clear();
        self.starts_ms.clear();
    }

    /// Takes the samples at `places`, in that order.
    pub(super) fn gather(
        &mut self,
        samples: DaySamples<'_, V>,
        places: impl Iterator<Item = usize> + Clone,
    ) {
        self.clear();
        self.timestamps_ms.extend(places.clone().map(|at| samples.timestamps_ms[at]));
        self.values.extend(places.clone().map(|at| samples.values[at].clone()));
        if !samples.starts_ms.is_empty() {
            self.starts_ms.extend(places.map(|at| samples.starts_ms[at]));
        }
    }

    /// Adds the start timestamps of the newest samples: of all, or none where nothing is known.
    pub(super) fn put_starts(&mut self, starts_ms: &[TimestampMs]) {
        if !starts_ms.is_empty() {
            self.starts_ms.resize(self.values.len() - starts_ms.len(), 0);
            self.starts_ms.extend_from_slice(starts_ms);
        } else if !self.starts_ms.is_empty() {
            self.starts_ms.resize(self.values.len(), 0);
        }
    }

    /// Adds samples that are later.
    pub fn append(&mut self, samples: DaySamples<'_, V>) {
        self.timestamps_ms.extend_from_slice(samples.timestamps_ms);
        self.values.extend_from_slice(samples.values);
        self.put_starts(samples.starts_ms);
    }

    /// Removes the samples from `start` on, and returns them.
    #[must_use]
    pub fn split_off(&mut self, start: usize) -> Self {
        Self {
            timestamps_ms: self.timestamps_ms.split_off(start),
            values: self.values.split_off(start),
            starts_ms: self.starts_ms.split_off(start.min(self.starts_ms.len())),
        }
    }

    /// Brings samples that several rows gave into the order of time.
    pub fn sort(&mut self) {
        if self.timestamps_ms.is_sorted() {
            return;
        }
        let mut places: Vec<usize> = (0..self.values.len()).collect();
        // Stable, which merges runs that ascend by themselves in one pass.
        places.sort_by_key(|at| self.timestamps_ms[*at]);
        let mut sorted = Self::default();
        sorted.gather(self.samples(), places.into_iter());
        *self = sorted;
    }
}
