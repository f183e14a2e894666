//! What a query gathers is limited while it grows.

use std::sync::Arc;

use model::{Failure, Rollup, Tier};

use super::rolled::{read_rolled, rolled};
use super::*;
use crate::raw::RollupNumber;
use crate::select::catalog::TableKind;
use crate::select::row_cache::CacheShare;
use crate::select::row_groups::Wanted;
use crate::select::rows::GroupRows;
use crate::select::selection::SeriesRows;
use crate::select::{SelectionLimit, Stretch};

#[derive(Debug)]
struct AtMost(usize);

impl SelectionLimit for AtMost {
    fn check(&self, bytes: usize) -> Result<(), Failure> {
        let failure = || Failure::new(FailureKind::Unavailable, "err-varve-test", "no room");
        (bytes <= self.0).then_some(()).ok_or_else(failure)
    }
}

#[tokio::test]
async fn selections_and_lists_end_at_the_limit_of_their_reader() {
    let world = world_of(100).await;
    let snapshot = world.reader_within(Arc::new(AtMost(1_000))).snapshot().await.unwrap();
    let (tenant, range) = (world.tenant.clone(), TimeRange::ALL);
    let request = SeriesRequest { tenant, matcher_sets: vec![], range, limit: 0 };
    let failures = [
        snapshot.select(&world.tenant, &[], range).await.unwrap_err(),
        snapshot.series(&request).await.unwrap_err(),
        snapshot.label_values("instance", &request).await.unwrap_err(),
    ];
    assert_eq!(failures.map(|failure| failure.id), ["err-varve-test"; 3]);
    assert_eq!(snapshot.label_values(METRIC_NAME, &request).await.unwrap(), ["up"]);
}

#[tokio::test]
async fn a_bulk_read_uses_cached_rows_but_adds_none() {
    let world = world_of(100).await;
    let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
    let mut were_cached = vec![];
    for is_bulk in [true, false, true] {
        let mut series = select_all(&snapshot, &world).await;
        if is_bulk {
            series.set_bulk();
        }
        let (group, rows) = (&series.selected.groups[0], series.selected.rows(0..1));
        let first =
            GroupRows { file: &group.file, group: group.number, rows, requests: &Arc::default() };
        were_cached.push(series.cache.samples(first).await.unwrap().is_cached);
        assert_eq!(read(&series, 7).await.0, world.samples);
    }
    assert_eq!(were_cached, [false, false, true]);
}

#[tokio::test]
async fn many_short_series_of_rollups_bypass_the_cache_and_few_do_not() {
    let day = Day::of(START_MS + 1);
    for (series, is_cached) in [(10_u32, true), (100, false)] {
        let mut world = World::new(100);
        let sample = |number: u32| {
            let labels = labels(&[("instance", &number.to_string())]);
            (labels, START_MS + 1, Value::Number(f64::from(number).to_bits()))
        };
        world.merge((0..series).map(sample)).await;
        world.roll_up(Tier::OneHour, &[day]).await;
        let snapshot = world.reader(CACHE_BYTES).snapshot().await.unwrap();
        let cover = [Stretch { tier: Tier::OneHour, range: day.range() }];
        let selected = snapshot.select_rolled(&world.tenant, &[], &cover).await.unwrap();
        let expected = rolled::<Rollup>(&world.samples, &cover, Value::number);
        assert_eq!(read_rolled(&selected, &cover, 7).await.0, expected);

        let tables = &[(TableKind::Numbers(Tier::OneHour), Arc::from([day.range()]))];
        let wanted = Wanted { tenant: &world.tenant, matcher_sets: &[], tables };
        let groups = snapshot.shared.row_groups(&snapshot.archived, wanted).await.unwrap();
        let rows = &[SeriesRows { series: 0, group: 0, rows: 0..1 }];
        let first = GroupRows { file: &groups[0].file, group: 0, rows, requests: &Arc::default() };
        let cache = CacheShare::new(&snapshot.shared.cache);
        assert_eq!(cache.rollups(first, &RollupNumber::ALL).await.unwrap().is_cached, is_cached);
    }
}
