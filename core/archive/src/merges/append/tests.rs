//! Every pair of steps races for one number.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::closed_days::{ClosedSpan, Closing};
use model::{Day, PartitionId, TenantId};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use proptest::prelude::*;

use super::*;
use crate::deletes::PurgeStep;
use crate::hand_over::{DayStep, ImportOutcome, ImportStep, Merged, PartitionLog, PurgedStep};
use crate::merges::{DayPlan, ImportInput, ImportedDayPlan};
use crate::store::ArchiveStore;

const KINDS: usize = 11;

/// One step of each kind, with values that depend on `seed`.
fn steps(seed: u8) -> [ArchiveStep; KINDS] {
    let day = Day(seed.into());
    let reach_ms = i64::from(seed) * 1_000;
    let tenant = TenantId::anonymous();
    let merges = [u64::from(seed); 8];
    let tables = BTreeMap::from([(tenant.clone(), merges)]);
    let log = PartitionLog { partition: PartitionId(1), generation: 1 };
    let span = ClosedSpan { from: Closing::NONE, to: Closing { entry: 1, before_ms: reach_ms } };
    let id = seed.to_string();
    let outcome =
        ImportOutcome { tenant: tenant.clone(), id, taken: 1, dropped: 0, expired: 0, error: None };
    let step = PurgeStep { list: 1, delete: seed.into(), before: day };
    [
        ArchiveStep::Day(DayStep {
            received: vec![(log, span)],
            recovered: vec![Path::from("copies/a.parquet")],
            reach_ms,
            has_key_ranges: seed.is_multiple_of(2),
            set_aside: [(tenant.clone(), day)].into(),
            tables: tables.clone(),
            ..DayStep::new(day)
        }),
        ArchiveStep::AbandonDay(day),
        ArchiveStep::Import(ImportStep { day, outcome, reach_ms, tables: tables.clone() }),
        ArchiveStep::Purge(PurgedStep {
            step,
            tenant,
            tables: Some(merges),
            is_whole_tenant: true,
        }),
        ArchiveStep::AbandonPurge(step),
        ArchiveStep::AnnounceGaps,
        ArchiveStep::CatchUp { archived: day, reach_ms },
        ArchiveStep::AcceptLoss(tables),
        ArchiveStep::BeginRestore { reach_ms },
        ArchiveStep::Transfer { owner: seed.to_string(), lineage: seed.into(), reach_ms },
        ArchiveStep::EndRestore,
    ]
}

/// The plan that a compactor begins before it works on `step`.
fn plan_of(step: &ArchiveStep, newest: &FinishedMerge) -> Option<MergePlan> {
    let number = newest.number + 1;
    let archived = newest.archived;
    match step {
        ArchiveStep::Day(DayStep { day, .. }) | ArchiveStep::AbandonDay(day) => {
            Some(MergePlan::Day(DayPlan::new(number, *day)))
        }
        ArchiveStep::Import(ImportStep { day, outcome, .. }) => {
            let input = ImportInput { tenant: outcome.tenant.clone(), id: outcome.id.clone() };
            Some(MergePlan::Import(ImportedDayPlan { number, day: *day, archived, input }))
        }
        ArchiveStep::Purge(PurgedStep { step, .. }) | ArchiveStep::AbandonPurge(step) => {
            Some(MergePlan::Purge { number, archived, step: *step })
        }
        _ => None,
    }
}

/// Returns `None` if the step has to wait for another one.
async fn take(merges: &Merges, newest: &FinishedMerge, step: &ArchiveStep) -> Option<AppendedStep> {
    if let Some(plan) = plan_of(step, newest)
        && merges.begin(plan.clone()).await.unwrap() != plan
    {
        return None;
    }
    match merges.append(Some(newest), step.clone()).await {
        Err(AppendError::UnderWay(_)) => None,
        appended => Some(appended.unwrap()),
    }
}

/// The merges of `objects`, for a process whose writes and reads take so many milliseconds.
fn process(objects: &Arc<InMemory>, [put_ms, get_ms]: [u64; 2]) -> Merges {
    let config = ThrottleConfig {
        wait_put_per_call: Duration::from_millis(put_ms),
        wait_get_per_call: Duration::from_millis(get_ms),
        ..ThrottleConfig::default()
    };
    let objects = ThrottledStore::new(Arc::clone(objects), config);
    Merges::new(ArchiveStore::new("memory:", Arc::new(objects)))
}

