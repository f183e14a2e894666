//! `info()`: series get the labels of the info series of their target (`promql/info.go`).
//!
//! An info series belongs to the series that agree with it in `instance` and `job`. What it says
//! may change with time, so a series of the base becomes several results, each at its steps.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use model::{FailureKind, Labels, LabelsBuilder, Matcher};

use super::InfoJoin;
use crate::annotation::operator::overlapping_series;
use crate::downsampled::Run;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{Roster, SharedRoster, labels_bytes};
use crate::row::{Cell, Row};
use crate::series_set::SeriesSet;
use crate::tile::{TileBuilder, TileView};

/// The labels of a target.
const IDENTIFYING: [&str; 2] = ["instance", "job"];

/// Stands for no series.
const NOBODY: u32 = u32::MAX;

/// The info series of a target, by metric.
type Infos<'a> = BTreeMap<&'a str, Newest>;

/// Of one metric of a target, at each step the series with the newest sample.
struct Newest {
    series: Vec<u32>,
    times_s: Vec<f64>,
    /// Only for downsampled steps, where each series seems to have a sample at the time of the step.
    runs: Vec<Option<Run>>,
}

/// Conflicts at the first `steps` steps are not errors, because these are [downsampled](crate::downsampled).
#[derive(Clone, Copy)]
struct Tolerance<'a> {
    steps: usize,
    rt: &'a dyn OperatorRuntime,
}

/// What a series is called with the labels of its infos. These mostly stay the same from step to step.
struct Enriched<'a> {
    labels: &'a Labels,
    infos: Option<&'a Infos<'a>>,
    tolerance: Tolerance<'a>,
    /// The info series of the step before, and the name that came of them.
    last: Option<(Vec<u32>, Option<Labels>)>,
}

/// The series of `base` with the labels of the series of `infos`, whose samples were taken at `times`.
pub(super) fn apply(
    join: &InfoJoin,
    base: &SeriesSet,
    times: &SeriesSet,
    infos: &SeriesSet,
    meter: &mut Meter<'_>,
) -> Result<SeriesSet, OpError> {
    let is_info = |labels: &Labels| join.names.iter().all(|it| it.matches(labels.metric_name()));
    let (asked, present) = asked(base)?;
    let others: Vec<&Labels> = present.into_iter().filter(|labels| !is_info(labels)).collect();
    check_numbers(infos, &others)?;
    let (rt, oldest) = (meter.runtime(), base.oldest.and(times.oldest));
    let tolerance = Tolerance { steps: times.oldest.approximate_steps(rt), rt };
    let known = known(times, &others, &asked, tolerance, meter)?;
    let (steps, approximate_steps) = (base.grid.steps, oldest.approximate_steps(rt));
    let mut results = Results { steps, approximate_steps, ..Results::default() };
    let mut row = Row::default();
    for tile in &base.tiles {
        let view = TileView::new(tile, base.grid.steps)?;
        for (i, series) in view.series().iter().enumerate() {
            view.copy_row(i, &mut row)?;
            let labels = &base.roster.series[*series as usize];
            let is_leaving = base.roster.is_leaving(*series as usize);
            let passes = is_info(labels);
            let infos = known.get(&target(labels));
            let mut enriched = Enriched { labels, infos, tolerance, last: None };
            for step in 0..row.steps() {
                meter.values(STEP_COST)?;
                let value = row.at(step);
                if matches!(value, Cell::Absent) {
                    continue;
                }
                let named = if passes {
                    Some(labels.clone())
                } else {
                    enriched.at(step, &times.roster, &join.data)?
                };
                if let Some(named) = named {
                    results.put(named, is_leaving, step, value, meter)?;
                }
            }
        }
    }
    Ok(SeriesSet { oldest, ..results.into_set(base)? })
}

/// What finding the place of a value costs, beside looking at it.
const STEP_COST: usize = 16;

/// The steps at which the base has any value, since infos are looked up at no others; and the
/// series that have one.
fn asked(base: &SeriesSet) -> Result<(Vec<bool>, Vec<&Labels>), OpError> {
    let (mut asked, mut row) = (vec![false; base.grid.steps], Row::default());
    let mut present = vec![];
    for tile in &base.tiles {
        let view = TileView::new(tile, base.grid.steps)?;
        for (i, series) in view.series().iter().enumerate() {
            present.push(&base.roster.series[*series as usize]);
            view.copy_row(i, &mut row)?;
            for (step, is_asked) in asked.iter_mut().enumerate() {
                *is_asked |= !matches!(row.at(step), Cell::Absent);
            }
        }
    }
    Ok((asked, present))
}

