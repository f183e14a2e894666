//! A Kubernetes API server on loopback. It gets, lists and watches as a real one does, and fails on request.
//!
//! A kind is named as in the API's paths, such as `pods`. Selectors are not applied.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{OriginalUri, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures::stream;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

/// An API server that does what the test says.
#[derive(Debug)]
pub struct KubernetesServer {
    url: String,
    shared: Shared,
}

#[derive(Debug, Clone)]
struct Shared {
    state: Arc<Mutex<ServerState>>,
    /// Wakes the watches.
    bell: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct ServerState {
    version: u64,
    /// By kind and key.
    objects: BTreeMap<(String, String), Value>,
    /// Each with its version, its kind, and its text.
    events: Vec<(u64, String, Value)>,
    /// Changes up to this version are forgotten.
    forgotten: u64,
    /// Whether that is reported by an event, rather than by the status.
    is_told_by_event: bool,
    cuts_next_event: bool,
    /// Counts up when all watches have to end.
    ended: u64,
    watches: usize,
    bookmarks: usize,
    /// What is answered instead of objects of a kind, or of all where there is no name.
    refusals: BTreeMap<String, (StatusCode, String)>,
    lists: Vec<String>,
}

/// One watch.
struct Watch {
    shared: Shared,
    kind: String,
    /// What the keys of its objects begin with.
    prefix: String,
    version: u64,
    ended: u64,
    bookmarks: usize,
    is_cut: bool,
    bell: watch::Receiver<()>,
}

impl KubernetesServer {
    /// Starts it on the current runtime. If that has one thread, calls without an await between them take effect together.
    pub fn start() -> Self {
        let (server, serving) = Self::bind();
        tokio::runtime::Handle::current().spawn(serving);
        server
    }

    /// Starts it on a thread of its own, which runs until the test ends.
    pub fn start_in_thread() -> Self {
        let (server, serving) = Self::bind();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        std::thread::spawn(move || runtime.expect("a runtime starts").block_on(serving));
        server
    }

    fn bind() -> (Self, impl Future<Output = ()> + Send) {
        let shared = Shared { state: Arc::default(), bell: watch::Sender::new(()) };
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
        listener.set_nonblocking(true).expect("the socket is open");
        let url = format!("http://{}", listener.local_addr().expect("the socket is bound"));
        let app = Router::new().fallback(answer).with_state(shared.clone());
        let serving = async move {
            let listener = tokio::net::TcpListener::from_std(listener).expect("the socket is open");
            axum::serve(listener, app).await.expect("it serves until the test ends");
        };
        (Self { url, shared }, serving)
    }

    /// Its base URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    fn change<T>(&self, change: impl FnOnce(&mut ServerState) -> T) -> T {
        let result = change(&mut self.shared.state.lock());
        self.shared.bell.send_replace(());
        result
    }

