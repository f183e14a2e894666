//! Finds what fails whenever it is executed, in all branches: unknown templates, fields and methods, and wrong arguments.
//!
//! A type is represented by an example value, so the tables of functions and methods that execute a template also give the
//! types of results. `Nil` stands for a type that is known only at run time, and nothing is reported about it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::clock::Time;
use super::functions::{Body, Environment, Function, Parameter};
use super::limits::{DEPTH_MAX, Limits};
use super::notification_scope::example_alert;
use super::syntax::{Branch, BranchKind, Call, Definition, Node, Pipeline, Word, WordKind};
use super::value::{ListKind, PAIR, SAMPLE, Value};
use super::{Definitions, QueryAnswers, Template, TemplateError, methods};
use crate::zone::TimeZone;

/// How many mistakes are reported for one template.
const MISTAKES_MAX: usize = 20;

/// A part of a template that parses, but is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateMistake {
    /// What is wrong, and where.
    pub error: TemplateError,
    /// Its cause.
    pub kind: MistakeKind,
}

/// The cause of a [`TemplateMistake`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MistakeKind {
    /// A called template is not defined.
    Undefined,
    /// A field or a method does not exist, arguments do not fit, or a value cannot be escaped.
    Failure,
    /// Go rejects the HTML, but it can be expanded here.
    Html,
}

struct Checker<'t> {
    definitions: &'t Definitions,
    environment: Environment<'t>,
    frame: Frame<'t>,
    /// The templates that have been checked, each with the type of its argument.
    seen: BTreeSet<(&'t str, &'static str)>,
    depth: usize,
    mistakes: Vec<TemplateMistake>,
}

/// The template that is being checked.
struct Frame<'t> {
    definition: &'t Definition,
    variables: Vec<(&'t str, Value)>,
    /// Variables that are assigned with `=`, and so may change their type.
    assigned: BTreeSet<&'t str>,
    /// Whether a condition guards the current node. One entry of a `dict` may then have selected the type of another.
    is_guarded: bool,
    /// Whether it formats a type with `%T`, by which it may select what fits its argument.
    tests_types: bool,
}

/// Checks a template for an argument and variables of the same types as these.
pub(super) fn check(
    template: &Template,
    dot: &Value,
    variables: Vec<(&str, Value)>,
) -> Vec<TemplateMistake> {
    let answers = QueryAnswers::default();
    let mut checker = Checker {
        definitions: &template.definitions,
        environment: Environment::new(Limits::ANALYSIS, 0, &answers),
        frame: Frame::new(&template.root, dot, false),
        seen: BTreeSet::new(),
        depth: 0,
        mistakes: Vec::new(),
    };
    checker.frame.variables.extend(variables);
    checker.nodes(dot, &template.root.body);
    checker.mistakes
}

impl<'t> Frame<'t> {
    fn new(definition: &'t Definition, dot: &Value, is_guarded: bool) -> Self {
        let variables = vec![("$", dot.clone())];
        let mut frame = Self {
            definition,
            variables,
            assigned: BTreeSet::new(),
            is_guarded,
            tests_types: false,
        };
        frame.survey(&definition.body);
        frame
    }

    fn survey(&mut self, nodes: &'t [Node]) {
        for node in nodes {
            match node {
                Node::Action(pipeline) | Node::Call(Call { argument: Some(pipeline), .. }) => {
                    self.survey_pipeline(pipeline);
                }
                Node::Branch(branch) => {
                    self.survey_pipeline(&branch.pipeline);
                    self.survey(&branch.body);
                    self.survey(branch.otherwise.as_deref().unwrap_or_default());
                }
                _ => {}
            }
        }
    }

    fn survey_pipeline(&mut self, pipeline: &'t Pipeline) {
        if pipeline.assigns {
            self.assigned.extend(pipeline.variables.iter().map(|name| &**name));
        }
        for word in pipeline.commands.iter().flat_map(|command| &command.words) {
            let word = if let WordKind::Chain { start, .. } = &word.kind { start } else { word };
            match &word.kind {
                WordKind::Pipeline(inner) => self.survey_pipeline(inner),
                WordKind::Text { value, .. } => self.tests_types |= value.contains("%T"),
                _ => {}
            }
        }
    }

    fn variable(&self, name: &str) -> Value {
        let found = self.variables.iter().rev().find(|(known, _)| *known == name);
        found
            .filter(|_| !self.assigned.contains(name))
            .map_or(Value::Nil, |(_, value)| value.clone())
    }
}

