//! Distributes one request over the partitions: frames out, acks back, one outcome.
//!
//! ```text
//!  source ─► batches ─► sharder ─► one frame a partition ─► one batch for each node
//!                                                                 │
//!               learn the new refs ◄── merge the acks ◄───────────┘
//! ```
//!
//! It knows batches only, and no format in which they came.
//!
//! Partitions that do not know a ref get their shares of the request once more, together and with all labels;
//! samples are idempotent, so what it has stored already does no harm. For the same reason a request
//! whose routes have become stale on the way is distributed once more, by newer ones.
//!
//! One retryable failure makes the whole request retryable, because only the sender can resend it.
//! Otherwise, the response reports the rejected samples, and all others are stored.

pub(crate) mod cache_size;
mod exemplar_order;
mod failing_writes;
mod partition_buffer;
mod probe;
mod series_writer;
pub(crate) mod sharder;

use std::sync::Arc;

use chassis::limits::LimitsWatch;
use chassis::limits::drop_rules::DropRules;
use chassis::problems::Problems;
use cluster::{
    AppendAck, Appended, Destination, IngesterClient, RejectReason, RoutingTable, Written,
};
use model::failure::FailureCause;
use model::frame::{deltas_unsupported, has_deltas};
use model::{Failure, FailureKind, SeriesRef, TenantId, TimestampMs};
use tokio::time::Instant;

use crate::batch::{Batch, BatchSeries, BatchSource};
use crate::labels::LabelLimits;
use crate::metrics::GatewayMetrics;
use crate::rejections::{Reason, Rejections};
use crate::remote_write::Reserve;
use crate::series_cache::{Fingerprint, SeriesCache, SeriesLocation};
use crate::warnings::Warning;
use failing_writes::FailingWrites;
use partition_buffer::Frame;
use sharder::{PartitionBuffers, Sharder};

/// How often a request is distributed by newer routes before its sender is asked to retry.
const REROUTES_MAX: usize = 3;

/// Distributes requests; one for the whole gateway.
#[derive(Debug)]
pub(crate) struct Distributor {
    client: Arc<dyn IngesterClient>,
    cache: SeriesCache,
    limits: LimitsWatch,
    metrics: Arc<GatewayMetrics>,
    failing: FailingWrites,
}

/// What became of a write that could be read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WriteOutcome {
    /// What the write had.
    pub(crate) sent: Written,
    /// What is stored of it, or dropped by a rule; `None` when a node of an older version took part, which does not say.
    pub(crate) written: Option<Written>,
    /// What was not stored, and why. The rest is stored.
    pub(crate) rejections: Rejections,
    pub(crate) dropped: DroppedCounts,
    /// Most are added by the handler of the request. Several may have the same kind.
    pub(crate) warnings: Vec<Warning>,
}

/// What the tenant's drop rules have dropped of a write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DroppedCounts {
    total: Written,
    /// Samples and histograms, by the index of the rule.
    pub(crate) by_rule: Vec<u64>,
}

/// The properties of a whole request that its frames are judged by; see [`Destination`].
#[derive(Debug, Clone, Copy)]
struct RequestTerms {
    newest_ms: Option<TimestampMs>,
    covered_ms: Option<TimestampMs>,
    uses_reserve: bool,
    is_urgent: bool,
}

/// What one partition has said about its frames.
#[derive(Debug)]
struct PartitionAck {
    rejected: Vec<(RejectReason, u32)>,
    /// How many of them are of generated series.
    generated: u64,
    first_rejection: Option<String>,
    written: Option<Written>,
}

/// One partition's share of a request while it is appended.
#[derive(Debug)]
struct PartitionWrite {
    position: u16,
    to: Destination,
    unsent: std::vec::IntoIter<Frame>,
    ack: PartitionAck,
}

impl Distributor {
    pub(crate) fn new(
        client: Arc<dyn IngesterClient>,
        cache_entries_max: usize,
        limits: LimitsWatch,
        metrics: Arc<GatewayMetrics>,
    ) -> Self {
        let cache = SeriesCache::new(cache_entries_max, client.routes().current());
        Self { client, cache, limits, metrics, failing: FailingWrites::new(&Problems::default()) }
    }

    /// Reports failing partitions to the `problems` of the process.
    pub(crate) fn reporting(self, problems: &Problems) -> Self {
        Self { failing: FailingWrites::new(problems), ..self }
    }

