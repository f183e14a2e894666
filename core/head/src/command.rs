//! Commands of a partition: the payload of its log entries.
//!
//! ```text
//!  version u8 = 1 │ kind u8
//!  kind 1, frames           n_frames u16 │ { len u32 │ frame } …
//!  kind 2, retention        before_ms i64
//!  kind 3, limits           exemplars of one tenant u32
//!  kind 6, digest           rule u8
//!  kind 10, begin split     new partition u32 │ its replicas │ the region that leaves
//!  kind 11, end split       split's entry u64 │ epoch u64 │ the region that stays
//!  kind 12, forget foreign  series u32
//!  kind 13, release         copied after u64 │ { series u32 │ newest ms i64 │ late hash u64 } …
//!  kind 14, close           before_ms i64
//!  kind 15, receipt         see `core/model/src/closed_days/codec.rs`
//!  kind 16, keep window     start_ms i64 │ { series u32 } …
//!  kind 17, write records   see `core/model/src/records/codec.rs`
//!  kind 18, forwarded       { remote storage u64 │ entry u64 } …
//!  kind 19, seal pages      { page u32 } …
//!  kind 20, readmit         from_ms i64
//!  kind 22, reuse refs      step u8 │ its fields, see `ref_reuse.rs`
//!  kind 23, frames          partition u32 │ n_frames u16 │ { generation u64 │ len u32 │ frame } …
//!  kind 24, receipt         reach_ms i64 │ as kind 15
//!  kind 25, deletes         see `core/model/src/deletes/codec.rs`
//!  kind 26, purge           no fields
//!  kind 27, forget archive  no fields
//! ```
//!
//! Integers are little endian. A frame's own bytes are described in [`model::frame`].

use model::closed_days::Receipt;
use model::codec::FieldReader;
use model::deletes::DeleteList;
use model::frame::{FrameError, FrameView};
use model::records::RecordWrite;
use model::{PartitionId, SeriesRef, TimestampMs};

use crate::digest;
use crate::forwarding::ForwardPositions;
use crate::misplaced::Release;
use crate::ref_reuse::{Generation, ReuseStep};
use crate::split::{Split, SplitEnd};

/// Commands with frames that a leader may have uncommitted: one that is being synced, and one that is being written
/// meanwhile. Replicas of all versions infer from it what was committed, so it must not be raised without a feature level.
pub const FRAME_COMMANDS_IN_FLIGHT_MAX: usize = 2;

/// The version that this code writes.
const VERSION: u8 = 1;
const FRAMES: u8 = 1;
const RETENTION: u8 = 2;
const LIMITS: u8 = 3;
const DIGEST: u8 = 6;
const BEGIN_SPLIT: u8 = 10;
const END_SPLIT: u8 = 11;
const FORGET_FOREIGN: u8 = 12;
const RELEASE: u8 = 13;
const CLOSE: u8 = 14;
const RECEIPT: u8 = 15;
const KEEP_WINDOW: u8 = 16;
const WRITE_RECORDS: u8 = 17;
const FORWARDED: u8 = 18;
const SEAL_PAGES: u8 = 19;
const READMIT: u8 = 20;
const REUSE_REFS: u8 = 22;
const FRAMES_OF_GENERATIONS: u8 = 23;
const RECEIPT_WITH_REACH: u8 = 24;
const DELETES: u8 = 25;
const PURGE: u8 = 26;
const FORGET_ARCHIVE: u8 = 27;

