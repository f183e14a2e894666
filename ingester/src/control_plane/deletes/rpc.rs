//! Both sides of the calls `Deletes` and `DeleteProgress`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::grpc;
use cluster::deletes::{DeleteAction, DeleteReceipts, DeleteRegistry};
use cluster_archive::ClusterObserver as _;
use model::deletes::{Delete, DeleteList, DeleteState, PurgeCounts};
use model::failure::FailureCause;
use model::{Failure, FailureKind, TenantId};
use proto::meta::deletes_request::Action;
use proto::meta::meta_client::MetaClient;
use proto::meta::{
    DeleteProgressAnswer, DeleteProgressRequest, DeletesAnswer, DeletesRequest, PartitionDeletes,
    PurgedDelete,
};
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;

use super::requests::{self, PHASE_TIMEOUT, pause};
use super::{DeleteControl, unavailable};
use crate::control_plane::observer::Observer;
use crate::meta::access::MetaAccess;

/// A node that takes longer confirms nothing.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than both phases of a request.
const CALL_TIMEOUT: Duration = Duration::from_secs(2 * PHASE_TIMEOUT.as_secs() + 2);
/// The progress of a full list in a thousand partitions.
const PROGRESS_BYTES_MAX: usize = 64 << 20;

#[async_trait]
impl DeleteRegistry for DeleteControl {
    async fn perform(
        &self,
        tenant: &TenantId,
        action: DeleteAction,
    ) -> Result<DeleteReceipts, Failure> {
        let began = Instant::now();
        loop {
            let result = on_leader(self, tenant, &action).await;
            if !is_unavailable(&result) || !pause(began, PHASE_TIMEOUT).await {
                return result;
            }
        }
    }
}

#[async_trait]
impl DeleteRegistry for Observer {
    async fn perform(
        &self,
        tenant: &TenantId,
        action: DeleteAction,
    ) -> Result<DeleteReceipts, Failure> {
        let cluster = Bytes::copy_from_slice(&self.topology().current().cluster);
        let (request, began) = (request_of(cluster, tenant, &action), Instant::now());
        let mut result = Err(unavailable("no node of the cluster is known"));
        for channel in self.channels().into_iter().cycle() {
            result = call(channel, request.clone()).await;
            if !is_unavailable(&result) || !pause(began, PHASE_TIMEOUT).await {
                break;
            }
        }
        result
    }
}

fn is_unavailable(result: &Result<DeleteReceipts, Failure>) -> bool {
    result.as_ref().is_err_and(|failure| failure.is(FailureCause::DeleteUnavailable))
}

/// One attempt, on whichever node leads the meta group.
async fn on_leader(
    control: &DeleteControl,
    tenant: &TenantId,
    action: &DeleteAction,
) -> Result<DeleteReceipts, Failure> {
    let meta = &control.node.meta;
    if meta.group.leads() {
        return requests::perform(control, tenant, action).await;
    }
    let leader = meta.group.leader_node().ok_or_else(no_leader)?;
    let channel = meta.transport.channel(leader).map_err(|error| unavailable(error.to_string()))?;
    let request = request_of(meta.transport.cluster().clone(), tenant, action);
    call(channel, DeletesRequest { is_relayed: true, ..request }).await
}

fn request_of(cluster: Bytes, tenant: &TenantId, action: &DeleteAction) -> DeletesRequest {
    let action = match action {
        DeleteAction::List => Action::List(true),
        DeleteAction::Add(delete) => Action::Add(encode(vec![Arc::clone(delete)])),
        DeleteAction::Undo(id) => Action::Undo(*id),
        DeleteAction::Purge(id) => Action::Purge(*id),
        DeleteAction::PurgeAll => Action::PurgeAll(true),
    };
    DeletesRequest { cluster, tenant: tenant.to_string(), is_relayed: false, action: Some(action) }
}

