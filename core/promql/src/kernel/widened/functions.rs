//! PromQL's functions over the rollups that a window touches.
//!
//! What grows with the window (an increase, a sum, a count) is scaled to the window that was asked for, so that a graph keeps
//! its level where the tier changes. A selected value is always a real sample: `0.4` is nothing that `up` ever was.

use model::{Rollup, TimestampMs};

use super::values::weighted_sum;
use super::{Period, RollupValues, TouchedRollups, WidenedSeries};
use crate::fragment::RangeFunction;
use crate::kernel::annotation::{WindowAnnotation, WindowAnnotations};
use crate::kernel::cut::steady_part;
use crate::kernel::extrapolation::{Extrapolation, SamplePositions};
use crate::kernel::window::WindowSamples;
use crate::row::Value;

/// A rollup of at least two samples, and for how long a window overlaps it.
#[derive(Debug)]
struct Segment<R> {
    rollup: R,
    overlap_ms: i64,
}

impl<R: RollupValues> WidenedSeries<'_, R> {
    /// An instant selector, or with `is_time` its timestamp.
    pub(in crate::kernel) fn select(
        &self,
        touched: &TouchedRollups,
        is_time: bool,
    ) -> Option<Value> {
        let stale_ms = self.extents[touched.all.end - 1].stale_ms;
        if stale_ms.is_some_and(|stale_ms| stale_ms <= touched.window.until_ms) {
            return None;
        }
        let (t, sample) = self.newest_sample(touched);
        Some(if is_time { seconds(t) } else { R::value(sample) })
    }

    /// A function that follows from rollups of either kind; `None` for all others.
    pub(in crate::kernel) fn evaluate(
        &mut self,
        function: RangeFunction,
        touched: &TouchedRollups,
        annotations: &mut WindowAnnotations,
    ) -> Option<Value> {
        use RangeFunction as F;
        let Period { after_ms, until_ms } = touched.window;
        let oldest = &self.rollups[touched.all.start];
        let total = match function {
            F::Rate | F::Increase | F::Delta => self.growth(function, touched)?,
            F::Irate | F::Idelta => self.instant_growth(function, touched)?,
            F::SumOverTime | F::AvgOverTime | F::CountOverTime => self.total(function, touched),
            F::Changes => return Some(self.events(touched, |counts| counts.changes)),
            F::Resets => return Some(self.events(touched, |counts| counts.resets)),
            F::PresentOverTime => return Some(Value::Number(1.0)),
            F::FirstOverTime => return oldest.samples().into_iter().next().map(R::value),
            F::LastOverTime => return Some(R::value(self.newest_sample(touched).1)),
            F::TsOfFirstOverTime => {
                let first_ms = oldest.counts().first_ms.max(after_ms.saturating_add(1));
                return Some(seconds(first_ms.min(until_ms)));
            }
            F::TsOfLastOverTime => return Some(seconds(self.newest_sample(touched).0)),
            _ => return None,
        };
        if total.is_none() {
            annotations.add(WindowAnnotation::MixedSchemas);
        }
        total
    }

    /// The newest known sample that is not after the window, and when the series was last sampled by then.
    fn newest_sample(&self, touched: &TouchedRollups) -> (TimestampMs, R::Sample) {
        let (newest, t) = (touched.all.end - 1, touched.window.until_ms);
        let at = newest.saturating_sub(usize::from(t < self.extents[newest].first_ms));
        let ([first, last], last_ms) = (self.rollups[at].samples(), self.extents[at].last_ms);
        if t < last_ms { (t, first) } else { (last_ms, last) }
    }

    /// `rate`, `increase` or `delta`. `None` without two samples, `Some(None)` if they cannot be added.
    fn growth(
        &mut self,
        function: RangeFunction,
        touched: &TouchedRollups,
    ) -> Option<Option<Value>> {
        let segments = self.segments(touched);
        let segments = segments.iter().flatten();
        let sum =
            |of: fn(&Segment<R>) -> i64| segments.clone().map(of).fold(0, i64::saturating_add);
        let overlap_ms = Some(sum(|it| it.overlap_ms)).filter(|overlap_ms| *overlap_ms > 0)?;
        let window = touched.window;
        let covered = Period {
            after_ms: self.extents[touched.all.start].covered.after_ms,
            until_ms: self.extents[touched.all.end - 1].covered.until_ms,
        };
        // As over samples: to the edges of the window, unless the series starts or ends inside it.
        let Extrapolation { to_start, to_end, .. } = Extrapolation::new(SamplePositions {
            to_start_ms: covered.after_ms.saturating_sub(window.after_ms).max(0),
            sampled_ms: sum(Segment::length_ms),
            to_end_ms: window.until_ms.saturating_sub(covered.until_ms).max(0),
            intervals: usize::try_from(sum(Segment::intervals)).unwrap_or(usize::MAX),
        });
        let alive_s = covered.overlap_ms(window) as f64 / 1000.0 + to_start + to_end;
        let mut divisor = overlap_ms as f64 / 1000.0 / alive_s;
        if function == RangeFunction::Rate {
            divisor *= window.length_ms() as f64 / 1000.0;
        }
        let is_counter = function != RangeFunction::Delta;
        let terms = segments.map(|it| (it.rollup.difference(is_counter), it.share()));
        Some(weighted_sum(terms, divisor))
    }

    /// `irate` or `idelta`: the mean of the newest rollup that has two samples. Returns what [`Self::growth`] does.
    fn instant_growth(
        &self,
        function: RangeFunction,
        touched: &TouchedRollups,
    ) -> Option<Option<Value>> {
        let mut newest = touched.all.clone().rev().take(2);
        let segment = newest.find_map(|at| self.edge_segment(at, touched.window))?;
        let is_rate = function == RangeFunction::Irate;
        let divisor = match is_rate {
            true => segment.length_ms() as f64 / 1000.0,
            false => segment.intervals() as f64,
        };
        Some(weighted_sum([(segment.rollup.difference(is_rate), 1.0)].into_iter(), divisor))
    }

    /// `changes` or `resets`.
    fn events(&mut self, touched: &TouchedRollups, count: fn(&Rollup) -> u64) -> Value {
        let segments = self.segments(touched);
        let counts = segments.iter().flatten();
        let counts = counts.map(|it| count(&it.rollup.counts()) as f64 * it.share());
        Value::Number(counts.fold(0.0, |sum, count| sum + count))
    }

    /// `sum_over_time`, `avg_over_time` or `count_over_time`.
    fn total(&mut self, function: RangeFunction, touched: &TouchedRollups) -> Option<Value> {
        let inner = self.inner(touched);
        let edges = touched.head().into_iter().chain(touched.tail()).map(|at| {
            let spread = self.extents[at].spread;
            let share = spread.overlap_ms(touched.window) as f64 / spread.length_ms() as f64;
            (&self.rollups[at], share)
        });
        let parts = edges.chain(inner.iter().map(|inner| (inner, 1.0)));
        let count = parts.clone().map(|(of, share)| of.counts().count as f64 * share).sum();
        let sums = parts.map(|(of, share)| (of.sum(), share));
        match function {
            RangeFunction::SumOverTime => weighted_sum(sums, 1.0),
            RangeFunction::AvgOverTime => weighted_sum(sums, count),
            _ => Some(Value::Number(count)),
        }
    }

    /// The rollups inside the window, joined.
    pub(super) fn inner(&mut self, touched: &TouchedRollups) -> Option<R> {
        let (first, past) = (touched.inner.start, touched.inner.end);
        let window = WindowSamples { first, past, end_ms: touched.window.until_ms };
        (first < past).then(|| self.sliding.advance(&self.rollups, window))
    }

    /// The head, the tail, and all that lies between them: the inner rollups, and the gaps on both sides of these.
    fn segments(&mut self, touched: &TouchedRollups) -> [Option<Segment<R>>; 3] {
        let inner = self.inner(touched);
        let (head, tail) = (touched.head(), touched.tail());
        // A linked tail has the gap before it already.
        let next = tail.filter(|at| !self.extents[*at].is_linked).map(|at| self.first_of(at));
        let between = head.map(|at| self.last_of(at)).into_iter().chain(inner).chain(next);
        let between = between.reduce(|earlier, later| earlier.then(&later));
        let between = between.and_then(|rollup| Segment::new(rollup, None));
        let edge = |at: Option<usize>| self.edge_segment(at?, touched.window);
        [edge(head), between, edge(tail)]
    }

    fn edge_segment(&self, at: usize, window: Period) -> Option<Segment<R>> {
        let (extent, rollup) = (&self.extents[at], &self.rollups[at]);
        let rollup = match extent.is_linked {
            true => self.last_of(at - 1).then(rollup),
            false => rollup.clone(),
        };
        Segment::new(rollup, Some(extent.covered.overlap_ms(window)))
    }

    /// The first sample of a rollup, as a rollup.
    pub(super) fn first_of(&self, at: usize) -> R {
        R::of_samples(&[self.extents[at].first_ms], &self.rollups[at].samples()[..1])
    }

    /// The last sample of a rollup, as a rollup.
    pub(super) fn last_of(&self, at: usize) -> R {
        R::of_samples(&[self.extents[at].last_ms], &self.rollups[at].samples()[1..])
    }
}