/// A command that has been read.
#[derive(Debug, Clone)]
pub(crate) enum Command<'a> {
    /// Append the samples of these frames, in this order. Each may name the generation that its refs are of.
    Frames(Vec<(FrameView<'a>, Option<Generation>)>),
    /// A step towards reusing the refs of empty pages.
    ReuseRefs(ReuseStep),
    /// Drop the windows that end at `before_ms` or earlier, and series that have nothing else.
    Retention {
        /// Milliseconds since the Unix epoch.
        before_ms: TimestampMs,
    },
    /// From here on this holds; what apply decides must not depend on a replica's own settings.
    Limits {
        /// The most exemplars of one tenant.
        exemplars_max: u32,
    },
    /// Each replica takes a digest of its state, if it knows the rule. Changes nothing.
    Digest,
    /// From here on a region is for another partition, whose replicas begin with this very state.
    BeginSplit(Split),
    /// The partition has this region, and nobody sees the series of others any more.
    EndSplit(SplitEnd),
    /// Forget series that nobody sees.
    ForgetForeign {
        /// How many to look at.
        series: u32,
    },
    /// Forget series that have been copied to their own partition, unless they have changed since.
    Release(Release),
    /// What is older than `before_ms` and came by this entry is one set from here on.
    Close {
        /// The end of a window.
        before_ms: TimestampMs,
    },
    /// The archive has some of the closed samples, and what of that is old enough leaves.
    Receipt(Receipt),
    /// A window does not leave.
    KeepWindow {
        /// Where it begins.
        start_ms: TimestampMs,
        /// Something of these cannot be read there.
        series: Vec<SeriesRef>,
    },
    /// Change records that are kept beside samples.
    WriteRecords(RecordWrite),
    /// How far the partition's samples are forwarded. It concerns no other storages from here on.
    Forwarded(ForwardPositions),
    /// Seal all that the series of these pages hold.
    SealPages(Vec<u32>),
    /// Replace the list of deletes, unless this one is older.
    Deletes(DeleteList),
    /// Remove the deleted samples of the next few series.
    Purge,
    /// Forget the receipts of an archive that has no samples.
    ForgetArchive,
    /// Accept samples again for windows that retention has dropped.
    Readmit {
        /// An instant in the first of these windows.
        from_ms: TimestampMs,
    },
}

/// Why a payload is not a command.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommandError {
    /// Written by a newer version.
    #[error("command version {0} is not supported, this build reads version {VERSION}")]
    Version(u8),
    /// Written by a newer version.
    #[error("command kind {0} is not known to this build")]
    Kind(u8),
    /// The parts do not add up.
    #[error("command of {bytes} bytes is malformed")]
    Malformed {
        /// Bytes at hand.
        bytes: usize,
    },
    /// One of the frames is not a frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
}

/// Appends a command that carries `frames` to `out`; at most 65,535 of them.
pub fn encode_frames<'a>(frames: impl ExactSizeIterator<Item = &'a [u8]>, out: &mut Vec<u8>) {
    let count = u16::try_from(frames.len()).unwrap_or(u16::MAX);
    out.extend_from_slice(&[VERSION, FRAMES]);
    out.extend_from_slice(&count.to_le_bytes());
    frames.take(usize::from(count)).for_each(|frame| put_frame(frame, out));
}

/// As [`encode_frames`], each frame with the generation of `partition` that its refs are of. Needs feature level 10.
pub fn encode_frames_of_generations<'a>(
    partition: PartitionId,
    frames: impl ExactSizeIterator<Item = (u64, &'a [u8])>,
    out: &mut Vec<u8>,
) {
    let count = u16::try_from(frames.len()).unwrap_or(u16::MAX);
    out.extend_from_slice(&[VERSION, FRAMES_OF_GENERATIONS]);
    out.extend_from_slice(&partition.0.to_le_bytes());
    out.extend_from_slice(&count.to_le_bytes());
    for (generation, frame) in frames.take(usize::from(count)) {
        out.extend_from_slice(&generation.to_le_bytes());
        put_frame(frame, out);
    }
}

fn put_frame(frame: &[u8], out: &mut Vec<u8>) {
    let len = u32::try_from(frame.len()).unwrap_or(u32::MAX);
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(frame);
}

/// The command that takes a step towards reusing refs. Needs feature level 10.
#[must_use]
pub fn encode_reuse_step(step: ReuseStep) -> Vec<u8> {
    let mut out = vec![VERSION, REUSE_REFS];
    step.encode(&mut out);
    out
}

