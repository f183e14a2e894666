//! Days of the archive.

use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::calendar::{civil, day_number};
use crate::time::{TimeRange, TimestampMs};

/// Milliseconds of a day.
const DAY_MS: i64 = 86_400_000;

/// What [`Day::NONE`] is shown as.
const NONE: &str = "none";

/// Beyond what any timestamp reaches.
const YEAR_MAX: i64 = 1_000_000_000;

/// A day in UTC that begins after midnight and ends with the next one: `(00:00, 24:00]`.
///
/// PromQL's windows are open on the left, too, and so are the rows of tiers. So each of them that ends within a day, or
/// with it, looks at that day and earlier ones alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Day(
    /// Days since 1970-01-01.
    pub i64,
);

impl Day {
    /// Before all others: where nothing has happened yet.
    pub const NONE: Self = Self(i64::MIN / DAY_MS - 2);

    /// The one that a sample belongs to.
    #[must_use]
    pub const fn of(t: TimestampMs) -> Self {
        Self(t.saturating_sub(1).div_euclid(DAY_MS))
    }

    /// As [`Day::of`], where [`TimestampMs::MIN`] stands for no sample.
    #[must_use]
    pub const fn of_newest(t: TimestampMs) -> Self {
        if t == TimestampMs::MIN { Self::NONE } else { Self::of(t) }
    }

    /// Its last instant, which is midnight.
    #[must_use]
    pub const fn end_ms(self) -> TimestampMs {
        self.0.saturating_add(1).saturating_mul(DAY_MS)
    }

    /// The times of its samples.
    #[must_use]
    pub const fn range(self) -> TimeRange {
        TimeRange::new(self.previous().end_ms().saturating_add(1), self.end_ms())
    }

    /// The day before.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// The first day of its month.
    #[must_use]
    pub const fn first_of_month(self) -> Self {
        let (_, _, day) = civil(self.0);
        Self(self.0 - (day - 1))
    }

    /// Reads what [`Day`] is shown as, and nothing else.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text == NONE {
            return Some(Self::NONE);
        }
        let (year_month, day) = text.rsplit_once('-')?;
        let (year, month) = year_month.rsplit_once('-')?;
        let (month, day): (i64, i64) = (month.parse().ok()?, day.parse().ok()?);
        let year = year.parse().ok().filter(|year| (-YEAR_MAX..=YEAR_MAX).contains(year))?;
        let is_month = (1..=12).contains(&month) && (1..=31).contains(&day);
        let found = is_month.then(|| Self(day_number(year, month) + day - 1))?;
        (found.to_string() == text).then_some(found)
    }
}

/// Its date, as `2026-11-22`, or `none`. Years that need more than four digits have a sign.
impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::NONE {
            return f.write_str(NONE);
        }
        let (year, month, day) = civil(self.0);
        match year {
            0..=9_999 => write!(f, "{year:04}")?,
            _ => write!(f, "{year:+05}")?,
        }
        write!(f, "-{month:02}-{day:02}")
    }
}

impl Serialize for Day {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Day {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| D::Error::custom(format!("invalid value {text:?}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn midnight_belongs_to_the_day_that_it_ends() {
        for (t, day) in [(0, -1), (1, 0), (DAY_MS, 0), (DAY_MS + 1, 1), (-DAY_MS, -2)] {
            assert_eq!(Day::of(t), Day(day), "{t}");
        }
        assert_eq!((Day(0).end_ms(), Day(0).previous()), (DAY_MS, Day(-1)));
    }

    #[test]
    fn a_day_is_shown_as_its_date_and_read_back() {
        for (day, text) in [
            (Day(0), "1970-01-01"),
            (Day(20_779), "2026-11-22"),
            (Day(-1), "1969-12-31"),
            (Day(11_016), "2000-02-29"),
            (Day::of(253_402_300_800_001), "+10000-01-01"),
            (Day(-719_529), "-0001-12-31"),
            (Day::NONE, "none"),
        ] {
            assert_eq!((day.to_string().as_str(), Day::parse(text)), (text, Some(day)));
        }
        for day in [Day::of(TimestampMs::MIN), Day::of(TimestampMs::MAX)] {
            assert_eq!(Day::parse(&day.to_string()), Some(day));
        }
        for text in ["", "2026", "2026-11", "2026-1-1", "2026-02-29", "2026-13-01", "26-01-01"] {
            assert_eq!(Day::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_month_begins_with_its_first_day() {
        for (day, first) in [("2026-11-22", "2026-11-01"), ("2000-02-29", "2000-02-01")] {
            let first = Day::parse(first).unwrap();
            assert_eq!(Day::parse(day).unwrap().first_of_month(), first);
            assert_eq!(first.first_of_month(), first);
        }
    }

    #[test]
    fn every_instant_has_a_day() {
        assert!(Day::NONE < Day::of(TimestampMs::MIN));
        assert_eq!(Day::NONE.end_ms(), TimestampMs::MIN);
        for t in [TimestampMs::MIN + DAY_MS, -1, 0, 1, TimestampMs::MAX - DAY_MS] {
            let day = Day::of(t);
            assert!(day.previous().end_ms() < t && t <= day.end_ms(), "{t}");
        }
    }
}