async fn race(before: &FinishedMerge, steps: [&ArchiveStep; 2], delays: [[u64; 2]; 2]) {
    let objects = Arc::new(InMemory::new());
    let processes = delays.map(|delays| process(&objects, delays));
    let racers = processes.iter().zip(steps).map(|(merges, step)| take(merges, before, step));
    let results = futures::future::join_all(racers).await;

    let merges = &processes[0];
    let [stored] = &merges.finished_after(before.number).await.unwrap()[..] else {
        panic!("exactly one of {steps:?} is stored");
    };
    assert!(results.iter().flatten().any(|it| it.is_ours), "{steps:?}");
    for (step, result) in steps.into_iter().zip(&results) {
        let is_ours = before.apply(step.clone()) == *stored;
        let expected = AppendedStep { merge: stored.clone(), is_ours };
        assert!(result.as_ref().is_none_or(|it| *it == expected), "{step:?}: {result:?}");
    }
    let plan = merges.open(stored.number).await.unwrap().unwrap();
    if plan.day() != stored.merged.day() {
        assert!(stored.is_restoring && stored.merged == Merged::NoDay, "{plan:?}: {stored:?}");
        assert!(steps.iter().any(|it| matches!(Ends::of(it), Ends::Any)), "{steps:?}");
    }

    let has_lost = |result: &Option<AppendedStep>| result.as_ref().is_none_or(|it| !it.is_ours);
    let Some(loser) = results.iter().position(has_lost) else { return };
    let repeated = take(merges, stored, steps[loser]).await.unwrap();
    assert!(repeated.is_ours, "{steps:?}");
    assert_keeps(before, stored);
    assert_keeps(stored, &repeated.merge);
}

fn assert_keeps(before: &FinishedMerge, after: &FinishedMerge) {
    assert_eq!(after.number, before.number + 1);
    assert!(after.archived >= before.archived && after.reach_ms >= before.reach_ms, "{after:?}");
    assert!(after.has_key_ranges || !before.has_key_ranges, "{after:?}");
    assert!(after.purge.is_some() || before.purge.is_none(), "{after:?}");
    assert!(after.owner.is_some() || before.owner.is_none(), "{after:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn of_two_steps_one_is_stored_and_the_other_knows_that_it_has_to_follow(
        history in prop::collection::vec((0..KINDS, any::<u8>()), 0..6),
        seeds in any::<[u8; 2]>(),
        delays in prop::array::uniform2(prop::array::uniform2(0..8_u64)),
    ) {
        let apply = |state: FinishedMerge, (kind, seed): (usize, u8)| state.apply(steps(seed)[kind].clone());
        let before = history.into_iter().fold(FinishedMerge::default(), apply);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        for first in &steps(seeds[0]) {
            for second in &steps(seeds[1]) {
                runtime.block_on(race(&before, [first, second], delays));
            }
        }
    }
}

#[test]
fn a_purge_changes_only_what_is_known_of_its_tenant() {
    let tenants = ["a", "b"].map(|name| TenantId::new(name).unwrap());
    let tables = tenants.clone().map(|tenant| (tenant, [1; 8])).into();
    let set_aside = tenants.clone().map(|tenant| (tenant, Day(1))).into();
    let day = ArchiveStep::Day(DayStep { tables, set_aside, ..DayStep::new(Day(1)) });
    let before = FinishedMerge::default().apply(day);
    let step = PurgeStep { list: 3, delete: 2, before: Day(31) };
    let [tenant, other] = tenants;
    let purged =
        PurgedStep { step, tenant: tenant.clone(), tables: Some([2; 8]), is_whole_tenant: true };

    let after = before.apply(ArchiveStep::Purge(purged));
    assert_eq!(after.tables, [(tenant, [2; 8]), (other.clone(), [1; 8])].into());
    assert_eq!(after.set_aside, [(other, Day(1))].into());
    assert_eq!(after.purge, Some(step));
    let failed = before.apply(ArchiveStep::AbandonPurge(step));
    assert_eq!(failed.purge, Some(PurgeStep { delete: 0, ..step }));
    assert_eq!(failed.set_aside, before.set_aside);
}
