//! Finishes a day whose units are spilled: uploads it, or compares it with what Varve returns.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use archive::imports::{Overlap, PieceError, PieceManifest, PieceOptions, PieceState, PieceWriter};
use archive::raw::{DayBuffer, DaySamples};
use model::labels::METRIC_NAME;
use model::rollup::{DetailedRollup, HistogramRollup};
use model::{Day, Labels, MatchOp, Matcher, Rollup, Tier};

use super::Importer;
use super::conflicts::{CONFLICTING, REPEATED};
use super::error::ImportFailure;
use super::join::{DayJoin, JoinedSeries, coarsen, roll_up};
use super::plan::{ImportPlan, PlannedDay, with_margin};
use super::report::SkippedSamples;
use super::sink::UnitSink;
use super::spill::SpilledDay;
use crate::remote_read::{RemoteReadSource, VARVE_READ_PATH};
use crate::source::{ImportSource, InputError, SourceFilter, SourceUnit};
use crate::verify::{DayOverlap, DayVerifier, Yielded};

const DISPLACED_NOTE: &str = " (an import never replaces a stored window; if these series come only from other imports, \
                              delete them on that day, and import all replicas in one command)";

impl Importer<'_> {
    pub(super) fn upload_day(
        &self,
        plan: &ImportPlan,
        planned: &PlannedDay,
        mut spilled: SpilledDay,
        stop: &AtomicBool,
    ) -> Result<(), ImportFailure> {
        let PlannedDay { day, id, stored: tier, .. } = *planned;
        let (overlap, distributions) = (self.options.overlap, plan.target.distributions());
        let options =
            PieceOptions { day, tier, overlap, distributions, columns: spilled.columns() };
        // A merge sees only the archive, not what partitions still have. They take late samples of any raw day.
        if plan.target.tier(day) == Some(Tier::Raw) {
            let live = self.spill_live(day, spilled.metrics(), stop)?;
            spilled.add(&live);
        }
        let directory = self.work.subdirectory()?;
        let join = DayJoin::new(day, spilled, overlap);
        let mut join = join.map_err(|error| self.work.failure(error))?;
        let manifest = self.write_piece(directory.path(), options, &mut join, stop)?;
        let (existing, mut skipped) = (join.existing, std::mem::take(&mut join.conflicts.skipped));
        drop(join);
        // Blocks repeat samples wherever they overlap. In a file, a repeat may be a separate event.
        if self.preread.lock().is_empty() {
            skipped.remove(REPEATED);
        }
        for file in manifest.files() {
            let bytes = fs::read(directory.path().join(&file.name));
            let bytes = bytes.map_err(|error| self.work.failure(error))?;
            self.api.put_file(day, id, &file.name, bytes.into())?;
        }
        drop(directory);
        self.api.put_manifest(day, id, &manifest)?;
        self.uploaded.lock().insert((day, id));
        let mut report = self.report.lock();
        report.existing_samples += existing;
        report.add_skipped(&skipped);
        report
            .thinned_days
            .extend((planned.is_thinned && manifest.series() > 0).then(|| day.to_string()));
        Ok(())
    }

    /// Spills what Varve has of these metrics, or of all.
    fn spill_live(
        &self,
        day: Day,
        metrics: Option<&BTreeSet<String>>,
        stop: &AtomicBool,
    ) -> Result<SpilledDay, ImportFailure> {
        if metrics.is_some_and(BTreeSet::is_empty) {
            return Ok(SpilledDay::default());
        }
        let by_name = metrics.and_then(|metrics| {
            let names: Vec<String> = metrics.iter().map(|name| regex::escape(name)).collect();
            Matcher::new(METRIC_NAME, MatchOp::Regex, &names.join("|")).ok()
        });
        let range = with_margin(day.range());
        let filter = SourceFilter { range, selectors: Vec::from_iter(by_name.map(|it| vec![it])) };
        let (id, name) = (day.to_string(), format!("Varve's samples of {day}"));
        let unit =
            SourceUnit { id, name, range: Some(range), tier: Tier::Raw, labels: Labels::empty() };
        let continues = |_| !stop.load(Ordering::Relaxed);
        let mut sink = UnitSink::new(&self.work, &unit, Some([day].into()), &continues);
        let varve = RemoteReadSource::new(self.api.varve.clone(), VARVE_READ_PATH, range);
        let read = varve.read(&unit, &filter, &mut sink);
        Ok(sink.finish(read)?.days.remove(&day).unwrap_or_default())
    }

    fn write_piece(
        &self,
        directory: &Path,
        options: PieceOptions,
        join: &mut DayJoin,
        stop: &AtomicBool,
    ) -> Result<PieceManifest, ImportFailure> {
        let failure = |error| self.work.failure(error);
        let mut writer = PieceWriter::new(directory, options);
        while let Some(series) = join.next_series().map_err(failure)? {
            if stop.load(Ordering::Relaxed) {
                return Err(InputError::Stopped.into());
            }
            push(&mut writer, &series).map_err(|error| self.piece_failure(error))?;
        }
        writer.finish().map_err(|error| self.piece_failure(error))
    }

    fn piece_failure(&self, error: PieceError) -> ImportFailure {
        match error {
            PieceError::Write { reason, .. } => self.work.failure(reason),
            PieceError::Series { .. } => {
                InputError::Failed(format!("{error}; exclude it with --match")).into()
            }
        }
    }

    pub(super) fn verify_day(
        &self,
        plan: &ImportPlan,
        planned: &PlannedDay,
        spilled: SpilledDay,
    ) -> Result<(), ImportFailure> {
        let PlannedDay { day, stored, .. } = *planned;
        let (overlap, failure) = (self.options.overlap, |error| self.work.failure(error));
        let mut join = DayJoin::new(day, spilled, overlap).map_err(failure)?;
        let counts = self.api.await_state(day, planned.id, PieceState::Merged)?.counts;
        let is_raw = planned.source == Tier::Raw;
        let yielded = match counts.dropped {
            0 if is_raw || plan.target.tier(day) == Some(Tier::Raw) => Yielded::Possibly,
            0 => Yielded::No,
            _ => Yielded::Yes,
        };
        let has_other_import = !is_raw && plan.target.has_other_import(day, planned.id);
        let overlap =
            DayOverlap { fills_gaps: overlap == Overlap::Fill, has_other_import, yielded };
        let mut verifier = DayVerifier::new(self.api.varve, day, stored, overlap);
        while let Some(series) = join.next_series().map_err(failure)? {
            if stored == Tier::Raw {
                verifier.samples(&series.labels, series.floats, series.histograms)?;
                continue;
            }
            let (floats, histograms) = rollups_of(&series, stored);
            verifier.rollups(&series.labels, floats.samples(), histograms.samples())?;
        }
        let verified = verifier.finish()?;
        let note = match counts.expired {
            0 if yielded == Yielded::No => " (import it with --again to add what is missing)",
            0 if has_other_import => DISPLACED_NOTE,
            0 => "",
            _ => " (retention does not keep all series of this day)",
        };
        let mut report = self.report.lock();
        report.overlapping_series = report.overlapping_series.max(verified.overlapping_series);
        *report.verified_samples.get_or_insert(0) += verified.samples;
        if planned.is_thinned && verified.series > 0 {
            report.thinned_days.insert(day.to_string());
            report.errors.insert(format!(
                "{day} cannot be verified: the source has downsampled it, and returned only a few samples for \
                 each rollup"
            ));
        }
        if let Some(SkippedSamples { count, example }) = join.conflicts.skipped.get(CONFLICTING) {
            report.errors.insert(format!(
                "{day}: Varve lacks {count} {CONFLICTING} of the source, such as {example}"
            ));
        }
        if verified.differing_series > 0 {
            report.errors.insert(format!(
                "{day}: {} of {} series differ from the source{note}: {}",
                verified.differing_series,
                verified.series,
                verified.examples.join("; ")
            ));
        }
        Ok(())
    }
}

