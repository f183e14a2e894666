//! A store in memory whose requests take simulated time, and may fail before or after the store has done them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};

use super::{claimed_memory, lock};
use crate::store::ArchiveStore;

/// What becomes of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestFate {
    /// How long it takes on its way to the store, and as long again back.
    pub way: Duration,
    /// Whether the store does what it asks for. If not, its sender hears of a failure.
    pub is_done: bool,
    /// Whether its sender hears what the store says. If not, it hears of a failure all the same.
    pub is_answered: bool,
}

/// Decides what happens to a [`simulated`] store.
pub trait StoreConditions: fmt::Debug + Send + Sync {
    /// What becomes of the next request.
    fn fate(&self) -> RequestFate;

    /// What the store's clock shows, in milliseconds since 1970: it dates all objects.
    fn now_ms(&self) -> i64;
}

/// The simulated store. Clones are the same.
#[derive(Debug, Clone)]
struct SimulatedStore {
    memory: InMemory,
    conditions: Arc<dyn StoreConditions>,
    written_ms: Arc<Mutex<BTreeMap<Path, i64>>>,
}

/// An object that comes in parts.
#[derive(Debug)]
struct SimulatedUpload {
    store: SimulatedStore,
    location: Path,
    upload: Box<dyn MultipartUpload>,
}

/// The empty archive of some cluster, in memory, to which `conditions` apply. Clones are the same.
#[must_use]
pub fn simulated(conditions: Arc<dyn StoreConditions>) -> ArchiveStore {
    let (memory, written_ms) = (claimed_memory(), Arc::default());
    ArchiveStore::new("simulated:", Arc::new(SimulatedStore { memory, conditions, written_ms }))
}

fn failure(what: &str) -> Error {
    Error::Generic { store: "simulated", source: what.into() }
}

impl SimulatedStore {
    /// Sends a request.
    async fn send<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let RequestFate { way, is_done, is_answered } = self.conditions.fate();
        tokio::time::sleep(way).await;
        if !is_done {
            return Err(failure("503 Service Unavailable"));
        }
        let done = request.await;
        tokio::time::sleep(way).await;
        if is_answered { done } else { Err(failure("connection reset")) }
    }

    /// Writes an object.
    async fn write<T>(&self, to: &Path, request: impl Future<Output = Result<T>>) -> Result<T> {
        let written = async {
            let written = request.await?;
            lock(&self.written_ms).insert(to.clone(), self.conditions.now_ms());
            Ok(written)
        };
        self.send(written).await
    }

    fn date(&self, mut object: ObjectMeta) -> ObjectMeta {
        let written_ms = lock(&self.written_ms).get(&object.location).copied().unwrap_or_default();
        object.last_modified = std::time::UNIX_EPOCH.into();
        object.last_modified += Duration::from_millis(written_ms.unsigned_abs());
        object
    }
}

impl fmt::Display for SimulatedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated store")
    }
}

#[async_trait]
impl ObjectStore for SimulatedStore {
    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.write(location, self.memory.put_opts(location, payload, options)).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let upload = self.send(self.memory.put_multipart_opts(location, options)).await?;
        let (store, location) = (self.clone(), location.clone());
        Ok(Box::new(SimulatedUpload { store, location, upload }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let result = self.send(self.memory.get_opts(location, options)).await?;
        Ok(GetResult { meta: self.date(result.meta.clone()), ..result })
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let deleted = async move {
            let deleted = store.memory.delete_stream(locations).collect::<Vec<_>>().map(Ok);
            Ok::<_, Error>(stream::iter(store.send(deleted).await?))
        };
        deleted.try_flatten_stream().boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (store, prefix) = (self.clone(), prefix.cloned());
        let listed = async move {
            let listed = store.memory.list(prefix.as_ref()).try_collect::<Vec<_>>();
            let listed = store.send(listed).await?;
            Ok::<_, Error>(stream::iter(listed).map(move |object| Ok(store.date(object))))
        };
        listed.try_flatten_stream().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let mut listed = self.send(self.memory.list_with_delimiter(prefix)).await?;
        listed.objects = listed.objects.into_iter().map(|object| self.date(object)).collect();
        Ok(listed)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.write(to, self.memory.copy_opts(from, to, options)).await
    }
}

#[async_trait]
impl MultipartUpload for SimulatedUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (store, part) = (self.store.clone(), self.upload.put_part(data));
        async move { store.send(part).await }.boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.store.write(&self.location, self.upload.complete()).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.store.send(self.upload.abort()).await
    }
}

#[cfg(test)]
mod tests {
    use object_store::{ObjectStoreExt as _, PutMode};

    use super::*;

    /// Decides by turns, beginning with the last.
    #[derive(Debug)]
    struct Turns(Mutex<Vec<(bool, bool)>>);

    impl StoreConditions for Turns {
        fn fate(&self) -> RequestFate {
            let (is_done, is_answered) = lock(&self.0).pop().unwrap_or((true, true));
            RequestFate { way: Duration::from_secs(1), is_done, is_answered }
        }

        fn now_ms(&self) -> i64 {
            7_000
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_can_fail_before_and_after_it_was_done() {
        let turns = Mutex::new(vec![(true, false), (false, true)]);
        let store = simulated(Arc::new(Turns(turns)));
        let (objects, path, began) =
            (store.objects(), Path::from("a"), tokio::time::Instant::now());
        let create = async || objects.put_opts(&path, "1".into(), PutMode::Create.into()).await;
        assert!(matches!(create().await, Err(Error::Generic { .. })), "the store does not get it");
        assert!(matches!(create().await, Err(Error::Generic { .. })), "its answer gets lost");
        assert!(matches!(create().await, Err(Error::AlreadyExists { .. })));
        assert_eq!(began.elapsed(), Duration::from_secs(5));
        let listed: Vec<ObjectMeta> = objects.list(None).try_collect().await.unwrap();
        // Beside what says whose archive it is.
        assert_eq!(listed.len(), 2);
        assert_eq!(listed[0].last_modified.timestamp_millis(), 7_000);
        objects.delete(&path).await.unwrap();
        assert!(matches!(objects.head(&path).await, Err(Error::NotFound { .. })));
    }
}
