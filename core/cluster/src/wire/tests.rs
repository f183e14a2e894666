//! Messages between nodes: whatever the planner and the kernels make comes back, and whatever else comes
//! is refused or does no harm.

mod ask;
mod fragment;
mod golden;
mod run;

use model::rollup::CutGrid;
use promql::fragment::{Fragment, SeriesPage, StoredPart, Window};
use promql::grid::Grid;
use promql::roster::NameRemoval;
use proptest::prelude::*;

use super::*;
use crate::testing::{fragments_of, planned_fragments};

fn all_fragments() -> Vec<Fragment> {
    planned_fragments().into_iter().chain(stored_fragments()).collect()
}

/// Those of remote read, federation and the archive, which are not planned.
fn stored_fragments() -> impl Iterator<Item = Fragment> {
    let range_ms = 3_600_000;
    let place = Labels::from_pairs([("__name__", "requests_total"), ("instance", "host-7-1")]);
    let page = |after, until| StoredPart::Page(SeriesPage { after, until });
    let parts = [StoredPart::Newest, page(None, Some(place.clone())), page(Some(place), None)];
    let windows = parts.map(|part| Window::Stored { range_ms, part });
    let cuts = CutGrid { first_ms: -60_000, step_ms: 90_000, steps: 7, width_ms: 120_000 };
    windows.into_iter().chain([Window::Rollups { range_ms, cuts }]).map(|window| {
        let selected = fragments_of("requests_total", NameRemoval::Immediate).pop().unwrap();
        let grid = Grid::instant(selected.grid.start_ms);
        Fragment::new(selected.tenant, grid, selected.selector, window)
    })
}

fn scope() -> ReadScope {
    let partitions = vec![PartitionId(1), PartitionId(4)];
    ReadScope { partitions, epoch: 5, consistency: Consistency::Stale, proof: None }
}

const CLUSTER: ClusterId = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];

/// Flips some bits, and cuts some bytes off.
fn damage(bytes: &mut Vec<u8>, flips: &[(prop::sample::Index, u8)], cut: usize) {
    for (at, bit) in flips {
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << (bit % 8);
    }
    bytes.truncate(bytes.len() - cut.min(bytes.len() - 1));
}
