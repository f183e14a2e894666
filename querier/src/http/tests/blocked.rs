//! `blocked_queries`: patterns, conditions, and the routes that are checked by their selectors.

use chassis::limits::LimitsWatch;
use chassis::limits::file::LimitsFile;

use super::*;

/// The usual series, with these entries of `blocked_queries`.
pub(super) fn blocking(entries: &str) -> Fixture {
    let text = format!("overrides: {{anonymous: {{blocked_queries: [{entries}]}}}}");
    let limits = LimitsWatch::default();
    limits.replace(LimitsFile::parse("limits.yml", &text, &Arc::default()).unwrap().table);
    let config = Config { limits: Some(limits), ..Config::default() };
    Fixture::with_config(MemoryIngesters::new(2, usual_series()), config)
}

async fn is_blocked(fixture: &Fixture, path: &str, parameters: &[(&str, &str)]) -> bool {
    let (status, body) = fixture.get(path, parameters).await;
    let is_blocked = body.contains("blocked_queries");
    assert_eq!(status.as_u16(), if is_blocked { 400 } else { 200 }, "{path}: {body}");
    is_blocked
}

#[tokio::test]
async fn patterns_match_the_whole_printed_expression() {
    let fixture = blocking(
        r#"{pattern: 'sum(up{b="2", a="1"}) by (a)'}, {pattern: 'rate\(.*code="500".*', regex: true, reason: too slow}"#,
    );
    for (query, expected) in [
        ("sum by(a)(\n up{a='1',b='2'} ) # comment", true),
        ("sum by (a) (up{a='1',b='2'}) + 1", false),
        ("rate(http_total{ code = '500' }[1m])", true),
        ("irate(http_total{code='500'}[1m])", false),
    ] {
        let blocked = is_blocked(&fixture, "/api/v1/query", &[("query", query)]).await;
        assert_eq!(blocked, expected, "{query}");
    }
    let (_, body) = fixture.get("/api/v1/query", &[("query", "rate(m{code='500'}[1m])")]).await;
    assert!(body.contains("for tenant anonymous: too slow (entry 2 of"), "{body}");
}

#[tokio::test]
async fn all_conditions_must_hold_and_none_blocks_instant_queries_or_lists() {
    let both = "pattern: up, time_range_longer_than: 1m, step_size_shorter_than: 20s";
    for (entry, (start, end, step), expected) in [
        ("time_range_longer_than: 1m", (0, 60, "20"), false),
        ("time_range_longer_than: 1m", (0, 61, "20"), true),
        ("pattern: other, time_range_longer_than: 1m", (0, 61, "20"), false),
        (both, (0, 80, "20"), false),
        (both, (0, 60, "10"), false),
        (both, (0, 80, "10"), true),
        ("pattern: up, unaligned_range_queries: true", (0, 60, "20"), false),
        ("pattern: up, unaligned_range_queries: true", (1, 60, "20"), true),
        ("pattern: up, unaligned_range_queries: true", (0, 61, "20"), true),
    ] {
        let fixture = blocking(&format!("{{{entry}}}"));
        let (start, end) = ((T0 + start).to_string(), (T0 + end).to_string());
        let range = [("query", "up"), ("start", &start), ("end", &end), ("step", step)];
        let blocked = is_blocked(&fixture, "/api/v1/query_range", &range).await;
        assert_eq!(blocked, expected, "{entry} {range:?}");
        assert!(!is_blocked(&fixture, "/api/v1/query", &[("query", "up")]).await);
        assert!(!is_blocked(&fixture, "/api/v1/series", &[("match[]", "up")]).await);
    }
}

#[tokio::test]
async fn selectors_are_blocked_in_both_spellings() {
    let fixture = blocking(r#"{pattern: 'up{instance="a"}'}, {pattern: '{__name__="rpc_total"}'}"#);
    for path in [
        "/api/v1/series",
        "/api/v1/labels",
        "/api/v1/label/code/values",
        "/api/v1/query_exemplars",
        "/federate",
    ] {
        for (selector, expected) in
            [("{instance='a',__name__='up'}", true), ("rpc_total", true), ("up", false)]
        {
            let parameters =
                [("match[]", "http_total"), ("match[]", selector), ("query", selector)];
            assert_eq!(
                is_blocked(&fixture, path, &parameters).await,
                expected,
                "{path} {selector}"
            );
        }
    }
}
