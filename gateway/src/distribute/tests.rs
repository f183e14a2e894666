//! The distributor over partitions in memory: what is sent, learned, sent again, and told.

mod deltas;
mod drop_rules;
mod exemplars;
mod label_limits;
mod spelling;

use chassis::limits::TenantLimits;
use prost::Message;
use testkit::remote_write::{
    BucketSpan, Count, Exemplar, Histogram, Label, WriteRequest, ZeroCount, series,
};

use super::*;
use crate::partitions::Partitions;
use crate::remote_write::RequestLimits;
use crate::remote_write::v1::DecoderV1;

const REQUEST: RequestLimits = RequestLimits { samples_max: 1 << 21, buckets_max: 160 };

struct Bench {
    partitions: Arc<Partitions>,
    distributor: Distributor,
    buffers: PartitionBuffers,
}

impl Bench {
    fn new(partitions: u32) -> Self {
        Self::with_limits(partitions, TenantLimits::default())
    }

    fn with_limits(partitions: u32, limits: TenantLimits) -> Self {
        let partitions = Partitions::new(partitions);
        let client = partitions.client();
        let metrics = Arc::new(GatewayMetrics::default());
        let distributor = Distributor::new(client, 1_000_000, LimitsWatch::new(limits), metrics);
        Self { partitions, distributor, buffers: PartitionBuffers::default() }
    }

    async fn write(&mut self, request: &WriteRequest) -> Result<WriteOutcome, Failure> {
        self.write_bytes(&request.encode_to_vec()).await
    }

    /// Writes a message of remote write 1.0.
    async fn write_bytes(&mut self, body: &[u8]) -> Result<WriteOutcome, Failure> {
        self.write_from(&mut DecoderV1::new(body, REQUEST)).await
    }

    async fn write_from(&mut self, source: &mut dyn BatchSource) -> Result<WriteOutcome, Failure> {
        let (tenant, mut reserve) = (TenantId::anonymous(), |_| Ok(()));
        self.distributor.write(&tenant, source, &mut self.buffers, &mut reserve).await
    }

    /// Frames and labels that were sent since the last call.
    fn traffic_since(&self, before: (usize, usize)) -> (usize, usize) {
        let now = self.partitions.traffic();
        (now.0 - before.0, now.1 - before.1)
    }
}

/// What is said of a request of which all is stored.
fn whole(samples: u64, histograms: u64, exemplars: u64) -> WriteOutcome {
    let sent = Written { samples, histograms, exemplars };
    WriteOutcome { sent, written: Some(sent), ..WriteOutcome::default() }
}

/// One sample of each of `n` series at `t`.
fn scrape(n: usize, t: i64) -> WriteRequest {
    let one = |i: usize| {
        let instance = format!("host-{i}");
        series(&[("__name__", "up"), ("instance", &instance)], &[(t, i as f64)])
    };
    WriteRequest { timeseries: (0..n).map(one).collect(), metadata: vec![] }
}

#[tokio::test]
async fn known_series_are_sent_without_labels_and_stored_as_the_same() {
    let mut bench = Bench::new(4);
    for t in 1..=3 {
        let before = bench.partitions.traffic();
        let outcome = bench.write(&scrape(1_500, t)).await.unwrap();
        assert_eq!(outcome, whole(1_500, 0, 0));
        let labels = if t == 1 { 1_500 } else { 0 };
        assert_eq!(bench.traffic_since(before), (4, labels), "at {t}");
    }
    let mut expected: Vec<_> = (0..1_500_u32)
        .flat_map(|i| (1..=3).map(move |t| (i, t)))
        .map(|(i, t)| {
            let series = format!("anonymous {{__name__=\"up\", instance=\"host-{i}\"}}");
            (series, t, f64::from(i).to_bits())
        })
        .collect();
    expected.sort();
    assert_eq!(bench.partitions.stored(), expected);
}

