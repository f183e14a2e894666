//! Commands: fields, functions, methods, and their arguments.

use std::sync::Arc;

use super::{Done, Run, Spot};
use crate::template::functions::{Body, Function, FunctionSet, Parameter, Problem};
use crate::template::literal::Number;
use crate::template::methods;
use crate::template::syntax::{Command, Word, WordKind};
use crate::template::value::Value;

/// What follows a function or a field.
#[derive(Clone)]
struct Arguments<'t> {
    words: &'t [Word],
    /// What the command before this one gives.
    last: Option<Value>,
    /// What errors of the call are about.
    at: Spot<'t>,
}

impl<'t> Arguments<'t> {
    const fn none(word: &'t Word) -> Self {
        Self { words: &[], last: None, at: Spot::Word(word) }
    }

    fn is_empty(&self) -> bool {
        self.words.is_empty() && self.last.is_none()
    }
}

impl<'t> Run<'t> {
    /// What a command gives; `last` comes from the command before it.
    pub(super) fn command(
        &mut self,
        dot: &Value,
        command: &'t Command,
        last: Option<Value>,
    ) -> Done<Value> {
        let (word, words) = (&command.words[0], &command.words[1..]);
        let at = match word.kind {
            WordKind::Function(_) => Spot::Command(command),
            _ => Spot::Word(word),
        };
        self.word(dot, word, Arguments { words, last, at })
    }

    /// What the last command, `html` or `urlquery`, would escape.
    pub(super) fn escaper_input(&mut self, dot: &Value, commands: &'t [Command]) -> Done<Value> {
        let Some((escaper, earlier)) = commands.split_last() else { return Ok(Value::Nil) };
        let last =
            earlier.iter().try_fold(None, |last, it| self.command(dot, it, last).map(Some))?;
        match (&escaper.words[1..], last) {
            ([], Some(value)) => Ok(value),
            (words, last) => {
                let print = FunctionSet::Notifications.find("print").expect("it is built in");
                self.invoke(dot, print, None, Arguments { words, last, at: Spot::Command(escaper) })
            }
        }
    }

    /// What a word and its arguments give.
    fn word(&mut self, dot: &Value, word: &'t Word, arguments: Arguments<'t>) -> Done<Value> {
        self.step(0)?;
        match &word.kind {
            WordKind::Field(fields) => {
                self.spot = Spot::Word(word);
                self.fields(dot, dot.clone(), fields, arguments)
            }
            WordKind::Variable { name, fields } => {
                self.spot = Spot::Word(word);
                let value = self.variable(name)?;
                if fields.is_empty() {
                    self.expect_no_arguments(word, &arguments)?;
                    return Ok(value);
                }
                self.fields(dot, value, fields, arguments)
            }
            WordKind::Chain { start, fields } => {
                self.spot = Spot::Word(word);
                if matches!(start.kind, WordKind::Nil) {
                    return Err(self.fail(&format!("indirection through explicit nil in {word}")));
                }
                let value = self.word(dot, start, Arguments::none(start))?;
                self.fields(dot, value, fields, arguments)
            }
            WordKind::Function(function) => {
                self.spot = Spot::Word(word);
                self.invoke(dot, function, None, arguments)
            }
            WordKind::Pipeline(pipeline) => {
                self.expect_no_arguments(word, &arguments)?;
                self.deeper(|run| run.pipeline(dot, pipeline))
            }
            _ => {
                self.spot = Spot::Word(word);
                self.expect_no_arguments(word, &arguments)?;
                self.constant(dot, word)
            }
        }
    }

    fn expect_no_arguments(&self, word: &Word, arguments: &Arguments<'_>) -> Done {
        if arguments.is_empty() {
            return Ok(());
        }
        Err(self.fail(&format!("can't give argument to non-function {word}")))
    }

    fn constant(&self, dot: &Value, word: &Word) -> Done<Value> {
        Ok(match &word.kind {
            WordKind::Dot => dot.clone(),
            WordKind::Bool(value) => Value::Bool(*value),
            WordKind::Number(Number { is_float: false, int: Some(int), .. }) => Value::Int(*int),
            WordKind::Number(number) => Value::Float(number.float),
            WordKind::Text { value, .. } => Value::Text(Arc::clone(value)),
            _ => return Err(self.fail("nil is not a command")),
        })
    }

    /// `.a.b`: the last field may be a method, which gets the arguments.
    fn fields(
        &mut self,
        dot: &Value,
        mut value: Value,
        fields: &'t [Box<str>],
        arguments: Arguments<'t>,
    ) -> Done<Value> {
        let Some((last, inner)) = fields.split_last() else { return Ok(value) };
        let none = Arguments { words: &[], last: None, at: arguments.at };
        let mut is_first = true;
        for (field, arguments) in
            inner.iter().map(|field| (field, none.clone())).chain([(last, arguments)])
        {
            if matches!(value, Value::Nil) && !is_first {
                return Err(self.fail(&format!("nil pointer evaluating interface {{}}.{field}")));
            }
            value = self.field(dot, value, field, arguments)?;
            is_first = false;
        }
        Ok(value)
    }

