//! A block of Prometheus' storage, made of chunks as remote read streams them. Debian's Prometheus does not
//! ask for chunks yet, but it reads the same ones from its own files (`tsdb/docs/format`).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use prost::Message;
use proto::remote_read::{Chunk, ChunkedReadResponse};

/// Blocks are folders with a ULID for a name.
const ULID: &str = "01KCN0000000000000000000VA";

/// A series with all of its chunks.
type Series = (Vec<(String, String)>, Vec<Chunk>);

/// What remote read has streamed.
#[derive(Debug, Default)]
pub(crate) struct Block {
    series: Vec<Series>,
}

impl Block {
    /// Reads a stream; each frame must have the checksum that stands before it.
    pub(crate) fn read(mut stream: &[u8]) -> Self {
        let mut block = Self::default();
        while !stream.is_empty() {
            let len = prost::decode_length_delimiter(&mut stream).expect("a length");
            let (checksum, rest) = stream.split_first_chunk().expect("a checksum");
            let (frame, rest) = rest.split_at(len);
            assert_eq!(u32::from_be_bytes(*checksum), crc32c::crc32c(frame));
            stream = rest;
            for series in ChunkedReadResponse::decode(frame).expect("a frame").chunked_series {
                let pairs = series.labels.into_iter().map(|label| (label.name, label.value));
                let labels: Vec<_> = pairs.collect();
                match block.series.last_mut() {
                    Some((last, chunks)) if *last == labels => chunks.extend(series.chunks),
                    _ => block.series.push((labels, series.chunks)),
                }
            }
        }
        block
    }

    /// The encodings of all chunks.
    pub(crate) fn encodings(&self) -> BTreeSet<i32> {
        self.chunks().map(|chunk| chunk.r#type).collect()
    }

    /// Writes the block into a folder of Prometheus' storage.
    pub(crate) fn write(&self, storage: &Path) {
        let folder = storage.join(ULID);
        fs::create_dir_all(folder.join("chunks")).expect("the folder is writable");
        let (segment, references) = self.segment();
        fs::write(folder.join("chunks/000001"), segment).expect("the folder is writable");
        fs::write(folder.join("index"), self.index(&references)).expect("the folder is writable");
        let first_ms = self.chunks().map(|chunk| chunk.min_time_ms).min().expect("a chunk");
        let last_ms = self.chunks().map(|chunk| chunk.max_time_ms).max().expect("a chunk");
        let meta = serde_json::json!({
            "ulid": ULID, "minTime": first_ms, "maxTime": last_ms + 1, "version": 1,
            "stats": {"numSeries": self.series.len(), "numChunks": references.len()},
            "compaction": {"level": 1, "sources": [ULID]},
        });
        fs::write(folder.join("meta.json"), meta.to_string()).expect("the folder is writable");
    }

    fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.series.iter().flat_map(|(_, chunks)| chunks)
    }

    /// The file of all chunks, and where each begins.
    fn segment(&self) -> (Vec<u8>, Vec<u64>) {
        let mut file = [&0x85BD_40DD_u32.to_be_bytes()[..], &[1, 0, 0, 0]].concat();
        let mut references = vec![];
        for chunk in self.chunks() {
            references.push(file.len() as u64);
            put_uvarint(&mut file, chunk.data.len() as u64);
            let encoding = u8::try_from(chunk.r#type).expect("a known encoding");
            let content = [&[encoding][..], &chunk.data].concat();
            put_checked(&mut file, &content);
        }
        (file, references)
    }

    fn index(&self, references: &[u64]) -> Vec<u8> {
        let texts = self.series.iter().flat_map(|(labels, _)| labels);
        let symbols: BTreeSet<&str> =
            texts.flat_map(|(name, value)| [name.as_str(), value.as_str()]).collect();
        let symbols: Vec<&str> = symbols.into_iter().collect();
        let mut file = [&0xBAAA_D700_u32.to_be_bytes()[..], &[2]].concat();
        let symbols_at = file.len();
        let mut table = count(symbols.len());
        symbols.iter().for_each(|symbol| put_text(&mut table, symbol));
        put_table(&mut file, &table);

        file.resize(file.len().next_multiple_of(16), 0);
        let series_at = file.len();
        let mut postings: BTreeMap<(&str, &str), Vec<u32>> = BTreeMap::new();
        let mut references = references.iter().copied();
        for (labels, chunks) in &self.series {
            file.resize(file.len().next_multiple_of(16), 0);
            let number = u32::try_from(file.len() / 16).expect("a small file");
            postings.entry(("", "")).or_default().push(number);
            let mut entry = vec![];
            put_uvarint(&mut entry, labels.len() as u64);
            for (name, value) in labels {
                postings.entry((name, value)).or_default().push(number);
                for text in [name, value] {
                    let symbol = symbols.binary_search(&text.as_str()).expect("all are symbols");
                    put_uvarint(&mut entry, symbol as u64);
                }
            }
            put_chunks(&mut entry, chunks, &mut references);
            put_uvarint(&mut file, entry.len() as u64);
            put_checked(&mut file, &entry);
        }

        let postings_at = file.len();
        let mut offsets = count(postings.len());
        for ((name, value), numbers) in &postings {
            offsets.push(2);
            put_text(&mut offsets, name);
            put_text(&mut offsets, value);
            put_uvarint(&mut offsets, file.len() as u64);
            let numbers_of: Vec<u8> = numbers.iter().flat_map(|n| n.to_be_bytes()).collect();
            put_table(&mut file, &[count(numbers.len()), numbers_of].concat());
        }
        let offsets_at = file.len();
        put_table(&mut file, &offsets);
        let contents = [symbols_at, series_at, 0, 0, postings_at, offsets_at];
        let contents: Vec<u8> = contents.iter().flat_map(|at| (*at as u64).to_be_bytes()).collect();
        put_checked(&mut file, &contents);
        file
    }
}

/// The times of a series' chunks, and where each begins: as differences to the chunk before.
fn put_chunks(entry: &mut Vec<u8>, chunks: &[Chunk], references: &mut impl Iterator<Item = u64>) {
    put_uvarint(entry, chunks.len() as u64);
    let zigzag = |value: i64| ((value << 1) ^ (value >> 63)).cast_unsigned();
    let mut before: Option<(i64, u64)> = None;
    for chunk in chunks {
        let reference = references.next().expect("each chunk has one");
        let length_ms = (chunk.max_time_ms - chunk.min_time_ms).cast_unsigned();
        let (start, place) = match before {
            None => (zigzag(chunk.min_time_ms), reference),
            Some((last_ms, last)) => (
                (chunk.min_time_ms - last_ms).cast_unsigned(),
                zigzag((reference - last).cast_signed()),
            ),
        };
        [start, length_ms, place].into_iter().for_each(|number| put_uvarint(entry, number));
        before = Some((chunk.max_time_ms, reference));
    }
}

fn count(n: usize) -> Vec<u8> {
    u32::try_from(n).expect("a small file").to_be_bytes().to_vec()
}

fn put_table(out: &mut Vec<u8>, content: &[u8]) {
    out.extend(count(content.len()));
    put_checked(out, content);
}

fn put_checked(out: &mut Vec<u8>, content: &[u8]) {
    out.extend_from_slice(content);
    out.extend(crc32c::crc32c(content).to_be_bytes());
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_uvarint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

fn put_uvarint(out: &mut Vec<u8>, mut rest: u64) {
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}
