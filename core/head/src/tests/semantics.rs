//! What becomes of each kind of sample, one by one.

use expect_test::expect;
use model::append::RejectReason;
use model::append::RejectReason::{DuplicateTimestamp, SeriesLimit, TooOld, UnknownRef};
use model::frame::{into_unordered, with_out_of_order_window};
use model::sample::{NORMAL_NAN_BITS, STALE_NAN_BITS};
use model::{Histogram, MatchOp};

use super::*;
use crate::command::encode_frames;
use crate::sealed_chunks::window_hour;

const MINUTE_MS: i64 = 60_000;

fn up() -> Labels {
    labels(&[("__name__", "up"), ("job", "a")])
}

/// Counts of accepted, duplicate and refused samples, with the reason of the latter.
fn outcome(applied: &AppliedFrame) -> (u32, u32, Option<RejectReason>) {
    (applied.accepted, applied.duplicates, applied.first_rejection.map(|first| first.reason))
}

#[test]
fn each_kind_of_sample_is_stored_or_refused() {
    let mut rig = TestHead::new();
    let at = |minute: i64, bits: u64| (up(), BASE_MS + minute * MINUTE_MS, bits);
    for (minute, bits, expected, why) in [
        (300, 1, (1, 0, None), "the first"),
        (300, 1, (0, 1, None), "a retry"),
        (300, 2, (0, 0, Some(DuplicateTimestamp)), "another value"),
        (301, STALE_NAN_BITS, (1, 0, None), "a stale marker"),
        (301, NORMAL_NAN_BITS, (0, 0, Some(DuplicateTimestamp)), "NaNs differ by their bits"),
        (303, 0, (1, 0, None), "a gap"),
        (302, 7, (1, 0, None), "late"),
        (302, 7, (0, 1, None), "late, again"),
        (302, 8, (0, 0, Some(DuplicateTimestamp)), "late, another value"),
        (301, STALE_NAN_BITS, (0, 1, None), "a late retry of what came in order"),
        (183, 1, (1, 0, None), "two hours late"),
        (182, 1, (0, 0, Some(TooOld)), "more than two hours late"),
        (303, (-0.0_f64).to_bits(), (0, 0, Some(DuplicateTimestamp)), "zeros have signs"),
        (900, 1, (1, 0, None), "ten hours later"),
        (300, 1, (0, 1, None), "a retry of any age"),
        (183, 1, (0, 1, None), "a retry of any age, of what came late"),
        (300, 2, (0, 0, Some(TooOld)), "another value, more than two hours late"),
    ] {
        assert_eq!(outcome(&rig.write(&[at(minute, bits)])), expected, "{why}");
    }
    assert_eq!(rig.head.stats().series, 1);
}

#[test]
fn late_samples_meet_sealed_ones() {
    let mut rig = TestHead::new();
    let sample = |second: i64| (up(), BASE_MS + second * 1000, second.cast_unsigned());
    for second in (0..1000).step_by(2) {
        rig.write_known(&[sample(second)]);
    }
    rig.checkpoint();
    for second in [0, 100, 239, 240, 500, 998] {
        let expected = if second % 2 == 0 { (0, 1, None) } else { (1, 0, None) };
        assert_eq!(outcome(&rig.write_known(&[sample(second)])), expected, "{second}");
    }
    for second in (1..999).step_by(2) {
        rig.write_known(&[sample(second)]);
    }
    rig.checkpoint();
    for second in 0..999 {
        assert_eq!(outcome(&rig.write_known(&[sample(second)])), (0, 1, None), "{second}");
        let (labels, t, bits) = sample(second);
        let conflict = rig.write_known(&[(labels, t, bits + 1)]);
        assert_eq!(outcome(&conflict).2, Some(DuplicateTimestamp), "{second}");
    }
    let content = rig.read(&[], TimeRange::ALL);
    assert_eq!(content[&up()].len(), 999);
}

#[test]
fn late_samples_are_seen_however_far_apart_their_series_are() {
    let mut rig = TestHead::new();
    let sample = |i: u32, t| (labels(&[("i", &i.to_string())]), t, u64::from(i));
    for t in [BASE_MS + 1, BASE_MS] {
        rig.write_known(&(0..200).map(|i| sample(i, t)).collect::<Vec<_>>());
    }
    let wanted = [0, 1, 40, 73, 199];
    let matcher = Matcher::new("i", MatchOp::Regex, "0|1|40|73|199").unwrap();
    let both = |i: u32| BTreeMap::from([BASE_MS, BASE_MS + 1].map(|t| (t, u64::from(i))));
    let expected = wanted.map(|i| (sample(i, 0).0, both(i)));
    assert_eq!(rig.read(&[matcher], TimeRange::ALL), BTreeMap::from(expected));
}

