//! How long samples stay: from what a node holds to the instant before which it forgets, and takes none.
//!
//! Pure: the caller hands in what the heads report and proposes the result to each partition,
//! whose log then decides. Time is the newest sample's, never a clock's, so a node that stood
//! still for a month does not wake up and delete what it has, and old samples can be loaded in their order.
//! A sample from a clock that jumped ahead must not expire the others, so samples after a gap count only once they have
//! continued for a while ([`Held::confirmed_ms`]).

mod current;
mod sizes;

use std::collections::BTreeMap;
use std::fmt;

use config::{RequestedRetention, larger_size_limit};
use head::{Extent, WINDOW_HOURS, window_start_ms};
use model::closed_days::ClosedDays;
use model::size::format_size;
use model::time::format_duration;
use model::{Tier, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::partitions::append::FUTURE_MS_MAX;
use crate::partitions::recent::RecentSamples;
use crate::partitions::{LocalPartition, LocalPartitions};

pub use current::RawRetention;
pub(crate) use current::{CurrentRetention, NodesRetention};
pub(crate) use sizes::{ReplicaSizes, SizeCounter};

const HOUR_MS: i64 = 3_600_000;
const WINDOW_MS: i64 = WINDOW_HOURS as i64 * HOUR_MS;

/// How long samples have to continue after a gap before they count as the present.
pub(crate) const CONFIRMATION_MS: i64 = 24 * HOUR_MS;

/// How long samples are kept on the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionLimits {
    /// `--storage.retention.time` in milliseconds; 0 for no limit.
    pub age_ms: i64,
    /// `--storage.retention.size` in bytes of sealed chunks; 0 for no limit.
    pub bytes: u64,
}

/// What the heads hold together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Held {
    /// The newest timestamp of any sample; `None` without samples.
    pub(crate) newest_ms: Option<TimestampMs>,
    /// Bytes of sealed chunks by window hour.
    pub(crate) windows: BTreeMap<i32, u64>,
}

/// The oldest timestamp that is taken, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Horizon {
    /// In milliseconds since the Unix epoch.
    pub(crate) oldest_ms: TimestampMs,
    /// The `--storage.retention.time` from which it follows; `None` when older samples were deleted for another reason.
    age_ms: Option<i64>,
}

/// The instant before which everything is to be forgotten; `None` when nothing is. It is the end of
/// a window, and never so late that the newest samples would go.
pub(crate) fn cut(held: &Held, limits: RetentionLimits) -> Option<TimestampMs> {
    let newest_ms = held.newest_ms?;
    let by_age = by_age(newest_ms, limits);
    let latest_ms = newest_ms.saturating_sub(i64::from(WINDOW_HOURS) * HOUR_MS);
    let by_size = by_size(&held.windows, limits.bytes).map(|cut_ms| cut_ms.min(latest_ms));
    by_age.max(by_size.map(window_start_ms))
}

/// The same for a partition whose days leave for an archive: nothing that the archive lacks. The archive deletes old days
/// by itself, counted from the newest one that it has, and so what belongs to them goes here: metadata, exemplars,
/// and windows that could not leave. A sample that is on its way to the log is never that old: days leave long after newer
/// ones have come.
pub(crate) fn cut_beside_archive(closed: &ClosedDays, limits: RetentionLimits) -> TimestampMs {
    let by_age = by_age(closed.left().end_ms(), limits).unwrap_or(TimestampMs::MIN);
    by_age.min(closed.all_left_before_ms())
}

/// The oldest timestamp that is taken: the next look at retention would delete older samples.
pub(crate) fn horizon(extent: Extent, limits: RetentionLimits) -> Horizon {
    let by_age = by_age(extent.newest_ms, limits).unwrap_or(TimestampMs::MIN);
    if by_age < extent.dropped_before_ms {
        return Horizon { oldest_ms: extent.dropped_before_ms, age_ms: None };
    }
    Horizon { oldest_ms: by_age, age_ms: Some(limits.age_ms) }
}

