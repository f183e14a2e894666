//! What happens to a cluster: drawn from a seed, done to its nodes, and undone.

use std::fmt;
use std::time::Duration;

use testkit::clock::{Stopwatch, pause};

use super::stage::Stage;
use crate::identity::mix;

/// A node goes on with the newer of two versions.
pub(super) const UPGRADE: &str = "upgrade";
/// A node's disk takes long to sync. It leads nothing for minutes afterwards.
pub(super) const SLOW: &str = "slow";
/// A leader is killed after an idle period, and the load resumes at once. It is not drawn: every schedule ends with it.
pub(super) const IDLE_KILL: &str = "idle-kill";
/// A node accepts no connections.
const CLOSE: &str = "close";
/// A node's links have 128 kbit/s.
const THROTTLE: &str = "throttle";
/// A node stands still half of the time.
const STUTTER: &str = "stutter";
/// The faults that leave a node half broken. Versions up to 0.5.0 do not move its work.
pub(super) const SICKNESSES: [&str; 3] = [CLOSE, THROTTLE, STUTTER];
/// A sickness lasts this much longer than other faults, so that the others notice it.
const SICKNESS_LASTS: Duration = Duration::from_secs(15);
/// The time for which a stuttering node stands still, and then runs.
const STUTTER_PERIOD: Duration = Duration::from_secs(4);
/// The faults by name, in the order in which they are drawn.
pub(super) const NAMES: [&str; 18] = [
    "kill", "restart", "pause", "isolate", "deafen", "mute", "cut", "kill-two", "kill-all", "wipe",
    "flip", "eio", "full", SLOW, UPGRADE, CLOSE, THROTTLE, STUTTER,
];
/// How long a node is away that is upgraded when nothing else happens any more.
const UPGRADE_LASTS: Duration = Duration::from_millis(500);
/// How long one lasts, at most, of which only counts how long it is felt. A node that was frozen for five seconds may
/// take its disk for slow, and then lead nothing for minutes.
const TRIAL_LASTS_MAX: Duration = Duration::from_secs(3);

/// One thing that happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fault {
    /// One of [`NAMES`].
    pub(super) name: &'static str,
    /// The node that it happens to.
    pub(super) node: usize,
    /// Another one.
    other: usize,
    /// How long it lasts, at least.
    lasts: Duration,
    /// Decides the rest.
    random: u64,
}

