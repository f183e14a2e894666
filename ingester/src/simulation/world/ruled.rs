//! Rulers that go on while the leaders of their records die or are cut off, and while one of them is.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::World;
use crate::simulation::clients::Shared;
use crate::simulation::rulers::{self, Counts};
use crate::simulation::schedule::Fault;
use crate::simulation::shape::Shape;
use crate::simulation::site::{gateways, peers};
use crate::simulation::source::SampleTime;

/// One partition, on all nodes.
const SHAPE: Shape = Shape::SMALLEST;
/// The rulers.
const RULERS: [&str; 2] = ["ruler-0", "ruler-1"];
/// Leaders that are lost.
const ROUNDS: usize = 4;
/// How long the rulers count nothing before half of these.
const IDLE: Duration = Duration::from_secs(2);
/// Until a connection that has lost messages is replaced, because turmoil retransmits nothing, and the leadership has returned.
const RECONNECT: Duration = Duration::from_secs(10);

/// Has rulers share units while nodes fail. Returns the longest time in which some unit was not counted.
///
/// # Errors
/// Says what the cluster did not do, or must not have done.
pub(in crate::simulation) fn rule_while_leaders_fail(seed: u64) -> Result<Duration, String> {
    let mut world = World::new(seed, SHAPE, SmallRng::seed_from_u64(seed));
    let longest_pause = world.rule_while_leaders_fail();
    let violations = world.history.borrow().violations.join("; ");
    if violations.is_empty() { longest_pause } else { Err(violations) }
}

impl World<'_> {
    fn rule_while_leaders_fail(&mut self) -> Result<Duration, String> {
        self.form()?;
        let (counts, is_over) = (Counts::default(), Rc::new(Cell::new(false)));
        let shared = Shared {
            peers: peers(SHAPE.founders),
            gateways: gateways(SHAPE.founders),
            history: Rc::clone(&self.history),
            archive: None,
            scales: false,
            sample_time: SampleTime::new(false),
            traffic: Rc::clone(&self.traffic),
            is_over: Rc::clone(&is_over),
        };
        for name in RULERS {
            self.sim.client(name, rulers::count(name, shared.clone(), counts.clone()));
        }
        self.await_counts(&counts)?;
        let mut longest = Duration::ZERO;
        for round in 0..ROUNDS {
            if round >= ROUNDS / 2 {
                self.stay_idle(IDLE)?;
            }
            let leader = self.leader(None).ok_or("nobody leads")?;
            let is_killed = round % 2 == 0;
            if is_killed {
                self.begin(Fault::Kill(leader));
            } else {
                self.cut_off(leader);
            }
            longest = longest.max(self.await_counts(&counts)?);
            if is_killed {
                self.end(Fault::Kill(leader));
            } else {
                self.reconnect(leader);
            }
            self.await_counts(&counts)?;
        }
        // Otherwise the next pause would include the recovery from the last fault.
        self.stay_idle(RECONNECT)?;
        let links: Vec<String> = (0..self.sites.len()).map(|site| self.name(site)).collect();
        links.iter().for_each(|site| self.sim.partition(RULERS[0], &**site));
        longest = longest.max(self.await_counts(&counts)?);
        links.iter().for_each(|site| self.sim.repair(RULERS[0], &**site));
        self.await_counts(&counts)?;
        is_over.set(true);
        self.until("agree", Self::agrees)?;
        Ok(longest)
    }

    fn stay_idle(&mut self, length: Duration) -> Result<(), String> {
        self.begin(Fault::Idle);
        self.pass(length)?;
        self.end(Fault::Idle);
        Ok(())
    }

    /// As [`Fault::Isolate`], in a world without writers.
    fn cut_off(&mut self, node: usize) {
        self.partners(node).iter().for_each(|other| self.sim.partition(self.name(node), &**other));
        self.alone.insert(node);
    }

    fn reconnect(&mut self, node: usize) {
        self.alone.remove(&node);
        self.partners(node).iter().for_each(|other| self.sim.repair(self.name(node), &**other));
    }

    /// Whoever talks to a node.
    fn partners(&self, node: usize) -> Vec<String> {
        let nodes = (0..self.sites.len()).filter(|other| *other != node);
        let rulers = RULERS.map(str::to_owned);
        nodes.map(|other| self.name(other)).chain(rulers).collect()
    }

    /// Waits until every unit was counted further, twice. Returns how long that took.
    fn await_counts(&mut self, counts: &Counts) -> Result<Duration, String> {
        let (since, before) = (self.sim.elapsed(), counts.all());
        self.until("count for every unit", |_| counts.go_on_from(&before))?;
        Ok(self.sim.elapsed() - since)
    }
}
