//! Reads a page: known series by their texts only, new ones with their labels, up to the first thing that fails it.

use std::sync::Arc;

use cluster::RoutingTable;
use model::TimestampMs;

use super::PageError;
use super::buckets::limit_buckets;
use super::samples::{PageExemplar, RowSeries, SampleDetails, SampleRow, TargetSamples};
use crate::batch::ByteRange;
use crate::distribute::Distributor;
use crate::exposition::{
    Format, HistogramEntry, MetricKind, PageEntry, PageReader, SampleEntry, SeriesText, SyntaxError,
};
use crate::series_cache::{Fingerprint, LabelHasher, SeriesLocation};

/// Entries between two looks at the cache, for the same reason as `BATCH_SERIES_MAX`.
const ENTRIES_AT_ONCE: usize = 512;

/// Such runs of entries between two moments at which other tasks may run: about a millisecond of work.
const RUNS_AT_ONCE: u32 = 16;

/// Memory that a sample still needs after it is read: in the sets that compare pages, and in a frame.
const SAMPLE_BYTES: usize = 64;

/// What a page has, as far as it could be read.
#[derive(Debug)]
pub(super) struct PageRead {
    pub(super) samples: TargetSamples,
    /// Samples that were read.
    pub(super) scraped: u64,
    /// Samples that relabeling has not dropped.
    pub(super) kept: u64,
    pub(super) duplicates: u64,
    /// Why none of the samples is stored.
    pub(super) error: Option<PageError>,
}

/// A page on its way through the reader.
struct PageWalk<'a> {
    distributor: &'a Distributor,
    routes: Arc<RoutingTable>,
    hasher: LabelHasher<'a>,
    read: PageRead,
    prints: Vec<Fingerprint>,
    locations: Vec<Option<SeriesLocation>>,
    dropped: Vec<Fingerprint>,
    is_over_buckets: bool,
    /// Bytes of the labels of new series.
    new_label_bytes: usize,
}

/// How much there was of everything before a run of entries.
struct WalkMark {
    rows: usize,
    details: usize,
    histograms: usize,
    exemplars: usize,
    refused: usize,
    texts: usize,
}

/// Reads the page that `samples` have. `order` is that of a page without duplicates and within all limits, if there was one.
pub(super) async fn read(
    distributor: &Distributor,
    mut samples: TargetSamples,
    format: Format,
    order: Option<u64>,
) -> PageRead {
    let routes = distributor.followed_routes();
    samples.routes = Some(Arc::clone(&routes));
    samples.rules_version = distributor.rules_version(&samples.target.tenant);
    let (target, body) = (Arc::clone(&samples.target), std::mem::take(&mut samples.body));
    let read = PageRead { samples, scraped: 0, kept: 0, duplicates: 0, error: None };
    let mut walk = PageWalk {
        distributor,
        routes,
        hasher: distributor.cache().target_hasher(&target.identity),
        read,
        prints: Vec::new(),
        locations: Vec::new(),
        dropped: Vec::new(),
        is_over_buckets: false,
        new_label_bytes: 0,
    };
    let mut reader = PageReader::new(&body, format, target.settings.histograms);
    if target.settings.reads_created_lines {
        reader.read_created_lines();
    }
    for run in 1_u32.. {
        match walk.read_run(&mut reader, &body) {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => {
                walk.read.error = Some(error);
                break;
            }
        }
        if run.is_multiple_of(RUNS_AT_ONCE) {
            tokio::task::yield_now().await;
        }
    }
    drop(reader);
    walk.read.samples.body = body;
    walk.finish(order)
}

