//! The second stage of an archive read: chooses a tier for each day, and opens their files.

use std::collections::BTreeSet;
use std::sync::Arc;

use ::archive::raw::RollupNumber;
use ::archive::select::{
    ArchiveSnapshot, CatalogProgress, RolledSearch, SeriesSearch, Stretch, TierDays,
};
use cluster::client::reads::{ResolutionMode, SourceResolution};
use futures::future::try_join;
use model::{Day, Failure, Tier, TimeRange, TimestampMs};
use promql::annotation::Annotation;
use promql::fragment::{Fragment, RangeFunction, RollupNeeds, Window};
use promql::observe::ArchivePart;

use super::super::cover::{Cover, Demand, Spread};
use super::super::cuts;
use super::super::read_basis::ReadBasis;
use super::super::widening::Widening;
use super::cost::{ReadCosts, coarsest_joined, may_check_sums, numbers_to_read};
use super::fetch::PartitionInput;
use super::scan::{RollupLayout, SumCheck};

/// A fragment with all its inputs. It can be executed once its archived series are selected.
#[derive(Clone)]
pub(super) struct ReadPlan {
    pub(super) fragment: Fragment,
    pub(super) fetched: PartitionInput,
    pub(super) search: Arc<ArchiveSearch>,
}

/// The archive's input to a fragment: the tiers to read, and the files in which its series are selected.
pub(super) struct ArchiveSearch {
    pub(super) tiers: TierPlan,
    pub(super) widening: Widening,
    pub(super) samples: SeriesSearch,
    pub(super) rollups: RolledSearch,
    /// The numbers that are read of each rollup.
    pub(super) numbers: Vec<RollupNumber>,
    /// The coarsest tier whose rollups are joined as they are read.
    pub(super) coarsest_joined: Tier,
    /// As [`::archive::select::ArchivedSeries::is_bulk`].
    pub(super) is_bulk: bool,
    pub(super) spread: Option<Spread>,
    /// The catalog of the snapshot, which peers need for their shards.
    pub(super) catalog: CatalogProgress,
}

/// The time ranges that are read from each tier.
pub(super) struct TierPlan {
    pub(super) cover: Cover,
    /// The range that is read as raw samples.
    pub(super) samples: TimeRange,
    /// The ranges that are read as rollups.
    pub(super) rollups: Vec<Stretch>,
    /// The scan that combines samples and rollups; `None` if only raw samples are read.
    pub(super) scan: Option<ScanKind>,
}

/// The kind of input that a scan of samples and rollups gives to the fragment.
#[derive(Clone)]
pub(super) enum ScanKind {
    /// Rollups, which include the raw samples.
    Rollups(RollupLayout),
    /// The samples in this range. Expired ones are derived from rollups.
    Samples(TimeRange),
}

impl ReadPlan {
    /// Finds the archived data that completes `fetched`.
    pub(super) async fn new(
        basis: &ReadBasis,
        fragment: Fragment,
        fetched: PartitionInput,
        resolution: SourceResolution,
        is_bulk: bool,
    ) -> Result<Self, Failure> {
        let demand = demand(resolution, &fragment, fetched.since_ms, fragment.rolls_up());
        let search =
            ArchiveSearch::new(&basis.archive, &fragment, &demand, &fetched, resolution.mode)
                .await?;
        report_cover(&fragment, &search.tiers.cover);
        Ok(Self { fragment, fetched, search: Arc::new(ArchiveSearch { is_bulk, ..search }) })
    }
}

