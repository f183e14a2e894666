//! Text → tokens, as `text/template/parse` has them. A mistake is the last token, so that the parser complains of the
//! first thing that is wrong.

use std::borrow::Cow;

use super::literal::{code_point, is_word};

const LEFT: &str = "{{";
const RIGHT: &str = "}}";
/// What Go trims beside `{{-` and `-}}`.
const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

/// A piece of a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Token<'t> {
    pub(super) kind: TokenKind,
    /// Where it begins, in bytes.
    pub(super) at: usize,
    /// The same in lines, from 1.
    pub(super) line: usize,
    /// As it is written; of a mistake, what is wrong.
    pub(super) text: Cow<'t, str>,
}

/// What a token is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// What stands outside of actions.
    Text,
    LeftDelimiter,
    RightDelimiter,
    Space,
    /// A character with no meaning of its own, such as a comma.
    Other,
    Assign,
    Declare,
    Pipe,
    LeftParen,
    RightParen,
    Bool,
    /// `'a'`
    Character,
    Number,
    /// `1+2i`
    Complex,
    /// `"a"`
    Quoted,
    /// A text between backquotes.
    Raw,
    /// `.name`
    Field,
    /// `$name`
    Variable,
    /// The name of a function.
    Identifier,
    /// `.`, `nil`, `if` and the like.
    Keyword(Keyword),
    Mistake,
    End,
}

/// A word with a meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keyword {
    Dot,
    Block,
    Break,
    Continue,
    Define,
    Else,
    End,
    If,
    Nil,
    Range,
    Template,
    With,
}

struct Lexer<'t> {
    text: &'t str,
    /// The next byte to read.
    at: usize,
    /// Where the token begins that is being read.
    start: usize,
    /// The line of `start`.
    line: usize,
    /// How many parentheses are open.
    parens: usize,
    tokens: Vec<Token<'t>>,
}

/// What is wrong with the token at hand.
type Lexed = Result<(), Cow<'static, str>>;

/// All tokens of a template, up to its end or the first mistake.
pub(super) fn lex(text: &str) -> Vec<Token<'_>> {
    let mut lexer = Lexer { text, at: 0, start: 0, line: 1, parens: 0, tokens: Vec::new() };
    match lexer.run() {
        Ok(()) => lexer.push(TokenKind::End),
        Err(problem) => {
            let (at, line) = (lexer.start, lexer.line);
            lexer.tokens.push(Token { kind: TokenKind::Mistake, at, line, text: problem });
        }
    }
    lexer.tokens
}

impl Token<'_> {
    /// How error texts show it.
    pub(super) fn shown(&self) -> String {
        match self.kind {
            TokenKind::End => "EOF".to_owned(),
            TokenKind::Mistake => self.text.to_string(),
            TokenKind::Keyword(_) => format!("<{}>", self.text),
            _ if self.text.len() > 10 => {
                let start: String = self.text.chars().take(10).collect();
                format!("{}...", promql::quote(&start))
            }
            _ => promql::quote(&self.text),
        }
    }
}

impl Keyword {
    fn named(word: &str) -> Option<Self> {
        Some(match word {
            "block" => Self::Block,
            "break" => Self::Break,
            "continue" => Self::Continue,
            "define" => Self::Define,
            "else" => Self::Else,
            "end" => Self::End,
            "if" => Self::If,
            "nil" => Self::Nil,
            "range" => Self::Range,
            "template" => Self::Template,
            "with" => Self::With,
            _ => return None,
        })
    }
}

impl<'t> Lexer<'t> {
    fn run(&mut self) -> Lexed {
        while let Some(found) = self.rest().find(LEFT) {
            let action = self.at + found;
            let trims = has_left_marker(&self.text[action + LEFT.len()..]);
            let text = &self.text[self.at..action];
            self.at += if trims { text.trim_end_matches(SPACES).len() } else { found };
            self.push_text();
            self.skip_to(action);
            self.action()?;
        }
        self.at = self.text.len();
        self.push_text();
        Ok(())
    }

