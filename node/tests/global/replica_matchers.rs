//! A matcher on a replica label that a `query_api` source does not return is reported.

use testkit::clock::this_second_ms;

use crate::fixtures::{ApiResponse, Server};

fn reading(source: &Server, settings: &str) -> Server {
    let url = source.url();
    Server::varve(&format!(
        "query: {{labels: {{region: eu}}, sources: [{{name: s, type: query_api, urls: ['{url}'], {settings}}}]}}"
    ))
}

fn names_the_label(response: &ApiResponse) -> bool {
    response.json["infos"].to_string().contains(r#"did not return the label \"replica\""#)
}

#[test]
fn a_source_that_removes_the_selected_replica_label_causes_an_info_and_no_failure() {
    // Like Thanos Query, this server applies matchers before it removes the label.
    let source = Server::varve("query: {replica_labels: [replica]}");
    let now_ms = this_second_ms();
    source.write(&["a", "b"].map(|replica| format!("__name__=up replica={replica} 1@{now_ms}")));
    let global = reading(&source, "labels: {region: us}");
    for response in [
        global.query("count(up{replica='b'})", now_ms),
        global.query("count_over_time(up{replica=~'a|b'}[5m])", now_ms),
        global.get("/api/v1/series", &[("match[]", "up{replica='b'}")]),
    ] {
        assert!(names_the_label(&response) && response.warnings().is_empty(), "{}", response.text);
    }
    for (query, rows, has_info) in [
        ("count(up)", 1, false),
        ("count(up{job='absent'})", 0, false),
        ("up{replica='b'} or up", 1, true),
    ] {
        // Like a rule, this request fails on any warning from a source.
        let response = global.query_with(query, now_ms, &[("partial_response", "false")]);
        assert_eq!(
            (response.rows().len(), names_the_label(&response)),
            (rows, has_info),
            "{query}"
        );
    }
}

#[test]
fn a_source_without_the_selected_replica_label_causes_an_info() {
    let source = Server::varve("");
    let now_ms = this_second_ms();
    source.write(&["up", "stored replica=b"].map(|labels| format!("__name__={labels} 1@{now_ms}")));
    let global = reading(&source, "labels: {region: us}, replica_labels: [replica]");
    for (query, has_info) in [
        ("count(up{replica='b'})", true),
        ("count(up{replica!='b'})", true),
        ("count(up)", false),
        ("count(stored{replica='b'})", false),
    ] {
        let response = global.query(query, now_ms);
        assert_eq!(names_the_label(&response), has_info, "{query}: {}", response.text);
    }
}

#[test]
fn conventional_and_configured_replica_labels_cause_an_info_in_queries_and_lists() {
    let source = Server::varve("");
    let now_ms = this_second_ms();
    source.write(&["up", "stored replica=b"].map(|labels| format!("__name__={labels} 1@{now_ms}")));
    let url = source.url();
    let global = Server::varve(&format!(
        "query: {{replica_labels: [copy], labels: {{region: eu}}, \
         sources: [{{name: s, type: query_api, urls: ['{url}'], labels: {{region: us}}}}]}}"
    ));
    for (selector, has_info) in [
        ("up{replica='b'}", true),
        ("up{replica!=''}", true),
        ("up{prometheus_replica='b'}", true),
        ("up{copy='b'}", true),
        ("up", false),
        ("up{job='x'}", false),
        ("up{job='x',replica=~'.*'}", false),
        ("stored{replica='b'}", false),
    ] {
        let lists = ["series", "labels", "label/__name__/values"]
            .map(|path| global.get(&format!("/api/v1/{path}"), &[("match[]", selector)]));
        let count = global.query(&format!("count({selector})"), now_ms);
        for response in lists.iter().chain([&count]) {
            let found = response.json["infos"].to_string().contains("did not return the label");
            assert_eq!((response.status, found), (200, has_info), "{selector}: {}", response.text);
        }
    }
}
