//! `varve version`, and how this program was built.

use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use serde::Serialize;

/// The version of this build.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How this program was built. Benchmarks accept only [`Build::Shipped`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Build {
    /// Optimized, with hardware checksums.
    Shipped,
    /// The development build, which is hardly optimized. Scripts know it by this name.
    Quick,
    /// Optimized, but RocksDB computes checksums in software, or may.
    SlowChecksums,
}

#[derive(Serialize)]
struct Version {
    name: &'static str,
    version: &'static str,
    os: &'static str,
    arch: &'static str,
    build: Build,
}

impl Build {
    pub(crate) fn of_this_program() -> Self {
        let of_target = match cfg!(target_arch = "aarch64") {
            true => option_env!("CXXFLAGS_aarch64_unknown_linux_gnu"),
            false => option_env!("CXXFLAGS_x86_64_unknown_linux_gnu"),
        };
        let flags = [of_target, option_env!("CXXFLAGS")];
        // The flags do not apply to a library that the user supplies. `.cargo/config.toml` sets a placeholder.
        let is_supplied =
            option_env!("ROCKSDB_LIB_DIR").is_some_and(|it| !it.ends_with("/rocksdb-unity"));
        let has_crc32 =
            |flags: &str| ["-msse4.2", "-march=", "-mcpu="].iter().any(|it| flags.contains(it));
        let has_fast_checksums = !cfg!(any(target_arch = "x86_64", target_arch = "aarch64"))
            || (!is_supplied && flags.into_iter().flatten().any(has_crc32));
        match (env!("OPT_LEVEL"), has_fast_checksums) {
            ("s", true) => Self::Shipped,
            ("s", false) => Self::SlowChecksums,
            _ => Self::Quick,
        }
    }

    /// Why this build is slower than the shipped one, and the remedy.
    pub(crate) const fn caveat(self) -> Option<&'static str> {
        match self {
            Self::Shipped => None,
            Self::Quick => Some(
                "this is a development build, several times slower than the optimized one; for production and \
                 measurements, use `cargo xtask up` or `cargo xtask build`",
            ),
            Self::SlowChecksums => Some(
                "this build computes storage checksums ten times slower than it could; build it \
                 again with CXXFLAGS='-msse4.2 -mpclmul' (on arm64, '-march=armv8-a+crc+crypto') \
                 and without ROCKSDB_LIB_DIR in the environment",
            ),
        }
    }
}

/// Registers `varve_build_info`.
pub(crate) fn register(registry: &mut Registry) {
    let labels =
        [("version", VERSION), ("os", std::env::consts::OS), ("arch", std::env::consts::ARCH)];
    let help =
        "Always 1, labeled with the version, operating system and architecture of the program";
    registry.register("varve_build", help, Info::new(labels));
}

/// One line for a person, or one JSON object.
pub(crate) fn text(as_json: bool) -> String {
    let version = Version {
        name: "varve",
        version: VERSION,
        os: std::env::consts::OS,
        arch: std::env::consts::ARCH,
        build: Build::of_this_program(),
    };
    if as_json {
        return serde_json::to_string(&version).expect("strings are always JSON");
    }
    let suffix = if version.build == Build::Quick { ", development build" } else { "" };
    format!("{} {} ({}/{}{suffix})", version.name, version.version, version.os, version.arch)
}
