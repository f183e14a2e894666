//! The final stage: what the querier computes over the results of the fragments.
//!
//! Bind, then run. The plan ([`FinalStage`]) is a tree; once every partition of every fragment has
//! sent its roster, [`FinalStage::bind`] computes all group maps, match tables and result labels.
//! A bound tree can be started ([`RunningStage`]); its inputs are (fragment, partition) pairs, numbered by
//! [`BoundStage::input`]; its output tiles are series tiles over [`BoundStage::roster`].
//!
//! ```text
//!  tiles of (fragment, partition) ─► leaf ─row─► node ─row─► node ─row─► output tiles
//!                                    series: partition's index → roster's index
//!                                    merge:  partial states → a row for each group
//! ```
//!
//! Each node has a grid of its own: below a [`FinalStage::Broadcast`] or a [`FinalStage::Subquery`]
//! rows have other steps than above.
//!
//! A roster does not prove that a series has any value, so no query is refused for its series times its steps. Operators
//! charge the values that they keep, as they arrive.
//!
//! Rows are pushed upwards one at a time. A node either changes the row in place and lets it pass, or
//! keeps what it needs and emits its own rows when all of its children have ended. A row without
//! a value is never pushed.

use std::fmt;
use std::sync::Arc;

use model::Labels;

use crate::ast::{AggregateOp, BinaryOp, Grouping, Matching, Span};
use crate::bind::{BucketMap, DuplicateMap, GroupMap, MatchTable, Relabel, SetTable};
use crate::downsampled::OldestRead;
use crate::fragment::{Duplicates, Fragment, MapStep, PartialAggregate, ScalarOperand, Window};
use crate::grid::Grid;
use crate::observe::StepMapping;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{NameRemoval, SharedRoster};
use crate::series_set::SeriesSet;
use histogram::HistogramStatistic;
use operands::OperandKey;

mod absent;
mod aggregate;
mod binary;
mod bind;
mod broadcast;
mod explain;
mod histogram;
mod join;
mod limit_ratio;
mod merge;
mod node;
mod operands;
mod order;
mod quantile;
mod relate;
mod running;
mod set;
mod sort;
mod start;
mod topk;
mod traced;
mod unique;
mod window;

pub use explain::Operator;
pub use histogram::HistogramFunction;
pub(crate) use node::RowNode;
pub use operands::ComputedOperand;
pub use running::RunningStage;
pub use sort::SortBy;
pub(crate) use start::start_choice;

/// A tree of operators over the results of fragments.
#[derive(Debug, Clone)]
pub enum FinalStage {
    /// The series of a fragment without aggregate, all partitions together.
    Series {
        /// Which fragment.
        fragment: usize,
        /// What equal labels mean there; [`Fragment::duplicates`].
        duplicates: Duplicates,
        /// Whether its series lose their names at the end of the query.
        is_leaving: bool,
        /// Whether each of its series has a value at some step; [`Fragment::is_whole`].
        is_whole: bool,
    },
    /// The groups of a fragment with a partial aggregate, merged from all partitions.
    Merge {
        /// Which fragment.
        fragment: usize,
        /// Its aggregation.
        op: AggregateOp,
        /// Where the operand stands.
        span: Span,
        /// The metric of all series, if they have one and keep its name.
        metric: String,
        /// Whether its groups lose their names at the end of the query.
        is_leaving: bool,
    },
    /// The series that an earlier stage of the program has left.
    Set {
        /// Which stage.
        slot: usize,
    },
    /// No series at all.
    Nothing,
    /// `vector(scalar)`: one series without labels.
    Vector(ScalarOperand),
    /// `op by (…) (inner)`; the operators of [`crate::fragment::PartialAggregate`].
    Aggregate {
        /// The operator.
        op: AggregateOp,
        /// The groups.
        grouping: Grouping,
        /// Where the operand stands.
        span: Span,
        /// The operand.
        inner: Box<Self>,
    },
    /// `label_replace` and `label_join`.
    Relabel {
        /// How labels change.
        relabel: Arc<Relabel>,
        /// The operand.
        inner: Box<Self>,
    },
    /// One step per series.
    Map {
        /// Which.
        step: MapStep,
        /// The operand.
        inner: Box<Self>,
    },
    /// `left op right`, series matched one to one, many to one or one to many.
    Binary {
        /// Arithmetic, comparison or trim.
        op: BinaryOp,
        /// Whether a comparison yields 0 and 1.
        is_bool: bool,
        /// How series find their partners.
        matching: Matching,
        /// Where the expression stands.
        span: Span,
        /// The left operand.
        left: Box<Self>,
        /// The right operand.
        right: Box<Self>,
    },
    /// `left and right`, `or`, `unless`.
    SetOperator {
        /// Which.
        op: BinaryOp,
        /// Which series are alike.
        matching: Matching,
        /// The left operand.
        left: Box<Self>,
        /// The right operand.
        right: Box<Self>,
    },
    /// `topk by (…) (k, inner)` and the other aggregations that have a number.
    Ranking {
        /// `topk bottomk limitk limit_ratio quantile`.
        op: AggregateOp,
        /// The number.
        parameter: ScalarOperand,
        /// The groups.
        grouping: Grouping,
        /// Where the expression, its number and its operand stand.
        spans: [Span; 3],
        /// The operand.
        inner: Box<Self>,
    },
    /// What does not depend on the time, computed once and shown at all steps.
    Broadcast {
        /// The one step of the operand.
        grid: Grid,
        /// The operand.
        inner: Box<Self>,
    },
    /// A function over windows of another expression: `rate(inner[5m:1m])`.
    Subquery {
        /// When the operand is evaluated.
        grid: Grid,
        /// Where the windows end.
        reference: Grid,
        /// What becomes of the operand's values.
        window: Window,
        /// How the values in the windows are counted, if they are.
        counted: Option<StepMapping>,
        /// The operand.
        inner: Box<Self>,
    },
    /// `absent(inner)`: 1 at the steps at which no series has a value.
    Absent {
        /// Of the only series.
        labels: Labels,
        /// The operand.
        inner: Box<Self>,
    },
    /// The operand's series in an order, if there is one step only; else as they come.
    Sort {
        /// Which order.
        by: SortBy,
        /// The operand.
        inner: Box<Self>,
    },
    /// `histogram_quantile(φ, inner)` and the like, over classic buckets and native histograms.
    Histogram {
        /// What is asked.
        function: HistogramFunction,
        /// Where the operand stands.
        span: Span,
        /// The histograms.
        inner: Box<Self>,
    },
}

