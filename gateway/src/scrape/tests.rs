//! Gateways that scrape real servers, while a test sets their clocks.

mod api;
mod large_pages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chassis::Context;
use model::TimestampMs;

use super::report::{TargetFilter, TargetHealth};
use super::testing::{Pages, START_MS, Site, schedule, settings, until};

const INTERVAL_MS: i64 = 10_000;
const STALE: u64 = 0x7ff0_0000_0000_0002;

/// Jobs with an interval of 10 s.
fn config(jobs: &str) -> String {
    format!("global: {{scrape_interval: 10s, scrape_timeout: 10s}}\nscrape_configs: [{jobs}]")
}

/// A job with a target at each of some paths.
fn job(name: &str, pages: &Pages, paths: &[&str], more: &str) -> String {
    let target = |path: &&str| {
        format!("{{targets: ['{}'], labels: {{__metrics_path__: {path}}}}}", pages.address)
    };
    let targets: Vec<_> = paths.iter().map(target).collect();
    format!("{{job_name: {name}, static_configs: [{}]{more}}}", targets.join(", "))
}

#[tokio::test]
async fn each_instant_of_a_target_makes_one_sample() {
    let pages = Pages::start(&Context::system()).await;
    pages.expose("/metrics", "a 1\n");
    let site = Site::start("one", &config(&job("node", &pages, &["/metrics"], "")));
    let target = site.targets(1).await.remove(0);
    assert_eq!(
        (target.health, target.last_scrape.as_str()),
        (TargetHealth::Unknown, "0001-01-01T00:00:00Z")
    );
    site.pass(3 * INTERVAL_MS).await;
    for metric in ["a", "up"] {
        let stored = site.stored(metric, "", 3).await;
        let times: Vec<_> = stored.iter().map(|(at_ms, _)| *at_ms).collect();
        assert!(START_MS < times[0] && times[0] <= START_MS + INTERVAL_MS);
        assert_eq!(times, [times[0], times[0] + INTERVAL_MS, times[0] + 2 * INTERVAL_MS]);
        assert!(stored.iter().all(|(_, bits)| *bits == 1_f64.to_bits()));
    }
    let request = pages.requests.lock()[0].to_lowercase();
    for header in [
        "get /metrics http/1.1\r\n".to_owned(),
        "\r\naccept: application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,\
         application/openmetrics-text;version=0.0.1;q=0.5,text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,\
         text/plain;version=0.0.4;q=0.3,*/*;q=0.2\r\n"
            .to_owned(),
        "\r\naccept-encoding: gzip\r\n".to_owned(),
        "\r\nx-prometheus-scrape-timeout-seconds: 10\r\n".to_owned(),
        format!("\r\nuser-agent: varve/{}\r\n", env!("CARGO_PKG_VERSION")),
    ] {
        assert!(request.contains(&header), "{header:?} is not in {request:?}");
    }
}

