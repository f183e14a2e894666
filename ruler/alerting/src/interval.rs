//! Whether a time lies in an interval that has a name, and so whether a route is mute.
//!
//! Times are compared as a clock on the wall of the interval's place shows them. Where that clock is put forward, an hour has
//! no minute; where it is put back, an hour is there twice.

use std::collections::BTreeMap;

use chrono::{DateTime, Datelike, Timelike};
use model::TimestampMs;

use crate::config::time_interval::{
    DayTimes, Location, MonthDays, Months, NamedIntervals, TimeInterval, Weekdays, WrittenRange,
    Years,
};
use crate::route::RouteNode;
use crate::zone::TimeZone;

/// All time intervals of a configuration, by name.
#[derive(Debug, Clone)]
pub struct TimeIntervals {
    named: BTreeMap<String, Vec<TimeInterval>>,
    local_zone: TimeZone,
}

impl TimeIntervals {
    /// Those of a configuration.
    #[must_use]
    pub fn new(named: &[NamedIntervals], local_zone: TimeZone) -> Self {
        let intervals = |named: &NamedIntervals| named.time_intervals.clone().unwrap_or_default();
        let named = named.iter().map(|named| (named.name().to_owned(), intervals(named)));
        Self { named: named.collect(), local_zone }
    }

    /// The intervals that mute a route at a given time; none if it is not muted. A route outside of all its
    /// active intervals is mute because of all of them.
    #[must_use]
    pub fn muted_by(&self, route: &RouteNode, now_ms: TimestampMs) -> Vec<String> {
        let is_now = |name: &&String| {
            let intervals = self.named.get(*name).map(Vec::as_slice).unwrap_or_default();
            intervals.iter().any(|interval| interval.contains(now_ms, &self.local_zone))
        };
        let active = &route.active_time_intervals;
        if !active.is_empty() && !active.iter().any(|name| is_now(&name)) {
            return active.clone();
        }
        route.mute_time_intervals.iter().filter(is_now).cloned().collect()
    }
}

impl TimeInterval {
    /// Whether a time lies in it.
    #[must_use]
    pub fn contains(&self, ms: TimestampMs, local_zone: &TimeZone) -> bool {
        let zone = match &self.location {
            None => &TimeZone::UTC,
            Some(Location::Local) => local_zone,
            Some(Location::Named(zone)) => zone,
        };
        let Some(time) = DateTime::from_timestamp_millis(ms) else { return false };
        let time = zone.wall_clock(time);
        let minute = time.hour() * 60 + time.minute();
        let weekday = number(time.weekday().num_days_from_sunday());
        let (day, month_days) = (number(time.day()), i32::from(time.num_days_in_month()));
        is_in_any(&self.times, |DayTimes { start, end }| (*start..*end).contains(&minute))
            && is_in_any(&self.weekdays, |Weekdays(days)| days.contains(weekday))
            && is_in_any(&self.days_of_month, |MonthDays(days)| is_month_day(days, day, month_days))
            && is_in_any(&self.months, |Months(months)| months.contains(number(time.month())))
            && is_in_any(&self.years, |Years(years)| years.contains(time.year()))
    }
}

impl WrittenRange {
    fn contains(&self, number: i32) -> bool {
        (self.first..=self.last).contains(&number)
    }
}

/// Whether a list is not there, or one of its ranges has what is looked for.
fn is_in_any<T>(ranges: &Option<Vec<T>>, is_in: impl Fn(&T) -> bool) -> bool {
    ranges.as_ref().is_none_or(|ranges| ranges.iter().any(is_in))
}

/// Whether a day lies in a range that may count from the end of the month. What goes beyond the month ends with it.
fn is_month_day(range: &WrittenRange, day: i32, month_days: i32) -> bool {
    let from_start = |day: i32| if day < 0 { month_days + day + 1 } else { day };
    (from_start(range.first)..=from_start(range.last)).contains(&day)
}

/// A part of a date.
fn number(part: u32) -> i32 {
    i32::try_from(part).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
