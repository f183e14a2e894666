//! Runs a fragment in this process, over the samples of the partitions and the archive.
//!
//! The computation has a thread of its own, since it waits for the archive. A task reads the archive ahead of it. When the
//! stream is not polled, both stop at their full channels. When it is dropped, the task is aborted, and the thread finds its
//! channels closed, and ends.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ::archive::select::{ArchivedSeries, ReadCost, SamplePage, SampleReader, SeriesRange};
use arrow_array::RecordBatch;
use chassis::blocking;
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId, StoreReads};
use datafusion::common::runtime::SpawnedTask;
use futures::stream::{self, Stream, StreamExt};
use model::{Failure, FailureKind, Labels, TimeRange};
use promql::account::Account;
use promql::annotation::{Annotation, AnnotationSet};
use promql::fragment::Fragment;
use promql::meter::Meter;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::SharedRoster;
use promql::run::{FragmentSink, run_fragment};
use promql::source::SampleSource;
use tokio::sync::mpsc::{Sender, channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::Instrument;

use super::partition_answers::PartitionAnswers;
use super::read_ahead::{ArchivePages, BULK_PAGE_BYTES, PageReader, pages, usual_bytes};
use super::scan::JoinedSamples;
use crate::query::limiter::canceled;

/// Fragments that this process may compute at a time. Each holds a thread of the runtime while it waits for its reader, who
/// may be waiting for other fragments. So only a part of the threads is for that, as it is for the ingesters.
const RUNS_MAX: usize = blocking::THREADS_MAX / 4;

/// Messages that are buffered for the reader of the stream.
const MESSAGES_AHEAD: usize = 4;

/// The runtime of kernels in this process. It charges memory to the fragment's query, and releases it when dropped.
#[derive(Debug)]
pub(crate) struct LocalRuntime {
    account: Account,
    bytes: AtomicUsize,
    annotations: AnnotationSet,
    /// This token is dropped after the memory is released.
    _tracked: Option<TaskTrackerToken>,
}

/// Limits the number of fragments that run concurrently. Clones share the limit.
#[derive(Debug, Clone)]
pub(super) struct LocalRuns(Arc<Semaphore>);

/// A source of samples that reads the archive.
pub(super) trait ArchivedSource: SampleSource {
    /// The cost of the archive reads so far.
    fn cost(&self) -> ReadCost;
}

/// Joins the series of the partitions and the archive, on the thread of the computation.
pub(super) type OpenSource =
    Box<dyn FnOnce(&mut Meter<'_>) -> Result<Box<dyn ArchivedSource>, OpError> + Send>;

/// A fragment that is being run.
struct LocalRun {
    fragment: Fragment,
    rt: Arc<LocalRuntime>,
    messages: MessageSender,
    permit: Arc<OwnedSemaphorePermit>,
}

/// Sends the fragment's result, as the archive's answer.
struct MessageSender {
    rt: Arc<LocalRuntime>,
    sender: Sender<Result<FragmentMessage, Failure>>,
}

/// Starts `fragment` over raw samples: those `fetched` from the partitions, and the archive's in `shard`.
pub(super) fn spawn_raw(
    fragment: Fragment,
    fetched: PartitionAnswers,
    archived: ArchivedSeries,
    shard: &SeriesRange,
    rt: Arc<LocalRuntime>,
    permit: Arc<OwnedSemaphorePermit>,
) -> FragmentStream {
    let range = fragment.needs();
    let (series, pages, archived) = read_ahead(&fragment, archived, shard, range, &rt);
    let open: OpenSource = Box::new(move |meter| {
        Ok(Box::new(JoinedSamples::new(fetched, series, archived, meter)?)
            as Box<dyn ArchivedSource>)
    });
    spawn(fragment, open, pages.read(), rt, permit)
}

/// The archived series that `fragment` selects, and their samples in `range`, page by page.
pub(super) fn read_ahead(
    fragment: &Fragment,
    archived: ArchivedSeries,
    shard: &SeriesRange,
    range: TimeRange,
    rt: &Arc<LocalRuntime>,
) -> (Vec<Labels>, ArchivePages<SampleReader>, PageReader<SamplePage>) {
    let (runs, series) = wanted_series(fragment, archived.series(), shard);
    let (mut pages, reader) = pages(archived.reader(runs), usual_bytes(range), rt);
    if archived.is_bulk() {
        pages.page_bytes = BULK_PAGE_BYTES;
    }
    (series, pages, reader)
}

/// The positions in `series` whose samples are read, and the labels of the series that `fragment` selects in `shard`.
pub(super) fn wanted_series(
    fragment: &Fragment,
    series: &[Labels],
    shard: &SeriesRange,
) -> (Vec<Range<usize>>, Vec<Labels>) {
    let mut runs: Vec<Range<usize>> = vec![];
    let mut labels = vec![];
    let is_wanted =
        |labels: &Labels| fragment.page().is_none_or(|page| page.contains(labels.iter()));
    let of_shard = shard.positions(series).map(|position| (position, &series[position]));
    for (position, wanted) in of_shard.filter(|(_, labels)| is_wanted(labels)) {
        labels.push(wanted.clone());
        match runs.last_mut() {
            Some(run) if run.end == position => run.end += 1,
            _ => runs.push(position..position + 1),
        }
    }
    (if fragment.reads_samples { runs } else { vec![] }, labels)
}

/// Starts `fragment` over the source that `open` returns, while `reading` reads ahead for it.
pub(super) fn spawn(
    fragment: Fragment,
    open: OpenSource,
    reading: impl Future<Output = ()> + Send + 'static,
    rt: Arc<LocalRuntime>,
    permit: Arc<OwnedSemaphorePermit>,
) -> FragmentStream {
    let (sender, mut messages) = channel(MESSAGES_AHEAD);
    let sender = MessageSender { rt: Arc::clone(&rt), sender };
    let work = LocalRun { fragment, rt: Arc::clone(&rt), messages: sender, permit };
    tokio::task::spawn_blocking(move || work.run(open));
    let messages = stream::poll_fn(move |context| messages.poll_recv(context));
    // While it reads a page, it holds cache entries and decoders that others wait for. So it must not depend on being polled
    // by the query, which may be reading another fragment.
    let reading = SpawnedTask::spawn(reading.in_current_span()).join_unwind();
    let reading = stream::once(reading).filter_map(|_| async { None });
    stream::select(pass_on(messages, rt), reading).boxed()
}

/// Passes on messages whose tiles `rt` is charged for. The receiver takes over the charge.
pub(crate) fn pass_on(
    messages: impl Stream<Item = Result<FragmentMessage, Failure>> + Send + 'static,
    rt: Arc<LocalRuntime>,
) -> FragmentStream {
    let messages = messages.inspect(move |message| {
        if let Ok(FragmentMessage::Tile { tile, .. }) = message {
            rt.release(tile.get_array_memory_size());
        }
    });
    messages.boxed()
}

/// Receives the first messages, up to about `bytes_max`, and returns all of them. A stream that is not polled stops when its
/// backlog is full, so this lets it run further while the caller waits for something else.
pub(super) async fn prefetch(
    mut messages: FragmentStream,
    bytes_max: usize,
    rt: &Arc<LocalRuntime>,
) -> Result<FragmentStream, Failure> {
    let mut first = vec![];
    let mut bytes = 0;
    while bytes < bytes_max {
        let Some(message) = messages.next().await.transpose()? else {
            messages = stream::empty().boxed();
            break;
        };
        match &message {
            FragmentMessage::Roster { roster, .. } => bytes += roster.bytes(),
            FragmentMessage::Tile { tile, .. } => {
                rt.reserve(tile.get_array_memory_size())?;
                bytes += tile.get_array_memory_size();
            }
            FragmentMessage::End { .. } => {}
        }
        first.push(Ok(message));
    }
    Ok(pass_on(stream::iter(first), Arc::clone(rt)).chain(messages).boxed())
}

impl LocalRun {
    fn run(self, open: OpenSource) {
        let sender = self.messages.sender.clone();
        if let Err(error) = self.compute(open) {
            // Sending fails only if the query has ended.
            _ = sender.blocking_send(Err(error.failure));
        }
    }

    fn compute(self, open: OpenSource) -> Result<(), OpError> {
        let Self { fragment, rt, mut messages, permit: _permit } = self;
        let started = Instant::now();
        let mut meter = Meter::new(&*rt);
        let samples = open(&mut meter)?;
        meter.finish()?;
        let end = run_fragment(&fragment, &*samples, &*rt, &mut messages)?;
        let ReadCost { files, requests, bytes, samples: samples_read } = samples.cost();
        messages.send(FragmentMessage::End {
            source: SourceId::Archive,
            samples_read,
            counts: end.counts,
            took: started.elapsed(),
            annotations: rt.take_annotations(),
            store_reads: Some(StoreReads { files, requests, bytes }),
        })
    }
}

impl Default for LocalRuns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(RUNS_MAX)))
    }
}

