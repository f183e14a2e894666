//! Native histograms whose buckets lie in one vector for each series, so that no sample needs an allocation.

use model::chunk::histogram::Columns;

use super::HistogramSamples;

/// The room for numbers that is kept for reuse, apart from that of one series: 1 MiB.
const SPARE_NUMBERS_MAX: usize = 1 << 17;

/// The native histograms of some series of a [`SampleBlock`](super::SampleBlock), instead of its `histograms`.
#[derive(Debug, Default, Clone)]
pub struct FlatHistograms {
    /// The positions of these series in the block, ascending.
    positions: Vec<usize>,
    /// Their histograms, and then buffers for reuse.
    series: Vec<Columns>,
    samples: usize,
}

impl FlatHistograms {
    /// Takes the histograms of the series at `position`, and leaves empty columns in their place.
    pub(super) fn push(&mut self, position: usize, columns: &mut Columns) {
        if self.series.len() == self.positions.len() {
            self.series.push(Columns::default());
        }
        self.samples += columns.len();
        std::mem::swap(&mut self.series[self.positions.len()], columns);
        self.positions.push(position);
        columns.clear();
    }

    /// The histograms of the series at `position`, if they are here.
    #[inline]
    pub(crate) fn of(&self, position: usize) -> Option<&Columns> {
        self.positions.binary_search(&position).ok().map(|i| &self.series[i])
    }

    pub(super) const fn samples(&self) -> usize {
        self.samples
    }

    pub(super) fn bytes(&self) -> usize {
        self.series[..self.positions.len()].iter().map(Columns::bytes).sum()
    }

    pub(super) fn clear(&mut self) {
        self.positions.clear();
        self.samples = 0;
        // A long series can leave its buffer at any position, where the query is not charged for it.
        let others = self.series.iter().skip(1).map(|it| it.numbers.capacity());
        if others.sum::<usize>() > SPARE_NUMBERS_MAX {
            self.series.truncate(1);
        }
    }
}

impl HistogramSamples<'_> {
    /// Appends copies of the samples to `columns`.
    pub fn append_to(&self, columns: &mut Columns) {
        for (i, (t, value)) in self.timestamps_ms.iter().zip(self.values).enumerate() {
            columns.push(*t, self.starts_ms.get(i).copied(), value);
        }
    }
}
