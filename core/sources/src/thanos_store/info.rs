//! What a store advertises: external labels, times and services. Queries refresh it; an idle node sends nothing.

use std::sync::Arc;
use std::time::Duration;

use model::{Labels, Matcher, TimeRange};
use parking_lot::Mutex;
use promql::account::Account;
use proto::thanos as pb;
use proto::thanos::info::{ComponentInfo, StoreInfo};
use tokio::time::{Instant, timeout};

use super::call::Call;
use super::{label_matcher, label_set};
use crate::endpoint::RETRY_INTERVAL;
use crate::protocol::non_empty_matchers;
use crate::{Advertised, Endpoint, SourceError};

/// How long a description is used.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);

/// How long a query waits for a store whose last labels exclude it.
const EXCLUDED_TIMEOUT: Duration = Duration::from_secs(1);

/// A store that advertises more is treated like one without labels, and gets all requests.
const LABELS_BYTES_MAX: usize = 1 << 20;

/// The last description of one store.
#[derive(Debug, Default)]
pub(super) struct InfoCache {
    last: Mutex<Option<Arc<StoreDescription>>>,
    /// After a failure: when a query that the labels exclude next tries to refresh them.
    retry_at: Mutex<Option<Instant>>,
    /// Concurrent queries share one request.
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
pub(super) struct StoreDescription {
    pub(super) advertised: Advertised,
    /// Whether it may serve blocks from object storage.
    pub(super) may_downsample: bool,
    pub(super) services: Services,
    received: Instant,
}

/// The optional services.
#[derive(Debug)]
pub(super) struct Services {
    pub(super) has_metadata: bool,
    pub(super) has_exemplars: bool,
}

impl InfoCache {
    pub(super) fn last(&self) -> Option<Arc<StoreDescription>> {
        self.last.lock().clone()
    }

    /// A current description. If the store is down, the last one suffices for selectors that its labels exclude.
    pub(super) async fn get(
        &self,
        endpoint: &Endpoint,
        selectors: &[&[Matcher]],
        account: &Account,
    ) -> Result<Arc<StoreDescription>, SourceError> {
        let current = self.current(endpoint, account);
        let excluding = self.last().filter(|last| !selectors.iter().any(|it| last.may_match(it)));
        let Some(last) = excluding else { return current.await };
        if !self.claim_refresh() {
            return Ok(last);
        }
        let pause = match timeout(EXCLUDED_TIMEOUT, current).await {
            Ok(Ok(store)) => return Ok(store),
            Ok(Err(_)) => AGE_MAX,
            // Each attempt delays a query that does not need the store.
            Err(_) => RETRY_INTERVAL,
        };
        *self.retry_at.lock() = Some(Instant::now() + pause);
        Ok(last)
    }

    /// After a failure, only one caller in each interval gets `true`.
    fn claim_refresh(&self) -> bool {
        match &mut *self.retry_at.lock() {
            None => true,
            Some(at) if *at > Instant::now() => false,
            Some(at) => {
                *at = Instant::now() + AGE_MAX;
                true
            }
        }
    }

    async fn current(
        &self,
        endpoint: &Endpoint,
        account: &Account,
    ) -> Result<Arc<StoreDescription>, SourceError> {
        let _refreshing = self.refreshing.lock().await;
        if let Some(last) = self.last().filter(|last| last.received.elapsed() < AGE_MAX) {
            return Ok(last);
        }
        let store = Arc::new(StoreDescription::new(Box::pin(request(endpoint, account)).await?)?);
        *self.last.lock() = Some(Arc::clone(&store));
        *self.retry_at.lock() = None;
        Ok(store)
    }
}

async fn request(endpoint: &Endpoint, account: &Account) -> Result<ComponentInfo, SourceError> {
    let sent = pb::InfoRequest {};
    let call = Call::start_if_implemented(endpoint, "/thanos.info.Info/Info", &sent, account);
    if let Some(mut call) = call.await? {
        return call.single().await;
    }
    let mut call = Call::start(endpoint, "/thanos.Store/Info", &sent, account).await?;
    let pb::InfoResponse { labels, min_time, max_time, mut label_sets } = call.single().await?;
    if label_sets.is_empty() && !labels.is_empty() {
        label_sets.push(pb::LabelSet { labels });
    }
    let store = Some(StoreInfo { min_time, max_time });
    Ok(ComponentInfo { label_sets, store, ..ComponentInfo::default() })
}

impl StoreDescription {
    fn new(info: ComponentInfo) -> Result<Self, SourceError> {
        let Some(StoreInfo { min_time, max_time }) = info.store else {
            let text = "the Thanos component is not ready, or does not serve the StoreAPI";
            return Err(SourceError::Unavailable(text.to_owned()));
        };
        let mut label_sets =
            info.label_sets.into_iter().map(label_set).collect::<Result<Vec<_>, _>>()?;
        let bytes = label_sets.iter().map(|set| size_of::<Labels>() + set.encoded().len());
        if bytes.sum::<usize>() > LABELS_BYTES_MAX {
            label_sets = vec![];
        }
        label_sets.sort();
        Ok(Self {
            advertised: Advertised { label_sets, range: TimeRange::new(min_time, max_time) },
            may_downsample: !matches!(&*info.component_type, "sidecar" | "receive" | "rule"),
            services: Services {
                has_metadata: info.metadata.is_some(),
                has_exemplars: info.exemplars.is_some(),
            },
            received: Instant::now(),
        })
    }

    pub(super) fn may_have(&self, matchers: &[Matcher], range: TimeRange) -> bool {
        self.advertised.range.overlaps(range) && self.may_match(matchers)
    }

    /// A label that is not external may still be stored, so it excludes nothing.
    pub(super) fn may_match(&self, matchers: &[Matcher]) -> bool {
        let allows = |set: &Labels| {
            matchers.iter().all(|it| set.get(it.name()).is_none_or(|value| it.matches(value)))
        };
        self.advertised.label_sets.is_empty() || self.advertised.label_sets.iter().any(allows)
    }

    /// The matchers of a request. A store needs one that is not on an external label.
    pub(super) fn matchers(&self, asked: &[Matcher]) -> Vec<pb::LabelMatcher> {
        let external = asked.iter().filter(|it| self.is_external(it));
        self.stored_matchers(asked).iter().chain(external).map(label_matcher).collect()
    }

    /// A valid selector without external labels, for at least the series of `asked`.
    pub(super) fn stored_matchers(&self, asked: &[Matcher]) -> Vec<Matcher> {
        let stored: Vec<_> = asked.iter().filter(|it| !self.is_external(it)).cloned().collect();
        non_empty_matchers(&stored)
    }

    fn is_external(&self, matcher: &Matcher) -> bool {
        self.advertised.label_sets.iter().any(|set| set.get(matcher.name()).is_some())
    }
}
