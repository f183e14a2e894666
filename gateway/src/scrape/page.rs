//! From what a target has answered to samples, markers and the report series.
//!
//! ```text
//!  body ─► unpack ─► read ─► samples ──┐
//!                     │                ├─► SampleSender ─► Distributor
//!  last page ─────► compare ─► markers ┘
//! ```
//!
//! The rules are Prometheus', to the letter: a page that fails stores nothing but its report and markers; a series that a page
//! no longer has is marked as ended; one that breaks a page leaves those before it as they are.

mod buckets;
mod compare;
mod idle_buffers;
mod labeled_target;
mod loss;
mod metadata;
mod metrics;
mod read;
mod samples;
mod sender;
mod source;
mod unpack;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chassis::Context;
use chassis::memory::MemoryExhausted;
use chassis::sizing::MachineDefaults;
use config::scrape_job::PageSettings;
use model::metadata::FamilyMetadata;
use model::relabel::LabelMap;
use model::sample::stale_nan;
use model::{TenantId, TimestampMs};
use tokio::time::Instant;

use self::compare::{ExposedPage, PageComparer, PageRoom, PendingScrape, Report};
use self::labeled_target::LabeledTarget;
pub(crate) use self::loss::StorageLoss;
use self::metadata::families;
use self::metrics::PageMetrics;
use self::read::PageRead;
use self::sender::{ReadScrape, SampleSender, SenderParts};
use self::unpack::unpack;
use crate::config::Config;
use crate::distribute::Distributor;
use crate::exposition::Format;
use crate::metrics::GatewayMetrics;

/// How often a target's metadata is stored; often enough for ingesters to know that it is still there.
const METADATA_INTERVAL: Duration = Duration::from_secs(60);

/// The series that each scrape reports.
const REPORT: [&str; 5] = [
    "up",
    "scrape_duration_seconds",
    "scrape_samples_scraped",
    "scrape_samples_post_metric_relabeling",
    "scrape_series_added",
];

/// What `extra_scrape_metrics` adds to them.
const EXTRA_REPORT: [&str; 3] =
    ["scrape_timeout_seconds", "scrape_sample_limit", "scrape_body_size_bytes"];

/// Stores pages: looks their series up, relabels new ones, marks those that have ended, and sends the samples of many
/// targets together.
#[derive(Debug)]
pub(crate) struct PageStore {
    comparer: Arc<PageComparer>,
    sender: Arc<SampleSender>,
    metrics: Arc<PageMetrics>,
}

/// What is remembered of a target from one scrape to the next: its labels, and what it exposed last, as it came.
#[derive(Debug)]
pub(crate) struct TargetMemory {
    target: Arc<LabeledTarget>,
    /// Whose series queries may still show.
    exposed: Option<ExposedPage>,
    /// The last page that was whole, and not empty.
    last: Option<ExposedPage>,
    /// Whose report series the last scrape has written.
    reported: Option<Arc<LabeledTarget>>,
    metadata_sent: Option<Instant>,
}

/// What has come of asking a target.
#[derive(Debug)]
pub(crate) struct Scrape {
    /// The instant of the grid, or the moment of the request if that was too late.
    pub(crate) at_ms: TimestampMs,
    /// From the request to the end of the body.
    pub(crate) duration: Duration,
    /// How long it might have taken.
    pub(crate) timeout: Duration,
    /// `body_size_limit`; 0 for none.
    pub(crate) body_bytes_max: u64,
    /// Why there is no page, or the page.
    pub(crate) page: Result<Page, PageError>,
    /// Where to report samples that turn out not to be stored.
    pub(crate) loss: StorageLoss,
}

/// The body of an answer.
#[derive(Debug, Clone)]
pub(crate) struct Page {
    pub(crate) body: Bytes,
    pub(crate) is_gzip: bool,
    pub(crate) format: Format,
}

/// What `/api/v1/targets` and the metrics tell of a scrape.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ScrapeReport {
    /// Why `up` is 0.
    pub(crate) error: Option<String>,
    pub(crate) scraped: u64,
    pub(crate) kept: u64,
    pub(crate) added: u64,
    /// Bytes of the page, unpacked.
    pub(crate) page_bytes: u64,
}

