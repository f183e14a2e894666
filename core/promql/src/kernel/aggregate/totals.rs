//! The storage of an aggregation's sums and means of native histograms.

use std::ops::Range;

use hashbrown::HashMap;
use model::Histogram;
use model::histogram::HistogramSums;

use crate::kept::{Charge, Trimmed};
use crate::kernel::total::Total;
use crate::op::{OpError, OperatorRuntime};
use crate::row::histogram_bytes;
use crate::tile::TileBuilder;

/// The totals of all groups.
#[derive(Debug)]
pub(super) struct Totals {
    group_count: usize,
    grid_steps: usize,
    /// Empty until the first histogram.
    groups: Vec<Option<Box<GroupTotals>>>,
    /// The metrics whose histograms could not be added in this process, by group and step.
    pub(super) incompatible: HashMap<(usize, usize), String>,
}

/// The totals of one group.
#[derive(Debug, Default)]
pub(super) struct GroupTotals {
    grid_steps: usize,
    by_step: Trimmed<Option<Box<Total>>>,
    /// Replaces `by_step` while only rates with one resolution were added.
    matrix: Option<Box<HistogramSums>>,
    matrix_bytes: usize,
    charge: Charge,
}

impl Totals {
    pub(super) fn new(group_count: usize, grid_steps: usize) -> Self {
        Self { group_count, grid_steps, groups: vec![], incompatible: HashMap::new() }
    }

    /// Raises the number of groups.
    pub(super) fn set_group_count(&mut self, group_count: usize) {
        self.group_count = group_count;
        if !self.groups.is_empty() {
            self.groups.resize_with(group_count, || None);
        }
    }

    /// Whether no group has had a histogram.
    pub(super) const fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The totals of a group, which are created if necessary.
    #[inline]
    pub(super) fn group_mut(
        &mut self,
        group: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<&mut GroupTotals, OpError> {
        if self.groups.is_empty() {
            self.groups.resize_with(self.group_count, || None);
        }
        match &mut self.groups[group] {
            Some(totals) => Ok(totals),
            place => {
                let mut totals = GroupTotals { grid_steps: self.grid_steps, ..Default::default() };
                totals.charge.add_bytes(size_of::<GroupTotals>(), rt)?;
                Ok(place.insert(Box::new(totals)))
            }
        }
    }

    fn group(&self, group: usize) -> Option<&GroupTotals> {
        self.groups.get(group)?.as_deref()
    }

    /// The steps and totals of a group, unless it has a matrix.
    pub(super) fn of(&self, group: usize) -> impl Iterator<Item = (usize, &Total)> {
        let totals = self.group(group).into_iter().map(|totals| &totals.by_step);
        let totals = totals.flat_map(|by_step| by_step.steps().zip(by_step.column(0)));
        totals.filter_map(|(step, total)| Some((step, total.as_deref()?)))
    }

    /// A range that includes all steps at which a group has a total.
    pub(super) fn steps_of(&self, group: usize) -> Range<usize> {
        match self.group(group) {
            Some(GroupTotals { matrix: Some(matrix), .. }) => matrix.steps(),
            Some(totals) => totals.by_step.steps(),
            None => 0..0,
        }
    }

    /// Appends the totals of a group to the last row of a state tile, in the form of [`Total::to_parts`].
    pub(super) fn push_to(&self, group: usize, builder: &mut TileBuilder) {
        for (step, total) in self.of(group) {
            total.to_parts().for_each(|part| builder.push_histogram(step, &part));
        }
        if let Some(GroupTotals { matrix: Some(matrix), .. }) = self.group(group) {
            matrix.each(|step, sum, lost| {
                builder.push_histogram(step, sum);
                builder.push_histogram(step, lost);
            });
        }
    }

    /// Frees the totals of a group.
    pub(super) fn remove(&mut self, group: usize, rt: &dyn OperatorRuntime) {
        if let Some(mut totals) = self.groups.get_mut(group).and_then(Option::take) {
            totals.charge.release(rt);
        }
    }

    /// Frees the totals of all groups.
    pub(super) fn release(&mut self, rt: &dyn OperatorRuntime) {
        (0..self.groups.len()).for_each(|group| self.remove(group, rt));
    }
}

impl GroupTotals {
    /// The place for the total at a step. If it is empty, the query is charged for a total like `value`.
    #[inline]
    pub(super) fn place(
        &mut self,
        step: usize,
        value: &Histogram,
        rt: &dyn OperatorRuntime,
    ) -> Result<&mut Option<Box<Total>>, OpError> {
        self.by_step.cover(step..step + 1, self.grid_steps, &[None], &mut self.charge, rt)?;
        let place = self.by_step.at_mut(step);
        if place.is_none() {
            self.charge.add_samples(1, rt)?;
            self.charge.add_bytes(2 * histogram_bytes(value), rt)?;
        }
        Ok(place)
    }

    /// Adds a rate to the matrix; `false` if the group needs a total for each step.
    #[inline]
    pub(super) fn add_to_matrix(
        &mut self,
        step: usize,
        rate: &Histogram,
        layouts: &[Histogram],
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        if !self.by_step.steps().is_empty() {
            return Ok(false);
        }
        let matrix =
            self.matrix.get_or_insert_with(|| Box::new(HistogramSums::new(self.grid_steps, rate)));
        let is_added = matrix.add(step, rate, layouts);
        let more = matrix.bytes().saturating_sub(self.matrix_bytes);
        if more > 0 {
            self.charge.add_bytes(more, rt)?;
            self.matrix_bytes += more;
        }
        Ok(is_added)
    }

    /// Replaces the matrix, if there is one, with a total for each step.
    pub(super) fn split_matrix(&mut self, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        let Some(matrix) = self.matrix.take() else { return Ok(()) };
        self.charge.remove_bytes(std::mem::take(&mut self.matrix_bytes), rt);
        let mut result = Ok(());
        matrix.each(|step, sum, lost| match self.place(step, sum, rt) {
            // Only an average needs its count.
            Ok(place) => *place = Some(Box::new(Total::from_parts(sum, Some(lost), 1.0))),
            Err(error) => result = Err(error),
        });
        result
    }
}
