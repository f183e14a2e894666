//! One match group of a binary operation in which something may be ambiguous or missing.

use super::binary::{Operator, Pair, Sides};
use crate::ast::MatchCardinality;
use crate::bind::MatchTable;
use crate::kernel::element::is_defined;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::row::{Cell, Row, RowRef};
use crate::tile::{ABSENT, is_absent};

/// The one side of a group, and what has been joined with it so far.
#[derive(Debug)]
pub(super) struct Join {
    pub(super) group: usize,
    /// The rows of each variant in one; where the one side is missing and filled in, with that
    /// value. `None` without any value.
    pub(super) variants: Vec<Option<Row>>,
    /// At which steps a missing many side is not filled in: there has been a result, or the one side
    /// is missing, too. Kept only where it would be.
    matched: Vec<bool>,
    /// Results that must not meet at a step: the first of them, and at which steps there was one.
    taken: Vec<(u32, Vec<bool>)>,
    reserved_bytes: usize,
}

impl Join {
    /// Whether at some step two series of the one side have values and equal matching labels.
    ///
    /// # Errors
    /// When they have; the earliest step counts, and at that the earliest series. Also when the query
    /// may not go on.
    pub(super) fn check_ones(
        table: &MatchTable,
        rows: &Sides,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let has_filling = table.matching.fill_left.is_some() || table.matching.fill_right.is_some();
        let mut duplicates = vec![];
        for group in table.groups.iter().filter(|group| group.has_several_ones()) {
            let ones = group.variants.iter().flat_map(|variant| variant.ones.iter().copied());
            duplicates.extend(first_duplicate(table, rows, ones.collect(), has_filling, meter)?);
        }
        let earlier = |a: &Duplicate, b: &Duplicate| {
            a.step.cmp(&b.step).then_with(|| table.compare_ones(a.later, b.later))
        };
        match duplicates.into_iter().min_by(earlier) {
            Some(found) => Err(table.duplicate_on_one_side([found.earlier, found.later])),
            None => Ok(()),
        }
    }

    /// Gathers the one side of a group, whose series do not meet.
    ///
    /// # Errors
    /// When the query has no memory left for it.
    pub(super) fn new(
        table: &MatchTable,
        rows: &Sides,
        group: usize,
        steps: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let of = &table.groups[group];
        let reserved_bytes = of.variants.len() * steps * size_of::<f64>();
        rt.reserve(reserved_bytes)?;
        let merged = |ones: &[u32]| {
            let mut rows = ones.iter().filter_map(|series| rows.one.get(*series));
            let mut merged = Row::default();
            merged.copy_from(rows.next()?);
            rows.for_each(|row| merge(&mut merged, row));
            Some(merged)
        };
        let mut variants: Vec<Option<Row>> =
            of.variants.iter().map(|variant| merged(&variant.ones)).collect();
        let mut matched = vec![false; if table.matching.fill_left.is_some() { steps } else { 0 }];
        if let (Some(filling), Some(fill)) = (of.filling, table.matching.fill_right) {
            let is_missing = |step: usize| {
                let absent = |row: &Row| matches!(row.at(step), Cell::Absent);
                variants.iter().flatten().all(absent)
            };
            let missing: Vec<usize> = (0..steps).filter(|step| is_missing(*step)).collect();
            let row = variants[filling as usize].get_or_insert_with(|| Row::absent(steps));
            for step in missing {
                row.cells[step] = fill;
                if let Some(is_matched) = matched.get_mut(step) {
                    *is_matched = true;
                }
            }
        }
        Ok(Self { group, variants, matched, taken: vec![], reserved_bytes })
    }

    /// Gives back what was charged.
    pub(super) fn release(self, rt: &dyn OperatorRuntime) {
        rt.release(self.reserved_bytes);
    }

    /// Writes the many side of a pair into `row`. Returns whether there is one.
    ///
    /// # Errors
    /// When two of the many would give results with the same labels at a step.
    pub(super) fn load(
        &mut self,
        table: &MatchTable,
        rows: &Sides,
        pair: Pair,
        operator: &Operator,
        row: &mut Row,
    ) -> Result<bool, OpError> {
        let Some(one) = &self.variants[pair.variant] else { return Ok(false) };
        let group = &table.groups[pair.group];
        let Some(many) = pair.many else {
            let fill = table.matching.fill_left.unwrap_or(ABSENT);
            row.reset(one.steps());
            for (cell, is_matched) in row.cells.iter_mut().zip(&self.matched) {
                *cell = if *is_matched { ABSENT } else { fill };
            }
            return Ok(true);
        };
        let Some(kept) = rows.many.get(group.many[many]) else { return Ok(false) };
        row.copy_from(kept);
        let defined = |step: &usize| {
            let (many, one) = (row.at(*step), one.at(*step));
            let (left, right) = if table.is_swapped() { (one, many) } else { (many, one) };
            is_defined(operator.op, left, right)
        };
        if !self.matched.is_empty() {
            (0..one.steps()).filter(defined).for_each(|step| self.matched[step] = true);
        }
        let is_one_to_one = table.matching.cardinality == MatchCardinality::OneToOne;
        if group.many.len() > 1 && (is_one_to_one || table.has_equal_results) {
            let labels = |result: u32| &table.roster.series[result as usize];
            let result = group.result(many, pair.variant);
            let is_same = |first: u32| is_one_to_one || labels(first) == labels(result);
            let known = self.taken.iter().position(|(first, _)| is_same(*first));
            let place = known.unwrap_or(self.taken.len());
            if known.is_none() {
                self.taken.push((result, vec![false; one.steps()]));
            }
            let taken = &mut self.taken[place].1;
            for step in (rows.many_approximate_steps..one.steps()).filter(defined) {
                if std::mem::replace(&mut taken[step], true) {
                    return Err(table.several_matches());
                }
            }
        }
        Ok(true)
    }
}

/// Two series of a group's one side that meet.
struct Duplicate {
    step: usize,
    earlier: u32,
    later: u32,
}

/// The first two of `ones` to meet at a step that matters: where the many side has a value, or at
/// all when values are filled in. Labels say which series is earlier, so that the text does not
/// depend on which partition has it.
fn first_duplicate(
    table: &MatchTable,
    rows: &Sides,
    mut ones: Vec<u32>,
    has_filling: bool,
    meter: &mut Meter<'_>,
) -> Result<Option<Duplicate>, OpError> {
    meter.sort_by(&mut ones, |a, b| table.compare_ones(*a, *b))?;
    let mut owners: Vec<Option<u32>> = vec![None; rows.many_steps.len()];
    let mut first: Option<Duplicate> = None;
    for later in ones {
        meter.values(owners.len())?;
        let Some(row) = rows.one.get(later) else { continue };
        let is_present = |step: &usize| !matches!(row.at(*step), Cell::Absent);
        for step in (0..owners.len()).filter(is_present) {
            let earlier = owners[step].replace(later);
            let matters = rows.many_steps[step] || has_filling;
            let is_earlier = first.as_ref().is_none_or(|first| step < first.step);
            if let (Some(earlier), true, true) = (earlier, matters, is_earlier) {
                first = Some(Duplicate { step, earlier, later });
            }
        }
    }
    Ok(first)
}

/// Takes over the values of `other`, which has none where `row` has one.
fn merge(row: &mut Row, other: RowRef<'_>) {
    for (step, cell) in row.cells.iter_mut().enumerate() {
        if !is_absent(other.cells[step]) {
            *cell = other.cells[step];
        }
    }
    row.histograms.extend_from_slice(other.histograms);
    row.histograms.sort_by_key(|at| at.step);
}
