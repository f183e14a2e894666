//! Combines what the leaders on this node send to one other node into messages, and routes the answers back.
//!
//! A message waits for the entries that have been proposed and are not here yet ([`crate::batching`]). A session that misses
//! that deadline is not waited for again until it has sent something.
//!
//! The commit notice of a busy group causes no message. The group's next request replaces it, or it goes with the next message
//! of any group, or after [`NOTICE_HOLD`]. It is not acknowledged.
//!
//! Invariant: the requests of a session, notices included, are sent in order. Send windows bound the queue, because a session
//! that ends takes its requests out of it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::select;
use futures::{Stream, stream};
use parking_lot::Mutex;
use proto::raft::batched_answer::Outcome;
use proto::raft::{AppendBatch, AppendBatchAnswer, AppendRequest, BatchedAnswer, BatchedAppend};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};

use crate::batching::{GATHER_MAX, yield_while_growing};
use crate::message::BATCH_BYTES;
use crate::network::append::REQUESTS_MAX;

/// How long a commit notice waits for a message, and how closely a group's entries have to follow each other for that. A
/// follower applies the last entry of a burst this much later; the leader, which answers writes and reads, does not.
pub(super) const NOTICE_HOLD: Duration = Duration::from_millis(250);

/// What waits to be sent to one node.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    state: Mutex<State>,
    /// Wakes the one task that takes messages.
    changed: Notify,
}

/// One leader's requests to one follower. Dropping it ends the session on both nodes.
#[derive(Debug)]
pub(super) struct Session {
    outbox: Arc<Outbox>,
    number: u64,
    answers: mpsc::Receiver<Outcome>,
}

#[derive(Debug, Default)]
struct State {
    sessions: BTreeMap<u64, OpenSession>,
    last_session: u64,
    queue: VecDeque<Queued>,
    /// Sessions whose group has proposed an entry that is not in the queue yet.
    expected: BTreeSet<u64>,
    /// The latest commit notice of each session.
    notices: BTreeMap<u64, AppendRequest>,
    /// Sessions that have ended since the last message.
    ended: Vec<u64>,
    /// Since when `notices` or `ended` wait for a message.
    held_since: Option<Instant>,
    /// When to look at `held_since`. Messages leave it alone, so that a steady load sets a timer only once per hold.
    check_at: Option<Instant>,
    is_closed: bool,
}

#[derive(Debug)]
struct OpenSession {
    answers: mpsc::Sender<Outcome>,
    /// A message has waited for it in vain.
    is_late: bool,
}

#[derive(Debug)]
struct Queued {
    session: u64,
    request: AppendRequest,
    bytes: usize,
}

impl Outbox {
    /// A new session. If the outbox is closed, its answers end at once.
    pub(super) fn open_session(outbox: &Arc<Self>) -> Session {
        // An answer for each request in flight, and a refusal.
        let (sender, answers) = mpsc::channel(REQUESTS_MAX + 1);
        let mut state = outbox.state.lock();
        state.last_session += 1;
        let number = state.last_session;
        if !state.is_closed {
            state.sessions.insert(number, OpenSession { answers: sender, is_late: false });
        }
        Session { outbox: Arc::clone(outbox), number, answers }
    }

    /// Has the next message wait for an entry of `session`. `false` if that has ended.
    pub(super) fn expect_entry(&self, session: u64) -> bool {
        let mut state = self.state.lock();
        let Some(open) = state.sessions.get(&session) else { return false };
        if !open.is_late {
            state.expected.insert(session);
        }
        true
    }

    /// Keeps a commit notice for the next message.
    pub(super) fn hold_notice(&self, session: u64, notice: AppendRequest) {
        let mut state = self.state.lock();
        state.notices.insert(session, notice);
        self.hold(&mut state);
    }

    /// Passes each answer to its session.
    pub(super) fn deliver(&self, batch: AppendBatchAnswer) {
        let mut state = self.state.lock();
        for BatchedAnswer { session, outcome } in batch.answers {
            let Some(open) = state.sessions.get(&session) else { continue };
            // Skipping an answer would assign the later ones to the wrong requests.
            if outcome.is_none_or(|outcome| open.answers.try_send(outcome).is_err()) {
                state.sessions.remove(&session);
            }
        }
    }

