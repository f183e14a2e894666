//! Fixed changes of the retention, in a cluster without clients. `VARVE_SIMULATE_SEEDS` runs each with more seeds.

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::*;
use crate::planted::{Bug, plant};
use crate::simulation::number;
use crate::simulation::shape::Shape;

const SHORT_DAYS: i64 = 10;
/// The time for a round with silent nodes, and for the deletion that may follow it.
const REACTION: Duration = Duration::from_secs(3);
/// With one replica, a node that is cut off can still commit a deletion.
const UNREPLICATED: Shape = Shape { replication: 1, ..Shape::SMALLEST };

type Case = fn(&mut World<'_>) -> turmoil::Result;

fn failures(seed: u64, shape: Shape, case: Case) -> Vec<String> {
    let mut world = World::new(seed, shape, SmallRng::seed_from_u64(seed));
    world.model_retention();
    world.form().unwrap();
    world.backfill(FIRST_DAYS).unwrap();
    let outcome = case(&mut world);
    world.failures(outcome)
}

fn assert_holds(shape: Shape, case: Case) {
    for seed in 1..=number("SEEDS").unwrap_or(1) {
        assert_eq!(failures(seed, shape, case), [""; 0], "seed {seed}");
    }
}

fn play(world: &mut World<'_>, events: &[RetentionEvent]) -> turmoil::Result {
    for event in events {
        world.change_retention(*event);
    }
    Ok(world.pass(REACTION)?)
}

fn shorten_on_a_cut_off_leader(world: &mut World<'_>) -> turmoil::Result {
    world.await_balance()?;
    let leader = world.leader(None).ok_or("there is no leader")?;
    let cuts: Vec<Fault> = world.peers_of(leader).map(|other| Fault::Cut(leader, other)).collect();
    cuts.iter().for_each(|cut| world.begin(*cut));
    play(world, &[RetentionEvent::SetOne(leader, SHORT_DAYS)])?;
    play(world, &[RetentionEvent::HalfDelay; 2])?;
    world.pass(REACTION)?;
    cuts.iter().for_each(|cut| world.end(*cut));
    play(world, &[RetentionEvent::HalfDelay; 2])?;
    world.await_retention(FIRST_DAYS, None)?;
    world.audit_daily(FIRST_DAYS, FIRST_DAYS)
}

#[test]
#[ignore = "slow"]
fn a_shorter_retention_takes_effect_when_it_is_due_despite_a_restart() {
    assert_holds(Shape::SMALLEST, |world| {
        world.change_retention(RetentionEvent::SetAll(SHORT_DAYS));
        world.await_retention(FIRST_DAYS, Some(SHORT_DAYS))?;
        world.begin(Fault::KillAll);
        world.skip_ms(HALF_DELAY_MS);
        world.end(Fault::KillAll);
        world.pass(REACTION)?;
        world.await_retention(FIRST_DAYS, Some(SHORT_DAYS))?;
        world.audit_daily(FIRST_DAYS, FIRST_DAYS)?;
        world.skip_ms(HALF_DELAY_MS);
        world.await_expiry(SHORT_DAYS)
    });
}

#[test]
#[ignore = "slow"]
fn a_reverted_retention_deletes_nothing_and_waits_again_when_it_is_repeated() {
    assert_holds(Shape::SMALLEST, |world| {
        world.change_retention(RetentionEvent::SetAll(SHORT_DAYS));
        world.await_retention(FIRST_DAYS, Some(SHORT_DAYS))?;
        // This node misses the cancellation, and returns with a change that is overdue.
        let absent = world.dice.random_range(0..world.shape.nodes);
        world.kill(absent);
        world.change_retention(RetentionEvent::SetAll(FIRST_DAYS));
        world.await_retention(FIRST_DAYS, None)?;
        play(world, &[RetentionEvent::HalfDelay; 2])?;
        play(world, &[RetentionEvent::SetAll(SHORT_DAYS)])?;
        world.wake(absent);
        world.pass(REACTION)?;
        world.await_retention(FIRST_DAYS, Some(SHORT_DAYS))?;
        world.audit_daily(FIRST_DAYS, FIRST_DAYS)
    });
}

#[test]
#[ignore = "slow"]
fn a_longer_retention_of_one_node_applies_at_once_and_outlasts_its_absence() {
    assert_holds(Shape::SMALLEST, |world| {
        world.until("cut its partition", |it| it.shortest_cut_days() == Some(FIRST_DAYS))?;
        let node = world.dice.random_range(0..world.shape.nodes);
        world.change_retention(RetentionEvent::SetOne(node, LONG_DAYS));
        world.await_retention(LONG_DAYS, None)?;
        world.backfill(LONG_DAYS)?;
        world.kill(node);
        play(world, &[RetentionEvent::HalfDelay])?;
        world.await_retention(LONG_DAYS, Some(FIRST_DAYS))?;
        world.wake(node);
        world.await_retention(LONG_DAYS, None)?;
        play(world, &[RetentionEvent::HalfDelay; 2])?;
        world.audit_daily(LONG_DAYS, LONG_DAYS)
    });
}

#[test]
#[ignore = "slow"]
fn a_minority_cannot_shorten_the_retention() {
    assert_holds(UNREPLICATED, shorten_on_a_cut_off_leader);
}

#[test]
#[ignore = "slow"]
fn the_planted_bug_of_a_round_without_a_majority_is_found() {
    plant(Some(Bug::RetentionByMinority));
    let found = failures(1, UNREPLICATED, shorten_on_a_cut_off_leader);
    assert_eq!(
        found.first().map(String::as_str),
        Some("a replica keeps 10 days, but 15 are protected")
    );
}

#[test]
fn the_model_protects_samples_until_two_nodes_have_waited_for_a_day() {
    let mut model = RetentionModel::new();
    // Half of the delay passes after each row.
    for (settings_days, protected_days) in [
        ([5_i64, 15, 15], 15_i64),
        ([5, 10, 15], 15),
        ([5, 10, 15], 15),
        ([5, 15, 15], 15),
        ([5, 12, 15], 12),
        ([5, 5, 5], 10),
        ([20, 20, 20], 10),
    ] {
        model.observe(settings_days.map(|days| days * DAY_MS).to_vec(), 0);
        assert_eq!(model.protected_ms / DAY_MS, protected_days, "{settings_days:?}");
        model.skipped_ms += HALF_DELAY_MS;
    }
}
