//! Read-only access to the bucket of another system, for imports. It has the URLs, credentials and retries of an archive.

use std::ops::Range;
use std::{fmt, io};

use bytes::Bytes;
use object_store::ObjectStoreExt;
use object_store::path::Path as ObjectPath;

use super::location::Location;
use super::{ArchiveStore, Config, Error};

/// A bucket, or a prefix in one. A missing object is [`io::ErrorKind::NotFound`].
#[derive(Debug, Clone)]
pub struct ForeignBucket(pub ArchiveStore);

impl ForeignBucket {
    /// As [`ArchiveStore::open`], but rejects a directory, in which that would write.
    ///
    /// # Errors
    /// When the URL is wrong, or credentials are missing.
    pub fn open(
        url: &str,
        config: &Config,
        value_of: impl Fn(&str) -> Option<String>,
    ) -> io::Result<Self> {
        if let Ok(Location::Folder(path)) = Location::parse(url) {
            return Err(io::Error::other(format!(
                "give a directory as a path: {}",
                path.display()
            )));
        }
        ArchiveStore::open(url, config, value_of).map(Self).map_err(|error| reworded(&error))
    }

    /// The names of the objects and prefixes directly below `prefix`.
    ///
    /// # Errors
    /// When the store fails, as for the other methods.
    #[chassis::boxed]
    pub async fn names(&self, prefix: &str) -> io::Result<Vec<String>> {
        let listed = self.0.objects.list_with_delimiter(Some(&ObjectPath::from(prefix))).await;
        let listed = listed.map_err(|error| reworded(&self.0.explain(&error)))?;
        let paths =
            listed.common_prefixes.iter().chain(listed.objects.iter().map(|it| &it.location));
        Ok(paths.filter_map(ObjectPath::filename).map(str::to_owned).collect())
    }

    /// The size of an object in bytes.
    #[chassis::boxed]
    pub async fn size(&self, path: &str) -> io::Result<u64> {
        let meta = self.0.objects.head(&ObjectPath::from(path)).await;
        meta.map(|meta| meta.size).map_err(|error| self.explain(&error))
    }

    /// A part of an object.
    #[chassis::boxed]
    pub async fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes> {
        let bytes = self.0.objects.get_range(&ObjectPath::from(path), range).await;
        bytes.map_err(|error| self.explain(&error))
    }

    fn explain(&self, error: &object_store::Error) -> io::Error {
        match error {
            object_store::Error::NotFound { .. } => io::ErrorKind::NotFound.into(),
            _ => reworded(&self.0.explain(error)),
        }
    }
}

/// Its URL, without parameters.
impl fmt::Display for ForeignBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The causes are those of an archive, but the flags and the permissions are those of an import.
fn reworded(error: &Error) -> io::Error {
    const WORDS: [(&str, &str); 7] = [
        ("--archive.url=", ""),
        ("--archive.url", "the source URL"),
        ("--archive.", "--source."),
        ("the archive", "the bucket"),
        ("list, read, create and delete", "list and read"),
        ("create it, or ", ""),
        ("temporarily unavailable and will be retried", "unavailable"),
    ];
    io::Error::other(
        WORDS.iter().fold(error.to_string(), |text, (from, to)| text.replace(from, to)),
    )
}
