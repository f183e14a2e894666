//! Which parts of files may have what a query asks for, and the series in them.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::labels::METRIC_NAME;
use model::{Day, Failure, Matcher, TenantId, TimeRange};

use super::catalog::{Archived, ArchivedFile, TableKind};
use super::selection::Gathered;
use super::series_index::SeriesIndex;
use super::series_range::SeriesRange;
use super::snapshot::Shared;
use crate::blocking::spawn_blocking;
use crate::memory_cache::{CacheKey, FileId, FilePart};
use crate::raw::{FileBytes, FileError, TableFile};

/// Files that are opened at a time.
pub(super) const OPENS_AT_ONCE: usize = 32;

/// Files up to this size are read whole, with one request instead of three or more. 2 MiB take as long as two.
const WHOLE_BYTES_MAX: u64 = 2 << 20;

/// Row groups whose series are in memory for a query at a time, however many the cache has.
const INDEXES_AT_ONCE: usize = 16;

/// A search examines this many label values and series in less time than it takes to wake another thread.
const INLINE_SEARCH_MAX: usize = 16_384;

/// A row group of a file.
#[derive(Debug, Clone)]
pub(super) struct RowGroup {
    pub(super) kind: TableKind,
    pub(super) file: Arc<TableFile>,
    pub(super) number: usize,
    /// As [`ArchivedFile::days`].
    pub(super) days: TimeRange,
}

/// What a query asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) tenant: &'a TenantId,
    /// Series that satisfy one of these sets; any without a set.
    pub(super) matcher_sets: &'a [&'a [Matcher]],
    /// For each table, ranges of time that ascend and do not overlap.
    pub(super) tables: &'a [(TableKind, Arc<[TimeRange]>)],
}

/// A file, with the table that has it.
pub(super) type WantedFile = (TableKind, Arc<ArchivedFile>);

impl Shared {
    /// The row groups that may have what is wanted, table by table, each by day.
    pub(super) async fn row_groups(
        &self,
        archived: &Archived,
        wanted: Wanted<'_>,
    ) -> Result<Vec<RowGroup>, Failure> {
        let files = self.files(archived, wanted).await?;
        self.groups_of(files, wanted.matcher_sets).await
    }

    /// The files that may have the `wanted` series, table by table, each by day.
    pub(super) async fn files(
        &self,
        archived: &Archived,
        wanted: Wanted<'_>,
    ) -> Result<Vec<WantedFile>, Failure> {
        let Wanted { tenant, matcher_sets, tables } = wanted;
        let mut files = Vec::new();
        for (kind, ranges) in tables {
            let days = days_of(ranges, archived.day);
            archived.check(tenant, &days)?;
            if days.is_empty() {
                continue;
            }
            let table = self.catalog.files(tenant, *kind, archived).await?;
            // A file is listed for each of its days.
            let mut known = BTreeSet::new();
            let of_days = days.into_iter().flat_map(|days| table.by_day.range(days));
            for file in of_days.flat_map(|(_, files)| files) {
                if known.insert(Arc::as_ptr(file).addr())
                    && may_match_any(matcher_sets, &|it| file.statistics.may_contain(it))
                {
                    files.push((*kind, Arc::clone(file)));
                }
            }
        }
        Ok(files)
    }

    /// Opens `files`, and returns their row groups that may have series of `matcher_sets`.
    pub(super) async fn groups_of(
        &self,
        files: Vec<WantedFile>,
        matcher_sets: &[&[Matcher]],
    ) -> Result<Vec<RowGroup>, Failure> {
        let opened: Vec<(TableKind, TimeRange, Arc<TableFile>)> = stream::iter(files)
            .map(|(kind, file)| async move {
                Ok::<_, FileError>((kind, file.days, self.open(&file).await?))
            })
            .buffered(OPENS_AT_ONCE)
            .try_collect()
            .await?;
        let mut groups = Vec::new();
        for (kind, days, file) in opened {
            let all = 0..file.row_groups();
            let wanted = all
                .filter(|number| may_match_any(matcher_sets, &|it| file.may_contain(*number, it)));
            groups.extend(wanted.map(|number| RowGroup {
                kind,
                file: Arc::clone(&file),
                number,
                days,
            }));
        }
        Ok(groups)
    }

    /// The footer of a file.
    pub(super) async fn open(&self, file: &ArchivedFile) -> Result<Arc<TableFile>, FileError> {
        match self.cache.get(&footer_key(file)) {
            Some(open) => Ok(open),
            // Boxed, so that the usual future is small.
            None => Box::pin(self.load_file(file)).await,
        }
    }

    async fn load_file(&self, file: &ArchivedFile) -> Result<Arc<TableFile>, FileError> {
        let load = async {
            let all = 0..file.tail.file_bytes;
            if self.objects.has_memory() && file.is_read_whole() {
                // What that reads stays in the cache. If it fails, the next read says why.
                _ = self.objects.read_blocks(&file.path, &[all]).await;
            }
            let bytes = FileBytes::Cached(self.objects.clone(), file.path.clone());
            let file = TableFile::open(bytes, file.tail).await?;
            let bytes = file.memory_bytes();
            Ok((Arc::new(file), bytes))
        };
        self.cache.get_or_load(&footer_key(file), load).await
    }

