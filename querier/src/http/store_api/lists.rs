//! `LabelNames`, `LabelValues`, and `Series` without chunks. They have the admission and the limits of a query.

use std::borrow::Cow;

use datafusion::execution::memory_pool::MemoryReservation;
use model::labels::METRIC_NAME;
use model::{Failure, Labels, Matcher};
use promql::op::OperatorRuntime;
use promql::roster::labels_bytes;
use proto::thanos as pb;
use proto::thanos::series_response::Result as SeriesResult;

use super::request::StoreRead;
use super::{entries_max, label_set};
use crate::federation::global::lists::{GlobalIndex, text_bytes};
use crate::federation::tenants::{FederatedIndex, SeriesQuery};
use crate::http::QueryApi;
use crate::query::lists::sort_distinct;
use crate::query::waiting::selector_bytes;
use crate::usage::ReaderKind;

/// What is listed.
#[derive(Debug, Clone, Copy)]
pub(super) enum ListSubject<'a> {
    Series,
    Names,
    Values(&'a str),
}

/// Sorted series or texts, each once.
#[derive(Debug)]
pub(super) struct StoreList {
    series: Vec<Labels>,
    texts: Vec<String>,
    warnings: Vec<String>,
    memory: MemoryReservation,
}

/// Lists at most `limit` entries.
pub(super) async fn list(
    api: &QueryApi,
    read: &StoreRead,
    subject: ListSubject<'_>,
    limit: i64,
) -> Result<StoreList, Failure> {
    let (engine, tenants, range) = (&*api.engine, &read.stored.tenants, read.stored.range);
    let sets = Some(read.stored.matchers.clone()).filter(|matchers| !matchers.is_empty());
    let query = SeriesQuery { matcher_sets: sets.into_iter().collect(), range, limit: 0 };
    engine.check_selectors(tenants, &query.matcher_sets, 0)?;
    let reader = ReaderKind::List.into();
    match subject {
        // These serve autocompletion, and would mark everything as used.
        ListSubject::Names | ListSubject::Values(METRIC_NAME) => {}
        ListSubject::Series => {
            engine.usage().record_list(tenants, &query.matcher_sets, None, &reader);
        }
        ListSubject::Values(name) => {
            engine.usage().record_list(tenants, &query.matcher_sets, Some(name), &reader);
        }
    }
    let held_bytes = selector_bytes(&read.stored.matchers);
    let list = engine.as_query_holding(tenants, held_bytes, |limiter| async move {
        engine.enter_archive_from(range.start_ms, &limiter).await?;
        let (incomplete, account) = (engine.watch_restore(range.start_ms), limiter.account());
        let stores = GlobalIndex { client: &*api.client, view: None, account: &account };
        let found = find(api, FederatedIndex { stores, tenants }, read, subject, query);
        let (mut series, mut texts) = api.gather_list(Box::pin(found)).await?;
        sort_distinct(&mut series, entries_max(limit));
        sort_distinct(&mut texts, entries_max(limit));
        let bytes = series.iter().map(labels_bytes).sum::<usize>()
            + texts.iter().map(String::as_str).map(text_bytes).sum::<usize>();
        limiter.reserve(bytes)?;
        let warnings = incomplete().map(|it| it.warning().to_owned()).into_iter().collect();
        Ok(StoreList { series, texts, warnings, memory: limiter.split_off(bytes) })
    });
    list.await
}

/// The series or the texts as the client sees them, in any order.
async fn find(
    api: &QueryApi,
    index: FederatedIndex<'_>,
    read: &StoreRead,
    subject: ListSubject<'_>,
    mut query: SeriesQuery,
) -> Result<(Vec<Labels>, Vec<String>), Failure> {
    let external = &api.config.external_labels;
    let texts = match subject {
        ListSubject::Values(name) if read.view.hides(name) => vec![],
        ListSubject::Names if !read.is_inexact => {
            let mut names = index.label_names(&query).await?;
            if !names.is_empty() {
                names.extend(external.iter().map(|(name, _)| name.to_owned()));
            }
            names.retain(|name| !read.view.hides(name));
            names
        }
        ListSubject::Values(name) if !read.is_inexact => {
            let mut values = index.label_values(name, &query).await?;
            if let Some(value) = external.get(name) {
                let mut unlabeled = read.stored.matchers.clone();
                unlabeled.push(Matcher::equal(name, ""));
                (query.matcher_sets, query.limit) = (vec![unlabeled], 1);
                let is_added = !index.label_names(&query).await?.is_empty();
                values.extend(is_added.then(|| value.to_owned()));
            }
            values
        }
        _ => return Ok(from_series(&index.series(&query).await?, read, subject)),
    };
    Ok((vec![], texts))
}

fn from_series(
    stored: &[Labels],
    read: &StoreRead,
    subject: ListSubject<'_>,
) -> (Vec<Labels>, Vec<String>) {
    let series: Vec<Labels> =
        stored.iter().filter_map(|labels| read.view.show(labels)).map(Cow::into_owned).collect();
    let mut texts: Vec<&str> = match subject {
        ListSubject::Series => return (series, vec![]),
        ListSubject::Names => series.iter().flatten().map(|(name, _)| name).collect(),
        ListSubject::Values(name) => series.iter().filter_map(|labels| labels.get(name)).collect(),
    };
    sort_distinct(&mut texts, 0);
    (vec![], texts.into_iter().map(str::to_owned).collect())
}

impl StoreList {
    pub(super) fn into_response(self) -> pb::LabelsResponse {
        pb::LabelsResponse { items: self.texts, warnings: self.warnings }
    }

    pub(super) fn into_results(self) -> impl Iterator<Item = SeriesResult> {
        let Self { series, warnings, memory, .. } = self;
        let series = series.into_iter().map(move |labels| {
            let _charged_until_sent = &memory;
            SeriesResult::Series(pb::Series { labels: label_set(&labels).labels, chunks: vec![] })
        });
        warnings.into_iter().map(SeriesResult::Warning).chain(series)
    }
}
