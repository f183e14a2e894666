//! A basis and a fragment in, tiers and warnings out.

use ::archive::select::{ArchiveReader, SeriesRange};
use model::clock::ManualClock;
use model::{Labels, Matcher, TenantId};
use promql::account::Account;
use promql::fragment::Selector;
use promql::grid::Grid;
use promql::memory::MemorySeries;

use super::*;
use crate::storage::archive::local_run::LocalRuntime;
use crate::storage::archive::partition_answers::PartitionAnswers;
use crate::storage::archive::read_basis::Boundary;
use crate::storage::archive::tests::filled_archive::FilledArchive;

const HOUR_MS: i64 = 3_600_000;
const DAYS: [Day; 3] = [Day(20_000), Day(20_001), Day(20_002)];

/// An archive of three days, of which the first has no raw samples any more.
async fn basis(since_ms: TimestampMs, is_restoring: bool) -> ReadBasis {
    let clock = Arc::new(ManualClock::new(since_ms));
    let mut archive = FilledArchive::new(Arc::<ManualClock>::clone(&clock));
    archive.is_restoring = is_restoring;
    let series = [MemorySeries {
        labels: Labels::from_pairs([("__name__", "up")]),
        numbers: DAYS.iter().map(|day| (day.end_ms() - HOUR_MS, 1.0)).collect(),
        ..MemorySeries::default()
    }];
    for day in DAYS {
        archive.merge(day, &series).await;
    }
    archive.roll_up(DAYS[0], &series).await;
    archive.expire(Tier::Raw, DAYS[0]).await;
    let archive = ArchiveReader::new(archive.store, clock, 1 << 20).snapshot().await.unwrap();
    ReadBasis { boundary: Boundary { since_ms }, required: None, archive }
}

/// Reads the three days and the next one.
fn fragment() -> Fragment {
    let selector = Selector::new(vec![Matcher::equal("__name__", "up")]);
    let grid = Grid::instant(DAYS[2].end_ms() + 24 * HOUR_MS);
    let window = Window::Instant { lookback_ms: 96 * HOUR_MS };
    Fragment::new(TenantId::anonymous(), grid, selector, window)
}

#[tokio::test]
async fn the_archive_is_planned_up_to_the_boundary_with_rollups_for_expired_days() {
    let since_ms = DAYS[2].end_ms() + 1;
    let basis = basis(since_ms, false).await;
    let samples = PartitionAnswers::default();
    let fetched = PartitionInput { samples, rollups: None, since_ms, late_days: BTreeSet::new() };
    let plan = ReadPlan::new(&basis, fragment(), fetched, SourceResolution::default(), false)
        .await
        .unwrap();
    let parts = plan.search.tiers.cover.parts();
    assert_ne!(parts[0].tier, Tier::Raw);
    assert_eq!(parts[0].range.end_ms, DAYS[0].end_ms());
    assert_eq!(parts[parts.len() - 1].range.end_ms, DAYS[2].end_ms());
    let selection = plan.search.select(SeriesRange::ALL, || LocalRuntime::new(Account::nobody()));
    assert_eq!(selection.await.unwrap().rollups.series().len(), 1);
    assert_eq!(basis.warnings(fragment().needs()), []);
}

#[tokio::test]
async fn a_restore_and_samples_that_neither_side_has_are_warnings() {
    let basis = basis(DAYS[2].end_ms() + 6 * HOUR_MS, true).await;
    let texts = |needs| Vec::from_iter(basis.warnings(needs).into_iter().map(|it| it.text));
    let all = texts(fragment().needs());
    assert!(all[0].contains("restore") && all[1].contains("archiving was paused"), "{all:?}");
    assert_eq!(texts(DAYS[1].range()), all[..1]);
}
