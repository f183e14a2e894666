//! The steps of a fragment: its window and what becomes of each series after that.

use bytes::Bytes;
use model::rollup::CutGrid;
use promql::ast::BinaryOp;
use promql::fragment::{
    CounterSign, MapFunction, MapStep, RangeFunction, SampleTime, ScalarOperand, SeriesPage,
    StoredPart, Window,
};
use promql::grid::Grid;
use proto::ingester as pb;

use super::fragment::{decode_grid, decode_span, encode_span};
use super::{MessageError, decode_labels, encode_labels, present, wrong};

/// Operators between a series and a scalar.
const OPERATORS: [BinaryOp; 15] = [
    BinaryOp::Add,
    BinaryOp::Sub,
    BinaryOp::Mul,
    BinaryOp::Div,
    BinaryOp::Mod,
    BinaryOp::Pow,
    BinaryOp::Atan2,
    BinaryOp::Eql,
    BinaryOp::Neq,
    BinaryOp::Lss,
    BinaryOp::Lte,
    BinaryOp::Gtr,
    BinaryOp::Gte,
    BinaryOp::TrimUpper,
    BinaryOp::TrimLower,
];

pub(super) fn encode_window(window: &Window) -> pb::Window {
    let kind = match window {
        Window::Instant { .. } => pb::window::Kind::Instant,
        Window::Time { of: SampleTime::Taken, .. } => pb::window::Kind::Time,
        Window::Time { of: SampleTime::Start, .. } => pb::window::Kind::StartTime,
        Window::Range { .. } => pb::window::Kind::Function,
        Window::Samples { .. } => pb::window::Kind::Samples,
        Window::Stored { part: StoredPart::Page(_), .. } => pb::window::Kind::Stored,
        Window::Stored { part: StoredPart::Newest, .. } => pb::window::Kind::StoredNewest,
        Window::Rollups { .. } => pb::window::Kind::Rollups,
    };
    let plain =
        pb::Window { kind: kind.into(), width_ms: window.width_ms(), ..pb::Window::default() };
    match window {
        Window::Instant { lookback_ms: _ }
        | Window::Time { of: _, lookback_ms: _ }
        | Window::Samples { range_ms: _ }
        | Window::Stored { range_ms: _, part: StoredPart::Newest } => plain,
        Window::Stored { range_ms: _, part: StoredPart::Page(SeriesPage { after, until }) } => {
            let [page_after, page_until] = [after, until].map(|at| at.as_ref().map(encode_labels));
            pb::Window { page_after, page_until, ..plain }
        }
        Window::Rollups { range_ms: _, cuts } => {
            pb::Window { cuts: Some(encode_cuts(*cuts)), ..plain }
        }
        Window::Range { function, range_ms: _, args, span, counters } => pb::Window {
            function: function.name().to_owned(),
            args: args.iter().map(encode_operand).collect(),
            span: Some(encode_span(*span)),
            tells_counters_by_type: *counters == CounterSign::Type,
            ..plain
        },
    }
}

pub(super) fn decode_window(window: pb::Window, steps: usize) -> Result<Window, MessageError> {
    let width_ms = window.width_ms;
    if width_ms < 0 {
        return Err(wrong(format!("a window of {width_ms} ms")));
    }
    Ok(match pb::window::Kind::try_from(window.kind) {
        Ok(pb::window::Kind::Instant) => Window::Instant { lookback_ms: width_ms },
        Ok(pb::window::Kind::Time) => Window::Time { of: SampleTime::Taken, lookback_ms: width_ms },
        Ok(pb::window::Kind::StartTime) => {
            Window::Time { of: SampleTime::Start, lookback_ms: width_ms }
        }
        Ok(pb::window::Kind::Samples) => Window::Samples { range_ms: width_ms },
        Ok(pb::window::Kind::Stored) => {
            let place = |labels: Option<Bytes>| labels.map(|it| decode_labels(&it)).transpose();
            let page =
                SeriesPage { after: place(window.page_after)?, until: place(window.page_until)? };
            Window::Stored { range_ms: width_ms, part: StoredPart::Page(page) }
        }
        Ok(pb::window::Kind::StoredNewest) => {
            Window::Stored { range_ms: width_ms, part: StoredPart::Newest }
        }
        Ok(pb::window::Kind::Rollups) => Window::Rollups {
            range_ms: width_ms,
            cuts: decode_cuts(present(window.cuts, "grid of cuts")?)?,
        },
        Ok(pb::window::Kind::Function) => Window::Range {
            function: RangeFunction::named(&window.function).ok_or_else(|| {
                MessageError::newer(format!("the function {:?} of a window", window.function))
            })?,
            range_ms: width_ms,
            args: decode_operands(window.args, steps)?,
            span: decode_span(window.span),
            counters: match window.tells_counters_by_type {
                true => CounterSign::Type,
                false => CounterSign::Name,
            },
        },
        Err(_) => return Err(MessageError::newer(format!("window {}", window.kind))),
    })
}

