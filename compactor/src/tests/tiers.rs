//! Rollups of archived days, and how long everything is kept.

use std::collections::{BTreeMap, BTreeSet};

use archive::delta::DeltaTable;
use archive::hand_over::{ArchiveStep, DayStep};
use archive::merges::{DayPlan, MergePlan};
use archive::raw::{DaySamples, DetailedRollups, HistogramRollups, Rollups, Table};
use archive::select::ArchiveReader;
use archive::tables::{SampleTables, histogram_table};
use config::{ArchiveRetention, RetentionOverride, SeriesSetting};
use futures::TryStreamExt as _;
use model::rollup::{HistogramRollup, SampleRollup};
use model::{Matcher, Rollup, Tier};

use super::*;
use crate::backlog::{days_in, days_without_rollups};
use crate::day_rollups::{DayRollups, ROLLED_TIERS};

/// The rollups of each tenant and series, by the ends of their windows.
pub(super) type Rolled<R> = BTreeMap<(TenantId, Labels, TimestampMs), R>;

/// A tenant's table of a tier.
type TableOf = fn(&SampleTables, &TenantId, Tier) -> DeltaTable;

/// All rollups of a tier that the archive has. No window is there twice.
pub(super) async fn rolled<T: Table<Value: PartialEq>>(
    store: &TestStore,
    table: TableOf,
    tier: Tier,
) -> Rolled<T::Value> {
    let (archive, mut rolled) = (archive(store), Rolled::new());
    for tenant in archive.tables.tenants().await.unwrap() {
        let table = table(&archive.tables, &tenant, tier);
        let Some(snapshot) = table.snapshot().await.unwrap() else { continue };
        for file in snapshot.files() {
            let file = [Arc::clone(file)];
            let mut reader = DayReader::<T>::new(&archive.store, table.clone(), &file);
            let mut found = DayBuffer::default();
            while let Some(labels) = reader.next(&mut found).await.unwrap() {
                for (end_ms, rollup) in found.timestamps_ms.iter().zip(&found.values) {
                    let place = (tenant.clone(), labels.clone(), *end_ms);
                    let before = rolled.insert(place, rollup.clone());
                    assert_eq!(before, None, "{tier:?} has {labels} twice at {end_ms}");
                }
            }
        }
    }
    rolled
}

/// What a tier should have of these samples.
fn expected_of<R: SampleRollup<Sample: Clone>>(
    samples: &[Sent],
    tier: Tier,
    value: impl Fn(&Value) -> Option<R::Sample>,
) -> Rolled<R> {
    let mut series: BTreeMap<_, BTreeMap<TimestampMs, R::Sample>> = BTreeMap::new();
    for sent in samples {
        let Some(value) = value(&sent.value) else { continue };
        let of_day = (sent.tenant.clone(), sent.labels.clone(), Day::of(sent.t));
        series.entry(of_day).or_default().entry(sent.t).or_insert(value);
    }
    let (mut rolled, place) = (Rolled::new(), ROLLED_TIERS.iter().position(|it| *it == tier));
    for ((tenant, labels, day), samples) in series {
        let (timestamps_ms, values): (Vec<_>, Vec<_>) = samples.into_iter().unzip();
        let mut rollups = DayRollups::<R>::default();
        let samples = DaySamples { timestamps_ms: &timestamps_ms, values: &values, starts_ms: &[] };
        rollups.roll_up(day, samples, R::of_samples);
        let of_tier = rollups.tiers()[place.unwrap()];
        for (end_ms, rollup) in of_tier.timestamps_ms.iter().zip(of_tier.values) {
            rolled.insert((tenant.clone(), labels.clone(), *end_ms), rollup.clone());
        }
    }
    rolled
}

/// Asserts that a tier has the same windows, and the same in each.
fn check_same<R: std::fmt::Debug>(
    found: &Rolled<R>,
    expected: &Rolled<R>,
    is_same: impl Fn(&R, &R) -> bool,
) {
    assert!(found.keys().eq(expected.keys()), "{found:?}\n{expected:?}");
    let same = found.values().zip(expected.values()).all(|(one, other)| is_same(one, other));
    assert!(same, "{found:?}\n{expected:?}");
}

/// Whether both have the same data. What hints tell depends on the chunks through which samples have gone.
fn is_same_histogram(one: &HistogramRollup, other: &HistogramRollup) -> bool {
    let numbers = |it: &HistogramRollup| {
        let HistogramRollup { count, first_ms, last_ms, resets, changes, is_stale, .. } = *it;
        (count, first_ms, last_ms, resets, changes, is_stale)
    };
    let histograms = |it: &HistogramRollup| {
        let both = [Some(Arc::clone(&it.first)), Some(Arc::clone(&it.last))];
        both.into_iter().chain([it.sum.clone(), it.corrections.clone()])
    };
    let mut pairs = histograms(one).zip(histograms(other));
    numbers(one) == numbers(other)
        && pairs.all(|pair| match pair {
            (Some(one), Some(other)) => one.same_bits(&other),
            (one, other) => one.is_none() && other.is_none(),
        })
}

