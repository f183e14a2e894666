//! The gateways that are there, and what has to become of the lists when one comes or goes. Pure: the time is passed in.
//!
//! | | from when on | who waits |
//! |---|---|---|
//! | a gateway comes, or leaves in order | in two seconds by the clock that is most ahead | nobody: all know the list by then |
//! | one is silent for four seconds | at once | its own targets, until now |
//!
//! A gateway that knows fewer Kubernetes objects than another stands by, because its share of their targets would not be
//! scraped. It leaves the lists in order, and returns when it has caught up or the other is gone. So does an unfit
//! gateway while another is fit.
//!
//! A list that holds at once takes nothing from a gateway that is there. So the two are never one list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster::clock::ClockReading;
use cluster::scrapers::{ScraperList, ScraperSchedule};
use model::TimestampMs;
use tokio::time::Instant;

/// Whoever says nothing for so long is taken for dead.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// Another process with the same name is heard of within this time, as each says something once a second.
const CLASH_TIME: Duration = Duration::from_millis(2_500);
/// How long gateways may take to find a node that has just come to lead.
pub(crate) const RETURN_TIME: Duration = Duration::from_secs(2);
/// How long a list may take to reach every gateway before it holds.
const NOTICE_MS: i64 = 2_000;
/// By how much clocks may be ahead. Nobody waits for one that is further ahead.
const AHEAD_MS_MAX: i64 = 5_000;
/// How far ahead a list may begin, also if an earlier leader has planned it. A later start is due to a wrong clock.
const PLANNED_MS_MAX: i64 = NOTICE_MS + 2 * AHEAD_MS_MAX;

/// What a gateway says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SignOfLife {
    pub(crate) name: Arc<str>,
    /// Equal for gateways with equal jobs.
    pub(crate) jobs: u64,
    /// What its clock shows.
    pub(crate) clock_ms: TimestampMs,
    /// The newest lists that it knows.
    pub(crate) version: u64,
    /// Others should take its targets.
    pub(crate) leaves: bool,
    /// How much it lacks of the jobs that Kubernetes objects define.
    pub(crate) missing: u32,
    /// It is sick, or its clock differs from the time of most nodes.
    pub(crate) is_unfit: bool,
}

/// Why a gateway is worse at scraping than others. Only those with the least get targets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Deficit {
    is_unfit: bool,
    missing: u32,
}

/// The gateways that have enlisted since this node came to lead.
#[derive(Debug)]
pub(crate) struct LiveGateways {
    /// When the first one did, and how long the others may take.
    returning: (Instant, Duration),
    gateways: BTreeMap<Arc<str>, Heard>,
    /// The lists that all know, and since when, by the clock that is most ahead.
    known: (u64, TimestampMs),
}

/// A gateway by its last word.
#[derive(Debug)]
struct Heard {
    at: Instant,
    ahead_ms: i64,
    sign: SignOfLife,
}

impl LiveGateways {
    /// None yet. Those that were listed before may take until after `return_time`.
    pub(crate) const fn new(now: Instant, return_time: Duration) -> Self {
        Self { returning: (now, return_time), gateways: BTreeMap::new(), known: (0, 0) }
    }

    /// A gateway is there. Tells whether the lists may have to change.
    pub(crate) fn hear(&mut self, sign: SignOfLife, now: ClockReading) -> bool {
        let leaves = sign.leaves;
        let ahead_ms = sign.clock_ms.saturating_sub(now.ms).clamp(-AHEAD_MS_MAX, AHEAD_MS_MAX);
        let heard = Heard { at: now.instant, ahead_ms, sign };
        let before = self.gateways.insert(Arc::clone(&heard.sign.name), heard);
        self.gateways.retain(|_, heard| !heard.is_silent(now.instant));
        let version = self.gateways.values().map(|heard| heard.sign.version).min().unwrap_or(0);
        if version > self.known.0 {
            self.known = (version, now.ms + self.ahead_ms());
        }
        before.is_none_or(|before| before.sign.leaves != leaves)
    }

    /// Whether a gateway has said something just now. One that has lost its connection comes back after a longer silence.
    pub(crate) fn is_speaking(&self, name: &str, now: Instant) -> bool {
        self.gateways.get(name).is_some_and(|heard| now - heard.at < CLASH_TIME)
    }

    /// The lists that all gateways know, and since when.
    pub(crate) const fn known(&self) -> (u64, TimestampMs) {
        self.known
    }

