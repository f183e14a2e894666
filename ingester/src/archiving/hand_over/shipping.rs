//! Writes shipments: the blocks and chunks of closed samples, as they are stored, into one object of the inbox.
//!
//! It works on a thread of its own, a few hundred series at a time, and rests between them, so that writes and queries
//! hardly notice it. It stops resting when the archive is behind.
//!
//! **If a chunk is damaged**, the shipment fails where other replicas can do without this one: a new one takes its place, with
//! good copies. Otherwise, as on a node alone, everything else is shipped. Before that the log hears which window has the
//! damage ([`encode_keep_window`]): it stays, on all replicas, and queries that need the chunk fail as before.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use archive::hand_over::{PartitionLog, Shipment};
use archive::inbox::{Inbox, ShipmentObject, ShipmentWriter, ShippedSeries};
use chassis::blocking;
use head::command::{encode_keep_window, encode_receipt};
use head::{ClosedSeries, Head, ShippedChunks, UnreadableSamples};
use model::closed_days::{ClosedSpan, KEPT_SERIES_MAX, Receipt};
use model::{Day, Failure, SeriesRef, TimestampMs};
use tokio::time::Instant;
use tracing::{debug, error};

use super::log_of;
use super::obstacle::HandOverError;
use super::sorted_series::{SortLimits, SortedSeries};
use crate::archiving::Archiver;
use crate::control_plane::quarantine::{RepairPlan, repair_plan};
use crate::partitions::LocalPartition;
use crate::planted::{self, Bug};

/// The memory for sorting the series of a shipment. With less, they are sorted in shorter runs.
const SORTED_BYTES_MIN: usize = 7 << 20;
const SORTED_BYTES_MAX: usize = 150 << 20;
/// The most series whose chunks are in memory at a time: some megabytes.
const SERIES_AT_A_TIME: usize = 256;
/// Resting takes this many times as long as the work.
const PAUSE_FACTOR: u32 = 3;
/// A shipment rests until its duration and the archive's lag at its start add up to this. Some lag is normal: a day counts as
/// due when it is closed, which is before its last shipment.
const RESTING_LAG_MAX: Duration = Duration::from_hours(1);

/// The facts that a leader relies on. If any of them changes while a shipment is written, the shipment may lack samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderView {
    /// The partition's log.
    pub(crate) log: PartitionLog,
    /// The term in which the leader was elected.
    pub(crate) term: u64,
    /// Since when the partition has its region.
    pub(super) ownership_epoch: u64,
}

impl LeaderView {
    /// How it is at this moment; `None` if another node leads, or the partition lacks deletes that the archive has.
    pub(crate) fn of(archiver: &Archiver, local: &LocalPartition) -> Option<Self> {
        Self::of_replica(archiver, local).filter(|_| local.group.leads())
    }

    /// The view of this replica, whether or not it is the leader.
    pub(crate) fn of_replica(archiver: &Archiver, local: &LocalPartition) -> Option<Self> {
        if archiver.deletes.is_behind_archive(&local.group.machine().deletes()) {
            return None;
        }
        Some(Self {
            log: log_of(archiver, local)?,
            term: local.group.status().vote.term,
            ownership_epoch: local.group.machine().ownership_epoch(),
        })
    }
}

/// Whether a delete has ended whose samples an object with this version may have. Its erasure could miss that object.
pub(crate) fn has_delete_ended(local: &LocalPartition, deletes_version: u64) -> bool {
    let list = local.group.machine().deletes();
    list.deletes
        .iter()
        .any(|it| !it.state.is_open() && Some(deletes_version) < it.heads_clean_version)
}

