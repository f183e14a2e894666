//! Other systems that queries read: Varve clusters, Prometheus servers, query APIs and Thanos stores.
//!
//! ```text
//!  query:, remote_read: ─► SourceSettings ─► Sources ─► SourceSet ─► Source ─► Endpoint ─► protocol client
//!                          validated            ▲       immutable    failover  permits, health
//!                                           discovery
//! ```
//!
//! - A request takes one [`SourceSet`], so a reload never changes a running query. Without settings there is none.
//! - A source whose endpoints are unknown is unavailable, never empty.
//! - A tenant gets only the sources that list it. Requests carry the source's credentials, never the caller's, and follow
//!   no redirects.
//! - Concurrent requests are limited for each endpoint and for the process. Health comes from these requests, and
//!   from probes.
//! - The unit of failure is one store. It matters only to requests that its last labels and times match.

mod advertised;
mod charge;
mod endpoint;
mod error;
mod fetched;
mod inventory;
mod metrics;
mod probe;
mod protocol;
mod query_api;
mod redundancy;
mod registry;
mod remote_read_client;
mod response;
mod scope;
mod settings;
mod source;
mod status;
mod targets;
#[cfg(test)]
mod test_server;
mod thanos_store;
pub mod varve;

pub use config::sections::query::SourceType;
pub use tsdb::DownsampledSeries;

pub use self::advertised::{Advertised, SourceApi, SourceSelection};
pub use self::endpoint::Endpoint;
pub use self::error::SourceError;
pub use self::fetched::{FetchedSeries, FetchedSeriesBuilder};
pub use self::inventory::{
    Inventory, InventoryOrigin, InventoryQuery, InventoryReader, InventoryRequest, MergedInventory,
};
pub use self::protocol::{FetchedList, SampleProtocol, SampleRequest};
pub use self::registry::{SourceSet, Sources};
pub use self::response::ONLY_ARCHIVE_WARNING;
pub use self::scope::SeriesScope;
pub use self::settings::{SourceSettings, StockRemoteRead};
pub use self::source::{Responses, Source, SourceCall};
pub use self::status::SourcesStatus;
