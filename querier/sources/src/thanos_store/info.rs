//! What a store advertises: external labels, times and services. Probes refresh it, and so do queries that find it outdated.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use model::{Labels, Matcher, TimeRange, TimestampMs};
use parking_lot::Mutex;
use promql::account::Account;
use proto::thanos as pb;
use proto::thanos::info::{ComponentInfo, StoreInfo};
use tokio::time::{Instant, timeout};

use super::call::Call;
use super::{label_matcher, label_set};
use crate::error::excerpt;
use crate::protocol::non_empty_matchers;
use crate::{Advertised, Endpoint, SourceApi, SourceError};

/// How long a description is used.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);

/// How long a server that has failed a gRPC call may take to show that it speaks HTTP instead.
const HTTP_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A store that advertises more is treated like one without labels, and gets all requests.
const LABELS_BYTES_MAX: usize = 1 << 20;

/// A store gateway advertises a set with this label for old versions of Thanos Query. No series has it.
const COMPATIBILITY_LABEL: &str = "@thanos_compatibility_store_type";

/// The last description of one store.
#[derive(Debug, Default)]
pub(super) struct InfoCache {
    last: Mutex<Option<Arc<StoreDescription>>>,
    /// Concurrent queries share one request.
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
pub(super) struct StoreDescription {
    pub(super) advertised: Arc<Advertised>,
    /// Whether it may serve blocks from object storage.
    pub(super) may_downsample: bool,
    received: Instant,
}

impl InfoCache {
    pub(super) fn last(&self) -> Option<Arc<StoreDescription>> {
        self.last.lock().clone()
    }

    /// A current description.
    pub(super) async fn get(
        &self,
        endpoint: &Endpoint,
        account: &Account,
    ) -> Result<Arc<StoreDescription>, SourceError> {
        let _refreshing = self.refreshing.lock().await;
        match self.last().filter(|last| last.received.elapsed() < AGE_MAX) {
            Some(last) => Ok(last),
            None => self.refresh(endpoint, account).await,
        }
    }

    /// Asks the store. If that fails, the last description is kept.
    pub(super) async fn refresh(
        &self,
        endpoint: &Endpoint,
        account: &Account,
    ) -> Result<Arc<StoreDescription>, SourceError> {
        let info = match Box::pin(request(endpoint, account)).await {
            Ok(info) => info,
            Err(error) => return Err(Box::pin(explain(endpoint, error)).await),
        };
        let store = Arc::new(StoreDescription::new(info, endpoint.now_ms())?);
        *self.last.lock() = Some(Arc::clone(&store));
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
    let pb::InfoResponse { labels, min_time, max_time, store_type, mut label_sets } =
        call.single().await?;
    if label_sets.is_empty() && !labels.is_empty() {
        label_sets.push(pb::LabelSet { labels });
    }
    let component = match store_type {
        2 => "rule",
        3 => "sidecar",
        4 => "store",
        5 => "receive",
        _ => "",
    };
    let store = Some(StoreInfo { min_time, max_time, ..StoreInfo::default() });
    let component_type = component.to_owned();
    Ok(ComponentInfo { label_sets, component_type, store, ..ComponentInfo::default() })
}

/// An HTTP/1 server ends a gRPC connection without a reason, so its health route shows whether the port is the wrong one.
/// A TLS server ends both connections.
async fn explain(endpoint: &Endpoint, error: SourceError) -> SourceError {
    if endpoint.advertised().is_some() || !matches!(error, SourceError::Unavailable(_)) {
        return error;
    }
    let request = endpoint.preliminary_request(Method::GET, "/-/healthy", Bytes::new());
    match timeout(HTTP_CHECK_TIMEOUT, endpoint.http().send(request)).await {
        Ok(Ok(response)) if response.status.is_success() => SourceError::Unavailable(format!(
            "{endpoint} is an HTTP port, but thanos_store needs the gRPC port, which is set by \
             --grpc-address and usually 10901: {error}"
        )),
        Ok(Err(second)) if endpoint.url.starts_with("http://") && second.is_unanswered() => {
            SourceError::Unavailable(format!(
                "{error}; if the store uses TLS, start its URL with https://"
            ))
        }
        _ => error,
    }
}

impl StoreDescription {
    fn new(info: ComponentInfo, received_ms: TimestampMs) -> Result<Self, SourceError> {
        let Some(StoreInfo { min_time, max_time, .. }) = info.store else {
            let text = "the Thanos component is not ready, or does not serve the StoreAPI";
            return Err(SourceError::Unavailable(text.to_owned()));
        };
        let mut label_sets =
            info.label_sets.into_iter().map(label_set).collect::<Result<Vec<_>, _>>()?;
        label_sets.retain(|set| set.get(COMPATIBILITY_LABEL).is_none());
        let bytes = label_sets.iter().map(|set| size_of::<Labels>() + set.encoded().len());
        if bytes.sum::<usize>() > LABELS_BYTES_MAX {
            label_sets = vec![];
        }
        label_sets.sort();
        let apis = [
            Some(SourceApi::Series),
            info.metadata.and(Some(SourceApi::Metadata)),
            info.exemplars.and(Some(SourceApi::Exemplars)),
            info.rules.and(Some(SourceApi::Rules)),
            info.targets.and(Some(SourceApi::Targets)),
        ];
        Ok(Self {
            advertised: Arc::new(Advertised {
                label_sets,
                range: TimeRange::new(min_time, max_time),
                component: excerpt(&info.component_type),
                apis: apis.into_iter().flatten().collect(),
                received_ms,
            }),
            may_downsample: !matches!(&*info.component_type, "sidecar" | "receive" | "rule"),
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
