//! Binds operators that bring several series together.

use std::collections::HashSet;
use std::sync::Arc;

use model::histogram::OpenMetricsFloat;

use super::bind::{Binder, Bound, Producer};
use super::histogram::HistogramStatistic;
use super::operands::OperandKey;
use super::{HistogramFunction, NodeKind};
use crate::ast::{AggregateOp, BinaryOp, Grouping, Matching, Span};
use crate::bind::{BucketMap, GroupMap, JoinSide, MatchTable, SetTable};
use crate::fragment::ScalarOperand;
use crate::meter::Meter;
use crate::op::OpError;
use crate::roster::{SharedRoster, series_index};

impl Binder<'_> {
    /// Returns `None` if the operands have to be computed first.
    pub(super) fn bind_binary(
        &mut self,
        op: BinaryOp,
        is_bool: bool,
        span: Span,
        matching: &Matching,
        operands: [Producer; 2],
    ) -> Result<Option<Producer>, OpError> {
        let sides = [0, 1].map(|side| JoinSide {
            roster: &operands[side].roster,
            lives: self.computed(OperandKey { join: span, side }).map(|it| it.lives.as_slice()),
        });
        let removal = self.context.removal;
        let table = MatchTable::bind(op, is_bool, matching, removal, sides, &mut self.meter)?;
        let Some(table) = table else { return Ok(None) };
        let roster = SharedRoster::clone(&table.roster);
        let equal_results = table.equal_results.clone();
        // The rows of the one side are buffered.
        let ones = &operands[usize::from(!table.is_swapped())];
        let unused = (0..series_index(ones.roster.len())).filter(|one| !table.needs_one(*one));
        self.keeps(ones.rows.saturating_sub(unused.count()));
        let kind = NodeKind::Binary { op, is_bool, span, table: Arc::new(table) };
        let result = self.node(&operands, roster, kind);
        Ok(Some(self.merge_equal(result, equal_results, false)))
    }

    pub(super) fn bind_aggregate(
        &mut self,
        op: AggregateOp,
        span: Span,
        grouping: &Grouping,
        inner: Producer,
    ) -> Bound {
        let map = GroupMap::bind(&inner.roster, grouping, false, &mut self.meter)?;
        let (series, groups) =
            (SharedRoster::clone(&inner.roster), SharedRoster::clone(&map.groups));
        Ok(self.node(
            &[inner],
            groups,
            NodeKind::Aggregate { op, span, series, map: Arc::new(map) },
        ))
    }

    pub(super) fn bind_set(
        &mut self,
        op: BinaryOp,
        matching: &Matching,
        operands: [Producer; 2],
    ) -> Bound {
        let [left, right] = [&operands[0].roster, &operands[1].roster];
        let table = SetTable::bind(op, matching, left, right, &mut self.meter)?;
        let roster = SharedRoster::clone(&table.roster);
        let result =
            self.node(&operands, roster, NodeKind::SetOperator { op, table: Arc::new(table) });
        if op == BinaryOp::Or { self.unique(result, false) } else { Ok(result) }
    }

    pub(super) fn bind_ranking(
        &mut self,
        op: AggregateOp,
        parameter: &ScalarOperand,
        spans: [Span; 3],
        grouping: &Grouping,
        inner: Producer,
    ) -> Bound {
        let (series, parameter) = (SharedRoster::clone(&inner.roster), parameter.clone());
        if op == AggregateOp::LimitRatio {
            // Which series are chosen does not depend on the groups.
            let kind = NodeKind::LimitRatio {
                parameter,
                span: spans[1],
                series: SharedRoster::clone(&series),
            };
            return Ok(self.node(&[inner], series, kind));
        }
        let map = GroupMap::bind(&inner.roster, grouping, false, &mut self.meter)?;
        let roster = match op {
            AggregateOp::Quantile => {
                self.keeps(inner.rows);
                SharedRoster::clone(&map.groups)
            }
            _ => series,
        };
        let kind = NodeKind::Ranking { op, parameter, spans, map: Arc::new(map) };
        Ok(self.node(&[inner], roster, kind))
    }

    pub(super) fn bind_histogram(
        &mut self,
        function: &HistogramFunction,
        span: Span,
        inner: Producer,
    ) -> Bound {
        let (questions, variants) = ask(function, self.grid.steps, &mut self.meter)?;
        let removal = self.context.removal;
        let map = BucketMap::bind(&inner.roster, removal, &variants, &mut self.meter)?;
        if map.of.iter().all(Option::is_some) {
            self.keeps(inner.rows);
        }
        let roster = SharedRoster::clone(&map.roster);
        let (grid, map) = (self.grid, Arc::new(map));
        let kind = NodeKind::Histogram { questions, span, grid, map };
        let result = self.node(&[inner], roster, kind);
        self.unique_now(result, false)
    }
}

/// A label that a result gets: its name and its value.
type ResultLabel = (String, String);

/// What is asked, and the label that makes the difference between the results.
fn ask(
    function: &HistogramFunction,
    steps: usize,
    meter: &mut Meter<'_>,
) -> Result<(Vec<HistogramStatistic>, Vec<ResultLabel>), OpError> {
    let (label, phis) = match function {
        HistogramFunction::Quantile(phi, span) => {
            let question =
                HistogramStatistic::Quantile { phi: phi.clone(), span: *span, only: None };
            return Ok((vec![question], vec![]));
        }
        HistogramFunction::Fraction(lower, upper) => {
            let (lower, upper) = (lower.clone(), upper.clone());
            return Ok((vec![HistogramStatistic::Fraction { lower, upper }], vec![]));
        }
        HistogramFunction::Quantiles { label, phis } => (label, phis),
    };
    let (mut questions, mut variants) = (vec![], vec![]);
    for (phi, span) in phis {
        let mut known = HashSet::new();
        let steps = if matches!(phi, ScalarOperand::Constant(_)) { 1 } else { steps };
        for only in (0..steps).map(|step| phi.at(step)) {
            meter.values(1)?;
            if !known.insert(only.to_bits()) {
                continue;
            }
            meter.charge(size_of::<(HistogramStatistic, String, String)>())?;
            questions.push(HistogramStatistic::Quantile {
                phi: phi.clone(),
                span: *span,
                only: Some(only),
            });
            variants.push((label.clone(), OpenMetricsFloat(only).to_string()));
        }
    }
    Ok((questions, variants))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Ledger;

    #[test]
    fn each_quantile_is_asked_for_where_it_has_that_value() {
        let phis = vec![
            (ScalarOperand::PerStep([0.5, 1.0, 0.5].into()), Span::default()),
            (ScalarOperand::Constant(0.9), Span::default()),
        ];
        let function = HistogramFunction::Quantiles { label: "q".to_owned(), phis };
        let ledger = Ledger::default();
        let (questions, variants) = ask(&function, 3, &mut Meter::new(&ledger)).unwrap();
        let labels: Vec<&str> = variants.iter().map(|(_, value)| value.as_str()).collect();
        assert_eq!((questions.len(), labels), (3, vec!["0.5", "1.0", "0.9"]));
    }
}
