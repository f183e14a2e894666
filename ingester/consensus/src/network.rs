//! How a group reaches its replicas on other nodes, as openraft asks for it.
//!
//! A replica is found through the node that it lives on, and a node through its [`Transport`], so
//! neither an address nor a connection is part of a group's state. Whatever goes wrong on the way is
//! "unreachable": openraft waits a moment and tries again.

pub(crate) mod acknowledged;
pub(crate) mod append;
mod ballot;
mod commit_notices;
pub(crate) mod control;
pub(crate) mod install;
pub(crate) mod shared_stream;

use std::sync::Arc;
use std::time::Duration;

use chassis::jitter;
use futures::future::{Either, select};
use futures::{Stream, StreamExt, stream};
use model::machine::GroupId;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RPCTypes, RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, Snapshot};
use proto::raft::answer::Answer;
use proto::raft::call::Question;
use tokio::time::Instant;

use crate::liveness::replica::ReplicaLiveness;
use crate::message::{self, Malformed};
use crate::snapshot::SnapshotView;
use crate::transport::{PeerLink, Transport};
use crate::types::{LeaderId, Member, Membership, TypeConfig, Vote};
use acknowledged::Acknowledged;
use ballot::Ballots;
use shared_stream::GroupSessions;

/// Between two attempts to reach a follower that was unreachable. Short beside an election: a node that
/// has come back is wanted.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long a vote is awaited. One that is too late for its election still shows how long the next one should last.
const LATE_VOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The replicas of one group, seen from one of them.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    group: GroupId,
    transport: Transport,
    acknowledged: Acknowledged,
    ballots: Ballots,
    liveness: ReplicaLiveness,
    sessions: GroupSessions,
}

/// One other replica.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    network: Network,
    target: u64,
    node: u64,
    /// Whether what is appended are signs of life, which go by the lane for small things.
    is_for_heartbeats: bool,
}

type Failed = RPCError<TypeConfig>;
type Appended = Result<AppendResult<TypeConfig>, Failed>;

impl Network {
    /// What `group` reaches through `transport`.
    pub(crate) fn new(group: GroupId, transport: Transport, liveness: ReplicaLiveness) -> Self {
        let (acknowledged, ballots) = (Acknowledged::default(), Ballots::default());
        Self {
            group,
            transport,
            acknowledged,
            ballots,
            liveness,
            sessions: GroupSessions::default(),
        }
    }

    /// Where the group announces its proposals.
    pub(crate) const fn sessions(&self) -> &GroupSessions {
        &self.sessions
    }

    /// What the others have acknowledged.
    pub(crate) const fn acknowledged(&self) -> &Acknowledged {
        &self.acknowledged
    }

    fn peer(&self, target: u64, member: &Member, is_for_heartbeats: bool) -> Peer {
        Peer { network: self.clone(), target, node: member.node, is_for_heartbeats }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Peer {
        self.peer(target, member, true)
    }
}

impl Peer {
    fn way(&self) -> proto::raft::Way {
        message::way(self.network.transport.cluster(), self.network.group, self.target)
    }

    fn link(&self) -> Result<Arc<PeerLink>, Unreachable<TypeConfig>> {
        self.network.transport.to(self.node).map_err(|error| Unreachable::new(&error))
    }

    async fn ask(
        &self,
        question: Question,
        action: RPCTypes,
        timeout: Duration,
    ) -> Result<Answer, Failed> {
        let control = self.link()?.control();
        match tokio::time::timeout(timeout, control.ask(self.way(), question)).await {
            Ok(Ok(Answer::Refusal(reason))) => Err(unreachable(reason)),
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(lost)) => Err(unreachable(lost)),
            Err(_) => {
                let id = self.network.group.replica;
                Err(Timeout { action, id, target: self.target, timeout }.into())
            }
        }
    }

    async fn heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Appended {
        if self.network.liveness.is_muted(request.vote.leader_id) {
            return Err(unreachable("the leader lost its quorum and is allowing a new election"));
        }
        self.network.acknowledged.lead_by(&request.vote);
        let question = Question::Heartbeat(message::put_append(self.way(), &request));
        match self.ask(question, RPCTypes::AppendEntries, option.soft_ttl()).await? {
            Answer::Heartbeat(answer) => {
                let answer = message::take_appended(answer).map_err(unreachable)?;
                self.network.acknowledged.note(self.network.group, self.target, &answer);
                Ok(answer.map_err(Into::into))
            }
            _ => Err(other_answer()),
        }
    }
}

