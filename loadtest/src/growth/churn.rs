//! Days of a fleet in which one series in a hundred is replaced each minute: what the node holds at the end of each.
//!
//! The days are in the past and are sent as fast as the node takes them. After each, the node gets the time to hand over what
//! it would have by then.

use std::collections::VecDeque;
use std::io::Write;

use model::Day;

use super::{REST, head};
use crate::backfill::Backfill;
use crate::clock::{now_ms, pause};
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::overview::Overview;
use crate::process;
use crate::query::QueryClient;
use crate::server::ServerProcess;
use crate::template::{Compression, RequestTemplate};
use crate::year::load::DAY_MS;

const DAYS: u32 = 6;
/// Series that begin and end together, and how many such groups are active.
const GROUP_SERIES: u32 = 1_000;
const GROUPS: u32 = 10;
/// A series has a sample a minute. After so many minutes, which one request has, a group is replaced.
const MINUTES: u32 = 100 / GROUPS;
const DAY_MINUTES: u32 = 24 * 60;

/// Sends the days to a new node, and prints a row for each.
pub(super) fn run(node: &ServerProcess, out: &mut impl Write) -> anyhow::Result<()> {
    head(&["day", "series so far", "series on the node", "at rest, MB", "µs a sample"], out)?;
    let start_ms = Day::of(now_ms()).end_ms() - i64::from(DAYS + 1) * DAY_MS;
    let cadence = Cadence { start_ms, step_ms: 60_000 };
    let (pid, mut sender) = (node.pid()?, Backfill::open(&node.url)?);
    let mut groups = (0..).map(group);
    let mut active: VecDeque<RequestTemplate> = groups.by_ref().take(GROUPS as usize - 1).collect();
    for day in 1..=DAYS {
        let cpu_s = process::cpu_seconds(pid)?;
        for minute in ((day - 1) * DAY_MINUTES..day * DAY_MINUTES).step_by(MINUTES as usize) {
            active.extend(groups.next());
            for request in &mut active {
                sender.deliver(request.at(cadence, minute)?)?;
            }
            active.pop_front();
        }
        // The day before this one is in the archive by now, and so the one before that leaves the node.
        if day > 2 {
            Overview::await_left(&node.url, start_ms + i64::from(day - 2) * DAY_MS)?;
        }
        pause(REST);
        let cpu_us = (process::cpu_seconds(pid)? - cpu_s) * 1e6
            / f64::from(GROUPS * GROUP_SERIES * DAY_MINUTES);
        let partitions = Overview::ask(&QueryClient::new(&node.url))?.partitions;
        let held: u64 = partitions.iter().map(|partition| partition.series).sum();
        let so_far = (day * DAY_MINUTES / MINUTES + GROUPS - 1) * GROUP_SERIES;
        let memory = process::memory_bytes(pid)? >> 20;
        writeln!(out, "| {day} | {so_far} | {held} | {memory} | {cpu_us:.2} |")?;
    }
    Ok(())
}

/// The request of a group: all series of a new host.
fn group(host: u32) -> RequestTemplate {
    let (series_per_host, shape) = (GROUP_SERIES, Shape::Scrapes);
    let fleet = Fleet { hosts: host + 1, series_per_host, run: "churn".to_owned(), shape };
    RequestTemplate::of_ticks(
        &fleet,
        host * GROUP_SERIES..fleet.n_series(),
        MINUTES,
        Compression::Patched,
    )
}
