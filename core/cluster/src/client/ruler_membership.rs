//! This process among the rulers of a cluster: says that it is there, hears which units are its own, and answers what others
//! ask.
//!
//! ```text
//!  sent ────── answered ────────────────────────┐ fresh until 2 s after it was sent
//!     └─ heard by the leader ─────────────────────────────────┐ may lose its units 3 s after it was heard
//! ```
//!
//! So a ruler stops before anybody else begins, as long as clocks run at about the same speed; what they show does not matter.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::{Context, jitter};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesUnordered, StreamExt};
use model::Failure;
use parking_lot::Mutex;
use proto::questions::Answer;
use proto::records as pb;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::Status;
use tracing::{debug, warn};

use super::questions::Answerer;
use super::records::{
    FRESH_TIME, NAME_TAKEN, RETRY_INTERVAL, RecordsClient, RecordsNode, SILENCE_MAX, lost,
};
use crate::records::{Records, RulerLease};
use crate::wire::decode_units;

/// Between two renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// The same for a ruler without units. It renews at once when it gets some.
const IDLE_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// Messages that wait for the connection. Each of them gets an answer first.
const REQUESTS_MAX: usize = 8;
/// How long a ruler that stops waits until others have its units.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// After a quick restart, the name still belongs to the process before. Only a clash that lasts is worth a word.
const CLASH_TIME: Duration = Duration::from_secs(8);

/// Units with their terms.
type Units = BTreeMap<Arc<str>, u64>;

/// This process among the rulers, until it leaves.
#[derive(Debug)]
pub struct RulerMembership {
    name: Arc<str>,
    client: RecordsClient,
    units: watch::Receiver<Arc<Units>>,
    fresh_until: Arc<Mutex<Option<Instant>>>,
    leaving: watch::Sender<bool>,
    has_left: watch::Receiver<bool>,
    answerer: Answerer,
}

/// The side of the process that speaks to the leader.
struct Member {
    name: Arc<str>,
    /// Tells this process from others of the same name.
    run: u64,
    client: RecordsClient,
    units: watch::Sender<Arc<Units>>,
    fresh_until: Arc<Mutex<Option<Instant>>>,
    leaving: watch::Receiver<bool>,
    has_left: watch::Sender<bool>,
    answerer: Answerer,
    /// It was said that another process has the name.
    is_warned: bool,
}

/// The conversation with one leader.
struct Session {
    requests: mpsc::Sender<pb::LeaseRequest>,
    replies: BoxStream<'static, Result<pb::LeaseReply, Status>>,
    /// The number of the last request.
    number: u64,
    /// When those requests were sent that are not answered yet.
    sent: VecDeque<(u64, Instant)>,
    /// The newest list of units that came.
    known_list: u64,
}

impl RulerMembership {
    /// Has the ruler `name` of this process take part from now on: it should be ready to work. After a restart it mostly gets
    /// its units back by its name.
    #[must_use]
    pub fn start(name: &Arc<str>, client: &RecordsClient, context: &Context) -> Arc<Self> {
        let (units, fresh_until) = (watch::Sender::default(), Arc::default());
        let (leaving, has_left) = (watch::Sender::new(false), watch::Sender::new(false));
        let answerer = Answerer::default();
        let membership = Self {
            name: Arc::clone(name),
            client: client.clone(),
            units: units.subscribe(),
            fresh_until: Arc::clone(&fresh_until),
            leaving: leaving.clone(),
            has_left: has_left.subscribe(),
            answerer: answerer.clone(),
        };
        let member = Member {
            name: Arc::clone(name),
            run: jitter::number(),
            client: client.clone(),
            units,
            fresh_until,
            leaving: leaving.subscribe(),
            has_left,
            answerer,
            is_warned: false,
        };
        let stopping = context.tasks.stopping();
        context.tasks.spawn("ruler-lease", async move {
            futures::future::select(std::pin::pin!(member.run()), std::pin::pin!(stopping)).await;
        });
        Arc::new(membership)
    }

    /// What reads, writes and follows the records.
    #[must_use]
    pub fn records(&self) -> Arc<dyn Records> {
        Arc::new(self.client.clone())
    }

    /// Has `answer` answer what others ask from now on.
    pub fn answer_with(
        &self,
        answer: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Failure>> + Send + Sync + 'static,
    ) {
        self.answerer.answer_with(answer);
    }

    /// Gives the units to other rulers at once. The process should have ended what it had begun for them, and owns none from
    /// here on.
    pub async fn leave(&self) {
        self.leaving.send_replace(true);
        let mut has_left = self.has_left.clone();
        if tokio::time::timeout(LEAVE_TIMEOUT, has_left.wait_for(|it| *it)).await.is_err() {
            warn!(
                "other rulers take over the rules of this one three seconds after it has stopped"
            );
        }
    }
}

