//! Reads what targets expose: the text formats of Prometheus and OpenMetrics, and protobuf.
//!
//! ```text
//!  page ──► PageReader ──► entries: samples, histograms, metadata
//! ```
//!
//! Whatever the format, a series is a text such as `name{label="value"}`. The series cache is asked for that text, so
//! that the labels of a known series are never read.
//!
//! What is taken and what fails is as in Prometheus, oddities included, and a page that fails says where. Any page is read
//! in a time and memory in proportion to its length.

mod created_lines;
mod custom_buckets;
mod format;
pub(crate) mod lint;
mod protobuf;

use config::scrape_job::HistogramSettings;
pub(crate) use exposition::{
    ExposedLabels, HistogramEntry, MetadataEntry, MetadataText, MetricKind, PageEntry, SampleEntry,
    SeriesText, SyntaxError,
};
use exposition::{Lines, Syntax};
use model::TimestampMs;

use crate::batch::ByteRange;
use crate::exemplar::SentExemplar;
use created_lines::CreatedLines;
use custom_buckets::CustomBuckets;
pub(crate) use format::{Format, accept_header};
use protobuf::Families;

/// A page, and how far it has been read. A clone goes on from the same place.
#[derive(Debug, Clone)]
pub(crate) struct PageReader<'p> {
    page: &'p [u8],
    /// Texts that do not stand in the page.
    made: Vec<u8>,
    rest: Rest<'p>,
    custom_buckets: Option<Box<CustomBuckets>>,
}

/// What has not been read yet.
#[derive(Debug, Clone)]
enum Rest<'p> {
    Text(Lines<'p>),
    OpenMetrics(Lines<'p>),
    /// OpenMetrics, with start timestamps in place of `_created` series.
    Created(Lines<'p>, Box<CreatedLines>),
    Protobuf(Box<Families<'p>>),
}

impl<'p> PageReader<'p> {
    pub(crate) fn new(page: &'p [u8], format: Format, forms: HistogramSettings) -> Self {
        let rest = match format {
            Format::Text => Rest::Text(Lines::new(page)),
            Format::OpenMetrics => Rest::OpenMetrics(Lines::new(page)),
            Format::Protobuf => Rest::Protobuf(Box::new(Families::new(page, forms))),
        };
        let custom_buckets =
            forms.converts_classic.then(|| Box::new(CustomBuckets::new(forms.always_classic)));
        Self { page, made: Vec::new(), rest, custom_buckets }
    }

    /// Reads the `_created` lines of OpenMetrics as start timestamps instead of samples.
    pub(crate) fn read_created_lines(&mut self) {
        if let Rest::OpenMetrics(lines) = &self.rest {
            self.rest = Rest::Created(lines.clone(), Box::default());
        }
    }

    /// The next entry; `None` at the end. With `guesses`, it takes a line apart from behind, without a look at its labels.
    /// A guess is only wrong on a page that cannot be read: then its text is no series ([`PageReader::is_series`]), and
    /// reading without guesses tells what is wrong.
    #[inline]
    pub(crate) fn next(&mut self, guesses: bool) -> Result<Option<PageEntry>, SyntaxError> {
        if self.custom_buckets.is_none() && !matches!(self.rest, Rest::Protobuf(_)) {
            return self.read(guesses);
        }
        let mut entry = match self.custom_buckets.take() {
            Some(mut custom_buckets) => {
                let entry = custom_buckets.next(self, guesses)?;
                self.custom_buckets = Some(custom_buckets);
                entry
            }
            None => self.read(guesses)?,
        };
        // As in Prometheus, an exemplar of a histogram needs a time of its own.
        if let Some(PageEntry::Histogram(histogram)) = &mut entry {
            histogram.exemplars.retain(|at| matches!(self.exemplar(*at, None), Ok(Some(_))));
        }
        Ok(entry)
    }

    #[inline]
    fn read(&mut self, guesses: bool) -> Result<Option<PageEntry>, SyntaxError> {
        let entry = match &mut self.rest {
            Rest::Text(lines) => match guesses.then(|| lines.guess(b'\n')).flatten() {
                Some(sample) => return Ok(Some(PageEntry::Sample(sample))),
                None => lines.text_entry(&mut self.made),
            },
            Rest::OpenMetrics(lines) => match guesses.then(|| lines.guess(b'#')).flatten() {
                Some(sample) => return Ok(Some(PageEntry::Sample(sample))),
                None => lines.open_metrics_entry(&mut self.made),
            },
            Rest::Created(lines, created) => created.entry(self.page, lines, &mut self.made),
            Rest::Protobuf(families) => families.entry(&mut self.made),
        };
        entry.map_err(|fault| fault.within(self.page))
    }

    /// Drops the texts that were made so far. Entries that were read before have none then.
    pub(crate) fn forget_texts(&mut self) {
        if !self.custom_buckets.as_ref().is_some_and(|buckets| buckets.has_entry()) {
            self.made.clear();
        }
    }

    /// The bytes of a text.
    pub(crate) fn text(&self, text: SeriesText) -> &[u8] {
        text.at.of(if text.is_made { &self.made } else { self.page })
    }

    /// Whether a guessed text is one series and nothing else.
    pub(crate) fn is_series(&self, text: SeriesText) -> bool {
        let syntax = match self.rest {
            Rest::OpenMetrics(_) | Rest::Created(..) => Syntax::OpenMetrics,
            Rest::Text(_) | Rest::Protobuf(_) => Syntax::Text,
        };
        exposition::is_series(self.text(text), syntax)
    }

    /// The labels of a series. `le` and `quantile` are written as OpenMetrics does, where `kind` says what they are.
    pub(crate) fn labels(
        &self,
        text: SeriesText,
        kind: MetricKind,
    ) -> Result<ExposedLabels<'_>, SyntaxError> {
        let text = self.text(text);
        exposition::labels(text, kind).map_err(|fault| fault.within(text))
    }

    /// An exemplar of the page, by the place that an entry has of it. `None` if it has neither a time nor `default_ms`.
    pub(crate) fn exemplar(
        &self,
        at: ByteRange,
        default_ms: Option<TimestampMs>,
    ) -> Result<Option<SentExemplar<'_>>, SyntaxError> {
        let text = at.of(self.page);
        let read = match self.rest {
            Rest::Protobuf(_) => protobuf::read_exemplar(text),
            Rest::Text(_) | Rest::OpenMetrics(_) | Rest::Created(..) => {
                let mut exemplar = SentExemplar::default();
                let read =
                    exposition::exemplar(text, |name, value| exemplar.push_label((name, value)));
                read.map(|(value, own_ms)| {
                    exemplar.value = value;
                    (exemplar, own_ms)
                })
            }
        };
        let (mut exemplar, own_ms) = read.map_err(|fault| fault.within(text))?;
        Ok(own_ms.or(default_ms).map(|timestamp_ms| {
            exemplar.timestamp_ms = timestamp_ms;
            exemplar
        }))
    }
}

#[cfg(test)]
pub(crate) mod tests;
