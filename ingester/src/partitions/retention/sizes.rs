//! The bytes that count towards `--storage.retention.size`, also while partitions are split or moved.
//!
//! After a split, both halves first report all bytes, then an estimate from their number of series, and minutes later the final
//! size, each at its own time. Their sum can be too high at any of these stages. So until all sizes of a window are final, its
//! count follows writes and compaction, but no step of a split raises it.

use std::collections::BTreeMap;

use head::split::Ownership;

use crate::partitions::LocalPartition;

/// The sizes that one replica reports.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaSizes {
    stage: SplitStage,
    /// The sizes of this window and of later ones are estimates.
    estimated_from_hour: Option<i32>,
    windows: BTreeMap<i32, u64>,
}

/// The progress of a replica in its last split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SplitStage {
    replica: u64,
    epoch: u64,
    foreign_from_page: Option<u32>,
    /// Whether the replica's sizes may include series of another partition.
    is_shared: bool,
}

/// The sizes of one window in all replicas.
#[derive(Debug, Clone, Copy, Default)]
struct WindowSize {
    exact: u64,
    estimated: u64,
    /// The largest of the shared sizes, since the others may be the same bytes.
    shared: u64,
    /// The number of replicas whose size is not final.
    pending: usize,
    /// The size that the window would have without splits.
    ceiling: u64,
}

/// Counts the bytes of each window of a node.
#[derive(Debug, Default)]
pub(crate) struct SizeCounter {
    stages: Vec<SplitStage>,
    windows: BTreeMap<i32, WindowSize>,
}

impl ReplicaSizes {
    /// Reads the sizes of `local`. `table_epoch` is its ownership epoch in the cluster's table, which a replica may lag behind.
    pub(crate) fn of(local: &LocalPartition, table_epoch: u64) -> Self {
        let head = local.group.machine();
        let ownership = head.ownership();
        let windows = head.window_bytes();
        let Ownership { epoch, foreign_from_page, foreign_from_hour, .. } = ownership;
        let is_stale = epoch < table_epoch || head.ownership() != ownership;
        let is_shared = is_stale || (epoch > 0 && foreign_from_page.is_some());
        let replica = local.group.id().replica;
        let stage = SplitStage { replica, epoch, foreign_from_page, is_shared };
        Self { stage, estimated_from_hour: foreign_from_hour, windows }
    }

    fn add_to(&self, windows: &mut BTreeMap<i32, WindowSize>) {
        for (hour, bytes) in &self.windows {
            let window = windows.entry(*hour).or_default();
            if self.stage.is_shared {
                window.shared = window.shared.max(*bytes);
                window.pending += 1;
            } else if self.estimated_from_hour.is_some_and(|first| first <= *hour) {
                window.estimated += bytes;
                window.pending += 1;
            } else {
                window.exact += bytes;
            }
        }
    }
}

impl WindowSize {
    const fn sum(self) -> u64 {
        self.exact + self.estimated + self.shared
    }
}

impl SizeCounter {
    /// Takes the current sizes of the replicas that count.
    pub(crate) fn update(&mut self, replicas: &[ReplicaSizes]) {
        let stages: Vec<SplitStage> = replicas.iter().map(|replica| replica.stage).collect();
        let is_same_stage = stages == self.stages;
        let mut windows = BTreeMap::new();
        for replica in replicas {
            replica.add_to(&mut windows);
        }
        for (hour, now) in &mut windows {
            now.ceiling = self.ceiling(*hour, *now, is_same_stage).max(now.exact);
        }
        *self = Self { stages, windows };
    }

    /// The bytes that count for the window that begins at `hour`.
    pub(crate) fn bytes(&self, hour: i32) -> u64 {
        self.windows.get(&hour).map_or(0, |window| window.sum().min(window.ceiling))
    }

    fn ceiling(&self, hour: i32, now: WindowSize, is_same_stage: bool) -> u64 {
        match self.windows.get(&hour) {
            _ if now.pending == 0 => now.exact,
            Some(before) if is_same_stage && before.pending == now.pending => {
                (before.ceiling + now.sum()).saturating_sub(before.sum())
            }
            Some(before) => before.ceiling,
            None if is_same_stage => now.sum(),
            // After a restart, any two kinds of sizes may overlap.
            None if self.windows.is_empty() => now.estimated.max(now.shared),
            None => now.exact + now.estimated.max(now.shared),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, Copy)]
    enum Size {
        Exact(u64),
        Shared(u64),
        Estimated(u64),
    }
    use Size::{Estimated, Exact, Shared};

    fn replica(replica: u64, size: Size) -> ReplicaSizes {
        let (Exact(bytes) | Shared(bytes) | Estimated(bytes)) = size;
        let is_shared = matches!(size, Shared(_));
        ReplicaSizes {
            stage: SplitStage { replica, epoch: 1, foreign_from_page: None, is_shared },
            estimated_from_hour: matches!(size, Estimated(_)).then_some(0),
            windows: [(0, bytes)].into(),
        }
    }

    fn count(counter: &mut SizeCounter, sizes: &[Size]) -> u64 {
        let replicas: Vec<_> = (0..).zip(sizes).map(|(id, size)| replica(id, *size)).collect();
        counter.update(&replicas);
        counter.bytes(0)
    }

    #[test]
    fn writes_raise_the_count_at_every_stage_of_a_split_and_its_steps_do_not() {
        let mut counter = SizeCounter::default();
        assert_eq!(count(&mut counter, &[Exact(100)]), 100);
        for (sizes, expected) in [
            ([Shared(100), Shared(100)], 100),
            ([Shared(110), Shared(100)], 110),
            ([Shared(110), Estimated(50)], 110),
            ([Estimated(65), Estimated(50)], 110),
            ([Estimated(70), Estimated(55)], 120),
            ([Exact(105), Estimated(55)], 120),
            ([Exact(110), Estimated(55)], 125),
            ([Exact(110), Exact(15)], 125),
        ] {
            assert_eq!(count(&mut counter, &sizes), expected, "{sizes:?}");
        }
    }

    #[test]
    fn a_restart_during_a_split_counts_no_bytes_twice() {
        for (sizes, expected) in [
            ([Shared(100), Shared(100)], 100),
            ([Shared(100), Estimated(50)], 100),
            ([Estimated(50), Estimated(50)], 100),
            ([Exact(90), Estimated(50)], 90),
        ] {
            assert_eq!(count(&mut SizeCounter::default(), &sizes), expected, "{sizes:?}");
        }
    }

    #[test]
    fn a_half_that_goes_to_another_node_no_longer_counts() {
        let mut counter = SizeCounter::default();
        let sizes = [Exact(100), Shared(100), Estimated(50), Exact(70)];
        assert_eq!(sizes.map(|size| count(&mut counter, &[size])), [100, 100, 50, 70]);
    }
}
