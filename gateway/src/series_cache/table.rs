//! One part of the cache: an open-addressing table that grows by a quarter and forgets what nobody
//! has asked for in a while.
//!
//! Behind a load balancer, each of 100 gateways sees a series every 25 minutes, at random. So idle entries stay for up to two hours,
//! but only while many series return after being idle, which those that have ended never do. The oldest ones go first if the table
//! is crowded, or if they far outnumber the entries in use.
//!
//! A slot has 20 bytes and a table is between 64 % and 80 % full, so an entry costs 25 to 31 bytes.
//! (A power-of-two table would need up to twice that, at the worst moment.) A key's home is its
//! leading 32 bits as a fraction of the table, so growing copies entries almost in order.
//!
//! A full table keeps what it has. Series come in cycles, so the entry that has waited longest is the next one that is needed:
//! making room for each newcomer left a table with four fifths of the series a quarter of its hits.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use model::{SeriesRef, TimestampMs};
use tokio::time::Instant;

use super::sweep_timer::SweepTimer;
use super::{CacheSize, SeriesLocation};

/// The part of a fingerprint that is kept.
pub(super) type Key = [u32; 3];

/// Slots of a table that holds something.
const SLOTS_MIN: usize = 64;

/// Slots that a look-up compares at once.
const NEAR_SLOTS: usize = 4;

/// An entry without a hit for this many whole intervals between sweeps is forgotten.
const IDLE_INTERVALS_MAX: u8 = 12;

/// The most entries that a sweep keeps for each one with a hit since the last sweep. It bounds the memory under churn.
const KEPT_PER_HIT_MAX: usize = 4;

/// A sweep keeps idle entries only if at least one of this many series in use has returned. That holds from about 20 gateways on.
const IN_USE_PER_RETURN_MAX: usize = 8;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Table {
    slots: Vec<Slot>,
    entries: usize,
    entries_max: usize,
    timer: SweepTimer,
    /// Whether the last sweep may have kept idle entries.
    has_idle: bool,
    /// Series that have returned since the last sweep: hits of idle entries, and series that were learned again.
    returns: AtomicUsize,
}

#[derive(Debug, Default)]
struct Slot {
    key: Key,
    series: u32,
    position: u16,
    is_used: bool,
    /// Sweeps since the insert or the last hit.
    sweeps: AtomicU8,
}

impl Table {
    pub(super) const fn new(entries_max: usize, next_sweep: Instant) -> Self {
        let timer = SweepTimer::new(next_sweep);
        let returns = AtomicUsize::new(0);
        Self { slots: Vec::new(), entries: 0, entries_max, timer, has_idle: false, returns }
    }

    /// Brings the slots where `key` would be into the CPU's cache. They lie in two or three of its lines, and to wait
    /// for one of them is half of a look-up.
    #[inline]
    pub(super) fn touch(&self, key: Key) -> u32 {
        let Some([first, _, middle, last]) = self.near_slots(key) else { return 0 };
        first.key[0] ^ middle.key[0] ^ u32::from(last.is_used)
    }

    #[inline]
    pub(super) fn find(&self, key: Key) -> Option<SeriesLocation> {
        let slot = self.near_home(key).or_else(|| self.slots.get(self.seek(key)?))?;
        if !slot.is_used {
            return None;
        }
        let sweeps = slot.sweeps.load(Ordering::Relaxed);
        if sweeps != 0 {
            slot.sweeps.store(0, Ordering::Relaxed);
            if sweeps > 1 {
                self.count_return();
            }
        }
        Some(SeriesLocation { position: slot.position, series: SeriesRef(slot.series) })
    }

    /// Counts a series that would be missed unless idle entries stay.
    pub(super) fn count_return(&self) {
        self.returns.fetch_add(1, Ordering::Relaxed);
    }

    /// Replaces, or inserts if there is room.
    pub(super) fn insert(&mut self, key: Key, location: SeriesLocation) {
        // No series limit applies to dropped series, so a flood of them must leave room for stored ones.
        let is_dropped = location.position == SeriesLocation::DROPPED_BY_TENANT;
        let limit = if is_dropped { self.crowded_from() } else { self.entries_max };
        let has_room = self.entries < limit;
        if has_room && (self.entries + 1) * 5 > self.slots.len() * 4 {
            let slots = (self.slots.len() / 4 * 5).max(SLOTS_MIN);
            self.rebuild(slots, |_| true);
        }
        let slot = self.seek(key).and_then(|at| self.slots.get_mut(at));
        if let Some(slot) = slot.filter(|slot| slot.is_used || has_room) {
            self.entries += usize::from(!slot.is_used);
            *slot = Slot {
                key,
                series: location.series.0,
                position: location.position,
                is_used: true,
                sweeps: AtomicU8::new(0),
            };
        }
    }

    pub(super) fn remove(&mut self, key: Key) {
        let Some(mut at) = self.seek(key).filter(|at| self.slots[*at].is_used) else { return };
        self.slots[at] = Slot::default();
        self.entries -= 1;
        // A search stops at the gap, so the entries after it are placed again.
        loop {
            at = (at + 1) % self.slots.len();
            if !self.slots[at].is_used {
                return;
            }
            let slot = std::mem::take(&mut self.slots[at]);
            let free = self.seek(slot.key).unwrap_or(at);
            self.slots[free] = slot;
        }
    }

