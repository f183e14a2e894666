//! Writes of HA pairs: which are stored, and what becomes of the others. And who is elected, for people.

mod audit;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use chassis::limits::TenantLimits;
use chassis::status::api;
use chassis::{jitter, tenant};
use cluster::Written;
use cluster::ha_pairs::{HaPair, HaPairStatus};
use model::calendar::rfc3339;
use model::time::millis;
use model::{Failure, TenantId, TimestampMs};
use serde::Serialize;
use tokio::time::Instant;
use tracing::warn;

use super::WriteApi;
use super::body::Lease;
use super::buffers::RequestBuffers;
use crate::batch::BatchSource;
use crate::distribute::WriteOutcome;
use crate::ha_pairs::suggestion::lacks_cluster;
use crate::ha_pairs::{Decision, HaOutcome, HaSender, HeldRequest, Recovery};
use crate::remote_write::first_series::FirstSeries;
use crate::remote_write::front::decompress_front;
use crate::remote_write::{Version, v2};
use crate::warnings::Warning;

/// Bytes of a decompressed request of 1.0 in which its first series is looked for.
const FRONT_BYTES: usize = 4 << 10;
/// How long held requests are tried to be stored, and between two tries. Later requests of their sender wait meanwhile.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const RECOVERY_INTERVAL: Duration = Duration::from_millis(500);

/// How a request is to be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Admission {
    /// As it came.
    Unchanged,
    /// As one of the elected replica of an HA pair.
    Elected(ElectedReplica),
    /// Not at all, but its sender has to believe that it is. Of 2.0 it is known how much it has.
    Duplicate(Written),
}

/// Whose request is stored, and how.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ElectedReplica {
    pub(super) pair: HaPair,
    /// The label that is not stored.
    pub(super) label: String,
    /// As in [`cluster::Destination`].
    pub(super) covered_ms: Option<TimestampMs>,
}

/// A pair as people see it.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownPair {
    cluster: String,
    replica: String,
    elected_at: String,
    last_seen: String,
    /// How often a replica was elected.
    elections: u64,
}

#[derive(Debug, Default, Serialize)]
struct ShownPairs {
    pairs: Vec<ShownPair>,
}

impl WriteApi {
    /// Finds out how the request is to be stored whose body is in `buffers`.
    pub(super) async fn admit(
        &self,
        version: Version,
        address: Option<IpAddr>,
        tenant: &TenantId,
        buffers: &mut RequestBuffers,
    ) -> Result<Admission, Failure> {
        let limits = self.distributor.limits().of(tenant);
        let Some(tracker) = self.ha_pairs.get().filter(|_| limits.accept_ha_samples) else {
            return Ok(Admission::Unchanged);
        };
        let Some(mut sender) = find_sender(version, tenant, &limits, buffers)? else {
            self.metrics.ha_pairs.count(HaOutcome::NoReplica);
            return Ok(Admission::Unchanged);
        };
        sender.address = address;
        let HaSender { pair, replica, timestamp_ms, .. } = sender.clone();
        Ok(match tracker.decide(&sender).await? {
            Decision::Stored { covered_ms } => {
                self.metrics.ha_pairs.count(HaOutcome::Stored);
                let label = limits.ha_replica_label.clone();
                Admission::Elected(ElectedReplica { pair, label, covered_ms })
            }
            Decision::Duplicate => {
                let sent = match version {
                    Version::V1 => Written::default(),
                    Version::V2 => v2::count(buffers.decompressed()?.0)?,
                };
                self.metrics.ha_pairs.count(HaOutcome::Duplicate);
                let body = Bytes::copy_from_slice(&buffers.compressed);
                let came_at = Instant::now();
                let request = HeldRequest { replica, version, body, timestamp_ms, came_at };
                tracker.hold(&sender, request);
                Admission::Duplicate(sent)
            }
            Decision::StoredUnchanged
            | Decision::Waits
            | Decision::Refused
            | Decision::FailoverPending => Admission::Unchanged,
        })
    }

    /// Stores what a replica has sent before it was elected, in order.
    pub(crate) async fn recover(&self, recovery: Recovery) {
        let Recovery { pair, covered_ms, requests } = recovery;
        let Some(tracker) = self.ha_pairs.get() else { return };
        let label = self.distributor.limits().of(&pair.tenant).ha_replica_label.clone();
        let replica = ElectedReplica { pair, label, covered_ms };
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        for request in requests {
            let outcome = match self.recover_one(&request, &replica, deadline).await {
                Ok(_) => HaOutcome::Recovered,
                Err(failure) => {
                    let HaPair { tenant, cluster } = &replica.pair;
                    warn!(%tenant, %cluster, %failure, "samples from before an HA failover were lost");
                    HaOutcome::Lost
                }
            };
            self.metrics.ha_pairs.count(outcome);
        }
        tracker.end_recovery(&replica.pair);
    }

