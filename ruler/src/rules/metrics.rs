//! Metrics of the groups that this process owns.

use std::fmt;
use std::sync::Weak;
use std::sync::atomic::AtomicU64;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Unit;

use super::schedule::Schedule;

/// What is counted of one group for as long as this process owns it.
#[derive(Debug, Default)]
pub(crate) struct GroupCounters {
    pub(crate) evaluations: Counter,
    pub(crate) failures: Counter,
    slots: Counter,
    missed: Counter,
}

/// `FILE;GROUP`
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    rule_group: String,
}

/// Tells of the groups of this process when `/metrics` is read, so that one that has moved leaves nothing behind.
#[derive(Debug)]
pub(crate) struct GroupCollector(pub(crate) Weak<Schedule>);

impl GroupCounters {
    /// An evaluation begins, before which so many instants were missed.
    pub(crate) fn note_slots(&self, missed: u64) {
        self.slots.inc_by(missed + 1);
        self.missed.inc_by(missed);
    }
}

impl Collector for GroupCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(schedule) = self.0.upgrade() else { return Ok(()) };
        let counters = [(); 4].map(|()| Family::<GroupLabel, Counter>::default());
        let gauges = [(); 6].map(|()| Family::<GroupLabel, Gauge<f64, AtomicU64>>::default());
        for (group, owned) in schedule.owned() {
            let label = GroupLabel { rule_group: group.id.to_string() };
            let GroupCounters { evaluations, failures, slots, missed } = &owned.counters;
            for (family, counter) in counters.iter().zip([evaluations, failures, slots, missed]) {
                // Tenants may have groups of the same name.
                family.get_or_create(&label).inc_by(counter.get());
            }
            let state = owned.state();
            let samples: usize = state.rules.iter().map(|rule| rule.series.len()).sum();
            let values = [
                group.interval.as_secs_f64(),
                state.took.as_secs_f64(),
                state.rules.iter().map(|rule| rule.took.as_secs_f64()).sum(),
                state.evaluated_ms.map_or(0.0, |ms| ms as f64 / 1e3),
                group.rule_keys.len() as f64,
                samples as f64,
            ];
            for (family, value) in gauges.iter().zip(values) {
                family.get_or_create(&label).set(value);
            }
        }
        let seconds = Some(&Unit::Seconds);
        for (family, (name, help)) in counters.iter().zip([
            ("evaluations", "Rule evaluations, by group"),
            ("evaluation_failures", "Failed rule evaluations, by group"),
            ("group_iterations", "Scheduled rule group evaluations"),
            (
                "group_iterations_missed",
                "Rule group evaluations missed because of a slow evaluation",
            ),
        ]) {
            let name = format!("varve_rule_{name}");
            family.encode(encoder.encode_descriptor(&name, help, None, family.metric_type())?)?;
        }
        for (family, (name, unit, help)) in gauges.iter().zip([
            ("group_interval", seconds, "Evaluation interval of a rule group"),
            ("group_last_duration", seconds, "Duration of the last rule group evaluation"),
            (
                "group_last_rule_duration_sum",
                seconds,
                "Sum of rule durations in the last rule group evaluation",
            ),
            (
                "group_last_evaluation_timestamp",
                seconds,
                "Unix timestamp of the start of the last rule group evaluation",
            ),
            ("group_rules", None, "Number of rules in a group"),
            (
                "group_last_evaluation_samples",
                None,
                "Series stored by the last rule group evaluation",
            ),
        ]) {
            let name = format!("varve_rule_{name}");
            family.encode(encoder.encode_descriptor(&name, help, unit, family.metric_type())?)?;
        }
        Ok(())
    }
}
