//! Requests and commands for a running node, and waiting for its state. A wait that times out fails the test with the node's log.

use prost::Message;
use proto::remote_write::{TimeSeries, WriteRequest};
use serde_json::Value;

use super::{COMPACTED_SAMPLES, PENDING_WINDOWS, Varve};
use crate::command::{ask, run};
use crate::http::{HttpResponse, request_bytes, send};
use crate::query::QueryClient;
use crate::samples::snappy;
use crate::wait::{GROWING, TIMEOUT, poll};

impl Varve {
    /// A client for its queries.
    pub fn client(&self) -> QueryClient {
        QueryClient::new(&self.url())
    }

    /// The value of one of its own metrics, named with its labels as `/metrics` shows them.
    pub fn own_metric(&self, series: &str) -> u64 {
        let (_, page) = self.get("/metrics");
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
        value.unwrap_or_else(|| panic!("{series} is missing:\n{page}"))
    }

    /// Waits until all filled windows are blocks. Returns the samples that it has compacted since its start.
    pub fn await_blocks(&self) -> u64 {
        self.await_that("block compaction", || self.own_metric(PENDING_WINDOWS) == 0);
        self.own_metric(COMPACTED_SAMPLES)
    }

    /// The status and body of a GET.
    #[track_caller]
    pub fn get(&self, path: &str) -> (u16, String) {
        self.client().get(path, &[]).expect("the node responds")
    }

    /// The `data` of the API's response; null if there is none.
    pub fn json(&self, path: &str) -> Value {
        self.client().data(path, &[]).unwrap_or_default()
    }

    /// Sends one request. The arguments are those of [`request_bytes`].
    pub fn request(&self, start: &str, headers: &str, body: &[u8]) -> HttpResponse {
        send(&self.address, &request_bytes(start, headers, body))
    }

    /// Compresses a protobuf message, and posts it.
    pub fn post_message(&self, path: &str, message: &[u8]) -> HttpResponse {
        let headers = "Content-Type: application/x-protobuf\r\nContent-Encoding: snappy\r\n";
        self.request(&format!("POST {path}"), headers, &snappy(message))
    }

    /// Sends one remote write request. Returns its status and body.
    pub fn write(&self, timeseries: Vec<TimeSeries>) -> (u16, String) {
        let request = WriteRequest { timeseries, metadata: Vec::new() };
        let response = self.post_message("/api/v1/write", &request.encode_to_vec());
        (response.status, response.text())
    }

    /// Runs a command against it.
    ///
    /// # Errors
    /// As [`ask`].
    pub fn command(&self, arguments: &[&str]) -> Result<String, String> {
        ask(&[arguments, &["--url", &self.url()]].concat())
    }

    /// All output of a command against it, whether that succeeds or not.
    pub fn command_output(&self, arguments: &[&str]) -> String {
        run(&[arguments, &["--url", &self.url()]].concat()).1
    }

    /// Whether the samples up to `left_ms` have left all partitions for the archive.
    pub fn has_left(&self, left_ms: i64) -> bool {
        let status = self.json("/api/v1/status/cluster");
        let partitions = status["partitions"].as_array().filter(|all| !all.is_empty());
        partitions.is_some_and(|all| all.iter().all(|it| it["left_ms"] == left_ms))
    }

    /// Waits until `is_true`.
    #[track_caller]
    pub fn await_that(&self, what: &str, mut is_true: impl FnMut() -> bool) {
        let is_in_time = poll(TIMEOUT, GROWING, &mut is_true);
        assert!(is_in_time, "timed out waiting for {what}:\n{}", self.log());
    }

    /// Waits until `look` finds something, and returns that.
    #[track_caller]
    pub fn await_for<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        let mut found = None;
        self.await_that(what, || {
            found = look();
            found.is_some()
        });
        found.expect("the wait has ended")
    }

    /// Waits until the result of `read` contains `text`, and returns that result.
    #[track_caller]
    pub fn await_text(&self, text: &str, read: impl Fn() -> String) -> String {
        let mut last = String::new();
        let is_in_time = poll(TIMEOUT, GROWING, &mut || {
            last = read();
            last.contains(text)
        });
        assert!(is_in_time, "there is no {text:?} in\n{last}\n{}", self.log());
        last
    }

    /// Waits until its log contains `text`.
    #[track_caller]
    pub fn await_log(&self, text: &str) {
        self.await_that(text, || self.log().contains(text));
    }

    /// Waits until the output of `varve cluster status` contains `text`, and returns that output.
    #[track_caller]
    pub fn await_status(&self, text: &str) -> String {
        self.await_text(text, || self.command(&["cluster", "status"]).unwrap_or_else(|error| error))
    }

    /// Waits until its readiness probe succeeds.
    #[track_caller]
    pub fn await_ready(&self) {
        self.await_text("Ok((200, \"Varve is ready", || {
            format!("{:?}", self.client().get("/-/ready", &[]).map_err(|error| error.to_string()))
        });
    }

    /// Waits until its archive is in this `state`, such as `used`.
    #[track_caller]
    pub fn await_archive(&self, state: &str) {
        self.await_that(state, || self.json("/api/v1/status/archive")["state"] == state);
    }

    /// Waits for [`Self::has_left`].
    #[track_caller]
    pub fn await_left(&self, left_ms: i64) {
        self.await_that("samples to leave for the archive", || self.has_left(left_ms));
    }
}
