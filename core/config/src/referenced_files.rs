//! The files that a configuration names, and that are read only when a request is sent.
//!
//! Sections are walked in their serialized form, so that every kind of discovery and receiver is covered without a list.

use std::fs::File;
use std::io::{self, ErrorKind};

use serde_json::Value;

/// Mappings whose keys are chosen by the user.
const FREE_FORM: [&str; 10] = [
    "attributes",
    "claims",
    "custom_fields",
    "details",
    "endpoint_params",
    "fields",
    "headers",
    "labels",
    "payload",
    "proxy_connect_header",
];

/// A file that a section names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReferencedFile {
    /// The keys that lead to it, joined by dots.
    pub key: String,
    path: String,
}

/// A referenced file that cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("{}: cannot read {}: {error}", file.key, file.path)]
pub struct UnreadableFile {
    /// The file and its key.
    pub file: ReferencedFile,
    /// The reason.
    pub error: io::Error,
}

impl ReferencedFile {
    /// The files of `…_file` keys, and of `http_headers`.
    #[must_use]
    pub fn all_in(section: &Value) -> Vec<Self> {
        let mut files = Vec::new();
        visit(section, "", &mut |key, value| {
            let is_path =
                key.ends_with("_file") || key.contains("http_headers.") && key.ends_with(".files");
            if let Some(path) = value.as_str().filter(|path| is_path && !path.is_empty()) {
                files.push(Self { key: key.to_owned(), path: path.to_owned() });
            }
        });
        files
    }

    /// Opens the file. This blocks.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn check(&self) -> Result<(), UnreadableFile> {
        open(&self.path).map_err(|error| UnreadableFile { file: self.clone(), error })
    }
}

/// The files of a section that cannot be opened. This blocks.
#[must_use]
pub fn unreadable_files(section: &Value) -> Vec<UnreadableFile> {
    ReferencedFile::all_in(section).iter().filter_map(|file| file.check().err()).collect()
}

fn open(path: &str) -> io::Result<()> {
    match std::fs::metadata(path)?.file_type() {
        // Docker creates a directory when the source of a bind mount is missing.
        kind if kind.is_dir() => Err(ErrorKind::IsADirectory.into()),
        kind if kind.is_file() => File::open(path).map(drop),
        // Opening a named pipe would block.
        _ => Ok(()),
    }
}

/// Calls `found` with every value and the keys that lead to it, joined by dots.
pub fn visit(value: &Value, key: &str, found: &mut impl FnMut(&str, &Value)) {
    found(key, value);
    for item in value.as_array().into_iter().flatten() {
        visit(item, key, found);
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        if !FREE_FORM.contains(&name.as_str()) {
            visit(field, format!("{key}.{name}").trim_start_matches('.'), found);
        }
    }
}
