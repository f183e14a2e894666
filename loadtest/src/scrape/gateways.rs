//! Three nodes that share targets, of which one leaves and comes back, one is killed, and one is cut off.
//!
//! The targets exist only behind a proxy, and each node has a proxy of its own: so they know who asked. The file is the same
//! for all.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::query::{MatrixSeries, QueryClient, milliseconds};
use testkit::wait::await_some;

use super::ScrapeArgs;
use super::instants::{self, InstantReport};
use crate::nodes::{Nodes, trust};
use crate::pages::TEXT;
use crate::wires::Wires;

const NODES: usize = 3;
const TARGETS: usize = 300;
const INTERVAL_S: i64 = 10;
const INTERVAL_MS: i64 = INTERVAL_S * 1_000;
/// How long nothing happens between two events, and how long each lasts.
const CALM: Duration = Duration::from_secs(25);
/// Longest wait for all targets to be scraped, and for samples that had to wait to be stored.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A scrape that has begun so long before a gateway is killed may not be stored.
const IN_FLIGHT_MS: i64 = 1_000;
/// Violations that are shown; the others are counted.
const SHOWN_MAX: usize = 20;

/// A request for a page.
#[derive(Debug, Clone, Copy)]
struct Ask {
    gateway: usize,
    target: usize,
    at_ms: i64,
}

/// All requests, in their order.
type AskLog = Arc<Mutex<Vec<Ask>>>;

/// A cluster that scrapes.
struct Stage {
    nodes: Nodes,
    wires: Wires,
    asks: AskLog,
    /// Each node's.
    #[expect(dead_code, reason = "the targets end with it")]
    proxies: PageListener,
}

/// The gateway that was killed.
struct KilledGateway {
    at_ms: i64,
    /// The targets that were its own.
    targets: BTreeSet<usize>,
}

/// Runs it. Tells whether each instant of each target has one sample, but for those that the killed gateway took with it.
pub(super) fn run(args: &ScrapeArgs, out: &mut impl Write) -> anyhow::Result<bool> {
    let watch = Stopwatch::start();
    let mut told = |what: &str| writeln!(out, "{:.0} s: {what}", watch.seconds());
    let mut stage = Stage::form(args)?;
    told("three nodes scrape all targets")?;
    let from_ms = now_ms();
    pause(CALM);
    let shares = stage.shares(from_ms);
    told(&format!("scrapes per node: {shares:?}"))?;
    let is_shared = shares.iter().all(|share| *share > TARGETS / NODES / 2);
    ensure!(is_shared, "some node has far less than its share");

    let leaving = (stage.meta_leader()? + 1) % NODES;
    stage.nodes.at(leaving).stop()?;
    told(&format!("node {leaving} has left"))?;
    pause(CALM);
    stage.restart()?;
    told("it is back")?;
    pause(CALM);

    let leader = stage.meta_leader()?;
    let killed = stage.owned(leader, now_ms());
    stage.nodes.kill(&[leader])?;
    told(&format!("node {leader}, which led the meta group, is killed"))?;
    pause(CALM);
    stage.restart()?;
    told("it is back")?;
    pause(CALM);

    let lonely = (stage.meta_leader()? + 1) % NODES;
    let others = (0..NODES).filter(|node| *node != lonely);
    let links: Vec<_> = others.flat_map(|other| [(lonely, other), (other, lonely)]).collect();
    stage.wires.cut(&links);
    stage.wires.await_use(&links)?;
    told(&format!("node {lonely} is cut off"))?;
    pause(CALM);
    stage.wires.repair();
    stage.nodes.await_whole().context("recover")?;
    told("it is back")?;
    pause(CALM);
    let found = stage.judge(from_ms..now_ms(), &killed)?;
    let lost = killed.targets.len();
    told(&format!("{found}; the killed one had {lost} targets"))?;
    Ok(found.violations.is_empty())
}

