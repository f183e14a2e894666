//! The errors of SQL queries, and the translation of DataFusion's errors.

use std::fmt::Display;

use datafusion::common::{Column, SchemaError};
use datafusion::error::DataFusionError;
use model::{Failure, FailureKind};

/// Messages can quote expressions and values of any length.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// How many columns an error lists.
const LISTED_COLUMNS_MAX: usize = 20;

/// Longer names get no suggestion, since comparing them takes quadratic time.
const SUGGESTED_BYTES_MAX: usize = 256;

/// Wraps `failure` so that it passes through DataFusion unchanged.
pub(crate) fn to_datafusion(failure: impl Into<Failure>) -> DataFusionError {
    DataFusionError::External(Box::new(failure.into()))
}

/// The failure inside `error`, or one that describes it.
pub(crate) fn from_datafusion(error: &DataFusionError) -> Failure {
    let start = error.diagnostic().and_then(|diagnostic| diagnostic.span).map(|span| span.start);
    let at = start.map(|start| position(start.line, start.column)).unwrap_or_default();
    match error.find_root() {
        DataFusionError::External(inner) => {
            inner.downcast_ref::<Failure>().cloned().unwrap_or_else(|| execution(inner))
        }
        DataFusionError::SchemaError(error, _) => match &**error {
            SchemaError::FieldNotFound { field, valid_fields } => {
                invalid(format!("{at}{}", unknown_column(field, valid_fields)))
            }
            SchemaError::AmbiguousReference { field } => invalid(format!(
                "{at}column {:?} is in several tables; write it as table.column",
                field.name()
            )),
            other => invalid(format!("{at}{other}")),
        },
        DataFusionError::SQL(error, _) => invalid(format!("{at}{error}")),
        DataFusionError::Plan(text) => invalid(format!("{at}{}", reworded(text))),
        DataFusionError::NotImplemented(text) => invalid(format!("{at}not supported: {text}")),
        DataFusionError::Internal(text) => internal(text),
        DataFusionError::ExecutionJoin(error) => internal(error),
        other => execution(other.message()),
    }
}

/// For errors of planning, which depend only on the query. DataFusion reports some mistakes in it as internal errors.
pub(crate) fn caused_by_query(error: DataFusionError) -> DataFusionError {
    match error.find_root() {
        DataFusionError::Internal(text) => DataFusionError::Plan(text.clone()),
        _ => error,
    }
}

/// Shortens the planner's messages about the most common mistakes. It distinguishes them only by their text.
fn reworded(text: &str) -> String {
    let between = |start: &str, end: &str| Some(text.split_once(start)?.1.split_once(end)?.0);
    let is_coercion = text.starts_with("Failed to coerce types");
    if let Some(call) = between("the given name and argument types '", "'") {
        let call = call.replace("Utf8View", "text").replace("Utf8", "text");
        format!(
            "wrong number or types of arguments in {call}; convert a value with CAST(value AS type)"
        )
    } else if let Some(column) = between("While expanding wildcard, column ", " must appear") {
        format!("column {column} must be in GROUP BY or in an aggregate function")
    } else if let Some(name) = between("Invalid function '", "'") {
        let similar = closest(name, between("Did you mean '", "'").into_iter());
        match (replacement(&name.to_ascii_lowercase()), similar) {
            (Some(other), _) => format!("unknown function {name:?}; use {other}"),
            (None, Some(other)) => format!("unknown function {name:?}; did you mean {other:?}?"),
            (None, None) => {
                format!("unknown function {name:?}; SHOW FUNCTIONS lists the available ones")
            }
        }
    } else if (text.starts_with("Cannot ") || is_coercion) && text.contains("Timestamp(") {
        format!(
            "{text}; write Unix time as to_timestamp(1700000000), and a duration as INTERVAL '1 hour'"
        )
    } else if is_coercion {
        format!("{text}; convert a value with CAST(value AS type)")
    } else {
        text.to_owned()
    }
}

