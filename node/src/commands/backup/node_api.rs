//! The client of `/api/v1/admin/backups/…`.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use archive::backup::{BackupPreparation, OBJECT_HEADER};
use archive::store::ArchiveStore;
use archive::store::remote::{ListQuery, ObjectList, ObjectPart, RemoteFolder, RemoteObject};
use async_trait::async_trait;
use axum::http::{HeaderMap, Method, StatusCode};
use bytes::Bytes;
use chassis::jitter;
use model::{Failure, FailureKind};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;
use transfer::endpoint::HttpEndpoint;
use url::form_urlencoded;
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_secs(150);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Pauses before a read is sent again. Together they outlast the restart of a node.
const RETRY_PAUSES_S: [u64; 5] = [1, 2, 4, 8, 15];

/// One backup, as a node serves it.
#[derive(Debug, Clone)]
pub(super) struct NodeApi {
    endpoint: HttpEndpoint,
    id: Uuid,
    /// Whose temporary directory is read; `None` for the archive.
    node: Option<u64>,
}

struct Response {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl NodeApi {
    /// A new backup.
    pub(super) fn new(endpoint: HttpEndpoint) -> Self {
        Self { endpoint, id: Uuid::new_v4(), node: None }
    }

    /// Starts the recovery copies, or waits a few more seconds for them.
    pub(super) async fn prepare(&self) -> Result<BackupPreparation, Failure> {
        self.data(&self.send(Method::POST, "").await?)
    }

    /// Has the nodes delete their temporary files. If this fails, they do so later.
    pub(super) async fn release(&self) {
        _ = self.send(Method::DELETE, "").await;
    }

    /// The temporary directory of a node, or the archive. Errors call it `name`.
    pub(super) fn store(&self, name: &str, node: Option<u64>) -> ArchiveStore {
        ArchiveStore::of_node(name, Arc::new(Self { node, ..self.clone() }))
    }

    async fn get(&self, route: &str, parameters: [(&str, String); 3]) -> Result<Response, Failure> {
        let node = self.node.map(|node| ("node", node.to_string()));
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(parameters)
            .extend_pairs(node)
            .finish();
        let mut pauses = RETRY_PAUSES_S.into_iter();
        loop {
            match (self.send(Method::GET, &format!("/{route}?{query}")).await, pauses.next()) {
                (Err(failure), Some(seconds)) if failure.is_retryable() => {
                    jitter::sleep(Duration::from_secs(seconds)).await;
                }
                (response, _) => return response,
            }
        }
    }

    async fn send(&self, method: Method, suffix: &str) -> Result<Response, Failure> {
        let path = format!("/api/v1/admin/backups/{}{suffix}", self.id);
        let request = self.endpoint.request(method, &path, Bytes::new());
        let silent = |error: client::ClientError| {
            self.failure(
                true,
                &format!("does not respond: {error}; is a node running there (--url)?"),
            )
        };
        let sent = self.endpoint.client.send_by(request, Instant::now() + TIMEOUT);
        let (mut response, mut body) = (Box::pin(sent).await.map_err(silent)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(silent)? {
            body.extend_from_slice(&chunk);
            if body.len() > RESPONSE_BYTES_MAX {
                return Err(self.unrecognized());
            }
        }
        let status = response.status;
        if status.is_success() {
            return Ok(Response { status, headers: response.headers.clone(), body });
        }
        let envelope: Value = serde_json::from_slice(&body).unwrap_or_default();
        let text: String = String::from_utf8_lossy(&body).trim().chars().take(500).collect();
        let reason = match (status, envelope["error"].as_str()) {
            (_, Some("admin APIs disabled")) => "start the node with --web.enable-admin-api",
            (StatusCode::UNAUTHORIZED, _) => "provide valid credentials with --http.config.file",
            (StatusCode::NOT_FOUND, _) => {
                "check --url, and upgrade the node if it is older than this program"
            }
            (_, error) => error.unwrap_or(&text),
        };
        let is_retryable = matches!(status.as_u16(), 429 | 502..=504);
        Err(self.failure(is_retryable, &format!("returned {status}: {reason}")))
    }

    fn data<T: DeserializeOwned>(&self, response: &Response) -> Result<T, Failure> {
        let envelope: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        T::deserialize(&envelope["data"]).map_err(|_| self.unrecognized())
    }

    fn unrecognized(&self) -> Failure {
        self.failure(false, "sent a response that this version does not recognize")
    }

    fn failure(&self, is_retryable: bool, what: &str) -> Failure {
        let kind = if is_retryable { FailureKind::Unavailable } else { FailureKind::Invalid };
        Failure::new(
            kind,
            "err-varve-backup-incomplete",
            format!("{} {what}", self.endpoint.shown("")),
        )
    }
}

#[async_trait]
impl RemoteFolder for NodeApi {
    async fn read(&self, path: &str, range: Range<u64>) -> Result<Option<ObjectPart>, Failure> {
        let (start, end) = (range.start.to_string(), range.end.to_string());
        let response =
            self.get("object", [("path", path.to_owned()), ("start", start), ("end", end)]).await?;
        if response.status == StatusCode::NO_CONTENT {
            return Ok(None);
        }
        let object = response.headers.get(OBJECT_HEADER).and_then(|value| {
            let (bytes, modified_ms) = value.to_str().ok()?.split_once(' ')?;
            let (bytes, modified_ms) = (bytes.parse().ok()?, modified_ms.parse().ok()?);
            Some(RemoteObject { path: path.to_owned(), bytes, modified_ms, e_tag: String::new() })
        });
        let object = object.ok_or_else(|| self.unrecognized())?;
        Ok(Some(ObjectPart { object, bytes: response.body.into() }))
    }

    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
        let ListQuery { prefix, after, is_flat } = query;
        let parameters = [("prefix", prefix), ("after", after), ("flat", is_flat.to_string())];
        self.data(&self.get("list", parameters).await?)
    }
}
