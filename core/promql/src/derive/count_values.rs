//! `count_values`: one series for each value of each group, with how many series have it.
//!
//! Values become labels, so the series of the result are known only after the last row.

use arrow_array::RecordBatch;
use hashbrown::HashMap;
use model::labels::{METRIC_NAME, SelectedLabels};

use crate::ast::Grouping;
use crate::bind::{GroupMap, KeyIndex};
use crate::kept::{Charge, Trimmed};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::print::decimal;
use crate::roster::{Roster, SharedRoster};
use crate::row::{Row, RowRef};
use crate::series_set::SeriesSet;
use crate::tile::{ABSENT, TileBuilder, TileView, hold, is_absent};

/// Counts the values of groups.
#[derive(Debug)]
pub(crate) struct ValueCounts<'a> {
    /// The label for the value; `None` when `without` takes it away again.
    label: Option<&'a str>,
    groups: SharedRoster,
    steps: usize,
    /// The row of each number of each group.
    places: HashMap<(u32, u64), u32>,
    /// The row of each series. Groups that differ only in what is now the value's label share theirs.
    index: KeyIndex,
    rows: Vec<Trimmed<f64>>,
    charge: Charge,
}

impl<'a> ValueCounts<'a> {
    /// Of `groups`, which `grouping` has made.
    pub(crate) fn new(
        label: &'a str,
        grouping: &Grouping,
        groups: SharedRoster,
        steps: usize,
    ) -> Self {
        let is_listed = grouping.labels.iter().any(|listed| listed == label);
        let is_removed = grouping.is_without && (is_listed || label == METRIC_NAME);
        Self {
            label: (!is_removed).then_some(label),
            groups,
            steps,
            places: HashMap::new(),
            index: KeyIndex::default(),
            rows: vec![],
            charge: Charge::default(),
        }
    }

    /// Counts the values of a series of `group`.
    pub(crate) fn add(
        &mut self,
        group: u32,
        row: RowRef<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        meter.values(row.cells.len())?;
        // Values that are worth counting seldom change.
        let mut last: Option<(u64, u32)> = None;
        for (step, number) in row.trimmed().present() {
            // All NaNs read the same.
            let bits = if number.is_nan() { f64::NAN.to_bits() } else { number.to_bits() };
            let place = match last {
                Some((same, place)) if same == bits => place,
                _ => self.place(group, bits, meter)?,
            };
            last = Some((bits, place));
            self.count(place, step, meter.runtime())?;
        }
        for histogram in row.histograms {
            let place = self.place_of_text(group, &histogram.value.to_string(), meter)?;
            self.count(place, histogram.step as usize, meter.runtime())?;
        }
        Ok(())
    }

    /// Takes the series of the result, after the last row.
    pub(crate) fn take_roster(&mut self) -> SharedRoster {
        Roster::shared(std::mem::take(&mut self.index).into_keys())
    }

    /// Sends the rows of the result in tiles of `builder`, which has one column of cells, and frees them.
    pub(crate) fn send(
        mut self,
        mut builder: TileBuilder,
        rt: &dyn OperatorRuntime,
        mut out: impl FnMut(RecordBatch) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        for (series, row) in (0..).zip(self.rows) {
            if builder.is_full() {
                out(builder.take()?)?;
            }
            builder.push(series, row.as_row());
            self.charge.remove_samples(row.as_row().samples(), rt);
            self.charge.remove_bytes(row.bytes(), rt);
        }
        self.charge.release(rt);
        if builder.is_empty() { Ok(()) } else { out(builder.take()?) }
    }

    fn count(&mut self, place: u32, step: usize, rt: &dyn OperatorRuntime) -> Result<(), OpError> {
        let row = &mut self.rows[place as usize];
        row.cover(step..step + 1, self.steps, &[ABSENT], &mut self.charge, rt)?;
        let count = row.at_mut(step);
        if is_absent(*count) {
            self.charge.add_samples(1, rt)?;
            *count = 0.0;
        }
        *count += 1.0;
        Ok(())
    }

    fn place(&mut self, group: u32, bits: u64, meter: &mut Meter<'_>) -> Result<u32, OpError> {
        if let Some(known) = self.places.get(&(group, bits)) {
            return Ok(*known);
        }
        let place = self.place_of_text(group, &decimal(f64::from_bits(bits)), meter)?;
        // A table has room for twice as many.
        meter.charge(2 * size_of::<((u32, u64), u32)>())?;
        self.places.insert((group, bits), place);
        Ok(place)
    }

