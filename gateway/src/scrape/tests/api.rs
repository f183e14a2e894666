//! `/api/v1/targets` and its kind, as clients see them.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use chassis::Context;
use model::{Failure, FailureKind};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::{INTERVAL_MS, config, job};
use crate::scrape::Scraper;
use crate::scrape::report::TargetFilter;
use crate::scrape::testing::{Others, Pages, START_MS, Site, schedule, until};
use crate::{Config, Gateway, TargetsApi};

/// `data`, or the error's text.
async fn get(scraper: Option<&Scraper>, others: Others, path: &str) -> Value {
    get_as(scraper, others, path, None).await
}

/// The same for a request that names `tenants`.
async fn get_as(
    scraper: Option<&Scraper>,
    others: Others,
    path: &str,
    tenants: Option<&str>,
) -> Value {
    let mut answer = envelope(scraper, others, path, tenants).await;
    let key = if answer["status"] == "success" { "data" } else { "error" };
    answer[key].take()
}

/// The whole response.
async fn envelope(
    scraper: Option<&Scraper>,
    others: Others,
    path: &str,
    tenants: Option<&str>,
) -> Value {
    let (scraper, others) = (scraper.cloned(), Arc::new(others));
    let api = TargetsApi { scraper, others, tenancy_enabled: tenants.is_some() };
    let mut request = Request::get(format!("/api/v1/{path}"));
    if let Some(tenants) = tenants {
        request = request.header("X-Scope-OrgID", tenants);
    }
    let request = request.body(Body::empty()).unwrap();
    let response = Gateway::targets(api).oneshot(request).await.unwrap();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    serde_json::from_slice(&body).unwrap()
}

#[tokio::test]
async fn targets_are_shown_as_prometheus_shows_them() {
    let pages = Pages::start(&Context::system()).await;
    pages.expose("/a", "a 1\n");
    let drop = ", relabel_configs: [{source_labels: [__metrics_path__], regex: /b, action: drop}]";
    let site = Site::start("one", &config(&job("node", &pages, &["/a", "/b"], drop)));
    site.targets(1).await;
    site.pass(INTERVAL_MS).await;
    let mut data = get(Some(&site.scraper), Others::default(), "targets").await;
    let target = &mut data["activeTargets"][0];
    assert!(target["lastScrapeDuration"].take().as_f64().unwrap() >= 0.0);
    assert!(target["lastScrape"].take().as_str().unwrap().starts_with("2023-11-14T22:13:"));
    let discovered = |path: &str| {
        json!({
            "__address__": pages.address,
            "__always_scrape_classic_histograms__": "false",
            "__convert_classic_histograms_to_nhcb__": "false",
            "__metrics_path__": path,
            "__scheme__": "http",
            "__scrape_interval__": "10s",
            "__scrape_native_histograms__": "false",
            "__scrape_timeout__": "10s",
            "job": "node",
        })
    };
    let port = pages.address.split(':').nth(1).unwrap();
    let expected = json!({
        "activeTargets": [{
            "discoveredLabels": discovered("/a"),
            "labels": {"instance": pages.address, "job": "node"},
            "scrapePool": "node",
            "scrapeUrl": format!("http://{}/a", pages.address),
            "globalUrl": format!("http://varve.example.com:{port}/a"),
            "lastError": "",
            "lastScrape": null,
            "lastScrapeDuration": null,
            "health": "up",
            "scrapeInterval": "10s",
            "scrapeTimeout": "10s",
        }],
        "droppedTargets": [{"discoveredLabels": discovered("/b"), "scrapePool": "node"}],
        "droppedTargetCounts": {"node": 1},
    });
    assert_eq!(data, expected);
    let nothing = json!([]);
    for (query, active, dropped, counts) in [
        ("state=Active", 1, 0, Value::Null),
        ("state=dropped", 0, 1, json!({"node": 1})),
        ("state=other", 0, 0, Value::Null),
        ("scrapePool=other", 0, 0, json!({"node": 1})),
    ] {
        let data = get(Some(&site.scraper), Others::default(), &format!("targets?{query}")).await;
        let count = |key: &str| data[key].as_array().or(nothing.as_array()).unwrap().len();
        assert_eq!((count("activeTargets"), count("droppedTargets")), (active, dropped), "{query}");
        assert_eq!(data["droppedTargetCounts"], counts, "{query}");
    }
}

