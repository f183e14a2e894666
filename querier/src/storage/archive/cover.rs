//! Chooses the tier that is read for each day.
//!
//! ```text
//!  windows      (────────────────────────]            begins and ends at any time
//!  archive   ┊ 5m  ┊ 1d  ┊ 1d  ┊ 1d  ┊ raw ┊         one tier for a day: the coarsest whose rollups no window cuts
//! ```
//!
//! A day of raw samples is one row of a file, so reading it for its first minutes costs as much as reading it whole. That
//! is why a day has one tier, and a long range few stretches, which makes few and large reads.
//!
//! Where the samples are no longer kept that finely, the finest tier that is left answers. Then windows cut its rollups.
//! They are widened ([`super::widening`]) or get shares ([`super::shares`]), and the answer reports it ([`Approximation`]).

use std::collections::BTreeSet;

use ::archive::select::{Stretch, TierDays};
use model::rollup::CutGrid;
use model::{Day, Tier, TimeRange, TimestampMs};
use promql::annotation::Annotation;
use promql::ast::Span;

use super::cuts::{before_ends, last_end_ms};

/// So many days at the end of a range tell whether tiers are of use for it.
const DAYS_LOOKED_AT: usize = 1_000;

/// The requirements of a fragment on the archive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand {
    /// The times that are read.
    pub(super) range: TimeRange,
    /// Where windows begin and end; `None` if samples are needed instead of rollups.
    pub(super) cuts: Option<CutGrid>,
    /// The coarsest tier that may stand for finer ones.
    pub(super) coarsest: Tier,
    /// Set if samples are wanted as long as there are some, and distributions after that.
    pub(super) spread: Option<Spread>,
    /// How far a window may begin and end beside a rollup. That is an approximation, too.
    pub(super) tolerance_ms: i64,
    /// Whether raw samples are read instead of 5m rollups, where a day has both.
    pub(super) prefers_samples: bool,
}

/// The property of a distribution that a function needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Spread {
    /// Exactly known.
    Variance,
    /// Known within 1 %.
    Quantiles,
}

/// The parts of the archive that answer.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Cover {
    /// In order of time. The gaps between them have no data, or no window reads them.
    pub(super) stretches: Vec<Stretch>,
    /// The whole days on which windows cut rollups or lack samples, ascending.
    pub(super) approximate_days: Vec<Stretch>,
    /// `None` if everything is exact.
    approximation: Option<Approximation>,
    /// The newest day after that one on which windows are widened to distributions.
    widened_later: Option<Approximation>,
    /// The newest day whose rollups are read and have estimated values.
    estimated: Option<Day>,
}

/// The reason why results are not exact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Approximation {
    /// The coarsest tier that causes it.
    tier: Tier,
    /// The newest day that it had to answer for.
    until: Day,
    loss: Loss,
}

/// The loss of precision, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    /// Quantiles come from sketches.
    Sketched,
    /// Windows get shares of rollups.
    Shared,
    /// Windows get all of the distributions that they touch.
    Widened,
    /// Samples are wanted, and few are left.
    Thinned,
}

impl Approximation {
    fn annotation(self, span: Span) -> Annotation {
        let Self { tier, until, loss } = self;
        let tier = tier.name();
        let text = match loss {
            Loss::Thinned => {
                format!("up to {until}, only the first and the last sample of each {tier} are left")
            }
            Loss::Sketched => format!(
                "up to {until}, quantiles come from sketches of each {tier}, and may be off by 1 %"
            ),
            Loss::Widened => format!(
                "Data up to {until} is downsampled to distributions of {tier}, so these values are approximate: ranges \
                 are widened to whole intervals."
            ),
            Loss::Shared => format!(
                "Data up to {until} is downsampled to {tier}, so these values are approximate: ranges that start or \
                 end within an interval are interpolated."
            ),
        };
        Annotation::downsampled(span, text, until, loss == Loss::Thinned)
    }
}

