//! One node is sick, or one link is broken, and all healthy nodes must go on serving.
//!
//! A seed has each fault once. Successive seeds (`VARVE_SIMULATE_SEEDS=6`) have three and six nodes in turn, and other victims.

use std::panic::catch_unwind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chassis::Context;
use chassis::problems::ProblemKind;
use model::{Labels, PartitionId};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::World;
use crate::simulation::schedule::{Event, Fault};
use crate::simulation::shape::Shape;
use crate::simulation::sick_network::{NetworkFault, SickNetwork};
use crate::simulation::site::{EPOCH_MS, address};
use crate::simulation::{number, say};

/// From then on, requests must succeed within a second.
const RECOVERED: Duration = Duration::from_secs(30);
/// By then, the problem must be known.
const REPORTED: Duration = Duration::from_secs(120);
/// By when after the repair the work must have returned, without a relapse.
const RETURNED: Duration = Duration::from_secs(90);
/// How long a node stands still, and then runs.
const PERIOD: Duration = Duration::from_secs(4);
const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sickness {
    BrokenLink,
    /// The victim's messages to one other node are lost.
    OneWayLink,
    AcceptsNoConnections,
    SlowLink,
    /// Its messages are held half of the time, which others cannot tell from a frozen process.
    StandsStill,
    SlowDisk,
}

/// A cluster with one fault.
struct FaultyCluster<'a> {
    world: World<'a>,
    sickness: Sickness,
    victim: usize,
    is_active: bool,
}

impl World<'_> {
    /// Has the nodes judge each other's fitness, on a network that can have a [`NetworkFault`]. They must not have started.
    pub(super) fn check_health(&mut self) {
        for (at, site) in self.sites.iter_mut().enumerate() {
            let network = SickNetwork { address: address(at), state: Arc::clone(&self.network) };
            Arc::get_mut(site).expect("it has not started").check_health(Arc::new(network));
        }
    }

    /// A fault of a founder that lasts for a fifth to a half of `length`, whatever else happens to it.
    pub(super) fn draw_sickness(&mut self, length: Duration) -> Event {
        let victim = self.dice.random_range(0..self.shape.founders);
        let other = (victim + 1) % self.shape.founders;
        let faults = [
            NetworkFault::Closed(victim),
            NetworkFault::Refused(other, victim),
            NetworkFault::Slow(victim),
        ];
        let fault = Fault::Network(faults[self.dice.random_range(0..faults.len())]);
        let begins = length * self.dice.random_range(5..50_u32) / 100;
        let ends = begins + length * self.dice.random_range(20..50_u32) / 100;
        Event { fault, begins, ends }
    }
}

impl Sickness {
    const ALL: [Self; 6] = [
        Self::BrokenLink,
        Self::OneWayLink,
        Self::AcceptsNoConnections,
        Self::SlowLink,
        Self::StandsStill,
        Self::SlowDisk,
    ];

    const fn is_of_link(self) -> bool {
        matches!(self, Self::BrokenLink | Self::OneWayLink)
    }
}

