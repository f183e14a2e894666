//! Four partitions whose oldest days are only in the archive, with a tenant for each set of series.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use model::Day;
use promql_oracle::{Engine, LabelSet, Point, SampleValue, Series};
use serde_json::Value as Json;
use testkit::wait::await_some;

use super::whole::{Setup, Whole};
use super::{FOUR, start};

pub(super) const HOUR_MS: i64 = 3_600_000;
/// Longest wait for all samples to leave.
const TIMEOUT: Duration = Duration::from_secs(180);

/// The series of one tenant, load by load.
pub(super) type State = Vec<Vec<Series>>;

pub(super) fn tenant_of(state: usize) -> String {
    format!("state-{state}")
}

/// Loads every state, and waits until the days up to `last` have left the partitions.
pub(super) fn archive(states: &[State], last: Day) -> Whole {
    let mut whole = start(Setup { has_archive: true, ..FOUR });
    for (number, state) in states.iter().enumerate() {
        whole.choose(&tenant_of(number)).expect("a name");
        for series in state {
            whole.load(series).expect("partitions take any data");
        }
    }
    whole.choose("time").expect("a name");
    // A day leaves when the archive has the next one, too, which ends with the window after it.
    let timestamp_ms = last.end_ms() + 26 * HOUR_MS;
    let point = Point { timestamp_ms, value: SampleValue::Float(1.0), start_ms: 0 };
    let labels = LabelSet::from_pairs([("__name__", "passes")]);
    whole.load(&[Series { labels, points: vec![point] }]).expect("partitions take any data");
    let mut seen = String::new();
    let left = await_some(TIMEOUT, || {
        let request = Request::get("/api/v1/status/cluster").body(Body::empty());
        seen = whole.send(request.map_err(|error| error.to_string())?)?.1;
        let status: Json = serde_json::from_str(&seen).map_err(|error| error.to_string())?;
        let partitions = status["data"]["partitions"].as_array().ok_or("there are partitions")?;
        let has_left = |partition: &Json| partition["left_ms"] == last.end_ms();
        Ok::<_, String>(partitions.iter().all(has_left).then_some(()))
    });
    assert_eq!(left, Ok(Some(())), "days up to {last} should have left: {seen}");
    whole
}
