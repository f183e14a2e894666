//! What is done for an archive once an hour: days that have outlived their retention go, and so do files that no table names
//! any more, and shipments that were merged a day ago. Days that do not change any more are joined.

mod day_sets;
mod rewrite;
mod tenant;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use archive::Path;
use chassis::jitter;
use model::{Day, Failure, TenantId, Tier};
use tracing::debug;

use self::day_sets::day_sets;
use self::tenant::{TenantUpkeep, tables_of};
use crate::archive::Archive;
use crate::history::History;
use crate::metrics::CompactorMetrics;
use crate::role::Config;

/// How often it is looked whether an hour has passed.
const PAUSE: Duration = Duration::from_secs(60);

const HOUR_MS: i64 = 3_600_000;

/// How long merged shipments stay, for compactors that still read them, and leaders that do not know it yet.
const SHIPMENTS_KEPT_MS: i64 = 24 * HOUR_MS;

/// Deletes what nobody needs.
#[derive(Debug)]
pub(crate) struct Upkeep {
    config: Config,
    archive: Archive,
    metrics: CompactorMetrics,
}

/// How many bytes the days of all tables have.
type DayBytes = BTreeMap<Day, u64>;

impl Upkeep {
    pub(crate) const fn new(config: Config, archive: Archive, metrics: CompactorMetrics) -> Self {
        Self { config, archive, metrics }
    }

    pub(crate) async fn run(self) {
        let mut last_hour = None;
        loop {
            let hour = self.archive.clock.now_ms().div_euclid(HOUR_MS);
            if last_hour != Some(hour) {
                match self.clean_up_in(hour).await {
                    Ok(()) => last_hour = Some(hour),
                    // That the store is away is told by whoever merges.
                    Err(error) => debug!(%error, "the archive was not cleaned up"),
                }
            }
            jitter::sleep(PAUSE).await;
        }
    }

    /// Cleans up, if no other node does it in this hour. What fails is left to the next hour.
    async fn clean_up_in(&self, hour: i64) -> Result<(), Failure> {
        if self.claim(hour).await? {
            self.clean_up().await?;
        }
        Ok(())
    }

    /// Whether this node does it in this hour.
    async fn claim(&self, hour: i64) -> Result<bool, Failure> {
        let (claims, hour) = (&self.archive.claims, u64::try_from(hour).unwrap_or_default());
        let text = hour.to_string();
        let is_ours = claims.take_once(&["upkeep", &text].into_iter().collect::<Path>()).await?;
        if is_ours {
            claims.forget_before("upkeep", hour).await?;
        }
        Ok(is_ours)
    }

    /// Does all that can be done now.
    pub(crate) async fn clean_up(&self) -> Result<(), Failure> {
        let mut history = History::default();
        history.follow(&self.archive.merges).await?;
        let (tenants, archived) = (self.archive.tables.tenants().await?, history.archived());
        let first = self.first_within_size(&tenants).await?;
        let tenants = tenants.iter().map(|tenant| TenantUpkeep {
            archive: &self.archive,
            metrics: &self.metrics,
            tenant,
            retention: self.config.retention.of_tenant(tenant),
            archived,
            first,
        });
        let tenants: Vec<_> = tenants.collect();
        for tenant in &tenants {
            tenant.delete_days().await?;
        }
        self.delete_shipments(&history, first).await?;
        for tenant in &tenants {
            tenant.rewrite().await?;
        }
        Ok(())
    }

    /// The oldest day that stays so that all tables are small enough. A file of several days counts for its last one.
    async fn first_within_size(&self, tenants: &[TenantId]) -> Result<Day, Failure> {
        let Some(bytes_max) = self.config.bytes_max else { return Ok(Day::NONE) };
        let mut days = DayBytes::new();
        let tables = tenants.iter().flat_map(|tenant| tables_of(&self.archive.tables, tenant));
        let tables = tables.flatten();
        for table in tables {
            // What cannot be read is not counted, and told when it is cleaned up.
            let Ok(Some(snapshot)) = table.table.snapshot().await else { continue };
            for set in day_sets(&snapshot) {
                let bytes: u64 = set.files.iter().map(|file| file.bytes).sum();
                *days.entry(set.last()).or_default() += bytes;
            }
        }
        Ok(first_within(&days, bytes_max))
    }

    /// Deletes what was merged a day ago, but for days of tenants that are set aside, as long as a tier would keep them.
    async fn delete_shipments(&self, history: &History, first: Day) -> Result<(), Failure> {
        let (retention, archived) = (&self.config.retention, history.archived());
        let is_kept = |(tenant, day): &(TenantId, Day)| {
            let is_over = retention.of_tenant(tenant).kept(Tier::OneDay, *day, archived).is_none();
            *day >= first && !is_over
        };
        let kept = history.set_aside().into_iter().filter(is_kept);
        let kept: BTreeSet<Day> = kept.map(|(_, day)| day).collect();
        let mut is_old: BTreeMap<u64, bool> = BTreeMap::new();
        let now_ms = self.archive.claims.now_ms().await?;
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

/// The first of the newest days that take no more than `bytes_max` together. The newest one always stays.
fn first_within(days: &DayBytes, bytes_max: u64) -> Day {
    let mut bytes = 0_u64;
    let mut first = None;
    for (day, more) in days.iter().rev() {
        bytes = bytes.saturating_add(*more);
        if first.is_some() && bytes > bytes_max {
            break;
        }
        first = Some(*day);
    }
    first.unwrap_or(Day::NONE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_days_go_while_all_take_too_much() {
        let days: DayBytes = [(3, 10), (4, 20), (7, 30)].map(|(day, n)| (Day(day), n)).into();
        for (bytes_max, first) in [(60, 3), (59, 4), (50, 4), (49, 7), (0, 7)] {
            assert_eq!(first_within(&days, bytes_max), Day(first), "{bytes_max}");
        }
        assert_eq!(first_within(&DayBytes::new(), 0), Day::NONE);
    }
}