#[test]
fn refs_are_found_again_and_unknown_ones_refused() {
    let mut rig = TestHead::new();
    let a = rig.write(&[(up(), BASE_MS, 1)]);
    let b = rig.write(&[(up(), BASE_MS + 1, 1), (labels(&[("x", "y")]), BASE_MS + 1, 1)]);
    assert_eq!(a.new_refs, [SeriesRef(0)]);
    assert_eq!(b.new_refs, [SeriesRef(0), SeriesRef(1)]);
    rig.refs.insert(labels(&[("z", "z")]), SeriesRef(2));
    let c = rig.write_known(&[(up(), BASE_MS + 2, 1), (labels(&[("z", "z")]), BASE_MS + 2, 1)]);
    assert_eq!((c.accepted, c.rejected.clone()), (1, vec![(UnknownRef, 1)]));
    let text = c.into_ack(|series| rig.head.labels(series)).first_rejection.unwrap();
    expect!["unknown series ref 2, timestamp 1699920000002"].assert_eq(&text);
    let conflict = rig.write(&[(up(), BASE_MS + 2, 9)]);
    let text = conflict.into_ack(|series| rig.head.labels(series)).first_rejection.unwrap();
    expect![[r#"duplicate sample for timestamp for series {__name__="up", job="a"}, timestamp 1699920000002"#]]
    .assert_eq(&text);
}

#[test]
fn a_partition_whose_refs_are_used_up_says_so() {
    let mut rig = TestHead::new();
    rig.write(&[(up(), BASE_MS, 1)]);
    rig.head.state.write().counters.next_ref = SeriesRef::LIMIT;
    let new = labels(&[("x", "y")]);
    let applied = rig.write(&[(up(), BASE_MS + 1, 1), (new, BASE_MS + 1, 1)]);
    assert_eq!((applied.accepted, applied.rejected.clone()), (1, vec![(SeriesLimit, 1)]));
    assert!(applied.new_refs[1].0 >= SeriesRef::LIMIT, "no sender may keep it");
    let text = applied.into_ack(|series| rig.head.labels(series)).first_rejection.unwrap();
    expect!["the partition has used all of its series refs and accepts no new series, timestamp 1699920000001"]
        .assert_eq(&text);
}

#[test]
fn matchers_select_as_prometheus_selects() {
    let mut rig = TestHead::new();
    let series = [
        labels(&[("__name__", "a"), ("i", "1")]),
        labels(&[("__name__", "a"), ("i", "2")]),
        labels(&[("__name__", "a"), ("i", "2.5")]),
        labels(&[("__name__", "b"), ("i", "\n")]),
        labels(&[("__name__", "b")]),
    ];
    let samples: Vec<Write> = series.iter().map(|labels| (labels.clone(), BASE_MS, 1)).collect();
    rig.write(&samples);
    // Another tenant's series are never found.
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::new("other").unwrap());
    let new = builder.add_series(series[0].encoded());
    builder.push(FrameRef::New(new), BASE_MS, 1.0);
    rig.apply(frames(&[&builder.finish()]));
    use MatchOp::{Equal, NotEqual, NotRegex, Regex};
    for (matchers, expected) in [
        (&[][..], &[0, 1, 2, 3, 4][..]),
        (&[("__name__", Equal, "a")], &[0, 1, 2]),
        (&[("__name__", NotEqual, "a")], &[3, 4]),
        (&[("__name__", Equal, "a"), ("i", Equal, "2")], &[1]),
        (&[("__name__", Equal, "a"), ("i", NotEqual, "2")], &[0, 2]),
        (&[("i", Equal, "")], &[4]),
        (&[("i", NotEqual, "")], &[0, 1, 2, 3]),
        (&[("i", Regex, "")], &[4]),
        (&[("i", Regex, ".*")], &[0, 1, 2, 3, 4]),
        (&[("i", Regex, ".+")], &[0, 1, 2, 3]),
        (&[("i", Regex, "2.*")], &[1, 2]),
        (&[("i", Regex, "1|2")], &[0, 1]),
        (&[("i", Regex, "1|")], &[0, 4]),
        (&[("i", NotRegex, "1|2")], &[2, 3, 4]),
        (&[("i", NotRegex, ".+")], &[4]),
        (&[("nope", Equal, "")], &[0, 1, 2, 3, 4]),
        (&[("nope", NotEqual, "x")], &[0, 1, 2, 3, 4]),
        (&[("nope", Equal, "x")], &[]),
        (&[("__name__", Regex, "a|b"), ("i", Regex, "[12]")], &[0, 1]),
        (&[("__name__", Equal, "nope"), ("i", Equal, "1")], &[]),
    ] {
        let built: Vec<Matcher> = matchers
            .iter()
            .map(|(name, op, value)| Matcher::new(name, *op, value).unwrap())
            .collect();
        let found: Vec<Labels> = rig.read(&built, TimeRange::ALL).into_keys().collect();
        let mut wanted: Vec<Labels> = expected.iter().map(|i: &usize| series[*i].clone()).collect();
        wanted.sort();
        assert_eq!(found, wanted, "{built:?}");
    }
}

#[test]
fn a_payload_that_is_no_command_changes_nothing() {
    let mut rig = TestHead::new();
    rig.write(&[(up(), BASE_MS, 1)]);
    let before = rig.read(&[], TimeRange::ALL);
    for payload in [&[][..], &[1], &[1, 1], &[1, 1, 1, 0, 9, 0, 0, 0], &[1, 9, 0], &[2, 1, 0, 0]] {
        assert_eq!(rig.apply(payload.to_vec()), []);
    }
    assert_eq!(rig.read(&[], TimeRange::ALL), before);
}

#[test]
fn the_last_writer_of_metadata_wins() {
    let mut rig = TestHead::new();
    for help in ["old", "new"] {
        let record = MetadataRecord { kind: 1, family: "up", help, unit: "s" };
        rig.apply(metadata_frame(&record));
        rig.checkpoint();
    }
    rig.crash();
    let state = rig.head.read();
    let tenant = state.index.find_tenant("anonymous").unwrap();
    let list = state.metadata.list(tenant, "").collect::<Vec<_>>();
    drop(state);
    let heads = [Arc::clone(&rig.head)];
    let of_family = |family| crate::select::metadata(&heads, &TenantId::anonymous(), Some(family));
    assert_eq!(of_family("up"), list);
    assert_eq!(of_family("u"), []);
    expect![[r#"[FamilyMetadata { family: "up", kind: "counter", help: "new", unit: "s" }]"#]]
        .assert_eq(&format!("{list:?}"));
}

/// Changes a bit of the first chunk of the first series, which is in the store.
pub(super) fn damage_first_chunk(rig: &TestHead) {
    let key = ChunkKey::new(0, BASE_MS);
    let key = key.encode(STID);
    let mut value = rig.store.get(Column::Chunks, &key).unwrap().unwrap();
    let middle = value.len() / 2;
    value[middle] ^= 1;
    let mut batch = rig.store.batch();
    batch.put(Column::Chunks, &key, &value);
    rig.store.write(batch).unwrap();
    // Cached chunks would hide the change.
    rig.head.state.write().sealed.blocks.change_version(window_hour(BASE_MS));
}

#[test]
fn a_damaged_chunk_fails_the_queries_that_need_it_and_no_others() {
    let mut rig = TestHead::new();
    for i in 0..240 {
        let t = BASE_MS + i * MINUTE_MS;
        rig.write_known(&[(up(), t, 1), (labels(&[("x", "y")]), t, 1)]);
    }
    rig.checkpoint();
    damage_first_chunk(&rig);
    let tenant = TenantId::anonymous();
    let select = |matchers: &[Matcher], range| {
        let source = &*rig.head;
        let mut scan = source.select(&Selection { tenant: &tenant, matchers, range }).unwrap();
        scan.next(1000, &mut SampleBlock::default())
    };
    let error = select(&[], TimeRange::ALL).unwrap_err().failure;
    assert_eq!(error.kind, model::FailureKind::Corrupt);
    assert!(rig.head.take_damage(), "the cluster learns of it");
    expect![[r#"partition 3, series {__name__="up", job="a"}: the chunk that begins at 1699920000000 ms is damaged on disk; queries outside the two hours from hour 472200 on are not affected"#]]
    .assert_eq(&error.message);
    assert!(select(&[Matcher::equal("x", "y")], TimeRange::ALL).unwrap());
    let later = TimeRange::new(BASE_MS + 120 * MINUTE_MS, i64::MAX);
    assert!(select(&[], later).unwrap());
    assert!(!rig.head.take_damage());
}

#[test]
fn a_late_sample_is_not_stored_where_a_damaged_chunk_may_have_it() {
    let mut rig = TestHead::new();
    let at = |second: i64| (up(), BASE_MS + second * 1000, 7);
    for second in (0..2000).step_by(10) {
        rig.write_known(&[at(second)]);
    }
    rig.checkpoint();
    damage_first_chunk(&rig);
    assert_eq!(outcome(&rig.write_known(&[at(1505)])), (1, 0, None), "the open chunk tells");
    assert!(!rig.head.take_damage());
    for second in [500, 505] {
        let applied = rig.write_known(&[at(second)]);
        assert_eq!(outcome(&applied), (0, 0, Some(DuplicateTimestamp)), "{second}");
        assert!(applied.is_unsure, "{second}: others may tell");
        assert!(rig.head.take_damage(), "{second}: the cluster learns of it");
    }
}

#[test]
fn an_entry_that_nobody_can_read_is_skipped_alike_and_kept_for_a_person() {
    let (mut one, mut other) = (TestHead::new(), TestHead::new());
    let entry = b"\x01\x63 of no kind that there is".to_vec();
    for rig in [&mut one, &mut other] {
        assert!(rig.apply(entry.clone()).is_empty());
        assert_eq!(rig.store.poisoned_entries(), 1);
    }
    assert_eq!(digest(&one.head), digest(&other.head));
}

#[test]
fn a_checkpoint_writes_nothing_twice() {
    let mut rig = TestHead::new();
    rig.write(&[(labels(&[("__name__", "up")]), BASE_MS, 1), (labels(&[("__name__", "a")]), 0, 2)]);
    let mut batch = rig.store.batch();
    rig.head.checkpoint(&mut batch).complete(&mut batch).unwrap();
    let written = batch.bytes() as u64;
    rig.store.write(batch).unwrap();
    let stored: u64 = Column::ALL.into_iter().map(|column| rig.store.size_bytes(column)).sum();
    assert_eq!(written, stored, "a key that came twice is stored once");
}

#[test]
fn an_unordered_frame_continues_a_series_that_has_a_sample_in_the_future() {
    let (mut rig, future_ms) = (TestHead::new(), BASE_MS + 365 * 24 * 60 * MINUTE_MS);
    rig.write(&[(up(), BASE_MS, 1), (up(), future_ms, 1)]);
    let times: Vec<i64> = (1..=100).map(|step| BASE_MS + step * 5 * MINUTE_MS).collect();
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let series = FrameRef::Known(rig.refs[&up()]);
    times.iter().for_each(|t| builder.push(series, *t, 2.0));
    let histogram: Histogram = "{{schema:0 count:1 sum:1 buckets:[1]}}".parse().unwrap();
    builder.push_histogram(series, BASE_MS - 1, None, &histogram).unwrap();
    let ordered = builder.finish();
    let unordered = into_unordered(&ordered);
    for (frame, expected) in [
        (&ordered, (0, 0, Some(TooOld))),
        (&unordered, (101, 0, None)),
        (&unordered, (0, 101, None)),
    ] {
        let mut command = Vec::new();
        encode_frames([&frame[..]].into_iter(), &mut command);
        assert_eq!(outcome(&rig.apply(command)[0]), expected);
    }
    rig.checkpoint();
    rig.crash();
    let found = rig.read(&[], TimeRange::new(BASE_MS + 1, future_ms - 1));
    assert_eq!(found[&up()].keys().copied().collect::<Vec<_>>(), times);
}

#[test]
fn the_window_of_a_frame_applies_to_floats_and_histograms_also_in_a_replay() {
    let (mut rig, window_ms) = (TestHead::new(), 30 * 60 * MINUTE_MS);
    rig.write(&[(up(), BASE_MS + window_ms, 1)]);
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let series = FrameRef::Known(rig.refs[&up()]);
    let histogram: Histogram = "{{schema:0 count:1 sum:1 buckets:[1]}}".parse().unwrap();
    for (float_ms, histogram_ms) in [(BASE_MS - 1, BASE_MS - 2), (BASE_MS, BASE_MS + 1)] {
        builder.push(series, float_ms, 2.0);
        builder.push_histogram(series, histogram_ms, None, &histogram).unwrap();
    }
    let frame = with_out_of_order_window(&builder.finish(), window_ms);
    let mut command = Vec::new();
    encode_frames([&frame[..]].into_iter(), &mut command);
    assert_eq!(outcome(&rig.apply(command.clone())[0]), (2, 0, Some(TooOld)));
    rig.crash();
    assert_eq!(outcome(&rig.apply(command)[0]), (0, 2, Some(TooOld)));
}
