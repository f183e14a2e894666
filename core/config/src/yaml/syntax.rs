//! Parses the first document of a text, in the syntax that Go's YAML libraries accept.
//!
//! The recursion is bounded: [`TreeBuilder::open`] fails at the depth limit.

use std::collections::HashMap;

use super::cursor::lines;
use super::tokens::{Token, Tokens};
use super::tree::{CORE_TAGS, Collection, Tree, TreeBuilder};
use super::{Place, YamlError};

struct Parser<'a> {
    tokens: Tokens<'a>,
    next: Token<'a>,
    /// Of `next`.
    place: Place,
    /// Of the token before it, which is also the place of an omitted value.
    previous: Place,
    /// What `%TAG` has declared.
    tag_prefixes: HashMap<&'a str, &'a str>,
    tree: TreeBuilder,
}

pub(super) fn parse(text: &str) -> Result<Tree, YamlError> {
    reject_control_characters(text)?;
    let mut tokens = Tokens::new(text);
    let (place, next) = tokens.take()?;
    let tag_prefixes = HashMap::from([("!!", CORE_TAGS)]);
    let tree = TreeBuilder::default();
    let mut parser = Parser { tokens, next, place, previous: place, tag_prefixes, tree };
    parser.document()?;
    let ignored = parser.find_more();
    Ok(parser.tree.finish(ignored))
}

fn reject_control_characters(text: &str) -> Result<(), YamlError> {
    let is_control = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{85}');
    if !text.contains(is_control) {
        return Ok(());
    }
    for (line, source) in lines(text) {
        if let Some((column, c)) = (1..=u32::MAX).zip(source.chars()).find(|(_, c)| is_control(*c))
        {
            let code = u32::from(c);
            let reason = format!(
                "control character U+{code:04X} is not allowed; remove it, or save the file as UTF-8"
            );
            return Err(YamlError::at(Place { line, column }, reason));
        }
    }
    Ok(())
}

