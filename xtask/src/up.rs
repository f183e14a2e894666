//! From a checkout to a running node, and the other ways of running what was built.

use std::ffi::OsString;
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::before;
use crate::build::{self, Cargo};
use crate::ledger::Entry;
use crate::machine::{self, PEERS, SCRAPED};
use crate::process::{listen, succeed, typed};
use crate::servers;

/// What a node scrapes unless somebody says otherwise: itself, at the usual address.
const STARTER: &str = include_str!("../../deploy/prometheus.yml");
const STARTER_ADDRESS: &str = "127.0.0.1:9009";

/// The rules that it names, in a folder beside it.
const STARTER_RULES: [(&str, &str); 4] = [
    ("slo.yml", include_str!("../../deploy/rules/slo.yml")),
    ("targets.yml", include_str!("../../deploy/rules/targets.yml")),
    ("varve.yml", include_str!("../../deploy/rules/varve.yml")),
    ("windows.yml", include_str!("../../deploy/rules/windows.yml")),
];

/// How somebody names another configuration.
const CONFIG_FLAG: &str = "--config.file";
const CONFIG_VARIABLE: &str = "VARVE_CONFIG_FILE";

/// Brings one node up.
#[derive(Debug, clap::Args)]
pub(crate) struct Up {
    /// Data directory.
    #[arg(long = "storage.path", default_value = "./data", value_name = "DIR")]
    storage_path: PathBuf,

    /// Listen address.
    #[arg(long = "web.listen-address", default_value = "127.0.0.1:9009", value_name = "ADDRESS")]
    listen_address: String,

    /// Further arguments for `varve run`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Runs a node, or a cluster of several, with the log on the terminal.
#[derive(Debug, clap::Args)]
pub(crate) struct Dev {
    /// Number of nodes.
    #[arg(long, default_value_t = 1)]
    nodes: u16,

    /// Data directory.
    #[arg(long = "storage.path", value_name = "DIR")]
    storage_path: Option<PathBuf>,

    /// Listen address; in a cluster, that of the first node.
    #[arg(long = "web.listen-address", value_name = "ADDRESS")]
    listen_address: Option<String>,

    /// Further arguments for `varve run`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

impl Up {
    /// Returns only if something goes wrong: the node takes over this process, so that Ctrl-C, and
    /// whoever started this, reach the node itself and see it drain.
    pub(crate) fn run(&self, cargo: &Cargo) -> Result<()> {
        let address = reachable(&self.listen_address);
        // Known before the build rather than after it.
        ensure!(
            TcpStream::connect(&address).is_err(),
            "another process is listening on {address}; stop it, or choose another \
             --web.listen-address"
        );
        println!("building; the first build on a machine takes about an hour on two cores");
        let varve = cargo.shipped()?.program("varve")?;
        let config = match std::env::var_os(CONFIG_VARIABLE) {
            Some(_) => None,
            None => starter(&self.storage_path, &address, &self.args)?,
        };
        let mut greet =
            Command::new(std::env::current_exe().context("cannot locate the xtask executable")?);
        greet.args(["greet", "--address", &address]);
        greet.args(["--pid", &std::process::id().to_string()]);
        greet.spawn().context("cannot start the readiness check")?;
        let mut node = Command::new(varve);
        node.arg("run").arg("--storage.path").arg(&self.storage_path);
        node.args(["--web.listen-address", &self.listen_address]);
        node.args(config.map(|path| format!("{CONFIG_FLAG}={}", path.display()))).args(&self.args);
        Err(node.exec()).context("cannot start the node")
    }
}

/// The configuration in the node's folder. A new folder gets one, so that the first query has an answer. `None` if there is
/// none, or if `args` name another.
fn starter(folder: &Path, address: &str, args: &[String]) -> Result<Option<PathBuf>> {
    if args.iter().any(|arg| arg.starts_with(CONFIG_FLAG)) {
        return Ok(None);
    }
    let path = folder.join("prometheus.yml");
    if !folder.exists() {
        write_starter(&path, address)
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(path.exists().then_some(path))
}

fn write_starter(path: &Path, address: &str) -> std::io::Result<()> {
    let rules = path.with_file_name("rules");
    std::fs::create_dir_all(&rules)?;
    for (name, text) in STARTER_RULES {
        std::fs::write(rules.join(name), text)?;
    }
    std::fs::write(path, STARTER.replace(STARTER_ADDRESS, address))
}

/// Where a node that listens on `address` answers on this machine.
fn reachable(address: &str) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    match address.strip_suffix(port) {
        Some(":" | "0.0.0.0:" | "[::]:") => format!("127.0.0.1:{port}"),
        _ => address.to_owned(),
    }
}

impl Dev {
    /// Returns only if it does not compile or start.
    pub(crate) fn run(&self, cargo: &Cargo) -> Result<()> {
        let mut varve = Command::new(cargo.quick()?.program("varve")?);
        Err(varve.args(self.arguments()).exec()).context("cannot start the node")
    }

