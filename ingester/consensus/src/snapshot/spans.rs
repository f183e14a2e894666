//! Digests of key ranges, by which a resumed transfer finds the rows that it need not send again.
//!
//! Block compaction replaces, overwrites and deletes rows of the column `chunks` between two attempts. So the receiver
//! divides its rows into spans, and the sender compares each span with the same key range of the view that it is sending.
//!
//! Invariant: the receiver's spans describe exactly its rows. A span that the sender does not confirm is deleted before any
//! row in or after it is written.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;
use model::storage::{Column, StateBatch};
use proto::raft::RowSpan;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::transfer::{RowPacker, STID_BYTES, TransferError};

/// The size of the first spans.
const SPAN_BYTES: u64 = 256 << 10;
/// After each such number of spans, they grow by [`SPAN_BYTES`].
const SPANS_PER_SIZE: u64 = 128;
/// Spans that are offered to the sender. They cover 256 GiB, and take less than 2 MiB in a message.
const OFFERED_SPANS_MAX: usize = 16_384;
/// The sender holds the rows of one span in memory, so it ignores a larger one.
const SPAN_BYTES_MAX: u64 = 64 << 20;

/// The rows that a receiver has, in key order.
#[derive(Debug, Default)]
pub(super) struct ReceivedSpans {
    /// Received or confirmed in this attempt.
    current: Vec<RowSpan>,
    /// From earlier attempts.
    unconfirmed: VecDeque<RowSpan>,
}

/// Replaces the rows of unchanged spans in what a sender reads.
pub(super) struct SpanFilter<'a> {
    /// The receiver's spans that do not end before the last row.
    kept: &'a [RowSpan],
    /// The rows so far in the first of them.
    held: Vec<(Vec<u8>, Vec<u8>)>,
    /// Their size and digest.
    found: RowSpan,
}

fn extend(span: &mut RowSpan, key: &[u8], value: &[u8]) {
    span.size_bytes += (STID_BYTES + key.len() + value.len()) as u64;
    span.digest = xxh3_64_with_seed(value, xxh3_64_with_seed(key, span.digest));
}

impl ReceivedSpans {
    /// Whether there are no rows.
    pub(super) fn is_empty(&self) -> bool {
        self.current.is_empty() && self.unconfirmed.is_empty()
    }

    /// The same rows before the next attempt, which has to confirm all of them.
    pub(super) fn into_unconfirmed(self) -> Self {
        let unconfirmed = self.current.into_iter().chain(self.unconfirmed).collect();
        Self { current: Vec::new(), unconfirmed }
    }

    /// The spans for a sender to compare.
    pub(super) fn offer(&self) -> Vec<RowSpan> {
        self.unconfirmed.iter().take(OFFERED_SPANS_MAX).cloned().collect()
    }

    /// Records a row that the caller puts into `batch` next.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8], state_id: u64, batch: &mut StateBatch) {
        self.delete_while(|span| *span.first_key <= *key, state_id, batch);
        let last_key = Bytes::copy_from_slice(key);
        let bytes_max = SPAN_BYTES * (1 + self.current.len() as u64 / SPANS_PER_SIZE);
        let open = self.current.pop_if(|span| span.size_bytes < bytes_max);
        let mut span =
            open.unwrap_or_else(|| RowSpan { first_key: last_key.clone(), ..RowSpan::default() });
        extend(&mut span, key, value);
        self.current.push(RowSpan { last_key, ..span });
    }

    /// Keeps the rows of a span that the sender has found unchanged.
    ///
    /// # Errors
    /// When they are no longer here.
    pub(super) fn confirm(
        &mut self,
        span: &RowSpan,
        state_id: u64,
        batch: &mut StateBatch,
    ) -> Result<(), TransferError> {
        self.delete_while(|kept| kept.first_key < span.first_key, state_id, batch);
        if self.unconfirmed.front() != Some(span) {
            return Err(TransferError::NotKept);
        }
        self.current.extend(self.unconfirmed.pop_front());
        Ok(())
    }

    /// Deletes the rows of the first unconfirmed spans, as long as they are stale.
    pub(super) fn delete_while(
        &mut self,
        is_stale: impl Fn(&RowSpan) -> bool,
        state_id: u64,
        batch: &mut StateBatch,
    ) {
        let count = self.unconfirmed.iter().take_while(|span| is_stale(span)).count();
        let Some(last) = count.checked_sub(1) else { return };
        let prefix = &state_id.to_be_bytes()[..];
        let from = [prefix, &self.unconfirmed[0].first_key].concat();
        let to = [prefix, &self.unconfirmed[last].last_key, &[0]].concat();
        batch.delete_range(Column::Chunks, &from, &to);
        self.unconfirmed.drain(..count);
    }
}

impl<'a> SpanFilter<'a> {
    /// A filter for a receiver that has `kept`.
    pub(super) fn new(kept: &'a [RowSpan]) -> Self {
        Self { kept, held: Vec::new(), found: RowSpan::default() }
    }

    /// Takes the next row of the column `chunks`.
    pub(super) fn add(
        &mut self,
        key: &[u8],
        value: &[u8],
        packer: &mut RowPacker<'_>,
    ) -> ControlFlow<()> {
        while self.kept.first().is_some_and(|span| *span.last_key < *key) {
            self.end_span(packer)?;
        }
        let Some(span) = self.kept.first().filter(|span| *span.first_key <= *key) else {
            return packer.add(Column::Chunks, key, value);
        };
        extend(&mut self.found, key, value);
        self.held.push((key.to_vec(), value.to_vec()));
        if self.found.size_bytes > span.size_bytes.min(SPAN_BYTES_MAX) {
            self.end_span(packer)?;
        }
        ControlFlow::Continue(())
    }

    /// Sends the rows that are held, or their span if it is unchanged. Also needed after the last row.
    pub(super) fn end_span(&mut self, packer: &mut RowPacker<'_>) -> ControlFlow<()> {
        let Some(span) = self.kept.split_off_first() else { return ControlFlow::Continue(()) };
        let found = std::mem::take(&mut self.found);
        let mut held = self.held.drain(..);
        if (found.size_bytes, found.digest) == (span.size_bytes, span.digest) {
            return packer.add_unchanged(span.clone());
        }
        held.try_for_each(|(key, value)| packer.add(Column::Chunks, &key, &value))
    }
}
