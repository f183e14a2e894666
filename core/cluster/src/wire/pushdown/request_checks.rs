//! Restricts a request to what the query API could also ask for.
//!
//! Kernels, cache and archive rely on what parser and planner guarantee: that functions have their arguments, that steps are
//! positive, and that times and durations can be added without overflow.

use model::labels::METRIC_NAME;
use promql::ast::ValueType;
use promql::fragment::{Edges, Fragment, MapStep, RangeFunction, SampleTime, Window};
use promql::functions::{Variadic, lookup};
use promql::grid::Grid;
use promql::observe::StepRelation;
use promql::parse::{DEPTH_MAX, QUERY_BYTES_MAX, REGEXES_MAX};
use proto::ingester as pb;

use super::ensure;
use crate::client::node::{IndexQuery, IndexQueryKind};
use crate::wire::MessageError;

/// The longest duration of PromQL, 292 years.
const DURATION_MS_MAX: i64 = i64::MAX / 1_000_000 + 1;

/// The API's limit for times, with room for the offsets and ranges of subqueries.
pub(super) const TIME_MS_MAX: u64 = (1 << 61) + (1 << 54);

/// The most steps of a subquery: half a year of seconds.
const STEPS_MAX: usize = 1 << 24;

/// The most steps of the query for which samples are counted.
const COUNTED_STEPS_MAX: usize = 1 << 16;

/// The most matchers, and the most label names, of a request.
const NAMES_MAX: usize = 10_000;

/// The most replica labels. Each costs a read of all partitions.
const REPLICA_LABELS_MAX: usize = 16;

/// Runs before regular expressions are compiled.
pub(super) fn check_sizes(request: &pb::PushdownRequest) -> Result<(), MessageError> {
    let fragment = request.fragment.as_ref();
    let sets = request.index.as_ref().map_or(&[][..], |index| &index.matcher_sets[..]);
    let selector = fragment.and_then(|fragment| fragment.selector.as_ref());
    let matchers = selector.iter().flat_map(|selector| &selector.matchers);
    let matchers = matchers.chain(sets.iter().flat_map(|set| &set.matchers));
    ensure(matchers.clone().count().max(sets.len()) <= NAMES_MAX, "too many matchers")?;

    let regexes =
        matchers.filter(|it| matches!(it.op(), pb::matcher::Op::Regex | pb::matcher::Op::NotRegex));
    // The caller adds the source's `match` to the matchers of its query.
    ensure(regexes.clone().count() <= 2 * REGEXES_MAX as usize, "too many regular expressions")?;
    let regex_bytes: usize = regexes.map(|matcher| matcher.value.len()).sum();
    ensure(regex_bytes <= QUERY_BYTES_MAX, "the regular expressions are too long")?;

    if let Some(pb::ReplicaLabels { names }) = &request.replica_labels {
        ensure(names.len() <= REPLICA_LABELS_MAX, "too many replica labels")?;
        let are_valid = names.iter().all(|name| !name.is_empty() && name != METRIC_NAME);
        ensure(are_valid, "a replica label is invalid")?;
    }
    let names = [
        fragment.and_then(|it| Some(&it.aggregate.as_ref()?.grouping.as_ref()?.labels)),
        fragment.and_then(|it| Some(&it.choice.as_ref()?.grouping.as_ref()?.labels)),
    ];
    ensure(names.into_iter().flatten().all(|it| it.len() <= NAMES_MAX), "too many label names")?;
    // An operator may be followed by a step that drops the name.
    ensure(fragment.is_none_or(|it| it.maps.len() <= 2 * DEPTH_MAX as usize), "too many operators")
}

/// Also clamps the times, as the API does.
pub(super) fn check_index_query(query: &mut IndexQuery) -> Result<(), MessageError> {
    let (range, max_ms) = (&mut query.request.range, TIME_MS_MAX.cast_signed());
    for (time_ms, unbounded) in [(&mut range.start_ms, i64::MIN), (&mut range.end_ms, i64::MAX)] {
        if *time_ms != unbounded {
            *time_ms = (*time_ms).clamp(-max_ms, max_ms);
        }
    }
    let is_cardinality = matches!(
        query.subject,
        IndexQueryKind::Cardinality(_) | IndexQueryKind::LabelCardinality(_)
    );
    ensure(!is_cardinality, "cardinality is not served to other clusters")
}

