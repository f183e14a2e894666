//! What the configuration of a node says of rules and alerts, read and checked.

pub(crate) mod rule_files;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use alerting::kubernetes::KubernetesRules;
use alerting::record_key::key;
use alerting::rule_file::RuleFileOptions;
use alerting::zone::TimeZone;
use bytes::Bytes;
use config::{ConfigFile, GlobMatches};
use model::{Labels, TenantId};
use promql::parse::ParseOptions;

use self::rule_files::{GroupDefaults, propose_rules};
use crate::config::Config;
use crate::records::packed::pack;
use crate::routing::templates::local_zone;
use crate::routing::{AlertmanagerFile, CONFIGURATION};

/// The parts of a `prometheus.yml`, and of the files that it and the flags name, by which a ruler works.
#[derive(Debug, Clone)]
pub struct RulerSettings {
    /// `rule_files`, without those that have a mistake or are empty.
    pub(crate) rule_files: Vec<ProposedFile>,
    /// The paths of the empty ones. They may have been truncated, so they count as removed from this node only.
    pub(crate) empty_rule_files: BTreeSet<String>,
    /// The PrometheusRule objects. [`Self::read`] leaves them disabled: the node sets them before a ruler gets the settings.
    pub kubernetes_rules: Arc<KubernetesRules>,
    /// What the configuration says of scraping.
    pub(crate) scrape_jobs: ConfiguredJobs,
    /// That of `--alertmanager.config-file`, unless it has a mistake.
    pub(crate) alertmanager_file: Option<Arc<AlertmanagerFile>>,
    /// Why that file cannot be used at all.
    pub(crate) alertmanager_errors: Vec<String>,
    /// Whether all rule files could be read. Until they can, none counts as removed.
    pub(crate) is_complete: bool,
    /// The folders that `rule_files` names.
    pub(crate) rule_folders: BTreeMap<PathBuf, RuleFolder>,
    /// How many entries `rule_files` has; `None` if the configuration lacks that key.
    pub(crate) rule_patterns: Option<usize>,
    /// What holds for groups that do not say it themselves.
    pub(crate) defaults: GroupDefaults,
    /// `global.external_labels`.
    pub(crate) external_labels: Labels,
    /// Where people reach this node, without a slash at the end.
    pub(crate) external_url: String,
    /// The time zone of this process.
    pub(crate) local_zone: TimeZone,
    /// Whether `alerting` names Alertmanagers.
    pub(crate) has_alertmanagers: bool,
    /// Grows whenever somebody asks the node to read its files again. Then they hold, whether they have changed or not.
    pub(crate) requests: u64,
}

/// A file of a node, and the records that it asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProposedFile {
    /// Its path.
    pub(crate) name: String,
    /// The key of its record, or of all its records up to a slash.
    pub(crate) key: String,
    /// Values by key.
    pub(crate) records: BTreeMap<String, Bytes>,
}

/// The scrape jobs of a configuration.
#[derive(Debug, Clone)]
pub(crate) struct ConfiguredJobs {
    /// Those that are valid.
    pub(crate) names: BTreeSet<String>,
    /// Whether others were skipped.
    pub(crate) has_errors: bool,
    /// Whether it has jobs, or at least the key `scrape_configs`.
    pub(crate) is_listed: bool,
}

impl ConfiguredJobs {
    pub(crate) fn new(file: &ConfigFile) -> Self {
        let jobs = file.scrape_settings(None).jobs;
        Self {
            names: jobs.iter().map(|job| job.name.clone()).collect(),
            has_errors: file.scrape_errors().next().is_some(),
            is_listed: !jobs.is_empty() || file.sections().scrape_configs.is_some(),
        }
    }
}

/// A folder in which rule files are looked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RuleFolder {
    /// Distinguishes it from other folders that have had its path, such as the mount point below a volume. `None` if it does
    /// not exist, or cannot be read.
    pub(crate) id: Option<String>,
    pub(crate) has_files: bool,
    /// Whether a pattern selects its subdirectories.
    pub(crate) is_ancestor: bool,
}

/// What [`RulerSettings`] are read from.
#[derive(Debug, Clone, Copy)]
pub struct SettingsSource<'a> {
    /// The node's `prometheus.yml`.
    pub file: &'a ConfigFile,
    /// The ruler's flags.
    pub config: &'a Config,
    /// Whether the files are read that these name. Only a process that evaluates rules needs them.
    pub reads_files: bool,
    /// The parts of PromQL that are enabled.
    pub promql: ParseOptions,
    /// Where people reach this node.
    pub external_url: &'a str,
    /// How often somebody has asked the node to read its files again.
    pub requests: u64,
}

