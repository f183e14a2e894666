//! Collects series in the order in which a head stores them, and encodes them as sorted objects, one per day.
//!
//! Sorting by labels would cost more than the rest of a copy. So series are first arranged as in the previous copy, after
//! which the stable sort needs about one comparison for each.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{Day, Labels, SeriesRef, TenantId, TimeRange};

use super::{CopiedDay, CopyPlan, RecoveryCopies};
use crate::error::ArchiveError;
use crate::inbox::{ShipmentWriter, ShippedSeries};
use crate::random_id::random_id;
use crate::raw::compare_series;

/// The size at which a buffer is full. Encoding it takes up to as much again.
const BUFFER_BYTES: usize = 64 << 20;

/// The position of each series in a copy, by ref. It only affects speed.
#[derive(Debug, Default)]
pub struct SeriesOrder(Vec<(SeriesRef, u32)>);

/// Series that wait to be encoded.
#[derive(Debug, Default)]
pub struct CopyBuffer {
    days: BTreeMap<Day, BufferedDay>,
    bytes: usize,
    previous: SeriesOrder,
    order: Vec<(SeriesRef, u32)>,
}

#[derive(Debug, Default)]
struct BufferedDay {
    rows: Vec<Row>,
    bytes: Vec<u8>,
    chunks: Vec<Range<usize>>,
    has_blocks: bool,
    range: Option<TimeRange>,
}

#[derive(Debug)]
struct Row {
    tenant: TenantId,
    labels: Labels,
    series: SeriesRef,
    chunks: Range<usize>,
}

impl SeriesOrder {
    /// New series come last.
    fn position(&self, series: SeriesRef) -> u32 {
        self.0.binary_search_by_key(&series, |it| it.0).map_or(u32::MAX, |at| self.0[at].1)
    }
}

impl CopyBuffer {
    /// An empty buffer, with the order of the partition's previous copy.
    #[must_use]
    pub fn new(previous: SeriesOrder) -> Self {
        Self { previous, ..Self::default() }
    }

    /// Adds chunks whose samples are within `range`, to each day of it. The calls for one series must be consecutive.
    pub fn push(&mut self, shipped: ShippedSeries<'_>, range: TimeRange) {
        let ShippedSeries { tenant, labels, series, chunks, has_blocks } = shipped;
        for day in Day::of(range.start_ms).0..=Day::of(range.end_ms).0 {
            let own = self.days.entry(Day(day)).or_default();
            let known = own.range.get_or_insert(range);
            *known =
                TimeRange::new(known.start_ms.min(range.start_ms), known.end_ms.max(range.end_ms));
            own.has_blocks |= has_blocks;
            let first = own.chunks.len();
            for chunk in chunks {
                own.chunks.push(own.bytes.len()..own.bytes.len() + chunk.len());
                own.bytes.extend_from_slice(chunk);
                self.bytes += size_of::<Range<usize>>() + chunk.len();
            }
            if let Some(row) = own.rows.last_mut().filter(|row| row.series == series) {
                row.chunks.end = own.chunks.len();
                continue;
            }
            self.bytes += size_of::<Row>() + labels.encoded().len();
            let chunks = first..own.chunks.len();
            own.rows.push(Row { tenant: tenant.clone(), labels: labels.clone(), series, chunks });
        }
    }

    /// Whether it is time to call [`CopyBuffer::encode`].
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.bytes >= BUFFER_BYTES
    }

    /// Empties the buffer into objects that only remain to be finished. No sample that the copy needs is before `bounds`,
    /// and no buffered sample is after it. Blocks.
    ///
    /// # Errors
    /// When an object cannot be encoded.
    pub fn encode(
        &mut self,
        copies: &RecoveryCopies,
        plan: &CopyPlan,
        bounds: TimeRange,
    ) -> Result<Vec<ShipmentWriter>, ArchiveError> {
        let (manifest, mut writers) = (&plan.manifest, Vec::new());
        self.bytes = 0;
        for (day, buffered) in std::mem::take(&mut self.days) {
            let range = buffered.range.unwrap_or(bounds);
            let copy = CopiedDay {
                log: manifest.log,
                number: manifest.number,
                day,
                from: plan.from,
                to: manifest.entry,
                oldest_ms: range.start_ms.max(bounds.start_ms).max(day.previous().end_ms() + 1),
                newest_ms: range.end_ms.min(bounds.end_ms).min(day.end_ms()),
                taken_ms: manifest.taken_ms,
                slots: manifest.slots.clone(),
            };
            if copy.oldest_ms <= copy.newest_ms {
                let path = copy.path(random_id());
                let mut writer = ShipmentWriter::new(copies.store.clone(), path, copy.shipment())?;
                self.write_sorted(&buffered, &mut writer)?;
                writers.push(writer);
            }
        }
        Ok(writers)
    }

    fn write_sorted(
        &mut self,
        day: &BufferedDay,
        writer: &mut ShipmentWriter,
    ) -> Result<(), ArchiveError> {
        let mut rows: Vec<&Row> = day.rows.iter().collect();
        rows.sort_by_cached_key(|row| self.previous.position(row.series));
        rows.sort_by(|a, b| {
            a.tenant.cmp(&b.tenant).then_with(|| compare_series(&a.labels, &b.labels))
        });
        // A series that was removed and created again during the copy has no samples that the copy needs.
        rows.dedup_by(|a, b| a.labels == b.labels && a.tenant == b.tenant);
        let (mut chunks, has_blocks) = (Vec::new(), day.has_blocks);
        for row in rows {
            let (tenant, labels, series) = (&row.tenant, &row.labels, row.series);
            chunks.clear();
            chunks.extend(day.chunks[row.chunks.clone()].iter().map(|at| &day.bytes[at.clone()]));
            writer.push_sorted(ShippedSeries {
                tenant,
                labels,
                series,
                chunks: &chunks,
                has_blocks,
            })?;
            self.order.push((series, u32::try_from(self.order.len()).unwrap_or(u32::MAX)));
        }
        Ok(())
    }

    /// Takes the order of what was encoded, for the next copy. Blocks.
    pub fn take_order(&mut self) -> SeriesOrder {
        let mut order = std::mem::take(&mut self.order);
        order.sort_unstable();
        order.dedup_by_key(|(series, _)| *series);
        order.shrink_to_fit();
        SeriesOrder(order)
    }
}
