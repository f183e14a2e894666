//! Causes the events of a plan, and after each lets the operator work until the status is well and the checks hold.

use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::clock::{Stopwatch, now_ms, pause};

use super::advice::Advice;
use super::checks::{self, BeforeLoss};
use super::machines::{INITIAL_PARTITIONS, Machines};
use super::operator::Operator;
use super::plan::{Event, Plan, Victims, pick};
use super::workload::Workload;
use crate::identity::mix;
use crate::overview::{Overview, REPLICAS};
use crate::procedures::site::MACHINES;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Each status starts a process, and calls all nodes.
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
/// Between two statuses during the final minute.
const FINAL_STATUS_INTERVAL: Duration = Duration::from_secs(5);
/// After a failed comparison of the samples, which is expensive.
const REREAD_PAUSE: Duration = Duration::from_secs(4);
/// The checks must hold once the status has been "all is well" for this long.
const WELL_MS: i64 = 60_000;
/// The longest wait for advice to help, including all splits and moves on a busy machine.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(480);
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// The ticks that are written during an outage. Prometheus accepts a repetition of only the newest one.
const OUTAGE_TICKS: usize = 3;
/// The time until the operator notices a failure.
const REACTION_TIME: Duration = Duration::from_secs(2);

/// One seed while it runs.
#[derive(Debug)]
pub(super) struct Scenario<'a> {
    plan: &'a Plan,
    workload: &'a Workload,
    machines: Machines,
    operator: Operator,
    random: u64,
    before_loss: Option<BeforeLoss>,
}

impl<'a> Scenario<'a> {
    /// Starts three nodes, and writes the history.
    pub(super) fn start(
        plan: &'a Plan,
        mut machines: Machines,
        workload: &'a Workload,
    ) -> anyhow::Result<Self> {
        machines.start(&Vec::from_iter(0..MACHINES))?;
        let operator = Operator::default();
        let mut scenario =
            Self { plan, workload, machines, operator, random: plan.seed, before_loss: None };
        scenario.await_responses(&scenario.machines.members(), "/-/ready")?;
        scenario.run_planned("cluster status --wait=3m")?;
        workload.write_history(&scenario.machines.client(0))?;
        Ok(scenario)
    }

    /// Runs all events while the workload is being sent. Returns a summary of the last check.
    pub(super) fn run(&mut self) -> anyhow::Result<String> {
        let plan = self.plan;
        for &event in &plan.events {
            self.machines.record(&format!("event: {event:?}"))?;
            self.cause(event).with_context(|| format!("during {event:?}"))?;
            let summary = self.settle(false).with_context(|| format!("after {event:?}"))?;
            self.machines.record(&format!("the checks hold: {summary}"))?;
        }
        // Damage can appear after the checks have first held.
        let summary = self.settle(true).context("in the final check")?;
        self.machines.record(&format!("the checks still hold: {summary}"))?;
        Ok(summary)
    }

    fn cause(&mut self, event: Event) -> anyhow::Result<()> {
        match event {
            Event::Split => self.split_without_prometheus(),
            Event::Grow => self.grow(),
            Event::SetZones => {
                let all = self.machines.members();
                self.machines.stop(&all)?;
                self.machines.has_zones = true;
                self.machines.start(&all)
            }
            Event::Interrupt(victims) => self.kill(victims).map(drop),
            Event::Lose(victims) => {
                let overview = self.overview()?;
                self.before_loss = Some(BeforeLoss { overview, time_ms: now_ms() });
                let killed = self.kill(victims)?;
                self.machines.lost.extend(killed);
                Ok(())
            }
            Event::LoseOneOfTwo => {
                let killed = self.kill(Victims::Quorum)?;
                self.machines.lost.insert(killed[0]);
                Ok(())
            }
            Event::Retire => self.retire(),
            Event::Return => {
                let removed: Vec<usize> = self.machines.lost.iter().copied().collect();
                self.machines.start(&removed)?;
                self.await_responses(&removed, "/-/healthy")?;
                // Each gets a write meanwhile, which must be readable if it is acknowledged.
                self.workload.await_more(self.plan.zones.len())
            }
        }
    }

