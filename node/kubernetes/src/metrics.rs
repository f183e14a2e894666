//! The status of this process as metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::status::{KubernetesStatus, ObjectState};

/// The most objects that get a series of their own.
const NAMED_OBJECTS_MAX: usize = 1_000;

/// Reads the current status whenever the metrics are scraped.
#[derive(Debug, Clone, Default)]
pub(crate) struct StatusMetrics(Arc<Mutex<Arc<KubernetesStatus>>>);

impl StatusMetrics {
    pub(crate) fn set(&self, status: &Arc<KubernetesStatus>) {
        *self.0.lock() = Arc::clone(status);
    }
}

impl Collector for StatusMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let status = Arc::clone(&self.0.lock());
        let mut counts = BTreeMap::new();
        for object in &status.objects {
            *counts.entry((object.id.kind, object.state)).or_insert(0_i64) += 1;
        }
        let help = "Objects of the Prometheus Operator that this process reads, by kind and state";
        let name = "varve_kubernetes_objects";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for ((kind, state), count) in counts {
            let kind = kind.to_string();
            let labels = [("kind", kind.as_str()), ("state", state.name())];
            ConstGauge::new(count).encode(family.encode_family(&labels)?)?;
        }

        let help = "1 for each object of the Prometheus Operator that is invalid or not supported";
        let name = "varve_kubernetes_object_rejected";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let rejected = status.objects.iter().filter(|it| it.state != ObjectState::Active);
        for object in rejected.take(NAMED_OBJECTS_MAX) {
            let kind = object.id.kind.to_string();
            let labels = [
                ("kind", kind.as_str()),
                ("object_namespace", object.id.namespace.as_str()),
                ("name", object.id.name.as_str()),
            ];
            ConstGauge::new(1_i64).encode(family.encode_family(&labels)?)?;
        }

        let help = "1 while objects of this kind may be missing or out of date, because they cannot be listed";
        let name = "varve_kubernetes_watch_failing";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for kind in &status.kinds {
            let name = kind.kind.to_string();
            let labels = [("kind", name.as_str())];
            ConstGauge::new(i64::from(kind.is_failing())).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
