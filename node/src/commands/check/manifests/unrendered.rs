//! Recognizes the files that become manifests only through Helm or Kustomize.
//!
//! A chart or a kustomization must claim the file. Guessing from its content could hide an invalid object.

use std::path::{Path, PathBuf};

use config::yaml::{Dialect, YamlDocument};
use serde_json::Value;

/// Whether a file has template actions, and is below the `templates` directory of a chart.
pub(super) fn is_helm_template(canonical: &Path, text: &str) -> bool {
    let is_templates =
        |it: &Path| it.ends_with("templates") && it.with_file_name("Chart.yaml").is_file();
    text.contains("{{") && canonical.ancestors().any(is_templates)
}

/// The canonical paths of the patches that a file lists; `None` unless it is a readable kustomization.
pub(super) fn patches(path: &Path) -> Option<Vec<PathBuf>> {
    if path.file_stem()? != "kustomization" {
        return None;
    }
    let text = config::read_text(path).ok()?;
    let document = YamlDocument::parse(&text, Dialect::Lenient).ok()?;
    let kustomization = document.read::<Value>().ok()?;
    let lists = ["patches", "patchesStrategicMerge"].map(|key| kustomization[key].as_array());
    let entries = lists.into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.get("path").unwrap_or(entry).as_str());
    let directory = path.parent()?;
    Some(names.filter_map(|name| directory.join(name).canonicalize().ok()).collect())
}
