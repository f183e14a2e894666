//! Recovery copies beside the hand-over: the store alone has every sample up to the last copy.

use ::archive::copies::{CopyObject, RecoveryCopies};
use ::archive::testing::TestStore;
use chassis::problems::ProblemKind;
use head::command::encode_record_write;
use model::records::RecordWrite;
use proptest::prelude::{Just, ProptestConfig, Strategy, prop, prop_oneof, proptest};

use super::*;
use crate::archiving::copies::Copier;
use crate::archiving::copies::status::Secrets;

const START_MS: i64 = NOW_MS - 300 * HOUR_MS - HOUR_MS / 2;

#[derive(Debug, Clone)]
enum Step {
    /// A sample for each of the next hours, including midnight.
    Advance(i64),
    /// A new series with a sample that is this many hours old, and one out of order.
    Late(i64),
    HandOver,
    Merge,
    Copy,
    /// A copy during which the store fails after this many requests.
    FailedCopy(u64),
    RaiseGeneration,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (1..8_i64).prop_map(Step::Advance),
        3 => (0..40_i64).prop_map(Step::Late),
        6 => Just(Step::HandOver),
        3 => Just(Step::Merge),
        7 => Just(Step::Copy),
        2 => (0..30_u64).prop_map(Step::FailedCopy),
        1 => Just(Step::RaiseGeneration),
        1 => Just(Step::Restart),
    ]
}

/// What tables, inbox and copies have together.
pub(crate) async fn recoverable(archive: &TestArchive) -> SamplesBySeries {
    let inventory = RecoveryCopies::new(archive.store.clone()).inventory().await.unwrap();
    assert_eq!(inventory.coverage().gaps, []);
    let inbox = Inbox::new(archive.store.clone());
    let mut objects = inbox.list().await.unwrap();
    objects.extend(inventory.objects.iter().map(CopyObject::as_shipment));
    let mut all = TestArchive { store: archive.store.clone(), samples: archive.samples.clone() };
    for object in &objects {
        all.take(&inbox, object).await;
    }
    all.samples
}

fn copier(node: &Node, archive: &TestArchive) -> Copier {
    Copier::new(archive.store.clone(), node.ingester.archiver().copies.status.clone())
}

