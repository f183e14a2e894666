//! A file that is read again when it changes, or one that it names does.
//!
//! Editors and scripts write files in pieces, and a certificate before its key. So a change counts once there is none
//! between two looks. What cannot be read changes nothing: the value from before stays.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::server::web_config::WebFileError;

/// How often a file is read while it and those that it names change.
const READS_MAX: usize = 4;

/// A file, and what it said when it could last be read.
#[derive(Debug)]
pub(super) struct WatchedFile<T> {
    path: PathBuf,
    version: Version<T>,
    /// How the files were at the last look, if they have changed.
    changing: Option<Vec<Stamp>>,
    /// What is wrong with the newest version.
    error: Option<WebFileError>,
}

/// What a file says, and which others it names.
#[derive(Debug)]
pub(super) struct Reading<T> {
    pub(super) value: T,
    pub(super) named: Vec<PathBuf>,
}

/// A file as it was read.
#[derive(Debug)]
struct Version<T> {
    value: T,
    /// The file itself and those that it names.
    paths: Vec<PathBuf>,
    stamps: Vec<Stamp>,
}

/// Tells one version of a file from another; `None` when it is not there.
type Stamp = Option<FileVersion>;

#[derive(Debug, Clone, PartialEq, Eq)]
struct FileVersion {
    bytes: u64,
    modified: Option<SystemTime>,
    inode: u64,
}

impl<T> WatchedFile<T> {
    /// Reads a file for the first time.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(super) fn open(
        path: &Path,
        read: impl Fn(&Path) -> Result<Reading<T>, WebFileError>,
    ) -> Result<Self, WebFileError> {
        let version = Version::read(path, read)?;
        Ok(Self { path: path.to_owned(), version, changing: None, error: None })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// What the file said when it could last be read.
    pub(super) const fn value(&self) -> &T {
        &self.version.value
    }

    /// Whether its newest version can be read.
    pub(super) const fn is_right(&self) -> bool {
        self.error.is_none()
    }

    /// Looks whether there is a newer version. Says so when it has been read, and what is wrong when it is seen first.
    /// `read` also gets what the file said before.
    pub(super) fn look(
        &mut self,
        read: impl Fn(&Path, &T) -> Result<Reading<T>, WebFileError>,
    ) -> Option<Result<(), WebFileError>> {
        let stamps = stamps(&self.version.paths);
        if stamps == self.version.stamps && self.is_right() {
            self.changing = None;
            return None;
        }
        if self.changing.as_ref() != Some(&stamps) {
            self.changing = Some(stamps);
            return None;
        }
        let version = match is_empty(&stamps) && !is_empty(&self.version.stamps) {
            true => {
                Err(WebFileError::new(&self.path, "it is empty; write {} to disable all settings"))
            }
            false => Version::read(&self.path, |path| read(path, &self.version.value)),
        };
        match version {
            Ok(version) => {
                (self.version, self.changing, self.error) = (version, None, None);
                Some(Ok(()))
            }
            Err(error) => {
                let is_new = self.error.replace(error.clone()).as_ref() != Some(&error);
                is_new.then_some(Err(error))
            }
        }
    }
}

impl<T> Version<T> {
    /// Reads a file until it is known which others to look at, and how these were before.
    fn read(
        path: &Path,
        read: impl Fn(&Path) -> Result<Reading<T>, WebFileError>,
    ) -> Result<Self, WebFileError> {
        let mut paths = vec![path.to_owned()];
        for _ in 0..READS_MAX {
            let stamps = stamps(&paths);
            let Reading { value, named } = read(path)?;
            let all: Vec<_> = std::iter::once(path.to_owned()).chain(named).collect();
            if all == paths {
                return Ok(Self { value, paths, stamps });
            }
            paths = all;
        }
        Err(WebFileError::new(path, "it changed while being read"))
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |path: &PathBuf| {
        let metadata = fs::metadata(path).ok()?;
        let (bytes, inode) = (metadata.len(), metadata.ino());
        Some(FileVersion { bytes, modified: metadata.modified().ok(), inode })
    };
    paths.iter().map(stamp).collect()
}

/// Whether the first file is there, and has nothing in it.
fn is_empty(stamps: &[Stamp]) -> bool {
    matches!(stamps.first(), Some(Some(FileVersion { bytes: 0, .. })))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file is the name of another one, whose text is the value. Some texts are wrong.
    fn read(path: &Path) -> Result<Reading<String>, WebFileError> {
        let text = |path: &Path| {
            fs::read_to_string(path).map_err(|error| WebFileError::new(path, error.kind()))
        };
        let named = path.with_file_name(text(path)?);
        match text(&named)? {
            value if value.starts_with("wrong") => Err(WebFileError::new(&named, value)),
            value => Ok(Reading { value, named: vec![named] }),
        }
    }

    #[test]
    fn a_change_counts_when_it_is_still_and_can_be_read() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        write("file", "a");
        write("a", "1");
        let mut file = WatchedFile::open(&folder.path().join("file"), read).unwrap();
        let mut seen = Vec::new();
        for change in [
            None,
            Some(("a", "12")),
            Some(("a", "123")),
            None,
            // Another file, which is not there yet.
            Some(("file", "bb")),
            None,
            None,
            Some(("bb", "2")),
            None,
            Some(("bb", "wrong")),
            None,
            None,
            Some(("bb", "wrong again")),
            None,
            Some(("file", "")),
            None,
            None,
            Some(("bb", "3")),
            Some(("file", "bb ")),
            Some(("file", "bb")),
            None,
        ] {
            if let Some((name, text)) = change {
                write(name, text);
            }
            let looked = file.look(|path, _| read(path)).map(|read| read.is_ok());
            seen.push((looked, file.value().clone(), file.is_right()));
        }
        let shown = seen.iter().map(|(looked, value, is_right)| {
            let looked = looked.map_or("", |is_ok| if is_ok { "read " } else { "told " });
            format!("{looked}{value}{}", if *is_right { "" } else { "!" })
        });
        let expected = [
            "1",
            "1",
            "1",
            "read 123",
            "123",
            "told 123!",
            "123!",
            "read 2",
            "2",
            "2",
            "told 2!",
            "2!",
            "2!",
            "told 2!",
            "2!",
            "told 2!",
            "2!",
            "2!",
            "2!",
            "2!",
            "read 3",
        ];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_file_that_cannot_be_read_is_refused_at_first() {
        let folder = tempfile::tempdir().unwrap();
        assert!(WatchedFile::open(&folder.path().join("file"), read).is_err());
    }
}
