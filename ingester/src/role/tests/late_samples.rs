//! The default out-of-order window in a cluster that was upgraded from a low feature level.

use super::*;

const HOUR_MS: i64 = 3_600_000;

#[tokio::test(flavor = "multi_thread")]
async fn the_default_window_follows_the_feature_level_and_never_raises_it() {
    let folder = tempfile::tempdir().unwrap();
    let node = try_start(folder.path()).await.unwrap();
    let too_old = [(RejectReason::TooOld, 1)];
    assert_eq!(node.append(0, 0, NOW_MS).await.accepted, 1);
    assert_eq!(node.append(0, 0, NOW_MS - 3 * HOUR_MS).await.rejected, too_old);
    assert!(node.ingester.meta().group.machine().table().level < level::REACH);

    Box::pin(node.ingester.node.status.begin_level(level::REACH)).await.unwrap();
    assert_eq!(node.append(0, 0, NOW_MS - 26 * HOUR_MS).await.accepted, 1);
    assert_eq!(node.append(0, 0, NOW_MS - 26 * HOUR_MS - 1).await.rejected, too_old);

    node.crash().await;
    let node = try_start(folder.path()).await.unwrap();
    assert_eq!(node.append(0, 0, NOW_MS - 25 * HOUR_MS).await.accepted, 1);
    node.drain().await;
}
