//! Both ends of the stream, joined in memory and with a paused clock. The tests count messages.

use std::time::Duration;

use futures::TryStreamExt;
use futures::stream::BoxStream;
use proto::raft::{AppendBatch, AppendRequest, BatchedAppend};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::inbox::{Appender, Arrivals, Messages};
use super::*;
use crate::batching::GATHER_MAX;
use crate::log_writer::ProposalCount;
use crate::metrics::LogMetrics;
use crate::network::append::REQUESTS_MAX;
use crate::term::ElectionTerm;
use crate::types::{Command, Entry, LeaderId, LogId, Payload, Vote};

const LEADER: LeaderId = LeaderId { term: ElectionTerm(1), node_id: 1 };
/// The partition whose follower neither takes nor answers requests.
const STUCK: u32 = 100;
/// The partition that has no follower.
const ABSENT: u32 = 101;
/// How long the other followers take to answer.
const SYNC: Duration = Duration::from_millis(5);

/// Two nodes.
struct Pair {
    stream: SharedStream,
    window: SendWindow,
    traffic: Arc<Mutex<Traffic>>,
    tasks: Tasks,
}

#[derive(Debug, Default)]
struct Traffic {
    /// Of each message, the requests that want an answer, and the notices.
    sent: Vec<(usize, usize)>,
    /// Of each message back, the answers.
    answered: Vec<usize>,
}

/// A group's leader. Like openraft, it polls its session in a task of its own.
struct Leader {
    requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
    answers: mpsc::Receiver<Result<u64, String>>,
    sessions: GroupSessions,
}

fn request(index: u64, bytes: Option<usize>) -> AppendEntriesRequest<TypeConfig> {
    let log_id = LogId { leader_id: LEADER, index };
    let entry = |bytes| Entry { log_id, payload: Payload::Normal(Command(vec![0; bytes].into())) };
    AppendEntriesRequest {
        vote: Vote { leader_id: LEADER, committed: true },
        prev_log_id: None,
        entries: bytes.map(entry).into_iter().collect(),
        leader_commit: None,
    }
}

fn followers() -> Appender {
    let answer = |request: AppendRequest| async move {
        sleep(SYNC).await;
        let last = request.entries.last().map(|last| last.index);
        Ok(message::put_appended(&Ok(last.map(|index| LogId { leader_id: LEADER, index }))))
    };
    Box::new(move |way, requests| match way.partition {
        STUCK => stream::pending().chain(requests).and_then(answer).boxed(),
        ABSENT => stream::iter([Err(Status::unavailable("not here"))]).boxed(),
        _ => requests.map_ok(answer).try_buffered(REQUESTS_MAX).boxed(),
    })
}

fn arrivals() -> Arrivals {
    let message_entries = LogMetrics::unregistered().message_entries;
    Arrivals { proposed: ProposalCount::default(), message_entries }
}

impl Pair {
    fn new() -> Self {
        let (tasks, traffic) = (Tasks::new(), Arc::<Mutex<Traffic>>::default());
        let stream = SharedStream { outbox: Arc::default(), accepted: watch::channel(None).1 };
        let (outbox, sent, answered) =
            (Arc::clone(&stream.outbox), Arc::clone(&traffic), Arc::clone(&traffic));
        let batches = Arc::clone(&outbox).batches().map(move |batch| {
            let notices = batch.requests.iter().filter(|request| request.is_notice).count();
            sent.lock().sent.push((batch.requests.len() - notices, notices));
            Ok(batch)
        });
        let mut answers = inbox::answers(batches.boxed(), followers(), arrivals());
        tasks.spawn("stream", async move {
            while let Some(Ok(batch)) = answers.next().await {
                answered.lock().answered.push(batch.answers.len());
                outbox.deliver(batch);
            }
        });
        Self { stream, window: SendWindow::new(), traffic, tasks }
    }

    fn leader(&self, partition: u32) -> Leader {
        let ((requests, mut input), (output, answers)) =
            (mpsc::channel(1_024), mpsc::channel(1_024));
        let (way, sessions) = (Way { partition, ..Way::default() }, GroupSessions::default());
        let input = stream::poll_fn(move |context| input.poll_recv(context));
        let session = self.stream.append(way, input, self.window.clone(), &sessions);
        let mut session: BoxStream<'static, Result<u64, String>> = Box::pin(
            session
                .map_ok(|answer| answer.unwrap().map_or(0, |last| last.index))
                .map_err(|error| error.to_string()),
        );
        self.tasks.spawn("leader", async move {
            while let Some(answer) = session.next().await {
                let has_failed = answer.is_err();
                if output.try_send(answer).is_err() || has_failed {
                    return;
                }
            }
        });
        Leader { requests, answers, sessions }
    }

    fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut *self.traffic.lock())
    }
}

impl Leader {
    fn propose(&self, index: u64) {
        self.sessions.expect_entry();
        self.requests.try_send(request(index, Some(10))).unwrap();
    }

    fn commit(&self) {
        self.requests.try_send(request(0, None)).unwrap();
    }

    async fn answer(&mut self) -> Result<u64, String> {
        self.answers.recv().await.unwrap()
    }
}

/// Has each of `leaders` replicate an entry, and then notify its follower of the commit.
async fn write(leaders: &mut [Leader], index: u64) {
    leaders.iter().for_each(|leader| leader.propose(index));
    for leader in &mut *leaders {
        // A notice that was not held is answered, too.
        while leader.answer().await.unwrap() != index {}
    }
    leaders.iter().for_each(Leader::commit);
    sleep(10 * SYNC).await;
}

