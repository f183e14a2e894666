//! Samples counted step by step, as Prometheus counts them (`util/stats/query_stats.go`).
//!
//! A sample counts as looked at by each step whose window it is in, and as read by the first of them.
//! Expressions have steps of their own where their value is the same at all of the query's, and below
//! subqueries; their [`StepMapping`] says how these count.

use model::{Histogram, TimestampMs};

use crate::grid::Grid;

/// How the steps of an expression count at those of the query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StepMapping {
    /// The query's steps.
    pub query: Grid,
    /// Where the expression's are.
    pub relation: StepRelation,
}

/// Where the steps of an expression are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepRelation {
    /// One by one.
    Same,
    /// There is one step, which so many steps show.
    Constant(usize),
    /// Below a subquery. Functions over it look at its values, not at samples; these are only read,
    /// for the first step at or after their own, which is so much later. `None`: for the first of all.
    Subquery(Option<i64>),
}

/// Samples at the steps of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepCounts {
    mapping: StepMapping,
    /// How many samples each step looked at; a sample counts at each of them.
    pub looked_at: Vec<u64>,
    /// How many of these no step before had looked at.
    pub read: Vec<u64>,
}

impl StepMapping {
    /// Of the query itself.
    #[must_use]
    pub const fn of_query(query: Grid) -> Self {
        Self { query, relation: StepRelation::Same }
    }

    /// Of what is computed at one step and shown at `steps`.
    #[must_use]
    pub const fn once(self, steps: usize) -> Self {
        match self.relation {
            StepRelation::Same => Self { relation: StepRelation::Constant(steps), ..self },
            StepRelation::Constant(_) | StepRelation::Subquery(_) => self,
        }
    }

    /// Of the operand of a subquery that looks back by `offset_ms`; `None` for one that always looks at
    /// the same time.
    #[must_use]
    pub const fn below(self, offset_ms: Option<i64>) -> Self {
        let later_ms = match (self.relation, offset_ms) {
            (StepRelation::Same, Some(offset_ms)) => Some(offset_ms),
            (StepRelation::Subquery(Some(later_ms)), Some(offset_ms)) => {
                Some(later_ms.saturating_add(offset_ms))
            }
            _ => None,
        };
        Self { relation: StepRelation::Subquery(later_ms), ..self }
    }

    fn last(&self) -> usize {
        self.query.steps - 1
    }

    /// The first of the query's steps at or after a time.
    fn step_from(&self, at_ms: TimestampMs) -> usize {
        let late_ms = at_ms.saturating_sub(self.query.start_ms).max(0).unsigned_abs();
        let steps = late_ms.div_ceil(self.query.step_ms.max(1).unsigned_abs());
        usize::try_from(steps).map_or(self.last(), |step| step.min(self.last()))
    }
}

impl StepCounts {
    /// Nothing yet, of an expression of this mapping.
    #[must_use]
    pub fn new(mapping: StepMapping) -> Self {
        let zeros = vec![0; mapping.query.steps];
        Self { mapping, looked_at: zeros.clone(), read: zeros }
    }

    /// Counts at a step of the expression, which is evaluated at `at_ms`.
    pub fn add(&mut self, step: usize, at_ms: TimestampMs, looked_at: u64, read: u64) {
        let step = match self.mapping.relation {
            StepRelation::Same => step.min(self.mapping.last()),
            StepRelation::Constant(_) | StepRelation::Subquery(None) => 0,
            StepRelation::Subquery(Some(later_ms)) => {
                self.mapping.step_from(at_ms.saturating_add(later_ms))
            }
        };
        self.looked_at[step] += looked_at;
        self.read[step] += read;
    }

    /// Adds the counts that the same expression has for other series.
    pub(crate) fn add_all(&mut self, other: &Self) {
        let looked_at = self.looked_at.iter_mut().zip(&other.looked_at);
        let read = self.read.iter_mut().zip(&other.read);
        looked_at.chain(read).for_each(|(total, count)| *total += count);
    }

    /// Adds the counts of a part of the query to those of the whole.
    pub fn merge(&mut self, part: &Self) {
        for (total, read) in self.read.iter_mut().zip(&part.read) {
            *total += read;
        }
        match part.mapping.relation {
            StepRelation::Same => {
                for (total, looked_at) in self.looked_at.iter_mut().zip(&part.looked_at) {
                    *total += looked_at;
                }
            }
            StepRelation::Constant(steps) => {
                let last = self.mapping.last();
                for step in 0..steps {
                    self.looked_at[step.min(last)] += part.looked_at[0];
                }
            }
            StepRelation::Subquery(_) => {}
        }
    }
}

/// How many numbers a histogram counts as: as many as fit into the memory that it has in Prometheus,
/// whose samples take 16 bytes.
pub(crate) fn weight(histogram: &Histogram) -> u64 {
    let (positive, negative) = (&histogram.positive, &histogram.negative);
    let spans = positive.spans.len() + negative.spans.len();
    let counts = positive.counts.len() + negative.counts.len();
    let bytes = 168 + 8 * (spans + counts + histogram.custom_bounds.len());
    (bytes as u64 + 8) / 16
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query() -> StepMapping {
        StepMapping::of_query(Grid { start_ms: 1_000, step_ms: 100, steps: 3 })
    }

    /// What the query counts of an expression that looked at 10 samples at each of its steps, of which
    /// it read 4.
    fn total(mapping: StepMapping, at_ms: &[TimestampMs]) -> (Vec<u64>, Vec<u64>) {
        let (mut part, mut total) = (StepCounts::new(mapping), StepCounts::new(query()));
        at_ms.iter().enumerate().for_each(|at| part.add(at.0, *at.1, 10, 4));
        total.merge(&part);
        (total.looked_at, total.read)
    }

    #[test]
    fn steps_of_the_query_count_one_by_one() {
        assert_eq!(total(query(), &[1_000, 1_100]), (vec![10, 10, 0], vec![4, 4, 0]));
    }

    #[test]
    fn what_all_steps_show_is_read_once() {
        let (looked_at, read) = total(query().once(3), &[1_000]);
        assert_eq!((looked_at, read), (vec![10, 10, 10], vec![4, 0, 0]));
    }

    #[test]
    fn below_a_subquery_samples_are_only_read() {
        let at_ms = [850, 950, 1_050, 1_100, 1_150];
        let nothing = vec![0; 3];
        assert_eq!(total(query().below(Some(0)), &at_ms), (nothing.clone(), vec![8, 8, 4]));
        assert_eq!(total(query().below(Some(100)), &at_ms), (nothing.clone(), vec![4, 4, 12]));
        for pinned in [query().below(None), query().once(3).below(Some(0))] {
            assert_eq!(total(pinned, &at_ms), (nothing.clone(), vec![20, 0, 0]));
        }
    }

    #[test]
    fn an_instant_counts_what_all_steps_of_a_subquery_did() {
        let instant = StepMapping::of_query(Grid::instant(1_000));
        let mut counts = StepCounts::new(instant);
        (0..5).for_each(|step| counts.add(step, 900, 2, 1));
        assert_eq!((&counts.looked_at[..], &counts.read[..]), (&[10][..], &[5][..]));
    }
}
