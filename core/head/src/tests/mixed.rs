//! Floats with and without start timestamps, and native histograms, in the same series: against a naive
//! model, over any interleaving of writes, late samples, retries, retention, checkpoints and crashes.

mod deletes;

use model::Histogram;
use model::append::RejectReason;
use model::deletes::DeleteFilter;
use model::histogram::ResetHint;
use model::sample::stale_nan;
use proptest::prelude::{Just, Strategy, any, prop, prop_assert_eq, prop_oneof, proptest};

use super::*;
use crate::sealed_chunks::window_start_ms;

const MINUTE_MS: i64 = 60_000;

/// A value, with NaNs by their bits. Histograms are equal by what they print, which is all but the hint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Seen {
    Float(u64),
    Histogram(String),
}

/// Value and start (0 for none) by labels and timestamp.
pub(crate) type Mixed = BTreeMap<Labels, BTreeMap<i64, (Seen, i64)>>;

/// One sample to write: its series, timestamp, start (0 for none), and a number that its value is made of.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    series: usize,
    t: i64,
    start_ms: i64,
    is_histogram: bool,
    value: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum Step {
    Write(Vec<Sample>),
    Retention {
        minute: i64,
    },
    Checkpoint,
    FailedCheckpoint,
    Flush,
    /// A checkpoint, and all windows.
    Compact,
    CompactPartly {
        steps: usize,
    },
    Crash,
}

/// Histograms of many layouts, the stale marker among them.
fn histogram(value: u64) -> Histogram {
    let n = value % 1_000;
    let literal = match value % 5 {
        0 => return Histogram { sum: stale_nan(), ..Histogram::default() },
        1 => format!("{{{{schema:2 count:{n} sum:{n} offset:-3 buckets:[{n} 0 7]}}}}"),
        2 => {
            format!("{{{{schema:2 count:{n} sum:0.5 z_bucket:1 z_bucket_w:0.001 buckets:[{n}]}}}}")
        }
        3 => format!("{{{{schema:-53 count:{n} sum:-1 custom_values:[1 2] buckets:[1 {n} 3]}}}}"),
        _ => format!("{{{{count:{n}.25 sum:4 n_buckets:[1 {n}.5] counter_reset_hint:gauge}}}}"),
    };
    literal.parse().unwrap()
}

fn picture(histogram: &Histogram) -> Seen {
    let plain = Histogram { hint: ResetHint::Unknown, ..histogram.clone() };
    let sum = plain.sum.to_bits();
    Seen::Histogram(format!("{sum:x} {plain:?}"))
}

pub(crate) fn labels_of(series: usize) -> Labels {
    labels(&[("__name__", "m"), ("i", &series.to_string())])
}

impl Sample {
    pub(crate) const fn float(series: usize, t: i64, value: u64) -> Self {
        Self { series, t, start_ms: 0, is_histogram: false, value }
    }

    /// The same of another series and at another time.
    pub(crate) const fn moved(self, series: usize, by_ms: i64) -> Self {
        Self { series: self.series + series, t: self.t + by_ms, ..self }
    }

    fn seen(&self) -> Seen {
        if self.is_histogram { picture(&histogram(self.value)) } else { Seen::Float(self.value) }
    }
}

