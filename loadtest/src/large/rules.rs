//! The recording rules that Varve evaluates during the timed load, and their CPU time.
//!
//! The group's `query_offset` moves its evaluations and their results to the time of the samples.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::process;
use testkit::query::{NO_CACHE, QueryClient};

use super::workload::Workload;
use crate::report::median;

/// The first rule reads a tenth of all series, and the second a fifth.
const RULES: [Rule; 2] = [
    Rule {
        record: "instance:cpu:rate5m",
        expression: "sum by (instance) (rate(node_cpu_seconds_total[5m]))",
    },
    Rule {
        record: "handler:latency:p99",
        expression: "histogram_quantile(0.99, sum by (handler, le) (rate(http_request_duration_seconds_bucket[5m])))",
    },
];
/// A suspended group has this interval.
const NEVER: Duration = Duration::from_hours(24 * 365);
const REPETITIONS: usize = 3;

#[derive(Debug)]
struct Rule {
    record: &'static str,
    expression: &'static str,
}

/// A running group.
#[derive(Debug)]
pub(super) struct RuleGroup<'a> {
    client: &'a QueryClient,
    /// The time by which samples lag the clock.
    offset_ms: i64,
}

/// The evaluations that have stored a result.
#[derive(Debug, Default)]
pub(super) struct RuleCost {
    pub(super) evaluations: f64,
    pub(super) cpu_s: f64,
}

impl<'a> RuleGroup<'a> {
    pub(super) fn start(
        client: &'a QueryClient,
        interval: Duration,
        offset_ms: i64,
    ) -> anyhow::Result<Self> {
        let group = Self { client, offset_ms };
        group.store(interval)?;
        Ok(group)
    }

    /// Ends the evaluations. Deleting the group would write staleness markers at the time of the clock, after which all
    /// other series would count as idle.
    pub(super) fn suspend(self) -> anyhow::Result<()> {
        self.store(NEVER)
    }

    fn store(&self, interval: Duration) -> anyhow::Result<()> {
        let rules: Vec<Value> =
            RULES.iter().map(|it| json!({"record": it.record, "expr": it.expression})).collect();
        let group = json!({
            "name": "large",
            "interval": format!("{}ms", interval.as_millis()),
            "query_offset": format!("{}ms", self.offset_ms),
            "rules": rules,
        });
        let (status, body) = self.client.post_json("/config/v1/rules/benchmark", &group)?;
        ensure!(status == 202, "the rules are rejected: {status} {body}");
        Ok(())
    }
}

/// Counts the results of each rule, and multiplies them by the CPU time of its query at `end_ms`. The server must be idle.
pub(super) fn measure(
    client: &QueryClient,
    pid: u32,
    workload: &Workload,
    end_ms: i64,
) -> anyhow::Result<RuleCost> {
    let range_ms = workload.range_ms();
    let mut cost = RuleCost::default();
    for Rule { record, expression } in RULES {
        let results =
            format!("max(count_over_time({record}[{}ms]))", range_ms.end - range_ms.start);
        let Some(count) = client.vector(&results, range_ms.end)?.pop() else { continue };
        let evaluations: f64 = count.value.1.parse()?;
        let mut times_s = Vec::new();
        for _ in 0..REPETITIONS {
            let before_s = process::cpu_seconds(pid)?;
            client.vector_with(expression, end_ms, &[NO_CACHE]).context("evaluate a rule")?;
            times_s.push(process::cpu_seconds(pid)? - before_s);
        }
        cost.evaluations += evaluations;
        cost.cpu_s += evaluations * median(&times_s);
    }
    Ok(cost)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::large::workload::Profile;

    #[test]
    fn the_rules_read_a_tenth_and_a_fifth_of_the_series() {
        let fleet = Workload::new(Profile::STANDARD, 2_000, 0).fleet;
        let read = |rule: Rule| {
            let selectors = (0..2_000).map(|series| format!("({}[", fleet.labels(series)[0].1));
            selectors.filter(|selector| rule.expression.contains(selector)).count()
        };
        assert_eq!(RULES.map(read), [200, 400]);
    }
}
