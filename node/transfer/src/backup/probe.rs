//! Finds out whether a source has any selected sample.

use std::sync::Arc;

use archive::raw::DaySamples;
use model::{Histogram, Labels, Rollup, TimestampMs};

use crate::source::{InputError, SeriesSink, StoredRollups};

/// A sink that stops the source at the first sample or rollup.
pub(super) struct FirstSample;

impl SeriesSink for FirstSample {
    fn series(&mut self, _labels: &Labels) -> Result<bool, InputError> {
        Ok(true)
    }

    fn floats(&mut self, samples: DaySamples<'_, f64>) -> Result<(), InputError> {
        stop_at_any(samples.timestamps_ms)
    }

    fn histograms(&mut self, samples: DaySamples<'_, Arc<Histogram>>) -> Result<(), InputError> {
        stop_at_any(samples.timestamps_ms)
    }

    fn rollups(&mut self, rollups: DaySamples<'_, Rollup>) -> Result<(), InputError> {
        stop_at_any(rollups.timestamps_ms)
    }

    fn stored_rollups(&mut self, rollups: StoredRollups<'_>) -> Result<(), InputError> {
        stop_at_any(match rollups {
            StoredRollups::Floats(rollups) => rollups.timestamps_ms,
            StoredRollups::Histograms(rollups) => rollups.timestamps_ms,
        })
    }

    fn skipped(&mut self, _what: &'static str, _count: u64, _example: &str) {}
}

const fn stop_at_any(timestamps_ms: &[TimestampMs]) -> Result<(), InputError> {
    if timestamps_ms.is_empty() { Ok(()) } else { Err(InputError::Stopped) }
}
