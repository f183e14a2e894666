//! `time_intervals`: times of the day, days and years with a name, for which routes may be muted.
//!
//! Each range is written as one text, such as `monday:friday`, and includes both ends; only the time of a day ends before its
//! last minute.

use std::fmt;
use std::str::FromStr;

use config::mistake::refused;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::template::{DAYS, MONTHS};
use crate::zone::TimeZone;

/// Intervals with the name by which routes know them. They hold together: a time is in one of them, or in none.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct NamedIntervals {
    /// The name.
    pub name: Option<String>,
    /// The intervals.
    pub time_intervals: Option<Vec<TimeInterval>>,
}

/// A time is in it if it is in one range of each list that is there.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TimeInterval {
    /// Times of the day.
    pub times: Option<Vec<DayTimes>>,
    /// Days of the week.
    pub weekdays: Option<Vec<Weekdays>>,
    /// Days of the month.
    pub days_of_month: Option<Vec<MonthDays>>,
    /// Months.
    pub months: Option<Vec<Months>>,
    /// Years.
    pub years: Option<Vec<Years>>,
    /// Whose clocks count; UTC unless given.
    pub location: Option<Location>,
}

/// Minutes since midnight: the first one, and the one behind the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DayTimes {
    /// From 0.
    pub start: u32,
    /// Up to 1,440, which is midnight.
    pub end: u32,
}

/// Numbers with both ends, as they were written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct WrittenRange {
    written: String,
    /// The first one.
    #[serde(skip)]
    pub first: i32,
    /// The last one.
    #[serde(skip)]
    pub last: i32,
}

/// Declares a kind of range with the function that reads it.
macro_rules! ranges {
    ($($(#[$about:meta])* $name:ident: $read:path;)*) => {$(
        $(#[$about])*
        #[derive(Debug, Clone, PartialEq, Eq, Serialize)]
        #[serde(transparent)]
        pub struct $name(pub WrittenRange);

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                $read(&text).map(Self).map_err(|reason| refused(&reason))
            }
        }
    )*};
}

ranges! {
    /// `monday:friday`, numbered from 0 for Sunday.
    Weekdays: weekdays;
    /// `1:5`, `-3:-1`: from 1, or from −1 for the last day.
    MonthDays: month_days;
    /// `january:march`, `1:3`
    Months: months;
    /// `2026:2027`
    Years: years;
}

/// A place whose clocks count, such as `Europe/Berlin`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// The zone of the process that sends notifications.
    Local,
    /// A zone of the IANA database.
    Named(TimeZone),
}

/// The days that each month has.
const MONTH_DAYS_MIN: i32 = 28;

/// The days that a month may have.
const MONTH_DAYS_MAX: i32 = 31;

impl NamedIntervals {
    /// What routes call them.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}

/// How a file has them.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct WrittenTimes {
    start_time: Option<String>,
    end_time: Option<String>,
}

impl<'de> Deserialize<'de> for DayTimes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let WrittenTimes { start_time, end_time } = WrittenTimes::deserialize(deserializer)?;
        let (Some(start), Some(end)) = (start_time, end_time) else {
            return Err(refused("both start and end times must be provided"));
        };
        let minute = |text: &str| {
            let wrong =
                || refused::<D::Error>(&format!("couldn't parse timestamp {text}, invalid format"));
            minute_of_day(text).ok_or_else(wrong)
        };
        let (start, end) = (minute(&start)?, minute(&end)?);
        match start < end {
            true => Ok(Self { start, end }),
            false => Err(refused(
                "start time cannot be equal or greater than end time; split a range that spans midnight at 24:00",
            )),
        }
    }
}

impl Serialize for DayTimes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written = |minute: u32| Some(format!("{:02}:{:02}", minute / 60, minute % 60));
        let times = WrittenTimes { start_time: written(self.start), end_time: written(self.end) };
        times.serialize(serializer)
    }
}

