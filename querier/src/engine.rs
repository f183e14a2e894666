//! From query to answer: parse, wait for admission, plan, bind, run.
//!
//! Parse and type errors are found before the query waits for admission, so that bad queries are cheap. Everything
//! after runs under one deadline and one limiter. Dropping the future at any point stops the query, whatever thread it
//! runs on, and gives back all that it used.

mod blocked_queries;
pub(crate) mod delete_preview;
mod evaluate;
mod execution;
mod explain;
mod failing_bucket;
pub(crate) mod read;
mod request;
mod served_fragments;
mod served_shards;
mod shared_runs;
pub(crate) mod sql;
mod sql_reads;
mod stored_filter;
mod subquery_step;
pub(crate) mod tenant_limits;
pub(crate) mod usage_report;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ::archive::incomplete::IncompleteReason;
use chassis::blocking::regex_budget;
use chassis::memory::ProcessMemory;
use cluster::shards::QuerierPeers;
use datafusion::error::Result as DataFusionResult;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::prelude::SessionConfig;
use model::tenant::TENANT_LABEL;
use model::{Clock, Failure, FailureKind};
use promql::annotation::render_some;
use promql::ast::Expr;
use promql::observe::StepMapping;
use promql::op::OperatorRuntime;
use promql::parse::parse_within;
use promql::plan::{PlanContext, Program, Pushdown};
use sources::Sources;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;

use crate::config::Config;
use crate::encode::AnswerDetails;
use crate::exec::offload::{Offload, run_offloadable};
use crate::features::Features;
use crate::federation::external_labels::counts_into;
use crate::federation::global::{SourceOptions, SourceView};
use crate::federation::merged::Merger;
use crate::metrics::QuerierMetrics;
use crate::query::admission::Admission;
use crate::query::cache_use::CacheUse;
use crate::query::limiter::{QueryLimiter, timed_out};
use crate::query::pool::QueryPool;
use crate::query::recorder::QueryRecorder;
use crate::query::report::{Statistics, Timings, Trace};
use crate::query::value::Value;
use crate::query::waiting::WaitingMemory;
use crate::storage::archive::{ArchiveClient, Sharding};
use crate::storage::cache::Cache;
use crate::usage::{UsageReader, UsageRecorder};
use execution::{Executed, Execution, SharedResources};
pub(crate) use explain::{ExplainedFragment, ExplainedStage, Explanation};
pub(crate) use request::QueryRequest;
use request::RangeQuery;
use served_shards::SHARDS_QUEUED_MAX;
use shared_runs::{RunOwner, SharedRuns};
use tenant_limits::{QueryAllowance, QueryPlace};

/// Rules that may wait for their turn. The ruler has few of them begin at a time, so mostly none does.
const RULES_QUEUED_MAX: usize = 10_000;

/// A query waits for an equal one that began before it for at most this part of its timeout.
const SHARED_WAIT_PARTS: u32 = 10;

/// Evaluates queries.
#[derive(Debug, Clone)]
pub(crate) struct QueryEngine {
    shared: SharedResources,
    allowance: QueryAllowance,
    pool: QueryPool,
    waiting: WaitingMemory,
    timeout: Duration,
    lookback_ms: i64,
    evaluation_interval: Arc<OnceLock<subquery_step::EvaluationInterval>>,
    features: Features,
    pushdown: Pushdown,
    admission: Admission,
    /// For the shards of other queriers.
    shard_admission: Admission,
    /// `None` if SQL is turned off.
    sql_admission: Option<Admission>,
    runs: Arc<SharedRuns<RangeQuery, QueryAnswer>>,
    sources: Arc<OnceLock<Sources>>,
    list_readers: Arc<OnceLock<usage_report::ListReaders>>,
    merger: Merger,
    usage: Arc<UsageRecorder>,
}

/// A query's value with whatever belongs beside it, or why it has none.
type QueryAnswer = Result<(Value, AnswerDetails), Failure>;

