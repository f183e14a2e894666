//! A node with its archive in a folder, which is killed again and again.

use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::ensure;
use testkit::clock::pause;

use super::{ArchiveArgs, LoadResult, calm, read_back};
use crate::blast::{join, run_all};
use crate::server::{Product, ServerProcess};

/// Runs it.
pub(super) fn run(
    args: &ArchiveArgs,
    seed: u64,
    folder: &Path,
    out: &mut impl Write,
) -> anyhow::Result<Vec<LoadResult>> {
    let archive =
        format!("--archive.url={}", std::path::absolute(folder.join("archive"))?.display());
    let server = ServerProcess::new(Product::Varve, args.varve.clone(), folder.join("varve"))?;
    let mut server = server.with_arguments(&[&archive]);
    server.start()?;
    let loads = args.loads(&server.url, folder);
    let stop = AtomicBool::new(false);
    let sent = thread::scope(|scope| {
        let senders = scope.spawn(|| run_all(&loads, &stop));
        let mut kills = 0;
        while !senders.is_finished() {
            pause(calm(seed, kills));
            server.kill()?;
            // Nobody waits for one that does not come back.
            let ready = server.start().inspect_err(|_| stop.store(true, Ordering::Relaxed))?;
            kills += 1;
            writeln!(out, "kill {kills}, ready again in {ready:?}")?;
        }
        let sent = join(senders)?;
        ensure!(kills > 2, "the load was sent before the node was killed three times");
        anyhow::Ok(sent)
    })?;
    read_back(&server.url, &loads, sent)
}
