//! Times and durations, as in Go's `time`.

mod layout;
mod parse;

use std::fmt;

use chrono::{DateTime, Datelike as _, FixedOffset, NaiveDate, TimeDelta, Timelike as _, Utc};
use model::TimestampMs;

pub(crate) use self::layout::{DAYS, MONTHS};
use crate::zone::TimeZone;

/// What Go shows for a time that was never set: the first second of year 1.
pub(super) const ZERO_TIME_MS: TimestampMs = -62_135_596_800_000;

const LAST_TIME_MS: TimestampMs = 253_402_300_799_999;

/// How `fmt` prints a time.
const DEFAULT_LAYOUT: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

/// How a time is written in JSON.
pub(super) const RFC_3339: &str = "2006-01-02T15:04:05.999999999Z07:00";

/// An instant, and the zone in which it is shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Time {
    pub(super) at: DateTime<Utc>,
    pub(super) zone: TimeZone,
}

impl Time {
    /// A time in UTC, up to the year 9999.
    pub(super) fn from_ms(ms: TimestampMs) -> Self {
        let at = DateTime::from_timestamp_millis(ms.clamp(ZERO_TIME_MS, LAST_TIME_MS));
        Self { at: at.unwrap_or_default(), zone: TimeZone::UTC }
    }

    pub(super) fn in_zone(&self, zone: &TimeZone) -> Self {
        Self { at: self.at, zone: zone.clone() }
    }

    pub(super) fn wall_clock(&self) -> DateTime<FixedOffset> {
        self.zone.wall_clock(self.at)
    }

    /// Nanoseconds since the zero time.
    pub(super) fn absolute_ns(&self) -> i128 {
        let seconds = self.at.timestamp() - ZERO_TIME_MS / 1_000;
        i128::from(seconds) * 1_000_000_000 + i128::from(self.at.nanosecond())
    }

    /// Nanoseconds since `earlier`, saturating.
    pub(super) fn since(&self, earlier: &Self) -> i64 {
        let ns = self.absolute_ns() - earlier.absolute_ns();
        i64::try_from(ns).unwrap_or(if ns < 0 { i64::MIN } else { i64::MAX })
    }

    /// `None` if the result is out of range, here and below.
    pub(super) fn add(&self, ns: i64) -> Option<Self> {
        let at = self.at.checked_add_signed(TimeDelta::nanoseconds(ns))?;
        Some(Self { at, zone: self.zone.clone() })
    }

    /// The previous multiple of a duration since the zero time, or the nearest one.
    pub(super) fn to_multiple(&self, unit_ns: i64, is_nearest: bool) -> Option<Self> {
        if unit_ns <= 0 {
            return Some(self.clone());
        }
        let rest = i64::try_from(self.absolute_ns().rem_euclid(unit_ns.into())).ok()?;
        self.add(if is_nearest && rest >= unit_ns - rest { unit_ns - rest } else { -rest })
    }

    /// The same time of day on another date. Days that a month lacks carry over into the next one.
    pub(super) fn add_date(&self, years: i64, months: i64, days: i64) -> Option<Self> {
        let wall = self.wall_clock();
        let month = years.checked_add(wall.year().into())?.checked_mul(12)?;
        let month = month.checked_add(months)?.checked_add(wall.month0().into())?;
        let month = i32::try_from(month).ok()?;
        let (year, month) = (month.div_euclid(12), month.rem_euclid(12).unsigned_abs() + 1);
        let first = NaiveDate::from_ymd_opt(year, month, 1)?.and_time(wall.time()).and_utc();
        let days = TimeDelta::try_days(days.checked_add(wall.day0().into())?)?;
        let moved = first.checked_add_signed(days)?;
        // Two lookups give Go's result for the hours that a transition skips or repeats.
        let by_offset_at =
            |at| moved.checked_sub_signed(TimeDelta::seconds(self.zone.period(at).offset_s.into()));
        Some(Self { at: by_offset_at(by_offset_at(moved)?)?, zone: self.zone.clone() })
    }

    /// As an expression in Go.
    pub(super) fn to_source(&self) -> String {
        let wall = self.wall_clock();
        let zone = match &self.zone {
            zone if zone.is_local() => "Local".to_owned(),
            zone if *zone == TimeZone::UTC => "UTC".to_owned(),
            zone => format!("Location({})", promql::quote(zone.name())),
        };
        let middle = wall.format("%B, %-d, %-H, %-M, %-S");
        format!("time.Date({}, time.{middle}, {}, time.{zone})", wall.year(), wall.nanosecond())
    }

    /// Go's binary encoding: a version, seconds, nanoseconds and the offset.
    pub(super) fn to_binary(&self) -> Vec<u8> {
        let offset_s = self.zone.period(self.at).offset_s;
        let minutes = if self.zone == TimeZone::UTC { -1 } else { offset_s / 60 };
        let seconds = Some((offset_s % 60).to_le_bytes()[0]).filter(|seconds| *seconds != 0);
        let mut bytes = vec![1 + u8::from(seconds.is_some())];
        bytes.extend((self.at.timestamp() - ZERO_TIME_MS / 1_000).to_be_bytes());
        bytes.extend(self.at.nanosecond().to_be_bytes());
        bytes.extend(&minutes.to_be_bytes()[2..]);
        bytes.extend(seconds);
        bytes
    }
}

impl fmt::Display for Time {
    /// `2015-06-23 13:19:44.128 +0000 UTC`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format(DEFAULT_LAYOUT))
    }
}

/// How a duration prints: `1h0m0.5s`
pub(crate) fn duration_text(ns: i64) -> String {
    let size = ns.unsigned_abs();
    let sign = if ns < 0 { "-" } else { "" };
    let (unit, unit_ns, digits) = match size {
        0 => return "0s".to_owned(),
        1..1_000 => ("ns", 1, 0),
        1_000..1_000_000 => ("µs", 1_000, 3),
        1_000_000..1_000_000_000 => ("ms", 1_000_000, 6),
        _ => ("s", 1_000_000_000, 9),
    };
    let whole = size / unit_ns;
    let fraction = format!("{:0digits$}", size % unit_ns);
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    let (hours, minutes, seconds) = (whole / 3_600, whole / 60 % 60, whole % 60);
    match (unit, hours, whole) {
        ("s", 1.., _) => format!("{sign}{hours}h{minutes}m{seconds}{point}{fraction}s"),
        ("s", 0, 60..) => format!("{sign}{minutes}m{seconds}{point}{fraction}s"),
        _ => format!("{sign}{whole}{point}{fraction}{unit}"),
    }
}

#[cfg(test)]
mod tests;
