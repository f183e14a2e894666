//! A ruler for tests: real queries over series in memory, records in memory, and a clock that follows the runtime's.

pub(crate) mod flaws;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alerting::group::RuleGroupId;
use alerting::rule_file::RuleFileOptions;
use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use chassis::Context;
use chassis::conditions::PartitionOutage;
use chassis::limits::LimitsWatch;
use chassis::problems::{ProblemHandle, ProblemKind};
use cluster::records::{MemoryRecords, Records};
use cluster::{
    Append, Appended, Evaluate, Evaluated, Evaluation, RoutingTable, RoutingTableWatch, TimeSeries,
    Topology, TopologyWatch,
};
use config::ConfigFile;
use model::{Clock, Failure, FailureKind, Labels, RegionMap, Sample, TenantId, TimestampMs};
use parking_lot::Mutex;
use promql::fragment::CounterSign;
use promql::local::{Local, LocalResult};
use promql::memory::{MemorySeries, MemorySource};
use promql::op::{OpError, OperatorRuntime};
use promql::parse::ParseOptions;
use promql::plan::{PlanContext, Program, Pushdown};
use promql::roster::NameRemoval;
use promql::row::Cell;
use tokio::sync::watch;
use tokio::time::Instant;
use tower::ServiceExt;

use crate::alertmanagers::Alertmanagers;
use crate::config::Config;
use crate::node_files::rule_files::{GroupDefaults, propose_rules};
use crate::node_files::{RulerSettings, SettingsSource};
use crate::role::{Ruler, RulerParts};
use flaws::{Flaw, FlawedRecords};

/// When tests begin: a whole minute.
pub(crate) const START_MS: TimestampMs = 1_767_225_600_000;

/// The file that the rules of tests are from.
pub(crate) const FILE: &str = "/etc/rules.yml";

/// The name of the first ruler.
const NAME: &str = "ruler:9009";

/// Queries with this range read an archive that hangs.
const HANGING_RANGE: &str = "[30d]";

/// How long a query may take by default.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Shows the time of a runtime, which a test may have paused.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TestClock(pub(crate) Instant);

/// Series in memory, which answer queries and take samples.
#[derive(Debug, Default)]
pub(crate) struct MemorySamples {
    series: Mutex<BTreeMap<Labels, BTreeMap<TimestampMs, f64>>>,
    /// Why nothing can be read.
    failure: Mutex<Option<&'static str>>,
    /// Whether queries find nothing, and do not say that this is wrong.
    is_lost: Mutex<bool>,
    /// Whether queries that read sources time out.
    pub(crate) sources_hang: Mutex<bool>,
    /// Queries that contain this text time out.
    pub(crate) slow_text: Mutex<Option<&'static str>>,
    /// How long a write takes.
    pub(crate) write_delay: Mutex<Option<Duration>>,
    /// The tasks that have run a query.
    pub(crate) query_tasks: Mutex<HashSet<tokio::task::Id>>,
}

/// A ruler, and all that it works with.
#[derive(Debug)]
pub(crate) struct RulerSite {
    pub(crate) ruler: Ruler,
    pub(crate) samples: Arc<MemorySamples>,
    pub(crate) records: MemoryRecords,
    pub(crate) clock: TestClock,
    pub(crate) parts: RulerParts,
    settings: watch::Sender<Arc<RulerSettings>>,
    flaws: Vec<Flaw>,
    flawed: Arc<FlawedRecords>,
    problems: Mutex<BTreeMap<ProblemKind, ProblemHandle>>,
}

/// Queries of tests may use whatever they want.
#[derive(Debug)]
struct Unlimited;

impl Clock for TestClock {
    fn now_ms(&self) -> TimestampMs {
        START_MS + i64::try_from(self.0.elapsed().as_millis()).expect("tests are short")
    }
}

impl MemorySamples {
    /// Adds a number to the series `name{job="a"}` for every 15 seconds from one second after the start to another.
    pub(crate) fn add(&self, series: &str, from_s: i64, until_s: i64, value: f64) {
        let (name, job) = series.split_once(' ').unwrap_or((series, ""));
        self.add_series(&[("__name__", name), ("job", job)], from_s, until_s, value);
    }

