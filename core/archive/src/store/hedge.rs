//! Asks a store a second time when an answer takes unusually long.
//!
//! Now and then a bucket takes many times as long as usual, and a query waits for the slowest of all its requests. Whoever
//! asks again mostly meets another server, and is answered before the first one. Only reads are sent twice, and few of
//! them: a store that is slow for all must not get twice as much to do.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, ready, select};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetRange, GetResult, GetResultPayload, ListResult,
    MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, Result,
};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, timeout};

/// How many of the latest reads tell what is usual.
const LATEST: usize = 128;
/// A read is sent again when it takes longer than so many of a hundred, …
const PERCENTILE: usize = 95;
/// … and no sooner than this.
const DELAY_MIN: Duration = Duration::from_millis(30);
/// One read of so many is sent again at most: 5 %.
const READS_PER_HEDGE: usize = 20;
/// How many may be sent again in a row after a good time.
const HEDGES_SAVED_MAX: usize = 10;
/// What takes about as long to arrive as the answer takes to begin.
const UNIT_BYTES: u64 = 1 << 20;

/// The same objects, for somebody who waits for what he reads.
#[derive(Debug)]
pub(super) struct HedgedStore {
    objects: Arc<dyn ObjectStore>,
    latest: Mutex<LatestReads>,
    hedges: Counter,
}

/// How long the latest reads took, and how many may be sent again.
#[derive(Debug, Default)]
struct LatestReads {
    /// By unit: a long answer takes longer.
    times: VecDeque<Duration>,
    /// Reads for which none was sent again yet.
    saved: usize,
}

impl HedgedStore {
    pub(super) fn new(objects: Arc<dyn ObjectStore>, hedges: Counter) -> Self {
        Self { objects, latest: Mutex::default(), hedges }
    }

    /// Sends a read, and once more if need be. Whoever answers first wins.
    async fn race<'a>(
        &self,
        units: u32,
        send: impl Fn() -> BoxFuture<'a, Result<GetResult>> + Send + Sync,
    ) -> Result<GetResult> {
        let delay = self.latest.lock().delay(units);
        let mut first = send();
        if let Ok(answer) = timeout(delay, &mut first).await {
            return answer;
        }
        if !self.latest.lock().spend() {
            return first.await;
        }
        self.hedges.inc();
        let (answer, other) = select(first, send()).await.factor_first();
        if is_answer(&answer) { answer } else { other.await }
    }
}

#[async_trait]
impl ObjectStore for HedgedStore {
    /// Reads the whole answer, since it may begin in time and then stand still.
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let asked = match &options.range {
            Some(GetRange::Bounded(range)) if !options.head => {
                range.end.saturating_sub(range.start)
            }
            _ => 0,
        };
        let began = Instant::now();
        let send = || read(&*self.objects, location, options.clone()).boxed();
        let answer = self.race(units(asked), send).await;
        if is_answer(&answer) {
            let bytes = answer.as_ref().map_or(0, |answer| answer.range.end - answer.range.start);
            let units = if options.head { 1 } else { units(bytes) };
            self.latest.lock().note(began.elapsed() / units);
        }
        answer
    }

    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.objects.put_opts(location, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(location, options).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.objects.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.objects.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await
    }
}

impl fmt::Display for HedgedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

impl LatestReads {
    /// How long a read may take before it is sent again; for ever while nothing is known.
    fn delay(&self, units: u32) -> Duration {
        let mut times: Vec<Duration> = self.times.iter().copied().collect();
        if times.is_empty() {
            return Duration::MAX;
        }
        let place = times.len() * PERCENTILE / 100;
        let (_, usual, _) = times.select_nth_unstable(place);
        usual.saturating_mul(units).max(DELAY_MIN)
    }

    fn note(&mut self, time: Duration) {
        if self.times.len() == LATEST {
            self.times.pop_front();
        }
        self.times.push_back(time);
        self.saved = (self.saved + 1).min(HEDGES_SAVED_MAX * READS_PER_HEDGE);
    }

    /// Whether one may be sent again.
    fn spend(&mut self) -> bool {
        let left = self.saved.checked_sub(READS_PER_HEDGE);
        self.saved = left.unwrap_or(self.saved);
        left.is_some()
    }
}

/// Reads an object, or a range of it, into memory.
async fn read(objects: &dyn ObjectStore, path: &Path, options: GetOptions) -> Result<GetResult> {
    let is_head = options.head;
    let answer = objects.get_opts(path, options).await?;
    if is_head {
        return Ok(answer);
    }
    let (meta, range) = (answer.meta.clone(), answer.range.clone());
    let (attributes, extensions) = (answer.attributes.clone(), answer.extensions.clone());
    let bytes = answer.bytes().await?;
    let payload = GetResultPayload::Stream(stream::once(ready(Ok(bytes))).boxed());
    Ok(GetResult { payload, meta, range, attributes, extensions })
}

