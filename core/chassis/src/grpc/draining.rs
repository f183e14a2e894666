//! Notifies long-lived calls that their server is shutting down.

use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// An extension of every request. A stream that ignores it delays the shutdown until the drain's deadline.
#[derive(Debug, Clone, Default)]
pub struct Draining(pub(super) CancellationToken);

impl Draining {
    /// Completes when [`GrpcServer::drain`](super::GrpcServer::drain) has been called.
    pub fn started(&self) -> WaitForCancellationFutureOwned {
        self.0.clone().cancelled_owned()
    }
}
