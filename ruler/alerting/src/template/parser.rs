//! Tokens → tree, as `text/template/parse` does it: the same grammar, the same error texts, the same lines in them.

mod pipeline;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::functions::FunctionSet;
use super::lexer::{Keyword, Token, TokenKind, lex};
use super::limits::DEPTH_MAX;
use super::literal::unquote;
use super::syntax::{Branch, BranchKind, Call, Definition, Node, Source};
use super::{Definitions, TemplateError};

/// What a text comes to: the template itself, and those that it defines.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) root: Arc<Definition>,
    pub(super) definitions: Definitions,
}

/// Parses the text `source`. `variables` exist from the beginning.
pub(super) fn parse(source: Source, functions: FunctionSet, variables: &[&str]) -> Result<Parsed> {
    let source = Arc::new(source);
    let mut parser = Parser {
        source: &source,
        functions,
        tokens: lex(&source.text),
        next: 0,
        seen: 0,
        variables: ["$"].iter().chain(variables).map(|name| Arc::from(*name)).collect(),
        ranges: 0,
        depth: 0,
        action_line: 0,
        definitions: BTreeMap::new(),
    };
    let body = parser.root()?;
    let definitions = parser.definitions;
    let name = Arc::from(&*source.name);
    Ok(Parsed {
        root: Arc::new(Definition { name, source: Arc::clone(&source), body }),
        definitions,
    })
}

struct Parser<'t> {
    source: &'t Arc<Source>,
    functions: FunctionSet,
    tokens: Vec<Token<'t>>,
    /// The next token.
    next: usize,
    /// The furthest token that was looked at: it gives errors their line.
    seen: usize,
    /// Those that are visible here.
    variables: Vec<Arc<str>>,
    /// How many `range` are around.
    ranges: usize,
    /// How many actions and parentheses are around.
    depth: usize,
    /// Where the action began that is being read; 0 outside of actions.
    action_line: usize,
    definitions: Definitions,
}

/// What ends a list of nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListEnd {
    End,
    Else,
}

/// What an action is.
enum Item {
    Node(Node),
    End(ListEnd),
}

type Result<T> = std::result::Result<T, TemplateError>;

