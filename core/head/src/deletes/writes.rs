//! The samples of a frame that lie in the range of an open delete. The purge would remove them, so they must not be
//! acknowledged. That is decided in apply, where frames and lists have one order.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use model::deletes::DeletedRanges;
use model::frame::{FrameRef, FrameView};
use model::{Labels, TenantId, TimestampMs};

use super::TenantDeletes;
use crate::append::each_borrowed_histogram;
use crate::state::State;

/// What a frame must not store. Series are encoded [`FrameRef`]s.
#[derive(Debug, Default)]
pub(crate) struct DeletedInFrame {
    ranges: HashMap<u32, Arc<DeletedRanges>>,
    /// New series that have only deleted samples. Creating them would bring their labels back.
    omitted: HashSet<u32>,
}

impl DeletedInFrame {
    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    #[inline]
    pub(crate) fn contains(&self, series: u32, t: TimestampMs) -> bool {
        self.ranges.get(&series).is_some_and(|ranges| ranges.contains(t))
    }

    /// Whether the frame's new series at `position` is not to be created.
    #[inline]
    pub(crate) fn omits(&self, position: u32) -> bool {
        self.omitted.contains(&FrameRef::New(position).encode())
    }

    fn find_omitted(&mut self, frame: &FrameView<'_>) {
        let is_new = |raw: &u32| matches!(FrameRef::decode(*raw), FrameRef::New(_));
        self.omitted = self.ranges.keys().copied().filter(is_new).collect();
        if self.omitted.is_empty() {
            return;
        }
        let mut keep = |series: u32, t| {
            if !self.contains(series, t) {
                self.omitted.remove(&series);
            }
        };
        frame.floats().for_each(|(series, t, _, _)| keep(series, t));
        frame.exemplars().for_each(|record| keep(record.series, record.timestamp_ms));
        each_borrowed_histogram(frame, |series, sample| keep(series.encode(), sample.timestamp_ms));
    }
}

impl State {
    /// Checks a frame whose known series are in memory.
    pub(crate) fn deleted_in(&self, tenant: &TenantId, frame: &FrameView<'_>) -> DeletedInFrame {
        match self.deletes.of(tenant) {
            None => DeletedInFrame::default(),
            // These samples are already acknowledged, and an undo has to find them.
            Some(open) if frame.is_moved() => {
                self.check_frame(&TenantDeletes::new(tenant, open.irreversible()), frame)
            }
            Some(open) => self.check_frame(open, frame),
        }
    }

    fn check_frame(&self, open: &TenantDeletes, frame: &FrameView<'_>) -> DeletedInFrame {
        let mut deleted = DeletedInFrame::default();
        let ends = open.filter.deletes().iter().map(|delete| delete.range.end_ms);
        let Some(end_ms) = ends.max() else { return deleted };
        let mut candidates: Vec<u32> = frame.histograms().map(|run| run.series).collect();
        candidates
            .extend(frame.exemplars().filter(|it| it.timestamp_ms <= end_ms).map(|it| it.series));
        if frame.runs().any(|(t, _)| t <= end_ms) {
            candidates.extend(frame.refs());
        }
        // A frame of totals has the labels of rejected deltas, without samples.
        candidates.extend((0..).take(frame.new_series()).map(|at| FrameRef::New(at).encode()));
        if candidates.is_empty() {
            return deleted;
        }
        candidates.sort_unstable();
        candidates.dedup();
        let (new, mut cache) = (frame.series().collect::<Vec<_>>(), open.cache(self));
        deleted.ranges.extend(candidates.into_iter().filter_map(|raw| {
            let ranges = match FrameRef::decode(raw) {
                FrameRef::Known(series) => {
                    self.pages.find(series.0).and_then(|_| cache.ranges(series.0, None))
                }
                FrameRef::New(position) => {
                    let labels = Labels::from_encoded(new.get(position as usize)?).ok()?;
                    Some(open.filter.ranges(&labels)).filter(|it| !it.is_empty()).map(Arc::new)
                }
            };
            Some((raw, ranges?))
        }));
        deleted.find_omitted(frame);
        deleted
    }
}
