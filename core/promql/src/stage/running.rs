//! A running final stage: pushes rows from the leaves up to the output.

use std::fmt;
use std::sync::Arc;

use arrow_array::RecordBatch;

use super::merge::MergedGroups;
use super::node::RowNode;
use super::order::EarlyRows;
use super::traced::TracedNode;
use super::{Bound, BoundNode, LeafKind, NodeKind, Target};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::Row;
use crate::tile::{ABSENT, TileBuilder, TileView, hold, release, rows_per_tile};

/// All operators of one query's final stage. Its inputs are numbered by [`super::BoundStage::input`].
pub struct RunningStage {
    bound: Arc<Bound>,
    leaves: Vec<RunningLeaf>,
    nodes: Vec<RunningNode>,
    /// Whether leaves without inputs have been told that they have ended.
    has_started: bool,
    /// The row that is on its way up; recycled.
    row: Row,
    output: TileBuilder,
    /// What the two are charged.
    row_bytes: usize,
}

struct RunningLeaf {
    /// Partitions that have not ended.
    open: usize,
    /// Of a leaf that merges.
    merging: Option<MergedGroups>,
}

struct RunningNode {
    /// Operands that have not ended.
    open: usize,
    node: Box<dyn RowNode>,
    /// Of a join, until its first operand has ended.
    early: Option<EarlyRows>,
}

impl BoundNode {
    /// The cells that it works with beside rows that it keeps: a row of its own, and the times and
    /// values of one that windows look at.
    fn scratch_cells(&self) -> usize {
        match &self.kind {
            NodeKind::Window { kind } => self.steps + 2 * kind.grid.steps,
            _ => self.steps,
        }
    }
}

impl RunningStage {
    pub(super) fn start(bound: Arc<Bound>, rt: &dyn OperatorRuntime) -> Result<Self, OpError> {
        let steps = bound.grid.steps;
        let leaves = bound.leaves.iter().map(|leaf| match &leaf.kind {
            LeafKind::Series { fragment, .. } => {
                Ok(RunningLeaf { open: bound.partitions[*fragment], merging: None })
            }
            LeafKind::Merge { fragment, op, span, metric, groups, of } => {
                let merging =
                    MergedGroups::new((*op, *span), metric, (*groups, leaf.steps), of, rt)?;
                Ok(RunningLeaf { open: bound.partitions[*fragment], merging: Some(merging) })
            }
            LeafKind::Vector(_) | LeafKind::Set(_) | LeafKind::Operand(_) | LeafKind::Nothing => {
                Ok(RunningLeaf { open: 0, merging: None })
            }
        });
        let leaves = leaves.collect::<Result<_, OpError>>()?;
        // A subquery may have very many steps.
        let rows = bound.nodes.iter().map(BoundNode::scratch_cells);
        let row_cells: usize = bound.leaves.iter().map(|leaf| leaf.steps).chain(rows).sum();
        let row_bytes = (row_cells + rows_per_tile(steps) * steps) * size_of::<f64>();
        rt.reserve(row_bytes)?;
        let nodes = bound.nodes.iter().enumerate().map(|(number, node)| {
            let mut running = node.kind.start(node.steps, &node.operands, rt)?;
            if rt.observer().is_some() {
                running = Box::new(TracedNode::new(number, running));
            }
            Ok(RunningNode { open: node.operands.len(), node: running, early: EarlyRows::of(node) })
        });
        let nodes = nodes.collect::<Result<_, OpError>>()?;
        let row = Row::absent(steps);
        let output = TileBuilder::for_series(steps).expecting(bound.roster.len());
        Ok(Self { leaves, nodes, has_started: false, row, output, row_bytes, bound })
    }

    /// Which fragment and partition an input stands for.
    fn place(&self, mut input: usize) -> (usize, usize) {
        for (fragment, partitions) in self.bound.partitions.iter().enumerate() {
            if input < *partitions {
                return (fragment, input);
            }
            input -= partitions;
        }
        (self.bound.partitions.len(), input)
    }

