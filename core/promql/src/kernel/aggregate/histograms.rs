//! The native histograms in the states of an aggregation.

use hashbrown::HashMap;
use model::Histogram;
use model::histogram::HistogramSums;

use super::GroupStates;
use crate::annotation::histogram::{Operation, conflicting_resets, reconciled};
use crate::annotation::operator::{ignored_histogram, mixed_group};
use crate::annotation::range::mixed_schemas;
use crate::ast::{AggregateOp, Span};
use crate::kernel::total::{Added, Total};
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{RowMut, RowRef, StepHistogram, histogram_bytes};
use crate::tile::{ABSENT, TileBuilder, TileView, is_absent};

/// Sums and means of all groups; empty lists for groups without histograms.
#[derive(Debug)]
pub(super) struct Totals {
    groups: Vec<Vec<Option<Box<Total>>>>,
    /// Instead of those, the sums of the groups to which only rates with one resolution were added.
    matrices: Vec<Option<Box<Matrix>>>,
    /// The metrics whose histograms could not be added, by group and step; other partitions keep
    /// theirs to themselves.
    incompatible: HashMap<(usize, usize), String>,
    pub(super) reserved_bytes: usize,
}

/// The sums of one group at all steps.
#[derive(Debug)]
struct Matrix {
    sums: HistogramSums,
    reserved_bytes: usize,
}

/// What the user should be told about the values of an aggregation; gathered, because it may be
/// noticed at every step of every group.
#[derive(Debug, Default)]
pub struct AggregateAnnotations {
    flags: u8,
    /// The metric of all series, if there is one only.
    metric: String,
    /// Metrics with histograms that could not be added to those before.
    incompatible: Vec<String>,
}

/// An aggregation of numbers passed over histograms.
const IGNORED: u8 = 1;
/// A group has numbers and histograms.
const MIXED: u8 = 1 << 1;
/// Custom bounds differed.
const RECONCILED: u8 = 1 << 2;
/// Reset hints contradicted each other.
const CONFLICTING: u8 = 1 << 3;

impl AggregateAnnotations {
    /// Gives the annotations to `rt`; the operand of the aggregation stands at `span`.
    pub fn annotate(&self, op: AggregateOp, span: Span, rt: &dyn OperatorRuntime) {
        if self.flags == 0 && self.incompatible.is_empty() {
            return;
        }
        for (flag, annotation) in [
            (IGNORED, ignored_histogram(span, op.as_str())),
            (MIXED, mixed_group(span)),
            (RECONCILED, reconciled(span, Operation::Aggregation)),
            (CONFLICTING, conflicting_resets(span, Operation::Aggregation)),
        ] {
            if self.flags & flag != 0 {
                rt.annotate(annotation);
            }
        }
        for metric in &self.incompatible {
            rt.annotate(mixed_schemas(span, metric));
        }
    }

    /// About an aggregation of states, whose series all have one `metric`, or "".
    #[must_use]
    pub fn of_metric(metric: &str) -> Self {
        Self { metric: metric.to_owned(), ..Self::default() }
    }

    fn note(&mut self, added: Added) {
        if added.is_reconciled {
            self.flags |= RECONCILED;
        }
    }

    fn note_incompatible(&mut self, metric: Option<&String>) {
        let metric = metric.unwrap_or(&self.metric);
        if !self.incompatible.contains(metric) {
            self.incompatible.push(metric.clone());
        }
    }
}

impl Totals {
    pub(super) fn new(groups: usize) -> Self {
        Self {
            groups: (0..groups).map(|_| vec![]).collect(),
            matrices: vec![],
            incompatible: HashMap::new(),
            reserved_bytes: 0,
        }
    }

    /// Whether no group has a histogram; each is charged.
    pub(super) const fn is_empty(&self) -> bool {
        self.reserved_bytes == 0
    }