/// A query that was admitted and planned.
struct PlannedQuery {
    program: Program,
    execution: Execution,
    deadline: Instant,
    /// Stops the query when it is dropped.
    _stop: DropGuard,
    /// Counts it until then.
    _place: Option<QueryPlace>,
}

impl QueryEngine {
    /// An engine with its own DataFusion runtime.
    pub(crate) fn new(
        config: &Config,
        client: ArchiveClient,
        memory: ProcessMemory,
        clock: Arc<dyn Clock>,
        metrics: Arc<QuerierMetrics>,
    ) -> DataFusionResult<Self> {
        let pool = QueryPool::new(config.total_memory_bytes(), config.tenancy_enabled, memory);
        let runtime =
            RuntimeEnvBuilder::new().with_memory_pool(Arc::clone(pool.total())).build_arc()?;
        let context = Arc::new(TaskContext::new(
            None,
            "promql".to_owned(),
            SessionConfig::new(),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            runtime,
        ));
        let sharding =
            Sharding::new(config.shard_rollups, Arc::clone(&context), Arc::clone(&metrics));
        let shard_admission =
            Admission::new(sharding.threads, SHARDS_QUEUED_MAX, &QuerierMetrics::default());
        client.sharding.get_or_init(|| sharding);
        let cache = Cache::new(client, config.cache_bytes_max, clock, Arc::clone(&metrics));
        let waiting = WaitingMemory::new(config, &pool);
        let admission = Admission::for_users(config, &waiting, &metrics);
        let sql_admission = Admission::for_sql(config, &waiting, &metrics);
        Ok(Self {
            shared: SharedResources { cache: Arc::new(cache), context, metrics },
            allowance: QueryAllowance::new(config.limits()),
            pool,
            waiting,
            timeout: Duration::from_millis(config.timeout_ms.unsigned_abs()),
            lookback_ms: config.lookback_ms,
            evaluation_interval: Arc::default(),
            features: Features::named(&config.features),
            pushdown: config.pushdown,
            admission,
            shard_admission,
            sql_admission,
            runs: Arc::default(),
            sources: Arc::default(),
            list_readers: Arc::default(),
            merger: Merger::default(),
            usage: Arc::default(),
        })
    }

    /// The same engine with turns for `running_max` rules: no dashboard can delay an alert. The ruler counts them itself.
    pub(crate) fn for_rules(&self, running_max: usize) -> Self {
        let admission = Admission::new(running_max, RULES_QUEUED_MAX, &QuerierMetrics::default());
        let (allowance, pool) = (self.allowance.for_rules(), self.pool.for_rules());
        Self { admission, allowance, pool, runs: Arc::default(), ..self.clone() }
    }

    /// The DataFusion context in which all plans run.
    pub(crate) const fn task_context(&self) -> &Arc<TaskContext> {
        &self.shared.context
    }

    /// The pool from which all queries take their memory.
    pub(crate) fn memory_pool(&self) -> &Arc<dyn MemoryPool> {
        self.shared.context.memory_pool()
    }

    /// Sends shards of large archive queries to `peers` from now on.
    pub(crate) fn spread_over(&self, peers: QuerierPeers) {
        if let Some(sharding) = self.shared.cache.origin().sharding.get() {
            sharding.peers.get_or_init(|| peers);
        }
    }

    /// Reads `sources` from now on.
    pub(crate) fn read_from(&self, sources: Sources) {
        self.sources.get_or_init(|| sources);
    }

    /// The sources of a request that begins now; `None` if it reads only this cluster, as it is stored.
    pub(crate) fn view(&self, options: &SourceOptions) -> Option<Arc<SourceView>> {
        self.view_until(options, Instant::now() + self.timeout)
    }

    fn view_until(&self, options: &SourceOptions, deadline: Instant) -> Option<Arc<SourceView>> {
        let set = self.sources.get().and_then(Sources::current);
        SourceView::new(set, options, deadline, &self.shared.cache, &self.merger)
    }

