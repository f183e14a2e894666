//! What a healthy cluster of many nodes does for its requests, in counts that are the same on every machine.
//!
//! ```text
//!  form ──► small tenants ──► automatic splits ──► idle: calls ──► senders' series ──► rebalance
//!       ──► load: writes, entries, syncs, bytes ──► query ──► audit ──► outage
//! ```
//!
//! Everything is counted from outside: at the network, the disks and the clients.

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use model::{PartitionId, TenantId};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::outage::affected_share;
use super::{CONVERGENCE_TIMEOUT, World};
use crate::config::Config;
use crate::meta::table::Partition;
use crate::simulation::meter::Meter;
use crate::simulation::senders::Senders;
use crate::simulation::shape::Shape;
use crate::simulation::site::{Site, ZONES, peers};
use crate::simulation::small_tenants::SmallTenants;
use crate::simulation::workload::tenant;

const SEED: u64 = 1;
/// One in each zone.
const GATEWAYS: usize = ZONES;
/// A request has so many samples for each node: about Prometheus' 2,000 at 102 nodes.
const SAMPLES_PER_NODE: usize = 20;
/// Small tenants for each node. A partition then has about twenty.
const TENANTS_PER_NODE: usize = 6;
/// Less than any partition has that is due to split.
const SPLIT_SERIES_MIN: u64 = 10;
/// How long a cluster may take to form, or to split and place its replicas, in seconds.
const GROWING_S_MAX: u32 = 1_200;
/// How long replicas may move for the senders' series, in seconds. The load is counted before these cause a split.
const REBALANCING_S_MAX: u32 = 30;
/// For so many seconds nothing must have moved. Nodes report every three, and the reconciler makes a pass every five.
const SETTLED_S: u32 = 9;
/// A multiple of the intervals of all frequent checks.
const IDLE: Duration = Duration::from_secs(30);
/// Until gateways have their connections, and know the leaders.
const WARM_UP: Duration = Duration::from_secs(1);
/// How long the load is counted.
const LOADED: Duration = Duration::from_secs(3);

/// Means over the nodes, partitions or gateways of a cluster. Rates are per second.
#[derive(Debug, Default)]
pub(in crate::simulation) struct ClusterCounts {
    nodes: usize,
    pub(in crate::simulation) partitions: usize,
    /// Whether partition 0 has no series.
    pub(in crate::simulation) is_isolated: bool,
    /// Per gateway.
    pub(in crate::simulation) request_rate: f64,
    /// Frames that were not acknowledged.
    pub(in crate::simulation) unanswered: u64,
    write_rate: f64,
    /// Per partition.
    pub(in crate::simulation) entry_rate: f64,
    sync_rate: f64,
    pub(in crate::simulation) frames_per_request: f64,
    nodes_per_query: usize,
    /// Of the small tenants, by the loss of the partition that has the most.
    pub(in crate::simulation) affected_percent: f64,
    /// All calls that an idle node begins: for health, clocks and retention.
    pub(in crate::simulation) call_rate: f64,
    cross_zone_bytes_per_sample: f64,
}

/// Counts what a new cluster of so many `nodes` does, and checks that each replica has all acknowledged samples,
/// and that a lost partition affects only its tenants.
/// `progress` hears how far the cluster has formed.
///
/// # Errors
/// Says what the cluster did not do, or must not have done.
pub(in crate::simulation) fn count(
    nodes: usize,
    progress: fn(&str),
) -> Result<ClusterCounts, String> {
    let partitions = Config::default_partitions(nodes);
    let split_series_min = Some(SPLIT_SERIES_MIN);
    let shape = Shape { founders: nodes, nodes, partitions, split_series_min, ..Shape::SMALLEST };
    let mut world = World::new(SEED, shape, SmallRng::seed_from_u64(SEED));
    world.sim.set_max_message_latency(Duration::from_millis(1));
    let meters: Vec<Meter> = (0..nodes).map(|_| Meter::default()).collect();
    let site = |at: usize| Site::metered(at, shape, SEED, meters[at].clone());
    world.sites = (0..nodes).map(site).collect();
    let counts = world.count(&meters, progress);
    let violations = world.history.borrow().violations.join("; ");
    if violations.is_empty() { counts } else { Err(violations) }
}

