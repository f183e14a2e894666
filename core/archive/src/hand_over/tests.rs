//! Whatever happens in whatever order, each acknowledged sample is in every answer once, to the bit.
//!
//! A small [`World`] takes random steps: writes up to 300 hours late, closes, shipments, merges, receipts, splits by
//! slots and keys, logs that are cut; folders that are old, leaders and compactors that are behind. Queries of one metric or all
//! begin at every moment, and other things happen while they last. When it settles, the archive has all that it should have,
//! and the partitions no more than they need.
//! Half of the orders also have imports, recovery copies, backups, and restores after the loss of all nodes. Others have deletes.
//!
//! `PROPTEST_CASES=100000` tries more orders, another `PROPTEST_RNG_SEED` other ones.

mod deletes;
mod examples;
mod imports;
mod partition;
mod query;
mod recovery;
mod store;
mod world;

use std::collections::BTreeSet;

use model::{Day, TenantId};
use proptest::collection::vec;
use proptest::prelude::{any, prop_assert_eq, proptest};
use world::World;

/// The steps of an order: a week or two.
const STEPS: usize = 400;
/// Within so many orders a planted bug has to be found. Most show in one of ten, the rarest in one of several hundred.
const ORDERS_MAX: u64 = 1_000;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const LATE_MS: i64 = 12 * HOUR_MS;

/// What could be done wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// After a split a leader says that its shipment has all positions which the partition once had.
    SlotsAfterKeep,
    /// A shipment counts for its slots in all key ranges.
    CoverageBySlots,
    /// A query skips a partition that serves reads, but takes no writes yet.
    PrunedByWriteOwnership,
    /// A partition closes windows that its copy goes on with.
    CloseDuringSplit,
    /// A partition takes an object in the inbox for a receipt.
    DropBeforeDone,
    /// A day leaves with the latecomers that the archive has not got.
    LatecomersLeaveWithTheirDay,
    /// A day's first window leaves with that day, although its first instant is of the day before.
    MidnightLeavesEarly,
    /// A node on an old copy of its folder goes on with its generation, so receipts count for entries that come since.
    OldFolder,
    /// Queries of archived days ask no partition.
    ArchiveAlone,
    /// A querier looks at the archive before all partitions have answered.
    ArchiveBeforePartitions,
    /// A partition says that it has everything of the newest day that has left.
    CompleteForADayThatLeft,
    /// The merge of an imported day does not raise the reach.
    ImportWithoutReach,
    /// A partition says that it has everything of days that have not left, although some were imported.
    CompleteBeforeReach,
    /// A merge replaces all files that have its day, with the other days of a joined month.
    JoinedMonthReplaced,
    /// A restored cluster begins with the generations of the lost one.
    GenerationUsedAgain,
    /// A backup has tables with merges whose records it lacks.
    BackupWithTablesAhead,
    /// Shipments of part of the region count for a copy from before the split.
    CopyDeletedAfterSplit,
    /// A log that has gone back continues after the last entry that was copied before.
    CopiesContinueOnOldFolder,
    /// A merge takes a deleted sample from an input that is older than the purge.
    DeletedSampleMergedBack,
    /// A merge applies a delete to an input that is newer than its end.
    RewrittenSampleDeleted,
    /// A querier uses its cached catalog although a partition has the receipt of a later merge.
    CatalogBehindReceipt,
    /// A querier uses its cached catalog although a partition has a later list of deletes.
    CatalogBehindDeletes,
}

/// Numbers that follow from one.
#[derive(Debug)]
struct Dice(u64);

impl Dice {
    fn below(&mut self, count: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % count.max(1)
    }

    fn index(&mut self, count: usize) -> usize {
        usize::try_from(self.below(count as u64)).unwrap_or_default()
    }

    fn signed(&mut self, count: i64) -> i64 {
        self.below(count.unsigned_abs()).cast_signed()
    }
}

