//! Samples that this node cannot read, and no other one in its place: the archive gets everything beside them.

use head::WINDOW_HOURS;
use model::TimestampMs;
use serde::Serialize;

use crate::archiving::Archiver;

/// A window that stays in its partition because of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct DamagedWindow {
    /// Which partition.
    pub(crate) partition: u32,
    /// The beginning of the window.
    pub(crate) start_ms: TimestampMs,
    /// Its end.
    pub(crate) end_ms: TimestampMs,
    /// The first series that this is about.
    pub(crate) series: Vec<String>,
    /// Which section of `docs/errors.md` is about it.
    pub(crate) error_id: &'static str,
    /// What to do.
    pub(crate) error: &'static str,
}

impl Archiver {
    /// All of them, by partition and time.
    pub(crate) fn damaged_windows(&self) -> Vec<DamagedWindow> {
        let mut all = Vec::new();
        for local in self.node.partitions.all() {
            let head = local.group.machine();
            for (start_ms, series) in head.closed().days.kept() {
                let labels = series.iter().filter_map(|series| head.labels(*series));
                all.push(DamagedWindow {
                    partition: local.id.0,
                    start_ms,
                    end_ms: start_ms + i64::from(WINDOW_HOURS) * 3_600_000,
                    series: labels.map(|labels| labels.to_string()).collect(),
                    error_id: "err-varve-chunk-damaged",
                    error: "samples of these series cannot be read, so the archive lacks them, and queries that \
                         need them fail: exclude the series or the time range; check the disk",
                });
            }
        }
        all
    }
}
