//! The service behind `proto::raft`: hands messages to the replicas that live here.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chassis::grpc::describe;
use chassis::{Tasks, blocking};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use parking_lot::Mutex;
use proto::raft::raft_server::{Raft, RaftServer};
use proto::raft::snapshot_piece::Piece;
use proto::raft::{
    Answers, AppendAnswer, AppendBatch, AppendBatchAnswer, AppendRequest, Calls, KeptAnswer,
    KeptRequest, SnapshotAnswer, SnapshotHead, SnapshotPiece,
};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status, Streaming};
use tracing::{info, warn};

use crate::early_election::HeartbeatStream;
use crate::liveness;
use crate::message::{self, MESSAGE_BYTES_MAX, Malformed};
use crate::network::install::INSTALLS_MAX;
use crate::network::shared_stream::compression;
use crate::network::shared_stream::inbox::{self, Appender, Arrivals};
use crate::replicas::{LocalReplica, MessageRefusal, Replicas};
use crate::snapshot::delete_state;
use crate::snapshot::transfer::{SnapshotReceiver, TransferError};

/// How long a sender may take for the next piece of a checkpoint. A silent one would keep others from sending theirs.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// Calls of one node that are answered at a time.
const CALLS_MAX: usize = 1_024;
/// Answers in one message.
const ANSWERS_PER_MESSAGE_MAX: usize = 256;

/// Takes what replicas on other nodes send to those on this one.
#[derive(Debug, Clone)]
pub struct RaftService {
    replicas: Replicas,
    tasks: Tasks,
    arrivals: Arrivals,
    installs: Arc<Semaphore>,
    piece_timeout: Duration,
    /// Why the last checkpoint was not taken, if it was not. Its leader tries again at once, and mostly hears the same.
    last_failure: Arc<Mutex<String>>,
}

impl RaftService {
    /// The service, ready to be mounted.
    pub(crate) fn server(replicas: Replicas, tasks: Tasks, arrivals: Arrivals) -> RaftServer<Self> {
        Self::with_timeout(PIECE_TIMEOUT, replicas, tasks, arrivals)
    }

    fn with_timeout(
        piece_timeout: Duration,
        replicas: Replicas,
        tasks: Tasks,
        arrivals: Arrivals,
    ) -> RaftServer<Self> {
        let installs = Arc::new(Semaphore::new(INSTALLS_MAX));
        let service = Self {
            replicas,
            tasks,
            arrivals,
            installs,
            piece_timeout,
            last_failure: Arc::default(),
        };
        RaftServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The next piece of a checkpoint. Streams of log entries have no such deadline: a leader opens them before it
    /// has anything to send.
    async fn next(&self, pieces: &mut Streaming<SnapshotPiece>) -> Result<Option<Piece>, Status> {
        let next = tokio::time::timeout(self.piece_timeout, pieces.message()).await;
        let next =
            next.map_err(|_| self.replicas.refuse(&MessageRefusal::Late(self.piece_timeout)))?;
        Ok(next.map_err(|status| self.replicas.broken(status))?.and_then(|piece| piece.piece))
    }

    /// Does a part of the work where it may block. What the sender did wrong is counted.
    async fn take<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, TransferError> + Send + 'static,
    ) -> Result<T, Status> {
        blocking::run(work).await.map_err(failed)?.map_err(|error| match error {
            TransferError::Storage(_) | TransferError::NotKept => failed(error),
            wrong => self.replicas.refuse(&MessageRefusal::Checkpoint(wrong.to_string())),
        })
    }

    /// Refuses a checkpoint that there is no room for.
    fn check_room(&self) -> Result<(), Status> {
        self.replicas.check_room().map_err(|refusal| self.replicas.refuse(&refusal))
    }

    /// Receives a checkpoint and has its replica go on from it.
    async fn receive(
        &self,
        replica: LocalReplica,
        head: SnapshotHead,
        mut pieces: Streaming<SnapshotPiece>,
    ) -> Result<SnapshotAnswer, Status> {
        let _progress = replica.checkpoints.begin_install();
        let _permit = self.installs.acquire().await;
        let malformed = |what| self.replicas.refuse(&Malformed::Lacks(what).into());
        let vote =
            message::take_vote(head.vote).map_err(|error| self.replicas.refuse(&error.into()))?;
        let checkpoints = Arc::clone(&replica.checkpoints);
        let id = message::receiver(&head.way.clone().unwrap_or_default());
        let mut receiver = self.take(move || SnapshotReceiver::begin(checkpoints, &head)).await?;
        self.replicas.compare_snapshot(id, &replica, receiver.applied())?;
        let snapshot = loop {
            match self.next(&mut pieces).await? {
                Some(Piece::Rows(rows)) => {
                    self.check_room()?;
                    receiver = self.take(move || receiver.add(&rows).map(|()| receiver)).await?;
                }
                Some(Piece::Unchanged(span)) => {
                    receiver =
                        self.take(move || receiver.add_unchanged(&span).map(|()| receiver)).await?;
                }
                Some(Piece::RowsTotal(sent)) => {
                    break self.take(move || receiver.finish(sent)).await?;
                }
                Some(Piece::Head(_)) | None => return Err(malformed("end")),
            }
        };
        let (state_id, covers) = (snapshot.snapshot.state_id(), snapshot.meta.last_log_id);
        let answer = replica.raft.install_full_snapshot(vote, snapshot).await;
        let checkpoints = replica.checkpoints;
        if checkpoints.state_id() == state_id {
            let index = covers.map(|id| id.index);
            info!(state_id, index, "replica installed its leader's checkpoint");
        } else if answer.is_ok() {
            // It came too late, or from a leader that is none any more. A replica that has stopped may still be about to
            // go on from it; what it does not need is deleted by the next start.
            run_blocking(move || delete_state(checkpoints.store(), state_id)).await?;
        }
        let answer = answer
            .map_err(|fatal| self.replicas.refuse(&MessageRefusal::Stopped(fatal.to_string())))?;
        Ok(SnapshotAnswer { vote: Some(message::put_vote(&answer.vote)) })
    }
}

