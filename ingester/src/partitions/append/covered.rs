//! Removes the samples that the previous replica of an HA pair has covered, and answers [probes](Destination::PROBE_MS).
//!
//! After a failover, the new replica's first samples overlap with the stored ones. If its clock is ahead, even a newer timestamp
//! can be an older reading, which would look like a counter reset. So each series continues [`MARGIN_MS`] after its last sample
//! of the previous replica. The removed samples count as written, because the sender must not retry them.
//!
//! The leader remembers that last sample, so that the margin applies only once. If the leader changes before a series has passed
//! the time of the failover, the new leader applies the margin again.
//!
//! An older sample is kept if it lies in a gap of the stored series, with the same margin at both ends. The leader remembers the
//! current [`Span`] of each series. So a backlog needs few reads, and does not close the gap for its own remaining samples.

mod span;

use std::cell::OnceCell;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use chassis::problems::RefusedSeries;
use cluster::{Destination, FrameRef, FrameView, RejectReason};
use head::{Head, each_borrowed_histogram};
use model::recent_map::RecentMap;
use model::sample::is_stale;
use model::storage::StorageError;
use model::{Failure, SeriesRef, TenantId, TimestampMs};
use parking_lot::Mutex;

use super::admission::invalid;
use super::sift::{Refused, Verdict, sift};
use super::unknown;
use span::Span;

/// The clock skew between replicas that causes no counter reset.
const MARGIN_MS: i64 = 5_000;
/// The size of a generation of last samples: about a million series.
const LAST_SAMPLES_BYTES_MAX: usize = 16 << 20;
/// The size of a generation of spans: about half a million series.
const SPANS_BYTES_MAX: usize = 16 << 20;
/// The last samples are freed after they have been unused for this long.
const KEPT_MS: i64 = 15 * 60 * 1_000;

/// The recent failovers of a partition's series.
#[derive(Debug, Default)]
pub(super) struct Failovers {
    refused_series: RefusedSeries,
    hasher: RandomState,
    last_samples: Mutex<Option<LastSamples>>,
}

/// The timestamps of the previous replicas' last samples.
#[derive(Debug, Default)]
struct LastSamples {
    /// By the hash of the failover, the tenant and the labels, because a new series has no ref yet.
    by_series: RecentMap<TimestampMs, LAST_SAMPLES_BYTES_MAX>,
    /// The span that was last read of each series, by the same key.
    spans: RecentMap<Span, SPANS_BYTES_MAX>,
    used_ms: TimestampMs,
}

impl Failovers {
    pub(super) fn new(refused_series: RefusedSeries) -> Self {
        Self { refused_series, ..Self::default() }
    }

