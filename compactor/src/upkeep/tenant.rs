//! Upkeep of a tenant's tables: what has outlived its retention goes, and days that do not change any more are joined.
//!
//! Whole days leave by a commit. If some series of a day are kept longer than others, these are written anew, once for each
//! age. The table's log remembers for which days that was done.

use std::sync::Arc;

use archive::day_files::{delete_files, mark_rest, replace_rest};
use archive::deletes::edge_days;
use archive::delta::{DeltaTable, TableChange, TableSnapshot, TransactionVersion};
use archive::digest::Bits;
use archive::raw::{DetailedRollups, Floats, HistogramRollups, Histograms, Table};
use archive::tables::SampleTables;
use model::{Day, Failure, Matcher, TenantId, Tier};
use parking_lot::Mutex;
use tracing::{info, warn};
use xxhash_rust::xxh3::Xxh3Default;

use super::rewrite::{join, rest_of};
use crate::archive::Archive;
use crate::backlog::days_in;
use crate::day_sets::{DaySet, day_sets};
use crate::metrics::CompactorMetrics;
use crate::retention::{KeptSeries, TenantRetention, intersection};

/// Whose steps the tables' logs count: the last day that was written anew, for each choice of series that are kept.
const APPLICATION: &str = "varve-retention";

/// A tenant whose tables are looked after.
#[derive(Debug)]
pub(super) struct TenantUpkeep<'a> {
    pub(super) archive: &'a Archive,
    pub(super) metrics: &'a CompactorMetrics,
    pub(super) tenant: &'a TenantId,
    pub(super) retention: TenantRetention<'a>,
    /// The day that ages are measured from.
    pub(super) archived: Day,
    /// Days before this one go, whatever their age, since all together take too much.
    pub(super) first: Day,
    /// Why the last damaged table was skipped.
    pub(super) skipped: &'a Mutex<Option<Failure>>,
    /// Lets one tenant at a time delete series. That runs on the compactor's main thread, so more would only hold turns.
    pub(super) deleting_series: &'a tokio::sync::Mutex<()>,
}

/// A table whose days go some time.
#[derive(Debug)]
pub(super) struct KeptTable {
    pub(super) table: DeltaTable,
    /// By whose age that is.
    pub(super) tier: Tier,
    /// What has to have a day before it goes.
    next: Option<DeltaTable>,
}

/// What retention takes from a table.
#[derive(Debug)]
struct Expired<'a> {
    snapshot: Arc<TableSnapshot>,
    days: Vec<DaySet>,
    /// Days of which only some series go.
    series: Vec<(DaySet, KeptSeries<'a>)>,
}

/// All tables of a tenant: those of numbers, and those of histograms; each from samples to the coarsest rollups.
pub(super) fn tables_of(tables: &SampleTables, tenant: &TenantId) -> [[KeptTable; 4]; 2] {
    [
        KeptTable::of_tiers(|tier| tables.tier(tenant, tier)),
        KeptTable::of_tiers(|tier| tables.histogram_tier(tenant, tier)),
    ]
}

