//! The best `k` values of each group at each step: `topk`, `bottomk` and `limitk`
//! (`promql/engine.go`: `aggregationK`).
//!
//! NaN is worse than any number. Of equal values that of the earlier series is better, so that the
//! choice does not depend on the order in which partitions answer.

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use crate::kept::{Charge, Growth};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::series_index;
use crate::row::live_steps;
use crate::tile::is_absent;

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
#[derive(Debug, Clone, Copy)]
struct Entry {
    value: f64,
    series: u32,
}

/// Fills the places beyond the end of a heap.
const EMPTY: Entry = Entry { value: f64::NAN, series: u32::MAX };

/// The most places that all steps of a group get together. Beyond them each heap grows by itself, so that one step with many
/// series does not take memory at all others.
const SHARED_PLACES_MAX: usize = 32;

/// The heaps of one group, one for each step and with the worst entry on top.
#[derive(Debug, Clone, Default)]
struct Heaps {
    /// The step of the first heap. There are none outside the steps that the group's series span.
    first: usize,
    /// The first entries of all steps, then the second ones, as far as the longest heap needs and places are shared. So
    /// most values are rejected by one pass over adjacent entries.
    entries: SmallVec<Entry, 1>,
    /// The length of each step's heap; empty until a row is offered.
    lengths: SmallVec<u32, 1>,
    /// The further entries of each step; empty until a heap has any.
    tails: SmallVec<SmallVec<Entry, 1>, 0>,
}

/// The best of each group at each step.
#[derive(Debug)]
pub struct Rankings {
    order: RankBy,
    /// `k` at each step.
    wanted: Vec<usize>,
    /// The most places of a heap in [`Heaps::entries`].
    shared_max: usize,
    groups: Vec<Heaps>,
    charge: Charge,
}

/// Series that are among the best at some step.
#[derive(Debug, Default)]
pub struct TopSeries {
    series: Vec<u32>,
    /// Steps and values, by series.
    chosen: Vec<(usize, f64)>,
    /// Where each series of the roster begins in `chosen`, and where the last one ends.
    starts: Vec<usize>,
}

/// The heap of one step.
struct Heap<'a> {
    order: RankBy,
    /// From its first entry on.
    entries: &'a mut [Entry],
    /// The distance between its entries.
    stride: usize,
    /// Those after the last one in `entries`.
    tail: &'a mut [Entry],
}

impl TopSeries {
    /// The series. When there is one step only, group by group with the best first; else they ascend.
    #[must_use]
    pub fn series(&self) -> &[u32] {
        &self.series
    }

    /// Writes the values of `series` that were chosen into `row`.
    pub fn write(&self, series: u32, row: &mut [f64]) {
        let series = series as usize;
        for (step, value) in &self.chosen[self.starts[series]..self.starts[series + 1]] {
            row[*step] = *value;
        }
    }
}

impl RankBy {
    /// The better entry comes first.
    #[inline]
    fn compare(self, a: Entry, b: Entry) -> Ordering {
        let by_value = match self {
            Self::Greatest => b.value.partial_cmp(&a.value),
            Self::Least => a.value.partial_cmp(&b.value),
            Self::First => Some(Ordering::Equal),
        };
        let by_value = by_value.unwrap_or_else(|| a.value.is_nan().cmp(&b.value.is_nan()));
        by_value.then_with(|| a.series.cmp(&b.series))
    }

    #[inline]
    fn is_worse(self, a: Entry, b: Entry) -> bool {
        self.compare(a, b).is_gt()
    }
}

impl Rankings {
    /// Empty rankings of the `wanted[step]` best values.
    ///
    /// # Errors
    /// When the query has no memory left for them.
    pub fn new(
        order: RankBy,
        groups: usize,
        wanted: Vec<usize>,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let mut charge = Charge::default();
        charge.add_bytes(groups * size_of::<Heaps>(), rt)?;
        let wanted_max = wanted.iter().copied().max().unwrap_or(0);
        let shared_max =
            if wanted.len() == 1 { wanted_max } else { wanted_max.min(SHARED_PLACES_MAX) };
        Ok(Self { order, wanted, shared_max, groups: vec![Heaps::default(); groups], charge })
    }

