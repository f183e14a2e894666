//! Misplaced series of a partition that has still to apply what its log says.

use head::command::encode_split;
use head::split::Split;
use head::testing::BASE_MS;
use model::Region;

use super::closing::{samples, until};
use super::*;
use crate::data_path::misplaced::is_whole;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_knows_that_its_partition_was_split_before_it_moves_anything() {
    let context = Context::new(Arc::new(ManualClock::new(BASE_MS)));
    let state = HeldState::new(Arc::new(MemoryState::default()));
    let ingester = ingester(&state, &context).await;
    let local = ingester.host().partitions.all().remove(0);
    // A full chunk, and some more.
    local.group.execute(samples((0..150).map(|i| 2 * i)).into()).await.unwrap();
    assert!(is_whole(&local).await.unwrap());
    state.hold(true);
    // Whether it is there already is looked up in the store.
    let late = local.group.propose(samples([7]).into()).await.unwrap();
    until("being applied", async || state.waiting() == 1).await;
    let split = Split { to: PartitionId(9), replicas: vec![], region: Region::default() };
    let was_split = local.group.propose(encode_split(&split).into()).await.unwrap();
    let (is_whole, ()) = tokio::join!(is_whole(&local), async { state.hold(false) });
    assert!(!is_whole.unwrap());
    drop((late, was_split));
    ingester.drain().await.unwrap();
}
