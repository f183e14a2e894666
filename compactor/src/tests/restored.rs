//! The shipments and recovery copies of a lost cluster, merged by its successor.

use archive::Path;
use archive::copies::{ArchivedClosings, CopyBuffer, RecoveryCopies};
use archive::inbox::ShippedSeries;
use archive::restore::{RestoreLosses, RestoreSurvey, first_generation};
use model::closed_days::ClosedDays;
use model::{Cut, Failure, Key, Region, TimeRange};

use super::deletes::{erase, hide, interrupted, purge, without_history};
use super::*;

const NEXT_DAY: Day = Day(DAY.0 + 1);

fn at_hours(hours: &[i64]) -> Vec<Sent> {
    hours.iter().map(|hour| Sent::number("up", BASE_MS + hour * HOUR_MS, *hour as f64)).collect()
}

fn partition(lineage: u32, hours: &[i64]) -> Partition {
    let mut partition = Partition::new(0, 1);
    partition.log.generation = first_generation(lineage);
    partition.write(&at_hours(hours));
    partition
}

/// Writes a recovery copy with a sample at each of these hours, which are of one day.
async fn copy(store: &TestStore, lineage: u32, hours: &[i64]) -> Path {
    let (scratch, mut partition) =
        (archive(&TestStore::default()).inbox, partition(lineage, hours));
    let before_ms = BASE_MS + (hours[0] / 24 + 1).max(2) * DAY_MS;
    let shipped = partition.ship(&scratch, before_ms, NEXT_DAY).await;
    let range =
        TimeRange::new(BASE_MS + hours[0] * HOUR_MS, BASE_MS + hours[hours.len() - 1] * HOUR_MS);
    let shipped = shipped.iter().find(|it| it.shipment.day == Day::of(range.end_ms)).unwrap();
    let file = scratch.open(shipped).await.unwrap();
    let tenant = &file.tenants()[0];
    let row = file.series(tenant).unwrap().next().await.unwrap().unwrap();
    let chunks: Vec<&[u8]> = row.chunks.iter().map(|chunk| &chunk[..]).collect();
    let (mut buffer, labels) = (CopyBuffer::default(), &row.labels);
    buffer.push(
        ShippedSeries { tenant, labels, series: row.series, chunks: &chunks, has_blocks: true },
        range,
    );
    let (copies, log) = (RecoveryCopies::new(store.open()), partition.log);
    let nothing = ArchivedClosings::new(log, &ClosedDays::default(), &[], TimestampMs::MIN);
    let mut plan = copies.prepare(log).await.unwrap().plan(
        log,
        1,
        Region::all(),
        &Region::default(),
        &nothing,
    );
    let path = buffer.encode(&copies, &plan, range).unwrap().remove(0).finish().await.unwrap().path;
    plan.manifest.add(path.clone());
    assert!(copies.commit(plan).await.unwrap());
    path
}

/// A shipment and two copies, which overlap. Returns the copy of the first day, too.
async fn lost_cluster() -> (TestStore, Path) {
    let store = TestStore::default();
    claim(&store).await;
    partition(0, &[1, 3]).ship(&archive(&store).inbox, BASE_MS + 4 * HOUR_MS, DAY.previous()).await;
    let first = copy(&store, 0, &[3, 5]).await;
    copy(&store, 0, &[25]).await;
    (store, first)
}

async fn restore(store: &TestStore) -> Result<FinishedMerge, Failure> {
    let survey = RestoreSurvey::read(&store.open()).await?;
    survey.transfer(uuid::Uuid::new_v4(), archive(store).clock).await
}

async fn assert_has(store: &TestStore, hours: &[i64]) {
    for day in [DAY, NEXT_DAY] {
        assert_eq!(read(store, day).await, expected(&at_hours(hours), day), "{day}");
    }
}

