//! Limits that depend on what nodes tell each other in their health checks.

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use cluster::{FrameBuilder, FrameRef, IngesterClient};
use model::failure::FailureCause;
use model::{Clock, Key, Labels, TenantId};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::{CONVERGENCE_TIMEOUT, Life, World};
use crate::simulation::clients::connect;
use crate::simulation::history::History;
use crate::simulation::shape::Shape;
use crate::simulation::site::{SimulatedClock, Site, address};
use crate::simulation::workload::position;

const SEED: u64 = 1;
/// Two metrics of the anonymous tenant.
const METRICS: [&str; 2] = ["node_load1", "kube_pod_info"];
/// Time for an election, a pass of the reconciler and two health checks.
const REPORTED: Duration = Duration::from_secs(12);
/// Between two attempts.
const RETRY: Duration = Duration::from_millis(100);
/// The writer whose acknowledgements they add to.
const WRITER: usize = 0;
/// The value of every sample.
const VALUE: f64 = 1.0;

/// What became of a frame with new series.
#[derive(Debug, PartialEq, Eq)]
enum Admission {
    /// All but so many are stored.
    Rejected(u32),
    Deferred,
}

const ACCEPTED: Admission = Admission::Rejected(0);

fn series(metric: &str, numbers: Range<u32>) -> Vec<Labels> {
    let labels = |i: u32| Labels::from_pairs([("__name__", metric), ("i", &*i.to_string())]);
    numbers.map(labels).collect()
}

/// Sends `series` of one partition, until they are admitted, rejected or deferred.
async fn append(peers: &[String], series: &[Labels], history: &RefCell<History>) -> Admission {
    let (client, routes) = connect(peers).await;
    let (mut builder, t) = (FrameBuilder::default(), SimulatedClock::default().now_ms());
    builder.start(&TenantId::anonymous());
    for labels in series {
        let new = FrameRef::New(builder.add_series(labels.encoded()));
        builder.push(new, t, VALUE);
        history.borrow_mut().send(labels, t, VALUE.to_bits());
    }
    let frame = builder.finish();
    loop {
        let routes = routes.current();
        let owner = routes.regions.owner(position(&series[0]));
        let route = routes.partitions.iter().find(|route| route.id == owner).unwrap();
        match client.append(routes.destination(route), frame.clone()).await {
            Ok(ack) if ack.rejected.is_empty() => {
                for labels in series {
                    history.borrow_mut().ack(WRITER, labels, t);
                }
                return ACCEPTED;
            }
            Ok(ack) => return Admission::Rejected(ack.rejected.iter().map(|(_, n)| n).sum()),
            Err(failure) if failure.is(FailureCause::SeriesDeferred) => return Admission::Deferred,
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

impl World<'_> {
    /// A cluster of [`Site::limited`] nodes that has formed.
    fn limited(shape: Shape, series_max: u32, free_bytes: u64) -> Self {
        let mut world = Self::new(SEED, shape, SmallRng::seed_from_u64(SEED));
        let site = |at| Site::limited(at, shape, SEED, series_max, free_bytes);
        world.sites = (0..shape.nodes).map(site).collect();
        world.form().unwrap();
        world
    }

    /// Writes `series` from a new client.
    fn admit(&mut self, series: Vec<Labels>) -> Admission {
        let running = (0..self.sites.len()).filter(|at| self.lives[*at] == Life::Runs);
        let peers: Vec<String> = running.map(address).collect();
        let history = Rc::clone(&self.history);
        let name = format!("writer-{}", self.sim.elapsed().as_millis());
        let work = async move { append(&peers, &series, &history).await };
        self.run_client(&name, CONVERGENCE_TIMEOUT, work).unwrap()
    }

    fn assert_nothing_is_lost(&mut self) {
        self.until("agree", Self::agrees).unwrap();
        self.audit();
        assert_eq!(self.history.borrow().violations, [""; 0]);
    }
}

#[test]
#[ignore = "slow"]
fn the_series_limit_of_a_tenant_applies_to_its_total_in_all_key_ranges() {
    let shape = Shape { split_series_min: Some(0), ..Shape::SMALLEST };
    let mut world = World::limited(shape, 100, 1 << 30);
    let [one, other] = METRICS.map(|metric| Key::of(&TenantId::anonymous(), metric));
    world.split_at(one.max(other)).unwrap();
    for (metric, numbers, rejected) in [(0, 0..90, 0), (1, 0..50, 40), (0, 90..95, 5)] {
        world.pass(REPORTED).unwrap();
        let series = series(METRICS[metric], numbers);
        // More than half of the remainder is admitted only after the next count.
        if world.admit(series.clone()) == Admission::Deferred {
            world.pass(REPORTED).unwrap();
        }
        assert_eq!(world.admit(series), Admission::Rejected(rejected));
    }
    world.assert_nothing_is_lost();
}

#[test]
#[ignore = "slow"]
fn a_growing_partition_defers_new_series_until_its_split_is_complete() {
    // Each node has memory for a copy of 1,000 series, but not for much more. So only the three without a replica may take one.
    let shape = Shape { founders: 6, nodes: 6, split_series_min: Some(1_000), ..Shape::SMALLEST };
    let mut world = World::limited(shape, 0, 1_200_000);
    assert_eq!(world.admit(METRICS.map(|metric| series(metric, 0..500)).concat()), ACCEPTED);
    let deadline = world.after(CONVERGENCE_TIMEOUT);
    let is_splitting = |world: &World<'_>| world.table().partitions.len() == 2;
    world.until_deadline("begin a split", deadline, is_splitting).unwrap();
    // The split waits for the copy on each of them.
    let table = world.table();
    let is_empty = |at: &usize| table.partitions[0].replica_on(world.id(*at).unwrap()).is_none();
    let target = (0..shape.nodes).find(is_empty).unwrap();
    world.kill(target);
    world.pass(REPORTED).unwrap();
    for (numbers, expected) in [
        (500..501, ACCEPTED),
        (501..600, ACCEPTED),
        (600..610, Admission::Deferred),
        (0..600, ACCEPTED),
    ] {
        assert_eq!(world.admit(series(METRICS[0], numbers.clone())), expected, "{numbers:?}");
    }
    world.wake(target);
    world.until("split", World::is_whole).unwrap();
    world.pass(REPORTED).unwrap();
    assert_eq!(world.admit(series(METRICS[0], 600..610)), ACCEPTED);
    world.assert_nothing_is_lost();
}
