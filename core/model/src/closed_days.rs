//! What a partition has closed of its samples, day by day, and how much of that the archive has.
//!
//! A `close` in a partition's log fixes a set: the samples that are older than an instant, and came by that entry.
//! Every replica has the same one, and nothing joins it later. What comes for a closed window after that is a
//! *latecomer*, and belongs to the next close. So there is one way into the archive for all samples:
//!
//! ```text
//!  entry                 40            90                  130
//!  sample at 01:00   ●   │             │                   │      ● in the set of 40
//!  the same, later       │     ○       │                   │      ○ in the set of 90, not in that of 40
//!  sample at 03:00       ●             │                   │      ● in the set of 90
//!                        close 02:00   close 04:00         close 06:00
//! ```
//!
//! The partition keeps each sample until a receipt says that the archive has the set with it. Samples of the days
//! before the newest archived one then leave. Until the archive has all of a day, the partition is asked for that day,
//! too.
//!
//! Imports and restores add samples to the archive that no partition has. Receipts carry the newest of their timestamps,
//! the *reach*, and the partition is complete only after it.
//!
//! This is a part of a head's state: a function of the log's entries. Receipts tell what is a fact for good, so one
//! that comes late, or twice, does no harm.

mod codec;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::day::Day;
use crate::series::SeriesRef;
use crate::time::TimestampMs;

/// Series that are named for each window that stays. There may be more.
pub const KEPT_SERIES_MAX: usize = 100;

/// The samples that one `close` has fixed. Of two in one log the later one has all that the earlier one has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(u64, TimestampMs)", into = "(u64, TimestampMs)")]
pub struct Closing {
    /// They came by this entry.
    pub entry: u64,
    /// They are older than this, which is the end of a window.
    pub before_ms: TimestampMs,
}

/// What the archive got of a day: the samples of `to` without those of `from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClosedSpan {
    /// What it has already, or gets otherwise.
    pub from: Closing,
    /// What it has with that.
    pub to: Closing,
}

/// That the archive has samples, read back and committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The number of the merge which has brought them there.
    pub merge: u64,
    /// The partition's generation: of which log the entries are.
    pub generation: u64,
    /// Which day they are of.
    pub day: Day,
    /// Which of the partition's samples.
    pub spans: Vec<ClosedSpan>,
    /// Days up to this one leave the partition, as far as the archive has them.
    pub leaves: Day,
    /// The newest sample that an import or a restore has added to the archive; [`TimestampMs::MIN`] without any.
    pub reach_ms: TimestampMs,
}

/// A day of which a partition has closed samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClosedDay {
    /// The last entry that has closed or added some.
    pub changed: u64,
    /// What the archive has of them.
    pub received: Closing,
}

/// A window that stays, because something in it cannot be read, and so the archive lacks it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct KeptWindow {
    /// What had left of it before.
    left: Closing,
    /// The first series that this is about, ascending.
    series: Vec<SeriesRef>,
}

/// A partition's closed days. There are as many as the archive has not got yet, two more, and those that latecomers are
/// for: at most as many as the archive keeps raw samples. So it is with windows that stay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedDays {
    last: Closing,
    merge: u64,
    generation: u64,
    left: Day,
    reach_ms: TimestampMs,
    /// By their first instant.
    kept: BTreeMap<TimestampMs, KeptWindow>,
    days: BTreeMap<Day, ClosedDay>,
}

impl Closing {
    /// Without any sample.
    pub const NONE: Self = Self { entry: 0, before_ms: TimestampMs::MIN };

    /// Whether it has the sample at `t` that came with `entry`.
    #[must_use]
    pub const fn has(self, entry: u64, t: TimestampMs) -> bool {
        entry <= self.entry && t < self.before_ms
    }

    /// What the archive has of a day with `spans`, if it has this. A span counts if nothing is missing before it.
    #[must_use]
    pub fn joined(self, spans: impl IntoIterator<Item = ClosedSpan>) -> Self {
        let mut spans: Vec<ClosedSpan> = spans.into_iter().collect();
        spans.sort_unstable();
        spans.iter().fold(self, |has, span| if span.from <= has { has.max(span.to) } else { has })
    }

