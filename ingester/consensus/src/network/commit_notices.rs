//! Requests without entries, by which a leader tells a follower what is committed.
//!
//! openraft sends one after each commit, and the follower answers it. Under load each says what the next entry will say a
//! moment later, and they were a seventh of the packets between nodes. So while entries come in quick succession, a notice waits
//! for the next request, and is left out if that comes. To Raft it is a message that was lost. A group that is written to now and
//! then waits for nothing.
//!
//! This is for the `Append` call. The [shared stream](super::shared_stream) holds the notices of all groups with one timer.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::types::TypeConfig;

/// How long a notice waits, and how close entries have to follow each other for that. A follower applies the last entry of a
/// burst so much later; the leader, who answers writes and reads, does not.
const HOLD: Duration = Duration::from_millis(25);

/// When entries were sent last, and whether that was soon after those before.
#[derive(Debug, Default)]
pub(super) struct Pace {
    last: Option<Instant>,
    pub(super) is_busy: bool,
}

/// `requests`, less the notices that the next request makes needless.
pub(super) fn without_needless<S>(
    requests: S,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    Box::pin(stream::unfold(
        (requests.fuse(), Pace::default()),
        async |(mut requests, mut pace)| {
            let mut request = requests.next().await?;
            let deadline = Instant::now() + HOLD;
            while pace.is_busy && request.entries.is_empty() {
                match timeout_at(deadline, requests.next()).await {
                    Ok(Some(next)) => request = next,
                    Ok(None) | Err(_) => pace.is_busy = false,
                }
            }
            if !request.entries.is_empty() {
                pace.note_entries(Instant::now(), HOLD);
            }
            Some((request, (requests, pace)))
        },
    ))
}

impl Pace {
    /// Entries are sent `now`. The group is busy if the last ones were sent at most `hold` before.
    pub(super) fn note_entries(&mut self, now: Instant, hold: Duration) {
        self.is_busy = self.last.replace(now).is_some_and(|last| now - last <= hold);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::term::ElectionTerm;
    use crate::types::{Entry, LeaderId, LogId, Payload, Vote};

    const LEADER: LeaderId = LeaderId { term: ElectionTerm(1), node_id: 1 };

    /// A request that comes so many milliseconds after the start, and whether it has an entry.
    type Request = (u64, bool);

    /// Which of `requests` are sent, by their place, and when.
    fn sent(requests: &[Request]) -> Vec<(usize, u64)> {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
            let start = Instant::now();
            let come = move |((at_ms, has_entry), index): (Request, u64)| async move {
                tokio::time::sleep_until(start + Duration::from_millis(at_ms)).await;
                let log_id = LogId { leader_id: LEADER, index };
                let entry = has_entry.then_some(Entry { log_id, payload: Payload::Blank });
                AppendEntriesRequest {
                    vote: Vote { leader_id: LEADER, committed: true },
                    prev_log_id: None,
                    entries: entry.into_iter().collect(),
                    leader_commit: Some(log_id),
                }
            };
            let numbered: Vec<_> = requests.iter().copied().zip(0..).collect();
            let open = stream::iter(numbered).then(come).chain(stream::pending());
            let sent = without_needless(Box::pin(open)).map(|request| {
                let place = usize::try_from(request.leader_commit.unwrap().index).unwrap();
                (place, u64::try_from(start.elapsed().as_millis()).unwrap())
            });
            sent.take_until(tokio::time::sleep(Duration::from_secs(60))).collect().await
        })
    }

    #[test]
    fn under_load_only_the_last_notice_is_sent() {
        let requests = [(0, true), (2, true), (3, false), (4, true), (5, false), (6, false)];
        assert_eq!(sent(&requests), [(0, 0), (1, 2), (3, 4), (5, 30)]);
    }

    #[test]
    fn a_quiet_group_waits_for_nothing() {
        let requests = [(0, false), (1, true), (3, false), (100, true), (103, false)];
        assert_eq!(sent(&requests), [(0, 0), (1, 1), (2, 3), (3, 100), (4, 103)]);
    }

    proptest! {
        #[test]
        fn entries_never_wait_and_no_commit_is_told_much_later(
            gaps in prop::collection::vec((0..40_u64, any::<bool>()), 0..30),
        ) {
            let requests: Vec<Request> = gaps.iter().scan(0, |at_ms, (gap_ms, has_entry)| {
                *at_ms += gap_ms;
                Some((*at_ms, *has_entry))
            }).collect();
            let sent = sent(&requests);
            prop_assert!(sent.is_sorted());
            for (place, (at_ms, has_entry)) in requests.into_iter().enumerate() {
                let (told_by, told_ms) = *sent.iter().find(|(sent, _)| *sent >= place).unwrap();
                if has_entry {
                    prop_assert_eq!((told_by, told_ms), (place, at_ms));
                }
                prop_assert!(Duration::from_millis(told_ms - at_ms) <= HOLD);
            }
        }
    }
}
