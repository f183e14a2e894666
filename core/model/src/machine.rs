//! The seam between replication and what is replicated.
//!
//! A Raft group replicates one [`Machine`]: a partition's head, or the meta table. The group owns
//! log, votes and the order of applies; the machine owns its state in memory and says what of it a
//! checkpoint has to write. Neither knows the other's formats.
//!
//! Invariant: a machine is a function of the checkpoint it was restored from and of the commands
//! applied since. It reads no clock, no configuration and no random source, so that every replica,
//! and every replay, arrives at the same state.

use std::fmt::Debug;
use std::ops::Range;

use crate::codec::{CodecError, FieldReader};
use crate::storage::{StateBatch, StorageError};

/// What a Raft group replicates.
///
/// One task per group calls `apply` and `checkpoint`, in log order. Other tasks complete checkpoints, call
/// `checkpoint_done`, do background work and read, so the machine has its own lock. The calls may block on the state
/// store, and must not wait for anything else.
pub trait Machine: Debug + Send + Sync + 'static {
    /// What the proposer of a command gets back.
    type Reply: Clone + Debug + Default + Send + Sync + 'static;

    /// Applies a committed command. `index` grows with each call but is not contiguous: Raft's own
    /// entries are not shown to the machine.
    ///
    /// May write immutable facts (sealed chunks) to the state store at once: they stay invisible to
    /// a restart until a checkpoint covers them, and a replay writes the same bytes to the same
    /// keys.
    fn apply(&self, index: u64, command: &[u8]) -> Self::Reply;

    /// Why the last command is not applied, or only by half: this replica cannot read what it needs for that, while others
    /// may. Asked after every command. The replica stops, and is opened from its disk again or made anew.
    fn failure(&self) -> Option<&StorageError> {
        None
    }

    /// Takes the work that the last command has left. It may block, and run beside later commands. It ends before
    /// [`Machine::reload`] is called.
    fn take_background_work(&self) -> Option<BackgroundWork> {
        None
    }

    /// Whether `command` takes longer to apply than a worker of the runtime should be held up.
    fn is_long(&self, _command: &[u8]) -> bool {
        false
    }

    /// Whether a checkpoint has to be on disk before `command` is applied: it changes stored rows that a replay of
    /// earlier commands would read.
    fn needs_checkpoint(&self, _command: &[u8]) -> bool {
        false
    }

    /// How many commands like `command` a leader has uncommitted at most, if it keeps to a limit. Commit indexes are not
    /// stored, so after a crash only this shows which entries were committed.
    fn uncommitted_max(&self, _command: &[u8]) -> Option<usize> {
        None
    }

    /// Whether the replica `group` only listened there, to become one of another partition, and has all that it
    /// needs: nothing that is committed later is for it. Asked after every entry, so it has to cost next to
    /// nothing for all other replicas.
    fn has_all_of(&self, _group: GroupId) -> bool {
        false
    }

    /// Keeps what the machine still needs of `log`, which is cut behind the checkpoint that comes next. Called right before
    /// [`Machine::checkpoint`].
    ///
    /// # Errors
    /// When the store does not take it; there is no checkpoint then.
    fn keep_commands(&self, _log: &dyn CommandLog) -> Result<(), StorageError> {
        Ok(())
    }

    /// Begins a checkpoint as of the last applied command: every key that has changed since the last completed one. The
    /// next command waits for this call, so large parts are left to the result. The caller completes that, adds the
    /// `applied` mark, writes the batch and flushes it, while later commands are applied. Checkpoints do not overlap.
    fn checkpoint(&self, batch: &mut StateBatch) -> PendingCheckpoint;

    /// The batch of `checkpointed` is on disk: what it holds may leave memory, and what has not
    /// changed since need not be written again. Not called when the flush failed; the next
    /// checkpoint then has to contain these changes again.
    fn checkpoint_done(&self, checkpointed: Checkpointed);

    /// Another replica's checkpoint stands under `state_id`, which is this one's from now on: forget
    /// everything and read that.
    ///
    /// # Errors
    /// When it cannot be read; the machine is as it was then.
    fn reload(&self, state_id: u64) -> Result<(), StorageError>;
}

