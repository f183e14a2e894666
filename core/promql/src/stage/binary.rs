//! `left op right` over series that are matched one to one, many to one or one to many.

use std::ops::Range;
use std::sync::Arc;

use super::join::{Join, Partner};
use super::node::RowNode;
use crate::ast::{BinaryOp, MatchCardinality, Span};
use crate::bind::MatchTable;
use crate::downsampled::OldestRead;
use crate::kept::Rows;
use crate::kernel::element::{OperatorAnnotations, combine};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, RowRef, spanning};

/// Joins the rows of two operands.
///
/// The one side [comes first](super::order), and is buffered. A row of the many side then passes at once if it has one
/// partner and its result conflicts with no other. Other rows wait for the end, because whether they are ambiguous is
/// decided step by step, and depends on which steps are downsampled.
#[derive(Debug)]
pub(super) struct BinaryNode {
    operator: Operator,
    table: Arc<MatchTable>,
    /// What the many side and the one side read.
    oldest: [OldestRead; 2],
    /// Rows that wait.
    rows: Sides,
    /// The partner of each group; empty until the one side has ended.
    partners: Vec<Partner>,
    /// What is computed at the end.
    pairs: Vec<Pair>,
    /// The group whose pairs are being computed.
    join: Option<Join>,
    scratch: Row,
    /// What the partners and pairs were charged.
    reserved_bytes: usize,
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
    /// The groups in which two series of the one side have values at the same step.
    pub(super) overlapping: Vec<usize>,
    /// At which steps the many side has any value at all; kept only when there are such groups, which
    /// matter at no other steps.
    pub(super) many_steps: Vec<bool>,
    /// How many of the first steps of the many side are downsampled; known at the end.
    pub(super) many_approximate_steps: usize,
}

