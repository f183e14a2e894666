//! What operators need from the place that runs them (`OperatorRuntime`), and how they fail.

use std::fmt;
use std::time::Duration;

use model::{Failure, FailureKind, TimestampMs};

use crate::annotation::Annotation;
use crate::ast::Span;
use crate::observe::QueryObserver;

/// What an operator needs from the place that runs it. The querier implements it over
/// DataFusion's memory pool, the ingester over its own query budget.
pub trait OperatorRuntime: fmt::Debug + Send + Sync {
    /// Charges `bytes` more to the query.
    ///
    /// # Errors
    /// When the query's memory limit would be exceeded.
    fn reserve(&self, bytes: usize) -> Result<(), OpError>;

    /// Gives back what was charged.
    fn release(&self, bytes: usize);

    /// Whether the query was cancelled or its deadline passed; asked every few milliseconds.
    ///
    /// # Errors
    /// When it was.
    fn check(&self) -> Result<(), OpError>;

    /// Counts samples that a selector or window read.
    ///
    /// # Errors
    /// When the query's sample limit is exceeded.
    fn count_samples(&self, samples: usize) -> Result<(), OpError>;

    /// Counts values that the query now holds in memory. Only a querier limits their number.
    ///
    /// # Errors
    /// When the limit would be exceeded; they are not counted then.
    fn hold_samples(&self, _samples: usize) -> Result<(), OpError> {
        Ok(())
    }

    /// Subtracts values that the query no longer holds.
    fn release_samples(&self, _samples: usize) {}

    /// Keeps an annotation for the query's answer; the same one twice is kept once.
    fn annotate(&self, _annotation: Annotation) {}

    /// The newest time for which the sources that have ended gave approximate values from downsampled data.
    fn approximate_until_ms(&self) -> Option<TimestampMs> {
        None
    }

    /// Who wants to know what the query does; mostly nobody.
    fn observer(&self) -> Option<&dyn QueryObserver> {
        None
    }

    /// The limits for work that another process does for the query, if it has any.
    fn remaining(&self) -> Option<RemainingLimits> {
        None
    }
}

/// What a query may still use in another process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemainingLimits {
    /// The time until its deadline.
    pub time: Duration,
    /// Its memory limit, which holds in each process.
    pub memory_bytes_max: usize,
}

/// An operator that cannot go on.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{failure}")]
pub struct OpError {
    /// What is reported to the user.
    pub failure: Failure,
    /// The part of the query that is to blame, if one is.
    pub span: Option<Span>,
}

impl OpError {
    /// An error of `kind` that no part of the query is to blame for.
    #[must_use]
    pub fn new(kind: FailureKind, id: &'static str, message: impl Into<String>) -> Self {
        Self { failure: Failure::new(kind, id, message.into()), span: None }
    }

    /// The same error, blamed on `span`.
    #[must_use]
    pub fn at(mut self, span: Span) -> Self {
        self.span = Some(span);
        self
    }
}

impl From<OpError> for Failure {
    fn from(error: OpError) -> Self {
        error.failure
    }
}

impl From<Failure> for OpError {
    fn from(failure: Failure) -> Self {
        Self { failure, span: None }
    }
}
