//! Takes the samples of a unit: maps their labels, drops what is invalid, and spills them by day.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use archive::digest::Bits;
use archive::imports::check_labels;
use archive::raw::{DayBuffer, DaySamples};
use model::block::BlockEncoder;
use model::chunk::histogram::BUCKETS_MAX;
use model::rollup::HistogramRollup;
use model::{Day, Histogram, Labels, Rollup, Tier, TimeRange, TimestampMs};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::error::ImportFailure;
use super::options::{ImportOptions, ReplicaSeries};
use super::plan::{MARGIN_MS, valid_range, with_margin};
use super::record::{LIVE, RecordKind, SpillValue, put_record};
use super::report::SkippedSamples;
use super::spill::{RunWriter, SpilledDay};
use super::work_directory::WorkDirectory;
use crate::source::{
    HISTOGRAM_ROLLUPS, INVALID_HISTOGRAMS, INVALID_LABELS, InputError, SeriesSink, SourceUnit,
    StoredRollups,
};

/// The most samples of a series that are buffered, and that a record has.
const SAMPLES_MAX: usize = 1 << 14;

/// What a unit has left in the work directory.
#[derive(Debug, Default)]
pub(super) struct SpilledUnit {
    pub(super) days: BTreeMap<Day, SpilledDay>,
    /// For a unit without a time range, a hash of each day's samples. Their order does not matter.
    pub(super) hashes: BTreeMap<Day, u64>,
    /// Those of these days that have samples before their last instant.
    pub(super) before_midnight: BTreeSet<Day>,
    pub(super) skipped: BTreeMap<&'static str, SkippedSamples>,
}

/// The sink of one unit.
pub(super) struct UnitSink<'a> {
    /// `None` for Varve's own samples, which are taken as they are.
    options: Option<&'a ImportOptions>,
    floats: DayBuffer<f64>,
    histograms: DayBuffer<Arc<Histogram>>,
    rollups: DayBuffer<Rollup>,
    days: DaySplitter<'a>,
    work: &'a WorkDirectory,
    /// Gets the number of samples read, and returns whether to continue.
    on_samples: &'a dyn Fn(u64) -> bool,
    error: Option<io::Error>,
}

/// Writes a record for each day of the current series.
struct DaySplitter<'a> {
    unit: &'a SourceUnit,
    origin: u64,
    series: Option<ReplicaSeries>,
    /// `None` for all days.
    wanted: Option<BTreeSet<Day>>,
    /// Samples outside are dropped silently.
    range: TimeRange,
    /// Samples outside are dropped and counted.
    valid: TimeRange,
    encoder: BlockEncoder,
    writer: RunWriter<'a>,
    spilled: SpilledUnit,
}

impl<'a> UnitSink<'a> {
    /// A sink for Varve's own samples of the `wanted` days.
    pub(super) fn new(
        work: &'a WorkDirectory,
        unit: &'a SourceUnit,
        wanted: Option<BTreeSet<Day>>,
        on_samples: &'a dyn Fn(u64) -> bool,
    ) -> Self {
        let ends = wanted.as_ref().and_then(|days| days.first().zip(days.last()));
        let range = ends.map_or(TimeRange::ALL, |(first, last)| {
            with_margin(TimeRange::new(first.range().start_ms, last.end_ms()))
        });
        let days = DaySplitter {
            unit,
            origin: LIVE,
            series: None,
            wanted,
            range,
            valid: range,
            encoder: BlockEncoder::default(),
            writer: RunWriter::new(work),
            spilled: SpilledUnit::default(),
        };
        let (floats, histograms, rollups) = Default::default();
        Self { options: None, floats, histograms, rollups, days, work, on_samples, error: None }
    }

    /// Makes it the sink of the source's unit with this number.
    pub(super) fn of_source(
        mut self,
        number: usize,
        options: &'a ImportOptions,
        now_ms: TimestampMs,
    ) -> Self {
        self.options = Some(options);
        self.days.origin = number as u64 + 1;
        self.days.range = self.days.range.intersection(options.range);
        self.days.valid = valid_range(now_ms);
        self
    }

    /// The timestamps that it needs.
    pub(super) const fn range(&self) -> TimeRange {
        self.days.range
    }

    /// Ends the unit, whose source has returned `read`.
    pub(super) fn finish(
        mut self,
        read: Result<(), InputError>,
    ) -> Result<SpilledUnit, ImportFailure> {
        let read = read.and_then(|()| self.flush());
        if let Some(error) = self.error {
            return Err(self.work.failure(error));
        }
        read?;
        let days = self.days.writer.finish().map_err(|error| self.work.failure(error))?;
        Ok(SpilledUnit { days, ..self.days.spilled })
    }

