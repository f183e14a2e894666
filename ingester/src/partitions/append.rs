//! The way of a frame into its partition's log: admission, then batches.
//!
//! ```text
//!  append ─► gate, generation, admission ────────────────────► queue (bytes bounded)
//!                                                                │ whatever queued while
//!  ack ◄── reply of apply, per frame ◄── Group::propose ◄────────┘ earlier entries were on their way
//! ```
//!
//! One [`Proposer`] per node proposes the entries of all partitions. A frame is proposed at the end of its round, or without one as
//! soon as nothing else is ready to run. Under load the entries grow with the time that a sync takes.
//! Everything that depends on the clock or on limits is decided here, before the log; from there on only the
//! log decides.

mod acknowledgement;
mod admission;
mod archived;
mod bounds;
mod covered;
mod deleted;
mod deltas;
mod expired;
mod portions;
mod proposer;
mod queue;
mod reserve;
mod room;
mod sift;
mod totals;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chassis::Tasks;
use chassis::limits::LimitsWatch;
use chassis::problems::RefusedSeries;
use cluster::{AppendAck, Destination, RejectReason, RoutingTableWatch};
use consensus::{COMMAND_BYTES_MAX, Group, GroupError, Proposal};
use head::command::{encode_frames, encode_frames_of_generations};
use head::{DeltaIdentities, Extent, Head, HeadReply};
use model::frame::{OUT_OF_ORDER_WINDOW_MS, into_unordered, with_out_of_order_window};
use model::{Failure, FailureKind, PartitionId};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::gate::Gate;
use crate::meta::clock::OwnClock;
use crate::partitions::LocalPartitionsView;
use crate::partitions::permits::{self, OutOfOrderPermits};
use crate::partitions::retention::CurrentRetention;
use crate::planted::{self, Bug};
use admission::{Admitted, Terms};
use bounds::Moment;
use covered::Failovers;
use deltas::Temporality;
use portions::Portions;
use queue::Queue;
use reserve::SeriesReserve;
use room::Room;
use sift::Refused;
use totals::TenantTotals;

pub(crate) use archived::ArchiveLookup;
pub(crate) use bounds::FUTURE_MS_MAX;
pub(crate) use proposer::Proposer;
pub(crate) use totals::TenantCounts;

/// Frames of an entry before it is full; its command counts them in 16 bits.
const ENTRY_FRAMES_MAX: usize = 1 << 12;
/// Bytes of an entry before it is full. One larger frame still makes an entry of its own.
const ENTRY_BYTES: usize = 1 << 20;

/// Takes frames for one partition.
#[derive(Debug)]
pub(crate) struct Appender {
    partition: PartitionId,
    group: Arc<Group<Head>>,
    partitions: LocalPartitionsView,
    routes: RoutingTableWatch,
    gate: Gate,
    clock: OwnClock,
    timeout: Duration,
    limits: LimitsWatch,
    refused_series: RefusedSeries,
    reserve: SeriesReserve,
    totals: TenantTotals,
    portions: Portions,
    failovers: Failovers,
    retention: CurrentRetention,
    archived: ArchiveLookup,
    out_of_order: OutOfOrderPermits,
    adds_start_zeros: bool,
    /// Only the one entry with deltas that is in flight locks it.
    identities: Arc<Mutex<DeltaIdentities>>,
    queue: Queue,
    /// Whether this replica has proposed samples since it was opened.
    has_proposed: AtomicBool,
    stop: CancellationToken,
}

/// What an [`Appender`] is made of.
#[derive(Debug)]
pub(crate) struct AppenderParts {
    /// Whose frames.
    pub(crate) partition: PartitionId,
    /// The partition's group.
    pub(crate) group: Arc<Group<Head>>,
    /// All partitions of the node: the newest sample among them decides what is too old for each.
    pub(crate) partitions: LocalPartitionsView,
    /// Tells the partition's generation.
    pub(crate) routes: RoutingTableWatch,
    /// May refuse everything.
    pub(crate) gate: Gate,
    /// The clock that decides what lies in the future.
    pub(crate) clock: OwnClock,
    /// How long an append may take.
    pub(crate) timeout: Duration,
    /// How many series each tenant may have, in all partitions.
    pub(crate) limits: LimitsWatch,
    /// Records whose new series are refused.
    pub(crate) refused_series: RefusedSeries,
    /// How long samples are kept; none is taken that is older.
    pub(crate) retention: CurrentRetention,
    /// Finds samples of days that have left.
    pub(crate) archived: ArchiveLookup,
    /// Whether frames may have a wider out-of-order window.
    pub(crate) out_of_order: OutOfOrderPermits,
    /// Whether a sample of 0 is stored at each new start timestamp.
    pub(crate) adds_start_zeros: bool,
    /// Bytes that may wait.
    pub(crate) queue_bytes_max: usize,
}

