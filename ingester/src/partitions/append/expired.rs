//! Refuses samples that no tier would keep, because an override gives their series a shorter retention than others.
//!
//! Labels are looked at only if a frame has samples that are older than the shortest of these.

use std::cell::RefCell;
use std::collections::HashMap;

use bytes::Bytes;
use cluster::{FrameRef, FrameView, RejectReason};
use head::refusal_text;
use model::time::format_duration;
use model::{Labels, SeriesRef, TenantId, TimestampMs};

use super::admission::Terms;
use super::bounds::FUTURE_MS_MAX;
use super::sift::{FirstRefused, Refused, sift};

impl Terms<'_> {
    /// Takes out of a frame what has expired from all tiers; `None` when nothing has.
    pub(super) fn cut_expired(
        &self,
        view: &FrameView<'_>,
        tenant: &TenantId,
    ) -> Option<(Bytes, Refused)> {
        let retention = self.retention.get();
        let own = retention.by_series.iter();
        let own = own.filter(|it| it.tenant.as_ref().is_none_or(|own| own == tenant));
        let shortest_ms = own.clone().map(|it| it.age_ms).min()?;
        let histograms = view.histogram_times();
        let times = view.runs().map(|(t, _)| t).chain(histograms.iter().copied());
        let newest_ms = times.clone().chain(self.moment.newest_ms);
        let newest_ms = newest_ms.fold(self.moment.extent.newest_ms, i64::max);
        let newest_ms = newest_ms.min(self.moment.now_ms.saturating_add(FUTURE_MS_MAX));
        let is_older = |t: TimestampMs, age_ms: i64| t < newest_ms.saturating_sub(age_ms);
        if !is_older(times.min()?, shortest_ms) {
            return None;
        }
        let new: Vec<&[u8]> = view.series().collect();
        let labels = |series: FrameRef| match series {
            FrameRef::Known(series) => self.head.labels(series),
            FrameRef::New(index) => Labels::from_encoded(new.get(index as usize)?).ok(),
        };
        let ages_ms = RefCell::new(HashMap::new());
        let age_ms = |series: FrameRef| -> Option<i64> {
            *ages_ms.borrow_mut().entry(series.encode()).or_insert_with(|| {
                let labels = labels(series)?;
                own.clone().find(|it| it.has(tenant, &labels)).map(|it| it.age_ms)
            })
        };
        let (rest, mut refused) = sift(view, tenant, |series, t| {
            let is_expired =
                is_older(t, shortest_ms) && age_ms(series).is_some_and(|age| is_older(t, age));
            is_expired.then_some(RejectReason::TooOld)
        });
        let FirstRefused { series, timestamp_ms, .. } = refused.first?;
        let why = format!(
            "too old sample (no tier keeps this series for more than {}; raise that in storage.archive to store older \
             ones)",
            format_duration(age_ms(series)?)
        );
        let no_ref = SeriesRef(SeriesRef::LIMIT);
        refused.text = Some(refusal_text(&why, no_ref, labels(series).as_ref(), timestamp_ms));
        Some((rest, refused))
    }
}
