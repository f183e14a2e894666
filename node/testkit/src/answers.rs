//! The answers that a released version gave, and how they are compared with those of this version.

use std::collections::BTreeMap;
use std::fs;

use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use crate::earlier;
use crate::query::QueryClient;

/// The time of the newest stored sample, in seconds: noon of 2026-12-23.
pub const END_S: i64 = 1_798_027_200;
/// The relative error of a sum whose partitions are added in another order.
const TOLERANCE: f64 = 1e-12;

/// Answers by question.
pub type Answers = BTreeMap<String, Json>;

/// Reads one of a version's JSON files.
pub fn read<T: DeserializeOwned>(version: &str, name: &str) -> T {
    let text = fs::read_to_string(earlier::file(version, name)).expect("the file is readable");
    serde_json::from_str(&text).expect("the file has the documented format")
}

/// Asks a question of `single.json` or `cluster.json`: `instant QUERY`, `range QUERY`, or a path.
pub fn ask(client: &QueryClient, question: &str) -> Json {
    let (start, end) = ((END_S - 10_700).to_string(), END_S.to_string());
    let response = match question.split_once(' ') {
        Some(("instant", query)) => {
            client.post_form("/api/v1/query", &[("query", query), ("time", &end)])
        }
        Some(("range", query)) => {
            let params = [("query", query), ("start", &start), ("end", &end), ("step", "47")];
            client.post_form("/api/v1/query_range", &params)
        }
        _ => client.get(question, &[]),
    };
    recorded_form(response.expect("the node answers"))
}

/// Status and body of a response, as the files record them.
pub fn recorded_form((status, text): (u16, String)) -> Json {
    match status {
        200 => serde_json::from_str(&text).unwrap_or_else(|_| json!({ "text": text })),
        _ => json!({ "status": status, "text": text }),
    }
}

/// Asks every question, and describes each answer that is not the expected one.
pub fn differences(expected: &Answers, ask: impl Fn(&str) -> Json) -> Vec<String> {
    assert!(!expected.is_empty(), "there is nothing to compare");
    let difference = |(question, expected): (&String, &Json)| {
        let found = ask(question);
        (!is_same(&found, expected)).then(|| format!("{question}: {:.300}", found.to_string()))
    };
    expected.iter().filter_map(difference).collect()
}

/// Whether two answers are the same. Series may come in another order, and sums may be rounded differently.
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
            let error = (one - other).abs();
            error.is_finite() && error <= TOLERANCE * one.abs().max(other.abs())
        }
        _ => one == other,
    }
}
