//! Bind: leaves and nodes with their tables, operands before their operators.

use std::sync::Arc;

use super::operands::{NeededOperand, OperandKey};
use super::{
    BindContext, BoundLeaf, BoundNode, BoundStage, FinalStage, LeafKind, NodeKind, Target,
    WindowKind,
};
use crate::bind::{
    DuplicateMap, GroupMap, Relabel, drop_names, remove_leaving, roster_without_name,
};
use crate::downsampled::OldestRead;
use crate::fragment::{Duplicates, MapStep};
use crate::grid::Grid;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{NameRemoval, Roster, SharedRoster, series_index};

/// Gathers leaves and nodes.
pub(super) struct Binder<'a> {
    pub(super) context: &'a BindContext<'a>,
    pub(super) meter: Meter<'a>,
    /// Of the operands that are being bound.
    pub(super) grid: Grid,
    pub(super) leaves: Vec<BoundLeaf>,
    pub(super) nodes: Vec<BoundNode>,
    estimated_bytes: usize,
    /// The first operand that has to be computed. If there is one, all that was bound is discarded.
    pub(super) needed: Option<NeededOperand>,
}

/// Something that pushes rows, and the series they are of.
pub(super) struct Producer {
    pub(super) roster: SharedRoster,
    /// The expected number of rows; 0 if values decide it.
    pub(super) rows: usize,
    oldest: OldestRead,
    from: Source,
}

/// What becomes of a subtree.
pub(super) type Bound = Result<Producer, OpError>;

/// What pushes rows.
#[derive(Clone, Copy)]
enum Source {
    Leaf(usize),
    Node(usize),
}

impl FinalStage {
    /// Computes all tables, which stay charged with [`BoundStage::table_bytes`]. The result may be only
    /// [an operand](BoundStage::is_operand).
    ///
    /// # Errors
    /// When the query has no memory left for them, was canceled, or its deadline passed.
    pub fn bind(
        &self,
        context: &BindContext<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<BoundStage, OpError> {
        self.bind_as(None, context, rt)
    }

    fn bind_as(
        &self,
        operand: Option<OperandKey>,
        context: &BindContext<'_>,
        rt: &dyn OperatorRuntime,
    ) -> Result<BoundStage, OpError> {
        let mut binder = Binder::new(context, rt);
        let (roster, oldest) = binder.root(self)?;
        let Binder { leaves, nodes, estimated_bytes, meter, needed, .. } = binder;
        if let Some(NeededOperand { key, tree, grid }) = needed {
            drop((roster, leaves, nodes));
            meter.release();
            return tree.bind_as(Some(key), &BindContext { grid, is_last: false, ..*context }, rt);
        }
        let is_wanted = |fragment: &usize| match operand {
            Some(_) => leaves.iter().any(|leaf| leaf.kind.fragment() == Some(*fragment)),
            None => !context.operands.iter().any(|it| it.fragments.contains(fragment)),
        };
        let fragments = (0..context.rosters.len()).filter(is_wanted).collect();
        Ok(BoundStage(Arc::new(super::Bound {
            grid: context.grid,
            roster,
            oldest,
            partitions: context.rosters.iter().map(Vec::len).collect(),
            fragments,
            operand,
            leaves,
            nodes,
            estimated_bytes,
            table_bytes: meter.finish()?,
            explanation: self.to_string(),
        })))
    }
}

impl Producer {
    /// The same rows, of other series.
    fn with_rows(self, rows: usize) -> Self {
        Self { rows, ..self }
    }

    pub(super) fn reading(self, oldest: OldestRead) -> Self {
        Self { oldest, ..self }
    }
}

impl<'a> Binder<'a> {
    pub(super) fn new(context: &'a BindContext<'a>, rt: &'a dyn OperatorRuntime) -> Self {
        let (grid, meter) = (context.grid, Meter::new(rt));
        Self {
            context,
            meter,
            grid,
            leaves: vec![],
            nodes: vec![],
            estimated_bytes: 0,
            needed: None,
        }
    }

