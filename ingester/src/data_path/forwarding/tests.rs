//! A node alone forwards to a server on loopback, and stops in every way that there is.

use std::path::Path;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use chassis::{Context, Readiness};
use cluster::{FrameBuilder, FrameRef};
use config::ConfigFile;
use head::testing::metric_of;
use model::clock::ManualClock;
use model::{PartitionId, TenantId};
use prometheus_client::registry::Registry;
use prost::Message;
use proto::meta::{HealthReport, ReportAnswer};
use proto::remote_write::WriteRequest;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::*;
use crate::config::Config;
use crate::role::Ingester;

const NOW_MS: i64 = 1_700_000_000_000;
const DEADLINE: Duration = Duration::from_secs(60);
const PARTITIONS: u32 = 4;

/// A remote storage.
struct Receiver {
    url: String,
    is_away: Arc<AtomicBool>,
    /// The timestamps of the samples that it has taken, and of those that it has not.
    samples: mpsc::Receiver<(i64, bool)>,
}

#[derive(Clone)]
struct Server {
    is_away: Arc<AtomicBool>,
    samples: mpsc::Sender<(i64, bool)>,
}

struct Node {
    ingester: Arc<Ingester>,
    context: Context,
    settings: watch::Sender<Arc<ForwardSettings>>,
}

impl Receiver {
    async fn start(context: &Context) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (is_away, (sender, samples)) = (Arc::new(AtomicBool::new(false)), mpsc::channel(1_000));
        let server = Server { is_away: Arc::clone(&is_away), samples: sender };
        let app = Router::new().fallback(take).with_state(server);
        context.tasks.spawn("receiver", async move { axum::serve(listener, app).await.unwrap() });
        Self { url, is_away, samples }
    }

    /// The next samples that it takes.
    async fn take(&mut self, count: usize) -> Vec<i64> {
        let mut taken = Vec::new();
        while taken.len() < count {
            let sample = tokio::time::timeout(DEADLINE, self.samples.recv()).await;
            let (timestamp_ms, is_taken) = sample.expect("it comes soon").unwrap();
            taken.extend(is_taken.then_some(timestamp_ms - NOW_MS));
        }
        taken.sort_unstable();
        taken
    }

    /// Waits until it has refused something.
    async fn refuse(&mut self) {
        while self.samples.recv().await.unwrap().1 {}
    }
}

async fn take(State(server): State<Server>, body: Bytes) -> StatusCode {
    let message = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    let is_taken = !server.is_away.load(Ordering::SeqCst);
    for series in WriteRequest::decode(&*message).unwrap().timeseries {
        for sample in series.samples {
            server.samples.send((sample.timestamp, is_taken)).await.unwrap();
        }
    }
    if is_taken { StatusCode::NO_CONTENT } else { StatusCode::SERVICE_UNAVAILABLE }
}

