//! The kernels that use vector loops have the bits of the plain loops.

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, prop_assert_eq, prop_oneof, proptest};
use proptest::sample::select;

use crate::ast::AggregateOp;
use crate::fragment::{RangeFunction, Window};
use crate::grid::Grid;
use crate::kernel::aggregate::GroupStates;
use crate::kernel::over_time;
use crate::kernel::select::WindowKernel;
use crate::row::RowRef;
use crate::testing::Ledger;
use crate::tile::{ABSENT, has_absent, is_absent};

const ODD: &[f64] =
    &[ABSENT, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, f64::MAX, f64::MIN, 5e-324, 0.0, -0.0];

fn value() -> impl Strategy<Value = f64> {
    prop_oneof![
        30 => -1e6_f64..1e6,
        5 => select(&[1e100, -1e100, 0.0, -0.0, 1.5e308][..]),
        1 => select(ODD),
    ]
}

/// A row whose series may start late and end early.
fn row() -> impl Strategy<Value = Vec<f64>> {
    let absent = || prop_oneof![Just(0), 0..=43_usize];
    (vec(value(), 43), absent(), absent()).prop_map(|(mut row, before, after)| {
        row[..before].fill(ABSENT);
        row[43 - after..].fill(ABSENT);
        row
    })
}

/// Arithmetic does not define which NaN it returns.
fn bits(value: f64) -> u64 {
    if value.is_nan() && !is_absent(value) { f64::NAN } else { value }.to_bits()
}

/// Aggregates `rows` in two partitions.
fn aggregate(op: AggregateOp, rows: &[&[f64]]) -> Vec<u64> {
    let mut result = vec![0.0; rows[0].len()];
    let mut merged = GroupStates::reserve(op, 1, result.len(), &Ledger::default()).unwrap();
    for rows in rows.chunks(rows.len().div_ceil(2)) {
        let mut states = GroupStates::reserve(op, 1, result.len(), &Ledger::default()).unwrap();
        for row in rows {
            states.add(0, RowRef::of_numbers(0, row), &Ledger::default()).unwrap();
        }
        let (first, state) = states.state(0).unwrap();
        merged.merge(0, first, &state, &Ledger::default()).unwrap();
    }
    merged.finish(0, &mut result);
    result.into_iter().map(bits).collect()
}

proptest! {
    #[test]
    fn only_stale_markers_are_absent(values in vec(value(), 0..600)) {
        prop_assert_eq!(has_absent(&values), values.iter().any(|value| is_absent(*value)));
    }

    #[test]
    fn steps_are_aggregated_as_if_each_were_alone(rows in vec(row(), 1..9)) {
        use AggregateOp as Op;
        for op in [Op::Sum, Op::Avg, Op::Max, Op::Count, Op::Stdvar] {
            let whole: Vec<&[f64]> = rows.iter().map(Vec::as_slice).collect();
            for (step, cell) in aggregate(op, &whole).into_iter().enumerate() {
                let alone: Vec<&[f64]> = rows.iter().map(|row| &row[step..=step]).collect();
                prop_assert_eq!(vec![cell], aggregate(op, &alone));
            }
        }
    }

    #[test]
    fn windows_are_summed_as_if_each_were_alone(
        samples in vec((0_i64..10, value()), 0..80),
        width_ms in 1_i64..300,
        steps in 1_usize..40,
    ) {
        let jittered = samples.iter().zip(0..).map(|((jitter, v), i)| (i * 10 + jitter, *v));
        let (t, v): (Vec<i64>, Vec<f64>) = jittered.unzip();
        let grid = Grid { start_ms: 0, step_ms: 23, steps };
        for (function, plain) in [
            (RangeFunction::SumOverTime, over_time::sum as fn(&[f64]) -> f64),
            (RangeFunction::AvgOverTime, over_time::avg),
        ] {
            let mut row = vec![0.0; steps];
            WindowKernel::new(&Window::range(function, width_ms), &grid, 0).run(&t, &v, &mut row);
            for (step, cell) in row.into_iter().enumerate() {
                let window = grid.at(step) - width_ms + 1..=grid.at(step);
                let inside = t.iter().zip(&v).filter(|(t, v)| window.contains(t) && !is_absent(**v));
                let inside: Vec<f64> = inside.map(|(_, v)| *v).collect();
                let expected = if inside.is_empty() { ABSENT } else { plain(&inside) };
                prop_assert_eq!(bits(cell), bits(expected));
            }
        }
    }

    #[test]
    fn the_first_of_equal_extremes_is_kept(
        values in vec(select(&[0.0, -0.0, f64::NAN, 1.0, f64::INFINITY][..]), 0..12),
    ) {
        let less = |min: f64, it: &f64| if *it < min || min.is_nan() { *it } else { min };
        let expected = values.iter().fold(f64::NAN, less);
        prop_assert_eq!(bits(over_time::min(&values)), bits(expected));
        let negated: Vec<f64> = values.iter().map(|value| -value).collect();
        prop_assert_eq!(bits(over_time::max(&negated)), bits(-expected));
    }
}
