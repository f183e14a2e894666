//! The driver over a real table and modeled partitions and archive, with a crash before and after every call.

use async_trait::async_trait;
use model::deletes::{ArchivePurge, Delete, DeleteChange, DeleteList, DeleteState};
use model::{Matcher, PartitionId, TenantId, TimeRange};
use proto::meta::{PartitionDeletes, PurgedDelete};

use super::steps::Survey;
use super::*;
use crate::level;
use crate::meta::change::change;
use crate::meta::table::Table;
use crate::meta::{MetaCommand, MetaReply};

const GRACE_MS: i64 = 5_000;

#[derive(Default)]
struct World(Mutex<State>);

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct State {
    table: Table,
    now_ms: i64,
    /// Each partition's list, and whether it has purged delete 1.
    heads: [(Arc<DeleteList>, bool); 2],
    stored: Arc<DeleteList>,
    purged_tables: Option<ArchivePurge>,
    is_erased: bool,
    erased_on_node: u64,
    is_store_down: bool,
    is_node_down: bool,
    is_quorum_lost: bool,
    /// The crash points that the driver passes before it dies. All its calls fail from then on.
    lifetime: Option<usize>,
    turns: usize,
}

impl State {
    fn execute(&mut self, command: &MetaCommand) -> bool {
        let reply = change(&mut self.table, MetaCommand::decode(&command.encode()).unwrap());
        assert_eq!(Table::decode(&[0; 9], &self.table.encode(&[0; 9])).as_ref(), Ok(&self.table));
        reply == MetaReply::Changed
    }

    fn crash_point(&mut self) -> Result<(), Failure> {
        self.lifetime = self.lifetime.map(|left| left.saturating_sub(1));
        if self.lifetime == Some(0) { Err(unavailable("crashed")) } else { Ok(()) }
    }

    /// Checks that the table claims nothing that is not done. Then a partition or the compactor does one thing.
    fn turn(&mut self) {
        if let Some(delete) = self.table.deletes.get(1) {
            assert!(delete.heads_clean_version.is_none() || self.heads.iter().all(|head| head.1));
            assert!(delete.ended_version.is_none() || self.purged_tables.is_some());
            assert!(delete.state != DeleteState::Erased || self.is_erased);
            assert!(
                delete.state != DeleteState::Erased
                    || Some(self.erased_on_node) >= delete.ended_version
            );
        }
        self.turns += 1;
        if self.turns % 20 == 19 {
            self.erased_on_node = self.table.deletes.version;
        }
        if let Some((list, is_purged)) = self.heads.get_mut(self.turns % 5) {
            *is_purged |= list.get(1).is_some_and(|it| it.state.is_irreversible());
            if list.version < self.table.deletes.version {
                *list = Arc::clone(&self.table.deletes);
            }
        } else if let Some(delete) = self.stored.get(1).filter(|_| self.turns % 10 == 4) {
            self.is_erased |= delete.state == DeleteState::Ended;
            if delete.awaits_tables() {
                self.purged_tables = Some(ArchivePurge { samples: [7; 4], files: 3 });
            }
        }
    }
}

impl World {
    fn new() -> Self {
        let mut state = State::default();
        let (placement, level) = (vec![vec![1]; 2], level::DELETES);
        state.execute(&MetaCommand::Bootstrap { cluster: [1; 16], placement, level });
        state.execute(&MetaCommand::Raise { level, nodes: vec![1] });
        state.execute(&MetaCommand::FoundArchive { location: ArchiveLocation::Node(1) });
        Self(Mutex::new(state))
    }

    async fn with_hidden_delete() -> (Self, Driver) {
        let (world, driver) = (Self::new(), Driver::default());
        world.request(&driver, add("a")).await.unwrap();
        assert_eq!(world.settle(&driver).await, DeleteState::Hidden);
        (world, driver)
    }

    fn call<T>(&self, effect: impl FnOnce(&mut State) -> T) -> Result<T, Failure> {
        let mut state = self.0.lock();
        state.crash_point()?;
        let result = effect(&mut state);
        state.crash_point().map(|()| result)
    }

