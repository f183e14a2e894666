//! Samples on their way into an archive: in any order of writes, closings, shipments, receipts and restarts, what a
//! partition shows and what its receipts cover is everything.

use std::ops::ControlFlow;

use model::Day;
use model::closed_days::{ClosedSpan, Closing, Receipt};
use model::series::SeriesRequest;
use proptest::prelude::{
    Just, Strategy, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest,
};

use super::mixed::{Mixed, Sample, drain_mixed, sample_run, samples_of, select, write_to};
use super::semantics::damage_first_chunk;
use super::*;
use crate::sealed_chunks::window_start_ms;
use crate::split::Split;
use crate::{ShippedChunks, UnreadableSamples, select as questions};

const HOUR_MS: i64 = 3_600_000;
/// The first day with samples: [`BASE_MS`] is the midnight before it.
const FIRST: Day = Day(BASE_MS / (24 * HOUR_MS));

#[derive(Debug, Clone)]
enum Step {
    /// Ordinary samples, or such as another partition has had until now, which may be of any age.
    Write {
        samples: Vec<Sample>,
        is_moved: bool,
    },
    Close {
        hour: i64,
    },
    /// The archive gets what it lacks of one of the closed days.
    Ship {
        day: usize,
    },
    /// The partition is notified of one of the shipments; days up to one leave.
    Receive {
        shipment: usize,
        leaves: i64,
    },
    /// What the retention task does beside an archive.
    Retain {
        hour: i64,
    },
    Checkpoint,
    /// Whose flush fails.
    FailedCheckpoint,
    Flush,
    /// A checkpoint, and all windows.
    Compact,
    CompactPartly {
        steps: usize,
    },
    /// What has left is deleted.
    Clean,
    Crash,
}

/// A head, and what it is compared with.
struct World {
    rig: TestHead,
    /// What the partition shows.
    shown: Mixed,
    /// Each sample that was ever accepted, as it was first.
    accepted: Mixed,
    /// Of each sample that is shown, the entry with which it came, and the close that has fixed it.
    came: BTreeMap<(Labels, i64), (u64, Option<u64>)>,
    archive: Mixed,
    shipped: Vec<(Day, ClosedSpan)>,
}

fn step() -> impl Strategy<Value = Step> {
    let write = (sample_run(), 0..4_usize, 0..100_i64, any::<bool>()).prop_map(
        |(samples, series, hour, is_moved)| {
            let sample = |sample: &Sample| sample.moved(3 * series, hour * HOUR_MS);
            Step::Write { samples: samples.iter().map(sample).collect(), is_moved }
        },
    );
    // Midnight belongs to the day before, and is in the next one's first window.
    let midnight = (0..12_usize, 1..5_i64, 0..9_u64, any::<bool>()).prop_map(
        |(series, days, value, is_moved)| {
            let sample = Sample::float(series, BASE_MS + days * 24 * HOUR_MS, value);
            Step::Write { samples: vec![sample], is_moved }
        },
    );
    prop_oneof![
        8 => write,
        2 => midnight,
        4 => (0..130_i64).prop_map(|hour| Step::Close { hour }),
        5 => any::<usize>().prop_map(|day| Step::Ship { day }),
        5 => (any::<usize>(), 0..6_i64)
            .prop_map(|(shipment, leaves)| Step::Receive { shipment, leaves }),
        2 => (0..130_i64).prop_map(|hour| Step::Retain { hour }),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::FailedCheckpoint),
        1 => Just(Step::Flush),
        2 => Just(Step::Compact),
        2 => (1..9_usize).prop_map(|steps| Step::CompactPartly { steps }),
        2 => Just(Step::Clean),
        2 => Just(Step::Crash),
    ]
}

fn count(samples: &Mixed) -> usize {
    samples.values().map(BTreeMap::len).sum()
}

/// Adds what `to` lacks.
fn add(to: &mut Mixed, samples: &Mixed) {
    for (labels, samples) in samples {
        let own = to.entry(labels.clone()).or_default();
        samples.iter().for_each(|(t, sample)| _ = own.entry(*t).or_insert_with(|| sample.clone()));
    }
}

