//! What a series is called: by its identity everywhere, by a small number inside a partition. And how several are
//! asked for.

use xxhash_rust::xxh3::Xxh3Default;

use crate::labels::Labels;
use crate::matcher::Matcher;
use crate::tenant::TenantId;
use crate::time::TimeRange;

/// The identity of a series: xxh3-128 of tenant, `0xFF`, and the encoded labels.
///
/// Part of the on-disk format: it never changes its definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SeriesKey(pub u128);

/// The number of a series inside its partition, assigned in log order. Once the series is gone, a later generation of the
/// partition may reuse it.
///
/// The top bit is free: a frame uses it to point at its own new series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SeriesRef(pub u32);

/// Which series a label question is about.
#[derive(Debug, Clone)]
pub struct SeriesRequest {
    /// Whose series.
    pub tenant: TenantId,
    /// A series counts when it satisfies all matchers of any set; no set means every series.
    pub matcher_sets: Vec<Vec<Matcher>>,
    /// Only series with samples in this range.
    pub range: TimeRange,
    /// The most entries wanted; 0 for no limit.
    pub limit: usize,
}

impl SeriesRef {
    /// One more than the largest ref.
    pub const LIMIT: u32 = 1 << 31;

    /// The ref as an index.
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl SeriesKey {
    /// The key of `labels` for `tenant`.
    #[must_use]
    pub fn new(tenant: &TenantId, labels: &Labels) -> Self {
        Self::of_encoded(tenant, labels.encoded())
    }

    /// The key of labels that are already in [`Labels`]' encoding.
    #[must_use]
    pub fn of_encoded(tenant: &TenantId, encoded_labels: &[u8]) -> Self {
        let mut hash = Xxh3Default::new();
        hash.update(tenant.as_str().as_bytes());
        hash.update(&[0xFF]);
        hash.update(encoded_labels);
        Self(hash.digest128())
    }

    /// The lower half, which a head stores with each series.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "the lower half is wanted")]
    pub const fn fingerprint(self) -> u64 {
        self.0 as u64
    }
}
