//! `dist` builds the release artifacts: a tarball, a Debian package, an OCI image archive, the Helm chart, and checksums.
//!
//! The first three contain the same stripped program. Scripts in `deploy` build the package and the image.
//! The program is built against a [sysroot](Sysroot) if one can be installed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::build::sysroot::{GLIBC, Sysroot};
use crate::build::{self, Cargo};
use crate::machine::{self, DIST};
use crate::process::{on_path, output, succeed};
use crate::servers;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The contents of the tarball besides the program. The configuration finds its rules by a relative path.
const BUNDLED: &[&str] = &[
    "LICENSE",
    "deploy/NOTICES.txt",
    "deploy/grafana",
    "deploy/prometheus.yml",
    "deploy/rules",
    "deploy/systemd/varve.service",
];

#[derive(Debug, clap::Args)]
pub(crate) struct Dist {
    /// Package this shipped program instead of building one.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Repository to which the image will be pushed. The image has this name, and the packaged chart uses it by default.
    #[arg(long, default_value = "varve", value_name = "NAME")]
    image_repository: String,
}

/// The output of `varve version --json`.
#[derive(Debug, Deserialize)]
struct ProgramVersion {
    version: String,
    os: String,
    arch: String,
    build: String,
}

impl Dist {
    /// Replaces `target/dist` with a new set of artifacts.
    ///
    /// # Errors
    /// When a tool cannot be installed or fails, or the program is not this version's shipped build.
    pub(crate) fn run(&self, cargo: &Cargo) -> Result<()> {
        // Before the build, so that a missing tool is not reported an hour later.
        machine::provide(&[DIST])?;
        let helm = on_path("helm").map_or_else(|| servers::HELM.provide(), Ok)?;
        let program = match &self.program {
            Some(program) => std::path::absolute(program)?,
            None => build_program(cargo)?,
        };
        let name = artifact_name(&output(Command::new(&program).args(["version", "--json"]))?)
            .with_context(|| format!("cannot package {}", program.display()))?;

        let root = build::root();
        let folder = empty_folder(cargo.target_dir().join("dist"))?;
        let staging = empty_folder(cargo.target_dir().join("dist-staging"))?;
        let unpacked = empty_folder(staging.join(&name))?;
        let stripped = unpacked.join("varve");
        // Keeps function names, for profiles and backtraces.
        succeed(Command::new("strip").args(["--strip-debug", "-o"]).args([&stripped, &program]))?;
        succeed(Command::new("cp").current_dir(&root).arg("-R").args(BUNDLED).arg(&unpacked))?;
        let symbols =
            output(Command::new("readelf").args(["--version-info", "--wide"]).arg(&stripped))?;
        let required =
            format!("The program requires these symbol versions: {}\n", newest_versions(&symbols));
        fs::write(unpacked.join("REQUIREMENTS"), &required)?;

        let mut tar = Command::new("tar");
        tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0"]);
        tar.arg("--mode=a+rX,go-w").arg("--file").arg(folder.join(format!("{name}.tar.gz")));
        succeed(tar.arg("--directory").arg(&staging).arg(&name))?;

        succeed(Command::new(root.join("deploy/debian/build")).args([&stripped, &folder]))?;

        let image = folder.join(format!("{name}.oci.tar"));
        let mut archive = Command::new(root.join("deploy/docker/archive"));
        succeed(archive.args([&stripped, &image]).arg(&self.image_repository))?;

        // Helm warns about each symbolic link in a chart.
        let chart = staging.join("chart");
        succeed(Command::new("cp").arg("-RL").arg(root.join("deploy/helm/varve")).arg(&chart))?;
        let values = chart.join("values.yaml");
        fs::write(
            &values,
            with_repository(&fs::read_to_string(&values)?, &self.image_repository)?,
        )?;
        let mut package = Command::new(helm);
        package.args(["package", "--version", VERSION, "--app-version", VERSION]);
        succeed(package.arg("--destination").args([&folder, &chart]))?;

        fs::remove_dir_all(&staging)?;
        println!("{}:\n{}", folder.display(), write_checksums(&folder)?.trim_end());
        print!("{required}");
        Ok(())
    }
}

fn build_program(cargo: &Cargo) -> Result<PathBuf> {
    let build = match Sysroot::provide() {
        Ok(sysroot) => cargo.portable(&sysroot)?,
        Err(error) => {
            println!(
                "{error:#}; building against this machine's libraries instead of glibc {GLIBC}"
            );
            cargo.shipped()?
        }
    };
    build.program("varve")
}

/// Sets `image.repository` in the chart's values. Edits the text, so that `helm show values` keeps the comments.
fn with_repository(values: &str, repository: &str) -> Result<String> {
    let (before, after) = values
        .split_once("\n  repository: varve\n")
        .context("the chart's values.yaml lacks `repository: varve`")?;
    Ok(format!("{before}\n  repository: {repository}\n{after}"))
}

