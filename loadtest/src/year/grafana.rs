//! What Grafana asks for panels of a week, a month and a year, with the answers of Prometheus beside ours.
//!
//! Where all windows begin and end with rollups, both are the same within 1e-9. With `$__rate_interval`, windows are a little
//! longer than a step. Where only hours are left they cut these, so that our answer is near, and says so.

use std::fmt::Debug;
use std::io::Write;

use anyhow::ensure;
use promql_oracle::fuzz::comparison::same_values;
use promql_oracle::{QueryResult, QueryValue, SampleValue, Series};
use serde::de::DeserializeOwned;
use testkit::clock::Stopwatch;
use testkit::query::{LabelMap, QueryClient, unpack};

use super::load::{COMPARED, DAY_MS, STEP_MS};
use crate::answer;
use crate::fleet::Fleet;

/// Days of a panel, and the seconds between its steps: Grafana's choice for a panel of 1,000 pixels.
const RANGES: [(i64, i64); 3] = [(7, 600), (30, 1_800), (365, 21_600)];

/// `$instance` stands for all hosts, as with a variable that has several values.
const PANELS: [&str; 8] = [
    "sum by (instance) (rate(node_cpu_seconds_total{instance=~\"$instance\",run=\"$run\"}[$__rate_interval]))",
    "sum by (mode) (increase(node_cpu_seconds_total{run=\"$run\"}[$__interval]))",
    "histogram_quantile(0.75, sum by (le) (rate(http_request_duration_seconds_bucket{run=\"$run\"}[$__rate_interval])))",
    "avg_over_time(node_pressure_ratio{run=\"$run\"}[$__interval])",
    "max by (instance) (max_over_time(node_pressure_ratio{run=\"$run\"}[$__interval]))",
    "sum(resets(node_pressure_ratio{run=\"$run\"}[$__interval]))",
    "node_pressure_ratio{instance=~\"$instance\",run=\"$run\"}",
    "count({__name__=~\"node_metric_.+\",run=\"$run\"})",
];

/// How far a result may be from the right one if it says that it is not exact.
const TOLERANCE: f64 = 0.1;
/// What such an answer says.
const APPROXIMATE: &str = "so these values are approximate";
/// As much of a difference is shown.
const SHOWN_CHARS: usize = 600;

/// A question, and who answers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sides<'a> {
    /// The nodes' base URLs, which are asked in turn.
    pub(super) nodes: &'a [String],
    /// That of Prometheus.
    pub(super) prometheus: &'a str,
    /// Whose samples.
    pub(super) fleet: &'a Fleet,
    /// The end of all samples.
    pub(super) end_ms: i64,
}

/// The times of a panel.
#[derive(Debug, Clone, Copy)]
struct Panel {
    step_s: i64,
    start_s: i64,
    end_s: i64,
}

impl Sides<'_> {
    /// Asks everything. Says whether all answers were right.
    pub(super) fn compare(self, out: &mut impl Write) -> anyhow::Result<bool> {
        let prometheus = QueryClient::new(self.prometheus);
        let mut is_right = true;
        for ((days, step_s), node) in RANGES.iter().zip(self.nodes.iter().cycle()) {
            let (panel, node) = (Panel::new(*days, *step_s, self.end_ms), QueryClient::new(node));
            for text in PANELS {
                let is_exact = *days < 60 || !text.contains("$__rate_interval");
                let query = panel.expand(text, self.fleet);
                let watch = Stopwatch::start();
                let ours = panel.ask(&node, &query);
                let took_ms = watch.seconds() * 1e3;
                let theirs = panel.ask(&prometheus, &query)?;
                let judged = ours.and_then(|ours| judge(ours, theirs, is_exact));
                is_right &= judged.is_ok();
                tell(&format!("{days} days, {took_ms:.0} ms: {text}"), judged, out)?;
            }
            let judged = panel.compare_lists(&node, &prometheus);
            is_right &= judged.is_ok();
            tell(&format!("{days} days: names, values and series"), judged, out)?;
        }
        Ok(is_right)
    }
}

