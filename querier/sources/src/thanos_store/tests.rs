//! The client against a generated gRPC server.

mod wire;

use axum::Router;
use chassis::Context;
use cluster::client::SeriesRequest;
use cluster::client::node::IndexQueryKind;
use model::{Histogram, TenantId, Tier};
use promql::source::SampleBlock;
use testkit::thanos::{FIVE_MINUTES_MS, TestBlock, TestSeries, ThanosTestStore, series, serve};
use tonic::Status;

use super::*;
use crate::test_server::TestServer;
use crate::{DownsampledSeries, Sources};

const LIMIT: usize = 3;
const UP: &str = "__name__=up,region=eu";

/// A configured source with one endpoint.
struct Reader {
    endpoint: Arc<Endpoint>,
    account: Account,
    context: Context,
}

impl Reader {
    async fn of(router: Router) -> Self {
        let yaml = format!(
            "query: {{sources: [{{name: t, type: thanos_store, urls: ['{}'], tenant: team, authorization: {{credentials: secret}}}}]}}",
            serve(router).await
        );
        let (context, tenant) = (Context::system(), TenantId::anonymous());
        let set = Sources::fixed(&yaml, &context).unwrap().current().unwrap();
        let endpoint = Arc::clone(&set.visible_to(&tenant).next().unwrap().endpoints().unwrap()[0]);
        Self { endpoint, account: Account::nobody(), context }
    }

    async fn fetch(
        &self,
        region: &str,
        start_ms: i64,
        end_ms: i64,
    ) -> Result<FetchedSeries, SourceError> {
        let (matchers, range) =
            (&[Matcher::equal("region", region)], TimeRange::new(start_ms, end_ms));
        let (resolution, account) = (Tier::Raw, &self.account);
        let request = SampleRequest { matchers, range, reads_samples: true, resolution, account };
        self.endpoint.fetch_samples(request).await
    }

    async fn error(&self) -> String {
        self.fetch("eu", 1, 100).await.unwrap_err().to_string()
    }

    async fn list(&self, subject: IndexQueryKind) -> FetchedList {
        let request = SeriesRequest {
            tenant: TenantId::anonymous(),
            matcher_sets: vec![vec![Matcher::equal("region", "eu")]],
            range: TimeRange::new(1, 100),
            limit: LIMIT,
        };
        self.endpoint.fetch_list(&IndexQuery { subject, request }, &self.account).await.unwrap()
    }
}

fn floats(labels: &str, times: impl IntoIterator<Item = i64>) -> pb::Series {
    series(labels, times.into_iter().map(|t| (t, t as f64)), &[])
}

fn decoded(fetched: &FetchedSeries, series: usize) -> SampleBlock {
    let mut block = SampleBlock::default();
    fetched.decode(series, &mut block);
    block
}

async fn expire_info() {
    advance(info::AGE_MAX).await;
}

async fn advance(duration: std::time::Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}

#[tokio::test]
async fn overlapping_chunks_in_several_messages_and_batches_form_one_series() {
    let mut late = floats(UP, 300..900);
    late.chunks.reverse();
    let store =
        ThanosTestStore::new("receive", "region=eu", vec![late.clone(), floats(UP, 0..400)]);
    let batch =
        vec![late, floats("__name__=up,region=us", 0..90), floats("__name__=z,region=eu", [50])];
    store.0.lock().raw.extend([
        SeriesPart::Warning("a block is missing".to_owned()),
        SeriesPart::Batch(pb::SeriesBatch { series: batch }),
        SeriesPart::Hints("statistics".into()),
    ]);
    let reader = Reader::of(store.router()).await;
    let fetched = reader.fetch("eu", 10, 700).await.unwrap();
    assert_eq!(fetched.labels().iter().map(Labels::metric_name).collect::<Vec<_>>(), ["up", "z"]);
    assert_eq!(decoded(&fetched, 0).values, (10..=700).map(f64::from).collect::<Vec<_>>());
    assert_eq!(fetched.warnings, ["a block is missing"]);
    let listed = reader.list(IndexQueryKind::Series).await;
    assert_eq!(
        (&listed.answer.series[..], &listed.warnings),
        (fetched.labels(), &fetched.warnings)
    );
    // It advertises neither service.
    assert!(reader.list(IndexQueryKind::Metadata(None)).await.answer.families.is_empty());
    assert!(reader.list(IndexQueryKind::Exemplars).await.answer.exemplars.is_empty());
}

