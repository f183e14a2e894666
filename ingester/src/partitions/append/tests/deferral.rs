//! New series while a split is about to make room.

use super::*;

const DEFERRED: &str = "err-varve-series-deferred";

impl Bench {
    /// Sets the memory in use, and whether a split would make room.
    pub(super) fn set_pressure(&self, used_bytes: u64, is_splitting: bool) {
        self.usage.0.store(used_bytes, Ordering::Relaxed);
        self.gate.measure();
        self.gate.note_splits(is_splitting.then_some(TO.partition).into_iter().collect(), 0);
    }
}

#[tokio::test]
async fn new_series_are_retried_and_the_rest_of_their_frame_is_stored() {
    let bench = Bench::start(Duration::ZERO, LONG).await;
    bench.append(frame_of(&[("a", None, NOW_MS, 1.0)])).await.unwrap();
    let sent = frame_of(&[("a", None, NOW_MS + 1, 1.0), ("new", None, NOW_MS + 1, 1.0)]);
    // New series would still fit, but a copy would not.
    bench.set_pressure(16 << 20, true);
    // Only a partition that has grown defers them.
    bench.append(frame_of(&[("b", None, NOW_MS, 1.0)])).await.unwrap();
    let failure = bench.append(sent.clone()).await.unwrap_err();
    assert_eq!((failure.id, failure.kind), (DEFERRED, FailureKind::Unavailable));
    bench.set_pressure(0, false);
    let ack = bench.append(sent).await.unwrap();
    assert_eq!((ack.accepted, ack.duplicates), (1, 1));
}

#[tokio::test]
async fn other_writes_are_not_deferred() {
    let (short, limit) = (MEMORY_LIMIT - 1, &[(RejectReason::SeriesLimit, 1)][..]);
    let rule = Destination { uses_reserve: true, ..TO };
    for (case, series_max, (used_bytes, is_splitting), (to, name), rejected) in [
        ("enough memory", 0, (0, true), (TO, "new"), &[][..]),
        ("a known series", 0, (short, true), (TO, "a"), &[][..]),
        ("a rule's result", 0, (short, true), (rule, "new"), &[][..]),
        ("no split, but room", 0, (16 << 20, false), (TO, "new"), &[][..]),
        ("no split and no room", 0, (short, false), (TO, "new"), limit),
        ("the tenant's limit", 1, (short, true), (TO, "new"), limit),
    ] {
        let bench = Bench::start_with(Duration::ZERO, LONG, series_max).await;
        bench.append(frame_of(&[("a", None, NOW_MS, 1.0)])).await.unwrap();
        bench.set_pressure(used_bytes, is_splitting);
        let frames = vec![(to, frame_of(&[(name, None, NOW_MS + 1, 1.0)]))];
        let ack = bench.append_all(frames).await.pop().unwrap().unwrap();
        assert_eq!(ack.rejected, rejected, "{case}");
    }
}
