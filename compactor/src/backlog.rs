//! Days without rollups: they were archived before there were any, or by a program that makes none. They are merged once
//! more, from their own samples, when there is nothing else to do.

use std::collections::{BTreeMap, BTreeSet};

use archive::delta::DeltaTable;
use archive::tables::days::{TableDay, days_of};
use futures::future::try_join_all;
use model::{Day, Failure, TenantId, Tier};

use crate::archive::Archive;

/// What is left to be made.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Days that were tried. One that fails would keep the others waiting.
    tried: BTreeSet<Day>,
    /// Nothing is left. Whoever merges a day now makes its rollups, too.
    is_done: bool,
}

/// The days of a table.
pub(crate) async fn days_in(table: &DeltaTable) -> Result<BTreeMap<Day, TableDay>, Failure> {
    let snapshot = table.snapshot().await?;
    Ok(days_of(snapshot.iter().flat_map(|table| table.files()).map(|file| &**file)))
}

impl Backlog {
    /// Notes that a day was made, or that it cannot be.
    pub(crate) fn note(&mut self, day: Day) {
        self.tried.insert(day);
    }

    /// The next day to be made.
    pub(crate) async fn next(&mut self, archive: &Archive) -> Result<Option<Day>, Failure> {
        if self.is_done {
            return Ok(None);
        }
        for tenant in archive.tables.tenants().await? {
            let missing = match days_without_rollups(archive, &tenant).await {
                // Somebody has to repair its tables first.
                Err(failure) if !failure.is_retryable() => continue,
                missing => missing?,
            };
            // The newest one first, which most queries look at.
            let missing = missing.into_iter().rfind(|day| !self.tried.contains(day));
            if missing.is_some() {
                return Ok(missing);
            }
        }
        self.is_done = true;
        Ok(None)
    }
}

/// Days of which all samples are there, and not all of their rollups.
pub(crate) async fn days_without_rollups(
    archive: &Archive,
    tenant: &TenantId,
) -> Result<Vec<Day>, Failure> {
    let tables = &archive.tables;
    let mut missing = missing_in(Tier::ALL.map(|tier| tables.tier(tenant, tier))).await?;
    missing.extend(missing_in(Tier::ALL.map(|tier| tables.histogram_tier(tenant, tier))).await?);
    missing.sort_unstable();
    missing.dedup();
    Ok(missing)
}

/// The same in the tables of one kind of samples.
async fn missing_in(tables: [DeltaTable; 4]) -> Result<Vec<Day>, Failure> {
    let tables = try_join_all(tables.iter().map(days_in)).await?;
    let [samples, rollups @ ..] = &tables[..] else { return Ok(Vec::new()) };
    let has = |tier: &BTreeMap<Day, TableDay>, day: &Day, samples: &TableDay| {
        tier.get(day).is_some_and(|rollups| rollups.version == samples.version)
    };
    let whole = samples.iter().filter(|(_, samples)| samples.kept.is_none());
    let missing = whole.filter(|(day, of)| !rollups.iter().all(|tier| has(tier, day, of)));
    Ok(missing.map(|(day, _)| *day).collect())
}
