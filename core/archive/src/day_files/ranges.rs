//! Ranges of metric names: the units in which a day is merged and rewritten.
//!
//! ```text
//!  0-<id>.parquet                the version file: no rows
//!  <id>-00000.parquet            the first range, which starts at the empty name
//!  m6e6f6465-<id>-00000.parquet  the range that starts at `node`
//! ```
//!
//! A file's name has the start of its range. So names ascend as series do, whichever merge has written each file, and
//! readers need not know about ranges.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::delta::DataFile;

/// The longest start of a range, in bytes. It takes twice as many in a file name.
const START_BYTES_MAX: usize = 64;

/// Sorts after all UUIDs.
const RANGE_PREFIX: &str = "m";

/// Sorts before all UUIDs.
pub(super) const VERSION_PREFIX: &str = "0-";

/// Consecutive metric names. The default has all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricRange {
    /// The least name in it.
    pub start: String,
    /// The least name after it.
    pub end: Option<String>,
}

/// All metric names, divided into ranges. The default has one range.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetricRanges {
    /// The starts of all ranges but the first, ascending.
    cuts: Vec<String>,
}

impl MetricRange {
    /// The greatest start of a range that contains `metric`.
    #[must_use]
    pub fn start_for(metric: &str) -> &str {
        &metric[..metric.floor_char_boundary(START_BYTES_MAX)]
    }

    /// Whether it contains `metric`.
    #[must_use]
    pub fn contains(&self, metric: &str) -> bool {
        self.start.as_str() <= metric && !self.ends_before(metric)
    }

    /// Whether all of its names are less than `metric`.
    #[must_use]
    pub fn ends_before(&self, metric: &str) -> bool {
        self.end.as_deref().is_some_and(|end| end <= metric)
    }

    /// Whether a file can have series of it.
    #[must_use]
    pub fn overlaps(&self, file: &DataFile) -> bool {
        self.start <= file.statistics.metric_max && !self.ends_before(&file.statistics.metric_min)
    }
}

impl MetricRanges {
    /// The ranges in which these files were written, joined so that each file lies in one. They may be of several tables.
    /// Each range has at least one file, if there are any.
    pub fn of_files<'a>(files: impl IntoIterator<Item = &'a DataFile>) -> Self {
        let files = files.into_iter().filter(|file| !is_version_file(file));
        let extents: BTreeSet<_> =
            files.map(|file| (start_of(file), file.statistics.metric_max.as_str())).collect();
        let (mut cuts, mut greatest) = (Vec::new(), None);
        for (start, metric_max) in extents {
            if greatest.is_some_and(|greatest: &str| greatest < start.as_str()) {
                cuts.push(start);
            }
            greatest = greatest.max(Some(metric_max));
        }
        Self { cuts }
    }

    /// The ranges for a writer whose series are all in `range`.
    #[must_use]
    pub fn of_range(range: &MetricRange) -> Self {
        Self { cuts: vec![range.start.clone()] }
    }

    /// How many ranges there are.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.cuts.len() + 1
    }

    /// The number of the range that contains `metric`.
    #[must_use]
    pub fn number_of(&self, metric: &str) -> usize {
        self.cuts.partition_point(|cut| cut.as_str() <= metric)
    }

    /// The number of the range of a file that [`Self::of_files`] was given. A version file has none.
    #[must_use]
    pub fn number_of_file(&self, file: &DataFile) -> Option<usize> {
        (!is_version_file(file)).then(|| self.number_of(&start_of(file)))
    }

    /// The range with this number.
    #[must_use]
    pub fn get(&self, number: usize) -> MetricRange {
        let start = number.checked_sub(1).and_then(|cut| self.cuts.get(cut));
        MetricRange {
            start: start.cloned().unwrap_or_default(),
            end: self.cuts.get(number).cloned(),
        }
    }
}

/// Whether a file has no rows, and only carries the version of its day.
#[must_use]
pub fn is_version_file(file: &DataFile) -> bool {
    let is_named = file.path.filename().is_some_and(|name| name.starts_with(VERSION_PREFIX));
    is_named && file.statistics.rows == 0
}

/// What the names of a range's files begin with.
pub(super) fn prefix_of(start: &str) -> String {
    if start.is_empty() {
        return String::new();
    }
    let mut prefix = RANGE_PREFIX.to_owned();
    for byte in start.bytes() {
        // Writing to a string cannot fail.
        let _ = write!(prefix, "{byte:02x}");
    }
    prefix + "-"
}

/// The start of a file's range.
fn start_of(file: &DataFile) -> String {
    let start = || {
        let (hex, _) = file.path.filename()?.strip_prefix(RANGE_PREFIX)?.split_once('-')?;
        let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
        String::from_utf8((0..hex.len()).step_by(2).map(byte).collect::<Option<_>>()?).ok()
    };
    start().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use object_store::path::Path;
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;
    use crate::delta::FileStatistics;

    fn file(start: &str, metric_max: &str, id: Uuid) -> DataFile {
        DataFile {
            path: Path::from(format!("day=2026-11-22/{}{id}-00000.parquet", prefix_of(start))),
            partition: BTreeMap::new(),
            bytes: 1,
            written_ms: 0,
            statistics: FileStatistics::new(1, start, metric_max),
            tags: BTreeMap::new(),
        }
    }

    #[test]
    fn ranges_are_joined_where_a_file_spans_them() {
        assert_eq!(prefix_of("node"), "m6e6f6465-");
        for (extents, cuts) in [
            (&[("", "b"), ("c", "d"), ("e", "e")][..], &["c", "e"][..]),
            (&[("c", "d"), ("e", "f")], &["e"]),
            (&[("", "b"), ("c", "d"), ("e", "f"), ("", "c")], &["e"]),
            (&[("", "b"), ("", "z")], &[]),
        ] {
            let files: Vec<_> = extents.iter().map(|it| file(it.0, it.1, Uuid::nil())).collect();
            assert_eq!(MetricRanges::of_files(&files).cuts, cuts, "{extents:?}");
        }
    }

    proptest! {
        #[test]
        fn names_ascend_as_the_starts_of_ranges_do(
            metrics in prop::array::uniform2("[ab/é]{0,3}|a{62}[aé]{0,4}"),
            ids in any::<[u128; 2]>(),
        ) {
            let starts = metrics.each_ref().map(|metric| MetricRange::start_for(metric));
            let [one, other] = [0, 1].map(|at| file(starts[at], "", Uuid::from_u128(ids[at])));
            prop_assert_eq!(start_of(&one), starts[0]);
            prop_assert!(starts[0] >= starts[1] || one.path < other.path);
            let version = Path::from(format!("day=2026-11-22/{VERSION_PREFIX}{}", Uuid::max()));
            prop_assert!(version < one.path);
        }
    }
}
