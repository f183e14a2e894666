//! Series, label names and values, metadata and exemplars from the query API.

use std::collections::BTreeMap;

use cluster::client::node::{IndexAnswer, IndexQuery, IndexQueryKind};
use http::Method;
use model::exemplar::{Exemplar, SeriesExemplars};
use model::metadata::{FAMILY_KINDS, FamilyMetadata};
use serde::Deserialize;

use super::json::{Envelope, Float, JsonLabels, Time, parse};
use super::selector::path_segment;
use super::splitter::ListPosition;
use super::{Api, Parameters, SECONDS_MAX, corrected_range, seconds};
use crate::charge::Charge;
use crate::protocol::{missing_label, satisfies_any};
use crate::response::Response;
use crate::{FetchedList, SourceError};

/// The memory of an entry in addition to its text.
const ENTRY_BYTES: usize = 96;

/// At most so much of a response is parsed beyond the limit of its list.
const LIMIT_CHECK_BYTES: usize = 16 << 10;

#[derive(Deserialize, Default)]
#[serde(default)]
struct JsonMetadata {
    r#type: String,
    help: String,
    unit: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonExemplars {
    series_labels: JsonLabels,
    exemplars: Option<Vec<JsonExemplar>>,
}

#[derive(Deserialize)]
struct JsonExemplar {
    labels: JsonLabels,
    value: Float,
    timestamp: Time,
}

impl Api<'_> {
    pub(crate) async fn list(self, query: &IndexQuery) -> Result<FetchedList, SourceError> {
        let (sets, everything) = (&query.request.matcher_sets[..], [vec![]]);
        let is_all = sets.is_empty() || sets.iter().any(Vec::is_empty);
        // Labels are much cheaper without a selector. Series and exemplars need one.
        let (optional, required) =
            if is_all { (&sets[..0], &everything[..]) } else { (sets, sets) };
        let (method, route, sets) = match &query.subject {
            IndexQueryKind::Series => (Method::POST, "series".to_owned(), required),
            IndexQueryKind::LabelNames => (Method::POST, "labels".into(), optional),
            IndexQueryKind::LabelValues(name) => {
                (Method::GET, format!("label/{}/values", path_segment(name)), optional)
            }
            IndexQueryKind::Metadata(_) => (Method::GET, "metadata".into(), &sets[..0]),
            IndexQueryKind::Exemplars => (Method::POST, "query_exemplars".into(), required),
            IndexQueryKind::Cardinality(_) | IndexQueryKind::LabelCardinality(_) => {
                return Ok(FetchedList::default());
            }
        };
        let mut sent = query.clone();
        let mut response = loop {
            let selected =
                self.select(method.clone(), &route, sets, |it| parameters(&sent, it)).await;
            let response = match selected {
                Ok(Some(response)) => response,
                Err(error) if !is_unsupported(&query.subject, &error) => return Err(error),
                _ => return Ok(FetchedList::default()),
            };
            match corrected_range(&response, sent.request.range) {
                Some(range) => sent.request.range = range,
                None => break response,
            }
        };
        self.read_list(&mut response, query).await
    }

    /// Older servers ignore `limit`. Their response is dropped once it has enough entries.
    async fn read_list(
        self,
        response: &mut Response<'_>,
        query: &IndexQuery,
    ) -> Result<FetchedList, SourceError> {
        let mut splitter = self.splitter(response, ListPosition::DATA)?;
        let limit = query.request.limit;
        let (mut answer, mut charge) = (IndexAnswer::default(), Charge::new(self.account));
        let mut missing = None;
        while let Some(piece) = response.chunk().await? {
            self.account.check()?;
            for part in piece.chunks(LIMIT_CHECK_BYTES) {
                if exceeds(&mut answer.series, limit) || exceeds(&mut answer.texts, limit) {
                    return Ok(FetchedList::new(answer, vec![], limit));
                }
                splitter.push(part, &mut |element: &[u8]| {
                    charge.grow(element.len() + ENTRY_BYTES)?;
                    add(query, element, &mut answer, &mut missing)
                })?;
            }
        }
        let mut warnings = parse::<Envelope>(&splitter.finish()?)?.checked()?.warnings();
        // The caller knows about its own limit, but not about a lower one of the server. Prometheus' warnings have only text.
        if limit > 0 && answer.series.len() + answer.texts.len() >= limit {
            warnings.retain(|warning| warning != "results truncated due to limit");
        }
        Ok(FetchedList { missing_label: missing, ..FetchedList::new(answer, warnings, limit) })
    }
}