/// What a series comes to in `tier`.
fn rollups_of(
    series: &JoinedSeries<'_>,
    tier: Tier,
) -> (DayBuffer<Rollup>, DayBuffer<HistogramRollup>) {
    let floats = if !series.stored_floats.values.is_empty() {
        let DayBuffer { timestamps_ms, values, starts_ms } = coarsen(series.stored_floats, tier);
        DayBuffer { timestamps_ms, values: values.iter().map(|it| it.rollup).collect(), starts_ms }
    } else if series.rollups.values.is_empty() {
        roll_up(series.floats, tier)
    } else {
        coarsen(series.rollups, tier)
    };
    let histograms = match series.stored_histograms.values.is_empty() {
        true => roll_up(series.histograms, tier),
        false => coarsen(series.stored_histograms, tier),
    };
    (floats, histograms)
}

fn push(writer: &mut PieceWriter, series: &JoinedSeries<'_>) -> Result<(), PieceError> {
    let JoinedSeries {
        labels, floats, histograms, rollups, stored_floats, stored_histograms, ..
    } = series;
    if series.has_estimated_histograms {
        writer.mark_estimated();
    }
    if !stored_floats.values.is_empty() {
        writer.push_rollups(labels, *stored_floats)?;
    } else if rollups.values.is_empty() {
        writer.push_numbers(labels, *floats)?;
    } else {
        let values: Vec<DetailedRollup> = rollups.values.iter().map(|it| (*it).into()).collect();
        let timestamps_ms = rollups.timestamps_ms;
        writer.mark_estimated();
        writer
            .push_rollups(labels, DaySamples { timestamps_ms, values: &values, starts_ms: &[] })?;
    }
    match stored_histograms.values.is_empty() {
        true => writer.push_histograms(labels, *histograms),
        false => writer.push_histogram_rollups(labels, *stored_histograms),
    }
}
