//! The steps of one server with one size.
//!
//! Costs count until background work has ended, but a restart is slowest in the middle of a load. So untimed scrapes follow
//! the queries, until the log is as long again as it has been, and only then the server is killed.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::process;
use testkit::query::QueryClient;

use super::checkpoints::{self, CHECKPOINT_BYTES, CHECKPOINTS, LOG_BYTES};
use super::figures::{Figure, Figures};
use super::rules::{self, RuleGroup};
use super::sender::{Sender, Timetable, Writes};
use super::workload::{FURTHER_SCRAPES_MAX, Profile, SCRAPES_PER_MINUTE, Workload};
use super::{queries, read_back};
use crate::blast::join;
use crate::counters::Counters;
use crate::report::Report;
use crate::runner::background::{self, CHECKPOINT_WAIT};
use crate::server::ServerProcess;

const RULE_FAILURES: [&str; 2] =
    ["varve_rule_evaluation_failures_total", "varve_rule_group_iterations_missed_total"];

/// The server is killed at this share of the longest log. The same length may not recur.
const KILL_LOG_SHARE: f64 = 0.9;
/// The time between two readings of the log's size at the maximum rate.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The timed load ends early when it is so far behind.
const DELAY_MAX: Duration = Duration::from_mins(5);

const PEER_FLAGS: [&str; 2] =
    ["-search.maxUniqueTimeseries=100000000", "-search.maxQueryDuration=10m"];
const QUERY_TIMEOUT: Duration = Duration::from_mins(11);

#[derive(Debug)]
pub(super) struct Trial<'a> {
    pub(super) figures: Figures,
    workload: &'a Workload,
    server: ServerProcess,
    client: QueryClient,
    sender: Sender<'a>,
    report: Report,
}

/// The totals of a process.
#[derive(Debug, Clone, Copy)]
struct Usage {
    cpu_s: f64,
    written_bytes: f64,
}

impl<'a> Trial<'a> {
    /// Starts the server on an empty directory below `parent`.
    pub(super) fn start(
        program: &Path,
        workload: &'a Workload,
        figures: Figures,
        parent: &Path,
    ) -> anyhow::Result<Self> {
        let folder = parent.join(figures.name());
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        let server = ServerProcess::new(figures.product, program.to_owned(), folder.clone())?;
        let server = launch(server.with_default_limits(), workload)?;
        let report = Report::default();
        report.tell(&format!(
            "{} gets {} series: {}, pid {}, data and log in {}",
            figures.product,
            figures.series,
            server.url,
            server.pid()?,
            folder.display()
        ))?;
        let client = QueryClient::with_timeout(&server.url, QUERY_TIMEOUT);
        let sender = Sender::new(workload, &server.url)?;
        Ok(Self { figures, workload, server, client, sender, report })
    }

    pub(super) fn create_series(&mut self) -> anyhow::Result<()> {
        let before = self.usage()?;
        self.sender.send_scrape(None, &AtomicBool::new(false))?;
        self.settle()?;
        let cpu_us = (self.usage()?.cpu_s - before.cpu_s) * 1e6;
        self.figures.set(Figure::CreationCpu, cpu_us / f64::from(self.workload.series()));
        Ok(())
    }