/// The newest symbol version that a program needs of each library, given the output of `readelf --version-info`.
fn newest_versions(symbols: &str) -> String {
    let mut newest: BTreeMap<&str, (Vec<u32>, &str)> = BTreeMap::new();
    let names = symbols.split("Name: ").skip(1).filter_map(|rest| rest.split_whitespace().next());
    for name in names {
        let Some((library, version)) = name.split_once('_') else { continue };
        let numbers = version.split('.').map(str::parse).collect::<Result<Vec<u32>, _>>();
        let Ok(numbers) = numbers else { continue };
        let known = newest.entry(library).or_default();
        if numbers > known.0 {
            *known = (numbers, name);
        }
    }
    newest.into_values().map(|(_, name)| name).collect::<Vec<_>>().join(", ")
}

/// The base name of the tarball and the image, given the output of `varve version --json`.
fn artifact_name(json: &str) -> Result<String> {
    let ProgramVersion { version, os, arch, build } =
        serde_json::from_str(json).context("cannot parse its version")?;
    ensure!(build == "shipped", "it is the {build} build; run `cargo xtask build`");
    // The rules, dashboards and chart come from the checkout.
    ensure!(version == VERSION, "its version is {version}, but this checkout's is {VERSION}");
    Ok(format!("varve-{version}-{os}-{arch}"))
}

fn empty_folder(path: PathBuf) -> Result<PathBuf> {
    if path.exists() {
        fs::remove_dir_all(&path).with_context(|| format!("cannot delete {}", path.display()))?;
    }
    fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
    Ok(path)
}

/// Writes `SHA256SUMS` for all files in the folder, and returns its text.
fn write_checksums(folder: &Path) -> Result<String> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    let checksums = output(Command::new("sha256sum").current_dir(folder).args(names))?;
    fs::write(folder.join("SHA256SUMS"), &checksums).context("cannot write SHA256SUMS")?;
    Ok(checksums)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shipped_build_of_this_version_is_packaged() {
        let name = |version: &str, build: &str| {
            let json = serde_json::json!({
                "version": version, "os": "linux", "arch": "x86_64", "build": build
            });
            artifact_name(&json.to_string()).map_err(|error| error.to_string())
        };
        assert_eq!(name(VERSION, "shipped"), Ok(format!("varve-{VERSION}-linux-x86_64")));
        assert!(name(VERSION, "quick").unwrap_err().contains("the quick build"));
        assert!(name("0.0.1", "shipped").unwrap_err().contains("its version is 0.0.1"));
    }

    #[test]
    fn the_packaged_chart_names_the_released_image() {
        let values = fs::read_to_string(build::root().join("deploy/helm/varve/values.yaml"));
        let packaged = with_repository(&values.unwrap(), "ghcr.io/a/varve").unwrap();
        assert!(packaged.contains("\nimage:\n  repository: ghcr.io/a/varve\n  tag: "));
        assert!(with_repository("image: {}", "ghcr.io/a/varve").is_err());
    }

    #[test]
    fn the_newest_version_of_each_library_is_named() {
        let names = [
            "GLIBC_2.9",
            "GLIBC_2.28",
            "GLIBC_2.3.4",
            "GLIBC_PRIVATE",
            "GLIBCXX_3.4.30",
            "GCC_3.0",
        ];
        let symbols =
            names.map(|name| format!("  0x0010:   Name: {name}  Flags: none  Version: 2\n"));
        assert_eq!(newest_versions(&symbols.concat()), "GCC_3.0, GLIBC_2.28, GLIBCXX_3.4.30");
    }

    #[test]
    fn the_image_archive_has_the_settings_of_the_dockerfile() {
        let read = |name| fs::read_to_string(build::root().join("deploy/docker").join(name));
        let script = read("archive").unwrap().replace("$user", "65532");
        assert!(script.contains("\nuser=65532\n"));
        let dockerfile = read("Dockerfile").unwrap().replace("\\\n", "");
        let (_, last_stage) = dockerfile.rsplit_once("\nFROM ").unwrap();
        let mut n_settings = 0;
        for (instruction, values) in last_stage.lines().filter_map(|line| line.split_once(' ')) {
            let flag = match instruction {
                "ENV" | "USER" | "VOLUME" | "ENTRYPOINT" | "CMD" => instruction.to_lowercase(),
                "EXPOSE" => "exposedports".to_owned(),
                _ => continue,
            };
            for value in values.split_whitespace() {
                let value = value.trim_matches(['[', ']', '"', ',']);
                let argument = format!("--config.{flag} {value}");
                assert!(script.contains(&argument), "deploy/docker/archive lacks {argument}");
                n_settings += 1;
            }
        }
        assert!(n_settings >= 8, "found only {n_settings} settings in the Dockerfile");
    }
}
