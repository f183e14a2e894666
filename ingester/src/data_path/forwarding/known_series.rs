//! The series of one partition as one storage gets them. Rules and labels are looked at once a series, not for each of
//! its samples.

use std::collections::HashMap;
use std::time::Duration;

use forward::{DropReason, RemoteStorage, SentSeries};
use head::Head;
use head::forwarding::{ForwardedFrame, ForwardedSeries};
use model::forwarded::ForwardedSample;
use model::{SeriesRef, TenantId};
use tokio::time::Instant;

/// The most series that are remembered. The others are relabeled again in each frame.
const SERIES_MAX: usize = 1 << 16;
/// How long they are: series that have ended make room for others. Shorter than the grace period before a ref is reused
/// ([`crate::data_path::ref_reuse`]).
const AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct KnownSeries {
    /// `None` for those that a rule drops.
    series: HashMap<SeriesRef, Option<SentSeries>>,
    since: Instant,
}

impl Default for KnownSeries {
    fn default() -> Self {
        Self { series: HashMap::new(), since: Instant::now() }
    }
}

impl KnownSeries {
    /// The samples of some frames, as they are sent. What is not sent is counted.
    pub(super) fn samples(
        &mut self,
        frames: &[ForwardedFrame],
        head: &Head,
        remote: &RemoteStorage,
    ) -> Vec<ForwardedSample<SentSeries>> {
        if self.since.elapsed() > AGE_MAX {
            *self = Self::default();
        }
        let mut sent = Vec::with_capacity(frames.iter().map(|frame| frame.samples.len()).sum());
        for ForwardedFrame { tenant, samples } in frames {
            // Those of a series stand together, as senders write them.
            for own in samples.chunk_by(|one, next| one.series == next.series) {
                match self.find(tenant, &own[0].series, head, remote) {
                    Ok(series) => {
                        sent.extend(own.iter().map(|sample| sample.of_series(series.clone())));
                    }
                    Err(DropReason::LostSeries)
                        if head.is_forwarded_elsewhere(&own[0].series, own[0].timestamp_ms) => {}
                    Err(reason) => own.iter().for_each(|sample| remote.drop_sample(sample, reason)),
                }
            }
        }
        sent
    }

    /// How a series is sent, or why it is not.
    fn find(
        &mut self,
        tenant: &TenantId,
        series: &ForwardedSeries,
        head: &Head,
        remote: &RemoteStorage,
    ) -> Result<SentSeries, DropReason> {
        let known = match series {
            ForwardedSeries::Known(series) => self.series.get(series),
            ForwardedSeries::New(_) => None,
        };
        if let Some(known) = known {
            return known.clone().ok_or(DropReason::DroppedSeries);
        }
        let labels = head.forwarded_labels(tenant, series).ok_or(DropReason::LostSeries)?;
        let sent = remote.series(tenant, &labels);
        if let ForwardedSeries::Known(series) = series
            && self.series.len() < SERIES_MAX
        {
            self.series.insert(*series, sent.clone());
        }
        sent.ok_or(DropReason::DroppedSeries)
    }
}
