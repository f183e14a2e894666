//! The order in which joins get their operands.
//!
//! A join gets all rows of its first operand before any of the second: the one side before the many side, and the operand
//! that decides a set operator before the other. So the second operand can be streamed, and the order of the results does
//! not depend on when fragments arrive. Sums above joins therefore always have the same bits.
//!
//! Callers read fragments in [`BoundStage::read_order`] as far as they can. Rows that come too early wait in [`EarlyRows`].

use std::collections::VecDeque;

use super::{BoundNode, BoundStage, NodeKind, Target};
use crate::ast::BinaryOp;
use crate::kept::Rows;
use crate::op::{OpError, OperatorRuntime};
use crate::row::Row;

/// Rows of a join's second operand that have come before the end of the first.
#[derive(Debug)]
pub(super) struct EarlyRows {
    /// The operand that they are of.
    pub(super) operand: usize,
    rows: Rows,
    /// In order of arrival.
    series: VecDeque<u32>,
}

impl BoundStage {
    /// The numbers of the fragments to read, in the order in which reading them buffers the fewest rows.
    #[must_use]
    pub fn read_order(&self) -> Vec<usize> {
        let nodes = &self.0.nodes;
        // For each fragment, from the root down: whether it is below the second operand of a node.
        let mut paths: Vec<Vec<bool>> = vec![vec![]; self.0.partitions.len()];
        for leaf in &self.0.leaves {
            let Some(fragment) = leaf.kind.fragment() else { continue };
            let is_second = |it: Target| nodes[it.node].kind.second_operand() == Some(it.operand);
            let targets = std::iter::successors(leaf.target, |it| nodes[it.node].target);
            paths[fragment] = targets.map(is_second).collect();
            paths[fragment].reverse();
        }
        let mut order = self.0.fragments.clone();
        order.sort_by_key(|fragment| &paths[*fragment]);
        order
    }
}

impl NodeKind {
    /// The operand that a join streams; `None` for other operators.
    fn second_operand(&self) -> Option<usize> {
        match self {
            Self::Binary { table, .. } => Some(usize::from(table.is_swapped())),
            Self::SetOperator { op, .. } => Some(usize::from(*op == BinaryOp::Or)),
            _ => None,
        }
    }

    /// Whether the row of a series of the second operand can affect a result, or cause an error.
    fn needs(&self, series: u32) -> bool {
        match self {
            Self::Binary { table, .. } => {
                table.has_several_ones || !table.group_of_many(series).variants.is_empty()
            }
            Self::SetOperator { op: BinaryOp::And, table } => {
                table.sides[table.left[series as usize] as usize].has_right
            }
            _ => true,
        }
    }
}

impl EarlyRows {
    /// The empty buffer of `node`, if that is a join.
    pub(super) fn of(node: &BoundNode) -> Option<Self> {
        let operand = node.kind.second_operand()?;
        Some(Self { operand, rows: Rows::new(node.steps), series: VecDeque::new() })
    }

    /// Keeps a copy of `row`, if `node` needs it.
    ///
    /// # Errors
    /// When the query has no memory left for it.
    pub(super) fn insert(
        &mut self,
        node: &BoundNode,
        series: u32,
        row: &Row,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if node.kind.needs(series) {
            self.rows.insert(series, row.as_ref(), rt)?;
            self.series.push_back(series);
        }
        Ok(())
    }

    /// Moves the oldest row to `row`, and returns its series.
    pub(super) fn pop(&mut self, row: &mut Row, rt: &dyn OperatorRuntime) -> Option<u32> {
        std::iter::from_fn(|| self.series.pop_front()).find(|it| self.rows.take(*it, row, rt))
    }

    /// Gives back what was charged.
    pub(super) fn release(mut self, rt: &dyn OperatorRuntime) {
        self.rows.release(rt);
    }
}