    async fn request(&self, driver: &Driver, change: DeleteChange) -> Result<u64, Failure> {
        Ok(driver.change(self, &self.table(), &[change]).await?.1[0])
    }

    /// Runs for 80 seconds, longer than all steps take, and returns the state of delete 1.
    async fn settle(&self, driver: &Driver) -> DeleteState {
        for _ in 0..80 {
            let list = Arc::clone(&self.0.lock().table.deletes);
            if driver.has_work(&list, self.now_ms()) {
                driver.pass(self).await.ok();
            }
            self.0.lock().turn();
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        self.table().deletes.get(1).unwrap().state
    }
}

#[async_trait]
impl DeleteCluster for World {
    fn table(&self) -> Table {
        self.0.lock().table.clone()
    }

    fn now_ms(&self) -> i64 {
        self.0.lock().now_ms
    }

    async fn has_quorum(&self) -> bool {
        !self.0.lock().is_quorum_lost
    }

    async fn propose(&self, command: MetaCommand) -> Result<bool, Failure> {
        self.call(|state| change(&mut state.table, command) == MetaReply::Changed)
    }

    async fn survey(&self, _: &Table) -> Survey {
        let mut survey = Survey::default();
        let heads = self.call(|state| state.heads.to_vec()).unwrap_or_default();
        for (partition, (list, is_purged)) in (0..).zip(heads) {
            let purged =
                Vec::from_iter(is_purged.then_some(PurgedDelete { id: 1, series: 1, samples: 5 }));
            survey
                .partitions
                .insert(partition, PartitionDeletes { partition, version: list.version, purged });
            survey.newer = std::cmp::max_by_key(survey.newer, list, |it| it.version);
        }
        survey
    }

    async fn erased_versions(&self, _: &Table) -> Vec<(u64, Option<u64>)> {
        vec![(1, self.call(|it| (!it.is_node_down).then_some(it.erased_on_node)).ok().flatten())]
    }

    async fn publish(&self, table: &Table) -> Result<Arc<DeleteList>, Failure> {
        self.call(|state| {
            if state.is_store_down {
                return Err(unavailable("the store is down"));
            }
            if state.stored.version < table.deletes.version {
                state.stored = Arc::clone(&table.deletes);
            }
            Ok(Arc::clone(&state.stored))
        })?
    }

    async fn purged_tables(&self, _: &Table, _: u64) -> Result<Option<ArchivePurge>, Failure> {
        self.call(|state| state.purged_tables.clone())
    }