    /// Binds a whole tree and returns the series of its results and what it reads. Names whose removal is
    /// delayed are removed.
    pub(super) fn root(
        &mut self,
        stage: &FinalStage,
    ) -> Result<(SharedRoster, OldestRead), OpError> {
        let mut root = self.bind(stage)?;
        if self.context.is_last && root.roster.leaving.contains(&true) {
            root.roster = remove_leaving(&root.roster, &mut self.meter)?;
            root = self.unique(root, false)?;
        }
        self.keeps(root.rows);
        Ok((root.roster, root.oldest))
    }

    /// An operator will hold so many rows of the present grid together. Another one may have released its own by then.
    pub(super) fn keeps(&mut self, rows: usize) {
        let cells = rows.saturating_mul(self.grid.steps);
        self.estimated_bytes = self.estimated_bytes.max(cells.saturating_mul(size_of::<f64>()));
    }

    pub(super) fn bind(&mut self, stage: &FinalStage) -> Bound {
        match stage {
            FinalStage::Series { .. } | FinalStage::Merge { .. } => self.bind_fragment(stage),
            FinalStage::Set { slot } => match self.context.sets.get(*slot) {
                Some(Some(set)) => {
                    let rows = set.tiles.iter().map(|tile| tile.num_rows()).sum();
                    let leaf = LeafKind::Set(Arc::clone(set));
                    let all = self.leaf(SharedRoster::clone(&set.roster), leaf);
                    Ok(all.with_rows(rows).reading(set.oldest))
                }
                _ => Ok(self.leaf(SharedRoster::default(), LeafKind::Nothing)),
            },
            FinalStage::Vector(scalar) => {
                let roster = Roster::shared(vec![model::Labels::empty()]);
                Ok(self.leaf(roster, LeafKind::Vector(scalar.clone())).with_rows(1))
            }
            FinalStage::Nothing => Ok(self.leaf(SharedRoster::default(), LeafKind::Nothing)),
            FinalStage::Aggregate { op, grouping, span, inner } => {
                let inner = self.bind(inner)?;
                self.bind_aggregate(*op, *span, grouping, inner)
            }
            FinalStage::Relabel { relabel, inner } => {
                let inner = self.bind(inner)?;
                self.bind_relabel(relabel, inner)
            }
            FinalStage::Map { step, inner } => self.bind_map(step, inner),
            FinalStage::Binary { op, is_bool, matching, span, left, right } => {
                let key = |side| OperandKey { join: *span, side };
                let operands =
                    [self.bind_operand(key(0), left)?, self.bind_operand(key(1), right)?];
                let joined = self.bind_binary(*op, *is_bool, *span, matching, operands)?;
                Ok(joined.unwrap_or_else(|| self.need_operand(*span, matching, [left, right])))
            }
            FinalStage::SetOperator { op, matching, left, right } => {
                let operands = [self.bind(left)?, self.bind(right)?];
                self.bind_set(*op, matching, operands)
            }
            FinalStage::Ranking { op, parameter, grouping, spans, inner } => {
                let inner = self.bind(inner)?;
                self.bind_ranking(*op, parameter, *spans, grouping, inner)
            }
            FinalStage::Histogram { function, span, inner } => {
                let inner = self.bind(inner)?;
                self.bind_histogram(function, *span, inner)
            }
            FinalStage::Broadcast { grid, inner } => {
                let inner = self.on_grid(*grid, inner)?;
                let (roster, rows) = (SharedRoster::clone(&inner.roster), inner.rows);
                let oldest = inner.oldest.broadcast();
                Ok(self.node(&[inner], roster, NodeKind::Broadcast).with_rows(rows).reading(oldest))
            }
            FinalStage::Subquery { grid, inner, .. } => {
                let inner = self.on_grid(*grid, inner)?;
                self.bind_subquery(inner, stage)
            }
            FinalStage::Absent { labels, inner } => {
                let inner = self.bind(inner)?;
                Ok(self.node(&[inner], Roster::shared(vec![labels.clone()]), NodeKind::Absent))
            }
            FinalStage::Sort { by, inner } => {
                let inner = self.bind(inner)?;
                let (roster, rows) = (SharedRoster::clone(&inner.roster), inner.rows);
                let names = SharedRoster::clone(&roster);
                let kind = NodeKind::Sort { by: by.clone(), names };
                Ok(self.node(&[inner], roster, kind).with_rows(rows))
            }
        }
    }

