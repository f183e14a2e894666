//! Range queries, and the rule by which their results are compared.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, bail, ensure};
use model::calendar::rfc3339;
use serde::Deserialize;
use testkit::query::{MatrixSeries, NO_CACHE, QueryClient, milliseconds, seconds};

use super::history::HOUR_MS;

/// The relative difference up to which two values are equal.
const TOLERANCE: f64 = 0.01;

/// A range query.
#[derive(Debug, Clone)]
pub(super) struct Graph {
    pub(super) query: String,
    pub(super) start_ms: i64,
    pub(super) end_ms: i64,
    pub(super) step_ms: i64,
    /// The `max_source_resolution` with which Thanos Query finds all data. Varve has to find them without it.
    pub(super) resolution: &'static str,
}

/// A successful response.
#[derive(Debug, Default)]
pub(super) struct GraphAnswer {
    /// By labels and time.
    pub(super) points: BTreeMap<(String, i64), f64>,
    pub(super) warnings: Vec<String>,
    pub(super) infos: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Envelope {
    data: Option<Matrix>,
    warnings: Vec<String>,
    infos: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Matrix {
    result: Vec<MatrixSeries>,
}

impl Graph {
    /// One step, for which Thanos Query may use any resolution.
    pub(super) fn at(query: &str, time_ms: i64) -> Self {
        let query = query.to_owned();
        Self { query, start_ms: time_ms, end_ms: time_ms, step_ms: HOUR_MS, resolution: "1h" }
    }

    /// Whether it shows how many observations a native histogram gets.
    pub(super) fn is_histogram_rate(&self) -> bool {
        self.query.starts_with("histogram_count(rate(")
    }

    pub(super) fn ask_thanos(&self, client: &QueryClient) -> anyhow::Result<GraphAnswer> {
        self.ask(client, &[("max_source_resolution", self.resolution)]).context("Thanos Query")
    }

    pub(super) fn ask(
        &self,
        client: &QueryClient,
        params: &[(&str, &str)],
    ) -> anyhow::Result<GraphAnswer> {
        let [start, end, step] = [self.start_ms, self.end_ms, self.step_ms].map(seconds);
        let mut all = vec![("query", self.query.as_str()), ("start", start.as_str())];
        all.extend([("end", end.as_str()), ("step", step.as_str()), NO_CACHE]);
        all.extend_from_slice(params);
        let (status, body) = client.get("/api/v1/query_range", &all)?;
        ensure!(status == 200, "{status} {}", body.trim_end());
        let Envelope { data, warnings, infos } = serde_json::from_str(&body)?;
        let mut points = BTreeMap::new();
        for series in data.context("the response has no data")?.result {
            for (time, value) in &series.values {
                let key = (format!("{:?}", series.metric), milliseconds(*time));
                points.insert(key, value.parse::<f64>()?);
            }
        }
        Ok(GraphAnswer { points, warnings, infos })
    }
}

impl fmt::Display for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (start, end) = (rfc3339(self.start_ms), rfc3339(self.end_ms));
        write!(f, "{} from {start} to {end}, step {}s", self.query, self.step_ms / 1_000)
    }
}

impl GraphAnswer {
    pub(super) fn without_warnings(self) -> anyhow::Result<Self> {
        ensure!(self.warnings.is_empty(), "unexpected warnings: {:?}", self.warnings);
        Ok(self)
    }

    /// Replaces each point by that of `raw` if they differ by at most the share that `tolerance` gives for its time.
    pub(super) fn rounded_to(mut self, raw: &Self, tolerance: impl Fn(i64) -> f64) -> Self {
        for (key, value) in &mut self.points {
            let Some(&exact) = raw.points.get(key) else { continue };
            if (*value - exact).abs() <= tolerance(key.1) * exact.abs() {
                *value = exact;
            }
        }
        self
    }

    /// It has the points of `expected`, which must have some, and no others.
    pub(super) fn check_equals(&self, expected: &Self) -> anyhow::Result<()> {
        ensure!(!expected.points.is_empty(), "the expected result is empty");
        self.check_matches(expected, expected)
    }

    /// Each point equals that of `reference`, or is at least as close to `raw`. A missing point is infinitely far from a value.
    pub(super) fn check_matches(&self, reference: &Self, raw: &Self) -> anyhow::Result<()> {
        let mut keys: Vec<_> = self.points.keys().chain(reference.points.keys()).collect();
        keys.sort();
        keys.dedup();
        let values =
            |key: &(String, i64)| [self, reference, raw].map(|it| it.points.get(key).copied());
        let wrong: Vec<_> =
            keys.iter().copied().filter(|key| !is_acceptable(values(key))).collect();
        let Some(&key) = wrong.first() else { return Ok(()) };
        let [found, expected, exact] = values(key);
        bail!(
            "{} of {} points differ, first {} at {}: {found:?} instead of {expected:?}{}",
            wrong.len(),
            keys.len(),
            key.0,
            rfc3339(key.1),
            if exact == expected {
                String::new()
            } else {
                format!(", or {exact:?} from raw samples")
            },
        )
    }
}

fn is_acceptable([found, reference, raw]: [Option<f64>; 3]) -> bool {
    let distance = |a: Option<f64>, b: Option<f64>| match (a, b) {
        (Some(a), Some(b)) => (a - b).abs(),
        (None, None) => 0.0,
        _ => f64::INFINITY,
    };
    let error = distance(found, raw);
    distance(found, reference) <= TOLERANCE * reference.map_or(0.0, f64::abs)
        || (error.is_finite() && error <= distance(reference, raw))
}

#[cfg(test)]
mod tests {
    use super::{GraphAnswer, is_acceptable};

    #[test]
    fn only_points_within_their_tolerance_are_rounded() {
        let answer = |values: [f64; 3]| GraphAnswer {
            points: (0..).zip(values).map(|(t, value)| ((String::new(), t), value)).collect(),
            ..GraphAnswer::default()
        };
        let tolerance = |t: i64| if t == 0 { 0.0 } else { 0.05 };
        let rounded = answer([98.0, 98.0, 90.0]).rounded_to(&answer([100.0; 3]), tolerance);
        assert_eq!(rounded.points, answer([98.0, 100.0, 90.0]).points);
    }

    #[test]
    fn a_value_equals_the_reference_or_is_closer_to_the_raw_data() {
        for (values, expected) in [
            ([Some(100.9), Some(100.0), Some(50.0)], true),
            ([Some(102.0), Some(100.0), Some(50.0)], false),
            ([Some(60.0), Some(100.0), Some(50.0)], true),
            ([Some(60.0), None, Some(50.0)], true),
            ([Some(60.0), None, None], false),
            ([None, Some(100.0), None], true),
            ([None, Some(100.0), Some(50.0)], false),
            ([Some(f64::NAN), Some(100.0), Some(50.0)], false),
        ] {
            assert_eq!(is_acceptable(values), expected, "{values:?}");
        }
    }
}
