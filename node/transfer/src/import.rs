//! Imports history into the archive of a running cluster.
//!
//! ```text
//!  source ─► sink: labels, days ─► spill: sorted runs ─► join: one series of a day ─► piece ─► api ─► compactors
//!  Varve's own recent samples ─────┘
//! ```
//!
//! Each unit of the source is read once, newest first. A day is uploaded as soon as all its units are spilled, which frees
//! their space. Samples are spilled before they are rolled up, because rollups cannot be deduplicated.
//!
//! # Guarantees
//! - The command keeps no state. A day's id hashes its units and the options, and the cluster records the ids that it has
//!   merged, so a second run resumes.
//! - Memory depends on the number of threads and on the largest day of one series, not on the size of the source.

mod api;
mod conflicts;
mod continuity;
mod day;
mod error;
mod join;
mod options;
mod plan;
mod record;
mod report;
mod schedule;
mod sink;
mod spill;
mod stored_rollups;
mod work_directory;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use archive::imports::{PieceId, PieceState};
use model::{Day, TimestampMs};
use parking_lot::Mutex;

use self::api::ImportApi;
pub use self::continuity::SeriesContinuity;
pub use self::error::ImportFailure;
pub(crate) use self::join::coarsen;
pub use self::options::ImportOptions;
pub use self::plan::{DayAction, ImportPlan, PlannedDays};
use self::plan::{FIRST_DAY, PlannedDay};
pub use self::report::{ImportProgress, ImportReport, ImportStage, SkippedSamples, THINNED_LOSS};
use self::sink::{SpilledUnit, UnitSink};
use self::spill::SpilledDay;
use self::work_directory::WorkDirectory;
use crate::api::ApiClient;
use crate::source::{ImportSource, InputError, SourceFilter, SourceUnit};

/// How often in a row the plan is made again without any day being uploaded.
const REPLANS_MAX: usize = 5;

/// A smaller import disturbs no other process, and should also finish on a saturated machine.
const IDLE_SAMPLES_MIN: u64 = 1_000_000;

/// One run of an import.
pub struct Importer<'a> {
    source: &'a dyn ImportSource,
    options: &'a ImportOptions,
    api: ImportApi<'a>,
    work: WorkDirectory,
    /// By the cluster's clock, when the run began.
    now_ms: TimestampMs,
    /// The units without a time range, by id. They are kept until the end, since they cannot be read again.
    preread: Mutex<BTreeMap<String, SpilledUnit>>,
    /// What this run has uploaded.
    uploaded: Mutex<BTreeSet<(Day, PieceId)>>,
    /// The units whose skipped samples are in the report. A new plan may read them again.
    counted: Mutex<BTreeSet<String>>,
    report: Mutex<ImportReport>,
    progress: Mutex<ImportProgress>,
}

impl<'a> Importer<'a> {
    /// Prepares an import from `source` into the cluster at `varve`.
    ///
    /// # Errors
    /// When the cluster accepts no imports, or the work directory is not writable.
    pub fn new(
        source: &'a dyn ImportSource,
        varve: &'a ApiClient,
        options: &'a ImportOptions,
    ) -> Result<Self, ImportFailure> {
        let api = ImportApi { varve };
        Ok(Self {
            source,
            options,
            now_ms: api.target(FIRST_DAY)?.now_ms,
            api,
            work: WorkDirectory::create(&options.work_directory)?,
            preread: Mutex::default(),
            uploaded: Mutex::default(),
            counted: Mutex::default(),
            report: Mutex::default(),
            progress: Mutex::default(),
        })
    }

    /// How far the run has got. Call it from another thread.
    #[must_use]
    pub fn progress(&self) -> ImportProgress {
        self.progress.lock().clone()
    }

    /// Finds out what would be imported. Changes nothing in the cluster.
    ///
    /// # Errors
    /// When the source or the cluster cannot be read.
    pub fn plan(&self) -> Result<ImportPlan, ImportFailure> {
        let mut plan = self.plan_days()?;
        if self.source.is_backup() {
            return Ok(plan);
        }
        match self.continuity(&plan) {
            Ok(continuity) => plan.continuity = continuity,
            Err(error) => plan.warnings.push(format!("cannot compare with live series: {error}")),
        }
        Ok(plan)
    }

