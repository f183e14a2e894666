//! Frames that wait for the end of their round.

use futures::FutureExt;
use futures::future::{BoxFuture, try_join_all};

use super::*;

const PACED: Destination = Destination { round_ms: Some(1_000), ..TO };

impl Bench {
    /// Appends the first frame after a quiet interval, and then queues `frames`, which are held. Returns their outcomes.
    pub(super) async fn hold(
        &self,
        frames: Vec<Bytes>,
    ) -> Vec<BoxFuture<'_, Result<AppendAck, Failure>>> {
        self.append_all(vec![(PACED, frame(0, NOW_MS, 1.0))]).await.pop().unwrap().unwrap();
        let logged_bytes = self.appender.group.logged_bytes();
        tokio::time::pause();
        let mut held = Vec::new();
        for frame in frames {
            let appended = self.append_all(vec![(PACED, frame)]);
            let mut outcome = appended.map(|mut outcomes| outcomes.pop().unwrap()).boxed();
            for _ in 0..100 {
                assert!((&mut outcome).now_or_never().is_none());
                tokio::task::yield_now().await;
            }
            held.push(outcome);
        }
        tokio::time::resume();
        assert_eq!(self.appender.group.logged_bytes(), logged_bytes);
        held
    }
}

#[tokio::test]
async fn the_frames_of_a_round_share_an_entry() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let held = bench.hold((1..6).map(|series| frame(series, NOW_MS, 1.0)).collect()).await;
    let before = bench.appender.group.applied_index().unwrap();
    try_join_all(held).await.unwrap();
    assert_eq!(bench.appender.group.applied_index().unwrap() - before, 1);
}

#[tokio::test]
async fn an_urgent_frame_takes_the_held_ones_of_its_partition_along() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    let held = bench.hold(vec![frame(1, NOW_MS, 1.0)]).await;
    assert_eq!(bench.append(frame(2, NOW_MS, 1.0)).await.unwrap().new_refs, [SeriesRef(2)]);
    let acks = try_join_all(held).now_or_never().unwrap().unwrap();
    assert_eq!(acks[0].new_refs, [SeriesRef(1)]);
}

#[tokio::test]
async fn held_frames_of_a_leader_that_stops_are_not_acknowledged() {
    let stops: [fn(&Bench); 2] = [|bench| bench.appender.stop(), |bench| bench.tasks.stop()];
    for stop in stops {
        let bench = Bench::start(Duration::ZERO, LONG).await;
        let held = bench.hold(vec![frame(1, NOW_MS, 1.0)]).await;
        stop(&bench);
        let failure = try_join_all(held).await.unwrap_err();
        assert!(failure.is_retryable() && failure.message.contains("is stopping"), "{failure:?}");
    }
}
