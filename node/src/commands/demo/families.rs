//! The metrics of the demo, as `metrics.json` describes them: an assistant that people talk to, the hosts that it runs
//! on, and its Kubernetes.
//!
//! A family has a series for each combination of the labels in `by`, with their share of `level`. In a histogram, each
//! label may also say how many times slower it is than the `median`.
//!
//! | `curve` | a gauge … |
//! |---|---|
//! | `daily`, `steady` | goes around its level, by day and night or always the same; so do what counters count |
//! | `filling`, `draining` | rises to its level, or falls from it, within `period_s`, and begins again |
//! | `constant`, `start` | is its level, or the time at which the program was started |

use std::collections::BTreeMap;
use std::f64::consts::PI;

use anyhow::Context;
use model::Labels;
use model::labels::METRIC_NAME;
use serde::Deserialize;

use super::curve::Curve;
use super::series::{DemoSeries, Flow, Measure, Starts};

const METRICS: &str = include_str!("metrics.json");

/// Labels that all series of an instance have in common.
pub(super) const CLUSTER: &str = "demo";
pub(super) const NAMESPACE: &str = "assistant";

/// New versions come on Tuesdays at nine, to one instance after the other. Unix time begins with a Thursday.
const FIRST_START_S: f64 = (5.0 * 24.0 + 9.0) * 3_600.0;
const NEXT_INSTANCE_S: f64 = 600.0;

/// So many requests are slower than the others, by this factor. By day, there are more of them.
const SLOW_SHARE: f64 = 0.1;
const SLOWER: f64 = 4.0;

/// How closely durations lie around their median (log-logistic distribution).
const CLOSENESS: f64 = 4.0;

/// A program with its metrics.
#[derive(Debug)]
pub(super) struct DemoInstance {
    pub(super) job: String,
    pub(super) name: String,
    /// Whether nodes scrape it. Others send their samples.
    pub(super) is_scraped: bool,
    pub(super) families: Vec<DemoFamily>,
}

