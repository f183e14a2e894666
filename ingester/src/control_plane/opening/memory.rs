//! Ends a start whose series do not fit into memory with a message, before the kernel ends it without one.

use std::sync::atomic::{AtomicU64, Ordering};

use chassis::memory::{ProcessMemory, needed_bytes};
use tracing::error;

/// The formula of `docs/operations/sizing.md`.
const BASE_BYTES: u64 = 200 << 20;
const SERIES_BYTES: u64 = 1_000;

/// Runs `opening`, which loads `series`. If they do not fit, the process exits at once, because loading cannot be canceled.
#[expect(clippy::exit, reason = "the threads that load series would keep allocating")]
pub(super) async fn within<T>(
    memory: &ProcessMemory,
    series: &AtomicU64,
    opening: impl Future<Output = T>,
) -> T {
    let usable_bytes = tokio::select! {
        biased;
        opened = opening => return opened,
        usable_bytes = memory.exhausted() => usable_bytes,
    };
    let series = series.load(Ordering::Relaxed);
    let needed = needed_bytes(usable_bytes.max(BASE_BYTES + series * SERIES_BYTES));
    error!(
        "the {series} series of this node do not fit into the {} MiB of memory that it may use; nothing was deleted; start it \
         with {} MiB",
        usable_bytes >> 20,
        needed >> 20
    );
    std::process::exit(1)
}
