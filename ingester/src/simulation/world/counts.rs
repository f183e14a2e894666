//! What a healthy cluster of many nodes does for its requests, in counts that are the same on every machine.
//!
//! ```text
//!  form ──► settle ──► idle: calls ──► warm up ──► load: writes, entries, syncs, bytes ──► query ──► audit
//! ```
//!
//! Everything is counted from outside: at the network, the disks and the clients.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::World;
use crate::config::Config;
use crate::meta::table::Partition;
use crate::simulation::meter::Meter;
use crate::simulation::senders::Senders;
use crate::simulation::shape::Shape;
use crate::simulation::site::{Site, ZONES, peers};

const SEED: u64 = 1;
/// One in each zone.
const GATEWAYS: usize = ZONES;
/// A request has so many samples for each partition: about Prometheus' 2,000 at 102 nodes.
const SAMPLES_PER_PARTITION: u32 = 10;
/// How long a cluster may take to form and to place its leaders, in seconds.
const FORMING_S_MAX: u32 = 600;
/// For so many seconds nothing must have moved. The reconciler's passes are frequent for five.
const SETTLED_S: u32 = 6;
/// A multiple of the intervals of all frequent checks.
const IDLE: Duration = Duration::from_secs(30);
/// Until gateways have their connections and refs.
const WARM_UP: Duration = Duration::from_secs(1);
/// How long the load is counted.
const LOADED: Duration = Duration::from_secs(3);

/// Means over the nodes, partitions or gateways of a cluster. Rates are per second.
#[derive(Debug, Default)]
pub(in crate::simulation) struct ClusterCounts {
    nodes: usize,
    /// Per gateway.
    pub(in crate::simulation) request_rate: f64,
    /// Frames that were not acknowledged.
    pub(in crate::simulation) unanswered: u64,
    write_rate: f64,
    /// Per partition.
    pub(in crate::simulation) entry_rate: f64,
    sync_rate: f64,
    frames_per_request: f64,
    nodes_per_query: usize,
    /// All calls that an idle node begins: for health, clocks and retention.
    pub(in crate::simulation) call_rate: f64,
    cross_zone_bytes_per_sample: f64,
}

/// Counts what a new cluster of so many `nodes` does, and checks that each replica has all acknowledged samples.
/// `progress` hears how far the cluster has formed.
///
/// # Errors
/// Says what the cluster did not do, or must not have done.
pub(in crate::simulation) fn count(
    nodes: usize,
    progress: fn(&str),
) -> Result<ClusterCounts, String> {
    let partitions = Config::default_partitions(nodes);
    let shape = Shape { founders: nodes, nodes, partitions, replication: 3, has_archive: false };
    let mut world = World::new(SEED, shape, SmallRng::seed_from_u64(SEED));
    world.sim.set_max_message_latency(Duration::from_millis(1));
    let meters: Vec<Meter> = (0..nodes).map(|_| Meter::default()).collect();
    let site = |at: usize| Site::metered(at, shape, SEED, meters[at].clone());
    world.sites = (0..nodes).map(site).collect();
    world.start_nodes();
    let counts = world.settle(progress).and_then(|()| world.count(&meters));
    let violations = world.history.borrow().violations.join("; ");
    if violations.is_empty() { counts } else { Err(violations) }
}

