//! Each route that reads series records what it uses.

use model::TenantId;

use super::*;

pub(super) async fn recorded(fixture: &Fixture) -> Vec<String> {
    let usage = fixture.querier.usage().read(&TenantId::anonymous(), 0).await.unwrap();
    let lines = usage.entries.iter().map(|it| {
        format!(
            "{:?} {:?}: {} by {}",
            it.selector.matchers, it.selector.labels, it.reads, it.reader
        )
    });
    lines.collect()
}

#[tokio::test]
async fn cached_queries_variables_and_federation_count_but_autocompletion_does_not() {
    let fixture = Fixture::usual(2);
    for _ in 0..2 {
        fixture.range("sum by (code) (rate(http_total[1m]))").await;
    }
    let panel = Request::get("/api/v1/query?query=panel").header("x-dashboard-uid", "k8s");
    fixture.send(panel.header("x-panel-id", "4").body(Body::empty()).unwrap()).await;
    for (path, selector) in [
        ("/api/v1/series", "series"),
        ("/api/v1/label/pod/values", "values{job='a'}"),
        ("/federate", "{job='a'}"),
        ("/api/v1/labels", "completed"),
        ("/api/v1/label/__name__/values", "{__name__=~'comp.*'}"),
    ] {
        assert_eq!(fixture.get(path, &[("match[]", selector)]).await.0, StatusCode::OK);
    }
    let expected = [
        r#"[__name__="http_total"] Only({"code"}): 2 by queries"#,
        r#"[__name__="panel"] AllExcept({}): 1 by dashboard k8s, panel 4"#,
        r#"[__name__="series"] AllExcept({}): 1 by label and series lists"#,
        r#"[__name__="values"] Only({"job", "pod"}): 1 by label and series lists"#,
        r#"[job="a"] AllExcept({}): 1 by federation"#,
    ];
    assert_eq!(recorded(&fixture).await, expected);
}

#[tokio::test]
async fn recording_can_be_turned_off() {
    let config = Config { usage_enabled: false, ..Config::default() };
    let fixture = Fixture::with_config(MemoryIngesters::new(1, usual_series()), config);
    fixture.instant("up").await;
    let usage = fixture.querier.usage().read(&TenantId::anonymous(), 0).await.unwrap();
    assert_eq!((usage.entries.len(), usage.recorded_since_ms, usage.gaps.len()), (0, None, 1));
}

#[tokio::test]
async fn selectors_with_the_ignore_usage_label_are_not_recorded() {
    let fixture = Fixture::usual(2);
    fixture.instant("up{__ignore_usage__=''} or counted").await;
    for path in ["/api/v1/series", "/api/v1/label/job/values"] {
        let response = fixture.get(path, &[("match[]", "up{__ignore_usage__=''}")]).await;
        assert_eq!(response.0, StatusCode::OK);
    }
    assert_eq!(recorded(&fixture).await, [r#"[__name__="counted"] AllExcept({}): 1 by queries"#]);
}
