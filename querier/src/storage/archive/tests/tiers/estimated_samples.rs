//! Remote read and range selectors keep the extremes and the increase of days that have only rollups.

use proto::remote_read::ReadResponse;

use super::*;

/// The gauge has one peak in each hour, and the counter is reset every 22 minutes. Only hourly and daily rollups are left.
async fn downsampled() -> Sides {
    let of = |name: &str, value: fn(i64) -> i64| {
        let sample = |i: i64| ((MIDNIGHT + i * 60) * 1000 + 7, value(i) as f64);
        let samples = (-DAYS * DAY / 60..HELD / 60).map(sample).collect();
        MemorySeries::of_numbers(labels(&[("__name__", name)]), samples)
    };
    let series = vec![
        of("gauge", |i| if i.rem_euclid(60) == 31 { 100 } else { 1 }),
        of("restarts_total", |i| 60 * i.rem_euclid(22)),
    ];
    let sides = archived(&History { series, seed: 0 }, |_, _| false).await;
    for day in days().take(2) {
        sides.archive.expire(Tier::Raw, day).await;
        sides.archive.expire(Tier::FiveMinutes, day).await;
    }
    let clock = Arc::new(ManualClock::new((MIDNIGHT + HELD) * 1000));
    sides.opened.set(ArchiveReader::new(sides.archive.store.clone(), clock, 1 << 20));
    sides
}

async fn read(querier: &Querier, request: Request) -> Vec<(TimestampMs, f64)> {
    let (status, body) = answer(querier, request).await;
    assert_eq!(status, 200);
    let body = snap::raw::Decoder::new().decompress_vec(&body).unwrap();
    let response = ReadResponse::decode(&body[..]).unwrap();
    let samples = response.results.iter().flat_map(|it| &it.timeseries).flat_map(|it| &it.samples);
    samples.map(|it| (it.timestamp, it.value)).collect()
}

fn figures(samples: &[(TimestampMs, f64)]) -> [f64; 3] {
    let (t, v): (Vec<TimestampMs>, Vec<f64>) = samples.iter().copied().unzip();
    let it = model::Rollup::of_samples(&t, &v);
    [it.min, it.max, it.last - it.first + it.corrections]
}

#[tokio::test]
async fn remote_read_keeps_extremes_and_increase_however_the_range_is_divided() {
    let sides = downsampled().await;
    let (start, end) = (-DAYS * DAY, -2 * DAY);
    for metric in ["gauge", "restarts_total"] {
        let raw = read(&sides.whole, remote_read(metric, start, end)).await;
        let found = read(&sides.divided, remote_read(metric, start, end)).await;
        assert_eq!(figures(&found), figures(&raw), "{metric}");
        assert!(found.len() <= 8 * 48, "{metric} has {} samples", found.len());

        let cut = start + 5_000;
        let mut parts = read(&sides.divided, remote_read(metric, start, cut)).await;
        parts.extend(read(&sides.divided, remote_read(metric, cut, end)).await);
        parts.dedup();
        assert_eq!(parts, found, "{metric}");

        let mut strict = remote_read(metric, start, end);
        *strict.uri_mut() = "/api/v1/read?resolution_mode=strict".parse().unwrap();
        let real = read(&sides.divided, strict).await;
        assert!(real.len() == 2 * 48 && real.iter().all(|it| raw.contains(it)), "{real:?}");
    }
}

#[tokio::test]
async fn a_range_selector_has_estimates_and_says_so_but_functions_do_not_read_them() {
    let sides = downsampled().await;
    let ask = |query: &str| {
        let time = (MIDNIGHT - 3 * DAY).to_string();
        get("/api/v1/query", &[("query", query.to_owned()), ("time", time)])
    };
    for (request, samples) in [(strictly(&ask("gauge[6h]")), 12), (ask("gauge[6h]"), 18)] {
        let (_, body) = answer(&sides.divided, request).await;
        let found = json(&body)["data"]["result"][0]["values"].as_array().map(Vec::len);
        assert_eq!(found, Some(samples), "{}", text(&body));
        assert_eq!(infos(&body).0[0].contains("are estimates"), samples == 18, "{}", text(&body));
    }
    let (_, body) = answer(&sides.divided, ask("stdvar_over_time(gauge[6h])")).await;
    let variance = json(&body)["data"]["result"][0]["value"][1].take();
    assert!(is_close(&variance, &(99.0 * 99.0 * 59.0 / 3_600.0).to_string().into()), "{variance}");
}