    /// Each of three nodes has all partitions, so this split happens close to the size limit.
    fn split_without_prometheus(&mut self) -> anyhow::Result<()> {
        self.workload.await_more(1)?;
        self.machines.prometheus.stop()?;
        self.workload.await_more(OUTAGE_TICKS)?;
        let watch = Stopwatch::start();
        while !self.begin_split()? {
            ensure!(watch.elapsed() < START_TIMEOUT, "the cluster refuses every split");
            pause(POLL_INTERVAL);
        }
        self.await_overview("the end of the split", |now| {
            now.partitions.iter().any(|it| it.partition >= INITIAL_PARTITIONS)
                && now.partitions.iter().all(|it| it.made_from.is_none())
        })?;
        self.workload.await_more(OUTAGE_TICKS)?;
        self.machines.prometheus.start().map(drop)
    }

    /// Orders a split of the largest partition. Returns whether that was accepted: an automatic one may be running.
    fn begin_split(&mut self) -> anyhow::Result<bool> {
        let partitions = self.overview()?.partitions;
        let largest = partitions.iter().max_by_key(|it| it.series).context("no partitions")?;
        let words = format!("cluster split {} --no-wait", largest.partition);
        let via = self.machines.members()[0];
        Ok(self.machines.run(via, &words)?.is_success)
    }

    /// The first two new nodes complete the voters of the meta group, whatever their zones.
    fn grow(&mut self) -> anyhow::Result<()> {
        let added = Vec::from_iter(MACHINES..self.plan.zones.len());
        let (first, rest) = added.split_at(2);
        for wave in [first, rest] {
            self.machines.start(wave)?;
            self.await_responses(wave, "/-/ready")?;
            self.workload.await_more(2)?;
        }
        // The status can be well before the first move, and the loss of an empty node would show nothing.
        self.await_overview("replicas on all nodes", |now| {
            now.nodes.iter().all(|it| it.replicas > 0)
        })
    }

    fn retire(&mut self) -> anyhow::Result<()> {
        let nodes = self.overview()?.nodes;
        let first = nodes.iter().find(|node| self.machines.at(&node.address) == Some(0));
        let id = first.context("the first machine is no member")?.node;
        self.machines.lost.insert(0);
        self.run_planned(&format!("cluster remove {id}"))
    }

    /// Returns the machines of the victims.
    fn kill(&mut self, victims: Victims) -> anyhow::Result<Vec<usize>> {
        let mut chosen = self.machines.members();
        match victims {
            Victims::AnyTwo => {
                let first = self.take_any(&mut chosen);
                chosen = vec![first, self.draw(&chosen)];
            }
            Victims::Quorum | Victims::QuorumAhead => {
                chosen = self.machines_of_any_partition()?;
                let survivor = self.take_any(&mut chosen);
                if victims == Victims::QuorumAhead {
                    self.machines.kill(&[survivor])?;
                    self.workload.await_more(OUTAGE_TICKS)?;
                }
            }
            Victims::Zone => {
                let zone = self.draw(&["a", "b", "c"]);
                chosen.retain(|machine| self.machines.zone(*machine) == zone);
            }
        }
        // A partition that is created while a third node is down could be left without any survivor.
        if self.plan.splits_during_failures() && victims != Victims::QuorumAhead {
            self.begin_split()?;
            pause(Duration::from_millis(self.draw(&[0, 500, 1_000, 2_000])));
        }
        self.machines.kill(&chosen)?;
        if victims == Victims::Zone {
            self.workload.await_more(OUTAGE_TICKS).context("while one zone is down")?;
        } else {
            pause(REACTION_TIME);
        }
        Ok(chosen)
    }

    fn machines_of_any_partition(&mut self) -> anyhow::Result<Vec<usize>> {
        let now = self.overview()?;
        let mut partitions = Vec::from_iter(&now.partitions);
        partitions.retain(|it| it.series > 0 && it.replicas.len() == REPLICAS);
        ensure!(!partitions.is_empty(), "no partition has series and {REPLICAS} replicas");
        let partition = self.draw(&partitions);
        let nodes = now.nodes.iter().filter(|node| partition.is_on(node.node));
        Ok(nodes.filter_map(|node| self.machines.at(&node.address)).collect())
    }