/// One step of an order.
fn step(world: &mut World, word: u64) {
    let dice = &mut Dice(word);
    let tenant = TenantId::new(if dice.below(2) == 0 { "a" } else { "b" }).unwrap();
    match dice.below(100) {
        0..=39 => world.write(dice),
        40..=44 => world.look(),
        45..=52 => world.close(dice),
        53..=62 => world.ship(dice),
        63..=66 => world.store.begin(None),
        67..=74 => world.store.commit(&tenant, false),
        75 => world.store.commit(&tenant, true),
        76..=80 => world.finish(),
        81..=88 => world.receive(dice),
        89..=93 => world.split(dice),
        94..=95 => world.cut(dice),
        96 => world.store.clean(),
        97 => world.store.damage(dice),
        98 => {
            let next = world.store.archived();
            world.store.bad.insert((tenant, Day(next.0.saturating_add(1))));
        }
        _ => {
            world.store.bad.clear();
            let again = world.store.set_aside().first().map(|(_, day)| *day);
            world.store.begin(again);
        }
    }
    world.purge_heads();
    world.query_any(dice);
}

/// What else may happen after a step.
fn transfer_step(world: &mut World, word: u64) {
    let dice = &mut Dice(!word);
    match dice.below(400) {
        0..=3 => world.import(dice),
        4..=7 => world.store.join_month(dice),
        8..=27 => world.copy_samples(dice),
        28..=47 => world.delete_copies(),
        48..=53 => world.back_up(),
        54..=55 => world.restore(dice),
        _ => {}
    }
    world.end_commands();
}

/// Takes all steps, and looks at everything at the end.
fn run(words: &[u64], has_transfers: bool, bug: Option<Bug>) -> Result<World, String> {
    run_with(words, has_transfers, bug, |_, _| {})
}

/// The same, with `more` after each step.
fn run_with(
    words: &[u64],
    has_transfers: bool,
    bug: Option<Bug>,
    more: fn(&mut World, u64),
) -> Result<World, String> {
    let mut world = World::new(bug);
    for (at, word) in words.iter().enumerate() {
        step(&mut world, *word);
        if has_transfers {
            transfer_step(&mut world, *word);
        }
        more(&mut world, *word);
        if let Some(wrong) = world.wrong.take() {
            return Err(format!("step {at}: {wrong}"));
        }
    }
    world.query_all(&mut Dice(0));
    if (bug.is_none() || has_transfers) && world.wrong.is_none() {
        world.settle();
        world.query_all(&mut Dice(0));
        world.check_settled();
    }
    world.wrong.take().map_or(Ok(world), Err)
}

fn order(seed: u64) -> Vec<u64> {
    let mut dice = Dice(seed);
    (0..STEPS).map(|_| dice.below(u64::MAX)).collect()
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn every_answer_has_each_sample_once(words in vec(any::<u64>(), 0..2 * STEPS), has_transfers in any::<bool>()) {
        prop_assert_eq!(run(&words, has_transfers, None).err(), None);
    }
}

#[test]
#[ignore = "slow"]
fn planted_bugs_are_found() {
    for bug in [
        Bug::SlotsAfterKeep,
        Bug::CoverageBySlots,
        Bug::PrunedByWriteOwnership,
        Bug::CloseDuringSplit,
        Bug::DropBeforeDone,
        Bug::LatecomersLeaveWithTheirDay,
        Bug::MidnightLeavesEarly,
        Bug::OldFolder,
        Bug::ArchiveAlone,
        Bug::CompleteForADayThatLeft,
    ] {
        let is_found = (0..ORDERS_MAX).any(|seed| run(&order(seed), false, Some(bug)).is_err());
        assert!(is_found, "{bug:?} is not found in {ORDERS_MAX} orders");
    }
}

/// In other orders a query rarely lasts from before a day's merge until that day leaves.
#[test]
fn stalled_queries_miss_nothing_unless_they_read_the_archive_first() {
    let error = |seed, bug| run_with(&order(seed), false, bug, World::stall_query).err();
    for seed in 0..20 {
        assert_eq!(error(seed, None), None, "order {seed}");
    }
    let bug = Bug::ArchiveBeforePartitions;
    assert!((0..20).any(|seed| error(seed, Some(bug)).is_some()), "{bug:?} is not found");
}

