//! Derives the state of each node from the faults that processes report.

use std::collections::BTreeSet;

use proto::meta::LinkFault;

/// Stands for a process without an ingester, which has no node ID.
pub(crate) const STANDALONE: u64 = 0;

/// A fault that one process has found, with the help of a witness.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// Two processes reach each other well, but not this one.
    Sick(u64),
    /// These two do not reach each other well, but both reach a third. The lower ID is first.
    Link(u64, u64),
}

/// The sick nodes, and the broken links between healthy ones.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Judgment {
    sick: BTreeSet<u64>,
    links: BTreeSet<(u64, u64)>,
}

impl Fault {
    pub(crate) fn link(one: u64, other: u64) -> Self {
        Self::Link(one.min(other), one.max(other))
    }
}

impl From<&LinkFault> for Fault {
    fn from(fault: &LinkFault) -> Self {
        fault.other_end.map_or(Self::Sick(fault.node), |other| Self::link(fault.node, other))
    }
}

impl From<Fault> for LinkFault {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Sick(node) => Self { node, other_end: None },
            Fault::Link(other, node) => Self { node, other_end: Some(other) },
        }
    }
}

impl Judgment {
    /// Judges the `faults` of a cluster with `node_count` nodes.
    pub(super) fn of(faults: &[Fault], node_count: usize) -> Self {
        let mut judgment = Self::default();
        for fault in faults {
            match *fault {
                Fault::Sick(node) => judgment.sick.insert(node),
                Fault::Link(one, other) => judgment.links.insert((one, other)),
            };
        }
        let Self { sick, links } = &mut judgment;
        // A node that loses packets passes some probes, and then looks like the end of several broken links.
        let mut ends = BTreeSet::new();
        let all_ends = links.iter().flat_map(|(one, other)| [*one, *other]);
        sick.extend(all_ends.filter(|end| *end != STANDALONE && !ends.insert(*end)));
        links.retain(|(one, other)| !sick.contains(one) && !sick.contains(other));
        // That many sick nodes are an overload, which would follow their work.
        let sick_nodes = sick.iter().filter(|node| **node != STANDALONE).count();
        if sick_nodes > 0 && 2 * sick_nodes >= node_count {
            return Self::default();
        }
        judgment
    }

    /// Whether other processes should do all work of `node`.
    pub(crate) fn is_sick(&self, node: u64) -> bool {
        self.sick.contains(&node)
    }

    /// Whether some process cannot reach `node` well, so that others should lead.
    pub(crate) fn avoids_leading(&self, node: u64) -> bool {
        self.is_sick(node) || self.links.iter().any(|link| link.0 == node || link.1 == node)
    }

    /// The message of the problem, for a process that has found `fault`.
    pub(crate) fn message(&self, fault: Fault) -> Option<String> {
        let name = |node: u64| match node {
            STANDALONE => "this process".to_owned(),
            node => format!("node {node}"),
        };
        let ends = match fault {
            Fault::Sick(node) => [node, node],
            Fault::Link(one, other) => [one, other],
        };
        if let Some(sick) = ends.into_iter().find(|end| self.is_sick(*end)) {
            return Some(format!(
                "{} is running, but its connections fail or are slow, so others do its work; check its network, firewall \
                 and CPU",
                name(sick)
            ));
        }
        self.links.contains(&ends.into()).then(|| {
            let [one, other] = ends.map(name);
            format!(
                "the link between {one} and {other} is broken or slow, so nodes that both reach lead the partitions; check \
                 the routes and firewalls between them"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Fault::{Link, Sick};
    use super::*;

    /// The sick nodes, and those that should not lead.
    fn judged(faults: &[Fault], node_count: u64) -> [Vec<u64>; 2] {
        let judgment = Judgment::of(faults, usize::try_from(node_count).unwrap());
        [Judgment::is_sick, Judgment::avoids_leading]
            .map(|is_so| (1..=node_count).filter(|node| is_so(&judgment, *node)).collect())
    }

    #[test]
    fn a_broken_link_blames_neither_end() {
        assert_eq!(judged(&[Link(1, 2), Link(1, 2)], 3), [vec![], vec![1, 2]]);
        assert_eq!(judged(&[Link(0, 1), Link(0, 2)], 3), [vec![], vec![1, 2]]);
    }

    #[test]
    fn the_links_of_a_sick_node_do_not_count_against_their_other_ends() {
        assert_eq!(judged(&[Sick(3), Link(1, 3)], 3), [[3], [3]]);
        assert_eq!(judged(&[Link(1, 3), Link(2, 3)], 3), [[3], [3]]);
    }

    #[test]
    fn no_node_is_sick_if_half_of_them_are() {
        assert_eq!(judged(&[Sick(1), Sick(2)], 6), [[1, 2], [1, 2]]);
        assert_eq!(judged(&[Sick(1), Sick(2)], 3), [[0; 0]; 2]);
        assert_eq!(judged(&[Link(1, 2), Link(1, 3), Link(2, 3)], 3), [[0; 0]; 2]);
    }

    #[test]
    fn a_fault_is_the_same_after_a_report() {
        for fault in [Sick(3), Link(STANDALONE, 2), Link(1, 2)] {
            assert_eq!(Fault::from(&LinkFault::from(fault)), fault);
        }
    }
}
