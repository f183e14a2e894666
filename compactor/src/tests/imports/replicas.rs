//! Downsampled blocks of several replicas, in separate imports.

use super::*;

/// An archive that keeps [`OLD`] in `1h` and `1d`.
async fn site() -> Site {
    let site = Site::new().await;
    site.import(Tier::Raw, &minutes("up", DAY, 0..1, 1)).await.unwrap();
    site
}

/// Imports the first minutes of [`OLD`] as estimated rollups, and returns how many samples were added.
async fn import_replica(site: &Site, count: i64, offset_ms: i64) -> u64 {
    let manifest = site.write(Tier::OneHour, &minutes("up", OLD, 0..count, offset_ms)).await;
    site.submit(&PieceManifest { is_estimated: true, ..manifest }).await;
    site.outcome().await.unwrap()[0]
}

#[tokio::test(start_paused = true)]
async fn each_fuller_window_replaces_an_imported_one_once() {
    let site = site().await;
    for (count, offset_ms, added) in [(10, 1, 10), (40, 2, 30), (20, 3, 0), (60, 4, 20), (60, 4, 0)]
    {
        assert_eq!(import_replica(&site, count, offset_ms).await, added);
    }
    assert_eq!(site.counts(OLD).await, [0, 60, 60]);
}

#[tokio::test(start_paused = true)]
async fn exact_windows_stay_even_if_the_import_is_repeated() {
    let site = site().await;
    site.import(Tier::OneHour, &minutes("up", OLD, 0..10, 1)).await.unwrap();
    for added in [10, 0] {
        assert_eq!(import_replica(&site, 70, 2).await, added);
    }
    assert_eq!(site.counts(OLD).await, [0, 20, 20]);
}
