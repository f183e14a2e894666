//! Which series belong to the partition: all that it is sent, until it is split.
//!
//! Where the log has a [`Split`], the region that leaves stays readable, and no frame with anything for it is applied. A
//! [`SplitEnd`] ends that: from then on, only series of the partition's region are visible, and others are rejected.
//! Whoever sends them has old routes.

use model::codec::FieldReader;
use model::frame::{FrameRef, FrameView};
use model::labels::{LabelsIter, METRIC_NAME};
use model::shard::position_of;
use model::storage::StorageError;
use model::{PartitionId, Position, Region, TenantId};

use crate::record::{RecordError, RecordWriter};
use crate::split::{Split, SplitEnd};
use crate::state::{State, StoreView};

/// Which region a partition has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ownership {
    /// Since which routes it answers only for its region; 0 for a partition that was never split.
    pub epoch: u64,
    /// Its region; `None` before the first [`SplitEnd`].
    pub region: Option<Region>,
    /// The split that is under way.
    pub split: Option<CurrentSplit>,
    /// The first page in which there may still be series of other regions, which nobody sees any more.
    pub foreign_from_page: Option<u32>,
    /// The hour of the first window of which such series may still have something on disk. Each replica's own.
    pub foreign_from_hour: Option<i32>,
}

/// A split that has begun, and has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentSplit {
    /// The entry that said so.
    pub entry: u64,
    /// What is given away.
    pub split: Split,
}

impl Ownership {
    /// Whether anything is not for this partition.
    const fn is_partial(&self) -> bool {
        self.region.is_some() || self.split.is_some()
    }

    /// Whether some series that are still here take no samples.
    const fn has_foreign_series(&self) -> bool {
        self.split.is_some() || self.foreign_from_page.is_some()
    }

    /// Whether samples for `position` are taken.
    fn takes(&self, position: Position) -> bool {
        let leaves = |current: &CurrentSplit| current.split.region.contains(position);
        self.region.as_ref().is_none_or(|region| region.contains(position))
            && !self.split.as_ref().is_some_and(leaves)
    }

    /// The entry with the split that is under way; 0 for none.
    #[must_use]
    pub fn split_entry(&self) -> u64 {
        self.split.as_ref().map_or(0, |current| current.entry)
    }

    /// The split that makes `own` of a copy of the partition.
    pub(crate) fn split_to(&self, own: PartitionId) -> Option<&CurrentSplit> {
        self.split.as_ref().filter(|current| current.split.to == own)
    }

    /// Its region and its split as bytes, none for what it does not have.
    pub(crate) fn encoded(&self) -> (Vec<u8>, Vec<u8>) {
        let (mut region, mut split) = (Vec::new(), Vec::new());
        self.region.iter().for_each(|own| own.encode(&mut region));
        self.split.iter().for_each(|current| current.split.encode(&mut split));
        (region, split)
    }

    /// Adds it to the counters' record.
    pub(crate) fn put(&self, record: &mut RecordWriter) {
        let (region, split) = self.encoded();
        record.u64(self.epoch).bytes(&region).bytes(&split);
        record.u64(self.split_entry());
        record.u32(self.foreign_from_page.unwrap_or(u32::MAX));
        record.u32(self.foreign_from_hour.unwrap_or(i32::MAX).cast_unsigned());
    }

    /// Reads it from the counters' record, which ends before it if there is nothing to say.
    pub(crate) fn take(record: &mut FieldReader<'_>) -> Result<Self, RecordError> {
        const MALFORMED: RecordError = RecordError::Malformed("its region cannot be read");
        if record.is_empty() {
            return Ok(Self::default());
        }
        let (epoch, region, split) =
            (record.u64()?, record.prefixed_bytes()?, record.prefixed_bytes()?);
        let (entry, foreign_from_page) = (record.u64()?, record.u32()?);
        let foreign_from_hour = record.u32()?.cast_signed();
        let region = (!region.is_empty()).then(|| Region::decode(&mut FieldReader(region)));
        let split = (!split.is_empty()).then(|| Split::decode(&mut FieldReader(split)));
        let split = split.transpose().map_err(|_| MALFORMED)?;
        Ok(Self {
            epoch,
            region: region.transpose().map_err(|_| MALFORMED)?,
            split: split.map(|split| CurrentSplit { entry, split }),
            foreign_from_page: (foreign_from_page != u32::MAX).then_some(foreign_from_page),
            foreign_from_hour: (foreign_from_hour != i32::MAX).then_some(foreign_from_hour),
        })
    }
}

impl State {
    /// Whether `frame` has anything that another partition should get. Then nothing of it is applied, since
    /// its sender will distribute all of it anew.
    pub(crate) fn is_elsewhere(&self, tenant: &TenantId, frame: &FrameView<'_>) -> bool {
        if !self.ownership.is_partial() {
            return false;
        }
        let is_foreign = |encoded| {
            LabelsIter::checked(encoded)
                .is_ok_and(|labels| !self.ownership.takes(position_of(tenant, labels)))
        };
        let mut families = frame.metadata().map(|record| record.family);
        frame.series().any(is_foreign)
            || families.any(|family| !self.ownership.takes(family_position(tenant, family)))
            || self.ownership.has_foreign_series() && self.is_for_foreign_series(frame)
    }

