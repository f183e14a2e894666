//! The leaf of an SQL plan. It holds one tile at a time, so its memory does not depend on the number of samples.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use futures::stream::{self, BoxStream, StreamExt};
use model::Failure;
use model::time::format_duration;

use super::rows::{RowLayout, Rows};
use crate::failure::to_datafusion;
use crate::source::{LabeledTile, TileSource};

/// Batches of wide tables have fewer rows. A cell takes at most 16 bytes.
const BATCH_CELLS_MAX: usize = 1 << 17;

/// Turns tiles into rows.
#[derive(Debug)]
pub(super) struct SeriesScanExec {
    tiles: Arc<dyn TileSource>,
    description: String,
    layout: Arc<RowLayout>,
    limit: Option<usize>,
    properties: Arc<PlanProperties>,
}

/// One execution of the scan.
struct Cursor {
    tiles: BoxStream<'static, Result<LabeledTile, Failure>>,
    tile: LabeledTile,
    /// The first series of `tile` that is not in `rows` yet.
    next_series: usize,
    rows: Option<Rows>,
    layout: Arc<RowLayout>,
    batch_rows: usize,
    rows_left: usize,
    memory: MemoryReservation,
}

impl SeriesScanExec {
    pub(super) fn new(
        tiles: Arc<dyn TileSource>,
        description: String,
        layout: RowLayout,
        limit: Option<usize>,
    ) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&layout.schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { tiles, description, layout: Arc::new(layout), limit, properties }
    }
}

impl Cursor {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while self.rows_left > 0 {
            if let Some(rows) = &mut self.rows
                && let Some(batch) = rows.next(&self.layout, self.batch_rows.min(self.rows_left))?
            {
                self.rows_left -= batch.num_rows();
                return Ok(Some(batch));
            }
            self.rows = None;
            // A filter may reject everything, and the query must still notice its deadline.
            tokio::task::yield_now().await;
            if self.next_series == self.tile.series.len() {
                let Some(tile) = self.tiles.next().await else { break };
                (self.tile, self.next_series) = (tile.map_err(to_datafusion)?, 0);
            }
            let end = self.tile.series.len().min(self.next_series + self.batch_rows);
            self.memory.try_resize(
                self.tile.samples.as_ref().map_or(0, RecordBatch::get_array_memory_size),
            )?;
            self.rows =
                Some(Rows::new(&self.layout, &self.tile, self.next_series..end, &self.memory)?);
            self.next_series = end;
        }
        Ok(None)
    }
}

impl DisplayAs for SeriesScanExec {
    fn fmt_as(&self, _kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.layout.output.0.iter().map(|(name, _)| name.as_str()).collect();
        write!(f, "SeriesScanExec: {}, columns=[{}]", self.description, names.join(", "))?;
        match self.layout.interval_ms {
            Some(0) => f.write_str(", preaggregated by series")?,
            Some(ms) => write!(f, ", preaggregated by series and {}", format_duration(ms))?,
            None => {}
        }
        self.limit.map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }
}

impl ExecutionPlan for SeriesScanExec {
    fn name(&self) -> &'static str {
        "SeriesScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.layout.filter.as_ref().map_or(Ok(TreeNodeRecursion::Continue), visit)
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
        _partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let fitting = BATCH_CELLS_MAX / self.layout.labels.0.len().max(1);
        let cursor = Cursor {
            tiles: Arc::clone(&self.tiles).read(),
            tile: LabeledTile { series: vec![], samples: None },
            next_series: 0,
            rows: None,
            layout: Arc::clone(&self.layout),
            batch_rows: context.session_config().batch_size().min(fitting),
            rows_left: self.limit.unwrap_or(usize::MAX),
            memory: MemoryConsumer::new(self.name()).register(context.memory_pool()),
        };
        let batches = stream::try_unfold(cursor, |mut cursor| async move {
            let batch = cursor.next().await?;
            Ok::<_, DataFusionError>(batch.map(|batch| (batch, cursor)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
