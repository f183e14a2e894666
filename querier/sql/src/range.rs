//! DataFusion's `range()` and `generate_series()`, with a limit on their rows.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::catalog::{TableFunctionArgs, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::functions_table::{generate_series, range};
use datafusion::logical_expr::Expr;

use crate::failure::{invalid, over_limit, to_datafusion};

pub(crate) const FUNCTIONS: [&str; 2] = ["range", "generate_series"];

const ROWS_MAX: i128 = 100_000_000;

const DAY_NS: i128 = 86_400_000_000_000;

/// The table of a call of `name`, which is one of [`FUNCTIONS`].
pub(crate) fn table(
    state: &SessionState,
    name: &str,
    mut arguments: Vec<ScalarValue>,
) -> Result<Arc<dyn TableProvider>> {
    for argument in &mut arguments {
        // `1e6` is a float.
        if matches!(argument, ScalarValue::Float64(Some(number)) if number.fract() == 0.0) {
            *argument = argument.cast_to(&DataType::Int64)?;
        }
    }
    let numbers: Option<Vec<i128>> = arguments.iter().map(number).collect();
    let rows = match numbers.as_deref() {
        Some(&[stop]) => stop,
        Some(&[start, stop]) => stop - start,
        Some(&[start, stop, step]) if step != 0 => (stop - start) / step,
        _ => {
            return Err(to_datafusion(invalid(format!(
                "expected {name}([start,] stop[, step]) with integers, or with two timestamps and an interval; the step \
                 must not be zero"
            ))));
        }
    };
    if rows > ROWS_MAX {
        return Err(to_datafusion(over_limit(format!(
            "{name}() would return {rows} rows, more than {ROWS_MAX}; use a shorter range or a larger step"
        ))));
    }
    let literals: Vec<_> = arguments.into_iter().map(|value| Expr::Literal(value, None)).collect();
    let function = if name == "range" { range() } else { generate_series() };
    function.create_table_provider_with_args(TableFunctionArgs::new(&literals, state))
}

/// An integer, or a time or interval in nanoseconds.
fn number(value: &ScalarValue) -> Option<i128> {
    match value {
        ScalarValue::Int64(number) | ScalarValue::TimestampNanosecond(number, _) => {
            number.map(i128::from)
        }
        ScalarValue::IntervalMonthDayNano(interval) => interval.map(|interval| {
            let days = i128::from(interval.months) * 30 + i128::from(interval.days);
            days * DAY_NS + i128::from(interval.nanoseconds)
        }),
        _ if matches!(value.data_type(), DataType::Timestamp(..) | DataType::Date32) => {
            number(&value.cast_to(&DataType::Timestamp(TimeUnit::Nanosecond, None)).ok()?)
        }
        _ => None,
    }
}
