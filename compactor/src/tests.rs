//! Real shipments of real heads, merged: what went in comes out, to the bit, whatever happens on the way.

mod deletes;
mod file_limit;
mod first_record;
mod fleet;
mod imports;
mod late;
mod ranges;
mod restored;
mod tenants;
mod tiers;
mod years;

use std::sync::Arc;
use std::time::Duration;

use archive::day_files::DayReader;
use archive::hand_over::FinishedMerge;
use archive::raw::{DayBuffer, Floats, Histograms};
use archive::tables::day_of;
use archive::testing::TestStore;
use head::testing::BASE_MS;
use model::clock::ManualClock;
use model::histogram::{BucketSpan, Side};
use model::sample::stale_nan;
use model::{Clock, Day, Histogram, Labels, TenantId, TimestampMs};

use self::fleet::{Partition, Samples, Sent, Value};
use self::tiers::check_rollups;
use crate::archive::Archive;
use crate::looker::Looker;
use crate::metrics::CompactorMetrics;
use crate::resources::MergeResources;
use crate::retention::{Config, Retention};
use crate::upkeep::Upkeep;
use crate::workers::Workers;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The day that begins at [`BASE_MS`].
const DAY: Day = Day::of(BASE_MS + 1);

fn archive(store: &TestStore) -> Archive {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(BASE_MS + 3 * DAY_MS));
    Archive::new(store.open(), clock)
}

/// Gives the archive an owner. Without one, missing tables mean that its folder is not mounted.
async fn claim(store: &TestStore) {
    store.open().claim(uuid::Uuid::nil()).await.unwrap();
}

fn compactor(store: &TestStore) -> Looker {
    Looker::new(MergeResources::new(archive(store)))
}

/// A compactor that merges several tenants at a time.
fn concurrent_compactor(store: &TestStore) -> Looker {
    Looker::new(MergeResources::new(archive(store).with_workers(Workers::in_place(3))))
}

fn upkeep(config: Config, store: &TestStore) -> Upkeep {
    Upkeep::new(config, archive(store), CompactorMetrics::default())
}

/// Merges until nothing is left, and returns how all merges have ended.
async fn merge_all(store: &TestStore) -> Vec<FinishedMerge> {
    let mut compactor = concurrent_compactor(store);
    while compactor.look().await.unwrap() {}
    archive(store).merges.finished_after(0).await.unwrap()
}

/// All samples of a day that the archive has.
async fn read(store: &TestStore, day: Day) -> Samples {
    read_from(&archive(store), day).await
}

async fn read_from(archive: &Archive, day: Day) -> Samples {
    let mut samples = Samples::new();
    let mut add = |tenant: &TenantId, labels: &Labels, t: TimestampMs, text: String| {
        let before = samples.insert((tenant.clone(), labels.clone(), t), text);
        assert_eq!(before, None, "{labels} has {t} twice");
    };
    for tenant in archive.tables.tenants().await.unwrap() {
        let table = archive.tables.table::<Floats>(&tenant);
        let files = table.snapshot().await.unwrap().unwrap();
        let files: Vec<_> =
            files.files().filter(|file| day_of(file) == Some(day)).cloned().collect();
        let mut reader = DayReader::<Floats>::new(&archive.store, table, &files);
        let mut found = DayBuffer::default();
        while let Some(labels) = reader.next(&mut found).await.unwrap() {
            for (at, t) in found.timestamps_ms.iter().enumerate() {
                let start_ms = found.starts_ms.get(at).copied().unwrap_or(0);
                add(&tenant, &labels, *t, Value::Number(found.values[at]).to_text(start_ms));
            }
        }
        let table = archive.tables.table::<Histograms>(&tenant);
        let Some(files) = table.snapshot().await.unwrap() else { continue };
        let files: Vec<_> =
            files.files().filter(|file| day_of(file) == Some(day)).cloned().collect();
        let mut reader = DayReader::<Histograms>::new(&archive.store, table, &files);
        let mut found = DayBuffer::default();
        while let Some(labels) = reader.next(&mut found).await.unwrap() {
            for (at, t) in found.timestamps_ms.iter().enumerate() {
                let start_ms = found.starts_ms.get(at).copied().unwrap_or(0);
                let value = Value::Histogram(Arc::clone(&found.values[at]));
                add(&tenant, &labels, *t, value.to_text(start_ms));
            }
        }
    }
    samples
}

fn histogram(count: f64) -> Value {
    let positive =
        Side { spans: vec![BucketSpan { offset: 1, length: 2 }], counts: vec![count, 0.0] };
    Value::Histogram(Arc::new(Histogram {
        count,
        sum: count / 3.0,
        positive,
        ..Histogram::default()
    }))
}

