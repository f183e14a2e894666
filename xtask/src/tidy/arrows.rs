//! Allowed dependencies: the manifests agree with the table in ARCHITECTURE.md, so that a new dependency shows up as a
//! decision. A crate below a role's directory belongs to that role, whatever the table says.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::TextFile;
use super::tree::ROLES;

/// The tests that use another role. The ingester's simulation has whole nodes, so that it can compare what a gateway
/// acknowledges and a compactor archives with the replicas (docs/internals/decisions/code.md).
const MEETINGS: &[(&str, &str)] = &[("ingester", "gateway"), ("ingester", "compactor")];

/// The tests of any crate may use it.
const TESTKIT: &str = "testkit";

/// The directories whose crates combine several roles.
const ABOVE_ROLES: &[&str] = &["node", "loadtest", "xtask"];

/// Crates that neither await nor do IO; nothing of the runtime may reach them.
const PURE: &[&str] = &["model", "promql", "head"];

const RUNTIME: &[&str] = &["tokio", "tokio-util", "futures", "axum", "hyper", "tonic"];

/// The page that shows the table, and the section that holds it.
const PAGE: &str = "ARCHITECTURE.md";
const SECTION: &str = "## Allowed dependencies";

const DECISION: &str =
    "that is a decision: write it down in docs/internals/decisions, then add it to ARCHITECTURE.md";

/// A row of the table.
struct Row<'a> {
    line: usize,
    name: &'a str,
    /// The workspace's crates that it uses. Its tests may use more.
    uses: BTreeSet<&'a str>,
    /// Libraries that only the crates that list them may name.
    fenced: BTreeSet<&'a str>,
}

/// One crate's manifest, as cargo reads it.
#[derive(Debug, Deserialize)]
pub(super) struct Manifest {
    name: String,
    manifest_path: String,
    dependencies: Vec<Dependency>,
}

#[derive(Debug, Deserialize)]
struct Dependency {
    name: String,
    /// `dev`, `build`, or nothing for a normal one.
    kind: Option<String>,
    /// Set for crates of ours.
    path: Option<String>,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Manifest>,
    workspace_root: String,
}

/// The manifests of the workspace below `root`, with paths from there.
pub(super) fn manifests(root: &Path) -> Result<Vec<Manifest>> {
    let mut command = Command::new("cargo");
    command.args(["metadata", "--format-version=1", "--no-deps", "--offline"]).current_dir(root);
    let output = command.output().context("cannot run cargo metadata")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cargo metadata failed: {said}");
    let metadata: Metadata =
        serde_json::from_slice(&output.stdout).context("cannot read cargo metadata")?;
    let mut manifests = metadata.packages;
    for manifest in &mut manifests {
        let path = manifest.manifest_path.strip_prefix(&metadata.workspace_root);
        let path = path.map(|path| path.trim_start_matches('/').to_owned());
        manifest.manifest_path = path.context("a crate of ours lies outside of the checkout")?;
    }
    Ok(manifests)
}

pub(super) fn check(manifests: &[Manifest], files: &[TextFile]) -> Vec<String> {
    let table = table(text_of(files, PAGE));
    let mut breaches = Vec::new();
    for manifest in manifests {
        check_row(manifest, &table, files, &mut breaches);
        check_owners(manifest, manifests, files, &mut breaches);
        check_purity(manifest, files, &mut breaches);
        check_fences(manifest, &table, files, &mut breaches);
    }
    for Row { line, name, .. } in &table {
        if manifests.iter().all(|manifest| manifest.name != *name) {
            breaches.push(format!("{PAGE}:{line}: there is no crate {name}; remove its row"));
        }
    }
    breaches
}

impl Manifest {
    /// The top-level directory that the crate is in.
    fn owner(&self) -> &str {
        self.manifest_path.split('/').next().unwrap_or_default()
    }

    /// The dependencies, without those that only tests have.
    fn product_dependencies(&self) -> impl Iterator<Item = &Dependency> {
        self.dependencies.iter().filter(|dependency| !dependency.is_for_tests())
    }
}

impl Dependency {
    fn is_for_tests(&self) -> bool {
        self.kind.as_deref() == Some("dev")
    }
}

fn text_of<'a>(files: &'a [TextFile], path: &str) -> &'a str {
    files.iter().find(|file| file.path == path).map_or("", |file| file.text.as_str())
}

