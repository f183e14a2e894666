//! The annotation about classic histograms whose counts had to be raised. Prometheus gathers how often
//! and how much; so there is one for each metric.

use model::TimestampMs;
use model::calendar::rfc3339;
use model::histogram::GoFloat;

use crate::kernel::bucket::Raised;

/// Where and when counts were raised.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Monotonicity {
    raised: Raised,
    first_ms: TimestampMs,
    last_ms: TimestampMs,
    samples: usize,
}

impl Monotonicity {
    /// Of one histogram at one time.
    #[must_use]
    pub const fn of(raised: Raised, at_ms: TimestampMs) -> Self {
        Self { raised, first_ms: at_ms, last_ms: at_ms, samples: 1 }
    }

    /// Adds another one.
    pub fn merge(&mut self, other: &Self) {
        let (ours, theirs) = (&mut self.raised, other.raised);
        ours.lowest = ours.lowest.min(theirs.lowest);
        ours.highest = ours.highest.max(theirs.highest);
        ours.difference = ours.difference.max(theirs.difference);
        self.first_ms = self.first_ms.min(other.first_ms);
        self.last_ms = self.last_ms.max(other.last_ms);
        self.samples += other.samples;
    }

    /// What follows the metric in the annotation.
    pub(super) fn text(&self) -> String {
        let Raised { lowest, highest, difference } = self.raised;
        format!(
            "from buckets {} to {}, with a max diff of {}, over {} samples from {} to {}",
            GoFloat(lowest),
            GoFloat(highest),
            two_digits(difference),
            self.samples,
            time(self.first_ms),
            time(self.last_ms),
        )
    }
}

/// Go's `%.2g`.
fn two_digits(number: f64) -> String {
    let scientific = format!("{number:.1e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, ""));
    match exponent.parse::<i32>() {
        Ok(exponent) if !(-4..2).contains(&exponent) => {
            let mantissa = mantissa.strip_suffix(".0").unwrap_or(mantissa);
            let sign = if exponent < 0 { '-' } else { '+' };
            format!("{mantissa}e{sign}{:02}", exponent.abs())
        }
        _ => GoFloat(scientific.parse().unwrap_or(number)).to_string(),
    }
}

/// `2006-01-02T15:04:05Z`.
fn time(at_ms: TimestampMs) -> String {
    rfc3339(at_ms - at_ms % 1_000).replace(".000", "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_numbers_are_written_as_go_does() {
        assert_eq!(time(0), "1970-01-01T00:00:00Z");
        assert_eq!(time(951_782_400_000), "2000-02-29T00:00:00Z");
        assert_eq!(time(1_704_067_199_999), "2023-12-31T23:59:59Z");
        for (number, text) in
            [(12_345.0, "1.2e+04"), (10.0, "10"), (0.25, "0.25"), (2e-7, "2e-07"), (100.0, "1e+02")]
        {
            assert_eq!(two_digits(number), text);
        }
    }

    #[test]
    fn annotations_merge() {
        let raised = |bound, difference| Raised { lowest: bound, highest: bound, difference };
        let mut all = Monotonicity::of(raised(1.0, 2.0), 60_000);
        all.merge(&Monotonicity::of(raised(0.5, 3.0), 0));
        assert_eq!(
            all.text(),
            "from buckets 0.5 to 1, with a max diff of 3, over 2 samples from 1970-01-01T00:00:00Z \
             to 1970-01-01T00:01:00Z"
        );
    }
}