/// The command that drops what lies before `before_ms`.
#[must_use]
pub fn encode_retention(before_ms: TimestampMs) -> Vec<u8> {
    let mut out = vec![VERSION, RETENTION];
    out.extend_from_slice(&before_ms.to_le_bytes());
    out
}

/// The command that sets how many exemplars a tenant may have.
#[must_use]
pub fn encode_limits(exemplars_max: u32) -> Vec<u8> {
    let mut out = vec![VERSION, LIMITS];
    out.extend_from_slice(&exemplars_max.to_le_bytes());
    out
}

/// The command that has each replica take a digest of its state.
#[must_use]
pub fn encode_digest() -> Vec<u8> {
    vec![VERSION, DIGEST, digest::RULE]
}

/// Whether a payload asks for a digest by this build's rule. Does not read it otherwise.
pub(crate) fn asks_for_digest(payload: &[u8]) -> bool {
    *payload == [VERSION, DIGEST, digest::RULE]
}

/// Whether a payload carries frames. Does not read it otherwise.
pub(crate) fn has_frames(payload: &[u8]) -> bool {
    matches!(payload, [VERSION, FRAMES | FRAMES_OF_GENERATIONS, ..])
}

/// Whether a payload has the head look at many series at once.
pub(crate) fn is_long(payload: &[u8]) -> bool {
    let [VERSION, kind, ..] = *payload else { return false };
    asks_for_digest(payload)
        || matches!(
            kind,
            RETENTION
                | FORGET_FOREIGN
                | RELEASE
                | CLOSE
                | RECEIPT
                | RECEIPT_WITH_REACH
                | SEAL_PAGES
                | REUSE_REFS
                | DELETES
                | PURGE
        )
}

/// The command after which a part of the region is for another partition.
#[must_use]
pub fn encode_split(split: &Split) -> Vec<u8> {
    let mut out = vec![VERSION, BEGIN_SPLIT];
    split.encode(&mut out);
    out
}

/// The command that leaves the partition with the region of `end`.
#[must_use]
pub fn encode_split_end(end: &SplitEnd) -> Vec<u8> {
    let mut out = vec![VERSION, END_SPLIT];
    end.encode(&mut out);
    out
}

/// The command that looks at `series` and forgets those that nobody sees.
#[must_use]
pub fn encode_forget_foreign(series: u32) -> Vec<u8> {
    let mut out = vec![VERSION, FORGET_FOREIGN];
    out.extend_from_slice(&series.to_le_bytes());
    out
}

/// The command that lets series go which another partition has.
#[must_use]
pub fn encode_release(release: &Release) -> Vec<u8> {
    let mut out = vec![VERSION, RELEASE];
    release.encode(&mut out);
    out
}

/// The command that closes all windows that end at `before_ms` or earlier. Needs feature level 4.
#[must_use]
pub fn encode_close(before_ms: TimestampMs) -> Vec<u8> {
    let mut out = vec![VERSION, CLOSE];
    out.extend_from_slice(&before_ms.to_le_bytes());
    out
}

/// The command that tells what the archive has. Needs feature level 4, or 12 with a reach.
#[must_use]
pub fn encode_receipt(receipt: &Receipt) -> Vec<u8> {
    let mut out = match receipt.reach_ms {
        TimestampMs::MIN => vec![VERSION, RECEIPT],
        reach_ms => {
            [VERSION, RECEIPT_WITH_REACH].into_iter().chain(reach_ms.to_le_bytes()).collect()
        }
    };
    receipt.encode(&mut out);
    out
}

/// The command after which nothing leaves of the window that begins at `start_ms`, because something of these series
/// cannot be read there. Needs feature level 4.
#[must_use]
pub fn encode_keep_window(start_ms: TimestampMs, series: &[SeriesRef]) -> Vec<u8> {
    let mut out = vec![VERSION, KEEP_WINDOW];
    out.extend_from_slice(&start_ms.to_le_bytes());
    series.iter().for_each(|series| out.extend_from_slice(&series.0.to_le_bytes()));
    out
}

