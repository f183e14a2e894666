//! Whether all nodes of a cluster have found the same store.
//!
//! Samples leave every replica once the archive has them, and then any node may be asked for them. If each node had a
//! folder of its own under the same name, or some had none, they would be gone for the others. So nothing is archived
//! until every node has left its number in the store, as `nodes/<number>`. Then `nodes/all` is created, and nobody has
//! to ask again: a node that joins later finds it there, or is in the wrong place.
//!
//! An archive that is gone is never begun anew. Where a folder is not mounted there is an empty one, and queries would
//! find nothing in it.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use object_store::path::Path as ObjectPath;
use uuid::Uuid;

use super::{ArchiveStore, Error, with_brief_retries};
use crate::leases::NodeLease;

const FOLDER: &str = "nodes";
/// Every node has been here, and the store was probed.
const ALL: &str = "all";
/// The store was probed.
const PROBED: &str = "probed";

/// Who wants to use a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The id of its cluster.
    pub cluster: Uuid,
    /// Ids that the cluster had before it was recovered from one node. It takes over what they had.
    pub former_clusters: Vec<Uuid>,
    /// The number of this node; none if it keeps no samples.
    pub node: Option<u64>,
    /// The numbers of all nodes that keep samples, as far as this one knows.
    pub nodes: BTreeSet<u64>,
    /// Whether samples have left this node for the archive.
    pub has_handed_over: bool,
}

impl ArchiveStore {
    /// Makes sure that the store is `member`'s cluster's, that each node has found it, and that one of several writers
    /// wins there. Takes two requests once that is known.
    ///
    /// # Errors
    /// When one of these is not so, or the store does not answer.
    #[chassis::boxed]
    pub async fn join(&self, member: &Member) -> Result<(), Error> {
        if self.visit(member).await? {
            return Ok(());
        }
        let found = self.nodes().await?;
        let missing: Vec<u64> = member.nodes.difference(&found).copied().collect();
        if !missing.is_empty() {
            return Err(Error::NotShared { archive: self.to_string(), missing });
        }
        self.write_name(&ObjectPath::from_iter([FOLDER, ALL])).await
    }

    /// As [`ArchiveStore::join`], but does not care who else has found it. Returns whether it is known that all have.
    ///
    /// # Errors
    /// When the store is another's, or not safe, or does not answer.
    #[chassis::boxed]
    pub async fn visit(&self, member: &Member) -> Result<bool, Error> {
        // Callers report an unreachable store in their status, and try again.
        if member.has_handed_over && with_brief_retries(self.owner()).await?.is_none() {
            return Err(Error::Gone { archive: self.to_string() });
        }
        with_brief_retries(self.claim_after(&member.former_clusters, member.cluster)).await?;
        let name = |name: &str| ObjectPath::from_iter([FOLDER, name]);
        if self.read_if_there(&name(ALL)).await?.is_some() {
            return Ok(true);
        }
        if let Some(node) = member.node {
            self.write_name(&name(&node.to_string())).await?;
        }
        if self.is_shared() && self.read_if_there(&name(PROBED)).await?.is_none() {
            self.probe().await?;
            self.write_name(&name(PROBED)).await?;
        }
        Ok(false)
    }

    /// Whether any node has used this location.
    ///
    /// # Errors
    /// When the store does not answer.
    #[chassis::boxed]
    pub async fn is_in_use(&self) -> Result<bool, Error> {
        Ok(!self.nodes().await?.is_empty())
    }

    /// The nodes that have been here. After a refill, those that kept running have only renewed their leases.
    async fn nodes(&self) -> Result<BTreeSet<u64>, Error> {
        let objects = self.objects().list(Some(&ObjectPath::from(FOLDER)));
        let numbers = objects.try_filter_map(async |object| {
            Ok(object.location.filename().and_then(|name| name.parse::<u64>().ok()))
        });
        let mut nodes: BTreeSet<u64> =
            numbers.try_collect().await.map_err(|error| self.explain(&error))?;
        nodes.extend(NodeLease::all(self).await?.into_iter().map(|(node, _)| node));
        Ok(nodes)
    }

