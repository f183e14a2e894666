//! The faults of a trial, and the commands that cause them in its network namespace.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::process::signal;

use super::cluster::{CLUSTER_PORT, Cluster, Layout};

/// The time for which a process stands still, and then runs.
const PERIOD_S: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Fault {
    /// All packets between the victim and one other process are lost.
    BrokenLink,
    /// The other process cannot call the victim, whose own calls work.
    OneWayLink,
    /// No process can call the victim, whose own calls work.
    Closed,
    /// The victim has 128 kbit/s in each direction.
    SlowLink,
    /// The victim loses 30 % of its packets in each direction.
    PacketLoss,
    /// The victim is stopped for four seconds of every eight.
    StandsStill,
    /// Each sync of the victim takes 300 ms.
    SlowDisk,
    /// The victim's clock is set a week ahead.
    ClockAhead,
    /// The victim's clock is set back by a week.
    ClockBehind,
    /// The victim's clock is set a minute ahead.
    ClockMinuteAhead,
    /// The victim's clock is set back by a minute.
    ClockMinuteBehind,
}

/// Starts the loopback interface, with packets as on Ethernet.
///
/// # Errors
/// Outside a new network namespace, because the faults must not affect the machine.
pub(super) fn prepare_network() -> anyhow::Result<()> {
    // Only a new namespace has no route at all.
    let is_new = fs::read_to_string("/proc/self/net/fib_trie")?.is_empty();
    ensure!(is_new, "a trial needs a new network namespace");
    run("ip link set lo up mtu 1500 gso_max_segs 1")
}

impl Fault {
    pub(super) fn applies_to(self, layout: Layout) -> bool {
        layout != Layout::Front
            || !matches!(self, Self::BrokenLink | Self::OneWayLink | Self::Closed | Self::SlowDisk)
    }

    /// Whether the victim counts as healthy.
    pub(super) const fn is_of_link(self) -> bool {
        matches!(self, Self::BrokenLink | Self::OneWayLink)
    }

    pub(super) const fn step_s(self) -> i64 {
        match self {
            Self::ClockAhead => 7 * 86_400,
            Self::ClockBehind => -7 * 86_400,
            Self::ClockMinuteAhead => 60,
            Self::ClockMinuteBehind => -60,
            _ => 0,
        }
    }

    pub(super) fn begin(self, cluster: &Cluster) -> anyhow::Result<()> {
        let victim = &cluster.members[cluster.victim];
        let host = &victim.host;
        let other = &cluster.members[cluster.other].host;
        let drop = |packets: String| run(&format!("iptables -A INPUT {packets} -j DROP"));
        match self {
            Self::BrokenLink => {
                drop(format!("-s {host} -d {other}")).and(drop(format!("-s {other} -d {host}")))
            }
            Self::OneWayLink => drop(format!("-s {other} -d {host} -p tcp --dport {CLUSTER_PORT}")),
            Self::Closed => drop(format!("-d {host} -p tcp --dport {CLUSTER_PORT}")),
            Self::PacketLoss => ["-s", "-d"].into_iter().try_for_each(|side| {
                drop(format!("{side} {host} -m statistic --mode random --probability 0.3"))
            }),
            Self::SlowLink => {
                run("tc qdisc add dev lo root handle 1: htb")?;
                [("1:1", "src"), ("1:2", "dst")].into_iter().try_for_each(|(class, side)| {
                    run(&format!("tc class add dev lo parent 1: classid {class} htb rate 128kbit"))?;
                    run(&format!("tc qdisc add dev lo parent {class} bfifo limit 8000"))?;
                    run(&format!("tc filter add dev lo parent 1: protocol ip u32 match ip {side} {host} flowid {class}"))
                })
            }
            Self::StandsStill => Ok(()),
            Self::SlowDisk => Ok(fs::write(victim.folder.join("slow"), "")?),
            Self::ClockAhead
            | Self::ClockBehind
            | Self::ClockMinuteAhead
            | Self::ClockMinuteBehind => Ok(fs::write(victim.folder.join("step"), "")?),
        }
    }

    /// Sustains the fault, when it has lasted for `elapsed`.
    pub(super) fn sustain(self, cluster: &Cluster, elapsed: Duration) -> anyhow::Result<()> {
        if self != Self::StandsStill {
            return Ok(());
        }
        let stands = (elapsed.as_secs() / PERIOD_S).is_multiple_of(2);
        signal(cluster.members[cluster.victim].process.id(), if stands { "-STOP" } else { "-CONT" })
    }

    pub(super) fn end(self, cluster: &Cluster) -> anyhow::Result<()> {
        let victim = &cluster.members[cluster.victim];
        match self {
            Self::BrokenLink | Self::OneWayLink | Self::Closed | Self::PacketLoss => {
                run("iptables -F INPUT")
            }
            Self::SlowLink => run("tc qdisc del dev lo root"),
            Self::StandsStill => signal(victim.process.id(), "-CONT"),
            Self::SlowDisk => Ok(fs::remove_file(victim.folder.join("slow"))?),
            Self::ClockAhead
            | Self::ClockBehind
            | Self::ClockMinuteAhead
            | Self::ClockMinuteBehind => Ok(fs::remove_file(victim.folder.join("step"))?),
        }
    }
}

fn run(line: &str) -> anyhow::Result<()> {
    let mut words = line.split(' ');
    let status = Command::new(words.next().unwrap_or_default()).args(words).status();
    ensure!(status.with_context(|| format!("run {line}"))?.success(), "{line} has failed");
    Ok(())
}
