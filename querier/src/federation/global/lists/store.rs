//! The list of one store, with external labels added and replica labels removed.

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
    pub(super) account: Account,
}

/// A list that is charged to its request until it is dropped.
pub(super) struct ChargedList {
    pub(super) answer: IndexAnswer,
    pub(super) warnings: Vec<String>,
    account: Account,
    bytes: usize,
}

impl LabeledStore<'_> {
    /// The matchers of `query` must be those for the store.
    pub(super) async fn list(&self, query: &IndexQuery) -> Result<ChargedList, SourceError> {
        let FetchedList { answer, warnings } = match &query.subject {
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
        Ok(ChargedList { answer, warnings, account: self.account.clone(), bytes })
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
                Ok(FetchedList { answer, warnings: vec![] })
            }
            Store::Varve(client, options) => {
                let served = Box::pin(client.list(&query, options, &self.account)).await?;
                Ok(FetchedList { answer: served.value, warnings: served.warnings })
            }
            Store::Endpoint(endpoint) => endpoint.fetch_list(&query, &self.account).await,
        }
    }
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