    async fn write_name(&self, path: &ObjectPath) -> Result<(), Error> {
        let written = self.objects().put(path, "{}".into()).await;
        written.map(drop).map_err(|error| self.explain(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store() -> ArchiveStore {
        ArchiveStore::in_memory()
    }

    fn member(node: Option<u64>, nodes: &[u64]) -> Member {
        let nodes = nodes.iter().copied().collect();
        let (cluster, former_clusters) = (Uuid::from_u128(1), Vec::new());
        Member { cluster, former_clusters, node, nodes, has_handed_over: false }
    }

    #[tokio::test]
    async fn a_store_is_used_once_every_node_has_found_it() {
        let store = store();
        let missing = async |node, nodes: &[u64]| match store.join(&member(node, nodes)).await {
            Ok(()) => Vec::new(),
            Err(Error::NotShared { missing, .. }) => missing,
            Err(error) => panic!("{error}"),
        };
        assert_eq!(missing(Some(1), &[1, 2, 3]).await, [2, 3]);
        assert_eq!(missing(None, &[1, 2, 3]).await, [2, 3]);
        assert_eq!(missing(Some(3), &[1, 2, 3]).await, [2]);
        assert_eq!(missing(Some(2), &[1, 2, 3]).await, [0; 0]);
        assert_eq!(missing(Some(1), &[1, 2, 3]).await, [0; 0]);
        // It joins a cluster whose store is known to be right.
        assert_eq!(missing(Some(4), &[1, 2, 3, 4, 5]).await, [0; 0]);
    }

    #[tokio::test]
    async fn a_folder_that_each_node_has_for_itself_is_refused() {
        for node in [1, 2] {
            let own = store();
            let said = own.join(&member(Some(node), &[1, 2])).await.unwrap_err();
            let other = 3 - node;
            assert!(said.is_retryable(), "the other one may not have started yet");
            assert_eq!(
                said.to_string(),
                format!(
                    "the archive memory: was not found by node {other}. Each node needs credentials for it; a directory \
                     must be shared by all nodes, for example over NFS, not local to each"
                )
            );
        }
    }

    #[tokio::test]
    async fn a_node_alone_waits_for_nobody() {
        store().join(&member(Some(1), &[])).await.unwrap();
    }

    #[tokio::test]
    async fn an_archive_that_is_gone_is_not_begun_anew() {
        let (store, mut own) = (store(), member(Some(1), &[1]));
        own.has_handed_over = true;
        let said = store.join(&own).await.unwrap_err();
        assert!(said.is_retryable() && !said.is_final(), "its folder may be mounted late");
        assert_eq!(
            said.to_string(),
            "the archive memory: is empty, but previously held samples of this cluster. Mount its directory, or copy a \
             backup there with `varve archive refill`; without a backup, run `varve archive accept-loss`"
        );
        assert_eq!(store.owner().await.unwrap(), None, "nothing is left in the wrong place");
        own.has_handed_over = false;
        store.join(&own).await.unwrap();
        own.has_handed_over = true;
        store.join(&own).await.unwrap();
    }

    #[tokio::test]
    async fn a_recovered_cluster_takes_its_archive_over() {
        let (store, mut own) = (store(), member(Some(1), &[1]));
        store.claim(Uuid::from_u128(7)).await.unwrap();
        assert!(matches!(store.join(&own).await, Err(Error::OtherOwner { .. })));
        own.former_clusters = vec![Uuid::from_u128(7), Uuid::from_u128(8)];
        own.has_handed_over = true;
        store.join(&own).await.unwrap();
        assert_eq!(store.owner().await.unwrap(), Some(own.cluster));
        own.former_clusters.clear();
        store.join(&own).await.unwrap();
    }

    #[tokio::test]
    async fn another_clusters_store_gets_no_names() {
        let store = store();
        store.claim(Uuid::from_u128(2)).await.unwrap();
        assert!(matches!(store.join(&member(Some(1), &[1])).await, Err(Error::OtherOwner { .. })));
        assert_eq!(store.nodes().await.unwrap(), BTreeSet::new());
    }
}
