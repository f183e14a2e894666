//! Moves misplaced series, those in a partition that does not own their position, to their own.
//!
//! Gateways of the first version counted labels without a value when they chose the partition of a series, although
//! these are no labels. So `m{a="1",b=""}` and `m{a="1"}`, which are one series, came to two partitions. Such gateways
//! may still be about, so misplaced series are looked for as long as the node runs.
//!
//! ```text
//!  a partition's leader   finds some ─► reads one ─► frames ─► its own partition's log: merge
//!                              ▲                                        │ all of it is there
//!                              └── has changed meanwhile ◄── release ◄──┘
//! ```
//!
//! Nobody keeps a list. A sample that is there already is not stored again, so whoever leads next, or the same node
//! after a crash, begins anew with whatever is left. A partition forgets a series only as it was when it was copied
//! ([`SeriesVersion`]). `docs/internals/decisions/replication.md` explains why that is enough.
//!
//! Limits: a few series at a time, and then a rest three times as long as the work, so that writes hardly notice.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::blocking::{self, GivenUp};
use chassis::{Tasks, jitter};
use cluster::IngesterClient;
use consensus::GroupError;
use futures::stream::{self, StreamExt};
use head::command::encode_release;
use head::misplaced::{MisplacedSeries, Release, SeriesCopy, SeriesVersion};
use model::{Failure, FailureKind, PartitionId, Region, SeriesRef};
use promql::op::OpError;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::data_path::node_service::NodeService;
use crate::level::{self, NotRaised};
use crate::partitions::LocalPartition;

/// Until the first look.
const FIRST: Duration = Duration::from_secs(1);
/// Until the next look while some are left.
const SOON: Duration = Duration::from_secs(5);
/// Until the next look once there are none. Old gateways make new ones, another leader may have left some, and a split
/// waits for them.
const LATER: Duration = Duration::from_secs(10);
/// Between two checks of the list of deletes while a frame is in flight.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Series that are looked at under one lock: two milliseconds.
const LOOKED_AT: u32 = 1 << 12;
/// Series that are copied at a time.
const COPIED_AT_ONCE: usize = 8;
/// Series that are released in one command. Until then queries find them in both partitions.
const RELEASED_AT_ONCE: usize = 256;
/// The mover rests this many times as long as it has worked.
const PAUSE_FACTOR: u32 = 3;

/// Moves the misplaced series of the partitions that this node leads.
struct Mover {
    service: Weak<NodeService>,
    /// The pages before this one have no misplaced series.
    looked_at: BTreeMap<PartitionId, u32>,
    /// Why some could not be moved the last time.
    obstacle: Option<String>,
}

