//! Regular merges of late samples into imported days.

use archive::day_files::replace_rest;

use super::*;

/// An archive with three imported days of the previous month, each in two ranges of metrics.
struct Month {
    site: Site,
    partition: Partition,
    sent: Vec<Sent>,
}

/// The second of these days.
const MIDDLE: Day = Day(DAY.first_of_month().0 - 2);

impl Month {
    async fn new(tier: Tier) -> Self {
        let retention = Retention::new(Duration::from_hours(40 * 24), &<_>::default()).unwrap();
        let site = Site { retention, range_bytes: 1, ..Site::new().await };
        let (mut partition, mut sent) = (Partition::new(0, 1), minutes("live", DAY, 0..1, 1));
        ship(std::slice::from_mut(&mut partition), &sent, &site.store).await;
        merge_all(&site.store).await.iter().for_each(|merge| partition.receive(merge));
        for day in [MIDDLE.previous(), MIDDLE, Day(MIDDLE.0 + 1)] {
            for name in ["a", "z"] {
                let samples = minutes(name, day, 0..10, 1);
                assert_eq!(site.import(tier, &samples).await, Ok([10, 0, 0]));
                sent.extend(samples);
            }
        }
        assert_eq!(site.files(Tier::OneHour).await, 1 + 3 * 2);
        Self { site, partition, sent }
    }

    async fn join(&self) {
        self.site.clean_up().await;
        assert_eq!(self.site.files(Tier::OneHour).await, 1 + 2);
    }

    /// Merges late samples of an imported and a new series, and compares all tiers of all days.
    async fn check_late_samples(&mut self) {
        let store = &self.site.store;
        let late = ["a", "b"].map(|name| minutes(name, MIDDLE, 11..12, 1)).concat();
        self.partition.write(&late);
        self.partition.ship(&archive(store).inbox, BASE_MS + 28 * HOUR_MS, DAY).await;
        self.sent.extend(late);
        merge_all(store).await;
        check_rollups(store, &self.sent, DAY).await;
        self.site.clean_up().await;
        check_rollups(store, &self.sent, DAY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_sample_keeps_the_other_ranges_of_an_imported_day() {
    let mut month = Month::new(Tier::Raw).await;
    month.check_late_samples().await;
    assert_eq!(read(&month.site.store, MIDDLE).await, expected(&month.sent, MIDDLE));
}

#[tokio::test(start_paused = true)]
async fn a_late_sample_keeps_the_other_days_of_a_joined_month() {
    let mut month = Month::new(Tier::FiveMinutes).await;
    month.join().await;
    month.check_late_samples().await;
}

#[tokio::test(start_paused = true)]
async fn a_late_sample_splits_a_joined_month_whose_days_have_raw_samples() {
    let mut month = Month::new(Tier::Raw).await;
    // Upkeep joins such days only if it has read the raw table before their import.
    let raw = archive(&month.site.store).tables.tier(&TenantId::anonymous(), Tier::Raw);
    let snapshot = raw.snapshot().await.unwrap().unwrap();
    let mut imported: Vec<_> =
        snapshot.files().filter(|file| day_of(file) < Some(DAY)).cloned().collect();
    raw.commit(&replace_rest(&snapshot, &imported, &[])).await.unwrap();
    month.join().await;
    // A table never reuses the name of a file.
    for file in &mut imported {
        let from = raw.locate(&file.path);
        let file = Arc::make_mut(file);
        file.path = file.path.as_ref().replace(".parquet", "0.parquet").into();
        let to = raw.locate(&file.path);
        archive(&month.site.store)
            .store
            .objects()
            .copy_opts(&from, &to, <_>::default())
            .await
            .unwrap();
    }
    raw.commit(&replace_rest(&snapshot, &[], &imported)).await.unwrap();
    month.check_late_samples().await;
    assert_eq!(read(&month.site.store, MIDDLE).await, expected(&month.sent, MIDDLE));
}
