//! Which of a partition's nodes should lead it.

use std::cmp::Reverse;

use super::tally::{Measure, Tally};
use super::{Nodes, current};
use crate::meta::table::{Partition, Table};

impl Nodes<'_> {
    /// Puts the node first in each home that should lead there: the present one, unless another leads markedly less.
    pub(super) fn choose_leaders(&mut self, table: &Table, wanted: &mut [(&Partition, Vec<u64>)]) {
        let presence = self.presence;
        let stays = |partition: &Partition, home: &[u64]| {
            let can_stay = |node: &u64| home.contains(node) && !presence.absent.contains(node);
            current(partition).next().filter(can_stay)
        };
        for (partition, home) in wanted.iter_mut() {
            if let Some(leader) = stays(partition, home) {
                self.have_lead(leader, home);
            }
        }
        for (partition, home) in wanted.iter_mut() {
            if stays(partition, home).is_none()
                && let Some(leader) = self.least(home, |node| self.led(node))
            {
                self.have_lead(leader, home);
            }
        }
        for measure in Measure::ALL {
            let mut tally = self.tally(measure, wanted, 1);
            // A split changes the loads when it starts, and another leader would have to send its copy again.
            for (at, (Partition { id, .. }, _)) in wanted.iter().enumerate() {
                if self.scales && (table.is_made_by_split(*id) || table.successor(*id).is_some()) {
                    tally.pin(at);
                }
            }
            while let Some((at, leader)) = self.relief(wanted, &tally) {
                let home = &mut wanted[at].1;
                tally.shift(at, home[0], leader);
                put_first(leader, home);
            }
        }
    }

    /// A partition whose leader leads too much, by its place among `wanted`, and who should lead it instead. Those
    /// for which a person has chosen come after all others, and the last of them never: where no other one helps, the
    /// choice would be taken back at once.
    fn relief(&self, wanted: &[(&Partition, Vec<u64>)], tally: &Tally) -> Option<(usize, u64)> {
        let chosen = &self.presence.chosen;
        let reliefs = wanted.iter().enumerate().filter_map(|(at, (partition, home))| {
            let (leader, others) = home.split_first()?;
            let weight = tally.weight(at)?;
            let least = self.least(others, |node| tally.total(node))?;
            let (high, low) = (tally.total(*leader), tally.total(least));
            let choice = chosen.iter().position(|id| *id == partition.id);
            let is_due = tally.helps(high, low, weight) && chosen.last() != Some(&partition.id);
            is_due.then(|| (choice, Reverse((high - low, at)), least))
        });
        reliefs.min().map(|(_, Reverse((_, at)), least)| (at, least))
    }

    /// The node that leads the least, of those that can lead.
    fn least<T: Ord>(&self, nodes: &[u64], led: impl Fn(u64) -> T) -> Option<u64> {
        let can_lead = |node: &u64| !self.presence.absent.contains(node);
        nodes.iter().copied().filter(can_lead).min_by_key(|node| led(*node))
    }

    /// How many partitions a node is to lead, of those that have a leader so far.
    fn led(&self, node: u64) -> usize {
        self.leaders.get(&node).copied().unwrap_or_default()
    }

    fn have_lead(&mut self, leader: u64, home: &mut [u64]) {
        *self.leaders.entry(leader).or_default() += 1;
        put_first(leader, home);
    }
}

fn put_first(leader: u64, home: &mut [u64]) {
    if let Some(at) = home.iter().position(|node| *node == leader) {
        home[..=at].rotate_right(1);
    }
}