impl ArchiveSearch {
    /// Chooses the tiers for `demand`, and opens the files that may have the series of `fragment`.
    pub(super) async fn new(
        archive: &ArchiveSnapshot,
        fragment: &Fragment,
        demand: &Demand,
        fetched: &PartitionInput,
        mode: ResolutionMode,
    ) -> Result<Self, Failure> {
        let tenant = &fragment.tenant;
        let matchers = &fragment.selector.matchers;
        let days = archive.tier_days_around(tenant, matchers, demand.range).await?;
        let costs = ReadCosts::estimate(archive, fragment, demand).await?;
        let mut tiers = TierPlan::new(demand, &days, fragment, fetched, costs);
        let widening = Widening::new(mode, fragment, &tiers.cover);
        let width_ms = fragment.window.width_ms();
        let adjacent = widening.adjacent(&tiers.cover, &days, width_ms, fetched.since_ms);
        tiers.widen(&widening, adjacent);
        let coarsest_joined = tiers.divide_at_cuts(fragment);
        let samples = archive.search(tenant, matchers, tiers.samples);
        let rollups = archive.search_rolled(tenant, matchers, &tiers.rollups);
        let (samples, rollups) = try_join(samples, rollups).await?;
        let numbers = numbers_to_read(&fragment.window, !widening.ranges().is_empty());
        Ok(Self {
            tiers,
            widening,
            samples,
            rollups,
            numbers,
            coarsest_joined,
            is_bulk: false,
            spread: demand.spread,
            catalog: archive.progress(),
        })
    }
}

impl TierPlan {
    fn new(
        demand: &Demand,
        days: &TierDays,
        fragment: &Fragment,
        fetched: &PartitionInput,
        costs: ReadCosts,
    ) -> Self {
        let needs = fragment.needs();
        let is_raw = |stretch: &Stretch| stretch.tier == Tier::Raw;
        let Some(cuts) = demand.cuts.filter(|_| demand.spread.is_none()) else {
            let cover = Cover::new(demand, days, &BTreeSet::new());
            let mut rollups = cover.stretches.clone();
            rollups.retain(|stretch| !is_raw(stretch));
            let scan = (!rollups.is_empty()).then_some(ScanKind::Samples(needs));
            return Self { cover, samples: needs, rollups, scan };
        };
        // Late samples are in no rollup. They are merged with the raw samples of their day, or added to its rollups if the raw
        // samples have expired.
        let late = &fetched.late_days;
        let prefers_samples = costs.prefers_samples(demand, fetched.rollups.is_some());
        let cover = Cover::new(&Demand { prefers_samples, ..*demand }, days, late);
        let is_all_raw = cover.stretches.iter().all(is_raw);
        if fetched.rollups.is_none() && is_all_raw && !costs.rolls_samples_up(fragment, cuts) {
            return Self { cover, samples: needs, rollups: vec![], scan: None };
        }
        let added = late_rollups(&cover, late);
        let is_late = |it: &Stretch| is_raw(it) && late.contains(&Day::of(it.range.end_ms));
        let (late, rollups): (Vec<Stretch>, Vec<Stretch>) =
            cover.stretches.iter().partition(|stretch| is_late(stretch));
        let mut sampled: Vec<TimeRange> = late.iter().map(|stretch| stretch.range).collect();
        let ranges = late.iter().chain(&added).map(|stretch| stretch.range);
        let samples = ranges
            .reduce(|a, b| TimeRange::new(a.start_ms.min(b.start_ms), a.end_ms.max(b.end_ms)))
            .unwrap_or(TimeRange::new(0, -1));
        if fetched.rollups.is_none() {
            sampled.push(TimeRange::new(fetched.since_ms, TimestampMs::MAX));
        }
        let sum_check = (is_all_raw && may_check_sums(fragment)).then(SumCheck::default);
        let cut_until_ms = cover.cut_until_ms();
        let scan = ScanKind::Rollups(RollupLayout {
            cuts,
            cut_until_ms,
            downsampled: vec![],
            sampled,
            added,
            sum_check,
        });
        Self { cover, samples, rollups, scan: Some(scan) }
    }

    /// Keeps the rollups whole that `widening` needs, and reads the `adjacent` ones, too.
    fn widen(&mut self, widening: &Widening, adjacent: Vec<Stretch>) {
        let downsampled = widening.ranges();
        if downsampled.is_empty() {
            return;
        }
        self.rollups.extend(adjacent);
        self.rollups.sort_by_key(|stretch| stretch.range.start_ms);
        if let Some(ScanKind::Rollups(layout)) = &mut self.scan {
            layout.cut_until_ms = TimestampMs::MIN;
            layout.downsampled = downsampled;
        }
    }