    /// Calls `look` with the position and the index of each row group that may overlap `series`, in order, and returns `found`.
    pub(super) async fn look_at_series<T: Gathered>(
        &self,
        groups: &[RowGroup],
        series: &SeriesRange,
        matcher_sets: &[&[Matcher]],
        mut found: T,
        look: impl Fn(&mut T, usize, &SeriesIndex) -> Result<(), Failure> + Clone + Send + 'static,
    ) -> Result<T, Failure> {
        let mut searched = 0;
        let mut index_bytes = 0;
        let matcher_sets = if matcher_sets.is_empty() { &[&[][..]] } else { matcher_sets };
        let mut remaining = groups.iter().enumerate();
        while !found.is_complete() {
            // The overlap is checked this late because concurrent selections record the extents of the row groups that they read.
            let (places, groups): (Vec<usize>, Vec<&RowGroup>) = remaining
                .by_ref()
                .filter(|(_, group)| series.may_overlap(group))
                .take(INDEXES_AT_ONCE)
                .unzip();
            if groups.is_empty() {
                break;
            }
            // A search that cached more would evict its first indexes before the next search needs them, and every one would
            // miss. This way, only the excess is decoded again.
            let may_cache = index_bytes <= self.cache.bytes_max() / 3 * 2;
            let indexes: Vec<_> = groups.iter().map(|group| self.index(group, may_cache)).collect();
            let indexes = try_join_all(indexes).await?;
            index_bytes += indexes.iter().map(|index| index.memory_bytes()).sum::<usize>();
            let look = look.clone();
            let limit = self.selection_limit.clone();
            let is_small = indexes.iter().all(|index| {
                searched += matcher_sets.iter().map(|set| index.search_size(set)).sum::<usize>();
                searched <= INLINE_SEARCH_MAX
            });
            let look_at_all = move || {
                for (place, index) in places.into_iter().zip(&indexes) {
                    let before = found.bytes();
                    look(&mut found, place, index)?;
                    let limit = limit.as_ref().filter(|_| found.bytes() > before);
                    limit.map_or(Ok(()), |limit| limit.check(found.bytes()))?;
                }
                Ok::<_, Failure>(found)
            };
            found = if is_small { look_at_all()? } else { spawn_blocking(look_at_all).await?? };
        }
        Ok(found)
    }

    async fn index(&self, group: &RowGroup, may_cache: bool) -> Result<Arc<SeriesIndex>, Failure> {
        let key = (FileId::of(group.file.name()), FilePart::Index(group.number));
        let index = match self.cache.get(&key) {
            Some(index) => index,
            None if may_cache => Box::pin(self.cache.get_or_load(&key, load_index(group))).await?,
            None => Box::pin(load_index(group)).await?.0,
        };
        group.file.series_extent(group.number).get_or_init(|| index.extent());
        Ok(index)
    }
}

impl ArchivedFile {
    /// Whether opening the file in a bucket reads all of its bytes.
    pub(super) const fn is_read_whole(&self) -> bool {
        self.tail.file_bytes <= WHOLE_BYTES_MAX
    }
}

fn footer_key(file: &ArchivedFile) -> CacheKey {
    (FileId::of(file.path.as_ref()), FilePart::Footer)
}

/// Reads the index of a row group, and returns it with its size.
async fn load_index(group: &RowGroup) -> Result<(Arc<SeriesIndex>, usize), Failure> {
    let fetched = group.file.fetch_series(group.number).await?;
    let decode =
        move || fetched.decode_coded().map(|(labels, runs)| SeriesIndex::new(&labels, &runs.rows));
    let index = spawn_blocking(decode).await??;
    let bytes = index.memory_bytes();
    Ok((Arc::new(index), bytes))
}

/// The days of ascending ranges up to the newest one that the archive has. No day is in two of them.
fn days_of(ranges: &[TimeRange], archived: Day) -> Vec<RangeInclusive<Day>> {
    let mut days: Vec<RangeInclusive<Day>> = Vec::new();
    let mut covered_ms = None;
    for range in ranges {
        // Most ranges lie within the day of the previous one.
        if range.is_empty() || covered_ms >= Some(range.end_ms) {
            continue;
        }
        covered_ms = Some(Day::of(range.end_ms).end_ms());
        let first = Day::of(range.start_ms);
        let last = Day::of(range.end_ms).min(archived);
        match days.last_mut() {
            Some(days) if first.previous() <= *days.end() => {
                *days = *days.start()..=last.max(*days.end());
            }
            _ if first <= last => days.push(first..=last),
            _ => {}
        }
    }
    days
}

/// As [`may_match`] for any of the sets; true without a set.
fn may_match_any(matcher_sets: &[&[Matcher]], may_contain: &dyn Fn(&str) -> bool) -> bool {
    matcher_sets.is_empty() || matcher_sets.iter().any(|set| may_match(set, may_contain))
}

/// Whether series of metrics that may be there can satisfy all matchers.
pub(super) fn may_match(matchers: &[Matcher], may_contain: &dyn Fn(&str) -> bool) -> bool {
    let of_metric = matchers.iter().filter(|it| it.name() == METRIC_NAME && it.is_positive());
    let mut listed = of_metric.filter_map(Matcher::listed);
    listed.all(|metrics| metrics.iter().any(|metric| may_contain(metric)))
}
