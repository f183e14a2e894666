//! All sections of Prometheus' configuration file, down to the last key.
//!
//! An absent key is `None`; its default is in the comment beside it, or in `global`. Texts are read as they are
//! spelled. A rule that no type can express is a [`Check`](super::inline::Check) of its section.

#![expect(
    missing_docs,
    reason = "these are Prometheus' own keys and values; its manual describes them"
)]

pub mod alerting;
pub mod client;
pub mod discovery;
pub mod global;
pub mod otlp;
pub mod relabel;
pub mod remote;
pub mod runtime;
pub mod scrape;
pub mod storage;
pub mod tracing;

use std::marker::PhantomData;
use std::path::Path;

use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Serialize};

use super::distinct::Distinct;
use super::inline::Checked;
use super::jobs::ShownJobs;
use super::mistake::{Mistake, refused};
use super::values::join_folder;
use super::yaml;
use client::Http;

pub use storage::Archive;

/// The sections of a file. One that is not valid is absent.
#[derive(Debug, Default, Serialize)]
pub struct Sections {
    pub global: Option<Checked<global::Global>>,
    pub runtime: Option<runtime::Runtime>,
    pub rule_files: Option<Vec<PathPattern>>,
    pub scrape_config_files: Option<Vec<PathPattern>>,
    /// To be shown; [`ScrapeJob`](super::scrape_job::ScrapeJob) is what acts.
    pub scrape_configs: Option<ShownJobs>,
    pub alerting: Option<alerting::Alerting>,
    pub remote_write: Option<Distinct<Http<remote::RemoteWrite>>>,
    pub remote_read: Option<Distinct<Http<remote::RemoteRead>>>,
    pub storage: Option<Checked<storage::Storage>>,
    pub tracing: Option<Checked<tracing::Tracing>>,
    pub otlp: Option<Checked<otlp::Otlp>>,
}

/// A path of files. Only its last part may have stars.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct PathPattern(pub(super) String);

/// `storage` without what has no effect in it.
#[derive(Debug, Deserialize)]
struct ArchiveOf<T> {
    archive: Option<T>,
}

impl Sections {
    /// Reads the sections that are `present` in a file, but for the jobs. Returns the valid ones, and the first mistake in
    /// each of the others, with its key.
    pub(super) fn read(
        name: &str,
        text: &str,
        present: &[&str],
    ) -> (Self, Vec<(&'static str, Mistake)>) {
        let mut reader = Reader { name, text, present, mistakes: Vec::new() };
        let mut sections = Self {
            global: reader.section("global"),
            runtime: reader.section("runtime"),
            rule_files: reader.section("rule_files"),
            scrape_config_files: reader.section("scrape_config_files"),
            scrape_configs: None,
            alerting: reader.section("alerting"),
            remote_write: reader.section("remote_write"),
            remote_read: reader.section("remote_read"),
            storage: reader.section("storage"),
            tracing: reader.section("tracing"),
            otlp: reader.section("otlp"),
        };
        sections.set_folder(Path::new(name).parent().unwrap_or_else(|| Path::new("")));
        (sections, reader.mistakes)
    }

    /// Has relative paths begin in `folder`.
    fn set_folder(&mut self, folder: &Path) {
        let patterns = [&mut self.rule_files, &mut self.scrape_config_files];
        let patterns = patterns.into_iter().flatten().flatten();
        patterns.for_each(|PathPattern(path)| join_folder(folder, path));
        if let Some(Checked(global)) = &mut self.global {
            global.set_folder(folder);
        }
        let writes = self.remote_write.iter_mut().flat_map(|Distinct(stores)| stores);
        writes.for_each(|store| store.inline.set_folder(folder));
        let reads = self.remote_read.iter_mut().flat_map(|Distinct(stores)| stores);
        reads.for_each(|store| store.inline.set_folder(folder));
        let alerting = self.alerting.iter_mut().flat_map(|alerting| &mut alerting.alertmanagers);
        alerting.flatten().for_each(|alertmanager| alertmanager.inline.set_folder(folder));
    }

    /// Whether the file says nothing of storage that has no effect.
    pub fn is_archive_all_of_storage(&self) -> bool {
        self.storage.as_ref().is_some_and(|Checked(storage)| storage.is_archive_all())
    }
}

/// Reads `storage.archive`. A mistake elsewhere in `storage` is none here: a node has started with it before.
pub(super) fn read_archive(name: &str, text: &str) -> Result<Option<Archive>, Mistake> {
    let has_archive = read_section::<ArchiveOf<IgnoredAny>>(text, "storage")
        .is_ok_and(|storage| storage.is_some_and(|storage| storage.archive.is_some()));
    if !has_archive {
        return Ok(None);
    }
    let storage = read_section::<ArchiveOf<Archive>>(text, "storage");
    let storage = storage.map_err(|error| Mistake::new(name, &error))?;
    Ok(storage.and_then(|storage| storage.archive))
}

/// Reads one section by itself, so that a mistake in another hides none in this one.
pub(super) fn read_section<T: DeserializeOwned>(
    text: &str,
    key: &'static str,
) -> Result<Option<T>, serde_saphyr::Error> {
    read_key(text, key, PhantomData::<Option<T>>).map(Option::flatten)
}

/// Has `seed` read what stands at a key of the file; `None` if the key is not there.
pub(super) fn read_key<'de, S: DeserializeSeed<'de>>(
    text: &'de str,
    key: &'static str,
    seed: S,
) -> Result<Option<S::Value>, serde_saphyr::Error> {
    serde_saphyr::with_deserializer_from_str_with_options(text, yaml::limits(), |deserializer| {
        deserializer.deserialize_map(Only(key, seed))
    })
}

struct Reader<'a> {
    name: &'a str,
    text: &'a str,
    present: &'a [&'a str],
    mistakes: Vec<(&'static str, Mistake)>,
}

impl Reader<'_> {
    fn section<T: DeserializeOwned>(&mut self, key: &'static str) -> Option<T> {
        if !self.present.contains(&key) {
            return None;
        }
        read_section(self.text, key).unwrap_or_else(|error| {
            self.mistakes.push((key, Mistake::new(self.name, &error)));
            None
        })
    }
}

/// Reads one key of a mapping.
struct Only<S>(&'static str, S);

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for Only<S> {
    type Value = Option<S::Value>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (wanted, mut seed, mut section) = (self.0, Some(self.1), None);
        while let Some(key) = map.next_key::<String>()? {
            match seed.take_if(|_| key == wanted) {
                Some(seed) => section = Some(map.next_value_seed(seed)?),
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(section)
    }
}

impl<'de> Deserialize<'de> for PathPattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let path = String::deserialize(deserializer)?;
        match path.split_once('*').is_some_and(|(_, tail)| tail.contains('/')) {
            true => Err(refused(&format!(
                "invalid path {path:?}: wildcards are allowed only in the last segment"
            ))),
            false => Ok(Self(path)),
        }
    }
}
