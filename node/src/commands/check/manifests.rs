//! `varve check manifests`: translates the Prometheus Operator's objects as a node does. No server is contacted.
//!
//! A file on the command line must be a manifest. A directory may also contain other files, as a GitOps repository does.

mod unrendered;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use alerting::rule_file::RuleFileOptions;
use anyhow::{bail, ensure};
use clap::Args;
use config::ConfigFile;
use kubernetes::{Kind, ManifestFinding, ObjectId, check_manifests};

use crate::commands::output::{print, printable};
use crate::file_tree::find_files;

/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The files of a directory that are read, as by `kubectl apply`.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

const NO_OBJECTS: &str =
    "found no ServiceMonitor, PodMonitor, Probe, ScrapeConfig or PrometheusRule";
const WITHOUT_KIND: &str = "not a Kubernetes manifest, because it has no kind; for other files, use varve check \
    rules or varve check config";
const HELM_TEMPLATE: &str = "a Helm template; use helm template CHART | varve check manifests -";
const KUSTOMIZE_PATCH: &str =
    "a Kustomize patch; use kubectl kustomize DIRECTORY | varve check manifests -";

/// Manifests, and the configuration that applies to them.
#[derive(Debug, Args)]
pub(crate) struct ManifestCheck {
    /// YAML or JSON files, directories that are searched recursively, or `-` for standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Configuration file whose `global` and `kubernetes_resources` sections apply.
    #[arg(long = "config.file", value_name = "FILE")]
    config_file: Option<PathBuf>,
    /// Namespace of the objects that name none.
    #[arg(long, default_value = "default", value_name = "NAME")]
    namespace: String,
    /// Experimental PromQL features that are enabled on the nodes, separated by commas.
    #[arg(long = "enable-feature", value_name = "NAMES")]
    features: Vec<String>,
}

/// The results of all files.
#[derive(Default)]
struct Summary {
    valid_count: usize,
    skipped_kinds: BTreeSet<String>,
    without_kind_count: usize,
    errors: Vec<String>,
}

impl ManifestCheck {
    /// Checks every object, so that one mistake hides no other.
    pub(super) fn run(self) -> anyhow::Result<()> {
        let file =
            self.config_file.as_deref().map(ConfigFile::check).transpose()?.unwrap_or_default();
        let files = find_files(&self.files, &EXTENSIONS);
        let patches: BTreeSet<PathBuf> =
            files.iter().filter_map(|(path, _)| unrendered::patches(path)).flatten().collect();
        let mut summary = Summary::default();
        let mut with_objects = BTreeSet::<PathBuf>::new();
        for (path, found) in files {
            let name = if path == Path::new("-") {
                "standard input".into()
            } else {
                path.to_string_lossy()
            };
            let text = match found.map_err(anyhow::Error::from).and_then(|()| read(&path)) {
                Ok(text) => text,
                Err(error) => {
                    summary.reject(&name, &format!("cannot be read: {error}"));
                    continue;
                }
            };
            let is_named = self.files.contains(&path);
            let canonical = path.canonicalize().unwrap_or_default();
            if !is_named && unrendered::is_helm_template(&canonical, &text) {
                print_unchecked(&name, HELM_TEMPLATE)?;
            } else if !is_named && patches.contains(&canonical) {
                print_unchecked(&name, KUSTOMIZE_PATCH)?;
            } else {
                for finding in check_manifests(&text, &file, &self.namespace) {
                    let is_object = matches!(
                        finding,
                        ManifestFinding::Valid { .. } | ManifestFinding::Invalid(_)
                    );
                    with_objects.extend(is_object.then(|| canonical.clone()));
                    summary.add(&name, self.check_rules(finding, &file), is_named)?;
                }
            }
        }
        if !with_objects.is_empty() {
            self.print_empty_directories(&with_objects)?;
        }
        summary.finish(self.files.iter().any(|path| path.is_dir()))
    }

