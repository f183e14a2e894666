//! Links the RocksDB that this crate's build script compiles.
//!
//! By itself, `librocksdb-sys` compiles 343 files one by one, and again for each profile. `.cargo/config.toml` sets
//! `ROCKSDB_LIB_DIR` to a placeholder, so that it generates only the bindings. The build script here then provides the
//! library. With any other value, or none, the script does nothing.

// RocksDB calls both codecs, and the C++ library that `librocksdb-sys` links. Naming these crates puts them after
// RocksDB on the linker's command line, which GNU ld requires.
use librocksdb_sys as _;
use lz4_sys as _;
use zstd_sys as _;

#[cfg(test)]
#[expect(dead_code, reason = "the build script uses it, and Cargo runs no tests of build scripts")]
mod unity;