/// The end of the last window whose samples are all older than they may be.
fn by_age(newest_ms: TimestampMs, limits: RetentionLimits) -> Option<TimestampMs> {
    (limits.age_ms > 0).then(|| window_start_ms(newest_ms.saturating_sub(limits.age_ms)))
}

/// The end of the newest window that does not fit into `bytes` together with those after it.
fn by_size(windows: &BTreeMap<i32, u64>, bytes: u64) -> Option<TimestampMs> {
    if bytes == 0 {
        return None;
    }
    let mut sum = 0_u64;
    let first_too_many = windows.iter().rev().find(|(_, window)| {
        sum = sum.saturating_add(**window);
        sum > bytes
    });
    first_too_many.map(|(hour, _)| (i64::from(*hour) + i64::from(WINDOW_HOURS)) * HOUR_MS)
}

impl RetentionLimits {
    /// Keeps what either keeps.
    pub(crate) fn longest(self, other: Self) -> Self {
        let bytes = larger_size_limit(self.bytes, other.bytes);
        Self { age_ms: self.age_ms.max(other.age_ms), bytes }
    }

    /// What applies to a node without any data.
    pub(crate) fn of_new_node(requested: &RequestedRetention) -> Self {
        let age_ms = requested.age_ms.unwrap_or(Tier::Raw.retention_default_ms());
        Self { age_ms, bytes: requested.bytes.unwrap_or(0) }
    }

    /// The longest gap in samples that retention does not wait after.
    pub(crate) fn gap_ms(self) -> i64 {
        self.age_ms.min(CONFIRMATION_MS)
    }
}

impl fmt::Display for RetentionLimits {
    /// As Prometheus shows it: `15d or 10GiB`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_duration(self.age_ms))?;
        if self.bytes == 0 { Ok(()) } else { write!(f, " or {}", format_size(self.bytes)) }
    }
}

impl fmt::Display for Horizon {
    /// Why older samples are not taken, and what to do about it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { oldest_ms, age_ms } = self;
        match age_ms.map(format_duration) {
            Some(age) => write!(
                f,
                "--storage.retention.time={age} keeps no samples from before {oldest_ms}; raise it to store older ones, or use `varve import`"
            ),
            None => write!(
                f,
                "all samples from before {oldest_ms} have been deleted, by a shorter --storage.retention.time or \
                 by --storage.retention.size"
            ),
        }
    }
}

impl Held {
    /// What these partitions hold.
    pub(crate) fn of(partitions: &[LocalPartition]) -> Self {
        let mut held = Self::default();
        for local in partitions.iter().filter(|local| !local.is_copy()) {
            let head = local.group.machine();
            let stats = head.stats();
            held.add((stats.samples > 0).then_some(stats.newest_ms), head.window_bytes());
        }
        held
    }

    /// What the node holds, with the times of the newest samples of other nodes.
    pub(crate) fn with_recent(partitions: &LocalPartitions) -> Self {
        let mut held = Self::of(&partitions.all());
        held.add_recent(partitions.recent());
        held
    }

    pub(super) fn add_recent(&mut self, recent: &RecentSamples) {
        for t in recent.times_ms() {
            self.add(Some(t), []);
        }
    }

    /// The start of each window, and the newest timestamp.
    pub(crate) fn times_ms(&self) -> Vec<TimestampMs> {
        self.windows.keys().map(|hour| i64::from(*hour) * HOUR_MS).chain(self.newest_ms).collect()
    }

    /// Adds what one head holds.
    pub(crate) fn add(
        &mut self,
        newest_ms: Option<TimestampMs>,
        windows: impl IntoIterator<Item = (i32, u64)>,
    ) {
        self.newest_ms = self.newest_ms.max(newest_ms);
        for (hour, bytes) in windows {
            *self.windows.entry(hour).or_default() += bytes;
        }
        if let Some(newest_ms) = newest_ms {
            self.note(newest_ms);
        }
    }