    /// The place for a group's total at a step, charged to the query when it is new.
    #[inline]
    fn place(
        &mut self,
        (group, step): (usize, usize),
        steps: usize,
        value: &Histogram,
        rt: &dyn OperatorRuntime,
    ) -> Result<&mut Option<Box<Total>>, OpError> {
        let totals = &mut self.groups[group];
        if totals.is_empty() {
            rt.reserve(steps * size_of::<Option<Box<Total>>>())?;
            self.reserved_bytes += steps * size_of::<Option<Box<Total>>>();
            totals.resize_with(steps, || None);
        }
        let place = &mut totals[step];
        if place.is_none() {
            let bytes = 2 * histogram_bytes(value);
            rt.reserve(bytes)?;
            self.reserved_bytes += bytes;
        }
        Ok(place)
    }

    /// Adds a rate to the matrix of its group; `false` if the group needs a total for each step.
    #[inline]
    fn add_to_matrix(
        &mut self,
        (group, step): (usize, usize),
        steps: usize,
        (rate, layouts): (&Histogram, &[Histogram]),
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        if !self.groups[group].is_empty() {
            return Ok(false);
        }
        if self.matrices.is_empty() {
            self.matrices.resize_with(self.groups.len(), || None);
        }
        let matrix = self.matrices[group].get_or_insert_with(|| {
            Box::new(Matrix { sums: HistogramSums::new(steps, rate), reserved_bytes: 0 })
        });
        let is_added = matrix.sums.add(step, rate, layouts);
        let more = matrix.sums.bytes().saturating_sub(matrix.reserved_bytes);
        if more > 0 {
            rt.reserve(more)?;
            matrix.reserved_bytes += more;
            self.reserved_bytes += more;
        }
        Ok(is_added)
    }

    /// Replaces the matrix of a group, if it has one, with a total for each step.
    fn split_matrix(
        &mut self,
        group: usize,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Some(matrix) = self.matrices.get_mut(group).and_then(Option::take) else {
            return Ok(());
        };
        rt.release(matrix.reserved_bytes);
        self.reserved_bytes -= matrix.reserved_bytes;
        let mut result = Ok(());
        matrix.sums.each(|step, sum, lost| match self.place((group, step), steps, sum, rt) {
            // Only an average needs its count.
            Ok(place) => *place = Some(Box::new(Total::from_parts(sum, Some(lost), 1.0))),
            Err(error) => result = Err(error),
        });
        result
    }

    /// Appends the matrix of a group, if it has one, to the last row of a state tile, as [`Total::to_parts`] would.
    pub(super) fn push_matrix(&self, group: usize, builder: &mut TileBuilder) {
        let Some(Some(matrix)) = self.matrices.get(group) else { return };
        matrix.sums.each(|step, sum, lost| {
            builder.push_histogram(step, sum);
            builder.push_histogram(step, lost);
        });
    }

    fn of(&self, group: usize) -> impl Iterator<Item = (usize, &Total)> {
        let totals = self.groups[group].iter().enumerate();
        totals.filter_map(|(step, total)| Some((step, total.as_deref()?)))
    }
}

impl GroupStates {
    /// Adds one series, whose metric is `metric`, to a group.
    ///
    /// # Errors
    /// When the query's memory limit would be exceeded.
    pub fn add_row(
        &mut self,
        group: usize,
        row: RowRef<'_>,
        metric: impl Fn() -> String,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.add(group, row.cells);
        if row.histograms.is_empty() {
            return Ok(());
        }
        match self.op {
            AggregateOp::Sum | AggregateOp::Avg => {}
            AggregateOp::Count | AggregateOp::Group => {
                // Any value counts.
                let mut cells = vec![ABSENT; self.steps];
                row.histograms.iter().for_each(|at| cells[at.step as usize] = 0.0);
                self.add(group, &cells);
                return Ok(());
            }
            _ => {
                annotations.flags |= IGNORED;
                return Ok(());
            }
        }
        for at in row.histograms {
            self.add_histogram((group, at.step as usize), &at.value, &metric, annotations, rt)?;
        }
        self.end_histograms(group);
        Ok(())
    }

