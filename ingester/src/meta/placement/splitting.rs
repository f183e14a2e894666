//! When the leader of the meta group splits a partition, without a command.
//!
//! A partition must be due without interruption for the length of the wait. Its parts inherit that, but are judged only by
//! reports from after the split. Each node takes part in one copy at a time, so splits on disjoint nodes run concurrently.
//! After a join, a partition that is due by its series does not wait: the threshold has fallen, which is no burst.
//!
//! Nothing here is stored: a new leader begins all waits again, and forgets which splits were called off. It treats the
//! splits that it finds running as automatic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chassis::Backoff;
use model::PartitionId;
use tokio::time::Instant;

use super::current;
use super::load::Usage;
use super::survey::{NodeRoom, Survey, is_moving};
use crate::meta::table::{Duty, Partition, Table};

/// Partitions cannot be merged, so load never causes more than so many per node.
const PARTITIONS_PER_NODE_MAX: usize = 8;
/// From so many nodes on, partition 0 is isolated.
const ISOLATION_NODES_MIN: usize = 9;
/// A partition that is this busy is split to use idle cores.
const BUSY_MILLICORES_MIN: u64 = 500;
/// It needs so many series for that, unless the flag allows fewer.
const BUSY_SERIES_MIN: u64 = 1_000;
/// An automatic split is called off if its copy begins again more often, or takes longer.
const RESTARTS_MAX: u32 = 3;
const COPY_TIME_MAX: Duration = Duration::from_secs(2 * 60 * 60);
/// Each so many bytes of stored samples allow it one more second.
const COPY_BYTES_PER_SECOND_MIN: u64 = 4 << 20;
/// How long a partition is left whole after its split was called off, unless a node joins.
const CALLED_OFF_PAUSE: Duration = Duration::from_secs(24 * 60 * 60);
/// The pauses after too many restarts. They begin short, because overload causes restarts, and splits relieve it.
const RESTARTED_PAUSES: Backoff =
    Backoff::new(Duration::from_secs(60), CALLED_OFF_PAUSE).with_factor(4.0);
/// Balancing is deferred for at most so many waits in which no automatic split runs. Bursts that alternate between
/// partitions would otherwise defer it forever.
const DEFERRED_WAITS_MAX: u32 = 2;

/// Why a partition is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SplitReason {
    /// A command asks for it.
    Manual,
    /// It has too much of the cluster's load.
    Load,
    /// Its writes keep a core busy while others are idle.
    Writes,
    /// Its queries do.
    Queries,
    /// Partition 0 is to have no series.
    Isolation,
}

/// What to do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SplitDecision {
    Start(PartitionId, SplitReason),
    /// The split of this partition does not finish, or has run out of room.
    CallOff(PartitionId),
}

/// What the leader remembers within one term.
#[derive(Debug)]
pub(crate) struct SplitPolicy {
    /// `--cluster.split-series-min`.
    series_min: u64,
    wait: Duration,
    /// The last that is known of each partition. Estimates have no epoch.
    usage: BTreeMap<PartitionId, Usage>,
    /// When the wait of each partition that is due ends.
    waits: BTreeMap<PartitionId, Instant>,
    /// Until when partitions are not split.
    pauses: BTreeMap<PartitionId, Instant>,
    /// The next pauses of partitions whose last split has restarted too often.
    backoffs: BTreeMap<PartitionId, Backoff>,
    /// By the partition that is split.
    running: BTreeMap<PartitionId, RunningSplit>,
    /// The partition of the last decision to start, until the next table is seen.
    started: Option<PartitionId>,
    /// Since when a split has been awaited, while no automatic one has run.
    awaited_since: Option<Instant>,
    /// How many nodes the last table had; `None` before the first.
    nodes: Option<usize>,
}

#[derive(Debug)]
struct RunningSplit {
    new: Partition,
    /// When its copy has taken too long.
    deadline: Instant,
    restarts: u32,
    is_automatic: bool,
}

/// Whether a partition with so many active `series` and this share of the `load` is too large for a cluster of so many `nodes`.
fn is_due(series: u64, load: f64, nodes: usize, series_min: u64) -> bool {
    // The margin keeps rounding from deciding about a share that equals the threshold.
    series_min > 0 && series >= series_min && load * nodes as f64 > 2.0 / 3.0 + 1e-9
}

