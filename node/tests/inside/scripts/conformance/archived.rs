//! The scripts once more, with their samples in the archive.
//!
//! Samples leave by the day, and a script loads some, asks, and loads more. So all that scripts ever load goes to the
//! partitions first, each state to a tenant of its own. Then a sample of another tenant makes time pass, all states leave
//! together, and the scripts ask.

use std::path::{Path, PathBuf};

use model::{Day, TimestampMs};
use promql_oracle::promqltest::suite::{complaints, run_file};
use promql_oracle::{Engine, QueryRange, QueryResult, Series};
use testkit::query::seconds;

use super::paths;
use crate::scripts::archiving::{HOUR_MS, State, archive, tenant_of};
use crate::scripts::whole::Whole;

/// Notes what a script loads, and answers nothing.
#[derive(Debug, Default)]
struct Recorder {
    now: State,
    states: Vec<State>,
}

/// Partitions that have every state already.
#[derive(Debug)]
struct Archived {
    whole: Whole,
    /// How many states were asked about.
    states: usize,
}

impl Engine for Recorder {
    fn clear(&mut self) -> Result<(), String> {
        self.now.clear();
        Ok(())
    }

    fn load(&mut self, series: &[Series]) -> Result<(), String> {
        self.now.push(series.to_vec());
        self.states.push(self.now.clone());
        Ok(())
    }

    fn instant(&mut self, _query: &str, _at_ms: TimestampMs) -> Result<QueryResult, String> {
        Err("nobody is asked yet".to_owned())
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.instant(query, range.start_ms)
    }
}

impl Engine for Archived {
    fn clear(&mut self) -> Result<(), String> {
        self.whole.clear()
    }

    fn load(&mut self, _series: &[Series]) -> Result<(), String> {
        self.whole.choose(&tenant_of(self.states))?;
        self.states += 1;
        Ok(())
    }

    fn is_remote(&self) -> bool {
        self.whole.is_remote()
    }

    /// Rollups do not record which samples follow a counter reset. So the warning about conflicting resets is taken from
    /// raw samples, while values and all other annotations are those of the default resolution.
    fn instant(&mut self, query: &str, at_ms: TimestampMs) -> Result<QueryResult, String> {
        let mut result = self.whole.instant(query, at_ms)?;
        if ["histogram_count", "histogram_sum", "histogram_avg"].iter().any(|it| query.contains(it))
        {
            let time = seconds(at_ms);
            let params =
                [("query", query), ("time", time.as_str()), ("max_source_resolution", "0s")];
            let mut raw = self.whole.ask("/api/v1/query", &params)?.annotations;
            raw.retain(|it| {
                it.text.contains("conflicting counter resets") && !result.annotations.contains(it)
            });
            result.annotations.extend(raw);
        }
        Ok(result)
    }

    fn range(&mut self, query: &str, range: QueryRange) -> Result<QueryResult, String> {
        self.whole.range(query, range)
    }
}

/// What a script loads.
fn record(script: &Path) -> Vec<State> {
    let mut recorder = Recorder::default();
    run_file(script, &mut recorder).expect("the script runs");
    recorder.states
}

fn newest_ms(states: &[State]) -> TimestampMs {
    let series = states.iter().flatten().flatten();
    let points = series.flat_map(|series| &series.points);
    points.map(|point| point.timestamp_ms).max().unwrap_or_default()
}

/// Runs the scripts whose samples are no later than `last_ms`, when the days up to `last` have left.
fn check(recorded: &[(PathBuf, Vec<State>)], last: Day) {
    let states: Vec<State> = recorded.iter().flat_map(|(_, states)| states.clone()).collect();
    assert!(states.len() > 50, "only {} states are loaded", states.len());
    let mut engine = Archived { whole: archive(&states, last), states: 0 };
    let mut text = String::new();
    for (path, _) in recorded {
        let report = run_file(path, &mut engine).expect("the script runs");
        text += &complaints(&path.file_stem().unwrap_or_default().to_string_lossy(), &report);
    }
    assert!(text.is_empty(), "{text}");
}

fn recorded() -> Vec<(PathBuf, Vec<State>)> {
    let own = PathBuf::from("tests/inside/scripts/conformance/rollup_resets.test");
    paths().into_iter().chain([own]).map(|path| (path.clone(), record(&path))).collect()
}

#[test]
#[ignore = "needs the PromQL scripts"]
fn an_archive_answers_as_prometheus() {
    let recorded = recorded();
    let last_ms = recorded.iter().map(|(_, states)| newest_ms(states)).max();
    check(&recorded, Day::of(last_ms.expect("there are scripts")));
}

/// Scripts begin at midnight in 1970. That sample is of the day before, and has left; the others have not.
#[test]
#[ignore = "needs the PromQL scripts"]
fn an_archive_and_partitions_answer_together_as_prometheus() {
    let mut recorded = recorded();
    let last = Day::of(0);
    recorded.retain(|(_, states)| newest_ms(states) <= last.end_ms() + 26 * HOUR_MS);
    check(&recorded, last);
}
