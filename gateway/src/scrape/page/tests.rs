//! Pages through the whole store, over partitions in memory: what is stored of them, and what is reported.

mod labels;
mod limits;
mod model;
mod outage;

use std::collections::BTreeMap;

use cluster::IngesterClient;
use config::scrape_job::{HistogramSettings, PageLimits};
use config::sections::global::ValidationScheme;

use super::*;
use crate::partitions::Partitions;

/// A sample; `None` is a marker.
type StoredSample = (TimestampMs, Option<f64>);

/// A series with its samples.
type StoredSeries = (String, Vec<StoredSample>);

/// Names and values.
type Pairs = &'static [(&'static str, &'static str)];

struct Bench {
    partitions: Arc<Partitions>,
    store: PageStore,
    context: Context,
}

impl Bench {
    fn new() -> Self {
        Self::with_config(&Config::default())
    }

    fn with_config(config: &Config) -> Self {
        Self::with_context(config, Context::system())
    }

    fn with_context(config: &Config, context: Context) -> Self {
        let partitions = Partitions::new(2);
        let client: Arc<dyn IngesterClient> = partitions.client();
        let metrics = Arc::new(GatewayMetrics::default());
        let distributor = Distributor::new(client, 100_000, config.limits(), Arc::clone(&metrics));
        let store = PageStore::new(config, &context, &Arc::new(distributor), &metrics);
        Self { partitions, store, context }
    }

    /// Stores what a target has answered, and waits until it is sent.
    async fn scrape(
        &self,
        memory: &mut TargetMemory,
        at_ms: TimestampMs,
        page: Result<&str, &str>,
    ) -> ScrapeReport {
        let report = self.store.store(memory, scrape(at_ms, page)).await;
        self.settle().await;
        report
    }

    /// Waits until all is stored.
    async fn settle(&self) {
        while !self.context.tasks.running().is_empty() {
            pass(Duration::from_millis(50)).await;
        }
    }

    /// What is stored of the series whose names begin so.
    fn stored(&self, prefix: &str) -> Vec<StoredSeries> {
        let mut all = BTreeMap::<String, Vec<_>>::new();
        for (series, at_ms, bits) in self.partitions.stored() {
            let series = series.trim_start_matches("anonymous ");
            if series.contains(&format!("__name__=\"{prefix}")) {
                let value = (bits != stale_nan().to_bits()).then(|| f64::from_bits(bits));
                all.entry(series.to_owned()).or_default().push((at_ms, value));
            }
        }
        all.into_iter().collect()
    }

    /// The values of one report series, in the order of their times.
    fn reported(&self, name: &str) -> Vec<Option<f64>> {
        let stored = self.stored(&format!("{name}\""));
        stored.into_iter().flat_map(|(_, samples)| samples).map(|(_, value)| value).collect()
    }

    /// The value of a metric of this process.
    fn counted(&self, name: &str) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.context.metrics.lock()).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
        line.unwrap_or_else(|| panic!("no {name} in {text}")).to_owned()
    }
}

/// Lets this time pass for all tasks. The clock stands still while there is work, so nobody waits.
async fn pass(time: Duration) {
    let _ = tokio::time::timeout(time, std::future::pending::<()>()).await;
}

fn settings() -> PageSettings {
    PageSettings {
        honors_labels: false,
        honors_timestamps: true,
        tracks_timestamps_staleness: false,
        relabel: Arc::new([]),
        names: ValidationScheme::Utf8,
        limits: PageLimits::default(),
        histograms: HistogramSettings::default(),
        has_extra_metrics: false,
        reads_created_lines: false,
    }
}

