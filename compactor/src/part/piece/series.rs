//! One series of an imported day: validates it, and adds it to what the tiers have.

use std::sync::Arc;

use archive::digest::Bits;
use archive::imports::{Overlap, PieceManifest, coarsen, roll_up};
use archive::raw::{DayBuffer, DetailedRollups, Floats, HistogramRollups, Histograms, Table};
use model::histogram::ResetHint;
use model::rollup::{DetailedRollup, HistogramRollup, SampleRollup};
use model::{Day, Histogram, Rollup, Tier, TimeRange, TimestampMs};

use crate::day_rollups::{ROLLED_TIERS, RollUp};

/// A table of samples, with what differs between numbers and histograms.
pub(in crate::part) trait Kind: Table<Value: Bits> {
    type Rollup: Bits + SampleRollup<Sample = Self::Value> + Send + Sync;
    type Rollups: Table<Value = Self::Rollup>;

    /// Rolls up a series without distributions.
    const PLAIN: RollUp<Self::Rollup, Self::Value>;

    fn lacks_distribution(rollup: &Self::Rollup) -> bool;

    /// Forgets what a value says about the previous sample.
    fn detach(value: &mut Self::Value);

    /// Forgets that no reset precedes a value, because deleted samples may have had one. Returns whether it has changed.
    fn allow_reset(_value: &mut Self::Value) -> bool {
        false
    }

    /// The same for the first sample of a rollup.
    fn allow_reset_before(_rollup: &mut Self::Rollup) -> bool {
        false
    }
}

impl Kind for Floats {
    type Rollup = DetailedRollup;
    type Rollups = DetailedRollups;

    const PLAIN: RollUp<DetailedRollup, f64> = |t, values| Rollup::of_samples(t, values).into();

    fn lacks_distribution(rollup: &DetailedRollup) -> bool {
        rollup.count() > 0 && rollup.distribution.is_none()
    }

    fn detach(_: &mut f64) {}
}

impl Kind for Histograms {
    type Rollup = HistogramRollup;
    type Rollups = HistogramRollups;

    const PLAIN: RollUp<HistogramRollup, Arc<Histogram>> = HistogramRollup::of_samples;

    fn lacks_distribution(_: &HistogramRollup) -> bool {
        false
    }

    fn allow_reset(value: &mut Arc<Histogram>) -> bool {
        let changes = value.hint == ResetHint::NotReset;
        if changes {
            Self::detach(value);
        }
        changes
    }

    fn allow_reset_before(rollup: &mut HistogramRollup) -> bool {
        // Files store a single sample only once.
        if rollup.count == 1 {
            Self::allow_reset(&mut rollup.last);
            if let Some(sum) = &mut rollup.sum {
                Self::allow_reset(sum);
            }
        }
        Self::allow_reset(&mut rollup.first)
    }

    fn detach(value: &mut Arc<Histogram>) {
        if matches!(value.hint, ResetHint::Reset | ResetHint::NotReset) {
            Arc::make_mut(value).hint = ResetHint::Unknown;
        }
    }
}

/// The current series. Buffers are reused.
pub(super) struct SeriesTiers<K: Kind> {
    pub(super) samples: DayBuffer<K::Value>,
    /// As [`ROLLED_TIERS`].
    pub(super) rollups: [DayBuffer<K::Rollup>; 3],
    /// The piece has either these or `imported_rollups`.
    pub(super) imported_samples: DayBuffer<K::Value>,
    pub(super) imported_rollups: DayBuffer<K::Rollup>,
    candidates: DayBuffer<K::Rollup>,
    joined: DayBuffer<K::Value>,
    taken: Vec<usize>,
}

impl<K: Kind> SeriesTiers<K> {
    pub(super) fn new() -> Self {
        let (samples, rollups, imported_samples, imported_rollups, candidates, joined, taken) =
            Default::default();
        Self { samples, rollups, imported_samples, imported_rollups, candidates, joined, taken }
    }

    pub(super) const fn is_imported(&self) -> bool {
        !(self.imported_samples.values.is_empty() && self.imported_rollups.values.is_empty())
    }

    /// The finest tier of rollups that has the series.
    pub(super) fn finest_rollups(&self) -> Option<Tier> {
        self.rollups.iter().position(|it| !it.values.is_empty()).map(|at| ROLLED_TIERS[at])
    }

    /// Whether the imported values may have a sample in `range`.
    pub(super) fn imports_into(&self, range: TimeRange) -> bool {
        let mut rollups = self
            .imported_rollups
            .values
            .iter()
            .filter(|it| it.count() > 0)
            .map(SampleRollup::times_ms);
        self.imported_samples.timestamps_ms.iter().any(|t| range.contains(*t))
            || rollups.any(|(first_ms, last_ms)| range.overlaps(TimeRange::new(first_ms, last_ms)))
    }

