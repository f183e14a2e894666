//! Programs for tests and campaigns that Debian does not have, or that must not be installed on the system. Each is installed
//! in the [`cache`], in a fixed version unless it comes from Debian.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use xxhash_rust::xxh3::xxh3_64;

use crate::cache;
use crate::machine::{self, Need, PYTHON};
use crate::process::{on_path, succeed};

/// The first version that is safe for an archive.
pub(crate) const SEAWEEDFS: &str = "4.18";

pub(crate) const WEED: Tool =
    Tool::program("weed", "is SeaweedFS, an object store", "seaweedfs", SEAWEEDFS, "version");
pub(crate) const HELM: Tool =
    Tool::program("helm", "renders the chart", "kubernetes-helm", "4.2.0", "version");
pub(crate) const CONSUL: Tool =
    Tool::program("consul", "answers service discovery", "consul", "1.7.3", "version");
pub(crate) const K6: Tool = Tool::program("k6", "sends load", "k6", "1.2.3", "version");
pub(crate) const SCCACHE: Tool =
    Tool::program("sccache", "wraps the compiler in a test", "sccache", "0.11.0", "--version");
/// The version is that of `engines` in `ui/package.json`. The package includes npm.
pub(crate) const NODE_JS: Tool =
    Tool::program("node", "runs npm and JavaScript tests", "nodejs", "26", "--version");
/// Older versions are not known to work with Cargo's separate build directory.
pub(crate) const NEXTEST: Tool =
    Tool::program("cargo-nextest", "runs the tests", "cargo-nextest", "0.9.132", "--version");
pub(crate) const CARGO_DENY: Tool =
    Tool::program("cargo-deny", "checks dependencies", "cargo-deny", "0.19.0", "--version");
pub(crate) const ETCD: Tool =
    Tool::program("etcd", "stores Kubernetes' objects", "etcd", "3.4.16", "--version");
pub(crate) const API_SERVER: Tool =
    Tool::program("kube-apiserver", "is Kubernetes", "kubernetes-server", "1.34.3", "--version");
pub(crate) const COMPOSE: Tool =
    Tool::program("docker-compose", "runs compose.yml", "docker-compose", "5.5.1", "version");

/// Installing these would start services, change the firewall, and replace an engine that the machine has.
pub(crate) const ENGINE: Tool = Tool {
    name: "docker",
    purpose: "runs the image, with containerd",
    // Only Debian 13 has a package for the client. Unlike a name, a pattern may match nothing.
    source: Source::Debian(&[
        "busybox-static",
        "containerd",
        "docker.io",
        "?exact-name(docker-cli)",
        "iptables",
        "runc",
    ]),
};

pub(crate) const MOTO: Tool =
    Tool { name: "moto", purpose: "emulates S3", source: Source::PyPi(&["moto[server]==5.2.7"]) };
pub(crate) const AZURITE: Tool =
    Tool { name: "azurite", purpose: "emulates Azure", source: Source::Npm("azurite@3.38.0") };
pub(crate) const READERS: Tool = Tool {
    name: "duckdb",
    purpose: "reads the archive, with delta-rs and pandas",
    // The extension works only with this version of DuckDB.
    source: Source::PyPi(&[
        "duckdb==1.4.4",
        "duckdb-ext-delta==1.4.4.20260205",
        "deltalake==1.7.0",
        "pyarrow==27.0.0",
        "pandas==3.1.2",
    ]),
};
pub(crate) const FLASK: Tool = Tool {
    name: "flask",
    purpose: "runs an application with metrics",
    source: Source::PyPi(&["prometheus-flask-exporter==0.23.2", "prometheus-client==0.27.0"]),
};
pub(crate) const PYTHON_SENDERS: Tool = Tool {
    name: "python-clients",
    purpose: "push metrics",
    source: Source::PyPi(&[
        "opentelemetry-exporter-otlp==1.46.2",
        "influxdb-client==1.50.0",
        "prometheus-client==0.27.0",
    ]),
};
pub(crate) const JS_SENDER: Tool = Tool {
    name: "opentelemetry-js",
    purpose: "pushes metrics",
    source: Source::Npm("@opentelemetry/exporter-metrics-otlp-http@0.303.0"),
};

/// A program, or a set of libraries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tool {
    pub(crate) name: &'static str,
    purpose: &'static str,
    source: Source,
}

