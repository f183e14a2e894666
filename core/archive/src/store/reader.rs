//! Reads parts of objects that never change, and keeps what was read lately.
//!
//! A request to a bucket takes tens of milliseconds, however little it asks for. So parts that lie near each other come
//! with one request, and what lies between them comes along. Objects of a folder are not kept here: the system does it.
//!
//! The panels of a dashboard need the same blocks at the same time, so a read joins the requests that are in flight.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::{BoxFuture, Shared, WeakShared, try_join};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::block_cache::{BlockCache, Blocks, NumberedBlocks, ReadCache};
use super::error::is_beyond_end;
use crate::memory_cache::FileId;
use crate::raw::BLOCK_BYTES;

/// Blocks that are read although nobody asks for them, if that saves a request: 1 MiB takes as long as one.
const GAP_BLOCKS_MAX: u64 = 16;

/// Requests begin and end at multiples of so many blocks: 256 KiB add little to their time, and the next panels of a dashboard
/// usually read adjacent metrics.
const ALIGNED_BLOCKS: u64 = 4;

/// Blocks of one request: 16 MiB. Larger parts come with several, side by side.
const REQUEST_BLOCKS_MAX: u64 = 256;

/// Requests of one read at a time.
const REQUESTS_AT_ONCE: usize = 8;

/// Reads objects of a store. Clones share what they keep, and count requests together.
#[derive(Debug, Clone)]
pub struct ObjectReader {
    objects: Arc<dyn ObjectStore>,
    cache: Option<Arc<BlockCache>>,
    in_flight: Arc<Mutex<Vec<InFlight>>>,
    requests: Arc<Requests>,
}

/// The blocks of a request; none if it fails. Every read that waits for it also drives it, so none depends on the progress of
/// another query. It is canceled when the last one ends.
type Response = BoxFuture<'static, NumberedBlocks>;

/// A request that other reads can join.
#[derive(Debug)]
struct InFlight {
    file: FileId,
    numbers: Range<u64>,
    response: WeakShared<Response>,
}

/// A request as the read that started it sees it. Only that read gets the error, which cannot be cloned.
struct OwnRequest {
    response: Shared<Response>,
    error: oneshot::Receiver<object_store::Error>,
}

/// Requests to a store, and the bytes that came back.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pub(crate) count: AtomicU64,
    pub(crate) bytes: AtomicU64,
}

impl ObjectReader {
    /// Caches nothing if `cache` has no memory.
    pub(crate) fn new(objects: Arc<dyn ObjectStore>, cache: ReadCache) -> Self {
        let cache = (cache.memory_bytes > 0).then(|| Arc::new(BlockCache::new(cache)));
        Self { objects, cache, in_flight: Arc::default(), requests: Arc::default() }
    }

    /// The same, with a count of its own.
    pub(crate) fn counted(&self, requests: &Arc<Requests>) -> Self {
        Self { requests: Arc::clone(requests), ..self.clone() }
    }

    /// What it has asked the store for.
    pub(crate) const fn requests(&self) -> &Arc<Requests> {
        &self.requests
    }

    /// The bytes of each range; fewer where the object ends before.
    pub(crate) async fn read(
        &self,
        path: &Path,
        ranges: &[Range<u64>],
    ) -> object_store::Result<Vec<Bytes>> {
        if let Some(blocks) = self.read_blocks(path, ranges).await? {
            return Ok(ranges.iter().map(|range| blocks.cut(range)).collect());
        }
        self.read_uncached(path, ranges).await
    }

    /// As [`Self::read`], but requests exactly these bytes and does not cache them.
    pub(crate) async fn read_uncached(
        &self,
        path: &Path,
        ranges: &[Range<u64>],
    ) -> object_store::Result<Vec<Bytes>> {
        let read = self.objects.get_ranges(path, ranges).await?;
        self.requests.add(ranges.len() as u64, read.iter().map(Bytes::len).sum());
        Ok(read)
    }

    /// The blocks that hold the ranges, which are cached afterwards; `None` if this reader has no cache.
    pub(crate) async fn read_blocks(
        &self,
        path: &Path,
        ranges: &[Range<u64>],
    ) -> object_store::Result<Option<Blocks>> {
        let Some(cache) = &self.cache else { return Ok(None) };
        let mut blocks = cache.get(path, ranges).await;
        let missing = blocks.missing();
        if missing.is_empty() {
            return Ok(Some(blocks));
        }
        let (own, joined) = self.start_or_join(cache, path, missing);
        let has_joined = !joined.is_empty();
        let joined = stream::iter(joined).buffer_unordered(REQUESTS_AT_ONCE).collect::<Vec<_>>();
        let (own, joined) = try_join(complete(own), joined.map(Ok).boxed()).await?;
        own.into_iter().chain(joined).for_each(|response| blocks.fill(response));
        if has_joined {
            // If a joined request has failed, this read gets either the blocks or an error of its own.
            let repeated = requests(blocks.missing().into_iter()).into_iter();
            let repeated = repeated.map(|numbers| self.start(cache, path, numbers)).collect();
            complete(repeated).await?.into_iter().for_each(|response| blocks.fill(response));
        }
        Ok(Some(blocks))
    }

