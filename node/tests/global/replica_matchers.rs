//! A matcher on a replica label that a `query_api` source does not return is reported.

use testkit::clock::this_second_ms;

use crate::fixtures::Server;

fn reading(source: &Server, settings: &str) -> Server {
    let url = source.url();
    Server::varve(&format!(
        "query: {{sources: [{{name: s, type: query_api, urls: ['{url}'], {settings}}}]}}"
    ))
}

#[test]
fn a_source_that_removes_the_selected_replica_label_causes_a_warning() {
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
        let warnings = response.warnings().concat();
        assert!(warnings.contains("without the label \"replica\""), "{}", response.text);
    }
    for (query, rows) in [("count(up)", 1), ("count(up{job='absent'})", 0)] {
        let response = global.query(query, now_ms);
        assert_eq!((response.rows().len(), response.warnings().len()), (rows, 0), "{query}");
    }
}

#[test]
fn a_source_without_the_selected_replica_label_causes_an_info() {
    let source = Server::varve("");
    let now_ms = this_second_ms();
    source.write(&["up", "stored replica=b"].map(|labels| format!("__name__={labels} 1@{now_ms}")));
    let global = reading(&source, "replica_labels: [replica]");
    for (query, has_info) in [
        ("count(up{replica='b'})", true),
        ("count(up{replica!='b'})", true),
        ("count(up)", false),
        ("count(stored{replica='b'})", false),
    ] {
        let response = global.query(query, now_ms);
        let infos = response.json["infos"].to_string();
        assert_eq!(infos.contains("replica label"), has_info, "{query}: {}", response.text);
    }
}