/// Answers of broken targets by path, and what is reported for them. `URL` stands for the target's.
const BROKEN: [(&str, &str, &str); 12] = [
    (
        "/404",
        "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n",
        "server returned HTTP status 404 Not Found",
    ),
    ("/204", "HTTP/1.1 204 No Content\r\n\r\n", "server returned HTTP status 204 No Content"),
    ("/hangs-up", "", "Get \"URL\": EOF"),
    (
        "/cut",
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 9\r\n\r\na 1\n",
        "unexpected EOF",
    ),
    (
        "/no-gzip",
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Encoding: gzip\r\nContent-Length: 12\r\n\r\nno gzip at a",
        "gzip: invalid header",
    ),
    (
        "/blank",
        "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\na 1\n",
        "non-compliant scrape target sending blank Content-Type and no fallback_scrape_protocol specified for target",
    ),
    (
        "/html",
        "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 4\r\n\r\na 1\n",
        "received unsupported Content-Type \"text/html\" and no fallback_scrape_protocol specified for target; \
         this is a web page, so check the port and metrics_path",
    ),
    (
        "/tls",
        "HTTP/1.0 400 Bad Request\r\nContent-Length: 47\r\n\r\nClient sent an HTTP request to an HTTPS server.",
        "server returned HTTP status 400 Bad Request; the target expects TLS, so set `scheme: https`",
    ),
    (
        "/forbidden",
        "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n",
        "server returned HTTP status 403 Forbidden; check the permissions of the job's credentials (a Varve target \
         requires `cluster`)",
    ),
    (
        "/large",
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 20\r\n\r\na 11111111111111111\n",
        "body size limit exceeded",
    ),
    // Nothing is exposed, so nothing has a wrong format.
    ("/empty", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", ""),
    ("/good", "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 4\r\n\r\na 1\n", ""),
];

#[tokio::test]
async fn a_broken_target_is_down_for_a_reason_and_breaks_no_other() {
    let pages = Pages::start(&Context::system()).await;
    for (path, answer, _) in BROKEN {
        pages.set(path, answer);
    }
    let mut paths: Vec<_> = BROKEN.iter().map(|(path, ..)| *path).collect();
    paths.push("/hangs");
    // What hangs must not hold up the test for long; whoever answers does it in time.
    let relabel = ", body_size_limit: 20B, relabel_configs: [{source_labels: [__metrics_path__], regex: /hangs, \
                   target_label: __scrape_timeout__, replacement: 100ms}]";
    let site = Site::start("one", &config(&job("broken", &pages, &paths, relabel)));
    site.targets(paths.len()).await;
    site.pass(INTERVAL_MS).await;
    let hangs = ("/hangs", "", "Get \"URL\": context deadline exceeded");
    let expected = BROKEN.iter().copied().chain([hangs]).map(|(path, _, error)| {
        let url = format!("http://{}{path}", pages.address);
        (url.clone(), error.replace("URL", &url))
    });
    let targets = site.targets(paths.len()).await;
    for target in &targets {
        let is_up = target.health == TargetHealth::Up;
        assert_eq!(is_up, target.last_error.is_empty(), "{target:?}");
    }
    let told = targets.into_iter().map(|target| (target.scrape_url, target.last_error));
    assert_eq!(told.collect::<BTreeMap<_, _>>(), expected.collect());
}

/// Has a target scraped, takes it away, does something, and returns which series have ended by then.
async fn ended(after: impl AsyncFnOnce(&Site, &str)) -> BTreeSet<String> {
    let pages = Pages::start(&Context::system()).await;
    pages.expose("/metrics", "a 1\n");
    let with_job = config(&job("node", &pages, &["/metrics"], ""));
    let site = Site::start("one", &with_job);
    site.targets(1).await;
    site.pass(INTERVAL_MS).await;
    site.settings.send_replace(Arc::default());
    site.targets(0).await;
    after(&site, &with_job).await;
    site.settings.send_replace(Arc::default());
    site.targets(0).await;
    // What is stored of another target by then comes after all markers.
    site.settings.send_replace(Arc::new(settings(&config(&job(
        "last",
        &pages,
        &["/metrics"],
        "",
    )))));
    site.targets(1).await;
    site.pass(4 * INTERVAL_MS).await;
    site.stored("up", "job=\"last\"", 4).await;
    let stored = site.partitions.stored().into_iter();
    let ended =
        stored.filter(|(series, _, bits)| *bits == STALE && series.contains("job=\"node\""));
    let name = |series: String| series.split('"').nth(1).unwrap_or_default().to_owned();
    ended.map(|(series, ..)| name(series)).collect()
}

#[tokio::test]
async fn the_series_of_a_target_that_is_gone_end() {
    let ended = ended(async |_, _| {}).await;
    assert!(ended.contains("a") && ended.contains("up"), "{ended:?}");
}

#[tokio::test]
async fn a_target_that_comes_back_soon_was_never_gone() {
    let ended = ended(async |site, with_job| {
        site.pass(INTERVAL_MS).await;
        site.settings.send_replace(Arc::new(settings(with_job)));
        site.targets(1).await;
        site.pass(3 * INTERVAL_MS).await;
        assert!(site.stored("a", "job=\"node\"", 4).await.iter().all(|(_, bits)| *bits != STALE));
    })
    .await;
    // The second time it is gone for good.
    assert!(ended.contains("a"), "{ended:?}");
}

#[tokio::test]
async fn each_instant_of_a_target_belongs_to_one_gateway() {
    let pages = Pages::start(&Context::system()).await;
    let paths: Vec<_> = (0..30).map(|i| format!("/{i}")).collect();
    for path in &paths {
        pages.expose(path, "a 1\n");
    }
    let paths: Vec<_> = paths.iter().map(String::as_str).collect();
    let label = ", relabel_configs: [{source_labels: [__metrics_path__], target_label: path}]";
    let yaml = config(&job("node", &pages, &paths, label));
    let sites = [Site::start("one", &yaml), Site::start("two", &yaml)];
    // The second one joins after two intervals.
    let joined_ms = START_MS + 2 * INTERVAL_MS;
    let lists = schedule(&[(0, &["one"]), (joined_ms, &["one", "two"])]);
    for site in &sites {
        site.schedule.send_replace(Arc::clone(&lists));
        site.targets(paths.len()).await;
        site.pass(4 * INTERVAL_MS).await;
    }
    assert!(pages.counts().values().all(|count| *count == 4), "{:?}", pages.counts());
    let mut instants: BTreeMap<String, BTreeSet<TimestampMs>> = BTreeMap::new();
    for site in &sites {
        site.stored("up", "", 1).await;
        let owned = site.targets(paths.len()).await;
        let owned = owned.iter().filter(|target| target.health == TargetHealth::Up).count();
        assert!((5..=25).contains(&owned), "{owned} of 30 targets");
        for (series, at_ms, _) in site.partitions.stored() {
            let is_new = instants.entry(series.clone()).or_default().insert(at_ms);
            assert!(is_new, "{series} has two samples at {at_ms}");
        }
    }
}

#[tokio::test]
async fn no_target_is_asked_when_there_are_more_than_the_limit() {
    let pages = Pages::start(&Context::system()).await;
    let yaml = config(&job("node", &pages, &["/a", "/b", "/c"], ", target_limit: 2"));
    let site = Site::start("one", &yaml);
    site.targets(3).await;
    site.pass(INTERVAL_MS).await;
    for target in site.targets(3).await {
        assert_eq!(target.last_error, "target_limit exceeded (number of targets: 3, limit: 2)");
    }
    assert_eq!(pages.counts(), BTreeMap::new());
    let up = site.stored("up", "", 1).await;
    assert!(up.iter().all(|(_, bits)| *bits == 0_f64.to_bits()));
}

#[tokio::test]
async fn a_reload_misses_no_instant_and_ends_what_is_not_there_any_more() {
    let pages = Pages::start(&Context::system()).await;
    pages.expose("/metrics", "a 1\n");
    let yaml = |more: &str| config(&job("node", &pages, &["/metrics"], more));
    let site = Site::start("one", &yaml(""));
    site.targets(1).await;
    site.pass(INTERVAL_MS).await;
    let relabeled = yaml(", relabel_configs: [{target_label: env, replacement: prod}]");
    site.settings.send_replace(Arc::new(settings(&relabeled)));
    let has_label = || {
        let filter = TargetFilter { active: true, ..TargetFilter::default() };
        let targets = site.scraper.targets(&filter).active_targets;
        targets.iter().any(|target| target.labels.contains_key("env"))
    };
    until("the new label", has_label).await;
    site.pass(2 * INTERVAL_MS).await;
    let new = site.stored("a", "env=\"prod\"", 2).await;
    assert_eq!(pages.counts().values().sum::<usize>(), 3);
    let old = site.stored("a", "{__name__=\"a\", instance=", 2).await;
    // The old series ends at the instant at which the new one begins.
    assert_eq!(old, [(new[0].0 - INTERVAL_MS, 1_f64.to_bits()), (new[0].0, STALE)]);
}
