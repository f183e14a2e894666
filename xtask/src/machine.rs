//! The system packages that builds and tests need, and their installation with apt-get.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, bail, ensure};

use crate::process::{on_path, succeed};

/// Something that must be on the machine.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Need {
    /// The Debian package that brings it.
    package: &'static str,
    /// Completes a sentence about the package.
    purpose: &'static str,
    sign: Sign,
}

/// The evidence that a package, or its equivalent, is installed.
#[derive(Debug, Clone, Copy)]
enum Sign {
    /// A program on `PATH`.
    Program(&'static str),
    /// A program on `PATH` whose name differs between distributions.
    AnyProgram(&'static [&'static str]),
    /// The shared library that bindgen loads.
    Libclang,
    /// A file with this path.
    File(&'static str),
}

/// What a build needs besides Rust.
pub(crate) const BUILD: &[Need] = &[
    need("g++", "compiles RocksDB", Sign::Program("g++")),
    need("make", "builds jemalloc", Sign::Program("make")),
    need("libclang-dev", "reads RocksDB's C header for its bindings", Sign::Libclang),
];

/// What the tests need besides what a build needs.
pub(crate) const TESTS: &[Need] = &[
    need(
        "prometheus",
        "scrapes and remote-writes in the end-to-end test",
        Sign::Program("prometheus"),
    ),
    need(
        "prometheus-node-exporter",
        "is scraped in the end-to-end test",
        Sign::AnyProgram(NODE_EXPORTER),
    ),
    need("prometheus", "brings promtool", Sign::Program("promtool")),
    need("prometheus-alertmanager", "receives alerts", Sign::AnyProgram(ALERTMANAGER)),
    need("prometheus-alertmanager", "brings amtool", Sign::Program("amtool")),
    need("tzdata", "gives amtool its time zones", Sign::File("/usr/share/zoneinfo/Europe/Berlin")),
    need("systemd", "checks the unit file", Sign::Program("systemd-analyze")),
    need("fakeroot", "runs the scripts of the Debian package", Sign::Program("fakeroot")),
    need("curl", "runs the examples of the manual", Sign::Program("curl")),
    need("openssl", "makes the certificates of a page and of tests", Sign::Program("openssl")),
    need("victoria-metrics", "is the source of an import", Sign::Program("victoria-metrics")),
    need("zstd", "unpacks what earlier versions have stored", Sign::Program("zstd")),
    need("procps", "stops nodes in the examples of the manual", Sign::Program("kill")),
];

/// What the tests with a Kubernetes control plane need besides what a build needs.
pub(crate) const KUBERNETES: &[Need] = &[
    need("curl", "calls the Kubernetes API server in tests", Sign::Program("curl")),
    need("openssl", "makes the API server's certificates", Sign::Program("openssl")),
    need("iproute2", "connects the network namespaces of pods", Sign::Program("ip")),
    need("procps", "stops the processes of pods", Sign::Program("kill")),
];

/// What the test with a container engine needs besides the engine.
pub(crate) const CONTAINERS: &[Need] =
    &[need("iproute2", "sets up the engine's network namespace", Sign::Program("ip"))];

/// What drops and delays packets in a network namespace.
pub(crate) const PACKET_FAULTS: &[Need] = &[
    need("iproute2", "slows a link down", Sign::Program("tc")),
    need("iptables", "drops packets", Sign::Program("iptables")),
];

/// The browser for the tests of the web UI.
pub(crate) const BROWSER: &[Need] =
    &[need("chromium", "shows the web UI in its tests", Sign::AnyProgram(CHROMIUM))];

/// The installer of Python packages.
pub(crate) const PYTHON: &[Need] =
    &[need("virtualenv", "installs Python packages", Sign::Program("virtualenv"))];

/// A scrape target, and another scraper.
pub(crate) const SCRAPED: &[Need] = &[
    need("prometheus", "scrapes the same targets", Sign::Program("prometheus")),
    need("prometheus-node-exporter", "is scraped", Sign::AnyProgram(NODE_EXPORTER)),
];

/// What a comparison with the peers needs besides that.
pub(crate) const PEERS: &[Need] = &[
    need("prometheus", "is a peer", Sign::Program("prometheus")),
    need("victoria-metrics", "is a peer", Sign::Program("victoria-metrics")),
];

/// What knows earlier commits.
pub(crate) const GIT: &[Need] = &[need("git", "checks earlier commits out", Sign::Program("git"))];

/// What counts instructions.
pub(crate) const VALGRIND: &[Need] =
    &[need("valgrind", "counts instructions", Sign::Program("valgrind"))];

/// What builds the release artifacts.
pub(crate) const DIST: &[Need] = &[
    need("binutils", "strips the program", Sign::Program("strip")),
    need("dpkg", "builds the Debian package", Sign::Program("dpkg-deb")),
    need("umoci", "builds the OCI image", Sign::Program("umoci")),
    need("jq", "names the OCI image", Sign::Program("jq")),
];

pub(crate) const CHROMIUM: &[&str] = &["chromium", "chromium-browser", "google-chrome"];
const NODE_EXPORTER: &[&str] = &["prometheus-node-exporter", "node_exporter"];
const ALERTMANAGER: &[&str] = &["prometheus-alertmanager", "alertmanager"];

/// Packages that would start a system service of the same name. Tests start their own servers.
const SERVICES: &[&str] =
    &["prometheus", "prometheus-alertmanager", "prometheus-node-exporter", "victoria-metrics"];

const LIBRARY_DIRS: &[&str] = &["/usr/lib", "/usr/lib64", "/usr/local/lib", "/lib"];

const fn need(package: &'static str, purpose: &'static str, sign: Sign) -> Need {
    Need { package, purpose, sign }
}

impl Need {
    /// One line for the list of missing packages.
    pub(crate) fn describe(self) -> String {
        format!("{} ({}), a Debian package", self.package, self.purpose)
    }
}

/// Checks that everything is installed. As root, installs the rest.
///
/// # Errors
/// When something is missing and cannot be installed by this user. The error has the commands that install it.
pub(crate) fn provide(needs: &[&[Need]]) -> Result<()> {
    require_linux(std::env::consts::OS)?;
    let missing = missing(needs);
    for need in &missing {
        println!("missing: {}", need.describe());
    }
    if !missing.is_empty() && !is_root() && on_path("apt-get").is_some() {
        let commands = install_commands(&missing, has_systemd());
        bail!("run this, then try again:\n  sudo {}", commands.join("\n  sudo "));
    }
    install(&missing)
}

/// Installs packages without starting their services. Other users than root need sudo.
///
/// # Errors
/// When the installation fails, or the system has no apt-get.
pub(crate) fn install(missing: &[Need]) -> Result<()> {
    if missing.is_empty() {
        return Ok(());
    }
    ensure!(
        on_path("apt-get").is_some(),
        "this system has no apt-get: install the equivalents of these Debian packages, then try again"
    );
    let runner = if is_root() { "env" } else { "sudo" };
    for command in install_commands(missing, has_systemd()) {
        println!("running: {command}");
        succeed(Command::new(runner).args(command.split(' ')))?;
    }
    match missing.iter().find(|need| !need.sign.is_there()) {
        Some(need) => bail!("{} is installed, but {:?} is still missing", need.package, need.sign),
        None => Ok(()),
    }
}

/// A masked unit starts neither now nor at the next boot. Without systemd, run level 1 prevents the start.
fn install_commands(missing: &[Need], has_systemd: bool) -> Vec<String> {
    let packages: Vec<&str> = missing.iter().map(|need| need.package).collect();
    let services: Vec<&str> = packages.iter().copied().filter(|it| SERVICES.contains(it)).collect();
    let mut commands = vec!["apt-get --quiet update".to_owned()];
    if has_systemd && !services.is_empty() {
        commands.push(format!("systemctl mask {}", services.join(" ")));
    }
    commands.push(format!(
        "env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install --yes --no-install-recommends {}",
        packages.join(" ")
    ));
    commands
}

/// The packages that are not installed, each once.
pub(crate) fn missing(needs: &[&[Need]]) -> Vec<Need> {
    let mut missing = needs.concat();
    missing.retain(|need| !need.sign.is_there());
    missing.sort_by_key(|need| need.package);
    missing.dedup_by_key(|need| need.package);
    missing
}

/// The first of these programs that is on `PATH`.
pub(crate) fn first_on_path(names: &[&str]) -> Option<PathBuf> {
    names.iter().find_map(|name| on_path(name))
}

fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

fn require_linux(os: &str) -> Result<()> {
    ensure!(
        os == "linux",
        "Varve builds and runs only on Linux, and this is {os}; use a Linux virtual machine, or build the container image:\n  \
         docker build --file deploy/docker/Dockerfile --tag varve ."
    );
    Ok(())
}

impl Sign {
    fn is_there(self) -> bool {
        match self {
            Self::Program(name) => on_path(name).is_some(),
            Self::AnyProgram(names) => first_on_path(names).is_some(),
            Self::File(path) => Path::new(path).exists(),
            Self::Libclang => {
                // bindgen looks there first.
                std::env::var_os("LIBCLANG_PATH").is_some()
                    || LIBRARY_DIRS.iter().any(|dir| holds_library(Path::new(dir), "libclang"))
            }
        }
    }
}

/// Libraries lie in a library folder, or one or two floors down (`x86_64-linux-gnu`,
/// `llvm-14/lib`).
fn holds_library(dir: &Path, name: &str) -> bool {
    let is_it = |path: &Path| {
        let file = path.file_name().map(|file| file.to_string_lossy().into_owned());
        file.is_some_and(|file| {
            file.strip_prefix(name).is_some_and(|rest| {
                rest.contains(".so") && rest.starts_with(['.', '-']) && !rest.starts_with("-cpp")
            })
        })
    };
    let entries = |dir: &Path| {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let below = entries(dir);
    below.iter().any(|path| is_it(path))
        || below.iter().filter(|path| path.is_dir()).any(|path| {
            entries(path).iter().any(|path| is_it(path))
                || entries(&path.join("lib")).iter().any(|path| is_it(path))
        })
}

fn is_root() -> bool {
    let id = Command::new("id").arg("-u").stderr(Stdio::null()).output();
    id.is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn macos_is_refused_with_an_alternative() {
        require_linux("linux").unwrap();
        assert!(require_linux("macos").unwrap_err().to_string().contains("docker build"));
    }

    #[test]
    fn a_library_is_found_where_debian_puts_it() {
        let dir = tempfile::tempdir().unwrap();
        let lib = dir.path().join("llvm-14/lib");
        fs::create_dir_all(&lib).unwrap();
        fs::write(lib.join("libclang-cpp.so.14"), "").unwrap();
        assert!(!holds_library(dir.path(), "libclang"), "the C++ library is another one");
        fs::write(lib.join("libclang-14.so.1"), "").unwrap();
        assert!(holds_library(dir.path(), "libclang"));
    }

    #[test]
    fn only_the_services_of_new_packages_are_masked() {
        let commands = install_commands(&[BUILD[0], PEERS[0]], true);
        assert_eq!(commands[1], "systemctl mask prometheus");
        assert!(commands[2].contains(" RUNLEVEL=1 ") && commands[2].ends_with(" g++ prometheus"));
        for commands in [install_commands(BUILD, true), install_commands(PEERS, false)] {
            assert!(!commands.concat().contains("systemctl"), "{commands:?}");
        }
    }

    #[test]
    fn what_is_there_is_not_installed_again() {
        let there = need("no such package", "lists", Sign::Program("ls"));
        let absent = need("absent", "is missing", Sign::Program("no such program"));
        let packages: Vec<_> =
            missing(&[&[there], &[absent]]).iter().map(|it| it.package).collect();
        assert_eq!(packages, ["absent"]);
        // An attempt to install this package would fail.
        provide(&[&[there]]).unwrap();
    }
}