impl Stage {
    /// Has a new cluster scrape.
    fn form(args: &ScrapeArgs) -> anyhow::Result<Self> {
        let wires = Wires::new(NODES)?;
        let asks = AskLog::default();
        let proxies = start_proxies(&asks)?;
        let path = args.folder.join("prometheus.yml");
        fs::write(&path, configuration())?;
        let file = format!("--config.file={}", path.display());
        let flags = ["--ingester.partitions=4", &trust(&args.varve, &args.folder, false)?, &file];
        let (varve, folder) = (&args.varve, &args.folder);
        let mut nodes = Nodes::prepare(varve, folder, &wires.listen, &wires.known, &flags, None)?;
        for (node, proxy) in proxies.addresses.iter().enumerate() {
            nodes.at(node).set_variable("HTTP_PROXY", format!("http://{proxy}"));
        }
        nodes.start_those_that_are_down()?;
        nodes.await_whole().context("form a cluster")?;
        let stage = Self { nodes, wires, asks, proxies };
        let scraped = await_some(TIMEOUT, || {
            let ups = stage.client(0).vector("up == 1", now_ms())?;
            anyhow::Ok((ups.len() == TARGETS).then_some(()))
        })?;
        scraped.with_context(|| format!("not all targets are up after {TIMEOUT:?}"))?;
        Ok(stage)
    }

    fn client(&self, node: usize) -> QueryClient {
        QueryClient::new(&self.nodes.urls()[node])
    }

    /// Starts those that are down, and waits until all is well.
    fn restart(&mut self) -> anyhow::Result<()> {
        self.nodes.start_those_that_are_down()?;
        self.nodes.await_whole().context("recover")
    }

    /// The node that leads the meta group: it alone knows what gateways have to scrape.
    fn meta_leader(&self) -> anyhow::Result<usize> {
        let leads = |node: &usize| {
            let metrics = self.client(*node).get("/metrics", &[]);
            metrics.is_ok_and(|(_, text)| text.contains("\nvarve_ingester_scrape_job_sets 1\n"))
        };
        let leader = await_some(TIMEOUT, || anyhow::Ok((0..NODES).find(leads)))?;
        leader.with_context(|| format!("the meta group has no leader after {TIMEOUT:?}"))
    }

    /// For how many pages each node has asked since then.
    fn shares(&self, from_ms: i64) -> [usize; NODES] {
        let mut shares = [0; NODES];
        for ask in lock(&self.asks).iter().filter(|ask| ask.at_ms >= from_ms) {
            shares[ask.gateway] += 1;
        }
        shares
    }

    /// What a gateway has that is about to be killed: the targets that it was the last to ask.
    fn owned(&self, gateway: usize, at_ms: i64) -> KilledGateway {
        let mut last = [None; TARGETS];
        for ask in lock(&self.asks).iter().filter(|ask| ask.at_ms <= at_ms) {
            last[ask.target] = Some(ask.gateway);
        }
        let own = last.iter().enumerate().filter(|(_, last)| **last == Some(gateway));
        KilledGateway { at_ms, targets: own.map(|(target, _)| target).collect() }
    }

    /// Looks at what is stored, again and again until it is right: what has waited for an ingester comes later.
    fn judge(&self, range_ms: Range<i64>, killed: &KilledGateway) -> anyhow::Result<Verdict> {
        let query = format!("up[{}s]", (range_ms.end - range_ms.start) / 1_000 + 2 * INTERVAL_S);
        let mut last = None;
        let asked = self.asked_twice(&range_ms);
        await_some(TIMEOUT, || {
            let series = self.client(0).matrix(&query, range_ms.end)?;
            let verdict = Verdict { asked_twice: asked, ..judge(&series, &range_ms, killed) };
            let is_right = verdict.violations.is_empty().then_some(());
            last = Some(verdict);
            anyhow::Ok(is_right)
        })?;
        last.context("nothing was asked")
    }

    /// How often a gateway has asked a target while another one did, too.
    fn asked_twice(&self, range_ms: &Range<i64>) -> usize {
        let asks = lock(&self.asks);
        let mut last = [None::<Ask>; TARGETS];
        let mut count = 0;
        for ask in asks.iter().filter(|ask| range_ms.contains(&ask.at_ms)) {
            let is_double = last[ask.target].is_some_and(|last| {
                last.gateway != ask.gateway && ask.at_ms - last.at_ms < INTERVAL_MS / 2
            });
            count += usize::from(is_double);
            last[ask.target] = Some(*ask);
        }
        count
    }
}

/// What is stored.
#[derive(Debug, Default)]
struct Verdict {
    samples: usize,
    missing: usize,
    asked_twice: usize,
    violations: Vec<String>,
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { samples, missing, asked_twice, violations } = self;
        write!(f, "{samples} samples, {asked_twice} instants that two gateways have scraped, ")?;
        write!(f, "{missing} lost with the killed one, {} violations", violations.len())?;
        violations.iter().take(SHOWN_MAX).try_for_each(|it| write!(f, "\n  {it}"))
    }
}