    /// Stores what `source` has; `reserve` sets memory aside for its frames.
    ///
    /// # Errors
    /// When the request cannot be read, there is no memory for it, or a partition fails.
    pub(crate) async fn write(
        &self,
        tenant: &TenantId,
        source: &mut dyn BatchSource,
        buffers: &mut PartitionBuffers,
        reserve: Reserve<'_>,
    ) -> Result<WriteOutcome, Failure> {
        let mut routes = self.client.routes().current();
        for reroutes in 0..REROUTES_MAX {
            let written =
                self.write_by((&routes, reroutes > 0), tenant, source, buffers, reserve).await;
            let newer = self.client.routes().current();
            match written {
                Err(failure)
                    if failure.is(FailureCause::StaleRoutes) && !Arc::ptr_eq(&newer, &routes) =>
                {
                    routes = newer;
                }
                written => return written,
            }
        }
        self.write_by((&routes, true), tenant, source, buffers, reserve).await
    }

    async fn write_by(
        &self,
        (routes, is_retry): (&Arc<RoutingTable>, bool),
        tenant: &TenantId,
        source: &mut dyn BatchSource,
        buffers: &mut PartitionBuffers,
        reserve: Reserve<'_>,
    ) -> Result<WriteOutcome, Failure> {
        self.cache.follow(routes);
        let tenant_limits = self.limits.of(tenant);
        let rules = tenant_limits.drop_rules();
        let limits = source.label_limits().unwrap_or_else(|| LabelLimits::of(&tenant_limits));
        let all = self.sharder(tenant, routes, limits, rules, None);
        let mut outcome = all.run(source, buffers, reserve).await?;
        self.metrics.count_probes(buffers.cache_hits, buffers.cache_misses);
        if !buffers.newly_dropped.is_empty() {
            let (position, dropped) =
                (SeriesLocation::DROPPED_BY_TENANT, buffers.newly_dropped.drain(..));
            self.metrics.count_evictions(self.cache.learn(routes, position, None, dropped));
        }
        let (newest_ms, covered_ms) = (buffers.newest_ms(), source.covered_ms());
        let (uses_reserve, is_urgent) = (source.uses_reserve(), is_retry || source.is_urgent());
        let terms = RequestTerms { newest_ms, covered_ms, uses_reserve, is_urgent };
        let acks = self.append_all(routes, terms, buffers.take()).await;
        // Not earlier, because the append caches the inputs that this request itself has displaced.
        self.cache.remove(&buffers.displaced);
        // Prometheus counts samples as failed if the response does not report them as written.
        outcome.written = Some(outcome.dropped.total);
        let mut acks = acks?;
        let unknown = acks.extract_if(.., |(_, ack)| ack.has_unknown_ref());
        let unknown: Vec<u16> = unknown.map(|(position, _)| position).collect();
        if !unknown.is_empty() {
            for &position in &unknown {
                self.cache.forget(position);
            }
            let some = self.sharder(tenant, routes, limits, rules, Some(&unknown));
            some.run(source, buffers, reserve).await?;
            acks.extend(self.append_again(routes, terms, buffers.take()).await?);
            acks.sort_unstable_by_key(|(position, _)| *position);
            self.cache.remove(&buffers.displaced);
        }
        for (_, ack) in acks {
            ack.add_to(&mut outcome);
        }
        outcome.warnings.extend(source.merged_points(&all.cache));
        Ok(outcome)
    }

    /// What each tenant may do.
    pub(crate) const fn limits(&self) -> &LimitsWatch {
        &self.limits
    }

    /// The version of a tenant's current drop rules, under which the cache has its series.
    pub(crate) fn rules_version(&self, tenant: &TenantId) -> u64 {
        self.limits.of(tenant).drop_rules().map_or(0, DropRules::version)
    }

    /// What is known of series, for a source that has to know before it is written.
    pub(crate) const fn cache(&self) -> &SeriesCache {
        &self.cache
    }

    /// The current routes, which the cache follows from now on.
    pub(crate) fn followed_routes(&self) -> Arc<RoutingTable> {
        let routes = self.client.routes().current();
        self.cache.follow(&routes);
        routes
    }

    /// Remembers series that relabeling drops.
    pub(crate) fn learn_dropped(
        &self,
        routes: &Arc<RoutingTable>,
        dropped: impl Iterator<Item = Fingerprint>,
    ) {
        let SeriesLocation { position, series } = SeriesLocation::DROPPED;
        let evicted =
            self.cache.learn(routes, position, None, dropped.map(|print| (print, series)));
        self.metrics.count_evictions(evicted);
    }

