//! The node's part of a backup: it has all leaders write recovery copies, and serves these and the archive.
//!
//! ```text
//!  varve backup ─► http ─► any ingester ─► each node: staging ─► the archive, or a temporary directory
//! ```
//!
//! The command writes the destination, so nodes need neither its credentials nor a shared directory. The ingester that
//! receives a request keeps no state, so a load balancer may choose another one each time. A snapshot is the same backup,
//! written by the node to its own data directory.

mod http;
pub(crate) mod staging;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use archive::backup::{BackupPreparation, BackupRun, BackupSource};
use archive::store::{ArchiveStore, Stores};
use chassis::{Routes, blocking};
use cluster::ArchiveLocation;
use futures::future::join_all;
use model::calendar::rfc3339;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use proto::archive::StageReply;
use uuid::Uuid;

use crate::node_folder::NodeFolder;
use crate::{ArchiveNode, ProcessArchive};

/// Below the storage path.
const SNAPSHOTS: &str = "snapshots";

/// Serves backups through one ingester.
#[derive(Debug)]
struct Backups {
    ingester: Arc<ArchiveNode>,
    stores: Stores,
    storage_path: PathBuf,
    /// The archive that was last opened, whose connections are reused.
    archive: Mutex<Option<(ArchiveLocation, ArchiveStore)>>,
}

impl ProcessArchive {
    /// The routes of backups and snapshots. They reject requests unless the admin API `is_enabled`.
    pub(crate) fn backup_router(
        &self,
        ingester: Option<Arc<ArchiveNode>>,
        is_enabled: bool,
    ) -> Routes {
        let backups = ingester.map(|ingester| {
            let mut storage_path = PathBuf::from(self.stores.own_place());
            storage_path.pop();
            ingester.service.staging.open(&ingester, &self.stores, &storage_path);
            let stores = self.stores.clone();
            Arc::new(Backups { ingester, stores, storage_path, archive: Mutex::default() })
        });
        http::router(backups, is_enabled)
    }
}

impl Backups {
    /// Starts the recovery copies of backup `id` on all nodes, and waits a few seconds for them.
    async fn prepare(&self, id: Uuid) -> Result<BackupPreparation, Failure> {
        let replies = self.stage(id, false).await;
        let routes = self.ingester.routes.current();
        let mut copied = BTreeSet::<u32>::new();
        let (mut staged, mut reasons, mut is_running) = (Vec::new(), String::new(), false);
        for (node, reply) in replies {
            match reply {
                Ok(reply) => {
                    is_running |= !reply.is_done;
                    copied.extend(&reply.partitions);
                    staged
                        .extend((reply.is_staged && !reply.partitions.is_empty()).then_some(node));
                }
                Err(failure) => reasons = format!("{reasons}; node {node}: {failure}"),
            }
        }
        let mut missing: BTreeSet<u32> = routes.partitions.iter().map(|it| it.id.0).collect();
        if missing.is_subset(&copied) {
            // This node may have missed a split, and older copies of that region would make the backup look complete.
            missing.extend(self.ingester.meta.confirmed_partitions().await?);
        }
        missing.retain(|partition| !copied.contains(partition));
        if missing.is_empty() && !routes.partitions.is_empty() {
            let archive = self.archive()?.map(|store| store.to_string());
            let cluster = self.ingester.meta.cluster_id().to_string();
            return Ok(BackupPreparation { ready: true, cluster, archive, staged });
        }
        if is_running {
            return Ok(BackupPreparation::default());
        }
        Err(incomplete(format!(
            "no leader has written a recovery copy of the partitions {missing:?}{reasons}; check varve cluster status, and retry"
        )))
    }

    /// Has all nodes delete their temporary files of backup `id`. Those that miss the call do so later.
    async fn release(&self, id: Uuid) {
        self.stage(id, true).await;
    }

