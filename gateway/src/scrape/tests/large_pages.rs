//! Scrapes beside a target whose stalled body holds all shared memory.

use chassis::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::job;
use crate::scrape::report::{TargetFilter, TargetHealth};
use crate::scrape::testing::{Pages, START_MS, Site, settings, until};

const INTERVAL_MS: i64 = 300_000;

#[tokio::test]
#[ignore = "slow"]
async fn a_stalled_body_fails_no_small_page_and_a_large_page_names_its_wait_for_memory() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let yaml = |more: &str| {
        format!(
            "global: {{scrape_interval: 5m, scrape_timeout: 5m}}\n\
             scrape_configs: [{{job_name: stalled, static_configs: [{{targets: ['{address}']}}]}}{more}]"
        )
    };
    let site = Site::start("one", &yaml(""));
    site.targets(1).await;
    site.clock.set(START_MS + INTERVAL_MS);
    site.scraper.shared.instants.look_again();
    let (mut stalled, _) = listener.accept().await.unwrap();
    stalled.read_u8().await.unwrap();
    stalled.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\r\n").await.unwrap();
    let mebibyte = format!("# {}\n", "x".repeat(1_021)).repeat(1_024);
    // This exceeds the shared memory and the buffers of both sockets.
    for _ in 0..110 {
        stalled.write_all(mebibyte.as_bytes()).await.unwrap();
    }

    let pages = Pages::start(&Context::system()).await;
    pages.expose("/small", &mebibyte.repeat(2));
    pages.expose("/large", &mebibyte.repeat(5));
    let small = job("small", &pages, &["/small"], ", scrape_timeout: 20s");
    let large = job("large", &pages, &["/large"], ", scrape_timeout: 3s");
    site.settings.send_replace(settings(&yaml(&format!(", {small}, {large}"))).into());
    site.targets(3).await;
    site.clock.set(START_MS + 2 * INTERVAL_MS);
    site.scraper.shared.instants.look_again();
    let error_of = |path: &str| {
        let filter = TargetFilter { active: true, ..TargetFilter::default() };
        let mut targets = site.scraper.targets(&filter).active_targets.into_iter();
        let target = targets.find(|it| it.scrape_url.ends_with(path))?;
        (target.health != TargetHealth::Unknown).then_some(target.last_error)
    };
    until("both scrapes", || error_of("/small").is_some() && error_of("/large").is_some()).await;
    assert_eq!(error_of("/small").unwrap(), "");
    let error = error_of("/large").unwrap();
    assert!(error.contains("waiting for memory"), "{error}");
}
