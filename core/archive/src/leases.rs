//! Leases: which of several copies of a node's data folder may write to the archive.
//!
//! ```text
//!  leases/<node>/holder.json       renewed at each start, every few minutes, and whenever a contender writes
//!  leases/<node>/contender.json    written every few seconds by a process that wants the lease and does not have it
//! ```
//!
//! The holder stores each renewal in its data folder first. A copy of that folder therefore has an outdated lease as soon as
//! the original renews it. No clock is compared: a process is alive if its object changes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryStreamExt as _;
use model::Failure;
use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use crate::copies::RecoveryCopies;
use crate::store::{ArchiveStore, Error};

pub(crate) const FOLDER: &str = "leases";
pub(crate) const HOLDER: &str = "holder.json";

/// The version of the objects that is written, and the newest that is read.
const FORMAT: u32 = 1;

/// Time between two reads of a lease, and between two writes of a contender.
pub const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A holder that is alive responds to a contender within so many intervals.
pub const RESPONSE_POLLS: u32 = 3;

/// One write of a holder or a contender.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    format: u32,
    /// Grows with each write.
    pub serial: u64,
    /// Identifies the run of the process that it belongs to.
    pub run: String,
    /// Host and data folder of that process, for messages.
    pub process: String,
    /// The contender only checks whether the holder is running, and does not want the lease.
    #[serde(default, rename = "probe", skip_serializing_if = "std::ops::Not::not")]
    pub is_probe: bool,
}

/// The two objects of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseRole {
    /// May write to the archive.
    Holder,
    /// Only reads it.
    Contender,
}

/// The lease of one node in an archive.
#[derive(Debug, Clone)]
pub struct NodeLease {
    store: ArchiveStore,
    /// The upper half is the lineage: a restored cluster numbers its nodes from 1 again.
    node: u64,
}

/// What [`NodeLease::transfer`] has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaseTransfer {
    /// No running process wants the lease.
    Uncontested,
    /// This process has it now.
    Granted(String),
    /// All of these processes are running, so nothing has changed.
    Refused(BTreeSet<String>),
}

impl Lease {
    /// A lease in the current format.
    #[must_use]
    pub const fn new(serial: u64, run: String, process: String) -> Self {
        Self { format: FORMAT, serial, run, process, is_probe: false }
    }
}

impl NodeLease {
    /// The lease of `node`.
    #[must_use]
    pub const fn new(store: ArchiveStore, node: u64) -> Self {
        Self { store, node }
    }

    /// The lease of the same node number in a restored cluster.
    #[must_use]
    pub fn in_lineage(self, lineage: u32) -> Self {
        Self { node: (u64::from(lineage) << u32::BITS) | self.node, ..self }
    }

    pub(crate) fn lineage(&self) -> u32 {
        crate::copies::lineage(self.node)
    }