/// The commands in the log of a group, for its machine.
pub trait CommandLog {
    /// Shows `visit` the commands of the entries in `range`, in order, with their indexes. Entries that the log has not
    /// any more are passed over.
    ///
    /// # Errors
    /// When an entry cannot be read.
    fn visit_commands(
        &self,
        range: Range<u64>,
        visit: &mut dyn FnMut(u64, &[u8]),
    ) -> Result<(), StorageError>;
}

/// Names one checkpoint to the machine that made it, e.g. by a counter of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checkpointed(pub u64);

/// Work that need not delay the next command.
pub type BackgroundWork = Box<dyn FnOnce() + Send>;

type CompleteBatch = dyn FnOnce(&mut StateBatch) -> Result<Checkpointed, StorageError> + Send;

/// A checkpoint whose content is fixed, but not yet all in its batch.
#[must_use = "the batch is incomplete"]
pub struct PendingCheckpoint(Box<CompleteBatch>);

impl PendingCheckpoint {
    /// A checkpoint whose remaining keys `complete` puts.
    pub fn new(
        complete: impl FnOnce(&mut StateBatch) -> Result<Checkpointed, StorageError> + Send + 'static,
    ) -> Self {
        Self(Box::new(complete))
    }

    /// Puts the remaining keys. Blocks.
    ///
    /// # Errors
    /// When rows that the checkpoint refers to cannot be stored. The batch must not be written then.
    pub fn complete(self, batch: &mut StateBatch) -> Result<Checkpointed, StorageError> {
        (self.0)(batch)
    }
}

/// A checkpoint whose batch is already complete.
impl From<Checkpointed> for PendingCheckpoint {
    fn from(checkpointed: Checkpointed) -> Self {
        Self::new(move |_| Ok(checkpointed))
    }
}

impl Debug for PendingCheckpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PendingCheckpoint").finish_non_exhaustive()
    }
}

/// One replica of one Raft group: replica ids are never used twice in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupId {
    /// The partition, or [`GroupId::META_PARTITION`].
    pub partition: u32,
    /// The replica, which is also Raft's node id.
    pub replica: u64,
}

/// One replica of a partition, and where it lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaLocation {
    /// Its id, which is also its Raft node id.
    pub id: u64,
    /// The node that it lives on.
    pub node: u64,
}

impl GroupId {
    /// The partition number of the meta group.
    pub const META_PARTITION: u32 = u32::MAX;

    /// Stands for the node itself, beside its groups.
    pub const NODE: Self = Self { partition: u32::MAX, replica: u64::MAX };
}

impl std::fmt::Display for GroupId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            Self::NODE => f.write_str("node"),
            Self { partition: Self::META_PARTITION, replica } => {
                write!(f, "meta group (replica {replica})")
            }
            Self { partition, replica } => write!(f, "partition {partition} (replica {replica})"),
        }
    }
}

impl ReplicaLocation {
    /// Appends `n u16 │ { id u64 │ node u64 } …`, in little endian.
    pub fn encode_all(replicas: &[Self], out: &mut Vec<u8>) {
        let count = u16::try_from(replicas.len()).unwrap_or(u16::MAX);
        out.extend_from_slice(&count.to_le_bytes());
        for Self { id, node } in replicas {
            out.extend_from_slice(&id.to_le_bytes());
            out.extend_from_slice(&node.to_le_bytes());
        }
    }

    /// Reads them back.
    ///
    /// # Errors
    /// When the bytes end too early.
    pub fn decode_all(fields: &mut FieldReader<'_>) -> Result<Vec<Self>, CodecError> {
        let count = fields.u16()?;
        (0..count).map(|_| Ok(Self { id: fields.u64()?, node: fields.u64()? })).collect()
    }
}
