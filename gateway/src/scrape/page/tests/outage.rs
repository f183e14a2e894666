//! Ingesters that are away for a while.

use ::model::{Failure, FailureKind};
use chassis::memory::{MemoryLevel, ProcessMemory};

use super::*;

impl Bench {
    fn fail_all(&self) {
        for partition in 0..2 {
            self.partitions.fail(partition, FailureKind::Unavailable, "away");
        }
    }
}

fn compressed(text: &str) -> Page {
    use std::io::Write;
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    Page { body: Bytes::from(encoder.finish().unwrap()), is_gzip: true, format: Format::Text }
}

#[tokio::test(start_paused = true)]
async fn no_sample_is_missing_after_all_ingesters_were_away_for_a_minute() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    let mut expected = Vec::new();
    for second in 0..70_i32 {
        match second {
            5 => bench.fail_all(),
            65 => bench.partitions.heal(),
            _ => {}
        }
        let at_ms = TimestampMs::from(second) * 1_000;
        // Another series every ten seconds, so that markers wait, too.
        let text = format!("m_a {second}\nm_b{{l=\"{}\"}} {second}\n", second / 10);
        let page = Scrape { page: Ok(compressed(&text)), ..scrape(at_ms, Ok("")) };
        assert_eq!(bench.store.store(&mut memory, page).await.error, None);
        expected.push((at_ms, Some(f64::from(second))));
        pass(Duration::from_secs(1)).await;
    }
    bench.settle().await;
    assert_eq!(bench.stored("m_a"), series(&[("m_a", &expected)]));
    let others = bench.stored("m_b");
    for (ten, (_, samples)) in others.iter().enumerate() {
        let mut own = expected[ten * 10..ten * 10 + 10].to_vec();
        own.extend(expected.get(ten * 10 + 10).map(|(at_ms, _)| (*at_ms, None)));
        assert_eq!(*samples, own);
    }
    assert_eq!(others.len(), 7);
    assert_eq!(bench.reported("up"), vec![Some(1.0); 70]);
    assert_eq!(bench.reported("scrape_series_added").iter().flatten().sum::<f64>(), 8.0);
    assert_eq!(bench.counted("varve_scrape_held_bytes"), "0");
    assert_eq!(bench.counted("varve_scrape_dropped_pages_total"), "0");
}

#[tokio::test(start_paused = true)]
async fn the_oldest_pages_are_dropped_when_too_many_wait() {
    let config = Config { scrape_held_bytes_max: Some(20_000), ..Config::default() };
    let bench = Bench::with_config(&config);
    let mut memory = target(&[], &settings());
    bench.fail_all();
    let filler = format!("# {}\n", "x".repeat(5_000));
    for at_ms in 1..=10 {
        let text = format!("{filler}m_a {at_ms}\n");
        bench.store.store(&mut memory, scrape(at_ms, Ok(&text))).await;
        pass(Duration::from_secs(1)).await;
    }
    bench.partitions.heal();
    bench.settle().await;
    let stored = &bench.stored("m_a")[0].1;
    assert_eq!(stored, &[(8, Some(8.0)), (9, Some(9.0)), (10, Some(10.0))]);
    assert_eq!(bench.counted("varve_scrape_dropped_pages_total"), "7");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_resent_by_several_tasks_but_only_one_waits_for_the_ingesters() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    let resends = || bench.context.tasks.running().get("scrape-resend").copied().unwrap_or(0);
    bench.fail_all();
    // Each page is resent in a write of its own.
    let filler = format!("# {}\n", "x".repeat(600_000));
    for at_ms in 1..=6 {
        let text = format!("{filler}m_a {at_ms}\n");
        bench.store.store(&mut memory, scrape(at_ms, Ok(&text))).await;
        pass(Duration::from_secs(1)).await;
        assert_eq!(resends(), 1);
    }
    bench.partitions.heal();
    let mut most = 0;
    while resends() > 0 {
        most = most.max(resends());
        tokio::time::advance(Duration::from_millis(10)).await;
    }
    assert!(most >= MachineDefaults::current().scrape_resends.min(2), "{most}");
    assert_eq!(bench.stored("m_a")[0].1.len(), 6);
}

/// A process that holds five scrapes of a large page, and has the memory to read only one of them at a time.
async fn with_large_backlog(is_gzip: bool) -> Bench {
    let memory = ProcessMemory::measured_by((8 << 30) + (14 << 20), || Some(8 << 30));
    let bench = Bench::with_context(&Config::default(), Context { memory, ..Context::system() });
    let mut target = target(&[], &settings());
    bench.fail_all();
    let filler = format!("# {}\n", "x".repeat(3 << 20));
    for at_ms in 1..=5 {
        let text = format!("{filler}m_a {at_ms}\n");
        let mut page = scrape(at_ms, Ok(&text));
        if is_gzip {
            page.page = Ok(compressed(&text));
        }
        assert_eq!(bench.store.store(&mut target, page).await.error, None);
        pass(Duration::from_secs(1)).await;
    }
    bench
}

#[tokio::test(start_paused = true)]
async fn large_pages_are_resent_with_memory_for_only_one_of_them() {
    for is_gzip in [false, true] {
        let bench = with_large_backlog(is_gzip).await;
        bench.partitions.heal();
        bench.settle().await;
        assert_eq!(bench.stored("m_a")[0].1.len(), 5, "compressed: {is_gzip}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_page_waits_for_memory_but_not_forever() {
    for (taken_s, dropped) in [(3, "0"), (120, "5")] {
        let bench = with_large_backlog(true).await;
        let mut taken = bench.context.memory.lease_up_to(MemoryLevel::Writes);
        while taken.cover(10 << 20).is_err() {
            pass(Duration::from_millis(10)).await;
        }
        bench.partitions.heal();
        pass(Duration::from_secs(taken_s)).await;
        drop(taken);
        bench.settle().await;
        assert_eq!(bench.counted("varve_scrape_dropped_pages_total"), dropped);
    }
}

#[tokio::test(start_paused = true)]
async fn samples_that_no_retry_can_store_do_not_keep_others_waiting() {
    let bench = Bench::new();
    let mut memory = target(&[], &settings());
    for partition in 0..2 {
        let failure = Failure::new(FailureKind::Invalid, "err-varve-test", "never");
        bench.partitions.fail_with(partition, failure);
    }
    bench.scrape(&mut memory, 1_000, Ok("m_a 1\n")).await;
    bench.partitions.heal();
    bench.scrape(&mut memory, 2_000, Ok("m_a 2\n")).await;
    assert_eq!(bench.stored("m_a"), series(&[("m_a", &[(2_000, Some(2.0))])]));
    assert_eq!(bench.counted("varve_scrape_dropped_pages_total"), "1");
}
