//! For tests, here and above: a store in memory that can be copied, cut off, and told that time has passed; and one for
//! simulations ([`simulated()`]).
//!
//! It is compiled always and linked by nobody else: behind a feature, everything above would be compiled twice.

mod simulated;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt as _, PutMultipartOptions, PutOptions, PutPayload, PutResult,
    Result,
};
use uuid::Uuid;

use crate::store::ArchiveStore;

pub use crate::random_id::seed as seed_ids;
pub use simulated::{RequestFate, StoreConditions, simulated};

/// The empty archive of some cluster, in memory.
#[must_use]
pub fn empty_archive() -> ArchiveStore {
    ArchiveStore::new("memory:", Arc::new(claimed_memory()))
}

/// What a cluster's nodes have joined, and nobody has written to.
fn claimed_memory() -> InMemory {
    let memory = InMemory::new();
    let store = ArchiveStore::new("memory:", Arc::new(memory.clone()));
    let claimed = store.claim(Uuid::nil()).now_or_never();
    claimed.expect("memory answers at once").expect("it is nobody's yet");
    memory
}

/// A store in memory. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct TestStore(Arc<Objects>);

#[derive(Debug)]
struct Objects {
    memory: InMemory,
    /// How far the store's clock is ahead of the machine's.
    ahead: Mutex<Duration>,
    /// How far it was when each object was written.
    written: Mutex<BTreeMap<Path, Duration>>,
    /// Requests that are still answered.
    answers: AtomicU64,
    /// Whether it changes a byte of each object that is put.
    corrupts: AtomicBool,
}

impl TestStore {
    /// The store, as an archive has it.
    #[must_use]
    pub fn open(&self) -> ArchiveStore {
        let objects: Arc<dyn ObjectStore> = Arc::<Objects>::clone(&self.0);
        ArchiveStore::new("memory:", objects)
    }

    /// Another store with the same objects.
    #[must_use]
    pub fn copy(&self) -> Self {
        let objects = Objects { memory: self.0.memory.fork(), ..Objects::default() };
        *lock(&objects.ahead) = *lock(&self.0.ahead);
        lock(&objects.written).clone_from(&lock(&self.0.written));
        Self(Arc::new(objects))
    }

    /// Answers so many more requests, and none after that.
    pub fn cut_off_after(&self, requests: u64) {
        self.0.answers.store(requests, Ordering::SeqCst);
    }

    /// Answers again, however many requests come.
    pub fn reconnect(&self) {
        self.cut_off_after(u64::MAX);
    }

    /// Sets whether the store changes a byte of each new object, without an error.
    pub fn set_corrupting(&self, corrupts: bool) {
        self.0.corrupts.store(corrupts, Ordering::SeqCst);
    }

    /// Moves the store's clock on.
    pub fn advance(&self, by: Duration) {
        *lock(&self.0.ahead) += by;
    }

    /// Writes an object, whatever is there.
    ///
    /// # Panics
    /// Never: memory takes it.
    pub async fn put(&self, path: &Path, text: &'static str) {
        self.0.memory.put(path, text.into()).await.expect("memory takes it");
    }

    /// Deletes an object.
    ///
    /// # Panics
    /// When there is none.
    pub async fn delete(&self, path: &Path) {
        self.0.memory.delete(path).await.expect("it is there");
    }

    /// Changes a byte in the middle of an object.
    ///
    /// # Panics
    /// When there is none.
    pub async fn damage(&self, path: &Path) {
        self.0.damage(path).await.expect("it is there");
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for Objects {
    fn default() -> Self {
        Self {
            memory: InMemory::new(),
            ahead: Mutex::default(),
            written: Mutex::default(),
            answers: AtomicU64::new(u64::MAX),
            corrupts: AtomicBool::new(false),
        }
    }
}

impl Objects {
    fn answer(&self) -> Result<()> {
        let left = |left: u64| left.checked_sub(1);
        match self.answers.try_update(Ordering::SeqCst, Ordering::SeqCst, left) {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::Generic { store: "test", source: "it was cut off".into() }),
        }
    }

    async fn damage(&self, path: &Path) -> Result<()> {
        let mut bytes = self.memory.get(path).await?.bytes().await?.to_vec();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        self.memory.put(path, bytes.into()).await.map(drop)
    }

    fn date(&self, mut object: ObjectMeta) -> ObjectMeta {
        object.last_modified +=
            lock(&self.written).get(&object.location).copied().unwrap_or_default();
        object
    }
}

impl fmt::Display for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("test store")
    }
}

#[async_trait]
impl ObjectStore for Objects {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.answer()?;
        let result = self.memory.put_opts(location, payload, options).await?;
        if self.corrupts.load(Ordering::SeqCst) {
            self.damage(location).await?;
        }
        let ahead = *lock(&self.ahead);
        lock(&self.written).insert(location.clone(), ahead);
        Ok(result)
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.answer()?;
        self.memory.put_multipart_opts(location, options).await
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.answer()?;
        let result = self.memory.get_opts(location, options).await?;
        Ok(GetResult { meta: self.date(result.meta.clone()), ..result })
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        match self.answer() {
            Ok(()) => self.memory.delete_stream(locations),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        if let Err(error) = self.answer() {
            return stream::iter([Err(error)]).boxed();
        }
        let written = lock(&self.written).clone();
        let date = move |mut object: ObjectMeta| {
            object.last_modified += written.get(&object.location).copied().unwrap_or_default();
            object
        };
        self.memory.list(prefix).map(move |object| object.map(&date)).boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.answer()?;
        self.memory.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.answer()?;
        self.memory.copy_opts(from, to, options).await
    }
}