/// Asserts that all tiers have what samples of archived days come to.
pub(super) async fn check_rollups(store: &TestStore, samples: &[Sent], archived: Day) {
    let archived: Vec<_> =
        samples.iter().filter(|sent| Day::of(sent.t) <= archived).cloned().collect();
    for tier in ROLLED_TIERS {
        let expected = expected_of::<Rollup>(&archived, tier, |value| match value {
            Value::Number(value) => Some(*value),
            Value::Histogram(_) => None,
        });
        let found = rolled::<Rollups>(store, SampleTables::tier, tier).await;
        check_same(&found, &expected, Rollup::same_bits);
        let expected = expected_of::<HistogramRollup>(&archived, tier, |value| match value {
            Value::Number(_) => None,
            Value::Histogram(value) => Some(Arc::clone(value)),
        });
        let found = rolled::<HistogramRollups>(store, SampleTables::histogram_tier, tier).await;
        check_same(&found, &expected, is_same_histogram);
    }
    // And say so, or nobody would read them.
    let archive = archive(store);
    for tenant in archive.tables.tenants().await.unwrap() {
        assert_eq!(days_without_rollups(&archive, &tenant).await.unwrap(), [], "{tenant}");
    }
}

#[tokio::test(start_paused = true)]
async fn all_tiers_have_what_the_samples_of_a_day_come_to_however_late_they_come() {
    let (store, mut samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    merge_all(&store).await.iter().for_each(|merge| partition.receive(merge));
    check_rollups(&store, &samples, DAY).await;
    let late = [Sent::number("late", BASE_MS + 77, 7.0), Sent::number("odd", BASE_MS + 8, 8.0)];
    partition.write(&late);
    partition.ship(&archive(&store).inbox, BASE_MS + 28 * HOUR_MS, DAY).await;
    merge_all(&store).await;
    // Of two values for one time the first one stays.
    samples.extend(late);
    check_rollups(&store, &samples, DAY).await;
}

#[tokio::test(start_paused = true)]
async fn days_without_rollups_get_them_afterwards() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    claim(&store).await;
    let merges = merge_all(&store).await.len();
    let objects = Arc::clone(archive(&store).store.objects());
    let all: Vec<_> = objects.list(None).try_collect().await.unwrap();
    for object in all {
        let is_of = |table: &str| object.location.as_ref().contains(&format!("/{table}/"));
        if ROLLED_TIERS.iter().any(|tier| is_of(tier.name()) || is_of(histogram_table(*tier))) {
            store.delete(&object.location).await;
        }
    }
    assert!(rolled::<Rollups>(&store, SampleTables::tier, Tier::OneDay).await.is_empty());
    assert_eq!(merge_all(&store).await.len(), merges + 2, "a merge for each day");
    check_rollups(&store, &samples, DAY).await;
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
}

/// The days of each metric that a tier has.
async fn days_by_metric(store: &TestStore, tier: Tier) -> BTreeMap<String, BTreeSet<Day>> {
    let mut days: BTreeMap<String, BTreeSet<Day>> = BTreeMap::new();
    if tier == Tier::Raw {
        let (tables, tenant) = (archive(store).tables, TenantId::anonymous());
        let numbers = days_in(&tables.tier(&tenant, tier)).await.unwrap();
        let histograms = days_in(&tables.histogram_tier(&tenant, tier)).await.unwrap();
        for day in numbers.into_keys().chain(histograms.into_keys()).collect::<BTreeSet<_>>() {
            for (_, labels, _) in read(store, day).await.into_keys() {
                days.entry(labels.metric_name().to_owned()).or_default().insert(day);
            }
        }
    }
    if tier != Tier::Raw {
        let numbers = rolled::<Rollups>(store, SampleTables::tier, tier).await;
        let histograms =
            rolled::<HistogramRollups>(store, SampleTables::histogram_tier, tier).await;
        for (_, labels, end_ms) in numbers.into_keys().chain(histograms.into_keys()) {
            days.entry(labels.metric_name().to_owned()).or_default().insert(Day::of(end_ms));
        }
    }
    days
}

/// How long metrics are kept: as many days as it usually is months. One has distributions.
fn retention() -> Retention {
    let ages = |days: [i64; 4]| Tier::ALL.into_iter().zip(days.map(|days| days * DAY_MS)).collect();
    let one = |metric: &str, days| RetentionOverride {
        tenant: None,
        selector: Some(format!("{{__name__={metric:?}}}")),
        ages_ms: ages(days),
    };
    let long = [6, 6, 9, 60];
    let overrides = vec![one("long", long), one("long_seconds", long), one("short", [1, 1, 1, 1])];
    let selector = Some("{__name__=\"long\"}".to_owned());
    let distributions = vec![SeriesSetting { tenant: None, selector }];
    let settings = ArchiveRetention { tiers: ages([2, 4, 8, 40]), overrides, distributions };
    Retention::new(Duration::ZERO, &settings).unwrap()
}

