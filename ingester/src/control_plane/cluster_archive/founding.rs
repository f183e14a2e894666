//! Gives a cluster without an archive the one that its nodes were started with.
//!
//! If that belongs to another cluster, this one has probably started on empty disks in its place. Its answers would lack the
//! history, and a restore would discard its writes. So the node is *suspended*: it is not ready, and rejects both.
//! While the store is unreachable, that is unknown: the node works, and its queries warn.

use std::sync::atomic::Ordering;
use std::time::Duration;

use archive::incomplete::IncompleteReason;
use archive::store::{self, ArchiveStore};
use chassis::problems::ProblemKind;
use cluster::ArchiveLocation;
use model::{Failure, FailureKind};
use tokio::time::timeout;

use super::ProcessArchive;
use super::follower::{Follower, Refusal};
use super::status::ArchiveState;
use crate::role::Ingester;

/// How long the start waits to learn whose archive it is.
const OWNER_TIMEOUT: Duration = Duration::from_secs(5);

impl ProcessArchive {
    /// Checks the archive that a cluster without one would get, before `ingester` accepts its first write.
    pub async fn check_owner(&self, ingester: Option<&Ingester>) {
        let lacks_archive = |it: &&Ingester| it.topology.current().archive.location.is_none();
        let Some(ingester) = ingester.filter(lacks_archive) else { return };
        let Ok(Some((_, store))) = self.proposal(ingester) else { return };
        let (archive, expected) = (store.to_string(), ingester.cluster_id());
        let error = match timeout(OWNER_TIMEOUT, store.owner()).await {
            Ok(Ok(Some(found))) if found != expected => {
                store::Error::OtherOwner { archive, found, expected }
            }
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error,
            Err(_) => store::Error::Away { archive, said: "it does not respond".to_owned() },
        };
        // Otherwise the status would be healthy until the failure has lasted for a while.
        let problem = format!("the archive cannot be used: {error}");
        self.problems.set(ProblemKind::ArchiveFailing, Some(problem));
        self.has_failed_at_start.store(true, Ordering::Relaxed);
        self.may_have_history.store(may_hide_history(&error), Ordering::Relaxed);
        suspend_if_foreign(ingester, &error);
    }

    /// The archive that this node proposes to a cluster without one.
    fn proposal(
        &self,
        ingester: &Ingester,
    ) -> Result<Option<(ArchiveLocation, ArchiveStore)>, store::Error> {
        Ok(match self.stores.configured() {
            Some(known) => Some((ArchiveLocation::Url(known.url.clone()), known.store.clone())),
            None if self.has_own_folder => {
                Some((ArchiveLocation::Node(ingester.node()), self.stores.own_folder()?))
            }
            None => None,
        })
    }
}

impl Follower {
    /// Proposes this node's archive to a cluster that has none. All processes learn the result from the topology.
    pub(super) async fn found(&self) -> Result<(), Refusal> {
        let ProcessArchive { stores, status, .. } = &self.archive;
        let own = self.ingester.as_ref();
        if let Some(ingester) = own {
            ingester.keep_samples();
        }
        self.users.compact(None);
        // A replica that lags may still have receipts of an archive that was given up.
        let needs_archive =
            self.has_handed_over() && self.observer.topology().current().archive.version == 0;
        if !needs_archive {
            let may_have_history = self.may_have_history().await;
            self.users.warn_queries(may_have_history.then_some(IncompleteReason::ArchiveUnreached));
            self.users.query_without_archive();
        }
        let Some(ingester) = own else {
            // Only ingesters propose one.
            match stores.configured() {
                Some(known) => status.note(&known.store.to_string(), ArchiveState::Joining, None),
                None => status.note("", ArchiveState::None, None),
            }
            return Ok(());
        };
        let Some((location, store)) = self.archive.proposal(ingester)? else {
            if needs_archive {
                return Err(unknown_place());
            }
            status.note("", ArchiveState::None, None);
            return Ok(());
        };
        // The cluster's decision cannot be undone, so the store is verified first.
        let visited = store.visit(&ingester.member()).await;
        visited.inspect_err(|error| suspend_if_foreign(ingester, error))?;
        Ok(ingester.found_archive(location).await?)
    }

    /// Whether the configured store could not be shown to be free of an earlier cluster's archive.
    async fn may_have_history(&self) -> bool {
        let is_new = self.observer.topology().current().archive.version == 0;
        let Some(known) = self.archive.stores.configured().filter(|_| is_new) else { return false };
        match self.ingester {
            Some(_) => self.archive.may_have_history.load(Ordering::Relaxed),
            None => match timeout(OWNER_TIMEOUT, known.store.owner()).await {
                Ok(owner) => owner.is_err_and(|error| may_hide_history(&error)),
                Err(_) => true,
            },
        }
    }

    /// The cluster has an archive, so what was wrong with this node's proposal no longer matters.
    pub(super) fn end_founding(&self) {
        self.ingester.iter().for_each(|ingester| ingester.host().gate().suspend(None));
        if self.archive.has_failed_at_start.swap(false, Ordering::Relaxed) {
            self.archive.problems.set(ProblemKind::ArchiveFailing, None);
        }
    }
}

/// A bucket that does not exist has no history. Any other error leaves that open.
fn may_hide_history(error: &store::Error) -> bool {
    let is_missing = |code: &str| matches!(code, "NoSuchBucket" | "ContainerNotFound");
    !matches!(error, store::Error::Refused { code, .. } if is_missing(code))
}

/// Suspends the node if `error` shows that its proposal is an existing archive, and its cluster has never had one.
fn suspend_if_foreign(ingester: &Ingester, error: &store::Error) {
    let is_foreign = error.is_final() && !matches!(error, store::Error::NotAtomic { .. });
    if !is_foreign || ingester.topology.current().archive.version > 0 {
        return;
    }
    let text = format!(
        "this node serves no writes or queries, because it would lack the history in its archive, and a restore would \
         discard its samples; to run without that history, restart it with another --archive.url, or with none: {error}"
    );
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-archive-foreign", text);
    ingester.host().gate().suspend(Some(failure));
}

/// Days have left the partitions, and the cluster's table has no archive.
fn unknown_place() -> Refusal {
    let text = "this node has archived data, but its cluster does not know the archive's location; start it with \
         --archive.url set to the previous location";
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-archive-gone", text);
    Refusal { failure, is_final: true }
}
