//! Windows whose samples go to the archive: what has come late for closed ones, and what has left of them.
//!
//! A window is mostly given up as a whole, and is then unknown here. Latecomers stay until the archive has them, too.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use model::closed_days::ClosedDays;
use model::codec::FieldReader;

use crate::record::{RecordError, RecordWriter};
use crate::sealed_chunks::window_hour;

/// What is known of windows that are closed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClosedWindows {
    /// Windows before this hour are closed.
    closed_before: i32,
    /// Of windows before this hour samples may have left.
    left_before: i32,
    latecomers: BTreeMap<i32, LatecomerChunks>,
    /// Windows of which something has left that is still on disk. Each replica's own.
    departures: BTreeMap<i32, Departure>,
}

/// Chunks that were sealed for a window after it was closed.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct LatecomerChunks {
    /// The last entry that has sealed one.
    sealed_at: u64,
    /// Their bytes.
    bytes: u64,
    /// All chunks of the window that were sealed by this entry have left.
    left_by: u64,
}

/// Chunks of a window that nobody sees any more, and that are still on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Departure {
    /// The command by which the last of them have left; queries that began before it still read them.
    pub(crate) entry: u64,
    /// Whether nothing under the window's even hour is seen, so that it can be deleted as a range.
    pub(crate) is_whole: bool,
}

/// What a receipt does to a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WindowChange {
    /// Nothing has left, or not more than before.
    None,
    /// Latecomers stay.
    Part {
        /// Their size.
        bytes: u64,
    },
    /// All of it has left.
    All,
}

impl Default for ClosedWindows {
    fn default() -> Self {
        Self {
            closed_before: i32::MIN,
            left_before: i32::MIN,
            latecomers: BTreeMap::new(),
            departures: BTreeMap::new(),
        }
    }
}

impl ClosedWindows {
    /// Takes over what is closed and has left.
    pub(crate) fn follow(&mut self, days: &ClosedDays) {
        let closed_ms = days.last().before_ms;
        self.closed_before = window_hour(closed_ms);
        // Midnight is in the next day's first window, which stays.
        self.left_before = window_hour(days.ever_left().end_ms().min(closed_ms));
    }

    /// Of windows before this hour samples may have left.
    pub(crate) const fn left_before(&self) -> i32 {
        self.left_before
    }

    /// Notes a chunk that `entry` seals. Returns the entry if samples of its window may have left before, and 0
    /// otherwise.
    pub(crate) fn add(&mut self, hour: i32, entry: u64, bytes: u64) -> u64 {
        if hour >= self.closed_before {
            return 0;
        }
        let late = self.latecomers.entry(hour).or_default();
        late.sealed_at = entry;
        late.bytes += bytes;
        if hour < self.left_before { entry } else { 0 }
    }

    /// The command at `entry` has let go what of a window was sealed by `left_by`.
    pub(crate) fn leave(&mut self, hour: i32, left_by: u64, entry: u64) -> WindowChange {
        if left_by == 0 {
            return WindowChange::None;
        }
        let late = self.latecomers.get_mut(&hour).filter(|late| late.sealed_at > left_by);
        let change = match late {
            Some(late) if late.left_by >= left_by => return WindowChange::None,
            Some(late) => {
                late.left_by = left_by;
                WindowChange::Part { bytes: late.bytes }
            }
            None => WindowChange::All,
        };
        let is_whole = change == WindowChange::All;
        if is_whole {
            self.latecomers.remove(&hour);
        }
        let before = self.departures.get(&hour).is_some_and(|departure| departure.is_whole);
        self.departures.insert(hour, Departure { entry, is_whole: is_whole || before });
        change
    }

    /// Forgets the windows before `hour`, which are deleted as a whole.
    pub(crate) fn drop_before(&mut self, hour: i32) {
        self.latecomers = self.latecomers.split_off(&hour);
        self.departures = self.departures.split_off(&hour);
    }

    /// The first window of which something is to be deleted.
    pub(crate) fn next_departure(&self) -> Option<(i32, Departure)> {
        self.departures.first_key_value().map(|(hour, departure)| (*hour, *departure))
    }

    /// A departure is no longer on disk. Another one of the same window may be.
    pub(crate) fn deleted(&mut self, hour: i32, departure: Departure) {
        if self.departures.get(&hour) == Some(&departure) {
            self.departures.remove(&hour);
        }
    }

    /// Windows of which something has left after `entry`.
    pub(crate) fn left_after(
        &self,
        hours: RangeInclusive<i32>,
        entry: u64,
    ) -> impl Iterator<Item = i32> {
        let departures = self.departures.range(hours);
        departures.filter(move |(_, departure)| departure.entry > entry).map(|(hour, _)| *hour)
    }

    /// Latecomers by window, as all replicas know them: the hour, and the last entry that has sealed some.
    pub(crate) fn latecomers(&self) -> impl Iterator<Item = (i32, u64)> {
        self.latecomers.iter().map(|(hour, late)| (*hour, late.sealed_at))
    }

    /// Adds it to the counters' record.
    pub(crate) fn put(&self, record: &mut RecordWriter) {
        record.uvarint(self.latecomers.len() as u64);
        for (hour, late) in &self.latecomers {
            record.varint(i64::from(*hour));
            record.uvarint(late.sealed_at).uvarint(late.bytes).uvarint(late.left_by);
        }
        record.uvarint(self.departures.len() as u64);
        for (hour, departure) in &self.departures {
            record.varint(i64::from(*hour)).u8(u8::from(departure.is_whole));
        }
    }

    /// Reads it back, for a partition that has closed `days`.
    pub(crate) fn take(
        record: &mut FieldReader<'_>,
        days: &ClosedDays,
    ) -> Result<Self, RecordError> {
        let mut windows = Self::default();
        windows.follow(days);
        for _ in 0..record.uvarint()? {
            let hour = record.varint32()?;
            let (sealed_at, bytes) = (record.uvarint()?, record.uvarint()?);
            let left_by = record.uvarint()?;
            windows.latecomers.insert(hour, LatecomerChunks { sealed_at, bytes, left_by });
        }
        for _ in 0..record.uvarint()? {
            let hour = record.varint32()?;
            // No query is older than the restart.
            let departure = Departure { entry: 0, is_whole: record.u8()? != 0 };
            windows.departures.insert(hour, departure);
        }
        Ok(windows)
    }
}