async fn call(channel: Channel, request: DeletesRequest) -> Result<DeleteReceipts, Failure> {
    let mut client = MetaClient::new(channel);
    let response = timeout(CALL_TIMEOUT, client.deletes(grpc::traced(request)))
        .await
        .map_err(|_| no_leader())?;
    let response = response.map_err(|status| match grpc::failure(&status) {
        Some(failure) => failure,
        None if status.code() == tonic::Code::Unimplemented => {
            let text = "a node runs a version without deletes; upgrade all nodes first";
            Failure::new(FailureKind::Invalid, "err-varve-order-refused", text)
        }
        None => unavailable(format!("the request to another node failed: {}", status.message())),
    });
    let DeletesAnswer { list, waiting_for } = response?.into_inner();
    Ok(DeleteReceipts { deletes: decode(&list)?, waiting_for: waiting_for.into_iter().collect() })
}

/// Serves `Deletes`. A node that is starting has no `control` yet.
pub(crate) async fn serve(
    control: Option<&DeleteControl>,
    request: DeletesRequest,
) -> Result<DeletesAnswer, Failure> {
    let tenant = TenantId::new(&request.tenant).map_err(|_| malformed())?;
    let action = match request.action.ok_or_else(malformed)? {
        Action::List(_) => DeleteAction::List,
        Action::Add(list) => DeleteAction::Add(decode(&list)?.pop().ok_or_else(malformed)?),
        Action::Undo(id) => DeleteAction::Undo(id),
        Action::Purge(id) => DeleteAction::Purge(id),
        Action::PurgeAll(_) => DeleteAction::PurgeAll,
    };
    let control = control
        .filter(|it| !request.is_relayed || it.node.meta.group.leads())
        .ok_or_else(no_leader)?;
    let DeleteReceipts { deletes, waiting_for } = on_leader(control, &tenant, &action).await?;
    Ok(DeletesAnswer { list: encode(deletes), waiting_for: waiting_for.into_iter().collect() })
}

/// Serves `DeleteProgress` for a caller whose list has `version`.
pub(crate) fn progress(
    DeleteControl { node, .. }: &DeleteControl,
    version: u64,
) -> DeleteProgressAnswer {
    let (mut response, mut newest) = (DeleteProgressAnswer::default(), version);
    response.erased_version = node.erased_deletes_version();
    for local in node.partitions.led() {
        let head = local.group.machine();
        let list = head.deletes();
        // A new partition copies this one only up to the start of the split, so it may lack the list.
        if head.ownership().split.is_some() {
            continue;
        }
        if list.version > newest {
            (newest, response.newer_list) = (list.version, list.encode().into());
        }
        let wanted = list
            .deletes
            .iter()
            .filter(|it| matches!(it.state, DeleteState::Purging | DeleteState::Ended));
        let purged = wanted.filter_map(|delete| {
            let PurgeCounts { series, samples } = head.purged(delete.id)?;
            Some(PurgedDelete { id: delete.id, series, samples })
        });
        let (partition, purged) = (local.id.0, purged.collect());
        response.partitions.push(PartitionDeletes { partition, version: list.version, purged });
    }
    response
}

pub(super) async fn progress_of(
    meta: &MetaAccess,
    node: u64,
    version: u64,
) -> Option<DeleteProgressAnswer> {
    let channel = meta.transport.channel(node).ok()?;
    let mut client = MetaClient::new(channel).max_decoding_message_size(PROGRESS_BYTES_MAX);
    let request = DeleteProgressRequest { cluster: meta.transport.cluster().clone(), version };
    Some(timeout(PROGRESS_TIMEOUT, client.delete_progress(request)).await.ok()?.ok()?.into_inner())
}

fn encode(deletes: Vec<Arc<Delete>>) -> Bytes {
    DeleteList { deletes, ..DeleteList::default() }.encode().into()
}

fn decode(bytes: &[u8]) -> Result<Vec<Arc<Delete>>, Failure> {
    DeleteList::decode(bytes).map(|list| list.deletes).map_err(|_| malformed())
}

fn no_leader() -> Failure {
    unavailable("no leader of the meta group responds; check `varve cluster status`")
}

fn malformed() -> Failure {
    Failure::new(
        FailureKind::Invalid,
        "err-varve-malformed-call",
        "a message about deletes cannot be read",
    )
}