/// The samples of which `is_wanted` is true.
fn only(samples: &Mixed, is_wanted: impl Fn(&Labels, i64) -> bool) -> Mixed {
    let mut samples = samples.clone();
    for (labels, own) in &mut samples {
        own.retain(|t, _| is_wanted(labels, *t));
    }
    samples.retain(|_, own| !own.is_empty());
    samples
}

/// What shipments would have of a day.
pub(super) fn ship(head: &Head, day: Day, span: ClosedSpan) -> Mixed {
    let series = crate::testing::series_of_span(head, day, span).unwrap();
    let reversed: Vec<_> = series.iter().rev().cloned().collect();
    let mut chunks = vec![Vec::new(); series.len()];
    let mut take = |at: usize, chunk: &[u8]| chunks[at].push(chunk.to_vec());
    assert!(head.closed_chunks(&reversed, day, span, &mut take).unwrap().is_empty());
    let range = TimeRange::new(day.previous().end_ms() + 1, day.end_ms());
    let (mut reader, mut block, mut content) =
        (ShippedChunks::default(), SampleBlock::default(), Mixed::new());
    for ((series, of), chunks) in series.iter().rev().zip(0..).zip(&chunks) {
        assert_eq!(series.tenant, TenantId::anonymous());
        let chunks = chunks.iter().map(Vec::as_slice);
        reader.read(series.series, chunks, range, &mut block).unwrap();
        block.close_series(of);
        content.insert(series.labels.clone(), samples_of(&block, of as usize));
    }
    content.retain(|_, samples| !samples.is_empty());
    content
}

impl World {
    fn new() -> Self {
        let (shown, accepted, archive) = Default::default();
        let (came, shipped) = Default::default();
        Self { rig: TestHead::new(), shown, accepted, came, archive, shipped }
    }

    fn run(&mut self, step: &Step) {
        match step {
            Step::Write { samples, is_moved } => self.write(samples, *is_moved),
            Step::Close { hour } => self.close(BASE_MS + hour * HOUR_MS),
            Step::Ship { day } => {
                let closed = self.rig.head.closed().days;
                let days: Vec<_> = closed.iter().collect();
                if let Some((day, known)) = days.get(day % days.len().max(1)) {
                    self.ship(*day, ClosedSpan { from: known.received, to: closed.last() });
                }
            }
            Step::Receive { shipment, leaves } => {
                let shipment = self.shipped.get(shipment % self.shipped.len().max(1)).copied();
                self.receive(shipment, Day(FIRST.0 + leaves));
            }
            Step::Retain { hour } => {
                let left_ms = self.rig.head.closed().days.all_left_before_ms();
                let before_ms = (BASE_MS + hour * HOUR_MS).min(left_ms);
                self.rig.apply(encode_retention(before_ms));
            }
            Step::Checkpoint => self.rig.checkpoint(),
            Step::FailedCheckpoint => _ = write_checkpoint(&self.rig.head),
            Step::Compact => _ = self.rig.compact(),
            Step::CompactPartly { steps } => compact_partly(&self.rig.head, *steps, || {}),
            Step::Flush => self.rig.store.flush().unwrap(),
            Step::Clean => self.clean(),
            Step::Crash => {
                let before = digest(&self.rig.head);
                self.rig.crash();
                assert_eq!(digest(&self.rig.head), before, "a replay arrives at the same state");
            }
        }
    }

    fn write(&mut self, samples: &[Sample], is_moved: bool) {
        let mut builder = FrameBuilder::default();
        match is_moved {
            true => builder.start_moved(&TenantId::anonymous()),
            false => builder.start(&TenantId::anonymous()),
        }
        let applied = write_to(&mut self.rig, builder, samples);
        let (now, entry) = (select(&self.rig.head, TimeRange::ALL), self.rig.head.applied());
        let is_new = |labels: &Labels, t| !self.came.contains_key(&(labels.clone(), t));
        let new = only(&now, is_new);
        assert_eq!(count(&new), applied.accepted as usize, "what is accepted is shown");
        for (labels, samples) in &new {
            self.came.extend(samples.keys().map(|t| ((labels.clone(), *t), (entry, None))));
        }
        add(&mut self.accepted, &new);
        add(&mut self.shown, &new);
    }

    fn close(&mut self, before_ms: i64) {
        self.rig.apply(encode_close(before_ms));
        let Closing { entry, before_ms } = self.rig.head.closed().days.last();
        let closed = self.came.iter_mut().filter(|((_, t), _)| *t < before_ms);
        closed.for_each(|(_, (_, by))| _ = by.get_or_insert(entry));
    }

