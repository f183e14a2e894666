//! Whether the replicas of each partition have the same, as the nodes say that lead them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context;
use serde::Deserialize;
use testkit::query::QueryClient;
use testkit::wait::await_some;

use crate::overview::{Overview, REPLICAS};

/// Longest wait until all replicas of all partitions have said what they have.
const TIMEOUT: Duration = Duration::from_secs(120);

/// One partition.
#[derive(Debug, Deserialize)]
pub(crate) struct Comparison {
    partition: u32,
    /// A hash of what each replica has.
    hashes: BTreeMap<u64, u64>,
}

/// Has all nodes of a cluster compare what they lead. Returns the partitions whose replicas differ.
///
/// # Errors
/// When some replica cannot be compared.
pub(crate) fn differing(urls: &[String]) -> anyhow::Result<Vec<Comparison>> {
    let clients: Vec<QueryClient> = urls.iter().map(|url| QueryClient::new(url)).collect();
    let first = clients.first().context("a cluster has nodes")?;
    let partitions = Overview::ask(first)?.partitions;
    let mut left: BTreeSet<u32> = partitions.iter().map(|partition| partition.partition).collect();
    let (mut differing, mut last) = (Vec::new(), String::new());
    let compared = await_some(TIMEOUT, || {
        for client in &clients {
            let said: Vec<Comparison> = match client.order("/api/v1/cluster/compare") {
                Ok(said) => said,
                Err(error) => {
                    last = format!("{error:#}");
                    continue;
                }
            };
            for comparison in said {
                let is_alike = comparison.is_alike();
                // Whatever is missing may be like the others or not. Two that differ are enough.
                let is_known = !is_alike || comparison.hashes.len() >= REPLICAS;
                if is_known && left.remove(&comparison.partition) && !is_alike {
                    differing.push(comparison);
                }
            }
        }
        anyhow::Ok(left.is_empty().then_some(()))
    })?;
    compared.with_context(|| {
        format!("partitions {left:?} are not compared after {TIMEOUT:?}; last error: {last}")
    })?;
    Ok(differing)
}

impl Comparison {
    fn is_alike(&self) -> bool {
        let mut hashes = self.hashes.values();
        let first = hashes.next();
        hashes.all(|hash| Some(hash) == first)
    }

    /// Whether most replicas have the same.
    pub(crate) fn has_majority(&self) -> bool {
        let hashes = || self.hashes.values();
        let count = |hash: &u64| hashes().filter(|other| *other == hash).count();
        hashes().any(|hash| 2 * count(hash) > self.hashes.len().max(REPLICAS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_compared_by_their_hashes() {
        let judge = |hashes: &str| {
            let text = format!(r#"{{"partition":0,"replicas":3,"hashes":{hashes}}}"#);
            let comparison: Comparison = serde_json::from_str(&text).unwrap();
            (comparison.is_alike(), comparison.has_majority())
        };
        let most = u64::MAX;
        assert_eq!(judge(&format!(r#"{{"2":{most},"5":{most}}}"#)), (true, true));
        assert_eq!(judge(r#"{"2":7,"5":8,"9":7}"#), (false, true));
        assert_eq!(judge(r#"{"2":7,"5":8,"9":9}"#), (false, false));
    }
}
