//! The limits of one query, and what it uses of them: memory of DataFusion's pool, samples, and time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryReservation;
use model::matcher::large_regex_bytes;
use model::{Failure, FailureKind, Matcher, TenantId, TimestampMs};
use parking_lot::Mutex;
use promql::account::Account;
use promql::annotation::{Annotation, AnnotationSet, Level};
use promql::ast::Expr;
use promql::observe::QueryObserver;
use promql::op::{OpError, OperatorRuntime, RemainingLimits};
use tokio::sync::OnceCell;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::admission::AdmissionPermit;
use super::cache_use::CacheUse;
use super::pool::{QueryMemory, QueryPool};
use super::recorder::QueryRecorder;

/// What each query may use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PerQueryLimits {
    /// Bytes.
    pub(crate) memory_bytes_max: usize,
    /// Samples in memory.
    pub(crate) samples_max: usize,
}

/// Charges one query for what it uses, and ends it at its limits. All memory is given back when the last clone of the
/// `Arc` around it is dropped, be that by the query's future, a partition's worker, or the body that is being sent. The
/// admission permit is given back earlier, as soon as there is an answer.
#[derive(Debug)]
pub(crate) struct QueryLimiter {
    memory: QueryMemory,
    limits: PerQueryLimits,
    samples: AtomicUsize,
    samples_peak: AtomicUsize,
    annotations: AnnotationSet,
    /// What the annotations say about downsampled data.
    approximate_until_ms: Mutex<Option<TimestampMs>>,
    deadline: Instant,
    stop: CancellationToken,
    recorder: Option<QueryRecorder>,
    /// How much the cache had; `None` when the query does without the cache.
    cache_use: Option<CacheUse>,
    /// `None` as soon as there is an answer.
    permit: Mutex<Option<AdmissionPermit>>,
    /// The result of waiting for one of the archive's slots, which all fragments share.
    archive_entry: OnceCell<Result<(), Failure>>,
    needs_archive: AtomicBool,
}

/// A finished answer, which stays charged until it is dropped.
#[derive(Debug)]
struct ChargedAnswer {
    answer: Vec<u8>,
    _memory: MemoryReservation,
}

impl QueryLimiter {
    /// The limiter of a query of `tenants` that was admitted; its memory is taken from `pool`.
    pub(crate) fn new(
        pool: &QueryPool,
        tenants: &[TenantId],
        limits: PerQueryLimits,
        deadline: Instant,
        permit: AdmissionPermit,
    ) -> Self {
        Self {
            memory: pool.register(tenants),
            limits,
            samples: AtomicUsize::new(0),
            samples_peak: AtomicUsize::new(0),
            annotations: AnnotationSet::default(),
            approximate_until_ms: Mutex::new(None),
            deadline,
            stop: CancellationToken::new(),
            recorder: None,
            cache_use: None,
            permit: Mutex::new(Some(permit)),
            archive_entry: OnceCell::new(),
            needs_archive: AtomicBool::new(false),
        }
    }

    /// The same with a record for statistics and trace, and with the use of the cache, if they are wanted.
    pub(crate) fn with(self, recorder: Option<QueryRecorder>, cache_use: Option<CacheUse>) -> Self {
        Self { recorder, cache_use, ..self }
    }

    /// Waits until the query may read the archive.
    ///
    /// # Errors
    /// When too many queries wait already, or the deadline passes.
    pub(crate) async fn enter_archive(&self) -> Result<(), Failure> {
        self.needs_archive.store(true, Ordering::Relaxed);
        let enter = || async {
            let Some(permit) = self.permit.lock().take() else { return Ok(()) };
            let permit = permit.for_archive(self.deadline).await?;
            *self.permit.lock() = Some(permit);
            Ok(())
        };
        self.archive_entry.get_or_init(enter).await.clone()
    }

    /// Whether the query has entered the archive, or waits to do so.
    pub(crate) fn needs_archive(&self) -> bool {
        self.needs_archive.load(Ordering::Relaxed)
    }

    /// Admits the next query. What this one has in memory stays charged.
    pub(crate) fn release_permit(&self) {
        drop(self.permit.lock().take());
    }

    /// The warnings and infos so far.
    pub(crate) fn take_annotations(&self) -> Vec<Annotation> {
        self.annotations.take()
    }

    /// The texts of the warnings so far, for a result that is no PromQL value. Infos are dropped.
    pub(crate) fn take_warnings(&self) -> Vec<String> {
        let warnings = self.take_annotations().into_iter().filter(|it| it.level == Level::Warning);
        warnings.map(|warning| warning.text).collect()
    }

    /// Adds a warning about the whole result.
    pub(crate) fn warn(&self, text: impl Into<String>) {
        self.annotate(Annotation::new(Level::Warning, text));
    }

    /// The warnings and infos for the result of `expr`.
    pub(crate) fn take_annotations_for(&self, expr: &Expr) -> Vec<Annotation> {
        self.annotations.take_for(expr)
    }

    /// Cancelled, it stops the query on whatever thread it runs.
    pub(crate) const fn stop(&self) -> &CancellationToken {
        &self.stop
    }

    /// The record for statistics and trace, if one is wanted.
    pub(crate) const fn recorder(&self) -> Option<&QueryRecorder> {
        self.recorder.as_ref()
    }

    /// How much the cache had, if the query uses it.
    pub(crate) const fn cache_use(&self) -> Option<&CacheUse> {
        self.cache_use.as_ref()
    }

