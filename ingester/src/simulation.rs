//! Ingesters and gateways in one thread, with simulated network, disks and time: equal seeds go the same way.
//!
//! ```text
//!  seed ─► world ─┬─ site ×3–5    ingester and gateway themselves, over turmoil and stores in memory
//!                 ├─ prometheus   writes to the gateways over HTTP, and again to the next one if need be
//!                 ├─ clients      write and read through the client of gateways and queriers, over gRPC
//!                 ├─ store        an archive in memory, and compactors that crash; every other seed has them, and days
//!                 │               pass in the time of its samples
//!                 ├─ workload     seeds 25 to 49, 75 to 99 and so on have key ranges: several tenants and metrics, automatic
//!                 │               splits, splits at keys, and a reader of single metrics whose routes are late
//!                 ├─ scenario     one fault in a healthy, idle cluster, with a deadline for its recovery
//!                 ├─ recovery     seeds that end in 9 lose two of five nodes, and recover their partitions
//!                 ├─ going back   seeds that end in 2 have rollbacks, restores and a lost partition 0 instead of the schedule
//!                 ├─ schedule     kills at any time or at the worst one (ambush), stops, lost disks and nodes,
//!                 │               cut, torn, one-way and late links, slow, hanging and full disks, stalled groups,
//!                 │               clocks, idle periods, nodes that join, a store that is away, slow or fails, and
//!                 │               people who want replicas, leaders and partitions changed meanwhile
//!                 ├─ retention    seeds that end in 3 or 5 change the retention during the faults
//!                 ├─ sick         seeds that end in 0, 1 or 4 judge their nodes' fitness, and have a half-broken node or link
//!                 ├─ invariants   what must never be: logs, replicas that run, what a killed node has promised
//!                 └─ history      what must be there
//! ```
//!
//! Each seed has a process of its own: tokio numbers its tasks through a whole process, and ends them in
//! an order that follows from their numbers.
//!
//! `cargo xtask campaign simulate --seeds 300` runs many; a seed that fails once is kept in
//! `loadtest/reliability/seeds.txt` and runs in every test. [`crate::planted`] has bugs that it must find.
//!
//! `cargo xtask campaign simulate --nodes 102` lets one large cluster split by itself, counts its messages, entries and syncs, and
//! then takes one partition away.

mod air;
mod ambush;
mod clients;
mod forgetful;
mod hasty_log;
mod history;
mod invariants;
mod logs;
mod meter;
mod prometheus;
mod promises;
mod reader;
mod records_model;
mod rulers;
mod running;
mod schedule;
mod senders;
mod shape;
mod sick_network;
mod site;
mod small_tenants;
mod source;
mod store;
mod workload;
mod world;

use std::io::Write as _;
use std::process::Command;
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use chassis::telemetry;
use parking_lot::Mutex;

use crate::planted::{Bug, plant};
use world::{KeySplit, Scenario, SplitCounts};

/// How long faults come and go in a test run, except for seeds that a campaign has kept.
const SHORT_S: u64 = 60;
/// How long one may take on a real clock. It takes seconds, unless simulated time does not go on.
const TIME_MAX: Duration = Duration::from_secs(300);
/// Seeds that once failed.
const SEEDS: &str = include_str!("../../loadtest/reliability/seeds.txt");
/// The test that runs one seed.
const ONE: &str = "simulation::one_seed_in_a_process_of_its_own";

/// What a simulation has printed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct SimulationResult {
    /// Seconds of simulated time, faults, samples acked, writes unanswered, reads, automatic and key splits: with tabs.
    figures: String,
    violations: Vec<String>,
    /// What happened when.
    course: Vec<String>,
}

/// What a campaign wants, from the environment; nothing in a usual test run.
#[expect(clippy::disallowed_methods, reason = "a test program has no flags of its own")]
fn variable(name: &str) -> Option<String> {
    std::env::var(format!("VARVE_SIMULATE_{name}")).ok()
}

fn number(name: &str) -> Option<u64> {
    variable(name).map(|text| text.parse().unwrap())
}

/// Each with the seconds of faults for which it failed.
fn kept_seeds() -> impl Iterator<Item = (u64, u64)> {
    SEEDS.lines().map(|line| {
        let mut numbers = line.split_whitespace().map(|word| word.parse().unwrap());
        (numbers.next().unwrap(), numbers.next().unwrap())
    })
}

