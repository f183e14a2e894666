//! The role: builds the parts of the querier and connects them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::{Context, Routes};
use cluster::Evaluate;
use cluster::client::IngesterReader;
use cluster::deletes::DeleteRegistry;
use cluster::records::Records;
use cluster::shards::{QuerierPeers, ShardRunner};
use config::RangeError;
use model::{Failure, TenantId, Tier};
use sources::Sources;

use crate::activity::QueryActivity;
use crate::config::Config;
use crate::engine::QueryEngine;
use crate::engine::usage_report::{ListReaders, LoadedReaders};
use crate::exec::node_calls::NodeFanOut;
use crate::exec::node_fan_in::NodeFanIn;
use crate::http::read_warnings::WarningLog;
use crate::http::{self, QueryApi};
use crate::metrics::QuerierMetrics;
use crate::storage::archive::{Archive, ArchiveClient};
use crate::storage::lowest_timestamp::{self, LowestTimestamp};
use crate::usage::UsageRecorder;

/// The querier of one node. Cheap to clone; all clones are the same querier.
#[derive(Debug, Clone)]
pub struct Querier {
    api: Arc<QueryApi>,
    lowest: LowestTimestamp,
}

/// Why a querier cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting that it cannot work with.
    #[error(transparent)]
    Config(#[from] RangeError),
    /// DataFusion's runtime does not start.
    #[error("query runtime cannot start: {0}")]
    Runtime(#[from] datafusion::error::DataFusionError),
}

impl Querier {
    /// A querier over the ingesters of `client`, and over the archive of what has left them. Registers its metrics.
    ///
    /// # Errors
    /// When a setting is out of range or DataFusion's runtime does not start.
    pub fn new(
        config: Config,
        context: &Context,
        client: Arc<dyn IngesterReader>,
        archive: Option<Archive>,
    ) -> Result<Self, Error> {
        let ingesters = Arc::clone(&client);
        let client = match archive {
            Some(archive) => ArchiveClient::new(Some(client), archive),
            None => ArchiveClient::of_partitions(client),
        };
        let querier = Self::over(config, context, client)?;
        ingesters.set_fan_in(Arc::new(NodeFanIn(Arc::clone(querier.api.engine.memory_pool()))));
        ingesters.set_fan_out(Arc::new(NodeFanOut(Arc::clone(querier.api.engine.task_context()))));
        Ok(querier)
    }

    /// A querier that reads only `archive`, and belongs to no cluster.
    ///
    /// # Errors
    /// As [`Querier::new`].
    pub fn without_ingesters(
        config: Config,
        context: &Context,
        archive: Archive,
    ) -> Result<Self, Error> {
        Self::over(config, context, ArchiveClient::new(None, archive))
    }

    fn over(config: Config, context: &Context, client: ArchiveClient) -> Result<Self, Error> {
        config.validate()?;
        let metrics = Arc::new(QuerierMetrics::default());
        let memory = context.memory.clone();
        let clock = Arc::clone(&context.clock);
        let engine = QueryEngine::new(
            &config,
            client.clone(),
            memory.clone(),
            Arc::clone(&clock),
            Arc::clone(&metrics),
        )?;
        metrics.register(&mut context.metrics.lock(), engine.memory_pool());
        if config.usage_enabled {
            engine.usage().enable(Arc::clone(&clock));
        }
        let (engine, client) = (Arc::new(engine), Arc::new(client));
        let lowest = lowest_timestamp::register(&config, context, &client);
        let activity = QueryActivity::new(config.slow());
        let warning_log = WarningLog::default();
        let api =
            Arc::new(QueryApi { config, engine, client, activity, clock, memory, warning_log });
        Ok(Self { api, lowest })
    }

    /// The querier's routes: Prometheus' API for queries and labels.
    pub fn router(&self) -> Routes {
        http::router(Arc::clone(&self.api))
    }

    /// Adds the parameter `sources=all` to the lists of rules, alerts and targets in `routes`. A process without a `querier`
    /// rejects it.
    pub fn with_sources(querier: Option<&Self>, routes: Routes) -> Routes {
        http::inventory::with_sources(routes, querier.map(|it| Arc::clone(&it.api)))
    }

    /// The gRPC methods of Thanos' StoreAPI and Info API.
    pub fn thanos_methods(&self) -> Routes {
        http::store_api::methods(Arc::clone(&self.api), self.lowest.clone())
    }

    /// The routes of deletes. Without a `registry`, they respond that the admin API is disabled.
    pub fn delete_router(&self, registry: Option<Arc<dyn DeleteRegistry>>) -> Routes {
        http::deletes::router(Arc::clone(&self.api), registry)
    }

    /// The route that shows which days each tier of `archive` has. `retention` gives how long a tier keeps a tenant's
    /// samples.
    pub fn timeline_router(
        &self,
        archive: Archive,
        retention: impl Fn(&TenantId, Tier) -> Duration + Send + Sync + 'static,
    ) -> Routes {
        http::timeline::router(archive, Arc::new(retention), self.api.config.tenancy_enabled)
    }

    /// Sends shards of large archive queries to `peers` from now on.
    pub fn spread_over(&self, peers: QuerierPeers) {
        self.api.engine.spread_over(peers);
    }

    /// Stores in `records` which metrics and labels are read, from now on.
    pub fn store_usage_in(&self, records: Arc<dyn Records>, context: &Context) {
        let interval_ms = self.api.config.usage_flush_interval_ms;
        Arc::clone(self.usage()).start(records, interval_ms, &context.tasks);
    }

    /// Stores the usage of the last queries. Call it after they have ended, and before the ingester stops.
    pub async fn stop(&self) {
        self.usage().close().await;
    }

    pub(crate) fn usage(&self) -> &Arc<UsageRecorder> {
        self.api.engine.usage()
    }

    /// Includes `sources` in queries from now on.
    pub fn read_from(&self, sources: Sources) {
        self.api.engine.read_from(sources);
    }

    /// Takes the step of subqueries without one from `current_ms`, which returns `global.evaluation_interval`.
    pub fn follow_evaluation_interval(&self, current_ms: impl Fn() -> i64 + Send + Sync + 'static) {
        self.api.engine.follow_evaluation_interval(current_ms);
    }

    /// Makes usage reports count the rules and dashboards that `list` returns for a tenant.
    pub fn count_readers<F>(&self, list: impl Fn(TenantId) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<LoadedReaders, Failure>> + Send + 'static,
    {
        self.api.engine.count_readers(ListReaders(Box::new(move |tenant| Box::pin(list(tenant)))));
    }

    /// Computes the shards of other queriers, for as long as this querier or its routes exist.
    pub fn shard_runner(&self) -> Weak<dyn ShardRunner> {
        Arc::<QueryEngine>::downgrade(&self.api.engine)
    }

    /// The querier's engine, for parts of this process that evaluate expressions. These do not wait for queries of users.
    pub fn evaluator(&self) -> Arc<dyn Evaluate> {
        Arc::new(self.api.engine.for_rules(self.api.config.rules_max))
    }
}
