//! `kill -9` under full load, at random moments: every acked sample is there once, bit for bit.
//!
//! By hand, with other moments: `varve-loadtest kill --varve … --folder … --kills 10 --seed …`.

use std::io::stderr;

use loadtest::fleet::Shape;
use loadtest::kill::KillArgs;
use testkit::command::program;

/// How often the node is killed in one run.
const KILLS: u64 = 10;
/// The test verifies more acked samples than this.
const ACKED_MIN: u64 = 500_000;
/// Ends the test if the node accepts almost nothing.
const RUNS_MAX: u32 = 10;

#[test]
fn every_acked_sample_survives_being_killed() {
    // The kills are timed, so a slow machine needs several runs for the same number of samples.
    let mut acked = 0;
    for _ in 0..RUNS_MAX {
        acked += kill_and_verify();
        if acked > ACKED_MIN {
            break;
        }
    }
    assert!(acked > ACKED_MIN, "too little load to prove anything: {acked} acked samples");
}

/// Kills a new node repeatedly under load, and checks its samples. Returns the number of acked samples.
fn kill_and_verify() -> u64 {
    let folder = tempfile::tempdir().expect("there is room");
    let args = KillArgs {
        varve: program(),
        folder: folder.path().to_owned(),
        kills: KILLS,
        hosts: 5,
        shape: Shape::Node,
        seed: None,
    };
    let (report, verdict) = args.run(&mut stderr()).expect("the node comes back every time");
    assert!(verdict.is_clean(), "{report:#?}\n{verdict:#?}");
    verdict.acked
}