impl NetStreamAppend<TypeConfig> for Peer {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, Failed>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let peer = &*self;
        Box::pin(async move {
            if peer.is_for_heartbeats {
                let answers = stream::unfold((input, option), async move |(mut input, option)| {
                    let request = input.next().await?;
                    Some((peer.heartbeat(request, &option).await, (input, option)))
                });
                return Ok(answers.boxed());
            }
            let opened = async {
                let link = peer.link()?;
                let (mut shared, window) = (link.shared_stream(), link.window.clone());
                let acknowledged = peer.network.acknowledged.clone();
                let input = input.inspect(move |request| acknowledged.lead_by(&request.vote));
                let answers = if shared.is_supported().await.map_err(unreachable)? {
                    shared.append(peer.way(), input, window, &peer.network.sessions).boxed()
                } else {
                    let input = commit_notices::without_needless(input);
                    let answers = append::append(link.data.clone(), peer.way(), input, window);
                    answers.await.map_err(unreachable)?.boxed()
                };
                let heard = answers.map(|answer| {
                    let answer = answer.map_err(unreachable)?;
                    peer.network.acknowledged.note(peer.network.group, peer.target, &answer);
                    Ok(answer.map_err(Into::into))
                });
                Ok(until_failure(heard.boxed(), &peer.network.liveness))
            };
            let opened = opened.await;
            if opened.is_err() {
                peer.network.liveness.await_connection(peer.target).await;
            }
            opened
        })
    }
}

impl NetVote<TypeConfig> for Peer {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        let transport = &self.network.transport;
        let question = Question::Vote(message::put_vote_request(&rpc));
        let ballot = self.network.ballots.ask(&rpc.vote);
        let asked = Instant::now();
        let answer = tokio::select! {
            biased;
            answer = self.ask(question, RPCTypes::Vote, LATE_VOTE_TIMEOUT) => answer?,
            () = transport.tasks().stopping() => return Err(unreachable("this node is stopping")),
        };
        let Answer::Vote(answer) = answer else { return Err(other_answer()) };
        if answer.is_granted && ballot.grant() {
            transport.vote_times().note(Instant::now(), asked.elapsed());
        }
        message::take_vote_answer(answer).map_err(unreachable)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        let question = Question::PreVote(message::put_vote_request(&rpc));
        match self.ask(question, RPCTypes::PreVote, option.soft_ttl()).await? {
            Answer::Vote(answer) => message::take_vote_answer(answer).map_err(unreachable),
            _ => Err(other_answer()),
        }
    }
}

impl NetTransferLeader<TypeConfig> for Peer {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Failed> {
        self.network.liveness.begin_transfer(request.from_leader().leader_id);
        let question = Question::Transfer(message::put_transfer(&request));
        match self.ask(question, RPCTypes::TransferLeader, option.soft_ttl()).await? {
            Answer::Transfer(answer) => {
                message::take_transferred(&request, answer).map_err(unreachable)
            }
            _ => Err(other_answer()),
        }
    }
}

impl NetSnapshot<TypeConfig> for Peer {
    type SnapshotData = SnapshotView;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<LeaderId, Membership, SnapshotView>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let link = self.link()?;
        let installed = install::install(
            &link,
            self.way(),
            vote,
            snapshot.snapshot,
            self.network.transport.snapshot_rate(),
            Arc::clone(self.network.transport.environment()),
        );
        tokio::select! {
            installed = installed => Ok(SnapshotResponse::new(installed?)),
            closed = cancel => Err(closed.into()),
        }
    }
}

impl NetBackoff<TypeConfig> for Peer {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat_with(|| jitter::spread(RETRY_DELAY))))
    }
}

/// Ends `answers` after the first one that is not a success, and fails them when the replica stops.
///
/// openraft reads the answers of a closed stream to their end, and holds the log meanwhile. But a follower does not answer
/// the requests after a failed one, and one whose disk hangs answers none.
fn until_failure<'a>(
    answers: BoxStream<'a, Appended>,
    liveness: &'a ReplicaLiveness,
) -> BoxStream<'a, Appended> {
    let running = Some((answers, Box::pin(liveness.stopped())));
    let answers = stream::unfold(running, |running| async move {
        let (mut answers, mut stopped) = running?;
        let answer = match select(answers.next(), &mut stopped).await {
            Either::Left((answer, _)) => answer?,
            Either::Right(_) => Err(unreachable("the replica has stopped")),
        };
        let running = matches!(answer, Ok(Ok(_))).then_some((answers, stopped));
        Some((answer, running))
    });
    answers.boxed()
}

fn unreachable(reason: impl ToString) -> Failed {
    Unreachable::from_string(reason).into()
}

fn other_answer() -> Failed {
    unreachable(Malformed::Lacks("response to this request"))
}

#[cfg(test)]
mod tests;
