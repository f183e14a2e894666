//! The cluster and the events of a seed. The choices rotate, so that 30 consecutive seeds combine each failure with each storage.

use std::fmt;

use crate::identity::mix;
use crate::procedures::site::MACHINES;

/// The zone of each machine, in the order in which they start. Five voters can be spread over each layout, also without its first
/// machine.
const LAYOUTS: [&str; 7] =
    ["abcabc", "aabbcc", "abcabcabc", "abcaab", "aabcbc", "abcaabbcc", "aaabbc"];

/// The fate of old samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Storage {
    Archive,
    NoArchive,
    /// No archive either, because the size limit does not apply beside one.
    SizeLimit,
}

/// The nodes that fail together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Victims {
    AnyTwo,
    /// Two nodes of one partition.
    Quorum,
    /// The same while the partition's third node is down, so that acknowledged writes are lost.
    QuorumAhead,
    Zone,
}

/// Something that happens to a cluster whose status is "all is well".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// Splits the largest partition while Prometheus is down.
    Split,
    /// Starts two more machines, and then the rest.
    Grow,
    /// Restarts all nodes, which had no zones, with `--cluster.zone`.
    SetZones,
    /// Kills nodes that can be started again.
    Interrupt(Victims),
    /// Kills nodes that the operator cannot start.
    Lose(Victims),
    /// Kills two nodes of a partition, of which one can be started again.
    LoseOneOfTwo,
    /// Removes the first node while it runs.
    Retire,
    /// Starts the removed nodes with their old data directories.
    Return,
}

/// The choices of a seed.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    /// A letter for each machine.
    pub(super) zones: &'static str,
    pub(super) storage: Storage,
    pub(super) events: Vec<Event>,
}

impl Plan {
    pub(super) fn of(seed: u64) -> Self {
        let mut events = vec![Event::Split, Event::Grow];
        if seed % 4 == 1 {
            events.push(Event::SetZones);
        }
        let failures: [&[Event]; 10] = [
            &[Event::Lose(Victims::Quorum)],
            &[Event::Lose(Victims::Zone)],
            &[Event::Lose(Victims::QuorumAhead), Event::Return],
            &[Event::Interrupt(Victims::Zone), Event::Lose(Victims::AnyTwo)],
            &[Event::Interrupt(Victims::Quorum), Event::Retire],
            &[Event::Lose(Victims::Quorum), Event::Return],
            &[Event::Lose(Victims::Zone), Event::Return],
            &[Event::Lose(Victims::QuorumAhead)],
            &[Event::Interrupt(Victims::AnyTwo), Event::Interrupt(Victims::Zone)],
            &[Event::LoseOneOfTwo],
        ];
        events.extend_from_slice(pick(&failures, seed));
        let storage = pick(&[Storage::Archive, Storage::SizeLimit, Storage::NoArchive], seed);
        Self { seed, zones: pick(&LAYOUTS, seed), storage, events }
    }

    /// Whether a split begins just before nodes fail.
    pub(super) const fn splits_during_failures(&self) -> bool {
        mix(self.seed).is_multiple_of(3)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (founders, added) = self.zones.split_at(MACHINES);
        write!(f, "zones {founders}+{added}, {:?}, {:?}", self.storage, self.events)
    }
}

/// The choice at `number`, wrapping around. There must be at least one.
pub(super) fn pick<T: Copy>(choices: &[T], number: u64) -> T {
    choices[usize::try_from(number % choices.len() as u64).unwrap_or_default()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thirty_seeds_lose_quorums_and_zones_with_each_storage_and_size() {
        let plans: Vec<Plan> = (1..=30).map(Plan::of).collect();
        for victims in [Victims::Quorum, Victims::QuorumAhead, Victims::Zone] {
            let losing = || plans.iter().filter(|plan| plan.events.contains(&Event::Lose(victims)));
            for storage in [Storage::Archive, Storage::NoArchive, Storage::SizeLimit] {
                assert!(losing().any(|plan| plan.storage == storage), "{victims:?}, {storage:?}");
            }
            for nodes in [6, 9] {
                assert!(losing().any(|plan| plan.zones.len() == nodes), "{victims:?}, {nodes}");
            }
        }
    }
}
