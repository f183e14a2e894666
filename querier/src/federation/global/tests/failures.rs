//! Sources that are down, hang, or fail between two selectors of a query.

use cluster::{Evaluation, Expression};
use futures::future::join_all;
use model::TenantId;
use promql::grid::Grid;

use super::*;

const PARTIAL: (&str, &str) = ("partial_response", "true");

/// The sources that the warnings or infos name.
fn named(notes: &Value) -> Vec<&str> {
    let notes = notes.as_array().into_iter().flatten();
    notes.map(|note| note.as_str().unwrap().split('"').nth(1).unwrap()).collect()
}

#[tokio::test]
async fn a_failed_source_is_an_error_unless_it_is_optional_or_the_caller_allows_it() {
    let down = Remote::failing_after(0, vec![]).await;
    for (optional, partial, is_allowed) in
        [(false, "", false), (false, "true", true), (true, "", true), (true, "false", false)]
    {
        let settings = format!("labels: {{region: b}}, optional: {optional}");
        let querier = global(x(&[], 1.0), &[down.entry("b", "varve", &settings)]);
        let response = instant(&querier, "sum(x)", &[("partial_response", partial)]).await;
        if is_allowed {
            assert_eq!(vector(&response), ["1"]);
            assert_eq!(named(&response["warnings"]), ["b"]);
        } else {
            assert_eq!(response["errorType"], "unavailable");
            assert_eq!(named(&json!([response["error"]])), ["b"]);
            assert_eq!(response["error"].to_string().contains("partial_response=false"), optional);
        }
    }
}

#[tokio::test]
async fn a_response_that_is_too_large_is_a_warning_if_its_source_is_optional() {
    let large = (0..3000).flat_map(|i| x(&[("id", format!("{i:01000}").as_str())], 2.0));
    let remote = Remote::start(large.collect()).await;
    for (kind, optional) in
        [("varve", true), ("query_api", true), ("remote_read", true), ("remote_read", false)]
    {
        let context = Context::new(Arc::new(ManualClock::new((T0 + 300) * 1000)));
        let config = Config { query_memory_bytes_max: 2 << 20, ..Config::default() };
        let local = Arc::new(MemoryIngesters::new(1, x(&[], 1.0)));
        let settings = format!("labels: {{region: b}}, optional: {optional}");
        let yaml = section(&[remote.entry("b", kind, &settings)]);
        let querier = configured(Querier::new(config, &context, local, None).unwrap(), &yaml);
        let response = instant(&querier, "x", &[]).await;
        assert!(response.to_string().contains("bytes of memory"), "{kind}");
        if optional {
            assert_eq!(vector(&response), ["region=a 1"]);
            assert_eq!(named(&response["warnings"]), ["b"]);
        } else {
            assert_eq!(response["errorType"], "execution");
        }
    }
}

#[tokio::test]
async fn a_source_that_fails_for_one_selector_is_in_none() {
    for query in ["sum(x) + max(x)", "sum(x) + scalar(max(x))"] {
        let remote = Remote::failing_after(1, x(&[], 10.0)).await;
        let querier = global(x(&[], 1.0), &[remote.entry("b", "varve", "labels: {region: b}")]);
        let response = instant(&querier, query, &[PARTIAL]).await;
        assert_eq!(vector(&response), ["2"]);
        assert_eq!((named(&response["warnings"]), remote.take_requests()), (vec!["b"], 2));
    }
}

#[tokio::test]
async fn a_store_that_fails_for_one_selector_is_in_none_and_the_others_are_in_all() {
    let failing = Remote::failing_after(1, x(&[("server", "1")], 10.0)).await;
    let working = Remote::start(x(&[("server", "2")], 100.0)).await;
    let urls = [&failing.url, &working.url];
    let source = format!("{{name: b, type: remote_read, urls: {urls:?}, labels: {{region: b}}}}");
    let querier = global(x(&[], 1.0), &[source]);
    let response = instant(&querier, "sum(x) + scalar(max(x))", &[PARTIAL]).await;
    assert_eq!(
        (vector(&response), named(&response["warnings"])),
        (vec!["201".to_owned()], vec!["b"])
    );
    assert!(response["warnings"].to_string().contains(&failing.url), "{response}");
    let response = instant(&querier, "x", &[]).await;
    assert!(response["error"].to_string().contains(&failing.url), "{response}");
}

