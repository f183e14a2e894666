//! Fixed recoveries, in a cluster without other clients. `VARVE_SIMULATE_SEEDS` runs each with more seeds.

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::*;
use crate::planted::{Bug, plant};
use crate::simulation::number;
use crate::simulation::shape::Shape;

const CUT_OFF: RecoveryPlan = RecoveryPlan {
    fate: Fate::CutOff(Return::AfterResumption),
    survivor_lags: true,
    survivor_restarts: false,
};

/// Plays `plan`, and checks with `has_happened` that the outage was the intended one.
fn failures(seed: u64, plan: RecoveryPlan, has_happened: fn(&Outage) -> bool) -> Vec<String> {
    let mut world = World::new(seed, Shape::RECOVERABLE, SmallRng::seed_from_u64(seed));
    world.form().unwrap();
    let outcome = world.recover(plan, Vec::new()).and_then(|outage| {
        world.until("agree", World::agrees)?;
        world.audit();
        let acks = stranded_acks(&outage);
        assert!(
            has_happened(&outage),
            "seed {seed}: {} excused, {acks} by lost nodes",
            outage.excused
        );
        Ok(())
    });
    world.failures(outcome)
}

fn assert_holds(plan: RecoveryPlan, has_happened: fn(&Outage) -> bool) {
    for seed in 1..=number("SEEDS").unwrap_or(1) {
        assert_eq!(failures(seed, plan, has_happened), [""; 0], "seed {seed}");
    }
}

fn stranded_acks(outage: &Outage) -> usize {
    outage.stranded.iter().map(|stream| stream.acks).sum()
}

/// Whether each lost node was left with a write that it did not acknowledge.
fn has_refused_writes(outage: &Outage) -> bool {
    outage.stranded.iter().all(|stream| stream.pending.is_some())
}

#[test]
#[ignore = "slow"]
fn dead_nodes_cost_only_the_write_that_a_restarting_survivor_lacks() {
    let plan = RecoveryPlan { fate: Fate::Dead, survivor_lags: true, survivor_restarts: true };
    assert_holds(plan, |outage| outage.excused == 1);
}

#[test]
#[ignore = "slow"]
fn removed_nodes_that_restart_with_their_disks_acknowledge_nothing() {
    let fate = Fate::Restarted(Return::AfterResumption);
    let plan = RecoveryPlan { fate, survivor_lags: false, survivor_restarts: false };
    assert_holds(plan, |outage| {
        has_refused_writes(outage) && stranded_acks(outage) == 0 && outage.excused == 0
    });
}

#[test]
#[ignore = "slow"]
fn cut_off_nodes_acknowledge_writes_only_before_the_resumption() {
    assert_holds(CUT_OFF, |outage| has_refused_writes(outage) && stranded_acks(outage) > 0);
}

#[test]
#[ignore = "slow"]
fn nodes_that_reconnect_during_the_fence_do_not_disturb_the_recovery() {
    let plan = RecoveryPlan { fate: Fate::CutOff(Return::DuringFence), ..CUT_OFF };
    assert_holds(plan, |outage| has_refused_writes(outage) && outage.excused > 0);
}

#[test]
#[ignore = "slow"]
fn the_planted_bug_of_acknowledging_without_a_lease_is_found() {
    plant(Some(Bug::AckWithoutMembership));
    let found = failures(1, CUT_OFF, |_| true);
    assert!(found.iter().any(|failure| failure.starts_with("a read lacks")), "{found:?}");
}
