//! Single faults that strike a healthy, idle cluster. Nothing else is wrong, so recovery has a deadline.
//!
//! ```text
//!  write ──► idle ──► fault ──► (still idle) ──► writes and reads, by a deadline ──► repair ──► healthy
//! ```

use std::time::Duration;

use consensus::EntryId;
use consensus::simulation::Stall;
use model::PartitionId;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::probe::{PendingWrite, Probe};
use super::{CONVERGENCE_TIMEOUT, World};
use crate::partitions::LocalPartition;
use crate::simulation::schedule::{Direction, Fault};
use crate::simulation::shape::Shape;

/// More partitions than nodes, so that some share their messages.
const SHAPE: Shape = Shape { partitions: 4, ..Shape::SMALLEST };
/// How long nothing is written or read before a fault.
const IDLE_MS: std::ops::Range<u64> = 2_000..3_000;
/// Time for an election and a second one, and for clients to find the winner.
const FAILOVER_MAX: Duration = Duration::from_secs(5);
/// turmoil retransmits nothing. A connection that has lost a message is replaced when its ping times out, after 6 s.
const RECONNECT_MAX: Duration = Duration::from_secs(12);
/// A disk counts as slow after 5 s. Then its node transfers the leadership of one group after the other.
const DISK_FAILOVER_MAX: Duration = Duration::from_secs(20);
/// How long a write and its replication may take beside a stalled group: less than the write timeout.
const UNDELAYED_MAX: Duration = Duration::from_millis(1_500);
/// Writes beside a stalled group.
const ROUNDS: usize = 5;

/// The node with this name is needed, but does not run.
#[derive(Debug, thiserror::Error)]
#[error("{0} does not run")]
pub(super) struct NotRunning(String);

// The steps of a scenario report their failures as text.
impl From<NotRunning> for String {
    fn from(error: NotRunning) -> Self {
        error.to_string()
    }
}

/// What happens. The leader is the node that leads the most partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::simulation) enum Scenario {
    /// The leader is killed.
    LeaderKilled,
    /// The leader is killed as soon as a write to all of its partitions is replicated.
    KilledAfterWrite,
    /// One of the leader's groups stops, while its node continues to send heartbeats.
    GroupStops,
    /// The leader's messages are delayed until it has been replaced. Then it is asked for a read.
    LeaderDeposed,
    /// The leader's links lose everything in one direction.
    OneWay(Direction),
    /// The leader's disk hangs, while its network works.
    DiskHangs,
    /// The messages with which the first write wakes the groups are lost.
    WakeUpLost,
    /// One group stalls on the leader.
    SlowLeader,
    /// One group stalls on a follower.
    SlowFollower,
    /// A follower takes forever to install a snapshot of one group.
    Snapshot,
}

/// Who takes part.
struct Roles {
    leader: usize,
    follower: usize,
    /// The leader's replica of the last partition that it leads.
    replica: LocalPartition,
    all: Vec<PartitionId>,
}

impl Scenario {
    pub(in crate::simulation) const ALL: [Self; 11] = [
        Self::LeaderKilled,
        Self::KilledAfterWrite,
        Self::GroupStops,
        Self::LeaderDeposed,
        Self::OneWay(Direction::Inbound),
        Self::OneWay(Direction::Outbound),
        Self::DiskHangs,
        Self::WakeUpLost,
        Self::SlowLeader,
        Self::SlowFollower,
        Self::Snapshot,
    ];

    /// Runs it in a cluster of its own. Returns how long requests had to wait.
    ///
    /// # Errors
    /// Says what the cluster did not do, or must not have done.
    pub(in crate::simulation) fn run(self, seed: u64) -> Result<Duration, String> {
        let mut world = World::new(seed, SHAPE, SmallRng::seed_from_u64(seed));
        let waited = world.play_alone(self);
        let violations = world.history.borrow().violations.join("; ");
        if violations.is_empty() { waited } else { Err(violations) }
    }
}

