//! Merges the results that consecutive ranges of one partition's series have for a fragment.
//!
//! They are merged as those of partitions are, in their order. Unlike there, the roster is known before any range has run,
//! and rows that need no merging pass through at once.

use std::fmt;

use arrow_array::RecordBatch;

use super::choose::RunningChoice;
use super::combine::{merge_rosters, merge_states, renumbered};
use super::{FragmentEnd, FragmentSink};
use crate::fragment::Fragment;
use crate::kernel::aggregate::{AggregateAnnotations, GroupStates};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;

/// Merges the tiles of ranges into those of the partition.
pub struct RangeMerger<'a> {
    fragment: &'a Fragment,
    rt: &'a dyn OperatorRuntime,
    roster: SharedRoster,
    /// For each range, the positions of its series in `roster`.
    positions: Vec<Vec<u32>>,
    /// The memory charged for `roster` and `positions`.
    table_bytes: usize,
    /// Started with the first tile, because a worker may bind several partitions before it runs one.
    reduction: Option<Reduction<'a>>,
    end: FragmentEnd,
}

enum Reduction<'a> {
    None,
    Groups(Box<GroupStates>, AggregateAnnotations),
    Choice(Box<RunningChoice<'a>>),
}

impl<'a> RangeMerger<'a> {
    /// A merger for ranges with these `rosters`. The fragment must [have a known size](Fragment::has_known_size).
    ///
    /// # Errors
    /// When the query exceeds a limit or was canceled.
    pub fn new(
        fragment: &'a Fragment,
        rosters: &[SharedRoster],
        rt: &'a dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let mut meter = Meter::new(rt);
        let (roster, positions) = merge_rosters(fragment, rosters, &mut meter)?;
        let table_bytes = meter.finish()?;
        let end = FragmentEnd::default();
        Ok(Self { fragment, rt, roster, positions, table_bytes, reduction: None, end })
    }

    /// The series, or groups, of all ranges.
    #[must_use]
    pub const fn roster(&self) -> &SharedRoster {
        &self.roster
    }

    /// Adds a tile of the range with this number. Ranges come in their order.
    ///
    /// # Errors
    /// As [`Self::new`], and when the receiver is gone.
    pub fn add(
        &mut self,
        range: usize,
        tile: &RecordBatch,
        out: &mut dyn FragmentSink,
    ) -> Result<(), OpError> {
        self.rt.check()?;
        let reduction = match self.reduction.take() {
            Some(reduction) => reduction,
            None => self.start()?,
        };
        let positions = &self.positions[range];
        match self.reduction.insert(reduction) {
            Reduction::None => out.tile(renumbered(tile, positions)?),
            Reduction::Groups(states, annotations) => {
                merge_states(self.fragment, tile, positions, states, annotations, self.rt)
            }
            Reduction::Choice(choice) => choice.add_tile(&renumbered(tile, positions)?, out),
        }
    }

    /// Adds the cost of a range that has ended.
    pub fn add_end(&mut self, FragmentEnd { samples_read, counts }: FragmentEnd) {
        self.end.samples_read += samples_read;
        match (&mut self.end.counts, counts) {
            (Some(all), Some(counts)) => all.add_all(&counts),
            (all, counts) => *all = all.take().or(counts),
        }
    }

    /// Sends what it has kept, and returns the cost of all ranges.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn finish(self, out: &mut dyn FragmentSink) -> Result<FragmentEnd, OpError> {
        match (self.reduction, &self.fragment.aggregate) {
            (Some(Reduction::Groups(states, annotations)), Some(aggregate)) => {
                states.send(self.rt, |tile| out.tile(tile))?;
                annotations.annotate(aggregate.op, aggregate.span, self.rt);
            }
            (Some(Reduction::Choice(choice)), _) => choice.finish(out)?,
            _ => {}
        }
        self.rt.release(self.table_bytes);
        Ok(self.end)
    }

    fn start(&self) -> Result<Reduction<'a>, OpError> {
        let Fragment { aggregate, choice, grid, .. } = self.fragment;
        if let Some(aggregate) = aggregate {
            let states =
                GroupStates::reserve(aggregate.op, self.roster.len(), grid.steps, self.rt)?;
            return Ok(Reduction::Groups(Box::new(states), AggregateAnnotations::default()));
        }
        let Some(choice) = choice else { return Ok(Reduction::None) };
        Ok(Reduction::Choice(Box::new(RunningChoice::new(
            choice,
            &self.roster,
            grid.steps,
            self.rt,
        )?)))
    }
}

impl fmt::Debug for RangeMerger<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RangeMerger").field("fragment", &self.fragment).finish_non_exhaustive()
    }
}