    /// What tenants may ask.
    pub(crate) const fn allowance(&self) -> &QueryAllowance {
        &self.allowance
    }

    /// Records which metrics and labels are read.
    pub(crate) const fn usage(&self) -> &Arc<UsageRecorder> {
        &self.usage
    }

    /// The language features that are enabled.
    pub(crate) const fn features(&self) -> &Features {
        &self.features
    }

    /// Answers `query`, with the warnings and whatever else belongs beside the value. It counts as usage by `reader`.
    ///
    /// # Errors
    /// When the text is not a query that can be executed, a limit is exceeded, or a partition cannot
    /// be read.
    pub(crate) async fn answer(&self, query: QueryRequest, reader: &UsageReader) -> QueryAnswer {
        let started = Instant::now();
        let answer = match self.parse(&query.text) {
            Ok(expr) => {
                self.usage.record_expr(&query.tenants, &expr, reader);
                self.answer_shared(started, query, &expr).await
            }
            Err(failure) => Err(failure),
        };
        self.observe(started, answer.as_ref().err());
        answer
    }

    /// Explains how `query` would be answered, without reading samples.
    ///
    /// # Errors
    /// As [`QueryEngine::answer`].
    pub(crate) async fn explain(&self, query: QueryRequest) -> Result<Explanation, Failure> {
        let started = Instant::now();
        // Whoever traces a query hears what is read of the archive.
        let query = QueryRequest { is_traced: true, ..query };
        let view = self.view_until(&query.sources, self.deadline(started, &query));
        let planned = match self.parse(&query.text) {
            Ok(expr) => self.plan(started, &query, &expr, view).await,
            Err(failure) => Err(failure),
        };
        let explanation = match planned {
            Ok(PlannedQuery { program, execution, deadline, _stop, _place }) => {
                let (offload, stop) = (execution.offload.clone(), execution.limiter.stop().clone());
                let work = run_offloadable(execution.explain(program), offload, stop);
                finish_by(deadline, work).await
            }
            Err(failure) => Err(failure),
        };
        self.observe(started, explanation.as_ref().err());
        explanation
    }

    fn observe(&self, started: Instant, failure: Option<&Failure>) {
        let metrics = &self.shared.metrics;
        match failure {
            None => metrics.observe_query(started.elapsed()),
            Some(failure) => metrics.count_failure(failure.id),
        }
    }

    fn parse(&self, text: &str) -> Result<Expr, Failure> {
        parse_within(text, &self.features.parse, &mut regex_budget())
            .map_err(|errors| invalid(format!("invalid parameter \"query\": {errors}")))
    }

    fn deadline(&self, started: Instant, query: &QueryRequest) -> Instant {
        started + query.timeout.map_or(self.timeout, |timeout| timeout.min(self.timeout))
    }

    /// Runs `query`, unless an equal one does that for both.
    async fn answer_shared(
        &self,
        started: Instant,
        query: QueryRequest,
        expr: &Expr,
    ) -> QueryAnswer {
        let (key, deadline) = (query.shared_as(), self.deadline(started, &query));
        let charge = || self.waiting.charge(&query.tenants, query.held_bytes(expr));
        let charge = key.as_ref().is_some_and(|key| self.runs.has(key)).then(charge).transpose()?;
        let run = || {
            drop(charge);
            self.answer_parsed(started, query, expr)
        };
        let Some(key) = key else { return run().await };
        // Others have arrived later, and have more time left.
        let for_all = |answer: &QueryAnswer| {
            !answer.as_ref().is_err_and(|it| it.kind == FailureKind::Timeout)
        };
        // A slow query needs its time for its own run.
        let wait_until = started + (deadline - started) / SHARED_WAIT_PARTS;
        let (answer, owner) = self.runs.answer(key, wait_until, run, for_all).await;
        if owner == RunOwner::Other {
            self.shared.metrics.shared_queries.inc();
        }
        answer
    }

