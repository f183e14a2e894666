//! How faults begin and end.

use std::sync::Arc;

use consensus::simulation::Stall;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Life, WRITERS, World};
use crate::control_plane::admin::AdminCommand;
use crate::level;
use crate::meta::table::{Duty, Node};
use crate::simulation::ambush::Ambush;
use crate::simulation::clients::Traffic;
use crate::simulation::promises::Promises;
use crate::simulation::running::Running;
use crate::simulation::schedule::{Direction, Fault};
use crate::simulation::site::{Order, Site, address};

/// The hosts of the writers and the reader.
pub(super) fn client_names() -> Vec<String> {
    (0..WRITERS).map(|id| format!("writer-{id}")).chain(["reader".to_owned()]).collect()
}

impl World<'_> {
    pub(super) fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::Kill(node) => self.kill(node),
            Fault::KillAll => (0..self.sites.len()).for_each(|node| self.kill(node)),
            Fault::Ambush(moment, passes) => {
                self.ambush = Some(Ambush::lay(moment, passes, &self.sites));
            }
            Fault::Stop(node) => self.sites[node].stop(),
            Fault::Empty(node) => {
                self.kill(node);
                self.sites[node].lose_disk();
            }
            Fault::Lose(node, is_told) => {
                let id = self.id(node);
                self.kill(node);
                self.sites[node].lose_disk();
                self.lives[node] = Life::Gone;
                if is_told {
                    self.tell(id.map(AdminCommand::Forget));
                }
            }
            Fault::Join(node) => {
                self.lives[node] = Life::Down;
                self.wake(node);
            }
            Fault::Isolate(node) => {
                self.others(node).for_each(|other| self.sim.partition(self.name(node), other));
                self.alone.insert(node);
            }
            Fault::Halve(first) => {
                let pairs = self.pairs(first).into_iter();
                pairs.for_each(|(one, other)| self.sim.partition(one, other));
            }
            Fault::Cut(one, other) => self.sim.partition(self.name(one), self.name(other)),
            Fault::Tear(one, other, permille) => self.tear(one, other, permille),
            Fault::Deafen(one, other) => {
                self.sim.partition_oneway(self.name(one), self.name(other));
            }
            Fault::OneWay(node, direction) => {
                let links = self.links(node, direction).into_iter();
                links.for_each(|(from, to)| self.sim.partition_oneway(from, to));
            }
            Fault::Hang(node) => self.sites[node].stalls.set(Some(Stall::Disk)),
            Fault::Stall(node, partition) => {
                self.sites[node]
                    .stalls
                    .set(Some(Stall::Entries(partition % self.shape.partitions)));
            }
            Fault::Hold(one, other) => self.sim.hold(self.name(one), self.name(other)),
            Fault::Network(fault) => self.network.lock().fault = Some(fault),
            Fault::Slow(node) => self.sites[node].set_sync_ms(500),
            Fault::Fill(node) => self.sites[node].set_full(true),
            Fault::Skew(node, seconds) => self.sites[node].set_clock_off_by_ms(seconds * 1_000),
            Fault::Hush => self.traffic.set(Traffic::ReadsOnly),
            Fault::Idle => self.traffic.set(Traffic::Idle),
            Fault::Split(partition, _) => self.order_split(partition % self.shape.partitions),
            Fault::SplitAtKey(key) => self.order_key_split(key),
            Fault::Drain(node, _) => self.tell(self.id(node).map(AdminCommand::Drain)),
            Fault::Move(partition) | Fault::Lead(partition) => {
                let order = self.choose(partition, matches!(fault, Fault::Lead(_)));
                self.tell(order);
            }
            Fault::Store(trouble) => self.store.begin(trouble),
            Fault::Retention(event) => self.change_retention(event),
        }
    }

    pub(super) fn end(&mut self, fault: Fault) {
        match fault {
            Fault::Kill(node) | Fault::Empty(node) => self.wake(node),
            Fault::KillAll => (0..self.sites.len()).for_each(|node| self.wake(node)),
            Fault::Ambush(..) => {
                self.ambush = None;
                if let Some(victim) = self.ambushed.take() {
                    self.wake(victim);
                }
            }
            Fault::Stop(node) => {
                // Whoever has not ended by now is not waited for.
                self.kill(node);
                self.wake(node);
            }
            Fault::Isolate(node) => {
                self.alone.remove(&node);
                self.others(node).for_each(|other| self.sim.repair(self.name(node), other));
            }
            Fault::Halve(first) => {
                let pairs = self.pairs(first).into_iter();
                pairs.for_each(|(one, other)| self.sim.repair(one, other));
            }
            Fault::Cut(one, other) => self.sim.repair(self.name(one), self.name(other)),
            Fault::Tear(one, other, _) => {
                self.tear(one, other, 0);
                // It may have been torn by the last message.
                self.sim.repair(self.name(one), self.name(other));
            }
            Fault::Deafen(one, other) => {
                self.sim.repair_oneway(self.name(one), self.name(other));
            }
            Fault::OneWay(node, direction) => {
                let links = self.links(node, direction).into_iter();
                links.for_each(|(from, to)| self.sim.repair_oneway(from, to));
            }
            Fault::Hang(node) | Fault::Stall(node, _) => self.sites[node].stalls.set(None),
            Fault::Hold(one, other) => self.sim.release(self.name(one), self.name(other)),
            Fault::Network(_) => self.network.lock().fault = None,
            Fault::Slow(node) => self.sites[node].set_sync_ms(2),
            Fault::Fill(node) => self.sites[node].set_full(false),
            Fault::Skew(node, _) => self.sites[node].set_clock_off_by_ms(0),
            Fault::Hush | Fault::Idle => self.traffic.set(Traffic::All),
            Fault::Split(partition, true) => {
                self.regrets += 1;
                self.tell(Some(AdminCommand::Unsplit(partition % self.shape.partitions)));
            }
            Fault::Store(trouble) => self.store.end(trouble),
            Fault::Drain(node, true) => self.tell(self.id(node).map(AdminCommand::Resume)),
            Fault::Split(_, false)
            | Fault::SplitAtKey(_)
            | Fault::Drain(_, false)
            | Fault::Lose(..)
            | Fault::Join(_)
            | Fault::Move(_)
            | Fault::Retention(_)
            | Fault::Lead(_) => {}
        }
    }

    /// A node that is lost before the cluster has raised its feature level blocks that, until an operator forgets it.
    pub(super) fn forget_nodes_that_block_the_level(&self) {
        if self.table().level < level::BLOCKS {
            let lost = (0..self.sites.len()).filter(|at| self.lives[*at] == Life::Gone);
            lost.for_each(|at| self.tell(self.id(at).map(AdminCommand::Forget)));
        }
    }

    /// The process is gone at once, and with it some of what was not synced, but nothing that others count on.
    pub(super) fn kill(&mut self, node: usize) {
        if self.lives[node] != Life::Runs {
            return;
        }
        let all: Vec<Running> = self.sites.iter().flat_map(|site| site.replicas()).collect();
        let promises = Promises::of(&self.sites[node].replicas(), &all);
        let name = self.name(node);
        self.sim.crash(name);
        self.lives[node] = Life::Down;
        // Mostly a store has nothing that nobody waited for.
        let mut kept = || if self.dice.random_bool(0.3) { self.dice.random_range(0..8) } else { 0 };
        let (log_kept, state_kept) = (kept(), kept());
        self.sites[node].lose_memory(log_kept, state_kept);
        if let Err(broken) = promises.look_at(&self.sites[node].disk()) {
            self.history.borrow_mut().violate(broken);
        }
    }

    /// Starts a process that was killed.
    pub(super) fn wake(&mut self, node: usize) {
        if self.lives[node] == Life::Down {
            self.lives[node] = Life::Runs;
            let name = self.name(node);
            self.sim.bounce(name);
        }
    }

    /// Kills whoever has come into the ambush, once it is time.
    pub(super) fn spring(&mut self) {
        let Some(ambush) = &mut self.ambush else { return };
        let now = self.sim.elapsed();
        let Some(node) = ambush.spring(&self.sites, now, &mut self.dice) else { return };
        self.ambush = None;
        if self.lives[node] == Life::Runs {
            self.note(&format!("{} is ambushed", self.name(node)));
            self.kill(node);
            self.ambushed = Some(node);
        }
    }

    pub(super) fn tell(&self, command: Option<AdminCommand>) {
        self.give(command.map(Order::Admin));
    }

    /// Tells the first node that listens.
    pub(super) fn give(&self, order: Option<Order>) {
        let hears = |order| self.sites.iter().any(|site| site.tell(order));
        match order {
            Some(order) if hears(order) => self.note(&format!("a person says {order:?}")),
            Some(_) => self.note("nobody listens"),
            None => self.note("there is nothing to say"),
        }
    }

    /// The id of a node, by the cluster's word: the node itself may not run.
    pub(super) fn id(&self, at: usize) -> Option<u64> {
        let (table, address) = (self.table(), address(at));
        let is_it = |node: &&Node| node.address == address && node.duty != Duty::Gone;
        table.nodes.iter().find(is_it).map(|node| node.id)
    }

    /// Has another replica of a partition lead, or has one of them move to a node that has none.
    fn choose(&mut self, partition: u32, leads: bool) -> Option<AdminCommand> {
        let table = self.table();
        let at = partition as usize % table.partitions.len().max(1);
        let known = table.partitions.get(at)?;
        let (partition, nodes) = (known.id.0, known.replicas.iter().map(|replica| replica.node));
        let nodes: Vec<u64> = nodes.collect();
        let chosen = *nodes.choose(&mut self.dice)?;
        if leads {
            return Some(AdminCommand::Lead { partition, to: chosen });
        }
        let running = |site: &Arc<Site>| Some(site.ingester()?.host().node());
        let mut others: Vec<u64> = self.sites.iter().filter_map(running).collect();
        others.retain(|node| {
            !nodes.contains(node) && table.node(*node).is_some_and(|it| it.duty == Duty::Serves)
        });
        let to = *others.choose(&mut self.dice)?;
        Some(AdminCommand::Move { partition, from: chosen, to })
    }

    /// Has so many of a thousand messages between two nodes tear their connections.
    fn tear(&mut self, one: usize, other: usize, permille: u32) {
        let (one, other) = (self.name(one), self.name(other));
        self.sim.set_link_fail_rate(one, other, f64::from(permille) / 1_000.0);
    }

    /// Everybody but one node, and those whom nobody hears anyway.
    fn others(&self, node: usize) -> impl Iterator<Item = String> {
        let is_heard = |other: &usize| *other != node && !self.alone.contains(other);
        let nodes = (0..self.sites.len()).filter(is_heard);
        let nodes: Vec<String> = nodes.map(|other| self.name(other)).collect();
        nodes.into_iter().chain(client_names())
    }

    /// All nodes but one.
    pub(super) fn peers_of(&self, node: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.sites.len()).filter(move |other| *other != node)
    }

    /// The senders and receivers of a node's links in one direction.
    fn links(&self, node: usize, direction: Direction) -> Vec<(String, String)> {
        let link = |other| match direction {
            Direction::Inbound => (self.name(other), self.name(node)),
            Direction::Outbound => (self.name(node), self.name(other)),
        };
        self.peers_of(node).map(link).collect()
    }

    /// Each node before `first` with each other one.
    fn pairs(&self, first: usize) -> Vec<(String, String)> {
        let rest = || first..self.sites.len();
        let pairs = (0..first).flat_map(|one| rest().map(move |other| (one, other)));
        pairs.map(|(one, other)| (self.name(one), self.name(other))).collect()
    }
}
