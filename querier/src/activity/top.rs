//! The queries that have taken the most time in the last hour.
//!
//! Time is cut into periods, and the oldest period is forgotten whole. One that is full forgets its cheaper half, so a
//! client that never repeats a query takes bounded memory, and does not displace the queries that matter.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::AskedQuery;

/// No query counts for longer, and each one for at least this less a [`PERIOD`].
pub(crate) const TOP_WINDOW: Duration = Duration::from_secs(60 * 60);

const PERIOD: Duration = Duration::from_secs(10 * 60);

/// How many different queries a period counts, of all tenants together.
const COUNTED_MAX: usize = 1_024;

/// How many are listed.
const LISTED_MAX: usize = 200;

/// The totals of each query, by period.
#[derive(Debug)]
pub(super) struct TopQueries {
    current: Period,
    /// The oldest comes first.
    past: VecDeque<Period>,
}

#[derive(Debug)]
struct Period {
    began: Instant,
    totals: HashMap<Arc<AskedQuery>, QueryTotals>,
}

/// The runs of one query, added up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueryTotals {
    pub(crate) count: u64,
    pub(crate) failed: u64,
    pub(crate) took: Duration,
    /// The longest run.
    pub(crate) took_max: Duration,
}

impl TopQueries {
    pub(super) fn new(now: Instant) -> Self {
        Self { current: Period { began: now, totals: HashMap::new() }, past: VecDeque::new() }
    }

    /// Counts runs that have ended `now`.
    pub(super) fn add(&mut self, now: Instant, query: &Arc<AskedQuery>, runs: QueryTotals) {
        if now - self.current.began >= PERIOD {
            let new = Period { began: now, totals: HashMap::new() };
            self.past.push_back(std::mem::replace(&mut self.current, new));
            self.past.retain(|period| period.counts_at(now));
        }
        let totals = &mut self.current.totals;
        totals.entry(Arc::clone(query)).or_default().add(runs);
        if totals.len() > COUNTED_MAX {
            *totals = dearest(totals.drain(), COUNTED_MAX / 2).into_iter().collect();
        }
    }

    /// Of the queries that are wanted, those that have taken the most time.
    pub(super) fn dearest(
        &self,
        now: Instant,
        is_wanted: impl Fn(&AskedQuery) -> bool,
    ) -> Vec<(Arc<AskedQuery>, QueryTotals)> {
        let periods = self.past.iter().chain([&self.current]).filter(|it| it.counts_at(now));
        let mut all = HashMap::<Arc<AskedQuery>, QueryTotals>::new();
        for (query, runs) in periods.flat_map(|period| &period.totals) {
            if is_wanted(query) {
                all.entry(Arc::clone(query)).or_default().add(*runs);
            }
        }
        dearest(all.into_iter(), LISTED_MAX)
    }
}

fn dearest<Q>(all: impl Iterator<Item = (Q, QueryTotals)>, count: usize) -> Vec<(Q, QueryTotals)> {
    let mut all: Vec<_> = all.collect();
    all.sort_unstable_by_key(|(_, totals)| Reverse(totals.took));
    all.truncate(count);
    all
}

impl Period {
    fn counts_at(&self, now: Instant) -> bool {
        now - self.began < TOP_WINDOW
    }
}

impl QueryTotals {
    pub(super) fn of_one(took: Duration, has_failed: bool) -> Self {
        Self { count: 1, failed: has_failed.into(), took, took_max: took }
    }

    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.failed += other.failed;
        self.took += other.took;
        self.took_max = self.took_max.max(other.took_max);
    }
}

#[cfg(test)]
mod tests {
    use model::Tenants;

    use super::*;
    use crate::activity::Origin;

    const SECOND: Duration = Duration::from_secs(1);
    const MINUTE: Duration = Duration::from_secs(60);

    fn query(text: impl ToString) -> Arc<AskedQuery> {
        let origin = Origin { dashboard: None, panel: None };
        let tenants = Tenants::parse("a").unwrap();
        Arc::new(AskedQuery { text: text.to_string(), origin, tenants })
    }

    #[test]
    fn runs_add_up_until_they_are_an_hour_old() {
        let start = Instant::now();
        let mut top = TopQueries::new(start);
        top.add(start, &query("up"), QueryTotals::of_one(3 * SECOND, true));
        let second = QueryTotals::of_one(SECOND, false);
        top.add(start + 30 * MINUTE, &query("up"), second);
        let at = |minutes: u32| top.dearest(start + minutes * MINUTE, |_| true);
        let both = QueryTotals { count: 2, failed: 1, took: 4 * SECOND, took_max: 3 * SECOND };
        assert_eq!(at(59), [(query("up"), both)]);
        assert_eq!(at(60), [(query("up"), second)]);
        assert_eq!(at(90), []);
    }

    #[test]
    fn many_cheap_queries_do_not_displace_a_dear_one() {
        let now = Instant::now();
        let mut top = TopQueries::new(now);
        top.add(now, &query("dear"), QueryTotals::of_one(MINUTE, false));
        for number in 0..10 * COUNTED_MAX {
            top.add(now, &query(number), QueryTotals::of_one(SECOND, false));
            assert!(top.current.totals.len() <= COUNTED_MAX);
        }
        let listed = top.dearest(now, |_| true);
        assert_eq!((&listed[0].0, listed.len()), (&query("dear"), LISTED_MAX));
    }
}