#[test]
fn planted_bugs_of_imports_and_restores_are_found() {
    for bug in [
        Bug::ImportWithoutReach,
        Bug::CompleteBeforeReach,
        Bug::JoinedMonthReplaced,
        Bug::GenerationUsedAgain,
        Bug::BackupWithTablesAhead,
        Bug::CopyDeletedAfterSplit,
        Bug::CopiesContinueOnOldFolder,
    ] {
        let seed = (0..ORDERS_MAX).find(|seed| run(&order(*seed), true, Some(bug)).is_err());
        let seed = seed.unwrap_or_else(|| panic!("{bug:?} is not found in {ORDERS_MAX} orders"));
        assert_eq!(run(&order(seed), true, None).err(), None, "the same order without {bug:?}");
    }
}

#[test]
fn deleted_samples_never_return_and_planted_bugs_of_deletes_are_found() {
    let error = |seed: u64, bug| {
        run_with(&order(seed), seed.is_multiple_of(2), bug, World::delete_step).err()
    };
    for seed in 0..40 {
        assert_eq!(error(seed, None), None, "order {seed}");
    }
    for bug in [Bug::DeletedSampleMergedBack, Bug::RewrittenSampleDeleted] {
        assert!((0..40).any(|seed| error(seed, Some(bug)).is_some()), "{bug:?} is not found");
    }
}

#[test]
fn stale_catalogs_change_no_answer_unless_they_are_behind_a_partition() {
    let run_cached = |seed: u64, bug| {
        let more: fn(&mut World, u64) = match seed % 4 {
            0 | 1 => |world, _| world.cache_catalog(),
            _ => |world, word| {
                world.delete_step(word);
                world.cache_catalog();
            },
        };
        run_with(&order(seed), seed.is_multiple_of(2), bug, more)
    };
    let mut events = BTreeSet::new();
    for seed in 0..40 {
        let world = run_cached(seed, None).unwrap_or_else(|wrong| panic!("order {seed}: {wrong}"));
        events.extend(world.events);
    }
    assert!(events.contains("a stale catalog is read"));
    for bug in [Bug::CatalogBehindReceipt, Bug::CatalogBehindDeletes] {
        let is_found = (0..ORDERS_MAX).any(|seed| run_cached(seed, Some(bug)).is_err());
        assert!(is_found, "{bug:?} is not found in {ORDERS_MAX} orders");
    }
}

#[test]
fn orders_lead_everywhere() {
    let worlds: Vec<World> =
        (0..100).map(|seed| run(&order(seed), seed % 2 == 0, None).unwrap()).collect();
    let merges = || worlds.iter().flat_map(|world| world.store.finished.iter());
    let events: BTreeSet<&str> = worlds.iter().flat_map(|world| world.events.clone()).collect();
    let expected = [
        "a merge ends during a query",
        "a node notices that its folder is old",
        "a backup is restored",
        "a partition is not asked",
        "an import or a restore ends",
        "partitions answer alone",
        "shipments cover a copy",
        "the store is restored",
        "the archive is read, too",
    ];
    assert_eq!(events, BTreeSet::from(expected));
    for (what, is_there) in [
        ("a day is merged again", merges().any(|merge| merge.merged.day() < merge.archived)),
        (
            "a merge is given up",
            merges().any(|merge| {
                merge.merged.received().is_empty()
                    && merge.reach_ms == i64::MIN
                    && merge.merged.day() != Day::NONE
            }),
        ),
        ("a tenant's day is set aside", merges().any(|merge| !merge.set_aside.is_empty())),
        ("a partition is split twice", worlds.iter().any(|world| world.partitions.len() > 3)),
    ] {
        assert!(is_there, "in no order {what}");
    }
}