/// What is known of each target.
fn known<'a>(
    times: &'a SeriesSet,
    base: &[&Labels],
    asked: &[bool],
    tolerance: Tolerance<'_>,
    meter: &mut Meter<'_>,
) -> Result<HashMap<Labels, Infos<'a>>, OpError> {
    let mut all: HashMap<Labels, Infos<'a>> = HashMap::new();
    let (wanted, steps) = (Wanted::by(base), times.grid.steps);
    let (approximate_steps, mut row) = (tolerance.steps.min(steps), Row::default());
    for tile in &times.tiles {
        let view = TileView::new(tile, steps)?;
        for (i, series) in view.series().iter().enumerate() {
            let labels = &times.roster.series[*series as usize];
            if !wanted.has(labels) {
                continue;
            }
            meter.values(steps)?;
            let newest = match all.entry(target(labels)).or_default().entry(labels.metric_name()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    meter.charge(steps * (size_of::<u32>() + size_of::<f64>()))?;
                    meter.charge(approximate_steps * size_of::<Option<Run>>())?;
                    let (series, times_s) = (vec![NOBODY; steps], vec![f64::NAN; steps]);
                    entry.insert(Newest { series, times_s, runs: vec![None; approximate_steps] })
                }
            };
            let mut runs = vec![];
            if approximate_steps > 0 {
                view.copy_row(i, &mut row)?;
                runs = Run::all(row.as_ref());
            }
            for step in (0..steps).filter(|step| asked[*step]) {
                let Some(time_s) = view.cell(i, step) else { continue };
                let run = runs.get(step).copied().flatten();
                newest.offer(step, *series, (time_s, run), &times.roster, tolerance)?;
            }
        }
    }
    Ok(all)
}

impl Tolerance<'_> {
    /// Whether a conflict at `step` is tolerated, in which case it warns.
    fn accepts(self, step: usize) -> bool {
        if step < self.steps {
            self.rt.annotate(overlapping_series());
        }
        step < self.steps
    }
}

impl Newest {
    /// Keeps the newest, and of equally new ones the most plausible.
    fn offer(
        &mut self,
        step: usize,
        series: u32,
        (time_s, run): (f64, Option<Run>),
        roster: &Roster,
        tolerance: Tolerance<'_>,
    ) -> Result<(), OpError> {
        let (other, other_s) = (self.series[step], self.times_s[step]);
        if other != NOBODY && other_s > time_s {
            return Ok(());
        }
        #[expect(clippy::float_cmp, reason = "both are whole milliseconds")]
        if other != NOBODY && other_s == time_s {
            let [existing, new] = [other, series].map(|it| &roster.series[it as usize]);
            if !tolerance.accepts(step) {
                let at_ms = time_s * 1_000.0;
                return Err(wrong(format!(
                    "found duplicate series for info metric: existing {existing} @ {at_ms}, new {new} @ {at_ms}"
                )));
            }
            if (run, new) < (self.runs[step], existing) {
                return Ok(());
            }
        }
        (self.series[step], self.times_s[step]) = (series, time_s);
        if let Some(kept) = self.runs.get_mut(step) {
            *kept = run;
        }
        Ok(())
    }
}

impl Enriched<'_> {
    /// The name at a step; `None` when there is no info although the matchers ask for one.
    fn at(
        &mut self,
        step: usize,
        roster: &Roster,
        data: &[Matcher],
    ) -> Result<Option<Labels>, OpError> {
        let newest = self.infos.iter().flat_map(|infos| infos.values());
        let newest = newest.map(|newest| newest.series[step]).filter(|series| *series != NOBODY);
        if let Some((last, named)) = &self.last
            && newest.clone().eq(last.iter().copied())
        {
            return Ok(named.clone());
        }
        let infos: Vec<u32> = newest.collect();
        let labels = infos.iter().map(|series| &roster.series[*series as usize]);
        let (named, conflict) = enriched(self.labels, labels, data);
        match conflict {
            None => self.last = Some((infos, named.clone())),
            Some(_) if self.tolerance.accepts(step) => {}
            Some(name) => return Err(wrong(format!("conflicting label: {name}"))),
        }
        Ok(named)
    }
}

/// Info series must have numbers.
fn check_numbers(infos: &SeriesSet, base: &[&Labels]) -> Result<(), OpError> {
    let wanted = Wanted::by(base);
    let mut histograms = vec![];
    for tile in &infos.tiles {
        let view = TileView::new(tile, infos.grid.steps)?;
        for (i, series) in view.series().iter().enumerate() {
            let labels = &infos.roster.series[*series as usize];
            view.histograms(i, &mut histograms)?;
            if !histograms.is_empty() && wanted.has(labels) {
                let text = "this should be an info metric, with float samples";
                return Err(wrong(format!("{text}: {labels}")));
            }
        }
    }
    Ok(())
}

/// Which info series are looked at: those whose identifying labels have values that occur in the
/// base, be it in different series.
struct Wanted<'a>(Vec<(&'static str, Vec<&'a str>)>);

