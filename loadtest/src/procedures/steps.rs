//! The procedures, step by step as the manual describes them, each with the samples that it may lose.

use std::collections::BTreeSet;

use anyhow::Context;
use testkit::query::QueryClient;

use super::forwarder::Forwarder;
use super::history::SentHistory;
use super::site::{ArchivePlace, MACHINES, Settings, Site};
use crate::identity::mix;
use crate::overview::Overview;
use crate::splits;

/// Longer than the sender's history, so that nothing may expire.
const RETENTION: &str = "1y";
/// Ticks that are written between two steps.
const TICKS_BETWEEN: u32 = 15;
/// Ticks by which a replica may trail its leader.
const TICKS_BEHIND_MAX: u32 = 10;
/// The senders have about 30 series.
const SPLIT_SERIES_MIN: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Procedure {
    /// Adds two nodes to a single one.
    Grow,
    /// Replaces the disks of two nodes, one after the other.
    Replace,
    /// Moves the archive to a new location, or back to its previous one.
    Move,
    BackUp,
    /// Starts all nodes on older copies of their data directories.
    RollBack,
    /// Restores the newest backup after all disks were lost.
    RestoreBackup,
    /// Stops all nodes, and restores the archive to empty disks.
    RestoreArchive,
    /// Recovers a node that was down for a while, after the other two were lost.
    Recover,
    /// Restarts one node with another retention. A shorter one must not apply within a day.
    ChangeRetention,
}

/// Runs one cluster.
#[derive(Debug)]
pub(super) struct Operator<'a> {
    site: Site,
    settings: Settings,
    history: &'a SentHistory,
    forwarder: Forwarder,
    random: u64,
    /// Acknowledged ticks that may be missing.
    lost: BTreeSet<u32>,
    /// The location of this cluster's backups, and the ticks that the newest one has to have.
    backup: Option<(String, BTreeSet<u32>)>,
    /// Where the archive was before its last move.
    previous: Option<String>,
    splits: SplitCount,
}

/// Automatic splits, over all clusters that restores have created.
#[derive(Debug)]
struct SplitCount {
    /// The partitions of a new cluster.
    initial: usize,
    /// Those at the last count, and how many of them had a key range.
    partitions: usize,
    key_ranges: usize,
    total: usize,
}

impl<'a> Operator<'a> {
    /// Starts one node or three, with the kind of archive that the seed chooses.
    pub(super) fn start(
        mut site: Site,
        history: &'a SentHistory,
        seed: u64,
    ) -> anyhow::Result<Self> {
        let shared = ArchivePlace::Shared(site.new_location());
        let (nodes, archive) = match seed % 5 {
            0 => (1, ArchivePlace::Nowhere),
            1 => (1, ArchivePlace::Local),
            2 => (MACHINES, shared),
            3 => (MACHINES, ArchivePlace::Nowhere),
            _ => (1, shared),
        };
        let settings =
            Settings { nodes, archive, retentions: [RETENTION; MACHINES], flags: Vec::new() };
        // A single node splits one partition, and three nodes split up to four.
        let initial = if seed.is_multiple_of(2) { 2 } else { 1 };
        site.set_variable("VARVE_INGESTER_PARTITIONS", &initial.to_string());
        for (name, value) in splits::variables(SPLIT_SERIES_MIN) {
            site.set_variable(name, &value);
        }
        let splits = SplitCount { initial, partitions: initial, key_ranges: 0, total: 0 };
        let (lost, backup, previous) = Default::default();
        let forwarder = Forwarder::start(&site.folder().join("prometheus"), &site.urls()[0])?;
        let mut operator = Self {
            site,
            settings,
            history,
            forwarder,
            random: seed,
            lost,
            backup,
            previous,
            splits,
        };
        operator.start_all()?;
        Ok(operator)
    }

    pub(super) fn describe(&self) -> String {
        let archive = match self.settings.archive {
            ArchivePlace::Nowhere => "no",
            ArchivePlace::Local => "a local",
            ArchivePlace::Shared(_) => "a shared",
        };
        let SplitCount { partitions, key_ranges, total, .. } = self.splits;
        format!(
            "{} node(s) with {archive} archive, {partitions} partition(s), {key_ranges} with key ranges, \
             {total} automatic splits so far",
            self.settings.nodes
        )
    }

