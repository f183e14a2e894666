//! What the kernels of one head see of a running fragment: its limits, and where results go.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::{CatalogVersion, ResumePoint};
use model::{FailureKind, PartitionId, TimeRange};
use parking_lot::Mutex;
use promql::annotation::{Annotation, AnnotationSet};
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::run::FragmentSink;
use tokio::time::Instant;

use super::ranges::RangeSizes;
use super::worker_pool::{CoreShare, WorkerPool};
use super::{Job, MessageSender};

/// A query's memory limit, divided by this, is available for results that are computed ahead of their turn.
const AHEAD_MEMORY_RATIO: usize = 8;

/// The limit on results that are computed ahead of their turn, for each core.
const AHEAD_BYTES_PER_CORE: usize = 16 << 20;

/// What kernels need from this place.
#[derive(Debug)]
pub(super) struct JobRt<'a> {
    job: &'a Job,
    sender: &'a MessageSender,
    /// Of one head.
    annotations: AnnotationSet,
    /// What the labels of its series were charged, until whoever gets them is charged for them.
    label_bytes: AtomicUsize,
    /// Whether this thread may wait for the reader.
    may_block: bool,
    /// How long it has waited, for the reader or for other threads.
    waited: Mutex<Duration>,
    /// How long other threads have worked on the head.
    of_other_threads: Mutex<Duration>,
    /// Present while the head's ranges are computed.
    share: Mutex<Option<CoreShare>>,
}

/// Sends one head's results.
#[derive(Debug)]
pub(super) struct JobSink<'a> {
    pub(super) partition: PartitionId,
    pub(super) rt: &'a JobRt<'a>,
    /// This field and the following ones are sent with the roster.
    pub(super) resume_point: Option<ResumePoint>,
    pub(super) complete: TimeRange,
    pub(super) catalog: Option<CatalogVersion>,
}

impl<'a> JobRt<'a> {
    pub(super) fn new(job: &'a Job, sender: &'a MessageSender) -> Self {
        Self {
            job,
            sender,
            annotations: AnnotationSet::default(),
            label_bytes: 0.into(),
            may_block: true,
            waited: Mutex::default(),
            of_other_threads: Mutex::default(),
            share: Mutex::default(),
        }
    }

    /// For the caller's task, which is the reader and so must not wait for it. It computes only small results.
    pub(super) fn in_task(job: &'a Job, sender: &'a MessageSender) -> Self {
        Self { may_block: false, ..Self::new(job, sender) }
    }

    /// A runtime for the same job that collects its annotations separately.
    pub(super) fn with_own_annotations(&self) -> Self {
        Self::new(self.job, self.sender)
    }

    pub(super) const fn range_sizes(&self) -> RangeSizes {
        self.job.limits.ranges
    }

    pub(super) const fn pool(&self) -> &WorkerPool {
        &self.job.limits.pool
    }

    /// Does `work` with a claim to a share of the node's cores.
    pub(super) fn sharing_cores<T>(&self, work: impl FnOnce() -> T) -> T {
        *self.share.lock() = Some(self.pool().share_cores());
        let outcome = work();
        *self.share.lock() = None;
        outcome
    }

    /// The threads that the head's ranges may have at present, including its worker.
    pub(super) fn threads_max(&self) -> usize {
        self.pool().cores_per_share(self.job.limits.workers)
    }

    /// The bytes that the results of the head's ranges may take ahead of their turn.
    pub(super) fn ahead_bytes_max(&self) -> usize {
        let Job { fragment, heads, limits, .. } = self.job;
        let of_query = fragment.account.remaining().map_or(usize::MAX, |it| it.memory_bytes_max);
        let of_all_heads = (limits.bytes_max.min(of_query) / AHEAD_MEMORY_RATIO)
            .min(limits.workers.saturating_mul(AHEAD_BYTES_PER_CORE));
        of_all_heads / heads.len().min(limits.workers).max(1)
    }

    /// What kernels have had to say so far.
    pub(super) fn take_annotations(&self) -> Vec<Annotation> {
        self.annotations.take()
    }

