//! Which gateway scrapes which target.
//!
//! The meta group keeps lists of gateways, each with the instant from which it holds. Each instant of a target has one
//! owner, which everybody computes from these lists alone: whoever has the same lists agrees, whatever its clock shows.
//!
//! A list that takes targets from gateways that are there holds only from some later instant on, so that all know it by
//! then. If some do not, those that had the targets go on with them ([`ScraperSchedule::scrapes`]): two scrapes of an
//! instant make one sample, none makes a gap.
//!
//! Targets are shared by [`Rendezvous`]: a gateway that comes or goes takes or leaves its own share, and nothing else moves.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Failure, TimestampMs};

use crate::rendezvous::Rendezvous;

/// The lists that are remembered. Gateways whose clocks are behind, and scrapes that are late, still need those before
/// the last one.
const LISTS_MAX: usize = 8;

/// The gateways that scrape, and since when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScraperList {
    /// From this instant on.
    pub from_ms: TimestampMs,
    /// That of the schedule which it came with.
    pub version: u64,
    /// Until this instant not all know the list: whoever scraped a target by the one before goes on.
    shared_until_ms: TimestampMs,
    gateways: Rendezvous,
}

/// The lists that matter by now: the one that holds, and those around it. Without any, nobody scrapes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScraperSchedule {
    /// In the order of time.
    pub lists: Vec<Arc<ScraperList>>,
}

/// The scraping gateways of a cluster. Each knows the health of its own targets alone, so whoever wants to know that of all
/// has to ask them.
#[async_trait]
pub trait ScrapersOfCluster: Debug + Send + Sync + 'static {
    /// Asks the gateways in `only`, or all but this one if that is empty. Each answer has the gateway's name; one that does
    /// not answer has the reason, of the kind `NotFound` if it has not enlisted.
    async fn ask(&self, question: Bytes, only: &[String]) -> Vec<(String, Result<Bytes, Failure>)>;
}

impl ScraperList {
    /// A list of gateways by name, from some instant on.
    #[must_use]
    pub fn new(from_ms: TimestampMs, names: Vec<Arc<str>>) -> Self {
        let gateways = names.into_iter().collect();
        Self { from_ms, version: 0, shared_until_ms: TimestampMs::MIN, gateways }
    }

    /// The same list, as part of a version of the schedule.
    #[must_use]
    pub fn of_version(self, version: u64) -> Self {
        Self { version, ..self }
    }

    /// The gateways.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.gateways.names()
    }

    /// The gateway that scrapes a target, by the target's key.
    #[must_use]
    pub fn owner(&self, target: &str) -> Option<&str> {
        self.gateways.owner(target).map(|name| &**name)
    }
}

