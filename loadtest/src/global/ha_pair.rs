//! Two Prometheus servers scrape the same counters and are killed in turns, while Varve queries both.
//!
//! Each counter grows by one a second, and its target reads it after a random delay, so a plain union of both replicas has
//! false resets. Results are judged against what the running replicas have: a scrape that a busy machine missed is no gap.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use promql_oracle::promqltest::script::EvalTime;
use promql_oracle::{QueryRange, QueryValue};
use serde_json::json;
use testkit::clock::{Stopwatch, now_ms, pause};
use testkit::listener::{PageListener, ServedPage};
use testkit::ports::free_socket_address;
use testkit::query::QueryClient;

use super::instance::Instance;
use crate::identity::mix;
use crate::{answer, served};

const TARGETS: usize = 10;
const COUNTER: &str = "clock_seconds_total";
/// The window of `rate`, in scrape intervals.
const WINDOW_SCRAPES: i64 = 10;
/// The counters are Unix times, so a false reset gives a rate of millions.
const RATE_MAX: f64 = 100.0;
/// Longest wait for a started Prometheus to scrape.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(120);

type Samples = Vec<(i64, f64)>;

/// The pace of a run.
#[derive(Debug, Clone, Copy)]
pub struct PairSchedule {
    /// Minimum duration. Each replica is killed at least once.
    pub duration: Duration,
    /// The scrape interval.
    pub interval_ms: i64,
    /// Intervals for which both replicas run, and then only one.
    pub phase_scrapes: u32,
}

/// The outcome of a run.
#[derive(Debug, Default)]
pub struct PairReport {
    kills: usize,
    checks: usize,
    /// Of the checks while replicas were killed and started.
    live: Faults,
    /// Of the whole time, queried at the end.
    history: Findings,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Faults {
    gaps: usize,
    duplicates: usize,
    resets: usize,
}

/// What one check saw.
#[derive(Debug, Default)]
struct Findings {
    faults: Faults,
    /// Samples of the result, by the replica that has them.
    taken: [usize; 2],
    distance_max_ms: i64,
    steps: usize,
    rates: Vec<f64>,
    union_resets: usize,
}

struct Pair {
    replicas: [Instance; 2],
    varve: Instance,
    interval_ms: i64,
    report: PairReport,
}

/// Runs the pair, checks the recent samples after each interval, and the whole time at the end.
///
/// # Errors
/// A server does not start, or a query fails, has a warning, or returns a target twice.
pub fn run(varve: &Path, schedule: PairSchedule) -> anyhow::Result<PairReport> {
    let PairSchedule { duration, interval_ms, phase_scrapes } = schedule;
    let addresses = (0..TARGETS).map(|_| free_socket_address()).collect::<anyhow::Result<_>>()?;
    let targets = PageListener::start(addresses, move |_, _| {
        pause(Duration::from_millis(
            mix(now_ms().unsigned_abs()) % (interval_ms.unsigned_abs() * 2 / 3),
        ));
        ServedPage::new("200 OK", "text/plain", &format!("{COUNTER} {}\n", now_ms() as f64 / 1e3))
    })?;
    let replica = |name: &str| {
        Instance::prometheus(&json!({
            "global": {"scrape_interval": format!("{interval_ms}ms"), "external_labels": {"replica": name}},
            "scrape_configs": [{"job_name": "clock", "static_configs": [{"targets": targets.addresses}]}],
        }))
    };
    let replicas = [replica("a")?, replica("b")?];
    let config = json!({"query": {"labels": {"site": "center"}, "sources": [{
        "name": "pair", "type": "remote_read", "urls": replicas.each_ref().map(Instance::read_url),
        "labels": {"site": "edge"}, "replica_labels": ["replica"],
    }]}});
    let varve = Instance::varve(varve, &config, &[])?;
    let mut pair = Pair { replicas, varve, interval_ms, report: PairReport::default() };
    pair.await_scrapes(0)?;
    let (watch, start_ms) = (Stopwatch::start(), now_ms());
    while pair.report.kills < 2 || watch.elapsed() < duration {
        let victim = pair.report.kills % 2;
        pair.await_scrapes(1 - victim)?;
        (0..phase_scrapes).try_for_each(|_| pair.observe())?;
        pair.replicas[victim].process.kill()?;
        pair.report.kills += 1;
        (0..phase_scrapes).try_for_each(|_| pair.observe())?;
        pair.replicas[victim].process.start()?;
    }
    pair.report.history = pair.check(start_ms + WINDOW_SCRAPES * interval_ms)?;
    Ok(pair.report)
}

impl Pair {
    /// Observes until a replica has scraped every target again.
    fn await_scrapes(&mut self, replica: usize) -> anyhow::Result<()> {
        let (watch, query) =
            (Stopwatch::start(), format!("timestamp({COUNTER}) * 1000 > {}", now_ms()));
        while self.replicas[replica].client.vector(&query, now_ms())?.len() < TARGETS {
            ensure!(watch.elapsed() < SCRAPE_TIMEOUT, "replica {replica} does not scrape");
            self.observe()?;
        }
        Ok(())
    }

