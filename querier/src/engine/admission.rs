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

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Failure, FailureKind, Tenants};
use parking_lot::Mutex;
use tokio::sync::oneshot::{Receiver, Sender, channel};
use tokio::time::Instant;

use crate::exec::limiter::timed_out;
use crate::metrics::QuerierMetrics;

/// Admits the queries of one querier. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Admission(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    queue: Mutex<WaitQueue>,
    queued_max: usize,
    metrics: Arc<QuerierMetrics>,
}

#[derive(Debug)]
struct WaitQueue {
    /// Permits that no query has. While any query waits, there is none.
    free: usize,
    /// The tenants with waiting queries; the first one is served next.
    tenants: VecDeque<TenantQueue>,
    /// Waiting queries of all tenants.
    queued: usize,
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
pub(crate) struct AdmissionPermit(Admission);

/// A waiting query. Dropped, it leaves the queue, and passes on a permit that it got in the meantime.
struct Waiter<'a> {
    admission: &'a Admission,
    number: u64,
    admitted: Receiver<()>,
}

impl Admission {
    pub(crate) fn new(running_max: usize, queued_max: usize, metrics: Arc<QuerierMetrics>) -> Self {
        let tenants = VecDeque::new();
        let queue = Mutex::new(WaitQueue { free: running_max, tenants, queued: 0, next_number: 0 });
        Self(Arc::new(Shared { queue, queued_max, metrics }))
    }

