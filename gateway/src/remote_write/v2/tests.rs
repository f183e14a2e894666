//! Remote write 2.0 beside 1.0: the same series are stored, known and told of; and what only 2.0 has.

use std::sync::Arc;

use chassis::limits::LimitsWatch;
use model::FailureKind;
use proptest::prelude::{Strategy, any, prop, prop_assert_eq, proptest};
use prost::Message;
use proto::remote_write_v2::{Histogram, Metadata, Request, Sample, TimeSeries};
use testkit::remote_write::v2::request_v2;
use testkit::remote_write::{self, Exemplar, Label, WriteRequest, series};

use super::*;
use crate::distribute::sharder::PartitionBuffers;
use crate::distribute::{Distributor, WriteOutcome};
use crate::metrics::GatewayMetrics;
use crate::partitions::Partitions;
use crate::remote_write::Version;
use crate::remote_write::decoder;

const LIMITS: RequestLimits = RequestLimits { samples_max: 10_000, buckets_max: 160 };

/// A gateway behind its HTTP.
struct Bench {
    partitions: Arc<Partitions>,
    distributor: Distributor,
    buffers: (BuffersV2, PartitionBuffers),
    recent: RecentMetadata,
    limits: RequestLimits,
    /// Larger reservations of memory fail.
    reservation_max: usize,
}

impl Bench {
    fn new() -> Self {
        let partitions = Partitions::new(4);
        let client = partitions.client();
        let metrics = Arc::new(GatewayMetrics::default());
        let distributor = Distributor::new(client, 1_000, LimitsWatch::default(), metrics);
        let (buffers, recent) = Default::default();
        Self {
            partitions,
            distributor,
            buffers,
            recent,
            limits: LIMITS,
            reservation_max: usize::MAX,
        }
    }

    async fn write(&mut self, version: Version, body: &[u8]) -> Result<WriteOutcome, Failure> {
        let (v2, partitions) = &mut self.buffers;
        let mut reserve = |bytes| match bytes <= self.reservation_max {
            true => Ok(()),
            false => Err(Failure::new(FailureKind::Unavailable, "err-varve-test", "no memory")),
        };
        let mut source = decoder(version, body, self.limits, v2, &self.recent, &mut reserve)?;
        let tenant = model::TenantId::anonymous();
        let written = self.distributor.write(&tenant, &mut *source, partitions, &mut reserve).await;
        drop(source);
        self.recent.add(&mut v2.metadata);
        written
    }

    async fn write_v2(&mut self, request: &Request) -> WriteOutcome {
        self.write(Version::V2, &request.encode_to_vec()).await.expect("a request")
    }

    /// All that is stored, as text.
    fn stored(&self) -> String {
        let partitions = &self.partitions;
        format!(
            "{:?}\n{:?}\n{:?}",
            partitions.stored(),
            partitions.stored_histograms(),
            partitions.stored_exemplars()
        )
    }
}

fn label() -> impl Strategy<Value = Label> {
    let name = prop::sample::select(vec!["__name__", "job", "zone", "é", ""]);
    (name, "[a-c]{0,2}").prop_map(|(name, value)| Label { name: name.to_owned(), value })
}

/// Series as somebody might send them; some without a name, with a label twice or in any order.
fn time_series() -> impl Strategy<Value = remote_write::TimeSeries> {
    let name = Label { name: "__name__".to_owned(), value: "up".to_owned() };
    let labels = prop::collection::vec(label(), 0..4).prop_map(move |mut labels| {
        labels.insert(labels.len() / 2, name.clone());
        labels
    });
    let sample = (0..20_i64, any::<u64>()).prop_map(|(timestamp, bits)| remote_write::Sample {
        value: f64::from_bits(bits),
        timestamp,
    });
    let histogram = (0..20_i64, 0..3_u64).prop_map(|(timestamp, count)| remote_write::Histogram {
        count: Some(remote_write::Count::Int(count)),
        zero_count: Some(remote_write::ZeroCount::Int(1)),
        timestamp,
        ..remote_write::Histogram::default()
    });
    let exemplar = prop::collection::vec(label(), 0..3).prop_map(|labels| Exemplar {
        labels,
        value: 1.0,
        timestamp: 5,
    });
    (
        labels,
        prop::collection::vec(sample, 1..4),
        prop::collection::vec(histogram, 0..3),
        prop::collection::vec(exemplar, 0..3),
    )
        .prop_map(|(labels, samples, histograms, exemplars)| remote_write::TimeSeries {
            labels,
            samples,
            exemplars,
            histograms,
        })
}

