//! A whole program over sources in memory, one partition after the other: for tests of the language
//! and wherever the data is at hand.

use std::sync::Arc;

use arrow_array::RecordBatch;
use model::{Histogram, Labels, TimestampMs};

use crate::annotation::Annotation;
use crate::downsampled::OldestRead;
use crate::fragment::{Fragment, ScalarOperand};
use crate::grid::Grid;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::plan::{Body, Program, ResultPlan, StageResults};
use crate::roster::{NameRemoval, SharedRoster};
use crate::row::Row;
use crate::run::{FragmentSink, run_fragment};
use crate::series_set::SeriesSet;
use crate::source::SampleSource;
use crate::stage::{BindContext, BoundStage};
use crate::tile::{SamplesView, TileView, hold, release};

/// What a program has come to.
#[derive(Debug)]
pub enum LocalResult {
    /// One number a step.
    Scalar(ScalarOperand),
    /// A text.
    Text(Vec<u8>),
    /// The samples of each series.
    Samples(Vec<SeriesOfSamples>),
    /// Series with a row each, in the order in which they came.
    Rows {
        /// The instants of the rows.
        grid: Grid,
        /// The rows.
        rows: Vec<(Labels, Row)>,
    },
}

/// A series with its samples.
#[derive(Debug)]
pub struct SeriesOfSamples {
    /// Its identity.
    pub labels: Labels,
    /// Its numbers.
    pub numbers: Vec<(TimestampMs, f64)>,
    /// Its native histograms.
    pub histograms: Vec<(TimestampMs, Histogram)>,
}

/// The partitions.
#[derive(Clone, Copy)]
pub struct Local<'a> {
    /// Each with its own series.
    pub partitions: &'a [&'a dyn SampleSource],
    /// What the query may use, and where its annotations go.
    pub rt: &'a dyn OperatorRuntime,
}

/// What one partition has sent.
#[derive(Default)]
struct Inbox {
    roster: SharedRoster,
    tiles: Vec<RecordBatch>,
}

impl Local<'_> {
    /// Runs `program`.
    ///
    /// # Errors
    /// What is reported to the query's user.
    pub fn run(&self, program: &Program) -> Result<LocalResult, OpError> {
        program
            .annotations
            .iter()
            .cloned()
            .for_each(|annotation: Annotation| self.rt.annotate(annotation));
        let (mut slots, mut meter) = (StageResults::default(), Meter::new(self.rt));
        for stage in &program.stages {
            if let Some(body) = slots.next(stage, &mut meter)? {
                let set = self.body(&body, slots.sets(), program.removal, false)?;
                slots.fill(stage, set, &mut meter)?;
            }
        }
        meter.release();
        let result = match slots.result_plan(&program.result) {
            ResultPlan::Scalar { value, .. } => Ok(LocalResult::Scalar(value)),
            ResultPlan::Text(text) => Ok(LocalResult::Text(text)),
            ResultPlan::Samples(fragment) => self.samples(&fragment),
            ResultPlan::Vector { body, .. } | ResultPlan::Matrix(body) => {
                let set = self.body(&body, slots.sets(), program.removal, true)?;
                set.release(self.rt);
                rows(&set)
            }
        };
        slots.sets().iter().flatten().for_each(|set| set.release(self.rt));
        result
    }

    fn fragment(&self, fragment: &Fragment) -> Result<Vec<Inbox>, OpError> {
        let run = |partition: &&dyn SampleSource| {
            let mut inbox = Inbox::default();
            run_fragment(fragment, *partition, self.rt, &mut inbox)?;
            Ok(inbox)
        };
        self.partitions.iter().map(run).collect()
    }

    fn body(
        &self,
        body: &Body,
        sets: &[Option<Arc<SeriesSet>>],
        removal: NameRemoval,
        is_last: bool,
    ) -> Result<SeriesSet, OpError> {
        let inboxes = body.fragments.iter().map(|fragment| self.fragment(fragment));
        let inboxes = inboxes.collect::<Result<Vec<_>, _>>()?;
        let received = || inboxes.iter().flatten().flat_map(|inbox| &inbox.tiles);
        received().try_for_each(|tile| hold(tile, self.rt))?;
        let rosters: Vec<Vec<SharedRoster>> = inboxes
            .iter()
            .map(|partitions| partitions.iter().map(|it| SharedRoster::clone(&it.roster)).collect())
            .collect();
        let oldest: Vec<_> = body.fragments.iter().map(OldestRead::of_fragment).collect();
        let (grid, rosters, oldest) = (body.grid, &rosters[..], &oldest[..]);
        let mut computed = vec![];
        loop {
            let operands = computed.as_slice();
            let context = BindContext { grid, removal, rosters, oldest, sets, operands, is_last };
            let bound = body.tree.bind(&context, self.rt)?;
            let tiles = self.stage(&bound, &inboxes)?;
            if !bound.is_operand() {
                received().for_each(|tile| release(tile, self.rt));
                self.rt.release(bound.table_bytes());
                let roster = SharedRoster::clone(bound.roster());
                return Ok(SeriesSet { grid, roster, tiles, oldest: bound.oldest_read() });
            }
            bound.finish_operand(tiles, &mut computed, self.rt)?;
        }
    }

    fn stage(
        &self,
        bound: &BoundStage,
        inboxes: &[Vec<Inbox>],
    ) -> Result<Vec<RecordBatch>, OpError> {
        let (mut running, mut tiles) = (bound.start(self.rt)?, vec![]);
        for fragment in bound.read_order() {
            for (partition, inbox) in inboxes[fragment].iter().enumerate() {
                let input = bound.input(fragment, partition);
                for tile in &inbox.tiles {
                    running.push(input, tile, &mut tiles, self.rt)?;
                }
                running.end(input, &mut tiles, self.rt)?;
            }
        }
        if bound.inputs() == 0 {
            running.end(0, &mut tiles, self.rt)?;
        }
        Ok(tiles)
    }

    fn samples(&self, fragment: &Fragment) -> Result<LocalResult, OpError> {
        let mut all = vec![];
        for inbox in self.fragment(fragment)? {
            for tile in &inbox.tiles {
                let view = SamplesView::new(tile)?;
                for (i, series) in view.series().iter().enumerate() {
                    let (timestamps_ms, values) = view.samples(i);
                    let numbers = timestamps_ms.iter().copied().zip(values.iter().copied());
                    all.push(SeriesOfSamples {
                        labels: inbox.roster.series[*series as usize].clone(),
                        numbers: numbers.collect(),
                        histograms: view.histograms(i)?,
                    });
                }
            }
        }
        Ok(LocalResult::Samples(all))
    }
}

impl std::fmt::Debug for Local<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Local").field("partitions", &self.partitions.len()).finish_non_exhaustive()
    }
}

impl FragmentSink for Inbox {
    fn roster(&mut self, roster: SharedRoster) -> Result<(), OpError> {
        self.roster = roster;
        Ok(())
    }

    fn tile(&mut self, tile: RecordBatch) -> Result<(), OpError> {
        self.tiles.push(tile);
        Ok(())
    }
}

fn rows(set: &SeriesSet) -> Result<LocalResult, OpError> {
    let mut rows = vec![];
    for tile in &set.tiles {
        let view = TileView::new(tile, set.grid.steps)?;
        for (i, series) in view.series().iter().enumerate() {
            let mut row = Row::default();
            view.copy_row(i, &mut row)?;
            rows.push((set.roster.series[*series as usize].clone(), row));
        }
    }
    Ok(LocalResult::Rows { grid: set.grid, rows })
}

#[cfg(test)]
mod tests;
