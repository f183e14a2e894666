//! Refuses writes before the machine runs out of disk or memory, and takes them again by itself.
//!
//! What was acknowledged has to be applied, checkpointed and read from here on; all of that takes
//! disk and memory. So the gate closes while there is still some left, and only for new writes.
//!
//! ```text
//!  free disk   ≥ 2 × reserve   all is well
//!              ≥ 1 × reserve   checkpoints come early: each has some of the log go
//!              ≥ ½ × reserve   a leader takes no writes, and no copy of a partition comes here
//!              less            a follower takes from its leader only what is small
//! ```
//!
//! Other nodes lead meanwhile, and go on writing. So a follower has to refuse as well, or the log would break on what
//! is acknowledged elsewhere.
//!
//! Series take most of the memory. So new ones are refused first, by their [future size](pressure). The refusal is not
//! retryable, because a sender would repeat the whole request, and its known series would wait behind it. The exception is a
//! split that is about to make room: see [`deferral`]. Checkpoints also come early, because they free sealed chunks.

mod ballast;
mod deferral;
mod pressure;

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chassis::Tasks;
use chassis::memory::{ProcessMemory, needed_bytes, series_limit_bytes};
use chassis::sizing::MachineDefaults;
use model::{Failure, FailureKind};
use parking_lot::RwLock;
use tracing::{info, warn};

pub(crate) use ballast::Ballast;
use deferral::Deferral;
use pressure::Followers;
pub(crate) use pressure::Forecast;

/// Between two measurements. Short enough that neither fills up in between: at 100 MB/s that is
/// 50 MB, a fifth of the least reserve.
const INTERVAL: Duration = Duration::from_millis(500);
/// The same while less than [`SHORT_BYTES`] of memory are left for series, which can take that within a second.
const SHORT_INTERVAL: Duration = Duration::from_millis(50);
const SHORT_BYTES: u64 = 256 << 20;
/// The least reserve of free disk.
const RESERVE_BYTES: u64 = 256 << 20;
/// The reserve, as a part of the volume: 2 %.
const RESERVE_DIVISOR: u64 = 50;
/// What a follower takes while it has next to no room: who belongs to a group, that old samples may go. That is how
/// room is made.
const SMALL_BYTES: usize = 4 << 10;

/// Tells how much there is.
pub(crate) trait Measure: Debug + Send + Sync + 'static {
    /// What the volume has left; `None` when that cannot be told.
    fn disk(&self) -> Option<Disk>;
    /// Resident bytes of this process; `None` when that cannot be told.
    fn memory_bytes(&self) -> Option<u64>;
}

/// Room on a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Disk {
    /// Bytes that can still be written.
    pub(crate) free_bytes: u64,
    /// Its size.
    pub(crate) total_bytes: u64,
}

/// Asks the operating system.
#[derive(Debug)]
pub(crate) struct System {
    folder: PathBuf,
}

/// The gate. Clones are the same gate.
#[derive(Debug, Clone)]
pub(crate) struct Gate {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    measure: Box<dyn Measure>,
    last: RwLock<Figures>,
    /// What helps when the disk is full.
    relief: RwLock<String>,
    /// Why the node serves neither writes nor reads, however much room it has.
    suspension: RwLock<Option<Failure>>,
    deferral: Deferral,
    followers: Followers,
}

/// The process uses more memory than it may for something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the process and its growing series need {used_bytes} bytes of memory, {what} are accepted up to {limit_bytes} \
     (--ingester.memory-limit); give the node {} MiB, add nodes, or see /docs/operations/reduce.md#stop-a-cardinality-explosion",
    needed_bytes(*used_bytes) >> 20
)]
pub(crate) struct Shortage {
    /// What is refused.
    what: &'static str,
    used_bytes: u64,
    limit_bytes: u64,
}

/// What was measured last. What cannot be told is never short.
#[derive(Debug, Clone, Copy, Default)]
struct Figures {
    disk: Option<Disk>,
    memory_bytes: Option<u64>,
    /// The part of the resident memory that caches, queries and background work give up.
    yielding_bytes: u64,
    /// The memory that large scrapes need from time to time.
    scrape_bytes: u64,
    /// The most resident memory with which writes are accepted.
    limit_bytes: u64,
    /// The memory above that limit with which the samples of rules and scrapes are still accepted.
    headroom_bytes: u64,
    forecast: Forecast,
}

