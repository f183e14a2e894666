//! Seeded series of the kinds that exporters produce, for the tests and the benchmark of blocks.

/// The start of the window.
pub(crate) const BASE_MS: i64 = 1_700_006_400_000;

/// Computes a sample from its index, a random number, and a state that starts at a random level.
type Generator<T> = fn(u64, u64, &mut f64) -> T;

/// Kinds of values.
pub(crate) const VALUES: [(&str, Generator<f64>); 13] = [
    ("constant", |_, _, level| *level),
    ("rare increments", |_, random, level| add(level, f64::from(random.is_multiple_of(50)))),
    ("counter", |_, random, level| add(level, (random % 1_000) as f64)),
    ("steady counter", |i, random, _| (i * 1_000 + random % 1_000) as f64),
    ("counter with resets", |_, random, level| {
        add(level, if random.is_multiple_of(211) { -*level } else { (random % 1_000) as f64 })
    }),
    ("CPU seconds", |_, random, level| add(level, (1_200 + random % 200) as f64) / 100.0),
    ("accumulated sum", |_, random, level| add(level, (random % 1_000) as f64 / 1e3)),
    ("memory pages", |_, random, level| {
        4_096.0
            * add(level, if random.is_multiple_of(4) { (random % 101) as f64 - 50.0 } else { 0.0 })
    }),
    ("decimal gauge", |_, random, _| (random % 10_000) as f64 / 100.0),
    (
        "spikes",
        |_, random, _| if random.is_multiple_of(23) { (random % 5_000) as f64 } else { 0.0 },
    ),
    ("stale markers", |_, random, level| match random % 211 {
        0 => f64::from_bits(0x7ff0_0000_0000_0002),
        increase => add(level, increase as f64),
    }),
    ("single precision", |_, random, _| f64::from(20.0 + (random >> 40) as f32 / 1e7)),
    ("full entropy", |_, random, _| (random >> 11) as f64 / (1_u64 << 53) as f64),
];

/// Kinds of timestamps, as their delay behind a grid of 15 seconds.
pub(crate) const TIMESTAMPS: [(&str, Generator<u64>); 4] = [
    ("regular", |_, _, _| 0),
    ("late scrapes", |_, random, _| if random.is_multiple_of(31) { random % 50 } else { 0 }),
    ("jitter", |_, random, _| random % 8),
    ("jitter and gaps", |i, random, _| i / 200 * 45_000 + random % 8),
];

fn add(level: &mut f64, increase: f64) -> f64 {
    *level += increase;
    *level
}

/// Mixes bits (splitmix64).
fn mix(i: u64) -> u64 {
    let x = i.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x ^ x >> 27
}

pub(crate) fn values<T>(generator: Generator<T>, seed: u64, count: usize) -> Vec<T> {
    let mut level = (mix(seed) % 1_000_000) as f64;
    (0..count as u64).map(|i| generator(i, mix(mix(seed) ^ i), &mut level)).collect()
}

pub(crate) fn timestamps(generator: Generator<u64>, seed: u64, count: usize) -> Vec<i64> {
    let delays = values(generator, seed, count).into_iter().zip(0..);
    delays
        .map(|(delay, i)| BASE_MS + i * 15_000 + (mix(seed) % 15_000 + delay).cast_signed())
        .collect()
}
