//! A partition that has lost its majority holds up no other.

use std::pin::pin;

use futures::future::select;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn partitions_hear_their_limits_although_one_of_them_has_no_majority() {
    /// It has never been there.
    const NOBODY: u64 = 99;
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(folder.path(), ClusterConfig::default()).await;
    let (host, local) = (node.ingester.host(), node.ingester.partitions());
    let (lonely, others) = local.split_first().unwrap();
    lonely.group.add_learner(NOBODY, NOBODY).await.unwrap();
    let voters = BTreeSet::from([lonely.group.id().replica, NOBODY]);
    // This does not end: the new voter would have to agree.
    let changing = lonely.group.set_voters(voters, false);
    let has_changed = || lonely.group.members().voters.len() == 2;
    select(pin!(changing), pin!(until("the change", has_changed))).await;
    // As if there were twice as many partitions, each with half as much.
    let mut table = node.ingester.meta().group.machine().table();
    table.partitions.extend(table.partitions.clone());
    let limits = || others.iter().map(|local| local.group.machine().exemplars_max());
    let wanted = limits().next().unwrap() / 2;
    let all_know = || limits().all(|limit| limit == wanted);
    let telling = host.limit_exemplars(&table);
    select(pin!(telling), pin!(until("the others to hear it", all_know))).await;
    assert!(all_know());
    node.stop().await;
}
