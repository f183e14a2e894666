//! What it costs to evaluate rules: each server has the same samples, and the same file of rules.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;
use testkit::clock::{now_ms, pause};
use testkit::ports::free_socket_address;
use testkit::process::{self, Process};

use crate::alerts::rules;
use crate::backfill::Backfill;
use crate::counters::Counters;
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::server::{Product, ServerProcess};

const RULES: u32 = 1_000;
const INTERVAL: Duration = Duration::from_secs(4);
/// Intervals until all rules run, and of a round.
const INTERVALS: u32 = 2;
/// Samples of each series: the ten minutes that rules look at, and the next two, so that no writes are measured.
const TICKS: (u32, u32) = (40, 8);
const STEP_MS: i64 = 15_000;

/// What one server did with the rules.
#[derive(Debug, Serialize)]
pub struct RulesFigure {
    /// Whose server.
    pub product: Product,
    /// CPU for one evaluation of one rule, microseconds.
    pub cpu_us: f64,
}

/// The process that evaluates rules for `VictoriaMetrics`. It ends with this.
#[derive(Debug)]
struct Vmalert {
    process: Process,
    url: String,
}

/// Has a server evaluate the rules in a new folder, and measures it so many times.
///
/// # Errors
/// The server does not start, or does not evaluate them.
pub fn run(
    product: Product,
    binary: &Path,
    folder: &Path,
    rounds: u32,
) -> anyhow::Result<Vec<RulesFigure>> {
    let file = folder.join("rules.yml");
    fs::create_dir_all(folder)?;
    let interval = format!("interval: {}s", INTERVAL.as_secs());
    fs::write(&file, rules::quiet(RULES).replace("interval: 1m", &interval))?;
    let mut server = ServerProcess::new(product, binary.to_owned(), folder.to_owned())?;
    if product != Product::VictoriaMetrics {
        server = server.with_configuration("rule_files: [rules.yml]\n".to_owned());
    }
    server.start()?;
    let fleet =
        Fleet { hosts: 100, series_per_host: 1_000, run: "quiet".to_owned(), shape: Shape::Node };
    let cadence = Cadence { start_ms: now_ms() - i64::from(TICKS.0) * STEP_MS, step_ms: STEP_MS };
    let ticks = TICKS.0 + TICKS.1;
    Backfill::open(&server.url)?.send(&[fleet], cadence, 0..ticks, ticks)?;
    let vmalert =
        (product == Product::VictoriaMetrics).then(|| Vmalert::start(binary, &server, &file));
    let vmalert = vmalert.transpose()?;
    pause(INTERVAL * INTERVALS);
    let figures = (0..rounds).map(|_| measure(&server, vmalert.as_ref())).collect();
    server.kill()?;
    server.remove()?;
    figures
}

fn measure(server: &ServerProcess, vmalert: Option<&Vmalert>) -> anyhow::Result<RulesFigure> {
    let product = server.product;
    let counter = match product {
        Product::Prometheus => "prometheus_rule_evaluations_total",
        Product::VictoriaMetrics => "vmalert_execution_total",
        Product::Before | Product::Varve => "varve_rule_evaluations_total",
    };
    let url = vmalert.map_or(&server.url, |vmalert| &vmalert.url);
    let evaluations = || anyhow::Ok(Counters::read(std::slice::from_ref(url))?.sum(counter));
    let pids = [Some(server.pid()?), vmalert.map(|vmalert| vmalert.process.id())];
    let cpu_s =
        || pids.into_iter().flatten().map(process::cpu_seconds).sum::<anyhow::Result<f64>>();
    let (counted, used_s) = (evaluations()?, cpu_s()?);
    pause(INTERVAL * INTERVALS);
    let (used_s, counted) = (cpu_s()? - used_s, evaluations()? - counted);
    ensure!(counted >= f64::from(RULES), "{product} has evaluated only {counted} rules");
    Ok(RulesFigure { product, cpu_us: used_s * 1e6 / counted })
}

impl Vmalert {
    /// Its program is beside that of the server.
    fn start(binary: &Path, server: &ServerProcess, rules: &Path) -> anyhow::Result<Self> {
        let (program, address) = (binary.with_file_name("vmalert"), free_socket_address()?);
        let mut command = Command::new(&program);
        command.arg(format!("-rule={}", rules.display())).arg(format!("-httpListenAddr={address}"));
        // It wants somebody to notify, although no alert fires.
        for flag in ["datasource", "remoteWrite", "notifier"] {
            command.arg(format!("-{flag}.url={}", server.url));
        }
        let process = Process::spawn(command.stderr(Stdio::null()))?;
        Ok(Self { process, url: format!("http://{address}") })
    }
}