fn tell(what: &str, judged: anyhow::Result<()>, out: &mut impl Write) -> anyhow::Result<()> {
    match judged {
        Ok(()) => writeln!(out, "ok     {what}")?,
        Err(error) => {
            let text: String = format!("{error:#}").chars().take(SHOWN_CHARS).collect();
            writeln!(out, "WRONG  {what}\n{text}")?;
        }
    }
    Ok(())
}

impl Panel {
    /// Grafana begins and ends with a full step.
    fn new(days: i64, step_s: i64, end_ms: i64) -> Self {
        let align = |t_ms: i64| t_ms / 1_000 / step_s * step_s;
        Self { step_s, start_s: align(end_ms - days * DAY_MS), end_s: align(end_ms) }
    }

    /// The query with its variables replaced, for a data source whose scrape interval is that of our samples.
    fn expand(self, text: &str, fleet: &Fleet) -> String {
        let scrape_s = STEP_MS / 1_000;
        let rate_interval_s = (self.step_s + scrape_s).max(4 * scrape_s);
        let hosts = (0..fleet.hosts).map(|host| Fleet::instance(host).replace('.', "\\\\."));
        text.replace("$__rate_interval", &format!("{rate_interval_s}s"))
            .replace("$__interval", &format!("{}s", self.step_s))
            .replace("$instance", &format!("({})", hosts.collect::<Vec<_>>().join("|")))
            .replace("$run", COMPARED)
    }

    fn ask(self, client: &QueryClient, query: &str) -> anyhow::Result<QueryResult> {
        let [start, end, step] =
            [self.start_s, self.end_s, self.step_s].map(|seconds| seconds.to_string());
        let params = [("end", &*end), ("query", query), ("start", &start), ("step", &step)];
        let (status, body) = client.post_form("/api/v1/query_range", &params)?;
        answer::read(&body).map_err(|error| anyhow::anyhow!("{status} to {query}: {error}"))
    }

    /// What is asked when a dashboard loads, and while somebody types.
    fn compare_lists(self, ours: &QueryClient, theirs: &QueryClient) -> anyhow::Result<()> {
        let (start, end) = (self.start_s.to_string(), self.end_s.to_string());
        let selector = format!("{{run=\"{COMPARED}\"}}");
        let params = [
            ("end", end.as_str()),
            ("limit", "40000"),
            ("match[]", selector.as_str()),
            ("start", start.as_str()),
        ];
        let get = |client: &QueryClient, path: &str| client.get(path, &params);
        let post = |client: &QueryClient, path: &str| client.post_form(path, &params);
        for path in ["/api/v1/label/__name__/values", "/api/v1/label/instance/values"] {
            same_list::<String>(path, get(ours, path)?, get(theirs, path)?)?;
        }
        same_list::<String>(
            "labels",
            post(ours, "/api/v1/labels")?,
            post(theirs, "/api/v1/labels")?,
        )?;
        let path = "/api/v1/series";
        same_list::<LabelMap>(path, post(ours, path)?, post(theirs, path)?)
    }
}

/// Compares two answers that are lists, in whatever order.
fn same_list<T: DeserializeOwned + Ord + Debug>(
    path: &str,
    ours: (u16, String),
    theirs: (u16, String),
) -> anyhow::Result<()> {
    let read = |(status, body): (u16, String)| -> anyhow::Result<Vec<T>> {
        let mut list: Vec<T> = unpack(status, &body, &[(path, "")])?;
        list.sort();
        Ok(list)
    };
    let (ours, theirs) = (read(ours)?, read(theirs)?);
    let (n, expected) = (ours.len(), theirs.len());
    ensure!(!theirs.is_empty(), "{path}: Prometheus returned no data");
    let first = ours.iter().zip(&theirs).find(|(a, b)| a != b);
    ensure!(ours == theirs, "{path}: {n} and not {expected}; first difference {first:?}");
    Ok(())
}