impl FaultyCluster<'_> {
    fn new(sickness: Sickness, seed: u64) -> Self {
        let partitions = if seed % 2 == 1 { 3 } else { 6 };
        let nodes = partitions as usize;
        let shape = Shape { founders: nodes, nodes, partitions, ..Shape::SMALLEST };
        let mut world = World::new(seed, shape, SmallRng::seed_from_u64(seed));
        world.check_health();
        for site in &mut world.sites {
            Arc::get_mut(site).unwrap().replace_at_default_time();
        }
        world.form().unwrap();
        world.await_balance().unwrap();
        world.until("balance its leaders", is_balanced).unwrap();
        let victim = usize::try_from(seed / 2).unwrap() % nodes;
        Self { world, sickness, victim, is_active: false }
    }

    fn set_active(&mut self, is_active: bool) {
        if std::mem::replace(&mut self.is_active, is_active) == is_active {
            return;
        }
        let victim = self.victim;
        let other = (victim + 1) % self.world.sites.len();
        let mut faults = Vec::new();
        match self.sickness {
            Sickness::BrokenLink => faults.push(Fault::Cut(victim, other)),
            Sickness::OneWayLink => faults.push(Fault::Deafen(victim, other)),
            Sickness::StandsStill => {
                faults.extend(self.world.peers_of(victim).map(|peer| Fault::Hold(victim, peer)));
            }
            Sickness::AcceptsNoConnections => {
                faults.push(Fault::Network(NetworkFault::Closed(victim)));
            }
            Sickness::SlowLink => faults.push(Fault::Network(NetworkFault::Slow(victim))),
            Sickness::SlowDisk => {
                self.world.sites[victim].set_steady_sync_ms(if is_active { 2_000 } else { 1 });
            }
        }
        for fault in faults {
            if is_active { self.world.begin(fault) } else { self.world.end(fault) }
        }
    }

    fn healthy(&self) -> Vec<usize> {
        let is_healthy = |node: &usize| self.sickness.is_of_link() || *node != self.victim;
        (0..self.world.sites.len()).filter(is_healthy).collect()
    }

    fn context(&self, node: usize) -> Context {
        self.world.sites[node].ingester().unwrap().host().context.clone()
    }

    /// Writes to all partitions and reads through each healthy node, for a second. Returns whether all of that has finished.
    fn serves(&mut self) -> bool {
        let end = self.world.after(SECOND);
        let all: Vec<PartitionId> = (0..self.world.shape.partitions).map(PartitionId).collect();
        let mut requests = Vec::new();
        for node in self.healthy() {
            let probe = self.world.probe(node).unwrap();
            requests.push((
                self.world.start_write(&probe, &all),
                self.world.start_default_read(&probe),
            ));
        }
        self.world.pass(SECOND).unwrap();
        let mut has_served = true;
        for (write, read) in requests {
            has_served &= self.world.finish_write(write, end).is_ok();
            has_served &= self.world.finish_reads(vec![read], end).is_ok();
        }
        has_served
    }

    /// Keeps the fault up until all healthy nodes know of it. Returns the time of the last failed request.
    fn run_with_fault(&mut self) -> Duration {
        let began = self.world.sim.elapsed();
        self.set_active(true);
        // Small calls are fast on a slow link too.
        for metric in 0..4 * self.world.shape.partitions {
            let labels =
                [("__name__", &*format!("large_{metric}")), ("text", &*"x".repeat(40_000))];
            let probe = self.world.probe(self.healthy()[0]).unwrap();
            drop(probe.backfill(Labels::from_pairs(labels), vec![EPOCH_MS]));
        }
        let mut failed_at = Duration::ZERO;
        loop {
            let elapsed = self.world.sim.elapsed().saturating_sub(began);
            let is_running = elapsed.as_secs() / PERIOD.as_secs() % 2 == 1;
            self.set_active(self.sickness != Sickness::StandsStill || !is_running);
            if !self.serves() {
                assert!(elapsed < RECOVERED, "requests fail after {elapsed:?}");
                failed_at = elapsed + SECOND;
            }
            let problems =
                self.healthy().into_iter().map(|node| self.context(node).problems.of_cluster());
            let problems: Vec<_> = problems.collect();
            assert!(
                !problems.iter().any(|it| it.contains_key(&ProblemKind::QuorumLost)),
                "{problems:?}"
            );
            if problems.iter().all(|it| it.contains_key(&ProblemKind::NodeUnfit)) {
                let name = format!("node {}", self.world.id(self.victim).unwrap());
                assert!(problems[0][&ProblemKind::NodeUnfit].contains(&name), "{problems:?}");
                return failed_at;
            }
            assert!(elapsed < REPORTED, "{problems:?}");
        }
    }

    fn unfit(&self) -> Vec<usize> {
        let is_unfit = |node: &usize| self.context(*node).is_unfit.load(Ordering::Relaxed);
        (0..self.world.sites.len()).filter(is_unfit).collect()
    }
}

/// Whether each partition is led by the first of its replicas.
fn is_balanced(world: &World<'_>) -> bool {
    world.table().partitions.iter().all(|partition| {
        let replicas = world.replicas(partition.id);
        let leader = replicas.iter().find(|(_, local)| local.group.leads());
        leader.is_some_and(|(_, local)| local.group.id().replica == partition.replicas[0].id)
    })
}

fn run(sickness: Sickness, seed: u64) {
    let mut cluster = FaultyCluster::new(sickness, seed);
    let outage = cluster.run_with_fault();
    let keeps_its_work = sickness.is_of_link() || sickness == Sickness::SlowDisk;
    assert_eq!(cluster.unfit(), if keeps_its_work { Vec::new() } else { vec![cluster.victim] });
    cluster.set_active(false);
    let repaired = cluster.world.sim.elapsed();
    // A slow disk leads nothing for five minutes, which has a test of its own.
    while sickness != Sickness::SlowDisk
        && !(is_balanced(&cluster.world) && cluster.unfit().is_empty())
    {
        assert!(cluster.world.sim.elapsed() < repaired + RETURNED, "the work has not returned");
        cluster.world.pass(SECOND).unwrap();
    }
    assert_eq!(cluster.world.history.borrow().violations, [""; 0]);
    let returned = cluster.world.sim.elapsed().saturating_sub(repaired);
    say(&format!("{seed}\t{sickness:?}\toutage {outage:?}\treturned after {returned:?}"));
}

#[test]
#[ignore = "slow"]
fn healthy_nodes_serve_within_30_seconds_of_one_fault_and_name_it() {
    let mut failures = Vec::new();
    for seed in 1..=number("SEEDS").unwrap_or(1) {
        for sickness in Sickness::ALL {
            if catch_unwind(move || run(sickness, seed)).is_err() {
                failures.push(format!("seed {seed}, {sickness:?}"));
            }
        }
    }
    assert_eq!(failures, [""; 0]);
}
