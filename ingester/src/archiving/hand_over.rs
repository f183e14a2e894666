//! Hands samples over to the archive: closes windows in the partitions that this node leads, ships what is closed, and
//! tells each log what the archive has.
//!
//! ```text
//!  newest sample ─► steps: close ─► the partition's log ─► shipping ─► inbox ─► compactor
//!                          receipt ─►        ▲                                     │
//!                             └──────────────┴── archive_state: finished merges ◄──┘
//! ```
//!
//! The rules are in [`archive::hand_over`], and what a log decides in [`model::closed_days`]. Each pass compares the store
//! with the closed samples, and takes the next missing step, so leader changes, restarts and repeated writes are harmless.
//!
//! **Without the store nothing is lost.** Partitions keep what the archive has not confirmed, and nothing is closed
//! meanwhile. The log has one line when that begins and one when it ends; `varve_archive_behind_seconds` grows, and before
//! the disk is full, writes get 503.
//!
//! Limits: one shipment at a time, and the chunks of a few hundred series in memory. Unless the archive is behind, each such
//! batch is followed by a rest ([`shipping`]).

mod archive_state;
mod damage;
mod lag;
mod obstacle;
mod shipping;
mod sorted_series;
pub(crate) mod status;
mod steps;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use archive::gaps::{ArchiveGap, ArchiveGaps};
use archive::hand_over::{PartitionLog, Shipment, closed_before, shipments_due};
use archive::inbox::Inbox;
use archive::merges::Merges;
use archive::store::{ArchiveStore, with_brief_retries};
use chassis::{Backoff, jitter};
use cluster_archive::ArchiveWriter as _;
use head::command::{encode_close, encode_receipt};
use model::closed_days::{ClosedDays, Closing};
use model::{Day, Region, TimestampMs};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{error, info, warn};

use crate::archiving::Archiver;
use crate::data_path::emptied;
use crate::meta::MetaCommand;
use crate::partitions::LocalPartition;
use crate::partitions::append::FUTURE_MS_MAX;
use crate::partitions::retention::Held;
use crate::planted::{self, Bug};
use crate::status::announcement::AnnouncedMerge;
use archive_state::ArchiveState;
use obstacle::{HandOverError, Obstacle};
use shipping::ship;
use status::HandOverStatus;
use steps::{HandOverStep, PartitionInputs};

pub(crate) use lag::{ArchiveLag, Overdue};
pub(crate) use shipping::{LeaderView, has_delete_ended, is_replaceable};
pub use status::ShipmentProgress;

/// Between two looks at the partitions of this node.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two looks at the store, while the archive lacks something that partitions have closed.
const STORE_INTERVAL: Duration = Duration::from_secs(5);
/// Between two looks at the store otherwise. A window that can be closed does not wait for it.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The pauses after failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), IDLE_INTERVAL);
/// How long a partition may take to hear something. One without a majority does not hear it.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Shipments that are written before the store is looked at again.
const SHIPMENTS_AT_A_TIME: usize = 16;

/// After a longer gap in samples, windows are closed only once samples have continued: the clock may have jumped ahead, and
/// a window cannot be opened again.
const GAP_MS_MAX: i64 = 32 * 24 * 3_600_000;

/// How much stays in the partitions beside a local archive: a day, and a window for the ranges of its first steps.
const KEPT_MS: i64 = 26 * 3_600_000;

/// Hands over what the partitions of one node have.
pub(crate) struct HandOver {
    archiver: Weak<Archiver>,
    store: ArchiveStore,
    inbox: Inbox,
    merges: Merges,
    gaps: ArchiveGaps,
    state: ArchiveState,
    late_ms: i64,
    /// Whether the archive is in the data directory, where a second copy of a sample protects nothing. It gets each day at
    /// once, so that its series are sorted and merged only once, and the partitions give that day up sooner.
    is_local: bool,
    /// Up to where partitions were to close, at the last look at the store.
    close_before_ms: TimestampMs,
    /// Up to where the clock allowed them to close, at the last complete look.
    closable_ms: TimestampMs,
    obstacle: Obstacle,
    status: HandOverStatus,
}

