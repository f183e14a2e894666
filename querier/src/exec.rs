//! [`PromqlExec`], the DataFusion plan node that runs a whole final stage of a query.
//!
//! A plan is built by hand for each stage, before any call, and executed once. The execution starts the leaves, binds the
//! stage to their rosters, and then reads their tiles. It has one node for the whole tree of operators, not one for each,
//! because operators then exchange rows without queues, tasks and batches of their own.
//!
//! ```text
//!  PromqlExec            the tiles of the result
//!  ├ RemoteFragmentExec  fragment #0: the tiles of all sources
//!  │ └ NodeCallsExec     nested, for a routing round: a partition for each remote call
//!  └ RemoteFragmentExec  fragment #1
//! ```
//!
//! Fragments are read one after the other, in the stage's order, so that joins stream their many side. Later ones compute
//! ahead until their backlogs are full, so an unread fragment must hold nothing that another one waits for. The nodes of a
//! fragment are received in parallel ([`node_fan_in`]), but its sources are merged in their order, so that sums over the same
//! data have the same bits each time. Dropping the stream drops the inputs, and with them the calls to the ingesters.

pub(crate) mod answers;
pub(crate) mod node_calls;
pub(crate) mod node_fan_in;
pub(crate) mod offload;
pub(crate) mod parallel_start;
pub(crate) mod remote;
pub(crate) mod trace;

use std::any::type_name;
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow_array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions,
};
use futures::future::try_join_all;
use futures::stream::{self, TryStreamExt};
use model::Failure;
use promql::downsampled::OldestRead;
use promql::grid::Grid;
use promql::roster::{NameRemoval, SharedRoster};
use promql::series_set::SeriesSet;
use promql::stage::{BindContext, BoundStage, FinalStage, RunningStage};
use promql::tile::TileBuilder;
use tokio::time::Instant;

use crate::query::failure::to_datafusion;
use crate::query::limiter::QueryLimiter;
use crate::query::recorder::QueryRecorder;
use crate::query::yield_timer::YieldTimer;
use offload::{LIGHT_LOOKS_MAX, LIGHT_SERIES_MAX, Offload};
use parallel_start::try_join_in_parallel;
use remote::{FragmentInput, RemoteFragmentExec};

/// A final stage over the fragments that it reads.
#[derive(Debug, Clone)]
pub(crate) struct PromqlExec {
    stage: Arc<UnboundStage>,
    /// A [`RemoteFragmentExec`] for each fragment, in the order of their numbers.
    fragments: Vec<Arc<dyn ExecutionPlan>>,
    /// The bound stage, and the time at which the execution bound it.
    bound: Arc<OnceLock<(BoundStage, Instant)>>,
    properties: Arc<PlanProperties>,
}

/// A final stage with everything that binding needs, except the rosters.
#[derive(Debug)]
pub(crate) struct UnboundStage {
    pub(crate) tree: FinalStage,
    pub(crate) grid: Grid,
    pub(crate) removal: NameRemoval,
    /// The results of earlier stages.
    pub(crate) sets: Vec<Option<Arc<SeriesSet>>>,
    pub(crate) is_last: bool,
    /// Whether the query can read other systems.
    pub(crate) is_global: bool,
    /// The number of values that the program reads for each series.
    pub(crate) looks: usize,
    pub(crate) limiter: Arc<QueryLimiter>,
    pub(crate) offload: Offload,
}

/// A bound stage with its inputs, of which no tile has been read.
pub(crate) struct OpenStage {
    pub(crate) stage: BoundStage,
    /// The series of each source, by fragment.
    pub(crate) rosters: Vec<Vec<SharedRoster>>,
    inputs: Vec<FragmentInput>,
}

/// A final stage that is being executed.
struct Running {
    stage: BoundStage,
    running: RunningStage,
    inputs: Vec<FragmentInput>,
    /// The sources that have not ended, in reading order: the number of the fragment, and that of the source in it.
    unread: VecDeque<(usize, usize)>,
    limiter: Arc<QueryLimiter>,
    ready: VecDeque<RecordBatch>,
    has_ended: bool,
    yield_timer: YieldTimer,
}

