//! An API server on loopback. It lists and watches as a real one does, and breaks off when it is told to.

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
pub(super) struct TestServer {
    url: String,
    shared: Shared,
}

#[derive(Clone)]
struct Shared {
    state: Arc<Mutex<ServerState>>,
    /// Wakes the watches.
    bell: watch::Sender<()>,
}

#[derive(Default)]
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
    version: u64,
    ended: u64,
    bookmarks: usize,
    is_cut: bool,
    bell: watch::Receiver<()>,
}

impl TestServer {
    pub(super) async fn start() -> Self {
        let shared = Shared { state: Arc::default(), bell: watch::Sender::new(()) };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let app = Router::new().fallback(answer).with_state(shared.clone());
        let tasks = chassis::Tasks::new();
        tasks.spawn("api-server", async move { axum::serve(listener, app).await.unwrap() });
        Self { url, shared }
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    fn change<T>(&self, change: impl FnOnce(&mut ServerState) -> T) -> T {
        let result = change(&mut self.shared.state.lock());
        self.shared.bell.send_replace(());
        result
    }

    pub(super) fn put(&self, kind: &str, mut object: Value) {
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

    pub(super) fn delete(&self, kind: &str, key: &str) {
        self.change(|state| {
            state.version += 1;
            let mut object = state.objects.remove(&(kind.to_owned(), key.to_owned())).unwrap();
            object["metadata"]["resourceVersion"] = json!(state.version.to_string());
            state.events.push((
                state.version,
                kind.to_owned(),
                json!({ "type": "DELETED", "object": object }),
            ));
        });
    }

    pub(super) fn set_away(&self, is_away: bool) {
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

    pub(super) fn cut_next_event(&self) {
        self.change(|state| state.cuts_next_event = true);
    }

    pub(super) fn end_watches(&self) {
        self.change(|state| state.ended += 1);
    }

    pub(super) fn forget_changes(&self, is_told_by_event: bool) {
        self.change(|state| {
            state.forgotten = state.version;
            state.is_told_by_event = is_told_by_event;
        });
    }

    /// Sends the version of now to the watch that there is, and waits until it has gone out.
    pub(super) async fn bookmark(&self) {
        self.wait(|state| state.watches == 1).await;
        let before = self.change(|state| {
            state.bookmarks += 1;
            state.bookmarks
        });
        self.wait(|state| state.bookmarks > before).await;
    }

    pub(super) fn forbid(&self, kind: &str) {
        let refusal =
            (StatusCode::FORBIDDEN, format!("{kind} is forbidden: this account cannot list it"));
        self.change(|state| state.refusals.insert(kind.to_owned(), refusal));
    }

    /// How often something was listed, by pages.
    pub(super) fn lists(&self) -> usize {
        self.shared.state.lock().lists.len()
    }

    pub(super) fn last_list(&self) -> String {
        self.shared.state.lock().lists.last().unwrap().clone()
    }

    /// Waits until all watches have ended.
    pub(super) async fn no_watches(&self) {
        self.wait(|state| state.watches == 0).await;
    }

    async fn wait(&self, is_so: impl Fn(&ServerState) -> bool) {
        let mut bell = self.shared.bell.subscribe();
        while !is_so(&self.shared.state.lock()) {
            bell.changed().await.unwrap();
        }
    }
}

fn key(object: &Value) -> String {
    let metadata = &object["metadata"];
    let name = metadata["name"].as_str().unwrap();
    metadata["namespace"]
        .as_str()
        .map_or(name.to_owned(), |namespace| format!("{namespace}/{name}"))
}

async fn answer(
    State(shared): State<Shared>,
    OriginalUri(uri): OriginalUri,
    Query(query): Query<BTreeMap<String, String>>,
) -> Response {
    let kind = uri.path().rsplit('/').next().unwrap().to_owned();
    let mut state = shared.state.lock();
    if let Some((status, message)) = state.refusals.get("").or(state.refusals.get(&kind)) {
        let body = json!({ "kind": "Status", "code": status.as_u16(), "message": message });
        return (*status, Json(body)).into_response();
    }
    if !query.contains_key("watch") {
        state.lists.push(uri.to_string());
        return Json(page(&state, &kind, &query)).into_response();
    }
    let version = query["resourceVersion"].parse().unwrap();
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
    let watch = Watch { shared, kind, version, ended, bookmarks, is_cut: false, bell };
    Body::from_stream(stream::unfold(watch, Watch::next)).into_response()
}

fn page(state: &ServerState, kind: &str, query: &BTreeMap<String, String>) -> Value {
    let limit: usize = query["limit"].parse().unwrap();
    let start: usize = query["continue"].parse().unwrap_or(0);
    let objects: Vec<&Value> =
        state.objects.iter().filter(|((of, _), _)| of == kind).map(|(_, object)| object).collect();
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
            .find(|(version, kind, _)| *version > self.version && *kind == self.kind)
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
