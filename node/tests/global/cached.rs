//! The result cache over Thanos stores that no label separates from the cluster.

use testkit::query::{NO_CACHE, seconds};
use testkit::thanos::{TestSeries, ThanosTestServer, ThanosTestStore};
use testkit::wait::eventually;
use tonic::Status;

use crate::fixtures::{ApiResponse, Server, T0_MS, series};

const STEP_MS: i64 = 600_000;
const STEPS: i64 = 864;

/// A node over an HA pair of sidecars, which have a week of a counter.
struct Deployment {
    node: Server,
    stores: [ThanosTestStore; 2],
    _servers: [ThanosTestServer; 2],
}

impl Deployment {
    fn start() -> Self {
        let samples = (0..40_320).map(|i: i32| (T0_MS + i64::from(i) * 15_000, f64::from(i)));
        let x = [TestSeries::floats("__name__=x,job=a", samples)];
        let stores = ["replica=a", "replica=b"].map(|labels| ThanosTestStore::sidecar(labels, &x));
        let servers = stores.each_ref().map(ThanosTestStore::start);
        let urls = servers.each_ref().map(|server| server.address.as_str());
        let source =
            format!("{{name: t, type: thanos_store, urls: {urls:?}, replica_labels: [replica]}}");
        let config = format!("query: {{sources: [{source}]}}");
        let node = Server::varve_with(&config, &["--web.enable-admin-api"]);
        Self { node, stores, _servers: servers }
    }

    /// A panel of six days, which has moved by `steps`.
    fn panel(&self, steps: i64, params: &[(&str, &str)]) -> ApiResponse {
        let [start, end] = [steps, steps + STEPS].map(|step| seconds(T0_MS + step * STEP_MS));
        let query = "sum by (job) (rate(x[5m]))";
        let range = [("query", query), ("start", &start), ("end", &end), ("step", "600")];
        self.node.get("/api/v1/query_range", &[&range[..], params].concat())
    }

    fn sent_bytes(&self) -> usize {
        self.stores.iter().map(ThanosTestStore::sent_bytes).sum()
    }
}

#[test]
fn a_refresh_reads_only_new_steps_and_shows_local_writes_and_deletes() {
    let deployment = Deployment::start();
    assert_eq!(deployment.panel(0, &[]).rows().len(), 1);
    let first = deployment.sent_bytes();
    let refreshed = deployment.panel(1, &[]).rows();
    let again = deployment.sent_bytes() - first;
    assert!(again > 0 && again * 10 < first, "{again} bytes after {first}");
    assert_eq!(refreshed, deployment.panel(1, &[NO_CACHE]).rows());

    deployment.node.write(&[series("__name__=x job=b", T0_MS + 4 * STEP_MS, 15_000, 0..60)]);
    let written = deployment.panel(1, &[]).rows();
    assert_eq!(written.len(), 2);
    assert_eq!(written, deployment.panel(1, &[NO_CACHE]).rows());

    let path = "/api/v1/admin/tsdb/delete_series?match%5B%5D=x";
    let deleted = deployment.node.request("POST", path, &[], &[]);
    assert_eq!(deleted.status / 100, 2, "{}", deleted.text());
    eventually("the local series is hidden", || {
        let rows = deployment.panel(1, &[]).rows();
        if rows == refreshed { Ok(()) } else { Err(format!("{rows:?}")) }
    });
}

#[test]
fn a_result_without_one_replica_is_not_cached() {
    let deployment = Deployment::start();
    let is_fetched = || {
        let before = deployment.sent_bytes();
        assert_eq!(deployment.panel(0, &[]).rows().len(), 1);
        deployment.sent_bytes() > before
    };
    assert_eq!(deployment.panel(0, &[NO_CACHE]).rows().len(), 1);
    deployment.stores[0].0.lock().failure = Some(Status::unavailable("Prometheus is down"));
    assert_eq!([is_fetched(), is_fetched()], [true, true]);
    deployment.stores[0].0.lock().failure = None;
    assert_eq!([is_fetched(), is_fetched()], [true, false]);
}
