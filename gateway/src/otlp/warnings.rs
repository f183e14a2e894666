//! The warnings about an OTLP request.

use cluster::RejectReason;
use model::TenantId;
use otlp::{MergeDetector, merged_names};
use parking_lot::Mutex;

use super::OtlpSource;
use crate::batch::Batch;
use crate::labels::shown;
use crate::rejections::{Reason, Rejections};
use crate::series_cache::recent_points::{MillisecondClaim, PointIdentity};
use crate::series_cache::{CacheView, SeriesLocation};
use crate::warnings::{Warning, WarningKind};

impl OtlpSource<'_> {
    /// Call it once, when the request is stored.
    pub(crate) fn warnings(
        &self,
        tenant: &TenantId,
        rejections: &Rejections,
        detector: &Mutex<MergeDetector>,
    ) -> Vec<Warning> {
        let duplicate = Reason::Ingester(RejectReason::DuplicateTimestamp);
        let has_duplicates = rejections.by_reason().any(|(reason, _)| reason == duplicate);
        let merged = detector.lock().check(
            tenant.as_str(),
            self.body,
            &self.resources,
            self.options,
            has_duplicates,
        );
        let merged =
            merged.map(|it| Warning { kind: WarningKind::ResourcesMerged, text: it.to_string() });
        let truncated = self.truncated_label.get().map(|name| Warning {
            kind: WarningKind::TargetInfoTruncated,
            text: format!(
                "the label {name:?} of target_info is truncated or omitted, because the resource attributes exceed the \
                 label limits; shorten the attribute, or raise --limits.label-value-bytes-max or --limits.label-name-bytes-max"
            ),
        });
        let points = self.merged_metric.as_ref().map(|name| Warning {
            kind: WarningKind::PointsMerged,
            text: format!(
                "a series of {name:?} has several points within one millisecond, and only the first is stored; add an \
                 attribute that distinguishes the points, or record them in a histogram"
            ),
        });
        let overwritten = self.translated.overwritten.as_ref().map(|(attribute, metric)| {
            format!(
                "the point attribute {attribute:?} of metric {metric:?} is overwritten by a label of the same name, so points \
                 that differ only in it are merged; rename the attribute"
            )
        });
        // A metric's metadata is stored once a minute, so most requests are not read again.
        let names = match self.metadata.is_empty() {
            true => None,
            false => merged_names(self.body, self.options),
        };
        let translation = overwritten.into_iter().chain(names);
        let translation = translation.map(|text| Warning { kind: WarningKind::PointsMerged, text });
        merged.into_iter().chain(truncated).chain(points).chain(translation).collect()
    }

    /// Finds points that their partition would take for retries. `batch` has one location for each translated sample.
    pub(super) fn claim_milliseconds(&mut self, cache: &CacheView<'_>, batch: &Batch) {
        // Most batches need no lock.
        let (mut points, mut merged) = (None, None);
        for (i, sample) in self.translated.samples.iter().enumerate() {
            let Some(nanoseconds) = sample.nanoseconds else { continue };
            let points = points.get_or_insert_with(|| cache.recent_points());
            let point = PointIdentity { nanoseconds, ..PointIdentity::default() };
            if points.claim(batch.fingerprints[i], sample.timestamp_ms, point)
                == MillisecondClaim::Taken
                && batch.locations[i]
                    .is_none_or(|it| it.position != SeriesLocation::DROPPED_BY_TENANT)
            {
                merged = merged.or(Some(sample.metric));
            }
        }
        drop(points);
        if let (Some(metric), None) = (merged, &self.merged_metric) {
            let metadata = self.translator.metadata(metric, &mut self.translated);
            self.merged_metric =
                metadata.map(|it| shown(self.translated.text(it.family)).into_owned());
        }
    }
}
