//! Loads that run beside each other, or beside something else.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use anyhow::Context;
use testkit::clock::{Stopwatch, pause};

use super::{Blast, BlastReport, RETRY_PAUSE};

/// Runs several loads side by side, each until it is sent or `stop` is set. One that fails ends the others.
///
/// # Errors
/// Those of [`Blast::run`].
pub fn run_all(loads: &[Blast], stop: &AtomicBool) -> anyhow::Result<Vec<BlastReport>> {
    thread::scope(|scope| {
        let senders: Vec<_> = loads.iter().map(|load| scope.spawn(|| load.run(stop))).collect();
        let reports: Vec<_> = senders.into_iter().map(join).collect();
        reports.into_iter().collect()
    })
}

/// What a thread has come to.
pub(crate) fn join<T>(thread: ScopedJoinHandle<'_, anyhow::Result<T>>) -> anyhow::Result<T> {
    thread.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?
}

/// Stops a run after `duration`, from a thread of its own scope.
///
/// # Errors
/// The run failed.
pub fn run_for(blast: &Blast, duration: Duration) -> anyhow::Result<BlastReport> {
    let stop = AtomicBool::new(false);
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let watch = Stopwatch::start();
            while watch.elapsed() < duration && !is_done.load(Ordering::Relaxed) {
                pause(RETRY_PAUSE);
            }
            stop.store(true, Ordering::Relaxed);
        });
        let report = blast.run(&stop);
        is_done.store(true, Ordering::Relaxed);
        report.context("send the load")
    })
}

/// Sends a load while `other` runs, and no longer.
pub(crate) fn run_beside<T>(
    blast: &Blast,
    other: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<(BlastReport, T)> {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let sender = scope.spawn(|| blast.run(&stop));
        let outcome = other();
        stop.store(true, Ordering::Relaxed);
        Ok((join(sender)?, outcome?))
    })
}