    /// Follows the status of one node until it is well and the checks hold. If `is_final`, they run only once, after
    /// it has been well for a full minute.
    fn settle(&mut self, is_final: bool) -> anyhow::Result<String> {
        let members = self.machines.members();
        let via = self.draw(&members);
        let watch = Stopwatch::start();
        let mut well_since_ms: Option<i64> = None;
        // Brief problems on a busy machine restart the minute, but not the wait for a new write.
        let mut first_well_ms: Option<i64> = None;
        let mut last_failure = String::new();
        loop {
            pause(if is_final { FINAL_STATUS_INTERVAL } else { STATUS_INTERVAL });
            let status = self.machines.run(via, "cluster status")?.text;
            let advice = Advice::parse(&status);
            ensure!(
                advice.is_well || watch.elapsed() < ADVICE_TIMEOUT,
                "after {ADVICE_TIMEOUT:?}, the advice cannot be followed or has not helped:\n{status}{last_failure}"
            );
            let followed = self.operator.follow(&advice, &mut self.machines, via);
            followed.with_context(|| format!("following this status:\n{status}"))?;
            if !advice.is_well {
                well_since_ms = None;
                continue;
            }
            let since_ms = *well_since_ms.get_or_insert_with(now_ms);
            let is_due = now_ms() - since_ms >= WELL_MS;
            if is_final && !is_due {
                continue;
            }
            let error = match self.check(via, &status, *first_well_ms.get_or_insert(since_ms)) {
                Ok(summary) => return Ok(summary),
                Err(error) => error,
            };
            last_failure = format!("a check has failed while the status was well: {error:#}");
            self.machines.record(&last_failure)?;
            ensure!(!is_due, "{error:#}, after a minute of this status:\n{status}");
        }
    }

    /// Runs the checks, the cheapest first, for a `status` that is well. They need a write from after `since_ms`.
    fn check(&self, via: usize, status: &str, since_ms: i64) -> anyhow::Result<String> {
        checks::writes(&self.machines, self.workload, since_ms)?;
        let now = Overview::ask(&self.machines.client(via))?;
        checks::placement(&self.machines, &now)?;
        let losses = self.before_loss.as_ref().map(|before| before.reported_losses(status, &now));
        let losses = losses.unwrap_or_default();
        // One tick from after the event shows that forwarding has resumed.
        let until_ms = self.workload.ticks_ms().into_iter().find(|time_ms| *time_ms > since_ms);
        checks::forwarding(&self.machines, self.workload, &losses, until_ms.unwrap_or(since_ms))?;
        let lost = checks::reads(&self.machines, self.workload, &losses);
        let lost = lost.inspect_err(|_| pause(REREAD_PAUSE))?;
        Ok(format!(
            "{} nodes, {} partitions, {} commands, {} recoveries, {lost} samples lost as reported",
            now.nodes.len(),
            now.partitions.len(),
            self.operator.commands,
            losses.len(),
        ))
    }

    /// Runs a command that is part of an event, and has to succeed.
    fn run_planned(&mut self, words: &str) -> anyhow::Result<()> {
        let via = self.machines.members()[0];
        let output = self.machines.run(via, words)?;
        ensure!(output.is_success, "varve {words} has failed:\n{}", output.text);
        Ok(())
    }

    /// Waits until `path` returns 200 on each of the `machines`.
    fn await_responses(&self, machines: &[usize], path: &str) -> anyhow::Result<()> {
        let watch = Stopwatch::start();
        for &machine in machines {
            let client = self.machines.client(machine);
            while !client.is_ok(path) {
                let is_in_time = watch.elapsed() < START_TIMEOUT;
                ensure!(is_in_time, "{path} of node-{machine}: {:?}", client.get(path, &[]));
                pause(POLL_INTERVAL / 2);
            }
        }
        Ok(())
    }

    /// Polls less often than [`Overview::await_that`], since several clusters share the machine.
    fn await_overview(
        &self,
        subject: &str,
        is_reached: fn(&Overview) -> bool,
    ) -> anyhow::Result<()> {
        let watch = Stopwatch::start();
        loop {
            let now = self.overview();
            if now.as_ref().is_ok_and(is_reached) {
                return Ok(());
            }
            ensure!(watch.elapsed() < ADVICE_TIMEOUT, "timed out waiting for {subject}: {now:?}");
            pause(POLL_INTERVAL);
        }
    }

    fn overview(&self) -> anyhow::Result<Overview> {
        Overview::ask(&self.machines.client(self.machines.members()[0]))
    }

    fn take_any(&mut self, machines: &mut Vec<usize>) -> usize {
        let taken = self.draw(machines.as_slice());
        machines.retain(|machine| *machine != taken);
        taken
    }

    fn draw<T: Copy>(&mut self, choices: &[T]) -> T {
        self.random = mix(self.random);
        pick(choices, self.random)
    }
}
