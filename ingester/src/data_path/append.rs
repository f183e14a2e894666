//! The way of a frame into its partition's log: admission, then batches.
//!
//! ```text
//!  append ─► gate, generation, admission ────────────────────► queue (bytes bounded)
//!                                                                │ whatever queued while
//!  ack ◄── reply of apply, per frame ◄── Group::propose ◄────────┘ earlier entries were on their way
//! ```
//!
//! There is no timer: a lone frame is proposed as soon as nothing else is ready to run, and under load
//! the entries grow with the time that a sync takes. Everything that depends on the clock or on limits is decided here, before
//! the log; from there on only the log decides.

mod admission;
mod archived;
mod bounds;
mod covered;
mod expired;
mod queue;
mod room;
mod sift;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Tasks;
use chassis::limits::LimitsWatch;
use chassis::problems::RefusedSeries;
use cluster::{AppendAck, Destination, RoutingTableWatch};
use consensus::{COMMAND_BYTES_MAX, Group, GroupError, Proposal};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use head::command::{FRAME_COMMANDS_IN_FLIGHT_MAX, encode_frames, encode_frames_of_generations};
use head::{Head, HeadReply};
use model::frame::into_unordered;
use model::{Clock, Failure, FailureKind, PartitionId};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::data_path::clock_jump::{self, UnorderedPermit};
use crate::data_path::gate::Gate;
use crate::data_path::partitions::LocalPartitionsView;
use crate::data_path::retention::CurrentRetention;
use crate::planted::{self, Bug};
use admission::{Admitted, Terms};
use bounds::Moment;
use covered::cut_covered;
use queue::Queue;
use room::Room;
use sift::Refused;

pub(crate) use archived::ArchiveLookup;
pub(crate) use bounds::FUTURE_MS_MAX;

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
    clock: Arc<dyn Clock>,
    timeout: Duration,
    limits: LimitsWatch,
    refused_series: RefusedSeries,
    retention: CurrentRetention,
    archived: ArchiveLookup,
    unordered: UnorderedPermit,
    queue: Arc<Queue>,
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
    pub(crate) clock: Arc<dyn Clock>,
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
    /// Whether frames may be unordered.
    pub(crate) unordered: UnorderedPermit,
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
    answer: oneshot::Sender<Result<AppendAck, Failure>>,
}

impl Appender {
    /// Starts taking frames.
    pub(crate) fn start(parts: AppenderParts, tasks: &Tasks) -> Arc<Self> {
        let appender = Arc::new(Self {
            partition: parts.partition,
            group: parts.group,
            partitions: parts.partitions,
            routes: parts.routes,
            gate: parts.gate,
            clock: parts.clock,
            timeout: parts.timeout,
            limits: parts.limits,
            refused_series: parts.refused_series,
            retention: parts.retention,
            archived: parts.archived,
            unordered: parts.unordered,
            queue: Arc::new(Queue::new(parts.queue_bytes_max)),
            stop: tasks.stop_token(),
        });
        let batcher = Arc::clone(&appender);
        let stopping = appender.stop.clone().cancelled_owned();
        tasks.spawn("append", async move {
            futures::future::select(std::pin::pin!(batcher.run()), std::pin::pin!(stopping)).await;
            batcher.queue.close();
        });
        appender
    }

