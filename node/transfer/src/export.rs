//! Exports samples as TSDB blocks or OpenMetrics, by remote read, one day at a time.
//!
//! Days are `[00:00, 24:00)` here, as Prometheus aligns its blocks. A block's ULID is derived from what was requested, and its
//! directory appears only when it is complete, so a second run skips it.

mod openmetrics;

use std::io::{self, Write};
use std::path::Path;

use model::chunk::prometheus::encode_series;
use model::failure::FailureCause;
use model::{Day, Matcher, TimeRange, TimestampMs};
use remote_read::RemoteSeries;
use tsdb::{TsdbWriter, Ulid};
use xxhash_rust::xxh3::xxh3_128;

use crate::api::{ApiClient, ApiError};
use crate::fetch::fetch;
use crate::remote_read::thinned::{archived_spans, thinned_days};
use crate::remote_read::{EXPORT_PATH, read_varve_at};
use crate::source::InputError;

/// What an export reads.
#[derive(Debug)]
pub struct ExportPlan {
    varve: ApiClient,
    selectors: Vec<Vec<Matcher>>,
    range: TimeRange,
    downsampled_until: Option<Day>,
    /// For a login with matchers, the server's refusal of the timeline, which names the login.
    restriction: Option<String>,
}

/// What was exported, of one day or of all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExportCounts {
    /// Samples written.
    pub samples: u64,
    /// Blocks written.
    pub blocks: u64,
    /// Blocks of an earlier run.
    pub existing_blocks: u64,
    /// Native histograms, which OpenMetrics cannot represent.
    pub skipped_histograms: u64,
    /// Stale markers, likewise.
    pub skipped_stale_markers: u64,
}

impl ExportPlan {
    /// Finds the days of `range` that may have samples. No selectors means all series.
    ///
    /// # Errors
    /// When Varve cannot be read.
    pub fn new(
        varve: ApiClient,
        selectors: Vec<Vec<Matcher>>,
        mut range: TimeRange,
    ) -> Result<Self, InputError> {
        let (archived, restriction) = match archived_spans(&varve) {
            Err(ApiError::Rejected(it)) if it.has_cause(FailureCause::RestrictedLogin) => {
                (vec![], Some(it.message()))
            }
            spans => (spans?, None),
        };
        let archived_ms =
            archived.iter().map(|span| span.start * 1000).min().unwrap_or(range.end_ms);
        range.start_ms = range.start_ms.max(0);
        let first =
            first_day(&varve, TimeRange::new(range.start_ms, archived_ms.min(range.end_ms)))?;
        range.start_ms = range.start_ms.max(bounds(first).start_ms);
        let mut plan = Self { varve, selectors, range, downsampled_until: None, restriction };
        let days: Vec<Day> = plan.days().collect();
        plan.downsampled_until = thinned_days(&plan.varve, &days, &plan.selectors)?.pop_last();
        Ok(plan)
    }

    /// The days to export, the oldest first.
    pub fn days(&self) -> impl Iterator<Item = Day> + use<> {
        (day_of(self.range.start_ms).0..=day_of(self.range.end_ms).0).map(Day)
    }

    /// The newest day on which selected series have only rollups, which are exported as a few samples each.
    #[must_use]
    pub const fn downsampled_until(&self) -> Option<Day> {
        self.downsampled_until
    }

    /// Whether the login may read only some series.
    #[must_use]
    pub const fn is_restricted(&self) -> bool {
        self.restriction.is_some()
    }

