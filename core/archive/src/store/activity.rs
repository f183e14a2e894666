//! Lets processes stop polling a bucket in which nothing happens.
//!
//! ```text
//!  a write that others wait for ─► leases/notice ─┐
//!  a contender or a restore's probe ──────────────┴─► one process lists leases/ ─► its cluster ─► Activity of each process
//! ```
//!
//! This only decides when a process reads the bucket. Nothing is cached, so a lost notice delays work until the reader's
//! longest pause has passed, and changes no result. A process that hears nothing from its cluster keeps polling.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt as _, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    UploadPart,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::{ArchiveStore, Error};
use crate::leases::{FOLDER as LEASES, HOLDER};
use crate::random_id::random_id;

/// The longest pause of a reader that nothing wakes.
pub const IDLE_PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// A bucket is idle after so long without a notice. Every process has to hear of the notice within this time.
const QUIET_TIME: Duration = Duration::from_secs(30);

/// A notice also covers the writes of the same process that follow within this time.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// The longest that a notice delays its write.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(3);

/// Nobody waits for changes below these names, or else another write announces them.
const UNANNOUNCED: [&str; 7] =
    [LEASES, "claims", "claims.now", "copies", "nodes", "probe", "tenants"];

/// Whether a process may stop polling its archive. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct Activity {
    idle_since: watch::Sender<Option<Instant>>,
    woken: Arc<Mutex<Option<Instant>>>,
}

/// Finds out whether a bucket is idle, with one request each time.
#[derive(Debug)]
pub struct ActivityWatch {
    store: ArchiveStore,
    /// The time and the tag of the notice and of each contender.
    signs: BTreeMap<Path, (i64, Option<String>)>,
    changed: Instant,
}

/// The objects of a bucket, with a notice after each change that other processes wait for.
#[derive(Debug, Clone)]
struct AnnouncingStore {
    objects: Arc<dyn ObjectStore>,
    activity: Activity,
    announced: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Debug)]
struct AnnouncingUpload {
    upload: Box<dyn MultipartUpload>,
    store: AnnouncingStore,
    path: Path,
}

impl Activity {
    /// Takes the cluster's word for whether the bucket is idle, unless this process knows better.
    pub fn set_idle(&self, is_idle: bool) {
        let woken = self.woken.lock();
        let is_idle = is_idle && woken.is_none_or(|at| at.elapsed() >= QUIET_TIME);
        self.idle_since.send_if_modified(|since| {
            let was_idle = since.is_some();
            *since = is_idle.then(|| since.unwrap_or_else(Instant::now));
            was_idle != is_idle
        });
    }

    /// Makes this process poll for a while, whatever its cluster says.
    pub fn wake(&self) {
        *self.woken.lock() = Some(Instant::now());
        self.set_idle(false);
    }
}

impl ActivityWatch {
    /// Starts to watch `store`, which is not idle at first.
    #[must_use]
    pub fn new(store: ArchiveStore) -> Self {
        Self { store, signs: BTreeMap::new(), changed: Instant::now() }
    }

    /// Returns whether the bucket is idle. If it has changed, this process wakes at once.
    ///
    /// # Errors
    /// When the store fails.
    #[chassis::boxed]
    pub async fn poll(&mut self) -> Result<bool, Error> {
        let listed = self.store.objects.list(Some(&Path::from(LEASES))).try_collect::<Vec<_>>();
        let (holders, signs): (Vec<_>, Vec<_>) = listed
            .await
            .map_err(|error| self.store.explain(&error))?
            .into_iter()
            .partition(|object| object.location.filename() == Some(HOLDER));
        let sign = |it: ObjectMeta| (it.location, (it.last_modified.timestamp_millis(), it.e_tag));
        let signs: BTreeMap<_, _> = signs.into_iter().map(sign).collect();
        // Without a holder, the bucket is not in use yet, or was emptied.
        if signs != self.signs || holders.is_empty() {
            (self.signs, self.changed) = (signs, Instant::now());
            self.store.wake();
        }
        Ok(self.changed.elapsed() >= QUIET_TIME)
    }
}

impl ArchiveStore {
    /// The same archive for a process that changes it or waits for changes. A directory costs nothing to poll, and is never idle.
    #[must_use]
    pub fn with_activity(self, activity: &Activity) -> Self {
        if !self.is_remote() {
            return self;
        }
        let (objects, announced) = (self.objects, Arc::default());
        let objects = Arc::new(AnnouncingStore { objects, activity: activity.clone(), announced });
        Self { objects, activity: activity.clone(), ..self }
    }

    /// As [`Activity::wake`].
    pub fn wake(&self) {
        self.activity.wake();
    }

    /// Whether a reader that has read the archive at `read_at` can do without reading it again now.
    #[must_use]
    pub fn is_idle_since(&self, read_at: Instant) -> bool {
        let since = *self.activity.idle_since.borrow();
        since.is_some_and(|since| since <= read_at) && read_at.elapsed() < IDLE_PAUSE_MAX
    }

    /// Waits between two reads: for `pause`, and then for as long as the archive stays idle, but at most `longest` in total.
    pub async fn pause(&self, pause: impl Future<Output = ()>, longest: Duration) {
        let (read_at, mut idle) = (Instant::now(), self.activity.idle_since.subscribe());
        pause.await;
        let has_changed = idle.wait_for(|since| since.is_none_or(|since| since > read_at));
        drop(timeout_at(read_at + longest, has_changed).await);
    }
}

