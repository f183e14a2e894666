//! `varve cluster remove`: drains nodes together, and then forgets them.
//!
//! A forgotten node cannot be reached, even while it votes in the meta group. To keep the quorum, nodes are forgotten one at
//! a time, those that are down first, and only while all that stay respond.
//!
//! Each step follows from the cluster's state, so an interrupted command can be run again for the remaining nodes.

use anyhow::ensure;
use cluster::overview::{NodeOverview, Overview, PartitionOverview};

use super::command::execute;
use super::{overview, pause};
use crate::commands::output::print;
use crate::commands::server::Server;

/// With fewer nodes, the meta group has a single voter.
const NODES_MIN: usize = 3;
/// Nodes of older levels do not report forgotten voters.
const LEVEL_MIN: u32 = 16;
/// Follows a host that need not be in the cluster, so that the Helm hook can be repeated.
const ANY_PORT: &str = ":*";

#[derive(Debug, PartialEq, Eq)]
enum RemovalStep {
    /// Commands for the cluster.
    Give(Vec<String>),
    /// What is being waited for.
    Wait(String),
    Done,
}

/// Removes the nodes with these `names`.
pub(super) fn run(server: &Server, names: &[String]) -> anyhow::Result<()> {
    let before = overview(server)?;
    check_names(&before, names)?;
    let is_known = |name: &&String| before.nodes.iter().any(|node| has_name(node, name));
    for name in names.iter().filter(|name| !is_known(name)) {
        print(&format!("{name} is not a node of the cluster; varve cluster nodes lists them"))?;
    }
    let mut told = String::new();
    loop {
        match next(&overview(server)?, names)? {
            RemovalStep::Give(commands) => {
                for command in commands {
                    execute(server, &command)?;
                }
            }
            RemovalStep::Wait(text) if text == told => {}
            RemovalStep::Wait(text) => {
                print(&text)?;
                told = text;
            }
            RemovalStep::Done => {
                for name in names.iter().filter(is_known) {
                    print(&format!("node {name} was removed; stop it, and delete its data"))?;
                }
                return Ok(());
            }
        }
        pause();
    }
}

/// Called before any change, because a removal cannot be undone.
fn check_names(before: &Overview, names: &[String]) -> anyhow::Result<()> {
    for name in names.iter().filter(|name| !name.ends_with(ANY_PORT)) {
        ensure!(
            before.nodes.iter().any(|node| has_name(node, name)),
            "no node matches {name}, so nothing was changed; check it with varve cluster nodes, or leave it out if \
             it was removed earlier"
        );
    }
    Ok(())
}

fn has_name(node: &NodeOverview, name: &str) -> bool {
    let host = node.address.rsplit_once(':').map(|(host, _)| host);
    let named_host = name.strip_suffix(ANY_PORT).unwrap_or(name);
    name == node.address || Some(named_host) == host || name.parse::<u64>() == Ok(node.node)
}

fn next(now: &Overview, names: &[String]) -> anyhow::Result<RemovalStep> {
    let is_named = |node: &&NodeOverview| names.iter().any(|name| has_name(node, name));
    let (leaving, staying): (Vec<&NodeOverview>, Vec<&NodeOverview>) =
        now.nodes.iter().partition(is_named);
    if !now.forgotten_voters.is_empty() {
        return Ok(RemovalStep::Wait("replacing a voter of the meta group".to_owned()));
    }
    let Some(first) = leaving.iter().min_by_key(|node| node.answers) else {
        return Ok(RemovalStep::Done);
    };
    check(now, &leaving)?;
    if let Some(NodeOverview { node, .. }) = staying.iter().find(|node| !node.answers) {
        let text = format!("waiting for node {node} to respond; start it, or forget it");
        return Ok(RemovalStep::Wait(text));
    }
    let serving = leaving.iter().filter(|node| !node.drains);
    let drains: Vec<String> = serving.map(|node| format!("drain?node={}", node.node)).collect();
    if !drains.is_empty() {
        return Ok(RemovalStep::Give(drains));
    }
    let is_left = |partition: &&PartitionOverview| {
        partition.replicas.iter().any(|replica| leaving.iter().any(|it| it.node == replica.node))
    };
    Ok(match now.partitions.iter().filter(is_left).count() {
        0 => RemovalStep::Give(vec![format!("forget?node={}", first.node)]),
        left => RemovalStep::Wait(format!("partitions left: {left}")),
    })
}