    async fn erase(&self, _: &Table, _: u64) -> Result<bool, Failure> {
        self.call(|state| state.is_erased)
    }
}

fn add(job: &str) -> DeleteChange {
    let delete =
        Delete::new(TenantId::anonymous(), vec![vec![Matcher::equal("job", job)]], TimeRange::ALL);
    DeleteChange::Add(Arc::new(Delete { purge_at_ms: GRACE_MS, ..delete }))
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_point_only_delays_a_delete() {
    let table = World::new().table();
    for lifetime in 1.. {
        let state = State {
            table: table.clone(),
            now_ms: GRACE_MS,
            lifetime: Some(lifetime),
            ..State::default()
        };
        let (world, first, second) =
            (World(Mutex::new(state)), Driver::default(), Driver::default());
        let mut is_acknowledged = world.request(&first, add("a")).await.is_ok();
        if is_acknowledged {
            world.settle(&first).await;
        }
        let has_crashed = world.0.lock().lifetime.take() == Some(0);
        while !is_acknowledged {
            world.0.lock().turn();
            is_acknowledged = world.request(&second, add("a")).await.is_ok();
        }
        assert_eq!(world.settle(&second).await, DeleteState::Erased, "crash point {lifetime}");
        let state = world.0.lock();
        let (list, delete) = (&state.table.deletes, &state.stored.deletes[0]);
        assert_eq!((list.version, delete.heads.samples, delete.archive.files), (5, 10, 3));
        assert!(state.stored == *list && state.heads.iter().all(|head| head.0 == *list));
        assert!(!second.has_work(list, i64::MAX));
        if !has_crashed {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn of_an_undo_and_a_purge_that_race_only_the_first_takes_effect() {
    let (undo, purge) = (DeleteChange::Undo(1), DeleteChange::Purge(1));
    let orders =
        [(undo.clone(), purge.clone(), DeleteState::Undone), (purge, undo, DeleteState::Erased)];
    for (first, second, expected) in orders {
        let (world, driver) = World::with_hidden_delete().await;
        let seen = world.table();
        world.request(&driver, first).await.unwrap();
        let raced = driver.change(&world, &seen, std::slice::from_ref(&second)).await;
        assert_eq!(raced.unwrap_err().id, "err-varve-delete-unavailable");
        assert_eq!(world.request(&driver, second).await.unwrap_err().id, "err-varve-delete-state");
        world.0.lock().now_ms = GRACE_MS;
        assert_eq!(world.settle(&driver).await, expected);
        assert_eq!(world.0.lock().heads[0].1, expected == DeleteState::Erased);
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_store_a_delete_stays_hidden_is_overdue_and_can_be_undone() {
    let (world, driver) = World::with_hidden_delete().await;
    world.call(|it| (it.is_store_down, it.now_ms) = (true, GRACE_MS + 9_000)).unwrap();
    assert_eq!(world.settle(&driver).await, DeleteState::Hidden);
    let metrics = DeleteMetrics::default();
    metrics.set(&world.table().deletes.deletes, world.now_ms(), Duration::ZERO);
    assert_eq!(metrics.overdue_s.get(), 9);

    world.request(&driver, DeleteChange::Undo(1)).await.unwrap();
    assert_eq!((world.settle(&driver).await, driver.confirmed()), (DeleteState::Undone, 1));
    world.0.lock().is_store_down = false;
    assert_eq!((world.settle(&driver).await, driver.confirmed()), (DeleteState::Undone, 2));
}

#[tokio::test(start_paused = true)]
async fn a_split_and_a_move_hold_the_purge() {
    let split = |nodes| MetaCommand::Split { partition: PartitionId(0), nodes };
    let moving = |url| MetaCommand::MoveArchive { url };
    for (begin, cancel) in
        [(split(vec![1]), split(Vec::new())), (moving(Some("/a".to_owned())), moving(None))]
    {
        let (world, driver) = World::with_hidden_delete().await;
        assert!(world.0.lock().execute(&begin));
        world.0.lock().now_ms = GRACE_MS;
        assert_eq!(world.settle(&driver).await, DeleteState::Purging);
        assert!(driver.pass(&world).await.unwrap()[&1].contains("is being"));
        assert!(world.0.lock().execute(&cancel));
        assert_eq!(world.settle(&driver).await, DeleteState::Erased);
    }
}

#[tokio::test(start_paused = true)]
async fn the_erasure_waits_for_a_node_that_is_down_and_names_it() {
    let (world, driver) = World::with_hidden_delete().await;
    world.0.lock().execute(&MetaCommand::Locate {
        node: 1,
        address: "a:9095".to_owned(),
        zone: String::new(),
    });
    world.call(|it| (it.is_node_down, it.now_ms) = (true, GRACE_MS)).unwrap();
    assert_eq!(world.settle(&driver).await, DeleteState::Ended);
    assert!(
        driver.pass(&world).await.unwrap()[&1].starts_with("node 1 at a:9095 does not respond")
    );
}

#[test]
fn a_move_and_a_change_of_the_list_invalidate_each_other() {
    let (mut state, mut list) = (World::new().0.into_inner(), DeleteList::default());
    list.apply(&add("a"), 0).unwrap();
    let set = |basis| MetaCommand::SetDeletes { basis, list: Arc::new(list.clone()) };
    let before = state.table.delete_basis();
    state.execute(&MetaCommand::MoveArchive { url: Some("/a".to_owned()) });
    let during = state.table.delete_basis();
    assert!(!state.execute(&set(before)) && state.execute(&set(during)));
    assert!(!state.execute(&MetaCommand::SwitchArchive { version: during.archive_version }));
}

#[tokio::test(start_paused = true)]
async fn a_table_that_has_gone_back_adopts_the_newest_copy_before_any_change() {
    let losses: [fn(&mut State); 2] =
        [|it| it.stored = Arc::default(), |it| it.heads = Default::default()];
    for lose_a_copy in losses {
        let (world, driver) = World::with_hidden_delete().await;
        let outdated = world.table();
        world.request(&driver, DeleteChange::Undo(1)).await.unwrap();
        world.settle(&driver).await;
        world.call(|it| (it.table, it.now_ms) = (outdated, GRACE_MS)).unwrap();
        world.call(lose_a_copy).unwrap();
        let driver = Driver::default();
        assert!(world.request(&driver, DeleteChange::Purge(1)).await.is_err());
        assert_eq!(world.settle(&driver).await, DeleteState::Undone);
        assert_eq!(world.request(&driver, add("b")).await, Ok(2));
    }
}

#[tokio::test(start_paused = true)]
async fn neither_an_outage_nor_a_jump_of_the_clock_takes_the_last_hour_for_an_undo() {
    let outages: [fn(&mut State); 2] =
        [|it| it.is_store_down = true, |it| it.is_quorum_lost = true];
    for outage in outages {
        let (world, driver) = (World::new(), Driver::default());
        world.0.lock().now_ms = GRACE_MS - 86_400_000;
        world.request(&driver, add("a")).await.unwrap();
        world.settle(&driver).await;
        assert!(!driver.has_work(&world.table().deletes, GRACE_MS - 3_600_001));
        assert!(driver.has_work(&world.table().deletes, GRACE_MS - 3_600_000));

        world.0.lock().now_ms = GRACE_MS;
        assert!(driver.pass(&world).await.unwrap()[&1].contains("for 3600s"));
        tokio::time::advance(Duration::from_hours(2)).await;
        assert!(driver.pass(&world).await.unwrap()[&1].contains("for 3600s"));
        world.call(outage).unwrap();
        assert_eq!(world.settle(&driver).await, DeleteState::Hidden);
        world.call(|it| (it.is_store_down, it.is_quorum_lost) = (false, false)).unwrap();
        for _ in 0..3_600 / 80 {
            assert_eq!(world.settle(&driver).await, DeleteState::Hidden);
        }
        assert_eq!(world.settle(&driver).await, DeleteState::Erased);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missed_delete_is_held_unless_all_partitions_have_rejected_its_range() {
    for (outdated, expected) in [(0, DeleteState::Erased), (1, DeleteState::Hidden)] {
        let (world, _) = World::with_hidden_delete().await;
        world.call(|it| (it.table.deletes, it.now_ms) = (Arc::default(), 1 << 42)).unwrap();
        world.0.lock().heads[..outdated].fill((Arc::default(), false));
        let driver = Driver::default();
        assert!(driver.pass(&world).await.is_err());
        assert_eq!(world.settle(&driver).await, expected);
        assert_eq!(held_problem(&world.table().deletes).is_some(), outdated > 0);
        world.request(&driver, DeleteChange::Purge(1)).await.unwrap();
        assert_eq!(world.settle(&driver).await, DeleteState::Erased);
    }
}

/// A new leader may have completed the split, with a new partition that lacks the list.
#[tokio::test(start_paused = true)]
async fn a_deposed_leader_confirms_no_delete_or_undo_during_a_split() {
    for change in [add("b"), DeleteChange::Undo(1)] {
        let (world, driver) = World::with_hidden_delete().await;
        let split = MetaCommand::Split { partition: PartitionId(0), nodes: vec![1] };
        assert!(world.0.lock().execute(&split));
        world.request(&driver, change).await.unwrap();
        world.0.lock().is_quorum_lost = true;
        world.settle(&driver).await;
        assert_eq!(driver.confirmed(), 1);
        world.0.lock().is_quorum_lost = false;
        world.settle(&driver).await;
        assert_eq!(driver.confirmed(), 2);
    }
}
