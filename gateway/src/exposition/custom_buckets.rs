//! Classic histograms as native ones: consecutive lines of one histogram become one with custom buckets.
//!
//! ```text
//!  # TYPE a histogram
//!  a_bucket{le="1"} 3 ┐
//!  a_bucket{le="+Inf"} 5 ├─► a: 3 observations up to 1, 2 above
//!  a_sum 7 │
//!  a_count 5 ┘
//! ```
//!
//! Lines that do not add up leave nothing. A native histogram of the same series, which comes before its lines, is worth
//! more than they are.

use std::mem::take;

use exposition::{Fault, labels, number, put_label, put_series};
use model::TimestampMs;
use model::histogram::ClassicHistogram;
use model::labels::METRIC_NAME;

use super::{
    HistogramEntry, MetadataText, MetricKind, PageEntry, PageReader, SampleEntry, SyntaxError,
};
use crate::batch::ByteRange;

/// Lines of one histogram that are put together. One with more leaves nothing.
const LINES_MAX: usize = 10_000;

/// Puts the lines of classic histograms together.
#[derive(Debug, Clone, Default)]
pub(super) struct CustomBuckets {
    /// Whether the lines are wanted, too.
    keeps_lines: bool,
    /// Of the last `TYPE` line.
    family: String,
    /// Whose lines come now.
    series: HistogramSeries,
    /// What they have said; `None` if they are not put together.
    histogram: Option<Collected>,
    /// What was read behind the last line; `Some(None)` is the end of the page.
    waiting: Option<Option<PageEntry>>,
}

/// The series of a histogram.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct HistogramSeries {
    name: String,
    /// Sorted, without `le`, for [`put_series`].
    labels: Vec<u8>,
}

/// What the lines of one histogram have said.
#[derive(Debug, Clone, Default)]
struct Collected {
    classic: ClassicHistogram,
    lines: usize,
    /// Whether they contradict each other, or are too many.
    is_broken: bool,
    timestamp_ms: Option<TimestampMs>,
    start_ms: Option<TimestampMs>,
    exemplars: Vec<ByteRange>,
}

/// What a line says of its histogram.
#[derive(Debug, Clone, Copy)]
enum Part {
    Bucket(f64),
    Sum,
    Count,
    /// A line that stands among the others and is an ordinary sample.
    Created,
}

impl CustomBuckets {
    pub(super) fn new(keeps_lines: bool) -> Self {
        Self { keeps_lines, ..Self::default() }
    }

    /// Whether it has an entry of which nobody knows yet.
    pub(super) const fn has_entry(&self) -> bool {
        self.waiting.is_some()
    }

    /// The next thing that the page of `reader` says, with histograms in place of their lines.
    pub(super) fn next(
        &mut self,
        reader: &mut PageReader<'_>,
        guesses: bool,
    ) -> Result<Option<PageEntry>, SyntaxError> {
        loop {
            let entry = match self.waiting.take() {
                Some(entry) => entry,
                None => reader.read(guesses)?,
            };
            let line = match &entry {
                Some(PageEntry::Sample(sample)) => self.line(reader, sample)?,
                _ => None,
            };
            let goes_on = line.as_ref().is_some_and(|(series, _)| *series == self.series);
            if !goes_on && let Some(histogram) = self.finish(&mut reader.made) {
                self.waiting = Some(entry);
                return Ok(Some(histogram));
            }
            match (&entry, line) {
                (Some(PageEntry::Sample(sample)), Some((series, part))) => {
                    let is_line = self.add(sample, series, part);
                    if is_line && !self.keeps_lines {
                        continue;
                    }
                }
                (Some(PageEntry::Histogram(native)), _) => {
                    let text = reader.text(native.series);
                    let read = HistogramSeries::read(text, MetricKind::Histogram);
                    (self.series, _) = read.map_err(|fault| fault.within(text))?;
                }
                (Some(PageEntry::Metadata(metadata)), _) => {
                    if let MetadataText::Kind(_) = metadata.what {
                        let family = reader.text(metadata.family);
                        self.family = String::from_utf8_lossy(family).into_owned();
                    }
                }
                _ => {}
            }
            return Ok(entry);
        }
    }

    /// Which histogram a sample is a line of, if it is one.
    fn line(
        &self,
        reader: &PageReader<'_>,
        sample: &SampleEntry,
    ) -> Result<Option<(HistogramSeries, Part)>, SyntaxError> {
        if sample.kind != MetricKind::Histogram {
            return Ok(None);
        }
        let text = reader.text(sample.series);
        let read = HistogramSeries::read(text, sample.kind);
        let (mut series, bound) = read.map_err(|fault| fault.within(text))?;
        let part = match (series.name.strip_prefix(self.family.as_str()), bound) {
            (Some("_bucket"), Some(bound)) => Part::Bucket(bound),
            (Some("_sum"), _) => Part::Sum,
            (Some("_count"), _) => Part::Count,
            (Some("_created"), _) => Part::Created,
            _ => return Ok(None),
        };
        series.name.clone_from(&self.family);
        Ok(Some((series, part)))
    }

    /// Takes a line in. `false` if it is an ordinary sample.
    fn add(&mut self, sample: &SampleEntry, series: HistogramSeries, part: Part) -> bool {
        if series != self.series {
            self.series = series;
            self.histogram = Some(Collected::default());
        }
        let Some(histogram) = &mut self.histogram else { return false };
        let added = match part {
            Part::Created => return false,
            _ if histogram.is_broken => return true,
            Part::Bucket(bound) => histogram.classic.add_bucket(bound, sample.value),
            Part::Count => histogram.classic.set_count(sample.value),
            Part::Sum => {
                histogram.classic.set_sum(sample.value);
                Ok(())
            }
        };
        histogram.lines += 1;
        histogram.is_broken |= added.is_err() || histogram.lines > LINES_MAX;
        histogram.timestamp_ms = sample.timestamp_ms;
        histogram.start_ms = sample.start_ms;
        histogram.exemplars.extend(sample.exemplar);
        true
    }

    /// The histogram of the lines so far, if there are any and they add up.
    fn finish(&mut self, made: &mut Vec<u8>) -> Option<PageEntry> {
        let series = take(&mut self.series);
        let collected = self.histogram.take().filter(|histogram| !histogram.is_broken)?;
        let value = collected.classic.convert().ok().filter(|value| value.validate().is_ok())?;
        Some(PageEntry::Histogram(Box::new(HistogramEntry {
            series: put_series(made, [&series.name, ""], [&series.labels, &[]]),
            value,
            timestamp_ms: collected.timestamp_ms,
            start_ms: collected.start_ms,
            exemplars: collected.exemplars,
        })))
    }
}

impl HistogramSeries {
    /// The series that a text is without its `le`, and that if it is a bound.
    fn read(text: &[u8], kind: MetricKind) -> Result<(Self, Option<f64>), Fault> {
        let (mut series, mut bound) = (Self::default(), None);
        let mut labels = labels(text, kind)?;
        labels.sort_unstable();
        for (name, value) in &labels {
            match name.as_ref() {
                METRIC_NAME => series.name = value.clone().into_owned(),
                "le" => bound = number(value.as_bytes()).filter(|bound| !bound.is_nan()),
                name => put_label(&mut series.labels, name, value),
            }
        }
        Ok((series, bound))
    }
}
