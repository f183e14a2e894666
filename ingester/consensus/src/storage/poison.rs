//! Log entries that no replica can apply: how many came, and copies of the first for a person to look at.
//!
//! A leader checks what it proposes, so each is a bug, and the same one on every replica. Whatever they do about it,
//! they have to do alike: an entry that cannot be read changes nothing anywhere, and one on which a replica panics
//! stops them all. The log is cut behind the next checkpoint, so what is to be looked at has to be kept elsewhere.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use model::machine::GroupId;
use model::storage::PoisonedEntry;
use tracing::{error, warn};

/// Copies that are kept: whatever comes later has mostly the same cause.
const COPIES_MAX: usize = 16;
/// Bytes of a copy. An entry of more holds one very large request.
const COPY_BYTES_MAX: usize = 4 << 20;

/// What is known of them.
#[derive(Debug, Default)]
pub(crate) struct Poison {
    /// Where copies go, if anywhere.
    folder: Option<PathBuf>,
    count: AtomicU64,
}

impl Poison {
    /// Puts copies into `folder`, which is made when there is one.
    pub(crate) const fn kept_in(folder: PathBuf) -> Self {
        Self { folder: Some(folder), count: AtomicU64::new(0) }
    }

    /// Notes that the command of an entry cannot be applied, and why.
    pub(crate) fn add(&self, entry: &PoisonedEntry<'_>) {
        let PoisonedEntry { partition, index, command, reason } = *entry;
        self.count.fetch_add(1, Ordering::Relaxed);
        let log = match partition {
            GroupId::META_PARTITION => "meta".to_owned(),
            partition => format!("partition-{partition}"),
        };
        error!(%log, index, reason, "failed to apply a log entry");
        let Some(folder) = &self.folder else { return };
        if let Err(error) = keep(folder, &format!("{log}-entry-{index}"), command) {
            warn!(folder = %folder.display(), %error, "failed to save a copy of the log entry");
        }
    }

    /// How many there were since the process started.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}

/// Writes a copy, unless there are enough.
fn keep(folder: &Path, name: &str, command: &[u8]) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    if std::fs::read_dir(folder)?.count() >= COPIES_MAX {
        return Ok(());
    }
    std::fs::write(folder.join(name), command.get(..COPY_BYTES_MAX).unwrap_or(command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_are_kept_and_all_are_counted() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("poison");
        let poison = Poison::kept_in(folder.clone());
        let (command, reason) = (&b"as it was"[..], "a test");
        for index in 1..=20 {
            poison.add(&PoisonedEntry { partition: 3, index, command, reason });
        }
        let partition = GroupId::META_PARTITION;
        poison.add(&PoisonedEntry { partition, index: 7, command: b"", reason });
        assert_eq!(poison.count(), 21);
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), COPIES_MAX);
        assert_eq!(std::fs::read(folder.join("partition-3-entry-1")).unwrap(), b"as it was");
    }
}
