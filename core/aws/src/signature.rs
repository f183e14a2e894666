//! Signs requests as Amazon's services want it ("Signature Version 4"), with the secret that belongs to an access key.
//!
//! Signed are the method, the URL, the body, and the headers that a request has by then. Those that the client adds on the
//! way, such as `User-Agent`, are not, and services do not ask for that. S3 has rules of its own for paths, which are not
//! these.

use std::collections::BTreeMap;

use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use chrono::DateTime;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, HeaderName, Request};
use model::TimestampMs;
use url::form_urlencoded;

use crate::AwsCredentials;
use crate::transport::secret_value;

/// For which service of which region a signature holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AwsScope<'a> {
    /// `eu-west-2`
    pub region: &'a str,
    /// `sns`
    pub service: &'a str,
}

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// Adds the signature to the headers. A request that changes afterwards must be signed again.
///
/// # Errors
/// When the URL has no host, or the credentials have characters that no header can have.
pub(crate) fn sign(
    request: &mut Request<Bytes>,
    credentials: &AwsCredentials,
    scope: AwsScope<'_>,
    now_ms: TimestampMs,
) -> Result<(), String> {
    let target = request.uri().clone();
    let host = target.authority().ok_or("the URL has no host")?;
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let (date, time) = (now.format("%Y%m%d"), now.format("%Y%m%dT%H%M%SZ").to_string());
    let headers = request.headers_mut();
    headers.remove(AUTHORIZATION);
    headers.insert(DATE, secret_value(DATE.as_str(), &time)?);
    headers.remove(TOKEN);
    if let Some(token) = &credentials.token {
        headers.insert(TOKEN, secret_value(TOKEN.as_str(), token)?);
    }

    let signed = signed_headers(headers, host.as_str());
    let lines: String = signed.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let names = signed.into_keys().collect::<Vec<_>>().join(";");
    let (path, query) = (canonical_path(target.path()), canonical_query(target.query()));
    let (method, body) = (request.method(), hash(request.body()));
    let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{body}");
    let scope = format!("{date}/{}/{}/aws4_request", scope.region, scope.service);
    let text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hash(canonical.as_bytes()));

    let mut key = format!("AWS4{}", credentials.secret).into_bytes();
    for part in scope.split('/') {
        key = keyed_hash(&key, part);
    }
    let (id, signature) = (&credentials.key_id, hex(&keyed_hash(&key, &text)));
    let login = format!(
        "{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}"
    );
    request
        .headers_mut()
        .insert(AUTHORIZATION, secret_value("the access key or the region", &login)?);
    Ok(())
}

/// Names in lower case, each with its values: without blanks around them, and with single ones inside.
fn signed_headers(headers: &HeaderMap, host: &str) -> BTreeMap<String, String> {
    let mut signed = BTreeMap::from([(HOST.to_string(), host.to_owned())]);
    for name in headers.keys() {
        let values = headers.get_all(name).iter().map(|value| {
            let value = String::from_utf8_lossy(value.as_bytes());
            value.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
        });
        signed.insert(name.to_string(), values.collect::<Vec<_>>().join(","));
    }
    signed
}

/// A path without `.`, `..` and empty parts. What is escaped in the URL is escaped once more.
fn canonical_path(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(escaped(part)),
        }
    }
    let is_folder = path.ends_with('/') && !parts.is_empty();
    format!("/{}{}", parts.join("/"), if is_folder { "/" } else { "" })
}

/// The parameters of a query, sorted, each with a `=`.
fn canonical_query(query: Option<&str>) -> String {
    let pairs = form_urlencoded::parse(query.unwrap_or_default().as_bytes());
    let mut pairs: Vec<_> = pairs.map(|(name, value)| (escaped(&name), escaped(&value))).collect();
    pairs.sort_unstable();
    let pairs = pairs.into_iter().map(|(name, value)| format!("{name}={value}"));
    pairs.collect::<Vec<_>>().join("&")
}

/// All but letters, digits and `-._~` as `%XY`.
fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
            char::from(byte).to_string()
        }
        byte => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

fn keyed_hash(key: &[u8], text: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
}

fn hash(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