/// What to use instead of a function of PromQL or of another database.
fn replacement(function: &str) -> Option<&'static str> {
    const PROMQL: &str = "PromQL, as in SELECT * FROM promql('rate(metric[5m])')";
    Some(match function {
        "time_bucket" => "date_bin(INTERVAL '5 minutes', time)",
        "first" | "arg_min" | "min_by" => "first_value(value ORDER BY time)",
        "last" | "arg_max" | "max_by" => "last_value(value ORDER BY time)",
        "strftime" => "to_char(time, '%Y-%m-%d %H:%M')",
        "quantile" | "approx_percentile_cont" => {
            "percentile_cont(0.95) WITHIN GROUP (ORDER BY value)"
        }
        "rate" | "irate" | "increase" | "delta" | "deriv" | "histogram_quantile" => PROMQL,
        _ if function.ends_with("_over_time") => PROMQL,
        _ => return None,
    })
}

/// The prefix of a message about a place in the query.
pub(crate) fn position(line: u64, column: u64) -> String {
    format!("line {line}, column {column}: ")
}

fn unknown_column(column: &Column, known: &[Column]) -> String {
    let mut names: Vec<&str> = known.iter().map(Column::name).collect();
    names.sort_unstable();
    names.dedup();
    let hint = match closest(column.name(), names.iter().copied()) {
        Some(name) => format!("did you mean {name:?}?"),
        None if names.is_empty() => "strings need single quotes".to_owned(),
        None => {
            let more = if names.len() > LISTED_COLUMNS_MAX { ", ..." } else { "" };
            names.truncate(LISTED_COLUMNS_MAX);
            format!("the columns are {}{more}, and strings need single quotes", names.join(", "))
        }
    };
    format!("unknown column {:?}; {hint}", column.flat_name())
}

/// The one of `names` that `name` is probably a misspelling of.
pub(crate) fn closest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > SUGGESTED_BYTES_MAX {
        return None;
    }
    let (name, distance_max) = (name.to_lowercase(), (name.len() / 3).min(6));
    names
        .filter(|other| other.len().abs_diff(name.len()) <= distance_max)
        .map(|other| (strsim::osa_distance(&name, &other.to_lowercase()), other))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, other)| other)
}

pub(crate) fn invalid(text: impl Display) -> Failure {
    Failure::new(FailureKind::Invalid, "err-varve-sql-invalid", one_line(text))
}

pub(crate) fn read_only(what: impl Display) -> Failure {
    let text = format!(
        "SQL is read-only, and {what} is not allowed; send one SELECT, EXPLAIN, DESCRIBE or SHOW statement"
    );
    Failure::new(FailureKind::Invalid, "err-varve-sql-read-only", text)
}

pub(crate) fn too_complex(what: impl Display, remedy: &str) -> Failure {
    let text = format!("the query is too complex: {what}; {remedy}");
    Failure::new(FailureKind::Invalid, "err-varve-sql-too-complex", text)
}

pub(crate) fn over_limit(text: String) -> Failure {
    Failure::new(FailureKind::Execution, "err-varve-sql-limit", text)
}

fn execution(text: impl Display) -> Failure {
    Failure::new(FailureKind::Execution, "err-varve-sql-execution", one_line(text))
}

pub(crate) fn internal(text: impl Display) -> Failure {
    let text = one_line(format!("query runtime failed: {text}"));
    Failure::new(FailureKind::Internal, "err-varve-datafusion", text)
}

fn one_line(text: impl Display) -> String {
    let text = text.to_string();
    // DataFusion also adds its request for a bug report to errors about argument types.
    let lines = text.lines().map(|line| match line.split_once("datafusion/issues") {
        Some((_, rest)) => rest.trim(),
        None => line.trim(),
    });
    let mut text = lines.collect::<Vec<_>>().join(" ");
    if let Some((end, _)) = text.char_indices().nth(MESSAGE_CHARS_MAX) {
        text.replace_range(end.., "...");
    }
    text
}
