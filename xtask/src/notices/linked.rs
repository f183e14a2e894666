//! Asks Cargo which crates the program links.
//!
//! The edges come from `cargo tree`, because those of `cargo metadata` include optional dependencies that only the
//! features of tests and build scripts enable.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::build::Cargo;
use crate::process::output;

const PROGRAM: &str = "varve";

/// The platforms of the release artifacts.
const TARGETS: [&str; 2] = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"];

/// The output of `cargo metadata`.
#[derive(Debug, Deserialize)]
struct Graph {
    packages: Vec<Crate>,
    workspace_members: BTreeSet<String>,
}

/// A package of `cargo metadata`.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Crate {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) version: String,
    pub(super) license: Option<String>,
    pub(super) authors: Vec<String>,
    /// The native library that it says it links.
    pub(super) links: Option<String>,
    pub(super) targets: Vec<Target>,
    pub(super) manifest_path: PathBuf,
}

#[derive(Debug, Deserialize)]
pub(super) struct Target {
    pub(super) kind: Vec<String>,
}

impl Crate {
    pub(super) fn has_build_script(&self) -> bool {
        self.targets.iter().flat_map(|target| &target.kind).any(|kind| kind == "custom-build")
    }
}

impl fmt::Display for Crate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.name, self.version)
    }
}

/// The crates from outside the workspace, sorted by name. Cargo downloads those that are missing.
pub(super) fn crates(cargo: &Cargo) -> Result<Vec<Crate>> {
    // The shipped build selects the whole workspace, whose members can enable optional dependencies of shared crates.
    let mut tree = cargo.command(&["tree", "--locked", "--workspace", "--color=never"]);
    tree.args(["--edges=normal,no-proc-macro", "--prefix=depth", "--format= {p}"]);
    let tree = output(tree.args(TARGETS.map(|target| format!("--target={target}"))))?;
    let mut metadata = cargo.command(&["metadata", "--locked", "--format-version=1"]);
    metadata.args(TARGETS.map(|target| format!("--filter-platform={target}")));
    let graph = serde_json::from_str(&output(&mut metadata)?);
    select(graph.context("cannot read the output of cargo metadata")?, &tree)
}

fn select(graph: Graph, tree: &str) -> Result<Vec<Crate>> {
    let dependencies = dependencies(tree)?;
    let mut packages: BTreeMap<_, _> =
        graph.packages.into_iter().map(|package| (package.to_string(), package)).collect();
    let program = packages.iter().find(|(_, package)| package.name == PROGRAM);
    let mut pending = vec![program.context("the workspace lacks the program")?.0.clone()];
    let mut reached = BTreeSet::new();
    while let Some(package) = pending.pop() {
        if reached.insert(package.clone()) {
            pending.extend(dependencies.get(&package).into_iter().flatten().cloned());
        }
    }
    let mut linked = Vec::new();
    for name in reached {
        linked
            .push(packages.remove(&name).with_context(|| format!("cargo metadata lacks {name}"))?);
    }
    linked.retain(|package| !graph.workspace_members.contains(&package.id));
    Ok(linked)
}

/// The direct dependencies of each crate, given lines of `DEPTH NAME vVERSION`. Cargo lists those of a crate only where
/// it first appears, which may be below another member.
fn dependencies(tree: &str) -> Result<BTreeMap<String, Vec<String>>> {
    let mut dependencies: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut ancestors: Vec<String> = Vec::new();
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let (depth, package) = node(line).with_context(|| format!("cargo tree wrote {line:?}"))?;
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last() {
            dependencies.entry(parent.clone()).or_default().push(package.clone());
        }
        ancestors.push(package);
    }
    Ok(dependencies)
}

fn node(line: &str) -> Option<(usize, String)> {
    let mut words = line.split(' ');
    let depth = words.next()?.parse().ok()?;
    Some((depth, format!("{} {}", words.next()?, words.next()?.strip_prefix('v')?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn linked(packages: &[&str], tree: &str) -> Result<Vec<String>> {
        let package = |id: &&str| {
            let (name, version) = id.split_once(' ').unwrap();
            Crate {
                id: (*id).into(),
                name: name.into(),
                version: version.into(),
                ..Crate::default()
            }
        };
        let graph = Graph {
            packages: packages.iter().map(package).collect(),
            workspace_members: ["varve 1", "head 1", "loadtest 1"].map(String::from).into(),
        };
        Ok(select(graph, tree)?.iter().map(Crate::to_string).collect())
    }

    #[test]
    fn members_and_crates_that_only_other_programs_use_are_left_out() {
        let packages = [
            "varve 1",
            "head 1",
            "loadtest 1",
            "ureq 3",
            "http 1",
            "bytes 1",
            "nix 1",
            "nix 2",
            "cc 1",
        ];
        let tree = "0 loadtest v1 (/a b)\n1 ureq v3\n2 http v1\n3 bytes v1\n2 nix v1\n\n\
                    0 varve v1 (/a b)\n1 head v1 (/a b)\n2 nix v2\n1 http v1 (*)\n";
        assert_eq!(linked(&packages, tree).unwrap(), ["bytes 1", "http 1", "nix 2"]);
    }

    #[test]
    fn the_crates_of_all_platforms_are_included() {
        let tree = "0 varve v1\n1 x86 v1\n\n0 varve v1\n1 arm v1\n";
        assert_eq!(linked(&["varve 1", "x86 1", "arm 1"], tree).unwrap(), ["arm 1", "x86 1"]);
    }

    #[test]
    fn output_that_is_not_understood_is_an_error() {
        let error = |tree| linked(&["varve 1"], tree).unwrap_err().to_string();
        assert_eq!(error("varve v1"), "cargo tree wrote \"varve v1\"");
        assert_eq!(error("0 varve v1\n1 http v1"), "cargo metadata lacks http 1");
    }
}
