//! Divides the rows of the partitions among shards, and merges the rows of the shards into one answer.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ::archive::raw::compare_series;
use arrow::compute::take_record_batch;
use arrow_array::{RecordBatch, UInt32Array};
use cluster::FragmentMessage;
use cluster::client::{FragmentStream, SourceId, StoreReads};
use cluster::shards::ShardRows;
use futures::stream;
use model::{Labels, TimeRange};
use promql::annotation::AnnotationSet;
use promql::fragment::{Fragment, PartialAggregate};
use promql::kernel::aggregate::{AggregateAnnotations, GroupStates};
use promql::meter::Meter;
use promql::observe::StepCounts;
use promql::op::{OpError, OperatorRuntime};
use promql::roster::{Roster, labels_bytes, series_index};
use promql::tile::{TileBuilder, TileView, malformed, series_column};

use super::super::super::divided::RowWriter;
use super::super::super::local_run::{LocalRuntime, pass_on};
use super::super::super::partition_answers::PartitionAnswers;
use super::runner::ShardAnswer;

/// The rows of `answers` before, between and after `bounds`, each in their original order. `rt` is charged for them.
pub(super) fn split(
    answers: &PartitionAnswers,
    bounds: &[Labels],
    rt: &LocalRuntime,
) -> Result<Vec<ShardRows>, OpError> {
    let (count, mut meter) = (bounds.len() + 1, Meter::new(rt));
    let mut series: Vec<Vec<Labels>> = vec![vec![]; count];
    // For each series of each partition: its shard, and its number there.
    let mut targets: Vec<Vec<(usize, u32)>> = vec![];
    for roster in answers.rosters() {
        let mut of_roster = Vec::with_capacity(roster.len());
        for labels in &roster.series {
            meter.series(size_of::<(Labels, usize, u32)>())?;
            let shard = bounds.partition_point(|bound| compare_series(bound, labels).is_le());
            of_roster.push((shard, series_index(series[shard].len())));
            series[shard].push(labels.clone());
        }
        targets.push(of_roster);
    }
    let empty = |series| ShardRows { roster: Roster::shared(series), tiles: vec![] };
    let mut shards: Vec<ShardRows> = series.into_iter().map(empty).collect();
    for (partition, tile) in &answers.tiles {
        meter.values(tile.num_rows())?;
        let mut taken: Vec<(Vec<u32>, Vec<u32>)> = vec![(vec![], vec![]); count];
        for (series, row) in series_column(tile)?.iter().zip(0..) {
            let (shard, number) = targets[*partition][*series as usize];
            taken[shard].0.push(row);
            taken[shard].1.push(number);
        }
        let parts = shards.iter_mut().zip(taken).filter(|(_, (rows, _))| !rows.is_empty());
        for (shard, (rows, numbers)) in parts {
            let part = take_record_batch(tile, &UInt32Array::from(rows));
            let part = renumbered(&part.map_err(|error| malformed(&error))?, numbers)?;
            meter.charge(part.get_array_memory_size())?;
            shard.tiles.push(part);
        }
    }
    meter.finish()?;
    Ok(shards)
}

/// The answers of all shards as the one answer of the archive. `rt` is charged for it until it is passed on.
pub(super) fn merge(
    fragment: &Fragment,
    answers: Vec<ShardAnswer>,
    rt: Arc<LocalRuntime>,
) -> Result<FragmentStream, OpError> {
    let mut end = end_of(&answers);
    let ShardRows { roster, tiles } = match &fragment.aggregate {
        Some(aggregate) => merge_groups(fragment, aggregate, answers, &rt)?,
        None => concatenate(answers, &rt)?,
    };
    if let FragmentMessage::End { annotations, .. } = &mut end {
        annotations.extend(rt.take_annotations());
    }
    let (source, complete) = (SourceId::Archive, TimeRange::ALL);
    let mut messages = vec![FragmentMessage::Roster {
        source,
        roster,
        complete,
        resume_point: None,
        catalog: None,
    }];
    messages.extend(tiles.into_iter().map(|tile| FragmentMessage::Tile { source, tile }));
    messages.push(end);
    Ok(pass_on(stream::iter(messages.into_iter().map(Ok)), rt))
}

