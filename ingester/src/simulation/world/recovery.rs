//! Two of five nodes are lost with the quorums of some partitions, and an operator removes them.
//!
//! ```text
//!  (a survivor lags) ──► loss ──► removal ──► fence ──► resumption ──► the lost nodes are stopped ──► healthy
//!                                               └─ they may return ─┘
//! ```
//!
//! Invariants: the other partitions accept writes throughout. A sample may be missing only if its partition was recovered,
//! the survivor lacked it, and it was acknowledged before the resumption. Lost nodes get writes whenever they run.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::GroupId;
use consensus::storage::log::LogRead;
use head::testing::SamplesBySeries;
use model::{Labels, PartitionId, TimeRange};
use rand::RngExt;
use rand::seq::IndexedRandom;
use tracing::debug;

use super::archived::read_head;
use super::faults::client_names;
use super::probe::PendingWrite;
use super::{CONVERGENCE_TIMEOUT, Life, World};
use crate::control_plane::admin::remove_lost;
use crate::meta::table::Table;
use crate::simulation::running::Running;
use crate::simulation::workload::position;

/// `varve cluster remove` waits this long, because a leader notices the loss of its quorum only after five seconds.
const CONFIRMATION: Duration = Duration::from_secs(6);
/// The longest write to the other partitions. A fence lasts longer.
const WRITE_MAX: Duration = Duration::from_secs(5);
/// The additional time for elections and new connections after a node has failed or restarted.
const FAILOVER_MAX: Duration = Duration::from_secs(7);
/// The time between two writes of a stream, and between two attempts of a command.
const INTERVAL: Duration = Duration::from_millis(250);
/// The time in which lost nodes may elect a leader, and acknowledge a write that they must not.
const OBSERVATION: Duration = Duration::from_secs(3);
/// A survivor is killed up to this long after the removal, which includes the resumption.
const RESTART_MS_MAX: u64 = 11_000;

/// The course of one recovery.
#[derive(Debug, Clone, Copy)]
struct RecoveryPlan {
    fate: Fate,
    /// Whether a survivor misses acknowledged writes before the loss.
    survivor_lags: bool,
    /// Whether that survivor is killed and started again during the recovery.
    survivor_restarts: bool,
}

/// The truth about the nodes that the operator has declared permanently stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Dead,
    /// They are killed, and start again with their disks.
    Restarted(Return),
    /// They keep running, and reach only each other until they are reconnected.
    CutOff(Return),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Return {
    DuringFence,
    AfterResumption,
}

/// A loss of two nodes. Nodes are given by their sites.
struct Outage {
    lost: [usize; 2],
    /// The replicas that each of them had.
    lost_replicas: [Vec<GroupId>; 2],
    /// The partitions that have a replica on both.
    partitions: Vec<PartitionId>,
    /// The third node of one of these partitions.
    survivor: usize,
    /// Writes to the other partitions. Its node stays up, and also gets the operator's command.
    serving: WriteStream,
    /// Until then, these writes may wait for a failover.
    disturbed_until: Duration,
    /// Writes to the survivor's partition through each lost node.
    stranded: [WriteStream; 2],
    /// The last log index of each partition's survivor at the removal.
    last_indexes: BTreeMap<PartitionId, Option<u64>>,
    /// The survivors' samples at the removal, for the partitions that have not resumed yet.
    survived: BTreeMap<PartitionId, SamplesBySeries>,
    /// The number of acknowledged samples that may be missing.
    excused: usize,
}

/// Consecutive writes through one node, while it runs.
struct WriteStream {
    node: usize,
    partitions: Vec<PartitionId>,
    pending: Option<PendingWrite>,
    /// The start of the last write.
    began: Duration,
    acks: usize,
}

impl Fate {
    const ALL: [Self; 5] = [
        Self::Dead,
        Self::Restarted(Return::DuringFence),
        Self::Restarted(Return::AfterResumption),
        Self::CutOff(Return::DuringFence),
        Self::CutOff(Return::AfterResumption),
    ];

    fn returns(self, moment: Return) -> bool {
        self == Self::Restarted(moment) || self == Self::CutOff(moment)
    }
}

impl WriteStream {
    const fn new(node: usize, partitions: Vec<PartitionId>) -> Self {
        Self { node, partitions, pending: None, began: Duration::ZERO, acks: 0 }
    }
}