impl Node {
    /// Starts a node that forwards to `url`, and waits until its partitions know.
    async fn start(folder: &Path, url: &str) -> Self {
        let queue = "{batch_send_deadline: 5ms, max_backoff: 50ms}";
        let yaml = format!("remote_write: [{{url: '{url}', queue_config: {queue}}}]");
        let file = folder.join("prometheus.yml");
        std::fs::write(&file, yaml).unwrap();
        let settings = ForwardSettings::new(&ConfigFile::load(&file).unwrap(), false);
        let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
        let checkpoint_interval_ms = 3_600_000;
        let config = Config { partitions: PARTITIONS, checkpoint_interval_ms, ..Config::default() };
        let storage = folder.join("storage");
        let ingester = Ingester::start(config, &context, &storage, Readiness::new()).await.unwrap();
        let (sender, settings) = watch::channel(Arc::new(settings));
        ingester.forward(settings);
        let knows = async {
            let is_known =
                |local: &LocalPartition| !local.group.machine().forward_positions().0.is_empty();
            while !ingester.partitions().iter().all(is_known) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(DEADLINE, knows).await.expect("partitions know the storage soon");
        Self { ingester, context, settings: sender }
    }

    /// Writes a sample of a series of each partition.
    async fn write(&self, second: i64) {
        for partition in 0..PARTITIONS {
            let routes = self.ingester.routes().current();
            let labels = metric_of(&routes.regions, PartitionId(partition), 0);
            let mut builder = FrameBuilder::default();
            builder.start(&TenantId::anonymous());
            let new = builder.add_series(labels.encoded());
            builder.push(FrameRef::New(new), NOW_MS + second, 1.5);
            let to = routes.destination(&routes.partitions[partition as usize]);
            let ack = self.ingester.client().append(to, builder.finish()).await.unwrap();
            assert_eq!(ack.accepted, 1);
        }
    }

    /// A second reader for the node's storage, which does not run.
    fn reader(&self) -> LogReader {
        let parts = ForwardParts {
            cluster: self.ingester.cluster_id().to_string(),
            families: Arc::new(IngesterFamilies(Weak::new())),
            metrics: ForwardMetrics::register(&mut Registry::default()),
            context: self.context.clone(),
        };
        let remote = RemoteStorage::start(&self.settings.borrow().storages[0], &parts).unwrap();
        LogReader {
            partitions: self.ingester.node().partitions.clone(),
            status: self.ingester.node().status.clone(),
            storage: Arc::new(StorageProgress::new(remote)),
            logs: SharedLogs::default(),
            skipped: Counter::default(),
            cursors: BTreeMap::new(),
        }
    }

    async fn checkpoint(&self) {
        for local in self.ingester.partitions() {
            local.group.checkpoint().await.unwrap();
        }
    }

    /// As a crash would: nothing is told to finish.
    async fn crash(self) {
        let Self { ingester, context, settings } = self;
        for local in &ingester.partitions() {
            local.group.stop().await;
        }
        ingester.meta().group.stop().await;
        drop((ingester, settings));
        context.tasks.drain(DEADLINE).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storage_gets_every_sample_however_the_node_stops_and_none_twice_if_it_may_finish() {
    let (folder, server) = (tempfile::tempdir().unwrap(), Context::system());
    let mut receiver = Receiver::start(&server).await;
    let node = Node::start(folder.path(), &receiver.url).await;
    node.write(1).await;
    assert_eq!(receiver.take(4).await, [1; 4]);
    node.ingester.drain().await.unwrap();
    node.crash().await;
    let node = Node::start(folder.path(), &receiver.url).await;
    node.write(2).await;
    assert_eq!(receiver.take(4).await, [2; 4], "nothing comes twice");
    // What nobody takes outlives the log and the node.
    receiver.is_away.store(true, Ordering::SeqCst);
    node.write(3).await;
    receiver.refuse().await;
    node.checkpoint().await;
    node.write(4).await;
    node.checkpoint().await;
    node.crash().await;
    receiver.is_away.store(false, Ordering::SeqCst);
    let node = Node::start(folder.path(), &receiver.url).await;
    let mut taken = receiver.take(8).await;
    while !taken.ends_with(&[4; 4]) {
        // Those of second 2 may come again: the node had no time to say that they have left.
        taken.extend(receiver.take(1).await);
        taken.sort_unstable();
    }
    assert_eq!(taken.iter().filter(|second| **second == 3).count(), 4, "{taken:?}");
    assert!(!taken.contains(&1), "{taken:?}");
    node.ingester.drain().await.unwrap();
    node.crash().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_not_forwarded_until_it_has_a_region() {
    let folder = tempfile::tempdir().unwrap();
    let server = Context::system();
    let receiver = Receiver::start(&server).await;
    let node = Node::start(folder.path(), &receiver.url).await;
    let reader = node.reader();
    let old = node.ingester.partition(PartitionId(0)).unwrap();
    // As during a split, the new partition has a leader and the positions of the old one.
    let new = LocalPartition { id: PartitionId(PARTITIONS), ..old.clone() };
    assert!(reader.begin(&new).await.unwrap().is_none());
    assert!(reader.begin(&old).await.unwrap().is_some());
    drop((reader, old, new));
    node.crash().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_confirm_its_membership_forwards_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let server = Context::system();
    let receiver = Receiver::start(&server).await;
    let node = Node::start(folder.path(), &receiver.url).await;
    let mut reader = node.reader();
    reader.read(PartitionId(0)).await.unwrap();
    node.write(1).await;
    let health = Some(HealthReport { is_caller_lost: true, ..HealthReport::default() });
    let answers = [ReportAnswer { health, ..ReportAnswer::default() }];
    let table = node.ingester.meta().group.machine().table();
    node.ingester.node().status.health.note_if_forgotten(&table, answers.iter());
    // The read fails if the node is already closing the replica.
    assert!(!reader.read(PartitionId(0)).await.unwrap_or(false));
    drop(reader);
    node.crash().await;
}
