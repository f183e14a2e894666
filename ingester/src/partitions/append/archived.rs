//! Compares samples of days that have left the partition, or were imported, with the archive, which the head cannot do.
//!
//! | the archive has | the sample |
//! |---|---|
//! | the same sample | counts as written: the write is repeated |
//! | another value at its timestamp | is refused, as in the head |
//! | only a rollup from before it to after it | is refused: it could not be added |
//! | nothing | goes on to the head |
//!
//! If the store does not answer, the samples go on unchecked, unless their raw samples are known to expire or they may
//! conflict with an import: then the write is retried.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use archive::select::{ArchiveReader, Presence, SoughtSample, SoughtSeries, SoughtValue};
use cluster::{FrameRef, FrameView, RejectReason};
use head::{HistogramSample, each_histogram, refusal_text, why_refused};
use model::{Day, Failure, FailureKind, Labels, SeriesRef, TenantId, Tier, TimestampMs};
use tokio::sync::{Semaphore, watch};
use tracing::debug;

use super::Appender;
use super::admission::{Admitted, invalid};
use super::bounds::{FUTURE_MS_MAX, Moment};
use super::sift::{FirstRefused, Verdict, sift};
use crate::config::Config;

/// A day leaves no sooner than 26 hours after its end, so newer samples need a lookup only after an import.
const AGE_MS_MIN: i64 = 23 * 3_600_000;

/// Newer samples never wait for the store, however far an import or a restore extends.
const IMPORTED_AGE_MS_MIN: i64 = 5 * 60_000;

/// Frames that are looked up at a time. Each holds the labels of the series that it selects.
const LOOKUPS_MAX: usize = 4;

const DOWNSAMPLED: &str = "too old sample (the raw samples of its series have expired on that day, and no sample can be \
                           added between the first and the last one)";

/// The archive, as writes look at it. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct ArchiveLookup {
    /// Whether the node provides a reader once it has opened the archive.
    is_expected: bool,
    reader: watch::Sender<Option<ArchiveReader>>,
    slots: Arc<Semaphore>,
}

/// The samples of a frame whose days have left.
#[derive(Debug)]
struct LeftSamples {
    tenant: TenantId,
    /// By encoded [`FrameRef`].
    labels: HashMap<u32, Labels>,
    by_day: BTreeMap<Day, SoughtSeries>,
    /// Whether some of them may fall into a rollup without raw samples, or conflict with an import.
    needs_lookup: bool,
}

impl ArchiveLookup {
    pub(crate) fn of(config: &Config) -> Self {
        let (reader, slots) = (watch::Sender::new(None), Arc::new(Semaphore::new(LOOKUPS_MAX)));
        Self { is_expected: config.awaits_stored_retention, reader, slots }
    }

    pub(crate) fn set_reader(&self, reader: ArchiveReader) {
        self.reader.send_replace(Some(reader));
    }

    /// Whether the day of a sample at `t` may have left, or an import extends to it.
    pub(super) const fn may_have(
        &self,
        t: TimestampMs,
        now_ms: TimestampMs,
        reach_ms: TimestampMs,
    ) -> bool {
        self.is_expected && (t <= reach_ms || t < now_ms.saturating_sub(AGE_MS_MIN))
    }

    async fn look_up(&self, left: &mut LeftSamples) -> Result<(), Failure> {
        let mut reader = self.reader.subscribe();
        let reader = reader.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        let reader = reader.ok_or_else(|| unchecked("it is not open"))?;
        let snapshot = reader.snapshot_for_writes().await?;
        let days = snapshot.tier_days(&left.tenant, &[]).await?;
        left.needs_lookup |= left.by_day.keys().any(|day| !days.has(Tier::Raw, *day));
        let _slot = self.slots.acquire().await;
        for (day, sought) in &mut left.by_day {
            Box::pin(snapshot.look_up(&left.tenant, *day, sought)).await?;
        }
        Ok(())
    }
}

impl Appender {
    /// The time up to which samples are compared with imported ones.
    pub(super) fn checked_reach_ms(&self, now_ms: TimestampMs) -> TimestampMs {
        self.group.machine().reach_ms().min(now_ms.saturating_sub(IMPORTED_AGE_MS_MIN))
    }

    /// Takes out of a frame what the archive has, and what it could not add.
    ///
    /// # Errors
    /// When the archive does not answer, and a sample might be acknowledged without ever being visible.
    pub(super) async fn cut_archived(
        &self,
        mut admitted: Admitted,
        moment: Moment,
    ) -> Result<Admitted, Failure> {
        let closed = self.group.machine().closed().days;
        let reach_ms = self.checked_reach_ms(moment.now_ms);
        let left_ms = closed.left().end_ms().max(reach_ms);
        if admitted.oldest_ms > left_ms {
            return Ok(admitted);
        }
        let mut left = self.left_samples(&admitted.frame, left_ms, moment)?;
        if left.by_day.is_empty() {
            return Ok(admitted);
        }
        left.needs_lookup |= admitted.oldest_ms <= reach_ms;
        let looked = tokio::time::timeout(self.timeout / 2, self.archived.look_up(&mut left)).await;
        let failure = match looked {
            Ok(looked) => looked.err().map(|failure| unchecked(&failure.message)),
            Err(_) => Some(unchecked("it did not respond in time")),
        };
        match failure {
            Some(failure) if left.needs_lookup => return Err(failure),
            Some(error) => debug!(%error, "late samples are accepted unchecked"),
            None => {}
        }
        left.cut(&mut admitted)?;
        Ok(admitted)
    }

