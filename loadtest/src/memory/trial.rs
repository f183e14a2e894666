//! One explosion beside an ordinary load, and what follows it.

use std::fs::{self, File};
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use model::Day;
use testkit::clock::{Stopwatch, now_ms, pause, this_second_ms};
use testkit::query::{QueryClient, milliseconds};

use super::capacity;
use super::explosion::{Explosion, SELECTOR};
use super::reads::{self, DROP_RULES};
use super::site::{Setup, Site};
use crate::blast::{Blast, Pace, join};
use crate::chaos::outage::acks_ms;
use crate::fleet::{Fleet, Shape};
use crate::identity::Cadence;
use crate::ledger::LoadPlan;
use crate::overview::Overview;
use crate::verify::verify;

/// The longest pause of the ordinary load, and the longest delay of its rule.
const PAUSE_MS_MAX: i64 = 10_000;
const RULE_INTERVAL_MS: i64 = 5_000;
const ORDINARY_STEP_MS: i64 = 1_000;
const EXPLOSION_STEP_MS: i64 = 10_000;
/// The ordinary load runs for so long before the explosion.
const CALM: Duration = Duration::from_secs(10);
/// The longest wait for a purge or a merge. Background work is paced, and 4 GiB hold five million series.
const TIMEOUT: Duration = Duration::from_hours(2);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RULES: &str = r#"groups:
- {name: ordinary, interval: 5s, rules: [{record: "ordinary:rate", expr: 'sum(rate(node_cpu_seconds_total{run="ordinary"}[1m]))'}]}
- {name: explosion, interval: 1m, rules: [{record: "explosion:rate", expr: 'sum(rate({run="explosion"}[5m]))'}]}
"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Scenario {
    /// With rules. On the full node follow all read routes, a restart, a backup, and the manual's way out.
    Present,
    /// In a past day, which is then handed over and merged.
    Past,
    /// As `present`, with native histograms.
    Histograms,
    /// No explosion, but as many series of `bench growth` as 0.5.0 holds in 70 % of the memory.
    Ordinary,
    /// No explosion, but limits that change.
    Resized,
}

struct Trial {
    site: Site,
    scenario: Scenario,
    /// The samples of each series of the explosion.
    samples: u32,
    began: Stopwatch,
    /// The ledgers of the ordinary load.
    ledgers: Vec<PathBuf>,
    /// The time in which a node was down or catching up.
    restart_ms: Range<i64>,
}

/// Returns the figures of a trial that has passed.
pub(super) fn run(
    varve: &Path,
    folder: &Path,
    scenario: Scenario,
    setup: Setup,
    samples: u32,
) -> anyhow::Result<String> {
    let rules = folder.join("rules.yml");
    let has_rules = matches!(scenario, Scenario::Present | Scenario::Histograms);
    fs::write(&rules, if has_rules { RULES } else { "groups: []" })?;
    let mut site =
        Site::start(varve, folder, setup, &format!("rule_files: ['{}']\n", rules.display()))?;
    if scenario == Scenario::Ordinary {
        let series = capacity::fill_with_ordinary_series(&mut site, setup)?;
        return Ok(format!("{series} series, peak {}", site.peaks()));
    }
    if scenario == Scenario::Resized {
        return capacity::resize(&mut site, setup);
    }
    let mut trial = Trial {
        site,
        scenario,
        samples,
        began: Stopwatch::start(),
        ledgers: Vec::new(),
        restart_ms: 0..0,
    };
    let series = if scenario == Scenario::Past { trial.in_past()? } else { trial.in_present()? };
    let mut pause_ms = 0;
    for ledger in trial.ledgers.clone() {
        let report = trial.step("read back", |it| verify(&it.site.urls()[0], &ledger))?;
        ensure!(report.acked > 0 && report.violations.is_empty(), "{report:?}");
        pause_ms = pause_ms.max(trial.longest_gap_ms(&acks_ms(&ledger)?));
    }
    let figures =
        format!("{series} series, peak {}, longest pause {pause_ms} ms", trial.site.peaks());
    ensure!(pause_ms < PAUSE_MS_MAX, "{figures}");
    Ok(figures)
}

impl Trial {
    /// Returns the number of accepted series.
    fn in_present(&mut self) -> anyhow::Result<u32> {
        let series = self.beside_ordinary_load(this_second_ms(), |trial| {
            let series = trial.explode(now_ms() - i64::from(trial.samples) * EXPLOSION_STEP_MS)?;
            trial.read(series)?;
            let killed_ms = now_ms();
            trial.step("restart", |it| it.site.restart())?;
            trial.restart_ms = killed_ms..now_ms() + RULE_INTERVAL_MS;
            let backup = trial.site.folder.join("backup").display().to_string();
            trial.step("back up", |it| it.site.command(&["backup", &backup]))?;
            trial.step("take a snapshot", |it| it.take_snapshot())?;
            trial.step("drop, delete and purge", |it| it.remove_explosion())?;
            Ok(series)
        })?;
        let results =
            QueryClient::new(&self.site.urls()[0]).matrix("ordinary:rate[1d]", now_ms())?;
        let results = results.first().context("the ordinary rule has no results")?;
        let times_ms: Vec<i64> =
            results.values.iter().map(|(at, _)| milliseconds(*at)).chain([now_ms()]).collect();
        let gap_ms = self.longest_gap_ms(&times_ms);
        ensure!(
            gap_ms <= RULE_INTERVAL_MS + PAUSE_MS_MAX,
            "the ordinary rule has a gap of {gap_ms} ms"
        );
        Ok(series)
    }

