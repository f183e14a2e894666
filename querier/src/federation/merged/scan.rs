//! The merged series of all inputs, as the kernels read them. Only one series is decoded at a time.

use std::mem::swap;
use std::sync::Arc;

use ::archive::raw::sort_key;
use arrow_array::RecordBatch;
use cluster::client::reads::ResolutionMode;
use model::{Failure, FailureKind, Labels, TimeRange, TimestampMs};
use promql::fragment::Fragment;
use promql::grid::Grid;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::{Roster, SharedRoster, labels_bytes, series_index};
use promql::source::{
    DownsampledRange, SampleBlock, SampleScan, SampleSource, Selection, SeriesSamples,
};
use promql::tile::{SamplesView, TileView};
use sources::FetchedSeries;

use super::dedup::{Deduplicator, Fallback, is_gapless};
use super::windows::WindowMerge;
use crate::query::failure::cut_off;
use crate::storage::archive::{BLOCK_SAMPLES_MAX, LocalRuntime, merge};

/// A series of up to this size is charged only after it is decoded.
const UNCHECKED_BYTES_MAX: usize = 1 << 20;

/// Windows are held when they are decoded, merged, chosen and rolled up with the samples.
const WINDOW_COPIES: usize = 4;

/// The series of one input.
pub(super) struct InputSeries {
    pub(super) batches: Vec<Batch>,
    pub(super) replica_labels: Vec<String>,
    pub(super) until_ms: Option<TimestampMs>,
    /// Is charged for the batches.
    pub(super) _charged: Arc<LocalRuntime>,
}

/// Series that have arrived together.
pub(super) struct Batch {
    /// Of each row.
    pub(super) labels: Vec<Labels>,
    pub(super) samples: BatchSamples,
}

/// The rows of a [`Batch`].
pub(super) enum BatchSamples {
    /// The fragment reads no samples.
    None,
    /// From an endpoint.
    Fetched(Box<FetchedSeries>),
    /// A cluster's stored samples.
    Stored(RecordBatch),
    /// Values at steps, which are read as samples.
    Steps(RecordBatch, Grid),
}

/// Inputs in order of preference. Their series are selected already.
pub(super) struct MergedSamples<'a> {
    pub(super) inputs: &'a [InputSeries],
    pub(super) fragment: &'a Fragment,
    pub(super) mode: ResolutionMode,
    pub(super) rt: &'a dyn OperatorRuntime,
}

/// What one batch has of a series.
#[derive(Clone, Copy)]
struct Replica<'a> {
    /// The position of its labels without the replica labels; after sorting, in the roster.
    series: usize,
    input: usize,
    batch: &'a Batch,
    row: usize,
}

struct MergedScan<'a> {
    source: &'a MergedSamples<'a>,
    range: TimeRange,
    roster: SharedRoster,
    /// By series, then in order of preference.
    replicas: Vec<Replica<'a>>,
    next: usize,
    buffers: SeriesBuffers,
    windows: WindowMerge<'a>,
    /// What is charged for the windows of the largest series so far.
    window_bytes: usize,
}

/// Blocks of one series each, which are reused.
#[derive(Default)]
struct SeriesBuffers {
    /// The replicas so far.
    merged: SampleBlock,
    other: SampleBlock,
    spare: SampleBlock,
    deduplicator: Deduplicator,
    charged_bytes: usize,
}

impl InputSeries {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.iter().all(|batch| batch.labels.is_empty())
    }
}

impl Batch {
    /// A tile of `fragment`, which has no aggregation.
    pub(super) fn of_tile(
        fragment: &Fragment,
        roster: &Roster,
        tile: &RecordBatch,
    ) -> Result<Self, Failure> {
        let grid = fragment.grid;
        let (series, samples) = match fragment.window.sends_samples() {
            true => (SamplesView::new(tile)?.series(), BatchSamples::Stored(tile.clone())),
            false => {
                (TileView::new(tile, grid.steps)?.series(), BatchSamples::Steps(tile.clone(), grid))
            }
        };
        let labels = series.iter().map(|series| roster.series.get(*series as usize).cloned());
        Ok(Self { labels: labels.collect::<Option<_>>().ok_or_else(cut_off)?, samples })
    }
}

