//! The state of one running query, which all layers above share: its admission, limits, statistics and result.

pub(crate) mod admission;
pub(crate) mod cache_use;
pub(crate) mod failure;
pub(crate) mod limiter;
pub(crate) mod lists;
pub(crate) mod pool;
pub(crate) mod recorder;
pub(crate) mod report;
pub(crate) mod value;
pub(crate) mod waiting;
pub(crate) mod yield_timer;