    /// The samples of `frame` up to `left_ms`.
    fn left_samples(
        &self,
        frame: &[u8],
        left_ms: TimestampMs,
        moment: Moment,
    ) -> Result<LeftSamples, Failure> {
        let view = FrameView::parse(frame).map_err(|error| invalid(&error))?;
        let tenant = TenantId::new(view.tenant()).map_err(|error| invalid(&error))?;
        let mut samples: BTreeMap<u32, Vec<(TimestampMs, SoughtValue)>> = BTreeMap::new();
        for (series, t, _, value) in view.floats().filter(|(_, t, _, _)| *t <= left_ms) {
            samples.entry(series).or_default().push((t, SoughtValue::Number(value)));
        }
        each_histogram(&view, |series, HistogramSample { t, value, .. }| {
            if t <= left_ms {
                let value = SoughtValue::Histogram(value);
                samples.entry(series.encode()).or_default().push((t, value));
            }
        });
        let (retention, new) = (self.retention.get(), view.series().collect::<Vec<_>>());
        let newest_ms = moment.extent.newest_ms.min(moment.now_ms.saturating_add(FUTURE_MS_MAX));
        let deletes = self.group.machine().delete_filter(&tenant);
        let (labels, by_day) = Default::default();
        let mut left = LeftSamples { tenant, labels, by_day, needs_lookup: false };
        for (series, samples) in samples {
            let labels = match FrameRef::decode(series) {
                FrameRef::Known(series) => self.group.machine().labels(series),
                FrameRef::New(at) => {
                    new.get(at as usize).and_then(|it| Labels::from_encoded(it).ok())
                }
            };
            let Some(labels) = labels else { continue };
            let own = retention.raw_by_series.iter().find(|it| it.has(&left.tenant, &labels));
            // The head rejects these. As duplicates they would be acknowledged, and then purged.
            let deleted = deletes.ranges(&labels);
            for (t, value) in samples.into_iter().filter(|(t, _)| !deleted.contains(*t)) {
                let is_expiring = own.is_some_and(|it| t < newest_ms.saturating_sub(it.age_ms));
                left.needs_lookup |= is_expiring;
                let sample = SoughtSample { t, value, is_expiring, presence: Presence::Absent };
                let of_day = left.by_day.entry(Day::of(t)).or_default();
                of_day.entry(labels.clone()).or_default().push(sample);
            }
            left.labels.insert(series, labels);
        }
        Ok(left)
    }
}

impl LeftSamples {
    /// Takes those out of the frame that the archive does not lack.
    fn cut(&self, admitted: &mut Admitted) -> Result<(), Failure> {
        let mut found: HashMap<(&Labels, TimestampMs), Presence> = HashMap::new();
        for (labels, samples) in self.by_day.values().flatten() {
            for sample in samples.iter().filter(|it| it.presence != Presence::Absent) {
                let presence = found.entry((labels, sample.t)).or_insert(sample.presence);
                *presence = sample.presence.max(*presence);
            }
        }
        if found.is_empty() {
            return Ok(());
        }
        let view = FrameView::parse(&admitted.frame).map_err(|error| invalid(&error))?;
        let labels = |series: FrameRef| self.labels.get(&series.encode());
        let (rest, mut refused) =
            sift(&view, &self.tenant, |series, t| match found.get(&(labels(series)?, t))? {
                Presence::Absent => None,
                Presence::Same => Some(Verdict::Written),
                Presence::Different => Some(RejectReason::DuplicateTimestamp.into()),
                Presence::Downsampled => Some(RejectReason::TooOld.into()),
            });
        refused.text = refused.first.map(|FirstRefused { reason, series, timestamp_ms }| {
            let why =
                if reason == RejectReason::TooOld { DOWNSAMPLED } else { why_refused(reason) };
            refusal_text(why, SeriesRef(SeriesRef::LIMIT), labels(series), timestamp_ms)
        });
        admitted.frame = rest;
        admitted.refused.push(refused);
        Ok(())
    }
}

fn unchecked(reason: &str) -> Failure {
    let text = format!(
        "samples of archived or imported days cannot be compared with the archive, retry: {reason}"
    );
    Failure::new(FailureKind::Unavailable, "err-varve-archive-away", text)
}
