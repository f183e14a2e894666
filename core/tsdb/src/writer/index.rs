//! Writes an index of version 2. It has no label indexes, which Prometheus has not read since 2.15.

use std::collections::{BTreeMap, HashMap};
use std::io;

use model::Labels;
use model::codec::FieldReader;
use model::varint::{put_uvarint, put_varint};

use super::OutputFile;
use crate::IndexedChunk;
use crate::index::{MAGIC, SERIES_ALIGNMENT, read_chunks};

pub(super) fn write(file: &mut OutputFile, series: &BTreeMap<Labels, Vec<u8>>) -> io::Result<()> {
    file.write(&MAGIC.to_be_bytes())?;
    file.write(&[2])?;

    let symbols_start = file.position;
    let mut numbers: HashMap<&str, usize> = HashMap::from([("", 0)]);
    numbers.extend(series.keys().flatten().flat_map(|(name, value)| [(name, 0), (value, 0)]));
    let mut symbols: Vec<&str> = numbers.keys().copied().collect();
    symbols.sort_unstable();
    numbers.extend(symbols.iter().copied().zip(0..));
    let (mut header, mut body) = (Vec::new(), Vec::new());
    symbols.iter().for_each(|symbol| put_text(&mut body, symbol));
    write_table(file, symbols.len(), &body)?;

    let series_start = file.position;
    let mut postings: BTreeMap<[usize; 2], Vec<[u8; 4]>> = BTreeMap::new();
    for (labels, chunks) in series {
        file.align(SERIES_ALIGNMENT)?;
        let id = be32(file.position / SERIES_ALIGNMENT)?;
        // The empty label lists all series.
        postings.entry([0, 0]).or_default().push(id);
        body.clear();
        put_uvarint(&mut body, labels.len() as u64);
        for (name, value) in labels {
            let label = [numbers[name], numbers[value]];
            label.iter().for_each(|symbol| put_uvarint(&mut body, *symbol as u64));
            postings.entry(label).or_default().push(id);
        }
        let overlap = || {
            io::Error::new(io::ErrorKind::InvalidInput, format!("the chunks of {labels} overlap"))
        };
        put_chunks(&mut body, &sorted(chunks).ok_or_else(overlap)?);
        header.clear();
        put_uvarint(&mut header, body.len() as u64);
        file.record(&header, &[&body])?;
    }

    let series_end = file.position;
    file.align(4)?;
    body.clear();
    for (label, ids) in &postings {
        body.push(2);
        label.iter().for_each(|symbol| put_text(&mut body, symbols[*symbol]));
        put_uvarint(&mut body, file.position);
        write_table(file, ids.len(), ids.as_flattened())?;
    }
    let label_table = file.position;
    write_table(file, 0, &[])?;
    let postings_table = file.position;
    write_table(file, postings.len(), &body)?;

    let contents =
        [symbols_start, series_start, series_end, label_table, series_end, postings_table];
    file.record(&[], &[contents.map(u64::to_be_bytes).as_flattened()])?;
    file.sync()
}

/// Joins lists of chunks; `None` if some overlap.
fn sorted(lists: &[u8]) -> Option<Vec<IndexedChunk>> {
    let (mut reader, mut chunks) = (FieldReader(lists), Vec::new());
    while !reader.is_empty() {
        read_chunks(&mut reader, &mut chunks)?;
    }
    chunks.sort_by_key(|chunk| chunk.range.start_ms);
    chunks.is_sorted_by(|a, b| a.range.end_ms < b.range.start_ms).then_some(chunks)
}

pub(super) fn put_chunks(out: &mut Vec<u8>, chunks: &[IndexedChunk]) {
    let length = |chunk: &IndexedChunk| {
        chunk.range.end_ms.wrapping_sub(chunk.range.start_ms).cast_unsigned()
    };
    put_uvarint(out, chunks.len() as u64);
    let Some((first, rest)) = chunks.split_first() else { return };
    put_varint(out, first.range.start_ms);
    put_uvarint(out, length(first));
    put_uvarint(out, first.reference);
    for (previous, chunk) in chunks.iter().zip(rest) {
        put_uvarint(out, chunk.range.start_ms.wrapping_sub(previous.range.end_ms).cast_unsigned());
        put_uvarint(out, length(chunk));
        put_varint(out, chunk.reference.wrapping_sub(previous.reference).cast_signed());
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_uvarint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

fn write_table(file: &mut OutputFile, count: usize, entries: &[u8]) -> io::Result<()> {
    file.record(&be32(4 + entries.len() as u64)?, &[&be32(count as u64)?, entries])
}

fn be32(number: u64) -> io::Result<[u8; 4]> {
    let too_large = |_| io::Error::other("the index is too large for a block; select fewer series");
    u32::try_from(number).map(u32::to_be_bytes).map_err(too_large)
}
