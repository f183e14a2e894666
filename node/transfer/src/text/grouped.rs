//! Groups the samples of interleaved lines by series, in bounded memory, and predicts the series of the next line.
//!
//! A file has one series after another, or one scrape after another. In both, a series is usually followed by the same one as
//! last time. A correct prediction replaces parsing and hashing with one comparison.

use std::collections::HashMap;
use std::rc::Rc;

use archive::raw::DaySamples;
use model::{Labels, Sample, TimestampMs};

use crate::source::{InputError, SeriesSink};

const SAMPLES_MAX: usize = 2 << 20;
const SERIES_BYTES_MAX: usize = 128 << 20;

/// The estimated memory of a series, without its labels and samples.
const SERIES_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct Grouped {
    indexes: HashMap<Rc<[u8]>, usize>,
    series: Vec<Series>,
    /// The series of the last line.
    current: usize,
    samples: usize,
    series_bytes: usize,
}

struct Series {
    text: Rc<[u8]>,
    labels: Labels,
    successor: usize,
    timestamps_ms: Vec<TimestampMs>,
    values: Vec<f64>,
}

impl Grouped {
    /// The index and text of the likely next series.
    #[inline]
    pub(super) fn predicted(&self) -> Option<(usize, &[u8])> {
        let index = self.series.get(self.current)?.successor;
        Some((index, &self.series[index].text))
    }

    /// The index of a series that was not predicted. `labels` is called if it is new.
    pub(super) fn index<E>(
        &mut self,
        text: &[u8],
        labels: impl FnOnce() -> Result<Labels, E>,
    ) -> Result<usize, E> {
        let index = self.indexes.get(text).copied().unwrap_or(self.series.len());
        if index == self.series.len() {
            let (labels, text) = (labels()?, Rc::<[u8]>::from(text));
            self.series_bytes += SERIES_BYTES + 2 * text.len();
            self.indexes.insert(Rc::clone(&text), index);
            self.series.push(Series {
                text,
                labels,
                successor: index,
                timestamps_ms: vec![],
                values: vec![],
            });
        }
        self.series[self.current].successor = index;
        Ok(index)
    }

    pub(super) fn text(&self, index: usize) -> &[u8] {
        &self.series[index].text
    }

    #[inline]
    pub(super) fn push(&mut self, index: usize, sample: Sample) {
        let series = &mut self.series[index];
        series.timestamps_ms.push(sample.timestamp_ms);
        series.values.push(sample.value);
        self.current = index;
        self.samples += 1;
    }

    #[inline]
    pub(super) const fn is_full(&self) -> bool {
        self.samples >= SAMPLES_MAX || self.series_bytes >= SERIES_BYTES_MAX
    }

    pub(super) fn flush(&mut self, sink: &mut dyn SeriesSink) -> Result<(), InputError> {
        for series in self.series.iter_mut().filter(|series| !series.values.is_empty()) {
            let (timestamps_ms, values) =
                (std::mem::take(&mut series.timestamps_ms), std::mem::take(&mut series.values));
            if sink.series(&series.labels)? {
                sink.floats(DaySamples {
                    timestamps_ms: &timestamps_ms,
                    values: &values,
                    starts_ms: &[],
                })?;
            }
        }
        self.samples = 0;
        if self.is_full() {
            *self = Self::default();
        }
        Ok(())
    }
}
