//! Imported days: into new, live, expired and joined days, with bad input and interruptions.

mod coarser;
mod deletes;
mod faults;
mod late;
mod replicas;

use std::collections::BTreeMap;

use archive::hand_over::{ImportOutcome, Merged};
use archive::imports::{PieceId, PieceManifest, PieceName, PieceOptions, PieceWriter};
use archive::raw::Rollups;
use archive::select::ArchiveReader;
use archive::tables::SampleTables;
use archive::tables::days::TableDay;
use config::{ArchiveRetention, RetentionOverride};
use futures::stream;
use model::{Tier, TimeRange};

use super::tiers::rolled;
use super::*;
use crate::backlog::days_in;

/// A day that the default retention keeps in `1h` and `1d`.
const OLD: Day = Day(DAY.0 - 120).first_of_month();

/// An archive, and the settings of its compactors.
struct Site {
    store: TestStore,
    retention: Retention,
    range_bytes: u64,
}

/// A sample for each of some minutes of a day, `offset_ms` after its start.
fn minutes(name: &str, day: Day, minutes: std::ops::Range<i64>, offset_ms: i64) -> Vec<Sent> {
    let t = |minute| day.previous().end_ms() + minute * 60_000 + offset_ms;
    minutes.map(|minute| Sent::number(name, t(minute), (minute % 7) as f64)).collect()
}

fn push<V>(buffer: &mut DayBuffer<V>, sent: &Sent, value: V) {
    buffer.timestamps_ms.push(sent.t);
    buffer.starts_ms.push(sent.start_ms);
    buffer.values.push(value);
}

impl Site {
    /// Series whose names begin with `short` have raw samples for a day, and those with `gone` have nothing after that.
    async fn new() -> Self {
        let store = TestStore::default();
        claim(&store).await;
        let of = |name: &str, tiers: &[Tier]| RetentionOverride {
            tenant: None,
            selector: Some(format!("{{__name__=~\"{name}.*\"}}")),
            ages_ms: tiers.iter().map(|tier| (*tier, DAY_MS)).collect(),
        };
        let overrides = vec![of("short", &[Tier::Raw]), of("gone", &Tier::ALL)];
        let settings = ArchiveRetention { overrides, ..ArchiveRetention::default() };
        let retention = Retention::new(Duration::from_hours(15 * 24), &settings).unwrap();
        Self { store, retention, range_bytes: 1 << 30 }
    }

    /// Stores the files of a piece for the day of the first sample.
    async fn write(&self, tier: Tier, samples: &[Sent]) -> PieceManifest {
        let mut series: BTreeMap<&Labels, (DayBuffer<f64>, DayBuffer<Arc<Histogram>>)> =
            BTreeMap::new();
        for sent in samples {
            let (numbers, histograms) = series.entry(&sent.labels).or_default();
            match &sent.value {
                Value::Number(value) => push(numbers, sent, *value),
                Value::Histogram(value) => push(histograms, sent, Arc::clone(value)),
            }
        }
        let (directory, day) = (tempfile::tempdir().unwrap(), Day::of(samples[0].t));
        let (overlap, distributions, columns) = Default::default();
        let mut writer = PieceWriter::new(
            directory.path(),
            PieceOptions { day, tier, overlap, distributions, columns },
        );
        for (labels, (numbers, histograms)) in series {
            writer.push_numbers(labels, numbers.samples()).unwrap();
            writer.push_histograms(labels, histograms.samples()).unwrap();
        }
        let (manifest, imports) = (writer.finish().unwrap(), archive(&self.store).imports);
        for file in manifest.files() {
            let bytes = std::fs::read(directory.path().join(&file.name)).unwrap();
            let body = stream::iter([Ok(bytes.into())]);
            imports.put_file(&TenantId::anonymous(), &file.name, body).await.unwrap();
        }
        manifest
    }

    async fn submit(&self, manifest: &PieceManifest) {
        let PieceManifest { day, upload, .. } = *manifest;
        let name = PieceName { day, tenant: TenantId::anonymous(), id: PieceId(1), upload };
        archive(&self.store).imports.submit(&name, manifest).await.unwrap();
    }

    async fn upload(&self, tier: Tier, samples: &[Sent]) {
        self.submit(&self.write(tier, samples).await).await;
    }

