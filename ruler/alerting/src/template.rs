//! The templates of rules and notifications: Go's `text/template`, with the functions of Prometheus and Alertmanager.
//! What these print is what people read in the middle of the night, so it equals theirs to the letter.
//!
//! ```text
//!  text ─lexer─► tokens ─parser─► syntax ─run─► output ─► text, or HTML (html: escaped by place)
//!                                  functions, methods ─► value ─► format
//! ```
//!
//! Expanding is pure. A template that needs the result of a query stops and names it; the caller evaluates the query, and
//! expands again with all results so far. Whatever a template does, it ends soon, and takes little memory: see `limits`.

mod clock;
mod format;
mod functions;
mod html;
mod lexer;
mod limits;
mod literal;
mod methods;
mod notification_scope;
mod output;
mod parser;
mod run;
mod syntax;
mod types;
mod value;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

pub(crate) use clock::{DAYS, MONTHS, duration_text};
pub(crate) use functions::escape_query;
use functions::{Environment, FunctionSet};
use html::{Cursor, Plan};
use limits::Limits;
use model::{Labels, TimestampMs};
pub use notification_scope::NotificationScope;
use output::Output;
use run::{Run, Spot, Stop};
use syntax::{Definition, Node, Source};
pub use types::{MistakeKind, TemplateMistake};
use value::{Field, RecordKind, Value};

use crate::notification::Notification;
use crate::zone::TimeZone;

/// Definitions (`{{ define "name" }}`) that the texts of a configuration share. Copies are cheap.
#[derive(Debug, Clone)]
pub struct TemplateSet {
    definitions: Arc<Definitions>,
    local_zone: TimeZone,
    /// Only during [`Self::collect`].
    collector: Option<Arc<Mutex<Collected>>>,
}

/// Parsed templates by their name and text, and whether they are HTML.
type Collected = BTreeMap<(String, String, bool), Result<Template, TemplateError>>;

/// What a probe expands to instead of failing or being blank. It is valid as a URL and as a key.
const PLACEHOLDER: &str = "https://example.org";

/// A text that has been parsed. Copies are cheap.
#[derive(Debug, Clone)]
pub struct Template {
    root: Arc<Definition>,
    definitions: Arc<Definitions>,
    /// `None` for plain text.
    html: Option<Arc<Result<Plan, TemplateError>>>,
    /// Whether it was parsed during [`TemplateSet::collect`].
    is_probe: bool,
    /// For notifications. Rules get theirs from the [`RuleScope`].
    local_zone: TimeZone,
}

/// What a template of a rule sees, as `$labels`, `$value`, `$externalLabels` and `$externalURL`.
#[derive(Debug, Clone, Copy)]
pub struct RuleScope<'a> {
    /// Those of the result, with `__name__` if the expression kept it.
    pub labels: &'a Labels,
    /// The value of the result.
    pub value: f64,
    /// Those of the process.
    pub external_labels: &'a Labels,
    /// Where users reach this cluster.
    pub external_url: &'a str,
    /// The time zone of the process.
    pub local_zone: &'a TimeZone,
    /// When the rule is evaluated.
    pub at_ms: TimestampMs,
}

/// What came of an attempt to expand a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expansion {
    /// All is there.
    Text(String),
    /// The result of this expression is missing in the answers.
    Query(String),
}

/// The results of the queries that templates have asked for.
#[derive(Debug, Clone, Default)]
pub struct QueryAnswers(BTreeMap<String, Result<Vec<QuerySample>, String>>);

/// A sample in the result of a query.
#[derive(Debug, Clone, PartialEq)]
pub struct QuerySample {
    /// With the metric name, if there is one.
    pub labels: Labels,
    /// Its value.
    pub value: f64,
}

/// Why a template is wrong, or cannot be expanded, in Go's words: `template: NAME:1: function "x" not defined`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TemplateError(String);

/// Templates by name.
type Definitions = BTreeMap<Arc<str>, Arc<Definition>>;

/// What a template of a rule sees as `.`.
static RULE: RecordKind = RecordKind {
    name: "struct { Labels map[string]string; ExternalLabels map[string]string; ExternalURL string; Value interface {} }",
    fields: &[
        Field::new("Labels"),
        Field::new("ExternalLabels"),
        Field::new("ExternalURL"),
        Field::new("Value"),
    ],
};

/// The variables of such a template, in the same order.
const RULE_VARIABLES: [&str; 4] = ["$labels", "$externalLabels", "$externalURL", "$value"];

impl TemplateSet {
    /// Without definitions, and with the functions of Alertmanager.
    #[must_use]
    pub fn notifications() -> Self {
        Self { definitions: Arc::default(), local_zone: TimeZone::UTC, collector: None }
    }

    /// Sets the zone of `.Local` and `now`, which is UTC otherwise.
    #[must_use]
    pub fn with_local_zone(self, local_zone: TimeZone) -> Self {
        Self { local_zone, ..self }
    }

