//! The files of a folder: written, named, read and deleted by calls that block.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use object_store::path::Path as ObjectPath;
use object_store::{ObjectMeta, PutResult};
use uuid::Uuid;

use super::{at_path, e_tag, generic, meta};

/// Where files are written before they are objects. No object's name may begin so.
pub(super) const UNFINISHED: &str = ".unfinished";

/// How often an empty directory or an unlocked file is created again after another process has deleted it.
const NAMINGS_MAX: usize = 32;

/// A folder with objects.
#[derive(Debug)]
pub(super) struct Disk {
    root: PathBuf,
    /// Held while folders are deleted, and from when they are made until they have an object. So who finds one there may rely
    /// on it after a power cut, and no thread loses the one that it has just made and synced, which takes long.
    folders: Mutex<()>,
}

/// What happens when a name is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    /// The new object stands aside.
    Create,
    /// The old object gives way.
    Replace,
}

/// A file that has no name for others yet. Deleted when it is dropped; what has got a name stays under that.
#[derive(Debug)]
pub(super) struct Unfinished {
    path: PathBuf,
    file: File,
}

impl Disk {
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        let missing: Vec<&Path> = root.ancestors().take_while(|folder| !folder.is_dir()).collect();
        fs::create_dir_all(root.join(UNFINISHED))?;
        for parent in missing.into_iter().filter_map(Path::parent) {
            sync(parent)?;
        }
        let root = root.canonicalize()?;
        sync(&root)?;
        for entry in fs::read_dir(root.join(UNFINISHED))? {
            delete_if_left(&entry?.path())?;
        }
        // Who may not write here learns it now.
        drop(Unfinished::begin(&root)?);
        Ok(Self { root, folders: Mutex::new(()) })
    }

    pub(super) fn for_reading(root: &Path) -> Self {
        Self { root: root.to_owned(), folders: Mutex::new(()) }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// A new file.
    pub(super) fn begin(&self) -> object_store::Result<Unfinished> {
        Unfinished::begin(&self.root).map_err(|error| at_path(&self.root.join(UNFINISHED), &error))
    }

    /// Makes `unfinished` the object at `location`, on disk when this returns.
    pub(super) fn finish(
        &self,
        unfinished: &Unfinished,
        location: &ObjectPath,
        naming: Naming,
    ) -> object_store::Result<PutResult> {
        let target = self.locate(location)?;
        unfinished.file.sync_all().map_err(generic)?;
        let metadata = unfinished.file.metadata().map_err(generic)?;
        self.name(&unfinished.path, &target, naming).map_err(|error| named(location, error))?;
        let e_tag = Some(e_tag(&metadata));
        Ok(PutResult { e_tag, version: None, extensions: <_>::default() })
    }

    /// Makes the object at `from` the one at `to` as well. Since objects never change, they can share a file.
    pub(super) fn copy(
        &self,
        from: &ObjectPath,
        to: &ObjectPath,
        naming: Naming,
    ) -> object_store::Result<()> {
        let (source, target) = (self.locate(from)?, self.locate(to)?);
        let mut tries = 0..NAMINGS_MAX;
        loop {
            let link = self.root.join(UNFINISHED).join(Uuid::new_v4().to_string());
            fs::hard_link(&source, &link).map_err(|error| named(from, error))?;
            let copied = self.name(&link, &target, naming);
            // Still there after a link, and after renaming a file to another of its own names, which does nothing.
            let _ = fs::remove_file(&link);
            match copied {
                // Another process has taken the link for abandoned. Locking it would wait for the source's writer.
                Err(error) if error.kind() == io::ErrorKind::NotFound && tries.next().is_some() => {
                }
                copied => return copied.map_err(|error| named(to, error)),
            }
        }
    }

    /// Opens the object at `location`.
    pub(super) fn read(&self, location: &ObjectPath) -> object_store::Result<(File, ObjectMeta)> {
        let file = File::open(self.locate(location)?).map_err(|error| named(location, error))?;
        let metadata = file.metadata().map_err(generic)?;
        if !metadata.is_file() {
            return Err(named(location, io::ErrorKind::NotFound.into()));
        }
        Ok((file, meta(location.clone(), &metadata)?))
    }

    /// Deletes the object at `location`, and the folders that are empty then. What is gone already is no error, as in
    /// S3: whoever deletes may do it again.
    pub(super) fn delete(&self, location: &ObjectPath) -> object_store::Result<()> {
        let path = self.locate(location)?;
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(named(location, error));
            }
            _ => {}
        }
        let parents = path.ancestors().skip(1).take_while(|parent| *parent != self.root);
        let _folders = self.lock_folders();
        for parent in parents {
            if fs::remove_dir(parent).is_err() {
                break;
            }
        }
        Ok(())
    }

    /// The file of the object at `location`. No name leads out of the directory, and no link does: a link is not ours.
    pub(super) fn locate(&self, location: &ObjectPath) -> object_store::Result<PathBuf> {
        let refuse = |reason: String| generic(io::Error::new(io::ErrorKind::InvalidInput, reason));
        let mut path = self.root.clone();
        for part in location.parts() {
            path.push(part.as_ref());
            if fs::symlink_metadata(&path).is_ok_and(|metadata| metadata.is_symlink()) {
                return Err(refuse(format!(
                    "{} is a link; replace it with its target",
                    path.display()
                )));
            }
        }
        if location.is_root() || path.starts_with(self.root.join(UNFINISHED)) {
            return Err(refuse(format!("{location:?} is not a valid object name")));
        }
        Ok(path)
    }

    /// Gives a file that is on disk its name there.
    fn name(&self, file: &Path, target: &Path, naming: Naming) -> io::Result<()> {
        let parent = target.parent().unwrap_or(&self.root);
        let mut tries = 0..NAMINGS_MAX;
        loop {
            let folders = self.lock_folders();
            let named = self.make(parent).and_then(|()| match naming {
                Naming::Create => fs::hard_link(file, target),
                Naming::Replace => fs::rename(file, target),
            });
            drop(folders);
            match named {
                // Another process has just deleted the last object there, and the folder with it.
                Err(error) if error.kind() == io::ErrorKind::NotFound && tries.next().is_some() => {
                }
                Err(error) => return Err(error),
                Ok(()) => return self.sync_name(parent),
            }
        }
    }

    /// Writes a new name in `folder` to disk, unless another writer has already deleted the object and the directory.
    fn sync_name(&self, folder: &Path) -> io::Result<()> {
        match sync(folder) {
            // This still fails if the whole archive has disappeared.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                sync(&self.root.join(UNFINISHED))
            }
            synced => synced,
        }
    }

    fn lock_folders(&self) -> MutexGuard<'_, ()> {
        self.folders.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes `folder` and those above it, on disk when this returns. Never the root: where that is gone, a disk is.
    fn make(&self, folder: &Path) -> io::Result<()> {
        let above = folder.ancestors().take_while(|folder| *folder != self.root);
        let missing: Vec<&Path> = above.take_while(|folder| !folder.is_dir()).collect();
        for folder in missing.into_iter().rev() {
            match fs::create_dir(folder) {
                // By another process, or it is a file, which the next step finds out.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                made => made?,
            }
            folder.parent().map_or(Ok(()), sync)?;
        }
        Ok(())
    }
}

