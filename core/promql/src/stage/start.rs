//! A bound node starts to run.

use std::collections::HashMap;
use std::sync::Arc;

use super::NodeKind;
use super::absent::AbsentNode;
use super::aggregate::AggregateNode;
use super::binary::{BinaryNode, Operator};
use super::broadcast::BroadcastNode;
use super::histogram::HistogramNode;
use super::limit_ratio::LimitRatioNode;
use super::node::{MapNode, RowNode};
use super::quantile::QuantileNode;
use super::set::SetNode;
use super::sort::SortNode;
use super::topk::TopkNode;
use super::unique::{Overlaps, UniqueNode};
use super::window::WindowNode;
use crate::ast::{AggregateOp, Span};
use crate::bind::GroupMap;
use crate::downsampled::OldestRead;
use crate::fragment::{PartialTopk, ScalarOperand};
use crate::kept::Rows;
use crate::kernel::aggregate::{AggregateAnnotations, GroupStates};
use crate::kernel::element::OperatorAnnotations;
use crate::kernel::limit::Limit;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;

impl NodeKind {
    /// Starts one instance of the operator.
    ///
    /// # Errors
    /// When its state does not fit the query's memory limit.
    pub(super) fn start(
        &self,
        steps: usize,
        operands: &[OldestRead],
        rt: &dyn OperatorRuntime,
    ) -> Result<Box<dyn RowNode>, OpError> {
        Ok(match self {
            Self::Map(step) => Box::new(MapNode(step.clone())),
            Self::Unique { map, names, refuses } => Box::new(UniqueNode {
                map: Arc::clone(map),
                refuses: *refuses,
                names: Arc::clone(names),
                rows: Rows::new(steps),
                firsts: HashMap::new(),
                oldest: operands[0],
                overlaps: Overlaps::default(),
            }),
            Self::Aggregate { op, span, series, map } => Box::new(AggregateNode {
                map: Arc::clone(map),
                states: GroupStates::reserve(*op, map.groups.len(), steps, rt)?,
                series: Arc::clone(series),
                op: *op,
                span: *span,
                annotations: AggregateAnnotations::default(),
            }),
            Self::Binary { op, is_bool, span, table } => {
                let annotations = OperatorAnnotations::default();
                let operator = Operator { op: *op, is_bool: *is_bool, span: *span, annotations };
                Box::new(BinaryNode::new(operator, Arc::clone(table), operands, steps))
            }
            Self::SetOperator { op, table } => {
                Box::new(SetNode::new(*op, Arc::clone(table), steps, rt)?)
            }
            Self::Ranking { op, parameter, spans, map } => {
                return start_ranking(*op, parameter, *spans, map, steps, rt);
            }
            Self::LimitRatio { parameter, span, series } => Box::new(LimitRatioNode {
                limit: Limit::ratio(parameter, *span, steps, rt),
                series: Arc::clone(series),
            }),
            Self::Histogram { questions, span, grid, map } => {
                Box::new(HistogramNode::new(questions, *span, *grid, Arc::clone(map), rt))
            }
            Self::Broadcast => Box::new(BroadcastNode { steps }),
            Self::Window { kind } => Box::new(WindowNode::new(Arc::clone(kind), steps)),
            Self::Absent => Box::new(AbsentNode { has_value: vec![false; steps] }),
            Self::Sort { by, names } => {
                Box::new(SortNode::new(by.clone(), Arc::clone(names), steps))
            }
        })
    }
}

/// Starts to choose among the series of a partition; its tables are charged by `meter`.
///
/// # Errors
/// As [`NodeKind::start`].
pub(crate) fn start_choice(
    choice: &PartialTopk,
    roster: &SharedRoster,
    steps: usize,
    meter: &mut Meter<'_>,
    rt: &dyn OperatorRuntime,
) -> Result<Box<dyn RowNode>, OpError> {
    let PartialTopk { op, parameter, grouping, spans } = choice;
    if *op == AggregateOp::LimitRatio {
        let limit = Limit::ratio(parameter, spans[1], steps, rt);
        return Ok(Box::new(LimitRatioNode { limit, series: Arc::clone(roster) }));
    }
    let map = Arc::new(GroupMap::bind(roster, grouping, false, meter)?);
    start_ranking(*op, parameter, *spans, &map, steps, rt)
}

fn start_ranking(
    op: AggregateOp,
    parameter: &ScalarOperand,
    spans: [Span; 3],
    map: &Arc<GroupMap>,
    steps: usize,
    rt: &dyn OperatorRuntime,
) -> Result<Box<dyn RowNode>, OpError> {
    let [span, parameter_span, operand_span] = spans;
    let map = Arc::clone(map);
    if op == AggregateOp::Quantile {
        Limit::check_quantile(parameter, parameter_span, steps, rt);
        return Ok(Box::new(QuantileNode::new(parameter.clone(), operand_span, map, steps)));
    }
    let limit = Limit::number(parameter, steps);
    Ok(Box::new(TopkNode::new(op, span, limit, map, steps, rt)?))
}
