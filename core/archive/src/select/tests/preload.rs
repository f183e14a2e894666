//! Logs and footers are loaded before a query needs them, once for each merge, and within the caches.

use model::Tier;

use super::*;
use crate::testing::TestStore;

fn sample(day: i64) -> (Labels, TimestampMs, Value) {
    (labels(&[(METRIC_NAME, "up")]), START_MS + day * DAY_MS + 1, Value::Number(0))
}

async fn world(days: i64) -> (World, TestStore) {
    let store = TestStore::default();
    store.open().claim(uuid::Uuid::nil()).await.unwrap();
    let mut world = World::in_store(store.open(), 9);
    world.merge((0..days).map(sample)).await;
    (world, store)
}

#[tokio::test]
async fn the_newest_month_needs_no_request_after_a_start_or_a_merge() {
    let (mut world, store) = world(33).await;
    let reader = world.reader(CACHE_BYTES);
    for (last_day, opened) in [(32, 31), (33, 32)] {
        reader.update_caches().await.unwrap();
        assert_eq!(requests(&reader), opened);
        // Without a new merge, the reader only checks for one and for deletes.
        store.cut_off_after(2);
        reader.update_caches().await.unwrap();
        store.reconnect();
        let snapshot = reader.snapshot().await.unwrap();
        store.cut_off_after(0);
        let month = TimeRange::new(sample(last_day - 30).1, i64::MAX);
        snapshot.tier_days(&world.tenant, &[]).await.unwrap();
        let selected = snapshot.select(&world.tenant, &[], month).await.unwrap();
        assert_eq!(read(&selected, 1).await.1.samples, 31);
        store.reconnect();
        world.merge([sample(last_day + 1)]).await;
    }
}

#[tokio::test]
async fn small_caches_get_the_coarse_tiers_and_then_the_newest_days() {
    let (world, store) = world(12).await;
    let first = Day::of(START_MS + 1);
    world.roll_up(Tier::OneDay, &[first]).await;
    let reader = world.reader(160 << 10);
    reader.update_caches().await.unwrap();
    assert!((2..10).contains(&requests(&reader)), "{}", requests(&reader));
    let snapshot = reader.snapshot().await.unwrap();
    store.cut_off_after(0);
    let cover = [crate::select::Stretch { tier: Tier::OneDay, range: first.range() }];
    snapshot.select_rolled(&world.tenant, &[], &cover).await.unwrap();
    snapshot.select(&world.tenant, &[], Day::of(sample(11).1).range()).await.unwrap();
}

#[tokio::test]
async fn only_some_of_many_tenants_are_preloaded() {
    let mut world = World::new(9);
    for tenant in 0..20 {
        world.tenant = TenantId::new(&format!("t{tenant}")).unwrap();
        world.merge([sample(0)]).await;
    }
    let reader = world.reader(CACHE_BYTES);
    reader.update_caches().await.unwrap();
    assert_eq!(requests(&reader), 16);
}

#[tokio::test]
async fn an_unreadable_table_does_not_stop_the_preload_of_others() {
    let mut world = World::new(9);
    for tenant in ["a", "b", "c"] {
        world.tenant = TenantId::new(tenant).unwrap();
        world.merge([sample(0)]).await;
    }
    let commit = format!("tenants/b/raw/_delta_log/{:020}.json", 0);
    world.objects().put(&commit.into(), "damaged".into()).await.unwrap();
    let reader = world.reader(CACHE_BYTES);
    reader.update_caches().await.unwrap();
    assert_eq!(requests(&reader), 2);
}
