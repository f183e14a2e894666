//! The Raft groups of a node: opens, restarts and deletes its replicas of them.

use std::sync::Arc;

use bytes::Bytes;
use chassis::blocking;
use chassis::grpc::Dialer;
use model::machine::{GroupId, Machine};
use model::storage::{StateStore, StorageError};
use proto::raft::raft_server::RaftServer;
use tracing::info;

use crate::codec;
use crate::election::ElectionTimeout;
use crate::environment::Environment;
use crate::group::run::LogParts;
use crate::group::{Group, GroupError, GroupParts};
use crate::identity::NodeIdentity;
use crate::integrity::{ReplicaHealth, inspect};
use crate::liveness;
use crate::raft_log::CacheBudget;
use crate::repair;
use crate::replicas::Replicas;
use crate::service::RaftService;
use crate::snapshot::{Checkpoints, delete_state};
use crate::storage::log::{LogOp, Mark};
use crate::storage::{OpenError, Storage, read_state_id};
use crate::transport::Transport;

/// A node that takes part in Raft groups. Clones are the same.
#[derive(Debug, Clone)]
pub struct RaftNode {
    id: u64,
    storage: Storage,
    pub(crate) log: LogParts,
    pub(crate) transport: Transport,
    pub(crate) replicas: Replicas,
}

impl RaftNode {
    /// The node that `identity` names, on its `storage`. It has no replicas yet, and votes for nobody for a moment: its
    /// last process may have promised something.
    #[must_use]
    pub fn new(
        identity: NodeIdentity,
        storage: Storage,
        environment: Arc<dyn Environment>,
        dialer: Dialer,
    ) -> Self {
        let cluster = *identity.cluster.as_bytes();
        let log =
            LogParts { writer: storage.writer().clone(), budget: Arc::new(CacheBudget::default()) };
        let transport = Transport::new(cluster, identity.node, Arc::clone(&environment), dialer);
        let replicas = Replicas::new(cluster, environment);
        liveness::start(&replicas, &transport, storage.disk_latency().clone());
        Self { id: identity.node, storage, log, transport, replicas }
    }

    /// The node's id.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// What its groups are kept in.
    #[must_use]
    pub const fn storage(&self) -> &Storage {
        &self.storage
    }

    /// How it reaches other nodes.
    #[must_use]
    pub const fn transport(&self) -> &Transport {
        &self.transport
    }

    /// What takes the messages of other nodes, to be mounted where these reach the node.
    #[must_use]
    pub fn service(&self) -> RaftServer<RaftService> {
        let arrivals = self.log.writer.arrivals();
        RaftService::server(self.replicas.clone(), self.transport.tasks().clone(), arrivals)
    }

    /// How long its replicas have to wait for elections.
    #[must_use]
    pub fn election_timeout(&self) -> ElectionTimeout {
        ElectionTimeout::of(self.storage.disk_latency(), &self.transport)
    }

    /// How many of its replicas run no timer and send no heartbeats of their own.
    #[must_use]
    pub fn quiescent_replicas(&self) -> usize {
        let mut count = 0;
        self.replicas.for_each(|_, replica| count += usize::from(replica.liveness.is_quiescent()));
        count
    }

    /// Checks, restores and starts the node's replica `id`. If it has nothing on disk, it founds its group as the only
    /// voter if `founds`, or else waits for a leader to take it in. `restore` makes the machine of what stands under a
    /// state id.
    ///
    /// # Errors
    /// When the replica is damaged, or cannot be restored.
    pub async fn open<M, E>(
        &self,
        id: GroupId,
        founds: bool,
        restore: impl FnOnce(u64, Arc<dyn StateStore>) -> Result<M, E> + Send + 'static,
    ) -> Result<Arc<Group<M>>, E>
    where
        M: Machine,
        E: From<OpenError> + Send + 'static,
    {
        let health = self.inspect(id).await?;
        if health.damage.is_some() {
            return Err(OpenError::Damaged(health.to_string()).into());
        }
        // A new replica has nothing to tell.
        if health.last.is_some() || health.purged.is_some() {
            info!("{health}");
        }
        let state_id = self.state_of(&health).await.map_err(OpenError::from)?;
        let node = self.clone();
        let founder = founds.then_some(self.id);
        let prepare = move || {
            let state = Arc::clone(node.storage.state());
            let opened =
                Checkpoints::open(Arc::clone(&state), state_id, node.storage.ids().clone());
            let (checkpoints, applied) = opened.map_err(OpenError::from)?;
            let machine = Arc::new(restore(state_id, state)?);
            let Self { log, transport, replicas, .. } = node;
            Ok::<_, E>(GroupParts {
                id,
                founder,
                log,
                transport,
                replicas,
                checkpoints,
                applied,
                machine,
            })
        };
        let prepared = blocking::run(prepare).await;
        let parts =
            prepared.unwrap_or_else(|_| Err(OpenError::from(StorageError::Closed).into()))?;
        Ok(self.start(parts).await?)
    }

