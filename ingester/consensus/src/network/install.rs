//! A checkpoint from a leader to a follower whose next entry is not in the leader's log any more.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use chassis::blocking;
use futures::future::join;
use futures::stream;
use model::machine::GroupId;
use openraft::StorageError as RaftStorageError;
use openraft::errors::{ErrorSource, StreamingError, Unreachable};
use openraft::impls::BoxedErrorSource;
use parking_lot::Mutex;
use proto::raft::raft_client::RaftClient;
use proto::raft::snapshot_piece::Piece as Content;
use proto::raft::{KeptAnswer, KeptRequest, SnapshotHead, SnapshotPiece, Way};
use tokio::time::Instant;

use crate::environment::Environment;
use crate::message;
use crate::snapshot::SnapshotView;
use crate::snapshot::transfer::Piece;
use crate::transport::PeerLink;
use crate::types::{TypeConfig, Vote};

/// Checkpoints that a node receives at a time; each writes as fast as it comes. More that are on their way to
/// it would only wait there, and hold a thread and a view of the store here meanwhile.
pub(crate) const INSTALLS_MAX: usize = 2;
/// Pieces that are read ahead of the network.
const PIECES_AHEAD: usize = 4;

/// Limits the rate of all checkpoints that a node sends. Clones share the limit.
#[derive(Debug, Clone)]
pub(crate) struct SendRate {
    bytes_per_second: u64,
    free_at: Arc<Mutex<Instant>>,
}

impl SendRate {
    /// A limit of which nothing is used yet.
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, free_at: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Waits until `bytes` may go.
    async fn wait(&self, bytes: usize) {
        let start = {
            let mut free = self.free_at.lock();
            let start = Instant::now().max(*free);
            *free = start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
            start
        };
        tokio::time::sleep_until(start).await;
    }
}

/// Sends what `view` shows, in the name of the leader that `vote` elected, when its turn has come on `link` and no
/// faster than `rate` lets it. Returns the follower's vote.
pub(super) async fn install(
    link: &PeerLink,
    way: Way,
    vote: Vote,
    view: SnapshotView,
    rate: SendRate,
    environment: Arc<dyn Environment>,
) -> Result<Vote, StreamingError<TypeConfig>> {
    // Until the follower has answered, the log is kept for it.
    let _sent = view.clone();
    let _turn = link.installs.acquire().await;
    let mut client = RaftClient::new(link.snapshot.clone());
    // Whoever cannot answer this gets everything, or shows that it cannot be reached.
    let kept = client.kept(KeptRequest { way: Some(way.clone()) }).await;
    let KeptAnswer { spans: kept, snapshot_level } =
        kept.map(tonic::Response::into_inner).unwrap_or_default();
    // A node learns its level from the meta group.
    let is_meta = message::receiver(&way).partition == GroupId::META_PARTITION;
    let is_too_new = move || !is_meta && environment.snapshot_level() > snapshot_level;
    if is_too_new() {
        return Err(Unreachable::from_string(
            "the node has not confirmed the feature level of the snapshot",
        )
        .into());
    }
    let (outlet, pieces) = blocking::outlet(PIECES_AHEAD);
    let read = move || {
        view.read(&kept, &mut |piece| {
            let piece = match piece {
                // The level may have risen before the store was read.
                Piece::Applied(_) if is_too_new() => return ControlFlow::Break(()),
                Piece::Applied(applied) => {
                    let (way, vote) = (Some(way.clone()), Some(message::put_vote(&vote)));
                    Content::Head(SnapshotHead { way, vote, applied, resumes: None })
                }
                Piece::Rows(rows) => Content::Rows(rows),
                Piece::Unchanged(span) => Content::Unchanged(span),
                Piece::End(rows) => Content::RowsTotal(rows),
            };
            outlet.put(SnapshotPiece { piece: Some(piece) })
        })
    };
    let messages = stream::unfold((pieces, rate), async |(mut pieces, rate)| {
        let piece: SnapshotPiece = pieces.recv().await?;
        if let Some(Content::Rows(rows)) = &piece.piece {
            rate.wait(rows.rows.len()).await;
        }
        Some((piece, (pieces, rate)))
    });
    let (read, answer) = join(blocking::run(read), client.install(messages)).await;
    if let Ok(Err(failure)) = read {
        let source = BoxedErrorSource::from_error(&failure);
        return Err(RaftStorageError::read_snapshot(None, source).into());
    }
    let answer = answer
        .map_err(|status| Unreachable::from_string(chassis::grpc::describe(&status)))?
        .into_inner();
    message::take_vote(answer.vote).map_err(|malformed| Unreachable::new(&malformed).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Such pieces take an eighth of a second.
    const PIECE_BYTES: usize = 8 << 20;

    async fn send(rate: SendRate, pieces: usize) {
        for _ in 0..pieces {
            rate.wait(PIECE_BYTES).await;
        }
    }

    /// Milliseconds until `sent` has gone. Timers may go off one later.
    async fn took_ms(sent: impl Future<Output = ()> + Send) -> u128 {
        let begun = Instant::now();
        sent.await;
        begun.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn all_checkpoints_of_a_node_share_one_pace() {
        let rate = SendRate::new(8 * PIECE_BYTES as u64);
        let both = async {
            tokio::join!(send(rate.clone(), 4), send(rate.clone(), 4));
        };
        // Nobody waits for what comes after the last piece.
        let took = took_ms(both).await;
        assert!((875..=876).contains(&took), "{took}");
        // What was not used in a pause is not made up for.
        tokio::time::advance(Duration::from_secs(60)).await;
        let took = took_ms(send(rate, 3)).await;
        assert!((250..=251).contains(&took), "{took}");
    }
}