    /// By this, partitions in the same process charge the query, too.
    pub(crate) fn account(self: &Arc<Self>) -> Account {
        let query: Arc<dyn OperatorRuntime> = Arc::<Self>::clone(self);
        Account::of(query)
    }

    /// Splits off memory that the caller has reserved, and that has to outlive the query: it is given back when the
    /// result is dropped.
    pub(crate) fn split_off(&self, bytes: usize) -> MemoryReservation {
        self.memory.reservation.split(bytes)
    }

    /// Charges for the large compiled expressions among `matchers`.
    ///
    /// # Errors
    /// When the query has no memory left for them.
    pub(crate) fn reserve_regexes<'a>(
        &self,
        matchers: impl IntoIterator<Item = &'a Matcher>,
    ) -> Result<(), OpError> {
        match large_regex_bytes(matchers) {
            0 => Ok(()),
            bytes => self.reserve(bytes),
        }
    }

    /// Charges for a finished answer until its last byte is sent.
    ///
    /// # Errors
    /// When the query has no memory left for it.
    pub(crate) fn charge_answer(&self, answer: Vec<u8>) -> Result<Bytes, OpError> {
        self.reserve(answer.len())?;
        let _memory = self.split_off(answer.len());
        Ok(Bytes::from_owner(ChargedAnswer { answer, _memory }))
    }

    /// The query's memory in the pool.
    pub(crate) const fn memory(&self) -> &QueryMemory {
        &self.memory
    }

    /// The most samples that were in memory at any time.
    pub(crate) fn samples_peak(&self) -> usize {
        self.samples_peak.load(Ordering::Relaxed)
    }
}

impl OperatorRuntime for QueryLimiter {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        let max = self.limits.memory_bytes_max;
        let needed = self.memory.reservation.size().saturating_add(bytes);
        if needed > max {
            return Err(too_much_memory(needed, max));
        }
        self.memory.grow(bytes)?;
        // Other threads of the query may have reserved at the same moment.
        let needed = self.memory.reservation.size();
        if needed <= max {
            return Ok(());
        }
        self.release(bytes);
        Err(too_much_memory(needed, max))
    }

    fn release(&self, bytes: usize) {
        let released = self.memory.reservation.try_shrink(bytes);
        debug_assert!(released.is_ok(), "more was released than reserved");
    }

    fn check(&self) -> Result<(), OpError> {
        if self.stop.is_cancelled() {
            return Err(canceled());
        }
        if Instant::now() < self.deadline {
            return Ok(());
        }
        Err(timed_out("expression evaluation"))
    }

    /// Only ingesters limit the samples that are read.
    fn count_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn hold_samples(&self, samples: usize) -> Result<(), OpError> {
        let held = self.samples.fetch_add(samples, Ordering::Relaxed).saturating_add(samples);
        if held > self.limits.samples_max {
            self.release_samples(samples);
            return Err(too_many_samples(held, self.limits.samples_max));
        }
        self.samples_peak.fetch_max(held, Ordering::Relaxed);
        Ok(())
    }

    fn release_samples(&self, samples: usize) {
        self.samples.fetch_sub(samples, Ordering::Relaxed);
    }

    fn annotate(&self, annotation: Annotation) {
        if let Some(downsampling) = annotation.downsampling {
            let mut until_ms = self.approximate_until_ms.lock();
            *until_ms = (*until_ms).max(Some(downsampling.until.end_ms()));
        }
        self.annotations.add(annotation);
    }

    fn approximate_until_ms(&self) -> Option<TimestampMs> {
        *self.approximate_until_ms.lock()
    }

    fn observer(&self) -> Option<&dyn QueryObserver> {
        self.recorder.as_ref().map(|recorder| recorder as &dyn QueryObserver)
    }

    fn remaining(&self) -> Option<RemainingLimits> {
        let time = self.deadline.saturating_duration_since(Instant::now());
        Some(RemainingLimits { time, memory_bytes_max: self.limits.memory_bytes_max })
    }
}

impl AsRef<[u8]> for ChargedAnswer {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

fn too_much_memory(needed: usize, max: usize) -> OpError {
    OpError::new(
        FailureKind::Execution,
        "err-varve-query-memory",
        format!(
            "query needs at least {needed} bytes of memory, more than {max} (--query.memory-bytes-max, or \
             max_estimated_memory_consumption_per_query in --limits.file); select fewer series, aggregate them, or \
             take a shorter range or a longer step"
        ),
    )
}

/// Begins with Prometheus' text, which clients match.
fn too_many_samples(needed: usize, max: usize) -> OpError {
    OpError::new(
        FailureKind::Execution,
        "err-varve-query-samples",
        format!(
            "query processing would load too many samples into memory in query execution: {needed}, \
             more than {max} (--query.max-samples, or max_samples_per_query in --limits.file); select fewer series, \
             aggregate them, or take a shorter range or a longer step"
        ),
    )
}

/// Nobody reads it: the client has gone.
pub(crate) fn canceled() -> OpError {
    OpError::new(
        FailureKind::Canceled,
        "err-varve-query-canceled",
        "query was canceled in expression evaluation",
    )
}

/// Prometheus' text for a query that takes too long.
pub(crate) fn timed_out(during: &str) -> OpError {
    OpError::new(
        FailureKind::Timeout,
        "err-varve-query-timeout",
        format!("query timed out in {during}"),
    )
}