    /// The results of a fragment, of all partitions together.
    fn bind_fragment(&mut self, stage: &FinalStage) -> Bound {
        match stage {
            FinalStage::Merge { fragment, op, span, metric, is_leaving } => {
                let rosters = &self.context.rosters[*fragment];
                let (roster, of) = GroupMap::merge(rosters, &mut self.meter)?;
                let roster = if *is_leaving { self.all_leaving(&roster)? } else { roster };
                let (op, span, groups) = (*op, *span, roster.len());
                let (fragment, metric) = (*fragment, metric.clone());
                let merge = LeafKind::Merge { fragment, op, span, metric, groups, of };
                Ok(self.leaf(roster, merge).reading(self.context.oldest[fragment]))
            }
            FinalStage::Series { fragment, duplicates, is_leaving, is_whole } => {
                let (roster, offsets) = self.joined(*fragment, *is_leaving)?;
                let rows = if *is_whole { roster.len() } else { 0 };
                let leaf = LeafKind::Series { fragment: *fragment, offsets };
                let oldest = self.context.oldest[*fragment];
                let all = self.leaf(roster, leaf).with_rows(rows).reading(oldest);
                match duplicates {
                    Duplicates::None => Ok(all),
                    Duplicates::Merge => self.unique(all, false),
                    Duplicates::Refuse => self.unique(all, true),
                }
            }
            _ => Ok(self.leaf(SharedRoster::default(), LeafKind::Nothing)),
        }
    }

    /// The series of all partitions, and where each partition's begin.
    fn joined(
        &mut self,
        fragment: usize,
        is_leaving: bool,
    ) -> Result<(SharedRoster, Vec<u32>), OpError> {
        let partitions = &self.context.rosters[fragment];
        let all = partitions.iter().map(|roster| roster.len()).sum();
        self.meter.charge(all * (size_of::<model::Labels>() + size_of::<bool>()))?;
        let mut series = Vec::with_capacity(all);
        let mut offsets = Vec::with_capacity(partitions.len());
        for roster in partitions {
            offsets.push(series_index(series.len()));
            series.extend_from_slice(&roster.series);
            self.meter.values(roster.len())?;
        }
        let leaving = vec![true; if is_leaving { series.len() } else { 0 }];
        Ok((SharedRoster::new(Roster { series, leaving }), offsets))
    }

    /// Rows pass as they are. Series with equal labels are one, even if names are removed later.
    fn bind_relabel(&mut self, relabel: &Relabel, inner: Producer) -> Bound {
        let (roster, rows) = (relabel.apply(&inner.roster, &mut self.meter)?, inner.rows);
        let result = self.node(&[inner], roster, NodeKind::Map(MapStep::DropName));
        self.unique(result.with_rows(rows), false)
    }

    fn bind_map(&mut self, step: &MapStep, inner: &FinalStage) -> Bound {
        let inner = self.bind(inner)?;
        let rows = if step.keeps_all() { inner.rows } else { 0 };
        if !step.drops_name() {
            let roster = SharedRoster::clone(&inner.roster);
            return Ok(self.node(&[inner], roster, NodeKind::Map(step.clone())).with_rows(rows));
        }
        let roster = drop_names(&inner.roster, self.context.removal, &mut self.meter)?;
        let result = self.node(&[inner], roster, NodeKind::Map(step.clone())).with_rows(rows);
        self.unique_now(result, false)
    }