impl World<'_> {
    fn play_alone(&mut self, scenario: Scenario) -> Result<Duration, String> {
        self.form()?;
        let waited = self.play(scenario)?;
        self.until("agree", Self::agrees)?;
        self.audit();
        Ok(waited)
    }

    /// Plays `scenario` before there are clients. The cluster is healthy before and after it.
    pub(super) fn play(&mut self, scenario: Scenario) -> Result<Duration, String> {
        let all: Vec<PartitionId> = self.table().partitions.iter().map(|it| it.id).collect();
        self.until("know its routes", |world| world.knows_routes(all.len()))?;
        let probe = self.running_probe(0)?;
        self.write(&probe, &all, self.after(CONVERGENCE_TIMEOUT))?;
        drop(probe);
        let idle = Duration::from_millis(self.dice.random_range(IDLE_MS));
        self.pass(idle)?;
        self.until("have leaders", Self::is_whole)?;
        let roles = self.assign_roles(all)?;
        let Roles { leader, follower, .. } = roles;
        let (name, partition) = (self.name(leader), roles.replica.id.0);
        self.note(&format!("{scenario:?}: {name} leads partition {partition}"));
        let waited = match scenario {
            Scenario::LeaderKilled => self.fail_over(roles, &[Fault::Kill(leader)], FAILOVER_MAX),
            Scenario::KilledAfterWrite => self.kill_after_write(roles),
            Scenario::GroupStops => self.stop_group(roles),
            Scenario::LeaderDeposed => {
                let holds = self.peers_of(leader).map(|other| Fault::Hold(leader, other));
                self.fail_over(roles, &holds.collect::<Vec<_>>(), FAILOVER_MAX)
            }
            Scenario::OneWay(direction) => {
                self.fail_over(roles, &[Fault::OneWay(leader, direction)], FAILOVER_MAX)
            }
            Scenario::DiskHangs => self.fail_over(roles, &[Fault::Hang(leader)], DISK_FAILOVER_MAX),
            Scenario::WakeUpLost => self.lose_wake_up(&roles),
            Scenario::SlowLeader => self.stall_group(roles, leader, follower),
            Scenario::SlowFollower => self.stall_group(roles, follower, leader),
            Scenario::Snapshot => self.stall_snapshot(&roles),
        };
        let waited = waited.map_err(|failure| format!("{scenario:?}: {failure}"))?;
        self.until("recover", Self::is_whole)?;
        Ok(waited)
    }

    pub(super) fn knows_routes(&self, partitions: usize) -> bool {
        let mut founders = (0..self.shape.founders).map(|node| self.probe(node));
        founders.all(|probe| probe.is_some_and(|probe| probe.partitions() == partitions))
    }

    pub(super) fn running_probe(&self, node: usize) -> Result<Probe, NotRunning> {
        self.probe(node).ok_or_else(|| NotRunning(self.name(node)))
    }

    fn assign_roles(&mut self, all: Vec<PartitionId>) -> Result<Roles, String> {
        let replicas = all.iter().flat_map(|id| self.replicas(*id));
        let led: Vec<_> = replicas.filter(|(_, local)| local.group.leads()).collect();
        let count = |node: usize| led.iter().filter(|(other, _)| *other == node).count();
        let most = led.iter().max_by_key(|(node, _)| count(*node));
        let (leader, replica) = most.cloned().ok_or("there is no leader")?;
        let nodes = self.replicas(replica.id).into_iter().map(|(node, _)| node);
        let followers: Vec<usize> = nodes.filter(|node| *node != leader).collect();
        let follower = followers[self.dice.random_range(0..followers.len())];
        Ok(Roles { leader, follower, replica, all })
    }

    /// Strikes the leader with `faults`. A read that begins on it just before they end must not be stale.
    fn fail_over(
        &mut self,
        roles: Roles,
        faults: &[Fault],
        bound: Duration,
    ) -> Result<Duration, String> {
        let Roles { leader, follower, replica, all } = roles;
        // Nothing may outlive a process that is killed.
        drop(replica);
        faults.iter().for_each(|fault| self.begin(*fault));
        let waited = self.resume(follower, &all, bound)?;
        let reads = self.probe(leader).map(|probe| self.start_reads(&probe));
        self.pass(Duration::from_millis(5))?;
        faults.iter().for_each(|fault| self.end(*fault));
        self.finish_reads(reads.unwrap_or_default(), self.after(CONVERGENCE_TIMEOUT))?;
        Ok(waited)
    }

    fn kill_after_write(&mut self, roles: Roles) -> Result<Duration, String> {
        let leader = roles.leader;
        let is_led = |id: &PartitionId| {
            self.replicas(*id).iter().any(|(node, local)| *node == leader && local.group.leads())
        };
        let led: Vec<PartitionId> = roles.all.iter().copied().filter(is_led).collect();
        let (probe, deadline) = (self.running_probe(leader)?, self.after(UNDELAYED_MAX));
        self.write(&probe, &led, deadline)?;
        drop(probe);
        self.await_replication(&led, deadline)?;
        self.fail_over(roles, &[Fault::Kill(leader)], FAILOVER_MAX)
    }

    fn stop_group(&mut self, roles: Roles) -> Result<Duration, String> {
        let Roles { leader, follower, replica, all } = roles;
        self.running_probe(leader)?.spawn(async move { replica.group.stop().await });
        self.pass(Duration::from_millis(5))?;
        let waited = self.resume(follower, &all, FAILOVER_MAX)?;
        self.kill(leader);
        self.wake(leader);
        Ok(waited)
    }

    /// Writes to all partitions and reads them through `gateway`: at once, or after the cluster has had time to act
    /// without any request.
    fn resume(
        &mut self,
        gateway: usize,
        all: &[PartitionId],
        bound: Duration,
    ) -> Result<Duration, String> {
        let idle_ms = self.dice.random_range(0..3_000_u64).saturating_sub(1_000);
        self.pass(Duration::from_millis(idle_ms))?;
        let (probe, since) = (self.running_probe(gateway)?, self.sim.elapsed());
        self.write(&probe, all, since + bound)?;
        self.finish_reads(self.start_reads(&probe), since + bound)?;
        Ok(self.sim.elapsed() - since)
    }

    fn lose_wake_up(&mut self, roles: &Roles) -> Result<Duration, String> {
        let Roles { leader, follower, .. } = *roles;
        let cuts = if self.dice.random_bool(0.5) {
            vec![Fault::Cut(leader, follower)]
        } else {
            self.peers_of(leader).map(|other| Fault::Cut(leader, other)).collect()
        };
        let (probe, since) = (self.running_probe(leader)?, self.sim.elapsed());
        cuts.iter().for_each(|cut| self.begin(*cut));
        let write = self.start_write(&probe, &roles.all);
        let lasts = Duration::from_millis(self.dice.random_range(2..30));
        self.pass(lasts)?;
        cuts.iter().for_each(|cut| self.end(*cut));
        self.finish_write(write, since + RECONNECT_MAX)?;
        self.finish_reads(self.start_reads(&probe), since + RECONNECT_MAX)?;
        let waited = self.sim.elapsed() - since;
        // No further request helps a follower that has missed the write.
        self.await_replication(&roles.all, since + RECONNECT_MAX)?;
        Ok(waited)
    }

    /// Stalls one group on `node`, and kills the node in the end: it must have all that it has acknowledged.
    fn stall_group(
        &mut self,
        roles: Roles,
        node: usize,
        gateway: usize,
    ) -> Result<Duration, String> {
        let Roles { replica, all, .. } = roles;
        let slow = replica.id;
        drop(replica);
        let hits = self.sites[node].stalls.hits();
        self.begin(Fault::Stall(node, slow.0));
        let waited = self.write_beside(slow, gateway, &all)?;
        if self.sites[node].stalls.hits() == hits {
            return Err("no entry was stalled, which proves nothing".to_owned());
        }
        self.kill(node);
        self.end(Fault::Stall(node, slow.0));
        self.wake(node);
        Ok(waited)
    }

    fn stall_snapshot(&mut self, roles: &Roles) -> Result<Duration, String> {
        let Roles { leader, follower, .. } = *roles;
        let (slow, group) = (roles.replica.id, &roles.replica.group);
        let (probe, missed) = (self.running_probe(leader)?, group.status().last_index);
        self.kill(follower);
        let deadline = self.after(CONVERGENCE_TIMEOUT);
        while group.status().purged.map(|purged| purged.index) <= missed {
            self.write(&probe, &[slow], deadline)?;
            self.pass(Duration::from_millis(500))?;
        }
        let stalls = self.sites[follower].stalls.clone();
        let hits = stalls.hits();
        stalls.set(Some(Stall::Snapshot(slow.0)));
        self.wake(follower);
        self.until("send a snapshot", |_| stalls.hits() > hits)?;
        // The follower's other replicas reconnect meanwhile.
        self.pass(Duration::from_secs(1))?;
        let waited = self.write_beside(slow, leader, &roles.all)?;
        stalls.set(None);
        Ok(waited)
    }

    /// Writes to `slow` and to the other partitions at the same time. Returns the longest time until all replicas of
    /// the others had acknowledged a write.
    fn write_beside(
        &mut self,
        slow: PartitionId,
        gateway: usize,
        all: &[PartitionId],
    ) -> Result<Duration, String> {
        let others: Vec<PartitionId> = all.iter().copied().filter(|id| *id != slow).collect();
        let (probe, mut longest) = (self.running_probe(gateway)?, Duration::ZERO);
        let mut unfinished = Vec::new();
        for _ in 0..ROUNDS {
            let since = self.sim.elapsed();
            let write = self.start_write(&probe, &others);
            unfinished.push(self.start_write(&probe, &[slow]));
            self.finish_write(write, since + UNDELAYED_MAX)?;
            self.await_replication(&others, since + UNDELAYED_MAX)?;
            longest = longest.max(self.sim.elapsed() - since);
            self.pass(Duration::from_millis(100))?;
        }
        unfinished.into_iter().for_each(PendingWrite::abort);
        Ok(longest)
    }

    /// Waits until the leaders of `partitions` know that every replica has their whole log.
    fn await_replication(
        &mut self,
        partitions: &[PartitionId],
        by: Duration,
    ) -> Result<(), String> {
        let is_replicated = |(_, local): &(usize, LocalPartition)| {
            let status = local.group.status();
            let has_all = |last: Option<EntryId>| last.map(|it| it.index) == status.last_index;
            status.matched.as_ref().is_some_and(|matched| matched.values().copied().all(has_all))
        };
        self.until_deadline("replicate a write", by, |world| {
            partitions.iter().all(|id| world.replicas(*id).iter().any(is_replicated))
        })
    }
}