/// A partition with what it has to ship, as its leader sees it.
type DueShipment = (LocalPartition, LeaderView, Shipment);

/// The conditions that can create work although the store is unchanged: the partitions that this node leads, and the clock.
type Conditions = (Vec<(LeaderView, Closing)>, TimestampMs);

/// When to look at the store again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Next {
    /// Some of what is to be shipped is there, and there may be more.
    Now,
    /// The archive lacks something.
    Soon,
    /// All is well.
    Later,
    /// Nothing could be done.
    Retry,
}

/// Hands samples over until it is dropped.
#[derive(Debug)]
pub(crate) struct HandOverTask {
    _is_wanted: oneshot::Sender<()>,
}

/// Starts handing over to `store`.
pub(crate) fn start(archiver: &Arc<Archiver>, store: ArchiveStore) -> HandOverTask {
    info!(archive = %store, "archiving samples");
    let hand_over = HandOver::new(archiver, store);
    let announced = archiver.node.status.announced_merge.clone();
    let tasks = &archiver.node.context.tasks;
    let stopping = tasks.stopping();
    let (is_wanted, dropped) = oneshot::channel::<()>();
    tasks.spawn("hand-over", async move {
        tokio::select! {
            () = hand_over.run(announced) => {}
            () = stopping => {}
            _ = dropped => {}
        }
    });
    HandOverTask { _is_wanted: is_wanted }
}

impl HandOver {
    /// Hands over what the partitions of `ingester` have to `store`.
    pub(crate) fn new(archiver: &Arc<Archiver>, store: ArchiveStore) -> Self {
        Self {
            archiver: Arc::downgrade(archiver),
            store: store.clone(),
            inbox: Inbox::new(store.clone()),
            gaps: ArchiveGaps::new(store.clone(), Arc::clone(&archiver.node.context.clock)),
            is_local: !store.is_shared(),
            merges: Merges::new(store),
            state: ArchiveState::default(),
            late_ms: archiver.node.config.archive_late_ms(),
            close_before_ms: TimestampMs::MIN,
            closable_ms: TimestampMs::MIN,
            obstacle: Obstacle::default(),
            status: archiver.hand_over.clone(),
        }
    }

    async fn run(mut self, announced: AnnouncedMerge) {
        let (mut due, mut backoff) = (Instant::now(), BACKOFF);
        // When a look last found nothing to do, and under which conditions.
        let mut finished = None;
        loop {
            tokio::select! {
                biased;
                () = announced.notified() => {}
                () = jitter::sleep(LOOK_INTERVAL) => {}
            }
            let Some(archiver) = self.archiver.upgrade() else { return };
            let has_news = !self.obstacle.is_there()
                && (announced.take()
                    || self.newest_closed(&archiver) > self.close_before_ms
                    || emptied::leads_unverified(&archiver.node));
            if Instant::now() < due && !has_news {
                continue;
            }
            let (now, conditions) = (Instant::now(), self.conditions(&archiver));
            let is_unchanged = |(at, known): &(Instant, Conditions)| {
                *known == conditions && self.store.is_idle_since(*at)
            };
            if !has_news && finished.as_ref().is_some_and(is_unchanged) {
                due = now + STORE_INTERVAL;
                continue;
            }
            let next = self.turn(&archiver).await;
            finished = (next == Next::Later).then_some((now, conditions));
            let pause = match next {
                Next::Now => Duration::ZERO,
                Next::Soon => STORE_INTERVAL,
                Next::Later => IDLE_INTERVAL,
                Next::Retry => backoff.next_delay(),
            };
            if !matches!(next, Next::Retry) {
                backoff.reset();
            }
            due = Instant::now() + jitter::spread(pause);
        }
    }

    fn conditions(&self, archiver: &Archiver) -> Conditions {
        let views = archiver.node.partitions.all().into_iter().filter_map(|local| {
            Some((LeaderView::of(archiver, &local)?, local.group.machine().closed().days.last()))
        });
        (views.collect(), self.closable_now_ms(archiver))
    }

