//! Merges the downsampled windows of Thanos' stores with the raw samples of all inputs, one series at a time.
//!
//! ```text
//!  1h       [─────][─────][─────][─────]
//!  5m              [][][]   [][][][][][]          each tier: of all replicas, the fuller window
//!  raw                           ···············  deduplicated
//!  result   [─────][][][][─────] ···············  the finest data, unless a coarser window has much more
//! ```
//!
//! The kernels get the result as they get the archive's tiers, and widen their ranges to the windows in the same way.
//!
//! Invariant: no time counts twice. A series whose raw samples are complete gets exactly the result of these.

mod choice;

use std::collections::BTreeMap;

use cluster::client::reads::{ResolutionMode, SourceResolution};
use model::rollup::{CutGrid, HistogramRollup, Rollup};
use model::time::format_duration;
use model::{Day, Tier, TimeRange, TimestampMs};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, RangeFunction, RollupNeeds, SampleTime, Window};
use promql::source::{DownsampledRange, SampleBlock, SeriesSamples};
use sources::{DownsampledSeries, FetchedSeries, SourceError};

use self::choice::{TIERS, Windows};
use crate::storage::archive::{Thinned, is_function_of_samples, merge};

/// Merges the windows of one fragment's series. Its buffers are reused.
pub(super) struct WindowMerge<'a> {
    fragment: &'a Fragment,
    /// Whether the kernels widen their ranges to windows.
    widens: bool,
    /// Whether the kernels get whole windows: to widen their ranges, or to weigh and count samples.
    passes_windows: bool,
    decoded: DownsampledSeries,
    floats: Windows<Rollup>,
    histograms: Windows<HistogramRollup>,
    /// The latest `until` of the inputs that have windows of the current series.
    until_ms: TimestampMs,
    thinned: Thinned,
    /// The times of the windows that were appended last, ascending.
    ranges: Vec<DownsampledRange>,
    /// The newest time that each tier was used for.
    newest_ms: BTreeMap<Tier, TimestampMs>,
}

/// The coarsest tier of Thanos that may stand for finer data.
///
/// Its windows are not exact: they exclude their end, and their first values are estimates. So they replace samples only on
/// request: with `max_source_resolution` for aligned aggregates, and with `resolution_mode=fast` for nearly aligned ranges. The
/// number of steps does not matter, which lets the result cache compute some of them.
pub(crate) fn coarsest_tier(fragment: &Fragment, resolution: SourceResolution) -> Tier {
    use RangeFunction as F;
    if resolution.mode != ResolutionMode::Fast && resolution.coarsest > Tier::OneHour {
        return Tier::Raw;
    }
    let Some(RollupNeeds { cuts, distributions: false }) = fragment.rolls_up() else {
        return Tier::Raw;
    };
    let is_aggregate = matches!(
        fragment.window,
        Window::Range {
            function: F::Rate
                | F::Increase
                | F::SumOverTime
                | F::AvgOverTime
                | F::CountOverTime
                | F::MinOverTime
                | F::MaxOverTime
                | F::PresentOverTime,
            ..
        }
    );
    // An instant query has a step of 1 ms.
    let step_ms = if cuts.step_ms > 1 { cuts.step_ms } else { 0 };
    let tolerance_ms = match resolution.mode {
        ResolutionMode::Fast if step_ms > 0 => step_ms / 5,
        ResolutionMode::Fast => fragment.window.width_ms() / 100,
        ResolutionMode::Exact | ResolutionMode::Strict => 0,
    };
    let fits = |tier: &Tier| {
        let width_ms = tier.resolution_ms().unwrap_or(1);
        let is_aligned =
            [cuts.first_ms, step_ms, cuts.width_ms].iter().all(|ms| ms % width_ms == 0);
        let is_close = is_aggregate && is_aligned && cuts.width_ms >= 2 * width_ms;
        *tier <= resolution.coarsest && (is_close || width_ms / 2 <= tolerance_ms)
    };
    [Tier::OneHour, Tier::FiveMinutes].into_iter().find(fits).unwrap_or(Tier::Raw)
}

impl<'a> WindowMerge<'a> {
    pub(super) fn new(fragment: &'a Fragment, mode: ResolutionMode) -> Self {
        let is_exempt = mode == ResolutionMode::Strict
            || fragment.window.sends_samples()
            || matches!(fragment.window, Window::Time { of: SampleTime::Start, .. });
        Self {
            fragment,
            widens: !is_exempt,
            passes_windows: !is_exempt || is_function_of_samples(fragment),
            decoded: DownsampledSeries::default(),
            floats: Windows::default(),
            histograms: Windows::default(),
            until_ms: TimestampMs::MIN,
            thinned: Thinned::default(),
            ranges: vec![],
            newest_ms: BTreeMap::new(),
        }
    }

    /// Starts another series.
    pub(super) fn clear(&mut self) {
        self.floats.clear();
        self.histograms.clear();
        self.ranges.clear();
        self.until_ms = TimestampMs::MIN;
    }

