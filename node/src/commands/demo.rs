//! `varve demo`: the first minute. Three nodes in one process, with the metrics of an AI assistant that many people
//! use.
//!
//! ```text
//!  metrics.json ─► families ─► series, whose samples follow from their times
//!                                 ├─ three months ─► archive     written straight into the tiers
//!                                 ├─ the last hours ─► recent    by the write path, once the nodes are there
//!                                 └─ from now on ─┬─► page       scraped by the nodes
//!                                                 └─► live       sent to them; it also looks at a dashboard
//! ```
//!
//! The archive has whole days, and the nodes everything from midnight on. So no instant is missing, and none is there
//! twice. Nothing leaves the machine: all addresses are those of the loopback interface unless somebody names another
//! one.

mod archive;
mod curve;
mod families;
mod live;
mod page;
mod recent;
mod series;
mod site;

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use chassis::telemetry::{self, Format};
use chassis::{Context, Readiness};
use clap::Args;
use futures::FutureExt;
use futures::future::{join_all, select, try_join, try_join_all};
use model::{Day, TimestampMs};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tracing::warn;
use url::form_urlencoded;

use self::families::DemoInstance;
use self::live::Visitor;
use self::recent::RECENT_MS;
use self::site::DemoFolder;
use crate::commands::dev::{free_port, node_addresses};
use crate::commands::output::print;
use crate::commands::run::{Stop, prepare};
use crate::wiring::roles::{Node, TASKS_DEADLINE};

const NODES: u16 = 3;

const DEFAULT_ADDRESS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 9009));

/// As many as a node runs by default, for each of them.
const QUERIES_MAX: usize = 3 * 20;

/// What the first graph shows.
const QUERY: &str = "sum by (endpoint) (rate(project_ai_requests_total[5m]))";

/// How to run it.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Data directory, kept on exit. Defaults to a temporary directory that is deleted on exit.
    #[arg(long = "storage.path", value_name = "DIR")]
    storage_path: Option<PathBuf>,

    /// Address of the first node; the others use the next free ports. Defaults to the first free port from 127.0.0.1:9009.
    #[arg(long = "web.listen-address", value_name = "ADDRESS")]
    #[arg(value_parser = chassis::address::parse_listen_address)]
    web_listen_address: Option<SocketAddr>,

    /// Random seed for the generated metrics. An existing demo directory keeps its original seed.
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    seed: u64,

    /// Log level, as for `varve run`.
    #[arg(long = "log.level", default_value = "error,openraft=off", value_name = "LEVEL")]
    log_level: String,
}

/// What a demo is made of, before it runs.
#[derive(Debug)]
struct Stage {
    folder: DemoFolder,
    instances: Arc<[DemoInstance]>,
    /// For all that is not a node.
    own: Context,
    of_nodes: Vec<Context>,
    begun: Instant,
}

impl Demo {
    pub(crate) fn run(self) -> anyhow::Result<()> {
        let folder = DemoFolder::open(self.storage_path.as_deref())?;
        let log =
            telemetry::Config { log_level: self.log_level.clone(), log_format: Format::Logfmt };
        let (runtime, _) = prepare(&log, QUERIES_MAX)?;
        let folder = runtime.block_on(self.live(folder))?;
        // Threads of the storage may still use it.
        drop(runtime);
        folder.close()
    }

    /// Returns the folder when somebody has stopped the demo.
    async fn live(&self, folder: DemoFolder) -> anyhow::Result<DemoFolder> {
        let mut stop = Stop::listen()?;
        let seed = folder.seed()?;
        let stage = Stage {
            folder,
            instances: families::instances(seed.unwrap_or(self.seed))?.into(),
            own: Context::system(),
            of_nodes: (0..NODES).map(|_| Context::system()).collect(),
            begun: Instant::now(),
        };
        let started = tokio::select! {
            started = Box::pin(self.start(&stage, seed.is_none())) => started.map(Some),
            _ = stop.asked() => Ok(None),
        };
        let (nodes, outcome) = match started {
            Ok(Some(nodes)) => {
                stop.asked().await;
                print("stopping the nodes; press Ctrl-C again to exit immediately")?;
                (nodes, Ok(()))
            }
            Ok(None) => (vec![], Ok(())),
            Err(error) => (vec![], Err(error)),
        };
        tokio::select! {
            () = stage.end(nodes) => {}
            _ = stop.asked() => {}
        }
        outcome.map(|()| stage.folder)
    }

