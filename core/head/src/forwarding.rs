//! What a partition knows of the remote storages that its samples are forwarded to: how far each of them has got, and
//! whatever of the log they still need.
//!
//! ```text
//!  log   ──────────┬───────────────────┬────────────────► entries
//!                  │ a storage is here │ the log is cut here, behind a checkpoint
//!                  └── kept commands ──┘
//! ```
//!
//! How far they have got is in the partition's log, so whoever leads next goes on from there. The log is cut behind each
//! checkpoint all the same: the checkpoint takes along what somebody has not got yet ([`kept_commands`]). So that also
//! reaches replicas that begin with another one's checkpoint, and both halves of a split.
//!
//! A command does not say what became of its samples. Those that were there already, or were refused, are not to be
//! forwarded; [`unstored`] remembers them.
//!
//! Where nobody is forwarded to, nothing of this costs anything, and checkpoints and digests are as if it were not there.

pub(crate) mod kept_commands;
pub(crate) mod stored_samples;
pub(crate) mod unstored;

use std::collections::BTreeMap;

use bytes::Bytes;
use model::machine::CommandLog;
use model::shard::position_of;
use model::storage::StorageError;
use model::{Labels, TenantId, TimestampMs};

use crate::applied_frame::AppliedFrame;
use crate::head::Head;
use crate::state::State;
use kept_commands::KeptCommands;
use unstored::{UnstoredFrames, UnstoredSamples};

pub use stored_samples::{ForwardedFrame, ForwardedSeries};

/// Of each remote storage, by its id, the last entry of the partition's log that it does not need any more.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ForwardPositions(pub BTreeMap<u64, u64>);

/// A command with samples, and which of these are not stored.
#[derive(Debug, Clone)]
pub struct ForwardedCommand {
    /// The index of its entry.
    pub entry: u64,
    pub(crate) command: Bytes,
    pub(crate) unstored: UnstoredFrames,
}

/// Commands that checkpoints have kept.
#[derive(Debug, Clone, Default)]
pub struct KeptRead {
    /// In the order of the log.
    pub commands: Vec<ForwardedCommand>,
    /// The entries from where the caller wanted to read that are lost, because there was no more room for them.
    pub lost: u64,
    /// The first entry that was not looked at.
    pub next: u64,
}

/// The part of a partition's state that is about forwarding.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    pub(crate) positions: ForwardPositions,
    pub(crate) kept: KeptCommands,
    pub(crate) unstored: UnstoredSamples,
}

impl ForwardPositions {
    /// Appends `{ storage u64 │ entry u64 } …`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for (storage, entry) in &self.0 {
            out.extend_from_slice(&storage.to_le_bytes());
            out.extend_from_slice(&entry.to_le_bytes());
        }
    }

    /// Reads them back; `None` when the bytes do not add up.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, []) = bytes.as_chunks::<8>() else { return None };
        let (pairs, []) = numbers.as_chunks::<2>() else { return None };
        let number = |bytes: &[u8; 8]| u64::from_le_bytes(*bytes);
        Some(Self(pairs.iter().map(|[storage, entry]| (number(storage), number(entry))).collect()))
    }

    /// The last entry that none of them needs; `None` without any.
    fn first(&self) -> Option<u64> {
        self.0.values().min().copied()
    }
}

impl Forwarding {
    /// Whether samples are forwarded to anybody.
    pub(crate) fn is_on(&self) -> bool {
        !self.positions.0.is_empty()
    }

    /// Takes what the leader says. None of the storages that stay goes back.
    pub(crate) fn advance(&mut self, mut positions: ForwardPositions) {
        for (storage, entry) in &mut positions.0 {
            let before = self.positions.0.get(storage).copied();
            *entry = (*entry).max(before.unwrap_or_default());
        }
        self.positions = positions;
        self.unstored.forget_upto(self.positions.first().unwrap_or(u64::MAX));
    }

    /// Notes what became of the frames of one command.
    pub(crate) fn note(&mut self, entry: u64, frames: &mut [AppliedFrame]) {
        if self.is_on() {
            self.unstored.note(entry, frames);
        }
    }
}

impl Head {
    /// How far each remote storage has got.
    #[must_use]
    pub fn forward_positions(&self) -> ForwardPositions {
        self.read().forwarding.positions.clone()
    }

