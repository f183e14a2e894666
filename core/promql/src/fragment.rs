//! The part of a query that runs where the samples are: a chain over one selector, ending in
//! per-series tiles or in mergeable partial states of groups.

use model::{Matcher, TenantId, TimestampMs};

use crate::account::Account;
use crate::ast::{AggregateOp, BinaryOp, Grouping, Span};
use crate::grid::Grid;
use crate::observe::StepMapping;
use crate::roster::NameRemoval;

mod explain;
mod function;
mod needed_windows;
mod range_function;
mod rollups;
mod scalar_operand;
mod steps;
mod stored;
mod window;

pub use function::MapFunction;
pub use needed_windows::NeededWindows;
pub use range_function::RangeFunction;
pub use rollups::RollupNeeds;
pub use scalar_operand::ScalarOperand;
pub use stored::{SeriesPage, StoredPart};
pub use window::{SampleTime, Window};

/// One fragment; every partition that can have its series runs it over its own.
#[derive(Debug, Clone)]
pub struct Fragment {
    /// Whose series.
    pub tenant: TenantId,
    /// When it is evaluated.
    pub grid: Grid,
    /// What is selected.
    pub selector: Selector,
    /// What becomes of the samples.
    pub window: Window,
    /// Per-series steps, in order.
    pub maps: Vec<MapStep>,
    /// The partial aggregation at the end, if there is one.
    pub aggregate: Option<PartialAggregate>,
    /// Which series are sent, if not all; there is no aggregation then.
    pub choice: Option<PartialTopk>,
    /// When series lose their names.
    pub removal: NameRemoval,
    /// How the samples at its steps are counted, if the query's statistics are wanted.
    pub counted: Option<StepMapping>,
    /// Whether samples are read. `EXPLAIN` only wants to know which series there are.
    pub reads_samples: bool,
    /// Who pays for what partitions in the same process hold.
    pub account: Account,
}

/// Which samples.
#[derive(Debug, Clone)]
pub struct Selector {
    /// All must hold.
    pub matchers: Vec<Matcher>,
    /// How far back the windows are moved; negative for the future.
    pub offset_ms: i64,
    /// `@`: the time that all steps look at, before the offset.
    pub at_ms: Option<TimestampMs>,
    /// Where the values at the edges of its windows come from.
    pub edges: Edges,
    /// Whether functions of counters look at start timestamps: Prometheus' feature
    /// `use-start-timestamps`.
    pub uses_starts: bool,
    /// How much of histograms is wanted.
    pub reading: HistogramReading,
    /// Where it stands, for annotations.
    pub span: Span,
}

/// How a counter is distinguished from other metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CounterSign {
    /// By the end of its name.
    #[default]
    Name,
    /// By its label for the type: Prometheus' feature `type-and-unit-labels`.
    Type,
}

/// How much of histograms is wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HistogramReading {
    /// Everything.
    #[default]
    Whole,
    /// Count and sum; whether there was a reset is indicated by the hint.
    Stats,
}

/// Where the values at the edges of a window come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Edges {
    /// Rates are extrapolated from the samples inside.
    #[default]
    Extrapolated,
    /// `anchored`: the values at the edges are those of the last samples at or before them.
    Anchored {
        /// How far before the window samples are looked for, in milliseconds.
        lookback_ms: i64,
    },
    /// `smoothed`: the values at the edges lie on the line between the samples around them.
    Smoothed {
        /// How far beside the window samples are looked for, in milliseconds.
        lookback_ms: i64,
    },
}

/// One per-series step.
#[derive(Debug, Clone)]
pub enum MapStep {
    /// `series op scalar` or `scalar op series`.
    Scalar {
        /// Arithmetic or comparison.
        op: BinaryOp,
        /// The other operand.
        operand: ScalarOperand,
        /// Whether the series stands on the left.
        series_on_left: bool,
        /// Whether a comparison yields 0 and 1.
        is_bool: bool,
        /// Where the operation stands, for annotations.
        span: Span,
    },
    /// A function of each value.
    Function {
        /// Which one.
        function: MapFunction,
        /// Its scalar arguments in order.
        args: Vec<ScalarOperand>,
    },
    /// `-series`.
    Negate,
    /// Every value becomes this number: `timestamp()` of what is not a selector.
    Replace(ScalarOperand),
    /// Forgets the metric name. A function or arithmetic operator implies it; the roster changes,
    /// the numbers do not.
    DropName,
}

