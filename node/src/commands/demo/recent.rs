//! The last hours, sample by sample, through the write path of a running cluster.
//!
//! All series get an hour, then the next one: the samples of a series have to come in the order of their time.

use std::time::Duration;

use chassis::jitter;
use cluster::{Append, TimeSeries};
use futures::future::try_join_all;
use model::{Failure, TenantId, TimestampMs};
use tokio::time::Instant;

use super::series::DemoSeries;

const HOUR_MS: i64 = 3_600_000;

/// So much is there in full: the range of the first graph, and the window of its first step.
pub(super) const RECENT_MS: i64 = 6 * HOUR_MS + 10 * 60_000;

/// Between two samples in that time, and before.
const STEP_MS: i64 = 30_000;
const EARLIER_STEP_MS: i64 = 60_000;

/// Writes at a time. Each waits for disks, and meanwhile others can be prepared.
const WRITERS: usize = 4;

/// Partitions without a leader get one within seconds, also on a machine that has much else to do.
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// The time of the newest sample. Live samples continue the interval of the stored ones: `rate` extrapolates by the
/// average interval in its window, so it would zigzag where the interval changes.
pub(super) const fn newest_sample_ms(now_ms: TimestampMs) -> TimestampMs {
    now_ms - now_ms.rem_euclid(STEP_MS)
}

/// Writes all samples of `series` after `start_ms`, up to `end_ms`. Returns how many there are. Those that are stored
/// already may be written again.
///
/// # Errors
/// When the cluster takes none for a minute.
pub(super) async fn write(
    appender: &dyn Append,
    series: &[&DemoSeries],
    start_ms: TimestampMs,
    end_ms: TimestampMs,
) -> Result<usize, Failure> {
    let (mut count, mut from_ms) = (0, start_ms);
    while from_ms < end_ms {
        let until_ms = end_ms.min(from_ms + HOUR_MS);
        let times_ms = times(from_ms, until_ms, end_ms - RECENT_MS);
        let size = series.len().div_ceil(WRITERS).max(1);
        let writes = series.chunks(size).map(|series| append(appender, series, &times_ms));
        try_join_all(writes).await?;
        count += series.len() * times_ms.len();
        from_ms = until_ms;
    }
    Ok(count)
}

/// When samples are taken after `from_ms` and up to `until_ms`.
fn times(from_ms: TimestampMs, until_ms: TimestampMs, recent_ms: TimestampMs) -> Vec<TimestampMs> {
    let steps = from_ms.div_euclid(STEP_MS) + 1..=until_ms.div_euclid(STEP_MS);
    let all = steps.map(|step| step * STEP_MS);
    all.filter(|t| *t > recent_ms || t.rem_euclid(EARLIER_STEP_MS) == 0).collect()
}

/// Stores the samples of some series at these times, and tries again as long as that may help.
async fn append(
    appender: &dyn Append,
    series: &[&DemoSeries],
    times_ms: &[TimestampMs],
) -> Result<(), Failure> {
    let with_samples = |series: &&DemoSeries| TimeSeries {
        labels: series.labels.clone(),
        samples: series.samples(times_ms.iter().copied()).collect(),
        histograms: vec![],
    };
    let series: Vec<TimeSeries> = series.iter().map(with_samples).collect();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match appender.append(&TenantId::anonymous(), &series).await {
            Err(failure) if failure.is_retryable() && Instant::now() < deadline => {
                jitter::sleep(PAUSE).await;
            }
            appended => return appended.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hour_goes_on_where_the_one_before_ended() {
        let (start_ms, end_ms) = (7 * HOUR_MS + 1, 15 * HOUR_MS + 45_000);
        let recent_ms = end_ms - RECENT_MS;
        let whole = times(start_ms, end_ms, recent_ms);
        let hours = (0..9).map(|hour| start_ms + hour * HOUR_MS);
        let pieces =
            hours.flat_map(|from_ms| times(from_ms, end_ms.min(from_ms + HOUR_MS), recent_ms));
        assert_eq!(pieces.collect::<Vec<_>>(), whole);
        assert_eq!(whole.first(), Some(&(7 * HOUR_MS + 60_000)));
        assert_eq!(whole.last(), Some(&(15 * HOUR_MS + 30_000)));
        assert!(whole.is_sorted_by(|a, b| a < b));
        assert_eq!(whole.iter().filter(|t| **t > recent_ms).count(), 740);
    }

    #[test]
    fn live_samples_continue_the_stored_ones() {
        let (start_ms, end_ms) = (HOUR_MS + 7_000, 2 * HOUR_MS + 7_000);
        let mut live: Vec<_> = (start_ms..=end_ms).step_by(5_000).map(newest_sample_ms).collect();
        live.dedup();
        assert_eq!(live, times(HOUR_MS - 1, end_ms, 0));
    }
}
