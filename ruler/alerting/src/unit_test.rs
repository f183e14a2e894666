//! Unit tests for rules, in the format of `promtool test rules`.
//!
//! ```text
//!  test file ─reader─► series, and what has to come of them ─┐
//!  rule files ─► groups ─────────────────────────────────────┴─► run: evaluation after evaluation ─► failures
//!                                                                 │ ▲                 comparison: as texts
//!                                                                 ▼ │
//!                                                               series in memory, with the product's query engine
//! ```
//!
//! Times are simulated, and all else is what rulers run. What is not as expected becomes a text of promtool's form.

mod comparison;
mod evaluated_rule;
mod input_series;
mod reader;
mod run;
mod test_storage;

use std::collections::BTreeMap;

use model::{Labels, TimestampMs};
use promql::parse::ParseOptions;

use crate::group::RuleGroup;
use crate::rule_file::{RuleFileError, RuleFileOptions, read_document};
use crate::zone::TimeZone;
use run::TestRun;
use test_storage::TestStorage;

pub use reader::parse_time;

/// A file with tests for rules.
#[derive(Debug, Clone)]
pub struct UnitTestFile {
    /// Where the rules are, relative to this file. The last part of such a path may be a pattern.
    pub rule_files: Vec<String>,
    /// In their order.
    pub tests: Vec<UnitTest>,
    settings: TestSettings,
}

/// Series, and what rules and queries make of them.
#[derive(Debug, Clone)]
pub struct UnitTest {
    /// Empty if it has none.
    pub name: String,
    /// The distance between the samples of the series.
    interval_ms: i64,
    /// When the series begin, and the first evaluation is.
    start_ms: TimestampMs,
    input_series: Vec<InputSeries>,
    alerts: Vec<AlertTest>,
    expressions: Vec<ExpressionTest>,
    external_labels: Labels,
    external_url: String,
    local_zone: TimeZone,
}

/// What all tests of a file have in common.
#[derive(Debug, Clone)]
struct TestSettings {
    evaluation_interval_ms: i64,
    /// Names of groups. They are evaluated in this order.
    group_order: Vec<String>,
    /// Whether numbers may differ in their last bit.
    ignores_last_bit: bool,
    promql: ParseOptions,
}

/// A series as it is written: `up{job="a"}` and `1 0x5`.
#[derive(Debug, Clone)]
struct InputSeries {
    metric: String,
    values: String,
}

/// All alerts of a name that have to fire at some time.
#[derive(Debug, Clone)]
struct AlertTest {
    /// Since the start.
    after_ms: i64,
    name: String,
    expected: Vec<ShownAlert>,
}

/// What a query has to answer at some time.
#[derive(Debug, Clone)]
struct ExpressionTest {
    /// Since the start.
    after_ms: i64,
    expression: String,
    expected: Vec<ExpectedSample>,
}

/// What people see of an alert.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ShownAlert {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

/// A sample as it is written.
#[derive(Debug, Clone)]
struct ExpectedSample {
    metric: String,
    number: f64,
    /// The literal of a histogram; empty if a number is expected.
    histogram: String,
}

/// What came of a test.
#[derive(Debug)]
pub struct UnitTestOutcome {
    /// What is not as expected, each with its lines. The test has passed if there is nothing.
    pub failures: Vec<String>,
    storage: TestStorage,
}

impl UnitTestFile {
    /// Reads the text of the file `name`.
    ///
    /// # Errors
    /// Lists all mistakes in their order.
    pub fn read(
        name: &str,
        text: &str,
        options: &RuleFileOptions,
    ) -> Result<Self, Vec<RuleFileError>> {
        reader::read(name, &read_document(name, text)?, options)
    }

    /// Sets the zone of `.Local` in templates, which is UTC otherwise.
    #[must_use]
    pub fn with_local_zone(mut self, zone: &TimeZone) -> Self {
        self.tests.iter_mut().for_each(|test| test.local_zone = zone.clone());
        self
    }

    /// Runs one of its tests with the rules of `groups`. Differences can be shown instead of what was expected and what
    /// there is.
    #[must_use]
    pub fn run(
        &self,
        test: &UnitTest,
        groups: &[RuleGroup],
        shows_differences: bool,
    ) -> UnitTestOutcome {
        TestRun::new(&self.settings, test, groups, shows_differences).finish()
    }
}

impl UnitTestOutcome {
    /// All series that there were at the end, those of the test and those of the rules, with their samples.
    #[must_use]
    pub fn series(&self) -> String {
        self.storage.to_string()
    }
}

#[cfg(test)]
mod tests;
