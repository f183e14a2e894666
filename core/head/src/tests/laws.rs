//! Apply against a naive model, over any interleaving of writes, late samples, retries, retention,
//! checkpoints, half checkpoints, compaction and crashes.

use std::collections::BTreeSet;

use model::append::RejectReason;
use proptest::prelude::{Just, Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::applied_frame::SampleOutcome;
use crate::sealed_chunks::window_start_ms;

const MINUTE_MS: i64 = 60_000;

#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Samples a minute apart; the value follows from the timestamp, so overlaps are retries.
    Run {
        series: usize,
        minute: i64,
        samples: i64,
        known: bool,
    },
    /// One sample with a value of its own.
    One {
        series: usize,
        minute: i64,
        value: u64,
        known: bool,
    },
    Retention {
        minute: i64,
    },
    Checkpoint,
    /// A checkpoint whose flush fails. The store may have it on disk later, and nobody is told.
    FailedCheckpoint,
    /// Sealed chunks go to the store before a checkpoint.
    Spill,
    /// The store flushes by itself.
    Flush,
    Crash,
    /// Steps of compaction. Others run between the read and the write of the last one.
    Compact {
        steps: usize,
        during: Vec<Self>,
    },
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let compact =
        (1..12_usize, prop::collection::vec(plain_step(), 0..4)).prop_map(|(steps, mut during)| {
            during.retain(|step| matches!(step, Step::Run { .. } | Step::One { .. } | Step::Spill));
            Step::Compact { steps, during }
        });
    prop_oneof![4 => plain_step(), 1 => compact]
}

fn plain_step() -> impl Strategy<Value = Step> {
    let (series, minute) = (0_usize..4, 0_i64..900);
    prop_oneof![
        6 => (series.clone(), minute.clone(), 1_i64..150, any::<bool>()).prop_map(
            |(series, minute, samples, known)| Step::Run { series, minute, samples, known }
        ),
        4 => (series, minute.clone(), 0_u64..3, any::<bool>()).prop_map(
            |(series, minute, value, known)| Step::One { series, minute, value, known }
        ),
        1 => minute.prop_map(|minute| Step::Retention { minute }),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::FailedCheckpoint),
        1 => Just(Step::Spill),
        1 => Just(Step::Flush),
        2 => Just(Step::Crash),
    ]
}

/// The rules, without anything that makes them fast.
#[derive(Debug, Default, Clone)]
pub(crate) struct Naive {
    pub(crate) samples: SamplesBySeries,
    newest: BTreeMap<Labels, i64>,
    /// Refs that live.
    refs: BTreeSet<SeriesRef>,
    dropped_before_ms: Option<i64>,
}

impl Naive {
    fn write(&mut self, (labels, t, bits): &Write) -> SampleOutcome {
        let newest = self.newest.get(labels).copied().unwrap_or(i64::MIN);
        let stored = self.samples.get(labels).and_then(|samples| samples.get(t)).copied();
        let is_dropped = self.dropped_before_ms.is_some_and(|before_ms| *t < before_ms);
        let is_retry = stored == Some(*bits);
        if is_dropped || !is_retry && newest > i64::MIN && *t < newest - 2 * 3_600_000 {
            return SampleOutcome::Rejected(RejectReason::TooOld);
        }
        match stored {
            Some(same) if same == *bits => SampleOutcome::Duplicate,
            Some(_) => SampleOutcome::Rejected(RejectReason::DuplicateTimestamp),
            None => {
                self.samples.entry(labels.clone()).or_default().insert(*t, *bits);
                self.newest.insert(labels.clone(), newest.max(*t));
                SampleOutcome::Accepted
            }
        }
    }

    /// Returns the series that are gone.
    fn drop_before(&mut self, before_ms: i64) {
        let before_ms = window_start_ms(before_ms).max(self.dropped_before_ms.unwrap_or(i64::MIN));
        self.dropped_before_ms = Some(before_ms);
        self.samples.values_mut().for_each(|samples| *samples = samples.split_off(&before_ms));
        self.samples.retain(|_, samples| !samples.is_empty());
        self.newest.retain(|_, newest| *newest >= before_ms);
    }
}

fn series(i: usize) -> Labels {
    labels(&[("__name__", "m"), ("i", &i.to_string()), ("run", "a")])
}

/// Writes to both and compares what they say.
fn write(rig: &mut TestHead, naive: &mut Naive, samples: &[Write], known: bool) {
    let known_ref = known.then(|| rig.refs.get(&samples[0].0).copied()).flatten();
    let applied = if known { rig.write_known(samples) } else { rig.write(samples) };
    let is_gone = known_ref.is_some_and(|series| !naive.refs.contains(&series));
    if is_gone {
        let refused = vec![(RejectReason::UnknownRef, u32::try_from(samples.len()).unwrap())];
        assert_eq!(applied.rejected, refused);
        rig.refs.remove(&samples[0].0);
        return;
    }
    naive.refs.extend(applied.new_refs.iter().copied());
    let outcomes: Vec<SampleOutcome> = samples.iter().map(|sample| naive.write(sample)).collect();
    let count = |wanted| {
        let same = outcomes.iter().filter(|outcome| **outcome == wanted);
        u32::try_from(same.count()).unwrap()
    };
    assert_eq!(applied.accepted, count(SampleOutcome::Accepted));
    assert_eq!(applied.duplicates, count(SampleOutcome::Duplicate));
    for reason in [RejectReason::TooOld, RejectReason::DuplicateTimestamp] {
        let rejected = applied.rejected.iter().find(|(r, _)| *r == reason).map_or(0, |(_, n)| *n);
        assert_eq!(rejected, count(SampleOutcome::Rejected(reason)), "{reason:?}");
    }
}

