//! Charges the memory of a response to its query.

use promql::account::Account;

use crate::SourceError;

/// The limit for a request that has no memory limit of its own.
const BYTES_MAX: usize = 256 << 20;

/// Reserved at a time, because all threads of a query share its account.
const STEP_BYTES: usize = 4 << 10;

/// Memory that is charged until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Charge {
    account: Account,
    used: usize,
    reserved: usize,
}

impl Charge {
    pub(crate) fn new(account: &Account) -> Self {
        Self { account: account.clone(), used: 0, reserved: 0 }
    }

    /// Charges `bytes` more.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), SourceError> {
        self.grow_to(self.used + bytes)
    }

    /// Charges at least `bytes` in total.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), SourceError> {
        if bytes > self.reserved {
            if bytes > BYTES_MAX && self.account.remaining().is_none() {
                return Err(SourceError::invalid(format!(
                    "it needs more than {BYTES_MAX} bytes of memory; select fewer series or a shorter time range"
                )));
            }
            let more = (bytes - self.reserved).max(STEP_BYTES);
            self.account.reserve(more)?;
            self.reserved += more;
        }
        self.used = self.used.max(bytes);
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.reserved > 0 {
            self.account.release(self.reserved);
        }
    }
}
