//! With `extra_label` and `extra_filters[]`, a request gets what it would get if no other series existed.

use chassis::access::Login;
use model::Labels;

use super::*;

type Parameters<'a> = &'a [(&'a str, &'a str)];

/// Parameters, and the series that they allow.
type Restriction = (Parameters<'static>, fn(&Labels) -> bool);

const RESTRICTIONS: [Restriction; 4] = [
    (&[("extra_label", "instance=b")], |it| is(it, "instance", "b")),
    (&[("extra_filters", r#"{instance!="a"}"#)], |it| !is(it, "instance", "a")),
    (&[("extra_filters[]", r#"{instance="a"}"#), ("extra_filters", r#"{code="500"}"#)], |it| {
        is(it, "instance", "a") || is(it, "code", "500")
    }),
    (
        &[
            ("extra_filters[]", "up"),
            ("extra_filters[]", r#"{code=~"2.."}"#),
            ("extra_label", "instance=c"),
        ],
        |it| is(it, "instance", "c") && !is(it, "code", "500"),
    ),
];

fn is(labels: &Labels, name: &str, value: &str) -> bool {
    labels.get(name) == Some(value)
}

fn fixture(allows: fn(&Labels) -> bool) -> Fixture {
    let series: Vec<_> = usual_series().into_iter().filter(|(labels, _)| allows(labels)).collect();
    let family = |family: &str| FamilyMetadata {
        family: family.to_owned(),
        kind: "counter",
        help: String::new(),
        unit: String::new(),
    };
    let exists = |name: &&str| series.iter().any(|(it, _)| it.metric_name().starts_with(*name));
    let metadata = ["http", "rpc_total", "up"].into_iter().filter(exists).map(family).collect();
    Fixture::new(MemoryIngesters::new(3, series).with_metadata(metadata))
}

#[tokio::test]
async fn every_route_shows_only_the_allowed_series() {
    let (start, end) = (T0.to_string(), (T0 + 60).to_string());
    let times = [("start", &*start), ("end", &*end), ("step", "20")];
    let requests: [(&str, Parameters<'_>); 13] = [
        ("/api/v1/query", &[("query", r#"{instance=~".+"}"#)]),
        ("/api/v1/query", &[("query", "http_total[1m]")]),
        ("/api/v1/query", &[("query", r#"absent(up{instance="a"})"#)]),
        ("/api/v1/query_range", &[("query", "sum by (code) (http_total)")]),
        ("/api/v1/query_range", &[("query", "count(rate(http_total[1m])) / scalar(count(up))")]),
        ("/api/v1/query_range", &[("query", "max_over_time(up[1m:10s])")]),
        ("/api/v1/series", &[("match[]", "up"), ("match", "http_total")]),
        ("/api/v1/labels", &[]),
        ("/api/v1/label/instance/values", &[]),
        ("/api/v1/label/code/values", &[("match[]", "http_total")]),
        ("/api/v1/metadata", &[]),
        ("/federate", &[("match[]", r#"{instance=~".+"}"#)]),
        ("/federate", &[]),
    ];
    // One querier for all restrictions, so that a cached result of another one would show.
    let all = fixture(|_| true);
    for (restriction, allows) in RESTRICTIONS {
        let allowed = fixture(allows);
        for (path, parameters) in requests {
            let parameters = [parameters, &times[..]].concat();
            assert_eq!(all.get(path, &parameters).await.0, StatusCode::OK, "{path}");
            let restricted = [&parameters[..], restriction].concat();
            let expected = allowed.get(path, &parameters).await;
            assert_eq!(all.get(path, &restricted).await, expected, "{path} {restricted:?}");
        }
    }
}

#[tokio::test]
async fn concurrent_logins_share_no_run_and_no_parameter_widens_their_matchers() {
    let (start, end) = (T0.to_string(), (T0 + 60).to_string());
    let query = [("query", "sum(http_total)"), ("start", &*start), ("end", &*end), ("step", "20")];
    let filters = [("extra_filters[]", r#"{instance="a"}"#), ("extra_filters[]", "http_total")];
    let all = fixture(|_| true);
    let expected = [
        fixture(|it| is(it, "instance", "b")).get("/api/v1/query_range", &query).await,
        fixture(|it| is(it, "instance", "c")).get("/api/v1/query_range", &query).await,
    ];
    for parameters in [query.to_vec(), [&query[..], &filters[..]].concat()] {
        let send = |matchers: &str| {
            let login = Login { matchers: Some(matchers.parse().unwrap()), ..Login::anybody() };
            let request = Request::get(format!("/api/v1/query_range?{}", encode(&parameters)));
            all.send(request.extension(Arc::new(login)).body(Body::empty()).unwrap())
        };
        let (first, second) = tokio::join!(send(r#"{instance="b"}"#), send(r#"{instance="c"}"#));
        assert_eq!([first, second], expected);
    }
}

#[tokio::test]
async fn invalid_filters_are_rejected_and_unsupported_parameters_reported() {
    let fixture = Fixture::usual(1);
    for invalid in [
        ("extra_label", ""),
        ("extra_label", "team"),
        ("extra_label", "=a"),
        ("extra_filters[]", ""),
        ("extra_filters", "sum(up)"),
    ] {
        let (status, body) = fixture.post("/api/v1/query", &[("query", "up"), invalid]).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{invalid:?}: {body}");
    }
    let (_, body) = fixture.get("/api/v1/query", &[("query", "up"), ("round_digits", "1")]).await;
    assert!(body.contains(r#"parameter \"round_digits\" is not supported"#), "{body}");
    let (_, body) = fixture.get("/api/v1/query", &[("query", "up"), ("max_lookback", "5s")]).await;
    assert_eq!(data(&body), r#"{"resultType":"vector","result":[]}"#);
}