fn table(page: &str) -> Vec<Row<'_>> {
    let lines = (1..).zip(page.lines()).skip_while(|(_, text)| !text.starts_with(SECTION));
    let section = lines.skip(1).take_while(|(_, text)| !text.starts_with("## "));
    let rows = section.filter_map(|(line, text)| {
        let mut cells = text.strip_prefix('|')?.split('|').map(names_in);
        let name = cells.next()?.pop_first()?;
        Some(Row { line, name, uses: cells.next()?, fenced: cells.next()? })
    });
    rows.collect()
}

/// The words between backticks.
fn names_in(cell: &str) -> BTreeSet<&str> {
    cell.split('`').skip(1).step_by(2).collect()
}

/// Where a crate names another: `node/Cargo.toml:17`.
fn place(manifest: &Manifest, name: &str, files: &[TextFile]) -> String {
    let names_it =
        |line: &str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['.', ' ', '=']));
    let path = &manifest.manifest_path;
    let at = text_of(files, path).lines().position(names_it).unwrap_or(0);
    format!("{path}:{}", at + 1)
}

fn check_row(
    manifest: &Manifest,
    table: &[Row<'_>],
    files: &[TextFile],
    breaches: &mut Vec<String>,
) {
    let name = manifest.name.as_str();
    let path = &manifest.manifest_path;
    let Some(row) = table.iter().find(|row| row.name == name) else {
        breaches.push(format!("{path}:1: {name} is a new crate; {DECISION}"));
        return;
    };
    let ours = manifest.product_dependencies().filter(|dependency| dependency.path.is_some());
    let used: BTreeSet<&str> = ours.map(|dependency| dependency.name.as_str()).collect();
    for extra in used.difference(&row.uses) {
        let place = place(manifest, extra, files);
        breaches.push(format!("{place}: {name} → {extra} is a new dependency; {DECISION}"));
    }
    for lacking in row.uses.difference(&used) {
        breaches
            .push(format!("{path}:1: {name} → {lacking} does not exist; remove it from {PAGE}"));
    }
}

/// Neither `core` nor a role uses a crate of another role, or of `node`.
fn check_owners(
    manifest: &Manifest,
    manifests: &[Manifest],
    files: &[TextFile],
    breaches: &mut Vec<String>,
) {
    if ABOVE_ROLES.contains(&manifest.owner()) {
        return;
    }
    let name = manifest.name.as_str();
    for dependency in &manifest.dependencies {
        let other = dependency.name.as_str();
        let Some(owner) = manifests.iter().find(|it| it.name == other).map(Manifest::owner) else {
            continue;
        };
        let is_shared = !ROLES.contains(&owner) && !ABOVE_ROLES.contains(&owner);
        let is_allowed_in_tests = other == TESTKIT || MEETINGS.contains(&(name, other));
        if is_shared
            || owner == manifest.owner()
            || (is_allowed_in_tests && dependency.is_for_tests())
        {
            continue;
        }
        let place = place(manifest, other, files);
        breaches.push(format!(
            "{place}: {name} → {other}, which belongs to {owner}; use cluster, or move what both need to core"
        ));
    }
}

fn check_purity(manifest: &Manifest, files: &[TextFile], breaches: &mut Vec<String>) {
    let name = manifest.name.as_str();
    if !PURE.contains(&name) {
        return;
    }
    let libraries = manifest.product_dependencies().map(|dependency| dependency.name.as_str());
    for library in libraries.filter(|library| RUNTIME.contains(library)) {
        let place = place(manifest, library, files);
        breaches.push(format!("{place}: {name} is pure; what needs {library} belongs to a role"));
    }
}

fn check_fences(
    manifest: &Manifest,
    table: &[Row<'_>],
    files: &[TextFile],
    breaches: &mut Vec<String>,
) {
    for dependency in &manifest.dependencies {
        let library = dependency.name.as_str();
        let owners = table.iter().filter(|row| row.fenced.contains(library));
        let owners: Vec<&str> = owners.map(|row| row.name).collect();
        if !owners.is_empty() && !owners.contains(&manifest.name.as_str()) {
            let place = place(manifest, library, files);
            let owners = owners.join(" or ");
            breaches.push(format!("{place}: only {owners} may depend on {library}; go through it"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORIES: [&str; 8] = [
        "core/model",
        "core/chassis",
        "gateway",
        "ingester",
        "ingester/consensus",
        "node/transfer",
        "node/testkit",
        "xtask",
    ];

    /// The breaches of a workspace in which `user` has one dependency, on the second line of its manifest. `rows` take
    /// precedence over the table's rows without dependencies.
    fn breaches(user: &str, dependency: &str, kind: Option<&str>, rows: &str) -> Vec<String> {
        let name = |directory: &str| directory.rsplit('/').next().unwrap().to_owned();
        let is_ours = DIRECTORIES.iter().any(|directory| name(directory) == dependency);
        let mut page = format!("# A\n{SECTION}\n| crate | uses | fenced |\n|---|---|---|\n{rows}");
        let mut files = Vec::new();
        let manifests = DIRECTORIES.map(|directory| {
            page += &format!("| `{}` | | |\n", name(directory));
            let manifest_path = format!("{directory}/Cargo.toml");
            let text = format!("[dependencies]\n{dependency}.workspace = true\n");
            files.push(TextFile { path: manifest_path.clone(), text });
            let used = (name(directory) == user).then(|| Dependency {
                name: dependency.to_owned(),
                kind: kind.map(str::to_owned),
                path: is_ours.then(String::new),
            });
            Manifest {
                name: name(directory),
                manifest_path,
                dependencies: used.into_iter().collect(),
            }
        });
        files.push(TextFile { path: PAGE.to_owned(), text: page + "## Next\n| `other` | | |\n" });
        check(&manifests, &files)
    }

    #[test]
    fn the_manifests_and_the_table_must_agree() {
        let row = "| `gateway` | `model` | |\n";
        assert_eq!(breaches("gateway", "model", None, row), [""; 0]);
        let new = format!("gateway/Cargo.toml:2: gateway → model is a new dependency; {DECISION}");
        assert_eq!(breaches("gateway", "model", None, ""), [new]);
        let gone =
            "gateway/Cargo.toml:1: gateway → model does not exist; remove it from ARCHITECTURE.md";
        assert_eq!(breaches("gateway", "model", Some("dev"), row), [gone]);
        let unknown = "ARCHITECTURE.md:5: there is no crate junk; remove its row";
        assert_eq!(breaches("gateway", "tokio", None, "| `junk` | | |\n"), [unknown]);
    }

    #[test]
    fn a_crate_without_a_row_is_named() {
        let manifest_path = "junk/Cargo.toml".to_owned();
        let junk = Manifest { name: "junk".to_owned(), manifest_path, dependencies: Vec::new() };
        assert_eq!(
            check(&[junk], &[]),
            [format!("junk/Cargo.toml:1: junk is a new crate; {DECISION}")]
        );
    }

    #[test]
    fn the_table_cannot_allow_a_crate_of_another_owner() {
        let expected = "core/chassis/Cargo.toml:2: chassis → consensus, which belongs to ingester; use cluster, or move \
                        what both need to core";
        assert_eq!(
            breaches("chassis", "consensus", None, "| `chassis` | `consensus` | |\n"),
            [expected]
        );
        for (user, dependency, kind, is_allowed) in [
            ("chassis", "consensus", Some("dev"), false),
            ("chassis", "transfer", None, false),
            ("chassis", "testkit", None, false),
            ("chassis", "testkit", Some("dev"), true),
            ("gateway", "consensus", None, false),
            ("gateway", "ingester", Some("dev"), false),
            ("ingester", "gateway", None, false),
            ("ingester", "gateway", Some("dev"), true),
            ("ingester", "consensus", None, true),
            ("transfer", "consensus", None, true),
        ] {
            let found = breaches(user, dependency, kind, "");
            let is_refused = found.iter().any(|breach| breach.contains("which belongs to"));
            assert_eq!(!is_refused, is_allowed, "{user} → {dependency} {kind:?}: {found:?}");
        }
    }

    #[test]
    fn a_library_out_of_place_is_named() {
        let pure = "core/model/Cargo.toml:2: model is pure; what needs tokio belongs to a role";
        assert_eq!(breaches("model", "tokio", None, ""), [pure]);
        let rows = "| `chassis` | | `hyper`, `h2` |\n| `gateway` | | `hyper` |\n";
        assert_eq!(breaches("gateway", "hyper", None, rows), [""; 0]);
        let fenced =
            "ingester/Cargo.toml:2: only chassis or gateway may depend on hyper; go through it";
        assert_eq!(breaches("ingester", "hyper", Some("dev"), rows), [fenced]);
    }
}