impl WidenedSeries<'_, Rollup> {
    /// All touched rollups, joined. Of a steady one that is no longer than the window, only the part inside counts.
    pub(in crate::kernel) fn joined(&mut self, touched: &TouchedRollups) -> Rollup {
        let inner = self.inner(touched);
        let part = |at: usize| {
            let window = touched.window;
            let is_long = self.extents[at].resolution_ms.is_some_and(|ms| ms <= window.length_ms());
            steady_part(&self.rollups[at], window).filter(|_| is_long).unwrap_or(self.rollups[at])
        };
        let parts = [touched.head().map(part), inner, touched.tail().map(part)];
        parts.iter().flatten().fold(Rollup::EMPTY, |earlier, it| earlier.then(it))
    }

    /// The first and last sample of each touched rollup. If that is one sample, the one before it is added.
    pub(in crate::kernel) fn known_samples(
        &self,
        touched: &TouchedRollups,
    ) -> (Vec<TimestampMs>, Vec<f64>) {
        let (oldest, rollups) = (touched.all.start, &self.rollups[touched.all.clone()]);
        let is_single = matches!(rollups, [only] if only.count == 1);
        let previous = (is_single && self.extents[oldest].is_linked).then(|| {
            let previous = &self.rollups[oldest - 1];
            (previous.last_ms, previous.last)
        });
        let samples = rollups.iter().flat_map(|of| {
            let last = (of.last_ms > of.first_ms).then_some((of.last_ms, of.last));
            [(of.first_ms, of.first)].into_iter().chain(last)
        });
        previous.into_iter().chain(samples).unzip()
    }
}

impl<R: RollupValues> Segment<R> {
    /// `None` for a single sample. Without `overlap_ms`, the window has all of it.
    fn new(rollup: R, overlap_ms: Option<i64>) -> Option<Self> {
        let mut segment = Self { rollup, overlap_ms: 0 };
        segment.overlap_ms = overlap_ms.unwrap_or_else(|| segment.length_ms());
        (segment.length_ms() > 0).then_some(segment)
    }

    fn length_ms(&self) -> i64 {
        let counts = self.rollup.counts();
        counts.last_ms.saturating_sub(counts.first_ms)
    }

    fn intervals(&self) -> i64 {
        i64::try_from(self.rollup.counts().count - 1).unwrap_or(i64::MAX)
    }

    fn share(&self) -> f64 {
        self.overlap_ms as f64 / self.length_ms() as f64
    }
}

fn seconds(t: TimestampMs) -> Value {
    Value::Number(t as f64 / 1000.0)
}
