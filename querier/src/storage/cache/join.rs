//! Joins the cached steps of a source's answer with those that the source has sent now.
//!
//! ```text
//!  kept     ░░▓▓▓▓▓▓▓░       ▓ wanted, and still right
//!  rest              ▓▓▓     sent now
//!  answer     ▓▓▓▓▓▓▓▓▓▓
//! ```
//!
//! The result has the rows that the source would have sent for all steps, in its order, and none without a value. Series of
//! a partition are matched by their refs, because several may have the same labels once names are dropped. Groups have only
//! labels, and so have series that were computed with the archive, which keep their names.

use std::ops::Range;

use arrow_array::RecordBatch;
use cluster::client::{ResumePoint, SourceId};
use model::{Labels, SeriesRef};
use promql::annotation::Annotation;
use promql::bind::GroupMap;
use promql::fragment::Fragment;
use promql::kernel::aggregate::state_parts;
use promql::meter::Meter;
use promql::op::OpError;
use promql::roster::{Roster, SharedRoster, series_index};
use promql::row::{StepHistogram, live_steps};
use promql::tile::{EMPTY_PARTS, STATE_PARTS_MAX, TileBuilder, TileView};

use super::key::Overlap;
use super::source_answer::SourceAnswer;
use crate::storage::archive;

/// The rows of one of the two answers.
struct Side<'a> {
    tiles: Vec<TileView<'a>>,
    /// The steps of these tiles that are wanted.
    steps: Range<usize>,
    /// The step of the result at which the first of them belongs.
    at: usize,
}

/// Where a row of an answer is.
#[derive(Debug, Clone, Copy)]
struct RowLocation {
    tile: usize,
    row: usize,
}

/// The series of both answers, each once, in the order of their source.
struct SeriesUnion {
    roster: SharedRoster,
    /// Their refs; empty where they are matched by labels.
    refs: Vec<SeriesRef>,
    /// For each answer, the position of its series in `roster`.
    of: Vec<Vec<u32>>,
}

/// The result. Series are numbered in the order in which they are added.
struct AnswerBuilder {
    builder: TileBuilder,
    /// The columns of the row that is being added.
    columns: Vec<Vec<f64>>,
    series: Vec<Labels>,
    refs: Vec<SeriesRef>,
    tiles: Vec<RecordBatch>,
}

/// The whole answer to `fragment`, from `kept` with its `kept_steps` steps, and `rest`, which lacks some of the steps in
/// `overlap`, and has the annotations of all.
///
/// # Errors
/// When the query may not go on, or a tile is malformed, which would be a bug.
pub(super) fn join(
    fragment: &Fragment,
    kept: &SourceAnswer,
    kept_steps: usize,
    overlap: Overlap,
    rest: SourceAnswer,
    meter: &mut Meter<'_>,
) -> Result<SourceAnswer, OpError> {
    let (steps, skipped) = (fragment.grid.steps, rest.resume_point.skipped);
    if overlap.from == 0 && skipped == kept_steps && skipped == steps {
        let refs = kept.resume_point.refs.clone();
        let resume_point = ResumePoint { version: rest.resume_point.version, skipped: 0, refs };
        let (roster, tiles) = (SharedRoster::clone(&kept.roster), kept.tiles.clone());
        return Ok(SourceAnswer { resume_point, roster, tiles, ..rest });
    }
    let sides = [
        Side::new(kept, kept_steps, overlap.from..overlap.from + skipped, 0)?,
        Side::new(&rest, steps - skipped, 0..steps - skipped, skipped)?,
    ];
    let (union, columns) = match &fragment.aggregate {
        None if rest.source == SourceId::Archive => {
            (SeriesUnion::of_archived(kept, &rest, meter)?, &["f"][..])
        }
        None => (SeriesUnion::of_series([kept, &rest]), &["f"][..]),
        Some(aggregate) => {
            (SeriesUnion::of_groups([kept, &rest], meter)?, state_parts(aggregate.op)?)
        }
    };
    let mut answer = AnswerBuilder::new(steps, columns);
    for (series, places) in union.places(&sides).into_iter().enumerate() {
        meter.values(steps * columns.len())?;
        answer.push(&union.roster.series[series], union.refs.get(series), &sides, places, meter)?;
    }
    drop(sides);
    let (roster, refs, tiles) = answer.finish(meter)?;
    let resume_point = ResumePoint { version: rest.resume_point.version, skipped: 0, refs };
    Ok(SourceAnswer { resume_point, roster, tiles, ..rest })
}

/// The annotations of a source's whole answer; `None` when they cannot be told. An annotation does not say at which step it
/// arose. So one of `kept` is certain only if all of its steps are wanted (`is_whole`), or if the new steps have it, too, on
/// `any` source: it will be the query's.
pub(super) fn annotations(
    kept: &[Annotation],
    rest: &[Annotation],
    any: &[Annotation],
    is_whole: bool,
) -> Option<Vec<Annotation>> {
    if kept.iter().all(|remark| any.contains(remark)) {
        return Some(rest.to_vec());
    }
    (is_whole && rest.is_empty()).then(|| kept.to_vec())
}

impl<'a> Side<'a> {
    fn new(
        part: &'a SourceAnswer,
        tile_steps: usize,
        steps: Range<usize>,
        at: usize,
    ) -> Result<Self, OpError> {
        let tiles = part.tiles.iter().map(|tile| TileView::new(tile, tile_steps));
        Ok(Self { tiles: tiles.collect::<Result<_, _>>()?, steps, at })
    }

