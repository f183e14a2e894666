//! Test scripts through the reference evaluator, and through the product's planner and kernels.

#[path = "promqltest/conformance.rs"]
mod conformance;

use std::path::Path;

use promql::plan::Pushdown;
use promql_oracle::product::LocalEngine;
use promql_oracle::promqltest::suite::{complaints, run_file};
use promql_oracle::{Engine, MetricNameRemoval, ReferenceEngine};

fn engine() -> Box<dyn Engine> {
    Box::new(ReferenceEngine::new(MetricNameRemoval::Delayed))
}

#[test]
fn functions_around_a_function_leave_its_warnings() {
    let engines: [Box<dyn Engine>; 3] = [
        engine(),
        Box::new(LocalEngine::new(2, Pushdown::All, MetricNameRemoval::Delayed)),
        Box::new(LocalEngine::new(2, Pushdown::Nothing, MetricNameRemoval::Delayed)),
    ];
    for mut engine in engines {
        let report = run_file(Path::new("tests/warnings.test"), engine.as_mut()).expect("it runs");
        assert_eq!((report.evals, complaints("warnings", &report)), (4, String::new()));
    }
}
