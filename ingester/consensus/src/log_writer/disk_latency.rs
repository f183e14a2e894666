//! How the disk under the raft log does, by how long it takes to sync.
//!
//! A slow disk costs a follower little: the others are a majority. A leader's clients wait for it, and for
//! all of its groups at once. So a node whose syncs stay slow says that others should lead, and goes on
//! saying so for a while, to avoid leader flapping. There may be other reasons not to lead.
//!
//! A leader that dies is replaced only if votes are synced in time, so the election timeout follows what syncs take
//! ([`crate::election`]).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Syncs that take longer on average are slow. A sender's request waits for one, a query for none.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// How much time slow syncs may take together before others should lead. Compactions and backups make a
/// disk slow for a moment, too.
const SLOW_TIME_MAX: Duration = Duration::from_secs(5);
/// How long after a slow sync others should still lead.
const RECOVERY_TIME: Duration = Duration::from_secs(5 * 60);
/// The newest sync makes up one part of so many of the average.
const AVERAGED: u32 = 4;
/// Syncs in a row that have to be slow before the disk counts as slow.
const SUSTAINED_SYNCS: usize = 4;

/// What is known of the syncs of a node's log. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct DiskLatency(Arc<Mutex<SyncTimes>>);

#[derive(Debug, Default)]
struct SyncTimes {
    /// When the sync began that is under way.
    began: Option<Instant>,
    /// When one began that took too long at the last look.
    overdue: Option<Instant>,
    average: Duration,
    /// How long the last ones took that had something to write.
    last: [Duration; SUSTAINED_SYNCS],
    /// The shortest sync of the slowest row lately, and when that row ended.
    sustained: Option<(Duration, Instant)>,
    /// What syncs have taken since the average became slow.
    slow: Duration,
    /// Until when others should lead because of its syncs.
    slow_until: Option<Instant>,
    /// Until when they should for another reason.
    avoids_leading_until: Option<Instant>,
}

impl DiskLatency {
    /// A sync begins, unless it has already.
    pub(crate) fn begin(&self, now: Instant) {
        self.0.lock().began.get_or_insert(now);
    }

    /// The sync has ended. Returns how long it took.
    pub(crate) fn end(&self, now: Instant) -> Duration {
        let mut times = self.0.lock();
        let took = times.began.take().map_or(Duration::ZERO, |began| now - began);
        times.average = (times.average * (AVERAGED - 1) + took) / AVERAGED;
        times.slow = if times.average > SLOW_SYNC { times.slow + took } else { Duration::ZERO };
        if times.slow >= SLOW_TIME_MAX {
            times.slow_until = Some(now + RECOVERY_TIME);
        }
        took
    }

    /// Notes a sync that had something to write, and ended at `now`.
    pub(crate) fn note_write(&self, now: Instant, took: Duration) {
        let mut times = self.0.lock();
        times.last.rotate_left(1);
        times.last[SUSTAINED_SYNCS - 1] = took;
        let shortest = times.last.into_iter().min().unwrap_or_default();
        let is_news = |(known, at)| shortest >= known || now - at >= RECOVERY_TIME;
        if times.sustained.is_none_or(is_news) {
            times.sustained = Some((shortest, now));
        }
    }

    /// How long a sync takes. It goes up after a few slow syncs in a row, not after one, and down only a while after
    /// the last of them.
    #[must_use]
    pub fn sync_time(&self) -> Duration {
        self.0.lock().sustained.map_or(Duration::ZERO, |(sustained, _)| sustained)
    }

    /// Whether syncs stay slow.
    #[must_use]
    pub fn is_slow(&self, now: Instant) -> bool {
        self.under_way(now) >= SLOW_TIME_MAX
            || self.0.lock().slow_until.is_some_and(|until| now < until)
    }

    /// As [`DiskLatency::is_slow`], without the time of recovery.
    #[must_use]
    pub fn is_still_slow(&self, now: Instant) -> bool {
        let has_slow_average = self.0.lock().slow >= SLOW_TIME_MAX;
        self.is_slow(now) && (has_slow_average || self.under_way(now) >= SLOW_TIME_MAX)
    }

    /// Others should lead until then, however fast the disk is.
    pub fn avoid_leading_until(&self, until: Instant) {
        let mut times = self.0.lock();
        times.avoids_leading_until = times.avoids_leading_until.max(Some(until));
    }

    /// Whether others should lead.
    #[must_use]
    pub fn should_not_lead(&self, now: Instant) -> bool {
        self.is_slow(now) || self.avoids_leading(now)
    }

    /// Whether others should lead for no other reason than slow syncs.
    #[must_use]
    pub fn is_only_slow(&self, now: Instant) -> bool {
        self.is_slow(now) && !self.avoids_leading(now)
    }

    fn avoids_leading(&self, now: Instant) -> bool {
        self.0.lock().avoids_leading_until.is_some_and(|until| now < until)
    }