#[tokio::test]
async fn samples_are_told_from_labels_however_a_series_ends() {
    const NOW: i64 = 1_700_000_000_000;
    // Text whose last 18 bytes read like a sample.
    let like_a_sample = "\u{12}\u{10}\u{9}12345678\u{10}é€a";
    let labels = |name| [("__name__", name), ("zone", like_a_sample)];
    let mut bench = Bench::new(1);
    for t in [NOW, NOW + 1_000] {
        let one = |name, samples: &[(i64, f64)]| series(&labels(name), samples);
        let timeseries = vec![
            one("none", &[]),
            one("one", &[(t, 1.0)]),
            one("zero", &[(t, 0.0)]),
            one("old_and_new", &[(t - NOW, 1.0), (t, 2.0)]),
            one("two", &[(t, 1.0), (t + 1, 2.0)]),
        ];
        let outcome = bench.write(&WriteRequest { timeseries, metadata: vec![] }).await.unwrap();
        assert_eq!(outcome, whole(6, 0, 0));
    }
    let stored = bench.partitions.stored();
    let of = |name: &str| {
        let name = format!("\"{name}\"");
        let own = stored.iter().filter(|(series, ..)| series.contains(&name));
        own.map(|(_, t, bits)| (t - NOW, f64::from_bits(*bits))).collect::<Vec<_>>()
    };
    assert_eq!(of("one"), [(0, 1.0), (1_000, 1.0)]);
    assert_eq!(of("zero"), [(0, 0.0), (1_000, 0.0)]);
    assert_eq!(of("old_and_new"), [(-NOW, 1.0), (1_000 - NOW, 1.0), (0, 2.0), (1_000, 2.0)]);
    assert_eq!(of("two"), [(0, 1.0), (1, 2.0), (1_000, 1.0), (1_001, 2.0)]);
    assert_eq!(stored.len(), 12, "nothing of a series without samples");
}

#[tokio::test]
async fn a_partition_that_has_lost_its_refs_gets_the_labels_once_more() {
    let mut bench = Bench::new(2);
    bench.write(&scrape(100, 1)).await.unwrap();
    bench.partitions.lose_refs();
    let before = bench.partitions.traffic();
    let outcome = bench.write(&scrape(100, 2)).await.unwrap();
    assert_eq!(outcome.rejections, Rejections::default());
    assert_eq!(bench.traffic_since(before), (4, 100), "each partition twice, labels once");
    let rounds_ms = bench.partitions.take_rounds_ms();
    assert_eq!(rounds_ms[2..], [None, None, Some(0), Some(0)], "labels do not wait");
    let before = bench.partitions.traffic();
    bench.write(&scrape(100, 3)).await.unwrap();
    assert_eq!(bench.traffic_since(before), (2, 0), "the new refs are known");
    assert_eq!(bench.partitions.stored().len(), 300);
}

#[tokio::test]
async fn every_partition_is_told_the_newest_sample_of_the_whole_request() {
    let mut bench = Bench::new(4);
    let mut request = scrape(100, 1);
    request.timeseries[7].samples[0].timestamp = 9;
    bench.write(&request).await.unwrap();
    assert_eq!(bench.partitions.take_newest_ms(), [Some(9); 4]);
    bench.partitions.lose_refs();
    request.timeseries[8].histograms = vec![latency(1, 11)];
    bench.write(&request).await.unwrap();
    assert_eq!(bench.partitions.take_newest_ms(), [Some(11); 8], "also when labels are sent again");
    let samples: Vec<_> = (0..300_000).map(|t| (t, t as f64)).collect();
    let timeseries = vec![series(&[("__name__", "up")], &samples)];
    bench.write(&WriteRequest { timeseries, metadata: vec![] }).await.unwrap();
    assert!(bench.partitions.take_newest_ms().iter().all(|newest| *newest == Some(299_999)));
}

#[tokio::test]
async fn series_follow_their_slots_when_those_move() {
    let mut bench = Bench::new(2);
    bench.write(&scrape(100, 1)).await.unwrap();
    bench.partitions.reroute(2, 8);
    let before = bench.partitions.traffic();
    bench.write(&scrape(100, 2)).await.unwrap();
    assert_eq!(bench.traffic_since(before), (8, 100));
    assert_eq!(bench.partitions.stored().len(), 200);
}

