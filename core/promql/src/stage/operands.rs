//! Operands of a join that are computed before the join is bound.
//!
//! `pods * on (team) group_left (version) builds` has a result for each pod and version that exist at the same time. Rosters
//! do not tell which these are, and under churn, all pairs are far more. So [`FinalStage::bind`] first returns a stage for
//! each operand of such a join. The caller runs it, and binds again with its rows.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use arrow_array::RecordBatch;

use super::bind::{Binder, Bound, Producer};
use super::{BoundStage, FinalStage, LeafKind};
use crate::ast::{MatchCardinality, Matching, Span};
use crate::downsampled::OldestRead;
use crate::grid::Grid;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::row::spanning;
use crate::tile::TileView;

/// Identifies an operand by the position of its join in the query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OperandKey {
    pub(super) join: Span,
    /// 0 for the left operand, and 1 for the right one.
    pub(super) side: usize,
}

/// An operand that has to be computed before binding can finish.
pub(super) struct NeededOperand {
    pub(super) key: OperandKey,
    pub(super) tree: FinalStage,
    pub(super) grid: Grid,
}

/// The rows of an operand.
#[derive(Debug)]
pub struct ComputedOperand {
    key: OperandKey,
    roster: SharedRoster,
    oldest: OldestRead,
    /// The fragments that were read for it.
    pub(super) fragments: Vec<usize>,
    /// For each series, the steps from its first value to its last one.
    pub(super) lives: Vec<Range<usize>>,
    /// The tiles, which are charged until the join takes them.
    tiles: Mutex<Vec<RecordBatch>>,
}

impl BoundStage {
    /// Whether this stage computes only an operand, which the next attempt to bind needs in its context.
    #[must_use]
    pub fn is_operand(&self) -> bool {
        self.0.operand.is_some()
    }

    /// Releases the tables of an operand's stage, and appends its output `tiles` to `operands`.
    ///
    /// # Errors
    /// When a tile is malformed, which would be a bug.
    pub fn finish_operand(
        self,
        tiles: Vec<RecordBatch>,
        operands: &mut Vec<Arc<ComputedOperand>>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Some(key) = self.0.operand else { return Ok(()) };
        rt.release(self.table_bytes());
        let mut lives = vec![0..0; self.roster().len()];
        for tile in &tiles {
            let view = TileView::new(tile, self.grid().steps)?;
            for (row, series) in view.series().iter().enumerate() {
                let life = &mut lives[*series as usize];
                *life = spanning(life.clone(), view.numbers(row).steps());
            }
        }
        operands.push(Arc::new(ComputedOperand {
            key,
            roster: SharedRoster::clone(self.roster()),
            oldest: self.oldest_read(),
            fragments: self.read_order(),
            lives,
            tiles: Mutex::new(tiles),
        }));
        Ok(())
    }
}

impl ComputedOperand {
    /// Takes the tiles, which the caller has to release.
    pub(super) fn take_tiles(&self) -> Vec<RecordBatch> {
        std::mem::take(&mut *self.tiles.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<'a> Binder<'a> {
    pub(super) fn computed(&self, key: OperandKey) -> Option<&'a Arc<ComputedOperand>> {
        self.context.operands.iter().find(|operand| operand.key == key)
    }

    /// Asks for the next operand of a join, and returns a placeholder for that join.
    pub(super) fn need_operand(
        &mut self,
        join: Span,
        matching: &Matching,
        trees: [&FinalStage; 2],
    ) -> Producer {
        if self.needed.is_none() {
            // The one side comes first: if few of its series have values, the many side can still be streamed.
            let one = usize::from(matching.cardinality != MatchCardinality::OneToMany);
            let has_one = self.computed(OperandKey { join, side: one }).is_some();
            let side = if has_one { 1 - one } else { one };
            let key = OperandKey { join, side };
            self.needed = Some(NeededOperand { key, tree: trees[side].clone(), grid: self.grid });
        }
        self.leaf(SharedRoster::default(), LeafKind::Nothing)
    }

    /// Binds the computed rows of an operand, or else its `tree`.
    pub(super) fn bind_operand(&mut self, key: OperandKey, tree: &FinalStage) -> Bound {
        let Some(operand) = self.computed(key) else { return self.bind(tree) };
        self.meter.charge(operand.roster.bytes() + size_of_val(operand.lives.as_slice()))?;
        let roster = SharedRoster::clone(&operand.roster);
        Ok(self.leaf(roster, LeafKind::Operand(Arc::clone(operand))).reading(operand.oldest))
    }
}
