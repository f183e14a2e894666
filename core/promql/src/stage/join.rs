//! One match group of a binary operation: its partner, or the join of a group in which something may be ambiguous or missing.

use hashbrown::HashMap;

use super::binary::{Operator, Pair, Sides};
use crate::bind::MatchTable;
use crate::kernel::element::is_defined;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Cell, Row, RowRef, live_steps};
use crate::tile::{ABSENT, is_absent};

/// What the many side of a group is joined with, as far as the one side tells.
#[derive(Debug, Clone, Copy)]
pub(super) enum Partner {
    /// Nothing, so the group has no result.
    Missing,
    /// The row of series `one`, which has the values of all series of `variant`. No other variant has any.
    Known { variant: u32, one: u32 },
    /// A [`Join`] decides it step by step, at the end.
    Undecided,
}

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
    /// For each [`MatchTable::conflict_key`], at which steps there was a result.
    taken: HashMap<u32, Vec<bool>>,
    reserved_bytes: usize,
}

impl Partner {
    /// Looks at the one side of a group, which has ended, and adds the group to [`Sides::overlapping`] if it belongs there.
    ///
    /// # Errors
    /// When the query may not go on.
    pub(super) fn find(
        table: &MatchTable,
        rows: &mut Sides,
        group: usize,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let of = &table.groups[group];
        meter.values(1)?;
        let mut present = of.ones().filter_map(|one| Some((one, rows.one.get(one)?)));
        let Some((one, first)) = present.next() else {
            return Ok(if of.filling.is_some() { Self::Undecided } else { Self::Missing });
        };
        let mut merged: Option<Row> = None;
        for (_, row) in present {
            meter.values(row.cells.len())?;
            let merged = merged.get_or_insert_with(|| owned(first));
            if overlap(merged.as_ref(), row) {
                rows.overlapping.push(group);
                return Ok(Self::Undecided);
            }
            merge(merged, row);
        }
        let has_row = |variant: &usize| {
            of.variants[*variant].ones.iter().any(|one| rows.one.get(*one).is_some())
        };
        let mut variants = (0..of.variants.len()).filter(has_row);
        let (Some(variant), None, false) = (variants.next(), variants.next(), table.has_filling())
        else {
            return Ok(Self::Undecided);
        };
        if let Some(merged) = merged {
            // Series that succeed each other, as after a restart of their exporter, are one partner.
            rows.one.replace(one, merged.as_ref(), meter.runtime())?;
            of.ones().filter(|other| *other != one).for_each(|other| rows.one.remove(other));
        }
        Ok(Self::Known { variant: series_index(variant), one })
    }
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
        let mut duplicates = vec![];
        for group in &rows.overlapping {
            let ones = table.groups[*group].ones().collect();
            duplicates.extend(first_duplicate(table, rows, ones, meter)?);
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
            let mut merged = owned(rows.next()?);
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
        Ok(Self { group, variants, matched, taken: HashMap::new(), reserved_bytes })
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
        let Some(kept) = rows.many.get(many) else { return Ok(false) };
        row.copy_from(kept);
        let defined = |step: &usize| {
            let (many, one) = (row.at(*step), one.at(*step));
            let (left, right) = if table.is_swapped() { (one, many) } else { (many, one) };
            is_defined(operator.op, left, right)
        };
        if !self.matched.is_empty() {
            (0..one.steps()).filter(defined).for_each(|step| self.matched[step] = true);
        }
        if let Some(key) = table.conflict_key(group, table.result(many, pair.variant)) {
            let taken = self.taken.entry(key).or_insert_with(|| vec![false; one.steps()]);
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
            let matters = rows.many_steps[step] || table.has_filling();
            let is_earlier = first.as_ref().is_none_or(|first| step < first.step);
            if let (Some(earlier), true, true) = (earlier, matters, is_earlier) {
                first = Some(Duplicate { step, earlier, later });
            }
        }
    }
    Ok(first)
}

fn owned(row: RowRef<'_>) -> Row {
    Row { cells: row.cells.to_vec(), histograms: row.histograms.to_vec() }
}

/// Whether both rows have a value at some step.
fn overlap(a: RowRef<'_>, b: RowRef<'_>) -> bool {
    let histogram_steps = a.histograms.iter().chain(b.histograms).map(|at| at.step as usize);
    let is_shared = |step: usize| a.has_value_at(step) && b.has_value_at(step);
    live_steps(b.cells).chain(histogram_steps).any(is_shared)
}

/// Takes over the values of `other`, which has none where `row` has one.
fn merge(row: &mut Row, other: RowRef<'_>) {
    for (cell, other) in row.cells.iter_mut().zip(other.cells) {
        *cell = if is_absent(*other) { *cell } else { *other };
    }
    row.histograms.extend_from_slice(other.histograms);
    row.histograms.sort_by_key(|at| at.step);
}
