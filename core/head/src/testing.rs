//! For tests, here and above: a head that is written to by labels, and that can crash.
//!
//! It is compiled always and linked by nobody else: behind a feature, everything above would be compiled twice.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use model::closed_days::{ClosedSpan, Closing};
use model::frame::{FrameBuilder, FrameRef};
use model::machine::{Checkpointed, CommandLog, Machine};
use model::shard::position_of;
use model::storage::memory::MemoryState;
use model::storage::{StateStore, StorageError};
use model::{
    Day, Failure, Labels, Matcher, PartitionId, RegionMap, SeriesRef, TenantId, TimeRange,
    TimestampMs,
};
use promql::source::{SampleBlock, SampleScan, SampleSource, Selection};

use crate::applied_frame::AppliedFrame;
use crate::blocks::STEP_BYTES_MAX;
use crate::closed::ClosedSeries;
use crate::command::{encode_frames, encode_purge};
use crate::head::Head;
use crate::reply::HeadReply;

/// Whose head every test head is.
pub const PARTITION: PartitionId = PartitionId(3);
/// The state id of every test head.
pub(crate) const STID: u64 = 7;
/// Midnight, at the beginning of a window.
pub const BASE_MS: TimestampMs = 1_699_920_000_000;

/// A sample to write: labels, timestamp, value's bits.
pub type Write = (Labels, TimestampMs, u64);

/// The bits of samples by labels and timestamp.
pub type SamplesBySeries = BTreeMap<Labels, BTreeMap<TimestampMs, u64>>;

/// A head with its log and its store.
#[derive(Debug)]
pub struct TestHead {
    /// Its store, which forgets what was not flushed.
    pub store: Arc<MemoryState>,
    /// The head; another one after each crash.
    pub head: Arc<Head>,
    /// Indexes and commands.
    pub log: Vec<(u64, Vec<u8>)>,
    /// What the sender knows.
    pub refs: BTreeMap<Labels, SeriesRef>,
}

/// A log as its machine sees it.
struct TestLog<'a>(&'a [(u64, Vec<u8>)]);

impl Default for TestHead {
    fn default() -> Self {
        Self::new()
    }
}

impl TestHead {
    /// An empty one.
    #[must_use]
    pub fn new() -> Self {
        let store = Arc::new(MemoryState::default());
        let head = Arc::new(restore(&store));
        Self { store, head, log: Vec::new(), refs: BTreeMap::new() }
    }

    /// Logs and applies one command.
    pub fn apply(&mut self, command: Vec<u8>) -> Vec<AppliedFrame> {
        match self.execute(command) {
            HeadReply::Frames(applied) => applied,
            HeadReply::Records(_) => Vec::new(),
        }
    }

    /// As [`TestHead::apply`], with the whole reply.
    pub fn execute(&mut self, command: Vec<u8>) -> HeadReply {
        let index = self.log.last().map_or(1, |(index, _)| index + 3);
        let reply = self.apply_entry(index, &command);
        self.log.push((index, command));
        reply
    }

    fn apply_entry(&self, index: u64, command: &[u8]) -> HeadReply {
        if self.head.needs_checkpoint(command) {
            self.checkpoint();
        }
        let reply = self.head.apply(index, command);
        self.head.take_background_work().into_iter().for_each(|work| work());
        reply
    }

    /// Takes all steps of the purges that are due, or as many as succeed.
    pub fn purge(&mut self) {
        while self.head.purge_position().is_some()
            && self.head.failure().is_none()
            && self.head.check_purge().is_ok()
        {
            self.apply(encode_purge());
        }
    }

    /// Writes one frame in which every series is new.
    pub fn write(&mut self, samples: &[Write]) -> AppliedFrame {
        self.write_as(samples, |_| None)
    }

    /// Writes one frame, with the refs of earlier acknowledgements where there are some.
    pub fn write_known(&mut self, samples: &[Write]) -> AppliedFrame {
        let refs = self.refs.clone();
        self.write_as(samples, |labels| refs.get(labels).copied())
    }

