//! What is left of a frame: every sample is judged by itself, whatever else came with it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;

use chassis::limits::{LimitsWatch, TenantLimits};
use chassis::problems::RefusedSeries;
use cluster::frame::ExemplarRecord;
use cluster::{AppendAck, FrameBuilder, RoutingTable, RoutingTableWatch};
use head::command::{encode_forget_foreign, encode_split_end};
use head::split::SplitEnd;
use head::testing::{BASE_MS, PARTITION, TestHead, labels};
use head::{Extent, window_start_ms};
use model::chunk::histogram::{Columns, decode};
use model::{Cut, Histogram, Key, KeyRange, PartitionId, Region, RegionMap, TimestampMs};
use proptest::prelude::{Strategy, prop, prop_assert_eq, proptest};

use super::*;
use crate::config::Config;
use crate::gate::{Gate, System};
use crate::partitions::append::bounds::FUTURE_MS_MAX;
use crate::partitions::append::portions::Portions;
use crate::partitions::append::reserve::SeriesReserve;
use crate::partitions::append::totals::{TenantCounts, TenantTotals};
use crate::partitions::retention::CurrentRetention;

const NO_REF: SeriesRef = SeriesRef(SeriesRef::LIMIT);
const DAY_MS: i64 = 24 * 3_600_000;
/// How long samples are kept by default.
const KEPT_MS: i64 = 15 * DAY_MS;

/// How many series a tenant may have, and who has them.
struct SeriesRules {
    limits: LimitsWatch,
    routes: RoutingTableWatch,
    reserve: SeriesReserve,
    totals: TenantTotals,
    portions: Portions,
    /// Never measured, and so open.
    gate: Gate,
    refused: RefusedSeries,
}

/// By default settings, at [`BASE_MS`], on a node that has no samples elsewhere.
fn terms<'a>(rig: &'a TestHead, rules: &'a SeriesRules) -> Terms<'a> {
    static RETENTION: LazyLock<CurrentRetention> =
        LazyLock::new(|| CurrentRetention::of(&Config::default()));
    let moment = Moment { now_ms: BASE_MS, extent: Extent::NONE, newest_ms: None };
    let room = Room {
        gate: &rules.gate,
        limits: &rules.limits,
        routes: &rules.routes,
        refused: &rules.refused,
        reserve: &rules.reserve,
        totals: &rules.totals,
        portions: &rules.portions,
        uses_reserve: false,
    };
    Terms { head: &rig.head, moment, retention: &RETENTION, room, is_own: false }
}

/// Something of a series: 0 to 2 are known, others new.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Thing {
    Float(u8, TimestampMs),
    Started(u8, TimestampMs),
    Histogram(u8, TimestampMs),
    Exemplar(u8, TimestampMs),
}

impl Thing {
    const fn parts(self) -> (u8, TimestampMs) {
        match self {
            Self::Float(series, t)
            | Self::Started(series, t)
            | Self::Histogram(series, t)
            | Self::Exemplar(series, t) => (series, t),
        }
    }

    const fn series(self) -> u8 {
        self.parts().0
    }

    const fn timestamp_ms(self) -> TimestampMs {
        self.parts().1
    }

    const fn is_sample(self) -> bool {
        !matches!(self, Self::Exemplar(..))
    }
}

fn name(series: u8) -> Labels {
    labels(&[("__name__", &format!("m{series}"))])
}

fn frame(things: &[Thing]) -> Bytes {
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    let known = (0..3).map(|series| (series, FrameRef::Known(SeriesRef(u32::from(series)))));
    let mut series: BTreeMap<u8, FrameRef> = known.collect();
    let mut of = |builder: &mut FrameBuilder, number: u8| {
        let new = || FrameRef::New(builder.add_series(name(number).encoded()));
        *series.entry(number).or_insert_with(new)
    };
    let histogram: Histogram = "{{schema:3 count:6 sum:2.5 buckets:[1 2 3]}}".parse().unwrap();
    for thing in things {
        let series = of(&mut builder, thing.series());
        match *thing {
            Thing::Float(_, t) => builder.push(series, t, 1.5),
            Thing::Started(_, t) => builder.push_started(series, t, t - 1, 1.5),
            Thing::Histogram(_, t) => {
                builder.push_histogram(series, t, None, &histogram).unwrap();
            }
            Thing::Exemplar(_, timestamp_ms) => {
                let (series, trace) = (series.encode(), labels(&[("trace_id", "a")]));
                let labels = trace.encoded();
                builder.push_exemplar(&ExemplarRecord { series, timestamp_ms, value: 0.5, labels });
            }
        }
    }
    builder.finish()
}

