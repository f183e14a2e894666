//! A shipment has the same samples whether or not its replica has compacted them.

use model::Day;
use model::closed_days::{ClosedSpan, Closing};

use super::*;
use crate::ShippedChunks;

const DAY: Day = Day::of(BASE_MS + 1);

/// A closed window of a counter with jitter and start timestamps, and optionally an out-of-order sample.
fn closed_window(has_late: bool) -> TestHead {
    let (mut rig, mut builder) = (TestHead::new(), FrameBuilder::default());
    builder.start(&TenantId::anonymous());
    let series = FrameRef::New(builder.add_series(labels(&[("__name__", "requests")]).encoded()));
    for i in 1..=200 {
        let t = BASE_MS + i * 15_000 + i % 3;
        builder.push_started(series, t, BASE_MS + i / 150, (i % 150 * 7) as f64 / 10.0);
    }
    if has_late {
        builder.push(series, BASE_MS + 5, -1.0);
        builder.push(series, BASE_MS + 20_000, -2.0);
    }
    rig.apply(frames(&[&builder.finish()]));
    rig.apply(encode_close(DAY.end_ms()));
    rig
}

/// The shipped chunks of the only series, before and after compaction.
fn shipments(rig: &TestHead) -> (SeriesRef, [Vec<Vec<u8>>; 2]) {
    let series = closed_series(&rig.head, DAY).unwrap();
    let span = ClosedSpan { from: Closing::NONE, to: rig.head.closed().days.last() };
    let ship = || {
        let mut chunks = Vec::new();
        let mut take = |_, chunk: &[u8]| chunks.push(chunk.to_vec());
        assert_eq!(rig.head.closed_chunks(&series, DAY, span, &mut take), Ok(Vec::new()));
        chunks
    };
    let before = ship();
    rig.compact();
    (series[0].series, [before, ship()])
}

fn decode(series: SeriesRef, chunks: &[Vec<u8>]) -> Option<(Vec<i64>, Vec<f64>, Vec<i64>)> {
    let (mut block, chunks) = (SampleBlock::default(), chunks.iter().map(Vec::as_slice));
    ShippedChunks::default().read(series, chunks, TimeRange::ALL, &mut block).ok()?;
    Some((block.timestamps_ms, block.values, block.starts_ms))
}

#[test]
fn blocks_and_chunks_of_the_same_samples_can_be_mixed() {
    for (has_late, samples) in [(false, 200), (true, 202)] {
        let (series, [chunks, blocks]) = shipments(&closed_window(has_late));
        let count = |all: &[Vec<u8>]| all.iter().filter(|it| ShippedChunks::is_block(it)).count();
        assert_eq!((count(&chunks), count(&blocks)), (0, 1));
        assert!(blocks.concat().len() < chunks.concat().len() / 2);
        let expected = decode(series, &chunks).unwrap();
        assert_eq!((expected.0.len(), expected.2.len()), (samples, samples));
        for mix in [[&blocks[..], &[]], [&blocks, &chunks], [&chunks, &blocks]] {
            assert_eq!(decode(series, &mix.concat()).as_ref(), Some(&expected));
        }
    }
}

#[test]
fn labels_are_built_only_for_the_series_of_a_span() {
    const HOUR_MS: i64 = 3_600_000;
    let mut rig = TestHead::new();
    let mut from = Closing::NONE;
    // Returns the series of the span that begins with the previous closing.
    let mut write_and_close = |samples: &[(&str, i64)], before_hour: i64| {
        for (name, hour) in samples {
            rig.write(&[(labels(&[("__name__", name)]), BASE_MS + hour * HOUR_MS, 0)]);
        }
        rig.apply(encode_close(BASE_MS + before_hour * HOUR_MS));
        let to = rig.head.closed().days.last();
        let span = ClosedSpan { from: std::mem::replace(&mut from, to), to };
        let series = crate::testing::series_of_span(&rig.head, DAY, span).unwrap();
        series.iter().map(|it| it.labels.metric_name()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(write_and_close(&[("a", 1), ("b", 3), ("c", 5)], 2), "a");
    assert_eq!(write_and_close(&[], 4), "b");
    assert_eq!(write_and_close(&[], 6), "c");
    assert_eq!(write_and_close(&[("late", 3), ("d", 7)], 8), "b c late d");
}

#[test]
fn any_damage_to_a_shipped_chunk_or_block_is_detected() {
    let (series, shipments) = shipments(&closed_window(false));
    for shipped in shipments {
        assert_eq!(decode(SeriesRef(series.0 + 1), &shipped), None);
        for bit in 0..shipped[0].len() * 8 {
            let mut damaged = shipped[0].clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(series, &[damaged[..bit / 8].to_vec()]), None, "cut at bit {bit}");
            assert_eq!(decode(series, &[damaged]), None, "bit {bit}");
        }
    }
}

#[test]
fn a_shipped_block_has_the_documented_bytes() {
    let (_, [_, blocks]) = shipments(&closed_window(false));
    let lines: Vec<_> = blocks[0].chunks(24).map(|line| format!("{line:02x?}\n")).collect();
    expect_test::expect_file!["golden_shipped_block.txt"].assert_eq(&lines.concat());
}