impl World<'_> {
    /// Plays a random recovery while the writers and the reader run.
    pub(super) fn recover_among_clients(&mut self) -> turmoil::Result {
        let plan = RecoveryPlan {
            fate: Fate::ALL[self.dice.random_range(0..Fate::ALL.len())],
            survivor_lags: self.dice.random_bool(0.6),
            survivor_restarts: self.dice.random_bool(0.4),
        };
        self.recover(plan, client_names()).map(drop)
    }

    /// Plays `plan`, and leaves three healthy nodes. The `clients` stay with these, because a node that is cut off may answer
    /// reads from its old data.
    fn recover(&mut self, plan: RecoveryPlan, clients: Vec<String>) -> turmoil::Result<Outage> {
        self.until("make all nodes vote", Self::all_members_vote)?;
        self.await_balance()?;
        let mut outage = self.choose_outage()?;
        self.note(&format!(
            "{plan:?}: sites {:?} take {:?} with them",
            outage.lost, outage.partitions
        ));
        let mut others = clients;
        others.extend(
            self.peers_of(outage.lost[0])
                .filter(|at| *at != outage.lost[1])
                .map(|at| self.name(at)),
        );
        self.write_and_read(outage.serving.node)?;
        self.lose(&mut outage, plan, &others)?;
        self.keep_writing_for(&mut outage, CONFIRMATION)?;
        self.keep_writing(&mut outage, "fail over", |_, outage| outage.serving.acks > 0)?;
        self.note_survivors(&mut outage)?;
        self.remove(&mut outage)?;
        if plan.fate.returns(Return::DuringFence) {
            self.bring_back(&outage, &others);
        }
        if plan.survivor_restarts {
            self.restart_survivor(&mut outage)?;
        }
        self.keep_writing(&mut outage, "resume", |_, outage| outage.survived.is_empty())?;
        self.keep_writing_for(&mut outage, OBSERVATION)?;
        if plan.fate.returns(Return::AfterResumption) {
            self.bring_back(&outage, &others);
            self.keep_writing_for(&mut outage, OBSERVATION)?;
        }
        if plan.fate != Fate::Dead {
            self.await_closed_replicas(&mut outage)?;
        }
        self.end_outage(&outage)?;
        self.check_recoveries(&outage, plan.fate)?;
        Ok(outage)
    }

    pub(super) fn all_members_vote(&self) -> bool {
        let count = self.lives.iter().filter(|life| **life != Life::Gone).count();
        let mut running = self.sites.iter().filter_map(|site| site.ingester());
        running.all(|ingester| {
            let members = ingester.meta().group.members();
            !members.is_changing && members.voters.len() == count
        })
    }

    /// Chooses two nodes of a random partition.
    fn choose_outage(&mut self) -> turmoil::Result<Outage> {
        let all = self.partition_ids();
        let chosen = *all.choose(&mut self.dice).ok_or("there is no partition")?;
        let mut holders = self.holders(chosen);
        let survivor = holders.remove(self.dice.random_range(0..holders.len()));
        let lost = [holders[0], holders[1]];
        let is_lost = |id: &PartitionId| lost.iter().all(|node| self.holders(*id).contains(node));
        let partitions: Vec<PartitionId> = all.iter().copied().filter(is_lost).collect();
        let spared: Vec<PartitionId> =
            all.into_iter().filter(|id| !partitions.contains(id)).collect();
        // Two nodes with every quorum could renew each other's leases, which is a documented limit.
        if spared.is_empty() {
            return Err("two nodes have all partitions, although the cluster is balanced".into());
        }
        let gateway = self.peers_of(survivor).find(|node| !lost.contains(node));
        Ok(Outage {
            lost,
            lost_replicas: lost
                .map(|at| self.sites[at].replicas().iter().map(|it| it.id).collect()),
            partitions,
            survivor,
            serving: WriteStream::new(gateway.ok_or("there are too few nodes")?, spared),
            disturbed_until: Duration::ZERO,
            stranded: lost.map(|node| WriteStream::new(node, vec![chosen])),
            last_indexes: BTreeMap::new(),
            survived: BTreeMap::new(),
            excused: 0,
        })
    }

    fn partition_ids(&self) -> Vec<PartitionId> {
        self.table().partitions.iter().map(|partition| partition.id).collect()
    }

    fn holders(&self, id: PartitionId) -> Vec<usize> {
        self.replicas(id).into_iter().map(|(node, _)| node).collect()
    }

    /// Writes to all partitions through `node`, and checks that its reads have all acknowledged samples.
    fn write_and_read(&mut self, node: usize) -> turmoil::Result {
        let probe = self.running_probe(node)?;
        let deadline = self.after(FAILOVER_MAX + WRITE_MAX);
        self.write(&probe, &self.partition_ids(), deadline)?;
        self.finish_reads(self.start_reads(&probe), deadline)?;
        // The followers apply the write meanwhile.
        Ok(self.pass(Duration::from_secs(1))?)
    }

    /// Takes the two nodes away from all `others`.
    fn lose(
        &mut self,
        outage: &mut Outage,
        plan: RecoveryPlan,
        others: &[String],
    ) -> turmoil::Result {
        if plan.survivor_lags {
            for node in outage.lost {
                self.sim.partition(self.name(node), self.name(outage.survivor));
            }
            let probe = self.running_probe(outage.lost[0])?;
            self.write(
                &probe,
                &outage.stranded[0].partitions,
                self.after(FAILOVER_MAX + WRITE_MAX),
            )?;
        }
        for node in outage.lost {
            if matches!(plan.fate, Fate::CutOff(_)) {
                others.iter().for_each(|other| self.sim.partition(self.name(node), other.as_str()));
            } else {
                self.kill(node);
            }
        }
        outage.disturbed_until = self.after(FAILOVER_MAX);
        Ok(())
    }

    fn bring_back(&mut self, outage: &Outage, others: &[String]) {
        self.note("the lost nodes return");
        for node in outage.lost {
            others.iter().for_each(|other| self.sim.repair(self.name(node), other.as_str()));
            self.wake(node);
        }
    }

    /// Notes the samples and entries that the recovery must keep.
    fn note_survivors(&mut self, outage: &mut Outage) -> turmoil::Result {
        let tenants = self.history.borrow().tenants();
        for id in &outage.partitions {
            let surviving =
                self.replicas(*id).into_iter().find(|(at, _)| !outage.lost.contains(at));
            let group = surviving.ok_or("a partition has no survivor")?.1.group;
            self.invariants.expect_recovery(&Running::of(&group), &outage.lost);
            outage.last_indexes.insert(*id, group.status().last_index);
            outage.survived.insert(*id, read_head(group.machine(), &tenants, TimeRange::ALL));
        }
        Ok(())
    }

    /// Repeats the request of `varve cluster remove --permanently-stopped` until it is accepted.
    fn remove(&mut self, outage: &mut Outage) -> turmoil::Result {
        let mut ids: Vec<u64> = outage.lost.iter().filter_map(|at| self.id(*at)).collect();
        ids.sort_unstable();
        let node = outage.serving.node;
        let status =
            self.sites[node].ingester().ok_or("a node does not run")?.node().status.clone();
        self.running_probe(node)?.spawn(async move {
            while let Err(error) = Box::pin(remove_lost(&status, &ids)).await {
                debug!(%error, "the removal was refused");
                tokio::time::sleep(INTERVAL).await;
            }
        });
        self.keep_writing(outage, "remove the lost nodes", |world, _| {
            world.any_table(|table| !table.lost_nodes.is_empty())
        })
    }

    fn any_table(&self, is_so: impl Fn(&Table) -> bool) -> bool {
        let mut running = self.sites.iter().filter_map(|site| site.ingester());
        running.any(|ingester| ingester.meta().group.machine().with_table(&is_so))
    }

    fn restart_survivor(&mut self, outage: &mut Outage) -> turmoil::Result {
        let delay = Duration::from_millis(self.dice.random_range(0..RESTART_MS_MAX));
        self.keep_writing_for(outage, delay)?;
        self.note("the survivor restarts");
        self.kill(outage.survivor);
        outage.disturbed_until = self.after(INTERVAL + FAILOVER_MAX);
        self.keep_writing_for(outage, INTERVAL)?;
        self.wake(outage.survivor);
        Ok(())
    }

    /// Waits until the nodes that have returned know of their removal, and serve nothing.
    fn await_closed_replicas(&mut self, outage: &mut Outage) -> turmoil::Result {
        for node in outage.lost {
            self.keep_writing(outage, "start a lost node", |world, _| {
                world.sites[node].ingester().is_some()
            })?;
            let ingester = self.sites[node].ingester().ok_or("a node does not run")?;
            let status = ingester.node().status.clone();
            // This stands for the health check, which simulated nodes lack.
            self.running_probe(node)?.spawn(async move {
                while !status.is_lost() {
                    Box::pin(status.overview()).await;
                    tokio::time::sleep(INTERVAL).await;
                }
            });
        }
        self.keep_writing(outage, "close the replicas of the lost nodes", |world, outage| {
            let mut returned = outage.lost.iter().filter_map(|at| world.sites[*at].ingester());
            returned.all(|ingester| ingester.partitions().is_empty())
        })
    }

    /// Stops the lost nodes permanently, and waits until the others have replaced them.
    fn end_outage(&mut self, outage: &Outage) -> turmoil::Result {
        for (node, replicas) in outage.lost.into_iter().zip(&outage.lost_replicas) {
            let stored = self.sites[node].disk().log.groups()?;
            if let Some(replica) = replicas.iter().find(|it| !stored.contains(it)) {
                return Err(format!("a lost node has deleted {replica}").into());
            }
            self.kill(node);
            self.lives[node] = Life::Gone;
        }
        self.until("replace the lost nodes", |world| world.is_whole() && world.all_members_vote())?;
        self.write_and_read(outage.serving.node)
    }

    /// Checks that exactly the partitions without a quorum were recovered, each with its survivor's whole log.
    fn check_recoveries(&self, outage: &Outage, fate: Fate) -> turmoil::Result {
        let recoveries = self.table().recoveries;
        if !recoveries.keys().eq(&outage.partitions) {
            return Err(format!(
                "{:?} had no quorum, but there are {recoveries:?}",
                outage.partitions
            )
            .into());
        }
        // Until a survivor knows of the fence, an old leader may still replace its uncommitted entries.
        if fate.returns(Return::DuringFence) {
            return Ok(());
        }
        match recoveries.iter().find(|(id, it)| Some(it.last_index) < outage.last_indexes[*id]) {
            Some(short) => {
                Err(format!("{short:?} lacks entries of {:?}", outage.last_indexes).into())
            }
            None => Ok(()),
        }
    }

    fn keep_writing_for(&mut self, outage: &mut Outage, length: Duration) -> turmoil::Result {
        let end = self.after(length);
        while self.sim.elapsed() < end {
            self.step_outage(outage)?;
        }
        Ok(())
    }

    /// As [`World::until`], while the streams of `outage` write.
    fn keep_writing(
        &mut self,
        outage: &mut Outage,
        what: &str,
        is_so: impl Fn(&Self, &Outage) -> bool,
    ) -> turmoil::Result {
        let deadline = self.after(CONVERGENCE_TIMEOUT);
        while !is_so(self, outage) {
            if self.sim.elapsed() >= deadline {
                return Err(format!("the cluster did not {what} by {deadline:?}").into());
            }
            self.step_outage(outage)?;
        }
        self.note(what);
        Ok(())
    }

    fn step_outage(&mut self, outage: &mut Outage) -> turmoil::Result {
        self.step()?;
        for stream in outage.stranded.iter_mut().chain([&mut outage.serving]) {
            self.advance(stream)?;
        }
        let began = outage.serving.began;
        if self.sim.elapsed() > began.max(outage.disturbed_until) + WRITE_MAX {
            return Err(
                format!("a partition with a quorum has taken no write since {began:?}").into()
            );
        }
        // Checked after every step, so that no later acknowledgement is excused.
        for id in &outage.partitions {
            let has_resumed =
                |table: &Table| table.recoveries.contains_key(id) && !table.is_fenced(*id);
            if self.any_table(has_resumed)
                && let Some(survived) = outage.survived.remove(id)
            {
                let regions = self.regions();
                let is_own = |labels: &Labels| regions.owner(position(labels)) == *id;
                outage.excused += self.history.borrow_mut().excuse(&survived, is_own);
                self.note(&format!(
                    "partition {} resumes; {} samples are excused",
                    id.0, outage.excused
                ));
            }
        }
        Ok(())
    }

    /// Records the acknowledgement of a stream's write, and starts the next one when it is due.
    fn advance(&mut self, stream: &mut WriteStream) -> turmoil::Result {
        let now = self.sim.elapsed();
        if let Some(write) = stream.pending.take_if(|write| write.is_finished()) {
            self.finish_write(write, now)?;
            stream.acks += 1;
        }
        if stream.pending.is_none()
            && now >= stream.began + INTERVAL
            && let Some(probe) = self.probe(stream.node)
            && probe.partitions() == self.shape.partitions as usize
        {
            stream.pending = Some(self.start_write(&probe, &stream.partitions));
            stream.began = now;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
