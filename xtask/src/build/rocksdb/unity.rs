//! Compiles the RocksDB of `librocksdb-sys` as a unity build: many source files in each translation unit, so that
//! headers are parsed and templates instantiated a few times instead of 343 times. RocksDB supports that (`make unity.a`).

use std::fs;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result};
use xxhash_rust::xxh3::xxh3_64;

use super::SYS_CRATE;
use crate::build::sysroot::Sysroot;
use crate::build::{Cargo, Workspace, locked_version};
use crate::cache;
use crate::process::succeed;

/// Fewer units take less time in total, but more memory each.
const UNITS: usize = 8;

/// What compiling one unit needs, with some room.
const UNIT_BYTES: u64 = 4 << 30;

/// What the crate's build script passes on Linux, with the features `lz4` and `zstd`.
const FLAGS: &[&str] = &[
    "-std=c++20",
    "-O2",
    "-fPIC",
    "-ffunction-sections",
    "-fdata-sections",
    "-w",
    "-includecstdint",
    "-DNDEBUG",
    "-DLZ4",
    "-DZSTD",
    "-DHAVE_ALIGNED_NEW",
    "-DHAVE_UINT128_EXTENSION",
    "-DOS_LINUX",
    "-DROCKSDB_PLATFORM_POSIX",
    "-DROCKSDB_LIB_IO_POSIX",
    "-DROCKSDB_SCHED_GETCPU_PRESENT",
    "-DROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "-DROCKSDB_FALLOCATE_PRESENT",
    "-DROCKSDB_RANGESYNC_PRESENT",
];

/// Hardware CRC32, as in `.cargo/config.toml`. On arm64, RocksDB checks at run time whether the processor has it.
const CPU_FLAGS: &[&str] = if cfg!(target_arch = "x86_64") {
    &["-msse4.2", "-mpclmul"]
} else if cfg!(target_arch = "aarch64") {
    &["-march=armv8-a+crc+crypto"]
} else {
    &[]
};

/// Folders of headers, each in a crate. Those of the compression libraries belong to the versions that Cargo links.
const INCLUDES: &[(&str, &str)] = &[
    (SYS_CRATE, "rocksdb/include"),
    (SYS_CRATE, "rocksdb"),
    (SYS_CRATE, "rocksdb/third-party/gtest-1.8.1/fused-src"),
    (SYS_CRATE, "."),
    ("lz4-sys", "liblz4/lib"),
    ("zstd-sys", "zstd/lib"),
];

/// The folder with `librocksdb.a`. Compiles it the first time; an interrupted run keeps its finished units.
pub(super) fn library(cargo: &Cargo, sysroot: Option<&Sysroot>) -> Result<PathBuf> {
    let version = |name| locked_version(&cargo.root, name);
    let inputs = (version("lz4-sys")?, version("zstd-sys")?, FLAGS, CPU_FLAGS, UNITS);
    let hash = xxh3_64(format!("{inputs:?}").as_bytes());
    let (compiler, suffix) = match sysroot {
        Some(sysroot) => (sysroot.compiler("g++"), format!("-{}", Sysroot::name())),
        None => (PathBuf::from("g++"), String::new()),
    };
    cache::provide(&format!("{SYS_CRATE}-{}-{hash:016x}{suffix}", version(SYS_CRATE)?), |folder| {
        let dependencies = cargo.metadata("--all-features")?;
        let source = crate_folder(&dependencies, SYS_CRATE)?;
        let includes =
            INCLUDES.iter().map(|(name, dir)| Ok(crate_folder(&dependencies, name)?.join(dir)));
        let includes = includes.collect::<Result<Vec<_>>>()?;
        let list = fs::read_to_string(source.join("rocksdb_lib_sources.txt"))?;
        let objects = compile_all(&compiler, &units(&list), &includes, folder)?;
        let library = folder.join("librocksdb.a");
        fs::remove_file(&library).ok();
        succeed(Command::new("ar").arg("crs").arg(library).args(&objects))?;
        Ok(objects.iter().try_for_each(fs::remove_file)?)
    })
}