    fn in_past(&mut self) -> anyhow::Result<u32> {
        let day = Day(Day::of(now_ms()).0 - 4);
        let start_ms = day.previous().end_ms() + 3_600_000;
        let series = self.beside_ordinary_load(start_ms, |trial| trial.explode(start_ms))?;
        let url = self.site.urls().remove(0);
        let has_left = || {
            pause(POLL_INTERVAL);
            let overview = Overview::ask(&QueryClient::new(&url));
            overview.is_ok_and(|it| it.partitions.iter().all(|it| it.left_ms >= Some(day.end_ms())))
        };
        self.beside_ordinary_load(this_second_ms(), |trial| {
            trial.step("hand over and merge", |it| {
                it.site.await_that("archive the day", TIMEOUT, has_left)
            })
        })?;
        Ok(series)
    }

    /// Runs `work` while an ordinary load sends a sample of each series every second, with timestamps from `start_ms`.
    fn beside_ordinary_load<T>(
        &mut self,
        start_ms: i64,
        work: impl FnOnce(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let ledger = self.site.folder.join(format!("ledger-{}", self.ledgers.len()));
        self.ledgers.push(ledger.clone());
        let fleet = Fleet {
            hosts: 2,
            series_per_host: 1_000,
            run: "ordinary".to_owned(),
            shape: Shape::Node,
        };
        let rate = Some(f64::from(fleet.n_series()));
        let load = LoadPlan {
            fleet,
            cadence: Cadence { start_ms, step_ms: ORDINARY_STEP_MS },
            samples_per_request: 500,
        };
        let blast = Blast {
            pace: Pace { connections: 2, rate, ..Pace::default() },
            ledger: Some(ledger),
            ..Blast::new(self.site.urls().remove(0), load, 20_000)
        };
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let sender = scope.spawn(|| blast.run(&stop));
            pause(CALM);
            let outcome = work(self);
            stop.store(true, Ordering::Relaxed);
            let sent = join(sender).context("send the ordinary load");
            outcome.and_then(|outcome| sent.map(|_| outcome))
        })
    }

    fn explode(&mut self, start_ms: i64) -> anyhow::Result<u32> {
        let cadence = Cadence { start_ms, step_ms: EXPLOSION_STEP_MS };
        let mut explosion =
            Explosion::new(&self.site.urls()[0], cadence, self.scenario == Scenario::Histograms)?;
        self.step("explode", |_| explosion.grow())?;
        self.step(&format!("fill {} series", explosion.series()), |it| explosion.fill(it.samples))?;
        Ok(explosion.series())
    }

    /// Asks the smallest node for the diagnosis, and for everything else.
    fn read(&mut self, series: u32) -> anyhow::Result<()> {
        let url = self.site.urls().pop().unwrap_or_default();
        if self.scenario == Scenario::Present {
            self.step("diagnose", |_| reads::diagnose(&url, "request_id", series))?;
        }
        for (route, request) in reads::ROUTES {
            self.step(route, |_| reads::call(&url, route, *request))?;
        }
        Ok(())
    }

    /// Unlike `varve backup`, this writes the backup within the memory of the node.
    fn take_snapshot(&self) -> anyhow::Result<()> {
        let url = self.site.urls().pop().unwrap_or_default();
        ureq::post(format!("{url}/api/v1/admin/tsdb/snapshot")).send_empty()?;
        Ok(())
    }

    /// Follows the manual until new series are accepted again.
    fn remove_explosion(&mut self) -> anyhow::Result<()> {
        let limits =
            format!("overrides: {{anonymous: {{metric_relabel_configs: {DROP_RULES}}}}}\n");
        fs::write(self.site.limits_file(), limits)?;
        self.site.command(&["delete", SELECTOR, "--no-preview", "--yes"])?;
        self.site.command(&["delete", "purge", "1", "--yes"])?;
        let client = QueryClient::new(&self.site.urls()[0]);
        let is_removed = || {
            pause(POLL_INTERVAL);
            let status: anyhow::Result<Overview> = Overview::ask(&client);
            let series = status.map(|it| it.partitions.iter().map(|it| it.series).sum::<u64>());
            series.is_ok_and(|series| series < 10_000)
        };
        self.site.await_that("purge the series", TIMEOUT, is_removed)?;
        let cadence = Cadence { start_ms: now_ms(), step_ms: ORDINARY_STEP_MS };
        let fleet =
            Fleet { hosts: 1, series_per_host: 1_000, run: "later".to_owned(), shape: Shape::Node };
        let later = Blast::new(
            self.site.urls().remove(0),
            LoadPlan { fleet, cadence, samples_per_request: 500 },
            1,
        );
        let accepts = || later.run(&AtomicBool::new(false)).is_ok();
        self.site.await_that("accept new series", Duration::from_secs(60), accepts)
    }

    /// Runs one step, and notes it in the file `steps`. The end of a node is the cause of any other error.
    fn step<T: std::fmt::Debug>(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let outcome = work(self);
        if outcome.is_err() {
            // A process that is killed closes its connections before it has an exit status.
            pause(POLL_INTERVAL);
        }
        let outcome = self.site.check().and(outcome);
        let mut steps =
            File::options().create(true).append(true).open(self.site.folder.join("steps"))?;
        let summary = outcome.as_ref().map_err(ToString::to_string);
        writeln!(
            steps,
            "{:.0} s, {}: {name}: {summary:?}",
            self.began.seconds(),
            self.site.peaks()
        )?;
        outcome.with_context(|| name.to_owned())
    }

    /// The longest interval between ascending times, apart from those of the restart.
    fn longest_gap_ms(&self, times_ms: &[i64]) -> i64 {
        let is_apart =
            |pair: &&[i64]| pair[1] < self.restart_ms.start || pair[0] > self.restart_ms.end;
        times_ms.windows(2).filter(is_apart).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}