impl PromqlExec {
    /// A plan of `stage` over `leaves`. As everywhere in `promql::tile`, tiles may be trimmed, and those without
    /// histograms lack the schema's last column. The query is already charged for them.
    pub(crate) fn new(stage: UnboundStage, leaves: Vec<RemoteFragmentExec>) -> Self {
        let schema = TileBuilder::for_series(stage.grid.steps).full_schema();
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Both,
            Boundedness::Bounded,
        ));
        let fragments = leaves.into_iter().map(|leaf| Arc::new(leaf) as Arc<dyn ExecutionPlan>);
        Self {
            stage: Arc::new(stage),
            fragments: fragments.collect(),
            bound: Arc::default(),
            properties,
        }
    }

    /// The bound stage and the time of binding, once the execution has received all rosters.
    pub(crate) fn bound(&self) -> Option<&(BoundStage, Instant)> {
        self.bound.get()
    }

    /// The plans of the fragments, in the order of their numbers.
    pub(crate) fn leaves(&self) -> impl Iterator<Item = &RemoteFragmentExec> {
        self.fragments.iter().filter_map(|plan| plan.downcast_ref::<RemoteFragmentExec>())
    }

    /// Executes the leaves until their rosters have arrived, and binds the stage. An explanation needs only this part.
    pub(crate) async fn open(&self, context: &Arc<TaskContext>) -> Result<OpenStage, Failure> {
        let starts: Vec<_> = self.leaves().map(|leaf| leaf.start(context)).collect();
        let inputs = if self.stage.is_global {
            // Other systems take far longer than any start.
            try_join_all(starts).await?
        } else {
            try_join_in_parallel(starts).await?
        };
        let series = inputs.iter().map(FragmentInput::series).sum::<usize>();
        let looks = series.max(1).saturating_mul(self.stage.looks);
        if series > LIGHT_SERIES_MAX || looks > LIGHT_LOOKS_MAX {
            self.stage.offload.begin().await;
        }
        self.bind(inputs).await
    }

    /// Binds the stage, after computing the operands whose values that needs.
    async fn bind(&self, mut inputs: Vec<FragmentInput>) -> Result<OpenStage, Failure> {
        let unbound = &*self.stage;
        let rosters = inputs.iter().map(|input| input.rosters(&unbound.limiter));
        let rosters = rosters.collect::<Result<Vec<_>, Failure>>()?;
        let oldest: Vec<_> =
            self.leaves().map(|leaf| OldestRead::of_fragment(leaf.fragment())).collect();
        let limiter = &unbound.limiter;
        let mut operands = vec![];
        loop {
            let context = BindContext {
                grid: unbound.grid,
                removal: unbound.removal,
                rosters: &rosters,
                oldest: &oldest,
                sets: &unbound.sets,
                operands: &operands,
                is_last: unbound.is_last,
            };
            let stage = unbound.tree.bind(&context, &**limiter)?;
            if !stage.is_operand() {
                self.bound.get_or_init(|| (stage.clone(), Instant::now()));
                return Ok(OpenStage { stage, rosters, inputs });
            }
            let mut tiles = vec![];
            // An explanation has no values, not even for the parameters of operators.
            if self.leaves().all(|leaf| leaf.fragment().reads_samples) {
                let mut running =
                    Box::new(Running::start(stage.clone(), &rosters, inputs, limiter)?);
                while let Some(tile) = running.next().await? {
                    tiles.push(tile);
                }
                inputs = running.inputs;
            }
            stage.finish_operand(tiles, &mut operands, &**limiter)?;
            // The next stage gives other operators the same numbers.
            drop(limiter.recorder().map(QueryRecorder::take_operators));
        }
    }

    async fn start(self, context: Arc<TaskContext>) -> Result<Running, Failure> {
        let OpenStage { stage, rosters, inputs } = self.open(&context).await?;
        Running::start(stage, &rosters, inputs, &self.stage.limiter)
    }
}

impl DisplayAs for PromqlExec {
    fn fmt_as(&self, _kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PromqlExec: {}", self.stage.tree)
    }
}

impl ExecutionPlan for PromqlExec {
    fn name(&self) -> &'static str {
        "PromqlExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.fragments.iter().collect()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let wanted = self.fragments.len();
        if children.len() != wanted || !children.iter().all(|it| it.is::<RemoteFragmentExec>()) {
            let text = format!("{} needs {wanted} fragments as inputs", type_name::<Self>());
            return Err(DataFusionError::Internal(text));
        }
        Ok(Arc::new(Self { fragments: children, bound: Arc::default(), ..Self::clone(&self) }))
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(
            children,
            ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute),
        )
    }

    fn execute(
        &self,
        _partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let tiles = stream::once(self.clone().start(context)).map_ok(|running| {
            stream::try_unfold(running, |mut running| async {
                Ok::<_, Failure>(running.next().await?.map(|tile| (tile, running)))
            })
        });
        let tiles = tiles.try_flatten().map_err(to_datafusion);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), tiles)))
    }
}

impl Running {
    fn start(
        stage: BoundStage,
        rosters: &[Vec<SharedRoster>],
        inputs: Vec<FragmentInput>,
        limiter: &Arc<QueryLimiter>,
    ) -> Result<Self, Failure> {
        let mut unread = VecDeque::new();
        for fragment in stage.read_order() {
            unread.extend((0..rosters[fragment].len()).map(|source| (fragment, source)));
        }
        Ok(Self {
            running: stage.start(&**limiter)?,
            stage,
            inputs,
            unread,
            limiter: Arc::clone(limiter),
            ready: VecDeque::new(),
            has_ended: false,
            yield_timer: YieldTimer::start(),
        })
    }

    /// The next tile of the result.
    async fn next(&mut self) -> Result<Option<RecordBatch>, Failure> {
        loop {
            if let Some(tile) = self.ready.pop_front() {
                return Ok(Some(tile));
            }
            if self.has_ended {
                return Ok(None);
            }
            match self.unread.front().copied() {
                Some((fragment, source)) => {
                    let tile = self.inputs[fragment].next_tile().await?;
                    self.take(self.stage.input(fragment, source), tile)?;
                    self.yield_timer.yield_if_due().await;
                }
                None => self.end()?,
            }
        }
    }

    /// Passes a tile of the current source to the stage, or its end if `tile` is `None`.
    fn take(&mut self, input: usize, tile: Option<RecordBatch>) -> Result<(), Failure> {
        let mut out = vec![];
        if let Some(tile) = tile {
            self.running.push(input, &tile, &mut out, &*self.limiter)?;
        } else {
            self.unread.pop_front();
            self.running.end(input, &mut out, &*self.limiter)?;
        }
        self.ready.extend(out);
        Ok(())
    }

    /// All inputs have ended.
    fn end(&mut self) -> Result<(), Failure> {
        self.has_ended = true;
        if self.stage.inputs() == 0 {
            let mut out = vec![];
            self.running.end(0, &mut out, &*self.limiter)?;
            self.ready.extend(out);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
