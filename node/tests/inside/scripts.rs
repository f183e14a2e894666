//! PromQL through whole partitions and the querier over them: samples are written to the log and applied to heads, and
//! queried through HTTP. [`conformance`] runs Prometheus' test scripts; the test here runs some of the fuzzer's queries.

#[path = "scripts/archiving.rs"]
mod archiving;
#[path = "scripts/churn.rs"]
mod churn;
#[path = "scripts/conformance.rs"]
mod conformance;
#[path = "../../examples/promqltest/whole.rs"]
mod whole;

use std::ops::Range;

use promql::plan::Pushdown;
use promql_oracle::fuzz::{CaseGenerator, Fuzzer, Language, comparison};
use promql_oracle::{Engine, MetricNameRemoval, ReferenceEngine};
use whole::{Setup, Whole};

const ONE: Setup =
    Setup { partitions: 1, pushdown: Pushdown::All, is_cached: false, has_archive: false };
const FOUR: Setup = Setup { partitions: 4, ..ONE };

fn start(setup: Setup) -> Whole {
    Whole::start(setup, MetricNameRemoval::Delayed).expect("the folder is empty")
}

/// Those of `core/promql/oracle/tests/fuzz.rs` begin here, too.
const SEEDS: Range<u64> = 1 << 32..(1 << 32) + 15;

/// More of them: the example `promqltest` with `fuzz --engine varve:4`.
#[test]
#[ignore = "slow"]
fn random_queries_are_answered_as_the_naive_evaluator_answers_them() {
    let engine = |name: &str, setup| -> (String, Box<dyn Engine>) {
        (name.to_owned(), Box::new(start(setup)))
    };
    let name_removal = MetricNameRemoval::Delayed;
    let mut fuzzer = Fuzzer {
        oracle: Box::new(ReferenceEngine::new(name_removal)),
        engines: vec![
            engine("four partitions", FOUR),
            engine("with a cache", Setup { is_cached: true, ..FOUR }),
        ],
        name_removal,
        compare: comparison::same,
        shrinks_max: 200,
    };
    let generator = CaseGenerator::new(Language::Whole);
    for seed in SEEDS {
        let report = fuzzer.run(&generator, seed).expect("partitions take any data");
        assert!(report.mismatch.is_none(), "{}", report.mismatch.expect("there is one").script());
    }
    for (name, engine) in &fuzzer.engines {
        assert_eq!(engine.proves_something(), Ok(()), "{name}");
    }
}
