//! Which samples of a series' day stand in which row.
//!
//! Nearly always all stand in one, as they are. Staleness markers leave, since they have a column of their own, and
//! histograms of another layout have another row.

use std::ops::Range;

use model::TimestampMs;

use super::day::{DayBuffer, DaySamples};
use super::table::SampleTable;

/// The most numbers of a row, so that nobody has to hold more to read one. Samples of a day come to that with 12 a
/// second; a further row of the series holds the rest.
pub(super) const ROW_NUMBERS_MAX: usize = 1 << 20;

/// Divides days into rows; buffers are kept.
#[derive(Debug)]
pub(super) struct RowDivider<V> {
    /// Samples row by row, if they do not come that way.
    sorted: DayBuffer<V>,
    stale_ms: Vec<TimestampMs>,
    stale_starts_ms: Vec<TimestampMs>,
    /// For each sample that is no marker, the number of its layout, and its place.
    layouts: Vec<(usize, usize)>,
}

/// A day in the order of its rows.
#[derive(Debug)]
pub(super) struct DividedDay<'a, V> {
    /// Samples, layout by layout, without staleness markers.
    pub(super) samples: DaySamples<'a, V>,
    /// When the markers were.
    pub(super) stale_ms: &'a [TimestampMs],
    /// As [`DaySamples::starts_ms`], of the markers.
    pub(super) stale_starts_ms: &'a [TimestampMs],
}

impl<V> Default for RowDivider<V> {
    fn default() -> Self {
        Self {
            sorted: DayBuffer::default(),
            stale_ms: Vec::new(),
            stale_starts_ms: Vec::new(),
            layouts: Vec::new(),
        }
    }
}

impl<V: Clone> RowDivider<V> {
    /// Takes the markers out, and brings the rest into the order of rows.
    pub(super) fn sort<'a, T: SampleTable<Value = V>>(
        &'a mut self,
        samples: DaySamples<'a, V>,
    ) -> DividedDay<'a, V> {
        self.stale_ms.clear();
        self.stale_starts_ms.clear();
        let is_one_row = |first| {
            samples.values.iter().all(|value| !T::is_stale(value) && T::is_alike(first, value))
        };
        if samples.values.first().is_none_or(is_one_row) {
            return DividedDay { samples, stale_ms: &[], stale_starts_ms: &[] };
        }
        self.layouts.clear();
        // The first sample of each layout.
        let mut firsts: Vec<usize> = Vec::new();
        for (at, value) in samples.values.iter().enumerate() {
            if T::is_stale(value) {
                self.stale_ms.push(samples.timestamps_ms[at]);
                self.stale_starts_ms.extend(samples.starts_ms.get(at));
                continue;
            }
            let is_alike = |first: &usize| T::is_alike(&samples.values[*first], value);
            let layout = firsts.iter().rposition(is_alike).unwrap_or_else(|| {
                firsts.push(at);
                firsts.len() - 1
            });
            self.layouts.push((layout, at));
        }
        self.layouts.sort_unstable();
        self.sorted.gather(samples, self.layouts.iter().map(|(_, at)| *at));
        let Self { sorted, stale_ms, stale_starts_ms, .. } = self;
        DividedDay { samples: sorted.samples(), stale_ms, stale_starts_ms }
    }
}

/// The rows of samples that stand in their order; one without samples, if there are none.
pub(super) fn divide<T: SampleTable>(values: &[T::Value]) -> impl Iterator<Item = Range<usize>> {
    let mut start = Some(0);
    std::iter::from_fn(move || {
        let first = start?;
        let rest = &values[first..];
        let samples = rest.first().map_or(0, |value| {
            let samples_max = (ROW_NUMBERS_MAX / T::numbers(value)).max(1);
            rest.iter().take(samples_max).take_while(|other| T::is_alike(value, other)).count()
        });
        let end = first + samples;
        start = (end < values.len()).then_some(end);
        Some(first..end)
    })
}
