//! Queries that wait for a slow or failing bucket, whose requests are retried for longer than many timeouts.

use std::time::Duration;

use ::archive::store::{self, ArchiveStore};
use model::{Failure, FailureKind};

use super::QueryEngine;
use crate::query::admission::Admission;
use crate::query::limiter::QueryLimiter;

/// Between two checks whether a query has to give up its slot.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl QueryEngine {
    /// Adds the bucket to the timeout of a query that needed it.
    pub(super) fn explain_timeout(&self, mut failure: Failure, limiter: &QueryLimiter) -> Failure {
        if failure.kind == FailureKind::Timeout
            && let Some(bucket) = self.bucket_of(limiter)
        {
            let cause = bucket.last_failure().map(|it| format!(", which is failing: {it}"));
            let cause = cause.unwrap_or_default();
            failure.message =
                format!("{}; it needed the archive {bucket}{cause}", failure.message).into();
        }
        failure
    }

    /// Returns once the query's bucket keeps failing while others wait for one of `slots`.
    ///
    /// An SQL query takes its slot before it knows what it reads, so it cannot wait for the archive without one.
    pub(super) async fn await_eviction(
        &self,
        slots: &Admission,
        limiter: &QueryLimiter,
    ) -> Failure {
        let mut was_failing = false;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let Some(bucket) = self.bucket_of(limiter) else { continue };
            match bucket.last_failure() {
                Some(said) if was_failing && slots.has_waiters() => {
                    return store::Error::Away { archive: bucket.to_string(), said }.into();
                }
                failure => was_failing = failure.is_some(),
            }
        }
    }

    fn bucket_of(&self, limiter: &QueryLimiter) -> Option<ArchiveStore> {
        self.shared.cache.origin().bucket().filter(|_| limiter.needs_archive())
    }
}