/// A frame on its way, and who waits for it.
#[derive(Debug)]
struct Waiting {
    frame: Bytes,
    /// The generation that its refs are of.
    generation: u64,
    refused: Vec<Refused>,
    temporality: Temporality,
    answer: oneshot::Sender<Result<AppendAck, Failure>>,
}

/// A frame that has passed admission, except for [`AdmittedFrame::look_up`].
#[derive(Debug)]
struct AdmittedFrame {
    appender: Arc<Appender>,
    /// The generation that its refs are of.
    generation: u64,
    /// See [`Destination::round_ms`].
    round_ms: u32,
    moment: Moment,
    admitted: Admitted,
}

/// The caller's end of a frame in the queue.
#[derive(Debug)]
struct QueuedFrame {
    partition: PartitionId,
    timeout: Duration,
    answered: oneshot::Receiver<Result<AppendAck, Failure>>,
}

impl Appender {
    /// Takes frames until it is stopped, or `tasks` are.
    pub(crate) fn new(parts: AppenderParts, tasks: &Tasks) -> Arc<Self> {
        Arc::new(Self {
            partition: parts.partition,
            group: parts.group,
            partitions: parts.partitions,
            routes: parts.routes,
            gate: parts.gate,
            clock: parts.clock,
            timeout: parts.timeout,
            limits: parts.limits,
            failovers: Failovers::new(parts.refused_series.clone()),
            refused_series: parts.refused_series,
            reserve: SeriesReserve::default(),
            totals: TenantTotals::default(),
            portions: Portions::default(),
            retention: parts.retention,
            archived: parts.archived,
            out_of_order: parts.out_of_order,
            adds_start_zeros: parts.adds_start_zeros,
            identities: Arc::default(),
            queue: Queue::new(parts.queue_bytes_max),
            has_proposed: AtomicBool::new(false),
            stop: tasks.stop_token(),
        })
    }

