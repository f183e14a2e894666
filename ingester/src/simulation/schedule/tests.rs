//! What holds of every schedule.

use std::collections::HashSet;

use rand::SeedableRng;

use super::*;
use crate::meta::clock::is_wrong;

const LENGTH: Duration = Duration::from_secs(60);

fn drawn(seed: u64) -> (Shape, Vec<Event>) {
    let mut dice = SmallRng::seed_from_u64(seed);
    let shape = Shape::draw(seed, &mut dice);
    (shape, draw(&mut dice, shape, LENGTH))
}

#[test]
fn no_two_faults_concern_one_node_at_a_time() {
    for (_, events) in (0..300).map(drawn) {
        for (at, event) in events.iter().enumerate() {
            assert!(event.begins < event.ends && event.ends < LENGTH);
            let Fault::Kill(node) = event.fault else { continue };
            let concerned = |later: &&Event| later.fault.concerned(&[node]).contains(&node);
            let next = events[at + 1..].iter().find(concerned);
            assert!(next.is_none_or(|next| next.begins >= event.ends), "{events:?}");
        }
    }
}

#[test]
fn a_cluster_is_left_with_a_copy_of_everything_and_nodes_for_it() {
    let mut kinds = HashSet::new();
    for (shape, events) in (0..300).map(drawn) {
        let count =
            |is_it: fn(&Fault) -> bool| events.iter().filter(|event| is_it(&event.fault)).count();
        let lost = count(|fault| matches!(fault, Fault::Lose(..)));
        let emptied = count(|fault| matches!(fault, Fault::Empty(_)));
        let drained = count(|fault| matches!(fault, Fault::Drain(..)));
        assert!(lost + emptied <= usize::from(shape.replication > 1), "{events:?}");
        assert!(lost + drained <= shape.spare(), "{shape:?} {events:?}");
        assert!(count(|fault| matches!(fault, Fault::Split(..))) <= SPLITS_MAX);
        let joins = count(|fault| matches!(fault, Fault::Join(_)));
        assert_eq!(joins, shape.nodes - shape.founders);
        kinds.extend(events.iter().map(|event| discriminant(&event.fault)));
    }
    assert_eq!(kinds.len(), KINDS.len() - 1, "two consist of others, and nodes join");
}

#[test]
fn a_few_clocks_are_too_wrong_to_lead_by_and_more_are_slightly_wrong() {
    let mut dice = SmallRng::seed_from_u64(1);
    let skews_s = (0..1_000).map(|_| draw_skew_s(&mut dice));
    let (far, near): (Vec<i64>, Vec<i64>) =
        skews_s.partition(|off_by_s| is_wrong(off_by_s * 1_000));
    assert!(far.len() > 100 && near.len() > 2 * far.len(), "{far:?}");
}

/// Seconds at which each node of `events` goes and comes back.
fn absences(events: &[Event]) -> Vec<(u64, u64)> {
    events.iter().map(|event| (event.begins.as_secs(), event.ends.as_secs())).collect()
}

#[test]
fn a_node_is_back_for_a_while_before_the_next_one_is_restarted() {
    let time = Duration::from_secs(10)..Duration::from_secs(22);
    let events = restart(&[0, 2, 3], time);
    assert_eq!(absences(&events), [(10, 12), (14, 16), (18, 20)]);
    assert_eq!(events[1].fault, Fault::Stop(2));
}

#[test]
fn nodes_that_go_one_by_one_are_all_away_for_a_moment() {
    let time = Duration::from_secs(100)..Duration::from_secs(300);
    let mut orders = HashSet::new();
    for seed in 0..20 {
        let mut dice = SmallRng::seed_from_u64(seed);
        let mut events = swizzle(&[0, 1, 2], time.clone(), &mut dice);
        assert!(events.len() <= 3);
        for (goes, comes) in absences(&events) {
            assert!((100..200).contains(&goes) && (200..300).contains(&comes));
        }
        events.sort_by_key(|event| event.ends);
        orders.insert(absences(&events).is_sorted());
    }
    assert_eq!(orders.len(), 2, "they come back in the same order, or in another one");
}

#[test]
fn faults_strike_during_idle_periods_and_at_their_end() {
    let (mut during, mut at_end) = (0, 0);
    for (_, events) in (0..300).map(drawn) {
        for idle in events.iter().filter(|event| event.fault == Fault::Idle) {
            let quiet = idle.begins + QUIESCENCE..idle.ends;
            during += events.iter().filter(|event| quiet.contains(&event.begins)).count();
            at_end += events.iter().filter(|event| event.begins == idle.ends).count();
        }
    }
    assert!(during > 50 && at_end > 20, "{during} {at_end}");
}
