//! The service behind `proto::archive`: lets other processes of the cluster read the archive that is in this node's folder,
//! and the recovery copies that it writes for a backup.

use std::sync::{Arc, OnceLock};

use archive::store::ArchiveStore;
use archive::store::remote::{ListQuery, ObjectList, PART_BYTES_MAX};
use async_trait::async_trait;
use chassis::grpc;
use cluster::TopologyWatch;
use cluster::service::check_cluster;
use model::{Failure, FailureKind};
use proto::archive::archive_server::{Archive, ArchiveServer};
use proto::archive::{
    ListReply, ListRequest, Object, ReadReply, ReadRequest, StageReply, StageRequest,
};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use crate::backup::staging::BackupStaging;

/// The largest message: a part of an object, and its name.
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;
const _: () = assert!(PART_BYTES_MAX < MESSAGE_BYTES_MAX as u64);

/// Answers other processes of the cluster. Clones are the same.
#[derive(Debug, Clone)]
pub struct ArchiveService {
    /// The archive in this node's directory, once it has had one. Others may read it also after it has moved: its records say so.
    pub(crate) folder: Arc<OnceLock<ArchiveStore>>,
    pub(crate) staging: BackupStaging,
    topology: TopologyWatch,
}

impl ArchiveService {
    /// That of a node that has no archive in its directory yet.
    #[must_use]
    pub fn new(topology: TopologyWatch) -> Self {
        Self { folder: Arc::default(), staging: BackupStaging::default(), topology }
    }

    /// The service, ready to be mounted.
    #[must_use]
    pub fn server(&self) -> ArchiveServer<Self> {
        ArchiveServer::new(self.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn store(&self, cluster: &[u8], backup: &[u8]) -> Result<ArchiveStore, Status> {
        check_cluster(cluster, &self.topology)?;
        if !backup.is_empty() {
            return self
                .staging
                .store(backup_id(backup)?)
                .map_err(|failure| grpc::status(&failure));
        }
        self.folder.get().cloned().ok_or_else(|| {
            let text = "this node has not opened the archive in its directory; please retry";
            reject(FailureKind::Unavailable, "err-varve-archive-away", text)
        })
    }
}

#[async_trait]
impl Archive for ArchiveService {
    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<ReadReply>, Status> {
        let ReadRequest { cluster, path, start, end, backup } = request.into_inner();
        let read = self.store(&cluster, &backup)?.read_part(&path, start..end).await;
        let part = read.map_err(|error| grpc::status(&error.into()))?;
        Ok(Response::new(match part {
            Some(part) => ReadReply { object: Some(encode(part.object)), bytes: part.bytes },
            None => ReadReply::default(),
        }))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListReply>, Status> {
        let ListRequest { cluster, prefix, after, is_flat, backup } = request.into_inner();
        let query = ListQuery { prefix, after, is_flat };
        let listed = self.store(&cluster, &backup)?.list_part(&query).await;
        let ObjectList { objects, folders, has_more } =
            listed.map_err(|error| grpc::status(&error.into()))?;
        let objects = objects.into_iter().map(encode).collect();
        Ok(Response::new(ListReply { objects, folders, has_more }))
    }

    async fn stage(&self, request: Request<StageRequest>) -> Result<Response<StageReply>, Status> {
        let StageRequest { cluster, backup, is_release } = request.into_inner();
        check_cluster(&cluster, &self.topology)?;
        let reply = self.staging.stage(backup_id(&backup)?, is_release).await;
        reply.map(Response::new).map_err(|failure| grpc::status(&failure))
    }
}

fn backup_id(bytes: &[u8]) -> Result<Uuid, Status> {
    Uuid::from_slice(bytes).map_err(|_| {
        reject(FailureKind::Invalid, "err-varve-malformed-call", "a backup's id has 16 bytes")
    })
}

fn reject(kind: FailureKind, id: &'static str, text: &'static str) -> Status {
    grpc::status(&Failure::new(kind, id, text))
}

fn encode(object: archive::store::remote::RemoteObject) -> Object {
    let archive::store::remote::RemoteObject { path, bytes, modified_ms, e_tag } = object;
    Object { path, bytes, modified_ms, e_tag }
}
