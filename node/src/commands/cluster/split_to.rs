//! `varve cluster split --to`: splits the largest partition, again and again, until the cluster has enough.
//!
//! One split runs at a time, because each needs the partition's memory and disk space twice. The next one follows from the
//! state of the cluster alone, so an interrupted command resumes when it is run again.

use std::cmp::Reverse;
use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Context, ensure};
use cluster::overview::{Overview, PartitionOverview};
use ingester::Config;

use super::command::{WaitArgs, execute};
use super::overview;
use super::progress::{self, CommandState};
use crate::commands::server::Server;

/// More partitions per node are probably a typo.
const USUAL_PER_NODE_MAX: usize = 8;

/// The splits that lead to a number of partitions.
#[derive(Debug)]
struct SplitSequence {
    target: usize,
    /// The partition that is being split, and the cluster before that split completed.
    running: Option<(u32, Overview)>,
}

/// Splits partitions until there are `target`.
pub(super) fn run(args: &WaitArgs, target: u32) -> anyhow::Result<()> {
    let max = Config::PARTITIONS_MAX;
    ensure!(target > 0, "--to is 0, but a cluster needs at least one partition");
    ensure!(target <= max, "--to is {target}, but a cluster can have at most {max} partitions");
    let (server, target) = (args.server(), target as usize);
    let now = overview(server)?;
    let partitions = complete(&now);
    if partitions >= target {
        return args.follow(false, |_| Ok(CommandState::Done(unchanged(partitions, target))));
    }
    let terminal = io::stdin().is_terminal().then(|| io::stdin().lock());
    confirm(target, now.nodes.len(), terminal, &mut io::stderr())?;
    let mut sequence = SplitSequence { target, running: None };
    args.follow(true, |now| sequence.advance(now, |partition| start(server, partition)))
}

/// Warns about an unusual target, and asks for confirmation if there is a terminal.
fn confirm(
    target: usize,
    nodes: usize,
    terminal: Option<impl BufRead>,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    if target <= nodes * USUAL_PER_NODE_MAX {
        return Ok(());
    }
    writeln!(
        out,
        "warning: {target} partitions are far more than the recommended two per node; each adds to the cost of \
         every request, and partitions cannot be merged"
    )?;
    let Some(mut terminal) = terminal else { return Ok(()) };
    write!(out, "Continue? [y/N] ")?;
    let mut answer = String::new();
    terminal.read_line(&mut answer)?;
    ensure!(answer.trim_start().starts_with(['y', 'Y']), "canceled; no partition was split");
    Ok(())
}

/// Why a cluster with this many partitions is left as it is.
fn unchanged(partitions: usize, target: usize) -> String {
    let why = if partitions > target { ", and partitions cannot be merged" } else { "" };
    format!("nothing to do: the cluster has {partitions} partitions already{why}")
}

/// The number of partitions, without those that a split is still creating.
fn complete(now: &Overview) -> usize {
    now.partitions.iter().filter(|partition| partition.made_from.is_none()).count()
}

/// Starts a split. Returns `false` if the partition has just begun to move: the cluster rebalances after each split.
fn start(server: &Server, id: u32) -> anyhow::Result<bool> {
    let Err(error) = execute(server, &format!("split?partition={id}")) else { return Ok(true) };
    let is_moving =
        |now: Overview| now.partitions.iter().any(|it| it.partition == id && it.is_moving());
    if overview(server).is_ok_and(is_moving) { Ok(false) } else { Err(error) }
}