/// One kind, or one after the other in turn; the value follows from the time, so overlaps are retries.
pub(crate) fn sample_run() -> impl Strategy<Value = Vec<Sample>> {
    let starts = prop_oneof![Just(0), 1..4_i64];
    (0_usize..3, 0_i64..500, 1..150_i64, 0..4_u8, starts).prop_map(
        |(series, minute, samples, kind, start)| {
            let one = |minute: i64| Sample {
                series,
                t: BASE_MS + minute * MINUTE_MS,
                start_ms: if start == 0 || minute % 7 == 0 { 0 } else { BASE_MS - start },
                is_histogram: kind == 1 || kind == 2 && minute % 3 == 0,
                value: minute.cast_unsigned() * 7,
            };
            (minute..minute + samples).map(one).collect()
        },
    )
}

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let (series, minute, starts) = (0_usize..3, 0_i64..500, prop_oneof![Just(0), 1..4_i64]);
    let run = sample_run().prop_map(Step::Write);
    let one = (series, minute.clone(), any::<bool>(), 0..9_u64, starts).prop_map(
        |(series, minute, is_histogram, value, start_ms)| {
            let t = BASE_MS + minute * MINUTE_MS;
            Step::Write(vec![Sample { series, t, start_ms, is_histogram, value }])
        },
    );
    prop_oneof![
        8 => run,
        6 => one,
        1 => minute.prop_map(|minute| Step::Retention { minute }),
        2 => Just(Step::Checkpoint),
        1 => Just(Step::FailedCheckpoint),
        1 => Just(Step::Flush),
        2 => Just(Step::Compact),
        2 => (1..9_usize).prop_map(|steps| Step::CompactPartly { steps }),
        2 => Just(Step::Crash),
    ]
}

#[derive(Debug, Default)]
pub(crate) struct Naive {
    samples: Mixed,
    newest: BTreeMap<Labels, i64>,
    dropped_before_ms: Option<i64>,
    hidden: DeleteFilter,
}

impl Naive {
    /// Whether the sample is accepted, or else there already; otherwise why not.
    fn write(&mut self, sample: Sample) -> Result<bool, RejectReason> {
        let (labels, t) = (labels_of(sample.series), sample.t);
        if self.hidden.ranges(&labels).contains(t) {
            return Err(RejectReason::Deleted);
        }
        let newest = self.newest.get(&labels).copied().unwrap_or(i64::MIN);
        let is_dropped = self.dropped_before_ms.is_some_and(|before_ms| t < before_ms);
        let stored = self.samples.get(&labels).and_then(|own| own.get(&t));
        let is_retry = stored.is_some_and(|(stored, _)| *stored == sample.seen());
        if is_dropped || !is_retry && newest > i64::MIN && t < newest - 2 * 3_600_000 {
            return Err(RejectReason::TooOld);
        }
        let own = self.samples.entry(labels.clone()).or_default();
        match own.get(&t) {
            Some((stored, _)) if *stored == sample.seen() => Ok(false),
            Some(_) => Err(RejectReason::DuplicateTimestamp),
            None => {
                own.insert(t, (sample.seen(), sample.start_ms));
                self.newest.insert(labels, newest.max(t));
                Ok(true)
            }
        }
    }

    fn drop_before(&mut self, before_ms: i64) {
        let before_ms = window_start_ms(before_ms).max(self.dropped_before_ms.unwrap_or(i64::MIN));
        self.dropped_before_ms = Some(before_ms);
        self.samples.values_mut().for_each(|samples| *samples = samples.split_off(&before_ms));
        self.samples.retain(|_, samples| !samples.is_empty());
        self.newest.retain(|_, newest| *newest >= before_ms);
    }
}

/// Writes one frame with new series; floats come before histograms in it.
pub(crate) fn write(rig: &mut TestHead, samples: &[Sample]) -> AppliedFrame {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    write_to(rig, builder, samples)
}

/// As [`write`], in a frame that has been begun.
pub(crate) fn write_to(
    rig: &mut TestHead,
    mut builder: FrameBuilder,
    samples: &[Sample],
) -> AppliedFrame {
    for sample in samples {
        let series = FrameRef::New(builder.add_series(labels_of(sample.series).encoded()));
        if sample.is_histogram {
            let start_ms = Some(sample.start_ms).filter(|start_ms| *start_ms != 0);
            let value = histogram(sample.value);
            builder.push_histogram(series, sample.t, start_ms, &value).unwrap();
        } else if sample.start_ms != 0 {
            let value = f64::from_bits(sample.value);
            builder.push_started(series, sample.t, sample.start_ms, value);
        } else {
            builder.push(series, sample.t, f64::from_bits(sample.value));
        }
    }
    rig.apply(frames(&[&builder.finish()])).remove(0)
}