    /// Sends the timed scrapes, and measures their costs until background work has ended.
    pub(super) fn load(&mut self) -> anyhow::Result<()> {
        let profile = self.workload.profile;
        let counters = self.counters()?;
        let before = self.usage()?;
        let client = self.client.clone();
        let offset_ms = now_ms() - self.workload.interval_start_ms(self.sender.scrapes());
        let has_rules = profile.is_paced && !self.server.product.is_peer();
        let group = has_rules.then(|| RuleGroup::start(&client, profile.minute(), offset_ms));
        let group = group.transpose()?;
        self.send_timed_scrapes(counters.find(LOG_BYTES).is_some())?;
        if let Some(group) = group {
            let counters = self.counters()?;
            let failures = RULE_FAILURES.iter().map(|name| counters.sum(name)).sum();
            self.figures.set(Figure::RuleFailures, failures);
            group.suspend()?;
        }
        self.settle()?;
        let usage = self.usage()?.since(before);
        let samples = self.timed_samples();
        self.figures.set(Figure::WrittenBytes, usage.written_bytes / samples);
        self.figures.set(Figure::PeakMemory, self.peak_mb()?);
        let counters = self.counters()?.since(&counters);
        if let Some(checkpoints) = counters.find(CHECKPOINTS) {
            self.figures.set(Figure::Checkpoints, checkpoints);
            self.figures.set(Figure::CheckpointBytes, counters.sum(CHECKPOINT_BYTES) / samples);
        }
        let mut cpu_s = usage.cpu_s;
        if has_rules {
            self.figures.set(Figure::CpuWithRules, cpu_s * 1e6 / samples);
            let cost = rules::measure(&client, self.server.pid()?, self.workload, self.end_ms())?;
            self.figures.set(Figure::RuleResults, cost.evaluations);
            cpu_s -= cost.cpu_s;
        }
        self.figures.set(Figure::Cpu, cpu_s * 1e6 / samples);
        Ok(())
    }

    fn send_timed_scrapes(&mut self, has_log_metric: bool) -> anyhow::Result<()> {
        let profile = self.workload.profile;
        let own_before_s = process::cpu_seconds(std::process::id())?;
        let urls = [self.server.url.clone()];
        let start = Stopwatch::start();
        let is_stopped = AtomicBool::new(false);
        // Each reading costs the server CPU time.
        let interval = if profile.is_paced { profile.interval() / 3 } else { FAST_POLL_INTERVAL };
        let mut longest_log = 0.0_f64;
        let read_log = || {
            if has_log_metric {
                longest_log = longest_log.max(Counters::read(&urls)?.sum(LOG_BYTES));
            }
            Ok(())
        };
        let send = || self.send_and_report(start, &is_stopped);
        let writes = poll_during(send, interval, read_log, &is_stopped)?;
        let samples = self.timed_samples();
        let own_cpu_s = process::cpu_seconds(std::process::id())? - own_before_s;
        self.figures.set(Figure::SenderCpu, own_cpu_s * 1e9 / samples);
        self.figures.set(Figure::LongestWrite, writes.longest.as_secs_f64() * 1e3);
        self.figures.set(Figure::FailedWrites, writes.failed.into());
        if has_log_metric {
            self.figures.set(Figure::LongestLog, longest_log / 1e6);
        }
        if profile.is_paced {
            self.figures.set(Figure::LongestDelay, writes.longest_delay.as_secs_f64());
            let scrapes = self.sender.scrapes() - 1;
            self.figures.notes.push(describe_pace(profile, writes, scrapes, start.elapsed()));
        } else {
            self.figures.set(Figure::Rate, samples / start.seconds() / 1e3);
        }
        Ok(())
    }

    /// Sends the timed scrapes, and prints the costs of each minute's samples.
    fn send_and_report(
        &mut self,
        start: Stopwatch,
        is_stopped: &AtomicBool,
    ) -> anyhow::Result<Writes> {
        let profile = self.workload.profile;
        let timetable = profile.is_paced.then_some(Timetable { start, first_scrape: 1 });
        let minute_samples = f64::from(self.workload.series()) * f64::from(SCRAPES_PER_MINUTE);
        let mut all = Writes::default();
        let mut minute = Writes::default();
        let mut before = self.usage()?;
        for number in 1..=profile.scrapes {
            let writes = self.sender.send_scrape(timetable, is_stopped)?;
            all.add(writes);
            minute.add(writes);
            if writes.longest_delay > DELAY_MAX || is_stopped.load(Ordering::Relaxed) {
                break;
            }
            if number.is_multiple_of(SCRAPES_PER_MINUTE) {
                let now = self.usage()?;
                let usage = now.since(before);
                self.report.tell(&format!(
                    "scrape {number}: {:.2} µs and {:.1} bytes per sample, {:.0} MB at the peak, \
                     longest write {:.0?}, longest delay {:.0?}, {} failed",
                    usage.cpu_s * 1e6 / minute_samples,
                    usage.written_bytes / minute_samples,
                    self.peak_mb()?,
                    minute.longest,
                    minute.longest_delay,
                    minute.failed
                ))?;
                before = now;
                minute = Writes::default();
            }
        }
        Ok(all)
    }