    /// Removes the covered samples from `frame`. `covered_ms` is as in [`Destination`].
    ///
    /// # Errors
    /// When the frame is invalid, or the stored samples cannot be read.
    pub(super) fn cut(
        &self,
        frame: Bytes,
        covered_ms: Option<TimestampMs>,
        head: &Head,
        now_ms: TimestampMs,
    ) -> Result<(Bytes, Option<Refused>), Failure> {
        self.last_samples.lock().take_if(|it| now_ms.saturating_sub(it.used_ms) > KEPT_MS);
        let Some(covered_ms) = covered_ms else { return Ok((frame, None)) };
        let view = FrameView::parse(&frame).map_err(|error| invalid(&error))?;
        let tenant = TenantId::new(view.tenant()).map_err(|error| invalid(&error))?;
        view.check_histograms().map_err(|error| invalid(&error))?;
        let has_histograms = view.histogram_count() > 0;
        if !has_histograms && view.runs().eq([(Destination::PROBE_MS, 1)]) {
            let verdict = self.answer_probe(&view, &tenant, covered_ms, head);
            let (rest, taken) = sift(&view, &tenant, |_, _| Some(verdict));
            return Ok((rest, Some(taken)));
        }
        // Any later sample is from the new replica.
        let previous_ms_max = covered_ms.saturating_add(Destination::UNREPORTED_MS_MAX);
        let affected_ms_max = previous_ms_max.saturating_add(MARGIN_MS);
        if !has_histograms && view.runs().all(|(timestamp_ms, _)| timestamp_ms > affected_ms_max) {
            return Ok((frame, None));
        }
        let new: Vec<_> = view.series().collect();
        let markers = staleness_markers(&view);
        let is_covered = |series: FrameRef,
                          timestamp_ms: TimestampMs|
         -> Result<bool, StorageError> {
            let labels;
            let encoded: &[u8] = match series {
                FrameRef::Known(known) => {
                    let Some(found) = head.labels(known) else { return Ok(false) };
                    labels = found;
                    labels.encoded()
                }
                FrameRef::New(index) => {
                    let Some(encoded) = new.get(index as usize) else { return Ok(false) };
                    encoded
                }
            };
            let key = self.hasher.hash_one((covered_ms, &tenant, encoded));
            let known = head.find_and_load(&tenant, encoded)?;
            let newest_ms = known.and_then(|known| head.series_newest_ms(known));
            let newest_ms = newest_ms.unwrap_or(TimestampMs::MIN);
            // If the series has already continued, its last sample of the previous replica can only be estimated.
            let current_ms = if newest_ms <= previous_ms_max { newest_ms } else { covered_ms };
            let last_ms = self.last_sample_ms(key, current_ms, now_ms);
            // A marker is no reading, and without it the series would linger in queries.
            let is_marker = markers.contains(&(series.encode(), timestamp_ms));
            let margin_ms = if is_marker { 0 } else { MARGIN_MS };
            let Some(known) = known.filter(|_| timestamp_ms < last_ms) else {
                return Ok(timestamp_ms <= last_ms.saturating_add(margin_ms));
            };
            let Span { range_ms, is_gap } = self.span(key, head, known, timestamp_ms, last_ms)?;
            Ok(!is_gap
                || timestamp_ms <= range_ms.start.saturating_add(margin_ms)
                || timestamp_ms >= range_ms.end.saturating_sub(MARGIN_MS))
        };
        let failure: OnceCell<StorageError> = OnceCell::new();
        let (rest, taken) = sift(&view, &tenant, |series, timestamp_ms| {
            if timestamp_ms > affected_ms_max || failure.get().is_some() {
                return None;
            }
            let covered = is_covered(series, timestamp_ms).map_err(|error| failure.set(error).ok());
            covered.ok()?.then_some(Verdict::Written)
        });
        failure
            .into_inner()
            .map_or(Ok((rest, Some(taken))), |error| Err(unknown(error.to_string())))
    }

    /// The span of `series` that contains `t`, as it was before the new replica wrote to it.
    fn span(
        &self,
        key: u64,
        head: &Head,
        series: SeriesRef,
        t: TimestampMs,
        last_ms: TimestampMs,
    ) -> Result<Span, StorageError> {
        let known = self.last_samples.lock().as_ref().and_then(|it| it.spans.get(key).cloned());
        if let Some(span) = known.filter(|it| it.range_ms.contains(&t)) {
            return Ok(span);
        }
        let span = Span::around(t, &head.timestamps_around(series, t)?, last_ms);
        self.last_samples.lock().get_or_insert_default().spans.insert(key, span.clone(), 0);
        Ok(span)
    }

    /// Returns the `current_ms` of the first call with `key`.
    fn last_sample_ms(
        &self,
        key: u64,
        current_ms: TimestampMs,
        now_ms: TimestampMs,
    ) -> TimestampMs {
        let mut last_samples = self.last_samples.lock();
        let last_samples = last_samples.get_or_insert_default();
        let last_ms = last_samples.by_series.get(key).copied().unwrap_or(current_ms);
        last_samples.by_series.insert(key, last_ms, 0);
        last_samples.used_ms = now_ms;
        last_ms
    }

