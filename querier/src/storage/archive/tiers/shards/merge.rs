//! Merges the answers of shards, in their order, into the one answer of the archive.
//!
//! The result does not depend on how many answers are added at a time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use arrow_array::RecordBatch;
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId, StoreReads};
use cluster::shards::ShardRows;
use futures::stream;
use model::Labels;
use promql::ast::AggregateOp;
use promql::fragment::Fragment;
use promql::kernel::aggregate::{AggregateAnnotations, GroupStates};
use promql::meter::Meter;
use promql::observe::StepCounts;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::{Roster, labels_bytes, series_index};
use promql::tile::{TileBuilder, TileView, series_column};

use super::super::super::divided::RowWriter;
use super::super::super::local_run::{LocalRuntime, pass_on};
use super::rows::renumbered;
use super::runner::ShardAnswer;

/// The merged answers of the shards so far.
pub(super) struct MergedShards {
    fragment: Fragment,
    /// The runtime that is charged for the result until it is passed on, and that collects its annotations.
    rt: Arc<LocalRuntime>,
    /// The series of all shards, or their groups in the order of first appearance.
    roster: Vec<Labels>,
    /// The rows of series.
    tiles: Vec<RecordBatch>,
    /// The states of the groups; `None` unless the fragment aggregates.
    groups: Option<MergedGroups>,
    samples_read: u64,
    took: Duration,
    counts: Option<StepCounts>,
    store_reads: StoreReads,
}

/// One state for each group of an aggregation.
struct MergedGroups {
    /// The position of each group in the roster.
    numbers: HashMap<Labels, usize>,
    states: GroupStates,
    annotations: AggregateAnnotations,
}

impl MergedShards {
    pub(super) fn new(fragment: Fragment, rt: Arc<LocalRuntime>) -> Result<Self, OpError> {
        let groups = fragment.aggregate.as_ref().map(|it| MergedGroups::new(&fragment, it.op, &rt));
        Ok(Self {
            groups: groups.transpose()?,
            fragment,
            rt,
            roster: vec![],
            tiles: vec![],
            samples_read: 0,
            took: Duration::ZERO,
            counts: None,
            store_reads: StoreReads::default(),
        })
    }

    /// Adds the answers of the next shards, and releases their memory.
    pub(super) fn add(mut self, answers: Vec<ShardAnswer>) -> Result<Self, OpError> {
        for answer in answers {
            self.add_costs(&answer);
            let steps = self.fragment.grid.steps;
            match &mut self.groups {
                Some(groups) => groups.add(&answer.rows, steps, &mut self.roster, &self.rt)?,
                None => self.add_series(&answer.rows)?,
            }
        }
        Ok(self)
    }

    fn add_costs(&mut self, answer: &ShardAnswer) {
        self.samples_read += answer.report.samples_read;
        self.took += answer.report.took;
        self.store_reads.files += answer.store_reads.files;
        self.store_reads.requests += answer.store_reads.requests;
        self.store_reads.bytes += answer.store_reads.bytes;
        answer.annotations.iter().for_each(|annotation| self.rt.annotate(annotation.clone()));
        match (&mut self.counts, &answer.counts) {
            (Some(all), Some(part)) => all.merge(part),
            (all @ None, part) => all.clone_from(part),
            (Some(_), None) => {}
        }
    }

    /// Appends the series of a shard, which keeps the order of the archive.
    fn add_series(&mut self, ShardRows { roster, tiles }: &ShardRows) -> Result<(), OpError> {
        let first = series_index(self.roster.len());
        self.rt.reserve(roster.bytes())?;
        self.roster.extend_from_slice(&roster.series);
        for tile in tiles {
            let numbers = series_column(tile)?.iter().map(|number| first + number).collect();
            let tile = renumbered(tile, numbers)?;
            self.rt.reserve(tile.get_array_memory_size())?;
            self.tiles.push(tile);
        }
        Ok(())
    }

    /// The answer of the archive.
    pub(super) fn finish(self) -> Result<FragmentStream, OpError> {
        let Self { fragment, rt, roster, mut tiles, groups, .. } = self;
        if let Some(groups) = groups {
            tiles = groups.into_tiles(&fragment, &rt)?;
        }
        let source = SourceId::Archive;
        let mut messages = vec![FragmentMessage::complete_roster(source, Roster::shared(roster))];
        messages.extend(tiles.into_iter().map(|tile| FragmentMessage::Tile { source, tile }));
        messages.push(FragmentMessage::End {
            source,
            samples_read: self.samples_read,
            counts: self.counts,
            took: self.took,
            annotations: rt.take_annotations(),
            store_reads: Some(self.store_reads),
        });
        Ok(pass_on(stream::iter(messages.into_iter().map(Ok)), rt))
    }
}

impl MergedGroups {
    fn new(fragment: &Fragment, op: AggregateOp, rt: &LocalRuntime) -> Result<Self, OpError> {
        let metric = fragment.metric().filter(|_| !fragment.drops_name()).unwrap_or_default();
        Ok(Self {
            numbers: HashMap::new(),
            states: GroupStates::reserve(op, 0, fragment.grid.steps, rt)?,
            annotations: AggregateAnnotations::of_metric(metric),
        })
    }

    /// Merges the states of a shard, and appends its new groups to `roster`.
    fn add(
        &mut self,
        rows: &ShardRows,
        steps: usize,
        roster: &mut Vec<Labels>,
        rt: &LocalRuntime,
    ) -> Result<(), OpError> {
        let mut meter = Meter::new(rt);
        let mut numbers = Vec::with_capacity(rows.roster.len());
        for labels in &rows.roster.series {
            meter.series(0)?;
            let number = *self.numbers.entry(labels.clone()).or_insert(roster.len());
            if number == roster.len() {
                meter.charge(labels_bytes(labels) + size_of::<(Labels, usize)>())?;
                roster.push(labels.clone());
            }
            numbers.push(number);
        }
        meter.finish()?;
        self.states.add_groups(roster.len() - self.states.groups(), rt)?;
        for tile in &rows.tiles {
            rt.check()?;
            let tile = TileView::new(tile, steps)?;
            for (row, group) in tile.series().iter().enumerate() {
                let group = numbers[*group as usize];
                self.states.merge_row(group, &tile, row, &mut self.annotations, rt)?;
            }
        }
        Ok(())
    }

    /// The states as tiles, for which `rt` is charged instead.
    fn into_tiles(
        mut self,
        fragment: &Fragment,
        rt: &LocalRuntime,
    ) -> Result<Vec<RecordBatch>, OpError> {
        if let Some(aggregate) = &fragment.aggregate {
            self.annotations.annotate(aggregate.op, aggregate.span, rt);
        }
        let mut rows = RowWriter::new(TileBuilder::for_fragment(fragment)?, rt);
        for group in 0..self.states.groups() {
            self.states.move_to(group, rows.room()?, rt);
        }
        let tiles = rows.finish()?;
        self.states.release(rt);
        Ok(tiles)
    }
}
