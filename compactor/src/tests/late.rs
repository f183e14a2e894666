//! Late samples of days from which samples have expired, and tables that lose commits.

use std::collections::BTreeSet;

use archive::day_files::delete_files;
use archive::gaps::ArchiveGap;
use archive::select::ArchiveReader;
use config::{ArchiveRetention, RetentionOverride};
use futures::TryStreamExt as _;
use model::{Tier, TimeRange};

use super::deletes::{begin_purge, hide, purge, without};
use ::archive::hand_over::{ArchiveStep, DayStep};

use super::*;
use crate::backlog::days_in;

/// An archive that gets a day at a time.
struct Days {
    store: TestStore,
    partition: Partition,
    sent: Vec<Sent>,
    archived: Day,
}

impl Days {
    /// `count` days of numbers and histograms. The series `ended` has samples on the first day only.
    async fn new(count: i64) -> Self {
        let (store, partition) = (TestStore::default(), Partition::new(0, 1));
        claim(&store).await;
        let mut days = Self { store, partition, sent: Vec::new(), archived: Day::NONE };
        days.write(&[
            Sent::number("ended", BASE_MS + 10, 1.0),
            Sent::number("ended", BASE_MS + 30, 3.0),
        ]);
        for _ in 0..count {
            days.add_day().await;
        }
        days
    }

    fn write(&mut self, samples: &[Sent]) {
        self.partition.write(samples);
        self.sent.extend_from_slice(samples);
    }

    /// Writes and ships the next day.
    async fn ship_day(&mut self) {
        let start_ms = self.archived.max(DAY.previous()).end_ms();
        let t = start_ms + 3 * HOUR_MS;
        self.write(&[Sent::number("up", t, 1.0), Sent::new("short", t, histogram(2.0))]);
        self.write(&[Sent::number("short_total", t, 5.0)]);
        let inbox = archive(&self.store).inbox;
        self.partition.ship(&inbox, start_ms + 26 * HOUR_MS, self.archived).await;
    }

    async fn add_day(&mut self) {
        self.ship_day().await;
        let known = self.partition.head.head.closed().days.merge();
        for merge in merge_all(&self.store).await.iter().filter(|merge| merge.number > known) {
            self.partition.receive(merge);
            self.archived = merge.archived;
        }
    }

    /// Deletes the objects whose paths have this text.
    async fn delete(&self, text: &str) {
        let objects = archive(&self.store).store.objects().list(None);
        for object in objects.try_collect::<Vec<_>>().await.unwrap() {
            if object.location.as_ref().contains(text) {
                self.store.delete(&object.location).await;
            }
        }
    }

    /// Rewrites the records of merges as version 0.2.0 wrote them.
    async fn downgrade_records(&self) {
        let merges = archive(&self.store).merges;
        let mut newest = None;
        for merge in merges.finished_after(0).await.unwrap() {
            self.delete(&format!("merges/{:020}.done", merge.number)).await;
            let step = DayStep {
                archived: merge.archived,
                received: merge.merged.received().to_vec(),
                set_aside: merge.set_aside,
                ..DayStep::new(merge.merged.day())
            };
            newest =
                Some(merges.append(newest.as_ref(), ArchiveStep::Day(step)).await.unwrap().merge);
        }
    }

    /// The days whose queries fail, counted from the first one.
    async fn failing(&self) -> Vec<i64> {
        let Archive { store, clock, .. } = archive(&self.store);
        let snapshot = ArchiveReader::new(store, clock, 1 << 20).snapshot().await.unwrap();
        let (tenant, mut failing) = (TenantId::anonymous(), Vec::new());
        for day in (DAY.0..=self.archived.0).map(Day) {
            let range = TimeRange::new(day.previous().end_ms() + 1, day.end_ms());
            let checked = snapshot.check_complete(&tenant, range, self.archived.end_ms() + 1).await;
            failing.extend(checked.err().map(|_| day.0 - DAY.0));
        }
        failing
    }
}

