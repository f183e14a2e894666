//! The best `k` values of each group at each step: `topk`, `bottomk` and `limitk`
//! (`promql/engine.go`: `aggregationK`).
//!
//! NaN is worse than any number. Of equal values that of the earlier series is better, so that the
//! choice does not depend on the order in which partitions answer.

use crate::meter::Meter;
use crate::op::OpError;

/// What makes a value better than another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RankBy {
    /// `topk`: the greatest.
    Greatest,
    /// `bottomk`: the least.
    Least,
    /// `limitk`: the one of the earliest series.
    First,
}

/// A value and whose it is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Entry {
    /// The value.
    pub value: f64,
    /// The series.
    pub series: u32,
}

/// What became of an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offer {
    /// It is among the best, beside those that were.
    Added,
    /// It is among the best in place of another one.
    Exchanged,
    /// It is not.
    Rejected,
}

/// The best of each group at each step.
#[derive(Debug)]
pub struct Rankings {
    order: RankBy,
    steps: usize,
    /// Of each group at each step a heap, the worst on top.
    heaps: Vec<Vec<Entry>>,
}

/// Series that are among the best at some step.
#[derive(Debug, Default)]
pub struct TopSeries {
    chosen: Vec<(usize, Entry)>,
    /// Where each series begins in `chosen`.
    starts: Vec<usize>,
}

impl TopSeries {
    /// What each entry takes, in the rankings and here.
    pub const ENTRY_BYTES: usize = size_of::<Entry>() + size_of::<(usize, Entry)>();

    /// The number of series.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.starts.len()
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// Writes the `k`-th row, whose cells are absent, and returns its series.
    pub fn write(&self, k: usize, row: &mut [f64]) -> u32 {
        let end = self.starts.get(k + 1).copied().unwrap_or(self.chosen.len());
        let chosen = &self.chosen[self.starts[k]..end];
        for (step, entry) in chosen {
            row[*step] = entry.value;
        }
        chosen[0].1.series
    }
}

impl RankBy {
    fn is_worse(self, a: Entry, b: Entry) -> bool {
        let is_later = a.series > b.series;
        match self {
            Self::First => is_later,
            _ if a.value.is_nan() || b.value.is_nan() => {
                (a.value.is_nan(), is_later) > (b.value.is_nan(), !is_later)
            }
            Self::Greatest if a.value != b.value => a.value < b.value,
            Self::Least if a.value != b.value => a.value > b.value,
            _ => is_later,
        }
    }
}

impl Rankings {
    /// Nothing yet.
    #[must_use]
    pub fn new(order: RankBy, groups: usize, steps: usize) -> Self {
        Self { order, steps, heaps: vec![vec![]; groups * steps] }
    }

    /// The number of steps.
    #[must_use]
    pub const fn steps(&self) -> usize {
        self.steps
    }

    /// What empty rankings take.
    #[must_use]
    pub const fn bytes(groups: usize, steps: usize) -> usize {
        groups * steps * size_of::<Vec<Entry>>()
    }

    /// Offers a value for the best `k` of a group at a step.
    pub fn offer(&mut self, group: usize, step: usize, k: usize, entry: Entry) -> Offer {
        let (order, heap) = (self.order, &mut self.heaps[group * self.steps + step]);
        if heap.len() < k {
            heap.push(entry);
            rise(order, heap);
            return Offer::Added;
        }
        match heap.first_mut() {
            Some(worst) if order.is_worse(*worst, entry) => {
                *worst = entry;
                sink(order, heap);
                Offer::Exchanged
            }
            _ => Offer::Rejected,
        }
    }