    pub(crate) async fn start<M: Machine>(
        &self,
        parts: GroupParts<M>,
    ) -> Result<Arc<Group<M>>, OpenError> {
        Ok(Arc::new(Group::start(parts, self.transport.tasks()).await?))
    }

    /// Looks at what a replica has on disk.
    ///
    /// # Errors
    /// When a store fails.
    pub async fn inspect(&self, id: GroupId) -> Result<ReplicaHealth, OpenError> {
        let storage = self.storage.clone();
        let looked = blocking::run(move || inspect(storage.log(), &**storage.state(), id)).await;
        Ok(looked.unwrap_or(Err(StorageError::Closed))?)
    }

    /// Makes a closed, intact replica the only voter of its group, in one durable write. When it is opened, it commits its whole
    /// log, and then `commands`. An empty one founds the group. The caller must ensure that no other replica serves any more.
    ///
    /// # Errors
    /// When the log cannot be written.
    pub async fn take_over(
        &self,
        health: &ReplicaHealth,
        commands: Vec<Bytes>,
    ) -> Result<(), StorageError> {
        self.state_of(health).await?;
        self.storage.write(repair::take_over(self.id, health, commands)).await
    }

    /// The replica's state id; a fresh one, on disk before it is used, for a new replica.
    async fn state_of(&self, health: &ReplicaHealth) -> Result<u64, StorageError> {
        if health.state_id != 0 {
            return Ok(health.state_id);
        }
        let state_id = self.storage.ids().next();
        self.storage.write(vec![codec::put_number(health.group, Mark::Replica, state_id)]).await?;
        Ok(state_id)
    }

    /// Has a replica run again that has stopped by itself ([`Group::failure`]), or should wait for elections in another
    /// way. It goes on from what its machine has in memory: the last checkpoint may be old, and others have seen what
    /// came since. MUST not be dropped before it ends, or two would run.
    ///
    /// # Errors
    /// When its last run still holds the storage, the machine has applied something by half, or the log cannot be read
    /// or written.
    pub async fn restart<M: Machine>(&self, group: &Group<M>) -> Result<(), GroupError> {
        group.restart(self.log.clone(), self.transport.tasks()).await
    }

    /// Deletes what a replica has that stopped and will not come back.
    ///
    /// # Errors
    /// When a store fails. A later attempt, or the next start, goes on with it.
    pub async fn delete(&self, group: GroupId) -> Result<(), StorageError> {
        let clear = |mark| LogOp::Clear { group, mark };
        let mut ops = vec![LogOp::Remove { group, range: 0..u64::MAX }];
        let log = self.storage.log();
        // An earlier attempt may have come no further than this.
        let state_id =
            read_state_id(log, group)?.or(codec::find_number(log, group, Mark::Discarded)?);
        ops.extend([Mark::Vote, Mark::Purged, Mark::Replica, Mark::Cut].map(clear));
        // Should the node stop now, the next start deletes the rest.
        ops.extend(state_id.map(|state_id| codec::put_number(group, Mark::Discarded, state_id)));
        self.storage.write(ops).await?;
        if let Some(state_id) = state_id {
            let state = Arc::clone(self.storage.state());
            let deleted = blocking::run(move || delete_state(&*state, state_id)).await;
            deleted.unwrap_or(Err(StorageError::Closed))?;
        }
        self.log.writer.submit(vec![clear(Mark::Discarded)], None).await
    }
}