/// Has the nodes log to standard error if `VARVE_SIMULATE_LOG` is set, which is read as `--log.level` is.
fn start_logging() {
    static STARTED: Once = Once::new();
    if let Some(log_level) = variable("LOG") {
        let config = telemetry::Config { log_level, log_format: telemetry::Format::Json };
        STARTED.call_once(|| drop(telemetry::init(&config, &[]).unwrap()));
    }
}

fn say(line: &str) {
    // On a line of its own, wherever the test program has stopped.
    writeln!(std::io::stdout(), "\n{line}").unwrap();
}

fn bug_named(name: &str) -> Option<Bug> {
    Bug::ALL.into_iter().chain(Bug::OF_GOING_BACK).find(|bug| format!("{bug:?}") == name)
}

/// Runs what follows from `seed`, with faults for so long, in a process of its own.
fn simulate(seed: u64, length_s: u64, bug: Option<Bug>) -> SimulationResult {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([ONE, "--exact", "--include-ignored", "--nocapture"]);
    command.env("VARVE_SIMULATE_SEED", seed.to_string());
    command.env("VARVE_SIMULATE_LENGTH", length_s.to_string());
    command.env("VARVE_SIMULATE_BUG", bug.map(|bug| format!("{bug:?}")).unwrap_or_default());
    let output = command.output().unwrap();
    let mut outcome = SimulationResult::default();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        match line.split_once('\t') {
            Some(("figures", figures)) => figures.clone_into(&mut outcome.figures),
            Some(("violation", what)) => outcome.violations.push(what.to_owned()),
            Some(("course", what)) => outcome.course.push(what.to_owned()),
            _ => {}
        }
    }
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        let said = said.lines().find(|line| line.contains("panicked")).unwrap_or_default();
        outcome.violations.push(format!("it broke off: {said}"));
    } else if !String::from_utf8_lossy(&output.stdout).contains("1 passed") {
        outcome.violations.push(format!("{ONE} did not run"));
    }
    outcome
}

/// Does `work` for each of `items`, as many at once as there are cores.
fn on_all_cores<T: Sync>(items: &[T], work: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(item);
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(work))));
}

/// What [`simulate`] starts. Started by the test runner instead, it has no seed, and checks the way through that function.
#[test]
fn one_seed_in_a_process_of_its_own() {
    let Some(seed) = variable("SEED") else {
        let SimulationResult { violations, course, .. } = simulate(7, 15, None);
        return assert_eq!((violations, course.is_empty()), (Vec::new(), false));
    };
    std::thread::spawn(|| {
        std::thread::park_timeout(TIME_MAX);
        writeln!(std::io::stderr(), "panicked: time stands still, whatever the nodes do").unwrap();
        std::process::abort();
    });
    let length = Duration::from_secs(number("LENGTH").unwrap());
    plant(bug_named(&variable("BUG").unwrap_or_default()));
    let report = world::run(seed.parse().unwrap(), length);
    let world::Report { seconds, faults, acked, unanswered, reads, .. } = report;
    let SplitCounts { automatic, by_key } = report.splits;
    say(&format!(
        "figures\t{seconds}\t{faults}\t{acked}\t{unanswered}\t{reads}\t{automatic}\t{by_key}"
    ));
    report.violations.iter().for_each(|violation| say(&format!("violation\t{violation}")));
    report.course.lines().for_each(|line| say(&format!("course\t{line}")));
}

#[test]
#[ignore = "slow"]
fn a_seed_goes_the_same_way_twice() {
    // With an archive; the other one has none.
    let first = simulate(8, 15, None);
    assert_eq!(first.violations, [""; 0]);
    assert!(first.course.len() > 200, "{first:?}");
    let second = simulate(8, 15, None);
    let difference = first.course.iter().zip(&second.course).find(|(one, two)| one != two);
    assert_eq!(difference, None, "the courses part");
    assert_eq!(second, first);
    assert_ne!(simulate(7, 15, None).course, first.course);
}