    async fn answer_parsed(
        &self,
        started: Instant,
        query: QueryRequest,
        expr: &Expr,
    ) -> QueryAnswer {
        let view = self.view_until(&query.sources, self.deadline(started, &query));
        // Each repetition has at least one source less or no longer uses advertised labels, and has the same deadline.
        loop {
            let (value, mut details) = self.run(started, &query, expr, view.clone()).await?;
            let Some(view) = &view else { return Ok((value, details)) };
            if !view.discard_incomplete() {
                details.warnings.extend(view.warnings());
                details.infos.extend(view.infos());
                return Ok((value, details));
            }
        }
    }

    async fn run(
        &self,
        started: Instant,
        query: &QueryRequest,
        expr: &Expr,
        view: Option<Arc<SourceView>>,
    ) -> QueryAnswer {
        let PlannedQuery { program, execution, deadline, _stop, _place } =
            self.plan(started, query, expr, view).await?;
        let planning = started.elapsed() - execution.timings.queue;
        let limiter = Arc::clone(&execution.limiter);
        let (offload, stop) = (execution.offload.clone(), limiter.stop().clone());
        // Before the reads, since a recovery may end during them.
        let incomplete = self.shared.cache.origin().incomplete_reason(i64::MIN);
        let work = run_offloadable(execution.run(program), offload, stop);
        let Executed { value, timings, traces } = finish_by(deadline, work)
            .await
            .map_err(|it| self.explain_timeout(it, &limiter))
            .map_err(|it| self.pool.explain_exhaustion(it, limiter.memory()))?;
        // The client may take long to read the answer.
        limiter.release_permit();
        let (mut warnings, infos) = render_some(&query.text, &limiter.take_annotations_for(expr));
        let incomplete = incomplete.map(IncompleteReason::warning);
        let incomplete = incomplete.filter(|text| !warnings.iter().any(|it| it.contains(*text)));
        warnings.extend(incomplete.map(str::to_owned));
        let timings = Timings { total: started.elapsed(), ..timings };
        let statistics = query.statistics.and_then(|wanted| {
            let (recorder, samples_peak) = (limiter.recorder()?, limiter.samples_peak());
            let counts = recorder.counts();
            let statistics = Statistics::new(wanted, timings, query.grid, &counts, samples_peak);
            Some(Statistics { archive: recorder.take_archive(), ..statistics })
        });
        let trace = query.is_traced.then(|| {
            let mut trace = Trace::phase(&query.text, timings.total);
            trace.children.push(Trace::phase("parse and plan", planning));
            trace.children.push(Trace::phase("queued", timings.queue));
            trace.children.extend(traces);
            trace.children.push(Trace::phase("sort", timings.sorting));
            trace
        });
        let cache_status = limiter.cache_use().and_then(CacheUse::status);
        Ok((value, AnswerDetails { warnings, infos, statistics, trace, cache_status }))
    }

    /// Everything before samples are needed.
    async fn plan(
        &self,
        started: Instant,
        query: &QueryRequest,
        expr: &Expr,
        view: Option<Arc<SourceView>>,
    ) -> Result<PlannedQuery, Failure> {
        self.check_allowed(query, expr)?;
        let tenants = query.tenants.ids();
        let _place = self.allowance.begin(tenants)?;
        let deadline = self.deadline(started, query);
        let waiting = Instant::now();
        let held_bytes = query.held_bytes(expr);
        let permit = self.admission.acquire_holding(&query.tenants, held_bytes, deadline).await?;
        let timings = Timings { queue: waiting.elapsed(), ..Timings::default() };
        let is_watched = query.statistics.is_some() || query.is_traced;
        let recorder = is_watched.then(|| QueryRecorder::new(query.grid));
        let limits = self.allowance.per_query(tenants);
        let cache_use = query.uses_cache.then(CacheUse::default);
        let limiter = QueryLimiter::new(&self.pool, tenants, limits, deadline, permit);
        let limiter = Arc::new(limiter.with(recorder, cache_use));
        let _stop = limiter.stop().clone().drop_guard();
        let (program, execution) = self.plan_admitted(query, expr, view, limiter, timings)?;
        Ok(PlannedQuery { program, execution, deadline, _stop, _place })
    }

