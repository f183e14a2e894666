//! The frames of a request travel in one batch per node, and fail separately.

use axum::extract::Request;
use axum::middleware::{self, Next};
use parking_lot::Mutex;

use super::*;

impl Cluster {
    /// Appends a frame of `n + 1` bytes to each partition `n`, and returns the accepted bytes or the error id.
    async fn append_all(&self, partitions: &[u32]) -> Vec<Result<u32, &'static str>> {
        let routes = self.routes.current();
        let frame = |id: &u32| {
            let to = routes.destination(&routes.partitions[*id as usize]);
            (to, Bytes::from(vec![0; *id as usize + 1]))
        };
        let appended = self.client.append_all(partitions.iter().map(frame).collect());
        let outcomes = timeout(SOON, appended).await.unwrap().into_iter();
        outcomes.map(|outcome| outcome.map(|ack| ack.accepted).map_err(|it| it.id)).collect()
    }

    /// The sizes of the batches that each node has received since the last call.
    fn batches(&self) -> Vec<Vec<usize>> {
        self.nodes.values().map(|node| std::mem::take(&mut *node.batches.lock())).collect()
    }

    fn set_partition_mood(&self, node: u64, partition: u32, mood: Mood) {
        self.nodes[&node].partition_moods.lock().insert(PartitionId(partition), mood);
    }

    /// Records the methods that are called at node 2, which lacks `AppendStream` if it `is_old`.
    fn record_methods(&self, is_old: bool) -> Arc<Mutex<Vec<String>>> {
        let methods = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&methods);
        let record = move |request: Request, next: Next| {
            let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
            let is_unknown = is_old && method == "AppendStream";
            // Slow machines also cause leader discovery.
            if method != "Locate" {
                recorded.lock().push(method);
            }
            async move {
                if is_unknown {
                    return tonic::Status::unimplemented("unknown").into_http::<Body>();
                }
                next.run(request).await
            }
        };
        let node = Arc::<MemoryNode>::clone(&self.nodes[&2]);
        let service = IngesterService::server(node, self.routes.clone(), self.topology.clone());
        let routes = grpc::mount(Router::new(), service);
        self.servers[1].install(routes.layer(middleware::from_fn(record)));
        methods
    }
}

#[tokio::test]
async fn each_node_gets_one_batch_per_request_on_one_stream() {
    let cluster = Cluster::start().await;
    let methods = cluster.record_methods(false);
    for _ in 0..3 {
        assert_eq!(cluster.append_all(&[5, 4, 3, 2, 1, 0]).await, [6, 5, 4, 3, 2, 1].map(Ok));
        assert_eq!(cluster.batches(), [[2], [2], [2]]);
    }
    assert_eq!(*methods.lock(), ["AppendStream"]);
    cluster.stop().await;
}

