//! Keeps computations over many alerts or series off the runtime's threads, which have to renew the ruler's lease in time.

use chassis::blocking::{self, GivenUp};

/// Most rules have at most this many alerts or series, which do not justify a switch of threads.
pub(crate) const INLINE_ITEMS_MAX: usize = 100;

/// Runs `work` over `items` alerts, series or records, on a blocking thread if they are many.
pub(crate) async fn offload<T: Send + 'static>(
    items: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, GivenUp> {
    if items <= INLINE_ITEMS_MAX { Ok(work()) } else { blocking::run(work).await }
}