    /// Names the directories on the command line that contain none of the canonical paths `with_objects`.
    fn print_empty_directories(&self, with_objects: &BTreeSet<PathBuf>) -> anyhow::Result<()> {
        for directory in self.files.iter().filter(|path| path.is_dir()) {
            // Each is searched separately, because directories can share files.
            let files = find_files(std::slice::from_ref(directory), &EXTENSIONS);
            let mut paths = files.iter().filter_map(|(path, _)| path.canonicalize().ok());
            if !paths.any(|path| with_objects.contains(&path)) {
                print(&printable(&format!("{}: {NO_OBJECTS}", directory.display())))?;
            }
        }
        Ok(())
    }

    /// Makes a PrometheusRule invalid if a ruler would not store it.
    fn check_rules(&self, finding: ManifestFinding, file: &ConfigFile) -> ManifestFinding {
        let ManifestFinding::Valid { id, rules: Some(rules), .. } = &finding else {
            return finding;
        };
        let querier = querier::Config { features: self.features.clone(), ..Default::default() };
        let options = RuleFileOptions { promql: querier.parse_options(), ..Default::default() };
        let name = (id.namespace.as_str(), id.name.as_str());
        match ruler::check_rule_object(name, rules, file, &options) {
            Ok(()) => finding,
            Err(reason) => ManifestFinding::Invalid(format!("{id}: {reason}")),
        }
    }
}

impl Summary {
    /// `is_named` is whether the file itself is on the command line.
    fn add(&mut self, file: &str, finding: ManifestFinding, is_named: bool) -> anyhow::Result<()> {
        match finding {
            ManifestFinding::Valid { id, count, warnings, .. } => {
                print_valid(file, &id, count, &warnings)?;
                self.valid_count += 1;
            }
            ManifestFinding::Skipped(kind) => _ = self.skipped_kinds.insert(printable(&kind)),
            ManifestFinding::WithoutKind if !is_named => self.without_kind_count += 1,
            ManifestFinding::WithoutKind => self.reject(file, WITHOUT_KIND),
            ManifestFinding::Unparsed(reason) if !is_named => print_unchecked(file, &reason)?,
            ManifestFinding::Unparsed(reason) | ManifestFinding::Invalid(reason) => {
                self.reject(file, &reason);
            }
        }
        Ok(())
    }

    fn reject(&mut self, file: &str, reason: &str) {
        self.errors.push(printable(&format!("{file}: {reason}")));
    }

    fn finish(self, has_directory: bool) -> anyhow::Result<()> {
        let has_other_kinds = !self.skipped_kinds.is_empty();
        if has_other_kinds {
            let kinds = Vec::from_iter(self.skipped_kinds).join(", ");
            print(&format!("skipped other kinds: {kinds}"))?;
        }
        if self.without_kind_count > 0 {
            print(&format!("skipped documents without a kind: {}", self.without_kind_count))?;
        }
        if !self.errors.is_empty() {
            bail!(self.errors.join("\n"));
        }
        if self.valid_count == 0 {
            // A commit hook passes every changed manifest, and many charts have no monitor.
            ensure!(has_other_kinds && !has_directory, "{NO_OBJECTS}");
            print(NO_OBJECTS)?;
        }
        Ok(())
    }
}

fn print_unchecked(file: &str, reason: &str) -> anyhow::Result<()> {
    print(&printable(&format!("{file}: not checked: {reason}")))
}

fn print_valid(file: &str, id: &ObjectId, count: usize, warnings: &[String]) -> anyhow::Result<()> {
    let unit = if id.kind == Kind::PrometheusRule { "rule groups" } else { "jobs" };
    print(&printable(&format!("{file}: {id} is valid; {unit}: {count}")))?;
    warnings.iter().try_for_each(|it| print(&format!("  warning: {}", printable(it))))
}

fn read(path: &Path) -> anyhow::Result<String> {
    let input: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin().lock()),
        false => Box::new(config::open_file(path)?),
    };
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "it is larger than {} MiB", FILE_BYTES_MAX >> 20);
    Ok(config::decode_text(&bytes)?)
}
