//! Charges the memory of DataFusion's operators to the limits of one query.

use std::fmt;
use std::sync::Arc;

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation};
use model::Failure;
use parking_lot::Mutex;
use promql::op::OperatorRuntime;

use crate::failure::{from_datafusion, to_datafusion};

/// The memory pool of one query.
#[derive(Debug)]
pub(crate) struct ChargedPool {
    limits: Arc<dyn OperatorRuntime>,
    state: Mutex<PoolState>,
}

#[derive(Debug, Default)]
struct PoolState {
    charged: usize,
    /// Bytes that operators took unconditionally, although the limits had no room.
    excess: usize,
    last_refusal: Option<Failure>,
}

impl ChargedPool {
    pub(crate) fn new(limits: Arc<dyn OperatorRuntime>) -> Self {
        Self { limits, state: Mutex::default() }
    }

    /// Fails if the query is canceled, past its deadline, or over its memory limit.
    pub(crate) fn check(&self) -> Result<()> {
        self.limits.check().map_err(|error| to_datafusion(error.failure))?;
        let state = self.state.lock();
        match &state.last_refusal {
            Some(refusal) if state.excess > 0 => Err(to_datafusion(refusal.clone())),
            _ => Ok(()),
        }
    }

    /// Translates an error of the query. An operator that gets no memory tries to spill, and reports only that it has no disk.
    pub(crate) fn failure(&self, error: &DataFusionError) -> Failure {
        match (error.find_root(), &self.state.lock().last_refusal) {
            (DataFusionError::ResourcesExhausted(_), Some(refusal)) => refusal.clone(),
            _ => from_datafusion(error),
        }
    }
}

impl MemoryPool for ChargedPool {
    fn name(&self) -> &str {
        "SQL query"
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        if self.try_grow(reservation, additional).is_err() {
            self.state.lock().excess += additional;
        }
    }

    fn shrink(&self, _: &MemoryReservation, bytes: usize) {
        let mut state = self.state.lock();
        let excess = bytes.min(state.excess);
        state.excess -= excess;
        state.charged -= bytes - excess;
        self.limits.release(bytes - excess);
    }

    fn try_grow(&self, _: &MemoryReservation, additional: usize) -> Result<()> {
        let mut state = self.state.lock();
        if let Err(error) = self.limits.reserve(additional) {
            let refusal = state.last_refusal.insert(error.failure);
            return Err(DataFusionError::ResourcesExhausted(refusal.to_string()));
        }
        state.charged += additional;
        Ok(())
    }

    fn reserved(&self) -> usize {
        let state = self.state.lock();
        state.charged + state.excess
    }
}

impl fmt::Display for ChargedPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
