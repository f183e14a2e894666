//! From two stores to running groups: identity, the meta group, then every partition.
//!
//! Partitions are checked, restored and replayed beside each other. A replica that fails its check
//! keeps the node from starting: what to give up is a person's decision (`varve recover`). Only if other nodes
//! have everything that it had does the node start without it, and get it anew ([`crate::control_plane::quarantine`]).

mod cut;
mod memory;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chassis::grpc::Dialer;
use chassis::network::Network;
use chassis::readiness::Replay;
use chassis::{Context, Readiness, blocking};
use cluster::{Topology, TopologyWatch};
use consensus::storage::log::Mark;
use consensus::{FIRST_NODE, Group, GroupId, Members, NodeIdentity, RaftNode, Storage, repair};
use head::Head;
use model::PartitionId;
use model::storage::{StateStore, StorageError};
use tracing::{error, info, warn};

use crate::config::Config;
use crate::control_plane::environment::NodeEnvironment;
use crate::control_plane::founders;
use crate::control_plane::lost_writes;
use crate::control_plane::membership::ClusterMembership;
use crate::control_plane::quarantine::{RepairPlan, repair_plan};
use crate::control_plane::restore::PreparedRestore;
use crate::control_plane::split::loopback::Loopback;
use crate::error::Error;
use crate::fitness::Fitness;
use crate::gate::Gate;
use crate::level;
use crate::meta::access::MetaAccess;
use crate::meta::clock::OwnClock;
use crate::meta::table::{META_REPLICA, Partition, Table};
use crate::meta::{Meta, MetaCommand};
use crate::metrics::MessageMetrics;
use crate::planted::{self, Bug};
use memory::ReplicaMemory;

/// A node's storage and groups, running.
#[derive(Debug)]
pub(crate) struct Opened {
    /// Opens and closes replicas.
    pub(crate) opener: Opener,
    /// The meta group.
    pub(crate) meta: MetaAccess,
    /// The partitions that have a replica here, in order of id.
    pub(crate) partitions: Vec<(PartitionId, Arc<Group<Head>>)>,
    /// The other nodes, if there are to be any.
    pub(crate) membership: Option<Arc<ClusterMembership>>,
    /// Otherwise, how the node reaches itself.
    pub(crate) loopback: Option<Loopback>,
}

/// What groups are opened with.
#[derive(Debug, Clone)]
pub(crate) struct Opener {
    /// This node's replicas.
    pub(crate) raft: RaftNode,
    /// Where nodes and partitions are.
    pub(crate) topology: TopologyWatch,
    memory: Arc<ReplicaMemory>,
}

/// Opens everything that `storage` has. A node without a cluster waits here until it has one. Others send it only what
/// `gate` has room for.
///
/// # Errors
/// When something cannot be read, or something acknowledged is missing.
pub(crate) async fn open(
    config: &Config,
    context: &Context,
    storage: Storage,
    restore: Option<PreparedRestore>,
    gate: &Gate,
    progress: &Readiness,
) -> Result<Opened, Error> {
    if let Some(restore) = &restore {
        restore.set_identity(&storage).await?;
    }
    let opened = open_groups(config, context, storage, gate, progress).await?;
    if let Some(restore) = restore {
        restore.apply(&opened).await?;
    }
    Ok(opened)
}

