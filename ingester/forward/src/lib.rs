//! Remote write as a sender: passes on what is stored to other storages, as a Prometheus does.
//!
//! ```text
//!  a partition's log ─ samples ─► RemoteStorage ─► shards ─► sender ─► request ─► another Varve, Mimir, Thanos, …
//!         ▲                       labels, rules    order     tries     headers
//!         └─ Deliveries: done up to this entry ◄───────────────┘
//! ```
//!
//! - Whoever reads a log puts its samples in, and waits while the queue is full: nothing is lost because a storage is slow or
//!   away. What is not sent is read again later, by this node or another one.
//! - The samples of a series arrive in their order, one request after the other, also across a [`takeover`].
//! - Everything that a section says has its meaning in Prometheus: [`ForwardSettings`] names what has none here.

mod deliveries;
mod families;
mod message;
mod metrics;
mod relabeling;
mod request;
mod sender;
mod series;
mod settings;
mod shards;
mod sizing;
mod storage;
mod takeover;
mod trouble;
mod write_request;

pub use deliveries::{Deliveries, Delivery};
pub use families::FamilySource;
pub use metrics::{DropReason, ForwardMetrics};
pub use series::SentSeries;
pub use settings::{ForwardSettings, RemoteStorageSettings};
pub use storage::{ForwardParts, RemoteStorage, StorageStopped};
pub use takeover::LogOwnership;
pub use write_request::write_request;

#[cfg(test)]
mod tests;
