//! A checkpoint on its way to another replica: cut into pieces here, put together there.
//!
//! ```text
//!  leader    one instant of the state store ─► pieces of rows, each with its checksum ─► …
//!  follower  … ─► rows under a fresh state id ─► flushed, complete ─► the replica's state
//! ```
//!
//! Rows travel without their state id, which only means something on its own node.
//!
//! A follower that has kept part of an earlier attempt gets the rest ([`super::partial`]).
//!
//! Invariant: the record that says what a checkpoint covers is written last, right before the replica goes on from it. A
//! state without it was never anybody's, and the next start deletes it ([`crate::orphans`]).

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use model::codec::CodecError;
use model::storage::keys::applied_key;
use model::storage::{Column, StateBatch, StorageError};
use openraft::Snapshot;
use proto::raft::{RowSpan, SnapshotHead, SnapshotRows};
use tokio::time::Instant;

use super::partial::PartialSnapshot;
use super::spans::{ReceivedSpans, SpanFilter};
use super::{Checkpoints, SnapshotView, delete_state, meta};
use crate::codec::{self, Applied};
use crate::types::{LeaderId, Membership};

/// About what one piece holds; a single row may be larger.
const PIECE_BYTES: usize = 256 << 10;
/// What is written to the store at a time.
const BATCH_BYTES: usize = 1 << 20;
/// Bytes of a state id before each key.
pub(super) const STID_BYTES: usize = 8;
/// Stands for the key of the `applied` record while it travels.
const APPLIED: &[u8] = b"applied";

/// One piece of a checkpoint.
#[derive(Debug)]
pub(crate) enum Piece {
    /// What it covers; comes first.
    Applied(Bytes),
    /// Some rows.
    Rows(SnapshotRows),
    /// Rows that the receiver already has. Counts as one row.
    Unchanged(RowSpan),
    /// The end, with how many rows there were.
    End(u64),
}

/// Why a checkpoint that was sent cannot be taken.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    /// The store failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A piece is not what was sent.
    #[error("a piece is damaged: {0}")]
    Damaged(&'static str),
    /// The first piece cannot be read.
    #[error("its applied position cannot be read: {0}")]
    Applied(#[from] CodecError),
    /// The sender goes on from what was deleted meanwhile.
    #[error("the partial checkpoint to resume from no longer exists")]
    NotKept,
    /// Some pieces did not come.
    #[error("received {came} of {sent} rows")]
    Incomplete {
        /// Rows that were received.
        came: u64,
        /// Rows that were sent.
        sent: u64,
    },
}

/// A checkpoint that is being received. Dropped before [`SnapshotReceiver::finish`], it keeps the received chunks
/// for another attempt.
#[derive(Debug)]
pub(crate) struct SnapshotReceiver {
    checkpoints: Arc<Checkpoints>,
    /// The replica that sends it.
    sender: u64,
    state_id: u64,
    applied: Applied,
    batch: StateBatch,
    rows: u64,
    spans: ReceivedSpans,
    /// Whether `spans` can be trusted in another attempt.
    is_resumable: bool,
    is_finished: bool,
}

/// Gathers rows of one column.
pub(super) struct RowPacker<'a> {
    column: Column,
    rows: Vec<u8>,
    total: u64,
    /// Those that have gone.
    sent: u64,
    take: &'a mut dyn FnMut(Piece) -> ControlFlow<()>,
}

impl SnapshotView {
    /// Where its rows stand.
    pub(crate) const fn state_id(&self) -> u64 {
        self.state_id
    }

