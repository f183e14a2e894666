//! Follows the objects of one kind: lists them, and then hears of each change.
//!
//! The changes begin at the version of the list. An API server ends each watch after a while, or has it cut; the next one
//! begins where the last whole event was. Only when it no longer knows that version, they are listed again. While it is
//! away, everything stays.

use std::any::Any;
use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::{Backoff, Tasks, jitter};
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::oneshot;
use url::form_urlencoded::byte_serialize;

use super::login::Login;
use super::object::{Object, or_default};
use super::server::{KubernetesApi, KubernetesError, unreadable};
use super::store::{Store, check_count};

/// How many objects are asked for at once.
const PAGE_OBJECTS: usize = 500;

/// How long a page may take.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a watch lasts, about. It is short, so that a server that has vanished without a word is soon noticed.
const WATCH: Duration = Duration::from_secs(120);

/// How much later than that a server may end it.
const WATCH_GRACE: Duration = Duration::from_secs(30);

/// How long an event may be. Objects have at most 1.5 MiB in the server's store, which is not JSON.
const EVENT_BYTES_MAX: usize = 16 << 20;

/// Between two requests for the same objects. After failures it grows.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The longest pause while a resource is not defined, so that its objects take effect soon after it is installed.
const UNDEFINED_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The watches of a process. Sections that need the same objects of a server share one.
#[derive(Debug, Clone)]
pub(crate) struct Watches {
    running: Arc<Mutex<HashMap<WatchId, Weak<dyn Any + Send + Sync>>>>,
    pub(super) pause: Duration,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct WatchId {
    login: Login,
    path: String,
}

/// Objects that are being watched. The watch ends with the last one who has this.
#[derive(Debug)]
pub(super) struct WatchedObjects<T> {
    pub store: Arc<Store<T>>,
    _wanted: oneshot::Sender<Infallible>,
}

pub(super) type Watched<T> = Arc<WatchedObjects<T>>;

struct Watcher<T> {
    server: KubernetesApi,
    /// With its selectors, so that more parameters can follow.
    path: String,
    store: Arc<Store<T>>,
    /// The version up to which all changes are known.
    version: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Page<T> {
    metadata: PageMetadata,
    /// An empty list may be `null`.
    items: Option<Vec<T>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PageMetadata {
    resource_version: String,
    /// Where the next page begins; empty on the last one.
    #[serde(default, deserialize_with = "or_default")]
    r#continue: String,
}

/// What any event has.
#[derive(Debug, Deserialize)]
struct EventHead {
    r#type: String,
    object: ObjectHead,
}

/// An object, or a text that says what is wrong.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ObjectHead {
    #[serde(deserialize_with = "or_default")]
    metadata: ObjectVersion,
    #[serde(deserialize_with = "or_default")]
    code: u16,
    #[serde(deserialize_with = "or_default")]
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ObjectVersion {
    resource_version: String,
}

#[derive(Debug, Deserialize)]
struct Event<T> {
    object: T,
}

impl Default for Watches {
    fn default() -> Self {
        Self { running: Arc::default(), pause: PAUSE }
    }
}

impl Watches {
    /// Joins a watch, or begins it. `path` names the objects.
    pub(super) fn join<T: Object>(
        &self,
        server: &KubernetesApi,
        path: String,
        tasks: &Tasks,
    ) -> Watched<T> {
        let id = WatchId { login: server.login.clone(), path: path.clone() };
        let mut running = self.running.lock();
        let same = running.get(&id).and_then(Weak::upgrade);
        if let Some(watched) = same.and_then(|watched| watched.downcast().ok()) {
            return watched;
        }
        running.retain(|_, watched| watched.strong_count() > 0);

        let (wanted, unwanted) = oneshot::channel();
        let watched = Arc::new(WatchedObjects { store: Arc::default(), _wanted: wanted });
        let any: Arc<dyn Any + Send + Sync> = Arc::clone(&watched) as _;
        running.insert(id, Arc::downgrade(&any));
        let store = Arc::clone(&watched.store);
        let watcher = Watcher { server: server.clone(), path, store, version: None };
        let pause = self.pause;
        tasks.spawn_until_stopping("kubernetes-watch", async move {
            tokio::select! {
                () = watcher.run(pause) => {}
                _ = unwanted => {}
            }
        });
        watched
    }
}

impl<T: Object> Watcher<T> {
    async fn run(mut self, pause_min: Duration) {
        let mut backoff = Backoff::new(pause_min, PAUSE_MAX);
        let mut pause = backoff.next_delay();
        loop {
            let result = match self.version.clone() {
                None => self.list().await,
                Some(version) => self.watch(&version).await,
            };
            match result {
                Ok(()) => {
                    backoff.reset();
                    pause = backoff.next_delay();
                }
                // The server no longer has the changes since that version.
                Err(error) if error.is(StatusCode::GONE) => self.version = None,
                Err(error) => {
                    pause = backoff.next_delay();
                    if error.is(StatusCode::NOT_FOUND) {
                        pause = pause.min(UNDEFINED_PAUSE_MAX);
                    }
                    self.store.fail(error);
                }
            }
            jitter::sleep(pause).await;
        }
    }

    async fn list(&mut self) -> Result<(), KubernetesError> {
        let (mut objects, mut next) = (HashMap::new(), String::new());
        loop {
            let path = format!("{}&limit={PAGE_OBJECTS}&continue={next}", self.path);
            let body = self.server.read(&path, PAGE_TIMEOUT).await?;
            let page: Page<T> = serde_json::from_slice(&body).map_err(unreadable)?;
            for object in page.items.into_iter().flatten() {
                objects.insert(object.metadata().key().into(), Arc::new(object));
            }
            check_count::<T>(objects.len()).map_err(KubernetesError::other)?;
            if page.metadata.r#continue.is_empty() {
                self.store.replace_all(objects);
                self.version = Some(page.metadata.resource_version);
                return Ok(());
            }
            next = byte_serialize(page.metadata.r#continue.as_bytes()).collect();
        }
    }

    /// Takes changes until the watch ends.
    async fn watch(&mut self, version: &str) -> Result<(), KubernetesError> {
        let watch = jitter::spread(WATCH);
        let path = format!(
            "{}&watch=true&allowWatchBookmarks=true&timeoutSeconds={}&resourceVersion={version}",
            self.path,
            watch.as_secs(),
        );
        let mut response = self.server.ask(&path, watch + WATCH_GRACE).await?;
        self.store.confirm();
        let mut event = Vec::new();
        // However it ends, the next one goes on from there.
        while let Ok(Some(chunk)) = response.chunk().await {
            for part in chunk.split_inclusive(|byte| *byte == b'\n') {
                event.extend_from_slice(part);
                if part.ends_with(b"\n") {
                    self.take(&event)?;
                    event.clear();
                } else if event.len() > EVENT_BYTES_MAX {
                    let reason = format!("an event is longer than {} MiB", EVENT_BYTES_MAX >> 20);
                    return Err(KubernetesError::other(reason));
                }
            }
        }
        Ok(())
    }

    fn take(&mut self, event: &[u8]) -> Result<(), KubernetesError> {
        // After an event that cannot be taken, only a new list tells how things are.
        self.version = None;
        let head: EventHead = serde_json::from_slice(event).map_err(unreadable)?;
        match head.r#type.as_str() {
            "ERROR" => {
                let ObjectHead { code, message, .. } = head.object;
                return Err(KubernetesError { status: Some(code), message });
            }
            // Only says how far all changes have been sent.
            "BOOKMARK" => {}
            kind => {
                let Event::<T> { object } = serde_json::from_slice(event).map_err(unreadable)?;
                match kind {
                    "DELETED" => self.store.remove(&object.metadata().key()),
                    _ => self.store.put(object).map_err(KubernetesError::other)?,
                }
            }
        }
        self.version = Some(head.object.metadata.resource_version);
        Ok(())
    }
}

#[cfg(test)]
impl<T: Object> WatchedObjects<T> {
    /// Objects that nobody watches.
    pub(super) fn of(objects: impl Iterator<Item = T>) -> Watched<T> {
        let watched = Self { store: Arc::default(), _wanted: oneshot::channel().0 };
        let objects = objects.map(|object| (object.metadata().key().into(), Arc::new(object)));
        watched.store.replace_all(objects.collect());
        Arc::new(watched)
    }
}
