//! This process among the rulers of a cluster: says that it is there, hears which units are its own, and answers what others
//! ask.
//!
//! ```text
//!  sent ────── answered ────────────────────────┐ fresh until 2 s after it was sent
//!     └─ heard by the leader ─────────────────────────────────┐ may lose its units 3 s after it was heard
//! ```
//!
//! So a ruler stops before anybody else begins, as long as clocks run at about the same speed.
//!
//! Each renewal also has the time by the ruler's clock, and the leader gives no units to a ruler whose clock is wrong. So a lease
//! is not fresh after the clock has been set, until the next renewal is answered.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use chassis::problems::ProblemHandle;
use chassis::{Context, jitter};
use futures::future::BoxFuture;
use model::failure::FailureCause;
use model::{Clock, Failure};
use parking_lot::Mutex;
use proto::questions::Answer;
use proto::records as pb;
use tokio::sync::watch;
use tonic::Status;
use tracing::{debug, warn};

use super::name_clash;
use super::records::{FRESH_TIME, RETRY_INTERVAL, RecordsClient, RecordsNode, SILENCE_MAX, lost};
use super::session::{self, Connection, Event, RoleEnd, TaskEnd, silent};
use crate::clock::{ClockProblem, ClockReading, ClockVerdict};
use crate::records::RulerLease;
use crate::wire::decode_units;

/// Between two renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// The same for a ruler without units. It renews at once when it gets some.
const IDLE_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a ruler that stops waits until others have its units.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Units with their terms.
type Units = BTreeMap<Arc<str>, u64>;

/// This process among the rulers, until it leaves.
#[derive(Debug)]
pub struct RulerMembership {
    name: Arc<str>,
    client: RecordsClient,
    clock: Arc<dyn Clock>,
    units: watch::Receiver<Arc<Units>>,
    renewed: Arc<Mutex<Option<Renewal>>>,
    end: RoleEnd,
}

/// The last renewal that the leader has answered.
#[derive(Debug, Clone, Copy)]
struct Renewal {
    sent: ClockReading,
    verdict: ClockVerdict,
}

/// The side of the process that speaks to the leader.
struct Member {
    name: Arc<str>,
    /// Tells this process from others of the same name.
    run: u64,
    client: RecordsClient,
    clock: Arc<dyn Clock>,
    is_unfit: Arc<AtomicBool>,
    units: watch::Sender<Arc<Units>>,
    renewed: Arc<Mutex<Option<Renewal>>>,
    end: TaskEnd,
    clash: ProblemHandle,
    wrong_clock: ClockProblem,
    /// It was said that another process has the name.
    is_warned: bool,
}

/// The renewals of one session.
#[derive(Default)]
struct Renewals {
    /// The number of the last request.
    number: u64,
    /// When those requests were sent that are not answered yet.
    sent: VecDeque<(u64, ClockReading)>,
    /// The newest list of units that came.
    known_list: u64,
}

impl RulerMembership {
    /// Has the ruler `name` of this process take part from now on: it should be ready to work. After a restart it mostly gets
    /// its units back by its name.
    #[must_use]
    pub fn start(name: &Arc<str>, client: &RecordsClient, context: &Context) -> Arc<Self> {
        let units = watch::Sender::default();
        let renewed = Arc::default();
        let (role_end, task_end) = session::ends();
        let membership = Self {
            name: Arc::clone(name),
            client: client.clone(),
            clock: Arc::clone(&context.clock),
            units: units.subscribe(),
            renewed: Arc::clone(&renewed),
            end: role_end,
        };
        let member = Member {
            name: Arc::clone(name),
            run: jitter::number(),
            client: client.clone(),
            clock: Arc::clone(&context.clock),
            is_unfit: Arc::clone(&context.is_unfit),
            units,
            renewed,
            end: task_end,
            clash: name_clash::handle(&context.problems),
            wrong_clock: ClockProblem::new(&context.problems),
            is_warned: false,
        };
        context.tasks.spawn_until_stopping("ruler-lease", member.run());
        Arc::new(membership)
    }

    /// Has `answer` answer what others ask from now on.
    pub fn answer_with(
        &self,
        answer: impl Fn(Bytes) -> BoxFuture<'static, Result<Bytes, Failure>> + Send + Sync + 'static,
    ) {
        self.end.answerer.answer_with(answer);
    }

