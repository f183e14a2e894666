//! Finds tests in a tree of YAML, and all that is wrong in them.

use std::collections::{BTreeMap, HashSet};

use chrono::DateTime;
use config::yaml::{YamlNode as Node, literal};
use model::time::{format_duration, millis};
use model::{Labels, TimestampMs};

use super::{
    AlertTest, ExpectedSample, ExpressionTest, InputSeries, ShownAlert, TestSettings, UnitTest,
    UnitTestFile,
};
use crate::alert::ALERT_NAME;
use crate::rule_file::reader::{Fields, Keys, Reader};
use crate::rule_file::{Document, RuleFileError, RuleFileOptions};
use crate::zone::TimeZone;

/// How often rules are evaluated unless the file says it.
const EVALUATION_INTERVAL_MS: i64 = 60_000;

/// The farthest time that is read, in seconds from 1970: some 3,000 years.
const SECONDS_MAX: f64 = 1e11;

const FILE: Keys = Keys {
    what: "a test file",
    of: "main.unitTestFile",
    known: &["rule_files", "evaluation_interval", "group_eval_order", "tests", "fuzzy_compare"],
};

const TEST: Keys = Keys {
    what: "a test",
    of: "main.testGroup",
    known: &[
        "interval",
        "input_series",
        "alert_rule_test",
        "promql_expr_test",
        "external_labels",
        "external_url",
        "name",
        "start_timestamp",
    ],
};

const SERIES: Keys = Keys { what: "a series", of: "main.series", known: &["series", "values"] };

const ALERT_TEST: Keys = Keys {
    what: "a test of alerts",
    of: "main.alertTestCase",
    known: &["eval_time", "alertname", "exp_alerts"],
};

const ALERT: Keys =
    Keys { what: "an alert", of: "main.alert", known: &["exp_labels", "exp_annotations"] };

const EXPRESSION_TEST: Keys = Keys {
    what: "a test of an expression",
    of: "main.promqlTestCase",
    known: &["expr", "eval_time", "exp_samples"],
};

const SAMPLE: Keys =
    Keys { what: "a sample", of: "main.sample", known: &["labels", "value", "histogram"] };

/// Reads a file, and lists all of its mistakes.
pub(super) fn read(
    name: &str,
    document: &Document,
    options: &RuleFileOptions,
) -> Result<UnitTestFile, Vec<RuleFileError>> {
    let mut reader = Reader::new(name, options);
    let root = document.root.as_ref();
    let fields = root.and_then(|root| reader.fields(root, &FILE)).unwrap_or_default();
    let settings = TestSettings {
        evaluation_interval_ms: reader
            .milliseconds(&fields, "evaluation_interval")
            .unwrap_or(EVALUATION_INTERVAL_MS),
        group_order: reader.group_order(&fields),
        ignores_last_bit: reader.is_true(&fields, "fuzzy_compare"),
        promql: options.promql,
    };
    let rule_files = reader.list(&fields, "rule_files").iter();
    let rule_files = rule_files.filter_map(|file| reader.text_in(file, "rule_files"));
    let rule_files = rule_files.map(str::to_owned).collect();
    let tests = reader.list(&fields, "tests").iter();
    let tests = tests.filter_map(|test| reader.test(test, settings.evaluation_interval_ms));
    let tests = tests.collect();
    reader.finish(UnitTestFile { rule_files, tests, settings })
}

