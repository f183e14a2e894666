//! One schedule: a cluster forms, takes load, suffers, recovers, and is read back.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{now_ms, pause};

use super::echo::echo;
use super::fault::{Fault, IDLE_KILL};
use super::outage;
use super::reader::{self, Readings};
use super::stage::{CALM, Stage};
use super::versions::Versions;
use crate::blast::{Blast, Pace, join, run_all};
use crate::breaches::Breaches;
use crate::comparison::differing;
use crate::fleet::{Fleet, Shape};
use crate::identity::{Cadence, mix};
use crate::ledger::LoadPlan;
use crate::nodes::{Nodes, trust};
use crate::overview::Overview;
use crate::splits;
use crate::verify::{Violation, verify};
use crate::wires::Wires;
use crate::witness::{CONNECTIONS, Witness};

const STEP_MS: i64 = 1000;
/// More than are sent; the load ends with the last fault.
const TICKS: u32 = 20_000;
/// A schedule with fewer acked samples a fault has proved nothing.
const ACKED_PER_FAULT_MIN: u64 = 10_000;
/// Clocks that are off by less are near enough to each other: a node leads nothing while its own is more than 30
/// seconds from most others.
const CLOCK_OFF_BY_S_NEAR: i64 = 15;
/// Far below the series of a partition, so that its share of the load decides.
const SPLIT_SERIES_MIN: u64 = 200;

/// What to do.
#[derive(Debug)]
pub(super) struct Schedule<'a> {
    pub(super) versions: Versions<'a>,
    pub(super) folder: &'a Path,
    pub(super) seed: u64,
    pub(super) nodes: u8,
    pub(super) faults: u64,
    /// The faults that may happen.
    pub(super) names: &'a [&'static str],
    pub(super) is_calm: bool,
    pub(super) is_tls: bool,
    pub(super) rate: u32,
}

/// What became of it.
#[derive(Debug, Default)]
pub(super) struct ScheduleResult {
    pub(super) faults: u64,
    pub(super) samples_acked: u64,
    /// Automatic splits.
    pub(super) splits: usize,
    /// Partitions that have a key range in the end.
    pub(super) key_ranges: usize,
    /// For each fault: the longest time without an ack from the nodes that it spared.
    pub(super) outages_ms: Vec<u64>,
    /// The same by kind. When a fault takes the majority away, time counts from when it is over.
    pub(super) felt_ms: BTreeMap<&'static str, Vec<u64>>,
    /// Acked samples that were read back meanwhile.
    shown: u64,
    breaches: Breaches,
    violations: BTreeMap<Violation, u64>,
    examples: Vec<String>,
}

/// A fault, and from when to when it lasted.
#[derive(Debug)]
struct Event {
    fault: Fault,
    /// When the load was paused before it. Without a pause, the same as `from_ms`.
    paused_ms: i64,
    from_ms: i64,
    to_ms: i64,
}

