//! A node beside a Prometheus: both have the same file, and so the same targets, of which some are real exporters.

use std::fmt::Write as _;
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{now_ms, pause};
use testkit::ports::free_socket_address;
use testkit::process::Process;
use testkit::query::QueryClient;

use super::ScrapeArgs;
use super::compare::{Comparison, Side, compare};
use super::jobs::JOBS;
use super::twins::{PageSource, SIDES, TwinTargets};
use crate::server::ServerProcess;

const SHOP: &str = include_str!("../../scrape/shop.py");
/// Between two scrapes of a target.
const INTERVAL: Duration = Duration::from_secs(5);
/// What was asked so long ago is stored.
const STORED_AFTER: Duration = Duration::from_secs(5);
/// Longest wait for an exporter to answer.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two visits of the shop.
const VISIT_INTERVAL: Duration = Duration::from_secs(1);
/// Differences that are shown; the others are counted.
const SHOWN_MAX: usize = 40;

/// A target, and the job that has it.
#[derive(Clone, Copy)]
struct PlannedTarget {
    job: &'static str,
    settings: &'static str,
    source: PageSource,
}

/// Has both scrape for as long as `args` say. Tells whether both have stored the same.
pub(super) fn run(args: &ScrapeArgs, out: &mut impl Write) -> anyhow::Result<bool> {
    let [shop_address, host_address] = [free_socket_address()?, free_socket_address()?];
    let script = args.folder.join("shop.py");
    std::fs::write(&script, SHOP)?;
    let mut shop = Command::new(&args.python);
    shop.arg(script).arg(shop_address.port().to_string());
    let _shop = start_exporter(&mut shop, shop_address)?;
    let mut host = Command::new(&args.node_exporter);
    host.arg(format!("--web.listen-address={host_address}"));
    let _host = start_exporter(&mut host, host_address)?;

    let [varve, prometheus] = SIDES;
    let varve = ServerProcess::new(varve, args.varve.clone(), args.folder.join("varve"))?;
    let folder = args.folder.join("prometheus");
    let prometheus = ServerProcess::new(prometheus, args.prometheus.clone(), folder)?;
    let own = [&varve, &prometheus].map(|server| server.url.trim_start_matches("http://").parse());
    let [own_varve, own_prometheus] = own;
    let plan = plan(&[shop_address, host_address, own_varve?, own_prometheus?]);
    let sources: Vec<PageSource> = plan.iter().map(|target| target.source).collect();
    let targets = TwinTargets::start(&sources)?;
    let configuration = configuration(&plan, targets.addresses());
    let mut varve = varve.with_configuration(configuration.clone());
    let mut prometheus = prometheus.with_configuration(configuration);
    varve.start()?;
    prometheus.start()?;
    writeln!(out, "{} targets for {} s", plan.len(), args.length_s)?;

    let is_closed = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| visit(shop_address, &is_closed));
        pause(Duration::from_secs(args.length_s.into()));
        let clients = [&varve, &prometheus].map(|server| QueryClient::new(&server.url));
        let same = report(&plan, &targets, &clients, out);
        is_closed.store(true, Ordering::Relaxed);
        same
    })
}

/// All targets, in the order of their addresses: the exporters, and then ours.
fn plan(exporters: &[SocketAddr]) -> Vec<PlannedTarget> {
    let real = exporters.iter().map(|address| PlannedTarget {
        job: "exporters",
        settings: "",
        source: PageSource::Exporter(*address),
    });
    let own = JOBS.iter().flat_map(|job| {
        let target = PlannedTarget {
            job: job.name,
            settings: job.settings,
            source: PageSource::Own(job.page),
        };
        (0..job.targets).map(move |_| target)
    });
    real.chain(own).collect()
}

/// The file that both get. The label `target` tells whose a series is, whatever rules do to its other labels.
fn configuration(plan: &[PlannedTarget], addresses: &[SocketAddr]) -> String {
    let interval = INTERVAL.as_secs();
    let mut text = format!(
        "global: {{scrape_interval: {interval}s, scrape_timeout: {interval}s}}\nscrape_configs:\n"
    );
    let targets: Vec<_> = plan.iter().zip(addresses).enumerate().collect();
    for job in targets.chunk_by(|(_, (one, _)), (_, (other, _))| one.job == other.job) {
        let Some((_, (PlannedTarget { job: name, settings, .. }, _))) = job.first() else {
            continue;
        };
        let groups = job.iter().map(|(number, (_, address))| {
            format!("{{targets: ['{address}'], labels: {{target: '{number}'}}}}")
        });
        let groups = groups.collect::<Vec<_>>().join(", ");
        // Writing to a string cannot fail.
        writeln!(text, "- {{job_name: {name}, {settings} static_configs: [{groups}]}}").ok();
    }
    text
}

/// Buys something now and then, so that the shop has something to count.
fn visit(shop: SocketAddr, is_closed: &AtomicBool) {
    let client = QueryClient::new(&format!("http://{shop}"));
    for visit in 0_u32.. {
        if is_closed.load(Ordering::Relaxed) {
            return;
        }
        // A shop that does not answer is no target either, and both will say so.
        client.get(&format!("/items/{}", visit % 5), &[]).ok();
        pause(VISIT_INTERVAL);
    }
}

fn report(
    plan: &[PlannedTarget],
    targets: &TwinTargets,
    clients: &[QueryClient; 2],
    out: &mut impl Write,
) -> anyhow::Result<bool> {
    let until_ms = now_ms() - i64::try_from(STORED_AFTER.as_millis())?;
    let (mut pages, mut samples, mut count) = (0, 0, 0);
    for (number, target) in plan.iter().enumerate() {
        let [varve, prometheus] = targets.asked_ms(number);
        let sides = [
            Side { client: &clients[0], asked_ms: varve },
            Side { client: &clients[1], asked_ms: prometheus },
        ];
        let compared = compare(&sides, &format!("{{target=\"{number}\"}}"), until_ms);
        let compared = compared.with_context(|| format!("target {number} of {}", target.job))?;
        let Comparison { pages: own_pages, samples: own_samples, differences } = compared;
        ensure!(own_samples > own_pages, "nothing is stored of target {number} of {}", target.job);
        (pages, samples) = (pages + own_pages, samples + own_samples);
        for difference in &differences {
            if count < SHOWN_MAX {
                writeln!(out, "{}: {difference}", target.job)?;
            }
            count += 1;
        }
    }
    writeln!(out, "{pages} pages, {samples} samples: {count} series differ")?;
    Ok(count == 0)
}

/// Starts an exporter, and waits until it has metrics.
fn start_exporter(command: &mut Command, address: SocketAddr) -> anyhow::Result<Process> {
    let mut exporter = Process::spawn(command.stderr(Stdio::null()))?;
    let client = QueryClient::new(&format!("http://{address}"));
    exporter.await_ready(START_TIMEOUT, &|| client.is_ok("/metrics"))?;
    Ok(exporter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_fifty_targets_and_each_job_is_in_the_file_once() {
        let addresses: Vec<SocketAddr> =
            (1..=50).map(|host| SocketAddr::from(([127, 2, 0, host], 80))).collect();
        let plan = plan(&addresses[..4]);
        assert_eq!(plan.len(), 50);
        let text = configuration(&plan, &addresses);
        assert_eq!(text.lines().count(), 2 + 1 + JOBS.len());
        assert!(text.contains("{targets: ['127.2.0.50:80'], labels: {target: '49'}}"), "{text}");
        assert!(text.contains("job_name: honors-labels, honor_labels: true, static"), "{text}");
    }
}
