//! The handler of writes: paths, methods, media types, tenants and limits; then decode, call, answer.
//!
//! Statuses and texts are those of `client_golang`'s remote-write handler, which Prometheus and the
//! compliance suite use, so that senders behave as they do with Prometheus.

mod body;
mod buffers;
mod decompression;
mod ha_pairs;
pub(crate) mod lines;
mod media_type;
pub(crate) mod otlp;
mod permanent;
mod plain;
mod rate;
mod rejection_log;
mod response;
pub(crate) mod targets;
mod warnings;

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ::otlp::MergeDetector;
use async_trait::async_trait;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use chassis::access::Right;
use chassis::server::check_web_page;
use chassis::{Context, Routes, tenant};
use cluster::{Append, Appended, TimeSeries, Written};
use model::failure::FailureCause;
use model::forwarded::FORWARDED_BY_HEADER;
use model::{Failure, FailureKind, TenantId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::append::TimeSeriesSource;
use crate::batch::BatchSource;
use crate::config::{Config, RequestSizes};
use crate::distribute::sharder::PartitionBuffers;
use crate::distribute::{Distributor, WriteOutcome};
use crate::ha_pairs::HaTracker;
use crate::ha_pairs::replica_label::WithoutReplicaLabel;
use crate::ha_pairs::suggestion::PairDetector;
use crate::metrics::GatewayMetrics;
use crate::otlp::CurrentOptions;
use crate::remote_write::recent_metadata::RecentMetadata;
use crate::remote_write::{RequestLimits, Version, decoder};
use buffers::{BufferPool, RequestBuffers};
use decompression::Codec;
use ha_pairs::{Admission, ElectedReplica};
use plain::Received;
use rate::Rates;
use rejection_log::{RejectionLog, Sender};
use response::RequestError;
use warnings::WarningStatus;

/// Where senders of remote write send: Prometheus', Mimir's and Thanos' path, and VictoriaMetrics'
/// and Cortex' old one.
const WRITE_PATHS: [&str; 4] =
    ["/api/v1/write", "/api/v1/push", "/api/v1/receive", "/prom/remote/write"];

/// Everything that a request needs.
#[derive(Debug)]
pub(crate) struct WriteApi {
    config: Config,
    distributor: Arc<Distributor>,
    in_flight: Arc<Semaphore>,
    pub(crate) metrics: Arc<GatewayMetrics>,
    rates: Rates,
    rule_rates: Rates,
    rejections: RejectionLog,
    warning_status: WarningStatus,
    recent_metadata: RecentMetadata,
    pub(crate) otlp_options: CurrentOptions,
    merge_detector: Mutex<MergeDetector>,
    buffers: BufferPool,
    /// Knows which replicas of HA pairs are stored, once there is somebody to ask.
    pub(crate) ha_pairs: OnceLock<Arc<HaTracker>>,
    pair_detector: PairDetector,
}

impl WriteApi {
    pub(crate) fn new(
        config: Config,
        distributor: Arc<Distributor>,
        in_flight: Arc<Semaphore>,
        metrics: Arc<GatewayMetrics>,
        context: &Context,
    ) -> Self {
        Self {
            rates: Rates::new(distributor.limits().clone()),
            rule_rates: Rates::for_rules(distributor.limits().clone()),
            rejections: RejectionLog::new(context.tasks.clone()),
            warning_status: WarningStatus::new(context),
            recent_metadata: RecentMetadata::default(),
            otlp_options: CurrentOptions::new(&config),
            merge_detector: Mutex::default(),
            buffers: BufferPool::default(),
            ha_pairs: OnceLock::new(),
            pair_detector: PairDetector::new(),
            config,
            distributor,
            in_flight,
            metrics,
        }
    }

    async fn write(
        &self,
        request: Request,
        version: Result<Version, Failure>,
        tenant: Result<TenantId, Failure>,
    ) -> Result<WriteOutcome, RequestError> {
        if request.method() != Method::POST {
            return Err(RequestError::Method);
        }
        check_web_page(request.headers(), self.config.cors_origin.as_ref())?;
        let (version, tenant) = (version?, tenant?);
        self.check_origin(request.headers())?;
        let declares_zstd = media_type::declares_zstd(request.headers());
        let ignored = [self.tenant_warning(&request), warnings::extra_label(&request)];
        let address = Sender::of(&request, None).address;
        let mut received = self.read(request, tenant, self.config.sizes()).await?;
        let Received { tenant, buffers, lease } = &mut received;
        let stored = self.store(version, address, tenant, lease, buffers).await;
        let mut outcome = stored.map_err(|failure| {
            match declares_zstd && failure.is(FailureCause::NotSnappy) {
                true => Codec::Zstd.invalid("it has no zstd frame"),
                false => failure,
            }
        })?;
        outcome.warnings.extend(ignored.into_iter().flatten());
        Ok(outcome)
    }

    /// Reads the body as it is sent, unless the tenant has exceeded its rate.
    async fn read(
        &self,
        request: Request,
        tenant: TenantId,
        sizes: RequestSizes,
    ) -> Result<Received<'_>, RequestError> {
        self.rates.check(&tenant).map_err(|too_fast| {
            self.metrics.count_limited(&tenant, rate::TOO_FAST);
            if let Some(tracker) = self.ha_pairs.get() {
                tracker.audit.lock().note_limited(&tenant, Instant::now());
            }
            RequestError::TooFast(too_fast)
        })?;
        // Dropped after the buffers, so that no other request gets their memory before it is freed.
        let mut lease = body::Lease::new(&self.in_flight, self.config.in_flight_bytes_max);
        let mut buffers = self.buffers.borrow();
        let limits = body::BodyLimits {
            bytes_max: sizes.sent_bytes_max,
            timeout: Duration::from_millis(self.config.body_timeout_ms),
        };
        body::read(request, limits, &mut lease, &mut buffers.compressed).await?;
        Ok(Received { tenant, buffers, lease })
    }

    /// Refuses what this cluster has forwarded: it would go round for ever, as a duplicate of itself.
    fn check_origin(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let mut clusters = headers.get_all(FORWARDED_BY_HEADER).iter();
        if self.config.cluster.is_empty() || !clusters.any(|it| *it == *self.config.cluster) {
            return Ok(());
        }
        let text = "this cluster has forwarded the request itself: its remote_write points to one of its own nodes";
        Err(Failure::new(FailureKind::Invalid, "err-varve-forwarded-to-itself", text))
    }

    async fn store(
        &self,
        version: Version,
        address: Option<IpAddr>,
        tenant: &TenantId,
        lease: &mut body::Lease<'_>,
        buffers: &mut RequestBuffers,
    ) -> Result<WriteOutcome, Failure> {
        let decoded_bytes = buffers.measure(self.config.sizes().decoded_bytes_max, lease).await?;
        self.metrics.count_bytes(buffers.compressed.len(), decoded_bytes);
        let replica = match self.admit(version, address, tenant, buffers).await? {
            Admission::Duplicate(sent) => return Ok(WriteOutcome::of_duplicate(sent)),
            Admission::Elected(replica) => Some(replica),
            Admission::Unchanged => None,
        };
        self.store_as(replica.as_ref(), version, tenant, lease, buffers).await
    }

    /// Stores a request as one of this replica of an HA pair, if it is one.
    async fn store_as(
        &self,
        replica: Option<&ElectedReplica>,
        version: Version,
        tenant: &TenantId,
        lease: &mut body::Lease<'_>,
        buffers: &mut RequestBuffers,
    ) -> Result<WriteOutcome, Failure> {
        let (body, v2, partitions) = buffers.decompressed()?;
        let mut reserve = |bytes| lease.extend(bytes);
        let limits = self.request_limits(tenant);
        let recent = &self.recent_metadata;
        let mut source = decoder(version, body, limits, v2, recent, &mut reserve)?;
        let relay_warning = self.relay_warning(tenant, &mut *source);
        let mut pair_warning = None;
        match replica {
            None => pair_warning = self.pair_warning(version, tenant, body, &mut *source),
            Some(ElectedReplica { label, covered_ms, .. }) => {
                source = Box::new(WithoutReplicaLabel { source, label, covered_ms: *covered_ms });
            }
        }
        let mut outcome = self.distribute(tenant, &mut *source, partitions, lease).await?;
        drop(source);
        outcome.warnings.extend(relay_warning.or(pair_warning));
        if let (Some(replica), Some(tracker)) = (replica, self.ha_pairs.get()) {
            tracker.note_stored(&replica.pair, partitions.newest_ms());
        }
        self.recent_metadata.add(&mut v2.metadata);
        Ok(outcome)
    }

    /// Stores what `source` has, in the time that a write may take.
    async fn distribute(
        &self,
        tenant: &TenantId,
        source: &mut dyn BatchSource,
        partitions: &mut PartitionBuffers,
        lease: &mut body::Lease<'_>,
    ) -> Result<WriteOutcome, Failure> {
        let mut reserve = |bytes| lease.extend(bytes);
        let timeout = Duration::from_millis(self.config.write_timeout_ms);
        let rates = if source.uses_reserve() { &self.rule_rates } else { &self.rates };
        let written = self.distributor.write(tenant, source, partitions, &mut reserve);
        let outcome =
            tokio::time::timeout(timeout, written).await.map_err(|_| self.too_slow())??;
        outcome.record(tenant, &self.metrics);
        rates.charge(tenant, outcome.samples() - outcome.dropped.samples());
        Ok(outcome)
    }

    fn request_limits(&self, tenant: &TenantId) -> RequestLimits {
        let buckets_max = self.distributor.limits().of(tenant).histogram_buckets_max();
        RequestLimits { samples_max: self.config.request_samples_max, buckets_max }
    }

    /// Reports the warnings about a stored request, and logs what was rejected of it.
    fn log(&self, sender: &Sender, outcome: &WriteOutcome) {
        self.report_warnings(sender, &outcome.warnings);
        let Some(first) = outcome.rejections.first() else { return };
        for (reason, samples) in outcome.rejections.failing() {
            let text = if reason == first.reason { &*first.text } else { reason.id() };
            self.rejections.note(sender, reason.id(), samples, text);
        }
    }

    /// Logs why a request, or a part of it, was rejected.
    fn log_result(&self, sender: &Sender, result: Result<&WriteOutcome, &RequestError>) {
        match result.map_err(RequestError::reason) {
            Ok(outcome) => self.log(sender, outcome),
            Err(Some((reason, text))) => self.rejections.note(sender, reason, 0, &text),
            Err(None) => {}
        }
    }

    fn too_slow(&self) -> Failure {
        let text = format!(
            "write was not acknowledged within {} ms (--gateway.write-timeout-ms); some of it may \
             be stored, please retry",
            self.config.write_timeout_ms
        );
        Failure::new(FailureKind::Unavailable, "err-varve-write-timeout", text)
    }
}

