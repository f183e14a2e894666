//! Graphs of days whose raw samples have expired have all their points, at the right level, and say that they are approximate.

#[path = "old_graphs/long_ranges.rs"]
mod long_ranges;

use std::path::Path;
use std::sync::Arc;

use archive::day_files::delete_files;
use archive::store::{ArchiveStore, Config};
use archive::tables::{SampleTables, day_of};
use chassis::SystemClock;
use model::{Day, TenantId, Tier};
use serde_json::Value as Json;
use testkit::earlier;
use testkit::varve::Varve;

const TENANT: &str = "team-a";

/// Of each panel: twelve hours, at steps that align with no rollup.
const POINTS: i64 = 1_441;
const STEP_S: i64 = 30;

/// Removes all days up to `last` from a tier, as its retention does.
async fn expire(folder: &Path, tenant: &TenantId, tier: Tier, last: &str) -> anyhow::Result<()> {
    let store = ArchiveStore::open(&folder.display().to_string(), &Config::default(), |_| None)?;
    let tables = SampleTables::new(store, Arc::new(SystemClock));
    for table in [tables.tier(tenant, tier), tables.histogram_tier(tenant, tier)] {
        let Some(snapshot) = table.snapshot().await? else { continue };
        let expired = snapshot.files().filter(|file| day_of(file) <= Day::parse(last));
        let expired: Vec<_> = expired.cloned().collect();
        table.commit(&delete_files(&snapshot, &expired)).await?;
    }
    Ok(())
}

/// The values of the only series of a panel that starts on `day`, and its infos.
fn panel(node: &Varve, query: &str, day: &str, mode: &str) -> (Vec<f64>, String) {
    let start_s = Day::parse(day).expect("it is a date").previous().end_ms() / 1_000 + 3_607;
    let [start, end, step] =
        [start_s, start_s + (POINTS - 1) * STEP_S, STEP_S].map(|s| s.to_string());
    let params = [
        ("query", query),
        ("start", &start),
        ("end", &end),
        ("step", &step),
        ("resolution_mode", mode),
    ];
    let response = node.client().of_tenant(TENANT).get("/api/v1/query_range", &params);
    let (status, body) = response.expect("the node answers");
    assert_eq!(status, 200, "{query}: {body}");
    let answer: Json = serde_json::from_str(&body).expect("the answer is JSON");
    let points = answer["data"]["result"][0]["values"].as_array().into_iter().flatten();
    let values = points.filter_map(|point| point[1].as_str()?.parse().ok());
    (values.collect(), answer["infos"].to_string())
}

#[test]
#[ignore = "needs zstd"]
fn zoomed_graphs_of_downsampled_days_have_every_point() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Varve::new(folder.path()).with_variable("VARVE_TENANCY_ENABLED", "true");
    node.data = earlier::unpack(earlier::V0_2_0, "archive.tar.zst", folder.path());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let tenant = TenantId::new(TENANT).unwrap();
    for (tier, last) in [(Tier::Raw, "2026-12-06"), (Tier::FiveMinutes, "2026-12-04")] {
        runtime.block_on(expire(&node.data.join("archive"), &tenant, tier, last)).unwrap();
    }
    node.start();

    // The counters of this job grow by 4 a minute together, and are not reset on these days.
    let irate = r#"sum(irate(requests_total{job="j0"}[2m])) * 120"#;
    let increase = r#"sum(increase(requests_total{job="j0"}[2m]))"#;
    let native = "histogram_count(increase(latency[2m])) * 2";
    for (day, info) in [
        (
            "2026-12-04",
            "Data before 2026-12-05 is downsampled to 1h, so these values are approximate.",
        ),
        (
            "2026-12-06",
            "Data before 2026-12-07 is downsampled to 5m, so these values are approximate.",
        ),
    ] {
        for query in [increase, irate, native] {
            let (values, infos) = panel(&node, query, day, "");
            assert_eq!(values.len() as i64, POINTS, "{query} on {day}");
            let wrong = values.iter().find(|value| (*value / 8.0 - 1.0).abs() > 0.02);
            assert_eq!(wrong, None, "{query} on {day}");
            assert!(infos.contains(info) && infos.contains("The 2m range was widened"), "{infos}");
        }
        let (values, infos) = panel(&node, irate, day, "strict");
        assert!((values.len() as i64) < POINTS / 2, "{} points on {day}", values.len());
        assert!(infos.contains("only the first and the last sample"), "{infos}");
    }
}