/// What a frame has, floats first, and the names of its new series.
fn things(frame: &Bytes) -> (Vec<Thing>, Vec<Labels>) {
    let view = FrameView::parse(frame).unwrap();
    let new: Vec<Labels> = view.series().map(|new| Labels::from_encoded(new).unwrap()).collect();
    let of = |raw| match FrameRef::decode(raw) {
        FrameRef::Known(known) => u8::try_from(known.0).unwrap(),
        FrameRef::New(new_idx) => {
            (3..8).find(|series| name(*series) == new[new_idx as usize]).unwrap()
        }
    };
    let mut things: Vec<Thing> = view
        .floats()
        .map(|(raw, t, start_ms, _)| match start_ms {
            0 => Thing::Float(of(raw), t),
            _ => Thing::Started(of(raw), t),
        })
        .collect();
    for run in view.histograms() {
        let mut columns = Columns::default();
        decode(run.chunk, &mut columns).unwrap();
        things.extend(columns.timestamps_ms.iter().map(|t| Thing::Histogram(of(run.series), *t)));
    }
    things.extend(view.exemplars().map(|e| Thing::Exemplar(of(e.series), e.timestamp_ms)));
    (things, new)
}

fn thing() -> impl Strategy<Value = Thing> {
    let kinds = [Thing::Float, Thing::Started, Thing::Histogram, Thing::Exemplar];
    // Mostly around the two ends of what is taken.
    let times = prop::sample::select(vec![-KEPT_MS - DAY_MS, -KEPT_MS, -DAY_MS, 0, FUTURE_MS_MAX]);
    (prop::sample::select(kinds.to_vec()), 0_u8..8, times, -2_i64..3)
        .prop_map(|(kind, series, t, more)| kind(series, BASE_MS + t + more))
}

proptest! {
    #[test]
    fn what_is_too_old_or_in_the_future_is_refused_by_itself(
        things_sent in prop::collection::vec(thing(), 0..12),
        newest_elsewhere in prop::option::of(thing()),
        newest_stored in prop::option::of(thing()),
    ) {
        let rig = TestHead::new();
        let rules = limit(0, 1);
        let mut terms = terms(&rig, &rules);
        terms.moment.newest_ms = newest_elsewhere.map(Thing::timestamp_ms);
        terms.moment.extent.newest_ms = newest_stored.map_or(i64::MIN, Thing::timestamp_ms);
        let whole = frame(&things_sent);
        let (sent, new) = things(&whole);
        let latest_ms = BASE_MS + FUTURE_MS_MAX;
        let samples = sent.iter().filter(|thing| thing.is_sample()).map(|thing| thing.timestamp_ms());
        let samples = samples.chain(terms.moment.newest_ms).filter(|t| *t <= latest_ms);
        let newest_ms = samples.chain([terms.moment.extent.newest_ms]).max().unwrap();
        let oldest_ms = window_start_ms(newest_ms.saturating_sub(KEPT_MS));
        let is_taken = |thing: &Thing| (oldest_ms..=latest_ms).contains(&thing.timestamp_ms());

        let admitted = admit(whole.clone(), &terms).unwrap();
        let (left, left_new) = things(&admitted.frame);
        let expected: Vec<Thing> = sent.iter().copied().filter(is_taken).collect();
        prop_assert_eq!(&left, &expected);
        if expected.len() == sent.len() {
            prop_assert_eq!(&admitted.frame, &whole, "it is not made anew");
        }

        let mut ack = AppendAck { new_refs: (100..).map(SeriesRef).take(left_new.len()).collect(), ..AppendAck::default() };
        admitted.refused.into_iter().rev().for_each(|refused| refused.add_to(&mut ack));
        for (labels, known) in new.iter().zip(&ack.new_refs) {
            let place = left_new.iter().position(|left| left == labels);
            let expected = place.map_or(NO_REF, |place| SeriesRef(100 + u32::try_from(place).unwrap()));
            prop_assert_eq!(*known, expected);
        }
        prop_assert_eq!(ack.new_refs.len(), new.len());
        let refused = ack.rejected.iter().filter(|(reason, _)| reason.fails_the_request());
        let refused: u32 = refused.map(|(_, count)| count).sum();
        let expected = sent.iter().filter(|thing| thing.is_sample() && !is_taken(thing)).count();
        prop_assert_eq!(refused as usize, expected);
        prop_assert_eq!(ack.first_rejection.is_some(), expected > 0);
    }
}

