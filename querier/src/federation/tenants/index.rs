//! What there is of series, labels, exemplars and metadata in all tenants of a request together.

use cluster::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use cluster::client::{FamilyMetadata, SeriesExemplars, SeriesRequest};
use futures::future::try_join_all;
use model::tenant::{ORIGINAL_TENANT_LABEL, TENANT_LABEL};
use model::{Failure, Labels, Matcher, Tenants, TimeRange};

use super::FederatedTenant;
use crate::federation::global::lists::GlobalIndex;
use crate::query::lists::sort_distinct;

/// Asks `stores` for each of `tenants`, and joins what they have.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FederatedIndex<'a> {
    pub(crate) stores: GlobalIndex<'a>,
    pub(crate) tenants: &'a Tenants,
}

/// Which series are meant, whosever they are.
#[derive(Debug, Clone)]
pub(crate) struct SeriesQuery {
    /// A series counts when it satisfies all matchers of any set; no set means every series.
    pub(crate) matcher_sets: Vec<Vec<Matcher>>,
    /// Only series with samples in this range.
    pub(crate) range: TimeRange,
    /// The most entries wanted; 0 for no limit.
    pub(crate) limit: usize,
}

impl FederatedIndex<'_> {
    /// Labels of the series: sorted, each once.
    ///
    /// # Errors
    /// When a partition cannot be read; so it is with the others.
    pub(crate) async fn series(self, query: &SeriesQuery) -> Result<Vec<Labels>, Failure> {
        let ask = move |tenant: FederatedTenant, request: SeriesRequest| async move {
            let mut series = self.list(IndexQueryKind::Series, request).await?.series;
            if !tenant.is_alone() {
                let mut buffer = vec![];
                for labels in &mut series {
                    *labels = tenant.labels(labels, &mut buffer);
                }
            }
            Ok(series)
        };
        self.joined(query, ask).await
    }

    /// Their label names: sorted, each once.
    pub(crate) async fn label_names(self, query: &SeriesQuery) -> Result<Vec<String>, Failure> {
        let ask = move |tenant: FederatedTenant, request: SeriesRequest| async move {
            let mut names = self.list(IndexQueryKind::LabelNames, request).await?.texts;
            if tenant.is_alone() || names.is_empty() {
                return Ok(names);
            }
            if let Some(name) = names.iter_mut().find(|name| *name == TENANT_LABEL) {
                ORIGINAL_TENANT_LABEL.clone_into(name);
            }
            names.push(TENANT_LABEL.to_owned());
            Ok(names)
        };
        self.joined(query, ask).await
    }

    /// Their values of the label `name`: sorted, each once.
    pub(crate) async fn label_values(
        self,
        name: &str,
        query: &SeriesQuery,
    ) -> Result<Vec<String>, Failure> {
        let ask = move |tenant: FederatedTenant, request: SeriesRequest| async move {
            if tenant.is_alone() || name != TENANT_LABEL {
                let subject = IndexQueryKind::LabelValues(tenant.stored_name(name).to_owned());
                return Ok(self.list(subject, request).await?.texts);
            }
            // The tenant, if it has any such series.
            let any = SeriesRequest { limit: 1, ..request };
            let has_series = !self.list(IndexQueryKind::LabelNames, any).await?.texts.is_empty();
            Ok(has_series.then(|| tenant.id().to_string()).into_iter().collect())
        };
        self.joined(query, ask).await
    }

    /// Their exemplars: sorted by the series' labels, each series once.
    pub(crate) async fn exemplars(
        self,
        query: &SeriesQuery,
    ) -> Result<Vec<SeriesExemplars>, Failure> {
        let ask = move |tenant: FederatedTenant, request: SeriesRequest| async move {
            let mut series = self.list(IndexQueryKind::Exemplars, request).await?.exemplars;
            if !tenant.is_alone() {
                let mut buffer = vec![];
                for of in &mut series {
                    of.labels = tenant.labels(&of.labels, &mut buffer);
                }
            }
            Ok::<_, Failure>(series)
        };
        let mut series: Vec<_> = self.ask(query, ask).await?.into_iter().flatten().collect();
        if self.tenants.single().is_none() {
            series.sort_by(|a, b| a.labels.cmp(&b.labels));
        }
        Ok(series)
    }

    /// Metadata of metric families, or of `family`. It has no labels that could tell whose it is, so tenants can have
    /// the same.
    pub(crate) async fn metadata(
        self,
        family: Option<&str>,
    ) -> Result<Vec<FamilyMetadata>, Failure> {
        let all = SeriesQuery { matcher_sets: vec![], range: TimeRange::ALL, limit: 0 };
        let ask = move |_: FederatedTenant, request: SeriesRequest| async move {
            let subject = IndexQueryKind::Metadata(family.map(str::to_owned));
            Ok::<_, Failure>(self.list(subject, request).await?.families)
        };
        Ok(self.ask(&all, ask).await?.into_iter().flatten().collect())
    }

    async fn list(
        self,
        subject: IndexQueryKind,
        request: SeriesRequest,
    ) -> Result<IndexAnswer, Failure> {
        self.stores.list(IndexQuery { subject, request }).await
    }

    /// What all tenants answer to `ask`: sorted, each entry once, and at most so many as `query` wants.
    async fn joined<T, F>(
        self,
        query: &SeriesQuery,
        ask: impl Fn(FederatedTenant, SeriesRequest) -> F + Send,
    ) -> Result<Vec<T>, Failure>
    where
        T: Ord + Send,
        F: Future<Output = Result<Vec<T>, Failure>> + Send,
    {
        let mut answers = self.ask(query, ask).await?;
        if self.tenants.single().is_some() {
            return Ok(answers.pop().unwrap_or_default());
        }
        let mut all: Vec<T> = answers.into_iter().flatten().collect();
        sort_distinct(&mut all, query.limit);
        Ok(all)
    }

    /// What each tenant answers whom `query` does not leave out.
    async fn ask<T, F>(
        self,
        query: &SeriesQuery,
        ask: impl Fn(FederatedTenant, SeriesRequest) -> F + Send,
    ) -> Result<Vec<Vec<T>>, Failure>
    where
        T: Send,
        F: Future<Output = Result<Vec<T>, Failure>> + Send,
    {
        let SeriesQuery { matcher_sets, range, limit } = query;
        let asked = FederatedTenant::all(self.tenants).filter_map(|tenant| {
            let matcher_sets = tenant.matcher_sets(matcher_sets)?;
            let (id, range, limit) = (tenant.id().clone(), *range, *limit);
            Some(ask(tenant, SeriesRequest { tenant: id, matcher_sets, range, limit }))
        });
        try_join_all(asked).await
    }
}
