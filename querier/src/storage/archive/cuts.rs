//! Divides the stretches of a cover at the cuts of a query: the instants at which its windows begin and end.
//!
//! ```text
//!  cuts                          │  │                          │  │
//!  rollups     ──)──)──)──)──)──)───)──)──)──)──)──)──)──)──)─)───)
//!  stretches   ─────────────────)───)─────────────────────────)───)      a rollup that contains a cut stands alone
//! ```
//!
//! No window can tell the rollups of such a stretch apart, so the archive may return them as one.

use ::archive::select::Stretch;
use model::rollup::CutGrid;
use model::{Tier, TimeRange, TimestampMs};

/// The end of the last window.
pub(super) fn last_end_ms(cuts: &CutGrid) -> TimestampMs {
    let steps = i64::try_from(cuts.steps.saturating_sub(1)).unwrap_or(i64::MAX);
    cuts.first_ms.saturating_add(cuts.step_ms.saturating_mul(steps))
}

/// The ascending instants in `range` that are `before_ms` before the end of a window.
pub(super) fn before_ends(
    cuts: &CutGrid,
    before_ms: i64,
    range: TimeRange,
) -> impl Iterator<Item = TimestampMs> + use<> {
    let moved = CutGrid { first_ms: cuts.first_ms.saturating_sub(before_ms), width_ms: 0, ..*cuts };
    let last_ms = last_end_ms(&moved).min(range.end_ms);
    let step_ms = moved.step_ms.max(1);
    std::iter::successors(moved.next(range.start_ms), move |t| t.checked_add(step_ms))
        .take_while(move |t| *t <= last_ms)
}

/// Divides the stretches of the tiers up to `coarsest`, so that a cut lies inside one only if that is a single rollup.
pub(super) fn divide(stretches: &[Stretch], cuts: &CutGrid, coarsest: Tier) -> Vec<Stretch> {
    let mut divided = Vec::new();
    for Stretch { tier, range } in stretches.iter().copied() {
        let mut start_ms = range.start_ms;
        let mut end_at = |end_ms: TimestampMs| {
            if start_ms <= end_ms {
                divided.push(Stretch { tier, range: TimeRange::new(start_ms, end_ms) });
                start_ms = end_ms.saturating_add(1);
            }
        };
        for cut_ms in cuts_in(cuts, range).take_while(|_| tier <= coarsest) {
            let resolution_ms = tier.resolution_ms().unwrap_or(1);
            let inside_ms = cut_ms.rem_euclid(resolution_ms);
            end_at(cut_ms - inside_ms);
            if inside_ms > 0 {
                end_at(cut_ms - inside_ms + resolution_ms);
            }
        }
        end_at(range.end_ms);
    }
    divided
}

/// The ascending cuts in `range`.
fn cuts_in(cuts: &CutGrid, range: TimeRange) -> impl Iterator<Item = TimestampMs> + use<> {
    let mut starts = before_ends(cuts, cuts.width_ms, range).peekable();
    let mut ends = before_ends(cuts, 0, range).peekable();
    std::iter::from_fn(move || {
        let next_ms = *starts.peek().into_iter().chain(ends.peek()).min()?;
        starts.next_if_eq(&next_ms);
        ends.next_if_eq(&next_ms);
        Some(next_ms)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    const MINUTE_MS: i64 = 60_000;

    #[test]
    fn only_a_single_rollup_contains_a_cut() {
        let hour_ms = 60 * MINUTE_MS;
        let cuts =
            CutGrid { first_ms: hour_ms, step_ms: hour_ms, steps: 3, width_ms: 61 * MINUTE_MS };
        for (tier, expected) in [
            (Tier::Raw, &[59, 60, 119, 120, 180][..]),
            (Tier::FiveMinutes, &[55, 60, 115, 120, 180]),
            (Tier::OneHour, &[180]),
        ] {
            let whole = Stretch { tier, range: TimeRange::new(1, 3 * hour_ms) };
            let divided = divide(&[whole], &cuts, Tier::FiveMinutes);
            let ends: Vec<i64> = divided.iter().map(|it| it.range.end_ms / MINUTE_MS).collect();
            assert_eq!(ends, expected, "{tier:?}");
            assert!(divided.is_sorted_by(|a, b| a.range.end_ms + 1 == b.range.start_ms));
        }
    }

    proptest! {
        #[test]
        fn the_cuts_of_a_range_are_those_of_the_grid(
            first_ms in -50..50_i64,
            step_ms in 0..9_i64,
            steps in 1..20_usize,
            width_ms in 0..30_i64,
            start_ms in -99..99_i64,
        ) {
            let cuts = CutGrid { first_ms, step_ms, steps, width_ms };
            let range = TimeRange::new(start_ms, start_ms + 40);
            let expected = (start_ms..=range.end_ms).filter(|t| cuts.next(*t) == Some(*t));
            prop_assert_eq!(cuts_in(&cuts, range).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        }
    }
}