impl Schedule<'_> {
    /// Runs it.
    pub(super) fn run(&self) -> anyhow::Result<ScheduleResult> {
        let wires = Wires::new(usize::from(self.nodes))?;
        let nodes = self.form(&wires)?;
        let ledgers: Vec<PathBuf> =
            (0..nodes.len()).map(|node| self.folder.join(format!("ledger-{node}"))).collect();
        let loads = nodes.urls().into_iter().zip(&ledgers).enumerate();
        let is_paused = &Arc::<AtomicBool>::default();
        let loads = loads.map(|(at, (url, ledger))| self.blast(url, at, ledger, is_paused));
        let loads: Vec<Blast> = loads.collect();
        let stop = AtomicBool::new(false);
        let witness = Witness::new(&ledgers, &stop);
        let mut stage = Stage { nodes, wires, versions: self.versions, witness, is_paused };
        let (happened, readings, echoes, reports) = thread::scope(|scope| {
            let senders = scope.spawn(|| run_all(&loads, &stop));
            let echoing = scope.spawn(|| echo(&loads, mix(self.seed), &stop));
            let reader = scope.spawn(|| reader::read(&loads, self.seed, &stop));
            let happened = self.suffer(&mut stage);
            stop.store(true, Ordering::Relaxed);
            (happened, join(reader), join(echoing), join(senders))
        });
        // A sender that fails ends the load, and so everything else.
        let reports = reports.context("a node returned a non-retryable error")?;
        let (happened, Readings { shown, mut breaches }) = (happened?, readings?);
        breaches.extend(echoes?);
        let faults = happened.len() as u64;
        let samples_acked: u64 = reports.iter().map(|report| report.samples_acked).sum();
        ensure!(
            samples_acked >= ACKED_PER_FAULT_MIN * faults,
            "only {samples_acked} samples were acked"
        );
        ensure!(shown >= faults, "only {shown} samples could be read back while nodes failed");
        // Where a bit has flipped, a replica may miss what it should have found. The others will replace it.
        let has_damage = happened.iter().any(|event| event.fault.leaves_damage());
        for partition in differing(&stage.nodes.urls())? {
            if !has_damage || !partition.has_majority() {
                breaches.note("partitions whose replicas differ", || format!("{partition:?}"));
            }
        }
        let mut outcome =
            ScheduleResult { faults, samples_acked, shown, breaches, ..ScheduleResult::default() };
        let end = Overview::await_that(&stage.nodes.urls()[0], |now| Some(now.clone()))?;
        outcome.splits = end.partitions.len().saturating_sub(self.partitions());
        outcome.key_ranges = end.partitions_with_keys();
        outcome.read_back(&stage.nodes, &ledgers)?;
        outcome.measure(&happened, &ledgers)?;
        Ok(outcome)
    }

    /// The initial number of partitions: so few that they are split under the load.
    fn partitions(&self) -> usize {
        let nodes = usize::from(self.nodes);
        // A cluster of an earlier version is not split. It gets so many that each node leads one: it has more replicas than
        // there are others, so one of these would lead two of its partitions, and gives one up.
        if self.versions.before.is_some() { nodes.pow(2) / 2 } else { nodes.max(4) }
    }

    fn form(&self, wires: &Wires) -> anyhow::Result<Nodes> {
        let partitions = format!("--ingester.partitions={}", self.partitions());
        // So that logs are cut and replicas are brought up to date by checkpoints.
        let interval = "--ingester.checkpoint-interval-ms=2000";
        let (varve, folder) = (self.versions.first(), self.folder);
        let flags = [interval, &partitions, &trust(varve, folder, self.is_tls)?];
        let clocks: Vec<i64> =
            (0..u64::from(self.nodes)).map(|node| self.clock_off_by_s(node)).collect();
        let mut nodes =
            Nodes::prepare(varve, folder, &wires.listen, &wires.known, &flags, Some(&clocks))?;
        nodes.set_variables(&splits::variables(SPLIT_SERIES_MIN));
        if !self.seed.is_multiple_of(3) {
            // Otherwise a node that returns always catches up from the log.
            nodes.set_variables(&[("VARVE_TEST_LOG_KEPT_MS", "0".to_owned())]);
        }
        nodes.start_those_that_are_down()?;
        nodes.await_whole().context("form a cluster")?;
        Ok(nodes)
    }

    /// Two thousand series for one node, told apart from those of the others by their `run`.
    fn blast(&self, url: String, node: usize, ledger: &Path, is_paused: &Arc<AtomicBool>) -> Blast {
        let start_ms = now_ms() / STEP_MS * STEP_MS - i64::from(TICKS) * STEP_MS;
        let run = format!("chaos-{node}");
        let load = LoadPlan {
            fleet: Fleet { hosts: 2, series_per_host: 1000, run, shape: Shape::Node },
            cadence: Cadence { start_ms, step_ms: STEP_MS },
            samples_per_request: 500,
        };
        Blast {
            pace: Pace {
                connections: CONNECTIONS,
                rate: Some(f64::from(self.rate) / f64::from(self.nodes)),
                resend_percent: 5,
                patience: Duration::from_secs(180),
                has_late: node == 0 && !self.is_calm,
                is_paused: Arc::clone(is_paused),
                ..Pace::default()
            },
            ledger: Some(ledger.to_owned()),
            ..Blast::new(url, load, TICKS)
        }
    }

    fn clock_off_by_s(&self, node: u64) -> i64 {
        if self.is_calm { 0 } else { draw_clock_off_by_s(mix(self.seed << 8 | node)) }
    }

    /// Lets the faults happen; in the end the cluster is well, and all nodes run the newer version.
    fn suffer(&self, stage: &mut Stage<'_>) -> anyhow::Result<Vec<Event>> {
        let mut happened: Vec<Event> = Vec::new();
        let nodes = stage.nodes.len();
        for nth in 0..self.faults {
            // Half of them meet a cluster that has not recovered yet.
            let waits = self.is_calm || mix(self.seed ^ nth).is_multiple_of(2);
            let fault = Fault::draw(self.seed, nth, nodes, self.names);
            let fault = if self.is_calm { fault.for_trial() } else { fault };
            for fault in fault.confined_to(stage.nodes.damaged()).parts(nodes) {
                let waits = waits || happened.last().is_some_and(|last| last.fault.needs_care());
                happened.push(self.inflict(fault, waits, stage)?);
            }
        }
        if self.names.len() > 1 {
            let fault = Fault::draw(self.seed, self.faults, nodes, &[IDLE_KILL]).for_trial();
            happened.push(self.inflict(fault, true, stage)?);
        }
        for node in 0..nodes {
            if stage.nodes.at(node).program() != self.versions.newer {
                happened.push(self.inflict(Fault::upgrade(node), true, stage)?);
            }
        }
        stage.await_well().context("recover from the last fault")?;
        Ok(happened)
    }

    fn inflict(
        &self,
        mut fault: Fault,
        waits: bool,
        stage: &mut Stage<'_>,
    ) -> anyhow::Result<Event> {
        let is_well = waits || fault.needs_all_replicas();
        let settled = if self.is_calm {
            stage.await_calm()
        } else {
            pause(CALM);
            if is_well { stage.await_well() } else { Ok(()) }
        };
        settled.with_context(|| format!("become healthy before {fault}"))?;
        let is_idle = fault.name == IDLE_KILL;
        if is_idle {
            fault.node = stage.leader_from(fault.node)?;
        }
        let paused_ms = now_ms();
        if is_idle {
            stage.idle();
        }
        let from_ms = if is_idle { now_ms() } else { paused_ms };
        let faults = File::options().create(true).append(true).open(self.folder.join("faults"));
        writeln!(faults?, "{from_ms} {fault}")?;
        fault.happen(stage, is_well).with_context(|| fault.to_string())?;
        Ok(Event { fault, paused_ms, from_ms, to_ms: now_ms() })
    }
}

