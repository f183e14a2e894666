//! A folder as an object store, for a node alone and for folders that several machines share.
//!
//! `object_store` has one, too, but never syncs what it writes, and a commit that a power cut takes back would name
//! files that ingesters have given up. Here an object is complete and on disk before it has a name, and so is the name
//! before a write returns. Objects never change in place.
//!
//! ```text
//!  write ─► .unfinished/<uuid> ─► sync ─► link as tenants/…/0007.json, which fails if it is there ─► sync the folder
//! ```
//!
//! Who is killed leaves an unfinished file. It was locked while somebody wrote it, so whoever opens the folder next
//! deletes it.

use std::fmt;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use object_store::path::Path as ObjectPath;
use object_store::{
    CopyMode, CopyOptions, GetOptions, GetRange, GetResult, GetResultPayload, ListResult,
    MultipartUpload, ObjectMeta, ObjectStore, PutMode, PutMultipartOptions, PutOptions, PutPayload,
    PutResult,
};
use rustix::buffer::spare_capacity;
use rustix::io::{pread, retry_on_intr};
use tokio::runtime::{Handle, RuntimeFlavor};

use self::disk::{Disk, Naming};
use self::upload::Upload;

mod disk;
mod listing;
mod upload;

/// How errors call this store.
const STORE: &str = "folder";
/// How much of an object is read at a time, and so held in memory for a reader who is slow.
const READ_BYTES_MAX: u64 = 4 << 20;
/// How many objects of a long list are deleted at a time.
const DELETES_MAX: usize = 8;

/// Objects as the files of a folder. Clones are the same.
#[derive(Clone)]
pub(super) struct Folder {
    disk: Arc<Disk>,
}

impl Folder {
    /// Opens the folder at `root`, makes it if it is not there, and deletes what others left unfinished.
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        Ok(Self { disk: Arc::new(Disk::open(root)?) })
    }

    /// The folder at `root`, which is not touched, and may be missing or read-only.
    pub(super) fn for_reading(root: &Path) -> Self {
        Self { disk: Arc::new(Disk::for_reading(root)) }
    }

    /// Does `work` where it may block.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Disk) -> object_store::Result<T> + Send + 'static,
    ) -> object_store::Result<T> {
        let disk = Arc::clone(&self.disk);
        run(move || work(&disk)).await
    }
}

#[async_trait]
impl ObjectStore for Folder {
    async fn put_opts(
        &self,
        location: &ObjectPath,
        payload: PutPayload,
        options: PutOptions,
    ) -> object_store::Result<PutResult> {
        let naming = match options.mode {
            PutMode::Overwrite => Naming::Replace,
            PutMode::Create => Naming::Create,
            PutMode::Update(_) => return Err(unsupported("a conditional update")),
        };
        if !options.attributes.is_empty() {
            return Err(unsupported("an object with attributes"));
        }
        let location = location.clone();
        self.run(move |disk| {
            let unfinished = disk.begin()?;
            let mut at = 0;
            for piece in &payload {
                unfinished.write(piece, at)?;
                at += piece.len() as u64;
            }
            disk.finish(&unfinished, &location, naming)
        })
        .await
    }

    async fn put_multipart_opts(
        &self,
        location: &ObjectPath,
        options: PutMultipartOptions,
    ) -> object_store::Result<Box<dyn MultipartUpload>> {
        if !options.attributes.is_empty() {
            return Err(unsupported("an object with attributes"));
        }
        let unfinished = self.run(Disk::begin).await?;
        Ok(Box::new(Upload::new(self.clone(), location.clone(), unfinished)))
    }

    async fn get_opts(
        &self,
        location: &ObjectPath,
        options: GetOptions,
    ) -> object_store::Result<GetResult> {
        let location = location.clone();
        self.run(move |disk| {
            let (file, meta) = disk.read(&location)?;
            options.check_preconditions(&meta)?;
            let range = match &options.range {
                Some(range) => range.as_range(meta.size).map_err(generic)?,
                None => 0..meta.size,
            };
            // The first piece at once: for most reads it is all, and one visit to the thread is enough.
            let first =
                if options.head { range.end } else { range.end.min(range.start + READ_BYTES_MAX) };
            let head = if options.head { Bytes::new() } else { read(&file, range.start..first)? };
            let tail = pieces(Arc::new(file), first..range.end);
            let payload = stream::iter((!head.is_empty()).then_some(Ok(head))).chain(tail).boxed();
            let payload = GetResultPayload::Stream(payload);
            Ok(GetResult {
                payload,
                meta,
                range,
                attributes: <_>::default(),
                extensions: <_>::default(),
            })
        })
        .await
    }

