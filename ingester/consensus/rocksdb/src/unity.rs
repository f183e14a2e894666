//! Compiles the RocksDB of `librocksdb-sys` as a unity build: many source files in each translation unit, so that
//! headers are parsed and templates instantiated a few times instead of 343 times. RocksDB supports that (`make unity.a`).

use std::ffi::OsString;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};

pub(crate) const LIBRARY: &str = "librocksdb.a";

/// Fewer units take less time in total, but more memory each.
const UNITS: usize = 8;

/// The memory for compiling one unit, with a margin.
const UNIT_BYTES: u64 = 4 << 30;

/// The flags that the build script of `librocksdb-sys` passes on Linux, with the features `lz4` and `zstd`.
const FLAGS: &[&str] = &[
    "-std=c++20",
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

/// The directories of headers in `librocksdb-sys`.
const INCLUDES: &[&str] =
    &["rocksdb/include", "rocksdb", "rocksdb/third-party/gtest-1.8.1/fused-src", "."];

/// The inputs that determine the library.
pub(crate) struct UnityBuild {
    pub(crate) compiler: PathBuf,
    pub(crate) compiler_flags: Vec<OsString>,
    /// The directory of `librocksdb-sys`.
    pub(crate) sys_crate: PathBuf,
    /// `lz4.h` and `zstd.h`, of the versions that Cargo links.
    pub(crate) codec_headers: [PathBuf; 2],
}

impl UnityBuild {
    /// A hash of the inputs. It has the contents of headers, because their paths differ between profiles.
    pub(crate) fn fingerprint(&self) -> Result<u64> {
        let mut hasher = DefaultHasher::new();
        run(Command::new(&self.compiler).arg("--version"))?.hash(&mut hasher);
        self.compiler.hash(&mut hasher);
        self.compiler_flags.hash(&mut hasher);
        self.sys_crate.file_name().hash(&mut hasher);
        FLAGS.hash(&mut hasher);
        UNITS.hash(&mut hasher);
        let version = self.sys_crate.join("rocksdb/include/rocksdb/version.h");
        for header in self.codec_headers.iter().chain([&version]) {
            let contents = fs::read(header);
            contents
                .with_context(|| format!("cannot read {}", header.display()))?
                .hash(&mut hasher);
        }
        Ok(hasher.finish())
    }

    /// Returns the library in `directory`, and compiles it if it is missing. An interrupted run keeps its finished units.
    pub(crate) fn library(&self, directory: &Path) -> Result<PathBuf> {
        let library = directory.join(LIBRARY);
        if library.is_file() {
            return Ok(library);
        }
        let list = fs::read_to_string(self.sys_crate.join("rocksdb_lib_sources.txt"))?;
        let objects = self.compile_all(&units(&list), directory)?;
        let unfinished = library.with_extension("part");
        fs::remove_file(&unfinished).ok();
        run(Command::new("ar").arg("crs").arg(&unfinished).args(&objects))?;
        fs::rename(unfinished, &library)?;
        objects.iter().try_for_each(fs::remove_file)?;
        Ok(library)
    }

    /// Compiles the units in parallel, and returns the object files.
    fn compile_all(&self, units: &[String], directory: &Path) -> Result<Vec<PathBuf>> {
        let objects: Vec<_> =
            (0..units.len()).map(|i| directory.join(format!("unit{i}.o"))).collect();
        let next = AtomicUsize::new(0);
        let work = || loop {
            let i = next.fetch_add(1, Ordering::Relaxed);
            let Some(unit) = units.get(i) else { return Ok(()) };
            self.compile(unit, &objects[i])?;
        };
        thread::scope(|scope| {
            let workers: Vec<_> = (0..jobs()).map(|_| scope.spawn(work)).collect();
            workers.into_iter().try_for_each(|worker| -> Result<()> {
                worker.join().expect("a worker does not panic")
            })
        })?;
        Ok(objects)
    }

    fn compile(&self, unit: &str, object: &Path) -> Result<()> {
        if object.is_file() {
            return Ok(());
        }
        let source = object.with_extension("cc");
        let unfinished = object.with_extension("part");
        fs::write(&source, unit).with_context(|| format!("cannot write {}", source.display()))?;
        let mut compiler = Command::new(&self.compiler);
        compiler.args(&self.compiler_flags).args(FLAGS);
        for include in INCLUDES {
            compiler.arg("-I").arg(self.sys_crate.join(include));
        }
        for include in self.codec_headers.iter().filter_map(|header| header.parent()) {
            compiler.arg("-I").arg(include);
        }
        run(compiler.arg("-c").arg(&source).arg("-o").arg(&unfinished)).context(
            "cannot compile RocksDB; if the compiler was killed, it needs more free memory",
        )?;
        Ok(fs::rename(unfinished, object)?)
    }
}

/// Runs a command, and returns its standard output.
fn run(command: &mut Command) -> Result<Vec<u8>> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed ({}): {errors}", output.status);
    Ok(output.stdout)
}

/// The text of each translation unit, from the crate's list of sources. Neighbors in it share most of their headers.
fn units(list: &str) -> Vec<String> {
    // The crate has this file generated already, beside its manifest.
    let files =
        list.split_whitespace().map(|file| file.replace("util/build_version", "build_version"));
    let lines: Vec<String> = files.map(|file| format!("#include \"{file}\"\n")).collect();
    lines.chunks(lines.len().div_ceil(UNITS).max(1)).map(<[String]>::concat).collect()
}

/// The number of compilers to run at a time: Cargo's `--jobs`, as far as the memory allows.
fn jobs() -> usize {
    let requested = env::var_os("NUM_JOBS").and_then(|jobs| jobs.to_str()?.parse().ok());
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    units_that_fit(&memory).min(requested.unwrap_or(1))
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
        let lock = fs::read_to_string("../../../Cargo.lock").unwrap();
        let locked = "name = \"librocksdb-sys\"\nversion = \"0.19.0+11.8.1\"";
        assert!(lock.contains(locked), "compare FLAGS with the new version's build.rs");
    }

    #[test]
    fn plain_cargo_gets_the_same_processor_flags() {
        let flag = match env::consts::ARCH {
            "x86_64" => "-msse4.2",
            _ => "+crc",
        };
        // Cargo gives tests and build scripts the same variables from `.cargo/config.toml`.
        let flags = env::var_os(format!("CXXFLAGS_{}_unknown_linux_gnu", env::consts::ARCH));
        assert!(flags.unwrap().to_string_lossy().contains(flag));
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
