//! Late samples and start timestamps that are not in chunks. A scan copies them when it starts.

use std::collections::BTreeMap;

use super::{LateOfSeries, SelectedSeries};
use crate::select::chunks::GAP_MAX;
use crate::start_timestamps::start_at;
use crate::state::State;

/// Copies the late samples and start timestamps of the selected series.
pub(crate) fn late_of(
    state: &State,
    series: &[SelectedSeries],
    needs_starts: bool,
) -> BTreeMap<u32, LateOfSeries> {
    let mut all = BTreeMap::<u32, LateOfSeries>::new();
    // Not all that there are: a query may want one of a million series that have something.
    for run in series.chunk_by(|a, b| b.series - a.series <= GAP_MAX) {
        let refs = run[0].series..run[run.len() - 1].series + 1;
        let is_selected = |wanted: u32| run.binary_search_by_key(&wanted, |f| f.series).is_ok();
        for (series, floats) in state.late.range(refs.clone()) {
            if is_selected(series) {
                all.entry(series).or_default().floats = floats.to_vec();
            }
        }
        for (series, histograms) in state.histograms.range(refs) {
            if !histograms.late().is_empty() && is_selected(series) {
                all.entry(series).or_default().histograms = histograms.late().to_vec();
            }
        }
    }
    if needs_starts && !state.starts.is_empty() {
        for found in series {
            let Some(starts) = state.starts.of(found.series) else { continue };
            let late = all.entry(found.series).or_default();
            late.starts.clone_from(&starts.late);
            late.newest_start_ms = start_at(&starts.open, found.last_ms);
        }
    }
    all
}
