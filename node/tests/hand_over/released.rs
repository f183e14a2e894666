//! What users have stored with earlier versions opens whole, and its samples leave for the archive as all others do.
//!
//! Folders of such versions, and what they answered, lie beside the repository. They have three hours of samples up to noon
//! of 2026-12-23. Two days have to pass until these can leave: the node's clock is ahead, if need be.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use loadtest::clock::now_ms;
use loadtest::shim;
use model::Day;
use proto::remote_write_v2::{Request, Sample, TimeSeries};
use serde_json::Value as Json;

use crate::ask;
use crate::earlier::{V0_1_0, V0_2_0, file, unpack};
use crate::found::has_left;
use crate::sent::{HOUR_MS, post};
use crate::varve::{Varve, await_for};

/// The newest sample of each folder, in seconds.
const END_S: i64 = 1_798_027_200;
/// Longest wait for samples to leave.
const TIMEOUT: Duration = Duration::from_secs(180);

/// What a version answered, by question.
type Answers = BTreeMap<String, Json>;

/// The node gets its archive with the upgrade.
#[test]
fn samples_of_0_1_0_move_to_a_new_archive() {
    check(V0_1_0);
}

/// The node has an archive in its data folder, with shipments in the inbox.
#[test]
fn samples_of_0_2_0_move_to_the_existing_archive() {
    check(V0_2_0);
}

fn check(version: &str) {
    let folder = tempfile::tempdir().expect("there is room");
    let data = unpack(version, "single.tar.zst", folder.path());
    let answers = fs::read_to_string(file(version, "single.json")).expect("it is text");
    let answers: Answers = serde_json::from_str(&answers).expect("it is JSON");

    let day = Day::of(END_S * 1_000);
    // The end of the first window after the next day, and as late as samples may come.
    let later_ms = day.end_ms() + (24 + 2 + 12) * HOUR_MS;
    let ahead_s = (later_ms - now_ms()).max(0) / 1_000 + 60;
    let library = shim::build(folder.path()).expect("the shim compiles");
    let mut node = Varve::new(folder.path())
        .with_variable(shim::PRELOAD, &library.display().to_string())
        .with_variable(shim::SKEW_S, &ahead_s.to_string());
    node.data = data;
    node.start();
    assert_eq!(differences(&node, &answers), [""; 0], "{version}");

    let sample = Sample { value: 1.0, timestamp: later_ms, start_timestamp: 0 };
    let series =
        TimeSeries { labels_refs: vec![1, 2], samples: vec![sample], ..TimeSeries::default() };
    let symbols = ["", "__name__", "time_passes"].map(ToOwned::to_owned).into();
    let (status, text) = post(&node.url(), "", &Request { symbols, timeseries: vec![series] });
    assert_eq!(status, 204, "{text}");
    let left =
        await_for("samples to leave", TIMEOUT, || has_left(&node, day.end_ms()).then_some(()));
    assert!(left.is_some(), "{}", node.log());
    assert_eq!(differences(&node, &answers), [""; 0], "{version}, archived");
}

/// The questions to which the node has another answer.
fn differences<'a>(node: &Varve, answers: &'a Answers) -> Vec<&'a str> {
    let (start, end) = ((END_S - 10_700).to_string(), END_S.to_string());
    let has_changed = |question: &str, expected: &Json| {
        let found = match question.split_once(' ') {
            Some(("instant", query)) => {
                ask(node, "/api/v1/query", &[("query", query), ("time", &end)])
            }
            Some(("range", query)) => {
                let times = [("start", &*start), ("end", &*end), ("step", "47")];
                let params = [&[("query", query)][..], &times].concat();
                ask(node, "/api/v1/query_range", &params)
            }
            _ => ask(node, question, &[]),
        };
        !is_same(&found, expected)
    };
    let changed = answers.iter().filter(|(question, answer)| has_changed(question, answer));
    changed.map(|(question, _)| question.as_str()).collect()
}

/// Whether two answers are the same. Series may come in another order, and sums be rounded differently.
fn is_same(one: &Json, other: &Json) -> bool {
    match (one, other) {
        (Json::Object(one), Json::Object(other)) => {
            let mut parts = one.iter().map(|(key, part)| (part, other.get(key)));
            one.len() == other.len()
                && parts.all(|(part, other)| other.is_some_and(|other| is_same(part, other)))
        }
        (Json::Array(one), Json::Array(other)) => {
            let by_metric = |all: &[Json]| {
                let mut all = all.to_vec();
                all.sort_by_key(|part| part.get("metric").map(Json::to_string));
                all
            };
            let mut pairs = by_metric(one).into_iter().zip(by_metric(other));
            one.len() == other.len() && pairs.all(|(one, other)| is_same(&one, &other))
        }
        (Json::String(text), Json::String(other_text)) if text != other_text => {
            let numbers = (text.parse::<f64>(), other_text.parse::<f64>());
            let (Ok(one), Ok(other)) = numbers else { return false };
            (one - other).abs() <= 1e-12 * one.abs().max(other.abs())
        }
        _ => one == other,
    }
}
