//! The selectors of rule files.

use std::fs::{self, File};
use std::path::Path;

use alerting::rule_file::RuleFile;
use anyhow::{Context, anyhow, ensure};

use crate::commands::check::rules::{options, read};
use crate::readers::FileReaders;

/// Subdirectories are not read, because they often hold unit tests.
pub(super) fn add(readers: &mut FileReaders, path: &Path) -> anyhow::Result<()> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        let entries =
            fs::read_dir(path).with_context(|| format!("cannot read {}", path.display()))?;
        files = entries.map(|entry| entry.map(|it| it.path())).collect::<Result<_, _>>()?;
        // Kubernetes mounts files through hidden directories.
        let is_hidden = |path: &Path| {
            path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."))
        };
        for skipped in
            files.iter().filter(|it| it.is_dir() && !is_hidden(it) && !it.ends_with("tests"))
        {
            readers.warnings.insert(format!(
                "the subdirectory {} is read only with its own --rules",
                skipped.display()
            ));
        }
        files.retain(|file| {
            file.extension().is_some_and(|it| it == "yml" || it == "yaml" || it == "rules")
        });
        ensure!(!files.is_empty(), "found no rule files in {}", path.display());
    }
    for file in files {
        let name = file.display().to_string();
        let text =
            File::open(&file).and_then(read).with_context(|| format!("cannot read {name}"))?;
        let file = RuleFile::read(&name, &text, &options(true)).map_err(|errors| {
            anyhow!(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
        })?;
        if file.groups.is_empty() {
            readers.warnings.insert(format!("{name} has no rule groups at its top level"));
        }
        file.groups.iter().for_each(|group| readers.add_group(group));
    }
    Ok(())
}