/// A day of several tenants, with one of each kind of sample.
fn samples() -> Vec<Sent> {
    let (mut samples, other) = (Vec::new(), TenantId::new("other").unwrap());
    for minute in 0..24 * 6 {
        let t = BASE_MS + 1 + minute * 600_000;
        samples.push(Sent::number("up", t, 1.0));
        samples.push(Sent { start_ms: BASE_MS - 5, ..Sent::number("started", t, minute as f64) });
        samples.push(Sent { tenant: other.clone(), ..Sent::number("up", t, -0.1 * t as f64) });
        // From numbers to histograms, on the same day.
        samples.push(match minute {
            0..60 => Sent::number("turns", t, minute as f64),
            _ => Sent::new("turns", t, histogram(minute as f64)),
        });
    }
    let odd = [-0.0, f64::INFINITY, f64::from_bits(0x7ff8_0000_0000_0abc), stale_nan(), 1e-300];
    let odd = (0..).zip(odd).map(|(k, value)| Sent::number("odd", BASE_MS + 9 + k, value));
    samples.extend(odd);
    let stale = Histogram { sum: stale_nan(), ..Histogram::default() };
    let t = BASE_MS + DAY_MS - 1;
    samples.push(Sent::new("turns", t, Value::Histogram(Arc::new(stale))));
    // Midnight belongs to the day that it ends.
    samples.push(Sent::number("midnight", BASE_MS, 1.0));
    samples.push(Sent::number("midnight", BASE_MS + DAY_MS, 2.0));
    samples.push(Sent::number("midnight", BASE_MS + DAY_MS + 1, 3.0));
    samples.sort_by_key(|sent| sent.t);
    samples
}

/// What an archive of `samples` should have of a day.
fn expected(samples: &[Sent], day: Day) -> Samples {
    let mut expected = Samples::new();
    let of_day = samples.iter().filter(|sent| Day::of(sent.t) == day);
    of_day.for_each(|sent| sent.add_to(&mut expected));
    expected
}

