//! The configuration file: a stock `prometheus.yml` is accepted as it is.
//!
//! Settings of a node are flags and `VARVE_…` variables; the file holds what is a document by nature
//! (what to scrape, which rules to run). A section that this version does not act on yet is accepted with a
//! warning that names it and says what to do instead. It is read all the same, to its last key:
//!
//! ```text
//!  text ──► outline    what a node starts with: known sections, external labels
//!       ──► archive    how long the archive keeps samples: refused if it is wrong
//!       ──► query      other systems that queries read: rejected if it is wrong
//!       ──► sections   every key that Prometheus knows, typed and checked ─► shown   what /api/v1/status/config answers
//!       ──► jobs       what is scraped, each by itself; those of other files as well
//! ```
//!
//! What becomes of a mistake depends on who reads the file. A node that starts with it leaves out what has it, because an
//! earlier version may have started with the same file. A reload with a mistake in what is scraped or forwarded changes
//! nothing. `varve check config` refuses every mistake.
//!
//! Other files, such as `alertmanager.yml` and the web configuration, are defined by the crates that use them, from the
//! same parts: [`yaml`], [`values`], [`inline`](mod@inline) and [`mistake`]. [`parse_duration`] and the other parsers
//! read the values of flags. This crate has no async runtime and opens no connection.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::Labels;

pub mod aws_error;
pub mod distinct;
mod encoding;
mod excerpt;
mod flag;
mod generated;
mod glob;
pub mod inline;
mod jobs;
pub mod json;
mod location;
pub mod mistake;
mod named;
mod outline;
mod range;
pub mod referenced_files;
mod retention;
pub mod scrape_job;
pub mod sections;
pub mod shown;
mod unused;
pub mod values;
mod variables;
pub mod yaml;

use inline::Checked;
use jobs::JobReader;
use mistake::Mistake;
use named::NamedFiles;
use outline::Outline;
use scrape_job::{KubernetesJobs, ScrapeJob, ScrapeSettings};
use sections::global::{EVALUATION_INTERVAL, Global};
use sections::{Archive, Sections};
use yaml::{Dialect, YamlDocument};

pub use encoding::{decode_text, decode_text_lossy};
pub use excerpt::without_passwords;
pub use flag::{parse_bytes, parse_count, parse_duration, parse_ms};
pub use glob::{GlobMatches, glob, glob_matches, matching};
pub use location::{open_file, read_file};
pub use range::{RangeError, check_durations_ms, check_numbers};
pub use retention::{
    ArchiveRetention, RETENTION_DELAY_MS, RETENTION_MS_MAX, RETENTION_MS_MIN, RequestedRetention,
    RetentionOverride, SeriesSetting, TierAges, TsdbRetention, larger_size_limit, retention_age_ms,
};

/// A configuration file that a node can start with.
#[derive(Debug, Default)]
pub struct ConfigFile {
    external_labels: Labels,
    archive_retention: ArchiveRetention,
    lists_archive_overrides: bool,
    tsdb_retention: TsdbRetention,
    out_of_order_window_ms: Option<i64>,
    jobs: Vec<Arc<ScrapeJob>>,
    /// Whether `global` has a mistake, so that nobody knows what the jobs inherit.
    has_wrong_global: bool,
    /// In what is scraped, and how.
    scrape_mistakes: Vec<Mistake>,
    /// In `rule_files` and `alerting`.
    rule_mistakes: Vec<Mistake>,
    /// In `remote_write`.
    forward_mistakes: Vec<Mistake>,
    /// In `remote_read`.
    read_mistakes: Vec<Mistake>,
    /// In `otlp`.
    otlp_mistakes: Vec<Mistake>,
    /// In sections that have no effect.
    mistakes: Vec<Mistake>,
    /// One line for each section that has no effect.
    unused: Vec<String>,
    /// Files with jobs that are not there.
    missing: Vec<Mistake>,
    named: NamedFiles,
    shown: String,
    sections: Sections,
}

/// Why a configuration file was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not there or may not be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// It is not YAML, or holds a key or value that has no place in it.
    #[error("{} is not a valid configuration:\n{snippet}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The places and the reasons.
        snippet: String,
    },
}

