//! Restarts, copies and restores of a data folder.

use archive::leases::LeaseTransfer;
use archive::restore::{OwnerActivity, RestoreSurvey};
use archive::testing::{TestStore, empty_archive};
use tempfile::TempDir;

use super::*;

const HOLDS: Standing = Standing::Holds { contender: None };

async fn undecided() -> LeaseState {
    LeaseState::Undecided
}

/// A snapshot of the volume, or the same folder after a reboot: only its identity differs.
fn copy_of(folder: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let file = fs::read(folder.path().join(FILE)).unwrap();
    let saved: SavedLease = serde_json::from_slice(&file).unwrap();
    save(copy.path(), &SavedLease { created_ns: created_ns(copy.path()), ..saved }).unwrap();
    copy
}

fn is_holder_silent(copy: &LeaseKeeper) -> bool {
    copy.holder_alive_until.is_none_or(|until| until <= Instant::now())
}

async fn start(node: &NodeLease, folder: &TempDir) -> LeaseKeeper {
    LeaseKeeper::open(node.clone(), folder.path()).await
}

/// A folder whose process has taken the lease.
async fn original(node: &NodeLease) -> (TempDir, LeaseKeeper) {
    let folder = tempfile::tempdir().unwrap();
    let mut keeper = start(node, &folder).await;
    assert_eq!(keeper.poll(undecided()).await.unwrap(), HOLDS);
    (folder, keeper)
}

/// Lets these processes run for half a minute, and returns their standings.
async fn run<const N: usize>(mut keepers: [&mut LeaseKeeper; N]) -> Vec<Standing> {
    let mut standings = Vec::new();
    for _ in 0..6 {
        standings.clear();
        for keeper in &mut keepers {
            standings.push(keeper.poll(undecided()).await.unwrap());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    standings
}

#[tokio::test(start_paused = true)]
async fn a_restart_takes_the_lease_at_once_and_a_moved_volume_after_a_wait() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, _) = original(&node).await;
    assert_eq!(start(&node, &folder).await.poll(undecided()).await.unwrap(), HOLDS);
    let moved = copy_of(&folder);
    let mut keeper = start(&node, &moved).await;
    assert_eq!(keeper.poll(undecided()).await.unwrap(), Standing::Waits);
    assert_eq!(run([&mut keeper]).await, [HOLDS]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_running_node_never_gets_the_lease() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, mut first) = original(&node).await;
    let copy = copy_of(&folder);
    let mut second = start(&node, &copy).await;
    assert_eq!(second.poll(undecided()).await.unwrap(), Standing::Waits);
    let outdated = Standing::Outdated { holder: first.own.process.clone() };
    let contested = Standing::Holds { contender: Some(second.own.process.clone()) };
    assert_eq!(run([&mut second, &mut first]).await, [outdated.clone(), contested.clone()]);
    assert_eq!(run([&mut second]).await, std::slice::from_ref(&outdated), "the original is down");
    let mut first = start(&node, &folder).await;
    assert_eq!(run([&mut second, &mut first]).await, [outdated, contested]);
    assert_eq!(run([&mut first]).await, [HOLDS], "the copy has stopped");
}

#[tokio::test(start_paused = true)]
async fn a_copy_notices_whether_its_original_runs() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, mut first) = original(&node).await;
    let copy = copy_of(&folder);
    let mut second = start(&node, &copy).await;
    assert!(is_holder_silent(&second), "it has not seen the original yet");
    for _ in 0..12 {
        run([&mut second, &mut first]).await;
        assert!(!is_holder_silent(&second));
    }
    run([&mut second]).await;
    assert!(is_holder_silent(&second));
    run([&mut second, &mut first]).await;
    assert!(!is_holder_silent(&second));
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
    assert_eq!(first.poll(undecided()).await.unwrap(), Standing::Outdated { holder: restored });
    assert_eq!(start(&node, &backup).await.poll(undecided()).await.unwrap(), HOLDS);
}

#[tokio::test(start_paused = true)]
async fn an_archive_that_is_restored_from_an_older_copy_is_still_the_folders() {
    let store = TestStore::default();
    store.open().claim(Uuid::nil()).await.unwrap();
    let node = NodeLease::new(store.open(), 1);
    let (folder, _) = original(&node).await;
    let older = NodeLease::new(store.copy().open(), 1);
    assert_eq!(start(&node, &folder).await.poll(undecided()).await.unwrap(), HOLDS);
    assert_eq!(start(&older, &folder).await.poll(undecided()).await.unwrap(), HOLDS);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_the_files_does_not_get_the_lease_while_the_original_is_stopped() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, first) = original(&node).await;
    let copy = copy_of(&folder);
    let mut second = start(&node, &copy).await;
    // Not every file system records creation times, or tells apart two that are so close.
    second.created_ns = Some(2);
    second.saved.as_mut().unwrap().created_ns = Some(1);
    assert_eq!(run([&mut second]).await, [Standing::Outdated { holder: first.own.process }]);
    assert_eq!(start(&node, &folder).await.poll(undecided()).await.unwrap(), HOLDS);
    let (transfer, standings) = tokio::join!(node.transfer(), run([&mut second]));
    assert!(matches!(transfer.unwrap(), LeaseTransfer::Granted(_)));
    assert_eq!(standings, [HOLDS]);
    assert_eq!(second.saved.unwrap().created_ns, Some(2));
}

