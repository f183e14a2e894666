//! [`ShardExec`], the DataFusion plan node that has one partition for each shard of an archive read.
//!
//! DataFusion runs every partition in a task of its own, and aborts all of them when one fails or the query is dropped.
//! That drops their streams, which stops the threads and the calls behind them.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
    collect_partitioned,
};
use futures::stream::{self, TryStreamExt};
use model::Failure;
use parking_lot::Mutex;
use promql::fragment::Fragment;
use promql::tile::TileBuilder;

use super::runner::{ShardAnswer, ShardedRun};
use crate::query::failure::cut_off;
use crate::query::failure::from_datafusion;

/// The answer of each shard that has ended, without its tiles: record batches have no room for a roster or for costs.
type EndedShards = Arc<Mutex<Vec<Option<ShardAnswer>>>>;

/// The tiles of all shards of a fragment.
struct ShardExec {
    run: Arc<ShardedRun>,
    ended: EndedShards,
    properties: Arc<PlanProperties>,
}

/// Runs all shards of `fragment`, and returns their answers in the order of the series.
pub(super) async fn collect(
    fragment: &Fragment,
    run: Arc<ShardedRun>,
    context: Arc<TaskContext>,
) -> std::result::Result<Vec<ShardAnswer>, Failure> {
    let properties = Arc::new(PlanProperties::new(
        EquivalenceProperties::new(TileBuilder::for_fragment(fragment)?.full_schema()),
        Partitioning::UnknownPartitioning(run.shards.len()),
        EmissionType::Final,
        Boundedness::Bounded,
    ));
    let ended: EndedShards = Arc::new(Mutex::new(run.shards.iter().map(|_| None).collect()));
    let plan = Arc::new(ShardExec { run, ended: Arc::clone(&ended), properties });
    let tiles = collect_partitioned(plan, context).await;
    let tiles = tiles.map_err(|error| from_datafusion(&error))?;
    let ended = std::mem::take(&mut *ended.lock());
    let answers = ended.into_iter().zip(tiles).map(|(answer, tiles)| {
        let mut answer = answer.ok_or_else(cut_off)?;
        answer.rows.tiles = tiles;
        Ok(answer)
    });
    answers.collect()
}

impl fmt::Debug for ShardExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardExec").field("shards", &self.run.shards.len()).finish_non_exhaustive()
    }
}

impl DisplayAs for ShardExec {
    fn fmt_as(&self, _kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShardExec: partitions={}", self.run.shards.len())
    }
}

impl ExecutionPlan for ShardExec {
    fn name(&self) -> &'static str {
        "ShardExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        shard: usize,
        _context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (run, ended) = (Arc::clone(&self.run), Arc::clone(&self.ended));
        let tiles = stream::once(async move {
            let answer = run.answer(shard).await;
            let mut answer = answer.map_err(|it| DataFusionError::External(Box::new(it)))?;
            let tiles = std::mem::take(&mut answer.rows.tiles);
            ended.lock()[shard] = Some(answer);
            Ok::<_, DataFusionError>(stream::iter(tiles.into_iter().map(Ok::<_, DataFusionError>)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), tiles.try_flatten())))
    }
}
