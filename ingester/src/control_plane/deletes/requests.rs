//! What the leader of the meta group does with a user's request.

use std::sync::Arc;
use std::time::Duration;

use cluster::deletes::{DeleteAction, DeleteReceipts};
use model::deletes::{Delete, DeleteChange, DeleteList, DeleteRefusal, DeleteState};
use model::time::millis;
use model::{Failure, FailureKind, TenantId};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::evidence::begin_level;
use super::steps::DeleteCluster as _;
use super::{DeleteControl, unavailable};

/// The time limit for recording a change, and again for confirming it.
pub(super) const PHASE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a listing waits for the confirmation of the newest list.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(10);

pub(super) async fn perform(
    control: &DeleteControl,
    tenant: &TenantId,
    action: &DeleteAction,
) -> Result<DeleteReceipts, Failure> {
    let recorded = timeout(PHASE_TIMEOUT, Box::pin(record(control, tenant, action))).await;
    let (list, ids) =
        recorded.map_err(|_| unavailable("the archive or the meta group does not respond"))??;
    match (action, ids.first()) {
        (DeleteAction::Add(_) | DeleteAction::Undo(_), Some(id)) => {
            confirm(control, list.version, PHASE_TIMEOUT).await.map_err(|reason| {
                let undo = if matches!(action, DeleteAction::Undo(_)) { "the undo of " } else { "" };
                let text = format!(
                    "{undo}delete {id} is recorded and continues without a retry, but is not in effect everywhere \
                     yet: {reason}"
                );
                Failure::new(FailureKind::Unavailable, "err-varve-delete-pending", text)
            })?;
        }
        (DeleteAction::List, Some(_)) => drop(confirm(control, list.version, LIST_TIMEOUT).await),
        _ => {}
    }
    let mut waiting_for = control.waiting_for.lock().clone();
    waiting_for.retain(|id, _| ids.contains(id));
    let deletes = ids.iter().filter_map(|id| list.get(*id));
    let deletes = deletes.map(|delete| as_confirmed(delete, control.driver.confirmed())).collect();
    Ok(DeleteReceipts { deletes, waiting_for })
}

/// Returns the list after `action`, and the ids that it is about.
async fn record(
    control: &DeleteControl,
    tenant: &TenantId,
    action: &DeleteAction,
) -> Result<(Arc<DeleteList>, Vec<u64>), Failure> {
    let meta = &control.node.meta;
    meta.group.ensure_linearizable().await.map_err(|error| unavailable(error.to_string()))?;
    if matches!(action, DeleteAction::Add(_)) {
        begin_level(control).await?;
    }
    let table = control.table();
    let own: Vec<_> = table.deletes.deletes.iter().filter(|it| it.tenant == *tenant).collect();
    let changes = match action {
        DeleteAction::List => {
            return Ok((Arc::clone(&table.deletes), own.iter().map(|it| it.id).collect()));
        }
        DeleteAction::Add(new) => {
            let grace = control.node.config.delete_grace;
            let mut delete = Delete::new(tenant.clone(), new.selectors.clone(), new.range);
            (delete.user, delete.requested_range) = (new.user.clone(), new.requested_range);
            delete.requested_ms = control.now_ms();
            delete.purge_at_ms = delete.requested_ms.saturating_add(millis(grace));
            vec![DeleteChange::Add(Arc::new(delete))]
        }
        DeleteAction::Undo(id) | DeleteAction::Purge(id) if own.iter().all(|it| it.id != *id) => {
            return Err(DeleteRefusal::NotFound(*id).into());
        }
        DeleteAction::Undo(id) => vec![DeleteChange::Undo(*id)],
        DeleteAction::Purge(id) => vec![DeleteChange::Purge(*id)],
        DeleteAction::PurgeAll => {
            let hidden = own.iter().filter(|it| it.state == DeleteState::Hidden && !it.is_held());
            hidden.map(|it| DeleteChange::Purge(it.id)).collect()
        }
    };
    control.driver.change(control, &table, &changes).await
}

/// Waits until all partitions and the archive have `version` of the list.
async fn confirm(control: &DeleteControl, version: u64, limit: Duration) -> Result<(), Failure> {
    let (driver, began) = (&control.driver, Instant::now());
    let mut reason = unavailable("the archive does not respond");
    while driver.confirmed() < version {
        let table = control.table();
        match timeout_at(began + limit, driver.confirm(control, &table)).await {
            Ok(Ok(_)) => break,
            Ok(Err(failure)) => reason = failure,
            Err(_) => {}
        }
        if !pause(began, limit).await {
            return Err(reason);
        }
    }
    Ok(())
}

/// Pauses for a fraction of the time waited so far. Returns `false` once `limit` has passed.
pub(super) async fn pause(began: Instant, limit: Duration) -> bool {
    let waited = began.elapsed();
    if waited < limit {
        sleep((waited / 8).max(PAUSE_MIN)).await;
    }
    waited < limit
}

/// Users write into the range once a receipt shows "ended", so it does only when all partitions accept that.
fn as_confirmed(delete: &Arc<Delete>, confirmed: u64) -> Arc<Delete> {
    if delete.state == DeleteState::Ended && delete.ended_version > Some(confirmed) {
        Arc::new(Delete { state: DeleteState::Purging, ended_ms: None, ..Delete::clone(delete) })
    } else {
        Arc::clone(delete)
    }
}