#[test]
#[ignore = "slow"]
fn clusters_that_suffer_lose_nothing() {
    let seeds: Vec<(u64, u64)> = match ["FIRST", "SEEDS", "STEP", "LENGTH"].map(number) {
        [Some(first), Some(seeds), Some(step), Some(length_s)] => {
            (0..seeds).map(|nth| (first + nth * step, length_s)).collect()
        }
        _ => kept_seeds().chain([1, 2, 3, 4, 25, 26].map(|seed| (seed, SHORT_S))).collect(),
    };
    let failed = AtomicUsize::new(0);
    on_all_cores(&seeds, |(seed, length_s)| {
        let SimulationResult { figures, violations, course } = simulate(*seed, *length_s, None);
        let verdict = violations.first().map_or("ok", String::as_str);
        say(&format!("simulated\t{seed}\t{figures}\t{verdict}"));
        if !violations.is_empty() {
            failed.fetch_add(1, Ordering::Relaxed);
            let end = &course[course.len().saturating_sub(40)..];
            end.iter().for_each(|line| say(line));
        }
    });
    assert_eq!(failed.into_inner(), 0, "clusters have lost something, or did not recover");
}

#[test]
#[ignore = "slow"]
fn a_leader_that_hears_nobody_is_replaced() {
    // This holds whichever way a seed goes, so no process of its own is needed.
    for seed in 1..=4 {
        let replaced_after = world::deafen_a_leader(seed).unwrap();
        assert!(replaced_after < Duration::from_secs(3), "seed {seed}: {replaced_after:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_gateway_without_a_replica_finds_the_leader_that_follows_a_silent_one() {
    for seed in 1..=4 {
        let found_after = world::silence_a_leader(seed).unwrap();
        assert!(found_after < Duration::from_secs(1), "seed {seed}: {found_after:?}");
    }
}

#[test]
#[ignore = "slow"]
fn rulers_lose_no_write_and_no_unit_while_leaders_fail() {
    for seed in 1..=4 {
        let longest_pause = world::rule_while_leaders_fail(seed).unwrap();
        say(&format!("ruled\t{seed}\t{longest_pause:?}"));
        assert!(longest_pause < Duration::from_secs(8), "seed {seed}: {longest_pause:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_cluster_on_slow_disks_takes_writes_and_replaces_its_leader() {
    for slow in [2, 3] {
        for seed in 1..=3 {
            let served = world::serve_on_slow_disks(seed, slow).unwrap();
            say(&format!("served\t{seed}\t{slow} slow\t{served:?}"));
            let is_well = served.longest_pause < Duration::from_secs(3)
                && served.replaced_after < Duration::from_secs(20);
            assert!(is_well, "seed {seed}, {slow} of 3 disks are slow: {served:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn entries_and_health_calls_are_bounded_in_a_large_cluster() {
    let nodes = number("NODES").map(|nodes| usize::try_from(nodes).unwrap());
    let counts = world::count(nodes.unwrap_or(12), say).unwrap();
    say(&counts.to_string());
    if nodes == Some(102) {
        for (name, count, target) in counts.rows() {
            assert!(count <= target, "{name}: {count}");
        }
    }
    // The bounds are for twelve nodes. Without pacing, each request can become an entry in six partitions; and if all nodes
    // ask each other for their health, each makes more than four calls a second.
    if nodes.is_none() {
        assert!(counts.unanswered == 0 && counts.request_rate > 40.0, "{counts}");
        assert!((1.0..=45.0).contains(&counts.entry_rate), "{counts}");
        assert!(counts.call_rate <= 2.5, "{counts}");
        assert!(counts.is_isolated && counts.partitions >= 18, "{counts}");
        assert!(counts.frames_per_request <= 6.0 && counts.affected_percent < 60.0, "{counts}");
    }
}

#[test]
#[ignore = "slow"]
fn clusters_split_at_keys_on_command_and_by_themselves() {
    for split in KeySplit::ALL {
        for seed in 1..=number("SEEDS").unwrap_or(1) {
            let outcome = split.run(seed);
            say(&format!("split\t{split:?}\t{seed}\t{outcome:?}"));
            let SplitCounts { automatic, by_key } = outcome.unwrap();
            assert!(by_key > 0, "{split:?}");
            assert_eq!(automatic > 0, split == KeySplit::Automatic, "{split:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn key_splits_find_the_planted_bugs_of_regions() {
    for (bug, split, symptom) in [
        (Bug::PrunesByWriteOwnership, KeySplit::AroundHistogram, "a read: "),
        // The partition that gets such a series refuses it.
        (Bug::KeyFromName, KeySplit::AroundHistogram, "did not take writes"),
        (Bug::CoverageBySlots, KeySplit::BeforeShipments, "was acked and is lost"),
    ] {
        plant(Some(bug));
        let mut failures = (1..=5).filter_map(|seed| Some((seed, split.run(seed).err()?)));
        let found = failures.find(|(_, failure)| failure.contains(symptom));
        let (seed, failure) = found.unwrap_or_else(|| panic!("{split:?} misses {bug:?}"));
        say(&format!("found\t{bug:?}\t{seed}\t{failure}"));
    }
}

#[test]
#[ignore = "slow"]
fn an_idle_cluster_recovers_from_each_fault_in_time() {
    let mut failures = Vec::new();
    for scenario in Scenario::ALL {
        for seed in 1..=number("SEEDS").unwrap_or(2) {
            let outcome = scenario.run(seed);
            say(&format!("played\t{scenario:?}\t{seed}\t{outcome:?}"));
            failures.extend(outcome.err().map(|failure| format!("seed {seed}: {failure}")));
        }
    }
    assert_eq!(failures, [""; 0]);
}

#[test]
#[ignore = "slow"]
fn scenarios_find_the_planted_bugs_that_need_the_right_moment() {
    for (bug, scenario, symptom) in [
        (Bug::AckBeforeSync, Scenario::KilledAfterWrite, "its disk"),
        (Bug::AckWithFirstGroup, Scenario::KilledAfterWrite, "its disk ends"),
        (Bug::LostWakeUp, Scenario::GroupStops, "did not acknowledge a write"),
        (Bug::VotesNotCompared, Scenario::LeaderDeposed, "a read lacks"),
    ] {
        plant(Some(bug));
        let mut failures = (1..=10).filter_map(|seed| Some((seed, scenario.run(seed).err()?)));
        let found = failures.find(|(_, failure)| failure.contains(symptom));
        let (seed, failure) = found.unwrap_or_else(|| panic!("{scenario:?} misses {bug:?}"));
        say(&format!("found\t{bug:?}\t{seed}\t{failure}"));
    }
}

#[test]
#[ignore = "slow"]
fn planted_bugs_are_found() {
    let bugs = match variable("BUG").as_deref() {
        None => vec![Bug::AckBeforeCommit, Bug::PurgeBeforeFlush],
        Some("all") => Bug::ALL.to_vec(),
        Some(name) => vec![bug_named(name).unwrap_or_else(|| panic!("there are {:?}", Bug::ALL))],
    };
    let seeds = number("SEEDS").unwrap_or(20);
    // The bugs of a test run need no archive, and odd seeds have none.
    let (step, length_s) = (number("STEP").unwrap_or(2), number("LENGTH").unwrap_or(SHORT_S));
    let missed = Mutex::new(Vec::new());
    on_all_cores(&bugs, |bug| {
        let tried = (0..seeds).map(|nth| 1 + nth * step);
        let mut tried = tried.map(|seed| (seed, simulate(seed, length_s, Some(*bug))));
        match tried.find(|(_, outcome)| !outcome.violations.is_empty()) {
            Some((seed, found)) => say(&format!("found\t{bug:?}\t{seed}\t{}", found.violations[0])),
            None => missed.lock().push(*bug),
        }
    });
    let missed = missed.into_inner();
    assert!(missed.is_empty(), "not found by {seeds} seeds: {missed:?}");
}

#[test]
#[ignore = "slow"]
fn going_back_finds_the_planted_bugs_of_merges() {
    let missed = Mutex::new(Vec::new());
    on_all_cores(&Bug::OF_GOING_BACK, |bug| {
        let seeds = (0..20).map(|nth| 2 + nth * 10);
        let mut tried = seeds.map(|seed| (seed, simulate(seed, 90, Some(*bug))));
        match tried.find(|(_, outcome)| !outcome.violations.is_empty()) {
            Some((seed, found)) => say(&format!("found\t{bug:?}\t{seed}\t{}", found.violations[0])),
            None => missed.lock().push(*bug),
        }
    });
    assert_eq!(missed.into_inner(), []);
}
