//! What another sender has brought already.
//!
//! When another replica of an HA pair takes over, some of its samples are from before the last ones of the replica before it:
//! those that a gateway has kept to close the gap, or all for a while if its clock is behind. They would stand between the
//! samples that are there. So of each series only what is newer than all that it has goes on. The rest counts as written,
//! because the sender must not send it again.

use bytes::Bytes;
use cluster::{FrameRef, FrameView};
use head::Head;
use model::{Failure, TenantId, TimestampMs};

use super::admission::invalid;
use super::sift::{Refused, Verdict, sift};

/// Takes out of `frame` the samples up to `covered_ms` that are not newer than all others of their series.
///
/// # Errors
/// When the bytes are no frame.
pub(super) fn cut_covered(
    frame: Bytes,
    covered_ms: Option<TimestampMs>,
    head: &Head,
) -> Result<(Bytes, Option<Refused>), Failure> {
    let Some(covered_ms) = covered_ms else { return Ok((frame, None)) };
    let view = FrameView::parse(&frame).map_err(|error| invalid(&error))?;
    let tenant = TenantId::new(view.tenant()).map_err(|error| invalid(&error))?;
    view.check_histograms().map_err(|error| invalid(&error))?;
    let has_floats = view.runs().any(|(timestamp_ms, _)| timestamp_ms <= covered_ms);
    if !has_floats && view.histogram_count() == 0 {
        return Ok((frame, None));
    }
    let new = head.find_series(&tenant, &view);
    let is_covered = |series: FrameRef, timestamp_ms: TimestampMs| {
        let series = match series {
            FrameRef::Known(series) => Some(series),
            FrameRef::New(index) => new.get(index as usize).copied().flatten(),
        };
        let newest_ms = series.and_then(|series| head.series_newest_ms(series));
        timestamp_ms <= covered_ms && newest_ms.is_some_and(|newest_ms| timestamp_ms <= newest_ms)
    };
    let judge = |series, timestamp_ms| is_covered(series, timestamp_ms).then_some(Verdict::Written);
    let (rest, taken) = sift(&view, &tenant, judge);
    Ok((rest, Some(taken)))
}

#[cfg(test)]
mod tests {
    use cluster::frame::ExemplarRecord;
    use cluster::{AppendAck, FrameBuilder, Written};
    use head::command::encode_frames;
    use head::testing::{BASE_MS, TestHead, labels};
    use model::SeriesRef;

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
        let sent = [(known(0), 15), (known(0), 25), (new(0), 5), (new(0), 15), (new(1), 15)];
        let sent = frame(&sent, &["b", "c"]);
        let covered_ms = Some(BASE_MS + 20_000);
        let (rest, taken) = cut_covered(sent.clone(), covered_ms, &rig.head).unwrap();
        let left = frame(&[(known(0), 25), (new(0), 15), (new(1), 15)], &["b", "c"]);
        assert_eq!(floats(&rest), floats(&left));
        let written = Some(Written { samples: 3, ..Written::default() });
        let new_refs = vec![SeriesRef(1), SeriesRef(2)];
        let mut ack = AppendAck { accepted: 3, written, new_refs, ..AppendAck::default() };
        taken.unwrap().add_to(&mut ack);
        assert_eq!((ack.duplicates, &*ack.rejected, ack.first_rejection), (2, &[][..], None));
        assert_eq!(ack.written.unwrap().samples, 5, "the sender need not send any of it again");
        for covered_ms in [None, Some(BASE_MS + 4_999)] {
            let (whole, taken) = cut_covered(sent.clone(), covered_ms, &rig.head).unwrap();
            assert_eq!((whole, taken), (sent.clone(), None));
        }
    }

    #[test]
    fn late_samples_after_the_change_over_are_taken() {
        let rig = head_with(&frame(&[(FrameRef::New(0), 30)], &["a"]));
        let late = frame(&[(known(0), 25)], &[]);
        let (rest, _) = cut_covered(late.clone(), Some(BASE_MS + 20_000), &rig.head).unwrap();
        assert_eq!(floats(&rest), floats(&late), "another gateway was faster with newer ones");
    }

    #[test]
    fn exemplars_of_what_is_covered_go_with_it() {
        let rig = head_with(&frame(&[(FrameRef::New(0), 30)], &["a"]));
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        builder.push(known(0), BASE_MS + 10_000, 1.0);
        let (timestamp_ms, series) = (BASE_MS + 10_000, known(0).encode());
        let exemplar = ExemplarRecord { series, timestamp_ms, value: 1.0, labels: &[] };
        builder.push_exemplar(&exemplar);
        let covered_ms = Some(BASE_MS + 30_000);
        let (rest, taken) = cut_covered(builder.finish(), covered_ms, &rig.head).unwrap();
        let view = FrameView::parse(&rest).unwrap();
        assert_eq!((view.floats().count(), view.exemplars().count()), (0, 0));
        let mut ack = AppendAck { written: Some(Written::default()), ..AppendAck::default() };
        taken.unwrap().add_to(&mut ack);
        assert_eq!(ack.written, Some(Written { samples: 1, histograms: 0, exemplars: 1 }));
    }
}