    fn answer_probe(
        &self,
        view: &FrameView<'_>,
        tenant: &TenantId,
        since_ms: TimestampMs,
        head: &Head,
    ) -> Verdict {
        let series = head.find_series(tenant, view).pop().flatten();
        if series.and_then(|series| head.series_newest_ms(series)) >= Some(since_ms) {
            Verdict::Written
        } else if self.refused_series.own_tenants().iter().any(|it| it == tenant.as_str()) {
            RejectReason::TooFarInFuture.into()
        } else {
            RejectReason::TooOld.into()
        }
    }
}

/// The encoded series and the timestamp of each staleness marker.
fn staleness_markers(view: &FrameView<'_>) -> HashSet<(u32, TimestampMs)> {
    let floats = view.floats().filter(|(.., value)| is_stale(*value));
    let mut markers: HashSet<_> = floats.map(|(series, t, ..)| (series, t)).collect();
    each_borrowed_histogram(view, |series, sample| {
        if sample.value.is_stale() {
            markers.insert((series.encode(), sample.timestamp_ms));
        }
    });
    markers
}

#[cfg(test)]
mod tests {
    use cluster::frame::ExemplarRecord;
    use cluster::{AppendAck, FrameBuilder, Written};
    use head::command::encode_frames;
    use head::testing::{BASE_MS, TestHead, labels};
    use model::Histogram;
    use model::sample::STALE_NAN_BITS;

    use super::*;

    /// A head that has stored `frame`.
    fn head_with(frame: &[u8]) -> TestHead {
        let (mut rig, mut command) = (TestHead::new(), Vec::new());
        encode_frames([frame].into_iter(), &mut command);
        rig.apply(command);
        rig
    }

    /// The frame's floats: series and seconds after [`BASE_MS`], in order.
    fn floats(frame: &[u8]) -> Vec<(u32, i64)> {
        let view = FrameView::parse(frame).unwrap();
        let mut floats: Vec<_> =
            view.floats().map(|(series, t, _, _)| (series, (t - BASE_MS) / 1_000)).collect();
        floats.sort_unstable();
        floats
    }

    fn frame(samples: &[(FrameRef, i64)], new: &[&str]) -> Bytes {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        for name in new {
            builder.add_series(labels(&[("__name__", name)]).encoded());
        }
        for (series, second) in samples {
            builder.push(*series, BASE_MS + second * 1_000, 1.5);
        }
        builder.finish()
    }

    const fn known(series: u32) -> FrameRef {
        FrameRef::Known(SeriesRef(series))
    }

    #[test]
    fn each_series_goes_on_where_the_other_sender_has_left_it() {
        let new = FrameRef::New;
        // What the replica before has stored: the first series until 20 s, the second one until 10 s.
        let before = [(new(0), 10), (new(1), 10), (new(0), 20)];
        let rig = head_with(&frame(&before, &["a", "b"]));
        // The second series comes with its labels, as after a restart of the gateway; the third one is new.
        let sent = [(known(0), 15), (known(0), 26), (new(0), 5), (new(0), 16), (new(1), 15)];
        let sent = frame(&sent, &["b", "c"]);
        let covered_ms = Some(BASE_MS + 20_000);
        let (rest, taken) =
            Failovers::default().cut(sent.clone(), covered_ms, &rig.head, 0).unwrap();
        let left = frame(&[(known(0), 26), (new(0), 16), (new(1), 15)], &["b", "c"]);
        assert_eq!(floats(&rest), floats(&left));
        let written = Some(Written { samples: 3, ..Written::default() });
        let new_refs = vec![SeriesRef(1), SeriesRef(2)];
        let mut ack = AppendAck { accepted: 3, written, new_refs, ..AppendAck::default() };
        taken.unwrap().add_to(&mut ack);
        assert_eq!((ack.duplicates, &*ack.rejected, ack.first_rejection), (2, &[][..], None));
        assert_eq!(ack.written.unwrap().samples, 5, "the sender need not send any of it again");
        for covered_ms in [None, Some(BASE_MS - 15_001)] {
            let (whole, taken) =
                Failovers::default().cut(sent.clone(), covered_ms, &rig.head, 0).unwrap();
            assert_eq!((whole, taken), (sent.clone(), None));
        }
    }