    fn compactor(&self) -> Looker {
        let (retention, range_bytes) = (self.retention.clone(), self.range_bytes);
        Looker::new(MergeResources {
            retention,
            range_bytes,
            ..MergeResources::new(archive(&self.store))
        })
    }

    /// Makes all merges, and returns the last one.
    async fn merge(&self) -> FinishedMerge {
        let mut compactor = self.compactor();
        while Box::pin(compactor.look()).await.unwrap() {}
        archive(&self.store).merges.newest().await.unwrap().unwrap()
    }

    /// The samples that were added, dropped and expired, or the error.
    async fn outcome(&self) -> Result<[u64; 3], String> {
        let Merged::Import { outcome, .. } = self.merge().await.merged else {
            panic!("the merge has taken no import");
        };
        let ImportOutcome { taken, dropped, expired, error, .. } = outcome;
        error.map_or(Ok([taken, dropped, expired]), Err)
    }

    async fn import(&self, tier: Tier, samples: &[Sent]) -> Result<[u64; 3], String> {
        self.upload(tier, samples).await;
        self.outcome().await
    }

    async fn clean_up(&self) {
        let config = Config { retention: self.retention.clone(), bytes_max: None };
        assert_eq!(Box::pin(upkeep(config, &self.store).clean_up()).await, Ok(None));
    }

    async fn days(&self, tier: Tier) -> BTreeMap<Day, TableDay> {
        days_in(&archive(&self.store).tables.tier(&TenantId::anonymous(), tier)).await.unwrap()
    }

    async fn files(&self, tier: Tier) -> usize {
        let table = archive(&self.store).tables.tier(&TenantId::anonymous(), tier);
        table.snapshot().await.unwrap().unwrap().files().count()
    }

    /// How many float samples each tier of rollups has of a day.
    async fn counts(&self, day: Day) -> Vec<u64> {
        let mut counts = Vec::new();
        for tier in &Tier::ALL[1..] {
            let all = rolled::<Rollups>(&self.store, SampleTables::tier, *tier).await;
            counts.push(
                all.iter().filter(|(at, _)| Day::of(at.2) == day).map(|(_, it)| it.count).sum(),
            );
        }
        counts
    }

    /// Has one sample on [`DAY`], and ten on [`OLD`] and on the next day, which are joined. Those of `OLD` are estimated.
    async fn with_joined_month() -> Self {
        let site = Self::new().await;
        site.upload(Tier::Raw, &minutes("up", DAY, 0..1, 1)).await;
        site.upload(Tier::Raw, &minutes("up", Day(OLD.0 + 1), 0..10, 1)).await;
        let manifest = site.write(Tier::OneHour, &minutes("up", OLD, 0..10, 1)).await;
        site.submit(&PieceManifest { is_estimated: true, ..manifest }).await;
        site.merge().await;
        site.clean_up().await;
        assert_eq!(site.files(Tier::OneHour).await, 2);
        site
    }
}

#[tokio::test(start_paused = true)]
async fn an_imported_day_is_stored_to_the_bit_and_only_once() {
    let (site, mut samples) = (Site { range_bytes: 1, ..Site::new().await }, samples());
    samples.retain(|it| it.tenant == TenantId::anonymous() && Day::of(it.t) == DAY);
    assert_eq!(site.import(Tier::Raw, &samples).await, Ok([437, 0, 0]));
    assert_eq!(site.import(Tier::Raw, &samples).await, Ok([0, 437, 0]));
    assert!(site.files(Tier::Raw).await > 1);
    assert_eq!(read(&site.store, DAY).await, expected(&samples, DAY));
    check_rollups(&site.store, &samples, DAY).await;
    let merge = site.merge().await;
    assert_eq!((merge.number, merge.archived, merge.reach_ms), (2, Day::NONE, DAY.end_ms()));
}

