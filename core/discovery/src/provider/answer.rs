//! Answers of servers that know targets.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{ClientRequest, ClientResponse, HttpClient};
use http::{HeaderMap, Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use tokio::time::Instant;

/// How long an answer, or a file with targets, may be. A pod or a container is described in some kilobytes.
pub(crate) const ANSWER_BYTES_MAX: usize = 256 << 20;

/// A GET without anything that is special.
pub(crate) fn get(url: String) -> ClientRequest {
    ClientRequest {
        method: Method::GET,
        url,
        unix_socket: None,
        headers: HeaderMap::new(),
        body: Bytes::new(),
    }
}

/// Sends a request, and returns the headers and the whole body of an answer with status 200.
pub(crate) async fn ask(
    client: &HttpClient,
    request: ClientRequest,
    timeout: Duration,
) -> Result<(HeaderMap, Bytes), String> {
    let sent = client.send_by(request, Instant::now() + timeout).await;
    let mut response = sent.map_err(|error| error.to_string())?;
    if response.status != StatusCode::OK {
        return Err(format!("server returned HTTP status {}", response.status_text()));
    }
    let body = read_body(&mut response).await?;
    Ok((std::mem::take(&mut response.headers), body))
}

/// As [`ask`], for an answer in JSON.
pub(crate) async fn ask_json<T: DeserializeOwned>(
    client: &HttpClient,
    request: ClientRequest,
    timeout: Duration,
) -> Result<(HeaderMap, T), String> {
    let (headers, body) = ask(client, request, timeout).await?;
    let answer = serde_json::from_slice(&body);
    answer
        .map(|answer| (headers, answer))
        .map_err(|error| format!("cannot read the response: {error}"))
}

/// The whole body. One that is too long is refused as it comes.
pub(crate) async fn read_body(response: &mut ClientResponse) -> Result<Bytes, String> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| error.to_string())? {
        if body.len() + chunk.len() > ANSWER_BYTES_MAX {
            let max_mib = ANSWER_BYTES_MAX >> 20;
            return Err(format!(
                "the response is larger than {max_mib} MiB: narrow it down with filters, if available"
            ));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

/// Reads `null` as if the field were not there, for servers written in Go: a list or a map without entries often is one.
pub(crate) fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}
