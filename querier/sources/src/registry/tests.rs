//! From the text of a file to calls of endpoints. Requests are simulated, so no host here is contacted.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use model::Tenants;
use serde_json::Value;
use tokio::time::{Instant, advance, timeout};

use super::*;
use crate::endpoint::{ENDPOINT_REQUESTS_MAX, RETRY_INTERVAL};
use crate::status::Health;
use crate::{SourceApi, SourceCall, SourceError, SourceSelection, SourcesStatus};

/// A file whose first source is in line 4.
fn file(sources: &[&str]) -> String {
    format!("query:\n  labels: {{r: here}}\n  sources:\n  - {{{}}}\n", sources.join("}\n  - {"))
}

fn start(sources: &[&str]) -> Sources {
    Sources::fixed(&file(sources), &Context::system()).unwrap()
}

fn all(sources: &Sources) -> Vec<Arc<Source>> {
    sources.current().unwrap().sources.clone()
}

fn pair(settings: &str) -> Arc<Source> {
    all(&start(&[&format!(
        "name: s, labels: {{r: s}}, urls: ['http://a', 'http://b'], {settings}"
    )]))
    .remove(0)
}

fn status(sources: &Sources, tenants: &str) -> Value {
    serde_json::to_value(SourcesStatus::new(sources, &Tenants::parse(tenants).unwrap())).unwrap()
}

#[derive(Clone, Copy)]
enum Reply {
    Success,
    Status(u16),
    Hang,
}

fn everything(time_left: Duration) -> SourceCall<'static> {
    SourceCall::new(SourceSelection::all(SourceApi::Series), time_left)
}

/// The hosts that were called, and whether the result is complete.
async fn call(source: &Source, a: Reply, b: Reply) -> (String, bool) {
    call_within(Duration::from_secs(90), source, a, b).await
}

async fn call_within(time_left: Duration, source: &Source, a: Reply, b: Reply) -> (String, bool) {
    let called = &Mutex::new(String::new());
    let call = everything(time_left);
    let result = source.call(&call, |endpoint| async move {
        let is_a = endpoint.request(Method::GET, "", Bytes::new()).url.starts_with("http://a");
        called.lock().push(if is_a { 'a' } else { 'b' });
        match if is_a { a } else { b } {
            Reply::Success => Ok(()),
            Reply::Status(status) => {
                Err(SourceError::Status { status, message: "query text".to_owned() })
            }
            Reply::Hang => std::future::pending().await,
        }
    });
    let is_ok = matches!(timeout(time_left, result).await, Ok(Ok(it)) if it.missing.is_empty());
    (called.lock().clone(), is_ok)
}

#[tokio::test]
async fn without_settings_there_is_no_set() {
    for text in ["", "query:", "query: {sources: []}", "remote_read: []", "remote_read: [{ulr: a}]"]
    {
        assert!(Sources::fixed(text, &Context::system()).unwrap().current().is_none(), "{text}");
    }
}

#[tokio::test]
async fn mistakes_are_reported_with_their_line() {
    let first = "name: a, type: varve, urls: ['http://a'], labels: {r: a}";
    for (second, expected) in [
        ("@, lables: {r: b}", "did you mean `labels`"),
        ("@", "and this cluster could have the same series"),
        ("@, labels: {s: b}", "and this cluster could have the same series"),
        ("@, match: '{r=~\"a|b\"}'", "sources \"a\" and \"b\" could have"),
        ("@, labels: {r: a}, tenants: ['*']", "sources \"a\" and \"b\" could have"),
        ("@, match: 'rate(x)'", "not a series selector"),
        ("@, until: yesterday", "until must be a date"),
        ("@, labels: {r: ''}", "needs a value"),
        ("@, replica_labels: [__name__]", "cannot be"),
        ("@, tenants: []", "tenants is empty"),
        ("@, tenant: 'a/b'", "tenant"),
        ("@, timeout: 0s", "greater than zero"),
        ("@, follow_redirects: true", "never follow redirects"),
        ("@, proxy_url: 'ftp://a'", "proxy"),
        ("@, scheme: https", "only to service discovery"),
        ("@, static_configs: []", "not both"),
        ("name: b, type: varve", "needs urls"),
        ("name: b, type: varve, nomad_sd_configs: [{server: 'http://a'}]", "not supported"),
        ("name: b, type: thanos_store, urls: ['b:1'], tls_config: {}", "start with https://"),
        ("name: b, type: varve, urls: ['b:1']", "must start with http:// or https://"),
        ("name: b, type: thanos_store, urls: ['dns+b:1']", "use dns_sd_configs"),
        (
            "name: b, type: thanos_store, urls: ['https://dnssrv+_grpc._tcp.b']",
            "use dns_sd_configs",
        ),
        ("@, replication_factor: 1", "applies only to type: thanos_store"),
        ("name: b, type: thanos_store, urls: ['b:1'], replication_factor: 0", "at least 1"),
        ("name: b, type: thanos_store, urls: ['b:1', 'b:1'], replication_factor: 2", "only 1"),
        (first, "multiple sources"),
    ] {
        let second = second.replace('@', "name: b, type: varve, urls: ['http://b']");
        let error = Sources::fixed(&file(&[first, &second]), &Context::system()).unwrap_err();
        assert!(
            error.starts_with("prometheus.yml:5:") && error.contains(expected),
            "{second}: {error}"
        );
    }
}