    fn check_allowed(&self, query: &QueryRequest, expr: &Expr) -> Result<(), Failure> {
        query.check_type(expr)?;
        self.allowance.check_expression(query, expr)?;
        if query.filter.restricts() {
            query.filter.check_selectors(expr.selectors().len())?;
        }
        let tenants = query.tenants.ids();
        let range_ms = query.range_end_ms.map_or(0, |end_ms| end_ms - query.grid.start_ms);
        self.allowance.check_length(tenants, range_ms)
    }

    fn plan_admitted(
        &self,
        query: &QueryRequest,
        expr: &Expr,
        view: Option<Arc<SourceView>>,
        limiter: Arc<QueryLimiter>,
        timings: Timings,
    ) -> Result<(Program, Execution), Failure> {
        limiter.reserve_regexes(
            expr.selectors().into_iter().flatten().chain(query.filter.parts().iter().flatten()),
        )?;
        let mut context = self.plan_context(query, &*limiter);
        let mut program = Program::plan(&query.text, expr, &context)?;
        let is_external = |name: &str| {
            (name == TENANT_LABEL && query.tenants.single().is_none())
                || view.as_ref().is_some_and(|view| view.adds_label(&query.tenants, name))
        };
        if counts_into(&program, is_external) {
            context.pushdown = Pushdown::Nothing;
            program = Program::plan(&query.text, expr, &context)?;
        }
        let is_interpreted = |name: &str| {
            view.as_ref().is_some_and(|view| view.interprets_matchers_on(&query.tenants, name))
        };
        if program.rewrites.added().any(|matcher| is_interpreted(matcher.name())) {
            context.pushdown = Pushdown::Operators;
            program = Program::plan(&query.text, expr, &context)?;
        }
        program.annotations.iter().for_each(|annotation| limiter.annotate(annotation.clone()));
        let mut shared = self.shared.clone();
        if let Some(client) = &query.client {
            shared.cache = Arc::new(shared.cache.bypass(Arc::clone(client)));
        } else if let Some(omissions) = &query.omissions {
            shared.cache = Arc::new(shared.cache.omitting(omissions));
        }
        let execution = Execution {
            shared,
            tenants: query.tenants.clone(),
            filter: query.filter.clone(),
            view,
            grid: query.grid,
            is_range: query.is_range(),
            limiter,
            offload: Offload::default(),
            looks: program.looks,
            timings,
            traces: vec![],
        };
        Ok((program, execution))
    }

    fn plan_context<'a>(
        &self,
        query: &'a QueryRequest,
        rt: &'a dyn OperatorRuntime,
    ) -> PlanContext<'a> {
        PlanContext {
            tenant: query.tenants.first(),
            grid: query.grid,
            is_range: query.is_range(),
            end_ms: query.range_end_ms.unwrap_or(query.grid.start_ms),
            lookback_ms: query.lookback_ms.unwrap_or(self.lookback_ms),
            subquery_step_ms: self.subquery_step_ms(query),
            removal: self.features.removal,
            uses_starts: self.features.uses_starts,
            counters: self.features.counters,
            pushdown: self.pushdown,
            counted: query.statistics.map(|_| StepMapping::of_query(query.grid)),
            rt,
        }
    }
}

/// The result of `work`, or a timeout at `deadline`.
async fn finish_by<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let result = tokio::time::timeout_at(deadline, work).await;
    result.unwrap_or_else(|_| Err(timed_out("expression evaluation").failure))
}

fn invalid(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-invalid-query", text)
}
