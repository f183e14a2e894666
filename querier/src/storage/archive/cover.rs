//! Which tier answers for which days.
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

/// So many days at the end of a range tell whether tiers are of use for it.
const DAYS_LOOKED_AT: usize = 1_000;

/// What is wanted of the archive.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand {
    /// When.
    pub(super) range: TimeRange,
    /// Where windows begin and end; `None` if samples are wanted, not what they come to.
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

/// What a function has to know of how values are spread.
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
    /// In order of time. What lies between them nobody has.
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

/// What is said of results that are not exact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Approximation {
    /// The coarsest tier to blame.
    tier: Tier,
    /// The newest day that it had to answer for.
    until: Day,
    loss: Loss,
}

/// What is missing, from little to much.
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

    /// What is reported to the user about the selector at `span`.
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

    /// Remembers what is worst, and how far that reaches. Days come in their order.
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

    /// Adds what windows look at of a day. Each cut ends a stretch of samples, since these are rolled up from one end to
    /// the other.
    fn add(&mut self, demand: &Demand, day: Day, tier: Tier) {
        let Demand { range, cuts, .. } = demand;
        let mut start_ms = range.start_ms.max(day.previous().end_ms().saturating_add(1));
        let day_end_ms = range.end_ms.min(day.end_ms());
        let is_cut = cuts.is_some() && demand.spread.is_none() && tier == Tier::Raw;
        while start_ms <= day_end_ms {
            let cut_ms = cuts.and_then(|cuts| cuts.next(start_ms)).unwrap_or(day_end_ms);
            let end_ms = cut_ms.min(day_end_ms);
            if cuts.is_none_or(|cuts| is_looked_at(&cuts, end_ms)) {
                self.push(tier, TimeRange::new(start_ms, end_ms), is_cut);
            }
            start_ms = end_ms.saturating_add(1);
        }
    }

    /// Adds whole rollups, also where one lies across an end of `range`.
    fn push(&mut self, tier: Tier, range: TimeRange, is_cut: bool) {
        let resolution_ms = tier.resolution_ms().unwrap_or(1);
        let start_ms = range.start_ms - (range.start_ms - 1).rem_euclid(resolution_ms);
        let end_ms = range.end_ms + (-range.end_ms).rem_euclid(resolution_ms);
        match self.stretches.last_mut() {
            Some(last) if last.tier == tier && !is_cut && start_ms <= last.range.end_ms + 1 => {
                last.range.end_ms = end_ms;
            }
            _ => self.stretches.push(Stretch { tier, range: TimeRange::new(start_ms, end_ms) }),
        }
    }
}

/// Whether a window looks at `t`, which ends a stretch without cuts.
fn is_looked_at(cuts: &CutGrid, t: TimestampMs) -> bool {
    let ends = CutGrid { width_ms: 0, ..*cuts };
    cuts.width_ms == 0
        || ends.next(t).is_some_and(|end_ms| end_ms.saturating_sub(cuts.width_ms) < t)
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
        let allowed =
            tiers.iter().rev().filter(|tier| **tier <= self.coarsest && Some(**tier) != skipped);
        let mut beside = allowed.map(|tier| (*tier, beside_ms(*tier, day, cuts)));
        let fitting = beside.find(|(_, beside_ms)| *beside_ms <= self.tolerance_ms);
        let (tier, beside_ms) = fitting.unwrap_or_else(|| (finest, beside_ms(finest, day, cuts)));
        let loss = match self.spread {
            None => (beside_ms > 0).then_some(Loss::Shared),
            Some(_) if beside_ms > 0 => Some(Loss::Widened),
            Some(spread) => (spread == Spread::Quantiles).then_some(Loss::Sketched),
        };
        Some((tier, loss))
    }
}

/// How far the cuts of a day are from the ends of a tier's rollups, at most.
fn beside_ms(tier: Tier, day: Day, cuts: &CutGrid) -> i64 {
    let Some(resolution_ms) = tier.resolution_ms() else { return 0 };
    let (mut most_ms, mut after_ms): (i64, TimestampMs) = (0, day.previous().end_ms());
    while let Some(cut_ms) = cuts.next(after_ms + 1).filter(|cut_ms| *cut_ms < day.end_ms()) {
        let behind_ms = cut_ms.rem_euclid(resolution_ms);
        most_ms = most_ms.max(behind_ms.min(resolution_ms - behind_ms));
        after_ms = cut_ms;
    }
    most_ms
}

#[cfg(test)]
mod tests;