    /// Up to where the clock allows partitions to close.
    fn closable_now_ms(&self, archiver: &Archiver) -> TimestampMs {
        let latest_ms = archiver.node.context.clock.now_ms().saturating_add(FUTURE_MS_MAX);
        closed_before(latest_ms, self.late_ms)
    }

    /// Looks once at everything, and does what is missing.
    pub(crate) async fn turn(&mut self, archiver: &Arc<Archiver>) -> Next {
        let (next, failure) = match self.look(archiver).await {
            Ok(looked) => looked,
            Err(error) => (Next::Retry, Some(error)),
        };
        self.note(archiver, failure);
        next
    }

    /// Says once what keeps samples here, and once that it does no more.
    fn note(&mut self, archiver: &Archiver, failure: Option<HandOverError>) {
        let archive = &self.store.to_string();
        if failure.is_some() {
            self.status.failures.inc();
        }
        match self.obstacle.note(failure.as_ref()) {
            Some(Some(reason)) => {
                warn!(archive, %reason, "archiving is paused; samples stay in the ingesters");
            }
            Some(None) => info!(archive, "archiving resumed"),
            None => {}
        }
        let reason = self.obstacle.reason();
        *self.status.failure.write() = reason.map(str::to_owned);
        *self.status.store_failure.write() = failure.and_then(HandOverError::into_store_failure);
        archiver.node.gate.set_relief(match reason {
            Some(reason) => {
                format!("samples are kept until they are in the archive {archive}: {reason}; resolve that, or enlarge the volume")
            }
            None => {
                format!("free disk space: samples are kept until they are in the archive {archive}")
            }
        });
    }

    /// Up to where partitions could close by the samples that this node knows of.
    fn newest_closed(&self, archiver: &Archiver) -> TimestampMs {
        let (partitions, now_ms) =
            (archiver.node.partitions.all(), archiver.node.context.clock.now_ms());
        let newest_ms = match archiver.node.partitions.view().extent().newest_ms {
            TimestampMs::MIN => None,
            // Backfilled, so it was not dated by this clock.
            newest_ms if newest_ms < now_ms.saturating_sub(GAP_MS_MAX) => Some(newest_ms),
            newest_ms => {
                let held = Held::with_recent(&archiver.node.partitions);
                let mut held = Held { newest_ms: Some(newest_ms), ..held };
                // Shows a gap even if the samples before it have left, or are in open chunks.
                for local in &partitions {
                    held.note(local.group.machine().closed().days.last().before_ms);
                }
                held.confirmed_ms(now_ms, GAP_MS_MAX)
            }
        };
        newest_ms.map_or(TimestampMs::MIN, |newest_ms| closed_before(newest_ms, self.late_ms))
    }

    /// As [`PartitionInputs::kept_after_ms`].
    fn kept_after_ms(&self, archiver: &Archiver) -> Option<TimestampMs> {
        self.is_local.then(|| self.newest_closed(archiver).saturating_add(self.late_ms - KEPT_MS))
    }