impl PageWalk<'_> {
    /// Reads the next entries; says whether there may be more.
    ///
    /// Where the text of a series ends is guessed first. That is wrong only on pages that cannot be read, and then they are
    /// read exactly, to say why.
    fn read_run(&mut self, reader: &mut PageReader<'_>, body: &[u8]) -> Result<bool, PageError> {
        reader.forget_texts();
        let (start, before) = (self.mark(), reader.clone());
        let mut more = self.fill(reader, true);
        self.look_up(start.rows);
        if more.is_err() || !self.guessed_right(reader, start.rows) {
            *reader = before;
            self.truncate(&start);
            more = self.fill(reader, false);
            self.look_up(start.rows);
        }
        // A series that may not be stored comes before what could not be read.
        self.take_rows(start.rows, body)?;
        self.charge()?;
        more
    }

    /// Charges what sending the samples will take. Short lines and long target labels need more than the page's size shows.
    fn charge(&mut self) -> Result<(), PageError> {
        let samples = &mut self.read.samples;
        // Labels are copied into a frame, and from there into a log entry.
        let bytes = samples.rows.len() * SAMPLE_BYTES + 2 * self.new_label_bytes;
        Ok(samples.memory.as_mut().map_or(Ok(()), |memory| memory.cover(bytes))?)
    }

    fn fill(&mut self, reader: &mut PageReader<'_>, guesses: bool) -> Result<bool, PageError> {
        for _ in 0..ENTRIES_AT_ONCE {
            match reader.next(guesses)? {
                None => return Ok(false),
                Some(PageEntry::Sample(entry)) => self.push_sample(reader, &entry)?,
                Some(PageEntry::Histogram(entry)) => self.push_histogram(reader, *entry)?,
                Some(PageEntry::Metadata(_)) => {}
            }
        }
        Ok(true)
    }

    #[inline]
    fn push_sample(
        &mut self,
        reader: &PageReader<'_>,
        entry: &SampleEntry,
    ) -> Result<(), PageError> {
        let SampleEntry { series, value, timestamp_ms, start_ms, exemplar, kind, is_guessed } =
            *entry;
        let mut row = self.row(reader, series);
        (row.value, row.kind, row.is_guessed) = (value, kind, is_guessed);
        if timestamp_ms.is_some() || start_ms.is_some() || exemplar.is_some() {
            let samples = &mut self.read.samples;
            let timestamp_ms = timestamp_ms.filter(|_| samples.target.settings.honors_timestamps);
            let at_ms = timestamp_ms.unwrap_or(samples.at_ms);
            let exemplars = self.push_exemplars(reader, exemplar.as_slice(), Some(at_ms))?;
            let details = SampleDetails { timestamp_ms, start_ms, histogram: None, exemplars };
            row.details = Some(self.read.samples.push_details(details));
            row.has_time = timestamp_ms.is_some();
        }
        self.read.samples.rows.push(row);
        Ok(())
    }

    fn push_histogram(
        &mut self,
        reader: &PageReader<'_>,
        entry: HistogramEntry,
    ) -> Result<(), PageError> {
        let HistogramEntry { series, mut value, timestamp_ms, start_ms, exemplars } = entry;
        let mut row = self.row(reader, series);
        // Those without a timestamp cannot be told from older ones.
        let exemplars = self.push_exemplars(reader, &exemplars, None)?;
        let samples = &mut self.read.samples;
        let settings = &samples.target.settings;
        self.is_over_buckets |= !limit_buckets(&mut value, &settings.limits);
        let timestamp_ms = timestamp_ms.filter(|_| settings.honors_timestamps);
        let histogram = Some(samples.push_histogram(value));
        let details = SampleDetails { timestamp_ms, start_ms, histogram, exemplars };
        row.details = Some(samples.push_details(details));
        row.has_time = timestamp_ms.is_some();
        samples.rows.push(row);
        Ok(())
    }

    /// A row without a value.
    #[inline]
    fn row(&mut self, reader: &PageReader<'_>, series: SeriesText) -> SampleRow {
        let text = reader.text(series);
        SampleRow {
            print: self.hasher.fingerprint(text),
            value: 0.0,
            text: if series.is_made { self.keep(text) } else { series.at },
            series: RowSeries::NEW,
            details: None,
            kind: MetricKind::Unknown,
            is_made: series.is_made,
            is_guessed: false,
            has_time: false,
        }
    }

    /// Copies a text that the page does not have, or not for long.
    fn keep(&mut self, text: &[u8]) -> ByteRange {
        let texts = &mut self.read.samples.texts;
        let start = texts.len();
        texts.extend_from_slice(text);
        ByteRange::new(start, texts.len())
    }

    /// Keeps exemplars that may be stored. `default_ms` is the time of those that have none.
    fn push_exemplars(
        &mut self,
        reader: &PageReader<'_>,
        exemplars: &[ByteRange],
        default_ms: Option<TimestampMs>,
    ) -> Result<ByteRange, PageError> {
        let start = self.read.samples.exemplars.len();
        for at in exemplars {
            let Some(mut sent) = reader.exemplar(*at, default_ms)? else { continue };
            let mut encoded = Vec::new();
            if let Err(reason) = sent.encode_labels(&mut encoded) {
                self.read.samples.refused.push(reason);
                continue;
            }
            let labels = self.keep(&encoded);
            let (timestamp_ms, value) = (sent.timestamp_ms, sent.value);
            let exemplar = PageExemplar { timestamp_ms, value, labels };
            self.read.samples.exemplars.push(exemplar);
        }
        Ok(ByteRange::new(start, self.read.samples.exemplars.len()))
    }

    fn look_up(&mut self, start: usize) {
        self.prints.clear();
        self.prints.extend(self.read.samples.rows[start..].iter().map(|row| row.print));
        let version = self.read.samples.rules_version;
        self.distributor.cache().probe(&self.routes, version, &self.prints, &mut self.locations);
    }

    /// Whether the texts of all series that the cache does not know are whole series.
    fn guessed_right(&self, reader: &PageReader<'_>, start: usize) -> bool {
        let rows = self.read.samples.rows[start..].iter().zip(&self.locations);
        let mut guessed = rows.filter(|(row, location)| row.is_guessed && location.is_none());
        guessed.all(|(row, _)| reader.is_series(SeriesText { at: row.text, is_made: false }))
    }

    /// Keeps the rows that relabeling does not drop.
    fn take_rows(&mut self, start: usize, body: &[u8]) -> Result<(), PageError> {
        let (mut end, mut taken) = (start, Ok(()));
        for at in start..self.read.samples.rows.len() {
            self.read.scraped += 1;
            let series = match self.locations[at - start] {
                Some(location) => {
                    Ok((!location.is_dropped()).then_some(RowSeries::Known(location)))
                }
                None => self.take_new(at, body),
            };
            match series {
                Ok(Some(series)) => {
                    let rows = &mut self.read.samples.rows;
                    rows[end] = SampleRow { series, ..rows[at] };
                    end += 1;
                }
                Ok(None) => {}
                Err(error) => {
                    taken = Err(error);
                    break;
                }
            }
        }
        self.read.samples.rows.truncate(end);
        self.read.kept += (end - start) as u64;
        if !self.dropped.is_empty() {
            self.distributor.learn_dropped(&self.routes, self.dropped.drain(..));
        }
        taken
    }

    /// Makes the labels of a new series; `None` if relabeling drops it.
    fn take_new(&mut self, at: usize, body: &[u8]) -> Result<Option<RowSeries>, PageError> {
        let samples = &mut self.read.samples;
        let row = samples.rows[at];
        let bytes = if row.is_made { &samples.texts } else { body };
        let Some(labels) = samples.target.text_labels(bytes, row.text, row.kind)? else {
            self.dropped.push(row.print.with_rules(samples.rules_version));
            return Ok(None);
        };
        self.new_label_bytes +=
            labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        Ok(Some(samples.keep_labels(&labels)))
    }

    /// Takes duplicates away, and applies the limits of the whole page.
    fn finish(self, order: Option<u64>) -> PageRead {
        let mut read = self.read;
        if order != Some(read.samples.order()) {
            read.duplicates = read.samples.drop_duplicates();
        }
        let limits = read.samples.target.settings.limits;
        let samples_max = usize::try_from(limits.samples).unwrap_or(usize::MAX);
        if samples_max > 0 && read.samples.rows.len() > samples_max {
            read.samples.rows.truncate(samples_max);
            read.error.get_or_insert(PageError::SampleLimit);
        }
        if self.is_over_buckets {
            read.error.get_or_insert(PageError::BucketLimit);
        }
        read
    }

    const fn mark(&self) -> WalkMark {
        let samples = &self.read.samples;
        WalkMark {
            rows: samples.rows.len(),
            details: samples.details.len(),
            histograms: samples.histograms.len(),
            exemplars: samples.exemplars.len(),
            refused: samples.refused.len(),
            texts: samples.texts.len(),
        }
    }

    fn truncate(&mut self, mark: &WalkMark) {
        let samples = &mut self.read.samples;
        samples.rows.truncate(mark.rows);
        samples.details.truncate(mark.details);
        samples.histograms.truncate(mark.histograms);
        samples.exemplars.truncate(mark.exemplars);
        samples.refused.truncate(mark.refused);
        samples.texts.truncate(mark.texts);
    }
}

impl From<SyntaxError> for PageError {
    fn from(error: SyntaxError) -> Self {
        Self::Syntax(error.text)
    }
}