/// Whether there are more than `limit` distinct entries; 0 is no limit.
fn exceeds<T: Ord>(entries: &mut Vec<T>, limit: usize) -> bool {
    if limit == 0 || entries.len() <= limit {
        return false;
    }
    entries.sort();
    entries.dedup();
    entries.len() > limit
}

fn parameters(query: &IndexQuery, selectors: Vec<String>) -> Parameters {
    let mut parameters: Parameters = match &query.subject {
        IndexQueryKind::Metadata(family) => {
            return family.iter().map(|it| ("metric", it.clone())).collect();
        }
        IndexQueryKind::Exemplars => vec![("query", selectors.join(" or "))],
        _ => selectors.into_iter().map(|selector| ("match[]", selector)).collect(),
    };
    // An open end is left to the server's default, because Mimir rejects very long ranges.
    let (start, end) = seconds(query.request.range);
    let bounds =
        [("start", start), ("end", end)].into_iter().filter(|(_, t)| t.abs() < SECONDS_MAX);
    parameters.extend(bounds.map(|(name, t)| (name, t.to_string())));
    if query.request.limit > 0 {
        parameters.push(("limit", query.request.limit.to_string()));
    }
    parameters
}

/// Whether `error` means that the server has no such list. Prometheus identifies an invalid label name only by its text.
fn is_unsupported(subject: &IndexQueryKind, error: &SourceError) -> bool {
    let SourceError::Status { status, message } = error else { return false };
    match subject {
        IndexQueryKind::Metadata(_) | IndexQueryKind::Exemplars => matches!(status, 404 | 501),
        IndexQueryKind::LabelValues(_) => {
            *status == 400 && message.starts_with("invalid label name")
        }
        _ => false,
    }
}

/// Adds `element` to `answer`, or sets `missing` to the required label that its series lacks.
fn add(
    query: &IndexQuery,
    element: &[u8],
    answer: &mut IndexAnswer,
    missing: &mut Option<String>,
) -> Result<(), SourceError> {
    let sets = &query.request.matcher_sets;
    match &query.subject {
        IndexQueryKind::Series => {
            let JsonLabels(labels) = parse(element)?;
            if satisfies_any(&labels, sets) {
                answer.series.push(labels);
            } else if missing.is_none() {
                *missing = sets.iter().find_map(|set| missing_label(&labels, set));
            }
        }
        IndexQueryKind::Metadata(wanted) => {
            let member: BTreeMap<String, Vec<JsonMetadata>> =
                parse(&[&b"{"[..], element, &b"}"[..]].concat())?;
            let families = member.into_iter().filter_map(|(family, variants)| {
                let JsonMetadata { r#type, help, unit } = variants.into_iter().next()?;
                let kind =
                    FAMILY_KINDS.into_iter().find(|it| *it == r#type).unwrap_or(FAMILY_KINDS[0]);
                Some(FamilyMetadata { family, kind, help, unit })
            });
            answer.families.extend(
                families.filter(|it| wanted.as_ref().is_none_or(|name| *name == it.family)),
            );
        }
        IndexQueryKind::Exemplars => {
            let JsonExemplars { series_labels: JsonLabels(labels), exemplars } = parse(element)?;
            let exemplars = exemplars.into_iter().flatten().map(|it| Exemplar {
                labels: it.labels.0,
                value: it.value.0,
                timestamp_ms: it.timestamp.0,
            });
            let exemplars: Vec<_> =
                exemplars.filter(|it| query.request.range.contains(it.timestamp_ms)).collect();
            if !exemplars.is_empty() && satisfies_any(&labels, sets) {
                answer.exemplars.push(SeriesExemplars { labels, exemplars });
            }
        }
        _ => answer.texts.push(parse(element)?),
    }
    Ok(())
}
