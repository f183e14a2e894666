//! Changes of owner, against a receiver that rejects a whole request for one out-of-order sample.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use parking_lot::Mutex;
use prost::Message;
use proto::remote_write::WriteRequest;
use tokio::net::TcpListener;

use super::*;
use crate::takeover::REJECTIONS_MAX;

const LANES: usize = 4;

#[derive(Debug, Default)]
struct Stored {
    /// The timestamps of each instance.
    series: BTreeMap<u32, Vec<i64>>,
    /// The number of requests with samples.
    requests: usize,
    /// Whether it rejects every request, even an empty one.
    is_misconfigured: bool,
    /// Whether a repetition of a series' newest sample is rejected too.
    is_strict: bool,
    /// Samples before this timestamp are rejected for their age.
    oldest_ms: i64,
}

#[derive(Debug, Clone, Default)]
struct TestOwnership {
    has_ended: Arc<AtomicBool>,
    /// Only a quorum knows that it has ended.
    is_deposed: bool,
}

struct Rig {
    context: Context,
    storage: RemoteStorage,
    stored: Arc<Mutex<Stored>>,
}

#[async_trait]
impl LogOwnership for TestOwnership {
    fn is_current(&self) -> bool {
        !self.has_ended.load(Ordering::Relaxed)
    }

    async fn confirm(&self) -> bool {
        !self.is_deposed
    }
}

async fn receive(
    State(stored): State<Arc<Mutex<Stored>>>,
    body: Bytes,
) -> (StatusCode, &'static str) {
    let message = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    let mut stored = stored.lock();
    stored.requests += usize::from(!message.is_empty());
    if stored.is_misconfigured {
        return (StatusCode::BAD_REQUEST, "no tenant");
    }
    let mut new = Vec::new();
    for series in WriteRequest::decode(&*message).unwrap().timeseries {
        let instance: u32 = series.labels[1].value.parse().unwrap();
        let time = series.samples[0].timestamp;
        match stored.series.get(&instance).and_then(|times| times.last()) {
            _ if time < stored.oldest_ms => return (StatusCode::BAD_REQUEST, "out of bounds\n"),
            Some(newest) if time == *newest && !stored.is_strict => {}
            Some(newest) if time <= *newest => {
                return (StatusCode::BAD_REQUEST, "out of order sample\n");
            }
            _ => new.push((instance, time)),
        }
    }
    for (instance, time) in new {
        stored.series.entry(instance).or_default().push(time);
    }
    (StatusCode::NO_CONTENT, "")
}

fn sample_of(instance: u32, time: i64) -> ForwardedSample<SentSeries> {
    sample(&TenantId::anonymous(), &instance.to_string(), time)
}

impl Rig {
    /// Starts a storage that sends incomplete batches only when it is flushed.
    async fn start(stored: Stored) -> Self {
        let context = Context::system();
        let stored = Arc::new(Mutex::new(stored));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let yaml = format!(
            "remote_write: [{{url: 'http://{}', metadata_config: {{send: false}}, \
             queue_config: {{batch_send_deadline: 1h, max_shards: {LANES}}}}}]",
            listener.local_addr().unwrap()
        );
        let app = Router::new().fallback(receive).with_state(Arc::clone(&stored));
        context.tasks.spawn("receiver", async move { axum::serve(listener, app).await.unwrap() });
        let settings = settings_of(&yaml, false);
        let storage = RemoteStorage::start(&settings.storages[0], &parts(&context)).unwrap();
        Self { context, storage, stored }
    }

    /// Queues an entry with a sample of each instance, whose timestamp is the entry's index.
    async fn push(&self, deliveries: &Deliveries, entry: u64, instances: Range<u32>) {
        let delivery = deliveries.begin(entry);
        let samples = instances.map(|instance| sample_of(instance, entry.cast_signed())).collect();
        self.storage.push(samples, &delivery).await.unwrap();
        delivery.settle();
    }

    async fn drain(&self, deliveries: &Deliveries) {
        while !deliveries.is_done() {
            self.storage.flush();
            tokio::task::yield_now().await;
        }
    }

    fn failed(&self) -> String {
        metric(&self.context, "prometheus_remote_storage_samples_failed_total")
    }
}

