//! Chooses the files and objects from which each day of a backup is read.
//!
//! Retention may keep some series of a day at a finer resolution than the others. Each resolution is a *layer*, and each
//! series is in exactly one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::delta::{DataFile, DeltaTable};
use archive::inbox::ShipmentObject;
use archive::tables::SampleTables;
use archive::tables::days::{TableDay, days_of};
use model::deletes::DeleteList;
use model::labels::METRIC_NAME;
use model::matcher::satisfies_any;
use model::{Day, Failure, Labels, MatchOp, Matcher, TenantId, Tier, TimeRange};
use xxhash_rust::xxh3::xxh3_128;

use crate::source::SourceUnit;

/// Series that satisfy all matchers of one set; `None` for all series.
type Kept = Option<Vec<Vec<Matcher>>>;

/// The tables of floats and those of histograms, each as [`Tier::ALL`].
#[derive(Debug)]
pub(super) struct TenantTables([Vec<TierTable>; 2]);

#[derive(Debug)]
struct TierTable {
    tier: Tier,
    table: DeltaTable,
    days: BTreeMap<Day, TableDay>,
    files: BTreeMap<Day, Vec<Arc<DataFile>>>,
}

/// One layer of consecutive days.
#[derive(Debug)]
pub(super) struct BackupDays {
    first: Day,
    last: Day,
    /// The resolution of its rollups.
    pub(super) tier: Tier,
    kept: Kept,
    /// The series of finer layers.
    finer: Vec<Vec<Matcher>>,
    pub(super) floats: Option<TierFiles>,
    pub(super) histograms: Option<TierFiles>,
    /// Shipments and recovery copies.
    pub(super) shipped: Vec<ShipmentObject>,
}

/// The files of some days in one table.
#[derive(Debug)]
pub(super) struct TierFiles {
    pub(super) tier: Tier,
    pub(super) table: DeltaTable,
    pub(super) files: Vec<Arc<DataFile>>,
    pub(super) is_estimated: bool,
}

impl TenantTables {
    pub(super) async fn read(all: &SampleTables, tenant: &TenantId) -> Result<Self, Failure> {
        let (mut floats, mut histograms) = (Vec::new(), Vec::new());
        for tier in Tier::ALL {
            floats.push(TierTable::read(tier, all.tier(tenant, tier)).await?);
            histograms.push(TierTable::read(tier, all.histogram_tier(tenant, tier)).await?);
        }
        Ok(Self([floats, histograms]))
    }

    /// The days of each layer that may have selected series, coarsest layer first: a finer day would reject it. There is
    /// at least one layer.
    pub(super) fn layers(
        &self,
        shipped: Vec<ShipmentObject>,
        selectors: &[Vec<Matcher>],
    ) -> Vec<Vec<BackupDays>> {
        let stored = self.0.iter().flatten().flat_map(|table| table.days.keys());
        let mut by_day: BTreeMap<Day, Vec<_>> = stored.map(|day| (*day, Vec::new())).collect();
        for object in shipped {
            by_day.entry(object.shipment.day).or_default().push(object);
        }
        let mut layers: Vec<Vec<BackupDays>> = vec![Vec::new()];
        for (day, shipped) in by_day {
            let of_day = self.layers_of(day, &shipped, selectors);
            layers.resize_with(layers.len().max(of_day.len()), Vec::new);
            for (layer, days) in layers.iter_mut().zip(of_day.into_iter().rev()) {
                match layer.last_mut().filter(|last| last.continues_with(&days)) {
                    Some(last) => last.last = day,
                    None => layer.push(days),
                }
            }
        }
        layers
    }

    /// Finest first.
    fn layers_of(
        &self,
        day: Day,
        shipped: &[ShipmentObject],
        selectors: &[Vec<Matcher>],
    ) -> Vec<BackupDays> {
        let (mut layers, mut finer) = (Vec::new(), Vec::new());
        let tiers = self.tiers_of(day, selectors);
        for (at, (tier, kept)) in tiers.iter().enumerate() {
            let [floats, histograms] = self.0.each_ref().map(|tables| {
                // The two kinds do not leave a tier at the same moment.
                let reach = if kept.is_none() { tables.len() } else { 1 };
                tables[*tier as usize..].iter().take(reach).find_map(|table| table.files_of(day))
            });
            let is_last = at + 1 == tiers.len();
            if is_last || may_select(kept.as_deref().unwrap_or_default(), selectors) {
                layers.push(BackupDays {
                    first: day,
                    last: day,
                    tier: floats.iter().chain(&histograms).map(|it| it.tier).fold(*tier, Tier::max),
                    kept: kept.clone().filter(|_| !is_last),
                    finer: finer.clone(),
                    floats,
                    histograms,
                    shipped: shipped.to_vec(),
                });
            }
            finer.extend(kept.iter().flatten().cloned());
        }
        layers
    }

