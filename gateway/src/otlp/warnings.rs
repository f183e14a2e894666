//! The warnings about an OTLP request.

use cluster::RejectReason;
use cluster::origins::OriginSample;
use model::TenantId;
use otlp::MergeDetector;
use parking_lot::Mutex;

use super::OtlpSource;
use crate::batch::Batch;
use crate::labels::shown;
use crate::origins::{Origins, PendingSample, Subject};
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
        origins: &Origins,
    ) -> Vec<Warning> {
        let duplicate = Reason::Ingester(RejectReason::DuplicateTimestamp);
        let has_duplicates = rejections.by_reason().any(|(reason, _)| reason == duplicate);
        let mut detector = detector.lock();
        let merged = detector.check(
            tenant.as_str(),
            self.body,
            &self.resources,
            self.options,
            has_duplicates,
        );
        let merged =
            merged.map(|it| Warning { kind: WarningKind::ResourcesMerged, text: it.to_string() });
        let merged = merged.or(self.sample(tenant, &detector, origins));
        drop(detector);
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
        let overwritten = overwritten.map(|text| Warning { kind: WarningKind::PointsMerged, text });
        merged.into_iter().chain(truncated).chain(points).chain(overwritten).collect()
    }

    /// Adds some points of each resource to the next comparison with other gateways, and returns the warning from the last one.
    fn sample(
        &self,
        tenant: &TenantId,
        detector: &MergeDetector,
        origins: &Origins,
    ) -> Option<Warning> {
        let (subject, mut warning) = (Subject::Resource, None);
        if !origins.has_room(subject) {
            return None;
        }
        detector.sample(self.body, &self.resources, &mut |it| {
            let sample =
                OriginSample { key: it.series, origin: it.origin, timestamp_ms: it.timestamp_ms };
            let (tenant, example) = (tenant.clone(), shown(it.metric).into_owned());
            if origins.add(PendingSample { sample, subject, tenant, sender: it.series, example }) {
                warning = subject.warning(&shown(it.metric));
            }
            origins.has_room(subject)
        });
        warning
    }

    /// Finds points that their partition would take for retries. `batch` has one location for each translated sample.
    pub(super) fn claim_milliseconds(&mut self, cache: &CacheView<'_>, batch: &Batch) {
        // Most batches need no lock.
        let (mut points, mut merged) = (None, None);
        for (i, sample) in self.translated.samples.iter().enumerate() {
            let Some(nanoseconds) = sample.nanoseconds else { continue };
            let points = points.get_or_insert_with(|| cache.recent_points());
            let point = PointIdentity { nanoseconds, request: 0 };
            if points.claim(batch.fingerprints[i].low64(), sample.timestamp_ms, point)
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
