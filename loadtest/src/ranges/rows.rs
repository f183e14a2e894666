//! The queries of each scenario, and their targets: the highest acceptable ratio to `VictoriaMetrics`.

use testkit::query::{NO_CACHE, seconds};

use super::dataset::{Dataset, Scenario};
use crate::runner::query::{Method, Query, QuerySet};
use crate::year::load::HOUR_MS;

const AGGREGATION: Option<f64> = Some(1.0 / 3.0);
const LONG_WINDOW: Option<f64> = Some(0.1);
const PARITY: Option<f64> = Some(1.0);

/// Short names for the table. A target has one series of each of the last four.
const METRICS: [(&str, &str); 7] = [
    ("$cpu", "node_cpu_seconds_total"),
    ("$bucket", "http_request_duration_seconds_bucket"),
    ("$gauge", "node_pressure_ratio"),
    ("$counter", "node_metric_0002"),
    ("$memory", "node_metric_0005"),
    ("$load", "node_metric_0008"),
    ("$constant", "node_metric_0000"),
];

const RATE: &str = "sum by (instance) (rate($cpu[5m]))";
const QUANTILE: &str = "histogram_quantile(0.85, sum by (le) (rate($bucket[5m])))";
const ONE_SERIES: &str = r#"$cpu{instance="$host",cpu="0",mode="idle"}"#;
const INCREASE: &str = "sum(increase($cpu[1d]))";

/// An overview of the fleet, and details of one host. 135 s is Grafana's `$__rate_interval` at a step of two minutes.
const PANELS: [&str; 20] = [
    "count($constant)",
    "sum by (mode) (rate($cpu[135s]))",
    r#"avg by (instance) (rate($cpu{mode="idle"}[135s]))"#,
    r#"sum by (zone) (rate($cpu{mode!="idle"}[5m]))"#,
    r#"max by (rack) (rate($cpu{mode="iowait"}[5m]))"#,
    "histogram_quantile(0.5, sum by (le) (rate($bucket[135s])))",
    "histogram_quantile(0.85, sum by (le, handler) (rate($bucket[5m])))",
    r#"sum by (handler) (rate($bucket{le="+Inf"}[135s]))"#,
    r#"sum(rate($bucket{le="0.25"}[30m])) / sum(rate($bucket{le="+Inf"}[30m]))"#,
    r#"sum by (zone) (increase($bucket{le="+Inf"}[1h]))"#,
    "sum by (cluster) (rate($counter[135s]))",
    "rate($counter[5m])",
    "sum by (zone) ($memory)",
    "topk(5, $memory)",
    "avg($load)",
    "max by (rack) (avg_over_time($gauge[10m]))",
    "max by (window) (max_over_time($gauge[2m]))",
    r#"sum by (mode) (irate($cpu{instance="$host"}[5m]))"#,
    r#"sum by (le) (rate($bucket{instance="$host"}[135s]))"#,
    r#"$gauge{instance="$host"}"#,
];

/// How a query is sent. Ranges end with the samples.
#[derive(Debug, Clone, Copy)]
enum Form {
    Instant,
    /// An instant query at the last full hour.
    OnTheHour,
    /// So many hours at a step in seconds. Steps are multiples of it, as in Grafana.
    Aligned(i64, i64),
    /// This path of the API over so many hours; the query is its `match[]`.
    List(&'static str, i64),
}

/// The state of the servers when a row is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// The first query after the load.
    First,
    Warm,
    /// Warm, while further scrapes are written.
    Ingesting,
    /// The first query after a restart with an empty page cache.
    Cold,
}

/// A row of the table.
#[derive(Debug)]
pub(super) struct Row {
    /// The name that `--rows` selects.
    pub(super) id: &'static str,
    target: Option<f64>,
    pub(super) condition: Condition,
    queries: Vec<&'static str>,
    form: Form,
}

fn row(id: &'static str, query: &'static str, form: Form, target: Option<f64>) -> Row {
    Row { id, target, condition: Condition::Warm, queries: vec![query], form }
}

fn cold(id: &'static str, query: &'static str, form: Form) -> Row {
    Row { condition: Condition::Cold, ..row(id, query, form, None) }
}

