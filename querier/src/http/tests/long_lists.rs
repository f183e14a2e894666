//! A dashboard's "All" of 10,000 names, with text around it.

use super::*;

/// Selects the instances `a` and `b`.
fn matcher() -> String {
    let names: Vec<String> = (0..10_000).map(|i| format!("{i:05}-payment-service-eu")).collect();
    format!(r#"instance=~"(?i)(A|{}|B)(:\\d+)?""#, names.join("|"))
}

#[tokio::test]
async fn every_parameter_with_a_selector_takes_a_long_list() {
    let fixture = Fixture::usual(2);
    let time = (T0 + 60).to_string();
    let selector = format!("up{{{}}}", matcher());
    let four_times = [&*selector; 4].map(|it| format!("count({it})")).join(" + ");
    for (path, parameters, expected) in [
        ("query", vec![("query", &*four_times)], r#""8"]"#),
        ("query", vec![("query", "count(up)"), ("extra_filters[]", &selector)], r#""2"]"#),
        ("series", vec![("match[]", &selector)], r#""instance":"b"}]"#),
        ("labels", vec![("match[]", &selector)], r#"["__name__","instance"]"#),
    ] {
        let parameters = [parameters, vec![("time", &time)]].concat();
        let (status, body) = fixture.post(&format!("/api/v1/{path}"), &parameters).await;
        assert!(status == 200 && body.contains(expected), "{path}: {body:.400}");
    }
}

#[tokio::test]
async fn a_long_list_counts_toward_query_memory() {
    let config = Config { query_memory_bytes_max: 1 << 20, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(2, usual_series()), config);
    let selector = format!("up{{{}}}", matcher());
    for (path, parameters) in [
        ("query", vec![("query", &*selector)]),
        ("query", vec![("query", "up"), ("extra_filters[]", &selector)]),
        ("series", vec![("match[]", &selector)]),
        ("labels", vec![("match[]", &selector)]),
    ] {
        let (status, body) = fixture.post(&format!("/api/v1/{path}"), &parameters).await;
        assert!(status == 422 && body.contains("--query.memory-bytes-max"), "{path}: {body:.400}");
    }
}