async fn run(steps: Vec<Step>) {
    let (folder, store) = (tempfile::tempdir().unwrap(), TestStore::default());
    let mut archive = TestArchive { store: store.open(), samples: SamplesBySeries::new() };
    let mut node = Node::start(folder.path(), &archive).await;
    let (mut written, mut copied) = (SamplesBySeries::new(), SamplesBySeries::new());
    let (mut newest_ms, mut copying) = (START_MS, copier(&node, &archive));
    for (series, step) in (1..).zip(steps) {
        match step {
            Step::Advance(hours) => {
                let times: Vec<i64> = (1..=hours).map(|hour| newest_ms + hour * HOUR_MS).collect();
                node.write_all(0, &times, &mut written).await;
                newest_ms += hours * HOUR_MS;
            }
            Step::Late(hours) => {
                node.write(series, newest_ms - hours * HOUR_MS, &mut written).await;
                node.write(series, newest_ms - hours * HOUR_MS - 1, &mut written).await;
            }
            Step::HandOver => _ = node.hand_over.turn(node.ingester.archiver()).await,
            Step::Merge => _ = archive.merge().await,
            Step::Copy => {
                assert_eq!(copying.copy_all(node.ingester.archiver()).await.unwrap().len(), 4);
                copied.clone_from(&written);
            }
            Step::FailedCopy(requests) => {
                store.cut_off_after(requests);
                _ = copying.copy_all(node.ingester.archiver()).await;
                store.reconnect();
            }
            Step::RaiseGeneration => {
                let command = MetaCommand::RaiseGeneration { partition: PartitionId(0) };
                node.ingester.meta().execute(&command).await.unwrap();
            }
            Step::Restart => {
                node.stop().await;
                node = Node::start(folder.path(), &archive).await;
                copying = copier(&node, &archive);
            }
        }
        if matches!(step, Step::Copy | Step::FailedCopy(_) | Step::Merge) {
            let found = recoverable(&archive).await;
            assert_eq!(joined(&found, copied.clone()), found, "after step {series}");
        }
    }
    node.stop().await;
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 8, ..ProptestConfig::with_cases(4) })]
    #[test]
    #[ignore = "slow"]
    fn copies_inbox_and_tables_have_every_sample_up_to_the_last_copy(steps in prop::collection::vec(step(), 42)) {
        tokio::runtime::Runtime::new().unwrap().block_on(run(steps));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copies_of_samples_that_are_not_shipped_remain() {
    let (folder, mut archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let (mut node, mut written) =
        (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    let copier = copier(&node, &archive);
    for (from, to) in [(-70, -20), (-18, 0)] {
        node.write_hours(from, to, &mut written).await;
        copier.copy_all(node.ingester.archiver()).await.unwrap();
    }
    node.settle(&mut archive, &written).await;
    for _ in 0..2 {
        copier.copy_all(node.ingester.archiver()).await.unwrap();
    }
    let inventory = RecoveryCopies::new(archive.store.clone()).inventory().await.unwrap();
    let newest: Vec<i64> = inventory.objects.iter().map(|it| it.copy.newest_ms).collect();
    assert_eq!((newest, inventory.coverage().until_ms()), (vec![NOW_MS; 4], Some(NOW_MS)));
    assert_eq!(recoverable(&archive).await, written);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_an_older_data_directory_copies_samples_whose_entries_count_as_copied() {
    let ([folder, older], archive) =
        ([(); 2].map(|()| tempfile::tempdir().unwrap()), TestArchive::new("memory:"));
    let mut written = SamplesBySeries::new();
    Node::start(folder.path(), &archive).await.stop().await;
    copy(folder.path(), older.path());
    for (folder, from, to) in [(folder, -10, 0), (older, -30, -12)] {
        let node = Node::start(folder.path(), &archive).await;
        node.write_hours(from, to, &mut written).await;
        node.ingester.archiver().copy_now(Some(&archive.store)).await.unwrap();
        node.stop().await;
    }
    assert_eq!(recoverable(&archive).await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_restart_on_an_older_data_directory_hides_no_samples() {
    let ([folder, older], archive) =
        ([(); 2].map(|()| tempfile::tempdir().unwrap()), TestArchive::new("memory:"));
    let mut written = SamplesBySeries::new();
    Node::start(folder.path(), &archive).await.stop().await;
    copy(folder.path(), older.path());
    let node = Node::start(folder.path(), &archive).await;
    node.write_hours(-10, 0, &mut written).await;
    node.ingester.archiver().copy_now(Some(&archive.store)).await.unwrap();
    node.stop().await;
    let node = Node::start(older.path(), &archive).await;
    node.write_hours(-30, -12, &mut written).await;
    node.stop().await;
    let node = Node::start(older.path(), &archive).await;
    node.ingester.archiver().copy_now(Some(&archive.store)).await.unwrap();
    node.stop().await;
    assert_eq!(recoverable(&archive).await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_samples_of_a_damaged_shipment_are_copied_again() {
    let (folder, archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let (mut node, mut written) =
        (Node::start(folder.path(), &archive).await, SamplesBySeries::new());
    let (copier, inbox) = (copier(&node, &archive), Inbox::new(archive.store.clone()));
    node.write_hours(-20, 0, &mut written).await;
    while node.hand_over.turn(node.ingester.archiver()).await == Next::Now {}
    copier.copy_all(node.ingester.archiver()).await.unwrap();
    for object in inbox.list().await.unwrap() {
        inbox.put_aside(&object).await.unwrap();
    }
    assert_ne!(recoverable(&archive).await, written);
    copier.copy_all(node.ingester.archiver()).await.unwrap();
    assert_eq!(recoverable(&archive).await, written);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_first_copy_shows_in_the_age_and_does_not_delay_other_partitions() {
    let (folder, store) = (tempfile::tempdir().unwrap(), TestStore::default());
    let archive = TestArchive { store: store.open(), samples: SamplesBySeries::new() };
    let node = Node::start(folder.path(), &archive).await;
    let (copier, copies) = (copier(&node, &archive), RecoveryCopies::new(store.open()));
    let age = || node.ingester.archiver().copies.status.report().unwrap().age_seconds;
    node.write_hours(-10, 0, &mut SamplesBySeries::new()).await;
    copier.copy_all(node.ingester.archiver()).await.unwrap();
    store.delete(&format!("copies/samples/0_0/{:020}.json", 1).into()).await;
    node.ingester.archiver().expect_copies();
    node.clock.advance(1_000);
    assert_eq!(age(), 1, "it grows before the node has begun to copy");
    let (weak, blocked) = (Arc::downgrade(node.ingester.archiver()), copier.full.lock().await);
    let has_copied = async |partitions: usize| {
        let manifests = copies.inventory().await.unwrap().manifests;
        manifests.iter().filter(|it| it.taken_ms > NOW_MS).count() == partitions
    };
    let check = async {
        let expected = (10 * HOUR_MS + HOUR_MS / 2) / 1_000 + 1;
        until("the others are copied", async || has_copied(3).await && age() == expected).await;
        drop(blocked);
        until("all are copied", async || has_copied(4).await && age() <= 1).await;
    };
    tokio::select! {
        () = copier.follow_samples(&weak, DEADLINE) => panic!("the node is running"),
        () = check => {}
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_copies_changed_records_without_waiting_for_the_interval_while_it_may_write() {
    let (folder, archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let (node, copies) =
        (Node::start(folder.path(), &archive).await, RecoveryCopies::new(archive.store.clone()));
    node.ingester.hand_over(archive.store.clone().into_own());
    assert!(!node.ingester.archiver().copies_continuously());
    node.ingester.hand_over(archive.store.clone());
    until("all is copied", async || {
        copies.newest_state().await.unwrap().is_some()
            && copies.inventory().await.unwrap().coverage().until_ms().is_some()
    })
    .await;
    let puts = ["silence/a/1", "unit/notify/a"].map(|key| (key.to_owned(), "x".into())).to_vec();
    let write = RecordWrite { puts, ..RecordWrite::default() };
    node.ingester.partitions()[0].group.execute(encode_record_write(&write).into()).await.unwrap();
    let report = || node.ingester.archiver().copies.status.report();
    until("the change is copied", async || report().unwrap().secrets == Some(Secrets::LeftOut))
        .await;
    assert_eq!(copies.newest_state().await.unwrap().unwrap().state.records, write.puts[..1]);
    node.clock.advance(90_000);
    assert_eq!(report().unwrap().age_seconds, 90);
    node.ingester.archiver().stop();
    node.clock.advance(10_000);
    assert_eq!(report().unwrap().age_seconds, 100, "it keeps growing without the lease");
    assert_eq!(
        node.ingester.archiver().copy_now(None).await.unwrap_err().id,
        "err-varve-archive-copy"
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_was_deleted_and_added_between_two_copies_survives_a_rollback() {
    let [folder, older] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let archive = TestArchive::new("memory:");
    let execute = async |node: &Node, write: &RecordWrite| {
        let command = encode_record_write(write).into();
        node.ingester.partitions()[0].group.execute(command).await.unwrap();
    };
    let copy_now = async |node: &Node| {
        node.ingester.archiver().copy_now(Some(&archive.store)).await.unwrap();
    };
    let key = "silence/a/1".to_owned();
    let put = RecordWrite { puts: vec![(key.clone(), "x".into())], ..RecordWrite::default() };

    let node = Node::start(folder.path(), &archive).await;
    execute(&node, &put).await;
    copy_now(&node).await;
    execute(&node, &RecordWrite { deletes: vec![key.clone()], ..RecordWrite::default() }).await;
    node.stop().await;
    copy(folder.path(), older.path());

    let node = Node::start(folder.path(), &archive).await;
    execute(&node, &put).await;
    copy_now(&node).await;
    node.stop().await;

    let node = Node::start(older.path(), &archive).await;
    copy_now(&node).await;
    let restored = node.ingester.partitions()[0].group.machine().records(|map, _| map.get(&key));
    assert_eq!(restored.map(|record| record.value), Some("x".into()));
    node.stop().await;
}

/// A store that takes hours to respond.
#[derive(Debug)]
struct Stalled;

impl StoreConditions for Stalled {
    fn fate(&self) -> RequestFate {
        RequestFate { way: Duration::from_secs(3_600), is_done: true, is_answered: true }
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

#[tokio::test]
async fn a_stop_gives_up_on_an_unavailable_or_stalled_archive_after_20_seconds() {
    let (folder, archive) = (tempfile::tempdir().unwrap(), TestArchive::new("memory:"));
    let node = Node::start(folder.path(), &archive).await;
    node.write_hours(0, 0, &mut SamplesBySeries::new()).await;
    let (ingester, led) = (&node.ingester, node.ingester.archiver().led_partitions());
    tokio::time::pause();
    let began = Instant::now();
    ingester.archiver().set_awaits_archive(true);
    let remaining = ingester.archiver().await_archive_for_last_copy().await;
    assert_eq!((began.elapsed().as_secs(), remaining), (20, Duration::ZERO));

    ingester.archiver().set_awaits_archive(false);
    crate::archiving::copies::start(ingester.archiver(), simulated(Arc::new(Stalled)));
    let began = Instant::now();
    ingester
        .archiver()
        .write_last_copy(led, ingester.archiver().await_archive_for_last_copy().await)
        .await;
    assert_eq!(began.elapsed().as_secs(), 20);
    tokio::time::resume();
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_outlasts_a_wait_for_the_lease_but_not_the_shared_archive() {
    let folder = tempfile::tempdir().unwrap();
    let archive = TestArchive::new("memory:");
    let node = Node::start(folder.path(), &archive).await;
    let archiver = node.ingester.archiver();
    let is_recovering = || node.context.problems.has(ProblemKind::RecoveryInProgress);
    archiver.begin_recovery();
    archiver.interrupt();
    assert!(is_recovering());
    node.ingester.hand_over(archive.store.clone().into_own());
    assert!(!is_recovering());
    archiver.begin_recovery();
    archiver.stop();
    assert!(!is_recovering());
    node.stop().await;
}
