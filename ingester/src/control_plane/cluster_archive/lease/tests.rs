//! Restarts, copies and restores of a data folder.

use archive::leases::LeaseTransfer;
use archive::testing::{TestStore, empty_archive};
use tempfile::TempDir;

use super::*;

const HOLDS: Standing = Standing::Holds { contender: None };

fn copy_of(folder: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    fs::copy(folder.path().join(FILE), copy.path().join(FILE)).unwrap();
    copy
}

async fn start(node: &NodeLease, folder: &TempDir) -> LeaseKeeper {
    LeaseKeeper::open(node.clone(), folder.path()).await
}

/// A folder whose process has taken the lease.
async fn original(node: &NodeLease) -> (TempDir, LeaseKeeper) {
    let folder = tempfile::tempdir().unwrap();
    let mut keeper = start(node, &folder).await;
    assert_eq!(keeper.poll().await.unwrap(), HOLDS);
    (folder, keeper)
}

/// Lets these processes run for half a minute, and returns their standings.
async fn run<const N: usize>(mut keepers: [&mut LeaseKeeper; N]) -> Vec<Standing> {
    let mut standings = Vec::new();
    for _ in 0..6 {
        standings.clear();
        for keeper in &mut keepers {
            standings.push(keeper.poll().await.unwrap());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    standings
}

#[tokio::test(start_paused = true)]
async fn a_restart_takes_the_lease_at_once_and_a_moved_folder_after_a_wait() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, _) = original(&node).await;
    assert_eq!(start(&node, &folder).await.poll().await.unwrap(), HOLDS);
    let moved = copy_of(&folder);
    let mut keeper = start(&node, &moved).await;
    assert_eq!(keeper.poll().await.unwrap(), Standing::Waits);
    assert_eq!(run([&mut keeper]).await, [HOLDS]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_running_node_never_gets_the_lease() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, mut first) = original(&node).await;
    let copy = copy_of(&folder);
    let mut second = start(&node, &copy).await;
    assert_eq!(second.poll().await.unwrap(), Standing::Waits);
    let outdated = Standing::Outdated { holder: first.own.process.clone() };
    let contested = Standing::Holds { contender: Some(second.own.process.clone()) };
    assert_eq!(run([&mut second, &mut first]).await, [outdated.clone(), contested.clone()]);
    assert_eq!(run([&mut second]).await, std::slice::from_ref(&outdated), "the original is down");
    let mut first = start(&node, &folder).await;
    assert_eq!(run([&mut second, &mut first]).await, [outdated, contested]);
    assert_eq!(run([&mut first]).await, [HOLDS], "the copy has stopped");
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_granted_the_lease_only_when_the_original_is_gone() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, _) = original(&node).await;
    let backup = copy_of(&folder);
    let (mut first, mut second) = (start(&node, &folder).await, start(&node, &backup).await);
    let processes = [&first, &second].map(|keeper| keeper.own.process.clone());
    run([&mut first, &mut second]).await;
    let (transfer, _) = tokio::join!(node.transfer(), run([&mut first, &mut second]));
    assert_eq!(transfer.unwrap(), LeaseTransfer::Refused(processes.clone().into()));
    let [_, restored] = processes;
    let (transfer, standings) = tokio::join!(node.transfer(), run([&mut second]));
    assert_eq!(transfer.unwrap(), LeaseTransfer::Granted(restored.clone()));
    assert_eq!(standings, [HOLDS]);
    assert_eq!(first.poll().await.unwrap(), Standing::Outdated { holder: restored });
    assert_eq!(start(&node, &backup).await.poll().await.unwrap(), HOLDS);
}

#[tokio::test(start_paused = true)]
async fn an_archive_that_is_restored_from_an_older_copy_is_still_the_folders() {
    let store = TestStore::default();
    store.open().claim(Uuid::nil()).await.unwrap();
    let node = NodeLease::new(store.open(), 1);
    let (folder, _) = original(&node).await;
    let older = NodeLease::new(store.copy().open(), 1);
    assert_eq!(start(&node, &folder).await.poll().await.unwrap(), HOLDS);
    assert_eq!(start(&older, &folder).await.poll().await.unwrap(), HOLDS);
}
