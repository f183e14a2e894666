//! A dashboard's "All" of 10,000 workloads selects their pods, with any text around it.

use std::fmt::Write as _;

use serde_json::Value;
use testkit::query::unpack;
use testkit::trio::form;
use testkit::varve::Varve;
use testkit::wait::await_for;

use super::TIMEOUT;

const WORKLOADS: usize = 10_000;

/// Each of these matches the pods of the listed workloads, for which `$w` stands.
const SHAPES: [&str; 4] =
    ["$w-[a-z0-9]+-[a-z0-9]{5}", ".*$w.*", "(?i)$w-7D9F-.+", r"$w-7d9f-x2k4q(:\\d+)?"];

/// A name of 60 characters.
fn workload(number: usize) -> String {
    format!("{number:05}-payment-service-of-the-online-shop-in-western-europe-1")
}

fn all(count: usize) -> String {
    format!("({})", (0..count).map(workload).collect::<Vec<_>>().join("|"))
}

/// Writes pods of 1,000 listed workloads, and of 100 others.
fn load(node: &Varve) {
    let mut lines = String::new();
    for number in (0..WORKLOADS + 1_000).step_by(10) {
        writeln!(lines, "memory{{pod=\"{}-7d9f-x2k4q\"}} 1", workload(number)).expect("it grows");
    }
    let url = format!("{}/api/v1/import/prometheus", node.url());
    ureq::post(url).send(lines).expect("the samples are accepted");
}

/// Repeats the request while a partition has no leader.
fn post(node: &Varve, path: &str, name: &str, value: &str) -> (u16, String) {
    let send = || node.client().post_form(path, &[(name, value)]).ok().filter(|it| it.0 != 503);
    await_for("a response", TIMEOUT, send).expect("the node responds")
}

fn data(node: &Varve, path: &str, name: &str, value: &str) -> Value {
    let (status, body) = post(node, path, name, value);
    unpack(status, &body, &[]).expect("the request succeeds")
}

fn assert_lists_work(node: &Varve) {
    let all = all(WORKLOADS);
    let selector = |op, shape: &str| format!("memory{{pod{op}\"{}\"}}", shape.replace("$w", &all));
    let value =
        |query: &str| data(node, "/api/v1/query", "query", query)["result"][0]["value"][1].take();
    let counts = SHAPES.map(|shape| format!("count({})", selector("=~", shape)));
    assert_eq!(value(&counts.join(" + ")), "4000");
    assert_eq!(value(&format!("count({})", selector("!~", SHAPES[0]))), "100");
    let series = data(node, "/api/v1/series", "match[]", &selector("=~", SHAPES[1]));
    assert_eq!(series.as_array().map(Vec::len), Some(1_000));
}

#[test]
fn one_node_accepts_long_lists_except_in_deletes() {
    let folder = tempfile::tempdir().expect("there is room");
    let node =
        Varve::new(folder.path()).with_variable("VARVE_WEB_ENABLE_ADMIN_API", "true").started();
    load(&node);
    assert_lists_work(&node);

    // Release 0.5.0 could not compile this after a rollback.
    let selector = format!("memory{{pod=~\"(?i){}{{3}}\"}}", all(200));
    assert_eq!(data(&node, "/api/v1/series", "match[]", &selector), Value::Array(vec![]));
    let (status, body) = post(&node, "/api/v1/admin/tsdb/delete_series", "match[]", &selector);
    assert!(status == 400 && body.contains("exceeds size limit") && body.len() < 500, "{body}");
}

#[test]
fn three_nodes_accept_long_lists() {
    let folder = tempfile::tempdir().expect("there is room");
    let nodes = form(folder.path(), &[]);
    load(&nodes[0]);
    // At least one of the two has to send its matchers to another node.
    nodes[1..].iter().for_each(assert_lists_work);
}
