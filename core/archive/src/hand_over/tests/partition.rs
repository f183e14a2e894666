//! A partition as the archive sees it: a log that applies commands, and leaders that may not know that they are none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::closed_days::{ClosedDays, Closing, Receipt};
use model::{Day, Position, Region, Slot, TimeRange, TimestampMs};

use super::{Bug, HOUR_MS};
use crate::hand_over::{FinishedMerge, PartitionLog, Shipment};

/// How many series there are.
pub(super) const SERIES: u16 = 12;
/// How many metrics they belong to. Their keys begin at 1.
pub(super) const METRICS: u64 = 4;
/// Earlier states of a partition that a leader may still have, or a log be cut back to.
const PAST_MAX: usize = 8;

/// Which sample: its time first, so that a range of time is one of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) t: TimestampMs,
    pub(super) series: u16,
}

/// A sample that a partition has.
#[derive(Debug, Clone, Copy)]
pub(super) struct Held {
    pub(super) value: u8,
    pub(super) entry: u64,
    /// It came when its window was closed.
    pub(super) is_latecomer: bool,
}

/// What a partition says to a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    Duplicate,
    Conflict,
}

/// What a partition's log has made.
#[derive(Debug, Clone)]
pub(super) struct Head {
    pub(super) entry: u64,
    /// The region whose series are seen.
    pub(super) region: Region,
    /// During a split, the part that leaves.
    pub(super) leaving: Option<Region>,
    pub(super) deletes_version: u64,
    pub(super) days: ClosedDays,
    pub(super) samples: Arc<BTreeMap<Key, Held>>,
}

#[derive(Debug, Clone)]
pub(super) struct Partition {
    pub(super) log: PartitionLog,
    pub(super) head: Head,
    /// Newest last. The number says how many splits there had been.
    past: VecDeque<(u32, Head)>,
    splits: u32,
    /// How often its log has gone back.
    pub(super) cuts: u32,
    /// Whether the table gives it a region.
    pub(super) is_owner: bool,
    pub(super) history: History,
}

/// Whether a log has lost anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum History {
    Whole,
    /// It has, and its leader has not looked at the store since.
    Unsure,
    /// It has, and its leader knows what that means.
    Cut,
}

impl Key {
    pub(super) fn position(self) -> Position {
        let key = model::Key(1 + u64::from(self.series) % METRICS);
        Position { key, slot: Slot(self.series * (u16::MAX / SERIES)) }
    }

    /// The keys of a range of time.
    pub(super) fn range(range: TimeRange) -> std::ops::RangeInclusive<Self> {
        Self { t: range.start_ms, series: 0 }..=Self { t: range.end_ms, series: u16::MAX }
    }
}

impl Head {
    pub(super) fn new(region: Region) -> Self {
        let (days, samples) = (ClosedDays::default(), Arc::default());
        Self { entry: 0, region, leaving: None, deletes_version: 0, days, samples }
    }

    pub(super) fn takes(&self, at: Position) -> bool {
        self.region.contains(at) && self.leaving.as_ref().is_none_or(|gone| !gone.contains(at))
    }

    /// A head takes samples of active series only within the out-of-order window. Here all may be of any age, so there
    /// are more orders than in reality, and none is missing.
    pub(super) fn append(&mut self, key: Key, value: u8) -> Outcome {
        self.entry += 1;
        match self.samples.get(&key) {
            Some(held) if held.value == value => return Outcome::Duplicate,
            Some(_) => return Outcome::Conflict,
            None => {}
        }
        let is_latecomer = key.t < self.days.last().before_ms;
        Arc::make_mut(&mut self.samples)
            .insert(key, Held { value, entry: self.entry, is_latecomer });
        self.days.note(self.entry, key.t);
        Outcome::Accepted
    }

