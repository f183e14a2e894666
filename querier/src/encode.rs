//! Values as Prometheus' JSON (`web/api/v1/json_codec.go`), written by hand and chunk by chunk, so
//! that a large answer needs no second copy of itself in memory.
//!
//! ```text
//!  {"status":"success","data":{"resultType":"matrix","result":[
//!     {"metric":{"__name__":"up"},"values":[[1435781430.781,"1"],[1435781445.781,"0"]]}
//!  ]},"warnings":["…"]}
//! ```

mod chunks;
pub(crate) mod exposition;
mod ipc;
pub(crate) mod number;
mod points;
mod report;
pub(crate) mod samples;
pub(crate) mod text;

use axum::body::Body;
use model::{Failure, Labels};

use crate::query::report::{Statistics, Trace};
use crate::query::value::Value;
use number::put_timestamp;
use points::put_point;
use report::{put_statistics, put_trace};
use text::{count_escaped, put_string, put_strings, put_utf8};

/// The beginning of every answer.
const HEAD: &str = r#"{"status":"success","data":"#;

/// What the user gets beside a value.
#[derive(Debug, Clone, Default)]
pub(crate) struct AnswerDetails {
    /// The answer may be wrong or incomplete.
    pub(crate) warnings: Vec<String>,
    /// The query may not mean what its author thinks.
    pub(crate) infos: Vec<String>,
    /// What the query has cost, if that was asked for.
    pub(crate) statistics: Option<Statistics>,
    /// What was done for it, if that was asked for.
    pub(crate) trace: Option<Trace>,
    /// The header `Cache-Status`: how much came from the result cache.
    pub(crate) cache_status: Option<String>,
}

/// The formats in which a value can be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AnswerFormat {
    /// Prometheus' JSON.
    Json,
    /// An Arrow IPC stream.
    Arrow,
}

impl AnswerFormat {
    /// The media type of this form.
    pub(crate) const fn media_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Arrow => "application/vnd.apache.arrow.stream",
        }
    }

    /// The body of the answer `value`, with `details` beside it, and the format that it really has: a
    /// text is always JSON.
    ///
    /// # Errors
    /// When a tile is malformed, which would be a bug.
    pub(crate) fn encode(
        self,
        value: Value,
        details: &AnswerDetails,
    ) -> Result<(Self, Body), Failure> {
        let body = match value {
            value if self == Self::Json => value_body(value, details)?,
            Value::Text { .. } => return Self::Json.encode(value, details),
            Value::Scalar { at_ms, value } => ipc::scalar_body(at_ms, value, details)?,
            Value::Vector(rows) => ipc::rows_body("vector", rows, details)?,
            Value::Matrix(rows) => ipc::rows_body("matrix", rows, details)?,
        };
        Ok((self, body))
    }
}

/// The body of the answer `value`, with `details` beside it.
///
/// # Errors
/// When a tile is malformed, which would be a bug.
fn value_body(value: Value, details: &AnswerDetails) -> Result<Body, Failure> {
    let (kind, is_list, rows) = match value {
        Value::Scalar { at_ms, value } => {
            return Ok(single("scalar", details, |out| put_point(out, at_ms, value)));
        }
        Value::Text { at_ms, text } => {
            return Ok(single("string", details, |out| {
                out.push(b'[');
                put_timestamp(out, at_ms);
                out.push(b',');
                put_string(out, &String::from_utf8_lossy(&text));
                out.push(b']');
            }));
        }
        Value::Vector(rows) => ("vector", false, rows),
        Value::Matrix(rows) => ("matrix", true, rows),
    };
    let mut tail = b"]".to_vec();
    put_details(&mut tail, details);
    let head = [HEAD, r#"{"resultType":""#, kind, r#"","result":["#].concat();
    chunks::rows_body(head.into_bytes(), rows, is_list, tail)
}

/// Writes the body of a response whose list `put` writes.
pub(crate) fn put_list_body(
    out: &mut Vec<u8>,
    warnings: &[&str],
    infos: &[String],
    put: impl FnOnce(&mut Vec<u8>),
) {
    out.extend_from_slice(HEAD.as_bytes());
    put(out);
    if !infos.is_empty() {
        out.extend_from_slice(br#","infos":"#);
        put_texts(out, infos);
    }
    if !warnings.is_empty() {
        out.extend_from_slice(br#","warnings":"#);
        put_strings(out, warnings.iter().copied());
    }
    out.push(b'}');
}

/// Writes a list of strings.
pub(crate) fn put_texts(out: &mut Vec<u8>, texts: &[String]) {
    put_strings(out, texts.iter().map(String::as_str));
}

/// Writes a list of label sets.
pub(crate) fn put_series(out: &mut Vec<u8>, series: &[Labels]) {
    put_array(out, series, put_labels);
}

/// Writes a list, each item by `put`.
pub(crate) fn put_array<T>(
    out: &mut Vec<u8>,
    items: impl IntoIterator<Item = T>,
    put: impl Fn(&mut Vec<u8>, T),
) {
    out.push(b'[');
    for (i, item) in items.into_iter().enumerate() {
        put_comma(out, i);
        put(out, item);
    }
    out.push(b']');
}

/// The body of an answer whose data `put` writes.
pub(crate) fn data_body(warnings: &[&str], put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    put_list_body(&mut out, warnings, &[], put);
    out
}

/// A comma before every element but the first.
pub(crate) fn put_comma(out: &mut Vec<u8>, i: usize) {
    if i > 0 {
        out.push(b',');
    }
}

fn single(kind: &str, details: &AnswerDetails, put: impl FnOnce(&mut Vec<u8>)) -> Body {
    let mut out = HEAD.as_bytes().to_vec();
    for part in [r#"{"resultType":""#, kind, r#"","result":"#] {
        out.extend_from_slice(part.as_bytes());
    }
    put(&mut out);
    put_details(&mut out, details);
    Body::from(out)
}

/// Writes everything behind the result.
fn put_details(out: &mut Vec<u8>, details: &AnswerDetails) {
    if let Some(statistics) = &details.statistics {
        put_statistics(out, statistics);
    }
    out.push(b'}');
    for (key, texts) in [("warnings", &details.warnings), ("infos", &details.infos)] {
        if !texts.is_empty() {
            out.extend_from_slice(b",\"");
            out.extend_from_slice(key.as_bytes());
            out.extend_from_slice(b"\":");
            put_strings(out, texts.iter().map(String::as_str));
        }
    }
    if let Some(trace) = &details.trace {
        put_trace(out, trace);
    }
    out.push(b'}');
}

/// Writes `{"name":"value"}`.
pub(crate) fn put_labels(out: &mut Vec<u8>, labels: &Labels) {
    // Escapes are rare, and one search of the whole object is much faster than one of each short string.
    let (start, mut quotes) = (out.len(), 0);
    out.push(b'{');
    for label in labels.raw() {
        out.push(b'"');
        out.extend_from_slice(label.name);
        out.extend_from_slice(br#"":""#);
        out.extend_from_slice(label.value);
        out.extend_from_slice(br#"","#);
        quotes += 4;
    }
    if quotes > 0 && count_escaped(&out[start..]) == quotes {
        out.pop();
        out.push(b'}');
        return;
    }
    out.truncate(start + 1);
    for (i, label) in labels.raw().enumerate() {
        put_comma(out, i);
        put_utf8(out, label.name);
        out.push(b':');
        put_utf8(out, label.value);
    }
    out.push(b'}');
}
