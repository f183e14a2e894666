//! Scraped pages through the whole store.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use cluster::IngesterClient;
use config::scrape_job::{HistogramSettings, PageLimits, PageSettings};
use config::sections::global::ValidationScheme;
use flate2::Compression;
use flate2::write::GzEncoder;
use model::TenantId;
use model::relabel::LabelMap;
use tokio::runtime::{Builder, Runtime};

use crate::exposition::Format;
use crate::scrape::page::{Page, PageStore, Scrape, StorageLoss, TargetMemory};
use crate::{Config, Gateway};

/// One target that exposes the same page each time.
#[derive(Debug)]
pub struct Pages {
    runtime: Runtime,
    context: Context,
    store: Arc<PageStore>,
    memory: TargetMemory,
    page: Page,
    at_ms: i64,
}

impl Pages {
    /// A gateway that sends to `client`, and a target that exposes `text`, compressed.
    #[must_use]
    pub fn new(client: Arc<dyn IngesterClient>, text: &str) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let context = Context::system();
        let gateway = Gateway::new(Config::default(), &context, client).expect("a valid config");
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(text.as_bytes()).expect("memory takes all");
        let body = Bytes::from(encoder.finish().expect("memory takes all"));
        let labels = [("instance", "127.0.0.1:9100"), ("job", "node")];
        let labels: LabelMap =
            labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let settings = PageSettings {
            honors_labels: false,
            honors_timestamps: true,
            tracks_timestamps_staleness: false,
            relabel: Arc::new([]),
            names: ValidationScheme::Utf8,
            limits: PageLimits::default(),
            histograms: HistogramSettings::default(),
            has_extra_metrics: false,
            reads_created_lines: false,
        };
        Self {
            runtime: runtime.expect("a runtime"),
            store: gateway.pages(),
            context,
            memory: TargetMemory::new(TenantId::anonymous(), &labels, &settings),
            page: Page { body, is_gzip: true, format: Format::Text },
            at_ms: 1_700_000_000_000,
        }
    }

    /// Stores the page, and waits for its ack; returns the number of samples.
    pub fn scrape(&mut self) -> u64 {
        self.at_ms += 15_000;
        let scrape = Scrape {
            at_ms: self.at_ms,
            duration: Duration::ZERO,
            timeout: Duration::from_secs(10),
            body_bytes_max: 0,
            page: Ok(self.page.clone()),
            loss: StorageLoss::default(),
        };
        self.runtime.block_on(async {
            let report = self.store.store(&mut self.memory, scrape).await;
            while !self.context.tasks.running().is_empty() {
                tokio::time::advance(Duration::from_millis(100)).await;
            }
            report.scraped
        })
    }
}