impl<'a> Replica<'a> {
    /// With the replica labels.
    fn labels(&self) -> &'a Labels {
        &self.batch.labels[self.row]
    }

    /// Its response, if it is from an endpoint.
    const fn fetched(&self) -> Option<&'a FetchedSeries> {
        match &self.batch.samples {
            BatchSamples::Fetched(fetched) => Some(fetched),
            BatchSamples::None | BatchSamples::Stored(_) | BatchSamples::Steps(..) => None,
        }
    }

    fn window_bytes(&self) -> usize {
        self.fetched().map_or(0, |fetched| fetched.window_bytes(self.row))
    }

    /// Whether it is scraped at most about as often as `preferred`.
    fn is_as_sparse_as(&self, preferred: SeriesSamples<'_>) -> bool {
        let bytes = size_of_val(preferred.timestamps_ms) + size_of_val(preferred.values);
        self.fetched().is_some_and(|fetched| fetched.decoded_bytes(self.row) <= bytes * 3 / 2)
    }

    /// Makes it the only series of `block`.
    fn read(&self, block: &mut SampleBlock, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        let row = self.row;
        block.clear();
        match &self.batch.samples {
            BatchSamples::None => {}
            BatchSamples::Fetched(fetched) => {
                // Chunks can expand to many times their size, so check first that there is room.
                let bytes = fetched.decoded_bytes(row);
                if bytes > UNCHECKED_BYTES_MAX {
                    rt.reserve(bytes)?;
                    rt.release(bytes);
                }
                fetched.decode(row, block);
            }
            BatchSamples::Stored(tile) => {
                let view = SamplesView::new(tile)?;
                let (timestamps_ms, values) = view.samples(row);
                block.timestamps_ms.extend_from_slice(timestamps_ms);
                block.values.extend_from_slice(values);
                block.starts_ms.extend_from_slice(view.starts(row));
                block.histograms.starts_ms.extend_from_slice(view.histogram_starts(row));
                for (t, value) in view.histograms(row)? {
                    block.histograms.timestamps_ms.push(t);
                    block.histograms.values.push(Arc::new(value));
                }
            }
            BatchSamples::Steps(tile, grid) => {
                let (view, mut histograms) = (TileView::new(tile, grid.steps)?, vec![]);
                for (step, value) in view.numbers(row).present() {
                    block.timestamps_ms.push(grid.at(step));
                    block.values.push(value);
                }
                view.histograms(row, &mut histograms)?;
                for histogram in histograms {
                    block.histograms.timestamps_ms.push(grid.at(histogram.step as usize));
                    block.histograms.values.push(histogram.value);
                }
            }
        }
        block.close_series(0);
        Ok(())
    }
}

impl SampleSource for MergedSamples<'_> {
    fn select(&self, selection: &Selection<'_>) -> Result<Box<dyn SampleScan + '_>, OpError> {
        let (mut shown, mut replicas, mut meter) = (vec![], vec![], Meter::new(self.rt));
        for (input, InputSeries { batches, replica_labels, .. }) in self.inputs.iter().enumerate() {
            for batch in batches {
                for (row, labels) in batch.labels.iter().enumerate() {
                    meter.series(labels_bytes(labels) + size_of::<Replica<'_>>())?;
                    replicas.push(Replica { series: shown.len(), input, batch, row });
                    shown.push(without_replica_labels(labels, replica_labels));
                }
            }
        }
        // In the archive's order, which the join with newer steps expects. Replicas of an input are preferred by name.
        let keys: Vec<_> = shown.iter().map(sort_key).collect();
        meter.charge(size_of_val(keys.as_slice()))?;
        meter.sort_by(&mut replicas, |a, b| {
            let order = keys[a.series].cmp(&keys[b.series]);
            order.then(a.input.cmp(&b.input)).then_with(|| a.labels().cmp(b.labels()))
        })?;
        meter.refund(size_of_val(keys.as_slice()));
        drop(keys);
        meter.finish()?;
        let mut series: Vec<Labels> = vec![];
        for replica in &mut replicas {
            if series.last() != Some(&shown[replica.series]) {
                series.push(shown[replica.series].clone());
            }
            replica.series = series.len() - 1;
        }
        Ok(Box::new(MergedScan {
            source: self,
            range: selection.range,
            roster: Roster::shared(series),
            replicas,
            next: 0,
            buffers: SeriesBuffers::default(),
            windows: WindowMerge::new(self.fragment, self.mode),
            window_bytes: 0,
        }))
    }
}

impl SampleScan for MergedScan<'_> {
    fn roster(&self) -> SharedRoster {
        SharedRoster::clone(&self.roster)
    }

    fn downsampled(&self) -> &[DownsampledRange] {
        self.windows.downsampled()
    }

    /// A series with windows gets a block of its own, because each is downsampled at other times.
    fn next(&mut self, samples_hint: usize, block: &mut SampleBlock) -> Result<bool, OpError> {
        block.clear();
        self.windows.clear();
        for replicas in self.replicas[self.next..].chunk_by(|a, b| a.series == b.series) {
            let bytes = WINDOW_COPIES * replicas.iter().map(Replica::window_bytes).sum::<usize>();
            let has_windows = bytes > 0;
            if has_windows && !block.series.is_empty() {
                break;
            }
            if bytes > self.window_bytes {
                self.source.rt.reserve(bytes - self.window_bytes)?;
                self.window_bytes = bytes;
            }
            if has_windows {
                self.source.add_windows(replicas, &mut self.windows)?;
            }
            let samples = self.buffers.merge(replicas, self.source, self.range)?;
            if !(has_windows && self.windows.append(samples, block)) {
                merge::append_run(merge::within(samples, self.range), false, block);
            }
            block.close_series(series_index(replicas[0].series));
            self.next += replicas.len();
            if has_windows
                || block.len() + block.series.len() >= samples_hint.min(BLOCK_SAMPLES_MAX)
            {
                break;
            }
        }
        if block.series.is_empty() {
            self.windows.take_annotations().into_iter().for_each(|it| self.source.rt.annotate(it));
        }
        Ok(!block.series.is_empty())
    }
}

