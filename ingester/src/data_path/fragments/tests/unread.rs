//! Fragments whose query does not read them yet.

use std::sync::atomic::{AtomicUsize, Ordering};

use chassis::blocking;
use cluster::client::FragmentStream;
use futures::future::join;
use promql::account::Account;
use promql::op::OperatorRuntime;
use promql::tile::TILE_CELLS;
use tokio::runtime::Builder;

use super::super::backlog::BYTES_MAX;
use super::*;

const SOON: Duration = Duration::from_secs(30);
const HEADS: usize = 4;
/// Tiles of each head: more than a whole fragment may be ahead.
const TILES: usize = 24;

/// A query that knows what it is charged.
#[derive(Debug, Default)]
struct Ledger(AtomicUsize);

impl Ledger {
    async fn await_bytes(&self, is_so: fn(usize) -> bool) {
        while !is_so(self.0.load(Ordering::Relaxed)) {
            tokio::task::yield_now().await;
        }
    }
}

impl OperatorRuntime for Ledger {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }
}

/// Heads of which each series is a tile of [`large`].
fn wide_heads() -> Vec<Arc<Head>> {
    let fill = |partition| {
        let mut rig = TestHead::new();
        let sample = |i| (load(partition, i), BASE_MS, 0_u64);
        rig.write_known(&(0..TILES).map(sample).collect::<Vec<_>>());
        rig.head
    };
    (0..HEADS).map(fill).collect()
}

fn large() -> Fragment {
    let grid = Grid { start_ms: BASE_MS, step_ms: 1, steps: TILE_CELLS };
    Fragment { grid, ..fragment(Window::Instant { lookback_ms: 300_000 }, None) }
}

/// Does `work` where so many threads may block.
fn with_threads(threads: usize, work: impl Future<Output = ()>) {
    let mut runtime = Builder::new_multi_thread();
    runtime.worker_threads(1).max_blocking_threads(threads).enable_time();
    runtime.build().unwrap().block_on(work);
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, work).await.expect("nothing goes on")
}

/// Reads as far as a query has to before it reads its other fragments.
async fn await_rosters(stream: &mut FragmentStream) {
    let mut rosters = 0;
    while rosters < HEADS {
        let message = stream.next().await.unwrap().unwrap();
        rosters += usize::from(matches!(message, FragmentMessage::Roster { .. }));
    }
}

/// Reads to the end. How many tiles there were, and what went wrong.
async fn finish(mut stream: FragmentStream) -> (usize, Option<Failure>) {
    let mut tiles = 0;
    while let Some(message) = stream.next().await {
        match message {
            Ok(message) => tiles += usize::from(matches!(message, FragmentMessage::Tile { .. })),
            Err(failure) => return (tiles, Some(failure)),
        }
    }
    (tiles, None)
}

#[test]
fn fragments_that_wait_for_others_leave_them_a_thread() {
    // One for each fragment, two for more workers, and one for a checkpoint.
    with_threads(5, async {
        let limits = QueryLimits { workers: HEADS, pool: WorkerPool::new(4), ..limits() };
        let start = || run(wide_heads(), large(), None, limits.clone());
        let (mut one, mut other) = (start(), start());
        soon(await_rosters(&mut one)).await;
        soon(await_rosters(&mut other)).await;
        soon(blocking::run(|| ())).await.unwrap();
        let (one, other) = soon(join(finish(one), finish(other))).await;
        assert_eq!((one.1, other.1), (None, None));
    });
}

#[test]
fn a_second_worker_starts_with_the_first_if_it_has_a_head_a_core_and_a_place() {
    let loaded = loaded_heads(41);
    for (heads, workers, places, expected) in
        [(4, 8, 2, 2), (1, 8, 2, 1), (4, 1, 2, 1), (4, 8, 0, 1)]
    {
        let pool = WorkerPool::new(2 * places);
        let limits = QueryLimits { workers, pool: pool.clone(), ..limits() };
        let heads: Vec<Arc<Head>> = loaded.iter().cycle().take(heads).cloned().collect();
        let job = Arc::new(Job::new(heads, by_worker(fragment(NEWEST, None)), None, limits));
        with_threads(1, async {
            // No worker runs while the only thread is held.
            let (hold, held) = std::sync::mpsc::channel::<()>();
            blocking::start(move || assert!(held.recv().is_err()));
            let (sender, mut messages) = channel(Semaphore::MAX_PERMITS);
            job.run_in_task(&sender).unwrap();
            assert_eq!(job.workers.load(Ordering::Relaxed), expected);
            drop((hold, sender));
            let mut ends = 0;
            while let Some(message) = soon(messages.recv()).await {
                ends += usize::from(matches!(message.unwrap(), FragmentMessage::End { .. }));
            }
            assert_eq!(ends, job.heads.len());
        });
        let free: Vec<_> = std::iter::from_fn(|| pool.worker()).collect();
        assert_eq!(free.len(), places);
    }
}

#[test]
fn a_worker_that_finds_no_place_to_wait_gives_up() {
    with_threads(1, async {
        let limits = QueryLimits { pool: WorkerPool::new(0), ..limits() };
        let stream = run(wide_heads(), large(), None, limits);
        // There is no other thread than the worker's.
        soon(blocking::run(|| ())).await.unwrap();
        let (tiles, failure) = finish(stream).await;
        assert!((1..HEADS * TILES).contains(&tiles), "{tiles}");
        let failure = failure.unwrap();
        let expected = (FailureKind::Unavailable, "err-varve-too-many-fragments");
        assert_eq!((failure.kind, failure.id), expected);
    });
}

#[tokio::test]
async fn a_query_pays_for_tiles_that_it_has_not_read() {
    let ledger = Arc::new(Ledger::default());
    let query: Arc<dyn OperatorRuntime> = Arc::<Ledger>::clone(&ledger);
    let fragment = Fragment { account: Account::of(query), ..large() };
    let stream = run(wide_heads(), fragment, None, limits());
    soon(ledger.await_bytes(|bytes| bytes >= BYTES_MAX)).await;
    assert_eq!(finish(stream).await, (HEADS * TILES, None));
    soon(ledger.await_bytes(|bytes| bytes == 0)).await;
}
