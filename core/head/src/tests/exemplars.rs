//! Exemplars: which are kept, for how long, and what a restart leaves of them.

use model::append::RejectReason::{ExemplarsDisabled, OutOfOrderExemplar, UnknownRef};
use model::frame::{ExemplarRecord, FrameView};
use model::series::SeriesRequest;
use proptest::prelude::{prop, prop_assert_eq, proptest};

use super::closed::first_day_leaves;
use super::*;
use crate::new_series::{ReachedLimit, SeriesLimits};
use crate::sealed_chunks::window_start_ms;

const HOUR_MS: i64 = 3_600_000;

fn series(i: u32) -> Labels {
    labels(&[("__name__", "m"), ("i", &i.to_string())])
}

/// Writes exemplars: series, timestamp, value, trace.
pub(crate) fn write(rig: &mut TestHead, exemplars: &[(u32, i64, f64, &str)]) -> AppliedFrame {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for (i, timestamp_ms, value, trace) in exemplars {
        let series = FrameRef::New(builder.add_series(series(*i).encoded())).encode();
        let labels = labels(&[("trace_id", trace)]);
        builder.push_exemplar(&ExemplarRecord {
            series,
            timestamp_ms: *timestamp_ms,
            value: *value,
            labels: labels.encoded(),
        });
    }
    rig.apply(frames(&[&builder.finish()])).remove(0)
}

/// What a query finds, as series, timestamp and trace.
pub(crate) fn found(
    rig: &TestHead,
    matchers: &[Matcher],
    range: TimeRange,
) -> Vec<(String, i64, String)> {
    let heads = [Arc::clone(&rig.head)];
    let sets = [matchers.to_vec()];
    let all = crate::select::exemplars(&heads, &TenantId::anonymous(), &sets, range);
    let each = all.iter().flat_map(|one| {
        one.exemplars.iter().map(|exemplar| {
            let trace = exemplar.labels.get("trace_id").unwrap_or_default().to_owned();
            (one.labels.get("i").unwrap_or_default().to_owned(), exemplar.timestamp_ms, trace)
        })
    });
    each.collect()
}

fn limited(limit: u32) -> TestHead {
    let mut rig = TestHead::new();
    rig.apply(encode_limits(limit));
    rig
}

#[test]
fn exemplars_of_a_series_ascend_and_repeats_are_none() {
    let mut rig = limited(10);
    for (exemplar, expected, why) in [
        ((0, 5, 1.0, "a"), None, "the first"),
        ((0, 5, 1.0, "a"), None, "a repeat"),
        ((0, 5, 2.0, "a"), None, "another bucket of the same scrape"),
        ((0, 5, 2.0, "b"), None, "another trace"),
        ((0, 5, 1.0, "a"), None, "a repeat of an older one"),
        ((0, 5, 1.5, "a"), Some(OutOfOrderExemplar), "a smaller value"),
        ((0, 4, 9.0, "a"), Some(OutOfOrderExemplar), "an older one"),
        ((1, 4, 9.0, "a"), None, "another series has its own order"),
    ] {
        let applied = write(&mut rig, &[exemplar]);
        assert_eq!(applied.exemplars, u32::from(expected.is_none()), "{why}");
        let expected: Vec<_> = expected.map(|reason| (reason, 1)).into_iter().collect();
        assert_eq!(applied.rejected, expected, "{why}");
        assert_eq!(applied.first_rejection, None, "exemplars fail nothing");
    }
    let row = |i: &str, t, trace: &str| (i.to_owned(), t, trace.to_owned());
    let all = [row("0", 5, "a"), row("0", 5, "a"), row("0", 5, "b"), row("1", 4, "a")];
    assert_eq!(found(&rig, &[], TimeRange::ALL), all);
    assert_eq!(found(&rig, &[Matcher::equal("i", "1")], TimeRange::ALL), all[3..]);
    assert_eq!(found(&rig, &[], TimeRange::new(5, 9)), all[..3]);
    assert_eq!(found(&rig, &[Matcher::equal("i", "2")], TimeRange::ALL), []);
}