    /// Appends one frame; as [`cluster::IngesterClient::append`].
    pub(crate) async fn append(&self, to: Destination, frame: Bytes) -> Result<AppendAck, Failure> {
        self.gate.check()?;
        check_size(&frame)?;
        if !self.group.leads() {
            return Err(no_leader(self.partition));
        }
        self.check_generation(to.generation)?;
        let (frame, covered) = cut_covered(frame, to.covered_ms, self.group.machine())?;
        let moment = self.moment(to);
        let mut admitted = admission::admit(frame, &self.terms(moment))?;
        if self.archived.may_have(admitted.oldest_ms, moment.now_ms) {
            admitted = Box::pin(self.cut_archived(admitted, moment)).await?;
        }
        let Admitted { mut frame, mut refused, .. } = admitted;
        refused.splice(0..0, covered);
        if clock_jump::is_ahead(self.group.machine(), moment.now_ms)
            && Box::pin(self.unordered.request(self.timeout / 2)).await?
        {
            frame = into_unordered(&frame);
        }
        let (answer, answered) = oneshot::channel();
        self.queue.push(Waiting { frame, generation: to.generation, refused, answer })?;
        if planted::has(Bug::AckBeforeCommit) {
            return Ok(AppendAck::default());
        }
        match tokio::time::timeout(self.timeout, answered).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(unknown(format!("partition {} is stopping", self.partition.0))),
            Err(_) => Err(unknown(format!(
                "partition {} did not commit within {:?} (--ingester.write-timeout-ms)",
                self.partition.0, self.timeout
            ))),
        }
    }

    /// Refuses what comes; what is on its way is still answered, or unknown.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
    }

    fn moment(&self, to: Destination) -> Moment {
        Moment {
            now_ms: self.clock.now_ms(),
            extent: self.partitions.extent(),
            newest_ms: to.newest_ms,
        }
    }

    /// What a frame is judged by at this moment.
    fn terms(&self, moment: Moment) -> Terms<'_> {
        let shortage = self.gate.series_shortage();
        let room = Room {
            shortage,
            limits: &self.limits,
            routes: &self.routes,
            refused: &self.refused_series,
        };
        Terms { head: self.group.machine(), moment, retention: &self.retention, room }
    }

    fn check_generation(&self, generation: u64) -> Result<(), Failure> {
        let routes = self.routes.current();
        let known = routes.partitions.iter().find(|route| route.id == self.partition);
        match known {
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

    async fn run(&self) {
        let mut in_flight = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(()) = in_flight.next(), if !in_flight.is_empty() => {}
                batch = self.queue.next(ENTRY_BYTES, ENTRY_FRAMES_MAX),
                    if in_flight.len() < FRAME_COMMANDS_IN_FLIGHT_MAX =>
                {
                    // Awaited here, so that entries are proposed in the order of their frames.
                    let proposed = self.propose(&batch).await;
                    in_flight.push(self.finish(batch, proposed));
                }
            }
        }
    }

    async fn propose(&self, batch: &[Waiting]) -> Result<Proposal<HeadReply>, GroupError> {
        let bytes: usize = batch.iter().map(|waiting| waiting.frame.len() + 12).sum();
        let mut command = Vec::with_capacity(bytes + 8);
        if self.group.machine().needs_generations() {
            let frames = batch.iter().map(|waiting| (waiting.generation, &waiting.frame[..]));
            encode_frames_of_generations(self.partition, frames, &mut command);
        } else {
            encode_frames(batch.iter().map(|waiting| &waiting.frame[..]), &mut command);
        }
        self.group.propose(command.into()).await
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
                let text = format!("the reply is not one for {expected} frames");
                return refuse(batch, &internal(text));
            }
            Err(error) => return refuse(batch, &unknown(error.to_string())),
        };
        for (waiting, applied) in batch.into_iter().zip(applied) {
            if applied.is_elsewhere {
                waiting.answer.send(Err(elsewhere(self.partition))).ok();
                continue;
            }
            // Another replica can tell what is stored, and leads once this one is replaced.
            if applied.is_unsure && !self.group.may_read() {
                let reason = format!("partition {} has a damaged chunk", self.partition.0);
                waiting.answer.send(Err(unknown(reason))).ok();
                continue;
            }
            let mut ack = applied.into_ack(|series| self.group.machine().labels(series));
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
}

/// Refuses what no log entry can carry: no follower would take it, and all that comes later would wait for it.
fn check_size(frame: &[u8]) -> Result<(), Failure> {
    let bytes = frame.len();
    if bytes <= COMMAND_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "a part of the request takes {bytes} bytes, and a log entry {COMMAND_BYTES_MAX} at most; one series has \
         that much text or that many buckets: lower --limits.label-value-bytes-max or --limits.histogram-buckets-max"
    );
    Err(Failure::new(FailureKind::TooLarge, "err-varve-message-too-large", text))
}

fn refuse(batch: Vec<Waiting>, failure: &Failure) {
    for waiting in batch {
        waiting.answer.send(Err(failure.clone())).ok();
    }
}

/// A partition that another node leads, or nobody.
pub(crate) fn no_leader(partition: PartitionId) -> Failure {
    let text = format!("partition {} has no leader here; retry", partition.0);
    Failure::new(FailureKind::Unavailable, "err-varve-no-leader", text)
}

/// A frame with series that belong to another partition now, or will in a moment; or with refs of an older generation.
fn elsewhere(partition: PartitionId) -> Failure {
    let text = format!(
        "partition {} gives some of these series to another one, or has reused their refs; \
         retry with fresh routes",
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
