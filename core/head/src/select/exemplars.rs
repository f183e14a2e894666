//! Questions about exemplars, over all heads of a node.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use model::exemplar::{Exemplar, SeriesExemplars};
use model::{Labels, Matcher, TenantId, TimeRange};

use crate::head::Head;
use crate::select::matching;
use crate::select::prematch::prematch;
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
        let state = head.read();
        for series in selected(&state, tenant, &sets) {
            let exemplars = of_series(&state, tenant, series, range);
            let pairs = state.pages.pairs(series);
            if !exemplars.is_empty() && !pairs.is_empty() {
                let labels = state.index.labels(pairs, &mut Vec::new());
                found.entry(labels).or_default().extend(exemplars);
            }
        }
    }
    let each = found.into_iter().map(|(labels, mut exemplars)| {
        // A series that moved from one partition to another may have some in both.
        exemplars.sort_by_key(|exemplar| exemplar.timestamp_ms);
        SeriesExemplars { labels, exemplars }
    });
    each.collect()
}

/// Series with exemplars that satisfy any of the matcher sets, ascending. Few series have exemplars, so
/// these are looked for among the selected ones.
fn selected(state: &State, tenant: &TenantId, matcher_sets: &[Vec<Matcher>]) -> Vec<u32> {
    let Some(number) = state.index.find_tenant(tenant.as_str()) else { return Vec::new() };
    let sets = matcher_sets.iter().map(|matchers| matching::find(state, tenant, matchers));
    let sets: Vec<Vec<u32>> = sets.collect();
    let is_selected = |series: &u32| sets.iter().any(|refs| refs.binary_search(series).is_ok());
    state.exemplars.series(number).filter(is_selected).collect()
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
