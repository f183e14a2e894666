//! Durations in brackets and behind `offset`.

use super::Span;

/// A duration that may be computed: `5m`, `(2 * 1m)`, `step()`.
#[derive(Debug, Clone, PartialEq)]
pub struct DurationExpr {
    /// What it is.
    pub kind: DurationKind,
    /// Where it stands.
    pub span: Span,
}

/// The kinds of duration expression.
#[derive(Debug, Clone, PartialEq)]
pub enum DurationKind {
    /// Known when parsed; milliseconds, negative only in an offset.
    Literal(i64),
    /// `step()`
    Step,
    /// `range()`
    Range,
    /// `(inner)`
    Paren(Box<DurationExpr>),
    /// `-inner`
    Negate(Box<DurationExpr>),
    /// `left op right`, `min_of(left, right)`.
    Compute {
        /// What is done.
        op: DurationOp,
        /// The left operand.
        left: Box<DurationExpr>,
        /// The right operand.
        right: Box<DurationExpr>,
    },
    /// A number inside a computed duration.
    Number {
        /// Seconds, or a plain factor: PromQL does not tell them apart.
        value: f64,
        /// Whether it was written as a duration; only the printer cares.
        is_duration: bool,
    },
}

/// What a computed duration does with two durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names are PromQL's own")]
pub enum DurationOp {
    Add,
    Sub,
    Mul,
    Div,
    Mod,
    Pow,
    MinOf,
    MaxOf,
}

impl DurationOp {
    /// Its spelling.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Sub => "-",
            Self::Mul => "*",
            Self::Div => "/",
            Self::Mod => "%",
            Self::Pow => "^",
            Self::MinOf => "min_of",
            Self::MaxOf => "max_of",
        }
    }
}