pub(super) fn check_fragment(fragment: &Fragment) -> Result<(), MessageError> {
    check_grid(fragment.grid, STEPS_MAX)?;
    if let Some(counted) = fragment.counted {
        check_grid(counted.query, COUNTED_STEPS_MAX)?;
        if let StepRelation::Constant(steps) = counted.relation {
            ensure(steps <= COUNTED_STEPS_MAX, "too many steps")?;
        }
    }
    let offsets = -DURATION_MS_MAX..=DURATION_MS_MAX;
    ensure(offsets.contains(&fragment.selector.offset_ms), "the offset is out of range")?;
    check_window(fragment)?;
    check_edges(fragment)?;
    fragment.maps.iter().try_for_each(|map| match map {
        MapStep::Function { function, args } => check_arguments(function.name(), args.len()),
        MapStep::Scalar { op, is_bool, .. } => {
            ensure(!is_bool || op.is_comparison(), "only comparisons can have the bool modifier")
        }
        MapStep::Negate | MapStep::Replace(_) | MapStep::DropName => Ok(()),
    })
}

fn check_grid(grid: Grid, steps_max: usize) -> Result<(), MessageError> {
    ensure(grid.steps <= steps_max, "too many steps")?;
    ensure((1..=DURATION_MS_MAX).contains(&grid.step_ms), "the step is out of range")?;
    let farthest_ms = grid.start_ms.unsigned_abs().max(grid.end_ms().unsigned_abs());
    ensure(farthest_ms <= TIME_MS_MAX, "a time is out of range")
}

fn check_window(fragment: &Fragment) -> Result<(), MessageError> {
    let width_ms = fragment.window.width_ms();
    let is_in_range = match &fragment.window {
        Window::Rollups { .. } => return ensure(false, "rollups are not served to other clusters"),
        Window::Time { of: SampleTime::Start, .. } if !fragment.selector.uses_starts => {
            return ensure(false, "start timestamps are needed, but not read");
        }
        Window::Instant { .. } | Window::Time { .. } => (1..=DURATION_MS_MAX).contains(&width_ms),
        Window::Range { function, args, .. } => {
            check_arguments(function.name(), args.len())?;
            width_ms <= DURATION_MS_MAX
        }
        Window::Samples { .. } => width_ms <= DURATION_MS_MAX,
        Window::Stored { .. } => width_ms.unsigned_abs() <= 2 * TIME_MS_MAX,
    };
    ensure(is_in_range, "the window's width is out of range")
}

fn check_edges(fragment: &Fragment) -> Result<(), MessageError> {
    let (is_anchored, lookback_ms) = match fragment.selector.edges {
        Edges::Extrapolated => return Ok(()),
        Edges::Anchored { lookback_ms } => (true, lookback_ms),
        Edges::Smoothed { lookback_ms } => (false, lookback_ms),
    };
    ensure((1..=DURATION_MS_MAX).contains(&lookback_ms), "the lookback is out of range")?;
    let is_supported = match fragment.window {
        Window::Samples { .. } => true,
        Window::Instant { .. } => !is_anchored,
        Window::Range { function, .. } => match function {
            RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Delta => true,
            RangeFunction::Changes | RangeFunction::Resets => is_anchored,
            _ => false,
        },
        Window::Time { .. } | Window::Stored { .. } | Window::Rollups { .. } => false,
    };
    ensure(is_supported, "this window cannot be anchored or smoothed")
}

fn check_arguments(function: &str, given: usize) -> Result<(), MessageError> {
    let fits = lookup(function).is_some_and(|function| {
        let scalars = function.args.iter().filter(|arg| **arg == ValueType::Scalar).count();
        given == scalars || (function.variadic != Variadic::No && given + 1 == scalars)
    });
    ensure(fits, "a function has the wrong number of arguments")
}
