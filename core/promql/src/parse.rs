//! Tokens → tree: a recursive-descent parser with precedence climbing for the whole grammar of
//! Prometheus 3.14 (`promql/parser/generated_parser.y`), with Prometheus' error texts.
//!
//! Mistakes of meaning (an unknown function, two offsets) are noted and parsing goes on, so that
//! one run finds several. The first unexpected token ends it: the innermost construct that has
//! words for the surprise reports it, as the `error` productions of the grammar do. Types are
//! checked when the syntax is sound.
//!
//! Invariant: no tree is deeper than [`DEPTH_MAX`], so that whoever walks, copies, plans or drops one
//! by recursion stays within [`STACK_BYTES`]. Texts are at most [`QUERY_BYTES_MAX`] long.

mod aggregate;
mod binary;
mod duration;
mod expression;
mod postfix;
mod selector;
pub mod series_notation;

use model::Matcher;
use model::matcher::RegexBudget;

use crate::ast::{Expr, Span};
use crate::check;
use crate::lex::Lexer;
use crate::lex::token::{Token, TokenKind};
use crate::position::{ErrorLog, ParseErrors};

/// How many expressions may stand in each other: in parentheses, behind signs, as arguments. People
/// need a dozen, and parsing recurses on them.
pub const NESTING_MAX: u32 = 300;

/// The deepest tree that is accepted, in nodes from root to leaf. Chains make it deeper than what is
/// nested: `a or b or c`, as programs write it for hundreds of series, has a level for each operator.
pub const DEPTH_MAX: u32 = 1_000;

/// The stack of a thread that works with trees. A level takes up to 2.6 KiB to parse, copy and print,
/// measured in an unoptimised build, and some more to plan.
pub const STACK_BYTES: usize = DEPTH_MAX as usize * (16 << 10);

/// The longest text that is parsed, in bytes. A list of 10,000 names of 60 characters fits four times, with escapes.
pub const QUERY_BYTES_MAX: usize = 4 << 20;

/// The most operands that an expression may have. A node takes a hundred times the memory of the
/// two bytes that can stand for it, so the length of the text alone bounds too little.
pub const OPERANDS_MAX: u32 = 20_000;

/// The most regular expressions that a query may have. A [`RegexBudget`] limits their size.
pub const REGEXES_MAX: u32 = 128;

/// Parts of the language that Prometheus has behind flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// `promql-experimental-functions`: `info`, `limitk`, `sort_by_label`, ….
    ExperimentalFunctions,
    /// `promql-extended-range-selectors`: `anchored`, `smoothed`.
    ExtendedRangeSelectors,
    /// `promql-binop-fill-modifiers`: `fill`, `fill_left`, `fill_right`.
    FillModifiers,
}

/// Which [`Feature`]s are on. The default is what Prometheus 3.14 accepts without flags.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ParseOptions {
    features: u8,
}

/// Parses an expression and checks its types.
///
/// # Errors
/// When the text is not PromQL, too long, too deep, or uses a feature that is off.
pub fn parse(text: &str, options: &ParseOptions) -> Result<Expr, ParseErrors> {
    parse_within(text, options, &mut RegexBudget::default())
}

/// As [`parse`], with the budget of a request.
///
/// # Errors
/// As [`parse`].
pub fn parse_within(
    text: &str,
    options: &ParseOptions,
    budget: &mut RegexBudget,
) -> Result<Expr, ParseErrors> {
    let mut parser = Parser::new(text, *options, budget);
    let expr = parser.whole_expression();
    let mut log = parser.log;
    if log.is_empty()
        && let Some(expr) = &expr
    {
        check::check(expr, &mut log);
    }
    log.into_result()?;
    Ok(expr.expect("the parser reports why there is no expression"))
}

/// Why a text is no `match[]` of the API.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MatchError {
    /// It is no selector.
    #[error(transparent)]
    Parse(#[from] ParseErrors),
    /// It would select every series.
    #[error("match[] must contain at least one non-empty matcher")]
    Everything,
}

/// Parses a `match[]` of the API: a selector that does not select everything.
///
/// # Errors
/// When it does, or the text is not a selector, or too long.
pub fn parse_match(text: &str) -> Result<Vec<Matcher>, MatchError> {
    parse_match_within(text, &mut RegexBudget::default())
}

/// As [`parse_match`], with the budget of a request.
///
/// # Errors
/// As [`parse_match`].
pub fn parse_match_within(
    text: &str,
    budget: &mut RegexBudget,
) -> Result<Vec<Matcher>, MatchError> {
    let matchers = parse_selector_within(text, budget)?;
    if check::selects_all(&matchers) { Err(MatchError::Everything) } else { Ok(matchers) }
}

/// Parses a vector selector without modifiers. Whether it would select everything is not checked here;
/// see [`crate::check::selects_all`].
///
/// # Errors
/// When the text is not a selector, or too long.
pub fn parse_selector(text: &str) -> Result<Vec<Matcher>, ParseErrors> {
    parse_selector_within(text, &mut RegexBudget::default())
}

/// As [`parse_selector`], with the budget of a request.
///
/// # Errors
/// As [`parse_selector`].
pub fn parse_selector_within(
    text: &str,
    budget: &mut RegexBudget,
) -> Result<Vec<Matcher>, ParseErrors> {
    let mut parser = Parser::new(text, ParseOptions::default(), budget);
    let matchers = parser.whole_selector();
    parser.log.into_result()?;
    Ok(matchers)
}

/// Parsing cannot go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// The current token is not expected; nobody has said so yet.
    Unexpected,
    /// The user has been told.
    Reported,
}

type Parsed<T> = Result<T, Stop>;

