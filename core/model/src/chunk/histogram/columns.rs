//! Builds, joins and reorders [`Columns`] that do not come from a chunk.

use super::Columns;
use crate::histogram::Histogram;
use crate::time::TimestampMs;

/// The bytes of a sample apart from its numbers: time, start, sum, hint, layout and position.
const SAMPLE_BYTES: usize = 45;

impl Columns {
    /// Appends a sample, which may be a stale marker.
    pub fn push(
        &mut self,
        timestamp_ms: TimestampMs,
        start_ms: Option<TimestampMs>,
        value: &Histogram,
    ) {
        self.timestamps_ms.push(timestamp_ms);
        self.starts_ms.push(start_ms);
        self.sums.push(value.sum);
        self.hints.push(value.hint);
        self.first_number.push(self.numbers.len());
        if !value.is_stale() {
            let is_alike = |it: &Histogram| value.has_spans_of(it) && value.has_resolution_of(it);
            if !self.layouts.last().is_some_and(is_alike) {
                self.layouts.push(value.clone());
            }
            self.numbers.extend([value.count, value.zero_count]);
            self.numbers.extend_from_slice(&value.positive.counts);
            self.numbers.extend_from_slice(&value.negative.counts);
        }
        self.layout_idx.push(index(self.layouts.len().saturating_sub(1)));
    }

    /// Appends all samples of `other`.
    pub fn append(&mut self, other: &Self) {
        let (layouts, numbers) = (index(self.layouts.len()), self.numbers.len());
        self.timestamps_ms.extend_from_slice(&other.timestamps_ms);
        self.starts_ms.extend_from_slice(&other.starts_ms);
        self.sums.extend_from_slice(&other.sums);
        self.hints.extend_from_slice(&other.hints);
        self.layout_idx.extend(other.layout_idx.iter().map(|idx| idx.saturating_add(layouts)));
        self.layouts.extend_from_slice(&other.layouts);
        self.first_number.extend(other.first_number.iter().map(|first| first + numbers));
        self.numbers.extend_from_slice(&other.numbers);
    }

    /// Keeps the samples at `positions`, in that order. Layouts and numbers stay where they are.
    pub fn keep(&mut self, positions: &[usize]) {
        fn pick<T: Copy>(column: &mut Vec<T>, positions: &[usize]) {
            *column = positions.iter().map(|position| column[*position]).collect();
        }
        pick(&mut self.timestamps_ms, positions);
        pick(&mut self.starts_ms, positions);
        pick(&mut self.sums, positions);
        pick(&mut self.hints, positions);
        pick(&mut self.layout_idx, positions);
        pick(&mut self.first_number, positions);
    }

    /// Sorts the samples by time. Those with equal timestamps keep their order.
    pub fn sort(&mut self) {
        if !self.timestamps_ms.is_sorted() {
            let mut positions: Vec<usize> = (0..self.len()).collect();
            positions.sort_by_key(|position| self.timestamps_ms[*position]);
            self.keep(&positions);
        }
    }

    /// About how much memory the samples take, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let buckets =
            self.layouts.iter().map(|it| it.positive.counts.len() + it.negative.counts.len());
        self.len() * SAMPLE_BYTES
            + size_of_val(self.layouts.as_slice())
            + (self.numbers.len() + buckets.sum::<usize>()) * size_of::<f64>()
    }
}

fn index(layout: usize) -> u32 {
    u32::try_from(layout).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_and_sorted_columns_return_their_samples() {
        let samples = [
            "{{count:1 sum:1 buckets:[1]}}",
            "{{count:3 sum:2 buckets:[1 2]}}",
            "{{count:4 sum:3 buckets:[4]}}",
            "{{schema:1 count:5 sum:4 n_buckets:[5]}}",
        ]
        .map(|text| text.parse::<Histogram>().unwrap());
        let (mut columns, mut other) = (Columns::default(), Columns::default());
        for (t, value) in (0..).zip(&samples) {
            let part = if t % 2 == 0 { &mut columns } else { &mut other };
            part.push(t, Some(-t), value);
        }
        columns.append(&other);
        columns.sort();
        assert_eq!(columns.starts_ms, [0, -1, -2, -3].map(Some));
        assert_eq!(columns.layouts.len(), 3);
        let mut found = Histogram::default();
        for (i, expected) in samples.iter().enumerate() {
            assert!(columns.get(i, &mut found));
            assert_eq!(&found, expected);
        }
    }
}