/// Whether load may cause a further split in a cluster of this size.
const fn may_add_partition(partitions: usize, nodes: usize) -> bool {
    partitions < nodes * PARTITIONS_PER_NODE_MAX
}

impl SplitReason {
    pub(crate) const ALL: [Self; 5] =
        [Self::Manual, Self::Load, Self::Writes, Self::Queries, Self::Isolation];

    /// For logs and the metric's label.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Manual => "manual",
            Self::Load => "load",
            Self::Writes => "writes",
            Self::Queries => "queries",
            Self::Isolation => "isolation",
        }
    }
}

impl RunningSplit {
    /// Whether it is automatic, and its copy does not finish or leaves a node without memory or disk space.
    fn has_failed(&self, survey: &Survey<'_>, now: Instant) -> bool {
        let is_exhausted = |node: u64| survey.rooms.get(&node).is_some_and(NodeRoom::is_exhausted);
        self.is_automatic
            && survey.table.copied_by(self.new.id).is_some()
            && (self.restarts > RESTARTS_MAX
                || now > self.deadline
                || current(&self.new).any(is_exhausted))
    }
}

impl SplitPolicy {
    /// No partition has waited yet.
    pub(crate) const fn new(series_min: u64, wait: Duration) -> Self {
        Self {
            series_min,
            wait,
            usage: BTreeMap::new(),
            waits: BTreeMap::new(),
            pauses: BTreeMap::new(),
            backoffs: BTreeMap::new(),
            running: BTreeMap::new(),
            started: None,
            awaited_since: None,
            nodes: None,
        }
    }

    /// Takes the newest table and what is `reported`. Returns the usage of partitions, with estimates for those that are
    /// being split or have not reported.
    pub(crate) fn observe(
        &mut self,
        table: &Table,
        reported: &BTreeMap<PartitionId, Usage>,
        now: Instant,
    ) -> BTreeMap<PartitionId, Usage> {
        let nodes_before = self.nodes.replace(table.nodes.len());
        let has_grown = nodes_before.is_some_and(|before| before < table.nodes.len());
        self.pauses.retain(|_, until| now < *until && !has_grown);
        self.end_splits(table, now);
        self.usage.values_mut().for_each(|known| known.measured_epoch = None);
        let started = self.started.take();
        for id in table.partitions.iter().map(|it| it.id) {
            let successor = table.successor(id);
            if let Some(usage) = reported.get(&id).filter(|_| !table.is_made_by_split(id)) {
                if successor.is_none() && usage.measured_epoch >= Some(table.ownership_epoch(id)) {
                    self.usage.insert(id, *usage);
                } else {
                    self.usage.entry(id).or_insert(Usage { measured_epoch: None, ..*usage });
                }
            }
            if let Some((new, _)) = successor {
                self.follow_split(id, new, started == Some(id) || nodes_before.is_none(), now);
            }
        }
        if self.running.values().any(|split| split.is_automatic) {
            self.awaited_since = None;
        }
        self.usage.clone()
    }

    /// Forgets the splits that are complete or were called off.
    fn end_splits(&mut self, table: &Table, now: Instant) {
        for (id, split) in std::mem::take(&mut self.running) {
            let new = split.new.id;
            if table.successor(id).is_some_and(|(known, _)| known.id == new) {
                self.running.insert(id, split);
            } else if table.partition(new).is_none() || table.is_made_by_split(new) {
                let pause = if split.is_automatic && split.restarts > RESTARTS_MAX {
                    self.backoffs.entry(id).or_insert(RESTARTED_PAUSES).next_delay()
                } else {
                    CALLED_OFF_PAUSE
                };
                self.pauses.insert(id, now + pause);
                self.waits.retain(|other, _| ![id, new].contains(other));
                self.usage.remove(&new);
            } else {
                self.backoffs.remove(&id);
            }
        }
    }

