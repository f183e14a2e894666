//! Reads the total of a series and the neighbors of a timestamp. Staleness markers are skipped; deleted samples count until
//! they are purged, so that an undo leaves a consistent series.

use std::sync::Arc;

use model::chunk::xor;
use model::labels::LabelsIter;
use model::sample::is_stale;
use model::storage::StorageError;
use model::{SeriesKey, SeriesRef, TenantId, TimeRange, TimestampMs};

use super::series::RunningTotal;
use crate::head::Head;
use crate::lookup::StoredValue;
use crate::sealed_chunks::{WINDOW_MS, window_hour};
use crate::state::{State, StoreView};

const HOUR_MS: i64 = 3_600_000;
/// The range that is searched first, because it needs only a chunk or two.
const NEAR_MS: i64 = 90_000;

type Found = Result<Option<StoredValue>, StorageError>;

impl Head {
    /// The series with these encoded labels. If it is evicted, its page is loaded, which its neighbors in a frame need too.
    ///
    /// # Errors
    /// When that page cannot be read.
    pub fn find_and_load(
        &self,
        tenant: &TenantId,
        encoded: &[u8],
    ) -> Result<Option<SeriesRef>, StorageError> {
        let state = self.read();
        let Some(number) = state.index.find_tenant(tenant.as_str()) else { return Ok(None) };
        let Ok(labels) = LabelsIter::checked(encoded) else { return Ok(None) };
        let fingerprint = SeriesKey::of_encoded(tenant, encoded).fingerprint();
        let found = state.find(number, fingerprint, &labels);
        if found.is_some() || state.evicted.is_empty() {
            return Ok(found);
        }
        let pairs = std::iter::once(("", "")).chain(labels).map(|(name, value)| {
            Some(state.index.find_pair(state.index.find_name(number, name)?, value)?.0)
        });
        let Some(pairs) = pairs.collect::<Option<Vec<u32>>>() else { return Ok(None) };
        let evicted = state.find_evicted(fingerprint, &pairs, &self.store())?;
        drop(state);
        let Some((series, _)) = evicted else { return Ok(None) };
        drop(self.read_loaded(series)?);
        Ok(Some(SeriesRef(series)))
    }
}

impl State {
    /// The total of a series; `None` if it is not in memory.
    #[inline]
    pub(super) fn running_total(
        &self,
        series: u32,
        store: &StoreView<'_>,
    ) -> Result<Option<RunningTotal>, StorageError> {
        let Some((page, at)) = self.pages.find(series) else { return Ok(None) };
        let open = page.open(at);
        let newest_ms = open.last_ms();
        if newest_ms == TimestampMs::MIN {
            return Ok(Some(RunningTotal::EMPTY));
        }
        let newest = if open.newest_is_float() {
            Some(StoredValue::Float(open.last_bits()))
        } else {
            let histogram = self.histograms.of(series).and_then(|own| own.newest());
            histogram.map(|histogram| StoredValue::Histogram(Arc::new(histogram)))
        };
        let (value, is_stale) = match newest.filter(|value| !value.is_stale()) {
            None => (
                self.value_before(newest_ms.saturating_add(1), series, store)?,
                self.stored(newest_ms, series, store)?.is_none_or(|value| value.is_stale()),
            ),
            newest => (newest, false),
        };
        Ok(Some(RunningTotal { newest_ms, value, is_stale, has_late_deltas: false }))
    }

    /// The last value before `t`.
    pub(super) fn value_before(&self, t: TimestampMs, series: u32, store: &StoreView<'_>) -> Found {
        if let Some(value) = self.open_float_before(t, series) {
            return Ok(Some(StoredValue::Float(value.to_bits())));
        }
        for start_ms in [t.saturating_sub(NEAR_MS), TimestampMs::MIN] {
            for range in self.windows_of(series, start_ms, t.saturating_sub(1)).into_iter().rev() {
                let times = self.stored_times(range, series, store)?.into_iter().rev();
                if let Some(value) = self.first_value(times, range, series, store)? {
                    return Ok(Some(value));
                }
            }
        }
        Ok(None)
    }

    /// The first value from `t` on.
    pub(super) fn value_after(&self, t: TimestampMs, series: u32, store: &StoreView<'_>) -> Found {
        for range in self.windows_of(series, t, TimestampMs::MAX) {
            let times = self.stored_times(range, series, store)?.into_iter();
            if let Some(value) = self.first_value(times, range, series, store)? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Ignores late samples: in a series of deltas, they only repeat a value.
    fn open_float_before(&self, t: TimestampMs, series: u32) -> Option<f64> {
        let (page, at) = self.pages.find(series)?;
        let open = Some(page.open(at)).filter(|it| it.first_ms().is_some_and(|ms| ms < t))?;
        let (mut chunk, mut times, mut values) = (Vec::new(), Vec::new(), Vec::new());
        open.write_to(&mut chunk);
        xor::decode(&chunk, &mut times, &mut values).ok()?;
        values.truncate(times.partition_point(|other| *other < t));
        values.into_iter().rfind(|value| !is_stale(*value))
    }

    /// The parts of a time range in which a series may have samples, one for each window, ascending.
    pub(crate) fn windows_of(
        &self,
        series: u32,
        start_ms: TimestampMs,
        end_ms: TimestampMs,
    ) -> Vec<TimeRange> {
        let own = self.hours_of(series);
        let floats = self.late.of(series).iter().map(|sample| sample.t);
        let histograms = self.histograms.of(series).into_iter().flat_map(|it| it.late());
        let late = floats.chain(histograms.map(|sample| sample.t)).map(window_hour);
        let sealed = self.sealed.windows().keys().copied().filter(|hour| own.contains(hour));
        let mut hours: Vec<i32> = sealed.chain(late).chain([*own.end()]).collect();
        hours.sort_unstable();
        hours.dedup();
        let start_ms = start_ms.max(self.counters.dropped_before_ms);
        let starts = hours.into_iter().map(|hour| i64::from(hour) * HOUR_MS);
        let parts =
            starts.map(|ms| TimeRange::new(ms.max(start_ms), (ms + WINDOW_MS - 1).min(end_ms)));
        parts.filter(|part| !part.is_empty()).collect()
    }

    fn first_value(
        &self,
        times: impl Iterator<Item = TimestampMs>,
        range: TimeRange,
        series: u32,
        store: &StoreView<'_>,
    ) -> Found {
        for t in times.filter(|t| (range.start_ms..=range.end_ms).contains(t)) {
            if let Some(value) = self.stored(t, series, store)?.filter(|it| !it.is_stale()) {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }
}
