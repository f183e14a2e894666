//! The client of the delete routes below `/api/v1/admin/tsdb`.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use axum::http::{Method, StatusCode, header};
use model::failure::FailureCause;
use model::{Labels, TimestampMs};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sources::varve::CALLER_HEADER;
use tokio::runtime::Runtime;
use transfer::api::{ApiClient, ApiError, ApiRequest, ApiResponse};
use url::form_urlencoded;

use crate::commands::server::{Server, runtime, seconds};

const EXAMPLES_MAX: usize = 3;

const UNKNOWN_OUTCOME: &str = "`varve delete ls` shows whether the request took effect";

#[derive(Debug)]
pub(super) struct DeleteApi {
    client: ApiClient,
    _runtime: Runtime,
}

/// Both ends are inclusive, and `None` is unbounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Bounds {
    pub(super) start_ms: Option<TimestampMs>,
    pub(super) end_ms: Option<TimestampMs>,
}

/// The ingesters' or a tier's part of a delete. Not every place has every count.
#[derive(Debug, Deserialize)]
pub(super) struct Counts {
    pub(super) series: Option<u64>,
    pub(super) samples: Option<u64>,
    pub(super) days: Option<u64>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Locations {
    pub(super) ingesters: Counts,
    pub(super) tiers: BTreeMap<String, Counts>,
    #[serde(default)]
    pub(super) files: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Preview {
    pub(super) tenant: String,
    pub(super) range: Bounds,
    pub(super) requested_range: Bounds,
    pub(super) series: u64,
    #[serde(flatten)]
    pub(super) locations: Locations,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Receipt {
    pub(super) id: u64,
    pub(super) state: String,
    pub(super) tenant: String,
    pub(super) user: String,
    pub(super) selectors: Vec<String>,
    pub(super) whole_tenant: bool,
    pub(super) range: Bounds,
    pub(super) requested_range: Bounds,
    pub(super) requested_ms: TimestampMs,
    pub(super) purge_at_ms: TimestampMs,
    pub(super) ended_ms: Option<TimestampMs>,
    pub(super) waiting_for: Option<String>,
    pub(super) purged: Locations,
    pub(super) not_deleted: Vec<String>,
}

impl Preview {
    pub(super) fn is_widened(&self) -> bool {
        self.range != self.requested_range
    }
}

pub(super) fn parse<T: DeserializeOwned>(json: &Value) -> anyhow::Result<T> {
    T::deserialize(json).context("the node sent a response that this version does not recognize")
}

impl DeleteApi {
    pub(super) fn new(server: &Server, tenant: Option<&str>) -> anyhow::Result<Self> {
        let runtime = runtime()?;
        Ok(Self { client: server.client(tenant, runtime.handle())?, _runtime: runtime })
    }

    /// The node's URL, without a password.
    pub(super) fn url(&self) -> String {
        self.client.shown("")
    }

    /// A few of the previewed series, without those of query sources.
    pub(super) fn examples(
        &self,
        selectors: &[&str],
        preview: &Preview,
    ) -> anyhow::Result<Vec<Labels>> {
        if preview.series == 0 {
            return Ok(Vec::new());
        }
        let selectors = if selectors.is_empty() { &[r#"{__name__!=""}"#][..] } else { selectors };
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(selectors.iter().map(|selector| ("match[]", *selector)))
            .append_pair("start", &seconds(preview.range.start_ms.unwrap_or(0)))
            .extend_pairs(preview.range.end_ms.map(|ms| ("end", seconds(ms))))
            .append_pair("limit", &EXAMPLES_MAX.to_string())
            .finish();
        let request = ApiRequest::get(&format!("/api/v1/series?{query}"));
        let response = self.client.call(&request.with_header(CALLER_HEADER, "varve-delete"))?;
        let series: Vec<BTreeMap<String, String>> = response.data()?;
        Ok(series.into_iter().map(Labels::from_pairs).collect())
    }

    pub(super) fn receipts(&self) -> anyhow::Result<Value> {
        Ok(self.send(Method::GET, "deletes", &[])?.data()?)
    }

    pub(super) fn receipt(&self, id: u64) -> anyhow::Result<Value> {
        Ok(self.send(Method::GET, &format!("deletes/{id}"), &[])?.data()?)
    }

    pub(super) fn preview(&self, route: &str, form: &[(&str, String)]) -> anyhow::Result<Value> {
        Ok(self.propose(route, &[form, &[("dry_run", "true".to_owned())]].concat())?.data()?)
    }

    /// Returns the id of the new delete.
    pub(super) fn create(&self, route: &str, form: &[(&str, String)]) -> anyhow::Result<u64> {
        let response = self.propose(route, form)?;
        let location = response.headers.get(header::LOCATION).and_then(|it| it.to_str().ok());
        let id = location.and_then(|path| path.rsplit('/').next()?.parse().ok());
        id.context("the delete was accepted, but the response has no id; see `varve delete ls`")
    }

    fn propose(&self, route: &str, form: &[(&str, String)]) -> anyhow::Result<ApiResponse> {
        // Fails unless the server is Varve. Prometheus and VictoriaMetrics would ignore `dry_run`, and delete without an undo.
        parse::<Vec<Receipt>>(&self.receipts()?)?;
        self.send(Method::POST, route, form)
    }

    /// Returns only a successful response.
    pub(super) fn send(
        &self,
        method: Method,
        route: &str,
        form: &[(&str, String)],
    ) -> anyhow::Result<ApiResponse> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
        let mut request =
            ApiRequest::new(method, &format!("/api/v1/admin/tsdb/{route}")).with_form(body);
        let is_change = !request.is_idempotent && form.iter().all(|(name, _)| *name != "dry_run");
        if is_change {
            request.hint = UNKNOWN_OUTCOME;
        }
        match self.client.call(&request) {
            Err(ApiError::Rejected(response)) => bail!(rejection(&response, route, is_change)),
            result => Ok(result?),
        }
    }
}

fn rejection(response: &ApiResponse, route: &str, is_change: bool) -> String {
    let message = response.message();
    let id = response.id_suffix();
    let reason = match response.status {
        // With 403, the message has its own remedy.
        StatusCode::INTERNAL_SERVER_ERROR if response.has_cause(FailureCause::AdminDisabled) => {
            "the admin API is off; --url must be a querier that was started with --web.enable-admin-api"
        }
        _ if response.has_cause(FailureCause::InvalidTenant) => {
            return format!(
                "{} returned {}: {message:.1000}; name the tenant with --tenant",
                response.url, response.status
            );
        }
        StatusCode::UNAUTHORIZED if response.error().is_none() => {
            "check --http.config.file and --tenant"
        }
        StatusCode::NOT_FOUND if route == "deletes" => {
            "--url must be a Varve node with the querier role and a version that supports deletes"
        }
        status if is_change && status.is_server_error() => {
            return format!(
                "{} returned {status}: {message:.1000}{id}; {UNKNOWN_OUTCOME}",
                response.url
            );
        }
        _ => message.as_str(),
    };
    format!("{} returned {}: {reason:.1000}{id}", response.url, response.status)
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, HeaderValue};
    use chassis::status::ERROR_ID;

    use super::*;

    #[test]
    fn the_remedy_depends_on_the_error_id_and_not_on_the_message() {
        for (status, cause, end) in [
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                FailureCause::AdminDisabled,
                "--web.enable-admin-api",
            ),
            (StatusCode::FORBIDDEN, FailureCause::AdminDisabled, "any text"),
            (StatusCode::BAD_REQUEST, FailureCause::InvalidTenant, "--tenant"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ERROR_ID, HeaderValue::from_static(cause.id()));
            let response =
                ApiResponse { url: String::new(), status, headers, body: "any text".into() };
            let text = rejection(&response, "delete_series", true);
            assert!(text.ends_with(end), "{text}");
        }
    }

    #[test]
    fn only_a_server_error_leaves_the_outcome_of_a_change_unknown() {
        for (status, body, is_change, is_unknown) in [
            (StatusCode::BAD_GATEWAY, "down", true, true),
            (StatusCode::BAD_GATEWAY, "down", false, false),
            (StatusCode::BAD_REQUEST, "invalid", true, false),
        ] {
            let response = ApiResponse {
                url: String::new(),
                status,
                headers: HeaderMap::new(),
                body: body.into(),
            };
            let text = rejection(&response, "delete_series", is_change);
            assert_eq!(text.ends_with(UNKNOWN_OUTCOME), is_unknown, "{text}");
        }
    }
}