#[tokio::test]
async fn a_request_whose_routes_become_stale_on_the_way_is_stored_once_by_newer_ones() {
    let mut bench = Bench::new(2);
    bench.write(&scrape(100, 1)).await.unwrap();
    bench.partitions.reroute_on_the_way(2, 8);
    let outcome = bench.write(&scrape(100, 2)).await.unwrap();
    assert_eq!(outcome, whole(100, 0, 0));
    assert_eq!(bench.partitions.stored().len(), 200);
}

#[tokio::test]
async fn a_huge_series_is_cut_into_frames_in_its_own_order() {
    let mut bench = Bench::new(4);
    let samples: Vec<_> = (0..300_000).map(|t| (t, t as f64)).collect();
    let request = WriteRequest {
        timeseries: vec![series(&[("__name__", "up")], &samples)],
        metadata: vec![],
    };
    let outcome = bench.write(&request).await.unwrap();
    assert_eq!(outcome, whole(300_000, 0, 0));
    let (frames, labels) = bench.partitions.traffic();
    assert!((5..=12).contains(&frames), "{frames} frames of about 1 MiB");
    assert_eq!(frames, labels, "each frame has the labels, since none was acknowledged before");
    assert_eq!(bench.partitions.stored().len(), 300_000);
    bench.write(&request).await.unwrap();
    assert_eq!(bench.partitions.traffic().1, labels, "now it is known");
}

#[tokio::test]
async fn a_series_that_no_log_entry_has_room_for_is_refused_by_itself() {
    const MIB: usize = 1 << 20;
    let limits =
        TenantLimits { max_label_value_length: Some(16 * MIB - 1), ..TenantLimits::default() };
    let mut bench = Bench::with_limits(1, limits);
    let long = |name, mib: usize| {
        series(&[("__name__", name), ("text", &"x".repeat(mib * MIB))], &[(1, 1.0)])
    };
    let up = |name| series(&[("__name__", name)], &[(1, 1.0)]);
    let timeseries = vec![up("a"), long("b", 15), up("c"), long("d", 9), long("e", 9), up("f")];
    let request = WriteRequest { timeseries, metadata: vec![] };
    for _ in 0..2 {
        let outcome = bench.write(&request).await.unwrap();
        assert_eq!(outcome.written, Some(Written { samples: 5, histograms: 0, exemplars: 0 }));
        let rejected: Vec<_> = outcome.rejections.failing().collect();
        assert_eq!(rejected, [(Reason::SeriesTooLarge, 1)]);
    }
    assert_eq!(bench.partitions.stored().len(), 5);
}

#[tokio::test]
async fn the_same_new_series_twice_in_a_request_is_one_series() {
    let mut bench = Bench::new(1);
    let twice = [(1, 1.0), (2, 2.0)].map(|sample| series(&[("__name__", "up")], &[sample]));
    let request = WriteRequest { timeseries: twice.to_vec(), metadata: vec![] };
    bench.write(&request).await.unwrap();
    bench.write(&request).await.unwrap();
    let up = "anonymous {__name__=\"up\"}".to_owned();
    let stored = [(up.clone(), 1, 1_f64.to_bits()), (up, 2, 2_f64.to_bits())];
    assert_eq!(bench.partitions.stored(), stored);
}

#[tokio::test]
async fn one_failing_partition_fails_the_request_and_the_others_still_store() {
    let mut bench = Bench::new(4);
    bench.partitions.fail(2, FailureKind::Unavailable, "no leader");
    let error = bench.write(&scrape(400, 1)).await.unwrap_err();
    assert!(error.is_retryable());
    let stored = bench.partitions.stored().len();
    assert!((200..400).contains(&stored), "{stored} of 400 samples belong to three of four");
}

