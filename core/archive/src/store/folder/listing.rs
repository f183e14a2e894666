//! Which objects a folder has, in the order of their names, as buckets tell them.
//!
//! One folder is read at a time, and only when somebody wants to see what is in it. So a list takes as much memory as
//! the folders on the way to where it is, however many objects there are.

use std::fs::{self, DirEntry};
use std::io;

use futures::stream::{self, BoxStream, StreamExt};
use object_store::path::Path as ObjectPath;
use object_store::{ListResult, ObjectMeta};

use super::disk::{Disk, UNFINISHED};
use super::{Folder, at_path, meta};

/// What `mkfs` creates at the root of a volume. Only root may read it.
const LOST_AND_FOUND: &str = "lost+found";

/// What stands in a folder.
enum Entry {
    Object(ObjectMeta),
    Folder(ObjectPath),
}

/// Every object below `prefix`.
pub(super) fn all(
    folder: Folder,
    prefix: ObjectPath,
) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
    // What is still to come, the next at the end.
    let ahead = vec![Entry::Folder(prefix)];
    let objects = stream::try_unfold((folder, ahead), |(folder, mut ahead)| async move {
        loop {
            match ahead.pop() {
                None => return Ok(None),
                Some(Entry::Object(object)) => return Ok(Some((object, (folder, ahead)))),
                Some(Entry::Folder(path)) => {
                    let entries = folder.run(move |disk| entries(disk, &path)).await?;
                    ahead.extend(entries.into_iter().rev());
                }
            }
        }
    });
    objects.boxed()
}

/// The objects in the folder `prefix`, and the folders in it.
pub(super) fn one(disk: &Disk, prefix: &ObjectPath) -> object_store::Result<ListResult> {
    let (mut objects, mut common_prefixes) = (Vec::new(), Vec::new());
    for entry in entries(disk, prefix)? {
        match entry {
            Entry::Object(object) => objects.push(object),
            Entry::Folder(path) => common_prefixes.push(path),
        }
    }
    Ok(ListResult { common_prefixes, objects, extensions: <_>::default() })
}

/// What stands in the folder `prefix`, in the order of the whole names of the objects there.
fn entries(disk: &Disk, prefix: &ObjectPath) -> object_store::Result<Vec<Entry>> {
    let path = if prefix.is_root() { disk.root().to_owned() } else { disk.locate(prefix)? };
    let files = match fs::read_dir(&path) {
        Ok(files) => files,
        // As in a bucket, nothing begins with such a name.
        Err(error) if is_void(&error) => return Ok(Vec::new()),
        Err(error) => return Err(at_path(&path, &error)),
    };
    let mut entries = Vec::new();
    for file in files {
        entries.extend(entry(prefix, &file.map_err(|error| at_path(&path, &error))?)?);
    }
    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(entries.into_iter().map(|(_, entry)| entry).collect())
}

/// An entry with what it is sorted by. `None` for what is no object's: links, foreign names, and what has just gone.
fn entry(prefix: &ObjectPath, file: &DirEntry) -> object_store::Result<Option<(String, Entry)>> {
    let name = file.file_name();
    let is_object = |name: &&str| !prefix.is_root() || ![UNFINISHED, LOST_AND_FOUND].contains(name);
    let Some(name) = name.to_str().filter(is_object) else { return Ok(None) };
    let slash = if prefix.is_root() { "" } else { "/" };
    let Ok(location) = ObjectPath::parse(format!("{prefix}{slash}{name}")) else { return Ok(None) };
    let metadata = match file.metadata() {
        Ok(metadata) => metadata,
        Err(error) if is_void(&error) => return Ok(None),
        Err(error) => return Err(at_path(&file.path(), &error)),
    };
    Ok(if metadata.is_dir() {
        // `a.b` comes before `a/b`.
        Some((format!("{name}/"), Entry::Folder(location)))
    } else if metadata.is_file() {
        Some((name.to_owned(), Entry::Object(meta(location, &metadata)?)))
    } else {
        None
    })
}

fn is_void(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
