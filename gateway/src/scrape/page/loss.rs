//! Reports samples of a successful scrape that are not stored, as the `lastError` of its target.
//!
//! Samples are written after the scrape, together with those of other targets, and ingesters only count what they refuse.
//! A refused series gets no ref, so the targets that have lost series are those whose new series the cache still does not
//! know.

use std::sync::Arc;

use chassis::limits::HISTOGRAM_BUCKETS_MAX;
use model::TimestampMs;
use model::sample::is_stale;
use parking_lot::Mutex;

use super::samples::{RowSeries, SampleRow, TargetSamples};
use crate::append::checked;
use crate::distribute::Distributor;
use crate::rejections::{InvalidHistogram, Rejections};

/// Separates the limit in an ingester's message from an example series, which may belong to another target. Released ingesters
/// send both in one text.
const EXAMPLE_MARK: &str = ", and there is no room for series";

/// Series that are looked up while the cache is locked.
const PROBES_AT_ONCE: usize = 512;

/// Why samples of a target's newest scrape are not stored, if any are not. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct StorageLoss(Arc<Mutex<(TimestampMs, Option<String>)>>);

impl StorageLoss {
    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().1.clone()
    }

    /// Records the result of storing the scrape at `at_ms`, unless that of a newer one is known.
    pub(super) fn set(&self, at_ms: TimestampMs, error: Option<String>) {
        let mut newest = self.0.lock();
        if newest.0 <= at_ms {
            *newest = (at_ms, error);
        }
    }
}

/// Describes the limit to which a write has lost samples; `None` if it has lost none to a limit.
pub(super) fn exceeded_limit(rejections: &Rejections) -> Option<String> {
    let reason = rejections.by_reason().map(|(reason, _)| reason).find(|it| it.is_limit())?;
    let first = rejections.first().filter(|first| first.reason == reason);
    Some(match first.and_then(|first| first.text.split_once(EXAMPLE_MARK)) {
        Some((limit, _)) => format!("{limit} ({})", reason.id()),
        None => format!("a limit is exceeded ({})", reason.id()),
    })
}

/// The error of a scrape whose samples were written in a write that exceeded `limit`; `None` if it has lost nothing.
pub(super) fn lost_to(
    limit: &str,
    scraped: &[TargetSamples],
    distributor: &Distributor,
) -> Option<String> {
    let (routes, mut found, mut lost) = (distributor.followed_routes(), Vec::new(), 0);
    for samples in scraped {
        let version = distributor.rules_version(&samples.target.tenant);
        // The stale marker of a series that was never stored is no loss.
        let is_new =
            |row: &&SampleRow| matches!(row.series, RowSeries::New(_)) && !is_stale(row.value);
        for rows in samples.rows.chunks(PROBES_AT_ONCE) {
            let new: Vec<_> = rows.iter().filter(is_new).map(|row| row.print).collect();
            lost += new.len() - distributor.cache().probe(&routes, version, &new, &mut found);
        }
        let histograms = samples.histograms.iter().map(|it| checked(it, HISTOGRAM_BUCKETS_MAX));
        lost += histograms.filter(|it| matches!(it, Err(InvalidHistogram::TooMany { .. }))).count();
    }
    (lost > 0).then(|| format!("{lost} series of the last scrape were not stored: {limit}"))
}
