//! Programs for tests that Debian does not have. moto plays S3, azurite plays Azure, SeaweedFS, MinIO and Garage are
//! object stores, DuckDB and delta-rs read our tables, Flask serves a shop with metrics, and k6 sends load.
//!
//! All are installed beside what is built here, in a fixed version, and nobody else's are touched.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::build::{Cargo, succeed};
use crate::machine::{self, PYTHON, SERVERS};

const MOTO: &str = "5.2.7";
const AZURITE: &str = "3.35.0";
const DELTA_RS: &str = "1.7.0";
/// The extension is for this version alone.
const DUCKDB: &str = "1.4.4";
const DUCKDB_DELTA: &str = "1.4.4.20260205";
const FLASK_EXPORTER: &str = "0.23.2";
const K6: &str = "1.2.3";
/// The first version that is safe under an archive.
pub(crate) const SEAWEEDFS: &str = "4.18";

/// Installs what is not there yet, and returns the search path on which tests find it. Programs of the system come
/// first.
///
/// # Errors
/// When something cannot be installed.
pub(crate) fn provide(cargo: &Cargo) -> Result<OsString> {
    machine::provide(&[SERVERS])?;
    let place = cargo.target_dir();
    let dirs = [moto(&place)?, azurite(&place)?];
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::join_paths(std::env::split_paths(&path).chain(dirs))
        .context("a folder's name has a colon")
}

fn moto(place: &Path) -> Result<PathBuf> {
    let place = place.join(format!("moto-{MOTO}"));
    let programs = place.join("bin");
    if !programs.join("moto_server").is_file() {
        succeed(Command::new("virtualenv").arg("--quiet").arg(&place))?;
        let package = format!("moto[server]=={MOTO}");
        succeed(Command::new(programs.join("pip")).args(["install", "--quiet", &package]))?;
    }
    Ok(programs)
}

fn azurite(place: &Path) -> Result<PathBuf> {
    let place = place.join(format!("azurite-{AZURITE}"));
    let programs = place.join("node_modules/.bin");
    if !programs.join("azurite-blob").is_file() {
        let mut install = Command::new("npm");
        install.args(["install", "--no-audit", "--no-fund", "--prefix"]).arg(&place);
        succeed(install.arg(format!("azurite@{AZURITE}")))?;
    }
    Ok(programs)
}

/// The Python that has DuckDB and delta-rs, by which tests read our tables as others do.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn readers(cargo: &Cargo) -> Result<PathBuf> {
    let place = cargo.target_dir().join(format!("readers-{DELTA_RS}-{DUCKDB}"));
    let duckdb = format!("duckdb=={DUCKDB}");
    let extension = format!("duckdb-ext-delta=={DUCKDB_DELTA}");
    python(&place, &[&duckdb, &extension, &format!("deltalake=={DELTA_RS}")])
}

/// The Python that has Flask, with the exporter that most applications use.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn flask(cargo: &Cargo) -> Result<PathBuf> {
    machine::provide(&[PYTHON])?;
    let place = cargo.target_dir().join(format!("flask-{FLASK_EXPORTER}"));
    python(&place, &[&format!("prometheus-flask-exporter=={FLASK_EXPORTER}")])
}

/// A Python of its own that has these packages.
fn python(place: &Path, packages: &[&str]) -> Result<PathBuf> {
    let programs = place.join("bin");
    // Written last, so that an installation that broke off is made again.
    let mark = place.join("complete");
    if !mark.is_file() {
        succeed(Command::new("virtualenv").arg("--quiet").arg(place))?;
        let mut install = Command::new(programs.join("pip"));
        succeed(install.args(["install", "--quiet"]).args(packages))?;
        std::fs::write(&mark, "")?;
    }
    Ok(programs.join("python3"))
}

/// SeaweedFS' program: the system's, or that of conda-forge.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn seaweedfs(place: &Path) -> Result<PathBuf> {
    on_path("weed").map_or_else(|| from_conda_forge(place, "seaweedfs", SEAWEEDFS, "weed"), Ok)
}

/// The same for k6.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn k6(place: &Path) -> Result<PathBuf> {
    on_path("k6").map_or_else(|| from_conda_forge(place, "k6", K6, "k6"), Ok)
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}

/// A program of a package of conda-forge, in this version.
///
/// # Errors
/// When it is not there and cannot be installed.
pub(crate) fn from_conda_forge(
    place: &Path,
    package: &str,
    version: &str,
    program: &str,
) -> Result<PathBuf> {
    let place = place.join(format!("{package}-{version}"));
    let program = place.join("bin").join(program);
    if !program.is_file() {
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        install.arg(&place).arg(format!("{package}={version}"));
        let installed = succeed(&mut install);
        installed.with_context(|| {
            format!("{package} {version} is missing; micromamba gets it, and has to be installed")
        })?;
    }
    Ok(program)
}