    /// Returns when everything is there that the greeting promises.
    async fn start(&self, stage: &Stage, is_new: bool) -> anyhow::Result<Vec<Node>> {
        let Stage { folder, instances, own, of_nodes, .. } = stage;
        let first = self.web_listen_address.map_or_else(|| free_port(DEFAULT_ADDRESS), Ok)?;
        let addresses = node_addresses(first, NODES)?;
        // The newest day that had ended when the last hours began.
        let archived = Day::of(own.clock.now_ms() - RECENT_MS).previous();
        let pages = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        // The assistant is scraped only once its past is stored: a current `up` would make the earlier ones too old.
        folder.write_configuration(&addresses, &[], pages.local_addr()?)?;
        let store = match is_new {
            true => Some(archive::begin(&folder.archive(), archived).await?),
            false => None,
        };
        let past = async {
            let Some(store) = store else { return Ok(()) };
            stage.tell("generating three months of metrics")?;
            let series = instances.iter().flat_map(DemoInstance::series).cloned().collect();
            archive::write(store, series, archived, own).await?;
            stage.tell("three months of metrics are in the archive")
        };
        // None is ready before the others are there.
        let configs = folder.configs(&addresses)?.into_iter().zip(of_nodes);
        let nodes = try_join_all(configs.map(|(config, context)| {
            Box::pin(Node::start_with(config, context.clone(), Readiness::new()))
        }));
        let nodes = async {
            let nodes = nodes.await?;
            stage.tell("three nodes have formed a cluster")?;
            anyhow::Ok(nodes)
        };
        let ((), nodes) = try_join(past, nodes).await?;
        let count = stage.write_recent(&nodes, archived.end_ms()).await?;
        if is_new {
            folder.set_seed(self.seed)?;
        }
        stage.tell(&format!("they have {count} samples from the last few hours"))?;
        let url = nodes[0].url();
        folder.write_configuration(&addresses, instances, pages.local_addr()?)?;
        stage.go_on(pages, &url)?;
        let reloaded = try_join_all(nodes.iter().map(|node| node.reloader().reload())).await;
        reloaded.map_err(anyhow::Error::msg)?;
        print(&greeting(&url, folder))?;
        Ok(nodes)
    }
}

impl Stage {
    /// Says what is done, and how long that took since the start.
    fn tell(&self, what: &str) -> anyhow::Result<()> {
        print(&format!("{:4.1} s  {what}", self.begun.elapsed().as_secs_f64()))
    }

    /// Has the nodes store everything after `start_ms`. Returns how many samples that is.
    async fn write_recent(&self, nodes: &[Node], start_ms: TimestampMs) -> anyhow::Result<usize> {
        let appender =
            nodes.first().and_then(Node::appender).context("the node does not accept writes")?;
        let series = self.instances.iter().flat_map(DemoInstance::series);
        let (series, end_ms) = (series.collect::<Vec<_>>(), self.own.clock.now_ms());
        Ok(recent::write(appender, &series, start_ms, end_ms).await?)
    }

    /// Begins to show, send and look at what is new.
    fn go_on(&self, pages: TcpListener, url: &str) -> anyhow::Result<()> {
        let page = page::router(Arc::clone(&self.instances), Arc::clone(&self.own.clock));
        let serving = async move { drop(axum::serve(pages, page).await) };
        let visitor = Visitor::new(url.to_owned(), Arc::clone(&self.instances), &self.own)?;
        for (name, task) in [("show-metrics", serving.boxed()), ("visit", visitor.run().boxed())] {
            let stopping = self.own.tasks.stopping();
            let until_stopped = async move { drop(select(task, Box::pin(stopping)).await) };
            self.own.tasks.spawn(name, until_stopped);
        }
        Ok(())
    }

    /// Ends the nodes, and before them whoever talks to them.
    async fn end(&self, nodes: Vec<Node>) {
        if let Err(error) = self.own.tasks.drain(TASKS_DEADLINE).await {
            warn!(%error, "stopping the nodes anyway");
        }
        let stopped = join_all(nodes.into_iter().map(|node| Box::pin(node.stop()))).await;
        for error in stopped.into_iter().filter_map(Result::err) {
            warn!(%error, "node did not shut down cleanly");
        }
        // Nodes that did not start may have left some. A process that ends under threads that still use the storage is
        // aborted.
        let drained = self.of_nodes.iter().map(|context| context.tasks.drain(TASKS_DEADLINE));
        for error in join_all(drained).await.into_iter().filter_map(Result::err) {
            warn!(%error, "exiting anyway");
        }
    }
}

fn greeting(url: &str, folder: &DemoFolder) -> String {
    let panel = [("g0.expr", QUERY), ("g0.tab", "graph"), ("g0.range_input", "6h")];
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(panel).finish();
    let end = match folder.is_temporary() {
        true => "Ctrl-C stops the nodes and deletes",
        false => "Ctrl-C stops the nodes, and the next demo resumes from",
    };
    format!(
        "\nThe demo simulates an AI assistant and its hosts. Two alerts fire: PluginFails, because the mail\n\
         plugin is failing, and Watchdog, which always fires.\n\n\
         \x20 dashboards  {url}/dashboards\n\
         \x20 metrics     {url}/explore\n\
         \x20 a graph     {url}/query?{query}\n\
         \x20 alerts      {url}/alerts\n\
         \x20 cluster     {url}/cluster\n\n\
         {end} {}",
        folder.path().display()
    )
}
