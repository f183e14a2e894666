//! One target: what it is asked, what is remembered of it, and how it is.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use axum::http::{HeaderMap, Method};
use bytes::Bytes;
use client::ClientRequest;
use config::scrape_job::PageSettings;
use model::relabel::LabelMap;
use model::{TenantId, TimestampMs};
use parking_lot::Mutex;
use xxhash_rust::xxh3::Xxh3;

use super::instants::Grid;
use super::job::ActiveJob;
use super::page::{PageStore, Scrape, ScrapeReport, StorageLoss, TargetMemory};
use super::target_labels::{TargetLabels, UNIX_SOCKET, label};
use super::url::target_url;

/// Something that is scraped. A change of its labels or of its job makes another one, which goes on with what this one
/// remembers.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) job: Arc<ActiveJob>,
    pub(super) labels: LabelMap,
    pub(super) grid: Grid,
    pub(super) timeout: Duration,
    pub(super) loss: StorageLoss,
    tenant: TenantId,
    page: PageSettings,
    headers: HeaderMap,
    /// Job name, a blank, and the URL: by this, gateways agree on who asks, and when.
    key: String,
    url_at: usize,
    /// The last instant at which this target is asked. Later ones are its successor's, if there is one.
    last_ms: AtomicI64,
    has_successor: AtomicBool,
    past: tokio::sync::Mutex<Past>,
    /// The target with the same URL that was there before, as long as nobody has taken its past.
    predecessor: Mutex<Option<Arc<Self>>>,
    health: Mutex<Health>,
}

/// By the labels, hidden ones too: within a job, two targets with the same ones are one.
pub(super) type TargetId = u128;

/// What is remembered of the pages of a target.
#[derive(Debug, Default)]
enum Past {
    /// It was not scraped here.
    #[default]
    Nothing,
    Known(TargetMemory),
    /// The successor has it, or the series have ended.
    Taken,
}

/// What has come of the last scrape.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Health {
    /// When it began; `None` if there was none, or it was another gateway's.
    pub(super) scraped_ms: Option<TimestampMs>,
    pub(super) duration: Duration,
    pub(super) error: Option<String>,
    /// Metric families that the target has described.
    pub(super) families: u64,
}

impl Target {
    pub(super) fn new(
        job: &Arc<ActiveJob>,
        found: TargetLabels,
        tenant: TenantId,
        cluster: [u8; 16],
    ) -> Self {
        let TargetLabels { labels, interval_ms, timeout, histograms } = found;
        let mut key = format!("{} ", job.settings.name);
        let url_at = key.len();
        key.push_str(&target_url(&job.settings.request.params, &labels));
        Self {
            grid: Grid::new(&key, cluster, interval_ms),
            headers: job.headers(timeout, histograms.native),
            page: PageSettings { histograms, ..job.settings.page.clone() },
            job: Arc::clone(job),
            labels,
            timeout,
            loss: StorageLoss::default(),
            tenant,
            key,
            url_at,
            last_ms: AtomicI64::new(i64::MAX),
            has_successor: AtomicBool::new(false),
            past: tokio::sync::Mutex::default(),
            predecessor: Mutex::default(),
            health: Mutex::default(),
        }
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// Whose series it has.
    pub(super) const fn tenant(&self) -> &TenantId {
        &self.tenant
    }

    pub(super) fn url(&self) -> &str {
        &self.key[self.url_at..]
    }

    pub(super) fn request(&self) -> ClientRequest {
        let unix_socket = Some(label(&self.labels, UNIX_SOCKET)).filter(|path| !path.is_empty());
        ClientRequest {
            method: Method::GET,
            url: self.url().to_owned(),
            unix_socket: unix_socket.map(str::to_owned),
            headers: self.headers.clone(),
            body: Bytes::new(),
        }
    }

    /// Goes on where `predecessor` ends.
    pub(super) fn follow(&self, predecessor: &Arc<Self>) {
        *self.health.lock() = predecessor.health();
        *self.predecessor.lock() = Some(Arc::clone(predecessor));
        predecessor.has_successor.store(true, Ordering::Relaxed);
    }

    /// The target is gone, or has a successor: it is asked no more after `last_ms`.
    pub(super) fn end(&self, last_ms: TimestampMs) {
        self.last_ms.store(last_ms, Ordering::Relaxed);
    }

    /// Whether the target has come back, or others have its URL now.
    pub(super) fn has_successor(&self) -> bool {
        self.has_successor.load(Ordering::Relaxed)
    }

    /// Whether the target is still asked at an instant.
    pub(super) fn has(&self, at_ms: TimestampMs) -> bool {
        at_ms <= self.last_ms.load(Ordering::Relaxed)
    }

    /// Stores what has come of a scrape; `None` if the target has a successor that has been scraped meanwhile.
    pub(super) async fn store(&self, pages: &PageStore, scrape: Scrape) -> Option<ScrapeReport> {
        let mut past = self.past.lock().await;
        if let Past::Nothing = *past {
            *past = Past::Known(match self.take_predecessors().await {
                Some(mut memory) => {
                    memory.change(self.tenant.clone(), &self.labels, &self.page);
                    memory
                }
                None => TargetMemory::new(self.tenant.clone(), &self.labels, &self.page),
            });
        }
        match &mut *past {
            Past::Known(memory) => Some(pages.store(memory, scrape).await),
            Past::Nothing | Past::Taken => None,
        }
    }

    /// Ends a target that is gone, with what is remembered of it. `None` if nothing is, or it has come back.
    pub(super) async fn take_memory(&self) -> Option<TargetMemory> {
        if self.has_successor() {
            return None;
        }
        match self.take_own().await {
            Some(memory) => Some(memory),
            None => self.take_predecessors().await,
        }
    }

    async fn take_own(&self) -> Option<TargetMemory> {
        match mem::replace(&mut *self.past.lock().await, Past::Taken) {
            Past::Known(memory) => Some(memory),
            Past::Nothing | Past::Taken => None,
        }
    }

    /// What the last one before this target that was scraped remembers.
    async fn take_predecessors(&self) -> Option<TargetMemory> {
        let mut next = self.predecessor.lock().take();
        while let Some(target) = next {
            if let Some(memory) = target.take_own().await {
                return Some(memory);
            }
            next = target.predecessor.lock().take();
        }
        None
    }

    /// Another gateway scrapes it now, and knows how it is.
    pub(super) fn forget(&self) {
        // A scrape that is being stored belongs to an instant that was ours; the next one finds it.
        if let Ok(mut past) = self.past.try_lock()
            && let Past::Known(_) = *past
        {
            *past = Past::Nothing;
        }
        drop(self.predecessor.lock().take());
        *self.health.lock() = Health::default();
    }

    /// The metric families that the last pages have described.
    pub(super) async fn metadata(&self) -> Vec<cluster::client::FamilyMetadata> {
        match &*self.past.lock().await {
            Past::Known(memory) => memory.metadata(),
            Past::Nothing | Past::Taken => Vec::new(),
        }
    }

    pub(super) fn health(&self) -> Health {
        self.health.lock().clone()
    }

    /// Notes what has come of a scrape; returns when the one before it began.
    pub(super) fn note(&self, health: Health) -> Option<TimestampMs> {
        mem::replace(&mut *self.health.lock(), health).scraped_ms
    }
}

/// Identifies a target within its job.
pub(super) fn target_id(labels: &LabelMap) -> TargetId {
    let mut hasher = Xxh3::new();
    for (name, value) in labels {
        for text in [name, value] {
            hasher.update(&text.len().to_le_bytes());
            hasher.update(text.as_bytes());
        }
    }
    hasher.digest128()
}
