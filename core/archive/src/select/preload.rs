//! Loads the logs of tables and the footers of the newest files before a query waits for them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use model::{Day, Failure, TenantId, Tier};
use tracing::debug;

use super::catalog::{Archived, ArchivedFile, TableFiles, TableKind};
use super::snapshot::Shared;

/// The most tenants that are preloaded. Each takes at least eight requests after a merge.
const TENANTS_MAX: usize = 16;

/// The number of days whose files are opened.
const DAYS: i64 = 31;

/// The most files that are opened.
const FILES_MAX: usize = 512;

/// The number of files that are opened at a time. A query opens more, so it gets most of the bandwidth.
const FILES_AT_ONCE: usize = 4;

impl Shared {
    /// Fills at most half of the caches of tables and of blocks, and a quarter of that of footers, indexes and rows.
    pub(super) async fn preload(&self, archived: &Archived) -> Result<(), Failure> {
        let mut files = Vec::new();
        let mut table_bytes = 0;
        for tenant in self.preloaded_tenants(archived).await? {
            if table_bytes >= self.catalog.bytes_max() / 2 {
                break;
            }
            let tables: Vec<_> =
                TableKind::all().map(|kind| self.catalog.files(&tenant, kind, archived)).collect();
            for (kind, table) in TableKind::all().zip(join_all(tables).await) {
                let table = table.inspect_err(
                    |failure| debug!(%tenant, ?kind, %failure, "failed to preload a table"),
                );
                // The query that needs an unreadable table reports it.
                let Ok(table) = table else { continue };
                table_bytes += table.memory_bytes() as u64;
                files.extend(newest_files(&table, archived.day).map(|file| (is_fine(kind), file)));
            }
        }
        // A few files of the coarse tiers answer most queries of a month.
        files.sort_by_key(|(is_fine, file)| (*is_fine, Reverse(file.days.end_ms)));
        let mut bytes_left = self.objects.memory_bytes_max().unwrap_or(0) / 2;
        let files = files.into_iter().take(FILES_MAX).map_while(|(_, file)| {
            let bytes =
                if file.is_read_whole() { file.tail.file_bytes } else { file.tail.tail_bytes };
            bytes_left = bytes_left.checked_sub(bytes)?;
            Some(file)
        });
        let files: Vec<Arc<ArchivedFile>> = files.collect();
        let mut footer_bytes = 0;
        for files in files.chunks(FILES_AT_ONCE) {
            if footer_bytes >= self.cache.bytes_max() / 4 {
                break;
            }
            let opened: Vec<_> = files.iter().map(|file| self.open(file)).collect();
            // The query that needs an unreadable file reports it.
            let opened = join_all(opened).await.into_iter().flatten();
            footer_bytes += opened.map(|file| file.memory_bytes()).sum::<usize>();
        }
        Ok(())
    }

    /// The tenants with the newest merges.
    async fn preloaded_tenants(&self, archived: &Archived) -> Result<Vec<TenantId>, Failure> {
        let mut tenants: Vec<TenantId> = archived.tables.keys().cloned().collect();
        // The merges of older versions do not list the tenants.
        if tenants.is_empty() {
            tenants = self.catalog.tables.tenants().await?;
        }
        tenants.sort_by_cached_key(|it| Reverse(archived.table_merges(it).into_iter().max()));
        tenants.truncate(TENANTS_MAX);
        Ok(tenants)
    }
}

/// The files with any of the [`DAYS`] up to `newest`, each once.
fn newest_files(table: &TableFiles, newest: Day) -> impl Iterator<Item = Arc<ArchivedFile>> {
    let days = table.by_day.range(Day(newest.0.saturating_sub(DAYS - 1))..=newest);
    let mut known = BTreeSet::new();
    let files = days.rev().flat_map(|(_, files)| files);
    files.filter(move |file| known.insert(Arc::as_ptr(file).addr())).take(FILES_MAX).cloned()
}

fn is_fine(kind: TableKind) -> bool {
    let (TableKind::Numbers(tier) | TableKind::Histograms(tier)) = kind;
    tier < Tier::OneHour
}
