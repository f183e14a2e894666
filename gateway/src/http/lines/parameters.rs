//! What the URL of a push specifies: labels, the precision of timestamps, and a default timestamp.
//!
//! `db` and `bucket` do not affect what is stored. Other parameters, such as `org`, are ignored.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use exposition::influx::InfluxPrecision;
use model::labels::METRIC_NAME;
use model::{Failure, FailureKind, TimestampMs};

use crate::labels::shown;
use crate::lines::ExtraLabels;

#[derive(Debug)]
pub(super) struct Parameters {
    pub(super) extra: ExtraLabels,
    pub(super) precision: InfluxPrecision,
    pub(super) timestamp_ms: Option<TimestampMs>,
    /// The beginning of the name of the Influx database or bucket.
    pub(super) database: Option<String>,
}

impl Parameters {
    /// `grouping_key` is the part of a Pushgateway path after `/metrics/`.
    pub(super) fn parse(query: &str, grouping_key: Option<&str>) -> Result<Self, Failure> {
        let mut labels = grouping_key.map(grouping_labels).transpose()?.unwrap_or_default();
        let (mut precision, mut timestamp_ms, mut database) =
            (InfluxPrecision::Detected, None, None);
        for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
            let expected = |what| invalid(&name, &value, what);
            match &*name {
                "extra_label" => {
                    let (name, value) =
                        value.split_once('=').ok_or_else(|| expected("name=value"))?;
                    labels.insert(label_name(name)?, value.to_owned());
                }
                "precision" => {
                    precision = InfluxPrecision::parse(&value)
                        .ok_or_else(|| expected("ns, us, ms, s, m or h"))?;
                }
                "timestamp" => {
                    timestamp_ms =
                        Some(value.parse().map_err(|_| expected("milliseconds since 1970"))?);
                }
                // `-` is the usual placeholder. A bucket may be a database with its default retention policy.
                "db" | "bucket" if !matches!(&*value, "" | "-") => {
                    let name = value.trim_end_matches("/autogen").trim_end_matches('/');
                    database = Some(shown(name.as_bytes()).into_owned());
                }
                _ => {}
            }
        }
        Ok(Self { extra: ExtraLabels::new(labels), precision, timestamp_ms, database })
    }
}

fn grouping_labels(key: &str) -> Result<BTreeMap<String, String>, Failure> {
    let malformed = || invalid("grouping key", key, "job/JOB and optional /NAME/VALUE pairs");
    let (mut labels, mut segments) = (BTreeMap::new(), key.trim_end_matches('/').split('/'));
    while let Some(name) = segments.next() {
        let value = segments.next().ok_or_else(malformed)?;
        match name.strip_suffix("@base64") {
            Some(name) => labels.insert(label_name(name)?, decode(value)?),
            None => labels.insert(label_name(name)?, value.to_owned()),
        };
    }
    if labels.get("job").is_none_or(String::is_empty) {
        return Err(malformed());
    }
    Ok(labels)
}

/// Padding is optional, and `=` alone is the empty value.
fn decode(value: &str) -> Result<String, Failure> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(value.trim_end_matches('=')).ok();
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| invalid("label value", value, "UTF-8 in URL-safe base64"))
}

fn label_name(name: &str) -> Result<String, Failure> {
    if name.is_empty() || name == METRIC_NAME {
        return Err(invalid("label name", name, "a name other than __name__"));
    }
    Ok(name.to_owned())
}

pub(super) fn invalid(what: &str, value: &str, expected: &str) -> Failure {
    let text = format!("invalid {what} {:?}: expected {expected}", shown(value.as_bytes()));
    Failure::new(FailureKind::Invalid, "err-varve-invalid-push-parameter", text)
}
