//! The next action of a rollout, as a pure function of a StatefulSet and its pods.
//!
//! With three replicas or more, a ready pod is stopped only while all others are available. A current pod is never stopped, so
//! a revision that does not become ready stops the rollout at its first pod.

use std::fmt;

use model::TimestampMs;

use super::objects::{Pod, StatefulSet};

/// With fewer replicas, no order of restarts keeps a quorum.
const GUARDED_REPLICAS_MIN: usize = 3;

#[derive(Debug)]
pub(super) enum Action<'a> {
    /// All pods are current and ready.
    Done,
    /// The status describes an earlier template, so outdated pods cannot be distinguished from current ones.
    AwaitController,
    /// `outdated` names the pods that still have to be replaced.
    AwaitPod { name: String, obstacle: Obstacle, outdated: Vec<&'a str> },
    /// Stop a pod regardless of the disruption budget.
    Delete(&'a Pod),
    /// Stop a ready pod if the disruption budget allows it.
    Evict(&'a Pod),
}

/// Why a pod is unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    Missing,
    Terminating,
    NotReady,
    RecentlyReady,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "does not exist",
            Self::Terminating => "is terminating",
            Self::NotReady => "is not ready",
            Self::RecentlyReady => "has not been ready for minReadySeconds",
        })
    }
}

/// Ignores the pods that `set` should not have, such as those that a scale-in removes.
pub(super) fn next_action<'a>(
    set: &StatefulSet,
    pods: &'a [Pod],
    now_ms: TimestampMs,
) -> Action<'a> {
    let Some(revision) = set.revision() else { return Action::AwaitController };
    let find = |name: &str| pods.iter().find(|pod| pod.metadata.name == name);
    let replicas: Vec<(Option<&Pod>, String)> =
        set.pod_names().map(|name| (find(&name), name)).collect();
    let outdated: Vec<&Pod> = (replicas.iter().filter_map(|(pod, _)| *pod))
        .filter(|pod| !pod.is_terminating() && pod.revision() != Some(revision))
        .collect();
    // These do not wait for each other: none may become ready before several of them are repaired.
    if let Some(pod) = outdated.iter().copied().find(|pod| !pod.is_ready()) {
        return Action::Delete(pod);
    }
    let next = outdated.first().copied();
    if let Some(pod) = next.filter(|_| replicas.len() < GUARDED_REPLICAS_MIN) {
        return Action::Delete(pod);
    }
    // The wait protects the next pod, so there is none after the last one.
    let min_ready_ms = if next.is_some() { set.min_ready_ms() } else { 0 };
    let blocking = (replicas.into_iter())
        .filter(|(_, name)| next.is_none_or(|pod| pod.metadata.name != *name))
        .filter_map(|(pod, name)| Some((name, obstacle(pod, min_ready_ms, now_ms)?)))
        .min_by_key(|(_, obstacle)| *obstacle == Obstacle::RecentlyReady);
    match (blocking, next) {
        (Some((name, obstacle)), _) => {
            let outdated = outdated.into_iter().map(|pod| pod.metadata.name.as_str()).collect();
            Action::AwaitPod { name, obstacle, outdated }
        }
        (None, Some(pod)) => Action::Evict(pod),
        (None, None) => Action::Done,
    }
}

fn obstacle(pod: Option<&Pod>, min_ready_ms: i64, now_ms: TimestampMs) -> Option<Obstacle> {
    let Some(pod) = pod else { return Some(Obstacle::Missing) };
    if pod.is_terminating() {
        return Some(Obstacle::Terminating);
    }
    if !pod.is_ready() {
        return Some(Obstacle::NotReady);
    }
    let is_recent = pod.ready_since_ms().is_none_or(|since_ms| now_ms - since_ms < min_ready_ms);
    (min_ready_ms > 0 && is_recent).then_some(Obstacle::RecentlyReady)
}
