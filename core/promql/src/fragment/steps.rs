//! Runs of a fragment's steps, for a caller that needs only some of them from a source: because it has the others
//! from before, or because another source answers for them.
//!
//! What a fragment comes to at a step depends only on the samples that the step looks at, and on the scalars of that
//! step. So a fragment can be cut between any two steps, and each source be asked for those whose samples it has:
//!
//! ```text
//!  steps            0 1 2 3 4 5 6 7 8 9
//!  archive          ▓▓▓▓▓▓▓▓▓             steps_within(..=A)
//!  ingesters                  ▓▓▓▓▓▓▓     steps_within(A..)
//! ```
//!
//! A step between the two runs looks at samples on both sides.

use std::ops::Range;

use model::{TimeRange, TimestampMs};

use super::{Fragment, ScalarOperand, Window};
use crate::grid::Grid;

impl Fragment {
    /// The steps that look only at samples in `complete`: a source that has all of these can answer them alone.
    #[must_use]
    pub fn steps_within(&self, complete: TimeRange) -> Range<usize> {
        let before_ms = self.window.width_ms().saturating_add(self.selector.edges.before_ms());
        // A window is open on its left: a step at `t` looks at samples from `t - before_ms + 1` on.
        let first_ms = complete.start_ms.saturating_add(before_ms).saturating_sub(1);
        let start = self.steps_at_before(first_ms.saturating_add(self.selector.offset_ms));
        let end = self.steps_before(complete.end_ms.saturating_add(1));
        start..end.max(start)
    }

    /// How many of the first steps look only at samples before `before_ms`.
    #[must_use]
    pub fn steps_before(&self, before_ms: TimestampMs) -> usize {
        let after_ms = self.selector.edges.after_ms();
        self.steps_at_before(
            before_ms.saturating_add(self.selector.offset_ms).saturating_sub(after_ms),
        )
    }

    /// How many of the first steps are at instants before `before_ms`, offsets aside.
    fn steps_at_before(&self, before_ms: TimestampMs) -> usize {
        let Grid { start_ms, step_ms, steps } = self.reference();
        if start_ms >= before_ms {
            return 0;
        }
        // How far the last of these steps is from the first one, at most.
        let distance_ms = before_ms.saturating_sub(1).saturating_sub(start_ms);
        match distance_ms.checked_div(step_ms) {
            Some(more) => usize::try_from(more).unwrap_or(usize::MAX).saturating_add(1).min(steps),
            // All steps look at one instant.
            None => steps,
        }
    }

    /// About how many samples are looked at to compute all steps of so many `series`, which have so many `samples`
    /// together in the times that matter.
    #[must_use]
    pub fn looks(&self, series: usize, samples: usize) -> usize {
        let in_window = match self.window {
            Window::Instant { .. } | Window::Time { .. } => 0,
            Window::Range { .. }
            | Window::Samples { .. }
            | Window::Stored { .. }
            | Window::Rollups { .. } => {
                let needs = self.needs();
                let width_ms = self.window.width_ms().max(1);
                let length_ms = needs.end_ms.saturating_sub(needs.start_ms).max(width_ms);
                // No more than `samples`.
                let share = samples as u128 * u128::from(width_ms.unsigned_abs());
                usize::try_from(share / u128::from(length_ms.unsigned_abs())).unwrap_or(samples)
            }
        };
        self.grid.steps.saturating_mul(series.saturating_add(in_window)).saturating_add(samples)
    }

    /// The same fragment at some of its steps, of which there must be at least one.
    #[must_use]
    pub fn at_steps(&self, steps: Range<usize>) -> Self {
        let mut part = self.clone();
        part.grid.start_ms = self.grid.at(steps.start);
        part.grid.steps = steps.len();
        part.scalars_mut(&mut |operand| {
            if let ScalarOperand::PerStep(values) = operand {
                *operand = ScalarOperand::per_step(values[steps.clone()].to_vec());
            }
        });
        part
    }

    /// The same fragment without its first steps; one must be left.
    #[must_use]
    pub fn after(&self, steps: usize) -> Self {
        self.at_steps(steps..self.grid.steps)
    }
}

#[cfg(test)]
mod tests {
    use model::TenantId;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::fragment::{Edges, MapStep, RangeFunction, Selector, Window};

    /// `x` at 100, 110, …, 150.
    fn fragment(selector: Selector) -> Fragment {
        let grid = Grid { start_ms: 100, step_ms: 10, steps: 6 };
        Fragment::new(TenantId::anonymous(), grid, selector, Window::Instant { lookback_ms: 30 })
    }

