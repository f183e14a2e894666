//! Executes the tree of a template, as `text/template/exec.go` does it.

mod invoke;

use std::sync::Arc;

use super::functions::{Environment, Problem};
use super::html::{Cursor, Escaper};
use super::limits::DEPTH_MAX;
use super::output::Output;
use super::syntax::{Branch, BranchKind, Call, Command, Definition, Node, Pipeline, Word};
use super::value::Value;
use super::{Definitions, TemplateError};

/// Why the execution does not go on.
pub(super) enum Stop {
    Failed(TemplateError),
    /// The result of this expression is missing.
    Query(Arc<str>),
    Break,
    Continue,
}

/// One execution.
pub(super) struct Run<'t> {
    pub(super) definitions: &'t Definitions,
    /// The template that is being executed.
    pub(super) definition: &'t Definition,
    pub(super) environment: Environment<'t>,
    pub(super) output: Output<'t>,
    /// The latest last. Names may repeat.
    pub(super) variables: Vec<(&'t str, Value)>,
    /// How many branches, templates and parentheses are around.
    pub(super) depth: usize,
    /// What errors are about.
    pub(super) spot: Spot<'t>,
}

/// A part of the tree.
#[derive(Clone, Copy)]
pub(super) enum Spot<'t> {
    Start,
    Node(&'t Node),
    Call(&'t Call),
    Pipeline(&'t Pipeline),
    Command(&'t Command),
    Word(&'t Word),
}

type Done<T = ()> = Result<T, Stop>;

impl<'t> Run<'t> {
    /// Executes the whole template.
    pub(super) fn execute(&mut self, data: &Value) -> Done {
        let definition = self.definition;
        self.nodes(data, &definition.body)
    }

    fn nodes(&mut self, dot: &Value, nodes: &'t [Node]) -> Done {
        nodes.iter().try_for_each(|node| self.node(dot, node))
    }

    fn node(&mut self, dot: &Value, node: &'t Node) -> Done {
        self.step(0)?;
        if let Some(html) = &mut self.output.html {
            html.visit(node);
        }
        match node {
            Node::Text(text) => self.output.literal(text),
            Node::Action(pipeline) if pipeline.variables.is_empty() => {
                let last = pipeline.commands.last().filter(|_| self.output.html.is_some());
                let requested = last.and_then(Escaper::called_by);
                let value = match requested {
                    Some(_) => self.escaper_input(dot, &pipeline.commands)?,
                    None => self.pipeline(dot, pipeline)?,
                };
                self.spot = Spot::Node(node);
                self.output.value(&value, requested).map_err(|problem| self.stop(problem))?;
            }
            Node::Action(pipeline) => _ = self.pipeline(dot, pipeline)?,
            Node::Branch(branch) => self.branch(dot, branch)?,
            Node::Call(call) => self.call(dot, call)?,
            Node::Break => return Err(Stop::Break),
            Node::Continue => return Err(Stop::Continue),
        }
        self.output.check().map_err(|problem| self.stop(problem))
    }

    fn branch(&mut self, dot: &Value, branch: &'t Branch) -> Done {
        let outside = self.variables.len();
        let value = self.pipeline(dot, &branch.pipeline)?;
        let done = self.deeper(|run| match (branch.kind, &branch.otherwise) {
            (BranchKind::Range, _) => run.range(dot, branch, &value),
            (BranchKind::If, _) if value.is_true() => run.nodes(dot, &branch.body),
            (BranchKind::With, _) if value.is_true() => run.nodes(&value, &branch.body),
            (_, Some(otherwise)) => run.nodes(dot, otherwise),
            (_, None) => Ok(()),
        });
        self.variables.truncate(outside);
        done
    }

    fn range(&mut self, dot: &Value, branch: &'t Branch, value: &Value) -> Done {
        let pipeline = &branch.pipeline;
        let items: Box<dyn Iterator<Item = (Value, Value)>> = match value {
            Value::Int(_) if pipeline.variables.len() > 1 => {
                let value = self.shown(value);
                let problem = format!("can't use {value} to iterate over more than one variable");
                return Err(self.fail(&problem));
            }
            Value::Int(end) => Box::new((0..*end).map(|int| (Value::Nil, Value::Int(int)))),
            _ => match value.entries() {
                Some(entries) => {
                    self.step(entries.len())?;
                    Box::new(entries.into_iter())
                }
                None => {
                    let value = self.shown(value);
                    return Err(self.fail(&format!("range can't iterate over {value}")));
                }
            },
        };
        let inside = self.variables.len();
        let mut is_empty = true;
        for (key, item) in items {
            is_empty = false;
            self.step(0)?;
            self.set_range_variables(pipeline, key, &item)?;
            let done = self.nodes(&item, &branch.body);
            self.variables.truncate(inside);
            match done {
                Err(Stop::Break) => break,
                Ok(()) | Err(Stop::Continue) => {}
                Err(stop) => return Err(stop),
            }
        }
        match &branch.otherwise {
            Some(otherwise) if is_empty => self.nodes(dot, otherwise),
            _ => Ok(()),
        }
    }

    /// `$key, $item := …`, or `$item := …`.
    fn set_range_variables(&mut self, pipeline: &'t Pipeline, key: Value, item: &Value) -> Done {
        let values = match pipeline.variables.len() {
            0 => return Ok(()),
            1 => vec![item.clone()],
            _ => vec![key, item.clone()],
        };
        let first = self.variables.len().saturating_sub(values.len());
        for (i, (name, value)) in pipeline.variables.iter().zip(values).enumerate() {
            if pipeline.assigns {
                self.assign(name, value)?;
            } else if let Some(variable) = self.variables.get_mut(first + i) {
                variable.1 = value;
            }
        }
        Ok(())
    }

    /// Executes another template, which sees no variables from here.
    fn call(&mut self, dot: &Value, call: &'t Call) -> Done {
        self.spot = Spot::Call(call);
        let definitions = self.definitions;
        let Some(definition) = definitions.get(&call.name) else {
            let name = promql::quote(&call.name);
            return Err(self.fail(&format!("template {name} not defined")));
        };
        if self.depth == DEPTH_MAX {
            return Err(self.fail(&format!("exceeded maximum template depth ({DEPTH_MAX})")));
        }
        let data = match &call.argument {
            Some(argument) => self.pipeline(dot, argument)?,
            None => Value::Nil,
        };
        let variables = std::mem::replace(&mut self.variables, vec![("$", data.clone())]);
        let caller = std::mem::replace(&mut self.definition, definition);
        let outer = self.output.html.as_mut().map(Cursor::enter);
        self.deeper(|run| run.nodes(&data, &definition.body))?;
        if let (Some(html), Some(outer)) = (&mut self.output.html, outer) {
            html.leave(outer);
        }
        (self.variables, self.definition) = (variables, caller);
        Ok(())
    }

    fn pipeline(&mut self, dot: &Value, pipeline: &'t Pipeline) -> Done<Value> {
        self.spot = Spot::Pipeline(pipeline);
        let mut last = None;
        for command in &pipeline.commands {
            last = Some(self.command(dot, command, last)?);
        }
        let value = last.unwrap_or(Value::Nil);
        for name in &pipeline.variables {
            if pipeline.assigns {
                self.assign(name, value.clone())?;
            } else {
                self.variables.push((name, value.clone()));
            }
        }
        Ok(value)
    }

    fn variable(&self, name: &str) -> Done<Value> {
        let found = self.variables.iter().rev().find(|(known, _)| *known == name);
        let found = found.map(|(_, value)| value.clone());
        found.ok_or_else(|| self.fail(&format!("undefined variable: {name}")))
    }

    fn assign(&mut self, name: &str, value: Value) -> Done {
        match self.variables.iter_mut().rev().find(|(known, _)| *known == name) {
            Some(variable) => variable.1 = value,
            None => return Err(self.fail(&format!("undefined variable: {name}"))),
        }
        Ok(())
    }

    fn deeper<T>(&mut self, inside: impl FnOnce(&mut Self) -> Done<T>) -> Done<T> {
        if self.depth == DEPTH_MAX {
            let problem = format!("more than {DEPTH_MAX} levels of actions and parentheses");
            return Err(self.fail(&problem));
        }
        self.depth += 1;
        let done = inside(self);
        self.depth -= 1;
        done
    }

    /// Counts a step that deals with so much.
    fn step(&mut self, size: usize) -> Done {
        self.environment.meter.step(size).map_err(|problem| self.stop(problem))
    }

    fn shown(&self, value: &Value) -> String {
        value.to_text(self.environment.limits)
    }

    fn stop(&self, problem: Problem) -> Stop {
        match problem {
            Problem::Failure(problem) => self.fail(&problem),
            Problem::Query(expression) => Stop::Query(expression),
        }
    }

    fn fail(&self, problem: &str) -> Stop {
        let definition = self.definition;
        let (at, context) = match self.spot {
            Spot::Start => (0, String::new()),
            Spot::Node(node) => (node.at().unwrap_or(0), node.to_string()),
            Spot::Call(call) => (call.at, call.to_string()),
            Spot::Pipeline(pipeline) => (pipeline.at, pipeline.to_string()),
            Spot::Command(command) => (command.at, command.to_string()),
            Spot::Word(word) => (word.at, word.to_string()),
        };
        let (place, name) = (definition.source.place(at), promql::quote(&definition.name));
        let text = format!("template: {place}: executing {name} at <{context}>: {problem}");
        Stop::Failed(TemplateError(text))
    }
}