/// Reads `00:00` to `24:00`.
fn minute_of_day(text: &str) -> Option<u32> {
    let (hour, minute) = text.split_once(':')?;
    let number = |digits: &str| {
        let is_number = digits.len() == 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| digits.parse::<u32>().ok()).flatten()
    };
    let (hour, minute) = (number(hour)?, number(minute)?);
    let is_time = (hour < 24 && minute < 60) || (hour, minute) == (24, 0);
    is_time.then_some(hour * 60 + minute)
}

impl FromStr for Location {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "Local" => Ok(Self::Local),
            name => TimeZone::named(name).map(Self::Named).ok_or_else(|| {
                format!("unknown time zone {name}; names such as Europe/Berlin are case-sensitive")
            }),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Local => "Local",
            Self::Named(zone) => zone.name(),
        })
    }
}

config::deserialize_from_str!(Location);

impl Serialize for Location {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn weekdays(text: &str) -> Result<WrittenRange, String> {
    let number = |day: &str| {
        let at = DAYS.iter().zip(0..).find(|(name, _)| name.eq_ignore_ascii_case(day));
        at.map(|(_, number)| number).ok_or_else(|| format!("{day} is not a valid weekday"))
    };
    let range = read(text, number)?;
    match range.first <= range.last {
        true => Ok(range),
        false => Err("start day cannot be before end day; weeks start on Sunday, so list the days separately".to_owned()),
    }
}

fn month_days(text: &str) -> Result<WrittenRange, String> {
    let range = read(text, whole_number)?;
    let (first, last) = (range.first, range.last);
    let is_day = |day: i32| day != 0 && (-MONTH_DAYS_MAX..=MONTH_DAYS_MAX).contains(&day);
    if let Some(day) = [first, last].into_iter().find(|day| !is_day(*day)) {
        return Err(format!("{day} is not a valid day of the month: out of range"));
    }
    if first < 0 && last > 0 {
        return Err("end day must be negative if start day is negative".to_owned());
    }
    // Where days from both ends meet depends on the month; in the shortest one they come nearest.
    let from_start = |day: i32| if day < 0 { MONTH_DAYS_MIN + day } else { day };
    match from_start(first) <= from_start(last) {
        true => Ok(range),
        false => Err(format!("end day {last} is always before start day {first}")),
    }
}

fn months(text: &str) -> Result<WrittenRange, String> {
    let number = |month: &str| {
        let named = MONTHS.iter().zip(1..).find(|(name, _)| name.eq_ignore_ascii_case(month));
        let number = named.map(|(_, number)| number).or_else(|| month.parse().ok());
        number.ok_or_else(|| format!("{month} is not a valid month"))
    };
    let range = read(text, number)?;
    let name = |month: i32| {
        let at = usize::try_from(month - 1).ok();
        at.and_then(|at| MONTHS.get(at))
            .map_or_else(|| month.to_string(), |name| name.to_lowercase())
    };
    match range.first <= range.last {
        true => Ok(range),
        false => Err(format!(
            "end month {} is before start month {}",
            name(range.last),
            name(range.first)
        )),
    }
}

fn years(text: &str) -> Result<WrittenRange, String> {
    let range = read(text, whole_number)?;
    match range.first <= range.last {
        true => Ok(range),
        false => Err(format!("end year {} is before start year {}", range.last, range.first)),
    }
}

/// Reads `first:last`, or one that is both. Capital letters do not matter.
fn read(
    written: &str,
    number: impl Fn(&str) -> Result<i32, String>,
) -> Result<WrittenRange, String> {
    let text = written.to_lowercase();
    let (first, last) = text.split_once(':').unwrap_or((text.as_str(), text.as_str()));
    if last.contains(':') {
        return Err(format!("couldn't parse range {text}, invalid format"));
    }
    Ok(WrittenRange { first: number(first)?, last: number(last)?, written: written.to_owned() })
}

fn whole_number(text: &str) -> Result<i32, String> {
    text.parse().map_err(|_| format!("{text} is not a whole number"))
}
