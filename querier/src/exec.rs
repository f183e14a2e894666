//! [`PromqlExec`], the DataFusion plan node that runs a whole final stage of a query.
//!
//! A plan is built by hand for each query, as soon as the series of all fragments are known, and executed once. It has
//! one node for the whole tree of operators, not one for each, because operators then exchange rows without queues,
//! tasks and batches of their own.
//!
//! ```text
//!  PromqlExec            one partition: the tiles of the result
//!  ├ RemoteFragmentExec  fragment #0: a partition for each source
//!  └ RemoteFragmentExec  fragment #1
//! ```
//!
//! Fragments are read one after the other, in the stage's order, so that joins stream their many side. Later ones compute
//! ahead until their backlogs are full, so an unread fragment must hold nothing that another one waits for. The nodes of a
//! fragment are received in parallel ([`node_fan_in`]), but its sources are merged in their order, so that sums over the same
//! data have the same bits each time. Dropping the stream drops the inputs, and with them the calls to the ingesters.

pub(crate) mod answers;
pub(crate) mod node_fan_in;
pub(crate) mod remote;
pub(crate) mod trace;

use std::any::type_name;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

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
use futures::stream::{BoxStream, StreamExt};
use promql::stage::{BoundStage, RunningStage};
use promql::tile::TileBuilder;

use crate::query::failure::to_datafusion;
use crate::query::limiter::QueryLimiter;
use crate::query::yield_timer::YieldTimer;

/// A bound final stage over the fragments that it reads.
#[derive(Debug)]
pub(crate) struct PromqlExec {
    stage: BoundStage,
    /// One for each fragment, in the order of their numbers.
    fragments: Vec<Arc<dyn ExecutionPlan>>,
    limiter: Arc<QueryLimiter>,
    properties: Arc<PlanProperties>,
}

/// What a source of a fragment sends.
struct Message {
    fragment: usize,
    source: usize,
    /// `None` at its end.
    tile: Option<RecordBatch>,
}

/// A final stage that is being executed.
struct Running {
    stage: BoundStage,
    running: RunningStage,
    inputs: BoxStream<'static, Result<Message>>,
    limiter: Arc<QueryLimiter>,
    ready: VecDeque<RecordBatch>,
    has_ended: bool,
    yield_timer: YieldTimer,
}

impl PromqlExec {
    /// A plan of `stage` over `fragments`. As everywhere in `promql::tile`, tiles without histograms lack the schema's
    /// last column.
    pub(crate) fn new(
        stage: BoundStage,
        fragments: Vec<Arc<dyn ExecutionPlan>>,
        limiter: Arc<QueryLimiter>,
    ) -> Self {
        let schema = TileBuilder::for_series(stage.grid().steps).full_schema();
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Both,
            Boundedness::Bounded,
        ));
        Self { stage, fragments, limiter, properties }
    }

    /// The final stage.
    pub(crate) const fn stage(&self) -> &BoundStage {
        &self.stage
    }
}

impl DisplayAs for PromqlExec {
    fn fmt_as(&self, _kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PromqlExec: {}", self.stage)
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
        if children.len() != self.fragments.len() {
            let (got, wanted) = (children.len(), self.fragments.len());
            let text = format!("{} needs {wanted} inputs, got {got}", type_name::<Self>());
            return Err(DataFusionError::Internal(text));
        }
        Ok(Arc::new(Self::new(self.stage.clone(), children, Arc::clone(&self.limiter))))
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
        let mut inputs = vec![];
        for fragment in self.stage.read_order() {
            let plan = &self.fragments[fragment];
            let sources = plan.properties().output_partitioning().partition_count();
            let tiles = (0..sources).map(|source| plan.execute(source, Arc::clone(&context)));
            let tiles = futures::stream::iter(tiles.collect::<Result<Vec<_>>>()?);
            let messages = tiles.enumerate().flat_map(move |(source, tiles)| {
                let end = futures::stream::once(async { Ok(None) });
                let tiles = tiles.map(|tile| tile.map(Some)).chain(end);
                tiles.map(move |tile| Ok(Message { fragment, source, tile: tile? }))
            });
            inputs.push(messages.boxed());
        }
        let running = Running {
            running: self.stage.start(&*self.limiter).map_err(to_datafusion)?,
            stage: self.stage.clone(),
            inputs: futures::stream::iter(inputs).flatten().boxed(),
            limiter: Arc::clone(&self.limiter),
            ready: VecDeque::new(),
            has_ended: false,
            yield_timer: YieldTimer::start(),
        };
        let tiles = futures::stream::try_unfold(running, |mut running| async {
            Ok(running.next().await?.map(|tile| (tile, running)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), tiles)))
    }
}

impl Running {
    /// The next tile of the result.
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(tile) = self.ready.pop_front() {
                return Ok(Some(tile));
            }
            if self.has_ended {
                return Ok(None);
            }
            match self.inputs.next().await.transpose()? {
                Some(message) => {
                    self.take(message)?;
                    self.yield_timer.yield_if_due().await;
                }
                None => self.end()?,
            }
        }
    }

    fn take(&mut self, Message { fragment, source, tile }: Message) -> Result<()> {
        let (input, mut out) = (self.stage.input(fragment, source), vec![]);
        match tile {
            Some(tile) => self.running.push(input, &tile, &mut out, &*self.limiter),
            None => self.running.end(input, &mut out, &*self.limiter),
        }
        .map_err(to_datafusion)?;
        self.ready.extend(out);
        Ok(())
    }

    /// All inputs have ended.
    fn end(&mut self) -> Result<()> {
        self.has_ended = true;
        if self.stage.inputs() == 0 {
            let mut out = vec![];
            self.running.end(0, &mut out, &*self.limiter).map_err(to_datafusion)?;
            self.ready.extend(out);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