    /// An action or a comment, whose left delimiter is next.
    fn action(&mut self) -> Lexed {
        self.at += LEFT.len();
        let behind_marker = self.at + if has_left_marker(self.rest()) { 2 } else { 0 };
        if self.text[behind_marker..].starts_with("/*") {
            self.skip_to(behind_marker);
            return self.comment();
        }
        self.push(TokenKind::LeftDelimiter);
        self.skip_to(behind_marker);
        self.parens = 0;
        loop {
            match self.right_delimiter() {
                Some(_) if self.parens > 0 => return Err("unclosed left paren".into()),
                Some(trims) => {
                    self.skip_to(self.at + if trims { 2 } else { 0 });
                    self.at += RIGHT.len();
                    self.push(TokenKind::RightDelimiter);
                    self.trim(trims);
                    return Ok(());
                }
                None => self.word()?,
            }
        }
    }

    fn comment(&mut self) -> Lexed {
        let Some(length) = self.rest()[2..].find("*/") else {
            return Err("unclosed comment".into());
        };
        self.at += length + 4;
        let Some(trims) = self.right_delimiter() else {
            return Err("comment ends before closing delimiter".into());
        };
        self.skip_to(self.at + if trims { 2 } else { 0 } + RIGHT.len());
        self.trim(trims);
        Ok(())
    }

    /// One token inside an action.
    fn word(&mut self) -> Lexed {
        let Some(first) = self.next() else { return Err("unclosed action".into()) };
        match first {
            c if SPACES.contains(&c) => self.spaces(),
            '=' => self.push(TokenKind::Assign),
            ':' if self.next() == Some('=') => self.push(TokenKind::Declare),
            ':' => return Err("expected :=".into()),
            '|' => self.push(TokenKind::Pipe),
            '"' => self.quoted('"', TokenKind::Quoted, "unterminated quoted string")?,
            '\'' => self.quoted('\'', TokenKind::Character, "unterminated character constant")?,
            '`' => {
                let Some(length) = self.rest().find('`') else {
                    return Err("unterminated raw quoted string".into());
                };
                self.at += length + 1;
                self.push(TokenKind::Raw);
            }
            '$' => self.name(TokenKind::Variable)?,
            '.' if !self.rest().starts_with(|c: char| c.is_ascii_digit()) => {
                self.name(TokenKind::Field)?;
            }
            '.' | '+' | '-' | '0'..='9' => {
                self.at = self.start;
                self.number()?;
            }
            c if is_word(c) => self.name(TokenKind::Identifier)?,
            '(' => {
                self.parens += 1;
                self.push(TokenKind::LeftParen);
            }
            ')' => {
                self.parens = self.parens.checked_sub(1).ok_or("unexpected right paren")?;
                self.push(TokenKind::RightParen);
            }
            ' '..='~' => self.push(TokenKind::Other),
            c => {
                return Err(format!("unrecognized character in action: {}", code_point(c)).into());
            }
        }
        Ok(())
    }

    /// The first space has been read. The last one may belong to `-}}`.
    fn spaces(&mut self) {
        self.at = self.text.len() - self.rest().trim_start_matches(SPACES).len();
        if self.rest().strip_prefix('-').is_some_and(|rest| rest.starts_with(RIGHT)) {
            self.at -= 1;
        }
        if self.at > self.start {
            self.push(TokenKind::Space);
        }
    }

    /// `"…"` or `'…'`, whose first quote has been read.
    fn quoted(&mut self, quote: char, kind: TokenKind, problem: &'static str) -> Lexed {
        loop {
            match self.next() {
                Some('\\') if !matches!(self.next(), None | Some('\n')) => {}
                None | Some('\n' | '\\') => return Err(problem.into()),
                Some(c) if c == quote => break,
                Some(_) => {}
            }
        }
        self.push(kind);
        Ok(())
    }