    /// Refuses what comes; what is on its way is still answered, or unknown.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
        self.queue.close();
    }

    /// Whether this replica may have acknowledged samples as the leader.
    pub(crate) fn has_proposed(&self) -> bool {
        self.has_proposed.load(Ordering::Relaxed)
    }

    /// Checks a frame without waiting. `extent` is that of all partitions of the node.
    fn admit(
        self: Arc<Self>,
        to: Destination,
        frame: Bytes,
        extent: Extent,
    ) -> Result<AdmittedFrame, Failure> {
        if to.uses_reserve { self.gate.check_own_samples() } else { self.gate.check() }?;
        check_size(&frame)?;
        if !self.group.leads() {
            return Err(no_leader(self.partition));
        }
        self.check_generation(to.generation)?;
        let moment = Moment { now_ms: self.clock.now_ms(), extent, newest_ms: to.newest_ms };
        let head = self.group.machine();
        let (frame, covered) = self.failovers.cut(frame, to.covered_ms, head, moment.now_ms)?;
        let mut terms = self.terms(moment);
        terms.room.uses_reserve = to.uses_reserve;
        terms.is_own = to.is_own;
        let mut admitted = admission::admit(frame, &terms)?;
        if admitted.refused.iter().any(|refused| refused.has(RejectReason::TooFarInFuture)) {
            bounds::check_clock(self.clock.behind_ms())?;
        }
        admitted.refused.splice(0..0, covered);
        if self.adds_start_zeros {
            self.add_start_zeros(&mut admitted)?;
        }
        let round_ms = to.round_ms.unwrap_or(0);
        Ok(AdmittedFrame { appender: self, generation: to.generation, round_ms, moment, admitted })
    }

    fn enqueue(
        &self,
        generation: u64,
        admitted: Admitted,
        temporality: Temporality,
    ) -> Result<QueuedFrame, Failure> {
        let Admitted { frame, refused, .. } = admitted;
        let (answer, answered) = oneshot::channel();
        self.queue.push(Waiting { frame, generation, refused, temporality, answer })?;
        Ok(QueuedFrame { partition: self.partition, timeout: self.timeout, answered })
    }

    /// What a frame is judged by at this moment.
    fn terms(&self, moment: Moment) -> Terms<'_> {
        let room = Room {
            gate: &self.gate,
            limits: &self.limits,
            routes: &self.routes,
            refused: &self.refused_series,
            reserve: &self.reserve,
            totals: &self.totals,
            portions: &self.portions,
            uses_reserve: false,
        };
        Terms {
            head: self.group.machine(),
            moment,
            retention: &self.retention,
            room,
            is_own: false,
        }
    }

    fn check_generation(&self, generation: u64) -> Result<(), Failure> {
        let routes = self.routes.current();
        let position = routes.partitions.binary_search_by_key(&self.partition, |route| route.id);
        match position.ok().map(|position| routes.partitions[position]) {
            Some(route) if route.generation == generation => Ok(()),
            Some(route) => Err(Failure::new(
                FailureKind::Unavailable,
                "err-varve-stale-routes",
                format!(
                    "the frame is for generation {generation} of partition {}, which is at {}; \
                     retry with fresh routes",
                    self.partition.0, route.generation
                ),
            )),
            None => Err(Failure::new(
                FailureKind::Unavailable,
                "err-varve-stale-routes",
                format!("partition {} has no route; retry with fresh routes", self.partition.0),
            )),
        }
    }

    async fn propose(&self, batch: &mut Vec<Waiting>) -> Result<Proposal<HeadReply>, GroupError> {
        self.has_proposed.store(true, Ordering::Relaxed);
        let has_deltas = batch.iter().any(|waiting| waiting.temporality.is_deltas());
        let fence = if has_deltas { Box::pin(self.sum_deltas(batch)).await? } else { None };
        let bytes: usize = batch.iter().map(|waiting| waiting.frame.len() + 12).sum();
        let mut command = Vec::with_capacity(bytes + 8);
        if self.group.machine().needs_generations() {
            let frames = batch.iter().map(|waiting| (waiting.generation, &waiting.frame[..]));
            encode_frames_of_generations(self.partition, frames, &mut command);
        } else {
            encode_frames(batch.iter().map(|waiting| &waiting.frame[..]), &mut command);
        }
        match fence {
            Some(fence) => self.group.propose_fenced(command.into(), fence).await,
            None => self.group.propose(command.into()).await,
        }
    }

    async fn finish(&self, batch: Vec<Waiting>, proposed: Result<Proposal<HeadReply>, GroupError>) {
        let applied = match proposed {
            Ok(proposal) => proposal.reply().await,
            Err(error) => Err(error),
        };
        let expected = batch.len();
        let applied = match applied {
            Ok(HeadReply::Frames(applied)) if applied.len() == expected => applied,
            Ok(_) => {
                let text = format!("the reply does not match the expected {expected} frames");
                return self.refuse(batch, &internal(text));
            }
            Err(error) => return self.refuse(batch, &unknown(error.to_string())),
        };
        for (waiting, mut applied) in batch.into_iter().zip(applied) {
            if applied.is_elsewhere {
                waiting.answer.send(Err(elsewhere(self.partition))).ok();
                continue;
            }
            let has_totals = matches!(waiting.temporality, Temporality::Summed(_));
            if let Temporality::Summed(outcome) = waiting.temporality {
                outcome.add_to(&mut applied, &mut self.identities.lock());
            }
            if let Err(failure) = deleted::check(&applied, &waiting.frame, self.group.machine()) {
                waiting.answer.send(Err(failure)).ok();
                continue;
            }
            // Another replica can tell what is stored, and leads once this one is replaced.
            if applied.is_unsure && !self.group.may_read() {
                let reason = format!("partition {} has a damaged chunk", self.partition.0);
                waiting.answer.send(Err(unknown(reason))).ok();
                continue;
            }
            // The rest of the frame is stored, and counts once when it is sent again.
            if let Some(reason) = waiting.refused.iter().find_map(|refused| refused.deferral) {
                waiting.answer.send(Err(room::deferred(self.partition, reason))).ok();
                continue;
            }
            let mut ack =
                acknowledgement::of(applied, &waiting.frame, has_totals, self.group.machine());
            for refused in waiting.refused.into_iter().rev() {
                refused.add_to(&mut ack);
            }
            if planted::has(Bug::RefsOfAnother) {
                ack.new_refs.reverse();
            }
            // Whoever waited may have given up.
            waiting.answer.send(Ok(ack)).ok();
        }
    }

    /// Fails the frames of an entry that may still be applied.
    fn refuse(&self, batch: Vec<Waiting>, failure: &Failure) {
        for waiting in batch {
            if matches!(waiting.temporality, Temporality::Summed(_)) {
                self.identities.lock().clear();
            }
            waiting.answer.send(Err(failure.clone())).ok();
        }
    }
}

