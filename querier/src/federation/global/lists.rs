//! Series, labels, metadata and exemplars of one tenant, from this cluster and its sources.
//!
//! Lists show series as queries do: with external labels, and without replica labels. A list is a set, so stores may overlap.
//! It is shorter than its limit only if it is complete.

mod store;

use cluster::client::IngesterReader;
use cluster::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use cluster::client::{Exemplar, FamilyMetadata, SeriesExemplars};
use futures::future::try_join_all;
use model::{Failure, LabelsBuilder, TimestampMs};
use promql::account::Account;
use promql::roster::labels_bytes;
use sources::varve::VarveClient;
use sources::{Endpoint, Source, SourceApi, SourceError, SourceSelection, SourceType};

use super::{Member, SourceView};
use crate::federation::external_labels::{ExternalLabels, rewrite_sets};
use crate::query::lists::sort_distinct;
use store::{ChargedList, LabeledStore, Store, list_local};

/// The lists of this cluster, and of the sources in `view`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GlobalIndex<'a> {
    pub(crate) client: &'a dyn IngesterReader,
    pub(crate) view: Option<&'a SourceView>,
    /// Charged until the lists are merged. The caller charges the result.
    pub(crate) account: &'a Account,
}

impl GlobalIndex<'_> {
    /// The sorted list, with each entry once. A metric family can have several different records.
    ///
    /// # Errors
    /// When a partition or a required source fails, or the request exceeds a limit.
    pub(crate) async fn list(self, query: IndexQuery) -> Result<IndexAnswer, Failure> {
        match self.view {
            None => list_local(self.client, query).await,
            Some(view) => Box::pin(self.list_members(view, &query)).await,
        }
    }

    async fn list_members(
        self,
        view: &SourceView,
        query: &IndexQuery,
    ) -> Result<IndexAnswer, Failure> {
        let request = &query.request;
        let members = view.members(&request.tenant, &request.matcher_sets, request.range).await;
        let mut reads = vec![];
        for member in &members {
            if let Some(stored) = stored_query(member, query) {
                reads.push(self.list_member(view, member, &members, stored));
            }
        }
        let (mut lists, mut all) = (try_join_all(reads).await?, IndexAnswer::default());
        for list in lists.iter_mut().flatten() {
            all.series.append(&mut list.answer.series);
            all.texts.append(&mut list.answer.texts);
            all.families.append(&mut list.answer.families);
            all.exemplars.append(&mut list.answer.exemplars);
        }
        normalize(&mut all, request.limit);
        Ok(all)
    }

    async fn list_member(
        self,
        view: &SourceView,
        member: &Member,
        members: &[Member],
        query: IndexQuery,
    ) -> Result<Vec<ChargedList>, Failure> {
        let Some(source) = &member.source else {
            let list = self.labeled(Store::Local(self.client), member).list(&query).await;
            return Ok(vec![list.map_err(|error| error.into_failure("local"))?]);
        };
        let call = Box::pin(self.list_source(view, member, members, source, &query));
        let mut lists = view.read(member, members, call).await?.unwrap_or_default();
        for list in &mut lists {
            view.warn(member, std::mem::take(&mut list.warnings))?;
            if let Some(name) = &list.missing_label {
                view.inform_of_missing_label(source, name);
            }
        }
        // A list with entries cannot show that a replica label is missing, because deduplication removes it.
        if found_no_series(&query.subject, &lists) {
            for matchers in &query.request.matcher_sets {
                for name in view.selected_replica_labels(member, matchers) {
                    view.inform_of_missing_label(source, name);
                }
            }
        }
        Ok(lists)
    }

    async fn list_source(
        self,
        view: &SourceView,
        member: &Member,
        members: &[Member],
        source: &Source,
        query: &IndexQuery,
    ) -> Result<Vec<ChargedList>, SourceError> {
        if source.kind == SourceType::Varve {
            let client = VarveClient { source, time_left: view.time_for_call() };
            let store = Store::Varve(client, view.serve_options(member));
            return Ok(vec![self.labeled(store, member).list(query).await?]);
        }
        let (selectors, range) = (&query.request.matcher_sets[..], query.request.range);
        let selection = match query.subject {
            IndexQueryKind::Metadata(_) => SourceSelection::all(SourceApi::Metadata),
            IndexQueryKind::Exemplars => {
                SourceSelection { api: SourceApi::Exemplars, selectors, range }
            }
            _ => SourceSelection { api: SourceApi::Series, selectors, range },
        };
        let answered = view
            .call(member, members, selection, |endpoint| {
                self.list_endpoint(member, endpoint, query)
            })
            .await?;
        Ok(answered.into_iter().filter_map(|(_, list)| list).collect())
    }

    /// `None` if the endpoint's own labels, which discovery sets, exclude it.
    async fn list_endpoint(
        self,
        member: &Member,
        endpoint: &Endpoint,
        query: &IndexQuery,
    ) -> Result<Option<ChargedList>, SourceError> {
        let own = ExternalLabels::new(endpoint.labels.clone());
        let Some(sets) = rewrite_sets(&query.request.matcher_sets, |set| own.matchers(set)) else {
            return Ok(None);
        };
        let mut query = query.clone();
        query.request.matcher_sets = sets;
        let mut labels = LabelsBuilder::from_labels(&endpoint.labels);
        for (name, value) in member.labels.iter() {
            labels.set(name, value);
        }
        let mut store = self.labeled(Store::Endpoint(endpoint), member);
        store.labels = ExternalLabels::new(labels.build());
        store.list(&query).await.map(Some)
    }

    fn labeled<'a>(self, store: Store<'a>, member: &'a Member) -> LabeledStore<'a> {
        LabeledStore {
            store,
            labels: member.labels.clone(),
            replica_labels: &member.replica_labels,
            verifies_labels: self.view.is_some_and(|view| view.options.verifies_labels),
            account: self.account.clone(),
        }
    }
}