    /// A sharder for all partitions, or for `only` some, whose series all go with their labels then.
    fn sharder<'a>(
        &'a self,
        tenant: &'a TenantId,
        routes: &'a Arc<RoutingTable>,
        label_limits: LabelLimits,
        drop_rules: Option<&'a DropRules>,
        only: Option<&'a [u16]>,
    ) -> Sharder<'a> {
        let cache = self.cache.view(tenant, routes, only.is_none());
        let cache = cache.with_rules(drop_rules.map_or(0, DropRules::version));
        Sharder { tenant, routes, cache, label_limits, drop_rules, only }
    }

    /// Appends to all partitions at once and waits for each: when one fails, the others' new refs
    /// are still worth learning. A partition gets one frame per round, so that samples of a series stay in the
    /// request's order. Only very large requests need a second round.
    async fn append_all(
        &self,
        routes: &Arc<RoutingTable>,
        RequestTerms { newest_ms, covered_ms, uses_reserve, is_urgent }: RequestTerms,
        by_position: Vec<(u16, Vec<Frame>)>,
    ) -> Result<Vec<(u16, PartitionAck)>, Failure> {
        let mut writes = Vec::with_capacity(by_position.len());
        for (position, frames) in by_position {
            // Frames are made for the partitions of these routes only.
            let partition = &routes.partitions[usize::from(position)];
            let to = Destination {
                newest_ms,
                covered_ms,
                round_ms: is_urgent.then_some(0),
                uses_reserve,
                is_own: true,
                ..routes.destination(partition)
            };
            let (unsent, ack) = (frames.into_iter(), PartitionAck::default());
            writes.push(PartitionWrite { position, to, unsent, ack });
        }
        let mut failure = None;
        while writes.iter().any(|write| !write.unsent.as_slice().is_empty()) {
            self.append_round(routes, &mut writes, &mut failure).await;
        }
        if let Some(failure) = failure {
            return Err(failure);
        }
        // A partition's deltas and generated series were separate writes.
        let mut acks: Vec<(u16, PartitionAck)> = Vec::with_capacity(writes.len());
        for PartitionWrite { position, ack, .. } in writes {
            match acks.binary_search_by_key(&position, |(position, _)| *position) {
                Ok(at) => acks[at].1.merge(ack),
                Err(at) => acks.insert(at, (position, ack)),
            }
        }
        Ok(acks)
    }

    async fn append_again(
        &self,
        routes: &Arc<RoutingTable>,
        terms: RequestTerms,
        frames: Vec<(u16, Vec<Frame>)>,
    ) -> Result<Vec<(u16, PartitionAck)>, Failure> {
        let acks =
            self.append_all(routes, RequestTerms { is_urgent: true, ..terms }, frames).await?;
        if let Some((position, _)) = acks.iter().find(|(_, ack)| ack.has_unknown_ref()) {
            let text = format!(
                "partition {position} reported an unknown series although its labels were sent with the sample; \
                 please retry, and report this if it persists"
            );
            let id = "err-varve-unknown-series-ref";
            return Err(Failure::new(FailureKind::Unavailable, id, text));
        }
        Ok(acks)
    }

    /// Appends the next frame of each partition. A partition that fails gets no further ones, unless it has only deferred
    /// new series. A retryable `failure` takes precedence over others.
    async fn append_round(
        &self,
        routes: &Arc<RoutingTable>,
        writes: &mut [PartitionWrite],
        failure: &mut Option<Failure>,
    ) {
        let (mut frames, mut sent) =
            (Vec::with_capacity(writes.len()), Vec::with_capacity(writes.len()));
        for write in writes {
            if let Some(Frame { bytes, new, is_generated }) = write.unsent.next() {
                let is_deltas = has_deltas(&bytes);
                // A frame without new series takes nothing from the reserve, but may use the headroom of the memory.
                let uses_reserve = write.to.uses_reserve && (is_generated || new.is_empty());
                frames.push((Destination { uses_reserve, ..write.to }, bytes));
                // A request waits only once.
                write.to.round_ms = Some(0);
                sent.push((write, new, is_deltas, is_generated));
            }
        }
        let start = Instant::now();
        let pending = self.failing.begin(frames.iter().map(|(to, _)| to.partition).collect());
        let outcomes = self.client.append_all(frames).await;
        pending.finish();
        self.metrics.observe_append(start.elapsed());
        assert_eq!(outcomes.len(), sent.len(), "there is one outcome per frame");
        for ((write, new, is_deltas, is_generated), outcome) in sent.into_iter().zip(outcomes) {
            match outcome {
                Ok(AppendAck { new_refs, rejected, first_rejection, written, .. }) => {
                    self.failing.note_success(write.to.partition);
                    self.learn_refs(routes, write, new, &new_refs);
                    let counts = rejected.iter().map(|(_, count)| u64::from(*count));
                    let generated = if is_generated { counts.sum() } else { 0 };
                    write.ack.merge(PartitionAck { rejected, generated, first_rejection, written });
                }
                Err(error) => {
                    let is_rerouted = error.is(FailureCause::StaleRoutes)
                        && !Arc::ptr_eq(&self.client.routes().current(), routes);
                    if !is_rerouted {
                        self.failing.note_failure(write.to.partition, &error, start.elapsed());
                    }
                    // To an older leader, the frame's mode is unknown.
                    let is_too_old = is_deltas && error.is(FailureCause::BadFrame);
                    let error = if is_too_old { deltas_unsupported() } else { error };
                    if !error.is(FailureCause::SeriesDeferred) {
                        write.unsent = Vec::new().into_iter();
                    }
                    if failure
                        .as_ref()
                        .is_none_or(|old| error.is_retryable() && !old.is_retryable())
                    {
                        *failure = Some(error);
                    }
                }
            }
        }
    }

    /// Caches the refs that a partition has assigned to the `new` series of a frame.
    fn learn_refs(
        &self,
        routes: &Arc<RoutingTable>,
        write: &PartitionWrite,
        new: Vec<Fingerprint>,
        refs: &[SeriesRef],
    ) {
        // A series that the partition refused has no ref.
        if refs.len() == new.len() && refs.iter().any(|known| known.0 < SeriesRef::LIMIT) {
            let learned = new.into_iter().zip(refs.iter().copied());
            let learned = learned.filter(|(_, known)| known.0 < SeriesRef::LIMIT);
            let evicted = self.cache.learn(routes, write.position, write.to.newest_ms, learned);
            self.metrics.count_evictions(evicted);
        }
    }
}