impl TenantUpkeep<'_> {
    /// Takes whole days out of all tables, and deletes files that no reader needs any more.
    pub(super) async fn delete_days(&self) -> Result<(), Failure> {
        for table in tables_of(&self.archive.tables, self.tenant).into_iter().flatten() {
            let deleted = async {
                if let Some(Expired { snapshot, days, .. }) = self.expired(&table).await?
                    && !days.is_empty()
                {
                    let files: Vec<_> = days.into_iter().flat_map(|set| set.files).collect();
                    table.table.commit(&delete_files(&snapshot, &files)).await?;
                    self.metrics.expired_files.inc_by(files.len() as u64);
                    info!(
                        table = %table.table.path(), files = files.len(),
                        "deleted samples that exceeded their retention"
                    );
                }
                Ok(Box::pin(table.table.clean_up()).await.map(drop)?)
            };
            self.go_on_after(&table, deleted.await)?;
        }
        Ok(())
    }

    /// Takes series out of days that keep others, and joins days. That may take hours.
    pub(super) async fn rewrite(&self) -> Result<(), Failure> {
        let [numbers, histograms] = tables_of(&self.archive.tables, self.tenant);
        self.rewrite_tiers::<Floats, DetailedRollups>(&numbers).await?;
        self.rewrite_tiers::<Histograms, HistogramRollups>(&histograms).await
    }

    /// The same for one kind of samples `S`, and their rollups `R`.
    async fn rewrite_tiers<S, R>(
        &self,
        [samples, rollups @ ..]: &[KeptTable; 4],
    ) -> Result<(), Failure>
    where
        S: Table<Value: Bits>,
        R: Table<Value: Bits>,
    {
        self.go_on_after(samples, self.delete_series::<S>(samples).await)?;
        for table in rollups {
            self.go_on_after(table, self.delete_series::<R>(table).await)?;
        }
        self.go_on_after(samples, self.join_days::<R>(samples, rollups).await)
    }

    /// Joins the days of tiers that have months.
    async fn join_days<R: Table<Value: Bits>>(
        &self,
        samples: &KeptTable,
        rollups: &[KeptTable],
    ) -> Result<(), Failure> {
        // Late samples still get into the rollups of days of which all samples are there.
        let mut whole = days_in(&samples.table).await?.into_iter();
        let whole = whole.find(|(_, day)| day.kept.is_none());
        let changing = whole.map_or(self.archived, |(day, _)| day);
        for table in rollups.iter().filter(|table| table.tier > Tier::FiveMinutes) {
            self.go_on_after(table, Box::pin(join::<R>(self.archive, table, changing)).await)?;
        }
        Ok(())
    }

    /// A damaged table keeps no other from its upkeep. If the store is away, all wait.
    fn go_on_after(&self, table: &KeptTable, done: Result<(), Failure>) -> Result<(), Failure> {
        match done {
            Err(error) if !error.is_retryable() => {
                warn!(table = %table.table.path(), %error, "failed to clean up an archive table");
                *self.skipped.lock() = Some(error);
                Ok(())
            }
            other => other,
        }
    }

    /// The days that an open delete covers in part. Its purge needs their finest tier, so they do not expire.
    async fn held_days(&self) -> Result<Vec<Day>, Failure> {
        let open = self.archive.deletes.newest().await?.hidden(self.tenant);
        Ok(open.deletes().iter().flat_map(|delete| edge_days(delete.range)).collect())
    }

    async fn expired(&self, table: &KeptTable) -> Result<Option<Expired<'_>>, Failure> {
        let Some(snapshot) = table.table.snapshot().await? else { return Ok(None) };
        let next = match &table.next {
            Some(next) => Some(days_in(next).await?),
            None => None,
        };
        let (mut days, mut series, held) = (Vec::new(), Vec::new(), self.held_days().await?);
        for set in day_sets(&snapshot) {
            let kept = self.retention.kept(table.tier, set.last(), self.archived);
            let may_go = || next.as_ref().is_none_or(|next| set.is_in(next));
            if set.last() < self.first || (kept.is_none() && may_go() && !set.has_any(&held)) {
                days.push(set);
            } else if !kept.is_none() && !kept.is_all() && may_go() {
                series.push((set, kept));
            }
        }
        Ok(Some(Expired { snapshot, days, series }))
    }

    /// Writes days anew of which some series go.
    async fn delete_series<T: Table<Value: Bits>>(&self, table: &KeptTable) -> Result<(), Failure> {
        let Some(expired) = self.expired(table).await? else { return Ok(()) };
        let Expired { mut snapshot, series, .. } = expired;
        for (set, kept) in series {
            let sets = kept.sets();
            let (application, version) = (application(&sets), set.last().0);
            let expected = snapshot.transaction(&application);
            if expected >= Some(version) {
                continue;
            }
            // Later days wait too, since the log only remembers the last one that was rewritten.
            if set.has_any(&self.held_days().await?) {
                break;
            }
            let deleting = self.deleting_series.lock().await;
            let rest = Box::pin(rest_of::<T>(self.archive, table, &snapshot, &set, &kept)).await?;
            drop(deleting);
            // That may have taken minutes.
            if set.has_any(&self.held_days().await?) {
                break;
            }
            let change = match rest {
                Some(rest) => {
                    // The day may lack series that retention keeps, such as those that were imported as rollups.
                    let sets = intersection(set.kept().map(Vec::as_slice), sets);
                    let rest = mark_rest(&rest, &set.versions(), &sets);
                    replace_rest(&snapshot, &set.files, &rest)
                }
                None => delete_files(&snapshot, &[]),
            };
            let transaction = Some(TransactionVersion { application, expected, version });
            snapshot = table.table.commit(&TableChange { transaction, ..change }).await?;
        }
        Ok(())
    }
}

/// The name by which a log remembers who is kept.
fn application(sets: &[Vec<Matcher>]) -> String {
    let mut hash = Xxh3Default::new();
    for matcher in sets.iter().flatten() {
        hash.update(matcher.to_string().as_bytes());
        // In no text.
        hash.update(&[0xFF]);
    }
    format!("{APPLICATION}-{:016x}", hash.digest())
}

impl KeptTable {
    /// The tables of all tiers, finest first.
    fn of_tiers(table: impl Fn(Tier) -> DeltaTable) -> [Self; 4] {
        Tier::ALL.map(|tier| {
            let next = Tier::ALL.get(tier as usize + 1).map(|next| table(*next));
            Self { table: table(tier), tier, next }
        })
    }
}

#[cfg(test)]
mod tests {
    use model::matcher::MatchOp;

    use super::*;

    #[test]
    fn a_log_knows_who_is_kept_whichever_program_reads_it() {
        let kept = Matcher::new("job", MatchOp::Equal, "billing").unwrap();
        assert_eq!(application(&[]), "varve-retention-2d06800538d394c2");
        assert_eq!(application(&[vec![kept]]), "varve-retention-b862350f6af2708c");
    }
}