    /// Notes that there are, or were, samples at `t`, although no sealed chunk may show it.
    pub(crate) fn note(&mut self, t: TimestampMs) {
        if let Ok(hour) = i32::try_from(window_start_ms(t) / HOUR_MS) {
            self.windows.entry(hour).or_default();
        }
    }

    /// The retention by which a partition has dropped the samples before `dropped_before_ms`; `None` if it never has.
    pub(crate) fn age_at(
        &self,
        dropped_before_ms: TimestampMs,
        now_ms: TimestampMs,
    ) -> Option<i64> {
        // A partition that was never cut has the first instant but one.
        let newest_ms = self.confirmed_ms(now_ms, CONFIRMATION_MS);
        let newest_ms = newest_ms.filter(|_| dropped_before_ms > TimestampMs::MIN + 1)?;
        Some(window_start_ms(newest_ms.saturating_sub(dropped_before_ms)))
    }

    /// Whether a size limit of `bytes` leaves no room for older windows.
    pub(crate) fn fills(&self, bytes: u64) -> bool {
        let largest = self.windows.values().copied().max().unwrap_or(0);
        self.windows.values().sum::<u64>().saturating_add(largest.saturating_mul(2)) > bytes
    }

    /// The newest timestamp, without samples that are ahead of the clock, and without those after a gap of more than
    /// `gap_ms` that have not continued for as long, or for a day.
    pub(crate) fn confirmed_ms(&self, now_ms: TimestampMs, gap_ms: i64) -> Option<TimestampMs> {
        let (newest_ms, latest_ms) = (self.newest_ms?, now_ms.saturating_add(FUTURE_MS_MAX));
        let starts = self.windows.keys().rev().map(|hour| i64::from(*hour) * HOUR_MS);
        // The first and the last of them may have a single sample.
        let count = usize::try_from(gap_ms.min(CONFIRMATION_MS) / WINDOW_MS).unwrap_or(0) + 2;
        let starts: Vec<_> = starts.filter(|start_ms| *start_ms <= latest_ms).take(count).collect();
        match starts.windows(2).rfind(|pair| pair[0] - pair[1] - WINDOW_MS > gap_ms) {
            Some(pair) => Some(pair[1] + WINDOW_MS - 1),
            None if newest_ms <= latest_ms => Some(newest_ms),
            None => starts.first().copied(),
        }
    }
}

#[cfg(test)]
mod tests {
    use model::Day;
    use model::closed_days::{ClosedSpan, Closing, Receipt};

    use super::*;

    const DAY_MS: i64 = 24 * HOUR_MS;

    fn held(newest_hour: i64, windows: &[(i32, u64)]) -> Held {
        let mut held = Held::default();
        held.add(Some(newest_hour * HOUR_MS), windows.iter().copied());
        held
    }

    #[test]
    fn the_older_limit_yields_to_the_stricter_one() {
        let windows = [(0, 50), (2, 50), (4, 50), (6, 50)];
        let limits = |age_ms, bytes| RetentionLimits { age_ms, bytes };
        for (age_ms, bytes, expected_hour) in [
            (0, 0, None),
            (DAY_MS, 0, Some(-16)),
            (3 * HOUR_MS, 0, Some(4)),
            (0, 1_000, None),
            (0, 200, None),
            (0, 199, Some(2)),
            (0, 100, Some(4)),
            (0, 99, Some(6)),
            // The newest two hours stay, whatever the size.
            (0, 1, Some(6)),
            (3 * HOUR_MS, 199, Some(4)),
            (5 * HOUR_MS, 100, Some(4)),
        ] {
            let cut_ms = cut(&held(8, &windows), limits(age_ms, bytes));
            assert_eq!(cut_ms, expected_hour.map(|h: i64| h * HOUR_MS), "{age_ms} ms, {bytes} B");
        }
    }

