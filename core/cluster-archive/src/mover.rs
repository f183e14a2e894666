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
//!
//! [`archive::relocation`] decides what happens to a destination that has an archive of this cluster. [`unasked`] has the moves
//! that need no command, and [`lost`] those whose source cannot be read.

mod lost;
mod unasked;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::backup::Backup;
use archive::copy::ArchiveCopy;
use archive::merges::{HeldMerge, Merges};
use archive::relocation::MoveMethod;
use archive::store::{self, ArchiveStore, Member, Stores, is_nested_place, is_same_place};
use chassis::{Backoff, jitter};
use cluster::{ArchiveLocation, ClusterArchive};
use model::{Failure, FailureKind};
use proto::meta::ArchiveCopy as MoveProgress;
use tracing::{info, warn};

use crate::{ArchiveCommand, ArchiveNode};

/// Between two looks at what is to be done, after a failure, and while a merge is awaited.
const PAUSE: Duration = Duration::from_secs(2);
/// The pause doubles up to this while something other than an operator's move keeps failing.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Between two reports of the progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Merges are held when a round has copied no more than that: it takes a few seconds.
const REST_BYTES: u64 = 256 << 20;
/// … or after so many rounds.
const ROUNDS_MAX: usize = 16;

/// Moves the archive, if that is this node's business.
#[derive(Debug)]
pub(crate) struct Mover {
    pub(crate) ingester: Arc<ArchiveNode>,
    pub(crate) stores: Stores,
    pub(crate) may_move: Arc<AtomicBool>,
}

/// The destination of a move.
#[derive(Debug)]
struct Destination {
    store: ArchiveStore,
    url: String,
    /// Whether it is this node's directory for a local archive.
    is_own: bool,
    /// The archive's version when the move began.
    version: u64,
}

/// What a process does only once.
#[derive(Debug, Default)]
struct Done {
    /// The version of the archive at which it has released the merges of canceled moves.
    released: Option<u64>,
    /// The location from which a move has begun, so that `--archive.url` does not repeat a canceled one.
    moved_from: Option<ArchiveLocation>,
}

impl Mover {
    pub(crate) async fn run(self) {
        let (mut topology, mut done) = (self.ingester.topology.subscribe(), Done::default());
        loop {
            let archive = topology.borrow_and_update().archive.clone();
            let changed = async {
                if topology.wait_for(|topology| topology.archive != archive).await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                () = changed => {}
                () = self.attend(&archive, &mut done) => {}
            }
            self.set_progress(None);
        }
    }

    /// Reports how far the move is that this node performs; `None` if it performs none.
    fn set_progress(&self, progress: Option<MoveProgress>) {
        *self.ingester.report.move_progress.lock() = progress;
    }

    /// Does what is to be done, again and again. Dropped as soon as the cluster wants something else.
    async fn attend(&self, archive: &ClusterArchive, done: &mut Done) {
        let (mut last, mut backoff) = (None, Backoff::new(PAUSE, PAUSE_MAX));
        loop {
            let failure = Box::pin(self.step(archive, done)).await.err();
            let backs_off = failure.is_some() && last.is_some() && archive.moves_to.is_none();
            if !backs_off {
                backoff.reset();
            }
            if let Some(failure) = &failure
                && last.replace(failure.id) != Some(failure.id)
            {
                warn!(error_id = failure.id, "failed to move the archive, will retry: {failure}");
            }
            self.set_progress(failure.map(|failure| MoveProgress {
                failure: failure.message.into_owned(),
                ..MoveProgress::default()
            }));
            backoff.sleep().await;
        }
    }

    async fn step(&self, archive: &ClusterArchive, done: &mut Done) -> Result<(), Failure> {
        let Some(location) = &archive.location else { return Ok(()) };
        if self.return_from_memory(location, archive.version).await? {
            return Ok(());
        }
        if let Some(url) = &archive.moves_to {
            done.moved_from = Some(location.clone());
            let to = self.destination(location, url, archive.version).await?;
            return Box::pin(self.advance(location, &to)).await;
        }
        if done.released != Some(archive.version) {
            self.release(location, archive.version, &mut done.released).await?;
        }
        if done.moved_from.as_ref() != Some(location) && self.move_to_configured(location).await? {
            done.moved_from = Some(location.clone());
        }
        Ok(())
    }

    /// Opens the store at `url`, unless the archive cannot be there.
    async fn destination(
        &self,
        location: &ArchiveLocation,
        url: &str,
        version: u64,
    ) -> Result<Destination, Failure> {
        self.ingester.check_move(location, Some(self.stores.own_place()), url)?;
        let is_own = is_same_place(url, &self.stores.own_place());
        if is_own {
            self.check_return(url).await?;
        }
        let store = if is_own { self.stores.own_folder()? } else { self.stores.at(url)? };
        if store::with_brief_retries(Backup::open(&store)).await?.is_some() {
            return Err(refusal(format!(
                "{store} is a backup, which the archive would overwrite; specify another location with varve archive move"
            )));
        }
        Ok(Destination { store, url: url.to_owned(), is_own, version })
    }