fn label_map(labels: &[(&str, &str)]) -> LabelMap {
    labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// A target that nothing is known of.
fn target(labels: &[(&str, &str)], settings: &PageSettings) -> TargetMemory {
    TargetMemory::new(TenantId::anonymous(), &label_map(labels), settings)
}

fn scrape(at_ms: TimestampMs, page: Result<&str, &str>) -> Scrape {
    let page = page.map(|text| Page {
        body: Bytes::copy_from_slice(text.as_bytes()),
        is_gzip: false,
        format: Format::Text,
    });
    Scrape {
        at_ms,
        duration: Duration::from_millis(20),
        timeout: Duration::from_secs(10),
        body_bytes_max: 0,
        page: page.map_err(|text| PageError::NoPage(text.to_owned())),
        loss: StorageLoss::default(),
    }
}

/// Series without labels and their samples, as [`Bench::stored`] gives them.
fn series(all: &[(&str, &[StoredSample])]) -> Vec<StoredSeries> {
    let named = |name: &str| format!("{{__name__=\"{name}\"}}");
    all.iter().map(|(name, samples)| (named(name), samples.to_vec())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_series_ends_with_one_marker_when_its_page_or_its_target_does_not_have_it() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    bench.scrape(&mut memory, 1_000, Ok("m_a 1\nm_b 1\nm_c 1\n")).await;
    bench.scrape(&mut memory, 2_000, Ok("m_a 2\n")).await;
    let failed = bench.scrape(&mut memory, 3_000, Err("context deadline exceeded")).await;
    bench.scrape(&mut memory, 4_000, Ok("m_a 4\n")).await;
    assert_eq!(failed.error.as_deref(), Some("context deadline exceeded"));
    let expected = series(&[
        ("m_a", &[(1_000, Some(1.0)), (2_000, Some(2.0)), (3_000, None), (4_000, Some(4.0))]),
        ("m_b", &[(1_000, Some(1.0)), (2_000, None)]),
        ("m_c", &[(1_000, Some(1.0)), (2_000, None)]),
    ]);
    assert_eq!(bench.stored("m_"), expected);
    assert_eq!(bench.reported("up"), [1.0, 1.0, 0.0, 1.0].map(Some));
    assert_eq!(bench.reported("scrape_series_added"), [3.0, 0.0, 0.0, 0.0].map(Some));
    assert_eq!(bench.reported("scrape_samples_scraped"), [3.0, 1.0, 0.0, 1.0].map(Some));

    bench.store.end(memory, 5_000).await;
    bench.settle().await;
    assert_eq!(bench.stored("m_a")[0].1.last(), Some(&(5_000, None)));
    assert_eq!(bench.reported("up").last(), Some(&None));
}

#[tokio::test(start_paused = true)]
async fn a_page_over_sample_limit_stores_nothing_and_ends_nothing_that_it_has() {
    let bench = Bench::new();
    let limits = PageLimits { samples: 4, ..PageLimits::default() };
    let mut memory = target(&[], &PageSettings { limits, has_extra_metrics: true, ..settings() });
    let four = "m_a 1\nm_b 1\nm_c 1\nm_d 1\n";
    bench.scrape(&mut memory, 1_000, Ok(four)).await;
    let over = bench.scrape(&mut memory, 2_000, Ok(&format!("{four}m_e 1\n"))).await;
    bench.scrape(&mut memory, 3_000, Ok(four)).await;
    assert_eq!(over.error.as_deref(), Some("sample limit exceeded"));
    let samples = [(1_000, Some(1.0)), (3_000, Some(1.0))];
    let expected = ["m_a", "m_b", "m_c", "m_d"].map(|name| (name, &samples[..]));
    assert_eq!(bench.stored("m_"), series(&expected));
    assert_eq!(bench.reported("up"), [1.0, 0.0, 1.0].map(Some));
    let kept = bench.reported("scrape_samples_post_metric_relabeling");
    assert_eq!(kept, [4.0, 5.0, 4.0].map(Some));
    assert_eq!(bench.reported("scrape_sample_limit"), [4.0; 3].map(Some));
    assert_eq!(bench.reported("scrape_timeout_seconds"), [10.0; 3].map(Some));
    assert_eq!(bench.reported("scrape_body_size_bytes"), [24.0, 30.0, 24.0].map(Some));
    assert_eq!(bench.counted("prometheus_target_scrapes_exceeded_sample_limit_total"), "1");
}

#[tokio::test(start_paused = true)]
async fn of_equal_lines_the_first_is_stored() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    for (at_ms, added) in [(1_000, 1), (2_000, 0)] {
        let report = bench.scrape(&mut memory, at_ms, Ok("m_a 1\nm_a 2\nm_a 3\n")).await;
        let expected = ScrapeReport { error: None, scraped: 3, kept: 3, added, page_bytes: 18 };
        assert_eq!(report, expected);
    }
    assert_eq!(bench.stored("m_"), series(&[("m_a", &[(1_000, Some(1.0)), (2_000, Some(1.0))])]));
    assert_eq!(bench.counted("prometheus_target_scrapes_sample_duplicate_timestamp_total"), "4");
}

#[tokio::test(start_paused = true)]
async fn a_line_that_breaks_the_page_leaves_the_series_before_it_as_they_are() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    bench.scrape(&mut memory, 1_000, Ok("m_a 1\nm_b 1\nm_c 1\n")).await;
    let broken = bench.scrape(&mut memory, 2_000, Ok("m_a 2\nm_b 2\nm_c what\nm_d 2\n")).await;
    assert!(broken.error.is_some());
    assert_eq!((broken.scraped, broken.kept, broken.added), (2, 2, 0));
    let one = (1_000, Some(1.0));
    let expected = series(&[("m_a", &[one]), ("m_b", &[one]), ("m_c", &[one, (2_000, None)])]);
    assert_eq!(bench.stored("m_"), expected);
    // What the broken page had is what ends now.
    bench.scrape(&mut memory, 3_000, Ok("m_a 3\n")).await;
    let expected = series(&[
        ("m_a", &[one, (3_000, Some(3.0))]),
        ("m_b", &[one, (3_000, None)]),
        ("m_c", &[one, (2_000, None)]),
    ]);
    assert_eq!(bench.stored("m_"), expected);
}

