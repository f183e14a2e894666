//! Random queries over short-lived series: on four partitions, with the result cache, and across the archive's boundary.

use std::ops::Range;

use model::{Day, TimestampMs};
use promql_oracle::fuzz::{CaseGenerator, Fuzzer, Language, SeedReport, comparison};
use promql_oracle::{Engine, MetricNameRemoval, QueryRange, QueryResult, ReferenceEngine, Series};

use super::archiving::{State, archive, tenant_of};
use super::whole::{Setup, Whole};
use super::{FOUR, start};

const SEEDS: Range<u64> = 1 << 32..(1 << 32) + 3;

/// An engine that already has the series of every seed, because a day is archived only once.
#[derive(Debug)]
struct Preloaded {
    whole: Whole,
    states: Vec<State>,
}

impl Preloaded {
    fn new(generator: &CaseGenerator) -> Self {
        let states: Vec<State> = SEEDS.map(|seed| vec![generator.draw(seed).0]).collect();
        let day = Day::of(1);
        let crosses = |series: &Series| {
            let archived = series.points.partition_point(|it| it.timestamp_ms <= day.end_ms());
            (1..series.points.len()).contains(&archived)
        };
        assert!(states.iter().all(|state| state[0].iter().any(crosses)));
        Self { whole: archive(&states, day), states }
    }
}

fn timestamps(series: &[Series]) -> impl Iterator<Item = TimestampMs> {
    series.iter().flat_map(|series| &series.points).map(|point| point.timestamp_ms)
}

impl Engine for Preloaded {
    fn clear(&mut self) -> Result<(), String> {
        self.whole.clear()
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        let state = self.states.iter().position(|it| timestamps(&it[0]).eq(timestamps(series)));
        self.whole.choose(&tenant_of(state.ok_or("these series were not archived")?))
    }

    fn is_remote(&self) -> bool {
        self.whole.is_remote()
    }

    fn instant(&mut self, query: &str, at_ms: TimestampMs) -> Result<QueryResult, String> {
        self.whole.instant(query, at_ms)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.whole.range(query, range)
    }
}

fn named(name: &str, engine: impl Engine + 'static) -> (String, Box<dyn Engine>) {
    (name.to_owned(), Box::new(engine))
}

fn check(generator: &CaseGenerator) {
    let name_removal = MetricNameRemoval::Delayed;
    let mut fuzzer = Fuzzer {
        oracle: Box::new(ReferenceEngine::new(name_removal)),
        engines: vec![
            named("four partitions", start(FOUR)),
            named("with a cache", start(Setup { is_cached: true, ..FOUR })),
            named("with an archive", Preloaded::new(generator)),
        ],
        name_removal,
        compare: comparison::same,
        shrinks_max: 200,
    };
    let mut total = SeedReport::default();
    for seed in SEEDS {
        let report = fuzzer.run(generator, seed).expect("partitions take any data");
        assert!(report.mismatch.is_none(), "{}", report.mismatch.expect("there is one").script());
        total.add_counts(&report);
    }
    assert!((total.failed + total.undecided) * 2 < total.agreed, "{total:?}");
    for (name, engine) in &fuzzer.engines {
        assert_eq!(engine.proves_something(), Ok(()), "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn random_queries_agree_with_the_naive_evaluator_under_churn() {
    check(&CaseGenerator::new(Language::Whole).with_churn());
}

#[test]
#[ignore = "slow"]
fn random_joins_agree_with_the_naive_evaluator_under_churn() {
    check(&CaseGenerator::of_joins().with_churn());
}