    /// Whether nothing that is closed later can be of `day`, but for latecomers.
    #[must_use]
    pub const fn is_past(self, day: Day) -> bool {
        self.before_ms > day.end_ms()
    }
}

impl From<(u64, TimestampMs)> for Closing {
    fn from((entry, before_ms): (u64, TimestampMs)) -> Self {
        Self { entry, before_ms }
    }
}

impl From<Closing> for (u64, TimestampMs) {
    fn from(closing: Closing) -> Self {
        (closing.entry, closing.before_ms)
    }
}

impl ClosedSpan {
    /// Whether it has the sample at `t` that came with `entry`.
    #[must_use]
    pub const fn has(self, entry: u64, t: TimestampMs) -> bool {
        self.to.has(entry, t) && !self.from.has(entry, t)
    }
}

impl ClosedDays {
    /// Applies the `close` at `entry`. `days` are those with samples from the last closed instant up to `before_ms`. A
    /// partition that is being split must not get here: its copy has not closed them, and goes on taking samples.
    pub fn close(&mut self, closing: Closing, days: impl IntoIterator<Item = Day>) {
        let before_ms = closing.before_ms.max(self.last.before_ms);
        self.last = Closing { entry: closing.entry, before_ms };
        for day in days {
            self.change(day, closing.entry, Closing::NONE);
        }
    }

    /// Notes a sample that `entry` has added. Costs one comparison if it is no latecomer.
    #[inline]
    pub fn note(&mut self, entry: u64, t: TimestampMs) {
        if t < self.last.before_ms {
            // Of a day without closed samples there are none that the archive lacks.
            let received = Closing { entry: entry.saturating_sub(1), ..self.last };
            self.change(Day::of(t), entry, received);
        }
    }

    #[cold]
    fn change(&mut self, day: Day, entry: u64, received: Closing) {
        let new = ClosedDay { changed: entry, received };
        self.days.entry(day).or_insert(new).changed = entry;
    }

    /// Applies a receipt. [`ClosedDays::leaving`] then tells what leaves.
    pub fn receive(&mut self, receipt: &Receipt) {
        if let Some(day) = self.days.get_mut(&receipt.day) {
            day.received = day.received.joined(receipt.spans.iter().copied());
        }
        self.merge = self.merge.max(receipt.merge);
        self.generation = receipt.generation;
        self.left = self.left.max(receipt.leaves);
        self.reach_ms = self.reach_ms.max(receipt.reach_ms);
        let left = self.left;
        self.days.retain(|day, closed| *day > left || !closed.is_received(*day));
    }

    /// Forgets the receipts of an archive that has no samples. The partition is then complete for all times.
    pub const fn forget_archive(&mut self) {
        (self.merge, self.generation, self.reach_ms) = (0, 0, TimestampMs::MIN);
    }

    /// Nothing leaves any more of the window that begins at `start_ms`: the archive gets the rest of it, but not all that
    /// these series have there. Whoever asks for that is told so by the partition.
    pub fn keep(&mut self, start_ms: TimestampMs, series: impl IntoIterator<Item = SeriesRef>) {
        let left = self.leaving(start_ms);
        let new = || KeptWindow { left, series: Vec::new() };
        let known = &mut self.kept.entry(start_ms).or_insert_with(new).series;
        known.extend(series);
        known.sort_unstable();
        known.dedup();
        known.truncate(KEPT_SERIES_MAX);
    }

    /// Whether the window that begins at `start_ms` stays.
    #[must_use]
    pub fn is_kept(&self, start_ms: TimestampMs) -> bool {
        self.kept.contains_key(&start_ms)
    }

    /// The windows that stay, by their first instant, ascending, each with series that cannot be read there.
    pub fn kept(&self) -> impl Iterator<Item = (TimestampMs, &[SeriesRef])> {
        self.kept.iter().map(|(start_ms, kept)| (*start_ms, kept.series.as_slice()))
    }

