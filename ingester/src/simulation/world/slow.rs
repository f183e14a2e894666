//! A cluster on disks that take long for a sync, as volumes on a network do.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::{WRITERS, World};
use crate::simulation::shape::Shape;

/// One partition, on all nodes.
const SHAPE: Shape = Shape::SMALLEST;
/// How long each sync takes on a slow disk.
const SYNC_MS: u64 = 300;
/// How long the cluster is written to before its leader dies.
const WRITTEN: Duration = Duration::from_secs(30);

/// How such a cluster served.
#[derive(Debug)]
pub(in crate::simulation) struct Service {
    /// The longest time without an acknowledgement while nothing else was amiss.
    pub(in crate::simulation) longest_pause: Duration,
    /// How long it took from the death of a leader until there was another one.
    pub(in crate::simulation) replaced_after: Duration,
}

/// Has a cluster form and serve of which so many nodes have slow disks, and a leader of it die.
///
/// # Errors
/// Says what the cluster did not do, or must not have done.
pub(in crate::simulation) fn serve_on_slow_disks(
    seed: u64,
    slow: usize,
) -> Result<Service, String> {
    let mut world = World::new(seed, SHAPE, SmallRng::seed_from_u64(seed));
    let slow = world.sites.iter().rev().take(slow);
    slow.for_each(|site| site.set_steady_sync_ms(SYNC_MS));
    let service = world.serve_on_slow_disks();
    let violations = world.history.borrow().violations.join("; ");
    if violations.is_empty() { service } else { Err(violations) }
}

impl World<'_> {
    fn serve_on_slow_disks(&mut self) -> Result<Service, String> {
        self.form()?;
        let is_over = Rc::new(Cell::new(false));
        self.let_clients_in(&is_over);
        self.await_writes()?;
        let longest_pause = self.watch_writes(WRITTEN)?;
        let leader = self.leader(None).ok_or("nobody leads")?;
        self.kill(leader);
        let since = self.sim.elapsed();
        self.until("replace its leader", |world| world.leader(Some(leader)).is_some())?;
        let replaced_after = self.sim.elapsed() - since;
        self.await_writes()?;
        self.wake(leader);
        self.await_writes()?;
        is_over.set(true);
        self.until("agree", Self::agrees)?;
        self.audit();
        Ok(Service { longest_pause, replaced_after })
    }

    /// The longest pause between two acknowledgements within `length`.
    fn watch_writes(&mut self, length: Duration) -> Result<Duration, String> {
        let (end, mut longest) = (self.sim.elapsed() + length, Duration::ZERO);
        let (mut acks, mut last) = (self.acks(), self.sim.elapsed());
        while self.sim.elapsed() < end {
            self.step()?;
            if self.acks() > acks {
                (acks, last) = (self.acks(), self.sim.elapsed());
            }
            longest = longest.max(self.sim.elapsed() - last);
        }
        Ok(longest)
    }

    fn acks(&self) -> u64 {
        self.history.borrow().acked[..WRITERS].iter().sum()
    }
}
