//! A steady load from standalone gateways, whose cost is counted.
//!
//! Each gateway has several senders. Like a shard of Prometheus, a sender has its own series and one request in flight.
//! Only its first request carries labels. Each sender is a small tenant: all its series are in one key range.

#![expect(clippy::future_not_send, reason = "a simulation runs on one thread")]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::client::{IngesterReader, SeriesRequest};
use cluster::{
    AppendAck, ClusterClient, FrameBuilder, FrameRef, IngesterClient, PartitionRoute, RoutingTable,
};
use consensus::simulation::SimulatedRng;
use futures::future::join_all;
use model::{Clock, Failure, Labels, Matcher, SeriesRef, TimeRange};
use rand::RngExt;
use tokio::time::Instant;

use super::clients::connect_through;
use super::history::History;
use super::meter::Meter;
use super::site::SimulatedClock;
use super::workload::{TENANT, position, tenant, tenant_of};

/// Of each gateway. With [`PERIOD_MS`], that is 50 requests a second.
const SENDERS: usize = 10;
/// Between two requests of a sender. A paced write takes less.
const PERIOD_MS: u64 = 200;
/// Metric names that the series of a sender share.
const METRICS: u32 = 20;
/// The writer whose acknowledgements they add to.
const WRITER: usize = 0;

/// What the gateways of one simulation share.
#[derive(Debug)]
pub(super) struct Senders {
    pub(super) peers: Vec<String>,
    pub(super) history: Rc<RefCell<History>>,
    pub(super) samples_per_request: u32,
    /// Requests that were answered.
    pub(super) requests: Cell<usize>,
    /// The frames of these.
    pub(super) frames: Cell<usize>,
    /// Only series without a ref are written.
    pub(super) is_paused: Cell<bool>,
    /// Nothing new is written any more.
    pub(super) is_over: Cell<bool>,
}

/// The series of one sender in one partition.
struct PartitionSeries {
    route: PartitionRoute,
    /// Each with its number.
    series: Vec<(u32, Labels)>,
    /// In the same order; empty before the first acknowledgement.
    refs: Vec<SeriesRef>,
}

impl Senders {
    /// Runs one gateway until it is over.
    pub(super) async fn write(self: Rc<Self>, gateway: usize, meter: Meter) -> turmoil::Result {
        let (client, _) = connect_through(&self.peers, Arc::new(meter)).await;
        join_all((0..SENDERS).map(|sender| self.send(gateway * SENDERS + sender, &client))).await;
        Ok(())
    }

    /// How many nodes get a message for a query of one metric.
    pub(super) async fn nodes_per_query(&self) -> Result<usize, String> {
        let meter = Meter::default();
        let (client, _) = connect_through(&self.peers, Arc::new(meter.clone())).await;
        let request = SeriesRequest {
            tenant: tenant("sender-0"),
            matcher_sets: vec![vec![Matcher::equal("__name__", "metric_0")]],
            range: TimeRange::ALL,
            limit: 0,
        };
        // The first query also looks for leaders.
        for _ in 0..2 {
            meter.reset();
            let found = client.series(request.clone()).await;
            if found.map_err(|failure| failure.to_string())?.is_empty() {
                return Err("a query finds no series".to_owned());
            }
        }
        Ok(meter.take().values().filter(|link| link.writes > 0).count())
    }

    async fn send(&self, sender: usize, client: &ClusterClient) {
        let mut parts = self.series_of(sender, &client.routes().current());
        let phase_ms: u64 = SimulatedRng.random_range(0..PERIOD_MS);
        let mut due = Instant::now() + Duration::from_millis(phase_ms);
        while !self.is_over.get() {
            tokio::time::sleep_until(due).await;
            due = (due + Duration::from_millis(PERIOD_MS)).max(Instant::now());
            if self.is_paused.get() && parts.iter().all(|part| !part.refs.is_empty()) {
                continue;
            }
            let (routes, t) = (client.routes().current(), SimulatedClock::default().now_ms());
            let mut frames = Vec::new();
            for part in &parts {
                let frame = part.frame(t, &mut self.history.borrow_mut());
                frames.push((routes.destination(&part.route), frame));
            }
            let outcomes = client.append_all(frames).await;
            for (part, outcome) in parts.iter_mut().zip(outcomes) {
                part.record(t, outcome, &mut self.history.borrow_mut());
            }
            self.requests.set(self.requests.get() + 1);
            self.frames.set(self.frames.get() + parts.len());
        }
    }

    fn series_of(&self, sender: usize, routes: &RoutingTable) -> Vec<PartitionSeries> {
        let mut owned = BTreeMap::<u32, Vec<(u32, Labels)>>::new();
        for number in 0..self.samples_per_request {
            let labels = Labels::from_pairs([
                ("__name__", format!("metric_{}", number % METRICS)),
                (TENANT, format!("sender-{sender}")),
                ("number", number.to_string()),
            ]);
            let owner = routes.regions.owner(position(&labels));
            owned.entry(owner.0).or_default().push((number, labels));
        }
        let part = |route: &PartitionRoute| {
            let series = owned.remove(&route.id.0)?;
            Some(PartitionSeries { route: *route, series, refs: Vec::new() })
        };
        routes.partitions.iter().filter_map(part).collect()
    }
}

impl PartitionSeries {
    /// A frame with a sample at `t` for each series.
    fn frame(&self, t: i64, history: &mut History) -> Bytes {
        let mut builder = FrameBuilder::default();
        builder.start(&tenant_of(&self.series[0].1));
        for (at, (number, labels)) in self.series.iter().enumerate() {
            let series = match self.refs.get(at) {
                Some(known) => FrameRef::Known(*known),
                None => FrameRef::New(builder.add_series(labels.encoded())),
            };
            let value = value_at(*number, t);
            history.send(labels, t, value.to_bits());
            builder.push(series, t, value);
        }
        builder.finish()
    }

    /// Records the response to the frame for `t`.
    fn record(&mut self, t: i64, outcome: Result<AppendAck, Failure>, history: &mut History) {
        match outcome {
            Ok(ack) if ack.rejected.is_empty() => {
                self.series.iter().for_each(|(_, labels)| history.ack(WRITER, labels, t));
                self.refs.extend(&ack.new_refs);
            }
            Ok(ack) => history.violate(format!("samples are rejected: {:?}", ack.rejected)),
            Err(_) => history.unanswered += 1,
        }
    }
}

/// A quarter of the series are constant, half are counters, and a quarter are gauges that do not compress.
fn value_at(number: u32, t: i64) -> f64 {
    match number % 4 {
        0 => 1.0,
        1 | 2 => (t / 1_000 % 1_000 * i64::from(number)) as f64,
        _ => SimulatedRng.random_range(0.0..100.0),
    }
}
