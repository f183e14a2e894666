//! How handing over goes, for metrics and whoever asks the node for its status.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use cluster_archive::ArchiveUse;
use model::{Day, Failure, PartitionId};
use parking_lot::{Mutex, RwLock};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

use super::lag::ArchiveLag;
use crate::partitions::LocalPartitionsView;

/// What has left, and what has not. Clones are the same.
#[derive(Debug, Clone)]
pub(crate) struct HandOverStatus {
    shipments: Counter,
    bytes: Counter,
    pub(super) failures: Counter,
    archived: Arc<AtomicI64>,
    pub(super) failure: Arc<RwLock<Option<String>>>,
    pub(super) store_failure: Arc<RwLock<Option<Failure>>>,
    shipment: Arc<Mutex<Option<ShipmentProgress>>>,
}

/// How far a node is with the shipment that it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShipmentProgress {
    /// Whose samples.
    pub partition: PartitionId,
    /// Of which day.
    pub day: Day,
    /// How many series were looked at.
    pub done: u64,
    /// How many there are.
    pub total: u64,
    /// When it began, in milliseconds since 1970.
    pub since_ms: i64,
}

/// A shipment that is being written. People see it until this is dropped.
#[derive(Debug)]
pub(super) struct ShownShipment<'a> {
    status: &'a HandOverStatus,
    progress: ShipmentProgress,
}

/// How far the archive is behind, computed when somebody asks: also while no store was ever reached.
#[derive(Debug)]
struct LagMetric {
    partitions: LocalPartitionsView,
    archived: Arc<AtomicI64>,
    archive: ArchiveUse,
    late_ms: i64,
}

impl HandOverStatus {
    /// Registers the metrics of `node`.
    pub(crate) fn register(
        registry: &mut Registry,
        partitions: LocalPartitionsView,
        archive: ArchiveUse,
        late_ms: i64,
    ) -> Self {
        let archived = Arc::new(AtomicI64::new(Day::NONE.0));
        let metrics = Self {
            shipments: Counter::default(),
            bytes: Counter::default(),
            failures: Counter::default(),
            archived: Arc::clone(&archived),
            failure: Arc::default(),
            store_failure: Arc::default(),
            shipment: Arc::default(),
        };
        registry.register_collector(Box::new(LagMetric { partitions, archived, archive, late_ms }));
        let registry = registry.sub_registry_with_prefix("varve_archive");
        registry.register(
            "shipments",
            "Objects with closed samples that this node has written for the archive",
            metrics.shipments.clone(),
        );
        registry.register_with_unit(
            "shipped",
            "Size of the objects that this node has written for the archive",
            Unit::Bytes,
            metrics.bytes.clone(),
        );
        registry.register(
            "hand_over_failures",
            "Failed attempts by this node to upload samples to the archive",
            metrics.failures.clone(),
        );
        metrics
    }

    /// Counts one shipment.
    pub(super) fn shipped(&self, bytes: u64) {
        self.shipments.inc();
        self.bytes.inc_by(bytes);
    }

    /// Shows people a shipment, which begins.
    pub(super) fn begin_shipment(
        &self,
        partition: PartitionId,
        day: Day,
        since_ms: i64,
    ) -> ShownShipment<'_> {
        let progress = ShipmentProgress { partition, day, done: 0, total: 0, since_ms };
        ShownShipment { status: self, progress }
    }

    /// What is being shipped, if anything.
    pub(crate) fn shipment(&self) -> Option<ShipmentProgress> {
        *self.shipment.lock()
    }

    /// Notes the newest day that the archive has.
    pub(super) fn set_archived(&self, day: Day) {
        self.archived.store(day.0, Ordering::Relaxed);
    }

    /// Why nothing leaves for now, if so.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.read().clone()
    }

    /// Why nothing leaves, if the store is the cause.
    pub(crate) fn store_failure(&self) -> Option<Failure> {
        self.store_failure.read().clone()
    }

    /// The newest day that the archive has, as far as this node knows.
    pub(crate) fn archived(&self) -> Day {
        Day(self.archived.load(Ordering::Relaxed))
    }
}

impl ShownShipment<'_> {
    /// So many of its series were looked at.
    pub(super) fn set(&mut self, done: usize, total: usize) {
        (self.progress.done, self.progress.total) = (done as u64, total as u64);
        *self.status.shipment.lock() = Some(self.progress);
    }
}

impl Drop for ShownShipment<'_> {
    fn drop(&mut self) {
        *self.status.shipment.lock() = None;
    }
}

impl Collector for LagMetric {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let archived = Day(self.archived.load(Ordering::Relaxed));
        let behind = || ArchiveLag::of(&self.partitions, archived, self.late_ms).behind_ms();
        let behind_ms = if self.archive.is_on() { behind() } else { 0 };
        let gauge = ConstGauge::new(behind_ms / 1_000);
        let help = "How far the newest archived samples lag behind schedule";
        let name = "varve_archive_behind_seconds";
        gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)
    }
}
