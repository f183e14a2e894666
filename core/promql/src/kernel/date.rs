//! Dates in UTC, as Go's package `time` has them: the Gregorian calendar at all times.

use model::calendar::{EPOCH_DAYS, ERA_DAYS, civil, day_number};

/// A date and the time of its day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Date {
    /// The year; 0 is the one before 1.
    pub year: i64,
    /// From 1.
    pub month: i64,
    /// Of the month, from 1.
    pub day: i64,
    /// 0 is Sunday.
    pub day_of_week: i64,
    /// From 1.
    pub day_of_year: i64,
    /// 28 to 31.
    pub days_in_month: i64,
    /// 0 to 23.
    pub hour: i64,
    /// 0 to 59.
    pub minute: i64,
}

const DAY_S: u64 = 86_400;

/// Go counts from March 1 of the year −292277022400, without a sign: times before it are taken for
/// ones far in the future.
const GO_EPOCH_DAYS: i64 = 292_277_022_400 / 400 * ERA_DAYS + EPOCH_DAYS;

impl Date {
    /// The date of a number of seconds since 1970. The fraction does not count; what is no 64-bit
    /// number is what a processor of Intel's makes of it, the smallest one.
    #[must_use]
    pub fn of_seconds(seconds: f64) -> Self {
        /// 2^63.
        const LIMIT: f64 = 9_223_372_036_854_775_808.0;
        #[expect(clippy::cast_possible_truncation, reason = "what does not fit is sorted out")]
        let whole = if (-LIMIT..LIMIT).contains(&seconds) { seconds as i64 } else { i64::MIN };
        Self::of(whole)
    }

    fn of(seconds: i64) -> Self {
        let epoch_s = GO_EPOCH_DAYS.cast_unsigned() * DAY_S;
        let since_epoch = seconds.cast_unsigned().wrapping_add(epoch_s);
        let second = (since_epoch % DAY_S).cast_signed();
        let days = (since_epoch / DAY_S).cast_signed() - GO_EPOCH_DAYS;
        let (year, month, day) = civil(days);
        let next = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
        Self {
            year,
            month,
            day,
            day_of_week: (days + 4).rem_euclid(7),
            day_of_year: days - day_number(year, 1) + 1,
            days_in_month: day_number(next.0, next.1) - day_number(year, month),
            hour: second / 3_600,
            minute: second / 60 % 60,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_of_known_times() {
        let leap_day = Date::of_seconds(1_709_164_800.9);
        let expected = Date {
            year: 2024,
            month: 2,
            day: 29,
            day_of_week: 4,
            day_of_year: 60,
            days_in_month: 29,
            hour: 0,
            minute: 0,
        };
        assert_eq!(leap_day, expected);
        let before = Date::of_seconds(-1.0);
        assert_eq!((before.year, before.month, before.day), (1969, 12, 31));
        assert_eq!((before.hour, before.minute, before.day_of_week), (23, 59, 3));
        assert_eq!((before.day_of_year, before.days_in_month), (365, 31));
    }

    #[test]
    fn no_number_is_a_year_as_in_go() {
        assert_eq!(Date::of_seconds(f64::NAN).year, 292_277_026_596);
        assert_eq!(Date::of_seconds(f64::INFINITY), Date::of_seconds(f64::NAN));
    }
}