    /// Which samples leave of the window that begins at `start_ms`: their day is over here, and the archive has them.
    #[must_use]
    pub fn leaving(&self, start_ms: TimestampMs) -> Closing {
        if let Some(kept) = self.kept.get(&start_ms) {
            return kept.left;
        }
        let received = |day| self.days.get(&day).map_or(self.last, |closed| closed.received);
        // Midnight belongs to the day before, and is in the first window of the next one.
        let (of_first, of_others) = (Day::of(start_ms), Day::of(start_ms.saturating_add(1)));
        if of_others > self.left {
            return Closing::NONE;
        }
        received(of_first).min(received(of_others))
    }

    /// The archive has all older samples that can be read, and they have left.
    #[must_use]
    pub fn all_left_before_ms(&self) -> TimestampMs {
        // Of the days up to the newest that has left, only those are here of which the archive lacks some.
        let first = self.days.keys().next().map_or(self.left, |day| self.left.min(day.previous()));
        first.end_ms().min(self.last.before_ms)
    }

    /// Whether latecomers wait for the next close.
    #[must_use]
    pub fn has_latecomers(&self) -> bool {
        self.latecomer_days().next().is_some()
    }

    /// The days of which latecomers wait for the next close, ascending.
    pub fn latecomer_days(&self) -> impl Iterator<Item = Day> {
        self.iter().filter(|(_, closed)| closed.changed > self.last.entry).map(|(day, _)| day)
    }

    /// Forgets the days whose samples are all older than `before_ms`, and deleted.
    pub fn drop_before(&mut self, before_ms: TimestampMs) {
        self.days.retain(|day, _| day.end_ms() >= before_ms);
        self.kept = self.kept.split_off(&before_ms);
    }

    /// The last close.
    #[must_use]
    pub const fn last(&self) -> Closing {
        self.last
    }

    /// The newest merge that it has a receipt of.
    #[must_use]
    pub const fn merge(&self) -> u64 {
        self.merge
    }

    /// The generation of the last receipt; 0 without any. Where the partition has another one by now, its log was cut
    /// since, or it was split off: a receipt without samples has to come first, so that the archive is asked as well.
    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.generation
    }

    /// The newest day that has left. Of this and older ones, the partition has only what the archive may lack.
    #[must_use]
    pub const fn left(&self) -> Day {
        if self.merge == 0 { Day::NONE } else { self.left }
    }

    /// As [`Self::left`], but [`Self::forget_archive`] does not reset it: it decides where a head stores late samples.
    #[must_use]
    pub const fn ever_left(&self) -> Day {
        self.left
    }

    /// The highest [`Receipt::reach_ms`].
    #[must_use]
    pub const fn reach_ms(&self) -> TimestampMs {
        self.reach_ms
    }

    /// From this instant on, the archive has no sample that the partition lacks.
    #[must_use]
    pub fn complete_since_ms(&self) -> TimestampMs {
        match self.left().end_ms().max(self.reach_ms) {
            TimestampMs::MIN => TimestampMs::MIN,
            last_ms => last_ms.saturating_add(1),
        }
    }

    /// The days that it has closed samples of, ascending.
    pub fn iter(&self) -> impl Iterator<Item = (Day, ClosedDay)> {
        self.days.iter().map(|(day, closed)| (*day, *closed))
    }
}

impl Default for Receipt {
    fn default() -> Self {
        let (day, leaves, reach_ms) = (Day::NONE, Day::NONE, TimestampMs::MIN);
        Self { merge: 0, generation: 0, day, spans: Vec::new(), leaves, reach_ms }
    }
}

impl Default for ClosedDays {
    fn default() -> Self {
        Self {
            last: Closing::NONE,
            merge: 0,
            generation: 0,
            left: Day::NONE,
            reach_ms: TimestampMs::MIN,
            kept: BTreeMap::new(),
            days: BTreeMap::new(),
        }
    }
}

impl ClosedDay {
    fn is_received(self, day: Day) -> bool {
        self.changed <= self.received.entry && self.received.is_past(day)
    }
}
