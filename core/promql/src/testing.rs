//! For tests: fragments and stages over series in memory, and a query without limits that knows what it was charged.

use std::sync::atomic::{AtomicUsize, Ordering};

use model::{FailureKind, Labels, TenantId};

use crate::ast::{AggregateOp, Grouping, Span};
use crate::downsampled::OldestRead;
use crate::fragment::{Fragment, MapStep, PartialAggregate, Selector, Window};
use crate::grid::Grid;
use crate::memory::MemorySource;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{NameRemoval, SharedRoster};
use crate::run::{FragmentSink, run_fragment};
use crate::stage::{BindContext, BoundStage, FinalStage};
use crate::tile::{TileView, is_absent, release};
use arrow_array::RecordBatch;

/// One series: labels as text, samples as pairs.
pub(crate) type Series = (Labels, Vec<(i64, f64)>);

/// What a query was charged.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) bytes: AtomicUsize,
    pub(crate) bytes_peak: AtomicUsize,
    pub(crate) bytes_max: Option<usize>,
    pub(crate) samples: AtomicUsize,
    pub(crate) held_samples: AtomicUsize,
    /// Whether nobody waits for it any more.
    pub(crate) is_stopped: bool,
}

/// What a fragment sent.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    pub(crate) roster: SharedRoster,
    pub(crate) tiles: Vec<RecordBatch>,
}

/// Labels from `name{a="1"}`-like pairs.
pub(crate) fn labels(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

/// A fragment over everything in its source.
pub(crate) fn fragment(grid: Grid, window: Window, maps: Vec<MapStep>) -> Fragment {
    let selector = Selector::new(vec![]);
    Fragment { maps, ..Fragment::new(TenantId::anonymous(), grid, selector, window) }
}

/// `op by (labels)` or `op without (labels)`.
pub(crate) fn partial(op: AggregateOp, is_without: bool, labels: &[&str]) -> PartialAggregate {
    let labels = labels.iter().map(|label| (*label).to_owned()).collect();
    let grouping = Grouping { is_without, labels };
    PartialAggregate { op, grouping, span: Span::default(), value_label: None }
}

/// Runs a fragment.
pub(crate) fn run(fragment: &Fragment, source: &MemorySource) -> Result<Sent, OpError> {
    let (ledger, mut sent) = (Ledger::default(), Sent::default());
    run_fragment(fragment, source, &ledger, &mut sent)?;
    assert_eq!(ledger.bytes.into_inner(), 0, "a fragment gives back what it was charged");
    Ok(sent)
}

/// Runs a final stage over what the partitions of each fragment sent; lines of
/// `labels value value …`, sorted, `_` for absent.
pub(crate) fn finish(
    stage: &FinalStage,
    grid: Grid,
    sent: &[Vec<Sent>],
) -> Result<Vec<String>, OpError> {
    let rosters: Vec<Vec<SharedRoster>> = sent
        .iter()
        .map(|partitions| partitions.iter().map(|p| SharedRoster::clone(&p.roster)).collect())
        .collect();
    let ledger = Ledger::default();
    let context = BindContext {
        grid,
        removal: NameRemoval::Immediate,
        rosters: &rosters,
        oldest: &vec![OldestRead::NOTHING; sent.len()],
        sets: &[],
        operands: &[],
        is_last: true,
    };
    let bound = stage.bind(&context, &ledger)?;
    let mut tiles = vec![];
    let mut running = bound.start(&ledger)?;
    for (fragment, partitions) in sent.iter().enumerate() {
        for (partition, sent) in partitions.iter().enumerate() {
            let input = bound.input(fragment, partition);
            for tile in &sent.tiles {
                running.push(input, tile, &mut tiles, &ledger)?;
            }
            running.end(input, &mut tiles, &ledger)?;
        }
    }
    if bound.inputs() == 0 {
        running.end(0, &mut tiles, &ledger)?;
    }
    ledger.release(bound.table_bytes());
    tiles.iter().for_each(|tile| release(tile, &ledger));
    assert_eq!(ledger.held_samples.into_inner(), 0, "a stage releases its samples");
    assert_eq!(ledger.bytes.into_inner(), 0, "a stage gives back what it was charged");
    Ok(print(&bound, &tiles))
}

fn print(bound: &BoundStage, tiles: &[RecordBatch]) -> Vec<String> {
    let mut lines = vec![];
    for tile in tiles {
        let view = TileView::new(tile, bound.grid().steps).unwrap();
        for (i, series) in view.series().iter().enumerate() {
            let mut line = bound.roster().series[*series as usize].to_string();
            for cell in view.row(i) {
                let text = if is_absent(cell) { "_".to_owned() } else { cell.to_string() };
                line = format!("{line} {text}");
            }
            lines.push(line);
        }
    }
    lines.sort();
    lines
}

impl FragmentSink for Sent {
    fn roster(&mut self, roster: SharedRoster) -> Result<(), OpError> {
        self.roster = roster;
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        self.tiles.push(tile);
        Ok(())
    }
}

impl OperatorRuntime for Ledger {
    fn reserve(&self, bytes: usize) -> Result<(), OpError> {
        let now = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.bytes_peak.fetch_max(now, Ordering::Relaxed);
        match self.bytes_max {
            Some(max) if now > max => {
                Err(OpError::new(FailureKind::Execution, "err-varve-test-memory", "too much"))
            }
            _ => Ok(()),
        }
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn check(&self) -> Result<(), OpError> {
        if !self.is_stopped {
            return Ok(());
        }
        Err(OpError::new(FailureKind::Canceled, "err-varve-test-stopped", "nobody waits"))
    }

    fn hold_samples(&self, samples: usize) -> Result<(), OpError> {
        self.held_samples.fetch_add(samples, Ordering::Relaxed);
        Ok(())
    }

    fn release_samples(&self, samples: usize) {
        self.held_samples.fetch_sub(samples, Ordering::Relaxed);
    }

    fn count_samples(&self, samples: usize) -> Result<(), OpError> {
        self.samples.fetch_add(samples, Ordering::Relaxed);
        Ok(())
    }
}
