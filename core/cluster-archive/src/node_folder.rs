//! Reads the archive in the folder of another node, through that node.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use archive::store::ArchiveStore;
use archive::store::remote::{ListQuery, ObjectList, ObjectPart, RemoteFolder, RemoteObject};
use async_trait::async_trait;
use bytes::Bytes;
use chassis::grpc::{self, Dialer};
use cluster::TopologyWatch;
use model::{Failure, FailureKind};
use parking_lot::Mutex;
use proto::archive::archive_client::ArchiveClient;
use proto::archive::{
    ListReply, ListRequest, Object, ReadReply, ReadRequest, StageReply, StageRequest,
};
use tonic::Status;
use tonic::transport::Channel;
use uuid::Uuid;

use crate::service::MESSAGE_BYTES_MAX;

/// How long an answer may take; it has a part of an object at most.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The folder of one node.
pub(crate) struct NodeFolder {
    node: u64,
    /// The id of the backup whose temporary directory this is; empty for the archive.
    backup: Bytes,
    topology: TopologyWatch,
    dialer: Dialer,
    /// The last connection, and the address that it leads to.
    last: Mutex<Option<(String, ArchiveClient<Channel>)>>,
}

impl NodeFolder {
    /// The archive on `node`, or its temporary directory for a `backup`.
    pub(crate) fn new(
        node: u64,
        backup: Option<Uuid>,
        topology: TopologyWatch,
        dialer: Dialer,
    ) -> Self {
        let backup = backup.map(|id| Bytes::copy_from_slice(id.as_bytes())).unwrap_or_default();
        Self { node, backup, topology, dialer, last: Mutex::default() }
    }

    pub(crate) fn into_store(self) -> ArchiveStore {
        ArchiveStore::of_node(&format!("on node {}", self.node), Arc::new(self))
    }

    /// Has the node write the recovery copies of the backup, or delete them.
    pub(crate) async fn stage(&self, is_release: bool) -> Result<StageReply, Failure> {
        let (cluster, mut client) = self.client()?;
        let request = StageRequest { cluster, backup: self.backup.clone(), is_release };
        self.answer(client.stage(grpc::traced(request))).await
    }

    /// The cluster's id, and a client of the node.
    fn client(&self) -> Result<(Bytes, ArchiveClient<Channel>), Failure> {
        let topology = self.topology.current();
        let cluster = Bytes::copy_from_slice(&topology.cluster);
        let Some(place) = topology.nodes.get(&self.node) else {
            return Err(self.away("has left the cluster, or is not known yet"));
        };
        let mut last = self.last.lock();
        if let Some((_, client)) = last.as_ref().filter(|(address, _)| *address == place.address) {
            return Ok((cluster, client.clone()));
        }
        let channel = self.dialer.channel(&place.address);
        let channel = channel.map_err(|error| self.away(&error.to_string()))?;
        let client = ArchiveClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        *last = Some((place.address.clone(), client.clone()));
        Ok((cluster, client))
    }

    fn away(&self, reason: &str) -> Failure {
        let is_member = self.topology.current().nodes.contains_key(&self.node);
        let step = if is_member { "start it" } else { "see varve cluster status" };
        let text = match self.backup.is_empty() {
            true => format!(
                "node {}, which has the archive in its directory, {reason}; {step}",
                self.node
            ),
            false => format!("node {} {reason}; start or upgrade it", self.node),
        };
        Failure::new(FailureKind::Unavailable, "err-varve-archive-away", text)
    }

    async fn answer<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, Status>> + Send,
    ) -> Result<T, Failure> {
        match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(grpc::failure(&status)
                .unwrap_or_else(|| self.away(&format!("does not respond ({})", status.message())))),
            Err(_) => Err(self.away("does not respond")),
        }
    }
}

#[async_trait]
impl RemoteFolder for NodeFolder {
    async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure> {
        let (cluster, mut client) = self.client()?;
        let Range { start, end } = range;
        let request =
            ReadRequest { cluster, path: path.to_owned(), start, end, backup: self.backup.clone() };
        let ReadReply { object, bytes } = self.answer(client.read(grpc::traced(request))).await?;
        Ok(object.map(|object| ObjectPart { object: decode(object), bytes }))
    }

    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
        let (cluster, mut client) = self.client()?;
        let ListQuery { prefix, after, is_flat } = query;
        let request = ListRequest { cluster, prefix, after, is_flat, backup: self.backup.clone() };
        let ListReply { objects, folders, has_more } =
            self.answer(client.list(grpc::traced(request))).await?;
        Ok(ObjectList { objects: objects.into_iter().map(decode).collect(), folders, has_more })
    }
}

impl fmt::Debug for NodeFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the directory of node {}", self.node)
    }
}

fn decode(object: Object) -> RemoteObject {
    let Object { path, bytes, modified_ms, e_tag } = object;
    RemoteObject { path, bytes, modified_ms, e_tag }
}
