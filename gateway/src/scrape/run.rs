//! The loop: one task waits for the next instant of all targets; each scrape is a task for as long as it runs. A target
//! that hangs holds its task and its connection until its timeout, and nothing else.

use std::pin::pin;
use std::sync::Arc;

use model::TimestampMs;
use tokio::time::Instant;

use super::Shared;
use super::fetch::fetch;
use super::instants::{Action, Due};
use super::page::{PageError, Scrape};
use super::target::{Health, Target};

/// Asks all targets at their instants, until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut stopping = pin!(shared.context.tasks.stopping());
    loop {
        tokio::select! {
            () = &mut stopping => return,
            due = shared.instants.next(&*shared.context.clock) => begin(&shared, due),
        }
    }
}

fn begin(shared: &Arc<Shared>, due: Due) {
    let Due { at_ms, target, what } = due;
    if let Action::End { at_ms } = what {
        end(shared, target, at_ms);
        return;
    }
    // Instants that were missed are not made up.
    let at_ms = at_ms.max(target.grid.last_until(shared.context.clock.now_ms()));
    if !target.has(at_ms) {
        return;
    }
    if !shared.scrapes(&target, at_ms) {
        target.forget();
        shared.push_next(target, at_ms);
        return;
    }
    let (shared, tasks) = (Arc::clone(shared), shared.context.tasks.clone());
    tasks.spawn("scrape", async move {
        scrape(&shared, &target, at_ms).await;
        // The next instant may have come already; a target is never asked twice at a time.
        shared.push_next(target, at_ms);
    });
}

async fn scrape(shared: &Shared, target: &Target, at_ms: TimestampMs) {
    let (begun, begun_ms) = (Instant::now(), shared.context.clock.now_ms());
    shared.metrics.observe_late(begun_ms - at_ms);
    let mut lease = shared.room.lease(&target.job.slot_turn);
    let page = match target.job.over_limit() {
        Some(text) => Err(PageError::NoPage(text)),
        None => tokio::select! {
            page = fetch(target, &mut lease) => page,
            // The scrape has not failed: whoever takes the target over, or this node after its start, goes on.
            () = shared.context.tasks.stopping() => return,
        },
    };
    let scrape = Scrape {
        at_ms: target.grid.sample_time(at_ms, begun_ms),
        duration: begun.elapsed(),
        timeout: target.timeout,
        body_bytes_max: target.job.settings.request.body_bytes_max,
        page,
        loss: target.loss.clone(),
    };
    let Some(report) = target.store(&shared.pages, scrape).await else { return };
    let job = &target.job.settings;
    if let (Some(error), Some(file)) = (&report.error, &job.failure_log) {
        shared.failures.write(file, begun_ms, [&job.name, target.url(), error]);
    }
    // New families come with new series.
    let families = match report.added {
        0 => target.health().families,
        _ => target.metadata().await.len() as u64,
    };
    let (scraped_ms, duration) = (Some(begun_ms), begun.elapsed());
    let health = Health { scraped_ms, duration, error: report.error, families };
    if let Some(last_ms) = target.note(health) {
        shared.metrics.observe_interval(target.grid.interval_ms(), begun_ms - last_ms);
    }
}

/// Ends the series of a target that is gone, unless it has come back.
fn end(shared: &Arc<Shared>, target: Arc<Target>, at_ms: TimestampMs) {
    let (shared, tasks) = (Arc::clone(shared), shared.context.tasks.clone());
    tasks.spawn("scrape-end", async move {
        if let Some(memory) = target.take_memory().await {
            shared.pages.end(memory, at_ms).await;
        }
    });
}