    /// Counts the partitions that have appeared since the last call.
    pub(super) fn count_splits(&mut self) -> anyhow::Result<()> {
        let now = Overview::ask(&QueryClient::new(&self.site.urls()[0]))?;
        self.splits.total += now.partitions.len().saturating_sub(self.splits.partitions);
        self.splits.partitions = now.partitions.len();
        self.splits.key_ranges = now.partitions_with_keys();
        Ok(())
    }

    /// One of the procedures that apply to the cluster as it is.
    pub(super) fn choose(&mut self) -> Procedure {
        let is_single = self.settings.nodes == 1;
        let choices = [
            (Procedure::Grow, is_single),
            (Procedure::Replace, !is_single),
            (Procedure::Move, self.settings.archive != ArchivePlace::Nowhere),
            (Procedure::BackUp, true),
            (Procedure::RollBack, true),
            (Procedure::RestoreBackup, self.backup.is_some()),
            (Procedure::RestoreArchive, self.archive_flags().is_some()),
            (Procedure::Recover, !is_single),
            (Procedure::ChangeRetention, true),
        ];
        let choices: Vec<_> = choices.into_iter().filter(|(_, applies)| *applies).collect();
        choices[self.draw(choices.len())].0
    }

    pub(super) fn perform(&mut self, procedure: Procedure) -> anyhow::Result<()> {
        self.history.await_more(TICKS_BETWEEN)?;
        match procedure {
            Procedure::Grow => self.grow(),
            Procedure::Replace => self.replace(),
            Procedure::Move => self.move_archive(),
            Procedure::BackUp => self.back_up(),
            Procedure::RollBack => self.roll_back(),
            Procedure::RestoreBackup => self.restore_backup(),
            Procedure::RestoreArchive => self.restore_archive(),
            Procedure::Recover => self.recover(),
            Procedure::ChangeRetention => self.change_retention(),
        }
    }

    /// Checks that the cluster accepts writes, and what each node returns. Returns the number of samples.
    pub(super) fn check(&self) -> anyhow::Result<usize> {
        self.history.await_more(1)?;
        let mut urls = self.site.urls().into_iter().take(self.settings.nodes).enumerate();
        urls.try_fold(0, |_, (machine, url)| {
            let checked = self.history.check(&url, &self.lost);
            let checked = checked.and_then(|samples| self.forwarder.check(&url).map(|()| samples));
            checked.with_context(|| format!("node-{machine}"))
        })
    }

    fn grow(&mut self) -> anyhow::Result<()> {
        self.site.stop(&[0])?;
        self.settings.nodes = MACHINES;
        if self.settings.archive == ArchivePlace::Local {
            self.settings.archive = ArchivePlace::Shared(self.site.new_location());
        }
        self.start_all()
    }

    fn replace(&mut self) -> anyhow::Result<()> {
        let first = self.draw(MACHINES);
        for machine in [first, (first + 1) % MACHINES] {
            self.site.kill(&[machine])?;
            self.site.wipe(&[machine])?;
            self.site.start(&[machine], &self.settings)?;
        }
        self.await_health()
    }

    fn move_archive(&mut self) -> anyhow::Result<()> {
        let back = self.previous.take().filter(|_| self.draw(2) == 0);
        let to = back.unwrap_or_else(|| self.site.new_location());
        self.site.run("archive move", [to.clone(), self.url_flag()])?;
        let from = std::mem::replace(&mut self.settings.archive, ArchivePlace::Shared(to));
        if let ArchivePlace::Shared(from) = from {
            self.previous = Some(from);
        }
        Ok(())
    }

    fn back_up(&mut self) -> anyhow::Result<()> {
        let location = self.backup.take().map_or_else(|| self.site.new_location(), |(url, _)| url);
        let ticks = &(0..self.history.acknowledged()).collect() - &self.lost;
        let flags = [location.clone(), self.url_flag()];
        self.site.run("backup", flags.into_iter().chain(self.site.credentials("backup")))?;
        self.backup = Some((location, ticks));
        Ok(())
    }