/// The costs and annotations of all shards together.
fn end_of(answers: &[ShardAnswer]) -> FragmentMessage {
    let (mut reads, annotations) = (StoreReads::default(), AnnotationSet::default());
    let mut counts: Option<StepCounts> = None;
    for answer in answers {
        reads.files += answer.store_reads.files;
        reads.requests += answer.store_reads.requests;
        reads.bytes += answer.store_reads.bytes;
        answer.annotations.iter().for_each(|annotation| annotations.add(annotation.clone()));
        match (&mut counts, &answer.counts) {
            (Some(all), Some(part)) => all.merge(part),
            (all @ None, part) => all.clone_from(part),
            (Some(_), None) => {}
        }
    }
    FragmentMessage::End {
        source: SourceId::Archive,
        samples_read: answers.iter().map(|answer| answer.report.samples_read).sum(),
        counts,
        took: answers.iter().map(|answer| answer.report.took).sum::<Duration>(),
        annotations: annotations.take(),
        store_reads: Some(reads),
    }
}

/// The series of one shard after those of the other, which is the order of the archive.
fn concatenate(answers: Vec<ShardAnswer>, rt: &LocalRuntime) -> Result<ShardRows, OpError> {
    let (mut series, mut tiles) = (vec![], vec![]);
    for answer in answers {
        let ShardRows { roster, tiles: own } = &answer.rows;
        let first = series_index(series.len());
        rt.reserve(roster.bytes())?;
        series.extend_from_slice(&roster.series);
        for tile in own {
            let numbers = series_column(tile)?.iter().map(|number| first + number).collect();
            let tile = renumbered(tile, numbers)?;
            rt.reserve(tile.get_array_memory_size())?;
            tiles.push(tile);
        }
    }
    Ok(ShardRows { roster: Roster::shared(series), tiles })
}

/// One state for each group, in the order in which the groups first appear.
fn merge_groups(
    fragment: &Fragment,
    aggregate: &PartialAggregate,
    answers: Vec<ShardAnswer>,
    rt: &LocalRuntime,
) -> Result<ShardRows, OpError> {
    let (groups, group_of) = number_groups(&answers, rt)?;
    let steps = fragment.grid.steps;
    let mut states = GroupStates::reserve(aggregate.op, groups.len(), steps, rt)?;
    let metric = fragment.metric().filter(|_| !fragment.drops_name()).unwrap_or_default();
    let mut annotations = AggregateAnnotations::of_metric(metric);
    for (answer, group_of) in answers.into_iter().zip(group_of) {
        for tile in &answer.rows.tiles {
            rt.check()?;
            let tile = TileView::new(tile, steps)?;
            for (row, group) in tile.series().iter().enumerate() {
                states.merge_row(group_of[*group as usize], &tile, row, &mut annotations, rt)?;
            }
        }
    }
    annotations.annotate(aggregate.op, aggregate.span, rt);
    let mut rows = RowWriter::new(TileBuilder::for_fragment(fragment)?, rt);
    for group in 0..groups.len() {
        states.move_to(group, rows.room()?, rt);
    }
    let tiles = rows.finish()?;
    states.release(rt);
    Ok(ShardRows { roster: Roster::shared(groups), tiles })
}

/// The groups of all shards, each once, and where those of each shard are among them.
fn number_groups(
    answers: &[ShardAnswer],
    rt: &LocalRuntime,
) -> Result<(Vec<Labels>, Vec<Vec<usize>>), OpError> {
    let (mut groups, mut group_of, mut meter) = (vec![], vec![], Meter::new(rt));
    let mut numbers: HashMap<&Labels, usize> = HashMap::new();
    for answer in answers {
        let mut of_shard = Vec::with_capacity(answer.rows.roster.len());
        for labels in &answer.rows.roster.series {
            meter.series(size_of::<usize>())?;
            let number = *numbers.entry(labels).or_insert(groups.len());
            if number == groups.len() {
                meter.charge(labels_bytes(labels))?;
                groups.push(labels.clone());
            }
            of_shard.push(number);
        }
        group_of.push(of_shard);
    }
    meter.finish()?;
    Ok((groups, group_of))
}

/// `tile` with other numbers for the series of its rows.
fn renumbered(tile: &RecordBatch, numbers: Vec<u32>) -> Result<RecordBatch, OpError> {
    let mut columns = tile.columns().to_vec();
    columns[0] = Arc::new(UInt32Array::from(numbers));
    RecordBatch::try_new(tile.schema(), columns).map_err(|error| malformed(&error))
}
