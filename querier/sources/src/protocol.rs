//! The interface of the protocols that return stored samples: remote read, the query API and Thanos' StoreAPI.
//!
//! A call returns only after the whole response has been received and validated.

use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use cluster::client::node::{IndexAnswer, IndexQuery};
use model::labels::{LABEL_BYTES_MAX, METRIC_NAME};
use model::matcher::satisfies;
use model::{Labels, MatchOp, Matcher, Tier, TimeRange};
use promql::account::Account;

use crate::error::excerpt;
use crate::inventory::{Inventory, InventoryRequest};
use crate::query_api::Api;
use crate::{Advertised, Endpoint, FetchedSeries, SourceError};

/// The warnings that are kept of one response.
const WARNINGS_MAX: usize = 10;

/// The client of one endpoint. Timeouts, connection limits and health are left to [`crate::Source`].
#[async_trait]
pub trait SampleProtocol: Debug + Send + Sync {
    /// Fetches stored samples.
    async fn samples(
        &self,
        endpoint: &Endpoint,
        request: SampleRequest<'_>,
    ) -> Result<FetchedSeries, SourceError>;

    /// Fetches series, labels, metadata or exemplars. A list that the protocol lacks is empty.
    async fn list(
        &self,
        endpoint: &Endpoint,
        query: &IndexQuery,
        account: &Account,
    ) -> Result<FetchedList, SourceError>;

    /// Fetches rules, alerts or targets; by default, from Prometheus' API at the endpoint's URL.
    async fn inventory(
        &self,
        endpoint: &Endpoint,
        request: InventoryRequest<'_>,
    ) -> Result<Inventory, SourceError> {
        Api { endpoint, account: request.account, base_url: None }.inventory(request).await
    }

    /// What the endpoint last advertised, if the protocol supports that.
    fn advertised(&self) -> Option<Arc<Advertised>> {
        None
    }

    /// Asks the endpoint for what [`Self::advertised`] returns.
    async fn refresh_advertised(&self, _endpoint: &Endpoint) -> Result<(), SourceError> {
        Ok(())
    }
}

/// A request for stored samples.
#[derive(Debug, Clone, Copy)]
pub struct SampleRequest<'a> {
    /// Empty for all series.
    pub matchers: &'a [Matcher],
    /// Includes both ends.
    pub range: TimeRange,
    /// If false, only labels are kept.
    pub reads_samples: bool,
    /// The coarsest tier that may stand for finer data. Where nothing finer is left, any tier is read.
    pub resolution: Tier,
    /// Is charged for the response.
    pub account: &'a Account,
}

/// A list from one endpoint.
#[derive(Debug, Default)]
pub struct FetchedList {
    /// Sorted, each entry once.
    pub answer: IndexAnswer,
    /// The endpoint's own warnings.
    pub warnings: Vec<String>,
    /// See [`FetchedSeries::missing_label`].
    pub missing_label: Option<String>,
}

impl FetchedList {
    /// Sorts `answer`, and keeps `limit` distinct entries, or all with 0.
    pub(crate) fn new(answer: IndexAnswer, warnings: Vec<String>, limit: usize) -> Self {
        // A single answer would be taken as sorted.
        let answer = IndexAnswer::merge(vec![answer, IndexAnswer::default()], limit);
        let mut list = Self { answer, ..Self::default() };
        warnings.iter().for_each(|warning| add_warning(&mut list.warnings, warning));
        list
    }
}

impl Endpoint {
    /// Calls [`SampleProtocol::samples`].
    ///
    /// # Errors
    /// When the endpoint fails, or the query exceeds a limit.
    pub async fn fetch_samples(
        &self,
        request: SampleRequest<'_>,
    ) -> Result<FetchedSeries, SourceError> {
        if request.range.is_empty() {
            return Ok(FetchedSeries::default());
        }
        self.samples().ok_or_else(no_protocol)?.samples(self, request).await
    }

    /// Calls [`SampleProtocol::list`].
    ///
    /// # Errors
    /// When the endpoint fails, or the request exceeds a limit.
    pub async fn fetch_list(
        &self,
        query: &IndexQuery,
        account: &Account,
    ) -> Result<FetchedList, SourceError> {
        self.samples().ok_or_else(no_protocol)?.list(self, query, account).await
    }
}

fn no_protocol() -> SourceError {
    SourceError::Unavailable("a source of type varve has no sample protocol".into())
}

pub(crate) fn add_warning(warnings: &mut Vec<String>, warning: &str) {
    let warning = excerpt(warning);
    if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
        warnings.push(warning);
    }
}

/// Equivalent matchers of which one rejects the empty string, as servers require.
pub(crate) fn non_empty_matchers(matchers: &[Matcher]) -> Vec<Matcher> {
    let mut matchers = matchers.to_vec();
    if matchers.iter().all(Matcher::matches_empty) {
        matchers.push(Matcher::new(METRIC_NAME, MatchOp::Regex, ".+").expect("a valid regex"));
    }
    matchers
}

/// No set stands for all series.
pub(crate) fn satisfies_any(labels: &Labels, sets: &[Vec<Matcher>]) -> bool {
    sets.is_empty() || sets.iter().any(|set| satisfies(labels, set))
}

/// Labels from untrusted pairs, which must be sorted by name. `buffer` is reused.
pub(crate) fn checked_labels<'a>(
    pairs: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    buffer: &mut Vec<u8>,
) -> Result<Labels, SourceError> {
    let mut previous = "";
    for (name, value) in pairs.clone() {
        let problem = if name.len().max(value.len()) > LABEL_BYTES_MAX {
            "a label is too long"
        } else if name > previous {
            previous = name;
            continue;
        } else if name.is_empty() {
            "a label has no name"
        } else if name == previous {
            "a label is repeated"
        } else {
            "labels are not sorted"
        };
        return Err(SourceError::invalid(format!("{problem}: {:?}", excerpt(name))));
    }
    Ok(Labels::from_sorted(pairs.filter(|(_, value)| !value.is_empty()), buffer))
}

/// The label whose absence is the only reason that a returned series fails `matchers`. Such a series is not used, because a
/// server that has ignored the matchers of a restricted login could return it too.
pub(crate) fn missing_label(labels: &Labels, matchers: &[Matcher]) -> Option<String> {
    let fails = |it: &Matcher| labels.get(it.name()).is_some_and(|value| !it.matches(value));
    if matchers.iter().any(fails) {
        return None;
    }
    let missing = matchers.iter().find(|it| labels.get(it.name()).is_none() && !it.matches_empty());
    missing.map(|it| it.name().to_owned())
}
