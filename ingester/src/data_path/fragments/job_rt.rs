//! What the kernels of one head see of a running fragment: its limits, and where results go.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::{CatalogVersion, ResumePoint};
use head::select::RemainingFragment;
use model::{FailureKind, PartitionId, TimeRange};
use parking_lot::Mutex;
use promql::annotation::{Annotation, AnnotationSet};
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::run::FragmentSink;
use tokio::time::Instant;

use super::{Job, MessageSender};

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
    /// How long it has waited.
    waited: Mutex<Duration>,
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
        }
    }

    /// For the caller's task, which is the reader and so must not wait for it. It computes only small results.
    pub(super) fn in_task(job: &'a Job, sender: &'a MessageSender) -> Self {
        Self { may_block: false, ..Self::new(job, sender) }
    }

    /// What kernels have had to say so far.
    pub(super) fn take_annotations(&self) -> Vec<Annotation> {
        self.annotations.take()
    }

    /// Writes the labels of the series and charges them, unless only groups matter.
    pub(super) fn write_roster(
        &self,
        remaining: &mut RemainingFragment<'_>,
    ) -> Result<(), OpError> {
        if self.job.fragment.aggregate.is_none() {
            let mut meter = Meter::new(self);
            remaining.write_roster(&mut meter)?;
            self.label_bytes.store(meter.finish()?, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until a tile of so many bytes may be sent.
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
        if backlog.put_within(bytes, deadline.saturating_duration_since(started)) {
            *self.waited.lock() += started.elapsed();
            return Ok(());
        }
        self.check()?;
        Err(gone())
    }

    /// The time spent waiting for the reader. It is not load, so a slow reader causes no split.
    pub(super) fn waited(&self) -> Duration {
        *self.waited.lock()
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
                "the query needs {used} bytes on this ingester, more than {} \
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
