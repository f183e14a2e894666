//! Questions about series and their labels, answered from label columns alone.
//!
//! Days whose samples have outlived their retention are answered for by the coarsest tier, which has the fewest rows. Its
//! files may have several days; then a series counts for all of them. A deleted series is omitted where its deletes cover
//! all that the request includes of these days.
//!
//! Lists of label names and of metric names use the names that a file stores, unless a matcher or a delete needs its series.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use model::deletes::{Delete, DeleteFilter, DeletedRanges};
use model::labels::METRIC_NAME;
use model::series::SeriesRequest;
use model::{Day, Failure, Labels, Matcher, Tier, TimeRange};

use super::catalog::{ArchivedFile, TableKind};
use super::deleted::deleted_series;
use super::rolled::{Stretch, by_tier, tables_of};
use super::row_groups::{OPENS_AT_ONCE, RowGroup, Wanted, WantedFile, may_match};
use super::selection::{Gathered, Selection};
use super::series_index::SeriesIndex;
use super::series_range::SeriesRange;
use super::snapshot::{ArchiveSnapshot, Shared};
use crate::blocking::spawn_blocking;
use crate::failure;
use crate::memory_cache::{FileId, FilePart};
use crate::raw::{FileError, FileNames, StoredNames};

/// A limited list of series first reads the files and row groups that have this many rows, because these usually suffice.
const FIRST_ROWS: u64 = 1 << 16;

/// The tiers in the order in which they are asked for labels.
const PREFERRED: [Tier; 4] = [Tier::Raw, Tier::OneDay, Tier::OneHour, Tier::FiveMinutes];

/// Texts that were found.
#[derive(Debug, Default)]
struct Texts {
    found: BTreeSet<String>,
    bytes: usize,
}

/// Series that were found.
#[derive(Debug)]
struct FoundSeries {
    found: Selection,
    /// As [`SeriesRequest::limit`].
    limit: usize,
}

