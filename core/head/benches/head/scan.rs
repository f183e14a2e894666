//! Queries over a day in one head, as chunks and as blocks: nanoseconds a sample.
//!
//! Targets over blocks: a scan with `rate` 3 ns a sample; a long range 100 ns for each series and window, beside its edges.
//! The store is in memory, so RocksDB's share is not included.

use std::hint::black_box;

use arrow_array::RecordBatch;
use criterion::{Criterion, Throughput};
use head::testing::{BASE_MS, TestHead, frames, labels};
use model::frame::{FrameBuilder, FrameRef};
use model::{Matcher, SeriesRef, TenantId};
use promql::fragment::{Fragment, RangeFunction, Selector, Window};
use promql::grid::Grid;
use promql::op::OpError;
use promql::roster::SharedRoster;
use promql::run::{FragmentSink, run_fragment};
use promql::source::SampleSource;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{DAY_MS, Free, STEP_MS, drain};

const TARGETS: u32 = 32;
/// Series of a target; every other one is queried.
const TARGET_SERIES: u32 = 16;
const DAY_TICKS: u32 = 5_760;

struct Discard;

impl FragmentSink for Discard {
    fn roster(&mut self, _: SharedRoster) -> Result<(), OpError> {
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        black_box(tile);
        Ok(())
    }
}

/// Counters with two decimals for 25 hours. Each target has its own scrape offset, and every other one has jitter.
fn filled() -> TestHead {
    let (mut rig, mut builder) = (TestHead::new(), FrameBuilder::default());
    let mut counters = vec![0; (TARGETS * TARGET_SERIES) as usize];
    for tick in 0..DAY_TICKS + 240 {
        builder.start(&TenantId::anonymous());
        let random = |seed: u32| xxh3_64_with_seed(&tick.to_le_bytes(), seed.into());
        for (i, counter) in (0..).zip(&mut counters) {
            let series = if tick == 0 {
                let labels =
                    labels(&[("__name__", &format!("m{}_total", i % 2)), ("i", &i.to_string())]);
                FrameRef::New(builder.add_series(labels.encoded()))
            } else {
                FrameRef::Known(SeriesRef(i))
            };
            let target = i / TARGET_SERIES;
            let jitter_ms = (random(target) % 100).saturating_sub(90) * u64::from(target % 2);
            let offset_ms = i64::from(target) * 401 + jitter_ms.cast_signed();
            *counter += random(i) % 1_500;
            builder.push(
                series,
                BASE_MS + i64::from(tick) * STEP_MS + offset_ms,
                *counter as f64 / 100.0,
            );
        }
        rig.apply(frames(&[&builder.finish()]));
    }
    rig
}

pub(crate) fn day(c: &mut Criterion) {
    let rig = filled();
    rig.checkpoint();
    queries(c, "head/day of chunks", &rig);
    rig.compact();
    queries(c, "head/day of blocks", &rig);
}

fn queries(c: &mut Criterion, name: &str, rig: &TestHead) {
    let end_ms = BASE_MS + DAY_MS + 240 * STEP_MS;
    let (range, instant) = (Grid::range(end_ms - DAY_MS, end_ms, 240_000), Grid::instant(end_ms));
    let fragment = |grid, window| {
        let selector = Selector::new(vec![Matcher::equal("__name__", "m0_total")]);
        Fragment::new(TenantId::anonymous(), grid, selector, window)
    };
    let rate = fragment(range, Window::range(RangeFunction::Rate, 300_000));
    let mut group = c.benchmark_group(name);
    let samples = TARGETS * TARGET_SERIES / 2 * DAY_TICKS;
    group.sample_size(10).throughput(Throughput::Elements(samples.into()));
    group.bench_function("scan", |b| {
        b.iter(|| drain(rig.head.select_fragment(&rate).expect("selects")));
    });
    for (name, fragment) in [
        ("scan and rate", rate),
        ("selector", fragment(range, Window::Instant { lookback_ms: 300_000 })),
        ("increase of a day", fragment(instant, Window::range(RangeFunction::Increase, DAY_MS))),
    ] {
        group.bench_function(name, |b| {
            b.iter(|| run_fragment(&fragment, &*rig.head, &Free, &mut Discard).expect("runs"));
        });
    }
    group.finish();
}
