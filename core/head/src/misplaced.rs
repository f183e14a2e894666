//! Misplaced series: those that are here although their position is another partition's.
//!
//! ```text
//!  here                   find ─► SeriesCopy ─► frames ─┐                       ┌─► Release: forgotten, unless changed
//!  their own partition                                  └─► merge: what it lacks ┘
//! ```
//!
//! The ingester transfers the frames. `docs/internals/decisions/replication.md` explains why a [`SeriesVersion`] is
//! enough to detect that a series has changed meanwhile.

mod copy;
mod merge;

use std::ops::ControlFlow;

use model::codec::FieldReader;
use model::storage::StorageError;
use model::{Region, SeriesRef, TimestampMs};
use promql::op::OpError;
use xxhash_rust::xxh3::Xxh3Default;

use crate::append::seal;
use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::sealed_chunks::{ChunkKind, SealedChunk, window_hour};
use crate::select::evicted::unreadable;
use crate::state::{State, StoreView};

pub use copy::SeriesCopy;

/// Bytes of a [`SeriesVersion`] in a command.
const VERSION_BYTES: usize = 20;

/// The misplaced ones among some of a partition's series.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MisplacedSeries {
    /// Their refs, ascending.
    pub series: Vec<SeriesRef>,
    /// The page to go on with. The last one may get more series, so it is looked at again.
    pub next_page: u32,
    /// Whether there are no others at this moment.
    pub is_all: bool,
}

/// What a series was when it was copied. By it, `release` notices whatever has come for the series since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesVersion {
    /// Its ref.
    pub series: SeriesRef,
    /// Its newest timestamp, which each sample in order raises.
    newest_ms: TimestampMs,
    /// A hash of the times of late samples that wait to be sealed, and of its newest exemplar. Of late samples that have
    /// been sealed a chunk tells.
    late_hash: u64,
}

/// Series that their own partition has by now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// An entry before any of them was copied.
    pub copied_after: u64,
    /// The series.
    pub series: Vec<SeriesVersion>,
}

impl Release {
    /// Appends `copied after u64 │ { series u32 │ newest ms i64 │ late hash u64 } …`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.copied_after.to_le_bytes());
        for SeriesVersion { series, newest_ms, late_hash } in &self.series {
            out.extend_from_slice(&series.0.to_le_bytes());
            out.extend_from_slice(&newest_ms.to_le_bytes());
            out.extend_from_slice(&late_hash.to_le_bytes());
        }
    }

    /// Reads them back; `None` when the bytes do not add up.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (copied_after, rest) = bytes.split_first_chunk()?;
        let (each, []) = rest.as_chunks::<VERSION_BYTES>() else { return None };
        let series = each.iter().map(|each| {
            let mut fields = FieldReader(each);
            Some(SeriesVersion {
                series: SeriesRef(fields.u32().ok()?),
                newest_ms: fields.u64().ok()?.cast_signed(),
                late_hash: fields.u64().ok()?,
            })
        });
        let copied_after = u64::from_le_bytes(*copied_after);
        Some(Self { copied_after, series: series.collect::<Option<_>>()? })
    }
}

impl Head {
    /// Looks at the next `count` series or a page more, from a page on, for those outside `own`.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub fn find_misplaced(
        &self,
        own: &Region,
        from_page: u32,
        count: u32,
    ) -> Result<MisplacedSeries, OpError> {
        let state = self.read();
        let ((numbers, next), mut misplaced) = (state.next_pages(from_page, count), Vec::new());
        for number in &numbers {
            let page = state.read_any_page(*number, &self.store());
            let Some(page) = page.map_err(|error| unreadable(&error))? else { continue };
            let is_misplaced =
                |at| state.position(page.pairs(at)).is_some_and(|it| !own.contains(it));
            let found = page.refs(*number).filter(|(_, at)| is_misplaced(*at));
            misplaced.extend(found.map(|(series, _)| SeriesRef(series)));
        }
        let next_page = next.or_else(|| numbers.last().copied()).unwrap_or(from_page);
        Ok(MisplacedSeries { series: misplaced, next_page, is_all: next.is_none() })
    }
}

impl State {
    /// A series in memory as it is now.
    pub(crate) fn version(&self, series: SeriesRef) -> Option<SeriesVersion> {
        let SeriesRef(series) = series;
        let (page, at) = self.pages.find(series)?;
        let tenant = self.index.tenant_of(page.pairs(at))?;
        let mut hash = Xxh3Default::new();
        self.late.of(series).iter().for_each(|late| hash.update(&late.t.to_le_bytes()));
        let histograms = self.histograms.of(series).into_iter().flat_map(|own| own.late());
        histograms.for_each(|sample| hash.update(&sample.t.to_le_bytes()));
        if let Some(newest) = self.exemplars.newest(tenant, series) {
            hash.update(&newest.timestamp_ms.to_le_bytes());
            hash.update(&newest.value.to_le_bytes());
            hash.update(&newest.labels);
        }
        let (newest_ms, late_hash) = (page.open(at).last_ms(), hash.digest());
        Some(SeriesVersion { series: SeriesRef(series), newest_ms, late_hash })
    }

    /// Forgets series that their own partition has by now. One that has changed since it was copied stays, and is
    /// copied again.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub(crate) fn release(
        &mut self,
        release: &Release,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        self.load(release.series.iter().map(|known| known.series.0 / PAGE_LEN), store)?;
        let is_same = |known: &&SeriesVersion| {
            self.version(known.series) == Some(**known)
                && !self.has_late_since(known, release.copied_after, store)
        };
        let same = release.series.iter().filter(is_same);
        let mut gone: Vec<u32> = same.map(|known| known.series.0).collect();
        gone.sort_unstable();
        gone.dedup();
        if gone.is_empty() {
            return Ok(());
        }
        // Queries that have found them read on. What is sealed stays on disk for as long as one may run.
        let index = self.counters.applied;
        for series in &gone {
            if let Some((page, at)) = self.pages.find_mut(*series) {
                seal(*series, page.open_mut(at), index, &mut self.sealed, &mut self.starts);
            }
            self.histograms.seal_open(*series, index, &mut self.sealed);
        }
        self.forget_moved(&gone);
        // Whoever has kept an answer has one with these series.
        self.changes.begin_after(index);
        Ok(())
    }

    /// Whether late samples of a series were sealed after an entry; also when that cannot be read.
    fn has_late_since(&self, known: &SeriesVersion, entry: u64, store: &StoreView<'_>) -> bool {
        let windows = self.sealed.windows().range(..=window_hour(known.newest_ms));
        let mut hours = windows.filter(|(_, window)| window.late_chunks > 0).map(|(hour, _)| *hour);
        hours.any(|hour| {
            let mut is_found = false;
            let mut visit = |sealed: &SealedChunk<'_>| {
                let origin = sealed.origin;
                is_found |= origin.kind == ChunkKind::OutOfOrder && origin.sealed_at > entry;
                if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            let SeriesRef(series) = known.series;
            let looked = self.each_sealed(hour, series, TimestampMs::MAX, store, &mut visit);
            if let Err(error) = &looked {
                tracing::error!(series, %error, "failed to read the chunks of a series; keeping it for now");
                store.note(error);
            }
            is_found || looked.is_err()
        })
    }
}
