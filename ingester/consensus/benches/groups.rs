//! One-voter groups by themselves: the log writer, openraft, and a machine that does nothing.
//!
//! Prints CPU and wall time per entry for 4 and 16 groups, at a load that is paced and at one that
//! is not, the cost of standing idle, of asking whether a read may be answered, and of a replay.
//! The decision that they bear on: `docs/internals/decisions/replication.md`.

#![expect(clippy::print_stdout, reason = "a bench prints")]

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use chassis::grpc::Dialer;
use consensus::{
    Checkpointed, Environment, Group, GroupId, Machine, NodeIdentity, OpenError, RaftNode, Storage,
};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use model::machine::PendingCheckpoint;
use model::storage::{StateBatch, StorageError};
use tokio::time::Instant;
use uuid::Uuid;

/// An entry under full load: 2,000 samples of a node that takes a million a second.
const ENTRY_BYTES: usize = 32 << 10;
const RUN: Duration = Duration::from_secs(5);
const READS: u32 = 10_000_000;

/// Entries of one group that are on their way at once, as in the appender.
const IN_FLIGHT: usize = 2;

/// One-voter groups of a node, running over the real storage.
struct Groups {
    groups: Vec<Arc<Group<Nothing>>>,
    raft: RaftNode,
    context: Context,
}

/// A node without others.
#[derive(Debug)]
struct Alone;

impl Environment for Alone {
    fn address(&self, _node: u64) -> Option<String> {
        None
    }
}

/// What came of a load.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    /// Entries that were committed and applied.
    entries: u64,
    /// The time that they took to that, added up.
    waited: Duration,
}

/// A machine that does nothing.
#[derive(Debug)]
struct Nothing;

impl Machine for Nothing {
    type Reply = u64;

    fn apply(&self, index: u64, _command: &[u8]) -> u64 {
        index
    }

    fn checkpoint(&self, _batch: &mut StateBatch) -> PendingCheckpoint {
        Checkpointed(0).into()
    }

    fn checkpoint_done(&self, _checkpointed: Checkpointed) {}

    fn reload(&self, _state_id: u64) -> Result<(), StorageError> {
        Ok(())
    }
}

impl Groups {
    /// Opens `count` groups under `folder`, and waits until each leads and has replayed its log.
    async fn open(folder: &Path, count: u32) -> Self {
        let context = Context::system();
        let storage = Storage::open(folder, &context, |_, _| Ok(true)).await;
        let storage = storage.expect("the folder is the bench's own");
        let identity = NodeIdentity { cluster: Uuid::from_bytes([7; 16]), node: 1 };
        let dialer = Dialer::new(context.tasks.clone(), None);
        let raft = RaftNode::new(identity, storage, Arc::new(Alone), dialer);
        let starts = (0..count).map(|partition| {
            let id = GroupId { partition, replica: u64::from(partition) + 1 };
            raft.open(id, true, |_, _| Ok::<_, OpenError>(Nothing))
        });
        let groups = futures::future::try_join_all(starts).await.expect("nothing is damaged");
        Self { groups, raft, context }
    }

    /// Stops everything.
    async fn close(self) {
        for group in &self.groups {
            group.stop().await;
        }
        self.raft.storage().close();
        drop((self.groups, self.raft));
        self.context.tasks.drain(Duration::from_secs(10)).await.expect("stopped groups end");
    }

    /// Has every group propose `payload` every `pace`, or as fast as it commits if that is slower.
    async fn load(&self, payload: &Bytes, pace: Duration, run: Duration) -> Load {
        let end = Instant::now() + run;
        let drives = self.groups.iter().map(|group| drive(group, payload, pace, end));
        let loads = futures::future::join_all(drives).await;
        loads.into_iter().fold(Load::default(), |sum, load| Load {
            entries: sum.entries + load.entries,
            waited: sum.waited + load.waited,
        })
    }

    /// Whether all of them may answer a strong read.
    fn may_read(&self) -> bool {
        self.groups.iter().all(|group| group.may_read())
    }

    /// Entries that all of them have applied.
    fn applied(&self) -> u64 {
        self.groups.iter().filter_map(|group| group.applied_index()).sum()
    }
}

async fn drive(group: &Group<Nothing>, payload: &Bytes, pace: Duration, end: Instant) -> Load {
    let mut load = Load::default();
    let mut next = Instant::now();
    let mut in_flight = FuturesUnordered::new();
    while Instant::now() < end {
        if in_flight.len() == IN_FLIGHT
            && let Some(took) = in_flight.next().await
        {
            load.waited += took;
        }
        tokio::time::sleep_until(next).await;
        next += pace;
        let started = Instant::now();
        let proposal = group.propose(payload.clone()).await.expect("the group runs");
        in_flight.push(async move {
            proposal.reply().await.expect("the group runs");
            started.elapsed()
        });
        load.entries += 1;
    }
    while let Some(took) = in_flight.next().await {
        load.waited += took;
    }
    load
}

/// CPU time of this process so far, by the kernel's own count.
fn cpu() -> Duration {
    let mut total = 0;
    for task in std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let text = std::fs::read_to_string(task.path().join("schedstat")).unwrap_or_default();
        total += text.split(' ').next().and_then(|ns| ns.parse::<u64>().ok()).unwrap_or(0);
    }
    Duration::from_nanos(total)
}

fn micros_each(total: Duration, count: u64) -> f64 {
    total.as_secs_f64() * 1e6 / count.max(1) as f64
}

async fn measure(count: u32) {
    let folder = tempfile::tempdir().expect("a folder");
    let groups = Groups::open(folder.path(), count).await;
    let before = cpu();
    tokio::time::sleep(RUN).await;
    let idle = (cpu() - before).as_secs_f64() / RUN.as_secs_f64() * 100.0;
    println!("{count} groups, idle: {idle:.2} % of a core");
    let payload = Bytes::from(vec![7; ENTRY_BYTES]);
    for (name, pace) in [
        ("500 entries/s", Duration::from_micros(2_000) * count),
        ("as fast as it goes", Duration::ZERO),
    ] {
        let before = cpu();
        let load = groups.load(&payload, pace, RUN).await;
        println!(
            "{count} groups, {name}: {:.0} entries/s, {:.1} µs of CPU each, {:.2} ms to commit",
            load.entries as f64 / RUN.as_secs_f64(),
            micros_each(cpu() - before, load.entries),
            micros_each(load.waited, load.entries) / 1e3,
        );
    }
    let started = Instant::now();
    for _ in 0..READS {
        black_box(black_box(&groups).may_read());
    }
    let read_ns = started.elapsed().as_secs_f64() * 1e9 / f64::from(READS);
    println!("{count} groups, may all be read: {read_ns:.1} ns");
    let entries = groups.applied();
    groups.close().await;
    let (started, before) = (Instant::now(), cpu());
    let groups = Groups::open(folder.path(), count).await;
    println!(
        "{count} groups, replay of {entries} entries: {:.2} s, {:.1} µs of CPU each",
        started.elapsed().as_secs_f64(),
        micros_each(cpu() - before, entries),
    );
    groups.close().await;
}

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    for count in [4, 16] {
        runtime.block_on(measure(count));
    }
}
