//! Rewrites a shipment or a recovery copy without deleted samples.

use model::TenantId;
use object_store::path::Path;

use super::{
    ASIDE, Inbox, ShipmentFile, ShipmentObject, ShipmentWriter, ShippedRow, ShippedSeries, name,
};
use crate::copies::CopiedDay;
use crate::error::ArchiveError;

impl Inbox {
    /// Replaces an object by one whose rows have passed `change`, which fails for a damaged row. Rows without chunks are
    /// omitted. A recovery copy keeps its name, since manifests list it.
    ///
    /// # Errors
    /// When the object is damaged, or the store fails. The inbox may then have both shipments, which is harmless.
    pub async fn rewrite(
        &self,
        object: &ShipmentObject,
        mut change: impl FnMut(&TenantId, &mut ShippedRow) -> Result<(), String> + Send,
    ) -> Result<(), ArchiveError> {
        let (file, shipment) = (self.open(object).await?, object.shipment.clone());
        let writer = match CopiedDay::of(&object.path) {
            Some(_) => ShipmentWriter::new(self.store.clone(), object.path.clone(), shipment)?,
            None => self.write(shipment)?,
        };
        let mut writer = writer.with_deletes_version(file.deletes_version());
        if let Err(error) = copy_rows(&object.path, &file, &mut writer, &mut change).await {
            writer.abandon().await;
            return Err(error);
        }
        if writer.finish().await?.path != object.path {
            self.delete(object).await?;
        }
        Ok(())
    }

    /// The shipments and recovery copies that [`Inbox::put_aside`] has moved.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn list_damaged(&self) -> Result<Vec<ShipmentObject>, ArchiveError> {
        let listed = self.store.list(&Path::from(ASIDE)).await?;
        let objects = listed.into_iter().filter_map(|meta| {
            let rest = meta.location.as_ref().strip_prefix(ASIDE)?;
            let below = |top: &str| Path::parse(format!("{top}{rest}")).ok();
            let shipment = name::shipment_of(&below(name::FOLDER)?)
                .or_else(|| Some(CopiedDay::of(&below("copies")?)?.shipment()))?;
            let written_ms = meta.last_modified.timestamp_millis();
            Some(ShipmentObject { path: meta.location, bytes: meta.size, written_ms, shipment })
        });
        Ok(objects.collect())
    }
}

async fn copy_rows(
    path: &Path,
    file: &ShipmentFile,
    writer: &mut ShipmentWriter,
    change: &mut (impl FnMut(&TenantId, &mut ShippedRow) -> Result<(), String> + Send),
) -> Result<(), ArchiveError> {
    for tenant in file.tenants() {
        let mut rows = file.series(tenant)?;
        while let Some(mut row) = rows.next().await? {
            change(tenant, &mut row)
                .map_err(|reason| ArchiveError::Damaged { object: path.clone(), reason })?;
            let chunks: Vec<&[u8]> = row.chunks.iter().map(|chunk| &chunk[..]).collect();
            let (labels, series) = (&row.labels, row.series);
            // Every version that has deletes reads blocks.
            writer.push(ShippedSeries {
                tenant,
                labels,
                series,
                chunks: &chunks,
                has_blocks: true,
            })?;
            writer.upload().await?;
        }
    }
    Ok(())
}