    /// Hands out the checkpoint, as it stands at this instant, piece by piece, without what `kept` has.
    /// Blocks; ends early when `take` says so.
    ///
    /// # Errors
    /// When the store fails; the last piece never comes then.
    pub(crate) fn read(
        &self,
        kept: &[RowSpan],
        take: &mut dyn FnMut(Piece) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let applied_key = applied_key(self.state_id);
        let (from, to) = (self.state_id.to_be_bytes(), (self.state_id + 1).to_be_bytes());
        let mut packer =
            RowPacker { column: Column::Meta, rows: Vec::new(), total: 0, sent: 0, take };
        let mut filter = SpanFilter::new(kept);
        let mut failure = None;
        let mut flow = ControlFlow::Continue(());
        self.store.scan_instant(&from, &to, &mut |column, key, value| {
            flow = if key == applied_key && column == Column::Meta {
                match codec::decode_applied(&applied_key, value) {
                    Ok(applied) => {
                        let record = codec::encode_applied(APPLIED, &applied);
                        (packer.take)(Piece::Applied(record.into()))
                    }
                    Err(error) => {
                        failure = Some(error);
                        ControlFlow::Break(())
                    }
                }
            } else {
                let key = key.get(STID_BYTES..).unwrap_or_default();
                if column == Column::Chunks {
                    filter.add(key, value, &mut packer)
                } else {
                    packer.add(column, key, value)
                }
            };
            flow
        })?;
        if let Some(error) = failure {
            let what = format!("the checkpoint of state {}", self.state_id);
            return Err(StorageError::Damaged { what, reason: error.to_string() });
        }
        if flow.is_continue()
            && filter.end_span(&mut packer).is_continue()
            && packer.flush().is_continue()
        {
            // Whoever takes them learns from its absence that something is missing.
            let _ = (packer.take)(Piece::End(packer.total));
        }
        Ok(())
    }
}

impl RowPacker<'_> {
    /// Sends a span in place of its rows.
    pub(super) fn add_unchanged(&mut self, span: RowSpan) -> ControlFlow<()> {
        self.flush()?;
        self.total += 1;
        self.sent = self.total;
        (self.take)(Piece::Unchanged(span))
    }

    /// Adds a row to the next piece.
    pub(super) fn add(&mut self, column: Column, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        if column != self.column || self.rows.len() >= PIECE_BYTES {
            self.flush()?;
            self.column = column;
        }
        for part in [key, value] {
            self.rows.put_u32_le(u32::try_from(part.len()).unwrap_or(u32::MAX));
            self.rows.put_slice(part);
        }
        self.total += 1;
        ControlFlow::Continue(())
    }

    fn flush(&mut self) -> ControlFlow<()> {
        if self.rows.is_empty() {
            return ControlFlow::Continue(());
        }
        let rows = Bytes::from(std::mem::take(&mut self.rows));
        let checksum = crc32c::crc32c(&rows);
        let before = std::mem::replace(&mut self.sent, self.total);
        let column = self.column.name().to_owned();
        (self.take)(Piece::Rows(SnapshotRows { column, rows, checksum, before }))
    }
}

impl SnapshotReceiver {
    /// Begins to receive what `head` announces, for the replica of `checkpoints`. Blocks.
    ///
    /// # Errors
    /// When `head` is not the first piece of a checkpoint, or goes on from what is not here.
    pub(crate) fn begin(
        checkpoints: Arc<Checkpoints>,
        head: &SnapshotHead,
    ) -> Result<Self, TransferError> {
        let applied = codec::decode_applied(APPLIED, &head.applied)?;
        let sender = head.way.as_ref().map_or(0, |way| way.from);
        if head.resumes.is_some() {
            return Err(TransferError::NotKept);
        }
        let (state_id, spans) = match checkpoints.resume(sender)? {
            Some(PartialSnapshot { state_id, spans, .. }) => (state_id, spans),
            None => (checkpoints.ids.next(), ReceivedSpans::default()),
        };
        let (batch, rows, is_resumable, is_finished) = (checkpoints.store.batch(), 0, true, false);
        Ok(Self {
            checkpoints,
            sender,
            state_id,
            applied,
            batch,
            rows,
            spans,
            is_resumable,
            is_finished,
        })
    }

