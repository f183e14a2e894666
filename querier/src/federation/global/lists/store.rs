//! The list of one store, with external labels added and replica labels removed.

use std::collections::BTreeSet;

use cluster::client::IngesterReader;
use cluster::client::SeriesRequest;
use cluster::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use model::{Failure, Labels};
use promql::account::Account;
use promql::roster::labels_bytes;
use sources::varve::{ServeOptions, VarveClient};
use sources::{Endpoint, FetchedList, SourceError};

use super::{exemplars_bytes, normalize, record_bytes, text_bytes};
use crate::federation::external_labels::ExternalLabels;

/// The factor by which a limit is raised when replicas have used it up.
const LIMIT_GROWTH: usize = 4;

/// Where a list is read.
pub(super) enum Store<'a> {
    Local(&'a dyn IngesterReader),
    Varve(VarveClient<'a>, ServeOptions),
    Endpoint(&'a Endpoint),
}

/// A store, and how its series are shown.
pub(super) struct LabeledStore<'a> {
    pub(super) store: Store<'a>,
    pub(super) labels: ExternalLabels,
    pub(super) replica_labels: &'a [String],
    /// See [`crate::federation::global::SourceOptions::verifies_labels`].
    pub(super) verifies_labels: bool,
    pub(super) account: Account,
}

/// A list that is charged to its request until it is dropped.
pub(super) struct ChargedList {
    pub(super) answer: IndexAnswer,
    pub(super) warnings: Vec<String>,
    pub(super) missing_label: Option<String>,
    account: Account,
    bytes: usize,
}

impl LabeledStore<'_> {
    /// The matchers of `query` must be those for the store.
    pub(super) async fn list(&self, query: &IndexQuery) -> Result<ChargedList, SourceError> {
        let FetchedList { answer, warnings, missing_label } = match &query.subject {
            IndexQueryKind::LabelNames => self.names(&query.request).await?,
            IndexQueryKind::LabelValues(name) => self.values(name, &query.request).await?,
            _ => self.relabeled(query).await?,
        };
        let bytes = (answer.series.iter().map(labels_bytes))
            .chain(answer.texts.iter().map(String::as_str).map(text_bytes))
            .chain(answer.families.iter().map(record_bytes))
            .chain(answer.exemplars.iter().map(exemplars_bytes))
            .sum();
        self.account.reserve(bytes)?;
        Ok(ChargedList { answer, warnings, missing_label, account: self.account.clone(), bytes })
    }

    /// Series, exemplars or metadata.
    async fn relabeled(&self, query: &IndexQuery) -> Result<FetchedList, SourceError> {
        let (wanted, mut buffer) = (query.request.limit, vec![]);
        let mut limit = wanted;
        loop {
            let mut list = self.fetch(query.subject.clone(), &query.request, limit).await?;
            let is_complete = limit == 0 || list.answer.series.len() < limit;
            let of_exemplars = list.answer.exemplars.iter_mut().map(|series| &mut series.labels);
            for labels in list.answer.series.iter_mut().chain(of_exemplars) {
                *labels = self.shown(labels, &mut buffer);
            }
            normalize(&mut list.answer, wanted);
            if is_complete || list.answer.series.len() == wanted {
                return Ok(list);
            }
            limit = limit.saturating_mul(LIMIT_GROWTH);
        }
    }

    async fn names(&self, request: &SeriesRequest) -> Result<FetchedList, SourceError> {
        let removable = self.replica_labels.len() + self.labels.iter().count();
        let mut list = self
            .fetch(IndexQueryKind::LabelNames, request, raised(request.limit, removable))
            .await?;
        let mut names = vec![];
        for name in std::mem::take(&mut list.answer.texts) {
            // A stored label that always equals the external one is never renamed.
            if let Some(external) = self.labels.get(&name) {
                let values =
                    self.fetch(IndexQueryKind::LabelValues(name.clone()), request, 2).await?;
                if values.answer.texts.iter().all(|value| value == external) {
                    continue;
                }
            }
            names.push(name);
        }
        list.answer.texts = self.labels.names(names);
        list.answer.texts.retain(|name| !self.replica_labels.contains(name));
        Ok(list)
    }

    async fn values(
        &self,
        name: &str,
        request: &SeriesRequest,
    ) -> Result<FetchedList, SourceError> {
        if let Some(value) = self.labels.get(name) {
            // Any label name proves that the store has such series.
            let mut list = self.fetch(IndexQueryKind::LabelNames, request, 1).await?;
            list.answer.texts.fill(value.to_owned());
            return Ok(list);
        }
        let stored = self.labels.stored_name(name);
        let external = self.labels.get(stored);
        let limit = raised(request.limit, usize::from(external.is_some()));
        let mut list =
            self.fetch(IndexQueryKind::LabelValues(stored.to_owned()), request, limit).await?;
        list.answer.texts.retain(|value| Some(value.as_str()) != external);
        Ok(list)
    }

    fn shown(&self, stored: &Labels, buffer: &mut Vec<u8>) -> Labels {
        let labels = self.labels.apply(stored, buffer);
        if self.replica_labels.is_empty() {
            return labels;
        }
        labels.retain(|name| !self.replica_labels.iter().any(|it| it == name))
    }

    async fn fetch(
        &self,
        subject: IndexQueryKind,
        request: &SeriesRequest,
        limit: usize,
    ) -> Result<FetchedList, SourceError> {
        let query = IndexQuery { subject, request: SeriesRequest { limit, ..request.clone() } };
        match &self.store {
            Store::Local(client) => {
                let answer = list_local(*client, query).await.map_err(SourceError::Query)?;
                Ok(FetchedList { answer, ..FetchedList::default() })
            }
            Store::Varve(client, options) => {
                let served = Box::pin(client.list(&query, options, &self.account)).await?;
                Ok(FetchedList {
                    answer: served.value,
                    warnings: served.warnings,
                    missing_label: None,
                })
            }
            Store::Endpoint(endpoint) if self.verifies_labels && is_unverifiable(&query) => {
                let request = SeriesRequest { limit: 0, ..query.request };
                let all = IndexQuery { subject: IndexQueryKind::Series, request };
                let FetchedList { answer, warnings, missing_label } =
                    endpoint.fetch_list(&all, &self.account).await?;
                let texts = texts_of(&answer.series, &query.subject, limit);
                let answer = IndexAnswer { texts, ..IndexAnswer::default() };
                Ok(FetchedList { answer, warnings, missing_label })
            }
            Store::Endpoint(endpoint) => endpoint.fetch_list(&query, &self.account).await,
        }
    }
}