/// Writes samples into partitions by their series, closes every eight hours, and ships the day.
async fn ship(partitions: &mut [Partition], samples: &[Sent], store: &TestStore) {
    let inbox = archive(store).inbox;
    let count = partitions.len() as u64;
    let mut from_ms = TimestampMs::MIN;
    for hours in [8, 16, 26] {
        let until_ms = BASE_MS + hours * HOUR_MS;
        for (number, partition) in (0..).zip(partitions.iter_mut()) {
            let own = samples.iter().filter(|sent| {
                let is_own = sent.labels.prometheus_hash() % count == number;
                is_own && (from_ms..until_ms).contains(&sent.t)
            });
            partition.write(&own.cloned().collect::<Vec<_>>());
            partition.ship(&inbox, until_ms, Day::NONE).await;
        }
        from_ms = until_ms;
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_shipped_is_in_the_archive_to_the_bit() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partitions = [Partition::new(0, 2), Partition::new(1, 2)];
    ship(&mut partitions, &samples, &store).await;
    let merges = merge_all(&store).await;
    assert_eq!(merges.last().unwrap().archived, DAY);
    for day in [DAY.previous(), DAY] {
        assert_eq!(read(&store, day).await, expected(&samples, day), "{day}");
    }
}

#[tokio::test(start_paused = true)]
async fn latecomers_and_duplicates_join_a_day_that_is_there() {
    let (store, mut samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    merge_all(&store).await.iter().for_each(|merge| partition.receive(merge));
    // A new series, a gap that is filled, and a value for a timestamp that is there.
    let late = [
        Sent::number("late", BASE_MS + 77, 7.0),
        Sent::number("odd", BASE_MS + 3 * HOUR_MS, 8.0),
        Sent::number("up", BASE_MS + 1, 99.0),
    ];
    partition.write(&late);
    samples.extend(late);
    let inbox = archive(&store).inbox;
    let shipped = partition.ship(&inbox, BASE_MS + 28 * HOUR_MS, DAY).await;
    assert!(shipped.iter().any(|object| object.shipment.day == DAY), "{shipped:?}");
    let merges = merge_all(&store).await;
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
    // Another partition's log has the same once more, as after a split.
    let mut copy = Partition::new(0, 1);
    copy.log.generation = 2;
    ship(std::slice::from_mut(&mut copy), &samples, &store).await;
    assert!(merge_all(&store).await.len() > merges.len());
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
    check_rollups(&store, &samples, DAY).await;
}

#[tokio::test(start_paused = true)]
async fn two_compactors_share_the_work() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    let (one, other) = tokio::join!(merge_all(&store), merge_all(&store));
    assert_eq!(one, other);
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_compactor_may_be_killed_at_every_step() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    for start in [compactor, concurrent_compactor] {
        Box::pin(kill_at_every_step(&store, &samples, start)).await;
    }
}

async fn kill_at_every_step(store: &TestStore, samples: &[Sent], start: fn(&TestStore) -> Looker) {
    let expected = expected(samples, DAY);
    for requests in 0.. {
        let store = store.copy();
        store.cut_off_after(requests);
        let mut killed = start(&store);
        let mut looked = killed.look().await;
        while let Ok(true) = looked {
            looked = killed.look().await;
        }
        store.reconnect();
        // Whoever had claimed something is taken for dead.
        store.advance(Duration::from_secs(61));
        merge_all(&store).await;
        assert_eq!(read(&store, DAY).await, expected, "killed after {requests} requests");
        check_rollups(&store, samples, DAY).await;
        if looked.is_ok() {
            assert!(requests > 30, "a merge takes some requests");
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_shipment_is_put_aside_and_shipped_again() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    let inbox = archive(&store).inbox;
    let damaged = inbox.list().await.unwrap().into_iter().find(|object| object.shipment.day == DAY);
    store.damage(&damaged.unwrap().path).await;
    let merges = merge_all(&store).await;
    assert!(merges.last().unwrap().merged.received().is_empty(), "{merges:?}");
    assert!(merges.last().unwrap().archived < DAY);
    let before_ms = BASE_MS + 26 * HOUR_MS;
    assert_eq!(partition.ship(&inbox, before_ms, DAY.previous()).await.len(), 1);
    assert_eq!(merge_all(&store).await.last().unwrap().archived, DAY);
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_cannot_be_merged_keeps_no_other_from_it() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    // Its log is no log.
    let archive = archive(&store);
    let other = TenantId::new("other").unwrap();
    let log = archive.tables.table::<Floats>(&other).path().clone();
    let commit = log.join("_delta_log").join("00000000000000000000.json");
    store.put(&commit, "{}").await;
    let merges = merge_all(&store).await;
    let newest = merges.last().unwrap();
    assert!(newest.set_aside.contains(&(other.clone(), DAY)), "{newest:?}");
    // What the others have is there, and what is set aside waits in the inbox until somebody repairs it.
    store.advance(Duration::from_secs(100 * 3_600));
    let config = Config { retention: Retention::default(), bytes_max: None };
    upkeep(config, &store).clean_up().await.unwrap();
    store.delete(&commit).await;
    let clock = Arc::clone(&archive.clock);
    let retry = crate::Compactor::retry(archive.store.clone(), clock, DAY).await.unwrap();
    assert_eq!(retry, newest.number + 1);
    let merges = merge_all(&store).await;
    assert!(!merges.last().unwrap().set_aside.contains(&(other, DAY)));
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
}

#[tokio::test(start_paused = true)]
async fn merged_shipments_go_after_a_day_and_samples_after_their_retention() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    merge_all(&store).await;
    let archive = archive(&store);
    let clean_up = async |days: u64, bytes_max: Option<u64>| {
        let retention = Retention::of_raw(Duration::from_secs(days * 86_400));
        let config = Config { retention, bytes_max };
        upkeep(config, &store).clean_up().await.unwrap();
        archive.inbox.list().await.unwrap().len()
    };
    let merged = |day: Day| day <= DAY;
    let waiting = archive.inbox.list().await.unwrap();
    let (all, rest) =
        (waiting.len(), waiting.iter().filter(|object| !merged(object.shipment.day)).count());
    assert_eq!(clean_up(9, None).await, all);
    store.advance(Duration::from_secs(86_401));
    assert_eq!(clean_up(9, Some(u64::MAX)).await, rest);
    assert!(!read(&store, DAY.previous()).await.is_empty());
    clean_up(1, None).await;
    assert!(read(&store, DAY.previous()).await.is_empty());
    clean_up(9, Some(1)).await;
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
}

#[tokio::test(start_paused = true)]
async fn an_archive_in_the_data_directory_keeps_only_shipments_that_are_still_needed() {
    for (is_set_aside, oldest) in [(false, Day(DAY.0 + 1)), (true, DAY)] {
        let store = TestStore::default();
        ship(&mut [Partition::new(0, 1)], &samples(), &store).await;
        let own = Archive::new(store.open().into_own(), archive(&store).clock);
        if is_set_aside {
            let table = own.tables.table::<Floats>(&TenantId::new("other").unwrap());
            let log = table.path().clone().join("_delta_log");
            store.put(&log.join("00000000000000000000.json"), "{}").await;
        }
        let mut compactor = Looker::new(MergeResources::new(own.clone()));
        while compactor.look().await.unwrap() {}
        assert_eq!(own.inbox.list().await.unwrap()[0].shipment.day, oldest);
    }
}