/// What a stage is bound to.
#[derive(Debug)]
pub struct BindContext<'a> {
    /// The instants of the result.
    pub grid: Grid,
    /// When series lose their names.
    pub removal: NameRemoval,
    /// `rosters[f][p]` is the roster that partition `p` sent for fragment `f`; the caller chooses the
    /// order of partitions.
    pub rosters: &'a [Vec<SharedRoster>],
    /// What each fragment reads.
    pub oldest: &'a [OldestRead],
    /// What the program's earlier stages have left, by the number of the stage.
    pub sets: &'a [Option<Arc<SeriesSet>>],
    /// The results of the stages that earlier attempts to bind the same tree have returned.
    pub operands: &'a [Arc<ComputedOperand>],
    /// Whether this is the query's last stage.
    pub is_last: bool,
}

/// A final stage with all of its tables; cheap to clone.
#[derive(Debug, Clone)]
pub struct BoundStage(Arc<Bound>);

#[derive(Debug)]
struct Bound {
    grid: Grid,
    roster: SharedRoster,
    oldest: OldestRead,
    /// Number of partitions of each fragment.
    partitions: Vec<usize>,
    /// The fragments that have to be read.
    fragments: Vec<usize>,
    /// Present if only this operand is computed.
    operand: Option<OperandKey>,
    leaves: Vec<BoundLeaf>,
    nodes: Vec<BoundNode>,
    estimated_bytes: usize,
    /// What the tables and rosters were charged.
    table_bytes: usize,
    explanation: String,
}

/// Where rows go.
#[derive(Debug, Clone, Copy)]
struct Target {
    node: usize,
    operand: usize,
}

#[derive(Debug)]
struct BoundLeaf {
    /// `None` for the output.
    target: Option<Target>,
    /// Of its rows.
    steps: usize,
    kind: LeafKind,
}

#[derive(Debug)]
enum LeafKind {
    /// For each partition, what is added to its series' numbers.
    Series {
        fragment: usize,
        offsets: Vec<u32>,
    },
    /// For each partition, the group of each of its groups.
    Merge {
        fragment: usize,
        op: AggregateOp,
        span: Span,
        metric: String,
        groups: usize,
        of: Vec<Vec<u32>>,
    },
    Vector(ScalarOperand),
    Set(Arc<SeriesSet>),
    Operand(Arc<ComputedOperand>),
    Nothing,
}

#[derive(Debug)]
struct BoundNode {
    /// `None` for the output.
    target: Option<Target>,
    /// What each of its operands reads.
    operands: Vec<OldestRead>,
    /// Of the rows that it makes.
    steps: usize,
    kind: NodeKind,
}

#[derive(Debug)]
enum NodeKind {
    Map(MapStep),
    Unique { map: Arc<DuplicateMap>, names: SharedRoster, refuses: bool },
    Aggregate { op: AggregateOp, span: Span, series: SharedRoster, map: Arc<GroupMap> },
    Binary { op: BinaryOp, is_bool: bool, span: Span, table: Arc<MatchTable> },
    SetOperator { op: BinaryOp, table: Arc<SetTable> },
    Broadcast,
    Window { kind: Arc<WindowKind> },
    Absent,
    Sort { by: SortBy, names: SharedRoster },
    Ranking { op: AggregateOp, parameter: ScalarOperand, spans: [Span; 3], map: Arc<GroupMap> },
    LimitRatio { parameter: ScalarOperand, span: Span, series: SharedRoster },
    Histogram { questions: Vec<HistogramStatistic>, span: Span, grid: Grid, map: Arc<BucketMap> },
}

