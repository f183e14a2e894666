//! Functions of one value, over rows ([`MapFunction`]).

use model::Histogram;

use super::date::Date;
use crate::fragment::{MapFunction, ScalarOperand};
use crate::row::{RowMut, live_steps};
use crate::tile::{ABSENT, is_absent};

/// Makes of each value of `row` what `function` makes of it, and nothing where it has no value.
pub fn apply(function: MapFunction, args: &[ScalarOperand], row: RowMut<'_>) {
    if let Some(of) = of_histogram(function) {
        row.cells.fill(ABSENT);
        for histogram in row.histograms.drain(..) {
            row.cells[histogram.step as usize] = of(&histogram.value);
        }
        return;
    }
    row.histograms.clear();
    if let Some(of) = of_number(function) {
        each(row.cells, |_, number| of(number));
        return;
    }
    if let Some(of) = of_date(function) {
        each(row.cells, |_, number| of(&Date::of_seconds(number)) as f64);
        return;
    }
    let arg = |i: usize, step: usize| args.get(i).map(|arg| arg.at(step));
    let least = |step: usize| arg(0, step).unwrap_or(f64::NAN);
    match function {
        MapFunction::Round => each(row.cells, |step, number| {
            // Prometheus multiplies by the inverse: less is lost so.
            let inverse = 1.0 / arg(0, step).unwrap_or(1.0);
            (number * inverse + 0.5).floor() / inverse
        }),
        MapFunction::Clamp => each(row.cells, |step, number| {
            let (low, high) = (least(step), arg(1, step).unwrap_or(f64::NAN));
            if high < low { ABSENT } else { go_max(low, go_min(high, number)) }
        }),
        MapFunction::ClampMin => {
            each(row.cells, |step, number| go_max(least(step), go_min(f64::INFINITY, number)));
        }
        MapFunction::ClampMax => {
            each(row.cells, |step, number| go_max(f64::NEG_INFINITY, go_min(least(step), number)));
        }
        _ => {}
    }
}

#[inline]
fn each(cells: &mut [f64], of: impl Fn(usize, f64) -> f64) {
    let live = live_steps(cells);
    for (step, cell) in live.clone().zip(&mut cells[live]) {
        if !is_absent(*cell) {
            *cell = of(step, *cell);
        }
    }
}

fn of_number(function: MapFunction) -> Option<fn(f64) -> f64> {
    Some(match function {
        MapFunction::Abs => f64::abs,
        MapFunction::Ceil => f64::ceil,
        MapFunction::Floor => f64::floor,
        MapFunction::Exp => f64::exp,
        MapFunction::Sqrt => f64::sqrt,
        MapFunction::Ln => f64::ln,
        MapFunction::Log2 => f64::log2,
        MapFunction::Log10 => f64::log10,
        MapFunction::Sin => f64::sin,
        MapFunction::Cos => f64::cos,
        MapFunction::Tan => f64::tan,
        MapFunction::Asin => f64::asin,
        MapFunction::Acos => f64::acos,
        MapFunction::Atan => f64::atan,
        MapFunction::Sinh => f64::sinh,
        MapFunction::Cosh => f64::cosh,
        MapFunction::Tanh => f64::tanh,
        MapFunction::Asinh => f64::asinh,
        MapFunction::Acosh => f64::acosh,
        MapFunction::Atanh => f64::atanh,
        MapFunction::Deg => |radians| radians * 180.0 / std::f64::consts::PI,
        MapFunction::Rad => |degrees| degrees * std::f64::consts::PI / 180.0,
        MapFunction::Sgn => |number| match number {
            number if number < 0.0 => -1.0,
            number if number > 0.0 => 1.0,
            number => number,
        },
        _ => return None,
    })
}

fn of_date(function: MapFunction) -> Option<fn(&Date) -> i64> {
    Some(match function {
        MapFunction::Year => |date| date.year,
        MapFunction::Month => |date| date.month,
        MapFunction::DayOfMonth => |date| date.day,
        MapFunction::DayOfWeek => |date| date.day_of_week,
        MapFunction::DayOfYear => |date| date.day_of_year,
        MapFunction::DaysInMonth => |date| date.days_in_month,
        MapFunction::Hour => |date| date.hour,
        MapFunction::Minute => |date| date.minute,
        _ => return None,
    })
}