    /// Waits for the checkpoints of the next minute, and until the server is idle.
    fn settle(&mut self) -> anyhow::Result<()> {
        self.report.tell("waiting for background work")?;
        self.sender.disconnect();
        if self.server.product.is_peer() {
            background::flush_victoria_metrics(&self.server.url)?;
        } else {
            let shortening = Profile::STANDARD.minute() - self.workload.profile.minute();
            pause(CHECKPOINT_WAIT - shortening);
        }
        self.await_idle()
    }

    pub(super) fn query(&mut self) -> anyhow::Result<()> {
        self.report.tell("querying")?;
        let start_ms = self.workload.range_ms().start;
        queries::measure(&self.client, start_ms, self.end_ms(), &mut self.figures);
        self.server.check_running()?;
        self.figures.set(Figure::PeakMemoryWithQueries, self.peak_mb()?);
        Ok(())
    }

    /// Sends further scrapes at the maximum rate, kills the server when it has the most to replay, and starts it again.
    pub(super) fn kill(&mut self) -> anyhow::Result<()> {
        self.report.tell("sending further scrapes until the kill")?;
        if let Some(longest_log_mb) = self.figures.get(Figure::LongestLog) {
            self.kill_at_log(KILL_LOG_SHARE * longest_log_mb)?;
        } else {
            for _ in 0..checkpoints::scrapes_until_due(self.workload) {
                self.sender.send_scrape(None, &AtomicBool::new(false))?;
            }
            self.server.kill()?;
        }
        self.figures.set(Figure::Ready, self.server.start()?.as_secs_f64());
        Ok(())
    }

    fn kill_at_log(&mut self, wanted_mb: f64) -> anyhow::Result<()> {
        let urls = [self.server.url.clone()];
        let is_killed = AtomicBool::new(false);
        let send = || {
            for _ in (0..FURTHER_SCRAPES_MAX).take_while(|_| !is_killed.load(Ordering::Relaxed)) {
                self.sender.send_scrape(None, &is_killed)?;
            }
            Ok(())
        };
        let kill_at_long_log = || {
            let log_mb = Counters::read(&urls)?.sum(LOG_BYTES) / 1e6;
            self.figures.set(Figure::LogAtKill, log_mb);
            if log_mb < wanted_mb {
                return Ok(());
            }
            is_killed.store(true, Ordering::Relaxed);
            self.server.kill()
        };
        poll_during(send, FAST_POLL_INTERVAL, kill_at_long_log, &is_killed)?;
        if !is_killed.load(Ordering::Relaxed) {
            self.figures.notes.push("**The kill has missed the longest log.**".to_owned());
            self.server.kill()?;
        }
        Ok(())
    }

    pub(super) fn read_back(&mut self) -> anyhow::Result<()> {
        self.report.tell("reading samples back")?;
        // The connections of the earlier client have ended with the server.
        let client = QueryClient::new(&self.server.url);
        let verdict = read_back::check(&client, self.server.product, self.workload, &self.sender)?;
        self.figures.set(Figure::CorrectSamples, verdict.correct.into());
        self.figures.set(Figure::LostSamples, verdict.lost.into());
        self.figures.set(Figure::WrongSamples, verdict.wrong.into());
        // VictoriaMetrics acknowledges samples before they are on disk.
        if !self.server.product.is_peer() {
            ensure!(verdict.lost == 0 && verdict.wrong == 0, "the samples differ: {verdict:?}");
        }
        let rule_results = self.figures.get(Figure::RuleResults);
        ensure!(rule_results.is_none_or(|results| results > 0.0), "no rule has had a result");
        Ok(())
    }

    /// Deletes the server's data. That of a failed trial stays.
    pub(super) fn finish(mut self) -> anyhow::Result<()> {
        self.server.kill()?;
        self.server.remove()
    }