impl ScheduleResult {
    /// Whether every acked sample was there once, as it was sent, and at all times.
    pub(super) fn is_clean(&self) -> bool {
        self.violations.is_empty() && self.breaches.is_empty()
    }

    /// Reads each ledger back from another node than the one that took it.
    fn read_back(&mut self, nodes: &Nodes, ledgers: &[PathBuf]) -> anyhow::Result<()> {
        let urls = nodes.urls();
        for (at, ledger) in ledgers.iter().enumerate() {
            let verdict = verify(&urls[(at + 1) % urls.len()], ledger)?;
            for (violation, count) in verdict.violations {
                *self.violations.entry(violation).or_default() += count;
            }
            self.examples.extend(verdict.examples);
        }
        Ok(())
    }

    fn measure(&mut self, happened: &[Event], ledgers: &[PathBuf]) -> anyhow::Result<()> {
        let acks = ledgers.iter().map(|ledger| outage::acks_ms(ledger));
        let acks: Vec<Vec<i64>> = acks.collect::<anyhow::Result<_>>()?;
        let later = happened.iter().skip(1).map(|event| Some(event.paused_ms)).chain([None]);
        for (Event { fault, from_ms, to_ms, .. }, next_ms) in happened.iter().zip(later) {
            let spared = (0..acks.len()).filter(|node| fault.spares(*node));
            // The pause before the fault is no outage.
            let silence_ms =
                if fault.name == IDLE_KILL { outage::longest_since_ms } else { outage::longest_ms };
            let longest = spared.map(|node| silence_ms(&acks[node], *from_ms, next_ms));
            let longest = longest.max().unwrap_or_default();
            self.outages_ms.push(longest);
            let after = acks.iter().map(|acks| outage::longest_since_ms(acks, *to_ms, next_ms));
            let felt = if fault.leaves_majority() { Some(longest) } else { after.max() };
            self.felt_ms.entry(fault.name).or_default().extend(felt);
        }
        Ok(())
    }
}

impl fmt::Display for ScheduleResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { faults, samples_acked, outages_ms, shown, .. } = self;
        let Self { breaches, violations, examples, splits, key_ranges, .. } = self;
        write!(f, "{splits} automatic splits, {key_ranges} partitions with key ranges; ")?;
        write!(f, "{faults} faults, outages of {outages_ms:?} ms, {shown} samples read back ")?;
        write!(f, "meanwhile; {samples_acked} samples acked")?;
        if violations.is_empty() {
            return write!(f, ", each stored once{breaches}");
        }
        write!(f, ", {violations:?}{breaches}")?;
        examples.iter().try_for_each(|example| write!(f, "\n  {example}"))
    }
}

/// How wrong a node's clock is: one in three is, and one in four of these by up to nine minutes. More would have too few
/// nodes lead anything while others fail.
fn draw_clock_off_by_s(random: u64) -> i64 {
    let far_s = i64::try_from(random >> 8 & 0x3ff).unwrap_or_default() - 512;
    match random % 12 {
        0 => far_s,
        3 | 6 | 9 => far_s % CLOCK_OFF_BY_S_NEAR,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_clocks_are_too_wrong_to_lead_by_and_more_are_slightly_wrong() {
        let count = |is_counted: fn(i64) -> bool| {
            let clocks = (0..1_200).map(|at| draw_clock_off_by_s(mix(at)).abs());
            clocks.filter(|off_by_s| is_counted(*off_by_s)).count()
        };
        let far = count(|off_by_s| off_by_s > 30);
        let near = count(|off_by_s| (1..CLOCK_OFF_BY_S_NEAR).contains(&off_by_s));
        let right = count(|off_by_s| off_by_s == 0);
        assert!(far > 50 && near > 2 * far && right > 2 * near, "{far} {near} {right}");
    }
}
