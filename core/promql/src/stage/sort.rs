//! `sort(…)` and its like: the order of an instant vector's series.

use std::cmp::Ordering;
use std::fmt;

use model::Labels;

use super::node::RowNode;
use crate::kept::Rows;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::Row;

/// What decides the order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SortBy {
    /// The number; NaN comes last in either direction, histograms are left out.
    Value {
        /// Largest first.
        is_descending: bool,
    },
    /// The values of these labels in natural order, then all labels.
    Labels {
        /// Which labels.
        names: Vec<String>,
        /// Last first.
        is_descending: bool,
    },
}

/// Keeps all rows when there is one step; else lets them pass.
#[derive(Debug)]
pub(super) struct SortNode {
    by: SortBy,
    names: SharedRoster,
    rows: Rows,
    order: Vec<u32>,
    steps: usize,
}

impl fmt::Display for SortBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value { is_descending: false } => f.write_str("ascending"),
            Self::Value { is_descending: true } => f.write_str("descending"),
            Self::Labels { names, is_descending } => {
                let direction = if *is_descending { " descending" } else { "" };
                write!(f, "by {}{direction}", names.join(", "))
            }
        }
    }
}

impl SortNode {
    pub(super) fn new(by: SortBy, names: SharedRoster, steps: usize) -> Self {
        let rows = Rows::new(steps);
        Self { by, names, rows, order: vec![], steps }
    }

    fn sort(&mut self, meter: &mut Meter<'_>) -> Result<(), OpError> {
        let (rows, names) = (&self.rows, &self.names);
        let value = |series: u32| rows.get(series).map_or(f64::NAN, |row| row.cell(0));
        let labels = |series: u32| &names.series[series as usize];
        match &self.by {
            SortBy::Value { is_descending } => {
                let by = |a: &u32, b: &u32| by_value(value(*a), value(*b), *is_descending);
                meter.sort_by(&mut self.order, by)
            }
            SortBy::Labels { names, is_descending } => meter.sort_by(&mut self.order, |a, b| {
                let order = by_labels(labels(*a), labels(*b), names);
                if *is_descending { order.reverse() } else { order }
            }),
        }
    }
}

impl RowNode for SortNode {
    fn take(
        &mut self,
        _operand: usize,
        series: u32,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        if matches!(self.by, SortBy::Value { .. }) {
            row.histograms.clear();
        }
        if !row.has_value() {
            return Ok(None);
        }
        if self.steps > 1 {
            return Ok(Some(series));
        }
        self.order.push(series);
        self.rows.insert(series, row.as_ref(), rt)?;
        Ok(None)
    }

    fn close(&mut self, rt: &dyn OperatorRuntime) -> Result<usize, OpError> {
        self.sort(&mut Meter::new(rt))?;
        Ok(self.order.len())
    }

    fn emit(
        &mut self,
        k: usize,
        row: &mut Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<Option<u32>, OpError> {
        let series = self.order[k];
        Ok(self.rows.take(series, row, rt).then_some(series))
    }

    fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
    }
}

fn by_value(a: f64, b: f64, is_descending: bool) -> Ordering {
    match a.partial_cmp(&b) {
        Some(order) => {
            if is_descending {
                order.reverse()
            } else {
                order
            }
        }
        None => a.is_nan().cmp(&b.is_nan()),
    }
}

fn by_labels(a: &Labels, b: &Labels, names: &[String]) -> Ordering {
    let mut orders = names
        .iter()
        .map(|name| natural(a.get(name).unwrap_or_default(), b.get(name).unwrap_or_default()));
    orders.find(|order| order.is_ne()).unwrap_or_else(|| a.cmp(b))
}

/// Natural order: runs of digits compare as numbers, other runs as texts; of two texts of which one
/// begins the other the shorter is first (`github.com/facette/natsort`).
fn natural(a: &str, b: &str) -> Ordering {
    if a == b {
        return Ordering::Equal;
    }
    let (mut left, mut right) = (Runs(a), Runs(b));
    loop {
        let (x, y) = match (left.next(), right.next()) {
            (Some(x), Some(y)) => (x, y),
            (None, _) => return Ordering::Less,
            (_, None) => return Ordering::Greater,
        };
        let order = match (x.parse::<u64>(), y.parse::<u64>()) {
            (Ok(x), Ok(y)) => x.cmp(&y),
            _ => x.cmp(y),
        };
        if order.is_ne() {
            return order;
        }
    }
}

/// Runs of digits and runs of other characters.
struct Runs<'a>(&'a str);

impl<'a> Iterator for Runs<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let is_number = self.0.chars().next()?.is_ascii_digit();
        let end = self.0.find(|c: char| c.is_ascii_digit() != is_number).unwrap_or(self.0.len());
        let (run, rest) = self.0.split_at(end);
        self.0 = rest;
        Some(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_texts_compare_as_numbers() {
        for (a, b) in [("host2", "host10"), ("1", "a"), ("a", "a1"), ("4m5", "4m600"), ("", "x")] {
            assert_eq!((natural(a, b), natural(b, a)), (Ordering::Less, Ordering::Greater));
        }
        assert_eq!(natural("01", "1"), Ordering::Less);
    }

    #[test]
    fn nan_is_last_in_either_direction() {
        for is_descending in [false, true] {
            assert_eq!(by_value(f64::NAN, 1.0, is_descending), Ordering::Greater);
            assert_eq!(by_value(1.0, f64::NAN, is_descending), Ordering::Less);
        }
        assert_eq!(by_value(1.0, 2.0, true), Ordering::Greater);
    }
}
