//! A cluster with an archive goes back in time, several times, between edits of its records and writes of samples.
//!
//! ```text
//!  work ─► copies are complete ─┬─ all volumes are rolled back ────┬─► work, restarts ─► merge ─► check
//!                               ├─ the node of partition 0 is lost ─┤
//!                               └─ a restore to empty volumes ──────┘
//! ```
//!
//! The secrets key comes, goes and changes, and clocks are skewed throughout. Invariants: the records are as the
//! [model](crate::simulation::records_model) predicts, no acknowledged sample is lost, and nothing else makes orphans.

mod checks;

use std::sync::Arc;
use std::time::Duration;

use archive::copies::{RecoveryCopies, SecretsKey};
use archive::restore::RestoreSurvey;
use cluster::ArchiveLocation;
use cluster::records::{RecordWriteError, Records as _};
use model::records::RecordWrite;
use model::{PartitionId, TimestampMs};
use rand::RngExt;

use super::archived::outside;
use super::{CONVERGENCE_TIMEOUT, Life, World};
use crate::control_plane::admin::remove_lost;
use crate::control_plane::restore::PreparedRestore;
use crate::meta::MetaCommand;
use crate::role::Ingester;
use crate::simulation::invariants::Invariants;
use crate::simulation::records_model::{KeyId, ModelRecords, RecordsModel};
use crate::simulation::schedule::Fault;
use crate::simulation::site::{EPOCH_MS, Platter, SimulatedClock};
use crate::simulation::store::StoreTrouble;
use crate::{level, successor_id};

/// A simulation has one loss for so many seconds of faults.
const SECONDS_PER_LOSS: u64 = 30;
const ARCHIVE_URL: &str = "memory:";
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Between the samples of two writes, so that windows are closed and shipped meanwhile.
const SAMPLE_STEP_MS: i64 = 3 * 3_600_000;
const FIRST_SAMPLE_MS: TimestampMs = EPOCH_MS - 100 * 24 * 3_600_000;
/// A node whose clock is further off leads nothing.
const SKEW_S_MAX: i64 = 14;
const KEYS: [Option<KeyId>; 4] = [Some(KeyId(1)), Some(KeyId(1)), Some(KeyId(2)), None];
const HOME: PartitionId = PartitionId(0);

/// A cluster, and what its operator knows of it.
struct Timeline<'a, 'b> {
    world: &'a mut World<'b>,
    model: RecordsModel,
    /// All volumes at one instant, and the records on them.
    snapshot: Option<(Vec<Platter>, ModelRecords)>,
    sample_ms: TimestampMs,
    /// The traces that merges had left at the last check; `None` if the cluster has gone back since.
    traces: Option<checks::MergeTraces>,
}

impl World<'_> {
    /// The whole life of the cluster; returns how often it went back.
    pub(super) fn go_back_in_time(&mut self, length: Duration) -> turmoil::Result<usize> {
        for site in &mut self.sites {
            Arc::get_mut(site).expect("it has not started").expect_recoveries();
        }
        let model = RecordsModel::default();
        let mut timeline = Timeline {
            world: self,
            model,
            snapshot: None,
            sample_ms: FIRST_SAMPLE_MS,
            traces: None,
        };
        timeline.set_key(KEYS[0]);
        timeline.world.form()?;
        timeline.found_archive()?;
        timeline.work()?;
        timeline.check()?;
        let losses = usize::try_from((length.as_secs() / SECONDS_PER_LOSS).max(1))?;
        for _ in 0..losses {
            match timeline.world.dice.random_range(0..10) {
                0..=3 if timeline.world.shape.replication == 1 => timeline.lose_home()?,
                4..=5 => timeline.restore()?,
                _ => timeline.roll_back()?,
            }
            if timeline.world.dice.random_bool(0.3) {
                timeline.restart_with_any_key()?;
            }
        }
        for key in [KEYS[0], KEYS[2]] {
            if timeline.model.has_unread() {
                timeline.restart_with(key)?;
            }
        }
        self.until("agree", Self::agrees)?;
        self.audit();
        Ok(losses)
    }
}

