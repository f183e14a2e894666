//! Targets that a server lists at a URL.

use std::time::Duration;

use client::HttpClient;
use client::api::{ask, get};
use config::sections::client::Http;
use config::sections::discovery::lists::HttpList;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderName, HeaderValue};

use super::list::{ListFormat, read_list};
use super::{Environment, Listing, Refreshed, period};
use crate::group::TargetGroup;

/// Tells the server how often it is asked, so that it can keep its answer for that time.
const INTERVAL_HEADER: HeaderName =
    HeaderName::from_static("x-prometheus-refresh-interval-seconds");

/// The list at one URL.
#[derive(Debug)]
pub(crate) struct HttpLists {
    client: HttpClient,
    url: String,
    interval: Duration,
}

impl HttpLists {
    pub(crate) fn new(
        settings: &Http<HttpList>,
        environment: &Environment,
    ) -> Result<Refreshed<Self>, String> {
        let client = environment.client(&settings.inline)?;
        let interval = period(settings.own.refresh_interval, Duration::from_secs(60));
        let url = settings.own.url.as_ref().to_owned();
        Ok(Refreshed { listing: Self { client, url, interval }, interval })
    }
}

impl Listing for HttpLists {
    async fn list(&mut self) -> Result<Vec<TargetGroup>, String> {
        let mut request = get(self.url.clone());
        request.headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        let seconds = HeaderValue::from_str(&self.interval.as_secs_f64().to_string());
        request.headers.insert(INTERVAL_HEADER, seconds.map_err(|error| error.to_string())?);
        let (headers, body) = ask(&self.client, request, self.interval).await?;
        let content_type =
            headers.get(CONTENT_TYPE).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let content_type = content_type.unwrap_or_default();
        if !is_json(&content_type) {
            return Err(format!("unsupported content type {content_type:?}"));
        }
        read_list(&body, ListFormat::Json, "__meta_url", &self.url)
    }
}

/// Whether this is JSON in UTF-8, the only charset that it may name.
fn is_json(content_type: &str) -> bool {
    let content_type = content_type.trim().to_ascii_lowercase();
    let Some(parameter) = content_type.strip_prefix("application/json") else { return false };
    let charset = parameter.strip_prefix(';').map(str::trim_start);
    parameter.is_empty() || matches!(charset, Some("charset=utf-8" | "charset=\"utf-8\""))
}

#[cfg(test)]
mod tests;
