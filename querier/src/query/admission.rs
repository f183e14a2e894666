//! Admission: how many queries run, how many wait, and whose turn is next.
//!
//! Waiting tenants are served round-robin, and each tenant's queries in the order of their arrival. So a tenant that
//! sends a thousand queries at once delays its own, not those of others. Queries that ask the same several tenants have
//! a turn of their own:
//!
//! ```text
//!  arrival  a1 a2 a3 a4 b1 c1 b2        admitted  a1 b1 c1 a2 b2 a3 a4
//! ```
//!
//! When the queue is full, the tenant with the most waiting queries loses its last one to a tenant that would still
//! have fewer.
//!
//! Nobody can hold every slot. A tenant leaves some to others ([`slots`]). A query that reads the archive also needs one
//! of the archive's slots, which are half as many and have a queue of their own. It waits for that without holding an
//! ordinary slot, so a store that hangs delays no query of recent samples.

mod slots;

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Failure, FailureKind, Tenants};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::oneshot::{Receiver, Sender, channel};
use tokio::time::Instant;

use crate::config::Config;
use crate::metrics::QuerierMetrics;
use crate::query::limiter::timed_out;
use crate::query::waiting::WaitingMemory;
use slots::Slots;

/// Admits the queries of one querier. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Admission(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    queue: Mutex<WaitQueue>,
    queued_max: usize,
    /// What errors call the queue.
    name: &'static str,
    /// Admits queries to the archive, if that is limited.
    archive: Option<Admission>,
    /// `None` if waiting queries are not charged.
    memory: Option<WaitingMemory>,
    running: Gauge,
    queued: Gauge,
}

#[derive(Debug)]
struct WaitQueue {
    /// No waiting query may take one of those that are free.
    slots: Slots,
    /// The tenants with waiting queries; the first one that may take a slot is served next.
    tenants: VecDeque<TenantQueue>,
    /// Waiting queries of all tenants.
    queued: usize,
    /// How many of them the metric includes.
    reported: usize,
    /// The number of the next query that has to wait.
    next_number: u64,
}

/// The waiting queries of one tenant, or of the same several.
#[derive(Debug)]
struct TenantQueue {
    of: Tenants,
    /// Numbers ascend. A query is admitted by a message, and refused when its sender is dropped.
    waiting: VecDeque<(u64, Sender<()>)>,
}

/// A query may run for as long as it holds this.
#[derive(Debug)]
pub(crate) struct AdmissionPermit {
    admission: Admission,
    tenants: Tenants,
    /// The memory of its parameters, for the case that it waits again.
    held_bytes: usize,
    /// Its slot for reading the archive.
    archive: Option<Box<Self>>,
}

/// A waiting query. Dropped, it leaves the queue, and passes on a permit that it got in the meantime.
struct Waiter<'a> {
    admission: &'a Admission,
    tenants: &'a Tenants,
    number: u64,
    admitted: Receiver<()>,
}

impl Shared {
    fn new(slots: Slots, queued_max: usize, metrics: &QuerierMetrics) -> Self {
        let tenants = VecDeque::new();
        let queue =
            Mutex::new(WaitQueue { slots, tenants, queued: 0, reported: 0, next_number: 0 });
        let (running, queued) = (metrics.running.clone(), metrics.queued.clone());
        Self {
            queue,
            queued_max,
            name: "query queue",
            archive: None,
            memory: None,
            running,
            queued,
        }
    }

    /// Updates the metric of waiting queries, which the queues share.
    fn report(&self, queue: &mut WaitQueue) {
        self.queued.inc_by(gauge(queue.queued) - gauge(queue.reported));
        queue.reported = queue.queued;
    }
}

impl Admission {
    /// Any query may take any slot.
    pub(crate) fn new(running_max: usize, queued_max: usize, metrics: &QuerierMetrics) -> Self {
        Self(Arc::new(Shared::new(Slots::new(running_max, false), queued_max, metrics)))
    }