    /// The same for any labels.
    pub(crate) fn add_series(
        &self,
        labels: &[(&str, &str)],
        from_s: i64,
        until_s: i64,
        value: f64,
    ) {
        let mut all = self.series.lock();
        let samples = all.entry(Labels::from_pairs(labels.iter().copied())).or_default();
        samples.extend((from_s..until_s).step_by(15).map(|at_s| (START_MS + at_s * 1000, value)));
    }

    /// The samples of the series whose labels contain `text`: seconds after the start with values.
    pub(crate) fn shown(&self, text: &str) -> Vec<String> {
        let all = self.series.lock();
        let shown = all.iter().filter(|(labels, _)| labels.to_string().contains(text));
        let shown = shown.map(|(labels, samples)| {
            let samples = samples.iter().map(|(at_ms, value)| {
                let at_s = (at_ms - START_MS) as f64 / 1e3;
                let is_stale = model::sample::is_stale(*value);
                if is_stale { format!("{at_s}:end") } else { format!("{at_s}:{value}") }
            });
            format!("{labels} {}", samples.collect::<Vec<_>>().join(" "))
        });
        shown.collect()
    }

    /// Says why queries fail from now on, if they do.
    pub(crate) fn fail(&self, why: Option<&'static str>) {
        *self.failure.lock() = why;
    }

    /// Has queries find nothing from now on, as if that was all there is.
    pub(crate) fn lose(&self) {
        *self.is_lost.lock() = true;
    }

    fn source(&self) -> MemorySource {
        if *self.is_lost.lock() {
            return MemorySource(vec![]);
        }
        let all = self.series.lock();
        MemorySource(
            all.iter()
                .map(|(labels, samples)| {
                    let samples = samples.iter().map(|(at_ms, value)| (*at_ms, *value));
                    MemorySeries::of_numbers(labels.clone(), samples.collect())
                })
                .collect(),
        )
    }
}

#[async_trait]
impl Evaluate for MemorySamples {
    fn parse_options(&self) -> ParseOptions {
        ParseOptions::default()
    }

    async fn evaluate(&self, evaluation: Evaluation) -> Result<Evaluated, Failure> {
        self.query_tasks.lock().extend(tokio::task::try_id());
        if let Some(why) = *self.failure.lock() {
            return Err(Failure::new(FailureKind::Unavailable, "err-varve-no-leader", why));
        }
        let Evaluation { tenant, expression, grid, timeout, reads_sources, .. } = evaluation;
        let is_slow = self.slow_text.lock().is_some_and(|text| expression.text().contains(text));
        if is_slow
            || expression.text().contains(HANGING_RANGE)
            || (reads_sources && *self.sources_hang.lock())
        {
            tokio::time::sleep(timeout.unwrap_or(QUERY_TIMEOUT)).await;
            return Err(Failure::new(FailureKind::Timeout, "err-varve-query-timeout", "timed out"));
        }
        let source = self.source();
        let context = PlanContext {
            tenant: &tenant,
            grid,
            is_range: false,
            end_ms: grid.end_ms(),
            lookback_ms: 300_000,
            subquery_step_ms: 60_000,
            removal: NameRemoval::Immediate,
            uses_starts: false,
            counters: CounterSign::Name,
            counted: None,
            pushdown: Pushdown::All,
            rt: &Unlimited,
        };
        let program = Program::plan(expression.text(), expression.expr(), &context)?;
        let local = Local { partitions: &[&source], rt: &Unlimited };
        let series = match local.run(&program).map_err(|error| error.failure)? {
            LocalResult::Scalar(scalar) => {
                vec![time_series(Labels::empty(), vec![(grid.start_ms, scalar.at(0))])]
            }
            LocalResult::Text(_) => vec![],
            LocalResult::Samples(series) => {
                series.into_iter().map(|it| time_series(it.labels, it.numbers)).collect()
            }
            LocalResult::Rows { rows, .. } => {
                let rows = rows.into_iter().filter_map(|(labels, row)| match row.at(0) {
                    Cell::Number(number) => {
                        Some(time_series(labels, vec![(grid.start_ms, number)]))
                    }
                    Cell::Absent | Cell::Histogram(_) => None,
                });
                rows.collect()
            }
        };
        Ok(Evaluated { series, ..Evaluated::default() })
    }
}