    /// Divides the stretches that are read as one rollup each, and returns the coarsest tier that has such stretches.
    fn divide_at_cuts(&mut self, fragment: &Fragment) -> Tier {
        let Some(ScanKind::Rollups(layout)) = &self.scan else { return Tier::Raw };
        // Late samples are added to single rollups. On downsampled days, a window that is shorter than a rollup reads the
        // adjacent ones, and a plain selector, whose cuts have no width, times a stale marker by a single rollup's interval.
        let needs_single_rollups = !layout.added.is_empty()
            || layout.downsampled.iter().any(|days| days.resolution_ms > layout.cuts.width_ms);
        let coarsest =
            if needs_single_rollups { Tier::Raw } else { coarsest_joined(fragment, layout.cuts) };
        self.rollups = cuts::divide(&self.rollups, &layout.cuts, coarsest);
        coarsest
    }
}

/// The parts of `cover` that are rollups of `late` days.
fn late_rollups(cover: &Cover, late: &BTreeSet<Day>) -> Vec<Stretch> {
    let mut parts = vec![];
    for Stretch { tier, range } in cover.stretches.iter().filter(|it| it.tier != Tier::Raw) {
        for day in late.range(Day::of(range.start_ms)..=Day::of(range.end_ms)) {
            let start_ms = range.start_ms.max(day.previous().end_ms().saturating_add(1));
            let range = TimeRange::new(start_ms, range.end_ms.min(day.end_ms()));
            parts.push(Stretch { tier: *tier, range });
        }
    }
    parts
}

/// The requirements of `fragment` on the archive, which is read for the times before `since_ms`.
pub(super) fn demand(
    SourceResolution { coarsest, mode }: SourceResolution,
    fragment: &Fragment,
    since_ms: TimestampMs,
    needs: Option<RollupNeeds>,
) -> Demand {
    let TimeRange { start_ms, end_ms } = fragment.needs();
    let range = TimeRange::new(start_ms, end_ms.min(since_ms - 1));
    let tolerance_ms = match fragment.grid {
        _ if mode != ResolutionMode::Fast => 0,
        grid if grid.is_instant() => fragment.window.width_ms() / 100,
        grid => grid.step_ms / 5,
    };
    let spread = needs.filter(|needs| needs.distributions).map(|_| match &fragment.window {
        Window::Range { function: RangeFunction::QuantileOverTime, .. } => Spread::Quantiles,
        _ => Spread::Variance,
    });
    Demand {
        range,
        cuts: needs.map(|needs| needs.cuts),
        coarsest,
        spread,
        tolerance_ms,
        prefers_samples: false,
    }
}

/// The warnings and infos of an archive read of all steps of `fragment`.
pub(in crate::storage::archive) async fn annotations(
    basis: &ReadBasis,
    fragment: &Fragment,
    resolution: SourceResolution,
) -> Result<Vec<Annotation>, Failure> {
    let since_ms = basis.boundary.whole_days_since_ms();
    let demand = demand(resolution, fragment, since_ms, fragment.rolls_up());
    let matchers = &fragment.selector.matchers;
    let days = basis.archive.tier_days_around(&fragment.tenant, matchers, demand.range).await?;
    let cover = Cover::new(&demand, &days, &BTreeSet::new());
    let infos = Widening::new(resolution.mode, fragment, &cover).annotations(fragment, &cover);
    Ok(infos.into_iter().chain(basis.warnings(fragment.needs())).collect())
}

/// Records the chosen tiers if the query is traced or explained.
fn report_cover(fragment: &Fragment, cover: &Cover) {
    let Some(observer) = fragment.account.observer() else { return };
    let selector = selector_text(fragment);
    for Stretch { tier, range } in cover.parts() {
        observer.archive(ArchivePart { selector: selector.clone(), tier, range });
    }
}

pub(super) fn selector_text(fragment: &Fragment) -> String {
    let matchers: Vec<String> =
        fragment.selector.matchers.iter().map(ToString::to_string).collect();
    format!("{{{}}}", matchers.join(", "))
}

#[cfg(test)]
mod tests;