#[tokio::test]
async fn a_new_owner_skips_duplicates_among_new_samples_in_few_requests() {
    const INSTANCES: u32 = 300;
    for is_strict in [false, true] {
        // The shards of the old owner have stopped in the middle of different entries.
        let sent = |instance: u32| {
            let lane = sample_of(instance, 0).series.lane(LANES);
            let last: i64 = [0, 2, 4, 5][lane] + i64::from(instance < 123);
            (instance, (1..=last).collect::<Vec<i64>>())
        };
        let series = (0..INSTANCES).map(sent).collect();
        let rig = Rig::start(Stored { series, is_strict, ..Stored::default() }).await;
        let deliveries = Deliveries::new(TestOwnership::default(), Some(6));
        for entry in 1..=7 {
            rig.push(&deliveries, entry, 0..INSTANCES).await;
        }
        rig.drain(&deliveries).await;
        assert_eq!((rig.failed().as_str(), rig.storage.trouble()), ("0", None));
        let stored = rig.stored.lock();
        assert!(stored.series.values().all(|times| *times == [1, 2, 3, 4, 5, 6, 7]), "{stored:?}");
        assert!(stored.requests < 150, "{} requests", stored.requests);
    }
}

#[tokio::test]
async fn inherited_samples_that_are_too_old_are_reported_as_lost_and_duplicates_are_not() {
    let series = (0..10).map(|instance| (instance, vec![2, 3])).collect();
    let rig = Rig::start(Stored { series, oldest_ms: 2, ..Stored::default() }).await;
    let deliveries = Deliveries::new(TestOwnership::default(), Some(4));
    for entry in 1..=4 {
        rig.push(&deliveries, entry, 0..10).await;
    }
    rig.drain(&deliveries).await;
    assert_eq!(rig.failed(), "10");
    assert!(rig.storage.is_dropping());
    let stored = rig.stored.lock();
    assert!(stored.series.values().all(|times| *times == [2, 3, 4]), "{stored:?}");
}

#[tokio::test]
async fn an_old_owner_leaves_its_samples_open_and_sends_those_of_other_partitions() {
    for is_deposed in [false, true] {
        let rig =
            Rig::start(Stored { series: [(0, vec![1, 2])].into(), ..Stored::default() }).await;
        let ownership = TestOwnership { is_deposed, ..TestOwnership::default() };
        let moved = Deliveries::new(ownership.clone(), None);
        let staying = Deliveries::default();
        rig.push(&moved, 1, 0..1).await;
        rig.push(&staying, 1, 1..2).await;
        ownership.has_ended.store(!is_deposed, Ordering::Relaxed);
        rig.drain(&staying).await;
        assert_eq!((moved.done_upto(), moved.is_current()), (None, false));
        assert_eq!(rig.failed(), "0");
        assert_eq!(metric(&rig.context, "prometheus_remote_storage_samples_pending"), "0");
        assert_eq!(rig.stored.lock().series[&1], [1]);
    }
}

#[tokio::test]
async fn a_rejected_request_is_lost_without_a_takeover_or_beyond_its_budget() {
    for (inherited_upto, spent) in [(None, 0), (Some(1), REJECTIONS_MAX)] {
        let rig = Rig::start(Stored { series: [(0, vec![2])].into(), ..Stored::default() }).await;
        let deliveries = Deliveries::new(TestOwnership::default(), inherited_upto);
        let first = deliveries.begin(0);
        assert!((0..spent).all(|_| first.owner().charge_rejection()));
        first.settle();
        rig.push(&deliveries, 1, 0..10).await;
        rig.drain(&deliveries).await;
        assert_eq!((rig.failed().as_str(), rig.stored.lock().requests), ("10", 1));
    }
}

#[tokio::test]
async fn a_receiver_that_rejects_every_request_after_a_takeover_is_reported_at_once() {
    let rig = Rig::start(Stored { is_misconfigured: true, ..Stored::default() }).await;
    let deliveries = Deliveries::new(TestOwnership::default(), Some(2));
    for entry in 1..=2 {
        rig.push(&deliveries, entry, 0..10).await;
        rig.drain(&deliveries).await;
        assert!(rig.storage.is_dropping());
    }
    assert_eq!((rig.failed().as_str(), rig.stored.lock().requests), ("20", 2));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_receiver_that_rejects_every_sample_gets_few_requests_for_all_partitions() {
    let series = [(0, vec![i64::MAX])].into();
    let rig = Rig::start(Stored { series, ..Stored::default() }).await;
    for _partition in 0..4 {
        let deliveries = Deliveries::new(TestOwnership::default(), Some(500));
        for entry in 1..=500 {
            rig.push(&deliveries, entry, 0..1).await;
        }
        rig.drain(&deliveries).await;
    }
    assert!(rig.storage.is_dropping());
    let requests = rig.stored.lock().requests;
    assert!(requests < 2_100, "{requests} requests");
}