/// Whether a source has responded, and only with empty lists of series, label names or label values.
fn found_no_series(subject: &IndexQueryKind, lists: &[ChargedList]) -> bool {
    !matches!(subject, IndexQueryKind::Metadata(_) | IndexQueryKind::Exemplars)
        && !lists.is_empty()
        && lists.iter().all(|it| it.answer.series.is_empty() && it.answer.texts.is_empty())
}

/// `query` with the matchers and the time range for `member`; `None` if its list is known to be empty.
fn stored_query(member: &Member, query: &IndexQuery) -> Option<IndexQuery> {
    // As in Prometheus, entries of `remote_read` list only series.
    let is_stock = member.source.as_ref().is_some_and(|source| source.stock.is_some());
    let is_removed = matches!(&query.subject, IndexQueryKind::LabelValues(name) if member.replica_labels.contains(name));
    if is_removed || (is_stock && query.subject != IndexQueryKind::Series) {
        return None;
    }
    let mut stored = query.clone();
    stored.request.matcher_sets = member.matcher_sets(&query.request.matcher_sets)?;
    stored.request.range.end_ms =
        query.request.range.end_ms.min(member.until_ms.unwrap_or(TimestampMs::MAX));
    Some(stored)
}

/// Sorts the lists, removes duplicates, and keeps `limit` series or texts (0 for all).
fn normalize(answer: &mut IndexAnswer, limit: usize) {
    sort_distinct(&mut answer.series, limit);
    sort_distinct(&mut answer.texts, limit);
    // Stable, so that `limit_per_metric` keeps the record of the preferred store.
    answer.families.sort_by(|left, right| left.family.cmp(&right.family));
    answer.families.dedup();
    answer.exemplars.sort_by(|left, right| left.labels.cmp(&right.labels));
    answer.exemplars.dedup_by(|later, first| {
        let is_same = later.labels == first.labels;
        if is_same {
            first.exemplars.append(&mut later.exemplars);
        }
        is_same
    });
    let identity = |it: &Exemplar| (it.timestamp_ms, it.value.to_bits(), it.labels.clone());
    for series in &mut answer.exemplars {
        series.exemplars.sort_by_key(identity);
        series.exemplars.dedup_by_key(|it| identity(it));
    }
}

/// The approximate memory of a label name or value, in bytes.
pub(crate) const fn text_bytes(text: &str) -> usize {
    size_of::<String>() + text.len()
}

/// The approximate memory of a metadata record, in bytes.
pub(crate) fn record_bytes(record: &FamilyMetadata) -> usize {
    let FamilyMetadata { family, kind: _, help, unit } = record;
    size_of::<FamilyMetadata>() + family.len() + help.len() + unit.len()
}

/// The approximate memory of one series' exemplars, in bytes.
pub(crate) fn exemplars_bytes(series: &SeriesExemplars) -> usize {
    let bytes = |exemplar: &Exemplar| size_of::<Exemplar>() + labels_bytes(&exemplar.labels);
    labels_bytes(&series.labels) + series.exemplars.iter().map(bytes).sum::<usize>()
}