    /// The tiers that add series to the finer ones, up to the first that has all selected series.
    fn tiers_of(&self, day: Day, selectors: &[Vec<Matcher>]) -> Vec<(Tier, Kept)> {
        let mut tiers: Vec<(Tier, Kept)> = Vec::new();
        for tier in Tier::ALL {
            let found = self.0.iter().filter_map(|tables| tables[tier as usize].days.get(&day));
            let Some(stored) = found.max_by_key(|it| it.kept.is_some()) else { continue };
            if tiers.last().is_none_or(|(_, kept)| *kept != stored.kept) {
                tiers.push((tier, stored.kept.clone()));
            }
            let has_selected =
                !selectors.is_empty() && selectors.iter().all(|it| stored.has_all(it));
            if stored.kept.is_none() || has_selected {
                break;
            }
        }
        if tiers.is_empty() { vec![(Tier::Raw, None)] } else { tiers }
    }
}

impl TierTable {
    async fn read(tier: Tier, table: DeltaTable) -> Result<Self, Failure> {
        let snapshot = table.snapshot().await?;
        let all = || snapshot.iter().flat_map(|snapshot| snapshot.files());
        let mut files: BTreeMap<Day, Vec<Arc<DataFile>>> = BTreeMap::new();
        for file in all() {
            for day in days_of([&**file]).into_keys() {
                files.entry(day).or_default().push(Arc::clone(file));
            }
        }
        Ok(Self { tier, table, days: days_of(all().map(Arc::as_ref)), files })
    }

    fn files_of(&self, day: Day) -> Option<TierFiles> {
        let (files, is_estimated) =
            (self.files.get(&day)?.clone(), self.days.get(&day)?.is_estimated);
        Some(TierFiles { tier: self.tier, table: self.table.clone(), files, is_estimated })
    }
}

impl BackupDays {
    pub(super) const fn range(&self) -> TimeRange {
        TimeRange::new(self.first.range().start_ms, self.last.end_ms())
    }

    /// Whether a series is in this layer.
    pub(super) fn has(&self, labels: &Labels) -> bool {
        self.kept.as_ref().is_none_or(|sets| satisfies_any(labels, sets))
            && !satisfies_any(labels, &self.finer)
    }

    /// The same in all generations that have the same samples, since the names of files are never used again.
    pub(super) fn id(&self, tenant: &TenantId, deletes: &DeleteList) -> String {
        let Self { first, last, kept, finer, shipped, .. } = self;
        let mut names: BTreeSet<String> = shipped.iter().map(|it| it.path.to_string()).collect();
        for TierFiles { table, files, .. } in self.floats.iter().chain(&self.histograms) {
            names.extend(files.iter().map(|file| table.locate(&file.path).to_string()));
        }
        let text = format!("{tenant} {} {kept:?} {finer:?} {names:?}", deletes.version);
        format!("backup {first} {last} {:032x}", xxh3_128(text.as_bytes()))
    }

    pub(super) fn unit(&self, id: &str) -> SourceUnit {
        let Self { first, last, tier, .. } = *self;
        let days = if first == last { first.to_string() } else { format!("{first} to {last}") };
        let (name, range) = (format!("the backup of {days}"), Some(self.range()));
        SourceUnit { id: id.to_owned(), name, range, tier, labels: Labels::empty() }
    }

    /// Files of the coarse tiers have up to a month, and are then read once.
    fn continues_with(&self, next: &Self) -> bool {
        let is_same = |one: &Option<TierFiles>, other: &Option<TierFiles>| match (one, other) {
            (Some(a), Some(b)) => a.files == b.files && a.is_estimated == b.is_estimated,
            (a, b) => a.is_none() && b.is_none(),
        };
        self.last == next.first.previous()
            && self.shipped.is_empty()
            && next.shipped.is_empty()
            && (self.tier, &self.kept, &self.finer) == (next.tier, &next.kept, &next.finer)
            && is_same(&self.floats, &next.floats)
            && is_same(&self.histograms, &next.histograms)
    }
}

/// Whether a file may have selected series, by its range of metric names.
pub(super) fn may_have(file: &DataFile, selectors: &[Vec<Matcher>]) -> bool {
    let excludes = |it: &Matcher| {
        (it.name(), it.op()) == (METRIC_NAME, MatchOp::Equal)
            && !file.statistics.may_contain(it.value())
    };
    selectors.is_empty() || selectors.iter().any(|selector| !selector.iter().any(excludes))
}

/// Whether a selected series may satisfy one of `sets`.
fn may_select(sets: &[Vec<Matcher>], selectors: &[Vec<Matcher>]) -> bool {
    let contradicts = |one: &Matcher, other: &Matcher| {
        one.op() == MatchOp::Equal && one.name() == other.name() && !other.matches(one.value())
    };
    let is_disjoint = |selector: &[Matcher], set: &[Matcher]| {
        selector.iter().any(|a| set.iter().any(|b| contradicts(a, b) || contradicts(b, a)))
    };
    sets.iter().any(|set| selectors.is_empty() || selectors.iter().any(|it| !is_disjoint(it, set)))
}