    /// Creates or replaces an object.
    pub fn put(&self, kind: &str, mut object: Value) {
        self.change(|state| {
            state.version += 1;
            object["metadata"]["resourceVersion"] = json!(state.version.to_string());
            let id = (kind.to_owned(), key(&object));
            let r#type = if state.objects.contains_key(&id) { "MODIFIED" } else { "ADDED" };
            state.events.push((
                state.version,
                kind.to_owned(),
                json!({ "type": r#type, "object": object }),
            ));
            state.objects.insert(id, object);
        });
    }

    /// Deletes the object with a key such as `NAMESPACE/NAME`.
    pub fn delete(&self, kind: &str, key: &str) {
        self.change(|state| {
            state.version += 1;
            let mut object =
                state.objects.remove(&(kind.to_owned(), key.to_owned())).expect("it exists");
            object["metadata"]["resourceVersion"] = json!(state.version.to_string());
            state.events.push((
                state.version,
                kind.to_owned(),
                json!({ "type": "DELETED", "object": object }),
            ));
        });
    }

    /// Ends all watches. While it is away, every request gets 503.
    pub fn set_away(&self, is_away: bool) {
        self.change(|state| {
            state.ended += 1;
            state.refusals.remove("");
            if is_away {
                let refusal =
                    (StatusCode::SERVICE_UNAVAILABLE, "the server is having a break".to_owned());
                state.refusals.insert(String::new(), refusal);
            }
        });
    }

    /// Cuts the connection in the middle of the next event.
    pub fn cut_next_event(&self) {
        self.change(|state| state.cuts_next_event = true);
    }

    /// Ends all watches, as their timeout would.
    pub fn end_watches(&self) {
        self.change(|state| state.ended += 1);
    }

    /// Rejects watches from earlier versions, by an event or by the status.
    pub fn forget_changes(&self, is_told_by_event: bool) {
        self.change(|state| {
            state.forgotten = state.version;
            state.is_told_by_event = is_told_by_event;
        });
    }

    /// Sends the version of now to the watch that there is, and waits until it has gone out.
    pub async fn bookmark(&self) {
        self.wait(|state| state.watches == 1).await;
        let before = self.change(|state| {
            state.bookmarks += 1;
            state.bookmarks
        });
        self.wait(|state| state.bookmarks > before).await;
    }

    /// Rejects new requests for a kind with 403.
    pub fn forbid(&self, kind: &str) {
        let refusal =
            (StatusCode::FORBIDDEN, format!("{kind} is forbidden: this account cannot list it"));
        self.change(|state| state.refusals.insert(kind.to_owned(), refusal));
    }

    /// Answers as if the definition of a kind were not installed.
    pub fn uninstall(&self, kind: &str) {
        let refusal = (StatusCode::NOT_FOUND, "the server could not find the requested resource");
        self.change(|state| state.refusals.insert(kind.to_owned(), (refusal.0, refusal.1.into())));
    }

    /// Undoes [`Self::forbid`] and [`Self::uninstall`].
    pub fn serve(&self, kind: &str) {
        self.change(|state| state.refusals.remove(kind));
    }

    /// How often something was listed, by pages.
    pub fn lists(&self) -> usize {
        self.shared.state.lock().lists.len()
    }

    /// The path and query of the last list.
    pub fn last_list(&self) -> String {
        self.shared.state.lock().lists.last().cloned().unwrap_or_default()
    }

    /// Waits until all watches have ended.
    pub async fn no_watches(&self) {
        self.wait(|state| state.watches == 0).await;
    }

    async fn wait(&self, is_so: impl Fn(&ServerState) -> bool) {
        let mut bell = self.shared.bell.subscribe();
        while !is_so(&self.shared.state.lock()) {
            bell.changed().await.expect("this has the sender");
        }
    }
}

fn key(object: &Value) -> String {
    let metadata = &object["metadata"];
    let name = metadata["name"].as_str().expect("an object has a name");
    metadata["namespace"]
        .as_str()
        .map_or(name.to_owned(), |namespace| format!("{namespace}/{name}"))
}

async fn answer(
    State(shared): State<Shared>,
    OriginalUri(uri): OriginalUri,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    let path: Vec<&str> = uri.path().split('/').collect();
    let (prefix, kind, name) = match path.as_slice() {
        [.., "namespaces", namespace, kind, name] => (format!("{namespace}/"), *kind, Some(*name)),
        [.., "namespaces", namespace, kind] => (format!("{namespace}/"), *kind, None),
        _ => (String::new(), path.last().copied().unwrap_or_default(), None),
    };
    let kind = kind.to_owned();
    let mut state = shared.state.lock();
    if let Some((status, message)) = state.refusals.get("").or(state.refusals.get(&kind)) {
        let body = json!({ "kind": "Status", "code": status.as_u16(), "message": message });
        return (*status, Json(body)).into_response();
    }
    if let Some(name) = name {
        let missing = json!({ "kind": "Status", "message": format!("{kind} {name:?} not found") });
        return match state.objects.get(&(kind, format!("{prefix}{name}"))) {
            Some(object) => Json(object).into_response(),
            None => (StatusCode::NOT_FOUND, Json(missing)).into_response(),
        };
    }
    if !query.contains_key("watch") {
        state.lists.push(uri.to_string());
        return Json(page(&state, &kind, &prefix, &query)).into_response();
    }
    let version = query["resourceVersion"].parse().expect("it is one of this server");
    if version < state.forgotten {
        let status =
            json!({ "kind": "Status", "code": 410, "message": "too old resource version" });
        return match state.is_told_by_event {
            true => format!("{}\n", json!({ "type": "ERROR", "object": status })).into_response(),
            false => (StatusCode::GONE, Json(status)).into_response(),
        };
    }
    state.watches += 1;
    let (ended, bookmarks) = (state.ended, state.bookmarks);
    drop(state);
    shared.bell.send_replace(());
    let bell = shared.bell.subscribe();
    let watch = Watch { shared, kind, prefix, version, ended, bookmarks, is_cut: false, bell };
    Body::from_stream(stream::unfold(watch, Watch::next)).into_response()
}

fn page(state: &ServerState, kind: &str, prefix: &str, query: &BTreeMap<String, String>) -> Value {
    let limit: usize = query["limit"].parse().expect("it is a number");
    let start: usize = query["continue"].parse().unwrap_or(0);
    let objects =
        state.objects.iter().filter(|((of, key), _)| of == kind && key.starts_with(prefix));
    let objects: Vec<&Value> = objects.map(|(_, object)| object).collect();
    let end = objects.len().min(start + limit);
    let next = if end < objects.len() { end.to_string() } else { String::new() };
    // As Go does it, an empty list is null.
    let items = Some(&objects[start..end]).filter(|items| !items.is_empty());
    json!({ "metadata": { "resourceVersion": state.version.to_string(), "continue": next }, "items": items })
}

impl Watch {
    /// The next piece of the answer. An error cuts the connection.
    async fn next(mut self) -> Option<(Result<String, io::Error>, Self)> {
        loop {
            if let Some(piece) = self.piece() {
                return piece.map(|piece| (piece, self));
            }
            self.bell.changed().await.ok()?;
        }
    }

    /// What there is to say, if anything; the inner `None` is the end.
    fn piece(&mut self) -> Option<Option<Result<String, io::Error>>> {
        let mut state = self.shared.state.lock();
        if self.is_cut {
            return Some(Some(Err(io::Error::other("cut"))));
        }
        if state.ended != self.ended {
            return Some(None);
        }
        let mut events = state.events.iter();
        let next = events
            .find(|(version, kind, event)| {
                *version > self.version
                    && *kind == self.kind
                    && key(&event["object"]).starts_with(&self.prefix)
            })
            .cloned();
        if let Some((version, _, event)) = next {
            let event = format!("{event}\n");
            if std::mem::take(&mut state.cuts_next_event) {
                self.is_cut = true;
                return Some(Some(Ok(event[..event.len() / 2].to_owned())));
            }
            self.version = version;
            return Some(Some(Ok(event)));
        }
        if state.bookmarks != self.bookmarks {
            state.bookmarks += 1;
            self.bookmarks = state.bookmarks;
            self.version = state.version;
            let object = json!({ "metadata": { "resourceVersion": state.version.to_string() } });
            drop(state);
            self.shared.bell.send_replace(());
            return Some(Some(Ok(format!(
                "{}\n",
                json!({ "type": "BOOKMARK", "object": object })
            ))));
        }
        None
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.shared.state.lock().watches -= 1;
        self.shared.bell.send_replace(());
    }
}
