//! Finds the days of which a Varve has only rollups. Its remote read returns a few samples for each, and the
//! protocol cannot say so; its query API does.

use std::collections::BTreeSet;

use archive::select::TIER_PROBE_LABEL;
use model::failure::FailureCause;
use model::{Day, Matcher};
use promql::annotation::Downsampling;
use promql::quote;
use serde::Deserialize;
use serde_json::Value;

use super::or_all;
use crate::api::{ApiClient, ApiError};
use crate::fetch::{fetch, request};
use crate::source::InputError;

/// Restricts a query to the cluster's own series, which are all that remote read returns.
pub(crate) const WITHOUT_SOURCES: &str = "x-varve-source-of";

#[derive(Deserialize)]
struct Timeline {
    tiers: Vec<TierSpans>,
}

#[derive(Deserialize)]
struct TierSpans {
    spans: Vec<ArchivedSpan>,
}

/// Consecutive days of a tier, in Unix seconds.
#[derive(Deserialize)]
pub(crate) struct ArchivedSpan {
    pub(crate) start: i64,
    end: i64,
}

/// Those of `days` on which `varve` thins selected series. Empty if it is another kind of server.
pub(crate) fn thinned_days(
    varve: &ApiClient,
    days: &[Day],
    selectors: &[Vec<Matcher>],
) -> Result<BTreeSet<Day>, InputError> {
    let mut thinned = BTreeSet::new();
    for day in archived_days(varve, days) {
        for selector in or_all(selectors) {
            if is_thinned(varve, &selector, day)? {
                thinned.insert(day);
                break;
            }
        }
    }
    Ok(thinned)
}

/// The spans of all tiers of the archive.
pub(crate) fn archived_spans(varve: &ApiClient) -> Result<Vec<ArchivedSpan>, ApiError> {
    let timeline: Timeline = fetch(varve, "/api/v1/status/archive/timeline", &[])?.data()?;
    Ok(timeline.tiers.into_iter().flat_map(|tier| tier.spans).collect())
}

/// Those of `days` that `varve` may have in its archive.
fn archived_days(varve: &ApiClient, days: &[Day]) -> Vec<Day> {
    let spans = match archived_spans(varve) {
        Ok(spans) => spans,
        // A login with matchers may read samples, but not the timeline.
        Err(ApiError::Rejected(it)) if it.has_cause(FailureCause::RestrictedLogin) => {
            return days.to_vec();
        }
        // Other servers do not have this route.
        Err(_) => return vec![],
    };
    let is_archived = |day: &Day| {
        let end_s = day.end_ms() / 1000;
        spans.iter().any(|it| it.start < end_s && end_s <= it.end)
    };
    days.iter().copied().filter(is_archived).collect()
}

/// The info depends only on the tiers that the selector needs. So the query selects no series, and reaches no limit.
fn is_thinned(varve: &ApiClient, selector: &[Matcher], day: Day) -> Result<bool, InputError> {
    let text = |it: &Matcher| quote(it.name()) + it.op().symbol() + &quote(it.value());
    let matchers: Vec<String> = selector.iter().map(text).collect();
    let query = format!("{{{},{TIER_PROBE_LABEL}=\"1\"}}[1ms]", matchers.join(","));
    let time = (day.end_ms() / 1000 - 1).to_string();
    let probe = request(varve, "/api/v1/query", &[("query", &*query), ("time", &*time)]);
    let response: Value = varve.call(&probe.with_header(WITHOUT_SOURCES, "command"))?.json()?;
    let infos = response["infos"].as_array().into_iter().flatten();
    let texts = infos.filter_map(|info| info.as_str()?.strip_prefix("PromQL info: "));
    Ok(texts.filter_map(Downsampling::decode).any(|it| it.is_thinned))
}