    /// The best as rows: of each series the steps at which it is among them. When there is one step
    /// only, the best of a group come first; else series ascend.
    ///
    /// # Errors
    /// When the query may not go on.
    pub fn winners(&self, meter: &mut Meter<'_>) -> Result<TopSeries, OpError> {
        let mut chosen: Vec<(usize, Entry)> = vec![];
        for (at, heap) in self.heaps.iter().enumerate().filter(|(_, heap)| !heap.is_empty()) {
            meter.values(heap.len())?;
            let (group, step) = (at / self.steps, at % self.steps);
            chosen.extend(self.best(group, step).into_iter().map(|entry| (step, entry)));
        }
        if self.steps > 1 {
            // A series is in one group, whose steps ascend already.
            meter.sort_by(&mut chosen, |(_, a), (_, b)| a.series.cmp(&b.series))?;
        }
        let is_first = |i: &usize| *i == 0 || chosen[*i - 1].1.series != chosen[*i].1.series;
        let starts = (0..chosen.len()).filter(is_first).collect();
        Ok(TopSeries { chosen, starts })
    }

    /// The best of a group at a step, the very best first.
    #[must_use]
    pub fn best(&self, group: usize, step: usize) -> Vec<Entry> {
        let mut best = self.heaps[group * self.steps + step].clone();
        best.sort_unstable_by(|a, b| {
            // No two entries are of one series, so that one of them is worse.
            if self.order.is_worse(*a, *b) {
                std::cmp::Ordering::Greater
            } else {
                std::cmp::Ordering::Less
            }
        });
        best
    }
}

fn rise(order: RankBy, heap: &mut [Entry]) {
    let mut at = heap.len() - 1;
    while at > 0 && order.is_worse(heap[at], heap[(at - 1) / 2]) {
        heap.swap(at, (at - 1) / 2);
        at = (at - 1) / 2;
    }
}

fn sink(order: RankBy, heap: &mut [Entry]) {
    let mut at = 0;
    while let Some(left) = heap.get(2 * at + 1) {
        let right_is_worse =
            heap.get(2 * at + 2).is_some_and(|right| order.is_worse(*right, *left));
        let child = 2 * at + 1 + usize::from(right_is_worse);
        if !order.is_worse(heap[child], heap[at]) {
            return;
        }
        heap.swap(at, child);
        at = child;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn best(order: RankBy, k: usize, values: &[f64]) -> Vec<u32> {
        let mut rankings = Rankings::new(order, 1, 1);
        for (series, value) in (0..).zip(values) {
            rankings.offer(0, 0, k, Entry { value: *value, series });
        }
        let best = rankings.best(0, 0).iter().map(|entry| entry.series).collect();
        // The order of offers does not matter.
        let mut reversed = Rankings::new(order, 1, 1);
        for (series, value) in (0..).zip(values).collect::<Vec<_>>().into_iter().rev() {
            reversed.offer(0, 0, k, Entry { value: *value, series });
        }
        assert_eq!(reversed.best(0, 0).iter().map(|it| it.series).collect::<Vec<_>>(), best);
        best
    }

    const NAN: f64 = f64::NAN;

    #[test]
    fn the_best_come_first_and_nan_last() {
        let values = [3.0, NAN, 1.0, 7.0, 3.0, f64::NEG_INFINITY, NAN];
        assert_eq!(best(RankBy::Greatest, 3, &values), [3, 0, 4]);
        assert_eq!(best(RankBy::Least, 3, &values), [5, 2, 0]);
        assert_eq!(best(RankBy::First, 2, &values), [0, 1]);
        assert_eq!(best(RankBy::Greatest, 9, &values), [3, 0, 4, 2, 5, 1, 6]);
        assert_eq!(best(RankBy::Least, 9, &values), [5, 2, 0, 4, 3, 1, 6]);
        assert_eq!(best(RankBy::Greatest, 1, &[NAN, NAN]), [0]);
    }

    #[test]
    fn offers_tell_whether_they_count() {
        let mut rankings = Rankings::new(RankBy::Greatest, 2, 3);
        let mut offer = |value, series| rankings.offer(1, 2, 1, Entry { value, series });
        assert_eq!(offer(1.0, 0), Offer::Added);
        assert_eq!(offer(0.5, 1), Offer::Rejected);
        assert_eq!(offer(2.0, 2), Offer::Exchanged);
        assert!(rankings.best(0, 2).is_empty());
        assert_eq!(rankings.best(1, 2), [Entry { value: 2.0, series: 2 }]);
    }
}
