//! Which series of two sets are alike for `and`, `or` and `unless`.

use model::Labels;

use super::match_groups;
use crate::ast::{BinaryOp, Matching};
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{Roster, SharedRoster};

/// The groups of series that are alike.
#[derive(Debug)]
pub(crate) struct SetTable {
    /// The group of each series of the left operand.
    pub(crate) left: Vec<u32>,
    /// The group of each series of the right operand.
    pub(crate) right: Vec<u32>,
    /// Of each group, which sides it has.
    pub(crate) sides: Vec<Sides>,
    /// The series of the left operand; for `or`, those of the right one follow.
    pub(crate) roster: SharedRoster,
}

/// Which operands have series in a group.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sides {
    /// The left one has.
    pub(crate) has_left: bool,
    /// The right one has.
    pub(crate) has_right: bool,
}

impl SetTable {
    /// Compares the series of two rosters.
    pub(crate) fn bind(
        op: BinaryOp,
        matching: &Matching,
        left: &SharedRoster,
        right: &SharedRoster,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        let ([lefts, rights], groups) = match_groups(matching, left, right, meter)?;
        let mut sides = vec![Sides::default(); groups];
        lefts.iter().for_each(|group| sides[*group as usize].has_left = true);
        rights.iter().for_each(|group| sides[*group as usize].has_right = true);
        let roster = match op {
            BinaryOp::Or => {
                meter.charge((left.len() + right.len()) * size_of::<Labels>())?;
                SharedRoster::new(joined(left, right))
            }
            _ => SharedRoster::clone(left),
        };
        Ok(Self { left: lefts, right: rights, sides, roster })
    }
}

/// The series of both.
fn joined(left: &Roster, right: &Roster) -> Roster {
    let series = left.series.iter().chain(&right.series).cloned().collect();
    let has_leaving = !left.leaving.is_empty() || !right.leaving.is_empty();
    let flags = |of: &'_ Roster| -> Vec<bool> { (0..of.len()).map(|i| of.is_leaving(i)).collect() };
    let leaving = if has_leaving { [flags(left), flags(right)].concat() } else { vec![] };
    Roster { series, leaving }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bind::drop_names;
    use crate::roster::NameRemoval;
    use crate::testing::Ledger;

    #[test]
    fn series_are_alike_in_their_matching_labels() {
        let roster = |name: &str, values: &[&str]| {
            let labels = |a: &&str| Labels::from_pairs([("__name__", name), ("a", *a)]);
            Roster::shared(values.iter().map(labels).collect())
        };
        let (left, right) = (roster("m", &["1", "2"]), roster("n", &["2", "3"]));
        let ledger = Ledger::default();
        let mut meter = Meter::new(&ledger);
        let mut bind = |op, right: &SharedRoster| {
            SetTable::bind(op, &Matching::default(), &left, right, &mut meter).unwrap()
        };
        let table = bind(BinaryOp::And, &right);
        assert_eq!((&table.left[..], &table.right[..]), (&[0, 1][..], &[1, 2][..]));
        let sides: Vec<_> = table.sides.iter().map(|it| (it.has_left, it.has_right)).collect();
        assert_eq!(sides, [(true, false), (true, true), (false, true)]);
        assert_eq!(table.roster, left);

        let right = drop_names(&right, NameRemoval::Delayed, &mut Meter::new(&ledger)).unwrap();
        let table = bind(BinaryOp::Or, &right);
        assert_eq!(table.roster.len(), 4);
        assert_eq!(table.roster.leaving, [false, false, true, true]);
    }
}