    fn place_of_text(
        &mut self,
        group: u32,
        value: &str,
        meter: &mut Meter<'_>,
    ) -> Result<u32, OpError> {
        let mut labels = self.groups.series[group as usize].clone();
        if let Some(label) = self.label {
            labels = labels.with(label, value, &mut vec![]);
        }
        let place = self.index.get_or_insert(SelectedLabels::all(&labels), meter)?;
        if place as usize == self.rows.len() {
            self.charge.add_bytes(2 * size_of::<Trimmed<f64>>(), meter.runtime())?;
            self.rows.push(Trimmed::default());
        }
        Ok(place)
    }
}

/// Counts the values of `set`, whose text becomes `label`.
pub(super) fn apply(
    label: &str,
    grouping: &Grouping,
    set: &SeriesSet,
    meter: &mut Meter<'_>,
) -> Result<SeriesSet, OpError> {
    let steps = set.grid.steps;
    let GroupMap { groups, of } = GroupMap::bind(&set.roster, grouping, false, meter)?;
    let mut counts = ValueCounts::new(label, grouping, groups, steps);
    let mut row = Row::default();
    for tile in &set.tiles {
        let view = TileView::new(tile, steps)?;
        for (i, series) in view.series().iter().enumerate() {
            view.copy_row(i, &mut row)?;
            counts.add(of[*series as usize], row.as_ref(), meter)?;
        }
    }
    let roster = counts.take_roster();
    let mut tiles = vec![];
    counts.send(TileBuilder::for_series(steps), meter.runtime(), |tile| {
        hold(&tile, meter.runtime())?;
        tiles.push(tile);
        Ok(())
    })?;
    Ok(SeriesSet { grid: set.grid, roster, tiles, oldest: set.oldest })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Ledger, labels};

    /// Counts rows of two groups, `{a="1"}` and `{a="2"}`.
    fn counted(label: &str, grouping: &Grouping, rows: &[(u32, [f64; 3])]) -> Vec<String> {
        let groups = Roster::shared(vec![labels(&[("a", "1")]), labels(&[("a", "2")])]);
        let (ledger, mut lines) = (Ledger::default(), vec![]);
        let (mut meter, mut counts) =
            (Meter::new(&ledger), ValueCounts::new(label, grouping, groups, 3));
        for (group, cells) in rows {
            counts.add(*group, RowRef::of_numbers(0, cells), &mut meter).unwrap();
        }
        let roster = counts.take_roster();
        for (labels, row) in roster.series.iter().zip(counts.rows) {
            let cell = |it: &f64| if is_absent(*it) { "_".to_owned() } else { it.to_string() };
            let cells: Vec<String> = (0..3).map(|step| cell(&row.as_row().cell(step))).collect();
            lines.push(format!("{labels} {}", cells.join(" ")));
        }
        lines
    }

    #[test]
    fn each_value_of_a_group_has_a_row() {
        let by = Grouping { is_without: false, labels: vec!["a".to_owned()] };
        let rows = [(0, [4.0, 4.0, ABSENT]), (1, [4.0, 5.0, 4.0]), (0, [ABSENT, 4.0, f64::NAN])];
        let expected = [
            r#"{a="1", v="4"} 1 2 _"#,
            r#"{a="2", v="4"} 1 _ 1"#,
            r#"{a="2", v="5"} _ 1 _"#,
            r#"{a="1", v="NaN"} _ _ 1"#,
        ];
        assert_eq!(counted("v", &by, &rows), expected);
        // The value takes the place of what made the groups different.
        assert_eq!(counted("a", &by, &rows[..2]), [r#"{a="4"} 2 1 1"#, r#"{a="5"} _ 1 _"#]);
    }

    #[test]
    fn a_label_that_is_not_wanted_tells_no_values_apart() {
        let without = Grouping { is_without: true, labels: vec!["v".to_owned()] };
        let rows = [(0, [1.0, 2.0, ABSENT]), (0, [3.0, 3.0, 3.0])];
        for label in ["v", METRIC_NAME] {
            assert_eq!(counted(label, &without, &rows), [r#"{a="1"} 2 2 1"#]);
        }
    }

    #[test]
    fn numbers_have_no_exponent() {
        let numbers = [1e21, 1e-7, -0.0, f64::NEG_INFINITY, f64::NAN, 2.5];
        let texts = ["1000000000000000000000", "0.0000001", "-0", "-Inf", "NaN", "2.5"];
        assert_eq!(numbers.map(decimal), texts);
    }
}
