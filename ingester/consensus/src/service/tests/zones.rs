//! Compression between zones, and with nodes that lack it.

use std::sync::atomic::Ordering;

use super::*;

const COMMAND_BYTES: usize = 60_000;

/// Replicates a repetitive command on three nodes, and returns the bytes that have crossed zones. The last `older` nodes
/// do not offer compression.
async fn replicate(has_zones: bool, older: u64) -> usize {
    let mut nodes = Vec::new();
    for id in 1..=3_u64 {
        let node = Node::start(id).await;
        node.surroundings.has_zones.store(has_zones, Ordering::SeqCst);
        if id + older > 3 {
            let routes = mount(axum::Router::new(), node.raft.service());
            node.server.install(routes.layer(axum::middleware::map_response(hide_offer)));
        }
        nodes.push(node);
    }
    let trio = Trio::of(nodes).await;
    let command: &'static str = "up".repeat(COMMAND_BYTES / 2).leak();
    trio.propose(command).await;
    trio.all_have(&format!("a{command}")).await;
    let bytes: u64 = trio.nodes.iter().map(|node| node.raft.transport().cross_zone_bytes()).sum();
    trio.stop().await;
    usize::try_from(bytes).unwrap()
}

async fn hide_offer(mut response: axum::response::Response) -> axum::response::Response {
    response.headers_mut().remove(compression::ACCEPT_ENCODING);
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn three_zones_replicate_with_fewer_bytes() {
    let bytes = replicate(true, 0).await;
    assert!((1..COMMAND_BYTES / 2).contains(&bytes), "{bytes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_does_not_offer_compression_gets_plain_messages() {
    let bytes = replicate(true, 2).await;
    assert!(bytes > COMMAND_BYTES, "{bytes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_crosses_zones_in_a_cluster_without_them() {
    assert_eq!(replicate(false, 0).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_message_ends_the_stream() {
    let follower = Node::start(2).await;
    let dialer = Dialer::new(follower.context.tasks.clone(), None);
    let mut client = RaftClient::new(dialer.channel(&follower.address()).unwrap());
    let damaged = AppendBatch { compressed: Bytes::from_static(b"\x05"), ..AppendBatch::default() };
    let mut answers = client.replicate(stream::iter([damaged])).await.unwrap().into_inner();
    let status = answers.message().await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("cannot be decompressed"), "{status}");
    assert_eq!(follower.surroundings.refused("malformed"), 1);
    drop((answers, client));
    follower.stop().await;
}
