//! Claims a millisecond for each point of a request in the gateway's [recent points](crate::series_cache::recent_points).
//!
//! Different texts can name one series, so a point is claimed by the ref of its series. A new series has none yet: its points
//! are claimed by their text, and again after the write.

use model::TimestampMs;
use xxhash_rust::xxh3::xxh3_64;

use crate::batch::{BATCH_SERIES_MAX, Batch, ByteRange};
use crate::labels::shown;
use crate::series_cache::recent_points::{MillisecondClaim, PointIdentity, RecentPoints};
use crate::series_cache::{CacheView, Fingerprint, SeriesLocation};
use crate::warnings::{Warning, WarningKind};

/// The number of milliseconds that a point without a timestamp may choose from.
const ASSIGNED_RANGE_MS: TimestampMs = 100;

/// The claims of one request. It may be read more than once, but each point is claimed only the first time.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// Its number among the recent points, from the first batch on.
    request: Option<u32>,
    /// The number of points that have been read in this pass.
    read: usize,
    /// The same for the longest pass.
    claimed: usize,
    /// The points that did not get their own millisecond, by number, with the one that they got instead.
    displaced: Vec<(usize, Option<TimestampMs>)>,
    /// The points of series that the cache did not know.
    pending: Vec<(Fingerprint, Point)>,
    /// The line of a point that is merged with another one.
    merged: Option<ByteRange>,
}

/// The point of one series of a batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Point {
    pub(super) timestamp_ms: TimestampMs,
    /// As in [`PointIdentity`].
    pub(super) nanoseconds: u32,
    pub(super) line: ByteRange,
}

impl Claims {
    pub(super) const fn rewind(&mut self) {
        self.read = 0;
    }

    /// Claims the points of a batch that has been looked up, one for each series. Returns those that did not get their own
    /// millisecond: the position in the batch, and the millisecond that they got instead, if any.
    pub(super) fn add(
        &mut self,
        cache: &CacheView<'_>,
        batch: &Batch,
        points: impl Iterator<Item = Point>,
    ) -> Vec<(usize, Option<TimestampMs>)> {
        let mut recent = cache.recent_points();
        let request = *self.request.get_or_insert_with(|| recent.next_request());
        let first = self.read;
        for (i, point) in points.enumerate().skip(self.claimed - first) {
            let (print, location) = (batch.fingerprints[i], batch.locations[i]);
            if location.is_some_and(|it| it.position == SeriesLocation::DROPPED_BY_TENANT) {
                continue;
            }
            let series = location.map_or(print.low64(), series_hash);
            let claimed_ms = match point.nanoseconds {
                PointIdentity::NO_TIMESTAMP => assign(&mut recent, print, location, point, request),
                _ => self.claim(&mut recent, series, point, request),
            };
            if claimed_ms != Some(point.timestamp_ms) {
                self.displaced.push((first + i, claimed_ms));
            }
            if let (None, Some(timestamp_ms)) = (location, claimed_ms) {
                self.pending.push((print, Point { timestamp_ms, ..point }));
            }
        }
        drop(recent);
        self.read += batch.series.len();
        self.claimed = self.claimed.max(self.read);
        let displaced = &self.displaced[self.displaced.partition_point(|(n, _)| *n < first)..];
        let displaced = displaced.iter().take_while(|(n, _)| *n < self.read);
        displaced.map(|(n, claimed_ms)| (n - first, *claimed_ms)).collect()
    }

    #[inline]
    fn claim(
        &mut self,
        recent: &mut RecentPoints,
        series: u64,
        point: Point,
        request: u32,
    ) -> Option<TimestampMs> {
        let Point { timestamp_ms, nanoseconds, line } = point;
        let identity = PointIdentity { nanoseconds, request };
        match recent.claim(series, timestamp_ms, identity) {
            MillisecondClaim::Granted => Some(timestamp_ms),
            // InfluxDB also merges points with exactly the same timestamp, so they only cause a warning.
            MillisecondClaim::Repeated => {
                self.merged = self.merged.or(Some(line));
                Some(timestamp_ms)
            }
            MillisecondClaim::Taken => None,
        }
    }

    /// Its memory, roughly.
    pub(super) const fn bytes(&self) -> usize {
        self.pending.capacity() * size_of::<(Fingerprint, Point)>()
            + self.displaced.capacity() * size_of::<(usize, Option<TimestampMs>)>()
    }

    /// Call it when the request is stored.
    pub(super) fn warning(&mut self, cache: &CacheView<'_>, body: &[u8]) -> Option<Warning> {
        let (request, mut locations) = (self.request?, Vec::new());
        for points in std::mem::take(&mut self.pending).chunks(BATCH_SERIES_MAX) {
            let prints: Vec<Fingerprint> = points.iter().map(|(print, _)| *print).collect();
            cache.probe(&prints, &mut locations);
            let mut recent = cache.recent_points();
            for ((_, point), location) in points.iter().zip(&locations) {
                let stored = location.filter(|it| it.position != SeriesLocation::DROPPED_BY_TENANT);
                let Some(series) = stored.map(series_hash) else { continue };
                let identity = PointIdentity { nanoseconds: point.nanoseconds, request };
                if recent.claim(series, point.timestamp_ms, identity) != MillisecondClaim::Granted {
                    self.merged = self.merged.or(Some(point.line));
                }
            }
        }
        // Protobuf has no lines.
        let line = shown(self.merged?.of(body).trim_ascii());
        let example = if line.is_empty() { String::new() } else { format!(": {line:?}") };
        let text = format!(
            "a series has several points in one millisecond, and only the first is stored; add a label that \
             distinguishes them and that the URL does not replace, or aggregate them in the sender{example}"
        );
        Some(Warning { kind: WarningKind::PointsMerged, text })
    }
}

/// The next free millisecond for a point without a timestamp. It is always claimed by the text too, because a concurrent
/// request may not know the series yet.
fn assign(
    recent: &mut RecentPoints,
    print: Fingerprint,
    location: Option<SeriesLocation>,
    point: Point,
    request: u32,
) -> Option<TimestampMs> {
    let identity = PointIdentity { nanoseconds: point.nanoseconds, request };
    let keys = [Some(print.low64()), location.map(series_hash)];
    (point.timestamp_ms..point.timestamp_ms + ASSIGNED_RANGE_MS).find(|time| {
        keys.iter()
            .flatten()
            .all(|key| recent.claim(*key, *time, identity) == MillisecondClaim::Granted)
    })
}

#[inline]
fn series_hash(location: SeriesLocation) -> u64 {
    xxh3_64(&((u64::from(location.position) << 32) | u64::from(location.series.0)).to_le_bytes())
}
