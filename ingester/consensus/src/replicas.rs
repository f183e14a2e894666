//! The replicas that live on this node, as messages from other nodes find them.
//!
//! A message is for one replica of one group of one cluster. Whatever is not for a live one, comes from one
//! that has left ([`Environment::has_left`]), cannot be read, or is too large is refused and counted, and changes
//! nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, future, stream};
use model::machine::GroupId;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::AppendResult;
use parking_lot::RwLock;
use proto::raft as wire;
use proto::raft::answer::Answer;
use proto::raft::call::Question;
use tokio::sync::watch;
use tonic::Status;

use crate::codec::Applied;
use crate::commit_conflict::{contradicts, snapshot_contradicts};
use crate::environment::Environment;
use crate::heartbeat;
use crate::liveness::replica::ReplicaLiveness;
use crate::message::{self, Malformed};
use crate::raft_log::commands::CommandReader;
use crate::snapshot::Checkpoints;
use crate::state_machine::StateMachine;
use crate::types::{LogId, TypeConfig, Vote};

type Appended = Result<AppendResult<TypeConfig>, Fatal<TypeConfig>>;

/// Every live replica of a node; clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct Replicas {
    shared: Arc<Shared>,
}

/// [`Replicas`] that are not kept alive.
#[derive(Debug)]
pub(crate) struct WeakReplicas(Weak<Shared>);

#[derive(Debug)]
struct Shared {
    cluster: Bytes,
    live: RwLock<BTreeMap<GroupId, LocalReplica>>,
    changes: watch::Sender<()>,
    /// Knows who has left, and what there is room for.
    environment: Arc<dyn Environment>,
}

/// One of them, as messages reach it.
#[derive(Clone)]
pub(crate) struct LocalReplica {
    /// Its Raft core.
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    /// Its state.
    pub(crate) checkpoints: Arc<Checkpoints>,
    /// An entry that was committed before it started, and may not be applied yet.
    pub(crate) committed: Option<LogId>,
    /// Has its saved vote.
    pub(crate) log: CommandReader,
    /// What heartbeats between nodes have confirmed.
    pub(crate) liveness: ReplicaLiveness,
}

/// Why a message is not taken.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MessageRefusal {
    /// It comes from a node of another cluster.
    #[error("this node belongs to another cluster")]
    OtherCluster,
    /// The replica was never here, has left, or has not started yet.
    #[error("{0} is not running on this node")]
    NotHere(GroupId),
    /// Its sender has left its group, or never belonged to it.
    #[error("{0} is not, or is no longer, a replica of this cluster")]
    Stranger(GroupId),
    /// It cannot be read.
    #[error("the message is malformed: {0}")]
    Malformed(#[from] Malformed),
    /// A part of a checkpoint is not what was sent.
    #[error("{0}")]
    Checkpoint(String),
    /// The disk is needed for what is here already.
    #[error("the disk of this node is full")]
    Full,
    /// The rest of it does not come.
    #[error("nothing was received for {0:?}")]
    Late(Duration),
    /// The replica has stopped.
    #[error("the replica has stopped: {0}")]
    Stopped(String),
}

impl Replicas {
    /// None yet, on a node of `cluster` that has just opened its storage.
    pub(crate) fn new(cluster: [u8; 16], environment: Arc<dyn Environment>) -> Self {
        let cluster = Bytes::copy_from_slice(&cluster);
        let shared = Shared {
            cluster,
            live: RwLock::default(),
            changes: watch::Sender::default(),
            environment,
        };
        Self { shared: Arc::new(shared) }
    }

    /// Whether there is room for a checkpoint, which may be as large as all that is here.
    ///
    /// # Errors
    /// When there is none.
    pub(crate) fn check_room(&self) -> Result<(), MessageRefusal> {
        let has_room = self.shared.environment.has_snapshot_room();
        if has_room { Ok(()) } else { Err(MessageRefusal::Full) }
    }

    /// The replica takes messages from now on.
    pub(crate) fn add(&self, id: GroupId, replica: LocalReplica) {
        self.shared.live.write().insert(id, replica);
        self.shared.changes.send_replace(());
    }

    /// The replica takes none any more.
    pub(crate) fn remove(&self, id: GroupId) {
        self.shared.live.write().remove(&id);
    }

