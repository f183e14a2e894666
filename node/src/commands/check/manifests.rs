//! `varve check manifests`: translates the Prometheus Operator's objects as a node does. No server is contacted.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use alerting::rule_file::RuleFileOptions;
use anyhow::{Context, bail, ensure};
use clap::Args;
use config::ConfigFile;
use kubernetes::{Kind, ManifestFinding, ObjectId, check_manifests};

use crate::commands::output::{print, printable};

/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The files of a directory that are read, as by `kubectl apply`.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Manifests, and the configuration that applies to them.
#[derive(Debug, Args)]
pub(crate) struct ManifestCheck {
    /// YAML or JSON files, directories with such files, or `-` for standard input.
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

impl ManifestCheck {
    /// Checks every object, so that one mistake hides no other.
    pub(super) fn run(self) -> anyhow::Result<()> {
        let file =
            self.config_file.as_deref().map(ConfigFile::check).transpose()?.unwrap_or_default();
        let (mut errors, mut skipped, mut valid) = (Vec::new(), BTreeSet::new(), 0_usize);
        for path in self.paths()? {
            let name = if path == Path::new("-") {
                "standard input".into()
            } else {
                path.to_string_lossy()
            };
            let findings = match read(&path) {
                Ok(text) => check_manifests(&text, &file, &self.namespace),
                Err(error) => vec![ManifestFinding::Invalid(format!("cannot be read: {error}"))],
            };
            for finding in findings {
                match self.check_rules(finding, &file) {
                    ManifestFinding::Valid { id, count, warnings, .. } => {
                        print_valid(&name, &id, count, &warnings)?;
                        valid += 1;
                    }
                    ManifestFinding::Skipped(kind) => _ = skipped.insert(printable(&kind)),
                    ManifestFinding::Invalid(reason) => {
                        errors.push(printable(&format!("{name}: {reason}")));
                    }
                }
            }
        }
        if !skipped.is_empty() {
            print(&format!("skipped other kinds: {}", Vec::from_iter(skipped).join(", ")))?;
        }
        if !errors.is_empty() {
            bail!(errors.join("\n"));
        }
        if valid == 0 {
            print("found no ServiceMonitor, PodMonitor, Probe or PrometheusRule")?;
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

    fn paths(&self) -> anyhow::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for path in &self.files {
            if !path.is_dir() {
                paths.push(path.clone());
                continue;
            }
            let entries = std::fs::read_dir(path).and_then(|it| {
                it.map(|entry| Ok(entry?.path())).collect::<io::Result<BTreeSet<_>>>()
            });
            let entries = entries.with_context(|| format!("cannot read {}", path.display()))?;
            paths.extend(entries.into_iter().filter(|path| {
                path.extension().is_some_and(|own| EXTENSIONS.iter().any(|it| own == *it))
            }));
        }
        Ok(paths)
    }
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
