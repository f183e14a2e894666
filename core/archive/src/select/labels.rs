//! Questions about series and their labels, answered from label columns alone.
//!
//! Days whose samples have outlived their retention are answered for by the coarsest tier, which has the fewest rows. Its
//! files may have several days; then a series counts for all of them. A deleted series is omitted where its deletes cover
//! all that the request includes of these days.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::series::SeriesRequest;
use model::{Day, Failure, Labels, Matcher, Tier, TimeRange};

use super::catalog::TableKind;
use super::deleted::deleted_series;
use super::rolled::{Stretch, by_tier, tables_of};
use super::row_groups::{RowGroup, Wanted};
use super::selection::{Gathered, Selection};
use super::series_index::SeriesIndex;
use super::snapshot::ArchiveSnapshot;
use crate::failure;

/// The tiers in the order in which they are asked for labels.
const PREFERRED: [Tier; 4] = [Tier::Raw, Tier::OneDay, Tier::OneHour, Tier::FiveMinutes];

/// Texts that were found.
#[derive(Debug, Default)]
struct Texts {
    found: BTreeSet<String>,
    bytes: usize,
}

impl ArchiveSnapshot {
    /// The labels of the series asked for, ascending. A series counts for whole days.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn series(&self, request: &SeriesRequest) -> Result<Vec<Labels>, Failure> {
        let add = |found: &mut Selection, index: &SeriesIndex, series: Option<Vec<u32>>| {
            let series = series.unwrap_or_else(|| index.find(&[]));
            series.into_iter().try_for_each(|series| found.add_series(index, series).map(drop))
        };
        let found = self.look(request, Selection::default(), add).await?;
        let mut series = found.into_labels();
        series.sort_unstable();
        truncate(&mut series, request.limit);
        Ok(series)
    }

    /// Their label names, ascending.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn label_names(&self, request: &SeriesRequest) -> Result<Vec<String>, Failure> {
        let add = |found: &mut Texts, index: &SeriesIndex, series: Option<Vec<u32>>| match series {
            None => index.names().try_for_each(|name| found.add(name)),
            Some(series) => index.names_of(&series).try_for_each(|name| found.add(name)),
        };
        Ok(self.look(request, Texts::default(), add).await?.into_list(request.limit))
    }

    /// The values that they have for a label, ascending.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn label_values(
        &self,
        name: &str,
        request: &SeriesRequest,
    ) -> Result<Vec<String>, Failure> {
        let name = name.to_owned();
        let add =
            move |found: &mut Texts, index: &SeriesIndex, series: Option<Vec<u32>>| match series {
                None => index.values(&name).try_for_each(|value| found.add(value)),
                Some(series) => {
                    index.values_of(&name, &series).try_for_each(|value| found.add(value))
                }
            };
        Ok(self.look(request, Texts::default(), add).await?.into_list(request.limit))
    }

    /// Calls `add` with the requested series of each row group, or with `None` if these are all that it has.
    async fn look<T: Gathered>(
        &self,
        request: &SeriesRequest,
        found: T,
        add: impl Fn(&mut T, &SeriesIndex, Option<Vec<u32>>) -> Result<(), Failure>
        + Clone
        + Send
        + 'static,
    ) -> Result<T, Failure> {
        let SeriesRequest { tenant, matcher_sets, range, .. } = request;
        let sets: Vec<&[Matcher]> = matcher_sets.iter().map(Vec::as_slice).collect();
        let tables = &self.tables(request).await?;
        let wanted = Wanted { tenant, matcher_sets: &sets, tables };
        let groups = self.shared.row_groups(&self.archived, wanted).await?;
        let (extents, filter) =
            (self.extents(&groups, *range), self.delete_filter(tenant, &[], TimeRange::ALL));
        let matcher_sets = matcher_sets.clone();
        let add = move |found: &mut T, group: usize, index: &SeriesIndex| {
            let deleted = deleted_series(index, &filter, extents[group]);
            if matcher_sets.is_empty() && deleted.is_empty() {
                return add(found, index, None);
            }
            let mut series = index.find_any(&matcher_sets);
            series.retain(|series| deleted.binary_search(series).is_err());
            add(found, index, Some(series))
        };
        self.shared.look_at_series(&groups, &sets, found, add).await
    }

    /// The part of `range` in which each row group may have samples.
    pub(super) fn extents(&self, groups: &[RowGroup], range: TimeRange) -> Arc<[TimeRange]> {
        let extent = |RowGroup { days, .. }: &RowGroup| {
            let end_ms = days.end_ms.min(range.end_ms).min(self.archived.newest_ms);
            TimeRange::new(days.start_ms.max(range.start_ms).min(end_ms), end_ms)
        };
        groups.iter().map(extent).collect()
    }

    /// The tables that answer, each with its days.
    async fn tables(
        &self,
        request: &SeriesRequest,
    ) -> Result<Vec<(TableKind, Arc<[TimeRange]>)>, Failure> {
        let SeriesRequest { tenant, matcher_sets, range, .. } = request;
        let (first, last) = (Day::of(range.start_ms), Day::of(range.end_ms).min(self.archived.day));
        let matchers = match &matcher_sets[..] {
            [matchers] => matchers.as_slice(),
            _ => &[],
        };
        let days = self.tier_days(tenant, matchers).await?;
        let stretches = days.days().filter(|day| (first..=last).contains(day)).map(|day| {
            let tier = PREFERRED.into_iter().find(|tier| days.has(*tier, day));
            Stretch { tier: tier.unwrap_or(Tier::Raw), range: day.range() }
        });
        Ok(tables_of(&by_tier(&stretches.collect::<Vec<_>>())))
    }
}

impl Gathered for Texts {
    fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Texts {
    fn add(&mut self, text: &str) -> Result<(), Failure> {
        if !self.found.contains(text) {
            self.bytes += text.len() + size_of::<String>();
            if self.bytes > failure::SELECTED_BYTES_MAX {
                return Err(failure::too_large(self.found.len(), "texts"));
            }
            self.found.insert(text.to_owned());
        }
        Ok(())
    }

    fn into_list(self, limit: usize) -> Vec<String> {
        let mut texts = self.found.into_iter().collect();
        truncate(&mut texts, limit);
        texts
    }
}

fn truncate<T>(list: &mut Vec<T>, limit: usize) {
    if limit > 0 {
        list.truncate(limit);
    }
}