#[tokio::test]
async fn integer_and_float_histograms_are_read() {
    let parts = [(1, 2.0), (2, 2.5)].map(|(t, count)| {
        series(UP, [], &[(t, Histogram { count, zero_count: count, ..Histogram::default() })])
    });
    let reader = Reader::of(ThanosTestStore::new("sidecar", "", parts.to_vec()).router()).await;
    let block = decoded(&reader.fetch("eu", 0, 9).await.unwrap(), 0);
    assert_eq!(block.histograms.values.iter().map(|it| it.count).collect::<Vec<_>>(), [2.0, 2.5]);
}

#[tokio::test]
async fn advertised_labels_and_times_prune_requests() {
    let store =
        ThanosTestStore::new("sidecar", "region=eu", vec![floats("__name__=up,region=us", [5])]);
    let reader = Reader::of(store.router()).await;
    assert!(reader.fetch("us", 0, 9).await.unwrap().is_empty());
    assert!(reader.fetch("eu", -9, -1).await.unwrap().is_empty());
    assert_eq!(store.0.lock().requests, []);

    store.0.lock().info = None;
    expire_info().await;
    assert!(reader.error().await.contains("not ready"));

    store.0.lock().info = ThanosTestStore::new("sidecar", "region=us", vec![]).0.lock().info.take();
    expire_info().await;
    assert_eq!(reader.fetch("us", 0, 9).await.unwrap().len(), 1);
}

#[tokio::test]
async fn finer_data_is_requested_only_for_the_times_that_need_it() {
    let minutes = (0..96 * HOUR_MS).step_by(60_000).map(|t| (t, 1.0));
    let up = [TestSeries::floats("__name__=up", minutes)];
    let block = |resolution_ms, from: i64, to: i64| {
        TestBlock::new("region=eu", resolution_ms, from * HOUR_MS..to * HOUR_MS, &up)
    };
    let blocks = vec![block(HOUR_MS, 0, 72), block(FIVE_MINUTES_MS, 24, 72), block(0, 48, 96)];
    let store = ThanosTestStore::gateway(blocks);
    let reader = Reader::of(store.router()).await;
    for (from, to, resolutions_ms, raw_hours) in [
        (0, 96, &[HOUR_MS, 0, FIVE_MINUTES_MS][..], 48),
        (50, 96, &[HOUR_MS, 0], 46),
        (80, 96, &[HOUR_MS], 16),
    ] {
        let fetched = reader.fetch("eu", from * HOUR_MS, to * HOUR_MS - 1).await.unwrap();
        let requests = std::mem::take(&mut store.0.lock().requests);
        let asked: Vec<_> = requests.iter().map(|it| it.max_resolution_window).collect();
        assert_eq!(asked, resolutions_ms);
        assert!(requests.iter().skip(2).all(|it| it.max_time < 49 * HOUR_MS));
        assert_eq!(decoded(&fetched, 0).values.len(), raw_hours * 60);
    }
    let fetched = reader.fetch("eu", 0, 96 * HOUR_MS).await.unwrap();
    let mut windows = DownsampledSeries::default();
    for (tier, first_end_ms) in
        [(Tier::OneHour, HOUR_MS), (Tier::FiveMinutes, 24 * HOUR_MS + FIVE_MINUTES_MS)]
    {
        fetched.decode_windows(0, tier, &mut windows).unwrap();
        assert_eq!(windows.rolled.ends_ms[0], first_end_ms);
    }

    let store = ThanosTestStore::new("store", "region=eu", vec![]);
    let now_ms = reader.context.clock.now_ms();
    Reader::of(store.router()).await.fetch("eu", now_ms - HOUR_MS, now_ms).await.unwrap();
    assert_eq!(store.0.lock().requests[0].max_resolution_window, 0, "recent times are raw");
}

