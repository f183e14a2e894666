//! Series that are past the idle timeout do not count toward limits, even while they are in memory.

use model::TenantId;
use model::frame::{FrameBuilder, FrameRef, FrameView};

use crate::testing::{BASE_MS, TestHead, labels};
use crate::{IDLE_MS_MIN, SeriesLimits};

#[test]
fn idle_series_leave_their_room_to_new_ones() {
    let tenant = TenantId::anonymous();
    let series = |id: u32| labels(&[("__name__", "m"), ("id", &id.to_string())]);
    let mut rig = TestHead::new();
    rig.write(&(0..10).map(|id| (series(id), BASE_MS, 0)).collect::<Vec<_>>());
    let mut builder = FrameBuilder::default();
    builder.start(&tenant);
    for id in 100..120 {
        let new = FrameRef::New(builder.add_series(series(id).encoded()));
        builder.push(new, BASE_MS, 0.0);
    }
    let frame = builder.finish();
    let frame = FrameView::parse(&frame).unwrap();
    let of_tenant = SeriesLimits { of_tenant: Some(10), of_metric: None };
    let of_metric = SeriesLimits { of_tenant: None, of_metric: Some(10) };
    for (timeout_ms, after_ms, expected) in
        [(IDLE_MS_MIN, IDLE_MS_MIN, 0), (IDLE_MS_MIN, 2 * IDLE_MS_MIN, 8), (0, 3 * IDLE_MS_MIN, 0)]
    {
        rig.head.set_idle_timeout(timeout_ms);
        rig.write(&[0, 5].map(|id| (series(id), BASE_MS + after_ms, 0)));
        for limits in [of_tenant, of_metric] {
            let reached = rig.head.reached_limits(&tenant, &frame, limits).unwrap();
            let fitting = reached.iter().filter(|limit| limit.is_none()).count();
            assert_eq!(fitting, expected, "{limits:?} after {after_ms} ms");
        }
        assert_eq!(rig.head.series_of(&tenant), 10 - expected as u64);
    }
}
