//! `info()`: series get the labels of the info series of their target (`promql/info.go`).
//!
//! An info series belongs to the series that agree with it in `instance` and `job`. What it says
//! may change with time, so a series of the base becomes several results, each at its steps.

use std::collections::{BTreeMap, HashMap};

use model::{FailureKind, Labels, LabelsBuilder, Matcher};

use super::InfoJoin;
use crate::annotation::operator::overlapping_series;
use crate::downsampled::Run;
use crate::kept::{Charge, Rows, Trimmed};
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::{Roster, SharedRoster, labels_bytes, series_index};
use crate::row::{Row, RowRef};
use crate::series_set::SeriesSet;
use crate::tile::{TileBuilder, TileView, hold};

/// The labels of a target.
const IDENTIFYING: [&str; 2] = ["instance", "job"];

/// Stands for no series.
const NOBODY: u32 = u32::MAX;

/// The info series of a target, by metric and step.
type Infos<'a> = BTreeMap<&'a str, Trimmed<Newest>>;

/// The series of one metric and target that has the newest sample at a step.
#[derive(Clone, Copy)]
struct Newest {
    series: u32,
    time_s: f64,
    /// Decides at downsampled steps, where each series seems to have a sample at the time of the step.
    run: Option<Run>,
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
    let mut charge = Charge::default();
    let known = known(times, &others, &asked, tolerance, &mut charge, meter)?;
    let rows = Rows::new(base.grid.steps);
    let approximate_steps = oldest.approximate_steps(rt);
    let mut results = Results { approximate_steps, rows, ..Results::default() };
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
            let row = row.as_ref().trimmed();
            for step in row.steps() {
                meter.values(STEP_COST)?;
                if !row.has_value_at(step) {
                    continue;
                }
                let named = if passes {
                    Some(labels.clone())
                } else {
                    enriched.at(step, &times.roster, &join.data)?
                };
                if let Some(named) = named {
                    results.put(named, is_leaving, step, row, meter)?;
                }
            }
        }
    }
    charge.release(rt);
    Ok(SeriesSet { oldest, ..results.into_set(base, rt)? })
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
            row.as_ref().trimmed().value_steps().for_each(|step| asked[step] = true);
        }
    }
    Ok((asked, present))
}

/// The info series of each target, which are added to `charge`.
fn known<'a>(
    times: &'a SeriesSet,
    base: &[&Labels],
    asked: &[bool],
    tolerance: Tolerance<'_>,
    charge: &mut Charge,
    meter: &mut Meter<'_>,
) -> Result<HashMap<Labels, Infos<'a>>, OpError> {
    let mut all: HashMap<Labels, Infos<'a>> = HashMap::new();
    let (wanted, steps) = (Wanted::by(base), times.grid.steps);
    let nobody = Newest { series: NOBODY, time_s: f64::NAN, run: None };
    for tile in &times.tiles {
        let view = TileView::new(tile, steps)?;
        for (i, series) in view.series().iter().enumerate() {
            let labels = &times.roster.series[*series as usize];
            if !wanted.has(labels) {
                continue;
            }
            meter.values(steps)?;
            let row = view.numbers(i).trimmed();
            let infos = all.entry(target(labels)).or_default();
            let newest = infos.entry(labels.metric_name()).or_default();
            newest.cover(row.steps(), steps, &[nobody], charge, tolerance.rt)?;
            let runs = if tolerance.steps > 0 { Run::all(row) } else { vec![] };
            for (step, time_s) in row.present().filter(|(step, _)| asked[*step]) {
                let run = runs.get(step - row.first).copied().flatten();
                let candidate = Newest { series: *series, time_s, run };
                newest.at_mut(step).offer(step, candidate, &times.roster, tolerance)?;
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
        candidate: Self,
        roster: &Roster,
        tolerance: Tolerance<'_>,
    ) -> Result<(), OpError> {
        let Self { series, time_s, run } = candidate;
        let Self { series: other, time_s: other_s, .. } = *self;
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
            if (run, new) < (self.run, existing) {
                return Ok(());
            }
        }
        *self = candidate;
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
        let newest = newest.filter_map(|newest| Some(newest.get(step)?.series));
        let newest = newest.filter(|series| *series != NOBODY);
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
    approximate_steps: usize,
    places: HashMap<Labels, u32>,
    series: Vec<Labels>,
    leaving: Vec<bool>,
    rows: Rows,
}

impl Results {
    /// Adds the value that `row` has at `step` to the result with `labels`.
    fn put(
        &mut self,
        labels: Labels,
        is_leaving: bool,
        step: usize,
        row: RowRef<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<(), OpError> {
        let place = match self.places.get(&labels) {
            Some(place) => *place,
            None => {
                meter.charge(labels_bytes(&labels))?;
                let place = series_index(self.series.len());
                self.series.push(labels.clone());
                self.leaving.push(is_leaving);
                self.places.insert(labels, place);
                place
            }
        };
        if self.rows.get(place).is_some_and(|kept| kept.has_value_at(step)) {
            let tolerance = Tolerance { steps: self.approximate_steps, rt: meter.runtime() };
            if tolerance.accepts(step) {
                return Ok(());
            }
            return Err(wrong("vector cannot contain metrics with the same labelset".to_owned()));
        }
        let found = row.histograms.binary_search_by_key(&series_index(step), |at| at.step);
        let histograms = found.map(|at| &row.histograms[at..=at]).unwrap_or_default();
        let value = RowRef { first: step, cells: &[row.cell(step)], histograms };
        self.rows.merge(place, value, meter.runtime())
    }

    fn into_set(
        mut self,
        base: &SeriesSet,
        rt: &dyn OperatorRuntime,
    ) -> Result<SeriesSet, OpError> {
        let mut builder = TileBuilder::for_series(base.grid.steps);
        let mut tiles = vec![];
        let count = series_index(self.series.len());
        for series in 0..count {
            if let Some(row) = self.rows.get(series) {
                builder.push(series, row);
            }
            self.rows.remove(series, rt);
            if builder.is_full() || series + 1 == count {
                let tile = builder.take()?;
                hold(&tile, rt)?;
                tiles.push(tile);
            }
        }
        self.rows.release(rt);
        let leaving = if self.leaving.contains(&true) { self.leaving } else { vec![] };
        let roster = SharedRoster::new(Roster { series: self.series, leaving });
        Ok(SeriesSet { grid: base.grid, roster, tiles, oldest: base.oldest })
    }
}

/// Texts of Prometheus.
fn wrong(message: String) -> OpError {
    OpError::new(FailureKind::Execution, "err-varve-info", message)
}
