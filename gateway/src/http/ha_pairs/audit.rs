//! Runs the [audit](crate::ha_pairs::audit) of HA deduplication: decodes requests, probes partitions and reports warnings.

use cluster::Destination;
use cluster::ha_pairs::HaPair;
use model::{Failure, TenantId, TimestampMs};
use tokio::time::{Instant, sleep, timeout};

use crate::batch::BatchSource;
use crate::ha_pairs::audit::{Comparison, INTERVAL, Presence, distinct_series, mixed_senders};
use crate::ha_pairs::contents::{RequestSenders, RequestSeries, each_series};
use crate::ha_pairs::{HaSender, HaTracker, HeldRequest};
use crate::http::WriteApi;
use crate::http::body::Lease;
use crate::http::buffers::RequestBuffers;
use crate::http::rejection_log::Sender;
use crate::remote_write::decoder;
use crate::warnings::Warning;

impl WriteApi {
    /// Checks discarded requests, forever. It has no timer while there are none.
    pub(crate) async fn audit_discarded(&self) {
        let Some(tracker) = self.ha_pairs.get() else { return };
        loop {
            tracker.discarded.notified().await;
            sleep(INTERVAL).await;
            let candidate = tracker.audit.lock().take(Instant::now());
            let Some((sender, request)) = candidate else { continue };
            let warning = self.audit(tracker, &sender, &request).await;
            let sender = Sender { address: sender.address, tenant: Some(sender.pair.tenant) };
            self.report_warnings(&sender, warning.as_slice());
        }
    }

    /// The warning if a stored request mixes a replica with other senders. Most requests are not checked.
    pub(in crate::http) fn relay_warning(
        &self,
        tenant: &TenantId,
        source: &mut dyn BatchSource,
    ) -> Option<Warning> {
        let limits = self.distributor.limits().of(tenant);
        let tracker = self.ha_pairs.get().filter(|_| limits.accept_ha_samples)?;
        if !tracker.audit.lock().begin_stored_check(Instant::now()) {
            return None;
        }
        let routes = self.distributor.followed_routes();
        let cache = self.distributor.cache().view(tenant, &routes, false);
        let mut senders = RequestSenders::default();
        each_series(source, &cache, |labels, _| senders.add(&labels, &limits)).ok()?;
        senders.is_mixed().then(|| mixed_senders(&senders, &limits))
    }

    /// Checks a request, and the earlier ones of its sender that are due. Errors cause no warning.
    async fn audit(
        &self,
        tracker: &HaTracker,
        sender: &HaSender,
        request: &HeldRequest,
    ) -> Option<Warning> {
        let tenant = &sender.pair.tenant;
        let (senders, series) = self.decode_discarded(tenant, request).await.ok()?;
        let limits = self.distributor.limits().of(tenant);
        let is_elected_elsewhere = senders.replicas().any(|(cluster, replica)| {
            let pair = HaPair { tenant: tenant.clone(), cluster: cluster.as_str().into() };
            pair != sender.pair
                && tracker.progress(&pair).is_some_and(|(it, _)| *it.replica == **replica)
        });
        if senders.is_mixed() || is_elected_elsewhere {
            return Some(mixed_senders(&senders, &limits));
        }
        let (election, stored_ms) = tracker.progress(&sender.pair)?;
        let due = tracker.audit.lock().add(sender, &series, stored_ms, Instant::now());
        let mut warning = None;
        for comparison in due {
            let presence = self.presence(tenant, &comparison, election.covered_ms);
            let Ok(Some(presence)) = timeout(2 * INTERVAL, presence).await else { break };
            if tracker.audit.lock().record(sender, &comparison, presence) {
                let example = comparison.series.first();
                warning = example.map(|it| distinct_series(sender, &limits, &it.labels));
            }
        }
        warning
    }

    async fn decode_discarded(
        &self,
        tenant: &TenantId,
        request: &HeldRequest,
    ) -> Result<(RequestSenders, RequestSeries), Failure> {
        let mut lease = Lease::new(&self.in_flight, self.config.in_flight_bytes_max);
        lease.extend(request.body.len())?;
        let mut buffers = RequestBuffers::default();
        buffers.compressed.extend_from_slice(&request.body);
        buffers.measure(self.config.sizes().decoded_bytes_max, &mut lease).await?;
        let (body, v2, _) = buffers.decompressed()?;
        let mut reserve = |bytes| lease.extend(bytes);
        let sizes = self.request_limits(tenant);
        let mut source =
            decoder(request.version, body, sizes, v2, &self.recent_metadata, &mut reserve)?;
        let limits = self.distributor.limits().of(tenant);
        let routes = self.distributor.followed_routes();
        let cache = self.distributor.cache().view(tenant, &routes, false);
        let mut senders = RequestSenders::default();
        let mut series = RequestSeries::default();
        each_series(&mut *source, &cache, |labels, timestamp_ms| {
            senders.add(&labels, &limits);
            if let Some(timestamp_ms) = timestamp_ms {
                series.add(labels, timestamp_ms, tenant, &limits);
            }
        })?;
        Ok((senders, series))
    }

    /// Probes one series after the other, so a healthy pair usually needs one call. `None` if a partition cannot tell.
    async fn presence(
        &self,
        tenant: &TenantId,
        comparison: &Comparison,
        covered_ms: Option<TimestampMs>,
    ) -> Option<Presence> {
        for series in &comparison.series {
            let since_ms = series.timestamp_ms.saturating_sub(comparison.distance_ms);
            if self.distributor.probe(tenant, &series.labels, since_ms).await? {
                return Some(Presence::Stored);
            }
        }
        // Another gateway may be rejecting requests of the elected replica, so series that have stopped prove nothing more.
        if self.distributor.limits().of(tenant).ingestion_rate > 0.0 {
            return Some(Presence::Absent);
        }
        // Samples from before the last failover may be the standby's own.
        let elected_ms =
            covered_ms.map_or(0, |ms| ms.saturating_add(Destination::UNREPORTED_MS_MAX));
        for series in &comparison.series {
            if self.distributor.probe(tenant, &series.labels, elected_ms).await? {
                return Some(Presence::Stopped);
            }
        }
        Some(Presence::Absent)
    }
}