impl WriteOutcome {
    /// Samples and histograms that the write had.
    pub(crate) const fn samples(&self) -> u64 {
        self.sent.samples + self.sent.histograms
    }

    /// Adds it to the gateway's counters.
    pub(crate) fn record(&self, tenant: &TenantId, metrics: &GatewayMetrics) {
        metrics.count_samples(tenant, self.samples(), &self.dropped.by_rule, &self.rejections);
    }

    /// Adds what became of this write to what became of those before it.
    pub(crate) fn add_to(self, appended: &mut Appended) {
        appended.written = sum(appended.written, self.written);
        for (reason, n) in self.rejections.by_reason() {
            *appended.rejected.entry(reason.id()).or_default() += n;
        }
        if appended.first_rejection.is_none() {
            appended.first_rejection = self.rejections.first().map(|first| first.text.clone());
        }
    }

    /// Counts what a batch has. What was left out of it counts as samples.
    fn count(&mut self, batch: &Batch) {
        self.sent = self.sent
            + Written {
                samples: batch.samples.len() as u64 + batch.left_out,
                histograms: batch.histograms.len() as u64,
                exemplars: batch.exemplars.len() as u64,
            };
    }
}

impl DroppedCounts {
    /// Samples and histograms of all rules.
    pub(crate) const fn samples(&self) -> u64 {
        self.total.samples + self.total.histograms
    }

    #[inline]
    fn add(&mut self, rule: usize, series: &BatchSeries) {
        if self.by_rule.len() <= rule {
            self.by_rule.resize(rule + 1, 0);
        }
        self.by_rule[rule] += series.samples_and_histograms();
        self.total.samples += u64::from(series.samples);
        self.total.histograms += u64::from(series.histograms);
        self.total.exemplars += u64::from(series.exemplars);
    }
}

impl PartitionAck {
    fn merge(&mut self, ack: Self) {
        self.written = sum(self.written, ack.written);
        self.rejected.extend(ack.rejected);
        self.generated += ack.generated;
        if self.first_rejection.is_none() {
            self.first_rejection = ack.first_rejection;
        }
    }

    fn has_unknown_ref(&self) -> bool {
        self.rejected.iter().any(|(reason, n)| *reason == RejectReason::UnknownRef && *n > 0)
    }

    fn add_to(self, outcome: &mut WriteOutcome) {
        let WriteOutcome { written, rejections, .. } = outcome;
        *written = sum(*written, self.written);
        rejections.generated += self.generated;
        let mut text = self.first_rejection;
        for (reason, n) in self.rejected {
            let text = || text.take().unwrap_or_else(|| reason.id().to_owned());
            rejections.add(Reason::Ingester(reason), u64::from(n), text);
        }
    }
}

impl Default for PartitionAck {
    /// Nothing was sent, so nothing is written.
    fn default() -> Self {
        let written = Some(Written::default());
        Self { rejected: Vec::new(), generated: 0, first_rejection: None, written }
    }
}

fn sum(one: Option<Written>, other: Option<Written>) -> Option<Written> {
    Some(one? + other?)
}

#[cfg(test)]
mod tests;