impl MergedSamples<'_> {
    fn add_windows(
        &self,
        replicas: &[Replica<'_>],
        windows: &mut WindowMerge<'_>,
    ) -> Result<(), OpError> {
        for replica in replicas.iter().filter(|replica| replica.window_bytes() > 0) {
            let Some(fetched) = replica.fetched() else { continue };
            let until_ms = self.inputs[replica.input].until_ms.unwrap_or(TimestampMs::MAX);
            windows.add(fetched, replica.row, until_ms).map_err(|error| {
                let text = format!("a source has sent too much of {}: {error}", replica.labels());
                OpError::new(FailureKind::Unavailable, "err-varve-source-failed", text)
            })?;
        }
        Ok(())
    }
}

impl SeriesBuffers {
    /// The samples of one series. Only those in `range` have to be complete.
    fn merge(
        &mut self,
        replicas: &[Replica<'_>],
        source: &MergedSamples<'_>,
        range: TimeRange,
    ) -> Result<SeriesSamples<'_>, OpError> {
        let until_ms = |replica: &Replica<'_>| source.inputs[replica.input].until_ms;
        let first = &replicas[0];
        first.read(&mut self.merged, source.rt)?;
        self.charge(source.rt)?;
        let mut usable =
            TimeRange::new(TimestampMs::MIN, until_ms(first).unwrap_or(TimestampMs::MAX));
        for (previous, replica) in replicas.iter().zip(&replicas[1..]) {
            let preferred = merge::within(self.merged.series_samples(0), usable);
            // The second server of an HA pair rarely has anything to add, and then is not decoded.
            let is_peer = replica.input == first.input && replica.labels() != first.labels();
            if is_peer && replica.is_as_sparse_as(preferred) && is_gapless(preferred, range) {
                continue;
            }
            replica.read(&mut self.other, source.rt)?;
            let samples = self.other.series_samples(0);
            let is_history = until_ms(replica).is_some() && replica.input != previous.input;
            // Single samples do not show whether two scrapers ran at the same time.
            let is_same_replica =
                replica.labels() == first.labels() && self.merged.len().min(self.other.len()) > 1;
            self.spare.clear();
            if matches!(replica.batch.samples, BatchSamples::Steps(..)) {
                merge::append(&[preferred, samples], &mut self.spare);
            } else {
                let until_ms = until_ms(replica).unwrap_or(TimestampMs::MAX);
                let other =
                    Fallback { samples, until_ms, may_be_cut: is_history || is_same_replica };
                self.deduplicator.append(preferred, other, &mut self.spare);
            }
            self.spare.close_series(0);
            swap(&mut self.merged, &mut self.spare);
            usable = TimeRange::ALL;
            self.charge(source.rt)?;
            source.rt.check()?;
        }
        Ok(merge::within(self.merged.series_samples(0), usable))
    }

    /// Charges the query for the largest series so far.
    fn charge(&mut self, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        let bytes = self.merged.bytes() + self.other.bytes() + self.spare.bytes();
        if bytes > self.charged_bytes {
            rt.reserve(bytes - self.charged_bytes)?;
            self.charged_bytes = bytes;
        }
        Ok(())
    }
}

pub(super) fn without_replica_labels(labels: &Labels, replica_labels: &[String]) -> Labels {
    if replica_labels.is_empty() {
        return labels.clone();
    }
    labels.retain_raw(|name| replica_labels.iter().all(|label| label.as_bytes() != name))
}