impl AdmittedFrame {
    /// Whether admission depends on the archive or the meta group.
    fn needs_lookup(&self) -> bool {
        self.may_be_archived()
            || self.is_clock_behind()
            || self.wider_window_ms().is_some()
            || self.needs_delta_permit()
    }

    /// The tenant's out-of-order window.
    fn window_ms(&self) -> i64 {
        self.admitted.window_ms.unwrap_or_else(|| self.appender.out_of_order.default_window_ms())
    }

    /// The tenant's out-of-order window, if that of a plain frame may reject samples that it accepts.
    fn wider_window_ms(&self) -> Option<i64> {
        let latest_ms = self.moment.now_ms.saturating_add(FUTURE_MS_MAX);
        let may_be_late =
            latest_ms.saturating_sub(self.admitted.oldest_ms) > OUT_OF_ORDER_WINDOW_MS;
        may_be_late.then(|| self.window_ms()).filter(|ms| *ms > OUT_OF_ORDER_WINDOW_MS)
    }

    fn may_be_archived(&self) -> bool {
        let reach_ms = self.appender.checked_reach_ms(self.moment.now_ms);
        // Days may have left while the clock was ahead.
        let latest_ms = self.moment.now_ms.max(self.appender.group.machine().extent().newest_ms);
        self.appender.archived.may_have(self.admitted.oldest_ms, latest_ms, reach_ms)
    }

    fn is_clock_behind(&self) -> bool {
        permits::is_ahead(self.appender.group.machine(), self.moment.now_ms)
    }

    /// The steps of admission that wait.
    async fn look_up(&mut self) -> Result<(), Failure> {
        let window_ms = self.wider_window_ms();
        if self.may_be_archived() {
            let admitted = std::mem::take(&mut self.admitted);
            self.admitted = Box::pin(self.appender.cut_archived(admitted, self.moment)).await?;
        }
        if self.temporality().is_deltas() {
            return Box::pin(self.appender.request_delta_permit()).await;
        }
        let (permits, timeout) = (&self.appender.out_of_order, self.appender.timeout / 2);
        if self.is_clock_behind() && Box::pin(permits.unordered.request(timeout)).await? {
            self.admitted.frame = into_unordered(&self.admitted.frame);
        } else if let Some(window_ms) = window_ms
            && Box::pin(permits.own_window.request(timeout)).await?
        {
            self.admitted.frame = with_out_of_order_window(&self.admitted.frame, window_ms);
        }
        Ok(())
    }
}

impl QueuedFrame {
    /// Waits until the frame is applied, or its timeout has passed since `queued_at`.
    async fn outcome(self, queued_at: Instant) -> Result<AppendAck, Failure> {
        if planted::has(Bug::AckBeforeCommit) {
            return Ok(AppendAck::default());
        }
        match timeout_at(queued_at + self.timeout, self.answered).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(unknown(format!("partition {} is stopping", self.partition.0))),
            Err(_) => Err(unknown(format!(
                "partition {} did not commit within {:?} (--ingester.write-timeout-ms)",
                self.partition.0, self.timeout
            ))),
        }
    }
}

/// Refuses what no log entry can carry: no follower would take it, and all that comes later would wait for it.
fn check_size(frame: &[u8]) -> Result<(), Failure> {
    let bytes = frame.len();
    if bytes <= COMMAND_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "a part of the request is {bytes} bytes, but a log entry is limited to {COMMAND_BYTES_MAX}; one series has \
         too much text or too many buckets: lower --limits.label-value-bytes-max or \
         --limits.histogram-buckets-max"
    );
    Err(Failure::new(FailureKind::TooLarge, "err-varve-message-too-large", text))
}

/// A partition that another node leads, or nobody.
pub(crate) fn no_leader(partition: PartitionId) -> Failure {
    let text = format!("partition {} has no leader here; retry", partition.0);
    Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text)
}

/// A frame with series that belong to another partition now, or will in a moment; or with refs of an older generation.
fn elsewhere(partition: PartitionId) -> Failure {
    let text = format!(
        "partition {} is moving some of these series to another partition, or has reused their refs; retry with \
         fresh routes",
        partition.0
    );
    Failure::new(FailureKind::Unavailable, "err-varve-stale-routes", text)
}

fn unknown(reason: String) -> Failure {
    let is_refused = planted::has(Bug::UnknownIsRefused);
    Failure::new(
        if is_refused { FailureKind::Invalid } else { FailureKind::Unavailable },
        "err-varve-outcome-unknown",
        format!("{reason}; whether the samples were stored is unknown, retry"),
    )
}

fn internal(text: String) -> Failure {
    Failure::new(FailureKind::Internal, "err-varve-internal", text)
}

#[cfg(test)]
mod tests;