#[test]
fn a_refused_sample_is_told_with_its_reason_and_the_remedy() {
    let mut rig = TestHead::new();
    rig.write(&[(name(0), BASE_MS, 1)]);
    let old = BASE_MS - KEPT_MS - 1;
    for (things, expected) in [
        (
            [Thing::Float(0, old), Thing::Float(3, BASE_MS)],
            "too old sample (--storage.retention.time=15d keeps no samples from before 1698624000000; raise it to \
             store older ones, or use `varve import`) for series {__name__=\"m0\"}, timestamp 1698623999999",
        ),
        (
            [Thing::Float(0, BASE_MS), Thing::Histogram(4, BASE_MS + FUTURE_MS_MAX + 1)],
            "out of bounds: timestamp is too far in the future for series {__name__=\"m4\"}, timestamp 1699920600001",
        ),
    ] {
        let admitted = admit(frame(&things), &terms(&rig, &limit(0, 1))).unwrap();
        let texts: Vec<_> =
            admitted.refused.into_iter().filter_map(|refused| refused.text).collect();
        assert_eq!(texts, [expected]);
    }
}

#[test]
fn bytes_that_are_no_frame_are_refused_permanently() {
    let rig = TestHead::new();
    for bytes in [Bytes::new(), Bytes::from_static(b"nonsense")] {
        assert_eq!(
            admit(bytes, &terms(&rig, &limit(0, 1))).unwrap_err().kind,
            FailureKind::Invalid
        );
    }
}

#[test]
fn histograms_are_checked_unless_this_process_has_encoded_them() {
    let (rig, rules, mut builder) = (TestHead::new(), limit(0, 1), FrameBuilder::default());
    builder.start(&TenantId::anonymous());
    let series = FrameRef::New(builder.add_series(labels(&[("__name__", "latency")]).encoded()));
    builder.push_histogram(series, BASE_MS, None, &Histogram::default()).unwrap();
    let mut bytes = builder.finish().to_vec();
    // The last token of the chunk is truncated.
    *bytes.last_mut().unwrap() = 0x80;
    for is_own in [false, true] {
        let admitted = admit(Bytes::from(bytes.clone()), &Terms { is_own, ..terms(&rig, &rules) });
        assert_eq!(admitted.is_ok(), is_own);
    }
}

/// Slots of which the rig's partition has an equal share.
fn shared_by(partitions: u32) -> RegionMap {
    let even = RegionMap::even(1, partitions);
    let regions = even.regions().iter();
    let regions = regions.map(|(id, region)| (PartitionId(PARTITION.0 + id.0), region.clone()));
    RegionMap::new(1, regions.collect()).unwrap()
}

/// A tenant may have `series_max` series in so many partitions; any number if it is 0.
fn limit(series_max: usize, partitions: u32) -> SeriesRules {
    rules(
        &TenantLimits { max_global_series_per_user: series_max, ..TenantLimits::default() },
        partitions,
    )
}

fn rules(limits: &TenantLimits, partitions: u32) -> SeriesRules {
    let table = RoutingTable { regions: shared_by(partitions), partitions: vec![] };
    SeriesRules {
        limits: LimitsWatch::new(limits.clone()),
        routes: RoutingTableWatch::new(table),
        reserve: SeriesReserve::default(),
        totals: TenantTotals::default(),
        portions: Portions::default(),
        gate: Gate::new(Box::new(System::new(PathBuf::new())), u64::MAX),
        refused: RefusedSeries::default(),
    }
}

