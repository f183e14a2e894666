//! Start timestamps: since when a sample counts (`use-start-timestamps` of Prometheus).

use model::TimestampMs;

/// When a sample was taken and since when it counts; 0 where that is not known.
#[derive(Debug, Clone, Copy)]
pub(super) struct Times {
    pub(super) at_ms: TimestampMs,
    pub(super) start_ms: TimestampMs,
}

impl Times {
    /// Of the `i`-th of some samples.
    pub(super) fn of(timestamps_ms: &[TimestampMs], starts_ms: &[TimestampMs], i: usize) -> Self {
        let start_ms = starts_ms.get(i).copied().unwrap_or(0);
        Self { at_ms: timestamps_ms[i], start_ms }
    }

    /// Whether a counter began anew between the sample `before` and this one. A start at the very
    /// time of the sample before is that of a delta, unless that one's start is not known: then
    /// nothing is known about either.
    pub(super) const fn is_restart_after(self, before: Self) -> bool {
        if self.start_ms == 0 || self.start_ms >= self.at_ms || self.start_ms < before.at_ms {
            return false;
        }
        self.start_ms > before.at_ms || (before.start_ms != 0 && before.start_ms < before.at_ms)
    }

    /// Whether this sample counts what the one before has counted, but from another start.
    pub(super) const fn overlaps(self, before: Self) -> bool {
        self.start_ms != 0 && self.start_ms < before.at_ms && self.start_ms != before.start_ms
    }
}

/// The times of the samples of a window; there is one or more.
#[derive(Debug, Clone, Copy)]
pub(in crate::kernel) struct AllTimes<'a> {
    pub(in crate::kernel) timestamps_ms: &'a [TimestampMs],
    /// As long, or empty.
    pub(in crate::kernel) starts_ms: &'a [TimestampMs],
}

impl AllTimes<'_> {
    pub(super) fn at(&self, i: usize) -> Times {
        Times::of(self.timestamps_ms, self.starts_ms, i)
    }

    /// Whether the start timestamp of the `i`-th sample shows a restart since the previous one.
    pub(in crate::kernel) fn restarts_at(&self, i: usize) -> bool {
        i > 0 && self.at(i).is_restart_after(self.at(i - 1))
    }

    pub(super) fn first(&self) -> Times {
        self.at(0)
    }

    pub(super) fn last(&self) -> Times {
        self.at(self.timestamps_ms.len() - 1)
    }

    /// How many distances there are between them.
    pub(super) const fn intervals(&self) -> usize {
        self.timestamps_ms.len() - 1
    }

    /// Whether any of them counts what the one before has counted, but from another start.
    pub(super) fn overlap(&self) -> bool {
        !self.starts_ms.is_empty()
            && (1..self.timestamps_ms.len()).any(|i| self.at(i).overlaps(self.at(i - 1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn times(at_ms: i64, start_ms: i64) -> Times {
        Times { at_ms, start_ms }
    }

    #[test]
    fn restarts_are_seen_by_starts() {
        for (before, now, is_restart) in [
            (times(10, 0), times(20, 0), false),
            (times(10, 5), times(20, 5), false),
            (times(10, 5), times(20, 15), true),
            (times(10, 5), times(20, 10), true),
            (times(10, 0), times(20, 10), false),
            (times(10, 5), times(20, 20), false),
            (times(10, 0), times(20, 15), true),
        ] {
            assert_eq!(now.is_restart_after(before), is_restart, "{before:?} {now:?}");
        }
        assert!(times(20, 5).overlaps(times(10, 1)));
        assert!(!times(20, 5).overlaps(times(10, 5)));
        assert!(!times(20, 10).overlaps(times(10, 5)));
    }
}