#[async_trait]
impl Append for MemorySamples {
    async fn append(&self, _: &TenantId, series: &[TimeSeries]) -> Result<Appended, Failure> {
        let delay = *self.write_delay.lock();
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }
        let (mut all, mut appended) = (self.series.lock(), Appended::default());
        for TimeSeries { labels, samples, .. } in series {
            let stored = all.entry(labels.clone()).or_default();
            for Sample { timestamp_ms, value } in samples {
                let before = *stored.entry(*timestamp_ms).or_insert(*value);
                if before.to_bits() != value.to_bits() {
                    *appended.rejected.entry("err-varve-duplicate-timestamp").or_default() += 1;
                    appended.first_rejection = Some(format!("duplicate sample for {labels}"));
                }
            }
        }
        Ok(appended)
    }
}

fn time_series(labels: Labels, numbers: Vec<(TimestampMs, f64)>) -> TimeSeries {
    let samples = numbers.into_iter().map(|(timestamp_ms, value)| Sample { timestamp_ms, value });
    TimeSeries { labels, samples: samples.collect(), histograms: vec![] }
}

impl OperatorRuntime for Unlimited {
    fn reserve(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn release(&self, _: usize) {}

    fn check(&self) -> Result<(), OpError> {
        Ok(())
    }

    fn count_samples(&self, _: usize) -> Result<(), OpError> {
        Ok(())
    }
}

impl RulerSite {
    /// A ruler alone, whose node has a file with these rules.
    pub(crate) fn start(rules: &str) -> Self {
        Self::start_with(rules, &[])
    }

    /// The same with something that goes wrong.
    pub(crate) fn start_with(rules: &str, flaws: &[Flaw]) -> Self {
        let clock = TestClock(Instant::now());
        Self::join(
            MemoryRecords::default(),
            Arc::default(),
            clock,
            (NAME, None),
            settings_of(rules, 0),
            flaws,
        )
    }

    /// The next process of the same node, after a crash.
    pub(crate) fn restart(&self, rules: &str) -> Self {
        self.restart_with(settings_of(rules, 0))
    }

    /// The same with any settings.
    pub(crate) fn restart_with(&self, settings: RulerSettings) -> Self {
        self.replace_with(self.parts.node, settings)
    }

    /// A process of any node, after this one has crashed.
    pub(crate) fn replace_with(&self, node: Option<u64>, settings: RulerSettings) -> Self {
        self.parts.context.tasks.stop();
        let samples = Arc::clone(&self.samples);
        Self::join(self.records.clone(), samples, self.clock, (NAME, node), settings, &self.flaws)
    }

    /// A second ruler of the same cluster, which owns nothing. Each answers the questions of the other.
    pub(crate) fn add_ruler(&self, name: &str, settings: RulerSettings) -> Self {
        let (records, samples) = (self.records.clone(), Arc::clone(&self.samples));
        let flaws = [Flaw::OwnsNothing];
        let other = Self::join(records, samples, self.clock, (name, None), settings, &flaws);
        self.flawed.others.lock().insert(name.to_owned(), other.ruler.clone());
        other.flawed.others.lock().insert(self.parts.name.to_string(), self.ruler.clone());
        other
    }

    fn join(
        records: MemoryRecords,
        samples: Arc<MemorySamples>,
        clock: TestClock,
        (name, node): (&str, Option<u64>),
        settings: RulerSettings,
        flaws: &[Flaw],
    ) -> Self {
        let settings = watch::Sender::new(Arc::new(settings));
        let flawed = FlawedRecords::new(&records, flaws);
        let routes = RoutingTable { regions: RegionMap::even(1, 1), partitions: Vec::new() };
        let parts = RulerParts {
            config: Arc::new(Config { limits: Some(LimitsWatch::default()), ..Config::default() }),
            context: Context::new(Arc::new(clock)),
            name: name.into(),
            node,
            records: Arc::<FlawedRecords>::clone(&flawed),
            lease: Arc::<FlawedRecords>::clone(&flawed),
            routes: RoutingTableWatch::new(routes),
            topology: TopologyWatch::new(Topology::default()),
            settings: settings.subscribe(),
            rejected_objects: watch::Sender::default(),
        };
        let found = watch::Sender::new(Arc::new(Alertmanagers::default())).subscribe();
        let shared = || Arc::<MemorySamples>::clone(&samples);
        let ruler = Ruler::start(&parts, shared(), shared(), found)
            .expect("the settings are the usual ones");
        Self {
            ruler,
            samples,
            records,
            clock,
            parts,
            settings,
            flaws: flaws.to_vec(),
            flawed,
            problems: Mutex::default(),
        }
    }

