//! `left op right` over series that are matched one to one, many to one or one to many.

use std::sync::Arc;

use super::join::Join;
use super::node::{RowNode, Rows};
use crate::ast::{BinaryOp, MatchCardinality, Span};
use crate::bind::{MatchGroup, MatchTable};
use crate::downsampled::OldestRead;
use crate::kernel::element::{OperatorAnnotations, combine};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::row::{Row, RowRef};
use crate::tile::is_absent;

/// Joins the rows of two operands.
///
/// Where both sides of a match group have one series, the result passes on as soon as the second
/// row has come. Other groups wait for the end, because whether they are ambiguous is decided
/// step by step.
#[derive(Debug)]
pub(super) struct BinaryNode {
    operator: Operator,
    table: Arc<MatchTable>,
    /// What the many side and the one side read.
    oldest: [OldestRead; 2],
    /// Rows that wait.
    rows: Sides,
    /// What is computed at the end.
    pairs: Vec<Pair>,
    /// The group whose pairs are being computed.
    join: Option<Join>,
    scratch: Row,
    /// What the pairs were charged.
    pair_bytes: usize,
}

/// What is done with two values.
#[derive(Debug)]
pub(super) struct Operator {
    pub(super) op: BinaryOp,
    pub(super) is_bool: bool,
    /// Where the expression stands.
    pub(super) span: Span,
    pub(super) annotations: OperatorAnnotations,
}

/// The rows of both sides.
#[derive(Debug)]
pub(super) struct Sides {
    pub(super) many: Rows,
    pub(super) one: Rows,
    /// At which steps the many side has any value at all; kept only when the one side has
    /// duplicates, which matter at no other steps.
    pub(super) many_steps: Vec<bool>,
    /// How many of the first steps of the many side are downsampled; known at the end.
    pub(super) many_approximate_steps: usize,
}

/// A result to be computed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pair {
    pub(super) group: usize,
    /// Which of the many; `None` where it is missing and filled in.
    pub(super) many: Option<usize>,
    pub(super) variant: usize,
}

impl Operator {
    /// `many op one`, or `one op many` if the sides are swapped, into `many`.
    pub(super) fn apply(
        &mut self,
        is_swapped: bool,
        many: &mut Row,
        one: RowRef<'_>,
        scratch: &mut Row,
    ) {
        if is_swapped {
            scratch.copy_from(one);
            std::mem::swap(many, scratch);
            combine(self.op, self.is_bool, many, scratch.as_ref(), &mut self.annotations);
        } else {
            combine(self.op, self.is_bool, many, one, &mut self.annotations);
        }
    }
}

impl BinaryNode {
    pub(super) fn new(
        operator: Operator,
        table: Arc<MatchTable>,
        operands: &[OldestRead],
        steps: usize,
    ) -> Self {
        let many = usize::from(table.is_swapped());
        let oldest = [operands[many], operands[1 - many]];
        let rows = Sides {
            many: Rows::new(steps, table.many.len()),
            one: Rows::new(steps, table.one.len()),
            many_steps: vec![false; if table.has_several_ones { steps } else { 0 }],
            many_approximate_steps: 0,
        };
        let scratch = Row::absent(steps);
        Self { operator, table, oldest, rows, pairs: vec![], join: None, scratch, pair_bytes: 0 }
    }

    fn take_many(
        &mut self,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        if !self.rows.many_steps.is_empty() {
            for (seen, cell) in self.rows.many_steps.iter_mut().zip(&row.cells) {
                *seen |= !is_absent(*cell);
            }
            row.histograms.iter().for_each(|at| self.rows.many_steps[at.step as usize] = true);
        }
        let group = &self.table.groups[self.table.many[series as usize] as usize];
        if group.variants.is_empty() {
            return Ok(None);
        }
        if let Some(one) = self.only_one(group)
            && let Some(one) = self.rows.one.get(one)
        {
            self.operator.annotations.set_series(series);
            self.operator.apply(self.table.is_swapped(), row, one, &mut self.scratch);
            return Ok(row.has_value().then_some(series));
        }
        self.rows.many.insert(series, row.as_ref(), rt)?;
        Ok(None)
    }

    fn take_one(
        &mut self,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let group = &self.table.groups[self.table.one[series as usize] as usize];
        if self.only_one(group).is_some()
            && let Some(many) = self.rows.many.get(group.many[0])
        {
            let is_swapped = self.table.is_swapped();
            self.operator.annotations.set_series(group.many[0]);
            if is_swapped {
                combine(
                    self.operator.op,
                    self.operator.is_bool,
                    row,
                    many,
                    &mut self.operator.annotations,
                );
            } else {
                self.scratch.copy_from(many);
                std::mem::swap(row, &mut self.scratch);
                self.operator.apply(false, row, self.scratch.as_ref(), &mut Row::default());
            }
            return Ok(row.has_value().then_some(group.many[0]));
        }
        let is_needed = !group.many.is_empty()
            || group.has_several_ones()
            || self.table.matching.fill_left.is_some();
        if is_needed {
            self.rows.one.insert(series, row.as_ref(), rt)?;
        }
        Ok(None)
    }

