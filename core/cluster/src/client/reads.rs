//! What a reader may ask for beyond the defaults, which are: fresh, and whole or nothing.

use std::str::FromStr;
use std::sync::Arc;

use model::{Failure, PartitionId, Tier};
use parking_lot::Mutex;

/// How fresh an answer has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consistency {
    /// It has every write that was acknowledged before it was asked for. No clock is trusted.
    #[default]
    Strong,
    /// As strong, as long as the nodes' clocks run at about the same speed; needs no votes of
    /// other replicas.
    Lease,
    /// Whatever a replica has, be it the leader or not.
    Stale,
}

/// Not the name of a consistency.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a read consistency; expected strong, lease or stale")]
pub struct ConsistencyError(String);

/// How one query, or one question, is to be answered.
#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// How fresh.
    pub consistency: Consistency,
    /// Where to write down which partitions an answer lacks. Without it, an answer that would lack one
    /// is a failure: so nothing is ever left out in silence.
    pub omissions: Option<Arc<Omissions>>,
    /// How coarsely old samples may be read.
    pub resolution: SourceResolution,
}

/// How coarsely a query may read the archive where finer samples are kept, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SourceResolution {
    /// The coarsest tier.
    pub coarsest: Tier,
    /// What happens where windows do not align with rollups.
    pub mode: ResolutionMode,
}

/// How a query treats windows that start or end inside a rollup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum ResolutionMode {
    /// Reads a finer tier. Where none is left, windows are widened to the rollups.
    #[default]
    Exact,
    /// As [`Self::Exact`], but a coarser tier is read if windows nearly align with it.
    Fast,
    /// As [`Self::Exact`], but windows are never widened, and may have no value.
    Strict,
}

/// Partitions that an answer lacks, each with the reason.
#[derive(Debug, Default)]
pub struct Omissions(Mutex<Vec<(PartitionId, Failure)>>);

impl FromStr for Consistency {
    type Err = ConsistencyError;

    fn from_str(text: &str) -> Result<Self, ConsistencyError> {
        match text {
            "strong" => Ok(Self::Strong),
            "lease" => Ok(Self::Lease),
            "stale" => Ok(Self::Stale),
            other => Err(ConsistencyError(other.to_owned())),
        }
    }
}

impl SourceResolution {
    /// As coarsely as results stay exact.
    pub const EXACT: Self = Self { coarsest: Tier::OneDay, mode: ResolutionMode::Exact };
}

impl Default for SourceResolution {
    fn default() -> Self {
        Self::EXACT
    }
}

impl Omissions {
    /// Writes down that an answer lacks `partitions`.
    pub fn add(&self, partitions: &[PartitionId], why: &Failure) {
        let mut all = self.0.lock();
        for partition in partitions {
            if all.iter().all(|(known, _)| known != partition) {
                all.push((*partition, why.clone()));
            }
        }
    }

    /// A warning for the answer; `None` when it is whole.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let mut all = self.0.lock().clone();
        all.sort_by_key(|(partition, _)| *partition);
        let (_, why) = all.first()?;
        let ids: Vec<String> = all.iter().map(|(partition, _)| partition.0.to_string()).collect();
        let (word, ids) = (if ids.len() == 1 { "partition" } else { "partitions" }, ids.join(", "));
        Some(format!("partial response: series of {word} {ids} are missing: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use model::FailureKind;

    use super::*;

    #[test]
    fn a_warning_names_each_partition_once() {
        let omissions = Omissions::default();
        assert_eq!(omissions.warning(), None);
        let why = Failure::new(FailureKind::Unavailable, "err-varve-test", "no leader");
        omissions.add(&[PartitionId(3)], &why);
        let one = "partial response: series of partition 3 are missing: no leader";
        assert_eq!(omissions.warning().unwrap(), one);
        omissions.add(&[PartitionId(1), PartitionId(3)], &why);
        let two = "partial response: series of partitions 1, 3 are missing: no leader";
        assert_eq!(omissions.warning().unwrap(), two);
    }

    #[test]
    fn consistencies_have_names() {
        assert_eq!("stale".parse(), Ok(Consistency::Stale));
        let error = "Strong".parse::<Consistency>().unwrap_err().to_string();
        assert_eq!(error, "\"Strong\" is not a read consistency; expected strong, lease or stale");
    }
}