async fn open_groups(
    config: &Config,
    context: &Context,
    storage: Storage,
    gate: &Gate,
    progress: &Readiness,
) -> Result<Opened, Error> {
    let metrics = MessageMetrics::register(&mut context.metrics.lock());
    let known = storage.identity()?;
    let listening = ClusterMembership::listen(&config.cluster, known, context, &metrics);
    let membership = listening.await?.map(Arc::new);
    let identity = match (known, &membership) {
        (Some(identity), _) => identity,
        (None, Some(membership)) => membership.form(&storage, progress).await?,
        (None, None) => {
            let founder = NodeIdentity::founder();
            storage.bootstrap(founder).await?;
            founder
        }
    };
    let dialer = membership.as_ref().map(|membership| membership.dialer.clone());
    let loopback = membership.is_none().then(Loopback::new);
    let network = loopback.clone().map(|it| -> Arc<dyn Network> { Arc::new(it) });
    let dialer =
        dialer.unwrap_or_else(|| Dialer::new(context.tasks.clone(), None).through(network));
    dialer.register(&mut context.metrics.lock());
    let cluster = *identity.cluster.as_bytes();
    let topology = TopologyWatch::new(Topology { cluster, ..Topology::default() });
    let writes_lost = lost_writes::start(config.storage_path.as_deref(), context);
    let environment =
        NodeEnvironment::new(&config.cluster, topology.clone(), gate.clone(), metrics, writes_lost);
    let environment = Arc::new(environment.with_alone(loopback.is_some().then_some(identity.node)));
    let known_to_raft = Arc::<NodeEnvironment>::clone(&environment);
    let raft = RaftNode::new(identity, storage, known_to_raft, dialer);
    let opener = Opener { raft, topology, memory: ReplicaMemory::new(context.memory.clone()) };
    if let Some(membership) = &membership {
        membership.service.set_identity(identity);
        membership.serve(opener.raft.service());
    }
    progress.starting("opening the meta group", 0, 0);
    let group = opener.open_meta(config, identity, membership.as_deref()).await?;
    if membership.is_none() {
        check_alone(&group, identity.node).await?;
    }
    environment.set_meta(group.machine());
    if let Some(membership) = &membership {
        membership.exchange_addresses(&group, &opener.topology, context, progress).await?;
    }
    let clock = OwnClock::new(Arc::clone(&context.clock));
    let transport = opener.raft.transport().clone();
    let fitness = Fitness::new(identity.node, opener.topology.clone());
    let meta = MetaAccess { group, transport, clock, fitness };
    let opening = opener.open_partitions(&meta, gate, progress);
    let partitions = match opener.memory.watch(opening).await {
        Ok(partitions) => partitions,
        Err(error) => {
            meta.group.stop().await;
            return Err(error);
        }
    };
    info!(
        cluster = %identity.cluster,
        node = identity.node,
        partitions = partitions.len(),
        "the ingester is open"
    );
    Ok(Opened { opener, meta, partitions, membership, loopback })
}

/// For a node that does not listen for others. It could not take part in a cluster, and would give it a single node's archive.
async fn check_alone(meta: &Group<Meta>, node: u64) -> Result<(), Error> {
    if meta.members().voters.values().all(|voter| *voter == node) {
        return Ok(());
    }
    meta.stop().await;
    let text = "this data directory belongs to a cluster of several nodes, and --cluster.listen-address is not set; set the \
                --cluster flags, or run `varve cluster recover` if the other nodes are lost permanently";
    Err(Error::Cluster(text.to_owned()))
}

impl Opener {
    async fn open_meta(
        &self,
        config: &Config,
        identity: NodeIdentity,
        membership: Option<&ClusterMembership>,
    ) -> Result<Arc<Group<Meta>>, Error> {
        let is_meta =
            |group: &GroupId| group.partition == GroupId::META_PARTITION && *group != GroupId::NODE;
        let founders = GroupId { partition: GroupId::META_PARTITION, replica: META_REPLICA };
        let id = self.raft.storage().log().groups()?.into_iter().find(is_meta).unwrap_or(founders);
        let topology = self.topology.clone();
        let restore =
            |state_id, state| Meta::restore(state_id, state, topology).map_err(Error::from);
        let group = self.raft.open(id, identity.node == FIRST_NODE, restore).await?;
        if group.may_read() && group.machine().table().partitions.is_empty() {
            let command = MetaCommand::Bootstrap {
                cluster: *identity.cluster.as_bytes(),
                placement: vec![vec![identity.node]; config.initial_partitions() as usize],
                level: level::NEWEST,
            };
            group.execute(command.encode()).await?;
            if config.cluster.starts_at_founders_level {
                Box::pin(founders::start_at_founders(&group, membership)).await?;
            }
        }
        // On every start, because the first may have ended between two commands.
        if group.may_read() && config.cluster.starts_at_founders_level {
            Box::pin(founders::enable_scaling(&group)).await?;
        }
        let cluster = group.machine().table().cluster;
        if cluster != [0; 16] && cluster != *identity.cluster.as_bytes() {
            return Err(Error::OtherCluster {
                node: identity.cluster,
                meta: uuid::Uuid::from_bytes(cluster),
            });
        }
        Ok(group)
    }