    /// Whether samples of `frame` are for series that leave. Once they have left, their refs are unknown.
    fn is_for_foreign_series(&self, frame: &FrameView<'_>) -> bool {
        let histograms = frame.histograms().map(|run| run.series);
        let exemplars = frame.exemplars().map(|record| record.series);
        frame.refs().chain(histograms).chain(exemplars).any(|raw| match FrameRef::decode(raw) {
            FrameRef::New(_) => false,
            FrameRef::Known(series) => !self.is_own(self.pages.pairs(series.0)),
        })
    }

    /// From here on the region of `split` is not written to. One ends before the next one begins.
    pub(crate) fn begin_split(&mut self, split: Split) {
        let entry = self.counters.applied;
        self.ownership.split.get_or_insert(CurrentSplit { entry, split });
    }

    /// Ends a split, if it is the one that is under way. Nobody sees the series of other regions from here on;
    /// [`State::forget_foreign`] forgets them bit by bit, since that takes a second a million.
    pub(crate) fn end_split(&mut self, SplitEnd { split_entry, epoch, region }: SplitEnd) {
        if split_entry != self.ownership.split_entry() || epoch < self.ownership.epoch {
            return;
        }
        let (region, foreign_from_hour) = (Some(region), self.ownership.foreign_from_hour);
        self.ownership =
            Ownership { epoch, region, split: None, foreign_from_page: Some(0), foreign_from_hour };
        let (ownership, tenants) = (&self.ownership, self.index.tenants());
        self.metadata.retain(self.progress.epoch, |tenant, family| {
            let tenant = tenants.get(tenant.0 as usize);
            tenant.is_none_or(|tenant| ownership.takes(family_position(tenant, family)))
        });
        self.records.leave(self.partition, self.counters.applied, self.progress.epoch);
        // Whoever has kept an answer has one with series that are elsewhere now.
        self.changes.begin_after(self.counters.applied);
    }

    /// Looks at the next `count` series or a page more, and forgets those of other regions.
    ///
    /// # Errors
    /// When an evicted page cannot be read.
    pub(crate) fn forget_foreign(
        &mut self,
        count: u32,
        store: &StoreView<'_>,
    ) -> Result<(), StorageError> {
        let Some(from) = self.ownership.foreign_from_page else { return Ok(()) };
        let (numbers, next) = self.next_pages(from, count);
        self.load(numbers.iter().copied(), store)?;
        self.ownership.foreign_from_page = next;
        let mut foreign = Vec::new();
        for number in numbers {
            let Some(page) = self.pages.page(number) else { continue };
            let others = page.refs(number).filter(|(_, at)| !self.is_own(page.pairs(*at)));
            foreign.extend(others.map(|(series, _)| series));
        }
        self.forget_moved(&foreign);
        Ok(())
    }

    /// Forgets living series that are elsewhere now, given in order of ref.
    pub(crate) fn forget_moved(&mut self, series: &[u32]) {
        if series.is_empty() {
            return;
        }
        let before = u64::from(self.counters.series);
        self.forget(series);
        let kept = u64::from(self.counters.series);
        self.counters.samples = proportion(self.counters.samples, kept, before);
        self.sealed.resize_windows(|_, bytes| proportion(bytes, kept, before));
        self.ownership.foreign_from_hour = Some(i32::MIN);
        self.reuse.note_move();
        self.progress.last_unseen = self.progress.epoch;
    }

    /// Leaves those of `refs` that belong to the partition. What is about to leave still does.
    pub(crate) fn retain_own(&self, refs: &mut Vec<u32>) {
        let Some(region) = self.region_among_foreign() else { return };
        let position = |series: u32| self.position(self.pages.pairs(series));
        refs.retain(|series| position(*series).is_none_or(|it| region.contains(it)));
    }

    /// The partition's region, as long as it has series of others that nobody must see.
    pub(crate) fn region_among_foreign(&self) -> Option<&Region> {
        self.ownership.region.as_ref().filter(|_| self.ownership.foreign_from_page.is_some())
    }

    /// Whether samples are taken for a series with these pairs.
    fn is_own(&self, pairs: &[u32]) -> bool {
        self.position(pairs).is_none_or(|position| self.ownership.takes(position))
    }

    /// The position of a series with these pairs; `None` for none.
    pub(crate) fn position(&self, pairs: &[u32]) -> Option<Position> {
        let tenant = self.index.tenants().get(self.index.tenant_of(pairs)?.0 as usize)?;
        Some(position_of(tenant, self.index.texts(pairs)))
    }
}

/// Metadata lives where the series of its family without labels would.
fn family_position(tenant: &TenantId, family: &str) -> Position {
    position_of(tenant, [(METRIC_NAME, family)])
}

/// What of `number` goes with `kept` of `all` series. Nobody counts by series, so this assumes that they are alike.
pub(crate) fn proportion(number: u64, kept: u64, all: u64) -> u64 {
    let part = u128::from(number) * u128::from(kept) / u128::from(all.max(1));
    u64::try_from(part).unwrap_or(u64::MAX).max(u64::from(number > 0 && kept > 0))
}