/// A partial aggregation: every partition returns one mergeable state a group.
#[derive(Debug, Clone)]
pub struct PartialAggregate {
    /// `sum avg count min max group stddev stdvar`; nothing else.
    pub op: AggregateOp,
    /// The groups.
    pub grouping: Grouping,
    /// Where the operand stands in the query.
    pub span: Span,
    /// Of `count_values`, which is a count that also groups by values: the label for the value.
    pub value_label: Option<String>,
}

/// A choice of series, step by step, that every partition makes among its own; the final stage makes
/// it again among what all of them chose.
#[derive(Debug, Clone)]
pub struct PartialTopk {
    /// `topk bottomk limitk limit_ratio`; nothing else.
    pub op: AggregateOp,
    /// How many, or which part.
    pub parameter: ScalarOperand,
    /// The groups.
    pub grouping: Grouping,
    /// Where the expression, its number and its operand stand.
    pub spans: [Span; 3],
}

/// What it means that two series of a fragment have the same labels, now that names were dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duplicates {
    /// It cannot happen: every series still has all of its labels.
    None,
    /// One series, unless both have a value at the same step, which is an error. So Prometheus
    /// treats results of operators and of functions of instant vectors.
    Merge,
    /// An error as soon as both have any value. So Prometheus treats results of range functions.
    Refuse,
}

impl Fragment {
    /// A fragment of a window alone.
    #[must_use]
    pub const fn new(tenant: TenantId, grid: Grid, selector: Selector, window: Window) -> Self {
        let removal = NameRemoval::Immediate;
        Self {
            tenant,
            grid,
            selector,
            window,
            maps: vec![],
            aggregate: None,
            choice: None,
            removal,
            counted: None,
            reads_samples: true,
            account: Account::nobody(),
        }
    }

    /// How equal labels among the fragment's series have to be treated.
    #[must_use]
    pub fn duplicates(&self) -> Duplicates {
        if self.removal == NameRemoval::Delayed {
            // The end of the query looks for them.
            return Duplicates::None;
        }
        if matches!(self.window, Window::Range { .. }) && self.window.drops_name() {
            Duplicates::Refuse
        } else if self.makes_metric() {
            Duplicates::Merge
        } else {
            Duplicates::None
        }
    }

    /// Whether an aggregation may be computed by each partition on its own. It may not when names
    /// are dropped of series with different names: two series might then have the same labels,
    /// perhaps in different partitions, and only the final stage can notice.
    #[must_use]
    pub fn can_aggregate(&self) -> bool {
        self.duplicates() == Duplicates::None || self.metric().is_some()
    }

    /// The metric of all of its series, if it can only be one.
    #[must_use]
    pub fn metric(&self) -> Option<&str> {
        let is_name = |matcher: &&Matcher| {
            matcher.name() == model::labels::METRIC_NAME && matcher.op() == model::MatchOp::Equal
        };
        self.selector.matchers.iter().find(is_name).map(Matcher::value)
    }

    /// Whether the fragment makes another metric of what it selects.
    #[must_use]
    pub fn makes_metric(&self) -> bool {
        self.window.drops_name() || self.maps.iter().any(MapStep::drops_name)
    }

    /// Whether the fragment's rosters have lost their metric names.
    #[must_use]
    pub fn drops_name(&self) -> bool {
        self.removal == NameRemoval::Immediate && self.makes_metric()
    }

