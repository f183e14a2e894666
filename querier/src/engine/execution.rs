//! Executes a planned query stage by stage. Each stage becomes a DataFusion plan, whose execution calls the partitions.

use std::sync::Arc;
use std::time::Duration;

use arrow_array::RecordBatch;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::future::try_join_all;
use futures::stream::TryStreamExt;
use model::{Failure, Tenants};
use promql::fragment::Fragment;
use promql::grid::Grid;
use promql::meter::Meter;
use promql::op::OperatorRuntime;
use promql::plan::{Body, Program, ResultPlan, Stage, StageResults};
use promql::roster::{NameRemoval, Roster, SharedRoster};
use promql::series_set::SeriesSet;
use promql::stage::{BoundStage, FinalStage};
use promql::tile::hold;
use tokio::time::Instant;

use crate::exec::answers::FragmentAnswers;
use crate::exec::offload::{LIGHT_SERIES_MAX, Offload};
use crate::exec::remote::{FragmentRequest, RemoteFragmentExec};
use crate::exec::trace::{trace_plan, trace_rounds, trace_shard};
use crate::exec::{PromqlExec, UnboundStage};
use crate::federation::global::SourceView;
use crate::metrics::QuerierMetrics;
use crate::query::failure::from_datafusion;
use crate::query::limiter::QueryLimiter;
use crate::query::report::{Timings, Trace};
use crate::query::value::{ResultRows, Value};
use crate::series_filter::SeriesFilter;
use crate::storage::cache::Cache;

/// The resources that all queries of an engine share.
#[derive(Debug, Clone)]
pub(super) struct SharedResources {
    /// In front of the ingesters.
    pub(super) cache: Arc<Cache>,
    /// DataFusion's runtime, with the memory pool.
    pub(super) context: Arc<TaskContext>,
    pub(super) metrics: Arc<QuerierMetrics>,
}

/// A query that is being executed.
#[derive(Debug)]
pub(super) struct Execution {
    pub(super) shared: SharedResources,
    /// Whose series.
    pub(super) tenants: Tenants,
    /// Which of them may be read.
    pub(super) filter: SeriesFilter,
    /// `None` if it reads only this cluster, as it is stored.
    pub(super) view: Option<Arc<SourceView>>,
    /// When the query is evaluated.
    pub(super) grid: Grid,
    pub(super) is_range: bool,
    pub(super) limiter: Arc<QueryLimiter>,
    pub(super) offload: Offload,
    /// How many values the program looks at for each series.
    pub(super) looks: usize,
    pub(super) timings: Timings,
    /// One of each stage, if a trace or statistics are wanted.
    pub(super) traces: Vec<Trace>,
}

/// A finished query.
#[derive(Debug)]
pub(super) struct Executed {
    pub(super) value: Value,
    pub(super) timings: Timings,
    pub(super) traces: Vec<Trace>,
}

/// The inputs of a stage other than its own fragments.
pub(super) struct Binding<'a> {
    pub(super) name: &'a str,
    pub(super) sets: &'a [Option<Arc<SeriesSet>>],
    pub(super) removal: NameRemoval,
    pub(super) is_last: bool,
}

/// Series that were computed.
struct Computed {
    set: SeriesSet,
    /// The memory for which the query is still charged, apart from the tiles.
    label_bytes: usize,
}

impl Execution {
    /// Runs `program`.
    pub(super) async fn run(mut self, program: Program) -> Result<Executed, Failure> {
        let limiter = Arc::clone(&self.limiter);
        let mut meter = Meter::new(&*limiter);
        meter.charge(program.numbers * size_of::<f64>())?;
        let mut slots = StageResults::default();
        for (slot, stage) in program.stages.iter().enumerate() {
            let Some(body) = slots.next(stage, &mut meter)? else { continue };
            let (removal, is_last) = (program.removal, false);
            let binding =
                Binding { name: &format!("${slot}"), sets: slots.sets(), removal, is_last };
            let Computed { set, label_bytes } = self.run_body(body, binding).await?;
            slots.fill(stage, set, &mut meter)?;
            if !matches!(stage, Stage::Set(_)) {
                limiter.release(label_bytes);
            }
        }
        let (removal, is_last) = (program.removal, true);
        let binding = Binding { name: "result", sets: slots.sets(), removal, is_last };
        let value = self.finish(slots.result_plan(&program.result), binding).await?;
        let Self { timings, traces, .. } = self;
        Ok(Executed { value, timings, traces })
    }

