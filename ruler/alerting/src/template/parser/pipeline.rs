//! Pipelines: what an action computes.

use std::sync::Arc;

use super::{Parser, Result};
use crate::template::lexer::{Keyword, TokenKind};
use crate::template::literal::{Number, unquote};
use crate::template::syntax::{Command, Pipeline, Word, WordKind};

impl Parser<'_> {
    /// A pipeline up to `end`, which is read, too.
    pub(super) fn pipeline(&mut self, context: &str, end: TokenKind) -> Result<Pipeline> {
        let at = self.peek_word().at;
        let (variables, assigns) = self.variables_to_set(context)?;
        let mut commands = Vec::new();
        loop {
            let token = self.take_word();
            if token.kind == end {
                break;
            }
            if !token.kind.begins_operand() {
                return Err(self.unexpected(&token, context));
            }
            self.back();
            commands.push(self.command()?);
        }
        if commands.is_empty() {
            return Err(self.error(&format!("missing value for {context}")));
        }
        if let Some(stage) = commands.iter().skip(1).position(|command| command.is_constant()) {
            let stage = stage + 2;
            return Err(self.error(&format!("non executable command in pipeline stage {stage}")));
        }
        Ok(Pipeline { at, variables, assigns, commands })
    }

    /// `$x :=`, `$x =`, or in a range also `$i, $x :=`; nothing if the pipeline sets no variable.
    fn variables_to_set(&mut self, context: &str) -> Result<(Vec<Arc<str>>, bool)> {
        let mut variables = Vec::new();
        while self.peek_word().kind == TokenKind::Variable {
            let start = self.next;
            let name: Arc<str> = Arc::from(&*self.take_word().text);
            let next = self.peek_word();
            let is_comma = next.kind == TokenKind::Other && next.text == ",";
            let sets = matches!(next.kind, TokenKind::Assign | TokenKind::Declare);
            if !is_comma && !sets {
                self.next = start;
                break;
            }
            let assigns = next.kind == TokenKind::Assign;
            self.take_word();
            variables.push(Arc::clone(&name));
            self.variables.push(name);
            if sets {
                return Ok((variables, assigns));
            }
            if context != "range" || variables.len() > 1 {
                return Err(self.error(&format!("too many declarations in {context}")));
            }
            let next = self.peek_word().kind;
            if !matches!(
                next,
                TokenKind::Variable | TokenKind::RightDelimiter | TokenKind::RightParen
            ) {
                return Err(self.error("range can only initialize variables"));
            }
        }
        Ok((variables, false))
    }

    /// Words up to a `|`, which is read, or the end of the pipeline, which is not.
    fn command(&mut self) -> Result<Command> {
        let at = self.peek_word().at;
        let mut words = Vec::new();
        loop {
            self.peek_word();
            words.extend(self.operand()?);
            let token = self.take();
            match token.kind {
                TokenKind::Space => {}
                TokenKind::RightDelimiter | TokenKind::RightParen => {
                    self.back();
                    break;
                }
                TokenKind::Pipe => break,
                _ => return Err(self.unexpected(&token, "operand")),
            }
        }
        if words.is_empty() {
            return Err(self.error("empty command"));
        }
        Ok(Command { at, words })
    }

    /// A term, and the fields behind it.
    fn operand(&mut self) -> Result<Option<Word>> {
        let Some(mut word) = self.term()? else { return Ok(None) };
        if self.peek().kind != TokenKind::Field {
            return Ok(Some(word));
        }
        // Go counts from the second field on.
        let at = self.peek().at;
        let mut more: Vec<Box<str>> = Vec::new();
        while self.peek().kind == TokenKind::Field {
            more.push(Box::from(&self.take().text[1..]));
        }
        match &mut word.kind {
            WordKind::Field(fields) | WordKind::Variable { fields, .. } => {
                fields.append(&mut more);
                word.at = at;
                Ok(Some(word))
            }
            WordKind::Function(_) | WordKind::Pipeline(_) | WordKind::Chain { .. } => {
                let kind = WordKind::Chain { start: Box::new(word), fields: more };
                Ok(Some(Word { at, kind }))
            }
            _ => {
                let term = promql::quote(&word.to_string());
                Err(self.error(&format!("unexpected . after term {term}")))
            }
        }
    }

    /// A value, a function, or a pipeline in parentheses; `None` if nothing of the kind is next.
    fn term(&mut self) -> Result<Option<Word>> {
        let token = self.take_word();
        let text = &*token.text;
        let kind = match token.kind {
            TokenKind::Identifier => match self.functions.find(text) {
                Some(function) => WordKind::Function(function),
                None => {
                    let name = promql::quote(text);
                    return Err(self.error(&format!("function {name} not defined")));
                }
            },
            TokenKind::Keyword(Keyword::Dot) => WordKind::Dot,
            TokenKind::Keyword(Keyword::Nil) => WordKind::Nil,
            TokenKind::Variable => {
                let Some(name) = self.variables.iter().find(|known| ***known == *text) else {
                    let name = promql::quote(text);
                    return Err(self.error(&format!("undefined variable {name}")));
                };
                WordKind::Variable { name: Arc::clone(name), fields: Vec::new() }
            }
            TokenKind::Field => WordKind::Field(vec![text[1..].into()]),
            TokenKind::Bool => WordKind::Bool(text == "true"),
            TokenKind::Character => {
                WordKind::Number(Number::read_character(text).map_err(|text| self.error(&text))?)
            }
            TokenKind::Complex => {
                let number = promql::quote(text);
                return Err(self.error(&format!("complex numbers are not supported: {number}")));
            }
            TokenKind::Number => {
                WordKind::Number(Number::read(text).map_err(|text| self.error(&text))?)
            }
            TokenKind::Quoted | TokenKind::Raw => {
                let value = unquote(text).ok_or_else(|| self.error("invalid syntax"))?;
                WordKind::Text { quoted: text.into(), value: value.into() }
            }
            TokenKind::LeftParen => {
                self.enter()?;
                let pipeline = self.pipeline("parenthesized pipeline", TokenKind::RightParen)?;
                self.depth -= 1;
                WordKind::Pipeline(pipeline)
            }
            _ => {
                self.back();
                return Ok(None);
            }
        };
        Ok(Some(Word { at: token.at, kind }))
    }
}

impl TokenKind {
    fn begins_operand(self) -> bool {
        matches!(
            self,
            Self::Bool
                | Self::Character
                | Self::Complex
                | Self::Field
                | Self::Identifier
                | Self::Keyword(Keyword::Dot | Keyword::Nil)
                | Self::LeftParen
                | Self::Number
                | Self::Quoted
                | Self::Raw
                | Self::Variable
        )
    }
}

impl Command {
    /// Whether it is a value that takes nothing from the command before it.
    fn is_constant(&self) -> bool {
        matches!(
            self.words[0].kind,
            WordKind::Bool(_)
                | WordKind::Dot
                | WordKind::Nil
                | WordKind::Number(_)
                | WordKind::Text { .. }
        )
    }
}
