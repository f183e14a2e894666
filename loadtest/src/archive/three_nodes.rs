//! A cluster with its archive in a bucket, of which one node after the other is killed, and the store, too. Meanwhile
//! a partition is split.

use std::fmt;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Context, ensure};
use serde_json::Value as Json;
use testkit::clock::pause;
use testkit::ports::free_socket_address;
use testkit::query::QueryClient;

use super::object_store::{ObjectStore, StoreProduct};
use super::{ArchiveArgs, LoadResult, calm, read_back};
use crate::blast::{join, run_all};
use crate::identity::mix;
use crate::nodes::{Nodes, trust};

const NODES: usize = 3;

/// What happens.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Half of the first partition's series get one of their own.
    Split,
    /// A node is killed, and with it a compactor and the leaders of some partitions.
    Node(usize),
    /// The store is killed.
    Store,
}

/// Who suffers.
struct Stage {
    nodes: Nodes,
    store: ObjectStore,
}

impl Fault {
    fn draw(seed: u64, nth: u64) -> Self {
        let random = mix(mix(seed) ^ nth);
        match nth {
            0 => Self::Split,
            1 => Self::Store,
            _ if nth > 2 && random.is_multiple_of(3) => Self::Store,
            _ => Self::Node(usize::try_from(random >> 8).unwrap_or_default() % NODES),
        }
    }

    fn happen(self, Stage { nodes, store }: &mut Stage, seed: u64) -> anyhow::Result<()> {
        match self {
            Self::Split => {
                let client = QueryClient::new(&nodes.urls()[0]);
                client.order::<Json>("/api/v1/cluster/split?partition=0").map(drop)
            }
            Self::Node(node) => {
                nodes.kill(&[node])?;
                nodes.start_those_that_are_down()?;
                nodes.await_whole()
            }
            Self::Store => {
                store.kill()?;
                pause(calm(seed, u64::MAX));
                store.start()
            }
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Split => f.write_str("partition 0 is split"),
            Self::Node(node) => write!(f, "node {node} is killed"),
            Self::Store => f.write_str("the store is killed"),
        }
    }
}

/// Runs it.
pub(super) fn run(
    args: &ArchiveArgs,
    seed: u64,
    folder: &Path,
    out: &mut impl Write,
) -> anyhow::Result<Vec<LoadResult>> {
    let mut store = ObjectStore::new(StoreProduct::SeaweedFs, &args.weed, &folder.join("store"))?;
    store.start()?;
    let trust = trust(&args.varve, folder, false)?;
    let flags = store.flags();
    let flags = ["--ingester.partitions=4", &trust, &flags[0], &flags[1]];
    let addresses =
        (0..NODES).map(|_| free_socket_address()).collect::<anyhow::Result<Vec<_>>>()?;
    let mut nodes = Nodes::start(&args.varve, folder, &addresses, &addresses, &flags, None)?;
    nodes.await_whole().context("form a cluster")?;
    let urls = nodes.urls();
    let loads = args.loads(&urls[0], folder);
    let (stop, mut stage) = (AtomicBool::new(false), Stage { nodes, store });
    let sent = thread::scope(|scope| {
        let senders = scope.spawn(|| run_all(&loads, &stop));
        let mut faults = 0;
        while !senders.is_finished() {
            pause(calm(seed, faults));
            let fault = Fault::draw(seed, faults);
            writeln!(out, "{fault}")?;
            let happened = fault.happen(&mut stage, seed).with_context(|| fault.to_string());
            // Nobody waits for a cluster that does not recover.
            happened.inspect_err(|_| stop.store(true, Ordering::Relaxed))?;
            faults += 1;
        }
        let sent = join(senders)?;
        ensure!(faults > 2, "the load was sent before three faults were injected");
        anyhow::Ok(sent)
    })?;
    stage.nodes.await_whole().context("recover from the last fault")?;
    // Another node than the one that has taken them.
    read_back(&urls[1], &loads, sent)
}