    async fn finish(
        &mut self,
        outcome: ResultPlan,
        binding: Binding<'_>,
    ) -> Result<Value, Failure> {
        let at_ms = self.grid.start_ms;
        match outcome {
            ResultPlan::Text(text) => Ok(Value::Text { at_ms, text }),
            ResultPlan::Scalar { value, .. } if !self.is_range => {
                Ok(Value::Scalar { at_ms, value: value.at(0) })
            }
            ResultPlan::Scalar { grid, value } => {
                let body = Body { grid, fragments: vec![], tree: FinalStage::Vector(value) };
                let Computed { set, .. } = self.run_body(body, binding).await?;
                self.sorted(set, false).map(Value::Matrix)
            }
            ResultPlan::Samples(fragment) => self.run_samples(*fragment).await.map(Value::Matrix),
            ResultPlan::Matrix(body) => {
                let Computed { set, .. } = self.run_body(body, binding).await?;
                self.sorted(set, false).map(Value::Matrix)
            }
            ResultPlan::Vector { body, is_ordered } => {
                let Computed { set, .. } = self.run_body(body, binding).await?;
                let rows = self.sorted(set, is_ordered && !self.is_range)?;
                Ok(if self.is_range { Value::Matrix(rows) } else { Value::Vector(rows) })
            }
        }
    }

    fn sorted(&mut self, set: SeriesSet, is_ordered: bool) -> Result<ResultRows, Failure> {
        let started = Instant::now();
        let rows = ResultRows::of_set(set, is_ordered, Arc::clone(&self.limiter));
        self.timings.sorting += started.elapsed();
        rows
    }

    /// Plans and executes one part of a program.
    async fn run_body(&mut self, body: Body, binding: Binding<'_>) -> Result<Computed, Failure> {
        let started = Instant::now();
        let grid = body.grid;
        let name = binding.name;
        let plan = self.plan(body, binding, true).await?;
        let tiles = self.execute(&plan).await?;
        let (stage, bound_at) = plan.bound().expect("a successful execution binds the stage");
        let preparation = bound_at.duration_since(started);
        let evaluation = started.elapsed() - preparation;
        self.timings.preparation += preparation;
        self.timings.evaluation += evaluation;
        self.trace(name, &plan, stage, preparation, evaluation);

        let roster = SharedRoster::clone(stage.roster());
        // The labels of the result stay charged, all others were dropped.
        let table_bytes = stage.table_bytes();
        let label_bytes = table_bytes.min(roster.bytes());
        self.limiter.release(table_bytes - label_bytes);
        let oldest = stage.oldest_read();
        Ok(Computed { set: SeriesSet { grid, roster, tiles, oldest }, label_bytes })
    }

    /// Builds the plan of a stage, without calling any partition. Without `reads_samples` it can only be explained.
    pub(super) async fn plan(
        &self,
        body: Body,
        binding: Binding<'_>,
        reads_samples: bool,
    ) -> Result<PromqlExec, Failure> {
        let Body { grid, fragments, tree } = body;
        // Before any fragment is sent, so that a query that has to wait occupies no ingester.
        if let Some(start_ms) = fragments.iter().map(|fragment| fragment.needs().start_ms).min() {
            self.shared.cache.enter_archive_from(start_ms, &self.limiter).await?;
        }
        let leaf = |fragment| RemoteFragmentExec::new(self.request(fragment, reads_samples));
        let leaves = fragments.into_iter().map(leaf).collect::<Result<Vec<_>, Failure>>()?;
        let stage = UnboundStage {
            tree,
            grid,
            removal: binding.removal,
            sets: binding.sets.to_vec(),
            is_last: binding.is_last,
            is_global: self.view.is_some(),
            looks: self.looks,
            limiter: Arc::clone(&self.limiter),
            offload: self.offload.clone(),
        };
        Ok(PromqlExec::new(stage, leaves))
    }