impl LocalRuns {
    /// A permit to run one more fragment.
    ///
    /// # Errors
    /// When too many are being computed. Waiting could deadlock, because the same query may hold the permits.
    pub(super) fn try_acquire(&self) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.0).try_acquire_owned().map_err(|_| {
            Failure::new(
                FailureKind::Unavailable,
                "err-varve-too-many-fragments",
                "too many selectors of archived samples are being evaluated at the same time; please retry",
            )
        })
    }
}

impl LocalRuntime {
    /// A runtime that charges `account`.
    pub(crate) fn new(account: Account) -> Self {
        let bytes = AtomicUsize::new(0);
        let annotations = AnnotationSet::default();
        Self { account, bytes, annotations, _tracked: None }
    }

    /// A runtime that `tracker` counts until its memory is released.
    pub(super) fn tracked(account: Account, tracker: &TaskTracker) -> Self {
        let bytes = AtomicUsize::new(0);
        let annotations = AnnotationSet::default();
        Self { account, bytes, annotations, _tracked: Some(tracker.token()) }
    }

    /// The warnings and infos so far.
    pub(crate) fn take_annotations(&self) -> Vec<Annotation> {
        self.annotations.take()
    }
}

impl OperatorRuntime for LocalRuntime {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        self.account.reserve(bytes)?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.account.release(bytes);
    }

    fn check(&self) -> Result<(), OpError> {
        self.account.check()
    }

    /// Samples pass through in blocks. Results are charged as memory, and counted by their receiver.
    fn count_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }

    fn annotate(&self, annotation: Annotation) {
        self.annotations.add(annotation);
    }
}