    /// Has the node read other rules.
    pub(crate) fn reload(&self, rules: &str) {
        let requests = self.settings.borrow().requests + 1;
        self.settings.send_replace(Arc::new(settings_of(rules, requests)));
    }

    /// Replaces the settings, as the node does when a watch reports a change.
    pub(crate) fn update(&self, settings: RulerSettings) {
        self.settings.send_replace(Arc::new(settings));
    }

    /// Sets or clears a problem of the process.
    pub(crate) fn set_problem(&self, kind: ProblemKind, is_set: bool) {
        let problem = self.parts.context.problems.handle(kind);
        problem.report(is_set.then(|| "cause and remedy".to_owned()));
        self.problems.lock().insert(kind, problem);
        self.parts.context.conditions.update(|conditions| match kind {
            ProblemKind::WritesRefused
            | ProblemKind::QuorumLost
            | ProblemKind::QuorumUnreachable => {
                conditions.outage = if is_set { PartitionOutage::All } else { <_>::default() };
            }
            ProblemKind::RestoreInProgress => conditions.is_restoring = is_set,
            ProblemKind::NodeForgotten => conditions.is_forgotten = is_set,
            ProblemKind::ClusterCopied => conditions.is_copy = is_set,
            ProblemKind::ArchiveFailing => conditions.is_archive_failing = is_set,
            _ => {}
        });
    }

    /// Waits until so many seconds after the start.
    pub(crate) async fn at(&self, seconds: u64) {
        tokio::time::sleep_until(self.clock.0 + Duration::from_secs(seconds)).await;
    }

    /// What the ruler answers to a request.
    pub(crate) async fn ask(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let request = Request::builder().method(method).uri(path);
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let response = self.ruler.router().oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 24).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    /// The data of an answer of Prometheus' API.
    pub(crate) async fn get(&self, path: &str) -> serde_json::Value {
        let (status, text) = self.ask("GET", path, "").await;
        assert_eq!(status, 200, "{text}");
        serde_json::from_str::<serde_json::Value>(&text).unwrap()["data"].take()
    }

    /// The keys of all records that begin with `prefix`.
    pub(crate) async fn keys(&self, prefix: &str) -> Vec<String> {
        let found = self.records.read(prefix).await.unwrap().records;
        found.into_iter().map(|record| record.key.to_string()).collect()
    }
}

/// What a node with the default flags reads from a configuration, and the mistakes in that.
pub(crate) fn read_settings(file: &ConfigFile, requests: u64) -> (RulerSettings, Vec<String>) {
    RulerSettings::read(&SettingsSource {
        file,
        config: &Config::default(),
        reads_files: true,
        promql: ParseOptions::default(),
        external_url: "http://varve:9009/",
        requests,
    })
}

/// What a node has read that has a file with these rules, which are evaluated every half minute.
pub(crate) fn settings_of(rules: &str, requests: u64) -> RulerSettings {
    let (settings, mistakes) = read_settings(&ConfigFile::default(), requests);
    assert!(mistakes.is_empty(), "{mistakes:?}");
    let defaults = GroupDefaults { interval_ms: 30_000, query_offset_ms: 0 };
    let (tenant, options) = (TenantId::anonymous(), RuleFileOptions::default());
    let file = propose_rules(FILE, rules, &tenant, defaults, &options).expect("valid rules");
    RulerSettings { rule_files: vec![file], defaults, ..settings }
}

/// How many seconds after the start a group of [`FILE`] is evaluated first.
pub(crate) fn first_slot_s(group: &str) -> f64 {
    let id = RuleGroupId {
        tenant: TenantId::anonymous(),
        namespace: FILE.to_owned(),
        name: group.to_owned(),
    };
    (id.next_slot(Duration::from_secs(30), START_MS) - START_MS) as f64 / 1e3
}
