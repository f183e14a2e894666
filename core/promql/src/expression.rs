//! An expression that has passed all checks, with its text, to which the positions in warnings and errors refer.

use crate::ast::Expr;
use crate::parse::{ParseOptions, parse};
use crate::position::ParseErrors;

/// A parsed expression with its text.
#[derive(Debug, Clone)]
pub struct Expression {
    text: String,
    expr: Expr,
}

impl Expression {
    /// Parses `text`.
    ///
    /// # Errors
    /// Lists everything that is wrong with it, with positions.
    pub fn parse(text: impl Into<String>, options: ParseOptions) -> Result<Self, ParseErrors> {
        let text = text.into();
        let expr = parse(&text, &options)?;
        Ok(Self { text, expr })
    }

    /// As it was written.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Its tree.
    #[must_use]
    pub const fn expr(&self) -> &Expr {
        &self.expr
    }
}