    /// The number of samples since the creation of the series.
    fn timed_samples(&self) -> f64 {
        f64::from(self.workload.series()) * f64::from(self.sender.scrapes() - 1)
    }

    /// The end of the last scrape interval that was sent.
    fn end_ms(&self) -> i64 {
        self.workload.interval_start_ms(self.sender.scrapes())
    }

    fn await_idle(&self) -> anyhow::Result<()> {
        let pid = self.server.pid()?;
        background::await_idle(std::slice::from_ref(&self.server.url), || process::cpu_seconds(pid))
    }

    fn counters(&self) -> anyhow::Result<Counters> {
        Counters::read(std::slice::from_ref(&self.server.url))
    }

    fn peak_mb(&self) -> anyhow::Result<f64> {
        Ok(process::peak_memory_bytes(self.server.pid()?)? as f64 / 1e6)
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        let pid = self.server.pid()?;
        let path = format!("/proc/{pid}/io");
        let io = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
        let written = io.lines().find_map(|line| line.strip_prefix("wchar: "));
        let written_bytes = written.with_context(|| format!("{path} has no wchar"))?.parse()?;
        Ok(Usage { cpu_s: process::cpu_seconds(pid)?, written_bytes })
    }
}

impl Usage {
    fn since(self, before: Self) -> Self {
        Self {
            cpu_s: self.cpu_s - before.cpu_s,
            written_bytes: self.written_bytes - before.written_bytes,
        }
    }
}

fn launch(server: ServerProcess, workload: &Workload) -> anyhow::Result<ServerProcess> {
    let start = |server: ServerProcess, flags: &[&str]| {
        let mut server = server.with_arguments(flags);
        server.start().map(|_| server)
    };
    if server.product.is_peer() {
        return start(server, &PEER_FLAGS);
    }
    let interval_flag = checkpoints::interval_flag(workload.profile);
    let mut flags = Vec::from_iter(interval_flag.as_deref());
    let mut server = start(server, &flags)?;
    let counters = Counters::read(std::slice::from_ref(&server.url))?;
    let Some(log_flag) = checkpoints::log_flag(workload, counters.find(LOG_BYTES).is_some()) else {
        return Ok(server);
    };
    flags.push(&log_flag);
    server.stop()?;
    start(server, &flags)
}

/// A server keeps up if each request is acknowledged before the next one of its hosts is due.
fn describe_pace(profile: Profile, writes: Writes, scrapes: u32, elapsed: Duration) -> String {
    if writes.longest_delay <= profile.interval() {
        return "It keeps up.".to_owned();
    }
    format!(
        "**It falls behind** by up to {:.0} s, and ends {:.0} s late after {scrapes} of {} scrapes.",
        writes.longest_delay.as_secs_f64(),
        elapsed.saturating_sub(profile.interval() * scrapes).as_secs_f64(),
        profile.scrapes
    )
}

/// Calls `poll` after each `interval` while `send` runs, until `is_stopped`. Sets that if `poll` fails.
fn poll_during<T: Send>(
    send: impl FnOnce() -> anyhow::Result<T> + Send,
    interval: Duration,
    mut poll: impl FnMut() -> anyhow::Result<()>,
    is_stopped: &AtomicBool,
) -> anyhow::Result<T> {
    thread::scope(|scope| {
        let (running, ended) = mpsc::sync_channel::<()>(0);
        let sender = scope.spawn(move || {
            let _running = running;
            send()
        });
        while !is_stopped.load(Ordering::Relaxed)
            && ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout)
        {
            poll().inspect_err(|_| is_stopped.store(true, Ordering::Relaxed))?;
        }
        join(sender)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_falls_behind_when_a_request_is_a_whole_interval_late() {
        let describe = |delay_s: u64| {
            let writes =
                Writes { longest_delay: Duration::from_secs(delay_s), ..Writes::default() };
            describe_pace(Profile::STANDARD, writes, 100, Duration::from_secs(1_507))
        };
        assert_eq!(describe(15), "It keeps up.");
        assert_eq!(
            describe(16),
            "**It falls behind** by up to 16 s, and ends 7 s late after 100 of 140 scrapes."
        );
    }
}