fn judge(series: &[MatrixSeries], range_ms: &Range<i64>, killed: &KilledGateway) -> Verdict {
    let mut verdict = Verdict::default();
    for target in 0..TARGETS {
        let instance = instance(target);
        let up = series.iter().find(|up| up.metric.get("instance") == Some(&instance));
        let values = up.map(|up| up.values.as_slice()).unwrap_or_default();
        let times_ms: Vec<i64> = values.iter().map(|(at, _)| milliseconds(*at)).collect();
        let InstantReport { doubled_ms, missing_ms } =
            instants::check(&times_ms, INTERVAL_MS, range_ms.start..range_ms.end - INTERVAL_MS);
        verdict.samples += values.len();
        let down = values.iter().filter(|(_, value)| value != "1").count();
        let lost_ms = killed.at_ms - IN_FLIGHT_MS..killed.at_ms + INTERVAL_MS;
        let is_lost = match missing_ms[..] {
            [at_ms] => killed.targets.contains(&target) && lost_ms.contains(&at_ms),
            _ => false,
        };
        verdict.missing += usize::from(is_lost);
        if !doubled_ms.is_empty() || down > 0 || !(missing_ms.is_empty() || is_lost) {
            let text = format!(
                "{instance}: twice at {doubled_ms:?}, never at {missing_ms:?}, {down} times down"
            );
            verdict.violations.push(text);
        }
    }
    verdict
}

fn lock(asks: &AskLog) -> std::sync::MutexGuard<'_, Vec<Ask>> {
    asks.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A name that nobody can look up, as the standards have it.
fn instance(target: usize) -> String {
    format!("{target}.invalid:9100")
}

fn configuration() -> String {
    let targets: Vec<_> = (0..TARGETS).map(|target| format!("'{}'", instance(target))).collect();
    format!(
        "global: {{scrape_interval: {INTERVAL_S}s}}\nscrape_configs:\n\
         - {{job_name: shared, proxy_from_environment: true, static_configs: [{{targets: [{}]}}]}}\n",
        targets.join(", ")
    )
}

/// Starts a proxy for each node, which has all targets behind it.
fn start_proxies(asks: &AskLog) -> anyhow::Result<PageListener> {
    let addresses =
        (0..NODES).map(|_| free_socket_address()).collect::<anyhow::Result<Vec<_>>>()?;
    let asks = Arc::clone(asks);
    PageListener::start(addresses, move |gateway, head| {
        let at_ms = now_ms();
        let target = head.strip_prefix("GET http://").and_then(|rest| rest.split_once('.'));
        match target.and_then(|(target, _)| target.parse().ok()).filter(|it| *it < TARGETS) {
            Some(target) => {
                lock(&asks).push(Ask { gateway, target, at_ms });
                ServedPage::new("200 OK", TEXT, "answers 1\n")
            }
            None => ServedPage::new("404 Not Found", TEXT, ""),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All targets with these instants, of ten that are looked at.
    fn judged(instants: &[i64]) -> Verdict {
        let up = |target| MatrixSeries {
            metric: [("instance".into(), instance(target))].into(),
            values: instants.iter().map(|at| ((at * INTERVAL_S) as f64, "1".to_owned())).collect(),
            histograms: Vec::new(),
        };
        let series: Vec<_> = (0..TARGETS).map(up).collect();
        let killed = KilledGateway { at_ms: 4 * INTERVAL_MS - 1, targets: (0..100).collect() };
        judge(&series, &(0..11 * INTERVAL_MS), &killed)
    }

    #[test]
    fn only_targets_of_the_killed_gateway_may_miss_one_instant() {
        let all = judged(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
        assert_eq!((all.samples, all.missing, all.violations.len()), (3_000, 0, 0));
        let one = judged(&[0, 1, 2, 3, 5, 6, 7, 8, 9]);
        assert_eq!((one.missing, one.violations.len()), (100, 200));
        for wrong in [&[0, 1, 2, 3, 6, 7, 8, 9][..], &[0, 1, 2, 3, 4, 5, 7, 8, 9]] {
            assert_eq!(judged(wrong).violations.len(), TARGETS);
        }
    }
}