    /// The only series of the one side, if nothing about the group can be ambiguous.
    fn only_one(&self, group: &MatchGroup) -> Option<u32> {
        let has_filling = self.table.matching.fill_left.is_some();
        (group.is_simple() && !has_filling).then(|| group.variants[0].ones[0])
    }

    /// Where a side must be unique and is [downsampled](crate::downsampled), keeps one series of each group at each step.
    /// With a group modifier, the many side conflicts only in equal results, which the next operator merges.
    fn resolve_overlaps(&mut self, meter: &mut Meter<'_>) -> Result<(), OpError> {
        let [many_steps, one_steps] = self.oldest.map(|it| it.approximate_steps(meter.runtime()));
        self.rows.many_approximate_steps = many_steps;
        if many_steps == 0 && one_steps == 0 {
            return Ok(());
        }
        let table = &self.table;
        let is_one_to_one = table.matching.cardinality == MatchCardinality::OneToOne;
        for group in &table.groups {
            if is_one_to_one && group.many.len() > 1 {
                self.rows.many.keep_most_plausible(&group.many, many_steps, meter)?;
            }
            if group.has_several_ones() {
                let ones = group.variants.iter().flat_map(|variant| variant.ones.iter().copied());
                let mut ones: Vec<u32> = ones.collect();
                meter.sort_by(&mut ones, |a, b| table.compare_ones(*a, *b))?;
                self.rows.one.keep_most_plausible(&ones, one_steps, meter)?;
            }
        }
        Ok(())
    }

    /// Lists the results of a group; none of a simple one, whose result has passed on already.
    fn list(&mut self, group: usize, meter: &mut Meter<'_>) -> Result<(), OpError> {
        let of = &self.table.groups[group];
        meter.values(1)?;
        if self.only_one(of).is_some() {
            return Ok(());
        }
        meter.charge((of.many.len() + 1) * of.variants.len() * size_of::<Pair>())?;
        for variant in 0..of.variants.len() {
            let pairs = (0..of.many.len()).map(|many| Pair { group, many: Some(many), variant });
            self.pairs.extend(pairs);
        }
        if self.table.matching.fill_left.is_some() {
            let pairs = (0..of.variants.len()).map(|variant| Pair { group, many: None, variant });
            self.pairs.extend(pairs);
        }
        Ok(())
    }
}

impl RowNode for BinaryNode {
    fn take(
        &mut self,
        operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        if (operand == 0) == self.table.is_swapped() {
            self.take_one(series, row, rt)
        } else {
            self.take_many(series, row, rt)
        }
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        let mut meter = Meter::new(rt);
        self.resolve_overlaps(&mut meter)?;
        Join::check_ones(&self.table, &self.rows, &mut meter)?;
        for group in 0..self.table.groups.len() {
            self.list(group, &mut meter)?;
        }
        self.pair_bytes = meter.finish()?;
        Ok(self.pairs.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let pair = self.pairs[k];
        if self.join.as_ref().is_none_or(|join| join.group != pair.group) {
            if let Some(before) = self.join.take() {
                before.release(rt);
            }
            self.join = Some(Join::new(&self.table, &self.rows, pair.group, row.steps(), rt)?);
        }
        let Some(join) = &mut self.join else { return Ok(None) };
        if !join.load(&self.table, &self.rows, pair, &self.operator, row)? {
            return Ok(None);
        }
        let Some(one) = &join.variants[pair.variant] else { return Ok(None) };
        let many = pair.many.map_or(u32::MAX, |many| self.table.groups[pair.group].many[many]);
        self.operator.annotations.set_series(many);
        self.operator.apply(self.table.is_swapped(), row, one.as_ref(), &mut self.scratch);
        let group = &self.table.groups[pair.group];
        let result = match pair.many {
            Some(many) => group.result(many, pair.variant),
            None => group.result_of_missing(pair.variant),
        };
        Ok(row.has_value().then_some(result))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        for annotation in self.operator.annotations.shown(self.operator.op, self.operator.span) {
            rt.annotate(annotation);
        }
        if let Some(join) = self.join.take() {
            join.release(rt);
        }
        rt.release(std::mem::take(&mut self.pair_bytes));
        self.rows.many.release(rt);
        self.rows.one.release(rt);
    }
}
