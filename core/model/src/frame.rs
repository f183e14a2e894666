//! Frames v2 and v3: the samples of one request for one partition, column by column.
//!
//! The gateway encodes a frame once; its bytes travel unchanged through the Raft log into apply.
//! All integers are little endian.
//!
//! ```text
//!  0   version u8 │ mode u8 │ tenant_bytes u16
//!  4   n_series u32        new series in section A
//!  8   n_samples u32       samples in sections B and D
//!  12  n_runs u32          runs in section C
//!  16  series_bytes u32    size of section A
//!  20  metadata_bytes u32  size of section E
//!  24  refs_bytes u32      size of section B
//!      in version 3 only:
//!  28  n_starts u32        runs in section F
//!  32  n_histograms u32    histograms in section G
//!  36  histograms_bytes u32  size of section G
//!  40  exemplars_bytes u32   size of section H
//!      tenant
//!  A   n_series  × { len u32, labels in Labels' encoding }
//!  B   { skip, more } …    varints: refs that follow on one another, see below
//!  C   n_runs    × { timestamp_ms i64, count u32 }   counts add up to n_samples
//!  D   n_samples × value u64        the float's bits
//!  E   { kind u8, family len u16, help len u16, unit len u16, texts } …
//!  F   n_starts  × { start_ms i64, count u32 }       counts add up to n_samples, or there is none
//!  G   { ref u32, len u32, histogram chunk } …       docs/internals/formats/histogram_chunk.md
//!  H   { ref u32, timestamp_ms i64, value u64, len u16, labels in Labels' encoding } …
//! ```
//!
//! A ref is 32 bits: with bit 31 set an index into section A, else a `SeriesRef`. A target's series
//! come in the same order each time, and got their refs in that order, so section B is made of runs:
//! `skip` (zigzag) is how far the run's first ref lies from the one after the last run's (at first, from
//! 0), modulo 2^32, and `more` how many refs follow the first, each the last plus one. Mostly that is
//! some bytes a frame, and 4 a sample when every ref is far from its neighbour.
//!
//! `mode` is 1 when another partition hands over samples that it has stored, and 0 when a sender sent them. Nodes
//! below feature level 3 ignore it. It is 2 for a sender's samples to which no out-of-order window applies, which needs
//! feature level 10. It is 3 if the frame ends with its out-of-order window, an i64 of milliseconds, which needs level 12.
//! It is 4 if the values are deltas. Such a frame never enters a log: the leader replaces it with one of running totals.
//! Its starts are [`DeltaStart`]s.
//!
//! Version 2 is written for frames whose sections F, G and H are empty, as nearly all are. A start of 0 is
//! not known.
//!
//! Integrity is the log entry's business (crc32c); shape is checked here, before any allocation.

mod builder;
mod delta_start;
mod exemplars;
mod histograms;
mod refs;
mod view;

use bytes::Bytes;

use crate::{Failure, FailureKind, SeriesRef};

pub use builder::FrameBuilder;
pub use delta_start::DeltaStart;
pub use exemplars::{ExemplarRecord, exemplars_of, with_exemplars};
pub use histograms::HistogramRun;
pub use refs::Refs;
pub use view::FrameView;

/// Bytes before the tenant, or before what version 3 adds.
const HEADER_BYTES: usize = 28;
/// Bytes that version 3 adds to the header.
const HEADER_3_BYTES: usize = 16;
/// The version of a frame of floats without start timestamps and exemplars.
const FLOATS: u8 = 2;
/// The newest version.
const VERSION: u8 = 3;
/// Bytes of one run in sections C and F.
const RUN_BYTES: usize = 12;

/// The mode of a frame that another partition hands over.
const MOVED: u8 = 1;
/// The mode of a frame whose samples may be any time behind the newest one of their series.
const UNORDERED: u8 = 2;
/// The mode of a frame that ends with its out-of-order window.
const OWN_WINDOW: u8 = 3;
/// The mode of a frame of deltas.
const DELTAS: u8 = 4;

/// How much older than the newest sample of its series a sample may be, unless its frame says otherwise.
pub const OUT_OF_ORDER_WINDOW_MS: i64 = 2 * 3_600_000;

/// A copy of a sender's frame to whose samples no out-of-order window applies. Needs feature level 10.
#[must_use]
pub fn into_unordered(frame: &[u8]) -> Bytes {
    let mut frame = frame.to_vec();
    if let Some(mode @ 0) = frame.get_mut(1) {
        *mode = UNORDERED;
    }
    frame.into()
}

/// A copy of a sender's frame with another out-of-order window than [`OUT_OF_ORDER_WINDOW_MS`]. Needs feature level 12.
#[must_use]
pub fn with_out_of_order_window(frame: &[u8], window_ms: i64) -> Bytes {
    let mut frame = frame.to_vec();
    if let Some(mode @ 0) = frame.get_mut(1) {
        *mode = OWN_WINDOW;
        frame.extend(window_ms.to_le_bytes());
    }
    frame.into()
}

/// [`FrameView::is_deltas`] without parsing the frame.
#[must_use]
#[inline]
pub fn has_deltas(frame: &[u8]) -> bool {
    frame.get(1) == Some(&DELTAS)
}

/// The response to a frame of deltas while some node may be too old for it.
#[must_use]
pub fn deltas_unsupported() -> Failure {
    let text = "delta temporality needs feature level 13, but some node is older or has not reported its level; upgrade or \
                start it (see `varve cluster nodes`), or export with cumulative temporality";
    Failure::new(FailureKind::Unavailable, "err-varve-deltas-unsupported", text.to_owned())
}

/// Which series a sample of a frame belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameRef {
    /// One that the partition knows.
    Known(SeriesRef),
    /// The n-th new series of this frame.
    New(u32),
}

/// Why bytes are not a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// Written by a newer version.
    #[error("frame version {0} is not supported, this build reads versions 2 to {VERSION}")]
    Version(u8),
    /// Sections do not add up to the bytes at hand.
    #[error("frame of {bytes} bytes is malformed: {what}")]
    Malformed {
        /// Bytes at hand.
        bytes: usize,
        /// What does not fit.
        what: &'static str,
    },
}

/// One metadata record of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataRecord<'a> {
    /// Remote write's `MetricMetadata.MetricType` number.
    pub kind: u8,
    /// The family.
    pub family: &'a str,
    /// The help text.
    pub help: &'a str,
    /// The unit.
    pub unit: &'a str,
}

impl FrameRef {
    /// The ref as it stands in section B.
    #[must_use]
    pub const fn encode(self) -> u32 {
        match self {
            Self::Known(SeriesRef(known)) => known,
            Self::New(index) => index | SeriesRef::LIMIT,
        }
    }

    /// Reads section B's form.
    #[must_use]
    pub const fn decode(raw: u32) -> Self {
        if raw & SeriesRef::LIMIT == 0 {
            Self::Known(SeriesRef(raw))
        } else {
            Self::New(raw & !SeriesRef::LIMIT)
        }
    }
}

/// Checks that a ref of a new series points into section A.
fn check_ref(raw: u32, new_series: u32) -> Result<(), &'static str> {
    match FrameRef::decode(raw) {
        FrameRef::New(index) if index >= new_series => Err("a ref points past section A"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
