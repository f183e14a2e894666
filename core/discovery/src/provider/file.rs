//! Targets from files. They are read whenever something happens in their folders, and by time as well: a network's file
//! system tells of nothing, and neither does a link's target in another folder.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chassis::blocking;
use config::sections::discovery::lists::File;
use notify::event::{AccessKind, AccessMode, EventKind, ModifyKind};
use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::Notify;
use tracing::warn;

use super::answer::ANSWER_BYTES_MAX;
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
    /// Files that are there, or may be.
    failures: BTreeMap<PathBuf, String>,
    /// Why folders could not be listed. What was found in them may be there still.
    unlisted: Vec<String>,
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
        let may_be_there = !read.unlisted.is_empty() || read.failures.contains_key(&path);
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
    for reason in read.failures.values().chain(&read.unlisted) {
        groups.fail(reason);
    }
}

fn source(path: &Path, i: usize) -> String {
    format!("{}:{i}", path.display())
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

    fn read(&mut self) -> Read {
        let mut read = Read::default();
        let mut files = Vec::new();
        for pattern in &self.patterns {
            let (prefix, name) = pattern.split_at(pattern.rfind('/').map_or(0, |slash| slash + 1));
            let folder = Path::new(if prefix.is_empty() { "." } else { prefix });
            // First watched, then read, so that no change falls between.
            if let Some(watcher) = &mut self.watcher
                && let Err(error) = watcher.watch(folder, RecursiveMode::NonRecursive)
                && folder.exists()
            {
                warn!(%error, "cannot watch {}: falling back to polling every refresh_interval", folder.display());
            }
            match matching(folder, name) {
                Ok(found) => {
                    files.extend(found.iter().map(|name| PathBuf::from(format!("{prefix}{name}"))));
                }
                Err(error) => {
                    read.unlisted.push(format!("cannot list {}: {error}", folder.display()));
                }
            }
        }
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

/// The names in a folder that a pattern stands for.
fn matching(folder: &Path, pattern: &str) -> io::Result<Vec<String>> {
    if !pattern.contains('*') {
        return Ok(vec![pattern.to_owned()]);
    }
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name().into_string().ok()));
    let names: Vec<_> = names.collect::<io::Result<_>>()?;
    Ok(names.into_iter().flatten().filter(|name| fits(name, pattern)).collect())
}

/// Whether a name fits a pattern, in which `*` is any text.
fn fits(name: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return name == pattern };
    let (between, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let middle = name.strip_prefix(start).and_then(|name| name.strip_suffix(end));
    let found = middle.and_then(|middle| {
        // The first place for each part leaves the most for those behind it.
        between.split('*').try_fold(middle, |left, part| Some(left.split_once(part)?.1))
    });
    found.is_some()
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
    read_list(&bytes, format, "__meta_filepath", &path.display().to_string()).map(Some)
}

#[cfg(test)]
mod tests;
