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
mod value;

use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) use clock::duration_text;
use functions::{Environment, FunctionSet};
use limits::Limits;
use model::{Labels, TimestampMs};
pub use notification_scope::NotificationScope;
use output::Output;
use run::{Run, Spot, Stop};
use syntax::{Definition, Node, Source};
use value::{Field, RecordKind, Value};

/// Definitions (`{{ define "name" }}`) that the texts of a configuration share. Copies are cheap.
#[derive(Debug, Clone)]
pub struct TemplateSet {
    definitions: Arc<Definitions>,
}

/// A text that has been parsed. Copies are cheap.
#[derive(Debug, Clone)]
pub struct Template {
    root: Arc<Definition>,
    definitions: Arc<Definitions>,
    is_html: bool,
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
        Self { definitions: Arc::default() }
    }

    /// Adds the definitions of a file. They replace those of earlier files. What stands outside of them can be used by
    /// the name of the file.
    ///
    /// # Errors
    /// When the text cannot be parsed; nothing has changed then.
    pub fn define(&mut self, file: &str, text: &str) -> Result<(), TemplateError> {
        let parsed = parse(file, text, FunctionSet::Notifications)?;
        let definitions = Arc::make_mut(&mut self.definitions);
        add(definitions, parsed.definitions);
        add(definitions, BTreeMap::from([(Arc::from(file), parsed.root)]));
        Ok(())
    }

    /// Parses a text that may use the definitions so far.
    ///
    /// # Errors
    /// When the text is wrong, or names a function or variable that does not exist.
    pub fn parse(&self, name: &str, text: &str) -> Result<Template, TemplateError> {
        let parsed = parse(name, text, FunctionSet::Notifications)?;
        let mut definitions = Arc::clone(&self.definitions);
        if !parsed.definitions.is_empty() {
            add(Arc::make_mut(&mut definitions), parsed.definitions);
        }
        Ok(Template { root: parsed.root, definitions, is_html: false })
    }

    /// The same for HTML: whatever is printed is escaped as its place requires.
    ///
    /// # Errors
    /// Also when something is printed where nothing can be escaped, such as in a script.
    pub fn parse_html(&self, name: &str, text: &str) -> Result<Template, TemplateError> {
        let template = self.parse(name, text)?;
        html::check(&template.root, &template.definitions)?;
        Ok(Template { is_html: true, ..template })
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
        Ok(Self { root: parsed.root, definitions, is_html: false })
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
        let variables = RULE_VARIABLES.into_iter().zip(values.clone());
        self.run(environment, variables.collect(), &Value::record(&RULE, values))
    }

    /// Expands a text of a notification.
    ///
    /// # Errors
    /// When it fails, or goes beyond a limit.
    pub fn expand(&self, data: &NotificationScope) -> Result<String, TemplateError> {
        let answers = QueryAnswers::default();
        let mut environment = Environment::new(Limits::NOTIFICATION, data.at_ms, &answers);
        environment.route_labels = Some(&data.route_labels);
        match self.run(environment, Vec::new(), &data.value)? {
            Expansion::Text(text) => Ok(text),
            Expansion::Query(expression) => {
                Err(TemplateError(format!("only rules can query: {expression}")))
            }
        }
    }

    fn run<'t>(
        &'t self,
        mut environment: Environment<'t>,
        mut variables: Vec<(&'t str, Value)>,
        data: &Value,
    ) -> Result<Expansion, TemplateError> {
        environment.is_html = self.is_html;
        variables.insert(0, ("$", data.clone()));
        let mut run = Run {
            definitions: &self.definitions,
            definition: &self.root,
            output: Output::new(environment.limits, self.is_html),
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