    /// Keeps at most so many bytes of commands for remote storages that are behind. Each replica's own setting.
    pub fn limit_kept_bytes(&self, bytes_max: u64) {
        self.state.write().forwarding.kept.bytes_max = bytes_max;
    }

    /// What is kept of the commands from entry `from` on, about `bytes` of it. Blocks.
    ///
    /// # Errors
    /// When the store fails.
    pub fn kept_commands(&self, from: u64, bytes: usize) -> Result<KeptRead, StorageError> {
        let (state_id, covered) = (self.state_id(), self.read().forwarding.kept.covered());
        kept_commands::read(&*self.store, state_id, covered, from, bytes)
    }

    /// Whether the kept commands include the last one that a checkpoint covers. The limit drops the oldest ones first.
    #[must_use]
    pub fn has_kept_commands(&self) -> bool {
        self.read().forwarding.kept.covered().is_some()
    }

    /// A command from the log; `None` if it has no samples.
    #[must_use]
    pub fn forwarded_command(&self, entry: u64, command: Bytes) -> Option<ForwardedCommand> {
        let unstored = || self.read().forwarding.unstored.of(entry);
        let has_samples = crate::command::has_frames(&command);
        has_samples.then(|| ForwardedCommand { entry, unstored: unstored(), command })
    }

    /// The labels of a series; `None` if it is gone, or is another partition's by now.
    #[must_use]
    pub fn forwarded_labels(&self, tenant: &TenantId, series: &ForwardedSeries) -> Option<Labels> {
        let labels = match series {
            ForwardedSeries::Known(series) => self.labels(*series)?,
            ForwardedSeries::New(labels) => labels.clone(),
        };
        let state = self.read();
        // Both halves of a split have the earlier commands, also after they have forgotten each other's series.
        let region = state.ownership.region.as_ref();
        let is_own = region.is_none_or(|region| region.contains(position_of(tenant, &labels)));
        is_own.then_some(labels)
    }

    /// Whether a split explains why a series with a sample at `timestamp_ms` has no [`Head::forwarded_labels`]. The other
    /// half forwards that sample, so it is not lost.
    #[must_use]
    pub fn is_forwarded_elsewhere(
        &self,
        series: &ForwardedSeries,
        timestamp_ms: TimestampMs,
    ) -> bool {
        let ForwardedSeries::Known(series) = series else { return true };
        let state = self.read();
        if state.has_series(series.0) {
            return state.region_among_foreign().is_some();
        }
        // The position of a forgotten series is unknown, but it cannot have expired before its samples.
        let expired_ms = state.counters.dropped_before_ms.max(state.closed.ever_left().end_ms());
        state.ownership.epoch > 0 && timestamp_ms >= expired_ms
    }

    /// Whose samples there are, or were.
    #[must_use]
    pub fn tenants(&self) -> Vec<TenantId> {
        self.read().index.tenants().to_vec()
    }

    /// As [`model::machine::Machine::keep_commands`].
    pub(crate) fn keep(&self, log: &dyn CommandLog) -> Result<(), StorageError> {
        // Nothing is applied meanwhile, so the state is still the same when it takes the result.
        let (mut kept, range) = {
            let state = self.read();
            let Forwarding { positions, kept, .. } = &state.forwarding;
            if kept.has_nothing_to_do(positions) {
                return Ok(());
            }
            let mut kept = kept.clone();
            kept.make_room(positions.first());
            let range = kept.missing(positions.first(), state.counters.applied);
            (kept, range)
        };
        kept.sweep(&*self.store, self.state_id())?;
        if let Some(range) = range {
            let unstored = |entry| self.read().forwarding.unstored.of(entry);
            kept.add(range, log, &unstored, &*self.store, self.state_id())?;
        }
        let mut state = self.state.write();
        kept.bytes_max = state.forwarding.kept.bytes_max;
        state.forwarding.kept = kept;
        Ok(())
    }
}

impl State {
    /// What the partition's digest has of this; nothing where nobody is forwarded to, as in older versions.
    pub(crate) fn forwarding_digest(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.forwarding.positions.encode(&mut bytes);
        bytes
    }
}
