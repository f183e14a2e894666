//! The rows of a JSON response, chunk by chunk.
//!
//! Formatting numbers can take as long as computing them. So while the connection's task writes some rows of a large
//! response, another thread writes the next ones. It is never more than one buffer ahead.

use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use chassis::blocking;
use futures::stream::{self, StreamExt};
use model::Failure;
use tokio::sync::oneshot;

use super::points::{GridTimestamps, put_points};
use super::{put_comma, put_labels};
use crate::query::limiter::canceled;
use crate::query::value::ResultRows;

/// Bytes after which a chunk is sent.
const CHUNK_BYTES: usize = 64 * 1024;

/// Bytes that the other thread writes at a time. Fewer are not worth waking it.
const AHEAD_BYTES: Range<usize> = 96 * 1024..512 * 1024;

/// The usual size of a point, and of the labels of a series.
const POINT_BYTES: usize = 36;
const LABELS_BYTES: usize = 256;

/// Rows with all that is needed to write any of them.
#[derive(Debug)]
struct JsonRows {
    rows: ResultRows,
    /// Whether a row has several values.
    is_list: bool,
    stamps: GridTimestamps,
    /// An estimate.
    row_bytes: usize,
    /// What follows the last row.
    tail: Vec<u8>,
}

/// Some rows as text.
#[derive(Debug)]
struct Chunk {
    bytes: Vec<u8>,
    /// The first row that it does not have.
    end: usize,
}

/// A response that is being written.
#[derive(Debug)]
struct JsonChunks {
    json: Arc<JsonRows>,
    next: usize,
    /// The row at which the other thread has started, and its result.
    ahead: Option<(usize, oneshot::Receiver<Result<Chunk, Failure>>)>,
}

/// A body of `head`, `rows` and `tail`.
///
/// # Errors
/// When a tile is malformed, which would be a bug.
pub(super) fn rows_body(
    head: Vec<u8>,
    rows: ResultRows,
    is_list: bool,
    tail: Vec<u8>,
) -> Result<Body, Failure> {
    let stamps = rows.grid().map_or_else(GridTimestamps::default, |grid| GridTimestamps::of(&grid));
    let row_bytes = LABELS_BYTES + POINT_BYTES * rows.grid().map_or(1, |grid| grid.steps);
    let json = Arc::new(JsonRows { rows, is_list, stamps, row_bytes, tail });
    let mut chunks = JsonChunks { json, next: 0, ahead: None };
    let first = chunks.write(head)?;
    if chunks.has_ended() {
        return Ok(Body::from(first));
    }
    let rest = stream::try_unfold(chunks, |mut chunks| async {
        Ok::<_, Failure>(chunks.next().await?.map(|bytes| (bytes, chunks)))
    });
    // Compression polls a body again after its end.
    Ok(Body::from_stream(stream::iter([Ok(first)]).chain(rest).fuse()))
}

impl JsonRows {
    /// Appends `rows` to `out` until it has `bytes_max`, and the tail after the last row.
    fn write(
        &self,
        mut out: Vec<u8>,
        rows: Range<usize>,
        bytes_max: usize,
    ) -> Result<Chunk, Failure> {
        out.reserve((rows.len() * self.row_bytes).min(bytes_max + self.row_bytes.min(bytes_max)));
        let mut end = rows.start;
        while end < rows.end && out.len() < bytes_max {
            put_comma(&mut out, end);
            out.extend_from_slice(br#"{"metric":"#);
            put_labels(&mut out, self.rows.labels(end));
            put_points(&mut out, &self.rows.row(end)?, &self.stamps, self.is_list);
            out.push(b'}');
            end += 1;
        }
        if end == self.rows.len() {
            out.extend_from_slice(&self.tail);
        }
        Ok(Chunk { bytes: out, end })
    }
}

impl JsonChunks {
    fn has_ended(&self) -> bool {
        self.next == self.json.rows.len()
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.has_ended() {
            return Ok(None);
        }
        let Some((_, ahead)) = self.ahead.take_if(|(start, _)| *start == self.next) else {
            return self.write(Vec::new()).map(Some);
        };
        let Chunk { bytes, end } = ahead.await.map_err(|_| canceled().failure)??;
        self.next = end;
        Ok(Some(bytes.into()))
    }

    /// Appends the next rows to `out`, in this task.
    fn write(&mut self, out: Vec<u8>) -> Result<Bytes, Failure> {
        if self.ahead.is_none() {
            self.start_ahead();
        }
        let until = self.ahead.as_ref().map_or(self.json.rows.len(), |(start, _)| *start);
        let Chunk { bytes, end } = self.json.write(out, self.next..until, CHUNK_BYTES)?;
        self.next = end;
        Ok(bytes.into())
    }

    /// Has another thread write some rows, and leaves as many before them to this task.
    fn start_ahead(&mut self) {
        let JsonRows { rows, row_bytes, .. } = &*self.json;
        let count = ((rows.len() - self.next) / 2).min(AHEAD_BYTES.end / row_bytes);
        if count * row_bytes < AHEAD_BYTES.start {
            return;
        }
        let (json, start) = (Arc::clone(&self.json), self.next + count);
        let (sender, receiver) = oneshot::channel();
        blocking::start(move || {
            let chunk = json.write(Vec::new(), start..start + count, AHEAD_BYTES.end);
            // The query's memory is released when the response ends, not later.
            drop(json);
            // The client may be gone.
            _ = sender.send(chunk);
        });
        self.ahead = Some((start, receiver));
    }
}
