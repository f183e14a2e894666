//! What is done for an archive once an hour: days that have outlived their retention go, and so do files that no table names
//! any more, and shipments that were merged a day ago. Days that do not change any more are joined.

mod file_limit;
mod rewrite;
pub(crate) mod schedule;
mod tenant;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use archive::select::FOLDER_TABLE_MS;
use chassis::problems::ProblemHandle;
use futures::{StreamExt as _, stream};
use model::{Day, Failure, TenantId, Tier};
use parking_lot::Mutex;

use self::tenant::{TenantUpkeep, tables_of};
use crate::archive::Archive;
use crate::history::History;
use crate::metrics::CompactorMetrics;
use crate::restore::Inherited;
use crate::retention::{Config, Inventory};

const HOUR_MS: i64 = 3_600_000;

/// How long merged shipments stay, for compactors that still read them, and leaders that do not know it yet.
const SHIPMENTS_KEPT_MS: i64 = 24 * HOUR_MS;

/// How long running queries may still read removed files on a full volume.
const QUERY_TIME: Duration = Duration::from_secs(10);

/// Deletes what nobody needs.
#[derive(Debug)]
pub(crate) struct Upkeep {
    config: Config,
    archive: Archive,
    metrics: CompactorMetrics,
    today: Day,
    /// Reports tables that are near their limit of files.
    nearly_full: Option<ProblemHandle>,
}

impl Upkeep {
    pub(crate) const fn new(config: Config, archive: Archive, metrics: CompactorMetrics) -> Self {
        Self { config, archive, metrics, today: Day(i64::MAX), nearly_full: None }
    }

    /// The same, but no age is measured from a day after `today`.
    fn until(self, today: Day) -> Self {
        Self { today, ..self }
    }

    /// Makes the clean-up report tables that are near their limit of files.
    fn reporting(self, nearly_full: ProblemHandle) -> Self {
        Self { nearly_full: Some(nearly_full), ..self }
    }

    /// Does all that can be done now. Returns why a damaged table was skipped, if one was.
    pub(crate) async fn clean_up(&self) -> Result<Option<Failure>, Failure> {
        let mut history = History::default();
        history.follow(&self.archive.merges).await?;
        let inventory = Inventory::read(&self.archive, history.newest(), self.today).await?;
        if let Some(problem) = &self.nearly_full {
            problem.report(file_limit::warning(&inventory));
        }
        let (archived, first) = (inventory.newest, inventory.first_within(self.config.bytes_max));
        let skipped = Mutex::default();
        let deleting_series = tokio::sync::Mutex::new(());
        let tenants = inventory.tenants().map(|tenant| TenantUpkeep {
            archive: &self.archive,
            metrics: &self.metrics,
            tenant,
            retention: self.config.retention.of_tenant(tenant),
            archived,
            first,
            skipped: &skipped,
            deleting_series: &deleting_series,
        });
        let tenants: Vec<_> = tenants.collect();
        for tenant in &tenants {
            tenant.delete_days().await?;
        }
        if self.archive.store.is_volume_full() {
            self.free_space(&inventory).await?;
        }
        self.delete_shipments(&history, archived, first).await?;
        Inherited { archive: &self.archive, history: &history }.delete_copies().await?;
        // The other half of the turns is left to merges.
        let at_once = self.archive.workers.turns.half_of_threads();
        let rewrites = stream::iter(&tenants).map(|tenant| Box::pin(tenant.rewrite()));
        // One tenant's error must not cancel the rewrites of others, which may have run for hours.
        let results: Vec<_> = rewrites.buffer_unordered(at_once).collect().await;
        results.into_iter().collect::<Result<(), _>>()?;
        Ok(skipped.into_inner())
    }

    /// Deletes removed files as soon as queriers have noticed, instead of after a day in which writes would be rejected.
    async fn free_space(&self, inventory: &Inventory) -> Result<(), Failure> {
        let tables = inventory.tenants().flat_map(|tenant| tables_of(&self.archive.tables, tenant));
        let (tables, mut snapshots): (Vec<_>, _) = (tables.flatten().collect(), Vec::new());
        for kept in &tables {
            // A damaged table has been reported.
            if let Ok(Some(snapshot)) = kept.table.snapshot().await {
                snapshots.push((&kept.table, snapshot));
            }
        }
        tokio::time::sleep(Duration::from_millis(FOLDER_TABLE_MS.unsigned_abs()) + QUERY_TIME)
            .await;
        for (table, snapshot) in snapshots {
            table.delete_removed(&snapshot).await?;
        }
        Ok(())
    }

    /// Deletes abandoned uploads, and what was merged a day ago, but for days of tenants that are set aside, as long as a tier would keep them.
    async fn delete_shipments(
        &self,
        history: &History,
        archived: Day,
        first: Day,
    ) -> Result<(), Failure> {
        let retention = &self.config.retention;
        let is_kept = |(tenant, day): &(TenantId, Day)| {
            let is_over = retention.of_tenant(tenant).kept(Tier::OneDay, *day, archived).is_none();
            *day >= first && !is_over
        };
        let kept = history.set_aside().into_iter().filter(is_kept);
        let kept: BTreeSet<Day> = kept.map(|(_, day)| day).collect();
        let mut is_old: BTreeMap<u64, bool> = BTreeMap::new();
        let now_ms = self.archive.claims.now_ms().await?;
        self.archive.imports.delete_abandoned(now_ms).await?;
        for object in self.archive.inbox.list().await? {
            let Some(merge) = history.merge_of(&object) else { continue };
            if kept.contains(&object.shipment.day) {
                continue;
            }
            let is_old = match is_old.get(&merge) {
                Some(is_old) => *is_old,
                None => {
                    let ended_ms = self.archive.merges.ended_ms(merge).await?;
                    let passed = ended_ms.is_some_and(|ended_ms| {
                        ended_ms.saturating_add(SHIPMENTS_KEPT_MS) <= now_ms
                    });
                    *is_old.entry(merge).or_insert(passed)
                }
            };
            if is_old {
                self.archive.inbox.delete(&object).await?;
            }
        }
        Ok(())
    }
}