pub(crate) fn run(rig: &mut TestHead, naive: &mut Naive, step: &Step) {
    match step {
        Step::Write(samples) => {
            let applied = write(rig, samples);
            let of_kind = |wanted: bool| samples.iter().filter(move |s| s.is_histogram == wanted);
            let (mut accepted, mut duplicates, mut rejected) = (0, 0, BTreeMap::new());
            let mut histograms = 0;
            for sample in of_kind(false).chain(of_kind(true)) {
                let outcome = naive.write(*sample);
                histograms += u32::from(outcome.is_ok() && sample.is_histogram);
                match outcome {
                    Ok(true) => accepted += 1,
                    Ok(false) => duplicates += 1,
                    Err(reason) => *rejected.entry(reason).or_insert(0) += 1,
                }
            }
            assert_eq!((applied.accepted, applied.duplicates), (accepted, duplicates));
            assert_eq!(applied.histograms, histograms);
            assert_eq!(applied.rejected.into_iter().collect::<BTreeMap<_, u32>>(), rejected);
        }
        Step::Retention { minute } => {
            let before_ms = BASE_MS + minute * MINUTE_MS;
            rig.apply(encode_retention(before_ms));
            naive.drop_before(before_ms);
        }
        Step::Checkpoint => rig.checkpoint(),
        Step::FailedCheckpoint => _ = write_checkpoint(&rig.head),
        Step::Compact => _ = rig.compact(),
        Step::CompactPartly { steps } => compact_partly(&rig.head, *steps, || {}),
        Step::Flush => rig.store.flush().unwrap(),
        Step::Crash => {
            let before = digest(&rig.head);
            rig.crash();
            assert_eq!(digest(&rig.head), before, "a replay arrives at the same state");
        }
    }
}

pub(crate) fn select(head: &Head, range: TimeRange) -> Mixed {
    let (tenant, source) = (TenantId::anonymous(), head);
    drain_mixed(source.select(&Selection { tenant: &tenant, matchers: &[], range }).unwrap())
}

/// The samples of one series of a block.
pub(crate) fn samples_of(block: &SampleBlock, i: usize) -> BTreeMap<i64, (Seen, i64)> {
    let (timestamps_ms, values) = block.samples(i);
    assert!(timestamps_ms.is_sorted_by(|a, b| a < b), "{timestamps_ms:?}");
    let starts = block.starts(i).iter().copied().chain(std::iter::repeat(0));
    let floats = values.iter().map(|value| Seen::Float(value.to_bits())).zip(starts);
    let mut samples: BTreeMap<_, _> = timestamps_ms.iter().copied().zip(floats).collect();
    let own = block.histograms(i);
    assert!(own.timestamps_ms.is_sorted_by(|a, b| a < b), "{:?}", own.timestamps_ms);
    let starts = own.starts_ms.iter().copied().chain(std::iter::repeat(0));
    let histograms = own.values.iter().map(|value| picture(value)).zip(starts);
    for (t, histogram) in own.timestamps_ms.iter().zip(histograms) {
        assert_eq!(samples.insert(*t, histogram), None, "a timestamp comes once");
    }
    samples
}