impl Parser<'_> {
    fn root(&mut self) -> Result<Vec<Node>> {
        let mut body = Vec::new();
        while self.peek().kind != TokenKind::End {
            if self.peek().kind == TokenKind::LeftDelimiter {
                let start = self.next;
                self.take();
                if self.take_word().kind == TokenKind::Keyword(Keyword::Define) {
                    self.definition()?;
                    continue;
                }
                self.next = start;
            }
            match self.item()? {
                Item::Node(node) => body.push(node),
                Item::End(end) => return Err(self.error(&format!("unexpected {}", end.shown()))),
            }
        }
        Ok(body)
    }

    /// `{{define "name"}}…{{end}}`, from the name on.
    fn definition(&mut self) -> Result<()> {
        const CONTEXT: &str = "define clause";
        let name = self.template_name(CONTEXT)?;
        self.expect_right_delimiter(CONTEXT)?;
        self.body_of(name, CONTEXT)
    }

    /// The body of a template with a name of its own, which sees no variables from around it.
    fn body_of(&mut self, name: Arc<str>, context: &str) -> Result<()> {
        let variables = std::mem::replace(&mut self.variables, vec![Arc::from("$")]);
        let ranges = std::mem::take(&mut self.ranges);
        let (body, end) = self.list()?;
        if end != ListEnd::End {
            return Err(self.error(&format!("unexpected {} in {context}", end.shown())));
        }
        (self.variables, self.ranges) = (variables, ranges);
        let source = Arc::clone(self.source);
        let definition = Definition { name: Arc::clone(&name), source, body };
        if self.definitions.get(&name).is_some_and(|known| !known.is_blank()) {
            if definition.is_blank() {
                return Ok(());
            }
            let name = promql::quote(&name);
            return Err(self.error(&format!("template: multiple definition of template {name}")));
        }
        self.definitions.insert(name, Arc::new(definition));
        Ok(())
    }

    /// Nodes up to an `end` or `else`.
    fn list(&mut self) -> Result<(Vec<Node>, ListEnd)> {
        let mut nodes = Vec::new();
        while self.peek_word().kind != TokenKind::End {
            match self.item()? {
                Item::Node(node) => nodes.push(node),
                Item::End(end) => return Ok((nodes, end)),
            }
        }
        Err(self.error("unexpected EOF"))
    }

    fn item(&mut self) -> Result<Item> {
        let token = self.take_word();
        match token.kind {
            TokenKind::Text => Ok(Item::Node(Node::Text(Box::from(&*token.text)))),
            TokenKind::LeftDelimiter => {
                self.enter()?;
                self.action_line = token.line;
                let item = self.action()?;
                self.action_line = 0;
                self.depth -= 1;
                Ok(item)
            }
            _ => Err(self.unexpected(&token, "input")),
        }
    }

    /// An action whose left delimiter has been read.
    fn action(&mut self) -> Result<Item> {
        let token = self.take_word();
        let TokenKind::Keyword(keyword) = token.kind else {
            self.back();
            return Ok(Item::Node(Node::Action(
                self.pipeline("command", TokenKind::RightDelimiter)?,
            )));
        };
        let node = match keyword {
            Keyword::Block => self.block()?,
            Keyword::Break => self.jump("{{break}}", Node::Break)?,
            Keyword::Continue => self.jump("{{continue}}", Node::Continue)?,
            Keyword::Else => {
                // `else if` and `else with` are for whoever reads the branch.
                let is_branch = [Keyword::If, Keyword::With]
                    .map(TokenKind::Keyword)
                    .contains(&self.peek_word().kind);
                if !is_branch {
                    self.expect_right_delimiter("else")?;
                }
                return Ok(Item::End(ListEnd::Else));
            }
            Keyword::End => {
                self.expect_right_delimiter("end")?;
                return Ok(Item::End(ListEnd::End));
            }
            Keyword::If => self.branch(BranchKind::If)?,
            Keyword::Range => self.branch(BranchKind::Range)?,
            Keyword::With => self.branch(BranchKind::With)?,
            Keyword::Template => self.call()?,
            Keyword::Dot | Keyword::Nil | Keyword::Define => {
                self.back();
                Node::Action(self.pipeline("command", TokenKind::RightDelimiter)?)
            }
        };
        Ok(Item::Node(node))
    }

    fn jump(&mut self, name: &str, node: Node) -> Result<Node> {
        self.expect_right_delimiter(name)?;
        if self.ranges == 0 {
            return Err(self.error(&format!("{name} outside {{{{range}}}}")));
        }
        Ok(node)
    }

    /// `if`, `with` or `range`, from its pipeline on.
    fn branch(&mut self, kind: BranchKind) -> Result<Node> {
        let visible = self.variables.len();
        let pipeline = self.pipeline(kind.word(), TokenKind::RightDelimiter)?;
        self.ranges += usize::from(kind == BranchKind::Range);
        let (body, end) = self.list()?;
        self.ranges -= usize::from(kind == BranchKind::Range);
        let otherwise = match end {
            ListEnd::End => None,
            ListEnd::Else => Some(self.otherwise(kind)?),
        };
        self.variables.truncate(visible);
        Ok(Node::Branch(Branch { kind, pipeline, body, otherwise }))
    }

    /// What follows an `else`. `{{else if}}` is an `if` whose end is that of the whole.
    fn otherwise(&mut self, kind: BranchKind) -> Result<Vec<Node>> {
        let repeated = match kind {
            BranchKind::If => Some(Keyword::If),
            BranchKind::With => Some(Keyword::With),
            BranchKind::Range => None,
        };
        if repeated.is_some_and(|word| self.peek_word().kind == TokenKind::Keyword(word)) {
            self.take_word();
            self.enter()?;
            let branch = self.branch(kind)?;
            self.depth -= 1;
            return Ok(vec![branch]);
        }
        let (nodes, end) = self.list()?;
        if end != ListEnd::End {
            return Err(self.error(&format!("expected end; found {}", end.shown())));
        }
        Ok(nodes)
    }

    /// `{{template "name" pipeline}}`, from the name on.
    fn call(&mut self) -> Result<Node> {
        const CONTEXT: &str = "template clause";
        let at = self.peek_word().at;
        let name = self.template_name(CONTEXT)?;
        let argument = if self.take_word().kind == TokenKind::RightDelimiter {
            None
        } else {
            self.back();
            Some(self.pipeline(CONTEXT, TokenKind::RightDelimiter)?)
        };
        Ok(Node::Call(Call { at, name, argument }))
    }

    /// `{{block "name" pipeline}}…{{end}}`, from the name on: a definition, and its use.
    fn block(&mut self) -> Result<Node> {
        const CONTEXT: &str = "block clause";
        let at = self.peek_word().at;
        let name = self.template_name(CONTEXT)?;
        let argument = self.pipeline(CONTEXT, TokenKind::RightDelimiter)?;
        self.body_of(Arc::clone(&name), CONTEXT)?;
        Ok(Node::Call(Call { at, name, argument: Some(argument) }))
    }

    fn template_name(&mut self, context: &str) -> Result<Arc<str>> {
        let token = self.take_word();
        if !matches!(token.kind, TokenKind::Quoted | TokenKind::Raw) {
            return Err(self.unexpected(&token, context));
        }
        unquote(&token.text).map(Arc::from).ok_or_else(|| self.error("invalid syntax"))
    }
}