/// Whether our answer is right, and says so if it is not exact.
fn judge(mut ours: QueryResult, mut theirs: QueryResult, is_exact: bool) -> anyhow::Result<()> {
    let [n, expected] = [&mut ours, &mut theirs].map(|result| {
        let QueryValue::Matrix(series) = &mut result.value else { return 0 };
        series.sort_by(|a, b| a.labels.cmp(&b.labels));
        series.len()
    });
    ensure!(expected > 0, "Prometheus returned no data");
    ensure!(n == expected, "there are {n} series and not {expected}");
    let told = ours.annotations.iter().find(|it| it.text.contains(APPROXIMATE));
    if is_exact {
        ensure!(told.is_none(), "it should be exact, but has the annotations {told:?}");
        return same_values(&Ok(ours), &Ok(theirs)).map_err(anyhow::Error::msg);
    }
    ensure!(told.is_some(), "it is approximate, but has no annotation");
    match (&ours.value, &theirs.value) {
        (QueryValue::Matrix(ours), QueryValue::Matrix(theirs)) => is_near(ours, theirs),
        _ => anyhow::bail!("the result is not a matrix"),
    }
}

/// Whether all points of as many series are there, with about the right values.
fn is_near(ours: &[Series], theirs: &[Series]) -> anyhow::Result<()> {
    for (ours, theirs) in ours.iter().zip(theirs) {
        let (labels, n, expected) = (&theirs.labels, ours.points.len(), theirs.points.len());
        ensure!(ours.labels == *labels, "{} and not {labels}", ours.labels);
        ensure!(n == expected, "{labels} has {n} points and not {expected}");
        for (a, b) in ours.points.iter().zip(&theirs.points) {
            let is_near = match (&a.value, &b.value) {
                (SampleValue::Float(x), SampleValue::Float(y)) => {
                    (x - y).abs() <= TOLERANCE * x.abs().max(y.abs())
                }
                _ => false,
            };
            let is_near = is_near && a.timestamp_ms == b.timestamp_ms;
            ensure!(is_near, "{labels}: {a:?} is not near {b:?}");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(value: &str, infos: &str) -> QueryResult {
        let body = format!(
            r#"{{"data":{{"resultType":"matrix","result":[{{"metric":{{"a":"1"}},"values":[[60,"{value}"]]}}]}},
                "infos":[{infos}]}}"#
        );
        answer::read(&body).unwrap()
    }

    #[test]
    fn an_answer_is_right_or_says_that_it_is_only_near() {
        let told =
            "\"Data before 2025-12-31 is downsampled to 1h, so these values are approximate.\"";
        for (value, infos, is_exact, is_right) in [
            ("100", "", true, true),
            ("100.00000001", "", true, true),
            ("100.001", "", true, false),
            ("100", told, true, false),
            ("100", "", false, false),
            ("95", told, false, true),
            ("80", told, false, false),
        ] {
            let judged = judge(answer(value, infos), answer("100", ""), is_exact);
            assert_eq!(judged.is_ok(), is_right, "{value} {infos}: {judged:?}");
        }
    }

    #[test]
    fn a_panel_is_asked_for_as_grafana_does() {
        let panel = Panel::new(7, 600, 1_767_226_260_000);
        assert_eq!((panel.start_s, panel.end_s), (1_766_621_400, 1_767_226_200));
        let fleet = Fleet {
            hosts: 2,
            series_per_host: 1,
            run: String::new(),
            shape: crate::fleet::Shape::Node,
        };
        let query = panel.expand("up{instance=~\"$instance\"}[$__rate_interval]", &fleet);
        let hosts = r"(host-00000\\.example\\.net:9100|host-00001\\.example\\.net:9100)";
        assert_eq!(query, format!("up{{instance=~\"{hosts}\"}}[1200s]"));
    }
}
