//! What goes to another node, as a node sees it that takes everything.

use std::sync::Arc;

use async_trait::async_trait;
use chassis::Context;
use chassis::grpc::{Dialer, GrpcServer, mount};
use futures::TryStreamExt;
use futures::future::{join_all, pending, ready};
use futures::stream::BoxStream;
use model::storage::StateStore;
use model::storage::memory::MemoryState;
use parking_lot::Mutex;
use proto::raft::raft_server::{Raft, RaftServer};
use proto::raft::{
    Answers, AppendAnswer, AppendBatch, AppendBatchAnswer, AppendRequest, Calls, KeptAnswer,
    KeptRequest, SnapshotAnswer, SnapshotPiece, Way,
};
use tonic::{Request, Response, Status, Streaming};

use super::install::INSTALLS_MAX;
use super::*;
use crate::codec::Applied;
use crate::snapshot::{self, Checkpoints, StateIds};
use crate::term::ElectionTerm;
use crate::testing::{CLUSTER, Surroundings};
use crate::types::{Command, Entry, LogId, Payload};

const SOON: Duration = Duration::from_secs(20);
/// The node that is spoken to.
const NODE: u64 = 2;
/// A replica that takes longer than others to vote.
const LATE: u64 = 3;

/// Takes everything; clones are the same.
#[derive(Debug, Clone, Default)]
struct Listener(Arc<Mutex<Heard>>);

#[derive(Debug, Default)]
struct Heard {
    /// Of each message, how many calls it brought.
    calls: Vec<usize>,
    /// Checkpoints that are on their way, and the most that were at a time.
    installs: (usize, usize),
}

#[async_trait]
impl Raft for Listener {
    type ControlStream = BoxStream<'static, Result<Answers, Status>>;
    type AppendStream = BoxStream<'static, Result<AppendAnswer, Status>>;
    type ReplicateStream = BoxStream<'static, Result<AppendBatchAnswer, Status>>;

    /// Grants votes, and answers each other call by the replica that it was for, the last one first. [`LATE`] votes when
    /// more is said.
    async fn control(
        &self,
        request: Request<Streaming<Calls>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        let heard = Arc::clone(&self.0);
        let mut late = Vec::new();
        let answers = request.into_inner().map_ok(move |Calls { calls, .. }| {
            heard.lock().calls.push(calls.len());
            let answer = |call: proto::raft::Call| {
                let to = call.way.unwrap_or_default().to;
                let answer = match call.question {
                    Some(Question::Vote(asked)) => {
                        let (vote, is_granted) = (asked.vote, true);
                        Answer::Vote(proto::raft::VoteAnswer { vote, is_granted, last: None })
                    }
                    _ => Answer::Refusal(to.to_string()),
                };
                proto::raft::Answer { number: call.number, answer: Some(answer) }
            };
            let is_late = |call: &proto::raft::Call| {
                let is_vote = matches!(call.question, Some(Question::Vote(_)));
                is_vote && call.way.as_ref().is_some_and(|way| way.to == LATE)
            };
            let (held, ready): (Vec<_>, Vec<_>) = calls.into_iter().partition(is_late);
            let answered = std::mem::replace(&mut late, held).into_iter().chain(ready);
            Answers { answers: answered.rev().map(answer).collect() }
        });
        Ok(Response::new(answers.boxed()))
    }

    /// Answers nothing as long as more may come.
    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let entries = request.into_inner().try_filter(|_| ready(false));
        Ok(Response::new(entries.map_ok(|_| AppendAnswer::default()).boxed()))
    }

    /// As a node of an older version.
    async fn replicate(
        &self,
        _: Request<Streaming<AppendBatch>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        Err(Status::unimplemented("no such method on this node"))
    }

    /// Each checkpoint begins with this question.
    async fn kept(&self, _: Request<KeptRequest>) -> Result<Response<KeptAnswer>, Status> {
        let (now, most) = &mut self.0.lock().installs;
        *now += 1;
        *most = (*most).max(*now);
        Ok(Response::new(KeptAnswer::default()))
    }

    async fn install(
        &self,
        request: Request<Streaming<SnapshotPiece>>,
    ) -> Result<Response<SnapshotAnswer>, Status> {
        let mut pieces = request.into_inner();
        while pieces.message().await?.is_some() {}
        self.0.lock().installs.0 -= 1;
        let vote = Some(proto::raft::Vote::default());
        Ok(Response::new(SnapshotAnswer { vote }))
    }
}

fn liveness() -> ReplicaLiveness {
    ReplicaLiveness::new(crate::ElectionTimeout::default())
}

/// Has `speak` speak to a listener, and returns what that one has heard.
async fn hear(speak: impl AsyncFnOnce(Transport)) -> Heard {
    let (context, listener) = (Context::system(), Listener::default());
    let address = "127.0.0.1:0".parse().unwrap();
    let server = GrpcServer::bind(address, None, &context).await.unwrap();
    server.install(mount(axum::Router::new(), RaftServer::new(listener.clone())));
    let surroundings = Arc::<Surroundings>::default();
    surroundings.addresses.lock().insert(NODE, server.local_address().to_string());
    let dialer = Dialer::new(context.tasks.clone(), None);
    speak(Transport::new(CLUSTER, 1, surroundings, dialer)).await;
    server.drain(Duration::from_millis(100)).await;
    context.tasks.drain(SOON).await.unwrap();
    std::mem::take(&mut *listener.0.lock())
}