/// What `function` makes of a histogram, if it is a function of histograms.
pub(crate) fn of_histogram(function: MapFunction) -> Option<fn(&Histogram) -> f64> {
    Some(match function {
        MapFunction::HistogramCount => |histogram| histogram.count,
        MapFunction::HistogramSum => |histogram| histogram.sum,
        MapFunction::HistogramAvg => Histogram::average,
        MapFunction::HistogramStddev => |histogram| histogram.variance().sqrt(),
        MapFunction::HistogramStdvar => Histogram::variance,
        _ => return None,
    })
}

/// Go's `math.Max`: +∞ if either is, else NaN if either is; +0 is more than −0.
pub(super) fn go_max(a: f64, b: f64) -> f64 {
    if a == f64::INFINITY || b == f64::INFINITY {
        f64::INFINITY
    } else if a.is_nan() || b.is_nan() {
        f64::NAN
    } else if a == 0.0 && b == 0.0 {
        if a.is_sign_negative() { b } else { a }
    } else if a > b {
        a
    } else {
        b
    }
}

/// Go's `math.Min`: −∞ if either is, else NaN if either is; −0 is less than +0.
pub(super) fn go_min(a: f64, b: f64) -> f64 {
    -go_max(-a, -b)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::row::Row;

    fn row(cells: &[f64]) -> Row {
        Row { cells: cells.to_vec(), histograms: vec![] }
    }

    fn bits(cells: &[f64]) -> Vec<u64> {
        cells.iter().map(|cell| cell.to_bits()).collect()
    }

    fn check(function: MapFunction, args: &[f64], cells: &[f64], expected: &[f64]) {
        let args: Vec<ScalarOperand> = args.iter().map(|a| ScalarOperand::Constant(*a)).collect();
        let mut row = row(cells);
        apply(function, &args, row.as_mut());
        assert_eq!(bits(&row.cells), bits(expected), "{function:?}");
    }

    const INF: f64 = f64::INFINITY;

    #[test]
    fn numbers_become_numbers_and_nothing_stays_nothing() {
        check(MapFunction::Abs, &[], &[-1.5, ABSENT, -0.0], &[1.5, ABSENT, 0.0]);
        check(MapFunction::Sgn, &[], &[-3.0, 0.0, -0.0, INF], &[-1.0, 0.0, -0.0, 1.0]);
        check(MapFunction::Round, &[], &[2.5, -2.5, 0.4], &[3.0, -2.0, 0.0]);
        check(MapFunction::Round, &[5.0], &[12.5, 11.0], &[15.0, 10.0]);
        check(MapFunction::Deg, &[], &[std::f64::consts::PI], &[180.0]);
        check(MapFunction::Hour, &[], &[3_600.0 * 5.5], &[5.0]);
    }

    #[test]
    fn clamps_are_go_s() {
        check(MapFunction::Clamp, &[1.0, 3.0], &[0.0, 2.0, INF, ABSENT], &[1.0, 2.0, 3.0, ABSENT]);
        check(MapFunction::Clamp, &[3.0, 1.0], &[0.0, 2.0], &[ABSENT, ABSENT]);
        check(MapFunction::ClampMin, &[0.0], &[-0.0, -1.0, INF], &[0.0, 0.0, INF]);
        check(MapFunction::ClampMin, &[INF], &[f64::NAN], &[INF]);
        check(MapFunction::ClampMax, &[-INF], &[f64::NAN, 1.0], &[-INF, -INF]);
        check(MapFunction::ClampMax, &[1.0], &[f64::NAN], &[f64::NAN]);
    }

    #[test]
    fn functions_of_one_kind_pass_over_the_other() {
        let mixed = || {
            let mut row = row(&[-4.0, ABSENT]);
            let text = "{{schema:0 count:4 sum:8 buckets:[0 4]}}";
            row.push_histogram(1, Arc::new(text.parse().unwrap()));
            row
        };
        for (function, expected) in [
            (MapFunction::Abs, [4.0, ABSENT]),
            (MapFunction::HistogramCount, [ABSENT, 4.0]),
            (MapFunction::HistogramSum, [ABSENT, 8.0]),
            (MapFunction::HistogramAvg, [ABSENT, 2.0]),
        ] {
            let mut row = mixed();
            apply(function, &[], row.as_mut());
            assert_eq!(bits(&row.cells), bits(&expected), "{function:?}");
            assert!(row.histograms.is_empty());
        }
        let mut row = mixed();
        apply(MapFunction::HistogramStdvar, &[], row.as_mut());
        // All four lie at √2, which is 2 − √2 away from the mean.
        assert!((row.cells[1] - (2.0 - 2_f64.sqrt()).powi(2)).abs() < 1e-12);
    }
}