    const fn buffered(&self) -> usize {
        self.floats.values.len() + self.histograms.values.len() + self.rollups.values.len()
    }

    fn flush_if_full(&mut self) -> Result<(), InputError> {
        if self.buffered() >= SAMPLES_MAX { self.flush() } else { Ok(()) }
    }

    /// Spills values that come in order, and all at once.
    fn write_now<V: SpillValue + Bits>(
        &mut self,
        kind: RecordKind,
        values: DaySamples<'_, V>,
    ) -> Result<(), InputError> {
        let (continues, mut buffer) =
            ((self.on_samples)(values.values.len() as u64), DayBuffer::default());
        buffer.append(values);
        let written = self.days.write(kind, &mut buffer);
        self.error = self.error.take().or(written.err());
        if continues && self.error.is_none() { Ok(()) } else { Err(InputError::Stopped) }
    }

    fn write_histogram_rollups(
        &mut self,
        kind: RecordKind,
        rollups: DaySamples<'_, HistogramRollup>,
    ) -> Result<(), InputError> {
        let mut all = rollups
            .values
            .iter()
            .flat_map(|it| [&it.first, &it.last].into_iter().chain(&it.sum).chain(&it.corrections));
        if all.any(|histogram| has_too_many_buckets(histogram)) {
            let why = "a sum has too many buckets";
            self.days.skip(HISTOGRAM_ROLLUPS, rollups.values.len(), why);
            return Ok(());
        }
        self.write_now(kind, rollups)
    }

    fn flush(&mut self) -> Result<(), InputError> {
        let continues = (self.on_samples)(self.buffered() as u64);
        let (tier, days) = (self.days.unit.tier, &mut self.days);
        let written = (days.write(RecordKind::Floats(Tier::Raw), &mut self.floats))
            .and_then(|()| days.write(RecordKind::Histograms, &mut self.histograms))
            .and_then(|()| days.write(RecordKind::Floats(tier), &mut self.rollups));
        self.error = self.error.take().or(written.err());
        if continues && self.error.is_none() { Ok(()) } else { Err(InputError::Stopped) }
    }
}

impl SeriesSink for UnitSink<'_> {
    fn series(&mut self, labels: &Labels) -> Result<bool, InputError> {
        self.flush()?;
        self.days.series = match self.options {
            Some(options) => options.map_labels(labels, &self.days.unit.labels),
            None => Some(ReplicaSeries { labels: labels.clone(), replica: Labels::empty() }),
        };
        if let Some(Err(why)) = self.days.series.as_ref().map(|it| check_labels(&it.labels)) {
            self.days.skip(INVALID_LABELS, 1, why);
            self.days.series = None;
        }
        Ok(self.days.series.is_some())
    }

    fn floats(&mut self, samples: DaySamples<'_, f64>) -> Result<(), InputError> {
        self.floats.append(samples);
        self.flush_if_full()
    }

    fn histograms(&mut self, samples: DaySamples<'_, Arc<Histogram>>) -> Result<(), InputError> {
        for (at, histogram) in samples.values.iter().enumerate() {
            match check_histogram(histogram) {
                Ok(()) => self.histograms.append(samples.slice(at, at + 1)),
                Err(why) => self.days.skip(INVALID_HISTOGRAMS, 1, &why),
            }
        }
        self.flush_if_full()
    }

    fn rollups(&mut self, rollups: DaySamples<'_, Rollup>) -> Result<(), InputError> {
        self.rollups.append(rollups);
        self.flush_if_full()
    }

    fn histogram_rollups(
        &mut self,
        rollups: DaySamples<'_, HistogramRollup>,
    ) -> Result<(), InputError> {
        self.write_histogram_rollups(RecordKind::EstimatedHistograms(self.days.unit.tier), rollups)
    }

    fn stored_rollups(&mut self, rollups: StoredRollups<'_>) -> Result<(), InputError> {
        let tier = self.days.unit.tier;
        match rollups {
            StoredRollups::Floats(it) => self.write_now(RecordKind::StoredFloats(tier), it),
            StoredRollups::Histograms(it) => {
                self.write_histogram_rollups(RecordKind::StoredHistograms(tier), it)
            }
        }
    }

    fn skipped(&mut self, what: &'static str, count: u64, example: &str) {
        self.days.spilled.skip(what, count, || example.to_owned());
    }
}

