//! Rollups of several tiers come to what the samples do.

use std::collections::BTreeMap;
use std::iter;
use std::sync::Arc;

use model::rollup::{HistogramRollup, RolledValues, SampleRollup};
use model::{Histogram, Rollup, Tier};

use super::world::{NOW_MS, files_of};
use super::*;
use crate::day_files::{DayWriter, delete_files, mark_rest, replace_rest};
use crate::raw::{DaySamples, Floats, LabelColumns};
use crate::select::{RolledSelection, Stretch};
use crate::tables::days::DayVersion;

const MINUTE_MS: i64 = 60_000;

/// Stretches one after the other. Each begins where the one before ends, which may be no end of a window of the tier that was
/// chosen: then samples bring it there.
pub(super) fn cover() -> impl Strategy<Value = Vec<Stretch>> {
    let choices = prop::collection::vec((0..Tier::ALL.len(), 1..5_i64), 1..12);
    (0..DAYS * 24 * 60, choices).prop_map(|(start, choices)| {
        let mut end_ms = START_MS + start * MINUTE_MS;
        let stretches = choices.into_iter().map(|(tier, windows)| {
            let start_ms = end_ms + 1;
            let tier = match Tier::ALL[tier].resolution_ms() {
                Some(width_ms) if end_ms % width_ms == 0 => {
                    end_ms += windows * width_ms;
                    Tier::ALL[tier]
                }
                Some(width_ms) => {
                    end_ms += width_ms - end_ms % width_ms;
                    Tier::Raw
                }
                None => {
                    end_ms += windows * 17 * MINUTE_MS;
                    Tier::Raw
                }
            };
            Stretch { tier, range: TimeRange::new(start_ms, end_ms) }
        });
        stretches.collect()
    })
}

/// What series have in each stretch.
type Found<R> = BTreeMap<(Labels, TimestampMs), R>;

/// Adds what was read of a series.
fn add<R: SampleRollup>(
    found: &mut Found<R>,
    labels: &Labels,
    cover: &[Stretch],
    series: &RolledValues<R>,
) {
    let RolledValues { ends_ms, rollups } = series;
    assert!(ends_ms.is_sorted_by(|a, b| a < b), "{ends_ms:?}");
    for (end_ms, rollup) in ends_ms.iter().zip(rollups) {
        let stretch = cover.iter().find(|stretch| stretch.range.contains(*end_ms));
        let known = found.entry((labels.clone(), stretch.unwrap().range.end_ms)).or_default();
        *known = known.then(rollup);
    }
}

pub(super) async fn read_rolled(
    selected: &RolledSelection,
    cover: &[Stretch],
    at_once: usize,
) -> (Found<Rollup>, Found<HistogramRollup>) {
    let (mut found, mut cost) = ((Found::new(), Found::new()), ReadCost::default());
    let series = selected.series();
    let mut reader = selected.reader(iter::once(0..series.len()));
    for start in (0..series.len()).step_by(at_once) {
        let end = (start + at_once).min(series.len());
        let mut read = reader.next(at_once, &mut cost).await.unwrap();
        for labels in &series[start..end] {
            let (mut numbers, mut histograms) = (RolledValues::default(), RolledValues::default());
            assert!(read.take(&mut numbers, &mut histograms));
            add(&mut found.0, labels, cover, &numbers);
            add(&mut found.1, labels, cover, &histograms);
        }
    }
    found
}

/// The same from a list of samples.
pub(super) fn rolled<R: SampleRollup>(
    samples: &Samples,
    cover: &[Stretch],
    value: impl Fn(&Value) -> Option<R::Sample>,
) -> Found<R> {
    let mut found = Found::new();
    for (labels, samples) in samples {
        for Stretch { range, .. } in cover {
            let samples = samples.range(range.start_ms..=range.end_ms);
            let of_kind = samples.filter_map(|(t, it)| Some((*t, value(it)?)));
            let (t, values): (Vec<_>, Vec<_>) = of_kind.unzip();
            if !t.is_empty() {
                found.insert((labels.clone(), range.end_ms), R::of_samples(&t, &values));
            }
        }
    }
    found
}

/// Whether both have the same numbers; what is added may differ in the last digits.
pub(super) fn is_same(a: &Rollup, b: &Rollup) -> bool {
    let is_near = |a: f64, b: f64| (a - b).abs() <= 1e-9 * a.abs().max(1.0);
    is_near(a.sum, b.sum)
        && is_near(a.corrections, b.corrections)
        && a.same_bits(&Rollup { sum: a.sum, corrections: a.corrections, ..*b })
}