    /// Adds the windows of a replica that start up to `until_ms`. An earlier replica wins a tie.
    pub(super) fn add(
        &mut self,
        fetched: &FetchedSeries,
        row: usize,
        until_ms: TimestampMs,
    ) -> Result<(), SourceError> {
        self.until_ms = self.until_ms.max(until_ms);
        for (position, tier) in TIERS.into_iter().enumerate() {
            fetched.decode_windows(row, tier, &mut self.decoded)?;
            self.floats.add(position, &mut self.decoded.rolled, until_ms);
            self.histograms.add(position, &mut self.decoded.histograms, until_ms);
        }
        Ok(())
    }

    /// Appends the series with its raw `samples`, without closing it. Returns `false`, and appends nothing, if it needs no
    /// window.
    pub(super) fn append(&mut self, samples: SeriesSamples<'_>, block: &mut SampleBlock) -> bool {
        let (needs, raw) = (self.fragment.needs(), samples.histograms);
        self.floats.choose(samples.timestamps_ms, samples.values, needs, self.until_ms);
        self.histograms.choose(raw.timestamps_ms, raw.values, needs, self.until_ms);
        self.note_ranges(needs);
        if self.ranges.is_empty() {
            return false;
        }
        match self.fragment.rolls_up() {
            Some(RollupNeeds { cuts, distributions: false }) => {
                self.append_rollups(merge::within(samples, needs), &cuts, block);
            }
            _ => self.append_samples(merge::within(samples, needs), needs, block),
        }
        true
    }

    /// Where the kernels get whole windows of the series that was appended last.
    pub(super) fn downsampled(&self) -> &[DownsampledRange] {
        if self.passes_windows { &self.ranges } else { &[] }
    }

    /// One info for each tier that was used since the last call.
    pub(super) fn take_annotations(&mut self) -> Vec<Annotation> {
        let window = &self.fragment.window;
        let info = |(tier, newest_ms): (Tier, TimestampMs)| {
            let (name, until, width_ms) = (tier.name(), Day::of(newest_ms), window.width_ms());
            let mut text = format!(
                "Data up to {until} was read from a source that has downsampled it to {name}, so these values are \
                 approximate: timestamps, individual values, changes and resets are estimates."
            );
            if self.widens && tier.resolution_ms() > Some(width_ms) {
                let kind =
                    if matches!(window, Window::Range { .. }) { "range" } else { "lookback" };
                text +=
                    &format!(" The {} {kind} was widened to {name}.", format_duration(width_ms));
            }
            Annotation::downsampled(self.fragment.selector.span, text, until, false)
        };
        std::mem::take(&mut self.newest_ms).into_iter().map(info).collect()
    }

    fn note_ranges(&mut self, needs: TimeRange) {
        let mut spans: Vec<_> = self.floats.spans().chain(self.histograms.spans()).collect();
        spans.sort_by_key(|(_, range)| range.start_ms);
        for (tier, mut range) in spans {
            if range.overlaps(needs) {
                let newest_ms = self.newest_ms.entry(tier).or_insert(TimestampMs::MIN);
                *newest_ms = range.end_ms.min(needs.end_ms).max(*newest_ms);
            }
            let resolution_ms = tier.resolution_ms().unwrap_or(1);
            if let Some(last) = self.ranges.last_mut() {
                // Floats and histograms can have windows at the same time.
                range.start_ms = range.start_ms.max(last.range.end_ms + 1);
                if last.resolution_ms == resolution_ms && range.start_ms == last.range.end_ms + 1 {
                    last.range.end_ms = last.range.end_ms.max(range.end_ms);
                    continue;
                }
            }
            if !range.is_empty() {
                self.ranges.push(DownsampledRange { range, resolution_ms, widens: self.widens });
            }
        }
    }

    /// The kernels take either samples or rollups of a series, so the samples are rolled up.
    fn append_rollups(&self, samples: SeriesSamples<'_>, cuts: &CutGrid, block: &mut SampleBlock) {
        let (raw, widens) = (samples.histograms, self.widens);
        let floats = self.floats.rolled(samples.timestamps_ms, samples.values, cuts, widens);
        block.rollups.extend(&floats);
        let histograms = self.histograms.rolled(raw.timestamps_ms, raw.values, cuts, widens);
        block.histogram_rollups.extend(&histograms);
    }

    /// For a function that needs samples, each window also gives its first and its last one.
    fn append_samples(
        &mut self,
        samples: SeriesSamples<'_>,
        needs: TimeRange,
        block: &mut SampleBlock,
    ) {
        self.thinned.clear();
        for (end_ms, rollup) in self.floats.chosen() {
            self.thinned.push(end_ms, rollup, vec![], needs);
            if self.passes_windows {
                block.rollups.push(end_ms, *rollup);
            }
        }
        for (end_ms, rollup) in self.histograms.chosen() {
            self.thinned.push_histograms(end_ms, rollup, vec![], needs);
            if self.passes_windows {
                block.histogram_rollups.push(end_ms, rollup.clone());
            }
        }
        let (thinned, mut parts, mut start_ms) = (self.thinned.samples(), vec![], TimestampMs::MIN);
        for DownsampledRange { range, .. } in &self.ranges {
            parts.push(merge::within(samples, TimeRange::new(start_ms, range.start_ms - 1)));
            parts.push(merge::within(thinned, *range));
            start_ms = range.end_ms + 1;
        }
        parts.push(merge::within(samples, TimeRange::new(start_ms, TimestampMs::MAX)));
        merge::append(&parts, block);
    }
}

#[cfg(test)]
mod tests;