#[test]
fn a_split_partition_has_room_for_its_half_once_it_has_forgotten_the_other() {
    let mut rig = TestHead::new();
    for series in 0..4 {
        rig.write(&[(name(series), BASE_MS, 1)]);
    }
    let has_room = |rig: &TestHead, series_max| {
        let frame = frame(&[Thing::Float(7, BASE_MS)]);
        admit(frame, &terms(rig, &limit(series_max, 1))).unwrap().refused.is_empty()
    };
    assert!(has_room(&rig, 5) && !has_room(&rig, 4));
    let (region, _) = Region::all().split(Cut::Slots).unwrap();
    rig.apply(encode_split_end(&SplitEnd { split_entry: 0, epoch: 1, region }));
    assert!(has_room(&rig, 0), "nobody knows yet how many series are its own");
    rig.apply(encode_forget_foreign(u32::MAX));
    let series = usize::try_from(rig.head.stats().series).unwrap();
    assert!(has_room(&rig, 2 * series + 1) && !has_room(&rig, 2 * series));
}

#[test]
fn a_tenant_in_several_key_ranges_is_limited_by_its_total() {
    let (mut rig, tenant) = (TestHead::new(), TenantId::anonymous());
    let cut = Cut::Key(Key(KeyRange::of_tenant(&tenant).first.0 + 1));
    let (_, region) = Region::all().split(cut).unwrap();
    rig.apply(encode_split_end(&SplitEnd { split_entry: 0, epoch: 1, region: region.clone() }));
    rig.apply(encode_forget_foreign(u32::MAX));
    rig.write(&[(name(0), BASE_MS, 1), (name(1), BASE_MS, 1)]);
    let (rules, sent) = (limit(6, 1), frame(&[3, 4, 5, 6, 7].map(|it| Thing::Float(it, BASE_MS))));
    let admitted = || things(&admit(sent.clone(), &terms(&rig, &rules)).unwrap().frame).1.len();
    assert_eq!(admitted(), 4, "without a total, one range may have all series");
    for (total, expected) in [(2, 4), (5, 1), (6, 0)] {
        let own = TenantCounts { region: region.clone(), series: [(tenant.clone(), 2)].into() };
        rules.totals.note(own, [(tenant.clone(), total)].into());
        assert_eq!(admitted(), expected, "{total} in all");
    }
}