    /// Waits for a permit until `deadline`. After it none is given, even if one is free: a small query would be done
    /// before anything looked at the clock again.
    ///
    /// # Errors
    /// When too many queries wait already, or the deadline passes.
    pub(crate) async fn acquire(
        &self,
        tenants: &Tenants,
        deadline: Instant,
    ) -> Result<AdmissionPermit, Failure> {
        if let Some(mut waiter) = self.enter(tenants)? {
            match tokio::time::timeout_at(deadline, &mut waiter.admitted).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(self.refused()),
                Err(_) => return Err(timed_out("query queue").failure),
            }
        }
        let permit = self.permit();
        if Instant::now() < deadline {
            Ok(permit)
        } else {
            Err(timed_out("query execution").failure)
        }
    }

    /// Takes a free permit, which is `None`, or joins the tenants' queue.
    fn enter(&self, tenants: &Tenants) -> Result<Option<Waiter<'_>>, Failure> {
        let mut queue = self.0.queue.lock();
        if queue.free > 0 {
            queue.free -= 1;
            return Ok(None);
        }
        if queue.queued >= self.0.queued_max && !queue.make_room(tenants) {
            return Err(self.refused());
        }
        let (number, admitted) = queue.push(tenants);
        self.0.metrics.queued.set(gauge(queue.queued));
        Ok(Some(Waiter { admission: self, number, admitted }))
    }

    fn permit(&self) -> AdmissionPermit {
        self.0.metrics.running.inc();
        AdmissionPermit(self.clone())
    }

    /// Admits the next query with a permit that was given back.
    fn pass_on(&self) {
        let mut queue = self.0.queue.lock();
        // A query that gives up leaves the queue, so the next one there is waiting. If it gives up right now, its
        // `Waiter` finds the message and passes the permit on.
        match queue.pop() {
            Some(next) => drop(next.send(())),
            None => queue.free += 1,
        }
        self.0.metrics.queued.set(gauge(queue.queued));
    }

    fn refused(&self) -> Failure {
        Failure::new(
            FailureKind::Unavailable,
            "err-varve-too-many-queries",
            format!(
                "{} queries are waiting for a turn already (--query.max-queued); please retry",
                self.0.queued_max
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

    /// The query that is admitted next.
    fn pop(&mut self) -> Option<Sender<()>> {
        let mut first = self.tenants.pop_front()?;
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

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.0.0.metrics.running.dec();
        self.0.pass_on();
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queue = self.admission.0.queue.lock();
        if queue.remove(self.number) {
            self.admission.0.metrics.queued.set(gauge(queue.queued));
            return;
        }
        drop(queue);
        if self.admitted.try_recv().is_ok() {
            self.admission.pass_on();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::time::Duration;

    use futures::poll;

    use super::*;

    type Waiting<'a> = Pin<Box<dyn Future<Output = Result<AdmissionPermit, Failure>> + Send + 'a>>;

    fn tenant(name: &str) -> Tenants {
        Tenants::parse(name).unwrap()
    }

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    /// Lets queries of these tenants wait.
    async fn line_up<'a>(admission: &'a Admission, tenants: &'a [Tenants]) -> Vec<Waiting<'a>> {
        let mut all: Vec<Waiting<'a>> = vec![];
        for tenant in tenants {
            let mut waiting: Waiting<'a> = Box::pin(admission.acquire(tenant, soon()));
            assert!(poll!(&mut waiting).is_pending());
            all.push(waiting);
        }
        all
    }

    /// The order in which they are admitted, one after the other.
    async fn order(first: AdmissionPermit, mut waiting: Vec<Waiting<'_>>) -> Vec<usize> {
        let mut order = vec![];
        let mut running = Some(first);
        while running.take().is_some() {
            for (i, waiting) in waiting.iter_mut().enumerate() {
                if !order.contains(&i)
                    && let std::task::Poll::Ready(permit) = poll!(waiting)
                {
                    order.push(i);
                    assert!(running.replace(permit.unwrap()).is_none(), "one runs at a time");
                }
            }
        }
        order
    }

    #[tokio::test]
    async fn tenants_are_served_round_robin_and_each_in_order() {
        let admission = Admission::new(1, 10, Arc::default());
        let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
        let tenants = ["a", "a", "a", "b", "c", "b"].map(tenant);
        let waiting = line_up(&admission, &tenants).await;
        assert_eq!(order(first, waiting).await, [0, 3, 4, 1, 5, 2]);
        assert_eq!(admission.0.queue.lock().free, 1);
    }

    #[tokio::test]
    async fn queries_of_several_tenants_take_no_turn_of_one() {
        let admission = Admission::new(1, 10, Arc::default());
        let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
        let tenants = ["a|b", "b|a", "a|b", "a", "b"].map(tenant);
        let waiting = line_up(&admission, &tenants).await;
        assert_eq!(order(first, waiting).await, [0, 3, 4, 1, 2]);
    }

    #[tokio::test]
    async fn a_full_queue_refuses() {
        let admission = Admission::new(1, 1, Arc::default());
        let a = tenant("a");
        let first = admission.acquire(&a, soon()).await.unwrap();
        let mut second = Box::pin(admission.acquire(&a, soon()));
        assert!(poll!(&mut second).is_pending());
        let third = admission.acquire(&a, soon()).await.unwrap_err();
        assert_eq!(third.id, "err-varve-too-many-queries");
        drop(first);
        let second = second.await.unwrap();
        let late = admission.acquire(&a, Instant::now()).await.unwrap_err();
        assert_eq!(late.message, "query timed out in query queue");
        let metrics = &admission.0.metrics;
        assert_eq!((metrics.running.get(), metrics.queued.get()), (1, 0));
        drop(second);
        assert_eq!(metrics.running.get(), 0);
    }

    #[tokio::test]
    async fn no_permit_is_given_after_the_deadline() {
        let admission = Admission::new(1, 1, Arc::default());
        let late = admission.acquire(&tenant("a"), Instant::now()).await.unwrap_err();
        assert_eq!(late.message, "query timed out in query execution");
        assert_eq!(admission.0.queue.lock().free, 1);
    }

    #[tokio::test]
    async fn the_longest_queue_makes_room() {
        let admission = Admission::new(1, 3, Arc::default());
        let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
        let tenants = ["a", "a", "a", "b"].map(tenant);
        let mut waiting = line_up(&admission, &tenants).await;
        let last_of_a = waiting.remove(2).await.unwrap_err();
        assert_eq!(last_of_a.id, "err-varve-too-many-queries");
        let second_of_b = admission.acquire(&tenant("b"), soon()).await.unwrap_err();
        assert_eq!(second_of_b.id, "err-varve-too-many-queries", "its queue would be as long");
        assert_eq!(order(first, waiting).await, [0, 2, 1]);
    }

    #[tokio::test]
    async fn a_query_that_gives_up_keeps_no_permit() {
        let admission = Admission::new(1, 10, Arc::default());
        let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
        let tenants = ["a", "b", "c"].map(tenant);
        let mut waiting = line_up(&admission, &tenants).await;
        drop(waiting.remove(1));
        assert_eq!(admission.0.metrics.queued.get(), 2);
        // The next one is admitted already when it gives up.
        drop(first);
        drop(waiting.remove(0));
        let last = waiting.remove(0).await.unwrap();
        drop(last);
        let queue = admission.0.queue.lock();
        assert_eq!((queue.free, queue.queued, queue.tenants.len()), (1, 0, 0));
    }
}
