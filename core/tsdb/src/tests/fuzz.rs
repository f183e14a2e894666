//! The fuzz target of the reader. Records get valid checksums after they are mutated, so that their decoders are reached.

use std::sync::LazyLock;

use model::chunk::prometheus::encode_series;
use model::varint::put_uvarint;
use proptest::prelude::proptest;
use testkit::mutation::mutated;

use super::chunks::{histograms, stale_histograms, xor2};
use super::downsampled::aggregated;
use super::{Memory, SEGMENT, example, read_all, record};
use crate::{BlockMeta, DownsampledSeries};

/// The symbols `a` and `b`.
const SYMBOLS: &[u8] = b"\0\0\0\x02\x01a\x01b";
/// `{a="b"}` with the first chunk of the segment.
const SERIES: &[u8] = &[1, 0, 1, 1, 20, 21, 8];

static EXAMPLE: LazyLock<Vec<(&str, Vec<u8>)>> =
    LazyLock::new(|| example().files.into_iter().collect());

/// A block whose index has these records, and whose table of contents is XORed with `contents`.
fn block(symbols: &[u8], series: &[u8], contents: &[u8]) -> Memory {
    let length = u32::try_from(symbols.len()).unwrap().to_be_bytes();
    let mut index = [b"\xba\xaa\xd7\0\x02".to_vec(), record(&length, symbols)].concat();
    let start = index.len().next_multiple_of(16);
    index.resize(start, 0);
    put_uvarint(&mut index, series.len() as u64);
    let index = record(&index, series);
    let mut table = [5, start as u64, 0, 0, index.len() as u64, 0].map(u64::to_be_bytes).concat();
    table.iter_mut().zip(contents).for_each(|(byte, mask)| *byte ^= mask);
    let block = Memory { files: EXAMPLE.iter().cloned().collect(), ..Memory::default() };
    block.with("index", |file| *file = record(&index, &table))
}

fn valid() -> Memory {
    block(SYMBOLS, SERIES, &[])
}

/// Each begins with its encoding.
fn chunks() -> Vec<Vec<u8>> {
    let chunks = [
        (1, encode_series(&[10, 20, 31, 9_000], &[1.0, 0.0, 0.5, 0.7], &[])[0].bytes.clone()),
        (2, stale_histograms()),
        (2, histograms(&[(1, 5.0), (2, 900.0), (9, 1e9)])),
        (3, histograms(&[(1, 0.5), (2, 1.5), (9, 7.1)])),
        (4, xor2()),
        (0xff, aggregated(&[(5, 1.0), (9, 3.0), (400_000, 2.0), (700_000, 4.0)])),
    ];
    chunks.map(|(encoding, bytes)| [vec![encoding], bytes].concat()).into()
}

#[test]
fn the_unmutated_block_is_valid() {
    assert_eq!(read_all(&valid()).unwrap()[0].1.values, [1.0, 0.0, 0.5]);
}

proptest! {
    #[test]
    fn tsdb_blocks_are_rejected_or_yield_ordered_samples(
        symbols in mutated(vec![SYMBOLS.to_vec()]),
        series in mutated(vec![SERIES.to_vec()]),
        contents in mutated(vec![vec![0; 48]]),
        tombstones in mutated(vec![vec![2, 22, 40]]),
        meta in mutated(vec![valid().files["meta.json"].clone()]),
        chunk in mutated(chunks()),
    ) {
        let mut header = valid().files[SEGMENT][..8].to_vec();
        put_uvarint(&mut header, chunk.len().saturating_sub(1) as u64);
        for block in [
            block(&symbols, SERIES, &[]),
            block(SYMBOLS, &series, &[]),
            block(SYMBOLS, SERIES, &contents),
            valid().with("tombstones", |file| *file = record(&file[..5], &tombstones)),
            valid().with("meta.json", |file| file.clone_from(&meta)),
            valid().with(SEGMENT, |file| *file = record(&header, &chunk)),
        ] {
            for (_, samples) in read_all(&block).unwrap_or_default() {
                assert!(samples.timestamps_ms.is_sorted_by(|a, b| a < b));
                assert_eq!(samples.timestamps_ms.len(), samples.values.len());
                assert_eq!(samples.histogram_timestamps_ms.len(), samples.histograms.len());
                assert!(samples.len() <= 8 * block.files[SEGMENT].len());
            }
        }
        if let Ok(meta) = BlockMeta::parse(&meta) {
            assert!(meta.range().start_ms >= meta.min_time);
        }
        if let Some((encoding, bytes)) = chunk.split_first() {
            let mut series = DownsampledSeries::default();
            assert!(series.decode(300_000, *encoding, bytes).is_ok() || series.rolled.rollups.is_empty());
            assert!(series.rolled.ends_ms.is_sorted_by(|a, b| a < b));
        }
    }
}
