//! Fragments. What the planner guarantees of its own is checked of those that come from elsewhere.

use model::TenantId;
use model::labels::LABEL_BYTES_MAX;
use promql::account::Account;
use promql::ast::{AggregateOp, Grouping, Span};
use promql::fragment::{
    Edges, Fragment, HistogramReading, PartialAggregate, PartialTopk, Selector,
};
use promql::grid::Grid;
use promql::observe::{StepMapping, StepRelation};
use promql::roster::NameRemoval;
use proto::ingester as pb;

use super::step::{
    decode_map, decode_operand, decode_window, encode_map, encode_operand, encode_window,
};
use super::{MessageError, decode_matchers, encode_matcher, present, wrong};

/// The newest version of a fragment's meaning. An existing version never changes its meaning: whatever
/// is added to fragments gets the next one, and only fragments that have it say so. So nodes of
/// different versions understand each other wherever they can.
const VERSION: u32 = 1;

/// The most instants of a grid: tiles count their cells in 31 bits.
const STEPS_MAX: u64 = i32::MAX.unsigned_abs() as u64;

/// The most instants at which samples are counted: a query has some ten thousand.
const COUNTED_STEPS_MAX: u64 = 1 << 20;

/// Aggregations whose states merge.
const MERGEABLE: [AggregateOp; 8] = [
    AggregateOp::Sum,
    AggregateOp::Avg,
    AggregateOp::Count,
    AggregateOp::Min,
    AggregateOp::Max,
    AggregateOp::Group,
    AggregateOp::Stddev,
    AggregateOp::Stdvar,
];

/// Aggregations that choose series.
const CHOOSING: [AggregateOp; 4] =
    [AggregateOp::Topk, AggregateOp::Bottomk, AggregateOp::Limitk, AggregateOp::LimitRatio];

pub(crate) fn encode_fragment(fragment: &Fragment) -> pb::Fragment {
    // The account is not sent, because each side of a call has its own.
    let Fragment { tenant, grid, selector, window, maps, aggregate, choice, .. } = fragment;
    let Fragment { removal, counted, reads_samples, .. } = fragment;
    let aggregate = aggregate.as_ref().map(encode_aggregate);
    let choice = choice.as_ref().map(|PartialTopk { op, parameter, grouping, spans }| pb::Choice {
        op: op.as_str().to_owned(),
        parameter: Some(encode_operand(parameter)),
        grouping: Some(encode_grouping(grouping)),
        spans: spans.map(encode_span).into(),
    });
    pb::Fragment {
        version: VERSION,
        tenant: tenant.as_str().to_owned(),
        start_ms: grid.start_ms,
        step_ms: grid.step_ms,
        steps: grid.steps as u64,
        selector: Some(encode_selector(selector)),
        window: Some(encode_window(window)),
        maps: maps.iter().map(encode_map).collect(),
        aggregate,
        choice,
        delays_name_removal: *removal == NameRemoval::Delayed,
        counted: counted.map(encode_standing),
        skips_samples: !reads_samples,
    }
}

pub(crate) fn decode_fragment(fragment: pb::Fragment) -> Result<Fragment, MessageError> {
    if fragment.version != VERSION {
        return Err(MessageError::newer(format!("a fragment of version {}", fragment.version)));
    }
    let tenant = TenantId::new(&fragment.tenant).map_err(|error| wrong(error.to_string()))?;
    let grid = decode_grid(fragment.start_ms, fragment.step_ms, fragment.steps)?;
    let window = decode_window(present(fragment.window, "window")?, grid.steps)?;
    let maps = fragment.maps.into_iter().map(|map| decode_map(map, grid.steps));
    let aggregate = fragment.aggregate.map(decode_aggregate).transpose()?;
    let choice = fragment.choice.map(|choice| decode_choice(choice, grid.steps)).transpose()?;
    let is_delayed = fragment.delays_name_removal;
    let fragment = Fragment {
        tenant,
        grid,
        selector: decode_selector(present(fragment.selector, "selector")?)?,
        window,
        maps: maps.collect::<Result<_, _>>()?,
        aggregate,
        choice,
        removal: if is_delayed { NameRemoval::Delayed } else { NameRemoval::Immediate },
        counted: fragment.counted.map(|counted| decode_standing(&counted)).transpose()?,
        reads_samples: !fragment.skips_samples,
        account: Account::nobody(),
    };
    let ends = usize::from(fragment.aggregate.is_some()) + usize::from(fragment.choice.is_some());
    if ends > 1 {
        return Err(wrong("a fragment both aggregates and selects series"));
    }
    if fragment.window.sends_samples()
        && (ends > 0 || !fragment.maps.is_empty() || fragment.grid.steps != 1)
    {
        return Err(wrong("a fragment of samples computes something"));
    }
    Ok(fragment)
}