    /// Has the node's replica of the meta group run again, which has stopped by itself.
    ///
    /// # Errors
    /// When it is damaged, or cannot go on from what it has in memory.
    pub(crate) async fn restart_meta(&self, group: &Group<Meta>) -> Result<(), Error> {
        let health = self.raft.inspect(group.id()).await?;
        if health.damage.is_some() {
            return Err(Error::Damaged { what: health.to_string() });
        }
        Ok(self.raft.restart(group).await?)
    }

    async fn open_partitions(
        &self,
        meta: &MetaAccess,
        gate: &Gate,
        progress: &Readiness,
    ) -> Result<Vec<(PartitionId, Arc<Group<Head>>)>, Error> {
        Box::pin(self.call_off_cut_splits(meta)).await?;
        let table = meta.group.machine().table();
        let node = self.raft.id();
        let here = table.partitions.iter().filter(|known| known.replica_on(node).is_some());
        let here: Vec<&Partition> = here.filter(|known| !table.is_fenced(known.id)).collect();
        let total = here.len() as u64;
        progress.replaying(Replay { done: 0, total });
        let done = AtomicU64::new(0);
        let open_one = async |partition: &Partition| {
            let group = match self.open_partition(partition, meta).await {
                Err(damage) if self.can_do_without(&table, partition, &damage) => None,
                opened => Some(opened?),
            };
            let done = done.fetch_add(1, Ordering::Relaxed) + 1;
            progress.replaying(Replay { done, total });
            Ok::<_, Error>(group.map(|group| (partition.id, group)))
        };
        self.memory.begin_concurrent(self.raft.storage().log().size_bytes());
        let mut opened = futures::future::join_all(here.iter().copied().map(&open_one)).await;
        self.memory.end_concurrent();
        for (at, partition) in here.into_iter().enumerate() {
            if !lacks_memory(&opened[at]) {
                continue;
            }
            if self.memory.has_room_for(partition.id) {
                opened[at] = Box::pin(open_one(partition)).await;
            }
            if lacks_memory(&opened[at]) {
                warn!(
                    partition = partition.id.0,
                    "memory is short; sealing open chunks to load a partition"
                );
                let groups: Vec<_> =
                    opened.iter().flatten().flatten().map(|(_, it)| &**it).collect();
                Box::pin(memory::make_room(&groups, meta, gate)).await;
                opened[at] = Box::pin(open_one(partition)).await;
            }
            if opened[at].is_err() {
                break;
            }
        }
        if opened.iter().all(Result::is_ok)
            && let Err(error) = self.end_bootstrap(meta).await
        {
            opened.push(Err(error));
        }
        if opened.iter().any(Result::is_err) {
            // The others would go on leading, and hold the folder against `varve recover`.
            for (_, group) in opened.iter().flatten().flatten() {
                group.stop().await;
            }
        }
        opened.into_iter().filter_map(Result::transpose).collect()
    }