impl Cover {
    /// The best that the archive's `days` allow. On `late` days partitions have samples, too, which no rollup knows:
    /// they are joined with the finest tier.
    pub(super) fn new(demand: &Demand, days: &TierDays, late: &BTreeSet<Day>) -> Self {
        let mut cover = Self::default();
        if demand.range.is_empty() {
            return cover;
        }
        let asked = Day::of(demand.range.start_ms)..=Day::of(demand.range.end_ms);
        let all: BTreeSet<Day> = days.days().chain(late.iter().copied()).collect();
        for day in all.range(asked) {
            let mut tiers: Vec<Tier> =
                Tier::ALL.into_iter().filter(|tier| days.has(*tier, *day)).collect();
            if late.contains(day) {
                tiers.truncate(1);
            }
            let has_distributions = days.has_distributions(*day);
            let Some((tier, loss)) = demand.tier(*day, &tiers, has_distributions) else { continue };
            if let Some(loss) = loss {
                cover.note(Approximation { tier, until: *day, loss });
            }
            if tier != Tier::Raw && days.is_estimated(*day) {
                cover.estimated = Some(*day);
            }
            cover.add(demand, *day, tier);
        }
        cover
    }

    /// Until when windows may begin and end inside of rollups.
    pub(super) fn cut_until_ms(&self) -> TimestampMs {
        self.approximation.map_or(TimestampMs::MIN, |it| it.until.end_ms())
    }

    /// The info about the precision of the selector at `span`.
    pub(super) fn annotation(&self, span: Span) -> Option<Annotation> {
        Some(self.approximation?.annotation(span))
    }

    /// The info about widened distributions that follow thinned days, if there are any.
    pub(super) fn later_annotation(&self, span: Span) -> Option<Annotation> {
        Some(self.widened_later?.annotation(span))
    }

    /// The info about imported rollups for the selector at `span`, if some are read.
    pub(super) fn estimate_annotation(&self, span: Span) -> Option<Annotation> {
        let until = self.estimated?;
        let text = format!(
            "Some data up to {until} was imported from downsampled blocks, so its timestamps, individual values, \
             changes and resets are estimates."
        );
        Some(Annotation::downsampled(span, text, until, false))
    }

    /// The stretches in as few parts as possible.
    pub(super) fn parts(&self) -> Vec<Stretch> {
        let mut parts: Vec<Stretch> = vec![];
        for stretch in &self.stretches {
            match parts.last_mut().filter(|last| last.tier == stretch.tier) {
                Some(last) => last.range.end_ms = stretch.range.end_ms,
                None => parts.push(*stretch),
            }
        }
        parts
    }

    /// Records the greatest loss and its last day. Days are added in ascending order.
    fn note(&mut self, next: Approximation) {
        if matches!(next.loss, Loss::Shared | Loss::Thinned) {
            self.approximate_days.push(Stretch { tier: next.tier, range: next.until.range() });
        }
        let before = self.approximation.filter(|before| before.loss >= next.loss);
        if next.loss == Loss::Widened && before.is_some_and(|before| before.loss > next.loss) {
            self.widened_later = Some(next);
        }
        self.approximation = Some(match before {
            Some(before) if before.loss > next.loss => before,
            Some(before) => Approximation { tier: before.tier.max(next.tier), ..next },
            None => next,
        });
    }

    /// Adds the parts of a day that windows read.
    fn add(&mut self, demand: &Demand, day: Day, tier: Tier) {
        let start_ms = demand.range.start_ms.max(day.range().start_ms);
        let end_ms = demand.range.end_ms.min(day.end_ms());
        // Days with late samples are read in another way, so raw days stay apart if they may be rolled up.
        let is_apart = demand.cuts.is_some() && demand.spread.is_none() && tier == Tier::Raw;
        let Some(cuts) = demand.cuts.filter(|cuts| cuts.width_ms > 0) else {
            return self.push(tier, TimeRange::new(start_ms, end_ms), is_apart);
        };
        let mut add_windows = |first_end_ms: TimestampMs, last_end_ms: TimestampMs| {
            let first_ms = first_end_ms.saturating_sub(cuts.width_ms - 1);
            let range = TimeRange::new(start_ms.max(first_ms), end_ms.min(last_end_ms));
            if !range.is_empty() {
                self.push(tier, range, is_apart);
            }
        };
        if cuts.width_ms >= cuts.step_ms {
            return add_windows(cuts.first_ms, last_end_ms(&cuts));
        }
        let ends = TimeRange::new(start_ms, end_ms.saturating_add(cuts.width_ms));
        before_ends(&cuts, 0, ends).for_each(|t| add_windows(t, t));
    }

