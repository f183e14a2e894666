//! The leaf of a DataFusion plan: the tiles of one fragment, from all of its sources.
//!
//! Each source is a partition of the plan, and they have to be read in their order: tenant by tenant, if the query asks
//! several.

use std::fmt;
use std::sync::Arc;

use arrow_array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
};
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use promql::fragment::Fragment;
use promql::tile::TileBuilder;

use super::answers::FragmentAnswers;
use crate::query::failure::to_datafusion;
use crate::storage::open_fragment::OpenFragment;

/// The tiles of [`FragmentAnswers`].
pub(crate) struct RemoteFragmentExec {
    fragment: Fragment,
    /// Of each tenant and origin.
    answers: Vec<SharedAnswer>,
    properties: Arc<PlanProperties>,
}

/// What one tenant's sources send, for those who read them one after the other.
struct SharedAnswer {
    /// Absent while a source is being read.
    open: Arc<Mutex<Option<OpenFragment>>>,
    sources: usize,
    origin: Option<String>,
    report: Option<ExecutionPlanMetricsSet>,
}

/// Reads one source of a [`SharedAnswer`].
struct SourceReader {
    source: usize,
    open: Option<OpenFragment>,
    /// Where the other readers take it from.
    shared: Arc<Mutex<Option<OpenFragment>>>,
}

impl RemoteFragmentExec {
    /// A plan that reads `answers`, which are those to `fragment`.
    pub(crate) fn new(fragment: Fragment, answers: FragmentAnswers) -> Result<Self> {
        let answers = answers.into_open().into_iter().map(|open| SharedAnswer {
            sources: open.sources(),
            origin: open.origin.clone(),
            report: open.report.clone(),
            open: Arc::new(Mutex::new(Some(open))),
        });
        let answers: Vec<SharedAnswer> = answers.collect();
        let schema = TileBuilder::for_fragment(&fragment).map_err(to_datafusion)?.full_schema();
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(answers.iter().map(|answer| answer.sources).sum()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(Self { fragment, answers, properties: Arc::new(properties) })
    }

    /// The answer that has a source, and the number that the source has there.
    fn find(&self, mut source: usize) -> Result<(&SharedAnswer, usize)> {
        for answer in &self.answers {
            if source < answer.sources {
                return Ok((answer, source));
            }
            source -= answer.sources;
        }
        Err(DataFusionError::Internal("a fragment has no such source".to_owned()))
    }
}

impl fmt::Debug for RemoteFragmentExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteFragmentExec")
            .field("fragment", &self.fragment)
            .finish_non_exhaustive()
    }
}

impl DisplayAs for RemoteFragmentExec {
    fn fmt_as(&self, _kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RemoteFragmentExec: {}", self.fragment)?;
        if self.answers.iter().all(|answer| answer.origin.is_none()) {
            return Ok(());
        }
        let partitions = self.answers.iter().map(|answer| {
            answer.origin.clone().unwrap_or_else(|| format!("{} local", answer.sources))
        });
        write!(f, ", partitions=[{}]", partitions.collect::<Vec<_>>().join(", "))
    }
}

impl ExecutionPlan for RemoteFragmentExec {
    fn name(&self) -> &'static str {
        "RemoteFragmentExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let reports = self.answers.iter().filter_map(|answer| answer.report.as_ref());
        let mut all: Option<MetricsSet> = None;
        for report in reports {
            let all = all.get_or_insert_with(MetricsSet::new);
            report.clone_inner().iter().for_each(|metric| all.push(Arc::clone(metric)));
        }
        all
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
        source: usize,
        _context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (answer, source) = self.find(source)?;
        let reader = SourceReader { source, open: None, shared: Arc::clone(&answer.open) };
        let tiles = futures::stream::try_unfold(reader, |mut reader| async {
            let tile = reader.next().await;
            let tile = tile.map_err(|failure| DataFusionError::External(Box::new(failure)))?;
            Ok(tile.map(|tile| (tile, reader)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), tiles)))
    }
}

impl SourceReader {
    async fn next(&mut self) -> std::result::Result<Option<RecordBatch>, Failure> {
        if self.open.is_none() {
            self.open = self.shared.lock().take();
        }
        let Some(open) = &mut self.open else {
            let text = "two sources of a fragment are read at the same time";
            return Err(Failure::new(FailureKind::Internal, "err-varve-internal", text));
        };
        let tile = open.next_of(self.source).await?;
        if tile.is_none() {
            *self.shared.lock() = self.open.take();
        }
        Ok(tile)
    }
}