#[derive(Debug, Clone, Copy)]
enum Source {
    /// The tool's path is that of its program. A program on `PATH` is accepted unless it is older.
    CondaForge { package: &'static str, version: &'static str, version_argument: &'static str },
    /// The tool's path is that of a Python interpreter with these packages.
    PyPi(&'static [&'static str]),
    /// The tool's path is that of a `node_modules` directory with this package.
    Npm(&'static str),
    /// The tool's path is that of a directory with the files of these packages, and of the dependencies that the machine lacks.
    Debian(&'static [&'static str]),
}

impl Tool {
    const fn program(
        name: &'static str,
        purpose: &'static str,
        package: &'static str,
        version: &'static str,
        version_argument: &'static str,
    ) -> Self {
        Self { name, purpose, source: Source::CondaForge { package, version, version_argument } }
    }

    /// The tool's path, if it is installed.
    pub(crate) fn find(self) -> Option<PathBuf> {
        if let Some(directory) = cache::find(&self.cache_name()) {
            return Some(self.path_in(&directory));
        }
        let Source::CondaForge { version, version_argument, .. } = self.source else { return None };
        on_path(self.name).filter(|program| {
            let output = Command::new(program).arg(version_argument).output();
            output.is_ok_and(|it| is_at_least(&String::from_utf8_lossy(&it.stdout), version))
        })
    }

    /// Returns the tool's path, and installs the tool first if it is missing.
    ///
    /// # Errors
    /// When it cannot be installed.
    pub(crate) fn provide(self) -> Result<PathBuf> {
        if let Some(path) = self.find() {
            return Ok(path);
        }
        machine::provide(&[self.installer()])?;
        let directory = cache::provide(&self.cache_name(), |directory| self.install(directory))?;
        Ok(self.path_in(&directory))
    }

    /// The system packages that the installation needs.
    pub(crate) const fn installer(self) -> &'static [Need] {
        match self.source {
            Source::CondaForge { .. } | Source::Npm(_) | Source::Debian(_) => &[],
            Source::PyPi(_) => PYTHON,
        }
    }

    /// Whether the installation needs micromamba. Plugins of Cargo can also be compiled.
    pub(crate) fn needs_micromamba(self) -> bool {
        matches!(self.source, Source::CondaForge { .. }) && !self.name.starts_with("cargo-")
    }

    /// One line for the list of missing tools.
    pub(crate) fn describe(self) -> String {
        let Self { name, purpose, source } = self;
        match source {
            Source::CondaForge { version, .. } => {
                format!("{name} {version} or later ({purpose}), on PATH or from conda-forge")
            }
            Source::PyPi(_) => format!("{name} ({purpose}), from PyPI"),
            Source::Npm(_) => format!("{name} ({purpose}), from npm"),
            Source::Debian(_) => format!("{name} ({purpose}), unpacked from Debian's packages"),
        }
    }

    fn install(self, directory: &Path) -> Result<()> {
        match self.source {
            Source::CondaForge { package, version, .. } => {
                match cache::install_conda(directory, &[format!("{package}={version}")]) {
                    Err(_) if !self.needs_micromamba() => {
                        let install = ["install", "--locked", package, "--version", version];
                        succeed(Command::new("cargo").args(install).arg("--root").arg(directory))
                    }
                    outcome => outcome,
                }
            }
            Source::PyPi(packages) => {
                succeed(Command::new("virtualenv").arg("--quiet").arg(directory))?;
                let mut pip = Command::new(directory.join("bin/pip"));
                succeed(pip.args(["install", "--quiet"]).args(packages))
            }
            Source::Npm(package) => {
                let mut npm = npm()?;
                npm.args(["install", "--no-audit", "--no-fund", "--prefix"]).arg(directory);
                succeed(npm.arg(package))
            }
            Source::Debian(packages) => unpack_debian(packages, directory),
        }
    }

    fn cache_name(self) -> String {
        let packages = match self.source {
            Source::CondaForge { package, version, .. } => return format!("{package}-{version}"),
            Source::PyPi(packages) | Source::Debian(packages) => packages.join(" "),
            Source::Npm(package) => package.to_owned(),
        };
        format!("{}-{:016x}", self.name, xxh3_64(packages.as_bytes()))
    }

    fn path_in(self, directory: &Path) -> PathBuf {
        match self.source {
            Source::CondaForge { .. } => directory.join("bin").join(self.name),
            Source::PyPi(_) => directory.join("bin/python3"),
            Source::Npm(_) => directory.join("node_modules"),
            Source::Debian(_) => directory.to_owned(),
        }
    }
}