    /// Adds whole rollups, also where one lies across an end of `range`.
    fn push(&mut self, tier: Tier, range: TimeRange, is_apart: bool) {
        let resolution_ms = tier.resolution_ms().unwrap_or(1);
        let start_ms = range.start_ms - (range.start_ms - 1).rem_euclid(resolution_ms);
        let end_ms = range.end_ms + (-range.end_ms).rem_euclid(resolution_ms);
        match self.stretches.last_mut() {
            Some(last) if last.tier == tier && !is_apart && start_ms <= last.range.end_ms + 1 => {
                last.range.end_ms = end_ms;
            }
            _ => self.stretches.push(Stretch { tier, range: TimeRange::new(start_ms, end_ms) }),
        }
    }
}

impl Demand {
    /// Whether a tier may be of use, if it has all days.
    pub(super) fn may_use_tiers(&self) -> bool {
        let (first, last) = (Day::of(self.range.start_ms), Day::of(self.range.end_ms));
        let mut days = (first.0..=last.0).rev().map(Day).take(DAYS_LOOKED_AT);
        days.any(|day| self.tier(day, &Tier::ALL, true).is_some_and(|(tier, _)| tier != Tier::Raw))
    }

    /// Whether rollups would do, but windows cut those of an hour.
    pub(super) fn needs_fine_tiers(&self) -> bool {
        let Some(CutGrid { first_ms, step_ms, width_ms, .. }) = self.cuts else { return false };
        let hour_ms = Tier::OneHour.resolution_ms().unwrap_or(1);
        let is_aligned = [first_ms, step_ms, width_ms].iter().all(|ms| ms % hour_ms == 0);
        !is_aligned && self.spread.is_none() && !self.range.is_empty()
    }

    /// The tier for a day that `tiers` have, and what it lacks, if anything.
    fn tier(
        &self,
        day: Day,
        tiers: &[Tier],
        has_distributions: bool,
    ) -> Option<(Tier, Option<Loss>)> {
        let finest = *tiers.first()?;
        let needs_samples = finest == Tier::Raw || !has_distributions;
        let cuts = self.cuts.as_ref().filter(|_| self.spread.is_none() || !needs_samples);
        let Some(cuts) = cuts else {
            return Some((finest, (finest != Tier::Raw).then_some(Loss::Thinned)));
        };
        let skipped = (self.prefers_samples && finest == Tier::Raw).then_some(Tier::FiveMinutes);
        let mut allowed =
            tiers.iter().rev().filter(|tier| **tier <= self.coarsest && Some(**tier) != skipped);
        let fitting = allowed.find(|tier| fits(**tier, day, cuts, self.tolerance_ms));
        let tier = fitting.copied().unwrap_or(finest);
        let is_cut = !fits(tier, day, cuts, 0);
        let loss = match self.spread {
            None => is_cut.then_some(Loss::Shared),
            Some(_) if is_cut => Some(Loss::Widened),
            Some(spread) => (spread == Spread::Quantiles).then_some(Loss::Sketched),
        };
        Some((tier, loss))
    }
}

/// Whether every cut of a day is within `tolerance_ms` of the end of a tier's rollup.
fn fits(tier: Tier, day: Day, cuts: &CutGrid, tolerance_ms: i64) -> bool {
    let Some(resolution_ms) = tier.resolution_ms() else { return true };
    let is_near = |cut_ms: TimestampMs| {
        let inside_ms = cut_ms.rem_euclid(resolution_ms);
        inside_ms.min(resolution_ms - inside_ms) <= tolerance_ms
    };
    // With steps of whole rollups, all windows cut them at the same places.
    let checked = if cuts.step_ms % resolution_ms == 0 { 1 } else { usize::MAX };
    let fit = |before_ms| before_ends(cuts, before_ms, day.range()).take(checked).all(is_near);
    fit(0) && fit(cuts.width_ms)
}

#[cfg(test)]
mod tests;
