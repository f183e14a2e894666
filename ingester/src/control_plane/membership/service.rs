//! The service behind `proto::meta`: says who this node is, takes new ones in, and changes the meta
//! group's table when it leads it.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use chassis::audit::{self, AuditRecord};
use chassis::grpc::{self, Dialer};
use consensus::{DiskLatency, NodeIdentity};
use futures::future::join;
use model::time::millis;
use model::{Failure, FailureKind, PartitionId};
use proto::meta::meta_server::{Meta, MetaServer};
use proto::meta::{
    AnnounceMergeAnswer, AnnounceMergeRequest, DeleteProgressAnswer, DeleteProgressRequest,
    DeletesAnswer, DeletesRequest, ExecuteAnswer, ExecuteRequest, HelloAnswer, HelloRequest,
    JoinAnswer, JoinRequest, OverviewAnswer, OverviewRequest, ReportAnswer, ReportRequest,
};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::control_plane::deletes::{self, DeleteControl};
use crate::control_plane::split::watchdog;
use crate::fitness::probes::{PROBE_TIMEOUT, Prober};
use crate::level::{self, TooOld};
use crate::meta::{MetaCommand, MetaReply};
use crate::status::NodeStatus;
use crate::status::health::hello;
use crate::status::overview;

/// The largest message; addresses and zones are short.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// How long a node that joins may take to answer at its address. It waits for longer itself.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// This node as others get to know it. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct MembershipService {
    boot: u64,
    started: Instant,
    peers: Vec<String>,
    /// Reaches nodes that want to join.
    dialer: Dialer,
    identity: Arc<OnceLock<NodeIdentity>>,
    membership: Arc<OnceLock<Membership>>,
}

/// What a node of a cluster can be asked for.
#[derive(Debug)]
struct Membership {
    status: NodeStatus,
    /// Set once the node serves reads and writes.
    deletes: OnceLock<Weak<DeleteControl>>,
    disk_latency: DiskLatency,
    /// The feature level that it tells. A test can have it tell an old one.
    level: AtomicU32,
    /// It takes no writes before others have copies of what it leads.
    lacks_copies: AtomicBool,
    is_stopping: AtomicBool,
}

impl MembershipService {
    /// A node without a cluster that was told to form one with `peers`.
    pub(crate) fn new(boot: u64, peers: Vec<String>, dialer: Dialer) -> Self {
        let started = Instant::now();
        Self { boot, started, peers, dialer, identity: Arc::default(), membership: Arc::default() }
    }

    /// The node belongs to a cluster. Only the first one counts: a node never changes it.
    pub(crate) fn set_identity(&self, identity: NodeIdentity) {
        self.identity.set(identity).ok();
    }

    /// The node takes others in from now on, and tells what it has.
    pub(crate) fn accept_nodes(&self, status: NodeStatus, disk_latency: DiskLatency) {
        let (level, lacks_copies) = (AtomicU32::new(level::NEWEST), AtomicBool::new(true));
        let membership = Membership {
            status,
            deletes: OnceLock::new(),
            disk_latency,
            level,
            lacks_copies,
            is_stopping: AtomicBool::new(false),
        };
        self.membership.set(membership).ok();
    }

    /// The node answers calls about deletes from now on.
    pub(crate) fn accept_deletes(&self, deletes: &Arc<DeleteControl>) {
        if let Some(membership) = self.membership.get() {
            membership.deletes.set(Arc::downgrade(deletes)).ok();
        }
    }

    /// The node tells whether it lacks copies of what it leads, and takes no writes therefore.
    pub(crate) fn set_lacks_copies(&self, lacks_copies: bool) {
        if let Some(membership) = self.membership.get() {
            membership.lacks_copies.store(lacks_copies, Ordering::Relaxed);
        }
    }

    /// Reports the node as inactive from now on, so that no split waits for it.
    pub(crate) fn set_stopping(&self) {
        if let Some(membership) = self.membership.get() {
            membership.is_stopping.store(true, Ordering::Relaxed);
        }
    }

    /// The node tells this level from now on, as one of another version would.
    #[cfg(test)]
    pub(crate) fn set_level(&self, level: u32) {
        let membership = self.membership.get().expect("the node has started");
        membership.level.store(level, Ordering::Relaxed);
    }

