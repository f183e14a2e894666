//! A fleet in which one series in a hundred is replaced each minute: what the node holds as hours and days go by.
//!
//! They are in the past and are sent as fast as the node takes them. After each day, the node gets the time to hand over what
//! it would have by then.

use std::collections::VecDeque;
use std::io::Write;
use std::thread;

use anyhow::anyhow;
use model::Day;
use testkit::clock::{now_ms, pause};
use testkit::process;

use super::{REST, head};
use crate::backfill::Backfill;
use crate::counters::Counters;
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::overview::Overview;
use crate::server::ServerProcess;
use crate::template::{Compression, RequestTemplate};
use crate::year::load::DAY_MS;

/// Series that begin and end together: those of a host.
const HOST_SERIES: u32 = 1_000;
/// In a round, a tenth of the hosts is replaced, and each of them sends one request.
const ROUND_MINUTES: u32 = 10;
/// Samples of a series in that request. Ended series cost the same however many they have had.
const ROUND_TICKS: u32 = 2;
const SENDERS: usize = 4;
/// The hours of the first day after which there is a row. Later ones have one each.
const FIRST_ROWS: [u32; 8] = [1, 2, 3, 4, 6, 9, 12, 18];

/// How large the fleet is, and for how long it runs.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct Churn {
    /// Active series with churn, in thousands.
    #[arg(long = "churn-series", default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..=20_000))]
    hosts: u32,
    /// Hours of churn.
    #[arg(long = "churn-hours", default_value_t = 72, value_parser = clap::value_parser!(u32).range(1..=240))]
    hours: u32,
}

impl Churn {
    /// The node's flag. Time runs faster here, and checkpoints go by the clock instead of the samples.
    pub(super) fn flag(self) -> String {
        format!("--ingester.checkpoint-interval-ms={}", self.hosts.max(1_000))
    }

    /// Sends the hours to a new node, and prints some rows.
    pub(super) fn run(self, node: &ServerProcess, out: &mut impl Write) -> anyhow::Result<()> {
        let columns =
            ["hours", "series so far", "in memory", "evicted", "at rest, MiB", "peak, MiB"];
        head(&columns, out)?;
        let start_ms = Day::of(now_ms()).end_ms() - i64::from(self.hours / 24 + 2) * DAY_MS;
        let cadence =
            Cadence { start_ms, step_ms: i64::from(ROUND_MINUTES / ROUND_TICKS) * 60_000 };
        let (replaced, rounds_an_hour) = (self.hosts * ROUND_MINUTES / 100, 60 / ROUND_MINUTES);
        let mut hosts = (0..).map(request);
        let mut active: VecDeque<_> =
            hosts.by_ref().take((self.hosts - replaced) as usize).collect();
        for hour in 1..=self.hours {
            for round in (hour - 1) * rounds_an_hour..hour * rounds_an_hour {
                active.extend(hosts.by_ref().take(replaced as usize));
                send(&node.url, active.make_contiguous(), cadence, round * ROUND_TICKS)?;
                active.drain(..replaced as usize);
            }
            // The day before this one is in the archive by now, and so the one before that leaves the node.
            if hour % 24 == 0 && hour > 48 {
                Overview::await_left(&node.url, start_ms + i64::from(hour / 24 - 2) * DAY_MS)?;
            }
            if hour % 24 == 0 || FIRST_ROWS.contains(&hour) {
                let so_far = (self.hosts + (hour * rounds_an_hour - 1) * replaced) * HOST_SERIES;
                writeln!(out, "| {hour} | {so_far} | {} |", held(node)?)?;
            }
        }
        Ok(())
    }
}

/// Sends each request once, with samples from `tick` on.
fn send(url: &str, all: &mut [RequestTemplate], cadence: Cadence, tick: u32) -> anyhow::Result<()> {
    let send_part = |part: &mut [RequestTemplate]| {
        let mut sender = Backfill::open(url)?;
        part.iter_mut().try_for_each(|request| sender.deliver(request.at(cadence, tick)?))
    };
    thread::scope(|scope| {
        let parts = all.chunks_mut(all.len().div_ceil(SENDERS));
        let senders: Vec<_> = parts.map(|part| scope.spawn(|| send_part(part))).collect();
        senders
            .into_iter()
            .try_for_each(|it| it.join().map_err(|_| anyhow!("a sender has panicked"))?)
    })
}

/// The cells of a row that tell what the node holds after a rest.
fn held(node: &ServerProcess) -> anyhow::Result<String> {
    pause(REST);
    let counters = Counters::read(std::slice::from_ref(&node.url))?;
    let [in_memory, evicted] =
        ["varve_ingester_series", "varve_ingester_evicted_series"].map(|name| counters.sum(name));
    let pid = node.pid()?;
    let (rest, peak) = (process::memory_bytes(pid)? >> 20, process::peak_memory_bytes(pid)? >> 20);
    Ok(format!("{in_memory} | {evicted} | {rest} | {peak}"))
}

/// The request of a new host.
fn request(host: u32) -> RequestTemplate {
    let (series_per_host, shape) = (HOST_SERIES, Shape::Scrapes);
    let fleet = Fleet { hosts: host + 1, series_per_host, run: "churn".to_owned(), shape };
    let series = host * HOST_SERIES..fleet.n_series();
    RequestTemplate::of_ticks(&fleet, series, ROUND_TICKS, Compression::Patched)
}