    /// Ends all sessions and the messages.
    pub(super) fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
        self.changed.notify_one();
    }

    /// Whether nothing can be sent any more.
    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// The messages, until the outbox is closed. Must be called only once.
    pub(super) fn batches(self: Arc<Self>) -> impl Stream<Item = AppendBatch> + Send + 'static {
        let timer = Box::pin(sleep_until(Instant::now()));
        stream::unfold((self, timer), |(outbox, mut timer)| async move {
            outbox.await_due(timer.as_mut()).await;
            outbox.gather().await;
            let batch = outbox.state.lock().take()?;
            Some((batch, (outbox, timer)))
        })
    }

    fn hold(&self, state: &mut State) {
        let since = *state.held_since.get_or_insert_with(Instant::now);
        if state.check_at.is_none() {
            state.check_at = Some(since + NOTICE_HOLD);
            self.changed.notify_one();
        }
    }

    /// Waits until there is a reason for a message.
    async fn await_due(&self, mut timer: Pin<&mut Sleep>) {
        loop {
            let check_at = {
                let mut state = self.state.lock();
                if state.is_due(Instant::now()) {
                    return;
                }
                state.check_at
            };
            let Some(check_at) = check_at else {
                self.changed.notified().await;
                continue;
            };
            if timer.deadline() != check_at {
                timer.as_mut().reset(check_at);
            }
            select(pin!(self.changed.notified()), timer.as_mut()).await;
        }
    }

    /// Waits for the entries of other groups that are about to come.
    async fn gather(&self) {
        yield_while_growing(|| self.state.lock().queue.len()).await;
        let deadline = Instant::now() + GATHER_MAX;
        while self.state.lock().is_incomplete() {
            if timeout_at(deadline, self.changed.notified()).await.is_err() {
                self.state.lock().mark_late();
                return;
            }
        }
    }
}

impl Session {
    /// What identifies it on the stream.
    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    /// Queues a request, which replaces a commit notice that is still held.
    pub(super) fn send(&self, request: AppendRequest) {
        let (session, bytes) = (self.number, prost::Message::encoded_len(&request));
        let mut state = self.outbox.state.lock();
        let Some(open) = state.sessions.get_mut(&session) else { return };
        open.is_late = false;
        state.notices.remove(&session);
        let was_expected = !request.entries.is_empty() && state.expected.remove(&session);
        state.queue.push_back(Queued { session, request, bytes });
        if state.queue.len() == 1 || (was_expected && state.expected.is_empty()) {
            self.outbox.changed.notify_one();
        }
    }

    /// The answer to the oldest unanswered request; `None` if the stream has broken.
    pub(super) fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Option<Outcome>> {
        self.answers.poll_recv(context)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut state = self.outbox.state.lock();
        state.sessions.remove(&self.number);
        state.expected.remove(&self.number);
        state.notices.remove(&self.number);
        state.queue.retain(|queued| queued.session != self.number);
        state.ended.push(self.number);
        self.outbox.hold(&mut state);
    }
}

impl State {
    fn is_due(&mut self, now: Instant) -> bool {
        if self.check_at.is_some_and(|at| at <= now) {
            self.check_at = self.held_since.map(|since| since + NOTICE_HOLD);
        }
        self.is_closed || !self.queue.is_empty() || self.check_at.is_some_and(|at| at <= now)
    }

    /// Whether entries are about to come that the next message has room for.
    fn is_incomplete(&self) -> bool {
        !self.expected.is_empty()
            && self.queue.iter().map(|queued| queued.bytes).sum::<usize>() < BATCH_BYTES
    }

    fn mark_late(&mut self) {
        for session in mem::take(&mut self.expected) {
            self.sessions.entry(session).and_modify(|open| open.is_late = true);
        }
    }

    /// The next message: [`BATCH_BYTES`] of requests, or a single larger one. `None` once the outbox is closed.
    fn take(&mut self) -> Option<AppendBatch> {
        if self.is_closed {
            return None;
        }
        let mut bytes = 0;
        let fits = |queued: &&Queued| {
            let is_first = bytes == 0;
            bytes += queued.bytes;
            is_first || bytes <= BATCH_BYTES
        };
        let count = self.queue.iter().take_while(fits).count();
        let mut requests = Vec::with_capacity(count + self.notices.len());
        for Queued { session, request, .. } in self.queue.drain(..count) {
            requests.push(BatchedAppend { session, request: Some(request), is_notice: false });
        }
        // A notice that overtook entries of its session would be a conflict.
        let waiting: BTreeSet<u64> = self.queue.iter().map(|queued| queued.session).collect();
        for (session, notice) in mem::take(&mut self.notices) {
            if waiting.contains(&session) {
                self.notices.insert(session, notice);
            } else {
                requests.push(BatchedAppend { session, request: Some(notice), is_notice: true });
            }
        }
        if self.notices.is_empty() {
            self.held_since = None;
        }
        Some(AppendBatch { requests, ended: mem::take(&mut self.ended), ..AppendBatch::default() })
    }
}
