//! Feature levels: what nodes of different versions may send each other.
//!
//! | level | since then nodes know |
//! |---|---|
//! | 1 | everything that is older than levels; a node that tells none has this one |
//! | 2 | splits: `Raise`, `Split`, `AssignSlots` in the meta group's log, the commands of a split in those of partitions |
//! | 3 | misplaced series: frames of what another partition has had until now, and `release`, in the logs of partitions |
//! | 4 | the archive: `close`, `receipt`, `keep window` in the logs of partitions; where it is, in the meta group's table |
//! | 5 | scraping: what is enabled, and which gateways scrape, in the meta group's table |
//! | 6 | records: `write records` in the log of partition 0, by which rulers keep the state of alerts |
//! | 7 | forwarding: `forwarded` in the logs of partitions |
//! | 8 | HA pairs: which replica of each is elected, in the meta group's table |
//! | 9 | eviction: `seal pages` in the logs of partitions |
//! | 10 | readmission: `readmit` and unordered frames in the logs of partitions. Reuse of refs: its steps, frames with their generations, and `RaiseGenerationFrom` |
//! | 11 | blocks in the state store, and so in snapshots |
//! | 12 | imports and restores: receipts with a reach in the logs of partitions, and merge records of format 2 |
//! | 13 | deltas: frames that the leader of a partition sums before the log |
//! | 14 | deletes: their list in the meta group's table, and their commands in the logs of partitions |
//! | 15 | usage: queriers record it. It does not raise the table's level, because older nodes keep its records |
//! | 16 | new clusters start at the level of their founders; `forget archive` in the logs of partitions; `ReturnArchive`, `ReleaseArchive` and `SetDrill` in the log of the meta group; scaling: `SplitAtKey` and `Reclaim` there too, and regions with key ranges in the table, in routes and in the logs of partitions |
//! | 17 | recovery of partitions: `RemoveLost` and `RecordEmpty`, which raise the level themselves, `ResumePartition` and `EndRecovery` in the log of the meta group; lost nodes and recoveries in its table |
//!
//! Nodes are upgraded one after the other. A replica that does not know a command skips it, and has another state
//! than the others from then on. So whatever needs a level is refused until every node has it. Each tells its own
//! when it joins, and whenever it is asked what it has ([`crate::status::overview`]).
//!
//! Before something of a level is used for the first time, `MetaCommand::Raise` writes the level into the meta
//! group's table, where it only rises. From then on no older node is taken in, and none can read the table. The
//! levels of single nodes are not there: replicas of the first level would lack them, also after their upgrade.
//!
//! A new cluster has no downgrade to protect, so it starts at the lowest level of its founders ([`crate::control_plane::founders`]).
//!
//! Whoever adds a command to a log, or something to a record that other nodes read, adds a level here.

use consensus::GroupError;
use model::Failure;
use model::codec::{CodecError, FieldReader};

/// Everything that is older than levels.
pub(crate) const FIRST: u32 = 1;
/// Partitions can be split.
pub(crate) const SPLITS: u32 = 2;
/// Series can move from one partition to another.
pub(crate) const MISPLACED: u32 = 3;
/// Samples can leave for the archive.
pub(crate) const ARCHIVE: u32 = 4;
/// Gateways can share targets.
pub(crate) const SCRAPING: u32 = 5;
/// Rulers can keep records.
pub(crate) const RECORDS: u32 = 6;
/// Samples can be forwarded to remote storages.
pub(crate) const FORWARDING: u32 = 7;
/// Of senders that scrape the same targets, one can be elected.
pub(crate) const HA_PAIRS: u32 = 8;
/// Series that have ended can be sealed early, to leave memory.
pub(crate) const EVICTION: u32 = 9;
/// Partitions can accept samples again that are older than those that retention has dropped.
pub(crate) const READMISSION: u32 = 10;
/// Partitions can reuse series refs.
pub(crate) const REF_REUSE: u32 = 10;
/// Replicas can store blocks. An older version would not find their samples.
pub(crate) const BLOCKS: u32 = 11;
/// The archive can have samples that no partition has shipped.
pub(crate) const REACH: u32 = 12;
/// Every node that may lead a partition can sum deltas.
pub(crate) const DELTAS: u32 = 13;
/// Samples can be deleted.
pub(crate) const DELETES: u32 = 14;
/// Queriers record which metrics and labels are read.
pub(crate) const USAGE: u32 = 15;
/// A local archive can be given up after empty merges, released, and returned to.
pub(crate) const LOCAL_ARCHIVE: u32 = 16;
/// A new cluster starts at the level of its founders.
pub(crate) const FOUNDERS: u32 = 16;
/// A restored cluster can be a drill. An older version would send its notifications.
pub(crate) const DRILLS: u32 = 16;
/// Nodes announce their writes to the archive, so others need not poll it.
pub(crate) const NOTICES: u32 = 16;
/// Partitions can own key ranges, and are split automatically.
pub(crate) const KEY_RANGES: u32 = 16;
/// Partitions that have lost their quorum can be recovered one by one.
pub(crate) const PARTITION_RECOVERY: u32 = 17;
/// The level of this version.
pub(crate) const NEWEST: u32 = PARTITION_RECOVERY;

/// The released versions with their levels, oldest first. A version without a new level is not listed.
const VERSIONS: [(&str, u32); 5] =
    [("0.1.0", 2), ("0.2.0", 9), ("0.3.0", 15), ("0.4.0", 16), ("0.5.0", 17)];

/// The oldest version that can run a cluster which has used `level`. `None` if no released one can.
pub(crate) fn oldest_version(level: u32) -> Option<&'static str> {
    VERSIONS.iter().find(|(_, known)| *known >= level).map(|(version, _)| *version)
}

/// A node has no place in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster has feature level {cluster} and the node has {node}, so it cannot read what a newer version \
     has written; run the newest version of Varve that this node or its cluster has run"
)]
pub(crate) struct TooOld {
    /// The node's level.
    pub(crate) node: u32,
    /// The level that the cluster has used.
    pub(crate) cluster: u32,
}

/// What belongs to a level cannot be used yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotRaised {
    /// Some node may not know it, or the meta group has no leader.
    #[error(transparent)]
    Refused(#[from] Failure),
    /// The level is not on disk yet.
    #[error(transparent)]
    Group(#[from] GroupError),
}

/// The level at the end of a record, where versions that are older than levels wrote none.
pub(crate) fn take(fields: &mut FieldReader<'_>) -> Result<u32, CodecError> {
    if fields.0.is_empty() { Ok(FIRST) } else { fields.u32() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_version_is_that_of_the_manual() {
        let manual = std::fs::read_to_string("../docs/operations/upgrade.md").unwrap();
        let row = |name: &str| {
            let line = manual.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.split('|').map(str::trim).filter(|cell| !cell.is_empty())
        };
        let mut above = 0;
        for (version, level) in row("| Version |").zip(row("| Level |")) {
            let level: u32 = level.parse().unwrap();
            assert!((above + 1..=level).all(|it| oldest_version(it) == Some(version)), "{version}");
            above = level;
        }
        assert_eq!(oldest_version(above + 1), None);
    }
}