    /// The leases of all nodes that have had one, by node.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn all(store: &ArchiveStore) -> Result<Vec<(u64, Self)>, Error> {
        let objects = store.objects().list(Some(&Path::from(FOLDER))).try_collect::<Vec<_>>();
        let objects = objects.await.map_err(|error| store.explain(&error))?;
        let node_of = |path: &Path| path.parts().nth(1)?.as_ref().parse::<u64>().ok();
        let nodes: BTreeSet<_> = objects.iter().filter_map(|it| node_of(&it.location)).collect();
        Ok(nodes
            .into_iter()
            .map(|node| (node % (1 << u32::BITS), Self::new(store.clone(), node)))
            .collect())
    }

    /// Whether any other node of the cluster has had a lease in this archive.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn has_peers(&self) -> Result<bool, Error> {
        Ok(Self::all(&self.store)
            .await?
            .iter()
            .any(|(_, it)| it.node != self.node && it.lineage() == self.lineage()))
    }

    /// The last write in `role`. A damaged object belongs to no process.
    ///
    /// # Errors
    /// When the store does not answer, or a newer version has written it.
    #[chassis::boxed]
    pub async fn read(&self, role: LeaseRole) -> Result<Option<Lease>, Error> {
        let Some(object) = self.store.read_if_there(&self.path(role)).await? else {
            return Ok(None);
        };
        let damaged = |_| Lease::new(0, String::new(), "an unknown process".to_owned());
        let lease: Lease = serde_json::from_slice(&object).unwrap_or_else(damaged);
        if lease.format > FORMAT {
            let (archive, found) = (self.store.to_string(), lease.format);
            return Err(Error::Newer { archive, found, known: FORMAT });
        }
        Ok(Some(lease))
    }

    /// Replaces the object of `role`.
    ///
    /// # Errors
    /// When the store refuses, does not answer, or is an empty folder in place of the archive.
    #[chassis::boxed]
    pub async fn write(&self, role: LeaseRole, lease: &Lease) -> Result<(), Error> {
        self.store.check_is_there().await?;
        let object = serde_json::to_vec(lease).unwrap_or_default();
        let written = self.store.objects().put(&self.path(role), object.into()).await;
        written.map(drop).map_err(|error| self.store.explain(&error))
    }

    /// Watches holder and contender for a while. If only one contender is alive, it gets the lease. Its logs may be
    /// older than the recovery copies, so these become orphans first.
    ///
    /// # Errors
    /// When the store refuses, or does not answer.
    #[chassis::boxed]
    pub async fn transfer(&self) -> Result<LeaseTransfer, Failure> {
        let holder = self.read(LeaseRole::Holder).await?;
        // A node that has just become ready may not have written its first one yet.
        let mut last = self.read(LeaseRole::Contender).await?;
        let mut contenders = BTreeSet::new();
        // Several contenders overwrite each other, so they are read more often than they write.
        for _ in 0..10 * (RESPONSE_POLLS + 1) {
            tokio::time::sleep(POLL_INTERVAL / 10).await;
            let seen = self.read(LeaseRole::Contender).await?;
            if let Some(seen) = seen.filter(|it| Some(it) != last.as_ref() && !it.is_probe) {
                contenders.insert((seen.run.clone(), seen.process.clone()));
                last = Some(seen);
            }
        }
        let renewed = self.read(LeaseRole::Holder).await?.filter(|it| Some(it) != holder.as_ref());
        contenders.retain(|(run, _)| renewed.as_ref().is_none_or(|holder| holder.run != *run));
        let Some(last) = last.filter(|_| !contenders.is_empty()) else {
            return Ok(LeaseTransfer::Uncontested);
        };
        if renewed.is_some() || contenders.len() > 1 {
            let processes = contenders.into_iter().map(|(_, process)| process);
            let processes = processes.chain(renewed.map(|holder| holder.process));
            return Ok(LeaseTransfer::Refused(processes.collect()));
        }
        RecoveryCopies::new(self.store.clone()).orphan_all().await?;
        // The previous holder may have one more renewal in its folder.
        let serial = holder.map_or(0, |holder| holder.serial).saturating_add(2);
        self.write(LeaseRole::Holder, &Lease::new(serial, last.run, last.process.clone())).await?;
        Ok(LeaseTransfer::Granted(last.process))
    }

    /// Probes as `process`, and returns the holder if it responds.
    pub(crate) async fn running_holder(&self, process: &str) -> Result<Option<String>, Error> {
        let (before, run) = (self.read(LeaseRole::Holder).await?, crate::random_id::random_id());
        for serial in 0..5 * RESPONSE_POLLS {
            let contender = Lease::new(serial.into(), run.to_string(), process.to_owned());
            self.write(LeaseRole::Contender, &Lease { is_probe: true, ..contender }).await?;
            tokio::time::sleep(POLL_INTERVAL / 5).await;
            let holder = self.read(LeaseRole::Holder).await?;
            if holder != before {
                return Ok(holder.map(|holder| holder.process));
            }
        }
        Ok(None)
    }

    fn path(&self, role: LeaseRole) -> Path {
        let name = match role {
            LeaseRole::Holder => HOLDER,
            LeaseRole::Contender => "contender.json",
        };
        Path::from_iter([FOLDER, &self.node.to_string(), name])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::empty_archive;

    #[tokio::test]
    async fn a_lease_is_stored_as_documented() {
        let store = empty_archive();
        let lease = Lease::new(7, "a".to_owned(), "host:/data".to_owned());
        NodeLease::new(store.clone(), 3).write(LeaseRole::Holder, &lease).await.unwrap();
        let object = store.read_if_there(&Path::from("leases/3/holder.json")).await.unwrap();
        assert_eq!(object.unwrap(), r#"{"format":1,"serial":7,"run":"a","process":"host:/data"}"#);
        let all = NodeLease::all(&store).await.unwrap();
        let [(3, found)] = &all[..] else { panic!("{all:?}") };
        assert_eq!(found.read(LeaseRole::Holder).await.unwrap(), Some(lease));
    }

    #[tokio::test(start_paused = true)]
    async fn a_contender_that_first_writes_during_a_transfer_gets_the_lease() {
        let lease = NodeLease::new(empty_archive(), 3);
        let of = |run: &str| Lease::new(7, run.to_owned(), format!("{run}:/data"));
        lease.write(LeaseRole::Holder, &of("old")).await.unwrap();
        assert_eq!(lease.transfer().await.unwrap(), LeaseTransfer::Uncontested);
        let contend = async {
            tokio::time::sleep(POLL_INTERVAL).await;
            lease.write(LeaseRole::Contender, &of("new")).await.unwrap();
        };
        let (transfer, ()) = tokio::join!(lease.transfer(), contend);
        assert_eq!(transfer.unwrap(), LeaseTransfer::Granted("new:/data".to_owned()));
    }
}