/// The series `short.*` keep their samples for a day, all others for a month.
fn retention() -> Retention {
    let selector = Some("{__name__=~\"short.*\"}".to_owned());
    let short = RetentionOverride { tenant: None, selector, ages_ms: [(Tier::Raw, DAY_MS)].into() };
    let settings = ArchiveRetention { overrides: vec![short], ..ArchiveRetention::default() };
    Retention::new(Duration::from_hours(30 * 24), &settings).unwrap()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn late_samples_are_added_to_rollups_once_wherever_the_merge_is_interrupted() {
    // Enough for the files of a week to be joined.
    let mut days = Days::new(9).await;
    upkeep(Config { retention: retention(), bytes_max: None }, &days.store)
        .clean_up()
        .await
        .unwrap();
    days.write(&[
        Sent::number("ended", BASE_MS + 20, 2.0),
        Sent::number("new", BASE_MS + 20, 2.0),
        Sent::number("short_new", BASE_MS + 20, 2.0),
        Sent::new("short_seconds", BASE_MS + 20, histogram(3.0)),
    ]);
    let inbox = archive(&days.store).inbox;
    days.partition.ship(&inbox, days.archived.end_ms() + 4 * HOUR_MS, days.archived).await;
    for requests in (0..).step_by(23) {
        let store = days.store.copy();
        store.cut_off_after(requests);
        let looked = compactor(&store).look().await;
        store.reconnect();
        store.advance(Duration::from_secs(61));
        merge_all(&store).await;
        check_rollups(&store, &days.sent, days.archived).await;
        if looked.is_ok() {
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_days_of_lost_commits_fail_after_later_merges_too_until_the_loss_is_accepted() {
    for (deleted, lost) in [
        ("/raw/_delta_log/00000000000000000002", vec![2]),
        ("/histograms/", vec![0, 1, 2]),
        ("tenants/", vec![0, 1, 2]),
        // Other tiers have these days.
        ("/1d/", vec![]),
    ] {
        let mut days = Days::new(3).await;
        days.delete(deleted).await;
        let gaps = archive(&days.store).gaps;
        let lost_days: BTreeSet<Day> = lost.iter().map(|number| Day(DAY.0 + number)).collect();
        let expected = ArchiveGap::of_days(Some(&TenantId::anonymous()), &lost_days);
        let expected = BTreeSet::from_iter(expected);
        let before_merge = days.store.copy();
        for _ in 0..2 {
            assert_eq!(days.failing().await, lost, "{deleted}");
            assert_eq!(gaps.find().await.unwrap(), expected, "{deleted}");
            days.add_day().await;
        }
        for store in [before_merge, days.store.clone()] {
            let gaps = archive(&store).gaps;
            assert_eq!(gaps.accept().await.unwrap(), expected, "{deleted}");
            assert_eq!(gaps.find().await.unwrap(), BTreeSet::new(), "{deleted}");
        }
        assert_eq!(days.failing().await, [0_i64; 0], "{deleted}");
    }
}

#[tokio::test(start_paused = true)]
async fn commits_that_were_lost_before_an_upgrade_fail_their_days_until_the_loss_is_accepted() {
    for (deleted, lost) in [
        ("/raw/_delta_log/00000000000000000002", vec![2]),
        ("tenants/", vec![0, 1, 2]),
        ("no object", vec![]),
    ] {
        let mut days = Days::new(3).await;
        days.downgrade_records().await;
        days.delete(deleted).await;
        let gaps = archive(&days.store).gaps;
        assert_eq!(gaps.find().await.unwrap().is_empty(), lost.is_empty(), "{deleted}");
        let accepted = archive(&days.store.copy()).gaps;
        accepted.accept().await.unwrap();
        assert_eq!(accepted.find().await.unwrap(), BTreeSet::new(), "{deleted}");

        merge_all(&days.store).await;
        assert_eq!(days.failing().await, lost, "{deleted}");
        days.add_day().await;
        assert_eq!(days.failing().await, lost, "{deleted}");
    }
}

#[tokio::test(start_paused = true)]
async fn commits_of_an_older_version_that_are_lost_after_an_upgrade_fail_their_days() {
    let mut days = Days::new(2).await;
    days.downgrade_records().await;
    days.add_day().await;
    days.delete("tenants/").await;
    assert_eq!(days.failing().await, [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn the_day_of_a_missing_file_is_found() {
    let days = Days::new(2).await;
    let gaps = archive(&days.store).gaps;
    assert_eq!(gaps.of_missing_files().await.unwrap(), BTreeSet::new());
    days.delete(&format!("/raw/day={DAY}/")).await;
    let gap = ArchiveGap { first: DAY, last: DAY, tenant: Some(TenantId::anonymous()) };
    assert_eq!(gaps.of_missing_files().await.unwrap(), BTreeSet::from([gap]));
}

#[tokio::test(start_paused = true)]
async fn a_running_compactor_forgets_the_merges_that_the_archive_has_lost() {
    let mut days = Days::new(1).await;
    days.ship_day().await;
    let mut running = compactor(&days.store);
    assert!(running.look().await.unwrap());
    let newest = archive(&days.store).merges.newest().await.unwrap().unwrap();
    days.delete(&format!("merges/{:020}", newest.number)).await;
    assert!(running.look().await.unwrap(), "its shipments are new again");
    assert_eq!(archive(&days.store).merges.newest().await.unwrap(), Some(newest));
}

#[tokio::test(start_paused = true)]
async fn samples_that_expire_during_a_merge_do_not_leave_the_late_ones_as_the_whole_day() {
    let mut days = Days::new(3).await;
    let (archive, tenant) = (archive(&days.store), TenantId::anonymous());
    days.write(&[Sent::number("new", BASE_MS + 20, 2.0)]);
    days.partition.ship(&archive.inbox, days.archived.end_ms() + 4 * HOUR_MS, days.archived).await;
    let newest = merge_all(&days.store).await.pop().unwrap();
    assert_eq!(newest.merged.day(), DAY);
    // In place of the merge's last commit, retention deletes the day.
    let raw = archive.tables.tier(&tenant, Tier::Raw);
    let version = raw.snapshot().await.unwrap().unwrap().version();
    days.delete(&format!("/raw/_delta_log/{version:020}")).await;
    days.delete(&format!("merges/{:020}.done", newest.number)).await;
    let snapshot = raw.snapshot().await.unwrap().unwrap();
    let files: Vec<_> =
        snapshot.files().filter(|file| day_of(file) == Some(DAY)).cloned().collect();
    raw.commit(&delete_files(&snapshot, &files)).await.unwrap();
    merge_all(&days.store).await;
    assert_eq!(days_in(&raw).await.unwrap()[&DAY].kept, Some(Vec::new()));
    check_rollups(&days.store, &days.sent, days.archived).await;
}

#[tokio::test(start_paused = true)]
async fn a_purge_keeps_an_expired_sample_between_late_ones() {
    let mut days = Days::new(0).await;
    days.write(&[Sent::number("short_old", BASE_MS + 20, 2.0)]);
    for _ in 0..4 {
        days.add_day().await;
    }
    let config = Config { retention: retention(), bytes_max: None };
    Box::pin(upkeep(config, &days.store).clean_up()).await.unwrap();
    for name in ["short_new", "short_old"] {
        days.write(&[10, 30, 40].map(|ms| Sent::number(name, BASE_MS + ms, 1.0)));
    }
    let (store, inbox) = (&days.store, archive(&days.store).inbox);
    days.partition.ship(&inbox, days.archived.end_ms() + 4 * HOUR_MS, days.archived).await;
    Box::pin(merge_all(store)).await;
    let range = TimeRange::new(BASE_MS + 25, BASE_MS + 35);
    let cut = hide(store, "short_old", range).await;
    begin_purge(store, &cut).await;
    let only_late = hide(store, "short_new", range).await;
    assert_eq!(purge(store, &only_late).await.samples, [1; 4]);
    assert_eq!(archive(store).deletes.purged(cut.id).await, Ok(None));
    Box::pin(check_rollups(store, &without(&days.sent, &only_late), days.archived)).await;
    let window = hide(store, "short_old", TimeRange::new(BASE_MS + 1, BASE_MS + 300_000)).await;
    assert_eq!(purge(store, &window).await.samples, [3, 4, 4, 4]);
    assert_eq!(purge(store, &cut).await.samples, [0; 4]);
}
