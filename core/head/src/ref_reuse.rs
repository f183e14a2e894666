//! Reuse of series refs: pages whose series are all gone get new ones, so that a partition never runs out of refs.
//!
//! ```text
//!  empty pages ─► retire ─► the meta group raises the generation ─► fence ─► wait ─► reuse ─► free: new series take them first
//! ```
//!
//! Series that live keep their refs. A retired page stays empty until nothing can name its former series:
//!
//! | who may still have such a ref | why it never reaches a new series |
//! |---|---|
//! | gateways, frames in flight | a gateway's cache is for one generation, and from the fence on, apply refuses frames of older ones |
//! | commands that are still to be forwarded | `reuse` has no effect until all remote storages are past the fence |
//! | chunks that were dropped or archived | no reader sees them, whatever their ref |
//! | chunks of series that moved to another partition | `reuse` has no effect until their windows are gone |
//! | cached query results | `reuse` invalidates them |
//! | shipments | they take only chunks that were sealed before they began |
//! | running queries, the forwarder's cache | the leader waits for longer than these last |
//!
//! Postings, exemplars and checkpoint records go with their series. See `docs/internals/decisions/head.md`.

use std::collections::VecDeque;
use std::ops::Range;

use model::PartitionId;
use model::codec::FieldReader;
use model::storage::{Column, StateBatch};

use crate::checkpoint::ref_reuse_key;
use crate::checkpoint::restore::CONTRADICTION;
use crate::dirty_pages::PAGE_LEN;
use crate::head::Head;
use crate::pages::REF_LIMIT;
use crate::record::{RecordError, RecordWriter, open_record};
use crate::state::State;

const RETIRE: u8 = 1;
const FENCE: u8 = 2;
const REUSE: u8 = 3;

/// A step towards reusing refs. One that is repeated, late or early has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReuseStep {
    /// Sets the pages aside that are empty now, unless others are retired already.
    Retire,
    /// Refuses frames of older generations from here on.
    Fence {
        /// The entry that has retired the pages.
        retired_at: u64,
        /// A generation that began after that entry.
        generation: Generation,
    },
    /// Makes the retired refs free, if the partition's state no longer has anything of their series.
    Reuse {
        /// The entry that has retired the pages.
        retired_at: u64,
    },
}

/// A generation of a partition. One that is split off begins with the state of the other, but numbers its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Generation {
    /// Whose it is.
    pub partition: PartitionId,
    /// Its number in the routing table.
    pub number: u64,
}

/// How much of its ref space a partition uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RefUsage {
    /// Refs that were assigned at least once.
    pub assigned: u32,
    /// Those of them that new series can take again.
    pub free: u32,
    /// The entry that has retired pages, and how far their reuse is.
    pub retired: Option<(u64, ReuseStage)>,
    /// Frames of older generations are refused.
    pub generation_min: u64,
}

/// What retired pages wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReuseStage {
    /// [`ReuseStep::Fence`].
    Fence,
    /// A remote storage that has not received the samples from before the fence.
    Forwarding,
    /// Windows that may have chunks of series that moved to another partition.
    MovedChunks,
    /// [`ReuseStep::Reuse`].
    Ready,
}

/// The replicated state of reuse. It is the default until pages are retired for the first time.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct RefReuse {
    /// Refs that new series take, in this order. Only the first range may begin inside a page.
    free: VecDeque<Range<u32>>,
    retired: Option<RetiredPages>,
    fence: Option<Generation>,
    /// Whether no series has moved to another partition since pages were last retired.
    is_settled: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct RetiredPages {
    entry: u64,
    /// The entry of their fence; 0 before it.
    fenced_at: u64,
    /// Windows up to this hour may have chunks of series that moved.
    moved_hour: Option<i32>,
    refs: Vec<Range<u32>>,
}

