//! Freshness by content, in a build folder that checkouts share.
//!
//! Cargo names a workspace crate's output by its path inside the workspace, and compiles it again only if a source is
//! newer than that output. So after a build in checkout B, the older files of checkout A pass for fresh.
//!
//! A table in the build folder therefore has a hash for each source, and the time since which all builds have seen that
//! content. Before each call of Cargo, a file that is older than this time is moved forward to it, and a file with other
//! content starts a new time. Cargo's own rule then gives the right answer.
//!
//! A file time is moved back only in a fresh clone: anywhere else, plain `cargo` may have built other content since.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::cache::{lock, lock_file};
use crate::tidy::TOP_LEVEL;

/// Folders of generated files, which no crate reads.
const SKIPPED: &[&str] = &["target", "node_modules"];

/// One checkout's claim on the build folder. Processes of the same checkout hold it together, so that a test can call
/// xtask; other checkouts wait, so that they replace no test program during a run.
#[derive(Debug)]
pub(super) struct Sources {
    root: PathBuf,
    /// Holds the table and the locks.
    folder: PathBuf,
    is_fresh_clone: bool,
    _claim: File,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Table {
    /// The checkout that called Cargo last.
    checkout: PathBuf,
    /// When that call ended. `None` while it runs, and if it was killed.
    ended: Option<SystemTime>,
    /// By path inside the checkout.
    sources: BTreeMap<PathBuf, Source>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Source {
    /// Of a file's bytes, or of the names in a folder: build scripts depend on whole folders.
    hash: u64,
    /// Output that is newer than this was built from this content.
    since: SystemTime,
    /// The file's time in the table's checkout, when the last call began.
    modified: SystemTime,
}

impl Sources {
    /// Waits until no other checkout uses the build folder.
    pub(super) fn claim(build_dir: &Path, root: &Path, is_fresh_clone: bool) -> Result<Self> {
        let folder = build_dir.join("sources");
        fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        let (claim, owner_path) = (lock_file(&folder.join("claim.lock"))?, folder.join("owner"));
        let name = root.to_string_lossy();
        loop {
            claim.lock_shared()?;
            let owner = fs::read_to_string(&owner_path).unwrap_or_default();
            if owner == name {
                return Ok(Self { root: root.to_owned(), folder, is_fresh_clone, _claim: claim });
            }
            claim.unlock()?;
            lock(&claim, &format!("`cargo xtask` in {owner}, which uses the same build folder"))?;
            fs::write(&owner_path, name.as_bytes())
                .with_context(|| format!("cannot write {}", owner_path.display()))?;
            claim.unlock()?;
        }
    }

    /// Runs `cargo`, after giving each source the time that its content calls for.
    pub(super) fn track<T>(&self, cargo: impl FnOnce() -> Result<T>) -> Result<T> {
        self.update(|table| table.begin(&self.root, self.is_fresh_clone))?;
        let outcome = cargo();
        self.update(|table| {
            table.end();
            Ok(())
        })?;
        outcome
    }

    fn update(&self, change: impl FnOnce(&mut Table) -> Result<()>) -> Result<()> {
        let guard = lock_file(&self.folder.join("table.lock"))?;
        guard.lock()?;
        let path = self.folder.join("table.json");
        // Without a readable table every source counts as changed, which is slow but correct.
        let bytes = fs::read(&path).unwrap_or_default();
        let mut table = serde_json::from_slice(&bytes).unwrap_or_default();
        change(&mut table)?;
        fs::write(&path, serde_json::to_vec(&table)?)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

impl Table {
    fn begin(&mut self, root: &Path, is_fresh_clone: bool) -> Result<()> {
        if self.ended.is_none() {
            self.end();
        }
        let now = now();
        let unused = self.ended.take().filter(|_| !self.sources.is_empty()).unwrap_or(now)..=now;
        let mut sources = BTreeMap::new();
        for (path, (hash, modified)) in scan(root)? {
            let since = match self.sources.get(&path) {
                Some(known) if known.hash == hash => known.since,
                // An ordinary edit. Its time is newer than all output, and changing it would disturb an editor.
                _ if unused.contains(&modified) => modified,
                _ => now,
            };
            let wanted = if is_fresh_clone { since } else { modified.max(since) };
            let modified = if wanted == modified { modified } else { touch(root, &path, wanted)? };
            sources.insert(path, Source { hash, since, modified });
        }
        (self.checkout, self.sources) = (root.to_owned(), sources);
        Ok(())
    }

    /// Forgets the sources that were edited during the call: it is unknown which content Cargo has read.
    fn end(&mut self) {
        let modified = |path: &Path| fs::metadata(self.checkout.join(path))?.modified();
        self.sources.retain(|path, source| modified(path).ok() == Some(source.modified));
        self.ended = Some(now());
    }
}

/// Sets a source's time, and returns it as the file system has rounded it.
fn touch(root: &Path, path: &Path, time: SystemTime) -> Result<SystemTime> {
    let path = root.join(path);
    let touch = || {
        let file = File::open(&path)?;
        file.set_modified(time)?;
        file.metadata()?.modified()
    };
    touch().with_context(|| format!("cannot set the time of {}", path.display()))
}

/// The hash and time of every file and folder that belongs to the repository.
fn scan(root: &Path) -> Result<BTreeMap<PathBuf, (u64, SystemTime)>> {
    let mut found = BTreeMap::new();
    let mut paths: Vec<PathBuf> = TOP_LEVEL.iter().map(PathBuf::from).collect();
    while let Some(path) = paths.pop() {
        match read(&root.join(&path)) {
            Ok((hash, modified, names)) => {
                paths.extend(names.iter().map(|name| path.join(name)));
                found.insert(path, (hash, modified));
            }
            // An editor's temporary file, or a link to nothing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).context(format!("cannot read {}", path.display())),
        }
    }
    Ok(found)
}

/// A hash, a time, and the names in a folder. The time is read first, so that an edit in between is noticed.
fn read(path: &Path) -> io::Result<(u64, SystemTime, Vec<String>)> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_dir() {
        return Ok((xxh3_64(&fs::read(path)?), metadata.modified()?, Vec::new()));
    }
    let names = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into()));
    let mut names = names.collect::<io::Result<Vec<String>>>()?;
    names.retain(|name| !SKIPPED.contains(&name.as_str()));
    names.sort();
    Ok((xxh3_64(names.join("/").as_bytes()), metadata.modified()?, names))
}

#[expect(clippy::disallowed_methods, reason = "Cargo compares file times by the real clock")]
fn now() -> SystemTime {
    SystemTime::now()
}

#[cfg(test)]
mod tests;