fn crate_folder<'a>(dependencies: &'a Workspace, name: &str) -> Result<&'a Path> {
    let package = dependencies.packages.iter().find(|package| package.name == name);
    let folder = package.and_then(|package| package.manifest_path.parent());
    folder.with_context(|| format!("the workspace does not depend on {name}"))
}

/// The text of each translation unit, from the crate's list of sources. Neighbors in it share most of their headers.
fn units(list: &str) -> Vec<String> {
    // The crate has this file generated already, beside its manifest.
    let files =
        list.split_whitespace().map(|file| file.replace("util/build_version", "build_version"));
    let lines: Vec<String> = files.map(|file| format!("#include \"{file}\"\n")).collect();
    lines.chunks(lines.len().div_ceil(UNITS).max(1)).map(<[String]>::concat).collect()
}

/// Compiles the units on all cores that the memory allows, and returns the object files.
fn compile_all(
    compiler: &Path,
    units: &[String],
    includes: &[PathBuf],
    folder: &Path,
) -> Result<Vec<PathBuf>> {
    let objects: Vec<_> = (0..units.len()).map(|i| folder.join(format!("unit{i}.o"))).collect();
    let next = AtomicUsize::new(0);
    let work = || loop {
        let i = next.fetch_add(1, Ordering::Relaxed);
        let Some(unit) = units.get(i) else { return Ok(()) };
        println!("compiling RocksDB, part {} of {}", i + 1, units.len());
        compile(compiler, unit, includes, &objects[i])?;
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs()).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| -> Result<()> {
            worker.join().expect("a worker does not panic")
        })
    })?;
    Ok(objects)
}

fn compile(compiler: &Path, unit: &str, includes: &[PathBuf], object: &Path) -> Result<()> {
    if object.is_file() {
        return Ok(());
    }
    let (source, unfinished) = (object.with_extension("cc"), object.with_extension("part"));
    fs::write(&source, unit).with_context(|| format!("cannot write {}", source.display()))?;
    let mut compiler = Command::new(compiler);
    compiler.args(FLAGS).args(CPU_FLAGS);
    for include in includes {
        compiler.arg("-I").arg(include);
    }
    succeed(compiler.arg("-c").arg(&source).arg("-o").arg(&unfinished))
        .context("cannot compile RocksDB; if the compiler was killed, it needs more free memory")?;
    Ok(fs::rename(unfinished, object)?)
}

fn jobs() -> usize {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    cores.min(units_that_fit(&memory))
}

fn units_that_fit(meminfo: &str) -> usize {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kib = line.and_then(|line| line.trim_end_matches("kB").trim().parse::<u64>().ok());
    usize::try_from(kib.unwrap_or(0) * 1024 / UNIT_BYTES).unwrap_or(1).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_were_taken_from_the_locked_version() {
        let version = locked_version(&crate::build::root(), SYS_CRATE).unwrap();
        assert_eq!(version, "0.19.0+11.8.1", "compare FLAGS with the new version's build.rs");
    }

    #[test]
    fn plain_cargo_gets_the_same_processor_flags() {
        let settings = fs::read_to_string(crate::build::root().join(".cargo/config.toml")).unwrap();
        let (arch, flags) = (std::env::consts::ARCH, CPU_FLAGS.join(" "));
        assert!(settings.contains(&format!("CXXFLAGS_{arch}_unknown_linux_gnu = {flags:?}")));
    }

    #[test]
    fn each_source_is_in_one_unit() {
        let names: Vec<String> = (0..343).map(|i| format!("db/{i}.cc")).collect();
        let units = units(&(names.join("\n") + "\nutil/build_version.cc\n"));
        let included = names.iter().map(String::as_str).chain(["build_version.cc"]);
        let expected: String = included.map(|name| format!("#include \"{name}\"\n")).collect();
        assert_eq!((units.len(), units.concat()), (UNITS, expected));
    }

    #[test]
    fn a_small_machine_compiles_one_unit_at_a_time() {
        let meminfo = |kib: u64| format!("MemTotal: 1 kB\nMemAvailable:   {kib} kB\n");
        let fitting = [String::new(), meminfo(2 << 20), meminfo(13 << 20)];
        assert_eq!(fitting.map(|text| units_that_fit(&text)), [1, 1, 3]);
    }
}
