//! Programs for tests that Debian does not have. moto plays S3, azurite plays Azure, SeaweedFS, MinIO and Garage are
//! object stores, DuckDB and delta-rs read our tables, Flask serves a shop with metrics, k6 sends load, and
//! client libraries push metrics.
//!
//! Each is installed in the [`cache`], in a fixed version.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::cache;
use crate::machine::{self, PYTHON, SERVERS};
use crate::process::{on_path, succeed};

const MOTO: &str = "5.2.7";
const AZURITE: &str = "3.35.0";
const CONSUL: &str = "1.7.3";
const DELTA_RS: &str = "1.7.0";
/// The extension is for this version alone.
const DUCKDB: &str = "1.4.4";
const DUCKDB_DELTA: &str = "1.4.4.20260205";
const PYARROW: &str = "27.0.0";
const PANDAS: &str = "3.1.2";
const FLASK_EXPORTER: &str = "0.23.2";
const OPENTELEMETRY_PYTHON: &str = "1.46.2";
/// The exporter, which pins the SDK, and the Node.js that it needs.
const OPENTELEMETRY_JS: &str = "0.302.0";
const NODE_JS: &str = "22";
const INFLUXDB_CLIENT: &str = "1.50.0";
const PROMETHEUS_CLIENT: &str = "0.27.0";
const HELM: &str = "4.2.0";
const KUBERNETES: &str = "1.34.3";
const ETCD: &str = "3.4.16";
const K6: &str = "1.2.3";
/// The first version that is safe under an archive.
pub(crate) const SEAWEEDFS: &str = "4.18";

/// Installs moto and azurite, and returns the search path on which tests find them.
///
/// # Errors
/// When something cannot be installed.
pub(crate) fn object_stores() -> Result<OsString> {
    machine::provide(&[SERVERS])?;
    let python = python(&format!("moto-{MOTO}"), &[&format!("moto[server]=={MOTO}")])?;
    let server = include_str!("servers/moto_server.py");
    let moto = cache::script("moto_server", &format!("#!{}/python3\n{server}", python.display()))?;
    let azurite = npm(&format!("azurite-{AZURITE}"), &format!("azurite@{AZURITE}"))?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = [moto, azurite.join(".bin")];
    let dirs = dirs.into_iter().chain(std::env::split_paths(&path));
    std::env::join_paths(dirs).context("a folder's name has a colon")
}

/// The Python that has DuckDB, delta-rs, pyarrow and pandas, by which tests read our tables and SQL results as others do.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn readers() -> Result<PathBuf> {
    machine::provide(&[PYTHON])?;
    let (pyarrow, pandas) = (format!("pyarrow=={PYARROW}"), format!("pandas=={PANDAS}"));
    let duckdb = format!("duckdb=={DUCKDB}");
    let extension = format!("duckdb-ext-delta=={DUCKDB_DELTA}");
    let packages = [&*duckdb, &extension, &format!("deltalake=={DELTA_RS}"), &pyarrow, &pandas];
    Ok(python(&format!("readers-{DELTA_RS}-{DUCKDB}-{PYARROW}-{PANDAS}"), &packages)?
        .join("python3"))
}

/// The Python that has Flask, with the exporter that most applications use.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn flask() -> Result<PathBuf> {
    machine::provide(&[PYTHON])?;
    let package = format!("prometheus-flask-exporter=={FLASK_EXPORTER}");
    Ok(python(&format!("flask-{FLASK_EXPORTER}"), &[&package])?.join("python3"))
}

/// Installs the client libraries that push metrics, and returns the variables by which tests find them.
///
/// # Errors
/// When they cannot be installed.
pub(crate) fn senders() -> Result<[(&'static str, PathBuf); 3]> {
    machine::provide(&[SERVERS])?;
    let name = format!("senders-{OPENTELEMETRY_PYTHON}-{INFLUXDB_CLIENT}-{PROMETHEUS_CLIENT}");
    let packages = [
        &*format!("opentelemetry-exporter-otlp=={OPENTELEMETRY_PYTHON}"),
        &format!("influxdb-client=={INFLUXDB_CLIENT}"),
        &format!("prometheus-client=={PROMETHEUS_CLIENT}"),
    ];
    let exporter = format!("@opentelemetry/exporter-metrics-otlp-http@{OPENTELEMETRY_JS}");
    Ok([
        ("VARVE_SENDERS_PYTHON3", python(&name, &packages)?.join("python3")),
        ("VARVE_SENDERS_NODE", from_conda_forge("nodejs", NODE_JS, "node")?),
        ("VARVE_SENDERS_NODE_PATH", npm(&format!("otlp-js-{OPENTELEMETRY_JS}"), &exporter)?),
    ])
}

/// The `node_modules` directory with a package and its dependencies.
fn npm(name: &str, package: &str) -> Result<PathBuf> {
    let place = cache::provide(name, |place| {
        let mut install = Command::new("npm");
        install.args(["install", "--no-audit", "--no-fund", "--prefix"]).arg(place);
        succeed(install.arg(package))
    })?;
    Ok(place.join("node_modules"))
}

/// The folder with the programs of a virtual environment that has these packages.
fn python(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let place = cache::provide(name, |place| {
        succeed(Command::new("virtualenv").arg("--quiet").arg(place))?;
        succeed(Command::new(place.join("bin/pip")).args(["install", "--quiet"]).args(packages))
    })?;
    Ok(place.join("bin"))
}

/// SeaweedFS' program: the system's, or that of conda-forge.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn seaweedfs() -> Result<PathBuf> {
    on_path("weed").map_or_else(|| from_conda_forge("seaweedfs", SEAWEEDFS, "weed"), Ok)
}

/// Helm, in the version that renders `deploy/kubernetes/varve.yaml`.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn helm() -> Result<PathBuf> {
    from_conda_forge("kubernetes-helm", HELM, "helm")
}

/// Installs a Kubernetes control plane, and returns the variables by which its tests find the programs.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn kubernetes() -> Result<[(&'static str, PathBuf); 2]> {
    machine::provide(&[machine::KUBERNETES])?;
    Ok([
        ("VARVE_ETCD", from_conda_forge("etcd", ETCD, "etcd")?),
        ("VARVE_KUBERNETES", cache::conda_forge("kubernetes-server", KUBERNETES)?.join("bin")),
    ])
}

/// Consul, whose agent the discovery tests query.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn consul() -> Result<PathBuf> {
    from_conda_forge("consul", CONSUL, "consul")
}

/// k6: the system's, or that of conda-forge.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn k6() -> Result<PathBuf> {
    on_path("k6").map_or_else(|| from_conda_forge("k6", K6, "k6"), Ok)
}

/// A program of a package of conda-forge, in this version.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn from_conda_forge(package: &str, version: &str, program: &str) -> Result<PathBuf> {
    Ok(cache::conda_forge(package, version)?.join("bin").join(program))
}
