//! Chooses the RocksDB that a build links.
//!
//! Left to itself, `librocksdb-sys` compiles 343 files one by one, which is the largest part of a first build. The quick
//! build links conda-forge's library instead, if it can be had. That one lacks hardware CRC32, so the shipped build
//! compiles its own, once a machine ([`unity`]).

mod unity;

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::sysroot::Sysroot;
use super::{Cargo, locked_version};
use crate::cache;
use crate::process::on_path;

const SYS_CRATE: &str = "librocksdb-sys";

/// The folder of a library.
#[derive(Debug)]
pub(super) enum RocksDb {
    /// A shared library from conda-forge.
    Prebuilt(PathBuf),
    /// A static library.
    Compiled(PathBuf),
}

impl RocksDb {
    /// The prebuilt library if it can be had, and otherwise the compiled one.
    pub(super) fn for_tests(cargo: &Cargo) -> Result<Self> {
        let locked = locked_version(&cargo.root, SYS_CRATE)?;
        let (_, version) = locked.split_once('+').context("librocksdb-sys names no version")?;
        if cache::has(&format!("rocksdb-{version}")) || on_path("micromamba").is_some() {
            match cache::conda_forge("rocksdb", version) {
                Ok(prefix) => return Ok(Self::Prebuilt(prefix.join("lib"))),
                Err(error) => println!("{error:#}; using a compiled RocksDB instead"),
            }
        }
        Self::compiled(cargo, None)
    }

    /// The library that users get. Compiles it the first time.
    pub(super) fn compiled(cargo: &Cargo, sysroot: Option<&Sysroot>) -> Result<Self> {
        unity::library(cargo, sysroot).map(Self::Compiled)
    }

    /// Makes the build script of `librocksdb-sys` link this library, whatever the user's shell has set.
    pub(super) fn select(&self, cargo: &mut Command) {
        cargo.env_remove("ROCKSDB_COMPILE").env_remove("ROCKSDB_INCLUDE_DIR");
        match self {
            Self::Prebuilt(dir) => cargo.env("ROCKSDB_LIB_DIR", dir).env_remove("ROCKSDB_STATIC"),
            Self::Compiled(dir) => cargo.env("ROCKSDB_LIB_DIR", dir).env("ROCKSDB_STATIC", "1"),
        };
    }

    /// The compiler flags with which a program finds the library from any shell.
    pub(super) fn link_flags(&self) -> Vec<String> {
        match self {
            Self::Prebuilt(dir) => vec![format!("-Clink-arg=-Wl,-rpath,{}", dir.display())],
            Self::Compiled(_) => Vec::new(),
        }
    }
}
