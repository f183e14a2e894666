//! Finds the files below directories that a user names, following symbolic links.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The files at or below `paths`, each once. A directory that cannot be listed is returned with its error.
pub(crate) fn find_files(paths: &[PathBuf], extensions: &[&str]) -> Vec<(PathBuf, io::Result<()>)> {
    let mut pending: Vec<PathBuf> = paths.iter().rev().cloned().collect();
    let mut seen = HashSet::new();
    let mut files = vec![];
    while let Some(path) = pending.pop() {
        // Symbolic links can form a cycle. A pipe has no canonical path.
        if !seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone())) {
            continue;
        }
        match path.is_dir().then(|| entries(&path, extensions)) {
            Some(Ok(entries)) => pending.extend(entries.into_iter().rev()),
            Some(Err(error)) => files.push((path, Err(error))),
            None => files.push((path, Ok(()))),
        }
    }
    files
}

/// Sorted subdirectories and files with one of `extensions`, without hidden ones, such as the `..data` of a mounted ConfigMap.
fn entries(directory: &Path, extensions: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut paths = vec![];
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        let is_hidden = entry.file_name().to_string_lossy().starts_with('.');
        let extension = path.extension().unwrap_or_default();
        let is_wanted = extensions.iter().any(|it| extension.eq_ignore_ascii_case(it));
        if !is_hidden && (is_wanted || path.is_dir()) {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}