impl ArchiveSnapshot {
    /// The labels of the series asked for, ascending. A series counts for whole days. With a limit, any of them are returned.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn series(&self, request: &SeriesRequest) -> Result<Vec<Labels>, Failure> {
        let selection = Selection::new(DeleteFilter::default(), None);
        let mut found = FoundSeries { found: selection, limit: request.limit };
        let mut files = self.files(request).await?;
        if request.limit > 0 {
            let rows = files.iter().map(|(_, file)| file.statistics.rows);
            let first = files.drain(..count_first(rows)).collect();
            let mut groups = self.groups_of(request, first).await?;
            let rows = groups.iter().map(|group| group.file.rows(group.number));
            let first: Vec<RowGroup> = groups.drain(..count_first(rows)).collect();
            found = self.look(request, &first, found, FoundSeries::add).await?;
            found = self.look(request, &groups, found, FoundSeries::add).await?;
        }
        if !found.is_complete() {
            let groups = self.groups_of(request, files).await?;
            found = self.look(request, &groups, found, FoundSeries::add).await?;
        }
        let mut series = found.found.into_labels();
        series.sort_unstable();
        Ok(series)
    }

    /// Their label names, ascending.
    ///
    /// # Errors
    /// As [`Self::select`].
    #[chassis::boxed]
    pub async fn label_names(&self, request: &SeriesRequest) -> Result<Vec<String>, Failure> {
        let mut files = self.files(request).await?;
        let mut found = Texts::default();
        if request.matcher_sets.is_empty() {
            let add = |found: &mut Texts, names: &FileNames| {
                names.labels.iter().try_for_each(|name| found.add(name))
            };
            found = self.take_stored_names(request, &mut files, add).await?;
        }
        let add = |found: &mut Texts, index: &SeriesIndex, series: Option<Vec<u32>>| match series {
            None => index.names().try_for_each(|name| found.add(name)),
            Some(series) => index.names_of(&series).try_for_each(|name| found.add(name)),
        };
        let groups = self.groups_of(request, files).await?;
        Ok(self.look(request, &groups, found, add).await?.into_list(request.limit))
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
        let mut files = self.files(request).await?;
        let mut found = Texts::default();
        let mut matchers = request.matcher_sets.iter().flatten();
        if name == METRIC_NAME && matchers.all(|matcher| matcher.name() == METRIC_NAME) {
            let sets: Arc<[Vec<Matcher>]> = request.matcher_sets.as_slice().into();
            let add = move |found: &mut Texts, names: &FileNames| {
                let mut metrics = names.metrics.iter().filter(|it| matches_metric(&sets, it));
                metrics.try_for_each(|metric| found.add(metric))
            };
            found = self.take_stored_names(request, &mut files, add).await?;
        }
        let name = name.to_owned();
        let add =
            move |found: &mut Texts, index: &SeriesIndex, series: Option<Vec<u32>>| match series {
                None => index.values(&name).try_for_each(|value| found.add(value)),
                Some(series) => {
                    index.values_of(&name, &series).try_for_each(|value| found.add(value))
                }
            };
        let groups = self.groups_of(request, files).await?;
        Ok(self.look(request, &groups, found, add).await?.into_list(request.limit))
    }

    /// Removes the `files` whose stored names are exact for `request`, and returns the names that `add` collects from them.
    async fn take_stored_names(
        &self,
        request: &SeriesRequest,
        files: &mut Vec<WantedFile>,
        add: impl Fn(&mut Texts, &FileNames) -> Result<(), Failure> + Clone + Send + 'static,
    ) -> Result<Texts, Failure> {
        let filter = self.delete_filter(&request.tenant, &[], TimeRange::ALL);
        let mut named = Vec::new();
        files.retain(|(_, file)| {
            let extent = self.extent(file.days, request.range);
            let names = file.names.filter(|_| !may_hide_series(&filter, file, extent));
            named.extend(names.map(|names| (Arc::clone(file), names)));
            names.is_none()
        });
        let mut found = Texts::default();
        for named in named.chunks(OPENS_AT_ONCE) {
            let all: Vec<_> = named.iter().map(|(file, it)| self.shared.names(file, *it)).collect();
            let all = try_join_all(all).await?;
            let add = add.clone();
            let add_all = move || all.iter().try_for_each(|it| add(&mut found, it)).map(|()| found);
            found = spawn_blocking(add_all).await??;
            self.shared
                .selection_limit
                .as_ref()
                .map_or(Ok(()), |limit| limit.check(found.bytes))?;
        }
        Ok(found)
    }

    /// The files that may have the requested series.
    async fn files(&self, request: &SeriesRequest) -> Result<Vec<WantedFile>, Failure> {
        let tables = &self.tables(request).await?;
        let wanted = Wanted { tenant: &request.tenant, matcher_sets: &sets_of(request), tables };
        self.shared.files(&self.archived, wanted).await
    }

    async fn groups_of(
        &self,
        request: &SeriesRequest,
        files: Vec<WantedFile>,
    ) -> Result<Vec<RowGroup>, Failure> {
        self.shared.groups_of(files, &sets_of(request)).await
    }

    /// Calls `add` with the requested series of each row group, or with `None` if these are all that it has.
    async fn look<T: Gathered>(
        &self,
        request: &SeriesRequest,
        groups: &[RowGroup],
        found: T,
        add: impl Fn(&mut T, &SeriesIndex, Option<Vec<u32>>) -> Result<(), Failure>
        + Clone
        + Send
        + 'static,
    ) -> Result<T, Failure> {
        let extents = self.extents(groups, request.range);
        let filter = self.delete_filter(&request.tenant, &[], TimeRange::ALL);
        let matcher_sets = request.matcher_sets.clone();
        let add = move |found: &mut T, group: usize, index: &SeriesIndex| {
            let deleted = deleted_series(index, &filter, extents[group]);
            if matcher_sets.is_empty() && deleted.is_empty() {
                return add(found, index, None);
            }
            let mut series = index.find_any(&matcher_sets);
            series.retain(|series| deleted.binary_search(series).is_err());
            add(found, index, Some(series))
        };
        self.shared.look_at_series(groups, SeriesRange::ALL, &sets_of(request), found, add).await
    }

    /// The part of `range` in which each row group may have samples.
    pub(super) fn extents(&self, groups: &[RowGroup], range: TimeRange) -> Arc<[TimeRange]> {
        groups.iter().map(|group| self.extent(group.days, range)).collect()
    }

    /// The part of `range` in which a file of these `days` may have samples.
    fn extent(&self, days: TimeRange, range: TimeRange) -> TimeRange {
        let end_ms = days.end_ms.min(range.end_ms).min(self.archived.newest_ms);
        TimeRange::new(days.start_ms.max(range.start_ms).min(end_ms), end_ms)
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

impl Shared {
    /// The names that `file` stores.
    async fn names(
        &self,
        file: &ArchivedFile,
        names: StoredNames,
    ) -> Result<Arc<FileNames>, Failure> {
        let load = async {
            let name: Arc<str> = file.path.as_ref().into();
            let range = names.range(file.tail);
            let read = self.objects.read_uncached(&file.path, std::slice::from_ref(&range)).await;
            let read =
                read.map_err(|source| FileError::Unread { file: Arc::clone(&name), source })?;
            let decode = move || FileNames::decode(name, range, names.crc32c, &read.concat());
            let decoded = spawn_blocking(decode).await??;
            let bytes = decoded.memory_bytes();
            Ok((Arc::new(decoded), bytes))
        };
        self.cache.get_or_load(&(FileId::of(file.path.as_ref()), FilePart::Names), load).await
    }
}

fn sets_of(request: &SeriesRequest) -> Vec<&[Matcher]> {
    request.matcher_sets.iter().map(Vec::as_slice).collect()
}

/// Whether `metric` satisfies one of the sets, whose matchers are all for the metric name; true without a set.
fn matches_metric(matcher_sets: &[Vec<Matcher>], metric: &str) -> bool {
    matcher_sets.is_empty()
        || matcher_sets.iter().any(|set| set.iter().all(|it| it.matches(metric)))
}

/// Whether deletes may cover all of `extent` for a series of `file`.
fn may_hide_series(filter: &DeleteFilter, file: &ArchivedFile, extent: TimeRange) -> bool {
    let may_contain = |metric: &str| file.statistics.may_contain(metric);
    let applies = |it: &&Arc<Delete>| it.selectors.iter().any(|set| may_match(set, &may_contain));
    let ranges = filter.deletes().iter().filter(applies).map(|delete| delete.range);
    ranges.collect::<DeletedRanges>().covers(extent)
}

/// The number of files or row groups with these `rows` that are needed to reach [`FIRST_ROWS`].
fn count_first(rows: impl Iterator<Item = u64>) -> usize {
    let before = rows.scan(0, |sum, rows| Some(std::mem::replace(sum, *sum + rows)));
    before.take_while(|before| *before < FIRST_ROWS).count()
}

impl FoundSeries {
    fn add(&mut self, index: &SeriesIndex, series: Option<Vec<u32>>) -> Result<(), Failure> {
        for number in series.unwrap_or_else(|| index.find(&[])) {
            if self.is_complete() {
                break;
            }
            self.found.add_series(index, number, index.key(number))?;
        }
        Ok(())
    }
}

impl Gathered for FoundSeries {
    fn bytes(&self) -> usize {
        self.found.bytes()
    }

    fn is_complete(&self) -> bool {
        self.limit > 0 && self.found.len() >= self.limit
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
        self.found.into_iter().take(if limit == 0 { usize::MAX } else { limit }).collect()
    }
}
