//! Logs failed requests, at a limited rate.
//!
//! Each error ID has its own limit, so that an outage hides no other error. Requests whose ID the client has chosen are
//! limited separately, so that an operator can repeat a request during an outage, and find it on every node.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use model::failure::FailureCause;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::{debug, warn};

use super::RequestId;
use crate::{TokenBucket, grpc};

/// The lines that one limit allows at once.
const BURST_LINES: f64 = 100.0;
/// The rate of further lines.
const LINES_PER_S: f64 = 1.0;
/// The same failure of a request is logged once in this time, although it has many frames, and its caller retries.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The longest error text in a line.
const TEXT_BYTES_MAX: usize = 1_000;
/// Errors by which a node of a healthy cluster sends its caller elsewhere.
const ROUTINE: [FailureCause; 2] = [FailureCause::NoQuerier, FailureCause::StaleRoutes];

/// The log of one server's failed requests. Clones share their limits.
#[derive(Debug, Clone, Default)]
pub struct FailureLog(Arc<Mutex<BTreeMap<LimitKey, Limit>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LimitKey {
    reason: &'static str,
    is_generated: bool,
}

#[derive(Debug)]
struct Limit {
    bucket: TokenBucket,
    /// The lines of the last [`REPEAT_INTERVAL`], oldest first. The bucket bounds their number.
    recent: VecDeque<Line>,
    /// The failures that have exceeded the limit since the last line.
    suppressed: u64,
}

#[derive(Debug)]
struct Line {
    id: RequestId,
    path: String,
    at: Instant,
}

impl FailureLog {
    /// Logs that the gRPC method at `path` has failed for the request `id`, unless `status` is a normal outcome.
    pub fn call_failed(&self, id: RequestId, path: &str, status: &Status) {
        let failure = grpc::failure(status);
        let is_routine = failure.as_ref().is_some_and(|failure| failure.is_any(&ROUTINE));
        let reason = failure.map_or("unknown", |failure| failure.id);
        if !matches!(status.code(), Code::Ok | Code::NotFound) && !is_routine {
            self.write(id, path, reason, status.message());
        }
    }

    pub(super) fn write(&self, id: RequestId, path: &str, reason: &'static str, text: &str) {
        let error = &text[..text.floor_char_boundary(TEXT_BYTES_MAX)];
        let _entered = id.span().entered();
        if let Some(count) = self.admit(id, path, reason, Instant::now()) {
            let suppressed = (count > 0).then_some(count);
            warn!(path, reason, error, suppressed, "request failed");
        } else {
            debug!(path, reason, error, "request failed");
        }
    }

    /// If a line may be written, returns the number of failures that were suppressed before it.
    fn admit(&self, id: RequestId, path: &str, reason: &'static str, now: Instant) -> Option<u64> {
        let mut limits = self.0.lock();
        let key = LimitKey { reason, is_generated: id.is_generated() };
        let limit = limits.entry(key).or_insert_with(|| Limit {
            bucket: TokenBucket::full(now),
            recent: VecDeque::new(),
            suppressed: 0,
        });
        while limit.recent.front().is_some_and(|line| line.at + REPEAT_INTERVAL <= now) {
            limit.recent.pop_front();
        }
        if limit.recent.iter().any(|line| line.id == id && line.path == path) {
            return None;
        }
        if limit.bucket.missing(LINES_PER_S, now) + 1.0 > BURST_LINES {
            limit.suppressed += 1;
            return None;
        }
        limit.bucket.take(1.0, LINES_PER_S, now);
        limit.recent.push_back(Line { id, path: path.to_owned(), at: now });
        Some(std::mem::take(&mut limit.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderMap;

    use super::*;

    const CHOSEN: RequestId = RequestId([1; 16]);

    #[test]
    fn an_outage_hides_neither_other_errors_nor_traced_requests() {
        let log = FailureLog::default();
        let now = Instant::now();
        let fail = |reason, at| log.admit(RequestId::assign(&HeaderMap::new()), "/", reason, at);
        assert_eq!((0..150).filter_map(|_| fail("a", now)).count(), 100);
        assert_eq!(fail("b", now), Some(0));
        assert_eq!(log.admit(CHOSEN, "/", "a", now), Some(0));
        let later = now + Duration::from_secs(1);
        assert_eq!([fail("a", later), fail("a", later)], [Some(50), None]);
    }

    #[test]
    fn retries_of_a_request_are_logged_once() {
        let log = FailureLog::default();
        let now = Instant::now();
        assert_eq!((0..150).filter_map(|_| log.admit(CHOSEN, "/", "a", now)).count(), 1);
        assert_eq!(log.admit(CHOSEN, "/other", "a", now), Some(0));
        assert_eq!(log.admit(CHOSEN, "/", "a", now + REPEAT_INTERVAL), Some(0));
    }
}