fn encode_cuts(CutGrid { first_ms, step_ms, steps, width_ms }: CutGrid) -> pb::Cuts {
    pb::Cuts { first_ms, step_ms, steps: steps as u64, width_ms }
}

fn decode_cuts(cuts: pb::Cuts) -> Result<CutGrid, MessageError> {
    let pb::Cuts { first_ms, step_ms, steps, width_ms } = cuts;
    let Grid { steps, .. } = decode_grid(first_ms, step_ms, steps)?;
    if width_ms < 0 {
        return Err(wrong(format!("cuts {width_ms} ms before others")));
    }
    Ok(CutGrid { first_ms, step_ms, steps, width_ms })
}

pub(super) fn encode_map(map: &MapStep) -> pb::MapStep {
    let of = |kind: pb::map_step::Kind, name: &str, operands: &[ScalarOperand]| pb::MapStep {
        kind: kind.into(),
        name: name.to_owned(),
        operands: operands.iter().map(encode_operand).collect(),
        ..pb::MapStep::default()
    };
    match map {
        MapStep::Scalar { op, operand, series_on_left, is_bool, span } => {
            let kind = match series_on_left {
                true => pb::map_step::Kind::SeriesLeft,
                false => pb::map_step::Kind::SeriesRight,
            };
            let step = of(kind, op.as_str(), std::slice::from_ref(operand));
            pb::MapStep { is_bool: *is_bool, span: Some(encode_span(*span)), ..step }
        }
        MapStep::Function { function, args } => {
            of(pb::map_step::Kind::Function, function.name(), args)
        }
        MapStep::Negate => of(pb::map_step::Kind::Negate, "", &[]),
        MapStep::Replace(by) => of(pb::map_step::Kind::Replace, "", std::slice::from_ref(by)),
        MapStep::DropName => of(pb::map_step::Kind::DropName, "", &[]),
    }
}

pub(super) fn decode_map(map: pb::MapStep, steps: usize) -> Result<MapStep, MessageError> {
    let pb::MapStep { kind, name, operands, is_bool, span } = map;
    let operands = decode_operands(operands, steps)?;
    let only = |operands: Vec<ScalarOperand>| {
        let [operand] = <[_; 1]>::try_from(operands).map_err(|_| wrong("too many operands"))?;
        Ok::<_, MessageError>(operand)
    };
    let scalar = |series_on_left, operands| {
        let op = OPERATORS.into_iter().find(|op| op.as_str() == name);
        let op = op.ok_or_else(|| MessageError::newer(format!("the operator {name:?}")))?;
        let (operand, span) = (only(operands)?, decode_span(span));
        Ok(MapStep::Scalar { op, operand, series_on_left, is_bool, span })
    };
    match pb::map_step::Kind::try_from(kind) {
        Ok(pb::map_step::Kind::SeriesLeft) => scalar(true, operands),
        Ok(pb::map_step::Kind::SeriesRight) => scalar(false, operands),
        Ok(pb::map_step::Kind::Function) => {
            let function = MapFunction::named(&name)
                .ok_or_else(|| MessageError::newer(format!("the function {name:?}")))?;
            Ok(MapStep::Function { function, args: operands })
        }
        Ok(pb::map_step::Kind::Negate) => Ok(MapStep::Negate),
        Ok(pb::map_step::Kind::Replace) => Ok(MapStep::Replace(only(operands)?)),
        Ok(pb::map_step::Kind::DropName) => Ok(MapStep::DropName),
        Err(_) => Err(MessageError::newer(format!("step {kind}"))),
    }
}

/// A slot has no value: whoever sends a fragment has filled it, or the receiver refuses the fragment.
pub(super) fn encode_operand(operand: &ScalarOperand) -> pb::Operand {
    match operand {
        ScalarOperand::Constant(value) => pb::Operand { values: vec![*value], is_constant: true },
        ScalarOperand::PerStep(values) => {
            pb::Operand { values: values.to_vec(), is_constant: false }
        }
        ScalarOperand::Slot(_) => pb::Operand::default(),
    }
}

/// An operand for `steps` steps.
pub(super) fn decode_operand(
    operand: pb::Operand,
    steps: usize,
) -> Result<ScalarOperand, MessageError> {
    let pb::Operand { values, is_constant } = operand;
    match values[..] {
        [value] if is_constant => Ok(ScalarOperand::Constant(value)),
        _ if !is_constant && values.len() == steps => Ok(ScalarOperand::PerStep(values.into())),
        _ => Err(wrong(format!("an operand has {} values for {steps} steps", values.len()))),
    }
}

fn decode_operands(
    operands: Vec<pb::Operand>,
    steps: usize,
) -> Result<Vec<ScalarOperand>, MessageError> {
    operands.into_iter().map(|operand| decode_operand(operand, steps)).collect()
}