impl Disk {
    /// What has to be free for writes.
    fn reserve_bytes(self) -> u64 {
        RESERVE_BYTES.max(self.total_bytes / RESERVE_DIVISOR)
    }

    fn is_full(self) -> bool {
        self.free_bytes < self.reserve_bytes()
    }
}

impl Gate {
    /// An open gate. `memory_limit_bytes` is the most resident memory.
    pub(crate) fn new(measure: Box<dyn Measure>, memory_limit_bytes: u64) -> Self {
        let last = RwLock::new(Figures { limit_bytes: memory_limit_bytes, ..Figures::default() });
        let relief = RwLock::new("free disk space, or lower --storage.retention.time and run varve archive retention --apply".to_owned());
        let shared = Shared {
            measure,
            last,
            relief,
            suspension: RwLock::default(),
            deferral: Deferral::default(),
            followers: Followers::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Rejects writes and reads with `failure`, or ends that.
    pub(crate) fn suspend(&self, failure: Option<Failure>) {
        *self.shared.suspension.write() = failure;
    }

    /// What was passed to [`Self::suspend`].
    pub(crate) fn suspension(&self) -> Option<Failure> {
        self.shared.suspension.read().clone()
    }

    /// Has refusals say what helps when the disk is full.
    pub(crate) fn set_relief(&self, relief: String) {
        *self.shared.relief.write() = relief;
    }

    /// Whether a write may come in.
    ///
    /// # Errors
    /// `Unavailable` with the figures while it may not.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.check_within(self.last().limit_bytes)
    }

    /// As [`Self::check`], for the samples of rules and scrapes. No sender retries these, so a query must not displace them.
    pub(crate) fn check_own_samples(&self) -> Result<(), Failure> {
        let last = self.last();
        self.check_within(last.limit_bytes.saturating_add(last.headroom_bytes))
    }

    fn check_within(&self, limit_bytes: u64) -> Result<(), Failure> {
        self.suspension().map_or(Ok(()), Err)?;
        let Figures { disk, memory_bytes, .. } = self.last();
        if let Some(disk) = disk.filter(|disk| disk.is_full()) {
            return Err(Failure::new(
                FailureKind::Unavailable,
                "err-varve-disk-full",
                format!(
                    "the storage volume has {} bytes left, writes need {}; {}",
                    disk.free_bytes,
                    disk.reserve_bytes(),
                    self.shared.relief.read()
                ),
            ));
        }
        let shortage = shortage(memory_bytes, "writes", limit_bytes);
        shortage.map_or(Ok(()), |shortage| {
            let text = shortage.to_string();
            Err(Failure::new(FailureKind::Unavailable, "err-varve-memory-full", text))
        })
    }

    /// Why a write that may come in may not bring new series; `None` when it may.
    pub(crate) fn series_shortage(&self) -> Option<Shortage> {
        let last = self.last();
        shortage(last.projected_bytes(), "new series", series_limit_bytes(last.limit_bytes))
    }

    /// What is refused and why, if anything is: all writes, or only new series.
    pub(crate) fn refusal(&self) -> Option<String> {
        let of_writes = self.check().err().map(|failure| failure.message.into_owned());
        of_writes.or_else(|| self.series_shortage().map(|shortage| shortage.to_string()))
    }

    /// Whether it takes no writes.
    pub(crate) fn is_closed(&self) -> bool {
        self.check().is_err()
    }

    /// The last measurement of the storage volume.
    pub(crate) fn disk(&self) -> Option<Disk> {
        self.last().disk
    }

    /// Whether it is closed because the disk is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.last().disk.is_some_and(Disk::is_full)
    }

    /// Whether it is closed because the memory is full.
    pub(crate) fn is_memory_full(&self) -> bool {
        let last = self.last();
        last.memory_bytes > Some(last.limit_bytes)
    }

    /// Whether it will be closed soon, if nothing makes room.
    pub(crate) fn is_near(&self) -> bool {
        self.last().disk.is_some_and(|disk| disk.free_bytes / 2 < disk.reserve_bytes())
            || self.lacks_memory_for(0)
    }

    /// Whether new series would be refused if the process used `bytes` more.
    pub(crate) fn lacks_memory_for(&self, bytes: u64) -> bool {
        let Figures { memory_bytes, limit_bytes, .. } = self.last();
        memory_bytes
            .is_some_and(|used| used.saturating_add(bytes) > series_limit_bytes(limit_bytes))
    }