proptest! {
    #[test]
    fn both_versions_store_and_refuse_the_same(
        timeseries in prop::collection::vec(time_series(), 0..6)
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (mut one, mut two) = (Bench::new(), Bench::new());
        let v1 = WriteRequest { timeseries, metadata: vec![] };
        let v2 = request_v2(&v1);
        // The second time, series are known.
        for _ in 0..2 {
            let expected = runtime.block_on(one.write(Version::V1, &v1.encode_to_vec())).unwrap();
            let outcome = runtime.block_on(two.write_v2(&v2));
            prop_assert_eq!(outcome, expected);
            prop_assert_eq!(two.stored(), one.stored());
        }
    }

    #[test]
    fn bytes_of_any_kind_are_an_answer_not_a_panic(
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        timeseries in prop::collection::vec(time_series(), 0..4),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut body = request_v2(&WriteRequest { timeseries, metadata: vec![] }).encode_to_vec();
        for (at, byte) in damage {
            let at = at.index(body.len());
            body[at] = byte;
        }
        let mut bench = Bench::new();
        if let Err(failure) = runtime.block_on(bench.write(Version::V2, &body)) {
            prop_assert_eq!(failure.kind, FailureKind::Invalid);
            prop_assert_eq!(bench.partitions.traffic(), (0, 0));
        }
    }
}

/// The series `up` with some samples.
fn up(samples: Vec<Sample>) -> TimeSeries {
    TimeSeries { labels_refs: vec![1, 2], samples, ..TimeSeries::default() }
}

fn symbols(others: &[&str]) -> Vec<String> {
    ["", "__name__", "up"].iter().chain(others).map(ToString::to_string).collect()
}

#[tokio::test]
async fn a_series_is_known_however_its_texts_are_numbered() {
    let mut bench = Bench::new();
    let labels = [("__name__", "up"), ("job", "a")];
    let others = series(&[("__name__", "a"), ("up", "job")], &[(1, 1.0)]);
    let mut request =
        WriteRequest { timeseries: vec![series(&labels, &[(1, 1.0)])], metadata: vec![] };
    bench.write_v2(&request_v2(&request)).await;
    request.timeseries[0].samples[0].timestamp = 2;
    request.timeseries.insert(0, others);
    bench.write_v2(&request_v2(&request)).await;
    assert_eq!(bench.partitions.traffic().1, 2, "labels of each series are sent once");
    assert_eq!(bench.partitions.stored().len(), 3);
}

#[tokio::test]
async fn starts_go_with_their_samples() {
    let sample = |timestamp, start_timestamp| Sample { value: 1.0, timestamp, start_timestamp };
    let mut one = up(vec![sample(10, 0), sample(20, 5), sample(30, 0), sample(40, 35)]);
    one.histograms = vec![
        Histogram { timestamp: 50, start_timestamp: 45, ..Histogram::default() },
        Histogram { timestamp: 60, ..Histogram::default() },
    ];
    let timeseries = vec![up(vec![sample(1, 0)]), one, up(vec![sample(70, 65)])];
    let mut bench = Bench::new();
    let outcome = bench.write_v2(&Request { symbols: symbols(&[]), timeseries }).await;
    assert_eq!(outcome.written, Some(outcome.sent));
    let stored = bench.partitions.stored_starts();
    let starts: Vec<_> = stored.into_iter().map(|(_, t, start)| (t, start)).collect();
    assert_eq!(starts, [(20, 5), (40, 35), (50, 45), (70, 65)]);
}

