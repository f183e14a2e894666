//! The role: builds its parts and hands out its routes. The only wiring of the gateway.

use std::sync::Arc;

use chassis::{Context, Routes};
use cluster::client::HaPairsClient;
use cluster::{Append, IngesterClient};
use config::{ConfigFile, RangeError};
use tokio::sync::Semaphore;

use crate::config::Config;
use crate::distribute::Distributor;
use crate::distribute::cache_size::CacheSizeCollector;
use crate::ha_pairs::{HaTracker, Recovery};
use crate::http::targets::TargetsApi;
use crate::http::{self, WriteApi};
use crate::metrics::GatewayMetrics;
use crate::scrape::page::PageStore;
use crate::scrape::{Scraper, Scraping};

/// The gateway of one node. Cheap to clone; all clones are the same gateway.
#[derive(Debug, Clone)]
pub struct Gateway {
    handler: Arc<WriteApi>,
    pages: Arc<PageStore>,
    config: Arc<Config>,
    context: Context,
}

/// Why a gateway cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A setting that it cannot work with.
    #[error(transparent)]
    Config(#[from] RangeError),
}

impl Gateway {
    /// A gateway that sends to `client`; registers its metrics.
    ///
    /// # Errors
    /// When a setting is out of range.
    pub fn new(
        config: Config,
        context: &Context,
        client: Arc<dyn IngesterClient>,
    ) -> Result<Self, Error> {
        config.validate()?;
        let metrics = Arc::new(GatewayMetrics::default());
        let distributor = Distributor::new(
            client,
            config.series_cache_entries(),
            config.limits(),
            Arc::clone(&metrics),
        );
        let distributor = Arc::new(distributor.reporting(&context.problems));
        let cache_size = CacheSizeCollector(Arc::downgrade(&distributor));
        metrics.register(&mut context.metrics.lock(), Box::new(cache_size));
        let in_flight = Arc::new(Semaphore::new(config.in_flight_bytes_max));
        let pages = PageStore::new(&config, context, &distributor, &metrics);
        let handler = WriteApi::new(config.clone(), distributor, in_flight, metrics, context);
        Ok(Self {
            handler: Arc::new(handler),
            pages: Arc::new(pages),
            config: Arc::new(config),
            context: context.clone(),
        })
    }

    /// The gateway's routes: remote write under all the paths that senders know.
    pub fn router(&self) -> Routes {
        let lines = http::lines::router(Arc::clone(&self.handler), Arc::clone(&self.context.clock));
        http::router(Arc::clone(&self.handler)).merge(lines)
    }

    /// The gateway's gRPC methods: OTLP.
    pub fn grpc_methods(&self) -> Routes {
        http::otlp::grpc_methods(Arc::clone(&self.handler))
    }

    /// The gateway for parts of this process that store samples.
    pub fn appender(&self) -> Arc<dyn Append> {
        Arc::<WriteApi>::clone(&self.handler)
    }

    /// Translates each OTLP request with the `otlp` section of the file that `current` returns. Call it once.
    pub fn follow_config_file(
        &self,
        current: impl Fn() -> Arc<ConfigFile> + Send + Sync + 'static,
    ) {
        self.handler.otlp_options.follow(Box::new(current));
    }

    /// Stores one replica of each HA pair from now on, where tenants' limits say so. `client` knows which are elected, and also
    /// compares this gateway's input with that of others. Call it once.
    pub fn elect_ha_replicas(&self, client: HaPairsClient) {
        let Context { clock, tasks, .. } = &self.context;
        let tracker = HaTracker::new(
            &self.config.ha_tracker,
            client.clone(),
            Arc::clone(clock),
            self.handler.metrics.ha_pairs.clone(),
        );
        let tracker = Arc::new(tracker);
        if self.handler.ha_pairs.set(Arc::clone(&tracker)).is_err() {
            return;
        }
        let (handler, clock) = (Arc::clone(&self.handler), Arc::clone(clock));
        tasks.spawn_until_stopping("compare-origins", async move {
            handler.compare_origins(&client, &*clock).await;
        });
        let handler = Arc::clone(&self.handler);
        tasks
            .spawn_until_stopping("audit-ha-pairs", async move { handler.audit_discarded().await });
        let (handler, recovering) = (Arc::clone(&self.handler), tasks.clone());
        let recover = move |recovery: Recovery| {
            let handler = Arc::clone(&handler);
            recovering.spawn("recover-ha-pair", async move { handler.recover(recovery).await });
        };
        tasks.spawn_until_stopping("track-ha-pairs", async move { tracker.run(recover).await });
    }

    /// Where scraped pages are stored, for the benches.
    #[cfg(feature = "bench")]
    pub(crate) fn pages(&self) -> Arc<PageStore> {
        Arc::clone(&self.pages)
    }

    /// Begins to scrape: follows the jobs and the schedule, and asks the targets whose instants are this gateway's.
    /// Once a process.
    pub fn scrape(&self, scraping: Scraping) -> Scraper {
        Scraper::start(&self.config, &self.context, Arc::clone(&self.pages), scraping)
    }

    /// The routes about what is scraped. They stand by themselves, because a process that answers queries is asked for
    /// targets, too, with or without a gateway.
    pub fn targets(api: TargetsApi) -> Routes {
        http::targets::router(api)
    }
}