#[derive(Debug)]
pub(super) struct DemoFamily {
    pub(super) name: String,
    /// `counter`, `gauge` or `histogram`.
    pub(super) kind: &'static str,
    pub(super) help: String,
    pub(super) series: Vec<DemoSeries>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Metrics {
    jobs: Vec<Job>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Job {
    job: String,
    instances: Vec<String>,
    restart_days: u32,
    #[serde(default)]
    is_scraped: bool,
    families: Vec<Family>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Family {
    name: String,
    #[serde(rename = "type")]
    kind: Kind,
    help: String,
    level: f64,
    #[serde(default)]
    curve: CurveName,
    #[serde(default)]
    period_s: f64,
    /// Digits after the point.
    #[serde(default)]
    digits: i32,
    /// Labels, as `name=value,name=value`.
    #[serde(default)]
    by: Vec<BTreeMap<String, Share>>,
    /// Of a histogram, in seconds.
    #[serde(default)]
    median: f64,
    /// The upper bounds of its buckets, but for the last one.
    #[serde(default)]
    le: Vec<f64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Counter,
    Gauge,
    Histogram,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum CurveName {
    #[default]
    Daily,
    Steady,
    Filling,
    Draining,
    Constant,
    Start,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(untagged)]
enum Share {
    Part(f64),
    /// The second number says how many times slower it is.
    Slower(f64, f64),
}

/// A combination of labels.
#[derive(Debug)]
struct Part<'a> {
    labels: Vec<(&'a str, &'a str)>,
    share: f64,
    slowness: f64,
}

/// What all series of an instance have in common.
#[derive(Debug, Clone, Copy)]
struct Origin<'a> {
    job: &'a str,
    instance: &'a str,
    seed: u64,
    starts: Starts,
}

/// All programs of the demo. Their noise follows from `seed`.
///
/// # Errors
/// When `metrics.json` has a mistake, which a test finds.
pub(super) fn instances(seed: u64) -> anyhow::Result<Vec<DemoInstance>> {
    let metrics: Metrics = serde_json::from_str(METRICS).context("the demo's metrics")?;
    let of_job = |job: &Job| {
        let instances = job.instances.iter().zip(0_u32..);
        instances.map(|(name, number)| job.instance(name, number, seed)).collect::<Vec<_>>()
    };
    Ok(metrics.jobs.iter().flat_map(of_job).collect())
}

impl DemoInstance {
    pub(super) fn series(&self) -> impl Iterator<Item = &DemoSeries> {
        self.families.iter().flat_map(|family| &family.series)
    }
}

impl Job {
    fn instance(&self, name: &str, number: u32, seed: u64) -> DemoInstance {
        let starts = Starts {
            first_s: FIRST_START_S + f64::from(number) * NEXT_INSTANCE_S,
            period_s: f64::from(self.restart_days) * 86_400.0,
        };
        let origin = Origin { job: &self.job, instance: name, seed, starts };
        DemoInstance {
            job: self.job.clone(),
            name: name.to_owned(),
            is_scraped: self.is_scraped,
            families: self.families.iter().map(|family| family.of(origin)).collect(),
        }
    }
}

impl Family {
    fn of(&self, origin: Origin<'_>) -> DemoFamily {
        let parts = self.parts();
        let series = parts.iter().flat_map(|part| match self.kind {
            Kind::Histogram => self.histogram(part, origin),
            Kind::Counter | Kind::Gauge => vec![self.number(part, origin)],
        });
        DemoFamily {
            name: self.name.clone(),
            kind: self.kind.name(),
            help: self.help.clone(),
            series: series.collect(),
        }
    }

    /// All combinations of labels.
    fn parts(&self) -> Vec<Part<'_>> {
        let mut parts = vec![Part { labels: vec![], share: 1.0, slowness: 1.0 }];
        for label in &self.by {
            let with_label = parts.iter().flat_map(|part| {
                label.iter().map(move |(labels, share)| part.with(labels, *share))
            });
            parts = with_label.collect();
        }
        parts
    }

    fn number(&self, part: &Part<'_>, origin: Origin<'_>) -> DemoSeries {
        let labels = origin.labels(&self.name, part, None);
        let (level, hash) = (self.level * part.share, origin.hash(&labels));
        let curve = match self.curve {
            CurveName::Steady => Curve::steady(hash),
            _ => Curve::daily(hash),
        };
        let ramp = |from, to| Measure::Ramp { from, to, period_s: self.period_s };
        let measure = match self.curve {
            _ if self.kind == Kind::Counter => Measure::Counter(vec![Flow { level, curve }]),
            CurveName::Daily | CurveName::Steady => Measure::Level(Flow { level, curve }),
            CurveName::Filling => ramp(0.35 * level, level),
            CurveName::Draining => ramp(level, 0.65 * level),
            CurveName::Constant => Measure::Constant(level),
            CurveName::Start => Measure::Start,
        };
        DemoSeries { labels, measure, starts: origin.starts, digits: self.digits }
    }

    fn histogram(&self, part: &Part<'_>, origin: Origin<'_>) -> Vec<DemoSeries> {
        let (level, median_s) = (self.level * part.share, self.median * part.slowness);
        let hash = origin.hash(&origin.labels(&self.name, part, None));
        // All series of a histogram count the same requests.
        let (usual, slow) = (Curve::daily(hash), Curve::rush(hash.rotate_left(16)));
        let counter = |end: &str, le: Option<&str>, digits: i32, [of_usual, of_slow]: [f64; 2]| {
            let usual = Flow { level: level * (1.0 - SLOW_SHARE) * of_usual, curve: usual.clone() };
            let slow = Flow { level: level * SLOW_SHARE * of_slow, curve: slow.clone() };
            DemoSeries {
                labels: origin.labels(&format!("{}{end}", self.name), part, le),
                measure: Measure::Counter(vec![usual, slow]),
                starts: origin.starts,
                digits,
            }
        };
        let medians_s = [median_s, median_s * SLOWER];
        let bucket = |le: &f64| {
            let shares = medians_s.map(|median_s| 1.0 / (1.0 + (median_s / le).powf(CLOSENESS)));
            counter("_bucket", Some(&format!("{le:?}")), 0, shares)
        };
        let mean = PI / CLOSENESS / (PI / CLOSENESS).sin();
        let rest = [
            counter("_bucket", Some("+Inf"), 0, [1.0; 2]),
            counter("_sum", None, 3, medians_s.map(|median_s| median_s * mean)),
            counter("_count", None, 0, [1.0; 2]),
        ];
        self.le.iter().map(bucket).chain(rest).collect()
    }
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl<'a> Part<'a> {
    /// The same with some `name=value`.
    fn with(&self, labels: &'a str, share: Share) -> Self {
        let (share, slowness) = match share {
            Share::Part(share) => (share, 1.0),
            Share::Slower(share, slowness) => (share, slowness),
        };
        let new = labels.split(',').filter_map(|label| label.split_once('='));
        Self {
            labels: self.labels.iter().copied().chain(new).collect(),
            share: self.share * share,
            slowness: self.slowness * slowness,
        }
    }
}

impl Origin<'_> {
    fn labels(&self, name: &str, part: &Part<'_>, le: Option<&str>) -> Labels {
        let own = [
            (METRIC_NAME, name),
            ("cluster", CLUSTER),
            ("namespace", NAMESPACE),
            ("job", self.job),
            ("instance", self.instance),
        ];
        let le = le.map(|le| ("le", le));
        Labels::from_pairs(own.into_iter().chain(part.labels.iter().copied()).chain(le))
    }

    /// What the noise of a series follows from.
    fn hash(&self, labels: &Labels) -> u64 {
        let seed = self.seed.to_string();
        let pairs = labels.iter().chain([("seed", seed.as_str())]);
        Labels::from_pairs(pairs).prometheus_hash()
    }
}

#[cfg(test)]
mod tests;