#[tokio::test]
async fn only_the_frame_whose_leader_has_changed_is_sent_again() {
    let cluster = Cluster::start().await;
    cluster.set_partition_mood(2, 4, Mood::Refusing(not_leader(Some(3))));
    assert_eq!(cluster.append_all(&[1, 4]).await, [Ok(2), Ok(5)]);
    assert_eq!(cluster.calls(), [vec![], vec![vec![1], vec![4]], vec![vec![4]]]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_leader_learns_the_round_of_a_frame_unless_it_is_retried() {
    for partitions in [&[4][..], &[1, 4][..]] {
        let mut cluster = Cluster::start().await;
        cluster.client = cluster.client.clone().paced(Arc::clone(&cluster.context.clock), 150);
        cluster.set_partition_mood(2, 4, Mood::Refusing(not_leader(Some(3))));
        assert!(cluster.append_all(partitions).await.iter().all(Result::is_ok));
        let rounds_ms = |node: u64| cluster.nodes[&node].rounds_ms.lock().clone();
        assert_eq!(rounds_ms(2)[..partitions.len()], vec![8; partitions.len()]);
        assert_eq!(rounds_ms(3), [0]);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_refused_frame_does_not_fail_its_batch() {
    let cluster = Cluster::start().await;
    let failure = Failure::new(FailureKind::Unavailable, "err-varve-overloaded", "full");
    cluster.set_partition_mood(2, 1, Mood::Refusing(NodeError::Final(failure)));
    assert_eq!(cluster.append_all(&[1, 4]).await, [Err("err-varve-overloaded"), Ok(5)]);
    assert_eq!(cluster.batches(), [vec![], vec![2], vec![]]);
    cluster.stop().await;
}

#[tokio::test]
async fn the_batch_of_a_lost_node_goes_to_other_replicas() {
    let cluster = Cluster::start().await;
    cluster.set_mood(2, Mood::Refusing(lost()));
    assert_eq!(cluster.append_all(&[1, 4]).await, [Ok(2), Ok(5)]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_hanging_partition_delays_no_other_request_and_is_retried_at_its_new_leader() {
    let cluster = Cluster::start().await;
    cluster.set_partition_mood(2, 4, Mood::Hanging);
    let others = async {
        cluster.await_call(2).await;
        assert_eq!(cluster.append_all(&[1]).await, [Ok(2)]);
        cluster.elect(4, 3);
    };
    let (outcomes, ()) = tokio::join!(cluster.append_all(&[1, 4]), others);
    assert_eq!(outcomes, [Ok(2), Ok(5)]);
    assert_eq!(cluster.calls()[2], [[4]]);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_old_node_gets_unary_calls_until_it_was_unreachable() {
    let clock = FrozenClock::new();
    let cluster = Cluster::start().await;
    let methods = cluster.record_methods(true);
    for _ in 0..2 {
        assert_eq!(cluster.append_all(&[1, 4]).await, [Ok(2), Ok(5)]);
    }
    assert_eq!(*methods.lock(), ["AppendStream", "Append", "Append", "Append", "Append"]);
    cluster.set_partition_mood(2, 4, Mood::Refusing(lost()));
    cluster.topology.update(|topology| topology.partitions[4].nodes = vec![2, 3]);
    let methods = cluster.record_methods(false);
    assert_eq!(cluster.append_all(&[4]).await, [Ok(5)]);
    // An election closes the circuit breaker.
    cluster.elect(1, 2);
    assert_eq!(cluster.append_all(&[1]).await, [Ok(2)]);
    assert_eq!(*methods.lock(), ["Append", "AppendStream"]);
    clock.resume();
    cluster.stop().await;
}

#[tokio::test]
async fn large_frames_travel_in_separate_messages() {
    let cluster = Cluster::start().await;
    let routes = cluster.routes.current();
    let frame = Bytes::from(vec![0; 3 << 20]);
    let frames = [1, 4].map(|at| (routes.destination(&routes.partitions[at]), frame.clone()));
    for outcome in cluster.client.append_all(frames.into()).await {
        assert_eq!(outcome.unwrap().accepted, 3 << 20);
    }
    assert_eq!(cluster.batches()[1], [1, 1]);
    cluster.stop().await;
}

#[tokio::test]
async fn only_frames_for_other_zones_are_counted() {
    let mut cluster = Cluster::start().await;
    cluster.topology.update(|topology| {
        for (place, zone) in topology.nodes.values_mut().zip(["a", "a", "b"]) {
            place.zone = zone.to_owned();
        }
    });
    let local: Arc<dyn IngesterNode> = Arc::<MemoryNode>::clone(&cluster.nodes[&1]);
    let dialer = dialer(&cluster.context);
    let sent_bytes = dialer.cross_zone_bytes().clone();
    let (routes, topology) = (cluster.routes.clone(), cluster.topology.clone());
    cluster.client = ClusterClient::new(routes, topology, Some((1, local)), dialer);
    assert_eq!(cluster.append_all(&[0, 1, 2, 5]).await, [Ok(1), Ok(2), Ok(3), Ok(6)]);
    assert_eq!(sent_bytes.get(), 3 + 6);
    cluster.stop().await;
}

#[tokio::test]
async fn an_open_stream_does_not_delay_a_shutdown() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.append_all(&[1, 4]).await, [Ok(2), Ok(5)]);
    assert!(cluster.servers[1].drain(SOON).await);
    assert_eq!(cluster.append_all(&[1, 4]).await, [Ok(2), Ok(5)], "at other replicas");
    cluster.stop().await;
}