    fn write_as(
        &mut self,
        samples: &[Write],
        known: impl Fn(&Labels) -> Option<SeriesRef>,
    ) -> AppliedFrame {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let mut new: Vec<Labels> = Vec::new();
        for (labels, t, bits) in samples {
            let series = known(labels).map(FrameRef::Known).unwrap_or_else(|| {
                let at = new.iter().position(|other| other == labels).unwrap_or_else(|| {
                    builder.add_series(labels.encoded());
                    new.push(labels.clone());
                    new.len() - 1
                });
                FrameRef::New(u32::try_from(at).expect("a test writes few series"))
            });
            builder.push(series, *t, f64::from_bits(*bits));
        }
        let mut applied = self.apply(frames(&[&builder.finish()]));
        let applied = applied.remove(0);
        self.refs.extend(new.into_iter().zip(applied.new_refs.iter().copied()));
        applied
    }

    /// Takes a checkpoint, which is on disk when this returns.
    pub fn checkpoint(&self) {
        self.keep_commands();
        let checkpointed = write_checkpoint(&self.head);
        self.store.flush().expect("memory takes it");
        self.head.checkpoint_done(checkpointed);
    }

    /// Takes the first step of a checkpoint, as one that fails does too.
    pub fn keep_commands(&self) {
        self.head.keep_commands(&TestLog(&self.log)).expect("memory takes it");
    }

    /// Takes a checkpoint and compacts all windows, even those that are not filled. Returns the number of compacted samples.
    pub fn compact(&self) -> u64 {
        self.compact_windows(|_| true)
    }

    /// As [`TestHead::compact`], for the windows whose first hour is chosen.
    pub fn compact_windows(&self, is_chosen: impl Fn(i32) -> bool) -> u64 {
        self.checkpoint();
        compact(&self.head, is_chosen)
    }

    /// Loses what was not flushed, restores, and replays the log behind the checkpoint.
    pub fn crash(&mut self) {
        self.store.crash();
        self.head = Arc::new(restore(&self.store));
        let applied = self.head.applied();
        for (index, command) in self.log.iter().filter(|(index, _)| *index > applied) {
            self.apply_entry(*index, command);
        }
    }

    /// All samples of all series in `range`.
    #[must_use]
    pub fn read(&self, matchers: &[Matcher], range: TimeRange) -> SamplesBySeries {
        read(&self.head, matchers, range)
    }
}

impl CommandLog for TestLog<'_> {
    fn visit_commands(
        &self,
        range: Range<u64>,
        visit: &mut dyn FnMut(u64, &[u8]),
    ) -> Result<(), StorageError> {
        let in_range = self.0.iter().filter(|(index, _)| range.contains(index));
        in_range.for_each(|(index, command)| visit(*index, command));
        Ok(())
    }
}

/// Writes a checkpoint to the head's store, without flushing it.
///
/// # Panics
/// When the store fails.
pub fn write_checkpoint(head: &Head) -> Checkpointed {
    let mut batch = head.store.batch();
    let checkpointed = head.checkpoint(&mut batch).complete(&mut batch).expect("the store works");
    head.store.write(batch).expect("the store works");
    checkpointed
}

pub(crate) fn restore(store: &Arc<MemoryState>) -> Head {
    let store = Arc::clone(store);
    Head::restore(PARTITION, STID, store).expect("what was written restores")
}

/// Compacts what the last checkpoint covers of the windows whose first hour is chosen, even if they are not filled. Returns
/// the number of compacted samples.
///
/// # Panics
/// When the store fails.
pub fn compact(head: &Head, is_chosen: impl Fn(i32) -> bool) -> u64 {
    let step = || head.compact_step(&|_, hour| is_chosen(hour), STEP_BYTES_MAX, || {});
    std::iter::from_fn(|| step().expect("the store works")).map(|step| step.samples).sum()
}

/// The command that applies `frames`.
#[must_use]
pub fn frames(frames: &[&[u8]]) -> Vec<u8> {
    let mut command = Vec::new();
    encode_frames(frames.iter().copied(), &mut command);
    command
}

/// Labels of these names and values.
#[must_use]
pub fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