    #[test]
    fn late_samples_after_the_change_over_are_taken() {
        let rig = head_with(&frame(&[(FrameRef::New(0), 50)], &["a"]));
        let late = frame(&[(known(0), 26)], &[]);
        let (rest, _) =
            Failovers::default().cut(late.clone(), Some(BASE_MS + 20_000), &rig.head, 0).unwrap();
        assert_eq!(floats(&rest), floats(&late), "another gateway was faster with newer ones");
    }

    #[test]
    fn exemplars_of_what_is_covered_go_with_it() {
        let rig = head_with(&frame(&[(FrameRef::New(0), 0), (FrameRef::New(0), 30)], &["a"]));
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        builder.push(known(0), BASE_MS + 10_000, 1.0);
        let (timestamp_ms, series) = (BASE_MS + 10_000, known(0).encode());
        let exemplar = ExemplarRecord { series, timestamp_ms, value: 1.0, labels: &[] };
        builder.push_exemplar(&exemplar);
        let covered_ms = Some(BASE_MS + 30_000);
        let (rest, taken) =
            Failovers::default().cut(builder.finish(), covered_ms, &rig.head, 0).unwrap();
        let view = FrameView::parse(&rest).unwrap();
        assert_eq!((view.floats().count(), view.exemplars().count()), (0, 0));
        let mut ack = AppendAck { written: Some(Written::default()), ..AppendAck::default() };
        taken.unwrap().add_to(&mut ack);
        assert_eq!(ack.written, Some(Written { samples: 1, histograms: 0, exemplars: 1 }));
    }

    /// Sends each sample of series `a` in its own frame, and returns the seconds of those that are stored.
    fn send(
        failovers: &Failovers,
        rig: &mut TestHead,
        covered_s: i64,
        seconds: &[i64],
    ) -> Vec<i64> {
        let covered_ms = Some(BASE_MS + covered_s * 1_000);
        let mut stored = Vec::new();
        for second in seconds {
            let sent = frame(&[(FrameRef::New(0), *second)], &["a"]);
            let (rest, _) = failovers.cut(sent, covered_ms, &rig.head, 0).unwrap();
            stored.extend(floats(&rest).into_iter().map(|(_, second)| second));
            let mut command = Vec::new();
            encode_frames([&rest[..]].into_iter(), &mut command);
            rig.apply(command);
        }
        stored
    }

    #[test]
    fn the_margin_applies_once_per_series_and_failover() {
        let mut rig = head_with(&frame(&[(FrameRef::New(0), 10)], &["a"]));
        let failovers = Failovers::default();
        assert_eq!(send(&failovers, &mut rig, 60, &[9, 11, 15, 16, 17, 11, 18]), [16, 17, 18]);
        assert_eq!(send(&failovers, &mut rig, 60, &[70, 71]), [70, 71]);
        assert_eq!(send(&failovers, &mut rig, 71, &[72, 76, 77, 78, 90]), [77, 78, 90], "failback");
        let new_leader = Failovers::default();
        assert_eq!(send(&new_leader, &mut rig, 71, &[76, 91, 92]), [91, 92]);
    }

    /// A head with samples of series `a` at these seconds.
    fn head_at(seconds: impl IntoIterator<Item = i64>) -> TestHead {
        let samples: Vec<_> = seconds.into_iter().map(|it| (FrameRef::New(0), it)).collect();
        head_with(&frame(&samples, &["a"]))
    }

