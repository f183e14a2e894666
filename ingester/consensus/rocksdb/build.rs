//! Compiles RocksDB into the user's cache directory, unless it is there already, and links it.

#[path = "src/unity.rs"]
mod unity;

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::unity::{LIBRARY, UnityBuild};

/// The value of `ROCKSDB_LIB_DIR` in `.cargo/config.toml`.
const PLACEHOLDER: &str = "/nonexistent/rocksdb-unity";

fn main() -> Result<()> {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo::rerun-if-env-changed=ROCKSDB_COMPILE");
    let is_compiled_upstream = env::var_os("ROCKSDB_COMPILE")
        .is_some_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
    if is_compiled_upstream || path("ROCKSDB_LIB_DIR").ok() != Some(PLACEHOLDER.into()) {
        return Ok(());
    }
    let is_linux = env::var_os("CARGO_CFG_TARGET_OS").is_some_and(|os| os == "linux");
    ensure!(is_linux, "Varve builds and runs only on Linux");

    let build = describe_build()?;
    let output = path("OUT_DIR")?;
    let name = format!("rocksdb-{:016x}", build.fingerprint()?);
    // A sandboxed build has no writable home directory.
    let (directory, _lock) = cache_directory()
        .and_then(|cache| lock(cache.join(&name)))
        .or_else(|_| lock(output.join(&name)))?;
    let library = build.library(&directory)?;
    // With a copy, deleting the cache does not break this build.
    fs::copy(&library, output.join(LIBRARY))
        .with_context(|| format!("cannot copy {}", library.display()))?;
    println!("cargo::rustc-link-search=native={}", output.display());
    // The crates that call RocksDB do not depend on this one, so the linker may read them after the library.
    println!("cargo::rustc-link-lib=static:-bundle,+whole-archive=rocksdb");
    Ok(())
}

fn describe_build() -> Result<UnityBuild> {
    // `cc` applies CXX and CXXFLAGS. The profile's settings are replaced, so that all profiles share the library.
    let compiler =
        cc::Build::new().cpp(true).opt_level(2).debug(false).warnings(false).try_get_compiler()?;
    let zstd = path("DEP_ZSTD_INCLUDE")?;
    let zstd = zstd.to_string_lossy();
    let zstd = zstd.split(';').next().unwrap_or_default();
    Ok(UnityBuild {
        compiler: compiler.path().to_owned(),
        compiler_flags: compiler.args().to_vec(),
        sys_crate: path("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?,
        codec_headers: [path("DEP_LZ4_INCLUDE")?.join("lz4.h"), Path::new(zstd).join("zstd.h")],
    })
}

fn cache_directory() -> Result<PathBuf> {
    let cache = path("XDG_CACHE_HOME").or_else(|_| path("HOME").map(|home| home.join(".cache")))?;
    Ok(cache.join("varve"))
}

/// Creates a directory, and waits until no other build uses it.
fn lock(directory: PathBuf) -> Result<(PathBuf, File)> {
    fs::create_dir_all(&directory)?;
    let file = File::create(directory.join("lock"))?;
    file.lock()?;
    Ok((directory, file))
}

fn path(variable: &str) -> Result<PathBuf> {
    let value = env::var_os(variable).filter(|value| !value.is_empty());
    value.map(PathBuf::from).with_context(|| format!("{variable} is not set"))
}