    fn ship(&mut self, day: Day, span: ClosedSpan) {
        let is_in = |labels: &Labels, t| {
            Day::of(t) == day && span.has(self.came[&(labels.clone(), t)].0, t)
        };
        let (expected, shipped) = (only(&self.shown, is_in), ship(&self.rig.head, day, span));
        assert_eq!(shipped, expected, "{day:?} {span:?}");
        add(&mut self.archive, &shipped);
        self.shipped.push((day, span));
    }

    fn receive(&mut self, shipment: Option<(Day, ClosedSpan)>, leaves: Day) {
        let (day, spans) = shipment.map_or((Day::NONE, vec![]), |(day, span)| (day, vec![span]));
        self.rig.apply(encode_receipt(&Receipt {
            merge: 1,
            generation: 1,
            day,
            spans,
            leaves,
            ..<_>::default()
        }));
        let (days, now) = (self.rig.head.closed().days, select(&self.rig.head, TimeRange::ALL));
        self.came.retain(|(labels, t), (entry, closed_by)| {
            let leaving = days.leaving(window_start_ms(*t));
            let is_shown = now.get(labels).is_some_and(|samples| samples.contains_key(t));
            if is_shown {
                assert!(closed_by.is_none_or(|entry| !leaving.has(entry, *t)), "{t} has to leave");
            } else {
                assert!(leaving.has(*entry, *t), "{t} has to stay");
            }
            is_shown
        });
        self.shown = only(&self.shown, |labels, t| self.came.contains_key(&(labels.clone(), t)));
    }

    fn clean(&self) {
        while self.rig.head.unseen_chunks().is_some() {
            self.rig.head.delete_unseen_chunks().unwrap();
        }
    }

    /// Everything is there once: in the archive, or else in the partition.
    fn check(&self) {
        assert_eq!(select(&self.rig.head, TimeRange::ALL), self.shown);
        let mut all = self.archive.clone();
        add(&mut all, &self.shown);
        assert_eq!(all, self.accepted);
    }
}

/// How many chunks are in the store.
fn stored(rig: &TestHead) -> usize {
    let mut chunks = 0;
    let visit = &mut |_: &[u8], _: &[u8]| {
        chunks += 1;
        ControlFlow::Continue(())
    };
    rig.store.scan(Column::Chunks, &[0], &[u8::MAX], visit).unwrap();
    chunks
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn what_a_partition_shows_and_what_the_archive_has_is_everything(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        let mut world = World::new();
        for step in &steps {
            world.run(step);
            world.check();
        }
        // Once all of it is closed and received, nothing is left in memory nor on disk.
        world.run(&Step::Close { hour: 200 });
        let closed = world.rig.head.closed().days;
        for (day, known) in closed.iter() {
            let span = ClosedSpan { from: known.received, to: closed.last() };
            world.ship(day, span);
            world.receive(Some((day, span)), Day(FIRST.0 + 7));
        }
        // A series of which retention has refused every sample goes with its next look.
        world.run(&Step::Retain { hour: 0 });
        world.check();
        for is_restarted in [false, true] {
            if is_restarted {
                world.rig.crash();
            }
            // What retention has dropped goes with a checkpoint, everything else after one.
            world.rig.checkpoint();
            world.clean();
            let stats = world.rig.head.stats();
            prop_assert_eq!((count(&world.shown), stats.series, stats.sealed_bytes), (0, 0, 0));
            prop_assert_eq!(stored(&world.rig), 0);
        }
    }

    #[test]
    #[ignore = "slow"]
    fn a_scan_goes_on_over_what_leaves_meanwhile(
        before in prop::collection::vec(step(), 1..20),
        after in prop::collection::vec(step(), 1..20),
    ) {
        let mut world = World::new();
        before.iter().for_each(|step| world.run(step));
        let (head, expected) = (Arc::clone(&world.rig.head), world.shown.clone());
        let (tenant, source) = (TenantId::anonymous(), &*head);
        let selection = Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL };
        let scan = source.select(&selection).unwrap();
        // Queries read the labels first.
        let series = scan.roster().series.len();
        let is_waited_for =
            |step: &&Step| !matches!(step, Step::Crash | Step::Clean | Step::Retain { .. });
        after.iter().filter(is_waited_for).for_each(|step| world.run(step));
        world.rig.checkpoint();
        prop_assert!(!head.awaits_checkpoint() && !head.delete_left_chunks_if_idle().unwrap());
        prop_assert_eq!(drain_mixed(scan), expected);
        prop_assert!(series < 20);
    }
}

