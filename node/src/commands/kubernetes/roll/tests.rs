//! The decisions of a rollout.
//!
//! A pod is one letter, in upper case if it is current: available, just ready, unready, pending or terminating. `-` is missing.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

/// 2026-01-01T00:01:00Z.
const NOW_MS: i64 = 1_767_225_660_000;

fn set_json(replicas: usize) -> Value {
    json!({
        "metadata": {"name": "i", "generation": 2},
        "spec": {"replicas": replicas, "minReadySeconds": 30},
        "status": {"observedGeneration": 2, "updateRevision": "new"},
    })
}

fn pod(ordinal: usize, state: char) -> Pod {
    let ready = |status: &str, time: &str| {
        let time = format!("2026-01-01T00:00:{time}Z");
        json!({"conditions": [
            {"type": "PodScheduled", "status": "True", "lastTransitionTime": null},
            {"type": "Ready", "status": status, "lastTransitionTime": time},
        ]})
    };
    let status = match state.to_ascii_lowercase() {
        'a' | 't' => ready("True", "30"),
        'j' => ready("True", "31"),
        'u' => ready("False", "00"),
        _ => json!({"phase": "Pending"}),
    };
    let revision = if state.is_ascii_uppercase() { "new" } else { "old" };
    let metadata = json!({
        "name": format!("i-{ordinal}"),
        "labels": {"controller-revision-hash": revision},
        "deletionTimestamp": matches!(state, 't' | 'T').then_some("2026-01-01T00:05:00Z"),
    });
    serde_json::from_value(json!({"metadata": metadata, "status": status})).unwrap()
}

fn decide(set: Value, states: &str) -> String {
    let present = states.chars().enumerate().filter(|(_, state)| *state != '-');
    let pods: Vec<Pod> = present.map(|(ordinal, state)| pod(ordinal, state)).collect();
    match next_action(&serde_json::from_value(set).unwrap(), &pods, NOW_MS) {
        Action::Done => "done".to_owned(),
        Action::AwaitController => "controller".to_owned(),
        Action::AwaitPod { name, obstacle, .. } => format!("{obstacle:?} {name}"),
        Action::Delete(pod) => format!("delete {}", pod.metadata.name),
        Action::Evict(pod) => format!("evict {}", pod.metadata.name),
    }
}

/// The ordinal of the pod that is stopped next.
fn stopped(states: &[char]) -> Option<usize> {
    let action = decide(set_json(states.len()), &String::from_iter(states));
    let ordinal = action.strip_prefix("delete i-").or_else(|| action.strip_prefix("evict i-"))?;
    Some(ordinal.parse().unwrap())
}

fn states(letters: &str, replicas_min: usize) -> impl Strategy<Value = Vec<char>> + use<> {
    let letters: Vec<char> = letters.chars().collect();
    prop::collection::vec(prop::sample::select(letters), replicas_min..7)
}

#[test]
fn each_state_has_its_action() {
    for (replicas, states, expected) in [
        (3, "AAA", "done"),
        (3, "JAA", "done"),
        (3, "UAA", "NotReady i-0"),
        (3, "aaa", "evict i-2"),
        (3, "aaj", "evict i-2"),
        (3, "aat", "Terminating i-2"),
        (3, "aa-", "Missing i-2"),
        (3, "aaP", "NotReady i-2"),
        (3, "aaJ", "RecentlyReady i-2"),
        (3, "aaA", "evict i-1"),
        (3, "jaa", "RecentlyReady i-0"),
        (3, "uaa", "delete i-0"),
        (3, "paa", "delete i-0"),
        (3, "Uaa", "NotReady i-0"),
        (3, "UaJ", "NotReady i-0"),
        (3, "uaU", "delete i-0"),
        (3, "AAt", "Terminating i-2"),
        (3, "aaaut", "evict i-2"),
        (3, "AAAa", "done"),
        (4, "aaa", "Missing i-3"),
        (2, "aU", "delete i-0"),
        (2, "AU", "NotReady i-1"),
        (1, "a", "delete i-0"),
        (0, "aaa", "done"),
    ] {
        assert_eq!(decide(set_json(replicas), states), expected, "{states} of {replicas}");
    }
}

#[test]
fn the_status_counts_only_once_it_describes_the_latest_change() {
    for status in [json!({}), json!({"observedGeneration": 1, "updateRevision": "new"})] {
        for states in ["AAA", "uaa"] {
            let mut set = set_json(3);
            set["status"] = status.clone();
            assert_eq!(decide(set, states), "controller");
        }
    }
}

#[test]
fn the_first_ordinal_and_the_minimum_ready_time_come_from_the_set() {
    let mut set = set_json(3);
    set["spec"] = json!({"replicas": 3, "ordinals": {"start": 1}});
    assert_eq!(decide(set, "ujja"), "evict i-3");
}

#[test]
fn a_blocked_rollout_names_the_pod_and_the_way_out() {
    let progress = blocked("ns", "i-0", Obstacle::NotReady, &["i-2", "i-1"]);
    let Progress::Waiting { reason, remedy } = progress else { panic!("it is not done") };
    assert_eq!(reason, "waiting for pod i-0, which is not ready");
    assert!(remedy.contains("`kubectl --namespace ns describe pod i-0`"), "{remedy}");
    assert!(remedy.ends_with("`kubectl --namespace ns delete pod i-2 i-1`"), "{remedy}");
}

proptest! {
    #[test]
    fn a_ready_pod_stops_only_while_all_others_are_available(
        mut states in states("aaaaaaAAAjJuUpPtT-", 3),
    ) {
        if let Some(ordinal) = stopped(&states) {
            let state = states.remove(ordinal);
            prop_assert!("ajup".contains(state), "a current or terminating pod was stopped");
            prop_assert!("up".contains(state) || states.iter().all(|it| "aA".contains(*it)));
        }
    }

    #[test]
    fn a_working_revision_replaces_each_outdated_pod_once(mut states in states("aAjJuUpPtT-", 0)) {
        let outdated = states.iter().filter(|it| "ajup".contains(**it)).count();
        let mut replaced = 0;
        for _ in 0..=2 * states.len() {
            if let Some(ordinal) = stopped(&states) {
                (states[ordinal], replaced) = ('t', replaced + 1);
            } else {
                let settled = states.iter().map(|it| if "aj".contains(*it) { 'a' } else { 'A' });
                states = settled.collect();
            }
        }
        prop_assert_eq!(replaced, outdated);
        prop_assert_eq!(decide(set_json(states.len()), &String::from_iter(&states)), "done");
    }

    #[test]
    fn a_broken_revision_costs_at_most_one_ready_pod(mut states in states("aaaup", 3)) {
        let ready = |states: &[char]| states.iter().filter(|it| **it == 'a').count();
        let expected = ready(&states).min(states.len() - 1);
        while let Some(ordinal) = stopped(&states) {
            prop_assert_ne!(states[ordinal], 'U');
            states[ordinal] = 'U';
        }
        prop_assert_eq!(ready(&states), expected);
    }
}