/// A result to be computed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pair {
    pub(super) group: usize,
    /// The series of the many side; `None` where it is missing and filled in.
    pub(super) many: Option<u32>,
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
            scratch.copy_from(one, many.steps());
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
            many: Rows::new(steps),
            one: Rows::new(steps),
            overlapping: vec![],
            many_steps: vec![],
            many_approximate_steps: 0,
        };
        let (partners, pairs, scratch) = (vec![], vec![], Row::absent(steps));
        Self {
            operator,
            table,
            oldest,
            rows,
            partners,
            pairs,
            join: None,
            scratch,
            reserved_bytes: 0,
        }
    }

    /// Finds the partner of each group, unless that is done. The one side must have ended.
    fn find_partners(&mut self, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        if self.partners.len() == self.table.groups.len() {
            return Ok(());
        }
        let mut meter = Meter::new(rt);
        meter.charge(self.table.groups.len() * size_of::<Partner>())?;
        self.partners.reserve_exact(self.table.groups.len());
        for group in 0..self.table.groups.len() {
            self.partners.push(Partner::find(&self.table, &mut self.rows, group, &mut meter)?);
        }
        if !self.rows.overlapping.is_empty() {
            self.rows.many_steps = vec![false; self.scratch.steps()];
        }
        self.reserved_bytes += meter.finish()?;
        Ok(())
    }

    fn take_many(
        &mut self,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        self.find_partners(rt)?;
        if !self.rows.many_steps.is_empty() {
            let steps = row.as_ref().trimmed().value_steps();
            steps.for_each(|step| self.rows.many_steps[step] = true);
        }
        let group = self.table.many[series as usize] as usize;
        match self.partners[group] {
            Partner::Missing => return Ok(None),
            Partner::Known { variant, one } => {
                let Some(result) = self.table.result(series, variant as usize) else {
                    return Ok(None);
                };
                if self.table.conflict_key(&self.table.groups[group], result).is_none()
                    && let Some(one) = self.rows.one.get(one)
                {
                    self.operator.annotations.set_series(series);
                    self.operator.apply(self.table.is_swapped(), row, one, &mut self.scratch);
                    return Ok(row.has_value().then_some(result));
                }
            }
            Partner::Undecided => {}
        }
        self.rows.many.insert(series, row.as_ref(), rt)?;
        Ok(None)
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
        if table.matching.cardinality == MatchCardinality::OneToOne {
            for group in table.groups.iter().filter(|group| group.many.len() > 1) {
                self.rows.many.keep_most_plausible(&group.many, many_steps, meter)?;
            }
        }
        for group in &self.rows.overlapping {
            let mut ones: Vec<u32> = table.groups[*group].ones().collect();
            meter.sort_by(&mut ones, |a, b| table.compare_ones(*a, *b))?;
            self.rows.one.keep_most_plausible(&ones, one_steps, meter)?;
        }
        Ok(())
    }

    /// The steps at which a variant of a group's one side may have a value.
    fn variant_steps(&self, group: usize, variant: usize) -> Range<usize> {
        if self.table.groups[group].filling == Some(series_index(variant)) {
            return 0..self.scratch.steps();
        }
        let ones = self.table.groups[group].variants[variant].ones.iter();
        ones.filter_map(|one| self.rows.one.get(*one)).map(RowRef::steps).fold(0..0, spanning)
    }

    /// Lists the results of a group that have not passed already.
    fn list(&mut self, group: usize, meter: &mut Meter<'_>) -> Result<(), OpError> {
        let of = &self.table.groups[group];
        for variant in 0..of.variants.len() {
            let before = self.pairs.len();
            let steps = self.variant_steps(group, variant);
            let meets = |row: RowRef<'_>| !row.within(steps.clone()).cells.is_empty();
            let waiting = of.many.iter().filter(|it| self.rows.many.get(**it).is_some_and(meets));
            self.pairs.extend(waiting.map(|many| Pair { group, many: Some(*many), variant }));
            meter.values(1 + of.many.len())?;
            meter.charge((self.pairs.len() - before) * size_of::<Pair>())?;
        }
        if self.table.matching.fill_left.is_some() {
            meter.charge(of.variants.len() * size_of::<Pair>())?;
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
        if operand == usize::from(self.table.is_swapped()) {
            return self.take_many(series, row, rt);
        }
        if self.table.needs_one(series) {
            self.rows.one.insert_shared(series, row.as_ref(), rt)?;
        }
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.find_partners(rt)?;
        let mut meter = Meter::new(rt);
        self.resolve_overlaps(&mut meter)?;
        Join::check_ones(&self.table, &self.rows, &mut meter)?;
        for group in 0..self.table.groups.len() {
            self.list(group, &mut meter)?;
        }
        self.reserved_bytes += meter.finish()?;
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
                let done = &self.table.groups[before.group].many;
                done.iter().for_each(|many| self.rows.many.remove(*many, rt));
                before.release(rt);
            }
            self.join = Some(Join::new(&self.table, &self.rows, pair.group, row.steps(), rt)?);
            self.table.groups[pair.group].ones().for_each(|one| self.rows.one.remove(one, rt));
        }
        let Some(join) = &mut self.join else { return Ok(None) };
        if !join.load(&self.table, &self.rows, pair, row) {
            return Ok(None);
        }
        join.record_matches(&self.table, &self.rows, pair, self.operator.op, rt)?;
        let Some(one) = join.variant(pair) else { return Ok(None) };
        self.operator.annotations.set_series(pair.many.unwrap_or(u32::MAX));
        self.operator.apply(self.table.is_swapped(), row, one, &mut self.scratch);
        let result = match pair.many {
            Some(many) => self.table.result(many, pair.variant),
            None => Some(self.table.groups[pair.group].result_of_missing(pair.variant)),
        };
        Ok(result.filter(|_| row.has_value()))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        for annotation in self.operator.annotations.shown(self.operator.op, self.operator.span) {
            rt.annotate(annotation);
        }
        if let Some(join) = self.join.take() {
            join.release(rt);
        }
        rt.release(std::mem::take(&mut self.reserved_bytes));
        self.rows.many.release(rt);
        self.rows.one.release(rt);
    }
}