/// The same of histograms, whose counts are whole.
pub(super) fn is_same_histogram(a: &HistogramRollup, b: &HistogramRollup) -> bool {
    let is_same = |a: &Option<Arc<Histogram>>, b: &Option<Arc<Histogram>>| match (a, b) {
        (Some(a), Some(b)) => Histogram::same_bits(a, b),
        (a, b) => a.is_none() && b.is_none(),
    };
    let rest =
        |it: &HistogramRollup| HistogramRollup { sum: None, corrections: None, ..it.clone() };
    is_same(&a.sum, &b.sum) && is_same(&a.corrections, &b.corrections) && rest(a) == rest(b)
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(64))]
    #[test]
    #[ignore = "slow"]
    fn any_cover_comes_to_what_its_samples_do(
        new in samples(),
        matchers in prop::sample::subsequence(matchers(), 0..2),
        covers in prop::collection::vec(cover(), 1..6),
        at_once in 1..9_usize,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let mut world = World::new(at_once);
            world.merge(new).await;
            let days: Vec<Day> = (-1..DAYS).map(|day| Day(Day::of(START_MS + 1).0 + day)).collect();
            for day in &days {
                world.roll_up(Tier::FiveMinutes, &[*day]).await;
            }
            world.roll_up(Tier::OneHour, &days[..2]).await;
            world.roll_up(Tier::OneHour, &days[2..]).await;
            world.roll_up(Tier::OneDay, &days).await;
            let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
            for cover in covers {
                let selected = snapshot.select_rolled(&world.tenant, &matchers, &cover).await.unwrap();
                let range = TimeRange::new(cover[0].range.start_ms, cover[cover.len() - 1].range.end_ms);
                let samples = expected(&world.samples, &matchers, range);
                let (found, histograms) = read_rolled(&selected, &cover, at_once).await;
                let expected = rolled::<Rollup>(&samples, &cover, Value::number);
                prop_assert!(found.keys().eq(expected.keys()), "{:?}", cover);
                for (stretch, rollup) in &expected {
                    prop_assert!(is_same(&found[stretch], rollup), "{:?} {:?} {:?}", cover, stretch, rollup);
                }
                let expected = rolled::<HistogramRollup>(&samples, &cover, Value::histogram);
                prop_assert!(histograms.keys().eq(expected.keys()), "{:?}", cover);
                for (stretch, rollup) in &expected {
                    let found = &histograms[stretch];
                    prop_assert!(is_same_histogram(found, rollup), "{:?} {:?} {:?}", cover, found, rollup);
                }
            }
            Ok(())
        })?;
    }
}

/// Two series on two days, one of which has rollups.
async fn world_of_two_days() -> (World, [Day; 2]) {
    let mut world = World::new(9);
    let sample = |job, t| (labels(&[("job", job)]), t, Value::Number(0));
    let times = [START_MS + 1, START_MS + DAY_MS + 1];
    world.merge(times.into_iter().flat_map(|t| [sample("a", t), sample("b", t)])).await;
    let days = times.map(Day::of);
    world.roll_up(Tier::OneHour, &days[..1]).await;
    (world, days)
}

async fn tiers(world: &World, matchers: &[Matcher], day: Day) -> Vec<&'static str> {
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    let days = snapshot.tier_days(&world.tenant, matchers).await.unwrap();
    Tier::ALL.into_iter().filter(|tier| days.has(*tier, day)).map(Tier::name).collect()
}

#[tokio::test]
async fn writes_notice_an_expiry_without_a_new_merge() {
    let (world, days) = world_of_two_days().await;
    let reader = world.reader(CACHE_BYTES);
    let has_raw = async || {
        let snapshot = reader.snapshot_for_writes().await.unwrap();
        snapshot.tier_days(&world.tenant, &[]).await.unwrap().has(Tier::Raw, days[0])
    };
    assert!(has_raw().await);
    world.delete(days[0]).await;
    world.clock.advance(2_000);
    assert!(!has_raw().await);
}

#[tokio::test]
async fn a_tier_has_a_day_if_its_rollups_come_from_all_samples() {
    let (mut world, days) = world_of_two_days().await;
    assert_eq!(tiers(&world, &[], days[0]).await, ["raw", "1h"]);
    assert_eq!(tiers(&world, &[], days[1]).await, ["raw"]);
    // Nobody has anything of this one.
    assert_eq!(tiers(&world, &[], Day(days[0].0 - 1)).await, ["raw", "5m", "1h", "1d"]);
    world.merge([(labels(&[("job", "a")]), START_MS + 2, Value::Number(0))]).await;
    assert_eq!(tiers(&world, &[], days[0]).await, ["raw"]);
    world.roll_up(Tier::OneHour, &days).await;
    assert_eq!(tiers(&world, &[], days[0]).await, ["raw", "1h"]);
    let raw = world.tier(Tier::Raw);
    let table = raw.snapshot().await.unwrap().unwrap();
    raw.commit(&delete_files(&table, &files_of(&raw, days[0]).await)).await.unwrap();
    assert_eq!(tiers(&world, &[], days[0]).await, ["1h"]);
    assert_eq!(tiers(&world, &[], days[1]).await, ["raw", "1h"]);
    // Whoever asks for that time still finds its series.
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    for start_ms in [START_MS + 1, TimeRange::ALL.start_ms] {
        let range = TimeRange::new(start_ms, START_MS + DAY_MS);
        let tenant = world.tenant.clone();
        let request = SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 };
        assert_eq!(snapshot.label_values("job", &request).await.unwrap(), ["a", "b"]);
    }
}