/// Writes one shipment. Returns `None` if the partition is not as `view` says any more: then there is no object.
///
/// # Errors
/// When samples cannot be read, or the store does not take them. The object may be there all the same.
pub(super) async fn ship(
    archiver: &Archiver,
    local: &LocalPartition,
    view: LeaderView,
    inbox: &Inbox,
    shipment: Shipment,
) -> Result<Option<ShipmentObject>, HandOverError> {
    let (partition, day) = (local.id.0, shipment.day.0);
    let deletes_version = local.group.machine().deletes_version();
    let lease = archiver.node.context.memory.step(SORTED_BYTES_MIN, SORTED_BYTES_MAX).await;
    let mut samples = ClosedSamples::new(archiver, local, &shipment, lease.bytes());
    let now_ms = archiver.node.context.clock.now_ms();
    let mut shown = archiver.hand_over.begin_shipment(local.id, shipment.day, now_ms);
    let mut writer = inbox.write(shipment)?.with_deletes_version(deletes_version);
    let lag = Duration::from_millis(archiver.lag().behind_ms().unsigned_abs());
    let first_began = Instant::now();
    loop {
        let began = Instant::now();
        let pushing = blocking::run(move || {
            let pushed = samples.push_next(&mut writer);
            (samples, writer, pushed)
        });
        let (read, written, pushed) = pushing.await?;
        (samples, writer) = (read, written);
        shown.set(samples.written, samples.series.count());
        let worked = began.elapsed();
        let sent = match pushed {
            Ok(is_all) => writer.upload().await.map(|()| is_all).map_err(HandOverError::from),
            failed => failed,
        };
        if sent.is_err() || LeaderView::of(archiver, local) != Some(view) {
            writer.abandon().await;
            return sent.map(|_| None);
        }
        if sent? {
            break;
        }
        rest(worked, lag + first_began.elapsed()).await;
    }
    // A replica that a recovery has replaced may still have a quorum of its old group.
    if !archiver.confirm_leader(local).await
        || has_delete_ended(local, deletes_version)
        || LeaderView::of(archiver, local) != Some(view)
    {
        debug!(partition, day, "the partition has changed while a shipment was written");
        writer.abandon().await;
        return Ok(None);
    }
    if let Err(error) = keep_unreadable(local, &samples.unreadable).await {
        writer.abandon().await;
        return Err(error);
    }
    let object = writer.finish().await?;
    let label_sets = samples.series.label_sets();
    debug!(
        partition,
        day,
        bytes = object.bytes,
        label_sets,
        "shipped closed samples to the archive"
    );
    if planted::has(Bug::LeavesBeforeMerge) {
        let Shipment { log: PartitionLog { generation, .. }, day, span, .. } = object.shipment;
        let closed = local.group.machine().closed().days;
        let (merge, spans, leaves) = (closed.merge(), vec![span], closed.left());
        let early =
            encode_receipt(&Receipt { merge, generation, day, spans, leaves, ..<_>::default() });
        local.group.execute(early.into()).await?;
    }
    Ok(Some(object))
}

/// Rests after a batch that took `worked`, unless archiving is too far behind.
async fn rest(worked: Duration, lag: Duration) {
    if lag < RESTING_LAG_MAX {
        tokio::time::sleep(worked * PAUSE_FACTOR).await;
    } else {
        tokio::task::yield_now().await;
    }
}

/// Has the partition keep what the shipment lacks, and tells people of it once.
async fn keep_unreadable(
    local: &LocalPartition,
    unreadable: &BTreeMap<TimestampMs, UnreadableWindow>,
) -> Result<(), HandOverError> {
    for (start_ms, UnreadableWindow { series, failure }) in unreadable {
        let series: Vec<SeriesRef> = series.iter().copied().collect();
        local.group.execute(encode_keep_window(*start_ms, &series).into()).await?;
        error!(
            error_id = failure.id,
            series = series.len(),
            "samples cannot be read, and no other replica can take over. They are kept, and all other samples are \
             archived. Check the disk; /api/v1/status/archive lists what is damaged. First error: {failure}"
        );
    }
    Ok(())
}

/// Whether another replica takes the place of this one if it is damaged.
pub(crate) fn is_replaceable(archiver: &Archiver, local: &LocalPartition) -> bool {
    let table = archiver.node.meta.group.machine().table();
    let plan = table
        .partition(local.id)
        .map(|partition| repair_plan(&table, partition, local.group.id(), &local.group.members()));
    plan == Some(RepairPlan::Replace)
}

