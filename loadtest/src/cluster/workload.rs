//! The series of a Prometheus that scrapes a Kubernetes cluster: several exporters, whose targets and metrics differ widely
//! in size.
//!
//! The sizes of a target's metrics follow Zipf's law. Its series also differ without their names, so that one
//! `count_over_time`, which drops names, can count the samples of all metrics.

use crate::identity::mix;

/// Sorted by name.
pub(super) type SeriesLabels = Vec<(&'static str, String)>;

/// Metrics whose names have the same first word.
#[derive(Debug, Clone, Copy)]
struct Family {
    prefix: &'static str,
    metrics: usize,
    /// Series of the largest metric in one target.
    largest: usize,
    /// The label that distinguishes them.
    label: &'static str,
}

/// Each job with its relative number of targets.
const JOBS: [(&str, u64, Family); 6] = [
    ("web", 4, Family { prefix: "http", metrics: 12, largest: 40, label: "handler" }),
    ("node-exporter", 3, Family { prefix: "node", metrics: 120, largest: 64, label: "device" }),
    ("kubelet", 2, Family { prefix: "container", metrics: 40, largest: 120, label: "id" }),
    ("postgres", 1, Family { prefix: "pg", metrics: 50, largest: 20, label: "datname" }),
    ("kube-state-metrics", 1, Family { prefix: "kube", metrics: 80, largest: 150, label: "uid" }),
    ("apiserver", 1, Family { prefix: "apiserver", metrics: 60, largest: 300, label: "resource" }),
];
/// Every target has these as well.
const RUNTIME: Family = Family { prefix: "go", metrics: 25, largest: 5, label: "class" };
const SUBJECTS: [&str; 5] = ["requests", "cpu", "memory", "network_receive", "filesystem"];
const SUFFIXES: [&str; 4] = ["seconds_total", "bytes", "total", "info"];

/// The first `count` series that `sender` scrapes, in the order of their refs: one target after the other.
pub(super) fn series(sender: &str, seed: u64, count: usize) -> Vec<SeriesLabels> {
    let jobs = JOBS.iter().flat_map(|job| (0..job.1).map(move |_| job));
    let jobs: Vec<_> = jobs.collect();
    let target = |number: u64| {
        let (job, _, family) = jobs[choose(seed ^ mix(number), jobs.len())];
        let own = family.series().into_iter().chain(RUNTIME.series());
        own.map(move |mut labels| {
            labels.extend([
                ("instance", format!("10.0.{}.{}:9100", number / 250, number % 250)),
                ("job", (*job).to_owned()),
                ("namespace", format!("team-{}", number % 7)),
                ("pod", format!("{job}-{:010x}", mix(seed ^ number) >> 24)),
                ("prometheus", sender.to_owned()),
            ]);
            labels.sort_unstable();
            labels
        })
    };
    (0..u64::MAX).flat_map(target).take(count).collect()
}

/// A pseudorandom number below `count`.
pub(super) fn choose(seed: u64, count: usize) -> usize {
    usize::try_from(mix(seed) % count as u64).unwrap_or_default()
}

impl Family {
    /// Those of one target, without the target's labels.
    fn series(self) -> Vec<SeriesLabels> {
        let mut all = Vec::new();
        for metric in 0..self.metrics {
            let (subject, suffix) =
                (SUBJECTS[metric % SUBJECTS.len()], SUFFIXES[metric % SUFFIXES.len()]);
            let name = format!("{}_{subject}_{metric}_{suffix}", self.prefix);
            for _ in 0..(self.largest / (metric + 1)).max(1) {
                let value = format!("{}-{}", self.label, all.len());
                all.push(vec![("__name__", name.clone()), (self.label, value)]);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn series_differ_without_their_names_and_metrics_differ_in_size() {
        let all = series("a", 1, 30_000);
        assert!(all.iter().all(|labels| labels.is_sorted() && labels[0].0 == "__name__"));
        let nameless: BTreeSet<_> = all.iter().map(|labels| &labels[1..]).collect();
        assert_eq!(nameless.len(), 30_000);
        let mut sizes = BTreeMap::<&str, usize>::new();
        for labels in &all {
            *sizes.entry(labels[0].1.as_str()).or_default() += 1;
        }
        assert!(sizes.len() > 200, "{}", sizes.len());
        assert!(*sizes.values().max().unwrap() > 20 * *sizes.values().min().unwrap());
    }

    #[test]
    fn the_seed_decides_the_series() {
        assert_eq!(series("a", 1, 100), series("a", 1, 100));
        assert_ne!(series("a", 1, 100), series("a", 2, 100));
    }
}