impl ScraperSchedule {
    /// Grows with every change.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.lists.last().map_or(0, |list| list.version)
    }

    /// The gateway that scrapes a target at an instant.
    #[must_use]
    pub fn owner(&self, target: &str, at_ms: TimestampMs) -> Option<&str> {
        self.begun(at_ms).last()?.owner(target)
    }

    /// Whether the gateway `name` asks a target at an instant: it owns it, or did and the new owner may not know yet.
    #[must_use]
    pub fn scrapes(&self, name: &str, target: &str, at_ms: TimestampMs) -> bool {
        for list in self.begun(at_ms).iter().rev() {
            if list.owner(target) == Some(name) {
                return true;
            }
            if at_ms >= list.shared_until_ms {
                return false;
            }
        }
        false
    }

    /// The list that holds at an instant, and all later ones.
    #[must_use]
    pub fn since(&self, at_ms: TimestampMs) -> &[Arc<ScraperList>] {
        &self.lists[self.begun(at_ms).len().saturating_sub(1)..]
    }

    /// From the first of `lists` on, these hold instead of those that were planned.
    pub fn replace(&mut self, lists: Vec<ScraperList>, version: u64) {
        let Some(from_ms) = lists.first().map(|list| list.from_ms) else { return };
        self.lists.retain(|known| known.from_ms < from_ms);
        self.lists.extend(lists.into_iter().map(|list| Arc::new(list.of_version(version))));
        self.lists.drain(..self.lists.len().saturating_sub(LISTS_MAX));
    }

    /// The schedule for a gateway that was told since when all know a version. A version that is not in `known_since` is
    /// not known to all.
    #[must_use]
    pub fn shared(&self, known_since: &BTreeMap<u64, TimestampMs>) -> Self {
        let lists = self.lists.iter().map(|list| {
            let known_ms = known_since.get(&list.version).copied();
            let shared_until_ms = known_ms.unwrap_or(TimestampMs::MAX);
            Arc::new(ScraperList { shared_until_ms, ..ScraperList::clone(list) })
        });
        Self { lists: lists.collect() }
    }

    /// The lists that have begun by an instant.
    fn begun(&self, at_ms: TimestampMs) -> &[Arc<ScraperList>] {
        &self.lists[..self.lists.partition_point(|list| list.from_ms <= at_ms)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(from_ms: TimestampMs, names: &[&str]) -> ScraperList {
        ScraperList::new(from_ms, names.iter().map(|name| (*name).into()).collect())
    }

    fn schedule(lists: &[(TimestampMs, &[&str])]) -> ScraperSchedule {
        let lists = lists.iter().map(|(from_ms, names)| Arc::new(list(*from_ms, names)));
        ScraperSchedule { lists: lists.collect() }
    }

    fn targets() -> impl Iterator<Item = String> {
        (0..10_000).map(|at| format!("node http://10.0.{}.{}:9100/metrics", at / 256, at % 256))
    }

    /// Gateways of all versions have to agree: a hash that changes is a change of the protocol.
    #[test]
    fn owners_never_change() {
        let list = list(0, &["a:9009", "b:9009", "c:9009"]);
        let owners = targets().take(16).map(|target| list.owner(&target).unwrap()[..1].to_owned());
        assert_eq!(owners.collect::<String>(), "cbcaabbcacbaabab");
    }

    #[test]
    fn a_gateway_takes_and_leaves_its_share_and_nothing_else_moves() {
        let (before, after) = (list(0, &["a", "b", "c"]), list(0, &["a", "b", "c", "d"]));
        let mut moved = 0;
        for target in targets() {
            let (old, new) = (before.owner(&target), after.owner(&target));
            if old != new {
                assert_eq!(new, Some("d"), "{target} moved between gateways that stayed");
                moved += 1;
            }
        }
        assert!((2_300..2_700).contains(&moved), "{moved} of 10,000 moved, expected about 2,500");
    }

    #[test]
    fn the_list_that_holds_at_an_instant_decides() {
        let schedule = schedule(&[(100, &["a"]), (200, &["b"])]);
        let owners = [99, 100, 199, 200].map(|at_ms| schedule.owner("t", at_ms));
        assert_eq!(owners, [None, Some("a"), Some("a"), Some("b")]);
        assert_eq!(schedule.since(150).len(), 2);
        assert_eq!(schedule.since(200).len(), 1);
        assert_eq!(ScraperSchedule::default().owner("t", 0), None);
        assert!(ScraperSchedule::default().since(0).is_empty());
    }

    #[test]
    fn whoever_gives_a_target_away_goes_on_until_all_know() {
        let mut known = schedule(&[(100, &["a"])]);
        known.replace(vec![list(200, &["b"])], 7);
        let scrapes = |known_since: &[(u64, TimestampMs)]| {
            let schedule = known.shared(&known_since.iter().copied().collect());
            [199, 200, 249, 250]
                .map(|at_ms| ["a", "b"].map(|name| u8::from(schedule.scrapes(name, "t", at_ms))))
        };
        assert_eq!(scrapes(&[(0, 0)]), [[1, 0], [1, 1], [1, 1], [1, 1]]);
        assert_eq!(scrapes(&[(0, 0), (7, 250)]), [[1, 0], [1, 1], [1, 1], [0, 1]]);
        assert_eq!(scrapes(&[(0, 0), (7, 150)]), [[1, 0], [0, 1], [0, 1], [0, 1]]);
    }

    #[test]
    fn a_new_plan_takes_the_place_of_the_old_one() {
        let mut known = schedule(&[(100, &["a"]), (200, &["a", "b"])]);
        known.replace(vec![list(150, &["c"]), list(200, &["b", "c"])], 3);
        let lists = known.lists.iter().map(|list| (list.from_ms, list.version));
        assert_eq!(lists.collect::<Vec<_>>(), [(100, 0), (150, 3), (200, 3)]);
        for version in 4..99 {
            known.replace(vec![list(200 + i64::try_from(version).unwrap(), &["a"])], version);
        }
        assert_eq!((known.lists.len(), known.version()), (LISTS_MAX, 98));
    }
}
