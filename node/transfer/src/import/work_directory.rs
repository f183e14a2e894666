//! The temporary files of a run.
//!
//! Spill files have no name, so the system frees them however the process ends. Files to upload need names. They are in a
//! directory that the run keeps locked, and the next run deletes directories that are not locked.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use model::Day;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::error::ImportFailure;
use super::spill::SpillFile;

const PREFIX: &str = "varve-import-";
const LOCK: &str = "import.lock";

/// Days share a file if they are a multiple of this apart, which limits open files.
const SPILL_FILES_MAX: i64 = 128;

/// A run's own directory below `--work-dir`.
#[derive(Debug)]
pub(super) struct WorkDirectory {
    parent: PathBuf,
    own: TempDir,
    _lock: File,
    /// A file is freed with its last run.
    files: Mutex<BTreeMap<i64, Weak<SpillFile>>>,
}

impl WorkDirectory {
    pub(super) fn create(parent: &Path) -> Result<Self, ImportFailure> {
        let create = || -> io::Result<Self> {
            fs::create_dir_all(parent)?;
            delete_abandoned(parent)?;
            let own = TempDir::with_prefix_in(PREFIX, parent)?;
            // It gets its name only when it is locked.
            let lock = tempfile::NamedTempFile::new_in(&own)?;
            lock.as_file().lock()?;
            let lock = lock.persist(own.path().join(LOCK))?;
            Ok(Self { parent: parent.to_owned(), own, _lock: lock, files: Mutex::default() })
        };
        create().map_err(|error| failure(parent, error))
    }

    /// The file for the runs of `day`.
    pub(super) fn spill_file(&self, day: Day) -> io::Result<Arc<SpillFile>> {
        let mut files = self.files.lock();
        let slot = files.entry(day.0.rem_euclid(SPILL_FILES_MAX)).or_default();
        if let Some(file) = slot.upgrade() {
            return Ok(file);
        }
        let file = Arc::new(SpillFile::new(tempfile::tempfile_in(&self.own)?));
        *slot = Arc::downgrade(&file);
        Ok(file)
    }

    pub(super) fn subdirectory(&self) -> Result<TempDir, ImportFailure> {
        TempDir::new_in(&self.own).map_err(|error| self.failure(error))
    }

    pub(super) fn failure(&self, cause: impl Display) -> ImportFailure {
        failure(&self.parent, cause)
    }
}

fn failure(path: &Path, cause: impl Display) -> ImportFailure {
    ImportFailure::WorkDirectory { path: path.to_owned(), cause: cause.to_string() }
}

fn delete_abandoned(parent: &Path) -> io::Result<()> {
    for entry in fs::read_dir(parent)?.flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && let Ok(lock) = File::options().read(true).write(true).open(entry.path().join(LOCK))
            && lock.try_lock().is_ok()
        {
            // It may be another user's.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_of_ended_runs_are_deleted() {
        let parent = tempfile::tempdir().unwrap();
        let running = WorkDirectory::create(parent.path()).unwrap();
        let [killed, foreign] = ["killed", "foreign"].map(|name| {
            let path = parent.path().join(format!("{PREFIX}{name}"));
            fs::create_dir(&path).unwrap();
            path
        });
        fs::write(killed.join(LOCK), "").unwrap();
        WorkDirectory::create(parent.path()).unwrap();
        assert_eq!([running.own.path(), &killed, &foreign].map(Path::exists), [true, false, true]);
    }
}