    /// Joins the requests in flight that bring some of the `missing` blocks, and starts requests for the others.
    fn start_or_join(
        &self,
        cache: &Arc<BlockCache>,
        path: &Path,
        mut missing: Vec<u64>,
    ) -> (Vec<OwnRequest>, Vec<Shared<Response>>) {
        let file = FileId::of(path.as_ref());
        let mut joined = Vec::new();
        let mut in_flight = self.in_flight.lock();
        in_flight.retain(|request| {
            let Some(response) = request.response.upgrade() else { return false };
            let is_brought = |number: &u64| request.numbers.contains(number);
            if request.file == file && missing.iter().any(is_brought) {
                missing.retain(|number| !is_brought(number));
                joined.push(response);
            }
            true
        });
        let own = requests(missing.into_iter()).into_iter().map(|numbers| {
            let request = self.start(cache, path, numbers.clone());
            let response = request.response.downgrade();
            in_flight.extend(response.map(|response| InFlight { file, numbers, response }));
            request
        });
        (own.collect(), joined)
    }

    /// A request for consecutive blocks, which is sent when it is first polled.
    fn start(&self, cache: &Arc<BlockCache>, path: &Path, numbers: Range<u64>) -> OwnRequest {
        let (failed, error) = oneshot::channel();
        let reader = self.clone();
        let cache = Arc::clone(cache);
        let path = path.clone();
        let response = async move {
            match reader.request(&path, &numbers).await {
                Ok(bytes) => cache.put(&path, numbers.start, bytes),
                Err(error) => {
                    _ = failed.send(error);
                    Vec::new()
                }
            }
        };
        OwnRequest { response: response.boxed().shared(), error }
    }

    /// Reads consecutive blocks; fewer where the object ends before.
    async fn request(&self, path: &Path, numbers: &Range<u64>) -> object_store::Result<Bytes> {
        let range = numbers.start * BLOCK_BYTES..numbers.end * BLOCK_BYTES;
        let read = self.objects.get_range(path, range.clone()).await;
        self.requests.add(1, read.as_ref().map_or(0, Bytes::len));
        match read {
            Err(error) if is_beyond_end(&error) => Ok(Bytes::new()),
            read => read,
        }
    }

    /// Whether what was read is in memory afterwards.
    pub(crate) const fn has_memory(&self) -> bool {
        self.cache.is_some()
    }

    /// The size of the cache in memory, if there is one.
    pub(crate) fn memory_bytes_max(&self) -> Option<u64> {
        self.cache.as_ref().map(|cache| cache.memory_bytes_max())
    }

    /// Forgets a range that turned out to be damaged: somebody may repair the object.
    pub(crate) fn forget(&self, path: &Path, range: &Range<u64>) {
        if let Some(cache) = &self.cache {
            cache.forget(path, range);
        }
    }
}

impl Requests {
    /// Adds what somebody has counted apart.
    pub(crate) fn add_all(&self, other: &Self) {
        let bytes = usize::try_from(other.bytes.load(Ordering::Relaxed)).unwrap_or(usize::MAX);
        self.add(other.count.load(Ordering::Relaxed), bytes);
    }