impl World<'_> {
    /// Waits until the cluster is whole and has split, and neither its table nor its leaders change. Returns whether that
    /// has happened within `seconds`.
    fn settle(&mut self, seconds: u32, progress: fn(&str)) -> Result<bool, String> {
        let (mut last, mut since_s) = (None, 0);
        for second in 1..=seconds {
            self.pass(Duration::from_secs(1))?;
            let table = self.table();
            let leader = |partition: &Partition| {
                let mut replicas = self.replicas(partition.id).into_iter();
                replicas.find_map(|(at, local)| local.group.leads().then_some(at))
            };
            let leaders: Vec<Option<usize>> = table.partitions.iter().map(leader).collect();
            // With fewer partitions, one is due to split.
            let has_split = 2 * table.partitions.len() >= 3 * self.shape.nodes;
            let now = (has_split && self.is_whole()).then_some((table.epoch, leaders));
            if now.is_none() || now != last {
                (last, since_s) = (now, second);
            }
            if second >= since_s + SETTLED_S {
                progress(&format!("settled after {since_s} simulated seconds"));
                return Ok(true);
            }
            let partitions = table.partitions.len();
            progress(&format!("{second} s: {partitions} partitions, epoch {}", table.epoch));
        }
        Ok(false)
    }

    /// `meters` are those of the nodes.
    fn count(&mut self, meters: &[Meter], progress: fn(&str)) -> Result<ClusterCounts, String> {
        self.start_nodes();
        // A check copies the table, which is too slow for every step.
        while !self.is_whole() {
            if self.sim.elapsed().as_secs() >= u64::from(GROWING_S_MAX) {
                return Err(format!("the cluster did not form within {GROWING_S_MAX} s"));
            }
            self.pass(Duration::from_millis(250))?;
        }
        let tenants = self.write_small_tenants()?;
        if !self.settle(GROWING_S_MAX, progress)? {
            return Err(format!("the cluster did not settle within {GROWING_S_MAX} s"));
        }
        let call_rate = self.count_idle_calls(meters)?;
        let table = self.table();
        let senders = Rc::new(Senders {
            peers: peers(self.shape.nodes),
            history: Rc::clone(&self.history),
            samples_per_request: u32::try_from(SAMPLES_PER_NODE * self.shape.nodes).unwrap(),
            requests: Cell::new(0),
            frames: Cell::new(0),
            is_paused: Cell::new(true),
            is_over: Cell::new(false),
        });
        let loaded = self.count_load(meters, &senders, progress)?;
        senders.is_over.set(true);
        let query = async move { senders.nodes_per_query().await };
        let nodes_per_query = self.run_client("querier", CONVERGENCE_TIMEOUT, query)??;
        self.until("agree", Self::agrees)?;
        self.audit();
        // A smaller cluster may have no two key ranges that are independent of each other.
        let is_isolated = table.is_isolated(PartitionId(0));
        if is_isolated {
            self.lose_a_partition(&tenants)?;
        }
        let unanswered = self.history.borrow().unanswered;
        Ok(ClusterCounts {
            is_isolated,
            unanswered,
            nodes_per_query,
            affected_percent: 100.0 * affected_share(&table, &tenants),
            call_rate,
            ..loaded
        })
    }

    /// Gives the cluster the series by which it splits.
    fn write_small_tenants(&mut self) -> Result<Vec<TenantId>, String> {
        let numbers = 0..TENANTS_PER_NODE * self.shape.nodes;
        let tenants: Vec<TenantId> = numbers.map(|at| tenant(&format!("small-{at}"))).collect();
        let (peers, history) = (peers(self.shape.nodes), Rc::clone(&self.history));
        self.run_client("small-tenants", CONVERGENCE_TIMEOUT, async move {
            SmallTenants::connect(&peers, history).await.write(&tenants).await;
            tenants
        })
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
        progress: fn(&str),
    ) -> Result<ClusterCounts, String> {
        let gateways: [Meter; GATEWAYS] = Default::default();
        for (at, meter) in gateways.iter().enumerate() {
            self.sim.client(format!("gateway-{at}"), Rc::clone(senders).write(at, meter.clone()));
        }
        if !self.settle(REBALANCING_S_MAX, progress)? {
            progress("replicas still move, which adds to the counts");
        }
        senders.is_paused.set(false);
        self.pass(WARM_UP)?;
        meters.iter().chain(&gateways).for_each(Meter::reset);
        senders.requests.set(0);
        senders.frames.set(0);
        let (entries, syncs) = (self.entries(), self.syncs());
        self.pass(LOADED)?;
        let (_, node_bytes) = writes_and_cross_zone_bytes(meters, &senders.peers);
        let (writes, gateway_bytes) = writes_and_cross_zone_bytes(&gateways, &senders.peers);
        let rate = |total: f64, among: usize| total / among as f64 / LOADED.as_secs_f64();
        let partitions = self.table().partitions.len();
        let requests = senders.requests.get() as f64;
        let samples = requests * f64::from(senders.samples_per_request);
        Ok(ClusterCounts {
            nodes: meters.len(),
            partitions,
            request_rate: rate(requests, GATEWAYS),
            write_rate: rate(writes as f64, GATEWAYS),
            entry_rate: rate((self.entries() - entries) as f64, partitions),
            sync_rate: rate((self.syncs() - syncs) as f64, meters.len()),
            frames_per_request: senders.frames.get() as f64 / requests,
            cross_zone_bytes_per_sample: (node_bytes + gateway_bytes) as f64 / samples,
            ..ClusterCounts::default()
        })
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

impl ClusterCounts {
    /// The name of each count, its value, and the most that it may be at 102 nodes.
    pub(in crate::simulation) const fn rows(&self) -> [(&'static str, f64, f64); 8] {
        [
            ("transport writes of batches per gateway and second", self.write_rate, 1_100.0),
            ("entries per partition and second", self.entry_rate, 22.0),
            ("syncs per node and second", self.sync_rate, 110.0),
            ("frames per request of a small tenant", self.frames_per_request, 6.0),
            ("nodes per query of one metric", self.nodes_per_query as f64, 12.0),
            (
                "small tenants affected by a lost partition, at worst, in %",
                self.affected_percent,
                6.0,
            ),
            ("health calls per node and second: all calls while idle", self.call_rate, 1.0),
            ("cross-zone bytes per sample", self.cross_zone_bytes_per_sample, 26.0),
        ]
    }
}

impl fmt::Display for ClusterCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, partitions, request_rate, unanswered, .. } = self;
        writeln!(
            formatter,
            "{nodes} nodes, {partitions} partitions, {GATEWAYS} gateways at {request_rate:.1} requests/s each, {unanswered} frames unanswered\n"
        )?;
        writeln!(formatter, "| count | simulated | target at 102 nodes |\n|---|---|---|")?;
        for (name, count, target) in self.rows() {
            writeln!(formatter, "| {name} | {count:.1} | ≤ {target} |")?;
        }
        Ok(())
    }
}
