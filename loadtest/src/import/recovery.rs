//! The rows about recovery copies and restores.

use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::process;
use testkit::query::{QueryClient, seconds};
use testkit::wait::await_some;

use super::source::{count, own_metric};
use super::{Bench, command};
use crate::archive::object_store::{ObjectStore, StoreProduct};
use crate::identity::Cadence;
use crate::server::ServerProcess;

const TIMEOUT: Duration = Duration::from_mins(10);
const STEP_MS: i64 = 15_000;
/// An hour of scrapes.
const COPIED_TICKS: u32 = 240;
/// With a copy every 2 s, each has 20 samples of a series, as at 15 s and the default interval.
const TICKS_PER_SECOND: u32 = 10;
const RESTORED_TICKS: u32 = 4;

impl Bench<'_> {
    pub(super) fn copies(&mut self) -> anyhow::Result<()> {
        let ((without, _), (with, bytes)) = (self.write_cost("0s")?, self.write_cost("2s")?);
        ensure!(bytes > 0.0, "no recovery copy was written");
        let percent = (with / without - 1.0) * 100.0;
        let text = format!(
            "{percent:+.1} % ({without:.3} µs a sample, then {with:.3} µs); {bytes:.1} bytes a sample"
        );
        self.report.add("recovery copies", "≤ 10 % more write CPU", text);
        Ok(())
    }

    /// The node's CPU in microseconds, and the bytes of its copies, for each sample.
    fn write_cost(&self, interval: &str) -> anyhow::Result<(f64, f64)> {
        let (_store, mut flags) = self.store(&format!("store-{interval}"))?;
        flags.push(format!("--archive.copy-interval={interval}"));
        let node = self.node(interval, &flags)?;
        await_archive(&node)?;
        // Within one two-hour window, so that both runs seal the same chunks.
        let start_ms = (now_ms() / 7_200_000 - 1) * 7_200_000 + 2 * STEP_MS;
        let cadence = |start_ms| Cadence { start_ms, step_ms: STEP_MS };
        self.load(&node, 50_000, cadence(start_ms - STEP_MS), 1).run(&AtomicBool::new(false))?;
        let mut load = self.load(&node, 50_000, cadence(start_ms), COPIED_TICKS);
        load.pace.rate = Some(f64::from(load.load.fleet.n_series() * TICKS_PER_SECOND));
        let before = process::cpu_seconds(node.pid()?)?;
        let samples = load.run(&AtomicBool::new(false))?.samples_acked as f64;
        let cpu_seconds = process::cpu_seconds(node.pid()?)? - before;
        let bytes = own_metric(&node.url, "varve_archive_copied_bytes_total")?;
        Ok((cpu_seconds * 1e6 / samples, bytes / samples))
    }

    pub(super) fn restore(&mut self) -> anyhow::Result<()> {
        let (_store, flags) = self.store("store")?;
        let mut lost =
            self.node("lost", &[&flags[..], &["--archive.copy-interval=10s".to_owned()]].concat())?;
        await_archive(&lost)?;
        let end_ms = now_ms() - 1;
        let cadence =
            Cadence { start_ms: end_ms - i64::from(RESTORED_TICKS) * STEP_MS, step_ms: STEP_MS };
        let load = self.load(&lost, 1_000_000, cadence, RESTORED_TICKS);
        load.run(&AtomicBool::new(false))?;
        let written = Stopwatch::start();
        let expected = count(&lost.url, &load.load.fleet, "1h", end_ms)?;
        // The age is in whole seconds.
        let is_copied = || {
            Ok(own_metric(&lost.url, "varve_archive_copy_age_seconds")? + 2.0 < written.seconds())
        };
        await_that("the last recovery copy", is_copied)?;
        lost.kill()?;
        lost.remove()?;

        let (watch, mut restore) = (Stopwatch::start(), Command::new(&self.args.varve));
        restore
            .args(["archive", "restore", "--apply", "--storage.path"])
            .arg(self.directory.join("new/data"))
            .args(&flags);
        command::measure(&mut restore)?;
        let node = self.node("new", &flags)?;
        self.load(&node, 1_000_000, Cadence { start_ms: now_ms(), ..cadence }, 1)
            .run(&AtomicBool::new(false))?;
        let writes_s = watch.seconds();
        await_archive(&node)?;
        let (client, time) = (QueryClient::new(&node.url), seconds(end_ms));
        await_that("the end of the restore", || {
            let (status, body) =
                client.get("/api/v1/query", &[("query", "absent(none)"), ("time", &time)])?;
            Ok(status == 200 && !body.contains("\"warnings\""))
        })?;
        let all_s = watch.seconds();
        let found = count(&node.url, &load.load.fleet, "1h", end_ms)?;
        ensure!(found == expected, "found {found} of {expected} samples after the restore");
        let name = format!("restore of {} series", load.load.fleet.n_series());
        let text = format!(
            "all series written after {writes_s:.0} s; {found} samples back after {all_s:.0} s"
        );
        self.report.add(&name, "takes writes within a minute", text);
        Ok(())
    }

    /// An empty store, and the flags that select it.
    fn store(&self, name: &str) -> anyhow::Result<(Option<ObjectStore>, Vec<String>)> {
        let directory = self.directory.join(name);
        let Some(weed) = &self.args.weed else {
            return Ok((None, vec![format!("--archive.url={}", directory.display())]));
        };
        let mut store = ObjectStore::new(StoreProduct::SeaweedFs, weed, &directory)?;
        store.start()?;
        let flags = store.flags().to_vec();
        Ok((Some(store), flags))
    }
}

pub(crate) fn await_archive(node: &ServerProcess) -> anyhow::Result<()> {
    let client = QueryClient::new(&node.url);
    await_that("the archive", || {
        Ok(client.data::<Value>("/api/v1/status/archive", &[])?["state"] == "used")
    })
}

fn await_that(what: &str, is_so: impl Fn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let seen = await_some(TIMEOUT, || {
        pause(Duration::from_millis(200));
        is_so().map(|is_so| is_so.then_some(()))
    });
    seen?.with_context(|| format!("waited {TIMEOUT:?} for {what}"))
}
