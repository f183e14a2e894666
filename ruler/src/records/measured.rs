//! Measures how long it takes until records are committed. Whoever waits for that delays alerts and notifications.

use std::sync::Arc;

use async_trait::async_trait;
use cluster::records::{RecordEvent, RecordSet, RecordWrite, RecordWriteError, Records};
use futures::stream::BoxStream;
use model::Failure;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tokio::time::Instant;

/// Upper bounds of the duration's buckets, in seconds.
const BUCKETS_S: [f64; 11] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0];

/// Records whose writes are measured.
#[derive(Debug)]
pub(crate) struct MeasuredRecords {
    records: Arc<dyn Records>,
    writes: Histogram,
}

impl MeasuredRecords {
    /// Registers the metric; once a process.
    pub(crate) fn new(records: &Arc<dyn Records>, registry: &mut Registry) -> Arc<Self> {
        let writes = Histogram::new(BUCKETS_S);
        registry.register_with_unit(
            "varve_records_write_duration",
            "Time until changes of rules, alerts, silences and notifications are committed",
            Unit::Seconds,
            writes.clone(),
        );
        Arc::new(Self { records: Arc::clone(records), writes })
    }
}

#[async_trait]
impl Records for MeasuredRecords {
    async fn read(&self, prefix: &str) -> Result<RecordSet, Failure> {
        self.records.read(prefix).await
    }

    async fn write(&self, write: RecordWrite) -> Result<u64, RecordWriteError> {
        let begun = Instant::now();
        let written = self.records.write(write).await;
        self.writes.observe(begun.elapsed().as_secs_f64());
        written
    }

    fn follow(&self, prefix: &str) -> BoxStream<'static, RecordEvent> {
        self.records.follow(prefix)
    }
}