/// Whether `query` has matchers, and its response has no series to check them against.
fn is_unverifiable(query: &IndexQuery) -> bool {
    let sets = &query.request.matcher_sets;
    let selects_all = sets.is_empty() || sets.iter().any(Vec::is_empty);
    matches!(query.subject, IndexQueryKind::LabelNames | IndexQueryKind::LabelValues(_))
        && !selects_all
}

/// The first `limit` label values or names of `series`, sorted; all with 0.
fn texts_of(series: &[Labels], subject: &IndexQueryKind, limit: usize) -> Vec<String> {
    let texts: BTreeSet<&str> = match subject {
        IndexQueryKind::LabelValues(name) => series.iter().filter_map(|it| it.get(name)).collect(),
        _ => series.iter().flatten().map(|(name, _)| name).collect(),
    };
    let limit = if limit == 0 { usize::MAX } else { limit };
    texts.into_iter().take(limit).map(str::to_owned).collect()
}

impl Drop for ChargedList {
    fn drop(&mut self) {
        self.account.release(self.bytes);
    }
}

/// A list of this cluster, as it is stored.
pub(super) async fn list_local(
    client: &dyn IngesterReader,
    query: IndexQuery,
) -> Result<IndexAnswer, Failure> {
    let (IndexQuery { subject, request }, mut answer) = (query, IndexAnswer::default());
    match subject {
        IndexQueryKind::Series => answer.series = client.series(request).await?,
        IndexQueryKind::LabelNames => answer.texts = client.label_names(request).await?,
        IndexQueryKind::LabelValues(name) => {
            answer.texts = client.label_values(&name, request).await?;
        }
        IndexQueryKind::Metadata(family) => {
            answer.families = client.metadata(&request.tenant, family.as_deref()).await?;
        }
        IndexQueryKind::Exemplars => {
            let SeriesRequest { tenant, matcher_sets, range, limit: _ } = request;
            answer.exemplars = client.exemplars(&tenant, matcher_sets, range).await?;
        }
        IndexQueryKind::Cardinality(_) | IndexQueryKind::LabelCardinality(_) => {
            return Err(chassis::form::bad_data("cardinality is not available across sources"));
        }
    }
    Ok(answer)
}

/// A limit with room for entries that may be removed; 0 is no limit.
const fn raised(limit: usize, removable: usize) -> usize {
    if limit == 0 { 0 } else { limit.saturating_add(removable) }
}