/// The last instant has to be a time, too.
pub(super) fn decode_grid(start_ms: i64, step_ms: i64, steps: u64) -> Result<Grid, MessageError> {
    let last = steps.checked_sub(1).and_then(|last| i64::try_from(last).ok());
    let end_ms = last.and_then(|last| step_ms.checked_mul(last)?.checked_add(start_ms));
    match usize::try_from(steps) {
        Ok(count) if steps <= STEPS_MAX && step_ms >= 0 && end_ms.is_some() => {
            Ok(Grid { start_ms, step_ms, steps: count })
        }
        _ => Err(wrong(format!(
            "{steps} steps of {step_ms} ms from {start_ms} are not a valid grid"
        ))),
    }
}

fn encode_standing(StepMapping { query, relation }: StepMapping) -> pb::Standing {
    let steps = query.steps as u64;
    let plain = pb::Standing {
        start_ms: query.start_ms,
        step_ms: query.step_ms,
        steps,
        ..pb::Standing::default()
    };
    let (place, shown, later_ms) = match relation {
        StepRelation::Same => (pb::standing::Place::Beside, 0, None),
        StepRelation::Constant(steps) => (pb::standing::Place::Shown, steps as u64, None),
        StepRelation::Subquery(later_ms) => (pb::standing::Place::Below, 0, later_ms),
    };
    pb::Standing { place: place.into(), shown, later_ms, ..plain }
}

fn decode_standing(standing: &pb::Standing) -> Result<StepMapping, MessageError> {
    let pb::Standing { start_ms, step_ms, steps, place, shown, later_ms } = *standing;
    if steps > COUNTED_STEPS_MAX {
        return Err(wrong(format!("samples are to be counted at {steps} steps")));
    }
    let relation = match pb::standing::Place::try_from(place) {
        Ok(pb::standing::Place::Beside) => StepRelation::Same,
        Ok(pb::standing::Place::Shown) => {
            StepRelation::Constant(usize::try_from(shown).unwrap_or_default())
        }
        Ok(pb::standing::Place::Below) => StepRelation::Subquery(later_ms),
        Err(_) => return Err(MessageError::newer(format!("place {place}"))),
    };
    Ok(StepMapping { query: decode_grid(start_ms, step_ms, steps)?, relation })
}

fn encode_selector(selector: &Selector) -> pb::Selector {
    let Selector { matchers, offset_ms, at_ms, edges, uses_starts, reading, span } = selector;
    let (edges, edges_lookback_ms) = match *edges {
        Edges::Extrapolated => (pb::selector::Edges::Extrapolated, 0),
        Edges::Anchored { lookback_ms } => (pb::selector::Edges::Anchored, lookback_ms),
        Edges::Smoothed { lookback_ms } => (pb::selector::Edges::Smoothed, lookback_ms),
    };
    pb::Selector {
        matchers: matchers.iter().map(encode_matcher).collect(),
        offset_ms: *offset_ms,
        at_ms: *at_ms,
        edges: edges.into(),
        edges_lookback_ms,
        uses_starts: *uses_starts,
        reads_stats: *reading == HistogramReading::Stats,
        span: Some(encode_span(*span)),
    }
}

