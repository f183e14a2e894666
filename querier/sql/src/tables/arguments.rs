//! The arguments of `samples()`, `series()` and `promql()`.

use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::common::ScalarValue;
use model::time::parse_duration_ms;
use model::{Failure, FailureKind, Matcher, TimeRange, TimestampMs};
use promql::parse::{MatchError, parse_match};

use super::columns::{DAY_MS, NANOS_PER_MS};
use crate::source::{ALL_TIME, PromqlCall};

/// The same limit as in `/api/v1/query_range`.
const STEPS_MAX: i64 = 11_000;

/// The start of the year 10000. A recent time in milliseconds, read as seconds, is later.
const YEAR_10000_MS: TimestampMs = 253_402_300_800_000;

/// A call with valid arguments.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TableCall {
    Samples(Vec<Matcher>),
    Series(Vec<Matcher>, TimeRange),
    Promql(PromqlCall),
}

impl TableCall {
    pub(super) fn parse(
        name: &str,
        args: &[ScalarValue],
        now_ms: TimestampMs,
    ) -> Result<Self, Failure> {
        Self::read(name, args, now_ms).map_err(|reason| {
            let usage = match name {
                "samples" => "samples('selector'), with the time range in WHERE",
                "series" => "series('selector') or series('selector', start, end)",
                _ => "promql('query'), promql('query', time) or promql('query', start, end, step)",
            };
            let text = format!("invalid call of {name}(): {reason}; use {usage}");
            Failure::new(FailureKind::Invalid, "err-varve-sql-table-arguments", text)
        })
    }

    fn read(name: &str, args: &[ScalarValue], now_ms: TimestampMs) -> Result<Self, String> {
        let text = args.first().and_then(|first| first.try_as_str().flatten());
        let text = text.ok_or("the first argument must be a string in single quotes")?;
        let call =
            |range, step_ms| Self::Promql(PromqlCall { text: text.to_owned(), range, step_ms });
        Ok(match (name, &args[1..]) {
            ("samples", []) => Self::Samples(selector(text)?),
            ("series", []) => Self::Series(selector(text)?, ALL_TIME),
            ("series", [start, end]) => Self::Series(selector(text)?, range(start, end)?),
            ("promql", []) => call(TimeRange::new(now_ms, now_ms), None),
            ("promql", [time]) => call(range(time, time)?, None),
            ("promql", [start, end, step]) => {
                let range = range(start, end)?;
                let step_ms = duration_ms(step).filter(|ms| *ms > 0);
                let step_ms =
                    step_ms.ok_or("the step must be a positive fixed duration such as '5m'")?;
                if (range.end_ms - range.start_ms) / step_ms > STEPS_MAX {
                    return Err(format!(
                        "the range has more than {STEPS_MAX} steps, so increase the step"
                    ));
                }
                call(range, Some(step_ms))
            }
            _ => return Err(format!("it does not take {} arguments", args.len())),
        })
    }
}

fn selector(text: &str) -> Result<Vec<Matcher>, String> {
    parse_match(text).map_err(|error| match error {
        MatchError::Parse(errors) => errors.to_string(),
        MatchError::Everything => {
            "the selector must contain at least one non-empty matcher".to_owned()
        }
    })
}

fn range(start: &ScalarValue, end: &ScalarValue) -> Result<TimeRange, String> {
    let read = |value: &ScalarValue| {
        let ms = time_ms(value).filter(|ms| ALL_TIME.contains(*ms));
        ms.ok_or_else(|| {
            format!("{:.64} is not a timestamp, a date or Unix seconds", value.to_string())
        })
    };
    let range = TimeRange::new(read(start)?, read(end)?);
    if range.start_ms.max(range.end_ms) >= YEAR_10000_MS {
        return Err(
            "a time is after the year 9999 (numbers are Unix seconds, not milliseconds)".to_owned()
        );
    }
    if range.is_empty() { Err("the end is before the start".to_owned()) } else { Ok(range) }
}

fn time_ms(value: &ScalarValue) -> Option<TimestampMs> {
    if value.data_type().is_numeric() {
        return seconds_as_ms(value);
    }
    match value.cast_to(&DataType::Timestamp(TimeUnit::Millisecond, None)) {
        Ok(ScalarValue::TimestampMillisecond(ms, _)) => ms,
        _ => seconds_as_ms(value),
    }
}

fn duration_ms(value: &ScalarValue) -> Option<i64> {
    let promql = value.try_as_str().flatten().and_then(|text| parse_duration_ms(text).ok());
    let ms = promql.or_else(|| seconds_as_ms(value)).or_else(|| interval_ms(value));
    ms.filter(|ms| *ms <= i64::MAX / NANOS_PER_MS)
}

/// The length of an interval, unless it has months or fractions of a millisecond.
pub(super) fn interval_ms(value: &ScalarValue) -> Option<i64> {
    match value.cast_to(&DataType::Interval(IntervalUnit::MonthDayNano)) {
        Ok(ScalarValue::IntervalMonthDayNano(Some(interval)))
            if interval.months == 0 && interval.nanoseconds % NANOS_PER_MS == 0 =>
        {
            Some(i64::from(interval.days) * DAY_MS + interval.nanoseconds / NANOS_PER_MS)
        }
        _ => None,
    }
}

#[expect(clippy::cast_possible_truncation, reason = "it saturates, and callers check the range")]
fn seconds_as_ms(value: &ScalarValue) -> Option<i64> {
    if !value.data_type().is_numeric() && value.try_as_str().is_none() {
        return None;
    }
    match value.cast_to(&DataType::Float64) {
        Ok(ScalarValue::Float64(Some(seconds))) if seconds.is_finite() => {
            Some((seconds * 1e3).round() as i64)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_steps_have_the_forms_of_sql_and_of_the_query_api() {
        let times: [ScalarValue; 6] = [
            "1970-01-02".into(),
            "1970-01-02T01:00:00+01:00".into(),
            "86400".into(),
            86_400_i64.into(),
            ScalarValue::Date32(Some(1)),
            ScalarValue::TimestampNanosecond(Some(DAY_MS * NANOS_PER_MS), Some("UTC".into())),
        ];
        assert_eq!(times.map(|time| time_ms(&time)), [Some(DAY_MS); 6]);
        let steps: [ScalarValue; 4] = [
            "1d".into(),
            "1 day".into(),
            86_400.0_f64.into(),
            ScalarValue::new_interval_mdn(0, 1, 0),
        ];
        assert_eq!(steps.map(|step| duration_ms(&step)), [Some(DAY_MS); 4]);
    }

    #[test]
    fn invalid_arguments_are_named() {
        for (name, args, reason) in [
            ("samples", &[][..], "first argument"),
            ("samples", &["{a=~\".*\"}"], "non-empty matcher"),
            ("series", &["up", "1"], "2 arguments"),
            ("promql", &["up", "yesterday"], "yesterday is not a timestamp"),
            ("promql", &["up", "1798441080000"], "not milliseconds"),
            ("promql", &["up", "1e300"], "not a timestamp"),
            ("promql", &["up", "2", "1", "1s"], "before the start"),
            ("promql", &["up", "1", "2", "0"], "positive"),
            ("promql", &["up", "1", "2", "1 month"], "fixed duration"),
            ("promql", &["up", "0", "11001", "1s"], "11000 steps"),
        ] {
            let args: Vec<ScalarValue> = args.iter().map(|arg: &&str| (*arg).into()).collect();
            let failure = TableCall::parse(name, &args, 0).unwrap_err();
            assert!(failure.message.contains(reason), "{failure}");
        }
    }
}
