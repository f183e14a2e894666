//! A snapshot may have formats that its receiver must not store yet.

use std::sync::atomic::Ordering::SeqCst;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_waits_until_the_receiver_has_its_level() {
    let (leader, newcomer) = (Node::start(1).await, Node::start(2).await);
    leader.meet(&newcomer);
    leader.surroundings.snapshot_level.store(11, SeqCst);
    leader.group.execute(Bytes::from_static(b"a")).await.unwrap();
    leader.group.checkpoint().await.unwrap();
    leader.group.add_learner(2, 2).await.unwrap();
    until("a second attempt", || newcomer.surroundings.level_reads.load(SeqCst) > 1).await;
    assert_eq!((newcomer.state_id(), newcomer.surroundings.refused("malformed")), (1, 0));
    newcomer.surroundings.snapshot_level.store(11, SeqCst);
    newcomer.has("a").await;
    leader.stop().await;
    newcomer.stop().await;
}
