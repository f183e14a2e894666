//! A run of one test: evaluation after evaluation, with a look at the alerts in between, and at the series in the end.

use model::TimestampMs;
use model::time::format_duration;
use promql::expression::Expression;
use promql::quote;

use super::comparison::{Comparison, ShownSample};
use super::evaluated_rule::EvaluatedRule;
use super::input_series::PendingSamples;
use super::test_storage::TestStorage;
use super::{AlertTest, ExpressionTest, TestSettings, UnitTest, UnitTestOutcome};
use crate::group::RuleGroup;
use crate::template::duration_text;

/// The most evaluations of a test: each minute for 19 years.
const EVALUATIONS_MAX: i64 = 10_000_000;

/// A test that runs.
#[derive(Debug)]
pub(super) struct TestRun<'a> {
    settings: &'a TestSettings,
    test: &'a UnitTest,
    rules: Vec<EvaluatedRule<'a>>,
    comparison: Comparison,
    storage: TestStorage,
    failures: Vec<String>,
}

impl<'a> TestRun<'a> {
    pub(super) fn new(
        settings: &'a TestSettings,
        test: &'a UnitTest,
        groups: &'a [RuleGroup],
        shows_differences: bool,
    ) -> Self {
        let mut groups: Vec<&RuleGroup> = groups.iter().collect();
        // Where the others come is not said. In Prometheus they are as early as the first one.
        let place = |name: &String| settings.group_order.iter().position(|other| other == name);
        groups.sort_by_key(|group| place(&group.name).unwrap_or(0));
        let rules = groups.into_iter();
        let rules = rules
            .flat_map(|group| group.rules.iter().map(move |rule| EvaluatedRule::new(group, rule)));
        Self {
            settings,
            test,
            rules: rules.collect(),
            comparison: Comparison {
                ignores_last_bit: settings.ignores_last_bit,
                shows_differences,
            },
            storage: TestStorage::new(settings.evaluation_interval_ms),
            failures: vec![],
        }
    }

    /// Runs the test to its end.
    pub(super) fn finish(mut self) -> UnitTestOutcome {
        match self.evaluate_all() {
            Ok(()) => {
                for test in &self.test.expressions {
                    let failure = self.check_expression(test).err();
                    self.failures.extend(failure);
                }
            }
            Err(errors) => self.failures.extend(errors),
        }
        UnitTestOutcome { failures: self.failures, storage: self.storage }
    }

    /// Evaluates all rules up to the last time that is asked for. Ends with the first evaluation that fails, since all
    /// later ones lack its results.
    fn evaluate_all(&mut self) -> Result<(), Vec<String>> {
        let test = self.test;
        let interval_ms = self.settings.evaluation_interval_ms;
        let alerts = test.alerts.iter().map(|test| test.after_ms);
        let last_ms = alerts.chain(test.expressions.iter().map(|test| test.after_ms)).max();
        let last_ms = last_ms.unwrap_or(0);
        if last_ms / interval_ms >= EVALUATIONS_MAX {
            let why = format!(
                "the last eval_time is more than {EVALUATIONS_MAX} times the evaluation_interval of {}",
                format_duration(interval_ms)
            );
            return Err(vec![why]);
        }
        let mut samples = PendingSamples::read(test, last_ms).map_err(|error| vec![error])?;
        let mut alerts: Vec<&AlertTest> = test.alerts.iter().collect();
        alerts.sort_by_key(|test| test.after_ms);
        let mut alerts = alerts.into_iter().peekable();
        for evaluation in 0..=last_ms / interval_ms {
            let after_ms = evaluation * interval_ms;
            let at_ms = test.start_ms + after_ms;
            samples.store(at_ms, &mut self.storage);
            self.evaluate(at_ms)?;
            while let Some(test) = alerts.next_if(|test| test.after_ms < after_ms + interval_ms) {
                self.check_alerts(test);
            }
        }
        Ok(())
    }

    /// Evaluates each rule once.
    fn evaluate(&mut self, at_ms: TimestampMs) -> Result<(), Vec<String>> {
        let mut errors = vec![];
        for rule in &mut self.rules {
            let evaluated =
                rule.evaluate(self.test, self.settings.promql, at_ms, &mut self.storage);
            if let Err(error) = evaluated {
                let (name, at) = (rule.rule.name(), duration_text(at_ms.saturating_mul(1_000_000)));
                errors.push(format!("    rule: {name}, time: {at}, err: {error}"));
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn check_alerts(&mut self, test: &AlertTest) {
        let mut alerts: Vec<_> =
            self.rules.iter().flat_map(|rule| rule.firing(&test.name)).collect();
        alerts.sort_unstable();
        if let Some(difference) = self.comparison.of_alerts(&test.expected, &alerts) {
            let name = &self.test.name;
            let name = if name.is_empty() { String::new() } else { format!("    name: {name},\n") };
            let (alert, at) = (&test.name, format_duration(test.after_ms));
            let failure = format!("{name}    alertname: {alert}, time: {at}, \n{difference}");
            self.failures.push(failure);
        }
    }

    fn check_expression(&self, test: &ExpressionTest) -> Result<(), String> {
        let at = format_duration(test.after_ms);
        let head = format!("    expr: {}, time: {at},", quote(&test.expression));
        let in_error = |error: String| format!("{head} err: {error}");
        let expression = Expression::parse(test.expression.as_str(), self.settings.promql);
        let expression = expression.map_err(|errors| in_error(errors.to_string()))?;
        let at_ms = self.test.start_ms.saturating_add(test.after_ms);
        let result = self.storage.query(&expression, at_ms).map_err(in_error)?;
        let samples: Vec<_> = result.into_iter().map(ShownSample::from).collect();
        let expected = test.expected.iter().map(ShownSample::read);
        let mut expected = expected.collect::<Result<Vec<_>, _>>().map_err(in_error)?;
        expected.sort_by(|one, other| one.labels.cmp(&other.labels));
        match self.comparison.of_samples(&expected, &samples) {
            Some(difference) => Err(format!("{head}\n{difference}")),
            None => Ok(()),
        }
    }
}
