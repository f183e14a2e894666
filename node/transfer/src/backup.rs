//! One generation of a backup as the source of an import: a tenant's tables, inbox and recovery copies.
//!
//! Each series of a day is read from the finest tier that has it, so raw samples and rollups arrive as they were stored.

mod days;
mod probe;
mod reading;

use std::collections::BTreeMap;
use std::sync::Arc;

use archive::backup::Backup;
use archive::copies::{CopyObject, RecoveryCopies};
use archive::deletes::ArchiveDeletes;
use archive::inbox::{Inbox, ShippedRow};
use archive::tables::SampleTables;
use head::ShippedChunks;
use model::calendar::rfc3339;
use model::deletes::{DeleteList, DeleteState};
use model::{Clock, Failure, Matcher, TenantId, TimeRange};
use promql::source::SampleBlock;
use tokio::runtime::Handle;

use self::days::{BackupDays, TenantTables};
use self::probe::FirstSample;
use self::reading::DaysReader;
use crate::source::{
    ImportSource, InputError, SeriesSink, SourceFilter, SourceListing, SourceUnit,
};

/// How many purged deletes a warning names.
const NAMED_DELETES_MAX: usize = 10;

/// Some series of a backup. Consecutive days with the same files are a unit.
#[derive(Debug)]
pub struct GenerationSource {
    backup: Backup,
    tenant: TenantId,
    deletes: Arc<DeleteList>,
    /// By the id of the unit.
    units: BTreeMap<String, BackupDays>,
    /// What the backup was taken without.
    missing: Vec<String>,
    runtime: Handle,
}

impl GenerationSource {
    /// The sources for the series of `tenant` that match any of the `selectors`, to be imported in this order.
    ///
    /// An import stores a day at one resolution. So there are several only if retention has kept some of these series at a
    /// finer resolution than others.
    ///
    /// # Errors
    /// When the backup cannot be read.
    pub fn open(
        backup: &Backup,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        clock: &Arc<dyn Clock>,
        runtime: &Handle,
    ) -> Result<Vec<Self>, Failure> {
        runtime.block_on(Box::pin(async {
            let archive = backup.archive();
            let tables = SampleTables::new(archive.clone(), Arc::clone(clock));
            let tables = TenantTables::read(&tables, tenant).await?;
            let mut shipped = Inbox::new(archive.clone()).list().await?;
            let copies = RecoveryCopies::new(archive.clone()).inventory().await?.objects;
            shipped.extend(copies.iter().map(CopyObject::as_shipment));
            let deletes = ArchiveDeletes::new(archive).newest().await?;
            let missing = Box::pin(backup.missing(clock)).await?;
            let source = |layer: Vec<BackupDays>| Self {
                backup: backup.clone(),
                tenant: tenant.clone(),
                deletes: Arc::clone(&deletes),
                units: layer.into_iter().map(|days| (days.id(tenant, &deletes), days)).collect(),
                missing: missing.clone(),
                runtime: runtime.clone(),
            };
            Ok(tables.layers(shipped, selectors).into_iter().map(source).collect())
        }))
    }

    /// Whether `filter` may select a sample. It reads until the first one. An error is left to the import, which reports it.
    #[must_use]
    pub fn may_have_samples(&self, filter: &SourceFilter) -> bool {
        let mut units = self.units.values().filter(|days| days.range().overlaps(filter.range));
        units.any(|days| DaysReader::new(self, days, filter).read(&mut FirstSample).is_err())
    }

    /// What the generation lacks, and how deletes affect it.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<String> =
            self.missing.iter().map(|it| format!("the backup lacks {it}")).collect();
        let own = || self.deletes.deletes.iter().filter(|it| it.tenant == self.tenant);
        let purged = own().filter(|it| it.state.is_irreversible());
        let ids: Vec<String> = purged.map(|it| it.id.to_string()).collect();
        let (earlier, named) = ids.split_at(ids.len().saturating_sub(NAMED_DELETES_MAX));
        if !named.is_empty() {
            let (noun, whose) =
                if ids.len() == 1 { ("delete", "its") } else { ("deletes", "their") };
            let more = if earlier.is_empty() { "" } else { " and earlier ones" };
            warnings.push(format!(
                "this generation was taken after the purge of {noun} {}{more}; for {whose} samples, choose an earlier \
                 --generation",
                named.join(", ")
            ));
        }
        for delete in own().filter(|it| it.state == DeleteState::Hidden) {
            warnings.push(format!(
                "this generation still has the samples that delete {} hid; they are imported if they match",
                delete.id
            ));
        }
        warnings
    }
}

impl ImportSource for GenerationSource {
    fn list(&self) -> Result<SourceListing, InputError> {
        let summary = format!(
            "tenant {} in generation {} of {}, taken at {}",
            self.tenant,
            self.backup.generation(),
            self.backup.archive(),
            rfc3339(self.backup.taken_ms())
        );
        let units = self.units.iter().map(|(id, days)| days.unit(id)).collect();
        Ok(SourceListing { summary, warnings: self.warnings(), units, ..SourceListing::default() })
    }

    fn read(
        &self,
        unit: &SourceUnit,
        filter: &SourceFilter,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError> {
        let Some(days) = self.units.get(&unit.id) else { return Ok(()) };
        DaysReader::new(self, days, filter).read(sink)
    }

    fn is_backup(&self) -> bool {
        true
    }
}

/// An [`archive::backup::SampleCounter`]. A chunk that cannot be decoded ends the count.
#[must_use]
pub fn count_samples(row: &ShippedRow, range: TimeRange) -> u64 {
    let mut block = SampleBlock::default();
    let chunks = row.chunks.iter().map(|chunk| &chunk[..]);
    _ = ShippedChunks::default().read(row.series, chunks, range, &mut block);
    (block.values.len() + block.histograms.values.len()) as u64
}