pub(crate) fn run(rig: &mut TestHead, naive: &mut Naive, step: &Step) {
    match step {
        Step::Run { series: i, minute, samples, known } => {
            let sample = |minute: i64| {
                (series(*i), BASE_MS + minute * MINUTE_MS, minute.cast_unsigned() * 7)
            };
            let samples: Vec<Write> = (*minute..*minute + samples).map(sample).collect();
            write(rig, naive, &samples, *known);
        }
        Step::One { series: i, minute, value, known } => {
            let sample = (series(*i), BASE_MS + minute * MINUTE_MS, *value);
            write(rig, naive, &[sample], *known);
        }
        Step::Retention { minute } => {
            let before_ms = BASE_MS + minute * MINUTE_MS;
            rig.apply(encode_retention(before_ms));
            naive.drop_before(before_ms);
            let state = rig.head.read();
            naive.refs.retain(|series| state.pages.find(series.0).is_some());
        }
        Step::Checkpoint => rig.checkpoint(),
        Step::FailedCheckpoint => _ = write_checkpoint(&rig.head),
        Step::Compact { steps, during } => compact_partly(&Arc::clone(&rig.head), *steps, || {
            during.iter().for_each(|step| run(rig, naive, step));
        }),
        Step::Spill => rig.spill(),
        Step::Flush => rig.store.flush().unwrap(),
        Step::Crash => {
            let before = digest(&rig.head);
            rig.crash();
            assert_eq!(digest(&rig.head), before, "a replay arrives at the same state");
        }
    }
}

proptest! {
    #[test]
    fn a_head_does_what_the_rules_say(steps in prop::collection::vec(step(), 1..40)) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        for step in &steps {
            run(&mut rig, &mut naive, step);
            prop_assert_eq!(&rig.read(&[], TimeRange::ALL), &naive.samples);
        }
        prop_assert_eq!(rig.head.stats().series, naive.refs.len() as u64);
    }

    #[test]
    fn readmission_accepts_older_samples_and_restores_no_dropped_ones(
        before in prop::collection::vec(step(), 1..20),
        (dropped, readmitted) in (0_i64..900, 0_i64..900),
        is_checkpointed: bool,
        after in prop::collection::vec(step(), 1..20),
    ) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        let dropping = [Step::Spill, Step::Retention { minute: dropped }];
        before.iter().chain(&dropping).for_each(|step| run(&mut rig, &mut naive, step));
        if is_checkpointed {
            rig.checkpoint();
        }
        let from_ms = BASE_MS + readmitted * MINUTE_MS;
        rig.apply(encode_readmit(from_ms));
        naive.dropped_before_ms = naive.dropped_before_ms.min(Some(window_start_ms(from_ms)));
        if !is_checkpointed {
            rig.checkpoint();
        }
        for step in &after {
            run(&mut rig, &mut naive, step);
            prop_assert_eq!(&rig.read(&[], TimeRange::ALL), &naive.samples);
        }
    }

    #[test]
    fn a_range_is_a_cut_of_the_whole(
        steps in prop::collection::vec(step(), 1..30),
        start in 0_i64..900,
        minutes in 0_i64..300,
    ) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        steps.iter().for_each(|step| run(&mut rig, &mut naive, step));
        let start_ms = BASE_MS + start * MINUTE_MS;
        let range = TimeRange::new(start_ms, start_ms + minutes * MINUTE_MS);
        let mut expected = naive.samples;
        expected.values_mut().for_each(|samples| samples.retain(|t, _| range.contains(*t)));
        expected.retain(|_, samples| !samples.is_empty());
        prop_assert_eq!(rig.read(&[Matcher::equal("run", "a")], range), expected);
    }

    #[test]
    fn a_scan_sees_the_instant_at_which_it_began(
        before in prop::collection::vec(step(), 1..20),
        after in prop::collection::vec(step(), 1..20),
    ) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        before.iter().for_each(|step| run(&mut rig, &mut naive, step));
        let (head, expected) = (Arc::clone(&rig.head), naive.samples.clone());
        let (tenant, source) = (TenantId::anonymous(), &*head);
        let selection = Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL };
        let scan = source.select(&selection).unwrap();
        let moves = |step: &&Step| !matches!(step, Step::Crash | Step::Retention { .. });
        after.iter().filter(moves).for_each(|step| run(&mut rig, &mut naive, step));
        prop_assert_eq!(drain(scan), expected);
    }
}