impl Drop for LocalRuntime {
    fn drop(&mut self) {
        self.account.release(*self.bytes.get_mut());
    }
}

impl MessageSender {
    fn send(&self, message: FragmentMessage) -> Result<(), OpError> {
        self.sender.blocking_send(Ok(message)).map_err(|_| canceled())
    }
}

impl FragmentSink for MessageSender {
    fn roster(&mut self, roster: SharedRoster) -> Result<(), OpError> {
        self.send(FragmentMessage::complete_roster(SourceId::Archive, roster))
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        self.rt.reserve(tile.get_array_memory_size())?;
        self.send(FragmentMessage::Tile { source: SourceId::Archive, tile })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::TenantId;
    use promql::fragment::{Selector, Window};
    use promql::grid::Grid;
    use tokio::time::timeout;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn the_archive_is_read_without_polling_the_stream_until_that_is_dropped() {
        let (loaded, aborted) = (CancellationToken::new(), CancellationToken::new());
        let (load, guard) = (loaded.clone(), aborted.clone().drop_guard());
        let reading = async move {
            let _until_dropped = guard;
            tokio::task::yield_now().await;
            load.cancel();
            std::future::pending::<()>().await;
        };
        let (selector, window) = (Selector::new(vec![]), Window::Instant { lookback_ms: 1 });
        let fragment = Fragment::new(TenantId::anonymous(), Grid::instant(0), selector, window);
        let open: OpenSource = Box::new(|_| Err(canceled()));
        let rt = Arc::new(LocalRuntime::new(Account::nobody()));
        let permit = Arc::new(LocalRuns::default().try_acquire().unwrap());
        let unread = spawn(fragment, open, reading, rt, permit);

        let limit = Duration::from_secs(10);
        timeout(limit, loaded.cancelled()).await.expect("others may be waiting for this load");
        assert!(!aborted.is_cancelled());
        drop(unread);
        timeout(limit, aborted.cancelled()).await.expect("the read ends with its stream");
    }
}
