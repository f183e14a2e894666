//! Pods that start in overlapping pairs, evenly over the range. The number of samples does not depend on the number of pods.
//!
//! | Metric | Series of a pod |
//! |---|---|
//! | `x`, `y` | A counter each; `x` is in turn less than, equal to and greater than `y` |
//! | `ordinal` | The number of the pod |
//! | `h` | A native histogram |
//! | `mixed` | Floats in the first half of the pod's life, then histograms |
//! | `b_bucket` | Three buckets of a classic histogram |
//! | `owner`, `target_info` | One for each half of the pod's life, with different values of `node` |

use std::ops::Range;
use std::sync::Arc;

use model::Labels;
use model::histogram::{BucketSpan, Histogram, ResetHint, Side};
use promql::memory::{MemorySeries, MemorySource};
use promql::row::Value;
use proptest::prelude::Strategy;

pub(crate) const STEPS: u32 = 4_000;
pub(crate) const STEP_MS: i64 = 60_000;

/// The random properties of the pods.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
    /// The delay of the second pod of a pair, in tenths of a life.
    delay_tenths: u32,
    /// Varies the values, and the order of the pods' names.
    salt: u32,
}

pub(crate) fn schedule() -> impl Strategy<Value = Schedule> {
    (3..8_u32, 0..1_000_u32).prop_map(|(delay_tenths, salt)| Schedule { delay_tenths, salt })
}

impl Schedule {
    pub(crate) fn partitions(self, pods: u32, partitions: usize) -> Vec<MemorySource> {
        let mut sources = vec![MemorySource::default(); partitions];
        for pod in 0..pods {
            for (index, series) in self.series(pod, STEPS / pods).into_iter().enumerate() {
                sources[(pod as usize + index) % partitions].0.push(series);
            }
        }
        for source in &mut sources {
            source.0.sort_by(|a, b| a.labels.cmp(&b.labels));
        }
        sources
    }

    fn series(self, pod: u32, life: u32) -> Vec<MemorySeries> {
        let start = pod / 2 * 2 * life + pod % 2 * life * self.delay_tenths / 10;
        // Names are not in order of time, so that groups grow at both ends.
        let name = ((pod * 617 + self.salt) % 1_009).to_string();
        let pair = (pod / 2).to_string();
        let team = (pod / 2 % 2).to_string();
        let common = [
            ("job", "j"),
            ("instance", &*name),
            ("pod", &*name),
            ("pair", &*pair),
            ("team", &*team),
        ];
        let series = |own: &[(&str, &str)], ages: Range<u32>, value: &dyn Fn(u32) -> Value| {
            let labels = Labels::from_pairs([own, &common[..]].concat());
            let mut series = MemorySeries { labels, ..MemorySeries::default() };
            for age in ages {
                assert!(series.push(i64::from(start + age) * STEP_MS, value(age)));
            }
            series
        };
        let base = |age: u32| 3_000 * (pod + 1) + 3 * age;
        let count = |age: u32| base(age) + (age + self.salt) % 3;
        let mixed =
            |age: u32| if age < life / 2 { float(count(age)) } else { histogram(count(age)) };
        let mut all = vec![
            series(&[("__name__", "x")], 0..life, &|age| float(count(age))),
            series(&[("__name__", "y")], 0..life, &|age| float(base(age) + 1)),
            series(&[("__name__", "ordinal")], 0..life, &|_| float(pod)),
            series(&[("__name__", "h")], 0..life, &|age| histogram(count(age))),
            series(&[("__name__", "mixed")], 0..life, &mixed),
        ];
        for (le, factor) in [("1", 1_u32), ("2", 2), ("+Inf", 3)] {
            let own = [("__name__", "b_bucket"), ("le", le)];
            all.push(series(&own, 0..life, &|age| float(factor * count(age))));
        }
        for (node, ages) in [("b", 0..life / 2), ("a", life / 2..life)] {
            // The values vary, because a join stores equal constant rows only once.
            let own = [("__name__", "owner"), ("node", node)];
            all.push(series(&own, ages.clone(), &|age| float(count(age))));
            all.push(series(&[("__name__", "target_info"), ("node", node)], ages, &|_| float(1)));
        }
        all
    }
}

fn float(value: u32) -> Value {
    Value::Number(f64::from(value))
}

fn histogram(per_bucket: u32) -> Value {
    let count = f64::from(per_bucket);
    Value::Histogram(Arc::new(Histogram {
        hint: ResetHint::Unknown,
        schema: 0,
        zero_threshold: 0.0,
        zero_count: 0.0,
        count: 2.0 * count,
        sum: 2.5 * count,
        positive: Side { spans: vec![BucketSpan { offset: 0, length: 2 }], counts: vec![count; 2] },
        negative: Side { spans: vec![], counts: vec![] },
        custom_bounds: Vec::<f64>::new().into(),
    }))
}
