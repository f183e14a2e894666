//! What an import reads from: blocks, a server, files or a backup.
//!
//! A source only decodes. Matchers, labels, time limits, order, duplicates and days are the pipeline's work, so that they
//! behave the same for all sources.

use std::collections::BTreeSet;
use std::sync::Arc;

use archive::raw::DaySamples;
use model::rollup::{DetailedRollup, HistogramRollup};
use model::{Day, Histogram, Labels, Matcher, Rollup, Tier, TimeRange};

pub(crate) const INVALID_LABELS: &str = "series with invalid labels";
pub(crate) const UNSUPPORTED_ROLLUPS: &str = "series with rollups";
pub(crate) const INVALID_HISTOGRAMS: &str = "invalid native histograms";
pub(crate) const HISTOGRAM_ROLLUPS: &str = "rollups of native histograms";
pub(crate) const HISTOGRAM_WINDOWS: &str = "incomplete windows of native histograms";

/// The kinds of skipped data that leave series missing, wholly or in part.
pub(crate) const MISSING_SERIES: [&str; 5] =
    [INVALID_LABELS, UNSUPPORTED_ROLLUPS, INVALID_HISTOGRAMS, HISTOGRAM_ROLLUPS, HISTOGRAM_WINDOWS];

/// A source of history. Its methods block, and are called from several threads, none of which belongs to a runtime.
pub trait ImportSource: Send + Sync {
    /// Lists the units without reading samples. It is called again after [`InputError::Vanished`].
    ///
    /// # Errors
    /// When the source cannot be listed.
    fn list(&self) -> Result<SourceListing, InputError>;

    /// Passes the samples of a unit to `sink`. Samples that `filter` excludes may be skipped.
    ///
    /// # Errors
    /// When the unit cannot be read completely, or with the error of `sink`.
    fn read(
        &self,
        unit: &SourceUnit,
        filter: &SourceFilter,
        sink: &mut dyn SeriesSink,
    ) -> Result<(), InputError>;

    /// Those of `days` on which it returns only some samples of selected series, because it has downsampled them.
    ///
    /// # Errors
    /// When the source cannot be asked.
    fn thinned_days(
        &self,
        _days: &[Day],
        _selectors: &[Vec<Matcher>],
    ) -> Result<BTreeSet<Day>, InputError> {
        Ok(BTreeSet::new())
    }

    /// Whether it is Varve's own backup. Its labels need no check, and it is meant to bring deleted samples back.
    fn is_backup(&self) -> bool {
        false
    }
}

/// What a source has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SourceListing {
    /// The first line of the plan, such as `412 blocks of 2 sources; skipped: 2 unfinished`.
    pub summary: String,
    /// What the user should know before the import starts, with the remedy.
    pub warnings: Vec<String>,
    /// Errors of units that are too damaged to be listed.
    pub damaged: Vec<String>,
    /// If several have a sample with the same labels and timestamp, the first one counts.
    pub units: Vec<SourceUnit>,
}

/// What is read in one pass: a block, a file, or a time range of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceUnit {
    /// Unique in the listing. With a `range`, it identifies the samples: the same on every machine and in every run, and
    /// different if they differ. Without one, a hash of the samples takes its place.
    pub id: String,
    /// For messages, such as `block 01HX…`.
    pub name: String,
    /// Contains all timestamps; for rollups, the ends of their windows. `None` if only reading shows it: such a unit is read
    /// exactly once, before the plan is shown.
    pub range: Option<TimeRange>,
    /// Its resolution.
    pub tier: Tier,
    /// External labels, which the pipeline adds to each series.
    pub labels: Labels,
}

/// Which samples an import needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceFilter {
    /// Their timestamps.
    pub range: TimeRange,
    /// A series has to match one of these, with its external labels; empty for all series.
    pub selectors: Vec<Vec<Matcher>>,
}

/// Receives the samples of a unit.
///
/// Series may come in any order, and more than once. Samples may be unordered, repeated and of several days. Each call has a
/// fixed cost, so it should pass many samples.
pub trait SeriesSink {
    /// Starts a series, to which the following samples belong. Returns `false` if they are not needed.
    ///
    /// # Errors
    /// [`InputError::Stopped`], as for all methods.
    fn series(&mut self, labels: &Labels) -> Result<bool, InputError>;

    /// Adds float samples.
    fn floats(&mut self, samples: DaySamples<'_, f64>) -> Result<(), InputError>;

    /// Adds native histograms.
    fn histograms(&mut self, samples: DaySamples<'_, Arc<Histogram>>) -> Result<(), InputError>;

    /// Adds estimated rollups at the unit's resolution. Each timestamp is the end of a window, and a multiple of its width.
    fn rollups(&mut self, rollups: DaySamples<'_, Rollup>) -> Result<(), InputError>;

    /// The same for native histograms.
    fn histogram_rollups(
        &mut self,
        rollups: DaySamples<'_, HistogramRollup>,
    ) -> Result<(), InputError> {
        self.stored_rollups(StoredRollups::Histograms(rollups))
    }

    /// Adds exact rollups at the unit's resolution, each window once. A sink without support counts them as skipped.
    fn stored_rollups(&mut self, _rollups: StoredRollups<'_>) -> Result<(), InputError> {
        self.skipped(UNSUPPORTED_ROLLUPS, 1, "a series of a backup");
        Ok(())
    }

    /// Counts what cannot be imported. `what` is a plural, such as `exemplars`. If it is in `MISSING_SERIES`,
    /// the import is incomplete.
    fn skipped(&mut self, what: &'static str, count: u64, example: &str);
}

/// Rollups of one series, as Varve's tables have them.
#[derive(Debug, Clone, Copy)]
pub enum StoredRollups<'a> {
    /// Of floats.
    Floats(DaySamples<'a, DetailedRollup>),
    /// Of native histograms.
    Histograms(DaySamples<'a, HistogramRollup>),
}

/// Why a source could not be read. The text names the place, the cause and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    /// The unit is corrupt, or has an unsupported format. `--skip-damaged` continues without it.
    #[error("{0}")]
    Damaged(String),
    /// The unit was deleted after it was listed. The plan is made again.
    #[error("{0}")]
    Vanished(String),
    /// Any other failure, after the source's own retries.
    #[error("{0}")]
    Failed(String),
    /// The sink needs no more samples, or has failed and reports that itself.
    #[error("the import has stopped")]
    Stopped,
}