#[test]
fn new_series_without_room_never_reach_the_log() {
    let mut rig = TestHead::new();
    for series in [3, 4] {
        rig.write(&[(name(series), BASE_MS, 1)]);
    }
    let sent = [5, 6, 1, 5, 4].map(|series| Thing::Float(series, BASE_MS + 1));
    let whole = frame(&sent);
    let left = |series_max, partitions| {
        let admitted = admit(whole.clone(), &terms(&rig, &limit(series_max, partitions))).unwrap();
        let mut ack =
            AppendAck { new_refs: [70, 71].map(SeriesRef).to_vec(), ..AppendAck::default() };
        admitted.refused.into_iter().rev().for_each(|refused| refused.add_to(&mut ack));
        (things(&admitted.frame).0, ack)
    };
    assert_eq!(left(7, 1).0, sent);
    assert_eq!(left(14, 2).0, sent);

    let (things, ack) = left(3, 1);
    assert_eq!(things, [sent[0], sent[2], sent[3], sent[4]]);
    assert_eq!(ack.rejected, [(RejectReason::SeriesLimit, 1)]);
    assert_eq!(ack.new_refs, [SeriesRef(70), NO_REF, SeriesRef(71)]);
    let text = ack.first_rejection.unwrap();
    assert!(text.ends_with(r#"no room for series {__name__="m6"}"#), "{text}");
}

#[test]
fn a_refusal_names_the_limit_that_was_reached() {
    let mut rig = TestHead::new();
    let of_host = |host: &str| labels(&[("__name__", "up"), ("host", host)]);
    rig.write(&[(of_host("a"), BASE_MS, 1), (of_host("b"), BASE_MS, 1)]);
    let mut builder = FrameBuilder::default();
    builder.start(&TenantId::anonymous());
    for series in [of_host("b"), of_host("c"), name(3)] {
        let new = FrameRef::New(builder.add_series(series.encoded()));
        builder.push(new, BASE_MS + 1, 1.5);
    }
    let whole = builder.finish();
    for (of_tenant, of_metric, refused, text) in [
        (0, 0, 0, ""),
        (0, 3, 0, ""),
        (
            0,
            2,
            1,
            r#"a metric may have 2 series (max_global_series_per_metric in --limits.file), and there is no room for series {__name__="up", host="c"}"#,
        ),
        (
            3,
            3,
            1,
            r#"the tenant may have 3 series (--limits.series-max, or max_global_series_per_user in --limits.file), and there is no room for series {__name__="m3"}"#,
        ),
    ] {
        let limits = TenantLimits {
            max_global_series_per_user: of_tenant,
            max_global_series_per_metric: of_metric,
            ..TenantLimits::default()
        };
        let admitted = admit(whole.clone(), &terms(&rig, &rules(&limits, 1))).unwrap();
        let mut ack = AppendAck::default();
        admitted.refused.into_iter().for_each(|refused| refused.add_to(&mut ack));
        assert_eq!(ack.rejected.iter().map(|(_, count)| count).sum::<u32>(), refused);
        assert_eq!(ack.first_rejection.unwrap_or_default(), text);
    }
}

#[test]
fn a_series_of_which_nothing_is_taken_takes_no_room_from_others() {
    let rig = TestHead::new();
    let old = Thing::Float(3, BASE_MS - 2 * KEPT_MS);
    let new = Thing::Float(4, BASE_MS);
    let admitted = admit(frame(&[old, new]), &terms(&rig, &limit(1, 1))).unwrap();
    assert_eq!(things(&admitted.frame), (vec![new], vec![name(4)]));
}

#[test]
fn what_another_partition_has_had_is_taken_whatever_its_age_and_number() {
    let (rig, mut builder) = (TestHead::new(), FrameBuilder::default());
    builder.start_moved(&TenantId::anonymous());
    for series in [3, 4] {
        let new = FrameRef::New(builder.add_series(name(series).encoded()));
        builder.push(new, BASE_MS - 2 * KEPT_MS, 1.5);
    }
    let whole = builder.finish();
    let admitted = admit(whole.clone(), &terms(&rig, &limit(1, 1))).unwrap();
    assert_eq!((admitted.frame, admitted.refused.len()), (whole, 0));
}

#[test]
fn rule_results_and_up_have_a_bounded_reserve_beyond_each_limit() {
    let series = |metric: &str, count: usize| {
        let mut builder = FrameBuilder::default();
        builder.start(&TenantId::anonymous());
        for i in 0..count {
            let new = labels(&[("__name__", metric), ("instance", &i.to_string())]);
            let new = FrameRef::New(builder.add_series(new.encoded()));
            builder.push(new, BASE_MS, if i < 10 { 1.0 } else { 0.0 });
        }
        builder.finish()
    };
    let mut rig = TestHead::new();
    for metric in ["m", "up", "rule"] {
        rig.write(&[(labels(&[("__name__", metric)]), BASE_MS, 1)]);
    }
    for (of_tenant, of_metric) in [(1, 0), (0, 1)] {
        let limits = TenantLimits {
            max_global_series_per_user: of_tenant,
            max_global_series_per_metric: of_metric,
            ..TenantLimits::default()
        };
        let rules = rules(&limits, 4);
        let admitted = |metric, count, uses_reserve| {
            let mut terms = terms(&rig, &rules);
            terms.room.uses_reserve = uses_reserve;
            let frame = admit(series(metric, count), &terms).unwrap().frame;
            FrameView::parse(&frame).unwrap().new_series()
        };
        let is_reported = || rules.refused.message().unwrap().contains("reserve");
        let sent = [("m", 20), ("up", 15), ("up", 300)];
        assert_eq!(sent.map(|(metric, count)| admitted(metric, count, false)), [0, 5, 250]);
        assert_eq!((admitted("up", 300, true), is_reported()), (300, false));
        assert_eq!((admitted("rule", 2_000, true), is_reported()), (1_100, true));
        assert_eq!((admitted("m", 5, false), is_reported()), (0, true));
    }
}