    /// What begins with a letter, `.` or `$`, which has been read.
    fn name(&mut self, kind: TokenKind) -> Lexed {
        self.skip_while(is_word);
        let next = self.rest().chars().next();
        let ends = next.is_none_or(|c| SPACES.contains(&c) || ".,|:)(".contains(c));
        if let (false, Some(c)) = (ends || self.rest().starts_with(RIGHT), next) {
            return Err(format!("bad character {}", code_point(c)).into());
        }
        self.push(match &self.text[self.start..self.at] {
            "." => TokenKind::Keyword(Keyword::Dot),
            "true" | "false" => TokenKind::Bool,
            word => Keyword::named(word).map_or(kind, TokenKind::Keyword),
        });
        Ok(())
    }

    fn number(&mut self) -> Lexed {
        let mut kind = TokenKind::Number;
        let mut is_number = self.simple_number();
        if is_number && self.rest().starts_with(['+', '-']) {
            is_number = self.simple_number() && self.text[..self.at].ends_with('i');
            kind = TokenKind::Complex;
        }
        if !is_number {
            let text = promql::quote(&self.text[self.start..self.at]);
            return Err(format!("bad number syntax: {text}").into());
        }
        self.push(kind);
        Ok(())
    }

    /// Whether a number is next, which may still be wrong inside.
    fn simple_number(&mut self) -> bool {
        self.accept(&['+', '-']);
        let mut is_digit: fn(char) -> bool = |c| c.is_ascii_digit() || c == '_';
        let mut exponent: &[char] = &['e', 'E'];
        if self.accept(&['0']) {
            if self.accept(&['x', 'X']) {
                is_digit = |c| c.is_ascii_hexdigit() || c == '_';
                exponent = &['p', 'P'];
            } else if self.accept(&['o', 'O']) || self.accept(&['b', 'B']) {
                exponent = &[];
            }
        }
        self.skip_while(is_digit);
        if self.accept(&['.']) {
            self.skip_while(is_digit);
        }
        if self.accept(exponent) {
            self.accept(&['+', '-']);
            self.skip_while(|c| c.is_ascii_digit() || c == '_');
        }
        self.accept(&['i']);
        let next = self.rest().chars().next().filter(|c| is_word(*c));
        self.at += next.map_or(0, char::len_utf8);
        next.is_none()
    }

    /// Whether `}}` is next, and if so, whether it has a mark to trim what follows.
    fn right_delimiter(&self) -> Option<bool> {
        let rest = self.rest();
        let marked = rest.strip_prefix(SPACES).and_then(|rest| rest.strip_prefix('-'));
        if marked.is_some_and(|rest| rest.starts_with(RIGHT)) {
            return Some(true);
        }
        rest.starts_with(RIGHT).then_some(false)
    }

    fn trim(&mut self, trims: bool) {
        if trims {
            self.skip_to(self.text.len() - self.rest().trim_start_matches(SPACES).len());
        }
    }

    fn rest(&self) -> &'t str {
        &self.text[self.at..]
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest().chars().next();
        self.at += next.map_or(0, char::len_utf8);
        next
    }

    fn accept(&mut self, any_of: &[char]) -> bool {
        let is_next = self.rest().starts_with(any_of);
        self.at += usize::from(is_next);
        is_next
    }

    fn skip_while(&mut self, is_part: impl Fn(char) -> bool) {
        self.at = self.text.len() - self.rest().trim_start_matches(is_part).len();
    }

    /// Drops everything before `at`.
    fn skip_to(&mut self, at: usize) {
        self.line += self.text[self.start..at].matches('\n').count();
        (self.at, self.start) = (at, at);
    }

    fn push(&mut self, kind: TokenKind) {
        let text = Cow::Borrowed(&self.text[self.start..self.at]);
        self.tokens.push(Token { kind, at: self.start, line: self.line, text });
        self.skip_to(self.at);
    }

    fn push_text(&mut self) {
        if self.at > self.start {
            self.push(TokenKind::Text);
        }
    }
}

/// Whether `{{` stands before a mark to trim what is in front of it.
fn has_left_marker(rest: &str) -> bool {
    rest.strip_prefix('-').is_some_and(|rest| rest.starts_with(SPACES))
}

#[cfg(test)]
mod tests;