impl<'t> Parser<'t> {
    fn peek(&mut self) -> Token<'t> {
        let next = self.next.min(self.tokens.len() - 1);
        self.seen = self.seen.max(next);
        self.tokens[next].clone()
    }

    fn take(&mut self) -> Token<'t> {
        let token = self.peek();
        self.next += 1;
        token
    }

    /// The next token that is no space.
    fn take_word(&mut self) -> Token<'t> {
        loop {
            let token = self.take();
            if token.kind != TokenKind::Space {
                return token;
            }
        }
    }

    /// The same without reading it; the space before it is skipped.
    fn peek_word(&mut self) -> Token<'t> {
        let token = self.take_word();
        self.back();
        token
    }

    fn back(&mut self) {
        self.next -= 1;
    }

    fn expect_right_delimiter(&mut self, context: &str) -> Result<()> {
        let token = self.take_word();
        if token.kind != TokenKind::RightDelimiter {
            return Err(self.unexpected(&token, context));
        }
        Ok(())
    }

    /// Goes one level deeper.
    fn enter(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(
                self.error(&format!("more than {DEPTH_MAX} levels of actions and parentheses"))
            );
        }
        Ok(())
    }

    fn unexpected(&self, token: &Token<'_>, context: &str) -> TemplateError {
        let shown = token.shown();
        if token.kind != TokenKind::Mistake {
            return self.error(&format!("unexpected {shown} in {context}"));
        }
        if self.action_line == 0 || self.action_line == token.line {
            return self.error(&shown);
        }
        let action = if shown.ends_with(" action") { "" } else { " in action" };
        self.error(&format!("{shown}{action} started at {}:{}", self.source.name, self.action_line))
    }

    fn error(&self, problem: &str) -> TemplateError {
        let line = self.tokens[self.seen].line;
        TemplateError(format!("template: {}:{line}: {problem}", self.source.name))
    }
}

impl ListEnd {
    const fn shown(self) -> &'static str {
        match self {
            Self::End => "{{end}}",
            Self::Else => "{{else}}",
        }
    }
}

#[cfg(test)]
mod tests;