impl<'t> Checker<'t> {
    fn nodes(&mut self, dot: &Value, nodes: &'t [Node]) {
        let outside = self.frame.variables.len();
        self.depth += 1;
        for node in nodes {
            match node {
                _ if self.is_exhausted() => break,
                Node::Action(pipeline) => _ = self.pipeline(dot, pipeline),
                Node::Branch(branch) => self.branch(dot, branch),
                Node::Call(call) => self.call(dot, call),
                Node::Text(_) => {}
                Node::Break | Node::Continue => break,
            }
        }
        self.depth -= 1;
        self.frame.variables.truncate(outside);
    }

    fn is_exhausted(&mut self) -> bool {
        self.depth > DEPTH_MAX
            || self.mistakes.len() >= MISTAKES_MAX
            || self.environment.meter.step(0).is_err()
    }

    fn branch(&mut self, dot: &Value, branch: &'t Branch) {
        let outside = self.frame.variables.len();
        let value = self.pipeline(dot, &branch.pipeline);
        let was_guarded = self.frame.is_guarded;
        self.frame.is_guarded |= branch.kind != BranchKind::Range;
        let declared = self.frame.variables.len();
        let inner = match branch.kind {
            BranchKind::If => dot.clone(),
            BranchKind::With => value,
            BranchKind::Range => {
                let (key, item) = entry_of(&value);
                let names = branch.pipeline.variables.iter().rev().map(|name| &**name);
                self.frame.variables.extend(names.zip([item.clone(), key]));
                item
            }
        };
        self.nodes(&inner, &branch.body);
        self.frame.variables.truncate(declared);
        self.nodes(dot, branch.otherwise.as_deref().unwrap_or_default());
        self.frame.variables.truncate(outside);
        self.frame.is_guarded = was_guarded;
    }

    fn call(&mut self, dot: &Value, call: &'t Call) {
        let argument = call.argument.as_ref().map_or(Value::Nil, |it| self.pipeline(dot, it));
        let Some(definition) = self.definitions.get(&call.name) else {
            let problem = format!("template {} not defined", promql::quote(&call.name));
            return self.report(MistakeKind::Undefined, call.at, &problem);
        };
        let argument = if self.frame.tests_types { Value::Nil } else { argument };
        if self.seen.insert((&call.name, argument.go_type())) {
            let is_guarded = self.frame.is_guarded && matches!(dot, Value::Map(_));
            let caller =
                std::mem::replace(&mut self.frame, Frame::new(definition, &argument, is_guarded));
            self.nodes(&argument, &definition.body);
            self.frame = caller;
        }
    }

    fn pipeline(&mut self, dot: &Value, pipeline: &'t Pipeline) -> Value {
        let commands = pipeline.commands.iter();
        let value = commands
            .fold(None, |last, it| Some(self.word(dot, &it.words[0], &it.words[1..], last)));
        let value = value.unwrap_or(Value::Nil);
        self.frame.variables.extend(pipeline.variables.iter().map(|name| (&**name, value.clone())));
        value
    }

    /// The type of a word with its arguments; `last` comes from the previous command.
    fn word(
        &mut self,
        dot: &Value,
        word: &'t Word,
        words: &'t [Word],
        last: Option<Value>,
    ) -> Value {
        if self.is_exhausted() {
            return Value::Nil;
        }
        let arguments: Vec<_> =
            words.iter().map(|it| self.word(dot, it, &[], None)).chain(last).collect();
        let (mut value, fields) = match &word.kind {
            WordKind::Field(fields) => (dot.clone(), fields),
            WordKind::Variable { name, fields } => (self.frame.variable(name), fields),
            WordKind::Chain { start, fields } => (self.word(dot, start, &[], None), fields),
            WordKind::Function(function) => return self.invoke(word, function, None, &arguments),
            WordKind::Pipeline(pipeline) => return self.pipeline(dot, pipeline),
            WordKind::Dot => return dot.clone(),
            WordKind::Text { value, .. } => return Value::Text(Arc::clone(value)),
            WordKind::Bool(value) => return Value::Bool(*value),
            WordKind::Number(number) => {
                return number.int.map_or(Value::Float(number.float), Value::Int);
            }
            WordKind::Nil => return Value::Nil,
        };
        for (i, field) in fields.iter().enumerate() {
            value = self.field(
                word,
                value,
                field,
                if i + 1 == fields.len() { &arguments } else { &[] },
            );
        }
        value
    }

