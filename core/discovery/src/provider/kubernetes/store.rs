//! Objects of one kind as an API server has them, and who wants to hear of their changes.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::object::Object;
use super::server::KubernetesError;

/// How many objects of one kind are kept. A Kubernetes is made for 150,000 pods.
const OBJECTS_MAX: usize = 500_000;

/// Identifies an object: what the API calls its kind, and its key there.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct ObjectId {
    pub kind: &'static str,
    pub key: Arc<str>,
}

/// The objects that a watch has found.
#[derive(Debug)]
pub(super) struct Store<T> {
    state: RwLock<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    objects: HashMap<Arc<str>, Arc<T>>,
    /// Whether they have been listed once.
    is_listed: bool,
    /// Why the last request has failed.
    failure: Option<KubernetesError>,
    listeners: Vec<Weak<Changes>>,
}

/// What has changed since somebody looked. Each object is there once, however often it has changed, so this does not
/// outgrow the stores.
#[derive(Debug, Default)]
pub(super) struct Changes {
    unseen: Mutex<News>,
    bell: Notify,
}

#[derive(Debug, Default)]
pub(super) struct News {
    pub objects: HashSet<ObjectId>,
    /// The last reason why a server could not be asked.
    pub failure: Option<String>,
    /// Whether one has answered since.
    pub has_recovered: bool,
}

impl<T: Object> Store<T> {
    pub(super) fn get(&self, key: &str) -> Option<Arc<T>> {
        self.state.read().objects.get(key).cloned()
    }

    pub(super) fn is_listed(&self) -> bool {
        self.state.read().is_listed
    }

    /// All objects, once they have been listed.
    pub(super) fn all(&self) -> Option<Vec<Arc<T>>> {
        let state = self.state.read();
        state.is_listed.then(|| state.objects.values().cloned().collect())
    }

    pub(super) fn failure(&self) -> Option<KubernetesError> {
        self.state.read().failure.clone()
    }

    /// Tells `listener` of changes from now on, and of all objects that are there.
    pub(super) fn subscribe(&self, listener: &Arc<Changes>) {
        let mut state = self.state.write();
        state.listeners.retain(|other| other.strong_count() > 0);
        state.listeners.push(Arc::downgrade(listener));
        listener.add(state.objects.keys().map(id::<T>));
    }

    /// Takes an object that is new or has changed. One that differs only in what is not kept of it changes nothing.
    ///
    /// # Errors
    /// When there are too many objects.
    pub(super) fn put(&self, object: T) -> Result<(), String> {
        let mut state = self.state.write();
        let key: Arc<str> = object.metadata().key().into();
        let earlier = state.objects.get(&key);
        if earlier.is_some_and(|earlier| **earlier == object) {
            return Ok(());
        }
        check_count::<T>(state.objects.len() + usize::from(earlier.is_none()))?;
        state.objects.insert(Arc::clone(&key), Arc::new(object));
        state.tell(|listener| listener.add([id::<T>(&key)]));
        Ok(())
    }

    pub(super) fn remove(&self, key: &str) {
        let mut state = self.state.write();
        if let Some((key, _)) = state.objects.remove_entry(key) {
            state.tell(|listener| listener.add([id::<T>(&key)]));
        }
    }

    /// Has these objects take the place of all others.
    pub(super) fn replace_all(&self, mut objects: HashMap<Arc<str>, Arc<T>>) {
        let mut state = self.state.write();
        let mut changed = HashSet::new();
        for (key, earlier) in &state.objects {
            match objects.get_mut(key) {
                Some(object) if *object == *earlier => *object = Arc::clone(earlier),
                _ => _ = changed.insert(Arc::clone(key)),
            }
        }
        changed.extend(objects.keys().filter(|key| !state.objects.contains_key(*key)).cloned());
        state.objects = objects;
        state.is_listed = true;
        state.failure = None;
        state.tell(|listener| listener.add(changed.iter().map(id::<T>)));
    }

    /// Says that the server answers.
    pub(super) fn confirm(&self) {
        let mut state = self.state.write();
        state.failure = None;
        state.tell(|listener| listener.add([]));
    }

    /// Says that the server does not answer, or not as it should.
    pub(super) fn fail(&self, error: KubernetesError) {
        let reason = format!("cannot watch {}: {error}", T::PLURAL);
        let mut state = self.state.write();
        state.failure = Some(error);
        state.tell(|listener| listener.fail(&reason));
    }
}

impl<T> Default for Store<T> {
    fn default() -> Self {
        let state = State {
            objects: HashMap::new(),
            is_listed: false,
            failure: None,
            listeners: Vec::new(),
        };
        Self { state: RwLock::new(state) }
    }
}

/// Refuses more objects than are kept.
///
/// # Errors
/// When there are too many.
pub(super) fn check_count<T: Object>(count: usize) -> Result<(), String> {
    match count {
        0..=OBJECTS_MAX => Ok(()),
        _ => Err(format!(
            "there are more than {OBJECTS_MAX} {}: restrict them with 'namespaces' or 'selectors'",
            T::PLURAL
        )),
    }
}

fn id<T: Object>(key: &Arc<str>) -> ObjectId {
    ObjectId { kind: T::PLURAL, key: Arc::clone(key) }
}

impl<T> State<T> {
    fn tell(&mut self, news: impl Fn(&Changes)) {
        self.listeners.retain(|listener| match listener.upgrade() {
            Some(listener) => {
                news(&listener);
                true
            }
            None => false,
        });
    }
}

impl Changes {
    /// Waits until there is something new, be it only that the server answers.
    pub(super) async fn next(&self) -> News {
        self.bell.notified().await;
        std::mem::take(&mut *self.unseen.lock())
    }

    fn add(&self, objects: impl IntoIterator<Item = ObjectId>) {
        let mut unseen = self.unseen.lock();
        unseen.objects.extend(objects);
        unseen.has_recovered = true;
        self.bell.notify_one();
    }

    fn fail(&self, reason: &str) {
        let mut unseen = self.unseen.lock();
        unseen.failure = Some(reason.to_owned());
        unseen.has_recovered = false;
        self.bell.notify_one();
    }
}
