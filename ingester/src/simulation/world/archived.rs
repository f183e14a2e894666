//! What has become of samples that leave the partitions.

use std::collections::BTreeSet;

use archive::copies::RecoveryCopies;
use archive::merges::Merges;
use head::Head;
use head::testing::{SamplesBySeries, read_tenant};
use model::{Day, Failure, TenantId, TimeRange, TimestampMs};

use super::World;
use crate::level;
use crate::partitions::pending_windows;
use crate::simulation::history::Expected;
use crate::simulation::reader;

impl World<'_> {
    /// Whether the archive has all days that every partition has closed, and all of them but the newest have left.
    /// Latecomers stay until the next close.
    pub(super) fn has_handed_over(&self) -> bool {
        let partitions = self.table().partitions;
        let led = partitions.iter().map(|partition| {
            let replicas = self.replicas(partition.id);
            let leader = replicas.into_iter().find(|(_, local)| local.group.leads())?;
            Some(leader.1.group.machine().closed().days)
        });
        let Some(led) = led.collect::<Option<Vec<_>>>() else { return false };
        let closed_ms = led.iter().map(|closed| closed.last().before_ms).min();
        let Some(closed_ms) = closed_ms.filter(|ms| *ms > TimestampMs::MIN) else { return false };
        let left = Day::of(closed_ms).previous().previous();
        led.iter().all(|closed| {
            let latecomers: BTreeSet<Day> = closed.latecomer_days().collect();
            let mut days = closed.iter().map(|(day, _)| day);
            closed.left() >= left && days.all(|day| day > left || latecomers.contains(&day))
        })
    }

    /// Whether blocks are in use, and no replica has a filled window left to compact.
    pub(super) fn has_compacted(&self) -> bool {
        let table = self.table();
        let replicas = table.partitions.iter().flat_map(|partition| self.replicas(partition.id));
        let replicas: Vec<_> = replicas.map(|(_, local)| local).collect();
        table.level >= level::BLOCKS && pending_windows(&replicas) == 0
    }

    /// Whether each position has a recovery copy.
    pub(super) fn has_copies(&self) -> bool {
        let Some(store) = self.archive.clone() else { return false };
        let inventory = outside(async { RecoveryCopies::new(store).inventory().await });
        let coverage = inventory.map(|inventory| inventory.coverage());
        coverage.is_ok_and(|coverage| coverage.uncovered.is_empty())
    }

    /// Checks that no copy has become an orphan, since no log has gone back. The merge of one raises the reach.
    pub(super) fn check_no_orphans(&self) -> Result<(), String> {
        let Some(store) = self.archive.clone() else { return Ok(()) };
        let copies = RecoveryCopies::new(store.clone());
        let has_orphans = outside(async {
            let newest = Merges::new(store).newest().await?.unwrap_or_default();
            Ok::<bool, Failure>(
                newest.reach_ms > TimestampMs::MIN
                    || copies.inventory().await?.orphans().next().is_some()
                    || !copies.state_orphans().await?.readable.is_empty(),
            )
        });
        match has_orphans.map_err(|failure| format!("the archive cannot be read: {failure}"))? {
            true => Err("ordinary faults have made orphans".to_owned()),
            false => Ok(()),
        }
    }

    /// Checks that the archived days have all samples that came in time, whether or not a partition still has them.
    pub(super) fn audit_archive(&self) -> Result<(), String> {
        let Some(store) = self.archive.clone() else { return Ok(()) };
        let day = outside(async { reader::open(store).snapshot().await.map(|it| it.archived()) });
        let day = day.map_err(|failure| format!("the archive cannot be read: {failure}"))?;
        let tenants = self.history.borrow().tenants();
        let found = self.read_archive(&tenants);
        let range = TimeRange::new(TimestampMs::MIN, day.end_ms());
        let expected = Expected { range, latecomers: false, ..Expected::ALL };
        self.history.borrow_mut().compare("the archive", &found, expected, |_| true);
        Ok(())
    }

    /// Everything that the archive has of `tenants`; nothing if there is none.
    pub(super) fn read_archive(&self, tenants: &BTreeSet<TenantId>) -> SamplesBySeries {
        let mut found = SamplesBySeries::new();
        let Some(store) = self.archive.clone() else { return found };
        let reading = async {
            let archive = reader::open(store).snapshot().await?;
            for tenant in tenants {
                reader::add_archived(&archive, tenant, &[], TimeRange::ALL, &mut found).await?;
            }
            Ok::<(), Failure>(())
        };
        if let Err(failure) = outside(reading) {
            self.history.borrow_mut().violate(format!("the archive cannot be read: {failure}"));
        }
        found
    }
}

/// Runs requests to the store outside of the simulation, where they take no time.
pub(super) fn outside<T>(requests: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(requests)
}

/// The samples that a partition has of `tenants`.
pub(super) fn read_head(
    head: &Head,
    tenants: &BTreeSet<TenantId>,
    range: TimeRange,
) -> SamplesBySeries {
    tenants.iter().flat_map(|tenant| read_tenant(head, tenant, &[], range)).collect()
}

/// The first sample that a partition has of a day that has left it, although the archive has everything of that.
pub(super) fn left_behind(head: &Head, tenants: &BTreeSet<TenantId>) -> Option<String> {
    let closed = head.closed().days;
    let kept: BTreeSet<Day> = closed.iter().map(|(day, _)| day).collect();
    // Midnight is in the next day's first window, and stays with that.
    let stays = |t: TimestampMs| kept.contains(&Day::of(t)) || kept.contains(&Day::of(t + 1));
    let range = TimeRange::new(TimestampMs::MIN, closed.left().end_ms().saturating_sub(1));
    let samples = read_head(head, tenants, range);
    samples.into_iter().find_map(|(labels, samples)| {
        let t = samples.into_keys().find(|t| !stays(*t))?;
        Some(format!("{labels:?} at {t} has not left with its day"))
    })
}