impl Parser<'_> {
    fn advance(&mut self) -> Result<(), YamlError> {
        self.previous = self.place;
        (self.place, self.next) = self.tokens.take()?;
        Ok(())
    }

    /// Consumes `token` if it is next.
    fn accept(&mut self, token: &Token<'_>) -> Result<bool, YamlError> {
        if self.next == *token { self.advance().map(|()| true) } else { Ok(false) }
    }

    fn error(&self, reason: &str) -> YamlError {
        YamlError::at(self.place, reason)
    }

    fn document(&mut self) -> Result<(), YamlError> {
        let has_directives = matches!(self.next, Token::Directive(_));
        while let Token::Directive(line) = self.next {
            let mut words = line.split_whitespace();
            if words.next() == Some("%TAG") {
                self.tag_prefixes.extend(words.next().zip(words.next()));
            }
            self.advance()?;
        }
        let has_marker = self.accept(&Token::DocumentStart)?;
        if has_directives && !has_marker {
            return Err(self.error("expected `---` after a line that begins with %"));
        }
        match self.next {
            Token::DocumentEnd if !has_marker => Err(self.error("expected a value before `...`")),
            Token::Sign(']' | '}' | ',') => Err(self.error("expected a value")),
            _ => self.node(false),
        }
    }

    /// Where the text continues after the document, valid or not.
    fn find_more(&mut self) -> Option<Place> {
        while matches!(self.next, Token::DocumentStart | Token::DocumentEnd) {
            if self.advance().is_err() {
                break;
            }
        }
        (self.next != Token::End).then_some(self.place)
    }

    /// Parses a value, which may be omitted. In a block mapping, a list needs no indentation of its own.
    fn node(&mut self, is_in_block_map: bool) -> Result<(), YamlError> {
        if let Token::Alias(name) = self.next {
            self.tree.alias(self.place, name)?;
            return self.advance();
        }
        let (mut anchor, mut tag) = (None, None);
        loop {
            match self.next {
                Token::Anchor(name) if anchor.is_none() => anchor = Some(name.to_owned()),
                Token::Tag(written) if tag.is_none() => tag = Some(self.full_tag(written)?),
                _ => break,
            }
            self.advance()?;
        }
        let collection = match &self.next {
            Token::Plain(text) | Token::Quoted(text) => {
                let is_plain = matches!(self.next, Token::Plain(_));
                self.tree.scalar(self.place, text, is_plain, tag.as_deref(), anchor)?;
                return self.advance();
            }
            Token::BlockMap | Token::Sign('{') => Collection::Map,
            Token::BlockList | Token::Sign('[') => Collection::List,
            Token::Sign('-') if is_in_block_map => Collection::List,
            _ => return self.tree.scalar(self.previous, "", true, tag.as_deref(), anchor),
        };
        self.tree.open(self.place, collection, anchor)?;
        match self.next {
            Token::Sign('{') => self.flow('}')?,
            Token::Sign('[') => self.flow(']')?,
            Token::BlockMap => self.block_map()?,
            _ => self.block_list()?,
        }
        self.tree.close()
    }

    fn full_tag(&self, written: &str) -> Result<String, YamlError> {
        let invalid = || self.error("invalid tag; quote a value that begins with !");
        let verbatim = written.strip_prefix("!<").and_then(|rest| rest.strip_suffix('>'));
        let is_valid = |c: char| c.is_ascii_graphic() && !"\"#<>\\^`{|}".contains(c);
        if !verbatim.unwrap_or(written).chars().all(is_valid) {
            return Err(invalid());
        }
        if let Some(tag) = verbatim {
            return Ok(tag.to_owned());
        }
        let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        let suffix = written[1..].trim_start_matches(is_name).strip_prefix('!');
        let Some(suffix) = suffix else { return Ok(written.to_owned()) };
        match self.tag_prefixes.get(&written[..written.len() - suffix.len()]) {
            Some(&CORE_TAGS) if !suffix.is_empty() => Ok(format!("{CORE_TAGS}{suffix}")),
            // Other tags have no meaning, so their prefix, which may be long, is not copied.
            Some(_) if !suffix.is_empty() => Ok(written.to_owned()),
            _ => Err(invalid()),
        }
    }

    fn block_list(&mut self) -> Result<(), YamlError> {
        let is_indented = self.accept(&Token::BlockList)?;
        while self.accept(&Token::Sign('-'))? {
            self.node(false)?;
        }
        if is_indented && !self.accept(&Token::BlockEnd)? {
            return Err(self.error("expected the next list item; check the indentation and quotes"));
        }
        Ok(())
    }

    fn block_map(&mut self) -> Result<(), YamlError> {
        self.advance()?;
        while self.accept(&Token::Sign('?'))? {
            self.pair(true)?;
        }
        if !self.accept(&Token::BlockEnd)? {
            return Err(self.error("expected the next key; check the indentation and quotes"));
        }
        Ok(())
    }

    fn pair(&mut self, is_in_block_map: bool) -> Result<(), YamlError> {
        self.node(is_in_block_map)?;
        if self.accept(&Token::Sign(':'))? { self.node(is_in_block_map) } else { self.omitted() }
    }

    fn omitted(&mut self) -> Result<(), YamlError> {
        self.tree.scalar(self.previous, "", true, None, None)
    }

    /// Parses a list or mapping in brackets.
    fn flow(&mut self, closing: char) -> Result<(), YamlError> {
        let (start, is_list) = (self.place, closing == ']');
        self.advance()?;
        while !self.accept(&Token::Sign(closing))? {
            match (self.accept(&Token::Sign('?'))?, is_list) {
                (true, true) => {
                    self.tree.open(self.previous, Collection::Map, None)?;
                    self.pair(false)?;
                    self.tree.close()?;
                }
                (true, false) => self.pair(false)?,
                (false, _) if self.next == Token::Sign(',') => {
                    return Err(self.error("expected a value before the comma"));
                }
                (false, true) => self.node(false)?,
                (false, false) => self.node(false).and_then(|()| self.omitted())?,
            }
            if self.next == Token::End {
                return Err(YamlError::at(start, "this bracket is not closed"));
            }
            if self.next != Token::Sign(closing) && !self.accept(&Token::Sign(','))? {
                let reason = format!("expected `,` or `{closing}` for the bracket at {start}");
                return Err(self.error(&reason));
            }
        }
        Ok(())
    }
}