#[tokio::test(start_paused = true)]
async fn under_a_steady_load_a_request_costs_one_message_and_one_acknowledgement() {
    let pair = Pair::new();
    let mut leaders: Vec<_> = (0..8).map(|partition| pair.leader(partition)).collect();
    write(&mut leaders, 1).await;
    assert_eq!(pair.take_traffic().sent, [(8, 0), (8, 0)], "a quiet group notifies at once");
    for index in 2..22 {
        write(&mut leaders, index).await;
    }
    let Traffic { sent, answered } = pair.take_traffic();
    assert_eq!((sent, answered), (vec![(8, 0); 20], vec![8; 20]));
    sleep(NOTICE_HOLD).await;
    let Traffic { sent, answered } = pair.take_traffic();
    assert_eq!((sent, answered), (vec![(0, 8)], vec![]), "the last notices go by themselves");
}

#[tokio::test(start_paused = true)]
async fn a_notice_goes_with_the_entries_of_another_group() {
    let pair = Pair::new();
    let mut leaders = [pair.leader(0), pair.leader(1)];
    for index in 1..=2 {
        write(&mut leaders[..1], index).await;
    }
    pair.take_traffic();
    leaders[1].propose(1);
    sleep(2 * NOTICE_HOLD).await;
    let Traffic { sent, answered } = pair.take_traffic();
    assert_eq!((sent, answered), (vec![(1, 1)], vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_message_waits_for_a_proposed_entry_but_only_once() {
    let pair = Pair::new();
    let (mut prompt, slow) = (pair.leader(0), pair.leader(1));
    slow.sessions.expect_entry();
    prompt.propose(1);
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    slow.propose(1);
    assert_eq!(prompt.answer().await, Ok(1));
    assert_eq!(pair.take_traffic().sent, [(2, 0)]);
    for (index, expected) in [(2, SYNC + GATHER_MAX), (3, SYNC)] {
        let start = Instant::now();
        slow.sessions.expect_entry();
        prompt.propose(index);
        assert_eq!(prompt.answer().await, Ok(index));
        assert_eq!(start.elapsed(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stuck_or_refused_group_delays_the_others_only_once() {
    let pair = Pair::new();
    let (mut healthy, stuck, mut absent) =
        (pair.leader(0), pair.leader(STUCK), pair.leader(ABSENT));
    absent.propose(1);
    assert!(absent.answer().await.unwrap_err().contains("not here"));
    let start = Instant::now();
    for index in 1..=200 {
        stuck.propose(index);
        healthy.propose(index);
        assert_eq!(healthy.answer().await, Ok(index));
    }
    assert_eq!(start.elapsed(), 200 * SYNC + GATHER_MAX);
    pair.take_traffic();
    (201..=1_000).for_each(|index| stuck.propose(index));
    sleep(NOTICE_HOLD).await;
    let sent = pair.take_traffic().sent.iter().map(|(requests, _)| requests).sum::<usize>();
    assert_eq!(sent, REQUESTS_MAX - 200, "its window is full");
    healthy.propose(201);
    assert_eq!(healthy.answer().await, Ok(201));
}

#[tokio::test(start_paused = true)]
async fn a_broken_stream_fails_every_session_and_frees_the_window() {
    let pair = Pair::new();
    let (mut stuck, mut idle) = (pair.leader(STUCK), pair.leader(0));
    stuck.propose(1);
    sleep(SYNC).await;
    assert!(!pair.window.is_free());
    pair.stream.outbox.close();
    for leader in [&mut stuck, &mut idle, &mut pair.leader(1)] {
        assert!(leader.answer().await.unwrap_err().contains("the connection was lost"));
    }
    assert!(pair.window.is_free());
}

#[tokio::test(start_paused = true)]
async fn a_notice_does_not_overtake_the_entries_of_its_session() {
    let outbox = Arc::<Outbox>::default();
    let (session, ended) = (Outbox::open_session(&outbox), Outbox::open_session(&outbox));
    let large = |index| message::put_append(Way::default(), &request(index, Some(700 << 10)));
    ended.send(large(9));
    (1..=2).for_each(|index| session.send(large(index)));
    outbox.hold_notice(session.number(), AppendRequest::default());
    drop(ended);
    let describe = |batch: AppendBatch| {
        let index = |batched: BatchedAppend| Some(batched.request?.entries.first()?.index);
        (batch.requests.into_iter().map(index).collect::<Vec<_>>(), batch.ended)
    };
    let sent: Vec<_> = outbox.batches().take(2).map(describe).collect().await;
    assert_eq!(sent, [(vec![Some(1)], vec![2]), (vec![Some(2), None], vec![])]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_ignores_its_window_is_refused() {
    let batched = |index| {
        let request = Some(message::put_append(Way::default(), &request(index, Some(10))));
        BatchedAppend { session: 1, request, is_notice: false }
    };
    let batch =
        AppendBatch { requests: (1..=1_000).map(batched).collect(), ..AppendBatch::default() };
    let batches: Messages<AppendBatch> = stream::iter([Ok(batch)]).chain(stream::pending()).boxed();
    let answers = inbox::answers(batches, followers(), arrivals());
    let answers: Vec<_> = answers.take_until(sleep(100 * SYNC)).try_collect().await.unwrap();
    let outcomes = answers.into_iter().flat_map(|batch| batch.answers);
    let is_refusal: Vec<_> =
        outcomes.map(|answer| matches!(answer.outcome, Some(Outcome::Refusal(_)))).collect();
    assert_eq!(is_refusal, [vec![false; 2 * REQUESTS_MAX], vec![true]].concat());
}