    #[test]
    fn beside_an_archive_nothing_goes_that_it_lacks() {
        let limits = RetentionLimits { age_ms: 3 * DAY_MS, bytes: 1 };
        let mut closed = ClosedDays::default();
        assert_eq!(cut_beside_archive(&closed, limits), TimestampMs::MIN);
        let last = Closing { entry: 9, before_ms: 10 * DAY_MS + 2 * HOUR_MS };
        closed.close(last, [Day(2), Day(8), Day(9)]);
        let spans = vec![ClosedSpan { from: Closing::NONE, to: last }];
        for (day, leaves, expected_day) in [(8, 8, 2), (9, 9, 2), (2, 9, 7)] {
            let (day, leaves, spans) = (Day(day), Day(leaves), spans.clone());
            closed.receive(&Receipt {
                merge: 1,
                generation: 1,
                day,
                spans,
                leaves,
                ..<_>::default()
            });
            assert_eq!(cut_beside_archive(&closed, limits), expected_day * DAY_MS, "{day:?}");
        }
        closed.note(12, 4 * DAY_MS + 1);
        assert_eq!(cut_beside_archive(&closed, limits), 4 * DAY_MS, "a latecomer");
    }

    #[test]
    fn what_would_be_forgotten_is_not_taken_and_the_text_says_why() {
        let extent = |dropped_hour, newest_hour| Extent {
            dropped_before_ms: dropped_hour * HOUR_MS,
            newest_ms: newest_hour * HOUR_MS,
        };
        let limits = RetentionLimits { age_ms: DAY_MS, bytes: 0 };
        let by_age = "--storage.retention.time=1d keeps no samples from before";
        let by_other = "all samples from before";
        for (extent, expected_hour, why) in [
            (extent(0, 101), 76, by_age),
            (extent(76, 101), 76, by_age),
            (extent(90, 101), 90, by_other),
            (Extent::NONE.join(extent(90, 101)), 90, by_other),
        ] {
            let horizon = horizon(extent, limits);
            assert_eq!(horizon.oldest_ms, expected_hour * HOUR_MS, "{extent:?}");
            assert!(horizon.to_string().starts_with(why), "{horizon}");
            let mut held = Held::default();
            held.add(Some(extent.newest_ms), []);
            assert!(cut(&held, limits).unwrap() <= horizon.oldest_ms, "it would be deleted");
        }
        assert_eq!(horizon(Extent::NONE, limits).oldest_ms, i64::MIN);
    }

    #[test]
    fn samples_after_a_gap_count_once_they_have_continued() {
        const YEAR: i32 = 365 * 24;
        let confirmed_hour = |hours_after: i32, now_hour: i32, gap_ms| {
            let after = (YEAR..=YEAR + hours_after).step_by(2);
            let windows: Vec<_> =
                [0, 2, 4].into_iter().chain(after).map(|hour| (hour, 1)).collect();
            let held = held(i64::from(YEAR + hours_after), &windows);
            let confirmed_ms = held.confirmed_ms(i64::from(now_hour) * HOUR_MS, gap_ms);
            i32::try_from(confirmed_ms.unwrap() / HOUR_MS).unwrap()
        };
        assert_eq!(confirmed_hour(0, YEAR, DAY_MS), 5);
        assert_eq!(confirmed_hour(24, YEAR + 24, DAY_MS), 5);
        assert_eq!(confirmed_hour(26, YEAR + 26, DAY_MS), YEAR + 26);
        assert_eq!(confirmed_hour(26, 5, DAY_MS), 4, "the clock was set back");
        assert_eq!(confirmed_hour(2, YEAR + 2, 2 * HOUR_MS), 5);
        assert_eq!(confirmed_hour(4, YEAR + 4, 2 * HOUR_MS), YEAR + 4, "a short retention");
        assert_eq!(confirmed_hour(0, YEAR, 400 * DAY_MS), YEAR, "a gap that is allowed");
    }

    #[test]
    fn without_samples_there_is_no_time() {
        assert_eq!(cut(&Held::default(), RetentionLimits { age_ms: DAY_MS, bytes: 1 }), None);
    }
}
