//! Machines and their storage, as an operator sees them: processes, data directories and commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context, anyhow, ensure};
use testkit::ports::free_socket_address;

use crate::archive::object_store::{ObjectStore, StoreProduct};
use crate::server::{Product, ServerProcess};

/// The machines that found a cluster. A single node runs on the first.
pub(crate) const MACHINES: usize = 3;

/// Where the cluster has its archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ArchivePlace {
    /// It has none.
    Nowhere,
    /// In the data directory of the only node.
    Local,
    /// At a URL.
    Shared(String),
}

/// The flags with which nodes start.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// 1, or at least [`MACHINES`].
    pub(crate) nodes: usize,
    pub(crate) archive: ArchivePlace,
    /// The retention of each founder. Further machines repeat them.
    pub(crate) retentions: [&'static str; MACHINES],
    /// Further flags of all nodes.
    pub(crate) flags: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Site {
    varve: PathBuf,
    folder: PathBuf,
    processes: Vec<ServerProcess>,
    /// The cluster address of each machine.
    peers: Vec<String>,
    /// Without one, locations are directories.
    bucket: Option<ObjectStore>,
    locations: u32,
}

impl Site {
    pub(crate) fn new(varve: &Path, folder: &Path, weed: Option<&Path>) -> anyhow::Result<Self> {
        Self::with_machines(varve, folder, weed, MACHINES)
    }

    /// A site whose machines after the first [`MACHINES`] join the cluster of those.
    pub(crate) fn with_machines(
        varve: &Path,
        folder: &Path,
        weed: Option<&Path>,
        machines: usize,
    ) -> anyhow::Result<Self> {
        let process = |machine| {
            let folder = folder.join(format!("node-{machine}"));
            ServerProcess::new(Product::Varve, varve.to_owned(), folder)
        };
        let peer = |_| Ok(free_socket_address()?.to_string());
        let bucket = |weed| ObjectStore::new(StoreProduct::SeaweedFs, weed, &folder.join("bucket"));
        let mut bucket = weed.map(bucket).transpose()?;
        bucket.iter_mut().try_for_each(ObjectStore::start)?;
        Ok(Self {
            varve: varve.to_owned(),
            folder: folder.to_owned(),
            processes: (0..machines).map(process).collect::<anyhow::Result<_>>()?,
            peers: (0..machines).map(peer).collect::<anyhow::Result<_>>()?,
            bucket,
            locations: 0,
        })
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.processes.iter().map(|process| process.url.clone()).collect()
    }

    /// The machine with this cluster address.
    pub(crate) fn machine_at(&self, address: &str) -> Option<usize> {
        self.peers.iter().position(|peer| peer == address)
    }

    /// The URL of an empty location for an archive or a backup.
    pub(crate) fn new_location(&mut self) -> String {
        self.locations += 1;
        let name = format!("location-{}", self.locations);
        match &self.bucket {
            Some(bucket) => {
                let [url, _] = bucket.flags();
                url.trim_start_matches("--archive.url=").replace('?', &format!("/{name}?"))
            }
            None => self.folder.join(name).display().to_string(),
        }
    }

    /// The flag `--PREFIX.credentials-file`, if locations need one.
    pub(crate) fn credentials(&self, prefix: &str) -> Option<String> {
        let [_, flag] = self.bucket.as_ref()?.flags();
        Some(flag.replacen("archive", prefix, 1))
    }

    /// The flag that names a machine's data directory.
    pub(crate) fn storage_flag(&self, machine: usize) -> String {
        format!("--storage.path={}", self.data(machine).display())
    }

    /// Sets an environment variable of all nodes, from their next start on.
    pub(crate) fn set_variable(&mut self, name: &'static str, value: &str) {
        self.processes.iter_mut().for_each(|process| process.set_variable(name, value));
    }

    /// Starts nodes together, and waits until each is ready.
    pub(crate) fn start(&mut self, machines: &[usize], settings: &Settings) -> anyhow::Result<()> {
        for machine in machines {
            self.configure(*machine, settings);
        }
        self.in_parallel(machines, |process| process.start().map(drop))
    }

    /// Starts a node, and does not wait for it.
    pub(crate) fn launch(&mut self, machine: usize, settings: &Settings) -> anyhow::Result<()> {
        self.configure(machine, settings);
        self.processes[machine].start_until(|| true).map(drop)
    }

    /// A process with only the ruler role, for a cluster with these `flags`. It does not run yet.
    pub(crate) fn standalone_ruler(&self, flags: &[String]) -> anyhow::Result<ServerProcess> {
        let peers = format!("--cluster.peers={}", self.peers.join(","));
        let mut arguments = vec!["--target=ruler", "--insecure-internal", peers.as_str()];
        arguments.extend(flags.iter().map(String::as_str));
        let folder = self.folder.join("ruler");
        let process = ServerProcess::new(Product::Varve, self.varve.clone(), folder)?;
        Ok(process.with_arguments(&arguments))
    }

    /// Sends SIGTERM to nodes, and waits until they have ended.
    pub(crate) fn stop(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        self.in_parallel(machines, ServerProcess::stop)
    }

    pub(crate) fn kill(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        self.in_parallel(machines, ServerProcess::kill)
    }

    /// Gives machines an empty disk.
    pub(crate) fn wipe(&self, machines: &[usize]) -> anyhow::Result<()> {
        Ok(machines.iter().try_for_each(|machine| fs::remove_dir_all(self.data(*machine)))?)
    }

    /// Copies the data directories of stopped nodes aside.
    pub(crate) fn save(&self, machines: &[usize]) -> anyhow::Result<()> {
        machines.iter().map(|machine| self.data(*machine)).try_for_each(|data| {
            let copied = Command::new("cp").arg("-a").arg(&data).arg(saved(&data)).status()?;
            ensure!(copied.success(), "cannot copy {}", data.display());
            Ok(())
        })
    }

    /// Replaces the data directories with what [`Self::save`] has copied.
    pub(crate) fn put_back(&self, machines: &[usize]) -> anyhow::Result<()> {
        self.wipe(machines)?;
        let mut directories = machines.iter().map(|machine| self.data(*machine));
        Ok(directories.try_for_each(|data| fs::rename(saved(&data), data))?)
    }

    /// Runs `varve` with the `words` of a command and further `flags`. Fails unless it exits with 0.
    pub(crate) fn run(
        &self,
        words: &str,
        flags: impl IntoIterator<Item = String>,
    ) -> anyhow::Result<()> {
        let mut command = Command::new(&self.varve);
        command.args(words.split(' ')).args(flags).env("AWS_EC2_METADATA_DISABLED", "true");
        let output = command.output().with_context(|| format!("start {}", self.varve.display()))?;
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "varve {words} has failed: {}", printed.trim());
        Ok(())
    }

    fn configure(&mut self, machine: usize, settings: &Settings) {
        let flags = self.flags(machine, settings);
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let process = self.processes.remove(machine).with_arguments(&flags);
        self.processes.insert(machine, process);
    }

    fn flags(&self, machine: usize, settings: &Settings) -> Vec<String> {
        let mut flags = vec![
            "--web.enable-admin-api".to_owned(),
            format!("--storage.retention.time={}", settings.retentions[machine % MACHINES]),
        ];
        flags.extend_from_slice(&settings.flags);
        flags.extend(self.credentials("archive"));
        flags.extend(match &settings.archive {
            ArchivePlace::Nowhere => Some("--archive.url=none".to_owned()),
            ArchivePlace::Local => None,
            ArchivePlace::Shared(url) => Some(format!("--archive.url={url}")),
        });
        if settings.nodes > 1 {
            flags.push(format!("--cluster.listen-address={}", self.peers[machine]));
            flags.push(format!("--cluster.peers={}", self.peers[..MACHINES].join(",")));
            flags.push("--insecure-internal".to_owned());
        }
        flags
    }

    pub(crate) fn data(&self, machine: usize) -> PathBuf {
        self.folder.join(format!("node-{machine}/data"))
    }

    fn in_parallel(
        &mut self,
        machines: &[usize],
        action: impl Fn(&mut ServerProcess) -> anyhow::Result<()> + Sync,
    ) -> anyhow::Result<()> {
        let chosen = self.processes.iter_mut().enumerate().filter(|(at, _)| machines.contains(at));
        let action = &action;
        thread::scope(|scope| {
            let threads: Vec<_> =
                chosen.map(|(at, process)| (at, scope.spawn(move || action(process)))).collect();
            threads.into_iter().try_for_each(|(at, thread)| {
                let done = thread.join().map_err(|_| anyhow!("a thread has panicked"))?;
                done.with_context(|| format!("node-{at}"))
            })
        })
    }
}

fn saved(data: &Path) -> PathBuf {
    data.with_extension("saved")
}