fn check(now: &Overview, leaving: &[&NodeOverview]) -> anyhow::Result<()> {
    let leaves = |id: u64| leaving.iter().any(|node| node.node == id);
    ensure!(now.level >= LEVEL_MIN, "some nodes run an older version; upgrade them first");
    ensure!(
        !leaves(now.node),
        "node {} cannot remove itself; set --url to one that stays",
        now.node
    );
    ensure!(
        !now.archive.as_ref().and_then(|archive| archive.node).is_some_and(leaves),
        "one of these nodes has the only copy of the archive; move it first: varve archive move"
    );
    let staying = now.nodes.iter().filter(|node| !node.drains && !leaves(node.node)).count();
    let needed = NODES_MIN.max(usize::from(now.replication_factor));
    ensure!(
        staying >= needed,
        "only {staying} nodes would stay, and this command needs {needed}; to keep fewer, use varve cluster \
         set-replication, drain and forget"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use cluster::overview::ArchiveOverview;
    use cluster::overview::ReplicaState::{Leads, Leaves};

    use super::*;
    use crate::commands::cluster::tests::{cluster, partition};

    fn five_nodes() -> Overview {
        let node = |node| NodeOverview {
            node,
            address: format!("n{node}:9095"),
            zone: String::new(),
            level: LEVEL_MIN,
            answers: true,
            drains: false,
            replicas: 0,
            leads: 0,
            clock_ahead_s: None,
            shortage: None,
            version: None,
        };
        let partitions = vec![partition(0, &[(1, Leads), (5, Leaves)])];
        Overview { level: LEVEL_MIN, nodes: (1..=5).map(node).collect(), ..cluster(partitions) }
    }

    #[test]
    fn nodes_are_drained_together_and_forgotten_one_at_a_time() {
        let step = |now: &Overview| next(now, &["4", "n5:9095", "n6"].map(String::from)).unwrap();
        let give = |text: &str| RemovalStep::Give(text.split(' ').map(String::from).collect());
        let mut now = five_nodes();
        assert_eq!(step(&now), give("drain?node=4 drain?node=5"));
        now.nodes[3].drains = true;
        assert_eq!(step(&now), give("drain?node=5"));
        now.nodes[4].drains = true;
        assert_eq!(step(&now), RemovalStep::Wait("partitions left: 1".to_owned()));
        now.partitions[0].replicas.pop();
        now.nodes[1].answers = false;
        assert!(matches!(step(&now), RemovalStep::Wait(text) if text.contains("node 2")));
        now.nodes[1].answers = true;
        now.nodes[4].answers = false;
        for node in [5, 4] {
            assert_eq!(step(&now), give(&format!("forget?node={node}")));
            now.nodes.pop();
            now.forgotten_voters = vec![node];
            assert!(matches!(step(&now), RemovalStep::Wait(_)));
            now.forgotten_voters.clear();
        }
        assert_eq!(step(&now), RemovalStep::Done);
    }

    #[test]
    fn an_unknown_node_is_an_error_unless_it_is_named_with_any_port() {
        let now = five_nodes();
        let is_ok = |name: &str| check_names(&now, &["4".to_owned(), name.to_owned()]).is_ok();
        assert_eq!(["n5", "n5:9095", "n5:*", "n6:*"].map(is_ok), [true; 4]);
        assert_eq!(["6", "n6", "n5:9096"].map(is_ok), [false; 3]);
        assert!(has_name(&now.nodes[4], "n5:*") && !has_name(&now.nodes[4], "5:*"));
    }

    #[test]
    fn a_removal_that_could_lose_something_does_not_begin() {
        let archive = Some(ArchiveOverview { node: Some(4), ..ArchiveOverview::default() });
        for (now, addresses, expected) in [
            (five_nodes(), "n3 n4 n5", "only 2 nodes would stay"),
            (five_nodes(), "n1", "node 1 cannot remove itself"),
            (Overview { archive, ..five_nodes() }, "n4", "the only copy of the archive"),
            (Overview { level: 15, ..five_nodes() }, "n4", "upgrade them first"),
        ] {
            let addresses: Vec<String> = addresses.split(' ').map(String::from).collect();
            let error = next(&now, &addresses).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
