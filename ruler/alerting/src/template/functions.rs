//! The functions that templates can call, and which arguments they take.

mod builtin;
mod compare;
mod escape;
mod host;
mod humanize;
mod json;
mod notifications;
mod rules;
mod texts;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) use escape::escape_html;
pub(crate) use escape::escape_query;
pub(super) use json::to_json;
use model::{GoSearch, Labels, TimestampMs};
pub(super) use notifications::join;

use super::QueryAnswers;
use super::clock::Time;
use super::limits::{Limits, Meter, QUERIES_MAX};
use super::value::{ListKind, SAMPLE, Value};
use crate::zone::TimeZone;

/// Which functions there are besides those of Go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FunctionSet {
    /// Those of Prometheus.
    Rules,
    /// Those of Alertmanager.
    Notifications,
}

/// A function, or a method of a value, which is its first argument then.
#[derive(Debug)]
pub(super) struct Function {
    pub(super) name: &'static str,
    pub(super) parameters: &'static [Parameter],
    /// The type of any number of further arguments.
    pub(super) rest: Option<Parameter>,
    pub(super) body: Body,
}

/// How a function comes to its result.
#[derive(Debug)]
pub(super) enum Body {
    /// From its arguments.
    Plain(fn(&mut Environment<'_>, &[Value]) -> Result<Value, Problem>),
    /// From two of them.
    Comparison(fn(&Value, &Value) -> Result<bool, Problem>),
    /// `and`, `or`: they evaluate only the arguments that matter.
    Logic { until: bool },
    /// `call`, for values that are functions. There are none.
    Call,
}

/// What type an argument has to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Parameter {
    Any,
    Text,
    Int,
    Time,
    Duration,
    Location,
    Bytes,
    Texts,
    List,
    Samples,
    Sample,
}

/// Why a function has no result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Problem {
    /// It cannot have one.
    Failure(String),
    /// It needs the result of this expression, or the value of this route label.
    Query(Arc<str>),
}

/// What functions know besides their arguments.
#[derive(Debug)]
pub(super) struct Environment<'t> {
    pub(super) now_ms: TimestampMs,
    /// Where users reach this cluster.
    pub(super) external_url: &'t str,
    /// Those of the route that leads to a receiver.
    pub(super) route_labels: Option<&'t Labels>,
    pub(super) answers: &'t QueryAnswers,
    /// Route labels that have not been expanded yet.
    pub(super) pending_labels: &'t [&'t str],
    pub(super) local_zone: TimeZone,
    pub(super) limits: Limits,
    pub(super) meter: Meter,
    /// The queries so far.
    queries: Vec<Arc<str>>,
    /// Regular expressions that are compiled already.
    searches: BTreeMap<Arc<str>, GoSearch>,
}

impl FunctionSet {
    pub(super) fn find(self, name: &str) -> Option<&'static Function> {
        let own = match self {
            Self::Rules => rules::FUNCTIONS,
            Self::Notifications => notifications::FUNCTIONS,
        };
        own.iter().chain(builtin::FUNCTIONS).find(|function| function.name == name)
    }
}

impl Function {
    /// A function with these parameters.
    pub(super) const fn new(
        name: &'static str,
        parameters: &'static [Parameter],
        body: fn(&mut Environment<'_>, &[Value]) -> Result<Value, Problem>,
    ) -> Self {
        Self { name, parameters, rest: None, body: Body::Plain(body) }
    }

    /// One that takes any number of further arguments.
    pub(super) const fn with_rest(mut self, rest: Parameter) -> Self {
        self.rest = Some(rest);
        self
    }

    /// The type of an argument; `None` if there are fewer.
    pub(super) fn parameter(&self, at: usize) -> Option<Parameter> {
        self.parameters.get(at).copied().or(self.rest)
    }
}

impl Parameter {
    /// What Go calls it.
    pub(super) const fn go_type(self) -> &'static str {
        match self {
            Self::Any => "interface {}",
            Self::Text => "string",
            Self::Int => "int",
            Self::Time => "time.Time",
            Self::Duration => "time.Duration",
            Self::Location => "*time.Location",
            Self::Bytes => ListKind::Bytes.go_type(),
            Self::Texts => ListKind::Texts.go_type(),
            Self::List => ListKind::Any.go_type(),
            Self::Samples => ListKind::Samples.go_type(),
            Self::Sample => "*template.sample",
        }
    }