/// The archive has what is closed of a day by now, and of the midnight before it, which is in the same window.
pub(super) fn receive_all_of(rig: &mut TestHead, leaves: Day) {
    let spans = vec![ClosedSpan { from: Closing::NONE, to: rig.head.closed().days.last() }];
    for day in [leaves.previous(), leaves] {
        let spans = spans.clone();
        rig.apply(encode_receipt(&Receipt {
            merge: 1,
            generation: 2,
            day,
            spans,
            leaves,
            ..<_>::default()
        }));
    }
}

/// A head with a series that has a sample a minute on two days.
fn two_days() -> (TestHead, Labels) {
    let (mut rig, up) = (TestHead::new(), labels(&[("__name__", "up")]));
    let samples = (1..=48 * 60).map(|minute| (up.clone(), BASE_MS + minute * 60_000, 1));
    rig.write(&samples.collect::<Vec<Write>>());
    (rig, up)
}

/// The archive has the first day, and the partition gives it up.
pub(super) fn first_day_leaves(rig: &mut TestHead) {
    rig.apply(encode_close(BASE_MS + 26 * HOUR_MS));
    receive_all_of(rig, FIRST);
}

/// The same after the first day has left.
fn after_a_day() -> (TestHead, Labels) {
    let (mut rig, up) = two_days();
    first_day_leaves(&mut rig);
    (rig, up)
}

#[test]
fn nobody_is_told_of_a_day_that_has_left() {
    let (mut rig, up) = after_a_day();
    let heads = [Arc::clone(&rig.head)];
    let hours = |from: i64, to: i64| {
        TimeRange::new(BASE_MS + from * HOUR_MS + 1, BASE_MS + to * HOUR_MS - 1)
    };
    let request = |range| SeriesRequest {
        tenant: TenantId::anonymous(),
        matcher_sets: vec![],
        range,
        limit: 0,
    };
    for (range, is_there) in [(hours(0, 24), false), (hours(-99, 1), false), (hours(0, 25), true)] {
        let request = &request(range);
        assert_eq!(
            questions::series(&heads, request, usize::MAX).unwrap().len(),
            usize::from(is_there)
        );
        assert_eq!(questions::label_names(&heads, request).unwrap().len(), usize::from(is_there));
        assert_eq!(
            questions::label_values(&heads, "__name__", request).unwrap().len(),
            usize::from(is_there)
        );
        assert_eq!(rig.read(&[], range).len(), usize::from(is_there));
    }
    // The midnight that ends the day is in a window that stays.
    let kept = rig.read(&[], TimeRange::ALL).remove(&up).unwrap();
    assert_eq!(kept.first_key_value(), Some((&(BASE_MS + 24 * HOUR_MS), &1)));
    assert_eq!(rig.head.extent().dropped_before_ms, TimestampMs::MIN + 1, "nothing was deleted");
    // A latecomer is there at once, and alone.
    let late = (labels(&[("__name__", "late")]), BASE_MS + HOUR_MS, 5);
    rig.write(std::slice::from_ref(&late));
    let found = rig.read(&[], hours(0, 24));
    assert_eq!(found, BTreeMap::from([(late.0, BTreeMap::from([(late.1, late.2)]))]));
    assert!(rig.head.closed().days.has_latecomers());
}

#[test]
fn for_answers_that_were_kept_only_a_latecomer_is_a_change() {
    let (mut rig, _) = two_days();
    let kept_at = rig.head.applied();
    let unchanged_before =
        |rig: &TestHead| rig.head.read().unchanged_before(&TenantId::anonymous(), BASE_MS, kept_at);
    first_day_leaves(&mut rig);
    assert!(rig.read(&[], TimeRange::new(BASE_MS, BASE_MS + HOUR_MS)).is_empty(), "it has left");
    assert_eq!(unchanged_before(&rig), TimestampMs::MAX);
    let late = labels(&[("__name__", "late")]);
    rig.write(&[(late, BASE_MS + HOUR_MS, 5)]);
    assert_eq!(unchanged_before(&rig), BASE_MS + HOUR_MS);
    // It leaves, too, and the archive has got something new with it.
    rig.apply(encode_close(BASE_MS + 28 * HOUR_MS));
    receive_all_of(&mut rig, FIRST);
    assert!(rig.read(&[], TimeRange::new(BASE_MS, BASE_MS + HOUR_MS)).is_empty());
    assert_eq!(unchanged_before(&rig), BASE_MS + HOUR_MS);
}

