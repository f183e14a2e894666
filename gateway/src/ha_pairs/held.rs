//! Requests that were acknowledged and not stored, because another replica is elected.

use std::sync::Arc;

use bytes::Bytes;
use model::TimestampMs;
use tokio::time::Instant;

use crate::remote_write::Version;

/// How much older than its newest sample the first sample of a request may be: Prometheus collects samples for 5 s.
const REQUEST_MS_MAX: i64 = 10_000;
/// What a request takes beside its body.
const OVERHEAD_BYTES: usize = 128;

/// A request as it came.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeldRequest {
    /// Who sent it.
    pub(crate) replica: Arc<str>,
    pub(crate) version: Version,
    /// Its body, compressed.
    pub(crate) body: Bytes,
    /// When its first sample was taken, as far as that is known.
    pub(crate) timestamp_ms: Option<TimestampMs>,
    pub(crate) came_at: Instant,
}

impl HeldRequest {
    /// Whether the elected replica has brought all of its times.
    pub(super) fn is_covered(&self, newest_ms: Option<TimestampMs>) -> bool {
        let (Some(timestamp_ms), Some(newest_ms)) = (self.timestamp_ms, newest_ms) else {
            return false;
        };
        timestamp_ms < newest_ms.saturating_sub(REQUEST_MS_MAX)
    }

    pub(super) const fn bytes(&self) -> usize {
        self.body.len() + OVERHEAD_BYTES
    }
}
