//! What a recording rule does, with the doors that the roles have for it: evaluate, append, and the next rule reads it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use chassis::{Context, Readiness};
use cluster::{Append, Appended, Evaluate, Evaluation, Expression, TimeSeries, Written};
use gateway::Gateway;
use ingester::Ingester;
use model::clock::ManualClock;
use model::labels::{LabelsBuilder, METRIC_NAME};
use model::{Labels, Sample, TenantId};
use promql::grid::Grid;
use querier::Querier;
use tower::util::ServiceExt;

/// 1 January 2026, in milliseconds.
const T0_MS: i64 = 1_767_225_600_000;
/// Twice as long as samples are kept.
const MONTH_MS: i64 = 30 * 24 * 3_600_000;
const DEADLINE: Duration = Duration::from_secs(30);

struct Rules {
    evaluator: Arc<dyn Evaluate>,
    appender: Arc<dyn Append>,
}

impl Rules {
    /// Stores the result of `expression` as the metric `name`.
    async fn record(&self, name: &str, expression: &str) -> Appended {
        let expression = Expression::parse(expression, self.evaluator.parse_options());
        let evaluation = Evaluation {
            tenant: TenantId::anonymous(),
            expression: Arc::new(expression.expect("PromQL")),
            grid: Grid::instant(T0_MS),
            subquery_step_ms: None,
            timeout: None,
            reads_sources: false,
            allows_partial_response: false,
        };
        let evaluated = self.evaluator.evaluate(evaluation).await.expect("a result");
        let named = evaluated.series.into_iter().map(|series| {
            let mut labels = LabelsBuilder::from_labels(&series.labels);
            labels.set(METRIC_NAME, name);
            TimeSeries { labels: labels.build(), ..series }
        });
        self.append(&named.collect::<Vec<_>>()).await
    }

    async fn append(&self, series: &[TimeSeries]) -> Appended {
        let appended = self.appender.append(&TenantId::anonymous(), series).await;
        appended.expect("the partitions take it")
    }
}

fn up(instance: &str, job: &str, value: f64) -> TimeSeries {
    let labels = Labels::from_pairs([("__name__", "up"), ("instance", instance), ("job", job)]);
    let samples = vec![Sample { timestamp_ms: T0_MS, value }];
    TimeSeries { labels, samples, histograms: vec![] }
}

fn whole(samples: u64) -> Appended {
    let written = Written { samples, ..Written::default() };
    Appended { written: Some(written), ..Appended::default() }
}

/// Metric, job and value of each series that a user finds, sorted.
async fn found(querier: &Querier, query: &str) -> Vec<[String; 3]> {
    let query: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let uri = format!("/api/v1/query?query={query}&time={}", T0_MS / 1000);
    let request = Request::builder().uri(uri).body(Body::empty()).expect("a request");
    let response = querier.router().oneshot(request).await.expect("an answer");
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    let answer: serde_json::Value = serde_json::from_slice(&body).expect("JSON");
    let series = answer["data"]["result"].as_array().expect("a vector").iter();
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let series = series
        .map(|one| [&one["metric"]["__name__"], &one["metric"]["job"], &one["value"][1]].map(text));
    let mut series: Vec<_> = series.collect();
    series.sort();
    series
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_one_rule_records_the_next_one_and_users_read() {
    let folder = tempfile::tempdir().expect("there is room");
    let context = Context::new(Arc::new(ManualClock::new(T0_MS)));
    let (config, readiness) = (ingester::Config::default(), Readiness::new());
    let ingester = Ingester::start(config, &context, folder.path(), readiness).await;
    let ingester = ingester.expect("the folder is empty");
    let gateway = Gateway::new(gateway::Config::default(), &context, ingester.client());
    let querier = Querier::new(querier::Config::default(), &context, ingester.client(), None);
    let querier = querier.expect("it starts");
    let appender = gateway.expect("it starts").appender();
    let rules = Rules { evaluator: querier.evaluator(), appender };

    let scraped = [up("1", "a", 1.0), up("2", "a", 1.0), up("3", "b", 1.0), up("4", "b", 0.0)];
    assert_eq!(rules.append(&scraped).await, whole(4));
    assert_eq!(rules.record("job:up:sum", "sum by (job) (up)").await, whole(2));
    assert_eq!(rules.record("up:ratio", "sum(job:up:sum) / count(up)").await, whole(1));
    let expected = [["job:up:sum", "a", "2"], ["job:up:sum", "b", "1"], ["up:ratio", "", "0.75"]];
    assert_eq!(found(&querier, r#"{__name__=~".+:.+"}"#).await, expected);

    let mut late = up("5", "b", 1.0);
    late.samples.insert(0, Sample { timestamp_ms: T0_MS - MONTH_MS, value: 1.0 });
    let Appended { written, rejected, .. } = rules.append(&[late]).await;
    assert_eq!((written, rejected), (whole(1).written, [("err-varve-sample-too-old", 1)].into()));

    ingester.drain().await.expect("a last checkpoint");
    context.tasks.drain(DEADLINE).await.expect("all tasks end");
}
