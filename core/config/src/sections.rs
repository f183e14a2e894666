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
pub mod kubernetes;
pub mod otlp;
pub mod query;
pub mod relabel;
pub mod remote;
pub mod runtime;
pub mod scrape;
pub mod storage;
pub mod tracing;

use std::path::Path;

use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};

use super::distinct::Distinct;
use super::inline::Checked;
use super::jobs::ShownJobs;
use super::mistake::{Mistake, refused};
use super::retention::{TsdbRetention, retention_age_ms};
use super::values::{Period, join_folder};
use super::yaml::{Dialect, YamlDocument};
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
    pub kubernetes_resources: Option<Http<kubernetes::KubernetesResources>>,
    pub alerting: Option<alerting::Alerting>,
    pub remote_write: Option<Distinct<Http<remote::RemoteWrite>>>,
    pub remote_read: Option<Distinct<Http<remote::RemoteRead>>>,
    pub query: Option<query::QuerySection>,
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
struct ArchiveOf {
    archive: Option<Archive>,
}

impl Sections {
    /// Reads the sections that are `present` in a file, but for the jobs. Returns the valid ones, and the first mistake in
    /// each of the others, with its key.
    pub(super) fn read(
        name: &str,
        document: &YamlDocument<'_>,
        present: &[&str],
    ) -> (Self, Vec<(&'static str, Mistake)>) {
        let mut reader = Reader { name, document, present, mistakes: Vec::new() };
        let mut sections = Self {
            global: reader.section("global"),
            runtime: reader.section("runtime"),
            rule_files: reader.section("rule_files"),
            scrape_config_files: reader.section("scrape_config_files"),
            scrape_configs: None,
            kubernetes_resources: None,
            alerting: reader.section("alerting"),
            remote_write: reader.section("remote_write"),
            remote_read: reader.section("remote_read"),
            query: None,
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
}

/// Reads `storage.tsdb.out_of_order_time_window` alone, so that a mistake elsewhere in `storage` rejects no late samples.
pub(super) fn read_out_of_order_window_ms(document: &YamlDocument<'_>) -> Option<i64> {
    #[derive(Deserialize)]
    struct Storage {
        tsdb: Tsdb,
    }
    #[derive(Deserialize)]
    struct Tsdb {
        out_of_order_time_window: Period,
    }
    Some(document.read_key::<Storage>("storage").ok()??.tsdb.out_of_order_time_window.ms)
}

/// Reads `storage.tsdb.retention`. `storage` is the section if it is valid. Otherwise `time` is read alone, so that a mistake
/// elsewhere costs no samples.
pub(super) fn read_tsdb_retention(
    document: &YamlDocument<'_>,
    storage: Option<&storage::Storage>,
) -> TsdbRetention {
    #[derive(Deserialize)]
    struct Section {
        tsdb: Tsdb,
    }
    #[derive(Deserialize)]
    struct Tsdb {
        retention: Retention,
    }
    #[derive(Deserialize)]
    struct Retention {
        time: Period,
    }
    let section = document.read_key::<Section>("storage").ok().flatten();
    let is_set = document.read_key::<serde::de::IgnoredAny>("storage").is_ok_and(|it| it.is_some());
    let valid = storage.and_then(|storage| storage.tsdb.as_ref()?.retention.as_ref());
    TsdbRetention {
        age_ms: section.map(|it| retention_age_ms(it.tsdb.retention.time.ms)),
        bytes: valid.and_then(|it| it.size).map(|size| size.bytes),
        percentage: valid.and_then(|it| it.percentage).filter(|percent| *percent > 0.0),
        is_uncertain: (is_set && storage.is_none())
            || document.check_not_ignored("retention").is_err(),
    }
}

/// Reads `storage.archive`. A mistake elsewhere in `storage` is none here: a node has started with it before.
pub(super) fn read_archive(
    name: &str,
    document: &YamlDocument<'_>,
) -> Result<Option<Archive>, Mistake> {
    // Ignoring a retention could delete samples.
    document.check_not_ignored("archive").map_err(|error| Mistake::new(name, &error))?;
    let storage = document.root().entry("storage");
    if storage.is_none_or(|storage| storage.node.entry("archive").is_none()) {
        return Ok(None);
    }
    let storage = document.in_dialect(Dialect::Own).read_key::<ArchiveOf>("storage");
    let storage = storage.map_err(|error| Mistake::new(name, &error))?;
    Ok(storage.and_then(|storage| storage.archive))
}

/// Reads `query`. A node does not start with a mistake in it, because its results would silently lack sources.
pub(super) fn read_query(
    name: &str,
    document: &YamlDocument<'_>,
) -> Result<Option<query::QuerySection>, Mistake> {
    let query = document.in_dialect(Dialect::Own).read_key::<query::QuerySection>("query");
    let Some(mut query) = query.map_err(|error| Mistake::new(name, &error))? else {
        return Ok(None);
    };
    let folder = Path::new(name).parent().unwrap_or_else(|| Path::new(""));
    query.sources.iter_mut().flatten().for_each(|source| source.inline.set_folder(folder));
    name.clone_into(&mut query.file);
    Ok(Some(query))
}

struct Reader<'a, 't> {
    name: &'a str,
    document: &'a YamlDocument<'t>,
    present: &'a [&'a str],
    mistakes: Vec<(&'static str, Mistake)>,
}

impl Reader<'_, '_> {
    fn section<T: DeserializeOwned>(&mut self, key: &'static str) -> Option<T> {
        if !self.present.contains(&key) {
            return None;
        }
        self.document.read_key(key).unwrap_or_else(|error| {
            self.mistakes.push((key, Mistake::new(self.name, &error)));
            None
        })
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
