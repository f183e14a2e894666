//! One node stops at each step of a split, while a Prometheus writes through another node.
//!
//! A seed stops each node at each step. Six seeds (`VARVE_SIMULATE_SEEDS=6`) combine these with every way to stop, and with a
//! meta leader that does or does not lead the partition.

use std::panic::catch_unwind;
use std::rc::Rc;
use std::time::Duration;

use model::PartitionId;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::{CONVERGENCE_TIMEOUT, World};
use crate::control_plane::admin::AdminCommand;
use crate::partitions::LocalPartition;
use crate::simulation::clients::Shared;
use crate::simulation::schedule::Fault;
use crate::simulation::shape::Shape;
use crate::simulation::site::{Order, gateways, peers};
use crate::simulation::source::SampleTime;
use crate::simulation::{number, prometheus, say};

const NODES: usize = Shape::SMALLEST.nodes;
const OLD: PartitionId = PartitionId(0);
const NEW: PartitionId = PartitionId(1);
const WRITER: usize = 1;
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A longer pause fails its case without being measured.
const MEASURED_MAX: Duration = Duration::from_secs(15);
/// A pause that a stop causes begins within this time.
const OBSERVED: Duration = Duration::from_secs(2);

/// The last step of the split before the node stops.
#[derive(Debug, Clone, Copy)]
enum Stage {
    Copying,
    Begun,
    Forked,
    NewGroupFormed,
    Confirmed,
    RegionReleased,
}

impl Stage {
    const ALL: [Self; 6] = [
        Self::Copying,
        Self::Begun,
        Self::Forked,
        Self::NewGroupFormed,
        Self::Confirmed,
        Self::RegionReleased,
    ];

    fn is_reached(self, world: &World<'_>) -> bool {
        let any = |id: PartitionId, is_so: fn(&LocalPartition) -> bool| {
            world.replicas(id).iter().any(|(_, local)| is_so(local))
        };
        match self {
            Self::Copying => any(OLD, |it| it.group.members().learners.len() == NODES),
            Self::Begun => any(OLD, |it| it.group.machine().ownership().split.is_some()),
            Self::Forked => any(NEW, |it| it.group.id().partition == NEW.0),
            Self::NewGroupFormed => any(NEW, |it| it.group.machine().ownership_epoch() > 0),
            Self::Confirmed => world.table().ownership_epoch(OLD) > 0,
            Self::RegionReleased => any(OLD, |it| it.group.machine().ownership_epoch() > 0),
        }
    }
}

impl World<'_> {
    /// Forms a cluster in which the node at `leader` leads the partition. The first node leads the meta group.
    fn led_by(leader: usize, seed: u64) -> Self {
        let mut world = Self::new(seed, Shape::SMALLEST, SmallRng::seed_from_u64(seed));
        world.form().unwrap();
        world.tell(world.id(leader).map(|to| AdminCommand::Lead { partition: OLD.0, to }));
        world.until("transfer leadership", |it| it.leader(None) == Some(leader)).unwrap();
        world
    }

    /// Begins `faults` at `stage`, and checks that the split completes. Returns the longest pause of writes through `gateway`.
    fn interrupt_split(
        &mut self,
        stage: Stage,
        faults: &[Fault],
        gateway: usize,
        seed: u64,
    ) -> Duration {
        let shared = Shared {
            peers: peers(NODES),
            gateways: vec![gateways(NODES).swap_remove(gateway)],
            history: Rc::clone(&self.history),
            archive: None,
            scales: false,
            sample_time: SampleTime::new(false),
            traffic: Rc::default(),
            is_over: Rc::default(),
        };
        let is_over = Rc::clone(&shared.is_over);
        self.sim.client("writer", prometheus::write(WRITER, seed, shared));
        assert!(self.sites[gateway].tell(Order::Admin(AdminCommand::Split(OLD.0))));
        let deadline = self.after(CONVERGENCE_TIMEOUT);
        self.until_deadline("reach the step", deadline, |it| stage.is_reached(it)).unwrap();
        faults.iter().for_each(|fault| self.begin(*fault));
        let end = self.after(OBSERVED);
        let mut longest = Duration::ZERO;
        while self.sim.elapsed() < end {
            let start = self.sim.elapsed();
            let before = self.history.borrow().acked[WRITER];
            let has_more = |it: &Self| it.history.borrow().acked[WRITER] > before;
            self.until_deadline("resume writes", self.after(MEASURED_MAX), has_more).unwrap();
            longest = longest.max(self.sim.elapsed().saturating_sub(start));
        }
        is_over.set(true);
        faults.iter().for_each(|fault| self.end(*fault));
        self.until("agree", Self::agrees).unwrap();
        self.audit();
        assert_eq!(self.table().partitions.len(), 2);
        assert_eq!(self.history.borrow().violations, [""; 0]);
        longest
    }
}

/// Runs one case, and returns its longest pause. `turn` selects the partition's leader and the way in which `node` stops.
fn longest_pause(stage: Stage, node: usize, turn: usize, seed: u64) -> Duration {
    let mut world = World::led_by(turn % 2, seed);
    let faults = match (turn + node) % 3 {
        0 => vec![Fault::Kill(node)],
        1 => vec![Fault::Stop(node)],
        // The others cannot tell this from a frozen process.
        _ => world.peers_of(node).map(|other| Fault::Hold(node, other)).collect(),
    };
    say(&format!("interrupting\t{seed}\t{stage:?}\t{faults:?}"));
    let pause = world.interrupt_split(stage, &faults, (node + 1) % NODES, seed);
    say(&format!("longest pause\t{pause:?}"));
    pause
}

#[test]
#[ignore = "slow"]
fn a_node_that_stops_at_any_step_of_a_split_pauses_writes_for_at_most_five_seconds() {
    let mut failures = Vec::new();
    for seed in 1..=number("SEEDS").unwrap_or(1) {
        for (turn, stage) in (usize::try_from(seed).unwrap()..).zip(Stage::ALL) {
            for node in 0..NODES {
                let failure = match catch_unwind(move || longest_pause(stage, node, turn, seed)) {
                    Ok(pause) if pause <= PAUSE_MAX => continue,
                    Ok(pause) => format!("paused for {pause:?}"),
                    Err(_) => "panicked".to_owned(),
                };
                failures.push(format!("seed {seed}, {stage:?}, node {node}: {failure}"));
            }
        }
    }
    assert_eq!(failures, [""; 0]);
}

#[test]
#[ignore = "slow"]
fn a_broken_link_between_two_followers_pauses_writes_for_at_most_five_seconds() {
    for stage in [Stage::Copying, Stage::Begun, Stage::Forked] {
        // The new group begins on the first node, so that one must not lead the partition.
        let mut world = World::led_by(1, 1);
        let pause = world.interrupt_split(stage, &[Fault::Hold(0, 2)], 1, 1);
        assert!(pause <= PAUSE_MAX, "{stage:?}: {pause:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_replica_whose_disk_hangs_pauses_writes_for_at_most_five_seconds() {
    for stage in [Stage::Copying, Stage::Begun, Stage::Forked] {
        let pause = World::led_by(1, 1).interrupt_split(stage, &[Fault::Hang(2)], 1, 1);
        assert!(pause <= PAUSE_MAX, "{stage:?}: {pause:?}");
    }
}
