//! The benchmark's assumptions about Varve's checkpoints: their metrics, when they are due, and the flags that scale them.

use super::workload::{Profile, SCRAPES_PER_MINUTE, Workload};

// Version 0.5.0 lacks these three metrics, and postpones no checkpoint.
pub(super) const LOG_BYTES: &str = "varve_ingester_log_bytes_since_checkpoint";
pub(super) const CHECKPOINTS: &str = "varve_ingester_checkpoints_total";
pub(super) const CHECKPOINT_BYTES: &str = "varve_ingester_checkpoint_bytes_total";

/// The default for a single node.
const PARTITIONS: u32 = 4;
/// The default of `--ingester.checkpoint-log-bytes`, and its lowest value.
const DUE_LOG_BYTES_DEFAULT: u32 = 48 << 20;
const DUE_LOG_BYTES_MIN: u32 = 1 << 20;
/// The size of a sample in the log, with its share of the labels of new series.
const LOG_BYTES_PER_SAMPLE: u32 = 9;

/// The flag that shortens the interval of checkpoints together with that of scrapes.
pub(super) fn interval_flag(profile: Profile) -> Option<String> {
    (profile.interval_ms != Profile::STANDARD.interval_ms)
        .then(|| format!("--ingester.checkpoint-interval-ms={}", profile.minute().as_millis()))
}

/// The flag that gives the short mode a checkpoint for each minute's samples, whatever its rate.
///
/// A version that `postpones` checkpoints needs none, because its large partitions go by the size of their log. The flag
/// would fix that size.
pub(super) fn log_flag(workload: &Workload, postpones: bool) -> Option<String> {
    (!workload.profile.is_paced && !postpones)
        .then(|| format!("--ingester.checkpoint-log-bytes={}", due_log_bytes(workload)))
}

/// The whole scrapes between two checkpoints that are not postponed.
pub(super) fn scrapes_until_due(workload: &Workload) -> u32 {
    (due_log_bytes(workload) / scrape_log_bytes(workload)).clamp(1, SCRAPES_PER_MINUTE)
}

/// The log of one partition at a checkpoint that is not postponed.
fn due_log_bytes(workload: &Workload) -> u32 {
    let minute_bytes = scrape_log_bytes(workload) * SCRAPES_PER_MINUTE;
    minute_bytes.clamp(DUE_LOG_BYTES_MIN, DUE_LOG_BYTES_DEFAULT)
}

/// The log of one partition for one scrape.
const fn scrape_log_bytes(workload: &Workload) -> u32 {
    workload.series() / PARTITIONS * LOG_BYTES_PER_SAMPLE
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(is_paced: bool, series: u32) -> Workload {
        Workload::new(Profile { is_paced, ..Profile::STANDARD }, series, 0)
    }

    #[test]
    fn the_standard_profile_keeps_the_defaults() {
        assert_eq!(interval_flag(Profile::STANDARD), None);
        assert_eq!(log_flag(&workload(true, 5_000_000), false), None);
    }

    #[test]
    fn the_short_mode_limits_the_log_unless_checkpoints_are_postponed() {
        let flag = |series: u32, postpones: bool| log_flag(&workload(false, series), postpones);
        assert_eq!(flag(5_000_000, false).unwrap(), "--ingester.checkpoint-log-bytes=45000000");
        assert_eq!(flag(10_000_000, false).unwrap(), "--ingester.checkpoint-log-bytes=50331648");
        assert_eq!(flag(5_000_000, true), None);
    }

    #[test]
    fn a_checkpoint_is_due_after_a_minute_or_a_full_log() {
        let scrapes =
            [2_000, 5_000_000, 10_000_000].map(|it| scrapes_until_due(&workload(true, it)));
        assert_eq!(scrapes, [4, 4, 2]);
    }
}
