//! Computes shards of the archive queries of other queriers, under the limits of both processes.
//!
//! Shards have an admission queue of their own. In that of the queries, two queriers whose slots are all taken would wait for
//! each other.

use std::sync::Arc;

use async_trait::async_trait;
use cluster::client::FragmentStream;
use cluster::shards::{ShardRequest, ShardRunner};
use futures::stream::StreamExt;
use model::{Failure, Tenants};
use promql::op::RemainingLimits;
use tokio::time::Instant;

use super::{QueryEngine, finish_by};
use crate::metrics::ShardOutcome;
use crate::query::limiter::QueryLimiter;
use crate::storage::archive::serve_shard;

/// Shards that may wait for a core: those of two large queries. Their callers compute further ones themselves.
pub(super) const SHARDS_QUEUED_MAX: usize = 32;

#[async_trait]
impl ShardRunner for QueryEngine {
    async fn run(
        &self,
        mut request: ShardRequest,
        remaining: RemainingLimits,
    ) -> Result<FragmentStream, Failure> {
        let tenants = Tenants::from(request.fragment.tenant.clone());
        let deadline = Instant::now() + remaining.time.min(self.timeout);
        let permit = self.shard_admission.acquire(&tenants, deadline).await?;
        let mut limits = self.allowance.per_query(tenants.ids());
        limits.memory_bytes_max = limits.memory_bytes_max.min(remaining.memory_bytes_max);
        let limiter = QueryLimiter::new(&self.pool, tenants.ids(), limits, deadline, permit);
        let limiter = Arc::new(limiter);
        request.fragment.account = limiter.account();
        request.fragment.account.reserve(request.bytes())?;
        limiter.reserve_regexes(&request.fragment.selector.matchers)?;
        let stop = limiter.stop().clone().drop_guard();
        let serving = Box::pin(serve_shard(self.shared.cache.origin(), request));
        let messages = finish_by(deadline, serving).await?;
        self.shared.metrics.count_shard(ShardOutcome::Served);
        let messages = messages.inspect(move |_| {
            let _until_dropped = &stop;
        });
        Ok(messages.boxed())
    }
}
