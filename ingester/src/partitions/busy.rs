//! The time that a replica spends on applying entries and on scans, as a moving average.
//!
//! It is updated when it is read, so it needs no timer. Under a paused clock, work takes no time and the result is zero.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Work that is this old counts for about a third. Long enough to even out rules and dashboards that run every minute.
const SMOOTHING: Duration = Duration::from_secs(3 * 60);
/// Averages over less time are not reliable.
const SPAN_MIN: Duration = Duration::from_secs(2);

/// The busy time of one replica.
#[derive(Debug, Default)]
pub(crate) struct BusyMeter(Mutex<Sums>);

#[derive(Debug, Default)]
struct Sums {
    /// When they were last read, and under which ownership epoch.
    last: Option<(Instant, Option<u64>)>,
    span: Duration,
    apply: Duration,
    scan: Duration,
}

/// Averages, in thousandths of a core.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BusyReading {
    pub(crate) apply_millicores: u32,
    pub(crate) scan_millicores: u32,
    /// The ownership epoch, once they are reliable.
    pub(crate) measured_epoch: Option<u64>,
}

impl BusyMeter {
    pub(crate) fn add_scan(&self, took: Duration) {
        let mut sums = self.0.lock();
        sums.scan = sums.scan.saturating_add(took);
    }

    /// Adds the time for what was `applied` since the last call. The averages begin again with each ownership `epoch`, which
    /// is `None` during a split.
    pub(crate) fn read(&self, applied: Duration, epoch: Option<u64>, now: Instant) -> BusyReading {
        let mut sums = self.0.lock();
        let Some((at, _)) = sums.last.filter(|(_, known)| *known == epoch) else {
            *sums = Sums { last: Some((now, epoch)), ..Sums::default() };
            return BusyReading::default();
        };
        let passed = now.saturating_duration_since(at);
        // At least some weight remains after a long time without a call.
        let weight = (-passed.div_duration_f64(SMOOTHING).min(1.0)).exp();
        let (span, apply, scan) = (sums.span + passed, sums.apply + applied, sums.scan);
        let [span, apply, scan] = [span, apply, scan].map(|sum| sum.mul_f64(weight));
        *sums = Sums { last: Some((now, epoch)), span, apply, scan };
        let millicores = |sum: Duration| {
            u32::try_from(sum.as_micros() / span.max(SPAN_MIN).as_millis()).unwrap_or(u32::MAX)
        };
        BusyReading {
            apply_millicores: millicores(apply),
            scan_millicores: millicores(scan),
            measured_epoch: epoch.filter(|_| span >= SPAN_MIN),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_time_is_averaged_and_begins_again_after_a_split() {
        let (meter, mut now) = (BusyMeter::default(), Instant::now());
        // Tenths of a core, after so many readings that are four seconds apart.
        let mut read = |count: u32, [apply_s, scan_s]: [u64; 2], epoch: u64| {
            let mut last = BusyReading::default();
            for _ in 0..count {
                now += Duration::from_secs(4);
                meter.add_scan(Duration::from_secs(scan_s));
                last = meter.read(Duration::from_secs(apply_s), Some(epoch), now);
            }
            let busy = [last.apply_millicores, last.scan_millicores];
            (busy.map(|millicores| (millicores + 50) / 100), last.measured_epoch)
        };
        assert_eq!(read(1, [9, 9], 0), ([0, 0], None), "the replay at a start does not count");
        assert_eq!(read(300, [2, 4], 0), ([5, 10], Some(0)));
        assert_eq!(read(45, [2, 0], 0), ([5, 4], Some(0)));
        assert_eq!(read(1, [2, 0], 7), ([0, 0], None));
        assert_eq!(read(1, [4, 0], 7), ([10, 0], Some(7)));
    }
}
