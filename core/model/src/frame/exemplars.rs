//! Section H of a frame: exemplars.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{HEADER_3_BYTES, HEADER_BYTES, VERSION};
use crate::TimestampMs;
use crate::codec::FieldReader;
use crate::labels::LabelsIter;

/// The offset of the section's size, which is the last field of the header.
const SIZE_AT: usize = HEADER_BYTES + HEADER_3_BYTES - size_of::<u32>();

/// One exemplar of a frame.
#[derive(Debug, Clone, Copy)]
pub struct ExemplarRecord<'a> {
    /// The series; see [`super::FrameRef::decode`].
    pub series: u32,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: TimestampMs,
    /// The observed value.
    pub value: f64,
    /// The exemplar's own labels, in [`crate::Labels`]' encoding; at most 64 KiB.
    pub labels: &'a [u8],
}

impl ExemplarRecord<'_> {
    /// The order in which a partition accepts the exemplars of a series.
    #[must_use]
    pub fn order(&self, other: &Self) -> Ordering {
        let by_time = self.timestamp_ms.cmp(&other.timestamp_ms);
        by_time
            .then_with(|| self.value.total_cmp(&other.value))
            .then_with(|| self.labels.cmp(other.labels))
    }
}

/// The exemplars of a frame that a [`super::FrameBuilder`] has finished, without parsing the rest of it.
pub fn exemplars_of(frame: &[u8]) -> impl Iterator<Item = ExemplarRecord<'_>> {
    let mut rest = &frame[section_start(frame)..];
    std::iter::from_fn(move || take(&mut rest))
}

/// A copy of such a frame, which has exemplars, with `records` in their place.
#[must_use]
pub fn with_exemplars(frame: &[u8], records: &[ExemplarRecord<'_>]) -> Bytes {
    let start = section_start(frame);
    let mut copy = Vec::with_capacity(frame.len());
    copy.extend_from_slice(&frame[..start]);
    for record in records {
        put(&mut copy, record);
    }
    let size = u32::try_from(copy.len() - start).unwrap_or(u32::MAX).to_le_bytes();
    copy[SIZE_AT..SIZE_AT + size.len()].copy_from_slice(&size);
    copy.into()
}

fn section_start(frame: &[u8]) -> usize {
    let size = frame.get(SIZE_AT..).and_then(<[u8]>::first_chunk).filter(|_| frame[0] == VERSION);
    frame.len() - size.map_or(0, |size| u32::from_le_bytes(*size) as usize)
}

/// Appends an exemplar to the section.
pub(super) fn put(out: &mut Vec<u8>, record: &ExemplarRecord<'_>) {
    // Longer ones are refused long before; without labels it is an exemplar still.
    let len = u16::try_from(record.labels.len()).unwrap_or_default();
    out.extend_from_slice(&record.series.to_le_bytes());
    out.extend_from_slice(&record.timestamp_ms.to_le_bytes());
    out.extend_from_slice(&record.value.to_bits().to_le_bytes());
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&record.labels[..usize::from(len)]);
}

/// Takes an exemplar off the front of the section.
pub(super) fn take<'a>(rest: &mut &'a [u8]) -> Option<ExemplarRecord<'a>> {
    let mut fields = FieldReader(rest);
    let (series, timestamp_ms) = (fields.u32().ok()?, fields.i64().ok()?);
    let (value, len) = (f64::from_bits(fields.u64().ok()?), fields.u16().ok()?);
    let labels = fields.bytes(usize::from(len)).ok()?;
    *rest = fields.0;
    Some(ExemplarRecord { series, timestamp_ms, value, labels })
}

/// Checks that `section` is made of whole exemplars of known series or of those below `new_series`.
pub(super) fn check(mut section: &[u8], new_series: u32) -> Result<(), &'static str> {
    while !section.is_empty() {
        let record = take(&mut section).ok_or("section H is truncated")?;
        super::check_ref(record.series, new_series)?;
        LabelsIter::checked(record.labels).map_err(|_| "labels of an exemplar are malformed")?;
    }
    Ok(())
}