/// The samples of a window that cannot be read.
struct UnreadableWindow {
    /// The first series that this is about.
    series: BTreeSet<SeriesRef>,
    /// The error that queries of the first one get.
    failure: Failure,
}

/// The samples of a shipment, in the order in which they are written.
struct ClosedSamples {
    head: Arc<Head>,
    /// Whether another replica takes the place of this one if it is damaged.
    is_replaceable: bool,
    /// By the beginning of the window.
    unreadable: BTreeMap<TimestampMs, UnreadableWindow>,
    day: Day,
    span: ClosedSpan,
    series: SortedSeries,
    /// The series whose chunks are read at a time.
    batch_series: usize,
    written: usize,
    /// The chunks of some series, one after the other.
    chunks: Vec<u8>,
    /// Whose they are, by place, and where.
    places: Vec<(usize, Range<usize>)>,
}

impl ClosedSamples {
    fn new(archiver: &Archiver, local: &LocalPartition, shipment: &Shipment, bytes: usize) -> Self {
        let Shipment { day, span, .. } = *shipment;
        let (_, free_disk_bytes) = archiver.node.gate.free_bytes();
        let limits = SortLimits {
            memory_bytes: bytes,
            directory: archiver.node.config.storage_path.clone().unwrap_or_default(),
            // The other half is for the samples that arrive meanwhile.
            disk_bytes: free_disk_bytes / 2,
        };
        Self {
            head: Arc::clone(local.group.machine()),
            is_replaceable: is_replaceable(archiver, local),
            unreadable: BTreeMap::new(),
            day,
            span,
            series: SortedSeries::new(day, span, limits),
            batch_series: SERIES_AT_A_TIME * (bytes >> 20) / (SORTED_BYTES_MAX >> 20),
            written: 0,
            chunks: Vec::new(),
            places: Vec::new(),
        }
    }

    /// Writes the next series. Returns whether these were the last ones. Blocks.
    fn push_next(&mut self, writer: &mut ShipmentWriter) -> Result<bool, HandOverError> {
        let Self { head, day, span, chunks, places, .. } = self;
        let series = self.series.next(head, self.batch_series)?;
        chunks.clear();
        places.clear();
        let unreadable = head.closed_chunks(series, *day, *span, &mut |at, chunk| {
            let start = chunks.len();
            chunks.extend_from_slice(chunk);
            places.push((at, start..chunks.len()));
        })?;
        for UnreadableSamples { series, start_ms, failure } in unreadable {
            if self.is_replaceable {
                return Err(failure.into());
            }
            let new = || UnreadableWindow { series: BTreeSet::new(), failure };
            let window = self.unreadable.entry(start_ms).or_insert_with(new);
            if window.series.len() < KEPT_SERIES_MAX {
                window.series.insert(series);
            }
        }
        for of_one in places.chunk_by(|one, other| one.0 == other.0) {
            let bytes: Vec<&[u8]> =
                of_one.iter().map(|(_, place)| &chunks[place.clone()]).collect();
            let ClosedSeries { tenant, labels, series } = &series[of_one[0].0];
            let has_blocks = bytes.iter().any(|chunk| ShippedChunks::is_block(chunk));
            writer.push(ShippedSeries {
                tenant,
                labels,
                series: *series,
                chunks: &bytes,
                has_blocks,
            })?;
        }
        self.written += series.len();
        Ok(self.series.is_done())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_shipment_rests_unless_archiving_is_an_hour_behind() {
        for (lag_minutes, expected_s) in [(0, 3), (59, 3), (60, 0), (600, 0)] {
            let began = Instant::now();
            rest(Duration::from_secs(1), Duration::from_mins(lag_minutes)).await;
            assert_eq!(began.elapsed().as_secs(), expected_s, "{lag_minutes} minutes");
        }
    }
}
