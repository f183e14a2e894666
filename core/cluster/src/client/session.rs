//! The session in which a scraper or a ruler stays registered with a leader.
//!
//! The member sends a request at each interval, and the leader replies to it. The leader also forwards questions of other
//! members, and each answer travels in a request. A session ends when the leader is silent for too long. What requests and
//! replies mean is up to [`super::enlist`] and [`super::ruler_membership`].

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesUnordered, Stream, StreamExt};
use proto::questions::{Answer, Question};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::Status;

use super::questions::Answerer;

/// The most requests that wait for the connection.
const REQUESTS_MAX: usize = 8;

/// A role's side of a registration, which outlasts its sessions.
#[derive(Debug)]
pub(super) struct RoleEnd {
    pub(super) answerer: Answerer,
    leaving: watch::Sender<bool>,
}

/// The side of the task that runs the sessions. Dropping it lets [`RoleEnd::leave`] return. A leaving member does not look for
/// another leader, which notices its absence anyway.
pub(super) struct TaskEnd {
    answerer: Answerer,
    pub(super) leaving: watch::Receiver<bool>,
}

/// A stream of requests `Q` to one leader, and of its replies `R`.
pub(super) struct Session<Q, R> {
    connection: Connection<Q, R>,
    answerer: Answerer,
    answers: FuturesUnordered<BoxFuture<'static, Answer>>,
    silence_max: Duration,
    last_reply: Instant,
    last_request: Instant,
}

/// Both directions of a call.
pub(super) struct Connection<Q, R> {
    pub(super) requests: mpsc::Sender<Q>,
    pub(super) replies: BoxStream<'static, Result<R, Status>>,
}

/// Requests for a gRPC call. With a bare trait object, the compiler cannot prove that the call's future is `Send`.
pub(super) struct Requests<Q>(pub(super) BoxStream<'static, Q>);

/// What the member has to handle next.
pub(super) enum Event<R> {
    /// A reply that is not a question.
    Reply(R),
    /// A request is due, because an answer is ready or the interval has passed.
    Due(Option<Answer>),
}

/// The two sides of a new registration.
pub(super) fn ends() -> (RoleEnd, TaskEnd) {
    let ((sender, leaving), answerer) = (watch::channel(false), Answerer::default());
    (RoleEnd { answerer: answerer.clone(), leaving: sender }, TaskEnd { answerer, leaving })
}

/// The requests of a new call, which start with `first`.
pub(super) fn requests<Q: Send + 'static>(first: Q) -> (mpsc::Sender<Q>, BoxStream<'static, Q>) {
    let (sender, mut receiver) = mpsc::channel(REQUESTS_MAX);
    sender.try_send(first).expect("a new channel has room");
    (sender, stream::poll_fn(move |context| receiver.poll_recv(context)).boxed())
}

/// The error of a leader that does not reply in time.
pub(super) fn silent() -> Status {
    Status::deadline_exceeded("it is not responding")
}

impl RoleEnd {
    pub(super) fn is_leaving(&self) -> bool {
        *self.leaving.borrow()
    }

    /// Deregisters the member. Returns `false` if that takes longer than `limit`.
    pub(super) async fn leave(&self, limit: Duration) -> bool {
        self.leaving.send_replace(true);
        timeout(limit, self.leaving.closed()).await.is_ok()
    }
}

impl TaskEnd {
    pub(super) fn is_leaving(&self) -> bool {
        *self.leaving.borrow()
    }

    /// Starts a session, which fails if the leader is silent for `silence_max`.
    pub(super) fn session<Q, R>(
        &self,
        connection: Connection<Q, R>,
        silence_max: Duration,
    ) -> Session<Q, R> {
        let (answerer, answers, now) =
            (self.answerer.clone(), FuturesUnordered::new(), Instant::now());
        Session { connection, answerer, answers, silence_max, last_reply: now, last_request: now }
    }
}

impl<Q> Stream for Requests<Q> {
    type Item = Q;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Q>> {
        self.0.poll_next_unpin(context)
    }
}

impl<Q: Send, R: Send> Session<Q, R> {
    /// Waits for the next event, and answers the questions that `question` takes from replies. It is cancel safe.
    pub(super) async fn next(
        &mut self,
        interval: Duration,
        question: fn(&mut R) -> Option<Question>,
    ) -> Result<Event<R>, Status> {
        loop {
            let deadline = self.last_reply + self.silence_max;
            let mut reply = tokio::select! {
                reply = timeout_at(deadline, self.connection.replies.next()) => {
                    reply.ok().flatten().ok_or_else(silent)??
                }
                Some(answer) = self.answers.next() => return Ok(Event::Due(Some(answer))),
                () = sleep_until(self.last_request + interval) => return Ok(Event::Due(None)),
            };
            self.last_reply = Instant::now();
            match question(&mut reply) {
                Some(question) => self.answers.push(self.answerer.answer(question)),
                None => return Ok(Event::Reply(reply)),
            }
        }
    }

    /// Fails if too many requests are waiting.
    pub(super) fn send(&mut self, request: Q) -> Result<(), Status> {
        self.last_request = Instant::now();
        self.connection.requests.try_send(request).map_err(|_| silent())
    }
}