/// Returns how many recovery copies remain.
async fn clean_up(store: &TestStore) -> usize {
    let config = Config { retention: Retention::default(), bytes_max: None };
    upkeep(config, store).clean_up().await.unwrap();
    RecoveryCopies::new(store.open()).inventory().await.unwrap().objects.len()
}

#[tokio::test(start_paused = true)]
async fn the_newest_day_is_restored_first_and_the_new_cluster_completes_it_later() {
    let (store, _) = lost_cluster().await;
    assert_eq!(restore(&store).await.unwrap().reach_ms, BASE_MS + 25 * HOUR_MS);
    copy(&store, 1, &[27]).await;
    assert_eq!(clean_up(&store).await, 3);
    let merges = merge_all(&store).await;
    let steps: Vec<_> = merges.iter().map(|it| (it.merged.day(), it.is_restoring)).collect();
    // The first window begins at midnight, so the day before has a shipment, too.
    assert_eq!(steps[..4], [Day::NONE, NEXT_DAY, DAY, DAY.previous()].map(|day| (day, true)));
    assert_eq!(steps[4..], [(Day::NONE, false)]);
    assert_has(&store, &[1, 3, 5, 25]).await;
    assert_eq!(clean_up(&store).await, 1);
    partition(1, &[25, 27]).ship(&archive(&store).inbox, BASE_MS + 50 * HOUR_MS, Day::NONE).await;
    assert_eq!(merge_all(&store).await.last().unwrap().archived, NEXT_DAY);
    assert_has(&store, &[1, 3, 5, 25, 27]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_restore_that_is_killed_at_any_request_is_continued_by_a_compactor_or_a_second_restore() {
    let (lost, _) = lost_cluster().await;
    for requests in 0.. {
        let store = lost.copy();
        store.cut_off_after(requests);
        let (first, mut killed) = (restore(&store).await, compactor(&store));
        let mut looked = killed.look().await;
        while let Ok(true) = looked {
            looked = killed.look().await;
        }
        store.reconnect();
        store.advance(Duration::from_secs(61));
        let mut hours = vec![1, 3, 5, 25];
        if first.is_err() {
            restore(&store).await.unwrap();
        } else if requests % 2 == 0 {
            copy(&store, 1, &[27]).await;
            hours.push(27);
            restore(&store).await.unwrap();
        }
        assert!(!merge_all(&store).await.last().unwrap().is_restoring, "after {requests}");
        assert_has(&store, &hours).await;
        assert_eq!(RestoreLosses::new(store.open()).problem().await.unwrap(), None);
        if looked.is_ok() {
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_or_missing_copy_is_named_and_the_rest_is_restored() {
    for is_missing in [false, true] {
        let (store, path) = lost_cluster().await;
        match is_missing {
            true => store.delete(&path).await,
            false => store.damage(&path).await,
        }
        restore(&store).await.unwrap();
        assert!(!merge_all(&store).await.last().unwrap().is_restoring);
        assert_has(&store, &[1, 3, 25]).await;
        let problem = RestoreLosses::new(store.open()).problem().await.unwrap().unwrap();
        let named = format!("slots 0-65535 from {DAY}T03:00:00");
        assert!(problem.contains(&named), "{problem}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_day_that_is_set_aside_keeps_its_copies_for_a_retry() {
    let (store, _) = lost_cluster().await;
    let archive = archive(&store);
    let log = archive.tables.table::<Floats>(&at_hours(&[1])[0].tenant).path().clone();
    let commit = log.join("_delta_log").join("00000000000000000000.json");
    store.put(&commit, "{}").await;
    restore(&store).await.unwrap();
    assert_eq!(merge_all(&store).await.last().unwrap().set_aside.len(), 2);
    assert_eq!(clean_up(&store).await, 2);
    store.delete(&commit).await;
    // It waits for the rest of its day.
    partition(1, &[27]).ship(&archive.inbox, BASE_MS + 28 * HOUR_MS, DAY).await;
    for day in [DAY, NEXT_DAY] {
        crate::Compactor::retry(store.open(), Arc::clone(&archive.clock), day).await.unwrap();
        merge_all(&store).await;
    }
    assert_has(&store, &[1, 3, 5, 25]).await;
    assert_eq!(clean_up(&store).await, 0);
}

#[tokio::test(start_paused = true)]
async fn samples_in_the_future_are_merged_without_raising_the_reach() {
    let (store, _) = lost_cluster().await;
    copy(&store, 0, &[241]).await;
    restore(&store).await.unwrap();
    assert_eq!(merge_all(&store).await.last().unwrap().reach_ms, BASE_MS + 25 * HOUR_MS);
    assert_eq!(clean_up(&store).await, 0);
    assert_has(&store, &[1, 3, 5, 25]).await;
    let day = Day(DAY.0 + 10);
    assert_eq!(read(&store, day).await, expected(&at_hours(&[241]), day));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_with_other_regions_restores_shipments_with_key_ranges() {
    let store = TestStore::default();
    claim(&store).await;
    let mut lost = partition(0, &[1, 3]);
    lost.region = Region::all().split(Cut::Key(Key(1))).unwrap().1;
    lost.ship(&archive(&store).inbox, BASE_MS + 4 * HOUR_MS, DAY.previous()).await;
    restore(&store).await.unwrap();
    assert!(merge_all(&store).await.last().unwrap().has_key_ranges);
    partition(1, &[25, 27]).ship(&archive(&store).inbox, BASE_MS + 50 * HOUR_MS, Day::NONE).await;
    assert_eq!(merge_all(&store).await.last().unwrap().archived, NEXT_DAY);
    assert_has(&store, &[1, 3, 25, 27]).await;
}

#[tokio::test(start_paused = true)]
async fn slots_whose_manifests_are_lost_count_as_missing() {
    let (store, _) = lost_cluster().await;
    for number in 1..=2 {
        store.delete(&Path::from(format!("copies/samples/0_0/{number:020}.json"))).await;
    }
    let missing = RestoreSurvey::read(&store.open()).await.unwrap().missing;
    assert_eq!(missing[0].range(), TimeRange::new(BASE_MS + 3 * HOUR_MS, BASE_MS + 25 * HOUR_MS));
}

#[tokio::test(start_paused = true)]
async fn a_restore_keeps_hidden_samples_and_brings_no_purged_ones_back() {
    let restores = async |store: TestStore, hours: &[i64]| {
        Box::pin(restore(&store)).await.unwrap();
        Box::pin(merge_all(&store)).await;
        Box::pin(assert_has(&store, hours)).await;
    };
    let (store, _) = lost_cluster().await;
    let delete =
        hide(&store, "up", TimeRange::new(BASE_MS + 2 * HOUR_MS, BASE_MS + 4 * HOUR_MS)).await;
    restores(store.copy(), &[1, 3, 5, 25]).await;
    purge(&store, &delete).await;
    restores(store.copy(), &[1, 5, 25]).await;
    archive(&store).deletes.erase(delete.id, Duration::ZERO).await.unwrap();
    for store in interrupted(&store).await {
        assert!(erase(&store, &delete, Duration::ZERO).await);
        restores(without_history(&store).await, &[1, 5, 25]).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn orphans_and_shipments_are_merged_whatever_request_fails_and_no_purged_sample_returns() {
    let (lost, _) = lost_cluster().await;
    let range = TimeRange::new(BASE_MS + 4 * HOUR_MS, BASE_MS + 6 * HOUR_MS);
    purge(&lost, &hide(&lost, "up", range).await).await;
    RecoveryCopies::new(lost.open()).orphan_all().await.unwrap();
    copy(&lost, 0, &[27]).await;
    for requests in (0..).step_by(3) {
        let store = lost.copy();
        let copies = RecoveryCopies::new(store.open());
        let recover = async || copies.recover(BASE_MS + 2 * DAY_MS).await;
        store.cut_off_after(requests);
        let (_, mut killed) = (recover().await, compactor(&store));
        let mut looked = killed.look().await;
        while let Ok(true) = looked {
            looked = killed.look().await;
        }
        store.reconnect();
        store.advance(Duration::from_secs(61));
        recover().await.unwrap();
        let newest = merge_all(&store).await.pop().unwrap();
        assert!(recover().await.unwrap().is_merged, "after {requests}");
        assert_eq!((newest.reach_ms, newest.lineage), (BASE_MS + 25 * HOUR_MS, 0));
        assert_has(&store, &[1, 3, 25]).await;
        assert_eq!(clean_up(&store).await, 1, "the copy of the new log");
        if looked.is_ok() {
            return;
        }
    }
}

/// A cluster whose logs have gone back, and a compactor that has begun to merge its orphans.
async fn recovering_cluster() -> (TestStore, Looker) {
    let (store, _) = lost_cluster().await;
    let copies = RecoveryCopies::new(store.open());
    copies.orphan_all().await.unwrap();
    copies.recover(BASE_MS + 2 * DAY_MS).await.unwrap();
    let mut compactor = compactor(&store);
    assert!(compactor.look().await.unwrap());
    (store, compactor)
}

async fn is_recovered(store: &TestStore) -> bool {
    RecoveryCopies::new(store.open()).recover(BASE_MS + 2 * DAY_MS).await.unwrap().is_merged
}

async fn finish_recovery(store: &TestStore, compactor: &mut Looker) {
    for _ in 0..10 {
        compactor.look().await.unwrap();
    }
    assert!(is_recovered(store).await);
}

#[tokio::test(start_paused = true)]
async fn orphans_are_merged_although_shipments_arrive_faster_than_merges_end() {
    let (store, mut compactor) = recovering_cluster().await;
    let inbox = archive(&store).inbox;
    let mut running = partition(0, &[]);
    running.log.generation += 1;
    let hours: Vec<i64> = (49..69).step_by(2).collect();
    for hour in &hours {
        running.write(&at_hours(&[*hour]));
        running.ship(&inbox, BASE_MS + (hour + 1) * HOUR_MS, NEXT_DAY).await;
        compactor.look().await.unwrap();
    }
    assert!(is_recovered(&store).await);
    assert_has(&store, &[1, 3, 5, 25]).await;

    running.ship(&inbox, BASE_MS + 74 * HOUR_MS, Day::NONE).await;
    merge_all(&store).await;
    let day = Day(DAY.0 + 2);
    assert_eq!(read(&store, day).await, expected(&at_hours(&hours), day));
}

#[tokio::test(start_paused = true)]
async fn logs_that_go_back_during_a_recovery_have_their_new_shipments_merged_by_it() {
    let (store, mut compactor) = recovering_cluster().await;
    partition(0, &[27]).ship(&archive(&store).inbox, BASE_MS + 28 * HOUR_MS, DAY).await;
    copy(&store, 0, &[29]).await;
    RecoveryCopies::new(store.open()).orphan_all().await.unwrap();
    finish_recovery(&store, &mut compactor).await;
    assert_has(&store, &[1, 3, 5, 25, 27, 29]).await;
}

#[tokio::test(start_paused = true)]
async fn a_shipment_that_is_replaced_during_a_recovery_is_still_merged_by_it() {
    let (store, mut compactor) = recovering_cluster().await;
    let inbox = archive(&store).inbox;
    for object in inbox.list().await.unwrap() {
        inbox.delete(&object).await.unwrap();
    }
    partition(0, &[1, 3]).ship(&inbox, BASE_MS + 4 * HOUR_MS, DAY.previous()).await;
    finish_recovery(&store, &mut compactor).await;
    assert_has(&store, &[1, 3, 5, 25]).await;
}