    fn roll_back(&mut self) -> anyhow::Result<()> {
        let all = self.all();
        self.site.stop(&all)?;
        self.site.save(&all)?;
        let saved = self.history.acknowledged();
        self.start_all()?;
        self.history.await_more(TICKS_BETWEEN)?;
        self.site.stop(&all)?;
        self.site.put_back(&all)?;
        self.lose_unless_archived(saved);
        self.site.start(&all, &self.settings)?;
        if let Some(flags) = self.archive_flags() {
            self.site.run("archive take-over", flags)?;
        }
        self.await_health()
    }

    fn restore_backup(&mut self) -> anyhow::Result<()> {
        let (from, ticks) = self.backup.take().context("there is no backup")?;
        self.site.kill(&self.all())?;
        // The request that was in flight may be acknowledged a moment later.
        self.lost = &(0..=self.history.acknowledged()).collect() - &ticks;
        self.forwarder.allow_loss();
        self.settings.archive = match self.settings.nodes {
            1 => ArchivePlace::Local,
            _ => ArchivePlace::Shared(self.site.new_location()),
        };
        let to = self
            .archive_flags()
            .unwrap_or_else(|| Vec::from_iter(self.site.credentials("archive")));
        self.restore([vec![format!("--from={from}")], to].concat())
    }

    fn restore_archive(&mut self) -> anyhow::Result<()> {
        self.site.stop(&self.all())?;
        self.restore(self.archive_flags().context("the archive is not shared")?)
    }

    fn restore(&mut self, flags: Vec<String>) -> anyhow::Result<()> {
        self.site.wipe(&self.all())?;
        let machine = self.draw(self.settings.nodes);
        let flags = flags.into_iter().chain([self.site.storage_flag(machine)]);
        self.site.run("archive restore --apply", flags)?;
        (self.backup, self.previous) = (None, None);
        self.splits.partitions = self.splits.initial;
        self.start_all()
    }

    fn recover(&mut self) -> anyhow::Result<()> {
        let survivor = self.draw(MACHINES);
        let others = [1, 2].map(|offset| (survivor + offset) % MACHINES);
        let replicated = self.history.acknowledged().saturating_sub(TICKS_BEHIND_MAX);
        self.site.stop(&[survivor])?;
        self.history.await_more(TICKS_BETWEEN)?;
        self.site.stop(&others)?;
        self.site.wipe(&others)?;
        self.lose_unless_archived(replicated);
        self.site.run("cluster recover --apply", [self.site.storage_flag(survivor)])?;
        (self.backup, self.previous) = (None, None);
        self.site.start(&[survivor], &self.settings)?;
        // It must accept writes before the others have joined, and before it has merged anything.
        self.history.await_more(1)?;
        self.site.start(&others, &self.settings)?;
        self.await_health()
    }

    fn change_retention(&mut self) -> anyhow::Result<()> {
        let machine = self.draw(self.settings.nodes);
        self.settings.retentions[machine] = ["1d", "2d", RETENTION, "2y"][self.draw(4)];
        self.site.stop(&[machine])?;
        self.site.start(&[machine], &self.settings)?;
        self.await_health()
    }

    /// Nodes that stop gracefully leave recovery copies of everything in a shared archive.
    fn lose_unless_archived(&mut self, from_tick: u32) {
        if self.archive_flags().is_none() {
            self.lost.extend(from_tick..=self.history.acknowledged());
            self.forwarder.allow_loss();
        }
    }

    fn start_all(&mut self) -> anyhow::Result<()> {
        self.site.start(&self.all(), &self.settings)?;
        self.await_health()
    }

    fn await_health(&self) -> anyhow::Result<()> {
        self.site.run("cluster status --wait=8m", [self.url_flag()])
    }

    /// What a command needs to open a shared archive.
    fn archive_flags(&self) -> Option<Vec<String>> {
        let ArchivePlace::Shared(url) = &self.settings.archive else { return None };
        let url = format!("--archive.url={url}");
        Some([url].into_iter().chain(self.site.credentials("archive")).collect())
    }

    fn url_flag(&self) -> String {
        format!("--url={}", self.site.urls()[0])
    }

    fn all(&self) -> Vec<usize> {
        (0..self.settings.nodes).collect()
    }

    /// A random number below `bound`.
    fn draw(&mut self, bound: usize) -> usize {
        self.random = mix(self.random);
        usize::try_from(self.random % bound as u64).unwrap_or_default()
    }
}
