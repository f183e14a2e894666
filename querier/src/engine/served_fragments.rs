//! Runs a fragment for another cluster, as a query of this one: with its admission, limits, cache and archive.
//!
//! The result is complete before any of it is sent, so a failure has a status, and a slow caller holds no query slot.
//! It is encoded as it is sent, because tiles are dense on the wire and may be far larger there.

use std::sync::Arc;

use arrow_array::RecordBatch;
use cluster::pushdown::{FragmentResult, ServeOptions, ServedBy, encode_fragment_response};
use futures::stream::{self, Stream, StreamExt};
use model::{Failure, TenantId, Tenants};
use promql::fragment::{Fragment, Window};
use promql::op::OperatorRuntime;
use promql::run::ResultCombiner;
use promql::tile::STATE_PARTS_MAX;
use sources::Sources;
use tokio::time::Instant;

use super::QueryEngine;
use super::execution::Execution;
use crate::exec::offload::{LIGHT_LOOKS_MAX, LIGHT_SERIES_MAX, Offload, run_offloadable};
use crate::exec::remote::FragmentRequest;
use crate::federation::global::{SourceOptions, SourceScope, SourceView};
use crate::query::cache_use::CacheUse;
use crate::query::limiter::QueryLimiter;
use crate::query::pool::QueryMemory;
use crate::query::recorder::QueryRecorder;
use crate::query::report::Timings;
use crate::query::waiting::selector_bytes;
use crate::series_filter::SeriesFilter;

/// The connection's task yields after encoding a frame of this size. A full tile does not compress to less.
const YIELD_FRAME_BYTES: usize = 8 << 10;

/// A complete result that has not been sent yet.
#[derive(Debug)]
pub(crate) struct ServedFragment {
    by: ServedBy,
    result: FragmentResult,
    limiter: Arc<QueryLimiter>,
}

impl ServedFragment {
    /// The frames of the response. The result stays charged until the stream is dropped.
    pub(crate) fn into_frames(self) -> impl Stream<Item = Result<Vec<u8>, Failure>> + Send {
        let Self { by, result, limiter } = self;
        let frames = stream::iter(encode_fragment_response(by, result)).then(move |frame| {
            let _until_dropped = &limiter;
            async move {
                if frame.as_ref().is_ok_and(|frame| frame.len() >= YIELD_FRAME_BYTES) {
                    tokio::task::yield_now().await;
                }
                frame
            }
        });
        // Compression polls a body again after its end.
        frames.fuse()
    }
}

impl QueryEngine {
    /// The id of this cluster; empty if it is not known yet.
    pub(crate) fn cluster_id(&self) -> String {
        self.sources.get().map(Sources::cluster_id).unwrap_or_default()
    }

    /// Query memory for a request that is still arriving, and therefore has no query slot.
    pub(crate) fn request_memory(&self, tenant: &TenantId) -> QueryMemory {
        self.pool.register(std::slice::from_ref(tenant))
    }

    /// What another cluster sees of this one: no sources, and stored replicas as `options` say.
    pub(crate) fn served_view(&self, options: ServeOptions) -> Option<Arc<SourceView>> {
        let ServeOptions { dedup, replica_labels, .. } = options;
        self.view(&SourceOptions {
            dedup,
            replica_labels,
            ..SourceOptions::new(SourceScope::Cluster)
        })
    }

    /// Computes the result of `fragment`.
    ///
    /// # Errors
    /// When a limit is exceeded, or a partition cannot be read.
    pub(crate) async fn serve_fragment(
        &self,
        fragment: Fragment,
        options: ServeOptions,
    ) -> Result<ServedFragment, Failure> {
        let (started, grid) = (Instant::now(), fragment.grid);
        let tenants = &Tenants::from(fragment.tenant.clone());
        let length_ms = match fragment.window {
            Window::Stored { range_ms, .. } => range_ms,
            _ => grid.end_ms() - grid.start_ms,
        };
        self.check_selectors(
            tenants,
            std::slice::from_ref(&fragment.selector.matchers),
            length_ms,
        )?;
        let recorder = fragment.counted.map(|counted| QueryRecorder::new(counted.query));
        let cache_use = options.uses_cache.then(CacheUse::default);
        let by = ServedBy { cluster: self.cluster_id(), tenant: fragment.tenant.clone() };
        let held_bytes = selector_bytes(&fragment.selector.matchers);
        let work = |limiter: Arc<QueryLimiter>| async move {
            self.allowance.check_length(tenants.ids(), length_ms)?;
            // As the planner does for a subquery: a row must fit before anything allocates one.
            limiter.reserve(grid.steps * size_of::<f64>())?;
            limiter.reserve_regexes(&fragment.selector.matchers)?;
            self.enter_archive_from(fragment.needs().start_ms, &limiter).await?;
            if let Some(reason) = self.archive_client().incomplete_reason(fragment.needs().start_ms)
            {
                limiter.warn(reason.warning());
            }
            let (offload, stop) = (Offload::default(), limiter.stop().clone());
            let execution = Execution {
                shared: self.shared.clone(),
                tenants: tenants.clone(),
                filter: SeriesFilter::NONE,
                view: self.served_view(options),
                grid,
                is_range: true,
                limiter,
                offload: offload.clone(),
                looks: grid.steps,
                timings: Timings::default(),
                traces: vec![],
            };
            run_offloadable(execution.serve(fragment, by, started), offload, stop).await
        };
        let served = self.as_query_with(tenants, held_bytes, recorder, cache_use, work).await?;
        served.limiter.release_permit();
        self.observe(started, None);
        Ok(served)
    }
}

impl Execution {
    async fn serve(
        self,
        fragment: Fragment,
        by: ServedBy,
        started: Instant,
    ) -> Result<ServedFragment, Failure> {
        let (limiter, reads_samples) = (&*self.limiter, fragment.reads_samples);
        let FragmentRequest { fragment, send } = self.request(fragment, reads_samples);
        let mut answers = send.await?;
        let series = answers.series();
        if series > LIGHT_SERIES_MAX
            || series.saturating_mul(self.looks) > LIGHT_LOOKS_MAX
            || fragment.window.sends_samples()
        {
            self.offload.begin().await;
        }
        let mut combiner = ResultCombiner::new(&fragment, &answers.rosters(limiter)?, limiter)?;
        while let Some((partition, tile)) = answers.next().await? {
            combiner.add(partition, &tile)?;
        }
        let (roster, tiles) = combiner.finish()?;
        limiter.reserve(encoding_bytes(&fragment, &tiles))?;
        let result = FragmentResult {
            roster,
            tiles,
            samples_read: answers.samples_read(),
            counts: limiter.recorder().map(QueryRecorder::counts),
            took: started.elapsed(),
            annotations: limiter.take_annotations(),
            ..FragmentResult::default()
        };
        Ok(ServedFragment { by, result, limiter: Arc::clone(&self.limiter) })
    }
}

/// An estimate of the largest encoded tile, which is held while the caller reads its frames.
fn encoding_bytes(fragment: &Fragment, tiles: &[RecordBatch]) -> usize {
    let columns = if fragment.aggregate.is_some() { STATE_PARTS_MAX } else { 1 };
    let row_bytes = columns * fragment.grid.steps * size_of::<f64>();
    let bytes = |tile: &RecordBatch| tile.get_array_memory_size().max(tile.num_rows() * row_bytes);
    tiles.iter().map(bytes).max().unwrap_or(0)
}