#[tokio::test]
async fn a_tenant_sees_only_the_sources_that_list_it() {
    let sources = start(&[
        "name: a, type: varve, urls: ['http://a'], labels: {r: x}, tenants: [a]",
        "name: b, type: varve, urls: ['http://a'], labels: {r: x}, tenants: [b]",
        "name: c, type: thanos_store, urls: ['a:1']",
        "name: d, type: query_api, urls: ['http://a'], until: 2026-01-01, tenants: ['*']",
    ]);
    let set = sources.current().unwrap();
    for (tenant, expected) in [("a", "ad"), ("b", "bd"), ("anonymous", "cd"), ("z", "d")] {
        let id = TenantId::new(tenant).unwrap();
        assert_eq!(set.visible_to(&id).map(|it| it.name.as_str()).collect::<String>(), expected);
        let status = status(&sources, tenant);
        let names =
            status["sources"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap());
        assert_eq!(names.collect::<String>(), expected);
    }
    call(&set.sources[3], Reply::Status(400), Reply::Hang).await;
    assert_eq!(status(&sources, "z")["sources"][0]["lastError"], "HTTP status 400");
}

#[tokio::test]
async fn discovered_endpoints_are_grouped_by_their_labels() {
    let sources = start(&[
        "name: s, type: remote_read, replica_labels: [n], scheme: https, labels: {env: prod}, \
        relabel_configs: [{source_labels: [__address__], regex: x, action: drop}], static_configs: [\
        {targets: [a, a, x], labels: {r: one, n: '1', env: test}}, {targets: [b], labels: {r: one, n: '2'}}, \
        {targets: [c], labels: {r: two, __path__: /read}}]",
    ]);
    let mut lines = Vec::new();
    for source in all(&sources) {
        let line =
            |it: &Arc<Endpoint>| format!("{} {} {it} {}", source.name, source.labels, it.labels);
        lines.extend(source.endpoints().unwrap().iter().map(line));
    }
    expect_test::expect![[r#"
        s{r="one"} {env="prod", r="one"} https://a/api/v1/read {n="1"}
        s{r="one"} {env="prod", r="one"} https://b/api/v1/read {n="2"}
        s{r="two"} {env="prod", r="two"} https://c/read {}"#]]
    .assert_eq(&lines.join("\n"));
}

#[tokio::test]
async fn a_source_with_unknown_or_ambiguous_endpoints_is_unavailable() {
    let many: Vec<_> = (0..=1_000).map(|i| format!("h{i}")).collect();
    for (discovery, expected) in [
        ("[{targets: [a]}], file_sd_configs: [{files: [absent.json]}]", "has not completed"),
        ("[]", "found no endpoints"),
        ("[{targets: [a]}, {targets: [a], labels: {r: b}}]", "count twice"),
        ("[{targets: [a, 'b?c']}]", "no host:port"),
        (&format!("[{{targets: {many:?}}}]"), "at most 1000"),
    ] {
        let source =
            all(&start(&[&format!("name: s, type: varve, static_configs: {discovery}")])).remove(0);
        let error = source.endpoints().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(Health::of(&source), Health::Down);
    }
}

#[tokio::test]
async fn a_reload_keeps_an_endpoint_unless_its_credentials_change() {
    let source = "name: s, type: varve, urls: ['http://a'], labels: {r: s}";
    let sources = start(&[source]);
    let endpoint = || Arc::clone(&all(&sources)[0].endpoints().unwrap()[0]);
    for (change, is_kept) in
        [("optional: true", true), ("tenant: t", false), ("tenant: t, bearer_token: b", false)]
    {
        let before = endpoint();
        let file =
            ConfigFile::from_text("a.yml", &file(&[&format!("{source}, {change}")])).unwrap();
        sources.configure(SourceSettings::new(&file, &Context::system()).unwrap());
        assert_eq!(Arc::ptr_eq(&before, &endpoint()), is_kept, "{change}");
    }
}

#[tokio::test]
async fn secrets_are_sent_but_never_shown() {
    let sources = start(&[
        "name: s, type: varve, urls: ['http://hush:hush@a/p/?key=hush'], labels: {r: s}, bearer_token: hush",
    ]);
    let source = all(&sources).remove(0);
    let failed = source.call_any(Duration::MAX, |endpoint| async move {
        let url = endpoint.request(Method::GET, "/x?y=1", Bytes::new()).url;
        assert_eq!(url, "http://hush:hush@a/p/x?y=1&key=hush");
        Err::<(), _>(SourceError::Unavailable(format!("Get {url:?}: EOF")))
    });
    assert_eq!(failed.await, Err(SourceError::Unavailable("Get \"http://a/p/x\": EOF".to_owned())));
    let shown = format!("{source:?} {}", status(&sources, "anonymous"));
    assert!(!shown.contains("hush"), "{shown}");
}

#[tokio::test(start_paused = true)]
async fn failover_avoids_a_failed_or_hanging_endpoint_until_its_retry() {
    for fault in [Reply::Status(503), Reply::Hang] {
        let source = pair("type: varve");
        assert_eq!(call(&source, fault, Reply::Success).await, ("ab".to_owned(), true));
        assert_eq!(call(&source, fault, Reply::Success).await, ("b".to_owned(), true));
        assert_eq!(Health::of(&source), Health::Degraded);
        advance(RETRY_INTERVAL).await;
        assert_eq!(call(&source, Reply::Success, fault).await, ("a".to_owned(), true));
        assert_eq!(call(&source, Reply::Status(422), fault).await, ("a".to_owned(), false));
        assert_eq!(Health::of(&source), Health::Up);
        let started = Instant::now();
        assert_eq!(call(&source, fault, Reply::Hang).await, ("ab".to_owned(), false));
        assert_eq!((started.elapsed().as_secs(), Health::of(&source)), (30, Health::Down));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_replica_replaces_a_failed_server() {
    for (settings, is_complete) in [
        ("type: remote_read", false),
        ("type: remote_read, replica_labels: [n]", true),
        ("type: thanos_store, replica_labels: [n]", false),
    ] {
        assert_eq!(
            call(&pair(settings), Reply::Hang, Reply::Success).await,
            ("ab".to_owned(), is_complete)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_store_leaves_time_for_the_others_and_is_hardly_awaited_after_its_probe() {
    let source = pair("type: remote_read");
    let call = SourceCall { may_omit: true, ..everything(Duration::from_secs(20)) };
    for expected_s in [18, 2] {
        let started = Instant::now();
        let responses = source.call(&call, |endpoint| async move {
            if endpoint.address() == "a" {
                std::future::pending::<()>().await;
            }
            Ok(())
        });
        let responses = responses.await.unwrap();
        assert_eq!((responses.answered.len(), started.elapsed().as_secs()), (1, expected_s));
        let (hanging, error) = &responses.missing[0];
        assert!(error.to_string().contains("http://a/"), "{error}");
        hanging.record_probe(Duration::ZERO, Err(SourceError::Timeout(Duration::ZERO)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_ends_an_outage_but_does_not_hide_failing_queries() {
    let source = pair("type: remote_read");
    let probe = |result| {
        source.endpoints().unwrap()[0].record_probe(Duration::ZERO, result);
        Health::of(&source)
    };
    assert_eq!(probe(Err(SourceError::Timeout(Duration::ZERO))), Health::Down);
    call(&source, Reply::Status(500), Reply::Success).await;
    assert_eq!(probe(Ok(())), Health::Up);
    call(&source, Reply::Status(500), Reply::Success).await;
    assert_eq!(probe(Ok(())), Health::Down);
    advance(RETRY_INTERVAL).await;
    assert_eq!(probe(Ok(())), Health::Up);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_replica_delays_a_query_only_briefly() {
    let (source, started) = (pair("type: remote_read, replica_labels: [n]"), Instant::now());
    for total_s in [7, 9] {
        assert!(call(&source, Reply::Hang, Reply::Success).await.1);
        assert_eq!((started.elapsed().as_secs(), Health::of(&source)), (total_s, Health::Degraded));
    }
}

#[tokio::test]
async fn a_call_without_a_request_says_nothing_about_health() {
    let source = pair("type: remote_read");
    source.call(&everything(Duration::MAX), |_| async { Ok(()) }).await.unwrap();
    assert_eq!(Health::of(&source), Health::Unknown);
}

#[tokio::test(start_paused = true)]
async fn requests_to_200_hanging_sources_are_bounded_and_starve_none() {
    let entry = |i| format!("name: s{i}, type: varve, urls: ['http://a'], labels: {{r: s{i}}}");
    let entries: Vec<_> = (0..200).map(entry).collect();
    let sources = all(&start(&entries.iter().map(String::as_str).collect::<Vec<_>>()));
    let (running, mut calls) = (vec![Cell::new(0); sources.len()], Vec::new());
    for (source, count) in sources.iter().zip(&running) {
        let hang = move |_| async move {
            count.set(count.get() + 1);
            std::future::pending::<Result<(), SourceError>>().await
        };
        calls.extend((0..20).map(|_| source.call_any(Duration::MAX, hang)));
    }
    timeout(Duration::from_secs(1), tokio::task::unconstrained(join_all(calls))).await.unwrap_err();
    assert_eq!(running.iter().map(Cell::get).sum::<usize>(), 200 + SHARED_REQUESTS_MAX);
    assert!(running.iter().all(|count| (1..=ENDPOINT_REQUESTS_MAX).contains(&count.get())));
}

#[tokio::test(start_paused = true)]
async fn a_hanging_endpoint_is_replaced_before_the_deadline_of_the_query() {
    for settings in ["type: varve", "type: query_api", "type: remote_read, replica_labels: [n]"] {
        for time_left in [100, 1500, 3750, 6000].map(Duration::from_millis) {
            let source = pair(settings);
            for _ in 0..2 {
                let (_, is_ok) = call_within(time_left, &source, Reply::Hang, Reply::Success).await;
                assert_eq!((is_ok, Health::of(&source)), (true, Health::Degraded), "{settings}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_missed_deadline_changes_health_unless_it_is_very_short() {
    for (ms, health) in [(100, Health::Unknown), (1500, Health::Down)] {
        let source = pair("type: remote_read");
        call_within(Duration::from_millis(ms), &source, Reply::Hang, Reply::Hang).await;
        assert_eq!(Health::of(&source), health);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_replica_is_awaited_if_replicas_are_not_merged() {
    for (merges_replicas, answered) in [(true, 1), (false, 2)] {
        let source = pair("type: remote_read, replica_labels: [n]");
        let call = SourceCall { merges_replicas, ..everything(Duration::from_secs(6)) };
        let responses = source.call(&call, |endpoint| async move {
            if endpoint.url.starts_with("http://a") {
                timeout(Duration::from_secs(5), std::future::pending::<()>()).await.unwrap_err();
            }
            Ok(())
        });
        assert_eq!(responses.await.unwrap().answered.len(), answered);
    }
}

#[tokio::test]
async fn an_http_error_names_the_base_url_without_secrets() {
    for path in ["p", "p/api/v1", "p/api/v1/"] {
        let urls = format!("urls: ['http://hush:hush@a/{path}?key=hush']");
        let sources = start(&[&format!("name: s, type: query_api, labels: {{r: s}}, {urls}")]);
        call(&all(&sources)[0], Reply::Status(500), Reply::Status(500)).await;
        assert_eq!(
            status(&sources, "anonymous")["sources"][0]["lastError"],
            "HTTP status 500: query text (from http://a/p)"
        );
    }
}

#[tokio::test]
async fn a_source_needs_tenancy_unless_the_anonymous_tenant_may_read_it() {
    for (tenants, expected) in [("a", "s"), ("a, anonymous", ""), ("'*'", "")] {
        let source = format!("name: s, type: thanos_store, urls: ['a:1'], tenants: [{tenants}]");
        let file = ConfigFile::from_text("a.yml", &file(&[&source])).unwrap();
        let settings = SourceSettings::new(&file, &Context::system()).unwrap();
        assert_eq!(settings.needing_tenancy().collect::<String>(), expected);
    }
}

#[tokio::test]
async fn only_a_required_source_without_a_working_endpoint_is_a_problem() {
    for is_optional in [false, true] {
        let sources = start(&[&format!(
            "name: s, type: varve, labels: {{r: s}}, urls: ['http://a', 'http://b'], optional: {is_optional}"
        )]);
        let source = all(&sources).remove(0);
        let endpoints = source.endpoints().unwrap();
        let refused = || SourceError::Unavailable("connection refused".to_owned());
        assert_eq!(sources.problem(), None);
        for endpoint in endpoints {
            endpoint.record_probe(Duration::ZERO, Err(refused()));
        }
        assert_eq!(sources.problem().is_none(), is_optional);
        endpoints[1].record_probe(Duration::ZERO, Ok(()));
        assert_eq!(sources.problem(), None);
    }
}