    /// Offers the values of a series of `group`. Returns whether any is among the best so far.
    ///
    /// # Errors
    /// When the query has no memory left for them.
    pub fn offer(
        &mut self,
        group: usize,
        series: u32,
        cells: &[f64],
        rt: &dyn OperatorRuntime,
    ) -> Result<bool, OpError> {
        let Self { order, shared_max, .. } = *self;
        let live = live_steps(cells);
        let heaps = &mut self.groups[group];
        heaps.cover(live.clone(), cells.len(), &mut self.charge, rt)?;
        let Heaps { first, entries, lengths, tails } = heaps;
        let lengths = lengths.as_mut_slice();
        let stride = lengths.len();
        let mut is_kept = false;
        let mut added = 0;
        for step in live.filter(|step| !is_absent(cells[*step])) {
            let entry = Entry { value: cells[step], series };
            let wanted = self.wanted[step];
            let at = step - *first;
            let length = lengths[at] as usize;
            if length >= wanted {
                if wanted == 0 || !order.is_worse(entries[at], entry) {
                    continue;
                }
            } else if length >= shared_max {
                if tails.is_empty() {
                    self.charge.add_bytes(stride * size_of::<SmallVec<Entry, 1>>(), rt)?;
                    *tails = SmallVec::from(vec![SmallVec::new(); stride]);
                }
                lengthen(&mut tails[at], 1, wanted - shared_max, &mut self.charge, rt)?;
            } else if entries.len() == length * stride {
                lengthen(entries, stride, shared_max, &mut self.charge, rt)?;
            }
            let tail = tails.get_mut(at).map(SmallVec::as_mut_slice).unwrap_or_default();
            let mut heap = Heap { order, entries: &mut entries[at..], stride, tail };
            if length < wanted {
                heap.push(length, entry);
                lengths[at] += 1;
                added += 1;
            } else {
                heap.replace_top(wanted, entry);
            }
            is_kept = true;
        }
        self.charge.add_samples(added, rt)?;
        Ok(is_kept)
    }

    /// The best as rows, of a roster of so many `series`. `meter` is charged for them.
    ///
    /// # Errors
    /// When the query may not go on.
    pub fn winners(&mut self, series: usize, meter: &mut Meter<'_>) -> Result<TopSeries, OpError> {
        let (order, steps) = (self.order, self.wanted.len());
        meter.charge(series * (size_of::<usize>() + size_of::<u32>()))?;
        // A counting sort. First `starts` has the end of each series, which then moves back to its start.
        let mut starts = vec![0; series + 1];
        self.visit(meter, |_, entry| starts[entry.series as usize] += 1)?;
        let mut ordered = vec![];
        if steps == 1 {
            for Heaps { entries, .. } in &mut self.groups {
                meter.values(1 + entries.len())?;
                entries.sort_unstable_by(|a, b| order.compare(*a, *b));
            }
            self.visit(meter, |_, entry| ordered.push(entry.series))?;
        } else {
            ordered.extend((0..series).filter(|it| starts[*it] > 0).map(series_index));
        }
        let mut total = 0;
        for start in &mut starts {
            total += *start;
            *start = total;
        }
        meter.charge(total * size_of::<(usize, f64)>())?;
        let mut chosen = vec![(0, 0.0); total];
        self.visit(meter, |step, entry| {
            let start = &mut starts[entry.series as usize];
            *start -= 1;
            chosen[*start] = (step, entry.value);
        })?;
        Ok(TopSeries { series: ordered, chosen, starts })
    }

    /// Gives back what was charged.
    pub fn release(&mut self, rt: &dyn OperatorRuntime) {
        self.groups = vec![];
        self.charge.release(rt);
    }

    /// Shows `visit` each of the best entries, with its step.
    fn visit(
        &self,
        meter: &mut Meter<'_>,
        mut visit: impl FnMut(usize, Entry),
    ) -> Result<(), OpError> {
        for heaps in self.groups.iter().filter(|heaps| !heaps.lengths.is_empty()) {
            for entries in heaps.entries.chunks(heaps.lengths.len()) {
                meter.values(entries.len())?;
                let best = heaps.steps().zip(entries).filter(|(_, it)| it.series != EMPTY.series);
                best.for_each(|(step, entry)| visit(step, *entry));
            }
            for (step, tail) in heaps.steps().zip(&heaps.tails) {
                meter.values(1 + tail.len())?;
                tail.iter().for_each(|entry| visit(step, *entry));
            }
        }
        Ok(())
    }
}

impl Heaps {
    fn steps(&self) -> Range<usize> {
        self.first..self.first + self.lengths.len()
    }

    /// Adds empty heaps, so that each of the steps `needed` has one.
    fn cover(
        &mut self,
        needed: Range<usize>,
        grid_steps: usize,
        charge: &mut Charge,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let Some(growth) = Growth::of(self.steps(), needed, grid_steps) else { return Ok(()) };
        let places = self.entries.len() / self.lengths.len().max(1);
        growth.apply(&mut self.entries, &vec![EMPTY; places], charge, rt)?;
        growth.apply(&mut self.lengths, &[0], charge, rt)?;
        if !self.tails.is_empty() {
            growth.apply(&mut self.tails, &[SmallVec::new()], charge, rt)?;
        }
        self.first = growth.to.start;
        Ok(())
    }
}

/// Adds a place to the heap of each of `stride` steps, which have fewer than `length_max`.
fn lengthen(
    entries: &mut SmallVec<Entry, 1>,
    stride: usize,
    length_max: usize,
    charge: &mut Charge,
    rt: &dyn OperatorRuntime,
) -> Result<(), OpError> {
    if entries.len() + stride > entries.capacity() {
        let length = entries.len() / stride;
        let more = length.clamp(1, length_max - length) * stride;
        charge.add_bytes(more * size_of::<Entry>(), rt)?;
        entries.reserve_exact(more);
    }
    entries.extend(std::iter::repeat_n(EMPTY, stride));
    Ok(())
}

