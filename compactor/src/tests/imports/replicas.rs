//! Downsampled blocks of several replicas, in separate imports.

use super::*;

/// The archive does not record which windows have Varve's own samples, so it has to keep all.
#[tokio::test(start_paused = true)]
async fn a_fuller_replica_replaces_no_window_and_a_repeated_import_changes_no_value() {
    for is_estimated in [false, true] {
        let site = Site::new().await;
        site.import(Tier::Raw, &minutes("up", DAY, 0..1, 1)).await.unwrap();
        let import = async |count: i64, offset_ms: i64, is_estimated: bool| {
            let manifest =
                site.write(Tier::OneHour, &minutes("up", OLD, 0..count, offset_ms)).await;
            site.submit(&PieceManifest { is_estimated, ..manifest }).await;
            site.outcome().await.unwrap()
        };
        let hours =
            async || rolled::<Rollups>(&site.store, SampleTables::tier, Tier::OneHour).await;
        assert_eq!(import(10, 1, is_estimated).await, [10, 0, 0]);
        assert_eq!(import(70, 2, true).await, [10, 60, 0]);
        let before = hours().await;
        assert_eq!(import(70, 2, true).await, [0, 70, 0]);
        assert_eq!(hours().await, before);
        assert_eq!(site.counts(OLD).await, [0, 20, 20]);
    }
}
