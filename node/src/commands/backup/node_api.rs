//! The client of `/api/v1/admin/backups/…`.

use std::ops::Range;
use std::sync::Arc;

use archive::backup::{BackupPreparation, OBJECT_HEADER};
use archive::store::ArchiveStore;
use archive::store::remote::{ListQuery, ObjectList, ObjectPart, RemoteFolder, RemoteObject};
use async_trait::async_trait;
use axum::http::{Method, StatusCode};
use model::failure::FailureCause;
use model::{Failure, FailureKind};
use transfer::api::{ApiClient, ApiError, ApiRequest, ApiResponse, Retries, RetryLimit};
use url::form_urlencoded;
use uuid::Uuid;

/// For the recovery copies, which a leader change can interrupt.
const PREPARE_RETRY: RetryLimit = RetryLimit { attempts: 4, ..RetryLimit::seconds(15) };

/// One backup, as a node serves it.
#[derive(Debug, Clone)]
pub(super) struct NodeApi {
    client: ApiClient,
    id: Uuid,
    /// Whose temporary directory is read; `None` for the archive.
    node: Option<u64>,
}

impl NodeApi {
    /// Starts a backup, and waits until the leaders of all partitions have written their recovery copies.
    pub(super) async fn prepare(client: ApiClient) -> Result<(Self, BackupPreparation), Failure> {
        let mut api = Self { client, id: Uuid::new_v4(), node: None };
        let mut retries = Retries::new(PREPARE_RETRY);
        loop {
            let response = api.send(Method::POST, "", RetryLimit::NONE).await;
            let error = match response.and_then(|it| it.data::<BackupPreparation>()) {
                Ok(prepared) if prepared.ready => return Ok((api, prepared)),
                // The node has waited already.
                Ok(_) => continue,
                Err(error) => error,
            };
            api.release().await;
            if !error.is_temporary() || !api.client.wait_to_retry(&mut retries, &error).await {
                return Err(api.failure(&error));
            }
            // Nodes do not resume a backup that has failed.
            api.id = Uuid::new_v4();
        }
    }

    /// Has the nodes delete their temporary files. If this fails, they do so later.
    pub(super) async fn release(&self) {
        _ = self.send(Method::DELETE, "", RetryLimit::NONE).await;
    }

    /// The temporary directory of a node, or the archive. Errors call it `name`.
    pub(super) fn store(&self, name: &str, node: Option<u64>) -> ArchiveStore {
        ArchiveStore::of_node(name, Arc::new(Self { node, ..self.clone() }))
    }

    async fn get(
        &self,
        route: &str,
        parameters: [(&str, String); 3],
    ) -> Result<ApiResponse, Failure> {
        let node = self.node.map(|node| ("node", node.to_string()));
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(parameters)
            .extend_pairs(node)
            .finish();
        let response =
            self.send(Method::GET, &format!("/{route}?{query}"), RetryLimit::TRANSFER).await;
        response.map_err(|error| self.failure(&error))
    }

    async fn send(
        &self,
        method: Method,
        suffix: &str,
        retry: RetryLimit,
    ) -> Result<ApiResponse, ApiError> {
        let path = format!("/api/v1/admin/backups/{}{suffix}", self.id);
        let request = ApiRequest { retry, ..ApiRequest::new(method, &path) };
        self.client.send(&request).await
    }

    fn failure(&self, error: &ApiError) -> Failure {
        let text = match error {
            ApiError::Rejected(response) => {
                format!(
                    "{} returned {}: {}",
                    self.client.shown(""),
                    response.status,
                    reason(response)
                )
            }
            _ => error.to_string(),
        };
        let kind =
            if error.is_temporary() { FailureKind::Unavailable } else { FailureKind::Invalid };
        Failure::new(kind, "err-varve-backup-incomplete", text)
    }
}

fn reason(response: &ApiResponse) -> String {
    let message = response.message();
    let remedy = match response.status {
        _ if response.has_cause(FailureCause::AdminDisabled) => {
            "start the node with --web.enable-admin-api"
        }
        StatusCode::UNAUTHORIZED => "provide valid credentials with --http.config.file",
        StatusCode::NOT_FOUND => {
            "check --url, and upgrade the node if it is older than this program"
        }
        _ => return message + response.id_suffix().as_str(),
    };
    remedy.to_owned()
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
        let object =
            object.ok_or_else(|| self.failure(&response.unrecognized("it is no object")))?;
        Ok(Some(ObjectPart { object, bytes: response.body.into() }))
    }

    async fn list(&self, query: ListQuery) -> Result<ObjectList, Failure> {
        let ListQuery { prefix, after, is_flat } = query;
        let parameters = [("prefix", prefix), ("after", after), ("flat", is_flat.to_string())];
        self.get("list", parameters).await?.data().map_err(|error| self.failure(&error))
    }
}
