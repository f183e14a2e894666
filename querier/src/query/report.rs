//! What a query tells about itself when it is asked to: statistics and a trace.

use std::time::Duration;

use model::TimestampMs;
use promql::grid::Grid;
use promql::observe::{ArchivePart, StepCounts};

/// How detailed the statistics are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatisticsWanted {
    /// Those of the whole query: `stats=true`.
    Totals,
    /// Those of each step, too: `stats=all`.
    Steps,
}

/// What a query has cost, as Prometheus tells it (`util/stats/query_stats.go`).
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Statistics {
    /// How long it took.
    pub(crate) timings: Timings,
    /// Samples that steps looked at; one counts at each of them.
    pub(crate) samples_looked_at: u64,
    /// Samples that were read.
    pub(crate) samples_read: u64,
    /// The most samples in memory at a time, which is what `--query.max-samples` limits.
    pub(crate) samples_peak: usize,
    /// The first two for each step, if wanted.
    pub(crate) steps: Option<Vec<StepStatistics>>,
    /// What was read of the archive.
    pub(crate) archive: Vec<ArchivePart>,
}

/// The samples of one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StepStatistics {
    /// When.
    pub(crate) at_ms: TimestampMs,
    /// Samples that it looked at.
    pub(crate) looked_at: u64,
    /// Those that no step before it had looked at.
    pub(crate) read: u64,
}

/// How long the phases of a query took.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Timings {
    /// Until the query was admitted.
    pub(crate) queue: Duration,
    /// Until the series of all partitions, and the labels of the result, were known.
    pub(crate) preparation: Duration,
    /// Until all values were computed.
    pub(crate) evaluation: Duration,
    /// Until they were sorted.
    pub(crate) sorting: Duration,
    /// All of that.
    pub(crate) total: Duration,
}

/// A phase or an operator of a query, with its parts.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Trace {
    /// What it is.
    pub(crate) message: String,
    /// How long it took, its parts included.
    pub(crate) took: Duration,
    /// Series or groups in its result.
    pub(crate) rows: Option<u64>,
    /// Samples that were read for it.
    pub(crate) samples: Option<u64>,
    /// Its parts, in the order in which they began.
    pub(crate) children: Vec<Self>,
}

impl Statistics {
    /// Those of a query at the steps of `grid`, of which `counts` has the samples of each.
    pub(crate) fn new(
        wanted: StatisticsWanted,
        timings: Timings,
        grid: Grid,
        counts: &StepCounts,
        samples_peak: usize,
    ) -> Self {
        let step = |step: usize| StepStatistics {
            at_ms: grid.at(step),
            looked_at: counts.looked_at[step],
            read: counts.read[step],
        };
        Self {
            timings,
            samples_looked_at: counts.looked_at.iter().sum(),
            samples_read: counts.read.iter().sum(),
            samples_peak,
            steps: (wanted == StatisticsWanted::Steps).then(|| (0..grid.steps).map(step).collect()),
            archive: vec![],
        }
    }
}

impl Trace {
    /// A phase without parts.
    pub(crate) fn phase(message: impl Into<String>, took: Duration) -> Self {
        Self { message: message.into(), took, ..Self::default() }
    }
}
