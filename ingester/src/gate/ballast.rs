//! A file that holds room for the worst moment.
//!
//! Another program can fill the volume although this one has long stopped taking writes. Then the log cannot be
//! written, the process ends, and a start finds no room for what it writes before it can free any. So a node keeps a
//! file without content. It gives that up when next to nothing is left, and at each start. The file grows with
//! the node's data, because the checkpoints and compactions after a start do.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chassis::Tasks;
use model::storage::{Column, StateStore};
use rustix::fs::{FallocateFlags, fallocate};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{Disk, Gate};

/// Its maximum size.
const BYTES_MAX: u64 = 1 << 30;
/// It takes at most 1 % of the volume.
const DIVISOR: u64 = 100;
/// It grows in such steps. One is enough to flush the log's WAL, which a start needs.
const STEP_BYTES: u64 = 32 << 20;
/// It has room to rewrite this fraction of the chunks and blocks: about one window of a day.
const CHUNKS_DIVISOR: u64 = 12;
/// Between two measurements of the state store.
const SIZE_INTERVAL: Duration = Duration::from_secs(60);
/// What the log needs at once. Below it the file goes.
const LEAST_BYTES: u64 = 64 << 20;
/// Who has run for so long has something to lose. Before that the file would be in the way of whoever tries something.
const SETTLED: Duration = Duration::from_secs(15 * 60);
/// Between two looks at the disk.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Where the file is, if there is one.
#[derive(Debug)]
pub(crate) struct Ballast {
    path: PathBuf,
}

impl Ballast {
    /// That of the node which stores in `folder`.
    pub(crate) fn of(folder: &Path) -> Self {
        Self { path: folder.join("ballast") }
    }

    /// Gives its room back. Tells whether there was any.
    pub(crate) fn release(&self) -> bool {
        fs::remove_file(&self.path).is_ok()
    }

    /// Follows what `gate` says of the disk, until the node stops.
    pub(crate) fn keep(self, gate: Gate, state: Weak<dyn StateStore>, tasks: &Tasks) {
        let (ballast, ticker) = (Arc::new(self), tasks.ticker());
        let keeping = async move {
            tokio::time::sleep(SETTLED).await;
            let (mut bytes, mut measure_at) = (STEP_BYTES, Instant::now());
            while let Some(disk) = gate.last().disk {
                if Instant::now() >= measure_at
                    && let Some(state) = state.upgrade()
                {
                    bytes = needed_bytes(|column| state.size_bytes(column));
                    measure_at = Instant::now() + SIZE_INTERVAL;
                }
                let ballast = Arc::clone(&ballast);
                // A full volume may take its time.
                let followed =
                    tokio::task::spawn_blocking(move || ballast.follow(disk, bytes)).await;
                if let Ok(Err(error)) = followed {
                    info!(%error, "failed to reserve emergency disk space");
                    return;
                }
                ticker.next(POLL_INTERVAL).await;
            }
        };
        tasks.spawn_until_stopping("ballast", keeping);
    }

    /// Creates or extends it if the disk has plenty of room, and gives it up if there is next to none.
    fn follow(&self, disk: Disk, needed_bytes: u64) -> io::Result<()> {
        let bytes = needed_bytes.min(disk.total_bytes / DIVISOR);
        if disk.free_bytes < LEAST_BYTES {
            if self.release() {
                warn!(path = %self.path.display(), "the volume is full; released the emergency reserve");
            }
            return Ok(());
        }
        let is_plenty = disk.free_bytes / 2 >= disk.reserve_bytes() + bytes;
        let has_enough = fs::metadata(&self.path).is_ok_and(|file| file.len() >= bytes);
        if is_plenty && !has_enough { self.make(bytes) } else { Ok(()) }
    }

    fn make(&self, bytes: u64) -> io::Result<()> {
        let made = fallocate(File::create(&self.path)?, FallocateFlags::empty(), 0, bytes);
        if made.is_err() {
            self.release();
        }
        Ok(made?)
    }
}

/// The space that a start may need before it frees any: a checkpoint, a compaction of it, and one of recent chunks.
fn needed_bytes(size_bytes: impl Fn(Column) -> u64) -> u64 {
    let needed = Column::ALL.map(|column| match column {
        Column::Chunks => size_bytes(column) / CHUNKS_DIVISOR,
        _ => size_bytes(column) * 2,
    });
    needed.iter().sum::<u64>().clamp(STEP_BYTES, BYTES_MAX) / STEP_BYTES * STEP_BYTES
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn it_grows_with_the_stored_data() {
        let folder = tempfile::tempdir().unwrap();
        let ballast = Ballast::of(folder.path());
        let after = |(chunks_mib, pages_mib): (u64, u64)| {
            let bytes = needed_bytes(|column| match column {
                Column::Chunks => chunks_mib << 20,
                Column::Pages => pages_mib << 20,
                _ => 0,
            });
            ballast.follow(Disk { free_bytes: 1 << 40, total_bytes: 1 << 40 }, bytes).unwrap();
            fs::metadata(&ballast.path).unwrap().len() >> 20
        };
        assert_eq!([(0, 0), (120, 8), (600, 30), (120, 8)].map(after), [32, 32, 96, 96]);
        assert_eq!(needed_bytes(|_| 1 << 40), BYTES_MAX);
    }

    #[test]
    fn it_is_there_while_there_is_plenty_of_room_and_until_there_is_none() {
        let folder = tempfile::tempdir().unwrap();
        let ballast = Ballast::of(folder.path());
        // What the file takes, in MiB, after a look at so many free ones of 1,600.
        let after = |free_mib: u64| {
            let disk = Disk { free_bytes: free_mib << 20, total_bytes: 1_600 << 20 };
            ballast.follow(disk, STEP_BYTES).unwrap();
            fs::metadata(&ballast.path).map_or(0, |file| (file.blocks() * 512) >> 20)
        };
        assert_eq!([500, 600, 500, 64, 63, 500].map(after), [0, 16, 16, 16, 0, 0]);
    }
}