    /// Appends the cells of one column of a row.
    fn put(&self, place: Option<RowLocation>, column: usize, cells: &mut Vec<f64>) {
        let row = place.map(|at| self.tiles[at.tile].part(column, at.row));
        row.unwrap_or_default().expand(self.steps.clone(), EMPTY_PARTS[column], cells);
    }

    fn put_histograms(
        &self,
        place: Option<RowLocation>,
        out: &mut Vec<StepHistogram>,
    ) -> Result<(), OpError> {
        let Some(RowLocation { tile, row }) =
            place.filter(|at| self.tiles[at.tile].has_histograms())
        else {
            return Ok(());
        };
        let mut all = vec![];
        self.tiles[tile].histograms(row, &mut all)?;
        let wanted = all.into_iter().filter(|it| self.steps.contains(&(it.step as usize)));
        out.extend(wanted.map(|it| {
            let step = series_index(it.step as usize - self.steps.start + self.at);
            StepHistogram { step, ..it }
        }));
        Ok(())
    }
}

impl SeriesUnion {
    fn of_series(parts: [&SourceAnswer; 2]) -> Self {
        let mut refs = parts.map(|part| part.resume_point.refs.as_slice()).concat();
        // The sort merges two runs that ascend already.
        refs.sort();
        refs.dedup();
        let mut series = vec![Labels::empty(); refs.len()];
        let of = parts.map(|part| {
            let place = |of| refs.partition_point(|other| other < of);
            let of = part.resume_point.refs.iter().zip(&part.roster.series).map(|(of, labels)| {
                let place = place(of);
                series[place] = labels.clone();
                series_index(place)
            });
            of.collect()
        });
        Self { roster: Roster::shared(series), refs, of: of.into() }
    }

    /// Of series with all of their labels, in the order of the archive.
    fn of_archived(
        kept: &SourceAnswer,
        rest: &SourceAnswer,
        meter: &mut Meter<'_>,
    ) -> Result<Self, OpError> {
        meter.charge(kept.roster.bytes())?;
        let series = kept.roster.series.clone();
        let archive::SeriesUnion { roster, archived, mut others } =
            archive::SeriesUnion::new(series, [&rest.roster], meter)?;
        others.insert(0, archived);
        Ok(Self { roster, refs: vec![], of: others })
    }

    fn of_groups(parts: [&SourceAnswer; 2], meter: &mut Meter<'_>) -> Result<Self, OpError> {
        let rosters = parts.map(|part| SharedRoster::clone(&part.roster));
        let (roster, of) = GroupMap::merge(&rosters, meter)?;
        Ok(Self { roster, refs: vec![], of })
    }

    /// For each series, where its row is in both answers.
    fn places(&self, sides: &[Side<'_>; 2]) -> Vec<[Option<RowLocation>; 2]> {
        let mut places = vec![[None; 2]; self.roster.len()];
        for (which, (side, of)) in sides.iter().zip(&self.of).enumerate() {
            for (tile, view) in side.tiles.iter().enumerate() {
                for (row, series) in view.series().iter().enumerate() {
                    places[of[*series as usize] as usize][which] = Some(RowLocation { tile, row });
                }
            }
        }
        places
    }
}

impl AnswerBuilder {
    fn new(steps: usize, columns: &[&str]) -> Self {
        Self {
            builder: TileBuilder::new(steps, columns),
            columns: vec![vec![]; columns.len()],
            series: vec![],
            refs: vec![],
            tiles: vec![],
        }
    }

    /// Adds the row of a series, unless it has no value.
    fn push(
        &mut self,
        labels: &Labels,
        series_ref: Option<&SeriesRef>,
        sides: &[Side<'_>; 2],
        places: [Option<RowLocation>; 2],
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let mut histograms = vec![];
        for (side, place) in sides.iter().zip(places) {
            side.put_histograms(place, &mut histograms)?;
        }
        for (number, cells) in self.columns.iter_mut().enumerate() {
            cells.clear();
            sides.iter().zip(places).for_each(|(side, place)| side.put(place, number, cells));
        }
        if histograms.is_empty() && live_steps(&self.columns[0]).is_empty() {
            return Ok(());
        }
        if self.builder.is_full() {
            self.flush(meter)?;
        }
        let mut row: [&[f64]; STATE_PARTS_MAX] = [&[]; STATE_PARTS_MAX];
        row.iter_mut().zip(&self.columns).for_each(|(part, cells)| *part = cells);
        let row = &row[..self.columns.len()];
        *self.builder.push_parts(series_index(self.series.len()), 0, row) = histograms;
        self.series.push(labels.clone());
        self.refs.extend(series_ref);
        Ok(())
    }

    fn flush(&mut self, meter: &mut Meter<'_>) -> Result<(), OpError> {
        let tile = self.builder.take()?;
        meter.charge(tile.get_array_memory_size())?;
        self.tiles.push(tile);
        Ok(())
    }

    fn finish(
        mut self,
        meter: &mut Meter<'_>,
    ) -> Result<(SharedRoster, Vec<SeriesRef>, Vec<RecordBatch>), OpError> {
        if !self.builder.is_empty() {
            self.flush(meter)?;
        }
        Ok((Roster::shared(self.series), self.refs, self.tiles))
    }
}