    /// Imports the days of `plan`, and waits until queries see them.
    ///
    /// # Errors
    /// When the import cannot continue. Failures of single days are in the report.
    pub fn run(&self, mut plan: ImportPlan) -> Result<ImportReport, ImportFailure> {
        let mut replans = 0;
        loop {
            let uploaded = self.uploaded.lock().len();
            let result = self.attempt(&plan);
            replans = if self.uploaded.lock().len() > uploaded { 0 } else { replans + 1 };
            match result {
                Err(error) if error.needs_new_plan() && replans <= REPLANS_MAX => {
                    plan = self.plan_days()?;
                }
                result => return result,
            }
        }
    }

    fn attempt(&self, plan: &ImportPlan) -> Result<ImportReport, ImportFailure> {
        let with = |action| plan.days.iter().filter(move |day| day.action == action);
        let days: Vec<&PlannedDay> = with(DayAction::Import).collect();
        self.begin(ImportStage::Uploading, days.iter().filter(|day| day.is_shown).count());
        self.pass(plan, &days, |day, spilled, stop| self.upload_day(plan, day, spilled, stop))?;
        let (mut report, queryable) = self.await_days(plan)?;
        if self.options.verifies {
            let days = plan.days.iter().filter(|day| queryable.contains(&day.day));
            let days: Vec<&PlannedDay> = days.collect();
            self.begin(ImportStage::Verifying, days.iter().filter(|day| day.is_shown).count());
            self.report.lock().verified_samples = Some(0);
            self.pass(plan, &days, |day, spilled, _| self.verify_day(plan, day, spilled))?;
            let verified = self.report.lock();
            report.verified_samples = verified.verified_samples;
            report.overlapping_series = verified.overlapping_series;
            report.thinned_days.clone_from(&verified.thinned_days);
            report.errors.extend(verified.errors.iter().cloned());
            // Days of earlier runs were read only now.
            report.skipped.clone_from(&verified.skipped);
            report.errors.extend(verified.missing_series());
        }
        Ok(report)
    }

    /// Waits for the days of this run and of earlier ones. Returns the report, and the days that are queryable.
    fn await_days(
        &self,
        plan: &ImportPlan,
    ) -> Result<(ImportReport, BTreeSet<Day>), ImportFailure> {
        let (mut report, uploaded) = (self.report.lock().clone(), self.uploaded.lock().clone());
        let earlier = plan.days.iter().filter(|day| day.action == DayAction::Done);
        let earlier: BTreeSet<(Day, PieceId)> = earlier.map(|day| (day.day, day.id)).collect();
        let hidden: BTreeSet<Day> =
            plan.days.iter().filter(|day| !day.is_shown).map(|day| day.day).collect();
        let count = |day: Day| usize::from(!hidden.contains(&day));
        let (all, mut merged) = (&earlier | &uploaded, Vec::new());
        self.begin(ImportStage::Merging, all.iter().map(|(day, _)| count(*day)).sum());
        for &(day, id) in all.iter().rev() {
            let status = self.api.await_state(day, id, PieceState::Merged)?;
            self.progress.lock().days_done += count(day);
            if status.state == PieceState::Failed {
                let error = status.error.unwrap_or_default();
                report.errors.insert(format!("{day} was not imported: {error}"));
                continue;
            }
            merged.push((day, id));
            if uploaded.contains(&(day, id)) {
                report.added_samples += status.counts.added;
                report.existing_samples += status.counts.dropped;
                report.expired_samples += status.counts.expired;
            }
        }
        self.begin(ImportStage::Publishing, merged.iter().map(|(day, _)| count(*day)).sum());
        for &(day, id) in &merged {
            self.api.await_state(day, id, PieceState::Queryable)?;
            self.progress.lock().days_done += count(day);
        }
        let days: BTreeSet<Day> = merged.iter().map(|(day, _)| *day).collect();
        let own = merged.iter().filter(|it| uploaded.contains(it)).map(|(day, _)| *day);
        report.imported_days = own.collect::<BTreeSet<Day>>().difference(&hidden).count();
        report.earlier_days = days.difference(&hidden).count() - report.imported_days;
        Ok((report, days))
    }

