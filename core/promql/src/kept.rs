//! The storage of rows and group states that outlive the call that computed them.
//!
//! Under churn, a series exists at few of a query's steps. So everything that is kept for a series or a group is
//! [`Trimmed`]: it reaches from the first step with a value to the last one. Gaps between them take memory.

use std::iter::repeat_n;
use std::ops::Range;

use smallvec::SmallVec;

use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::RowRef;
use crate::tile::STATE_PARTS_MAX;

mod charge;
mod rows;

pub(crate) use charge::Charge;
pub(crate) use rows::Rows;

/// One or more columns with an item for each step of a range. The range grows on demand.
#[derive(Debug, Clone)]
pub(crate) struct Trimmed<T> {
    steps: Range<u32>,
    /// One column after the other. The state of an instant query needs no allocation.
    items: SmallVec<T, STATE_PARTS_MAX>,
}

impl<T> Default for Trimmed<T> {
    fn default() -> Self {
        Self { steps: 0..0, items: SmallVec::new() }
    }
}

impl<T: Clone> Trimmed<T> {
    /// The steps that have items.
    #[inline]
    pub(crate) const fn steps(&self) -> Range<usize> {
        self.steps.start as usize..self.steps.end as usize
    }

    /// The memory that was charged for the items.
    pub(crate) fn bytes(&self) -> usize {
        self.items.len() * size_of::<T>()
    }

    /// The items of a column, from the first of [`Self::steps`].
    #[inline]
    pub(crate) fn column(&self, column: usize) -> &[T] {
        &self.items[column * self.steps.len()..][..self.steps.len()]
    }

    /// The items of each column at `steps`, which must be covered. Columns that do not exist are empty.
    #[inline]
    pub(crate) fn columns_mut(&mut self, steps: Range<usize>) -> [&mut [T]; STATE_PARTS_MAX] {
        let start = steps.start.saturating_sub(self.steps.start as usize);
        let length = self.steps.len();
        let mut rest = self.items.as_mut_slice();
        std::array::from_fn(|_| {
            let column = rest.split_off_mut(..length).unwrap_or_default();
            column.get_mut(start..start + steps.len()).unwrap_or_default()
        })
    }

    /// The item of the first column at `step`, if that step is covered.
    pub(crate) fn get(&self, step: usize) -> Option<&T> {
        self.column(0).get(step.checked_sub(self.steps.start as usize)?)
    }

    /// The item of the first column at `step`, which must be covered.
    #[inline]
    pub(crate) fn at_mut(&mut self, step: usize) -> &mut T {
        &mut self.items[step - self.steps.start as usize]
    }

    /// Grows to include the steps `needed` of a grid with `grid_steps`. `empty` has the initial item of each column.
    #[inline]
    pub(crate) fn cover(
        &mut self,
        needed: Range<usize>,
        grid_steps: usize,
        empty: &[T],
        charge: &mut Charge,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Some(growth) = Growth::of(self.steps(), needed, grid_steps) else { return Ok(()) };
        growth.apply(&mut self.items, empty, charge, rt)?;
        self.steps = series_index(growth.to.start)..series_index(growth.to.end);
        Ok(())
    }
}

impl Trimmed<f64> {
    /// `columns` columns that begin at step `first`: copies of the `known` ones, and then zeros.
    pub(crate) fn copied(
        first: usize,
        known: &[&[f64]],
        columns: usize,
        charge: &mut Charge,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let length = known[0].len();
        charge.add_bytes(columns * length * size_of::<f64>(), rt)?;
        let mut items = SmallVec::with_capacity(columns * length);
        known.iter().for_each(|column| items.extend(*column));
        items.resize(columns * length, 0.0);
        Ok(Self { steps: series_index(first)..series_index(first + length), items })
    }

    /// The first column as a row without histograms.
    pub(crate) fn as_row(&self) -> RowRef<'_> {
        RowRef::of_numbers(self.steps.start as usize, self.column(0))
    }
}

/// A change from one range of steps to a wider one.
#[derive(Debug)]
pub(crate) struct Growth {
    from: Range<usize>,
    pub(crate) to: Range<usize>,
}

impl Growth {
    /// The growth that `from` needs to include `needed`, if any. An end moves by at least a quarter of the length, so
    /// that series that succeed each other do not each copy all earlier steps.
    #[inline]
    pub(crate) fn of(from: Range<usize>, needed: Range<usize>, grid_steps: usize) -> Option<Self> {
        if needed.is_empty() || (from.start <= needed.start && needed.end <= from.end) {
            return None;
        }
        if from.is_empty() {
            return Some(Self { from: needed.start..needed.start, to: needed });
        }
        let spare = from.len() / 4;
        let mut to = from.clone();
        if needed.start < from.start {
            to.start = needed.start.min(from.start.saturating_sub(spare));
        }
        if needed.end > from.end {
            to.end = needed.end.max(grid_steps.min(from.end + spare));
        }
        Some(Self { from, to })
    }

    /// Moves columns that lie one after the other to the wider range. `empty` has the initial item of each column.
    #[inline(never)]
    pub(crate) fn apply<T: Clone, const INLINE: usize>(
        &self,
        items: &mut SmallVec<T, INLINE>,
        empty: &[T],
        charge: &mut Charge,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Self { from, to } = self;
        let length = empty.len() * to.len();
        let old_length = if items.spilled() { items.capacity() } else { items.len() };
        charge.add_bytes(length * size_of::<T>(), rt)?;
        let mut old = std::mem::replace(items, SmallVec::with_capacity(length)).into_iter();
        for item in empty {
            items.extend(repeat_n(item, from.start - to.start).cloned());
            items.extend(old.by_ref().take(from.len()));
            items.extend(repeat_n(item, to.end - from.end).cloned());
        }
        charge.remove_bytes(old_length * size_of::<T>(), rt);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::row::spanning;
    use crate::testing::Ledger;

    proptest! {
        #[test]
        fn growing_keeps_all_items_and_stays_near_the_needed_steps(
            writes in prop::collection::vec(0..100_usize, 1..20),
        ) {
            let rt = Ledger::default();
            let mut charge = Charge::default();
            let mut trimmed = Trimmed::default();
            let mut dense = [[0; 100], [7; 100]];
            let mut needed = 0..0;
            for step in writes {
                let steps = step..step + 1;
                trimmed.cover(steps.clone(), 100, &[0, 7], &mut charge, &rt).unwrap();
                for (column, dense) in trimmed.columns_mut(steps.clone()).into_iter().zip(&mut dense) {
                    column[0] += step;
                    dense[step] += step;
                }
                needed = spanning(needed, steps);
            }
            for (column, dense) in dense.iter().enumerate() {
                prop_assert_eq!(trimmed.column(column), &dense[trimmed.steps()]);
            }
            prop_assert!(trimmed.steps().len() <= 2 * needed.len());
            prop_assert!(rt.bytes.into_inner() >= trimmed.bytes());
        }
    }
}
