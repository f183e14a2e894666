//! A job while it is scraped: its settings, and what all its targets share.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use chassis::Context;
use client::HttpClient;
use config::scrape_job::ScrapeJob;
use config::sections::global::ScrapeProtocol;
use parking_lot::Mutex;

use super::selection::Selection;
use crate::exposition::accept_header;

const SCRAPE_TIMEOUT: HeaderName = HeaderName::from_static("x-prometheus-scrape-timeout-seconds");

/// A job that is scraped.
#[derive(Debug)]
pub(super) struct ActiveJob {
    pub(super) settings: Arc<ScrapeJob>,
    pub(super) selection: Selection,
    /// Limits the job to one of the slots that [`super::body_room`] reserves for jobs.
    pub(super) slot_turn: tokio::sync::Mutex<()>,
    context: Context,
    /// Made when it is needed first, and until that succeeds: a certificate may come later.
    client: Mutex<Option<HttpClient>>,
    /// Why none of the targets is asked.
    over_limit: Mutex<Option<String>>,
}

impl ActiveJob {
    pub(super) fn new(settings: Arc<ScrapeJob>, context: &Context) -> Self {
        let (client, over_limit) = (Mutex::default(), Mutex::default());
        let selection = Selection::new(&settings.relabel);
        let slot_turn = tokio::sync::Mutex::default();
        Self { settings, selection, slot_turn, context: context.clone(), client, over_limit }
    }

    /// The client that reaches the job's targets.
    pub(super) fn client(&self) -> Result<HttpClient, String> {
        let mut client = self.client.lock();
        if let Some(client) = &*client {
            return Ok(client.clone());
        }
        let made = HttpClient::new(&self.settings.targets.client, &self.context)
            .map_err(|error| error.to_string())?;
        Ok(client.insert(made).clone())
    }

    /// Counts the targets; returns whether they are more than `target_limit`. Then none of them is asked.
    pub(super) fn check_limit(&self, targets: usize) -> bool {
        let limit = self.settings.targets_max;
        let is_over = limit > 0 && targets as u64 > limit;
        let error =
            || format!("target_limit exceeded (number of targets: {targets}, limit: {limit})");
        *self.over_limit.lock() = is_over.then(error);
        is_over
    }

    /// Why none of the targets is asked, if that is so.
    pub(super) fn over_limit(&self) -> Option<String> {
        self.over_limit.lock().clone()
    }

    /// What a target is asked with, beside the settings of the client.
    pub(super) fn headers(&self, timeout: Duration, wants_native: bool) -> HeaderMap {
        let request = &self.settings.request;
        let mut protocols = request.protocols.clone();
        // Only protobuf has native histograms. Where the whole job wants them, it is among its formats already.
        let has_native = protocols.contains(&ScrapeProtocol::PrometheusProto);
        if wants_native && !self.settings.page.histograms.native && !has_native {
            protocols.insert(0, ScrapeProtocol::PrometheusProto);
        }
        let encoding = if request.is_compressed { "gzip" } else { "identity" };
        let made = |text: String| HeaderValue::try_from(text).expect("digits and names of formats");
        HeaderMap::from_iter([
            (header::ACCEPT, made(accept_header(&protocols, request.escaping))),
            (header::ACCEPT_ENCODING, HeaderValue::from_static(encoding)),
            (SCRAPE_TIMEOUT, made(timeout.as_secs_f64().to_string())),
        ])
    }
}
