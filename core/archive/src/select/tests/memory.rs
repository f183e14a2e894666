//! What a query gathers is limited while it grows.

use std::sync::Arc;

use model::Failure;

use super::*;
use crate::select::SelectionLimit;
use crate::select::rows::GroupRows;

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
        let first = GroupRows { file: &group.file, group: group.number, rows };
        were_cached.push(series.cache.samples(first).await.unwrap().is_cached);
        assert_eq!(read(&series, 7).await.0, world.samples);
    }
    assert_eq!(were_cached, [false, false, true]);
}
