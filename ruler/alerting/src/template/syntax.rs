//! The tree of a template. Its parts print as Go prints them, since error texts quote them.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

use super::functions::Function;
use super::literal::Number;

/// A template with a name of its own.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: Arc<str>,
    pub(super) source: Arc<Source>,
    pub(super) body: Vec<Node>,
}

/// The text that a template comes from.
#[derive(Debug)]
pub(super) struct Source {
    /// What error texts call it.
    pub(super) name: Box<str>,
    pub(super) text: Box<str>,
}

/// What gives output.
#[derive(Debug)]
pub(super) enum Node {
    Text(Box<str>),
    /// Prints what a pipeline gives, unless it sets a variable.
    Action(Pipeline),
    Branch(Branch),
    Call(Call),
    Break,
    Continue,
}

/// `if`, `with` or `range`.
#[derive(Debug)]
pub(super) struct Branch {
    pub(super) kind: BranchKind,
    pub(super) pipeline: Pipeline,
    pub(super) body: Vec<Node>,
    /// What `else` has.
    pub(super) otherwise: Option<Vec<Node>>,
}

/// Which word begins it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BranchKind {
    If,
    With,
    Range,
}

/// `{{template "name" .}}`
#[derive(Debug)]
pub(super) struct Call {
    pub(super) at: usize,
    pub(super) name: Arc<str>,
    pub(super) argument: Option<Pipeline>,
}

/// Commands, each of which takes what the former gives.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) at: usize,
    /// The variables that get the result.
    pub(super) variables: Vec<Arc<str>>,
    /// Whether these exist already.
    pub(super) assigns: bool,
    pub(super) commands: Vec<Command>,
}

/// A value, or a function with its arguments.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) at: usize,
    /// At least one.
    pub(super) words: Vec<Word>,
}

/// A part of a command.
#[derive(Debug)]
pub(super) struct Word {
    pub(super) at: usize,
    pub(super) kind: WordKind,
}

/// What a word stands for.
#[derive(Debug)]
pub(super) enum WordKind {
    Dot,
    Nil,
    Bool(bool),
    Number(Number),
    Text {
        quoted: Box<str>,
        value: Arc<str>,
    },
    /// `.a.b`
    Field(Vec<Box<str>>),
    /// `$x.a.b`
    Variable {
        name: Arc<str>,
        fields: Vec<Box<str>>,
    },
    Function(&'static Function),
    /// In parentheses.
    Pipeline(Pipeline),
    /// `(…).a.b`
    Chain {
        start: Box<Word>,
        fields: Vec<Box<str>>,
    },
}

impl Definition {
    /// Whether it gives only space.
    pub(super) fn is_blank(&self) -> bool {
        self.body.iter().all(|node| matches!(node, Node::Text(text) if text.trim().is_empty()))
    }
}

impl Source {
    /// `name:line:column`, as Go counts: lines from 1, columns from 0.
    pub(super) fn place(&self, at: usize) -> String {
        let before = &self.text[..at];
        let line = 1 + before.matches('\n').count();
        let column = at - before.rfind('\n').map_or(0, |end| end + 1);
        format!("{}:{line}:{column}", self.name)
    }
}

impl Node {
    /// Where it is; `None` of what cannot fail.
    pub(super) fn at(&self) -> Option<usize> {
        match self {
            Self::Action(pipeline) => Some(pipeline.at),
            Self::Branch(branch) => Some(branch.pipeline.at),
            Self::Call(call) => Some(call.at),
            Self::Text(_) | Self::Break | Self::Continue => None,
        }
    }
}

impl Display for Node {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Action(pipeline) => write!(f, "{{{{{pipeline}}}}}"),
            Self::Branch(branch) => branch.fmt(f),
            Self::Call(call) => call.fmt(f),
            Self::Break => f.write_str("{{break}}"),
            Self::Continue => f.write_str("{{continue}}"),
        }
    }
}

impl Display for Branch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{{{{{} {}}}}}", self.kind.word(), self.pipeline)?;
        self.body.iter().try_for_each(|node| node.fmt(f))?;
        if let Some(otherwise) = &self.otherwise {
            f.write_str("{{else}}")?;
            otherwise.iter().try_for_each(|node| node.fmt(f))?;
        }
        f.write_str("{{end}}")
    }
}

impl BranchKind {
    /// As it is written.
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::If => "if",
            Self::With => "with",
            Self::Range => "range",
        }
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{{{{template {}", promql::quote(&self.name))?;
        if let Some(argument) = &self.argument {
            write!(f, " {argument}")?;
        }
        f.write_str("}}")
    }
}

impl Display for Pipeline {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.variables.is_empty() {
            let sign = if self.assigns { "=" } else { ":=" };
            write!(f, "{} {sign} ", self.variables.join(", "))?;
        }
        for (i, command) in self.commands.iter().enumerate() {
            write!(f, "{}{command}", if i > 0 { " | " } else { "" })?;
        }
        Ok(())
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (i, word) in self.words.iter().enumerate() {
            write!(f, "{}{word}", if i > 0 { " " } else { "" })?;
        }
        Ok(())
    }
}

impl Display for Word {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (start, fields): (&dyn Display, &[Box<str>]) = match &self.kind {
            WordKind::Dot => (&".", &[]),
            WordKind::Nil => (&"nil", &[]),
            WordKind::Bool(value) => (value, &[]),
            WordKind::Number(number) => (&number.text, &[]),
            WordKind::Text { quoted, .. } => (quoted, &[]),
            WordKind::Field(fields) => (&"", fields),
            WordKind::Variable { name, fields } => (name, fields),
            WordKind::Function(function) => (&function.name, &[]),
            WordKind::Pipeline(pipeline) => return write!(f, "({pipeline})"),
            WordKind::Chain { start, fields } => (start, fields),
        };
        write!(f, "{start}")?;
        fields.iter().try_for_each(|field| write!(f, ".{field}"))
    }
}
