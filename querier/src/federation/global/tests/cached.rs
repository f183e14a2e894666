//! Results from sources, with the cache and without.

use cluster::client::IngesterReader;
use cluster::{Evaluation, Expression};
use config::ConfigFile;
use model::TenantId;
use promql::grid::Grid;
use sources::SourceSettings;

use super::*;
use crate::Config;
use crate::storage::cache::sourced::LIFETIME_MS;

/// A [`Remote`] with this many requests fails.
const DOWN: usize = 1 << 30;
const MISS: &str = "varve; fwd=miss";
const HIT: &str = "varve; hit";
const NO_CACHE: (&str, &str) = ("nocache", "1");

/// A source with other series, one with earlier samples, and one with the same series at all times.
const SETTINGS: [&str; 3] =
    ["labels: {region: b}", "until: 2026-01-01T00:15:00Z", "until: 2027-01-01T00:00:00Z"];

/// A querier and a source, each with half an hour of samples.
struct Fixture {
    querier: Querier,
    sources: Sources,
    context: Context,
    clock: Arc<ManualClock>,
    local: Arc<MemoryIngesters>,
    stored: Arc<MemoryIngesters>,
    remote: Remote,
    /// The last step of the panel, in seconds.
    end: i64,
}

impl Fixture {
    async fn new(kind: &str, settings: &str) -> Self {
        let [local, stored] = [2, 1].map(|n| Arc::new(MemoryIngesters::new(n, vec![])));
        let remote = Remote::over(DOWN, Arc::clone(&stored)).await;
        let clock = Arc::new(ManualClock::new(T0 * 1000));
        let context = Context::new(Arc::<ManualClock>::clone(&clock));
        let features = "promql-experimental-functions,promql-extended-range-selectors";
        let config = Config { features: vec![features.to_owned()], ..Config::default() };
        let client: Arc<dyn IngesterReader> = Arc::<MemoryIngesters>::clone(&local);
        let querier = Querier::new(config, &context, client, None).unwrap();
        let yaml = section(&[remote.entry("b", kind, settings)]);
        let sources = Sources::fixed(&yaml, &context).unwrap();
        querier.read_from(sources.clone());
        let mut fixture = Self { querier, sources, context, clock, local, stored, remote, end: T0 };
        (0..30).for_each(|_| fixture.scrape_for_a_minute());
        fixture
    }

    /// Some series are on both sides. One has ended in the source, and no two have the same value.
    fn scrape_for_a_minute(&mut self) {
        for _ in 0..4 {
            self.end += 15;
            let scrape = i32::try_from((self.end - T0) / 15).unwrap();
            for (number, speed) in (0..SERIES).zip(1..) {
                let value = f64::from(scrape * speed % 97) + f64::from(speed) / 16.0;
                if number % 2 == 0 {
                    self.local.write(&series(number), self.end * 1000, value + 0.001);
                }
                if number % 3 != 0 && (number != 1 || scrape < 40) {
                    self.stored.write(&series(number), self.end * 1000, value);
                }
            }
        }
        self.clock.set(self.end * 1000);
    }

    fn reload(&self, sources: &[String]) {
        let file = ConfigFile::from_text("prometheus.yml", &section(sources)).unwrap();
        self.sources.configure(SourceSettings::new(&file, &self.context).unwrap());
    }

    /// The response for 25 steps of a minute, and its `Cache-Status`.
    async fn panel(&self, query: &str, parameters: &[(&str, &str)]) -> (Value, String) {
        let [start, end] = [self.end - 24 * 60, self.end].map(|it| it.to_string());
        let range = [("query", query), ("start", &start), ("end", &end), ("step", "60")];
        let request = get("/api/v1/query_range", &[&range[..], parameters].concat());
        let response = self.querier.router().oneshot(request).await.unwrap();
        let status = response.headers().get("cache-status").map(|it| it.to_str().unwrap());
        let status = status.unwrap_or_default().to_owned();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (normalized(serde_json::from_slice(&body).unwrap()), status)
    }

    /// The `Cache-Status` of a response that must equal the one without the cache.
    async fn checked(&self, query: &str, parameters: &[(&str, &str)]) -> String {
        let (cached, status) = self.panel(query, parameters).await;
        let (plain, _) = self.panel(query, &[parameters, &[NO_CACHE]].concat()).await;
        assert!(are_close(&cached, &plain), "{query}, {status}:\n{cached}\n{plain}");
        status
    }
}

