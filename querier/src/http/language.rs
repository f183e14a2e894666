//! `/api/v1/features`: the enabled parts of PromQL and of the API, by Prometheus' names. Clients complete and check
//! queries with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use promql::functions::FUNCTIONS;
use promql::parse::Feature;
use promql::roster::NameRemoval;

use super::QueryApi;
use crate::features::Features;

/// Which parts of the language and the API are enabled, by category.
type Parts = BTreeMap<&'static str, BTreeMap<&'static str, bool>>;

/// Always enabled.
const KEYWORDS: &[&str] = &[
    "at_modifier",
    "bool",
    "by",
    "group_left",
    "group_right",
    "ignoring",
    "negative_offset",
    "offset",
    "on",
    "per_query_lookback_delta",
    "subqueries",
    "without",
];

/// Operators and aggregations that are always enabled.
const OPERATORS: &str = "!= !~ % * + - / < </ <= == =~ > >/ >= @ ^ and atan2 avg bottomk count \
                         count_values group max min or quantile stddev stdvar sum topk unless";

/// Later additions to the API, and what Prometheus has only behind a flag.
const API: &[(&str, bool)] = &[
    ("exclude_alerts", true),
    ("label_values_match", true),
    ("lifecycle", false),
    ("openapi_3.1", true),
    ("openapi_3.2", false),
    ("query_stats", true),
    ("query_warnings", true),
    ("time_range_labels", true),
    ("time_range_series", true),
];

pub(super) async fn features(State(api): State<Arc<QueryApi>>) -> Response {
    let mut enabled = parts(api.engine.features(), api.config.takes_writes);
    enabled.entry("api").or_default().insert("admin", api.config.has_admin_api);
    chassis::status::api(Ok(enabled))
}

fn parts(features: &Features, takes_writes: bool) -> Parts {
    let has = |feature| features.parse.has(feature);
    let is_experimental = has(Feature::ExperimentalFunctions);
    let (ranges, fill) = (has(Feature::ExtendedRangeSelectors), has(Feature::FillModifiers));
    let keywords = [
        ("anchored", ranges),
        ("smoothed", ranges),
        ("fill", fill),
        ("fill_left", fill),
        ("fill_right", fill),
        ("duration_expr", true),
        ("delayed_name_removal", features.removal == NameRemoval::Delayed),
    ];
    let operators = [("limitk", is_experimental), ("limit_ratio", is_experimental)];
    let stable = |name| (name, true);
    let functions = FUNCTIONS.iter().map(|f| (f.name, is_experimental || !f.is_experimental));
    let receiver = [("otlp_write_receiver", takes_writes), ("remote_write_receiver", takes_writes)];
    BTreeMap::from([
        ("api", API.iter().copied().chain(receiver).collect()),
        ("promql", keywords.into_iter().chain(KEYWORDS.iter().copied().map(stable)).collect()),
        ("promql_functions", functions.collect()),
        (
            "promql_operators",
            operators.into_iter().chain(OPERATORS.split(' ').map(stable)).collect(),
        ),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_behind_a_flag_is_told_by_the_flag() {
        let stable = parts(&Features::default(), true);
        let all = parts(&Features::named(&["promql-experimental-functions".to_owned()]), true);
        for (category, part, is_stable) in [
            ("promql_functions", "rate", true),
            ("promql_functions", "info", false),
            ("promql_operators", "limitk", false),
            ("promql_operators", "</", true),
            ("promql", "offset", true),
        ] {
            assert_eq!(stable[category][part], is_stable, "{part}");
            assert!(all[category][part], "{part}");
        }
    }

    #[test]
    fn a_process_without_a_gateway_says_that_it_takes_no_writes() {
        for takes_writes in [true, false] {
            let api = &parts(&Features::default(), takes_writes)["api"];
            assert_eq!(api["remote_write_receiver"], takes_writes);
            assert_eq!(api["otlp_write_receiver"], takes_writes);
            assert!(api["label_values_match"]);
        }
    }
}
