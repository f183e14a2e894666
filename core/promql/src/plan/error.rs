//! Why an expression cannot be planned.

use model::{Failure, FailureKind};

use crate::ast::Span;
use crate::position::TextPosition;

/// Why an expression cannot be planned.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// The language has it, the engine does not.
    #[error("{what} is not supported yet")]
    Unsupported {
        /// Where.
        span: Span,
        /// What.
        what: String,
    },
    /// A duration that has no value.
    #[error("{}:{}: {text}", span.start, span.end)]
    Duration {
        /// Where; Prometheus gives the first and last byte instead of line and column.
        span: Span,
        /// Prometheus' text.
        text: &'static str,
    },
    /// A function that cannot do what its argument asks for.
    #[error("{text}")]
    Argument {
        /// Prometheus' text.
        text: String,
    },
    /// An argument that no query can do anything with, or more steps than the query has memory for.
    #[error("{failure}")]
    Refused {
        /// What is reported to the user.
        failure: Failure,
    },
}

impl PlanError {
    /// What is reported to the user of the query `text`.
    #[must_use]
    pub fn failure(&self, text: &str) -> Failure {
        let invalid = |what: String| {
            let message = format!("invalid parameter \"query\": {what}");
            Failure::new(FailureKind::Invalid, "err-varve-invalid-query", message)
        };
        match self {
            Self::Unsupported { span, .. } => {
                let position = TextPosition::of(text, span.start);
                invalid(format!("{position}: parse error: {self}"))
            }
            Self::Duration { .. } => invalid(self.to_string()),
            Self::Refused { failure } => failure.clone(),
            Self::Argument { .. } => {
                Failure::new(FailureKind::Execution, "err-varve-bad-argument", self.to_string())
            }
        }
    }
}
