//! Brings the archive to another store, as the cluster's table says, while everything goes on.
//!
//! ```text
//!  every node     finds the new store, and leaves its name there
//!  one of them    copies, again and again until little is left ─► holds merges ─► copies the rest
//!                 ─► tells readers of the old store ─► the table has the new one
//! ```
//!
//! That one is the node that has the archive in its directory, or the leader of the meta group. Whatever it has done is in the
//! stores and the table, so another process goes on where this one ends.
//!
//! **No sample is missed.** Until the table changes, merges are the same in both stores. The next one begins in the new
//! store, when whoever looks at the old one hears that it is old. Partitions keep what has not been merged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::copy::ArchiveCopy;
use archive::merges::{HeldMerge, Merges};
use archive::store::{ArchiveStore, Member, Stores, is_nested_place};
use chassis::jitter;
use cluster::{ArchiveLocation, ClusterArchive};
use model::{Failure, FailureKind};
use tracing::{info, warn};

use super::MoveProgress;
use crate::role::Ingester;

/// Between two looks at what is to be done, after a failure, and while a merge is awaited.
const PAUSE: Duration = Duration::from_secs(2);
/// Between two reports of the progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Merges are held when a round has copied no more than that: it takes a few seconds.
const REST_BYTES: u64 = 256 << 20;
/// … or after so many rounds.
const ROUNDS_MAX: usize = 16;

/// Moves the archive, if that is this node's business.
#[derive(Debug)]
pub(super) struct Mover {
    ingester: Arc<Ingester>,
    stores: Stores,
    may_move: Arc<AtomicBool>,
}

/// One move.
#[derive(Debug)]
struct Move {
    from: ArchiveStore,
    to: ArchiveStore,
    url: String,
    version: u64,
}

impl Mover {
    pub(super) const fn new(
        ingester: Arc<Ingester>,
        stores: Stores,
        may_move: Arc<AtomicBool>,
    ) -> Self {
        Self { ingester, stores, may_move }
    }

    pub(super) async fn run(self) {
        let (mut topology, mut released) = (self.ingester.topology().subscribe(), None);
        loop {
            let archive = topology.borrow_and_update().archive.clone();
            let changed = async {
                if topology.wait_for(|topology| topology.archive != archive).await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                () = changed => {}
                () = self.attend(&archive, &mut released) => {}
            }
            self.ingester.set_move_progress(None);
        }
    }

    /// Does what is to be done, again and again. Dropped as soon as the cluster wants something else.
    async fn attend(&self, archive: &ClusterArchive, released: &mut Option<u64>) {
        let mut last = None;
        loop {
            let attended = match (&archive.location, &archive.moves_to) {
                (Some(location), Some(url)) => self.advance(location, url, archive.version).await,
                (Some(location), None) if *released != Some(archive.version) => {
                    self.release(location, archive.version, released).await
                }
                _ => Ok(()),
            };
            let failure = attended.err();
            if let Some(failure) = &failure
                && last.replace(failure.id) != Some(failure.id)
            {
                warn!(error_id = failure.id, "failed to move the archive, will retry: {failure}");
            }
            self.ingester.set_move_progress(failure.map(|failure| {
                let failure = Some(failure.message.into_owned());
                MoveProgress { failure, ..MoveProgress::default() }
            }));
            jitter::sleep(PAUSE).await;
        }
    }

