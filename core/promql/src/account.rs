//! Who pays for what partitions in the querier's own process hold: the query itself. So one limit holds
//! for all of its memory, and its partitions learn at once when nobody waits for it any more.

use std::fmt;
use std::sync::Arc;

use crate::observe::QueryObserver;
use crate::op::{OpError, OperatorRuntime, RemainingLimits};

/// A query's account; cheap to clone. Partitions in other processes have limits of their own only.
#[derive(Clone, Default)]
pub struct Account(Option<Arc<dyn OperatorRuntime>>);

impl Account {
    /// Nobody pays, and nobody stops the work.
    #[must_use]
    pub const fn nobody() -> Self {
        Self(None)
    }

    /// The account of a query that runs in this process.
    #[must_use]
    pub fn of(query: Arc<dyn OperatorRuntime>) -> Self {
        Self(Some(query))
    }

    /// Charges `bytes` more.
    ///
    /// # Errors
    /// When the query's memory limit would be exceeded.
    pub fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        self.0.as_ref().map_or(Ok(()), |query| query.reserve(bytes))
    }

    /// Gives back what was charged.
    pub fn release(&self, bytes: usize) {
        if let Some(query) = &self.0 {
            query.release(bytes);
        }
    }

    /// Whether the query was cancelled or its deadline passed.
    ///
    /// # Errors
    /// When it was.
    pub fn check(&self) -> Result<(), OpError> {
        self.0.as_ref().map_or(Ok(()), |query| query.check())
    }

    /// Who wants to know what the query does; mostly nobody.
    #[must_use]
    pub fn observer(&self) -> Option<&dyn QueryObserver> {
        self.0.as_ref().and_then(|query| query.observer())
    }

    /// The limits for work that another process does for the query.
    #[must_use]
    pub fn remaining(&self) -> Option<RemainingLimits> {
        self.0.as_ref().and_then(|query| query.remaining())
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Account" } else { "Account(nobody)" })
    }
}