    async fn shown_pairs(&self, tenant: &TenantId) -> Result<ShownPairs, Failure> {
        let Some(tracker) = self.ha_pairs.get() else { return Ok(ShownPairs::default()) };
        let (pairs, now_ms) = (tracker.list(tenant).await?, tracker.now_ms());
        let pairs = pairs.into_iter().map(|pair| ShownPair::new(pair, now_ms));
        Ok(ShownPairs { pairs: pairs.collect() })
    }

    async fn recover_one(
        &self,
        request: &HeldRequest,
        replica: &ElectedReplica,
        deadline: Instant,
    ) -> Result<WriteOutcome, Failure> {
        loop {
            let mut buffers = self.buffers.borrow();
            buffers.compressed.clear();
            buffers.compressed.extend_from_slice(&request.body);
            let stored = self.store_held(request.version, replica, &mut buffers).await;
            drop(buffers);
            match stored {
                Err(failure) if failure.is_retryable() && Instant::now() < deadline => {
                    jitter::sleep(RECOVERY_INTERVAL).await;
                }
                stored => return stored,
            }
        }
    }

    async fn store_held(
        &self,
        version: Version,
        replica: &ElectedReplica,
        buffers: &mut RequestBuffers,
    ) -> Result<WriteOutcome, Failure> {
        let mut lease = Lease::new(&self.in_flight, self.config.in_flight_bytes_max);
        buffers.measure(self.config.sizes().decoded_bytes_max, &mut lease).await?;
        self.store_as(Some(replica), version, &replica.pair.tenant, &mut lease, buffers).await
    }

    /// The warning if a request that is stored unchanged comes from a replica of an HA pair.
    pub(super) fn pair_warning(
        &self,
        version: Version,
        tenant: &TenantId,
        body: &[u8],
        source: &mut dyn BatchSource,
    ) -> Option<Warning> {
        let first = self.pair_detector.first_series(version, body)?;
        let limits = self.distributor.limits().of(tenant);
        if limits.accept_ha_samples && first.label(&limits.ha_replica_label).is_some() {
            let has_cluster = first.label(&limits.ha_cluster_label).is_some()
                || HaSender::of(tenant, &limits, &first).is_some();
            return (!has_cluster).then(|| lacks_cluster(&limits));
        }
        let origins = &self.distributor.cache().origins;
        self.pair_detector.check(tenant, &first, origins, Instant::now(), |replica| {
            let routes = self.distributor.followed_routes();
            let cache = self.distributor.cache().view(tenant, &routes, false);
            replica.is_of_all(source, &cache).unwrap_or(false)
        })
    }
}

impl WriteOutcome {
    /// The response to a request that another replica has brought.
    pub(super) fn of_duplicate(sent: Written) -> Self {
        Self { sent, written: Some(sent), ..Self::default() }
    }
}

impl ShownPair {
    fn new((pair, status): (HaPair, HaPairStatus), now_ms: TimestampMs) -> Self {
        let HaPairStatus { election, silence, .. } = status;
        let silent_ms = millis(silence);
        Self {
            cluster: pair.cluster.to_string(),
            replica: election.replica.to_string(),
            elected_at: rfc3339(election.since_ms),
            last_seen: rfc3339(now_ms.saturating_sub(silent_ms)),
            elections: election.term,
        }
    }
}

/// Who sends a request, if it is of an HA pair. Of 1.0 the front tells that, mostly.
fn find_sender(
    version: Version,
    tenant: &TenantId,
    limits: &TenantLimits,
    buffers: &mut RequestBuffers,
) -> Result<Option<HaSender>, Failure> {
    if version == Version::V1
        && let Some(front) = decompress_front(&buffers.compressed, FRONT_BYTES)
        && let Some(first) = FirstSeries::read(version, &front)
    {
        return Ok(HaSender::of(tenant, limits, &first));
    }
    let first = FirstSeries::read(version, buffers.decompressed()?.0);
    Ok(first.and_then(|first| HaSender::of(tenant, limits, &first)))
}

/// Which replica of each HA pair of a tenant is stored.
pub(super) async fn status(State(handler): State<Arc<WriteApi>>, request: Request) -> Response {
    let tenant = tenant::of(&request, handler.config.tenancy_enabled);
    drop(request);
    api(match tenant {
        Ok(tenant) => handler.shown_pairs(&tenant).await,
        Err(failure) => Err(failure),
    })
}
