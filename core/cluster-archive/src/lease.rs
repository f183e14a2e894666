//! Decides whether this data folder, and not a copy of it, may write to the archive ([`archive::leases`]).
//!
//! | the archive's lease is | the process |
//! |---|---|
//! | missing, and no other node has one | takes it |
//! | missing, although other nodes have one | takes it if those of its own cluster hold theirs: it may have joined a copy |
//! | the folder's or an older one, and the folder is where it was | takes it: the folder's lock shows that the last run has ended |
//! | the same, but the machine was restarted, or the folder was moved | contends, and takes it if the holder does not respond |
//! | any other, or the folder is a copy | the same if its cluster accepts it; otherwise contends until an operator transfers it |
//!
//! A folder with another creation time is a copy, unless it has replaced its original: on the same machine, it has the
//! original's path, or that path no longer has a lease. A host name is no evidence of that: pods of two namespaces share it.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use archive::leases::{Lease, LeaseRole, NodeLease, POLL_INTERVAL, RESPONSE_POLLS};
use chassis::{atomic_file, blocking, process};
use cluster::overview::LeaseState;
use model::{Failure, FailureKind};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::debug;
use uuid::Uuid;

/// In the data folder.
const FILE: &str = "archive-lease.json";

/// A snapshot of a running node's folder is outdated after this time.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(600);

/// A new node reports a problem if no node of its cluster has held a lease for so long.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(120);

/// A process counts as running for so long after a write that it repeats at every poll.
const ALIVE_TIME: Duration = POLL_INTERVAL.saturating_mul(RESPONSE_POLLS + 1);

/// What this process may do with the archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It may write. `contender` is a running copy, which may not.
    Holds { contender: Option<String> },
    /// It waits for a response of the previous holder, or for the nodes of its cluster.
    Waits,
    /// This folder is a copy, or another copy has used the archive since.
    Outdated { holder: String },
    /// It has never had a lease, and the nodes of its cluster do not hold theirs.
    Unconfirmed,
}

/// The contents of [`FILE`].
#[derive(Debug, Clone, Serialize, Deserialize)]
struct SavedLease {
    lease: Lease,
    /// Boot id, device and inode of the folder. A copy has others.
    identity: Option<String>,
    /// When the folder was created, in nanoseconds since the Unix epoch. Unlike `identity`, that survives a reboot, and the
    /// move of a volume to another machine. No program can set it, so a copy of the files has another one.
    created_ns: Option<u64>,
    /// The result of [`machine`].
    #[serde(default)]
    machine: Option<String>,
}

/// Takes and renews the lease of this node.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct LeaseKeeper {
    node: NodeLease,
    folder: PathBuf,
    identity: Option<String>,
    created_ns: Option<u64>,
    machine: Option<String>,
    /// Whether the folder in which the saved lease was taken is gone, or this one is in its place.
    has_replaced_original: bool,
    /// Whether the cluster treats this process as its node. Set by the caller before a poll.
    pub(crate) is_accepted: bool,
    /// What this run writes as a contender.
    own: Lease,
    saved: Option<SavedLease>,
    /// The other contender's last write.
    contender: Option<Lease>,
    /// When a copy last wanted the lease, and its process.
    contended: Option<(Instant, String)>,
    has_polled: bool,
    /// Since when the previous holder has had the chance to respond.
    waits_since: Option<Instant>,
    /// `None` when a renewal is due.
    renewed: Option<Instant>,
    /// In a copy: the holder's lease at the last poll.
    holder: Option<Lease>,
    /// In a copy that has seen the holder renew its lease: when the next renewal is overdue.
    /// Meaningful while the standing is [`Standing::Outdated`].
    pub(crate) holder_alive_until: Option<Instant>,
}

impl LeaseKeeper {
    /// Reads what `folder` has. A file that cannot be read is no lease.
    pub(crate) async fn open(node: NodeLease, folder: &Path) -> Self {
        let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
        let process = format!("{}:{}", process::hostname(), folder.display());
        let (path, own) = (folder.clone(), process.clone());
        let read = blocking::run(move || {
            let file = fs::read(path.join(FILE)).unwrap_or_default();
            let saved = serde_json::from_slice::<SavedLease>(&file).ok();
            let machine = machine();
            let local = saved.as_ref().filter(|it| machine.is_some() && it.machine == machine);
            let has_replaced = local.is_some_and(|it| replaces(&own, &it.lease.process));
            (saved, identity(&path), created_ns(&path), machine, has_replaced)
        });
        let (saved, identity, created_ns, machine, has_replaced_original) =
            read.await.unwrap_or_default();
        Self {
            node,
            folder,
            identity,
            created_ns,
            machine,
            own: Lease::new(0, Uuid::new_v4().to_string(), process),
            has_replaced_original,
            is_accepted: false,
            saved,
            contender: None,
            contended: None,
            has_polled: false,
            waits_since: None,
            renewed: None,
            holder: None,
            holder_alive_until: None,
        }
    }

