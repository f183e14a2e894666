//! The memory and the samples that one operator holds.

use crate::op::{OpError, OperatorRuntime};

/// The most memory that is reserved ahead. A reservation takes locks, which cost more than copying a short row.
const AHEAD_BYTES_MAX: usize = 1 << 16;

/// An operator's part of the query's memory and sample limits. The operator calls [`Charge::release`] when it ends.
#[derive(Debug, Default)]
pub(crate) struct Charge {
    used_bytes: usize,
    reserved_bytes: usize,
    samples: usize,
}

impl Charge {
    /// Charges `bytes` that are about to be allocated.
    pub(crate) fn add_bytes(
        &mut self,
        bytes: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        let used_bytes = self.used_bytes + bytes;
        if used_bytes > self.reserved_bytes {
            let wanted_bytes = used_bytes + (self.used_bytes / 8).min(AHEAD_BYTES_MAX);
            rt.reserve(wanted_bytes - self.reserved_bytes)?;
            self.reserved_bytes = wanted_bytes;
        }
        self.used_bytes = used_bytes;
        Ok(())
    }

    /// Subtracts `bytes` that were freed.
    pub(crate) fn remove_bytes(&mut self, bytes: usize, rt: &dyn OperatorRuntime) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
        let spare_bytes = self.reserved_bytes - self.used_bytes;
        if spare_bytes > 2 * AHEAD_BYTES_MAX {
            rt.release(spare_bytes);
            self.reserved_bytes = self.used_bytes;
        }
    }

    /// Counts values that are now held.
    #[inline]
    pub(crate) fn add_samples(
        &mut self,
        samples: usize,
        rt: &dyn OperatorRuntime,
    ) -> Result<(), OpError> {
        if samples > 0 {
            rt.hold_samples(samples)?;
            self.samples += samples;
        }
        Ok(())
    }

    /// Subtracts values that are no longer held.
    pub(crate) fn remove_samples(&mut self, samples: usize, rt: &dyn OperatorRuntime) {
        let samples = samples.min(self.samples);
        self.samples -= samples;
        rt.release_samples(samples);
    }

    /// Releases all memory and samples.
    pub(crate) fn release(&mut self, rt: &dyn OperatorRuntime) {
        let Self { reserved_bytes, samples, .. } = std::mem::take(self);
        if reserved_bytes > 0 {
            rt.release(reserved_bytes);
        }
        rt.release_samples(samples);
    }
}
