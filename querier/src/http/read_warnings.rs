//! The warnings of a read whose protocol has none. They go into a header and the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use chassis::status::{WARNING, printable};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::query::limiter::QueryLimiter;

const HEADER_BYTES_MAX: usize = 512;
/// A process logs the same warning once in this time.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// When this process has logged each recent warning. Clones share the times.
#[derive(Debug, Clone, Default)]
pub(crate) struct WarningLog(Arc<Mutex<BTreeMap<String, Instant>>>);

/// The distinct warnings of one request. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct ReadWarnings {
    warnings: Arc<Mutex<BTreeSet<String>>>,
    log: WarningLog,
}

impl WarningLog {
    pub(super) fn for_request(&self) -> ReadWarnings {
        ReadWarnings { warnings: Arc::default(), log: self.clone() }
    }

    /// Whether `warning` is to be logged at `now`.
    fn admit(&self, warning: &str, now: Instant) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|_, at| now < *at + LOG_INTERVAL);
        !logged.contains_key(warning) && logged.insert(warning.to_owned(), now).is_none()
    }
}

impl ReadWarnings {
    /// Takes the warnings of a query that has ended. Once a response is streamed, only the log gets them.
    pub(super) fn take_from(&self, limiter: &QueryLimiter) {
        for warning in limiter.take_warnings() {
            if self.log.admit(&warning, Instant::now()) {
                warn!(warning, "responses to remote read or federation may lack samples");
            }
            self.warnings.lock().insert(warning);
        }
    }

    pub(super) fn add_to(&self, mut response: Response) -> Response {
        for warning in self.warnings.lock().iter() {
            response.headers_mut().append(WARNING, printable(warning, HEADER_BYTES_MAX));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_warning_is_logged_once_a_minute() {
        let log = WarningLog::default();
        let start = Instant::now();
        let admitted = [("a", 0), ("a", 59), ("b", 59), ("a", 60), ("b", 60)]
            .map(|(warning, seconds)| log.admit(warning, start + Duration::from_secs(seconds)));
        assert_eq!(admitted, [true, false, true, true, false]);
    }
}