#[test]
fn the_oldest_goes_when_there_are_too_many() {
    let mut rig = limited(3);
    for t in 0..6 {
        write(&mut rig, &[(u32::try_from(t % 2).unwrap(), t, 1.0, "a")]);
    }
    let times = |rig: &TestHead| {
        found(rig, &[], TimeRange::ALL).into_iter().map(|(_, t, _)| t).collect::<Vec<_>>()
    };
    assert_eq!(times(&rig), [4, 3, 5]);
    rig.apply(encode_limits(1));
    assert_eq!(times(&rig), [4, 3, 5], "a lower limit waits for the next exemplar");
    write(&mut rig, &[(7, 0, 1.0, "a")]);
    assert_eq!(times(&rig), [0]);
}

#[test]
fn without_a_limit_none_are_kept() {
    let mut rig = TestHead::new();
    assert_eq!(write(&mut rig, &[(0, 1, 1.0, "a")]).rejected, [(ExemplarsDisabled, 1)]);
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let (series, value) = (99, 1.0);
    builder.push_exemplar(&ExemplarRecord { series, timestamp_ms: 1, value, labels: &[] });
    let applied = rig.apply(frames(&[&builder.finish()])).remove(0);
    assert_eq!(applied.rejected, [(UnknownRef, 1)], "the sender has to send its labels");
}

#[test]
fn exemplars_go_with_their_series() {
    let mut rig = limited(100);
    rig.write(&[(series(1), BASE_MS, 1)]);
    rig.write(&[(series(2), BASE_MS + 10 * 3_600_000, 1)]);
    write(&mut rig, &[(1, BASE_MS, 1.0, "a"), (2, BASE_MS, 1.0, "b")]);
    rig.checkpoint();
    rig.apply(encode_retention(BASE_MS + 4 * 3_600_000));
    let left = [("2".to_owned(), BASE_MS, "b".to_owned())];
    assert_eq!(found(&rig, &[], TimeRange::ALL), left);
    rig.checkpoint();
    rig.crash();
    assert_eq!(found(&rig, &[], TimeRange::ALL), left);
}

/// A head with a series of the first day, which has left for an archive, and one of the third. Each has an exemplar.
fn beside_archive(limit: u32) -> TestHead {
    let mut rig = limited(limit);
    for (i, hour, trace) in [(1, 1, "a"), (2, 49, "b")] {
        let t = BASE_MS + hour * HOUR_MS;
        rig.write(&[(series(i), t, 1)]);
        write(&mut rig, &[(i, t, 1.0, trace)]);
    }
    first_day_leaves(&mut rig);
    rig
}

fn traces(rig: &TestHead) -> String {
    found(rig, &[], TimeRange::ALL).into_iter().map(|(_, _, trace)| trace).collect()
}

#[test]
fn a_series_whose_samples_have_left_stays_for_its_exemplars_and_nothing_else() {
    let mut rig = beside_archive(100);
    let tenant = TenantId::anonymous();
    let mut builder = FrameBuilder::default();
    builder.start(&tenant);
    let new = FrameRef::New(builder.add_series(series(3).encoded()));
    builder.push(new, BASE_MS + 49 * HOUR_MS, 1.0);
    let frame = builder.finish();
    let frame = FrameView::parse(&frame).unwrap();
    let range = TimeRange::ALL;
    let request = SeriesRequest { tenant: tenant.clone(), matcher_sets: vec![], range, limit: 0 };
    for is_restarted in [false, true] {
        if is_restarted {
            rig.checkpoint();
            rig.crash();
            // What the retention task does first.
            rig.apply(encode_retention(BASE_MS));
        }
        assert_eq!(traces(&rig), "ab");
        assert_eq!(rig.read(&[], range).into_keys().collect::<Vec<_>>(), [series(2)]);
        assert_eq!(
            crate::select::series(&[Arc::clone(&rig.head)], &request, usize::MAX).unwrap(),
            [series(2)]
        );
        let reached = |series_max| {
            let limits = SeriesLimits { of_tenant: Some(series_max), of_metric: None };
            rig.head.reached_limits(&tenant, &frame, limits)
        };
        assert_eq!(reached(2), None, "it takes no other series' room");
        assert_eq!(reached(1), Some(vec![Some(ReachedLimit::Tenant)]));
    }
    rig.apply(encode_retention(BASE_MS + 2 * HOUR_MS));
    assert_eq!((traces(&rig).as_str(), rig.head.stats().series), ("b", 1));
}