impl SplitSequence {
    /// Reports the progress, and calls `start` with the next partition if no split is running.
    fn advance(
        &mut self,
        now: &Overview,
        start: impl FnOnce(u32) -> anyhow::Result<bool>,
    ) -> anyhow::Result<CommandState> {
        let (partitions, target) = (complete(now), self.target);
        if partitions >= target {
            return Ok(CommandState::Done(format!("the cluster has {partitions} partitions")));
        }
        let running = |text: String| {
            Ok(CommandState::Running(format!("{partitions} of {target} partitions; {text}")))
        };
        if let Some((origin, before)) = &self.running {
            match progress::split(before, now, *origin) {
                CommandState::Running(text) => return running(text),
                CommandState::Gone(why) => return Ok(CommandState::Gone(why)),
                CommandState::Done(_) => self.running = None,
            }
        }
        // Started by an interrupted run of this command, or by another user.
        if let Some(origin) = now.partitions.iter().find_map(|partition| partition.made_from) {
            self.running = Some((origin, now.clone()));
            return running(format!("waiting for the split of partition {origin}"));
        }
        // The slots of different key ranges are not comparable.
        let has_keys = now.partitions.iter().any(|partition| partition.keys.is_some());
        let size = |it: &&PartitionOverview| {
            (if has_keys { 0 } else { it.slots }, it.series, Reverse(it.partition))
        };
        let candidates = now.partitions.iter().filter(|partition| !partition.is_isolated());
        let largest = candidates.max_by_key(size).context("there are no partitions")?;
        let id = largest.partition;
        let stopped = || format!("stopped at {partitions} of {target} partitions");
        if largest.is_moving() || !start(id).with_context(stopped)? {
            return running(format!("waiting until partition {id} has moved"));
        }
        self.running = Some((id, now.clone()));
        running(format!("splitting partition {id}"))
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;
    use clap::Parser;
    use cluster::overview::ReplicaState;

    use super::*;
    use crate::commands::cluster::tests::{cluster, partition};

    /// Partitions by slots, series and origin.
    fn with(partitions: &[(usize, u64, Option<u32>)]) -> Overview {
        let partition = |(id, &(slots, series, made_from)): (u32, &(usize, u64, Option<u32>))| {
            PartitionOverview { series, slots, made_from, ..partition(id, &[]) }
        };
        cluster((0..).zip(partitions).map(partition).collect())
    }

    /// What is reported, and which split is started.
    fn advance(sequence: &mut SplitSequence, now: &Overview) -> (CommandState, Option<u32>) {
        let mut started = None;
        let state = sequence.advance(now, |id| {
            started = Some(id);
            Ok(true)
        });
        (state.unwrap(), started)
    }

    fn running(text: &str) -> CommandState {
        CommandState::Running(text.to_owned())
    }

    fn to(target: usize) -> SplitSequence {
        SplitSequence { target, running: None }
    }

    #[test]
    fn partitions_are_split_one_at_a_time_by_slots_and_then_by_series() {
        let (mut sequence, two) = (to(4), with(&[(8, 10, None), (8, 50, None)]));
        let first = running("2 of 4 partitions; splitting partition 1");
        assert_eq!(advance(&mut sequence, &two), (first, Some(1)));
        let stale = advance(&mut sequence, &two);
        assert!(matches!(stale, (CommandState::Gone(_), None)), "it is not started twice");
        let copying = with(&[(8, 10, None), (8, 50, None), (0, 0, Some(1))]);
        let half = running("2 of 4 partitions; half of partition 1 is moving to partition 2");
        assert_eq!(advance(&mut sequence, &copying), (half, None));
        let three = with(&[(8, 10, None), (4, 25, None), (4, 25, None)]);
        assert_eq!(advance(&mut sequence, &three).1, Some(0));
        let done = CommandState::Done("the cluster has 4 partitions".to_owned());
        assert_eq!(advance(&mut sequence, &with(&[(4, 0, None); 4])), (done, None));
    }

    #[test]
    fn with_key_ranges_series_decide_and_the_isolated_partition_stays() {
        let mut now = with(&[(8, 90, None), (8, 10, None), (4, 50, None)]);
        now.partitions[0].keys = Some("0000000000000000-0000000000000000".to_owned());
        assert_eq!(advance(&mut to(4), &now).1, Some(2));
    }

    #[test]
    fn a_resumed_command_waits_for_the_running_split_and_does_the_rest() {
        let mut sequence = to(3);
        let waits = running("1 of 3 partitions; waiting for the split of partition 0");
        let copying = with(&[(8, 0, None), (0, 0, Some(0))]);
        assert_eq!(advance(&mut sequence, &copying), (waits, None));
        assert_eq!(advance(&mut sequence, &with(&[(4, 0, None); 2])).1, Some(0));
    }

    #[test]
    fn a_move_is_waited_for_and_a_refusal_stops_the_command() {
        let waits = || running("1 of 2 partitions; waiting until partition 0 has moved");
        let moving = cluster(vec![partition(0, &[(1, ReplicaState::Joins)])]);
        let (mut sequence, settled) = (to(2), with(&[(8, 0, None)]));
        assert_eq!(advance(&mut sequence, &moving), (waits(), None));
        assert_eq!(sequence.advance(&settled, |_| Ok(false)).unwrap(), waits());
        let error = sequence.advance(&settled, |_| bail!("node 2 is down")).unwrap_err();
        assert_eq!(format!("{error:#}"), "stopped at 1 of 2 partitions: node 2 is down");
    }

    #[test]
    fn an_unusual_count_is_a_warning_and_needs_confirmation_at_a_terminal() {
        for (target, typed, proceeds, warns) in [
            (40, Some(""), true, false),
            (100, Some("\n"), false, true),
            (100, Some("y\n"), true, true),
            (100, None, true, true),
        ] {
            let mut out = Vec::new();
            let result = confirm(target, 5, typed.map(str::as_bytes), &mut out);
            assert_eq!((result.is_ok(), out.starts_with(b"warning")), (proceeds, warns));
        }
    }

    #[test]
    fn a_count_that_is_reached_or_too_large_is_explained() {
        #[derive(Debug, Parser)]
        struct Flags {
            #[command(flatten)]
            args: WaitArgs,
        }
        assert_eq!(unchanged(4, 4), "nothing to do: the cluster has 4 partitions already");
        assert!(unchanged(4, 2).ends_with("already, and partitions cannot be merged"));
        let args = Flags::parse_from(["varve", "--url=http://127.0.0.1:1"]).args;
        let error = run(&args, 10_001).unwrap_err().to_string();
        assert_eq!(error, "--to is 10001, but a cluster can have at most 10000 partitions");
        let error = run(&args, 0).unwrap_err().to_string();
        assert_eq!(error, "--to is 0, but a cluster needs at least one partition");
    }
}