/// The rows of a scenario; cold ones are last.
pub(super) fn of(scenario: Scenario) -> Vec<Row> {
    match scenario {
        Scenario::Day => day(),
        Scenario::Week => week(),
        Scenario::Churn => churn(),
        Scenario::Recent => recent(),
    }
}

fn day() -> Vec<Row> {
    let (hour, six_hours, day) =
        (Form::Aligned(1, 15), Form::Aligned(6, 60), Form::Aligned(24, 240));
    let smooth = r#"avg_over_time($gauge{window=~"[1-5]m"}[5m])"#;
    vec![
        row("rate-1h", RATE, hour, AGGREGATION),
        row("rate-6h", RATE, six_hours, AGGREGATION),
        row("rate-24h", RATE, day, AGGREGATION),
        row("quantile-1h", QUANTILE, hour, AGGREGATION),
        row("quantile-6h", QUANTILE, six_hours, AGGREGATION),
        row("quantile-24h", QUANTILE, day, AGGREGATION),
        row("few-24h", "sum by (cluster) (rate($counter[5m]))", day, AGGREGATION),
        row("gauge-24h", "avg by (instance) ($gauge)", day, AGGREGATION),
        row("smooth-1h", smooth, hour, AGGREGATION),
        row("smooth-24h", smooth, day, AGGREGATION),
        row("increase-1d", INCREASE, Form::Instant, LONG_WINDOW),
        row("max-1d", "max(max_over_time($memory[1d]))", Form::Instant, LONG_WINDOW),
        row("avg-1d", "avg(avg_over_time($gauge[1d]))", Form::Instant, LONG_WINDOW),
        row("one-instant", ONE_SERIES, Form::Instant, PARITY),
        row("one-24h", ONE_SERIES, day, PARITY),
        row("list-labels", "", Form::List("/api/v1/labels", 24), PARITY),
        row("list-values", "$cpu", Form::List("/api/v1/label/instance/values", 24), PARITY),
        row("list-series", "$cpu", Form::List("/api/v1/series", 24), PARITY),
        Row {
            queries: PANELS.to_vec(),
            ..row("dashboard", "", Form::Aligned(24, 120), AGGREGATION)
        },
        cold("cold-rate-24h", RATE, day),
        cold("cold-increase-1d", INCREASE, Form::Instant),
    ]
}

/// Only the rows that the manual publishes; `history` measures the archive.
fn week() -> Vec<Row> {
    let (hourly, grafana) = (Form::Aligned(168, 3_600), Form::Aligned(168, 1_200));
    let hourly_rate = "sum by (instance) (rate($cpu[1h]))";
    let rate = "sum by (instance) (rate($cpu[1215s]))";
    let quantile = "histogram_quantile(0.85, sum by (le) (rate($bucket[1215s])))";
    let increase = "sum(increase($cpu[7d]))";
    vec![
        row("hourly-aligned", hourly_rate, hourly, AGGREGATION),
        row("grafana-aligned", rate, grafana, AGGREGATION),
        row("quantile-7d", quantile, grafana, AGGREGATION),
        row("gauge-aligned", "avg($gauge)", grafana, AGGREGATION),
        row("increase-aligned", increase, Form::OnTheHour, LONG_WINDOW),
        row("increase-7d", increase, Form::Instant, LONG_WINDOW),
        row("list-series", "$cpu", Form::List("/api/v1/series", 168), PARITY),
        cold("cold-grafana", rate, grafana),
    ]
}

fn churn() -> Vec<Row> {
    let (hour, days) = (Form::Aligned(1, 60), Form::Aligned(72, 600));
    let rate = "sum by (mode) (rate($cpu[5m]))";
    vec![
        row("rate-1h", rate, hour, AGGREGATION),
        row("rate-24h", rate, Form::Aligned(24, 240), AGGREGATION),
        row("rate-3d", "sum by (mode) (rate($cpu[660s]))", days, AGGREGATION),
        row("quantile-3d", QUANTILE, days, AGGREGATION),
        row("gauge-3d", "avg by (zone) ($gauge)", days, AGGREGATION),
        row("smooth-1h", "avg_over_time($memory[5m])", hour, AGGREGATION),
        row("increase-1d", INCREASE, Form::Instant, LONG_WINDOW),
        row("one-24h", ONE_SERIES, Form::Aligned(24, 240), PARITY),
        row("list-values", "$cpu", Form::List("/api/v1/label/instance/values", 72), PARITY),
        row("list-series", "$gauge", Form::List("/api/v1/series", 72), PARITY),
    ]
}

