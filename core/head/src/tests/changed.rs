//! Consecutive copies of the changed samples add up to all samples, whatever happens between and during them.

use model::closed_days::Closing;
use proptest::prelude::{Just, ProptestConfig, Strategy, prop, prop_oneof, proptest};

use super::mixed::{Mixed, Sample, sample_run, samples_of, select, write};
use super::*;
use crate::command::encode_seal_pages;
use crate::{ChangedLabels, ChangedSamples, ChangedSeries, ShippedChunks};

const HOUR_MS: i64 = 3_600_000;

#[derive(Debug, Clone)]
enum Step {
    Write(Vec<Sample>),
    Close(i64),
    Seal,
    Spill,
    Compact,
    CompactPartly(usize),
    Crash,
}

/// The chunks of all copies so far.
#[derive(Debug, Default)]
struct Copied(BTreeMap<(Labels, SeriesRef), Vec<Vec<u8>>>);

impl Copied {
    fn add(&mut self, head: &Head, series: &[ChangedSeries], changed: &ChangedSamples) {
        let mut take = |at: usize, chunk: &[u8]| {
            let ChangedLabels::New(_, labels) = &series[at].labels else {
                panic!("none is cached")
            };
            let key = (labels.clone(), series[at].series);
            self.0.entry(key).or_default().push(chunk.to_vec());
        };
        assert_eq!(head.changed_chunks(series, changed, &|_| Closing::NONE, &mut take), Ok(vec![]));
    }

    fn samples(&self) -> Mixed {
        let mut all = Mixed::new();
        for ((labels, series), chunks) in &self.0 {
            let (mut block, chunks) = (SampleBlock::default(), chunks.iter().map(Vec::as_slice));
            ShippedChunks::default().read(*series, chunks, TimeRange::ALL, &mut block).unwrap();
            block.close_series(0);
            all.entry(labels.clone()).or_default().extend(samples_of(&block, 0));
        }
        all
    }
}

fn series_of(head: &Head, changed: &ChangedSamples) -> Vec<ChangedSeries> {
    match changed.range() {
        range if range.is_empty() => Vec::new(),
        _ => head.changed_series(changed, 0, &mut |_, _| None).unwrap().0,
    }
}

fn copy(head: &Head, changed: ChangedSamples) -> Mixed {
    let mut copied = Copied::default();
    copied.add(head, &series_of(head, &changed), &changed);
    copied.samples()
}

fn steps(max: usize) -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        5 => sample_run().prop_map(Step::Write),
        5 => sample_run().prop_map(|run| Step::Write(run.into_iter().take(3).collect())),
        1 => (0..10_i64).prop_map(Step::Close),
        1 => Just(Step::Seal),
        1 => Just(Step::Spill),
        2 => Just(Step::Compact),
        1 => (1..9_usize).prop_map(Step::CompactPartly),
        2 => Just(Step::Crash),
    ];
    prop::collection::vec(step, 0..max)
}

fn run(rig: &mut TestHead, step: &Step) {
    match step {
        Step::Write(samples) => _ = write(rig, samples),
        Step::Close(hour) => _ = rig.apply(encode_close(BASE_MS + hour * HOUR_MS)),
        Step::Seal => _ = rig.apply(encode_seal_pages(&[0])),
        Step::Spill => rig.spill(),
        Step::Compact => _ = rig.compact(),
        Step::CompactPartly(steps) => compact_partly(&rig.head, *steps, || {}),
        Step::Crash => rig.crash(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]
    #[test]
    fn copies_have_every_sample_up_to_the_last_one(rounds in prop::collection::vec((steps(5), steps(3)), 1..8)) {
        let (mut rig, mut copied, mut from) = (TestHead::new(), Copied::default(), 0);
        for (before, during) in &rounds {
            before.iter().for_each(|step| run(&mut rig, step));
            let (changed, stored) = (rig.head.changed_samples(from), select(&rig.head, TimeRange::ALL));
            let series = series_of(&rig.head, &changed);
            during.iter().for_each(|step| run(&mut rig, step));
            copied.add(&rig.head, &series, &changed);
            from = changed.to;
            let found = copied.samples();
            for (labels, samples) in &stored {
                for (t, sample) in samples {
                    assert_eq!(found[labels].get(t), Some(sample), "{labels} at {t}");
                }
            }
        }
    }
}

#[test]
fn a_copy_skips_what_was_sealed_before() {
    let mut rig = TestHead::new();
    let times = [1, 3, 5, 7].map(|hour| BASE_MS + hour * HOUR_MS);
    write(&mut rig, &times.map(|t| Sample::float(0, t, 1)));
    let from = rig.head.applied();
    assert!(rig.head.changed_samples(from).range().is_empty());
    write(&mut rig, &[Sample::float(0, times[3] + 1, 1)]);
    for _ in 0..2 {
        let changed = rig.head.changed_samples(from);
        assert_eq!(copy(&rig.head, changed).values().flatten().count(), 2);
        rig.compact();
        rig.crash();
    }
}

#[test]
fn a_copy_has_the_samples_of_evicted_series() {
    let mut rig = TestHead::new();
    write(&mut rig, &(0..256).map(|i| Sample::float(i, BASE_MS + 1, 1)).collect::<Vec<_>>());
    write(&mut rig, &[Sample::float(256, BASE_MS + HOUR_MS, 1)]);
    rig.apply(encode_seal_pages(&[0]));
    rig.checkpoint();
    assert_eq!(rig.head.read().evicted.series(), 256);
    assert_eq!(copy(&rig.head, rig.head.changed_samples(0)), select(&rig.head, TimeRange::ALL));
}