    /// Neither one tenant nor the queries of the archive may take every slot.
    pub(crate) fn for_users(
        config: &Config,
        memory: &WaitingMemory,
        metrics: &QuerierMetrics,
    ) -> Self {
        let queue = |count| Shared {
            memory: Some(memory.clone()),
            ..Shared::new(Slots::new(count, config.tenancy_enabled), config.queued_max, metrics)
        };
        let archive = Shared {
            name: "query queue of the archive",
            // Its queries are counted by their ordinary slots.
            running: Gauge::default(),
            ..queue((config.concurrency_max / 2).max(1))
        };
        let archive = Some(Self(Arc::new(archive)));
        Self(Arc::new(Shared { archive, ..queue(config.concurrency_max) }))
    }

    /// The slots that SQL queries need in addition to an ordinary one; `None` if SQL is turned off.
    pub(crate) fn for_sql(
        config: &Config,
        memory: &WaitingMemory,
        metrics: &QuerierMetrics,
    ) -> Option<Self> {
        let slots = Slots::new(config.sql_concurrency_max, config.tenancy_enabled);
        let shared = Shared {
            name: "SQL query queue",
            memory: Some(memory.clone()),
            // Its queries are counted by their ordinary slots.
            running: Gauge::default(),
            ..Shared::new(slots, config.queued_max, metrics)
        };
        (config.sql_concurrency_max > 0).then(|| Self(Arc::new(shared)))
    }

    /// As [`Admission::acquire_holding`], for a request without parameters.
    pub(crate) async fn acquire(
        &self,
        tenants: &Tenants,
        deadline: Instant,
    ) -> Result<AdmissionPermit, Failure> {
        self.acquire_holding(tenants, 0, deadline).await
    }

    /// Waits for a permit until `deadline`. After it none is given, even if one is free: a small query would be done
    /// before anything looked at the clock again. While the request waits, it is charged for parameters of `held_bytes`.
    ///
    /// # Errors
    /// When too many queries wait already, there is no memory for another one, or the deadline passes.
    pub(crate) async fn acquire_holding(
        &self,
        tenants: &Tenants,
        held_bytes: usize,
        deadline: Instant,
    ) -> Result<AdmissionPermit, Failure> {
        if let Some(mut waiter) = self.enter(tenants)? {
            let memory = self.0.memory.as_ref();
            let _charge = memory.map(|it| it.charge(tenants, held_bytes)).transpose()?;
            match tokio::time::timeout_at(deadline, &mut waiter.admitted).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(self.refused()),
                Err(_) => return Err(timed_out(self.0.name).failure),
            }
        }
        let permit = self.permit(tenants, held_bytes);
        if Instant::now() < deadline {
            Ok(permit)
        } else {
            Err(timed_out("query execution").failure)
        }
    }

    /// Whether any query waits for a permit.
    pub(crate) fn has_waiters(&self) -> bool {
        self.0.queue.lock().queued > 0
    }

    /// Takes a free permit, which is `None`, or joins the tenants' queue.
    fn enter<'a>(&'a self, tenants: &'a Tenants) -> Result<Option<Waiter<'a>>, Failure> {
        let mut queue = self.0.queue.lock();
        if queue.slots.try_take(tenants) {
            return Ok(None);
        }
        if queue.queued >= self.0.queued_max && !queue.make_room(tenants) {
            return Err(self.refused());
        }
        let (number, admitted) = queue.push(tenants);
        self.0.report(&mut queue);
        Ok(Some(Waiter { admission: self, tenants, number, admitted }))
    }

    fn permit(&self, tenants: &Tenants, held_bytes: usize) -> AdmissionPermit {
        self.0.running.inc();
        AdmissionPermit {
            admission: self.clone(),
            tenants: tenants.clone(),
            held_bytes,
            archive: None,
        }
    }

    /// Frees a slot of `tenants`, and admits the queries that may run now.
    fn pass_on(&self, tenants: &Tenants) {
        let mut queue = self.0.queue.lock();
        queue.slots.release(tenants);
        // A query that gives up leaves the queue, so the next one there is waiting. If it gives up right now, its
        // `Waiter` finds the message and passes the permit on.
        while let Some(next) = queue.pop() {
            let _ = next.send(());
        }
        self.0.report(&mut queue);
    }

    fn refused(&self) -> Failure {
        Failure::new(
            FailureKind::Unavailable,
            "err-varve-too-many-queries",
            format!(
                "{} queries are waiting in the {} already (--query.max-queued); please retry",
                self.0.queued_max, self.0.name
            ),
        )
    }
}