    /// What `varve` is told: `dev` where a cluster is, and its nodes the rest.
    fn arguments(&self) -> Vec<String> {
        let (command, end) = match self.nodes {
            1 => (vec!["run".to_owned()], None),
            nodes => (vec!["dev".to_owned(), format!("--nodes={nodes}")], Some("--".to_owned())),
        };
        let path = self.storage_path.as_ref();
        let path = path.map(|path| format!("--storage.path={}", path.display()));
        let address = self.listen_address.as_ref();
        let address = address.map(|address| format!("--web.listen-address={address}"));
        let own = command.into_iter().chain(path).chain(address).chain(end);
        own.chain(self.args.iter().cloned()).collect()
    }
}

/// Runs Prometheus' test scripts for PromQL.
///
/// # Errors
/// When the program does not compile, or a statement fails.
pub(crate) fn promqltest(cargo: &Cargo, folder: &Path, args: &[String]) -> Result<()> {
    let scripts = cargo.quick()?.example("promqltest")?;
    succeed(Command::new(scripts).arg("scripts").arg(folder).args(args))
}

/// Lets a cluster of real processes suffer, and writes down in the ledger what has become of it so far. With an
/// earlier `commit` it begins with what the program was then, and is upgraded meanwhile.
///
/// # Errors
/// When something does not compile, or an acked sample is not there once.
pub(crate) fn chaos(cargo: &Cargo, commit: Option<&str>, args: &[String]) -> Result<()> {
    let mut entry = Entry::begin();
    let varve = cargo.shipped()?.program("varve")?;
    let loadtest = cargo.shipped()?.program("varve-loadtest")?;
    let mut chaos = Command::new(loadtest);
    chaos.arg("chaos").arg("--varve").arg(varve);
    if let Some(commit) = commit {
        chaos.arg("--varve-before").arg(before::build(cargo, commit)?);
    }
    let status = listen(chaos.args(args), |line| {
        println!("{line}");
        line.strip_prefix("so far\t").map_or(Ok(()), |fields| entry.write(fields))
    })?;
    ensure!(status.success(), "{} failed ({status})", typed(&chaos));
    Ok(())
}

/// Kills nodes and their store while samples leave for the archive.
///
/// # Errors
/// When something does not compile or cannot be installed, or an acked sample is not there once.
pub(crate) fn archive(cargo: &Cargo, args: &[String]) -> Result<()> {
    let weed = servers::seaweedfs()?;
    let varve = cargo.shipped()?.program("varve")?;
    let loadtest = cargo.shipped()?.program("varve-loadtest")?;
    let mut archive = Command::new(loadtest);
    archive.arg("archive").arg("--varve").arg(varve).arg("--weed").arg(weed);
    succeed(archive.args(args))
}

/// Runs the manual's procedures in a random order. Nothing is timed, so the quick build is enough.
///
/// # Errors
/// When something does not compile or cannot be installed, or a procedure fails or loses samples.
pub(crate) fn procedures(cargo: &Cargo, args: &[String]) -> Result<()> {
    let (weed, varve) = (servers::seaweedfs()?, cargo.quick()?.program("varve")?);
    let mut procedures = Command::new(cargo.quick()?.program("varve-loadtest")?);
    procedures.arg("procedures").arg("--varve").arg(varve).arg("--weed").arg(weed);
    succeed(procedures.args(args))
}

/// Compares notifications with those of Prometheus and Alertmanager. The load is small, so the quick build is enough.
///
/// # Errors
/// When something does not compile, or a notification is missing, late or false.
pub(crate) fn alerts(cargo: &Cargo, args: &[String]) -> Result<()> {
    let varve = cargo.quick()?.program("varve")?;
    let mut alerts = Command::new(cargo.quick()?.program("varve-loadtest")?);
    succeed(alerts.arg("alerts").arg("--varve").arg(varve).args(args))
}

/// Has a cluster answer queries of a year, beside a Prometheus.
///
/// # Errors
/// When something does not compile or cannot be installed, or an answer is wrong.
pub(crate) fn year(cargo: &Cargo, args: &[String]) -> Result<()> {
    machine::provide(&[PEERS])?;
    let weed = servers::seaweedfs()?;
    let varve = cargo.shipped()?.program("varve")?;
    let writer = cargo.shipped()?.example("archive_year")?;
    let loadtest = cargo.shipped()?.program("varve-loadtest")?;
    let mut year = Command::new(loadtest);
    year.arg("year").arg("--varve").arg(varve).arg("--writer").arg(writer).arg("--weed").arg(weed);
    succeed(year.args(args))
}

/// Has a node scrape the same targets as a Prometheus, or three nodes share some.
///
/// # Errors
/// When something does not compile or cannot be installed, or a sample is missing or wrong.
pub(crate) fn scrape(cargo: &Cargo, args: &[String]) -> Result<()> {
    machine::provide(&[SCRAPED])?;
    let python = servers::flask()?;
    let varve = cargo.shipped()?.program("varve")?;
    let loadtest = cargo.shipped()?.program("varve-loadtest")?;
    let mut scrape = Command::new(loadtest);
    scrape.arg("scrape").arg("--varve").arg(varve).arg("--python").arg(python);
    succeed(scrape.args(args))
}

/// Runs the test of HA pairs at the pace of real ones.
///
/// # Errors
/// When it does not compile, or a sample is missing or doubled.
pub(crate) fn ha_pairs(cargo: &Cargo) -> Result<()> {
    machine::provide(&[SCRAPED])?;
    let build = cargo.shipped()?;
    let test = ["--workspace", "--test", "ha_pairs", "--", "--nocapture"];
    build.run(build.command(&["test"]).args(test).env("HA_PAIRS_CAMPAIGN", "1"))
}

/// Runs a campaign of the global query endpoint.
///
/// # Errors
/// When something does not compile or cannot be installed, or a result is wrong.
pub(crate) fn global(cargo: &Cargo, args: &[String]) -> Result<()> {
    machine::provide(&[SCRAPED])?;
    let varve = cargo.shipped()?.program("varve")?;
    let mut global = Command::new(cargo.shipped()?.program("varve-loadtest")?);
    succeed(global.arg("global").arg("--varve").arg(varve).args(args))
}

/// Has k6 run its scenarios.
///
/// # Errors
/// When k6 cannot be installed, or a scenario does not pass.
pub(crate) fn k6(varve: &Path, args: &[String]) -> Result<()> {
    let k6 = servers::k6()?;
    let mut run = Command::new(build::root().join("loadtest/k6/run"));
    succeed(run.arg("--varve").arg(varve).arg("--k6").arg(k6).args(args))
}

/// Tries which object stores an archive can have.
///
/// # Errors
/// When something does not compile or cannot be installed, a safe store is refused, or the reverse.
pub(crate) fn stores(cargo: &Cargo, args: &[String]) -> Result<()> {
    let mut stores = Vec::new();
    for (flag, package, version, program) in [
        ("--weed", "seaweedfs", servers::SEAWEEDFS, "weed"),
        ("--minio", "minio-server", "2025.01.20.14.49.07", "minio"),
        ("--old-weed", "seaweedfs", "4.09", "weed"),
        ("--garage", "garage", "2.2.0", "garage"),
    ] {
        stores.push(OsString::from(flag));
        stores.push(servers::from_conda_forge(package, version, program)?.into());
    }
    let varve = cargo.shipped()?.program("varve")?;
    let loadtest = cargo.shipped()?.program("varve-loadtest")?;
    succeed(Command::new(loadtest).arg("stores").arg("--varve").arg(varve).args(stores).args(args))
}

/// Compares engines over random queries and series.
///
/// # Errors
/// When the program does not compile, or two engines differ.
pub(crate) fn fuzz(cargo: &Cargo, args: &[String]) -> Result<()> {
    machine::provide(&[PEERS])?;
    let loadtest = cargo.shipped()?.program("varve-loadtest")?;
    succeed(Command::new(loadtest).arg("fuzz").args(args))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_node_on_all_addresses_is_reached_on_the_local_one() {
        for (listen, reach) in [
            ("127.0.0.1:9009", "127.0.0.1:9009"),
            (":9009", "127.0.0.1:9009"),
            ("0.0.0.0:80", "127.0.0.1:80"),
            ("[::]:80", "127.0.0.1:80"),
            ("10.0.0.1:80", "10.0.0.1:80"),
        ] {
            assert_eq!(reachable(listen), reach);
        }
    }

    /// The files of a folder with rules.
    fn names(folder: &Path) -> BTreeSet<OsString> {
        let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
        entries.filter(|entry| entry.path().is_file()).map(|entry| entry.file_name()).collect()
    }

    #[test]
    fn a_new_folder_gets_a_configuration_that_scrapes_the_node() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("data");
        let other = [format!("{CONFIG_FLAG}=other.yml")];
        assert_eq!(starter(&folder, "127.0.0.1:80", &other).unwrap(), None);
        let path = starter(&folder, "127.0.0.1:80", &[]).unwrap().unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains(r#"targets: ["127.0.0.1:80"]"#), "{text}");
        assert_eq!(names(&folder.join("rules")), names(&build::root().join("deploy/rules")));
        std::fs::write(&path, "mine").unwrap();
        assert_eq!(starter(&folder, "127.0.0.1:80", &[]).unwrap(), Some(path.clone()));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");
        std::fs::remove_file(&path).unwrap();
        assert_eq!(starter(&folder, "127.0.0.1:80", &[]).unwrap(), None, "it is not a new folder");
    }

    #[test]
    fn a_cluster_is_told_where_to_be_and_its_nodes_the_rest() {
        let arguments = |nodes| {
            let listen_address = Some("a:1".to_owned());
            let args = vec!["--log.level=debug".to_owned()];
            Dev { nodes, storage_path: None, listen_address, args }.arguments().join(" ")
        };
        assert_eq!(arguments(1), "run --web.listen-address=a:1 --log.level=debug");
        assert_eq!(arguments(3), "dev --nodes=3 --web.listen-address=a:1 -- --log.level=debug");
    }
}
