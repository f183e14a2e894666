//! The external labels of a Prometheus, which its remote read adds to series and its query API does not.
//!
//! With them, any matcher works on an external label, and lists can come from the query API, which reads no samples.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::client::node::{IndexQuery, IndexQueryKind};
use http::Method;
use model::{Labels, MatchOp, Matcher, TimeRange};
use promql::account::Account;
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::charge::Charge;
use crate::endpoint::UrlParts;
use crate::inventory::{Inventory, InventoryRequest};
use crate::protocol::{checked_labels, satisfies_any};
use crate::query_api::Api;
use crate::{Advertised, Endpoint, FetchedList, SourceApi, SourceError};

const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct ServerLabelsCache {
    fetched: Mutex<Option<(Instant, Option<ServerLabels>)>>,
    /// The same labels, for those who cannot wait for a request.
    advertised: parking_lot::Mutex<Option<Arc<Advertised>>>,
}

#[derive(Debug, Clone)]
pub(super) struct ServerLabels {
    /// The URL that `/api/v1` is below.
    base_url: String,
    labels: Labels,
}

#[derive(Deserialize)]
struct ConfigResponse {
    data: ConfigText,
}

#[derive(Deserialize)]
struct ConfigText {
    yaml: String,
}

#[derive(Deserialize)]
struct ConfigFile {
    global: GlobalSection,
}

#[derive(Deserialize)]
struct GlobalSection {
    #[serde(default)]
    external_labels: BTreeMap<String, String>,
}

impl ServerLabelsCache {
    /// `None` if the server does not show its configuration.
    pub(super) async fn get(
        &self,
        endpoint: &Endpoint,
        account: &Account,
    ) -> Result<Option<ServerLabels>, SourceError> {
        let mut cached = self.fetched.lock().await;
        if let Some((at, labels)) = &*cached
            && at.elapsed() < REFRESH_INTERVAL
        {
            return Ok(labels.clone());
        }
        let labels = ServerLabels::fetch(endpoint, account).await?;
        *cached = Some((Instant::now(), labels.clone()));
        *self.advertised.lock() = labels.as_ref().map(|it| it.advertised(endpoint));
        Ok(labels)
    }

    /// Rules, alerts or targets from the server's API, with its external labels.
    pub(super) async fn inventory(
        &self,
        endpoint: &Endpoint,
        request: InventoryRequest<'_>,
    ) -> Result<Inventory, SourceError> {
        let account = request.account;
        let Some(base_url) = base_url(endpoint) else { return Ok(Inventory::new(account)) };
        let server = self.get(endpoint, account).await?;
        let api = Api { endpoint, account, base_url: Some(&base_url) };
        let mut inventory = api.inventory(request).await?;
        inventory.labels = server.map(|it| it.labels).unwrap_or_default();
        Ok(inventory)
    }

    pub(super) fn advertised(&self) -> Option<Arc<Advertised>> {
        self.advertised.lock().clone()
    }
}

impl ServerLabels {
    async fn fetch(endpoint: &Endpoint, account: &Account) -> Result<Option<Self>, SourceError> {
        let Some(base_url) = base_url(endpoint) else { return Ok(None) };
        let api = Api { endpoint, account, base_url: Some(&base_url) };
        let mut response = match api.send(Method::GET, "status/config", &[]).await {
            Err(SourceError::Status { status: 300..=407 | 501, .. }) => return Ok(None),
            response => response?,
        };
        let mut charge = Charge::new(account);
        let labels = external_labels(&response.body(&mut charge).await?);
        Ok(labels.map(|labels| Self { base_url: base_url.clone(), labels }))
    }

    fn advertised(&self, endpoint: &Endpoint) -> Arc<Advertised> {
        Arc::new(Advertised {
            label_sets: vec![self.labels.clone()],
            range: TimeRange::ALL,
            component: String::new(),
            apis: SourceApi::ALL.to_vec(),
            received_ms: endpoint.now_ms(),
        })
    }

    /// Matchers on stored labels that select at least the series that satisfy `asked`.
    pub(super) fn matchers(&self, asked: &[Matcher]) -> Vec<Matcher> {
        let mut stored = vec![];
        for matcher in asked {
            match self.labels.get(matcher.name()) {
                None => stored.push(matcher.clone()),
                Some(value) if matcher.matches(value) => {}
                // A stored label overrides the external one.
                Some(_) => {
                    stored.push(matcher.clone());
                    stored.extend(Matcher::new(matcher.name(), MatchOp::NotEqual, ""));
                }
            }
        }
        stored
    }

    /// A list from the query API, with the labels that remote read would add.
    pub(super) async fn list(
        &self,
        endpoint: &Endpoint,
        asked: &IndexQuery,
        account: &Account,
    ) -> Result<FetchedList, SourceError> {
        let api = Api { endpoint, account, base_url: Some(&self.base_url) };
        let (sets, mut stored) = (&asked.request.matcher_sets, asked.clone());
        stored.request.matcher_sets = sets.iter().map(|set| self.matchers(set)).collect();
        let FetchedList { mut answer, warnings, .. } = api.list(&stored).await?;
        if asked.subject == IndexQueryKind::LabelNames && !answer.texts.is_empty() {
            answer.texts.extend(self.labels.iter().map(|(name, _)| name.to_owned()));
        }
        if let IndexQueryKind::LabelValues(name) = &asked.subject
            && let Some(value) = self.labels.get(name)
        {
            let accepts = |set: &[Matcher], text: &str| {
                set.iter().all(|it| it.name() != name || it.matches(text))
            };
            answer
                .texts
                .retain(|text| sets.is_empty() || sets.iter().any(|set| accepts(set, text)));
            stored.subject = IndexQueryKind::LabelNames;
            for set in &mut stored.request.matcher_sets {
                // An empty set is much cheaper for the server.
                set.extend((!set.is_empty()).then(|| Matcher::equal(name, "")));
            }
            if !api.list(&stored).await?.answer.texts.is_empty() {
                answer.texts.push(value.to_owned());
            }
        }
        let show = |labels: &mut Labels| {
            *labels = Labels::from_pairs(self.labels.iter().chain(labels.iter()));
            satisfies_any(labels, sets)
        };
        answer.series.retain_mut(show);
        answer.exemplars.retain_mut(|series| show(&mut series.labels));
        Ok(FetchedList::new(answer, warnings, asked.request.limit))
    }
}

/// The URL that `/api/v1` is below; `None` for a server that has only remote read.
fn base_url(endpoint: &Endpoint) -> Option<String> {
    let mut url = UrlParts::of(&endpoint.url);
    url.path = url.path.strip_suffix("/api/v1/read")?;
    Some(url.join(""))
}

fn external_labels(response: &[u8]) -> Option<Labels> {
    let yaml = serde_json::from_slice::<ConfigResponse>(response).ok()?.data.yaml;
    // The other sections can have megabytes.
    let mut lines = yaml.split_inclusive('\n').skip_while(|line| !line.starts_with("global:"));
    let Some(first) = lines.next() else { return Some(Labels::empty()) };
    let mut section = first.to_owned();
    section.extend(lines.take_while(|line| line.starts_with([' ', '\n'])));
    let pairs = serde_saphyr::from_str::<ConfigFile>(&section).ok()?.global.external_labels;
    checked_labels(pairs.iter().map(|(name, value)| (&**name, &**value)), &mut vec![]).ok()
}
