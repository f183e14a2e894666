//! The Gregorian calendar in UTC, as one counts it: from a year that can be divided by 400, year by year and month by
//! month.

/// A date and the time of the day, as numbers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct CivilTime {
    pub(super) year: i128,
    /// From 1, as all but the next.
    pub(super) month: i128,
    pub(super) day: i128,
    /// 0 is Sunday.
    pub(super) weekday: i128,
    pub(super) day_of_year: i128,
    pub(super) days_in_month: i128,
    /// Of the day.
    second: i128,
}

const DAY_S: i128 = 86_400;

/// The days of 400 years, after which all repeats.
const CYCLE_DAYS: i128 = 400 * 365 + 97;

/// A number of seconds without its fraction, as Go converts on amd64: what does not fit is the
/// smallest integer.
#[expect(clippy::cast_possible_truncation, reason = "what does not fit is treated before")]
pub(super) fn whole(number: f64) -> i64 {
    if number.is_nan() || number.abs() >= 9.223_372_036_854_776e18 {
        i64::MIN
    } else {
        number as i64
    }
}

const fn is_leap(year: i128) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

const fn days_in_month(year: i128, month: i128) -> i128 {
    match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

impl CivilTime {
    /// The date of a number of seconds since 1970. Go counts them from the year -292,277,022,399 on, without a sign:
    /// what lies before comes out far in the future. Infinities and NaN are such seconds ([`whole`]).
    pub(super) fn of(seconds: i64) -> Self {
        const GO_ORIGIN_S: i128 = 9_223_371_966_579_724_800;
        let seconds = (i128::from(seconds) + GO_ORIGIN_S).rem_euclid(1 << 64) - GO_ORIGIN_S;
        // 1 January 2000 was a Saturday.
        let since_2000 = seconds.div_euclid(DAY_S) - 10_957;
        let mut year = 2000 + 400 * since_2000.div_euclid(CYCLE_DAYS);
        let mut days = since_2000.rem_euclid(CYCLE_DAYS);
        let year_days = |year| 365 + i128::from(is_leap(year));
        while days >= year_days(year) {
            days -= year_days(year);
            year += 1;
        }
        let (day_of_year, mut month) = (days + 1, 1);
        while days >= days_in_month(year, month) {
            days -= days_in_month(year, month);
            month += 1;
        }
        Self {
            year,
            month,
            day: days + 1,
            weekday: (since_2000 + 6).rem_euclid(7),
            day_of_year,
            days_in_month: days_in_month(year, month),
            second: seconds.rem_euclid(DAY_S),
        }
    }

    pub(super) const fn hour(&self) -> i128 {
        self.second / 3600
    }

    pub(super) const fn minute(&self) -> i128 {
        self.second / 60 % 60
    }
}

/// `2006-01-02T15:04:05Z`
pub(super) fn rfc3339(seconds: i64) -> String {
    let it = CivilTime::of(seconds);
    let (hour, minute, second) = (it.hour(), it.minute(), it.second % 60);
    let CivilTime { year, month, day, .. } = it;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_before_and_after_1970() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(1_704_067_199), "2023-12-31T23:59:59Z");
        assert_eq!(rfc3339(-1), "1969-12-31T23:59:59Z");
        let leap_day = CivilTime::of(1_709_164_800);
        let CivilTime { day, days_in_month, day_of_year, weekday, .. } = leap_day;
        assert_eq!((day, days_in_month, day_of_year, weekday), (29, 29, 60, 4));
    }

    #[test]
    fn what_is_no_number_lies_where_go_sees_it() {
        let date = CivilTime::of(whole(f64::NAN));
        assert_eq!((date.year, date.month, date.day), (292_277_026_596, 12, 4));
        assert_eq!((date.hour(), date.minute()), (15, 30));
    }
}