    /// Reads the units of `days`, and calls `finish` for each day whose units are spilled.
    fn pass(
        &self,
        plan: &ImportPlan,
        days: &[&PlannedDay],
        finish: impl Fn(&PlannedDay, SpilledDay, &AtomicBool) -> Result<(), ImportFailure> + Sync,
    ) -> Result<(), ImportFailure> {
        let needs: Vec<&[usize]> = days.iter().map(|day| day.units.as_slice()).collect();
        let spilled: Mutex<BTreeMap<Day, SpilledDay>> = Mutex::default();
        let damaged: Mutex<BTreeSet<usize>> = Mutex::default();
        let read = |number: usize, stop: &AtomicBool| {
            let wanted = days.iter().filter(|day| day.units.contains(&number)).map(|day| day.day);
            match self.read_unit(&plan.units[number], number, Some(wanted.collect()), stop)? {
                Some(unit) => {
                    for (day, runs) in unit.days {
                        spilled.lock().entry(day).or_default().add(&runs);
                    }
                }
                None => damaged.lock().extend([number]),
            }
            Ok(())
        };
        let finish = |at: usize, stop: &AtomicBool| {
            self.lower_priority_if_large();
            let day = days[at];
            let mut runs = spilled.lock().remove(&day.day).unwrap_or_default();
            runs.add(&self.preread_day(day.day));
            let rest = day.without(&damaged.lock(), &plan.units);
            match rest {
                Ok(day) => finish(&day, runs, stop)?,
                Err(error) => self.report.lock().errors.extend([error]),
            }
            self.progress.lock().days_done += usize::from(day.is_shown);
            Ok(())
        };
        schedule::run(&self.api.varve.runtime, &needs, read, finish)
    }

    /// Spills `days` of a unit, or all of them. `None` if it is damaged, and is to be skipped.
    fn read_unit(
        &self,
        unit: &SourceUnit,
        number: usize,
        days: Option<BTreeSet<Day>>,
        stop: &AtomicBool,
    ) -> Result<Option<SpilledUnit>, ImportFailure> {
        let is_idle = Cell::new(false);
        let on_samples = |count| {
            self.progress.lock().samples_read += count;
            is_idle.set(is_idle.get() || self.lower_priority_if_large());
            !stop.load(Ordering::Relaxed)
        };
        let mut sink = UnitSink::new(&self.work, unit, days, &on_samples).of_source(
            number,
            self.options,
            self.now_ms,
        );
        let filter =
            SourceFilter { range: sink.range(), selectors: self.options.selectors.clone() };
        let read = self.source.read(unit, &filter, &mut sink);
        match sink.finish(read) {
            Ok(spilled) => {
                if self.counted.lock().insert(unit.id.clone()) {
                    self.report.lock().add_skipped(&spilled.skipped);
                }
                Ok(Some(spilled))
            }
            Err(ImportFailure::Source(InputError::Damaged(error))) => {
                self.skip_damaged(error).map(|()| None)
            }
            Err(error) => Err(error),
        }
    }

    /// Restricts this thread to idle cores, since even a low priority delays the writes of a node on the same machine. Returns
    /// whether it did.
    fn lower_priority_if_large(&self) -> bool {
        let is_large = self.progress.lock().samples_read >= IDLE_SAMPLES_MIN;
        if is_large {
            chassis::priority::lower_to_idle();
        }
        is_large
    }

    fn skip_damaged(&self, error: String) -> Result<(), ImportFailure> {
        if !self.options.skips_damaged {
            return Err(ImportFailure::Damaged(error));
        }
        self.report.lock().errors.insert(error);
        Ok(())
    }

    fn preread_day(&self, day: Day) -> SpilledDay {
        let mut all = SpilledDay::default();
        let preread = self.preread.lock();
        preread.values().filter_map(|unit| unit.days.get(&day)).for_each(|runs| all.add(runs));
        all
    }

    fn begin(&self, stage: ImportStage, days: usize) {
        let mut progress = self.progress.lock();
        (progress.stage, progress.days, progress.days_done) = (stage, days, 0);
    }
}

impl fmt::Debug for Importer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Importer").field("options", self.options).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
