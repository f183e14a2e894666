//! A campaign against a real Thanos. Varve reads and imports its data, and Thanos Query reads Varve.
//!
//! ```text
//!  history ─┬─▶ fleet: bucket, compactor, gateways, sidecars ─┬─ outages: Varve beside Thanos Query
//!           │   hashring: three receivers ────────────────────┘
//!           ├─▶ imported: the bucket in Varve, beside the raw samples
//!           └─▶ served: 90 days in Varve ─▶ StoreAPI, or a sidecar ─▶ Thanos Query
//! ```

mod answers;
pub(super) mod components;
mod fleet;
mod hashring;
mod history;
mod imported;
mod outages;
mod served;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use serde_json::{Value, json};
use testkit::clock::Stopwatch;
use testkit::process::Process;

use self::components::{Component, Thanos};
use self::fleet::ThanosFleet;
use self::history::History;
use crate::server::{Product, ServerProcess, version};

/// The longest wait for a change to reach a reader.
const TIMEOUT: Duration = Duration::from_secs(30);
const IMPORT_TIMEOUT: Duration = Duration::from_secs(180);

/// What all parts of a run share.
#[derive(Debug)]
struct Setup<'a> {
    varve: &'a Path,
    thanos: Thanos,
    /// Has a directory for each process.
    directory: &'a Path,
    history: History,
}

/// The outcomes of the checks of one part.
#[derive(Debug, Default)]
struct Findings {
    checks: usize,
    differences: Vec<String>,
    seconds: f64,
}

/// Runs all parts, even after a difference, and returns whether there was none. Otherwise the logs and data are kept.
pub(super) fn run(varve: &Path, thanos: &Path, out: &mut impl Write) -> anyhow::Result<bool> {
    writeln!(out, "{}", version(thanos)?)?;
    let directory = tempfile::Builder::new().prefix("varve-thanos-").tempdir()?;
    let (thanos, history) = (Thanos::new(thanos, directory.path())?, History::until_now());
    let outcome = Setup { varve, thanos, directory: directory.path(), history }.check(out);
    if !matches!(outcome, Ok(true)) {
        writeln!(out, "Logs and data are in {}", directory.keep().display())?;
    }
    outcome
}

impl Setup<'_> {
    fn check(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let mut fleet = ThanosFleet::start(self)?;
        let mut is_clean = true;
        let mut print = |name: &str, findings: Findings| {
            let Findings { checks, differences, seconds } = findings;
            is_clean &= differences.is_empty();
            writeln!(
                out,
                "{name}, {seconds:.0} s: {} of {checks} checks failed",
                differences.len()
            )?;
            differences.iter().try_for_each(|text| writeln!(out, "  {text}"))
        };
        thread::scope(|scope| {
            // This part mostly waits for its import.
            let served = scope.spawn(|| Findings::of(|it| served::check(self, it)));
            print("Import", Findings::of(|it| imported::check(self, &fleet, it)))?;
            print("Sharded gateways", Findings::of(|it| fleet.check_shards(self, it)))?;
            print("Sidecars and gateways", Findings::of(|it| fleet.check_replicas(self, it)))?;
            print("Receive hashring", Findings::of(|it| hashring::check(self, it)))?;
            print("Thanos Query over Varve", served.join().expect("it does not panic"))
        })?;
        Ok(is_clean)
    }

    fn varve(&self, name: &str, config: &Value, flags: &[&str]) -> anyhow::Result<ServerProcess> {
        let flags = [&["--web.enable-admin-api"], flags].concat();
        self.start(Product::Varve, self.varve, name, config, &flags)
    }

    fn prometheus(&self, name: &str, config: &Value) -> anyhow::Result<ServerProcess> {
        let flags = ["--enable-feature=native-histograms", "--storage.tsdb.retention.time=1y"];
        self.start(Product::Prometheus, Path::new("prometheus"), name, config, &flags)
    }

    fn start(
        &self,
        product: Product,
        program: &Path,
        name: &str,
        config: &Value,
        flags: &[&str],
    ) -> anyhow::Result<ServerProcess> {
        let process = ServerProcess::new(product, program.into(), self.directory.join(name))?;
        let mut process = process.with_arguments(flags).with_configuration(format!("{config:#}"));
        process.start()?;
        Ok(process)
    }

    fn rule_file(&self, name: &str, group: &Value) -> anyhow::Result<PathBuf> {
        let path = self.directory.join(format!("{name}-rules.yml"));
        fs::write(&path, format!("{:#}", json!({"groups": [group]})))?;
        Ok(path)
    }

    fn import(&self, node: &ServerProcess, blocks: &Path, flags: &[&str]) -> anyhow::Result<()> {
        let mut command = Command::new(self.varve);
        command
            .args(["import", "blocks", "--yes", "--url", node.url.as_str()])
            .args(flags)
            .arg(blocks);
        let mut process = Process::start(&mut command, &blocks.with_extension("import.log"))?;
        let status = process.await_exit(IMPORT_TIMEOUT)?;
        ensure!(status.success(), "{status}:\n{}", process.log());
        Ok(())
    }
}

impl Findings {
    fn of(part: impl FnOnce(&mut Self) -> anyhow::Result<()>) -> Self {
        let (watch, mut findings) = (Stopwatch::start(), Self::default());
        if let Err(error) = part(&mut findings) {
            findings.add("the remaining checks did not run".to_owned(), Err(error));
        }
        Self { seconds: watch.seconds(), ..findings }
    }

    fn add(&mut self, what: String, outcome: anyhow::Result<()>) {
        self.checks += 1;
        self.differences.extend(outcome.err().map(|error| format!("{what}: {error:#}")));
    }

    fn expect(&mut self, what: &str, holds: bool, found: &str) {
        self.add(
            format!("expected that {what}"),
            if holds { Ok(()) } else { Err(anyhow!("{found}")) },
        );
    }
}

fn addresses<'a>(stores: impl IntoIterator<Item = &'a Component>) -> Vec<&'a str> {
    stores.into_iter().map(|it| it.grpc_address.as_str()).collect()
}

fn store_source<'a>(name: &str, stores: impl IntoIterator<Item = &'a Component>) -> Value {
    let urls = addresses(stores);
    json!({"name": name, "type": "thanos_store", "urls": urls, "replica_labels": ["replica"]})
}