#[tokio::test]
async fn whoever_is_asked_knows_the_targets_of_all_gateways() {
    let pages = Pages::start(&Context::system()).await;
    let paths: Vec<_> = (0..20).map(|i| format!("/{i}")).collect();
    paths.iter().for_each(|path| pages.expose(path, "a 1\n"));
    let paths: Vec<_> = paths.iter().map(String::as_str).collect();
    let yaml = config(&job("node", &pages, &paths, ""));
    let sites = [Site::start("one", &yaml), Site::start("two", &yaml)];
    for site in &sites {
        site.schedule.send_replace(schedule(&[(START_MS, &["one", "two"])]));
        site.targets(paths.len()).await;
        site.pass(INTERVAL_MS).await;
    }
    let [one, two] = sites.each_ref().map(|site| &site.scraper);
    let health = |data: &Value| {
        let targets = data["activeTargets"].as_array().unwrap();
        let up = targets.iter().filter(|target| target["health"] == "up").count();
        (targets.len(), up)
    };
    let both = || vec![("one", Ok(one.clone())), ("two", Ok(two.clone()))];
    for asked in [Some(one), Some(two), None] {
        assert_eq!(health(&get(asked, Others(both()), "targets").await), (20, 20));
        let pools = get(asked, Others(both()), "scrape_pools").await;
        assert_eq!(pools, json!({"scrapePools": ["node"]}));
    }
    let gone = Failure::new(FailureKind::Unavailable, "err-varve-test", "cut off");
    let data = get(Some(one), Others(vec![("two", Err(gone))]), "targets").await;
    let (all, up) = health(&data);
    assert!(all == 20 && 0 < up && up < 20, "{up} of {all}");
    let errors = data["activeTargets"].as_array().unwrap().iter();
    let errors = errors.filter(|target| target["health"] == "unknown");
    assert!(errors.clone().count() == 20 - up);
    let text = "gateway two scrapes this target, but does not respond: cut off";
    assert!(errors.clone().all(|target| target["lastError"] == text), "{data}");
}

#[tokio::test]
async fn lists_of_many_pages_have_each_target_once() {
    let group = |group: usize| {
        let targets: Vec<_> = (0..450).map(|at| format!("127.0.{group}.1:{}", at + 1)).collect();
        format!("{{targets: {targets:?}}}")
    };
    let groups = (0..4).map(group).collect::<Vec<_>>().join(", ");
    let job = |name: &str, kept: usize| {
        let rule = r"{source_labels: [__address__], regex: '127.0.[01].*', action: keep}";
        format!(
            "{{job_name: {name}, keep_dropped_targets: {kept}, static_configs: [{groups}], relabel_configs: [{rule}]}}"
        )
    };
    let yaml = format!("scrape_configs: [{}, {}]", job("a", 0), job("b", 700));
    let sites = [Site::start("one", &yaml), Site::start("two", &yaml)];
    for site in &sites {
        site.schedule.send_replace(schedule(&[(START_MS, &["one", "two"])]));
        site.targets(1_800).await;
    }
    let [one, two] = sites.each_ref().map(|site| &site.scraper);
    for asked in [Some(one), None] {
        let others = Others(vec![("one", Ok(one.clone())), ("two", Ok(two.clone()))]);
        let data = get(asked, others, "targets").await;
        for (list, count) in [("activeTargets", 1_800), ("droppedTargets", 1_600)] {
            let targets = data[list].as_array().unwrap();
            let distinct: BTreeSet<_> =
                targets.iter().map(|it| it["discoveredLabels"].to_string()).collect();
            assert_eq!((targets.len(), distinct.len()), (count, count), "{list}");
        }
        assert_eq!(data["droppedTargetCounts"], json!({"a": 900, "b": 900}));
    }
}

