//! A histogram in a chunk of its own has a faster way into the head, which must lead to the same state.

use model::Histogram;
use proptest::prelude::{prop, prop_assert_eq, prop_oneof, proptest};

use super::*;

/// Applies the same samples to two series in one frame. They share chunks, unless the series alternate.
fn apply(samples: &[(TimestampMs, Histogram)], is_alternating: bool) -> (u32, u32, u64) {
    let (mut rig, mut builder) = (TestHead::new(), FrameBuilder::default());
    builder.start(&TenantId::anonymous());
    let series = ["a", "b"]
        .map(|name| FrameRef::New(builder.add_series(labels(&[("__name__", name)]).encoded())));
    for samples in samples.chunks(if is_alternating { 1 } else { samples.len() }) {
        for series in series {
            for (t, value) in samples {
                builder.push_histogram(series, *t, None, value).unwrap();
            }
        }
    }
    let applied = rig.apply(frames(&[&builder.finish()])).remove(0);
    (applied.accepted, applied.duplicates, digest(&rig.head))
}

proptest! {
    #[test]
    fn the_chunks_of_a_frame_do_not_matter(
        steps in prop::collection::vec(
            (prop_oneof![60 => 1..30_000_i64, 3 => -1..1_i64, 1 => 0..7_200_000_i64], 0..40_u32),
            1..200,
        ),
    ) {
        let (mut t, mut count, mut samples) = (BASE_MS, 0, Vec::new());
        for (step_ms, increase) in steps {
            t += step_ms;
            count = if increase == 0 { 0 } else { count + increase };
            let text = format!("{{{{count:{count} sum:{count} buckets:[{count} 0]}}}}");
            samples.push((t, text.parse::<Histogram>().unwrap()));
        }
        prop_assert_eq!(apply(&samples, true), apply(&samples, false));
    }
}