impl World<'_> {
    /// Waits until the cluster is whole, and neither its table nor its leaders change.
    fn settle(&mut self, progress: fn(&str)) -> Result<(), String> {
        let (mut last, mut since_s) = (None, 0);
        for second in 1..=FORMING_S_MAX {
            self.pass(Duration::from_secs(1))?;
            let table = self.table();
            let leader = |partition: &Partition| {
                let mut replicas = self.replicas(partition.id).into_iter();
                replicas.find_map(|(at, local)| local.group.leads().then_some(at))
            };
            let leaders: Vec<Option<usize>> = table.partitions.iter().map(leader).collect();
            let now = self.is_whole().then_some((table.epoch, leaders));
            if now.is_none() || now != last {
                (last, since_s) = (now, second);
            }
            if second >= since_s + SETTLED_S {
                progress(&format!("settled after {since_s} simulated seconds"));
                return Ok(());
            }
            let started = self.sites.iter().filter_map(|site| site.ingester()).count();
            progress(&format!("{second} s: {started} nodes serve, epoch {}", table.epoch));
        }
        Err(format!("the cluster did not settle within {FORMING_S_MAX} s"))
    }

    /// `meters` are those of the nodes.
    fn count(&mut self, meters: &[Meter]) -> Result<ClusterCounts, String> {
        let call_rate = self.count_idle_calls(meters)?;
        let senders = Rc::new(Senders {
            peers: peers(self.shape.nodes),
            history: Rc::clone(&self.history),
            samples_per_request: SAMPLES_PER_PARTITION * self.shape.partitions,
            requests: Cell::new(0),
            frames: Cell::new(0),
            is_over: Cell::new(false),
        });
        let loaded = self.count_load(meters, &senders)?;
        senders.is_over.set(true);
        let nodes_per_query = self.count_query(senders)?;
        self.until("agree", Self::agrees)?;
        self.audit();
        let unanswered = self.history.borrow().unanswered;
        Ok(ClusterCounts { unanswered, nodes_per_query, call_rate, ..loaded })
    }

    /// Calls per node and second.
    fn count_idle_calls(&mut self, meters: &[Meter]) -> Result<f64, String> {
        meters.iter().for_each(Meter::reset);
        self.pass(IDLE)?;
        let links = meters.iter().flat_map(|meter| meter.take().into_values());
        let calls: usize = links.map(|link| link.calls).sum();
        Ok(calls as f64 / meters.len() as f64 / IDLE.as_secs_f64())
    }

    /// Starts the gateways, and returns the counts that follow from their writes.
    fn count_load(
        &mut self,
        meters: &[Meter],
        senders: &Rc<Senders>,
    ) -> Result<ClusterCounts, String> {
        let gateways: [Meter; GATEWAYS] = Default::default();
        for (at, meter) in gateways.iter().enumerate() {
            self.sim.client(format!("gateway-{at}"), Rc::clone(senders).write(at, meter.clone()));
        }
        self.pass(WARM_UP)?;
        meters.iter().chain(&gateways).for_each(Meter::reset);
        senders.requests.set(0);
        senders.frames.set(0);
        let (entries, syncs) = (self.entries(), self.syncs());
        self.pass(LOADED)?;
        let (_, node_bytes) = writes_and_cross_zone_bytes(meters, &senders.peers);
        let (writes, gateway_bytes) = writes_and_cross_zone_bytes(&gateways, &senders.peers);
        let rate = |total: f64, among: usize| total / among as f64 / LOADED.as_secs_f64();
        let requests = senders.requests.get() as f64;
        let samples = requests * f64::from(senders.samples_per_request);
        Ok(ClusterCounts {
            nodes: meters.len(),
            request_rate: rate(requests, GATEWAYS),
            write_rate: rate(writes as f64, GATEWAYS),
            entry_rate: rate((self.entries() - entries) as f64, self.shape.partitions as usize),
            sync_rate: rate((self.syncs() - syncs) as f64, meters.len()),
            frames_per_request: senders.frames.get() as f64 / requests,
            cross_zone_bytes_per_sample: (node_bytes + gateway_bytes) as f64 / samples,
            ..ClusterCounts::default()
        })
    }

    /// The nodes that a query asks.
    fn count_query(&mut self, senders: Rc<Senders>) -> Result<usize, String> {
        let outcome = Rc::new(RefCell::new(None::<Result<usize, String>>));
        let answered = Rc::clone(&outcome);
        self.sim.client("querier", async move {
            let nodes = senders.nodes_per_query().await;
            *answered.borrow_mut() = Some(nodes);
            Ok(())
        });
        self.until("answer a query", |_| outcome.borrow().is_some())?;
        outcome.take().expect("it has answered")
    }

    /// The entries that all partitions have had.
    fn entries(&self) -> u64 {
        let last_index = |partition: &Partition| {
            let replicas = self.replicas(partition.id).into_iter();
            replicas.filter_map(|(_, local)| local.group.status().last_index).max()
        };
        self.table().partitions.iter().filter_map(last_index).sum()
    }

    /// The syncs of all logs.
    fn syncs(&self) -> u64 {
        self.sites.iter().map(|site| site.syncs()).sum()
    }
}

/// Takes the counts of processes that are in the zones in turn, as the nodes at `peers` are.
fn writes_and_cross_zone_bytes(meters: &[Meter], peers: &[String]) -> (usize, usize) {
    let (mut writes, mut bytes) = (0, 0);
    for (from, meter) in meters.iter().enumerate() {
        for (address, link) in meter.take() {
            let to = peers.iter().position(|peer| *peer == address).expect("only nodes listen");
            writes += link.writes;
            if from % ZONES != to % ZONES {
                bytes += link.bytes;
            }
        }
    }
    (writes, bytes)
}

impl fmt::Display for ClusterCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, request_rate, unanswered, .. } = self;
        writeln!(
            formatter,
            "{nodes} nodes, {GATEWAYS} gateways at {request_rate:.1} requests/s each, {unanswered} frames unanswered\n"
        )?;
        writeln!(formatter, "| count | simulated | target at 102 nodes |\n|---|---|---|")?;
        let bytes_per_sample = self.cross_zone_bytes_per_sample;
        for (name, count, target) in [
            ("transport writes of batches per gateway and second", self.write_rate, "≤ 1,100"),
            ("entries per partition and second", self.entry_rate, "≤ 22"),
            ("syncs per node and second", self.sync_rate, "≤ 110"),
            ("frames per request", self.frames_per_request, "6, with key ranges"),
            ("nodes per query", self.nodes_per_query as f64, "≤ 12, with key ranges"),
            ("health calls per node and second: all calls while idle", self.call_rate, "≤ 1"),
            ("cross-zone bytes per sample", bytes_per_sample, "≤ 26, with key ranges"),
        ] {
            writeln!(formatter, "| {name} | {count:.1} | {target} |")?;
        }
        Ok(())
    }
}