/// Labels of the partition's series of this number: one that belongs elsewhere would be moved there.
///
/// # Panics
/// When the partition has no key of the anonymous tenant.
#[must_use]
pub fn metric_of(regions: &RegionMap, partition: PartitionId, series: u32) -> Labels {
    let metric = |i: u32| labels(&[("__name__", &format!("metric_{series}_{i}"))]);
    let is_own =
        |labels: &Labels| regions.owner(position_of(&TenantId::anonymous(), labels)) == partition;
    (0..).map(metric).find(is_own).expect("each partition has a region")
}

/// Labels of one of the series of [`loaded_heads`].
#[must_use]
pub fn load(partition: usize, series: usize) -> Labels {
    let instance = format!("host-{}", series % 3);
    let id = format!("{partition}-{series}");
    labels(&[("__name__", "load"), ("instance", &instance), ("id", &id)])
}

/// Two heads with four series each and `ticks` samples a series, 15 seconds apart.
#[must_use]
pub fn loaded_heads(ticks: i64) -> Vec<Arc<Head>> {
    let fill = |partition| {
        let mut rig = TestHead::new();
        for tick in 0..ticks {
            let t = BASE_MS + tick * 15_000;
            let sample = |series| (load(partition, series), t, (tick as f64).to_bits());
            rig.write_known(&(0..4).map(sample).collect::<Vec<_>>());
        }
        rig.head
    };
    vec![fill(0), fill(1)]
}

/// A hash of a head's state, labels included: equal on every replica that has applied the same commands.
///
/// # Panics
/// When an evicted page is damaged.
#[must_use]
pub fn digest(head: &Head) -> u64 {
    head.state.write().digest_of_all(&head.store()).expect("no page is damaged")
}

/// The span that has all samples.
pub const WHOLE_SPAN: ClosedSpan =
    ClosedSpan { from: Closing::NONE, to: Closing { entry: u64::MAX, before_ms: i64::MAX } };

/// All series that may have samples of `day`.
///
/// # Errors
/// When an evicted page is damaged.
pub fn closed_series(head: &Head, day: Day) -> Result<Vec<ClosedSeries>, Failure> {
    series_of_span(head, day, WHOLE_SPAN)
}

/// All series that may have samples of `day` and `span`.
///
/// # Errors
/// When an evicted page is damaged.
pub fn series_of_span(
    head: &Head,
    day: Day,
    span: ClosedSpan,
) -> Result<Vec<ClosedSeries>, Failure> {
    let (mut all, mut next_page) = (Vec::new(), Some(0));
    while let Some(page) = next_page {
        let part;
        (part, next_page) = head.closed_series(day, span, page)?;
        all.extend(part);
    }
    Ok(all)
}

/// Everything a head has, read as a query reads it.
///
/// # Panics
/// When a chunk is damaged, or a series comes twice.
#[must_use]
pub fn read(head: &Head, matchers: &[Matcher], range: TimeRange) -> SamplesBySeries {
    read_tenant(head, &TenantId::anonymous(), matchers, range)
}

/// As [`read`], for another tenant than the anonymous one.
///
/// # Panics
/// As [`read`].
#[must_use]
pub fn read_tenant(
    head: &Head,
    tenant: &TenantId,
    matchers: &[Matcher],
    range: TimeRange,
) -> SamplesBySeries {
    drain(head.select(&Selection { tenant, matchers, range }).expect("it selects"))
}

/// What is left of a scan.
pub(crate) fn drain(mut scan: Box<dyn SampleScan + '_>) -> SamplesBySeries {
    let (roster, mut block) = (scan.roster(), SampleBlock::default());
    let mut found = SamplesBySeries::new();
    while scan.next(100, &mut block).expect("no chunk is damaged") {
        for (i, series) in block.series.iter().enumerate() {
            let (timestamps_ms, values) = block.samples(i);
            assert!(timestamps_ms.is_sorted_by(|a, b| a < b), "{timestamps_ms:?}");
            let samples = timestamps_ms.iter().copied().zip(values.iter().map(|v| v.to_bits()));
            let labels = roster.series[*series as usize].clone();
            let before = found.insert(labels, samples.collect());
            assert_eq!(before, None, "a series comes once");
        }
    }
    found
}
