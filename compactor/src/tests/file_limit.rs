//! The warning about a table that is near its limit of files.

use archive::day_files::delete_files;
use archive::delta::{DataFile, TableChange, TableOperation};
use chassis::problems::{ProblemKind, Problems};

use super::*;
use crate::upkeep::schedule::Schedule;

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn the_clean_up_reports_a_table_with_80_000_files() {
    let store = TestStore::default();
    claim(&store).await;
    ship(&mut [Partition::new(0, 1)], &samples(), &store).await;
    merge_all(&store).await;
    let table = archive(&store).tables.table::<Floats>(&TenantId::new("other").unwrap());
    let mut hour = 0;
    let mut warning_at = async |files: usize| {
        let mut snapshot = table.snapshot().await.unwrap().unwrap();
        let first = Arc::clone(snapshot.files().next().unwrap());
        while snapshot.counted_files() < files {
            let mut add = Vec::new();
            for number in (snapshot.counted_files()..files).take(10_000) {
                let name = format!("{number}.parquet");
                store.put(&table.path().clone().join(name.as_str()), "x").await;
                add.push(DataFile { path: name.into(), bytes: 1, ..DataFile::clone(&first) });
            }
            let operation = TableOperation::Write;
            let change = TableChange { operation, add, ..delete_files(&snapshot, &[]) };
            snapshot = table.commit(&change).await.unwrap();
        }
        hour += 1;
        let clock = Arc::new(ManualClock::new(BASE_MS + 3 * DAY_MS + hour * HOUR_MS));
        let archive = Archive::new(store.open(), clock);
        let config = Config { retention: Retention::default(), bytes_max: None };
        let problems = Problems::default();
        let schedule = Schedule::new(config, None, archive, CompactorMetrics::default(), &problems);
        let mut running = Box::pin(schedule.run());
        tokio::time::timeout(Duration::from_secs(30), &mut running).await.unwrap_err();
        problems.current().remove(&ProblemKind::ArchiveTableNearlyFull)
    };
    assert_eq!(warning_at(100).await, None);
    let warning = warning_at(80_000).await.unwrap();
    assert!(warning.contains("table raw of a tenant has 80000 files"), "{warning}");
    assert!(warning.ends_with("affected tenants: other"), "{warning}");
}
