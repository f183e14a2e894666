//! What a delete would remove from the archive, and how far its range has to be widened.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::iter::once;
use std::sync::Arc;

use model::rollup::{RolledHistograms, RolledSeries, SampleRollup};
use model::{Day, Failure, Labels, Matcher, SeriesKey, TenantId, Tier, TimeRange, TimestampMs};

use super::catalog::TableKind;
use super::deleted::deleted_series;
use super::rolled::Stretch;
use super::row_groups::Wanted;
use super::samples::ReadCost;
use super::selection::Gathered;
use super::series_index::SeriesIndex;
use super::series_range::SeriesRange;
use super::snapshot::ArchiveSnapshot;
use crate::failure;

/// Series whose rollups of one window are in memory at a time.
const SERIES_AT_ONCE: usize = 256;

/// What a tier has of a selection. A series counts for all days of its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierPreview {
    /// The number of series.
    pub series: usize,
    /// The number of days with any of them.
    pub days: usize,
}

#[derive(Default)]
struct TierContents {
    series: HashSet<SeriesKey>,
    days: BTreeSet<Day>,
}

impl Gathered for TierContents {
    fn bytes(&self) -> usize {
        self.series.capacity() * size_of::<SeriesKey>()
    }
}

impl ArchiveSnapshot {
    /// The tiers that have series of any selector in `range`. Adds their keys to `series`, computed with the anonymous tenant.
    ///
    /// # Errors
    /// As [`Self::select`].
    pub async fn preview_delete(
        &self,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        range: TimeRange,
        series: &mut HashSet<SeriesKey>,
    ) -> Result<BTreeMap<Tier, TierPreview>, Failure> {
        let matcher_sets = &selectors.iter().map(Vec::as_slice).collect::<Vec<_>>();
        let mut tiers = BTreeMap::new();
        for tier in Tier::ALL {
            let kinds = [TableKind::Numbers(tier), TableKind::Histograms(tier)];
            let tables = &kinds.map(|kind| (kind, Arc::from([range])));
            let wanted = Wanted { tenant, matcher_sets, tables };
            let groups = self.shared.row_groups(&self.archived, wanted).await?;
            let (extents, filter) =
                (self.extents(&groups, range), self.delete_filter(tenant, &[], range));
            let selectors = selectors.to_vec();
            let add = move |found: &mut TierContents, group: usize, index: &SeriesIndex| {
                let (extent, mut series) = (extents[group], index.find_any(&selectors));
                let deleted = deleted_series(index, &filter, extent);
                series.retain(|series| deleted.binary_search(series).is_err());
                if !series.is_empty() {
                    found
                        .days
                        .extend((Day::of(extent.start_ms).0..=Day::of(extent.end_ms).0).map(Day));
                    found.series.extend(series_keys(index, &series));
                }
                if found.bytes() > failure::SELECTED_BYTES_MAX {
                    return Err(failure::too_large(found.series.len(), "series"));
                }
                Ok(())
            };
            let found = TierContents::default();
            let found = self
                .shared
                .look_at_series(&groups, SeriesRange::ALL, matcher_sets, found, add)
                .await?;
            if !found.series.is_empty() {
                tiers.insert(
                    tier,
                    TierPreview { series: found.series.len(), days: found.days.len() },
                );
            }
            series.extend(found.series);
        }
        Ok(tiers)
    }

    /// `range`, extended to whole windows where it cuts a rollup whose finer data has expired.
    ///
    /// # Errors
    /// As [`Self::select`].
    pub async fn widened_delete(
        &self,
        tenant: &TenantId,
        selectors: &[Vec<Matcher>],
        mut range: TimeRange,
    ) -> Result<TimeRange, Failure> {
        // Other deletes may be undone.
        let stored = self.clone().for_writes();
        // From fine to coarse: a bound that was moved for one series may cut a coarser rollup of another.
        for tier in [Tier::FiveMinutes, Tier::OneHour, Tier::OneDay] {
            for selector in selectors {
                let before_ms = range.start_ms.saturating_sub(1);
                if let Some(window) = stored.cut_window(tenant, selector, tier, before_ms).await? {
                    range.start_ms = window.start_ms;
                }
                if let Some(window) =
                    stored.cut_window(tenant, selector, tier, range.end_ms).await?
                {
                    range.end_ms = window.end_ms;
                }
            }
        }
        Ok(range)
    }

    /// The window of `tier` in which a rollup has samples both up to `t` and after it, and no finer tier has all of them.
    async fn cut_window(
        &self,
        tenant: &TenantId,
        selector: &[Matcher],
        tier: Tier,
        t: TimestampMs,
    ) -> Result<Option<TimeRange>, Failure> {
        let all = Stretch { tier, range: TimeRange::ALL };
        let Some(window) = all.window_across(t) else { return Ok(None) };
        let (days, finer) = (self.tier_days(tenant, selector).await?, &Tier::ALL[..tier as usize]);
        if finer.iter().any(|finer| days.has(*finer, Day::of(window.range.end_ms))) {
            return Ok(None);
        }
        let mut cut: HashMap<Labels, u64> = HashMap::new();
        self.visit_rollups(tenant, selector, window, |labels, numbers, histograms| {
            if is_cut(&numbers.rollups, t) || is_cut(&histograms.rollups, t) {
                cut.insert(labels.clone(), samples_of(numbers, histograms));
            }
        })
        .await?;
        for tier in finer {
            let window = Stretch { tier: *tier, ..window };
            self.visit_rollups(tenant, selector, window, |labels, numbers, histograms| {
                if cut.get(labels).is_some_and(|all| samples_of(numbers, histograms) >= *all) {
                    cut.remove(labels);
                }
            })
            .await?;
        }
        Ok((!cut.is_empty()).then_some(window.range))
    }

    async fn visit_rollups(
        &self,
        tenant: &TenantId,
        selector: &[Matcher],
        stretch: Stretch,
        mut visit: impl FnMut(&Labels, &RolledSeries, &RolledHistograms) + Send,
    ) -> Result<(), Failure> {
        let cover = [stretch];
        let selected =
            Box::pin(self.select_rolled(tenant, selector, &cover)).await?.with_numbers(&[]);
        let mut series = selected.series().iter();
        let (mut reader, mut cost) = (selected.reader(once(0..series.len())), ReadCost::default());
        while series.len() > 0 {
            let mut page = reader.next(SERIES_AT_ONCE, &mut cost).await?;
            for labels in series.by_ref().take(page.series_left()) {
                let (mut numbers, mut histograms) = Default::default();
                page.take(&mut numbers, &mut histograms);
                visit(labels, &numbers, &histograms);
            }
        }
        Ok(())
    }
}

/// The keys of some series, computed with the anonymous tenant.
fn series_keys(index: &SeriesIndex, series: &[u32]) -> impl Iterator<Item = SeriesKey> {
    let tenant = TenantId::anonymous();
    let mut encoded = Vec::new();
    series.iter().map(move |series| {
        encoded.clear();
        index.put_labels(*series, &mut encoded);
        SeriesKey::of_encoded(&tenant, &encoded)
    })
}

fn is_cut<R: SampleRollup>(rollups: &[R], t: TimestampMs) -> bool {
    rollups.iter().map(R::times_ms).any(|(first_ms, last_ms)| (first_ms..last_ms).contains(&t))
}

fn samples_of(numbers: &RolledSeries, histograms: &RolledHistograms) -> u64 {
    let counts = numbers.rollups.iter().map(|rollup| rollup.count);
    counts.chain(histograms.rollups.iter().map(|rollup| rollup.count)).fold(0, u64::saturating_add)
}