/// Asserts that a tier has the days that it should have, and each once.
async fn check_days(store: &TestStore, retention: &Retention, tier: Tier, archived: Day) {
    let found = days_by_metric(store, tier).await;
    let retention = retention.of_tenant(&TenantId::anonymous());
    for metric in ["long", "long_seconds", "other", "other_seconds", "short"] {
        let labels = Sent::number(metric, 0, 0.0).labels;
        let is_kept = |day: &Day| retention.kept(tier, *day, archived).has(&labels);
        let expected: BTreeSet<_> = (DAY.0..=archived.0).map(Day).filter(is_kept).collect();
        let found = found.get(metric).cloned().unwrap_or_default();
        let told = format!("{tier:?} of {metric} has {found:?} instead of {expected:?}");
        if tier <= Tier::FiveMinutes {
            assert!(found == expected, "{told}");
            continue;
        }
        // Days that were joined go together.
        let oldest = expected.first().map_or(archived, |day| Day(day.0 - 31));
        let has_older = found.range(..oldest).next().is_some();
        assert!(found.is_superset(&expected) && !has_older, "{told}");
    }
}

/// Seven weeks, a day at a time.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn each_series_is_kept_in_each_tier_for_its_time() {
    let (store, retention) = (TestStore::default(), retention());
    let inbox = archive(&store).inbox;
    let resources =
        MergeResources { retention: retention.clone(), ..MergeResources::new(archive(&store)) };
    let (mut partition, mut compactor) = (Partition::new(0, 1), Looker::new(resources));
    let mut archived = Day::NONE;
    for day in 0..50 {
        let start_ms = BASE_MS + day * DAY_MS;
        for metric in ["long", "other", "short"] {
            let sample = |k| Sent::number(metric, start_ms + 1 + k * 7 * HOUR_MS, (day + k) as f64);
            partition.write(&(0..4).map(sample).collect::<Vec<_>>());
        }
        for metric in ["long_seconds", "other_seconds"] {
            partition.write(&[Sent::new(metric, start_ms + 1, histogram(day as f64))]);
        }
        partition.ship(&inbox, start_ms + 26 * HOUR_MS, archived).await;
        while compactor.look().await.unwrap() {}
        let merge = archive(&store).merges.newest().await.unwrap().unwrap();
        partition.receive(&merge);
        archived = merge.archived;
        assert_eq!(archived, Day(DAY.0 + day));
        store.advance(Duration::from_hours(25));
        let config = Config { retention: retention.clone(), bytes_max: None };
        upkeep(config, &store).clean_up().await.unwrap();
        for tier in Tier::ALL {
            check_days(&store, &retention, tier, archived).await;
        }
    }
    let archive = archive(&store);
    let days = archive.tables.tier(&TenantId::anonymous(), Tier::OneDay);
    let files = days.snapshot().await.unwrap().unwrap().files().len();
    assert!(files < 20, "{files} files have 40 days");

    // Whoever names series that are kept longer gets them.
    let reader = ArchiveReader::new(archive.store.clone(), Arc::clone(&archive.clock), 1 << 20);
    let snapshot = reader.snapshot().await.unwrap();
    for (metric, days, expected) in [
        ("long", 4, [true, true, true, true]),
        ("other", 1, [true, true, true, true]),
        ("other", 3, [false, true, true, true]),
        ("other", 7, [false, false, true, true]),
    ] {
        let matchers = [Matcher::equal("__name__", metric)];
        let found = snapshot.tier_days(&TenantId::anonymous(), &matchers).await.unwrap();
        let found = Tier::ALL.map(|tier| found.has(tier, Day(archived.0 - days)));
        assert_eq!(found, expected, "{metric} {days} days ago");
    }
    // However often their files were written anew, they have their distributions.
    for metric in ["long", "other"] {
        let matchers = [Matcher::equal("__name__", metric)];
        let found = snapshot.tier_days(&TenantId::anonymous(), &matchers).await.unwrap();
        let mut days = (2..40).map(|days| Day(archived.0 - days));
        assert!(days.all(|day| found.has_distributions(day) == (metric == "long")));
    }
    let windows = rolled::<DetailedRollups>(&store, SampleTables::tier, Tier::OneDay).await;
    for ((_, labels, end_ms), of) in windows {
        let is_long = labels.metric_name() == "long";
        assert_eq!(of.distribution.is_some(), is_long, "{labels} {end_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn empty_days_before_a_sample_from_a_wrong_clock_expire_nothing() {
    let (store, samples) = (TestStore::default(), samples());
    let mut partition = Partition::new(0, 1);
    ship(std::slice::from_mut(&mut partition), &samples, &store).await;
    let newest = merge_all(&store).await.pop().unwrap();
    let merges = archive(&store).merges;
    let day = Day(DAY.0 + 30);
    merges.begin(MergePlan::Day(DayPlan::new(newest.number + 1, day))).await.unwrap();
    merges.append(Some(&newest), ArchiveStep::Day(DayStep::new(day))).await.unwrap();
    let config = Config { retention: Retention::default(), bytes_max: None };
    upkeep(config, &store).clean_up().await.unwrap();
    assert_eq!(read(&store, DAY).await, expected(&samples, DAY));
}
