//! A leader that goes on speaking to the others, and hears none of them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::World;
use crate::simulation::schedule::{Direction, Fault};
use crate::simulation::shape::Shape;

/// One partition, on all nodes.
const SHAPE: Shape = Shape::SMALLEST;

/// Has a partition's leader hear no other node any more. Returns how long it takes until another one leads, with which
/// the cluster has to take writes. The first one hears again then, and has to have what the others have in the end.
///
/// # Errors
/// Says what the cluster did not do, or must not have done.
pub(in crate::simulation) fn deafen_a_leader(seed: u64) -> Result<Duration, String> {
    let mut world = World::new(seed, SHAPE, SmallRng::seed_from_u64(seed));
    let replaced_after = world.deafen_a_leader();
    let violations = world.history.borrow().violations.join("; ");
    if violations.is_empty() { replaced_after } else { Err(violations) }
}

impl World<'_> {
    fn deafen_a_leader(&mut self) -> Result<Duration, String> {
        self.form()?;
        let is_over = Rc::new(Cell::new(false));
        self.let_clients_in(&is_over);
        self.await_writes()?;
        let deaf = self.leader(None).ok_or("nobody leads")?;
        self.begin(Fault::OneWay(deaf, Direction::Inbound));
        let since = self.sim.elapsed();
        self.until("replace its leader", |world| world.leader(Some(deaf)).is_some())?;
        let replaced_after = self.sim.elapsed() - since;
        self.await_writes()?;
        self.end(Fault::OneWay(deaf, Direction::Inbound));
        is_over.set(true);
        self.until("agree", Self::agrees)?;
        self.audit();
        Ok(replaced_after)
    }

    /// The node that leads the partition, or believes that it does; not `besides` this one.
    pub(super) fn leader(&self, besides: Option<usize>) -> Option<usize> {
        let partition = self.table().partitions.first()?.id;
        let replicas = self.replicas(partition);
        let leads = replicas.iter().find(|(at, local)| Some(*at) != besides && local.group.leads());
        leads.map(|(at, _)| *at)
    }
}