#[tokio::test]
async fn store_match_chooses_endpoints_by_their_address() {
    let (down, up) = (Remote::failing_after(0, vec![]).await, Remote::start(x(&[], 2.0)).await);
    let chosen = format!("{{__address__='{}'}}", up.url.trim_start_matches("http://"));
    let parameters = [("storeMatch[]", "{__address__='other'}"), ("storeMatch[]", &*chosen)];
    for kind in ["varve", "remote_read"] {
        let urls = [&down.url, &up.url];
        let source = format!("{{name: b, type: {kind}, urls: {urls:?}, labels: {{region: b}}}}");
        let querier = global(x(&[], 1.0), &[source]);
        assert_eq!(vector(&instant(&querier, "x", &parameters).await), ["region=b 2"]);
        assert!(vector(&instant(&querier, "x", &parameters[..1]).await).is_empty());
        assert_eq!(down.take_requests(), 0);
        assert_eq!(instant(&querier, "x", &[("storeMatch[]", "{")]).await["errorType"], "bad_data");
    }
    let response = instant(&global(x(&[], 1.0), &[]), "x", &parameters).await;
    assert_eq!(vector(&response), ["region=a 1"]);
    assert_eq!(named(&response["warnings"]), ["storeMatch[]"]);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_hangs_leaves_time_for_a_partial_response() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let source =
        format!("{{name: b, type: varve, urls: ['{url}'], labels: {{region: b}}, timeout: 1h}}");
    let querier = global(x(&[], 1.0), &[source]);
    let response =
        instant(&querier, "sum(x) + scalar(max(x))", &[PARTIAL, ("timeout", "1s")]).await;
    assert_eq!(vector(&response), ["2"]);
    assert_eq!(named(&response["warnings"]), ["b"]);
}

#[tokio::test]
async fn a_replica_replaces_a_failed_source_only_if_both_are_merged() {
    let down = Remote::failing_after(0, vec![]).await;
    let up = Remote::failing_after(1, x(&[], 2.0)).await;
    let entry = |remote: &Remote, r| {
        remote.entry(
            r,
            "remote_read",
            &format!("labels: {{region: b, r: {r}}}, replica_labels: [r]"),
        )
    };
    let querier = global(vec![], &[entry(&down, "one"), entry(&up, "two")]);
    let response = instant(&querier, "x", &[]).await;
    assert_eq!(vector(&response), ["region=b 2"]);
    assert_eq!((named(&response["infos"]), named(&response["warnings"])), (vec!["one"], vec![]));
    assert_eq!(named(&instant(&querier, "x", &[PARTIAL]).await["warnings"]), ["one", "two"]);
    up.take_requests();
    for (query, dedup) in [("x{r='one'}", "true"), ("x", "false")] {
        assert_eq!(instant(&querier, query, &[("dedup", dedup)]).await["errorType"], "unavailable");
    }
}

#[tokio::test]
async fn shared_runs_and_the_cache_keep_partial_and_complete_responses_apart() {
    let remote = Remote::failing_after(1, x(&[], 10.0)).await;
    let querier = global(x(&[], 1.0), &[remote.entry("b", "varve", "labels: {region: b}")]);
    let [start, end] = [T0 + 300, T0 + 360].map(|it| it.to_string());
    let range = async |partial: &str| {
        let parameters = [
            ("query", "sum(x)"),
            ("start", &start),
            ("end", &end),
            ("step", "10"),
            ("partial_response", partial),
        ];
        let response = ask(&querier, "query_range", &parameters).await;
        json!([response["data"]["result"][0]["values"][0][1], named(&response["warnings"])])
    };
    assert_eq!(range("true").await, json!(["11", []]));
    let together = join_all(["true", "true", "", "true"].map(&range)).await;
    assert_eq!(json!(together), json!([["1", ["b"]], ["1", ["b"]], [null, []], ["1", ["b"]]]));
    remote.take_requests();
    assert_eq!(range("true").await, json!(["11", []]));
}

#[tokio::test]
async fn rules_read_sources_and_accept_a_partial_response_only_on_request() {
    let remote = Remote::failing_after(1, x(&[], 10.0)).await;
    let stock = Remote::failing_after(0, vec![]).await;
    let section = section(&[remote.entry("b", "varve", "labels: {region: b}, optional: true")]);
    let yaml = format!(
        "{section}\nremote_read: [{{url: '{}/api/v1/read', read_recent: true}}]",
        stock.url
    );
    let local = querier(Arc::new(MemoryIngesters::new(1, x(&[], 1.0))), false);
    let evaluator = configured(local, &yaml).evaluator();
    let regions = async |reads_sources, allows_partial_response| {
        let expression = Arc::new(Expression::parse("x + 0", evaluator.parse_options()).unwrap());
        let (tenant, grid) = (TenantId::anonymous(), Grid::instant((T0 + 300) * 1000));
        let evaluation = Evaluation {
            tenant,
            expression,
            grid,
            subquery_step_ms: None,
            timeout: None,
            reads_sources,
            allows_partial_response,
        };
        let evaluated = evaluator.evaluate(evaluation).await.map_err(|failure| failure.id);
        evaluated.map(|it| it.series.iter().map(|it| it.labels.to_string()).collect::<String>())
    };
    assert_eq!(regions(false, false).await.unwrap(), "{}");
    assert_eq!(regions(true, false).await.unwrap(), r#"{region="a"}{region="b"}"#);
    assert_eq!(regions(true, false).await, Err("err-varve-source-failed"));
    assert_eq!(regions(true, true).await.unwrap(), r#"{region="a"}"#);
    assert_eq!(stock.take_requests(), 0);
}
