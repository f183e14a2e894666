//! Which days all tables have, and how large they are: what retention is measured from, and what it would delete.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use archive::hand_over::FinishedMerge;
use model::{Day, Failure, TenantId, Tier};

use super::{Config, Retention};
use crate::archive::Archive;
use crate::day_sets::day_sets;

/// The files of an archive.
#[derive(Debug)]
pub(crate) struct Inventory {
    tenants: Vec<(TenantId, Vec<DayFiles>)>,
    fullest_tables: Vec<TableFiles>,
    /// The day that ages are measured from: the newest whole one that has samples, and is not in the future. A single
    /// sample from a clock that jumped ahead makes the empty days before it count as archived.
    pub(crate) newest: Day,
}

/// The number of files that count toward a table's limit.
#[derive(Debug)]
pub(crate) struct TableFiles {
    pub(crate) tenant: TenantId,
    pub(crate) table: String,
    pub(crate) files: usize,
}

/// Files of one table. Those of several days count for the last one.
#[derive(Debug)]
struct DayFiles {
    tier: Tier,
    day: Day,
    bytes: u64,
}

/// How many bytes the days of all tables have.
type DayBytes = BTreeMap<Day, u64>;

impl Inventory {
    /// Reads all tables. `merge` is the newest one.
    pub(crate) async fn read(
        archive: &Archive,
        merge: Option<&FinishedMerge>,
        today: Day,
    ) -> Result<Self, Failure> {
        let latest = merge.map_or(Day::NONE, FinishedMerge::newest_day).min(today);
        let mut tenants = Vec::new();
        let mut fullest_tables = Vec::new();
        for tenant in archive.tables.tenants().await? {
            let mut files = Vec::new();
            let mut counts = Vec::new();
            let tiers = Tier::ALL.into_iter().cycle();
            for (table, tier) in archive.tables.of_tenant(&tenant).into_iter().zip(tiers) {
                let snapshot = match table.snapshot().await.map_err(Failure::from) {
                    Ok(Some(snapshot)) => snapshot,
                    Err(failure) if failure.is_retryable() => return Err(failure),
                    // A damaged table is reported when it is cleaned up.
                    Ok(None) | Err(_) => continue,
                };
                counts.push(TableFiles {
                    tenant: tenant.clone(),
                    table: table.path().filename().unwrap_or_default().to_owned(),
                    files: snapshot.counted_files(),
                });
                files.extend(day_sets(&snapshot).iter().map(|set| DayFiles {
                    tier,
                    day: set.last(),
                    bytes: set.files.iter().map(|file| file.bytes).sum(),
                }));
            }
            fullest_tables.extend(counts.into_iter().min_by_key(|table| Reverse(table.files)));
            tenants.push((tenant, files));
        }
        let days = tenants.iter().flat_map(|(_, files)| files).map(|files| files.day);
        let newest = days.filter(|day| *day <= latest).max().unwrap_or(Day::NONE);
        let newest = newest.min(merge.map_or(Day::NONE, FinishedMerge::newest_whole_day));
        Ok(Self { tenants, fullest_tables, newest })
    }

    /// The same for the archive as it is now.
    pub(crate) async fn current(archive: &Archive) -> Result<Self, Failure> {
        let merge = archive.merges.newest().await?;
        Self::read(archive, merge.as_ref(), Day::of(archive.clock.now_ms())).await
    }

    pub(crate) fn tenants(&self) -> impl Iterator<Item = &TenantId> {
        self.tenants.iter().map(|(tenant, _)| tenant)
    }

    /// The table with the most files of each tenant.
    pub(crate) fn fullest_tables(&self) -> &[TableFiles] {
        &self.fullest_tables
    }

    /// The oldest day that stays so that all tables are small enough.
    pub(crate) fn first_within(&self, bytes_max: Option<u64>) -> Day {
        let Some(bytes_max) = bytes_max else { return Day::NONE };
        let mut days = DayBytes::new();
        for files in self.tenants.iter().flat_map(|(_, files)| files) {
            *days.entry(files.day).or_default() += files.bytes;
        }
        first_within(&days, bytes_max)
    }

    /// Whether a tier has days that `retention` would have deleted before the newest day was archived.
    pub(crate) fn exceeds(&self, retention: &Retention, tier: Tier) -> bool {
        self.tenants.iter().any(|(tenant, files)| {
            let retention = retention.of_tenant(tenant);
            let mut files = files.iter().filter(|files| files.tier == tier);
            files.any(|files| retention.kept(tier, files.day, self.newest.previous()).is_none())
        })
    }

    /// The size of the files of which `shorter` deletes more than `current`.
    pub(crate) fn bytes_lost(&self, current: &Config, shorter: &Config) -> u64 {
        let too_large = self.first_within(current.bytes_max)..self.first_within(shorter.bytes_max);
        let of_tenant = |(tenant, files): &(TenantId, Vec<DayFiles>)| -> u64 {
            let [current, shorter] = [current, shorter].map(|it| it.retention.of_tenant(tenant));
            let is_lost = |files: &&DayFiles| {
                let now = current.kept(files.tier, files.day, self.newest);
                let then = shorter.kept(files.tier, files.day, self.newest);
                too_large.contains(&files.day) || (!then.is_all() && then.sets() != now.sets())
            };
            files.iter().filter(is_lost).map(|files| files.bytes).sum()
        };
        self.tenants.iter().map(of_tenant).sum()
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