    /// Writes the labels of the series and charges them, unless only groups matter.
    pub(super) fn write_roster(
        &self,
        write: impl FnOnce(&mut Meter<'_>) -> Result<(), OpError>,
    ) -> Result<(), OpError> {
        if self.job.fragment.aggregate.is_none() {
            let mut meter = Meter::new(self);
            write(&mut meter)?;
            self.label_bytes.fetch_add(meter.finish()?, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until a tile of this many bytes may be sent.
    fn await_room(&self, bytes: usize) -> Result<(), OpError> {
        let Job { backlog, limits, deadline, .. } = self.job;
        if !self.may_block {
            backlog.put_anyway(bytes);
            return Ok(());
        }
        if backlog.put(bytes) {
            return Ok(());
        }
        let _place = limits.pool.slot_to_wait()?;
        let started = Instant::now();
        // Other heads get its cores meanwhile.
        let had_share = self.share.lock().take().is_some();
        if backlog.put_within(bytes, deadline.saturating_duration_since(started)) {
            *self.share.lock() = had_share.then(|| limits.pool.share_cores());
            self.count_wait(started.elapsed());
            return Ok(());
        }
        self.check()?;
        Err(gone())
    }

    pub(super) fn count_wait(&self, time: Duration) {
        *self.waited.lock() += time;
    }

    pub(super) fn count_other_thread(&self, time: Duration) {
        *self.of_other_threads.lock() += time;
    }

    /// The time that all threads have worked on the head, if its worker took `elapsed`. Waiting is not load, so a slow reader
    /// causes no split.
    pub(super) fn busy_time(&self, elapsed: Duration) -> Duration {
        (elapsed + *self.of_other_threads.lock()).saturating_sub(*self.waited.lock())
    }
}

impl OperatorRuntime for JobRt<'_> {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        self.job.fragment.account.reserve(bytes)?;
        let used = self.job.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if used <= self.job.limits.bytes_max {
            let checked = self.job.guard.check(used, bytes, || used);
            return Ok(checked.inspect_err(|_| self.release(bytes))?);
        }
        self.release(bytes);
        Err(OpError::new(
            FailureKind::Execution,
            "err-varve-query-memory",
            format!(
                "the query needs at least {used} bytes on this ingester, more than {} \
                 (--ingester.query-bytes-max); select fewer series, or aggregate them",
                self.job.limits.bytes_max
            ),
        ))
    }

    fn release(&self, bytes: usize) {
        self.job.release(bytes);
    }

    fn check(&self) -> Result<(), OpError> {
        if self.sender.is_closed() {
            return Err(gone());
        }
        self.job.fragment.account.check()?;
        if Instant::now() >= self.job.deadline {
            let timeout = self.job.limits.timeout;
            let message = format!("query timed out after {timeout:?} in query execution");
            return Err(OpError::new(FailureKind::Timeout, "err-varve-query-timeout", message));
        }
        Ok(())
    }

    fn count_samples(&self, samples: usize) -> Result<(), OpError> {
        let samples = samples as u64;
        let read = self.job.samples.fetch_add(samples, Ordering::Relaxed) + samples;
        if read <= self.job.limits.samples_max {
            return Ok(());
        }
        Err(OpError::new(
            FailureKind::Execution,
            "err-varve-query-samples",
            format!(
                "query processing would load too many samples into memory in query execution: \
                 it reads more than {} samples on one ingester (--ingester.query-samples-max); \
                 select fewer series or a shorter range, or raise the limit",
                self.job.limits.samples_max
            ),
        ))
    }

    fn annotate(&self, annotation: Annotation) {
        self.annotations.add(annotation);
    }
}

impl JobSink<'_> {
    pub(super) fn send(&self, message: FragmentMessage) -> Result<(), OpError> {
        self.rt.sender.try_send(Ok(message)).map_err(|_| gone())
    }
}

impl FragmentSink for JobSink<'_> {
    fn roster(&mut self, roster: SharedRoster) -> Result<(), OpError> {
        let resume_point = self.resume_point.take();
        self.send(FragmentMessage::Roster {
            source: self.partition.into(),
            roster,
            complete: self.complete,
            resume_point,
            catalog: self.catalog,
        })?;
        self.rt.release(self.rt.label_bytes.swap(0, Ordering::Relaxed));
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        let bytes = tile.get_array_memory_size();
        self.rt.reserve(bytes)?;
        self.rt.await_room(bytes)?;
        self.send(FragmentMessage::Tile { source: self.partition.into(), tile })
    }
}

fn gone() -> OpError {
    OpError::new(FailureKind::Canceled, "err-varve-query-canceled", "query was canceled")
}