#[tokio::test(start_paused = true)]
async fn a_sample_with_a_time_of_its_own_ends_by_itself_unless_it_is_tracked() {
    for (tracks, honors) in [(false, true), (true, true), (false, false)] {
        let bench = Bench::new();
        let (tracks_timestamps_staleness, honors_timestamps) = (tracks, honors);
        let mut memory = target(
            &[],
            &PageSettings { tracks_timestamps_staleness, honors_timestamps, ..settings() },
        );
        bench.scrape(&mut memory, 1_000, Ok("m_a 1 700\nm_a 2 800\nm_b 1\n")).await;
        // An empty page is a success, and ends everything.
        let empty = bench.scrape(&mut memory, 2_000, Ok("")).await;
        assert_eq!(empty, ScrapeReport::default());
        let mut samples = match honors {
            true => vec![(700, Some(1.0)), (800, Some(2.0))],
            false => vec![(1_000, Some(1.0))],
        };
        samples.extend((tracks || !honors).then_some((2_000, None)));
        let expected = [("m_a", &*samples), ("m_b", &[(1_000, Some(1.0)), (2_000, None)])];
        assert_eq!(bench.stored("m_"), series(&expected), "{tracks} {honors}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_series_that_is_written_in_another_way_goes_on() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    bench.scrape(&mut memory, 1_000, Ok("m_a{a=\"1\",b=\"1\"} 1\n")).await;
    bench.scrape(&mut memory, 2_000, Ok("m_a{b=\"1\",a=\"1\"} 2\n")).await;
    let samples = vec![(1_000, Some(1.0)), (2_000, Some(2.0))];
    let expected = [("{__name__=\"m_a\", a=\"1\", b=\"1\"}".to_owned(), samples)];
    assert_eq!(bench.stored("m_"), expected);
}

#[tokio::test(start_paused = true)]
async fn a_reload_ends_only_the_series_that_the_target_no_longer_has() {
    let bench = Bench::new();
    let mut memory = target(&[("instance", "x")], &settings());
    bench.scrape(&mut memory, 1_000, Ok("m_a 1\n")).await;
    // Another limit changes no series.
    let limits = PageLimits { samples: 9, ..PageLimits::default() };
    let limited = PageSettings { limits, ..settings() };
    memory.change(TenantId::anonymous(), &label_map(&[("instance", "x")]), &limited);
    let same = bench.scrape(&mut memory, 2_000, Ok("m_a 2\n")).await;
    assert_eq!(same.added, 0);
    memory.change(TenantId::anonymous(), &label_map(&[("instance", "y")]), &limited);
    bench.scrape(&mut memory, 3_000, Ok("m_a 3\n")).await;
    let named =
        |name: &str, instance: &str| format!("{{__name__=\"{name}\", instance=\"{instance}\"}}");
    let until = |samples: [Option<f64>; 3]| {
        [1_000, 2_000, 3_000].into_iter().zip(samples).collect::<Vec<_>>()
    };
    let expected = [
        (named("m_a", "x"), until([Some(1.0), Some(2.0), None])),
        (named("m_a", "y"), vec![(3_000, Some(3.0))]),
    ];
    assert_eq!(bench.stored("m_"), expected);
    let expected = [
        (named("up", "x"), until([Some(1.0), Some(1.0), None])),
        (named("up", "y"), vec![(3_000, Some(1.0))]),
    ];
    assert_eq!(bench.stored("up"), expected);
}

#[tokio::test(start_paused = true)]
async fn known_series_are_sent_without_labels_and_with_them_when_a_partition_has_lost_its_refs() {
    let bench = Bench::new();
    let mut memory = target(&[("job", "x")], &settings());
    let lines = (0..1_500).map(|i| format!("m_{i}{{l=\"{i}\"}} {i}\n"));
    let page: String = lines.collect();
    let mut sent = Vec::new();
    for at_ms in [1_000, 2_000, 3_000] {
        let before = bench.partitions.traffic().1;
        bench.scrape(&mut memory, at_ms, Ok(&page)).await;
        sent.push(bench.partitions.traffic().1 - before);
        if at_ms == 2_000 {
            bench.partitions.lose_refs();
        }
    }
    assert_eq!(sent, [1_505, 0, 1_505]);
    assert_eq!(bench.stored("m_").iter().map(|(_, samples)| samples.len()).sum::<usize>(), 4_500);
}

#[tokio::test(start_paused = true)]
async fn targets_of_a_kind_travel_together_and_their_metadata_is_stored_once_a_minute() {
    let bench = Bench::new();
    let mut memories = [("x"), ("y")].map(|name| target(&[("instance", name)], &settings()));
    let page = "# HELP m_a It is so.\n# TYPE m_a gauge\nm_a 1\n";
    for memory in &mut memories {
        bench.scrape(memory, 1_000, Ok(page)).await;
    }
    assert_eq!(bench.partitions.take_metadata_records(), 1);
    let expected = [FamilyMetadata {
        family: "m_a".to_owned(),
        kind: "gauge",
        help: "It is so.".to_owned(),
        unit: String::new(),
    }];
    assert_eq!(bench.partitions.stored_metadata(), expected);
    assert_eq!(memories[0].metadata(), expected);
    let before = bench.partitions.traffic().0;
    for memory in &mut memories {
        bench.store.store(memory, scrape(2_000, Ok(page))).await;
    }
    bench.settle().await;
    assert!(bench.partitions.traffic().0 - before <= 2, "one frame a partition");
    pass(METADATA_INTERVAL).await;
    bench.scrape(&mut memories[1], 3_000, Ok(page)).await;
    assert_eq!(bench.partitions.take_metadata_records(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_body_has_one_byte_less_than_its_limit_and_waits_for_room() {
    let bench = Bench::with_config(&Config { in_flight_bytes_max: 20, ..Config::default() });
    let mut memory = target(&[], &PageSettings { has_extra_metrics: true, ..settings() });
    for (limit, error) in [(7, None), (6, Some(PageError::BodyLimit.to_string()))] {
        let limited = Scrape { body_bytes_max: limit, ..scrape(1_000, Ok("m_a 1\n")) };
        assert_eq!(bench.store.store(&mut memory, limited).await.error, error);
    }
    let too_long = bench.scrape(&mut memory, 3_000, Ok("m_a 1\nm_b 1\nm_c 1\nm_d 1\n")).await;
    let text = "body has more than 20 bytes, the limit of --gateway.in-flight-bytes-max";
    assert_eq!(too_long.error.as_deref(), Some(text));
    // Ten pages that need half of the room each.
    let scrapes = (0..10).map(|i| {
        let store = &bench.store;
        async move {
            let mut memory = target(&[("instance", &i.to_string())], &settings());
            store.store(&mut memory, scrape(4_000, Ok("m_e 1.25\n"))).await
        }
    });
    for report in futures::future::join_all(scrapes).await {
        assert_eq!((report.scraped, report.page_bytes), (1, 9));
    }
}

#[tokio::test(start_paused = true)]
async fn histograms_and_exemplars_are_stored_and_end() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    let page = "# TYPE m_a counter\nm_a_total 5 # {id=\"x\"} 0.5\n# EOF\n";
    let open_metrics = Page {
        body: Bytes::from_static(page.as_bytes()),
        is_gzip: false,
        format: Format::OpenMetrics,
    };
    let open_metrics = Scrape { page: Ok(open_metrics), ..scrape(1_000, Ok("")) };
    assert_eq!(bench.store.store(&mut memory, open_metrics).await.error, None);
    bench.settle().await;
    let exemplar =
        ("anonymous {__name__=\"m_a_total\"}".to_owned(), 1_000, "{id=\"x\"}".to_owned());
    assert_eq!(bench.partitions.stored_exemplars(), [exemplar]);

    let histograms = HistogramSettings { converts_classic: true, ..HistogramSettings::default() };
    let mut memory = target(&[], &PageSettings { histograms, ..settings() });
    let page =
        "# TYPE h histogram\nh_bucket{le=\"1\"} 1\nh_bucket{le=\"+Inf\"} 3\nh_sum 9\nh_count 3\n";
    let report = bench.scrape(&mut memory, 1_000, Ok(page)).await;
    assert_eq!((report.scraped, report.error), (1, None));
    bench.scrape(&mut memory, 2_000, Ok("")).await;
    let stored = bench.partitions.stored_histograms();
    let expected = "{{schema:-53 count:3 sum:9 custom_values:[1] buckets:[1 2]}}";
    let expected = expected.parse::<::model::Histogram>().unwrap().to_string();
    assert_eq!(stored[0], ("anonymous {__name__=\"h\"}".to_owned(), 1_000, expected));
    assert_eq!((stored.len(), stored[1].1), (2, 2_000));
}
