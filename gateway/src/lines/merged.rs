//! Finds the points of one request that have the same series and millisecond. Their partition takes equal values for a retry.
//!
//! Different texts can name one series, so points are compared by the ref of their series. For a new series, the cache has it
//! only after the write. A series that the cache has no room for is compared by its text.

use hashbrown::HashTable;
use model::TimestampMs;

use crate::batch::{BATCH_SERIES_MAX, Batch, ByteRange};
use crate::labels::shown;
use crate::series_cache::{CacheView, Fingerprint, SeriesLocation};
use crate::warnings::{Warning, WarningKind};

/// The points of a request so far.
#[derive(Debug, Default)]
pub(super) struct RequestPoints {
    /// Keyed hashes of series and millisecond.
    seen: HashTable<u64>,
    /// The points of series that the cache did not know.
    pending: Vec<Point>,
    /// The line of a point that repeats another one.
    merged: Option<ByteRange>,
}

#[derive(Debug, Clone, Copy)]
struct Point {
    print: Fingerprint,
    timestamp_ms: TimestampMs,
    line: ByteRange,
}

impl RequestPoints {
    /// Adds a batch that has been looked up. `points` has the timestamp and the line of each of its series.
    pub(super) fn add(
        &mut self,
        cache: &CacheView<'_>,
        batch: &Batch,
        points: impl Iterator<Item = (TimestampMs, ByteRange)>,
    ) {
        self.seen.reserve(batch.known, |key| *key);
        for (i, (timestamp_ms, line)) in points.enumerate() {
            let point = Point { print: batch.fingerprints[i], timestamp_ms, line };
            match batch.locations[i] {
                _ if batch.series[i].is_surplus => {}
                None => self.pending.push(point),
                location => self.compare(cache, point, location),
            }
        }
    }

    /// Its memory, roughly.
    pub(super) fn bytes(&self) -> usize {
        (self.seen.capacity() + self.pending.len()) * size_of::<u64>()
            + self.pending.capacity() * size_of::<Point>()
    }

    #[inline]
    fn compare(&mut self, cache: &CacheView<'_>, point: Point, location: Option<SeriesLocation>) {
        let series = match location {
            Some(it) if it.position == SeriesLocation::DROPPED_BY_TENANT => return,
            Some(it) => (u64::from(it.position) << 32) | u64::from(it.series.0),
            None => point.print.low64(),
        };
        let parts = [series.to_le_bytes(), point.timestamp_ms.to_le_bytes()];
        let key = cache.hasher().fingerprint(parts.as_flattened()).low64();
        if self.seen.find(key, |seen| *seen == key).is_some() {
            self.merged = self.merged.or(Some(point.line));
        } else {
            self.seen.insert_unique(key, key, |seen| *seen);
        }
    }

    /// Call it when the request is stored.
    pub(super) fn warning(&mut self, cache: &CacheView<'_>, body: &[u8]) -> Option<Warning> {
        let (pending, mut locations) = (std::mem::take(&mut self.pending), Vec::new());
        for points in pending.chunks(BATCH_SERIES_MAX) {
            let prints: Vec<Fingerprint> = points.iter().map(|point| point.print).collect();
            cache.probe(&prints, &mut locations);
            for (point, location) in points.iter().zip(&locations) {
                self.compare(cache, *point, *location);
            }
        }
        // Protobuf has no lines.
        let line = shown(self.merged?.of(body).trim_ascii());
        let example = if line.is_empty() { String::new() } else { format!(": {line:?}") };
        let text = format!(
            "the request has several points of one series in one millisecond, and only the first is stored; add a label that \
             distinguishes them and that the URL does not replace, or aggregate them in the sender{example}"
        );
        Some(Warning { kind: WarningKind::PointsMerged, text })
    }
}