    /// The service, ready to be mounted.
    pub(crate) fn server(&self) -> MetaServer<Self> {
        MetaServer::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn membership(&self) -> Result<(&NodeIdentity, &Membership), Status> {
        let membership = self.identity.get().zip(self.membership.get());
        membership.ok_or_else(|| Status::unavailable("this node has no cluster yet"))
    }

    /// As [`MembershipService::membership`], for a caller who says that it belongs to `cluster`.
    fn membership_in(&self, cluster: &[u8]) -> Result<&Membership, Status> {
        let (identity, membership) = self.membership()?;
        if *cluster == *identity.cluster.as_bytes() {
            return Ok(membership);
        }
        let text = "this node belongs to another cluster";
        Err(grpc::status(&Failure::new(FailureKind::Invalid, "err-varve-foreign-cluster", text)))
    }

    /// Makes the calls that `request` asks for, and adds their results to `answer`.
    async fn run_requested_probes(&self, request: HelloRequest, answer: &mut HelloAnswer) {
        let Some(Membership { status, disk_latency, .. }) = self.membership.get() else { return };
        let are_active = async |nodes: &[u64]| {
            watchdog::probe(nodes, &HelloRequest::default(), &status.meta.transport).await.is_some()
        };
        answer.misses_split_peer = !are_active(&request.split_peers).await;
        if let Some(id) = request.split_partition {
            answer.split_progress = watchdog::progress(PartitionId(id), status, disk_latency);
        }
        if let Some(node) = request.probed_node {
            let topology = status.meta.fitness.topology().current();
            let speed = Prober { topology: &topology, dialer: &self.dialer }.speed(node);
            let (speed, is_active) = join(speed, timeout(PROBE_TIMEOUT, are_active(&[node]))).await;
            answer.set_probe(speed);
            answer.is_probed_node_active = is_active == Ok(true);
        }
    }

    /// Refuses a node that is not where it says: whoever has that address is declared lost when it joins, and may be
    /// a member whose flags were copied.
    async fn check_address(&self, address: &str, boot: u64) -> Result<(), Status> {
        let channel = self.dialer.channel(address);
        let channel = channel.map_err(|error| {
            not_taken_in(format!("{error}; check the --cluster.advertise-address of this node"))
        })?;
        match hello(channel, ADDRESS_TIMEOUT).await {
            Some(answer) if answer.cluster.is_empty() && [0, answer.boot].contains(&boot) => Ok(()),
            Some(_) => Err(not_taken_in(format!(
                "another node responds at {address}; give this one a unique address with --cluster.advertise-address"
            ))),
            None => Err(not_taken_in(format!(
                "no response from {address}, the address that this node advertises to other nodes; check its \
                 --cluster.advertise-address"
            ))),
        }
    }
}

#[async_trait]
impl Meta for MembershipService {
    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloAnswer>, Status> {
        let request = request.into_inner();
        let mut answer = HelloAnswer {
            boot: self.boot,
            peers: self.peers.clone(),
            level: level::NEWEST,
            padding: request.padding.clone(),
            uptime_ms: millis(self.started.elapsed()).unsigned_abs(),
            ..HelloAnswer::default()
        };
        if let Some(NodeIdentity { cluster, node }) = self.identity.get() {
            answer.cluster = cluster.as_bytes().to_vec().into();
            answer.node = *node;
            answer.is_inactive =
                self.membership.get().is_none_or(|it| it.is_stopping.load(Ordering::Relaxed));
            Box::pin(self.run_requested_probes(request, &mut answer)).await;
        }
        Ok(Response::new(answer))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinAnswer>, Status> {
        let (identity, Membership { status: NodeStatus { meta, .. }, .. }) = self.membership()?;
        let JoinRequest { ident, address, zone, level, boot } = request.into_inner();
        let ident = (*ident).try_into();
        let ident = ident.map_err(|_| malformed("the ident is not 16 bytes".to_owned()))?;
        let (node, cluster) = (level.max(level::FIRST), meta.group.machine().table().level);
        if node < cluster {
            return Err(not_taken_in(TooOld { node, cluster }.to_string()));
        }
        self.check_address(&address, boot).await?;
        // Should the cluster's level have risen since, this is without effect, and the node asks again.
        let command = MetaCommand::Enrol { ident, address: address.clone(), zone, level: cluster };
        match meta.execute(&command).await {
            Ok(MetaReply::Enrolled { node, replica }) => {
                info!(node, address, "node is joining the cluster");
                let action = format!("join the cluster as node {node}");
                audit::record(&AuditRecord::internal(&address, action, Ok(())));
                let cluster = identity.cluster.as_bytes().to_vec().into();
                Ok(Response::new(JoinAnswer { cluster, node, replica }))
            }
            Ok(_) => {
                Err(Status::unavailable("the cluster's feature level has changed; please retry"))
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn execute(
        &self,
        request: Request<ExecuteRequest>,
    ) -> Result<Response<ExecuteAnswer>, Status> {
        let ExecuteRequest { cluster, command, node } = request.into_inner();
        let meta = &self.membership_in(&cluster)?.status.meta;
        if !meta.group.leads() {
            return Err(Status::unavailable("this node no longer leads the meta group"));
        }
        if meta.group.machine().with_table(|table| table.is_lost(node)) {
            return Err(Status::unavailable(format!("node {node} was removed from the cluster")));
        }
        // In the log it would be an entry that this replica skips, and others may not.
        let read = MetaCommand::decode(&command);
        read.map_err(|error| malformed(format!("the command cannot be read: {error}")))?;
        let reply = meta.group.execute(command).await;
        let reply = reply.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(reply.into()))
    }

    async fn report(
        &self,
        request: Request<ReportRequest>,
    ) -> Result<Response<ReportAnswer>, Status> {
        let ReportRequest {
            cluster,
            caller,
            is_brief,
            retention,
            digest,
            known_version,
            load,
            median_key_of,
            tenant_counts,
            recent_samples_ms,
        } = request.into_inner();
        let membership = self.membership_in(&cluster)?;
        let (status, node) = (&membership.status, caller.as_ref().map(|it| it.node));
        let health = status.health.answer(&status.meta, caller, &self.dialer);
        let node = node.filter(|_| !health.has_forgotten_caller);
        if let Some(node) = node {
            status.hear_retention(node, &retention);
            status.hear_recent_samples(&recent_samples_ms);
        }
        let (shared_version, shared) = match node.zip(digest) {
            Some((node, digest)) => status.share_reports(node, digest, known_version).await,
            None => (0, Vec::new()),
        };
        if let Some((node, load)) = node.zip(load).filter(|_| shared_version != 0) {
            status.note_load(node, load);
        }
        let tenant_totals =
            if shared_version == 0 { Vec::new() } else { status.sum_tenants(&tenant_counts) };
        let (latency, now) = (&membership.disk_latency, Instant::now());
        let slow_sync_ms = latency.is_only_slow(now).then(|| latency.sync_time().as_millis());
        let level = membership.level.load(Ordering::Relaxed);
        let lacks_copies = membership.lacks_copies.load(Ordering::Relaxed);
        let answer = ReportAnswer {
            has_slow_disk: latency.should_not_lead(now),
            slow_sync_ms: slow_sync_ms.map_or(0, |ms| u32::try_from(ms).unwrap_or(u32::MAX).max(1)),
            level,
            lacks_copies,
            clock_ms: status.meta.clock.now_ms(),
            health: Some(health),
            shared_version,
            shared,
            tenant_totals,
            recent_samples_ms: status.recent_samples_ms(),
            making_room: if shared_version == 0 { Vec::new() } else { status.making_room() },
            median_key: median_key_of.and_then(|id| status.own_median_key(PartitionId(id))),
            ..status.report(is_brief, status.report_of_sources())
        };
        Ok(Response::new(ReportAnswer { digest: overview::digest(&answer), ..answer }))
    }

    async fn overview(
        &self,
        request: Request<OverviewRequest>,
    ) -> Result<Response<OverviewAnswer>, Status> {
        let OverviewRequest { cluster, process, problems, accepts_recent, link_faults } =
            request.into_inner();
        let Membership { status, .. } = self.membership_in(&cluster)?;
        status.health.others.note(&process, &problems);
        status.meta.fitness.relay(&link_faults);
        let overview = match status.recent.get().filter(|_| accepts_recent) {
            Some(recent) => recent,
            None => Arc::new(status.overview().await),
        };
        let json = serde_json::to_vec(&*overview).expect("numbers and texts are always JSON");
        Ok(Response::new(OverviewAnswer { json: json.into() }))
    }

    async fn announce_merge(
        &self,
        request: Request<AnnounceMergeRequest>,
    ) -> Result<Response<AnnounceMergeAnswer>, Status> {
        let AnnounceMergeRequest { cluster, merge, is_relayed } = request.into_inner();
        let Membership { status, .. } = self.membership_in(&cluster)?;
        let mut answer = AnnounceMergeAnswer::default();
        if is_relayed {
            answer.partitions = status.announce_here(merge);
        } else {
            let announced = status.announce_merge(merge).await;
            answer.is_received = announced.map_err(|failure| grpc::status(&failure))?;
        }
        Ok(Response::new(answer))
    }

    async fn deletes(
        &self,
        request: Request<DeletesRequest>,
    ) -> Result<Response<DeletesAnswer>, Status> {
        let request = request.into_inner();
        let control = self.membership_in(&request.cluster)?.deletes.get().and_then(Weak::upgrade);
        let response = deletes::rpc::serve(control.as_deref(), request).await;
        response.map(Response::new).map_err(|failure| grpc::status(&failure))
    }

    async fn delete_progress(
        &self,
        request: Request<DeleteProgressRequest>,
    ) -> Result<Response<DeleteProgressAnswer>, Status> {
        let DeleteProgressRequest { cluster, version } = request.into_inner();
        let control = self.membership_in(&cluster)?.deletes.get().and_then(Weak::upgrade);
        let progress = control.map(|control| deletes::rpc::progress(&control, version));
        Ok(Response::new(progress.unwrap_or_default()))
    }
}

fn not_taken_in(text: String) -> Status {
    grpc::status(&Failure::new(FailureKind::Execution, "err-varve-not-taken-in", text))
}

fn malformed(text: String) -> Status {
    grpc::status(&Failure::new(FailureKind::Invalid, "err-varve-malformed-call", text))
}
