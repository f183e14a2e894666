//! How two results differ. The order of their series does not matter.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use model::Labels;
use model::calendar::rfc3339;

use crate::commands::query::result::{PointValue, ShownSeries, series_name};

/// The most differing series that are shown for a query.
const SHOWN_SERIES_MAX: usize = 5;

/// When results count as equal.
#[derive(Debug, Args)]
pub(super) struct Equality {
    /// Largest accepted difference, relative to the larger value: 0.01 is 1%.
    #[arg(long, default_value = "0.000001", value_name = "FRACTION", value_parser = parse_tolerance)]
    pub(super) tolerance: f64,
    /// Labels to remove from both results, such as external labels. Separate them with commas, or repeat the flag.
    #[arg(long = "ignore-label", value_name = "LABEL", value_delimiter = ',')]
    pub(super) ignored_labels: Vec<String>,
}

impl Equality {
    /// A line for each of the first series that differ; none if the results are equal.
    pub(super) fn differences(&self, varve: &[ShownSeries], other: &[ShownSeries]) -> Vec<String> {
        let mut by_labels = BTreeMap::<Labels, [Vec<&ShownSeries>; 2]>::new();
        for (side, result) in [varve, other].into_iter().enumerate() {
            for series in result {
                let labels =
                    series.labels.retain(|name| !self.ignored_labels.iter().any(|it| it == name));
                by_labels.entry(labels).or_default()[side].push(series);
            }
        }
        let mut all = by_labels.into_iter().filter_map(|(labels, [varve, other])| {
            let difference = self.group_difference(varve, other)?;
            Some(format!("{}: {difference}", series_name(&labels)))
        });
        let mut lines: Vec<String> = all.by_ref().take(SHOWN_SERIES_MAX).collect();
        let more = all.count();
        lines.extend((more > 0).then(|| format!("and {more} more series")));
        lines
    }

    /// Ignoring labels can give several series the same ones. Each needs its own counterpart.
    fn group_difference(
        &self,
        varve: Vec<&ShownSeries>,
        mut other: Vec<&ShownSeries>,
    ) -> Option<String> {
        match (varve.len(), other.len()) {
            (_, 0) => return Some("only in Varve".to_owned()),
            (0, _) => return Some("only in the other system".to_owned()),
            (ours, theirs) if ours != theirs => {
                return Some(format!("{ours} series in Varve, {theirs} in the other system"));
            }
            _ => {}
        }
        for series in varve {
            let Some(equal) =
                other.iter().position(|it| self.series_difference(series, it).is_none())
            else {
                return self.series_difference(series, other[0]);
            };
            other.remove(equal);
        }
        None
    }

    fn series_difference(&self, varve: &ShownSeries, other: &ShownSeries) -> Option<String> {
        let times: BTreeSet<i64> =
            varve.points.keys().chain(other.points.keys()).copied().collect();
        let pairs = times.iter().map(|ms| (*ms, varve.points.get(ms), other.points.get(ms)));
        let mut differing = pairs.filter(|(_, ours, theirs)| {
            !ours.zip(*theirs).is_some_and(|(a, b)| self.are_equal(a, b))
        });
        let (ms, ours, theirs) = differing.next()?;
        let [ours, theirs] =
            [ours, theirs].map(|it| it.map_or_else(|| "no value".to_owned(), ToString::to_string));
        let (count, total, first) = (differing.count() + 1, times.len(), rfc3339(ms));
        Some(format!(
            "{count} of {total} points differ, first at {first}: Varve {ours}, other {theirs}"
        ))
    }

    fn are_equal(&self, left: &PointValue, right: &PointValue) -> bool {
        match (left, right) {
            (PointValue::Text(left), PointValue::Text(right)) => self.are_close(left, right),
            (PointValue::Histogram(left), PointValue::Histogram(right)) => {
                let buckets = left.buckets.iter().zip(&right.buckets);
                let numbers = buckets.flat_map(|(a, b)| [(&a.1, &b.1), (&a.2, &b.2), (&a.3, &b.3)]);
                let mut numbers =
                    numbers.chain([(&left.count, &right.count), (&left.sum, &right.sum)]);
                left.buckets.len() == right.buckets.len()
                    && numbers.all(|(a, b)| self.are_close(a, b))
            }
            _ => false,
        }
    }

    fn are_close(&self, left: &str, right: &str) -> bool {
        let (Ok(a), Ok(b)) = (left.parse::<f64>(), right.parse::<f64>()) else {
            return left == right;
        };
        if a.is_finite() && b.is_finite() {
            return (a - b).abs() <= self.tolerance * a.abs().max(b.abs());
        }
        a == b || (a.is_nan() && b.is_nan())
    }
}

fn parse_tolerance(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|it: &f64| (0.0..1.0).contains(it))
        .ok_or("expected a fraction from 0 to below 1, such as 0.01")
}
