//! Two seeds of `cargo xtask campaign procedures`: the manual's procedures in a random order lose no sample.

use loadtest::procedures::{ProceduresArgs, ProceduresCase};
use testkit::command::program;

fn check(first_seed: u64) {
    let weed = std::env::var_os("VARVE_WEED")
        .expect("`cargo xtask test --full --install` installs SeaweedFS")
        .into();
    let only = Some(ProceduresCase::Sequences);
    let args = ProceduresArgs {
        varve: program(),
        weed: Some(weed),
        seeds: 1,
        first_seed,
        steps: 4,
        jobs: 1,
        only,
    };
    let mut report = Vec::new();
    let has_passed = args.run(&mut report).expect("there is room");
    assert!(has_passed, "{}", String::from_utf8_lossy(&report));
}

#[test]
#[ignore = "needs prometheus"]
fn procedures_that_begin_with_a_single_node_lose_nothing() {
    check(1);
}

#[test]
#[ignore = "needs prometheus"]
fn procedures_that_begin_with_three_nodes_lose_nothing() {
    check(2);
}