impl Fault {
    /// The `nth` fault of a schedule, one of `names`.
    pub(super) fn draw(seed: u64, nth: u64, nodes: usize, names: &[&'static str]) -> Self {
        let random = |field: u64| mix(seed << 16 | nth << 8 | field);
        let index = |field: u64, end: usize| {
            usize::try_from(random(field) % end as u64).unwrap_or_default()
        };
        let name = names[index(0, names.len())];
        let node = index(1, nodes);
        let other = (node + 1 + index(2, nodes - 1)) % nodes;
        let lasts = Duration::from_millis(500 + random(3) % 5_500);
        Self { name, node, other, lasts, random: random(4) }
    }

    /// A node's upgrade.
    pub(super) const fn upgrade(node: usize) -> Self {
        Self { name: UPGRADE, node, other: node, lasts: UPGRADE_LASTS, random: 0 }
    }

    /// The same, to see for how long it is felt. It still lasts until the others have gone on.
    pub(super) fn for_trial(self) -> Self {
        Self { lasts: self.lasts.min(TRIAL_LASTS_MAX), ..self }
    }

    /// The same, where a node may be `damaged` already and nobody knows yet: then it is this one again that may lose what it
    /// has stored. The third could not make up for two.
    pub(super) fn confined_to(self, damaged: Option<usize>) -> Self {
        let is_confined = self.needs_care() || self.name == "wipe";
        Self { node: damaged.filter(|_| is_confined).unwrap_or(self.node), ..self }
    }

    /// What it is made of: a restart is one of all nodes, one after the other.
    pub(super) fn parts(self, nodes: usize) -> Vec<Self> {
        if self.name != "restart" {
            return vec![self];
        }
        let lasts = self.lasts / 3;
        (0..nodes).map(|turn| Self { node: (self.node + turn) % nodes, lasts, ..self }).collect()
    }

    /// Whether it may only happen to a cluster that is well: it takes a replica away for good, or is what an
    /// operator does with care, or needs an idle cluster.
    pub(super) fn needs_all_replicas(self) -> bool {
        matches!(self.name, "wipe" | "flip" | "restart" | UPGRADE | IDLE_KILL)
    }

    /// Whether somebody has to look after the node before anything else happens: it may refuse to start.
    pub(super) fn needs_care(self) -> bool {
        matches!(self.name, "flip" | "eio" | "full")
    }

    /// Whether a node may go on with something that is not what it has stored.
    pub(super) fn leaves_damage(self) -> bool {
        self.name == "flip"
    }

    /// Whether a node feels it only by what the others do.
    pub(super) fn spares(self, node: usize) -> bool {
        let hits_other = matches!(self.name, "cut" | "kill-two");
        self.name != "kill-all" && node != self.node && !(hits_other && node == self.other)
    }

    /// Whether most replicas of each partition still run, and reach each other.
    pub(super) fn leaves_majority(self) -> bool {
        !matches!(self.name, "kill-two" | "kill-all")
    }

    /// Does it, lets it last, and undoes it. If the cluster `was_well`, it lasts until the others have gone on
    /// without whoever it happens to.
    ///
    /// # Errors
    /// Also when nobody feels it.
    pub(super) fn happen(self, stage: &mut Stage<'_>, was_well: bool) -> anyhow::Result<()> {
        self.strike(stage)?;
        stage.resume();
        if SICKNESSES.contains(&self.name) {
            self.stay_sick(stage)?;
        }
        pause(self.lasts);
        if was_well && self.leaves_majority() {
            stage.witness.await_acks(|node| self.spares(node))?;
        }
        self.repair(stage)
    }

    fn stay_sick(self, stage: &mut Stage<'_>) -> anyhow::Result<()> {
        let began = Stopwatch::start();
        while self.name == STUTTER && began.elapsed() < SICKNESS_LASTS {
            pause(STUTTER_PERIOD);
            stage.nodes.at(self.node).thaw()?;
            pause(STUTTER_PERIOD);
            stage.nodes.at(self.node).freeze()?;
        }
        began.wait_until(SICKNESS_LASTS);
        Ok(())
    }

    fn strike(self, Stage { nodes, wires, .. }: &mut Stage<'_>) -> anyhow::Result<()> {
        let Self { name, node, random, .. } = self;
        let links = self.links(nodes.len());
        if !links.is_empty() {
            wires.cut(&links);
            return wires.await_use(&links);
        }
        match name {
            "restart" | UPGRADE => return nodes.at(node).stop(),
            "pause" | STUTTER => return nodes.at(node).freeze(),
            CLOSE | THROTTLE => {
                if name == CLOSE {
                    wires.close(node);
                } else {
                    wires.throttle(node);
                }
                return Ok(());
            }
            "eio" | "full" => return nodes.at(node).break_disk(name),
            SLOW => return nodes.at(node).slow_disk(name),
            _ => {}
        }
        let hit: Vec<usize> = (0..nodes.len()).filter(|node| !self.spares(*node)).collect();
        nodes.kill(&hit)?;
        match name {
            "wipe" => nodes.at(node).wipe(),
            "flip" => nodes.at(node).flip_a_bit(random),
            _ => Ok(()),
        }
    }

    fn repair(self, stage: &mut Stage<'_>) -> anyhow::Result<()> {
        let Stage { nodes, wires, versions, .. } = stage;
        wires.repair();
        match self.name {
            "pause" | STUTTER => nodes.at(self.node).thaw()?,
            "eio" | "full" | SLOW => nodes.at(self.node).repair_disk(self.name)?,
            _ => {}
        }
        nodes.choose_programs(|node| match self.name {
            UPGRADE => Some(versions.newer),
            _ => versions.draw(mix(self.random ^ node as u64)),
        });
        nodes.start_those_that_are_down()
    }

    /// The links that it cuts, each with who speaks and who is spoken to.
    fn links(self, nodes: usize) -> Vec<(usize, usize)> {
        let is_far = |other: &usize| match self.name {
            "cut" => *other == self.other,
            "isolate" | "deafen" | "mute" => *other != self.node,
            _ => false,
        };
        let far: Vec<usize> = (0..nodes).filter(is_far).collect();
        let hears = far.iter().filter(|_| self.name != "mute").map(|other| (*other, self.node));
        let says = far.iter().filter(|_| self.name != "deafen").map(|other| (self.node, *other));
        hears.chain(says).collect()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, node, other, lasts, .. } = self;
        write!(f, "{name} node {node}")?;
        if matches!(*name, "cut" | "kill-two") {
            write!(f, " and {other}")?;
        }
        write!(f, " for {lasts:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_draws_the_same_faults_and_all_kinds_come_up() {
        let draw = |nth| Fault::draw(7, nth, 3, &NAMES);
        assert!((0..100).all(|nth| draw(nth) == draw(nth) && draw(nth).node != draw(nth).other));
        let drawn: Vec<&str> = (0..200).map(|nth| draw(nth).name).collect();
        assert!(NAMES.iter().all(|name| drawn.contains(name)), "{drawn:?}");
        assert!((0..20).all(|nth| Fault::draw(7, nth, 3, &["wipe"]).name == "wipe"));
    }

    #[test]
    fn only_one_node_at_a_time_may_lose_what_it_has() {
        let hit = |name, damaged| Fault { name, ..Fault::upgrade(1) }.confined_to(damaged).node;
        let hits =
            ["flip", "wipe", "eio", "kill"].map(|name| [hit(name, None), hit(name, Some(2))]);
        assert_eq!(hits, [[1, 2], [1, 2], [1, 2], [1, 1]]);
    }

    #[test]
    fn all_nodes_are_restarted_one_after_the_other() {
        let restart = Fault { name: "restart", ..Fault::upgrade(1) };
        let nodes: Vec<usize> = restart.parts(3).iter().map(|part| part.node).collect();
        assert_eq!(nodes, [1, 2, 0]);
        assert_eq!(Fault::upgrade(1).parts(3), [Fault::upgrade(1)]);
    }

    #[test]
    fn who_is_cut_off_follows_from_the_name() {
        let links = |name| Fault { name, other: 2, ..Fault::upgrade(1) }.links(3);
        assert_eq!(links("deafen"), [(0, 1), (2, 1)]);
        assert_eq!(links("mute"), [(1, 0), (1, 2)]);
        assert_eq!(links("isolate"), [links("deafen"), links("mute")].concat());
        assert_eq!(links("cut"), [(2, 1), (1, 2)]);
        assert_eq!(links("kill"), []);
    }
}