    fn start_once(
        &mut self,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if std::mem::replace(&mut self.has_started, true) {
            return Ok(());
        }
        for leaf in 0..self.leaves.len() {
            if self.leaves[leaf].open == 0 {
                self.close_leaf(leaf, out, rt)?;
            }
        }
        Ok(())
    }

    /// Takes `self.row`, a row of `series` for `target`, as far up as it goes.
    fn push_row(
        &mut self,
        mut target: Option<Target>,
        mut series: u32,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        while let Some(Target { node, operand }) = target {
            if let Some(early) = self.nodes[node].early.as_mut().filter(|it| it.operand == operand)
            {
                return early.insert(&self.bound.nodes[node], series, &self.row, rt);
            }
            match self.nodes[node].node.take(operand, series, &mut self.row, rt)? {
                Some(passed) => series = passed,
                None => return Ok(()),
            }
            target = self.bound.nodes[node].target;
        }
        if self.output.is_full() {
            self.flush(out, rt)?;
        }
        self.output.push(series, self.row.as_ref());
        self.row.histograms.clear();
        Ok(())
    }

    /// Charges the output tile at once, because one call can produce any number of them.
    fn flush(
        &mut self,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let tile = self.output.take()?;
        hold(&tile, rt)?;
        out.push(tile);
        Ok(())
    }

    fn push_series(
        &mut self,
        leaf: usize,
        offset: u32,
        tile: &TileView<'_>,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let (target, mut meter) = (self.bound.leaves[leaf].target, Meter::new(rt));
        for (i, series) in tile.series().iter().enumerate() {
            meter.values(self.row.steps())?;
            tile.copy_row(i, &mut self.row)?;
            self.push_row(target, series + offset, out, rt)?;
        }
        Ok(())
    }

    /// `of` has the number of each of the partition's groups among those of the leaf.
    fn push_states(
        &mut self,
        leaf: usize,
        of: &[u32],
        tile: &TileView<'_>,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let (target, mut meter) = (self.bound.leaves[leaf].target, Meter::new(rt));
        for (i, group) in tile.series().iter().enumerate() {
            meter.values(self.bound.leaves[leaf].steps)?;
            let group = of[*group as usize];
            if let Some(merging) = &mut self.leaves[leaf].merging
                && merging.take(group as usize, tile, i, &mut self.row, rt)?
            {
                self.push_row(target, group, out, rt)?;
            }
        }
        Ok(())
    }

    /// All partitions of a leaf have ended.
    fn close_leaf(
        &mut self,
        leaf: usize,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let bound = Arc::clone(&self.bound);
        let (target, mut meter) = (bound.leaves[leaf].target, Meter::new(rt));
        if let Some(mut merging) = self.leaves[leaf].merging.take() {
            for group in 0..merging.groups() {
                meter.values(bound.leaves[leaf].steps)?;
                if merging.emit(group, &mut self.row, rt) {
                    self.push_row(target, series_index(group), out, rt)?;
                }
            }
            merging.release(rt);
        }
        match &bound.leaves[leaf].kind {
            LeafKind::Vector(scalar) => {
                self.row.reset(bound.leaves[leaf].steps);
                for (step, cell) in self.row.cells.iter_mut().enumerate() {
                    *cell = scalar.at(step);
                }
                self.push_row(target, 0, out, rt)?;
            }
            LeafKind::Set(set) => {
                for tile in &set.tiles {
                    let tile = TileView::new(tile, set.grid.steps)?;
                    self.push_series(leaf, 0, &tile, out, rt)?;
                }
            }
            LeafKind::Operand(operand) => {
                for tile in operand.take_tiles() {
                    release(&tile, rt);
                    let tile = TileView::new(&tile, bound.leaves[leaf].steps)?;
                    self.push_series(leaf, 0, &tile, out, rt)?;
                }
            }
            LeafKind::Series { .. } | LeafKind::Merge { .. } | LeafKind::Nothing => {}
        }
        self.close_operand(target, out, rt)
    }

