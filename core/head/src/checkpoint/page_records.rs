//! The two records of a page, read back: who its series are, and what they hold open.

use model::chunk::{XorChunk, XorState};
use model::codec::FieldReader;

use crate::checkpoint::restore::CONTRADICTION;
use crate::dirty_pages::{PAGE_LEN, refs_of};
use crate::late_samples::LateSample;
use crate::pages::Page;
use crate::record::{RecordError, open_record};

/// The page `number` with its series, which have no samples yet.
pub(crate) fn read_series(number: u32, record: &[u8]) -> Result<Page, RecordError> {
    let mut record = open_record(record)?;
    let (mut page, mut pairs, mut possible) = (Page::default(), Vec::new(), refs_of(number));
    while !record.is_empty() {
        let (series, fingerprint) = (record.uvarint32()?, record.u64()?);
        pairs.clear();
        for _ in 0..record.uvarint()? {
            pairs.push(record.uvarint32()?);
        }
        if !possible.contains(&series) {
            return Err(CONTRADICTION);
        }
        possible.start = series + 1;
        page.add(series % PAGE_LEN, fingerprint, &pairs);
    }
    Ok(page)
}

/// Gives the series of a page their open chunks. Returns the late samples of those that have some.
pub(crate) fn read_open_chunks(
    number: u32,
    record: &[u8],
    page: &mut Page,
) -> Result<Vec<(u32, Vec<LateSample>)>, RecordError> {
    let mut record = open_record(record)?;
    let (mut last_ms, mut all_late) = (0_i64, Vec::new());
    for (series, at) in page.refs(number).collect::<Vec<_>>() {
        last_ms = last_ms.wrapping_add(record.varint()?);
        let state = XorState {
            last_ms,
            last_bits: record.u64()?,
            delta_ms: record.uvarint()?,
            body_bits: record.u16()?,
            samples: u16::from(record.u8()?),
            leading: record.u8()?,
            trailing: record.u8()?,
        };
        page.include_hour(at, record.varint32()?);
        let body = record.bytes(usize::from(state.body_bits).div_ceil(8))?;
        *page.open_mut(at) = XorChunk::resume(state, body).ok_or(CONTRADICTION)?;
        let late = read_late(&mut record)?;
        if !late.is_empty() {
            all_late.push((series, late));
        }
    }
    if record.is_empty() { Ok(all_late) } else { Err(CONTRADICTION) }
}

fn read_late(record: &mut FieldReader<'_>) -> Result<Vec<LateSample>, RecordError> {
    let late = record.uvarint()?;
    (0..late).map(|_| Ok(LateSample { t: record.i64()?, bits: record.u64()? })).collect()
}
