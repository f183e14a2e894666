//! Quantiles of raw samples together with those that rollups stand for.
//!
//! A rollup has one sample at each extreme. The others are assumed to lie evenly in two runs, whose sizes keep its average:
//!
//! ```text
//!  min ●○○○○○○○○○○○○│ ○   ○   ○   ○ ● max
//! ```
//!
//! A run is three numbers, however many samples it has. A selection narrows the runs around pivots until few samples are left.

use model::Rollup;
use model::rollup::{Distribution, SketchBucket};

/// Runs with at most this many samples in all are expanded.
const EXPANDED_MAX: u64 = 256;

/// The number of samples from which a pivot is chosen.
const PIVOT_CANDIDATES: u64 = 31;

/// A multiset of values. Its buffers are reused from window to window.
#[derive(Debug, Default, Clone)]
pub(super) struct Population {
    /// The number of NaNs, which sort first, as in Prometheus.
    nans: u64,
    values: Vec<f64>,
    /// Each has several values.
    runs: Vec<Run>,
}

/// Evenly spaced values in ascending order.
#[derive(Debug, Clone, Copy)]
struct Run {
    first: f64,
    step: f64,
    count: u64,
}

impl Population {
    /// Starts again with these values.
    pub(super) fn reset(&mut self, values: &[f64]) {
        self.values.clear();
        self.values.extend(values.iter().filter(|value| !value.is_nan()));
        self.nans = (values.len() - self.values.len()) as u64;
        self.runs.clear();
    }

    pub(super) fn add_rollup(&mut self, rollup: &Rollup) {
        runs_of(rollup).into_iter().for_each(|run| self.add(run));
    }

    /// Adds the values of a rollup that has a sketch. Its extremes stay exact.
    pub(super) fn add_sketch(&mut self, rollup: &Rollup, distribution: &Distribution) {
        let mut extremes = [rollup.min, rollup.max].map(Some);
        for bucket in &distribution.buckets {
            let mut count = u64::from(bucket.count);
            for extreme in &mut extremes {
                let is_here =
                    |it: &mut f64| count > 0 && SketchBucket::number_of(*it) == bucket.number;
                if let Some(extreme) = extreme.take_if(is_here) {
                    self.add(Run::equal(extreme, 1));
                    count -= 1;
                }
            }
            let value = SketchBucket::value_of(bucket.number);
            let value = if value.is_nan() { value } else { value.max(rollup.min).min(rollup.max) };
            self.add(Run::equal(value, count));
        }
    }

    /// As [`super::over_time::quantile`], for a φ from 0 to 1. The population must be reset afterwards.
    pub(super) fn take_quantile(&mut self, phi: f64) -> f64 {
        let last = (self.nans + self.numbers()).saturating_sub(1);
        let rank = phi * last as f64;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "0 ≤ φ ≤ 1, so the rank is an index"
        )]
        let index = (rank as u64).min(last);
        let Some(index) = index.checked_sub(self.nans) else { return f64::NAN };
        let (lower, upper) = self.select(index);
        let weight = rank - rank.floor();
        lower * (1.0 - weight) + upper.unwrap_or(lower) * weight
    }

    /// As [`super::over_time::mad`]. The population must be reset afterwards.
    pub(super) fn take_mad(&mut self) -> f64 {
        if self.nans > 0 {
            return f64::NAN;
        }
        let all = self.clone();
        let median = self.take_quantile(0.5);
        self.reset(&[]);
        for run in all.values.into_iter().map(|value| Run::equal(value, 1)).chain(all.runs) {
            let below = run.count_while(|value| value < median);
            if let Some(nearest) = below.checked_sub(1) {
                self.add(Run { first: median - run.at(nearest), count: below, ..run });
            }
            let above = run.after(below);
            self.add(Run { first: above.first - median, ..above });
        }
        self.take_quantile(0.5)
    }

    fn add(&mut self, run: Run) {
        match run.count {
            _ if run.first.is_nan() => self.nans += run.count,
            0 => {}
            1 => self.values.push(run.first),
            _ => self.runs.push(run),
        }
    }

    fn in_runs(&self) -> u64 {
        self.runs.iter().map(|run| run.count).sum()
    }

    fn numbers(&self) -> u64 {
        self.values.len() as u64 + self.in_runs()
    }

    /// The number at `index` in ascending order, and the next one.
    fn select(&mut self, mut index: u64) -> (f64, Option<f64>) {
        // The least number that was discarded as too great.
        let mut ceiling = None;
        while self.in_runs() > EXPANDED_MAX {
            let pivot = self.pivot(index);
            let through = self.count_while(|value| value <= pivot);
            if index >= through {
                self.keep_above(pivot);
                index -= through;
            } else if index < self.count_while(|value| value < pivot) {
                self.keep_below(pivot);
                ceiling = Some(pivot);
            } else if index + 1 < through {
                return (pivot, Some(pivot));
            } else {
                self.keep_above(pivot);
                let firsts = self.runs.iter().map(|run| run.first);
                return (
                    pivot,
                    firsts.chain(self.values.iter().copied()).reduce(f64::min).or(ceiling),
                );
            }
        }
        let Self { values, runs, .. } = self;
        values.extend(runs.drain(..).flat_map(|run| (0..run.count).map(move |i| run.at(i))));
        let index = usize::try_from(index).ok().filter(|index| *index < values.len());
        let Some(index) = index else { return (f64::NAN, None) };
        let (_, lower, above) = values.select_nth_unstable_by(index, f64::total_cmp);
        (*lower, above.iter().copied().reduce(f64::min).or(ceiling))
    }

    /// One of the numbers near `index`. It lies a little toward the middle, so that the larger part is usually discarded.
    fn pivot(&self, index: u64) -> f64 {
        let stride = self.numbers() / PIVOT_CANDIDATES;
        let values = self.values.iter().map(|value| Run::equal(*value, 1));
        let mut candidates = vec![];
        let mut next = stride / 2;
        for run in values.chain(self.runs.iter().copied()) {
            while next < run.count {
                candidates.push(run.at(next));
                next += stride;
            }
            next -= run.count;
        }
        let near = usize::try_from(index / stride).unwrap_or(usize::MAX);
        let middle = candidates.len() / 2;
        let at = if near < middle { (near + 2).min(middle) } else { (near - 2).max(middle) };
        let at = at.min(candidates.len() - 1);
        *candidates.select_nth_unstable_by(at, f64::total_cmp).1
    }

    /// How many numbers satisfy `is_low`, which holds for all numbers below one that does.
    fn count_while(&self, is_low: impl Fn(f64) -> bool + Copy) -> u64 {
        let values = self.values.iter().filter(|value| is_low(**value)).count();
        values as u64 + self.runs.iter().map(|run| run.count_while(is_low)).sum::<u64>()
    }

    fn keep_below(&mut self, pivot: f64) {
        self.values.retain(|value| *value < pivot);
        self.runs.retain_mut(|run| {
            run.count = run.count_while(|value| value < pivot);
            run.count > 0
        });
    }

    fn keep_above(&mut self, pivot: f64) {
        self.values.retain(|value| *value > pivot);
        self.runs.retain_mut(|run| {
            *run = run.after(run.count_while(|value| value <= pivot));
            run.count > 0
        });
    }
}

