//! The single passes of the write path, against decoding and appending.

use proptest::prelude::{any, prop, prop_assert_eq, proptest};

use super::rows::{changes, counts, histogram, lengths};
use super::{histograms, numbers};
use crate::chunk::histogram::{CounterSample, HistogramChunk, HistogramReader, TranscodeBuffer};
use crate::histogram::{Histogram, ResetHint};

fn chunk_of(timestamp_ms: i64, start_ms: Option<i64>, value: &Histogram) -> HistogramChunk {
    let mut chunk = HistogramChunk::default();
    chunk.append(timestamp_ms, start_ms, Some(value)).unwrap();
    chunk
}

/// Appends the samples of `run` to `fast` as a counter if possible, and to `plain` by decoding them. Returns whether it was.
fn append_to_both(run: &[u8], fast: &mut HistogramChunk, plain: &mut HistogramChunk) -> bool {
    let append = |chunk: &mut HistogramChunk| {
        HistogramReader::default().each(run, |sample| {
            let before = chunk.newest();
            let hint = before.map_or(sample.value.hint, |it| sample.value.hint_after(&it));
            let value = Some(sample.value);
            chunk.append_with_hint(sample.timestamp_ms, sample.start_ms, value, hint).unwrap();
        })
    };
    let (decoded, mut buffer) = (append(plain), TranscodeBuffer::default());
    let appended = CounterSample::of(run).and_then(|it| fast.append_counter(it, &mut buffer));
    assert_eq!(if appended.is_some() { Ok(()) } else { append(fast) }, decoded);
    appended.is_some()
}

#[test]
fn only_the_next_sample_of_a_whole_counter_is_appended_in_one_pass() {
    let (mut fast, mut plain) = (HistogramChunk::default(), HistogramChunk::default());
    for (fields, expected) in [
        ("count:3 buckets:[1 0 0 2]", false),
        ("count:3 buckets:[1 0 0 2]", true),
        ("count:9000 buckets:[1 0 40 8959]", true),
        ("count:9000 buckets:[1 0 39 8960]", false),
        ("count:9000 buckets:[1 0 39 8960] counter_reset_hint:not_reset", true),
        ("count:9000 buckets:[1 0 39 8960] counter_reset_hint:reset", false),
        ("count:9000 buckets:[1 0 39 8960] counter_reset_hint:gauge", false),
        ("count:9000 buckets:[1 0 39 8960]", false),
        ("count:9000 buckets:[1 0 39 8960] offset:1", false),
        ("count:9000.5 buckets:[1 0 39 8960] offset:1", false),
        ("count:9001 buckets:[1 0 39 8960] offset:1", false),
        ("count:9001 buckets:[1 0 39 8960] offset:1", true),
        ("count:9001 buckets:[1 0 0 8960] offset:1", false),
    ] {
        let run = chunk_of(7, None, &["{{", fields, "}}"].concat().parse().unwrap());
        assert_eq!(append_to_both(run.bytes(), &mut fast, &mut plain), expected, "{fields}");
        assert_eq!((fast.bytes(), fast.newest()), (plain.bytes(), plain.newest()), "{fields}");
    }
}

proptest! {
    #[test]
    fn a_counter_has_the_bytes_of_decoding_and_appending(
        len in lengths(),
        steps in prop::collection::vec(
            (
                (any::<i64>(), prop::option::of(0..2_i64), numbers()),
                prop::option::weighted(0.2, counts()),
                prop::collection::vec(changes(), 0..3),
                prop::option::weighted(0.2, (any::<prop::sample::Index>(), any::<u8>())),
            ),
            1..9,
        ),
    ) {
        let (mut fast, mut plain) = (HistogramChunk::default(), HistogramChunk::default());
        let mut row = vec![0.0; len];
        for ((timestamp_ms, start_ms, sum), added_to_all, changes, damage) in steps {
            row.iter_mut().for_each(|number| *number += added_to_all.unwrap_or(0.0));
            for (at, factor, added) in changes {
                let number = at.get_mut(&mut row);
                *number = *number * factor + added;
            }
            let value = Histogram { sum, ..histogram(&row) };
            let mut run = chunk_of(timestamp_ms, start_ms, &value).bytes().to_vec();
            // The number of samples stays, so that the chunks do not fill up.
            if let Some((at, byte)) = damage {
                *at.get_mut(&mut run[3..]) = byte;
            }
            append_to_both(&run, &mut fast, &mut plain);
            prop_assert_eq!(fast.bytes(), plain.bytes());
        }
    }

    #[test]
    fn any_layout_is_compared_as_in_appending(first in histograms(), second in histograms()) {
        let (mut fast, mut plain) = (HistogramChunk::default(), HistogramChunk::default());
        for mut value in [first.clone(), first, second] {
            (value.hint, value.count, value.zero_count) = (ResetHint::Unknown, 1.0, 1.0);
            value.positive.counts.fill(1.0);
            value.negative.counts.fill(1.0);
            append_to_both(chunk_of(0, None, &value).bytes(), &mut fast, &mut plain);
            prop_assert_eq!(fast.bytes(), plain.bytes());
        }
    }
}
