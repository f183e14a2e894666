//! A leader that is cut off from everybody, and a gateway on a node that has nothing of its partition.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::World;
use crate::simulation::clients::Shared;
use crate::simulation::prometheus;
use crate::simulation::shape::Shape;
use crate::simulation::site::{gateways, peers};
use crate::simulation::source::SampleTime;

/// One partition, and one node more than it has replicas.
const SHAPE: Shape = Shape { founders: 4, nodes: 4, ..Shape::SMALLEST };
/// Who writes, to that node only.
const WRITER: usize = 1;

/// Cuts a partition's leader off. Returns how long it takes from when another one leads until a gateway that has no part
/// in the election has found it.
///
/// # Errors
/// Says what the cluster did not do, or must not have done.
pub(in crate::simulation) fn silence_a_leader(seed: u64) -> Result<Duration, String> {
    let mut world = World::new(seed, SHAPE, SmallRng::seed_from_u64(seed));
    let found_after = world.silence_a_leader(seed);
    let violations = world.history.borrow().violations.join("; ");
    if violations.is_empty() { found_after } else { Err(violations) }
}

impl World<'_> {
    fn silence_a_leader(&mut self, seed: u64) -> Result<Duration, String> {
        self.form()?;
        let shared = Shared {
            peers: peers(SHAPE.founders),
            gateways: vec![gateways(SHAPE.founders).swap_remove(self.outsider()?)],
            history: Rc::clone(&self.history),
            archive: None,
            scales: false,
            sample_time: SampleTime::new(false),
            traffic: Rc::default(),
            is_over: Rc::new(Cell::new(false)),
        };
        let is_over = Rc::clone(&shared.is_over);
        self.sim.client("writer", prometheus::write(WRITER, seed, shared));
        self.until("take writes", |world| world.acked() > 0)?;
        let silent = self.leader(None).ok_or("nobody leads")?;
        let others = (0..self.sites.len()).filter(|other| *other != silent);
        let links: Vec<(String, String)> =
            others.map(|other| (self.name(silent), self.name(other))).collect();
        for (one, other) in links.clone() {
            self.sim.partition(one, other);
        }
        self.until("replace its leader", |world| world.leader(Some(silent)).is_some())?;
        let (since, before) = (self.sim.elapsed(), self.acked());
        self.until("find the next one", |world| world.acked() > before)?;
        let found_after = self.sim.elapsed() - since;
        for (one, other) in links {
            self.sim.repair(one, other);
        }
        is_over.set(true);
        self.until("agree", Self::agrees)?;
        self.audit();
        Ok(found_after)
    }

    /// The node that has no replica of the partition.
    fn outsider(&self) -> Result<usize, String> {
        let partition = self.table().partitions.first().ok_or("there is no partition")?.id;
        let replicas = self.replicas(partition);
        let has_none = |at: &usize| replicas.iter().all(|(other, _)| other != at);
        let outsider = (0..self.sites.len()).find(has_none);
        outsider.ok_or_else(|| "every node has a replica".to_owned())
    }

    fn acked(&self) -> u64 {
        self.history.borrow().acked[WRITER]
    }
}
