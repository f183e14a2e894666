//! Forwarding at a glance: how far behind each remote storage is.

use std::collections::BTreeMap;

use proto::meta::ReportAnswer;
use serde::{Deserialize, Serialize};

/// One remote storage, as all nodes see it together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardingOverview {
    /// Its name in the configuration, or a short one.
    pub storage: String,
    /// How far it is behind with what one of the nodes has, in milliseconds; 0 if it has got everything.
    pub behind_ms: u64,
    /// Why samples wait, by the word of one of the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

impl ForwardingOverview {
    /// Each storage once, in the order of their names.
    #[must_use]
    pub fn all(reports: &BTreeMap<u64, ReportAnswer>) -> Vec<Self> {
        let mut storages = BTreeMap::<&str, Self>::new();
        for told in reports.values().flat_map(|report| &report.forwarding) {
            let storage = storages.entry(&told.name).or_default();
            storage.storage.clone_from(&told.name);
            storage.behind_ms = storage.behind_ms.max(told.behind_ms);
            if !told.trouble.is_empty() {
                storage.trouble = Some(told.trouble.clone());
            }
        }
        for storage in storages.values_mut().filter(|it| it.trouble.is_none()) {
            storage.trouble = unconfigured_leader(&storage.storage, reports);
        }
        storages.into_values().collect()
    }
}

/// Describes a leader that lacks `storage`. That node cannot tell that the others expect it to forward.
fn unconfigured_leader(storage: &str, reports: &BTreeMap<u64, ReportAnswer>) -> Option<String> {
    let (node, _) = reports.iter().find(|(_, report)| {
        report.replicas.iter().any(|it| it.leads)
            && report.forwarding.iter().all(|it| it.name != storage)
    })?;
    Some(format!(
        "node {node} does not forward the partitions that it leads; give all nodes the same remote_write sections"
    ))
}

#[cfg(test)]
mod tests {
    use proto::meta::{ForwardedStorage, ReplicaReport};

    use super::*;

    #[test]
    fn a_node_without_the_storage_is_named_while_it_leads() {
        for leads in [false, true] {
            let forwarding = vec![ForwardedStorage::default()];
            let replicas = vec![ReplicaReport { leads, ..ReplicaReport::default() }];
            let reports = BTreeMap::from([
                (1, ReportAnswer { forwarding, ..ReportAnswer::default() }),
                (2, ReportAnswer { replicas, ..ReportAnswer::default() }),
            ]);
            let trouble = ForwardingOverview::all(&reports).remove(0).trouble;
            assert_eq!(trouble.is_some_and(|it| it.starts_with("node 2 does not forward")), leads);
        }
    }

    #[test]
    fn a_storage_is_as_far_behind_as_with_the_slowest_node() {
        let told = |name: &str, behind_ms, trouble: &str| ForwardedStorage {
            name: name.to_owned(),
            behind_ms,
            trouble: trouble.to_owned(),
        };
        let answer = |forwarding| ReportAnswer { forwarding, ..ReportAnswer::default() };
        let reports = BTreeMap::from([
            (1, answer(vec![told("b", 5, ""), told("a", 0, "")])),
            (2, answer(vec![told("b", 9, "no route to host")])),
            (3, answer(vec![told("b", 0, "")])),
        ]);
        let one = |storage: &str, behind_ms, trouble: Option<&str>| ForwardingOverview {
            storage: storage.to_owned(),
            behind_ms,
            trouble: trouble.map(str::to_owned),
        };
        let expected = [one("a", 0, None), one("b", 9, Some("no route to host"))];
        assert_eq!(ForwardingOverview::all(&reports), expected);
    }
}