impl Run {
    const fn equal(value: f64, count: u64) -> Self {
        Self { first: value, step: 0.0, count }
    }

    /// The middles of `count` equal parts of the interval from `low` to `high`.
    fn between(low: f64, high: f64, count: u64) -> Self {
        let step = (high - low) / count.max(1) as f64;
        Self { first: low + step / 2.0, step, count }
    }

    fn at(self, index: u64) -> f64 {
        self.first + self.step * index as f64
    }

    /// Without its first `count` values.
    fn after(self, count: u64) -> Self {
        Self { first: self.at(count), count: self.count - count, ..self }
    }

    /// As [`Population::count_while`].
    fn count_while(self, is_low: impl Fn(f64) -> bool) -> u64 {
        if self.count == 0 || !is_low(self.first) {
            return 0;
        }
        if is_low(self.at(self.count - 1)) {
            return self.count;
        }
        let mut low = 0;
        let mut high = self.count - 1;
        while high - low > 1 {
            let middle = low.midpoint(high);
            if is_low(self.at(middle)) { low = middle } else { high = middle }
        }
        high
    }

    /// The sum of the squared distances of its values from `center`.
    fn squares(self, center: f64) -> f64 {
        let count = self.count as f64;
        let apart = self.first - center + self.step * (count - 1.0) / 2.0;
        count * (apart * apart + self.step * self.step * (count * count - 1.0) / 12.0)
    }
}

/// The variance of the samples that a rollup stands for. It is NaN if one of them is not finite.
pub(super) fn variance_of(rollup: &Rollup) -> f64 {
    let runs = runs_of(rollup).into_iter().filter(|run| run.count > 0);
    runs.map(|run| run.squares(rollup.mean())).sum::<f64>() / rollup.count as f64
}

/// The mean of a rollup's samples without two of them, `known`. It has more than two.
pub(super) fn mean_without(rollup: &Rollup, known: [f64; 2]) -> f64 {
    let mean = rollup.mean();
    mean + ((mean - known[0]) + (mean - known[1])) / (rollup.count - 2) as f64
}

/// The samples that a rollup stands for. Some runs may be empty.
fn runs_of(rollup: &Rollup) -> [Run; 5] {
    let Rollup { count, min, max, sum, .. } = *rollup;
    // A rollup shows that it had a NaN, but not how many.
    let nans = u64::from(sum.is_nan() && min.is_finite() && max.is_finite()).min(count);
    let numbers = count - nans;
    let [lower, upper] = inner_runs(rollup, numbers.saturating_sub(2));
    let minimum = Run::equal(min, u64::from(numbers > 0));
    let maximum = Run::equal(max, u64::from(numbers > 1));
    [Run::equal(f64::NAN, nans), minimum, lower, upper, maximum]
}

/// The `count` samples between a rollup's extremes.
fn inner_runs(rollup: &Rollup, count: u64) -> [Run; 2] {
    let known = [rollup.min, rollup.first, rollup.last, rollup.max];
    let finite = || known.into_iter().filter(|value| value.is_finite());
    let low = finite().reduce(f64::min).unwrap_or(rollup.min);
    let high = finite().reduce(f64::max).unwrap_or(rollup.max);
    let span = high - low;
    if count == 0 || span == 0.0 || !span.is_finite() {
        return [Run::equal(low, count / 2), Run::equal(high, count - count / 2)];
    }
    let mean = match rollup.sum.is_finite() {
        true => mean_without(rollup, [rollup.min, rollup.max]).max(low).min(high),
        false => low.midpoint(high),
    };
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share of a count"
    )]
    let lower = (((high - mean) / span * count as f64).round() as u64).min(count);
    let upper = count - lower;
    // The runs would meet at the mean, if their sizes were not rounded.
    let joint = mean + ((mean - low) - span * (upper as f64 / count as f64));
    let joint = joint.max(low).min(high);
    [Run::between(low, joint, lower), Run::between(joint, high, upper)]
}

#[cfg(test)]
mod tests;