    /// Gives the units to other rulers at once. The process should have ended what it had begun for them, and owns none from
    /// here on.
    pub async fn leave(&self) {
        if !self.end.leave(LEAVE_TIMEOUT).await {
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
        let Some(Renewal { sent, .. }) = *self.renewed.lock() else { return false };
        let now = ClockReading::of(&*self.clock);
        now.instant < sent.instant + FRESH_TIME
            && !now.was_set_since(sent)
            && !self.end.is_leaving()
    }

    fn clock(&self) -> ClockVerdict {
        self.renewed.lock().map_or(ClockVerdict::Unknown, |renewal| renewal.verdict)
    }

    async fn ask(&self, question: Bytes) -> Vec<(String, Result<Bytes, Failure>)> {
        self.client.ask_rulers(&self.name, question).await
    }
}

impl Member {
    async fn run(mut self) {
        loop {
            let released = self.take_part().await;
            if self.end.is_leaving() {
                self.units.send_replace(Arc::default());
                return;
            }
            if let Err(failure) = released {
                debug!(%failure, "failed to renew this ruler's lease");
                let is_clash = failure.is(FailureCause::RulerNameTaken)
                    && name_clash::report(&self.clash, &self.name);
                if is_clash && !std::mem::replace(&mut self.is_warned, true) {
                    warn!(reason = %failure, "this process evaluates no rules");
                }
            }
            jitter::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Renews the lease until the leader releases this ruler.
    async fn take_part(&mut self) -> Result<(), Failure> {
        let failed = |status: Status| lost(status.message());
        let beginning = tokio::time::timeout(SILENCE_MAX, self.begin()).await;
        let (connection, mut renewals) = beginning.map_err(|_| failed(silent()))??;
        self.clash.clear();
        let mut session = self.end.session(connection, SILENCE_MAX);
        loop {
            let is_idle = self.units.borrow().is_empty();
            let interval = if is_idle { IDLE_RENEWAL_INTERVAL } else { RENEWAL_INTERVAL };
            let answer = tokio::select! {
                event = session.next(interval, |reply| reply.question.take()) => {
                    match event.map_err(failed)? {
                        Event::Reply(reply) if reply.is_released => return Ok(()),
                        Event::Reply(reply) => match self.learn(reply, &mut renewals) {
                            // Others may be waiting for what this ruler has just lost.
                            true => None,
                            false => continue,
                        },
                        Event::Due(answer) => answer,
                    }
                }
                Ok(()) = self.end.leaving.changed() => {
                    self.units.send_replace(Arc::default());
                    None
                }
            };
            let request = self.renew(&mut renewals, answer);
            session.send(request).map_err(failed)?;
        }
    }

    async fn begin(
        &self,
    ) -> Result<(Connection<pb::LeaseRequest, pb::LeaseReply>, Renewals), Failure> {
        let call = |node: Arc<dyn RecordsNode>| {
            let mut renewals = Renewals::default();
            let first = self.renew(&mut renewals, None);
            async move {
                let (requests, stream) = session::requests(first);
                let replies = node.lease(stream).await?;
                Ok((Connection { requests, replies }, renewals))
            }
        };
        self.client.call(call).await
    }

    /// The next request of a session.
    fn renew(&self, renewals: &mut Renewals, answer: Option<Answer>) -> pb::LeaseRequest {
        let now = ClockReading::of(&*self.clock);
        renewals.number += 1;
        renewals.sent.push_back((renewals.number, now));
        pb::LeaseRequest {
            cluster: Bytes::new(),
            name: self.name.to_string(),
            run: self.run,
            number: renewals.number,
            known_list: renewals.known_list,
            leaves: self.end.is_leaving(),
            answer,
            clock_ms: Some(now.ms),
            is_unfit: self.is_unfit.load(Ordering::Relaxed),
            node: self.client.local_id(),
        }
    }

    /// Applies a reply. Returns whether it has a list of units.
    fn learn(&mut self, reply: pb::LeaseReply, renewals: &mut Renewals) -> bool {
        let verdict = reply.clock();
        let pb::LeaseReply { number, units, .. } = reply;
        let has_come = units.is_some();
        if let Some(list) = units {
            renewals.known_list = list.number;
            let units = if self.end.is_leaving() { Units::new() } else { decode_units(list) };
            if **self.units.borrow() != units {
                self.units.send_replace(Arc::new(units));
            }
        }
        // Only now: until here the ruler may have had units that belong to others.
        while let Some((_, sent)) = renewals.sent.pop_front_if(|(sent, _)| *sent <= number) {
            *self.renewed.lock() = Some(Renewal { sent, verdict });
            self.wrong_clock.note(verdict == ClockVerdict::Wrong);
        }
        has_come
    }
}

#[cfg(test)]
mod tests;