    /// Adds the definitions of a file. They replace those of earlier files. The text outside of them is defined under the
    /// file's base name, as in Go, and under its whole path.
    ///
    /// # Errors
    /// When the text cannot be parsed; nothing has changed then.
    pub fn define(&mut self, file: &str, text: &str) -> Result<(), TemplateError> {
        let parsed = parse(file, text, FunctionSet::Notifications)?;
        let definitions = Arc::make_mut(&mut self.definitions);
        let names = [file, file.rsplit('/').next().unwrap_or(file)];
        add(definitions, names.map(|name| (Arc::from(name), Arc::clone(&parsed.root))).into());
        add(definitions, parsed.definitions);
        Ok(())
    }

    /// Returns all templates that `user` parses. It gets a set whose templates never fail, so that one failure does not hide
    /// the next.
    pub(crate) fn collect(&self, user: impl FnOnce(&Self)) -> Vec<Result<Template, TemplateError>> {
        let collected = Arc::default();
        user(&Self { collector: Some(Arc::clone(&collected)), ..self.clone() });
        collected.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    /// Parses a text that may use the definitions so far.
    ///
    /// # Errors
    /// When the text is wrong, or names a function or variable that does not exist.
    pub fn parse(&self, name: &str, text: &str) -> Result<Template, TemplateError> {
        self.parse_as(name, text, false)
    }

    /// The same for HTML: each value is escaped as its context requires.
    ///
    /// # Errors
    /// As for [`Self::parse`].
    pub fn parse_html(&self, name: &str, text: &str) -> Result<Template, TemplateError> {
        self.parse_as(name, text, true)
    }

    fn parse_as(&self, name: &str, text: &str, is_html: bool) -> Result<Template, TemplateError> {
        let parsed = self.build(name, text, is_html);
        let Some(collected) = &self.collector else { return parsed };
        let mut collected = collected.lock().unwrap_or_else(PoisonError::into_inner);
        collected.insert((name.to_owned(), text.to_owned(), is_html), parsed.clone());
        Ok(Template { is_probe: true, ..parsed.or_else(|_| self.build(name, "", is_html))? })
    }

    fn build(&self, name: &str, text: &str, is_html: bool) -> Result<Template, TemplateError> {
        let parsed = parse(name, text, FunctionSet::Notifications)?;
        let mut definitions = Arc::clone(&self.definitions);
        if !parsed.definitions.is_empty() {
            add(Arc::make_mut(&mut definitions), parsed.definitions);
        }
        let html = is_html.then(|| Arc::new(Plan::new(&parsed.root, &definitions)));
        Ok(Template {
            root: parsed.root,
            definitions,
            html,
            is_probe: false,
            local_zone: self.local_zone.clone(),
        })
    }
}

impl Template {
    /// Parses a text of a rule: a label or an annotation.
    ///
    /// # Errors
    /// When the text is wrong, or names a function or variable that does not exist.
    pub fn parse_rule(name: &str, text: &str) -> Result<Self, TemplateError> {
        let parsed = parse(name, text, FunctionSet::Rules)?;
        let definitions = Arc::new(parsed.definitions);
        Ok(Self {
            root: parsed.root,
            definitions,
            html: None,
            is_probe: false,
            local_zone: TimeZone::UTC,
        })
    }

    /// Expands a text of a rule.
    ///
    /// # Errors
    /// When it fails, or goes beyond a limit.
    pub fn expand_rule(
        &self,
        scope: &RuleScope<'_>,
        answers: &QueryAnswers,
    ) -> Result<Expansion, TemplateError> {
        // Most labels of rules have nothing to expand.
        match &*self.root.body {
            [] => return Ok(Expansion::Text(String::new())),
            [Node::Text(text)] => return Ok(Expansion::Text(text.to_string())),
            _ => {}
        }
        let values = [
            Value::Labels(scope.labels.clone()),
            Value::Labels(scope.external_labels.clone()),
            Value::text(scope.external_url),
            Value::Float(scope.value),
        ];
        let mut environment = Environment::new(Limits::RULE, scope.at_ms, answers);
        environment.external_url = scope.external_url;
        environment.local_zone = scope.local_zone.clone();
        let variables = RULE_VARIABLES.into_iter().zip(values.clone());
        self.run(environment, variables.collect(), &Value::record(&RULE, values))
    }

    /// Expands a text of a notification.
    ///
    /// # Errors
    /// When it fails, or goes beyond a limit.
    pub fn expand(&self, data: &NotificationScope) -> Result<String, TemplateError> {
        match self.expand_notification(data, &[]) {
            Ok(Expansion::Text(text)) if !self.is_probe || !text.trim().is_empty() => Ok(text),
            Ok(Expansion::Query(expression)) => {
                Err(TemplateError(format!("only rules can query: {expression}")))
            }
            Err(error) if !self.is_probe => Err(error),
            _ => Ok(PLACEHOLDER.to_owned()),
        }
    }