#[tokio::test(start_paused = true)]
async fn metadata_that_comes_with_each_sample_is_stored_once_a_minute() {
    let mut bench = Bench::new();
    let symbols = symbols(&["latency_bucket", "latency_count", "How long it takes.", "seconds"]);
    let metadata = Some(Metadata { r#type: 3, help_ref: 5, unit_ref: 6 });
    let of = |name| TimeSeries {
        labels_refs: vec![1, name],
        samples: vec![Sample::default()],
        metadata,
        ..TimeSeries::default()
    };
    let request =
        Request { symbols, timeseries: vec![of(3), of(3), of(4), up(vec![Sample::default()])] };
    let mut bytes = Vec::new();
    for seconds in [0, 15, 30, 60] {
        bench.write_v2(&request).await;
        bytes.push(bench.partitions.take_metadata_records());
        tokio::time::advance(std::time::Duration::from_secs(seconds)).await;
    }
    assert_eq!(bytes, [2, 0, 0, 0], "one a name of the family");
    bench.write_v2(&request).await;
    assert_eq!(
        bench.partitions.take_metadata_records(),
        2,
        "whoever keeps it hears that it is still sent"
    );
    let stored = bench.partitions.stored_metadata();
    let [latency] = &stored[..] else { panic!("{stored:?}") };
    assert_eq!((&*latency.family, &*latency.unit), ("latency", "seconds"));
}

#[tokio::test]
async fn a_table_of_symbols_takes_no_more_memory_than_is_set_aside() {
    let (mut buffers, recent, mut reserved) = (BuffersV2::default(), RecentMetadata::default(), 0);
    for (symbols, error) in [
        (1_000_000, None),
        (2_000_000, Some("request has more than 1048576 symbols; send smaller requests")),
    ] {
        let body = [0x22, 0x00].repeat(symbols);
        let mut reserve = |bytes| {
            reserved += bytes;
            Ok(())
        };
        let read = DecoderV2::new(&body, LIMITS, &mut buffers, &recent, &mut reserve);
        assert_eq!(read.err().map(|failure| failure.message.into_owned()).as_deref(), error);
        assert!(buffers.kept_bytes() <= 2 * reserved, "{} > {reserved}", buffers.kept_bytes());
    }
}

#[tokio::test]
async fn a_long_series_is_decoded_only_after_its_memory_is_reserved() {
    let samples: Vec<_> = (1..=30_000).map(|timestamp| (timestamp, 1.0)).collect();
    let timeseries = vec![
        series(&[("__name__", "before")], &samples[..1]),
        series(&[("__name__", "long")], &samples),
        series(&[("__name__", "also_long")], &samples),
        series(&[("__name__", "after")], &samples[..1]),
    ];
    let request = WriteRequest { timeseries, metadata: vec![] };
    let bodies = [
        (Version::V1, request.encode_to_vec()),
        (Version::V2, request_v2(&request).encode_to_vec()),
    ];
    for (version, body) in bodies {
        let mut bench = Bench::new();
        bench.limits.samples_max = 60_002;
        bench.reservation_max = 100_000;
        assert_eq!(bench.write(version, &body).await.unwrap_err().id, "err-varve-test");
        let allocated = bench.buffers.1.kept_bytes();
        assert!(allocated < bench.reservation_max, "{version:?}: {allocated} bytes");
        assert!(bench.partitions.stored().is_empty());

        bench.reservation_max = usize::MAX;
        bench.write(version, &body).await.unwrap();
        assert_eq!(bench.partitions.stored().len(), 60_002, "{version:?}");
    }
}

#[tokio::test]
async fn a_long_symbol_cannot_expand_a_request_without_bound() {
    let symbols = ["", "__name__", "m", "long", &"x".repeat(250 << 10), "i"].map(str::to_owned);
    let symbols = symbols.into_iter().chain((0..1_100).map(|i| i.to_string())).collect();
    let one = |i: u32| TimeSeries {
        labels_refs: vec![1, 2, 3, 4, 5, 6 + i],
        samples: vec![Sample::default()],
        ..TimeSeries::default()
    };
    let request = Request { symbols, timeseries: (0..1_100).map(one).collect() };
    let mut bench = Bench::new();
    let failure = bench.write(Version::V2, &request.encode_to_vec()).await.unwrap_err();
    assert_eq!((failure.kind, failure.id), (FailureKind::Invalid, "err-varve-too-many-samples"));
    assert_eq!(bench.partitions.traffic(), (0, 0));
}