#[test]
fn a_series_goes_when_others_have_taken_the_places_of_its_exemplars() {
    let mut rig = beside_archive(2);
    write(&mut rig, &[(2, BASE_MS + 50 * HOUR_MS, 1.0, "c")]);
    assert_eq!((traces(&rig).as_str(), rig.head.stats().series), ("bc", 2));
    rig.apply(encode_retention(BASE_MS));
    assert_eq!((traces(&rig).as_str(), rig.head.stats().series), ("bc", 1));
}

#[test]
fn samples_that_come_for_a_series_without_any_are_its_own() {
    let mut rig = beside_archive(100);
    let known = rig.refs[&series(1)];
    let late = BASE_MS + HOUR_MS + 1;
    let applied = rig.write(&[(series(1), late, 7)]);
    assert_eq!((applied.accepted, applied.new_refs), (1, vec![known]));
    let samples = |rig: &TestHead| rig.read(&[Matcher::equal("i", "1")], TimeRange::ALL);
    assert_eq!(samples(&rig), BTreeMap::from([(series(1), BTreeMap::from([(late, 7)]))]));
    // Its samples are past their retention, and one of its exemplars is not.
    write(&mut rig, &[(1, BASE_MS + 49 * HOUR_MS, 1.0, "c")]);
    rig.apply(encode_retention(BASE_MS + 2 * HOUR_MS));
    rig.checkpoint();
    rig.crash();
    assert_eq!((traces(&rig).as_str(), samples(&rig)), ("cb", BTreeMap::new()));
    let windows = rig.head.window_bytes().into_keys();
    assert_eq!(windows.filter(|hour| i64::from(*hour) * HOUR_MS <= late).count(), 0);
}

proptest! {
    #[test]
    fn beside_an_archive_exemplars_past_their_retention_go(
        limit in 1_u32..40,
        exemplars in prop::collection::vec((3..7_u32, 0..20_i64), 0..60),
        hour in 0..24_i64,
    ) {
        let mut rig = beside_archive(limit);
        for (i, hour) in exemplars {
            write(&mut rig, &[(i, BASE_MS + hour * HOUR_MS, 1.0, "c")]);
        }
        let before_ms = BASE_MS + hour * HOUR_MS;
        let mut expected = found(&rig, &[], TimeRange::ALL);
        expected.retain(|(_, t, _)| *t >= window_start_ms(before_ms));
        rig.apply(encode_retention(before_ms));
        prop_assert_eq!(&found(&rig, &[], TimeRange::ALL), &expected);
        rig.checkpoint();
        rig.crash();
        prop_assert_eq!(&found(&rig, &[], TimeRange::ALL), &expected);
        // The others keep their order: as many as there are places take all of them.
        for t in 0..i64::from(limit) {
            write(&mut rig, &[(9, BASE_MS + t, 1.0, "d")]);
        }
        prop_assert_eq!(traces(&rig), "d".repeat(limit as usize));
    }

    #[test]
    fn a_restart_changes_no_exemplar(
        limit in 1_u32..700,
        rounds in prop::collection::vec((0..300_i64, 0..3_u8), 1..12),
    ) {
        let mut rig = limited(limit);
        let mut t = BASE_MS;
        for (exemplars, then) in rounds {
            let all: Vec<_> = (0..exemplars)
                .map(|i| (u32::try_from(i * 7 % 11).unwrap(), t + i, 1.0, "a"))
                .collect();
            write(&mut rig, &all);
            t += 1_000;
            if then > 0 {
                rig.checkpoint();
            }
            if then > 1 {
                let before = (digest(&rig.head), found(&rig, &[], TimeRange::ALL));
                rig.crash();
                let after = (digest(&rig.head), found(&rig, &[], TimeRange::ALL));
                prop_assert_eq!(after, before);
            }
        }
    }
}