    #[test]
    fn a_step_is_right_until_a_sample_changes_that_it_looks_at() {
        let plain = Selector::new(vec![]);
        let later = Selector { offset_ms: -15, ..plain.clone() };
        let earlier = Selector { offset_ms: 25, ..plain.clone() };
        let fixed = Selector { at_ms: Some(120), ..plain.clone() };
        let smoothed = Selector { edges: Edges::Smoothed { lookback_ms: 30 }, ..plain.clone() };
        for (selector, expected) in [
            (plain, [0, 0, 1, 1, 2, 6, 6]),
            (later, [0, 0, 0, 0, 0, 6, 6]),
            (earlier, [0, 3, 3, 4, 4, 6, 6]),
            (fixed, [0, 0, 0, 0, 0, 6, 6]),
            (smoothed, [0, 0, 0, 0, 0, 6, 6]),
        ] {
            let fragment = fragment(selector);
            let steps = [i64::MIN, 100, 101, 110, 111, 1_000, i64::MAX];
            assert_eq!(steps.map(|ms| fragment.steps_before(ms)), expected, "{fragment}");
        }
    }

    #[test]
    fn a_step_looks_at_one_sample_of_a_series_or_at_those_in_its_window() {
        let of = |window, selector| Fragment { window, ..fragment(selector) };
        let range = |range_ms| Window::range(RangeFunction::Rate, range_ms);
        let (plain, fixed) =
            (Selector::new(vec![]), Selector { at_ms: Some(120), ..Selector::new(vec![]) });
        // There are six steps in 50 ms, and a sample every millisecond.
        for (window, selector, samples, expected) in [
            (Window::Instant { lookback_ms: 30 }, &plain, 80, 80 + 6),
            (range(1), &plain, 50, 50 + 6 * 2),
            (range(30), &plain, 80, 80 + 6 * 31),
            (range(30), &fixed, 30, 30 + 6 * 31),
            (range(30), &plain, 0, 6),
        ] {
            let fragment = of(window, selector.clone());
            assert_eq!(fragment.looks(1, samples), expected, "{fragment}");
        }
    }

    #[test]
    fn some_steps_have_their_own_scalars() {
        let operand = ScalarOperand::PerStep([0.0, 1.0, 2.0, 3.0, 4.0, 5.0].into());
        let mut fragment = fragment(Selector::new(vec![]));
        fragment.maps.push(MapStep::Replace(operand));
        let rest = fragment.after(4);
        assert_eq!(rest.grid, Grid { start_ms: 140, step_ms: 10, steps: 2 });
        let [MapStep::Replace(operand)] = &rest.maps[..] else { panic!("the map is still there") };
        assert_eq!([operand.at(0), operand.at(1)], [4.0, 5.0]);
        assert!(matches!(
            fragment.after(5).maps[..],
            [MapStep::Replace(ScalarOperand::Constant(_))]
        ));
    }

    proptest! {
        #[test]
        fn a_source_can_answer_the_steps_whose_samples_it_has(
            step_ms in 1_i64..20,
            offset_ms in -40_i64..40,
            at_ms in proptest::option::of(80_i64..180),
            edges in 0_usize..3,
            start_ms in 40_i64..200,
            width_ms in -5_i64..150,
        ) {
            let edges = [
                Edges::Extrapolated,
                Edges::Anchored { lookback_ms: 15 },
                Edges::Smoothed { lookback_ms: 15 },
            ][edges];
            let selector = Selector { offset_ms, at_ms, edges, ..Selector::new(vec![]) };
            let mut fragment = fragment(selector);
            fragment.grid.step_ms = step_ms;
            for complete in [
                TimeRange::new(start_ms, start_ms + width_ms),
                TimeRange::new(i64::MIN, start_ms),
                TimeRange::new(start_ms, i64::MAX),
                TimeRange::ALL,
            ] {
                let has_samples = |step: &usize| {
                    let needs = fragment.at_steps(*step..step + 1).needs();
                    complete.start_ms <= needs.start_ms && needs.end_ms <= complete.end_ms
                };
                let expected: Vec<usize> = (0..6).filter(has_samples).collect();
                let steps: Vec<usize> = fragment.steps_within(complete).collect();
                prop_assert_eq!(steps, expected, "{:?}", complete);
            }
        }
    }
}
