//! Finds the days of which another Varve has only rollups. Its remote read returns their first and last samples, and the
//! protocol cannot say so; its query API does.

use std::collections::BTreeSet;

use model::{Day, Matcher};
use promql::quote;
use serde_json::Value;

use super::{USUAL_PATH, or_all};
use crate::api::ApiClient;
use crate::fetch::fetch;
use crate::source::InputError;

/// Part of the info that all versions of Varve attach to such samples.
const THINNED: &str = "only the first and the last sample of each";

/// Those of `days` on which `read` thins selected series. Empty if that is not the remote read URL of a Varve.
pub(super) fn thinned_days(
    read: &ApiClient,
    days: &[Day],
    selectors: &[Vec<Matcher>],
) -> Result<BTreeSet<Day>, InputError> {
    let base = read.url.as_ref().rsplit_once(USUAL_PATH).and_then(|(base, _)| base.parse().ok());
    let Some(url) = base else { return Ok(BTreeSet::new()) };
    let mut varve = read.clone();
    varve.url = url;
    let timeline = fetch(&varve, "/api/v1/status/archive/timeline", &[]);
    // Other servers do not have this route.
    let Ok(timeline) = timeline.and_then(|it| it.data::<Value>()) else {
        return Ok(BTreeSet::new());
    };
    let tiers = timeline["tiers"].as_array().into_iter().flatten();
    let spans: Vec<&Value> = tiers.filter_map(|tier| tier["spans"].as_array()).flatten().collect();
    let mut thinned = BTreeSet::new();
    for day in days {
        let end_s = Some(day.end_ms() / 1000);
        if !spans.iter().any(|it| it["start"].as_i64() < end_s && end_s <= it["end"].as_i64()) {
            continue;
        }
        for selector in or_all(selectors) {
            if is_thinned(&varve, &selector, *day)? {
                thinned.insert(*day);
                break;
            }
        }
    }
    Ok(thinned)
}

/// The info depends only on the tiers that the selector needs. So the query selects no series, and reaches no limit.
fn is_thinned(varve: &ApiClient, selector: &[Matcher], day: Day) -> Result<bool, InputError> {
    let text = |it: &Matcher| quote(it.name()) + it.op().symbol() + &quote(it.value());
    let matchers: Vec<String> = selector.iter().map(text).collect();
    let query = format!("{{{},__no_series__=\"1\"}}[1ms]", matchers.join(","));
    let time = (day.end_ms() / 1000 - 1).to_string();
    let response: Value =
        fetch(varve, "/api/v1/query", &[("query", &*query), ("time", &*time)])?.json()?;
    let mut infos = response["infos"].as_array().into_iter().flatten();
    Ok(infos.any(|info| info.as_str().is_some_and(|text| text.contains(THINNED))))
}