    /// A subquery's windows. A name whose removal is delayed stays marked, even if the function keeps names.
    fn bind_subquery(&mut self, inner: Producer, stage: &FinalStage) -> Bound {
        let FinalStage::Subquery { grid, reference, window, counted, .. } = stage else {
            return Ok(inner);
        };
        let drops_name = window.drops_name();
        let roster = match (drops_name, self.context.removal) {
            (true, NameRemoval::Immediate) => roster_without_name(&inner.roster, &mut self.meter)?,
            (true, NameRemoval::Delayed) => self.all_leaving(&inner.roster)?,
            (false, _) => SharedRoster::clone(&inner.roster),
        };
        let kind = WindowKind {
            grid: *grid,
            reference: *reference,
            evaluated: self.grid,
            window: window.clone(),
            counted: *counted,
            roster: SharedRoster::clone(&inner.roster),
        };
        let oldest = inner.oldest.windows(*grid, *reference, window.width_ms());
        let kind = NodeKind::Window { kind: Arc::new(kind) };
        let result = self.node(&[inner], roster, kind).reading(oldest);
        if drops_name { self.unique_now(result, true) } else { Ok(result) }
    }

    fn on_grid(&mut self, grid: Grid, stage: &FinalStage) -> Bound {
        let outer = std::mem::replace(&mut self.grid, grid);
        let producer = self.bind(stage);
        self.grid = outer;
        producer
    }

    /// As [`Binder::unique`], unless the end of the query looks for equal labels.
    pub(super) fn unique_now(&mut self, producer: Producer, refuses: bool) -> Bound {
        match self.context.removal {
            NameRemoval::Immediate => self.unique(producer, refuses),
            NameRemoval::Delayed => Ok(producer),
        }
    }

    /// Lets series with equal labels become one, if there are any.
    pub(super) fn unique(&mut self, producer: Producer, refuses: bool) -> Bound {
        let map = DuplicateMap::find(&producer.roster, &mut self.meter)?;
        Ok(self.merge_equal(producer, map.map(Arc::new), refuses))
    }

    /// As [`Binder::unique`], where the equal series are known.
    pub(super) fn merge_equal(
        &mut self,
        producer: Producer,
        map: Option<Arc<DuplicateMap>>,
        refuses: bool,
    ) -> Producer {
        let Some(map) = map else { return producer };
        let roster = SharedRoster::clone(&map.roster);
        let names = SharedRoster::clone(&producer.roster);
        self.node(&[producer], roster, NodeKind::Unique { map, names, refuses })
    }

    /// The same series, all of which lose their names at the end.
    fn all_leaving(&mut self, roster: &Roster) -> Result<SharedRoster, OpError> {
        drop_names(roster, NameRemoval::Delayed, &mut self.meter)
    }

    pub(super) fn leaf(&mut self, roster: SharedRoster, kind: LeafKind) -> Producer {
        self.leaves.push(BoundLeaf { target: None, steps: self.grid.steps, kind });
        let from = Source::Leaf(self.leaves.len() - 1);
        Producer { roster, rows: 0, oldest: OldestRead::NOTHING, from }
    }

    pub(super) fn node(
        &mut self,
        operands: &[Producer],
        roster: SharedRoster,
        kind: NodeKind,
    ) -> Producer {
        let at = self.nodes.len();
        for (operand, producer) in operands.iter().enumerate() {
            let target = Some(Target { node: at, operand });
            match producer.from {
                Source::Leaf(leaf) => self.leaves[leaf].target = target,
                Source::Node(node) => self.nodes[node].target = target,
            }
        }
        let operands: Vec<OldestRead> = operands.iter().map(|it| it.oldest).collect();
        let oldest = operands.iter().copied().fold(OldestRead::NOTHING, OldestRead::and);
        self.nodes.push(BoundNode { target: None, operands, steps: self.grid.steps, kind });
        Producer { roster, rows: 0, oldest, from: Source::Node(at) }
    }
}