impl Unfinished {
    fn begin(root: &Path) -> io::Result<Self> {
        for _ in 0..NAMINGS_MAX {
            let path = root.join(UNFINISHED).join(Uuid::new_v4().to_string());
            let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
            // Where files cannot be locked, abandoned ones are not deleted either.
            let _ = file.lock();
            // Until it was locked, another process that opens the directory could take it for abandoned.
            if path.try_exists()? {
                return Ok(Self { path, file });
            }
        }
        Err(io::Error::other("another process keeps deleting new files"))
    }

    /// Gives up what was written.
    pub(super) fn discard(&self) -> object_store::Result<()> {
        fs::remove_file(&self.path).map_err(generic)
    }

    /// Writes `bytes` at their place.
    pub(super) fn write(&self, bytes: &[u8], at: u64) -> object_store::Result<()> {
        self.file.write_all_at(bytes, at).map_err(generic)
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // Renamed files are not there any more, and what cannot be deleted now is when the folder is next opened.
        let _ = fs::remove_file(&self.path);
    }
}

/// Deletes an unfinished file that nobody writes any more.
fn delete_if_left(path: &Path) -> io::Result<()> {
    let Ok(file) = File::open(path) else { return Ok(()) };
    match file.try_lock() {
        Ok(()) => match fs::remove_file(path) {
            // Its writer has finished meanwhile, or another process has deleted it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        },
        Err(TryLockError::WouldBlock | TryLockError::Error(_)) => Ok(()),
    }
}

/// Has the names in `folder` written to disk.
fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// What an error about the file of `location` means.
fn named(location: &ObjectPath, error: io::Error) -> object_store::Error {
    let path = location.to_string();
    match error.kind() {
        io::ErrorKind::NotFound => object_store::Error::NotFound { path, source: Box::new(error) },
        io::ErrorKind::AlreadyExists => {
            object_store::Error::AlreadyExists { path, source: Box::new(error) }
        }
        io::ErrorKind::PermissionDenied => {
            object_store::Error::PermissionDenied { path, source: Box::new(error) }
        }
        _ => generic(error),
    }
}