    fn add(&self, count: u64, bytes: usize) {
        self.count.fetch_add(count, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// Sends requests, a few at a time, and returns their responses in any order.
fn complete(
    requests: Vec<OwnRequest>,
) -> BoxFuture<'static, object_store::Result<Vec<NumberedBlocks>>> {
    let responses = stream::iter(requests).map(|OwnRequest { response, mut error }| {
        response.map(move |blocks| error.try_recv().map_or(Ok(blocks), Err))
    });
    responses.buffer_unordered(REQUESTS_AT_ONCE).try_collect().boxed()
}

/// Joins ascending numbers of blocks to requests.
fn requests(blocks: impl Iterator<Item = u64>) -> Vec<Range<u64>> {
    let mut requests: Vec<Range<u64>> = Vec::new();
    for number in blocks {
        let start = number - number % ALIGNED_BLOCKS;
        let end = start + ALIGNED_BLOCKS;
        match requests.last_mut() {
            Some(last)
                if start <= last.end + GAP_BLOCKS_MAX && end - last.start <= REQUEST_BLOCKS_MAX =>
            {
                last.end = end;
            }
            _ => requests.push(start..end),
        }
    }
    requests
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use futures::future::join;
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};
    use proptest::prelude::{prop, prop_assert, prop_assert_eq, proptest};

    use super::super::block_cache::BLOCK_LENGTH;
    use super::*;

    const OBJECT_LENGTH: usize = 40 * BLOCK_LENGTH + 1_000;
    const OBJECT_BYTES: u64 = OBJECT_LENGTH as u64;

    async fn reader(cache_bytes: usize) -> (ObjectReader, Path, Vec<u8>) {
        let (objects, path) = (InMemory::new(), Path::from("object"));
        let bytes: Vec<u8> = (0..=250).cycle().take(OBJECT_LENGTH).collect();
        objects.put(&path, bytes.clone().into()).await.unwrap();
        let cache = ReadCache { memory_bytes: cache_bytes, ..ReadCache::default() };
        (ObjectReader::new(Arc::new(objects), cache), path, bytes)
    }

    fn count(reader: &ObjectReader) -> u64 {
        reader.requests.count.load(Ordering::Relaxed)
    }

    #[test]
    fn blocks_come_with_few_requests_of_bounded_size() {
        for (blocks, expected) in [
            (vec![], vec![]),
            (vec![0, 1, 5], vec![(0, 8)]),
            (vec![3, 23], vec![(0, 24)]),
            (vec![3, 24], vec![(0, 4), (24, 28)]),
            ((0..600).collect(), vec![(0, 256), (256, 512), (512, 600)]),
        ] {
            let found = requests(blocks.into_iter());
            let found: Vec<_> =
                found.into_iter().map(|blocks| (blocks.start, blocks.end)).collect();
            assert_eq!(found, expected);
        }
    }

    #[tokio::test]
    async fn what_was_read_is_not_asked_for_again_until_it_is_forgotten() {
        let (reader, path, bytes) = reader(100 * BLOCK_LENGTH).await;
        let range = 100_000..300_000;
        for _ in 0..2 {
            let read = reader.read(&path, std::slice::from_ref(&range)).await.unwrap();
            assert_eq!(read, [&bytes[100_000..300_000]]);
            assert_eq!(count(&reader), 1);
        }
        reader.forget(&path, &(200_000..200_001));
        reader.read(&path, &[range]).await.unwrap();
        assert_eq!(count(&reader), 2);
    }

    #[tokio::test]
    async fn an_object_that_is_too_short_gives_what_it_has() {
        let (reader, path, _) = reader(100 * BLOCK_LENGTH).await;
        let ranges = [OBJECT_BYTES - 10..OBJECT_BYTES + 10, 60 * BLOCK_BYTES..61 * BLOCK_BYTES];
        let read = reader.read(&path, &ranges).await.unwrap();
        assert_eq!(read.iter().map(Bytes::len).collect::<Vec<_>>(), [10, 0]);
        let missing = reader.read(&Path::from("missing"), &ranges).await;
        assert!(matches!(missing, Err(object_store::Error::NotFound { .. })));
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_joins_a_request_in_flight_and_does_not_depend_on_its_owner() {
        let (mut reader, path, bytes) = reader(100 * BLOCK_LENGTH).await;
        let slow = ThrottleConfig { wait_get_per_call: Duration::from_secs(1), ..<_>::default() };
        reader.objects = Arc::new(ThrottledStore::new(reader.objects, slow));
        let ranges = [100..200, 200_000..300_000];
        let mut stalled = reader.read(&path, &ranges).boxed();
        assert!((&mut stalled).now_or_never().is_none());
        assert_eq!(reader.read(&path, &ranges[1..]).await.unwrap(), [&bytes[200_000..300_000]]);
        assert_eq!(stalled.await.unwrap()[0], bytes[100..200]);
        assert_eq!(count(&reader), 1);

        let missing = Path::from("missing");
        let both = join(reader.read(&missing, &ranges), reader.read(&missing, &ranges)).await;
        for read in [both.0, both.1] {
            assert!(matches!(read, Err(object_store::Error::NotFound { .. })), "{read:?}");
        }
    }

    #[tokio::test]
    async fn a_cached_block_is_checked_until_it_has_passed() {
        let (reader, path, _) = reader(100 * BLOCK_LENGTH).await;
        for (outcome, expected_checks) in [(Err(()), 1), (Ok(()), 2), (Ok(()), 0)] {
            let blocks = reader.read_blocks(&path, &[0..1, 200_000..200_001]).await.unwrap();
            let checks = Cell::new(0);
            let verified = blocks.unwrap().verify(|_, _| {
                checks.set(checks.get() + 1);
                outcome
            });
            assert_eq!((verified, checks.get()), (outcome, expected_checks));
        }
    }

    proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(64))]
        #[test]
        #[ignore = "slow"]
        fn any_ranges_are_read_as_they_are(
            reads in prop::collection::vec(prop::collection::vec((0..OBJECT_BYTES, 0..300_000_u64), 0..4), 1..6),
            cached_blocks in 0..50_usize,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let (reader, path, bytes) = reader(cached_blocks * BLOCK_LENGTH).await;
                for read in reads {
                    let end = |start: u64, length: u64| (start + 1 + length).min(OBJECT_BYTES);
                    let ranges: Vec<_> = read.iter().map(|(start, length)| *start..end(*start, *length)).collect();
                    let parts = reader.read(&path, &ranges).await.unwrap();
                    prop_assert_eq!(parts.len(), ranges.len());
                    for (part, (start, length)) in parts.iter().zip(&read) {
                        let start = usize::try_from(*start).unwrap();
                        let end = OBJECT_LENGTH.min(start + 1 + usize::try_from(*length).unwrap());
                        prop_assert!(*part == bytes[start..end]);
                    }
                }
                Ok(())
            })?;
        }
    }
}