#[async_trait]
impl RulerLease for RulerMembership {
    fn units(&self) -> watch::Receiver<Arc<Units>> {
        self.units.clone()
    }

    fn is_fresh(&self) -> bool {
        let is_fresh = self.fresh_until.lock().is_some_and(|until| Instant::now() < until);
        is_fresh && !*self.leaving.borrow()
    }

    async fn ask(&self, question: Bytes) -> Vec<(String, Result<Bytes, Failure>)> {
        self.client.ask_rulers(&self.name, question).await
    }
}

impl Member {
    async fn run(mut self) {
        let begun = Instant::now();
        loop {
            let released = self.take_part().await;
            // Whoever leaves does not look for another leader: it will miss this one.
            if *self.leaving.borrow() {
                self.units.send_replace(Arc::default());
                self.has_left.send_replace(true);
                return;
            }
            if let Err(failure) = released {
                debug!(%failure, "failed to renew this ruler's lease");
                let is_clash = failure.id == NAME_TAKEN && begun.elapsed() >= CLASH_TIME;
                if is_clash && !std::mem::replace(&mut self.is_warned, true) {
                    warn!(reason = %failure, "this process evaluates no rules");
                }
            }
            jitter::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Renews the lease until the leader has let this ruler go.
    async fn take_part(&mut self) -> Result<(), Failure> {
        let beginning = tokio::time::timeout(SILENCE_MAX, self.begin()).await;
        let mut session = beginning.unwrap_or_else(|_| Err(lost("it is not responding")))?;
        let (mut heard, mut said) = (Instant::now(), Instant::now());
        let mut answers = FuturesUnordered::new();
        loop {
            let is_idle = self.units.borrow().is_empty();
            let interval = if is_idle { IDLE_RENEWAL_INTERVAL } else { RENEWAL_INTERVAL };
            let answer = tokio::select! {
                reply = tokio::time::timeout_at(heard + SILENCE_MAX, session.replies.next()) => {
                    let reply = reply.ok().flatten().ok_or_else(|| lost("it stopped responding"))?;
                    let reply = reply.map_err(|status| lost(status.message()))?;
                    heard = Instant::now();
                    if let Some(question) = reply.question {
                        answers.push(self.answerer.answer(question));
                        continue;
                    }
                    if reply.is_released {
                        return Ok(());
                    }
                    if !self.learn(reply, &mut session) {
                        continue;
                    }
                    // Others may be waiting for what this ruler has just lost.
                    None
                }
                Some(answer) = answers.next() => Some(answer),
                Ok(()) = self.leaving.changed() => {
                    self.units.send_replace(Arc::default());
                    None
                }
                () = tokio::time::sleep_until(said + interval) => None,
            };
            said = Instant::now();
            session.number += 1;
            session.sent.push_back((session.number, said));
            let request = self.request(session.number, session.known_list, answer);
            session.requests.try_send(request).map_err(|_| lost("it is not responding"))?;
        }
    }

    async fn begin(&self) -> Result<Session, Failure> {
        let first = self.request(1, 0, None);
        let call = |node: Arc<dyn RecordsNode>| {
            let first = first.clone();
            async move {
                let (requests, receiver) = mpsc::channel(REQUESTS_MAX);
                let sent = VecDeque::from([(first.number, Instant::now())]);
                requests.try_send(first).expect("a new channel has room");
                let requested = stream::unfold(receiver, async |mut receiver| {
                    let request = receiver.recv().await?;
                    Some((request, receiver))
                });
                let replies = node.lease(requested.boxed()).await?;
                Ok(Session { requests, replies, number: 1, sent, known_list: 0 })
            }
        };
        self.client.call(call).await
    }

    fn request(&self, number: u64, known_list: u64, answer: Option<Answer>) -> pb::LeaseRequest {
        pb::LeaseRequest {
            cluster: Bytes::new(),
            name: self.name.to_string(),
            run: self.run,
            number,
            known_list,
            leaves: *self.leaving.borrow(),
            answer,
        }
    }

    /// Takes over what the leader says. Tells whether the units have come anew.
    fn learn(&mut self, reply: pb::LeaseReply, session: &mut Session) -> bool {
        let pb::LeaseReply { number, units, .. } = reply;
        let has_come = units.is_some();
        if let Some(list) = units {
            session.known_list = list.number;
            let units = if *self.leaving.borrow() { Units::new() } else { decode_units(list) };
            self.units.send_if_modified(|known| {
                let has_changed = **known != units;
                if has_changed {
                    *known = Arc::new(units);
                }
                has_changed
            });
        }
        // Only now: until here the ruler may have had units that belong to others.
        while let Some((_, sent)) = session.sent.pop_front_if(|(sent, _)| *sent <= number) {
            *self.fresh_until.lock() = Some(sent + FRESH_TIME);
        }
        has_come
    }
}

#[cfg(test)]
mod tests;