/// The command that changes records. Needs feature level 6, and belongs in the log of one partition alone.
#[must_use]
pub fn encode_record_write(write: &RecordWrite) -> Vec<u8> {
    let mut out = vec![VERSION, WRITE_RECORDS];
    write.encode(&mut out);
    out
}

/// The command that tells how far the partition's samples are forwarded. Needs feature level 7.
#[must_use]
pub fn encode_forwarded(positions: &ForwardPositions) -> Vec<u8> {
    let mut out = vec![VERSION, FORWARDED];
    positions.encode(&mut out);
    out
}

/// The command that seals all that the series of these pages hold. Needs feature level 9.
#[must_use]
pub fn encode_seal_pages(pages: &[u32]) -> Vec<u8> {
    let mut out = vec![VERSION, SEAL_PAGES];
    pages.iter().for_each(|page| out.extend_from_slice(&page.to_le_bytes()));
    out
}

/// The command after which samples from `from_ms` on are accepted again. Needs feature level 10.
#[must_use]
pub fn encode_readmit(from_ms: TimestampMs) -> Vec<u8> {
    let mut out = vec![VERSION, READMIT];
    out.extend_from_slice(&from_ms.to_le_bytes());
    out
}

/// The command that gives the partition a newer list of deletes. Needs feature level 14.
#[must_use]
pub fn encode_deletes(list: &DeleteList) -> Vec<u8> {
    [vec![VERSION, DELETES], list.encode()].concat()
}

/// The command that takes the next step of a purge. Needs feature level 14.
#[must_use]
pub fn encode_purge() -> Vec<u8> {
    vec![VERSION, PURGE]
}

/// The command that forgets the receipts of an archive without samples. Needs feature level 16.
#[must_use]
pub fn encode_forget_archive() -> Vec<u8> {
    vec![VERSION, FORGET_ARCHIVE]
}

/// Whether a payload is a step of a purge.
pub(crate) fn is_purge(payload: &[u8]) -> bool {
    *payload == [VERSION, PURGE]
}

impl<'a> Command<'a> {
    /// Reads a payload.
    pub(crate) fn decode(payload: &'a [u8]) -> Result<Self, CommandError> {
        let malformed = || CommandError::Malformed { bytes: payload.len() };
        match payload {
            [VERSION, FRAMES, rest @ ..] => {
                Self::decode_frames(None, rest).ok_or_else(malformed)?
            }
            [VERSION, FRAMES_OF_GENERATIONS, rest @ ..] => {
                let (partition, rest) = rest.split_first_chunk().ok_or_else(malformed)?;
                let partition = PartitionId(u32::from_le_bytes(*partition));
                Self::decode_frames(Some(partition), rest).ok_or_else(malformed)?
            }
            [VERSION, REUSE_REFS, fields @ ..] => {
                ReuseStep::decode(fields).map(Self::ReuseRefs).ok_or_else(malformed)
            }
            [VERSION, RETENTION, before_ms @ ..] => {
                let before_ms = before_ms.try_into().map_err(|_| malformed())?;
                Ok(Self::Retention { before_ms: i64::from_le_bytes(before_ms) })
            }
            [VERSION, LIMITS, exemplars_max @ ..] => {
                let exemplars_max = exemplars_max.try_into().map_err(|_| malformed())?;
                Ok(Self::Limits { exemplars_max: u32::from_le_bytes(exemplars_max) })
            }
            [VERSION, DIGEST, _] => Ok(Self::Digest),
            [VERSION, BEGIN_SPLIT, fields @ ..] => {
                let split = Split::decode(&mut FieldReader(fields)).map_err(|_| malformed())?;
                Ok(Self::BeginSplit(split))
            }
            [VERSION, END_SPLIT, fields @ ..] => {
                let end = SplitEnd::decode(&mut FieldReader(fields)).map_err(|_| malformed())?;
                Ok(Self::EndSplit(end))
            }
            [VERSION, FORGET_FOREIGN, series @ ..] => {
                let series = series.try_into().map_err(|_| malformed())?;
                Ok(Self::ForgetForeign { series: u32::from_le_bytes(series) })
            }
            [VERSION, RELEASE, fields @ ..] => {
                Release::decode(fields).map(Self::Release).ok_or_else(malformed)
            }
            [VERSION, CLOSE, before_ms @ ..] => {
                let before_ms = before_ms.try_into().map_err(|_| malformed())?;
                Ok(Self::Close { before_ms: i64::from_le_bytes(before_ms) })
            }
            [VERSION, RECEIPT, fields @ ..] => {
                let receipt = Receipt::decode(&mut FieldReader(fields)).map_err(|_| malformed())?;
                Ok(Self::Receipt(receipt))
            }
            [VERSION, KEEP_WINDOW, fields @ ..] => {
                let (start_ms, series) = fields.split_first_chunk().ok_or_else(malformed)?;
                let (series, []) = series.as_chunks::<4>() else { return Err(malformed()) };
                let series = series.iter().map(|series| SeriesRef(u32::from_le_bytes(*series)));
                let start_ms = i64::from_le_bytes(*start_ms);
                Ok(Self::KeepWindow { start_ms, series: series.collect() })
            }
            _ => Self::decode_rest(payload),
        }
    }

