//! The differential fuzzer, in every test run: some thousand pairs of fixed seeds, what longer runs
//! found before, and the proof that it finds a liar. `cargo xtask campaign fuzz` compares more. Beside random
//! queries, those that others are judged by.

use std::path::Path;

use promql_oracle::compliance::{Demo, queries};
use promql_oracle::engines::{HEADS, LOCAL, start};
use promql_oracle::fuzz::comparison::{self, ask};
use promql_oracle::fuzz::{
    CaseGenerator, FuzzCase, Fuzzer, Language, SeedReport, TimedQuery, hangs_on_last_bits,
};
use promql_oracle::promqltest::script::EvalTime;
use promql_oracle::promqltest::suite::{complaints, run_file, scripts};
use promql_oracle::{
    Engine, MetricNameRemoval, QueryRange, QueryResult, QueryValue, ReferenceEngine, Series,
};

/// Longer runs begin at 1.
const FIRST_SEED: u64 = 1 << 32;

fn engines(names: &[&str], name_removal: MetricNameRemoval) -> Vec<(String, Box<dyn Engine>)> {
    let start = |name: &&str| {
        let engine = start(name, name_removal).expect("there is one of that name");
        ((*name).to_owned(), engine)
    };
    names.iter().map(start).collect()
}

#[test]
#[ignore = "slow"]
fn the_product_agrees_with_the_naive_evaluator() {
    check(&LOCAL, &CaseGenerator::new(Language::Whole), MetricNameRemoval::Delayed, 100);
}

#[test]
#[ignore = "slow"]
fn chunks_blocks_and_a_mix_agree_with_the_naive_evaluator_over_hours() {
    check(&HEADS, &CaseGenerator::of_hours(), MetricNameRemoval::Delayed, 12);
}

#[test]
fn joins_agree_with_the_naive_evaluator_with_and_without_rewrites() {
    let engines = ["local:4", "local:4:whole", "head:mixed"];
    for name_removal in [MetricNameRemoval::Immediate, MetricNameRemoval::Delayed] {
        let total = check(&engines, &CaseGenerator::of_joins(), name_removal, 5);
        assert!(total.narrowed * 4 > total.agreed, "{total:?}");
        assert!(total.failed > 0 && total.failed * 3 < total.agreed, "{total:?}");
    }
}

#[test]
#[ignore = "slow"]
fn the_product_agrees_with_the_naive_evaluator_under_churn() {
    let generator = CaseGenerator::new(Language::Whole).with_churn();
    let total = check(&LOCAL, &generator, MetricNameRemoval::Delayed, 10);
    assert!(total.failed * 2 < total.agreed, "{total:?}");
    assert!(total.non_empty * 4 > total.agreed, "{total:?}");
}

#[test]
#[ignore = "slow"]
fn joins_agree_with_the_naive_evaluator_under_churn() {
    let engines = ["local:1", "local:4", "local:4:whole", "head:chunks"];
    let generator = CaseGenerator::of_joins().with_churn();
    let total = check(&engines, &generator, MetricNameRemoval::Immediate, 7);
    assert!(total.failed * 2 < total.agreed, "{total:?}");
    assert!(total.non_empty * 4 > total.agreed, "{total:?}");
}

fn check(
    names: &[&str],
    generator: &CaseGenerator,
    name_removal: MetricNameRemoval,
    seeds: u64,
) -> SeedReport {
    let mut fuzzer = Fuzzer {
        oracle: Box::new(ReferenceEngine::new(name_removal)),
        engines: engines(names, name_removal),
        name_removal,
        compare: comparison::same,
        shrinks_max: 2_000,
    };
    let mut total = SeedReport::default();
    for seed in FIRST_SEED..FIRST_SEED + seeds {
        let report = fuzzer.run(generator, seed).expect("the engines take any data");
        assert!(report.mismatch.is_none(), "{}", report.mismatch.expect("there is one").script());
        total.add_counts(&report);
    }
    // Were there many, the two would not be compared at all.
    assert!(total.undecided * 100 < total.agreed, "{total:?}");
    for (name, engine) in &fuzzer.engines {
        assert_eq!(engine.proves_something(), Ok(()), "{name}");
    }
    total
}

/// 1 January 2026, in milliseconds.
const NEW_YEAR_MS: i64 = 1_767_225_600_000;

