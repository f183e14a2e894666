//! Frames from both ends: what is put in comes out, and no cut or flipped byte passes for a frame.

use crate::chunk::histogram::{Columns, decode};
use crate::sample::stale_nan;
use crate::{Histogram, Labels, SeriesRef, TenantId};
use proptest::prelude::{Just, any, prop, prop_assert, prop_assert_eq, prop_oneof, proptest};

use super::{
    ExemplarRecord, FrameBuilder, FrameError, FrameRef, FrameView, MetadataRecord, into_unordered,
};

fn frame() -> bytes::Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let up = builder.add_series(Labels::from_pairs([("__name__", "up")]).encoded());
    builder.push(FrameRef::New(up), 5, 1.0);
    builder.push(FrameRef::Known(SeriesRef(7)), 5, f64::NAN);
    builder.push(FrameRef::Known(SeriesRef(7)), 6, -0.0);
    builder.push_metadata(&MetadataRecord { kind: 2, family: "up", help: "is it?", unit: "" });
    builder.finish()
}

#[test]
fn what_goes_in_comes_out() {
    let bytes = frame();
    let view = FrameView::parse(&bytes).unwrap();
    assert_eq!(view.tenant(), "anonymous");
    assert_eq!(
        view.refs().map(FrameRef::decode).collect::<Vec<_>>(),
        [FrameRef::New(0), FrameRef::Known(SeriesRef(7)), FrameRef::Known(SeriesRef(7))]
    );
    assert_eq!(view.runs().collect::<Vec<_>>(), [(5, 2), (6, 1)]);
    let bits: Vec<u64> = view.values().map(f64::to_bits).collect();
    assert_eq!(bits, [1.0_f64.to_bits(), f64::NAN.to_bits(), (-0.0_f64).to_bits()]);
    let labels: Vec<Labels> = view.series().map(|l| Labels::from_encoded(l).unwrap()).collect();
    assert_eq!(labels, [Labels::from_pairs([("__name__", "up")])]);
    let metadata: Vec<_> = view.metadata().collect();
    assert_eq!(metadata, [MetadataRecord { kind: 2, family: "up", help: "is it?", unit: "" }]);
}

#[test]
fn a_frame_of_a_newer_version_is_refused_by_number() {
    let mut bytes = frame().to_vec();
    bytes[0] = 9;
    assert_eq!(FrameView::parse(&bytes).unwrap_err(), FrameError::Version(9));
}

#[test]
fn a_frame_says_whether_its_samples_were_in_another_partition() {
    let frame_of = |start: fn(&mut FrameBuilder, &TenantId)| {
        let mut builder = FrameBuilder::default();
        start(&mut builder, &TenantId::anonymous());
        builder.push(FrameRef::Known(SeriesRef(7)), 5, 1.0);
        // Also when one frame is not enough.
        let first = builder.finish();
        builder.restart();
        builder.push(FrameRef::Known(SeriesRef(7)), 6, 1.0);
        [first, builder.finish()].map(|frame| FrameView::parse(&frame).unwrap().is_moved())
    };
    assert_eq!(frame_of(FrameBuilder::start), [false; 2]);
    assert_eq!(frame_of(FrameBuilder::start_moved), [true; 2]);
    let mut unknown = frame().to_vec();
    unknown[1] = 2;
    assert_eq!(into_unordered(&frame()), unknown);
    assert!(
        FrameView::parse(&unknown)
            .is_ok_and(|it| it.out_of_order_window_ms() == i64::MAX && !it.is_moved())
    );
    unknown[1] = 3;
    assert!(FrameView::parse(&unknown).is_err());
}

#[test]
fn every_truncation_is_refused() {
    for bytes in [frame(), full_frame()] {
        for len in 0..bytes.len() {
            assert!(FrameView::parse(&bytes[..len]).is_err(), "{len} of {} bytes", bytes.len());
        }
    }
}

/// A frame with something in every section.
fn full_frame() -> bytes::Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let up = FrameRef::New(
        builder.add_series(Labels::from_pairs([("__name__", "up"), ("job", "a")]).encoded()),
    );
    builder.push(up, 5, 1.0);
    builder.push_started(up, 6, 4, 2.0);
    builder.push(up, 7, 3.0);
    let latency = "{{schema:3 count:6 sum:2.5 buckets:[1 2 3]}}".parse().unwrap();
    builder.push_histogram(FrameRef::Known(SeriesRef(9)), 5, Some(2), &latency).unwrap();
    builder.push_histogram(FrameRef::Known(SeriesRef(9)), 6, None, &latency).unwrap();
    builder.push_histogram(up, 8, None, &Histogram { sum: stale_nan(), ..latency }).unwrap();
    let trace = Labels::from_pairs([("trace_id", "abc")]);
    let (series, labels) = (FrameRef::New(0).encode(), trace.encoded());
    builder.push_exemplar(&ExemplarRecord { series, timestamp_ms: 7, value: 0.25, labels });
    builder.push_metadata(&MetadataRecord { kind: 2, family: "up", help: "is it?", unit: "" });
    builder.finish()
}