impl Reader<'_> {
    fn group_order(&mut self, fields: &Fields<'_>) -> Vec<String> {
        let (mut names, mut seen) = (vec![], HashSet::new());
        for group in self.list(fields, "group_eval_order") {
            let Some(name) = self.text_in(group, "group_eval_order") else { continue };
            if !seen.insert(name) {
                let why = format!("group name repeated in evaluation order: {name}");
                self.note(&[group.place], &why);
            }
            names.push(name.to_owned());
        }
        names
    }

    fn test(&mut self, node: &Node, evaluation_interval_ms: i64) -> Option<UnitTest> {
        let fields = self.fields(node, &TEST)?;
        let name = self.owned(&fields, "name");
        let series = self.list(&fields, "input_series").iter();
        let input_series = series.filter_map(|series| self.input_series(series)).collect();
        let alerts = self.list(&fields, "alert_rule_test").iter();
        let alerts = alerts.filter_map(|test| self.alert_test(test, &name)).collect();
        let expressions = self.list(&fields, "promql_expr_test").iter();
        let expressions = expressions.filter_map(|test| self.expression_test(test)).collect();
        Some(UnitTest {
            interval_ms: self.milliseconds(&fields, "interval").unwrap_or(evaluation_interval_ms),
            start_ms: self.start_ms(&fields),
            input_series,
            alerts,
            expressions,
            external_labels: Labels::from_pairs(self.owned_texts(&fields, "external_labels")),
            external_url: self.owned(&fields, "external_url"),
            local_zone: TimeZone::UTC,
            name,
        })
    }

    fn input_series(&mut self, node: &Node) -> Option<InputSeries> {
        let fields = self.fields(node, &SERIES)?;
        let metric = self.owned(&fields, "series");
        Some(InputSeries { metric, values: self.owned(&fields, "values") })
    }

    fn alert_test(&mut self, node: &Node, test: &str) -> Option<AlertTest> {
        let fields = self.fields(node, &ALERT_TEST)?;
        let after_ms = self.milliseconds(&fields, "eval_time").unwrap_or(0);
        let name = self.owned(&fields, "alertname");
        if name.is_empty() {
            let test =
                if test.is_empty() { String::new() } else { format!(" (in TestGroup {test})") };
            let why = format!(
                "an item under alert_rule_test misses required attribute alertname at eval_time {}{test}",
                format_duration(after_ms)
            );
            self.note(&[node.place], &why);
        }
        let alerts = self.list(&fields, "exp_alerts").iter();
        let alerts = alerts.filter_map(|alert| {
            let fields = self.fields(alert, &ALERT)?;
            let mut labels = self.owned_texts(&fields, "exp_labels");
            labels.insert(ALERT_NAME.to_owned(), name.clone());
            Some(ShownAlert { labels, annotations: self.owned_texts(&fields, "exp_annotations") })
        });
        let mut expected: Vec<_> = alerts.collect();
        expected.sort_unstable();
        Some(AlertTest { after_ms, name, expected })
    }

    fn expression_test(&mut self, node: &Node) -> Option<ExpressionTest> {
        let fields = self.fields(node, &EXPRESSION_TEST)?;
        let after_ms = self.milliseconds(&fields, "eval_time").unwrap_or(0);
        let expression = self.owned(&fields, "expr");
        let samples = self.list(&fields, "exp_samples").iter();
        let samples = samples.filter_map(|sample| {
            let fields = self.fields(sample, &SAMPLE)?;
            Some(ExpectedSample {
                metric: self.owned(&fields, "labels"),
                number: self.number(&fields, "value"),
                histogram: self.owned(&fields, "histogram"),
            })
        });
        Some(ExpressionTest { after_ms, expression, expected: samples.collect() })
    }
}

impl Reader<'_> {
    /// Empty if there is none.
    fn owned(&mut self, fields: &Fields<'_>, key: &str) -> String {
        self.text(fields, key).map(|(_, text)| text.to_owned()).unwrap_or_default()
    }

    fn owned_texts(&mut self, fields: &Fields<'_>, key: &str) -> BTreeMap<String, String> {
        let texts = self.texts(fields, key).into_iter();
        texts.map(|(name, (_, text))| (name.to_owned(), text.to_owned())).collect()
    }

    /// `None` also for zero, which stands for what is usual.
    fn milliseconds(&mut self, fields: &Fields<'_>, key: &str) -> Option<i64> {
        let duration = self.duration(fields, key).filter(|duration| !duration.is_zero())?;
        Some(millis(duration))
    }

    fn is_true(&mut self, fields: &Fields<'_>, key: &str) -> bool {
        let Some((place, text)) = self.text(fields, key) else { return false };
        literal::boolean(text).unwrap_or_else(|| {
            self.note(&[place], &format!("'{key}' must be true or false, not {text}"));
            false
        })
    }

    /// Zero if there is none.
    fn number(&mut self, fields: &Fields<'_>, key: &str) -> f64 {
        let Some((place, text)) = self.text(fields, key) else { return 0.0 };
        literal::float(text).or_else(|| text.parse().ok()).unwrap_or_else(|| {
            self.note(&[place], &format!("'{key}' must be a number, not {text}"));
            0.0
        })
    }

    /// 1970 if there is none.
    fn start_ms(&mut self, fields: &Fields<'_>) -> i64 {
        let Some((place, text)) = self.text(fields, "start_timestamp") else { return 0 };
        parse_time(text).unwrap_or_else(|| {
            self.note(&[place], &format!("cannot parse {text:?} to a valid timestamp"));
            0
        })
    }
}

/// Reads a time as promtool does: seconds since 1970, or `2024-01-01T00:00:00Z`.
#[must_use]
pub fn parse_time(text: &str) -> Option<TimestampMs> {
    let seconds = text.parse::<f64>().ok().filter(|it| it.abs() <= SECONDS_MAX);
    #[expect(clippy::cast_possible_truncation, reason = "the number is not too large")]
    let unix_ms = seconds.map(|seconds| (seconds * 1e3).round() as i64);
    unix_ms.or_else(|| Some(DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis()))
}
