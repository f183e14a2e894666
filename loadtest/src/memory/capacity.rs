//! Ordinary series that fill a node: the guards must admit them, and the node must start with less memory.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{now_ms, pause};
use testkit::query::QueryClient;

use super::site::{Setup, Site};
use crate::blast::Blast;
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::verify::verify;

/// The peak of 0.5.0 in `bench growth`, without series and for each host of a thousand.
const BASE_KIB: u64 = 125 << 10;
const HOST_KIB: u64 = 548;
/// A load that 0.5.0 holds in this share of the memory must be admitted.
const ORDINARY_PERCENT: u64 = 69;
/// As in `bench growth`.
const ORDINARY_TICKS: u32 = 125;
const ORDINARY_STEP_MS: i64 = 15_000;

/// With their open chunks, the series of so many hosts need more than a GiB.
const NOISY_HOSTS_PER_GIB: u64 = 1_100;
/// Chunks are sealed after 120 samples, and at the end of a window.
const NOISY_TICKS: u32 = 115;
const NOISY_STEP_MS: i64 = 1_000;
const WINDOW_MS: i64 = 7_200_000;
/// The hosts whose samples are compared, and not only counted.
const COMPARED_HOSTS: u32 = 5;
/// A node reads its limit every five seconds.
const RESIZE_DELAY: Duration = Duration::from_secs(8);
const TIMEOUT: Duration = Duration::from_secs(300);

/// Sends the load of `bench growth`, none of which may be refused. Returns the number of series.
pub(super) fn fill_with_ordinary_series(site: &mut Site, setup: Setup) -> anyhow::Result<u32> {
    let used_kib = (setup.smallest_mib() << 10) * ORDINARY_PERCENT / 100;
    let hosts = u32::try_from((used_kib - BASE_KIB) / HOST_KIB)?;
    let start_ms = now_ms() - i64::from(ORDINARY_TICKS) * ORDINARY_STEP_MS;
    let cadence = Cadence { start_ms, step_ms: ORDINARY_STEP_MS };
    let blast = Blast::new(
        site.urls().remove(0),
        load("many", hosts, Shape::Scrapes, cadence),
        ORDINARY_TICKS,
    );
    send(site, &blast)?;
    Ok(blast.load.fleet.n_series())
}

/// Fills nodes whose memory was doubled while they ran. The smallest one then starts with its first limit, fails to start
/// with a quarter of that, and starts with the memory that it asks for. Returns the figures.
pub(super) fn resize(site: &mut Site, setup: Setup) -> anyhow::Result<String> {
    let limit_mib = setup.smallest_mib();
    site.double_limits()?;
    pause(RESIZE_DELAY);
    let span_ms = i64::from(NOISY_TICKS) * NOISY_STEP_MS;
    let now_ms = now_ms();
    let end_ms = if now_ms % WINDOW_MS > span_ms { now_ms } else { now_ms - now_ms % WINDOW_MS };
    let cadence = Cadence { start_ms: end_ms - span_ms, step_ms: NOISY_STEP_MS };
    let url = site.urls().pop().context("there is no node")?;
    let blast =
        |run, hosts| Blast::new(url.clone(), load(run, hosts, Shape::Node, cadence), NOISY_TICKS);
    let ledger = site.folder.join("ledger");
    send(site, &Blast { ledger: Some(ledger.clone()), ..blast("few", COMPARED_HOSTS) })?;
    let many = blast("many", u32::try_from(limit_mib * NOISY_HOSTS_PER_GIB / 1_024)?);
    send(site, &many)?;
    let filled = site.peaks();
    let samples = count_samples(&url, end_ms)?;

    site.restart_with(limit_mib).context("start with half of the memory")?;
    ensure!(
        site.log()?.contains("sealing open chunks"),
        "the series fit with their open chunks: {filled}"
    );
    let later = Cadence { start_ms: end_ms + NOISY_STEP_MS, ..cadence };
    send(site, &Blast::new(url.clone(), load("many", COMPARED_HOSTS, Shape::Node, later), 5))?;
    let shrunk = site.peaks();

    ensure!(
        site.restart_with(limit_mib / 4).is_err(),
        "the node starts with {} MiB",
        limit_mib / 4
    );
    let needed_mib =
        needed_mib(&site.log()?).context("the node does not name the memory that it needs")?;
    site.restart_with(needed_mib).context("start with the memory that the node has named")?;
    let report = verify(&url, &ledger)?;
    ensure!(report.acked > 0 && report.violations.is_empty(), "{report:?}");
    let counted = count_samples(&url, end_ms)?;
    ensure!(counted == samples, "{counted} of {samples} samples are left");
    let series = many.load.fleet.n_series();
    Ok(format!(
        "{series} series, peak {filled}, then {shrunk}; with less, the node asks for {needed_mib} MiB"
    ))
}

fn load(run: &str, hosts: u32, shape: Shape, cadence: Cadence) -> LoadPlan {
    let fleet = Fleet { hosts, series_per_host: 1_000, run: run.to_owned(), shape };
    LoadPlan { fleet, cadence, samples_per_request: 2_000 }
}

/// The end of a node is the cause of any other error.
fn send(site: &mut Site, blast: &Blast) -> anyhow::Result<()> {
    let sent = blast.run(&AtomicBool::new(false));
    site.check()?;
    sent.map(drop).with_context(|| format!("send the load, with a peak of {}", site.peaks()))
}

fn count_samples(url: &str, end_ms: i64) -> anyhow::Result<u64> {
    let client = QueryClient::with_timeout(url, TIMEOUT);
    let query = r#"sum(count_over_time(node_cpu_seconds_total{run="many"}[5m]))"#;
    let counts = client.vector(query, end_ms)?;
    Ok(counts.first().context("there are no samples")?.value.1.parse()?)
}

fn needed_mib(log: &str) -> Option<u64> {
    let (_, rest) = log.rsplit_once("nothing was deleted; give it ")?;
    rest.split(' ').next()?.parse().ok()
}
