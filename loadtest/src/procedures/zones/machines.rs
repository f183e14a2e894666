//! The processes of one seed, and the transcript of everything that is done to them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use model::calendar::rfc3339;
use testkit::clock::now_ms;
use testkit::process::Process;
use testkit::query::QueryClient;

use super::plan::{Event, Plan, Storage};
use super::workload::{FIXED_SIZES_FLAG, SizeLimit};
use crate::procedures::site::{ArchivePlace, MACHINES, Settings, Site};
use crate::server::{Product, ServerProcess};
use crate::splits;

/// The partitions of a new cluster.
pub(super) const INITIAL_PARTITIONS: u32 = 6;
/// The mean of the initial partitions, so that about half of them are split.
const SPLIT_SERIES_MIN: u64 = 8;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(240);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The nodes, numbered from 0 in the order in which they start, and the Prometheus to which they forward.
#[derive(Debug)]
pub(super) struct Machines {
    varve: PathBuf,
    site: Site,
    settings: Settings,
    zones: &'static str,
    running: BTreeSet<usize>,
    transcript: File,
    last_entry: String,
    pub(super) prometheus: ServerProcess,
    pub(super) size_limit: Option<SizeLimit>,
    /// Whether nodes start with `--cluster.zone`.
    pub(super) has_zones: bool,
    /// The machines that have to leave the cluster. The operator cannot start them.
    pub(super) lost: BTreeSet<usize>,
}

/// The result of a command.
#[derive(Debug)]
pub(super) struct CommandOutput {
    pub(super) is_success: bool,
    pub(super) text: String,
}

impl Machines {
    /// Starts only Prometheus.
    pub(super) fn new(
        varve: &Path,
        folder: &Path,
        plan: &Plan,
        history_bytes: u64,
    ) -> anyhow::Result<Self> {
        let mut prometheus = ServerProcess::new(
            Product::Prometheus,
            "prometheus".into(),
            folder.join("prometheus"),
        )?;
        prometheus.start()?;
        let configuration = folder.join("varve.yml");
        fs::write(&configuration, forwarding_to(&prometheus.url))?;
        let mut flags = vec![
            format!("--config.file={}", configuration.display()),
            format!("--ingester.partitions={INITIAL_PARTITIONS}"),
        ];
        let size_limit =
            (plan.storage == Storage::SizeLimit).then_some(SizeLimit { history_bytes });
        if let Some(limit) = size_limit {
            flags.push(format!("--storage.retention.size={}", limit.bytes()));
            flags.push(FIXED_SIZES_FLAG.to_owned());
        }
        let nodes = plan.zones.len();
        let mut site = Site::with_machines(varve, folder, None, nodes)?;
        for (name, value) in splits::variables(SPLIT_SERIES_MIN) {
            site.set_variable(name, &value);
        }
        let archive = match plan.storage {
            Storage::Archive => ArchivePlace::Shared(site.new_location()),
            Storage::NoArchive | Storage::SizeLimit => ArchivePlace::Nowhere,
        };
        Ok(Self {
            varve: varve.to_owned(),
            site,
            settings: Settings { nodes, archive, retentions: ["15d"; MACHINES], flags },
            zones: plan.zones,
            running: BTreeSet::new(),
            transcript: File::create(folder.join("transcript"))?,
            last_entry: String::new(),
            prometheus,
            size_limit,
            has_zones: !plan.events.contains(&Event::SetZones),
            lost: BTreeSet::new(),
        })
    }

    pub(super) fn urls(&self) -> Vec<String> {
        self.site.urls()
    }

    pub(super) fn client(&self, machine: usize) -> QueryClient {
        QueryClient::with_timeout(&self.urls()[machine], REQUEST_TIMEOUT)
    }

    /// The machine with this cluster address.
    pub(super) fn at(&self, address: &str) -> Option<usize> {
        self.site.machine_at(address)
    }

    /// The zone with which a machine starts; empty for none.
    pub(super) fn zone(&self, machine: usize) -> &'static str {
        if self.has_zones { &self.zones[machine..=machine] } else { "" }
    }

    pub(super) fn is_running(&self, machine: usize) -> bool {
        self.running.contains(&machine)
    }

    /// The running machines that stay in the cluster, ascending.
    pub(super) fn members(&self) -> Vec<usize> {
        self.running.difference(&self.lost).copied().collect()
    }

    /// Starts nodes without waiting for them, since they may lack a quorum.
    pub(super) fn start(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        for &machine in machines {
            self.record(&format!("starting node-{machine}"))?;
            let mut settings = self.settings.clone();
            if self.has_zones {
                settings.flags.push(format!("--cluster.zone={}", self.zone(machine)));
            }
            self.site.launch(machine, &settings)?;
            self.running.insert(machine);
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        self.record_end("stopping", machines)?;
        self.site.stop(machines)
    }

    pub(super) fn kill(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        self.record_end("killing", machines)?;
        self.site.kill(machines)
    }

    /// Runs `varve` with these `words` against a machine. Fails if the command does not end.
    pub(super) fn run(&mut self, machine: usize, words: &str) -> anyhow::Result<CommandOutput> {
        let log = self.site.folder().join("last-command");
        fs::write(&log, "")?;
        let mut command = Command::new(&self.varve);
        command.args(words.split(' ')).arg(format!("--url={}", self.urls()[machine]));
        let mut process = Process::start(&mut command, &log)?;
        let status = process.await_exit(COMMAND_TIMEOUT);
        let text = process.log();
        self.record(&format!("node-{machine}$ varve {words}\n{text}"))?;
        let status = status.with_context(|| format!("varve {words} has printed:\n{text}"))?;
        Ok(CommandOutput { is_success: status.success(), text })
    }

    /// Adds an entry to the transcript, unless it repeats the last one.
    pub(super) fn record(&mut self, entry: &str) -> anyhow::Result<()> {
        if entry != self.last_entry {
            writeln!(self.transcript, "{} {entry}", rfc3339(now_ms()))?;
            entry.clone_into(&mut self.last_entry);
        }
        Ok(())
    }

    fn record_end(&mut self, verb: &str, machines: &[usize]) -> anyhow::Result<()> {
        self.running.retain(|machine| !machines.contains(machine));
        machines.iter().try_for_each(|machine| self.record(&format!("{verb} node-{machine}")))
    }
}

impl Drop for Machines {
    /// Deletes the data directories, since the preallocated files of many failed seeds would fill the disk.
    fn drop(&mut self) {
        for machine in 0..self.zones.len() {
            // Both fail for a machine that has never started.
            self.site.kill(&[machine]).ok();
            self.site.wipe(&[machine]).ok();
        }
    }
}

/// The history is not forwarded, because Prometheus rejects samples that are an hour older than its newest one.
fn forwarding_to(url: &str) -> String {
    format!(
        "
remote_write:
  - name: prometheus
    url: {url}/api/v1/write
    write_relabel_configs: [{{source_labels: [job], regex: live, action: keep}}]
    queue_config: {{batch_send_deadline: 1s, min_backoff: 200ms, max_backoff: 1s}}
"
    )
}