    /// Reads the lease, and renews it or contends for it. To be called once in each [`POLL_INTERVAL`].
    /// `cluster` asks for the leases of the other nodes, and is awaited only by a node that has none.
    ///
    /// # Errors
    /// When the store fails. The standing is unchanged then.
    pub(crate) async fn poll(
        &mut self,
        cluster: impl Future<Output = LeaseState> + Send,
    ) -> Result<Standing, Failure> {
        // Before the lease: whoever has written this is outdated by the renewal below.
        let contender = self.node.read(LeaseRole::Contender).await?;
        let stored = self.node.read(LeaseRole::Holder).await?;
        self.note_contender(contender);
        if stored.is_none() && self.renewed.is_none() && self.node.has_peers().await? {
            let leases = cluster.await;
            if leases != LeaseState::Held {
                return Ok(self.await_cluster(leases).await);
            }
        }
        if let Some(stored) = stored.as_ref().filter(|stored| stored.run != self.own.run) {
            self.renewed = None;
            if let Some(standing) = self.challenge(stored).await? {
                return Ok(standing);
            }
        }
        if stored.is_none() || self.renewed.is_none_or(|at| at.elapsed() >= RENEWAL_INTERVAL) {
            match self.renew(stored.as_ref()).await {
                Ok(()) => (self.renewed, self.waits_since) = (Some(Instant::now()), None),
                // A full disk must not stop the archiving that frees it.
                Err(error) => debug!(%error, "failed to renew the archive lease"),
            }
        }
        let contender = self.contended.as_ref().filter(|(at, _)| at.elapsed() < ALIVE_TIME);
        Ok(Standing::Holds { contender: contender.map(|(_, process)| process.clone()) })
    }

    /// Contends for the lease of another run. Returns `None` once this run may take it.
    async fn challenge(&mut self, stored: &Lease) -> Result<Option<Standing>, Failure> {
        if let Some(saved) = self.latest(stored).filter(|it| !self.is_copy(it)) {
            let is_in_place = self.identity.is_some() && saved.identity == self.identity;
            if is_in_place || self.has_waited() {
                return Ok(None);
            }
            self.contend().await?;
            self.waits_since.get_or_insert_with(Instant::now);
            return Ok(Some(Standing::Waits));
        }
        // A copy may have read-only credentials.
        let has_contended = self.contend().await.is_ok();
        self.note_holder(stored, has_contended);
        if self.is_accepted && self.has_waited() {
            return Ok(None);
        }
        if self.is_accepted && has_contended && self.holder_alive_until.is_none() {
            return Ok(Some(Standing::Waits));
        }
        Ok(Some(Standing::Outdated { holder: stored.process.clone() }))
    }

    /// Whether the stored lease shows that this folder is a copy, or older than another one. Call it before the first poll.
    pub(crate) async fn is_outdated(&self) -> bool {
        let stored = self.node.read(LeaseRole::Holder).await.ok().flatten();
        stored.is_some_and(|stored| self.latest(&stored).is_none_or(|it| self.is_copy(it)))
    }

    /// The folder's lease, unless `stored` has replaced it.
    fn latest(&self, stored: &Lease) -> Option<&SavedLease> {
        self.saved.as_ref().filter(|it| it.lease == *stored || it.lease.serial > stored.serial)
    }

    fn is_copy(&self, saved: &SavedLease) -> bool {
        !self.has_replaced_original
            && saved.created_ns.zip(self.created_ns).is_some_and(|(a, b)| a != b)
    }

    /// Whether a running holder would have responded by now.
    fn has_waited(&self) -> bool {
        self.waits_since.is_some_and(|since| since.elapsed() >= POLL_INTERVAL * RESPONSE_POLLS)
    }

    /// How long the next poll may wait while the archive is idle: until a holder has to renew its lease.
    pub(crate) fn idle_pause(&self) -> Duration {
        self.renewed.map_or(Duration::ZERO, |at| RENEWAL_INTERVAL.saturating_sub(at.elapsed()))
    }

    /// A holder responds to a contender by renewing its lease. Without a contender, it does so only when a renewal is due.
    fn note_holder(&mut self, stored: &Lease, has_contended: bool) {
        let has_renewed = self.holder.replace(stored.clone()).map(|known| known != *stored);
        let since = self.waits_since.filter(|_| has_renewed == Some(false));
        self.waits_since = has_contended.then(|| since.unwrap_or_else(Instant::now));
        let due = if has_contended { Duration::ZERO } else { RENEWAL_INTERVAL };
        let overdue = Instant::now() + due + ALIVE_TIME;
        self.holder_alive_until = match has_renewed {
            Some(true) => Some(overdue),
            _ => self.holder_alive_until.map(|until| until.min(overdue)),
        };
    }

    /// The standing of a node without a lease, whose cluster does not hold the others.
    async fn await_cluster(&mut self, leases: LeaseState) -> Standing {
        let since = *self.waits_since.get_or_insert_with(Instant::now);
        if leases == LeaseState::Undecided && since.elapsed() < CONFIRMATION_TIMEOUT {
            return Standing::Waits;
        }
        // An operator can transfer the lease only to a contender.
        _ = self.contend().await;
        Standing::Unconfirmed
    }

