//! Section H of a frame: exemplars.

use crate::TimestampMs;
use crate::codec::FieldReader;
use crate::labels::LabelsIter;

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