#[tokio::test(start_paused = true)]
async fn files_that_have_replaced_their_original_get_its_lease() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, _) = original(&node).await;
    let moved = copy_of(&folder);
    drop(folder);
    let mut keeper = start(&node, &moved).await;
    keeper.created_ns = Some(2);
    keeper.saved.as_mut().unwrap().created_ns = Some(1);
    assert_eq!(keeper.poll(undecided()).await.unwrap(), Standing::Waits);
    assert_eq!(run([&mut keeper]).await, [HOLDS]);
    assert!(replaces("a:/data", "a:/data") && !replaces("b:/data", "a:/data"));
}

#[tokio::test(start_paused = true)]
async fn a_clone_with_the_host_name_and_path_of_a_stopped_original_is_a_copy() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, first) = original(&node).await;
    let (machine, created_ns) = (Some("another".to_owned()), Some(1));
    let saved = SavedLease { identity: None, created_ns, machine, ..first.saved.unwrap() };
    save(folder.path(), &saved).unwrap();
    let mut clone = start(&node, &folder).await;
    clone.created_ns = Some(2);
    let standing = clone.poll(undecided()).await.unwrap();
    assert_eq!(standing, Standing::Outdated { holder: first.own.process });
    assert!(is_holder_silent(&clone), "it notifies from its start");
    assert_eq!(run([&mut clone]).await, [standing]);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_folder_that_its_cluster_accepts_gets_the_lease_unless_the_holder_runs() {
    let node = NodeLease::new(empty_archive(), 1);
    let (folder, _) = original(&node).await;
    let backup = copy_of(&folder);
    let (mut first, mut second) = (start(&node, &folder).await, start(&node, &backup).await);
    second.is_accepted = true;
    for _ in 0..3 {
        assert!(matches!(run([&mut first, &mut second]).await[1], Standing::Outdated { .. }));
    }
    assert_eq!(run([&mut second]).await, [HOLDS]);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_takes_its_lease_only_in_a_cluster_that_holds_the_others() {
    let store = empty_archive();
    original(&NodeLease::new(store.clone(), 1)).await;
    let (node, folder) = (NodeLease::new(store, 2), tempfile::tempdir().unwrap());
    let mut keeper = start(&node, &folder).await;
    assert_eq!(keeper.poll(undecided()).await.unwrap(), Standing::Waits);
    assert_eq!(keeper.poll(async { LeaseState::Refused }).await.unwrap(), Standing::Unconfirmed);
    assert_eq!(node.read(LeaseRole::Holder).await.unwrap(), None);
    assert_eq!(keeper.poll(async { LeaseState::Held }).await.unwrap(), HOLDS);
    assert_eq!(start(&node, &folder).await.poll(undecided()).await.unwrap(), HOLDS);
}

#[tokio::test(start_paused = true)]
async fn a_new_node_whose_peers_are_gone_can_be_granted_its_lease() {
    let store = empty_archive();
    original(&NodeLease::new(store.clone(), 1)).await;
    let (node, folder) = (NodeLease::new(store, 2), tempfile::tempdir().unwrap());
    let mut keeper = start(&node, &folder).await;
    assert_eq!(run([&mut keeper]).await, [Standing::Waits]);
    tokio::time::sleep(CONFIRMATION_TIMEOUT).await;
    assert_eq!(run([&mut keeper]).await, [Standing::Unconfirmed]);
    let (transfer, standings) = tokio::join!(node.transfer(), run([&mut keeper]));
    assert!(matches!(transfer.unwrap(), LeaseTransfer::Granted(_)));
    assert_eq!(standings, [HOLDS]);
}

#[test]
fn a_standalone_compactor_goes_on_while_the_nodes_restart() {
    assert_eq!(Standing::of_standalone(LeaseState::Undecided, None), Standing::Waits);
    assert_eq!(Standing::of_standalone(LeaseState::Undecided, Some(&HOLDS)), HOLDS);
    assert_eq!(Standing::of_standalone(LeaseState::Refused, Some(&HOLDS)), Standing::Unconfirmed);
}

#[tokio::test(start_paused = true)]
async fn the_probe_of_a_restore_gets_a_response_and_is_not_taken_for_a_copy() {
    let store = empty_archive();
    let node = NodeLease::new(store.clone(), 1);
    let (_folder, mut keeper) = original(&node).await;
    let survey = RestoreSurvey::read(&store).await.unwrap();
    let poll = async {
        tokio::time::sleep(POLL_INTERVAL).await;
        keeper.poll(undecided()).await.unwrap()
    };
    let (activity, standing) = tokio::join!(survey.activity(0), poll);
    assert!(matches!(activity, Ok(Some(OwnerActivity::Responds(_)))), "{activity:?}");
    assert_eq!(standing, HOLDS);
    let (activity, transfer) = tokio::join!(survey.activity(0), node.transfer());
    assert_eq!((activity.unwrap(), transfer.unwrap()), (None, LeaseTransfer::Uncontested));
}