#[tokio::test]
async fn floats_keep_their_extremes_beside_downsampled_histograms() {
    let histogram = Histogram { count: 1.0, zero_count: 1.0, ..Histogram::default() };
    let floats = [(0, 1.0), (15_000, 9.0), (30_000, 2.0), (45_000, 4.0), (60_000, 3.0)];
    let histograms = [(0, histogram.clone()), (60_000, histogram)];
    let series = [
        TestSeries::floats("__name__=both,kind=float", floats),
        TestSeries::histograms("__name__=both,kind=histogram", histograms),
        TestSeries::floats("__name__=up", floats),
    ];
    let store = ThanosTestStore::gateway(vec![TestBlock::new(
        "region=eu",
        FIVE_MINUTES_MS,
        0..HOUR_MS,
        &series,
    )]);
    let fetched = Reader::of(store.router()).await.fetch("eu", 0, HOUR_MS).await.unwrap();
    assert_eq!(fetched.warnings, [mixed_kinds("both")]);
    let mut windows = DownsampledSeries::default();
    let found =
        [(0, Tier::FiveMinutes), (1, Tier::OneHour), (2, Tier::FiveMinutes)].map(|(row, tier)| {
            fetched.decode_windows(row, tier, &mut windows).unwrap();
            let floats = windows.rolled.rollups.iter().map(|it| (it.count, it.max));
            (floats.collect::<Vec<_>>(), windows.histograms.rollups.len())
        });
    // The first series arrived before the histogram failed the request. Reading it again must not double or flatten it.
    assert_eq!(found, [(vec![(5, 9.0)], 0), (vec![], 1), (vec![(5, 9.0)], 0)]);
}

#[tokio::test]
async fn an_invalid_series_or_a_late_error_fails_the_whole_response() {
    let with_chunk = |raw: Option<(i32, &'static [u8])>| {
        let mut series = floats(UP, [5]);
        series.chunks[0].raw = raw.map(|(r#type, data)| pb::Chunk { r#type, data: data.into() });
        series
    };
    let store = ThanosTestStore::new("sidecar", "region=eu", vec![floats(UP, [1])]);
    let reader = Reader::of(store.router()).await;
    for invalid in [
        floats("region=eu,a=1", [5]),
        floats("a=1,a=2,region=eu", [5]),
        with_chunk(None),
        with_chunk(Some((0, b"\x00\x09\x01"))),
        with_chunk(Some((77, b""))),
        with_chunk(Some((i32::MAX, b""))),
    ] {
        store.0.lock().raw.push(SeriesPart::Series(invalid));
        let fetched = reader.fetch("eu", 0, 9).await;
        let invalid = store.0.lock().raw.pop();
        assert!(matches!(fetched, Err(SourceError::Invalid(_))), "{invalid:?}: {fetched:?}");
    }
    store.0.lock().failure = Some(Status::resource_exhausted("too many chunks"));
    assert!(reader.error().await.contains("ResourceExhausted: too many chunks"));
}

#[tokio::test]
async fn a_list_of_series_is_read_only_up_to_its_limit() {
    let sent = ["a=1", "a=1", "a=2", "a=3", "unsorted=1"]
        .map(|it| floats(&format!("{it},region=eu"), [5]));
    let reader = Reader::of(ThanosTestStore::new("store", "", sent.to_vec()).router()).await;
    assert_eq!(reader.list(IndexQueryKind::Series).await.answer.series.len(), LIMIT);
}

#[tokio::test]
async fn a_store_that_closes_plain_connections_gets_a_hint_about_tls() {
    let server = TestServer::start("type: thanos_store", vec![vec![]; 8]).await;
    let error = server.samples(&[]).await.unwrap_err().to_string();
    assert!(error.contains("start its URL with https://"), "{error}");
}