impl Heap<'_> {
    fn get(&self, at: usize) -> Entry {
        *self.entries.get(at * self.stride).unwrap_or_else(|| &self.tail[at - SHARED_PLACES_MAX])
    }

    fn set(&mut self, at: usize, entry: Entry) {
        match self.entries.get_mut(at * self.stride) {
            Some(place) => *place = entry,
            None => self.tail[at - SHARED_PLACES_MAX] = entry,
        }
    }

    /// Adds an entry to a heap of `length` entries.
    fn push(&mut self, length: usize, entry: Entry) {
        let mut at = length;
        while at > 0 && self.order.is_worse(entry, self.get((at - 1) / 2)) {
            self.set(at, self.get((at - 1) / 2));
            at = (at - 1) / 2;
        }
        self.set(at, entry);
    }

    /// Replaces the worst entry of a heap of `length` entries.
    fn replace_top(&mut self, length: usize, entry: Entry) {
        let mut at = 0;
        while 2 * at + 1 < length {
            let (left, right) = (2 * at + 1, 2 * at + 2);
            let is_right = right < length && self.order.is_worse(self.get(right), self.get(left));
            let child = if is_right { right } else { left };
            if !self.order.is_worse(self.get(child), entry) {
                break;
            }
            self.set(at, self.get(child));
            at = child;
        }
        self.set(at, entry);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;
    use crate::testing::Ledger;

    fn best(order: RankBy, k: usize, values: &[f64]) -> Vec<u32> {
        let ledger = Ledger::default();
        let rank = |offers: &mut dyn Iterator<Item = usize>| {
            let mut rankings = Rankings::new(order, 1, vec![k], &ledger).unwrap();
            for i in offers {
                rankings.offer(0, series_index(i), &values[i..=i], &ledger).unwrap();
            }
            rankings.winners(values.len(), &mut Meter::new(&ledger)).unwrap().series
        };
        let best = rank(&mut (0..values.len()));
        assert_eq!(rank(&mut (0..values.len()).rev()), best, "the order of offers does not matter");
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
    fn series_that_follow_each_other_share_their_places() {
        let ledger = Ledger::default();
        let mut rankings = Rankings::new(RankBy::Greatest, 1, vec![100; 100], &ledger).unwrap();
        for series in 0..100 {
            let mut cells = [crate::tile::ABSENT; 100];
            cells[series] = 1.0;
            assert!(rankings.offer(0, series_index(series), &cells, &ledger).unwrap());
        }
        assert!(ledger.bytes.load(Relaxed) < 3 * 100 * size_of::<Entry>());
        assert_eq!(rankings.winners(100, &mut Meter::new(&ledger)).unwrap().series.len(), 100);
    }

    #[test]
    fn a_step_with_many_series_takes_no_memory_at_the_others() {
        let ledger = Ledger::default();
        let mut rankings = Rankings::new(RankBy::Greatest, 1, vec![1_000; 100], &ledger).unwrap();
        rankings.offer(0, 3_000, &[-1.0; 100], &ledger).unwrap();
        // Each number below 3,000 once, out of order.
        let value = |series: u32| f64::from(series * 7 % 3_000);
        for series in 0..3_000 {
            let mut cells = [crate::tile::ABSENT; 100];
            cells[42] = value(series);
            rankings.offer(0, series, &cells, &ledger).unwrap();
        }
        let places = ((SHARED_PLACES_MAX + 3) * 100 + 1_000) * 9 / 8;
        assert!(ledger.bytes.load(Relaxed) < places * size_of::<Entry>() + size_of::<Heaps>());
        let winners = rankings.winners(3_001, &mut Meter::new(&ledger)).unwrap();
        let best: Vec<u32> = (0..3_000).filter(|series| value(*series) >= 2_000.0).collect();
        let chosen: Vec<(usize, f64)> = best.iter().map(|series| (42, value(*series))).collect();
        assert_eq!(winners.series[..1_000], best);
        assert_eq!(winners.chosen[..1_000], chosen);
    }

    #[test]
    fn offers_tell_whether_they_count() {
        let ledger = Ledger::default();
        let mut rankings = Rankings::new(RankBy::Greatest, 2, vec![0, 1], &ledger).unwrap();
        let mut offer = |value, series| rankings.offer(1, series, &[9.0, value], &ledger).unwrap();
        assert_eq!([offer(1.0, 0), offer(0.5, 1), offer(2.0, 2)], [true, false, true]);
        let winners = rankings.winners(3, &mut Meter::new(&ledger)).unwrap();
        assert_eq!((winners.series, winners.chosen), (vec![2], vec![(1, 2.0)]));
    }
}