/// A new series of `up`, with a sample ten minutes after the first one of the others.
fn write_late(ingesters: &MemoryIngesters) {
    ingesters.write(&labels(&[("__name__", "up"), ("instance", "late")]), (T0 + 600) * 1000, 500.0);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_refreshed_panel_equals_the_uncached_one_also_after_a_late_local_write() {
    for settings in SETTINGS {
        let mut fixture = Fixture::new("remote_read", settings).await;
        for round in 0..3 {
            // Which series `limitk` chooses is not specified.
            for query in QUERIES.iter().filter(|it| !it.starts_with("limitk")) {
                let status = fixture.checked(query, &[]).await;
                assert!(round != 1 || status != MISS, "{settings}: {query}");
            }
            fixture.scrape_for_a_minute();
            if round == 1 {
                write_late(&fixture.local);
            }
        }
    }
}

#[tokio::test]
async fn only_steps_older_than_ten_minutes_are_reused() {
    let mut fixture = Fixture::new("remote_read", SETTINGS[0]).await;
    let query = "sum(up{region='b'})";
    assert_eq!(fixture.checked(query, &[]).await, MISS);
    assert_eq!(fixture.checked(query, &[]).await, "varve; fwd=partial; detail=\"14 of 25 steps\"");
    fixture.scrape_for_a_minute();
    let late = labels(&[("__name__", "up"), ("instance", "late")]);
    fixture.stored.write(&late, (fixture.end - 11 * 60) * 1000, 500.0);
    assert_eq!(fixture.checked(query, &[]).await, "varve; fwd=partial; detail=\"13 of 25 steps\"");

    fixture.clock.advance(11 * 60_000);
    fixture.checked(query, &[]).await;
    fixture.remote.take_requests();
    assert_eq!(fixture.panel(query, &[]).await.1, HIT);
    assert_eq!(fixture.remote.take_requests(), 0);
}

#[tokio::test]
async fn an_entry_expires_however_often_it_is_continued() {
    let fixture = Fixture::new("remote_read", SETTINGS[2]).await;
    let (before, _) = fixture.panel("sum(up)", &[]).await;
    write_late(&fixture.stored);
    for by_ms in [1, LIFETIME_MS / 2, LIFETIME_MS / 2 - 2] {
        fixture.clock.advance(by_ms);
        assert_eq!(fixture.panel("sum(up)", &[]).await.0, before);
    }
    fixture.clock.advance(1);
    assert_eq!(fixture.checked("sum(up)", &[]).await, MISS);
    assert_ne!(fixture.panel("sum(up)", &[]).await.0, before);
}

#[tokio::test]
async fn a_partial_result_is_not_cached_and_has_no_cached_steps() {
    let fixture = Fixture::new("remote_read", "labels: {region: b}, optional: true").await;
    let query = "sum by (region) (up)";
    for _ in 0..2 {
        fixture.remote.requests.store(DOWN, Ordering::Relaxed);
        let (partial, _) = fixture.panel(query, &[]).await;
        assert_eq!(partial["data"]["result"].as_array().unwrap().len(), 1, "{partial}");
        assert!(partial["warnings"][0].as_str().unwrap().contains("missing"), "{partial}");
        fixture.remote.take_requests();
        fixture.checked(query, &[]).await;
    }
}

#[tokio::test]
async fn a_source_that_fails_for_one_selector_is_absent_from_a_cached_one() {
    let fixture = Fixture::new("remote_read", "labels: {region: b}, optional: true").await;
    fixture.clock.advance(11 * 60_000);
    fixture.checked("up", &[]).await;
    fixture.remote.requests.store(DOWN, Ordering::Relaxed);
    assert!(fixture.panel("up", &[]).await.0["warnings"].is_null());
    fixture.checked("up or http_total", &[]).await;
}

#[tokio::test]
async fn parameters_and_settings_that_change_a_result_are_in_the_key() {
    let settings = "labels: {region: b}, replica_labels: [instance]";
    let fixture = Fixture::new("remote_read", settings).await;
    let query = "http_total{region='b'}";
    for parameters in [
        &[][..],
        &[("dedup", "false")],
        &[("replicaLabels[]", "code")],
        &[("extra_label", "code=200")],
    ] {
        assert_eq!(fixture.checked(query, parameters).await, MISS, "{parameters:?}");
        assert_ne!(fixture.checked(query, parameters).await, MISS, "{parameters:?}");
    }
    let (same, other) = (&fixture.remote, &Remote::start(vec![]).await);
    fixture.reload(&[same.entry("b", "remote_read", settings)]);
    assert_ne!(fixture.checked(query, &[]).await, MISS);
    for (remote, settings) in [
        (same, "labels: {region: b}"),
        (same, "labels: {region: b, zone: c}"),
        (same, "labels: {region: b}, match: '{code=\"500\"}'"),
        (same, "labels: {region: b}, tenant: other"),
        (other, "labels: {region: b}, tenant: other"),
    ] {
        fixture.reload(&[remote.entry("b", "remote_read", settings)]);
        assert_eq!(fixture.checked(query, &[]).await, MISS, "{settings}");
    }
}

#[tokio::test]
async fn a_varve_source_that_computes_its_result_is_never_stale() {
    let fixture = Fixture::new("varve", SETTINGS[0]).await;
    let (before, _) = fixture.panel("sum(up)", &[]).await;
    write_late(&fixture.stored);
    assert_ne!(fixture.panel("sum(up)", &[]).await.0, before);
}

#[tokio::test]
async fn a_cluster_that_is_read_twice_is_an_error_also_from_the_cache() {
    let fixture = Fixture::new("varve", SETTINGS[1]).await;
    let remote = &fixture.remote;
    fixture.reload(&[
        remote.entry("b", "varve", SETTINGS[1]),
        remote.entry("c", "varve", SETTINGS[0]),
    ]);
    fixture.clock.advance(11 * 60_000);
    for _ in 0..2 {
        assert_eq!(fixture.panel("sum(up)", &[]).await.0["errorType"], "execution");
    }
}

#[tokio::test]
async fn a_rule_sees_a_late_sample_of_a_source_at_once() {
    let fixture = Fixture::new("remote_read", SETTINGS[0]).await;
    let evaluator = fixture.querier.evaluator();
    let maximum = async || {
        let text = "max_over_time(max(up)[25m:1m])";
        let evaluation = Evaluation {
            tenant: TenantId::anonymous(),
            expression: Arc::new(Expression::parse(text, evaluator.parse_options()).unwrap()),
            grid: Grid::instant(fixture.end * 1000),
            subquery_step_ms: None,
            timeout: None,
            reads_sources: true,
            allows_partial_response: false,
        };
        evaluator.evaluate(evaluation).await.unwrap().series[0].samples[0].value
    };
    assert!(maximum().await < 100.0);
    write_late(&fixture.stored);
    assert!(maximum().await > 100.0);
}
