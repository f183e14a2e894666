//! Baselines of sparse deltas, and distinct deltas of one millisecond.

use model::frame::DeltaStart;

use super::*;

/// Start and end after [`BASE_MS`], the value, and the source.
type SourcedPoint = (i64, i64, f64, u64);

/// Sends each point to `f`, and as a histogram to `h`. Returns the accepted, duplicate and rejected points.
fn add_both(
    rig: &mut TestHead,
    identities: &mut DeltaIdentities,
    points: &[SourcedPoint],
) -> [u32; 3] {
    let applied = send_to(rig, identities, WINDOW_MS, |builder| {
        let [f, h] =
            ["f", "h"].map(|name| FrameRef::New(builder.add_series(metric(name).encoded())));
        for &(start_ms, t, value, source) in points {
            let start = DeltaStart::encode(BASE_MS + t, BASE_MS + start_ms, source << 32);
            builder.push_started(f, BASE_MS + t, start, value);
            builder.push_histogram(h, BASE_MS + t, Some(start), &buckets(3, 1, 1, value)).unwrap();
        }
    });
    let values: Vec<f64> = floats(rig).into_iter().map(|(_, value)| value).collect();
    assert_eq!(histograms(rig).iter().map(|it| it.count).collect::<Vec<_>>(), values);
    let rejected: u32 = applied.rejected.iter().map(|(_, count)| count).sum();
    [applied.accepted / 2, applied.duplicates / 2, rejected / 2]
}

#[test]
fn a_delta_after_a_pause_has_a_baseline_in_its_last_second() {
    let second = |n: i64| n * 1_000;
    // The second delta's start and end, and the samples of its baseline.
    for (start, end, samples) in [
        (60, 120, 0),
        (61, 122, 0),
        (30, 90, 0),
        (68, 70, 1),
        (128, 130, 4),
        (60, 130, 4),
        (0, 660, 40),
        (3_600, 3_660, 64),
    ] {
        let (mut rig, identities) = (TestHead::new(), &mut DeltaIdentities::default());
        add_both(&mut rig, identities, &[(0, second(60), 4.0, 1)]);
        rig.crash();
        let point = (second(start), second(end), 3.0, 1);
        assert_eq!(add_both(&mut rig, identities, &[point]), [1, 0, 0]);
        assert_eq!(add_both(&mut rig, &mut DeltaIdentities::default(), &[point]), [0, 1, 0]);
        let baseline =
            |t: i64, samples: i64, value: f64| (0..samples).map(move |n| (t - 999 + n, value));
        let expected: Vec<_> = baseline(second(60), 64, 0.0)
            .chain([(second(60), 4.0)])
            .chain(baseline(second(end), samples, 4.0))
            .chain([(second(end), 7.0)])
            .collect();
        assert_eq!(floats(&rig), expected, "{start} to {end}");
    }
}

#[test]
fn a_delta_after_a_staleness_marker_or_with_a_tiny_interval_has_a_baseline() {
    let mut rig = TestHead::new();
    add(&mut rig, &[(99, 100, 1.0), (100, 200, stale_nan())]);
    add(&mut rig, &[(200, 300, 2.0)]);
    assert_eq!(steps(&rig), [(35, 0.0), (100, 1.0), (201, 1.0), (300, 3.0)]);
}

#[test]
fn the_baselines_of_a_large_frame_are_shorter() {
    let mut rig = TestHead::new();
    send(&mut rig, WINDOW_MS, |builder| {
        for name in (1..8_192).map(|n| format!("m{n}")).chain(["f".to_owned()]) {
            let series = FrameRef::New(builder.add_series(metric(&name).encoded()));
            builder.push(series, BASE_MS + 5_000, 1.0);
        }
    });
    assert_eq!(floats(&rig).len(), 32 + 1);
}

#[test]
fn deltas_with_another_value_or_source_count_and_identical_ones_are_retries() {
    let (mut rig, identities) = (TestHead::new(), &mut DeltaIdentities::default());
    // At 100, at a millisecond that their total has taken, in the baseline, and late.
    let points =
        [(100, 5.0, 1), (100, 7.0, 1), (100, 5.0, 2), (101, 7.0, 3), (10, 1.0, 4), (80, 1.0, 5)];
    let points = points.map(|(t, value, source)| (0, t, value, source));
    for expected in [[1, 0, 0], [0, 1, 0]] {
        for point in points {
            assert_eq!(add_both(&mut rig, identities, &[point]), expected, "{point:?}");
        }
    }
    let batched = [points[1], (0, 100, 4.0, 6), points[2]];
    assert_eq!(add_both(&mut rig, identities, &batched), [1, 2, 0]);
    assert_eq!(floats(&rig).last(), Some(&(106, 30.0)));

    // The next leader counts none of them again, but tells deltas of later timestamps apart.
    identities.advance(2, 0);
    for (point, expected) in [((0, 200, 1.0, 1), [1, 0, 0]), ((0, 200, 1.0, 2), [1, 0, 0])] {
        assert_eq!(add_both(&mut rig, identities, &[point]), expected);
    }
    assert_eq!(add_both(&mut rig, identities, &points[..1]), [0, 1, 0]);
    assert_eq!(add_both(&mut rig, identities, &points[1..2]), [0, 0, 1]);
    assert_eq!(floats(&rig).last(), Some(&(201, 32.0)));
}

#[test]
fn a_delta_from_an_older_gateway_does_not_count_again_with_its_source() {
    let (mut rig, identities) = (TestHead::new(), &mut DeltaIdentities::default());
    for (t, has_source, accepted) in
        [(100, true, 1), (200, false, 1), (200, true, 0), (100, false, 0)]
    {
        let applied = send_to(&mut rig, identities, WINDOW_MS, |builder| {
            let (series, t) =
                (FrameRef::New(builder.add_series(metric("f").encoded())), BASE_MS + t);
            let start = if has_source { DeltaStart::encode(t, t - 100, 7) } else { t - 100 };
            builder.push_started(series, t, start, 1.0);
        });
        assert_eq!((applied.accepted, applied.duplicates), (accepted, 1 - accepted), "{t}");
    }
}