/// A node and the depth of the tree below it, itself included. The box keeps the frames of the
/// recursion small: nodes have hundreds of bytes.
#[derive(Debug)]
struct Deep<T> {
    node: Box<T>,
    depth: u32,
}

/// The state of one run.
struct Parser<'a> {
    text: &'a str,
    lexer: Lexer<'a>,
    log: ErrorLog<'a>,
    options: ParseOptions,
    /// The next token, not yet consumed.
    current: Token,
    /// The last consumed token.
    previous: Token,
    /// How many expressions are being parsed inside each other.
    nesting: u32,
    /// How many operands have been begun.
    operands: u32,
    /// How many regular expressions have been compiled.
    regexes: u32,
    budget: &'a mut RegexBudget,
    /// The expression with a range that it must not have; its modifiers are no further news.
    refused_range: Option<Span>,
}

impl ParseOptions {
    /// Everything is on.
    #[must_use]
    pub const fn all() -> Self {
        Self { features: u8::MAX }
    }

    /// These options with `feature` on.
    #[must_use]
    pub const fn with(mut self, feature: Feature) -> Self {
        self.features |= 1 << feature as u8;
        self
    }

    /// Whether `feature` is on.
    #[must_use]
    pub const fn has(&self, feature: Feature) -> bool {
        self.features & (1 << feature as u8) != 0
    }
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, options: ParseOptions, budget: &'a mut RegexBudget) -> Self {
        let mut log = ErrorLog::new(text);
        let mut lexer = Lexer::new(text);
        let nothing = Token { kind: TokenKind::Error, span: Span::default() };
        let current = if text.len() > QUERY_BYTES_MAX {
            let (got, max) = (text.len(), QUERY_BYTES_MAX);
            let remedy = "list fewer values, or use `.+` for all values";
            log.add(Span::default(), format!("query too long: {got} bytes exceed {max}; {remedy}"));
            nothing
        } else {
            lexer.next(&mut log)
        };
        Self {
            text,
            lexer,
            log,
            options,
            current,
            previous: nothing,
            nesting: 0,
            operands: 0,
            regexes: 0,
            budget,
            refused_range: None,
        }
    }

    /// `None` when the reason has been reported.
    fn whole_expression(&mut self) -> Option<Expr> {
        if self.current.kind == TokenKind::End {
            self.log.add(Span::default(), "no expression found in input");
            return None;
        }
        let parsed = self.expression(0).and_then(|sub| self.expect(TokenKind::End).map(|_| sub));
        self.report_at_last(parsed).map(|sub| *sub.node)
    }

    fn whole_selector(&mut self) -> Vec<Matcher> {
        let parsed =
            self.selector().and_then(|sub| self.expect(TokenKind::End).map(|_| sub.matchers));
        self.report_at_last(parsed).unwrap_or_default()
    }

    fn report_at_last<T>(&mut self, parsed: Parsed<T>) -> Option<T> {
        parsed.map_err(|stop| self.report(stop, "", "")).ok()
    }

    /// Consumes the current token.
    fn bump(&mut self) -> Token {
        self.previous = self.current;
        self.current = self.lexer.next(&mut self.log);
        self.previous
    }

    /// Consumes the current token if it is of this kind.
    fn take(&mut self, kind: TokenKind) -> Option<Token> {
        (self.current.kind == kind).then(|| self.bump())
    }

    /// Consumes the current token, which must be of this kind.
    fn expect(&mut self, kind: TokenKind) -> Parsed<Token> {
        self.take(kind).ok_or(Stop::Unexpected)
    }

    /// Tells the user that the current token is not expected in `context`, unless somebody further
    /// inside has told already. The lexer reports its own errors.
    fn report(&mut self, stop: Stop, context: &str, expected: &str) -> Stop {
        if stop == Stop::Reported || self.current.kind == TokenKind::Error {
            return Stop::Reported;
        }
        let mut message = format!("unexpected {}", self.current.describe(self.text));
        for (word, what) in [(" in ", context), (", expected ", expected)] {
            if !what.is_empty() {
                message.push_str(word);
                message.push_str(what);
            }
        }
        self.log.add(self.current.span, message);
        Stop::Reported
    }

    /// Begins one more operand and one more level of nesting; [`Self::leave`] ends the level.
    fn enter(&mut self) -> Parsed<()> {
        self.nesting += 1;
        self.operands += 1;
        if self.operands > OPERANDS_MAX {
            return self
                .give_up(&format!("expression too large: more than {OPERANDS_MAX} operands"));
        }
        if self.nesting > NESTING_MAX {
            return self.give_up(&format!(
                "expression nested too deeply: the limit is {NESTING_MAX} levels"
            ));
        }
        Ok(())
    }

    const fn leave(&mut self) {
        self.nesting -= 1;
    }

    /// Ends the run at the current token.
    fn give_up(&mut self, why: &str) -> Parsed<()> {
        self.log.add(self.current.span, why);
        Err(Stop::Reported)
    }

    /// A node above others, the deepest of which has the given depth.
    fn above<T>(&mut self, depth_below: u32, node: T) -> Parsed<Deep<T>> {
        let depth = depth_below + 1;
        if depth > DEPTH_MAX {
            self.give_up(&format!(
                "too many operators in a row: the limit is {DEPTH_MAX}; put parentheses around parts of \
                 the expression"
            ))?;
        }
        Ok(Deep { node: Box::new(node), depth })
    }

    /// From `start` to the end of the last consumed token.
    const fn span_from(&self, start: Span) -> Span {
        start.to(self.previous.span)
    }
}

impl<T> Deep<T> {
    /// A node with nothing below it.
    fn leaf(node: T) -> Self {
        Self { node: Box::new(node), depth: 1 }
    }
}

#[cfg(test)]
mod tests;
