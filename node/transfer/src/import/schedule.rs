//! Shares the work of an import among threads: reading units, and finishing the days whose units are read.
//!
//! Days are started in order, and before any further unit. Reading is at most one unit for each thread ahead of the next day,
//! which limits the space in the work directory, also while the cluster is slow.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::Handle;

use super::error::ImportFailure;
use crate::source::InputError;

/// Each takes up to about 200 MB.
const THREADS_MAX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Job {
    Read(usize),
    Finish(usize),
}

#[derive(Debug, Default)]
struct JobQueue<'a> {
    /// The units of each day.
    needs: &'a [&'a [usize]],
    /// The units in the order in which days need them.
    order: Vec<usize>,
    /// For each day, how many of these may be started before it.
    limits: Vec<usize>,
    started_units: usize,
    started_days: usize,
    read: BTreeSet<usize>,
    error: Option<ImportFailure>,
}

/// What the threads share.
#[derive(Debug)]
struct Scheduler<'a> {
    queue: Mutex<JobQueue<'a>>,
    changed: Condvar,
    stop: AtomicBool,
}

/// Keeps other threads from waiting for one that has panicked.
struct PanicGuard<'a, 'b>(&'a Scheduler<'b>);

/// Calls `read` once for each unit in `needs`, and `finish` for each position of `needs` after its units. The first error
/// sets the flag that both get, and is returned.
pub(super) fn run(
    runtime: &Handle,
    needs: &[&[usize]],
    read: impl Fn(usize, &AtomicBool) -> Result<(), ImportFailure> + Sync,
    finish: impl Fn(usize, &AtomicBool) -> Result<(), ImportFailure> + Sync,
) -> Result<(), ImportFailure> {
    // At least two, since uploads wait. More than there are cores would only delay the first merge.
    let threads = thread::available_parallelism().map_or(1, usize::from).clamp(2, THREADS_MAX);
    let queue = Mutex::new(JobQueue::new(needs, threads));
    let scheduler = Scheduler { queue, changed: Condvar::new(), stop: AtomicBool::new(false) };
    let work = || {
        let _guard = PanicGuard(&scheduler);
        while let Some(job) = scheduler.next_job() {
            scheduler.end_job(match job {
                Job::Read(unit) => read(unit, &scheduler.stop).map(|()| Some(unit)),
                Job::Finish(day) => finish(day, &scheduler.stop).map(|()| None),
            });
        }
    };
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                // The machine may also run the old server, or a node.
                let _entered = runtime.enter();
                chassis::priority::run_low(work);
            });
        }
    });
    scheduler.queue.into_inner().error.map_or(Ok(()), Err)
}

impl Scheduler<'_> {
    fn next_job(&self) -> Option<Job> {
        let mut queue = self.queue.lock();
        while queue.error.is_none() && queue.started_days < queue.needs.len() {
            if let Some(job) = queue.start() {
                self.changed.notify_all();
                return Some(job);
            }
            self.changed.wait(&mut queue);
        }
        None
    }

    fn end_job(&self, read: Result<Option<usize>, ImportFailure>) {
        let mut queue = self.queue.lock();
        match read {
            Ok(unit) => queue.read.extend(unit),
            Err(error) => {
                queue.error.get_or_insert(error);
                self.stop.store(true, Ordering::Relaxed);
            }
        }
        self.changed.notify_all();
    }
}

impl Drop for PanicGuard<'_, '_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.end_job(Err(InputError::Stopped.into()));
        }
    }
}

impl<'a> JobQueue<'a> {
    fn new(needs: &'a [&'a [usize]], threads: usize) -> Self {
        let (mut queue, mut seen) = (Self { needs, ..Self::default() }, BTreeSet::new());
        for units in needs {
            queue.order.extend(units.iter().filter(|unit| seen.insert(**unit)));
            queue.limits.push(queue.order.len() + threads - 1);
        }
        queue
    }

    fn start(&mut self) -> Option<Job> {
        let day = self.started_days;
        if self.needs.get(day)?.iter().all(|unit| self.read.contains(unit)) {
            self.started_days += 1;
            return Some(Job::Finish(day));
        }
        let unit = self.order.get(self.started_units);
        let unit = *unit.filter(|_| self.started_units < self.limits[day])?;
        self.started_units += 1;
        Some(Job::Read(unit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_does_not_run_ahead_of_a_slow_unit() {
        let mut queue = JobQueue::new(&[&[7], &[7, 5], &[3], &[2], &[1]], 2);
        let mut after = |read: &[usize]| {
            queue.read.extend(read);
            std::iter::from_fn(|| queue.start()).collect::<Vec<_>>()
        };
        assert_eq!(after(&[]), [Job::Read(7), Job::Read(5)]);
        assert_eq!(after(&[5]), []);
        assert_eq!(after(&[7]), [Job::Finish(0), Job::Finish(1), Job::Read(3), Job::Read(2)]);
    }
}