impl ReuseStep {
    /// Appends `step u8 │ its fields`.
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        match self {
            Self::Retire => out.push(RETIRE),
            Self::Fence { retired_at, generation } => {
                out.push(FENCE);
                out.extend_from_slice(&retired_at.to_le_bytes());
                out.extend_from_slice(&generation.partition.0.to_le_bytes());
                out.extend_from_slice(&generation.number.to_le_bytes());
            }
            Self::Reuse { retired_at } => {
                out.push(REUSE);
                out.extend_from_slice(&retired_at.to_le_bytes());
            }
        }
    }

    /// Reads a step back; `None` when the bytes do not add up.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (step, fields) = bytes.split_first()?;
        let mut fields = FieldReader(fields);
        let step = match *step {
            RETIRE => Self::Retire,
            FENCE => {
                let (retired_at, partition) = (fields.u64().ok()?, PartitionId(fields.u32().ok()?));
                let generation = Generation { partition, number: fields.u64().ok()? };
                Self::Fence { retired_at, generation }
            }
            REUSE => Self::Reuse { retired_at: fields.u64().ok()? },
            _ => return None,
        };
        fields.0.is_empty().then_some(step)
    }
}

impl RefUsage {
    /// How many more series can be created before more refs have to be reused.
    #[must_use]
    pub const fn left(&self) -> u32 {
        REF_LIMIT - self.assigned + self.free
    }
}

impl RefReuse {
    /// A ref for a new series, if any is free.
    pub(crate) fn take(&mut self) -> Option<u32> {
        let refs = self.free.front_mut()?;
        let series = refs.next();
        if refs.start == refs.end {
            self.free.pop_front();
        }
        series
    }

    /// Whether the next new series goes into this page.
    pub(crate) fn is_filling(&self, page: u32) -> bool {
        self.free.front().is_some_and(|refs| refs.start / PAGE_LEN == page)
    }

    /// Whether the refs of a frame may be those of former series. `None` is a frame that does not name its generation.
    pub(crate) fn is_stale(&self, frame: Option<Generation>) -> bool {
        self.fence.is_some_and(|fence| {
            frame.is_none_or(|it| it.partition == fence.partition && it.number < fence.number)
        })
    }

    /// Notes that series were forgotten whose chunks are still in their windows.
    pub(crate) const fn note_move(&mut self) {
        self.is_settled = false;
    }

    /// Its record; `None` before the first reuse, as in older versions.
    pub(crate) fn encode<'a>(&self, record: &'a mut RecordWriter) -> Option<&'a [u8]> {
        if *self == Self::default() {
            return None;
        }
        let (partition, number) = self.fence.map_or((0, 0), |it| (it.partition.0, it.number));
        record.start().u32(partition).u64(number).u8(u8::from(self.is_settled));
        put_ranges(self.free.iter(), record);
        if let Some(retired) = &self.retired {
            record.u64(retired.entry).u64(retired.fenced_at);
            record.varint(i64::from(retired.moved_hour.unwrap_or(i32::MAX)));
            put_ranges(retired.refs.iter(), record);
        }
        Some(record.finish())
    }

    /// Reads the record of a partition that has assigned the refs below `next_ref`.
    pub(crate) fn decode(record: &[u8], next_ref: u32) -> Result<Self, RecordError> {
        let mut record = open_record(record)?;
        let fence = Generation { partition: PartitionId(record.u32()?), number: record.u64()? };
        let (fence, is_settled) = ((fence.number > 0).then_some(fence), record.u8()? != 0);
        let free = take_ranges(&mut record, next_ref)?.into();
        let mut retired = None;
        if !record.is_empty() {
            let (entry, fenced_at) = (record.u64()?, record.u64()?);
            let moved_hour = Some(record.varint32()?).filter(|hour| *hour != i32::MAX);
            let refs = take_ranges(&mut record, next_ref)?;
            retired = Some(RetiredPages { entry, fenced_at, moved_hour, refs });
        }
        Ok(Self { free, retired, fence, is_settled })
    }
}

impl State {
    /// Applies a step.
    pub(crate) fn advance_reuse(&mut self, step: ReuseStep) {
        let entry = self.counters.applied;
        match (step, self.reuse_stage()) {
            (ReuseStep::Retire, None) => self.retire(),
            (ReuseStep::Fence { retired_at, generation }, Some((at, ReuseStage::Fence)))
                if at == retired_at =>
            {
                self.reuse.fence = Some(generation);
                if let Some(retired) = &mut self.reuse.retired {
                    retired.fenced_at = entry;
                }
            }
            (ReuseStep::Reuse { retired_at }, Some((at, ReuseStage::Ready)))
                if at == retired_at =>
            {
                let retired = self.reuse.retired.take();
                self.reuse.free.extend(retired.into_iter().flat_map(|retired| retired.refs));
                // Cached results are joined with new ones by ref.
                self.changes.begin_after(entry);
                self.deletes.refresh();
            }
            _ => {}
        }
    }

