//! Counts the samples of a generation, so that a run can compare it with earlier ones.
//!
//! The logs have the counts of table files. Shipments and recovery copies are read, which also verifies their checksums.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use model::closed_days::Closing;
use model::deletes::{DeleteList, DeleteState};
use model::{Clock, Day, Failure, Tier, TimeRange};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::{Backup, OBJECTS_AT_ONCE};
use crate::copies::RecoveryCopies;
use crate::deletes::ArchiveDeletes;
use crate::error::ArchiveError;
use crate::hand_over::Merged;
use crate::hand_over::{PartitionLog, Shipment};
use crate::inbox::{Inbox, ShipmentObject, ShippedRow};
use crate::merges::{FINISHED_MAX, Merges};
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

/// The samples that tables or shipments have. The objects that they came from are deleted only later, and must not count again.
#[derive(Debug, Default)]
struct Counted {
    closes: BTreeMap<(PartitionLog, Day), Vec<Closing>>,
    recovered: BTreeSet<Path>,
}

impl Counted {
    /// What the recent merges have taken.
    async fn by_merges(merges: &Merges) -> Result<Self, Failure> {
        let newest = merges.newest().await?.map_or(0, |it| it.number);
        let recent = Box::pin(merges.finished_after(newest.saturating_sub(FINISHED_MAX))).await;
        let mut counted = Self::default();
        // A damaged older record must not prevent a backup.
        for merge in recent.unwrap_or_default() {
            let Merged::Day { day, received, recovered } = merge.merged else { continue };
            for (log, span) in received {
                counted.add((log, day), span.to);
            }
            counted.recovered.extend(recovered);
        }
        Ok(counted)
    }

    fn add(&mut self, of: (PartitionLog, Day), to: Closing) {
        self.closes.entry(of).or_default().push(to);
    }

    /// Whether a restore has merged the object, or a close of its log and day `covers` it.
    fn has(&self, path: &Path, of: (PartitionLog, Day), covers: impl Fn(Closing) -> bool) -> bool {
        self.recovered.contains(path)
            || self.closes.get(&of).is_some_and(|closes| closes.iter().copied().any(covers))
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
        let inbox = Inbox::new(archive.clone());
        let (shipments, mut objects) = (inbox.list().await?, Vec::new());
        let mut counted = Counted::by_merges(&Merges::new(archive.clone())).await?;
        for object in &shipments {
            let Shipment { log, day, span, .. } = object.shipment;
            let range = day.range();
            let is_new = !counted.has(&object.path, (log, day), |to| span.to <= to);
            objects.push((object.clone(), range, is_new));
        }
        for ShipmentObject { shipment, .. } in &shipments {
            counted.add((shipment.log, shipment.day), shipment.span.to);
        }
        // Each copy repeats open chunks, so only its new samples count.
        for object in RecoveryCopies::new(archive).inventory().await?.objects {
            let copy = &object.copy;
            let covers = |to: Closing| copy.to <= to.entry && copy.newest_ms < to.before_ms;
            let is_new = !counted.has(&object.path, (copy.log, copy.day), covers);
            objects.push((object.as_shipment(), copy.gap().range(), is_new));
        }
        let mut counts = Vec::new();
        for (object, range, is_new) in &objects {
            let counter = counter.filter(|_| *is_new);
            counts.push(count_shipped(&inbox, object, *range, &deletes, counter));
        }
        let counts: Vec<_> = stream::iter(counts).buffered(OBJECTS_AT_ONCE).collect().await;
        let (mut samples, mut damaged) = (self.archived_samples(clock).await?, Vec::new());
        for ((object, ..), count) in objects.iter().zip(counts) {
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