fn gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl WaitQueue {
    fn push(&mut self, tenants: &Tenants) -> (u64, Receiver<()>) {
        let (sender, receiver) = channel();
        let number = self.next_number;
        self.next_number += 1;
        self.queued += 1;
        match self.tenants.iter_mut().find(|queue| queue.of == *tenants) {
            Some(queue) => queue.waiting.push_back((number, sender)),
            None => {
                let (of, waiting) = (tenants.clone(), VecDeque::from([(number, sender)]));
                self.tenants.push_back(TenantQueue { of, waiting });
            }
        }
        (number, receiver)
    }

    /// The query that is admitted next, for which a slot is taken.
    fn pop(&mut self) -> Option<Sender<()>> {
        let at = self.tenants.iter().position(|queue| self.slots.try_take(&queue.of))?;
        let mut first = self.tenants.remove(at)?;
        let next = first.waiting.pop_front();
        if !first.waiting.is_empty() {
            self.tenants.push_back(first);
        }
        self.queued -= usize::from(next.is_some());
        next.map(|(_, sender)| sender)
    }

    /// Refuses the last query of the longest queue, if that of `tenants` stays shorter with one more. Returns whether
    /// it did.
    fn make_room(&mut self, tenants: &Tenants) -> bool {
        let own = self.tenants.iter().find(|queue| queue.of == *tenants);
        let own = own.map_or(0, |queue| queue.waiting.len());
        let longest = self.tenants.iter_mut().max_by_key(|queue| queue.waiting.len());
        let Some(longest) = longest.filter(|queue| queue.waiting.len() > own + 1) else {
            return false;
        };
        self.queued -= usize::from(longest.waiting.pop_back().is_some());
        true
    }

    /// Removes a query that gives up. Returns whether it was still waiting.
    fn remove(&mut self, number: u64) -> bool {
        for at in 0..self.tenants.len() {
            let waiting = &mut self.tenants[at].waiting;
            let Ok(index) = waiting.binary_search_by_key(&number, |(number, _)| *number) else {
                continue;
            };
            waiting.remove(index);
            if waiting.is_empty() {
                self.tenants.remove(at);
            }
            self.queued -= 1;
            return true;
        }
        false
    }
}

impl AdmissionPermit {
    /// The same with a slot for reading the archive. If it has to wait for that, it frees its own slot meanwhile.
    ///
    /// # Errors
    /// As [`Admission::acquire`].
    pub(crate) async fn for_archive(mut self, deadline: Instant) -> Result<Self, Failure> {
        let admission = self.admission.clone();
        let Some(archive) = &admission.0.archive else { return Ok(self) };
        let tenants = self.tenants.clone();
        let held_bytes = self.held_bytes;
        let is_free = archive.0.queue.lock().slots.try_take(&tenants);
        if is_free {
            self.archive = Some(Box::new(archive.permit(&tenants, held_bytes)));
            return Ok(self);
        }
        drop(self);
        let slot = archive.acquire_holding(&tenants, held_bytes, deadline).await?;
        let mut permit = admission.acquire_holding(&tenants, held_bytes, deadline).await?;
        permit.archive = Some(Box::new(slot));
        Ok(permit)
    }
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        drop(self.archive.take());
        self.admission.0.running.dec();
        self.admission.pass_on(&self.tenants);
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queue = self.admission.0.queue.lock();
        if queue.remove(self.number) {
            self.admission.0.report(&mut queue);
            return;
        }
        drop(queue);
        if self.admitted.try_recv().is_ok() {
            self.admission.pass_on(self.tenants);
        }
    }
}

#[cfg(test)]
mod tests;