    fn follow_split(&mut self, id: PartitionId, new: &Partition, is_automatic: bool, now: Instant) {
        if let Some(split) = self.running.get_mut(&id) {
            split.restarts += u32::from(split.new.replicas != new.replicas);
            split.new.clone_from(new);
            return;
        }
        let bytes = self.usage.get(&id).map_or(0, |usage| usage.sealed_bytes);
        let deadline = now + COPY_TIME_MAX + Duration::from_secs(bytes / COPY_BYTES_PER_SECOND_MIN);
        let split = RunningSplit { new: new.clone(), deadline, restarts: 0, is_automatic };
        self.running.insert(id, split);
        if let Some(half) = self.usage.get(&id).copied().map(Usage::halved) {
            self.usage.extend([(id, half), (new.id, half)]);
        }
        if let Some(end) = self.waits.get(&id).copied() {
            self.waits.insert(new.id, end);
        }
    }

    /// Leaves a partition whole until then.
    pub(crate) fn pause(&mut self, id: PartitionId, until: Instant) {
        self.pauses.insert(id, until);
    }

    /// One decision, for a `survey` with the result of [`Self::observe`]. The next one needs the table that has its effect.
    pub(crate) fn next(&mut self, survey: &Survey<'_>, now: Instant) -> Option<SplitDecision> {
        let table = survey.table;
        if self.is_stopped(table) {
            self.waits.clear();
            return None;
        }
        if let Some((id, _)) = self.running.iter().find(|(_, it)| it.has_failed(survey, now)) {
            return Some(SplitDecision::CallOff(*id));
        }
        let mut ready = Vec::new();
        for partition in &table.partitions {
            if let Some((reason, load)) = self.judge(survey, partition, now)
                && !self.pauses.contains_key(&partition.id)
            {
                ready.push((partition, reason, load));
            }
        }
        ready.sort_by(|(.., one), (.., other)| other.total_cmp(one));
        let (partition, reason, _) = ready.into_iter().find(|(it, ..)| can_start(survey, it))?;
        self.started = Some(partition.id);
        Some(SplitDecision::Start(partition.id, reason))
    }

    /// The partitions whose split moves series to another node, and is running or only waits for its turn. A leader that is
    /// short of memory defers their new series.
    pub(crate) fn making_room(&self, survey: &Survey<'_>) -> BTreeSet<PartitionId> {
        let table = survey.table;
        if self.is_stopped(table) {
            return BTreeSet::new();
        }
        let idle = Survey { copying: BTreeSet::new(), ..survey.clone() };
        let targets = |partition: &Partition| -> Option<Vec<u64>> {
            if let Some((new, _)) = table.successor(partition.id) {
                return Some(current(new).collect());
            }
            self.awaits_split(&idle, partition).then(|| idle.nodes_for(partition))?
        };
        let moves_series = |partition: &&Partition| {
            let is_other = |node: &u64| partition.replica_on(*node).is_none();
            targets(partition).is_some_and(|nodes| nodes.iter().any(is_other))
        };
        table.partitions.iter().filter(moves_series).map(|it| it.id).collect()
    }

    /// Whether a load is unknown, or a split for load is to come. That fills the light nodes, and a burst may end before it.
    /// A split that is stopped, paused or impossible defers nothing, and neither does one that has to wait after a join.
    pub(crate) fn defers_balancing(&mut self, survey: &Survey<'_>, now: Instant) -> bool {
        let table = survey.table;
        let idle = Survey { copying: BTreeSet::new(), ..survey.clone() };
        let defers = |partition: &Partition| {
            self.awaits_split(&idle, partition)
                && (!survey.has_grown || self.is_due_by_series(survey, partition.id))
        };
        let is_awaited = !self.is_stopped(table) && table.partitions.iter().any(defers);
        self.awaited_since = is_awaited.then_some(self.awaited_since.unwrap_or(now));
        survey.loads.is_empty()
            || self.awaited_since.is_some_and(|since| now < since + self.wait * DEFERRED_WAITS_MAX)
    }

    /// Whether a partition is large, and only its wait or other copies delay its split. No node is copying in `idle`.
    fn awaits_split(&self, idle: &Survey<'_>, partition: &Partition) -> bool {
        self.is_large(idle, partition.id)
            && !idle.table.is_isolated(partition.id)
            && !self.pauses.contains_key(&partition.id)
            && can_start(idle, partition)
    }

