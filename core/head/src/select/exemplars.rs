//! Questions about exemplars, over all heads of a node.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use model::exemplar::{Exemplar, SeriesExemplars};
use model::{Labels, Matcher, TenantId, TimeRange};

use crate::head::Head;
use crate::select::matching::Search;
use crate::select::prematch::prematch;
use crate::select::steps::{Outdated, SteppedRead};
use crate::state::State;

/// Exemplars within `range` of the series that satisfy any of the matcher sets: sorted by series.
pub fn exemplars(
    heads: &[Arc<Head>],
    tenant: &TenantId,
    matcher_sets: &[Vec<Matcher>],
    range: TimeRange,
) -> Vec<SeriesExemplars> {
    let mut found = BTreeMap::<Labels, Vec<Exemplar>>::new();
    for head in heads {
        let sets = matcher_sets.iter().map(|set| prematch(head, tenant, set, TimeRange::ALL));
        let sets: Vec<_> = sets.map(Cow::into_owned).collect();
        for (labels, exemplars) in
            head.read_in_steps(|read| of_head(head, read, tenant, &sets, range))
        {
            found.entry(labels).or_default().extend(exemplars);
        }
    }
    let each = found.into_iter().map(|(labels, mut exemplars)| {
        // A series that moved from one partition to another may have some in both.
        exemplars.sort_by_key(|exemplar| exemplar.timestamp_ms);
        SeriesExemplars { labels, exemplars }
    });
    each.collect()
}

/// The exemplars of one head, by series.
fn of_head(
    head: &Head,
    read: &mut SteppedRead<'_>,
    tenant: &TenantId,
    matcher_sets: &[Vec<Matcher>],
    range: TimeRange,
) -> Result<Vec<(Labels, Vec<Exemplar>)>, Outdated> {
    let mut found = Vec::new();
    for series in selected(head, read, tenant, matcher_sets)? {
        let state = read.state();
        let exemplars = of_series(state, tenant, series, range);
        let work = 1 + exemplars.len();
        let pairs = state.pages.pairs(series);
        if !exemplars.is_empty() && !pairs.is_empty() {
            found.push((state.index.labels(pairs, &mut Vec::new()), exemplars));
        }
        read.report(work)?;
    }
    Ok(found)
}

/// Series with exemplars that satisfy any of the matcher sets, ascending. Few series have exemplars, so
/// these are looked for among the selected ones.
fn selected(
    head: &Head,
    read: &mut SteppedRead<'_>,
    tenant: &TenantId,
    matcher_sets: &[Vec<Matcher>],
) -> Result<Vec<u32>, Outdated> {
    let state = read.state();
    let Some(number) = state.index.find_tenant(tenant.as_str()) else { return Ok(Vec::new()) };
    let with_exemplars: Vec<u32> = state.exemplars.series(number).collect();
    let mut is_selected = vec![false; with_exemplars.len()];
    for matchers in matcher_sets.iter().filter(|_| !with_exemplars.is_empty()) {
        let search = Search::in_steps(read, tenant, matchers)?;
        // An empty range omits evicted pages, which have no exemplars.
        let mut matches = search.matches(head, read, TimeRange::new(0, -1))?;
        while let Some(step) = matches.next(read, || {})? {
            let refs = step.refs.iter().chain(&step.without_samples);
            let places = refs.filter_map(|it| with_exemplars.binary_search(it).ok());
            places.for_each(|place| is_selected[place] = true);
        }
        read.report(0)?;
    }
    Ok(with_exemplars.into_iter().zip(is_selected).filter(|(_, is)| *is).map(|it| it.0).collect())
}

fn of_series(state: &State, tenant: &TenantId, series: u32, range: TimeRange) -> Vec<Exemplar> {
    let Some(number) = state.index.find_tenant(tenant.as_str()) else { return Vec::new() };
    let deleted = state.deletes.of(tenant).and_then(|open| open.cache(state).ranges(series, None));
    let stored = state.exemplars.of(number, series, range);
    let stored =
        stored.filter(|it| deleted.as_ref().is_none_or(|ranges| !ranges.contains(it.timestamp_ms)));
    let each = stored.filter_map(|stored| {
        // Labels were checked when the frame came.
        let labels = Labels::from_encoded(&stored.labels).ok()?;
        Some(Exemplar { labels, value: stored.value, timestamp_ms: stored.timestamp_ms })
    });
    each.collect()
}
