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
        storages.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use proto::meta::ForwardedStorage;

    use super::*;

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
