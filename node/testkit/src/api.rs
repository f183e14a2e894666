//! Requests and commands for the server at a base URL.

use proto::remote_write::WriteRequest;
use serde_json::Value;

use crate::command::ask;
use crate::http::{HttpResponse, request_bytes, send};
use crate::query::QueryClient;
use crate::samples;
use crate::wait::eventually;

/// Writes series in the notation of [`samples::read`], and retries while the server is unavailable.
pub fn write(url: &str, series: &[String]) -> HttpResponse {
    let timeseries = series.iter().map(|text| samples::read(text)).collect();
    let body = samples::compressed(&WriteRequest { timeseries, ..WriteRequest::default() });
    let request = request_bytes("POST /api/v1/write", "", &body);
    eventually("a response to a write", || {
        let response = send(url.trim_start_matches("http://"), &request);
        if response.status == 503 { Err(response.text()) } else { Ok(response) }
    })
}

/// The data of the first successful response.
pub fn get(url: &str, path: &str, params: &[(&str, &str)]) -> Value {
    eventually(path, || QueryClient::new(url).data(path, params).map_err(|it| format!("{it:#}")))
}

/// Runs `varve delete`, and retries while the cluster is unavailable.
pub fn delete(url: &str, arguments: &[&str]) -> Result<String, String> {
    eventually("varve delete", || match ask(&[&["delete"], arguments, &["--url", url]].concat()) {
        Err(error) if error.contains("returned 503") => Err(error),
        result => Ok(result),
    })
}

/// The same with JSON output. It must succeed.
pub fn delete_json(url: &str, arguments: &[&str]) -> Value {
    let printed = delete(url, &[arguments, &["-o", "json"]].concat()).expect("it succeeds");
    serde_json::from_str(&printed).expect("it is JSON")
}

/// Waits until each delete that was not undone is in one of `states`.
pub fn await_states(url: &str, states: &[&str]) {
    eventually("the deletes to advance", || {
        let receipts = get(url, "/api/v1/admin/tsdb/deletes", &[]);
        let all = receipts.as_array().expect("it is a list");
        let is_there =
            |it: &Value| states.iter().chain(&["undone"]).any(|state| it["state"] == *state);
        (!all.is_empty() && all.iter().all(is_there))
            .then_some(())
            .ok_or_else(|| receipts.to_string())
    });
}