    /// Calls `visit` for each of them. It must not add or remove any.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(GroupId, &LocalReplica)) {
        self.shared.live.read().iter().for_each(|(id, replica)| visit(*id, replica));
    }

    /// Calls `read` for the replica `id`, if it runs here. It must not add or remove any.
    pub(crate) fn with<T>(&self, id: GroupId, read: impl FnOnce(&LocalReplica) -> T) -> Option<T> {
        self.shared.live.read().get(&id).map(read)
    }

    /// Notifies of a new replica, and of changes of a replica's leader or members.
    pub(crate) fn changes(&self) -> &watch::Sender<()> {
        &self.shared.changes
    }

    /// Whether `cluster` is this node's.
    pub(crate) fn is_of_cluster(&self, cluster: &Bytes) -> bool {
        *cluster == self.shared.cluster
    }

    /// As [`Environment::snapshot_level`].
    pub(crate) fn snapshot_level(&self) -> u32 {
        self.shared.environment.snapshot_level()
    }

    /// As [`Environment::has_left`].
    pub(crate) fn has_left(&self, replica: GroupId) -> bool {
        self.shared.environment.has_left(replica)
    }

    pub(crate) fn environment(&self) -> &dyn Environment {
        &*self.shared.environment
    }

    /// A handle that does not keep them alive.
    pub(crate) fn downgrade(&self) -> WeakReplicas {
        WeakReplicas(Arc::downgrade(&self.shared))
    }

    /// The Raft cores of all of them.
    #[cfg(test)]
    pub(crate) fn cores(&self) -> Vec<Raft<TypeConfig, StateMachine>> {
        self.shared.live.read().values().map(|replica| replica.raft.clone()).collect()
    }

    /// The replica that `way` leads to.
    ///
    /// # Errors
    /// When it does not live here, or has nothing to do with the sender.
    pub(crate) fn find(&self, way: &wire::Way) -> Result<LocalReplica, MessageRefusal> {
        if way.cluster != self.shared.cluster {
            return Err(MessageRefusal::OtherCluster);
        }
        let sender = message::sender(way);
        if self.shared.environment.has_left(sender) {
            return Err(MessageRefusal::Stranger(sender));
        }
        let id = message::receiver(way);
        self.with(id, LocalReplica::clone).ok_or(MessageRefusal::NotHere(id))
    }

    /// Counts a refusal, and says it to the sender.
    pub(crate) fn refuse(&self, refusal: &MessageRefusal) -> Status {
        self.shared.environment.message_refused(refusal.reason());
        let text = refusal.to_string();
        match refusal {
            MessageRefusal::OtherCluster
            | MessageRefusal::Stranger(_)
            | MessageRefusal::Malformed(_) => Status::invalid_argument(text),
            MessageRefusal::NotHere(_)
            | MessageRefusal::Checkpoint(_)
            | MessageRefusal::Full
            | MessageRefusal::Stopped(_) => Status::unavailable(text),
            MessageRefusal::Late(_) => Status::deadline_exceeded(text),
        }
    }

    /// Passes on why a stream of messages broke. What tonic could not read is counted, too.
    pub(crate) fn broken(&self, status: Status) -> Status {
        let is_content = matches!(
            status.code(),
            tonic::Code::OutOfRange | tonic::Code::ResourceExhausted | tonic::Code::Internal
        );
        if is_content {
            self.shared.environment.message_refused("unreadable");
        }
        status
    }

    /// Answers a vote, a heartbeat or a leader transfer.
    pub(crate) async fn answer(&self, call: wire::Call) -> wire::Answer {
        let number = call.number;
        let answer = match self.ask(call).await {
            Ok(answer) => answer,
            Err(refusal) => Answer::Refusal(self.refuse(&refusal).message().to_owned()),
        };
        wire::Answer { number, answer: Some(answer) }
    }

    async fn ask(&self, call: wire::Call) -> Result<Answer, MessageRefusal> {
        let way = call.way.ok_or(Malformed::Lacks("way"))?;
        let replica = self.find(&way)?;
        let raft = &replica.raft;
        Ok(match call.question.ok_or(Malformed::Lacks("question"))? {
            Question::Heartbeat(request) => {
                let request = message::take_append(message::sender(&way), request)?;
                let outcome = heartbeat::answer(raft, request).await?;
                Answer::Heartbeat(message::put_appended(&outcome.map_err(Into::into)))
            }
            Question::Vote(request) => {
                let request = message::take_vote_request(request, replica.vote())?;
                let transfer_from = request.leadership_transfer_from;
                let answer = match replica.vote_rejection() {
                    Some(rejection) if transfer_from != Some(rejection.vote) => rejection,
                    _ => raft.vote(request).await?,
                };
                Answer::Vote(message::put_vote_answer(&answer))
            }
            Question::PreVote(request) => {
                let request = message::take_vote_request(request, replica.vote())?;
                let answer = match replica.vote_rejection() {
                    Some(rejection) => rejection,
                    None => raft.pre_vote(request).await?,
                };
                Answer::Vote(message::put_vote_answer(&answer))
            }
            Question::Transfer(request) => {
                let request = message::take_transfer(request)?;
                let answer = raft.handle_transfer_leader(request).await;
                Answer::Transfer(message::put_transferred(&answer.map_err(stopped)?))
            }
        })
    }

    /// Whether there is room for the entries of a request. The leader sends those again that are refused.
    fn has_room(&self, request: &wire::AppendRequest) -> bool {
        let bytes = request.entries.iter().map(|entry| entry.payload.len()).sum::<usize>();
        self.shared.environment.has_room(bytes)
    }

    /// Reports a leader's snapshot that lacks what `replica` knows to be committed.
    ///
    /// # Errors
    /// When the snapshot is newer but no longer than the committed log. openraft panics on that, and accepts a later one.
    pub(crate) fn compare_snapshot(
        &self,
        id: GroupId,
        replica: &LocalReplica,
        snapshot: &Applied,
    ) -> Result<(), Status> {
        let Some(own) = replica.last_committed() else { return Ok(()) };
        if snapshot_contradicts(snapshot, own) {
            self.shared.environment.commits_conflict(id);
        }
        if snapshot.log_id.is_some_and(|last| last > own && last.index <= own.index) {
            let text = "the checkpoint ends before the entries that this replica has committed";
            return Err(self.refuse(&MessageRefusal::Checkpoint(text.to_owned())));
        }
        Ok(())
    }

    /// Appends what `requests` carry to the replica that `way` leads to, and answers each in order.
    ///
    /// # Errors
    /// When that replica does not live here.
    pub(crate) fn append<S>(
        &self,
        way: wire::Way,
        requests: S,
    ) -> Result<impl Stream<Item = Result<wire::AppendAnswer, Status>> + Send + use<S>, Status>
    where
        S: Stream<Item = Result<wire::AppendRequest, Status>> + Send + 'static,
    {
        let replica = self.find(&way).map_err(|refusal| self.refuse(&refusal))?;
        // openraft takes requests only; why there are no more is said after the last answer.
        let end = Arc::new(OnceLock::new());
        let (noted, replicas) = (Arc::clone(&end), self.clone());
        let mut applied = replica.last_committed();
        // Read second, so that it is not older than the leader that committed that entry.
        let vote = replica.log.saved_vote();
        let valid = requests.scan((), move |(), request| {
            let read = request.map_err(|status| replicas.broken(status)).and_then(|request| {
                let refuse = |refusal| replicas.refuse(&refusal);
                if request.way.as_ref() != Some(&way) {
                    return Err(refuse(Malformed::Lacks("route that matches its stream").into()));
                }
                if !replicas.has_room(&request) {
                    return Err(refuse(MessageRefusal::Full));
                }
                message::take_append(message::sender(&way), request)
                    .map_err(|malformed| refuse(malformed.into()))
            });
            if let Ok(request) = &read
                && applied.take_if(|applied| contradicts(request, *applied, vote)).is_some()
            {
                replicas.shared.environment.commits_conflict(message::receiver(&way));
            }
            future::ready(read.map_err(|status| noted.set(status).ok()).ok())
        });
        let answers: BoxStream<'static, Appended> = Box::pin(replica.raft.stream_append(valid));
        let answers = answers.map(|outcome| match outcome {
            Ok(outcome) => Ok(message::put_appended(&outcome.map_err(Into::into))),
            Err(fatal) => Err(Status::unavailable(fatal.to_string())),
        });
        let end = stream::once(async move { end.get().cloned().map(Err) });
        Ok(answers.chain(end.filter_map(future::ready)))
    }
}

