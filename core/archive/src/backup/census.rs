//! Counts the samples of a generation, so that a run can compare it with earlier ones.
//!
//! The logs have the counts of table files. Shipments and recovery copies are read, which also verifies their checksums.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use model::deletes::{DeleteList, DeleteState};
use model::{Clock, Failure, Tier, TimeRange};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::{Backup, OBJECTS_AT_ONCE};
use crate::copies::RecoveryCopies;
use crate::deletes::ArchiveDeletes;
use crate::error::ArchiveError;
use crate::inbox::{Inbox, ShipmentObject, ShippedRow};
use crate::merges::Merges;
use crate::tables::{SampleTables, samples_of};

/// Counts the samples of a shipped series in a time range. This crate cannot decode chunks.
pub type SampleCounter = fn(&ShippedRow, TimeRange) -> u64;

/// How much a generation has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Census {
    /// An estimate: a sample that is in transit may count twice.
    pub(super) samples: u64,
    /// How many things the cluster could not provide.
    pub(super) missing: usize,
    /// Whether `samples` may include some that a purge was about to remove.
    #[serde(rename = "purging")]
    pub(super) is_purging: bool,
}

impl Census {
    /// Smaller changes are normal, since retention and compactions remove whole days.
    pub(super) const fn has_far_fewer_samples_than(&self, earlier: &Self) -> bool {
        earlier.samples > 0 && self.samples <= earlier.samples / 2
    }

    /// Whether this generation makes an earlier one dispensable.
    pub(super) const fn supersedes(&self, earlier: &Self) -> bool {
        let is_worse =
            self.has_far_fewer_samples_than(earlier) || (self.missing > 0 && earlier.missing == 0);
        earlier.is_purging || !(is_worse || self.is_purging)
    }
}

impl Backup {
    /// Its census without `missing`, and the shipments and recovery copies that cannot be read.
    pub(super) async fn count(
        &self,
        counter: Option<SampleCounter>,
        clock: &Arc<dyn Clock>,
    ) -> Result<(Census, Vec<Path>), Failure> {
        let archive = self.archive();
        let deletes = ArchiveDeletes::new(archive.clone()).newest().await?;
        let archived = Merges::new(archive.clone()).newest().await?.unwrap_or_default().archived;
        let (inbox, mut objects) = (Inbox::new(archive.clone()), Vec::new());
        for object in inbox.list().await? {
            let day = object.shipment.day;
            let range = TimeRange::new(day.previous().end_ms().saturating_add(1), day.end_ms());
            objects.push((object, range));
        }
        // Each copy repeats open chunks, so only its new samples count.
        let copies = RecoveryCopies::new(archive).inventory().await?.objects;
        objects.extend(copies.iter().map(|it| (it.as_shipment(), it.copy.gap().range())));
        let mut counts = Vec::new();
        for (object, range) in &objects {
            let counter = counter.filter(|_| object.shipment.day > archived);
            counts.push(count_shipped(&inbox, object, *range, &deletes, counter));
        }
        let counts: Vec<_> = stream::iter(counts).buffered(OBJECTS_AT_ONCE).collect().await;
        let (mut samples, mut damaged) = (self.archived_samples(clock).await?, Vec::new());
        for ((object, _), count) in objects.iter().zip(counts) {
            match count {
                Ok(count) => samples += count,
                Err(error) if error.is_damage() || error.is_missing() => {
                    damaged.push(object.path.clone());
                }
                Err(error) => return Err(error.into()),
            }
        }
        let is_purging = deletes.deletes.iter().any(|it| it.state == DeleteState::Purging);
        Ok((Census { samples, missing: 0, is_purging }, damaged))
    }

    /// The census in its manifest. Version 0.3.0 and snapshots store none.
    pub(super) async fn census(
        &self,
        counter: Option<SampleCounter>,
        clock: &Arc<dyn Clock>,
    ) -> Result<Census, Failure> {
        if let Some(census) = self.manifest.census {
            return Ok(census);
        }
        let (census, damaged) = Box::pin(self.count(counter, clock)).await?;
        Ok(Census { missing: Box::pin(self.missing(clock)).await?.len() + damaged.len(), ..census })
    }

    /// Of each tenant and kind of samples, the tier that has the most counts.
    async fn archived_samples(&self, clock: &Arc<dyn Clock>) -> Result<u64, Failure> {
        let (tables, mut samples) = (SampleTables::new(self.archive(), Arc::clone(clock)), 0);
        for tenant in tables.tenants().await? {
            let mut counts: Vec<u64> = Vec::new();
            for table in tables.of_tenant(&tenant) {
                let snapshot = table.snapshot().await?;
                let files = snapshot.iter().flat_map(|snapshot| snapshot.files());
                counts.push(files.filter_map(|file| samples_of(file)).sum());
            }
            samples += counts.chunks(Tier::ALL.len()).filter_map(|it| it.iter().max()).sum::<u64>();
        }
        Ok(samples)
    }
}

/// Reads all of an object, and counts its samples in `range` that no purge covers.
async fn count_shipped(
    inbox: &Inbox,
    object: &ShipmentObject,
    range: TimeRange,
    deletes: &DeleteList,
    counter: Option<SampleCounter>,
) -> Result<u64, ArchiveError> {
    let (file, mut samples) = (inbox.open(object).await?, 0);
    for tenant in file.tenants() {
        let purged = deletes.for_shipment(tenant, file.deletes_version());
        let mut rows = file.series(tenant)?;
        while let Some(row) = rows.next().await? {
            let Some(count) = counter else { continue };
            let parts = purged.ranges(&row.labels).remaining(range);
            samples += parts.into_iter().map(|part| count(&row, part)).sum::<u64>();
        }
    }
    Ok(samples)
}
