//! Splitting a partition that has become too large or too hot, while it is written to and read.
//!
//! ```text
//!  old group      ─ entries ─┬─ begin ── nothing new for the part that leaves ── end ── entries ─►
//!  its learners   ─ copies ──┘ stop there
//!  new group                   └─ first membership ── end ── all of it votes ───────── entries ─►
//!  table          new partition, copies …                      readers ask it │ it owns its region
//! ```
//!
//! The new partition's replicas begin as learners of the old group, which get all that it has. The entry with the
//! [`Split`] is where histories part. What the old group commits later is not for them: each goes on from exactly there
//! with a log of its own. So they are alike, and nothing is copied while writes wait.
//!
//! The old partition forgets nothing until the new one is on all of its nodes, is read by everybody, and cannot be taken
//! back. Before that, the split can be called off, or begun anew, at any moment.
//!
//! Here is what each of the two partitions does about its own series: [`ownership`] says which are its, and
//! `unseen_chunks` deletes what the others leave on disk. The ingester schedules the steps, and
//! `docs/internals/decisions/replication.md` explains their order.

mod median;
pub(crate) mod ownership;

use model::codec::{CodecError, FieldReader};
use model::machine::ReplicaLocation;
use model::{PartitionId, Region};

pub use ownership::{CurrentSplit, Ownership};

/// What a partition gives to a new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split {
    /// The new partition.
    pub to: PartitionId,
    /// The new partition's replicas. The first one is its first voter.
    pub replicas: Vec<ReplicaLocation>,
    /// What leaves.
    pub region: Region,
}

/// What a partition is left with when a split ends, whichever way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitEnd {
    /// The entry with the split that ends here; 0 for none. Whoever proposes this may not have seen the newest one: then
    /// nothing happens.
    pub split_entry: u64,
    /// The oldest routes by which readers look only for series of this region here.
    pub epoch: u64,
    /// What stays.
    pub region: Region,
}

impl Split {
    /// Appends `to u32 │ replicas │ region`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to.0.to_le_bytes());
        ReplicaLocation::encode_all(&self.replicas, out);
        self.region.encode(out);
    }

    /// Reads a split back.
    ///
    /// # Errors
    /// When the bytes end too early.
    pub(crate) fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let (to, replicas) = (PartitionId(fields.u32()?), ReplicaLocation::decode_all(fields)?);
        Ok(Self { to, replicas, region: Region::decode(fields)? })
    }
}

impl SplitEnd {
    /// Appends `split's entry u64 │ epoch u64 │ region`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.split_entry.to_le_bytes());
        out.extend_from_slice(&self.epoch.to_le_bytes());
        self.region.encode(out);
    }

    /// Reads the end of a split back.
    ///
    /// # Errors
    /// When the bytes end too early.
    pub(crate) fn decode(fields: &mut FieldReader<'_>) -> Result<Self, CodecError> {
        let (split_entry, epoch) = (fields.u64()?, fields.u64()?);
        Ok(Self { split_entry, epoch, region: Region::decode(fields)? })
    }
}
