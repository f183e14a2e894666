//! Old graphs have lines: on days whose rollups are cut by windows, the kernels get these rollups whole, and widen the windows
//! to them. This module tells the kernels which days these are, reads the adjacent rollups, and reports it in the answer.
//!
//! With `resolution_mode=strict` nothing is widened, and windows get [`super::shares`] of rollups. A function that needs
//! samples still gets the rollups, to weigh and count the samples that have expired.
//!
//! A request for samples has no window to widen. It gets [estimated samples](model::Rollup::estimated_samples) instead, unless it
//! is strict.

use std::collections::BTreeMap;

use ::archive::select::{Stretch, TierDays};
use cluster::client::reads::ResolutionMode;
use model::time::format_duration;
use model::{Day, Tier, TimeRange, TimestampMs};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, SampleTime, StoredPart, Window};
use promql::source::DownsampledRange;

use super::cover::Cover;

/// Is appended to the info about thinned samples, whose beginning is part of the protocol between nodes.
const ESTIMATES: &str = "; the samples between them are estimates that keep the minimum, the maximum and a counter's increase";

/// The same for a function that weighs rollups.
const WEIGHTS: &str =
    "; the samples between them are estimated from the count, the average and the extremes";

/// The days on which the windows of a fragment are widened.
#[derive(Debug, Clone)]
pub(super) struct Widening {
    /// Whole days, ascending, each with the tier that is read.
    days: Vec<Stretch>,
    /// The days whose rollups a function gets without widening, in the same form.
    strict_days: Vec<Stretch>,
    mode: ResolutionMode,
    /// Whether samples are estimated between the first and the last one of each rollup.
    pub(super) estimates_samples: bool,
}

impl Widening {
    pub(super) fn new(mode: ResolutionMode, fragment: &Fragment, cover: &Cover) -> Self {
        // Rollups have no start timestamps.
        let is_exempt = mode == ResolutionMode::Strict
            || fragment.window.sends_samples()
            || matches!(fragment.window, Window::Time { of: SampleTime::Start, .. });
        let days = if is_exempt { vec![] } else { cover.approximate_days.clone() };
        let estimates_samples = mode != ResolutionMode::Strict
            && matches!(
                fragment.window,
                Window::Samples { .. } | Window::Stored { part: StoredPart::Page(_), .. }
            );
        let is_strict = mode == ResolutionMode::Strict && is_function_of_samples(fragment);
        let strict_days = if is_strict { cover.approximate_days.clone() } else { vec![] };
        Self { days, strict_days, mode, estimates_samples }
    }

    /// The days for the kernels, which search them at every step; empty if these get no whole rollups.
    pub(super) fn ranges(&self) -> Vec<DownsampledRange> {
        let continues = |day: &Stretch, next: &Stretch| {
            day.tier == next.tier && day.range.end_ms + 1 == next.range.start_ms
        };
        let widens = !self.days.is_empty();
        let range = |days: &[Stretch]| {
            let range = TimeRange::new(days[0].range.start_ms, days.last()?.range.end_ms);
            Some(DownsampledRange { range, resolution_ms: days[0].tier.resolution_ms()?, widens })
        };
        let days = if widens { &self.days } else { &self.strict_days };
        days.chunk_by(continues).filter_map(range).collect()
    }

    /// The rollups next to those of `cover` that are longer than `width_ms`, as far as they end before `until_ms`. They
    /// show whether a series continues where a window falls between two of its samples.
    pub(super) fn adjacent(
        &self,
        cover: &Cover,
        days: &TierDays,
        width_ms: i64,
        until_ms: TimestampMs,
    ) -> Vec<Stretch> {
        let is_widened = |t: TimestampMs| {
            let resolution_ms = tier_at(&self.days, t).and_then(Tier::resolution_ms);
            resolution_ms.is_some_and(|resolution_ms| resolution_ms > width_ms)
        };
        let beside = cover.stretches.iter().flat_map(|Stretch { range, .. }| {
            let before = is_widened(range.start_ms).then(|| range.start_ms - 1);
            before.into_iter().chain(is_widened(range.end_ms).then(|| range.end_ms + 1))
        });
        let rollup_at = |t: TimestampMs| {
            let finest = || Tier::ALL.into_iter().find(|tier| days.has(*tier, Day::of(t)));
            let tier = tier_at(&self.days, t).or_else(finest)?;
            let resolution_ms = tier.resolution_ms()?;
            let end_ms = t + (-t).rem_euclid(resolution_ms);
            let range = TimeRange::new(end_ms - resolution_ms + 1, end_ms);
            (end_ms < until_ms).then_some(Stretch { tier, range })
        };
        let unread = beside.filter(|t| tier_at(&cover.stretches, *t).is_none());
        let mut adjacent: Vec<Stretch> = unread.filter_map(rollup_at).collect();
        adjacent.dedup();
        adjacent
    }

    /// What the answer to `fragment` says about the precision of `cover`: one info for each tier that was widened to.
    pub(super) fn annotations(&self, fragment: &Fragment, cover: &Cover) -> Vec<Annotation> {
        let span = fragment.selector.span;
        let others =
            cover.later_annotation(span).into_iter().chain(cover.estimate_annotation(span));
        if self.days.is_empty() {
            let mut info = cover.annotation(span);
            if let Some(info) = info.as_mut().filter(|_| self.estimates_samples) {
                info.text.push_str(ESTIMATES);
            }
            if let Some(info) = info
                .as_mut()
                .filter(|_| weighs_rollups(&fragment.window) && !self.strict_days.is_empty())
            {
                info.text.push_str(WEIGHTS);
            }
            return info.into_iter().chain(others).collect();
        }
        let newest: BTreeMap<Tier, TimestampMs> =
            self.days.iter().map(|days| (days.tier, days.range.end_ms)).collect();
        let info = |(tier, end_ms): (Tier, TimestampMs)| {
            let before = Day::of(end_ms + 1);
            let text = self.text(&fragment.window, tier, before);
            Annotation::downsampled(span, text, before.previous(), false)
        };
        newest.into_iter().map(info).chain(others).collect()
    }

    fn text(&self, window: &Window, tier: Tier, before: Day) -> String {
        let (name, width_ms) = (tier.name(), window.width_ms());
        // In this mode, finer data may still exist.
        let is = if self.mode == ResolutionMode::Fast { "was read" } else { "is" };
        let text = format!(
            "Data before {before} {is} downsampled to {name}, so these values are approximate."
        );
        if tier.resolution_ms().is_none_or(|resolution_ms| resolution_ms <= width_ms) {
            return text;
        }
        let kind = if matches!(window, Window::Range { .. }) { "range" } else { "lookback" };
        format!("{text} The {} {kind} was widened to {name}.", format_duration(width_ms))
    }
}

/// Whether `fragment` is a range function that cannot be computed from rollups alone.
pub(crate) fn is_function_of_samples(fragment: &Fragment) -> bool {
    matches!(fragment.window, Window::Range { .. })
        && fragment.rolls_up().is_none_or(|needs| needs.distributions)
}

/// Whether `window` is a function that weighs rollups by their counts.
pub(super) const fn weighs_rollups(window: &Window) -> bool {
    matches!(window, Window::Range { function, .. } if function.weighs_rollups())
}

/// The tier of the one among ascending `stretches` that contains `t`.
fn tier_at(stretches: &[Stretch], t: TimestampMs) -> Option<Tier> {
    let found = stretches.get(stretches.partition_point(|stretch| stretch.range.end_ms < t));
    found.filter(|stretch| stretch.range.contains(t)).map(|stretch| stretch.tier)
}