    fn field(
        &mut self,
        dot: &Value,
        value: Value,
        field: &str,
        arguments: Arguments<'t>,
    ) -> Done<Value> {
        if let Some(method) = methods::find(&value, field) {
            return self.invoke(dot, method, Some(value), arguments);
        }
        let found = match &value {
            Value::Nil => return Ok(Value::Nil),
            Value::Record(record) => record.get(field).cloned(),
            _ => value.entry(field),
        };
        let Some(found) = found else {
            let go_type = value.go_type();
            return Err(self.fail(&format!("can't evaluate field {field} in type {go_type}")));
        };
        if arguments.is_empty() {
            return Ok(found);
        }
        let problem = match value {
            Value::Record(_) => "has arguments but cannot be invoked as function",
            _ => "is not a method but has arguments",
        };
        Err(self.fail(&format!("{field} {problem}")))
    }

    /// Calls a function, or a method of `receiver`.
    fn invoke(
        &mut self,
        dot: &Value,
        function: &'static Function,
        receiver: Option<Value>,
        arguments: Arguments<'t>,
    ) -> Done<Value> {
        self.check_count(function, &arguments)?;
        if let Body::Logic { until } = function.body {
            return self.logic(dot, until, arguments);
        }
        let Arguments { words, last, at } = arguments;
        let mut values: Vec<Value> = receiver.into_iter().collect();
        for (i, word) in words.iter().enumerate() {
            values.push(self.argument(dot, function.parameter(i), word)?);
        }
        if let Some(last) = last {
            values.push(self.checked(last, function.parameter(words.len()))?);
        }
        let result = match function.body {
            Body::Plain(body) => body(&mut self.environment, &values),
            Body::Comparison(holds) => holds(&values[0], &values[1]).map(Value::Bool),
            Body::Logic { .. } | Body::Call => Err(match &values[0] {
                Value::Nil => "call of nil".into(),
                value => {
                    let callee = words.first().map(ToString::to_string).unwrap_or_default();
                    format!("non-function {callee} of type {}", value.go_type()).into()
                }
            }),
        };
        match result {
            Ok(value) => {
                self.step(value.as_text().map_or(0, |text| text.len()))?;
                Ok(value)
            }
            Err(Problem::Failure(problem)) => {
                self.spot = at;
                Err(self.fail(&format!("error calling {}: {problem}", function.name)))
            }
            Err(problem @ Problem::Query(_)) => Err(self.stop(problem)),
        }
    }

    fn check_count(&self, function: &Function, arguments: &Arguments<'_>) -> Done {
        let (name, wanted) = (function.name, function.parameters.len());
        let words = arguments.words.len();
        let given = words + usize::from(arguments.last.is_some());
        let problem = match function.rest {
            Some(_) if given < wanted => format!("want at least {wanted} got {words}"),
            None if given != wanted => format!("want {wanted} got {given}"),
            _ => return Ok(()),
        };
        Err(self.fail(&format!("wrong number of args for {name}: {problem}")))
    }

    /// `and` or `or`: the first argument that decides, or the last one.
    fn logic(&mut self, dot: &Value, until: bool, arguments: Arguments<'t>) -> Done<Value> {
        let mut value = Value::Nil;
        for word in arguments.words {
            value = self.argument(dot, Some(Parameter::Any), word)?;
            if value.is_true() == until {
                return Ok(value);
            }
        }
        Ok(arguments.last.unwrap_or(value))
    }

    /// A word as an argument of this type.
    fn argument(
        &mut self,
        dot: &Value,
        parameter: Option<Parameter>,
        word: &'t Word,
    ) -> Done<Value> {
        let parameter = parameter.unwrap_or(Parameter::Any);
        self.spot = Spot::Word(word);
        let go_type = parameter.go_type();
        let wanted = match (parameter, &word.kind) {
            (_, WordKind::Nil) => {
                let problem = || self.fail(&format!("cannot assign nil to {go_type}"));
                return parameter.nil().ok_or_else(problem);
            }
            (
                Parameter::Int | Parameter::Duration,
                WordKind::Number(Number { int: Some(int), .. }),
            ) => {
                let is_int = parameter == Parameter::Int;
                return Ok(if is_int { Value::Int(*int) } else { Value::Duration(*int) });
            }
            (Parameter::Any, _) | (Parameter::Text, WordKind::Text { .. }) => None,
            (_, WordKind::Text { .. } | WordKind::Bool(_) | WordKind::Number(_)) => {
                Some(match parameter {
                    Parameter::Text => format!("expected string; found {word}"),
                    Parameter::Int | Parameter::Duration => {
                        format!("expected integer; found {word}")
                    }
                    _ => format!("can't handle {word} for arg of type {go_type}"),
                })
            }
            _ => None,
        };
        if let Some(problem) = wanted {
            return Err(self.fail(&problem));
        }
        let value = self.word(dot, word, Arguments::none(word))?;
        self.checked(value, Some(parameter))
    }

    /// A value as an argument of this type.
    fn checked(&self, value: Value, parameter: Option<Parameter>) -> Done<Value> {
        let parameter = parameter.unwrap_or(Parameter::Any);
        let go_type = parameter.go_type();
        if matches!(value, Value::Nil) {
            let problem = || self.fail(&format!("invalid value; expected {go_type}"));
            return parameter.nil().ok_or_else(problem);
        }
        if !parameter.takes(&value) {
            let got = value.go_type();
            let problem = format!("wrong type for value; expected {go_type}; got {got}");
            return Err(self.fail(&problem));
        }
        Ok(value)
    }
}