/// Why a scrape has failed, in Prometheus' words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PageError {
    /// The target has not answered with a page.
    #[error("{0}")]
    NoPage(String),
    #[error("body size limit exceeded")]
    BodyLimit,
    #[error("body has more than {limit} bytes, the limit of --gateway.in-flight-bytes-max")]
    NoRoom { limit: usize },
    #[error("page is too large: {0}; add memory, or have the target expose less")]
    Memory(#[from] MemoryExhausted),
    #[error("{0}")]
    Damaged(&'static str),
    #[error("{0}")]
    Syntax(String),
    /// A series has no name, or one that is not valid.
    #[error("{0}")]
    Labels(String),
    /// A series has too many labels, or too long ones.
    #[error("{0}")]
    LabelLimit(String),
    #[error("sample limit exceeded")]
    SampleLimit,
    #[error("histogram bucket limit exceeded")]
    BucketLimit,
}

impl PageStore {
    /// A store that sends to `distributor`; registers its metrics.
    pub(crate) fn new(
        config: &Config,
        context: &Context,
        distributor: &Arc<Distributor>,
        gateway_metrics: &Arc<GatewayMetrics>,
    ) -> Self {
        let metrics = Arc::new(PageMetrics::default());
        metrics.register(&mut context.metrics.lock());
        let comparer = Arc::new(PageComparer::new(
            Arc::clone(distributor),
            config.in_flight_bytes_max,
            context.memory.clone(),
        ));
        let defaults = MachineDefaults::within(context.memory.limit_bytes());
        let sender = Arc::new(SampleSender::new(SenderParts {
            distributor: Arc::clone(distributor),
            comparer: Arc::clone(&comparer),
            tasks: context.tasks.clone(),
            gateway_metrics: Arc::clone(gateway_metrics),
            metrics: Arc::clone(&metrics),
            write_timeout: Duration::from_millis(config.write_timeout_ms),
            waiting_bytes_max: (config.scrape_held_bytes_max)
                .unwrap_or(defaults.held_scrapes_bytes),
            resends_max: defaults.scrape_resends,
        }));
        Self { comparer, sender, metrics }
    }

    /// Stores a scrape, with its report series. Returns once the page is read; samples are sent soon after, together with those
    /// of other targets, and again until they are stored.
    pub(crate) async fn store(&self, memory: &mut TargetMemory, scrape: Scrape) -> ScrapeReport {
        let start = Instant::now();
        let mut pending = memory.begin(scrape.at_ms, scrape.loss.clone());
        let before = memory.exposed.iter().chain(&memory.last);
        let expected = before.map(|page| page.bytes).max().unwrap_or_default();
        let room = PageRoom { bytes_max: scrape.body_bytes_max, bytes: expected + expected / 8 };
        let read = match &scrape.page {
            Ok(page) => self.comparer.read_new(&pending, page, room).await,
            Err(error) => Err(error.clone()),
        };
        let now = read.as_ref().ok();
        let compared = self.comparer.compare(&pending, now, memory.last.as_ref()).await;
        let error = read.as_ref().map_or_else(Some, |read| read.error.as_ref());
        let report = ScrapeReport {
            error: error.map(PageError::to_string),
            scraped: now.map_or(0, |now| now.scraped),
            kept: now.map_or(0, |now| now.kept),
            added: compared.added,
            page_bytes: now.map_or(0, |now| now.samples.body.len() as u64),
        };
        if let Some(error) = error {
            self.metrics.count_error(error);
        }
        self.metrics.count_duplicates(now.map_or(0, |now| now.duplicates));
        let is_over = error == Some(&PageError::BodyLimit);
        let duration = scrape.duration + start.elapsed();
        let mut values = report_values(&report, duration);
        if memory.target.settings.has_extra_metrics {
            let body_bytes = if is_over { -1.0 } else { number(report.page_bytes) };
            let limit = number(memory.target.settings.limits.samples);
            let extra = [scrape.timeout.as_secs_f64(), limit, body_bytes];
            values.extend(EXTRA_REPORT.into_iter().zip(extra));
        }
        pending.reports.push(Report { target: Arc::clone(&memory.target), values });
        // What is not needed to send it once more is not kept.
        let is_stored = error.is_none() && report.page_bytes > 0;
        pending.page = scrape.page.ok().filter(|_| now.is_some());
        pending.page_bytes = now.map_or(0, |now| now.samples.body.len());
        memory.remember(&pending, now);
        if compared.ended.is_none() {
            pending.before = None;
            pending.page = pending.page.filter(|_| is_stored);
        }
        let samples = self.comparer.collect(&pending, read.ok(), compared.ended);
        self.sender.add(ReadScrape { scrape: pending, samples });
        report
    }

    /// Marks all series of a target that is gone.
    pub(crate) async fn end(&self, mut memory: TargetMemory, at_ms: TimestampMs) {
        let reported = memory.reported.take();
        let mut pending = memory.begin(at_ms, StorageLoss::default());
        pending.reports.extend(reported.map(Report::ended));
        let compared = self.comparer.compare(&pending, None, None).await;
        let samples = self.comparer.collect(&pending, None, compared.ended);
        self.sender.add(ReadScrape { scrape: pending, samples });
    }
}

impl TargetMemory {
    /// Nothing is known of the target. `labels` are its own, after relabeling; hidden ones are ignored.
    pub(crate) fn new(tenant: TenantId, labels: &LabelMap, settings: &PageSettings) -> Self {
        Self {
            target: Arc::new(LabeledTarget::new(tenant, labels, settings)),
            exposed: None,
            last: None,
            reported: None,
            metadata_sent: None,
        }
    }

    /// Goes on with other labels or settings. Series that the target no longer has by them are marked by its next scrape.
    pub(crate) fn change(&mut self, tenant: TenantId, labels: &LabelMap, settings: &PageSettings) {
        self.target = Arc::new(LabeledTarget::new(tenant, labels, settings));
    }

    /// What the last whole page says about its metric families.
    pub(crate) fn metadata(&self) -> Vec<FamilyMetadata> {
        let Some(ExposedPage { page, bytes, .. }) = &self.last else { return Vec::new() };
        let mut body = Vec::new();
        match unpack(page, *bytes, &mut body) {
            Ok(()) => families(&body, page.format),
            Err(_) => Vec::new(),
        }
    }

    /// A scrape that has nothing to store yet but the end of what went on before.
    fn begin(&mut self, at_ms: TimestampMs, loss: StorageLoss) -> PendingScrape {
        let target = Arc::clone(&self.target);
        let has_metadata =
            self.metadata_sent.is_none_or(|sent| sent.elapsed() >= METADATA_INTERVAL);
        let reported = self.reported.replace(Arc::clone(&target));
        let renamed = reported.filter(|reported| !reported.has_labels_of(&target));
        PendingScrape {
            target,
            at_ms,
            page: None,
            before: self.exposed.clone(),
            reports: renamed.into_iter().map(Report::ended).collect(),
            has_metadata,
            page_bytes: 0,
            loss,
        }
    }

    /// Notes what queries may show from now on.
    fn remember(&mut self, scrape: &PendingScrape, read: Option<&PageRead>) {
        self.exposed = scrape.page.as_ref().zip(read).map(|(page, read)| ExposedPage {
            target: Arc::clone(&self.target),
            page: page.clone(),
            order: read.samples.order(),
            bytes: read.samples.body.len(),
        });
        if read.is_some_and(|read| read.error.is_none() && !read.samples.body.is_empty()) {
            self.last.clone_from(&self.exposed);
            if scrape.has_metadata {
                self.metadata_sent = Some(Instant::now());
            }
        }
    }
}

impl Report {
    /// Markers for the report series of a target.
    fn ended(target: Arc<LabeledTarget>) -> Self {
        let extra = if target.settings.has_extra_metrics { &EXTRA_REPORT[..] } else { &[] };
        let values = REPORT.iter().chain(extra).map(|name| (*name, stale_nan())).collect();
        Self { target, values }
    }
}

fn report_values(report: &ScrapeReport, duration: Duration) -> Vec<(&'static str, f64)> {
    let up = if report.error.is_none() { 1.0 } else { 0.0 };
    let counts = [report.scraped, report.kept, report.added].map(number);
    let values = [up, duration.as_secs_f64(), counts[0], counts[1], counts[2]];
    REPORT.into_iter().zip(values).collect()
}

#[expect(clippy::cast_precision_loss, reason = "counts of a page are far below 2^53")]
const fn number(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests;
