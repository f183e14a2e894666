//! Partitions that answer a fragment although its sender does not wait for them.
//!
//! Near the end of a split, the new partition has no region yet, and every read asks it. So it can answer a fragment whose
//! partitions are the same before and after the split. It has none of that fragment's series.

use std::collections::BTreeSet;
use std::future::ready;

use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId};
use futures::stream::TryStreamExt;

/// Leaves out the answers without series whose rosters are still to come. Call it when all expected rosters have arrived.
pub(super) fn without_empty_answers(messages: FragmentStream) -> FragmentStream {
    let mut empty = BTreeSet::<SourceId>::new();
    Box::pin(messages.try_filter(move |message| {
        ready(match message {
            FragmentMessage::Roster { source, roster, .. }
                if roster.is_empty() && source.partition().is_some() =>
            {
                empty.insert(*source);
                false
            }
            FragmentMessage::End { source, .. } => !empty.contains(source),
            _ => true,
        })
    }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::stream::{self, StreamExt};
    use model::{Labels, PartitionId, TimeRange};
    use promql::roster::Roster;

    use super::*;

    fn roster(partition: u32, series: usize) -> FragmentMessage {
        let series = vec![Labels::from_pairs([("__name__", "up")]); series];
        FragmentMessage::Roster {
            source: PartitionId(partition).into(),
            roster: Roster { series, ..Roster::default() }.into(),
            complete: TimeRange::ALL,
            resume_point: None,
            catalog: None,
        }
    }

    fn end(partition: u32) -> FragmentMessage {
        FragmentMessage::End {
            source: PartitionId(partition).into(),
            samples_read: 0,
            counts: None,
            took: Duration::ZERO,
            annotations: Vec::new(),
            store_reads: None,
        }
    }

    #[tokio::test]
    async fn only_a_late_answer_without_series_is_left_out() {
        let sent = [roster(2, 0), roster(3, 1), end(2), end(0), end(3)];
        let received = without_empty_answers(stream::iter(sent.map(Ok)).boxed());
        let received: Vec<FragmentMessage> = received.try_collect().await.unwrap();
        assert_eq!(format!("{received:?}"), format!("{:?}", [roster(3, 1), end(0), end(3)]));
    }
}