#[tokio::test]
async fn a_partition_that_defers_new_series_gets_the_rest_of_the_request() {
    let samples: Vec<_> = (0..300_000).map(|t| (t, 1.0)).collect();
    let timeseries = vec![series(&[("__name__", "up")], &samples)];
    let request = WriteRequest { timeseries, metadata: vec![] };
    for (id, gets_all) in [("err-varve-series-deferred", true), ("err-varve-disk-full", false)] {
        let mut bench = Bench::new(1);
        bench.partitions.fail_with(0, Failure::new(FailureKind::Unavailable, id, "not now"));
        assert_eq!(bench.write(&request).await.unwrap_err().id, id);
        assert_eq!(bench.partitions.failed() > 1, gets_all, "{id}");
    }
}

#[tokio::test]
async fn a_retryable_failure_comes_before_one_that_is_not() {
    let mut bench = Bench::new(4);
    bench.partitions.fail(0, FailureKind::Internal, "a bug");
    bench.partitions.fail(3, FailureKind::Unavailable, "no leader");
    let error = bench.write(&scrape(400, 1)).await.unwrap_err();
    assert_eq!(error.to_string(), "no leader");
}

#[tokio::test]
async fn routes_without_partitions_are_a_reason_to_retry() {
    let mut bench = Bench::new(1);
    bench.partitions.reroute(2, 0);
    let error = bench.write(&scrape(1, 1)).await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
}

#[tokio::test]
async fn metadata_reaches_one_partition() {
    let mut bench = Bench::new(4);
    let metadata = testkit::remote_write::Metadata {
        kind: 1,
        family: "http_requests".to_owned(),
        help: "Requests.".to_owned(),
        unit: String::new(),
    };
    let request = WriteRequest { timeseries: vec![], metadata: vec![metadata] };
    bench.write(&request).await.unwrap();
    assert_eq!(bench.partitions.traffic().0, 1);
    let stored = bench.partitions.stored_metadata();
    assert_eq!(stored.len(), 1);
    assert_eq!((stored[0].family.as_str(), stored[0].kind), ("http_requests", "counter"));
}

#[tokio::test]
async fn buffers_are_used_again() {
    let mut bench = Bench::new(4);
    bench.write(&scrape(2_000, 1)).await.unwrap();
    bench.write(&scrape(2_000, 2)).await.unwrap();
    let kept = bench.buffers.kept_bytes();
    for t in 3..20 {
        bench.write(&scrape(2_000, t)).await.unwrap();
        assert_eq!(bench.buffers.kept_bytes(), kept, "at {t}");
    }
}

/// One histogram with `count` observations at `t`.
fn latency(count: u64, t: i64) -> Histogram {
    Histogram { zero_count: Some(ZeroCount::Int(count)), timestamp: t, ..counted(count) }
}

fn counted(count: u64) -> Histogram {
    Histogram { count: Some(Count::Int(count)), ..Histogram::default() }
}

fn traced(trace: &str, t: i64) -> Exemplar {
    let label = Label { name: "trace_id".to_owned(), value: trace.to_owned() };
    Exemplar { labels: vec![label], value: 0.5, timestamp: t }
}

#[tokio::test]
async fn histograms_and_exemplars_go_with_their_series() {
    let mut bench = Bench::new(4);
    for t in 1..=2 {
        let mut one = series(&[("__name__", "latency")], &[]);
        one.histograms = vec![latency(3, t)];
        // A Prometheus sends exemplars as series of their own.
        let mut two = series(&[("__name__", "latency")], &[]);
        two.exemplars = vec![traced("a", t)];
        let mut three = series(&[("__name__", "mixed")], &[(t, 1.0)]);
        three.histograms = vec![latency(4, t + 10)];
        three.exemplars = vec![traced("b", t)];
        let request = WriteRequest { timeseries: vec![one, two, three], metadata: vec![] };
        let before = bench.partitions.traffic();
        let outcome = bench.write(&request).await.unwrap();
        assert_eq!(outcome, whole(1, 2, 2));
        let labels = if t == 1 { 3 } else { 0 };
        assert_eq!(bench.traffic_since(before).1, labels, "at {t}");
        if t == 1 {
            bench.partitions.lose_refs();
            bench.write(&request).await.unwrap();
        }
    }
    let histogram = |name: &str, t, count: u64| {
        let series = format!("anonymous {{__name__=\"{name}\"}}");
        (series, t, format!("{{count:{count}, sum:0, [-0,0]:{count}}}"))
    };
    let stored = [
        histogram("latency", 1, 3),
        histogram("latency", 2, 3),
        histogram("mixed", 11, 4),
        histogram("mixed", 12, 4),
    ];
    assert_eq!(bench.partitions.stored_histograms(), stored);
    let exemplars = bench.partitions.stored_exemplars();
    let exemplars: std::collections::BTreeSet<_> =
        exemplars.iter().map(|(series, t, labels)| format!("{series} {t} {labels}")).collect();
    let of = |name: &str, trace: &str, t: i64| {
        format!("anonymous {{__name__=\"{name}\"}} {t} {{trace_id=\"{trace}\"}}")
    };
    let expected =
        [of("latency", "a", 1), of("latency", "a", 2), of("mixed", "b", 1), of("mixed", "b", 2)];
    assert_eq!(exemplars.into_iter().collect::<Vec<_>>(), expected);
}

