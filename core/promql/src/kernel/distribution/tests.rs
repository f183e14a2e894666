//! Random series whose older samples are known by distributions alone: the values are those of all samples.

use model::rollup::{CutGrid, DetailedRollup, RolledValues};
use model::sample::stale_nan;
use proptest::prelude::*;

use super::*;
use crate::fragment::{ScalarOperand, Window};
use crate::grid::Grid;
use crate::kernel::select::WindowKernel;
use crate::row::Row;
use crate::source::{SeriesRollups, SeriesSamples};
use crate::testing::Ledger;
use crate::tile::is_absent;

/// The width of rollups. Windows begin and end with them.
const WIDTH_MS: i64 = 300_000;

fn values() -> impl Strategy<Value = f64> {
    prop_oneof![
        8 => 1e-3_f64..1e4,
        4 => (0_i32..8).prop_map(f64::from),
        1 => Just(stale_nan()),
    ]
}

/// `function` over all samples, and with rollups in the place of those until `rolled_ms`.
fn rows(
    function: RangeFunction,
    phi: f64,
    (grid, width_ms): (Grid, i64),
    (t, v): (&[i64], &[f64]),
    rolled_ms: i64,
) -> [Vec<f64>; 2] {
    let mut window = Window::range(function, width_ms);
    if let Window::Range { args, .. } = &mut window {
        args.push(ScalarOperand::PerStep(vec![phi; grid.steps].into()));
    }
    let rolled = t.partition_point(|t| *t <= rolled_ms);
    let cuts = CutGrid { first_ms: WIDTH_MS, step_ms: WIDTH_MS, steps: 10_000, width_ms: 0 };
    let mut series = RolledValues::<DetailedRollup>::default();
    series.roll_up(&t[..rolled], &v[..rolled], &cuts);
    let known = series.ends_ms.into_iter().zip(series.rollups);
    let known = known.filter(|(_, of)| of.distribution.is_some());
    let (ends_ms, rollups): (Vec<_>, Vec<_>) = known.unzip();
    let detailed_rollups = SeriesRollups { ends_ms: &ends_ms, rollups: &rollups };
    let all = SeriesSamples { timestamps_ms: t, values: v, ..SeriesSamples::default() };
    let mixed = SeriesSamples { detailed_rollups, ..all.slice(rolled..t.len(), 0..0) };
    [all, mixed].map(|samples| {
        let (mut kernel, mut row) = (WindowKernel::new(&window, &grid, 0), Row::absent(grid.steps));
        kernel.run_series(samples, row.as_mut(), &Ledger::default()).unwrap();
        row.cells
    })
}

proptest! {
    #[test]
    fn distributions_give_the_values_of_their_samples(
        steps in prop::collection::vec((1_i64..60_000, values()), 1..300),
        is_negative in any::<bool>(),
        (start, step, width) in (0_i64..10, 1_i64..5, 1_i64..8),
        (phi, rolled) in (0.0_f64..=1.0, 0_i64..30),
    ) {
        let (mut t, sign) = (0, if is_negative { -1.0 } else { 1.0 });
        let samples = steps.into_iter().map(|(step_ms, value)| {
            t += step_ms;
            (t, if model::sample::is_stale(value) { value } else { sign * value })
        });
        let (t, v): (Vec<i64>, Vec<f64>) = samples.unzip();
        let grid = Grid { start_ms: start * WIDTH_MS, step_ms: step * WIDTH_MS, steps: 20 };
        let (width_ms, rolled_ms) = (width * WIDTH_MS, rolled * WIDTH_MS);
        for (function, error) in [
            (RangeFunction::StdvarOverTime, 1e-9),
            (RangeFunction::StddevOverTime, 1e-9),
            (RangeFunction::QuantileOverTime, 0.01),
        ] {
            let [all, found] = rows(function, phi, (grid, width_ms), (&t, &v), rolled_ms);
            for (step, (expected, found)) in all.iter().zip(&found).enumerate() {
                prop_assert_eq!(is_absent(*expected), is_absent(*found), "{:?} {}", function, step);
                let is_sampled = grid.at(step) - width_ms >= rolled_ms;
                let is_close = (expected - found).abs() <= error * expected.abs();
                prop_assert!(
                    expected.to_bits() == found.to_bits() || (!is_sampled && is_close),
                    "{function:?} {step}: {expected} {found}"
                );
            }
        }
    }
}

#[test]
fn a_window_takes_all_of_what_it_touches() {
    let t: Vec<i64> = (1..=40).map(|i| i * 15_000).collect();
    let v: Vec<f64> = (0..40).map(|i| if i < 20 { 2.0 } else { 8.0 }).collect();
    // A minute in the first five, one in both, and one in the next five.
    let grid = Grid { start_ms: 120_000, step_ms: 210_000, steps: 3 };
    let quantile = |phi| {
        let function = RangeFunction::QuantileOverTime;
        let [_, found] = rows(function, phi, (grid, 60_000), (&t, &v), 2 * WIDTH_MS);
        found
    };
    // The least value and the greatest one are exact.
    assert_eq!(quantile(0.0), [2.0, 2.0, 8.0]);
    assert_eq!(quantile(1.0), [2.0, 8.0, 8.0]);
    assert_eq!(quantile(-1.0), [f64::NEG_INFINITY; 3]);
    assert!(quantile(f64::NAN).iter().all(|value| value.is_nan()));
}
