//! Section H of a frame: exemplars.

use crate::TimestampMs;
use crate::labels::LabelsIter;

/// Bytes before an exemplar's labels: ref, timestamp, value's bits, length of the labels.
const HEADER_BYTES: usize = 22;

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
    let (header, tail) = rest.split_first_chunk::<HEADER_BYTES>()?;
    let (series, header) = header.split_first_chunk::<4>()?;
    let (timestamp_ms, header) = header.split_first_chunk::<8>()?;
    let (bits, header) = header.split_first_chunk::<8>()?;
    let len = u16::from_le_bytes(*header.first_chunk::<2>()?);
    let (labels, tail) = tail.split_at_checked(usize::from(len))?;
    *rest = tail;
    Some(ExemplarRecord {
        series: u32::from_le_bytes(*series),
        timestamp_ms: i64::from_le_bytes(*timestamp_ms),
        value: f64::from_bits(u64::from_le_bytes(*bits)),
        labels,
    })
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