#[async_trait]
impl Raft for RaftService {
    type ControlStream = BoxStream<'static, Result<Answers, Status>>;
    type AppendStream = BoxStream<'static, Result<AppendAnswer, Status>>;
    type ReplicateStream = BoxStream<'static, Result<AppendBatchAnswer, Status>>;

    async fn control(
        &self,
        request: Request<Streaming<Calls>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        let broken = self.replicas.clone();
        let stream = HeartbeatStream::new(self.replicas.clone(), self.tasks.clone());
        // After what cannot be read nothing is, or the same bytes would be refused without end.
        let batches = stream::try_unfold(request.into_inner(), move |mut requests| {
            let broken = broken.clone();
            async move {
                let batch = requests.message().await.map_err(|status| broken.broken(status))?;
                if let Some(heartbeat) = batch.as_ref().and_then(|batch| batch.heartbeat.as_ref()) {
                    liveness::receive(&broken, heartbeat);
                }
                Ok::<_, Status>(batch.map(|batch| (batch, requests)))
            }
        });
        let calls =
            batches.map_ok(|batch| stream::iter(batch.calls).map(Ok::<_, Status>)).try_flatten();
        let answers = calls
            .map(move |call| {
                let replicas = stream.replicas();
                async move { Ok::<_, Status>(replicas.answer(call?).await) }
            })
            .buffer_unordered(CALLS_MAX)
            .ready_chunks(ANSWERS_PER_MESSAGE_MAX)
            .map(|answers| Ok(Answers { answers: answers.into_iter().collect::<Result<_, _>>()? }));
        Ok(Response::new(answers.boxed()))
    }

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let replicas = self.replicas.clone();
        let mut requests = request.into_inner();
        // The leader waits for this answer before it sends, so the first request comes later.
        let answers = async move {
            let first = requests.message().await.map_err(|status| replicas.broken(status))?;
            let first = first.ok_or_else(|| Status::cancelled("nothing was sent"))?;
            let Some(way) = first.way.clone() else {
                return Err(replicas.refuse(&Malformed::Lacks("way").into()));
            };
            replicas.append(way, stream::iter([Ok(first)]).chain(requests))
        };
        Ok(Response::new(answers.try_flatten_stream().boxed()))
    }

    async fn replicate(
        &self,
        request: Request<Streaming<AppendBatch>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let (broken, replicas) = (self.replicas.clone(), self.replicas.clone());
        let batches = request.into_inner().map(move |batch| {
            let batch = batch.map_err(|status| broken.broken(status))?;
            compression::decompress(batch).map_err(|error| broken.refuse(&error.into()))
        });
        let append: Appender =
            Box::new(move |way, requests| match replicas.append(way, requests) {
                Ok(answers) => answers.boxed(),
                Err(refusal) => stream::iter([Err(refusal)]).boxed(),
            });
        let answers = inbox::answers(batches.boxed(), append, self.arrivals.clone());
        let mut response = Response::new(answers);
        compression::accept(response.metadata_mut());
        Ok(response)
    }

    async fn kept(&self, request: Request<KeptRequest>) -> Result<Response<KeptAnswer>, Status> {
        let way = request.into_inner().way.unwrap_or_default();
        let replica = self.replicas.find(&way).map_err(|refusal| self.replicas.refuse(&refusal))?;
        Ok(Response::new(KeptAnswer {
            spans: replica.checkpoints.kept_of(way.from),
            snapshot_level: self.replicas.snapshot_level(),
        }))
    }

    async fn install(
        &self,
        request: Request<Streaming<SnapshotPiece>>,
    ) -> Result<Response<SnapshotAnswer>, Status> {
        let mut pieces = request.into_inner();
        let Some(Piece::Head(head)) = self.next(&mut pieces).await? else {
            return Err(self.replicas.refuse(&Malformed::Lacks("head").into()));
        };
        let way = head.way.clone().unwrap_or_default();
        let replica = self.replicas.find(&way).map_err(|refusal| self.replicas.refuse(&refusal))?;
        self.check_room()?;
        match self.receive(replica, head, pieces).await {
            Ok(answer) => {
                self.last_failure.lock().clear();
                Ok(Response::new(answer))
            }
            Err(status) => {
                let failure = status.message().to_owned();
                if std::mem::replace(&mut *self.last_failure.lock(), failure) != status.message() {
                    let group = message::receiver(&way);
                    warn!(%group, error = describe(&status), "failed to receive a checkpoint");
                }
                Err(status)
            }
        }
    }
}

async fn run_blocking<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, Status> {
    blocking::run(work).await.map_err(failed)?.map_err(failed)
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

#[cfg(test)]
mod tests;