impl Timeline<'_, '_> {
    fn found_archive(&mut self) -> turmoil::Result {
        let status = self.ingester(0)?.node().status.clone();
        self.run_on(0, "found the archive", async move {
            let location = ArchiveLocation::Url(ARCHIVE_URL.to_owned());
            let command = MetaCommand::FoundArchive { location };
            while status.begin_level(level::ARCHIVE).await.is_err()
                || status.meta.propose(&command).await.is_err()
            {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        })
    }

    fn roll_back(&mut self) -> turmoil::Result {
        if self.snapshot.is_none() || self.world.dice.random_bool(0.5) {
            let disks = self.world.sites.iter().map(|site| site.disk().snapshot());
            self.snapshot = Some((disks.collect(), self.model.snapshot()));
            self.world.note("a snapshot of all volumes");
        }
        if self.world.dice.random_bool(0.25) {
            self.split()?;
        }
        self.work_with_restarts()?;
        self.check()?;

        self.world.note("all volumes are rolled back");
        self.stop_all();
        let (disks, records) = self.snapshot.clone().ok_or("there is no snapshot")?;
        for (site, disk) in self.world.sites.iter().zip(disks) {
            site.set_disk(disk.snapshot());
            site.set_lease(false);
        }
        self.model.go_back(records);
        let key = self.draw_key();
        self.start_all(key)?;
        if self.world.dice.random_bool(0.8) {
            self.work_with_restarts()?;
        }
        if self.world.dice.random_bool(0.3) {
            self.world.note("a take-over");
            outside(RecoveryCopies::new(self.store()).orphan_all())?;
        }
        self.world.sites.iter().for_each(|site| site.set_lease(true));
        self.disturb_merge()
    }

    /// Loses the only replica of partition 0. Its node is dead, or keeps running with access to the archive.
    fn lose_home(&mut self) -> turmoil::Result {
        if self.world.dice.random_bool(0.7) {
            self.world.begin(Fault::Move(HOME.0));
            self.world.pass(Duration::from_secs(3))?;
        }
        self.world.until("make all nodes vote", World::all_members_vote)?;
        self.work()?;
        self.world.await_balance()?;
        self.check()?;
        let lost = self.world.leader(None).ok_or("partition 0 has no leader")?;
        let id = self.world.id(lost).ok_or("a node has no ID")?;
        let keeps_running = self.world.dice.random_bool(0.7);
        self.world.note(&format!("site {lost} is lost; it keeps running: {keeps_running}"));
        self.set_links(lost, false);
        if !keeps_running {
            self.world.kill(lost);
        }
        self.world.lives[lost] = Life::Gone;
        self.world.invariants = Invariants::without(lost);
        self.snapshot = None;
        self.traces = None;
        self.model.go_back(ModelRecords::default());

        // As `varve cluster remove` does, so that the others know of the loss.
        self.world.pass(Duration::from_secs(6))?;
        let other = self.any_node();
        let status = self.ingester(other)?.node().status.clone();
        self.run_on(other, "remove the lost node", async move {
            while Box::pin(remove_lost(&status, &[id])).await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        })?;
        self.world.until("resume", World::is_whole)?;
        self.disturb_merge()?;
        if keeps_running {
            self.stop_removed_node(lost)?;
        }
        self.world.sites[lost].lose_disk();
        self.world.invariants = Invariants::default();
        self.set_links(lost, true);
        self.world.lives[lost] = Life::Down;
        self.world.wake(lost);
        self.world.await_balance()?;
        self.check()
    }

    /// The removed node has a longer log than the cluster, with changes that it could not copy as a leader.
    fn stop_removed_node(&mut self, lost: usize) -> turmoil::Result {
        let probe = self.world.running_probe(lost)?;
        for number in 0..200 {
            let records = self.ingester(lost)?.records();
            let puts = vec![("silence/a/never-acknowledged".to_owned(), number.to_string().into())];
            probe.spawn(
                async move { _ = records.write(RecordWrite { puts, ..<_>::default() }).await },
            );
        }
        if let Some(write) = self.model.delete_any() {
            self.write_records(write)?;
        }
        self.check()?;
        self.world.sites[lost].stop();
        self.world
            .until("stop the removed node", |world| world.sites[lost].ingester().is_none())?;
        self.world.lives[lost] = Life::Runs;
        self.world.kill(lost);
        self.world.lives[lost] = Life::Gone;
        self.work_with_restarts()?;
        self.check()
    }

    /// As `varve archive restore`.
    fn restore(&mut self) -> turmoil::Result {
        self.work_with_restarts()?;
        self.check()?;
        self.stop_all();
        let key = self.model.secrets_key.filter(|_| self.world.dice.random_bool(0.8));
        self.world.note(&format!("a restore with {key:?}"));
        let store = self.store();
        let stored = outside(RecoveryCopies::new(store.clone()).newest_state())?;
        let stored = stored.ok_or("there is no copy of the state")?;
        let mut records = stored.state.records.clone();
        if let Some(key) = key {
            records.extend(stored.secrets(&SecretsKey::read(&self.world.sites[0].key_file(key))?)?);
        }
        let survey = outside(RestoreSurvey::read(&store))?;
        let cluster = successor_id(survey.owner);
        let merge = outside(survey.transfer(cluster, Arc::new(SimulatedClock::default())))?;
        let prepared = PreparedRestore {
            directory: self.world.sites[0].directory(),
            cluster,
            lineage: merge.lineage,
            merge: merge.number,
            archived: merge.archived,
            reach_ms: merge.reach_ms,
            url: Some(ARCHIVE_URL.to_owned()),
            features: stored.state.features,
            deletes: Arc::default(),
            records,
        };
        prepared.save()?;
        for site in &self.world.sites {
            site.lose_disk();
            site.set_lease(false);
        }
        self.model.restore(key.is_some());
        self.snapshot = None;
        let key = self.draw_key();
        self.start_all(key)?;
        self.world.await_balance()?;
        self.work()?;
        self.world.sites.iter().for_each(|site| site.set_lease(true));
        self.check()
    }

    /// Restarts nodes and edits records while a merge is due or in progress, perhaps with a store that fails.
    fn disturb_merge(&mut self) -> turmoil::Result {
        let trouble = Fault::Store(StoreTrouble::ALL[self.world.dice.random_range(0..3)]);
        if self.world.dice.random_bool(0.5) {
            self.world.begin(trouble);
        }
        for _ in 0..self.world.dice.random_range(0..3) {
            let delay = Duration::from_millis(self.world.dice.random_range(0..1_500));
            self.world.pass(delay)?;
            self.restart()?;
            self.edit()?;
        }
        self.world.end(trouble);
        self.check()
    }

    /// Edits records and writes samples to all partitions.
    fn work(&mut self) -> turmoil::Result {
        let node = self.any_node();
        let skew_s = self.world.dice.random_range(-SKEW_S_MAX..=SKEW_S_MAX);
        self.world.begin(Fault::Skew(node, skew_s));
        for _ in 0..self.world.dice.random_range(1..4) {
            for _ in 0..self.world.dice.random_range(1..6) {
                self.edit()?;
            }
            self.sample_ms += SAMPLE_STEP_MS;
            let probe = self.world.running_probe(node)?;
            let routes = self.ingester(node)?.routes().current();
            let owners = routes.regions.regions().iter().filter(|(_, region)| !region.is_empty());
            let owners: Vec<PartitionId> = owners.map(|(id, _)| *id).collect();
            let write = self.world.start_write_at(&probe, &owners, self.sample_ms);
            self.world.finish_write(write, self.world.after(CONVERGENCE_TIMEOUT))?;
        }
        Ok(())
    }

    fn work_with_restarts(&mut self) -> turmoil::Result {
        self.work()?;
        for _ in 0..self.world.dice.random_range(0..3) {
            self.restart()?;
            self.work()?;
        }
        Ok(())
    }

    fn edit(&mut self) -> turmoil::Result {
        let write = self.model.draw_edit(&mut self.world.dice);
        self.write_records(write)
    }

    fn write_records(&mut self, write: RecordWrite) -> turmoil::Result {
        let node = self.any_node();
        let records = self.ingester(node)?.records();
        let what = format!("put {:?} and delete {:?}", write.puts, write.deletes);
        self.run_on(node, &what, async move {
            while let Err(RecordWriteError::Failed(_)) = records.write(write.clone()).await {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        })
    }

    fn split(&mut self) -> turmoil::Result {
        let before = self.world.table().partitions.len();
        let partition = self.world.dice.random_range(0..self.world.shape.partitions);
        self.world.order_split(partition);
        self.world.until("begin a split", |world| world.table().partitions.len() > before)?;
        self.world.await_balance()
    }

    /// Kills or stops the leader of partition 0 or all nodes, and starts them again.
    fn restart(&mut self) -> turmoil::Result {
        let leader = self.world.leader(None).unwrap_or_else(|| self.any_node());
        let faults = [Fault::Kill(leader), Fault::Stop(leader), Fault::KillAll];
        let fault = faults[self.world.dice.random_range(0..faults.len())];
        self.world.note(&format!("{fault:?}"));
        self.world.begin(fault);
        let length = Duration::from_millis(self.world.dice.random_range(0..2_000));
        self.world.pass(length)?;
        self.world.end(fault);
        Ok(self.world.until("be whole again", World::is_whole)?)
    }

    fn restart_with_any_key(&mut self) -> turmoil::Result {
        let key = self.draw_key();
        self.restart_with(key)
    }

    fn restart_with(&mut self, key: Option<KeyId>) -> turmoil::Result {
        self.world.begin(Fault::KillAll);
        self.start_all(key)?;
        self.check()
    }

    /// Kills all nodes of a cluster that is about to go back.
    fn stop_all(&mut self) {
        self.world.begin(Fault::KillAll);
        self.world.invariants = Invariants::default();
        self.world.regrets = self.world.sites.iter().map(|site| site.splits()).sum();
        self.traces = None;
    }

    fn start_all(&mut self, key: Option<KeyId>) -> turmoil::Result {
        self.set_key(key);
        self.world.end(Fault::KillAll);
        Ok(self.world.until("start", World::is_whole)?)
    }

    fn draw_key(&mut self) -> Option<KeyId> {
        KEYS[self.world.dice.random_range(0..KEYS.len())]
    }

    fn set_key(&mut self, key: Option<KeyId>) {
        self.world.note(&format!("the secrets key is {key:?}"));
        self.model.secrets_key = key;
        self.world.sites.iter().for_each(|site| site.set_secrets_key(key));
    }

    fn set_links(&mut self, node: usize, are_up: bool) {
        for other in self.world.peers_of(node) {
            let [one, other] = [node, other].map(|at| self.world.name(at));
            if are_up {
                self.world.sim.repair(one, other);
            } else {
                self.world.sim.partition(one, other);
            }
        }
    }

    /// A member that runs.
    fn any_node(&mut self) -> usize {
        let lives = self.world.lives.iter().enumerate();
        let running: Vec<usize> = lives.filter(|it| *it.1 == Life::Runs).map(|it| it.0).collect();
        running[self.world.dice.random_range(0..running.len())]
    }

    fn ingester(&self, node: usize) -> turmoil::Result<Arc<Ingester>> {
        Ok(self.world.sites[node].ingester().ok_or("a node does not run")?)
    }

    fn run_on(
        &mut self,
        node: usize,
        what: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> turmoil::Result {
        let task = self.world.sites[node].runtime().ok_or("a node does not run")?.spawn(work);
        let deadline = self.world.after(CONVERGENCE_TIMEOUT);
        Ok(self.world.until_deadline(what, deadline, |_| task.is_finished())?)
    }
}