    /// Executes a fragment that returns samples as they are stored.
    pub(super) async fn run_samples(&mut self, fragment: Fragment) -> Result<ResultRows, Failure> {
        let started = Instant::now();
        let plan = RemoteFragmentExec::new(self.request(fragment, true))?;
        let mut input = plan.start(&self.shared.context).await?;
        self.timings.preparation += started.elapsed();
        if input.series() > LIGHT_SERIES_MAX {
            self.offload.begin().await;
        }
        let mut series = vec![];
        let mut offsets = vec![];
        for roster in input.rosters(&self.limiter)? {
            offsets.push(series.len());
            series.extend_from_slice(&roster.series);
        }
        let bound = Instant::now();
        let mut tiles = vec![];
        for offset in offsets {
            while let Some(tile) = input.next_tile().await? {
                self.limiter.check()?;
                hold(&tile, &*self.limiter)?;
                tiles.push((offset, tile));
            }
        }
        self.timings.evaluation += bound.elapsed();
        let sorting = Instant::now();
        let rows = ResultRows::of_samples(Roster::shared(series), tiles, Arc::clone(&self.limiter));
        self.timings.sorting += sorting.elapsed();
        rows
    }

    /// Prepares the request for `fragment` to the tenants' partitions, the archive and the sources.
    pub(super) fn request(&self, fragment: Fragment, reads_samples: bool) -> FragmentRequest {
        let cache = Arc::clone(&self.shared.cache);
        let metrics = Arc::clone(&self.shared.metrics);
        let limiter = Arc::clone(&self.limiter);
        let tenants = self.tenants.clone();
        let view = self.view.clone();
        let filter = self.filter.clone();
        let fragment = Arc::new(Fragment { reads_samples, account: limiter.account(), ..fragment });
        let whole = Arc::clone(&fragment);
        let send = async move {
            let cache = &cache;
            let metrics = &metrics;
            let limiter = &limiter;
            let tenants = &tenants;
            let view = view.as_ref();
            if !filter.restricts() {
                return FragmentAnswers::open(cache, view, &whole, tenants, limiter, metrics).await;
            }
            let mut opened = vec![];
            for matchers in filter.narrow(&whole.selector.matchers) {
                let mut part = Fragment::clone(&whole);
                part.selector.matchers = matchers;
                opened.push(async move {
                    FragmentAnswers::open(cache, view, &part, tenants, limiter, metrics).await
                });
            }
            try_join_all(opened).await.map(FragmentAnswers::concat)
        };
        FragmentRequest { fragment, send: Box::pin(send) }
    }

    async fn execute(&self, plan: &PromqlExec) -> Result<Vec<RecordBatch>, Failure> {
        let stream = plan.execute(0, Arc::clone(&self.shared.context));
        let stream = stream.map_err(|error| from_datafusion(&error))?;
        stream.try_collect().await.map_err(|error| from_datafusion(&error))
    }

    fn trace(
        &mut self,
        name: &str,
        plan: &PromqlExec,
        bound: &BoundStage,
        preparation: Duration,
        evaluation: Duration,
    ) {
        let Some(recorder) = self.limiter.recorder() else { return };
        let series = bound.roster().len();
        let mut bind = Trace::phase("bind: ask partitions for series, match labels", preparation);
        bind.rows = Some(series as u64);
        bind.children = trace_rounds(plan);
        bind.children.extend(recorder.take_shards().iter().map(trace_shard));
        let mut run = Trace::phase("run", evaluation);
        run.children.push(trace_plan(plan, bound, &recorder.take_operators()));
        let mut stage = Trace::phase(name, preparation + evaluation);
        stage.children = vec![bind, run];
        self.traces.push(stage);
    }
}
