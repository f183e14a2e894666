//! Erases what still has the samples of a delete that has ended: replaced files, uploads, shipments and recovery copies.
//!
//! Shipments and copies are rewritten instead of deleted, since they may be the only copy of their other samples.

use archive::ArchiveError;
use archive::copies::{CopyObject, RecoveryCopies};
use archive::gaps::ArchiveGap;
use archive::inbox::{ShipmentObject, ShippedRow};
use bytes::Bytes;
use head::ShippedChunks;
use model::deletes::Delete;
use model::{Failure, FailureKind, TenantId};
use tracing::info;

use super::days_of;
use crate::archive::Archive;
use crate::history::History;

pub(super) async fn erase(
    archive: &Archive,
    history: &History,
    delete: &Delete,
) -> Result<(), Failure> {
    let Some(request) = archive.deletes.erase_request(delete.id).await? else { return Ok(()) };
    // A table that has lost commits may still use the replaced files, and newer files would be erased as uncommitted.
    let expected = history.tables_of(&delete.tenant);
    let gaps = Box::pin(archive.gaps.of_tables(&delete.tenant, &expected)).await?;
    ArchiveGap::failure(&gaps).map_or(Ok(()), Err)?;
    for table in archive.tables.of_tenant(&delete.tenant) {
        Box::pin(table.erase(request.ended_ms)).await?;
    }
    archive.imports.erase(&delete.tenant, request.ended_ms).await?;
    let copies = RecoveryCopies::new(archive.store.clone()).inventory().await?.objects;
    let mut objects = archive.inbox.list().await?;
    objects.extend(copies.iter().map(CopyObject::as_shipment));
    for object in objects.iter().filter(|object| is_near(object, delete)) {
        // Others delete objects that are no longer needed.
        if let Err(error) = Box::pin(erase_in(archive, history, delete, object)).await
            && !error.is_missing()
        {
            return Err(error.into());
        }
    }
    for object in archive.inbox.list_damaged().await?.iter().filter(|it| is_near(it, delete)) {
        let is_affected = is_affected(archive, delete, object).await;
        if is_affected.or_else(|error| if error.is_damage() { Ok(true) } else { Err(error) })? {
            let text = format!(
                "{} of the archive is damaged, and may contain deleted samples; remove it",
                object.path
            );
            return Err(Failure::new(FailureKind::Corrupt, "err-varve-archive-file-damaged", text));
        }
    }
    archive.deletes.set_erased(delete.id).await?;
    info!(tenant = %delete.tenant, delete = delete.id, "erased a delete from the archive");
    Ok(())
}

/// A chunk that begins at midnight is in the objects of both days.
fn is_near(object: &ShipmentObject, delete: &Delete) -> bool {
    let (days, day) = (days_of(delete), object.shipment.day);
    days.start().previous() <= day && day.previous() <= *days.end()
}

async fn is_affected(
    archive: &Archive,
    delete: &Delete,
    object: &ShipmentObject,
) -> Result<bool, ArchiveError> {
    let file = archive.inbox.open(object).await?;
    Ok(Some(file.deletes_version()) < delete.heads_clean_version
        && file.has_series(&delete.tenant, |labels| delete.matches(labels)).await?)
}

async fn erase_in(
    archive: &Archive,
    history: &History,
    delete: &Delete,
    object: &ShipmentObject,
) -> Result<(), ArchiveError> {
    if !is_affected(archive, delete, object).await? {
        return Ok(());
    }
    if history.merge_of(object).is_some() && !history.is_set_aside(object.shipment.day) {
        return archive.inbox.delete(object).await;
    }
    let mut decoder = ShippedChunks::default();
    let change = |tenant: &TenantId, row: &mut ShippedRow| {
        if *tenant == delete.tenant && delete.matches(&row.labels) {
            let mut rest = Vec::new();
            for chunk in &row.chunks {
                rest.extend(
                    decoder
                        .without(row.series, chunk, delete.range)
                        .map_err(|error| error.to_string())?,
                );
            }
            row.chunks = rest.into_iter().map(Bytes::from).collect();
        }
        Ok(())
    };
    archive.inbox.rewrite(object, change).await
}
