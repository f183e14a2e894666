//! An engine made of the product's own roles: an ingester with its Raft groups, log and heads on a
//! folder of its own, and the querier, asked through its HTTP API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use archive::select::ArchiveReader;
use archive::store::ArchiveStore;
use axum::body::Body;
use axum::http::{HeaderMap, Request, header};
use chassis::{Context, Readiness, Routes};
use cluster::{FrameBuilder, IngesterClient};
use compactor::{Compactor, Retention};
use ingester::Ingester;
use loadtest::answer;
use model::clock::ManualClock;
use model::shard::position_of;
use model::{Labels, PartitionId, TenantId, TimestampMs};
use promql::plan::Pushdown;
use promql_oracle::product::push_series;
use promql_oracle::{Engine, MetricNameRemoval, Point, QueryRange, QueryResult, Series};
use querier::Querier;
use tempfile::TempDir;
use testkit::query::seconds;
use tokio::runtime::Runtime;
use tower::util::ServiceExt;

/// Scripts count time from 1970; the clock must be past all of their samples, and retention must keep
/// the first.
const NOW_MS: TimestampMs = 50 * YEAR_MS;
const RETENTION: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
const YEAR_MS: i64 = 365 * 24 * 3_600_000;
/// Memory for what was read of the archive.
const CACHE_BYTES: usize = 64 << 20;

/// What scripts may use; names are removed late besides.
const FEATURES: &str = "promql-experimental-functions,promql-duration-expr,\
                        promql-extended-range-selectors,promql-binop-fill-modifiers,\
                        use-start-timestamps";

/// What is to be shown: that answers do not depend on it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    /// How many partitions share the series.
    pub(crate) partitions: u32,
    /// What they compute by themselves.
    pub(crate) pushdown: Pushdown,
    /// Whether each range query is asked twice, a step apart, so that the second answer continues the
    /// first one from the result cache. Without it there is no cache.
    pub(crate) is_cached: bool,
    /// Whether samples leave for an archive, as soon as there are newer ones.
    pub(crate) has_archive: bool,
}

/// Partitions and a querier in this process.
#[derive(Debug)]
pub(crate) struct Whole {
    setup: Setup,
    /// Answers that the result cache had a part in.
    continued: usize,
    runtime: Runtime,
    client: Arc<dyn IngesterClient>,
    api: Routes,
    /// Whose series there are. To forget them all, another one begins.
    tenant: TenantId,
    tenants: u32,
    _ingester: Arc<Ingester>,
    _folder: TempDir,
}

impl Whole {
    /// Starts partitions on a new folder.
    pub(crate) fn start(setup: Setup, name_removal: MetricNameRemoval) -> anyhow::Result<Self> {
        let Setup { partitions, pushdown, is_cached, has_archive } = setup;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .context("no runtime")?;
        let folder = tempfile::tempdir()?;
        let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
        let config = ingester::Config {
            partitions,
            retention_time: RETENTION,
            has_archive,
            archive_late: Duration::ZERO,
            ..Default::default()
        };
        let ingester = Ingester::start(config, &context, folder.path(), Readiness::new());
        let ingester = runtime.block_on(ingester)?;
        let removal = match name_removal {
            MetricNameRemoval::Delayed => "promql-delayed-name-removal",
            MetricNameRemoval::Immediate => "",
        };
        let mut config = querier::Config {
            features: vec![FEATURES.to_owned(), removal.to_owned()],
            tenancy_enabled: true,
            pushdown,
            ..Default::default()
        };
        if !is_cached {
            config.cache_bytes_max = 0;
        }
        let client = ingester.client();
        let archive = match has_archive {
            true => Some(runtime.block_on(open_archive(&ingester, &context))?),
            false => None,
        };
        let querier = Querier::new(config, &context, ingester.client(), archive)?;
        let api = querier.router().merge(ingester.router());
        let tenant = TenantId::new("scripts-0")?;
        let continued = 0;
        Ok(Self {
            setup,
            continued,
            runtime,
            client,
            api,
            tenant,
            tenants: 1,
            _ingester: ingester,
            _folder: folder,
        })
    }