#[tokio::test]
async fn a_tier_that_keeps_some_series_longer_has_a_day_for_these_alone() {
    let (world, days) = world_of_two_days().await;
    let raw = world.tier(Tier::Raw);
    let matcher = |op, value| vec![Matcher::new("job", op, value).unwrap()];
    for day in days {
        let files = files_of(&raw, day).await;
        let columns = LabelColumns::default();
        let mut rest = DayWriter::<Floats>::new(world.store(), raw.clone(), day, columns, NOW_MS);
        let t = day.previous().end_ms() + 1;
        let samples = DaySamples { timestamps_ms: &[t], values: &[0.0], starts_ms: &[] };
        rest.push(&labels(&[("job", "a")]), samples).await.unwrap();
        let rest = rest.finish().await.unwrap();
        let days = BTreeMap::from([(day, DayVersion::of(files.iter().map(|file| &**file)))]);
        let kept = [matcher(MatchOp::Regex, "a|c"), matcher(MatchOp::Equal, "d")];
        let rest = mark_rest(&rest, &days, &kept);
        let table = raw.snapshot().await.unwrap().unwrap();
        raw.commit(&replace_rest(&table, &files, &rest)).await.unwrap();
    }
    for (op, value, with_rollups, without) in [
        (MatchOp::Equal, "a", vec!["raw", "1h"], ["raw"]),
        (MatchOp::Regex, "c|d", vec!["1h"], ["raw"]),
        (MatchOp::Regex, "a|c", vec!["raw", "1h"], ["raw"]),
        (MatchOp::NotEqual, "a", vec!["1h"], ["raw"]),
        // Where no tier has all series, the rest is all that there is.
        (MatchOp::Equal, "b", vec!["1h"], ["raw"]),
    ] {
        assert_eq!(tiers(&world, &matcher(op, value), days[0]).await, with_rollups, "{value}");
        assert_eq!(tiers(&world, &matcher(op, value), days[1]).await, without, "{value}");
    }
}

#[tokio::test]
async fn joined_rollups_stay_in_order_if_another_file_has_a_day_in_between() {
    let mut world = World::new(9);
    let sample = |hour: i32| {
        let t = START_MS + i64::from(hour) * 60 * MINUTE_MS;
        (labels(&[("job", "a")]), t, Value::Number(f64::from(hour).to_bits()))
    };
    world.merge((1..=72).map(sample)).await;
    let days = [1, 2, 3].map(|day| Day::of(START_MS + day * DAY_MS));
    let range = TimeRange::new(START_MS + 1, days[2].end_ms());
    for tier in [Tier::OneHour, Tier::OneDay] {
        world.roll_up(tier, &[days[0], days[2]]).await;
        world.roll_up(tier, &[days[1]]).await;
        let cover = [Stretch { tier, range }];
        let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
        let selected = snapshot.select_rolled(&world.tenant, &[], &cover).await.unwrap();
        let (found, _) = read_rolled(&selected.joined_up_to(tier), &cover, 1).await;
        assert_eq!(found, rolled::<Rollup>(&world.samples, &cover, Value::number), "{tier:?}");
    }
}

#[tokio::test]
async fn rollups_of_floats_are_not_joined_across_a_native_histogram() {
    let at = |hour: i64| START_MS + hour * 60 * MINUTE_MS;
    let sample = |hour, value| (labels(&[("job", "a")]), at(hour), value);
    let tier = Tier::OneHour;
    for (middle, ends_ms) in
        [(Value::Number(0), vec![at(3)]), (Value::Histogram(Arc::default()), vec![at(1), at(3)])]
    {
        let mut world = World::new(9);
        world
            .merge([sample(1, Value::Number(0)), sample(2, middle), sample(3, Value::Number(0))])
            .await;
        world.roll_up(tier, &[Day::of(at(1))]).await;
        let cover = [Stretch { tier, range: TimeRange::new(START_MS + 1, at(3)) }];
        let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
        let selected = snapshot.select_rolled(&world.tenant, &[], &cover).await.unwrap();
        let mut reader = selected.joined_up_to(tier).reader(iter::once(0..1));
        let mut page = reader.next(1, &mut ReadCost::default()).await.unwrap();
        let mut numbers = RolledValues::default();
        assert!(page.take(&mut numbers, &mut RolledValues::default()));
        assert_eq!(numbers.ends_ms, ends_ms);
    }
}