    async fn get_ranges(
        &self,
        location: &ObjectPath,
        ranges: &[Range<u64>],
    ) -> object_store::Result<Vec<Bytes>> {
        let (location, ranges) = (location.clone(), ranges.to_vec());
        self.run(move |disk| {
            let (file, meta) = disk.read(&location)?;
            let ranges =
                ranges.into_iter().map(|range| GetRange::Bounded(range).as_range(meta.size));
            ranges.map(|range| read(&file, range.map_err(generic)?)).collect()
        })
        .await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, object_store::Result<ObjectPath>>,
    ) -> BoxStream<'static, object_store::Result<ObjectPath>> {
        let folder = self.clone();
        let delete = move |location: object_store::Result<ObjectPath>| {
            let folder = folder.clone();
            async move {
                let location = location?;
                folder.run(move |disk| disk.delete(&location).map(|()| location)).await
            }
        };
        locations.map(delete).buffered(DELETES_MAX).boxed()
    }

    fn list(
        &self,
        prefix: Option<&ObjectPath>,
    ) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        listing::all(self.clone(), prefix.cloned().unwrap_or_default())
    }

    async fn list_with_delimiter(
        &self,
        prefix: Option<&ObjectPath>,
    ) -> object_store::Result<ListResult> {
        let prefix = prefix.cloned().unwrap_or_default();
        self.run(move |disk| listing::one(disk, &prefix)).await
    }

    async fn copy_opts(
        &self,
        from: &ObjectPath,
        to: &ObjectPath,
        options: CopyOptions,
    ) -> object_store::Result<()> {
        let naming = match options.mode {
            CopyMode::Overwrite => Naming::Replace,
            CopyMode::Create => Naming::Create,
        };
        let (from, to) = (from.clone(), to.clone());
        self.run(move |disk| disk.copy(&from, &to, naming)).await
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.disk.root().display())
    }
}

impl fmt::Debug for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Folder").field(&self.disk.root()).finish()
    }
}

/// Does `work` on a thread where it may block. A runtime of one thread is a test's or a simulation's, where it is done
/// in turn: what happens next then never depends on which thread is faster.
async fn run<T: Send + 'static>(
    work: impl FnOnce() -> object_store::Result<T> + Send + 'static,
) -> object_store::Result<T> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return work();
    }
    tokio::task::spawn_blocking(work).await?
}

/// The bytes of `range`, piece by piece.
fn pieces(
    file: Arc<File>,
    range: Range<u64>,
) -> impl futures::Stream<Item = object_store::Result<Bytes>> + Send {
    stream::try_unfold((file, range), |(file, range)| async move {
        if range.is_empty() {
            return Ok(None);
        }
        let end = range.end.min(range.start + READ_BYTES_MAX);
        let (source, piece) = (Arc::clone(&file), range.start..end);
        let bytes = run(move || read(&source, piece)).await?;
        Ok(Some((bytes, (file, end..range.end))))
    })
}

fn read(file: &File, range: Range<u64>) -> object_store::Result<Bytes> {
    let length = usize::try_from(range.end - range.start).map_err(generic)?;
    // `read_exact_at` needs a buffer that was filled with zeros first.
    let mut bytes = Vec::<u8>::with_capacity(length);
    while bytes.len() < length {
        let offset = range.start + bytes.len() as u64;
        let count = retry_on_intr(|| pread(file, spare_capacity(&mut bytes), offset));
        if count.map_err(|errno| generic(io::Error::from(errno)))? == 0 {
            return Err(generic(io::Error::from(io::ErrorKind::UnexpectedEof)));
        }
    }
    bytes.truncate(length);
    Ok(bytes.into())
}

/// What is known of the object at `location` whose file has `metadata`.
fn meta(location: ObjectPath, metadata: &std::fs::Metadata) -> object_store::Result<ObjectMeta> {
    let modified = metadata.modified().map_err(generic)?;
    let (size, e_tag) = (metadata.len(), Some(e_tag(metadata)));
    Ok(ObjectMeta { location, last_modified: modified.into(), size, e_tag, version: None })
}

/// Differs whenever the bytes do: a file is never changed, only replaced.
fn e_tag(metadata: &std::fs::Metadata) -> String {
    let (inode, size) = (metadata.ino(), metadata.len());
    format!("\"{inode:x}-{:x}-{:x}-{size:x}\"", metadata.mtime(), metadata.mtime_nsec())
}

fn generic(source: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: STORE, source: Box::new(source) }
}

/// The errors of the operating system do not name their file.
fn at_path(path: &Path, error: &io::Error) -> object_store::Error {
    generic(io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

fn unsupported(operation: &str) -> object_store::Error {
    let (operation, implementer) = (operation.to_owned(), "an archive's folder".to_owned());
    object_store::Error::NotImplemented { operation, implementer }
}