impl AnnouncingStore {
    /// Passes on the result of a change to `path`, after a notice if that is needed.
    async fn announce<T>(&self, path: &Path, result: Result<T>) -> Result<T> {
        // An object that exists may be this process' own, after a lost response.
        let has_changed = matches!(result, Ok(_) | Err(object_store::Error::AlreadyExists { .. }));
        if path.parts().next().is_some_and(|top| UNANNOUNCED.contains(&top.as_ref())) {
            return result;
        }
        self.activity.wake();
        if has_changed {
            timeout(NOTICE_TIMEOUT, self.write_notice()).await.ok();
        }
        result
    }

    async fn write_notice(&self) {
        let mut announced = self.announced.lock().await;
        if announced.is_some_and(|at| at.elapsed() < NOTICE_INTERVAL) {
            return;
        }
        // The random content changes the object's tag, also within the same second.
        let (path, now) = (Path::from_iter([LEASES, "notice"]), Instant::now());
        let written = self.objects.put(&path, random_id().to_string().into()).await;
        *announced = written.is_ok().then_some(now);
    }
}

#[async_trait]
impl ObjectStore for AnnouncingStore {
    async fn put_opts(
        &self,
        path: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.announce(path, self.objects.put_opts(path, payload, options).await).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = self.objects.put_multipart_opts(path, options).await?;
        Ok(Box::new(AnnouncingUpload { upload, store: self.clone(), path: path.clone() }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.objects.get_opts(path, options).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let announce = move |path: Path| {
            let store = store.clone();
            async move { store.announce(&path, Ok(path.clone())).await }
        };
        self.objects.delete_stream(paths).and_then(announce).boxed()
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
        self.announce(to, self.objects.copy_opts(from, to, options).await).await
    }
}

impl fmt::Display for AnnouncingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(f)
    }
}

#[async_trait]
impl MultipartUpload for AnnouncingUpload {
    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        self.upload.put_part(part)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let completed = self.upload.complete().await;
        self.store.announce(&self.path, completed).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.upload.abort().await
    }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use tokio::time::{advance, sleep};

    use super::*;

    const PAUSE: Duration = Duration::from_secs(10);

    /// The same bucket as two processes see it.
    async fn processes() -> [ArchiveStore; 2] {
        let bucket = ArchiveStore::new("bucket", Arc::new(InMemory::new()));
        put(&bucket, "leases/1/holder.json").await;
        [(); 2].map(|()| bucket.clone().with_activity(&Activity::default()))
    }

    async fn put(store: &ArchiveStore, path: &str) {
        store.objects().put(&Path::from(path), "{}".into()).await.unwrap();
    }

    async fn is_idle_later(watch: &mut ActivityWatch) -> bool {
        watch.poll().await.unwrap();
        advance(QUIET_TIME).await;
        watch.poll().await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn only_changes_that_others_wait_for_end_the_idle_time() {
        let [watcher, writer] = processes().await;
        let mut watch = ActivityWatch::new(watcher);
        for (path, stays_idle) in [
            ("leases/1/holder.json", true),
            ("copies/0/1.json", true),
            ("claims/upkeep/7", true),
            ("leases/2/contender.json", false),
            ("inbox/2026-01-01/a.parquet", false),
            ("retention/2.json", false),
            ("varve.json", false),
        ] {
            assert!(is_idle_later(&mut watch).await);
            put(&writer, path).await;
            assert_eq!(watch.poll().await.unwrap(), stays_idle, "{path}");
        }
        assert!(is_idle_later(&mut watch).await);
        let mut upload = writer.objects().put_multipart(&Path::from("inbox/b")).await.unwrap();
        upload.complete().await.unwrap();
        assert!(!watch.poll().await.unwrap(), "an upload in parts");
        assert!(is_idle_later(&mut watch).await);
        writer.objects().delete(&Path::from("inbox/b")).await.unwrap();
        assert!(!watch.poll().await.unwrap(), "a deletion");
        writer.objects().delete(&Path::from("leases/1/holder.json")).await.unwrap();
        assert!(!is_idle_later(&mut watch).await, "a bucket without leases");
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_lasts_while_the_bucket_is_idle_and_no_longer_than_its_bound() {
        let [store, _] = processes().await;
        let report = async |meanwhile: &[(u64, bool)]| {
            for (after_s, is_idle) in meanwhile {
                sleep(Duration::from_secs(*after_s)).await;
                store.activity.set_idle(*is_idle);
            }
        };
        let paused = async |meanwhile: &[(u64, bool)]| {
            let began = Instant::now();
            tokio::join!(store.pause(sleep(PAUSE), IDLE_PAUSE_MAX), report(meanwhile));
            began.elapsed().as_secs()
        };
        assert_eq!(paused(&[]).await, 10, "the cluster has said nothing");
        assert_eq!(paused(&[(1, true)]).await, 10, "one more read follows the last change");
        assert_eq!(paused(&[(1, true)]).await, 3_600);
        assert_eq!(paused(&[(1, false), (1, true)]).await, 10, "a change during the pause");
        assert_eq!(paused(&[(100, false)]).await, 100);
        put(&store, "merges/1.json").await;
        store.activity.set_idle(true);
        assert_eq!(paused(&[]).await, 10, "the cluster has not seen this process' write yet");
    }
}
