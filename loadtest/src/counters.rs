//! What nodes count on their `/metrics`, all of them together.

use std::collections::BTreeMap;

use testkit::query::QueryClient;

/// Values by name and labels, as they are written. Each is the sum over all nodes.
#[derive(Debug, Default)]
pub(crate) struct Counters(BTreeMap<String, f64>);

impl Counters {
    pub(crate) fn read(urls: &[String]) -> anyhow::Result<Self> {
        let mut counters = Self::default();
        for url in urls {
            let (_, page) = QueryClient::new(url).get("/metrics", &[])?;
            counters.add(&page);
        }
        Ok(counters)
    }

    fn add(&mut self, page: &str) {
        for line in page.lines().filter(|line| !line.starts_with('#')) {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            if let Ok(value) = value.parse::<f64>() {
                *self.0.entry(series.to_owned()).or_default() += value;
            }
        }
    }

    /// What was counted since then. A group of rules that has moved between nodes begins anew.
    pub(crate) fn since(&self, before: &Self) -> Self {
        let since = self.0.iter().map(|(series, value)| {
            let before = before.0.get(series).copied().unwrap_or_default();
            (series.clone(), (value - before).max(0.0))
        });
        Self(since.collect())
    }

    /// All series of a name.
    pub(crate) fn sum(&self, name: &str) -> f64 {
        self.find(name).unwrap_or_default()
    }

    /// The same; none if no node has such a metric.
    pub(crate) fn find(&self, name: &str) -> Option<f64> {
        let is_it = |series: &str| {
            series.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('{'))
        };
        let values = self.0.iter().filter(|(series, _)| is_it(series)).map(|(_, value)| *value);
        values.reduce(|sum, value| sum + value)
    }

    /// The same as [`Counters::p99_ms`], as a table shows it.
    pub(crate) fn p99(&self, name: &str) -> String {
        let shown = self.p99_ms(name).map(|ms| format!("{ms:.1} ms"));
        shown.unwrap_or_else(|| "nothing was counted".to_owned())
    }

    /// The 99th percentile of a histogram of seconds, between the bounds of its bucket.
    pub(crate) fn p99_ms(&self, name: &str) -> Option<f64> {
        let begin = format!("{name}_bucket{{le=\"");
        let buckets = self.0.iter().filter_map(|(series, count)| {
            let bound = series.strip_prefix(&begin)?.strip_suffix("\"}")?;
            Some((bound.parse::<f64>().ok()?, *count))
        });
        let mut buckets: Vec<(f64, f64)> = buckets.collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        let rank = buckets.last().map_or(0.0, |(_, count)| count * 0.99);
        let (mut lower, mut below) = (0.0, 0.0);
        for (bound, count) in buckets {
            if rank > 0.0 && count >= rank {
                let upper = if bound.is_finite() { bound } else { lower };
                let seconds = lower + (upper - lower) * (rank - below) / (count - below);
                return Some(seconds * 1e3);
            }
            (lower, below) = (bound, count);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_all_nodes_are_one() {
        let mut before = Counters::default();
        before.add("# HELP a\na{x=\"1 2\"} 1\na_b 7\n");
        let mut after = Counters::default();
        for _ in 0..2 {
            after.add("a{x=\"1 2\"} 2\na{x=\"3\"} 1.5\na_b 7\n");
        }
        assert!((after.since(&before).sum("a") - 6.0).abs() < f64::EPSILON);
        assert_eq!(after.find("b"), None);
    }

    #[test]
    fn a_percentile_lies_between_the_bounds_of_its_bucket() {
        let mut counters = Counters::default();
        counters
            .add("t_bucket{le=\"0.1\"} 90\nt_bucket{le=\"0.2\"} 100\nt_bucket{le=\"+Inf\"} 100\n");
        assert_eq!(counters.p99("t"), "190.0 ms");
        assert_eq!(counters.p99("other"), "nothing was counted");
    }
}