pub(crate) fn drain_mixed(mut scan: Box<dyn SampleScan + '_>) -> Mixed {
    let (roster, mut block, mut content) = (scan.roster(), SampleBlock::default(), Mixed::new());
    while scan.next(100, &mut block).unwrap() {
        for (i, series) in block.series.iter().enumerate() {
            let samples = samples_of(&block, i);
            let labels = roster.series[*series as usize].clone();
            assert_eq!(content.insert(labels, samples), None, "a series comes once");
        }
    }
    content
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn a_head_keeps_floats_and_histograms_apart(steps in prop::collection::vec(step(), 1..30)) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        for step in &steps {
            run(&mut rig, &mut naive, step);
            prop_assert_eq!(&select(&rig.head, TimeRange::ALL), &naive.samples);
        }
    }

    #[test]
    fn a_range_of_both_kinds_is_a_cut_of_the_whole(
        steps in prop::collection::vec(step(), 1..20),
        start in 0_i64..500,
        minutes in 0_i64..300,
    ) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        steps.iter().for_each(|step| run(&mut rig, &mut naive, step));
        let start_ms = BASE_MS + start * MINUTE_MS;
        let range = TimeRange::new(start_ms, start_ms + minutes * MINUTE_MS);
        let mut expected = naive.samples;
        expected.values_mut().for_each(|samples| samples.retain(|t, _| range.contains(*t)));
        expected.retain(|_, samples| !samples.is_empty());
        // Of each series the newest sample is there, too, when only that is asked for.
        let (tenant, source) = (TenantId::anonymous(), &*rig.head);
        let selection = Selection { tenant: &tenant, matchers: &[], range };
        let newest = drain_mixed(source.scan(&selection, None, NEWEST_ONLY).unwrap());
        let last = |content: &Mixed| -> Vec<_> {
            let of = |(labels, own): (&Labels, &BTreeMap<_, _>)| (labels.clone(), own.clone().pop_last());
            content.iter().map(of).collect()
        };
        prop_assert_eq!(last(&newest), last(&expected));
        prop_assert_eq!(select(&rig.head, range), expected);
    }

    #[test]
    fn a_scan_of_both_kinds_sees_the_instant_at_which_it_began(
        before in prop::collection::vec(step(), 1..15),
        after in prop::collection::vec(step(), 1..15),
    ) {
        let (mut rig, mut naive) = (TestHead::new(), Naive::default());
        before.iter().for_each(|step| run(&mut rig, &mut naive, step));
        let (head, expected) = (Arc::clone(&rig.head), naive.samples.clone());
        let (tenant, source) = (TenantId::anonymous(), &*head);
        let selection = Selection { tenant: &tenant, matchers: &[], range: TimeRange::ALL };
        let scan = source.select(&selection).unwrap();
        let moves = |step: &&Step| !matches!(step, Step::Crash | Step::Retention { .. });
        after.iter().filter(moves).for_each(|step| run(&mut rig, &mut naive, step));
        prop_assert_eq!(drain_mixed(scan), expected);
    }
}

#[test]
fn hints_tell_what_a_comparison_with_the_sample_before_tells() {
    let mut rig = TestHead::new();
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let series = FrameRef::New(builder.add_series(labels_of(0).encoded()));
    let counts = [(0, 4), (1, 6), (2, 3), (3, 5), (5, 9), (4, 7)];
    for (minute, count) in counts {
        let literal = format!("{{{{schema:1 count:{count} sum:1 buckets:[{count}]}}}}");
        let t = BASE_MS + minute * MINUTE_MS;
        builder.push_histogram(series, t, None, &literal.parse().unwrap()).unwrap();
    }
    rig.apply(frames(&[&builder.finish()]));
    let (tenant, source) = (TenantId::anonymous(), &*rig.head);
    let hints = |range| {
        let selection = Selection { tenant: &tenant, matchers: &[], range };
        let (mut scan, mut block) = (source.select(&selection).unwrap(), SampleBlock::default());
        scan.next(100, &mut block).unwrap();
        block.histograms(0).values.iter().map(|value| value.hint).collect::<Vec<_>>()
    };
    use ResetHint::{NotReset, Unknown};
    // The third begins after a reset, of which Prometheus says nothing. The sample of minute 4 came late:
    // neither it nor the one behind it is known to follow another.
    let all = [Unknown, NotReset, Unknown, NotReset, Unknown, Unknown];
    assert_eq!(hints(TimeRange::ALL), all);
}