    /// Looks at the store and at all partitions that this node leads, and does what is missing. One that fails does not
    /// keep the others.
    async fn look(
        &mut self,
        archiver: &Arc<Archiver>,
    ) -> Result<(Next, Option<HandOverError>), HandOverError> {
        let led = archiver.node.partitions.led();
        let known = led.iter().filter_map(|local| known_merge(archiver, local)).min();
        let handed_over = archiver.handed_over();
        with_brief_retries(self.state.read(&self.inbox, &self.merges, known)).await?;
        if handed_over.is_ahead_of(self.state.newest()) {
            // Nothing is shipped before the loss is recorded: later merges would hide it.
            let gaps = Box::pin(self.gaps.catch_up(&handed_over)).await?;
            if let Some(failure) = ArchiveGap::failure(&gaps) {
                error!(error_id = failure.id, archive = %self.store, "{failure}");
            }
            self.state = ArchiveState::default();
            return Ok((Next::Now, None));
        }
        // Days without samples may have left for an archive that the cluster has given up.
        let left = forgotten_left(archiver).filter(|left| *left > self.state.archived());
        if let Some(left) = left {
            Box::pin(self.gaps.skip_empty_days(left)).await?;
            return Ok((Next::Now, None));
        }
        self.status.set_archived(self.state.archived());
        self.close_before_ms = self.newest_closed(archiver).max(self.state.closed_before());
        let (mut due, mut next, mut failure) = (Vec::new(), Next::Later, None);
        let closable_ms = self.closable_now_ms(archiver);
        // As often as windows are closed otherwise.
        let again_ms = if closable_ms == self.closable_ms { TimestampMs::MAX } else { closable_ms };
        for local in led {
            match self.advance(archiver, &local, again_ms).await {
                Ok(when) => next = next.min(when),
                Err(error) if error.concerns_all() => return Err(error),
                Err(error) => {
                    (next, failure) = (next.min(Next::Soon), Some(error));
                    continue;
                }
            }
            due.extend(self.due(archiver, &local));
        }
        self.closable_ms = closable_ms;
        if due.is_empty() {
            return Ok((next, failure));
        }
        let (shipped, unshipped) = self.ship_all(archiver, due).await?;
        let next = match (shipped, &unshipped) {
            (0, Some(_)) => Next::Retry,
            (0, None) => Next::Soon,
            _ => Next::Now,
        };
        Ok((next, unshipped.or(failure)))
    }

    /// Writes what is due, the oldest days first, whosever they are: the archive takes one after the other. Returns how
    /// many objects there are, and why others are not.
    async fn ship_all(
        &self,
        archiver: &Archiver,
        mut due: Vec<DueShipment>,
    ) -> Result<(usize, Option<HandOverError>), HandOverError> {
        due.sort_by_key(|(_, _, shipment)| shipment.day);
        let (mut shipped, mut failure, mut left_out) = (0, None, BTreeSet::new());
        for (local, view, shipment) in due {
            // A later one may say that there is nothing before it but what is in the store.
            if left_out.contains(&local.id) {
                continue;
            }
            self.store.allow_region(&shipment.region).await?;
            match ship(archiver, &local, view, &self.inbox, shipment).await {
                Ok(Some(object)) => {
                    self.status.shipped(object.bytes);
                    shipped += 1;
                }
                Ok(None) => _ = left_out.insert(local.id),
                Err(error) if error.concerns_all() => return Err(error),
                Err(error) => {
                    left_out.insert(local.id);
                    failure = Some(error);
                }
            }
            if shipped == SHIPMENTS_AT_A_TIME {
                break;
            }
        }
        Ok((shipped, failure))
    }

    /// Tells the partition's log what is missing in it. Returns when there may be more.
    async fn advance(
        &mut self,
        archiver: &Arc<Archiver>,
        local: &LocalPartition,
        mut close_again_after_ms: TimestampMs,
    ) -> Result<Next, HandOverError> {
        let (mut last, kept_after_ms) = (None, self.kept_after_ms(archiver));
        loop {
            let Some(log) = log_of(archiver, local) else { return Ok(Next::Soon) };
            let head = local.group.machine();
            let closed = head.closed().days;
            let step = PartitionInputs {
                log,
                closed: &closed,
                archive: &self.state,
                close_before_ms: self.close_before_ms,
                close_again_after_ms,
                kept_after_ms,
                is_splitting: head.ownership().split.is_some(),
                is_emptied: emptied::unverified_range(&archiver.node, head).is_some(),
            }
            .next();
            if last.as_ref() == Some(&step) {
                // It has had no effect: a split has begun meanwhile.
                return Ok(Next::Soon);
            }
            let command = match &step {
                HandOverStep::Done => return Ok(self.next_merge(log, &closed)),
                HandOverStep::BeginAnew(entry) => {
                    begin_anew(archiver, local, *entry).await?;
                    return Ok(Next::Now);
                }
                HandOverStep::Receive(receipt) => encode_receipt(receipt),
                HandOverStep::Close(before_ms) => {
                    close_again_after_ms = TimestampMs::MAX;
                    encode_close(*before_ms)
                }
            };
            archiver.node.status.begin_level(step.level()).await?;
            let told = tokio::time::timeout(COMMAND_TIMEOUT, local.group.execute(command.into()));
            told.await.map_err(|_| HandOverError::NoMajority { partition: local.id })??;
            last = Some(step);
        }
    }