#[test]
#[ignore = "slow"]
fn the_product_answers_what_the_compliance_tester_asks() {
    let (demo, removal) = (Demo::before(NEW_YEAR_MS), MetricNameRemoval::Immediate);
    let mut oracle = ReferenceEngine::new(removal);
    oracle.load(&demo.series()).expect("the reference takes any data");
    let mut engines = engines(&LOCAL, removal);
    for (_, engine) in &mut engines {
        engine.load(&demo.series()).expect("the engines take any data");
    }
    let (mut refused, mut silent, mut differences) = (0, 0, Vec::new());
    for expr in queries() {
        let query = TimedQuery { expr, time: EvalTime::Range(demo.range()) };
        let wanted = ask(&mut oracle, &query);
        match &wanted {
            Ok(QueryResult { value: QueryValue::Matrix(matrix), .. }) => {
                silent += usize::from(matrix.is_empty());
            }
            _ => refused += 1,
        }
        for (name, engine) in &mut engines {
            if let Err(difference) = comparison::same(&ask(&mut **engine, &query), &wanted) {
                differences.push(format!("{name}: {}\n{difference}\n", query.expr));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.concat());
    // So many are refused by a Prometheus 3, and to so many there are no series.
    assert_eq!((refused, silent), (3, 49));
}

#[test]
fn what_was_found_once_stays_fixed() {
    for path in scripts(Path::new("found")).expect("the folder is there") {
        let name = path.display().to_string();
        for (engine, mut started) in
            engines(&[&["reference"], &LOCAL[..]].concat(), MetricNameRemoval::Delayed)
        {
            let report = run_file(&path, &mut *started).expect("the script runs");
            assert!(report.is_clean(), "{engine}: {}", complaints(&name, &report));
        }
    }
}

/// An engine that is wrong now and then.
#[derive(Debug)]
struct Liar {
    honest: ReferenceEngine,
    answers: usize,
}

impl Engine for Liar {
    fn clear(&mut self) -> Result<(), String> {
        self.honest.clear()
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        self.honest.load(series)
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.honest.instant(query, at_ms)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        let mut result = self.honest.range(query, range)?;
        self.answers += 1;
        if let (QueryValue::Matrix(matrix), true) = (&mut result.value, self.answers > 50) {
            matrix.truncate(1);
        }
        Ok(result)
    }
}

#[test]
fn a_lying_engine_is_found_out_and_shown_with_a_script() {
    let name_removal = MetricNameRemoval::Delayed;
    let liar = Liar { honest: ReferenceEngine::new(name_removal), answers: 0 };
    let mut fuzzer = Fuzzer {
        oracle: Box::new(ReferenceEngine::new(name_removal)),
        engines: vec![("liar".to_owned(), Box::new(liar))],
        name_removal,
        compare: comparison::same,
        shrinks_max: 2_000,
    };
    let generator = CaseGenerator::new(Language::Whole);
    let run = |seed| fuzzer.run(&generator, seed).expect("it takes any data").mismatch;
    let mismatch = (0..100).find_map(run).expect("the liar is found out");
    assert_eq!((mismatch.engine.as_str(), mismatch.case.series.len()), ("liar", 2));
    assert!(mismatch.script().lines().count() < 20, "{}", mismatch.script());
}

#[test]
fn only_what_hangs_on_a_last_bit_is_undecided() {
    let (series, _) = CaseGenerator::new(Language::Whole).draw(FIRST_SEED);
    let hangs = |expr: &str| {
        let query = TimedQuery { expr: expr.to_owned(), time: EvalTime::Instant(600_000) };
        let case = FuzzCase { series: series.clone(), query };
        hangs_on_last_bits(&case, MetricNameRemoval::Delayed, comparison::same).unwrap()
    };
    for (expr, expected) in [
        ("increase(vector(600)[10m:1m]) == 0", false),
        ("rate(c[5m])", false),
        ("count_over_time(c[5m]) > 7", false),
        ("rate(c[5m]) / rate(c[5m]) == 1", true),
        ("ceil(sum_over_time(c[5m]) / sum_over_time(c[5m]))", true),
    ] {
        assert_eq!(hangs(expr), expected, "{expr}");
    }
}

#[test]
fn most_queries_have_answers() {
    let generator = CaseGenerator::new(Language::Whole);
    let (mut answered, mut asked) = (0, 0);
    for seed in 0..12 {
        let (series, queries) = generator.draw(seed);
        let mut engine = ReferenceEngine::new(MetricNameRemoval::Delayed);
        engine.load(&series).expect("the reference takes any data");
        for query in &queries {
            asked += 1;
            answered += usize::from(match ask(&mut engine, query).map(|it| it.value) {
                Ok(QueryValue::Matrix(matrix)) => !matrix.is_empty(),
                Ok(QueryValue::Vector(vector)) => !vector.is_empty(),
                Ok(QueryValue::Scalar(_) | QueryValue::String(_)) => true,
                Err(_) => false,
            });
        }
    }
    assert!(answered * 2 > asked, "only {answered} of {asked} queries have an answer");
}
