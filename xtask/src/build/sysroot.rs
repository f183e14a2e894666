//! conda-forge's GCC with a glibc 2.28 sysroot, for a program that runs on distributions older than the build machine's.
//!
//! That GCC's libstdc++ is newer than theirs, so it is linked statically.

use std::env::consts::ARCH;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::cache;
use crate::process::output;

/// That of RHEL 8.
pub(crate) const GLIBC: &str = "2.28";
const GCC: &str = "14.3";

/// The linker script. rustc infers the linker's flavor from its name.
const LINKER: &str = "cc";

/// The installed compilers and their sysroot.
#[derive(Debug)]
pub(crate) struct Sysroot(PathBuf);

impl Sysroot {
    /// Installs it the first time.
    ///
    /// # Errors
    /// When it is not there and cannot be installed.
    pub(crate) fn provide() -> Result<Self> {
        let platform = match ARCH {
            "x86_64" => "linux-64",
            "aarch64" => "linux-aarch64",
            _ => bail!("there is no sysroot for {ARCH}"),
        };
        let packages =
            [format!("gxx_impl_{platform}={GCC}"), format!("sysroot_{platform}={GLIBC}")];
        let install = |prefix: &Path| {
            cache::install_conda(prefix, &packages)?;
            Self(prefix.to_owned()).prepare_linker()
        };
        cache::provide(&Self::name(), install).map(Self)
    }

    /// Distinguishes what it has compiled.
    pub(super) fn name() -> String {
        format!("gcc-{GCC}-glibc-{GLIBC}")
    }

    /// The path of `gcc` or `g++`.
    pub(super) fn compiler(&self, name: &str) -> PathBuf {
        self.0.join(format!("bin/{ARCH}-conda-linux-gnu-{name}"))
    }

    /// The variables that make Cargo and build scripts use it.
    pub(super) fn variables(&self) -> Vec<(String, PathBuf)> {
        let target = format!("{ARCH}_unknown_linux_gnu");
        vec![
            (format!("CC_{target}"), self.compiler("gcc")),
            (format!("CXX_{target}"), self.compiler("g++")),
            (format!("CARGO_TARGET_{}_LINKER", target.to_uppercase()), self.0.join(LINKER)),
        ]
    }

    fn prepare_linker(&self) -> Result<()> {
        let gcc = self.compiler("gcc");
        let find = |file: &str| -> Result<PathBuf> {
            Ok(output(Command::new(&gcc).arg(format!("-print-file-name={file}")))?.trim().into())
        };
        let specs = find("specs")?;
        let text = fs::read_to_string(&specs).context("cannot read the specs of GCC")?;
        // It may be a hard link into micromamba's cache.
        fs::remove_file(&specs)?;
        fs::write(&specs, without_rpath(&text))?;

        // `librocksdb-sys` asks for the shared library. The linker takes whichever kind its first folder has.
        let archives = self.0.join("static");
        fs::create_dir(&archives)?;
        symlink(find("libstdc++.a")?, archives.join("libstdc++.a"))?;
        let (gcc, archives) = (gcc.display(), archives.display());
        let linker = self.0.join(LINKER);
        fs::write(&linker, format!("#!/bin/sh\nexec '{gcc}' -L '{archives}' \"$@\"\n"))?;
        Ok(fs::set_permissions(linker, fs::Permissions::from_mode(0o755))?)
    }
}

/// GCC's specs without conda's addition, by which each program would load libraries from the build machine's cache folder.
fn without_rpath(specs: &str) -> String {
    let Some((before, rest)) = specs.split_once("%{!static:-rpath ") else {
        return specs.to_owned();
    };
    format!("{before}{}", rest.split_once('}').map_or("", |(_, after)| after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_get_no_search_path() {
        assert_eq!(without_rpath("%{z*} %{!static:-rpath /a/lib} %{t}"), "%{z*}  %{t}");
        assert_eq!(without_rpath("%{z*} %{t}"), "%{z*} %{t}");
    }
}
