//! The size of the series cache and its avoidable misses, as metrics.

use std::fmt;
use std::sync::Weak;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

use super::Distributor;

/// Asks the series cache for its size when `/metrics` is read.
#[derive(Debug)]
pub(crate) struct CacheSizeCollector(pub(crate) Weak<Distributor>);

impl Collector for CacheSizeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(distributor) = self.0.upgrade() else { return Ok(()) };
        let size = distributor.cache().size();
        for (name, help, unit, value) in [
            ("series_cache_entries", "Series in the series cache", None, size.entries),
            (
                "series_cache_size",
                "Memory used by the series cache",
                Some(&Unit::Bytes),
                size.bytes,
            ),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            let descriptor = encoder.encode_descriptor(name, help, unit, gauge.metric_type())?;
            gauge.encode(descriptor)?;
        }
        let name = "series_cache_relearned";
        let help = "Cache misses of series that were already stored, estimated";
        let counter = ConstCounter::new(distributor.cache().relearned());
        counter.encode(encoder.encode_descriptor(name, help, None, counter.metric_type())?)
    }
}
