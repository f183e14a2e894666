//! Reconstructs the counter of downsampled native histograms from their means and the results of `irate`.
//!
//! Thanos removes resets within each chunk of histograms, but does not join the chunks as it does for floats. So after a chunk
//! with a reset, `irate` takes the start of the next one for another reset, and returns the whole value. No query returns the
//! counter itself. The means are right, so the counter starts again at the mean of such a window.
//!
//! Without a reset, a mean is at most the window's last value. A higher counter would look like a reset where finer data follows.

use model::histogram::ResetHint;
use model::{Histogram, TimestampMs};

use super::columns::Columns;

/// A window of histograms.
pub(super) struct HistogramWindow {
    last_ms: TimestampMs,
    count: f64,
    sum: Histogram,
    mean: Histogram,
    /// Since the previous window, according to `irate`. Older versions of Thanos have none for histograms.
    growth: Option<Histogram>,
}

impl HistogramWindow {
    pub(super) fn new(
        last_ms: TimestampMs,
        count: f64,
        sum: &Histogram,
        rate: Option<&Histogram>,
        seconds: f64,
    ) -> Self {
        let plain = |value: &Histogram| Histogram { hint: ResetHint::Unknown, ..value.clone() };
        let (mut mean, mut growth) = (plain(sum), rate.map(plain));
        mean.div(count);
        if let Some(growth) = &mut growth {
            growth.mul(seconds);
        }
        let sum = Histogram { hint: ResetHint::Gauge, ..sum.clone() };
        Self { last_ms, count, sum, mean, growth }
    }

    /// What the counter adds in this window; `None` if it starts again at the mean.
    fn increase<'a>(&'a self, before: &'a Self, after: Option<&'a Self>) -> Option<&'a Histogram> {
        let (mean, previous) = (self.mean.count, before.mean.count);
        let is_reset = mean < previous;
        let Some(growth) = &self.growth else { return is_reset.then_some(&self.mean) };
        let neighbors = [Some(before), after].into_iter().flatten();
        let usual = neighbors.filter_map(|it| it.growth.as_ref());
        let usual = usual.min_by(|a, b| a.count.total_cmp(&b.count));
        // Without a reset, a window cannot grow by more than the distance between the means of its neighbors.
        let rise = after.map_or(0.0, |it| it.mean.count - mean).max(mean - previous);
        let is_false = 2.0 * growth.count >= mean.min(previous)
            && growth.count > 2.0 * rise.max(usual.map_or(0.0, |it| it.count));
        match (is_reset, is_false) {
            (true, true) => usual.or(Some(growth)),
            (true, false) => Some(growth),
            (false, true) => None,
            // The last window ends at its mean, because `irate` is inexact where a chunk ends.
            (false, false) => after.map(|_| growth),
        }
    }
}

/// The aggregates of consecutive windows, with a new chunk wherever the counter starts again.
pub(super) fn histogram_columns(windows: &[HistogramWindow]) -> Vec<Columns> {
    let (mut all, mut columns) = (vec![], Columns::default());
    for (at, window) in windows.iter().enumerate() {
        let increase = windows[..at].last().and_then(|it| window.increase(it, windows.get(at + 1)));
        let total = columns[4].histograms.last().zip(increase).and_then(|(total, increase)| {
            let mut total = total.clone();
            total.add(increase).ok()?;
            Some(Histogram { hint: ResetHint::Unknown, ..total })
        });
        if total.is_none() {
            all.push(std::mem::take(&mut columns));
        }
        let total = total.unwrap_or_else(|| window.mean.clone());
        let [counts, sums, .., totals] = &mut columns;
        counts.timestamps_ms.push(window.last_ms);
        counts.values.push(window.count);
        for (column, value) in [(sums, window.sum.clone()), (totals, total)] {
            column.histogram_timestamps_ms.push(window.last_ms);
            column.histograms.push(value);
        }
    }
    all.push(columns);
    all.retain(|[counts, ..]| !counts.is_empty());
    all
}

#[cfg(test)]
mod tests {
    use model::histogram::Side;

    use super::*;

    /// The counter of each chunk, for windows that are given by their mean and the growth according to `irate`.
    fn counters(windows: &[(f64, f64)]) -> Vec<Vec<f64>> {
        let of = |count: f64| Histogram {
            count,
            positive: Side::consecutive(0, vec![count]),
            ..Histogram::default()
        };
        let windows: Vec<_> = (0_i64..)
            .zip(windows)
            .map(|(t, it)| HistogramWindow::new(t, 2.0, &of(2.0 * it.0), Some(&of(it.1)), 1.0))
            .collect();
        let counts = |columns: &Columns| -> Vec<f64> {
            columns[4].histograms.iter().map(|it| it.count).collect()
        };
        histogram_columns(&windows).iter().map(counts).collect()
    }

    #[test]
    fn a_false_reset_adds_nothing_and_the_last_window_ends_at_its_mean() {
        let windows = [(500.0, 10.0), (510.0, 10.0), (520.0, 525.0), (530.0, 11.0), (540.0, 11.0)];
        assert_eq!(counters(&windows), [vec![500.0, 510.0], vec![520.0, 531.0], vec![540.0]]);
    }

    #[test]
    fn a_false_reset_beside_a_real_one_gets_the_usual_growth() {
        let windows = [(500.0, 10.0), (250.0, 10.0), (10.0, 90.0), (20.0, 10.0), (30.0, 10.0)];
        assert_eq!(counters(&windows), [vec![500.0, 510.0, 520.0, 530.0], vec![30.0]]);
    }

    #[test]
    fn a_burst_and_a_crash_loop_keep_their_growth() {
        let burst = [(5.0, 0.0), (15.0, 900.0), (905.0, 0.0), (905.0, 0.0)];
        assert_eq!(counters(&burst), [vec![5.0, 905.0, 905.0], vec![905.0]]);
        let crashes = [(10.0, 90.0), (11.0, 90.0), (12.0, 90.0), (10.0, 90.0)];
        assert_eq!(counters(&crashes), [vec![10.0, 100.0, 190.0, 280.0]]);
    }
}