    /// Reads a payload of the remaining kinds.
    fn decode_rest(payload: &[u8]) -> Result<Self, CommandError> {
        let malformed = || CommandError::Malformed { bytes: payload.len() };
        match payload {
            [VERSION, WRITE_RECORDS, fields @ ..] => {
                let write = RecordWrite::decode(&mut FieldReader(fields));
                Ok(Self::WriteRecords(write.map_err(|_| malformed())?))
            }
            [VERSION, RECEIPT_WITH_REACH, fields @ ..] => {
                let (reach_ms, fields) = fields.split_first_chunk().ok_or_else(malformed)?;
                let receipt = Receipt::decode(&mut FieldReader(fields)).map_err(|_| malformed())?;
                Ok(Self::Receipt(Receipt { reach_ms: i64::from_le_bytes(*reach_ms), ..receipt }))
            }
            [VERSION, FORWARDED, fields @ ..] => {
                ForwardPositions::decode(fields).map(Self::Forwarded).ok_or_else(malformed)
            }
            [VERSION, SEAL_PAGES, pages @ ..] => {
                let (pages, []) = pages.as_chunks::<4>() else { return Err(malformed()) };
                Ok(Self::SealPages(pages.iter().copied().map(u32::from_le_bytes).collect()))
            }
            [VERSION, READMIT, from_ms @ ..] => {
                let from_ms = from_ms.try_into().map_err(|_| malformed())?;
                Ok(Self::Readmit { from_ms: i64::from_le_bytes(from_ms) })
            }
            [VERSION, DELETES, list @ ..] => {
                DeleteList::decode(list).map(Self::Deletes).map_err(|_| malformed())
            }
            [VERSION, PURGE] => Ok(Self::Purge),
            [VERSION, FORGET_ARCHIVE] => Ok(Self::ForgetArchive),
            [VERSION] | [] => Err(malformed()),
            [VERSION, kind, ..] => Err(CommandError::Kind(*kind)),
            [version, ..] => Err(CommandError::Version(*version)),
        }
    }

    /// With a `partition`, each frame has one of its generations. `None` when the lengths do not add up.
    fn decode_frames(
        partition: Option<PartitionId>,
        fields: &'a [u8],
    ) -> Option<Result<Self, CommandError>> {
        let mut fields = FieldReader(fields);
        let count = usize::from(fields.u16().ok()?);
        let mut frames = Vec::with_capacity(count.min(fields.left() / 4));
        for _ in 0..count {
            let generation = match partition {
                Some(partition) => Some(Generation { partition, number: fields.u64().ok()? }),
                None => None,
            };
            let len = fields.u32().ok()? as usize;
            let frame = fields.bytes(len).ok()?;
            match FrameView::parse(frame) {
                Ok(view) => frames.push((view, generation)),
                Err(error) => return Some(Err(error.into())),
            }
        }
        fields.is_empty().then_some(Ok(Self::Frames(frames)))
    }
}
