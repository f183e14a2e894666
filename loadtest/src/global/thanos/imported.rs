//! Imports the downsampled bucket, and compares the result with the raw samples.

use serde_json::json;
use testkit::query::QueryClient;

use super::fleet::ThanosFleet;
use super::{Findings, Setup};

pub(super) fn check(
    setup: &Setup<'_>,
    fleet: &ThanosFleet,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let history = setup.history;
    let node = setup.varve("varve-imported", &json!({}), &[])?;
    let flags = ["--replica-label=replica", "--verify"];
    findings.add(
        "varve import --verify".to_owned(),
        setup.import(&node, &setup.thanos.bucket(), &flags),
    );
    let varve = QueryClient::new(&node.url);

    for it in fleet.expectations.iter().filter(|it| it.graph.end_ms <= history.bucket_end_ms) {
        findings.add(it.graph.to_string(), it.check_complete(it.graph.ask(&varve, &[])));
    }
    fleet.check_exact_values(history, &varve, findings)
}