impl RulerSettings {
    /// Reads the files that the configuration names. This blocks. Returns also what is wrong with them, a line each: what it
    /// concerns is left out.
    #[must_use]
    pub fn read(source: &SettingsSource<'_>) -> (Self, Vec<String>) {
        let SettingsSource { file, config, reads_files, promql, external_url, requests } = *source;
        let (defaults, tenant) = (GroupDefaults::new(file), config.tenant_of_files());
        let options = RuleFileOptions { promql, ..RuleFileOptions::default() };
        let (mut rule_files, mut mistakes) = (Vec::new(), file.rule_errors().collect::<Vec<_>>());
        let paths = if reads_files { file.rule_files() } else { Some(GlobMatches::default()) };
        let (is_known, paths) = (paths.is_some(), paths.unwrap_or_default());
        mistakes.extend(paths.malformed.iter().map(|error| format!("rule_files: {error}")));
        let mut empty_rule_files = BTreeSet::new();
        for path in &paths.files {
            let name = path.display().to_string();
            let proposed = match read_text(path) {
                // Prometheus passes over it as well.
                None => continue,
                Some(Err(error)) => Err(vec![error]),
                Some(Ok(text)) if is_empty(&text) => {
                    tracing::warn!(
                        file = name,
                        "this rule file is empty; its rules are removed only if no other node's copy has rules"
                    );
                    empty_rule_files.insert(name);
                    continue;
                }
                Some(Ok(text)) => propose_rules(&name, &text, &tenant, defaults, &options),
            };
            match proposed {
                Ok(proposed) => rule_files.push(proposed),
                Err(errors) => mistakes.extend(errors),
            }
        }
        let is_complete = mistakes.is_empty() && is_known;
        let path = config.notifications.alertmanager_config_file.as_deref().filter(|_| reads_files);
        let (alertmanager_file, alertmanager_errors) = match path.map(AlertmanagerFile::read) {
            None => (None, vec![]),
            Some(Ok(file)) => {
                file.log_warnings();
                (Some(Arc::new(file)), vec![])
            }
            Some(Err(error)) => (None, vec![error]),
        };
        mistakes.extend(alertmanager_errors.iter().cloned());
        let alerting = file.sections().alerting.as_ref();
        let alertmanagers = alerting.and_then(|alerting| alerting.alertmanagers.as_ref());
        let settings = Self {
            rule_folders: rule_folders(&paths, &rule_files),
            rule_patterns: file.sections().rule_files.as_ref().map(Vec::len),
            rule_files,
            empty_rule_files,
            kubernetes_rules: Arc::default(),
            scrape_jobs: ConfiguredJobs::new(file),
            alertmanager_file,
            alertmanager_errors,
            is_complete,
            defaults,
            external_labels: file.external_labels(),
            external_url: external_url.trim_end_matches('/').to_owned(),
            local_zone: local_zone(),
            has_alertmanagers: alertmanagers.is_some_and(|entries| !entries.is_empty()),
            requests,
        };
        (settings, mistakes)
    }

    /// What is wrong with the templates of notifications, a line each. Only the receivers that use them fail.
    #[must_use]
    pub fn template_errors(&self) -> &[String] {
        self.alertmanager_file
            .as_deref()
            .map_or(&[], |file| file.templates.report.invalid.as_slice())
    }

    /// Its `alertmanager.yml`, if it has one, as the configuration of a tenant.
    pub(crate) fn alertmanager_files(&self, tenant: &TenantId) -> Vec<ProposedFile> {
        let files = self.alertmanager_file.iter().map(|file| {
            let key = key(CONFIGURATION, &[tenant.as_str()]);
            let records =
                BTreeMap::from([(key.clone(), pack(&file.record(&self.external_labels)))]);
            ProposedFile { name: file.path.clone(), key, records }
        });
        files.collect()
    }

    /// The directory whose listing shows whether a rule file exists: its own, or else the one in which a pattern would find
    /// that. `None` if `rule_files` searches neither.
    pub(crate) fn folder_of(&self, file: &str) -> Option<&RuleFolder> {
        let parent = Path::new(file).parent()?;
        let mut above = parent.ancestors().filter_map(|path| self.rule_folders.get(path));
        self.rule_folders.get(parent).or_else(|| above.find(|folder| folder.is_ancestor))
    }
}

fn rule_folders(searched: &GlobMatches, found: &[ProposedFile]) -> BTreeMap<PathBuf, RuleFolder> {
    let folders = searched.directories.union(&searched.ancestors).map(|folder| {
        let is_ancestor = searched.ancestors.contains(folder);
        let mut parents = found.iter().filter_map(|file| Path::new(&file.name).parent());
        let has_files = parents.any(|it| it == folder || (is_ancestor && it.starts_with(folder)));
        // The folder of a relative path may be the empty path.
        let id = folder_id(&folder.join(".")).filter(|_| !searched.unreadable.contains_key(folder));
        (folder.clone(), RuleFolder { id, has_files, is_ancestor })
    });
    folders.collect()
}

fn folder_id(path: &Path) -> Option<String> {
    let metadata = fs::read_dir(path).and_then(|_| fs::metadata(path)).ok()?;
    // Inodes are reused, and the number of a device may change with a reboot.
    let created = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let origin = created.map_or(u128::from(metadata.dev()), |created| created.as_nanos());
    Some(format!("{}-{origin}", metadata.ino()))
}

/// Whether a rule file ends before its first group. `groups: []` is explicit, and not empty.
fn is_empty(text: &str) -> bool {
    let lines = text.split(['\n', '\r', '\u{85}']).filter_map(|line| line.split('#').next());
    let mut words = lines.flat_map(str::split_whitespace);
    words.all(|word| matches!(word, "---" | "groups:" | "-") || word.starts_with('&'))
}

/// `None` if there is no such file.
fn read_text(path: &Path) -> Option<Result<String, String>> {
    match config::read_file(path).and_then(|bytes| config::decode_text(&bytes)) {
        Ok(text) => Some(Ok(text)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            tracing::warn!(file = %path.display(), %error, "rule_files lists a file that does not exist");
            None
        }
        Err(error) => Some(Err(format!("cannot read {}: {error}", path.display()))),
    }
}
