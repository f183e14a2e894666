//! When a query is evaluated.

use anyhow::ensure;
use clap::Args;
use model::TimestampMs;
use model::time::parse_duration_ms;

use crate::commands::arguments::parse_time;

const DEFAULT_RANGE_MS: i64 = 3_600_000;

/// The default step is the smallest multiple of `STEP_UNIT_MS` that gives at most this many steps.
const DEFAULT_STEPS: i64 = 240;
const STEP_UNIT_MS: i64 = 15_000;

/// The flags of a range query.
#[derive(Debug, Default, Args)]
pub(super) struct RangeFlags {
    /// Start of the range: a date, a time such as 2026-01-02T13:37:00Z, or Unix seconds.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    start: Option<TimestampMs>,
    /// Length of the range, instead of `--start`. Without either, a range is one hour long.
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_ms, conflicts_with = "start")]
    since: Option<i64>,
    /// End of the range.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    end: Option<TimestampMs>,
    /// Step of the range. Defaults to a multiple of 15s that gives at most 240 steps.
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_ms)]
    step: Option<i64>,
}

/// The steps of a range query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RangeSteps {
    pub(super) start_ms: TimestampMs,
    pub(super) end_ms: TimestampMs,
    pub(super) step_ms: i64,
}

/// The times of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Times {
    /// `None` is the server's current time.
    Instant(Option<TimestampMs>),
    Range(RangeSteps),
}

impl RangeFlags {
    pub(super) fn is_set(&self) -> bool {
        [self.start, self.since, self.end, self.step].iter().any(Option::is_some)
    }

    pub(super) fn steps(&self, default_end_ms: TimestampMs) -> anyhow::Result<RangeSteps> {
        let end_ms = self.end.unwrap_or(default_end_ms);
        let start_ms = self
            .start
            .unwrap_or_else(|| end_ms.saturating_sub(self.since.unwrap_or(DEFAULT_RANGE_MS)));
        ensure!(
            start_ms <= end_ms,
            "--start is later than the end of the range; Unix timestamps are in seconds"
        );
        let units = (end_ms.saturating_sub(start_ms) - 1) / (DEFAULT_STEPS * STEP_UNIT_MS) + 1;
        Ok(RangeSteps { start_ms, end_ms, step_ms: self.step.unwrap_or(units * STEP_UNIT_MS) })
    }
}

impl RangeSteps {
    /// On multiples of the step, as in Grafana. Some servers align them anyway.
    pub(super) fn aligned(self) -> Self {
        let floor = |ms: i64| ms.saturating_sub(ms.rem_euclid(self.step_ms));
        Self { start_ms: floor(self.start_ms), end_ms: floor(self.end_ms), ..self }
    }
}

pub(super) fn parse_positive_ms(text: &str) -> Result<i64, String> {
    let ms = parse_duration_ms(text).map_err(|error| error.to_string())?;
    if ms > 0 { Ok(ms) } else { Err("must be greater than zero".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_step_grows_with_the_range() {
        for (since, step_ms) in
            [(1, 15_000), (3_600_000, 15_000), (3_600_001, 30_000), (86_400_000, 360_000)]
        {
            let flags = RangeFlags { since: Some(since), ..RangeFlags::default() };
            assert_eq!(
                flags.steps(0).unwrap(),
                RangeSteps { start_ms: -since, end_ms: 0, step_ms }
            );
        }
    }

    #[test]
    fn a_range_cannot_start_after_its_end() {
        assert!(RangeFlags { start: Some(1), ..RangeFlags::default() }.steps(0).is_err());
    }
}
