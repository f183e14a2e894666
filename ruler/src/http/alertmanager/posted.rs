//! `POST /alerts`: what a Prometheus and other senders say of their alerts.
//!
//! Of several alerts the valid ones are taken over, and the answer says what is wrong with the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, header};
use axum::response::Response;
use bytes::Bytes;
use model::TimestampMs;
use model::records::limits::VALUE_BYTES_MAX;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use url::{ParseError, Url};

use super::answer::{Invalid, Refusal};
use super::{BODY_BYTES_MAX, date, writer_of};
use crate::dispatch::Dispatcher;
use crate::dispatch::posted::PostedRecord;
use crate::records::packed::pack;

/// The most bytes of labels, annotations and link of one alert. Its record has 64 KiB.
const ALERT_BYTES_MAX: usize = 48 << 10;

/// The limit for its record, of which a merge may still change the times.
const RECORD_BYTES_MAX: usize = VALUE_BYTES_MAX - 256;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PostableAlert {
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
    #[serde(default, deserialize_with = "date::deserialize")]
    starts_at: Option<TimestampMs>,
    #[serde(default, deserialize_with = "date::deserialize")]
    ends_at: Option<TimestampMs>,
    #[serde(rename = "generatorURL")]
    generator_url: Option<String>,
}

/// `POST /alerts`
pub(super) async fn post(
    State(dispatcher): State<Arc<Dispatcher>>,
    request: Request,
) -> Result<Response, Refusal> {
    let tenant = writer_of(&dispatcher, &request)?;
    let alerts: Vec<PostableAlert> = read_body(request, "alerts").await?;
    for (index, alert) in alerts.iter().enumerate() {
        alert.check(index)?;
    }
    let now_ms = dispatcher.now_ms();
    let timeout_ms = dispatcher.routed(&tenant).await?.alerts.read().routing.resolve_timeout_ms();
    let records = alerts.into_iter().map(|alert| alert.into_record(now_ms, timeout_ms));
    let (mut valid, mut mistakes) = (Vec::new(), Vec::new());
    for record in records {
        match check_record(&record) {
            Ok(()) => valid.push(record),
            Err(mistake) => mistakes.push(mistake),
        }
    }
    dispatcher.post(&tenant, &valid).await?;
    match mistakes.is_empty() {
        true => Ok(Response::default()),
        false => Err(Refusal::senseless(mistakes.join("\n"))),
    }
}

/// Reads a JSON body as Go's `json.Decoder` does. `name` is what the API calls it.
///
/// # Errors
/// When it is missing, too large, or something else.
pub(super) async fn read_body<T: DeserializeOwned>(
    request: Request,
    name: &str,
) -> Result<T, Refusal> {
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, BODY_BYTES_MAX).await;
    let body: Bytes = body.map_err(|_| Refusal::too_large(BODY_BYTES_MAX))?;
    if body.trim_ascii().is_empty() {
        return Err(Refusal::invalid(Invalid::Required, format!("{name} in body is required")));
    }
    check_media_type(&parts.headers)?;
    config::json::read_first(&body).map_err(|error| match error.is_eof() {
        true => Refusal::malformed(name, "unexpected EOF"),
        false => Refusal::malformed(name, error),
    })
}

fn check_media_type(headers: &HeaderMap) -> Result<(), Refusal> {
    let given = headers.get(header::CONTENT_TYPE).filter(|value| !value.is_empty());
    let given = given.map(|value| String::from_utf8_lossy(value.as_bytes()));
    let given = given.as_deref().unwrap_or("application/octet-stream");
    let media_type = given.split(';').next().unwrap_or_default().trim();
    match media_type.eq_ignore_ascii_case("application/json") {
        true => Ok(()),
        false => Err(Refusal::media_type(media_type)),
    }
}

impl PostableAlert {
    /// Checks what the description of the API says.
    fn check(&self, index: usize) -> Result<(), Refusal> {
        let url = self.generator_url.as_deref().unwrap_or_default();
        // Go accepts hosts and ports that browsers do not, as in `http://:9090`. A bad link must not cost an alert.
        let lacks_scheme = || Url::parse(url) == Err(ParseError::RelativeUrlWithoutBase);
        if !matches!(url, "" | "*") && !url.starts_with('/') && lacks_scheme() {
            let message = format!("{index}.generatorURL in body must be of type uri: {url:?}");
            return Err(Refusal::invalid(Invalid::Type, message));
        }
        if self.labels.is_none() {
            let message = format!("{index}.labels in body is required");
            return Err(Refusal::invalid(Invalid::Required, message));
        }
        Ok(())
    }

    /// Adds what is missing.
    fn into_record(self, now_ms: TimestampMs, timeout_ms: i64) -> PostedRecord {
        let mut labels = self.labels.unwrap_or_default();
        labels.retain(|_, value| !value.is_empty());
        let (starts_at, ends_at) = (date::given(self.starts_at), date::given(self.ends_at));
        PostedRecord {
            labels,
            annotations: self.annotations.unwrap_or_default(),
            starts_at_ms: starts_at.or(ends_at).unwrap_or(now_ms),
            ends_at_ms: ends_at.unwrap_or(now_ms + timeout_ms),
            times_out: ends_at.is_none(),
            updated_at_ms: now_ms,
            generator_url: self.generator_url.unwrap_or_default(),
        }
    }
}

/// Checks what makes an alert senseless, in Alertmanager's words.
fn check_record(record: &PostedRecord) -> Result<(), String> {
    let PostedRecord { labels, annotations, .. } = record;
    if record.ends_at_ms < record.starts_at_ms {
        return Err("start time must be before end time".to_owned());
    }
    if labels.is_empty() {
        return Err("at least one label pair required".to_owned());
    }
    for (what, texts) in [("label set", labels), ("annotations", annotations)] {
        if texts.contains_key("") {
            return Err(format!("invalid {what}: invalid name \"\""));
        }
    }
    let (bytes, bytes_max) = match record.text_bytes() {
        // JSON's punctuation can fill the record of an alert with thousands of short labels.
        bytes if bytes <= ALERT_BYTES_MAX && labels.len() + annotations.len() > 1_000 => {
            (pack(record).len(), RECORD_BYTES_MAX)
        }
        bytes => (bytes, ALERT_BYTES_MAX),
    };
    if bytes > bytes_max {
        let alert = record.fingerprint();
        return Err(format!(
            "the alert {alert} has {bytes} bytes, but the limit is {bytes_max}; shorten its labels and annotations"
        ));
    }
    Ok(())
}