    /// Adds a rate, whose series has these layouts, to the sum or average of a group at a step. [`Self::end_histograms`]
    /// follows the last one of the series. Afterwards, only [`Self::send`] may read the states.
    #[inline]
    pub(crate) fn add_rate(
        &mut self,
        group_and_step: (usize, usize),
        (rate, layouts): (&Histogram, &[Histogram]),
        metric: impl Fn() -> String,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let is_added = self.op == AggregateOp::Sum
            && self.totals.add_to_matrix(group_and_step, self.steps, (rate, layouts), rt)?;
        match is_added {
            true => Ok(()),
            false => self.add_histogram(group_and_step, rate, metric, annotations, rt),
        }
    }

    fn add_histogram(
        &mut self,
        group_and_step: (usize, usize),
        value: &Histogram,
        metric: impl Fn() -> String,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.totals.split_matrix(group_and_step.0, self.steps, rt)?;
        let place = self.totals.place(group_and_step, self.steps, value, rt)?;
        match place {
            None => *place = Some(Box::new(Total::of(value))),
            Some(total) => {
                let added = total.add(value, self.op == AggregateOp::Avg);
                annotations.note(added);
                if added.is_incompatible {
                    self.totals.incompatible.insert(group_and_step, metric());
                }
            }
        }
        Ok(())
    }

    /// Completes the state of a group to which histograms were added.
    pub(crate) fn end_histograms(&mut self, group: usize) {
        // Only a group with cells is sent.
        self.state_mut(group);
        self.publish_counts(group);
    }

    /// The histograms of a group's state: of each step with any, the sum and what rounding took
    /// from it; the sum alone where some could not be added.
    pub fn histograms(&self, group: usize, out: &mut Vec<StepHistogram>) {
        for (step, total) in self.totals.of(group) {
            let step = series_index(step);
            out.extend(total.to_parts().map(|value| StepHistogram { step, value }));
        }
    }

    /// Merges the histograms in row `i` of a state tile, after [`GroupStates::merge`] of the rest of it.
    pub(super) fn merge_histograms(
        &mut self,
        group: usize,
        tile: &TileView<'_>,
        i: usize,
        annotations: &mut AggregateAnnotations,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let (is_mean, parts) = (self.op == AggregateOp::Avg, tile.parts(i));
        tile.visit_histograms(i, |step, sum, lost| {
            let count = if is_mean { parts[2][step] } else { 1.0 };
            let place = self.totals.place((group, step), self.steps, sum, rt)?;
            match place {
                None => *place = Some(Box::new(Total::from_parts(sum, lost.as_deref(), count))),
                Some(total) => annotations.note(total.merge_parts(sum, lost, count, is_mean)),
            }
            Ok(())
        })?;
        self.publish_counts(group);
        Ok(())
    }

    /// Counts of means travel in the part for counts, which no number needs where there is none.
    fn publish_counts(&mut self, group: usize) {
        if self.op != AggregateOp::Avg {
            return;
        }
        let Some(place) = self.places[group] else { return };
        let [sums, _, counts] = place.state_in(&mut self.blocks, self.steps).parts;
        for (step, total) in self.totals.of(group).filter(|(step, _)| is_absent(sums[*step])) {
            counts[step] = total.count;
        }
    }

    /// Writes the results of a group.
    pub fn finish_row(
        &self,
        group: usize,
        mut row: RowMut<'_>,
        annotations: &mut AggregateAnnotations,
    ) {
        row.histograms.clear();
        self.finish(group, row.cells);
        for (step, total) in self.totals.of(group) {
            if !is_absent(row.cells[step]) {
                annotations.flags |= MIXED;
                row.cells[step] = ABSENT;
            } else if let Some((mut result, is_conflicting)) =
                total.finish(self.op == AggregateOp::Avg)
            {
                result.compact(0);
                annotations.flags |= if is_conflicting { CONFLICTING } else { 0 };
                row.push_histogram(step, result.into());
            } else {
                annotations.note_incompatible(self.totals.incompatible.get(&(group, step)));
            }
        }
    }
}