/// Why misplaced series stay where they are for now.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    /// A chunk or a page is damaged.
    #[error(transparent)]
    Read(#[from] OpError),
    /// The cluster has nodes that do not know of misplaced series.
    #[error(transparent)]
    Level(#[from] NotRaised),
    /// Another partition cannot be written to.
    #[error(transparent)]
    Append(#[from] Failure),
    /// Their own partition has refused a part of one.
    #[error("the owning partition returned an error: {0}")]
    Refused(String),
    /// Samples have come since they were copied.
    #[error("some still receive writes from gateways of an older version")]
    Changed,
    /// What was read may have been purged since, and would be stored again.
    #[error("the list of deletes has changed meanwhile")]
    Deleted,
    /// It is not known whether the partition has let them go.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The node is stopping.
    #[error(transparent)]
    GivenUp(#[from] GivenUp),
}

/// Starts looking for misplaced series.
pub(crate) fn start(service: &Arc<NodeService>, tasks: &Tasks) {
    let service = Arc::downgrade(service);
    let mover = Mover { service, looked_at: BTreeMap::new(), obstacle: None };
    tasks.spawn_until_stopping("misplaced", mover.run());
}

/// Whether a partition has any series outside `own`.
///
/// # Errors
/// When the node is stopping, or series cannot be read.
pub(crate) async fn has_any(local: &LocalPartition, own: &Arc<Region>) -> Result<bool, MoveError> {
    let mut page = 0;
    loop {
        let found = find(local, own, page).await?;
        if !found.series.is_empty() || found.is_all {
            return Ok(!found.series.is_empty());
        }
        page = found.next_page;
    }
}

async fn find(
    local: &LocalPartition,
    own: &Arc<Region>,
    page: u32,
) -> Result<MisplacedSeries, MoveError> {
    let (head, own) = (Arc::clone(local.group.machine()), Arc::clone(own));
    Ok(blocking::run(move || head.find_misplaced(&own, page, LOOKED_AT)).await??)
}

impl Mover {
    async fn run(mut self) {
        let mut pause = FIRST;
        loop {
            jitter::sleep(pause).await;
            let Some(service) = self.service.upgrade() else { return };
            pause = if self.move_all(&service).await { LATER } else { SOON };
        }
    }

    /// Moves the misplaced series of all partitions that this node leads; returns whether none is left.
    async fn move_all(&mut self, service: &Arc<NodeService>) -> bool {
        let mut obstacle = None;
        for local in service.node.partitions.all() {
            let routes = service.node.routes.current();
            let own = may_have_misplaced(&local).then(|| routes.regions.region(local.id));
            let Some(own) = own.filter(|own| !own.is_empty()).map(Arc::new) else {
                self.looked_at.remove(&local.id);
                continue;
            };
            if let Err(error) = self.move_from(service, &local, &own).await {
                obstacle = Some(error.to_string());
            }
        }
        if let Some(reason) = obstacle.as_ref().filter(|_| obstacle != self.obstacle) {
            warn!(%reason, "failed to move misplaced series; will retry");
        }
        self.obstacle = obstacle;
        self.obstacle.is_none()
    }

    async fn move_from(
        &mut self,
        service: &Arc<NodeService>,
        local: &LocalPartition,
        own: &Arc<Region>,
    ) -> Result<(), MoveError> {
        let mut page = self.looked_at.get(&local.id).copied().unwrap_or_default();
        let (mut moved, mut obstacle) = (0, None);
        loop {
            let found = find(local, own, page).await?;
            if !found.series.is_empty() {
                service.node.status.begin_level(level::MISPLACED).await?;
                if !is_whole(local).await? {
                    return Ok(());
                }
                let client = service.client();
                for misplaced in found.series.chunks(RELEASED_AT_ONCE) {
                    let began = Instant::now();
                    match move_series(&*client, local, misplaced).await {
                        Ok(()) => moved += misplaced.len(),
                        Err(error) if error.concerns_all() => return Err(error),
                        Err(error) => obstacle = Some(error),
                    }
                    tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
                }
            }
            page = found.next_page;
            if obstacle.is_none() {
                self.looked_at.insert(local.id, page);
            }
            if found.is_all {
                break;
            }
        }
        if moved > 0 {
            info!(
                partition = local.id.0,
                series = moved,
                "moved misplaced series to the owning partition"
            );
        }
        obstacle.map_or(Ok(()), Err)
    }
}

impl MoveError {
    /// Whether other series would fare no better at this moment.
    fn concerns_all(&self) -> bool {
        match self {
            Self::Append(failure) => failure.is_retryable(),
            Self::Level(_) | Self::Group(_) | Self::GivenUp(_) => true,
            Self::Read(_) | Self::Refused(_) | Self::Changed | Self::Deleted => false,
        }
    }
}

/// Once a partition was split, it takes no misplaced series, and what others have of it is out of sight in it.
fn may_have_misplaced(local: &LocalPartition) -> bool {
    let was_split = || {
        let ownership = local.group.machine().ownership();
        ownership.epoch > 0 || ownership.split.is_some()
    };
    local.group.leads() && !local.is_copy() && !was_split()
}

/// As [`may_have_misplaced`], by all that the partition's log has. Whoever has just begun to lead may still have to apply
/// that it was split, and would take what has left for misplaced.
///
/// # Errors
/// When another replica leads.
pub(crate) async fn is_whole(local: &LocalPartition) -> Result<bool, GroupError> {
    // It changes nothing, and is applied after everything else.
    let nothing = Release { copied_after: 0, series: Vec::new() };
    local.group.execute(encode_release(&nothing).into()).await?;
    Ok(may_have_misplaced(local))
}

/// Copies some series to their own partitions, and has `local` forget them.
async fn move_series(
    client: &dyn IngesterClient,
    local: &LocalPartition,
    misplaced: &[SeriesRef],
) -> Result<(), MoveError> {
    let copied_after = local.group.machine().applied();
    let copies: Vec<_> = misplaced.iter().map(|series| copy(client, local, *series)).collect();
    let copied: Vec<_> = stream::iter(copies).buffer_unordered(COPIED_AT_ONCE).collect().await;
    let (mut series, mut failure) = (Vec::new(), None);
    for copied in copied {
        match copied {
            Ok(version) => series.extend(version),
            Err(error) => failure = Some(error),
        }
    }
    if series.is_empty() {
        return failure.map_or(Ok(()), Err);
    }
    let released: Vec<SeriesRef> =
        series.iter().map(|version: &SeriesVersion| version.series).collect();
    let release = Release { copied_after, series };
    local.group.execute(encode_release(&release).into()).await?;
    let head = local.group.machine();
    let has_changed = released.iter().any(|series| head.has_series(*series));
    match failure {
        Some(error) => Err(error),
        None if has_changed => Err(MoveError::Changed),
        None => Ok(()),
    }
}

/// Copies one series. Returns what it was, once its own partition has all of it.
async fn copy(
    client: &dyn IngesterClient,
    local: &LocalPartition,
    series: SeriesRef,
) -> Result<Option<SeriesVersion>, MoveError> {
    let head = Arc::clone(local.group.machine());
    let deletes_version = head.deletes_version();
    let begun = blocking::run(move || SeriesCopy::begin(&head, series)).await??;
    let Some(mut copying) = begun else { return Ok(None) };
    loop {
        let (read, frames) = blocking::run(move || {
            let frames = copying.next_part();
            (copying, frames)
        })
        .await?;
        copying = read;
        let Some(frames) = frames? else { return Ok(Some(copying.version())) };
        for frame in frames {
            let routes = client.routes().current();
            let owner = routes.regions.owner(copying.position());
            let route = routes.partitions.iter().find(|route| route.id == owner);
            let Some(route) = route else { return Err(no_owner(owner).into()) };
            let has_changed = || local.group.machine().deletes_version() != deletes_version;
            let append = client.append(routes.destination(route), frame);
            let ack = unless_deletes_change(has_changed, append).await??;
            // An exemplar may be too much for the partition's share of them.
            if ack.rejected.iter().any(|(reason, _)| reason.fails_the_request()) {
                return Err(MoveError::Refused(ack.first_rejection.unwrap_or_default()));
            }
        }
    }
}

/// Cancels `append` with its retries when the list of deletes changes, so that it does not outlast a purge.
async fn unless_deletes_change<T>(
    has_changed: impl Fn() -> bool + Send,
    append: impl Future<Output = T> + Send,
) -> Result<T, MoveError> {
    let mut append = std::pin::pin!(append);
    while !has_changed() {
        if let Ok(outcome) = tokio::time::timeout(RECHECK_INTERVAL, &mut append).await {
            return Ok(outcome);
        }
    }
    Err(MoveError::Deleted)
}

fn no_owner(partition: PartitionId) -> Failure {
    let text = format!("partition {} has no route at this moment", partition.0);
    Failure::new(FailureKind::Unavailable, "err-varve-no-owner", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_frame_is_abandoned_when_the_deletes_change_before_or_during_its_append() {
        for (change_s, append_s, is_stored) in [(0, 0, false), (1, 2, false), (2, 1, true)] {
            let change = Instant::now() + Duration::from_secs(change_s);
            let append = tokio::time::sleep(Duration::from_secs(append_s));
            let outcome = unless_deletes_change(|| Instant::now() >= change, append).await;
            assert_eq!(outcome.is_ok(), is_stored);
        }
    }
}