    fn observe(&mut self) -> anyhow::Result<()> {
        pause(Duration::from_millis(self.interval_ms.unsigned_abs()));
        let findings = self.check(now_ms() - WINDOW_SCRAPES * self.interval_ms)?;
        self.report.live.add(findings.faults);
        self.report.checks += 1;
        Ok(())
    }

    /// Checks `rate` from `start_ms` until now, and the samples in its windows.
    fn check(&self, start_ms: i64) -> anyhow::Result<Findings> {
        let (end_ms, window_ms) = (now_ms(), WINDOW_SCRAPES * self.interval_ms);
        let samples = |server: &Instance, margin_ms: i64| {
            let range_ms = end_ms - start_ms + window_ms + 2 * margin_ms;
            by_target(
                &server.client,
                &format!("{COUNTER}[{range_ms}ms]"),
                EvalTime::Instant(end_ms + margin_ms),
            )
        };
        // The replicas come first, so that Varve sees at least their samples.
        let [a, b] = self.replicas.each_ref().map(|replica| match replica.process.pid() {
            Ok(_) => samples(replica, 0),
            Err(_) => Ok(BTreeMap::new()),
        });
        let (a, b, merged) = (a?, b?, samples(&self.varve, 2 * self.interval_ms)?);
        let range = QueryRange { start_ms, end_ms, step_ms: self.interval_ms };
        let rate = format!("rate({COUNTER}[{window_ms}ms])");
        let rates = by_target(&self.varve.client, &rate, EvalTime::Range(range))?;
        let mut findings = Findings::default();
        for target in a.keys().chain(b.keys().filter(|target| !a.contains_key(*target))) {
            let [a, b, merged, rates] =
                [&a, &b, &merged, &rates].map(|all| all.get(target).map_or(&[][..], Vec::as_slice));
            findings.add_samples([a, b], merged, self.interval_ms);
            findings.add_rates(merged, rates, range);
        }
        Ok(findings)
    }
}

fn by_target(
    client: &QueryClient,
    query: &str,
    time: EvalTime,
) -> anyhow::Result<BTreeMap<String, Samples>> {
    let (_, body) = served::evaluate(client, query, time)?;
    let result = answer::read(&body).map_err(anyhow::Error::msg).context(query.to_owned())?;
    ensure!(
        !result.annotations.iter().any(|it| it.is_warning),
        "{query}: {:?}",
        result.annotations
    );
    let QueryValue::Matrix(matrix) = result.value else { bail!("{query} returns no matrix") };
    let mut targets = BTreeMap::new();
    for series in matrix {
        let samples =
            series.points.iter().filter_map(|it| Some((it.timestamp_ms, it.value.float()?)));
        let is_new =
            targets.insert(series.labels.get("instance").to_owned(), samples.collect()).is_none();
        ensure!(
            is_new && series.labels.get("replica").is_empty(),
            "{} is not deduplicated",
            series.labels
        );
    }
    Ok(targets)
}

impl Findings {
    fn add_samples(
        &mut self,
        replicas: [&[(i64, f64)]; 2],
        merged: &[(i64, f64)],
        interval_ms: i64,
    ) {
        let resets =
            |samples: &[(i64, f64)]| samples.windows(2).filter(|it| it[1].1 < it[0].1).count();
        let origin = |sample| replicas.iter().position(|samples| samples.contains(sample));
        let mut union = replicas.concat();
        union.sort_by_key(|sample| sample.0);
        self.union_resets += resets(&union);
        self.faults.resets += resets(merged);
        let is_covered =
            |at_ms: i64| merged.iter().any(|it| (it.0 - at_ms).abs() < 2 * interval_ms);
        self.faults.gaps += union.iter().filter(|sample| !is_covered(sample.0)).count();
        merged.iter().filter_map(origin).for_each(|replica| self.taken[replica] += 1);
        for pair in merged.windows(2) {
            let distance_ms = pair[1].0 - pair[0].0;
            let is_seam = origin(&pair[0]).zip(origin(&pair[1])).is_some_and(|(a, b)| a != b);
            let is_duplicate = distance_ms <= 0 || (is_seam && distance_ms < interval_ms * 3 / 4);
            self.faults.duplicates += usize::from(is_duplicate);
            self.distance_max_ms = self.distance_max_ms.max(distance_ms);
        }
    }

