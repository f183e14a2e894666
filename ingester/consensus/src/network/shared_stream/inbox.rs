//! The followers' end of the stream: passes each request to its replica, and combines the answers.
//!
//! The requests of one message share a sync, so their answers are ready at almost the same moment. The first one waits for the
//! others for at most [`GATHER_MAX`]. A session that misses that deadline is not waited for again until it has caught up.
//!
//! Invariant: reading never waits for a replica, since that would stop all groups. Leaders keep within their send windows; a
//! session that exceeds the limits here is refused.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;

use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, StreamExt};
use prometheus_client::metrics::histogram::Histogram;
use prost::Message;
use proto::raft::batched_answer::Outcome;
use proto::raft::{
    AppendAnswer, AppendBatch, AppendBatchAnswer, AppendRequest, BatchedAnswer, BatchedAppend, Way,
    append_answer,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::batching::GATHER_MAX;
use crate::log_writer::ProposalCount;
use crate::network::append::{NODE_BYTES_MAX, REQUESTS_MAX};

/// Bytes of requests that may wait for their replicas: a send window, and as much of sessions that have ended.
const QUEUED_BYTES_MAX: usize = 2 * NODE_BYTES_MAX as usize;
/// Sessions on one stream.
const SESSIONS_MAX: usize = 8_192;
/// Answers in one message.
const ANSWERS_MAX: usize = 4_096;

/// A stream of gRPC messages.
pub(crate) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// Passes requests to the replica that a way leads to, and returns one answer for each, in order.
pub(crate) type Appender =
    Box<dyn FnMut(Way, Messages<AppendRequest>) -> Messages<AppendAnswer> + Send>;

/// Where the entries of a message are announced before their replicas get them.
#[derive(Debug, Clone)]
pub(crate) struct Arrivals {
    /// Has the log writer wait for all of them.
    pub(crate) proposed: ProposalCount,
    /// How many each message has.
    pub(crate) message_entries: Histogram,
}

struct Inbox {
    batches: Messages<AppendBatch>,
    append: Appender,
    arrivals: Arrivals,
    /// `None` for one that has failed, until its leader ends it.
    sessions: BTreeMap<u64, Option<Session>>,
    answers: SelectAll<BoxStream<'static, (u64, Result<AppendAnswer, Status>)>>,
    room: Arc<Semaphore>,
    /// The number of the last message.
    received: u64,
    /// By message, how many answers are worth waiting for.
    awaited: BTreeMap<u64, usize>,
    /// The last message of which a request has been answered.
    answered: u64,
    /// The last message that has been waited for in vain.
    overdue: u64,
    ready: Vec<BatchedAnswer>,
}

struct Session {
    /// `None` once a request did not fit. Those before it are still answered.
    requests: Option<mpsc::Sender<(AppendRequest, OwnedSemaphorePermit)>>,
    unanswered: VecDeque<PendingAnswer>,
}

#[derive(Clone, Copy)]
struct PendingAnswer {
    message: u64,
    is_notice: bool,
    is_awaited: bool,
}

/// The answers to `batches`, whose requests go to `append`.
pub(crate) fn answers(
    batches: Messages<AppendBatch>,
    append: Appender,
    arrivals: Arrivals,
) -> Messages<AppendBatchAnswer> {
    let inbox = Inbox {
        batches,
        append,
        arrivals,
        sessions: BTreeMap::new(),
        answers: SelectAll::new(),
        room: Arc::new(Semaphore::new(QUEUED_BYTES_MAX)),
        received: 0,
        awaited: BTreeMap::new(),
        answered: 0,
        overdue: 0,
        ready: Vec::new(),
    };
    let answers = stream::try_unfold(inbox, |mut inbox| async move {
        let answers = inbox.next_answers().await?;
        Ok::<_, Status>(answers.map(|answers| (answers, inbox)))
    });
    answers.boxed()
}

impl Inbox {
    /// The next message of answers; `None` once the leaders' node has closed the stream.
    async fn next_answers(&mut self) -> Result<Option<AppendBatchAnswer>, Status> {
        while self.ready.is_empty() {
            if !self.step().await? {
                return Ok(None);
            }
        }
        self.take_finished();
        if self.is_incomplete() {
            // Usually the other replicas only have to run, which is cheaper than a timer.
            tokio::task::yield_now().await;
            self.take_finished();
        }
        let deadline = Instant::now() + GATHER_MAX;
        while self.is_incomplete() {
            match timeout_at(deadline, self.step()).await.ok().transpose()? {
                Some(true) => {}
                Some(false) => return Ok(None),
                None => {
                    self.overdue = self.answered;
                    self.awaited = self.awaited.split_off(&(self.overdue + 1));
                }
            }
        }
        Ok(Some(AppendBatchAnswer { answers: mem::take(&mut self.ready) }))
    }

    /// Handles one answer or one message. `false` at the end of the stream.
    async fn step(&mut self) -> Result<bool, Status> {
        tokio::select! {
            biased;
            Some((session, answer)) = self.answers.next() => self.note(session, answer),
            batch = self.batches.next() => {
                let Some(batch) = batch else { return Ok(false) };
                self.receive(batch?)?;
            }
        }
        Ok(true)
    }

    fn take_finished(&mut self) {
        while self.ready.len() < ANSWERS_MAX
            && let Some((session, answer)) = self.answers.next().now_or_never().flatten()
        {
            self.note(session, answer);
        }
    }

    /// Whether answers are about to come that belong with those that are ready.
    fn is_incomplete(&self) -> bool {
        self.ready.len() < ANSWERS_MAX && self.awaited.range(..=self.answered).next().is_some()
    }

    fn receive(&mut self, batch: AppendBatch) -> Result<(), Status> {
        self.received += 1;
        let requests = batch.requests.iter().filter_map(|batched| batched.request.as_ref());
        let entries = requests.map(|request| request.entries.len() as u64).sum::<u64>();
        self.arrivals.proposed.add_many(entries);
        self.arrivals.message_entries.observe(entries as f64);
        for session in batch.ended {
            let ended = self.sessions.remove(&session).flatten();
            self.forget(ended);
        }
        for BatchedAppend { session, request, is_notice } in batch.requests {
            self.enqueue(session, request.unwrap_or_default(), is_notice);
            if self.sessions.len().max(self.answers.len()) > SESSIONS_MAX {
                return Err(Status::unavailable(format!("more than {SESSIONS_MAX} sessions")));
            }
        }
        Ok(())
    }

    /// Queues a request for its replica. The first one opens the session.
    fn enqueue(&mut self, number: u64, request: AppendRequest, is_notice: bool) {
        let session = self.sessions.entry(number).or_insert_with(|| {
            let way = request.way.clone().unwrap_or_default();
            let (session, answers) = Session::open(way, &mut self.append);
            self.answers.push(answers.map(move |answer| (number, answer)).boxed());
            Some(session)
        });
        let Some(session) = session else { return };
        // Notices are outside the send window, and must not take the place of entries.
        if is_notice && session.unanswered.len() >= REQUESTS_MAX {
            return;
        }
        if session.try_send(request, &self.room).is_none() {
            session.requests = None;
            return;
        }
        let is_late =
            session.unanswered.front().is_some_and(|oldest| oldest.message <= self.overdue);
        let (message, is_awaited) = (self.received, !is_notice && !is_late);
        session.unanswered.push_back(PendingAnswer { message, is_notice, is_awaited });
        if is_awaited {
            *self.awaited.entry(message).or_default() += 1;
        }
    }

    /// Takes a replica's answer to the oldest request of its session.
    fn note(&mut self, number: u64, answer: Result<AppendAnswer, Status>) {
        let Some(slot) = self.sessions.get_mut(&number) else { return };
        let Some(session) = slot.as_mut() else { return };
        let pending = session.unanswered.pop_front();
        let outcome = answer.as_ref().ok().and_then(|answer| answer.outcome.as_ref());
        let is_match = matches!(outcome, Some(append_answer::Outcome::Matching(_)));
        let failed = slot.take_if(|_| !is_match);
        self.forget(failed);
        if let Some(pending) = pending {
            if pending.is_notice && is_match {
                return;
            }
            self.stop_awaiting(pending);
            self.answered = self.answered.max(pending.message);
        }
        let outcome = match answer {
            Ok(answer) => Outcome::Answer(answer),
            Err(status) => Outcome::Refusal(status.message().to_owned()),
        };
        self.ready.push(BatchedAnswer { session: number, outcome: Some(outcome) });
    }

    fn forget(&mut self, session: Option<Session>) {
        for pending in session.into_iter().flat_map(|session| session.unanswered) {
            self.stop_awaiting(pending);
        }
    }

    fn stop_awaiting(&mut self, pending: PendingAnswer) {
        if pending.is_awaited
            && let Entry::Occupied(mut count) = self.awaited.entry(pending.message)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

impl Session {
    /// A session with the replica that `way` leads to, and its answers. The last one is always an error.
    fn open(way: Way, append: &mut Appender) -> (Self, Messages<AppendAnswer>) {
        let (sender, mut queue) =
            mpsc::channel::<(AppendRequest, OwnedSemaphorePermit)>(2 * REQUESTS_MAX);
        let requests = stream::poll_fn(move |context| queue.poll_recv(context));
        let answers = append(way, requests.map(|(request, _room)| Ok(request)).boxed());
        let end =
            Status::unavailable("the replica has stopped, or too many entries are queued for it");
        let session = Self { requests: Some(sender), unanswered: VecDeque::new() };
        (session, answers.chain(stream::iter([Err(end)])).boxed())
    }

    /// `None` if there is no room, or the replica takes no more requests.
    fn try_send(&self, request: AppendRequest, room: &Arc<Semaphore>) -> Option<()> {
        let bytes = u32::try_from(request.encoded_len()).ok()?;
        let room = Arc::clone(room).try_acquire_many_owned(bytes).ok()?;
        self.requests.as_ref()?.try_send((request, room)).ok()
    }
}