    fn field(&mut self, word: &Word, value: Value, field: &str, arguments: &[Value]) -> Value {
        if let Some(method) = methods::find(&value, field) {
            return self.invoke(word, method, Some(value), arguments);
        }
        let found = match &value {
            Value::Nil => return Value::Nil,
            Value::Map(_) if self.frame.is_guarded => return Value::Nil,
            Value::Record(record) => record.get(field).cloned(),
            _ => value.entry(field),
        };
        match found {
            Some(found) if arguments.is_empty() => found,
            Some(_) => self.wrong(word, &format!("{field} is not a method but has arguments")),
            None => self
                .wrong(word, &format!("can't evaluate field {field} in type {}", value.go_type())),
        }
    }

    fn invoke(
        &mut self,
        word: &Word,
        function: &Function,
        receiver: Option<Value>,
        arguments: &[Value],
    ) -> Value {
        let (name, wanted, given) = (function.name, function.parameters.len(), arguments.len());
        if given < wanted || given > wanted && function.rest.is_none() {
            return self.wrong(
                word,
                &format!("wrong number of args for {name}: want {wanted} got {given}"),
            );
        }
        let mut examples: Vec<_> = receiver.into_iter().collect();
        for (i, argument) in arguments.iter().enumerate() {
            let parameter = function.parameter(i).unwrap_or(Parameter::Any);
            // An integer constant is also a duration.
            let may_fit = matches!(
                (argument, parameter),
                (Value::Nil, _) | (Value::Int(_), Parameter::Duration)
            );
            if !may_fit && !parameter.takes(argument) {
                let (expected, got) = (parameter.go_type(), argument.go_type());
                return self
                    .wrong(word, &format!("wrong type for value; expected {expected}; got {got}"));
            }
            examples.push(example(parameter));
        }
        match (name, &function.body) {
            ("index", _) => (1..given).fold(arguments[0].clone(), |value, _| entry_of(&value).1),
            ("first", _) => entry_of(&examples[0]).1,
            ("len", _) => Value::Int(0),
            ("slice", _) => arguments[0].clone(),
            ("query", _) => example(Parameter::Samples),
            ("dict" | "args", Body::Plain(body)) => {
                body(&mut self.environment, arguments).unwrap_or(Value::Nil)
            }
            (_, Body::Plain(body)) => body(&mut self.environment, &examples).unwrap_or(Value::Nil),
            (_, Body::Comparison(_)) => Value::Bool(false),
            (_, Body::Logic { .. } | Body::Call) => Value::Nil,
        }
    }

    fn wrong(&mut self, word: &Word, problem: &str) -> Value {
        if !self.frame.tests_types {
            self.report(MistakeKind::Failure, word.at, &format!("at <{word}>: {problem}"));
        }
        Value::Nil
    }

    fn report(&mut self, kind: MistakeKind, at: usize, problem: &str) {
        let place = self.frame.definition.source.place(at);
        let error = TemplateError(format!("template: {place}: {problem}"));
        self.mistakes.push(TemplateMistake { error, kind });
    }
}

fn example(parameter: Parameter) -> Value {
    match parameter {
        Parameter::Text => Value::text(""),
        Parameter::Any | Parameter::Int => Value::Int(0),
        Parameter::Time => Value::Time(Time::from_ms(0)),
        Parameter::Duration => Value::Duration(0),
        Parameter::Location => Value::Location(TimeZone::UTC),
        Parameter::Sample => {
            Value::record(&SAMPLE, [Value::Labels(model::Labels::empty()), Value::Nil])
        }
        _ => parameter.nil().unwrap_or(Value::Nil),
    }
}

/// The types of the keys and the items of a list or a map.
fn entry_of(value: &Value) -> (Value, Value) {
    let text = || Value::text("");
    let item = match value {
        Value::Labels(_) | Value::KeyValues(_) => return (text(), text()),
        Value::Pairs(_) => Value::record(&PAIR, [text(), text()]),
        Value::List(list) => match list.kind {
            ListKind::Alerts | ListKind::SomeAlerts => example_alert(),
            ListKind::Texts | ListKind::Strings => text(),
            ListKind::Samples => example(Parameter::Sample),
            ListKind::Any | ListKind::Bytes => Value::Nil,
        },
        _ => return (Value::Nil, Value::Nil),
    };
    (Value::Int(0), item)
}