    /// For how long a sync has been under way that takes `timeout` and more, and did so at the last look. After a
    /// pause of the whole machine a sync looks as long as the pause, and ends at once.
    pub(crate) fn hangs(&self, now: Instant, timeout: Duration) -> Option<Duration> {
        let mut times = self.0.lock();
        let overdue = times.began.filter(|began| now - *began >= timeout);
        let before = std::mem::replace(&mut times.overdue, overdue);
        overdue.filter(|_| overdue == before).map(|began| now - began)
    }

    /// For how long the sync has been under way that has not ended.
    #[must_use]
    pub fn under_way(&self, now: Instant) -> Duration {
        self.0.lock().began.map_or(Duration::ZERO, |began| now - began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many syncs, each after the same pause.
    #[derive(Clone, Copy)]
    struct Syncs {
        count: u32,
        take_ms: u64,
        pause_ms: u64,
    }

    /// Has a disk sync; returns the time afterwards.
    fn sync(disk: &DiskLatency, mut now: Instant, syncs: Syncs) -> Instant {
        let took = Duration::from_millis(syncs.take_ms);
        for _ in 0..syncs.count {
            disk.begin(now);
            now += took;
            assert_eq!(disk.end(now), took);
            now += Duration::from_millis(syncs.pause_ms);
        }
        now
    }

    #[test]
    fn a_disk_that_stays_slow_leads_nothing_until_it_has_been_well_for_a_while() {
        let disk = DiskLatency::default();
        let fast = Syncs { count: 1_000, take_ms: 2, pause_ms: 1 };
        let now = sync(&disk, Instant::now(), fast);
        let now = sync(&disk, now, Syncs { count: 10, take_ms: 300, pause_ms: 1 });
        assert!(!disk.should_not_lead(now), "3 s");
        let now = sync(&disk, now, Syncs { count: 20, take_ms: 300, pause_ms: 1 });
        assert!(disk.should_not_lead(now), "9 s");
        let now = sync(&disk, now, fast);
        assert!(disk.should_not_lead(now), "it has just become well");
        assert!(!disk.should_not_lead(now + RECOVERY_TIME));
    }

    #[test]
    fn a_whim_is_forgiven_however_idle_the_node_is() {
        let disk = DiskLatency::default();
        let slow = Syncs { count: 1, take_ms: 3_000, pause_ms: 60_000 };
        let now = sync(&disk, Instant::now(), slow);
        let now = sync(&disk, now, Syncs { count: 100, take_ms: 2, pause_ms: 60_000 });
        assert!(!disk.should_not_lead(now));
    }

    #[test]
    fn what_syncs_take_is_known_after_a_few_of_them_and_forgotten_after_a_while() {
        let (disk, mut now) = (DiskLatency::default(), Instant::now());
        let mut after = |took_ms: &[u64], pause| {
            for took_ms in took_ms {
                now += Duration::from_millis(*took_ms);
                disk.note_write(now, Duration::from_millis(*took_ms));
            }
            now += pause;
            disk.sync_time().as_millis()
        };
        assert_eq!(after(&[2, 3, 2, 4], Duration::ZERO), 2);
        assert_eq!(after(&[900, 300, 800], Duration::ZERO), 4, "it may be a whim");
        assert_eq!(after(&[310], Duration::ZERO), 300);
        assert_eq!(after(&[2; 100], RECOVERY_TIME), 300, "it may come back");
        assert_eq!(after(&[2], Duration::ZERO), 2);
    }

    #[test]
    fn a_fast_disk_leads_nothing_while_there_is_another_reason() {
        let (disk, now) = (DiskLatency::default(), Instant::now());
        let later = |seconds| now + Duration::from_secs(seconds);
        disk.avoid_leading_until(later(30));
        disk.avoid_leading_until(later(10));
        assert!(disk.should_not_lead(later(29)) && !disk.is_slow(later(29)));
        disk.begin(now);
        assert_eq!([29, 30].map(|at| disk.is_only_slow(later(at))), [false, true]);
        disk.end(now);
        assert!(!disk.should_not_lead(later(30)));
    }

    #[test]
    fn a_sync_hangs_when_it_takes_too_long_at_two_looks() {
        let (disk, now) = (DiskLatency::default(), Instant::now());
        let timeout = Duration::from_secs(30);
        let hangs = |seconds| disk.hangs(now + Duration::from_secs(seconds), timeout);
        disk.begin(now);
        assert_eq!((hangs(1), hangs(40)), (None, None), "the machine stood still meanwhile");
        disk.end(now + Duration::from_secs(40));
        disk.begin(now + Duration::from_secs(41));
        assert_eq!((hangs(41), hangs(80)), (None, None), "this is another one");
        assert_eq!(hangs(81), Some(Duration::from_secs(40)));
    }

    #[test]
    fn a_sync_that_does_not_end_is_noticed_while_it_lasts() {
        let (disk, now) = (DiskLatency::default(), Instant::now());
        disk.begin(now);
        assert!(!disk.should_not_lead(now + Duration::from_secs(4)));
        let later = now + Duration::from_secs(7);
        assert!(disk.should_not_lead(later));
        assert_eq!(disk.under_way(later), Duration::from_secs(7));
        disk.end(later);
        assert_eq!(disk.under_way(later), Duration::ZERO);
    }
}