    /// The memory that is left for series, and the disk space that is left until the gate [is near](Self::is_near).
    pub(crate) fn free_bytes(&self) -> (u64, u64) {
        let last = self.last();
        let used_bytes = last.projected_bytes().unwrap_or_default();
        let memory = series_limit_bytes(last.limit_bytes).saturating_sub(used_bytes);
        let spare = |disk: Disk| disk.free_bytes.saturating_sub(2 * disk.reserve_bytes());
        (memory, last.disk.map_or(u64::MAX, spare))
    }

    /// The time until the next measurement.
    fn interval(&self) -> Duration {
        if self.lacks_memory_for(SHORT_BYTES) { SHORT_INTERVAL } else { INTERVAL }
    }

    /// Whether a follower has room for `bytes` more of the log. The others keep for it what it refuses.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let is_spent = |disk: Disk| disk.free_bytes < disk.reserve_bytes() / 2;
        bytes <= SMALL_BYTES || !self.last().disk.is_some_and(is_spent)
    }

    fn last(&self) -> Figures {
        *self.shared.last.read()
    }

    /// Measures with an unchanged limit.
    #[cfg(test)]
    pub(crate) fn measure(&self) {
        self.follow(&ProcessMemory::default());
    }

    /// Measures, and accordingly closes or opens the gate. It takes the limit of `memory`, if that has one.
    fn follow(&self, memory: &ProcessMemory) {
        let reason = |answer: &Result<(), Failure>| answer.as_ref().err().map(|failure| failure.id);
        let before = reason(&self.check());
        let disk = self.shared.measure.disk();
        let memory_bytes = self.shared.measure.memory_bytes();
        let limit_bytes = memory.limit_bytes().unwrap_or_else(|| self.last().limit_bytes);
        head::size_block_cache(limit_bytes, MachineDefaults::current().read_cache_bytes);
        let mut last = self.shared.last.write();
        *last = Figures {
            disk,
            memory_bytes,
            yielding_bytes: memory.yielding_bytes(),
            scrape_bytes: memory.scrape_bytes(),
            limit_bytes,
            headroom_bytes: memory.headroom_bytes(),
            forecast: last.forecast,
        };
        drop(last);
        let answer = self.check();
        if before == reason(&answer) {
            return;
        }
        match answer {
            Ok(()) => info!("writes are accepted again"),
            Err(failure) => warn!(reason = failure.id, "writes are rejected: {failure}"),
        }
    }

    /// Measures at once, and again and again until the node stops.
    pub(crate) fn watch(&self, memory: ProcessMemory, tasks: &Tasks) {
        self.follow(&memory);
        let (gate, ticker) = (self.clone(), tasks.ticker());
        let stopping = tasks.stopping();
        tasks.spawn("gate", async move {
            let mut stopping = std::pin::pin!(stopping);
            loop {
                tokio::select! {
                    () = &mut stopping => return,
                    () = ticker.next(gate.interval()) => gate.follow(&memory),
                }
            }
        });
    }
}

fn shortage(used_bytes: Option<u64>, what: &'static str, limit_bytes: u64) -> Option<Shortage> {
    let used_bytes = used_bytes.filter(|used_bytes| *used_bytes > limit_bytes)?;
    Some(Shortage { what, used_bytes, limit_bytes })
}

impl System {
    /// Measures the volume of `folder` and this process.
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder }
    }
}

/// The size of the volume that has `path`, or will have it.
#[must_use]
pub fn volume_bytes(path: &std::path::Path) -> Option<u64> {
    let path = std::path::absolute(path).ok()?;
    let disk = path.ancestors().find_map(|folder| System::new(folder.to_owned()).disk())?;
    Some(disk.total_bytes).filter(|bytes| *bytes > 0)
}

impl Measure for System {
    fn disk(&self) -> Option<Disk> {
        let volume = rustix::fs::statvfs(&self.folder).ok()?;
        Some(Disk {
            free_bytes: volume.f_bavail.saturating_mul(volume.f_frsize),
            total_bytes: volume.f_blocks.saturating_mul(volume.f_frsize),
        })
    }