    /// The first operand of a join has ended, so the join takes the rows that have waited for that.
    fn push_early(
        &mut self,
        node: usize,
        mut early: EarlyRows,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let (target, mut meter) = (Target { node, operand: early.operand }, Meter::new(rt));
        while let Some(series) = early.pop(&mut self.row, rt) {
            meter.values(self.row.steps())?;
            self.push_row(Some(target), series, out, rt)?;
        }
        early.release(rt);
        Ok(())
    }

    /// An operand of a node has ended; ends the node, too, when it was the last one.
    fn close_operand(
        &mut self,
        mut target: Option<Target>,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        while let Some(Target { node, operand }) = target {
            if let Some(early) = self.nodes[node].early.take_if(|it| it.operand != operand) {
                self.push_early(node, early, out, rt)?;
            }
            self.nodes[node].open -= 1;
            if self.nodes[node].open > 0 {
                return Ok(());
            }
            target = self.bound.nodes[node].target;
            let rows = self.nodes[node].node.close(rt)?;
            let (steps, mut meter) = (self.bound.nodes[node].steps, Meter::new(rt));
            for k in 0..rows {
                meter.values(steps)?;
                // Whatever was pushed last may have had other steps.
                self.row.cells.resize(steps, ABSENT);
                if let Some(series) = self.nodes[node].node.emit(k, &mut self.row, rt)? {
                    self.push_row(target, series, out, rt)?;
                }
            }
            self.nodes[node].node.release(rt);
        }
        Ok(())
    }

    /// Takes one tile of `input`, and may add some to `out`. These stay charged until [`crate::tile::release`].
    ///
    /// # Errors
    /// When the data violates an operator's rules or a limit is exceeded.
    pub fn push(
        &mut self,
        input: usize,
        tile: &RecordBatch,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        rt.check()?;
        self.start_once(out, rt)?;
        let (of_fragment, partition) = self.place(input);
        let bound = Arc::clone(&self.bound);
        for (leaf, bound_leaf) in bound.leaves.iter().enumerate() {
            if bound_leaf.kind.fragment() != Some(of_fragment) {
                continue;
            }
            let tile = TileView::new(tile, bound_leaf.steps)?;
            match &bound_leaf.kind {
                LeafKind::Series { offsets, .. } => {
                    self.push_series(leaf, offsets[partition], &tile, out, rt)?;
                }
                LeafKind::Merge { of, .. } => {
                    self.push_states(leaf, &of[partition], &tile, out, rt)?;
                }
                LeafKind::Vector(_)
                | LeafKind::Set(_)
                | LeafKind::Operand(_)
                | LeafKind::Nothing => {}
            }
        }
        Ok(())
    }

    /// Learns that `input` has ended, and may add tiles to `out`.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn end(
        &mut self,
        input: usize,
        out: &mut Vec<RecordBatch>,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        self.start_once(out, rt)?;
        let (of_fragment, _) = self.place(input);
        let bound = Arc::clone(&self.bound);
        for (leaf, of) in bound.leaves.iter().enumerate() {
            if of.kind.fragment() == Some(of_fragment) && self.leaves[leaf].open > 0 {
                self.leaves[leaf].open -= 1;
                if self.leaves[leaf].open == 0 {
                    self.close_leaf(leaf, out, rt)?;
                }
            }
        }
        if self.leaves.iter().any(|leaf| leaf.open > 0) {
            return Ok(());
        }
        rt.release(std::mem::take(&mut self.row_bytes));
        if !self.output.is_empty() {
            self.flush(out, rt)?;
        }
        Ok(())
    }
}

impl fmt::Debug for RunningStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningStage").field("bound", &self.bound).finish_non_exhaustive()
    }
}
