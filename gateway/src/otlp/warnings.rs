//! The warnings about an OTLP request.

use cluster::RejectReason;
use model::TenantId;
use otlp::MergeDetector;
use parking_lot::Mutex;

use super::OtlpSource;
use crate::rejections::{Reason, Rejections};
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
        merged.into_iter().chain(truncated).collect()
    }
}
