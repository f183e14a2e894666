//! The key of a fragment in the cache: everything about it but the time, which moves on whenever a panel is shown
//! again.

use std::fmt::Write;
use std::sync::Arc;

use model::TenantId;
use promql::account::Account;
use promql::fragment::{Fragment, ScalarOperand};
use promql::grid::Grid;

/// What a fragment computes, at whatever time. An answer can be continued by others with the same key.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct CacheKey {
    tenant: TenantId,
    /// Everything else, as text.
    pub(super) text: Arc<str>,
}

/// A fragment's key, and what the key leaves out.
#[derive(Debug, Clone)]
pub(super) struct KeyedFragment {
    pub(super) key: CacheKey,
    pub(super) grid: Grid,
    /// Scalars with a value for each step, such as `time()`.
    scalars: Vec<Arc<[f64]>>,
}

/// The first steps of a fragment, which an earlier one has, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Overlap {
    /// The number of the first of them in the earlier fragment.
    pub(super) from: usize,
    /// How many there are.
    pub(super) steps: usize,
}

impl KeyedFragment {
    /// The key of `fragment`, which must have several steps.
    pub(super) fn new(fragment: &Fragment) -> Self {
        let grid = fragment.grid;
        // Two queries can share an answer, but not the account that is charged for it.
        let mut shape = Fragment { account: Account::nobody(), ..fragment.clone() };
        let mut scalars = vec![];
        shape.scalars_mut(&mut |operand| {
            if let ScalarOperand::PerStep(values) = operand {
                scalars.push(Arc::clone(values));
                *operand = ScalarOperand::Slot(scalars.len());
            }
        });
        // An answer can be continued if the steps fall on the same instants. The length is a part of the key, too, or
        // the last hour and the last day of the same panel would evict each other.
        shape.grid.start_ms = grid.start_ms.rem_euclid(grid.step_ms);
        shape.grid.steps = grid.steps.ilog2() as usize;
        let matchers = std::mem::take(&mut shape.selector.matchers);
        let mut text = format!("{shape:?}");
        for matcher in &matchers {
            // Quoted, so that no label can pass for another one.
            let (name, op, value) = (matcher.name(), matcher.op(), matcher.value());
            write!(text, " {name:?} {op:?} {value:?}").expect("a string takes whatever is written");
        }
        Self { key: CacheKey { tenant: shape.tenant, text: text.into() }, grid, scalars }
    }

    /// The steps that `earlier`, which has the same key, has in common with this fragment; `None` when they are fewer
    /// than half of this one's.
    pub(super) fn overlap(&self, earlier: &Self) -> Option<Overlap> {
        let ahead_ms = self.grid.start_ms.checked_sub(earlier.grid.start_ms)?;
        let from = usize::try_from(ahead_ms / self.grid.step_ms).ok()?;
        let steps = earlier.grid.steps.checked_sub(from)?.min(self.grid.steps);
        let is_much = steps * 2 >= self.grid.steps;
        let has_same_scalars = || {
            self.scalars.iter().zip(&earlier.scalars).all(|(ours, theirs)| {
                let pairs = ours[..steps].iter().zip(&theirs[from..from + steps]);
                pairs.into_iter().all(|(a, b)| a.to_bits() == b.to_bits())
            })
        };
        (is_much && has_same_scalars()).then_some(Overlap { from, steps })
    }
}

#[cfg(test)]
mod tests {
    use model::Matcher;
    use promql::fragment::{MapStep, Selector, Window};

    use super::*;

    fn fragment(start_ms: i64, steps: usize, matchers: Vec<Matcher>) -> Fragment {
        let grid = Grid { start_ms, step_ms: 10, steps };
        let window = Window::Instant { lookback_ms: 30 };
        Fragment::new(TenantId::anonymous(), grid, Selector::new(matchers), window)
    }

    fn keyed(start_ms: i64, steps: usize) -> KeyedFragment {
        KeyedFragment::new(&fragment(start_ms, steps, vec![]))
    }

    #[test]
    fn times_are_no_part_of_a_key_but_their_phase_is() {
        assert_eq!(keyed(100, 10).key, keyed(-70, 11).key);
        assert_ne!(keyed(100, 10).key, keyed(105, 10).key);
        assert_ne!(keyed(100, 10).key, keyed(100, 100).key);
    }

    #[test]
    fn labels_cannot_be_forged() {
        let key = |matchers| KeyedFragment::new(&fragment(0, 10, matchers)).key;
        let two = vec![Matcher::equal("a", "1"), Matcher::equal("b", "2")];
        let forged = vec![Matcher::equal("a\" Equal \"1\" \"b", "2")];
        assert_ne!(key(two.clone()), key(forged));
        assert_eq!(key(two.clone()), key(two.clone()));
        let other =
            Fragment { tenant: TenantId::new("b").unwrap(), ..fragment(0, 10, two.clone()) };
        assert_ne!(key(two), KeyedFragment::new(&other).key);
    }

    #[test]
    fn a_later_fragment_begins_inside_the_earlier_one() {
        let overlap = |start_ms, steps| {
            let overlap = keyed(start_ms, steps).overlap(&keyed(100, 10))?;
            Some((overlap.from, overlap.steps))
        };
        for (start_ms, steps, expected) in [
            (100, 10, Some((0, 10))),
            (120, 10, Some((2, 8))),
            (120, 8, Some((2, 8))),
            (150, 10, Some((5, 5))),
            (160, 10, None),
            (90, 10, None),
            (1_000, 10, None),
        ] {
            assert_eq!(overlap(start_ms, steps), expected, "{steps} steps from {start_ms}");
        }
    }

    #[test]
    fn scalars_have_to_agree_where_steps_do() {
        let keyed = |start_ms, scalar: fn(f64) -> f64| {
            let mut fragment = fragment(start_ms, 10, vec![]);
            let times = (0..10).map(|step| scalar(fragment.grid.at(step) as f64));
            fragment.maps = vec![MapStep::Replace(ScalarOperand::per_step(times.collect()))];
            KeyedFragment::new(&fragment)
        };
        let (before, after) = (keyed(0, |t| t), keyed(20, |t| t));
        assert_eq!(after.overlap(&before), Some(Overlap { from: 2, steps: 8 }));
        let other = keyed(20, |t| if t < 50.0 { t } else { -t });
        assert_eq!(other.key, before.key);
        assert_eq!(other.overlap(&before), None);
    }
}