fn recent() -> Vec<Row> {
    let hour = Form::Aligned(1, 15);
    let subquery = "avg_over_time(sum by (instance) (rate($cpu[5m]))[30m:1m])";
    vec![
        Row { condition: Condition::First, ..row("first-rate-1h", RATE, hour, None) },
        row("rate-1h", RATE, hour, Some(0.25)),
        row("subquery-instant", subquery, Form::Instant, Some(0.5)),
        row("subquery-1h", subquery, hour, Some(0.5)),
        Row { condition: Condition::Ingesting, ..row("ingesting-rate-1h", RATE, hour, None) },
        cold("cold-rate-1h", RATE, hour),
    ]
}

impl Row {
    /// The row's name in the table.
    fn name(&self) -> String {
        let subject = match self.queries[..] {
            [""] => "all series".to_owned(),
            [query] => format!("`{}`", query.replace('$', "")),
            _ => format!("{} panels", self.queries.len()),
        };
        let form = match self.form {
            Form::Instant => "instant".to_owned(),
            Form::OnTheHour => "instant, on the hour".to_owned(),
            Form::Aligned(hours, step_s) => {
                format!("{hours} h at {step_s} s")
            }
            Form::List(path, hours) => format!("`{path}`, {hours} h"),
        };
        format!("{}: {subject}, {form}", self.id)
    }

    pub(super) fn query_set(&self, dataset: &Dataset) -> QuerySet {
        let request = |query: &&str| {
            let query = query.replace("$host", &dataset.instance());
            let query = METRICS.iter().fold(query, |query, (from, to)| query.replace(from, to));
            self.form.request(self.id, query, dataset.end_ms)
        };
        let queries = self.queries.iter().map(request).collect();
        QuerySet { name: self.name(), queries, target: self.target }
    }
}

impl Form {
    fn request(self, id: &str, query: String, end_ms: i64) -> Query {
        // A clock is rarely on a full minute.
        let now_ms = end_ms - 1_234;
        let end_ms = match self {
            Self::OnTheHour => end_ms - end_ms % HOUR_MS,
            Self::Aligned(_, step_s) => end_ms - end_ms % (step_s * 1_000),
            Self::Instant | Self::List(..) => now_ms,
        };
        let range =
            |hours| [("start", seconds(end_ms - hours * HOUR_MS)), ("end", seconds(end_ms))];
        // It also keeps VictoriaMetrics from moving the steps.
        let mut params = vec![(NO_CACHE.0, NO_CACHE.1.to_owned())];
        let path = match self {
            Self::Instant | Self::OnTheHour => {
                params.extend([("query", query), ("time", seconds(end_ms))]);
                "/api/v1/query"
            }
            Self::Aligned(hours, step_s) => {
                params.extend([("query", query), ("step", step_s.to_string())]);
                params.extend(range(hours));
                "/api/v1/query_range"
            }
            Self::List(path, hours) => {
                params.extend((!query.is_empty()).then_some(("match[]", query)));
                params.extend(range(hours));
                path
            }
        };
        Query { origin: id.to_owned(), method: Method::Get, path: path.to_owned(), params }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_bypasses_result_caches_and_has_no_placeholder() {
        for scenario in [Scenario::Day, Scenario::Week, Scenario::Churn, Scenario::Recent] {
            let dataset = Dataset::new(scenario, 1_800_000_000_000, 187);
            for request in of(scenario).iter().flat_map(|row| row.query_set(&dataset).queries) {
                assert!(request.params.contains(&("nocache", "1".to_owned())), "{request:?}");
                assert!(request.params.iter().all(|(_, text)| !text.contains('$')), "{request:?}");
            }
        }
    }

    #[test]
    fn only_ranges_end_at_a_multiple_of_their_step() {
        let end = |form: Form| form.request("", String::new(), 7_620_000).params.pop().unwrap().1;
        let forms = [Form::Aligned(1, 240), Form::Instant, Form::OnTheHour];
        assert_eq!(forms.map(end), ["7440.000", "7618.766", "7200.000"]);
    }
}