    fn retire(&mut self) {
        let refs = self.empty_refs();
        if refs.is_empty() {
            return;
        }
        // Each replica has its own hour there, but all have one from the first move on.
        let has_moved = self.ownership.foreign_from_hour.is_some() && !self.reuse.is_settled;
        let moved_hour = self.sealed.windows().keys().next_back().copied().filter(|_| has_moved);
        let entry = self.counters.applied;
        self.reuse.retired = Some(RetiredPages { entry, fenced_at: 0, moved_hour, refs });
        self.reuse.is_settled = true;
    }

    /// The refs of the pages that have no series and get none, ascending.
    fn empty_refs(&self) -> Vec<Range<u32>> {
        let in_memory = self.pages.iter().map(|(number, _)| number);
        let with_series = in_memory.chain(self.evicted.iter().map(|page| page.number()));
        let free = self.reuse.free.iter().map(|refs| refs.start / PAGE_LEN..refs.end / PAGE_LEN);
        let mut used: Vec<_> = with_series.map(|page| page..page + 1).chain(free).collect();
        used.push(self.counters.next_ref / PAGE_LEN..u32::MAX);
        used.sort_unstable_by_key(|pages| pages.start);
        let (mut empty, mut from) = (Vec::new(), 0);
        for pages in used {
            if from < pages.start {
                empty.push(from * PAGE_LEN..pages.start * PAGE_LEN);
            }
            from = from.max(pages.end);
        }
        empty
    }

    fn reuse_stage(&self) -> Option<(u64, ReuseStage)> {
        let retired = self.reuse.retired.as_ref()?;
        let stage = if retired.fenced_at == 0 {
            ReuseStage::Fence
        } else if self.forwarding.positions.0.values().any(|entry| *entry < retired.fenced_at) {
            ReuseStage::Forwarding
        } else if retired.moved_hour.is_some_and(|hour| self.sealed.has_windows(i32::MIN, hour)) {
            ReuseStage::MovedChunks
        } else {
            ReuseStage::Ready
        };
        Some((retired.entry, stage))
    }

    /// Puts the record of reuse, if there is one.
    pub(crate) fn put_reuse(
        &self,
        state_id: u64,
        batch: &mut StateBatch,
        record: &mut RecordWriter,
    ) {
        if let Some(record) = self.reuse.encode(record) {
            batch.put(Column::Meta, &ref_reuse_key(state_id), record);
        }
    }
}

impl Head {
    /// How much of its ref space the partition uses.
    #[must_use]
    pub fn ref_usage(&self) -> RefUsage {
        let state = self.read();
        let fence = state.reuse.fence.filter(|fence| fence.partition == self.partition());
        RefUsage {
            assigned: state.counters.next_ref,
            free: count(state.reuse.free.iter()),
            retired: state.reuse_stage(),
            generation_min: fence.map_or(0, |fence| fence.number),
        }
    }

    /// How many refs [`ReuseStep::Retire`] would set aside. Looks at every page.
    #[must_use]
    pub fn empty_refs(&self) -> u32 {
        count(self.read().empty_refs().iter())
    }

    /// Whether frames have to be proposed with their generations ([`crate::command::encode_frames_of_generations`]).
    #[must_use]
    pub fn needs_generations(&self) -> bool {
        let state = self.read();
        state.reuse.fence.is_some() || state.reuse.retired.is_some()
    }
}

fn count<'a>(ranges: impl Iterator<Item = &'a Range<u32>>) -> u32 {
    ranges.map(|refs| refs.end - refs.start).sum()
}

fn put_ranges<'a>(
    ranges: impl ExactSizeIterator<Item = &'a Range<u32>>,
    record: &mut RecordWriter,
) {
    record.uvarint(ranges.len() as u64);
    for refs in ranges {
        record.uvarint(u64::from(refs.start)).uvarint(u64::from(refs.end - refs.start));
    }
}

fn take_ranges(
    record: &mut FieldReader<'_>,
    next_ref: u32,
) -> Result<Vec<Range<u32>>, RecordError> {
    let mut ranges = Vec::new();
    for _ in 0..record.uvarint()? {
        let (start, len) = (record.uvarint32()?, record.uvarint32()?);
        let end = start.checked_add(len).filter(|end| len > 0 && *end <= next_ref);
        ranges.push(start..end.ok_or(CONTRADICTION)?);
    }
    Ok(ranges)
}