    /// When a merge may have taken something of the partition: any moment, if it has shipped all of a day.
    fn next_merge(&self, log: PartitionLog, closed: &ClosedDays) -> Next {
        let shipped = self.state.shipments_of(log, closed.merge());
        let is_awaited = shipped.iter().any(|shipment| closed.last().is_past(shipment.day));
        if is_awaited { Next::Soon } else { Next::Later }
    }

    /// The shipments that are due from a partition, oldest first.
    fn due(&self, archiver: &Archiver, local: &LocalPartition) -> Vec<DueShipment> {
        let head = local.group.machine();
        let closed = head.closed();
        let Some(view) = LeaderView::of(archiver, local) else { return Vec::new() };
        let is_known = closed.days.generation() == view.log.generation;
        if !is_known
            || head.ownership().split.is_some()
            || closed.ownership_epoch != view.ownership_epoch
        {
            return Vec::new();
        }
        let routes = archiver.node.routes.current();
        let table = routes.regions.region(local.id);
        if table.is_empty() {
            // It has just been split off, and the table does not know it yet.
            return Vec::new();
        }
        let mut region = closed.region.unwrap_or(table);
        if planted::has(Bug::ShipsForAllSlots) {
            region = Region::all();
        } else if planted::has(Bug::CoverageBySlots) {
            region = region.slots().into();
        }
        let inbox = self.state.shipments_of(view.log, closed.days.merge());
        let due = shipments_due(view.log, &closed.days, &region, self.state.archived(), &inbox);
        let is_ready = |it: &Shipment| !self.is_local || it.span.to.is_past(it.day);
        due.into_iter().filter(is_ready).map(|shipment| (local.clone(), view, shipment)).collect()
    }
}

/// The newest day that has left a partition of this node which has no receipt, or has forgotten its receipts.
fn forgotten_left(archiver: &Archiver) -> Option<Day> {
    let closed =
        archiver.node.partitions.all().into_iter().map(|local| local.group.machine().closed().days);
    closed.filter(|closed| closed.merge() == 0).map(|closed| closed.ever_left()).max()
}

/// The merges that a partition's log knows, if it knows its generation.
fn known_merge(archiver: &Archiver, local: &LocalPartition) -> Option<u64> {
    let (log, closed) = (log_of(archiver, local)?, local.group.machine().closed().days);
    (closed.generation() == log.generation).then(|| closed.merge())
}

/// The partition's log: its generation is in the table.
fn log_of(archiver: &Archiver, local: &LocalPartition) -> Option<PartitionLog> {
    let routes = archiver.node.routes.current();
    let route = routes.partitions.iter().find(|route| route.id == local.id)?;
    Some(PartitionLog { partition: route.id, generation: route.generation })
}

/// The archive has samples of a `close` at `entry`, which is not in the log: the node runs on an older copy of its folder,
/// and has given such entries to other samples since. With the next generation they are told apart.
async fn begin_anew(
    archiver: &Archiver,
    local: &LocalPartition,
    entry: u64,
) -> Result<(), HandOverError> {
    // Another one may lead by now, or this one has still to apply what was committed before it was elected.
    local.group.ensure_linearizable().await?;
    if local.group.machine().closed().days.last().entry >= entry {
        return Ok(());
    }
    warn!(
        partition = local.id.0,
        "the archive has samples from a later state of the partition than this node started with; reinitializing \
         the partition with its current data"
    );
    let command = MetaCommand::RaiseGeneration { partition: local.id };
    archiver.node.meta.propose(&command).await?;
    info!(partition = local.id.0, "previously issued series refs are invalid");
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests;
