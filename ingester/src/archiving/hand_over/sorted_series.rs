//! The series of a day in the order of a shipment, within bounded memory.
//!
//! With churn, a day has many more series than memory could hold the labels of. So they are sorted a run after the other: each pass
//! over the head keeps the least ones that come after those of the pass before. Most days take one.

use std::cmp::Ordering;

use archive::raw::compare_series;
use head::{ClosedSeries, Head};
use model::{Day, Failure};

/// The memory of a series in a run without the text of its labels, with the spare room of the list.
const SERIES_BYTES: usize = 2 * size_of::<ClosedSeries>() + 32;

/// How far the series of a day are read.
#[derive(Debug)]
pub(super) struct SortedSeries {
    day: Day,
    /// The memory that a pass may gather, and that it has gathered.
    bytes_max: usize,
    bytes: usize,
    /// Sorted once a pass has ended.
    run: Vec<ClosedSeries>,
    /// How many of them are handed out.
    taken: usize,
    /// The page at which the pass goes on; `None` once it has ended.
    next_page: Option<u32>,
    /// The last series of the run before.
    after: Option<ClosedSeries>,
    /// The least series that this pass has had to leave to the next one.
    before: Option<ClosedSeries>,
    /// How many the first pass has found.
    count: usize,
}

impl SortedSeries {
    pub(super) const fn within(day: Day, bytes_max: usize) -> Self {
        Self {
            day,
            bytes_max,
            bytes: 0,
            run: Vec::new(),
            taken: 0,
            next_page: Some(0),
            after: None,
            before: None,
            count: 0,
        }
    }

    /// How many there are, as far as that is known.
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// Whether all are handed out.
    pub(super) const fn is_done(&self) -> bool {
        self.next_page.is_none() && self.taken == self.run.len() && self.before.is_none()
    }

    /// The next series, `wanted` at most. None as long as a pass goes on, which takes a call for each part of the head. Blocks.
    ///
    /// # Errors
    /// When the head cannot read them.
    pub(super) fn next(&mut self, head: &Head, wanted: usize) -> Result<&[ClosedSeries], Failure> {
        if self.next_page.is_none() && self.taken == self.run.len() && self.before.take().is_some()
        {
            self.after = self.run.pop();
            self.run.clear();
            self.bytes = 0;
            (self.taken, self.next_page) = (0, Some(0));
        }
        if let Some(page) = self.next_page {
            self.gather(head, page)?;
        }
        if self.next_page.is_some() {
            return Ok(&[]);
        }
        let start = self.taken;
        self.taken = self.run.len().min(start + wanted);
        Ok(&self.run[start..self.taken])
    }

    fn gather(&mut self, head: &Head, page: u32) -> Result<(), Failure> {
        let (found, next_page) = head.closed_series(self.day, page)?;
        self.next_page = next_page;
        if self.after.is_none() {
            self.count += found.len();
        }
        let known = self.run.len();
        self.run.extend(found.into_iter().filter(|series| {
            self.after.as_ref().is_none_or(|after| compare(series, after).is_gt())
                && self.before.as_ref().is_none_or(|before| compare(series, before).is_lt())
        }));
        self.bytes += bytes_of(&self.run[known..]);
        while self.bytes > self.bytes_max && self.run.len() > 1 {
            let kept = self.run.len() * 2 / 3;
            self.run.select_nth_unstable_by(kept, compare);
            self.bytes -= bytes_of(&self.run[kept..]);
            self.run.truncate(kept + 1);
            self.before = self.run.pop();
        }
        if next_page.is_none() {
            self.run.sort_unstable_by(compare);
        }
        Ok(())
    }
}

fn bytes_of(series: &[ClosedSeries]) -> usize {
    series.iter().map(|series| SERIES_BYTES + series.labels.encoded().len()).sum()
}

/// The order of an object of the inbox.
fn compare(one: &ClosedSeries, other: &ClosedSeries) -> Ordering {
    one.tenant.cmp(&other.tenant).then_with(|| compare_series(&one.labels, &other.labels))
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use head::testing::{BASE_MS, TestHead, closed_series, labels};
    use proptest::prelude::{ProptestConfig, prop_assert, prop_assert_eq, proptest};

    use super::*;

    const SERIES: u32 = 40_000;

    /// More series than a head tells at a time, in no order.
    static RIG: LazyLock<TestHead> = LazyLock::new(|| {
        let series = |i: u32| {
            let [name, id] = [i % 7, i * 7_919 % SERIES].map(|value| value.to_string());
            (labels(&[("__name__", &name), ("id", &id)]), BASE_MS + 1, 0)
        };
        let mut rig = TestHead::new();
        let all: Vec<_> = (0..SERIES).map(series).collect();
        all.chunks(100).for_each(|part| _ = rig.write(part));
        rig
    });

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(8))]
        #[test]
        #[ignore = "slow"]
        fn runs_are_as_if_all_were_sorted_at_once(bytes_max in 400_000_usize..6_000_000, wanted in 1_usize..900) {
            let day = Day::of(BASE_MS + 1);
            let mut expected = closed_series(&RIG.head, day).unwrap();
            expected.sort_by(compare);
            let mut sorted = SortedSeries::within(day, bytes_max);
            let mut found = Vec::new();
            while !sorted.is_done() {
                found.extend_from_slice(sorted.next(&RIG.head, wanted).unwrap());
                prop_assert!(bytes_of(&sorted.run) <= bytes_max);
            }
            prop_assert!(found == expected);
            prop_assert_eq!(sorted.count(), SERIES as usize);
        }
    }
}
