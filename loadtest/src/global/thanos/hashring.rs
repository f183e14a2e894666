//! A Receive hashring whose members differ only in a replica label, although each has other series.

use anyhow::Context;
use serde_json::{Value, json};
use testkit::clock::this_second_ms;
use testkit::query::QueryClient;
use testkit::remote_write::{WriteRequest, body, series};
use testkit::wait::await_true;

use super::answers::Graph;
use super::components::Component;
use super::outages::{Expectation, Outage, Readers};
use super::{Findings, Setup, TIMEOUT, addresses, store_source};

const SERIES: usize = 90;

pub(super) fn check(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let mut receivers = setup.thanos.hashring("ring", 3)?;
    let time_ms = this_second_ms();
    write(&receivers[0], time_ms)?;
    let query = setup.thanos.query("query-ring", &addresses(&receivers))?;
    let rule = json!({"alert": "Up", "expr": "last_over_time(ring_up[1h])"});
    let group = json!({"name": "ring", "interval": "1s", "sources": "all", "rules": [rule]});
    let config = json!({
        "rule_files": [setup.rule_file("ring", &group)?],
        "query": {"sources": [store_source("ring", &receivers)]},
    });
    let node = setup.varve("varve-ring", &config, &[])?;
    let varve = QueryClient::new(&node.url);

    let expect =
        |text: &str| Expectation::new(Graph::at(text, time_ms), true, &query.client, &query.client);
    let expectations = [expect("ring_up")?, expect("count(ring_up)")?];
    let outages = receivers.iter_mut().map(|store| Outage {
        store,
        clusters: &["ring"],
        times: 0..=i64::MAX,
    });
    let readers = Readers { thanos: &query.client, varve: &varve, through_query: None };
    readers.check(&expectations, outages.collect(), findings)?;

    let await_rule = |health: &str| {
        let mut found = (Value::Null, 0);
        await_true(TIMEOUT, || {
            let data: Value = varve.data("/api/v1/rules", &[]).unwrap_or_default();
            let rule = &data["groups"][0]["rules"][0];
            found = (rule["health"].clone(), rule["alerts"].as_array().map_or(0, Vec::len));
            found.0 == health
        });
        (found.0 == health && found.1 == SERIES, format!("health {}, {} alerts", found.0, found.1))
    };
    let (holds, found) = await_rule("ok");
    findings.expect("an alert fires for each series", holds, &found);
    receivers[1].kill();
    let (holds, found) = await_rule("err");
    findings.expect("without a receiver, the rule fails and its alerts keep firing", holds, &found);
    Ok(())
}

fn write(receiver: &Component, time_ms: i64) -> anyhow::Result<()> {
    let one = |id: usize| {
        series(&[("__name__", "ring_up"), ("id", id.to_string().as_str())], &[(time_ms, 1.0)])
    };
    let request = body(&WriteRequest {
        timeseries: (0..SERIES).map(one).collect(),
        ..WriteRequest::default()
    });
    let url = receiver.write_url.as_deref().context("it is a receiver")?;
    // The first write creates the tenant's database, and fails until that is ready.
    let attempt = || ureq::post(format!("{url}/api/v1/receive")).send(&request[..]);
    await_true(TIMEOUT, || attempt().is_ok());
    attempt().map(drop).with_context(|| format!("write to {}", receiver.name))
}