    /// Whether the node starts although its replica of `partition` is damaged: other nodes have what it had,
    /// and the reconciler sees to a new one.
    fn can_do_without(&self, table: &Table, partition: &Partition, damage: &Error) -> bool {
        let Error::Damaged { what } = damage else { return false };
        let Some(replica) = partition.replica_on(self.raft.id()) else { return false };
        let id = GroupId { partition: partition.id.0, replica };
        let may_go =
            repair_plan(table, partition, id, &self.last_known_members(id)) == RepairPlan::Replace;
        if may_go {
            error!(group = %id, what, "replica is damaged; starting the node without it");
        }
        may_go
    }

    /// The members of a replica's group, by the newest word that it has of them.
    pub(crate) fn last_known_members(&self, id: GroupId) -> Members {
        let storage = self.raft.storage();
        repair::last_known_members(storage.log(), &**storage.state(), id)
    }

    /// Opens the replica of `partition` that belongs on this node.
    ///
    /// # Errors
    /// When it is damaged, or there is none.
    pub(crate) async fn open_partition(
        &self,
        partition: &Partition,
        meta: &MetaAccess,
    ) -> Result<Arc<Group<Head>>, Error> {
        let Partition { id: partition_id, .. } = *partition;
        let replica = partition.replica_on(self.raft.id()).ok_or(StorageError::Closed)?;
        let id = GroupId { partition: partition_id.0, replica };
        // A node that restarted with the fence would take over again, although the new group may have other voters by then.
        Box::pin(meta.store_recovery(partition_id)).await?;
        let log = self.raft.storage().log();
        if let Some(origin) = meta.group.machine().copied_by(partition_id)
            && log.mark(id, Mark::Replica)?.is_none()
        {
            return self.open_copy(id, origin).await;
        }
        let is_founder =
            self.may_bootstrap(partition, id, meta)? || planted::has(Bug::EveryoneFounds);
        let is_cut = log.mark(id, Mark::Cut)?.is_some();
        if is_cut {
            self.delete_behind_cut(id).await?;
        }
        let group = self.raft.open(id, is_founder, self.restore(partition_id)).await?;
        if is_cut {
            self.end_cut(id, meta).await?;
        }
        Ok(group)
    }

    /// The function that loads a checkpoint of `partition` within the memory of the process.
    pub(crate) fn restore(
        &self,
        partition: PartitionId,
    ) -> impl FnOnce(u64, Arc<dyn StateStore>) -> Result<Head, Error> + use<> {
        let memory = Arc::clone(&self.memory);
        move |state_id, store| memory.restore(partition, state_id, store)
    }

    /// Whether the replica begins its partition if it has nothing on disk. With other replicas about it waits for
    /// what they have.
    ///
    /// # Errors
    /// When it should have something: nobody else does.
    fn may_bootstrap(
        &self,
        partition: &Partition,
        id: GroupId,
        meta: &MetaAccess,
    ) -> Result<bool, Error> {
        let is_alone = partition.all_replicas().count() == 1;
        let storage = self.raft.storage();
        let has = |mark| Ok::<_, StorageError>(storage.log().mark(id, mark)?.is_some());
        // One that `varve recover` has emptied begins anew.
        if !is_alone || storage.may_bootstrap()? || has(Mark::Cut)? {
            return Ok(is_alone);
        }
        // Only the newest table tells that there are no others.
        if meta.group.may_read() && !has(Mark::Replica)? {
            let what = format!("{id} is missing, and it was the only replica");
            return Err(Error::Damaged { what });
        }
        Ok(false)
    }

    /// Everything that the node was to found is there. The table comes to disk first: by it `varve recover` sees
    /// what is gone.
    async fn end_bootstrap(&self, meta: &MetaAccess) -> Result<(), Error> {
        let storage = self.raft.storage();
        if storage.may_bootstrap()? {
            meta.group.checkpoint().await?;
            storage.end_bootstrap().await?;
        }
        Ok(())
    }
}

const fn lacks_memory<T>(opened: &Result<T, Error>) -> bool {
    matches!(opened, Err(Error::NoMemory { .. }))
}

pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    blocking::run(work).await.unwrap_or_else(|_| Err(StorageError::Closed.into()))
}