/// Unpacks packages into `directory`. Runs none of their scripts, and needs no root.
fn unpack_debian(packages: &[&str], directory: &Path) -> Result<()> {
    let downloads = directory.join("downloads");
    fs::create_dir_all(&downloads)?;
    let mut apt = Command::new("apt-get");
    apt.args(["--quiet=2", "install", "--download-only", "--reinstall", "--no-install-recommends"]);
    // apt's own user may be unable to write to the cache.
    apt.args(["-o", "Debug::NoLocking=true", "-o", "APT::Sandbox::User=root", "-o"]);
    succeed(apt.arg(format!("Dir::Cache::Archives={}", downloads.display())).args(packages))
        .context("cannot download Debian's packages; run apt-get update and try again")?;
    for entry in fs::read_dir(&downloads)? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "deb") {
            succeed(Command::new("dpkg-deb").arg("--extract").arg(path).arg(directory))?;
        }
    }
    Ok(fs::remove_dir_all(downloads)?)
}

/// Whether the first dotted number in a program's output is `minimum` or a later version.
fn is_at_least(output: &str, minimum: &str) -> bool {
    let numbers = |version: &str| -> Vec<u32> {
        version.split('.').map_while(|part| part.parse().ok()).collect()
    };
    let words = output.split(|c: char| !c.is_ascii_digit() && c != '.');
    let version = words.map(numbers).find(|version| version.len() > 1);
    version.is_some_and(|version| version >= numbers(minimum))
}

/// npm, with a Node.js that is new enough.
///
/// # Errors
/// When Node.js cannot be installed.
pub(crate) fn npm() -> Result<Command> {
    let node = NODE_JS.provide()?.with_file_name("");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = [node].into_iter().chain(std::env::split_paths(&path));
    let path = std::env::join_paths(directories).context("a directory's name has a colon")?;
    let mut npm = Command::new("npm");
    npm.env("PATH", path);
    Ok(npm)
}

/// A script that starts Azurite's blob server with [`NODE_JS`]. The directory of Node.js stays off the tests' `PATH`,
/// because its `openssl` and `zstd` would hide those of the system.
///
/// # Errors
/// When Node.js or Azurite cannot be installed.
pub(crate) fn azurite_blob() -> Result<PathBuf> {
    let node = NODE_JS.provide()?;
    let server = AZURITE.provide()?.join(".bin/azurite-blob");
    let script = format!("#!/bin/sh\nexec '{}' '{}' \"$@\"\n", node.display(), server.display());
    Ok(cache::script("azurite-blob", &script)?.join("azurite-blob"))
}

/// A script that starts moto's S3 server.
///
/// # Errors
/// When moto cannot be installed.
pub(crate) fn moto_server() -> Result<PathBuf> {
    let python = MOTO.provide()?;
    let script = format!("#!{}\n{}", python.display(), include_str!("servers/moto_server.py"));
    Ok(cache::script("moto_server", &script)?.join("moto_server"))
}

/// Installs a Kubernetes control plane, and returns the variables by which its tests find the programs.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn kubernetes() -> Result<[(&'static str, PathBuf); 2]> {
    machine::provide(&[machine::KUBERNETES])?;
    let programs = API_SERVER.provide()?.with_file_name("");
    Ok([("VARVE_ETCD", ETCD.provide()?), ("VARVE_KUBERNETES", programs)])
}

/// A program of a package of conda-forge, in exactly this version.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn from_conda_forge(package: &str, version: &str, program: &str) -> Result<PathBuf> {
    Ok(cache::conda_forge(package, version)?.join("bin").join(program))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_of_debian_12_is_too_old() {
        let versions = ["v18.19.0\n", "v26.0.0\n", "v100.1.2\n", ""];
        assert_eq!(versions.map(|output| is_at_least(output, "26")), [false, true, true, false]);
    }

    #[test]
    fn a_version_is_found_among_other_numbers() {
        for (output, same, later) in [
            ("version 30GB 4.18 abc123 linux amd64", "4.18", "4.19"),
            (r#"version.BuildInfo{Version:"v4.2.0", GoVersion:"go1.26.1"}"#, "4.2.0", "4.10.0"),
            ("k6 v1.2.3 (go1.24.6, linux/amd64)", "1.2.3", "1.3"),
        ] {
            assert!(is_at_least(output, same), "{output}");
            assert!(!is_at_least(output, later), "{output}");
        }
    }
}