    fn memory_bytes(&self) -> Option<u64> {
        // `VmRSS` in KiB; `statm` would need the page size.
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok().map(|kib| kib * 1_024)
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// A gate that has measured `resident_bytes`, and a disk with much room.
    pub(super) fn measured(resident_bytes: u64, limit_bytes: u64) -> Gate {
        let injected = Injected(Arc::new(Mutex::new((50 << 30, resident_bytes))));
        let gate = Gate::new(Box::new(injected), limit_bytes);
        gate.measure();
        gate
    }

    #[derive(Debug, Clone)]
    struct Injected(Arc<Mutex<(u64, u64)>>);

    impl Measure for Injected {
        fn disk(&self) -> Option<Disk> {
            Some(Disk { free_bytes: self.0.lock().0, total_bytes: 100 << 30 })
        }

        fn memory_bytes(&self) -> Option<u64> {
            Some(self.0.lock().1)
        }
    }

    #[test]
    fn the_gate_closes_before_anything_breaks_and_opens_by_itself() {
        let injected = Injected(Arc::new(Mutex::new((50 << 30, 1 << 20))));
        let gate = Gate::new(Box::new(injected.clone()), 2 << 20);
        for (free, used, closed_by) in [
            (50 << 30, 1 << 20, None),
            (1 << 30, 1 << 20, Some("err-varve-disk-full")),
            (3 << 30, 1 << 20, None),
            (3 << 30, 3 << 20, Some("err-varve-memory-full")),
            (1 << 30, 3 << 20, Some("err-varve-disk-full")),
            (3 << 30, 2 << 20, None),
        ] {
            *injected.0.lock() = (free, used);
            gate.measure();
            let refused = gate.check().err();
            assert_eq!(refused.as_ref().map(|failure| failure.id), closed_by, "{free} {used}");
            assert!(refused.is_none_or(|failure| failure.is_retryable()));
            assert_eq!(gate.is_disk_full(), closed_by == Some("err-varve-disk-full"));
            assert_eq!(gate.is_closed(), closed_by.is_some());
        }
    }

    #[test]
    fn as_memory_goes_new_series_are_refused_first() {
        let injected = Injected(Arc::new(Mutex::new((50 << 30, 0))));
        let gate = Gate::new(Box::new(injected.clone()), 85 << 20);
        let state = |used_mib: u64| {
            injected.0.lock().1 = used_mib << 20;
            gate.measure();
            (gate.is_near(), gate.series_shortage().is_some(), gate.check().is_err())
        };
        assert_eq!(state(80), (false, false, false));
        assert_eq!(state(81), (true, true, false));
        assert_eq!(state(86), (true, true, true));
        gate.shared.last.write().headroom_bytes = 1 << 20;
        assert!(gate.check_own_samples().is_ok());
        assert_eq!(state(87), (true, true, true));
        assert!(gate.check_own_samples().is_err());
        assert_eq!(state(80), (false, false, false));
    }

    #[test]
    fn as_room_goes_checkpoints_hurry_then_leaders_refuse_then_followers_do() {
        let injected = Injected(Arc::new(Mutex::new((0, 0))));
        let gate = Gate::new(Box::new(injected.clone()), u64::MAX);
        let state = |free_bytes: u64| {
            injected.0.lock().0 = free_bytes;
            gate.measure();
            let has_room = [SMALL_BYTES, SMALL_BYTES + 1].map(|bytes| gate.has_room(bytes));
            (gate.is_near(), gate.check().is_err(), has_room)
        };
        assert_eq!(state(4 << 30), (false, false, [true, true]));
        assert_eq!(state(3 << 30), (true, false, [true, true]));
        assert_eq!(state(1 << 30), (true, true, [true, true]));
        assert_eq!(state(1 << 29), (true, true, [true, false]));
        assert_eq!(state(4 << 30), (false, false, [true, true]));
    }

    #[test]
    fn memory_is_measured_more_often_when_little_is_left() {
        let injected = Injected(Arc::new(Mutex::new((50 << 30, 0))));
        let gate = Gate::new(Box::new(injected.clone()), 850 << 20);
        let interval = |used_mib: u64| {
            injected.0.lock().1 = used_mib << 20;
            gate.measure();
            gate.interval()
        };
        assert_eq!([500, 600].map(interval), [INTERVAL, SHORT_INTERVAL]);
    }

    #[test]
    fn the_system_can_be_measured() {
        let system = System::new(std::env::temp_dir());
        assert!(system.disk().is_some_and(|disk| disk.total_bytes >= disk.free_bytes));
        assert!(system.memory_bytes().is_some_and(|used| used > 1 << 20));
    }
}
