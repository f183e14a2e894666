//! How a graph of downsampled data differs from that of raw samples.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{bail, ensure};
use promql_oracle::{Point, QueryResult, QueryValue, SampleValue};

/// How far the mean of a rate may be from that over raw samples.
const DEVIATION_MAX: f64 = 0.02;
/// A smaller difference of two means is rounding, also where the true one is zero.
const ROUNDING: f64 = 1e-9;

/// The difference of one graph, or of several.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(super) struct Difference {
    /// Over raw samples.
    points: usize,
    /// Those of them that are missing, or have become NaN.
    lost: usize,
    /// The largest relative deviation of the mean of a series, if the query is a rate.
    deviation: f64,
}

impl Difference {
    /// Compares two results of `query` at the points that `raw` has.
    pub(super) fn new(query: &str, found: &QueryResult, raw: &QueryResult) -> anyhow::Result<Self> {
        let (QueryValue::Matrix(found), QueryValue::Matrix(raw)) = (&found.value, &raw.value)
        else {
            bail!("{query}: the result is not a matrix");
        };
        let is_rate = query.contains("rate(") || query.contains("increase(");
        let mut total = Self::default();
        for series in raw {
            let found = found.iter().filter(|found| found.labels == series.labels);
            let found: BTreeMap<i64, f64> = found.flat_map(|it| numbers(&it.points)).collect();
            let (mut line, mut error, mut size) = (Self::default(), 0.0_f64, 0.0_f64);
            for (timestamp_ms, expected) in numbers(&series.points) {
                line.points += 1;
                match found.get(&timestamp_ms) {
                    Some(value) => (error, size) = (error + value - expected, size + expected),
                    None => line.lost += 1,
                }
            }
            if is_rate && error.abs() > ROUNDING * line.points as f64 {
                line.deviation = (error / size).abs();
            }
            total = total.and(line);
        }
        ensure!(total.points > 0, "{query}: Prometheus has no points");
        Ok(total)
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self {
            points: self.points + other.points,
            lost: self.lost + other.lost,
            deviation: self.deviation.max(other.deviation),
        }
    }

    pub(super) fn is_acceptable(self) -> bool {
        self.lost == 0 && self.deviation <= DEVIATION_MAX
    }
}

/// The points that a panel can draw.
fn numbers(points: &[Point]) -> impl Iterator<Item = (i64, f64)> {
    points.iter().filter_map(|point| match point.value {
        SampleValue::Float(value) if value.is_finite() => Some((point.timestamp_ms, value)),
        _ => None,
    })
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self { points, lost, .. }, percent) = (self, self.deviation * 100.0);
        write!(f, "{lost} of {points} points lost, means of rates within {percent:.2} %")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(values: &[&str]) -> QueryResult {
        let points: Vec<_> = values.iter().enumerate().collect();
        let result = serde_json::json!([{"metric": {"a": "1"}, "values": points}]);
        let body = serde_json::json!({"data": {"resultType": "matrix", "result": result}});
        crate::answer::read(&body.to_string()).unwrap()
    }

    #[test]
    fn a_line_has_every_point_and_a_rate_its_mean() {
        for (query, found, is_acceptable) in [
            ("rate(x[1m])", &["90", "112"][..], true),
            ("rate(x[1m])", &["100", "100", "7"], true),
            ("rate(x[1m])", &["100", "106"], false),
            ("x", &["50", "50"], true),
            ("x", &["100"], false),
            ("x", &["100", "NaN"], false),
            ("x", &[], false),
        ] {
            let difference = Difference::new(query, &result(found), &result(&["100", "100"]));
            assert_eq!(difference.unwrap().is_acceptable(), is_acceptable, "{query} {found:?}");
        }
    }

    #[test]
    fn nothing_to_compare_with_is_an_error() {
        assert!(Difference::new("x", &result(&["1"]), &result(&[])).is_err());
    }
}