    /// Checks the imported values.
    pub(super) fn check(&self, manifest: &PieceManifest) -> Result<(), &'static str> {
        let (samples, rollups) = (self.imported_samples.samples(), self.imported_rollups.samples());
        for times in [samples.timestamps_ms, rollups.timestamps_ms] {
            if !times.is_sorted_by(|one, next| one < next) {
                return Err("its timestamps do not ascend");
            }
            if times.first().into_iter().chain(times.last()).any(|t| Day::of(*t) != manifest.day) {
                return Err("it has samples of another day");
            }
        }
        let width_ms = manifest.tier.resolution_ms().unwrap_or(1);
        let mut newest_ms = samples.timestamps_ms.last().copied();
        for (end_ms, rollup) in rollups.timestamps_ms.iter().zip(rollups.values) {
            let times = (rollup.count() > 0).then(|| rollup.times_ms());
            if end_ms % width_ms != 0
                || times.is_some_and(|(first_ms, _)| first_ms <= end_ms - width_ms)
            {
                return Err("a rollup does not fit a window of its tier");
            }
            newest_ms = newest_ms.max(times.map(|(_, last_ms)| last_ms));
        }
        if newest_ms > manifest.newest_ms {
            return Err("it has newer samples than the manifest states");
        }
        K::check(samples).and_then(|()| K::Rollups::check(rollups))
    }

    /// Adds imported samples to raw, where `preferred_ms` has gaps. Returns how many were dropped.
    pub(super) fn fill_samples(&mut self, overlap: Overlap, preferred_ms: &[TimestampMs]) -> u64 {
        let Self { samples, imported_samples: imported, joined, taken, .. } = self;
        if preferred_ms.is_empty() && samples.values.is_empty() {
            std::mem::swap(samples, imported);
            return 0;
        }
        overlap.select(preferred_ms, &imported.timestamps_ms, taken);
        let mut dropped: u64 = imported.values.iter().map(Bits::live).sum();
        joined.clear();
        let mut append = |from: &DayBuffer<K::Value>, start: usize, end: usize| {
            let at = joined.values.len();
            joined.append(from.samples().slice(start, end));
            if at + start > 0 {
                joined.values.get_mut(at).into_iter().for_each(K::detach);
            }
        };
        let (mut copied, mut rest) = (0, taken.as_slice());
        while let [start, ..] = *rest {
            let before =
                samples.timestamps_ms.partition_point(|t| *t < imported.timestamps_ms[start]);
            let next_ms = samples.timestamps_ms.get(before).copied().unwrap_or(TimestampMs::MAX);
            let run = rest.iter().zip(start..);
            let count = run
                .take_while(|(at, expected)| {
                    **at == *expected && imported.timestamps_ms[**at] <= next_ms
                })
                .count();
            append(samples, copied, before);
            append(imported, start, start + count);
            dropped -= imported.values[start..start + count].iter().map(Bits::live).sum::<u64>();
            (copied, rest) = (before, &rest[count..]);
        }
        append(samples, copied, samples.values.len());
        std::mem::swap(samples, joined);
        dropped
    }

    /// Adds what is imported to the rollups of `tier`. Returns how many samples were dropped.
    pub(super) fn fill_rollups(
        &mut self,
        overlap: Overlap,
        tier: Tier,
        of: RollUp<K::Rollup, K::Value>,
    ) -> u64 {
        match self.imported_rollups.values.is_empty() {
            true => roll_up(self.imported_samples.samples(), of, tier, &mut self.candidates),
            false => coarsen(self.imported_rollups.samples(), tier, &mut self.candidates),
        }
        let all: u64 = self.candidates.values.iter().map(Bits::live).sum();
        all - overlap.add_rollups(&mut self.rollups[tier as usize - 1], self.candidates.samples())
    }

    /// Computes all tiers that are coarser than `finest`.
    pub(super) fn derive(&mut self, finest: Tier, of: RollUp<K::Rollup, K::Value>) {
        for (at, tier) in ROLLED_TIERS.into_iter().enumerate().filter(|(_, tier)| *tier > finest) {
            let (finer, rest) = self.rollups.split_at_mut(at);
            match finer.last() {
                Some(finer) => coarsen(finer.samples(), tier, &mut rest[0]),
                None => roll_up(self.samples.samples(), of, tier, &mut rest[0]),
            }
        }
    }
}