fn check_histogram(histogram: &Histogram) -> Result<(), String> {
    if histogram.is_stale() {
        return Ok(());
    }
    if has_too_many_buckets(histogram) {
        return Err(format!("it has more than {} buckets on one side", BUCKETS_MAX / 2));
    }
    histogram.validate().map_err(|error| error.to_string())
}

fn has_too_many_buckets(histogram: &Histogram) -> bool {
    let Histogram { positive, negative, custom_bounds, .. } = histogram;
    let [positive, negative] = [positive, negative].map(|it| it.counts.len().max(it.spans.len()));
    positive.max(negative).max(custom_bounds.len()) > BUCKETS_MAX / 2
}

impl SpilledUnit {
    fn skip(&mut self, what: &'static str, count: u64, example: impl FnOnce() -> String) {
        let first = || SkippedSamples { count: 0, example: example() };
        self.skipped.entry(what).or_insert_with(first).count += count;
    }
}

impl DaySplitter<'_> {
    fn skip(&mut self, what: &'static str, count: usize, why: &str) {
        let Some(ReplicaSeries { labels, .. }) = &self.series else { return };
        self.spilled.skip(what, count as u64, || format!("{labels} in {}: {why}", self.unit.name));
    }

    /// Spills and clears `buffer`.
    fn write<V: SpillValue + Bits>(
        &mut self,
        kind: RecordKind,
        buffer: &mut DayBuffer<V>,
    ) -> io::Result<()> {
        buffer.sort();
        let samples = self.without_invalid_times(within(buffer.samples(), self.range));
        let mut rest = samples.timestamps_ms;
        let mut next = Day::NONE;
        while let Some(first_ms) = rest.first() {
            let day = Day::of(first_ms - MARGIN_MS).max(next);
            if self.wanted.as_ref().is_none_or(|days| days.contains(&day)) {
                self.write_day(kind, day, within(samples, with_margin(day.range())))?;
            }
            rest = &rest[rest.partition_point(|t| *t <= day.end_ms() - MARGIN_MS)..];
            next = Day(day.0 + 1);
        }
        buffer.clear();
        Ok(())
    }

    fn without_invalid_times<'s, V>(&mut self, samples: DaySamples<'s, V>) -> DaySamples<'s, V> {
        let times = samples.timestamps_ms;
        let start = times.partition_point(|t| *t < self.valid.start_ms);
        let end = times.partition_point(|t| *t <= self.valid.end_ms).max(start);
        for (what, times) in
            [("samples before 2000", &times[..start]), ("samples in the future", &times[end..])]
        {
            if let Some(t) = times.first() {
                self.skip(
                    what,
                    times.len(),
                    &format!("timestamp {t} ms; check the unit and the clock"),
                );
            }
        }
        samples.slice(start, end)
    }

    fn write_day<V: SpillValue + Bits>(
        &mut self,
        kind: RecordKind,
        day: Day,
        samples: DaySamples<'_, V>,
    ) -> io::Result<()> {
        let Some(series) = &self.series else { return Ok(()) };
        let own = within(samples, day.range());
        if self.unit.range.is_none() && !own.values.is_empty() {
            let sum = self.spilled.hashes.entry(day).or_default();
            *sum = sum.wrapping_add(hash(&series.labels, own));
            if own.timestamps_ms[0] < day.end_ms() {
                self.spilled.before_midnight.insert(day);
            }
        }
        let count = samples.values.len();
        for start in (0..count).step_by(SAMPLES_MAX) {
            let part = samples.slice(start, count.min(start + SAMPLES_MAX));
            let encode = |out: &mut Vec<u8>| V::encode(part, &mut self.encoder, out);
            let put = |out: &mut Vec<u8>| put_record(out, series, kind, self.origin, encode);
            self.writer.push(day, &series.labels, put)?;
        }
        Ok(())
    }
}

fn hash<V: Bits>(labels: &Labels, samples: DaySamples<'_, V>) -> u64 {
    let seed = labels.prometheus_hash();
    let hashes = samples.timestamps_ms.iter().zip(samples.values).map(|(t, value)| {
        xxh3_64_with_seed([t.to_le_bytes(), value.bits().to_le_bytes()].as_flattened(), seed)
    });
    hashes.fold(0, u64::wrapping_add)
}

/// Those of ascending samples that are in `range`.
pub(super) fn within<V>(samples: DaySamples<'_, V>, range: TimeRange) -> DaySamples<'_, V> {
    let start = samples.timestamps_ms.partition_point(|t| *t < range.start_ms);
    let end = samples.timestamps_ms.partition_point(|t| *t <= range.end_ms);
    samples.slice(start, end.max(start))
}
