//! Computes the ranges of one head on several threads, and hands their results to the head's worker in order.
//!
//! The worker computes a range itself if no other thread has begun it by its turn, and then needs no buffer for it. Other
//! threads work ahead, as far as the estimated size of their results allows. They never wait: one that finds no range
//! ends, and the worker starts another when there is room again. So a query that is not read holds only its workers.
//!
//! These threads have a low [`priority`]. All heads of a node that are computed in ranges get equal shares of its cores.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::{self, Scope};

use chassis::{blocking, priority};
use parking_lot::{Condvar, Mutex, MutexGuard};
use promql::op::OpError;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::job_rt::JobRt;
use super::panicked;

/// A range, and about how many bytes its result takes.
#[derive(Debug)]
pub(super) struct SizedRange<T> {
    pub(super) range: T,
    pub(super) bytes: usize,
}

/// A range whose turn has come.
#[derive(Debug)]
pub(super) enum Turn<T, R> {
    /// No thread has begun it.
    Pending(T),
    Computed(R),
}

/// The state that the threads of one head share.
struct SharedRanges<'a, T, R> {
    rt: &'a JobRt<'a>,
    compute: &'a (dyn Fn(T) -> Result<R, OpError> + Sync),
    queue: Mutex<RangeQueue<T, R>>,
    has_computed: Condvar,
}

struct RangeQueue<T, R> {
    pending: VecDeque<SizedRange<T>>,
    /// The number of the first pending range.
    next: usize,
    /// By number, the ranges that were computed ahead of their turn.
    computed: BTreeMap<usize, SizedRange<Result<R, OpError>>>,
    /// The bytes that further ranges may take ahead of their turn.
    bytes_left: usize,
    /// The threads, including the head's worker.
    threads: usize,
}

/// Shows `merge` each range with its number. Ranges may be computed ahead, with results of `ahead_bytes_max` together.
///
/// # Errors
/// The first one in the order of the ranges. Those that have not begun by then never do.
pub(super) fn run<T: Send, R: Send>(
    rt: &JobRt<'_>,
    ranges: Vec<SizedRange<T>>,
    ahead_bytes_max: usize,
    compute: &(dyn Fn(T) -> Result<R, OpError> + Sync),
    mut merge: impl FnMut(usize, Turn<T, R>) -> Result<(), OpError>,
) -> Result<(), OpError> {
    let count = ranges.len();
    let queue = Mutex::new(RangeQueue {
        pending: ranges.into(),
        next: 0,
        computed: BTreeMap::new(),
        bytes_left: ahead_bytes_max,
        threads: 1,
    });
    let shared = SharedRanges { rt, compute, queue, has_computed: Condvar::new() };
    rt.sharing_cores(|| {
        thread::scope(|scope| {
            let outcome = (0..count).try_for_each(|number| shared.turn(scope, number, &mut merge));
            shared.queue.lock().pending.clear();
            outcome
        })
    })
}

impl<T, R> RangeQueue<T, R> {
    /// The next range and its number, if there is room for its result.
    fn take_ahead(&mut self) -> Option<(usize, SizedRange<T>)> {
        self.bytes_left = self.bytes_left.checked_sub(self.pending.front()?.bytes)?;
        self.take()
    }

    fn take(&mut self) -> Option<(usize, SizedRange<T>)> {
        let range = self.pending.pop_front()?;
        self.next += 1;
        Some((self.next - 1, range))
    }

    /// How many of the next `count` ranges have room.
    fn with_room(&self, count: usize) -> usize {
        let rooms = self.pending.iter().take(count).scan(self.bytes_left, |left, range| {
            *left = left.checked_sub(range.bytes)?;
            Some(())
        });
        rooms.count()
    }
}

impl<T: Send, R: Send> SharedRanges<'_, T, R> {
    fn turn<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        number: usize,
        merge: &mut impl FnMut(usize, Turn<T, R>) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        let own =
            Some(self.queue.lock()).filter(|it| it.next == number).and_then(|mut it| it.take());
        self.start_threads(scope);
        if let Some((_, SizedRange { range, .. })) = own {
            return merge(number, Turn::Pending(range));
        }
        let SizedRange { range: result, bytes } = self.await_computed(number);
        merge(number, Turn::Computed(result?))?;
        self.queue.lock().bytes_left += bytes;
        Ok(())
    }

    /// The result of a range that some thread has begun. Computes later ones meanwhile.
    fn await_computed(&self, number: usize) -> SizedRange<Result<R, OpError>> {
        let mut queue = self.queue.lock();
        loop {
            if let Some(computed) = queue.computed.remove(&number) {
                return computed;
            }
            if let Some((later, range)) = queue.take_ahead() {
                MutexGuard::unlocked(&mut queue, || self.compute_ahead(later, range));
            } else {
                let started = Instant::now();
                self.has_computed.wait(&mut queue);
                self.rt.count_wait(started.elapsed());
            }
        }
    }

    fn compute_ahead(&self, number: usize, SizedRange { range, bytes }: SizedRange<T>) {
        let outcome = catch_unwind(AssertUnwindSafe(|| (self.compute)(range)));
        let result = outcome.unwrap_or_else(|_| Err(panicked().into()));
        let mut queue = self.queue.lock();
        if result.is_err() {
            queue.pending.clear();
        }
        queue.computed.insert(number, SizedRange { range: result, bytes });
        self.has_computed.notify_one();
    }

    /// Starts the threads that are missing from the head's share, as far as there are ranges and places for them.
    fn start_threads<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) {
        if blocking::is_in_turn() {
            return;
        }
        let queue = self.queue.lock();
        let missing = queue.with_room(self.rt.threads_max().saturating_sub(queue.threads));
        drop(queue);
        for place in (0..missing).map_while(|_| self.rt.pool().worker()) {
            let runtime = Handle::current();
            let work = move || {
                let _entered = runtime.enter();
                priority::lower();
                self.work_ahead();
                drop(place);
            };
            self.queue.lock().threads += 1;
            let builder = thread::Builder::new().name("varve-range".to_owned());
            // If the system has no thread left, the others do the work.
            if builder.spawn_scoped(scope, work).is_err() {
                self.queue.lock().threads -= 1;
                return;
            }
        }
    }

    /// Computes ranges until none has room, or the head has more threads than its share.
    fn work_ahead(&self) {
        let started = Instant::now();
        let mut queue = self.queue.lock();
        while queue.threads <= self.rt.threads_max()
            && let Some((number, range)) = queue.take_ahead()
        {
            MutexGuard::unlocked(&mut queue, || self.compute_ahead(number, range));
        }
        queue.threads -= 1;
        self.rt.count_other_thread(started.elapsed());
    }
}
