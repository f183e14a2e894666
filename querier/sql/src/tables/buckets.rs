//! Functions of `time` that are constant for a while: `date_bin`, `date_trunc`, `date_part` and the cast to a date.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use model::TimeRange;

use super::arguments::interval_ms;
use super::columns::{Columns, DAY_MS, without_exact_casts};
use super::pushdown::{instant_ms, text};
use crate::source::ALL_TIME;

#[derive(Debug, Clone, Copy)]
pub(super) struct TimeBucket {
    /// The result changes only at multiples of this.
    pub(super) step_ms: i64,
    width_ms_max: i64,
}

impl TimeBucket {
    pub(super) fn of(expr: &Expr, columns: &Columns) -> Option<Self> {
        let days = |days: i64| Self { step_ms: DAY_MS, width_ms_max: days * DAY_MS };
        if let Expr::Cast(cast) = expr {
            return (*cast.field.data_type() == DataType::Date32 && columns.is_time(&cast.expr))
                .then(|| days(1));
        }
        let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
        args.get(1).filter(|time| columns.is_time(time))?;
        match (func.name(), &args[0]) {
            ("date_bin", Expr::Literal(stride, _)) => {
                let width_ms_max = interval_ms(stride).filter(|ms| *ms > 0)?;
                let (floor_ms, ceil_ms) = args.get(2).map_or(Some((0, 0)), instant_ms)?;
                (floor_ms == ceil_ms)
                    .then(|| Self { step_ms: gcd(width_ms_max, floor_ms.abs()), width_ms_max })
            }
            ("date_trunc" | "date_part", unit) => Some(match text(unit)?.to_lowercase().as_str() {
                "minute" => Self { step_ms: 60_000, width_ms_max: 60_000 },
                "hour" => Self { step_ms: 3_600_000, width_ms_max: 3_600_000 },
                "day" | "dow" | "doy" => days(1),
                "week" => days(7),
                "month" => days(31),
                "quarter" => days(92),
                "year" => days(366),
                _ => return None,
            }),
            _ => None,
        }
    }
}

/// A range outside of which `filter` does not hold, if it compares the start of a bucket with a time after 1970.
pub(super) fn bucket_bounds(filter: &Expr, columns: &Columns) -> Option<TimeRange> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    let TimeBucket { step_ms, width_ms_max } = TimeBucket::of(without_exact_casts(left), columns)?;
    let (floor_ms, ceil_ms) = match **right {
        Expr::Literal(ScalarValue::Date32(Some(day)), _) => {
            (i64::from(day) * DAY_MS, i64::from(day) * DAY_MS)
        }
        _ => instant_ms(right)?,
    };
    let from = |ms: i64| ms + (-ms).rem_euclid(step_ms);
    let until = |ms: i64| ms - ms.rem_euclid(step_ms) + width_ms_max - 1;
    let (start_ms, end_ms) = match op {
        _ if floor_ms <= 0 => return None,
        Operator::Eq => (from(ceil_ms), until(floor_ms)),
        Operator::Gt => (from(floor_ms + 1), ALL_TIME.end_ms),
        Operator::GtEq => (from(ceil_ms), ALL_TIME.end_ms),
        Operator::Lt => (ALL_TIME.start_ms, until(ceil_ms - 1)),
        Operator::LtEq => (ALL_TIME.start_ms, until(floor_ms)),
        _ => return None,
    };
    // The result of `date_part` is a number, even if it is cast to a timestamp.
    let is_part = matches!(without_exact_casts(left), Expr::ScalarFunction(it) if it.func.name() == "date_part");
    (!is_part).then_some(TimeRange::new(start_ms, end_ms))
}

pub(super) const fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}