impl ConfigFile {
    /// Reads a file to start a node with, and those with jobs that it names. What is wrong in them is left out, and told by
    /// [`Self::scrape_errors`], [`Self::forward_errors`] and [`Self::warnings`].
    ///
    /// # Errors
    /// When it cannot be read, or a node cannot start with it; the text shows the place.
    pub fn load(path: &Path) -> Result<Self, Error> {
        let mut file = Self::read(path)?;
        file.add_named_jobs();
        Ok(file)
    }

    /// Reads a configuration from a text, and no other file.
    ///
    /// # Errors
    /// When a node cannot start with it.
    pub fn from_text(name: &str, text: &str) -> Result<Self, Mistake> {
        Self::parse(name, text, variable)
    }

    fn read(path: &Path) -> Result<Self, Error> {
        let file = Self::from_text(&path.display().to_string(), &read_text(path)?);
        file.map_err(|mistake| Error::invalid(path, [&mistake]))
    }

    /// Reads a file for a node that runs already.
    ///
    /// # Errors
    /// As [`Self::load`], and for mistakes in what is scraped or forwarded, in `rule_files` and in `alerting`.
    pub fn reload(path: &Path) -> Result<Self, Error> {
        let file = Self::load(path)?;
        let mistakes = file.scrape_mistakes.iter().chain(&file.rule_mistakes);
        let mut mistakes = mistakes.chain(&file.forward_mistakes).peekable();
        match mistakes.peek() {
            Some(_) => Err(Error::invalid(path, mistakes)),
            None => Ok(file),
        }
    }

    /// Reads a file and its `scrape_config_files`, and rejects any mistake in them.
    ///
    /// # Errors
    /// As [`Self::load`], and for the first mistake in each section and job.
    pub fn check(path: &Path) -> Result<Self, Error> {
        Self::load(path)?.without_mistakes(path)
    }