/// Whether the store has answered, if only that there is no such object. Its other errors may be those of one request.
const fn is_answer(answer: &Result<GetResult>) -> bool {
    !matches!(answer, Err(Error::Generic { .. }))
}

/// What an answer of so many bytes takes, beside one of none.
fn units(bytes: u64) -> u32 {
    u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX).saturating_add(1)
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt as _;

    use super::*;
    use crate::testing::{RequestFate, StoreConditions, simulated};

    /// Milliseconds until a request is answered, as a rule.
    const USUAL_MS: u64 = 40;

    /// After so many milliseconds a request is answered, or fails.
    type Fate = std::result::Result<u64, u64>;

    /// What becomes of the next requests.
    #[derive(Debug, Default)]
    struct Script {
        next: Mutex<VecDeque<Fate>>,
        sent: Mutex<u64>,
    }

    impl StoreConditions for Script {
        fn fate(&self) -> RequestFate {
            *self.sent.lock() += 1;
            let next = self.next.lock().pop_front().unwrap_or(Ok(USUAL_MS));
            // A request that is not done fails when it arrives.
            let way_ms = next.map_or_else(|ms| ms, |ms| ms / 2);
            let way = Duration::from_millis(way_ms);
            RequestFate { way, is_done: next.is_ok(), is_answered: true }
        }

        fn now_ms(&self) -> i64 {
            0
        }
    }

    impl Script {
        /// Has this become of the requests of `call`. Returns how many it has sent, and how long it took.
        async fn play<T>(
            &self,
            requests: &[Fate],
            call: impl Future<Output = T>,
        ) -> (T, u64, u128) {
            self.next.lock().extend(requests);
            let (sent, began) = (*self.sent.lock(), Instant::now());
            let done = call.await;
            self.next.lock().clear();
            (done, *self.sent.lock() - sent, began.elapsed().as_millis())
        }
    }

    /// A store with the object `a`, which was read so many times.
    async fn store(reads: usize) -> (HedgedStore, Arc<Script>) {
        let script = Arc::<Script>::default();
        let simulated = simulated(Arc::<Script>::clone(&script));
        let store = HedgedStore::new(Arc::clone(simulated.objects()), Counter::default());
        store.put(&Path::from("a"), "what was written".into()).await.unwrap();
        for _ in 0..reads {
            store.get(&Path::from("a")).await.unwrap();
        }
        (store, script)
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_answers_first_wins() {
        for (requests, sent, took_ms) in [
            ([Ok(40), Ok(40)], 1, 40),
            ([Ok(60_000), Ok(40)], 2, 80),
            ([Ok(60), Ok(40)], 2, 60),
            ([Ok(100), Err(10)], 2, 100),
            ([Err(50), Ok(40)], 2, 80),
        ] {
            let (store, script) = store(100).await;
            let path = Path::from("a");
            let (read, found_sent, found_ms) =
                script.play(&requests, store.get_range(&path, 5..8)).await;
            assert_eq!(read.unwrap(), "was", "{requests:?}");
            assert_eq!((found_sent, found_ms), (sent, took_ms), "{requests:?}");
            assert_eq!(store.hedges.get(), sent - 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn that_an_object_is_missing_is_an_answer() {
        let (store, script) = store(100).await;
        let path = Path::from("missing");
        let (read, sent, took_ms) = script.play(&[Ok(60), Ok(60_000)], store.get(&path)).await;
        assert!(matches!(read, Err(Error::NotFound { .. })), "{read:?}");
        assert_eq!((sent, took_ms), (2, 60));
    }

    #[tokio::test(start_paused = true)]
    async fn writes_are_sent_once() {
        let (store, script) = store(100).await;
        let path = Path::from("a");
        let (put, sent, _) = script.play(&[Ok(60_000)], store.put(&path, "new".into())).await;
        put.unwrap();
        assert_eq!(sent, 1);
    }

    /// Each read takes longer than all before it, and would be sent again.
    #[tokio::test(start_paused = true)]
    async fn a_store_that_gets_slow_gets_few_more_requests() {
        for (before, reads, hedges) in [(0, 1_000, 49), (1_000, 100, 14)] {
            let (store, script) = store(before).await;
            let path = Path::from("a");
            for more_ms in 1..=reads {
                let time_ms = Ok(USUAL_MS + 10 * more_ms);
                let (read, ..) = script.play(&[time_ms, time_ms], store.get(&path)).await;
                read.unwrap();
            }
            assert_eq!(store.hedges.get(), hedges);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_answer_may_take_longer() {
        let (store, script) = store(100).await;
        let path = Path::from("b");
        store.put(&path, vec![0; 8 << 20].into()).await.unwrap();
        let (read, sent, _) =
            script.play(&[Ok(8 * USUAL_MS)], store.get_range(&path, 0..8 << 20)).await;
        assert_eq!((read.unwrap().len(), sent), (8 << 20, 1));
    }
}