#[tokio::test]
async fn heartbeats_of_many_groups_go_out_in_one_message() {
    let heard = hear(async |transport| {
        let control = transport.to(NODE).unwrap().control();
        let ask = async |to| {
            let way = Way { to, ..Way::default() };
            control.ask(way, Question::Heartbeat(AppendRequest::default())).await
        };
        let answers = join_all((0..20).map(ask)).await;
        let own = |to: u64| Ok(Answer::Refusal(to.to_string()));
        assert_eq!(answers, (0..20).map(own).collect::<Vec<_>>(), "each has its own answer");
    });
    assert_eq!(heard.await.calls, [20]);
}

#[tokio::test]
async fn a_link_and_its_streams_are_closed_unless_it_was_used_or_is_held() {
    hear(async |transport| {
        let link = || Arc::downgrade(&transport.to(NODE).unwrap());
        let idle = link();
        transport.close_idle();
        transport.channel(NODE).unwrap();
        transport.close_idle();
        let held = idle.upgrade().expect("it was used in each interval");
        transport.close_idle();
        drop(held);
        assert_eq!(idle.strong_count(), 1);
        transport.close_idle();
        assert_eq!(idle.strong_count(), 0);

        let streaming = link();
        let control = transport.to(NODE).unwrap().control();
        control.ask(Way::default(), Question::Heartbeat(AppendRequest::default())).await.unwrap();
        let entries = transport.to(NODE).unwrap().shared_stream();
        transport.close_idle();
        transport.close_idle();
        assert_eq!((streaming.strong_count(), entries.is_closed()), (0, true));
    })
    .await;
}

#[tokio::test]
async fn a_vote_that_nobody_needs_does_not_say_how_long_elections_take() {
    hear(async |transport| {
        let network =
            Network::new(GroupId { partition: 0, replica: 1 }, transport.clone(), liveness());
        let vote =
            Vote { leader_id: LeaderId { term: ElectionTerm(1), node_id: 1 }, committed: false };
        let ask = async |to| {
            let request = VoteRequest::new(vote, None);
            let mut peer = network.peer(to, &Member { node: NODE }, false);
            peer.vote(request, RPCOption::new(SOON)).await.unwrap().vote_granted
        };
        let elected = async {
            assert!(ask(2).await);
            let took = transport.vote_times().longest();
            let control = transport.to(NODE).unwrap().control();
            control
                .ask(Way::default(), Question::Heartbeat(AppendRequest::default()))
                .await
                .unwrap();
            took
        };
        let (took, is_granted) = tokio::join!(elected, ask(LATE));
        assert!(is_granted && took > Duration::ZERO);
        assert_eq!(transport.vote_times().longest(), took);
    })
    .await;
}

#[tokio::test]
async fn a_call_ends_with_whoever_waits_for_its_answers_however_slow_the_follower_is() {
    hear(async |transport| {
        let group = GroupId { partition: 0, replica: 1 };
        let mut peer = Network::new(group, transport.clone(), liveness()).peer(
            2,
            &Member { node: NODE },
            false,
        );
        let leader_id = LeaderId { term: ElectionTerm(1), node_id: 1 };
        let request = move |index| {
            let payload = Payload::Normal(Command(vec![0; 3 << 20].into()));
            AppendEntriesRequest {
                vote: Vote { leader_id, committed: true },
                prev_log_id: None,
                entries: vec![Entry { log_id: LogId { leader_id, index }, payload }],
                leader_commit: None,
            }
        };
        let requests = Box::pin(stream::iter((0..3).map(request)).chain(stream::pending()));
        let answers = peer.stream_append(requests, RPCOption::new(SOON)).await.unwrap();
        let window = transport.to(NODE).unwrap().window.clone();
        let becomes = async |is_free| {
            while window.is_free() != is_free {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(SOON, becomes(false)).await.expect("entries are on their way");
        drop(answers);
        tokio::time::timeout(SOON, becomes(true)).await.expect("they are let go");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn answers_end_with_the_first_one_that_is_not_a_success() {
    let leader_id = LeaderId { term: ElectionTerm(2), node_id: 2 };
    let higher = openraft::raft::AppendError::HigherVote(Vote { leader_id, committed: true });
    for failure in [Ok(Err(higher)), Err(unreachable("refused"))] {
        let liveness = liveness();
        let answers = stream::iter([Ok(Ok(None)), failure]).chain(stream::pending());
        let count = until_failure(answers.boxed(), &liveness).count();
        assert_eq!(tokio::time::timeout(SOON, count).await, Ok(2));
    }
}

#[tokio::test]
async fn a_node_is_sent_no_more_checkpoints_at_a_time_than_it_takes() {
    let store: Arc<dyn StateStore> = Arc::new(MemoryState::default());
    let (checkpoints, _) = Checkpoints::open(store, 1, StateIds::from(2)).unwrap();
    let heard = hear(async |transport| {
        let send = async |partition| {
            let group = GroupId { partition, replica: 1 };
            let mut peer = Network::new(group, transport.clone(), liveness()).peer(
                2,
                &Member { node: NODE },
                false,
            );
            let vote =
                Vote { leader_id: LeaderId { term: ElectionTerm(1), node_id: 1 }, committed: true };
            let meta = snapshot::meta(&Applied::default());
            let snapshot = Snapshot { meta, snapshot: checkpoints.view() };
            peer.full_snapshot(vote, snapshot, pending(), RPCOption::new(SOON)).await.unwrap();
        };
        join_all((0..5).map(send)).await;
    });
    assert_eq!(heard.await.installs, (0, INSTALLS_MAX));
}
