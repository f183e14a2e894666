//! Metrics, by entry of the file. They are collected from the current entries, so a removed source leaves no series.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::TypedMetric;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::Endpoint;
use crate::registry::{Entry, Shared};
use crate::status::Health;

/// Shared by the endpoints of an entry.
#[derive(Debug, Default)]
pub(crate) struct SourceCounters {
    pub(crate) source: String,
    pub(crate) requests: Counter,
    pub(crate) failures: Counter,
    pub(crate) probe_failures: Counter,
    pub(crate) received_bytes: Counter,
    pub(crate) seconds: Counter<f64, AtomicU64>,
}

/// Weak, because discovery refers to the registry that owns this.
#[derive(Debug)]
pub(crate) struct SourceMetrics(pub(crate) Weak<Shared>);

struct Families<'a, 'e> {
    encoder: DescriptorEncoder<'e>,
    entries: &'a [Entry],
}

impl SourceCounters {
    pub(crate) fn new(source: &str) -> Arc<Self> {
        Arc::new(Self { source: source.to_owned(), ..Self::default() })
    }
}

impl Collector for SourceMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(shared) = self.0.upgrade() else { return Ok(()) };
        let state = shared.state.lock();
        let mut families = Families { encoder, entries: &state.entries };
        let help = "Completed requests to the endpoints of a query source.";
        families.add("varve_source_requests", help, |it| it.counters.requests.clone())?;
        let help = "Failed requests to the endpoints of a query source.";
        families.add("varve_source_request_failures", help, |it| it.counters.failures.clone())?;
        let help = "Total duration of the requests to a query source.";
        families.add("varve_source_request_seconds", help, |it| it.counters.seconds.clone())?;
        let help = "Bytes received from a query source.";
        families
            .add("varve_source_received_bytes", help, |it| it.counters.received_bytes.clone())?;
        let help = "Failed background probes of the endpoints of a query source.";
        families
            .add("varve_source_probe_failures", help, |it| it.counters.probe_failures.clone())?;
        let help = "0 if a query source has no endpoints, or one is down that no other replaces, otherwise 1.";
        families.add("varve_source_up", help, |it| {
            ConstGauge::new(i64::from(
                it.sources.iter().all(|source| Health::of(source) != Health::Down),
            ))
        })?;
        let help = "Listed or discovered endpoints of a query source.";
        families.add("varve_source_endpoints", help, |it| count_endpoints(it, |_| true))?;
        let help = "Endpoints of a query source whose last request or probe failed.";
        families.add("varve_source_endpoints_down", help, |it| {
            count_endpoints(it, Endpoint::has_failed)
        })
    }
}

fn count_endpoints(entry: &Entry, is_counted: impl Fn(&Endpoint) -> bool) -> ConstGauge {
    let endpoints = entry.sources.iter().flat_map(|source| source.endpoints().unwrap_or_default());
    let count = endpoints.filter(|endpoint| is_counted(endpoint)).count();
    ConstGauge::new(i64::try_from(count).unwrap_or(i64::MAX))
}

impl Families<'_, '_> {
    fn add<M: EncodeMetric + TypedMetric>(
        &mut self,
        name: &str,
        help: &str,
        metric: impl Fn(&Entry) -> M,
    ) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, M::TYPE)?;
        for entry in self.entries {
            let labels = [("source", entry.counters.source.as_str())];
            metric(entry).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