    /// Goes on with a move.
    async fn advance(
        &self,
        location: &ArchiveLocation,
        url: &str,
        version: u64,
    ) -> Result<(), Failure> {
        self.check_place(location, url)?;
        let to = self.stores.at(url)?;
        // Nobody has handed anything over there yet.
        let member = Member { has_handed_over: false, ..self.ingester.member() };
        let found = to.join(&member).await;
        if self.is_lost(location).await? {
            found?;
            return self.restore(&to, version).await;
        }
        let Some(from) = self.own_duty(location).await? else {
            return match found {
                // Others are awaited by the node that copies.
                Err(error) if !matches!(error, archive::store::Error::NotShared { .. }) => {
                    Err(error.into())
                }
                _ => Ok(()),
            };
        };
        found?;
        let wanted = Move { from, to, url: url.to_owned(), version };
        wanted.check().await?;
        // The copy then has the current list, under the same record number. A later change restarts the move.
        self.ingester.publish_deletes(&wanted.from).await?;
        let copy = ArchiveCopy::new(wanted.from.clone(), wanted.to.clone());
        let reporting = async {
            loop {
                let progress = copy.progress();
                let (done_bytes, total_bytes) = (progress.done_bytes, progress.total_bytes);
                let progress = MoveProgress { done_bytes, total_bytes, failure: None };
                self.ingester.set_move_progress(Some(progress));
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
        };
        tokio::select! {
            copied = wanted.copy(&copy, self.ingester.lineage()) => copied?,
            () = reporting => {}
        }
        if self.ingester.switch_archive(version).await? {
            info!(from = %wanted.from, to = %wanted.to, "the archive has moved; the old store is left unchanged");
        }
        Ok(())
    }

    /// Refuses a place in the one where the archive is, or around it.
    fn check_place(&self, location: &ArchiveLocation, url: &str) -> Result<(), Failure> {
        let now = match location {
            ArchiveLocation::Url(there) => Some(there.clone()),
            ArchiveLocation::Node(node) => {
                (*node == self.ingester.node()).then(|| self.stores.own_place())
            }
        };
        if let Some(now) = now.filter(|now| is_nested_place(now, url)) {
            return Err(refusal(format!(
                "the archive cannot move from {now} to {url}: one contains the other; specify a separate location \
                 with varve archive move"
            )));
        }
        Ok(())
    }

    /// Whether the node has left the cluster that has the archive in its directory, and this one has to do without it.
    async fn is_lost(&self, location: &ArchiveLocation) -> Result<bool, Failure> {
        let ArchiveLocation::Node(node) = location else { return Ok(false) };
        let is_there = self.ingester.topology().current().nodes.contains_key(node);
        Ok(*node != self.ingester.node() && !is_there && self.ingester.ensure_leads().await?)
    }

    /// Uses what people have saved of the folder of a node that has left.
    async fn restore(&self, to: &ArchiveStore, version: u64) -> Result<(), Failure> {
        if Merges::new(to.clone()).newest().await?.is_none() {
            let text = format!(
                "the node that has the archive in its directory has left the cluster; copy that directory to {to}, and \
                 the cluster will use the copy"
            );
            return Err(Failure::new(FailureKind::Unavailable, "err-varve-archive-move", text));
        }
        self.ingester.publish_deletes(to).await?;
        self.ingester.switch_archive(version).await.map(drop)
    }

    /// Lets merges go on that a move has held which was called off.
    async fn release(
        &self,
        location: &ArchiveLocation,
        version: u64,
        released: &mut Option<u64>,
    ) -> Result<(), Failure> {
        if let Some(store) = self.own_duty(location).await? {
            Merges::new(store).release(None).await?;
            *released = Some(version);
        }
        Ok(())
    }

    /// The archive's store, if this node is the one that moves it.
    async fn own_duty(&self, location: &ArchiveLocation) -> Result<Option<ArchiveStore>, Failure> {
        Ok(match location {
            _ if !self.may_move.load(Ordering::Relaxed) => None,
            ArchiveLocation::Node(node) if *node == self.ingester.node() => {
                Some(self.stores.own_folder()?)
            }
            ArchiveLocation::Url(url) if self.ingester.ensure_leads().await? => {
                Some(self.stores.at(url)?)
            }
            _ => None,
        })
    }
}

impl Move {
    /// Refuses a place where the archive cannot be.
    async fn check(&self) -> Result<(), Failure> {
        if Merges::new(self.to.clone()).newest().await.is_err_and(|error| error.has_moved()) {
            return Err(refusal(format!(
                "the archive was previously at {}, and the data there is outdated; delete it, or specify another \
                 location with varve archive move",
                self.to
            )));
        }
        Ok(())
    }

    /// Returns when the new store has everything, and the old one says so.
    async fn copy(&self, copy: &ArchiveCopy, lineage: u32) -> Result<(), Failure> {
        let merges = Merges::new(self.from.clone());
        for _ in 0..ROUNDS_MAX {
            if copy.copy_new().await? <= REST_BYTES {
                break;
            }
        }
        let HeldMerge { number, is_left } = loop {
            if let Some(owner) = self.from.restored_after(lineage).await? {
                return Err(refusal(format!(
                    "a restore has transferred the archive to cluster {owner}"
                )));
            }
            match merges.hold(&self.url, self.version).await? {
                Some(held) => break held,
                // One is under way.
                None => jitter::sleep(PAUSE).await,
            }
        };
        if !is_left {
            copy.copy_new().await?;
            merges.leave(number, &self.url, self.version).await?;
        }
        Ok(())
    }
}

/// The archive cannot be where somebody wants it.
fn refusal(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-archive-move", text)
}