    /// Whether each series that has samples has a value at some step, as far as anybody can tell
    /// before they are read: nothing filters, and no sample lies between the windows.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.choice.is_none()
            && self.maps.iter().all(MapStep::keeps_all)
            && (self.grid.steps == 1 || self.reference().step_ms <= self.window.width_ms())
    }

    /// Whether the size of the result is limited by its roster and its steps, whatever the samples are.
    #[must_use]
    pub fn has_known_size(&self) -> bool {
        !self.window.sends_samples()
            && self.aggregate.as_ref().is_none_or(|aggregate| aggregate.value_label.is_none())
    }

    /// The times that the steps look at, before the offset: with `@`, all of them at the same one.
    #[must_use]
    pub const fn reference(&self) -> Grid {
        match self.selector.at_ms {
            Some(at_ms) => Grid { start_ms: at_ms, step_ms: 0, steps: self.grid.steps },
            None => self.grid,
        }
    }

    /// The samples that any step looks at.
    #[must_use]
    pub const fn needs(&self) -> model::TimeRange {
        let edges = self.selector.edges;
        let before_ms = self.window.width_ms().saturating_add(edges.before_ms());
        let needs = self.reference().needs(before_ms, self.selector.offset_ms);
        let end_ms = needs.end_ms.saturating_add(edges.after_ms());
        model::TimeRange::new(needs.start_ms, end_ms)
    }

    /// Whether of each series only the newest sample matters.
    #[must_use]
    pub fn looks_at_newest_only(&self) -> bool {
        match &self.window {
            Window::Stored { part, .. } => matches!(part, StoredPart::Newest),
            Window::Instant { .. } => {
                self.reference().is_instant()
                    && self.selector.edges == Edges::Extrapolated
                    && self.selector.reading == HistogramReading::Whole
            }
            _ => false,
        }
    }

    /// Visits every scalar operand.
    pub fn scalars_mut(&mut self, visit: &mut dyn FnMut(&mut ScalarOperand)) {
        self.window.scalars_mut(visit);
        for map in &mut self.maps {
            map.scalars_mut(visit);
        }
        if let Some(choice) = &mut self.choice {
            visit(&mut choice.parameter);
        }
    }
}

impl Selector {
    /// Without modifiers.
    #[must_use]
    pub const fn new(matchers: Vec<Matcher>) -> Self {
        Self {
            matchers,
            offset_ms: 0,
            at_ms: None,
            edges: Edges::Extrapolated,
            uses_starts: false,
            reading: HistogramReading::Whole,
            span: Span::new(0, 0),
        }
    }
}

impl Edges {
    /// How far before a window samples matter, in milliseconds.
    #[must_use]
    pub const fn before_ms(self) -> i64 {
        match self {
            Self::Extrapolated => 0,
            Self::Anchored { lookback_ms } | Self::Smoothed { lookback_ms } => lookback_ms,
        }
    }

    /// How far after a window samples matter, in milliseconds.
    #[must_use]
    pub const fn after_ms(self) -> i64 {
        match self {
            Self::Extrapolated | Self::Anchored { .. } => 0,
            Self::Smoothed { lookback_ms } => lookback_ms,
        }
    }
}

impl MapStep {
    /// Whether the result is another metric: all of them but comparisons that filter.
    #[must_use]
    pub const fn drops_name(&self) -> bool {
        match self {
            Self::Scalar { op, is_bool, .. } => *is_bool || op.makes_metric(),
            Self::Function { .. } | Self::Negate | Self::Replace(_) | Self::DropName => true,
        }
    }

    /// Whether every value has a result.
    #[must_use]
    pub const fn keeps_all(&self) -> bool {
        match self {
            Self::Scalar { op, is_bool, .. } => *is_bool || op.makes_metric(),
            Self::Function { .. } => false,
            Self::Negate | Self::Replace(_) | Self::DropName => true,
        }
    }

    /// Visits every scalar operand.
    pub fn scalars_mut(&mut self, visit: &mut dyn FnMut(&mut ScalarOperand)) {
        match self {
            Self::Scalar { operand, .. } | Self::Replace(operand) => visit(operand),
            Self::Function { args, .. } => args.iter_mut().for_each(visit),
            Self::Negate | Self::DropName => {}
        }
    }
}