    #[test]
    fn a_backlog_fills_an_outage_after_fresh_samples() {
        let backlog: Vec<i64> = (6_030..9_000).step_by(30).collect();
        for stored in [&[6_000, 9_000][..], &[9_000], &[6_000], &[]] {
            for fresh in [9_010, 9_040] {
                let mut rig = head_at(stored.iter().copied());
                let failovers = Failovers::default();
                assert_eq!(send(&failovers, &mut rig, 9_000, &[fresh]), [fresh]);
                assert_eq!(send(&failovers, &mut rig, 9_000, &backlog), backlog, "{stored:?}");
            }
        }
    }

    #[test]
    fn a_short_gap_is_filled_except_for_its_margins() {
        let mut rig = head_at([0, 15, 30, 90, 105, 120]);
        let sent = [22, 35, 36, 37, 60, 84, 85, 97];
        assert_eq!(send(&Failovers::default(), &mut rig, 120, &sent), [36, 37, 60, 84]);
    }

    #[test]
    fn a_lagging_standby_adds_nothing_between_samples_on_disk_or_in_memory() {
        let mut rig = head_at((0..=9_000).step_by(30));
        rig.checkpoint();
        rig.compact();
        for lag in [90, 3_600] {
            let sent: Vec<i64> = (9_015 - lag..9_000).step_by(30).collect();
            assert_eq!(send(&Failovers::default(), &mut rig, 9_000, &sent), [0_i64; 0]);
        }
    }

    #[test]
    fn a_series_that_begins_after_the_failover_has_no_margin() {
        assert_eq!(send(&Failovers::default(), &mut TestHead::new(), 60, &[1, 2, 3]), [1, 2, 3]);
    }

    #[test]
    fn the_margin_applies_to_histograms_but_not_to_staleness_markers() {
        let rig = head_with(&frame(&[(FrameRef::New(0), 10)], &["a"]));
        let stale = f64::from_bits(STALE_NAN_BITS);
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        builder.push(known(0), BASE_MS + 9_000, stale);
        builder.push(known(0), BASE_MS + 11_000, stale);
        for (ms, sum) in [(12_000, 0.0), (13_000, stale), (16_000, 0.0)] {
            let histogram = Histogram { sum, ..Histogram::default() };
            builder.push_histogram(known(0), BASE_MS + ms, None, &histogram).unwrap();
        }
        let covered_ms = Some(BASE_MS + 10_000);
        let (rest, _) =
            Failovers::default().cut(builder.finish(), covered_ms, &rig.head, 0).unwrap();
        assert_eq!(floats(&rest), [(0, 11)]);
        let times = FrameView::parse(&rest).unwrap().histogram_times();
        assert_eq!(times, [BASE_MS + 13_000, BASE_MS + 16_000]);
    }

    #[test]
    fn a_probe_finds_missing_samples_unless_a_limit_explains_them() {
        let rig = head_with(&frame(&[(FrameRef::New(0), 0)], &["a"]));
        let failovers = Failovers::default();
        let probe = |name: &str, since_ms: i64| {
            let mut builder = FrameBuilder::default();
            builder.start(&TenantId::anonymous());
            builder.add_series(labels(&[("__name__", name)]).encoded());
            builder.push(FrameRef::New(0), Destination::PROBE_MS, 0.0);
            let (rest, taken) =
                failovers.cut(builder.finish(), Some(since_ms), &rig.head, 0).unwrap();
            assert_eq!(FrameView::parse(&rest).unwrap().new_series(), 0);
            taken.unwrap().first.map(|first| first.reason)
        };
        assert_eq!(probe("a", BASE_MS), None);
        assert_eq!([probe("a", BASE_MS + 1), probe("b", 0)], [Some(RejectReason::TooOld); 2]);
        failovers.refused_series.note(TenantId::anonymous().as_str(), String::new());
        assert_eq!(probe("b", 0), Some(RejectReason::TooFarInFuture));
    }
}
