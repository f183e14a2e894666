//! Receives the answers of all nodes to one fragment.
//!
//! A short answer is read in the query's own task. Once it has proved large, DataFusion runs each node as it does a partition
//! of a `BufferExec`: in a task of its own, which receives and decodes ahead, is charged to the memory pool, and is aborted
//! when the query is dropped. The plan node itself is not used, because a record batch has no room for a roster.

use std::sync::Arc;
use std::task::{Poll, ready};

use cluster::FragmentMessage;
use cluster::client::{FanIn, FragmentStream};
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool};
use datafusion::physical_plan::buffer::{MemoryBufferedStream, SizedMessage};
use futures::stream::{self, SelectAll, StreamExt, select_all};

use crate::query::failure::from_datafusion;
use crate::query::pool::pool_exhausted;

/// Up to this size, decoding an answer is cheaper than starting a task for each node.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// How far all nodes of a fragment together are read ahead. Each can exceed its share by two messages.
const BUFFER_BYTES: usize = 4 << 20;

/// Reads large answers in parallel, with memory from this pool.
#[derive(Debug, Clone)]
pub(crate) struct NodeFanIn(pub(crate) Arc<dyn MemoryPool>);

/// A message, and its size, which takes a pass over a roster to compute.
struct Buffered(FragmentMessage, usize);

impl FanIn for NodeFanIn {
    fn merge(&self, nodes: Vec<FragmentStream>) -> FragmentStream {
        let (fan_in, mut nodes) = (self.clone(), select_all(nodes));
        let mut inline_bytes = 0;
        let messages = stream::poll_fn(move |context| {
            let message = ready!(nodes.poll_next_unpin(context));
            if inline_bytes <= INLINE_BYTES_MAX
                && let Some(Ok(message)) = &message
            {
                inline_bytes += bytes_of(message);
                if inline_bytes > INLINE_BYTES_MAX {
                    nodes = fan_in.spawn(std::mem::take(&mut nodes));
                }
            }
            Poll::Ready(message)
        });
        messages.boxed()
    }
}

impl NodeFanIn {
    /// Moves the rest of each answer to a task.
    fn spawn(&self, nodes: SelectAll<FragmentStream>) -> SelectAll<FragmentStream> {
        let capacity = BUFFER_BYTES.div_ceil(nodes.len().max(1));
        let spawn = |node: FragmentStream| {
            let input = node.map(|message| {
                let message = message.map_err(|it| DataFusionError::External(Box::new(it)))?;
                let bytes = bytes_of(&message);
                Ok(Buffered(message, bytes))
            });
            let memory = MemoryConsumer::new("node").register(&self.0);
            let output = MemoryBufferedStream::new(input, capacity, memory);
            let output = output.map(|buffered| match buffered {
                Ok(Buffered(message, _)) => Ok(message),
                Err(DataFusionError::ResourcesExhausted(_)) => Err(pool_exhausted()),
                Err(error) => Err(from_datafusion(&error)),
            });
            output.boxed()
        };
        nodes.into_iter().map(spawn).collect()
    }
}

impl SizedMessage for Buffered {
    fn size(&self) -> usize {
        self.1
    }
}

fn bytes_of(message: &FragmentMessage) -> usize {
    match message {
        FragmentMessage::Roster { roster, .. } => roster.bytes(),
        FragmentMessage::Tile { tile, .. } => tile.get_array_memory_size(),
        FragmentMessage::End { .. } => size_of::<FragmentMessage>(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use arrow_array::{ArrayRef, RecordBatch, UInt8Array};
    use datafusion::execution::memory_pool::GreedyMemoryPool;
    use futures::TryStreamExt;
    use model::PartitionId;
    use parking_lot::Mutex;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::query::failure::cut_off;

    fn fan_in(pool_bytes: usize) -> NodeFanIn {
        NodeFanIn(Arc::new(GreedyMemoryPool::new(pool_bytes)))
    }

    /// The answer of a node with one partition: tiles of about `bytes`, each a row longer than the last.
    fn node(partition: u32, tiles: usize, bytes: usize) -> FragmentStream {
        let tile = move |rows| {
            let column: ArrayRef = Arc::new(UInt8Array::from(vec![0; rows]));
            let tile = RecordBatch::try_from_iter([("values", column)]).unwrap();
            Ok(FragmentMessage::Tile { source: PartitionId(partition).into(), tile })
        };
        stream::iter(bytes..bytes + tiles).map(tile).boxed()
    }

    #[tokio::test]
    async fn only_large_answers_get_a_task_per_node_and_each_stays_in_order() {
        for (bytes, expected_tasks) in [(100, 0), (INLINE_BYTES_MAX / 4, 3)] {
            let tasks = Arc::new(Mutex::new(HashSet::new()));
            let nodes = (0..3).map(|partition| {
                let tasks = Arc::clone(&tasks);
                let messages = node(partition, 20, bytes);
                messages.inspect(move |_| tasks.lock().extend(tokio::task::try_id())).boxed()
            });
            let mut messages = fan_in(2 * BUFFER_BYTES).merge(nodes.collect());
            let mut rows = vec![vec![]; 3];
            while let Some(FragmentMessage::Tile { source, tile }) =
                messages.try_next().await.unwrap()
            {
                rows[source.partition().unwrap().0 as usize].push(tile.num_rows());
            }
            assert_eq!(rows, vec![(bytes..bytes + 20).collect::<Vec<_>>(); 3]);
            assert_eq!(tasks.lock().len(), expected_tasks);
        }
    }

    #[tokio::test]
    async fn a_failed_node_or_a_full_pool_fails_the_answer() {
        for (pool_bytes, expected) in [(usize::MAX, cut_off()), (100, pool_exhausted())] {
            let failing = node(0, 3, INLINE_BYTES_MAX).chain(stream::iter([Err(cut_off())]));
            let messages = fan_in(pool_bytes).merge(vec![failing.boxed(), node(1, 3, 1)]);
            assert_eq!(messages.try_collect::<Vec<_>>().await.unwrap_err(), expected);
        }
    }

    #[tokio::test]
    async fn dropping_the_answer_cancels_the_calls_and_frees_their_memory() {
        let (fan_in, canceled) = (fan_in(usize::MAX), CancellationToken::new());
        let guard = canceled.clone().drop_guard();
        let endless = node(0, 1 << 30, INLINE_BYTES_MAX).inspect(move |_| {
            let _until_dropped = &guard;
        });
        let mut messages = fan_in.merge(vec![endless.boxed(), stream::pending().boxed()]);
        assert_eq!(messages.by_ref().take(2).count().await, 2);
        assert!((1..2 * BUFFER_BYTES).contains(&fan_in.0.reserved()));
        drop(messages);
        canceled.cancelled().await;
        assert_eq!(fan_in.0.reserved(), 0);
    }
}
