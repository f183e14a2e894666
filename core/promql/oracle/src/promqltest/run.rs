//! Runs scripts through an engine and counts.

use std::borrow::Cow;

use super::compare;
use super::expect::Expectations;
use super::script::{Command, EvalStatement, EvalTime, Script};
use super::variants::{self, Variant};
use crate::engine::{Engine, QueryRange, QueryValue, SampleValue};

/// What became of a script.
#[derive(Debug, Default)]
pub struct ScriptReport {
    /// Statements all of whose executions were as expected.
    pub passed: usize,
    /// The others: line and reason.
    pub failures: Vec<(usize, String)>,
    /// How many `eval` lines the script has.
    pub evals: usize,
    /// How many queries ran, variants included.
    pub executions: usize,
}

impl ScriptReport {
    /// Whether every statement of the script ran and passed.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.failures.is_empty() && self.passed == self.evals
    }
}

/// Runs all commands of a script; a failed statement does not keep the next ones from running.
///
/// # Errors
/// When the engine refuses to forget or to load.
pub fn run(script: &Script, engine: &mut dyn Engine) -> Result<ScriptReport, String> {
    let mut report = ScriptReport { evals: script.evals, ..ScriptReport::default() };
    engine.clear()?;
    for command in &script.commands {
        match command {
            Command::Clear => engine.clear()?,
            Command::Load(series) => engine.load(series)?,
            Command::Eval(eval) => {
                let expected = match engine.is_remote() {
                    true => Cow::Owned(eval.expected.shown()),
                    false => Cow::Borrowed(&eval.expected),
                };
                match run_eval(eval, &expected, engine, &mut report.executions) {
                    Ok(()) => report.passed += 1,
                    Err(reason) => report.failures.push((eval.line, reason)),
                }
            }
        }
    }
    Ok(report)
}

/// Runs a statement: a range query once; an instant query as it stands, with `@` at other times,
/// and each of these as a range whose middle is the instant.
fn run_eval(
    eval: &EvalStatement,
    expected: &Expectations,
    engine: &mut dyn Engine,
    executions: &mut usize,
) -> Result<(), String> {
    let at_ms = match eval.when {
        EvalTime::Range(range) => {
            *executions += 1;
            let outcome = engine.range(&eval.query, range);
            return match compare::outcome(expected, outcome)? {
                Some(value) => compare::value(expected, &value, range),
                None => Ok(()),
            };
        }
        EvalTime::Instant(at_ms) => expected.window.map_or(at_ms, |window| window.end_ms),
    };
    let as_written = Variant { query: eval.query.clone(), at_ms };
    for variant in std::iter::once(as_written).chain(variants::pinned(&eval.query, at_ms)?) {
        let Variant { query, at_ms } = &variant;
        run_instant(expected, &variant, engine, executions)
            .map_err(|reason| format!("{query} at {at_ms} ms: {reason}"))?;
    }
    Ok(())
}

fn run_instant(
    expected: &Expectations,
    variant: &Variant,
    engine: &mut dyn Engine,
    executions: &mut usize,
) -> Result<(), String> {
    let Variant { query, at_ms } = variant;
    *executions += 1;
    let outcome = engine.instant(query, *at_ms);
    let Some(value) = compare::outcome(expected, outcome)? else { return Ok(()) };
    let range = expected.window.unwrap_or(QueryRange::instant(*at_ms));
    compare::value(expected, &value, range)?;
    if expected.is_instant_only() || variants::depends_on_range(query) {
        return Ok(());
    }
    *executions += 1;
    let minute = QueryRange { start_ms: at_ms - 60_000, end_ms: at_ms + 60_000, step_ms: 60_000 };
    let result = engine.range(query, minute).map_err(|error| format!("as a range: {error}"))?;
    if expected.is_ordered {
        return Ok(());
    }
    let is_scalar = matches!(value, QueryValue::Scalar(_));
    let middle = middle(result.value, *at_ms, is_scalar)?;
    compare::value(expected, &middle, range).map_err(|reason| format!("as a range: {reason}"))
}

/// The values of a matrix at one time.
fn middle(value: QueryValue, at_ms: i64, is_scalar: bool) -> Result<QueryValue, String> {
    let QueryValue::Matrix(matrix) = value else {
        return Err("the answer of a range query is no matrix".to_owned());
    };
    compare::sorted(&matrix)?;
    let mut vector = Vec::new();
    for series in matrix {
        let at = |is_float| {
            let wanted = |value: &SampleValue| value.float().is_some() == is_float;
            series.points.iter().find(|p| p.timestamp_ms == at_ms && wanted(&p.value))
        };
        let points = [at(true), at(false)].into_iter().flatten();
        vector.extend(points.map(|point| (series.labels.clone(), point.value.clone())));
    }
    if !is_scalar {
        return Ok(QueryValue::Vector(vector));
    }
    match vector.first() {
        Some((_, SampleValue::Float(float))) => Ok(QueryValue::Scalar(*float)),
        _ => Err("as a range: the scalar has no value".to_owned()),
    }
}