#[tokio::test]
async fn gateways_that_do_not_answer_are_reported() {
    let site = Site::start("one", "scrape_configs: [{job_name: a}]");
    until("jobs", || !site.scraper.job_names().is_empty()).await;
    let silent = |kind| Others(vec![("two", Err(Failure::new(kind, "err-varve-test", "cut off")))]);
    let warnings = json!(["the list may be incomplete without two: cut off"]);
    for path in ["targets", "targets?state=dropped", "targets/metadata", "scrape_pools"] {
        let partial =
            envelope(Some(&site.scraper), silent(FailureKind::Unavailable), path, None).await;
        assert_eq!(partial["warnings"], warnings, "{path}");
        assert_eq!(get(None, silent(FailureKind::Unavailable), path).await, "cut off", "{path}");
        let departed = envelope(None, silent(FailureKind::NotFound), path, None).await;
        assert_eq!(departed["warnings"], warnings, "{path}");
    }
}

#[tokio::test]
async fn jobs_without_targets_are_listed_with_their_errors() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("targets.json");
    std::fs::write(&file, "[").unwrap();
    let jobs = json!([
        {"job_name": "empty"},
        {"job_name": "file", "file_sd_configs": [{"files": [file]}]},
        {"job_name": "invalid", "static_configs": [{"targets": ["a:1"]}],
         "relabel_configs": [{"target_label": "__address__", "replacement": "http://a:1"}]},
    ]);
    let site = Site::start("one", &format!("scrape_configs: {jobs}"));
    let filter = TargetFilter { dropped: true, ..TargetFilter::default() };
    until("errors", || site.scraper.targets(&filter).discovery_errors.len() == 2).await;
    for asked in [Some(&site.scraper), None] {
        let others = Others(vec![("one", Ok(site.scraper.clone()))]);
        let data = get(asked, others, "scrape_pools").await;
        assert_eq!(data["scrapePools"], json!(["empty", "file", "invalid"]));
        let error = |job: &str| data["discoveryErrors"][job].as_str().unwrap();
        assert!(error("file").contains("targets.json"), "{data}");
        assert!(error("invalid").ends_with(r#""http://a:1" is not a valid hostname"#), "{data}");
    }
}

#[tokio::test]
async fn a_tenant_sees_its_own_targets() {
    let pages = Pages::start(&Context::system()).await;
    for tenant in ["a", "b"] {
        let page =
            format!("# HELP {tenant} Things of {tenant}.\n# TYPE {tenant} gauge\n{tenant} 1\n");
        pages.expose(&format!("/{tenant}"), &page);
    }
    let rules = ", relabel_configs: [{source_labels: [__metrics_path__], regex: '/(a|b)', target_label: __tenant_id__}, \
                 {source_labels: [__metrics_path__], regex: /c, action: drop}]";
    let yaml = config(&job("node", &pages, &["/a", "/b", "/c"], rules));
    let with_tenants = Config { tenancy_enabled: true, ..Config::default() };
    let site = Site::with_config("one", &yaml, with_tenants);
    site.targets(2).await;
    site.pass(INTERVAL_MS).await;
    let others = || Others(vec![("one", Ok(site.scraper.clone()))]);
    for (tenants, paths) in [("a", &["/a"][..]), ("b", &["/b"]), ("a|b", &["/a", "/b"]), ("c", &[])]
    {
        for asked in [Some(&site.scraper), None] {
            let data = get_as(asked, others(), "targets", Some(tenants)).await;
            let shown = data["activeTargets"].as_array().unwrap().iter();
            let mut shown: Vec<_> = shown
                .map(|target| target["discoveredLabels"]["__metrics_path__"].clone())
                .collect();
            shown.sort_by_key(ToString::to_string);
            assert_eq!(shown, paths, "{tenants}");
            assert_eq!(data["droppedTargets"], json!([]), "{tenants}");
            let families =
                get_as(asked, Others::default(), "targets/metadata", Some(tenants)).await;
            let count = families.as_array().unwrap().len();
            assert_eq!(count, if asked.is_some() { paths.len() } else { 0 }, "{tenants}");
        }
    }
    let error = get_as(Some(&site.scraper), others(), "targets", Some("..")).await;
    assert!(error.as_str().unwrap().contains(".."), "{error}");
}

#[tokio::test]
async fn rules_are_shown_at_work() {
    let pages = Pages::start(&Context::system()).await;
    let rules = ", relabel_configs: [{target_label: __address__, replacement: 'example.com:443'}, \
                 {source_labels: [__address__], regex: 'example\\.com:.*', action: drop}]";
    let site = Site::start("one", &config(&job("node", &pages, &["/a"], rules)));
    let labels = "labels=%7B%22job%22%3A%22test%22%7D";
    let all = || Others(vec![("one", Ok(site.scraper.clone()))]);
    until("jobs", || !site.scraper.job_names().is_empty()).await;
    let expected = json!({"steps": [
        {
            "rule": {
                "separator": ";",
                "regex": "(.*)",
                "target_label": "__address__",
                "replacement": "example.com:443",
                "action": "replace",
            },
            "output": {"__address__": "example.com:443", "job": "test"},
            "keep": true,
        },
        {
            "rule": {
                "source_labels": ["__address__"],
                "separator": ";",
                "regex": "example\\.com:.*",
                "replacement": "$1",
                "action": "drop",
            },
            "output": {},
            "keep": false,
        },
    ]});
    for asked in [Some(&site.scraper), None] {
        let path = format!("targets/relabel_steps?scrapePool=node&{labels}");
        assert_eq!(get(asked, all(), &path).await, expected);
        let yaml = get(asked, all(), "scrape_pools/config?scrapePool=node").await;
        assert!(yaml["yaml"].as_str().unwrap().contains("job_name: node"), "{yaml}");
        for (path, error) in [
            ("scrape_pools/config", "no scrapePool parameter provided"),
            (
                "scrape_pools/config?scrapePool=x",
                "error retrieving scrape config: scrape pool \"x\" not found",
            ),
            ("targets/relabel_steps", "no scrapePool parameter provided"),
            ("targets/relabel_steps?scrapePool=node", "no labels parameter provided"),
            ("targets/metadata?limit=x", "limit must be a number"),
        ] {
            assert_eq!(get(asked, all(), path).await, error);
        }
    }
}

#[tokio::test]
async fn targets_tell_what_their_metrics_mean() {
    let pages = Pages::start(&Context::system()).await;
    let page = "# HELP a Things.\n# TYPE a gauge\na 1\n# HELP b_total Others.\n# TYPE b_total counter\nb_total 1\n";
    pages.expose("/a", page);
    let site = Site::start("one", &config(&job("node", &pages, &["/a"], "")));
    site.targets(1).await;
    site.pass(INTERVAL_MS).await;
    let target = json!({"instance": pages.address, "job": "node"});
    let get = async |path: &str| get(Some(&site.scraper), Others::default(), path).await;
    let a = json!({"target": target, "type": "gauge", "help": "Things.", "unit": ""});
    assert_eq!(get("targets/metadata?metric=a").await, json!([a]));
    let all = get("targets/metadata?match_target=%7Bjob=%22node%22%7D").await;
    let names: Vec<_> = all.as_array().unwrap().iter().map(|it| it["metric"].clone()).collect();
    assert_eq!(names, ["a", "b_total"]);
    assert_eq!(get("targets/metadata?match_target=%7Bjob=%22x%22%7D").await, json!([]));
}

#[tokio::test]
async fn metadata_of_many_pages_has_each_family_once() {
    let pages = Pages::start(&Context::system()).await;
    let page: Vec<_> = (0..1_100).map(|at| format!("# TYPE m{at} gauge\nm{at} 1\n")).collect();
    let paths = ["/a", "/b", "/c"];
    paths.iter().for_each(|path| pages.expose(path, &page.concat()));
    let rules = ", relabel_configs: [{source_labels: [__metrics_path__], target_label: path}]";
    let site = Site::start("one", &config(&job("node", &pages, &paths, rules)));
    site.targets(3).await;
    site.pass(INTERVAL_MS).await;
    for (query, count) in
        [("", 3_300), ("?limit=1", 1_100), ("?limit=2201", 3_300), ("?limit=0", 0)]
    {
        let others = Others(vec![("one", Ok(site.scraper.clone()))]);
        let data = get(None, others, &format!("targets/metadata{query}")).await;
        let families = data.as_array().unwrap();
        let distinct: BTreeSet<_> = families.iter().map(ToString::to_string).collect();
        assert_eq!((families.len(), distinct.len()), (count, count), "{query}");
    }
}