    /// What `nil` is as such an argument; `None` if it cannot be one.
    pub(super) fn nil(self) -> Option<Value> {
        let kind = match self {
            Self::Any | Self::Sample | Self::Location => return Some(Value::Nil),
            Self::Bytes => ListKind::Bytes,
            Self::Texts => ListKind::Texts,
            Self::List => ListKind::Any,
            Self::Samples => ListKind::Samples,
            Self::Text | Self::Int | Self::Time | Self::Duration => return None,
        };
        Some(Value::records(kind, []))
    }

    pub(super) fn takes(self, value: &Value) -> bool {
        let is_list = |kind| matches!(value, Value::List(list) if list.kind == kind);
        match self {
            Self::Any => true,
            Self::Text => matches!(value, Value::Text(_)),
            Self::Int => matches!(value, Value::Int(_)),
            Self::Time => matches!(value, Value::Time(..)),
            Self::Duration => matches!(value, Value::Duration(_)),
            Self::Texts => is_list(ListKind::Texts) || is_list(ListKind::Strings),
            Self::Location => matches!(value, Value::Location(_)),
            Self::Bytes => is_list(ListKind::Bytes),
            Self::List => is_list(ListKind::Any),
            Self::Samples => is_list(ListKind::Samples),
            Self::Sample => {
                matches!(value, Value::Record(record) if record.kind.name == SAMPLE.name)
            }
        }
    }
}

impl From<String> for Problem {
    fn from(text: String) -> Self {
        Self::Failure(text)
    }
}

impl From<&str> for Problem {
    fn from(text: &str) -> Self {
        Self::Failure(text.to_owned())
    }
}

impl<'t> Environment<'t> {
    pub(super) fn new(limits: Limits, now_ms: TimestampMs, answers: &'t QueryAnswers) -> Self {
        Self {
            now_ms,
            external_url: "",
            route_labels: None,
            answers,
            pending_labels: &[],
            local_zone: TimeZone::UTC,
            limits,
            meter: Meter::new(limits),
            queries: Vec::new(),
            searches: BTreeMap::new(),
        }
    }

    /// Counts a query, unless it was needed before.
    fn count_query(&mut self, expression: &Arc<str>) -> Result<(), Problem> {
        if !self.queries.contains(expression) {
            if self.queries.len() == QUERIES_MAX {
                return Err(format!("more than {QUERIES_MAX} queries").into());
            }
            self.queries.push(Arc::clone(expression));
        }
        Ok(())
    }

    /// A regular expression, compiled once.
    fn search(&mut self, expression: &Arc<str>) -> Result<&GoSearch, Problem> {
        /// What compiling one costs, as a size.
        const COMPILATION: usize = 10_000;
        if !self.searches.contains_key(expression) {
            self.meter.step(COMPILATION)?;
            let search = GoSearch::new(expression).map_err(|error| error.to_string())?;
            self.searches.insert(Arc::clone(expression), search);
        }
        Ok(&self.searches[expression])
    }
}

/// The text of an argument that is one, as its parameter says.
pub(super) fn text(value: &Value) -> &Arc<str> {
    value.as_text().expect("its parameter takes only texts")
}

/// The same for a time.
pub(super) fn time(value: &Value) -> &Time {
    match value {
        Value::Time(time) => Some(time),
        _ => None,
    }
    .expect("its parameter takes only times")
}
