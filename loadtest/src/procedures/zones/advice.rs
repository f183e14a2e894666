//! Reads the next steps from the output of `varve cluster status` and of the commands that it names. These texts are under
//! test, so the operator does not use the JSON status.

use std::collections::{BTreeMap, BTreeSet};

/// The instructions in one output.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Advice {
    pub(super) is_well: bool,
    /// The cluster address of each node in the table.
    pub(super) addresses: BTreeMap<u64, String>,
    pub(super) nodes_to_start: BTreeSet<u64>,
    pub(super) nodes_to_stop: BTreeSet<u64>,
    pub(super) commands: Vec<NodeCommand>,
}

/// A printed `varve cluster` command that takes nodes out.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NodeCommand {
    /// The arguments of `varve`.
    pub(super) words: String,
    pub(super) nodes: Vec<u64>,
}

impl Advice {
    pub(super) fn parse(text: &str) -> Self {
        let is_well = text.lines().next().is_some_and(|line| line.ends_with("; all is well"));
        let mut advice = Self { is_well, ..Self::default() };
        for line in text.lines() {
            advice.addresses.extend(table_row(line));
            let starts =
                line.split(';').filter_map(|clause| clause.split_once("start or reconnect"));
            advice.nodes_to_start.extend(starts.flat_map(|(_, nodes)| named_nodes(nodes)));
            if line.contains("stop it") {
                advice.nodes_to_stop.extend(named_nodes(line));
            }
            advice.commands.extend(line.split("varve cluster ").skip(1).filter_map(node_command));
        }
        advice
    }
}

fn table_row(line: &str) -> Option<(u64, String)> {
    let mut cells = line.split_whitespace();
    let node = cells.next()?.parse().ok()?;
    let address = cells.next().filter(|cell| cell.contains(':'))?;
    Some((node, address.to_owned()))
}

fn named_nodes(text: &str) -> Vec<u64> {
    let rests = text.split("node ").skip(1);
    let digits = rests.filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
    digits.filter_map(|digits| digits.parse().ok()).collect()
}

/// Parses the text after `varve cluster`. The command ends at punctuation, or before a word that is no ID or flag.
fn node_command(text: &str) -> Option<NodeCommand> {
    let mut words = text.split(['`', ';', ',', '.']).next()?.split(' ');
    // The numbers of other commands are partitions or counts.
    let verb = words.next().filter(|verb| matches!(*verb, "remove" | "forget"))?;
    let arguments: Vec<&str> =
        words.take_while(|word| word.starts_with("--") || word.parse::<u64>().is_ok()).collect();
    let nodes: Vec<u64> = arguments.iter().filter_map(|word| word.parse().ok()).collect();
    let words = format!("cluster {verb} {}", arguments.join(" "));
    (!nodes.is_empty()).then_some(NodeCommand { words, nodes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_names_nodes_to_start_and_to_stop_and_a_command() {
        let text = "cluster c, feature level 17: 6 nodes, 9 partitions, 3 replicas each; see below\n\n\
            NODE  ADDRESS  ZONE\n\
            5     e:9095   b\n\
            node 1, node 2: no quorum for partition 7, so writes and queries fail; start or reconnect node 5 at \
            e:9095, node 6 at f:9095; if they are permanently lost, run `varve cluster remove 5 6`\n\
            node 4: the node was forgotten by its cluster, and gets no replicas; stop it. To rejoin, move its data\n\
            3 partitions have fewer than 3 replicas; add a node, or keep fewer: varve cluster set-replication 2";
        let command = NodeCommand { words: "cluster remove 5 6".to_owned(), nodes: vec![5, 6] };
        let expected = Advice {
            is_well: false,
            addresses: [(5, "e:9095".to_owned())].into(),
            nodes_to_start: [5, 6].into(),
            nodes_to_stop: [4].into(),
            commands: vec![command],
        };
        assert_eq!(Advice::parse(text), expected);
        assert!(Advice::parse("cluster c: 3 replicas each; all is well\n\nNODE").is_well);
    }

    #[test]
    fn an_offline_recovery_is_not_followed() {
        let text = "start or reconnect node 3 at c:9095; if it is permanently lost, stop all nodes, and run \
            `varve cluster recover` with the --storage.path of node 2, which has the most data";
        assert_eq!(Advice::parse(text), Advice { nodes_to_start: [3].into(), ..Advice::default() });
    }

    #[test]
    fn a_command_keeps_its_flags_and_ends_before_the_prose() {
        for ending in ["", " to confirm", "; then wait 5 s", "`"] {
            let text = format!("run varve cluster remove 5 6 --permanently-stopped{ending}");
            let advice = Advice::parse(&text);
            assert_eq!(advice.commands[0].words, "cluster remove 5 6 --permanently-stopped");
        }
    }
}
