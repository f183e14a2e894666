//! What statistics and traces of a query are made of. Nothing of it is computed unless somebody
//! observes the query.

use std::time::Duration;

use model::{Tier, TimeRange};

mod steps;

pub(crate) use steps::weight;
pub use steps::{StepCounts, StepMapping, StepRelation};

/// Somebody who wants to know what a query does.
pub trait QueryObserver: Send + Sync {
    /// The time since some moment before the query.
    fn elapsed(&self) -> Duration;

    /// An operator has ended.
    fn operator(&self, report: OperatorReport);

    /// Windows over a subquery have looked at so many of its values.
    fn samples(&self, counts: &StepCounts);

    /// The archive is read for a selector.
    fn archive(&self, part: ArchivePart);

    /// A shard of an archive read has ended, or would run if the query were not only explained.
    fn shard(&self, report: ShardReport);
}

/// A range of archived series that is computed in parallel with others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShardReport {
    /// The selector.
    pub selector: String,
    /// Its position among the shards of the selector.
    pub number: usize,
    /// About how many archived series it has.
    pub series: usize,
    /// The other node that it was sent to.
    pub node: Option<u64>,
    /// The standalone querier that it was sent to.
    pub address: Option<String>,
    /// Whether that peer failed, so that it ran in this process.
    pub is_retried: bool,
    /// Samples and rollups that were read.
    pub samples_read: u64,
    /// How long it ran.
    pub took: Duration,
}

/// A part of the archive that answers for a selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivePart {
    /// The selector.
    pub selector: String,
    /// How coarse the samples are.
    pub tier: Tier,
    /// Their days.
    pub range: TimeRange,
}

/// What an operator of a final stage has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OperatorReport {
    /// Its number within its stage, as in [`crate::stage::Operator::number`].
    pub number: usize,
    /// Rows that it got.
    pub rows_in: u64,
    /// Rows that it passed on.
    pub rows_out: u64,
    /// The time that it took itself.
    pub took: Duration,
}
