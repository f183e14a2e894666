//! `varve kubernetes prepare`: what must happen before an upgrade or a rollback changes the ingesters' StatefulSet.
//!
//! It calls Varve only if ingesters leave, so that an upgrade can repair a cluster that does not respond.

use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use cluster::overview::{NodeOverview, Overview};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::{ConnectionFlags, Progress};
use crate::commands::cluster::{Cluster, overview, remove};
use crate::commands::server::Server;

/// For the requests to the API server. The hook's deadline limits the drain.
const API_TIMEOUT: Duration = Duration::from_mins(2);
/// A smaller cluster is not drained, and does not use `OnDelete`.
const GUARDED_REPLICAS_MIN: u64 = 3;

#[derive(Debug, Args)]
pub(crate) struct PendingChange {
    /// Name of the StatefulSet.
    #[arg(long, value_name = "NAME")]
    statefulset: String,
    /// Number of replicas after the change.
    #[arg(long, value_name = "COUNT")]
    replicas: u64,
    #[command(flatten)]
    server: Server,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl PendingChange {
    pub(super) fn run(&self) -> anyhow::Result<()> {
        let (connection, namespace) = (self.connection.connect()?, self.connection.namespace()?);
        let name = self.statefulset.as_str();
        let path = ["apis", "apps", "v1", "namespaces", namespace.as_str(), "statefulsets", name];
        let mut set = Value::Null;
        connection.repeat(API_TIMEOUT, || {
            set = match connection.runtime.block_on(connection.api.get::<Value>(&path, &[])) {
                Err(error) if error.status == Some(404) => Value::Null,
                read => read.with_context(|| format!("cannot read StatefulSet {name}"))?,
            };
            Ok(Progress::Done)
        })?;
        let current = set.pointer("/spec/replicas").and_then(Value::as_u64).unwrap_or_default();
        let nodes = leaving(name, current, self.replicas);
        if !nodes.is_empty() {
            self.remove(nodes)?;
        }
        if self.replicas < GUARDED_REPLICAS_MIN
            || set.pointer("/spec/updateStrategy/rollingUpdate").is_none()
        {
            return Ok(());
        }
        // Server-side apply cannot remove a default that nobody manages. Setting `type` here would take it from Helm.
        let patch = json!({"spec": {"updateStrategy": {"rollingUpdate": null}}});
        connection.repeat(API_TIMEOUT, || {
            let patched =
                connection.runtime.block_on(connection.api.patch::<IgnoredAny>(&path, &patch));
            patched.with_context(|| format!("cannot change StatefulSet {name}"))?;
            Ok(Progress::Done)
        })
    }

    fn remove(&self, nodes: Vec<String>) -> anyhow::Result<()> {
        // Unknown hosts are skipped, so with other names nothing would be drained.
        let first = format!("{0}-0.{0}:", self.statefulset);
        let now = overview(&self.server)?;
        ensure!(
            now.nodes.iter().any(|node| node.address.starts_with(&first)),
            "no node has the address {first}*, so the ingesters that leave are unknown; run varve cluster remove, and \
             repeat this with --no-hooks"
        );
        check_minimum(&now, &nodes)?;
        Cluster::Remove { nodes, permanently_stopped: false, server: self.server.clone() }.run()
    }
}

/// Refuses to shrink the cluster below the chart's minimum, unless an operator has already removed the nodes with these `names`.
fn check_minimum(now: &Overview, names: &[String]) -> anyhow::Result<()> {
    let leaves = |node: &NodeOverview| names.iter().any(|name| remove::has_name(node, name));
    let staying = now.nodes.iter().filter(|node| !node.drains && !leaves(node)).count() as u64;
    let needed = GUARDED_REPLICAS_MIN.max(u64::from(now.replication_factor));
    ensure!(
        staying >= needed || !now.nodes.iter().any(leaves),
        "only {staying} nodes would stay, and the chart needs {needed}; to keep fewer, first remove the others with \
         varve cluster remove"
    );
    Ok(())
}

/// The nodes to remove. The StatefulSet has the name of its Service.
fn leaving(name: &str, current: u64, wanted: u64) -> Vec<String> {
    if current < GUARDED_REPLICAS_MIN || wanted == 0 {
        return Vec::new();
    }
    (wanted..current).map(|ordinal| format!("{name}-{ordinal}.{name}:*")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_removes_no_node_below_three() {
        let mut now = Overview { replication_factor: 1, ..remove::tests::outage() };
        let names = ["n3:*", "n4:*", "n5:*"].map(String::from);
        assert!(check_minimum(&now, &names[1..]).is_ok());
        assert!(check_minimum(&now, &names).is_err());
        now.nodes.truncate(2);
        assert!(check_minimum(&now, &names).is_ok(), "an operator has removed them");
    }

    #[test]
    fn only_a_guarded_cluster_that_shrinks_and_stays_is_drained() {
        assert_eq!(leaving("a", 5, 3), ["a-3.a:*", "a-4.a:*"]);
        assert_eq!(leaving("a", 3, 2), ["a-2.a:*"]);
        for (current, wanted) in [(3, 3), (3, 5), (5, 0), (2, 1), (0, 3)] {
            assert!(leaving("a", current, wanted).is_empty(), "{current} to {wanted}");
        }
    }
}