/// A subquery's windows.
#[derive(Debug)]
struct WindowKind {
    /// The instants of the rows that come in.
    grid: Grid,
    /// Where the windows end.
    reference: Grid,
    /// The instants of the rows that go out.
    evaluated: Grid,
    window: Window,
    counted: Option<StepMapping>,
    /// The series of the rows that come in.
    roster: SharedRoster,
}

impl FinalStage {
    /// Visits every scalar operand, those of the operands included.
    pub fn scalars_mut(&mut self, visit: &mut dyn FnMut(&mut ScalarOperand)) {
        match self {
            Self::Series { .. } | Self::Merge { .. } | Self::Set { .. } | Self::Nothing => {}
            Self::Vector(scalar) => visit(scalar),
            Self::Aggregate { inner, .. }
            | Self::Relabel { inner, .. }
            | Self::Broadcast { inner, .. }
            | Self::Absent { inner, .. }
            | Self::Sort { inner, .. } => inner.scalars_mut(visit),
            Self::Map { step, inner } => {
                step.scalars_mut(visit);
                inner.scalars_mut(visit);
            }
            Self::Binary { left, right, .. } | Self::SetOperator { left, right, .. } => {
                left.scalars_mut(visit);
                right.scalars_mut(visit);
            }
            Self::Ranking { parameter, inner, .. } => {
                visit(parameter);
                inner.scalars_mut(visit);
            }
            Self::Histogram { function, inner, .. } => {
                function.scalars_mut(visit);
                inner.scalars_mut(visit);
            }
            Self::Subquery { window, inner, .. } => {
                window.scalars_mut(visit);
                inner.scalars_mut(visit);
            }
        }
    }

    /// The leaf that reads fragment number `fragment`.
    #[must_use]
    pub fn of_fragment(fragment: usize, of: &Fragment) -> Self {
        let is_leaving = of.removal == NameRemoval::Delayed && of.makes_metric();
        match &of.aggregate {
            Some(PartialAggregate { op, span, value_label, grouping: _ }) => {
                let metric = if of.drops_name() { "" } else { of.metric().unwrap_or_default() };
                let metric = metric.to_owned();
                // What `count_values` groups by stays, even names.
                let is_leaving = is_leaving && value_label.is_none();
                Self::Merge { fragment, op: *op, span: *span, metric, is_leaving }
            }
            None => {
                let (duplicates, is_whole) = (of.duplicates(), of.is_whole());
                Self::Series { fragment, duplicates, is_leaving, is_whole }
            }
        }
    }
}

impl LeafKind {
    /// The fragment that it reads.
    const fn fragment(&self) -> Option<usize> {
        match self {
            Self::Series { fragment, .. } | Self::Merge { fragment, .. } => Some(*fragment),
            Self::Vector(_) | Self::Set(_) | Self::Operand(_) | Self::Nothing => None,
        }
    }
}

impl BoundStage {
    /// The series that output tiles number.
    #[must_use]
    pub fn roster(&self) -> &SharedRoster {
        &self.0.roster
    }

    /// The instants of the output tiles.
    #[must_use]
    pub fn grid(&self) -> Grid {
        self.0.grid
    }

    /// What the output is computed from.
    #[must_use]
    pub fn oldest_read(&self) -> OldestRead {
        self.0.oldest
    }

    /// The memory for the rows that the stage is expected to keep, if each has a value at every step. It is no bound.
    #[must_use]
    pub fn estimated_bytes(&self) -> usize {
        self.0.estimated_bytes
    }

    /// What its tables were charged, in bytes.
    #[must_use]
    pub fn table_bytes(&self) -> usize {
        self.0.table_bytes
    }

    /// The number of the input for tiles of partition `partition` of fragment `fragment`.
    #[must_use]
    pub fn input(&self, fragment: usize, partition: usize) -> usize {
        self.0.partitions[..fragment].iter().sum::<usize>() + partition
    }

    /// The number of inputs in [`Self::read_order`]. Each has to be ended; when there is none, `end(0, …)` is called
    /// all the same.
    #[must_use]
    pub fn inputs(&self) -> usize {
        self.0.fragments.iter().map(|fragment| self.0.partitions[*fragment]).sum()
    }

    /// Starts it.
    ///
    /// # Errors
    /// When its operators do not fit the query's memory limit.
    pub fn start(&self, rt: &dyn OperatorRuntime) -> Result<RunningStage, OpError> {
        RunningStage::start(Arc::clone(&self.0), rt)
    }
}

impl fmt::Display for BoundStage {
    /// Its line in EXPLAIN.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.explanation)
    }
}

#[cfg(test)]
mod tests;
