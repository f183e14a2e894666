//! Which queries are admitted, and in which order.

use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use chassis::memory::ProcessMemory;
use futures::poll;

use super::*;
use crate::query::pool::QueryPool;

type Waiting<'a> = Pin<Box<dyn Future<Output = Result<AdmissionPermit, Failure>> + Send + 'a>>;

fn tenant(name: &str) -> Tenants {
    Tenants::parse(name).unwrap()
}

fn memory() -> WaitingMemory {
    let pool = QueryPool::new(1 << 30, false, ProcessMemory::default());
    WaitingMemory::new(&Config::default(), &pool)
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
                && let Poll::Ready(permit) = poll!(waiting)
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
    let admission = Admission::new(1, 10, &QuerierMetrics::default());
    let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
    let tenants = ["a", "a", "a", "b", "c", "b"].map(tenant);
    let waiting = line_up(&admission, &tenants).await;
    assert_eq!(order(first, waiting).await, [0, 3, 4, 1, 5, 2]);
    assert_eq!(admission.0.queue.lock().slots.free, 1);
}

#[tokio::test]
async fn queries_of_several_tenants_take_no_turn_of_one() {
    let admission = Admission::new(1, 10, &QuerierMetrics::default());
    let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
    let tenants = ["a|b", "b|a", "a|b", "a", "b"].map(tenant);
    let waiting = line_up(&admission, &tenants).await;
    assert_eq!(order(first, waiting).await, [0, 3, 4, 1, 2]);
}

#[tokio::test]
async fn a_full_queue_refuses() {
    let admission = Admission::new(1, 1, &QuerierMetrics::default());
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
    let metrics = &admission.0;
    assert_eq!((metrics.running.get(), metrics.queued.get()), (1, 0));
    drop(second);
    assert_eq!(metrics.running.get(), 0);
}

#[tokio::test]
async fn no_permit_is_given_after_the_deadline() {
    let admission = Admission::new(1, 1, &QuerierMetrics::default());
    let late = admission.acquire(&tenant("a"), Instant::now()).await.unwrap_err();
    assert_eq!(late.message, "query timed out in query execution");
    assert_eq!(admission.0.queue.lock().slots.free, 1);
}

#[tokio::test]
async fn the_longest_queue_makes_room() {
    let admission = Admission::new(1, 3, &QuerierMetrics::default());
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
    let admission = Admission::new(1, 10, &QuerierMetrics::default());
    let first = admission.acquire(&tenant("a"), soon()).await.unwrap();
    let tenants = ["a", "b", "c"].map(tenant);
    let mut waiting = line_up(&admission, &tenants).await;
    drop(waiting.remove(1));
    assert_eq!(admission.0.queued.get(), 2);
    // The next one is admitted already when it gives up.
    drop(first);
    drop(waiting.remove(0));
    let last = waiting.remove(0).await.unwrap();
    drop(last);
    let queue = admission.0.queue.lock();
    assert_eq!((queue.slots.free, queue.queued, queue.tenants.len()), (1, 0, 0));
}

fn for_users(concurrency_max: usize, tenancy_enabled: bool) -> Admission {
    let config = Config { concurrency_max, tenancy_enabled, ..Config::default() };
    Admission::for_users(&config, &memory(), &QuerierMetrics::default())
}

/// Takes permits for `name` until one has to be waited for.
async fn take_all(admission: &Admission, name: &str) -> Vec<AdmissionPermit> {
    let (tenants, mut permits) = (tenant(name), vec![]);
    while let Poll::Ready(permit) = poll!(Box::pin(admission.acquire(&tenants, soon()))) {
        permits.push(permit.unwrap());
    }
    permits
}

#[tokio::test]
async fn each_tenant_leaves_slots_for_the_next() {
    let admission = for_users(20, true);
    let mut held = vec![];
    for name in ["a", "a|x", "b", "c", "d", "e"] {
        held.push(take_all(&admission, name).await);
    }
    assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [15, 0, 3, 1, 1, 0]);
    drop(held);
    assert_eq!(take_all(&admission, "a").await.len(), 15);
    assert_eq!(take_all(&for_users(20, false), "a").await.len(), 20, "there is no other tenant");
}

#[tokio::test]
async fn a_tenant_at_its_share_goes_on_when_its_own_query_ends() {
    let admission = for_users(4, true);
    let mut held = take_all(&admission, "a").await;
    let tenants = [tenant("a")];
    let mut waiting = line_up(&admission, &tenants).await.remove(0);
    drop(admission.acquire(&tenant("b"), soon()).await.unwrap());
    assert!(poll!(&mut waiting).is_pending(), "the last slot stays free");
    drop(held.pop());
    assert!(matches!(poll!(&mut waiting), Poll::Ready(Ok(_))));
}

#[tokio::test]
async fn a_query_that_waits_for_the_archive_holds_no_slot() {
    let admission = for_users(4, false);
    let mut permits = take_all(&admission, "a").await.into_iter();
    let mut reading = vec![];
    for permit in permits.by_ref().take(2) {
        reading.push(permit.for_archive(soon()).await.unwrap());
    }
    let mut waiting: Vec<_> = permits.map(|permit| Box::pin(permit.for_archive(soon()))).collect();
    for waiting in &mut waiting {
        assert!(poll!(waiting).is_pending());
    }
    assert_eq!((admission.0.running.get(), admission.0.queued.get()), (2, 2));
    assert_eq!(take_all(&admission, "a").await.len(), 2);
    drop(reading);
    for waiting in waiting {
        drop(waiting.await.unwrap());
    }
    assert_eq!((admission.0.running.get(), admission.0.queued.get()), (0, 0));
}
