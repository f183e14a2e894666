//! The requests of an import. All are idempotent, so they are retried while a node or its store restarts.

use std::time::Duration;

use archive::imports::{ImportTarget, PieceId, PieceManifest, PieceState, PieceStatus};
use bytes::Bytes;
use http::{Method, StatusCode};
use model::failure::FailureCause;
use model::relabel::LabelMap;
use model::{Day, Labels, TimeRange};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};
use url::form_urlencoded;

use super::error::ImportFailure;
use crate::api::{ApiClient, ApiError, ApiRequest, ApiResponse, RetryLimit};

const IMPORTS: &str = "/api/v1/admin/imports";

/// For one request, which may carry a file of 64 MiB.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A node is busy during a merge, which can take longer than any limit.
const RETRY: RetryLimit = RetryLimit { waits_while_busy: true, ..RetryLimit::seconds(600) };

/// For the first request: a node that has just started may not have opened the archive yet.
const FIRST_RETRY: RetryLimit = RetryLimit { time: Duration::from_secs(15), ..RETRY };

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The most series of a response.
const SERIES_MAX: &str = "20000";

/// The tenant is missing or invalid, or the login has no access to it.
const TENANT_ERRORS: [FailureCause; 2] = [FailureCause::InvalidTenant, FailureCause::ForeignTenant];

/// The cluster that is imported into.
#[derive(Debug)]
pub(super) struct ImportApi<'a> {
    pub(super) varve: &'a ApiClient,
}

impl From<ApiError> for ImportFailure {
    fn from(error: ApiError) -> Self {
        let ApiError::Rejected(response) = &error else { return Self::Cluster(error.to_string()) };
        if response.has_cause(FailureCause::ImportIncomplete) {
            return Self::LostUpload(error.to_string());
        }
        let remedy = match response.status {
            StatusCode::UNAUTHORIZED => "; check the credentials in --http.config.file",
            StatusCode::NOT_FOUND => {
                "; --url must name an upgraded node that is not only a gateway"
            }
            StatusCode::PAYLOAD_TOO_LARGE => "; raise the body limit of any proxy before the node",
            _ if TENANT_ERRORS.iter().any(|cause| response.has_cause(*cause)) => "; check --tenant",
            _ => "",
        };
        Self::Cluster(format!("{error}{remedy}"))
    }
}

impl ImportApi<'_> {
    /// What the cluster keeps and has, if `newest` is the source's newest day.
    pub(super) fn target(&self, newest: Day) -> Result<ImportTarget, ImportFailure> {
        self.get(&format!("{IMPORTS}?newest={newest}"))
    }

    pub(super) fn put_file(
        &self,
        day: Day,
        id: PieceId,
        name: &str,
        bytes: Bytes,
    ) -> Result<(), ImportFailure> {
        let path = format!("{IMPORTS}/{day}/{id}/{name}");
        let request = ApiRequest::new(Method::PUT, &path);
        self.call(request.with_body("application/octet-stream", bytes)).map(drop)
    }

    /// Waits while too many days are not merged yet.
    pub(super) fn put_manifest(
        &self,
        day: Day,
        id: PieceId,
        manifest: &PieceManifest,
    ) -> Result<(), ImportFailure> {
        let json = serde_json::to_vec(manifest).expect("a manifest has only strings as keys");
        let path = format!("{IMPORTS}/{day}/{id}");
        let request = ApiRequest::new(Method::PUT, &path);
        self.call(request.with_body("application/json", json.into())).map(drop)
    }

    /// Waits until an uploaded day is merged or queryable, or has failed.
    pub(super) fn await_state(
        &self,
        day: Day,
        id: PieceId,
        state: PieceState,
    ) -> Result<PieceStatus, ImportFailure> {
        let wait = if state == PieceState::Merged { "merged" } else { "queryable" };
        loop {
            let start = Instant::now();
            let status: PieceStatus = self.get(&format!("{IMPORTS}/{day}/{id}?wait={wait}"))?;
            if status.state == PieceState::Unknown {
                let error = format!("the archive no longer has the uploaded files of {day}");
                return Err(ImportFailure::LostUpload(error));
            }
            if [state, PieceState::Queryable, PieceState::Failed].contains(&status.state) {
                return Ok(status);
            }
            self.varve.runtime.block_on(async { sleep_until(start + POLL_INTERVAL_MIN).await });
        }
    }

    /// Some of the series that match one of `selectors`.
    pub(super) fn series(
        &self,
        selectors: &[String],
        range: TimeRange,
    ) -> Result<Vec<Labels>, ImportFailure> {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(selectors.iter().map(|selector| ("match[]", selector)))
            .append_pair("start", &(range.start_ms / 1000).to_string())
            .append_pair("end", &(range.end_ms / 1000).to_string())
            .append_pair("limit", SERIES_MAX)
            .finish();
        let series: Vec<LabelMap> = self.call(ApiRequest::query("/api/v1/series", form))?.data()?;
        Ok(series.into_iter().map(Labels::from_pairs).collect())
    }

    /// Whether the tenant has any series in `range`.
    pub(super) fn has_series(&self, range: TimeRange) -> Result<bool, ImportFailure> {
        let (start, end) = (range.start_ms / 1000, range.end_ms / 1000);
        let names: Vec<String> = self.get(&format!("/api/v1/labels?start={start}&end={end}"))?;
        Ok(!names.is_empty())
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ImportFailure> {
        Ok(self.call(ApiRequest::get(path))?.data()?)
    }

    fn call(&self, request: ApiRequest) -> Result<ApiResponse, ImportFailure> {
        let retry = if self.varve.has_responded() { RETRY } else { FIRST_RETRY };
        let request = ApiRequest { is_idempotent: true, timeout: TIMEOUT, retry, ..request };
        Ok(self.varve.call(&request)?)
    }
}
