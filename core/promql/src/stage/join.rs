//! One match group of a binary operation: its partner, or the join of a group in which something may be ambiguous or missing.

use hashbrown::HashMap;

use super::binary::{Pair, Sides};
use crate::ast::BinaryOp;
use crate::bind::MatchTable;
use crate::kept::{Charge, Rows, Trimmed};
use crate::kernel::element::is_defined;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::{Row, RowRef};
use crate::tile::ABSENT;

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
    /// The merged rows of each variant, with the fill value where the one side is missing.
    variants: Rows,
    /// At which steps a missing many side is not filled in: there has been a result, or the one side
    /// is missing, too. Kept only where it would be.
    matched: Vec<bool>,
    /// For each [`MatchTable::conflict_key`], at which steps there was a result.
    taken: HashMap<u32, Trimmed<bool>>,
    charge: Charge,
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
            let merged = merged.get_or_insert_with(|| expanded(first, rows.one.steps()));
            if row.value_steps().any(|step| merged.as_ref().has_value_at(step)) {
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
            of.ones().for_each(|other| rows.one.remove(other, meter.runtime()));
            rows.one.insert_shared(one, merged.as_ref(), meter.runtime())?;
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
        let mut variants = Rows::new(steps);
        for (number, variant) in (0..).zip(&of.variants) {
            for row in variant.ones.iter().filter_map(|series| rows.one.get(*series)) {
                variants.merge(number, row, rt)?;
            }
        }
        let mut matched = vec![false; if table.matching.fill_left.is_some() { steps } else { 0 }];
        if let (Some(filling), Some(fill)) = (of.filling, table.matching.fill_right) {
            let mut filled = vec![fill; steps];
            let present = of.ones().filter_map(|series| rows.one.get(series));
            present.flat_map(RowRef::value_steps).for_each(|step| filled[step] = ABSENT);
            let filled = RowRef::of_numbers(0, &filled);
            variants.merge(filling, filled, rt)?;
            if !matched.is_empty() {
                filled.value_steps().for_each(|step| matched[step] = true);
            }
        }
        Ok(Self { group, variants, matched, taken: HashMap::new(), charge: Charge::default() })
    }

    /// Releases the charged memory and samples.
    pub(super) fn release(mut self, rt: &dyn OperatorRuntime) {
        self.variants.release(rt);
        self.charge.release(rt);
    }

    /// The one side of a pair, if it has a row.
    pub(super) fn variant(&self, pair: Pair) -> Option<RowRef<'_>> {
        self.variants.get(series_index(pair.variant))
    }

    /// Writes the many side of a pair into `row`. Returns whether there is one.
    pub(super) fn load(&self, table: &MatchTable, rows: &Sides, pair: Pair, row: &mut Row) -> bool {
        let Some(many) = pair.many else {
            let fill = table.matching.fill_left.unwrap_or(ABSENT);
            row.reset(self.variants.steps());
            for (cell, is_matched) in row.cells.iter_mut().zip(&self.matched) {
                *cell = if *is_matched { ABSENT } else { fill };
            }
            return true;
        };
        let Some(kept) = rows.many.get(many) else { return false };
        row.copy_from(kept, self.variants.steps());
        true
    }

    /// Records the steps at which both sides of a pair have values that `op` can combine.
    ///
    /// # Errors
    /// When two of the many would give results with the same labels at a step, or the query has no memory left.
    pub(super) fn record_matches(
        &mut self,
        table: &MatchTable,
        rows: &Sides,
        pair: Pair,
        op: BinaryOp,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Some(series) = pair.many else { return Ok(()) };
        let one = self.variants.get(series_index(pair.variant));
        let Some((many, one)) = rows.many.get(series).zip(one) else { return Ok(()) };
        let steps = many.within(one.steps()).steps();
        let defined = |step: &usize| match table.is_swapped() {
            true => is_defined(op, one.at(*step), many.at(*step)),
            false => is_defined(op, many.at(*step), one.at(*step)),
        };
        if !self.matched.is_empty() {
            steps.clone().filter(defined).for_each(|step| self.matched[step] = true);
        }
        let result = table.result(series, pair.variant);
        let Some(key) = result.and_then(|it| table.conflict_key(&table.groups[pair.group], it))
        else {
            return Ok(());
        };
        let exact = steps.start.max(rows.many_approximate_steps)..steps.end;
        let taken = self.taken.entry(key).or_default();
        taken.cover(exact.clone(), self.variants.steps(), &[false], &mut self.charge, rt)?;
        for step in exact.filter(defined) {
            if std::mem::replace(taken.at_mut(step), true) {
                return Err(table.several_matches());
            }
        }
        Ok(())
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
        for step in row.value_steps() {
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

fn expanded(row: RowRef<'_>, steps: usize) -> Row {
    let mut expanded = Row::default();
    expanded.copy_from(row, steps);
    expanded
}

/// Takes over the values of `other`, which has none where `row` has one.
fn merge(row: &mut Row, other: RowRef<'_>) {
    other.present().for_each(|(step, number)| row.cells[step] = number);
    row.histograms.extend_from_slice(other.histograms);
    row.histograms.sort_by_key(|at| at.step);
}
