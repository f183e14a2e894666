//! Messages of remote write as bytes: what `proto` calls `remote_write` and `remote_write_v2`, written without building
//! them first.
//!
//! Each sample is a series of its own, as Prometheus sends it.

mod histogram;
mod v1;
mod v2;
mod writer;

use model::Labels;
use model::forwarded::ForwardedSample;
use model::metadata::FAMILY_KINDS;

pub(crate) use self::v1::{encode as encode_v1, encode_families};
use crate::families::FamilyMap;
use crate::series::SentSeries;
use crate::settings::MessageVersion;

/// A sample as it is sent.
pub(crate) type SentSample = ForwardedSample<SentSeries>;

/// The request with `samples`, before it is compressed. Of what `families` knows, only 2.0 has a use.
pub(crate) fn encode<'a, S: AsRef<Labels> + 'a>(
    version: MessageVersion,
    samples: impl Iterator<Item = &'a ForwardedSample<S>>,
    families: &'a FamilyMap,
) -> Vec<u8> {
    match version {
        MessageVersion::V1 => v1::encode(samples),
        MessageVersion::V2 => v2::encode(samples, families),
    }
}

/// The number of a kind, in both versions.
fn kind_number(kind: &str) -> u64 {
    FAMILY_KINDS.iter().position(|known| *known == kind).unwrap_or_default() as u64
}

#[cfg(test)]
mod tests;