impl<'a> Wanted<'a> {
    fn by(base: &[&'a Labels]) -> Self {
        let values = |name: &'static str| -> (&'static str, Vec<&'a str>) {
            let mut values: Vec<&str> = base.iter().filter_map(|labels| labels.get(name)).collect();
            values.sort_unstable();
            values.dedup();
            (name, values)
        };
        Self(IDENTIFYING.map(values).into_iter().filter(|(_, it)| !it.is_empty()).collect())
    }

    fn has(&self, labels: &Labels) -> bool {
        let is_known = |(name, values): &(&str, Vec<&str>)| {
            values.binary_search(&labels.get(name).unwrap_or_default()).is_ok()
        };
        !self.0.is_empty() && self.0.iter().all(is_known)
    }
}

/// The labels that identify a target.
fn target(labels: &Labels) -> Labels {
    labels.retain(|name| IDENTIFYING.contains(&name))
}

/// The labels of a series with those of its infos; `None` when it has no info although the matchers
/// ask for one. Also returns the first label on which infos disagree, which keeps its first value.
fn enriched<'a>(
    labels: &Labels,
    infos: impl ExactSizeIterator<Item = &'a Labels>,
    data: &[Matcher],
) -> (Option<Labels>, Option<&'a str>) {
    if infos.len() == 0 {
        return (data.iter().all(Matcher::matches_empty).then(|| labels.clone()), None);
    }
    let mut conflict = None;
    let mut added: BTreeMap<&str, &str> = BTreeMap::new();
    for (name, value) in infos.flat_map(Labels::iter) {
        let is_asked_for = data.is_empty() || data.iter().any(|it| it.name() == name);
        if name == model::labels::METRIC_NAME || !is_asked_for {
            continue;
        }
        if added.get(name).is_some_and(|other| *other != value) {
            conflict = conflict.or(Some(name));
        } else if labels.get(name).is_none() {
            added.insert(name, value);
        }
    }
    let mut builder = LabelsBuilder::from_labels(labels);
    for (name, value) in added {
        builder.set(name, value);
    }
    (Some(builder.build()), conflict)
}

/// The rows of the results.
#[derive(Default)]
struct Results {
    steps: usize,
    approximate_steps: usize,
    places: HashMap<Labels, usize>,
    series: Vec<Labels>,
    leaving: Vec<bool>,
    rows: Vec<Row>,
}

impl Results {
    fn put(
        &mut self,
        labels: Labels,
        is_leaving: bool,
        step: usize,
        value: Cell<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let place = match self.places.get(&labels) {
            Some(place) => *place,
            None => {
                // The row, and the tile that it ends in.
                meter.charge(labels_bytes(&labels) + 2 * self.steps * size_of::<f64>())?;
                self.series.push(labels.clone());
                self.leaving.push(is_leaving);
                self.rows.push(Row::absent(self.steps));
                self.places.insert(labels, self.rows.len() - 1);
                self.rows.len() - 1
            }
        };
        let row = &mut self.rows[place];
        if !matches!(row.at(step), Cell::Absent) {
            let tolerance = Tolerance { steps: self.approximate_steps, rt: meter.runtime() };
            if tolerance.accepts(step) {
                return Ok(());
            }
            return Err(wrong("vector cannot contain metrics with the same labelset".to_owned()));
        }
        match value {
            Cell::Absent => {}
            Cell::Number(number) => row.cells[step] = number,
            Cell::Histogram(histogram) => {
                let at = row.histograms.partition_point(|at| (at.step as usize) < step);
                let step = crate::roster::series_index(step);
                let value = Arc::clone(histogram);
                row.histograms.insert(at, crate::row::StepHistogram { step, value });
            }
        }
        Ok(())
    }

    fn into_set(self, base: &SeriesSet) -> Result<SeriesSet, OpError> {
        let (mut builder, mut tiles) = (TileBuilder::for_series(base.grid.steps), vec![]);
        for (series, mut row) in (0..).zip(self.rows) {
            if builder.is_full() {
                tiles.push(builder.take()?);
            }
            let place = builder.push_row(series);
            place.cells.copy_from_slice(&row.cells);
            place.histograms.append(&mut row.histograms);
        }
        if !builder.is_empty() {
            tiles.push(builder.take()?);
        }
        let leaving = if self.leaving.contains(&true) { self.leaving } else { vec![] };
        let roster = SharedRoster::new(Roster { series: self.series, leaving });
        Ok(SeriesSet { grid: base.grid, roster, tiles, oldest: base.oldest })
    }
}

/// Texts of Prometheus.
fn wrong(message: String) -> OpError {
    OpError::new(FailureKind::Execution, "err-varve-info", message)
}
