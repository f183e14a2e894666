//! What is counted of pages, as Prometheus counts it where it does.

use cluster::RejectReason;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::PageError;
use crate::rejections::{Reason, Rejections};

/// Counters of scraped pages.
#[derive(Debug, Default)]
pub(crate) struct PageMetrics {
    body_limit: Counter,
    sample_limit: Counter,
    bucket_limit: Counter,
    label_limits: Counter,
    duplicates: Counter,
    out_of_bounds: Counter,
    out_of_order: Counter,
    pub(super) dropped_pages: Counter,
    held_bytes: Gauge,
}

impl PageMetrics {
    /// Registers everything; once a process.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let target = registry.sub_registry_with_prefix("prometheus_target");
        for (name, help, counter) in [
            (
                "scrapes_exceeded_body_size_limit",
                "Scrapes that failed because of body_size_limit",
                &self.body_limit,
            ),
            (
                "scrapes_exceeded_sample_limit",
                "Scrapes that failed because of sample_limit",
                &self.sample_limit,
            ),
            (
                "scrapes_exceeded_native_histogram_bucket_limit",
                "Scrapes that failed because of native_histogram_bucket_limit",
                &self.bucket_limit,
            ),
            (
                "scrape_pool_exceeded_label_limits",
                "Scrapes that failed because of a label limit",
                &self.label_limits,
            ),
            (
                "scrapes_sample_duplicate_timestamp",
                "Scraped samples not stored because their series has another value at that time",
                &self.duplicates,
            ),
            (
                "scrapes_sample_out_of_bounds",
                "Scraped samples not stored because they are too far in the future",
                &self.out_of_bounds,
            ),
            (
                "scrapes_sample_out_of_order",
                "Scraped samples not stored because they are too old",
                &self.out_of_order,
            ),
        ] {
            target.register(name, help, counter.clone());
        }
        let scrape = registry.sub_registry_with_prefix("varve_scrape");
        scrape.register(
            "dropped_pages",
            "Scrapes whose samples were lost because no ingester accepted them in time",
            self.dropped_pages.clone(),
        );
        scrape.register_with_unit(
            "held",
            "Compressed size of scraped pages buffered for ingesters",
            Unit::Bytes,
            self.held_bytes.clone(),
        );
    }

    /// Counts a page that has failed.
    pub(super) fn count_error(&self, error: &PageError) {
        match error {
            PageError::BodyLimit => self.body_limit.inc(),
            PageError::SampleLimit => self.sample_limit.inc(),
            PageError::BucketLimit => self.bucket_limit.inc(),
            PageError::LabelLimit(_) => self.label_limits.inc(),
            _ => 0,
        };
    }

    /// Counts samples whose series came twice in a page.
    pub(super) fn count_duplicates(&self, samples: u64) {
        self.duplicates.inc_by(samples);
    }

    /// Counts samples that ingesters have not stored.
    pub(super) fn count_rejections(&self, rejections: &Rejections) {
        for (reason, samples) in rejections.by_reason() {
            let counter = match reason {
                Reason::Ingester(RejectReason::DuplicateTimestamp) => &self.duplicates,
                Reason::Ingester(RejectReason::TooFarInFuture) => &self.out_of_bounds,
                Reason::Ingester(RejectReason::TooOld) => &self.out_of_order,
                _ => continue,
            };
            counter.inc_by(samples);
        }
    }

    pub(super) fn set_held_bytes(&self, bytes: usize) {
        self.held_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