    async fn stage(&self, id: Uuid, is_release: bool) -> Vec<(u64, Result<StageReply, Failure>)> {
        let own = self.ingester.id;
        let mut nodes: BTreeSet<u64> =
            self.ingester.topology.current().nodes.keys().copied().collect();
        nodes.insert(own);
        let calls = nodes.into_iter().map(|node| async move {
            let reply = if node == own {
                self.ingester.service.staging.stage(id, is_release).await
            } else {
                self.folder_on(node, Some(id)).stage(is_release).await
            };
            (node, reply)
        });
        join_all(calls).await
    }

    fn folder_on(&self, node: u64, backup: Option<Uuid>) -> NodeFolder {
        NodeFolder::new(node, backup, self.ingester.topology.clone(), self.ingester.dialer.clone())
    }

    /// The temporary directory of backup `id` on a node.
    fn staged(&self, id: Uuid, node: u64) -> Result<ArchiveStore, Failure> {
        if node == self.ingester.id {
            return self.ingester.service.staging.store(id);
        }
        Ok(self.folder_on(node, Some(id)).into_store())
    }

    /// The cluster's archive, if it has one.
    fn archive(&self) -> Result<Option<ArchiveStore>, Failure> {
        let Some(location) = self.ingester.topology.current().archive.location.clone() else {
            if self.ingester.member().has_handed_over {
                return Err(incomplete(
                    "the location of the archive is unknown; see /api/v1/status/archive".to_owned(),
                ));
            }
            return Ok(None);
        };
        let mut last = self.archive.lock();
        let store = match (&*last, &location) {
            (Some((known, store)), _) if *known == location => store.clone(),
            (_, ArchiveLocation::Url(url)) => self.stores.at(url)?,
            (_, ArchiveLocation::Node(node)) if *node == self.ingester.id => {
                self.stores.own_folder()?
            }
            (_, ArchiveLocation::Node(node)) => self.folder_on(*node, None).into_store(),
        };
        *last = Some((location, store.clone()));
        Ok(Some(store))
    }

    /// Takes a backup into `snapshots/<name>`, and returns the name.
    async fn snapshot(&self, skips_head: bool) -> Result<String, Failure> {
        if let Some(archive) = self.archive()?.filter(|archive| !archive.is_folder()) {
            return Err(rejected(format!(
                "a snapshot needs the archive in a local directory, but it is {archive}; use varve backup URL"
            )));
        }
        let (id, clock) = (Uuid::new_v4(), &self.ingester.context.clock);
        // As Prometheus names them: 20261227T094100Z-2be650b6d019eb54.
        let time: String =
            rfc3339(clock.now_ms()).replace(['-', ':'], "").chars().take(15).collect();
        let name = format!("{time}Z-{:016x}", id.as_u64_pair().1);
        let directory = self.storage_path.join(SNAPSHOTS).join(&name);
        let taken = async {
            let to = self.stores.at(&directory.display().to_string())?;
            let run = BackupRun::begin(to, Arc::clone(clock)).await?;
            let mut prepared =
                BackupPreparation { ready: skips_head, ..BackupPreparation::default() };
            while !prepared.ready {
                prepared = self.prepare(id).await?;
            }
            let staged: Result<Vec<_>, _> =
                prepared.staged.iter().map(|node| self.staged(id, *node)).collect();
            let (cluster, archive) = (self.ingester.meta.cluster_id(), self.archive()?);
            let source =
                BackupSource { cluster, archive, staged: staged?, skips_head, ..<_>::default() };
            match run.take(&source).await?.missing.first() {
                None => Ok(()),
                Some(missing) => Err(incomplete(format!(
                    "the snapshot would lack {missing}; varve backup URL saves the rest"
                ))),
            }
        };
        let taken = Box::pin(taken).await;
        self.release(id).await;
        if taken.is_err() {
            _ = blocking::run(move || std::fs::remove_dir_all(directory)).await;
        }
        taken.map(|()| name)
    }
}

fn rejected(text: String) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-backup-rejected", text)
}

fn incomplete(text: String) -> Failure {
    Failure::new(FailureKind::Unavailable, "err-varve-backup-incomplete", text)
}
