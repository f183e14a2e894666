//! Results of tests in JUnit's format, which continuous integration shows.

use anyhow::Context;
use model::TimestampMs;
use model::calendar::rfc3339;
use serde::Serialize;

/// The results of all files.
#[derive(Debug, Serialize)]
#[serde(rename = "testsuites")]
pub(super) struct Report {
    #[serde(rename = "testsuite")]
    pub(super) suites: Vec<Suite>,
}

/// Those of one file.
#[derive(Debug, Serialize)]
pub(super) struct Suite {
    #[serde(rename = "@name")]
    name: String,
    #[serde(rename = "@tests")]
    tests: usize,
    #[serde(rename = "@failures")]
    failures: usize,
    #[serde(rename = "@errors")]
    errors: usize,
    #[serde(rename = "@skipped")]
    skipped: usize,
    #[serde(rename = "@timestamp")]
    timestamp: String,
    #[serde(rename = "testcase")]
    cases: Vec<Case>,
}

/// Those of one test.
#[derive(Debug, Serialize)]
pub(super) struct Case {
    #[serde(rename = "@name")]
    name: String,
    #[serde(rename = "failure")]
    failures: Vec<String>,
    /// Why it could not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl Report {
    pub(super) fn to_xml(&self) -> anyhow::Result<String> {
        quick_xml::se::to_string(self).context("the results cannot be written as XML")
    }
}

impl Suite {
    /// A file whose tests begin now.
    pub(super) fn new(name: &str, now_ms: TimestampMs) -> Self {
        let timestamp = rfc3339(now_ms).split('.').next().unwrap_or_default().to_owned();
        let (name, cases) = (name.to_owned(), vec![]);
        Self { name, tests: 0, failures: 0, errors: 0, skipped: 0, timestamp, cases }
    }

    /// Adds the results of a test.
    pub(super) fn push(&mut self, case: Case) {
        self.tests += 1;
        self.failures += case.failures.len();
        self.errors += usize::from(case.error.is_some());
        self.cases.push(case);
    }

    /// The same for a file that cannot be used.
    pub(super) fn aborted(mut self, reason: String) -> Self {
        self.push(Case { name: "unknown".to_owned(), failures: vec![], error: Some(reason) });
        self
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.tests == 0
    }

    pub(super) const fn has_passed(&self) -> bool {
        self.failures + self.errors == 0
    }

    /// All that is wrong, in its order.
    pub(super) fn failures(&self) -> impl Iterator<Item = &String> {
        self.cases.iter().flat_map(|case| case.failures.iter().chain(&case.error))
    }
}

impl Case {
    /// A test that ran.
    pub(super) const fn new(name: String, failures: Vec<String>) -> Self {
        Self { name, failures, error: None }
    }
}
