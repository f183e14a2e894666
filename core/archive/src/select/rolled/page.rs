//! The rollups that were read of some series.

use model::rollup::{HistogramRollup, RolledHistograms, RolledValues, SampleRollup};
use model::{Rollup, Tier};

use super::super::rows::RowPart;
use super::super::samples::PartSamples;
use super::cached::CachedPart;
use super::edges::{FinerSeries, RollUp};
use super::{RolledSelection, sort};

/// What the tiers have of some series, which is taken series by series.
#[derive(Debug)]
pub struct RolledPage<R = Rollup> {
    pub(super) series: std::vec::IntoIter<u32>,
    pub(super) parts: Vec<RowPart<PartRollups<R>>>,
    pub(super) selection: RolledSelection,
    pub(super) roll_up: RollUp<R, f64>,
    /// Whether distributions are wanted, which need all samples of an edge decoded.
    pub(super) is_detailed: bool,
}

/// Rollups of one series after the other.
#[derive(Debug)]
pub(super) enum PartRollups<R> {
    Numbers(FlatRollups<R>),
    Cached(CachedPart),
    Histograms(FlatRollups<HistogramRollup>),
    /// For the edges of deletes.
    EdgeSamples(PartSamples),
    /// The same, of a tier.
    EdgeRollups(Tier, Box<Self>),
}

#[derive(Debug)]
pub(super) struct FlatRollups<R> {
    pub(super) all: RolledValues<R>,
    /// Where those of each series end.
    pub(super) ends: Vec<usize>,
}

impl<R: SampleRollup<Sample = f64> + From<Rollup>> RolledPage<R> {
    /// Appends the rollups of the next series to others, in time order. `false` if no series is left.
    pub fn take(
        &mut self,
        numbers: &mut RolledValues<R>,
        histograms: &mut RolledHistograms,
    ) -> bool {
        let Some(next) = self.series.next() else { return false };
        let starts = (numbers.rollups.len(), histograms.rollups.len());
        for part in self.parts.iter_mut().take_while(|part| !part.found.is_edge()) {
            if let Some(place) = part.take(next) {
                part.found.append_to(place, numbers, histograms, starts);
            }
        }
        sort(numbers, starts.0);
        sort(histograms, starts.1);
        self.apply_deletes(next, numbers, histograms, starts);
        true
    }

    fn apply_deletes(
        &mut self,
        series: u32,
        numbers: &mut RolledValues<R>,
        histograms: &mut RolledHistograms,
        starts: (usize, usize),
    ) {
        let RolledSelection { rows, edges: Some(edges), needed, .. } = &self.selection else {
            return;
        };
        let Some(deleted) = rows.selected.deleted(series) else { return };
        let mut finer = FinerSeries::<R>::default();
        for part in self.parts.iter_mut().skip_while(|part| !part.found.is_edge()) {
            match (part.take(series), &mut part.found) {
                (Some(place), PartRollups::EdgeSamples(PartSamples::Numbers(all)))
                    if !self.is_detailed =>
                {
                    let mut packed = CachedPart::new(
                        vec![all[place].clone()],
                        &edges.remaining(deleted),
                        needed,
                    );
                    packed.append_to(0, finer.numbers.rollups.entry(Tier::Raw).or_default(), 0);
                }
                (Some(place), PartRollups::EdgeSamples(samples)) => {
                    finer.add_samples(samples, place, edges);
                }
                (Some(place), PartRollups::EdgeRollups(tier, rollups)) => {
                    let numbers = finer.numbers.rollups.entry(*tier).or_default();
                    let histograms = finer.histograms.rollups.entry(*tier).or_default();
                    rollups.append_to(place, numbers, histograms, (0, 0));
                }
                _ => {}
            }
        }
        finer.finish(deleted);
        edges.filter(numbers, starts.0, deleted, &finer.numbers, self.roll_up);
        edges.filter(histograms, starts.1, deleted, &finer.histograms, |_, t, values| {
            HistogramRollup::of_samples(t, values)
        });
    }
}

impl<R: SampleRollup> RolledPage<R> {
    /// How many series are left.
    #[must_use]
    pub fn series_left(&self) -> usize {
        self.series.len()
    }

    /// About how much memory it takes, if a rollup of numbers and one of histograms take so much beside their own size.
    pub fn bytes(
        &self,
        of_number: impl Fn(&R) -> usize,
        of_histogram: impl Fn(&HistogramRollup) -> usize,
    ) -> usize {
        self.parts.iter().map(|part| part.found.bytes(&of_number, &of_histogram)).sum()
    }

    pub(super) fn rollups(&self) -> usize {
        let rollups = |part: &RowPart<PartRollups<R>>| match &part.found {
            PartRollups::Numbers(rollups) => rollups.all.rollups.len(),
            PartRollups::Cached(rows) => rows.rollups(),
            PartRollups::Histograms(rollups) => rollups.all.rollups.len(),
            PartRollups::EdgeSamples(_) | PartRollups::EdgeRollups(..) => 0,
        };
        self.parts.iter().map(rollups).sum()
    }
}

impl<R: SampleRollup> PartRollups<R> {
    /// Such parts are the last ones of a page, as their row groups are in the selection.
    const fn is_edge(&self) -> bool {
        matches!(self, Self::EdgeSamples(_) | Self::EdgeRollups(..))
    }

    /// Appends the rollups of the series at `place`, whose earlier ones begin at `starts`.
    fn append_to(
        &mut self,
        place: usize,
        numbers: &mut RolledValues<R>,
        histograms: &mut RolledHistograms,
        starts: (usize, usize),
    ) where
        R: From<Rollup>,
    {
        match self {
            Self::Numbers(rollups) => rollups.append_to(place, numbers, starts.0),
            Self::Cached(rows) => rows.append_to(place, numbers, starts.0),
            Self::Histograms(rollups) => rollups.append_to(place, histograms, starts.1),
            Self::EdgeSamples(_) | Self::EdgeRollups(..) => {}
        }
    }

    fn bytes(
        &self,
        of_number: &impl Fn(&R) -> usize,
        of_histogram: &impl Fn(&HistogramRollup) -> usize,
    ) -> usize {
        match self {
            Self::Numbers(FlatRollups { all, .. }) => all.rollups.iter().map(of_number).sum(),
            Self::Cached(rows) => rows.memory_bytes(),
            Self::Histograms(FlatRollups { all, .. }) => all.rollups.iter().map(of_histogram).sum(),
            Self::EdgeSamples(samples) => samples.bytes(),
            Self::EdgeRollups(_, rollups) => rollups.bytes(of_number, of_histogram),
        }
    }
}

impl<R: SampleRollup> FlatRollups<R> {
    /// Appends those of one series to others, of which the series' own begin at `start`.
    fn append_to(&self, place: usize, series: &mut RolledValues<R>, start: usize) {
        let first = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        let mut places = first..self.ends[place];
        // Midnight may lie in a stretch of samples, which is one rollup.
        if !places.is_empty()
            && series.ends_ms[start..].last() == Some(&self.all.ends_ms[places.start])
        {
            series.push(self.all.ends_ms[places.start], &self.all.rollups[places.start]);
            places.start += 1;
        }
        series.ends_ms.extend_from_slice(&self.all.ends_ms[places.clone()]);
        series.rollups.extend_from_slice(&self.all.rollups[places]);
    }
}
