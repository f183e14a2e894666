//! Zeros at the start timestamps of cumulative samples.

use super::*;
use crate::add_start_zeros;

/// Sends cumulative points to `f`, and as histograms to `h`. Returns the number of zeros that each got.
fn write(rig: &mut TestHead, points: &[Point]) -> u64 {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for &(start_ms, t, value) in points {
        let [f, h] =
            ["f", "h"].map(|name| FrameRef::New(builder.add_series(metric(name).encoded())));
        let (start_ms, t) = (BASE_MS + start_ms, BASE_MS + t);
        builder.push_started(f, t, start_ms, value);
        builder.push_histogram(h, t, Some(start_ms), &buckets(3, 1, 1, value)).unwrap();
    }
    let frame = builder.finish();
    let (frame, zeros) =
        add_start_zeros(&rig.head, &frame).unwrap().unwrap_or((frame, <_>::default()));
    let applied = rig.apply(frames(&[&frame])).remove(0);
    assert!(applied.rejected.is_empty(), "{applied:?}");
    assert_eq!(zeros.samples, zeros.histograms);
    zeros.samples
}

#[test]
fn each_start_after_the_newest_sample_gets_one_zero() {
    let mut rig = TestHead::new();
    assert_eq!(write(&mut rig, &[(10, 100, 6.0), (10, 200, 7.0)]), 1);
    assert_eq!(write(&mut rig, &[(10, 200, 7.0), (150, 300, 8.0), (300, 400, 9.0)]), 0);
    assert_eq!(write(&mut rig, &[(450, 500, 1.0), (600, 600, 2.0)]), 1);
    assert_eq!(write(&mut rig, &[(700, 61 * MINUTE_MS, 3.0)]), 0, "it is too old");
    let values = [0.0, 6.0, 7.0, 8.0, 9.0, 0.0, 1.0, 2.0, 3.0];
    let times = [10, 100, 200, 300, 400, 450, 500, 600, 61 * MINUTE_MS];
    assert_eq!(floats(&rig), times.into_iter().zip(values).collect::<Vec<_>>());
    assert_eq!(histograms(&rig).iter().map(|it| it.count).collect::<Vec<_>>(), values);
}

#[test]
fn a_zero_that_apply_would_reject_is_left_out() {
    let mut rig = TestHead::new();
    write(&mut rig, &[(-200, -100, 1.0), (-200, 10, 1.0)]);
    rig.hide("__name__", "f", TimeRange::new(BASE_MS + 20, BASE_MS + 60));
    rig.hide("__name__", "h", TimeRange::new(BASE_MS + 20, BASE_MS + 60));
    assert_eq!(write(&mut rig, &[(50, 100, 6.0)]), 0);
}
