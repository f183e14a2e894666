//! Damaged pages, a failing bucket and oversized queries cause clear errors, and only in the queries that they affect.

use ::archive::raw::BLOCK_BYTES;
use ::archive::testing::{RequestFate, StoreConditions, simulated};
use parking_lot::Mutex;

use super::old_graphs::downsampled;
use super::*;

const NOW_MS: TimestampMs = (MIDNIGHT + HELD) * 1000;
const HEALTHY: RequestFate = RequestFate { way: Duration::ZERO, is_done: true, is_answered: true };

/// A bucket that treats all requests alike.
#[derive(Debug)]
struct Bucket(Mutex<RequestFate>);

impl StoreConditions for Bucket {
    fn fate(&self) -> RequestFate {
        *self.0.lock()
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }
}

/// Series of the metric `noise`, whose values hardly compress. `times` are seconds after midnight.
fn noise(count: i64, times: &[i64]) -> History {
    let series = (0..count).map(|number| {
        let instance = format!("{number:03}");
        let labels = labels(&[("__name__", "noise"), ("instance", &instance)]);
        let sample = |t: &i64| ((MIDNIGHT + t) * 1000, 2.0 + ((t * count + number) as f64).sin());
        MemorySeries::of_numbers(labels, times.iter().map(sample).collect())
    });
    History { series: series.collect(), seed: 0 }
}

/// Opens the archive with empty caches.
fn reopen(sides: &Sides) {
    let clock = Arc::new(ManualClock::new(NOW_MS));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 64 << 20));
}

/// A query of all samples in the day that ends `end` seconds after midnight. It bypasses the result cache.
fn daily_sum(end: i64) -> Request {
    let parameters = [
        ("query", "sum(sum_over_time(noise[1d]))".to_owned()),
        ("time", (MIDNIGHT + end).to_string()),
        ("nocache", "1".to_owned()),
    ];
    get("/api/v1/query", &parameters)
}

/// Checks a response against that of ingesters with all samples.
fn assert_correct([(status, body), (_, whole)]: &[(u16, Bytes); 2]) {
    assert_eq!((*status, infos(body).1), (200, 1), "{}", text(body));
    assert!(is_close(&json(body)["data"], &json(whole)["data"]), "{}", text(body));
}

/// Flips a bit in each checksummed block of a day that only `tier` has.
async fn assert_damage_is_detected(tier: Tier) {
    let times: Vec<i64> = (-287..=0).map(|window| window * 300).collect();
    let history = noise(48, &times);
    let day = Day::of(MIDNIGHT * 1000);
    let mut sides = Sides::new(&history, &history, 1, features(false));
    sides.archive.merge(day, &history.series).await;
    if tier != Tier::Raw {
        sides.archive.roll_up_for(&[tier], day, &history.series).await;
        sides.archive.expire(Tier::Raw, day).await;
    }
    sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
    let (path, tail) = sides.archive.first_file(tier).await;
    let objects = sides.archive.store.objects();
    let sound = objects.get_opts(&path, Default::default()).await.unwrap().bytes().await.unwrap();
    let data_bytes = usize::try_from(tail.file_bytes - tail.tail_bytes).unwrap();
    let mut detected = 0;
    for place in (0..data_bytes).step_by(usize::try_from(BLOCK_BYTES).unwrap()) {
        let mut damaged = sound.to_vec();
        damaged[place] ^= 0x40;
        objects.put_opts(&path, damaged.into(), Default::default()).await.unwrap();
        reopen(&sides);
        // The second query finds the caches as the first one has left them.
        for _ in 0..2 {
            let answers = sides.ask(|| daily_sum(0)).await;
            let (status, body) = &answers[0];
            if *status == 200 {
                assert_correct(&answers);
            } else {
                let expected = format!("{path} of the archive is damaged");
                assert!(text(body).contains(&expected), "byte {place}: {}", text(body));
                detected += usize::from(place > 0);
            }
        }
        objects.put_opts(&path, sound.clone().into(), Default::default()).await.unwrap();
        assert_correct(&sides.ask(|| daily_sum(0)).await);
    }
    assert!(detected > 0, "only the first block, which has the labels, was checked");
}

#[tokio::test]
async fn a_damaged_page_of_samples_fails_queries_until_it_is_repaired() {
    Box::pin(assert_damage_is_detected(Tier::Raw)).await;
}

#[tokio::test]
async fn a_damaged_page_of_rollups_fails_queries_until_it_is_repaired() {
    Box::pin(assert_damage_is_detected(Tier::FiveMinutes)).await;
}

#[tokio::test]
async fn a_slow_or_absent_bucket_fails_only_queries_that_need_it() {
    let absent = RequestFate { is_done: false, ..HEALTHY };
    let slow = RequestFate { way: Duration::from_secs(10_000), ..HEALTHY };
    let history = noise(4, &[-3 * DAY - 60, -60, 90]);
    for fate in [absent, slow] {
        let bucket = Arc::new(Bucket(Mutex::new(HEALTHY)));
        let mut sides = Sides::new(&history, &history, 1, features(false));
        sides.archive.store = simulated(Arc::<Bucket>::clone(&bucket));
        for day in days() {
            sides.archive.merge(day, &history.series).await;
        }
        sides.ingesters.give_up(MIDNIGHT * 1000, |_, _| false);
        let merge = DAYS.unsigned_abs();
        sides.ingesters.require_catalog(0, Some(CatalogVersion { merge, deletes: 0 }));
        reopen(&sides);
        assert_correct(&sides.ask(|| daily_sum(0)).await);

        *bucket.0.lock() = fate;
        tokio::time::pause();
        let (status, body) = answer(&sides.divided, daily_sum(-3 * DAY)).await;
        tokio::time::resume();
        assert_eq!(status, 503, "{fate:?}: {}", text(&body));
        // The last day is cached, and recent samples need no cache.
        assert_correct(&sides.ask(|| daily_sum(0)).await);
        reopen(&sides);
        assert_correct(&sides.ask(|| daily_sum(DAY + 60)).await);
    }
}

#[tokio::test]
async fn three_years_of_all_series_stream_within_the_memory_limit_or_are_refused() {
    const STEPS: i64 = 3 * 365;
    const ALL: &str = r#"last_over_time({__name__=~".+"}[1d])"#;
    // Each tier is the finest one for one of these days. All steps of all series take 5 MiB.
    let ages = [STEPS - 1, 300, 30, 0];
    let history = noise(600, &ages.map(|age| -age * DAY - 60));
    let mut sides = downsampled(&history, &ages).await;
    let config = Config { query_memory_bytes_max: 4 << 20, ..Config::default() };
    let context = Context::new(Arc::new(ManualClock::new(NOW_MS)));
    let client: Arc<dyn IngesterReader> = Arc::<MemoryIngesters>::clone(&sides.ingesters);
    sides.divided = Querier::new(config, &context, client, Some(sides.opened.clone())).unwrap();
    let request = |query: &str| range(query, (1 - STEPS) * DAY, STEPS, DAY);

    // A join has to keep one side in memory, with the gaps between its days.
    let (status, body) = answer(&sides.divided, request(&format!("sum({ALL} * {ALL})"))).await;
    assert_eq!(status, 422, "{}", text(&body));
    for expected in ["query needs ", "--query.memory-bytes-max"] {
        assert!(text(&body).contains(expected), "{}", text(&body));
    }
    assert_correct(&sides.ask(|| request(&format!("sum({ALL})"))).await);
}
