//! Targets from files. They are read whenever something happens in their folders, and by time as well: a network's file
//! system tells of nothing, and neither does a link's target in another folder.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chassis::blocking;
use client::api::ANSWER_BYTES_MAX;
use config::GlobMatches;
use config::sections::discovery::lists::File;
use notify::event::{AccessKind, AccessMode, EventKind, ModifyKind};
use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::Notify;
use tracing::warn;

use super::list::{ListFormat, read_list};
use super::{GroupSender, Provider, period};
use crate::group::TargetGroup;

/// From the first sign of a change until the files are read: whoever writes one without renaming it needs a moment.
const WRITE_TIME: Duration = Duration::from_millis(100);

/// The files of one section.
#[derive(Debug)]
pub(crate) struct FileLists {
    patterns: Vec<String>,
    interval: Duration,
}

/// Reads the files, on a thread that may block.
#[derive(Debug)]
struct Reader {
    patterns: Vec<String>,
    /// Not there if the system has no room for one: then changes are found by time.
    watcher: Option<RecommendedWatcher>,
}

/// What was in the files.
#[derive(Debug, Default)]
struct Read {
    /// Files that could not be read are not among them.
    lists: BTreeMap<PathBuf, Vec<TargetGroup>>,
    /// Files and directories that could not be read. Their earlier targets are kept.
    failures: BTreeMap<PathBuf, String>,
    /// Errors in the patterns.
    malformed: Vec<String>,
}

impl FileLists {
    pub(crate) fn new(settings: &File) -> Self {
        let interval = period(settings.refresh_interval, Duration::from_secs(300));
        Self { patterns: settings.files.clone(), interval }
    }
}

impl Provider for FileLists {
    async fn run(self, groups: GroupSender) {
        let changed = Arc::new(Notify::new());
        let mut reader = Reader::new(self.patterns, &changed);
        // How many groups each file had. A group's source is the file and its place there.
        let mut known: BTreeMap<PathBuf, usize> = BTreeMap::new();
        loop {
            let reading = blocking::run(move || {
                let read = reader.read();
                (reader, read)
            });
            let Ok((returned, read)) = reading.await else { return };
            reader = returned;
            update(&groups, &mut known, read);
            if tokio::time::timeout(self.interval, changed.notified()).await.is_ok() {
                tokio::time::sleep(WRITE_TIME).await;
            }
        }
    }
}

/// Tells what has changed since `known`.
fn update(groups: &GroupSender, known: &mut BTreeMap<PathBuf, usize>, read: Read) {
    let mut now: BTreeMap<_, _> =
        read.lists.iter().map(|(path, list)| (path.clone(), list.len())).collect();
    for group in read.lists.into_values().flatten() {
        groups.replace(group);
    }
    for (path, count) in std::mem::take(known) {
        let may_be_there = path.ancestors().any(|path| read.failures.contains_key(path));
        let left = now.get(&path).copied();
        if left.is_none() && may_be_there {
            now.insert(path, count);
            continue;
        }
        for i in left.unwrap_or(0)..count {
            groups.remove(&source(&path, i));
        }
    }
    *known = now;
    groups.confirm();
    for reason in read.failures.values().chain(&read.malformed) {
        groups.fail(reason);
    }
}

fn source(path: &Path, i: usize) -> String {
    format!("{}:{i}", cleaned(path))
}

impl Reader {
    fn new(patterns: Vec<String>, changed: &Arc<Notify>) -> Self {
        let changed = Arc::clone(changed);
        let watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            // An error may stand for events that are lost.
            if event.map_or(true, |event| may_change_files(event.kind)) {
                changed.notify_one();
            }
        });
        let watcher = watcher.inspect_err(|error| {
            warn!(%error, "cannot watch the files of file_sd_configs: falling back to polling every refresh_interval");
        });
        Self { patterns, watcher: watcher.ok() }
    }

    fn watch(&mut self, searched: &GlobMatches) {
        let Some(watcher) = &mut self.watcher else { return };
        for directory in searched.directories.union(&searched.ancestors) {
            // The working directory is the empty path.
            let directory = Path::new(".").join(directory);
            if let Err(error) = watcher.watch(&directory, RecursiveMode::NonRecursive)
                && directory.exists()
            {
                warn!(%error, "cannot watch {}: falling back to polling every refresh_interval", directory.display());
            }
        }
    }

    fn read(&mut self) -> Read {
        // The second search finds what was created before its directory was watched.
        self.watch(&GlobMatches::new(&self.patterns));
        let GlobMatches { files, unreadable, malformed, .. } = GlobMatches::new(&self.patterns);
        let mut read = Read { failures: unreadable, malformed, ..Read::default() };
        for path in files {
            match read_file(&path) {
                Ok(Some(list)) => {
                    read.lists.insert(path, list);
                }
                Ok(None) => {}
                Err(reason) => {
                    let reason = format!("{}: {reason}", path.display());
                    read.failures.insert(path, reason);
                }
            }
        }
        read
    }
}

/// Whether files may have other content now, or other names. Reading a file makes events, too.
fn may_change_files(kind: EventKind) -> bool {
    match kind {
        EventKind::Access(access) => access == AccessKind::Close(AccessMode::Write),
        EventKind::Modify(ModifyKind::Metadata(_)) => false,
        _ => true,
    }
}

/// A path as `__meta_filepath` has it: without `.`, `..` and repeated slashes, like Go's `filepath.Clean`.
fn cleaned(path: &Path) -> String {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if clean.file_name().is_some() || clean.has_root() => {
                clean.pop();
            }
            other => clean.push(other),
        }
    }
    clean.display().to_string()
}

/// The groups of a file; `None` if it is not there.
fn read_file(path: &Path) -> Result<Option<Vec<TargetGroup>>, String> {
    let metadata = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        metadata => metadata.map_err(|error| error.to_string())?,
    };
    if !metadata.is_file() {
        return Err("not a regular file".to_owned());
    }
    if metadata.len() > ANSWER_BYTES_MAX as u64 {
        let max_mib = ANSWER_BYTES_MAX >> 20;
        return Err(format!("the file is larger than {max_mib} MiB: split it into several files"));
    }
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    let is_json = path.extension().is_some_and(|end| end.eq_ignore_ascii_case("json"));
    let format = if is_json { ListFormat::Json } else { ListFormat::Yaml };
    read_list(&bytes, format, "__meta_filepath", &cleaned(path)).map(Some)
}

#[cfg(test)]
mod tests;