    fn note_contender(&mut self, contender: Option<Lease>) {
        let contender = contender.filter(|contender| contender.run != self.own.run);
        // What is there at the first poll may be years old.
        let has_polled = std::mem::replace(&mut self.has_polled, true);
        if has_polled && contender.is_some() && contender != self.contender {
            self.renewed = None;
            if let Some(copy) = contender.as_ref().filter(|it| !it.is_probe) {
                self.contended = Some((Instant::now(), copy.process.clone()));
            }
        }
        self.contender = contender;
    }

    async fn contend(&mut self) -> Result<(), Failure> {
        self.own.serial += 1;
        Ok(self.node.write(LeaseRole::Contender, &self.own).await?)
    }

    /// Stores the next lease in the folder, then in the archive. After a crash between both, the folder is ahead.
    async fn renew(&mut self, stored: Option<&Lease>) -> Result<(), Failure> {
        let next = stored.map_or(0, |stored| stored.serial).saturating_add(1);
        let mut lease = self.own.clone();
        lease.serial = next.max(self.saved.as_ref().map_or(0, |saved| saved.lease.serial));
        let saved = SavedLease {
            lease: lease.clone(),
            identity: self.identity.clone(),
            created_ns: self.created_ns,
            machine: self.machine.clone(),
        };
        let (folder, file) = (self.folder.clone(), saved.clone());
        let written = blocking::run(move || save(&folder, &file)).await;
        written.unwrap_or_else(|error| Err(io::Error::other(error.to_string()))).map_err(
            |error| Failure::new(FailureKind::Unavailable, "err-varve-storage", error.to_string()),
        )?;
        self.saved = Some(saved);
        Ok(self.node.write(LeaseRole::Holder, &lease).await?)
    }
}

impl Standing {
    /// That of a process without an ingester, which has no lease and follows its cluster. While that is undecided, as during
    /// a restart of the nodes, it stays as it was `before`.
    pub(crate) fn of_standalone(leases: LeaseState, before: Option<&Self>) -> Self {
        match leases {
            LeaseState::Held => Self::Holds { contender: None },
            LeaseState::Refused => Self::Unconfirmed,
            LeaseState::Undecided => before.cloned().unwrap_or(Self::Waits),
        }
    }

    /// What the node reports to others. A new node is no evidence that its cluster is a copy.
    pub(crate) const fn state(&self) -> LeaseState {
        match self {
            Self::Holds { .. } => LeaseState::Held,
            Self::Waits | Self::Unconfirmed => LeaseState::Undecided,
            Self::Outdated { .. } => LeaseState::Refused,
        }
    }

    /// What an operator has to know, if anything.
    pub(crate) fn problem(&self, archive: &str) -> Option<Failure> {
        let text = match self {
            Self::Holds { contender: None } | Self::Waits => return None,
            Self::Holds { contender: Some(contender) } => format!(
                "a copy of this node's data directory runs at {contender} and also uses the archive {archive}; only this node \
                 writes to the archive; stop the copy"
            ),
            Self::Outdated { holder } => format!(
                "this data directory is a copy or a restored backup: the archive {archive} was last used by {holder}, so this \
                 node neither writes to it nor deletes from it; if that node is permanently gone, or this copy has replaced \
                 its directory, run varve archive take-over"
            ),
            Self::Unconfirmed => format!(
                "the nodes of this cluster do not hold their leases in the archive {archive}, so it may be a copy or a \
                 restored backup, and this process neither writes to the archive nor deletes from it; if the original \
                 cluster is permanently gone, run varve archive take-over"
            ),
        };
        Some(Failure::new(FailureKind::Unavailable, "err-varve-archive-contested", text))
    }
}

/// Whether the folder of the process `own` has replaced that of `earlier`. Both are `host:path`.
fn replaces(own: &str, earlier: &str) -> bool {
    let is_gone = |path: &str| Path::new(path).join(FILE).try_exists().is_ok_and(|exists| !exists);
    let parts = own.split_once(':').zip(earlier.split_once(':'));
    own == earlier || parts.is_some_and(|((host, _), (other, path))| host == other && is_gone(path))
}

/// Identifies the installed system, across reboots. Machines that were made from one image differ in their machine ID.
/// Containers may share that, but each has a new root directory.
fn machine() -> Option<String> {
    let id = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let root_ns = created_ns(Path::new("/")).map(|ns| ns.to_string()).unwrap_or_default();
    Some(format!("{} {root_ns}", id.trim())).filter(|machine| machine != " ")
}

fn identity(folder: &Path) -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let folder = fs::metadata(folder).ok()?;
    Some(format!("{} {} {}", boot.trim(), folder.dev(), folder.ino()))
}

/// `None` if the file system does not record it.
pub(crate) fn created_ns(folder: &Path) -> Option<u64> {
    let created = fs::metadata(folder).ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(created.as_nanos()).ok().filter(|ns| *ns > 0)
}

fn save(folder: &Path, saved: &SavedLease) -> io::Result<()> {
    atomic_file::write(&folder.join(FILE), &serde_json::to_vec(saved)?, atomic_file::DEFAULT_MODE)
}

#[cfg(test)]
mod tests;
