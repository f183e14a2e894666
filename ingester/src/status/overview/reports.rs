//! What nodes report about themselves, and how they are asked for it.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

use bytes::Bytes;
use consensus::Transport;
use futures::future::join_all;
use proto::meta::meta_client::MetaClient;
use proto::meta::{Digest, ReplicaReport, ReportAnswer, ReportRequest};
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::meta::table::Table;
use crate::partitions::{ArchiveProgress, LocalPartition};
use crate::status::NodeStatus;

/// How long a node may take to say what it has; one that takes longer counts as silent.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// What this node says of one of its replicas.
fn report(local: &LocalPartition) -> ReplicaReport {
    let replica = local.group.id().replica;
    let (digest, stats) = (local.group.machine().last_digest(), local.group.machine().stats());
    let ArchiveProgress { closed_before_ms, left_ms } = ArchiveProgress::of(local);
    let ownership = local.group.machine().ownership();
    let is_whole = ownership.split.is_none() && ownership.foreign_from_page.is_none();
    let epoch = is_whole.then_some(ownership.epoch);
    let busy = local.busy.read(local.group.take_apply_time(), epoch, Instant::now());
    let newest_ms = local.group.machine().extent().newest_ms;
    ReplicaReport {
        partition: local.id.0,
        replica,
        leads: local.group.leads(),
        votes: local.group.is_voter(),
        applied: local.group.applied_index(),
        series: stats.series,
        digest: digest.map(|head::StateDigest { index, hash }| Digest { index, hash }),
        sealed_bytes: stats.sealed_bytes,
        arrived_bytes: local.group.received_bytes(),
        lagging: local.group.lagging(),
        stragglers: local.group.stragglers(),
        reverted: local.group.reverted(),
        closed_before_ms,
        left_ms,
        lacks_quorum: local.group.leads() && !local.group.has_quorum(),
        unreachable: local.group.unreachable_voters(),
        active_series: local.group.machine().active_series(),
        apply_millicores: busy.apply_millicores,
        scan_millicores: busy.scan_millicores,
        measured_epoch: busy.measured_epoch,
        newest_ms: (newest_ms != i64::MIN).then_some(newest_ms),
    }
}

/// What this node says of its `replicas`. A brief report only says which of them lead, and whom these reach.
pub(crate) fn report_all(replicas: &[LocalPartition], is_brief: bool) -> Vec<ReplicaReport> {
    if !is_brief {
        return replicas.iter().map(report).collect();
    }
    let brief = |local: &LocalPartition| ReplicaReport {
        partition: local.id.0,
        replica: local.group.id().replica,
        leads: true,
        lacks_quorum: !local.group.has_quorum(),
        unreachable: local.group.unreachable_voters(),
        ..ReplicaReport::default()
    };
    replicas.iter().filter(|local| local.group.leads()).map(brief).collect()
}

/// The reports of all nodes that answer, by node.
pub(super) async fn ask_all(status: &NodeStatus, is_brief: bool) -> BTreeMap<u64, ReportAnswer> {
    let (meta, node) = (&status.meta, status.health.node);
    let machine = meta.group.machine();
    let ids = |table: &Table| table.nodes.iter().map(|other| other.id).collect::<Vec<_>>();
    let mut others = machine.with_table(ids);
    others.retain(|other| *other != node);
    let of_sources = status.report_of_sources();
    let mut reports = ask_each(status, &others, is_brief, of_sources.retention.clone()).await;
    machine.with_table(|table| status.health.note_if_forgotten(table, reports.values()));
    reports.insert(node, own_report(status, is_brief, of_sources));
    reports
}

/// The report of this node, with its health and its digest.
pub(super) fn own_report(
    status: &NodeStatus,
    is_brief: bool,
    of_sources: ReportAnswer,
) -> ReportAnswer {
    let health = Some(status.health.report(&status.meta));
    let own = ReportAnswer { health, ..status.report(is_brief, of_sources) };
    ReportAnswer { digest: digest(&own), ..own }
}

/// A hash of what in a node's report decides the health of the cluster, the same for a brief report as for a full one. It
/// may differ between versions of Varve, so only digests from the same process are compared.
pub(crate) fn digest(report: &ReportAnswer) -> u64 {
    let led = report.replicas.iter().filter(|it| it.leads);
    let led: Vec<_> = led.map(|it| (it.partition, it.lacks_quorum, &it.unreachable)).collect();
    // Messages with a list of messages do not implement `Hash`.
    hash(&(report.level, &report.version, format!("{:?}", report.health), led))
}

pub(super) fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// The reports of those of `nodes` that answer. The request carries this node's `retention`.
pub(crate) async fn ask_each(
    status: &NodeStatus,
    nodes: &[u64],
    is_brief: bool,
    retention: Bytes,
) -> BTreeMap<u64, ReportAnswer> {
    let transport = &status.meta.transport;
    let request = &ReportRequest { is_brief, retention, ..status.health.request(transport) };
    let answers = nodes.iter().copied().map(|node| async move {
        let answer = ask_at(transport.channel(node).ok()?, request.clone()).await?;
        // Another node may have taken its address.
        let is_it = answer.health.as_ref().is_none_or(|health| health.node == node);
        status.hear_recent_samples(&answer.recent_samples_ms);
        is_it.then_some((node, answer))
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// What a node says of itself; `None` if it does not answer in time.
pub(crate) async fn ask(transport: &Transport, node: u64) -> Option<ReportAnswer> {
    ask_at(transport.channel(node).ok()?, request(transport, false)).await
}

/// As [`ask`], for a caller that does not need the state of the replicas.
pub(crate) async fn ask_briefly(transport: &Transport, node: u64) -> Option<ReportAnswer> {
    ask_at(transport.channel(node).ok()?, request(transport, true)).await
}

/// As [`ask`], for the node at the other end of `channel`.
pub(crate) async fn ask_at(channel: Channel, request: ReportRequest) -> Option<ReportAnswer> {
    let mut client = MetaClient::new(channel);
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.report(request)).await;
    Some(answer.ok()?.ok()?.into_inner())
}

fn request(transport: &Transport, is_brief: bool) -> ReportRequest {
    ReportRequest { cluster: transport.cluster().clone(), is_brief, ..ReportRequest::default() }
}
