//! A fleet's series, as measured in public ones: mostly constants, then counters, gauges, and some noise.

use model::Labels;
use model::rollup::{CutGrid, RolledValues, SampleRollup};

/// Samples of a day at 15 s.
pub const DAY_SAMPLES: usize = 5760;

/// Midnight of some day, and a scrape's place in its interval.
const START_MS: i64 = 1_700_006_400_000 + 3_217;

/// Mixes bits (splitmix64): irregular numbers without a dependency.
fn mix(i: u64) -> u64 {
    let x = i.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ x >> 31
}

/// Evenly spread over 0 to 1.
fn even(i: u64) -> f64 {
    (mix(i) >> 11) as f64 / (1_u64 << 53) as f64
}

/// Spread as a bell around 0 with width 1, closely enough.
fn bell(i: u64) -> f64 {
    (0..12).map(|part| even(i * 12 + part)).sum::<f64>() - 6.0
}

/// The times of some days: on a grid, as Prometheus has them, but for one series in 50.
pub fn times(series: u64, days: u64) -> Vec<i64> {
    let jitter = |k: u64| if series % 50 == 7 { (mix(series << 20 | k) % 9) as i64 } else { 0 };
    let offset = (mix(series) % 15_000) as i64;
    (0..days * DAY_SAMPLES as u64)
        .map(|k| START_MS + offset + 15_000 * k as i64 + jitter(k))
        .collect()
}

/// The values of some days. Of 100 series, 45 are constant, 15 seldom count, 15 often, 7 count seconds of processors, 8 are
/// memory, 10 less `noisy` small gauges, and `noisy` use all bits of their doubles.
pub fn values(series: u64, noisy: u64, days: u64) -> Vec<f64> {
    let at = |k: u64| series << 20 | k;
    // How often a counter counts differs widely between series: the median is 20 a scrape.
    let rate = 20.0 * bell(at(1 << 19)).exp();
    let mut total = (mix(series) % 1_000_000) as f64;
    // So that kinds lie as mixed as metrics do.
    let kind = series * 37 % 100;
    let next = |k: u64| match kind {
        0..45 => total,
        45..60 => {
            total += f64::from(u8::from(mix(at(k)).is_multiple_of(50)));
            total
        }
        60..75 => {
            total += (rate + rate.sqrt() * bell(at(k))).round().max(0.0);
            total
        }
        75..82 => {
            total += (150.0 + 40.0 * bell(at(k))).round().max(0.0);
            total / 100.0
        }
        82..90 => {
            let changes = mix(at(k)).is_multiple_of(4);
            total += if changes { (30.0 * bell(at(k))).round() } else { 0.0 };
            (total + 1e5) * 4096.0
        }
        kind if kind < 100 - noisy => (20.0 + 3.0 * bell(at(k))).round(),
        _ => 0.5 + 0.1 * bell(at(k)),
    };
    (0..days * DAY_SAMPLES as u64).map(next).collect()
}

/// What samples come to in windows of `width_ms`.
pub fn roll_up<R: SampleRollup>(
    timestamps_ms: &[i64],
    values: &[R::Sample],
    width_ms: i64,
) -> RolledValues<R> {
    let first_ms = timestamps_ms.first().copied().unwrap_or_default();
    let first_ms = first_ms.div_euclid(width_ms) * width_ms;
    let cuts = CutGrid { first_ms, step_ms: width_ms, steps: usize::MAX, width_ms: 0 };
    let mut series = RolledValues::default();
    series.roll_up(timestamps_ms, values, &cuts);
    series
}

/// Ten series of a metric on each of some machines.
pub fn labels(series: u64) -> Labels {
    let metric = format!("metric_{:05}_total", series / 100);
    let instance = format!("10.0.{}.{}:9100", series % 100 / 10, series % 10);
    let pairs = [
        ("__name__", metric.as_str()),
        ("cluster", "eu-1"),
        ("instance", &instance),
        ("job", "node"),
    ];
    Labels::from_pairs(pairs)
}