    async fn append(&self, series: &[&Series], runs: &[&[Point]]) -> Result<(), String> {
        let routes = self.client.routes().current();
        let mut frames: BTreeMap<PartitionId, FrameBuilder> = BTreeMap::new();
        for (Series { labels, .. }, points) in series.iter().zip(runs) {
            let labels = Labels::from(labels);
            let owner = routes.regions.owner(position_of(&self.tenant, labels.iter()));
            let frame = frames.entry(owner).or_insert_with(|| {
                let mut frame = FrameBuilder::default();
                frame.start(&self.tenant);
                frame
            });
            push_series(frame, &labels, *points)?;
        }
        for (owner, mut frame) in frames {
            let to = routes.destination(&routes.partitions[owner.0 as usize]);
            let ack = self.client.append(to, frame.finish()).await;
            let ack = ack.map_err(|failure| failure.message.into_owned())?;
            if let Some(text) = ack.first_rejection {
                return Err(text);
            }
        }
        Ok(())
    }

    /// Posts a query to `path`.
    pub(crate) fn ask(
        &mut self,
        path: &str,
        params: &[(&str, &str)],
    ) -> Result<QueryResult, String> {
        let encoded =
            |text: &str| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<String>();
        let pairs = params.iter().map(|(name, value)| format!("{name}={}", encoded(value)));
        let request = Request::post(path)
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header("X-Scope-OrgID", self.tenant.as_str())
            .body(Body::from(pairs.collect::<Vec<_>>().join("&")))
            .map_err(|error| error.to_string())?;
        let (headers, body) = self.send(request)?;
        let status = headers.get("cache-status");
        self.continued += usize::from(status.is_some_and(|status| status != "varve; fwd=miss"));
        answer::read(&body)
    }

    /// What the API answers, whatever its status.
    pub(crate) fn send(&self, request: Request<Body>) -> Result<(HeaderMap, String), String> {
        let response = match self.runtime.block_on(self.api.clone().oneshot(request)) {
            Ok(response) => response,
            Err(never) => match never {},
        };
        let headers = response.headers().clone();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX);
        let body = self.runtime.block_on(body);
        let body = body.map_err(|error| format!("the answer was cut off: {error}"))?;
        Ok((headers, String::from_utf8_lossy(&body).into_owned()))
    }

    /// From now on samples and queries are this tenant's.
    pub(crate) fn choose(&mut self, tenant: &str) -> Result<(), String> {
        self.tenant = TenantId::new(tenant).map_err(|error| error.to_string())?;
        Ok(())
    }

    fn ask_range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        let [start, end, step] = [range.start_ms, range.end_ms, range.step_ms].map(seconds);
        let params = [("query", query), ("start", &start), ("end", &end), ("step", &step)];
        self.ask("/api/v1/query_range", &params)
    }
}

/// An archive in memory.
async fn open_archive(
    ingester: &Arc<Ingester>,
    context: &Context,
) -> anyhow::Result<querier::Archive> {
    let store = ArchiveStore::in_memory();
    store.claim(ingester.cluster_id()).await?;
    let archive = querier::Archive::default();
    archive.set(ArchiveReader::new(store.clone(), Arc::clone(&context.clock), CACHE_BYTES));
    let config = compactor::Config { retention: Retention::of_raw(RETENTION), bytes_max: None };
    Compactor::new(config, context).set_store(Some(store.clone()));
    ingester.hand_over(store);
    Ok(archive)
}

impl Engine for Whole {
    fn clear(&mut self) -> Result<(), String> {
        self.choose(&format!("scripts-{}", self.tenants))?;
        self.tenants += 1;
        Ok(())
    }

    /// A frame has a series' histograms behind its numbers. Series with both come in several frames, so
    /// that their samples arrive in order.
    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        let is_same_kind =
            |a: &Point, b: &Point| a.value.float().is_some() == b.value.float().is_some();
        let mut runs: Vec<_> =
            series.iter().map(|series| (series, series.points.chunk_by(is_same_kind))).collect();
        loop {
            let next = runs.iter_mut().filter_map(|(series, runs)| Some((*series, runs.next()?)));
            let (series, points): (Vec<_>, Vec<_>) = next.unzip();
            if series.is_empty() {
                return Ok(());
            }
            self.runtime.block_on(self.append(&series, &points))?;
        }
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn instant(&mut self, query: &str, at_ms: TimestampMs) -> Result<QueryResult, String> {
        self.ask("/api/v1/query", &[("query", query), ("time", &seconds(at_ms))])
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        if self.setup.is_cached {
            let [start_ms, end_ms] = [range.start_ms, range.end_ms].map(|t| t - range.step_ms);
            // Whether there was an answer a step ago is no matter.
            _ = self.ask_range(query, QueryRange { start_ms, end_ms, ..range });
        }
        self.ask_range(query, range)
    }

    fn proves_something(&self) -> Result<(), String> {
        match (self.setup.is_cached, self.continued) {
            (true, 0) => Err("the result cache had a part in no answer".to_owned()),
            _ => Ok(()),
        }
    }
}