    /// Expands the labels of a route, which may refer to each other with `routeLabels`. Those that fail are left out, and
    /// returned with their errors.
    #[must_use]
    pub fn expand_route_labels(
        labels: &BTreeMap<String, Self>,
        mut data: NotificationScope,
    ) -> (Labels, BTreeMap<&str, TemplateError>) {
        let (mut done, mut errors) = (BTreeMap::new(), BTreeMap::new());
        let mut pending: Vec<&str> = labels.keys().map(String::as_str).collect();
        let mut ready = pending.clone();
        let mut waiting: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        data.route_labels = Labels::empty();
        while let Some(name) = ready.pop() {
            match labels[name].expand_notification(&data, &pending) {
                Ok(Expansion::Text(text)) => {
                    done.insert(name, text);
                    data.route_labels = Labels::from_pairs(&done);
                    pending.retain(|other| *other != name);
                    ready.extend(waiting.remove(name).unwrap_or_default());
                }
                Ok(Expansion::Query(other)) => waiting.entry(other).or_default().push(name),
                Err(error) => _ = errors.insert(name, error),
            }
        }
        for (other, names) in waiting {
            let error =
                TemplateError(format!("route label {other:?} fails, or is part of a cycle"));
            errors.extend(names.into_iter().map(|name| (name, error.clone())));
        }
        (data.route_labels, errors)
    }

    /// What is wrong with a text of a notification, in any of its branches.
    #[must_use]
    pub fn notification_mistakes(&self) -> Vec<TemplateMistake> {
        let data = NotificationScope::new(&Notification::example(None), "");
        let mut mistakes = types::check(self, &data.value, Vec::new());
        if let (Some(Err(error)), true) = (self.html.as_deref(), mistakes.is_empty()) {
            let kind =
                if self.expand(&data).is_ok() { MistakeKind::Html } else { MistakeKind::Failure };
            mistakes.push(TemplateMistake { error: error.clone(), kind });
        }
        mistakes
    }

    /// The same for a text of a rule.
    #[must_use]
    pub fn rule_mistakes(&self) -> Vec<TemplateMistake> {
        let labels = Value::Labels(Labels::empty());
        let values = [labels.clone(), labels, Value::text(""), Value::Float(0.0)];
        let variables = RULE_VARIABLES.into_iter().zip(values.clone());
        types::check(self, &Value::record(&RULE, values), variables.collect())
    }

    fn expand_notification(
        &self,
        data: &NotificationScope,
        pending_labels: &[&str],
    ) -> Result<Expansion, TemplateError> {
        let answers = QueryAnswers::default();
        let mut environment = Environment::new(Limits::NOTIFICATION, data.at_ms, &answers);
        environment.route_labels = Some(&data.route_labels);
        environment.pending_labels = pending_labels;
        environment.local_zone = self.local_zone.clone();
        self.run(environment, Vec::new(), &data.value)
    }

    fn run<'t>(
        &'t self,
        environment: Environment<'t>,
        mut variables: Vec<(&'t str, Value)>,
        data: &Value,
    ) -> Result<Expansion, TemplateError> {
        variables.insert(0, ("$", data.clone()));
        let mut run = Run {
            definitions: &self.definitions,
            definition: &self.root,
            output: Output::new(environment.limits, self.html.as_deref().map(Cursor::new)),
            environment,
            variables,
            depth: 0,
            spot: Spot::Start,
        };
        match run.execute(data) {
            Ok(()) | Err(Stop::Break | Stop::Continue) => Ok(Expansion::Text(run.output.finish())),
            Err(Stop::Failed(error)) => Err(error),
            Err(Stop::Query(expression)) => Ok(Expansion::Query(expression.to_string())),
        }
    }
}

impl QueryAnswers {
    /// Adds what the query of `expression` gave.
    pub fn insert(&mut self, expression: String, result: Result<Vec<QuerySample>, String>) {
        self.0.insert(expression, result);
    }

    fn get(&self, expression: &str) -> Option<Result<&[QuerySample], &str>> {
        let result = self.0.get(expression)?;
        Some(result.as_ref().map(Vec::as_slice).map_err(String::as_str))
    }
}

fn parse(name: &str, text: &str, functions: FunctionSet) -> Result<parser::Parsed, TemplateError> {
    let variables: &[&str] = match functions {
        FunctionSet::Rules => &RULE_VARIABLES,
        FunctionSet::Notifications => &[],
    };
    parser::parse(Source { name: name.into(), text: text.into() }, functions, variables)
}

/// Adds definitions, which replace others unless they are blank.
fn add(definitions: &mut Definitions, more: Definitions) {
    for (name, definition) in more {
        if !definition.is_blank() || !definitions.contains_key(&name) {
            definitions.insert(name, definition);
        }
    }
}

#[cfg(test)]
mod tests;
