//! Pages that meet the limits of remote write, of memory, and of ingesters.

use ::model::FailureKind;
use chassis::limits::file::LimitsFile;
use chassis::limits::{LimitsTable, LimitsWatch};
use chassis::memory::{ProcessMemory, STEP_BYTES};

use super::*;

/// A process that has no memory for anything large.
fn without_memory() -> Bench {
    let memory = ProcessMemory::measured_by(0, || Some(0));
    Bench::with_context(&Config::default(), Context { memory, ..Context::system() })
}

#[tokio::test(start_paused = true)]
async fn the_label_limits_of_remote_write_do_not_apply() {
    let bench = Bench::new();
    let many: Vec<_> = (0..100).map(|i| format!("l{i}=\"x\"")).collect();
    let long = "x".repeat(3_000);
    let page =
        format!("m_a{{{}}} 1\nm_b{{l=\"{long}\"}} 1\nm_c{{{long}=\"x\"}} 1\n", many.join(","));
    bench.scrape(&mut target(&[], &settings()), 1_000, Ok(&page)).await;
    assert_eq!(bench.stored("m_").len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_page_without_memory_fails_before_it_is_parsed() {
    let bench = without_memory();
    let mut memory = target(&[], &settings());
    bench.scrape(&mut memory, 1_000, Ok("m_a 1\n")).await;
    let large = format!("m_a 2\n# {}\n", "x".repeat(STEP_BYTES / 2));
    let report = bench.scrape(&mut memory, 2_000, Ok(&large)).await;
    assert!(report.error.unwrap().contains("--ingester.memory-limit"));
    assert_eq!(report.scraped, 0);
    assert_eq!(bench.stored("m_"), series(&[("m_a", &[(1_000, Some(1.0)), (2_000, None)])]));
    assert_eq!(bench.reported("up"), [1.0, 0.0].map(Some));
}

#[tokio::test(start_paused = true)]
async fn the_labels_of_the_target_are_charged_for_each_new_series() {
    let bench = without_memory();
    let mut memory = target(&[("long", &"x".repeat(STEP_BYTES / 1_000))], &settings());
    let page: String = (0..1_000).map(|i| format!("m_{i} 1\n")).collect();
    let report = bench.scrape(&mut memory, 1_000, Ok(&page)).await;
    assert!(report.error.unwrap().contains("--ingester.memory-limit"));
    assert_eq!(bench.stored("m_"), []);
}

#[tokio::test(start_paused = true)]
async fn a_target_has_an_error_while_its_samples_wait() {
    let (bench, loss) = (Bench::new(), StorageLoss::default());
    for partition in 0..2 {
        bench.partitions.fail(partition, FailureKind::Unavailable, "away");
    }
    let scrape = Scrape { loss: loss.clone(), ..scrape(1_000, Ok("m_a 1\n")) };
    bench.store.store(&mut target(&[], &settings()), scrape).await;
    pass(Duration::from_secs(1)).await;
    let error = loss.get().unwrap();
    assert!(error.contains("not stored yet") && error.contains("away"), "{error}");
    bench.partitions.heal();
    bench.settle().await;
    assert_eq!(loss.get(), None);
}

#[tokio::test(start_paused = true)]
async fn the_tenants_drop_rules_apply_to_known_series_and_end_no_other_series() {
    let limits = LimitsWatch::default();
    let bench = Bench::with_config(&Config { limits: Some(limits.clone()), ..Config::default() });
    let (mut memory, page) = (target(&[], &settings()), Ok("m_a 1\nm_b 1\n"));
    bench.scrape(&mut memory, 1_000, page).await;
    // The rules change after this page is read, and before it is written.
    bench.store.store(&mut memory, scrape(2_000, page)).await;
    let text = "overrides: {anonymous: {metric_relabel_configs: [{source_labels: [__name__], regex: m_b, action: drop}]}}";
    limits.replace(LimitsFile::parse("limits.yml", text, &Arc::default()).unwrap().table);
    bench.settle().await;
    bench.scrape(&mut memory, 3_000, page).await;
    limits.replace(LimitsTable::default());
    bench.scrape(&mut memory, 4_000, page).await;
    let all = [1_000, 2_000, 3_000, 4_000].map(|at_ms| (at_ms, Some(1.0)));
    assert_eq!(bench.stored("m_"), series(&[("m_a", &all), ("m_b", &[all[0], all[3]])]));
}