#[tokio::test]
#[ignore = "slow"]
async fn wide_histograms_are_cut_into_frames() {
    let mut bench = Bench::new(1);
    let wide = |t: i64| Histogram {
        count: Some(Count::Int(100 * t.unsigned_abs())),
        positive_spans: vec![BucketSpan { offset: 0, length: 100 }],
        positive_deltas: [&[t][..], &[0; 99]].concat(),
        timestamp: t,
        ..Histogram::default()
    };
    let mut one = series(&[("__name__", "latency")], &[]);
    one.histograms = (1..20_000).map(wide).collect();
    let request = WriteRequest { timeseries: vec![one], metadata: vec![] };
    let outcome = bench.write(&request).await.unwrap();
    assert_eq!(outcome, whole(0, 19_999, 0));
    let (frames, labels) = bench.partitions.traffic();
    assert!(frames > 1 && frames == labels, "{frames} frames, {labels} with labels");
    assert_eq!(bench.partitions.stored_histograms().len(), 19_999);
}

#[tokio::test]
async fn what_is_wrong_with_a_histogram_is_told_and_with_an_exemplar_counted() {
    let mut bench = Bench::new(2);
    let mut one = series(&[("__name__", "latency")], &[(1, 1.0)]);
    one.histograms = vec![counted(3), latency(1, 2)];
    let label = |name: &str, value: &str| Label { name: name.to_owned(), value: value.to_owned() };
    let exemplar = |labels| Exemplar { labels, value: 1.0, timestamp: 1 };
    one.exemplars = vec![
        exemplar(vec![label("trace_id", &"é".repeat(120))]),
        exemplar(vec![label("trace_id", &"é".repeat(121))]),
        exemplar(vec![label("a", "1"), label("a", "2")]),
        exemplar(vec![label("", "1")]),
        exemplar((0..999).map(|i| label(&i.to_string(), "")).collect()),
    ];
    let request = WriteRequest { timeseries: vec![one], metadata: vec![] };
    for _ in 0..2 {
        let outcome = bench.write(&request).await.unwrap();
        let failing: Vec<_> = outcome.rejections.failing().collect();
        assert_eq!((outcome.samples(), &failing[..]), (3, &[(Reason::InvalidHistogram, 1)][..]));
        let written = Written { samples: 1, histograms: 1, exemplars: 1 };
        assert_eq!(outcome.written, Some(written));
        assert_eq!(
            outcome.rejections.first().unwrap().text,
            "0 observations found in buckets, but the Count field is 3: histogram's observation \
             count should equal the number of observations found in the buckets (in absence of \
             NaN) for series {__name__=\"latency\"}"
        );
        let counted: Vec<_> = outcome.rejections.by_reason().collect();
        let expected = [
            (Reason::InvalidHistogram, 1),
            (Reason::ExemplarLabelsTooLong, 2),
            (Reason::InvalidExemplar, 2),
        ];
        assert_eq!(counted, expected);
    }
    assert_eq!(bench.partitions.stored_histograms().len(), 1);
}