    fn is_stopped(&self, table: &Table) -> bool {
        self.series_min == 0 || !table.scales() || table.archive.is_restoring
    }

    /// Whether a partition has too much of the load, and the cluster may get another one.
    fn is_large(&self, survey: &Survey<'_>, id: PartitionId) -> bool {
        let (known, nodes) = (survey.usage.get(&id).zip(survey.loads.get(&id)), survey.rooms.len());
        known
            .is_some_and(|(usage, load)| is_due(usage.active_series, *load, nodes, self.series_min))
            && may_add_partition(survey.table.partitions.len(), nodes)
    }

    /// Whether a partition has too many of the cluster's series, regardless of its busy time.
    fn is_due_by_series(&self, survey: &Survey<'_>, id: PartitionId) -> bool {
        let all: u64 = survey.usage.values().map(|usage| usage.active_series).sum();
        let own = survey.usage.get(&id).map_or(0, |usage| usage.active_series);
        is_due(own, own as f64 / all.max(1) as f64, survey.rooms.len(), self.series_min)
    }

    /// Updates the wait of a partition. If that is over, returns why it is to be split, and its load.
    fn judge(
        &mut self,
        survey: &Survey<'_>,
        partition: &Partition,
        now: Instant,
    ) -> Option<(SplitReason, f64)> {
        let (id, table, nodes) = (partition.id, survey.table, survey.rooms.len());
        let usage = survey.usage.get(&id).filter(|usage| usage.measured_epoch.is_some())?;
        let load = *survey.loads.get(&id).filter(|_| !table.is_isolated(id))?;
        let rooms = || current(partition).filter_map(|node| survey.rooms.get(&node));
        let is_large = self.is_large(survey, id);
        let is_busy = usage.busy_millicores() >= BUSY_MILLICORES_MIN
            && usage.active_series >= self.series_min.min(BUSY_SERIES_MIN)
            && rooms().all(has_idle_core);
        // Later, there would be no room for the copy.
        let lacks_memory = |room: &NodeRoom| room.is_short_for(usage);
        let has_empty_node = || survey.rooms.values().any(|room| room.replicas == 0);
        let follows_join = survey.has_grown && self.is_due_by_series(survey, id);
        // A busy node that misses one report raises the threshold, which must not restart the wait.
        let serving = table.members().filter(|node| node.duty == Duty::Serves).count();
        let lacks_reports =
            nodes < serving && is_due(usage.active_series, load, serving, self.series_min);
        if is_large && (follows_join || has_empty_node() || rooms().any(lacks_memory)) {
            self.waits.insert(id, now);
        } else if is_large || is_busy {
            self.waits.entry(id).or_insert(now + self.wait);
        } else if !lacks_reports {
            self.waits.remove(&id);
        }
        if id == PartitionId(0) && nodes >= ISOLATION_NODES_MIN {
            return Some((SplitReason::Isolation, load));
        }
        let reason = match (is_busy, usage.scan_millicores > usage.apply_millicores) {
            (true, true) => SplitReason::Queries,
            (true, false) if !is_large => SplitReason::Writes,
            _ => SplitReason::Load,
        };
        let has_waited = self.waits.get(&id).is_some_and(|end| *end <= now);
        ((is_large || is_busy) && has_waited).then_some((reason, load))
    }
}

/// Whether one more replica would have a core of its own.
fn has_idle_core(room: &NodeRoom) -> bool {
    room.replicas < room.cores && room.busy_millicores + 1_000 <= room.cores as u64 * 1_000
}

/// Whether `partition` is complete and in place, its leader is free to send a copy, and there are nodes to take it.
fn can_start(survey: &Survey<'_>, partition: &Partition) -> bool {
    let (table, replicas) = (survey.table, partition.replicas.len());
    survey.usage.get(&partition.id).is_some_and(|usage| usage.voters == replicas)
        && replicas >= usize::from(table.replication).min(table.members().count())
        && !is_moving(table, partition)
        && current(partition).all(|node| survey.rooms.contains_key(&node))
        && current(partition).take(1).all(|node| !survey.copying.contains(&node))
        && survey.nodes_for(partition).is_some()
}

#[cfg(test)]
mod tests;