fn decode_selector(selector: pb::Selector) -> Result<Selector, MessageError> {
    let lookback_ms = selector.edges_lookback_ms;
    let edges = match pb::selector::Edges::try_from(selector.edges) {
        Ok(pb::selector::Edges::Extrapolated) => Edges::Extrapolated,
        Ok(pb::selector::Edges::Anchored) => Edges::Anchored { lookback_ms },
        Ok(pb::selector::Edges::Smoothed) => Edges::Smoothed { lookback_ms },
        Err(_) => return Err(MessageError::newer(format!("edges {}", selector.edges))),
    };
    Ok(Selector {
        matchers: decode_matchers(&selector.matchers, &mut chassis::blocking::regex_budget())?,
        offset_ms: selector.offset_ms,
        at_ms: selector.at_ms,
        edges,
        uses_starts: selector.uses_starts,
        reading: if selector.reads_stats {
            HistogramReading::Stats
        } else {
            HistogramReading::Whole
        },
        span: decode_span(selector.span),
    })
}

/// A count by value has a name of its own: a node that does not know the label would count without it.
fn encode_aggregate(aggregate: &PartialAggregate) -> pb::Aggregate {
    let PartialAggregate { op, grouping, span, value_label } = aggregate;
    let op = if value_label.is_some() { AggregateOp::CountValues } else { *op };
    pb::Aggregate {
        op: op.as_str().to_owned(),
        grouping: Some(encode_grouping(grouping)),
        span: Some(encode_span(*span)),
        value_label: value_label.clone().unwrap_or_default(),
    }
}

fn decode_aggregate(aggregate: pb::Aggregate) -> Result<PartialAggregate, MessageError> {
    let pb::Aggregate { op, grouping, span, value_label } = aggregate;
    let (op, value_label) = if op == AggregateOp::CountValues.as_str() {
        if value_label.is_empty() || value_label.len() > LABEL_BYTES_MAX {
            return Err(wrong("values are counted without a label that could hold them"));
        }
        (AggregateOp::Count, Some(value_label))
    } else {
        (find_aggregation(&MERGEABLE, &op)?, None)
    };
    let (grouping, span) = (decode_grouping(grouping), decode_span(span));
    Ok(PartialAggregate { op, grouping, span, value_label })
}

fn decode_choice(choice: pb::Choice, steps: usize) -> Result<PartialTopk, MessageError> {
    let pb::Choice { op, parameter, grouping, spans } = choice;
    let mut spans = spans.into_iter().map(|span| decode_span(Some(span)));
    Ok(PartialTopk {
        op: find_aggregation(&CHOOSING, &op)?,
        parameter: decode_operand(present(parameter, "parameter")?, steps)?,
        grouping: decode_grouping(grouping),
        spans: std::array::from_fn(|_| spans.next().unwrap_or_default()),
    })
}

fn find_aggregation(among: &[AggregateOp], name: &str) -> Result<AggregateOp, MessageError> {
    let found = among.iter().find(|op| op.as_str() == name);
    found.copied().ok_or_else(|| MessageError::newer(format!("the aggregation {name:?}")))
}

fn encode_grouping(grouping: &Grouping) -> pb::Grouping {
    let Grouping { is_without, labels } = grouping;
    pb::Grouping { is_without: *is_without, labels: labels.clone() }
}

fn decode_grouping(grouping: Option<pb::Grouping>) -> Grouping {
    let pb::Grouping { is_without, labels } = grouping.unwrap_or_default();
    Grouping { is_without, labels }
}

pub(super) const fn encode_span(span: Span) -> pb::Span {
    pb::Span { start: span.start, end: span.end }
}

pub(super) fn decode_span(span: Option<pb::Span>) -> Span {
    span.map_or_else(Span::default, |span| Span::new(span.start, span.end))
}