    pub(super) fn close(&mut self, before_ms: TimestampMs, bug: Option<Bug>) {
        self.entry += 1;
        if self.leaving.is_some() && bug != Some(Bug::CloseDuringSplit) {
            return;
        }
        let range = TimeRange::new(self.days.last().before_ms, before_ms.saturating_sub(1));
        let days: Vec<Day> = match range.is_empty() {
            true => Vec::new(),
            // A head knows in which windows it has samples, no more.
            false => {
                let windows =
                    self.samples.range(Key::range(range)).map(|(key, _)| window_start(key.t));
                windows.flat_map(|start_ms| [Day::of(start_ms), Day::of(start_ms + 1)]).collect()
            }
        };
        self.days.close(Closing { entry: self.entry, before_ms }, days);
    }

    pub(super) fn receive(&mut self, receipt: &Receipt, bug: Option<Bug>) {
        self.entry += 1;
        self.days.receive(receipt);
        let days = &self.days;
        let stays = |key: &Key, held: &Held| match bug {
            Some(Bug::LatecomersLeaveWithTheirDay) => Day::of(key.t) > days.left(),
            Some(Bug::MidnightLeavesEarly) => {
                !days.leaving(window_start(key.t) + 1).has(held.entry, key.t)
            }
            _ => !days.leaving(window_start(key.t)).has(held.entry, key.t),
        };
        Arc::make_mut(&mut self.samples).retain(|key, held| stays(key, held));
    }

    /// The samples that queries see here.
    pub(super) fn read(&self, range: TimeRange) -> impl Iterator<Item = (Key, Held)> {
        let samples = self.samples.range(Key::range(range));
        samples
            .filter(|(key, _)| self.region.contains(key.position()))
            .map(|(key, held)| (*key, *held))
    }

    /// What belongs into a shipment.
    pub(super) fn load(&self, shipment: &Shipment) -> BTreeMap<Key, u8> {
        let range = TimeRange::new(shipment.day.previous().end_ms() + 1, shipment.day.end_ms());
        let samples = self.read(range).filter(|(key, held)| shipment.span.has(held.entry, key.t));
        samples.map(|(key, held)| (key, held.value)).collect()
    }
}

impl Partition {
    pub(super) fn new(log: PartitionLog, head: Head) -> Self {
        let past = VecDeque::new();
        Self { log, head, past, splits: 0, cuts: 0, is_owner: true, history: History::Whole }
    }

    /// Keeps the state as it is, for leaders that fall behind.
    pub(super) fn remember(&mut self) {
        if self.past.len() == PAST_MAX {
            self.past.pop_front();
        }
        self.past.push_back((self.splits, self.head.clone()));
    }

    /// What a leader knows that has fallen behind by so many states; 0 for the one that leads.
    pub(super) fn seen_by_leader(&self, behind: usize) -> &Head {
        let past = self.past.len().checked_sub(behind).and_then(|at| self.past.get(at));
        past.map_or(&self.head, |(_, head)| head)
    }

    /// A split begins or ends. What comes of a log that is cut back to before is not covered here.
    pub(super) fn turn(&mut self) {
        self.splits += 1;
    }

    /// The log loses its end, or all of it. Returns what it had.
    pub(super) fn cut(&mut self, behind: usize) -> Head {
        let past = self.past.iter().rev().filter(|(splits, _)| *splits == self.splits);
        let head = match past.map(|(_, head)| head).nth(behind) {
            Some(head) => head.clone(),
            None => Head::new(self.head.region.clone()),
        };
        let lost = std::mem::replace(&mut self.head, head);
        self.past.clear();
        self.cuts += 1;
        self.history = History::Unsure;
        lost
    }

    /// For all days that the archive has, it is asked from now on.
    pub(super) fn begin_anew(&mut self, newest: Option<&FinishedMerge>) {
        self.head.receive(&FinishedMerge::first_receipt(newest, self.log.generation), None);
        self.past.clear();
    }
}

/// Rounds to a multiple of two hours, where windows and days meet.
pub(super) fn window_start(t: TimestampMs) -> TimestampMs {
    t.div_euclid(2 * HOUR_MS) * 2 * HOUR_MS
}
