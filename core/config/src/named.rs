//! The files that a configuration names: rules, and more scrape jobs.

use std::fs;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};

use regex::Regex;

use super::sections::{PathPattern, Sections};

/// The named files.
#[derive(Debug, Default)]
pub(super) struct NamedFiles {
    rules: Vec<PathBuf>,
    jobs: Vec<PathBuf>,
}

impl NamedFiles {
    pub(super) fn new(sections: &Sections) -> Self {
        let paths = |files: &Option<Vec<PathPattern>>| {
            files.iter().flatten().map(|PathPattern(path)| PathBuf::from(path)).collect()
        };
        Self { rules: paths(&sections.rule_files), jobs: paths(&sections.scrape_config_files) }
    }

    /// The files with jobs. One that is named without a star may be missing.
    pub(super) fn jobs(&self) -> impl Iterator<Item = PathBuf> {
        self.jobs.iter().flat_map(|pattern| matching(pattern))
    }

    /// The files with rules. One that is named without a star may be missing.
    pub(super) fn rules(&self) -> impl Iterator<Item = PathBuf> {
        self.rules.iter().flat_map(|pattern| matching(pattern))
    }

    /// The folders in which files with rules are looked for.
    pub(super) fn rule_folders(&self) -> impl Iterator<Item = &Path> {
        self.rules.iter().filter_map(|pattern| pattern.parent())
    }

    /// Has whatever stands in the files.
    pub(super) fn hash(&self, hasher: &mut impl Hasher) {
        for path in [&self.rules, &self.jobs].into_iter().flatten().flat_map(|path| matching(path))
        {
            let text = fs::read(&path).ok();
            (path, text).hash(hasher);
        }
    }
}

/// The files that a path stands for, whose last part may be a pattern. Only one with a star may match none:
/// otherwise the path itself is returned, and found missing.
#[must_use]
pub fn matching(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let Some(pattern) = name.contains(['*', '?', '[']).then(|| pattern(name)).flatten() else {
        return vec![path.to_owned()];
    };
    let is_one = |path: &PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| pattern.is_match(name)) && path.is_file()
    };
    let folder = path.parent().map(fs::read_dir);
    let entries = folder.into_iter().flatten().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<_> = entries.filter(is_one).collect();
    if files.is_empty() && !name.contains('*') {
        return vec![path.to_owned()];
    }
    files.sort_unstable();
    files
}

/// Turns a shell's pattern, with `*`, `?` and `[a-z]`, into an expression.
fn pattern(name: &str) -> Option<Regex> {
    let mut expression = String::from("^");
    let mut in_class = false;
    for character in name.chars() {
        in_class = character == '[' || in_class && character != ']';
        match character {
            ']' => expression.push(']'),
            _ if in_class => expression.push(character),
            '*' => expression.push_str(".*"),
            '?' => expression.push('.'),
            _ => expression.push_str(&regex::escape(character.encode_utf8(&mut [0; 4]))),
        }
    }
    expression.push('$');
    Regex::new(&expression).ok()
}