    /// Forgets the entries whose partition does not stay.
    pub(super) fn retain(&mut self, stays: impl Fn(u16) -> bool) {
        if self.slots.iter().any(|slot| slot.is_used && !stays(slot.position)) {
            self.rebuild(self.slots.len(), |slot| stays(slot.position));
        }
        if self.entries == 0 {
            self.slots = Vec::new();
        }
    }

    pub(super) fn size(&self) -> CacheSize {
        CacheSize { entries: self.entries, bytes: self.slots.capacity() * size_of::<Slot>() }
    }

    /// If it is time for that, or the table has become crowded, forgets idle entries and shrinks. Returns how many those were.
    pub(super) fn sweep(&mut self, now: Instant, newest_ms: Option<TimestampMs>) -> usize {
        let is_due = self.timer.is_due(now, newest_ms);
        let sweeps_max = if is_due {
            self.idle_intervals_kept()
        } else if self.has_idle && self.entries >= self.crowded_from() {
            // Entries that the last sweep found in use stay.
            1
        } else {
            return 0;
        };
        self.has_idle = is_due && sweeps_max > 0;
        let stays = |slot: &Slot| slot.is_used && slot.sweeps.load(Ordering::Relaxed) <= sweeps_max;
        let kept = self.slots.iter().filter(|slot| stays(slot)).count();
        let idle = self.entries - kept;
        if idle > 0 {
            self.rebuild((kept * 3 / 2).max(SLOTS_MIN), stays);
        }
        if is_due {
            *self.returns.get_mut() = 0;
            for slot in &mut self.slots {
                *slot.sweeps.get_mut() += u8::from(slot.is_used);
            }
        }
        idle
    }

    /// For how many intervals the entries that a sweep keeps may have been idle.
    fn idle_intervals_kept(&self) -> u8 {
        let mut by_sweeps = [0_usize; IDLE_INTERVALS_MAX as usize + 1];
        for slot in self.slots.iter().filter(|slot| slot.is_used) {
            by_sweeps[usize::from(slot.sweeps.load(Ordering::Relaxed))] += 1;
        }
        let mut kept = by_sweeps[0];
        if self.returns.load(Ordering::Relaxed) < kept.div_ceil(IN_USE_PER_RETURN_MAX) {
            return 0;
        }
        let kept_max = (kept * KEPT_PER_HIT_MAX).min(self.crowded_from());
        for intervals in 1..IDLE_INTERVALS_MAX {
            kept += by_sweeps[usize::from(intervals)];
            if kept > kept_max {
                return intervals - 1;
            }
        }
        IDLE_INTERVALS_MAX - 1
    }

    /// The last quarter of the table is reserved for stored series that are in use.
    const fn crowded_from(&self) -> usize {
        self.entries_max - self.entries_max / 4
    }

    fn rebuild(&mut self, slots: usize, keep: impl Fn(&Slot) -> bool) {
        let mut fresh = Vec::new();
        fresh.resize_with(slots, Slot::default);
        let old = std::mem::replace(&mut self.slots, fresh);
        self.entries = 0;
        for slot in old.into_iter().filter(|slot| slot.is_used && keep(slot)) {
            let Some(at) = self.seek(slot.key) else { continue };
            self.slots[at] = slot;
            self.entries += 1;
        }
    }

    /// The first slots from the home of `key`; none at the end of the table.
    #[inline]
    fn near_slots(&self, key: Key) -> Option<&[Slot; NEAR_SLOTS]> {
        self.slots.get(self.home(key)..)?.first_chunk()
    }

    /// The slot of `key` if it is among these, as most are. The CPU cannot foresee at which one [`Table::seek`] stops, so all
    /// are compared without a branch.
    #[inline]
    fn near_home(&self, key: Key) -> Option<&Slot> {
        let near = self.near_slots(key)?;
        let is_alike = |slot: &Slot| u32::from(slot.key[1] == key[1]);
        let alike = near.iter().rev().fold(0, |bits, slot| bits << 1 | is_alike(slot));
        near.get(alike.trailing_zeros() as usize).filter(|slot| slot.is_used && slot.key == key)
    }

    /// The slot of `key`, or the free one where it belongs. There is always a free one, because a
    /// table is never full; `None` only for a table without slots.
    #[inline]
    fn seek(&self, key: Key) -> Option<usize> {
        let home = self.home(key);
        let (before, after) = self.slots.split_at_checked(home)?;
        let stops = |slot: &Slot| !slot.is_used || slot.key == key;
        if let Some(at) = after.iter().position(stops) {
            return Some(home + at);
        }
        before.iter().position(stops)
    }

    #[inline]
    fn home(&self, key: Key) -> usize {
        ((u64::from(key[0]) * self.slots.len() as u64) >> 32) as usize
    }
}

#[cfg(test)]
mod tests;
