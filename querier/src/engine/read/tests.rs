//! Pages of series that readers see otherwise than they are stored.

use std::thread::{self, ThreadId};

use chassis::memory::ProcessMemory;
use model::clock::ManualClock;
use model::{TenantId, TimeRange};
use parking_lot::Mutex;

use super::*;
use crate::Config;
use crate::storage::archive::ArchiveClient;
use crate::testing::{MemoryIngesters, labels};

/// Series `m{i="…"}`, which are stored in the order of their numbers.
fn engine(series: usize) -> QueryEngine {
    let one = |i| (labels(&[("__name__", "m"), ("i", &format!("{i:05}"))]), vec![(0, 1.0)]);
    let ingesters = Arc::new(MemoryIngesters::new(2, (0..series).map(one)));
    let client = ArchiveClient::of_partitions(ingesters);
    let (memory, clock) = (ProcessMemory::default(), Arc::new(ManualClock::new(0)));
    QueryEngine::new(&Config::default(), client, memory, clock, Arc::default()).unwrap()
}

fn anonymous() -> Tenants {
    TenantId::anonymous().into()
}

fn everything() -> StoredSelection {
    let range = TimeRange::new(0, 1);
    StoredSelection { tenants: anonymous(), matchers: vec![], range }
}

fn number(labels: &Labels) -> usize {
    labels.get("i").unwrap().parse().unwrap()
}

/// Shows each series with the number that `show` gives it, if any. Of each page, how many queries it took, and what it has.
async fn read(series: usize, show: fn(usize) -> Option<usize>) -> Vec<(u64, Vec<usize>)> {
    let (engine, tenants) = (&engine(series), anonymous());
    let queries = || engine.shared.metrics.fragments.get();
    let shown = move |stored: &Labels| {
        let i = show(number(stored))?;
        Some(labels(&[("__name__", "m"), ("i", &format!("{i:05}"))]))
    };
    let read = engine.as_query(&tenants, |budget| async move {
        let pages =
            engine.pages(everything(), move |stored| shown(stored).map(Cow::Owned), &budget);
        let (mut pages, mut read, mut before) = (pages.await?, vec![], queries());
        while let Some(runs) = pages.next(engine, Arc::clone(&budget)).await? {
            let rows = runs.iter().flat_map(|rows| (0..rows.len()).map(move |i| rows.labels(i)));
            let mut page: Vec<usize> = rows.filter_map(shown).map(|it| number(&it)).collect();
            page.sort_unstable();
            read.push((queries() - before, page));
            before = queries();
        }
        Ok(read)
    });
    read.await.unwrap()
}

#[tokio::test]
async fn series_that_a_reader_does_not_see_cost_no_query_of_their_own() {
    let pages = read(400, |i| i.is_multiple_of(2).then_some(i)).await;
    assert!(pages.iter().all(|(queries, _)| *queries == 1), "{pages:?}");
    let read: Vec<usize> = pages.into_iter().flat_map(|(_, page)| page).collect();
    assert_eq!(read, (0..400).step_by(2).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_page_takes_few_queries_whatever_order_its_series_are_shown_in() {
    // Neighbours come to lie far apart.
    let pages = read(401, |i| Some(i * 20 % 401)).await;
    let most = pages.iter().map(|(queries, _)| *queries).max();
    assert!(most <= Some(PAGE_RUNS_MAX as u64), "{pages:?}");
    let read: Vec<usize> = pages.into_iter().flat_map(|(_, page)| page).collect();
    assert_eq!(read, (0..401).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_page_with_rollups_omits_series_that_are_newer_than_the_list() {
    let (earlier, later, tenants) = (&engine(1), &engine(2), anonymous());
    let page = later.as_query(&tenants, |limiter| async move {
        let pages = earlier.pages(everything(), |labels| Some(Cow::Borrowed(labels)), &limiter);
        let mut pages = pages.await?;
        Box::pin(pages.next_with_rollups(later, &limiter, everything().range, 0)).await
    });
    assert_eq!(page.await.unwrap().series.keys().map(number).collect::<Vec<_>>(), [0]);
}

/// Where the labels of so many series are put in order.
async fn thread_of(series: usize) -> ThreadId {
    let (engine, tenants) = (&engine(series), anonymous());
    let seen = Arc::new(Mutex::new(None));
    let sees = Arc::clone(&seen);
    let pages = engine.as_query(&tenants, |budget| async move {
        let pages = engine.pages(
            everything(),
            move |labels| {
                *sees.lock() = Some(thread::current().id());
                Some(Cow::Borrowed(labels))
            },
            &budget,
        );
        pages.await
    });
    pages.await.unwrap();
    let thread = seen.lock().take();
    thread.expect("there are series")
}

#[tokio::test]
async fn a_long_list_of_series_is_put_in_order_on_a_thread_of_its_own() {
    let here = thread::current().id();
    assert_eq!(thread_of(LIGHT_SERIES_MAX).await, here);
    assert_ne!(thread_of(LIGHT_SERIES_MAX + 1).await, here);
}