    /// Keeps rows of an earlier attempt.
    ///
    /// # Errors
    /// When they are no longer here.
    pub(crate) fn add_unchanged(&mut self, span: &RowSpan) -> Result<(), TransferError> {
        self.rows += 1;
        self.spans.confirm(span, self.state_id, &mut self.batch)?;
        self.checkpoints.count_received(span.size_bytes);
        Ok(())
    }

    /// Takes the next piece. Blocks.
    ///
    /// # Errors
    /// When it is damaged or cannot be written.
    pub(crate) fn add(&mut self, piece: &SnapshotRows) -> Result<(), TransferError> {
        const CUT: TransferError = TransferError::Damaged("a row is truncated");
        if crc32c::crc32c(&piece.rows) != piece.checksum {
            return Err(TransferError::Damaged("its checksum does not match"));
        }
        let column = Column::named(&piece.column);
        let column = column.ok_or(TransferError::Damaged("its column is unknown"))?;
        if piece.before != self.rows {
            return Err(TransferError::Damaged("rows before it are missing"));
        }
        let mut rest = piece.rows.clone();
        let mut part = || {
            let len = rest.try_get_u32_le().map_err(|_| CUT)? as usize;
            if rest.len() < len {
                return Err(CUT);
            }
            Ok((rest.split_to(len), rest.is_empty()))
        };
        let mut bytes = 0;
        loop {
            let ((key, _), (value, is_last)) = (part()?, part()?);
            if column == Column::Chunks {
                bytes += STID_BYTES + key.len() + value.len();
                self.spans.add(&key, &value, self.state_id, &mut self.batch);
            }
            self.batch.put(column, &[&self.state_id.to_be_bytes()[..], &key].concat(), &value);
            self.rows += 1;
            if is_last {
                break;
            }
        }
        self.checkpoints.count_received(bytes as u64);
        if self.batch.bytes() >= BATCH_BYTES {
            self.write()?;
        }
        Ok(())
    }

    /// What the checkpoint covers.
    pub(crate) const fn applied(&self) -> &Applied {
        &self.applied
    }

    /// Ends once `sent` rows have come. What they are becomes durable when the replica goes on from it. Blocks.
    ///
    /// # Errors
    /// When rows are missing or cannot be written.
    pub(crate) fn finish(
        mut self,
        sent: u64,
    ) -> Result<Snapshot<LeaderId, Membership, SnapshotView>, TransferError> {
        // From here on it is all or nothing.
        self.is_resumable = false;
        if self.rows != sent {
            return Err(TransferError::Incomplete { came: self.rows, sent });
        }
        self.spans.delete_while(|_| true, self.state_id, &mut self.batch);
        self.write()?;
        self.is_finished = true;
        let store = Arc::clone(&self.checkpoints.store);
        let view = SnapshotView {
            store,
            state_id: self.state_id,
            term_bounds: self.applied.term_bounds.clone(),
            _outgoing: None,
        };
        Ok(Snapshot { meta: meta(&self.applied), snapshot: view })
    }

    fn write(&mut self) -> Result<(), StorageError> {
        let batch = std::mem::replace(&mut self.batch, self.checkpoints.store.batch());
        let written = self.checkpoints.store.write(batch);
        if written.is_err() {
            // The spans describe rows that are missing.
            self.is_resumable = false;
        }
        written
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        if self.is_finished {
            return;
        }
        let (state_id, sender, since) = (self.state_id, self.sender, Instant::now());
        let spans = std::mem::take(&mut self.spans).into_unconfirmed();
        if self.is_resumable && !spans.is_empty() && self.write().is_ok() {
            self.checkpoints.keep(PartialSnapshot { state_id, sender, spans, since });
        } else if self.rows > 0 || !spans.is_empty() {
            // If this fails, the next start deletes the state.
            delete_state(&*self.checkpoints.store, state_id).ok();
        }
    }
}
