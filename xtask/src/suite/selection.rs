//! Turns `cargo xtask test CRATE [FILTER]...` into arguments for Cargo or nextest that compile as little as possible.

use std::path::Path;

use anyhow::{Context, Result};

use crate::build::{self, Package};

/// Some of the tests of one crate.
#[derive(Debug)]
pub(super) struct Selection {
    package: String,
    /// Cargo's flags that select test programs.
    programs: Vec<String>,
    /// Parts of test names.
    names: Vec<String>,
}

impl Selection {
    /// # Errors
    /// When `name` is neither the name nor the folder of a crate.
    pub(super) fn new(packages: &[Package], name: &str, filters: &[String]) -> Result<Self> {
        let package = packages.iter().find(|it| it.name == name || folder(it).ends_with(name));
        let package = package.with_context(|| {
            let names = packages.iter().map(|package| package.name.as_str());
            let names = names.filter(|name| *name != build::FEATURES_PACKAGE).collect::<Vec<_>>();
            format!(
                "there is no crate {name}; give a folder, ui, containers, or one of {}",
                names.join(", ")
            )
        })?;
        let (mut programs, mut names) = (Vec::new(), Vec::new());
        for filter in filters {
            if filter == "lib" {
                programs.push("--lib".to_owned());
            } else if folder(package).join(format!("tests/{filter}.rs")).is_file() {
                programs.push(format!("--test={filter}"));
            } else {
                names.push(filter.clone());
            }
        }
        if programs.is_empty() {
            programs.push("--tests".to_owned());
        }
        Ok(Self { package: package.name.clone(), programs, names })
    }

    pub(super) fn arguments(&self) -> Vec<&str> {
        let mut arguments = build::only(&self.package).to_vec();
        arguments.extend(self.programs.iter().map(String::as_str));
        if !self.names.is_empty() {
            arguments.push("--");
            arguments.extend(self.names.iter().map(String::as_str));
        }
        arguments
    }
}

fn folder(package: &Package) -> &Path {
    package.manifest_path.parent().unwrap_or(Path::new(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(words: &str) -> Result<String> {
        let package = |name: &str, folder| Package {
            name: name.to_owned(),
            manifest_path: build::root().join(folder).join("Cargo.toml"),
        };
        let packages = [package("model", "core/model"), package("varve", "node")];
        let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        let arguments = Selection::new(&packages, &words[0], &words[1..])?.arguments().join(" ");
        Ok(arguments.replace(" --package workspace-features", ""))
    }

    #[test]
    fn a_filter_is_a_test_program_or_a_part_of_a_name() {
        for (words, arguments) in [
            ("model", "--package model --tests"),
            ("core/model/ xor", "--package model --tests -- xor"),
            ("model lib xor", "--package model --lib -- xor"),
            ("node kill", "--package varve --test=kill"),
            ("varve inside cache", "--package varve --test=inside -- cache"),
        ] {
            assert_eq!(select(words).unwrap(), arguments);
        }
    }

    #[test]
    fn an_unknown_crate_gets_the_list_of_crates() {
        let error = select("odel").unwrap_err().to_string();
        assert_eq!(
            error,
            "there is no crate odel; give a folder, ui, containers, or one of model, varve"
        );
    }
}
