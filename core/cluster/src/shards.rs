//! Shards of large archive queries, which a querier sends to other queriers.
//!
//! ```text
//!  querier ─► QuerierPeers::assign ─► QuerierPeer::run ═══ gRPC ═══ QuerierService ─► ShardRunner
//! ```
//!
//! A request includes what the partitions have of the shard's series. So the peer reads only the archive, and does so after
//! the partitions have answered. It keeps no state, and the caller can run a failed shard itself.

mod peers;
mod registry;
mod service;

use std::collections::BTreeSet;
use std::fmt::Debug;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use model::{Day, Failure, Labels, TimestampMs};
use promql::fragment::Fragment;
use promql::op::RemainingLimits;
use promql::roster::SharedRoster;

use crate::client::reads::SourceResolution;
use crate::client::{CatalogVersion, FragmentStream};

pub use peers::{QuerierPeer, QuerierPeers};
pub use registry::{QuerierId, RegistryClient};
pub use service::QuerierService;

/// The role under whose DNS name a standalone querier serves. With that of the cluster, it could impersonate an ingester.
pub const QUERIER_ROLE: &str = "querier";

/// A fragment over a range of series.
#[derive(Debug, Clone)]
pub struct ShardRequest {
    /// What is computed.
    pub fragment: Fragment,
    /// The inclusive lower bound of the series, in the order of the archive.
    pub from: Option<Labels>,
    /// The exclusive upper bound.
    pub until: Option<Labels>,
    /// The stored samples that the partitions have of these series.
    pub samples: ShardRows,
    /// Their rollups, if the partitions were asked for any.
    pub rollups: Option<ShardRows>,
    /// From this instant on, the partitions have every sample.
    pub since_ms: TimestampMs,
    /// Days with late samples in any shard, so that all shards read the same tiers.
    pub late_days: BTreeSet<Day>,
    /// The newest day of the archive as the caller sees it.
    pub archived: Day,
    /// The catalog that the caller has read; `None` from an older version.
    pub catalog: Option<CatalogVersion>,
    /// How coarsely the archive may be read.
    pub resolution: SourceResolution,
}

/// Tiles, and the series or groups that they number.
#[derive(Debug, Clone, Default)]
pub struct ShardRows {
    /// The series or groups.
    pub roster: SharedRoster,
    /// Their rows.
    pub tiles: Vec<RecordBatch>,
}

/// Computes shards for other queriers.
#[async_trait]
pub trait ShardRunner: Debug + Send + Sync {
    /// The roster, tiles and end of the archive for one shard. Dropping the future or the stream cancels the work.
    ///
    /// # Errors
    /// When this querier is overloaded, cannot read the archive, or exceeds `limits`.
    async fn run(
        &self,
        request: ShardRequest,
        limits: RemainingLimits,
    ) -> Result<FragmentStream, Failure>;
}

impl ShardRequest {
    /// About how large it is on the wire.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.samples.bytes() + self.rollups.as_ref().map_or(0, ShardRows::bytes)
    }
}

impl ShardRows {
    fn bytes(&self) -> usize {
        let tiles = self.tiles.iter().map(RecordBatch::get_array_memory_size);
        self.roster.bytes() + tiles.sum::<usize>()
    }
}