/// Series, timestamp and start of each histogram, and what it prints as.
fn histograms(view: &FrameView<'_>) -> Vec<(u32, i64, Option<i64>, String)> {
    let mut all = Vec::new();
    for run in view.histograms() {
        let mut columns = Columns::default();
        decode(run.chunk, &mut columns).unwrap();
        for i in 0..columns.len() {
            let mut histogram = Histogram::default();
            columns.get(i, &mut histogram);
            let (t, start) = (columns.timestamps_ms[i], columns.starts_ms[i]);
            all.push((run.series, t, start, format!("{histogram:?}")));
        }
    }
    all
}

#[test]
fn histograms_starts_and_exemplars_come_out_as_they_went_in() {
    let bytes = full_frame();
    assert_eq!(bytes[0], 3);
    let view = FrameView::parse(&bytes).unwrap();
    assert_eq!(view.check_histograms(), Ok(()));
    assert_eq!(view.starts().collect::<Vec<_>>(), [(0, 1), (4, 1), (0, 1)]);
    assert_eq!(view.histogram_count(), 3);
    let latency: Histogram = "{{schema:3 count:6 sum:2.5 buckets:[1 2 3]}}".parse().unwrap();
    let stale = Histogram { sum: stale_nan(), ..Histogram::default() };
    let (latency, stale) = (format!("{latency:?}"), format!("{stale:?}"));
    let new = FrameRef::New(0).encode();
    let expected = [(9, 5, Some(2), latency.clone()), (9, 6, None, latency), (new, 8, None, stale)];
    assert_eq!(histograms(&view), expected);
    let exemplars: Vec<_> = view.exemplars().collect();
    assert_eq!(exemplars.len(), 1);
    assert_eq!(
        (exemplars[0].series, exemplars[0].timestamp_ms, exemplars[0].value),
        (new, 7, 0.25)
    );
    let labels = Labels::from_encoded(exemplars[0].labels).unwrap();
    assert_eq!(labels, Labels::from_pairs([("trace_id", "abc")]));
    assert_eq!(view.metadata().count(), 1);
}

#[test]
fn a_frame_of_floats_is_still_of_version_2() {
    assert_eq!(frame()[0], 2);
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    builder.push_started(FrameRef::Known(SeriesRef(1)), 5, 4, 1.0);
    assert_eq!(builder.finish()[0], 3);
    builder.restart();
    builder.push(FrameRef::Known(SeriesRef(1)), 5, 1.0);
    let bytes = builder.finish();
    assert_eq!((bytes[0], bytes.len()), (2, builder.bytes()), "nothing is left over");
}

proptest! {
    #[test]
    fn any_mix_of_samples_comes_out_in_order(
        samples in prop::collection::vec(
            (0..5_u32, -9..9_i64, prop_oneof![Just(0), -9..9_i64], 0..3_u8, any::<u64>()), 0..200,
        ),
    ) {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        let (mut floats, mut others, mut exemplars) = (Vec::new(), Vec::new(), Vec::new());
        for (series, t, start, kind, bits) in samples {
            let (known, value) = (FrameRef::Known(SeriesRef(series)), f64::from_bits(bits));
            match kind {
                0 if start == 0 => builder.push(known, t, value),
                0 => builder.push_started(known, t, start, value),
                1 => {
                    let histogram = Histogram { sum: value, count: 3.0, ..Histogram::default() };
                    builder.push_histogram(known, t, Some(start), &histogram).unwrap();
                    let is_stale = histogram.is_stale();
                    let back = if is_stale { Histogram::default() } else { histogram };
                    let back = Histogram { sum: value, ..back };
                    others.push((series, t, Some(start), format!("{back:?}")));
                }
                _ => {
                    let labels: &[u8] = &[];
                    let record = ExemplarRecord { series, timestamp_ms: t, value, labels };
                    builder.push_exemplar(&record);
                    exemplars.push((series, t, bits));
                }
            }
            if kind == 0 {
                floats.push((series, t, start, bits));
            }
        }
        let bytes = builder.finish();
        prop_assert_eq!(bytes.len(), builder.bytes());
        let view = FrameView::parse(&bytes).unwrap();
        let back: Vec<_> = view
            .floats()
            .map(|(series, t, start, value)| (series, t, start, value.to_bits()))
            .collect();
        prop_assert_eq!(back, floats);
        let times: Vec<_> = others.iter().map(|(_, t, _, _)| *t).collect();
        prop_assert_eq!(view.histogram_times(), times);
        prop_assert_eq!(histograms(&view), others);
        let back: Vec<_> =
            view.exemplars().map(|e| (e.series, e.timestamp_ms, e.value.to_bits())).collect();
        prop_assert_eq!(back, exemplars);
    }

    #[test]
    fn damaged_frames_never_panic(at in prop::collection::vec((0_usize..400, any::<u8>()), 0..4)) {
        for bytes in [frame(), full_frame()] {
        let mut bytes = bytes.to_vec();
        let mut at = at.clone();
        at.retain(|(i, _)| *i < bytes.len());
        for (i, byte) in at {
            bytes[i] = byte;
        }
        if let Ok(view) = FrameView::parse(&bytes) {
            prop_assert_eq!(view.refs().len(), view.values().len());
            prop_assert!(view.series().count() <= view.new_series());
            view.metadata().count();
            view.exemplars().count();
            prop_assert!(view.starts().len() <= view.samples() + 40);
            if view.check_histograms().is_ok() {
                prop_assert_eq!(histograms(&view).len(), view.histogram_count());
            }
        }
        }
    }
}
