//! Gives a cluster without an archive the one that its nodes were started with.
//!
//! If that belongs to another cluster, this one has probably started on empty disks in its place. Its answers would lack the
//! history, and a restore would discard its writes. So the node is *suspended*: it is not ready, and rejects both.
//! While the store is unreachable, that is unknown: the node works, and its queries warn.

use std::path::Path;
use std::time::Duration;

use archive::incomplete::IncompleteReason;
use archive::store::{self, ArchiveStore};
use chassis::blocking;
use chassis::problems::archive_message;
use cluster::ArchiveLocation;
use model::{Failure, FailureKind, TimestampMs};
use tokio::time::timeout;
use uuid::Uuid;

use crate::follower::{Follower, Refusal};
use crate::lease::created_ns;
use crate::status::ArchiveState;
use crate::{ArchiveCommand, ArchiveNode, ProcessArchive};

/// How long the start waits to learn whose archive it is.
const OWNER_TIMEOUT: Duration = Duration::from_secs(5);

impl ProcessArchive {
    /// Checks the archive that a cluster without one would get, before `ingester` accepts its first write. Returns whether
    /// it may have the history of an earlier cluster.
    #[chassis::boxed]
    pub async fn check_owner(&self, ingester: &ArchiveNode) -> bool {
        let known = ingester.topology.current().archive.clone();
        let (None, Ok(Some((_, store)))) = (known.location, self.proposal(ingester)) else {
            return false;
        };
        let (archive, expected) = (store.to_string(), ingester.meta.cluster_id());
        let error = match owner(&store).await {
            Ok(Some(found)) if found != expected => {
                store::Error::OtherOwner { archive, found, expected }
            }
            Ok(_) => return false,
            Err(error) => error,
        };
        suspend_if_foreign(ingester, &error);
        let may_have_history = known.version == 0 && may_hide_history(&error);
        // Otherwise the status would be healthy until the failure has lasted for a while.
        let problem = archive_message("the archive cannot be used", &Failure::from(error));
        self.failed_at_start.report(Some(problem));
        may_have_history
    }

    /// When this node first started on its data folder, if the file system records that. An earlier cluster has no later
    /// samples.
    #[chassis::boxed]
    pub async fn first_start_ms(&self, ingester: &ArchiveNode) -> Option<TimestampMs> {
        let state = Path::new(&self.stores.own_place()).with_file_name(ingester.state_folder);
        let created_ns = blocking::run(move || created_ns(&state)).await.ok()??;
        TimestampMs::try_from(created_ns / 1_000_000).ok()
    }

    /// The archive that this node proposes to a cluster without one.
    fn proposal(
        &self,
        ingester: &ArchiveNode,
    ) -> Result<Option<(ArchiveLocation, ArchiveStore)>, store::Error> {
        Ok(match self.stores.configured() {
            Some(known) => Some((ArchiveLocation::Url(known.url.clone()), known.store.clone())),
            None if self.has_own_folder => {
                Some((ArchiveLocation::Node(ingester.id), self.stores.own_folder()?))
            }
            None => None,
        })
    }
}

impl Follower {
    /// Proposes this node's archive to a cluster that has none. All processes learn the result from the topology.
    pub(crate) async fn found(&self) -> Result<(), Refusal> {
        let own = self.ingester.as_ref();
        if let Some(ingester) = own {
            ingester.writer.stop();
        }
        self.users.compact(None);
        // A replica that lags may still have receipts of an archive that was given up.
        let needs_archive =
            self.has_handed_over() && self.observer.topology().current().archive.version == 0;
        let Some(ingester) = own else { return self.await_founding().await };
        if !needs_archive {
            self.users.query_without_archive();
        }
        let Some((location, store)) = self.archive.proposal(ingester)? else {
            if needs_archive {
                return Err(unknown_place());
            }
            self.archive.status.note("", ArchiveState::None, None);
            return Ok(());
        };
        // The cluster's decision cannot be undone, so the store is verified first.
        let visited = store.visit(&ingester.member()).await;
        if let Err(error) = &visited {
            suspend_if_foreign(ingester, error);
            if !error.is_retryable() {
                self.end_needless_warning(ingester, &store).await;
            }
        }
        visited?;
        Ok(ingester.meta.propose(ArchiveCommand::Found(location)).await.map(drop)?)
    }

    /// Queries warn if the store did not answer at the start. A store that cannot be used may still show that it has no history.
    async fn end_needless_warning(&self, ingester: &ArchiveNode, store: &ArchiveStore) {
        let has_no_history = match owner(store).await {
            Ok(found) => found.is_none_or(|found| found == ingester.meta.cluster_id()),
            Err(error) => !may_hide_history(&error),
        };
        // A cluster that has had an archive may warn for another reason.
        if has_no_history && ingester.topology.current().archive.version == 0 {
            self.users.warn_queries(None);
        }
    }

    /// Only ingesters propose an archive. Fails, and has queries warn, while the configured store may have an earlier
    /// cluster's.
    async fn await_founding(&self) -> Result<(), Refusal> {
        let ProcessArchive { stores, status, .. } = &self.archive;
        let is_new = self.observer.topology().current().archive.version == 0;
        let error = match stores.configured().filter(|_| is_new) {
            Some(known) => owner(&known.store).await.err().filter(may_hide_history),
            None => None,
        };
        self.users.warn_queries(error.as_ref().map(|_| IncompleteReason::ArchiveUnreached));
        self.users.query_without_archive();
        match stores.configured() {
            Some(known) => status.note(&known.store.to_string(), ArchiveState::Joining, None),
            None => status.note("", ArchiveState::None, None),
        }
        error.map_or(Ok(()), |error| Err(Failure::from(error).into()))
    }

    /// The cluster has an archive, so what was wrong with this node's proposal no longer matters.
    pub(crate) fn end_founding(&self) {
        self.ingester.iter().for_each(|ingester| ingester.writer.suspend(None));
        self.archive.failed_at_start.clear();
    }
}

/// The cluster whose archive `store` has.
async fn owner(store: &ArchiveStore) -> Result<Option<Uuid>, store::Error> {
    timeout(OWNER_TIMEOUT, store::with_brief_retries(store.owner())).await.unwrap_or_else(|_| {
        let said = "it does not respond".to_owned();
        Err(store::Error::Away { archive: store.to_string(), said })
    })
}

/// A bucket that does not exist has no history. Any other error leaves that open.
fn may_hide_history(error: &store::Error) -> bool {
    let is_missing = |code: &str| matches!(code, "NoSuchBucket" | "ContainerNotFound");
    !matches!(error, store::Error::Refused { code, .. } if is_missing(code))
}

/// Suspends the node if `error` shows that its proposal is an existing archive, and its cluster has never had one.
fn suspend_if_foreign(ingester: &ArchiveNode, error: &store::Error) {
    let is_foreign = error.is_final() && !matches!(error, store::Error::NotAtomic { .. });
    if !is_foreign || ingester.topology.current().archive.version > 0 {
        return;
    }
    let text = format!(
        "this node serves no writes or queries, because it would lack the history in its archive, and a restore would \
         discard its samples; to run without that history, restart it with another --archive.url, or with none: {error}"
    );
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-archive-foreign", text);
    ingester.writer.suspend(Some(failure));
}

/// Days have left the partitions, and the cluster's table has no archive.
fn unknown_place() -> Refusal {
    let text = "this node has archived data, but its cluster does not know the archive's location; start it with \
         --archive.url set to the previous location";
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-archive-gone", text);
    Refusal { failure, is_final: true }
}
