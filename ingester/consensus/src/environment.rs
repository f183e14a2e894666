//! What Raft groups have to know of the process and the cluster around them.

use std::fmt::Debug;
use std::time::Duration;

use model::machine::GroupId;
use proto::raft::MemoryPressure;

/// The default rate at which a node sends snapshots.
pub const COPY_BYTES_PER_SECOND: u64 = 64 << 20;

/// Tells a node's groups where the others are, and hears from them who leads. Messages wait for the answers, so they
/// have to come from memory.
pub trait Environment: Debug + Send + Sync + 'static {
    /// Where other nodes reach `node`, as `host:port`; `None` while nobody knows.
    fn address(&self, node: u64) -> Option<String>;

    /// Whether both nodes are known to have a zone, and not the same one.
    fn crosses_zones(&self, _from: u64, _to: u64) -> bool {
        false
    }

    /// Whether `replica` has left its group for good, or has never belonged to it. What it says is refused then.
    ///
    /// A group's own members would not do: a replica that is behind has not heard yet of a voter that was taken in
    /// since, nor of the one that leads now, and would refuse what it lacks. So only one that can never become a member
    /// again has left; who may be newer than what is known here is heard.
    fn has_left(&self, _replica: GroupId) -> bool {
        false
    }

    /// Whether the disk has room for `bytes` more of a log. The leader sends again what is refused.
    fn has_room(&self, _bytes: usize) -> bool {
        true
    }

    /// How long entries are kept for a voter that makes no progress, while the node's log takes `log_bytes`.
    fn keeps_log_for(&self, _log_bytes: u64) -> Duration {
        Duration::ZERO
    }

    /// The rate at which this node sends snapshots, all together.
    fn copy_bytes_per_second(&self) -> u64 {
        COPY_BYTES_PER_SECOND
    }

    /// The state of this node's memory, which its heartbeats report.
    fn memory_pressure(&self) -> MemoryPressure {
        MemoryPressure::None
    }

    /// A voter of `partition`, which this node leads, lacks memory. Each of its heartbeats repeats that.
    fn follower_lacks_memory(&self, _partition: u32, _pressure: MemoryPressure) {}

    /// Whether the disk has room for a snapshot, which may be as large as all that is here.
    fn has_snapshot_room(&self) -> bool {
        true
    }

    /// The level of the formats that this node may store for its partitions. It only rises, and does so before a new format is
    /// written. A partition's snapshot is sent only to a node with at least the sender's level.
    fn snapshot_level(&self) -> u32 {
        0
    }

    /// Whether a quiescent follower wakes when its leader's heartbeats stop. Only a bug planted for a simulation says no.
    fn ends_quiescence(&self) -> bool {
        true
    }

    /// The replica `group` of this node has heard that `node` leads its group, elected in `term`.
    fn leader_elected(&self, _group: GroupId, _node: u64, _term: u64) {}

    /// The leader of `group` has committed entries that contradict what this node's replica has applied. Writes that one
    /// side had acknowledged are lost. Called at most once for each stream from the leader.
    fn commits_conflict(&self, _group: GroupId) {}

    /// A message from another node was refused. `reason` is one word, for a metric's label.
    fn message_refused(&self, _reason: &'static str) {}
}
