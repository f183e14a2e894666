//! Blocking, read-only access to blocks in a directory or a bucket.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::{fmt, fs, io};

use archive::store::ForeignBucket;
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tsdb::{BlockDirectory, BlockFiles, PrefetchedRead, TsdbError};

#[derive(Debug)]
pub(super) enum Storage {
    Directory(PathBuf),
    Bucket(ForeignBucket, Handle),
}

#[derive(Debug)]
struct BucketBlock<'a> {
    bucket: &'a ForeignBucket,
    runtime: &'a Handle,
    directory: &'a str,
}

#[derive(Debug)]
struct BucketRead {
    task: JoinHandle<io::Result<Bytes>>,
    runtime: Handle,
}

impl Storage {
    /// The sorted names in a directory, which is empty for the root.
    pub(super) fn names(&self, directory: &str) -> io::Result<Vec<String>> {
        let mut names: Vec<String> = match self {
            Self::Directory(root) => fs::read_dir(root.join(directory))?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                .collect::<io::Result<_>>()?,
            Self::Bucket(bucket, runtime) => runtime.block_on(bucket.names(directory))?,
        };
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    pub(super) fn block<'a>(&'a self, directory: &'a str) -> Box<dyn BlockFiles + 'a> {
        match self {
            Self::Directory(root) => Box::new(BlockDirectory(root.join(directory))),
            Self::Bucket(bucket, runtime) => Box::new(BucketBlock { bucket, runtime, directory }),
        }
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(root) => write!(f, "{}", root.display()),
            Self::Bucket(bucket, _) => write!(f, "{bucket}"),
        }
    }
}

impl BlockFiles for BucketBlock<'_> {
    fn size(&self, file: &str) -> io::Result<u64> {
        self.runtime.block_on(self.bucket.size(&format!("{}/{file}", self.directory)))
    }

    fn read(&self, file: &str, offset: u64, length: usize) -> io::Result<Bytes> {
        let path = format!("{}/{file}", self.directory);
        self.runtime.block_on(self.bucket.read(&path, offset..offset + length as u64))
    }

    fn read_ahead_bytes(&self) -> RangeInclusive<usize> {
        // The latency of a request is about the time in which 1 MiB arrives.
        1 << 20..=8 << 20
    }

    fn prefetch(&self, file: &str, offset: u64, length: usize) -> Option<Box<dyn PrefetchedRead>> {
        let (bucket, path) = (self.bucket.clone(), format!("{}/{file}", self.directory));
        let read = async move { bucket.read(&path, offset..offset + length as u64).await };
        Some(Box::new(BucketRead { task: self.runtime.spawn(read), runtime: self.runtime.clone() }))
    }
}

impl PrefetchedRead for BucketRead {
    fn wait(mut self: Box<Self>) -> io::Result<Bytes> {
        self.runtime.block_on(&mut self.task)?
    }
}

impl Drop for BucketRead {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) fn exists(files: &dyn BlockFiles, file: &str) -> Result<bool, TsdbError> {
    match files.size(file) {
        Ok(_) => Ok(true),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(cause) => Err(TsdbError::Io { file: file.to_owned(), cause }),
    }
}