    fn add_rates(&mut self, merged: &[(i64, f64)], rates: &[(i64, f64)], range: QueryRange) {
        for at_ms in range.times() {
            let window = at_ms - WINDOW_SCRAPES * range.step_ms + 1..=at_ms;
            // Two suffice, but a scrape between both queries can displace two others.
            let has_samples = merged.iter().filter(|it| window.contains(&it.0)).count() >= 4;
            self.faults.gaps += usize::from(has_samples && !rates.iter().any(|it| it.0 == at_ms));
            self.steps += 1;
        }
        self.faults.resets += rates.iter().filter(|it| !(0.0..RATE_MAX).contains(&it.1)).count();
        self.rates.extend(rates.iter().map(|it| it.1));
    }
}

impl Faults {
    const fn add(&mut self, other: Self) {
        self.gaps += other.gaps;
        self.duplicates += other.duplicates;
        self.resets += other.resets;
    }
}

impl PairReport {
    /// Whether there was no fault, in a result with samples of both replicas.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        let Findings { faults, taken, rates, .. } = &self.history;
        [self.live, *faults] == [Faults::default(); 2] && !taken.contains(&0) && !rates.is_empty()
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} gaps, {} duplicates, {} false resets",
            self.gaps, self.duplicates, self.resets
        )
    }
}

impl fmt::Display for PairReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Findings { faults, taken: [a, b], distance_max_ms, steps, rates, union_resets } =
            &self.history;
        let [min, max] =
            [f64::min, f64::max].map(|pick| rates.iter().copied().fold(f64::NAN, pick));
        writeln!(f, "{} checks during {} kills: {}", self.checks, self.kills, self.live)?;
        writeln!(f, "the whole time: {faults}")?;
        writeln!(f, "  {a} samples of replica a and {b} of b, at most {distance_max_ms} ms apart")?;
        writeln!(
            f,
            "  rate at {} of {steps} steps, from {min:.3} to {max:.3}; the true rate is 1",
            rates.len()
        )?;
        write!(f, "  a plain union of both replicas has {union_resets} false resets")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_faults_are_found() {
        let a = [(0, 5.0), (10, 15.0)];
        let b = [(2, 3.0), (12, 13.0), (22, 23.0), (32, 33.0)];
        let faults = |merged: &[(i64, f64)], rates: &[(i64, f64)]| {
            let mut findings = Findings::default();
            findings.add_samples([&a, &b], merged, 10);
            findings.add_rates(merged, rates, QueryRange { start_ms: 40, end_ms: 40, step_ms: 10 });
            let Faults { gaps, duplicates, resets } = findings.faults;
            [gaps, duplicates, resets]
        };
        let (correct, rate) = ([a[0], a[1], b[2], b[3]], [(40, 1.0)]);
        assert_eq!(faults(&correct, &rate), [0, 0, 0]);
        assert_eq!(faults(&a, &rate), [1, 0, 0]);
        assert_eq!(faults(&[a[0], a[1], b[1], b[2], b[3]], &rate), [0, 1, 1]);
        assert_eq!(faults(&correct, &[]), [1, 0, 0]);
        assert_eq!(faults(&correct, &[(40, 1e8)]), [0, 0, 1]);
    }
}