#[tokio::test(start_paused = true)]
async fn an_import_fills_the_gaps_of_live_samples_and_never_coarsens_them() {
    let site = Site::new().await;
    let live = [minutes("up", DAY, 10..20, 1), minutes("up", DAY, 40..50, 1)].concat();
    ship(&mut [Partition::new(0, 1)], &live, &site.store).await;
    let replica = |range| minutes("up", DAY, range, 7_000);
    assert_eq!(site.import(Tier::Raw, &replica(0..60)).await, Ok([40, 20, 0]));
    assert_eq!(site.import(Tier::OneHour, &replica(0..60)).await, Ok([0, 60, 0]));
    let error = site.import(Tier::OneHour, &replica(0..70)).await.unwrap_err();
    assert!(error.contains("at raw resolution, but the source only at 1h"), "{error}");
    let all = [live, replica(0..10), replica(20..40), replica(50..60)].concat();
    assert_eq!(read(&site.store, DAY).await, expected(&all, DAY));
    check_rollups(&site.store, &all, DAY).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_regular_merge_of_a_day_keeps_what_was_imported() {
    for tier in [Tier::Raw, Tier::FiveMinutes] {
        let site = Site::new().await;
        let (imported, live) = (minutes("up", DAY, 0..12, 1), minutes("up", DAY, 12..20, 1));
        assert_eq!(site.import(tier, &imported).await, Ok([12, 0, 0]));
        ship(&mut [Partition::new(0, 1)], &live, &site.store).await;
        assert_eq!(site.merge().await.archived, DAY);
        check_rollups(&site.store, &[imported, live].concat(), DAY).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_joined_month_keeps_its_other_days_and_tags() {
    let (site, next) = (Site::with_joined_month().await, Day(OLD.0 + 1));
    let version = async || {
        let Archive { store, clock, .. } = archive(&site.store);
        let snapshot = ArchiveReader::new(store, clock, 1 << 20).snapshot().await.unwrap();
        snapshot.version(&TenantId::anonymous(), TimeRange::ALL).await.unwrap()
    };
    let before = version().await;
    let more = [minutes("new", next, 0..5, 1), minutes("up", next, 0..70, 9)].concat();
    assert_eq!(site.import(Tier::Raw, &more).await, Ok([15, 60, 0]));
    site.upload(Tier::Raw, &minutes("up", DAY, 0..1, 1)).await;
    for files in [3, 2] {
        site.clean_up().await;
        assert_eq!(
            site.files(Tier::OneHour).await,
            files,
            "days are joined unless an import waits"
        );
        assert_eq!([site.counts(OLD).await, site.counts(next).await], [[0, 10, 10], [0, 25, 25]]);
        let days = site.days(Tier::OneDay).await;
        assert_eq!([OLD, next].map(|day| days[&day].is_estimated), [true, false]);
        assert_eq!(version().await.unchanged_before(&before), OLD.end_ms() + 1);
        site.merge().await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_series_gets_the_tiers_that_its_retention_keeps() {
    let (site, day) = (Site::new().await, Day(DAY.0 - 5));
    site.import(Tier::Raw, &minutes("up", DAY, 0..1, 1)).await.unwrap();
    let [gone, short, up] = ["gone", "short", "up"].map(|name| minutes(name, day, 0..10, 1));
    assert_eq!(site.import(Tier::Raw, &[gone, short].concat()).await, Ok([10, 0, 10]));
    assert_eq!(site.import(Tier::Raw, &up).await, Ok([10, 0, 0]));
    site.clean_up().await;
    assert_eq!(read(&site.store, day).await, expected(&up, day));
    assert_eq!(site.counts(day).await, [20; 3]);
    let raw = &site.days(Tier::Raw).await[&day];
    let has = |name| raw.has_all(&[model::Matcher::equal("__name__", name)]);
    assert_eq!([has("up"), has("short")], [true, false]);
    assert_eq!(site.days(Tier::OneDay).await[&day].version, raw.version);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_large_day_in_one_file_is_divided_among_threads() {
    for tier in [Tier::Raw, Tier::FiveMinutes] {
        let site = Site::new().await;
        let samples = ["a", "b", "c", "d"].map(|name| minutes(name, DAY, 0..300, 1)).concat();
        site.upload(tier, &samples).await;
        let archive = archive(&site.store);
        let workers = Workers::with_threads(&chassis::Context::new(Arc::clone(&archive.clock)), 2);
        let mut compactor = Looker::new(MergeResources {
            range_bytes: 32 << 10,
            ..MergeResources::new(archive.with_workers(workers))
        });
        assert_eq!(Box::pin(compactor.look()).await, Ok(true));
        assert_eq!((site.outcome().await, site.files(tier).await), (Ok([1_200, 0, 0]), 4));
        check_rollups(&site.store, &samples, DAY).await;
    }
}