impl LocalReplica {
    /// The replica's vote, as its core has last published it.
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    fn last_committed(&self) -> Option<LogId> {
        // The metrics are empty for a moment after the start.
        let checkpointed = self.checkpoints.latest().and_then(|meta| meta.last_log_id);
        let applied = self.raft.metrics().borrow_watched().last_applied;
        applied.max(checkpointed).max(self.committed)
    }
}

impl WeakReplicas {
    /// The replicas, unless their node was dropped.
    pub(crate) fn upgrade(&self) -> Option<Replicas> {
        self.0.upgrade().map(|shared| Replicas { shared })
    }
}

impl std::fmt::Debug for LocalReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalReplica")
            .field("checkpoints", &self.checkpoints)
            .finish_non_exhaustive()
    }
}

impl MessageRefusal {
    /// For the metric's label.
    const fn reason(&self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::OtherCluster => "other_cluster",
            Self::NotHere(_) => "not_here",
            Self::Stranger(_) => "stranger",
            Self::Malformed(_) | Self::Checkpoint(_) => "malformed",
            Self::Late(_) => "late",
            Self::Stopped(_) => "stopped",
        }
    }
}

impl From<RaftError<TypeConfig>> for MessageRefusal {
    fn from(error: RaftError<TypeConfig>) -> Self {
        Self::Stopped(error.to_string())
    }
}

fn stopped(fatal: Fatal<TypeConfig>) -> MessageRefusal {
    MessageRefusal::Stopped(fatal.to_string())
}