    /// The lists that have to hold from the first of them on; none if all is as it should be.
    pub(crate) fn next_lists(
        &self,
        schedule: &ScraperSchedule,
        now: ClockReading,
    ) -> Vec<ScraperList> {
        let deficit_min = self.deficit_min(schedule, now.instant);
        let stands_by = |heard: &Heard| heard.deficit() > deficit_min;
        let staying = self.gateways.values().filter(|it| it.stays(now.instant) && !stands_by(it));
        let staying: BTreeSet<&Arc<str>> = staying.map(|heard| &heard.sign.name).collect();
        // Nobody could take anything over.
        if staying.is_empty() {
            return Vec::new();
        }
        let lists = schedule.since(now.ms);
        let Some(last) = lists.last() else { return vec![list(now.ms, &staying)] };
        if last.from_ms > now.ms.saturating_add(PLANNED_MS_MAX) {
            return vec![list(now.ms, &last.names().collect())];
        }
        let is_lost = |name: &&Arc<str>| self.is_lost(name, now.instant);
        if lists.iter().any(|list| list.names().any(|name| is_lost(&name))) {
            let without = |known: &Arc<ScraperList>| {
                let left: BTreeSet<_> = known.names().filter(|name| !is_lost(name)).collect();
                list(known.from_ms.max(now.ms), if left.is_empty() { &staying } else { &left })
            };
            return lists.iter().map(without).collect();
        }
        let listed: BTreeSet<&Arc<str>> = last.names().collect();
        let leaves = |name: &Arc<str>| {
            self.gateways.get(name).is_some_and(|it| it.sign.leaves || stands_by(it))
        };
        let mut wanted: BTreeSet<_> = listed.iter().copied().filter(|name| !leaves(name)).collect();
        wanted.extend(staying);
        if wanted == listed {
            return Vec::new();
        }
        let from_ms = now.ms + self.ahead_ms() + NOTICE_MS;
        vec![list(from_ms.max(last.from_ms), &wanted)]
    }

    /// Whether a gateway that leaves may stop: others have its targets, or there is nobody who could.
    pub(crate) fn is_released(
        &self,
        name: &str,
        schedule: &ScraperSchedule,
        now: ClockReading,
    ) -> bool {
        let Some(heard) = self.gateways.get(name).filter(|heard| heard.sign.leaves) else {
            return false;
        };
        let Some(last) = schedule.lists.last() else { return true };
        let is_taken_over = last.names().all(|listed| **listed != *name)
            && self.known.0 >= last.version
            && now.ms + heard.ahead_ms >= last.from_ms.max(self.known.1);
        is_taken_over || !self.gateways.values().any(|other| other.stays(now.instant))
    }

    /// The gateways that have jobs.
    pub(crate) fn all(&self) -> impl Iterator<Item = &SignOfLife> {
        self.gateways.values().map(|heard| &heard.sign).filter(|sign| !sign.leaves)
    }

    /// The least deficit of a gateway. A listed one that a new leader has not heard yet may have none.
    fn deficit_min(&self, schedule: &ScraperSchedule, now: Instant) -> Deficit {
        let mut listed = schedule.lists.last().into_iter().flat_map(|list| list.names());
        if listed.any(|name| !self.gateways.contains_key(name) && !self.is_lost(name, now)) {
            return Deficit::default();
        }
        let staying = self.gateways.values().filter(|heard| heard.stays(now));
        staying.map(Heard::deficit).min().unwrap_or_default()
    }

    fn is_lost(&self, name: &str, now: Instant) -> bool {
        let (since, return_time) = self.returning;
        self.gateways.get(name).map_or(now - since >= return_time, |heard| heard.is_silent(now))
    }

    /// How far the clock that is most ahead is ahead of this node's.
    fn ahead_ms(&self) -> i64 {
        self.gateways.values().map(|heard| heard.ahead_ms).max().unwrap_or(0).max(0)
    }
}

impl Heard {
    const fn deficit(&self) -> Deficit {
        Deficit { is_unfit: self.sign.is_unfit, missing: self.sign.missing }
    }

    fn is_silent(&self, now: Instant) -> bool {
        now - self.at >= SILENCE_MAX
    }

    fn stays(&self, now: Instant) -> bool {
        !self.is_silent(now) && !self.sign.leaves
    }
}

fn list(from_ms: TimestampMs, names: &BTreeSet<&Arc<str>>) -> ScraperList {
    ScraperList::new(from_ms, names.iter().map(|name| Arc::clone(name)).collect())
}

#[cfg(test)]
mod tests;