#[test]
fn a_partition_that_is_split_closes_nothing() {
    let (mut rig, _) = after_a_day();
    let before = rig.head.closed();
    let region = halves().1;
    rig.apply(encode_split(&Split { to: PartitionId(9), replicas: vec![], region }));
    rig.apply(encode_close(BASE_MS + 40 * HOUR_MS));
    assert_eq!(rig.head.closed(), before);
}

#[test]
fn what_is_damaged_stays_with_its_window_until_retention_and_everything_else_leaves() {
    let mut rig = TestHead::new();
    let [damaged, other] = ["a", "b"].map(|job| labels(&[("__name__", "up"), ("job", job)]));
    for minute in 0..48 * 60 {
        let t = BASE_MS + minute * 60_000;
        rig.write_known(&[(damaged.clone(), t, 1), (other.clone(), t, 1)]);
    }
    rig.apply(encode_close(BASE_MS + 26 * HOUR_MS));
    rig.checkpoint();
    damage_first_chunk(&rig);
    let refs = [&damaged, &other].map(|labels| rig.refs[labels]);
    let span = ClosedSpan { from: Closing::NONE, to: rig.head.closed().days.last() };
    let both = closed_series(&rig.head, FIRST).unwrap();
    let ship = |rig: &TestHead| {
        let mut chunks = [0, 0];
        let shipped = rig.head.closed_chunks(&both, FIRST, span, &mut |at, _| chunks[at] += 1);
        (chunks, shipped.unwrap())
    };
    // The midnight that ends the day is in a thirteenth window.
    let (chunks, unreadable) = ship(&rig);
    let [UnreadableSamples { series, start_ms, failure }] = &unreadable[..] else {
        panic!("{unreadable:?}")
    };
    assert_eq!((chunks, *series, *start_ms), ([12, 13], refs[0], BASE_MS));
    assert_eq!(failure.id, "err-varve-chunk-damaged");
    rig.apply(encode_keep_window(*start_ms, &[*series]));
    receive_all_of(&mut rig, FIRST);
    assert_eq!(ship(&rig), ([1, 2], vec![]), "what is known is not told again");
    let first_hours = TimeRange::new(BASE_MS, BASE_MS + 2 * HOUR_MS - 1);
    let read = |rig: &TestHead, job, range| {
        let (tenant, source) = (TenantId::anonymous(), &*rig.head);
        let matchers = [Matcher::equal("job", job)];
        let selection = Selection { tenant: &tenant, matchers: &matchers, range };
        let (mut scan, mut block) = (source.select(&selection).unwrap(), SampleBlock::default());
        scan.next(10_000, &mut block).map(|_| block.values.len()).map_err(|e| e.failure.id)
    };
    for is_restarted in [false, true] {
        if is_restarted {
            rig.checkpoint();
            while rig.head.unseen_chunks().is_some() {
                rig.head.delete_unseen_chunks().unwrap();
            }
            rig.store.flush().unwrap();
            rig.crash();
        }
        assert_eq!(read(&rig, "a", first_hours), Err("err-varve-chunk-damaged"));
        assert_eq!(read(&rig, "b", first_hours), Ok(120));
        let rest_of_day = TimeRange::new(BASE_MS + 2 * HOUR_MS, BASE_MS + 24 * HOUR_MS - 1);
        assert_eq!(["a", "b"].map(|job| read(&rig, job, rest_of_day)), [Ok(0), Ok(0)]);
    }
    assert_eq!(rig.head.closed().days.kept().collect::<Vec<_>>(), [(BASE_MS, &refs[..1])]);
    rig.apply(encode_retention(BASE_MS + 2 * HOUR_MS));
    assert_eq!(rig.head.closed().days.kept().count(), 0);
    assert_eq!(read(&rig, "a", first_hours), Ok(0));
}