    /// Writes a day as a block in `directory`, unless it exists or has no samples.
    ///
    /// # Errors
    /// When Varve cannot be read, or the block cannot be written.
    pub fn write_block(&self, day: Day, directory: &Path) -> Result<ExportCounts, InputError> {
        let range = self.range.intersection(bounds(day));
        let selectors: Vec<Vec<String>> =
            self.selectors.iter().map(|it| it.iter().map(Matcher::to_string).collect()).collect();
        let tenant = self.varve.headers.get("x-scope-orgid").and_then(|it| it.to_str().ok());
        let request = serde_json::json!([self.varve.shown(""), tenant, selectors, range.start_ms]);
        // Each restricted login has its own blocks. Unrestricted exports keep the ULIDs of earlier versions.
        let identity = format!("{request}{}", self.restriction.as_deref().unwrap_or_default());
        let ulid = Ulid::new(range.end_ms, xxh3_128(identity.as_bytes()));
        if directory.join(ulid.to_string()).join("meta.json").exists() {
            return Ok(ExportCounts { existing_blocks: 1, ..ExportCounts::default() });
        }
        let failed = |error: io::Error| {
            InputError::Failed(format!(
                "failed to write the block of {day}: {error}; fix that, and run the command again to resume"
            ))
        };
        let mut writer = TsdbWriter::create(directory, ulid).map_err(failed)?;
        read_varve_at(
            &self.varve,
            EXPORT_PATH,
            &self.selectors,
            range,
            &mut |RemoteSeries { labels, samples, .. }| {
                let mut histograms: Vec<_> =
                    samples.histogram_timestamps_ms.into_iter().zip(samples.histograms).collect();
                // A block has one sample for each timestamp.
                histograms.retain(|(t, _)| samples.timestamps_ms.binary_search(t).is_err());
                writer
                    .add(
                        &labels,
                        &encode_series(&samples.timestamps_ms, &samples.values, &histograms),
                    )
                    .map_err(failed)
            },
        )?;
        let samples = writer.finish().map_err(failed)?.map_or(0, |meta| meta.stats.num_samples);
        Ok(ExportCounts { samples, blocks: u64::from(samples > 0), ..ExportCounts::default() })
    }

    /// Writes the lines of a day. The caller ends the output with `# EOF`.
    ///
    /// # Errors
    /// When Varve cannot be read, or `out` fails. [`InputError::Stopped`] if it is a closed pipe.
    pub fn write_openmetrics(
        &self,
        day: Day,
        out: &mut dyn Write,
    ) -> Result<ExportCounts, InputError> {
        let mut counts = ExportCounts::default();
        read_varve_at(
            &self.varve,
            EXPORT_PATH,
            &self.selectors,
            self.range.intersection(bounds(day)),
            &mut |series| {
                counts += openmetrics::write_series(&series.labels, &series.samples, out).map_err(
                    |error| match error.kind() {
                        io::ErrorKind::BrokenPipe => InputError::Stopped,
                        _ => InputError::Failed(format!(
                            "failed to write the samples of {day}: {error}"
                        )),
                    },
                )?;
                Ok(())
            },
        )?;
        Ok(counts)
    }
}

impl std::ops::AddAssign for ExportCounts {
    fn add_assign(&mut self, other: Self) {
        self.samples += other.samples;
        self.blocks += other.blocks;
        self.existing_blocks += other.existing_blocks;
        self.skipped_histograms += other.skipped_histograms;
        self.skipped_stale_markers += other.skipped_stale_markers;
    }
}

/// The first day of `range` with a series, or its last day. Nodes may have samples that are older than the archive.
fn first_day(varve: &ApiClient, range: TimeRange) -> Result<Day, InputError> {
    let (mut low, mut high) = (day_of(range.start_ms).0, day_of(range.end_ms).0);
    while low < high {
        let middle = low.midpoint(high);
        let [start, end] =
            [Day(low).previous(), Day(middle)].map(|day| (day.end_ms() / 1000).to_string());
        let form = [("start", start.as_str()), ("end", end.as_str()), ("limit", "1")];
        let names: Vec<String> = fetch(varve, "/api/v1/labels", &form)?.data()?;
        (low, high) = if names.is_empty() { (middle + 1, high) } else { (low, middle) };
    }
    Ok(Day(low))
}

const fn day_of(t: TimestampMs) -> Day {
    Day::of(t.saturating_add(1))
}

const fn bounds(day: Day) -> TimeRange {
    TimeRange::new(day.previous().end_ms(), day.end_ms() - 1)
}
