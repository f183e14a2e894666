//! Series with queries over them, from the fuzzer or from PromQL test scripts.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;
use promql_oracle::fuzz::{CaseGenerator, Language, TimedQuery};
use promql_oracle::promqltest::script::EvalTime;
use promql_oracle::promqltest::suite::{complaints, run_file, scripts};
use promql_oracle::{
    Engine, LabelSet, MetricNameRemoval, Point, QueryRange, QueryResult, Series, engines,
};

/// Series, and the queries that run over them.
#[derive(Debug, Clone)]
pub struct QueryCase {
    /// The script or the seed, for reports.
    pub(super) name: String,
    /// Decides how the series are distributed.
    pub(super) seed: u64,
    pub(super) series: Vec<Series>,
    pub(super) queries: Vec<TimedQuery>,
}

/// Notes what the script runner loads and asks, including its variants of each statement.
#[derive(Debug)]
struct Recorder {
    /// The runner tries variants only after a correct result.
    engine: Box<dyn Engine>,
    name: String,
    loaded: BTreeMap<LabelSet, Vec<Point>>,
    queries: Vec<TimedQuery>,
    cases: Vec<QueryCase>,
}

/// Random cases of the whole language, with `queries` queries in total.
pub fn random(first_seed: u64, queries: usize) -> impl Iterator<Item = QueryCase> {
    let (generator, mut left) = (CaseGenerator::new(Language::Whole), queries);
    (first_seed..).map_while(move |seed| {
        let (series, mut queries) = (left > 0).then(|| generator.draw(seed))?;
        queries.truncate(left);
        left -= queries.len();
        Some(QueryCase { name: format!("seed {seed}"), seed, series, queries })
    })
}

/// The cases of all scripts in a directory.
///
/// # Errors
/// There are no scripts, or one fails in a single partition.
pub fn of_scripts(directory: &Path) -> anyhow::Result<Vec<QueryCase>> {
    let mut cases = Vec::new();
    for path in scripts(directory)? {
        let mut recorder = Recorder {
            engine: engines::start("local:1", MetricNameRemoval::Delayed)?,
            name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            loaded: BTreeMap::new(),
            queries: Vec::new(),
            cases: Vec::new(),
        };
        let report = run_file(&path, &mut recorder)?;
        ensure!(report.is_clean(), "{}", complaints(&recorder.name, &report));
        recorder.finish_case();
        cases.extend(recorder.cases);
    }
    Ok(cases)
}

impl Recorder {
    fn finish_case(&mut self) {
        if self.queries.is_empty() {
            return;
        }
        let series =
            self.loaded.clone().into_iter().map(|(labels, points)| Series { labels, points });
        self.cases.push(QueryCase {
            name: self.name.clone(),
            seed: self.cases.len() as u64,
            series: series.collect(),
            queries: std::mem::take(&mut self.queries),
        });
    }
}

impl Engine for Recorder {
    fn clear(&mut self) -> Result<(), String> {
        self.finish_case();
        self.loaded.clear();
        self.engine.clear()
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        self.finish_case();
        for Series { labels, points } in series {
            self.loaded.entry(labels.clone()).or_default().extend_from_slice(points);
        }
        self.engine.load(series)
    }

    fn instant(&mut self, query: &str, at_ms: i64) -> Result<QueryResult, String> {
        self.queries.push(TimedQuery { expr: query.to_owned(), time: EvalTime::Instant(at_ms) });
        self.engine.instant(query, at_ms)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.queries.push(TimedQuery { expr: query.to_owned(), time: EvalTime::Range(range) });
        self.engine.range(query, range)
    }
}