    /// As [`Self::check`], but reads no other file.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_syntax(path: &Path) -> Result<Self, Error> {
        Self::read(path)?.without_mistakes(path)
    }

    fn without_mistakes(self, path: &Path) -> Result<Self, Error> {
        if self.mistakes().next().is_some() {
            return Err(Error::invalid(path, self.mistakes()));
        }
        Ok(self)
    }

    /// The mistakes in all sections, which [`Self::check`] rejects.
    pub fn mistakes(&self) -> impl Iterator<Item = &Mistake> {
        let mistakes = [
            &self.scrape_mistakes,
            &self.rule_mistakes,
            &self.forward_mistakes,
            &self.read_mistakes,
            &self.otlp_mistakes,
            &self.mistakes,
        ];
        mistakes.into_iter().flatten()
    }

    /// A number for all that stands in a file and in those that it names: another one if anything has changed.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn digest(path: &Path) -> Result<u64, Error> {
        let text = read_text(path)?;
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        if let Ok(document) = YamlDocument::parse(&text, Dialect::V2) {
            let keys = ["rule_files", "scrape_config_files"];
            let (sections, _) = Sections::read(&path.display().to_string(), &document, &keys);
            NamedFiles::new(&sections).hash(&mut hasher);
        }
        Ok(hasher.finish())
    }

    fn parse(name: &str, text: &str, value_of: impl Fn(&str) -> String) -> Result<Self, Mistake> {
        let in_error = |error| Mistake::new(name, &error);
        let document = YamlDocument::parse(text, Dialect::V2).map_err(in_error)?;
        let outline: Outline = document.read().map_err(in_error)?;
        let external_labels = Labels::from_pairs(
            outline
                .external_labels()
                .map(|(name, value)| (name, variables::expand(value, &value_of))),
        );
        let archive = sections::read_archive(name, &document)?;
        let present = outline.sections();
        let (mut sections, mistakes) = Sections::read(name, &document, &present);
        if present.contains(&"query") {
            sections.query = sections::read_query(name, &document)?;
        }
        sections.kubernetes_resources = sections::kubernetes::read(name, &document)?;
        let mut file = Self {
            has_wrong_global: sections.global.is_none() && present.contains(&"global"),
            external_labels,
            archive_retention: archive.as_ref().map(Archive::retention).unwrap_or_default(),
            lists_archive_overrides: archive.as_ref().is_some_and(|it| it.overrides.is_some()),
            tsdb_retention: sections::read_tsdb_retention(
                &document,
                sections.storage.as_ref().map(|Checked(storage)| storage),
            ),
            out_of_order_window_ms: sections::read_out_of_order_window_ms(&document),
            unused: unused::sections(&present, &sections),
            named: NamedFiles::new(&sections),
            ..Self::default()
        };
        for (key, mistake) in mistakes {
            match key {
                "global" | "scrape_config_files" => file.scrape_mistakes.push(mistake),
                "rule_files" | "alerting" => file.rule_mistakes.push(mistake),
                "remote_write" => file.forward_mistakes.push(mistake),
                "remote_read" => file.read_mistakes.push(mistake),
                "otlp" => file.otlp_mistakes.push(mistake),
                _ => file.mistakes.push(mistake),
            }
        }
        file.unused.extend(unused::empty_section(&document));
        file.unused.extend(document.check_end().err().map(|error| in_error(error).line));
        if present.contains(&"scrape_configs") {
            sections.scrape_configs =
                Some(file.add_jobs(&sections, |jobs| jobs.read(name, &document)));
        }
        file.shown = shown::yaml(&sections, &file.external_labels)
            .map_err(|reason| Mistake::between_lines(name, &reason))?;
        file.sections = sections;
        Ok(file)
    }

    fn add_named_jobs(&mut self) {
        let sections = std::mem::take(&mut self.sections);
        let GlobMatches { files: paths, malformed, .. } = self.named.jobs();
        let mistake = |reason: &String| Mistake::between_lines("scrape_config_files", reason);
        self.scrape_mistakes.extend(malformed.iter().map(mistake));
        self.add_jobs(&sections, |jobs| paths.iter().for_each(|path| jobs.read_file(path)));
        self.sections = sections;
    }

    fn add_jobs<T>(
        &mut self,
        sections: &Sections,
        read: impl FnOnce(&mut JobReader<'_>) -> T,
    ) -> T {
        let usual = Global::default();
        let global = sections.global.as_ref().map_or(&usual, |Checked(global)| global);
        let mut reader = JobReader::new(global, std::mem::take(&mut self.jobs));
        let read = read(&mut reader);
        self.jobs = reader.jobs;
        self.scrape_mistakes.extend(reader.mistakes);
        self.missing.extend(reader.missing);
        self.unused.extend(reader.warnings);
        read
    }

    /// What is scraped. A job is scraped as the file says, or not at all.
    #[must_use]
    pub fn scrape_settings(&self, external_url: Option<String>) -> ScrapeSettings {
        let jobs = if self.has_wrong_global { vec![] } else { self.jobs.clone() };
        let (external_labels, kubernetes) = (self.external_labels(), KubernetesJobs::Disabled);
        ScrapeSettings { jobs, external_labels, external_url, kubernetes, outdated_jobs: vec![] }
    }

    /// The labels that tell this node's series from those of others, with environment variables expanded.
    #[must_use]
    pub fn external_labels(&self) -> Labels {
        self.external_labels.clone()
    }

    /// `global.evaluation_interval`. As in Prometheus, zero stands for the default.
    #[must_use]
    pub fn evaluation_interval_ms(&self) -> i64 {
        let global = self.sections.global.as_ref();
        let interval = global.and_then(|Checked(global)| global.evaluation_interval);
        interval.filter(|interval| interval.ms > 0).unwrap_or(EVALUATION_INTERVAL).ms
    }

    /// How long the archive keeps samples, as far as the file says.
    #[must_use]
    pub const fn archive_retention(&self) -> &ArchiveRetention {
        &self.archive_retention
    }

    /// `storage.tsdb.retention`.
    #[must_use]
    pub const fn tsdb_retention(&self) -> &TsdbRetention {
        &self.tsdb_retention
    }

    /// `storage.exemplars.max_exemplars`, if it is positive.
    #[must_use]
    pub fn exemplars_max(&self) -> Option<u64> {
        let Checked(storage) = self.sections.storage.as_ref()?;
        u64::try_from(storage.exemplars.as_ref()?.max_exemplars?).ok().filter(|count| *count > 0)
    }

    /// `storage.tsdb.out_of_order_time_window`, if it is set.
    #[must_use]
    pub const fn out_of_order_window_ms(&self) -> Option<i64> {
        self.out_of_order_window_ms
    }

    /// Whether it has `storage.archive.overrides`, even if as an empty list.
    #[must_use]
    pub const fn lists_archive_overrides(&self) -> bool {
        self.lists_archive_overrides
    }

    /// All sections, down to the last key. One that is not valid is absent.
    #[must_use]
    pub const fn sections(&self) -> &Sections {
        &self.sections
    }

    /// The configuration as YAML, without comments, its secrets covered. A section with a mistake is left
    /// out.
    #[must_use]
    pub fn shown(&self) -> &str {
        &self.shown
    }

    /// One line for each mistake because of which something is not scraped.
    pub fn scrape_errors(&self) -> impl Iterator<Item = String> {
        let what = if self.has_wrong_global { "nothing is" } else { "affected jobs are not" };
        let mistakes = self.scrape_mistakes.iter();
        mistakes.map(move |mistake| format!("{}; {what} scraped until it is fixed", mistake.line))
    }

    /// The files with rules that this one names. One that is named without a star may be missing. `None` if a mistake leaves
    /// open which they are, or what their rules inherit.
    #[must_use]
    pub fn rule_files(&self) -> Option<GlobMatches> {
        (self.rule_mistakes.is_empty() && !self.has_wrong_global).then(|| self.named.rules())
    }

    /// The patterns in `rule_files` that match no file, joined to the directory of this file. As in Prometheus, they are
    /// valid, although a typo in one removes rules. This blocks.
    pub fn unmatched_rule_patterns(&self) -> impl Iterator<Item = &Path> {
        self.named.unmatched_rules()
    }

    /// One line for each mistake because of which rules or Alertmanagers are not taken up.
    pub fn rule_errors(&self) -> impl Iterator<Item = String> {
        let mistakes = self.rule_mistakes.iter();
        mistakes
            .map(|mistake| format!("{}; rules remain unchanged until it is fixed", mistake.line))
    }

    /// One line for a mistake because of which nothing is forwarded.
    pub fn forward_errors(&self) -> impl Iterator<Item = String> {
        let mistakes = self.forward_mistakes.iter();
        mistakes.map(|mistake| format!("{}; nothing is forwarded until it is fixed", mistake.line))
    }

    /// The mistake because of which `remote_read` is ignored.
    #[must_use]
    pub fn remote_read_mistake(&self) -> Option<&Mistake> {
        self.read_mistakes.first()
    }

    /// The `otlp` section, unless it is absent or invalid.
    #[must_use]
    pub fn otlp(&self) -> Option<&sections::otlp::Otlp> {
        self.sections.otlp.as_ref().map(|Checked(section)| section)
    }

    /// The mistake because of which `otlp` is ignored.
    #[must_use]
    pub fn otlp_mistake(&self) -> Option<&Mistake> {
        self.otlp_mistakes.first()
    }

    /// One line for each other mistake, and one for whatever is there and has no effect in this version.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mistakes = self.mistakes.iter().map(|mistake| {
            format!("{}; a later version that uses this section will reject the file", mistake.line)
        });
        let ignored =
            |it: &Mistake| format!("{}; remote_read is ignored until it is fixed", it.line);
        let mistakes = mistakes.chain(self.read_mistakes.iter().map(ignored));
        let defaults =
            |it: &Mistake| format!("{}; otlp uses its defaults until it is fixed", it.line);
        let mistakes = mistakes.chain(self.otlp_mistakes.iter().map(defaults));
        let missing = self.missing.iter().map(|mistake| mistake.line.clone());
        let of_jobs = self.jobs.iter().flat_map(|job| unused::discovery(job));
        mistakes.chain(missing).chain(self.unused.iter().cloned()).chain(of_jobs).collect()
    }
}

impl Error {
    /// The error for a file with these mistakes.
    pub fn invalid<'a>(path: &Path, mistakes: impl IntoIterator<Item = &'a Mistake>) -> Self {
        let snippets: Vec<_> = mistakes.into_iter().map(ToString::to_string).collect();
        Self::Invalid { path: path.to_owned(), snippet: snippets.join("\n\n") }
    }
}

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark. The mark is removed.
///
/// # Errors
/// When it cannot be read or decoded.
pub fn read_text(path: &Path) -> Result<String, Error> {
    let in_error = |source| Error::Read { path: path.to_owned(), source };
    read_file(path).and_then(|bytes| decode_text(&bytes)).map_err(in_error)
}

/// The value of a variable of the environment; empty when it is not set, which is reported.
fn variable(name: &str) -> String {
    let value = std::env::var_os(name).unwrap_or_default();
    if value.is_empty() {
        tracing::warn!(variable = name, "an external label references a variable that is not set");
    }
    value.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests;