/// Rule results come without a request, and have a reserve beyond the limits of senders.
#[async_trait]
impl Append for WriteApi {
    async fn append(&self, tenant: &TenantId, series: &[TimeSeries]) -> Result<Appended, Failure> {
        self.rule_rates.check(tenant).map_err(|too_fast| too_fast.rule_failure())?;
        let mut buffers = self.buffers.borrow();
        let mut source = TimeSeriesSource::new(series, self.request_limits(tenant).buckets_max);
        let mut appended = Appended { written: Some(Written::default()), ..Appended::default() };
        while source.begin_write() {
            let mut lease = body::Lease::new(&self.in_flight, self.config.in_flight_bytes_max);
            let partitions = &mut buffers.partitions;
            let outcome = self.distribute(tenant, &mut source, partitions, &mut lease).await?;
            outcome.add_to(&mut appended);
        }
        Ok(appended)
    }
}

/// The gateway's routes. Every method of remote write's comes here, to get its text.
pub(crate) fn router(handler: Arc<WriteApi>) -> Routes {
    let add = |routes: Routes<_>, path: &&str| routes.route(path, Right::Write, any(write));
    let routes = if handler.config.disables_otlp { Routes::new() } else { otlp::routes() };
    let routes =
        WRITE_PATHS.iter().filter(|_| !handler.config.disables_remote_write).fold(routes, add);
    let routes = routes.route("/api/v1/status/ha", Right::Read, get(ha_pairs::status));
    routes.with_state(handler)
}

async fn write(State(handler): State<Arc<WriteApi>>, request: Request) -> Response {
    if is_vmagent_handshake(&request) {
        return "1".into_response();
    }
    let tenant = tenant::of(&request, handler.config.tenancy_enabled);
    let sender = Sender::of(&request, tenant.as_ref().ok().cloned());
    let version = media_type::version(request.headers());
    // Who sends something else is answered as senders of 1.0 are.
    let answered_as = version.as_ref().copied().unwrap_or(Version::V1);
    let result = handler.write(request, version, tenant).await;
    handler.log_result(&sender, result.as_ref());
    let response = match result {
        Ok(outcome) => response::of_outcome(&outcome, answered_as),
        Err(error) => response::of_error(error, answered_as),
    };
    handler.metrics.count_request(response.status());
    response
}

/// Whether an older vmagent asks for the version of VictoriaMetrics' protocol. Version 1 is remote write with zstd.
fn is_vmagent_handshake(request: &Request) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    request.method() == Method::GET && parameters.any(|it| it.starts_with("get_vm_proto_version="))
}
