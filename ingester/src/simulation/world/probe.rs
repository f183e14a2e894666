//! Single writes and reads through the client of one node, as its gateway and its querier make them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::client::SeriesRequest;
use cluster::client::reads::ReadOptions;
use cluster::{FrameBuilder, FrameRef, IngesterClient};
use futures::FutureExt;
use model::{Labels, PartitionId, Position, TenantId, TimeRange};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::World;
use crate::simulation::reader::CONSISTENCIES;
use crate::simulation::site::EPOCH_MS;
use crate::simulation::workload::{position, tenant_of};

/// Between two attempts.
const RETRY: Duration = Duration::from_millis(20);
/// The writer whose acknowledgements the probes add to.
const WRITER: usize = 0;
/// The value of every sample.
const VALUE: f64 = 1.0;

/// The client of one process. Its requests are retried until they succeed.
pub(super) struct Probe {
    runtime: Handle,
    client: Arc<dyn IngesterClient>,
}

/// A request with one new series for each of some partitions.
pub(super) struct PendingWrite {
    series: Vec<Labels>,
    t: i64,
    task: JoinHandle<()>,
}

/// A read of all series that are written once.
pub(super) struct PendingRead {
    way: usize,
    /// How many of them were acknowledged before it began.
    seen: usize,
    task: JoinHandle<Vec<String>>,
}

impl Probe {
    /// How many partitions its routing table has.
    pub(super) fn partitions(&self) -> usize {
        self.client.routes().current().partitions.len()
    }

    /// Writes the samples of one series in turn, without recording them in the history.
    pub(super) fn backfill(&self, labels: Labels, times_ms: Vec<i64>) -> JoinHandle<()> {
        let client = Arc::clone(&self.client);
        self.runtime.spawn(async move {
            for t in times_ms {
                append(Arc::clone(&client), vec![(position(&labels), frame(&labels, t))]).await;
            }
        })
    }

    /// Runs `work` in its process.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        drop(self.runtime.spawn(work));
    }
}

impl PendingWrite {
    pub(super) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Stops retrying. Its samples may be stored or not.
    pub(super) fn abort(self) {
        self.task.abort();
    }
}

impl World<'_> {
    /// A probe in the process of `node`, if that runs.
    pub(super) fn probe(&self, node: usize) -> Option<Probe> {
        let site = &self.sites[node];
        let (runtime, ingester) = (site.runtime()?, site.ingester()?);
        let client = {
            let _inside = runtime.enter();
            ingester.client()
        };
        Some(Probe { runtime, client })
    }

    pub(super) fn start_write(&mut self, probe: &Probe, to: &[PartitionId]) -> PendingWrite {
        let t = EPOCH_MS + i64::try_from(self.sim.elapsed().as_millis()).unwrap();
        self.start_write_at(probe, to, t)
    }

    pub(super) fn start_write_at(
        &mut self,
        probe: &Probe,
        to: &[PartitionId],
        t: i64,
    ) -> PendingWrite {
        let routes = probe.client.routes().current();
        let mut frames = Vec::new();
        let mut series = Vec::new();
        for partition in to {
            let candidates = std::iter::repeat_with(|| {
                self.probe_series += 1;
                let seq = format!("probe-{}", self.probe_series);
                Labels::from_pairs([("__name__", "once"), ("seq", &*seq)])
            });
            let mut candidates = candidates.take(1_000);
            let labels =
                candidates.find(|labels| routes.regions.owner(position(labels)) == *partition);
            let labels = labels.expect("every partition owns slots");
            self.history.borrow_mut().send(&labels, t, VALUE.to_bits());
            frames.push((position(&labels), frame(&labels, t)));
            series.push(labels);
        }
        let task = probe.runtime.spawn(append(Arc::clone(&probe.client), frames));
        PendingWrite { series, t, task }
    }

    /// Runs the simulation until `write` is acknowledged, and records that.
    pub(super) fn finish_write(
        &mut self,
        write: PendingWrite,
        deadline: Duration,
    ) -> Result<(), String> {
        self.finish("acknowledge a write", write.task, deadline)?;
        let mut history = self.history.borrow_mut();
        write.series.iter().for_each(|labels| history.ack(WRITER, labels, write.t));
        Ok(())
    }

    pub(super) fn write(
        &mut self,
        probe: &Probe,
        to: &[PartitionId],
        deadline: Duration,
    ) -> Result<(), String> {
        let write = self.start_write(probe, to);
        self.finish_write(write, deadline)
    }

    /// Starts one read with each consistency.
    pub(super) fn start_reads(&self, probe: &Probe) -> Vec<PendingRead> {
        let seen = self.history.borrow().seen();
        let start = |(way, consistency)| {
            let options = ReadOptions { consistency, ..ReadOptions::default() };
            let client = probe.client.reading(options).expect("it is a cluster");
            PendingRead { way, seen, task: probe.runtime.spawn(read(client)) }
        };
        CONSISTENCIES.into_iter().enumerate().map(start).collect()
    }

    /// Starts a read with the consistency of ordinary queries.
    pub(super) fn start_default_read(&self, probe: &Probe) -> PendingRead {
        let options = ReadOptions::default();
        let way = CONSISTENCIES.iter().position(|it| *it == options.consistency).unwrap();
        let client = probe.client.reading(options).expect("it is a cluster");
        PendingRead {
            way,
            seen: self.history.borrow().seen(),
            task: probe.runtime.spawn(read(client)),
        }
    }

    /// Runs the simulation until `reads` are answered, and checks the answers.
    pub(super) fn finish_reads(
        &mut self,
        reads: Vec<PendingRead>,
        deadline: Duration,
    ) -> Result<(), String> {
        for PendingRead { way, seen, task } in reads {
            let found = self.finish("answer a read", task, deadline)?;
            self.history.borrow_mut().read(way, seen, &found);
        }
        Ok(())
    }

    fn finish<T>(&mut self, what: &str, task: JoinHandle<T>, by: Duration) -> Result<T, String> {
        self.until_deadline(what, by, |_| task.is_finished())?;
        let outcome = task.now_or_never().expect("it has finished");
        outcome.map_err(|error| format!("the cluster did not {what}: {error}"))
    }
}

fn frame(labels: &Labels, t: i64) -> Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&tenant_of(labels));
    let series = FrameRef::New(builder.add_series(labels.encoded()));
    builder.push(series, t, VALUE);
    builder.finish()
}

async fn append(client: Arc<dyn IngesterClient>, mut frames: Vec<(Position, Bytes)>) {
    loop {
        let routes = client.routes().current();
        let address = |(position, frame): &(Position, Bytes)| {
            let owner = routes.regions.owner(*position);
            let route = routes.partitions.iter().find(|route| route.id == owner);
            (routes.destination(route.expect("partitions are never removed")), frame.clone())
        };
        let request = frames.iter().map(address).collect();
        let mut outcomes = client.append_all(request).await.into_iter();
        frames.retain(|_| !matches!(outcomes.next(), Some(Ok(ack)) if ack.rejected.is_empty()));
        if frames.is_empty() {
            return;
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn read(client: Arc<dyn cluster::client::IngesterReader>) -> Vec<String> {
    let (tenant, matcher_sets) = (TenantId::anonymous(), Vec::new());
    let request = SeriesRequest { tenant, matcher_sets, range: TimeRange::ALL, limit: 0 };
    loop {
        if let Ok(found) = client.label_values("seq", request.clone()).await {
            return found;
        }
        tokio::time::sleep(RETRY).await;
    }
}