    /// Continues a move.
    async fn advance(&self, location: &ArchiveLocation, to: &Destination) -> Result<(), Failure> {
        if let Some(loss) = self.loss(location).await {
            return self.replace(loss, to).await;
        }
        let joined = self.join(&to.store).await?;
        let Some(from) = self.own_duty(location).await? else { return Ok(()) };
        let [source, site] = [&from, &to.store].map(|it| self.ingester.archive_site(it.clone()));
        let method = site.method_from(&source).await?;
        if site.reopen((method == MoveMethod::Copy).then_some(&source)).await? {
            // All nodes have to find it again.
            return Ok(());
        }
        joined?;
        match method {
            MoveMethod::Copy => self.copy(location, &from, to).await?,
            MoveMethod::Switch => {
                let (merges, held) = (Merges::new(from.clone()), self.hold(&from, to).await?);
                // A merge may have ended since the comparison.
                if site.method_from(&source).await != Ok(MoveMethod::Switch) {
                    return Ok(merges.release(None).await?);
                }
                merges.leave(held.number, &to.url, to.version).await?;
            }
        }
        if self.switch(to).await? {
            info!(%from, to = %to.store, "the archive has moved; the old store is left unchanged");
        }
        Ok(())
    }

    /// Leaves this node's name in the destination. The inner error names the nodes that have not, which only the node that
    /// performs the move waits for.
    async fn join(&self, to: &ArchiveStore) -> Result<Result<(), store::Error>, Failure> {
        match to.join(&Member { has_handed_over: false, ..self.ingester.member() }).await {
            Err(error) if !matches!(error, store::Error::NotShared { .. }) => Err(error.into()),
            joined => Ok(joined),
        }
    }

    /// Returns when the new store has everything, and the old one says so.
    async fn copy(
        &self,
        location: &ArchiveLocation,
        from: &ArchiveStore,
        to: &Destination,
    ) -> Result<(), Failure> {
        // The copy then has the current list, under the same record number. A later change restarts the move.
        self.ingester.publish_deletes(from).await?;
        let copy = ArchiveCopy::new(from.clone(), to.store.clone());
        let copying = async {
            for _ in 0..ROUNDS_MAX {
                if copy.copy_new().await? <= REST_BYTES {
                    break;
                }
            }
            let HeldMerge { number, is_left } = self.hold(from, to).await?;
            if !is_left {
                if matches!(location, ArchiveLocation::Node(_)) {
                    self.ingester.record_dropped_days(from).await?;
                }
                copy.copy_new().await?;
                Merges::new(from.clone()).leave(number, &to.url, to.version).await?;
            }
            Ok::<_, Failure>(())
        };
        let reporting = async {
            loop {
                let progress = copy.progress();
                let (done_bytes, total_bytes) = (progress.done_bytes, progress.total_bytes);
                let progress = MoveProgress { done_bytes, total_bytes, failure: String::new() };
                self.set_progress(Some(progress));
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
        };
        tokio::select! {
            copied = copying => copied,
            () = reporting => Ok(()),
        }
    }

    /// Returns when no merge runs or can begin in `from`.
    async fn hold(&self, from: &ArchiveStore, to: &Destination) -> Result<HeldMerge, Failure> {
        loop {
            if let Some(owner) = from.restored_after(self.ingester.writer.lineage()).await? {
                return Err(refusal(format!(
                    "a restore has transferred the archive to cluster {owner}"
                )));
            }
            match Merges::new(from.clone()).hold(&to.url, to.version).await? {
                Some(held) => return Ok(held),
                None => jitter::sleep(PAUSE).await,
            }
        }
    }

    /// Makes the destination the archive's location. Returns `false` if the move was canceled or redirected meanwhile.
    async fn switch(&self, to: &Destination) -> Result<bool, Failure> {
        let version = to.version;
        let command = match to.is_own {
            true => ArchiveCommand::Return { version },
            false => ArchiveCommand::Switch { version },
        };
        self.ingester.meta.propose(command).await
    }

    /// Refuses a move to `url`, this node's own directory, unless the archive would work and stay there.
    async fn check_return(&self, url: &str) -> Result<(), Failure> {
        if self.ingester.topology.current().nodes.len() > 1 {
            return Err(refusal(format!(
                "{url} is in the data directory of one of several nodes, where archiving would pause; specify a store \
                 that all nodes can reach with varve archive move"
            )));
        }
        if self.stores.configured().is_some_and(|known| !is_same_place(&known.url, url)) {
            return Err(refusal(format!(
                "the node would move the archive from {url} to its --archive.url again; restart it without that flag"
            )));
        }
        self.ingester.meta.allow_return().await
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
            ArchiveLocation::Node(node) if *node == self.ingester.id => {
                Some(self.stores.own_folder()?)
            }
            ArchiveLocation::Url(url) if self.ingester.meta.ensure_leads().await? => {
                Some(self.stores.at(url)?)
            }
            _ => None,
        })
    }
}

impl ArchiveNode {
    /// Refuses a destination that is the archive's `location`, inside it or around it. `own_place` is this node's directory
    /// for a local archive.
    pub(crate) fn check_move(
        &self,
        location: &ArchiveLocation,
        own_place: Option<String>,
        url: &str,
    ) -> Result<(), Failure> {
        let now = match location {
            ArchiveLocation::Url(there) => Some(there.clone()),
            ArchiveLocation::Node(node) => own_place.filter(|_| *node == self.id),
        };
        if let Some(now) = now.filter(|now| is_nested_place(now, url)) {
            return Err(refusal(format!(
                "the archive cannot move from {now} to {url}: they are the same, or one contains the other; specify a \
                 separate location with varve archive move"
            )));
        }
        Ok(())
    }
}

/// The archive cannot be where somebody wants it.
fn refusal(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-archive-move", text)
}
